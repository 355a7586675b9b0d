"""Wires up the transaction coordinator.

Imported with the first transactional request, or after startup if `__transaction_state` exists.
"""

from __future__ import annotations

from collections.abc import Callable

from barnabas.base.timeline import Timeline
from barnabas.config.settings import Settings
from barnabas.controller.source import MetadataSource
from barnabas.controller.topic_changes import TopicCreation
from barnabas.coordinator.groups.coordinator import GroupCoordinator
from barnabas.coordinator.runtime.config import RuntimeConfig
from barnabas.coordinator.transactions.config import TransactionConfig
from barnabas.coordinator.transactions.coordinator import TransactionCoordinator
from barnabas.coordinator.transactions.remote import Send
from barnabas.replica.produce import TRANSACTION_TOPIC
from barnabas.replica.replica_manager import ReplicaManager
from barnabas.system.cold_reads import ColdReads
from barnabas.timing.timer_wheel import TimerWheel


def make_transaction_coordinator(
    settings: Settings,
    *,
    new_producer_id: Callable[[], int],
    groups: Callable[[], GroupCoordinator],
    controller: MetadataSource,
    replicas: ReplicaManager,
    clock: Timeline,
    wheel: TimerWheel,
    call_soon: Callable[[Callable[[], None]], None],
    cold_reads: ColdReads | None,
    was_clean: bool,
    send: Send | None,
) -> TransactionCoordinator:
    """Create the transaction coordinator.

    Args:
        groups: returns the group coordinator, which receives the markers for transactional offsets.
    """
    return TransactionCoordinator(
        config=transaction_config(settings),
        runtime_config=RuntimeConfig(
            topic=TRANSACTION_TOPIC,
            partition_count=settings.integer("transaction.state.log.num.partitions"),
            commit_timeout_ms=settings.integer("request.timeout.ms"),
            state_bytes_max=settings.integer("coordinator.max.state.bytes") // 4,
        ),
        topic=transaction_topic(settings),
        new_producer_id=new_producer_id,
        groups=groups,
        controller=controller,
        replicas=replicas,
        clock=clock,
        wheel=wheel,
        call_soon=call_soon,
        cold_reads=cold_reads,
        was_clean=was_clean,
        send=send,
    )


def transaction_topic(settings: Settings) -> TopicCreation:
    return TopicCreation(
        name=TRANSACTION_TOPIC,
        num_partitions=settings.integer("transaction.state.log.num.partitions"),
        replication_factor=settings.integer("transaction.state.log.replication.factor"),
        configs={
            "unclean.leader.election.enable": "false",
            "compression.type": "uncompressed",
            "cleanup.policy": "compact",
            "min.insync.replicas": str(settings.integer("transaction.state.log.min.isr")),
            "segment.bytes": str(settings.integer("transaction.state.log.segment.bytes")),
        },
    )


def transaction_config(settings: Settings) -> TransactionConfig:
    return TransactionConfig(
        transaction_max_timeout_ms=settings.integer("transaction.max.timeout.ms"),
        transactional_id_expiration_ms=settings.integer("transactional.id.expiration.ms"),
        add_retry_backoff_ms=settings.integer("add.partitions.to.txn.retry.backoff.ms"),
        add_retry_max_ms=settings.integer("add.partitions.to.txn.retry.backoff.max.ms"),
        remove_expired_interval_ms=settings.integer(
            "transaction.remove.expired.transaction.cleanup.interval.ms"
        ),
        # Apache Kafka sends markers from another thread.
        marker_delay_ms=25 if settings.is_strict else 0,
        timeout_check_ms=settings.integer("transaction.abort.timed.out.transaction.cleanup.interval.ms"),
    )
