"""Topic ids and metadata hashes for consumer, share and streams groups.

A group stores a hash of its subscribed topics and bumps its epoch when the hash changes: a topic was created,
deleted, recreated or expanded, or its replicas moved to other racks. The hash is persisted, so it must match
Apache Kafka's: XXH3 over little-endian fields and UTF-16 strings, as hash4j encodes them.

A topic's hash is cached until its TopicImage is replaced. As in Apache Kafka, broker racks are read when the
hash is computed and are not watched for changes.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable
from typing import Final

import xxhash

from barnabas.metadata.image import MetadataImage
from barnabas.metadata.image_types import MetadataDelta, TopicImage

_MAGIC: Final = 0
"""Version of the hash."""


class GroupTopics:
    __slots__ = ("image",)

    def __init__(self, image: MetadataImage) -> None:
        self.image = image

    def topic_ids(self, names: Iterable[str]) -> frozenset[bytes]:
        """Return the ids of the named topics, skipping those that do not exist."""
        topics = self.image.topics
        return frozenset(topics[name].topic_id for name in names if name in topics)

    def metadata_hash(self, names: Iterable[str]) -> int:
        """Return a signed hash of the topics' metadata, to detect changes; 0 when none of them exists."""
        topics = self.image.topics
        # Topic names are ASCII, so this is Java's order.
        existing = [topics[name] for name in sorted([one for one in names if one in topics])]
        if not existing:
            return 0
        return _signed(xxhash.xxh3_64_intdigest(b"".join(map(self._packed_hash, existing))))

    def changed(self, delta: MetadataDelta) -> set[str]:
        """Return the names of the topics whose hash a metadata change may have affected."""
        names = {topic.name for topic in (*delta.topics_created.values(), *delta.topics_deleted.values())}
        by_id = self.image.topics_by_id
        names.update(by_id[topic_id].name for topic_id, _ in delta.partitions_changed if topic_id in by_id)
        return names

    def _packed_hash(self, topic: TopicImage) -> bytes:
        kept, count = topic.group_hash, len(topic.partitions)
        if kept[0] != count:
            kept = topic.group_hash = (count, struct.pack("<Q", topic_hash(topic, self.image)))
        return kept[1]


def topic_hash(topic: TopicImage, image: MetadataImage) -> int:
    """Return an unsigned hash of a topic's id, name, partition count and replica racks."""
    most, least = struct.unpack(">QQ", topic.topic_id)
    count = len(topic.partitions)
    parts = [struct.pack("<BQQ", _MAGIC, most, least), _string(topic.name), struct.pack("<i", count)]
    racks: dict[tuple[int, ...], bytes] = {}  # few partitions differ in their replicas
    for number in range(count):
        partition = topic.partitions.get(number)
        replicas = () if partition is None else partition.replicas
        if replicas not in racks:
            racks[replicas] = _racks(replicas, image)
        parts += number.to_bytes(4, "little"), racks[replicas]
    return xxhash.xxh3_64_intdigest(b"".join(parts))


def _racks(replicas: Iterable[int], image: MetadataImage) -> bytes:
    brokers = [image.brokers[replica] for replica in replicas if replica in image.brokers]
    racks = sorted([broker.rack for broker in brokers if broker.rack is not None], key=_java_order)
    return b"".join([struct.pack("<i", len(_utf16(rack)) // 2) + _string(rack) for rack in racks])


def _string(text: str) -> bytes:
    units = _utf16(text)
    return units + struct.pack("<i", len(units) // 2)


def _utf16(text: str) -> bytes:
    return text.encode("utf-16-le", "surrogatepass")


def _java_order(text: str) -> bytes:
    return text.encode("utf-16-be", "surrogatepass")


def _signed(value: int) -> int:
    return value - (1 << 64) if value >> 63 else value
