"""Compares a segment's offset and time indexes with its batches in one pass, for the scrub and `doctor`.

Only the first wrong entry of each is kept, because a wrong index is rebuilt as a whole.
"""

from collections.abc import Iterator
from contextlib import suppress
from struct import Struct

from barnabas.base.errors import DecodeError
from barnabas.protocol.record_batch import NO_TIMESTAMP, BatchHeader, parse_records
from barnabas.storage.indexes.index_file import read_entries
from barnabas.system.disk import Buffer, Disk

INDEX_BYTES_MAX = 256 * 1024 * 1024
"""An index is read whole. Kafka limits it to segment.index.bytes, 10 MiB by default."""

_OFFSET_ENTRY, _TIME_ENTRY = Struct(">II"), Struct(">qI")
_END = 2**63


class _Entries:
    """Walks an index file. `at` is the next entry, and `fault` the position and cause of the first error."""

    def __init__(self, disk: Disk, path: str, layout: Struct, is_trimmed: bool) -> None:
        self.fault: tuple[int, str] | None = None
        self._position, self._entry_bytes = -layout.size, layout.size
        size = disk.size(path) if disk.exists(path) else 0
        content = bytes(read_entries(disk, path)) if 0 < size <= INDEX_BYTES_MAX else b""
        whole = len(content) - len(content) % layout.size
        used = -(-len(content[:whole].rstrip(b"\0")) // layout.size) * layout.size
        if layout is _TIME_ENTRY and whole == layout.size:
            used = whole  # it may index records with timestamp 0
        if size > INDEX_BYTES_MAX or whole < len(content):
            self.fault = whole, f"no index has {size} bytes"
        elif used < whole and is_trimmed:  # a running Apache Kafka preallocates zeros
            self.fault = used, "empty entries at the end, which a clean shutdown trims"
        self._rest: Iterator[tuple[int, ...]] = layout.iter_unpack(content[:used])
        self.advance()

    def advance(self, wrong: str = "") -> None:
        if wrong and self.fault is None:
            self.fault = self._position, f"entry {self._position // self._entry_bytes} is wrong: {wrong}"
        self._position += self._entry_bytes
        self.at = next(self._rest, (_END, _END))


class IndexCheck:
    """Is given every sound batch of one segment in order. Raises OSError.

    Args:
        paths: of its offset index and time index. A missing one counts as empty.
        is_trimmed: the broker was shut down cleanly.
    """

    def __init__(self, disk: Disk, paths: tuple[str, str], base_offset: int, *, is_trimmed: bool) -> None:
        self.offsets = _Entries(disk, paths[0], _OFFSET_ENTRY, is_trimmed)
        self.times = _Entries(disk, paths[1], _TIME_ENTRY, is_trimmed)
        self._base_offset = base_offset
        self._largest, self._indexed = (NO_TIMESTAMP, 0), NO_TIMESTAMP

    def batch(self, position: int, header: BatchHeader, content: Buffer) -> None:
        last = header.last_offset - self._base_offset
        if header.max_timestamp > self._largest[0]:
            self._largest = header.max_timestamp, last
        if self.offsets.at[1] <= position:
            is_right = self.offsets.at == (last, position)
            self.offsets.advance("" if is_right else f"offset {header.last_offset} is at byte {position}")
        if self.times.at[1] <= last:
            self._indexed, offset = self.times.at
            is_right = self.times.at == self._largest or self._is_record(header, content, offset)
            self.times.advance("" if is_right else f"the largest timestamp so far is {self._largest[0]}")

    def _is_record(self, header: BatchHeader, content: Buffer, relative_offset: int) -> bool:
        """Whether a record has this offset and the indexed timestamp. Kafka before 3 indexed records."""
        with suppress(DecodeError):
            found = ((one.offset, one.timestamp) for one in parse_records(content, 0, header))
            return (self._base_offset + relative_offset, self._indexed) in found
        return False

    def finish(self, *, is_closed: bool) -> bool:
        """Return whether both are right. A closed segment's time index ends with its largest timestamp."""
        for index in (self.offsets, self.times):
            if index.at[1] != _END:
                index.advance("it is past the last batch")
        if is_closed and self._indexed < self._largest[0]:
            self.times.advance(f"the largest timestamp, {self._largest[0]}, is missing")
        return self.offsets.fault is None and self.times.fault is None
