"""Validation of ConsumerGroupHeartbeat requests, alone and against the member's state.

The checks that take any `EpochGroup` or `EpochMember` also serve StreamsGroupHeartbeat.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.consumer.epoch_group import EpochGroup
from barnabas.coordinator.consumer.group import ConsumerGroup
from barnabas.coordinator.consumer.member import (
    LEAVE_EPOCH,
    STATIC_LEAVE_EPOCH,
    ConsumerGroupMember,
    EpochMember,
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
    check_member_fields(request)
    if epoch == JOIN_EPOCH:
        if request.topic_partitions is None or request.topic_partitions:
            raise _invalid("A joining member must send an empty list of owned partitions.")
        if request.subscribed_topic_names is None and request.subscribed_topic_regex is None:
            raise _invalid("A joining member must subscribe by topic names or by a regular expression.")
    if request.server_assignor is not None and request.server_assignor not in assignors:
        raise ApiError(
            ErrorCode.UNSUPPORTED_ASSIGNOR,
            f"There is no server-side assignor {request.server_assignor}; use one of {', '.join(assignors)}.",
        )


def check_member_fields(
    request: messages.ConsumerGroupHeartbeatRequest | messages.StreamsGroupHeartbeatRequest,
) -> None:
    """Raise INVALID_REQUEST for a bad group id, instance id, rack id, rebalance timeout or member epoch."""
    _check_text(request.group_id, "The group id is empty.")
    _check_text(request.instance_id, "The instance id is empty.")
    _check_text(request.rack_id, "The rack id is empty.")
    if request.member_epoch == JOIN_EPOCH and request.rebalance_timeout_ms == -1:
        raise _invalid("A joining member must give its rebalance timeout.")
    if request.member_epoch == STATIC_LEAVE_EPOCH and request.instance_id is None:
        raise _invalid("Only a member with an instance id can leave temporarily.")
    if request.member_epoch < STATIC_LEAVE_EPOCH:
        raise _invalid("The member epoch cannot be below -2.")


def _check_text(text: str | None, message: str) -> None:
    if text is not None and not text.strip():
        raise _invalid(message)


def _invalid(message: str) -> ApiError:
    return ApiError(ErrorCode.INVALID_REQUEST, message)


def check_room(group: ConsumerGroup, config: GroupConfig, member_id: str, instance_id: str | None) -> None:
    """Raise GROUP_MAX_SIZE_REACHED if the group is full and has neither this member id nor instance id."""
    check_size(group, config.group_consumer_max_size, member_id, instance_id)


def check_size(group: EpochGroup[Any, Any], size_max: int, member_id: str, instance_id: str | None) -> None:
    """Like `check_room`, for either group type."""
    if instance_id is not None and instance_id in group.static_members:
        return
    if len(group.members) >= size_max and member_id not in group.members:
        raise ApiError(
            ErrorCode.GROUP_MAX_SIZE_REACHED,
            f"The group is full: group.{group.protocol}.max.size is {size_max}.",
        )


def check_epoch(member: ConsumerGroupMember, epoch: int, owned: OwnedPartitions | None) -> None:
    """Check a heartbeat's epoch: 0 (join), the current one, or the previous if a response was lost.

    With the previous epoch, the client may report owning only partitions still assigned to it; otherwise it
    is a zombie.

    Raises:
        ApiError: FENCED_MEMBER_EPOCH.
    """
    if epoch not in (JOIN_EPOCH, member.member_epoch):
        check_other_epoch(member, epoch, owns_only_assigned=_is_subset(owned, member.assigned))


def check_other_epoch(member: EpochMember, epoch: int, *, owns_only_assigned: bool) -> None:
    """The part of `check_epoch` for an epoch that is neither 0 nor the current one, for either group type."""
    if epoch == member.previous_member_epoch < member.member_epoch and owns_only_assigned:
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


def check_released(existing: EpochMember, member_id: str, instance_id: str) -> None:
    """Raise UNRELEASED_INSTANCE_ID unless the previous holder of the instance id has left."""
    if existing.member_epoch != STATIC_LEAVE_EPOCH:
        raise ApiError(
            ErrorCode.UNRELEASED_INSTANCE_ID,
            f"Member {member_id} cannot take instance id {instance_id} until member "
            f"{existing.member_id} leaves.",
        )


def known_static_member[Member: EpochMember](
    group: EpochGroup[Member, Any], member_id: str, instance_id: str
) -> Member:
    """Return an instance id's member; raise UNKNOWN_MEMBER_ID, or FENCED_INSTANCE_ID if not `member_id`."""
    member = group.static_member(instance_id)
    if member is None:
        raise ApiError(ErrorCode.UNKNOWN_MEMBER_ID, f"No member has instance id {instance_id}.")
    check_not_fenced(member, member_id, instance_id)
    return member


def check_not_fenced(member: EpochMember, member_id: str, instance_id: str) -> None:
    """Raise FENCED_INSTANCE_ID if the instance id's holder, `member`, has another member id."""
    if member.member_id != member_id:
        raise ApiError(
            ErrorCode.FENCED_INSTANCE_ID,
            f"Member {member_id} has lost instance id {instance_id} to member {member.member_id}.",
        )
