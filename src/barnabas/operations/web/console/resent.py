"""Remembers which records this console has resent, because a plain record keeps no trace of its copies."""

import threading
import time

_KEPT_MAX = 10_000

Place = tuple[bytes, int, int]
"""A topic id, partition and offset."""


class ResentRecords:
    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._times_ms: dict[Place, int] = {}

    def last_ms(self, place: Place) -> int | None:
        """Return when the record was last resent."""
        return self._times_ms.get(place)

    def add(self, place: Place) -> None:
        with self._lock:
            self._times_ms.pop(place, None)
            self._times_ms[place] = time.time_ns() // 1_000_000
            if len(self._times_ms) > _KEPT_MAX:
                del self._times_ms[next(iter(self._times_ms))]
