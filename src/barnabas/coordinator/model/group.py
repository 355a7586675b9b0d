"""The interface that every group type implements.

Offset management, expiration, listing and deletion use only this interface. There is no common base class,
because classic and consumer groups (`classic/group.py`, `consumer/group.py`) share almost no fields.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable
from dataclasses import dataclass, field
from enum import Enum
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol

from barnabas.base.entropy import Entropy
from barnabas.base.errors import ApiError
from barnabas.base.timeline import Timeline
from barnabas.controller.history import was_just_restored
from barnabas.coordinator.model.config import GroupConfig
from barnabas.coordinator.model.history import Kind, MemberChange, MemberHistory
from barnabas.coordinator.model.returning_members import ReturningMembers
from barnabas.coordinator.runtime.commit_waits import Timeout
from barnabas.coordinator.runtime.outcome import CoordinatorRecord, Outcome, Timers
from barnabas.net.transfer import Transfer
from barnabas.timing.steps import StepRunner

if TYPE_CHECKING:
    from barnabas.metadata.image import MetadataImage


class GroupType(Enum):
    """A group's rebalance protocol, named as in ListGroups."""

    CLASSIC = "Classic"
    CONSUMER = "Consumer"
    SHARE = "Share"
    STREAMS = "Streams"


@dataclass(slots=True, kw_only=True)  # one per request, so not frozen
class GroupClient:
    """The client that sent a request.

    Attributes:
        client_id: empty if the request's header had none.
        host: the peer's address in Kafka's format, with a leading slash: `/127.0.0.1`.
        may_describe: which topics a regular expression may resolve to; None for all.
        transfer: `Connection.transfer` of its connection.
    """

    client_id: str
    host: str
    may_describe: Callable[[str], bool] | None = None
    transfer: Callable[[], Transfer | None] | None = None


class GroupMember(Protocol):
    @property
    def member_id(self) -> str: ...

    @property
    def client_id(self) -> str: ...

    @property
    def client_host(self) -> str: ...

    @property
    def rebalance_timeout_ms(self) -> int: ...


@dataclass(frozen=True, slots=True, kw_only=True)
class GroupContext:
    """The dependencies of a shard's groups.

    Attributes:
        config_of: returns a group's effective settings (KIP-848).
        admit_member: `MemberMemory.admit`.
        state_refusal: `StateLimit.refusal`.
        is_worth_keeping: takes a topic, a partition and a committed offset. Returns whether a consumer may
            be able to resume there, and there is room for such an offset past its retention.
        assignor_runs: the assignors running on worker threads and their results, for all shards.
        streams_report_bytes: each shard's part of `STREAMS_REPORTS_BYTES_MAX`.
        metadata_offset: of the last record in the image; stored with regex resolutions.
        partition: the shard's, of `__consumer_offsets`.
    """

    image: MetadataImage
    config_of: Callable[[str], GroupConfig]
    clock: Timeline
    entropy: Entropy
    timers: Timers
    metadata_offset: Callable[[], int]
    steps: StepRunner = field(default_factory=StepRunner)
    admit_member: Callable[..., None] = lambda *_: None
    state_refusal: Callable[..., ApiError | None] = lambda **_: None
    is_worth_keeping: Callable[[str, int, int], bool] = lambda *_: False
    assignor_runs: dict[str, Any] = field(default_factory=dict)
    streams_report_bytes: dict[object, int] = field(default_factory=dict)
    history: MemberHistory = field(default_factory=MemberHistory)
    returning: ReturningMembers = field(default_factory=ReturningMembers)
    partition: int = 0

    def start_timeout(
        self,
        key: Hashable,
        timeout_ms: int,
        expired: Callable[[int], Outcome[None]],
        has_committed: Callable[[], bool] | None = None,
    ) -> None:
        """Schedule `expired` as a timer by which members must have sent a request. Slow commits extend it.

        Args:
            has_committed: returns whether the member has committed offsets since the last call. Its request
                may be queued behind any number of commits.
        """
        timeout = Timeout(self.timers.commit_waits, self.clock.monotonic_ms() + timeout_ms, timeout_ms)
        self.timers.schedule(
            key, timeout_ms, partial(self._timeout_due, key, timeout, expired, has_committed)
        )

    def _timeout_due(
        self,
        key: Hashable,
        timeout: Timeout,
        expired: Callable[[int], Outcome[None]],
        has_committed: Callable[[], bool] | None,
        wall_ms: int,
    ) -> Outcome[None]:
        if has_committed is not None and has_committed():
            timeout.renew()
        if delay_ms := timeout.postponement_ms(self.clock.monotonic_ms()):
            self.timers.schedule(
                key, delay_ms, partial(self._timeout_due, key, timeout, expired, has_committed)
            )
            return Outcome()
        return expired(wall_ms)

    def note_request(self, group_id: str, group: Group | None) -> None:
        """Note a request that claims membership in `group`, for `expects_member`."""
        if (group is None or group.is_empty) and was_just_restored(self.image, self.clock):
            self.returning.expect(group_id, self.clock.monotonic_ms())

    def expects_member(self, group_id: str) -> bool:
        """Whether a restored broker has just refused a member of this group, which is about to rejoin."""
        return self.returning.is_expected(group_id, self.clock.monotonic_ms())

    def note_member(
        self,
        group_id: str,
        member: GroupMember,
        kind: Kind,
        *,
        reason: str = "",
        client_reason: str | None = None,
        topics: Iterable[str] | None = None,
    ) -> None:
        """Add a change to the group's history. `topics` are those that it subscribes to, if known."""
        identity = member.member_id, member.client_id, member.client_host, member.rebalance_timeout_ms
        change = MemberChange(self.clock.steady_ms(), kind, *identity, reason, client_reason or "")
        self.history.note(group_id, change, topics or ())

    def check_memory(self, *, is_new_group: bool) -> None:
        """Raise POLICY_VIOLATION if there is no memory for a new member. Call it before any side effects."""
        if error := self.state_refusal(is_new=is_new_group):
            raise error


OffsetCommitCheck = Callable[[str, bytes, int], None]
"""Validates the commit of one partition (topic, topic id or zeros, partition), or raises ApiError."""


class Group(Protocol):
    """A group as seen by offset management, listing and deletion."""

    group_id: str

    @property
    def type(self) -> GroupType: ...

    @property
    def state_name(self) -> str:
        """The state name in ListGroups, such as `PreparingRebalance`."""

    @property
    def protocol_type(self) -> str:
        """For example `consumer`, `share` or `connect`; empty for a classic group that nobody has joined."""

    @property
    def is_empty(self) -> bool:
        """Whether it has no members."""

    @property
    def member_count(self) -> int:
        """The number of members, not counting member ids that were issued but have not joined."""

    def check_offset_commit(
        self,
        member_id: str,
        group_instance_id: str | None,
        generation_id_or_member_epoch: int,
        *,
        is_transactional: bool,
        api_version: int,
    ) -> OffsetCommitCheck | None:
        """Validate an offset commit.

        Returns:
            A further check for each partition, because an older epoch is valid only for partitions owned
                since that epoch (KIP-1251). None if every partition may be committed.
        Raises:
            ApiError: UNKNOWN_MEMBER_ID, ILLEGAL_GENERATION, STALE_MEMBER_EPOCH, FENCED_INSTANCE_ID,
                REBALANCE_IN_PROGRESS, UNSUPPORTED_VERSION.
        """

    def check_offset_fetch(self, member_id: str | None, member_epoch: int) -> None:
        """Validate the member of an offset fetch (OffsetFetch 9+).

        Raises:
            ApiError: UNKNOWN_MEMBER_ID, STALE_MEMBER_EPOCH.
        """

    def check_offset_delete(self) -> None:
        """Check that the group's state allows deleting offsets.

        Raises:
            ApiError: NON_EMPTY_GROUP, GROUP_ID_NOT_FOUND.
        """

    def check_delete(self) -> None:
        """Check that the group can be deleted.

        Raises:
            ApiError: NON_EMPTY_GROUP, GROUP_ID_NOT_FOUND.
        """

    def is_subscribed_to(self, topic: str) -> bool:
        """Whether a member subscribes to the topic. If so, its offsets cannot expire or be deleted."""

    def offsets_expire_since_ms(self, commit_ms: int) -> int | None:
        """Return the wall time from which an offset's retention counts; None while it must not expire.

        That is `commit_ms`, except that a classic group whose members all left counts from then (KIP-211).
        """

    def tombstones(self) -> list[CoordinatorRecord]:
        """Return the tombstones that delete the group."""

    def heartbeat_noted(self, member_id: str) -> None:
        """Called when a member commits offsets. Only a classic group restarts its session."""
