"""Converts the partitions of a Fetch request into those that the replica layer reads."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from sys import getsizeof
from typing import TYPE_CHECKING

from barnabas.base.errors import ErrorCode
from barnabas.fetch.permissions import DENIED, NOTHING, Permitted
from barnabas.replica.fetch import NO_LEADER_EPOCH, FetchPartition

if TYPE_CHECKING:
    from barnabas.metadata.image import MetadataImage
    from barnabas.protocol import messages


PartitionKey = tuple[str | bytes, int]
"""(topic id or name, partition), depending on the request's version."""


def asked_partitions[P: FetchPartition](
    topics: Iterable[messages.FetchRequestFetchTopic], make: type[P], *, with_ids: bool
) -> Sequence[P]:
    """Return the partitions in request order. A repeated one keeps its first position and last values (F6).

    Args:
        make: FetchPartition, or the subclass that a session keeps.
        with_ids: whether topics are given by id; their names are then "" until `sort_out` resolves them.
    """
    requested: dict[PartitionKey, P] = {}
    for topic in topics:
        name = topic.topic_id if with_ids else topic.topic
        for part in topic.partitions:
            requested[name, part.partition] = make(
                topic.topic,
                topic.topic_id,
                part.partition,
                part.fetch_offset,
                part.partition_max_bytes,
                part.current_leader_epoch if part.current_leader_epoch >= 0 else NO_LEADER_EPOCH,
                part.last_fetched_epoch if part.last_fetched_epoch >= 0 else NO_LEADER_EPOCH,
                part.log_start_offset,
            )
    return list(requested.values())


def change_partition(partition: FetchPartition, part: messages.FetchRequestFetchPartition) -> None:
    partition.fetch_offset = part.fetch_offset
    partition.max_bytes = part.partition_max_bytes
    partition.current_leader_epoch = (
        part.current_leader_epoch if part.current_leader_epoch >= 0 else NO_LEADER_EPOCH
    )
    partition.last_fetched_epoch = (
        part.last_fetched_epoch if part.last_fetched_epoch >= 0 else NO_LEADER_EPOCH
    )
    partition.log_start_offset = part.log_start_offset


def shrunk[K, V](partitions: dict[K, V]) -> dict[K, V]:
    """Return the dict, or a smaller copy if most keys were removed: a dict does not shrink by itself."""
    return dict(partitions.items()) if getsizeof(partitions) > 4096 + 256 * len(partitions) else partitions


def sort_out[P: FetchPartition](
    partitions: Iterable[P],
    image: MetadataImage,
    *,
    with_ids: bool,
    in_order: bool,
    permitted: Permitted | None = None,
) -> tuple[list[P], list[tuple[P, ErrorCode]]]:
    """Resolve topic ids to names; return the readable partitions, and the others with errors (F8, F9).

    Args:
        in_order: keep failures in request order, as for followers. Otherwise unknown ids come first.
        permitted: None without an authorizer. A denial does not reveal whether the topic exists.
    """
    topics, topics_by_id = image.topics, image.topics_by_id
    readable: list[P] = []
    unknown: list[tuple[P, ErrorCode]] = []
    missing: list[tuple[P, ErrorCode]] = unknown if in_order else []
    for partition in partitions:
        if partition.topic or not with_ids:
            topic = topics.get(partition.topic)
        else:
            topic = topics_by_id.get(partition.topic_id)
            if topic is None:
                unknown.append((partition, DENIED if permitted is NOTHING else ErrorCode.UNKNOWN_TOPIC_ID))
                continue
            partition.topic = topic.name
        if permitted is not None and not permitted[partition.topic]:
            missing.append((partition, DENIED))
        elif topic is None or partition.partition not in topic.partitions:
            missing.append((partition, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION))
        else:
            readable.append(partition)
    if not in_order:
        unknown += missing
    return readable, unknown
