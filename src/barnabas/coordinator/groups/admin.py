"""ListGroups, DescribeGroups and DeleteGroups for the groups of one shard."""

# Error messages worded as Apache Kafka's are compared with its recorded responses in tests/golden.

from __future__ import annotations

from collections.abc import Collection
from itertools import islice
from typing import Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.classic.group import ClassicGroup, ClassicGroupState
from barnabas.coordinator.groups.shard import GroupShard
from barnabas.coordinator.offsets.cleanup import TOMBSTONES_MAX
from barnabas.coordinator.offsets.group_offsets import offset_tombstone
from barnabas.coordinator.runtime.outcome import CoordinatorRecord, Outcome
from barnabas.protocol import messages
from barnabas.timing.steps import Steps

_DEAD: Final = ClassicGroupState.DEAD.value

_STEP_BYTES = 900_000
_TOMBSTONE_BYTES_MAX = 300
"""Excluding the group id."""


def list_groups(
    shard: GroupShard, states: Collection[str], types: Collection[str]
) -> Steps[list[messages.ListGroupsResponseListedGroup]]:
    """Return ListGroups entries for the shard's groups that match both `states` and `types`.

    A group that is created or deleted between the steps may be left out.

    Args:
        states, types: in lower case; empty for all.
    """
    if "not_ready" in states:  # Apache Kafka's spelling in filters
        states = {*states, "notready"}
    listed = []
    for group_id in list(shard.groups):
        yield None
        if (group := shard.groups.get(group_id)) is None:
            continue
        state, kind = group.state_name, str(group.type.value).lower()
        if (not states or state.lower() in states) and (not types or kind in types):
            listed.append(
                messages.ListGroupsResponseListedGroup(
                    group_id=group.group_id,
                    protocol_type=group.protocol_type,
                    group_state=state,
                    group_type=kind,
                )
            )
    return listed


def describe_classic_group(shard: GroupShard, group_id: str) -> messages.DescribeGroupsResponseDescribedGroup:
    """Return state and members of a classic group.

    Member metadata depends on the generation's protocol, so it is returned only while the group is stable.

    Raises:
        ApiError: GROUP_ID_NOT_FOUND.
    """
    group = shard.groups.get(group_id)
    if group is None:
        raise ApiError(ErrorCode.GROUP_ID_NOT_FOUND, f"Group {group_id} not found.")
    if not isinstance(group, ClassicGroup):
        raise ApiError(ErrorCode.GROUP_ID_NOT_FOUND, f"Group {group_id} is not a classic group.")
    is_stable = group.state is ClassicGroupState.STABLE
    protocol = (group.protocol_name or "") if is_stable else ""
    return messages.DescribeGroupsResponseDescribedGroup(
        group_id=group_id,
        group_state=group.state_name,
        protocol_type=group.protocol_type,
        protocol_data=protocol,
        members=[
            messages.DescribeGroupsResponseDescribedGroupMember(
                member_id=member.member_id,
                group_instance_id=member.group_instance_id,
                client_id=member.client_id,
                client_host=member.client_host,
                member_metadata=member.metadata(protocol) if is_stable else b"",
                member_assignment=member.assignment,
            )
            for member in group.members.values()
        ],
    )


def dead_group(group_id: str, error: ApiError | None) -> messages.DescribeGroupsResponseDescribedGroup:
    """Return a missing group's DescribeGroups entry: state Dead, with `error` if given."""
    described = messages.DescribeGroupsResponseDescribedGroup(group_id=group_id, group_state=_DEAD)
    if error is not None:
        described.error_code = error.code
        described.error_message = error.message
    return described


def delete_group(
    shard: GroupShard, group_id: str
) -> Outcome[messages.DeleteGroupsResponseDeletableGroupResult]:
    """Return the outcome that deletes an empty group and its offsets.

    Raises:
        ApiError: NON_EMPTY_GROUP, GROUP_ID_NOT_FOUND.
    """
    group = shard.group(group_id)
    group.check_delete()
    return Outcome(
        records=[*_offset_tombstones(shard, group_id), *group.tombstones()],
        response=messages.DeleteGroupsResponseDeletableGroupResult(group_id=group_id),
    )


def delete_group_step(shard: GroupShard, group_id: str) -> Outcome[bool]:
    """Delete an empty group and respond True, or only a chunk of its many offsets and respond False."""
    committed = shard.offsets.committed.by_group.get(group_id, {})
    most = min(TOMBSTONES_MAX, _STEP_BYTES // (len(group_id.encode()) + _TOMBSTONE_BYTES_MAX))
    keys = list(islice(((topic, number) for topic, numbers in committed.items() for number in numbers), most))
    if len(keys) < most:
        return Outcome(records=delete_group(shard, group_id).records, response=True)
    shard.group(group_id).check_delete()
    return Outcome(
        records=[offset_tombstone(group_id, *key) for key in keys], response=False, is_atomic=False
    )


def _offset_tombstones(shard: GroupShard, group_id: str) -> list[CoordinatorRecord]:
    committed = shard.offsets.committed.by_group.get(group_id, {})
    partitions = {(topic, partition) for topic, numbers in committed.items() for partition in numbers}
    partitions.update(shard.offsets.pending.partitions(group_id))
    return [
        CoordinatorRecord(
            key=messages.OffsetCommitKey(group=group_id, topic=topic, partition=partition), value=None
        )
        for topic, partition in sorted(partitions)
    ]
