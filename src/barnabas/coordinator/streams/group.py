"""The state of one streams group. Only replay changes what is stored."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from barnabas.coordinator.consumer.commits import check_commit
from barnabas.coordinator.consumer.epoch_group import EpochGroup
from barnabas.coordinator.model.group import GroupType, OffsetCommitCheck
from barnabas.coordinator.runtime.outcome import CoordinatorRecord
from barnabas.coordinator.streams.layout import Layout
from barnabas.coordinator.streams.member import StreamsGroupMember, Task, Tasks
from barnabas.coordinator.streams.topology import Topology
from barnabas.protocol import messages

NOT_READY: Final = "NotReady"

_ACTIVE: Final = Tasks._fields.index("active")

Holders = Mapping[Task, Sequence[tuple[int, str]]]
"""Task -> (index of the role in `Tasks`, process id) of each member that has it or is closing it."""


class GroupMetadata(NamedTuple):
    """What record type 17 holds besides the group epoch and the metadata hash.

    Attributes:
        validated_topology_epoch: -1 while topics are missing or wrongly partitioned.
        assignment_configs: those that the group epoch was last bumped with.
        description_epochs: of Apache Kafka's topology description plugin (KIP-1331); only carried along.
    """

    validated_topology_epoch: int = -1
    assignment_configs: tuple[tuple[str, str], ...] = ()
    description_epochs: tuple[int, int] = (-1, -1)


class TaskOffsets(NamedTuple):
    """How far a member's local state is, and how far it could be: sums of changelog offsets by task."""

    offsets: Mapping[Task, int]
    end_offsets: Mapping[Task, int]


NO_OFFSETS: Final = TaskOffsets({}, {})


class StreamsGroup(EpochGroup[StreamsGroupMember, Tasks]):
    """A group of the streams protocol (KIP-1071). Implements `Group`.

    Attributes that are not stored:
        layout: as of the last heartbeat; None before the first.
        topics_changed: the next heartbeat must check whether `layout` still holds.
        task_offsets: by member id.
        shutdown_requester: the first member that asked the application to shut down, until all have left.
        endpoints: by member id, its cached entry in the list of endpoints.
        endpoints_epoch: bumped when the partitions behind an endpoint change.
    """

    __slots__ = (
        "endpoints",
        "endpoints_epoch",
        "holders",
        "layout",
        "metadata",
        "shutdown_requester",
        "task_offsets",
        "topics_changed",
        "topology",
    )

    protocol = "streams"
    member_class = StreamsGroupMember
    type = GroupType.STREAMS

    def __init__(self, group_id: str) -> None:
        super().__init__(group_id)
        self.topology: Topology | None = None
        self.metadata = GroupMetadata()
        self.holders: dict[Task, tuple[tuple[int, str], ...]] = {}
        self.layout: Layout | None = None
        self.topics_changed = False
        self.task_offsets: dict[str, TaskOffsets] = {}
        self.shutdown_requester: str | None = None
        self.endpoints: dict[str, bytes] = {}
        self.endpoints_epoch = 0

    @property
    def state_name(self) -> str:
        is_ready = self.topology is not None and self.topology.epoch == self.metadata.validated_topology_epoch
        return str(self.state.value) if is_ready or not self.members else NOT_READY

    def check_offset_commit(
        self,
        member_id: str,
        group_instance_id: str | None,
        generation_id_or_member_epoch: int,
        *,
        is_transactional: bool,
        api_version: int,
    ) -> OffsetCommitCheck | None:
        return check_commit(
            self.members,
            self.group_id,
            member_id,
            group_instance_id,
            generation_id_or_member_epoch,
            is_transactional=is_transactional,
            api_version=api_version,
            assigned_since=self._assigned_since,
        )

    def _assigned_since(self, member: StreamsGroupMember, topic: str, _: bytes, number: int) -> int | None:
        reader = None if self.topology is None else self.topology.readers.get(topic)
        return None if reader is None else member.epochs.get((reader, number))

    def other_owners(self, member: StreamsGroupMember) -> list[StreamsGroupMember]:
        before = self.members.get(member.member_id)
        gained = _active(member) if before is None else _active(member) - _active(before)
        if not any(role == _ACTIVE for task in gained for role, _ in self.holders.get(task, ())):
            return []
        return [other for other in self.members.values() if not gained.isdisjoint(_active(other))]

    def is_subscribed_to(self, topic: str) -> bool:
        return bool(self.members) and self.topology is not None and topic in self.topology.readers

    def tombstones(self) -> list[CoordinatorRecord]:
        """Return the tombstones that delete the group, which must be empty."""
        keys = (
            messages.StreamsGroupTargetAssignmentMetadataKey,
            messages.StreamsGroupMetadataKey,
            messages.StreamsGroupTopologyKey,
        )
        return [CoordinatorRecord(key(group_id=self.group_id), None) for key in keys]

    def _update_counts(self, before: StreamsGroupMember | None, after: StreamsGroupMember | None) -> None:
        if before is not None and after is not None and _holding(before) == _holding(after):
            return  # most members of a rebalance only move to the next epoch
        if before is not None:
            self.endpoints.pop(before.member_id, None)
        # After compaction, the new holder of a task can be replayed before the old one gives it up.
        holders, old, new = self.holders, _held(before), _held(after)
        for holder, tasks in old.items():
            for task in tasks.difference(new.get(holder, ())):
                if len(all_of_them := holders.pop(task)) > 1:
                    at = all_of_them.index(holder)
                    holders[task] = all_of_them[:at] + all_of_them[at + 1 :]
        for holder, tasks in new.items():
            alone = (holder,)
            for task in tasks.difference(old.get(holder, ())):
                holders[task] = holders.get(task, ()) + alone
        if not self.members:
            self.shutdown_requester = None


def _active(member: StreamsGroupMember) -> frozenset[Task]:
    return member.assigned.active | member.pending_revocation.active


def _holding(member: StreamsGroupMember) -> tuple[object, ...]:
    return member.assigned, member.pending_revocation, member.process_id, member.endpoint


def _held(member: StreamsGroupMember | None) -> dict[tuple[int, str], frozenset[Task]]:
    if member is None:
        return {}
    by_role = enumerate(zip(member.assigned, member.pending_revocation, strict=True))
    return {(role, member.process_id): has | closes for role, (has, closes) in by_role}
