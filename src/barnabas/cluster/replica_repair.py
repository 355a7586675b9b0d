"""What a cluster does about a damaged replica, apart from repairing its ranges (R26).

A leader hands over to a replica that has a range which it cannot repair. Where no range can be proved, the
whole log is copied again while enough others are in sync. Its segments wait in the quarantine: they are put
back if the copy cannot go on, and deleted once the log holds their records again.

A replica leaves the ISR, or stops leading, by reporting its directory as lost. One that lacks records counts
as lost until it is back in the ISR, because the controller may still list it as eligible.
"""

from __future__ import annotations

import logging
from collections import defaultdict
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

from barnabas.base.errors import ApiError
from barnabas.cluster.loss_consent import LossConsent
from barnabas.cluster.peers import Peers
from barnabas.cluster.remote_controller import RemoteController
from barnabas.cluster.repair_sources import ClusterReplicas
from barnabas.cluster.replica_fetcher import epoch_end_request
from barnabas.cluster.replica_fetchers import ReplicaFetchers
from barnabas.controller.directory_changes import directory_of
from barnabas.metadata.features import ACCEPTS_DATA_LOSS, DURABLE_BATCHES
from barnabas.metadata.image import NO_LEADER, PartitionImage
from barnabas.metadata.recovery_configs import PartitionId, chosen_replica
from barnabas.replica.partition import Partition
from barnabas.replica.partition_state import PartitionState
from barnabas.replica.replica_manager import ReplicaManager
from barnabas.storage.loading.directory_loading import DamagedLog
from barnabas.storage.loading.remains import Remains, remains_of
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.log_registry import LogRegistry
from barnabas.storage.repair.log_repair import LogRepair
from barnabas.storage.repair.quarantined import delete_redundant, old_log, put_back
from barnabas.storage.repair.ranges import Obstacle, require_room
from barnabas.storage.repair.unopened import LOG_END
from barnabas.storage.topic_partition import TopicPartition
from barnabas.timing.steps import Steps, in_thread, wait_for

_log = logging.getLogger(__name__)

_INTERVAL_MS: Final = 100
_RETRY_MS: Final = 1000
_BUSY_MAX: Final = 4
COPIES_MAX: Final = 3
"""Per partition and run. A fault that every replica has would never end."""

_TURN_MS: Final = 2000
"""Replicas leave the ISR in turns by the wall clock, or two would count on each other to stay."""

_STEPS_TO_LEAVE: Final = 50
"""A replica that the controller does not remove within a step fetches again for this many."""

_STUCK_MS: Final = 10_000
"""A copy that fails for this long is given up. It is also the first pause between two handovers."""

_FREE_SHARE: Final = 10
"""A tenth of the disk must stay free beside a copy and its quarantine, for the load meanwhile."""


@dataclass(slots=True)
class _History:
    """What this run has done about one replica.

    Attributes:
        seen: the partition epoch and the running replicas, at the last attempt to repair it.
        may_put_back: the quarantine has not been searched since the last copy began.
        has_copied: a copy has ended, so the quarantine has the same history as the log.
    """

    copies: int = 0
    handovers: int = 0
    steps_in_isr: int = 0
    next_handover_ms: int = 0
    stuck_since_ms: int | None = None
    may_put_back: bool = True
    has_copied: bool = False
    seen: object = None
    remains: Remains | None = None
    obstacle: str | None = None


class ReplicaRepair:
    """Takes this broker's damaged replicas through their repair. Call `start` whenever there may be one.

    Args:
        ranges: repairs their ranges first. Without it, only a log that does not open is copied again.
        lag_max_ms: `replica.lag.time.max.ms`.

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
        ranges: LogRepair | None = None,
        lag_max_ms: int = 0,
    ) -> None:
        self._controller = controller
        self._image = controller.image
        self._replicas = replicas
        self._node_id = replicas.local_id
        self._logs = logs
        self._fetchers = fetchers
        self._peers = peers
        self._consent = consent
        self._ranges = ranges
        self._obstacles = ranges.obstacles if ranges else {}
        self._lag_over_ms = replicas.clock.monotonic_ms() + lag_max_ms
        self._is_running = False
        self._busy: set[TopicPartition] = set()
        self._histories: dict[TopicPartition, _History] = defaultdict(_History)
        self._returning: set[TopicPartition] = set()  # no longer withheld, and may have to be elected
        self._to_compare = dict.fromkeys(logs.quarantined, False)  # with their quarantine; True: once in sync
        self.withheld: set[TopicPartition] = set(logs.copying)
        self.report: Callable[[Iterable[PartitionId]], None] = lambda _: None
        if ranges is not None:
            ranges.replicas = ClusterReplicas(self._image, peers, self._node_id)
            ranges.listeners.append(self._attempted)

    def start(self) -> None:
        if not self._is_running:
            self._is_running = True
            self._controller.quorum.connector.call_later(0, self._step)

    def _attempted(self, key: TopicPartition) -> None:
        """Host a replica whose log has just been repaired and opened."""
        partitions, state = self._replicas.partitions, self._image.partition(*key)
        if (
            state
            and self._node_id in state.replicas
            and key in self._logs.logs
            and key not in partitions.by_name
        ):
            (self.withheld if key in self._logs.copying else self._returning).add(key)
            partitions.reopen(key)
            self.report([self._identity(key)])
        self.start()

    def _identity(self, key: TopicPartition) -> PartitionId:
        return self._image.topics[key.topic].topic_id, key.partition

    def _step(self) -> None:
        logs = self._logs
        keys = {*logs.damaged(), *logs.copying, *self.withheld, *self._returning, *self._to_compare}
        for key in sorted(keys - self._busy):
            state, history = self._image.partition(*key), self._histories[key]
            if state is None or self._node_id not in state.replicas:
                self.withheld.discard(key)
                self._returning.discard(key)
                self._to_compare.pop(key, None)
                del self._histories[key]
                continue
            seen = state.partition_epoch, [one for one in state.replicas if self._is_usable(state, one)]
            if self._ranges is not None and key in self._obstacles and history.seen != seen:
                history.seen = seen
                self._ranges.start(key)
            partition = self._replicas.partitions.by_name.get(key)
            if self._should_put_back(key, partition, state):
                self._run(key, self._put_back(key, partition))
            elif key in logs.unopened:
                if (
                    len(self._busy) < _BUSY_MAX
                    and self._needs_copy(key, state)
                    and self._may_empty(key, state)
                ):
                    self._run(key, self._reopen_empty(key, state))
            elif partition is not None:
                self._advance(key, partition, state)
        self._is_running = bool(keys)
        if keys:
            self._controller.quorum.connector.call_later(_INTERVAL_MS, self._step)

    def _advance(self, key: TopicPartition, partition: Partition, state: PartitionImage) -> None:
        logs, own, identity = self._logs, self._node_id, self._identity(key)
        if key in logs.copying and self._is_complete(partition, state):
            logs.end_copy(partition.log)
            self._to_compare[key], self._histories[key].has_copied = False, True
            _log.info("%s is repaired", key)
        is_leaving = self._should_leave(key, partition, state)
        # While it fetches, its leader adds it to the ISR again. While it is a member, acks=all waits for it.
        history, is_lost = self._histories[key], is_leaving and not self._is_usable(state, own)
        history.steps_in_isr = history.steps_in_isr + 1 if is_lost and own in state.isr else 0
        self._fetchers.suspend(partition, is_lost and history.steps_in_isr % _STEPS_TO_LEAVE < 2)
        is_resigning = self._should_hand_over(key, state)
        is_withheld = is_leaving or is_resigning or key in logs.copying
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
        elif (is_leaving or is_resigning) and own in state.isr and not self._is_usable(state, own):
            self._controller.assignments.repeat(identity)
        elif not (is_withheld or self._busy) and self._to_compare.get(key) in (False, own in state.isr):
            self._run(key, self._compare(key, partition, is_in_sync=own in state.isr))

    def _run(self, key: TopicPartition, work: Steps[str | None]) -> None:
        """Run steps on a replica's files. If they return an obstacle, report it and pause."""

        def steps() -> Steps[None]:
            obstacle: str | None = "an unexpected error"
            try:
                obstacle = yield from work
            except (ApiError, OSError) as error:
                obstacle = str(error)
            finally:
                self._note(key, obstacle)
                self._peers.connector.call_later(
                    _RETRY_MS if obstacle else 0, partial(self._busy.discard, key)
                )

        self._busy.add(key)
        (self._ranges or self._replicas).steps.run(steps())

    def _note(self, key: TopicPartition, obstacle: str | None) -> None:
        if obstacle and obstacle != self._histories[key].obstacle:
            self._histories[key].obstacle = obstacle
            _log.error("%s is damaged, but is not copied again: %s", key, obstacle)

    # Who else is in sync

    def _is_usable(self, state: PartitionImage, broker_id: int) -> bool:
        broker = self._image.brokers.get(broker_id)
        is_up = broker is not None and (not broker.fenced or broker_id == self._node_id)
        return is_up and broker is not None and directory_of(state, broker_id) in (None, *broker.log_dirs)

    def _others_in_sync(self, key: TopicPartition, state: PartitionImage, at_least: int) -> list[int]:
        """Return the other in-sync replicas in election order; none unless they are enough for acks=all."""
        others = [
            one
            for one in state.replicas
            if one != self._node_id and one in state.isr and self._is_usable(state, one)
            and not self._image.brokers[one].in_controlled_shutdown
        ]  # fmt: skip
        needed = min(
            self._replicas.partitions.log_config_for(key.topic).min_insync_replicas, len(state.replicas)
        )
        return others if len(others) >= max(needed, at_least) else []

    def _has_turn(self, key: TopicPartition, state: PartitionImage) -> bool:
        turn, since_ms = divmod(self._replicas.clock.wall_ms(), _TURN_MS)
        is_own = state.replicas[turn % len(state.replicas)] == self._node_id and since_ms < _TURN_MS // 2
        return is_own or key in self.withheld

    # Handing over

    def _should_hand_over(self, key: TopicPartition, state: PartitionImage) -> bool:
        obstacles, history, now_ms = self._obstacles.get(key), self._histories[key], self._now_ms()
        if state.leader != self._node_id or not obstacles or not self._has_turn(key, state):
            return False
        others = self._others_in_sync(key, state, 1)
        if not others or not any(others[0] in one.holders for one in obstacles):
            return False
        if key not in self.withheld and now_ms >= history.next_handover_ms:
            # Two replicas that are damaged in different places would pass the partition back and forth.
            history.next_handover_ms = now_ms + (_STUCK_MS << min(history.handovers, 10))
            history.handovers += 1
            _log.warning("%s hands over to broker %d, which has what it cannot repair", key, others[0])
            return True
        return key in self.withheld

    def _now_ms(self) -> int:
        return self._replicas.clock.monotonic_ms()

    # Copying the whole log

    def _needs_copy(self, key: TopicPartition, state: PartitionImage) -> bool:
        """Whether no range can repair a log, although its leader is sound there, and it may be copied."""
        logs, obstacles = self._logs, self._obstacles.get(key)
        if not logs.config.repairs or self._histories[key].copies >= COPIES_MAX:
            return False
        if (
            key in logs.unopened
            and key in logs.misfits
            and (self._ranges is None or key not in logs.damaged_unopened)
        ):
            obstacles = []

        def is_copyable(one: Obstacle) -> bool:
            return one.damage.kind == LOG_END or (one.is_unprovable and state.leader in one.holders)

        if (
            obstacles is None
            or not (obstacles or key in logs.unopened)
            or not all(map(is_copyable, obstacles))
        ):
            return False
        if [one.damage.kind for one in obstacles] == [LOG_END]:
            return False  # it is fetched as usual, once there is a leader
        if state.leader == NO_LEADER or not self._others_in_sync(key, state, 2):
            self._note(key, f"too few other replicas are in sync; {self._by_hand(key)}")
            return False
        if DURABLE_BATCHES not in self._image.brokers[state.leader].features:
            # Apache Kafka holds the high watermark for a replica that was caught up within the lag time.
            if key not in logs.unopened:
                self._note(key, f"its leader would delay acks=all meanwhile; {self._by_hand(key)}")
            return key in logs.unopened and self._now_ms() > self._lag_over_ms
        return True

    def _by_hand(self, key: TopicPartition) -> str:
        return f"to copy it anyway, stop the broker and move {key} out of its log directory"

    def _should_leave(self, key: TopicPartition, partition: Partition, state: PartitionImage) -> bool:
        if (
            state.leader == self._node_id
            or not self._needs_copy(key, state)
            or not self._has_turn(key, state)
        ):
            return False
        following = self._fetchers.following(partition)
        if following is not None and (following.has_more or not (following.has_fetched or following.problem)):
            return False  # it may have the only copy of records that its leader lacks (R21)
        self._histories[key].remains = Remains(partition.log.size)
        self._note(key, obstacle := self._lack_of_room(key, partition.log.directory))
        return obstacle is None

    def _may_empty(self, key: TopicPartition, state: PartitionImage | None) -> bool:
        """Whether enough others are in sync, and the controller knows that this replica cannot lead."""
        if state is None or self._node_id in state.isr or not self._others_in_sync(key, state, 2):
            return False
        is_barred = not self._is_usable(state, self._node_id) or (
            directory_of(state, self._node_id) is None and self._node_id not in state.eligible_leader_replicas
        )
        return is_barred and self._is_usable(state, state.leader)

    def _lack_of_room(self, key: TopicPartition, directory: LogDirectory) -> str | None:
        """A copy beside the quarantine must not fill the disk, which would stop all its partitions."""
        needed = 0
        for one in {key, *self.withheld} & self._histories.keys():
            log, remains = self._logs.logs.get(one), self._histories[one].remains
            if remains is not None and (one == key or (log is not None and log.directory is directory)):
                needed += max(0, remains.size - (log.size if log and one in self._logs.copying else 0))
        try:
            require_room(directory.disk, directory.path, needed, _FREE_SHARE)
        except OSError:
            return f"{directory.path} has no room for a second copy; make room, or {self._by_hand(key)}"
        return None

    def _empty(self, key: TopicPartition, partition: Partition) -> Steps[str | None]:
        log, logs = partition.log, self._logs
        yield from wait_for(partial(logs.lower_recovery_point, log, 0))
        state = self._image.partition(*key)
        if state and partition.state is PartitionState.ONLINE and self._may_empty(key, state):
            self._announce(key, state, logs.begin_copy(log))
            partition.restart_step(0)
            self._replicas.bounds_moved(partition)
            yield from wait_for(partial(logs.sync_cut, log))
        return None

    def _reopen_empty(self, key: TopicPartition, state: PartitionImage) -> Steps[str | None]:
        logs, history = self._logs, self._histories[key]
        directory = logs.directory_of_unopened(key)
        if history.remains is None:
            high_watermark = logs.checkpoints.unopened_marks.get(key, 0)
            read = partial(remains_of, directory.disk, f"{directory.path}/{key}", high_watermark)
            history.remains = yield from in_thread(read)
        _, end, epoch = history.remains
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

    def _announce(self, key: TopicPartition, state: PartitionImage, kept: list[str]) -> None:
        self._obstacles.pop(key, None)
        self._histories[key].copies += 1
        self._histories[key].may_put_back = True
        _log.warning(
            "%s is damaged and is copied again from broker %d; its segments are kept in %s",
            key, state.leader, kept[0] + f" and {len(kept) - 1} more" * bool(kept[1:]) if kept else "no file",
        )  # fmt: skip

    def _is_complete(self, partition: Partition, state: PartitionImage) -> bool:
        """Whether a replica that lacked records has caught up, or an operator wants it to lead as it is."""
        broker = self._image.brokers.get(self._node_id)
        is_chosen = chosen_replica(self._image, (partition.topic_id, partition.partition)) == self._node_id
        if is_chosen or (
            broker is not None and ACCEPTS_DATA_LOSS in broker.features and state.leader == NO_LEADER
        ):
            return True
        following = self._fetchers.following(partition)
        return self._node_id in state.isr and bool(following and following.has_fetched and not following.lag)

    # The quarantine of a copy

    def _should_put_back(
        self, key: TopicPartition, partition: Partition | None, state: PartitionImage
    ) -> bool:
        """Whether a copy has no leader to go on from, or has been stuck for a while."""
        logs, history = self._logs, self._histories[key]
        is_usable = partition.state is PartitionState.ONLINE if partition else key in logs.damaged_unopened
        if not (history.may_put_back and key in logs.copying and key in logs.quarantined and is_usable):
            return False
        following = partition and self._fetchers.following(partition)
        history.stuck_since_ms = (
            (history.stuck_since_ms or self._now_ms()) if following and following.problem else None
        )
        return (
            state.leader == NO_LEADER
            or self._now_ms() - (history.stuck_since_ms or self._now_ms()) >= _STUCK_MS
        )

    def _put_back(self, key: TopicPartition, partition: Partition | None) -> Steps[str | None]:
        """Close the log first, so that `cluster recover` waits for the result."""
        logs, reason = self._logs, "its copy cannot go on, so its quarantine is searched for more records"
        self._histories[key].may_put_back, self._histories[key].remains = False, None
        if partition is None:
            record = logs.damaged_unopened.pop(key)
        else:
            self._replicas.take_offline(partition, reason)
            self._replicas.partitions.forget(key)
            record = logs.close_as_damaged(key, reason)
            logs.checkpoints.unopened_marks[key] = partition.high_watermark
        directory, evidence = logs.directory_of_unopened(key), record.evidence
        disk, path = directory.disk, f"{directory.path}/{key}"
        try:
            old = yield from in_thread(partial(old_log, disk, path, is_compacted=evidence.compacted))
            if old and key in logs.unopened:
                end = yield from in_thread(partial(put_back, disk, path, old))
                record = DamagedLog(replace(evidence, known_end=end, gapless_from=None, restored=True), 0)
        finally:
            if key in logs.unopened and self._ranges is not None:
                logs.damaged_unopened[key] = record
                self._ranges.start(key)
        return None

    def _compare(self, key: TopicPartition, partition: Partition, *, is_in_sync: bool) -> Steps[str | None]:
        del self._to_compare[key]
        if not self._logs.config.repairs:
            return None
        log, lacking = partition.log, 0
        is_copy = is_in_sync and self._histories[key].has_copied
        is_compacted = is_copy and (log.config.compact or self._logs.checkpoints.was_compacted(key))
        with suppress(OSError):  # retention or compaction was at work
            lacking = -1
            lacking = yield from delete_redundant(
                log, expired_to=log.local_log_start_offset * is_copy,
                compacted_to=partition.high_watermark * is_compacted,
            )  # fmt: skip
        if lacking < 0 or (lacking and not is_in_sync):
            self._to_compare[key] = True
            yield from wait_for(
                lambda resume: self._peers.connector.call_later(_RETRY_MS, partial(resume, None))
            )
        elif lacking:
            _log.warning("%s: %d records exist only in its quarantine; see `barnabas doctor`", key, lacking)
        return None
