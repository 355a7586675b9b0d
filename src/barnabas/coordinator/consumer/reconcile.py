"""Reconciles one member towards its target assignment: revoke first, then assign (KIP-848).

Each member advances independently, on its own heartbeats. It stays at its epoch until it acknowledges its
revocations. It then moves to the target epoch and gets the free partitions of its target; the rest follow as
their owners release them. There is no group-wide barrier, and no partition ever has two owners.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from typing import Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.assignors.assignments import Partitions
from barnabas.coordinator.consumer.member import (
    NO_PARTITIONS,
    ConsumerGroupMember,
    MemberState,
    PartitionEpochs,
)
from barnabas.coordinator.runtime.copies import replace

_NONE: Final[Mapping[int, int]] = {}

OwnedPartitions = Mapping[bytes, Collection[int]]
"""The partitions that a client reports as owned, by topic id."""


@dataclass(slots=True, kw_only=True)  # one per request, so not frozen
class Goal:
    """The inputs for moving a member towards its target assignment.

    Attributes:
        target_epoch: the group's assignment epoch.
        topic_ids: existing topics that the member subscribes to now; the target may be older than that.
        subscription_changed: the current request changed it.
        partition_epoch: (topic id, partition) -> its owner's member epoch; -1 if it has no owner.
    """

    target_epoch: int
    target: Partitions
    topic_ids: frozenset[bytes]
    subscription_changed: bool
    partition_epoch: Callable[[bytes, int], int]


def reconcile(member: ConsumerGroupMember, goal: Goal, owned: OwnedPartitions | None) -> ConsumerGroupMember:
    """Return the member moved one step towards its target assignment; the same object if nothing changes.

    Args:
        owned: the partitions that the client reports owning; None if omitted, which acknowledges nothing.
    Raises:
        ApiError: FENCED_MEMBER_EPOCH, a newer broker wrote the member's state and it still owns partitions.
    """
    if member.state is MemberState.STABLE:
        if member.member_epoch != goal.target_epoch:
            return _next_assignment(member, goal, owned)
        return _without_unsubscribed(member, goal, owned) if goal.subscription_changed else member
    if member.state is MemberState.UNREVOKED_PARTITIONS:
        if not _may_own_any(owned, member.pending_revocation):
            return _next_assignment(member, goal, owned)
        return _without_unsubscribed(member, goal, owned) if goal.subscription_changed else member
    if member.state is MemberState.UNRELEASED_PARTITIONS:
        return _next_assignment(member, goal, owned)
    if owned is None or owned:
        raise ApiError(
            ErrorCode.FENCED_MEMBER_EPOCH,
            "The stored state of this member is not one that this broker knows; join the group again.",
        )
    return _next_assignment(member, goal, owned)


def _may_own_any(owned: OwnedPartitions | None, partitions: PartitionEpochs) -> bool:
    """Whether the client reports owning any of these partitions, or sent no report."""
    if owned is None:
        return True
    return any(
        partition in partitions.get(topic_id, _NONE)
        for topic_id, numbers in owned.items()
        for partition in numbers
    )


def _transition(
    member: ConsumerGroupMember,
    epoch: int,
    state: MemberState,
    assigned: PartitionEpochs,
    pending: PartitionEpochs = NO_PARTITIONS,
) -> ConsumerGroupMember:
    return replace(
        member,
        member_epoch=epoch,
        previous_member_epoch=member.member_epoch,
        state=state,
        assigned=assigned,
        pending_revocation=pending,
    )


def _without_unsubscribed(
    member: ConsumerGroupMember, goal: Goal, owned: OwnedPartitions | None
) -> ConsumerGroupMember:
    """Return the member with its unsubscribed topics revoked, without waiting for a new target assignment."""
    leaving = member.assigned.keys() - goal.topic_ids
    if not leaving:
        return member
    kept = {topic_id: epochs for topic_id, epochs in member.assigned.items() if topic_id not in leaving}
    pending = dict(member.pending_revocation)
    for topic_id in leaving:
        pending[topic_id] = {**pending.get(topic_id, {}), **member.assigned[topic_id]}
    if _may_own_any(owned, pending):
        return _transition(member, member.member_epoch, MemberState.UNREVOKED_PARTITIONS, kept, pending)
    return _transition(member, member.member_epoch, member.state, kept, member.pending_revocation)


def _has_exactly_its_target(member: ConsumerGroupMember, goal: Goal) -> bool:
    if member.assigned.keys() != goal.target.keys():
        return False
    for topic_id, epochs in member.assigned.items():
        if not epochs or topic_id not in goal.topic_ids or epochs.keys() != goal.target[topic_id]:
            return False
    return True


def _next_assignment(
    member: ConsumerGroupMember, goal: Goal, owned: OwnedPartitions | None
) -> ConsumerGroupMember:
    """Return the member told to revoke partitions outside its target or, if none, at the target epoch.

    In the second case it gets those partitions of its target that no other member owns.
    """
    if _has_exactly_its_target(member, goal):  # most members of a rebalance only move to the next epoch
        return _transition(member, goal.target_epoch, MemberState.STABLE, member.assigned)
    kept: dict[bytes, Mapping[int, int]] = {}
    revoked: dict[bytes, Mapping[int, int]] = {}
    free: dict[bytes, list[int]] = {}
    some_unreleased = False
    for topic_id in goal.target.keys() | member.assigned.keys():
        wanted = goal.target.get(topic_id, frozenset()) if topic_id in goal.topic_ids else frozenset()
        has = member.assigned.get(topic_id, _NONE)
        keeps = {partition: epoch for partition, epoch in has.items() if partition in wanted}
        if keeps:
            kept[topic_id] = keeps
        if len(keeps) < len(has):
            revoked[topic_id] = {
                partition: epoch for partition, epoch in has.items() if partition not in wanted
            }
        own = member.pending_revocation.get(topic_id, _NONE)
        for partition in wanted - has.keys():
            if goal.partition_epoch(topic_id, partition) == -1 or partition in own:
                free.setdefault(topic_id, []).append(partition)
            else:
                some_unreleased = True
    if revoked and _may_own_any(owned, revoked):
        return _transition(member, member.member_epoch, MemberState.UNREVOKED_PARTITIONS, kept, revoked)
    for topic_id, partitions in free.items():
        kept[topic_id] = {**kept.get(topic_id, {}), **dict.fromkeys(partitions, goal.target_epoch)}
    state = MemberState.UNRELEASED_PARTITIONS if some_unreleased else MemberState.STABLE
    return _transition(member, goal.target_epoch, state, kept)
