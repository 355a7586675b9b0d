"""Creates and deletes topics, adds partitions, and lists offsets and permissions."""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any

from barnabas.client.cluster import Cluster, PartitionInfo
from barnabas.client.errors import BrokerError, ConnectionLostError, topic_error
from barnabas.protocol import messages
from barnabas.protocol.api_keys import ApiKey
from barnabas.security.resources import Operation

LATEST = -1
EARLIEST = -2
EARLIEST_LOCAL = -4
LATEST_TIERED = -5
MAX_TIMESTAMP = -3

_EXTRA_WAIT_S = 5.0
_DELETE_BY_STATE = 6


def create_topic(
    cluster: Cluster,
    name: str,
    *,
    partitions: int = -1,
    replication_factor: int = -1,
    configs: Mapping[str, str] | None = None,
    validate_only: bool = False,
) -> None:
    """Create a topic (KIP-464: -1 takes the broker's default).

    Raises:
        BrokerError: TOPIC_ALREADY_EXISTS, INVALID_PARTITIONS, INVALID_CONFIG ...
    """
    request = messages.CreateTopicsRequest(
        topics=[
            messages.CreateTopicsRequestCreatableTopic(
                name=name,
                num_partitions=partitions,
                replication_factor=replication_factor,
                configs=[
                    messages.CreateTopicsRequestCreatableTopicConfig(name=key, value=value)
                    for key, value in (configs or {}).items()
                ],
            )
        ],
        timeout_ms=int(cluster.timeout_s * 1000),
        validate_only=validate_only,
    )
    cluster.request_controller(ApiKey.CREATE_TOPICS, request, _check_created, _EXTRA_WAIT_S)


def _check_created(response: Any) -> None:
    for result in response.topics:
        if result.error_code:
            raise BrokerError(result.error_code, f"topic {result.name}", result.error_message)


def delete_topic(cluster: Cluster, name: str) -> None:
    """Delete a topic.

    Raises:
        BrokerError: UNKNOWN_TOPIC_OR_PARTITION, TOPIC_DELETION_DISABLED ...
    """

    def check(response: Any) -> None:
        for result in response.responses:
            if result.error_code:
                raise topic_error(result.error_code, name, result.error_message)

    by_state = cluster.connection(cluster.controller()).version_of(ApiKey.DELETE_TOPICS) >= _DELETE_BY_STATE
    request = messages.DeleteTopicsRequest(timeout_ms=int(cluster.timeout_s * 1000))
    if by_state:
        request.topics = [messages.DeleteTopicsRequestDeleteTopicState(name=name)]
    else:
        request.topic_names = [name]
    cluster.request_controller(ApiKey.DELETE_TOPICS, request, check, _EXTRA_WAIT_S)
    cluster.forget_topic(name)


def create_partitions(cluster: Cluster, name: str, count: int, *, validate_only: bool = False) -> None:
    """Increase a topic's partition count to `count` (KIP-195).

    Raises:
        BrokerError: INVALID_PARTITIONS when it has as many or more, UNKNOWN_TOPIC_OR_PARTITION ...
    """

    def check(response: Any) -> None:
        for result in response.results:
            if result.error_code:
                raise topic_error(result.error_code, name, result.error_message)

    request = messages.CreatePartitionsRequest(
        topics=[
            messages.CreatePartitionsRequestCreatePartitionsTopic(name=name, count=count, assignments=None)
        ],
        timeout_ms=int(cluster.timeout_s * 1000),
        validate_only=validate_only,
    )
    cluster.request_controller(ApiKey.CREATE_PARTITIONS, request, check, _EXTRA_WAIT_S)
    cluster.forget_topic(name)


def permitted_topics(cluster: Cluster, names: Iterable[str], operation: Operation) -> set[str]:
    """Return those of the topics that exist and on which the user may perform `operation` (KIP-430)."""
    request = messages.MetadataRequest(
        topics=[messages.MetadataRequestMetadataRequestTopic(name=name) for name in names],
        allow_auto_topic_creation=False,
        include_topic_authorized_operations=True,
    )
    topics = cluster.request_any(ApiKey.METADATA, request).topics
    return {
        one.name for one in topics if not one.error_code and one.topic_authorized_operations & 1 << operation
    }


def list_offsets(
    cluster: Cluster,
    topic: str,
    partitions: Iterable[int],
    timestamp: int,
    *,
    read_committed: bool = False,
) -> dict[int, int]:
    """Return each partition's first offset at or after a timestamp; -1 if there is none.

    Args:
        timestamp: epoch milliseconds, or a special value such as LATEST or EARLIEST.
    """
    left = set(partitions)
    found: dict[int, int] = {}

    def attempt() -> None:
        by_leader: dict[int, list[int]] = {}
        for partition in sorted(left):
            by_leader.setdefault(cluster.leader_of(topic, partition).leader, []).append(partition)
        for leader, led in by_leader.items():
            offsets = _offsets_from(cluster, leader, topic, led, timestamp, read_committed=read_committed)
            found.update(offsets)
            left.difference_update(offsets)

    cluster.retry.run(attempt, lambda: cluster.forget_topic(topic))
    return found


def offsets_at(
    cluster: Cluster, partitions: Iterable[PartitionInfo], timestamp: int = LATEST, *, committed: bool = False
) -> dict[tuple[str, int], int]:
    """Return each partition's offset for a timestamp, omitting those that fail. One request per leader."""
    wanted: dict[int, dict[str, list[messages.ListOffsetsRequestListOffsetsPartition]]] = defaultdict(dict)
    for one in partitions:
        entry = messages.ListOffsetsRequestListOffsetsPartition(
            partition_index=one.partition, timestamp=timestamp
        )
        wanted[one.leader].setdefault(one.topic, []).append(entry)
    found: dict[tuple[str, int], int] = {}
    for leader, topics in wanted.items():
        request = messages.ListOffsetsRequest(
            replica_id=-1, isolation_level=int(committed), timeout_ms=10_000
        )
        request.topics = [
            messages.ListOffsetsRequestListOffsetsTopic(name=name, partitions=topics[name]) for name in topics
        ]
        with suppress(ConnectionLostError):
            for topic in cluster.request_broker(leader, ApiKey.LIST_OFFSETS, request).topics:
                found |= {
                    (topic.name, one.partition_index): one.offset
                    for one in topic.partitions
                    if not one.error_code
                }
    return found


def _offsets_from(
    cluster: Cluster, leader: int, topic: str, partitions: list[int], timestamp: int, *, read_committed: bool
) -> dict[int, int]:
    request = messages.ListOffsetsRequest(
        replica_id=-1,
        isolation_level=int(read_committed),
        topics=[
            messages.ListOffsetsRequestListOffsetsTopic(
                name=topic,
                partitions=[
                    messages.ListOffsetsRequestListOffsetsPartition(
                        partition_index=partition, timestamp=timestamp
                    )
                    for partition in partitions
                ],
            )
        ],
        timeout_ms=int(cluster.timeout_s * 1000),
    )
    response = cluster.request_broker(leader, ApiKey.LIST_OFFSETS, request)
    results = response.topics[0].partitions
    for result in results:
        if result.error_code:
            raise BrokerError(result.error_code, f"{topic}-{result.partition_index}")
    return {result.partition_index: result.offset for result in results}
