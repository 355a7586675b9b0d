"""Validates and plans CreateTopics, CreatePartitions and DeleteTopics, without side effects.

The checks, their order and most messages are Apache Kafka's; tests/golden compares them with its responses.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final

from barnabas.base import limits
from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.uuids import NULL_UUID
from barnabas.config.definitions import BrokerConfigs, ConfigEntry, describe_topic
from barnabas.controller.config_changes import validate_topic_configs
from barnabas.controller.history import history_of
from barnabas.controller.placement import Placement
from barnabas.metadata.image import (
    ConfigResourceType,
    MetadataImage,
    PartitionImage,
    TopicImage,
)
from barnabas.metadata.records import VersionedRecord, encode_record
from barnabas.metadata.snapshot_records import partition_record, partition_record_version
from barnabas.metadata.topic_names import collision_form, validate_topic_name
from barnabas.protocol import messages

PARTITIONS_PER_REQUEST_MAX: Final = limits.PARTITIONS_PER_REQUEST_MAX
RECORDS_PER_REQUEST_MAX: Final = 10_000
"""The most records that one request may write, since they are committed as one unit."""

METADATA_TOPIC: Final = "__cluster_metadata"


@dataclass(frozen=True, slots=True, kw_only=True)
class Requester:
    """The client on whose behalf a broker sends a request to the controller."""

    principal: str
    host: str
    client_id: str | None = None
    is_token_authenticated: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class TopicCreation:
    """A topic to create.

    Args:
        num_partitions, replication_factor: -1 takes the broker's default.
        assignments: partition -> brokers; empty leaves the placement to the controller.
        configs: a null value is refused.
        requester: a remote controller authorizes this client instead of the broker.
    """

    name: str
    num_partitions: int = -1
    replication_factor: int = -1
    assignments: Mapping[int, Sequence[int]] = field(default_factory=dict)
    configs: Mapping[str, str | None] = field(default_factory=dict)
    requester: Requester | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class TopicCreationResult:
    """The result for one topic. On success it describes the topic, even with validate_only."""

    name: str
    error: ErrorCode = ErrorCode.NONE
    message: str | None = None
    topic_id: bytes = NULL_UUID
    num_partitions: int = -1
    replication_factor: int = -1
    configs: tuple[ConfigEntry, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class TopicDeletionResult:
    name: str | None
    topic_id: bytes
    error: ErrorCode = ErrorCode.NONE
    message: str | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class PartitionsCreation:
    """A topic to grow to `count` partitions, optionally with the new ones' replicas."""

    name: str
    count: int
    assignments: Sequence[Sequence[int]] | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class NamedResult:
    """The CreatePartitions result for one topic."""

    name: str
    error: ErrorCode = ErrorCode.NONE
    message: str | None = None


def refuse_all(creations: Sequence[TopicCreation], why: str) -> list[TopicCreationResult]:
    """Return a POLICY_VIOLATION result for every topic."""
    return [
        TopicCreationResult(name=creation.name, error=ErrorCode.POLICY_VIOLATION, message=why)
        for creation in creations
    ]


class NewTopicConfigs:
    """Caches the effective configs of one request's topics, per distinct set of overrides.

    A request may create thousands of topics, and the response lists about forty configs for each.
    """

    __slots__ = ("_described", "brokers")

    def __init__(self, brokers: BrokerConfigs) -> None:
        self.brokers = brokers
        self._described: dict[frozenset[tuple[str, str]], tuple[ConfigEntry, ...]] = {}

    def described(self, overrides: Mapping[str, str]) -> tuple[ConfigEntry, ...]:
        """Return every config of a topic with these overrides."""
        same = frozenset(overrides.items())
        known = self._described.get(same)
        if known is None:
            known = self._described[same] = tuple(describe_topic(overrides, self.brokers, is_new=True))
        return known


def plan_topic(
    creation: TopicCreation,
    *,
    image: MetadataImage,
    effective: NewTopicConfigs,
    placement: Placement,
    topic_id: bytes,
    collisions: Mapping[str, str],
) -> tuple[list[VersionedRecord], TopicCreationResult]:
    """Return the records that create a topic, and its result.

    Args:
        collisions: existing topic names, keyed by the name with dots replaced by underscores.
    Raises:
        ApiError: the topic cannot be created.
    """
    if creation.name == METADATA_TOPIC:
        raise ApiError(
            ErrorCode.INVALID_REQUEST, f"Creation of internal topic {METADATA_TOPIC} is prohibited."
        )
    validate_topic_name(creation.name)
    if creation.name in image.topics:
        raise ApiError(ErrorCode.TOPIC_ALREADY_EXISTS, f"Topic '{creation.name}' already exists.")
    other = collisions.get(collision_form(creation.name))
    if other is not None:
        raise ApiError(
            ErrorCode.INVALID_TOPIC_EXCEPTION,
            f"Topic '{creation.name}' collides with existing topic: {other}",
        )
    brokers = effective.brokers
    configs: dict[str, str] = {}
    for name, value in creation.configs.items():
        if value is None:
            raise ApiError(ErrorCode.INVALID_CONFIG, f"Null value not supported for topic configs: {name}")
        configs[name] = value
    validate_topic_configs(configs, brokers)
    assignments = _assign(creation, brokers, placement)
    topic = TopicImage(creation.name, topic_id, {})
    records = [VersionedRecord(messages.TopicRecord(name=creation.name, topic_id=topic_id))]
    records += [
        VersionedRecord(
            messages.ConfigRecord(
                resource_type=ConfigResourceType.TOPIC, resource_name=creation.name, name=name, value=value
            )
        )
        for name, value in sorted(configs.items())
    ]
    records += _partition_records(topic, assignments, placement, image)
    return records, TopicCreationResult(
        name=creation.name,
        topic_id=topic_id,
        num_partitions=len(assignments),
        replication_factor=len(assignments[0]),
        configs=effective.described(configs),
    )


def _partition_records(
    topic: TopicImage, assignments: Sequence[tuple[int, ...]], placement: Placement, image: MetadataImage
) -> list[VersionedRecord]:
    """Return the records of new partitions. Those with the same replicas share most of their encoding."""
    version = partition_record_version(image.metadata_version)
    leader_epoch = history_of(image)  # a history that was discarded may have had this partition too
    models = {}
    for replicas in set(assignments):
        partition = replace(new_partition(0, placement, replicas), leader_epoch=leader_epoch)
        model = partition_record(topic, partition, version)
        encoded, message = encode_record(model), model.message
        shared = {name: getattr(message, name) for name in message.__slots__ if name != "partition_id"}
        models[replicas] = partial(messages.PartitionRecord, **shared), encoded[:3], encoded[7:]
    return [
        VersionedRecord(make(partition_id=number), version, frame + number.to_bytes(4, "big") + rest)
        for number, (make, frame, rest) in enumerate(
            map(models.__getitem__, assignments), len(topic.partitions)
        )
    ]


def new_partition(number: int, placement: Placement, replicas: tuple[int, ...] = ()) -> PartitionImage:
    """Return a new partition, by default on this node. Its first active replica leads."""
    brokers, replicas = placement.brokers, replicas or (placement.node_id,)
    isr = tuple(replica for replica in replicas if brokers[replica].is_active)
    return PartitionImage(
        partition=number,
        replicas=replicas,
        directories=tuple(brokers[replica].directory for replica in replicas),
        isr=isr,
        leader=isr[0],
        leader_epoch=0,
        partition_epoch=0,
    )


def _assign(creation: TopicCreation, brokers: BrokerConfigs, placement: Placement) -> list[tuple[int, ...]]:
    """Return each new partition's replicas, assigned manually or automatically, or raise ApiError."""
    if creation.assignments:
        return _manual_assignments(creation, placement)
    factor = creation.replication_factor
    if factor < -1 or factor == 0:
        raise ApiError(
            ErrorCode.INVALID_REPLICATION_FACTOR,
            "Replication factor must be larger than 0, or -1 to use the default value.",
        )
    count = creation.num_partitions
    if count < -1 or count == 0:
        raise ApiError(
            ErrorCode.INVALID_PARTITIONS, "Number of partitions was set to an invalid non-positive value."
        )
    if count == -1:
        count = _broker_number(brokers, "num.partitions")
    if factor == -1:
        factor = _broker_number(brokers, "default.replication.factor")
    try:
        return placement.place(count, factor)
    except ApiError as error:
        why = f"Unable to replicate the partition {factor} time(s): {error.message}"
        raise ApiError(error.code, why) from error


def _broker_number(brokers: BrokerConfigs, name: str) -> int:
    value = brokers.value(name)[0]
    assert isinstance(value, int)
    return value


def _manual_assignments(creation: TopicCreation, placement: Placement) -> list[tuple[int, ...]]:
    what = "A manual partition assignment was specified, but"
    if creation.replication_factor != -1:
        raise ApiError(ErrorCode.INVALID_REQUEST, f"{what} replication factor was not set to -1.")
    if creation.num_partitions != -1:
        raise ApiError(ErrorCode.INVALID_REQUEST, f"{what} numPartitions was not set to -1.")
    _check_new_partitions(creation.assignments, placement, len(next(iter(creation.assignments.values()))))
    if sorted(creation.assignments) != list(range(len(creation.assignments))):
        raise ApiError(
            ErrorCode.INVALID_REPLICA_ASSIGNMENT,
            "partitions should be a consecutive 0-based integer sequence",
        )
    return [tuple(replicas) for _, replicas in sorted(creation.assignments.items())]


def validate_assignment(replicas: Sequence[int], placement: Placement, present: Sequence[int] = ()) -> None:
    """Validate a manual replica assignment. Brokers in `present` may be cordoned.

    Raises:
        ApiError: INVALID_REPLICA_ASSIGNMENT.
    """
    what = "The manual partition assignment includes"
    if not replicas:
        raise ApiError(ErrorCode.INVALID_REPLICA_ASSIGNMENT, f"{what} an empty replica list.")
    seen: set[int] = set()
    for broker in sorted(replicas):
        if broker in seen:
            raise ApiError(
                ErrorCode.INVALID_REPLICA_ASSIGNMENT, f"{what} the broker {broker} more than once."
            )
        seen.add(broker)
        if broker not in placement.brokers:
            raise ApiError(
                ErrorCode.INVALID_REPLICA_ASSIGNMENT,
                f"{what} broker {broker}, but no such broker is registered.",
            )
    for broker in replicas:
        if placement.brokers[broker].is_cordoned and broker not in present:
            raise ApiError(
                ErrorCode.INVALID_REPLICA_ASSIGNMENT,
                f"{what} broker {broker}, which has only cordoned log directories.",
            )


def _check_new_partitions(
    assignments: Mapping[int, Sequence[int]], placement: Placement, factor: int
) -> None:
    for number, replicas in assignments.items():
        validate_assignment(replicas, placement)
        if len(replicas) != factor:
            raise ApiError(
                ErrorCode.INVALID_REPLICA_ASSIGNMENT,
                f"A partition is assigned {len(replicas)} replica(s), but the others have {factor}.",
            )
        if not any(placement.brokers[replica].is_active for replica in replicas):
            raise ApiError(
                ErrorCode.INVALID_REPLICA_ASSIGNMENT,
                f"Every broker assigned to partition {number} is fenced or shutting down.",
            )


def plan_partitions(
    growth: PartitionsCreation, *, image: MetadataImage, placement: Placement
) -> list[VersionedRecord]:
    """Return the records that add partitions to a topic.

    Raises:
        ApiError: the topic is unknown, or the count or the assignments are invalid.
    """
    topic = image.topics.get(growth.name)
    if topic is None:
        raise ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    present = len(topic.partitions)
    if growth.count == present:
        raise ApiError(ErrorCode.INVALID_PARTITIONS, f"Topic already has {present} partition(s).")
    if growth.count < present:
        raise ApiError(
            ErrorCode.INVALID_PARTITIONS,
            f"The topic {growth.name} currently has {present} partition(s); {growth.count} would not be an "
            "increase.",
        )
    added = growth.count - present
    first = topic.partitions.get(0)
    factor = len(first.replicas) - len(first.removing_replicas) if first else 1
    if growth.assignments is not None:
        if len(growth.assignments) != added:
            raise ApiError(
                ErrorCode.INVALID_REPLICA_ASSIGNMENT,
                f"Attempted to add {added} additional partition(s), but only {len(growth.assignments)} "
                "assignment(s) were specified.",
            )
        _check_new_partitions(dict(enumerate(growth.assignments, present)), placement, factor)
        assignments = [tuple(replicas) for replicas in growth.assignments]
    else:
        assignments = placement.place(added, factor)
    return _partition_records(topic, assignments, placement, image)


def plan_deletions(
    image: MetadataImage, names: Sequence[str], ids: Sequence[bytes]
) -> tuple[dict[bytes, TopicImage], list[TopicDeletionResult]]:
    """Return the topics to delete, keyed by id, and the results for `names` followed by those for `ids`.

    A topic in both lists is not deleted and gets one INVALID_REQUEST.
    """
    results: list[TopicDeletionResult] = []
    doomed: dict[bytes, TopicImage] = {}
    for name in names:
        topic = image.topics.get(name)
        if topic is None:
            results.append(
                TopicDeletionResult(
                    name=name,
                    topic_id=NULL_UUID,
                    error=ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
                    message="This server does not host this topic-partition.",
                )
            )
        elif topic.topic_id in ids:
            results.append(
                TopicDeletionResult(
                    name=name,
                    topic_id=topic.topic_id,
                    error=ErrorCode.INVALID_REQUEST,
                    message="The provided topic name maps to an ID that was already supplied.",
                )
            )
        else:
            doomed[topic.topic_id] = topic
            results.append(TopicDeletionResult(name=name, topic_id=topic.topic_id))
    named = {result.topic_id for result in results}
    for topic_id in ids:
        topic = image.topics_by_id.get(topic_id)
        if topic is None:
            results.append(
                TopicDeletionResult(
                    name=None,
                    topic_id=topic_id,
                    error=ErrorCode.UNKNOWN_TOPIC_ID,
                    message="This server does not host this topic ID.",
                )
            )
        elif topic_id in named:
            continue
        else:
            doomed[topic_id] = topic
            results.append(TopicDeletionResult(name=topic.name, topic_id=topic_id))
    return doomed, results
