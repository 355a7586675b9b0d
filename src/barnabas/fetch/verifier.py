"""Checks the CRC and the offsets of batches before they are served (F48).

Bytes that came from the disk are checked once, and then sent like any others. With `fetch.verify.crc`, and in
a damaged log, every slice is checked and gets a guard.

The valid batches before a corrupt one are served. A fetch that starts at the corrupt batch gets
CORRUPT_MESSAGE for that partition. A worker thread checks the slice like a cold read (F44): the fetch then
reads again and finds the result in its ReadAttempt. Small cached slices for a guard are checked on the loop.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Final

from barnabas.base.errors import ErrorCode
from barnabas.base.limits import FETCH_DAMAGE_REMEMBERED_MAX
from barnabas.fetch.attempt import CheckKey, ReadAttempt
from barnabas.replica.fetch import FetchPartition, FetchPartitionResult
from barnabas.replica.partition import Partition
from barnabas.replica.read_trace import ReadTrace
from barnabas.storage.log import Log
from barnabas.storage.remote_tier import REMOTE_SEGMENT
from barnabas.storage.segment import LogSegment
from barnabas.storage.slice_check import CheckedSlice, SliceToCheck, check_slice, ends_soundly
from barnabas.system.cold_reads import ColdReadError
from barnabas.system.region import FileSlice

_log = logging.getLogger(__name__)

CHECKED_ON_LOOP_BYTES_MAX: Final = 128 * 1024
"""Checking a cached slice of this size takes 20 to 40 us, less than a handoff to a worker thread."""

CHECKED_AT_ONCE_BYTES_MAX: Final = 4 * 1024 * 1024
"""Limits a slice whose check cannot be deferred, because the fetch was parked or has no tries left."""

CHECKED_AHEAD_SLICES: Final = 64
CHECKED_AHEAD_BYTES_MAX: Final = 64 * 1024 * 1024
CHECKED_AHEAD_SHARE_MIN: Final = 8 * 1024 * 1024
"""Cached bytes after an unchecked slice are checked with it, so that the next fetches take the fast path.

Two reads in Python and a handoff to a worker thread cost as much as checking 10 MiB. The partitions of a
fetch share the limit, which takes about 10 ms to check.
"""

ReadAgain = Callable[[], FetchPartitionResult]


@dataclass(slots=True, kw_only=True)
class VerifyStatistics:
    """Counters of the checks before a fetch is answered.

    Attributes:
        checked_bytes: a slice counts each time it is checked.
        on_helper_bytes: the part checked on worker threads.
        damaged: corrupt positions found, each counted once while it is remembered.
        refused: partition responses with CORRUPT_MESSAGE.
    """

    checked_bytes: int = 0
    on_helper_bytes: int = 0
    damaged: int = 0
    refused: int = 0


class FetchVerifier:
    """Checks the CRCs and offsets of batches before a fetch sends them. Used only on the event loop.

    Args:
        verifies_all: `fetch.verify.crc`.
        has_workers: whether worker threads do cold reads.
    """

    __slots__ = ("_has_workers", "_reported", "statistics", "verifies_all")

    def __init__(self, *, verifies_all: bool, has_workers: bool = False) -> None:
        self.verifies_all = verifies_all
        self._has_workers = has_workers
        self.statistics = VerifyStatistics()
        self._reported: dict[tuple[str, int], None] = {}  # corrupt positions already logged

    def is_due(
        self, log: Log, request: FetchPartition, attempt: ReadAttempt, result: FetchPartitionResult
    ) -> bool:
        """Whether a result with records must go through `verified`.

        Remote records were verified on download. If the fetch cannot wait for a worker thread any more,
        `net/output.py` has one check the slice.
        """
        records, base_offset = result.records, result.offset_metadata.segment_base_offset
        assert records is not None
        if base_offset == REMOTE_SEGMENT:
            return False
        if self._guards(log):
            return True
        is_unchecked = records.is_unchecked
        if base_offset > request.fetch_offset and (before := log.segments.floor(request.fetch_offset)):
            is_unchecked |= before.unchecked.overlaps(before.size - 1, 1)  # see `_follows_corruption`
        return is_unchecked and not (attempt.may_wait and self._has_workers)

    def _guards(self, log: Log) -> bool:
        return self.verifies_all or (log.damage is not None and log.damage.corruption is not None)

    def verified(
        self,
        partition: Partition,
        request: FetchPartition,
        attempt: ReadAttempt,
        result: FetchPartitionResult,
        read_again: ReadAgain,
        *,
        trace: ReadTrace | None = None,
    ) -> FetchPartitionResult:
        """Return a read's result cut down to its valid leading batches; CORRUPT_MESSAGE if there are none.

        Args:
            result: has records, which are released unless they are returned.
            read_again: repeats the read that gave `result`.

        Raises:
            ColdReadError: a worker thread must check the slice; read again afterwards.
            ApiError: KAFKA_STORAGE_ERROR, CORRUPT_MESSAGE.
        """
        records = result.records
        assert records is not None
        segment = partition.log.segments.floor(result.offset_metadata.segment_base_offset)
        assert segment is not None
        try:
            checked = self._checked(partition, segment, request, attempt, records)
        except OSError as error:
            records.release()
            raise partition.log.directory.failed(error, f"checking {partition.log.name}") from error
        except BaseException:
            records.release()
            raise
        if checked.misled and not segment.indexes_rebuilt:
            records.release()
            _log.warning(
                "%s: the index points past offset %d; rebuilding it", records.path, request.fetch_offset
            )
            segment.rebuild_indexes()
            attempt.checked = None
            again = read_again()
            if again.records is None:
                return again
            return self.verified(partition, request, attempt, again, read_again, trace=trace)
        corruption, at = checked.damage, (segment.base_offset, checked.good_end)
        if corruption is None and (
            checked.misled or self._follows_corruption(partition, segment, request, records)
        ):
            corruption = f"offset {request.fetch_offset} should be before byte {records.position}"
            before = partition.log.segments.floor(request.fetch_offset) or segment
            at = before.base_offset, records.position if before is segment else before.size
            checked = CheckedSlice(
                good_end=records.position, damage=corruption, misled=True, guard=checked.guard
            )
        segment.unchecked.remove(records.position, checked.good_end)
        if corruption is not None:
            partition.log.report_damage(f"{records.path}: {corruption}", at=at)
            self._report(partition, records.path, checked.good_end, corruption)
        if trace:
            trace.checked = checked
        return self._cut(result, records, checked)

    def _checked(
        self,
        partition: Partition,
        segment: LogSegment,
        request: FetchPartition,
        attempt: ReadAttempt,
        records: FileSlice,
    ) -> CheckedSlice:
        key = records.leased, records.position, partition.log.durability.cuts
        is_guarded = self._guards(partition.log)
        known = None if attempt.checked is None else attempt.checked.get(key)
        if known is not None and (known.guard is not None or not is_guarded):
            return known
        length, on_loop = records.length, attempt.may_wait
        if on_loop:
            length = min(length, max(CHECKED_AT_ONCE_BYTES_MAX, _first_batch_bytes(records)))
        elif not is_guarded:
            length += _ahead_bytes(records, attempt.partitions)
        elif length <= CHECKED_ON_LOOP_BYTES_MAX:
            on_loop = records.leased.file.is_cached(records.position, length)
        to_check = _check_request(partition.log, segment, request, records, length, is_guarded=is_guarded)
        self.statistics.checked_bytes += length
        if on_loop:
            return check_slice(records.leased.file, to_check)
        self.statistics.on_helper_bytes += length
        if attempt.checked is None:
            attempt.checked = {}
        work = partial(_check_for, attempt.checked, key, to_check)
        raise ColdReadError(records.leased, records.position, length, work)

    def _follows_corruption(
        self, partition: Partition, segment: LogSegment, request: FetchPartition, records: FileSlice
    ) -> bool:
        """Whether the fetch offset may have been lost in a corrupt tail of the previous segment."""
        if records.position or segment.base_offset <= request.fetch_offset:
            return False
        before = partition.log.segments.floor(request.fetch_offset)
        if before is None or before is segment or not before.size:
            return False
        walk_from = before.index_at_position(before.size).position_before(before.size)
        return not ends_soundly(before.leased.file, walk_from, before.size)

    def _cut(
        self, result: FetchPartitionResult, records: FileSlice, checked: CheckedSlice
    ) -> FetchPartitionResult:
        good_bytes = min(checked.good_end - records.position, records.length)
        if good_bytes <= 0:
            records.release()
            self.statistics.refused += 1
            return FetchPartitionResult(ErrorCode.CORRUPT_MESSAGE)
        if good_bytes < records.length:
            result.records = FileSlice(records.leased, records.position, good_bytes)
            records.release()
            records = result.records
        records.guard = checked.guard
        return result

    def _report(self, partition: Partition, path: str, position: int, corruption: str) -> None:
        if (path, position) in self._reported:
            return
        self.statistics.damaged += 1
        if len(self._reported) >= FETCH_DAMAGE_REMEMBERED_MAX:
            del self._reported[next(iter(self._reported))]
        self._reported[path, position] = None
        _log.error(
            "%s is corrupt and not served from byte %d of %s on: %s; if no later message reports a "
            "repair of this partition, stop the broker and run `barnabas doctor`",
            partition.log.name, position, path, corruption,
        )  # fmt: skip


def _check_request(
    log: Log,
    segment: LogSegment,
    request: FetchPartition,
    records: FileSlice,
    length: int,
    *,
    is_guarded: bool,
) -> SliceToCheck:
    higher = log.segments.higher(segment.base_offset)
    epochs = log.leader_epochs.entries
    # An epoch is no part of a record, and a wrong epoch checkpoint must not stop the readers of a sound log.
    checks_epochs = is_guarded and (log.damage is None or log.damage.epochs_fit)
    known = log.leader_epochs.epoch_for(segment.base_offset) if checks_epochs else -1
    return SliceToCheck(
        position=records.position,
        length=length,
        walk_from=segment.index_at_position(records.position).position_before(records.position),
        segment_size=segment.size,
        base_offset=segment.base_offset,
        fetch_offset=request.fetch_offset,
        offset_limit=log.log_end_offset if higher is None else higher.base_offset,
        # Epochs cannot be checked if the epoch at the start of the segment is unknown.
        epochs=tuple([entry for entry in epochs if entry.epoch >= known]) if known >= 0 else (),
        is_guarded=is_guarded,
    )


def _ahead_bytes(records: FileSlice, partitions: int) -> int:
    """Return how much to check after a slice. That never needs the disk, so a random read stays cheap."""
    leased, end = records.leased, records.position + records.length
    share = max(CHECKED_AHEAD_BYTES_MAX // partitions, CHECKED_AHEAD_SHARE_MIN)
    ahead = min(CHECKED_AHEAD_SLICES * records.length, share, leased.unchecked.length_from(end))
    while ahead and not leased.file.is_cached(end, ahead):
        ahead = ahead // 2 if ahead > records.length else 0
    return ahead


def _first_batch_bytes(records: FileSlice) -> int:
    """Return the first batch's declared size; it is served whole even above the limits (F7)."""
    head = records.leased.file.read_at(records.position, 12)
    return int.from_bytes(head[8:], "big") + 12


def _check_for(checked: dict[CheckKey, CheckedSlice], key: CheckKey, to_check: SliceToCheck) -> None:
    """Verify a slice on a worker thread, and store the result in `checked` for the fetch's next read."""
    checked[key] = check_slice(key[0].file, to_check)
