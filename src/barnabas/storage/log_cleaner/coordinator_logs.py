"""Keeps the compacted logs that coordinators replay in proportion to their live state.

The active segment is never compacted, and takes days to reach `segment.bytes`. So the cleaner rolls it once
it is larger than the rest of the log. The log is then more than half dirty, and a run reads at most twice
what was appended. Each replica does this by itself, and neither appends nor the topic's configs change.

That rule misses state that shrinks, because tombstones are smaller than what they delete, and expire only
in a later run. So a log is also rolled and compacted after startup and then daily, whatever its dirty ratio.

The cleaner does neither while an assigned replica is outside the ISR. That replica would append compacted
records to its uncompacted ones, and Apache Kafka can fail to load such a log.
"""

from collections.abc import Callable
from typing import Final

from barnabas.storage.log import Log
from barnabas.storage.log_cleaner.replica_hold import IsrSource
from barnabas.storage.log_config import LogConfig
from barnabas.storage.topic_partition import TopicPartition

SMALL_LOG_BYTES: Final = 256 * 1024
"""Replaying this much takes tens of milliseconds, which is not worth the syncs of a compaction."""

_TOPICS: Final = "__consumer_offsets", "__transaction_state"
_RUN_INTERVAL_MS: Final = 86_400_000
_DEFAULT_DIRTY_RATIO: Final = LogConfig().min_cleanable_dirty_ratio


def is_coordinator_log(log: Log) -> bool:
    return log.topic in _TOPICS


def is_slow_to_load(log: Log) -> bool:
    """Whether a coordinator replays this log, and it is large enough for an early compaction."""
    return is_coordinator_log(log) and log.size > SMALL_LOG_BYTES


class CoordinatorLogs:
    """Decides when the coordinators' logs are rolled and compacted early."""

    def __init__(self, monotonic_ms: Callable[[], int], isr_source: IsrSource | None) -> None:
        self._monotonic_ms = monotonic_ms
        self._isr_source = isr_source or IsrSource()
        self._next_roll_ms: dict[TopicPartition, int] = {}
        self._next_run_ms: dict[TopicPartition, int] = {}
        self._due: set[TopicPartition] = set()

    def roll_if_due(self, key: TopicPartition, log: Log, backoff_ms: int) -> None:
        """Roll a log so that its history can be compacted. Raises ApiError KAFKA_STORAGE_ERROR.

        Args:
            backoff_ms: the least time between two rolls. A scan follows each run at once, so a busy log would
                otherwise be compacted without a pause.
        """
        if not is_slow_to_load(log) or log.corruption is not None or self._isr_source.out_of_sync(key):
            return
        now_ms = self._monotonic_ms()
        if now_ms < self._next_roll_ms.get(key, now_ms):
            return
        wants_fewer_runs = log.config.min_cleanable_dirty_ratio > _DEFAULT_DIRTY_RATIO
        if now_ms >= self._next_run_ms.get(key, now_ms) and not wants_fewer_runs:
            self._due.add(key)
        elif 2 * log.segments.active.size <= log.size:
            return
        self._next_roll_ms[key] = now_ms + backoff_ms
        self._next_run_ms[key] = now_ms + _RUN_INTERVAL_MS
        log.roll()

    def is_due(self, key: TopicPartition) -> bool:
        """Whether a log needs a run whatever its dirty ratio."""
        return key in self._due

    def run_ended(self, key: TopicPartition) -> None:
        self._due.discard(key)
