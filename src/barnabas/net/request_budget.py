"""queued.max.request.bytes: bounds the memory of large requests that have not reached their handler.

A request reserves its whole length at once, so two half-received requests never wait for each other. As in
Apache Kafka, one is admitted while any of the budget is left, so no request is too large for it. Requests of
up to one read (64 KiB) are exempt, which keeps heartbeats and fetches moving.
"""

import logging
from collections.abc import Callable
from typing import Protocol

_log = logging.getLogger(__name__)

CHECK_INTERVAL_MS = 5_000
CHECKS_PER_REQUEST = 6
"""While others wait, a sender must keep a pace that completes its request in this many intervals: 30 s, the
default request.timeout.ms."""


class Sender(Protocol):
    """A connection, as `RequestBudget` sees it."""

    id: str
    bytes_received: int

    def resume(self) -> None: ...

    def close(self, reason: str) -> None: ...


class RequestBudget:
    """Grants memory to large requests in order of arrival, and closes slow senders while others wait."""

    def __init__(self, bytes_max: int, call_later: Callable[[int, Callable[[], None]], object]) -> None:
        self._free_bytes = bytes_max
        self._call_later = call_later
        self._granted: dict[Sender, int] = {}
        self._waiting: dict[Sender, int] = {}
        self._due_bytes: dict[Sender, int] = {}  # what `bytes_received` must reach by the next check
        self._is_checking = False

    def reserve(self, sender: Sender, length: int) -> bool:
        """Reserve `length` bytes and return True, or return False and call `sender.resume` once granted."""
        if sender in self._granted:
            return True
        if self._free_bytes > 0:
            self._granted[sender] = length
            self._free_bytes -= length
            return True
        self._waiting[sender] = length
        if not self._is_checking:
            self._check()
        return False

    def release(self, sender: Sender) -> None:
        """Free a connection's reservation or dequeue it; resume waiting ones while any budget is left."""
        self._waiting.pop(sender, None)
        self._due_bytes.pop(sender, None)
        self._free_bytes += self._granted.pop(sender, 0)
        while self._waiting and self._free_bytes > 0:
            first = next(iter(self._waiting))
            self.reserve(first, self._waiting.pop(first))
            first.resume()

    def _check(self) -> None:
        for sender, due_bytes in list(self._due_bytes.items()):
            if self._waiting and sender.bytes_received < due_bytes:
                reason = "its request arrives too slowly while others wait (queued.max.request.bytes)"
                _log.warning("Closing connection %s: %s", sender.id, reason)
                sender.close(reason)
        self._due_bytes.clear()
        self._is_checking = bool(self._waiting)
        if self._is_checking:
            for sender, length in self._granted.items():
                self._due_bytes[sender] = sender.bytes_received + length // CHECKS_PER_REQUEST
            self._call_later(CHECK_INTERVAL_MS, self._check)
