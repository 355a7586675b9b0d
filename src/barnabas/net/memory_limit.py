"""A total bound on the memory that connections hold for requests and responses.

Over the limit, connections are closed, starting with the highest product of bytes held and time held. A
client that sends its request and reads its response holds memory only briefly, so it is closed last. Making
newcomers wait instead would let a few stalled peers hold up everybody.
"""

import logging
from collections.abc import Callable
from typing import Protocol

from barnabas.net.log_throttle import LogThrottle

_log = logging.getLogger(__name__)


class Holder(Protocol):
    """A connection, as `MemoryLimit` sees it."""

    id: str

    def evict(self, reason: str) -> None: ...


class MemoryLimit:
    """Bounds the total memory of one event loop's connections by closing some.

    `name` names the limit in log messages.
    """

    def __init__(self, bytes_max: int, name: str, now_ms: Callable[[], int], throttle: LogThrottle) -> None:
        self.held_bytes = 0
        self._bytes_max = bytes_max
        self._name = name
        self._now_ms = now_ms
        self._throttle = throttle
        self._held: dict[Holder, tuple[int, int]] = {}  # bytes held, and since when

    def note(self, holder: Holder, size_bytes: int, *, is_new: bool = False) -> None:
        """Record a connection's memory use. Over the limit, close those holding the most for the longest.

        Args:
            is_new: it has completed a request, so the time that it has held memory starts over.
        """
        before, since_ms = self._held.pop(holder, (0, 0))
        self.held_bytes += size_bytes - before
        if size_bytes:
            self._held[holder] = size_bytes, self._now_ms() if is_new or not before else since_ms
        if size_bytes > before and self.held_bytes > self._bytes_max:
            self._make_room()

    def _make_room(self) -> None:
        now_ms = self._now_ms()
        ranked = sorted(self._held.items(), key=lambda item: item[1][0] * (item[1][1] - now_ms - 1))
        for holder, (size_bytes, _) in ranked:
            if self.held_bytes <= self._bytes_max * 7 // 8:  # with room to spare, so that sorting is rare
                return
            reason = f"it holds {size_bytes} bytes, and all connections exceed {self._name}"
            self._throttle.warning(_log, "Evicting connection %s: %s", holder.id, reason)
            holder.evict(reason)
