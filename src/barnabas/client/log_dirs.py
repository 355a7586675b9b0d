"""Describes brokers' log directories and moves replicas between them (KIP-113, KIP-827)."""

from collections.abc import Iterable
from dataclasses import dataclass

from barnabas.base.errors import ErrorCode
from barnabas.client.cluster import Cluster
from barnabas.client.errors import BrokerError
from barnabas.protocol import messages
from barnabas.protocol.api_keys import ApiKey

TopicPartition = tuple[str, int]


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplicaInfo:
    """A replica in a log directory.

    Attributes:
        is_future: it is a copy in progress that will replace the current replica.
        offset_lag: its lag behind the high watermark or, for a future replica, the current replica.
    """

    topic: str
    partition: int
    size_bytes: int
    offset_lag: int
    is_future: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class LogDirInfo:
    """A broker's log directory. `error` is NONE, or why it could not be described."""

    broker: int
    path: str
    error: ErrorCode
    is_cordoned: bool
    total_bytes: int
    usable_bytes: int
    replicas: tuple[ReplicaInfo, ...]


def describe_log_dirs(cluster: Cluster, brokers: Iterable[int] = ()) -> list[LogDirInfo]:
    """Return the log directories of the given brokers, by default of all, or raise BrokerError."""
    found: list[LogDirInfo] = []
    for broker in list(brokers) or cluster.broker_ids():
        response = cluster.request_broker(
            broker, ApiKey.DESCRIBE_LOG_DIRS, messages.DescribeLogDirsRequest(topics=None)
        )
        if response.error_code:
            raise BrokerError(response.error_code, f"log directories of broker {broker}")
        found.extend(_info(broker, one) for one in response.results)
    return found


def _info(broker: int, result: messages.DescribeLogDirsResponseDescribeLogDirsResult) -> LogDirInfo:
    replicas = [
        ReplicaInfo(
            topic=topic.name,
            partition=one.partition_index,
            size_bytes=one.partition_size,
            offset_lag=one.offset_lag,
            is_future=one.is_future_key,
        )
        for topic in result.topics
        for one in topic.partitions
    ]
    return LogDirInfo(
        broker=broker,
        path=result.log_dir,
        error=ErrorCode(result.error_code),
        is_cordoned=result.is_cordoned,
        total_bytes=result.total_bytes,
        usable_bytes=result.usable_bytes,
        replicas=tuple(sorted(replicas, key=lambda one: (one.topic, one.partition, one.is_future))),
    )


def move_replicas(cluster: Cluster, broker: int, path: str, partitions: Iterable[TopicPartition]) -> None:
    """Start moving replicas to another log directory of their broker, without waiting for completion.

    Raises:
        BrokerError: a move was rejected; other replicas may still move.
    """
    topics: dict[str, list[int]] = {}
    for topic, partition in partitions:
        topics.setdefault(topic, []).append(partition)
    wanted = messages.AlterReplicaLogDirsRequestAlterReplicaLogDir(
        path=path,
        topics=[
            messages.AlterReplicaLogDirsRequestAlterReplicaLogDirTopic(name=name, partitions=numbers)
            for name, numbers in topics.items()
        ],
    )
    request = messages.AlterReplicaLogDirsRequest(dirs=[wanted])
    response = cluster.request_broker(broker, ApiKey.ALTER_REPLICA_LOG_DIRS, request)
    for topic in response.results:
        for one in topic.partitions:
            if one.error_code:
                raise BrokerError(
                    one.error_code, f"moving {topic.topic_name}-{one.partition_index} to {path}"
                )
