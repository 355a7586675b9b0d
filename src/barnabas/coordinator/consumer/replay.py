"""Applies consumer group records, the only way that these groups' persistent state changes.

Records arrive in log order, but compaction may have removed any that a later one supersedes, even while older
ones remain. That happens when a replica catches up from a compacted leader, or a log is compacted during its
load. So any record of a group may be its first, and the record that ended some earlier state may be missing.

One rule covers that: a record was true when it was written, so earlier state that contradicts it is stale and
is dropped. Replay never rejects a record. Streams groups and share groups follow the same rule.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Any, Final

from barnabas.coordinator.consumer.epoch_group import FIRST_EPOCH, EpochGroup
from barnabas.coordinator.consumer.group import ConsumerGroup
from barnabas.coordinator.consumer.regex import ResolvedRegex
from barnabas.coordinator.model.group import Group
from barnabas.coordinator.runtime.copies import replace
from barnabas.protocol import messages
from barnabas.protocol.structures import Message

Groups = dict[str, Group]
Replays = Mapping[int, Callable[[Any, Any, Any], None]]
"""Record type -> the function that applies a key and a value to a group."""


def replay(groups: Groups, key: Any, value: Message | None) -> None:
    """Apply a consumer group record (types 3 to 8 and 16) to the shard's groups."""
    replay_into(groups, ConsumerGroup, _REPLAYS, key, value)


def replay_into(groups: Groups, kind: type[Any], replays: Replays, key: Any, value: Message | None) -> None:
    """Apply a record to a group of class `kind`. The lowest type in `replays` is that of the group epoch."""
    group = group_to_replay(groups, kind, key.group_id, value)
    if group is None:
        return
    if value is None and key.api_key == min(replays):
        del groups[group.group_id]
    else:
        replays[key.api_key](group, key, value)


def group_to_replay(groups: Groups, kind: type[Any], group_id: str, value: Message | None) -> Any:
    """Return the group of class `kind` that a record belongs to; None for a tombstone if there is none.

    Any other record creates the group. It replaces a group of another class, which is either stale or the
    placeholder that earlier offset records created.
    """
    found = groups.get(group_id)
    if isinstance(found, kind):
        return found
    if value is None:
        return None
    made = groups[group_id] = kind(group_id)
    return made


def _replay_group_epoch(
    group: ConsumerGroup,
    key: messages.ConsumerGroupMetadataKey,  # noqa: ARG001
    value: messages.ConsumerGroupMetadataValue,
) -> None:
    group.set_group_epoch(value.epoch, value.metadata_hash)


def _replay_partition_metadata(
    group: ConsumerGroup,
    key: messages.ConsumerGroupPartitionMetadataKey,  # noqa: ARG001
    value: Message | None,
) -> None:
    group.has_partition_metadata_record = value is not None


def replay_member(group: EpochGroup[Any, Any], key: Any, value: Any) -> None:
    if value is None:
        group.remove_member(key.member_id)
        return
    namesake = group.static_member(value.instance_id)
    if namesake is not None and namesake.member_id != key.member_id:
        group.update_member(replace(namesake, instance_id=None))
    member = group.members.get(key.member_id) or group.member_class(member_id=key.member_id)
    group.update_member(member.with_metadata(value))


def replay_target_epoch(group: EpochGroup[Any, Any], key: Any, value: Any) -> None:  # noqa: ARG001
    if value is None:
        group.set_assignment_epoch(FIRST_EPOCH, 0)
    else:
        group.set_assignment_epoch(value.assignment_epoch, value.assignment_timestamp)


def _replay_target(
    group: ConsumerGroup,
    key: messages.ConsumerGroupTargetAssignmentMemberKey,
    value: messages.ConsumerGroupTargetAssignmentMemberValue | None,
) -> None:
    if value is None:
        group.remove_target(key.member_id)
        return
    target = {bytes(topic.topic_id): frozenset(topic.partitions) for topic in value.topic_partitions}
    group.set_target(key.member_id, target)


def replay_current_assignment(group: EpochGroup[Any, Any], key: Any, value: Any) -> None:
    member = group.members.get(key.member_id)
    if value is not None:
        member = member or group.member_class(member_id=key.member_id)
        member = member.with_current_assignment(value)
        for stale in group.other_owners(member):
            group.update_member(stale.without_current_assignment())
        group.update_member(member)
    elif member is not None:
        group.update_member(member.without_current_assignment())


def _replay_regex(
    group: ConsumerGroup,
    key: messages.ConsumerGroupRegularExpressionKey,
    value: messages.ConsumerGroupRegularExpressionValue | None,
) -> None:
    resolved = None
    if value is not None:
        resolved = ResolvedRegex(
            topics=frozenset(value.topics), version=value.version, resolved_at_ms=value.timestamp
        )
    group.set_regex(key.regular_expression, resolved)


_REPLAYS: Final[Replays] = MappingProxyType(
    {
        3: _replay_group_epoch,
        4: _replay_partition_metadata,
        5: replay_member,
        6: replay_target_epoch,
        7: _replay_target,
        8: replay_current_assignment,
        16: _replay_regex,
    }
)
