"""Writes a compacted segment: `.cleaned` files beside the segments that it will replace.

The indexes are built along the way and written at the end. The log file is synced every few megabytes,
because one large sync would stall all appends to the disk. The file is created exclusively, since the
compaction process of a killed broker may still have an old one open.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress

from barnabas.storage.compaction.task import CleanedGroup, SegmentToClean
from barnabas.storage.indexes.offset_index import OffsetIndex
from barnabas.storage.indexes.time_index import NO_TIMESTAMP, TimeIndex
from barnabas.storage.indexes.transaction_index import AbortedTransaction, TransactionIndex
from barnabas.storage.segment import (
    INDEX_SUFFIX,
    LOG_SUFFIX,
    RELATIVE_OFFSET_MAX,
    TIME_INDEX_SUFFIX,
    TRANSACTION_INDEX_SUFFIX,
    file_stem,
)
from barnabas.storage.swap_files import CLEANED_SUFFIX
from barnabas.system.disk import Buffer, Disk

SYNC_INTERVAL_BYTES = 8 * 1024 * 1024
"""Bytes written between two syncs."""

SEGMENT_BYTES_MAX = 2**31 - 1
"""Positions in an index are int32, and Apache Kafka refuses to open a larger segment."""


class SegmentTooLargeError(Exception):
    """Compaction has made a segment larger than SEGMENT_BYTES_MAX, as recompressing its batches can."""


class CleaningDamageError(Exception):
    """The log to compact is corrupt or unsupported."""


WrittenBatch = tuple[Buffer, int, int]
"""A batch that survived compaction, with its last offset and its largest timestamp."""


class CleanedSegment:
    """A compacted segment that is being written.

    Args:
        path: the partition's directory.
        base_offset: of the first segment that it replaces.
    """

    __slots__ = (
        "_base_offset",
        "_disk",
        "_file",
        "_index_interval_bytes",
        "_max_timestamp",
        "_max_timestamp_offset",
        "_offset_index",
        "_since_entry",
        "_since_sync",
        "_stem",
        "_time_index",
        "_transaction_index",
        "size",
    )

    def __init__(self, disk: Disk, path: str, base_offset: int, index_interval_bytes: int) -> None:
        """Create the log file. Raises OSError, also if it exists."""
        self._disk = disk
        self._base_offset = base_offset
        self._index_interval_bytes = index_interval_bytes
        self._stem = file_stem(path, base_offset)
        self._file = disk.open(self._stem + LOG_SUFFIX + CLEANED_SUFFIX, create=True, exclusive=True)
        self._offset_index = OffsetIndex(base_offset)
        self._time_index = TimeIndex(base_offset)
        self._transaction_index = TransactionIndex()
        self._max_timestamp, self._max_timestamp_offset = NO_TIMESTAMP, base_offset
        self._since_entry = self._since_sync = 0
        self.size = 0

    def append(self, batches: Sequence[WrittenBatch]) -> int:
        """Append batches and return their size.

        Raises:
            CleaningDamageError: a relative offset overflows.
            SegmentTooLargeError: they do not fit.
        """
        if not batches:
            return 0
        _, highest_offset, _ = batches[-1]
        if highest_offset - self._base_offset > RELATIVE_OFFSET_MAX:
            raise CleaningDamageError(
                f"offset {highest_offset} is beyond what a segment from {self._base_offset} may hold"
            )
        contents = [content for content, _, _ in batches]
        if self.size + sum(map(len, contents)) > SEGMENT_BYTES_MAX:
            raise SegmentTooLargeError(
                f"its compacted segment {self._base_offset} would exceed {SEGMENT_BYTES_MAX} bytes, because "
                "rewritten batches are larger than their originals. The log is sound, and its old segments "
                "stay. Lower the topic's segment.bytes, so that fewer segments are merged. A single segment "
                "fits only after newer records have replaced more of its keys"
            )
        position = self.size
        for content, last_offset, max_timestamp in batches:
            if max_timestamp > self._max_timestamp:
                self._max_timestamp, self._max_timestamp_offset = max_timestamp, last_offset
            if self._since_entry > self._index_interval_bytes:
                self._offset_index.append(last_offset, position)
                self._time_index.maybe_append(self._max_timestamp, self._max_timestamp_offset)
                self._since_entry = 0
            position += len(content)
            self._since_entry += len(content)
        written = self._file.write_at(self.size, contents)
        self.size += written
        self._since_sync += written
        if self._since_sync >= SYNC_INTERVAL_BYTES:
            self._file.sync()
            self._since_sync = 0
        return written

    def add_aborted(self, transaction: AbortedTransaction) -> None:
        self._transaction_index.append(transaction)

    def finish(self, replaced: Sequence[SegmentToClean]) -> CleanedGroup:
        """Write the indexes, sync the files but not the directory, and describe the finished segment.

        It takes the mtime of the last segment in `replaced`.
        """
        self._time_index.maybe_append(self._max_timestamp, self._max_timestamp_offset)
        paths = [self._stem + suffix + CLEANED_SUFFIX for suffix in (INDEX_SUFFIX, TIME_INDEX_SUFFIX)]
        self._offset_index.write(self._disk, paths[0])
        self._time_index.write(self._disk, paths[1])
        if len(self._transaction_index):
            paths.append(self._stem + TRANSACTION_INDEX_SUFFIX + CLEANED_SUFFIX)
            self._transaction_index.write(self._disk, paths[2])
        _sync_files(self._disk, paths)
        last_modified_ms = replaced[-1].last_modified_ms
        self._disk.set_mtime_ms(self._file.path, last_modified_ms)
        self._file.sync()
        return CleanedGroup(
            self._base_offset,
            self.size,
            tuple(segment.base_offset for segment in replaced),
            self._max_timestamp,
            self._max_timestamp_offset,
            last_modified_ms,
        )

    def close(self) -> None:
        self._file.close()

    def remove(self) -> None:
        """Unlink the `.cleaned` log file of a segment that is discarded instead of finished."""
        self._disk.unlink(self._file.path)


def _sync_files(disk: Disk, paths: Iterable[str]) -> None:
    for path in paths:
        file = disk.open(path)
        try:
            file.sync()
        finally:
            file.close()


def remove_cleaned_files(disk: Disk, path: str) -> None:
    """Try to remove a partition's `.cleaned` files. The next startup or compaction removes any left."""
    with suppress(OSError):
        for name in disk.list_dir(path):
            if name.endswith(CLEANED_SUFFIX):
                disk.unlink(f"{path}/{name}")
