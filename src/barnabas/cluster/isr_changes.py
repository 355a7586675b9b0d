"""A leader's ISR changes: proposes them to the controller and handles its responses (R2-R8).

A partition has at most one proposal. Until its outcome is known, the high watermark waits for the replicas of
both the old and the proposed ISR, because the controller may elect a leader from either. An accepted
proposal takes effect through the metadata, like any other change of a partition.
"""

from __future__ import annotations

import logging
from collections import defaultdict
from collections.abc import Callable
from itertools import islice
from typing import Any, Final

from barnabas.base.clock import Clock
from barnabas.base.errors import ErrorCode
from barnabas.cluster.quorum import Quorum
from barnabas.metadata.image import MetadataDelta, MetadataImage
from barnabas.protocol import messages as m
from barnabas.replica.follower_state import UNKNOWN_BROKER_EPOCH, FollowerState
from barnabas.replica.partition import Partition
from barnabas.replica.partition_state import PartitionState
from barnabas.replica.replica_manager import ReplicaManager

_log = logging.getLogger(__name__)

_PER_REQUEST_MAX: Final = 2000

_NOT_APPLIED: Final = (ErrorCode.INELIGIBLE_REPLICA, ErrorCode.OPERATION_NOT_ATTEMPTED)
_SUPERSEDED: Final = (
    ErrorCode.FENCED_LEADER_EPOCH,
    ErrorCode.INVALID_UPDATE_VERSION,
    ErrorCode.UNKNOWN_TOPIC_ID,
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode.INVALID_REQUEST,
    ErrorCode.NEW_LEADER_ELECTED,
)
"""The controller has a newer state, perhaps from an earlier attempt. The metadata will bring it."""

Proposals = dict[Partition, m.AlterPartitionRequestPartitionData]


class IsrChanges:
    """Shrinks and expands the ISRs of the partitions that this broker leads; an `IsrPolicy`.

    Attributes:
        shrinks, expands, failures: ISR changes and failed proposals since startup.
        on_no_progress: called with an offset that a follower fetches again. The batch there may be corrupt.
    """

    def __init__(
        self,
        replicas: ReplicaManager,
        image: MetadataImage,
        quorum: Quorum,
        *,
        clock: Clock,
        broker_epoch: int,
        lag_max_ms: int,
    ) -> None:
        self.shrinks = self.expands = self.failures = 0
        self._replicas = replicas
        self._image = image
        self._quorum = quorum
        self._now_ms = clock.monotonic_ms
        self._broker_epoch = broker_epoch
        self._lag_max_ms = lag_max_ms
        self._unsent: Proposals = {}
        self._is_busy = False
        self.on_no_progress: Callable[[Partition, int], None] = lambda *_: None

    # When to propose

    def partition_changed(self, partition: Partition) -> None:
        """As leader after an unclean election, propose the state RECOVERED, so the ISR may grow (R8)."""
        known = self._image.partition(partition.topic, partition.partition)
        if known and known.leader_recovery_state and _leads(partition) and not partition.replica_set.proposed:
            self._propose(partition, partition.replica_set.isr)

    def metadata_changed(self, delta: MetadataDelta) -> None:
        """Count ISR changes and recheck high watermarks, which fencing or a lower min ISR can advance."""
        self._count(delta)
        if delta.brokers_changed or delta.configs_changed:
            for partition in filter(_leads, self._replicas.partitions):
                self._advance(partition)

    def is_alive(self, broker_id: int) -> bool:
        broker = self._image.brokers.get(broker_id)
        return broker is not None and not broker.fenced

    def is_joining(self, follower: FollowerState, log_end_offset: int) -> bool:
        return self._is_eligible(follower) and self._is_caught_up(follower, log_end_offset)

    def outsider_fetched(self, partition: Partition, follower: FollowerState) -> None:
        """After a fetch by a follower outside the ISR, propose to add it if it has caught up (R3)."""
        replica_set = partition.replica_set
        if follower.log_end_offset < partition.high_watermark:
            before, follower.asked_for = follower.asked_for, follower.log_end_offset
            if before == follower.asked_for:
                self.on_no_progress(partition, before)
        if replica_set.proposed or not partition.may_join_isr(follower) or not self._is_eligible(follower):
            return
        # Below min.insync.replicas the high watermark does not advance, so reaching it proves nothing.
        if not partition.is_under_min_isr or self._is_caught_up(follower, partition.log.log_end_offset):
            self._propose(partition, (*replica_set.isr, follower.replica_id))

    def leader_failed(self, partition: Partition, reason: str) -> None:
        """Take this broker's failing leader replica offline so that another can lead, if the ISR has one."""

        def resign() -> None:
            if _leads(partition) and len(partition.replica_set.isr) > 1:
                self._replicas.take_offline(partition, reason)

        self._quorum.connector.call_later(0, resign)

    def _is_caught_up(self, follower: FollowerState, log_end_offset: int) -> bool:
        return follower.is_caught_up(log_end_offset, self._now_ms(), self._lag_max_ms)

    def _is_eligible(self, follower: FollowerState) -> bool:
        broker = self._image.brokers.get(follower.replica_id)
        return (
            broker is not None
            and not broker.fenced
            and not broker.in_controlled_shutdown
            and follower.log_end_offset >= 0
            and follower.broker_epoch in (broker.broker_epoch, UNKNOWN_BROKER_EPOCH)
        )

    def check_lag(self) -> None:
        """Propose to remove followers that lag, now and every half of `replica.lag.time.max.ms` (R2)."""
        interval_ms, now_ms = max(1, self._lag_max_ms // 2), self._now_ms()
        self._quorum.connector.call_later(interval_ms, self.check_lag)
        for partition in filter(_leads, self._replicas.partitions):
            replica_set = partition.replica_set
            replica_set.credit_idle(partition.log.log_end_offset, now_ms + interval_ms)
            lagging = partition.out_of_sync_replicas(now_ms, self._lag_max_ms)
            if lagging and not replica_set.proposed:
                self._propose(partition, tuple(one for one in replica_set.isr if one not in lagging))
            elif not replica_set.all_in_sync:
                self._advance(partition)

    def _advance(self, partition: Partition) -> None:
        partition.maybe_advance_high_watermark()
        self._replicas.watermark_moved(partition)

    # AlterPartition

    def _propose(self, partition: Partition, isr: tuple[int, ...]) -> None:
        partition.replica_set.proposed = isr
        epochs = {
            number: follower.broker_epoch for number, follower in partition.replica_set.followers.items()
        }
        self._unsent[partition] = m.AlterPartitionRequestPartitionData(
            partition_index=partition.partition,
            leader_epoch=partition.leader_epoch,
            partition_epoch=partition.partition_epoch,
            new_isr_with_epochs=[
                m.AlterPartitionRequestBrokerState(
                    broker_id=one, broker_epoch=epochs.get(one, self._broker_epoch)
                )
                for one in isr
            ],
        )
        if not self._is_busy:
            self._is_busy = True
            self._quorum.connector.call_later(0, self._send)

    def _send(self) -> None:
        sent = {key: self._unsent.pop(key) for key in list(islice(self._unsent, _PER_REQUEST_MAX))}
        self._is_busy = bool(sent)
        if not sent:
            return
        by_topic = defaultdict(list)
        for partition, proposal in sent.items():
            by_topic[partition.topic_id].append(proposal)
        request = m.AlterPartitionRequest(
            broker_id=self._replicas.local_id,
            broker_epoch=self._broker_epoch,
            topics=[m.AlterPartitionRequestTopicData(topic_id=t, partitions=p) for t, p in by_topic.items()],
        )
        self._quorum.send("isr", request, lambda response: self._received(sent, response))

    def _received(self, sent: Proposals, response: Any) -> None:
        topics = response.topics if response else ()
        results = {(topic.topic_id, one.partition_index): one for topic in topics for one in topic.partitions}
        failures = self.failures
        for partition, proposal in sent.items():
            result = results.get((partition.topic_id, partition.partition))
            code = ErrorCode.REQUEST_TIMED_OUT if result is None else result.error_code
            self.failures += bool(code)
            if not _leads(partition) or partition.partition_epoch != proposal.partition_epoch:
                continue  # newer metadata has superseded the proposal
            if code in _NOT_APPLIED or (
                result and not code and result.partition_epoch == proposal.partition_epoch
            ):
                partition.replica_set.proposed = ()
                self._advance(partition)
            elif code and code not in _SUPERSEDED:
                self._unsent[partition] = proposal
        if self.failures == failures:
            self._send()
        else:
            self._quorum.retry(self._send)

    def _count(self, delta: MetadataDelta) -> None:
        changes: dict[tuple[str, int], list[str]] = defaultdict(list)
        for (topic_id, number), before in delta.partitions_changed.items():
            topic = self._image.topics_by_id[topic_id]
            now = topic.partitions[number]
            if before is not None and now.leader == self._replicas.local_id:
                left, joined = set(before.isr) - set(now.isr), set(now.isr) - set(before.isr)
                self.shrinks += bool(left)
                self.expands += bool(joined)
                for broker_id in left | joined:
                    changes["left" if broker_id in left else "joined", broker_id].append(
                        f"{topic.name}-{number}"
                    )
        for (verb, broker_id), names in changes.items():
            more = f" and {len(names) - 1} more" if names[1:] else ""
            _log.info("broker %d %s the ISR of %s%s", broker_id, verb, names[0], more)


def _leads(partition: Partition) -> bool:
    return partition.is_leader and partition.state is PartitionState.ONLINE
