"""The sparse offset index of a segment: `.index`.

An entry is a batch's relative last offset (u32) and its position (u32).
"""

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Sequence

from barnabas.protocol.record_batch import HEADER_BYTES
from barnabas.storage.batch_scan import parse_head
from barnabas.storage.indexes.sparse_index import SparseIndex
from barnabas.system.disk import Buffer, DiskFile

ENTRY_BYTES = 8


class OffsetIndex(SparseIndex):
    __slots__ = ("_positions",)

    entry_bytes = ENTRY_BYTES

    def __init__(self, base_offset: int) -> None:
        super().__init__(base_offset)
        self._positions = array("I")

    def _columns(self) -> Sequence[array[int]]:
        return self._offsets, self._positions

    def _count_entries(self, nonzero_count: int, _file_bytes: int, /) -> int:
        count = nonzero_count
        while count and self._positions[count - 1] == 0:  # the first batch of a segment never gets an entry
            count -= 1
        return count

    @classmethod
    def made_of(cls, base_offset: int, offsets: array[int], positions: array[int]) -> OffsetIndex:
        """Return an in-memory index of these relative last offsets and positions."""
        index = cls(base_offset)
        index._offsets, index._positions, index._written = offsets, positions, -1
        return index

    def append(self, last_offset: int, position: int) -> None:
        """Add an entry for the batch at `position`. `last_offset` is absolute."""
        relative = last_offset - self.base_offset
        assert not self._offsets or relative > self._offsets[-1], f"offset {last_offset} does not ascend"
        self._offsets.append(relative)
        self._positions.append(position)

    def lookup(self, offset: int) -> tuple[int, int]:
        """Return (offset, position) of the last entry at or below `offset`; (base offset, 0) when none is."""
        relative = offset - self.base_offset
        at = bisect_right(self._offsets, relative) - 1 if relative >= 0 else -1
        if at < 0:
            return self.base_offset, 0
        return self.base_offset + self._offsets[at], self._positions[at]

    def entries_before(self, offset: int, position: int) -> list[tuple[int, int]]:
        """Return the last two entries that are at or below both an offset and a position, the later first."""
        stop = bisect_right(self._offsets, offset - self.base_offset)
        stop = min(stop, bisect_right(self._positions, position))
        return [self.entry(number) for number in (stop - 1, stop - 2) if number >= 0]

    def entry_at_or_after(self, position: int) -> tuple[int, int] | None:
        """Return (offset, position) of the first entry whose position is at least `position` (F17), or None.

        As in Kafka, a first entry exactly at `position` is skipped. That can only widen the range that the
        result bounds.
        """
        at = bisect_left(self._positions, position)
        if at == 0 and self._positions and self._positions[0] == position:
            at = 1
        return self.entry(at) if at < len(self._positions) else None

    def position_before(self, position: int) -> int:
        """Return the largest indexed file position below `position`; 0 if there is none."""
        at = bisect_left(self._positions, position) - 1
        return self._positions[at] if at >= 0 else 0

    def last_entry(self) -> tuple[int, int]:
        """Return (offset, position) of the last entry; (base offset, 0) when empty."""
        if not self._offsets:
            return self.base_offset, 0
        return self.base_offset + self._offsets[-1], self._positions[-1]

    def entry(self, number: int) -> tuple[int, int]:
        return self.base_offset + self._offsets[number], self._positions[number]


def last_entry_fits(
    index: OffsetIndex, file: DiskFile, size: int, read_at: Callable[[int, int], Buffer] | None = None
) -> bool:
    """Whether the last index entry points to a batch with its offset. Others are checked when used."""
    offset, position = index.last_entry()
    if position == 0:
        return True
    if position + HEADER_BYTES > size:
        return False
    header = (read_at or file.read_at)(position, HEADER_BYTES)
    head = parse_head(header, 0, position) if len(header) == HEADER_BYTES else None
    return head is not None and head.last_offset == offset
