"""Finds the offset for a timestamp, for ListOffsets.

The result is exact. The time index gives an offset at or before the record, verified batch headers are walked
from there, and only candidate batches are decoded. No CRC covers the time index, so a search relies on no
single entry: a segment is skipped only once a batch has confirmed its largest timestamp (F48).
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from itertools import count
from typing import TYPE_CHECKING, NamedTuple

from barnabas.base.errors import ApiError, DecodeError, ErrorCode
from barnabas.protocol.compression import DecompressedTooLargeError, decompress_quickly
from barnabas.protocol.record_batch import (
    CODEC_MASK,
    HEADER_BYTES,
    TIMESTAMP_TYPE_BIT,
    BatchHeader,
    iter_batches,
    parse_header,
    records_section,
)
from barnabas.protocol.record_walk import find_record
from barnabas.protocol.records_one_by_one import RecordTooLargeError, check_record_sizes
from barnabas.storage.batch_scan import BatchPlace, corrupt, find_timestamp
from barnabas.storage.indexes import cold_indexes
from barnabas.storage.segment import LogSegment
from barnabas.storage.verified_reader import CorruptRangeError, VerifiedReader
from barnabas.storage.verifier import PIECE_BYTES
from barnabas.system.disk import Buffer
from barnabas.system.file_load import ColdReadError

if TYPE_CHECKING:
    from barnabas.storage.log import Log

LATEST_TIMESTAMP = -1
EARLIEST_TIMESTAMP = -2
MAX_TIMESTAMP = -3
EARLIEST_LOCAL_TIMESTAMP = -4
LATEST_TIERED_TIMESTAMP = -5
EARLIEST_PENDING_UPLOAD_TIMESTAMP = -6
NO_TIMESTAMP = -1
NO_OFFSET = -1
NO_LEADER_EPOCH = -1


class TimestampOffset(NamedTuple):
    """The ListOffsets result for a partition. Unknown fields are -1."""

    timestamp: int
    offset: int
    leader_epoch: int


class SearchPausedError(Exception):
    """A search stopped to keep the event loop free. Run any `work` on a worker thread, then search again."""

    def __init__(self, work: Callable[[], None] | None = None) -> None:
        super().__init__()
        self.work = work


SearchProgress = dict[tuple[LogSegment, int], int | TimestampOffset]
"""(segment, timestamp) -> the position at which a paused search continues, or what it has found."""

_READS_PER_STEP = 4096
_AGES_PER_STEP = 32
_ANY_TIMESTAMP = -(2**63)


def find_offset_for_timestamp(
    log: Log, timestamp: int, scan_bytes: int | None, progress: SearchProgress | None
) -> TimestampOffset | None:
    """Return the ListOffsets result from local segments, or None if no record is that late.

    The arguments are those of `Log.offset_for_timestamp`.
    """
    epochs = log.leader_epochs
    if timestamp >= 0 or timestamp == MAX_TIMESTAMP:
        _confirm_ages(log, scan_bytes, progress)
    if timestamp >= 0:
        return _first_at_or_after(log, timestamp, scan_bytes, progress)
    if timestamp == LATEST_TIMESTAMP:
        return TimestampOffset(NO_TIMESTAMP, log.log_end_offset, epochs.latest_epoch)
    if timestamp in (EARLIEST_TIMESTAMP, EARLIEST_LOCAL_TIMESTAMP):
        first = epochs.entries[0] if epochs.entries else None
        epoch = first.epoch if first and first.start_offset <= log.log_start_offset else NO_LEADER_EPOCH
        return TimestampOffset(NO_TIMESTAMP, log.log_start_offset, epoch)
    if timestamp == MAX_TIMESTAMP:
        return _of_max_timestamp(log, scan_bytes, progress)
    if timestamp in (LATEST_TIERED_TIMESTAMP, EARLIEST_PENDING_UPLOAD_TIMESTAMP):
        return TimestampOffset(NO_TIMESTAMP, NO_OFFSET, NO_LEADER_EPOCH)
    raise ApiError(ErrorCode.UNSUPPORTED_VERSION, f"no offset is known for timestamp {timestamp}")


def _first_at_or_after(
    log: Log, timestamp: int, scan_bytes: int | None, progress: SearchProgress | None
) -> TimestampOffset | None:
    wanted = _Wanted(timestamp, log.log_start_offset, log.config.max_decompressed_message_bytes)
    for segment in log.segments:
        # A segment without timestamps is selected by its mtime, as in retention, and has no match.
        if segment.largest_timestamp >= timestamp:
            if scan_bytes is not None:
                segment.require_indexes()
            near_offset = max(segment.time_index.search_start(timestamp), wanted.from_offset)
            found = _search_segment(log, segment, near_offset, wanted, scan_bytes, progress)
            # Kafka stops at this segment even if its matching records were deleted.
            if found is not None:
                return found
    return None


def _of_max_timestamp(
    log: Log, scan_bytes: int | None, progress: SearchProgress | None
) -> TimestampOffset | None:
    latest: LogSegment | None = None
    for segment in log.segments:
        if segment.max_timestamp >= 0 and (latest is None or segment.max_timestamp > latest.max_timestamp):
            latest = segment
    if latest is None:
        return None
    if scan_bytes is not None:
        latest.require_indexes()
    wanted = _Wanted(latest.max_timestamp, 0, log.config.max_decompressed_message_bytes)
    near_offset = latest.time_index.search_start(latest.max_timestamp)
    return _search_segment(log, latest, near_offset, wanted, scan_bytes, progress)


def _confirm_ages(log: Log, scan_bytes: int | None, progress: SearchProgress | None) -> None:
    """Compare each segment's largest timestamp with its batch, and rebuild the indexes if they differ."""
    doubtful = [segment for segment in log.segments if not segment.is_age_confirmed]
    is_pausing = progress is not None and len(doubtful) > _AGES_PER_STEP
    due = doubtful[:_AGES_PER_STEP] if is_pausing else doubtful
    if scan_bytes is not None:
        cold_indexes.require_max_timestamps(due)
    reader = VerifiedReader(log, may_block=scan_bytes is None)
    cold: ColdReadError | None = None
    try:
        for segment in due:
            try:
                if segment.size and not segment.indexes_rebuilt and not _has_its_age(reader, segment):
                    segment.rebuild_indexes()
                segment.is_age_confirmed = True
            except ColdReadError as met:
                cold = met if cold is None else cold.joined(met)
    except BaseException:
        if cold is not None:
            cold.release()
        raise
    if cold is not None:
        raise cold
    if is_pausing:
        raise SearchPausedError


def _has_its_age(reader: VerifiedReader, segment: LogSegment) -> bool:
    try:
        found = reader.find_in(segment, segment.max_timestamp_offset)
        if found is None:
            return False
        header = parse_header(reader.read_at(segment, found[0], HEADER_BYTES, 0))
    except CorruptRangeError:
        return True  # nothing speaks against the index, and other segments must stay searchable
    return max(header.max_timestamp, NO_TIMESTAMP) == max(segment.max_timestamp, NO_TIMESTAMP)


class _Wanted(NamedTuple):
    timestamp: int
    from_offset: int
    record_bytes_max: int


def _search_segment(  # noqa: PLR0917 - the last two pass through every function here
    log: Log,
    segment: LogSegment,
    near_offset: int,
    wanted: _Wanted,
    scan_bytes: int | None,
    progress: SearchProgress | None,
) -> TimestampOffset | None:
    key = (segment, wanted.timestamp)
    reader = VerifiedReader(log, may_block=scan_bytes is None)
    check_bytes = PIECE_BYTES if scan_bytes is None else scan_bytes
    start = progress.get(key) if progress else None
    if isinstance(start, TimestampOffset):
        return start
    if start is None:
        first = reader.find_in(segment, near_offset, check_bytes)
        start = segment.size if first is None else first[0]
    file, reads = segment.leased.file, count()

    def read_at(position: int, size: int) -> Buffer:
        return reader.read_at(segment, position, size, check_bytes)

    def read_header(position: int, size: int) -> Buffer:
        if progress is not None and next(reads) == _READS_PER_STEP:
            progress[key] = position
            raise SearchPausedError
        return read_at(position, size)

    def search(batch: Buffer, place: BatchPlace, *, quickly: bool) -> TimestampOffset | None:
        try:
            header = parse_header(batch, 0)
            if not quickly:
                return _search_records(header, records_section(batch, 0, header), wanted)
            section = decompress_quickly(header.codec, memoryview(batch)[HEADER_BYTES:], header.records_count)
            if section is None:
                raise SearchPausedError(partial(search_slowly, batch, place))
            return _search_records(header, section, wanted)
        except (RecordTooLargeError, DecompressedTooLargeError) as error:
            raise ApiError(ErrorCode.INVALID_RECORD, str(error)) from None
        except DecodeError as error:
            raise corrupt(file, place.position, str(error)) from None

    def search_slowly(batch: Buffer, place: BatchPlace) -> None:
        assert progress is not None
        progress[key] = search(batch, place, quickly=False) or place.position + place.size

    for place in find_timestamp(file, start, segment.size, wanted.timestamp, wanted.from_offset, read_header):
        if place.position + place.size > segment.size:
            raise corrupt(file, place.position, f"a batch of {place.size} bytes reaches beyond the segment")
        found = search(read_at(place.position, place.size), place, quickly=progress is not None)
        if found is not None:
            return found
    return None


def search_batches(
    batches: Buffer, timestamp: int, from_offset: int, record_bytes_max: int
) -> TimestampOffset | None:
    """Return the first record in `batches` at or after both `timestamp` and `from_offset`, or None.

    Raises:
        ApiError: CORRUPT_MESSAGE, INVALID_RECORD.
    """
    wanted = _Wanted(timestamp, from_offset, record_bytes_max)
    try:
        for position, header in iter_batches(batches):
            if header.max_timestamp >= timestamp and header.last_offset >= from_offset:
                found = _search_records(header, records_section(batches, position, header), wanted)
                if found is not None:
                    return found
    except (RecordTooLargeError, DecompressedTooLargeError) as error:
        raise ApiError(ErrorCode.INVALID_RECORD, str(error)) from None
    except DecodeError as error:
        raise ApiError(ErrorCode.CORRUPT_MESSAGE, str(error)) from None
    return None


def _search_records(header: BatchHeader, section: Buffer, wanted: _Wanted) -> TimestampOffset | None:
    """Search the records of a batch whose max timestamp is at least the wanted one."""
    has_append_time = header.attributes & TIMESTAMP_TYPE_BIT
    found = find_record(
        section,
        header.records_count,
        header.base_timestamp,
        _ANY_TIMESTAMP if has_append_time else wanted.timestamp,
        wanted.from_offset - header.base_offset,
    )
    if header.attributes & CODEC_MASK:
        check_record_sizes(section, wanted.record_bytes_max, 0, found[2] if found else None)
    if found is None:
        return None
    timestamp = header.max_timestamp if has_append_time else found[0]
    return TimestampOffset(timestamp, header.base_offset + found[1], header.partition_leader_epoch)
