"""Measures how much of a log can be compacted, by the rules of Kafka's LogCleanerManager.

Offsets below the first dirty offset are clean, and those from the first uncleanable offset on are left alone.
The dirty ratio is the share of the bytes in between. `cleaner.py` tracks running and failed logs.
"""

import logging
from typing import NamedTuple

from barnabas.storage.log import Log
from barnabas.storage.log_config import INT64_MAX
from barnabas.storage.segment import LogSegment

log = logging.getLogger(__name__)


class DirtyRange(NamedTuple):
    """The offsets to compact next.

    Attributes:
        first_uncleanable_offset: exclusive, and at least `first_dirty_offset`.
        is_reset: the checkpointed offset is outside the log, so all of it is dirty.
    """

    first_dirty_offset: int
    first_uncleanable_offset: int
    is_reset: bool


class LogToClean(NamedTuple):
    """A candidate for compaction.

    Attributes:
        first_uncleanable_offset: the base offset of the first segment to leave alone.
        clean_bytes, cleanable_bytes: as in Kafka, the segment with the first dirty offset counts in both.
        compaction_delay_ms: how far dirty records are past max.compaction.lag.ms, or 0.
        is_reset: see DirtyRange.
    """

    first_dirty_offset: int
    first_uncleanable_offset: int
    clean_bytes: int
    cleanable_bytes: int
    compaction_delay_ms: int
    is_reset: bool

    @property
    def total_bytes(self) -> int:
        return self.clean_bytes + self.cleanable_bytes

    @property
    def cleanable_ratio(self) -> float:
        """The dirty ratio; 0.0 for an empty range."""
        return self.cleanable_bytes / self.total_bytes if self.total_bytes else 0.0

    def is_due(self, min_cleanable_dirty_ratio: float) -> bool:
        """Whether the dirty ratio exceeds the minimum, or dirty records are past max.compaction.lag.ms."""
        return self.cleanable_ratio > min_cleanable_dirty_ratio or (
            self.compaction_delay_ms > 0 and self.cleanable_bytes > 0
        )


def dirty_range(cleaned: Log, checkpointed: int | None, high_watermark: int, now_ms: int) -> DirtyRange:
    """Return the offsets of a log that may be compacted now and have not been yet.

    The range ends at the last stable offset, the active segment, or the first segment younger than
    min.compaction.lag.ms.

    Args:
        checkpointed: the checkpointed first dirty offset, or None.
        now_ms: wall time.
    """
    start = cleaned.local_log_start_offset
    first_dirty, is_reset = start if checkpointed is None else checkpointed, False
    if first_dirty < start:
        if not cleaned.config.delete:
            # With the delete policy, retention causes this routinely.
            log.warning(
                "%s: the cleaner checkpoint %d is before its start; it is cleaned from %d",
                cleaned.name, first_dirty, start,
            )  # fmt: skip
        first_dirty, is_reset = start, True
    elif first_dirty > cleaned.log_end_offset:
        log.warning(
            "%s: the cleaner checkpoint %d is beyond its end %d; all of it is cleaned",
            cleaned.name, first_dirty, cleaned.log_end_offset,
        )  # fmt: skip
        first_dirty, is_reset = start, True
    uncleanable = min(_last_stable_offset(cleaned, high_watermark), cleaned.segments.active.base_offset)
    lag_ms = cleaned.config.min_compaction_lag_ms
    if lag_ms > 0:
        for segment in _sealed_from(cleaned, first_dirty):
            if segment.base_offset >= uncleanable:
                break
            if segment.largest_timestamp > now_ms - lag_ms:
                uncleanable = segment.base_offset
                break
    return DirtyRange(first_dirty, max(first_dirty, uncleanable), is_reset)


def _last_stable_offset(cleaned: Log, high_watermark: int) -> int:
    unstable = cleaned.first_unstable_offset
    return high_watermark if unstable is None else min(high_watermark, unstable.message_offset)


def measure(cleaned: Log, checkpointed: int | None, high_watermark: int, now_ms: int) -> LogToClean:
    """Return a log's clean and dirty bytes and how overdue its compaction is. See `dirty_range`."""
    dirty = dirty_range(cleaned, checkpointed, high_watermark, now_ms)
    first_dirty = dirty.first_dirty_offset
    first_uncleanable = _first_uncleanable_segment(cleaned, dirty.first_uncleanable_offset).base_offset
    clean_bytes = cleanable_bytes = 0
    dirty_from = min(first_dirty, first_uncleanable)
    floor = cleaned.segments.floor(dirty_from)
    dirty_base = dirty_from if floor is None else floor.base_offset
    for segment in cleaned.segments:
        if segment.base_offset < first_dirty:
            clean_bytes += segment.size
        if dirty_base <= segment.base_offset < first_uncleanable and dirty_from < first_uncleanable:
            cleanable_bytes += segment.size
    return LogToClean(
        first_dirty,
        first_uncleanable,
        clean_bytes,
        cleanable_bytes,
        compaction_delay_ms(cleaned, first_dirty, now_ms),
        dirty.is_reset,
    )


def _first_uncleanable_segment(cleaned: Log, offset: int) -> LogSegment:
    return cleaned.segments.floor(offset) or cleaned.segments.first


def compaction_delay_ms(cleaned: Log, first_dirty_offset: int, now_ms: int) -> int:
    """Return how far the oldest dirty segment is past max.compaction.lag.ms, or 0.

    A segment's age is that of its first batch. One without timestamps counts as new.
    """
    lag_ms = cleaned.config.max_compaction_lag_ms
    if lag_ms == INT64_MAX:
        return 0  # avoid reading the segments
    clean_until_ms = now_ms - lag_ms
    timestamps = [
        timestamp
        for segment in _sealed_from(cleaned, first_dirty_offset)
        if (timestamp := segment.read_first_timestamp()) > 0
    ]
    earliest_ms = min(timestamps, default=INT64_MAX)
    return clean_until_ms - earliest_ms if earliest_ms < clean_until_ms else 0


def _sealed_from(cleaned: Log, offset: int) -> list[LogSegment]:
    if offset > cleaned.segments.active.base_offset:
        return []
    return cleaned.segments.from_floor(offset)[:-1]
