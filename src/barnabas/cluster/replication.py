"""Connects the hosted partitions to the cluster: ISR changes for those led here, fetchers for the others."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping

from barnabas.base.clock import Clock
from barnabas.cluster.isr_changes import IsrChanges
from barnabas.cluster.loss_consent import LossConsent
from barnabas.cluster.peers import Peers
from barnabas.cluster.remote_controller import RemoteController
from barnabas.cluster.replica_fetchers import ReplicaFetchers
from barnabas.cluster.replica_repair import ReplicaRepair
from barnabas.cluster.throttles import ReplicationThrottle
from barnabas.config.settings import Settings
from barnabas.metadata.image import MetadataDelta
from barnabas.metadata.recovery_configs import PartitionId, chosen_replica, stored_decisions
from barnabas.replica.partition import Partition
from barnabas.replica.replica_manager import ReplicaManager
from barnabas.storage.log_manager import LogManager
from barnabas.storage.repair.condition import Condition
from barnabas.storage.repair.log_repair import LogRepair
from barnabas.storage.topic_partition import TopicPartition


class Replication:
    """The leader and follower sides of replication on one registered broker."""

    def __init__(
        self,
        controller: RemoteController,
        peers: Peers,
        replicas: ReplicaManager,
        settings: Settings,
        clock: Clock,
    ) -> None:
        self.controller = controller
        self._replicas = replicas
        self._peers = peers
        self.leader_throttle = ReplicationThrottle("leader", controller, settings, clock)
        throttle = ReplicationThrottle("follower", controller, settings, clock)
        self._consent = LossConsent(controller, replicas.partitions, replicas.local_id)
        self._awaiting_election = self._find_awaiting_election()
        self._conditions: Mapping[TopicPartition, Condition] = {}
        self.fetchers = ReplicaFetchers(
            peers, replicas, settings, controller.broker_epoch, throttle,
            accepts_loss=self._accepts_loss, accepted_loss=self._consent.accepted_loss,
        )  # fmt: skip
        self.isr_changes = IsrChanges(
            replicas,
            controller.image,
            controller.quorum,
            clock=clock,
            broker_epoch=controller.broker_epoch,
            lag_max_ms=settings.integer("replica.lag.time.max.ms"),
        )
        self.isr_changes.check_lag()
        replicas.partitions.adopts_logs = False
        if not settings.is_strict:
            replicas.appends.may_be_fenced = controller.membership.may_be_fenced
        controller.assignments.is_offline = self._is_offline
        replicas.partitions.on_changed = self._partition_changed

    def repair_damaged(
        self,
        logs: LogManager,
        report: Callable[[Iterable[PartitionId]], None],
        ranges: LogRepair,
    ) -> None:
        """From now on, repair a corrupt replica from the other replicas.

        Args:
            report: sends the controller the log directory of each given partition.
        """
        repair = ReplicaRepair(
            self.controller, self._replicas, logs.registry, self.fetchers, peers=self._peers, ranges=ranges
        )
        repair.report, self._conditions = report, logs.registry.damaged.conditions
        self.isr_changes.on_no_progress = lambda partition, offset: logs.scrub.check_soon(
            partition.log, offset
        )
        repair.start()

    def _partition_changed(self, partition: Partition) -> None:
        partition.replica_set.policy = self.isr_changes
        self.isr_changes.partition_changed(partition)
        self.fetchers.partition_changed(partition)
        self._consent.partition_changed(partition)

    def metadata_changed(self, delta: MetadataDelta) -> set[PartitionId]:
        """Apply a metadata change; return the partitions that `cluster recover` has just blocked or freed.

        A blocked local replica counts as offline. The caller must report both kinds to the controller.
        """
        self.isr_changes.metadata_changed(delta)
        self._consent.store()
        before, self._awaiting_election = self._awaiting_election, self._find_awaiting_election()
        return before ^ self._awaiting_election

    def _find_awaiting_election(self) -> set[PartitionId]:
        """Return the partitions for which `cluster recover` chose another broker that is not leader yet."""
        image, own = self.controller.image, self._replicas.local_id
        return {key for _, key in stored_decisions(image) if chosen_replica(image, key) not in (None, own)}

    def _is_offline(self, name: tuple[str, int]) -> bool:
        topic_id = self.controller.image.topics[name[0]].topic_id
        damaged = self._conditions.get(TopicPartition(*name))
        is_barred = (damaged and not damaged.may_lead) or (topic_id, name[1]) in self._awaiting_election
        return is_barred or self._replicas.partitions.is_offline(name)

    def _accepts_loss(self, partition: Partition) -> bool:
        return self._consent.accepts_any_loss(partition)

    def cut_off_notice(self) -> str | None:
        return self.controller.membership.cut_off_notice()

    def problems(self) -> list[str]:
        """Return why the broker is not ready for clients."""
        problems = ["the controller has fenced this broker"] if self.controller.membership.is_fenced else []
        return problems + (["no active controller is reachable"] if self.controller.observer.failures else [])

    def copy_problems(self) -> list[str]:
        """Return why this broker copies nothing from a leader. It still serves what it leads."""
        return [
            f"cannot fetch from broker {leader}: {why}" for leader, why in self.fetchers.failures().items()
        ]

    def statistics(self) -> dict[str, int]:
        """Return replication metrics. Takes time proportional to the partitions."""
        led = (
            self.controller.image.partition(p.topic, p.partition)
            for p in self._replicas.partitions
            if p.is_leader
        )
        return {
            "isr_shrinks": self.isr_changes.shrinks,
            "isr_expands": self.isr_changes.expands,
            "failed_isr_updates": self.isr_changes.failures,
            "bytes_in": self.fetchers.bytes_in,
            "bytes_out": self._replicas.replication_bytes_out,
            "reassigning": sum(bool(one.adding_replicas or one.removing_replicas) for one in led if one),
            "max_lag": max((one.lag for one in self.fetchers), default=0),
            "failed_partitions": sum(one.problem is not None for one in self.fetchers),
            "metadata_offset": self.controller.metadata_offset,
        }
