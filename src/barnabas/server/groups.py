"""Wires up the group coordinator, and finds the configuration of each group.

Imported with the first group request, or after startup if `__consumer_offsets` exists.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any, Final

from barnabas.base.entropy import Entropy
from barnabas.base.timeline import Timeline
from barnabas.config.group_checks import within_limits
from barnabas.config.settings import Settings
from barnabas.config.share_group import share_group_config
from barnabas.config.streams_group import streams_group_config
from barnabas.controller.source import MetadataSource
from barnabas.controller.topic_changes import TopicCreation
from barnabas.coordinator.groups.coordinator import GroupCoordinator
from barnabas.coordinator.model.config import GroupConfig
from barnabas.coordinator.runtime.config import RuntimeConfig
from barnabas.metadata.image import ConfigResourceType, MetadataDelta, MetadataImage
from barnabas.protocol.compression import Codec
from barnabas.replica.produce import OFFSETS_TOPIC
from barnabas.replica.replica_manager import ReplicaManager
from barnabas.system.cold_reads import ColdReads
from barnabas.timing.timer_wheel import TimerWheel

_GROUP_FIELDS: Final = {
    "consumer.session.timeout.ms": "consumer_session_timeout_ms",
    "consumer.heartbeat.interval.ms": "consumer_heartbeat_interval_ms",
    "consumer.assignment.interval.ms": "group_consumer_assignment_interval_ms",
}
"""Group config name -> GroupConfig field."""


def make_group_coordinator(
    settings: Settings,
    *,
    current_settings: Callable[[], Settings],
    controller: MetadataSource,
    replicas: ReplicaManager,
    clock: Timeline,
    entropy: Entropy,
    wheel: TimerWheel,
    call_soon: Callable[[Callable[[], None]], None],
    cold_reads: ColdReads | None,
) -> GroupCoordinator:
    """Create the group coordinator. The caller must pass it metadata changes."""
    configs = GroupConfigs(current_settings, controller.image)
    controller.subscribe(configs.metadata_changed)
    return GroupCoordinator(
        config=RuntimeConfig(
            topic=OFFSETS_TOPIC,
            partition_count=settings.integer("offsets.topic.num.partitions"),
            commit_timeout_ms=settings.integer("offsets.commit.timeout.ms"),
            codec=Codec(settings.integer("offsets.topic.compression.codec")),
            state_bytes_max=settings.integer("coordinator.max.state.bytes"),
            keeps_largest=True,
        ),
        topic=offsets_topic(settings),
        config_of=configs.of,
        controller=controller,
        replicas=replicas,
        clock=clock,
        entropy=entropy,
        wheel=wheel,
        call_soon=call_soon,
        cold_reads=cold_reads,
    )


def offsets_topic(settings: Settings) -> TopicCreation:
    return TopicCreation(
        name=OFFSETS_TOPIC,
        num_partitions=settings.integer("offsets.topic.num.partitions"),
        replication_factor=settings.integer("offsets.topic.replication.factor"),
        configs={
            "cleanup.policy": "compact",
            "compression.type": "producer",
            "segment.bytes": str(settings.integer("offsets.topic.segment.bytes")),
        },
    )


def group_config(settings: Settings) -> GroupConfig:
    return GroupConfig(
        group_initial_rebalance_delay_ms=settings.integer("group.initial.rebalance.delay.ms"),
        group_min_session_timeout_ms=settings.integer("group.min.session.timeout.ms"),
        group_max_session_timeout_ms=settings.integer("group.max.session.timeout.ms"),
        group_max_size=settings.integer("group.max.size"),
        consumer_session_timeout_ms=settings.integer("group.consumer.session.timeout.ms"),
        consumer_heartbeat_interval_ms=settings.integer("group.consumer.heartbeat.interval.ms"),
        group_consumer_max_size=settings.integer("group.consumer.max.size"),
        group_consumer_assignors=tuple(settings.strings("group.consumer.assignors")),
        group_consumer_assignment_interval_ms=settings.integer("group.consumer.assignment.interval.ms"),
        group_consumer_migration_policy=(settings.text("group.consumer.migration.policy") or "").lower(),
        group_consumer_regex_refresh_interval_ms=settings.integer("group.consumer.regex.refresh.interval.ms"),
        offset_metadata_max_bytes=settings.integer("offset.metadata.max.bytes"),
        offsets_retention_minutes=settings.integer("offsets.retention.minutes"),
        offsets_retention_check_interval_ms=settings.integer("offsets.retention.check.interval.ms"),
        keeps_usable_offsets=not settings.expires_as_kafka,
        share=share_group_config(settings, {}),
        streams=streams_group_config(settings, {}),
    )


class GroupConfigs:
    """Caches each group's config. Groups without overrides share one."""

    __slots__ = ("_broker", "_image", "_of_group", "_settings")

    def __init__(self, settings: Callable[[], Settings], image: MetadataImage) -> None:
        self._settings = settings
        self._image = image
        self._broker = group_config(settings())
        self._of_group: dict[str, GroupConfig] = {}

    def of(self, group_id: str) -> GroupConfig:
        overrides = self._image.config(ConfigResourceType.GROUP, group_id)
        if not overrides:
            return self._broker
        known = self._of_group.get(group_id)
        if known is None:
            settings = self._settings()
            changes: dict[str, Any] = {
                _GROUP_FIELDS[name]: within_limits(name, text, settings)
                for name, text in overrides.items()
                if name in _GROUP_FIELDS
            }
            changes["share"] = share_group_config(settings, overrides)
            changes["streams"] = streams_group_config(settings, overrides)
            known = self._of_group[group_id] = replace(self._broker, **changes)
        return known

    def metadata_changed(self, delta: MetadataDelta, _image: MetadataImage) -> None:
        if delta.configs_changed:
            self._broker = group_config(self._settings())
            self._of_group.clear()
