"""The admin socket command `fetch_sessions`: lists the incremental fetch sessions (KIP-227)."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import fields
from typing import TYPE_CHECKING, Any

from barnabas.admin_socket.group_statistics import json_rows

if TYPE_CHECKING:
    from barnabas.admin_socket.local_commands import LocalServices


def fetch_sessions(local: LocalServices, _: Mapping[str, Any]) -> Iterator[bytes]:
    """Yield a JSON array in chunks, with the fields of FetchSessionInfo for each session.

    The list is captured at the start, so it includes sessions that close while it is being written.
    """
    services = local.services
    found = list(services.fetch_sessions.sessions(services.clock.monotonic_ms()))
    yield b"["
    yield from json_rows({item.name: getattr(info, item.name) for item in fields(info)} for info in found)
    yield b"]"
