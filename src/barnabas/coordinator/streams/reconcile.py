"""Moves one member towards its target tasks: close first, then open.

As in a consumer group, a member acknowledges its revocations before it gets new tasks, and an active task has
one owner. In addition, a process holds a task in only one thread, whatever the roles, because its threads
share the state directory. A task that only changes its role within a member is not closed in between, so that
its state stays in memory.
"""

from __future__ import annotations

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.consumer.member import MemberState
from barnabas.coordinator.runtime.copies import replace
from barnabas.coordinator.streams.group import Holders
from barnabas.coordinator.streams.member import NO_TASKS, StreamsGroupMember, Task, Tasks

_ACTIVE, _WARMUP = 0, 2


def reconcile(
    member: StreamsGroupMember, target_epoch: int, target: Tasks, holders: Holders, owned: Tasks | None
) -> StreamsGroupMember:
    """Return a member that is not yet at its target, moved one step; an equal one if it has to wait.

    Args:
        owned: the tasks that the client reports; None if omitted, which acknowledges nothing.
    Raises:
        ApiError: FENCED_MEMBER_EPOCH, a newer broker wrote the member's state and it still has tasks.
    """
    epoch_while_revoking = member.member_epoch
    if member.state is MemberState.UNREVOKED_PARTITIONS:
        if owned is None or owned.overlaps(member.pending_revocation):
            return member
        epoch_while_revoking += 1
    elif member.state is MemberState.UNKNOWN:
        if owned != NO_TASKS:
            raise ApiError(
                ErrorCode.FENCED_MEMBER_EPOCH,
                "The stored state of this member is not one that this broker knows; join the group again.",
            )
        epoch_while_revoking = target_epoch

    has = member.assigned
    if has == target and member.state is MemberState.STABLE:
        return replace(member, member_epoch=target_epoch, previous_member_epoch=member.member_epoch)
    wanted = Tasks(*map(frozenset.difference, target, has, strict=True))
    free = Tasks(
        *(
            frozenset([task for task in tasks if _is_free(member, task, role, holders)])
            for role, tasks in enumerate(wanted)
        )
    )
    # A replica that is to become active keeps running until the active task is free.
    kept = Tasks(
        has.active & target.active,
        has.standby & (target.standby | target.active) | free.standby & (has.active | has.warmup),
        has.warmup & (target.warmup | target.active) | free.warmup & has.standby,
    )
    revoked = Tasks(
        has.active - kept.active,
        has.standby - kept.standby - kept.warmup,
        has.warmup - kept.warmup - kept.standby,
    )
    if any(revoked) and (owned is None or owned.overlaps(revoked)):
        epoch, state, assigned = epoch_while_revoking, MemberState.UNREVOKED_PARTITIONS, kept
    else:
        epoch, revoked = target_epoch, NO_TASKS
        state = MemberState.STABLE if free == wanted else MemberState.UNRELEASED_PARTITIONS
        assigned = Tasks(
            kept.active | free.active,
            kept.standby - free.active | free.standby,
            kept.warmup - free.active | free.warmup,
        )
    return replace(
        member,
        member_epoch=epoch,
        previous_member_epoch=member.member_epoch,
        state=state,
        assigned=assigned,
        pending_revocation=revoked,
        epochs={
            task: member.epochs[task] if task in has.active else target_epoch
            for task in assigned.active | revoked.active
        },
    )


def _is_free(member: StreamsGroupMember, task: Task, role: int, holders: Holders) -> bool:
    """Whether a member may take a task in a role that it does not have it in."""
    for held_as, process_id in holders.get(task, ()):
        if held_as == role == _ACTIVE:
            return False
        converts = task in member.assigned[held_as] and (held_as, role) != (_ACTIVE, _WARMUP)
        if process_id == member.process_id and not converts:
            return False
    return True
