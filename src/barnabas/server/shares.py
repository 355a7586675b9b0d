"""Wires up share groups. Imported with their first request, or when `__share_group_state` exists."""

import logging
from collections.abc import Callable
from dataclasses import replace
from functools import partial

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.config.settings import Settings
from barnabas.config.share_group import ShareGroupConfig
from barnabas.controller.topic_changes import TopicCreation
from barnabas.coordinator.runtime.config import RuntimeConfig
from barnabas.coordinator.runtime.internal_topic import InternalTopic
from barnabas.coordinator.runtime.outcome import Timers
from barnabas.coordinator.runtime.record_codec import RecordCodec
from barnabas.coordinator.runtime.runtime import CoordinatorRuntime
from barnabas.coordinator.share.coordinator import ShareGroups
from barnabas.coordinator.share.lifecycle import StateLifecycle
from barnabas.coordinator.share.persister import Done, Persister
from barnabas.coordinator.share.state import ShareKey, StateConfig, StateShard
from barnabas.fetch.share.dead_letters import DeadLetterQueues
from barnabas.fetch.share.partition import ShareContext
from barnabas.fetch.share.service import ShareService
from barnabas.handlers.services import BrokerServices
from barnabas.protocol import messages
from barnabas.protocol.compression import Codec
from barnabas.protocol.structures import Message
from barnabas.replica.produce import SHARE_STATE_TOPIC
from barnabas.replica.replica_manager import ReplicaManager
from barnabas.system.cold_reads import ColdReads
from barnabas.timing.timer_wheel import TimerWheel

_log = logging.getLogger(__name__)


def make_share_groups(
    settings: Settings,
    services: BrokerServices,
    *,
    wheel: TimerWheel,
    call_soon: Callable[[Callable[[], None]], None],
    cold_reads: ColdReads | None,
) -> ShareGroups:
    """Create the share group components and start loading their state."""
    replicas, image, clock, groups = services.replicas, services.image, services.clock, services.groups

    def setting(name: str) -> int:
        return settings.integer(f"share.coordinator.{name}")

    def send(broker_id: int, request: Message, done: Done) -> None:
        if services.peers is None:
            done(None)
        else:
            services.peers.send(broker_id, request, done)

    def remind(key: ShareKey) -> None:
        call_soon(lambda: shares.remind(key))  # not from within an operation of the shard

    def make_shard(number: int, timers: Timers) -> StateShard:
        log = replicas.partitions.by_name[SHARE_STATE_TOPIC, number].log
        return StateShard(
            config,
            image,
            timers,
            partial(_prune, replicas, number),
            remind,
            bytes_max=lambda: log.config.max_message_bytes,
        )

    creation = _state_topic(setting)
    config = StateConfig(
        updates_per_snapshot=setting("snapshot.update.records.per.snapshot"),
        cold_snapshot_interval_ms=setting("cold.partition.snapshot.interval.ms"),
        prune_interval_ms=setting("state.topic.prune.interval.ms"),
    )
    runtime = CoordinatorRuntime(
        config=RuntimeConfig(
            topic=SHARE_STATE_TOPIC,
            partition_count=creation.num_partitions,
            commit_timeout_ms=setting("write.timeout.ms"),
            codec=Codec(setting("state.topic.compression.codec")),
            state_bytes_max=settings.integer("coordinator.max.state.bytes") // 4,
            uncounted_types=(messages.ShareUpdateKey.api_key,),
        ),
        codec=RecordCodec("share_records"),
        replicas=replicas,
        clock=clock,
        wheel=wheel,
        call_soon=call_soon,
        make_shard=make_shard,
        cold_reads=cold_reads,
    )
    topic = InternalTopic(creation, services.controller)
    persister = Persister(runtime, topic, node_id=services.node_id, send=send, clock=clock, wheel=wheel)
    dead_letters = DeadLetterQueues(services.controller, services.fetches, services.node_id, send)
    context = ShareContext(
        replicas=replicas,
        clock=clock,
        wheel=wheel,
        config_of=partial(_config_of, services),
        persist=persister.call,
        write_dead_letters=dead_letters.wake,
    )
    shares = ShareGroups(
        topic=topic,
        runtime=runtime,
        persister=persister,
        lifecycle=StateLifecycle(groups, persister, image, replicas.steps),
        service=ShareService(context, image, settings.integer("group.share.max.share.sessions")),
        send=send,
        dead_letters=dead_letters,
    )
    shares.partitions_changed()
    return shares


def _prune(replicas: ReplicaManager, number: int, offset: int) -> None:
    try:
        partition = replicas.partitions.get(SHARE_STATE_TOPIC, number)
        if offset <= partition.log.log_start_offset:
            return
        if not partition.log.config.delete:
            raise ApiError(ErrorCode.POLICY_VIOLATION, "cleanup.policy lacks delete")
        partition.log.advance_log_start_after_sync(min(offset, partition.high_watermark))
    except ApiError as error:
        _log.warning(
            "%s-%d cannot be pruned: %s; it grows until that is fixed", SHARE_STATE_TOPIC, number, error
        )


def _config_of(services: BrokerServices, group_id: str) -> ShareGroupConfig:
    share = services.groups.config_of(group_id).share
    if share.dead_letter_topic and services.feature_level("share.version") < 2:
        return replace(share, dead_letter_topic="")
    return share


def _state_topic(setting: Callable[[str], int]) -> TopicCreation:
    return TopicCreation(
        name=SHARE_STATE_TOPIC,
        num_partitions=setting("state.topic.num.partitions"),
        replication_factor=setting("state.topic.replication.factor"),
        configs={
            "cleanup.policy": "delete",
            "compression.type": "producer",
            "min.insync.replicas": str(setting("state.topic.min.isr")),
            "retention.ms": "-1",
            "retention.bytes": "-1",
            "segment.bytes": str(setting("state.topic.segment.bytes")),
        },
    )
