"""Rebuilds producer state from the log, after a restart or truncation.

The state is the newest usable snapshot plus the later batches. A clean shutdown leaves a snapshot at the log
end, so no batches are read after one.
"""

from collections.abc import Iterator
from itertools import islice

from barnabas.protocol.record_batch import CONTROL_BIT
from barnabas.storage.batch_scan import BatchHead, read_heads
from barnabas.storage.indexes.transaction_index import AbortedTransaction
from barnabas.storage.offset_metadata import LogOffsetMetadata
from barnabas.storage.producer_state.states import EndTransactionMarker, ProducerStates, parse_marker
from barnabas.storage.segment import LogSegment
from barnabas.storage.segments import Segments

_BATCHES_PER_STEP = 500


def apply_head(
    segment: LogSegment,
    producers: ProducerStates,
    head: BatchHead,
    base_position: int = 0,
    marker: EndTransactionMarker | None = None,
    *,
    indexed: bool = True,
) -> None:
    """Apply a batch to the producer state. An abort marker also goes into the transaction index.

    Args:
        base_position: added to `head.position`.
        marker: the batch's content, if it ends a transaction.
        indexed: False leaves the transaction index alone, because it already has the entry.
    """
    if not head.attributes & CONTROL_BIT:
        start = LogOffsetMetadata(head.base_offset, segment.base_offset, base_position + head.position)
        producers.apply_batch(head, start)
        return
    completed = producers.apply_marker(head, marker) if marker is not None else None
    if completed is None:
        return
    if completed.aborted and indexed:
        stable = producers.last_stable_offset(completed)
        segment.transaction_index.append(
            AbortedTransaction(completed.producer_id, completed.first_offset, completed.last_offset, stable)
        )
    producers.complete(completed)


def _replay_batch(segment: LogSegment, producers: ProducerStates, head: BatchHead) -> None:
    if head.producer_id >= 0:
        marker = None
        if head.is_control:
            marker = parse_marker(segment.leased.file.read_at(head.position, head.size))
        apply_head(segment, producers, head, marker=marker, indexed=False)
    producers.map_end_offset = head.last_offset + 1


def rebuild_producers(
    producers: ProducerStates,
    segments: Segments,
    log_start_offset: int,
    end_offset: int,
    now_ms: int,
    *,
    clean: bool = False,
    snapshot: bool = True,
    prepared: ProducerStates | None = None,
) -> None:
    """Restore the producer state as of `end_offset`.

    Args:
        clean: after a clean shutdown, a log without snapshots had no producers, so nothing is read.
        snapshot: write snapshots at the last segments' base offsets and at the end, as Kafka does.
        prepared: see `ProducerStates.reload`.

    Raises:
        ApiError: CORRUPT_MESSAGE.
    """
    if clean and not producers.snapshot_offsets:
        producers.clear(log_start_offset)
        for offset in (*segments.base_offsets[-2:], end_offset):
            producers.map_end_offset = offset
            producers.take_snapshot()
        return
    # Keep the first segment's snapshot even below the log start, because its producers may return.
    first_offset = min(log_start_offset, segments.first.base_offset) if len(segments) else log_start_offset
    producers.reload(first_offset, end_offset, now_ms, prepared)
    bases = set(segments.base_offsets[-2:])
    for segment in segments.from_floor(producers.map_end_offset) if len(segments) else ():
        start = max(segment.base_offset, producers.map_end_offset)
        if start >= end_offset:
            break
        producers.map_end_offset = start
        if snapshot and segment.base_offset in bases and start == segment.base_offset:
            producers.take_snapshot()
        found = segment.find(start)
        if found is None:
            continue
        for head in read_heads(segment.leased.file, found[0], segment.size):
            if head.base_offset >= end_offset:
                break
            _replay_batch(segment, producers, head)
    producers.map_end_offset = end_offset
    if snapshot:
        producers.take_snapshot()


def replay_in_steps(producers: ProducerStates, segments: Segments, end_offset: int) -> Iterator[None]:
    """Replay the batches before `end_offset` into the producer state. Yields between groups of batches."""
    while True:
        start = producers.map_end_offset
        for segment in segments.from_floor(start):
            if (found := segment.find(start)) is not None:
                break
        else:
            return
        for head in islice(read_heads(segment.leased.file, found[0], segment.size), _BATCHES_PER_STEP):
            if head.last_offset >= end_offset:
                return
            _replay_batch(segment, producers, head)
        yield
