"""The byte ranges of a file that came from the disk, and that nobody has verified since (F48).

A range enters when an earlier run wrote it, or when it is loaded into the page cache. The kernel then reads
ahead by itself, and keeps doing so for a sequential reader, who may never miss the cache again. A load
therefore counts for everything up to the next long stretch that is in the cache.
"""

from bisect import bisect_left, bisect_right
from contextlib import suppress
from typing import Final

from barnabas.system.disk import DiskFile
from barnabas.system.page_cache import PAGE_BYTES

LOAD_REACH_BYTES: Final = 16 * 1024 * 1024
"""How far the kernel may read beyond a miss: two windows of 8 MiB, which is a large `read_ahead_kb`."""

RANGES_MAX: Final = 32
"""Each reader that seeks splits a range. Beyond this, the shortest checked stretch is forgotten."""


class UncheckedBytes:
    """A set of byte ranges. Use it only on the event loop.

    Attributes:
        end: where the last range ends; 0 if there is none. A reader beyond it need not call `overlaps`.
        loads: rises with each load.
    """

    __slots__ = ("_bounds", "end", "loads")

    def __init__(self) -> None:
        self._bounds: tuple[int, ...] = ()  # ascending; starts and ends alternate
        self.end = self.loads = 0

    def overlaps(self, position: int, length: int) -> bool:
        if position >= self.end or not self._bounds:
            return False
        at = bisect_right(self._bounds, position)
        return at % 2 == 1 or self._bounds[at] < position + length

    def length_from(self, position: int) -> int:
        """Return how many bytes from `position` on are unchecked without interruption."""
        at = bisect_right(self._bounds, position)
        return self._bounds[at] - position if at % 2 else 0

    def add(self, start: int, end: int) -> None:
        self._set(start, end, is_unchecked=True)

    def remove(self, start: int, end: int) -> None:
        self._set(start, end, is_unchecked=False)

    def add_load(self, file: DiskFile, position: int, size: int) -> None:
        """Add what a read that misses the page cache at `position` may load of a file's `size` bytes."""
        if position >= size:
            return
        end = position + LOAD_REACH_BYTES
        with suppress(OSError):  # the read itself reports it
            while end < size and not file.is_cached(end, min(LOAD_REACH_BYTES, size - end)):
                end += LOAD_REACH_BYTES
        self.loads += 1
        self.add(position - position % PAGE_BYTES, min(end, size))

    def _set(self, start: int, end: int, *, is_unchecked: bool) -> None:
        if start >= end:
            return
        bounds = list(self._bounds)
        first, last = bisect_left(bounds, start), bisect_right(bounds, end)
        # An odd index is inside a range. A bound is needed only where the state changes.
        bounds[first:last] = [bound for bound, at in ((start, first), (end, last)) if at % 2 != is_unchecked]
        if len(bounds) > 2 * RANGES_MAX:
            shortest = min(range(1, len(bounds) - 1, 2), key=lambda at: bounds[at + 1] - bounds[at])
            del bounds[shortest : shortest + 2]
        self._bounds, self.end = tuple(bounds), bounds[-1] if bounds else 0
