"""Replaces a damaged replica with a new copy of the leader's log (R26).

The replica asks to leave the ISR by reporting its directory as lost, but only while another member can lead.
Once it is out and another broker leads, its segments are quarantined and it fetches from the start. It counts
as lost until it is back in the ISR, because the controller may still list it as eligible.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable, Iterable
from functools import partial
from typing import Final

from barnabas.base.errors import ApiError
from barnabas.cluster.loss_consent import LossConsent
from barnabas.cluster.peers import Peers
from barnabas.cluster.remote_controller import RemoteController
from barnabas.cluster.replica_fetcher import epoch_end_request
from barnabas.cluster.replica_fetchers import ReplicaFetchers
from barnabas.controller.directory_changes import directory_of
from barnabas.metadata.features import ACCEPTS_DATA_LOSS
from barnabas.metadata.image import NO_LEADER, PartitionImage
from barnabas.metadata.recovery_configs import PartitionId, chosen_replica
from barnabas.replica.partition import Partition
from barnabas.replica.partition_state import PartitionState
from barnabas.replica.replica_manager import ReplicaManager
from barnabas.storage.loading.remains import Remains, remains_of
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.log_registry import LogRegistry
from barnabas.storage.topic_partition import TopicPartition
from barnabas.timing.steps import Steps, in_thread, wait_for

_log = logging.getLogger(__name__)

_INTERVAL_MS: Final = 100
_RETRY_MS: Final = 1000
_OPENED_PER_STEP: Final = 4
COPIES_MAX: Final = 0
"""Per partition and run. None, because a second fault during a copy loses the records that were given up."""


class ReplicaRepair:
    """Takes this broker's damaged replicas through their repair. Call `start` whenever there may be one.

    Attributes:
        withheld: the replicas to report as lost, although they are online.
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
        consent: LossConsent,
    ) -> None:
        self._controller = controller
        self._image = controller.image
        self._replicas = replicas
        self._node_id = replicas.local_id
        self._logs = logs
        self._fetchers = fetchers
        self._peers = peers
        self._consent = consent
        self._is_running = False
        self._emptying: set[TopicPartition] = set()
        self._remains: dict[TopicPartition, Remains] = {}  # of logs that are or were being replaced
        self._obstacles: dict[TopicPartition, str] = {}
        self._returning: set[TopicPartition] = set()  # no longer withheld, and may have to be elected
        self._copies: Counter[TopicPartition] = Counter()
        self.withheld: set[TopicPartition] = set(logs.copying)
        self.report: Callable[[Iterable[PartitionId]], None] = lambda _: None

    def start(self) -> None:
        if not self._is_running:
            self._is_running = True
            self._controller.quorum.connector.call_later(0, self._step)

    def _step(self) -> None:
        logs, room = self._logs, _OPENED_PER_STEP
        keys = {*logs.damaged(), *logs.copying, *self.withheld, *self._returning}
        for key in sorted(keys):
            state = self._image.partition(*key)
            if state is None or self._node_id not in state.replicas:
                self.withheld.discard(key)
                self._returning.discard(key)
                self._remains.pop(key, None)
            elif key in logs.unopened:
                if room and key in logs.misfits and key not in self._emptying and self._may_empty(key, state):
                    room -= 1
                    self._run(key, self._reopen_empty(key, state))
            elif partition := self._replicas.partitions.by_name.get(key):
                self._advance(key, partition, state)
        self._is_running = bool(keys)
        if keys:
            self._controller.quorum.connector.call_later(_INTERVAL_MS, self._step)

    def _may_empty(self, key: TopicPartition, state: PartitionImage | None) -> bool:
        """Whether another broker leads, and the controller knows that this replica cannot."""
        if state is None or self._node_id in state.isr or self._copies[key] >= COPIES_MAX:
            return False
        is_barred = not self._is_usable(state, self._node_id) or (
            directory_of(state, self._node_id) is None and self._node_id not in state.eligible_leader_replicas
        )
        return is_barred and self._is_usable(state, state.leader)

    def _is_usable(self, state: PartitionImage, broker_id: int) -> bool:
        broker = self._image.brokers.get(broker_id)
        is_up = broker is not None and (not broker.fenced or broker_id == self._node_id)
        return is_up and broker is not None and directory_of(state, broker_id) in (None, *broker.log_dirs)

    def _run(self, key: TopicPartition, emptying: Steps[str | None]) -> None:
        """Run the steps that empty a log. If they return an obstacle, report it and pause."""

        def steps() -> Steps[None]:
            obstacle: str | None = "an unexpected error"
            try:
                obstacle = yield from emptying
            except (ApiError, OSError) as error:
                obstacle = str(error)
            finally:
                if obstacle and obstacle != self._obstacles.get(key):
                    _log.error("%s is damaged, but is not copied again: %s", key, obstacle)
                self._obstacles[key] = obstacle or ""
                release = partial(self._emptying.discard, key)
                self._peers.connector.call_later(_RETRY_MS if obstacle else 0, release)

        self._emptying.add(key)
        self._replicas.steps.run(steps())

    def _reopen_empty(self, key: TopicPartition, state: PartitionImage) -> Steps[str | None]:
        logs = self._logs
        directory = logs.directory_of_unopened(key)
        if key not in self._remains:
            high_watermark = logs.checkpoints.unopened_marks.get(key, 0)
            read = partial(remains_of, directory.disk, f"{directory.path}/{key}", high_watermark)
            self._remains[key] = yield from in_thread(read)
        _, end, epoch = self._remains[key]
        leader_end = (yield from self._leader_end(key, state, epoch)) if end else 0
        now = self._image.partition(*key)
        is_current = now is not None and now.leader_epoch == state.leader_epoch and key in logs.unopened
        if leader_end is None or not is_current or not self._may_empty(key, now):
            return None
        if leader_end < end and not self._consent.covers_unopened(*key, state.leader, epoch):
            return (  # R21
                f"broker {state.leader} lacks its committed offsets {leader_end} to {end - 1}; "
                "repair it with `barnabas doctor`, and then run `barnabas cluster recover`"
            )
        if obstacle := self._lack_of_room(key, directory):
            return obstacle
        self._copies[key] += 1
        self.withheld.add(key)
        self._announce(key, state, logs.empty_unopened(key))
        self._replicas.partitions.reopen(key)
        return None

    def _leader_end(self, key: TopicPartition, state: PartitionImage, epoch: int) -> Steps[int | None]:
        """Return where an epoch ends in the leader's log; None if the leader does not say."""
        epoch = epoch if 0 <= epoch <= state.leader_epoch else state.leader_epoch
        request = epoch_end_request(key, epoch, state.leader_epoch, self._node_id)
        response = yield from wait_for(partial(self._peers.send, state.leader, request))
        result = response and response.topics[0].partitions[0]
        return None if result is None or result.error_code else max(int(result.end_offset), 0)

    def _lack_of_room(self, key: TopicPartition, directory: LogDirectory) -> str | None:
        """A copy beside the quarantine must not fill the disk, which would stop all its partitions."""
        size = needed = self._remains[key].size
        for other in self._logs.copying - {key}:
            log = self._logs.logs.get(other)
            if log is not None and log.directory is directory and other in self._remains:
                needed += max(0, self._remains[other].size - log.size)
        if directory.disk.space(directory.path)[1] > needed + needed // 10:
            return None
        return (
            f"{directory.path} has no room for a second {size} bytes; make room, "
            "or stop the broker and move the partition's directory to another disk"
        )

    def _announce(self, key: TopicPartition, state: PartitionImage, kept: list[str]) -> None:
        _log.warning(
            "%s is damaged and is copied again from broker %d; its segments are kept in %s",
            key, state.leader, kept[0] + f" and {len(kept) - 1} more" * bool(kept[1:]) if kept else "no file",
        )  # fmt: skip

    def _advance(self, key: TopicPartition, partition: Partition, state: PartitionImage) -> None:
        logs, own, identity = self._logs, self._node_id, (partition.topic_id, key.partition)
        if key in self._emptying:
            return
        if key in logs.copying and self._is_complete(partition, state):
            logs.end_copy(partition.log)
            _log.info("%s is repaired", key)
        is_leaving = self._should_leave(key, partition, state)
        # While it fetches, its leader would add it to the ISR again.
        self._fetchers.suspend(partition, is_leaving)
        is_withheld = is_leaving or key in logs.copying
        if is_withheld != (key in self.withheld):
            (self.withheld.add if is_withheld else self.withheld.discard)(key)
            (self._returning.discard if is_withheld else self._returning.add)(key)
            self.report([identity])
        elif key in self._returning and self._is_usable(state, own):
            self._returning.discard(key)
            if state.leader == NO_LEADER:
                self._controller.assignments.repeat(identity)  # the first report elects nobody
        elif is_leaving and self._may_empty(key, state):
            self._run(key, self._empty(key, partition))
        elif is_leaving and own in state.isr and not self._is_usable(state, own):
            self._controller.assignments.repeat(identity)

    def _should_leave(self, key: TopicPartition, partition: Partition, state: PartitionImage) -> bool:
        """Whether a replica is damaged, and another in-sync replica has all that it has committed."""
        if partition.log.damage is None or self._copies[key] >= COPIES_MAX or state.leader == NO_LEADER:
            return False
        following = self._fetchers.following(partition)
        if following is not None and (following.has_more or not (following.has_fetched or following.problem)):
            return False  # it may have the only copy of records that its leader lacks (R21)
        return any(one != self._node_id and self._is_usable(state, one) for one in state.isr)

    def _is_complete(self, partition: Partition, state: PartitionImage) -> bool:
        """Whether a new copy has caught up, or an operator wants it to lead as it is."""
        broker = self._image.brokers.get(self._node_id)
        is_chosen = chosen_replica(self._image, (partition.topic_id, partition.partition)) == self._node_id
        if is_chosen or (
            broker is not None and ACCEPTS_DATA_LOSS in broker.features and state.leader == NO_LEADER
        ):
            return True
        following = self._fetchers.following(partition)
        return self._node_id in state.isr and bool(following and following.has_fetched and not following.lag)

    def _empty(self, key: TopicPartition, partition: Partition) -> Steps[str | None]:
        log, logs = partition.log, self._logs
        self._remains[key] = Remains(log.size)
        if obstacle := self._lack_of_room(key, log.directory):
            return obstacle
        try:
            yield from wait_for(partial(logs.lower_recovery_point, log, 0))
            state = self._image.partition(*key)
            if state and partition.state is PartitionState.ONLINE and self._may_empty(key, state):
                self._announce(key, state, logs.begin_copy(log))
                self._copies[key] += 1
                partition.restart_step(0)
                self._replicas.bounds_moved(partition)
                yield from wait_for(partial(logs.sync_cut, log))
        finally:
            self._fetchers.suspend(partition, partition.log.damage is not None)
        return None
