"""Finds connections that exceed connections.max.idle.ms, without a timer per request.

Connections are bucketed by idle deadline. When a bucket expires, those that were active in the meantime move
to a later one. Each connection is thus visited once per idle period, however many requests it sends.
"""

from typing import Protocol

BUCKETS_PER_IDLE_TIME = 16


class Idler(Protocol):
    """A connection, as `IdleConnections` sees it."""

    active_ms: int
    idle_bucket: int

    @property
    def is_busy(self) -> bool:
        """Whether a request is in flight or reading is paused. Neither counts as idle time."""


class IdleConnections[IdlerT: Idler]:
    """Connections grouped by idle deadline."""

    __slots__ = ("_buckets", "_width_ms", "max_idle_ms")

    def __init__(self, max_idle_ms: int) -> None:
        """`max_idle_ms` must be at least 1."""
        self.max_idle_ms = max_idle_ms
        self._width_ms = max(1, max_idle_ms // BUCKETS_PER_IDLE_TIME)
        self._buckets: dict[int, set[IdlerT]] = {}

    def add(self, connection: IdlerT) -> None:
        self._add_to_bucket(connection, connection.active_ms)

    def discard(self, connection: IdlerT) -> None:
        bucket = self._buckets.get(connection.idle_bucket)
        if bucket is not None:
            bucket.discard(connection)
            if not bucket:
                del self._buckets[connection.idle_bucket]

    def next_look_ms(self) -> int | None:
        """Return when to call `take_idle` next, or None without connections."""
        return (min(self._buckets) + 1) * self._width_ms if self._buckets else None

    def take_idle(self, now_ms: int) -> list[IdlerT]:
        """Remove and return the connections that have timed out, longest idle first."""
        due = sorted(number for number in self._buckets if (number + 1) * self._width_ms <= now_ms)
        idle = []
        for number in due:
            for connection in self._buckets.pop(number):
                if connection.is_busy:
                    self._add_to_bucket(connection, now_ms)
                elif connection.active_ms + self.max_idle_ms <= now_ms:
                    idle.append(connection)
                else:
                    self._add_to_bucket(connection, connection.active_ms)
        idle.sort(key=lambda connection: connection.active_ms)
        return idle

    def _add_to_bucket(self, connection: IdlerT, active_ms: int) -> None:
        number = (active_ms + self.max_idle_ms) // self._width_ms
        connection.idle_bucket = number
        self._buckets.setdefault(number, set()).add(connection)
