"""Conversion between a classic group and its GroupMetadata record.

The record is written when the group is created, when the leader's assignment arrives, when a static member
rejoins with a new id, and when the group becomes empty. Joins and leaves in between are not persisted: after
a restart, the sessions of departed members expire and new members rejoin.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from barnabas.base.clock import Clock
from barnabas.coordinator.classic.group import ClassicGroup, ClassicGroupState, ClassicMember
from barnabas.coordinator.runtime.outcome import CoordinatorRecord
from barnabas.protocol import messages

VALUE_VERSION: Final = 3
"""The version that Apache Kafka 4.4 writes; version 4 only adds flexible encoding."""


def new_group_record(group: ClassicGroup) -> CoordinatorRecord:
    """Return the record of a new group, which has no generation or members yet."""
    return _record(
        group.group_id,
        messages.GroupMetadataValue(
            protocol_type="",
            generation=0,
            protocol=None,
            leader=None,
            current_state_timestamp=group.state_since_ms,
            members=[],
        ),
    )


def empty_group_record(group: ClassicGroup, now_ms: int) -> CoordinatorRecord:
    """Return the record of a group whose last member left.

    It bumps the generation, and offset retention counts from its timestamp.
    """
    return _record(
        group.group_id,
        messages.GroupMetadataValue(
            protocol_type=group.protocol_type,
            generation=group.generation_id + 1,
            protocol=None,
            leader=None,
            current_state_timestamp=now_ms,
            members=[],
        ),
    )


def generation_record(
    group: ClassicGroup, members: Sequence[messages.GroupMetadataValueMemberMetadata], leader: str | None
) -> CoordinatorRecord:
    """Return the record of the current generation's members and assignments."""
    return _record(
        group.group_id,
        messages.GroupMetadataValue(
            protocol_type=group.protocol_type,
            generation=group.generation_id,
            protocol=group.protocol_name,
            leader=leader,
            current_state_timestamp=group.state_since_ms,
            members=list(members),
        ),
    )


def assigned_members(
    group: ClassicGroup, assignments: Mapping[str, bytes]
) -> list[messages.GroupMetadataValueMemberMetadata]:
    """Return each member's entry for the group record; one not in `assignments` is assigned nothing."""
    return [
        member_metadata(group, member, assignments.get(name, b"")) for name, member in group.members.items()
    ]


def member_metadata(
    group: ClassicGroup, member: ClassicMember, assignment: bytes
) -> messages.GroupMetadataValueMemberMetadata:
    """Return a member's record entry, which holds metadata for the selected protocol only."""
    return messages.GroupMetadataValueMemberMetadata(
        member_id=member.member_id,
        group_instance_id=member.group_instance_id,
        client_id=member.client_id,
        client_host=member.client_host,
        rebalance_timeout=member.rebalance_timeout_ms,
        session_timeout=member.session_timeout_ms,
        subscription=member.metadata(group.protocol_name or ""),
        assignment=assignment,
    )


def group_of_record(group_id: str, value: messages.GroupMetadataValue, clock: Clock) -> ClassicGroup:
    """Build a group from its record: Stable, or Empty if it has no members."""
    state = ClassicGroupState.STABLE if value.members else ClassicGroupState.EMPTY
    group = ClassicGroup(group_id, clock, state=state)
    group.generation_id = value.generation
    group.protocol_type = value.protocol_type
    group.protocol_name = value.protocol
    group.state_since_ms = value.current_state_timestamp
    for stored in value.members:
        group.add(_member_of_record(stored, value))
    if value.leader in group.members:
        group.leader_id = value.leader
    group.note_subscriptions()
    return group


def _member_of_record(
    stored: messages.GroupMetadataValueMemberMetadata, value: messages.GroupMetadataValue
) -> ClassicMember:
    # Version 0 records have no rebalance timeout and use the session timeout.
    rebalance_timeout_ms = (
        stored.session_timeout if stored.rebalance_timeout < 0 else stored.rebalance_timeout
    )
    return ClassicMember(
        member_id=stored.member_id,
        group_instance_id=stored.group_instance_id,
        client_id=stored.client_id,
        client_host=stored.client_host,
        rebalance_timeout_ms=rebalance_timeout_ms,
        session_timeout_ms=stored.session_timeout,
        protocol_type=value.protocol_type,
        protocols=((value.protocol or "", bytes(stored.subscription)),),
        assignment=bytes(stored.assignment),
    )


def _record(group_id: str, value: messages.GroupMetadataValue) -> CoordinatorRecord:
    return CoordinatorRecord(
        key=messages.GroupMetadataKey(group=group_id), value=value, value_version=VALUE_VERSION
    )
