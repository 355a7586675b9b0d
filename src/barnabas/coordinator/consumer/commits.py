"""Validation of offset commits by members of consumer groups and streams groups.

A commit carries the member epoch, which may be stale while a heartbeat response with the next epoch is in
flight. An older epoch is therefore accepted for partitions that the member has owned since that epoch or
earlier (KIP-1251), because no other member can have committed for them.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.consumer.member import ConsumerGroupMember, EpochMember
from barnabas.coordinator.model.group import OffsetCommitCheck

_FIRST_VERSION_WITH_MEMBER_EPOCH: Final = 9

AssignedSince = Callable[[Any, str, bytes, int], int | None]
"""(member, topic, topic id, partition) -> the epoch since which the member owns it; None if it does not."""


def _partition_assigned_since(
    member: ConsumerGroupMember, _: str, topic_id: bytes, number: int
) -> int | None:
    return member.assignment_epoch_of(topic_id, number)


def check_commit(
    members: Mapping[str, EpochMember],
    group_id: str,
    member_id: str,
    instance_id: str | None,
    epoch: int,
    *,
    is_transactional: bool,
    api_version: int,
    assigned_since: AssignedSince = _partition_assigned_since,
) -> OffsetCommitCheck | None:
    """Validate the committer's member id and epoch; return a per-partition check for an older epoch.

    None means that every partition may be committed. Raises as `Group.check_offset_commit`.
    """
    if epoch < 0 and not members:
        return None  # the admin client, or a consumer that assigns partitions itself
    if is_transactional and epoch == -1 and not member_id and instance_id is None:
        return None  # a producer that sends no group metadata
    member = members.get(member_id)
    if member is None:
        raise ApiError(ErrorCode.UNKNOWN_MEMBER_ID, f"Group {group_id} has no member {member_id}.")
    if (
        not is_transactional
        and not member.uses_classic_protocol
        and api_version < _FIRST_VERSION_WITH_MEMBER_EPOCH
    ):
        raise ApiError(
            ErrorCode.UNSUPPORTED_VERSION,
            "A member of the consumer or streams protocol needs at least OffsetCommit v9.",
        )
    if epoch == member.member_epoch:
        return None
    if epoch > member.member_epoch:
        raise _stale(member, epoch, f"is ahead of the member's epoch, {member.member_epoch}.")
    return _check_by_assignment_epoch(member, epoch, assigned_since)


def _check_by_assignment_epoch(
    member: EpochMember, epoch: int, assigned_since: AssignedSince
) -> OffsetCommitCheck:
    def check(topic: str, topic_id: bytes, partition: int) -> None:
        since = assigned_since(member, topic, topic_id, partition)
        if since is None:
            raise ApiError(
                _code(member),
                f"The member does not own partition {topic}-{partition}.",
            )
        if epoch < since:
            raise _stale(
                member,
                epoch,
                f"predates epoch {since}, in which the member was assigned {topic}-{partition}.",
            )

    return check


def _code(member: EpochMember) -> ErrorCode:
    return ErrorCode.ILLEGAL_GENERATION if member.uses_classic_protocol else ErrorCode.STALE_MEMBER_EPOCH


def _stale(member: EpochMember, epoch: int, what: str) -> ApiError:
    name = "generation id" if member.uses_classic_protocol else "member epoch"
    return ApiError(_code(member), f"The commit's {name} {epoch} {what}")
