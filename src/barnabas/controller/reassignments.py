"""Starts and cancels partition reassignments (KIP-455). One completes when its new replicas are in sync."""

# Error messages worded as Apache Kafka's are compared with its recorded responses in tests/golden.

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.config.definitions import BrokerConfigs
from barnabas.controller.partition_changes import Election, PartitionRules, without
from barnabas.controller.placement import Placement
from barnabas.controller.topic_changes import validate_assignment
from barnabas.metadata.image import MetadataImage, PartitionImage, TopicImage
from barnabas.metadata.records import VersionedRecord


@dataclass(frozen=True, slots=True, kw_only=True)
class Reassignment:
    """A partition and its target replicas; None cancels the reassignment in progress."""

    topic: str
    partition: int
    replicas: Sequence[int] | None


@dataclass(frozen=True, slots=True, kw_only=True)
class ReassignmentResult:
    topic: str
    partition: int
    error: ErrorCode = ErrorCode.NONE
    message: str | None = None


def plan_reassignments(
    wanted: Sequence[Reassignment],
    *,
    image: MetadataImage,
    placement: Placement,
    may_change_factor: bool,
    defaults: BrokerConfigs,
) -> tuple[list[VersionedRecord], list[ReassignmentResult]]:
    """Return the records that reassign partitions, and a result for each.

    `may_change_factor` allows a new replication factor (KIP-860).
    """
    rules = PartitionRules(image, defaults)
    planned: dict[tuple[str, int], list[VersionedRecord]] = {}  # the last one for a partition wins
    results = []
    for one in wanted:
        try:
            planned[one.topic, one.partition] = _plan(one, rules, placement, may_change_factor)
        except ApiError as error:
            result = ReassignmentResult(
                topic=one.topic, partition=one.partition, error=error.code, message=error.message
            )
        else:
            result = ReassignmentResult(topic=one.topic, partition=one.partition)
        results.append(result)
    return [record for records in planned.values() for record in records], results


def _plan(
    wanted: Reassignment, rules: PartitionRules, placement: Placement, may_change_factor: bool
) -> list[VersionedRecord]:
    topic = rules.image.topics.get(wanted.topic)
    if topic is None:
        raise ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"Unable to find a topic named {wanted.topic}.")
    partition = topic.partitions.get(wanted.partition)
    if partition is None:
        raise ApiError(
            ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
            f"Unable to find partition {wanted.topic}:{wanted.partition}.",
        )
    if wanted.replicas is None:
        return _cancel(topic, partition, rules)
    validate_assignment(wanted.replicas, placement, partition.replicas)
    before, after = len(partition.replicas) - len(partition.removing_replicas), len(wanted.replicas)
    if before != after and not may_change_factor:
        raise ApiError(
            ErrorCode.INVALID_REPLICATION_FACTOR,
            f"The request forbids changing the replication factor, here from {before} to {after}.",
        )
    removing = without(sorted(partition.replicas), wanted.replicas)
    replicas = (*wanted.replicas, *removing)
    # A replica that an unfinished reassignment added must still catch up.
    adding = without(sorted(wanted.replicas), without(partition.replicas, partition.adding_replicas))
    return rules.plan(
        topic,
        replace(partition, replicas=replicas, adding_replicas=adding, removing_replicas=removing),
        Election.CLEAN,
    )


def _cancel(topic: TopicImage, partition: PartitionImage, rules: PartitionRules) -> list[VersionedRecord]:
    adding = partition.adding_replicas
    if not adding and not partition.removing_replicas:
        raise ApiError(ErrorCode.NO_REASSIGNMENT_IN_PROGRESS)
    replicas, isr = without(partition.replicas, adding), without(partition.isr, adding)
    if not isr and not rules.allows_unclean(topic):
        raise ApiError(
            ErrorCode.INVALID_REPLICA_ASSIGNMENT,
            f"The reassignment of {topic.name}-{partition.partition} cannot be cancelled: no "
            "original replica is in sync, so that needs an unclean election.",
        )
    return rules.plan(
        topic, replace(partition, replicas=replicas, isr=isr, adding_replicas=(), removing_replicas=())
    )
