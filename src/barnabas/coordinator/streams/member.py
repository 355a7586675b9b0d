"""A streams group member and its tasks. Members are immutable, as in consumer groups."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from barnabas.coordinator.consumer.member import LEAVE_EPOCH, STATIC_LEAVE_EPOCH, EpochMember, MemberState
from barnabas.coordinator.runtime.copies import replace
from barnabas.protocol import messages

Task = tuple[str, int]
"""A subtopology id and a partition."""

STATE_CODES: Final = {
    MemberState.STABLE: 1,
    MemberState.UNREVOKED_PARTITIONS: 2,
    MemberState.UNRELEASED_PARTITIONS: 3,
    MemberState.UNKNOWN: 127,
}
"""As in record type 22, which numbers them differently from a consumer group's."""

_STATES: Final = {code: state for state, code in STATE_CODES.items()}


class Tasks(NamedTuple):
    """Tasks by role. No assignor of ours or of Kafka 4.4 makes warm-up tasks, but records can hold them."""

    active: frozenset[Task] = frozenset()
    standby: frozenset[Task] = frozenset()
    warmup: frozenset[Task] = frozenset()

    @classmethod
    def of(cls, message: Any) -> Tasks:
        """Read the `active_tasks`, `standby_tasks` and `warmup_tasks` of a request or record."""
        return cls(*map(_task_set, (message.active_tasks, message.standby_tasks, message.warmup_tasks)))

    def fields(self, task_ids: Callable[..., Any]) -> dict[str, Any]:
        """Return those three fields for a response or record, whose entries have the class `task_ids`."""
        return {
            "active_tasks": task_list(task_ids, self.active),
            "standby_tasks": task_list(task_ids, self.standby),
            "warmup_tasks": task_list(task_ids, self.warmup),
        }

    @property
    def size(self) -> int:
        return len(self.active) + len(self.standby) + len(self.warmup)

    def overlaps(self, other: Tasks) -> bool:
        return not all(map(frozenset.isdisjoint, self, other, strict=True))

    def is_within(self, other: Tasks) -> bool:
        return all(map(frozenset.issubset, self, other, strict=True))


NO_TASKS: Final = Tasks()


def _task_set(entries: Iterable[Any]) -> frozenset[Task]:
    if not entries:
        return NO_TASKS.active
    return frozenset([(entry.subtopology_id, number) for entry in entries for number in entry.partitions])


def by_subtopology(tasks: Iterable[Task]) -> dict[str, list[int]]:
    """Return subtopology id -> partitions, both sorted."""
    grouped: defaultdict[str, list[int]] = defaultdict(list)
    for subtopology_id, number in tasks:
        grouped[subtopology_id].append(number)
    return {name: sorted(grouped[name]) for name in sorted(grouped)}


def task_list[T](task_ids: Callable[..., T], tasks: frozenset[Task]) -> list[T]:
    if not tasks:
        return []
    return [task_ids(subtopology_id=name, partitions=some) for name, some in by_subtopology(tasks).items()]


@dataclass(frozen=True, slots=True, kw_only=True)
class StreamsGroupMember(EpochMember):
    """One stream thread of an application.

    Attributes:
        process_id: shared by the threads of one instance, which also share their state directory.
        endpoint: the host and port of `application.server`, for interactive queries.
        assigned: tasks that it has and may keep.
        pending_revocation: tasks that it has and must close.
        epochs: the member epoch at which it got each active task of those two.
    """

    topology_epoch: int = -1
    process_id: str = ""
    endpoint: tuple[str, int] | None = None
    client_tags: tuple[tuple[str, str], ...] = ()
    assigned: Tasks = NO_TASKS
    pending_revocation: Tasks = NO_TASKS
    epochs: Mapping[Task, int] = field(default_factory=dict)

    def temporarily_left(self) -> StreamsGroupMember:
        """Return this static member after a temporary leave; see `ConsumerGroupMember.temporarily_left`."""
        epochs = dict.fromkeys(self.assigned.active, 0)
        return replace(self, member_epoch=STATIC_LEAVE_EPOCH, pending_revocation=NO_TASKS, epochs=epochs)

    def with_metadata(self, value: messages.StreamsGroupMemberMetadataValue) -> StreamsGroupMember:
        """Return this member updated from a member metadata record (type 19)."""
        return replace(
            self,
            instance_id=value.instance_id,
            rack_id=value.rack_id,
            client_id=value.client_id,
            client_host=value.client_host,
            rebalance_timeout_ms=value.rebalance_timeout_ms,
            topology_epoch=value.topology_epoch,
            process_id=value.process_id,
            endpoint=endpoint_of(value.user_endpoint),
            client_tags=tags_of(value.client_tags),
        )

    def with_current_assignment(
        self, value: messages.StreamsGroupCurrentMemberAssignmentValue
    ) -> StreamsGroupMember:
        """Return this member updated from a current assignment record (type 22)."""
        epochs: dict[Task, int] = {}
        for entry in (*value.active_tasks_pending_revocation, *value.active_tasks):
            since = entry.assignment_epochs
            if since is None or len(since) != len(entry.partitions):
                since = [value.member_epoch] * len(entry.partitions)
            for number, epoch in zip(entry.partitions, since, strict=True):
                epochs[entry.subtopology_id, number] = epoch
        return replace(
            self,
            member_epoch=value.member_epoch,
            previous_member_epoch=value.previous_member_epoch,
            state=_STATES.get(value.state, MemberState.UNKNOWN),
            assigned=Tasks.of(value),
            pending_revocation=Tasks(
                _task_set(value.active_tasks_pending_revocation),
                _task_set(value.standby_tasks_pending_revocation),
                _task_set(value.warmup_tasks_pending_revocation),
            ),
            epochs=epochs,
        )

    def without_current_assignment(self) -> StreamsGroupMember:
        """Return this member after the tombstone of its current assignment."""
        return replace(
            self,
            member_epoch=LEAVE_EPOCH,
            previous_member_epoch=LEAVE_EPOCH,
            assigned=NO_TASKS,
            pending_revocation=NO_TASKS,
            epochs={},
        )


def endpoint_of(endpoint: Any) -> tuple[str, int] | None:
    return None if endpoint is None else (endpoint.host, endpoint.port)


def tags_of(pairs: Iterable[Any]) -> tuple[tuple[str, str], ...]:
    return tuple(sorted({pair.key: pair.value for pair in pairs}.items()))
