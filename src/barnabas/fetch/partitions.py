"""From the partitions a Fetch names to those the replica layer reads.

Apart from the handler, since a fetch session keeps such partitions and changes them (see session.py).
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from sys import getsizeof
from typing import TYPE_CHECKING, TypeVar

from barnabas.base.errors import ErrorCode
from barnabas.fetch.permissions import DENIED, NOTHING, Permitted
from barnabas.replica.fetch import NO_LEADER_EPOCH, FetchPartition

if TYPE_CHECKING:
    from barnabas.metadata.image import MetadataImage
    from barnabas.protocol import messages

P = TypeVar("P", bound=FetchPartition)
V = TypeVar("V")
K = TypeVar("K")

PartitionKey = tuple[str | bytes, int]
"""(topic id or name, partition): which of the two depends on the request's version."""


def asked_partitions(
    topics: Iterable[messages.FetchRequestFetchTopic], make: type[P], *, with_ids: bool
) -> Sequence[P]:
    """Return what is asked, in order; of a partition named twice the last, where the first stood (F6).

    Args:
        make: FetchPartition, or the session's kind of it.
        with_ids: whether topics are named by id; the names are then "" until they are looked up.
    """
    asked: dict[PartitionKey, P] = {}
    for topic in topics:
        name = topic.topic_id if with_ids else topic.topic
        for part in topic.partitions:
            asked[name, part.partition] = make(
                topic.topic,
                topic.topic_id,
                part.partition,
                part.fetch_offset,
                part.partition_max_bytes,
                part.current_leader_epoch if part.current_leader_epoch >= 0 else NO_LEADER_EPOCH,
                part.last_fetched_epoch if part.last_fetched_epoch >= 0 else NO_LEADER_EPOCH,
                part.log_start_offset,
            )
    return [*asked.values()]


def change_partition(partition: FetchPartition, part: messages.FetchRequestFetchPartition) -> None:
    """Give a partition what a later request of its session says of it."""
    partition.fetch_offset = part.fetch_offset
    partition.max_bytes = part.partition_max_bytes
    partition.current_leader_epoch = (
        part.current_leader_epoch if part.current_leader_epoch >= 0 else NO_LEADER_EPOCH
    )
    partition.last_fetched_epoch = (
        part.last_fetched_epoch if part.last_fetched_epoch >= 0 else NO_LEADER_EPOCH
    )
    partition.log_start_offset = part.log_start_offset


def shrunk(partitions: dict[K, V]) -> dict[K, V]:
    """Return a session's table, or a copy if it is mostly empty: a dict keeps the room of removed keys."""
    return dict(partitions.items()) if getsizeof(partitions) > 4096 + 256 * len(partitions) else partitions


def sort_out(
    partitions: Iterable[P],
    image: MetadataImage,
    *,
    with_ids: bool,
    in_order: bool,
    permitted: Permitted | None = None,
) -> tuple[list[P], list[tuple[P, ErrorCode]]]:
    """Return what can be read and what is not there (F8, F9); a topic known by id only gets its name.

    Args:
        in_order: for followers, whose missing partitions are told as they were asked; consumers are told
            of unknown ids first.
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
