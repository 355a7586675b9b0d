"""The addresses of other nodes, so that neither a slow name server nor a silent address blocks a connection.

Every connection asks for a lookup, because a restarted node may have moved. The lookup outlives a connection
that gives up on it, and its result serves the next one.
"""

import math
import socket
from collections.abc import Callable
from typing import Any, Final

from barnabas.system.worker import RunBlocking

Address = tuple[str, int]
Candidate = tuple[Any, ...]
"""An entry of `socket.getaddrinfo`."""
OnLookup = Callable[[OSError | None], None]

NODES_MAX: Final = 4096
"""More than a cluster has. Without a limit, the names of replaced nodes would pile up."""

_FRESH_MS: Final = 10_000

_NAME_IS_GONE: Final = (socket.EAI_NONAME, getattr(socket, "EAI_NODATA", socket.EAI_NONAME))
"""Other errors come from the name servers or from this process, and say nothing about the name."""


def look_up(address: Address) -> list[Candidate]:
    """Return the TCP addresses of a host. It may block for many seconds, and raises OSError."""
    try:
        return list(socket.getaddrinfo(*address, type=socket.SOCK_STREAM))
    except UnicodeError:
        raise OSError("not a valid host name") from None


class AddressCache:
    """Keeps each node's last known addresses, with those that have failed last."""

    def __init__(
        self, run_blocking: RunBlocking, resolve: Callable[[Address], list[Candidate]] = look_up
    ) -> None:
        self._run_blocking = run_blocking
        self._resolve = resolve
        self._known: dict[Address, list[Candidate]] = {}
        self._waiting: dict[Address, list[OnLookup]] = {}
        self._moved_ms: dict[Address, int] = {}

    def known(self, address: Address) -> list[Candidate]:
        return list(self._known.get(address, ()))

    def note_move(self, address: Address, now_ms: int) -> None:
        """Note that a lookup has ended a connection to an old address."""
        self._moved_ms = {
            other: at_ms for other, at_ms in self._moved_ms.items() if now_ms - at_ms < _FRESH_MS
        }
        self._moved_ms[address] = now_ms

    def has_just_moved(self, address: Address, now_ms: int) -> bool:
        """If so, connect without a lookup. A name whose answers rotate would end each connection."""
        return address in self._known and now_ms - self._moved_ms.get(address, -math.inf) < _FRESH_MS

    def refresh(self, address: Address, done: OnLookup) -> None:
        """Start a lookup, or join the one that is under way."""
        if address in self._waiting:
            self._waiting[address].append(done)
            return
        self._waiting[address] = [done]
        found: list[Candidate] = []
        self._run_blocking(
            lambda: found.extend(self._resolve(address)), lambda error: self._store(address, found, error)
        )

    def stop_waiting(self, address: Address, done: OnLookup) -> None:
        if done in self._waiting.get(address, ()):
            self._waiting[address].remove(done)

    def demote(self, address: Address, candidate: Candidate) -> None:
        """Let later connections try all other addresses first."""
        self._known.get(address, []).sort(key=lambda other: other == candidate)

    def _store(self, address: Address, found: list[Candidate], error: OSError | None) -> None:
        if error is None:
            kept = [candidate for candidate in self._known.pop(address, ()) if candidate in found]
            self._known[address] = kept + [candidate for candidate in found if candidate not in kept]
            if len(self._known) > NODES_MAX:
                del self._known[next(iter(self._known))]
        elif isinstance(error, socket.gaierror) and error.errno in _NAME_IS_GONE:
            self._known.pop(address, None)
        for done in self._waiting.pop(address):
            done(error)
