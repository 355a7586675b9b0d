"""Finds a replica's log directory, and plans the records for a standalone broker's directories.

As in Apache Kafka (KIP-858), each partition in a failed one loses its leader, which stays eligible for
election (KIP-966).
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping

from barnabas.controller.config_changes import ELR_FEATURE
from barnabas.metadata.image import (
    DIRECTORY_MIGRATING,
    DIRECTORY_UNASSIGNED,
    MetadataImage,
    PartitionImage,
    TopicImage,
)
from barnabas.metadata.records import VersionedRecord
from barnabas.metadata.snapshot_records import partition_record_version
from barnabas.protocol import messages

NO_LEADER = -1


def leaderless_records(
    image: MetadataImage, node_id: int, offline: Collection[bytes]
) -> Iterator[VersionedRecord]:
    """Yield the records that remove a node as leader of its partitions in the offline directories."""
    for topic in image.topics.values():
        for partition in topic.partitions.values():
            if partition.leader == node_id and directory_of(partition, node_id) in offline:
                yield _without_leader(image, topic, partition, node_id)


def assignment_records(
    image: MetadataImage, node_id: int, placed: Mapping[tuple[bytes, int], bytes]
) -> list[VersionedRecord]:
    """Return the records that put a node's replicas, by topic id and partition, in these directories."""
    version = partition_record_version(image.metadata_version)
    records = []
    for (topic_id, number), directory in placed.items():
        topic = image.topics_by_id.get(topic_id)
        partition = None if topic is None else topic.partitions.get(number)
        if version < 1 or partition is None or directory in partition.directories:
            continue
        directories = [
            directory if replica == node_id else known
            for replica, known in zip(partition.replicas, partition.directories, strict=True)
        ]
        change = messages.PartitionChangeRecord(
            partition_id=number, topic_id=topic_id, directories=directories
        )
        records.append(VersionedRecord(change, version))
    return records


def directory_of(partition: PartitionImage, node_id: int) -> bytes | None:
    """Return the directory id of a node's replica, or None if it is unknown."""
    if node_id not in partition.replicas:
        return None
    directory = partition.directories[partition.replicas.index(node_id)]
    return None if directory in (DIRECTORY_MIGRATING, DIRECTORY_UNASSIGNED) else directory


def _without_leader(
    image: MetadataImage, topic: TopicImage, partition: PartitionImage, node_id: int
) -> VersionedRecord:
    version = partition_record_version(image.metadata_version)
    with_elr = version >= 2 and bool(image.features.get(ELR_FEATURE))
    return VersionedRecord(
        messages.PartitionChangeRecord(
            partition_id=partition.partition,
            topic_id=topic.topic_id,
            leader=NO_LEADER,
            # Without ELR the last replica stays in the ISR, or no leader could ever be elected.
            isr=[] if with_elr else None,
            eligible_leader_replicas=[node_id] if with_elr else None,
            last_known_elr=[node_id] if with_elr else None,
        ),
        version,
    )
