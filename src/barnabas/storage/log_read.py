"""Selects the byte range of a fetch within one segment (F17, F20, F21)."""

from barnabas.storage.append_info import FetchDataInfo
from barnabas.storage.indexes.transaction_index import AbortedTransaction
from barnabas.storage.offset_metadata import LogOffsetMetadata
from barnabas.storage.read_trace import Cut, LogTrace
from barnabas.storage.segment import LogSegment
from barnabas.storage.segments import Segments
from barnabas.storage.verified_reader import VerifiedReader, offset_beyond


def end_position(segment: LogSegment, bound: LogOffsetMetadata) -> int | None:
    """Return the file position where a read of `segment` must stop, given `bound`; None if unknown (F20)."""
    if bound.segment_base_offset > segment.base_offset:
        return segment.size
    if bound.segment_base_offset == segment.base_offset:
        return bound.position_in_segment
    return None


def cut_slice(
    reader: VerifiedReader,
    segment: LogSegment,
    place: LogOffsetMetadata,
    *,
    first_batch_size: int,
    bound: LogOffsetMetadata,
    max_bytes: int,
    min_one_message: bool,
    trace: LogTrace | None,
) -> FetchDataInfo:
    """Return a file slice from `place` to the nearest of `bound`, the segment's end and `max_bytes` (F21)."""
    position, end = place.position_in_segment, end_position(segment, bound)
    limit = max(max_bytes, first_batch_size) if min_one_message else max_bytes
    length = 0 if end is None else min(end - position, limit)
    if trace:
        trace.cut = Cut(position, first_batch_size, end, max_bytes, limit, length)
    if length <= 0:
        return FetchDataInfo(place)
    if limit < first_batch_size:  # a fetch drops it, so it is verified only if somebody reads it
        return FetchDataInfo(place, reader.unverified_slice(segment, position, length), True)
    return FetchDataInfo(place, reader.slice(segment, position, length))


def aborted_transactions(
    segments: Segments,
    segment: LogSegment,
    data: FetchDataInfo,
    log_end_offset: int,
    *,
    may_block: bool = True,
) -> list[AbortedTransaction]:
    """Return the aborted transactions that overlap `data`, and possibly more, as Kafka does (F17).

    Raises:
        ColdReadError: an index is not cached and `may_block` is false (F44).
    """
    found: list[AbortedTransaction] = []
    offset_metadata = data.offset_metadata
    end = offset_metadata.position_in_segment + data.size
    higher = segments.higher(segment.base_offset)
    if higher is None and not segment.may_have_aborts:
        return found
    upper = higher.base_offset if higher is not None else log_end_offset
    if entry := segment.index_at_position(end, may_block).entry_at_or_after(end):
        upper = min(upper, offset_beyond(segment, end, *entry))
    current: LogSegment | None = segment
    while current is not None:
        if not may_block:
            current.require_transaction_index()
        if current.transaction_index.collect(offset_metadata.message_offset, upper, found):
            break
        current = segments.higher(current.base_offset)
    return found
