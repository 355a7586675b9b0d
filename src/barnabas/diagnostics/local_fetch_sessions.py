"""The admin socket command `fetch_sessions`: lists the incremental fetch sessions (KIP-227)."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from dataclasses import fields
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from barnabas.diagnostics.local_commands import LocalServices

SESSIONS_PER_PIECE: Final = 100
"""Sessions per event loop iteration, about 1 ms. A broker may be configured for 100,000 sessions."""


def fetch_sessions(local: LocalServices, _: Mapping[str, Any]) -> Iterator[bytes]:
    """Yield a JSON array in chunks, with the fields of FetchSessionInfo for each session.

    The list is captured at the start, so it includes sessions that close while it is being written.
    """
    services = local.services
    found = list(services.fetch_sessions.sessions(services.clock.monotonic_ms()))
    yield b"["
    for start in range(0, len(found), SESSIONS_PER_PIECE):
        rows = [
            {item.name: getattr(info, item.name) for item in fields(info)}
            for info in found[start : start + SESSIONS_PER_PIECE]
        ]
        yield (b"," if start else b"") + json.dumps(rows).encode()[1:-1]
    yield b"]"
