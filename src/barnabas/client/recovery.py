"""Finds partitions that need an operator after data loss, and recovers each from one replica's log.

Logs are compared by their leader epochs, as a follower compares its log with the leader's. Every step is
derived from the state of the cluster, so a recovery that was interrupted can be run again (ADR 16).
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass
from itertools import combinations
from typing import Any, Final

from barnabas.base.errors import ErrorCode
from barnabas.base.limits import CONFIG_CHANGES_MAX
from barnabas.client import configs
from barnabas.client.cluster import Cluster, PartitionInfo
from barnabas.client.errors import BrokerError, ClientError
from barnabas.client.reassignments import elect_leaders
from barnabas.client.replication import PartitionStatus, describe_cluster
from barnabas.metadata.image import ConfigResourceType
from barnabas.metadata.recovery_configs import ACCEPTED_LOSS, CHOSEN_REPLICA, AcceptedLoss, config_name
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey

_BEYOND_ANY_LOG: Final = 2**62
_OFFLINE_WAIT_STEPS_MAX: Final = 20
"""A replica that is still online after this many steps is assumed to be unable to take itself offline."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Choice:
    """The option of keeping one replica's log, with what the other running replicas would then discard.

    Attributes:
        discards: the number of offsets, each counted once however many replicas have it.
        discards_committed: how many of them a replica knows to be committed.
    """

    broker: int
    end_offset: int
    discards: int
    discards_committed: int


@dataclass(frozen=True, slots=True, kw_only=True)
class StuckPartition:
    """A partition that has no leader, or whose leader lacks committed records that a follower has.

    Attributes:
        choices: the logs that could be kept, least loss first.
        unavailable: the replicas whose log cannot be examined.
    """

    topic: str
    partition: int
    leader: int
    choices: list[Choice]
    unavailable: list[int]


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplicaLog:
    start_offset: int
    high_watermark: int
    end_offset: int


def rank_choices(
    logs: Mapping[int, ReplicaLog], shared: Mapping[frozenset[int], int], leader: int
) -> list[Choice]:
    """Return the cost of keeping each log, sorted by committed records lost, then by all records lost.

    Args:
        shared: for each pair of replicas, the offset below which their logs are the same.
    """

    def discarded(kept: int, end_of: Callable[[ReplicaLog], int]) -> int:
        counted, total = {kept: logs[kept].end_offset}, 0
        for broker in sorted(logs.keys() - {kept}):
            known = (min(end, shared[frozenset((broker, other))]) for other, end in counted.items())
            total += max(0, end_of(logs[broker]) - max(logs[broker].start_offset, *known))
            counted[broker] = end_of(logs[broker])
        return total

    choices = [
        Choice(
            broker=broker,
            end_offset=log.end_offset,
            discards=discarded(broker, lambda one: one.end_offset),
            discards_committed=discarded(broker, lambda one: one.high_watermark),
        )
        for broker, log in logs.items()
    ]
    return sorted(choices, key=lambda one: (one.discards_committed, one.discards, one.broker != leader))


class _Logs:
    """Queries the logs of one partition's replicas. Methods raise ClientError."""

    def __init__(self, cluster: Cluster, status: PartitionStatus) -> None:
        self._cluster = cluster
        self._ends = status.log_ends
        self.info: PartitionInfo = cluster.topic(status.topic).partitions[status.partition]

    def describe(self, broker: int) -> ReplicaLog:
        epoch, end_offset = self._ends[broker]
        if (found := self._epoch_end(broker, epoch)) is None:
            return ReplicaLog(start_offset=end_offset, high_watermark=end_offset, end_offset=end_offset)
        return ReplicaLog(
            start_offset=found.log_start_offset,
            high_watermark=found.high_watermark,
            end_offset=max(end_offset, found.diverging_epoch.end_offset),
        )

    def shared_end(self, brokers: Collection[int]) -> int:
        """Return the offset below which the logs are the same: the lower end of their last common epoch."""
        epoch = min(self._ends[one][0] for one in brokers)
        while all(found := [self._epoch_end(one, epoch) for one in brokers]):
            epochs = {one.diverging_epoch.epoch for one in found}
            if len(epochs) == 1:
                return int(min(one.diverging_epoch.end_offset for one in found))
            epoch = min(epochs)
        return 0

    def consent(self) -> AcceptedLoss:
        """Return the AcceptedLoss that lets followers discard the records that the current leader lacks."""
        info = self.info
        found = self._epoch_end(info.leader, info.leader_epoch - 1)
        end_offset = found.diverging_epoch.end_offset if found else 0
        return AcceptedLoss(leader_epoch=info.leader_epoch, end_offset=end_offset, replicas=info.replicas)

    def _epoch_end(self, broker: int, epoch: int) -> Any:
        """Ask a replica where its latest leader epoch up to `epoch` ends; None if it has no such epoch.

        Returns a Fetch partition result, with the end in `diverging_epoch`. Fetch is used because followers
        do not serve OffsetForLeaderEpoch.
        """
        info = self.info
        for tried in range(epoch, -1, -1):  # an epoch above the replica's last is out of range
            partition = m.FetchRequestFetchPartition(
                partition=info.partition,
                current_leader_epoch=info.leader_epoch,
                fetch_offset=_BEYOND_ANY_LOG,
                last_fetched_epoch=tried,
            )
            topic = m.FetchRequestFetchTopic(topic=info.topic, topic_id=info.topic_id, partitions=[partition])
            response = self._cluster.request_broker(broker, ApiKey.FETCH, m.FetchRequest(topics=[topic]))
            code = response.error_code or response.responses[0].partitions[0].error_code
            if not code:
                return response.responses[0].partitions[0]
            if code != ErrorCode.OFFSET_OUT_OF_RANGE:
                raise BrokerError(code, f"{info.topic}-{info.partition} on broker {broker}")
        return None


class Recovery:
    """Recovers stuck partitions by keeping one replica's log. Retry a method after a retriable ClientError.

    Args:
        topics, partitions: empty for all.
        keep: the broker whose log is kept; None for the one that loses least.
        without: brokers that are not waited for. They later discard what a kept log lacks.

    Attributes:
        incomplete: set by `survey`: partitions without a leader, or with an awaited replica that is outside
            the ISR, has a problem or did not respond. The ISR learns of those only later.
    """

    def __init__(
        self,
        cluster: Cluster,
        *,
        topics: Collection[str] = (),
        partitions: Collection[int] = (),
        keep: int | None = None,
        without: Collection[int] = (),
    ) -> None:
        self.incomplete: list[PartitionStatus] = []
        self._cluster = cluster
        self._topics = sorted(topics) or None
        self._partitions = partitions
        self._keep = keep
        self._without = set(without)
        self._waited: Counter[tuple[str, int, int]] = Counter()
        self._handing_over: dict[tuple[str, int], PartitionInfo] = {}
        self._stopping: dict[tuple[str, int], set[int]] = {}

    def survey(self) -> list[StuckPartition]:
        """Return the partitions that need recovery, and set `incomplete`. Changes nothing in the cluster."""
        for one in self.incomplete:
            self._cluster.forget_topic(one.topic)  # it may have been deleted
        selected = [
            one
            for one in describe_cluster(self._cluster, self._topics).partitions
            if not self._partitions or one.partition in self._partitions
        ]
        if unknown := set(self._partitions).difference(one.partition for one in selected):
            raise ClientError(f"there is no partition {min(unknown)}")
        self.incomplete = [one for one in selected if not self._is_in_sync(one)]
        return list(filter(None, map(self._examine, self.incomplete)))

    def _is_in_sync(self, status: PartitionStatus) -> bool:
        healthy = (status.log_ends.keys() - status.problems.keys()) & set(status.isr)
        return healthy >= {status.leader, *set(status.replicas) - self._without}

    def _examine(self, status: PartitionStatus) -> StuckPartition | None:
        leader = status.leader
        stuck = [one for one, problem in status.problems.items() if problem == "stuck"]
        if leader >= 0 and not (stuck and leader in status.log_ends):
            return None
        replica_logs = _Logs(self._cluster, status)
        logs = {broker: replica_logs.describe(broker) for broker in status.log_ends}
        shared = {frozenset(pair): replica_logs.shared_end(pair) for pair in combinations(logs, 2)}
        if leader >= 0 and not any(
            max(logs[one].start_offset, shared[frozenset((one, leader))]) < logs[one].high_watermark
            for one in stuck
        ):
            return None  # stuck for another reason
        return StuckPartition(
            topic=status.topic,
            partition=status.partition,
            leader=leader,
            choices=rank_choices(logs, shared, leader),
            unavailable=[one for one in status.replicas if one not in logs],
        )

    def choice(self, stuck: StuckPartition) -> Choice | None:
        """Return the replica whose log to keep; None if none qualifies or a needed replica is unavailable."""
        stopping = self._stopping.get((stuck.topic, stuck.partition), ())
        if set(stuck.unavailable).difference(self._without, stopping):
            return None
        return next((one for one in stuck.choices if self._keep in (None, one.broker)), None)

    def step(self) -> list[str]:
        """Take the next recovery step for each stuck partition; return messages for the operator."""
        stuck = {(one.topic, one.partition): one for one in self.survey()}
        self._stopping = {name: brokers for name, brokers in self._stopping.items() if name in stuck}
        notices, decisions, elections = [], {}, []
        for status in self.incomplete:
            one = stuck.get((status.topic, status.partition))
            if one is None or (kept := self.choice(one)) is None:
                continue
            notices.append(f"{one.topic}-{one.partition}: keeping the log of broker {kept.broker}")
            logs = _Logs(self._cluster, status)
            info, key = logs.info, (logs.info.topic_id, one.partition)
            if info.leader == kept.broker:
                decisions[config_name(ACCEPTED_LOSS, key)] = str(logs.consent())
                continue
            decisions[config_name(CHOSEN_REPLICA, key)] = str(kept.broker)
            self._handing_over.setdefault((one.topic, one.partition), info)
            if rivals := set(info.replicas) - {kept.broker, *info.offline}:
                notices += self._wait_for(rivals, one, kept.broker)
            else:
                elections.append(info)
        _store(self._cluster, decisions)
        if elections:
            elect_leaders(self._cluster, elections, is_unclean=True)
        return notices if self._stopping else [*notices, *self._obstacles(stuck)]

    def withdraw(self) -> list[str]:
        """Cancel an unfinished recovery: delete the stored replica choices, and request leader elections.

        Returns the partitions that lost their leader in the recovery and had none before these elections.
        """
        handovers = self._handing_over.values()
        keys = ((one.topic_id, one.partition) for one in handovers)
        _store(self._cluster, {config_name(CHOSEN_REPLICA, key): None for key in keys})
        had_leader = {(one.topic, one.partition) for one in handovers if one.leader >= 0}
        topics = self._cluster.topics(sorted({topic for topic, _ in had_leader}))
        offline = [
            one
            for topic in topics
            for one in topic.partitions
            if (one.topic, one.partition) in had_leader and one.leader < 0
        ]
        if offline:  # the controller does not elect a replica by itself when its directory returns
            elect_leaders(self._cluster, offline)
        return [f"{one.topic}-{one.partition}" for one in offline]

    def _wait_for(self, rivals: set[int], stuck: StuckPartition, kept: int) -> Iterator[str]:
        """Count a step of waiting for `rivals` to go offline; after too many, yield advice to stop them.

        The advice covers one set of brokers at a time, because another partition may need them.
        """
        name = stuck.topic, stuck.partition
        self._waited[*name, kept] += 1
        if self._waited[*name, kept] > _OFFLINE_WAIT_STEPS_MAX and all(
            rivals <= brokers for brokers in self._stopping.values()
        ):
            self._stopping.setdefault(name, set()).update(rivals)
            for broker in sorted(rivals):
                yield (
                    f"stop broker {broker}: the controller could elect it instead of the kept log, and "
                    "Apache Kafka and earlier releases of Barnabas cannot give up a single partition"
                )

    def _obstacles(self, stuck: Mapping[tuple[str, int], StuckPartition]) -> Iterator[str]:
        for status in self.incomplete:
            name, one = f"{status.topic}-{status.partition}", stuck.get((status.topic, status.partition))
            for broker in sorted(set(status.replicas) - status.log_ends.keys() - self._without):
                verb = "restart" if broker in status.problems else "start"
                yield f"{verb} broker {broker}, or run again with --without {broker} if its data is gone"
            if one is not None and self.choice(one) is None and not set(one.unavailable) - self._without:
                kept = "no replica is running" if self._keep is None else f"broker {self._keep} has no log"
                yield f"{name} cannot be recovered: {kept}"


def _store(cluster: Cluster, decisions: Mapping[str, str | None]) -> None:
    changes = [
        configs.Alteration(
            operation=configs.Operation.SET if value else configs.Operation.DELETE, name=name, value=value
        )
        for name, value in decisions.items()
    ]
    all_brokers = configs.Resource(kind=ConfigResourceType.BROKER, name="")
    for start in range(0, len(changes), CONFIG_CHANGES_MAX):
        configs.alter(cluster, all_brokers, changes[start : start + CONFIG_CHANGES_MAX])
