"""Group lookup and member timeouts for a shard's consumer groups, or for its streams groups.

The timeouts are those of KIP-848: the session timeout, the rebalance timeout for revoking assignments, and
the join and sync timeouts of classic members. A member that misses one is fenced: it is removed, and its next
heartbeat fails.
"""

# Error messages worded as Apache Kafka's are compared with its recorded responses in tests/golden.

from __future__ import annotations

import logging
from abc import ABC, abstractmethod
from collections.abc import Collection, Sequence
from functools import partial
from typing import Any, Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.removals import Removal
from barnabas.coordinator.consumer.epoch_group import EpochGroup
from barnabas.coordinator.consumer.member import EpochMember
from barnabas.coordinator.model.group import Group, GroupContext
from barnabas.coordinator.runtime.outcome import CoordinatorRecord, Outcome

_log = logging.getLogger(__name__)

SESSION: Final = "consumer session"
REBALANCE: Final = "consumer rebalance"
JOIN: Final = "consumer join"
SYNC: Final = "consumer sync"
_MEMBER_TIMERS: Final = (SESSION, REBALANCE, JOIN, SYNC)


class EpochGroups[Kind: EpochGroup[Any, Any]](ABC):
    """The groups of class `kind` among a shard's `groups`, with their members' timeouts."""

    __slots__ = ("_kind", "context", "groups")

    def __init__(self, context: GroupContext, groups: dict[str, Group], kind: type[Kind]) -> None:
        self.context = context
        self.groups: dict[str, Any] = groups
        self._kind = kind

    @abstractmethod
    def session_timeout_ms(self, group_id: str) -> int: ...

    @abstractmethod
    def remove_members(self, group: Kind, members: Collection[Any], now_ms: int) -> Outcome[Any]:
        """Return the outcome that removes members and bumps the group epoch."""

    def group(self, group_id: str, kind: str = "Group") -> Kind:
        """Return a group, or raise GROUP_ID_NOT_FOUND with the message "<kind> <id> not found"."""
        found = self.groups.get(group_id)
        if found is None:
            raise ApiError(ErrorCode.GROUP_ID_NOT_FOUND, f"{kind} {group_id} not found.")
        if not isinstance(found, self._kind):
            why = f"Group {group_id} is not a {self._kind.protocol} group."
            raise ApiError(ErrorCode.GROUP_ID_NOT_FOUND, why)
        return found

    def all(self) -> list[Kind]:
        return [group for group in self.groups.values() if isinstance(group, self._kind)]

    def start_session(self, group_id: str, member_id: str, timeout_ms: int | None = None) -> None:
        """Restart a member's session timeout; `timeout_ms` defaults to the group's configured one."""
        if timeout_ms is None:
            timeout_ms = self.session_timeout_ms(group_id)
        self.fence_after(SESSION, group_id, member_id, timeout_ms, Removal.SESSION_EXPIRED)

    def start_rebalance_timeout(self, group_id: str, member: EpochMember) -> None:
        """Start the timer that removes a member unless it revokes in time."""
        epoch = member.member_epoch
        timeout_ms = member.rebalance_timeout_ms

        def fence(now_ms: int) -> Outcome[None]:
            group = self.groups.get(group_id)
            found = group.members.get(member.member_id) if isinstance(group, self._kind) else None
            if found is None or found.member_epoch != epoch:
                return Outcome()
            reason = f"it did not revoke its assignments of epoch {epoch} within {timeout_ms} ms"
            return self._fence(group_id, member.member_id, reason, now_ms)

        self.context.start_timeout((REBALANCE, group_id, member.member_id), timeout_ms, fence)

    def end_rebalance(self, group_id: str, member_id: str) -> None:
        self.context.timers.cancel((REBALANCE, group_id, member_id))

    def fence_after(self, timer: str, group_id: str, member_id: str, timeout_ms: int, reason: str) -> None:
        """Remove a member from its group after `timeout_ms`, unless the timer is reset or cancelled first."""
        self.context.start_timeout(
            (timer, group_id, member_id),
            timeout_ms,
            lambda now_ms: self._fence(group_id, member_id, reason, now_ms),
            partial(self._take_commit, group_id, member_id) if timer == SESSION else None,
        )

    def _take_commit(self, group_id: str, member_id: str) -> bool:
        group = self.groups.get(group_id)
        if not isinstance(group, self._kind) or member_id not in group.committers:
            return False
        group.committers.remove(member_id)
        return True

    def cancel_timers(self, group_id: str, member_id: str) -> None:
        for timer in _MEMBER_TIMERS:
            self.context.timers.cancel((timer, group_id, member_id))

    def _fence(self, group_id: str, member_id: str, reason: str, now_ms: int) -> Outcome[None]:
        group = self.groups.get(group_id)
        member = group.members.get(member_id) if isinstance(group, self._kind) else None
        if not isinstance(group, self._kind) or member is None:
            return Outcome()
        _log.info("group %r: member %r is fenced: %s", group_id, member_id, reason)
        self.context.note_member(group_id, member, "removed", reason=reason)
        return self.remove_members(group, [member], now_ms)

    def removal(
        self, group: Kind, members: Collection[EpochMember], made: Sequence[CoordinatorRecord]
    ) -> Outcome[Any]:
        """Return the outcome that appends records which remove members, and then cancels their timers."""

        def appended(error: ApiError | None) -> None:
            for member in members:
                # A later request may already have rejoined with the same member id.
                if error is None and member.member_id not in group.members:
                    self.cancel_timers(group.group_id, member.member_id)

        return Outcome(records=made, appended=appended)
