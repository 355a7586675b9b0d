"""JoinGroup for classic groups: admits members and decides when to rebalance.

From v4, a new dynamic member first gets MEMBER_ID_REQUIRED with an id to rejoin with (KIP-394), so that
retries after a timeout do not each leave a stale member behind. A static member is identified by its group
instance id (KIP-345), and rejoins a stable group without a rebalance if the selected protocol is unchanged.

Operations change in-memory state immediately and return the records to append.
"""

from __future__ import annotations

from typing import Any, Final

from barnabas.base.entropy import Entropy
from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.classic.group import (
    ClassicGroup,
    ClassicGroupState,
    ClassicMember,
    GroupProtocols,
)
from barnabas.coordinator.classic.rebalance import ClassicRebalances, described_members, joined_response
from barnabas.coordinator.classic.records import assigned_members, generation_record, member_metadata
from barnabas.coordinator.classic.sessions import NEW_MEMBER_JOIN_TIMEOUT_MS
from barnabas.coordinator.model.group import GroupClient, GroupContext
from barnabas.coordinator.model.history import Kind
from barnabas.coordinator.runtime.outcome import Outcome, Reply
from barnabas.protocol import messages
from barnabas.protocol.codec_runtime import STRING_BYTES_MAX

_EMPTY: Final = ClassicGroupState.EMPTY
_PREPARING: Final = ClassicGroupState.PREPARING_REBALANCE
_COMPLETING: Final = ClassicGroupState.COMPLETING_REBALANCE
_STABLE: Final = ClassicGroupState.STABLE

_PREFIX_BYTES_MAX: Final = STRING_BYTES_MAX - len("-01234567-89ab-cdef-0123-456789abcdef")

_RESTARTED: Final = "it replaced the member with its group.instance.id"
_FIRST_WITH_MEMBER_ID_REQUIRED: Final = 4
_FIRST_WITH_SKIP_ASSIGNMENT: Final = 9

_Outcome = Outcome[messages.JoinGroupResponse]


class JoinAttempt:
    """A JoinGroup request and its sender.

    Attributes:
        protocols: copied out of the request's frame.
        rebalance_timeout_ms: the session timeout in version 0, which lacks this field.
    """

    __slots__ = (
        "api_version",
        "client",
        "group_instance_id",
        "member_id",
        "now_ms",
        "protocol_type",
        "protocols",
        "reason",
        "rebalance_timeout_ms",
        "reply",
        "session_timeout_ms",
    )

    def __init__(
        self,
        client: GroupClient,
        request: messages.JoinGroupRequest,
        api_version: int,
        now_ms: int,
        reply: Reply[messages.JoinGroupResponse],
    ) -> None:
        self.api_version = api_version
        self.client = client
        self.group_instance_id = request.group_instance_id
        self.member_id = request.member_id
        self.now_ms = now_ms
        self.protocol_type = request.protocol_type
        self.protocols: GroupProtocols = tuple(
            (protocol.name, bytes(protocol.metadata)) for protocol in request.protocols
        )
        self.reason = request.reason
        self.rebalance_timeout_ms = (
            request.session_timeout_ms if api_version == 0 else request.rebalance_timeout_ms
        )
        self.reply = reply
        self.session_timeout_ms = request.session_timeout_ms

    def why(self, what: str) -> str:
        """Return the rebalance reason to log: `what`, plus the client's reason if any."""
        return f"{what}; client's reason: {self.reason!r}" if self.reason else what


class ClassicJoins:
    __slots__ = ("_context", "_rebalances")

    def __init__(self, context: GroupContext, rebalances: ClassicRebalances) -> None:
        self._context = context
        self._rebalances = rebalances

    def join(self, group: ClassicGroup, attempt: JoinAttempt) -> _Outcome:
        """Handle a JoinGroup: respond at once, or defer the response until the join phase completes."""
        if not self._has_room(group, attempt.member_id):
            member = group.members.get(attempt.member_id)
            if member is not None:
                self._rebalances.remove(group, member, "the group exceeds group.max.size")
            return _error_outcome(ErrorCode.GROUP_MAX_SIZE_REACHED, "")
        if group.state is ClassicGroupState.DEAD:
            return _error_outcome(ErrorCode.COORDINATOR_NOT_AVAILABLE, attempt.member_id)
        if not group.supports(attempt.protocol_type, [name for name, _ in attempt.protocols]):
            return _error_outcome(ErrorCode.INCONSISTENT_GROUP_PROTOCOL, attempt.member_id)
        self._admit(group, attempt)
        if attempt.member_id:
            return self._join_known(group, attempt)
        if attempt.group_instance_id is not None:
            return self._join_static(group, attempt, attempt.group_instance_id)
        member_id = new_member_id(attempt.client.client_id, self._context.entropy)
        if attempt.api_version < _FIRST_WITH_MEMBER_ID_REQUIRED:
            return self._add(group, attempt, member_id)
        group.pending_join.add(member_id)
        self._rebalances.sessions.start_pending(
            group.group_id,
            member_id,
            attempt.session_timeout_ms,
            lambda now_ms: self._rebalances.pending_expired(group, member_id, now_ms),
        )
        return _error_outcome(ErrorCode.MEMBER_ID_REQUIRED, member_id)

    def _admit(self, group: ClassicGroup, attempt: JoinAttempt) -> None:
        """Count a join against the memory limit or raise POLICY_VIOLATION; an unchanged rejoin is exempt."""
        instance_id, client_id = attempt.group_instance_id, attempt.client.client_id
        member = group.members.get(attempt.member_id)
        if member is None or member.protocols != attempt.protocols:
            # A new member's id repeats its instance id or client id.
            names = group.group_id, instance_id or client_id, instance_id, client_id, attempt.protocol_type
            self._context.admit_member(names, attempt.protocols, not (group.members or attempt.member_id))

    def _note(
        self, group: ClassicGroup, member: ClassicMember, kind: Kind, attempt: JoinAttempt, reason: str = ""
    ) -> None:
        self._context.note_member(
            group.group_id, member, kind, reason=reason, client_reason=attempt.reason, topics=group.subscribed
        )

    def _has_room(self, group: ClassicGroup, member_id: str) -> bool:
        """Whether group.max.size admits this member. During a rebalance, only rejoined members count."""
        size_max = self._context.config_of(group.group_id).group_max_size
        member = group.members.get(member_id)
        if group.state is _PREPARING:
            return (member is not None and member.join_reply is not None) or group.awaiting_join < size_max
        if group.state in (_COMPLETING, _STABLE):
            return member is not None or len(group.members) < size_max
        return True

    # New members

    def _join_static(self, group: ClassicGroup, attempt: JoinAttempt, group_instance_id: str) -> _Outcome:
        member_id = new_member_id(group_instance_id, self._context.entropy)
        old_member_id = group.static_members.get(group_instance_id)
        if old_member_id is None:
            return self._add(group, attempt, member_id)
        member = group.members[old_member_id]
        if group.state is _STABLE and self._keeps_protocol(group, member, attempt):
            return self._replace_without_rebalance(group, member, member_id, attempt)
        member = self._replace(group, member, member_id, attempt)
        self._note(group, member, "rejoined", attempt, _RESTARTED)
        reason = attempt.why(f"static member {group_instance_id!r} rejoined as {member.member_id!r}")
        return self._rebalances.prepare_or_complete(group, reason, attempt.now_ms)

    def _add(self, group: ClassicGroup, attempt: JoinAttempt, member_id: str) -> _Outcome:
        member = ClassicMember(
            member_id=member_id,
            group_instance_id=attempt.group_instance_id,
            client_id=attempt.client.client_id,
            client_host=attempt.client.host,
            rebalance_timeout_ms=attempt.rebalance_timeout_ms,
            session_timeout_ms=attempt.session_timeout_ms,
            protocol_type=attempt.protocol_type,
            protocols=attempt.protocols,
            is_new=True,
            join_reply=attempt.reply,
        )
        if group.state is _PREPARING and group.previous_state is _EMPTY:
            group.new_member_added = True
        group.add(member)
        self._note(group, member, "joined", attempt)
        self._rebalances.sessions.restart_for(group, member, NEW_MEMBER_JOIN_TIMEOUT_MS)
        reason = attempt.why(f"member {member_id!r} joins")
        return self._rebalances.prepare_or_complete(group, reason, attempt.now_ms)

    def _keeps_protocol(self, group: ClassicGroup, member: ClassicMember, attempt: JoinAttempt) -> bool:
        """Whether the group's selected protocol stays the same with this member's new protocols."""
        before = member.protocols, member.rebalance_timeout_ms, member.session_timeout_ms
        group.update(member, attempt.protocols, *before[1:])
        selected = group.select_protocol()
        group.update(member, *before)
        return selected == group.protocol_name

    def _replace(
        self, group: ClassicGroup, member: ClassicMember, member_id: str, attempt: JoinAttempt
    ) -> ClassicMember:
        """Give a static member its new id and metadata, and fence the old id's pending requests."""
        self._rebalances.sessions.stop(group, member)  # no session timeout while its join is pending
        fence(group, member)
        member = group.replace_static(member.member_id, member_id)
        self._update(group, member, attempt)
        return member

    def _replace_without_rebalance(
        self, group: ClassicGroup, old: ClassicMember, member_id: str, attempt: JoinAttempt
    ) -> _Outcome:
        """Store a rejoining static member's new id, and respond once it is committed. No rebalance starts."""
        old_leader = group.leader_id
        is_leader = group.is_leader(old.member_id)
        assignments = {name: member.assignment for name, member in group.members.items()}
        members = assigned_members(group, assignments)
        index = list(group.members).index(old.member_id)
        members[index] = _replacement_metadata(group, old, member_id, attempt)

        def appended(error: ApiError | None) -> None:
            member = group.members.get(member_id)
            if error is not None or member is None:
                return
            group.update(member, attempt.protocols, attempt.rebalance_timeout_ms, attempt.session_timeout_ms)
            self._rebalances.sessions.restart(group, member)
            self._note(group, member, "rejoined", attempt, _RESTARTED)
            attempt.reply(
                _static_rejoin_response(group, member_id, attempt.api_version, is_leader, old_leader)
            )

        return Outcome(
            records=[generation_record(group, members, member_id if is_leader else old_leader)],
            appended=appended,
        )

    # Existing members

    def _join_known(self, group: ClassicGroup, attempt: JoinAttempt) -> _Outcome:
        member_id = attempt.member_id
        if member_id in group.pending_join and attempt.group_instance_id is None:
            return self._add(group, attempt, member_id)
        try:
            group.check_member(member_id, attempt.group_instance_id)
        except ApiError as error:
            return Outcome(
                response=messages.JoinGroupResponse(
                    error_code=error.code, member_id=member_id, protocol_type=None, protocol_name=None
                )
            )
        member = group.members[member_id]
        if group.state is _PREPARING:
            return self._rejoin(group, member, attempt, "joins again")
        is_leader = group.is_leader(member_id)
        has_changed = member.protocols != attempt.protocols
        if group.state is _COMPLETING and not has_changed:
            # The response was lost or the client retried, so repeat it.
            members = described_members(group) if is_leader else []
            return Outcome(response=joined_response(group, member_id, members=members))
        if group.state is _COMPLETING or (group.state is _STABLE and has_changed):
            return self._rejoin(group, member, attempt, "rejoined with changed metadata")
        if group.state is _STABLE and is_leader:
            # The leader may have seen a change that is not in member metadata, such as new partitions.
            return self._rejoin(group, member, attempt, "rejoined as the leader")
        if group.state is _STABLE:
            return Outcome(response=joined_response(group, member_id, members=[]))
        return _error_outcome(ErrorCode.UNKNOWN_MEMBER_ID, member_id)

    def _rejoin(
        self, group: ClassicGroup, member: ClassicMember, attempt: JoinAttempt, what: str
    ) -> _Outcome:
        self._update(group, member, attempt)
        if group.state is not _PREPARING:
            self._note(group, member, "rejoined", attempt, f"it {what}")
        reason = attempt.why(f"member {member.member_id!r} {what}")
        return self._rebalances.prepare_or_complete(group, reason, attempt.now_ms)

    def _update(self, group: ClassicGroup, member: ClassicMember, attempt: JoinAttempt) -> None:
        group.update(member, attempt.protocols, attempt.rebalance_timeout_ms, attempt.session_timeout_ms)
        before = group.await_join(member, attempt.reply)
        if before is not None:
            # The member retried on another connection. Complete the old request so that it does not hang.
            before(_error(ErrorCode.REBALANCE_IN_PROGRESS, member.member_id))


def new_member_id(prefix: str, entropy: Entropy) -> str:
    """Return a unique member id: the client id or instance id, followed by a random UUID.

    The prefix is truncated so that the id fits a protocol string. A longer id would make the leader's
    JoinGroup response, which lists all members, impossible to encode.
    """
    encoded = prefix.encode()
    if len(encoded) > _PREFIX_BYTES_MAX:
        prefix = encoded[:_PREFIX_BYTES_MAX].decode(errors="ignore")
    raw = bytearray(entropy.random_bytes(16))
    raw[6] = (raw[6] & 0x0F) | 0x40
    raw[8] = (raw[8] & 0x3F) | 0x80
    text = raw.hex()
    return f"{prefix}-{text[:8]}-{text[8:12]}-{text[12:16]}-{text[16:20]}-{text[20:]}"


def fence(group: ClassicGroup, member: ClassicMember) -> None:
    """Fail the pending requests of a replaced static member with FENCED_INSTANCE_ID."""
    reply = group.await_join(member, None)
    sync_reply, member.sync_reply = member.sync_reply, None
    if reply is not None:
        reply(
            messages.JoinGroupResponse(
                error_code=ErrorCode.FENCED_INSTANCE_ID,
                member_id=member.member_id,
                protocol_type=None,
                protocol_name=None,
            )
        )
    if sync_reply is not None:
        sync_reply(messages.SyncGroupResponse(error_code=ErrorCode.FENCED_INSTANCE_ID))


def _replacement_metadata(
    group: ClassicGroup, old: ClassicMember, member_id: str, attempt: JoinAttempt
) -> messages.GroupMetadataValueMemberMetadata:
    written = member_metadata(group, old, old.assignment)
    written.member_id = member_id
    written.subscription = dict(attempt.protocols)[group.protocol_name or ""]
    written.rebalance_timeout = attempt.rebalance_timeout_ms
    written.session_timeout = attempt.session_timeout_ms
    return written


def _static_rejoin_response(
    group: ClassicGroup, member_id: str, api_version: int, is_leader: bool, old_leader: str | None
) -> messages.JoinGroupResponse:
    """Return the response for a static member that rejoined without a rebalance.

    The member must not compute a new assignment. From v9 on, a leader gets SkipAssignment (KIP-814). Older
    clients are given the previous leader id, so that they do not consider themselves the leader.
    """
    if api_version >= _FIRST_WITH_SKIP_ASSIGNMENT:
        members = described_members(group) if is_leader else []
        return joined_response(group, member_id, members=members, skip_assignment=is_leader)
    return joined_response(group, member_id, members=[], leader=old_leader)


def _error(error_code: ErrorCode, member_id: str) -> messages.JoinGroupResponse:
    return messages.JoinGroupResponse(error_code=error_code, member_id=member_id)


def _error_outcome(error_code: ErrorCode, member_id: str) -> Outcome[Any]:
    return Outcome(response=_error(error_code, member_id))
