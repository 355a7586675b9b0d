"""Broker states and replica lag, collected with standard requests that Apache Kafka also supports."""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final, NamedTuple

from barnabas.base.errors import ErrorCode
from barnabas.client.cluster import Cluster, PartitionInfo
from barnabas.client.errors import BrokerError, ClientError, ConnectionLostError
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey

_ANY_REPLICA: Final = -2
"""As the replica id of ListOffsets: followers respond too, with their log end offset."""

_VOTER_SILENCE_MS_MAX: Final = 2_000
"""Apache Kafka's default for controller.quorum.fetch.timeout.ms. A voter fetches four times as often."""

_PROBLEMS: Final[dict[int, str]] = {
    ErrorCode.KAFKA_STORAGE_ERROR: "offline",
    ErrorCode.REPLICA_NOT_AVAILABLE: "stuck",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class BrokerStatus:
    """A broker's address and `state`: active, fenced, unreachable (not fenced yet) or cut off.

    A broker that is cut off from the controller gives the details in `notice`.
    """

    id: int
    host: str
    port: int
    rack: str | None
    state: str
    notice: str | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class PartitionStatus:
    """A partition's leader, replicas and replication state.

    Attributes:
        lag: the records each follower lacks; None if it or the leader did not respond.
        problems: replica -> "offline" (storage error) or "stuck" (a follower that cannot replicate).
        log_ends: the leader epoch and log end offset of each replica that responded.
    """

    topic: str
    partition: int
    leader: int
    replicas: tuple[int, ...]
    isr: tuple[int, ...]
    lag: dict[int, int | None]
    problems: dict[int, str] = field(default_factory=dict)
    log_ends: dict[int, tuple[int, int]] = field(default_factory=dict)


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterStatus:
    cluster_id: str
    brokers: list[BrokerStatus]
    partitions: list[PartitionStatus]


class Quorum(NamedTuple):
    """The voters among the controllers. Without a leader, none is known."""

    leader: int = -1
    voters: tuple[int, ...] = ()
    down: tuple[int, ...] = ()

    @classmethod
    def of(cls, response: Any) -> Quorum | None:
        """Return what the response to `describe_quorum` shows; None if the user may not see it."""
        if response.error_code == ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
            return None
        if response.error_code or (partition := response.topics[0].partitions[0]).error_code:
            return cls()
        times = {one.replica_id: one.last_caught_up_timestamp for one in partition.current_voters}
        now_ms = times.get(partition.leader_id, -1)  # by the leader's own clock
        down = (voter for voter, at_ms in times.items() if now_ms - at_ms > _VOTER_SILENCE_MS_MAX)
        return cls(partition.leader_id, tuple(sorted(times)), tuple(sorted(down)))

    @property
    def spare(self) -> int:
        """How many more voters can stop while a majority remains."""
        return len(self.voters) - len(self.down) - (len(self.voters) // 2 + 1)


def describe_quorum() -> m.DescribeQuorumRequest:
    partitions = [m.DescribeQuorumRequestPartitionData(partition_index=0)]
    topic = m.DescribeQuorumRequestTopicData(topic_name="__cluster_metadata", partitions=partitions)
    return m.DescribeQuorumRequest(topics=[topic])


def broker_statuses(cluster: Cluster) -> tuple[str, list[BrokerStatus]]:
    """Return the cluster id and the state of each broker. A frozen broker delays this by a few seconds."""
    request = m.DescribeClusterRequest(include_fenced_brokers=True)
    described = cluster.request_any(ApiKey.DESCRIBE_CLUSTER, request)
    if described.error_code:
        raise BrokerError(described.error_code, "describing the cluster")
    cluster.broker_ids()
    brokers = []
    for one in sorted(described.brokers, key=lambda one: one.broker_id):
        state, notice = "fenced", None
        if not one.is_fenced:
            try:
                with cluster.impatient() as quick:
                    notice = _notice_in(quick.request_broker(one.broker_id, ApiKey.DESCRIBE_CLUSTER, request))
                state = "cut off" if notice else "active"
            except ConnectionLostError:
                state = "unreachable"
        brokers.append(
            BrokerStatus(
                id=one.broker_id, host=one.host, port=one.port, rack=one.rack, state=state, notice=notice
            )
        )
    return described.cluster_id, brokers


def describe_cluster(cluster: Cluster, topics: list[str] | None = None) -> ClusterStatus:
    """Return the state of each broker, and the replication state of each partition.

    The brokers are queried one at a time, so the lag of a busy partition is approximate.
    """
    cluster_id, brokers = broker_statuses(cluster)
    partitions = [one for topic in cluster.topics(topics) for one in topic.partitions]
    ends = {}
    for at, broker in enumerate(brokers):
        try:
            if broker.state in ("active", "cut off"):
                ends.update(_log_end_offsets(cluster, broker.id, partitions))
        except ConnectionLostError:
            cluster.drop(broker.id)
            brokers[at] = replace(broker, state="unreachable")

    def lag(one: PartitionInfo, replica: int) -> int | None:
        leader_end, replica_end = (
            ends.get((node, one.topic, one.partition)) for node in (one.leader, replica)
        )
        if leader_end is None or replica_end is None or min(leader_end.offset, replica_end.offset) < 0:
            return None
        return max(0, int(leader_end.offset - replica_end.offset))

    def problems(one: PartitionInfo) -> dict[int, str]:
        found = {replica: ends.get((replica, one.topic, one.partition)) for replica in one.replicas}
        return {
            node: _PROBLEMS[end.error_code]
            for node, end in found.items()
            if end and end.error_code in _PROBLEMS
        }

    statuses = [
        PartitionStatus(
            topic=one.topic,
            partition=one.partition,
            leader=one.leader,
            replicas=one.replicas,
            isr=one.isr,
            lag={replica: lag(one, replica) for replica in one.replicas if replica != one.leader},
            problems=problems(one),
            log_ends={
                replica: (end.leader_epoch, end.offset)
                for replica in one.replicas
                if (end := ends.get((replica, one.topic, one.partition))) and end.offset >= 0
            },
        )
        for one in partitions
    ]
    return ClusterStatus(cluster_id=cluster_id, brokers=brokers, partitions=statuses)


def cut_off_notice(cluster: Cluster) -> str | None:
    """Return the warning of the broker that supplies the metadata, if it is cut off from the controller."""
    request = m.DescribeClusterRequest(include_fenced_brokers=True)
    try:
        return _notice_in(cluster.request_any(ApiKey.DESCRIBE_CLUSTER, request))
    except ClientError:
        return None


def _notice_in(described: Any) -> str | None:
    return None if described.error_code else described.error_message or None


def _log_end_offsets(
    cluster: Cluster, node: int, partitions: Sequence[PartitionInfo]
) -> dict[tuple[int, str, int], Any]:
    hosted = defaultdict(list)
    for one in partitions:
        if node in one.replicas:
            hosted[one.topic].append(
                m.ListOffsetsRequestListOffsetsPartition(partition_index=one.partition, timestamp=-1)
            )
    topics = [
        m.ListOffsetsRequestListOffsetsTopic(name=name, partitions=some) for name, some in hosted.items()
    ]
    response = cluster.connection(node).request(
        ApiKey.LIST_OFFSETS, m.ListOffsetsRequest(replica_id=_ANY_REPLICA, topics=topics)
    )
    return {
        (node, topic.name, one.partition_index): one for topic in response.topics for one in topic.partitions
    }
