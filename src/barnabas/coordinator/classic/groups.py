"""The classic groups of one shard: entry points for JoinGroup, SyncGroup, Heartbeat and LeaveGroup.

A live group has state that its record lacks, such as pending requests and recently joined members. A newly
appended record is therefore merged into the existing group; only loading rebuilds the group from it. A
separate persisted copy of each group was rejected, because every rule would have to compare the two.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Any

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.classic import requests as classic_requests
from barnabas.coordinator.classic.group import ClassicGroup, ClassicGroupState
from barnabas.coordinator.classic.join import ClassicJoins, JoinAttempt
from barnabas.coordinator.classic.rebalance import ClassicRebalances
from barnabas.coordinator.classic.records import group_of_record, new_group_record
from barnabas.coordinator.model.group import Group, GroupClient, GroupContext, GroupType
from barnabas.coordinator.runtime.outcome import Outcome, Reply
from barnabas.protocol import messages

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class ClassicGroupStatistics:
    """Metrics of a shard's classic groups.

    `rebalances` and `completed_rebalances` count since the shard was loaded.
    """

    groups: dict[ClassicGroupState, int]
    members: int
    rebalances: int
    completed_rebalances: int


class ClassicGroups:
    """Handles requests and replay for a shard's classic groups. `groups` includes other group types."""

    __slots__ = ("_context", "_downgraded", "_groups", "_is_loaded", "_joins", "_rebalances")

    def __init__(self, context: GroupContext, groups: dict[str, Group]) -> None:
        self._context = context
        self._groups = groups
        self._is_loaded = False
        self._downgraded: set[str] = set()
        self._rebalances = ClassicRebalances(context)
        self._joins = ClassicJoins(context, self._rebalances)

    # Requests. An operation that defers its `reply` returns an outcome without a response.

    def join(
        self,
        client: GroupClient,
        request: messages.JoinGroupRequest,
        api_version: int,
        now_ms: int,
        reply: Reply[messages.JoinGroupResponse],
    ) -> Outcome[messages.JoinGroupResponse]:
        """Handle a JoinGroup for a classic group, a missing group, or an empty consumer or streams group.

        `reply` is deferred while the member waits for a rebalance. An empty group of those types is
        replaced by a new classic group.
        """
        error_code = self.check_join(request)
        if error_code is not ErrorCode.NONE:
            return _join_error(error_code, request.member_id)
        self._context.returning.has_returned(request.group_id)
        attempt = JoinAttempt(client, request, api_version, now_ms, reply)
        group = self._groups.get(request.group_id)
        if isinstance(group, ClassicGroup):
            return self._joins.join(group, attempt)
        if group is not None and (not group.is_empty or group.type is GroupType.SHARE):
            return _join_error(ErrorCode.INCONSISTENT_GROUP_PROTOCOL, "")
        if request.member_id:
            # Only a new member may create a group. A member of a deleted group must reset its id.
            return _join_error(ErrorCode.UNKNOWN_MEMBER_ID, request.member_id)
        return self._join_new_group(attempt, request.group_id, group)

    def check_join(self, request: messages.JoinGroupRequest) -> ErrorCode:
        """Return the error code for a JoinGroup's group id and session timeout; NONE if both are valid."""
        if not request.group_id:
            return ErrorCode.INVALID_GROUP_ID
        config = self._context.config_of(request.group_id)
        least_ms, most_ms = config.group_min_session_timeout_ms, config.group_max_session_timeout_ms
        if not least_ms <= request.session_timeout_ms <= most_ms:
            return ErrorCode.INVALID_SESSION_TIMEOUT
        return ErrorCode.NONE

    def sync(
        self,
        client: GroupClient,
        request: messages.SyncGroupRequest,
        api_version: int,
        now_ms: int,  # noqa: ARG002
        reply: Reply[messages.SyncGroupResponse],
    ) -> Outcome[messages.SyncGroupResponse]:
        """Handle a SyncGroup, deferring `reply` until the leader's assignment is in the log."""
        if not request.group_id:
            return classic_requests.sync_refused(ErrorCode.INVALID_GROUP_ID)
        group = self._groups.get(request.group_id)
        if group is not None and group.type is GroupType.SHARE:
            return classic_requests.sync_refused(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
        if not isinstance(group, ClassicGroup) or group.is_empty:
            return classic_requests.sync_refused(ErrorCode.UNKNOWN_MEMBER_ID)
        if member := group.members.get(request.member_id):
            member.transfer = client.transfer
        return classic_requests.sync(group, self._rebalances, request, api_version, reply)

    def heartbeat(
        self,
        client: GroupClient,
        request: messages.HeartbeatRequest,
        api_version: int,  # noqa: ARG002
        now_ms: int,  # noqa: ARG002
    ) -> Outcome[messages.HeartbeatResponse]:
        """Restart a member's session and report whether a rebalance is in progress.

        Raises:
            ApiError: UNKNOWN_MEMBER_ID, FENCED_INSTANCE_ID, ILLEGAL_GENERATION, INVALID_GROUP_ID.
        """
        group = self._groups.get(request.group_id)
        self._context.note_request(request.group_id, group)
        if not isinstance(group, ClassicGroup):
            unknown = ErrorCode.UNKNOWN_MEMBER_ID if request.group_id else ErrorCode.INVALID_GROUP_ID
            raise ApiError(unknown)
        outcome = classic_requests.heartbeat(group, self._rebalances, request)
        if member := group.members.get(request.member_id):
            member.transfer = client.transfer
        return outcome

    def leave(
        self,
        client: GroupClient,  # noqa: ARG002
        request: messages.LeaveGroupRequest,
        api_version: int,  # noqa: ARG002
        now_ms: int,
    ) -> Outcome[messages.LeaveGroupResponse]:
        """Handle a LeaveGroup: remove `request.members`, required in every version, and rebalance."""
        if not request.group_id:
            return Outcome(response=messages.LeaveGroupResponse(error_code=ErrorCode.INVALID_GROUP_ID))
        group = self._groups.get(request.group_id)
        if not isinstance(group, ClassicGroup):
            return Outcome(response=classic_requests.all_unknown(request))
        return classic_requests.leave(group, self._rebalances, request, now_ms)

    # Called by offset management and consumer groups

    def make_empty(self, group_id: str) -> Group:
        """Create and return a memberless group that only holds offsets. No group record is written."""
        group = ClassicGroup(group_id, self._context.clock)
        self._groups[group_id] = group
        return group

    def resume(self, group: ClassicGroup) -> None:
        """Start the member sessions of a group that was just built from a record.

        Used for a downgraded consumer group once its records are replayed (`Outcome.replayed`).
        """
        for member in group.members.values():
            self._rebalances.sessions.restart(group, member)

    def prepare_rebalance(self, group: ClassicGroup, reason: str, now_ms: int) -> Outcome[Any]:
        """Start a rebalance; if a join phase is running already, complete it if all members have joined.

        The outcome has records only when the group has no members.
        """
        return self._rebalances.prepare_or_complete(group, reason, now_ms)

    def remove_all_members(self, group: ClassicGroup, reason: str, now_ms: int) -> Outcome[Any]:
        for member in list(group.members.values()):
            self._rebalances.remove(group, member, reason=reason)
        return self._rebalances.prepare_or_complete(group, reason, now_ms)

    # Shard lifecycle

    def replay_group_metadata(
        self,
        key: messages.GroupMetadataKey,
        value: messages.GroupMetadataValue | None,
        *,
        is_downgrade: bool = False,
    ) -> None:
        """Apply a GroupMetadata record, during loading or right after its append.

        A tombstone deletes a classic group: its timers are cancelled and pending requests fail with
        REBALANCE_IN_PROGRESS, so that members rejoin and find the consumer group that replaced it. Any other
        record updates or creates the group; `resume` starts a new one's sessions.

        Args:
            is_downgrade: the record is in the batch that deletes a consumer group with this id.
        """
        if not self._is_loaded:
            # If a downgrade is the group's last record, the group has not rebalanced since.
            if is_downgrade and value is not None and value.members:
                self._downgraded.add(key.group)
            else:
                self._downgraded.discard(key.group)
        group = self._groups.get(key.group)
        if value is None:
            if isinstance(group, ClassicGroup):
                del self._groups[key.group]
                self._rebalances.forget(group, ErrorCode.REBALANCE_IN_PROGRESS)
        elif self._is_loaded and isinstance(group, ClassicGroup):
            self._apply_metadata(group, value)
        else:
            self._groups[key.group] = group_of_record(key.group, value, self._context.clock)

    def loaded(self, now_ms: int) -> None:
        """After loading, start every member's session timeout and rebalance the groups that need it.

        Those are groups above group.max.size, and downgraded groups that have not rebalanced since, whose
        departed consumers' partitions would stay unassigned.
        """
        self._is_loaded = True
        for group in self._classic():
            self.resume(group)
            size_max = self._context.config_of(group.group_id).group_max_size
            reason = None
            if len(group.members) > size_max:
                reason = f"it has more than {size_max} members"
            elif group.group_id in self._downgraded and group.members:
                reason = "downgraded from a consumer group"
            if reason is not None:
                # No member has rejoined yet, so this only starts a timer and produces no records.
                self._rebalances.prepare(group, reason, now_ms)
        self._downgraded.clear()

    def unloaded(self) -> None:
        """Fail all pending requests with NOT_COORDINATOR and mark the groups dead."""
        now_ms = self._context.clock.wall_ms()
        for group in self._classic():
            self._rebalances.forget(group, ErrorCode.NOT_COORDINATOR)
            group.transition_to(ClassicGroupState.DEAD, now_ms)

    @property
    def completed_rebalances(self) -> int:
        return self._rebalances.completed

    def statistics(self) -> ClassicGroupStatistics:
        groups = dict.fromkeys(ClassicGroupState, 0)
        members = 0
        for group in self._classic():
            groups[group.state] += 1
            members += len(group.members)
        return ClassicGroupStatistics(
            groups=groups,
            members=members,
            rebalances=self._rebalances.begun,
            completed_rebalances=self._rebalances.completed,
        )

    def _classic(self) -> Iterator[ClassicGroup]:
        for group in list(self._groups.values()):
            if isinstance(group, ClassicGroup):
                yield group

    def _join_new_group(
        self, attempt: JoinAttempt, group_id: str, replaced: Group | None
    ) -> Outcome[messages.JoinGroupResponse]:
        group = ClassicGroup(group_id, self._context.clock)
        group.state_since_ms = attempt.now_ms
        outcome = self._joins.join(group, attempt)
        if not group.members and not group.pending_join:
            return outcome
        self._groups[group_id] = group

        def appended(error: ApiError | None) -> None:
            if error is None or self._groups.get(group_id) is not group:
                return
            _log.warning("group %r could not be written: %s; check __consumer_offsets", group_id, error)
            self._roll_back_creation(group, attempt, error)
            if replaced is not None:
                self._groups[group_id] = replaced

        tombstones = [] if replaced is None else replaced.tombstones()
        return replace(outcome, records=[*tombstones, new_group_record(group)], appended=appended)

    def _roll_back_creation(self, group: ClassicGroup, attempt: JoinAttempt, error: ApiError) -> None:
        """Roll back a new group whose record failed to append. The runtime fails its first request."""
        del self._groups[group.group_id]
        for member in group.members.values():
            if member.join_reply is attempt.reply:
                group.await_join(member, None)
        self._rebalances.forget(group, error.code)

    def _apply_metadata(self, group: ClassicGroup, value: messages.GroupMetadataValue) -> None:
        if not value.members:
            # No members: the record either creates the group or marks it empty.
            if not group.members and group.state is ClassicGroupState.PREPARING_REBALANCE:
                group.become_empty(value.generation, value.current_state_timestamp)
            return
        for stored in value.members:
            member = group.members.get(stored.member_id)
            instance_id = stored.group_instance_id
            if member is None and instance_id is not None and instance_id in group.static_members:
                old = group.members[group.static_members[instance_id]]
                self._rebalances.sessions.stop(group, old)
                member = group.replace_static(old.member_id, stored.member_id)
                self._rebalances.sessions.restart(group, member)
            if member is not None:
                member.assignment = bytes(stored.assignment)
        is_awaited = group.state is ClassicGroupState.COMPLETING_REBALANCE
        if is_awaited and group.generation_id == value.generation:
            group.transition_to(ClassicGroupState.STABLE, self._context.clock.wall_ms())


def _join_error(error_code: ErrorCode, member_id: str) -> Outcome[messages.JoinGroupResponse]:
    return Outcome(response=messages.JoinGroupResponse(error_code=error_code, member_id=member_id))
