"""A shard's offset state, and the replay that alone changes it."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from barnabas.coordinator.model.group import Group, GroupContext
from barnabas.coordinator.offsets.committed import CommittedOffset, OffsetTable, PendingOffsets
from barnabas.coordinator.runtime.outcome import CoordinatorRecord
from barnabas.coordinator.runtime.shard import NO_PRODUCER_ID
from barnabas.protocol import messages

_LEGACY: Final = 0


class GroupOffsets:
    """The offsets of one shard's groups.

    Args:
        get_or_create: creates a memberless group for offsets of an unknown group.

    Attributes:
        deleted_topic_ids: by topic name, the ids whose offsets are still to be dropped, oldest first.
            The null id stands for offsets that were stored without one.
        commits, expirations, deletions: offsets, counted since the shard was loaded.
    """

    __slots__ = (
        "_get_or_create",
        "commits",
        "committed",
        "context",
        "deleted_topic_ids",
        "deletions",
        "expirations",
        "groups",
        "pending",
    )

    def __init__(
        self, context: GroupContext, groups: dict[str, Group], get_or_create: Callable[[str], Group]
    ) -> None:
        self.context = context
        self.groups = groups
        self._get_or_create = get_or_create
        self.committed = OffsetTable()
        self.pending = PendingOffsets()
        self.deleted_topic_ids: dict[str, tuple[bytes, ...]] = {}
        self.commits = 0
        self.expirations = 0
        self.deletions = 0

    def tombstones(self, group_id: str) -> list[CoordinatorRecord]:
        """Return the tombstones of all of a group's offsets, including pending ones."""
        topics = self.committed.by_group.get(group_id, {})
        partitions = {(topic, number): None for topic, numbers in topics.items() for number in numbers}
        partitions |= dict.fromkeys(self.pending.partitions(group_id))
        return [offset_tombstone(group_id, topic, number) for topic, number in partitions]

    # Replay

    def replay(self, key: Any, value: Any, offset: int, producer_id: int) -> None:
        """Apply an offset commit record or its tombstone.

        Args:
            key, value: of record types 0 or 1.
            producer_id: of an open transaction, or -1.
        """
        if value is None:
            self.committed.remove(key.group, key.topic, key.partition)
            self.pending.drop(key.group, key.topic, key.partition)
            return
        if key.group not in self.groups:
            self._get_or_create(key.group)
        if key.api_key == _LEGACY:
            value = messages.OffsetCommitValue(
                offset=value.offset, metadata=value.metadata, commit_timestamp=value.commit_timestamp
            )
        if producer_id != NO_PRODUCER_ID:
            self.pending.add(producer_id, key.group, key.topic, key.partition, CommittedOffset(value, offset))
            return
        try:
            self.committed.by_group[key.group][key.topic][key.partition].update(value, offset)
        except KeyError:
            self.committed.put(key.group, key.topic, key.partition, CommittedOffset(value, offset))

    def replay_transaction_end(self, producer_id: int, *, committed: bool) -> None:
        """Commit or discard a transaction's offsets, but keep any offset written later in the log."""
        ended = self.pending.take(producer_id)
        if not committed:
            return
        for group_id, topic, partition, offset in ended:
            present = self.committed.get(group_id, topic, partition)
            if present is None or offset.record_offset > present.record_offset:
                self.committed.put(group_id, topic, partition, offset)


def offset_tombstone(group_id: str, topic: str, partition: int) -> CoordinatorRecord:
    return CoordinatorRecord(messages.OffsetCommitKey(group=group_id, topic=topic, partition=partition), None)
