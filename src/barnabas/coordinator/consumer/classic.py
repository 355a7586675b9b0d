"""JoinGroup, SyncGroup, Heartbeat and LeaveGroup for classic-protocol members of a consumer group.

To such a client the group looks like a classic group in which it is never the leader. REBALANCE_IN_PROGRESS
in a heartbeat response makes it revoke partitions and rejoin. JoinGroup reconciles it as a
ConsumerGroupHeartbeat would, without waiting for other members, and SyncGroup returns its partitions. Its
generation is its member epoch. Both protocols can thus share a group during an upgrade.
"""

from __future__ import annotations

import logging
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from barnabas.base.errors import ApiError, DecodeError, ErrorCode
from barnabas.base.uuids import random_uuid, uuid_text
from barnabas.coordinator.consumer.checks import check_not_fenced, check_room, known_static_member
from barnabas.coordinator.consumer.epoch_groups import JOIN, SYNC
from barnabas.coordinator.consumer.group import ConsumerGroup
from barnabas.coordinator.consumer.heartbeat import replace_static_member
from barnabas.coordinator.consumer.member import (
    ClassicMetadata,
    ClassicProtocol,
    ConsumerGroupMember,
    MemberState,
)
from barnabas.coordinator.consumer.migration import (
    allows_classic_members,
    downgrade,
    may_downgrade_for,
    owned_partitions,
    remaining_members,
)
from barnabas.coordinator.consumer.resolution import RegexChange, note_regex
from barnabas.coordinator.consumer.update import ConsumerGroupUpdate
from barnabas.coordinator.model.consumer_protocol import (
    CONSUMER_PROTOCOL_TYPE,
    named,
    protocol_version,
    read_subscription,
    write_assignment,
)
from barnabas.coordinator.model.group import GroupClient
from barnabas.coordinator.runtime.outcome import CoordinatorRecord, Outcome
from barnabas.protocol import messages

if TYPE_CHECKING:
    from barnabas.coordinator.consumer.core import ConsumerGroupCore
    from barnabas.metadata.image import MetadataImage

_log = logging.getLogger(__name__)

_FIRST_WITH_MEMBER_ID_REQUIRED: Final = 4


def join(
    core: ConsumerGroupCore,
    client: GroupClient,
    request: messages.JoinGroupRequest,
    api_version: int,
    now_ms: int,
) -> Outcome[messages.JoinGroupResponse]:
    """Handle a JoinGroup for a non-empty consumer group.

    Raises:
        ApiError: INCONSISTENT_GROUP_PROTOCOL, GROUP_MAX_SIZE_REACHED, UNKNOWN_MEMBER_ID, FENCED_INSTANCE_ID.
    """
    group = core.group(request.group_id)
    config = core.config(group.group_id)
    if not allows_classic_members(config):
        raise _inconsistent(
            f"Group {group.group_id} uses the consumer protocol, and "
            "group.consumer.migration.policy admits no classic members."
        )
    instance_id = request.group_instance_id
    member_id = request.member_id or uuid_text(random_uuid(core.context.entropy))
    check_room(group, config, member_id, instance_id)
    _check_protocols(group, member_id, request)
    if not request.member_id and instance_id is None and api_version >= _FIRST_WITH_MEMBER_ID_REQUIRED:
        return Outcome(
            response=messages.JoinGroupResponse(member_id=member_id, error_code=ErrorCode.MEMBER_ID_REQUIRED)
        )
    made: list[CoordinatorRecord] = []
    replaced = group.static_member(instance_id)
    before = _find_member(group, member_id, request, made)
    subscription = _subscription(request)
    member = _updated_member(before, client, request, subscription)
    if member_id not in group.members:
        core.context.note_member(group.group_id, member, "joined", topics=member.subscribed_topic_names)
    update = ConsumerGroupUpdate(core, group, before, member, made, now_ms)
    names_changed = update.note_member()
    changed = note_regex(core, update, now_ms, client.may_describe) is not RegexChange.NONE or names_changed
    update.raise_epoch(bump=changed)
    owned = {
        core.context.image.topics[topic.topic].topic_id: topic.partitions
        for topic in subscription.owned_partitions
        if topic.topic in core.context.image.topics
    }
    if may_downgrade_for(group, replaced, config):
        assert replaced is not None
        return _join_downgraded(core, update, replaced, changed, owned, now_ms)
    epoch, target = update.find_target()
    update.move_member(epoch, target, subscription_changed=changed, owned=owned)
    return Outcome(
        records=made,
        response=_response(update.member),
        appended=lambda error: _start_sync(core, group.group_id, update.member, error),
    )


def _join_downgraded(  # noqa: PLR0917
    core: ConsumerGroupCore,
    update: ConsumerGroupUpdate,
    replaced: ConsumerGroupMember,
    changed: bool,
    owned: dict[bytes, list[int]],
    now_ms: int,
) -> Outcome[messages.JoinGroupResponse]:
    """Convert the group to classic, as its last consumer-protocol member (static) rejoined by JoinGroup."""
    group = update.group
    epoch = group.assignment_epoch
    reason = None
    if epoch < update.group_epoch:
        reason = "its assignment is stale"
    else:
        target = group.target(replaced.member_id)
        update.move_member(epoch, target, subscription_changed=changed, owned=owned)
    member = update.member
    stay = [*remaining_members(group, [replaced]), (member, owned_partitions(member))]
    if reason is None and not all(one.is_reconciled_to(epoch) for one, _ in stay):
        reason = "its members are not reconciled"
    ids = [member.member_id if name == replaced.member_id else name for name in group.members]
    outcome = downgrade(
        core,
        group,
        [*update.records, *group.tombstones_for(ids)],
        stay,
        now_ms,
        reason=reason,
    )
    return replace(outcome, response=_response(member))


def _inconsistent(message: str) -> ApiError:
    _log.info("%r", message)
    return ApiError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL, message)


def _check_protocols(group: ConsumerGroup, member_id: str, request: messages.JoinGroupRequest) -> None:
    """Require the `consumer` protocol type and a protocol that all classic members support."""
    everybody = group.classic_member_count
    fits = request.protocol_type == CONSUMER_PROTOCOL_TYPE and any(
        group.classic_protocols.get(protocol.name) == everybody for protocol in request.protocols
    )
    if not fits:
        raise _inconsistent(f"Member {member_id} shares no protocol with the group.")


def _find_member(
    group: ConsumerGroup,
    member_id: str,
    request: messages.JoinGroupRequest,
    made: list[CoordinatorRecord],
) -> ConsumerGroupMember:
    instance_id = request.group_instance_id
    if instance_id is not None and request.member_id:
        return known_static_member(group, member_id, instance_id)
    existing = group.static_member(instance_id)
    if existing is not None:
        return replace_static_member(group, existing, member_id, made)
    return group.members.get(member_id) or ConsumerGroupMember(member_id=member_id)


def _subscription(request: messages.JoinGroupRequest) -> messages.ConsumerProtocolSubscription:
    try:
        return read_subscription(bytes(request.protocols[0].metadata))
    except DecodeError:
        raise _inconsistent("The member's subscription cannot be decoded.") from None


def _updated_member(
    before: ConsumerGroupMember,
    client: GroupClient,
    request: messages.JoinGroupRequest,
    subscription: messages.ConsumerProtocolSubscription,
) -> ConsumerGroupMember:
    timeout_ms = request.rebalance_timeout_ms
    return replace(
        before,
        instance_id=before.instance_id if request.group_instance_id is None else request.group_instance_id,
        rack_id=subscription.rack_id or before.rack_id,
        rebalance_timeout_ms=before.rebalance_timeout_ms if timeout_ms == -1 else timeout_ms,
        subscribed_topic_names=frozenset(subscription.topics),
        subscribed_topic_regex="",
        client_id=client.client_id,
        client_host=client.host,
        classic=ClassicMetadata(
            session_timeout_ms=request.session_timeout_ms,
            protocols=tuple(
                ClassicProtocol(name=protocol.name, metadata=bytes(protocol.metadata))
                for protocol in request.protocols
            ),
        ),
    )


def _response(member: ConsumerGroupMember) -> messages.JoinGroupResponse:
    return messages.JoinGroupResponse(
        member_id=member.member_id,
        generation_id=member.member_epoch,
        protocol_type=CONSUMER_PROTOCOL_TYPE,
        protocol_name=_classic_metadata(member).protocols[0].name,
    )


def _classic_metadata(member: ConsumerGroupMember) -> ClassicMetadata:
    if member.classic is None:
        raise ApiError(
            ErrorCode.UNKNOWN_MEMBER_ID,
            f"Member {member.member_id} joined with the consumer protocol, not the classic one.",
        )
    return member.classic


def _start_sync(
    core: ConsumerGroupCore, group_id: str, member: ConsumerGroupMember, error: ApiError | None
) -> None:
    """After a successful join, start the member's session and its SyncGroup deadline."""
    if error is not None:
        return
    member_id = member.member_id
    core.context.timers.cancel((JOIN, group_id, member_id))
    core.start_session(group_id, member_id, _classic_metadata(member).session_timeout_ms)
    core.fence_after(SYNC, group_id, member_id, member.rebalance_timeout_ms, "it did not sync in time")


# Requests from existing members


def _known_member(
    group: ConsumerGroup, member_id: str, instance_id: str | None, generation_id: int
) -> ConsumerGroupMember:
    """Return the classic member that sent a request.

    Raises:
        ApiError: UNKNOWN_MEMBER_ID, FENCED_INSTANCE_ID, ILLEGAL_GENERATION.
    """
    if instance_id is None:
        member = group.member(member_id)
    else:
        found = group.static_member(instance_id)
        if found is None:
            raise ApiError(
                ErrorCode.UNKNOWN_MEMBER_ID,
                f"Group {group.group_id} has no member with instance id {instance_id}.",
            )
        check_not_fenced(found, member_id, instance_id)
        member = found
    _classic_metadata(member)
    if member.member_epoch != generation_id:
        raise ApiError(
            ErrorCode.ILLEGAL_GENERATION,
            f"Generation {generation_id} is wrong: member {member.member_id} is at epoch "
            f"{member.member_epoch}.",
        )
    return member


def sync(core: ConsumerGroupCore, request: messages.SyncGroupRequest) -> Outcome[messages.SyncGroupResponse]:
    """Handle a classic member's SyncGroup: respond with its assigned partitions.

    Raises:
        ApiError: as `_known_member`, INCONSISTENT_GROUP_PROTOCOL, REBALANCE_IN_PROGRESS.
    """
    group = core.group(request.group_id)
    member = _known_member(group, request.member_id, request.group_instance_id, request.generation_id)
    classic = _classic_metadata(member)
    joined_with = classic.protocols[0].name
    if request.protocol_type not in (None, CONSUMER_PROTOCOL_TYPE):
        raise _inconsistent(
            f"Member {member.member_id} sent protocol type {request.protocol_type}, but the "
            f"group's is {CONSUMER_PROTOCOL_TYPE}."
        )
    if request.protocol_name not in (None, joined_with):
        raise _inconsistent(
            f"Member {member.member_id} sent protocol {request.protocol_name}, but joined with {joined_with}."
        )
    if group.assignment_epoch > member.member_epoch and member.state is not MemberState.UNREVOKED_PARTITIONS:
        _expect_join(core, group.group_id, member)
        raise ApiError(
            ErrorCode.REBALANCE_IN_PROGRESS,
            f"Group {group.group_id} is rebalancing; member {member.member_id} must rejoin.",
        )
    core.context.timers.cancel((SYNC, group.group_id, member.member_id))
    core.start_session(group.group_id, member.member_id, classic.session_timeout_ms)
    return Outcome(
        response=messages.SyncGroupResponse(
            protocol_type=request.protocol_type,
            protocol_name=request.protocol_name,
            assignment=_assignment(member, core.context.image),
        )
    )


def _assignment(member: ConsumerGroupMember, image: MetadataImage) -> bytes:
    version = protocol_version(_classic_metadata(member).protocols[0].metadata)
    return write_assignment(named(member.assigned, image), version)


def _expect_join(core: ConsumerGroupCore, group_id: str, member: ConsumerGroupMember) -> None:
    """Start the member's rejoin deadline (its rebalance timeout), unless it is already running."""
    if not core.context.timers.is_scheduled((JOIN, group_id, member.member_id)):
        core.fence_after(
            JOIN, group_id, member.member_id, member.rebalance_timeout_ms, "it did not rejoin in time"
        )


def heartbeat(
    core: ConsumerGroupCore, request: messages.HeartbeatRequest
) -> Outcome[messages.HeartbeatResponse]:
    """Restart a classic member's session. Responds with REBALANCE_IN_PROGRESS if it must rejoin.

    Raises:
        ApiError: as `_known_member`.
    """
    group = core.group(request.group_id)
    member = _known_member(group, request.member_id, request.group_instance_id, request.generation_id)
    core.start_session(group.group_id, member.member_id, _classic_metadata(member).session_timeout_ms)
    should_join = (
        member.member_epoch < group.assignment_epoch
        or member.state is MemberState.UNREVOKED_PARTITIONS
        or (member.state is MemberState.UNRELEASED_PARTITIONS and not group.waits_for_others(member))
    )
    if not should_join:
        return Outcome(response=messages.HeartbeatResponse(), skips_sync=True)
    _expect_join(core, group.group_id, member)
    return Outcome(response=messages.HeartbeatResponse(error_code=ErrorCode.REBALANCE_IN_PROGRESS))


def leave(
    core: ConsumerGroupCore, request: messages.LeaveGroupRequest, now_ms: int
) -> Outcome[messages.LeaveGroupResponse]:
    """Handle a LeaveGroup: remove members of either protocol, with an error code per member."""
    group = core.group(request.group_id)
    leaving: dict[str, ConsumerGroupMember] = {}
    responses = []
    for identity in request.members:
        error_code = ErrorCode.NONE
        try:
            member = _leaving_member(group, identity)
        except ApiError as error:
            error_code = error.code
        else:
            leaving[member.member_id] = member
            core.context.note_member(group.group_id, member, "left", client_reason=identity.reason)
            _log.info(
                "group %r: member %r left, reason %r", group.group_id, member.member_id, identity.reason
            )
        responses.append(
            messages.LeaveGroupResponseMemberResponse(
                member_id=identity.member_id,
                group_instance_id=identity.group_instance_id,
                error_code=error_code,
            )
        )
    response = messages.LeaveGroupResponse(members=responses)
    return replace(core.remove_members(group, list(leaving.values()), now_ms), response=response)


def _leaving_member(
    group: ConsumerGroup, identity: messages.LeaveGroupRequestMemberIdentity
) -> ConsumerGroupMember:
    if identity.group_instance_id is None:
        return group.member(identity.member_id)
    if identity.member_id:
        return known_static_member(group, identity.member_id, identity.group_instance_id)
    member = group.static_member(identity.group_instance_id)
    if member is None:
        raise ApiError(
            ErrorCode.UNKNOWN_MEMBER_ID, f"No member has instance id {identity.group_instance_id}."
        )
    return member
