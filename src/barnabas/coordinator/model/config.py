"""Group coordinator settings, with Kafka's names and defaults."""

from __future__ import annotations

from dataclasses import dataclass, field

from barnabas.config.share_group import ShareGroupConfig
from barnabas.config.streams_group import StreamsGroupConfig

DEFAULT_OFFSETS_RETENTION_MINUTES = 10080


@dataclass(frozen=True, slots=True, kw_only=True)
class GroupConfig:
    """One group's effective settings: the broker's, overridden by its own configs (resource type GROUP).

    Times are in milliseconds, except offsets_retention_minutes.

    Attributes:
        keeps_usable_offsets: no Kafka config. An offset within its log outlasts a retention that is not
            below the default.
    """

    group_initial_rebalance_delay_ms: int = 3000
    group_min_session_timeout_ms: int = 6000
    group_max_session_timeout_ms: int = 1800000
    group_max_size: int = 2147483647
    consumer_session_timeout_ms: int = 45000
    consumer_heartbeat_interval_ms: int = 5000
    group_consumer_max_size: int = 2147483647
    group_consumer_assignors: tuple[str, ...] = ("uniform", "range")
    group_consumer_assignment_interval_ms: int = 1000
    group_consumer_migration_policy: str = "bidirectional"
    group_consumer_regex_refresh_interval_ms: int = 600000
    offset_metadata_max_bytes: int = 4096
    offsets_retention_minutes: int = DEFAULT_OFFSETS_RETENTION_MINUTES
    offsets_retention_check_interval_ms: int = 600000
    keeps_usable_offsets: bool = False
    share: ShareGroupConfig = field(default_factory=ShareGroupConfig)
    streams: StreamsGroupConfig = field(default_factory=StreamsGroupConfig)
