"""The committed and the pending transactional offsets of a shard's groups.

Both are nested by group, topic and partition instead of using a flat key, because a group's offsets are
fetched, expired and deleted together, and looked up by topic name.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from barnabas.protocol import messages

NO_EXPIRE_TIMESTAMP = -1

PartitionOffsets = dict[int, "CommittedOffset"]
TopicOffsets = dict[str, PartitionOffsets]


class CommittedOffset:
    """What a group committed for one partition.

    Attributes:
        record_offset: log offset of the commit record.
        commit_timestamp_ms: wall time.
        first_ms, moved_ms: when the partition got its first commit, and when the offset last changed. After
            loading a compacted log, both may be too late.
        expire_timestamp_ms: client-requested expiration (OffsetCommit v2-4); -1 for broker retention.
        topic_id: zeros if an older broker wrote the record.
    """

    __slots__ = (
        "commit_timestamp_ms",
        "committed_offset",
        "expire_timestamp_ms",
        "first_ms",
        "leader_epoch",
        "metadata",
        "moved_ms",
        "record_offset",
        "topic_id",
    )

    def __init__(self, value: messages.OffsetCommitValue, record_offset: int) -> None:
        self.committed_offset = value.offset
        self.first_ms = self.moved_ms = value.commit_timestamp
        self.update(value, record_offset)

    def succeed(self, earlier: CommittedOffset) -> None:
        """Take over the times of the commit that this one replaces."""
        self.first_ms = earlier.first_ms
        if self.committed_offset == earlier.committed_offset:
            self.moved_ms = earlier.moved_ms

    def update(self, value: messages.OffsetCommitValue, record_offset: int) -> None:
        self.record_offset = record_offset
        if value.offset != self.committed_offset:
            self.committed_offset = value.offset
            self.moved_ms = value.commit_timestamp
        self.leader_epoch = value.leader_epoch
        self.metadata = value.metadata
        self.commit_timestamp_ms = value.commit_timestamp
        self.expire_timestamp_ms = value.expire_timestamp
        self.topic_id = value.topic_id


class OffsetTable:
    """A nested map of group -> topic -> partition -> offset; empty inner maps are removed.

    Attributes:
        by_group: read-only for callers.
    """

    __slots__ = ("by_group", "count")

    def __init__(self) -> None:
        self.by_group: dict[str, TopicOffsets] = {}
        self.count = 0

    def get(self, group_id: str, topic: str, partition: int) -> CommittedOffset | None:
        topics = self.by_group.get(group_id)
        if topics is None:
            return None
        partitions = topics.get(topic)
        return None if partitions is None else partitions.get(partition)

    def put(self, group_id: str, topic: str, partition: int, offset: CommittedOffset) -> None:
        topics = self.by_group.get(group_id)
        if topics is None:
            topics = self.by_group[group_id] = {}
        partitions = topics.get(topic)
        if partitions is None:
            partitions = topics[topic] = {}
        if partition not in partitions:
            self.count += 1
        else:
            offset.succeed(partitions[partition])
        partitions[partition] = offset

    def remove(self, group_id: str, topic: str, partition: int) -> None:
        topics = self.by_group.get(group_id, {})
        partitions = topics.get(topic, {})
        if partitions.pop(partition, None) is None:
            return
        self.count -= 1
        if not partitions:
            del topics[topic]
            if not topics:
                del self.by_group[group_id]

    def __iter__(self) -> Iterator[tuple[str, str, int, CommittedOffset]]:
        for group_id, topics in self.by_group.items():
            for topic, partitions in topics.items():
                for partition, offset in partitions.items():
                    yield group_id, topic, partition, offset


class PendingOffsets:
    """Offsets of open transactions, which take effect when their transaction commits (KIP-98).

    Several transactions may have one for the same partition. An index by group shows in constant time whether
    a partition has pending offsets.
    """

    __slots__ = ("_by_producer", "_producers")

    def __init__(self) -> None:
        self._by_producer: dict[int, OffsetTable] = defaultdict(OffsetTable)
        self._producers: dict[str, dict[tuple[str, int], set[int]]] = {}

    def add(
        self, producer_id: int, group_id: str, topic: str, partition: int, offset: CommittedOffset
    ) -> None:
        self._by_producer[producer_id].put(group_id, topic, partition, offset)
        group = self._producers.setdefault(group_id, {})
        group.setdefault((topic, partition), set()).add(producer_id)

    def get(self, group_id: str, topic: str, partition: int) -> Iterator[CommittedOffset]:
        """Yield a partition's pending offsets, one for each transaction."""
        for producer_id in self.partitions(group_id).get((topic, partition), ()):
            yield self._by_producer[producer_id].by_group[group_id][topic][partition]

    def has_group(self, group_id: str) -> bool:
        return group_id in self._producers

    def partitions(self, group_id: str) -> dict[tuple[str, int], set[int]]:
        """Return a group's (topic, partition) -> ids of producers with pending offsets. Do not modify it."""
        return self._producers.get(group_id, {})

    def drop(self, group_id: str, topic: str, partition: int) -> None:
        """Remove a partition's pending offsets from all transactions."""
        group = self._producers.get(group_id, {})
        for producer_id in group.pop((topic, partition), ()):
            self._by_producer[producer_id].remove(group_id, topic, partition)
        if not group:
            self._producers.pop(group_id, None)

    def take(self, producer_id: int) -> OffsetTable:
        """Remove and return the pending offsets of a transaction that has ended."""
        table = self._by_producer.pop(producer_id, OffsetTable())
        for group_id, topic, partition, _ in table:
            group = self._producers[group_id]
            producers = group[topic, partition]
            producers.discard(producer_id)
            if not producers:
                del group[topic, partition]
                if not group:
                    del self._producers[group_id]
        return table

    def tables(self) -> Iterator[OffsetTable]:
        yield from self._by_producer.values()
