"""Validation of ConsumerGroupHeartbeat requests, alone and against the member's state."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.consumer.group import ConsumerGroup
from barnabas.coordinator.consumer.member import (
    LEAVE_EPOCH,
    STATIC_LEAVE_EPOCH,
    ConsumerGroupMember,
    PartitionEpochs,
)
from barnabas.coordinator.consumer.reconcile import OwnedPartitions
from barnabas.coordinator.model.config import GroupConfig
from barnabas.protocol import messages

JOIN_EPOCH: Final = 0
_FIRST_VERSION_WITH_CLIENTS_MEMBER_ID: Final = 1


def check_heartbeat(
    request: messages.ConsumerGroupHeartbeatRequest, api_version: int, assignors: Sequence[str]
) -> None:
    """Validate the fields of a heartbeat, independently of group state.

    Raises:
        ApiError: INVALID_REQUEST, UNSUPPORTED_ASSIGNOR.
    """
    epoch = request.member_epoch
    if api_version >= _FIRST_VERSION_WITH_CLIENTS_MEMBER_ID or epoch > 0 or epoch == LEAVE_EPOCH:
        _check_text(request.member_id, "The member id is empty.")
    _check_text(request.group_id, "The group id is empty.")
    _check_text(request.instance_id, "The instance id is empty.")
    _check_text(request.rack_id, "The rack id is empty.")
    if epoch == JOIN_EPOCH:
        if request.rebalance_timeout_ms == -1:
            raise _invalid("A joining member must give its rebalance timeout.")
        if request.topic_partitions is None or request.topic_partitions:
            raise _invalid("A joining member must send an empty list of owned partitions.")
        if request.subscribed_topic_names is None and request.subscribed_topic_regex is None:
            raise _invalid("A joining member must subscribe by topic names or by a regular expression.")
    elif epoch == STATIC_LEAVE_EPOCH:
        if request.instance_id is None:
            raise _invalid("Only a member with an instance id can leave temporarily.")
    elif epoch < STATIC_LEAVE_EPOCH:
        raise _invalid("The member epoch cannot be below -2.")
    if request.server_assignor is not None and request.server_assignor not in assignors:
        raise ApiError(
            ErrorCode.UNSUPPORTED_ASSIGNOR,
            f"There is no server-side assignor {request.server_assignor}; use one of {', '.join(assignors)}.",
        )


def _check_text(text: str | None, message: str) -> None:
    if text is not None and not text.strip():
        raise _invalid(message)


def _invalid(message: str) -> ApiError:
    return ApiError(ErrorCode.INVALID_REQUEST, message)


def check_room(group: ConsumerGroup, config: GroupConfig, member_id: str, instance_id: str | None) -> None:
    """Raise GROUP_MAX_SIZE_REACHED if the group is full and has neither this member id nor instance id."""
    if instance_id is not None and instance_id in group.static_members:
        return
    if len(group.members) >= config.group_consumer_max_size and member_id not in group.members:
        raise ApiError(
            ErrorCode.GROUP_MAX_SIZE_REACHED,
            f"The group is full: group.consumer.max.size is {config.group_consumer_max_size}.",
        )


def check_epoch(member: ConsumerGroupMember, epoch: int, owned: OwnedPartitions | None) -> None:
    """Check a heartbeat's epoch: 0 (join), the current one, or the previous if a response was lost.

    With the previous epoch, the client may report owning only partitions still assigned to it; otherwise it
    is a zombie.

    Raises:
        ApiError: FENCED_MEMBER_EPOCH.
    """
    if epoch in (JOIN_EPOCH, member.member_epoch):
        return
    if epoch == member.previous_member_epoch < member.member_epoch and _is_subset(owned, member.assigned):
        return
    relation = "greater" if epoch > member.member_epoch else "smaller"
    raise ApiError(
        ErrorCode.FENCED_MEMBER_EPOCH,
        f"Member epoch {epoch} is {relation} than the coordinator's, {member.member_epoch}. "
        "Give up all partitions and join again.",
    )


def _is_subset(owned: OwnedPartitions | None, assigned: PartitionEpochs) -> bool:
    nothing: Mapping[int, int] = {}
    return owned is not None and all(
        topic_id in assigned and all(partition in assigned.get(topic_id, nothing) for partition in partitions)
        for topic_id, partitions in owned.items()
    )


def check_released(existing: ConsumerGroupMember, member_id: str, instance_id: str) -> None:
    """Raise UNRELEASED_INSTANCE_ID unless the previous holder of the instance id has left."""
    if existing.member_epoch != STATIC_LEAVE_EPOCH:
        raise ApiError(
            ErrorCode.UNRELEASED_INSTANCE_ID,
            f"Member {member_id} cannot take instance id {instance_id} until member "
            f"{existing.member_id} leaves.",
        )


def known_static_member(group: ConsumerGroup, member_id: str, instance_id: str) -> ConsumerGroupMember:
    """Return an instance id's member; raise UNKNOWN_MEMBER_ID, or FENCED_INSTANCE_ID if not `member_id`."""
    member = group.static_member(instance_id)
    if member is None:
        raise ApiError(ErrorCode.UNKNOWN_MEMBER_ID, f"No member has instance id {instance_id}.")
    check_not_fenced(member, member_id, instance_id)
    return member


def check_not_fenced(member: ConsumerGroupMember, member_id: str, instance_id: str) -> None:
    """Raise FENCED_INSTANCE_ID if the instance id's holder, `member`, has another member id."""
    if member.member_id != member_id:
        raise ApiError(
            ErrorCode.FENCED_INSTANCE_ID,
            f"Member {member_id} has lost instance id {instance_id} to member {member.member_id}.",
        )
