"""Builds the compaction task for a log.

The task's values may be stale when used, which is harmless. The segments are sealed, synced and below the
last stable offset, and a producer that appends meanwhile only causes one extra batch to be kept.
"""

from barnabas.storage.compaction.task import ActiveProducer, CleaningTask, SegmentToClean
from barnabas.storage.indexes.transaction_index import AbortedTransaction
from barnabas.storage.log import Log
from barnabas.storage.log_cleaner.config import CleanerConfig
from barnabas.storage.log_cleaner.selection import LogToClean
from barnabas.storage.producer_state.entry import ProducerState
from barnabas.storage.segment import LOG_SUFFIX, LogSegment
from barnabas.timing.steps import Steps, map_in_steps


def make_task(
    cleaned: Log,
    found: LogToClean,
    config: CleanerConfig,
    *,
    now_ms: int,
    hash_seed: int,
    high_watermark: int | None,
    producers: tuple[ActiveProducer, ...],
    is_on_all_replicas: bool = True,
    wall_ms: int = 0,
) -> CleaningTask:
    """Return the task that compacts the range `found`, which has at least one segment. Raises OSError.

    The keyword arguments are those of CleaningTask; `producers` come from `active_producers`. New delete
    horizons count from `wall_ms` if that is later than `now_ms`, which may ignore a step of the clock.
    """
    limit = found.first_uncleanable_offset
    sealed = [segment for segment in cleaned.segments if segment.base_offset < limit]
    topic = cleaned.config
    return CleaningTask(
        path=cleaned.path,
        segments=tuple([_to_clean(cleaned, segment) for segment in sealed]),
        first_dirty_offset=found.first_dirty_offset,
        first_uncleanable_offset=limit,
        now_ms=now_ms,
        delete_retention_ms=topic.delete_retention_ms + max(0, wall_ms - now_ms),
        segment_bytes=topic.segment_bytes,
        segment_index_bytes=topic.segment_index_bytes,
        index_interval_bytes=topic.index_interval_bytes,
        max_decompressed_message_bytes=topic.max_decompressed_message_bytes,
        max_message_bytes=topic.max_message_bytes,
        dedupe_buffer_bytes=config.share_of(config.dedupe_buffer_bytes),
        dedupe_load_factor=config.dedupe_load_factor,
        io_buffer_bytes=config.share_of(config.io_buffer_bytes),
        io_bytes_per_second_max=config.io_bytes_per_second_max / max(1, config.threads),
        active_producers=producers,
        aborted_beyond=_aborted_beyond(cleaned, sealed[0].base_offset, limit),
        hash_seed=hash_seed,
        high_watermark=high_watermark,
        is_on_all_replicas=is_on_all_replicas,
    )


def _to_clean(cleaned: Log, segment: LogSegment) -> SegmentToClean:
    modified_ms = cleaned.directory.disk.mtime_ms(segment.path(LOG_SUFFIX))
    return SegmentToClean(segment.base_offset, segment.size, modified_ms)


def active_producers(cleaned: Log) -> Steps[tuple[ActiveProducer, ...]]:
    """List a log's producers in steps. Missing one added meanwhile is safe: it has no sealed batch."""
    states = list(cleaned.producers.producers.values())
    return tuple((yield from map_in_steps(_active_producer, states)))


def _active_producer(state: ProducerState) -> ActiveProducer:
    # A producer without batches has last_offset NO_DATA_OFFSET.
    return ActiveProducer(state.producer_id, state.epoch, state.last_offset)


def _aborted_beyond(cleaned: Log, start_offset: int, limit: int) -> tuple[AbortedTransaction, ...]:
    """Return the aborted transactions that start below `limit` and end in a later segment."""
    found: list[AbortedTransaction] = []
    for segment in cleaned.segments.at_or_above(limit):
        if segment.transaction_index.collect(start_offset, limit, found):
            break
    return tuple(found)
