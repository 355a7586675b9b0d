"""Broker states and replica lag, collected with standard requests that Apache Kafka also supports."""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from barnabas.base.errors import ErrorCode
from barnabas.client.cluster import Cluster, PartitionInfo
from barnabas.client.errors import BrokerError, ClientError, ConnectionLostError
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey

_ANY_REPLICA: Final = -2
"""As the replica id of ListOffsets: followers respond too, with their log end offset."""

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


def describe_cluster(cluster: Cluster, topics: list[str] | None = None) -> ClusterStatus:
    """Return the state of each broker, and the replication state of each partition.

    The brokers are queried one at a time, so the lag of a busy partition is approximate.
    """
    described = cluster.request_any(
        ApiKey.DESCRIBE_CLUSTER, m.DescribeClusterRequest(include_fenced_brokers=True)
    )
    if described.error_code:
        raise BrokerError(described.error_code, "describing the cluster")
    partitions = [one for topic in cluster.topics(topics) for one in topic.partitions]
    brokers, ends = [], {}
    for broker in sorted(described.brokers, key=lambda one: one.broker_id):
        state = "fenced" if broker.is_fenced else "active"
        notice = None
        try:
            if not broker.is_fenced:
                ends.update(_log_end_offsets(cluster, broker.broker_id, partitions))
                if notice := cut_off_notice(cluster, broker.broker_id):
                    state = "cut off"
        except ConnectionLostError:
            cluster.drop(broker.broker_id)
            state = "unreachable"
        brokers.append(
            BrokerStatus(
                id=broker.broker_id,
                host=broker.host,
                port=broker.port,
                rack=broker.rack,
                state=state,
                notice=notice,
            )
        )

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
    return ClusterStatus(cluster_id=described.cluster_id, brokers=brokers, partitions=statuses)


def cut_off_notice(cluster: Cluster, node: int | None = None) -> str | None:
    """Return a broker's warning that it is cut off from the controller; None if it gives none.

    Without `node`, ask the broker that supplies the metadata.
    """
    request = m.DescribeClusterRequest(include_fenced_brokers=True)
    try:
        if node is None:
            response = cluster.request_any(ApiKey.DESCRIBE_CLUSTER, request)
        else:
            response = cluster.connection(node).request(ApiKey.DESCRIBE_CLUSTER, request)
    except ClientError:
        if node is not None:
            cluster.drop(node)
        return None
    return None if response.error_code else response.error_message or None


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
