"""What consumer groups (KIP-848) and streams groups (KIP-1071) have in common: epochs, members and targets.

A change bumps the group epoch, the assignor computes targets for that epoch, and each member moves to its
target on its own heartbeats. The two types differ in what they assign: partitions or tasks.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Mapping
from enum import Enum
from typing import Any, ClassVar, Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.consumer.member import EpochMember

FIRST_EPOCH: Final = 1
"""The epoch of a group without records; the first member bumps it to 2."""

NO_EPOCH: Final = -1


class ConsumerGroupState(Enum):
    """Group states, named as in ListGroups and ConsumerGroupDescribe. Derived, not stored."""

    EMPTY = "Empty"
    """No members."""
    ASSIGNING = "Assigning"
    """The group epoch is ahead of the assignment epoch."""
    RECONCILING = "Reconciling"
    """Some members have not reached their target assignment."""
    STABLE = "Stable"
    DEAD = "Dead"


class EpochGroup[Member: EpochMember, Target](ABC):
    """The state that both group types replay, and their common part of the `Group` interface.

    Attributes:
        group_epoch: bumped when members or topics change.
        metadata_hash: of the group's topics at the last bump.
        assignment_epoch: the group epoch that the target assignments were computed for.
        assigned_at_ms: wall time when the targets were computed; 0 allows immediate reassignment.
        committers: the members that have committed offsets since their session timer last looked. Not stored.
        static_members: member id by instance id.
        targets: target assignment by member id, in the order of their records; a missing entry means an
            empty one.
    """

    __slots__ = (
        "_state",
        "assigned_at_ms",
        "assignment_epoch",
        "committers",
        "group_epoch",
        "group_id",
        "members",
        "metadata_hash",
        "static_members",
        "targets",
    )

    protocol: ClassVar[str]
    member_class: ClassVar[Any]

    def __init__(self, group_id: str) -> None:
        self.group_id = group_id
        self.group_epoch = FIRST_EPOCH
        self.metadata_hash = 0
        self.assignment_epoch = FIRST_EPOCH
        self.assigned_at_ms = 0
        self.members: dict[str, Member] = {}
        self.committers: set[str] = set()
        self.static_members: dict[str, str] = {}
        self.targets: dict[str, Target] = {}
        self._state: ConsumerGroupState | None = None

    # Queries

    @property
    def state(self) -> ConsumerGroupState:
        """The group state, cached until the next change because computing it scans all members."""
        if self._state is None:
            self._state = self._find_state()
        return self._state

    def _find_state(self) -> ConsumerGroupState:
        if not self.members:
            return ConsumerGroupState.EMPTY
        if self.group_epoch > self.assignment_epoch:
            return ConsumerGroupState.ASSIGNING
        if all(member.is_reconciled_to(self.assignment_epoch) for member in self.members.values()):
            return ConsumerGroupState.STABLE
        return ConsumerGroupState.RECONCILING

    @property
    def state_name(self) -> str:
        return str(self.state.value)

    @property
    def protocol_type(self) -> str:
        return self.protocol

    @property
    def is_empty(self) -> bool:
        return not self.members

    @property
    def member_count(self) -> int:
        return len(self.members)

    def member(self, member_id: str) -> Member:
        found = self.members.get(member_id)
        if found is None:
            raise ApiError(ErrorCode.UNKNOWN_MEMBER_ID, f"Group {self.group_id} has no member {member_id}.")
        return found

    def static_member(self, instance_id: str | None) -> Member | None:
        member_id = None if instance_id is None else self.static_members.get(instance_id)
        return None if member_id is None else self.members[member_id]

    def members_with(self, member: Member) -> dict[str, Member]:
        """Return the members once `member` is written; it may be new, or replace a static member."""
        members = dict(self.members)
        members.pop(self.static_members.get(member.instance_id or "", ""), None)
        members[member.member_id] = member
        return members

    def targets_with(self, member: Member) -> Mapping[str, Target]:
        """Return the targets, with that of a static member that `member` replaces under its new id."""
        replaced = self.static_members.get(member.instance_id or "")
        if replaced is None or replaced == member.member_id:
            return self.targets
        targets = dict(self.targets)
        if replaced in targets:
            targets[member.member_id] = targets.pop(replaced)
        return targets

    @abstractmethod
    def other_owners(self, member: Member) -> list[Member]:
        """Return the other members that own a partition or active task that `member` has or is revoking."""

    def was_assigned_within(self, interval_ms: int, now_ms: int) -> bool:
        # A clock that was set back must not keep the group waiting until it has caught up.
        return 0 <= now_ms - self.assigned_at_ms < interval_ms

    # The `Group` interface

    def check_offset_fetch(self, member_id: str | None, member_epoch: int) -> None:
        if member_id is None and member_epoch < 0:
            return
        member = self.member(member_id or "")
        if member.member_epoch == member_epoch:
            return
        if member.uses_classic_protocol:
            raise ApiError(
                ErrorCode.ILLEGAL_GENERATION,
                f"Generation {member_epoch} is wrong: the member is at epoch {member.member_epoch}.",
            )
        raise ApiError(
            ErrorCode.STALE_MEMBER_EPOCH,
            f"Member epoch {member_epoch} is wrong: the member is at epoch {member.member_epoch}.",
        )

    def check_offset_delete(self) -> None:  # noqa: B027
        """Do nothing: the offsets of unsubscribed topics can be deleted at any time."""

    def check_delete(self) -> None:
        if self.members:
            raise ApiError(ErrorCode.NON_EMPTY_GROUP)

    def offsets_expire_since_ms(self, commit_ms: int) -> int | None:
        """Return `commit_ms`: the retention of an unsubscribed topic's offset counts from its commit."""
        return commit_ms

    def heartbeat_noted(self, member_id: str) -> None:
        """Note the commit. It does not restart the session, as clients heartbeat from a background thread."""
        if member_id in self.members:
            self.committers.add(member_id)

    # Mutators, called by replay

    def set_group_epoch(self, epoch: int, metadata_hash: int) -> None:
        self.group_epoch = epoch
        self.metadata_hash = metadata_hash
        if self.assignment_epoch > epoch:  # stale, from a deleted group with this id
            self.set_assignment_epoch(FIRST_EPOCH, 0)
        self._state = None

    def set_assignment_epoch(self, epoch: int, assigned_at_ms: int) -> None:
        self.assignment_epoch = epoch
        self.assigned_at_ms = assigned_at_ms
        self._state = None

    def set_target(self, member_id: str, target: Target) -> None:
        self.targets.pop(member_id, None)
        self.targets[member_id] = target

    def remove_target(self, member_id: str) -> None:
        self.targets.pop(member_id, None)

    def update_member(self, member: Member) -> None:
        before = self.members.get(member.member_id)
        self.members[member.member_id] = member
        if before is not None and before.instance_id is not None:
            self.static_members.pop(before.instance_id, None)
        if member.instance_id is not None:
            self.static_members[member.instance_id] = member.member_id
        self._state = None
        self._update_counts(before, member)

    def remove_member(self, member_id: str) -> None:
        self.committers.discard(member_id)
        before = self.members.pop(member_id, None)
        if before is None:
            return
        if before.instance_id is not None and self.static_members.get(before.instance_id) == member_id:
            del self.static_members[before.instance_id]
        self._state = None
        self._update_counts(before, None)

    @abstractmethod
    def _update_counts(self, before: Member | None, after: Member | None) -> None:
        """Update the indexes that are derived from the members."""
