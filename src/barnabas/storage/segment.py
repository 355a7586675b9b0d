"""One segment of a log: a file of record batches and its three indexes.

Only the last segment is appended to. SegmentCache closes files and unloads the indexes of sealed segments
to stay within its limits; both are reloaded on demand, for a fetch only one page of the offset index. The
positions of the newest batches are cached beside the sparse index, so a fetch at the log end needs no read to
find its batch. A slice leases the file, so a response in flight survives whatever happens to the segment
(F22).
"""

import os
from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Sequence
from contextlib import suppress
from functools import partial

from barnabas.base import broker_files
from barnabas.base.clock import Clock
from barnabas.base.errors import ApiError
from barnabas.protocol.record_batch import HEADER_BYTES
from barnabas.storage import batch_scan
from barnabas.storage.batch_check import CheckResult, Place
from barnabas.storage.indexes import cold_indexes
from barnabas.storage.indexes.index_pages import BY_OFFSET, BY_POSITION, IndexPages, ReadAt, has_pages
from barnabas.storage.indexes.offset_index import ENTRY_BYTES, OffsetIndex, last_entry_fits
from barnabas.storage.indexes.time_index import NO_TIMESTAMP, TimeIndex
from barnabas.storage.indexes.transaction_index import AbortedTransaction, TransactionIndex
from barnabas.storage.read_trace import SegmentLookup
from barnabas.storage.segment_cache import CheckCounts, SegmentCache
from barnabas.storage.segment_files import rename_to_deleted, sync_files
from barnabas.storage.verifier import is_sound
from barnabas.system.disk import Buffer, Disk, is_replaced, open_descriptor
from barnabas.system.region import LeasedFile
from barnabas.system.verified_bytes import Span, VerifiedBytes

LOG_SUFFIX = broker_files.SEGMENT.suffix
INDEX_SUFFIX = broker_files.OFFSET_INDEX.suffix
TIME_INDEX_SUFFIX = broker_files.TIME_INDEX.suffix
TRANSACTION_INDEX_SUFFIX = broker_files.TRANSACTION_INDEX.suffix
SEGMENT_SUFFIXES = (LOG_SUFFIX, INDEX_SUFFIX, TIME_INDEX_SUFFIX, TRANSACTION_INDEX_SUFFIX)

RELATIVE_OFFSET_MAX = batch_scan.RELATIVE_OFFSET_MAX

_NOTHING_RECENT = 2**63 - 1
RECENT_BATCHES_MAX = 128
"""Cached batch positions per segment: more than fit in `index.interval.bytes`, at 1.5 KiB per partition."""


def file_stem(directory: str, offset: int) -> str:
    return f"{directory}/{offset:020d}"


class LogSegment:
    """One segment: a `.log` file of batches from `base_offset` on, with its indexes.

    Args:
        directory: the partition's directory.
        created_ms: wall time; decides when to roll if the records have no timestamps.
        jitter_ms: the segment rolls this much earlier (segment.jitter.ms).

    Attributes:
        size: the position where the batches end. Set by the caller for an existing file.
        first_timestamp: the first batch's max timestamp, from which segment.ms counts. None until read.
        index_grew: entries may have been added since the indexes were last found to have room.
        indexes_rebuilt: they were rebuilt from the batches, so a failed lookup is not their fault.
        verified: the bytes that may be served (F48). Closing the file does not change them. A copy of the
            file gets its own, while slices keep those of the original.
        failed_check: a check that found corruption, until the read that waited for it has taken it.
        aborts_crc: what the file of the transaction index must have when it is loaded; None if unknown.
        is_age_confirmed: `max_timestamp` comes from the batches, or a verified batch has confirmed it.
    """

    __slots__ = (
        "_cache",
        "_closed_while_leased",
        "_disk",
        "_leased",
        "_max_timestamp",
        "_max_timestamp_offset",
        "_offset_index",
        "_pages",
        "_recent_floor",
        "_recent_offsets",
        "_recent_positions",
        "_time_index",
        "_transaction_index",
        "aborts_crc",
        "base_offset",
        "bytes_since_index_entry",
        "created_ms",
        "directory",
        "failed_check",
        "first_timestamp",
        "index_grew",
        "index_interval_bytes",
        "indexes_rebuilt",
        "is_age_confirmed",
        "jitter_ms",
        "sealed",
        "size",
        "verified",
    )

    def __init__(
        self,
        *,
        disk: Disk,
        cache: SegmentCache,
        clock: Clock,
        directory: str,
        base_offset: int,
        created_ms: int,
        index_interval_bytes: int,
        jitter_ms: int,
    ) -> None:
        self._disk = disk
        self._cache = cache
        self.directory = directory
        self.base_offset = base_offset
        self.size = 0
        self.verified = VerifiedBytes(clock)
        self.failed_check: tuple[Place, int, CheckResult] | None = None  # with its generation
        self.aborts_crc: int | None = None
        self.is_age_confirmed = False
        self.created_ms = created_ms
        self.index_interval_bytes = index_interval_bytes
        self.jitter_ms = jitter_ms
        self.sealed = False
        self.indexes_rebuilt = False
        self.index_grew = True
        self.first_timestamp: int | None = None
        self.bytes_since_index_entry = 0
        self._leased: LeasedFile | None = None
        self._closed_while_leased = False  # slices held the file when it was closed
        self._offset_index: OffsetIndex | None = None
        self._pages: IndexPages | None = None  # in use while the whole index is not loaded
        self._time_index: TimeIndex | None = None
        self._transaction_index: TransactionIndex | None = None
        self._max_timestamp: int | None = None
        self._max_timestamp_offset = base_offset
        self._forget_recent()

    def index_paths(self) -> list[str]:
        """Return the paths of the index files, some of which may not exist."""
        return [self.path(suffix) for suffix in SEGMENT_SUFFIXES[1:]]

    def create_files(self) -> None:
        """Create the segment's files, truncating any that exist."""
        file = self._disk.open(self.path(LOG_SUFFIX), create=True)
        if file.size():
            file.truncate(0)
        self._leased = LeasedFile(file, self)
        self._cache.opened(self)
        self.reset_indexes()
        self.write_indexes(even_if_empty=True)
        self.remember_from(self.base_offset)

    def __repr__(self) -> str:
        return f"LogSegment({self.path('')}, {self.size} bytes)"

    def path(self, suffix: str) -> str:
        return file_stem(self.directory, self.base_offset) + suffix

    def is_removed(self) -> bool:
        """Whether the log file or its partition's directory is missing, but the log directory is there.

        An active segment is removed too if another file has taken its name, as when a copy is put back.
        """
        path = self.path(LOG_SUFFIX)
        try:
            if not self._disk.exists(path):  # which a failing disk says too
                self._disk.size(path)
            return not self.sealed and self._leased is not None and is_replaced(self._leased.file, path)
        except OSError as error:
            return isinstance(error, FileNotFoundError) and self._disk.is_dir(os.path.dirname(self.directory))

    @property
    def has_descriptor(self) -> bool:
        """Whether the log file can be read without opening its path."""
        leased = self._leased
        return leased is not None and (not leased.is_plain or open_descriptor(leased.file) is not None)

    def needs_write_back(self) -> bool:
        """Whether this is a removed active segment whose bytes its descriptor still holds."""
        return not self.sealed and self.has_descriptor and self.is_removed()

    def adopt_file(self, copy_path: str) -> None:
        """Rename an identical copy to the removed log file, and use it from now on. Raises OSError."""
        path = self.path(LOG_SUFFIX)
        if not self.has_descriptor:
            self.abandon()  # or the rename would try to reopen a suspended file
        self._disk.rename(copy_path, path)
        self.abandon()
        self.verified = VerifiedBytes(self.verified.clock)
        for index in (self._offset_index, self._time_index, self._transaction_index):
            if index is not None:
                index.mark_unwritten()  # its file may be removed too
        _ = self.leased  # in case it is removed again

    # Loaded on demand ----------------------------------------------------------------------------

    @property
    def leased(self) -> LeasedFile:
        """The open log file. Use it at once, because opening another segment may close it."""
        if self._leased is None:
            self._leased = LeasedFile(self._disk.open(self.path(LOG_SUFFIX)), self)
            self._cache.opened(self)
        else:
            self._cache.used(self)
        return self._leased

    @property
    def offset_index(self) -> OffsetIndex:
        if self._offset_index is None:
            self._load_indexes()
        assert self._offset_index is not None
        return self._offset_index

    @property
    def time_index(self) -> TimeIndex:
        if self._time_index is None:
            self._load_indexes()
        assert self._time_index is not None
        return self._time_index

    @property
    def transaction_index(self) -> TransactionIndex:
        if self._transaction_index is None:
            path = self.path(TRANSACTION_INDEX_SUFFIX)
            self._transaction_index = TransactionIndex.load(self._disk, path, self.aborts_crc)
        return self._transaction_index

    @property
    def is_loaded(self) -> bool:
        """Whether the offset index, the time index and the largest timestamp are in memory."""
        return self._offset_index is not None and self._time_index is not None and self.knows_max_timestamp

    @property
    def may_have_aborts(self) -> bool:
        """Whether the segment may have aborted transactions; True if its index is not loaded."""
        return self._transaction_index is None or len(self._transaction_index) > 0

    @property
    def held_index_bytes(self) -> int:
        return sum(one.size for one in (self._offset_index, self._time_index, self._pages) if one is not None)

    @property
    def check_counts(self) -> CheckCounts:
        return self._cache.check_counts

    def loaded_index_at(self, position: int) -> OffsetIndex | None:
        """Return what `index_at_position` would, if it is in memory."""
        if self._offset_index is None and self._pages is not None:
            return self._pages.get(BY_POSITION, position)
        return self._offset_index

    def index_at_offset(self, offset: int, may_block: bool = True) -> OffsetIndex:
        """Return the offset index, or the page of it for `offset`. Raises ColdReadError as `find`."""
        return self._index_at(BY_OFFSET, offset, may_block)

    def index_at_position(self, position: int, may_block: bool = True) -> OffsetIndex:
        """Return the offset index, or the page of it for a file position. Raises ColdReadError as `find`."""
        return self._index_at(BY_POSITION, position, may_block)

    def _index_at(self, field: int, value: int, may_block: bool) -> OffsetIndex:
        if self._offset_index is None and self.sealed:
            page = None if self._pages is None else self._pages.get(field, value)
            if page is not None or (page := self._read_page(field, value, may_block)) is not None:
                return page
        if not may_block:
            self.require_indexes()
        return self.offset_index

    def _read_page(self, field: int, value: int, may_block: bool) -> OffsetIndex | None:
        """Read and cache one page of the offset index; None if the whole index must be loaded instead.

        That is so if it is small, or needs trimming or rebuilding.
        """
        try:
            leased = LeasedFile(self._disk.open_readonly(self.path(INDEX_SUFFIX)))
        except FileNotFoundError:
            return None
        try:
            file_bytes = leased.file.size()
            read_at = leased.file.read_at if may_block else partial(cold_indexes.try_read_index, leased)
            if not has_pages(file_bytes):
                return None
            if self._pages is None:
                last = OffsetIndex.decode(
                    bytes(read_at(file_bytes - ENTRY_BYTES, ENTRY_BYTES)), self.base_offset
                )
                read_header = None if may_block else partial(cold_indexes.try_read_header, self.leased)
                if not last or not last_entry_fits(last, self.leased.file, self.size, read_header):
                    return None
                self._pages = IndexPages(self.base_offset)
            page = self._pages.read(read_at, file_bytes, field, value)
        finally:
            leased.release()
        self._cache.loaded(self)
        return page

    def _load_indexes(self) -> None:
        """Load the offset and time indexes, or rebuild them if they are missing or inconsistent."""
        try:
            self._offset_index = OffsetIndex.load(self._disk, self.path(INDEX_SUFFIX), self.base_offset)
            self._time_index = TimeIndex.load(self._disk, self.path(TIME_INDEX_SUFFIX), self.base_offset)
        except FileNotFoundError:
            self.rebuild_indexes()
        assert self._offset_index is not None
        if not last_entry_fits(self._offset_index, self.leased.file, self.size):
            self.rebuild_indexes()
        if self.sealed:
            self._cache.loaded(self)

    def rebuild_indexes(self) -> None:
        """Rebuild the offset and time indexes from the batch headers. Raise CORRUPT_MESSAGE at a bad one."""
        before = self._offset_index, self._time_index, self._max_timestamp, self._max_timestamp_offset
        self.indexes_rebuilt = True
        self._start_indexes()
        next_offset = self.base_offset
        try:
            for head in batch_scan.read_heads_in_order(self.leased.file, self.size, self.base_offset):
                self.note_batch(head.position, head.size, head.last_offset, head.max_timestamp)
                next_offset = head.last_offset + 1
        except ApiError:
            if before[0] is not None or self._pages is not None:
                # The log is corrupt. Keep the old index, which still leads past the corruption.
                self._offset_index, self._time_index, self._max_timestamp, self._max_timestamp_offset = before
            elif (mtime_ms := self.mtime_ms) > self.max_timestamp:
                # Newer records may follow the corruption, and retention must not take them for expired.
                self._max_timestamp, self._max_timestamp_offset = mtime_ms, next_offset
                self.time_index.maybe_append(mtime_ms, next_offset)
            raise
        if self.sealed:
            self.time_index.maybe_append(self.max_timestamp, self._max_timestamp_offset)
            self.write_indexes()
            self._cache.loaded(self)
        else:
            self.remember_from(next_offset)

    def _start_indexes(self) -> None:
        self._offset_index, self._time_index = OffsetIndex(self.base_offset), TimeIndex(self.base_offset)
        self._offset_index.clear()
        self._time_index.clear()
        self._max_timestamp, self._max_timestamp_offset = NO_TIMESTAMP, self.base_offset
        self.bytes_since_index_entry = 0
        self._forget_recent()

    def reset_indexes(self) -> None:
        """Empty the offset, time and transaction indexes in memory, and reset the largest timestamp."""
        self._start_indexes()
        self._transaction_index = TransactionIndex()
        self._transaction_index.clear()
        self.is_age_confirmed = True

    def adopt_indexes(
        self, offset_index: OffsetIndex, time_index: TimeIndex, max_timestamp: int, max_timestamp_offset: int
    ) -> None:
        """Use indexes that were built from all batches, and write them without syncing."""
        self._offset_index, self._time_index = offset_index, time_index
        self._max_timestamp, self._max_timestamp_offset = max_timestamp, max_timestamp_offset
        self.first_timestamp, self.is_age_confirmed = None, True
        self.finish_indexes()

    def adopt_aborts(self, entries: Iterable[AbortedTransaction]) -> None:
        """Replace the transaction index, and write it without syncing."""
        index = self._transaction_index = TransactionIndex()
        index.clear()
        for entry in entries:
            index.append(entry)
        self.write_indexes()

    def drop_indexes(self) -> None:
        assert self.sealed
        self._offset_index = self._pages = self._time_index = self._transaction_index = None
        self._forget_recent()

    def drop_transaction_index(self) -> None:
        """Unload a transaction index that is written."""
        self._transaction_index = None

    @property
    def may_be_leased(self) -> bool:
        """Whether an unsent response may still refer to the log file."""
        return self._closed_while_leased or (self._leased is not None and self._leased.holders > 1)

    def close_file(self) -> None:
        """Close the file. It is reopened on demand."""
        if self._leased is not None:
            self._closed_while_leased = self.may_be_leased
            self._leased.release()
            self._leased = None

    def continue_in(self, directory: str) -> None:
        """Switch to a copy of the files in another directory. Slices in flight keep the old ones open."""
        self._cache.closed(self)
        self.close_file()
        self.directory = directory
        self.verified = VerifiedBytes(self.verified.clock)

    def _forget_recent(self) -> None:
        self._recent_floor = _NOTHING_RECENT  # the last offset before the cached batches
        self._recent_offsets = array("q")
        self._recent_positions = array("q")

    # Time --------------------------------------------------------------------------------------

    @property
    def max_timestamp(self) -> int:
        """Largest record timestamp, -1 when no record has one."""
        if self._max_timestamp is None:
            self._max_timestamp, self._max_timestamp_offset = self._last_time_entry()
        return self._max_timestamp

    def _last_time_entry(self) -> tuple[int, int]:
        self.index_at_position(self.size)  # loads both indexes if they are small or do not match the log
        if self._time_index is None:
            with suppress(FileNotFoundError):
                if entry := TimeIndex.load_last(self._disk, self.path(TIME_INDEX_SUFFIX), self.base_offset):
                    return entry
        return self.time_index.last_entry()

    @property
    def knows_max_timestamp(self) -> bool:
        """Whether `max_timestamp` is known without loading the time index."""
        return self._max_timestamp is not None

    def learn_age(self, max_timestamp: int, max_timestamp_offset: int) -> None:
        """Set a sealed segment's largest timestamp from `read_max_timestamp`, unless it is already known."""
        if self.sealed and self._max_timestamp is None:
            self._max_timestamp, self._max_timestamp_offset = max_timestamp, max_timestamp_offset

    @property
    def mtime_ms(self) -> int:
        return self._disk.mtime_ms(self.path(LOG_SUFFIX))

    @property
    def max_timestamp_offset(self) -> int:
        """Last offset of the batch that holds `max_timestamp`."""
        assert self.max_timestamp >= NO_TIMESTAMP
        return self._max_timestamp_offset

    @property
    def largest_timestamp(self) -> int:
        """The timestamp for retention: `max_timestamp`, or the file's mtime if there is none."""
        largest = self.max_timestamp
        return largest if largest >= 0 else self.mtime_ms

    def read_first_timestamp(self) -> int:
        if self.first_timestamp is None:
            header = self.leased.file.read_at(0, HEADER_BYTES) if self.size else b""
            head = batch_scan.parse_head(header, 0, 0) if len(header) == HEADER_BYTES else None
            self.first_timestamp = head.max_timestamp if head is not None else NO_TIMESTAMP
        return self.first_timestamp

    # Appending ---------------------------------------------------------------------------------

    def append(self, parts: Sequence[Buffer]) -> int:
        """Write batches at the end and return their position. Then call `note_batch` for each.

        Raises:
            OSError: the write failed. The file is truncated to its previous size if possible.
        """
        position = self.size
        file = self.leased.file
        try:
            self.size = position + file.write_at(position, parts)
        except OSError:
            with suppress(OSError):  # report the first error; recovery truncates any partial write
                file.truncate(position)
            raise
        return position

    def note_batch(self, position: int, size: int, last_offset: int, max_timestamp: int) -> None:
        """Update the largest timestamp, the indexes and the cached positions for a written batch (F19)."""
        if position == 0:
            self.first_timestamp = max_timestamp
        known = self._max_timestamp
        if known is None:
            known = self.max_timestamp
        if max_timestamp > known:
            self._max_timestamp = known = max_timestamp
            self._max_timestamp_offset = last_offset
        if self.bytes_since_index_entry > self.index_interval_bytes:
            self.offset_index.append(last_offset, position)
            self.time_index.maybe_append(known, self._max_timestamp_offset)
            self.bytes_since_index_entry = 0
            self.index_grew = True
        self.bytes_since_index_entry += size
        if last_offset > self._recent_floor:  # never true before `remember_from`
            offsets = self._recent_offsets
            offsets.append(last_offset)
            self._recent_positions.append(position)
            if len(offsets) >= RECENT_BATCHES_MAX:
                self.trim_recent()

    def trim_recent(self) -> None:
        """Drop the older half of the cached batch positions."""
        drop = RECENT_BATCHES_MAX // 2
        self._recent_floor = self._recent_offsets[drop - 1]
        del self._recent_offsets[:drop], self._recent_positions[:drop]

    def remember_from(self, log_end_offset: int) -> None:
        """Cache the positions of the batches appended from `log_end_offset` on."""
        self._forget_recent()
        self._recent_floor = log_end_offset - 1

    # Finding -----------------------------------------------------------------------------------

    def is_recent(self, offset: int) -> bool:
        """Whether `find` needs only the cached positions for an offset."""
        return offset > self._recent_floor

    def recent_place(self, wanted: Place) -> Place | None:
        """Return the position of the recent batch with an offset or position, and the offset that is due."""
        offsets, positions = self._recent_offsets, self._recent_positions
        at = min(bisect_left(offsets, wanted.offset), bisect_right(positions, wanted.position) - 1)
        if at < 0 or wanted.offset <= self._recent_floor:
            return None
        return Place((offsets[at - 1] if at else self._recent_floor) + 1, positions[at])

    def find(
        self,
        offset: int,
        may_block: bool = True,
        lookup: SegmentLookup | None = None,
        within: tuple[Span, ReadAt] | None = None,
    ) -> tuple[int, int] | None:
        """Return (position, size) of the first batch whose last offset is at least `offset`, or None (F19).

        This believes the headers that it reads. To serve a request, use `VerifiedReader`.

        Args:
            lookup: gets the steps of the search, for `explain fetch`.
            within: the verified span that has the offset, and how to read it. No other header is read then.

        Raises:
            ApiError: CORRUPT_MESSAGE.
            ColdReadError: the index is not in memory and `may_block` is false (F44).
        """
        if offset > self._recent_floor:
            recent = self._recent_offsets
            at = bisect_left(recent, offset)
            if at == len(recent):
                return None
            positions = self._recent_positions
            position = positions[at]
            return position, (positions[at + 1] if at + 1 < len(recent) else self.size) - position
        entry = self.index_at_offset(offset, may_block).lookup(offset)
        try:
            found = self._scan(entry, offset, lookup, within)
        except ApiError:
            if entry[1] == 0 or self.indexes_rebuilt:
                raise
            self.rebuild_indexes()
            found = self._scan(self.offset_index.lookup(offset), offset, lookup, within)
        return None if found is None else (found.position, found.size)

    def _scan(
        self,
        entry: tuple[int, int],
        offset: int,
        lookup: SegmentLookup | None,
        within: tuple[Span, ReadAt] | None,
    ) -> batch_scan.BatchPlace | None:
        """Read batch headers from an index entry on, until one reaches `offset`."""
        file = self.leased.file
        start, end, read_at = entry[1], self.size, None
        if within is not None:
            span, read_at = within
            start, end = max(start, span.start), min(end, span.end)
        scanned: list[batch_scan.BatchPlace] = []
        if lookup:
            lookup.index_entry, lookup.scanned = entry, scanned
        found = batch_scan.find_offset(file, start, end, offset, read_at, scanned=scanned)
        if start and start == entry[1] and not self._fits(entry, offset, scanned):
            raise batch_scan.corrupt(file, start, f"the index leads past offset {offset}")
        return found

    def _fits(self, entry: tuple[int, int], offset: int, scanned: list[batch_scan.BatchPlace]) -> bool:
        """Whether an index entry points to a batch from which a scan cannot skip `offset`."""
        if not scanned or scanned[0].base_offset > offset:
            return False
        # Before version 4, Apache Kafka gave several batches one entry.
        return scanned[0].last_offset == entry[0] or is_sound(self.leased.file.read_at, entry[1], self.size)

    def require_indexes(self) -> None:
        """Raise ColdReadError when loading the offset and time index would wait for the disk (F44)."""
        if self._offset_index is None:
            cold_indexes.require_indexes(
                self._disk, self.path(INDEX_SUFFIX), self.path(TIME_INDEX_SUFFIX), self.leased, self.size
            )

    def require_transaction_index(self) -> None:
        """Raise ColdReadError when loading the transaction index would wait for the disk (F44)."""
        if self._transaction_index is None:
            cold_indexes.require_files(self._disk, (self.path(TRANSACTION_INDEX_SUFFIX),))

    def base_offset_at(self, position: int) -> int:
        return int.from_bytes(self.leased.file.read_at(position, 8), "big")

    # Indexes on disk, flushing, closing ----------------------------------------------------------

    def finish_indexes(self) -> None:
        """Add the final time index entry and write the indexes without syncing."""
        if self.size:
            self.time_index.maybe_append(self.max_timestamp, self._max_timestamp_offset)
        self.write_indexes()

    def seal(self) -> None:
        """Write the final indexes, unsynced, and mark the segment as no longer appended to."""
        self.finish_indexes()
        self.mark_sealed()

    def mark_sealed(self) -> None:
        """Mark the segment as no longer appended to. Its indexes must already be written."""
        self.sealed = True
        if self._offset_index is not None:
            self._cache.loaded(self)

    def unseal(self) -> None:
        """Make the segment the active one again, after a truncation removed the later ones."""
        self.sealed = False
        self._cache.forget(self)

    def write_indexes(self, *, even_if_empty: bool = False) -> None:
        """Write the indexes that changed, without syncing."""
        for index, suffix in ((self._offset_index, INDEX_SUFFIX), (self._time_index, TIME_INDEX_SUFFIX)):
            if index is not None and (index.unwritten or even_if_empty):
                index.write(self._disk, self.path(suffix))
        if self._transaction_index is not None and self._transaction_index.unwritten:
            self.aborts_crc = None
            self._transaction_index.write(self._disk, self.path(TRANSACTION_INDEX_SUFFIX))

    def sync_indexes(self) -> None:
        sync_files(self._disk, self.index_paths())

    def truncate_to(self, position: int, offset: int) -> None:
        """Truncate the log file at `position`, where the batch of `offset` starts, and the indexes too."""
        indexes = self.offset_index, self.time_index, self.transaction_index
        self.leased.file.truncate(position)
        self.verified.forget()
        self.size = position
        for index in indexes:
            index.truncate_to(offset)
        self._max_timestamp, self._max_timestamp_offset = self._scan_max_timestamp()
        self.bytes_since_index_entry = 0
        if position == 0:
            self.first_timestamp = None
        self.remember_from(offset)

    def _scan_max_timestamp(self) -> tuple[int, int]:
        timestamp, offset = self.time_index.last_entry()
        start = self.offset_index.lookup(offset)[1]
        for head in batch_scan.read_heads(self.leased.file, start, self.size):
            if head.max_timestamp > timestamp:
                timestamp, offset = head.max_timestamp, head.last_offset
        return timestamp, offset

    def next_offset(self) -> int:
        """Return the offset after the last batch, walking the headers from the last index entry."""
        offset = self.base_offset
        if not self.size:
            return offset  # many partitions are empty; do not load their indexes
        start = self.offset_index.last_entry()[1]
        for head in batch_scan.read_heads(self.leased.file, start, self.size):
            offset = head.last_offset + 1
        return offset

    def abandon(self) -> None:
        """Close the log file without writing anything, and remove the segment from the cache."""
        self._cache.forget(self)
        self._cache.closed(self)
        self.close_file()

    def mark_deleted(self) -> list[str]:
        """Rename the files to `.deleted` and return the new paths. Slices in flight stay valid."""
        self.abandon()
        paths = [self.path(suffix) for suffix in SEGMENT_SUFFIXES]
        if self.is_removed():
            paths = list(filter(self._disk.exists, paths))
        return rename_to_deleted(self._disk, paths)
