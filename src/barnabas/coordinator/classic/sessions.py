"""Session timeouts of classic members.

Heartbeats are the most frequent request, so a heartbeat only moves the member's deadline and leaves its timer
alone. A timer that fires before the deadline is rescheduled, so it fires about once per session timeout. It
is rescheduled immediately only when the deadline moves earlier.

A timer that fires late means that the broker itself stalled, for example on a machine pause or a slow disk.
Heartbeats may then be waiting unread, so members get a grace period. Responses that wait for a slow commit
extend a session too (`commit_waits.py`).

sarama sends heartbeats on the connection on which it fetches, where they wait behind a slow response. Its
session therefore lasts while it receives that one response. It would otherwise never get to commit.

Replacing the timer on each heartbeat would cost several times as much, and a periodic scan of all members
would be late by up to its interval.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from barnabas.coordinator.classic.group import ClassicGroup, ClassicMember
from barnabas.coordinator.model.group import GroupContext
from barnabas.coordinator.runtime.commit_waits import Timeout
from barnabas.coordinator.runtime.outcome import Outcome

NEW_MEMBER_JOIN_TIMEOUT_MS: Final = 300_000
"""Timeout for a new member that awaits its first JoinGroup response; its client may be gone."""

STALL_MIN_MS: Final = 1_000
"""A timer that fires at least this late indicates a broker stall."""

STALL_GRACE_MS: Final = 3_000
"""Grace period after a stall: the usual heartbeat interval, and time to read queued heartbeats."""

NOTHING: Final[Outcome[None]] = Outcome()


class ClassicSessions:
    """The session timers of a shard's classic members.

    Args:
        expired: called with (group, member, wall time in ms) when a member's deadline has passed.
    """

    __slots__ = ("_clock", "_context", "_expired", "_timers")

    def __init__(
        self,
        context: GroupContext,
        expired: Callable[[ClassicGroup, ClassicMember, int], Outcome[None]],
    ) -> None:
        self._clock = context.clock
        self._context = context
        self._expired = expired
        self._timers = context.timers

    def restart(self, group: ClassicGroup, member: ClassicMember) -> None:
        self.restart_for(group, member, member.session_timeout_ms)

    def restart_for(self, group: ClassicGroup, member: ClassicMember, timeout_ms: int) -> None:
        """Set a member's session deadline to `timeout_ms` from now."""
        now_ms = self._clock.monotonic_ms()
        deadline_ms = now_ms + timeout_ms
        member.session_deadline_ms = deadline_ms
        if not 0 <= member.session_timer_ms <= deadline_ms:
            self._arm(group, member, now_ms, deadline_ms)

    def stop(self, group: ClassicGroup, member: ClassicMember) -> None:
        """Cancel the session timer of a member that is removed or about to change its id."""
        self._timers.cancel(_key(group.group_id, member.member_id))
        member.session_timer_ms = -1

    def start_pending(
        self, group_id: str, member_id: str, timeout_ms: int, expired: Callable[[int], Outcome[None]]
    ) -> None:
        """Start the timeout within which an issued member id must join; a session timer then replaces it."""
        self._context.start_timeout(_key(group_id, member_id), timeout_ms, expired)

    def stop_pending(self, group_id: str, member_id: str) -> None:
        self._timers.cancel(_key(group_id, member_id))

    def _arm(
        self,
        group: ClassicGroup,
        member: ClassicMember,
        now_ms: int,
        due_ms: int,
        timeout: Timeout | None = None,
    ) -> None:
        member.session_timer_ms = due_ms
        self._timers.schedule(
            _key(group.group_id, member.member_id),
            due_ms - now_ms,
            lambda wall_ms: self._timer_fired(group, member, timeout, wall_ms),
        )

    def _timer_fired(
        self, group: ClassicGroup, member: ClassicMember, timeout: Timeout | None, wall_ms: int
    ) -> Outcome[None]:
        timer_ms, member.session_timer_ms = member.session_timer_ms, -1
        if group.members.get(member.member_id) is not member:
            return NOTHING  # a retry after the member's removal failed to append
        now_ms = self._clock.monotonic_ms()
        if now_ms - timer_ms >= STALL_MIN_MS:
            member.session_deadline_ms = max(member.session_deadline_ms, now_ms + STALL_GRACE_MS)
        due_ms = member.session_deadline_ms
        if now_ms >= due_ms:
            due_ms = _deadline_behind_response(member, timer_ms)
        if now_ms >= due_ms:
            if timeout is None or timeout.deadline_ms != member.session_deadline_ms:
                timeout = Timeout(
                    self._timers.commit_waits, member.session_deadline_ms, member.session_timeout_ms
                )
            due_ms = now_ms + timeout.postponement_ms(now_ms)
        if now_ms < due_ms:
            self._arm(group, member, now_ms, due_ms, timeout)
            return NOTHING
        return self._expired(group, member, wall_ms)


def _deadline_behind_response(member: ClassicMember, timer_ms: int) -> int:
    """Return a later deadline if a response from before the present one holds up the member's heartbeats."""
    transfer = member.transfer() if member.transfer else None
    if transfer is not None and transfer.began_ms <= member.session_deadline_ms - STALL_MIN_MS:
        return transfer.received_ms + member.session_timeout_ms
    if member.transfer and timer_ms > member.session_deadline_ms:  # that response may only just have arrived
        member.transfer = None
        return timer_ms + STALL_GRACE_MS
    return member.session_deadline_ms


def _key(group_id: str, member_id: str) -> tuple[str, str, str]:
    return ("classic session", group_id, member_id)
