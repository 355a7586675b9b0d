"""The sparse time index of a segment: `.timeindex`.

An entry is a timestamp (i64) and a relative offset (u32): no record up to that offset is later. Timestamps
ascend strictly.
"""

from array import array
from bisect import bisect_right
from collections.abc import Sequence
from contextlib import closing

from barnabas.storage.indexes.sparse_index import SparseIndex
from barnabas.system.disk import Disk

ENTRY_BYTES = 12
NO_TIMESTAMP = -1


class TimeIndex(SparseIndex):
    __slots__ = ("_timestamps",)

    entry_bytes = ENTRY_BYTES

    def __init__(self, base_offset: int) -> None:
        super().__init__(base_offset)
        self._timestamps = array("q")

    def _columns(self) -> Sequence[array[int]]:
        return self._timestamps, self._offsets

    def _count_entries(self, nonzero_count: int, file_bytes: int, /) -> int:
        # Timestamp 0 at relative offset 0 is a real entry if the file has nothing else.
        return 1 if file_bytes == ENTRY_BYTES else nonzero_count

    @classmethod
    def load_last(cls, disk: Disk, path: str, base_offset: int) -> tuple[int, int] | None:
        """Read only the file's last (timestamp, offset); None if it needs a full `load`. Raises OSError."""
        with closing(disk.open_readonly(path)) as file:
            file_bytes = file.size()
            if not file_bytes or file_bytes % ENTRY_BYTES:
                return None
            last = cls.decode(bytes(file.read_at(file_bytes - ENTRY_BYTES, ENTRY_BYTES)), base_offset)
        return last.last_entry() if last.last_entry()[0] > 0 else None  # zeros may be padding

    def maybe_append(self, timestamp: int, offset: int) -> None:
        """Add an entry if `timestamp` exceeds the last entry's. `offset` is its batch's last offset."""
        if timestamp > (self._timestamps[-1] if self._timestamps else NO_TIMESTAMP):
            self._timestamps.append(timestamp)
            self._offsets.append(offset - self.base_offset)

    def lookup(self, timestamp: int) -> tuple[int, int]:
        """Return (timestamp, offset) of the last entry at or below `timestamp`, or (-1, base offset)."""
        at = bisect_right(self._timestamps, timestamp) - 1
        if at < 0:
            return NO_TIMESTAMP, self.base_offset
        return self._timestamps[at], self.base_offset + self._offsets[at]

    def search_start(self, timestamp: int) -> int:
        """Return an offset before which every record is older than `timestamp`, even if an entry is wrong."""
        at = bisect_right(self._timestamps, timestamp) - 1
        if at < 1 or self._timestamps[at - 1] >= self._timestamps[at]:
            return self.base_offset
        return self.base_offset + min(self._offsets[at - 1], self._offsets[at])

    def last_entry(self) -> tuple[int, int]:
        """Return (timestamp, offset) of the last entry; (-1, base offset) when empty."""
        if not self._timestamps:
            return NO_TIMESTAMP, self.base_offset
        return self._timestamps[-1], self.base_offset + self._offsets[-1]

    def entry(self, number: int) -> tuple[int, int]:
        return self._timestamps[number], self.base_offset + self._offsets[number]
