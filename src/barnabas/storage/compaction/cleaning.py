"""One compaction run on one log, from the offset map to the `.cleaned` files.

The first pass reads the dirty range into the offset map, until that is full. The second copies the surviving
records of all segments up to there into new segments. Old segments are only read, so the run can stop at any
point. A new segment that equals the old one is discarded, because the old one may be cached and in use.

It normally runs in a child process (`cleaning_process.py`).
"""

from collections.abc import Callable, Iterator, Sequence
from functools import partial

from barnabas.base.clock import Clock
from barnabas.base.errors import DecodeError
from barnabas.protocol.record_batch import CONTROL_BIT, TRANSACTIONAL_BIT
from barnabas.storage.compaction.batch_filter import BatchFilter, control_type_of, records_of
from barnabas.storage.compaction.cleaned_segment import (
    CleanedSegment,
    CleaningDamageError,
    SegmentTooLargeError,
    WrittenBatch,
    remove_cleaned_files,
)
from barnabas.storage.compaction.grouping import SizedSegment, group_segments
from barnabas.storage.compaction.offset_map import OffsetMap
from barnabas.storage.compaction.segment_pieces import other_batches, read_pieces
from barnabas.storage.compaction.task import (
    CleanedGroup,
    CleaningFailure,
    CleaningProgress,
    CleaningResult,
    CleaningStatistics,
    CleaningTask,
    FailureKind,
    SegmentToClean,
)
from barnabas.storage.compaction.transactions import CleanedTransactions
from barnabas.storage.compaction.verdicts import Verdicts
from barnabas.storage.indexes.transaction_index import AbortedTransaction, TransactionIndex
from barnabas.storage.segment import (
    INDEX_SUFFIX,
    LOG_SUFFIX,
    TIME_INDEX_SUFFIX,
    TRANSACTION_INDEX_SUFFIX,
    file_stem,
)
from barnabas.system.disk import Disk, DiskFile
from barnabas.timing.token_bucket import RECHECK_MS, Bucket

_BURST_S = 0.3
"""I/O may run this far ahead of its rate: enough for a few reads of a large buffer."""


class CleaningAbortedError(Exception):
    """The compaction was aborted."""


class InProcessCleaning:
    """A compaction run on the thread that calls `run`.

    Args:
        sleep_ms: pauses that thread, for throttling.
        on_progress: called after each read; may raise CleaningAbortedError.
    """

    def __init__(
        self,
        task: CleaningTask,
        disk: Disk,
        clock: Clock,
        sleep_ms: Callable[[int], None],
        on_progress: Callable[[CleaningProgress], None] | None = None,
    ) -> None:
        self._task = task
        self._disk = disk
        self._clock = clock
        self._on_progress = on_progress
        self._is_aborted = False
        self._bytes_done = 0
        dirty = _dirty_segments(task)
        self._bytes_expected = task.size_bytes + sum(segment.size_bytes for segment in dirty)
        bases = [segment.base_offset for segment in task.segments]
        # Each segment's exclusive end offset.
        self._ends = dict(zip(bases, [*bases[1:], task.first_uncleanable_offset], strict=True))
        self._statistics = CleaningStatistics()
        self._sleep_ms = sleep_ms
        self._io_quota = Bucket(
            task.io_bytes_per_second_max, window_s=_BURST_S, initial_s=_BURST_S, now_ms=clock.monotonic_ms()
        )

    @property
    def progress(self) -> CleaningProgress:
        return CleaningProgress(self._bytes_done, self._bytes_expected)

    def abort(self) -> None:
        """Make `run` return soon. Thread-safe."""
        self._is_aborted = True

    def run(self) -> CleaningResult:
        """Write the compacted `.cleaned` segments. Errors and aborts are returned as a failed result."""
        task = self._task
        try:
            cleaned_to_offset, groups = self._clean()
        except CleaningAbortedError:
            failure = CleaningFailure(kind=FailureKind.ABORTED, message="aborted")
        except (CleaningDamageError, DecodeError) as error:
            failure = CleaningFailure(kind=FailureKind.CORRUPT, message=str(error))
        except SegmentTooLargeError as error:
            failure = CleaningFailure(kind=FailureKind.TOO_LARGE, message=str(error))
        except OSError as error:
            failure = CleaningFailure(kind=FailureKind.IO, message=str(error), errno=error.errno or 0)
        else:
            return CleaningResult(
                cleaned_to_offset=cleaned_to_offset, groups=tuple(groups), statistics=self._statistics
            )
        remove_cleaned_files(self._disk, task.path)
        return CleaningResult(
            cleaned_to_offset=task.first_dirty_offset,
            groups=(),
            statistics=self._statistics,
            failure=failure,
        )

    def _check(self) -> None:
        if self._is_aborted:
            raise CleaningAbortedError
        if self._on_progress is not None:
            self._on_progress(self.progress)

    def _count_read(self, size_bytes: int) -> None:
        self._bytes_done += size_bytes
        self._check()
        self._throttle(size_bytes)

    def _throttle(self, size_bytes: int) -> None:
        """Count I/O bytes against log.cleaner.io.max.bytes.per.second, and sleep while above it."""
        self._io_quota.take(size_bytes, self._clock.monotonic_ms())
        while wait_ms := min(self._io_quota.wait_ms(self._clock.monotonic_ms()), RECHECK_MS):
            self._sleep_ms(wait_ms)
            self._statistics.throttled_ms += wait_ms
            self._check()

    def _clean(self) -> tuple[int, list[CleanedGroup]]:
        task, statistics = self._task, self._statistics
        started_us = self._clock.monotonic_us()
        remove_cleaned_files(self._disk, task.path)
        aborted = self._aborted_transactions()
        offset_map, verdicts = self._build_map(aborted)
        statistics.map_elapsed_ms = (self._clock.monotonic_us() - started_us) // 1000
        cleaned_to_offset = offset_map.latest_offset + 1
        batch_filter = BatchFilter(
            offset_map=offset_map,
            verdicts=verdicts,
            transactions=CleanedTransactions(aborted),
            active_producers=task.active_producers,
            high_watermark=task.first_uncleanable_offset
            if task.high_watermark is None
            else task.high_watermark,
            now_ms=task.now_ms,
            delete_retention_ms=task.delete_retention_ms,
            record_bytes_max=task.max_decompressed_message_bytes,
            statistics=statistics,
            is_on_all_replicas=task.is_on_all_replicas,
        )
        groups = group_segments(
            [self._sized(segment) for segment in task.segments if segment.base_offset < cleaned_to_offset],
            segment_bytes_max=task.segment_bytes,
            index_bytes_max=task.segment_index_bytes,
            first_uncleanable_offset=task.first_uncleanable_offset,
        )
        cleaned = [self._clean_group(group, batch_filter) for group in groups]
        self._disk.sync_dir(task.path)
        statistics.elapsed_ms = (self._clock.monotonic_us() - started_us) // 1000
        return cleaned_to_offset, [group for group in cleaned if group is not None]

    # Inputs --------------------------------------------------------------------------------------

    def _aborted_transactions(self) -> list[AbortedTransaction]:
        aborted = list(self._task.aborted_beyond)
        for segment in self._task.segments:
            path = file_stem(self._task.path, segment.base_offset) + TRANSACTION_INDEX_SUFFIX
            try:
                aborted += TransactionIndex.load(self._disk, path).entries
            except ValueError as error:
                raise CleaningDamageError(str(error)) from None
        return aborted

    def _sized(self, segment: SegmentToClean) -> SizedSegment:
        stem = file_stem(self._task.path, segment.base_offset)
        sizes = [
            self._disk.size(stem + suffix) if self._disk.exists(stem + suffix) else 0
            for suffix in (INDEX_SUFFIX, TIME_INDEX_SUFFIX)
        ]
        return SizedSegment(segment, *sizes)

    def _pieces(self, file: DiskFile, segment: SegmentToClean) -> Iterator[bytes]:
        offsets = range(segment.base_offset, self._ends[segment.base_offset])
        return read_pieces(file, segment.size_bytes, offsets, self._task.io_buffer_bytes, self._count_read)

    # The offset map ----------------------------------------------------------------------------

    def _build_map(self, aborted: Sequence[AbortedTransaction]) -> tuple[OffsetMap, Verdicts]:
        """Map each key of the uncompacted range to its latest offset, until the map is full.

        Also return the keep-or-remove marks of the records that were read.
        """
        task, statistics = self._task, self._statistics
        first_dirty = task.first_dirty_offset
        offsets_count = max(task.first_uncleanable_offset - first_dirty, 1)
        verdicts = Verdicts(first_dirty, offsets_count)
        offset_map = OffsetMap(
            task.dedupe_buffer_bytes, task.dedupe_load_factor, verdicts, offsets_count, task.hash_seed
        )
        # A transaction that ended before the dirty range must not count as open in it.
        transactions = CleanedTransactions(
            transaction for transaction in aborted if transaction.last_offset >= first_dirty
        )
        dirty = _dirty_segments(task)
        for segment in dirty:
            if not self._map_segment(segment, offset_map, transactions):
                break
            # The map also covers a gap at the end of the segment.
            offset_map.note_read_to(self._ends[segment.base_offset] - 1)
        statistics.map_entries, statistics.map_entries_max = offset_map.entries, offset_map.entries_max
        return offset_map, verdicts

    def _map_segment(
        self, segment: SegmentToClean, offset_map: OffsetMap, transactions: CleanedTransactions
    ) -> bool:
        """Add a segment's keys to the offset map; False if it filled up."""
        first_dirty, record_bytes_max = (
            self._task.first_dirty_offset,
            self._task.max_decompressed_message_bytes,
        )
        statistics = self._statistics

        def map_plain(piece: bytes, position: int) -> int:
            end, records_read = offset_map.put_plain_batches(piece, position)
            statistics.map_bytes_read += end - position
            statistics.map_records_read += records_read
            return end

        file = self._disk.open_readonly(file_stem(self._task.path, segment.base_offset) + LOG_SUFFIX)
        try:
            for piece in self._pieces(file, segment):
                for batch, header in other_batches(piece, map_plain):
                    statistics.map_bytes_read += len(batch)
                    last_offset = header.base_offset + header.last_offset_delta
                    if last_offset < first_dirty:
                        continue
                    if header.attributes & CONTROL_BIT:
                        transactions.on_marker(
                            last_offset, header.producer_id, control_type_of(batch, header)
                        )
                        statistics.map_records_read += 1
                    elif header.attributes & TRANSACTIONAL_BIT and transactions.on_data_batch(
                        last_offset, header.producer_id, is_transactional=True
                    ):
                        statistics.map_records_read += header.records_count
                    else:
                        records_read = offset_map.put_batch(
                            records_of(batch, header, record_bytes_max), header
                        )
                        statistics.map_records_read += records_read
                        if records_read < header.records_count:
                            return False
                    if last_offset > offset_map.latest_offset:
                        offset_map.note_read_to(last_offset)
        finally:
            file.close()
        return True

    # Writing -----------------------------------------------------------------------------------

    def _clean_group(self, group: Sequence[SegmentToClean], batch_filter: BatchFilter) -> CleanedGroup | None:
        """Compact adjacent segments into one new segment. Return None if it would equal the old one."""
        task = self._task
        cleaned = CleanedSegment(self._disk, task.path, group[0].base_offset, task.index_interval_bytes)
        try:
            has_changed = len(group) > 1
            for segment in group:
                has_changed |= self._clean_segment(segment, cleaned, batch_filter)
            if has_changed:
                return cleaned.finish(group)
        finally:
            cleaned.close()
        cleaned.remove()
        self._statistics.segments_unchanged += 1
        return None

    def _clean_segment(
        self, segment: SegmentToClean, cleaned: CleanedSegment, batch_filter: BatchFilter
    ) -> bool:
        """Copy a segment's surviving records; return whether anything changed."""
        statistics = self._statistics
        changed_before = statistics.batches_changed
        file = self._disk.open_readonly(file_stem(self._task.path, segment.base_offset) + LOG_SUFFIX)
        try:
            for piece in self._pieces(file, segment):
                kept: list[WrittenBatch] = []
                statistics.bytes_read += len(piece)
                for batch, header in other_batches(piece, partial(batch_filter.filter_plain, kept)):
                    if (stays := batch_filter.filter(batch, header)) is not None:
                        kept.append(stays)
                written = cleaned.append(kept)
                statistics.bytes_written += written
                self._throttle(written)
                for transaction in batch_filter.aborted_kept:
                    cleaned.add_aborted(transaction)
                batch_filter.aborted_kept.clear()
        finally:
            file.close()
        return statistics.batches_changed > changed_before


def _dirty_segments(task: CleaningTask) -> list[SegmentToClean]:
    segments = task.segments
    first = 0
    while first + 1 < len(segments) and segments[first + 1].base_offset <= task.first_dirty_offset:
        first += 1
    return list(segments[first:])
