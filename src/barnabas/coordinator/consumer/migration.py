"""Online migration of groups between the classic and the consumer protocol (KIP-848).

A classic group of consumers is upgraded when the first consumer-protocol member joins. Its members keep their
partitions and continue to use the classic protocol (`consumer/classic.py`). The group is downgraded when its
last consumer-protocol member leaves, and the remaining members rebalance. The downgrade record stores the
partitions that they own, not their targets, which other members may still own.
`group.consumer.migration.policy` sets the allowed directions.

One batch deletes the old group and creates the new one, so a crash cannot leave a partial migration.
"""

from __future__ import annotations

import logging
from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING, Any

from barnabas.base.errors import ApiError, DecodeError, ErrorCode
from barnabas.coordinator.assignors.assignments import Partitions
from barnabas.coordinator.classic.group import ClassicGroup, ClassicGroupState, ClassicMember
from barnabas.coordinator.classic.records import generation_record
from barnabas.coordinator.consumer import records
from barnabas.coordinator.consumer.group import ConsumerGroup
from barnabas.coordinator.consumer.member import (
    ClassicMetadata,
    ClassicProtocol,
    ConsumerGroupMember,
)
from barnabas.coordinator.model.config import GroupConfig
from barnabas.coordinator.model.consumer_protocol import (
    CONSUMER_PROTOCOL_TYPE,
    named,
    protocol_version,
    read_assignment,
    read_subscription,
    write_assignment,
)
from barnabas.coordinator.runtime.outcome import CoordinatorRecord, Outcome
from barnabas.metadata.image import MetadataImage
from barnabas.protocol import messages

if TYPE_CHECKING:
    from barnabas.coordinator.consumer.core import ConsumerGroupCore

_log = logging.getLogger(__name__)


def allows_upgrade(config: GroupConfig) -> bool:
    return config.group_consumer_migration_policy.lower() in ("upgrade", "bidirectional")


def allows_downgrade(config: GroupConfig) -> bool:
    return config.group_consumer_migration_policy.lower() in ("downgrade", "bidirectional")


def allows_classic_members(config: GroupConfig) -> bool:
    return config.group_consumer_migration_policy.lower() != "disabled"


# Classic to consumer


def upgrade(core: ConsumerGroupCore, classic: ClassicGroup, made: list[CoordinatorRecord]) -> ConsumerGroup:
    """Return the consumer group that will replace a classic group; add the records for that to `made`.

    Raises:
        ApiError: GROUP_ID_NOT_FOUND, it cannot be upgraded.
    """
    config = core.config(classic.group_id)
    if not allows_upgrade(config):
        raise _cannot_upgrade(classic, "group.consumer.migration.policy does not allow upgrades.")
    if not classic.speaks_consumer_protocol:
        raise _cannot_upgrade(classic, "its members are not consumers.")
    if len(classic.members) > config.group_consumer_max_size:
        raise _cannot_upgrade(classic, "it is larger than group.consumer.max.size.")
    group = ConsumerGroup(classic.group_id)
    epoch = classic.generation_id
    protocol = classic.protocol_name or classic.select_protocol()
    for member in classic.members.values():
        try:
            target = _target_of(member, core.context.image)
            group.update_member(_consumer_member(member, protocol, epoch, target))
        except DecodeError:
            raise _cannot_upgrade(
                classic, "a member's subscription or assignment cannot be decoded."
            ) from None
        if target is None:
            raise _cannot_upgrade(
                classic,
                "its assignor keeps user data in assignments. Switch to a built-in assignor first.",
            )
        group.set_target(member.member_id, target)
    group.set_group_epoch(epoch, core.topics.metadata_hash(group.subscriptions.topics))
    group.set_assignment_epoch(epoch, 0)
    made.extend(classic.tombstones())
    made.extend(_all_records(group))
    for member in classic.members.values():
        core.start_session(group.group_id, member.member_id, member.session_timeout_ms)
    _log.info("group %r: upgraded to a consumer group", group.group_id)
    return group


def _cannot_upgrade(classic: ClassicGroup, reason: str) -> ApiError:
    _log.info("group %r cannot become a consumer group: %s", classic.group_id, reason)
    return ApiError(
        ErrorCode.GROUP_ID_NOT_FOUND,
        f"Classic group {classic.group_id} cannot become a consumer group: {reason}",
    )


def _target_of(member: ClassicMember, image: MetadataImage) -> Partitions | None:
    """Return a classic member's assignment; None if it has user data, which an upgrade would lose."""
    if not member.assignment:
        return {}
    assignment = read_assignment(member.assignment)
    if assignment.user_data:
        return None
    return {
        image.topics[topic.topic].topic_id: frozenset(topic.partitions)
        for topic in assignment.assigned_partitions
        if topic.topic in image.topics and topic.partitions
    }


def _consumer_member(
    member: ClassicMember, protocol: str, epoch: int, target: Partitions | None
) -> ConsumerGroupMember:
    subscription = read_subscription(member.metadata(protocol))
    return ConsumerGroupMember(
        member_id=member.member_id,
        member_epoch=epoch,
        previous_member_epoch=epoch,
        instance_id=member.group_instance_id,
        rack_id=subscription.rack_id or None,
        rebalance_timeout_ms=member.rebalance_timeout_ms,
        client_id=member.client_id,
        client_host=member.client_host,
        subscribed_topic_names=frozenset(subscription.topics),
        assigned={topic_id: dict.fromkeys(numbers, epoch) for topic_id, numbers in (target or {}).items()},
        classic=ClassicMetadata(
            session_timeout_ms=member.session_timeout_ms,
            protocols=tuple(
                ClassicProtocol(name=name, metadata=bytes(metadata)) for name, metadata in member.protocols
            ),
        ),
    )


def _all_records(group: ConsumerGroup) -> list[CoordinatorRecord]:
    group_id = group.group_id
    members = group.members.values()
    return [
        *(records.member_record(group_id, member) for member in members),
        records.group_epoch_record(group_id, group.group_epoch, group.metadata_hash),
        *(records.target_record(group_id, name, group.target(name)) for name in group.members),
        records.target_epoch_record(group_id, group.assignment_epoch, group.assigned_at_ms),
        *(records.current_assignment_record(group_id, member) for member in members),
    ]


# Consumer to classic


def may_downgrade(
    group: ConsumerGroup, leaving: Collection[ConsumerGroupMember], config: GroupConfig
) -> bool:
    """Whether the members that remain after `leaving` are all classic, and the config allows a downgrade."""
    left = len(group.members) - len(leaving)
    classic_left = group.classic_member_count - sum(member.uses_classic_protocol for member in leaving)
    return 0 < left == classic_left and _fits_classic(group, left, config)


def may_downgrade_for(
    group: ConsumerGroup, replaced: ConsumerGroupMember | None, config: GroupConfig
) -> bool:
    """Whether `replaced` is the last consumer-protocol member, and the config allows a downgrade."""
    return (
        replaced is not None
        and not replaced.uses_classic_protocol
        and group.classic_member_count == len(group.members) - 1
        and _fits_classic(group, len(group.members), config)
    )


def _fits_classic(group: ConsumerGroup, member_count: int, config: GroupConfig) -> bool:
    if not allows_downgrade(config):
        _log.info("group %r stays a consumer group: online downgrade is disabled", group.group_id)
        return False
    if member_count > config.group_max_size:
        _log.info("group %r stays a consumer group: it is larger than group.max.size", group.group_id)
        return False
    return True


def remaining_members(
    group: ConsumerGroup, leaving: Collection[ConsumerGroupMember]
) -> list[tuple[ConsumerGroupMember, Partitions]]:
    """Return the members other than `leaving`, each with the partitions that it owns."""
    gone = {member.member_id for member in leaving}
    return [
        (member, owned_partitions(member))
        for member in group.members.values()
        if member.member_id not in gone
    ]


def owned_partitions(member: ConsumerGroupMember) -> Partitions:
    """Return the partitions that a member owns, including those pending revocation."""
    assigned, pending = member.assigned, member.pending_revocation
    return {
        topic_id: frozenset(assigned.get(topic_id, ())) | frozenset(pending.get(topic_id, ()))
        for topic_id in assigned.keys() | pending.keys()
    }


def downgrade(
    core: ConsumerGroupCore,
    group: ConsumerGroup,
    made: Sequence[CoordinatorRecord],
    members: Sequence[tuple[ConsumerGroupMember, Partitions]],
    now_ms: int,
    *,
    reason: str | None,
) -> Outcome[Any]:
    """Return the outcome that converts a consumer group to a classic group.

    Args:
        made: records that delete the consumer group.
        members: the remaining members, all classic, with the partitions that they own.
        reason: why an immediate rebalance is needed; None if it is not.
    Raises:
        ApiError: GROUP_ID_NOT_FOUND, a member's subscription cannot be read.
    """
    classic = ClassicGroup(group.group_id, core.context.clock, state=ClassicGroupState.STABLE)
    for member, _ in members:
        classic.add(_classic_member(member))
    classic.generation_id = group.group_epoch
    classic.protocol_name = classic.select_protocol()
    classic.state_since_ms = now_ms
    described = []
    for member, has in members:
        try:
            described.append(
                _member_metadata(
                    classic.members[member.member_id], classic.protocol_name, has, core.context.image
                )
            )
        except DecodeError as error:
            raise ApiError(
                ErrorCode.GROUP_ID_NOT_FOUND,
                f"Group {group.group_id} cannot become a classic group: {error}.",
            ) from None
    member_ids = list(group.members)  # copied because replay removes them
    _log.info("group %r: downgraded to a classic group", group.group_id)
    return Outcome(
        records=[*made, generation_record(classic, described, classic.leader_id)],
        replayed=lambda: _resume_classic(core, group.group_id, member_ids, reason, now_ms),
    )


def _classic_member(member: ConsumerGroupMember) -> ClassicMember:
    assert member.classic is not None
    return ClassicMember(
        member_id=member.member_id,
        group_instance_id=member.instance_id,
        client_id=member.client_id,
        client_host=member.client_host,
        rebalance_timeout_ms=member.rebalance_timeout_ms,
        session_timeout_ms=member.classic.session_timeout_ms,
        protocol_type=CONSUMER_PROTOCOL_TYPE,
        protocols=[(protocol.name, protocol.metadata) for protocol in member.classic.protocols],
    )


def _member_metadata(
    member: ClassicMember, protocol: str, has: Partitions, image: MetadataImage
) -> messages.GroupMetadataValueMemberMetadata:
    subscription = member.metadata(protocol)
    return messages.GroupMetadataValueMemberMetadata(
        member_id=member.member_id,
        group_instance_id=member.group_instance_id,
        client_id=member.client_id,
        client_host=member.client_host,
        rebalance_timeout=member.rebalance_timeout_ms,
        session_timeout=member.session_timeout_ms,
        subscription=subscription,
        assignment=write_assignment(named(has, image), protocol_version(subscription)),
    )


def _resume_classic(
    core: ConsumerGroupCore, group_id: str, member_ids: list[str], reason: str | None, now_ms: int
) -> None:
    """Start a downgraded group's sessions after replay, and a rebalance if `reason` is given.

    This does not wait for the commit: the records describe a stable group, whose unassigned partitions would
    not be consumed until another member joined.
    """
    for member_id in member_ids:
        core.cancel_timers(group_id, member_id)
    classic = core.groups.get(group_id)
    if not isinstance(classic, ClassicGroup):
        return  # its record could not be replayed
    core.classic.resume(classic)
    if reason is not None:
        core.classic.prepare_rebalance(classic, f"downgraded from a consumer group: {reason}", now_ms)
