"""Finds the offset for a timestamp, for ListOffsets.

The result is exact. The time index gives a position at or before the record, batch headers are walked from
there, and only candidate batches are decoded.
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
from barnabas.storage import cold_lookup
from barnabas.storage.batch_scan import BatchPlace, corrupt, find_timestamp
from barnabas.storage.segment import LogSegment
from barnabas.system.disk import Buffer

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
        unknown = [segment for segment in log.segments if not segment.knows_max_timestamp]
        is_pausing = progress is not None and len(unknown) > _AGES_PER_STEP
        if scan_bytes is not None:
            cold_lookup.require_max_timestamps(unknown[:_AGES_PER_STEP] if is_pausing else unknown)
        if is_pausing:
            for segment in unknown[:_AGES_PER_STEP]:
                _ = segment.max_timestamp  # known from now on
            raise SearchPausedError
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
            _, indexed_offset = segment.time_index.lookup(timestamp)
            found = _search_segment(
                segment, max(indexed_offset, wanted.from_offset), wanted, scan_bytes, progress
            )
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
    return _search_segment(latest, latest.max_timestamp_offset, wanted, scan_bytes, progress)


class _Wanted(NamedTuple):
    timestamp: int
    from_offset: int
    record_bytes_max: int


def _search_segment(
    segment: LogSegment,
    near_offset: int,
    wanted: _Wanted,
    scan_bytes: int | None,
    progress: SearchProgress | None,
) -> TimestampOffset | None:
    key = (segment, wanted.timestamp)
    start = progress[key] if progress and key in progress else segment.offset_index.lookup(near_offset)[1]
    if isinstance(start, TimestampOffset):
        return start
    file, read_at, reads = segment.leased.file, _reader(segment, scan_bytes), count()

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


def _reader(segment: LogSegment, scan_bytes: int | None) -> Callable[[int, int], Buffer]:
    """Return a read function; with `scan_bytes`, it raises ColdReadError instead of waiting for the disk."""
    leased = segment.leased
    if scan_bytes is None:
        return leased.file.read_at
    return partial(cold_lookup.try_read_at, leased, segment.size, scan_bytes=scan_bytes)
