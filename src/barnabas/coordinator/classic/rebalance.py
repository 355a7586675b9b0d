"""The rebalance state machine of classic groups.

    prepare        members must rejoin; heartbeats report this and JoinGroup requests wait
    complete_join  all rejoined or the rebalance timed out: remove absent members, respond to the rest
    assigned       the leader's assignment is in the log: respond to pending SyncGroup requests

A group that was empty waits group.initial.rebalance.delay.ms for more members, and repeats the delay while
members keep joining, up to the rebalance timeout. Members that do not send SyncGroup within the rebalance
timeout are removed.
"""

from __future__ import annotations

import logging
from typing import Any, Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.removals import Removal
from barnabas.base.retries import is_passing
from barnabas.coordinator.classic.group import (
    ClassicGroup,
    ClassicGroupState,
    ClassicMember,
    format_member_ids,
)
from barnabas.coordinator.classic.records import empty_group_record
from barnabas.coordinator.classic.sessions import NOTHING, ClassicSessions
from barnabas.coordinator.model.group import GroupContext
from barnabas.coordinator.runtime.outcome import Outcome
from barnabas.coordinator.runtime.shard_timers import PERMANENT_RETRY_DELAY_MS
from barnabas.protocol import messages

_log = logging.getLogger(__name__)

_EMPTY: Final = ClassicGroupState.EMPTY
_PREPARING: Final = ClassicGroupState.PREPARING_REBALANCE
_COMPLETING: Final = ClassicGroupState.COMPLETING_REBALANCE
_STABLE: Final = ClassicGroupState.STABLE

_RETRY_MS: Final = 500
"""Backoff before retrying a failed append of an empty group's record."""


class ClassicRebalances:
    """Runs the join and sync phases of a shard's classic groups, and removes expired members.

    `begun` and `completed` count rebalances since the shard was loaded.
    """

    __slots__ = ("_context", "begun", "completed", "sessions")

    def __init__(self, context: GroupContext) -> None:
        self._context = context
        self.begun = 0
        self.completed = 0
        self.sessions = ClassicSessions(context, self.session_expired)

    # Join phase

    def prepare_or_complete(self, group: ClassicGroup, reason: str, now_ms: int) -> Outcome[Any]:
        """Start a rebalance; if a join phase is running already, complete it if all members have joined."""
        if group.state in (_STABLE, _COMPLETING, _EMPTY):
            return self.prepare(group, reason, now_ms)
        return self.complete_if_all_joined(group, now_ms)

    def prepare(self, group: ClassicGroup, reason: str, now_ms: int) -> Outcome[Any]:
        """Start a rebalance: move to PreparingRebalance, fail pending SyncGroups and wait for joins."""
        if group.state is _COMPLETING:
            for member in group.members.values():
                member.assignment = b""
        self.respond_to_syncs(group, ErrorCode.REBALANCE_IN_PROGRESS)
        group.pending_sync.clear()
        self._context.timers.cancel(_sync_key(group))
        is_initial = group.state is _EMPTY
        _log.info(
            "group %r: rebalance in state %s with old generation %d (%s)",
            group.group_id,
            group.state_name,
            group.generation_id,
            reason,
        )
        group.transition_to(_PREPARING, now_ms)
        self.begun += 1
        if is_initial:
            delay_ms = self._initial_delay_ms(group)
            self._wait_initial_delay(group, delay_ms, max(group.rebalance_timeout_ms - delay_ms, 0))
            return NOTHING
        if group.all_joined:
            return self.complete_join(group, now_ms)
        self._wait_for_joins(group)
        return NOTHING

    def complete_if_all_joined(self, group: ClassicGroup, now_ms: int) -> Outcome[Any]:
        """Complete the join phase if all members have joined. An initial rebalance waits for its delay."""
        if group.state is _PREPARING and group.previous_state is not _EMPTY and group.all_joined:
            return self.complete_join(group, now_ms)
        return NOTHING

    def complete_join(self, group: ClassicGroup, now_ms: int) -> Outcome[Any]:
        """Complete the join phase: remove dynamic members that did not rejoin, and respond to the rest.

        The outcome has a record only if the group is now empty.
        """
        if group.state is not _PREPARING:
            return NOTHING
        self._context.timers.cancel(_join_key(group))
        self._remove_unjoined(group)
        if not group.members:
            return Outcome(
                records=[empty_group_record(group, now_ms)],
                appended=lambda error: self._empty_group_written(group, error),
                is_required=True,
            )
        if not group.elect_joined_leader():
            # Only static members remain and none has rejoined. Keep waiting for them.
            self._wait_for_joins(group)
            return NOTHING
        group.generation_id += 1
        group.protocol_name = group.select_protocol()
        group.note_subscriptions()
        group.transition_to(_COMPLETING, now_ms)
        group.pending_sync.clear()
        _log.info(
            "group %r: generation %d has %d members",
            group.group_id,
            group.generation_id,
            len(group.members),
        )
        self._respond_to_joins(group)
        self._wait_for_syncs(group)
        return NOTHING

    def _initial_delay_ms(self, group: ClassicGroup) -> int:
        return self._context.config_of(group.group_id).group_initial_rebalance_delay_ms

    def _wait_initial_delay(self, group: ClassicGroup, delay_ms: int, remaining_ms: int) -> None:
        """End a first join phase after `delay_ms`; new members can add up to `remaining_ms` in total."""

        def on_delay_expired(now_ms: int) -> Outcome[None]:
            if not group.new_member_added or remaining_ms == 0:
                return self.complete_join(group, now_ms)
            group.new_member_added = False
            self._wait_initial_delay(
                group, min(self._initial_delay_ms(group), remaining_ms), max(remaining_ms - delay_ms, 0)
            )
            return NOTHING

        self._context.timers.schedule(_join_key(group), delay_ms, on_delay_expired)

    def _wait_for_joins(self, group: ClassicGroup) -> None:
        self._context.start_timeout(
            _join_key(group),
            max(group.rebalance_timeout_ms, 0),
            lambda now_ms: self.complete_join(group, now_ms),
        )

    def _wait_for_syncs(self, group: ClassicGroup) -> None:
        generation_id = group.generation_id
        self._context.start_timeout(
            _sync_key(group),
            max(group.rebalance_timeout_ms, 0),
            lambda now_ms: self._sync_expired(group, generation_id, now_ms),
        )

    def _remove_unjoined(self, group: ClassicGroup) -> None:
        absent = [
            member for member in group.members.values() if member.join_reply is None and not member.is_static
        ]
        for member in absent:
            self.remove(group, member, "it did not rejoin in time")
        if absent:
            names = format_member_ids([member.member_id for member in absent])
            _log.info("group %r: removed members that did not rejoin: %s", group.group_id, names)

    def _respond_to_joins(self, group: ClassicGroup) -> None:
        described = described_members(group)
        for member in list(group.members.values()):
            reply = group.await_join(member, None)
            self.sessions.restart(group, member)
            member.is_new = False
            group.pending_sync.add(member.member_id)
            if reply is not None:
                reply(
                    joined_response(
                        group,
                        member.member_id,
                        members=described if group.is_leader(member.member_id) else [],
                    )
                )

    def _empty_group_written(self, group: ClassicGroup, error: ApiError | None) -> None:
        if error is None:
            _log.info("group %r: generation %d is empty", group.group_id, group.generation_id)
            return
        _log.warning(
            "group %r: cannot persist the empty group: %s; retrying; if this lasts, check __consumer_offsets",
            group.group_id,
            error,
        )
        delay_ms = _RETRY_MS if is_passing(error.code) else PERMANENT_RETRY_DELAY_MS
        self._context.timers.schedule(
            _join_key(group), delay_ms, lambda now_ms: self.complete_join(group, now_ms)
        )

    # Sync phase

    def sync_received(self, group: ClassicGroup, member_id: str) -> None:
        """Record a member's SyncGroup, and cancel the sync timeout once all members have sent one."""
        group.pending_sync.discard(member_id)
        if not group.pending_sync:
            self._context.timers.cancel(_sync_key(group))

    def assigned(self, group: ClassicGroup, generation_id: int) -> None:
        """Complete pending SyncGroup requests now that the leader's assignment is committed."""
        if group.state is _STABLE and group.generation_id == generation_id:
            self.completed += 1
            self.respond_to_syncs(group, ErrorCode.NONE)

    def not_assigned(self, group: ClassicGroup, generation_id: int, error: ApiError) -> None:
        """Fail pending SyncGroup requests and rebalance again after the assignment failed to append."""
        if group.state is not _COMPLETING or group.generation_id != generation_id:
            return
        for member in group.members.values():
            member.assignment = b""
        self.respond_to_syncs(group, error.code)
        # No member has rejoined yet, so this only starts a timer and produces no records.
        self.prepare(group, f"the assignment could not be written: {error}", self._context.clock.wall_ms())

    def respond_to_syncs(self, group: ClassicGroup, error_code: ErrorCode) -> None:
        is_good = error_code is ErrorCode.NONE
        for member in list(group.members.values()):
            reply = member.sync_reply
            if reply is None:
                continue
            member.sync_reply = None
            self.sessions.restart(group, member)
            if is_good:
                reply(assignment_response(group, member))
            else:
                reply(messages.SyncGroupResponse(error_code=error_code))

    def _sync_expired(self, group: ClassicGroup, generation_id: int, now_ms: int) -> Outcome[Any]:
        if (
            group.state not in (_COMPLETING, _STABLE)
            or group.generation_id != generation_id
            or not group.pending_sync
        ):
            return NOTHING
        late = sorted(group.pending_sync)
        for member_id in late:
            member = group.members.get(member_id)
            if member is not None:
                self.remove(group, member, "it did not sync in time")
        return self.prepare(group, f"no SyncGroup from {format_member_ids(late)}", now_ms)

    # Member removal

    def remove(
        self, group: ClassicGroup, member: ClassicMember, reason: str = "", client_reason: str | None = None
    ) -> None:
        """Remove a member and fail its pending requests with UNKNOWN_MEMBER_ID. Without `reason`, it left."""
        self._context.note_member(
            group.group_id,
            member,
            "removed" if reason else "left",
            reason=reason,
            client_reason=client_reason,
            topics=group.subscribed,
        )
        self.sessions.stop(group, member)
        reply = group.await_join(member, None)
        sync_reply, member.sync_reply = member.sync_reply, None
        group.remove(member.member_id)
        if reply is not None:
            reply(messages.JoinGroupResponse(error_code=ErrorCode.UNKNOWN_MEMBER_ID))
        if sync_reply is not None:
            sync_reply(messages.SyncGroupResponse(error_code=ErrorCode.UNKNOWN_MEMBER_ID))

    def session_expired(self, group: ClassicGroup, member: ClassicMember, now_ms: int) -> Outcome[Any]:
        """Remove an expired member and rebalance, unless it awaits a response and is not a new member."""
        is_waiting = member.join_reply is not None or member.sync_reply is not None
        if is_waiting and not member.is_new:
            return NOTHING
        _log.info("group %r: removed member %r because its session expired", group.group_id, member.member_id)
        self.remove(group, member, Removal.SESSION_EXPIRED)
        if group.state in (_STABLE, _COMPLETING):
            return self.prepare_or_complete(group, f"the session of {member.member_id!r} expired", now_ms)
        return self._complete_without(group, now_ms)

    def pending_expired(self, group: ClassicGroup, member_id: str, now_ms: int) -> Outcome[Any]:
        """Drop a member id that was issued but never joined, and complete a join phase that waited for it."""
        if member_id not in group.pending_join:
            return NOTHING
        group.remove(member_id)
        return self._complete_without(group, now_ms)

    def _complete_without(self, group: ClassicGroup, now_ms: int) -> Outcome[Any]:
        if group.state is _PREPARING and group.all_joined:
            return self.complete_join(group, now_ms)
        return NOTHING

    def forget(self, group: ClassicGroup, error_code: ErrorCode) -> None:
        """Cancel a group's timers and fail its pending requests with `error_code`."""
        timers = self._context.timers
        timers.cancel(_join_key(group))
        timers.cancel(_sync_key(group))
        for member_id in group.pending_join:
            self.sessions.stop_pending(group.group_id, member_id)
        for member in list(group.members.values()):
            self.sessions.stop(group, member)
            reply = group.await_join(member, None)
            sync_reply, member.sync_reply = member.sync_reply, None
            if reply is not None:
                reply(messages.JoinGroupResponse(error_code=error_code, member_id=member.member_id))
            if sync_reply is not None:
                sync_reply(messages.SyncGroupResponse(error_code=error_code))


def described_members(group: ClassicGroup) -> list[messages.JoinGroupResponseJoinGroupResponseMember]:
    name = group.protocol_name or ""
    return [
        messages.JoinGroupResponseJoinGroupResponseMember(
            member_id=member.member_id,
            group_instance_id=member.group_instance_id,
            metadata=member.metadata(name),
        )
        for member in group.members.values()
    ]


def joined_response(
    group: ClassicGroup,
    member_id: str,
    *,
    members: list[messages.JoinGroupResponseJoinGroupResponseMember],
    leader: str | None = None,
    skip_assignment: bool = False,
) -> messages.JoinGroupResponse:
    """Return a successful JoinGroup response for the current generation; `leader` overrides its leader."""
    return messages.JoinGroupResponse(
        generation_id=group.generation_id,
        protocol_type=group.protocol_type or None,
        protocol_name=group.protocol_name,
        leader=(group.leader_id if leader is None else leader) or "",
        skip_assignment=skip_assignment,
        member_id=member_id,
        members=members,
    )


def assignment_response(group: ClassicGroup, member: ClassicMember) -> messages.SyncGroupResponse:
    return messages.SyncGroupResponse(
        protocol_type=group.protocol_type or None,
        protocol_name=group.protocol_name,
        assignment=member.assignment,
    )


def _join_key(group: ClassicGroup) -> tuple[str, str]:
    return ("classic join", group.group_id)


def _sync_key(group: ClassicGroup) -> tuple[str, str]:
    return ("classic sync", group.group_id)
