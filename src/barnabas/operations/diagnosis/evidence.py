"""Everything that a diagnosis rests on. Times are wall times in ms, and None means unknown or absent."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from barnabas.base.removals import Removal
from barnabas.client.consumer import ConsumedRecord
from barnabas.client.groups import GroupInfo, TopicPartition
from barnabas.net.transfer import Transfer
from barnabas.operations.diagnosis.lag import lag_of, position_of
from barnabas.operations.upkeep.health import Reason

Trail = list[tuple[int, int]]
"""The values that an offset has had, each as (when it was first seen, value), oldest first."""

Client = tuple[str, str]
"""A client id and host."""

_JAVA_POLL_TIMEOUT = "consumer poll timeout has expired"
"""The protocol has only free text for the reason of a client (KIP-800)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Change:
    """A member has `joined`, `rejoined` or `left`, or was `removed`."""

    at_ms: int
    kind: str
    member_id: str
    client_id: str
    host: str
    rebalance_timeout_ms: int = -1
    reason: str = ""
    client_reason: str = ""

    @property
    def is_session_expiry(self) -> bool:
        return self.reason == Removal.SESSION_EXPIRED

    @property
    def is_timeout(self) -> bool:
        return self.kind == "removed" or self.client_reason.startswith(_JAVA_POLL_TIMEOUT)


@dataclass(frozen=True, slots=True, kw_only=True)
class Reader:
    """One connection's fetches of one partition; see `fetch/history.py`.

    Attributes:
        is_of_group: whether the connection asked for this group's coordinator, if it asked for any.
        has_records, any_fetch_ms: about all partitions of the connection.
        transfer: the connection's response that has not arrived. The `sent` fields leave it out.
        unanswered_retransmissions: of any response, with or without records; 0 unless the host is silent.
    """

    connection: str
    client_id: str
    host: str
    first_offset: int
    first_ms: int
    offset: int
    last_ms: int
    any_fetch_ms: int
    software: str = ""
    is_of_group: bool | None = None
    is_open: bool = True
    has_records: bool = False
    read_committed: bool = False
    min_bytes: int = 1
    max_wait_ms: int = 500
    first_sent_offset: int = -1
    first_sent_ms: int = -1
    sent_offset: int = -1
    sent_high_watermark: int = -1
    sent_ms: int = -1
    repeats: int = 0
    repeated_offset: int = -1
    repeated_ms: int = -1
    transfer: Transfer | None = None
    unanswered_retransmissions: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Requests:
    """Similar requests on one connection."""

    connection: str
    client_id: str
    host: str
    first_ms: int
    last_ms: int
    count: int
    is_open: bool = True


@dataclass(frozen=True, slots=True, kw_only=True)
class Refusal(Requests):
    """Requests that got one error, or `THROTTLED`; see `handlers/refusals.py`.

    Attributes:
        offsets: some partitions, each with its fetch offset.
    """

    api: str
    error: str
    topic: str = ""
    offsets: Sequence[tuple[int, int]] = ()
    has_more: bool = False
    is_of_group: bool | None = None

    def covers(self, topic: str, partition: int) -> bool:
        return self.topic in ("", topic) and (
            self.has_more or not self.offsets or partition in dict(self.offsets)
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Transaction:
    """The oldest open transaction of a partition. Only its coordinator knows the last three."""

    producer_id: int
    transactional_id: str | None = None
    start_ms: int | None = None
    timeout_ms: int | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class ShareState:
    """A share partition's first unfinished record. `is_at_reset`: it began at the end, and is there."""

    start_offset: int
    delivery_count: int = 0
    holder: str | None = None
    is_at_reset: bool = False


@dataclass(slots=True, kw_only=True)
class PartitionEvidence:
    """A group's progress in one partition.

    Attributes:
        start, stable, end: the log start offset, last stable offset and high watermark.
        committed: for a share group, its start offset.
        unfinished: how many offsets a share group has left.
        long_commits, long_ends: sparser samples that reach further back. In `long_ends`, a value also has the
            time at which it was last seen.
        sampled_since_ms: earlier points of `long_ends` are only bounds.
        record: the next one to process.
        is_drained: only markers and aborted records are left.
        other_record: the one at which fetches repeat or began, if that is not the next one.
        sees_fetches: whether `readers` and `share` are complete.
        hung_sync: the leader's description of a sync that hangs, and keeps newer records from consumers.
    """

    topic: str
    partition: int
    leader: int
    start: int
    stable: int
    end: int
    committed: int | None = None
    unfinished: int | None = None
    commits: Trail = field(default_factory=list)
    ends: Trail = field(default_factory=list)
    first_commit_ms: int | None = None
    last_commit_ms: int | None = None
    record: ConsumedRecord | None = None
    is_drained: bool = False
    other_record: ConsumedRecord | None = None
    transaction: Transaction | None = None
    sees_fetches: bool = False
    readers: list[Reader] = field(default_factory=list)
    share: ShareState | None = None
    long_commits: Trail = field(default_factory=list)
    long_ends: Trail = field(default_factory=list)
    sampled_since_ms: int | None = None
    hung_sync: str | None = None

    @property
    def all_ends(self) -> Trail:
        return sorted({*self.long_ends, *self.ends})

    @property
    def all_commits(self) -> Trail:
        return sorted({*self.long_commits, *self.commits})

    @property
    def key(self) -> TopicPartition:
        return self.topic, self.partition

    @property
    def name(self) -> str:
        return f"{self.topic}-{self.partition}"

    @property
    def position(self) -> int:
        return position_of(self.committed, self.start)

    @property
    def next_offset(self) -> int:
        return self.record.offset if self.record else self.position

    @property
    def lag(self) -> int:
        return lag_of(self.position, self.end, self.unfinished)

    @property
    def may_be_marker(self) -> bool:
        """Whether one offset is left, which could not be read."""
        return self.lag == 1 and self.record is None and not self.is_drained and self.stable == self.end


@dataclass(slots=True, kw_only=True)
class Evidence:
    """What one user can see of one group.

    Attributes:
        group: None if it does not exist.
        watched_since_ms: the time of the first of the collections that this one continues.
        sees_coordinator: whether `changes` and the times of commits are the coordinator's. Otherwise they
            are what changed between collections.
        awaited: the members for which a rebalance waits.
        topics: those that it subscribes to, or last did.
        missing_topics: each with the existing topic whose name is nearest, if any.
        lookups: requests for its coordinator.
        namesakes: by client id, host and topic, the number of other groups with such a member.
        shared_clients: those of its clients whose id and host have also asked for another group.
        is_redrive: its offsets hold the progress of a redrive.
        is_partial: some of its partitions are missing from `partitions`.
        advertised: each visible broker's addresses.
        max_delay_ms: the allowed delay, if the operator has set one. It may be infinite.
        silent: by member id, the last heartbeat and the session timeout of those that have stopped sending.
        unseen: a sentence for each gap in all this.
        to_wall_ms: `now_ms` minus the monotonic time. A change shows that the clock has stepped.
        outage: why the cluster refuses its commits.
        hung_sync: the coordinator's description of a sync that hangs. Nothing else is then known, since the
            coordinator does not describe the group either.
    """

    group_id: str
    group: GroupInfo | None
    now_ms: int
    watched_since_ms: int
    sees_coordinator: bool = False
    state_since_ms: int | None = None
    awaited: Sequence[str] = ()
    changes: list[Change] = field(default_factory=list)
    topics: set[str] = field(default_factory=set)
    missing_topics: dict[str, str | None] = field(default_factory=dict)
    partitions: dict[TopicPartition, PartitionEvidence] = field(default_factory=dict)
    leaderless: list[TopicPartition] = field(default_factory=list)
    lookups: list[Requests] = field(default_factory=list)
    refusals: list[Refusal] = field(default_factory=list)
    namesakes: dict[tuple[str, str, str], int] = field(default_factory=dict)
    shared_clients: set[Client] = field(default_factory=set)
    is_redrive: bool = False
    is_partial: bool = False
    advertised: dict[int, Sequence[str]] = field(default_factory=dict)
    unseen: list[str] = field(default_factory=list)
    max_delay_ms: float | None = None
    silent: dict[str, tuple[int, int]] = field(default_factory=dict)
    to_wall_ms: int | None = None
    outage: Sequence[Reason] = ()
    hung_sync: str | None = None

    @property
    def is_share(self) -> bool:
        return self.group is not None and self.group.kind == "share"
