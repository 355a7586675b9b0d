"""The groups of one `__consumer_offsets` partition.

An offset record for an unknown group creates an empty classic group, the "simple" group of a consumer that
only commits offsets.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.classic.groups import ClassicGroups
from barnabas.coordinator.consumer.groups import ConsumerGroups
from barnabas.coordinator.model.group import Group, GroupContext, GroupType
from barnabas.coordinator.offsets.cleanup import schedule_drop, schedule_expiry
from barnabas.coordinator.offsets.group_offsets import GroupOffsets
from barnabas.coordinator.runtime.outcome import CoordinatorRecord, Outcome
from barnabas.coordinator.runtime.record_codec import UnknownRecordError
from barnabas.metadata.image import MetadataDelta

if TYPE_CHECKING:
    from barnabas.coordinator.share.membership import ShareMembership
    from barnabas.coordinator.streams.groups import StreamsGroups

_OFFSET_COMMITS = (1, 0)
_GROUP_METADATA = 2
_CONSUMER_GROUP_METADATA = 3
_CONSUMER_GROUP_RECORDS = (3, 4, 5, 6, 7, 8, 16)
_SHARE_GROUP_RECORDS = range(10, 16)
_STREAMS_GROUP_RECORDS = (17, 19, 20, 21, 22, 23)


class GroupShard:
    """The groups and offsets of one `__consumer_offsets` partition. Implements `shard.Shard`.

    The operations of `classic`, `consumers`, `shares`, `streams` and `offsets` return an Outcome.
    """

    __slots__ = (
        "_consumer_group_end",
        "_replays",
        "_shares",
        "_streams",
        "classic",
        "consumers",
        "context",
        "groups",
        "offsets",
        "partition",
    )

    def __init__(self, context: GroupContext, partition: int) -> None:
        self.context = context
        self.partition = partition
        self.groups: dict[str, Group] = {}
        self.classic = ClassicGroups(context, self.groups)
        self.consumers = ConsumerGroups(context, self.groups, self.classic)
        self._consumer_group_end = ("", -1)
        self.offsets = GroupOffsets(context, self.groups, self.classic.make_empty)
        self._replays: Mapping[int, Callable[[Any, Any], None]] = {
            **dict.fromkeys(_CONSUMER_GROUP_RECORDS, self.consumers.replay),
            **dict.fromkeys(_SHARE_GROUP_RECORDS, lambda key, value: self.shares.replay(key, value)),  # noqa: PLW0108
            **dict.fromkeys(_STREAMS_GROUP_RECORDS, lambda key, value: self.streams.replay(key, value)),  # noqa: PLW0108
        }
        self._streams: StreamsGroups | None = None
        self._shares: ShareMembership | None = None

    @property
    def shares(self) -> ShareMembership:
        """The share group component, imported on first use."""
        if self._shares is None:
            from barnabas.coordinator.share.membership import ShareMembership  # noqa: PLC0415

            self._shares = ShareMembership(self.context, self.groups)
        return self._shares

    @property
    def streams(self) -> StreamsGroups:
        """The streams group component, imported on first use."""
        if self._streams is None:
            from barnabas.coordinator.streams.groups import StreamsGroups  # noqa: PLC0415

            self._streams = StreamsGroups(self.context, self.groups)
        return self._streams

    @property
    def streams_rebalances(self) -> int:
        return 0 if self._streams is None else self._streams.rebalances

    def group(self, group_id: str) -> Group:
        """Return a group of any type, or raise GROUP_ID_NOT_FOUND."""
        found = self.groups.get(group_id)
        if found is None:
            raise ApiError(ErrorCode.GROUP_ID_NOT_FOUND, f"Group {group_id} not found.")
        return found

    def groups_with_positions(self) -> list[str]:
        """Return the ids of the groups with members, except share groups, whose members hold no offsets."""
        return [
            group_id
            for group_id, group in self.groups.items()
            if not group.is_empty and group.type is not GroupType.SHARE
        ]

    def remove_members(self, group_id: str, reason: str, now_ms: int) -> Outcome[Any]:
        """Return the outcome that empties one of `groups_with_positions`, so that its members must rejoin."""
        group: Any = self.group(group_id)
        if group.type is GroupType.CLASSIC:
            return self.classic.remove_all_members(group, reason, now_ms)
        if group.type is GroupType.CONSUMER:
            outcome = self.consumers.remove_all_members(group, now_ms)
        else:
            outcome = self.streams.remove_members(group, list(group.members.values()), now_ms)
        return replace(outcome, is_atomic=False, is_required=True)  # a large group exceeds one batch

    # Called by the runtime

    def replay(self, record: CoordinatorRecord, offset: int, producer_id: int) -> None:
        """Apply an offset record, or that of a group of any type.

        Raises:
            UnknownRecordError: no group type has this record.
        """
        record_type = record.key.api_key
        if record_type in _OFFSET_COMMITS:
            self.offsets.replay(record.key, record.value, offset, producer_id)
            return
        assert record_type is not None
        if record_type == _GROUP_METADATA:
            key: Any = record.key
            value: Any = record.value
            # A downgrade writes this record right after the consumer group's tombstone, in one batch.
            is_downgrade = self._consumer_group_end == (key.group, offset - 1)
            self.classic.replay_group_metadata(key, value, is_downgrade=is_downgrade)
            return
        if record_type == _CONSUMER_GROUP_METADATA and record.value is None:
            ended: Any = record.key
            self._consumer_group_end = (ended.group_id, offset)
        replay = self._replays.get(record_type)
        if replay is None:
            raise UnknownRecordError(f"record type {record_type}")
        replay(record.key, record.value)

    def replay_transaction_end(self, producer_id: int, *, committed: bool) -> None:
        self.offsets.replay_transaction_end(producer_id, committed=committed)

    def loaded(self, now_ms: int) -> None:
        """Start member sessions and offset expiration after loading."""
        self.classic.loaded(now_ms)
        self.consumers.loaded(now_ms)
        if self._shares is not None:
            self._shares.loaded()
        if self._streams is not None:
            self._streams.loaded()
        schedule_expiry(self.offsets, self.partition)

    def unloaded(self) -> None:
        """Fail pending JoinGroup and SyncGroup requests with NOT_COORDINATOR."""
        self.classic.unloaded()
        if self._streams is not None:
            self._streams.unloaded()

    # Called by the coordinator

    def metadata_changed(self, delta: MetadataDelta, now_ms: int) -> None:
        """Make groups recheck changed topics, and schedule the deletion of deleted topics' offsets."""
        self.consumers.metadata_changed(delta, now_ms)
        if self._shares is not None:
            self._shares.metadata_changed(delta)
        if self._streams is not None:
            self._streams.metadata_changed(delta)
        if delta.topics_deleted:
            schedule_drop(
                self.offsets, {topic.name: topic_id for topic_id, topic in delta.topics_deleted.items()}
            )
