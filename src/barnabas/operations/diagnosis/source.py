"""What a `Collector` needs to know from the brokers. `live` and `survey` are the two sources."""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple, Protocol

from barnabas.client.cluster import PartitionInfo
from barnabas.client.groups import GroupInfo, TopicPartition
from barnabas.operations.diagnosis.evidence import Client, Trail, Transaction
from barnabas.operations.diagnosis.waiting_records import Waiting
from barnabas.operations.upkeep.health import Reason

Histories = Mapping[int, Mapping[str, Any]]
"""The response of each broker's admin socket."""


class Progress(NamedTuple):
    """A group's committed offset in a partition, or a share group's start offset, which can trail.

    Attributes:
        unfinished: how many offsets a share group has left, since it finishes them in any order.
    """

    offset: int | None = None
    unfinished: int | None = None


class Topics(NamedTuple):
    """Some topics, sorted out.

    Attributes:
        hidden: those that the user may not describe.
        missing: each with the existing topic whose name is nearest, if any.
        partitions: of the others.
    """

    hidden: set[str]
    missing: dict[str, str | None]
    partitions: list[PartitionInfo]


class Bounds(NamedTuple):
    """A partition's log start offset, last stable offset and high watermark, and samples of that."""

    start: int
    stable: int
    end: int
    ends: Trail
    long_ends: Trail


class Source(Protocol):
    """Methods may raise ClientError. A mapping lacks the partitions that could not be looked up."""

    def sought_groups(self) -> list[str]:
        """Return the groups that clients with errors asked for, whatever their ACLs."""

    def outage(self, group_id: str) -> Sequence[Reason]:
        """Return why the cluster refuses to store the group's commits, as `cluster health` says it."""

    def describe(self, group_id: str) -> GroupInfo | None: ...

    def offsets(self, group: GroupInfo) -> Mapping[TopicPartition, Progress]: ...

    def commit_metadata(self, group_id: str) -> Sequence[str]: ...

    def group_history(self, group: str) -> Histories: ...

    def client_history(self, group: str, clients: Sequence[Client], topics: Sequence[str]) -> Histories: ...

    def max_delays(self, node_id: int) -> str:
        """Return `group.max.delay` of a broker whose history does not have it."""

    def topics(self, names: Sequence[str]) -> Topics: ...

    def bounds(self, partitions: Sequence[PartitionInfo]) -> Mapping[TopicPartition, Bounds]: ...

    def offsets_at(self, partitions: Sequence[PartitionInfo], at_ms: int) -> Mapping[TopicPartition, int]:
        """Return the first offset with at least this timestamp, or -1."""

    def waiting_records(self, offsets: Mapping[TopicPartition, int], budget_s: float) -> Waiting: ...

    def oldest_transaction(self, key: TopicPartition) -> Transaction | None: ...
