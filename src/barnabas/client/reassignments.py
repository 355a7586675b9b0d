"""Reassigns partitions (KIP-455), elects leaders (KIP-460) and unregisters brokers."""

from collections.abc import Iterable, Mapping, Sequence
from itertools import batched, groupby
from operator import attrgetter
from typing import Any, Final, NamedTuple

from barnabas.base.errors import ErrorCode
from barnabas.client.cluster import Cluster, PartitionInfo
from barnabas.client.errors import BrokerError
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey

TopicPartition = tuple[str, int]

_PER_REQUEST: Final = 1000
_NOT_ELECTED: Final = (
    ErrorCode.ELECTION_NOT_NEEDED,
    ErrorCode.ELIGIBLE_LEADERS_NOT_AVAILABLE,
    ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE,
)
_NOTHING_TO_MOVE: Final = (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.NO_REASSIGNMENT_IN_PROGRESS)


class Ongoing(NamedTuple):
    """The replicas of a partition before and after its reassignment."""

    original: tuple[int, ...]
    target: tuple[int, ...]

    @classmethod
    def of(cls, replicas: Sequence[int], adding: Sequence[int], removing: Sequence[int]) -> Ongoing:
        original = tuple(one for one in replicas if one not in adding)
        return cls(original, tuple(one for one in replicas if one not in removing))

    @property
    def adding(self) -> list[int]:
        return [one for one in self.target if one not in self.original]


def list_reassignments(cluster: Cluster) -> dict[TopicPartition, Ongoing]:
    def attempt() -> Any:
        # Any broker forwards it. The one that Metadata names as the controller may just have failed.
        response = cluster.request_any(
            ApiKey.LIST_PARTITION_REASSIGNMENTS, m.ListPartitionReassignmentsRequest()
        )
        if response.error_code:
            raise BrokerError(response.error_code, "listing reassignments", response.error_message)
        return response

    return {
        (topic.name, one.partition_index): Ongoing.of(
            one.replicas, one.adding_replicas, one.removing_replicas
        )
        for topic in cluster.retry.run(attempt, cluster.close).topics
        for one in topic.partitions
    }


def reassign(cluster: Cluster, targets: Mapping[TopicPartition, Sequence[int] | None]) -> None:
    """Start reassignments, or cancel those whose target is None. A deleted partition is skipped.

    Raises:
        BrokerError: one was refused. Others may have been accepted.
    """

    def check(response: Any) -> None:
        if response.error_code:
            raise BrokerError(response.error_code, "reassigning partitions", response.error_message)
        for topic in response.responses:
            for one in topic.partitions:
                if one.error_code and one.error_code not in _NOTHING_TO_MOVE:
                    raise BrokerError(
                        one.error_code, f"{topic.name}-{one.partition_index}", one.error_message
                    )

    def entry(key: TopicPartition) -> m.AlterPartitionReassignmentsRequestReassignablePartition:
        replicas = None if (target := targets[key]) is None else list(target)
        return m.AlterPartitionReassignmentsRequestReassignablePartition(
            partition_index=key[1], replicas=replicas
        )

    for keys in batched(sorted(targets), _PER_REQUEST, strict=False):
        topics = [
            m.AlterPartitionReassignmentsRequestReassignableTopic(
                name=name, partitions=list(map(entry, some))
            )
            for name, some in groupby(keys, lambda key: key[0])
        ]
        request = m.AlterPartitionReassignmentsRequest(topics=topics)
        cluster.request_controller(ApiKey.ALTER_PARTITION_REASSIGNMENTS, request, check)


def elect_leaders(cluster: Cluster, partitions: Iterable[PartitionInfo], *, is_unclean: bool = False) -> None:
    """Ask for the preferred leaders, or for any. A partition without such a candidate stays as it is."""

    def check(response: Any) -> None:
        results = (one for topic in response.replica_election_results for one in topic.partition_result)
        for code in (response.error_code, *(one.error_code for one in results)):
            if code and code not in _NOT_ELECTED:
                raise BrokerError(code, "electing leaders")

    for batch in batched(partitions, _PER_REQUEST, strict=False):
        topics = [
            m.ElectLeadersRequestTopicPartitions(topic=topic, partitions=[one.partition for one in some])
            for topic, some in groupby(batch, attrgetter("topic"))
        ]
        request = m.ElectLeadersRequest(election_type=int(is_unclean), topic_partitions=topics)
        cluster.request_controller(ApiKey.ELECT_LEADERS, request, check)


def unregister_broker(cluster: Cluster, broker: int) -> None:
    """Remove a broker's registration, if it has one."""

    def check(response: Any) -> None:
        if response.error_code not in (ErrorCode.NONE, ErrorCode.BROKER_ID_NOT_REGISTERED):
            raise BrokerError(response.error_code, f"broker {broker}", response.error_message)

    cluster.request_controller(ApiKey.UNREGISTER_BROKER, m.UnregisterBrokerRequest(broker_id=broker), check)
