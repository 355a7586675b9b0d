"""Moves a cluster's damaged replicas through the states of `storage/repair/condition.py` (R26).

A replica that must not lead reports its directory as lost. The controller then takes it out of the ISR and
elects another. One that has handed over then reports its directory again, or an unclean election would prefer
a replica that is out of sync. Whenever it is elected, it hands over again if it can.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from dataclasses import replace
from functools import partial
from typing import Final

from barnabas.base.errors import ApiError
from barnabas.cluster.peers import Peers
from barnabas.cluster.remote_controller import RemoteController
from barnabas.cluster.repair_sources import ClusterReplicas
from barnabas.cluster.replica_fetchers import ReplicaFetchers
from barnabas.cluster.unclean_elections import has_full_isr
from barnabas.metadata.features import ACCEPTS_DATA_LOSS
from barnabas.metadata.image import NO_LEADER, PartitionImage
from barnabas.metadata.recovery_configs import PartitionId, chosen_replica
from barnabas.replica.replica_manager import ReplicaManager
from barnabas.storage.log_registry import LogRegistry
from barnabas.storage.repair.condition import Condition, State
from barnabas.storage.repair.log_repair import LogRepair
from barnabas.storage.repair.quarantined import old_log, put_back
from barnabas.storage.topic_partition import TopicPartition
from barnabas.timing.steps import Steps, in_thread

_log = logging.getLogger(__name__)

_INTERVAL_MS: Final = 100
_STUCK_MS: Final = 10_000
_PASSING_ON_MS: Final = 3_000
"""How long a replica stays lost while a damaged successor hands over too, which would else elect it again."""
_COORDINATOR_TOPICS: Final = "__consumer_offsets", "__transaction_state", "__share_group_state"


class ReplicaRepair:
    """Hands over the partitions whose damage stays, and hosts the repaired ones. Call `start` once.

    Args:
        ranges: repairs them.

    Attributes:
        report: tells the controller the directories of these partitions.
    """

    def __init__(
        self,
        controller: RemoteController,
        replicas: ReplicaManager,
        logs: LogRegistry,
        fetchers: ReplicaFetchers,
        *,
        peers: Peers,
        ranges: LogRepair,
    ) -> None:
        self._controller = controller
        self._image = controller.image
        self._replicas = replicas
        self._node_id = replicas.local_id
        self._logs = logs
        self._fetchers = fetchers
        self._others = ClusterReplicas(
            self._image, peers, self._node_id, (replicas, logs), quorum=controller.quorum
        )
        self._ranges = ranges
        self._is_running = False
        self.report: Callable[[Iterable[PartitionId]], None] = lambda _: None
        ranges.replicas = self._others
        ranges.listeners.append(self._attempted)

    def start(self) -> None:
        if not self._is_running:
            self._is_running = True
            self._controller.quorum.connector.call_later(0, partial(self._step, self._ranges))

    def _attempted(self, key: TopicPartition) -> None:
        """Host a replica whose log has just been repaired and opened, and let a leader that stays serve."""
        if self._assigned(key) and key in self._logs.logs and key not in self._replicas.partitions.by_name:
            self._host(key)
        partition, log, condition = (
            self._assigned(key),
            self._logs.logs.get(key),
            self._logs.damaged.conditions.get(key),
        )
        if partition and log and condition and condition.may_lead and partition.leader == self._node_id:
            log.damage_record().hands_over &= self._should_hand_over(key, condition, partition)
        self.start()

    def _host(self, key: TopicPartition) -> None:
        self._replicas.partitions.reopen(key)
        self.report([self._identity(key)])

    def _assigned(self, key: TopicPartition) -> PartitionImage | None:
        partition = self._image.partition(*key)
        return partition if partition and self._node_id in partition.replicas else None

    def _identity(self, key: TopicPartition) -> PartitionId:
        return self._image.topics[key.topic].topic_id, key.partition

    def _step(self, ranges: LogRepair) -> None:
        for key, condition in sorted(self._logs.damaged.conditions.items()):
            if (partition := self._assigned(key)) is None:
                continue
            if condition.seen != (seen := (partition.partition_epoch, list(self._others.peers(key)))):
                condition.seen, condition.is_intact = seen, {}
                ranges.start(key)
                is_waiting = partition.leader == NO_LEADER and condition.may_lead
                if is_waiting and self._others.can_lead(partition, self._node_id):
                    self._controller.assignments.repeat(self._identity(key))  # the first report elects nobody
            if self._should_put_back(key, condition, partition):
                ranges.steps.run(self._put_back(key, condition, ranges))
            elif (state := self._next_state(key, condition, partition)) is not condition.state:
                condition.state = state
                self.report([self._identity(key)])
            self._logs.damaged.forget_if_sound(key)
        self._is_running = bool(self._logs.damaged.conditions)
        if self._is_running:
            self._controller.quorum.connector.call_later(_INTERVAL_MS, partial(self._step, ranges))

    def _next_state(self, key: TopicPartition, condition: Condition, partition: PartitionImage) -> State:
        own, leader = self._node_id, partition.leader
        match condition.state:
            case State.OPEN if leader == own and self._should_hand_over(key, condition, partition):
                _log.warning("%s hands over, because a replica in sync has what it cannot repair", key)
                condition.heir = self._heir(condition, partition)
                condition.lost_until_ms = self._replicas.clock.monotonic_ms() + _PASSING_ON_MS
                self._logs.logs[key].damage_record().hands_over = True
                return State.HANDING_OVER
            case State.HANDING_OVER if self._has_handed_over(key, condition, partition):
                return State.RETURNING
            case State.RETURNING if leader != NO_LEADER and self._others.can_lead(partition, own):
                return State.OPEN
            case State.COPYING if self._has_caught_up(key, partition):
                self._logs.damaged.end_copy(self._logs.logs[key])
                _log.info("%s is repaired", key)
                return State.RETURNING
            case State.CLOSED if condition.is_copy and self._may_copy_again(condition, partition):
                self._logs.set_aside(*key)  # the segments that were put back are as damaged as before
                self._host(key)
        return condition.state

    def _has_handed_over(self, key: TopicPartition, condition: Condition, partition: PartitionImage) -> bool:
        damage = self._logs.logs[key].damage_record()
        is_overdue = self._replicas.clock.monotonic_ms() >= condition.lost_until_ms
        if partition.leader == self._node_id:
            damage.hands_over &= not is_overdue  # the controller may be away
            return not damage.findings
        damage.hands_over = True
        return (
            is_overdue
            or partition.leader in (NO_LEADER, condition.heir)
            or condition.heir not in partition.isr
        )

    def _heir(self, condition: Condition, partition: PartitionImage) -> int | None:
        """Return the replica at which the elections would end, as each damaged one hands over in turn."""
        successors = self._others.successors(partition)
        return next((one for one in successors if condition.is_intact.get(one) is not False), None)

    def _risks_unclean_election(
        self, key: TopicPartition, condition: Condition, partition: PartitionImage
    ) -> bool:
        """Whether an out-of-sync replica could lead if the only heir failed before this one rejoins."""
        is_allowed = condition.may_elect_unclean or self._logs.logs[key].config.unclean_leader_election_enable
        heirs = [
            one for one in self._others.successors(partition) if condition.is_intact.get(one) is not False
        ]
        return is_allowed and len(heirs) == 1 and not has_full_isr(partition)

    def _should_hand_over(self, key: TopicPartition, condition: Condition, partition: PartitionImage) -> bool:
        if not (condition.left and condition.is_intact.get(self._heir(condition, partition))):
            return False
        if self._risks_unclean_election(key, condition, partition):
            return False
        if condition.heir is not None:
            return True  # it has handed over before, and was elected only because it reported its directory
        if self._logs.logs[key].lacks_active_file():
            return True  # it refuses every write, so a smaller ISR costs nothing
        is_blocking = key.topic in _COORDINATOR_TOPICS or not set(self._others.peers(key)) <= set(
            partition.isr
        )
        return is_blocking or len(partition.isr) > self._others.min_in_sync(key, partition)

    # Copies that releases 0.5.0 and 0.6.0 left unfinished

    def _has_caught_up(self, key: TopicPartition, partition: PartitionImage) -> bool:
        """Whether a replica that lacked records has them, or an operator wants it to lead as it is."""
        broker, hosted = self._image.brokers.get(self._node_id), self._replicas.partitions.by_name.get(key)
        accepts_loss = broker is not None and ACCEPTS_DATA_LOSS in broker.features
        if chosen_replica(self._image, self._identity(key)) == self._node_id:
            return True
        if partition.leader == NO_LEADER:
            return accepts_loss
        following = hosted and self._fetchers.following(hosted)
        return self._node_id in partition.isr and bool(
            following and following.has_fetched and not following.lag
        )

    def _may_copy_again(self, condition: Condition, partition: PartitionImage) -> bool:
        is_needed = self._node_id in (*partition.isr, *partition.eligible_leader_replicas)
        return bool(condition.is_intact.get(partition.leader)) and not is_needed and not condition.is_busy

    def _should_put_back(self, key: TopicPartition, condition: Condition, partition: PartitionImage) -> bool:
        """Whether a copy has no leader to go on from, or has been stuck for a while."""
        logs, now_ms = self._logs, self._replicas.clock.monotonic_ms()
        if not (condition.is_copy and condition.may_put_back and key in logs.damaged.quarantined):
            return False
        if condition.is_busy:
            return False
        hosted = self._replicas.partitions.by_name.get(key)
        following = hosted and self._fetchers.following(hosted)
        condition.stuck_since_ms = (
            (condition.stuck_since_ms or now_ms) if following and following.problem else None
        )
        is_over = partition.leader == NO_LEADER or now_ms - (condition.stuck_since_ms or now_ms) >= _STUCK_MS
        return is_over and (hosted.log.directory.online if hosted else condition.state is State.CLOSED)

    def _put_back(self, key: TopicPartition, condition: Condition, ranges: LogRepair) -> Steps[None]:
        """Close the log first, so that `cluster recover` waits for the result."""
        logs, reason = self._logs, "its copy cannot go on, so its quarantine is searched for more records"
        condition.may_put_back, condition.is_busy = False, True
        try:
            if condition.is_open:
                self._others.stop_serving(key, reason)
                logs.damaged.close_as_damaged(key, reason)
            directory, evidence = logs.damaged.directory_of(key), condition.evidence
            disk, path = directory.disk, f"{directory.path}/{key}"
            old = yield from in_thread(partial(old_log, disk, path, is_compacted=evidence.compacted))
            if old and logs.damaged.conditions.get(key) is condition:
                end = yield from in_thread(partial(put_back, disk, path, old))
                condition.evidence = replace(evidence, known_end=end, gapless_from=None, restored=True)
                condition.scanned_from = 0
        except (ApiError, OSError) as error:
            _log.error("the quarantine of %s is not put back: %s; see `barnabas doctor`", key, error)
        finally:
            condition.is_busy = False
            ranges.start(key)
