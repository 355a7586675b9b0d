"""A topic's log configs, with Apache Kafka's names, units and defaults.

A config change replaces the whole frozen value, so a log never sees a partial change.
"""

from dataclasses import dataclass
from enum import Enum

from barnabas.base.limits import RECORD_BYTES_MAX

INT64_MAX = 2**63 - 1
DEFAULT_RETENTION_MS = 604_800_000


class TimestampType(Enum):
    """`message.timestamp.type`."""

    CREATE_TIME = "CreateTime"
    LOG_APPEND_TIME = "LogAppendTime"


@dataclass(frozen=True, slots=True, kw_only=True)
class LogConfig:
    """Each attribute is Kafka's topic config with underscores for dots.

    Attributes:
        cleanup_policy: any of "delete" and "compact"; empty (KIP-1059) neither expires nor compacts.
        compression_type: producer, uncompressed, gzip, snappy, lz4 or zstd.
        segment_jitter_ms: each segment subtracts a random amount below this from segment_ms.
        message_timestamp_before_max_ms, message_timestamp_after_max_ms: the allowed distance of a CreateTime
            timestamp from the broker's clock (KIP-937).
        flush_messages: forces a flush after this many records; the default leaves it to the kernel.
        local_retention_ms, local_retention_bytes: for tiered topics; -2 uses retention_*.
        retention_counts_writes: no Kafka config. A segment also stays after its last write, for retention_ms
            or DEFAULT_RETENTION_MS, whichever is shorter.
    """

    cleanup_policy: frozenset[str] = frozenset({"delete"})
    compression_type: str = "producer"
    compression_gzip_level: int = -1
    compression_lz4_level: int = 9
    compression_zstd_level: int = 3
    delete_retention_ms: int = 86_400_000
    file_delete_delay_ms: int = 60_000
    flush_messages: int = INT64_MAX
    flush_ms: int = INT64_MAX
    index_interval_bytes: int = 4096
    local_retention_bytes: int = -2
    local_retention_ms: int = -2
    max_compaction_lag_ms: int = INT64_MAX
    max_decompressed_message_bytes: int = RECORD_BYTES_MAX
    max_message_bytes: int = 1_048_588
    message_timestamp_after_max_ms: int = 3_600_000
    message_timestamp_before_max_ms: int = INT64_MAX
    message_timestamp_type: TimestampType = TimestampType.CREATE_TIME
    min_cleanable_dirty_ratio: float = 0.5
    min_compaction_lag_ms: int = 0
    min_insync_replicas: int = 1
    preallocate: bool = False
    remote_copy_lag_bytes: int = -1
    remote_copy_lag_ms: int = 0
    remote_log_copy_disable: bool = False
    remote_log_delete_on_disable: bool = False
    remote_storage_enable: bool = False
    retention_bytes: int = -1
    retention_counts_writes: bool = False
    retention_ms: int = DEFAULT_RETENTION_MS
    segment_bytes: int = 1_073_741_824
    segment_index_bytes: int = 10_485_760
    segment_jitter_ms: int = 0
    segment_ms: int = 604_800_000
    unclean_leader_election_enable: bool = False

    @property
    def compact(self) -> bool:
        return "compact" in self.cleanup_policy

    @property
    def delete(self) -> bool:
        return "delete" in self.cleanup_policy

    @property
    def roll_ms(self) -> int:
        """The age at which a segment rolls. max.compaction.lag.ms caps it in a compacted log."""
        if "compact" in self.cleanup_policy and self.max_compaction_lag_ms > 0:
            return min(self.max_compaction_lag_ms, self.segment_ms)
        return self.segment_ms
