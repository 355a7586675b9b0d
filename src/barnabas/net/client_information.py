"""The software name and version that a client reports in ApiVersions (KIP-511)."""

from __future__ import annotations

from typing import Final, NamedTuple

UNKNOWN: Final = "unknown"


class ClientInformation(NamedTuple):
    """The client's software name and version from ApiVersions, stored as the connection's `context`."""

    name: str = UNKNOWN
    version: str = UNKNOWN
