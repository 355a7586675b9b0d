"""The state of one classic group: its members, generation and selected protocol.

Assignment is client-side: members join, the leader receives the member list and submits an assignment, and
each member fetches its share. The broker only counts generations and waits, so most of this state is in
memory only. See `classic/records.py` for what is persisted.

Transitions are in `rebalance.py`, and requests in `join.py` and `requests.py`: a single class would be too
long, and a class per state would scatter the rules.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum
from types import MappingProxyType
from typing import Final

from barnabas.base.clock import Clock
from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.classic.protocols import select_protocol, subscribed_topics
from barnabas.coordinator.model.group import GroupType
from barnabas.coordinator.runtime.outcome import CoordinatorRecord, Reply
from barnabas.net.transfer import Transfer
from barnabas.protocol import messages

CONSUMER_PROTOCOL_TYPE: Final = "consumer"

_LOGGED_IDS_MAX: Final = 10
_LOGGED_ID_CHARS_MAX: Final = 300

GroupProtocols = Sequence[tuple[str, bytes]]
"""A member's supported protocols as (name, metadata), in order of preference."""


class ClassicGroupState(Enum):
    """Group states, named as in ListGroups and DescribeGroups."""

    EMPTY = "Empty"
    PREPARING_REBALANCE = "PreparingRebalance"
    COMPLETING_REBALANCE = "CompletingRebalance"
    STABLE = "Stable"
    DEAD = "Dead"


_EMPTY: Final = ClassicGroupState.EMPTY
_PREPARING: Final = ClassicGroupState.PREPARING_REBALANCE
_COMPLETING: Final = ClassicGroupState.COMPLETING_REBALANCE
_STABLE: Final = ClassicGroupState.STABLE
_DEAD: Final = ClassicGroupState.DEAD

TRANSITIONS: Final[Mapping[tuple[ClassicGroupState, ClassicGroupState], str]] = MappingProxyType(
    {
        (_EMPTY, _PREPARING): "a member joins",
        (_PREPARING, _COMPLETING): "all joined, or the rebalance timeout passed",
        (_PREPARING, _EMPTY): "no members remain",
        (_COMPLETING, _STABLE): "the leader's assignment is in the log",
        (_COMPLETING, _PREPARING): "a member joins, leaves or expires, or the append failed",
        (_STABLE, _PREPARING): "a member joins, leaves, expires or requests a rebalance",
        (_EMPTY, _DEAD): "unloaded",
        (_PREPARING, _DEAD): "unloaded",
        (_COMPLETING, _DEAD): "unloaded",
        (_STABLE, _DEAD): "unloaded",
    }
)
"""(from, to) -> cause. Any other transition is a bug."""


@dataclass(slots=True, kw_only=True)
class ClassicMember:
    """A member of a classic group.

    Attributes:
        group_instance_id: None unless it is a static member (KIP-345).
        client_host: in Kafka's format, `/127.0.0.1`.
        assignment: its latest assignment from the leader; opaque.
        is_new: it has had no JoinGroup response yet, so it sends no heartbeats and a longer timeout applies.
        join_reply: completes its pending JoinGroup.
        sync_reply: completes its pending SyncGroup.
        session_deadline_ms: when its session expires, monotonic; see `classic/sessions.py`.
        session_timer_ms: when its timer fires, monotonic; -1 when it has none.
        transfer: returns the Fetch response in transit on the connection of its last heartbeat.
    """

    member_id: str
    group_instance_id: str | None
    client_id: str
    client_host: str
    rebalance_timeout_ms: int
    session_timeout_ms: int
    protocol_type: str
    protocols: GroupProtocols
    assignment: bytes = b""
    is_new: bool = False
    join_reply: Reply[messages.JoinGroupResponse] | None = None
    sync_reply: Reply[messages.SyncGroupResponse] | None = None
    session_deadline_ms: int = 0
    session_timer_ms: int = -1
    transfer: Callable[[], Transfer | None] | None = field(default=None, compare=False, repr=False)

    @property
    def is_static(self) -> bool:
        return self.group_instance_id is not None

    def metadata(self, protocol_name: str) -> bytes:
        for name, metadata in self.protocols:
            if name == protocol_name:
                return metadata
        return b""


class ClassicGroup:
    """A group of the classic protocol (JoinGroup and SyncGroup). Implements `Group`.

    Attributes:
        members: by member id, in join order.
        static_members: instance id -> member id.
        pending_join: member ids that were issued but have not joined yet (KIP-394).
        pending_sync: members of this generation that have not sent SyncGroup.
        generation_id: the number of completed join phases.
        protocol_type: empty until the first member joins.
        previous_state: the state before the last transition; EMPTY during an initial rebalance.
        state_since_ms: wall time of the last transition; -1 when that is unknown.
        new_member_added: a member joined during the current initial rebalance delay.
        subscribed: the topics of this generation; None if unknown, as for non-consumer protocols.
    """

    __slots__ = (
        "_clock",
        "_protocol_counts",
        "awaiting_join",
        "generation_id",
        "group_id",
        "leader_id",
        "members",
        "new_member_added",
        "pending_join",
        "pending_sync",
        "previous_state",
        "protocol_name",
        "protocol_type",
        "state",
        "state_since_ms",
        "static_members",
        "subscribed",
    )

    def __init__(self, group_id: str, clock: Clock, *, state: ClassicGroupState = _EMPTY) -> None:
        self._clock = clock
        self._protocol_counts: dict[str, int] = {}
        self.awaiting_join = 0
        self.generation_id = 0
        self.group_id = group_id
        self.leader_id: str | None = None
        self.members: dict[str, ClassicMember] = {}
        self.new_member_added = False
        self.pending_join: set[str] = set()
        self.pending_sync: set[str] = set()
        self.previous_state = state
        self.protocol_name: str | None = None
        self.protocol_type = ""
        self.state = state
        self.state_since_ms = -1
        self.static_members: dict[str, str] = {}
        self.subscribed: frozenset[str] | None = None

    # The `Group` interface

    @property
    def type(self) -> GroupType:
        return GroupType.CLASSIC

    @property
    def state_name(self) -> str:
        return str(self.state.value)

    @property
    def is_empty(self) -> bool:
        return self.state is _EMPTY

    @property
    def member_count(self) -> int:
        return len(self.members)

    @property
    def speaks_consumer_protocol(self) -> bool:
        return self.protocol_type == CONSUMER_PROTOCOL_TYPE

    def check_offset_commit(
        self,
        member_id: str,
        group_instance_id: str | None,
        generation_id_or_member_epoch: int,
        *,
        is_transactional: bool,
        api_version: int,  # noqa: ARG002 - the same in every version
    ) -> None:
        """Validate an offset commit. Non-members may commit only to an empty group or in a transaction.

        Raises:
            ApiError: UNKNOWN_MEMBER_ID, ILLEGAL_GENERATION, FENCED_INSTANCE_ID, REBALANCE_IN_PROGRESS,
                COORDINATOR_NOT_AVAILABLE.
        """
        if self.state is _DEAD:
            raise ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE)
        if generation_id_or_member_epoch < 0 and self.state is _EMPTY:
            return
        if generation_id_or_member_epoch >= 0 or member_id or group_instance_id is not None:
            self.check_member(member_id, group_instance_id)
            if generation_id_or_member_epoch != self.generation_id:
                raise ApiError(ErrorCode.ILLEGAL_GENERATION)
        elif not is_transactional:
            raise ApiError(ErrorCode.UNKNOWN_MEMBER_ID)
        if self.state is _COMPLETING and not is_transactional:
            raise ApiError(ErrorCode.REBALANCE_IN_PROGRESS)

    def check_offset_fetch(self, member_id: str | None, member_epoch: int) -> None:  # noqa: ARG002
        """Raise GROUP_ID_NOT_FOUND if the group is dead. An offset fetch needs no membership."""
        if self.state is _DEAD:
            raise ApiError(ErrorCode.GROUP_ID_NOT_FOUND)

    def check_offset_delete(self) -> None:
        """Raise NON_EMPTY_GROUP if its members are not consumers, and GROUP_ID_NOT_FOUND if it is dead."""
        if self.state is _DEAD:
            raise ApiError(ErrorCode.GROUP_ID_NOT_FOUND)
        if self.state is not _EMPTY and not self.speaks_consumer_protocol:
            raise ApiError(ErrorCode.NON_EMPTY_GROUP)

    def check_delete(self) -> None:
        """Raise NON_EMPTY_GROUP unless the group is Empty, or GROUP_ID_NOT_FOUND if it is dead."""
        if self.state is _DEAD:
            raise ApiError(ErrorCode.GROUP_ID_NOT_FOUND)
        if self.state is not _EMPTY:
            raise ApiError(ErrorCode.NON_EMPTY_GROUP)

    def is_subscribed_to(self, topic: str) -> bool:
        """Whether a member subscribes to the topic; True if the consumers' subscriptions are unknown."""
        if self.subscribed is None:
            return self.speaks_consumer_protocol
        return topic in self.subscribed

    def offsets_expire_since_ms(self, commit_ms: int) -> int | None:
        """Return the wall time from which an offset's retention counts; None while it must not expire."""
        if not self.protocol_type:
            return commit_ms
        if self.state is _EMPTY:
            return commit_ms if self.state_since_ms < 0 else self.state_since_ms
        if self.state is _STABLE and self.speaks_consumer_protocol and self.subscribed is not None:
            return commit_ms
        return None

    def tombstones(self) -> list[CoordinatorRecord]:
        return [CoordinatorRecord(key=messages.GroupMetadataKey(group=self.group_id), value=None)]

    def heartbeat_noted(self, member_id: str) -> None:
        """Treat an offset commit as a heartbeat: extend the member's session deadline."""
        member = self.members.get(member_id)
        if member is not None and self.state in (_STABLE, _PREPARING):
            member.session_deadline_ms = self._clock.monotonic_ms() + member.session_timeout_ms

    # Membership

    def check_member(self, member_id: str, group_instance_id: str | None) -> None:
        """Check that a request comes from a current member.

        Raises:
            ApiError: UNKNOWN_MEMBER_ID; FENCED_INSTANCE_ID if its instance id belongs to another member.
        """
        if group_instance_id is not None:
            owner = self.static_members.get(group_instance_id)
            if owner is None:
                raise ApiError(ErrorCode.UNKNOWN_MEMBER_ID)
            if owner != member_id:
                raise ApiError(ErrorCode.FENCED_INSTANCE_ID)
        if member_id not in self.members:
            raise ApiError(ErrorCode.UNKNOWN_MEMBER_ID)

    def is_leader(self, member_id: str) -> bool:
        return member_id == self.leader_id

    def supports(self, protocol_type: str, protocol_names: Iterable[str]) -> bool:
        """Whether a joining member shares its protocol type and one protocol with all members, if any."""
        if not self.members:
            return bool(protocol_type) and any(True for _ in protocol_names)
        everybody = len(self.members)
        return self.protocol_type == protocol_type and any(
            self._protocol_counts.get(name) == everybody for name in protocol_names
        )

    def add(self, member: ClassicMember) -> None:
        """Add a member that `supports` has accepted. The first member becomes the leader."""
        if not self.members:
            self.protocol_type = member.protocol_type
        if member.group_instance_id is not None:
            self.static_members[member.group_instance_id] = member.member_id
        if self.leader_id is None:
            self.leader_id = member.member_id
        self.members[member.member_id] = member
        self._count_protocols(member, 1)
        if member.join_reply is not None:
            self.awaiting_join += 1
        self.pending_join.discard(member.member_id)

    def remove(self, member_id: str) -> None:
        """Remove a member or a pending member id. The caller handles its timer and pending requests."""
        member = self.members.pop(member_id, None)
        if member is not None:
            self._count_protocols(member, -1)
            if member.join_reply is not None:
                self.awaiting_join -= 1
            if member.group_instance_id is not None:
                self.static_members.pop(member.group_instance_id, None)
        if self.is_leader(member_id):
            self.leader_id = next(iter(self.members), None)
        self.pending_join.discard(member_id)
        self.pending_sync.discard(member_id)

    def update(
        self,
        member: ClassicMember,
        protocols: GroupProtocols,
        rebalance_timeout_ms: int,
        session_timeout_ms: int,
    ) -> None:
        self._count_protocols(member, -1)
        member.protocols = protocols
        self._count_protocols(member, 1)
        member.rebalance_timeout_ms = rebalance_timeout_ms
        member.session_timeout_ms = session_timeout_ms

    def replace_static(self, old_member_id: str, member_id: str) -> ClassicMember:
        """Give a static member a new member id. The caller handles its pending requests."""
        member = self.members.pop(old_member_id)
        assert member.group_instance_id is not None
        member.member_id = member_id
        self.members[member_id] = member
        self.static_members[member.group_instance_id] = member_id
        if self.is_leader(old_member_id):
            self.leader_id = member_id
        if old_member_id in self.pending_sync:
            self.pending_sync.remove(old_member_id)
            self.pending_sync.add(member_id)
        return member

    def await_join(
        self, member: ClassicMember, reply: Reply[messages.JoinGroupResponse] | None
    ) -> Reply[messages.JoinGroupResponse] | None:
        """Set or clear a member's pending JoinGroup callback; return the previous one."""
        before = member.join_reply
        self.awaiting_join += (reply is not None) - (before is not None)
        member.join_reply = reply
        return before

    @property
    def all_joined(self) -> bool:
        """Whether every member has rejoined and every issued member id has been used to join."""
        return self.awaiting_join == len(self.members) and not self.pending_join

    @property
    def rebalance_timeout_ms(self) -> int:
        return max((member.rebalance_timeout_ms for member in self.members.values()), default=0)

    # State transitions

    def transition_to(self, state: ClassicGroupState, now_ms: int) -> None:
        """Move to `state` at wall time `now_ms`. TRANSITIONS must allow it."""
        assert (self.state, state) in TRANSITIONS, f"{self.group_id}: {self.state} -> {state}"
        self.previous_state = self.state
        self.state = state
        self.state_since_ms = now_ms

    def become_empty(self, generation_id: int, now_ms: int) -> None:
        """Move to Empty in the given generation. Offset retention starts at wall time `now_ms`."""
        self.generation_id = generation_id
        self.protocol_name = None
        self.leader_id = None
        self.pending_sync.clear()
        self.note_subscriptions()
        self.transition_to(_EMPTY, now_ms)

    def elect_joined_leader(self) -> bool:
        """Keep the leader if it has rejoined, else elect a member that has; return False if none has."""
        if self.leader_id is None:
            return False
        if self.members[self.leader_id].join_reply is not None:
            return True
        joined = (name for name, member in self.members.items() if member.join_reply is not None)
        elected = next(joined, None)
        if elected is None:
            return False
        self.leader_id = elected
        return True

    def select_protocol(self) -> str:
        """Return the protocol that wins the members' vote. The group must not be empty."""
        everybody = len(self.members)
        candidates = {name for name, count in self._protocol_counts.items() if count == everybody}
        return select_protocol(candidates, (member.protocols for member in self.members.values()))

    def note_subscriptions(self) -> None:
        """Recompute `subscribed`, the group's topics, from the members' metadata."""
        if not self.speaks_consumer_protocol or (self.members and self.protocol_name is None):
            self.subscribed = None
            return
        name = self.protocol_name or ""
        self.subscribed = subscribed_topics(member.metadata(name) for member in self.members.values())

    def _count_protocols(self, member: ClassicMember, step: int) -> None:
        for name in {name for name, _ in member.protocols}:
            self._protocol_counts[name] = self._protocol_counts.get(name, 0) + step
            if not self._protocol_counts[name]:
                del self._protocol_counts[name]


def format_member_ids(member_ids: Sequence[str]) -> str:
    """Format member ids for the log, truncated because clients control their number and length."""
    listed = ", ".join(repr(member_id[:_LOGGED_ID_CHARS_MAX]) for member_id in member_ids[:_LOGGED_IDS_MAX])
    more = len(member_ids) - _LOGGED_IDS_MAX
    return f"{listed} and {more} more" if more > 0 else listed
