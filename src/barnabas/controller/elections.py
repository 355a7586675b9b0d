"""Leader elections that an administrator requests (KIP-460)."""

# Error messages worded as Apache Kafka's are compared with its recorded responses in tests/golden.

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.controller.partition_changes import Election, PartitionRules
from barnabas.metadata.image import NO_LEADER, PartitionImage, TopicImage
from barnabas.metadata.records import VersionedRecord


@dataclass(frozen=True, slots=True, kw_only=True)
class ElectionResult:
    topic: str
    partition: int
    error: ErrorCode = ErrorCode.NONE
    message: str | None = None


def plan_elections(
    rules: PartitionRules, election_type: int, partitions: Sequence[tuple[str, int]] | None
) -> tuple[list[VersionedRecord], list[ElectionResult]]:
    """Return the metadata records and the per-partition results of a leader election.

    `election_type` is 0 (preferred) or 1 (unclean). `partitions` None means all that need one.
    """
    if partitions is None:
        partitions = [
            one for topic in rules.image.topics.values() for one in needing_election(topic, election_type)
        ]
    records, results = {}, []
    for topic, number in partitions:
        try:
            records[topic, number] = _plan(rules, election_type, topic, number)
            results.append(ElectionResult(topic=topic, partition=number))
        except ApiError as error:
            results.append(
                ElectionResult(topic=topic, partition=number, error=error.code, message=error.message)
            )
    return list(records.values()), results


def needing_election(topic: TopicImage, election_type: int) -> list[tuple[str, int]]:
    return [
        (topic.name, one.partition) for one in topic.partitions.values() if _is_needed(one, election_type)
    ]


def _is_needed(partition: PartitionImage, election_type: int) -> bool:
    if election_type == Election.PREFERRED:
        return partition.leader != partition.replicas[0]
    return partition.leader == NO_LEADER


def _plan(rules: PartitionRules, election_type: int, name: str, number: int) -> VersionedRecord:
    topic = rules.image.topics.get(name)
    if election_type not in (Election.PREFERRED, Election.UNCLEAN):
        raise ApiError(ErrorCode.INVALID_REQUEST, f"Unknown election type {election_type}")
    if topic is None:
        raise ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"No such topic as {name:.255}")
    if number not in topic.partitions:
        raise ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"No such partition as {name}-{number}")
    if not _is_needed(topic.partitions[number], election_type):
        raise ApiError(ErrorCode.ELECTION_NOT_NEEDED, "Leader election not needed for topic partition.")
    records = rules.plan(topic, topic.partitions[number], Election(election_type))
    if records and records[0].message.leader >= 0:
        return records[0]
    if election_type == Election.PREFERRED:
        raise ApiError(
            ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE, "The preferred replica is offline or not in sync."
        )
    raise ApiError(
        ErrorCode.ELIGIBLE_LEADERS_NOT_AVAILABLE, "No replica of this partition can become its leader."
    )
