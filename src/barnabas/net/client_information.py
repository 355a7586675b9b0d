"""The software name and version that a client reports in ApiVersions (KIP-511)."""

from __future__ import annotations

from typing import Final, NamedTuple

UNKNOWN: Final = "unknown"


class ClientInformation(NamedTuple):
    """A client's software name and version, stored as its connection's `context`."""

    name: str = UNKNOWN
    version: str = UNKNOWN


def is_librdkafka(software: str) -> bool:
    """Whether a software name is that of librdkafka or of a binding to it."""
    return "rdkafka" in software or software.startswith("confluent-kafka")
