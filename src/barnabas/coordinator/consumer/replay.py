"""Applies consumer group records, the only way that these groups' persistent state changes.

Records arrive in log order, but compaction may have removed some. Tombstones for unknown entries are
therefore skipped, and any record of a group may be its first. Streams groups use the public functions too.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Any, Final

from barnabas.coordinator.classic.group import ClassicGroup
from barnabas.coordinator.consumer.epoch_group import NO_EPOCH, EpochGroup
from barnabas.coordinator.consumer.group import ConsumerGroup
from barnabas.coordinator.consumer.member import LEAVE_EPOCH
from barnabas.coordinator.consumer.regex import ResolvedRegex
from barnabas.coordinator.model.group import Group
from barnabas.protocol import messages
from barnabas.protocol.structures import Message

Groups = dict[str, Group]
Replays = Mapping[int, Callable[[Any, Any, Any], None]]
"""Record type -> the function that applies a key and a value to a group."""


def replay(groups: Groups, key: Any, value: Message | None) -> None:
    """Apply a consumer group record (types 3 to 8 and 16) to the shard's groups.

    Raises:
        ValueError: the record contradicts earlier ones, so the log is inconsistent.
    """
    replay_into(groups, ConsumerGroup, _REPLAYS, key, value)


def replay_into(groups: Groups, kind: type[Any], replays: Replays, key: Any, value: Message | None) -> None:
    """Apply a record to a group of class `kind`. The lowest type in `replays` is that of the group epoch."""
    group = _group(groups, kind, key.group_id, value)
    if group is None:
        return
    if value is None and key.api_key == min(replays):
        _check_empty(group)
        del groups[group.group_id]
    else:
        replays[key.api_key](group, key, value)


def _group(groups: Groups, kind: type[Any], group_id: str, value: Message | None) -> Any:
    """Return the record's group, creating it if needed; None for a tombstone of an unknown group."""
    found = groups.get(group_id)
    if isinstance(found, kind):
        return found
    if found is None or (isinstance(found, ClassicGroup) and found.is_simple):
        if value is None:
            return None
        # Earlier offset records may have created a simple group as a placeholder.
        made = groups[group_id] = kind(group_id)
        return made
    if value is None:
        return None
    raise ValueError(f"group {group_id} is not a {kind.protocol} group")


def _check_empty(group: EpochGroup[Any, Any]) -> None:
    if group.members or group.targets or group.assignment_epoch != NO_EPOCH:
        raise ValueError(
            f"tombstone for group {group.group_id}, which still has members or target assignments"
        )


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
    member = group.members.get(key.member_id)
    if value is not None:
        member = member or group.member_class(member_id=key.member_id)
        group.update_member(member.with_metadata(value))
    elif member is not None:
        if member.member_epoch != LEAVE_EPOCH or key.member_id in group.targets:
            raise ValueError(
                f"tombstone for member {key.member_id} of group {key.group_id}, which still has assignments"
            )
        group.remove_member(key.member_id)


def replay_target_epoch(group: EpochGroup[Any, Any], key: Any, value: Any) -> None:
    if value is not None:
        group.set_assignment_epoch(value.assignment_epoch, value.assignment_timestamp)
        return
    if group.targets:
        raise ValueError(
            f"tombstone for the target assignment of group {key.group_id}, whose members still have theirs"
        )
    group.set_assignment_epoch(NO_EPOCH, 0)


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
        group.update_member(member.with_current_assignment(value))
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
