"""The sticky task assignor: balances tasks over members, and moves as little state as it can.

Active tasks are placed first, then the standby tasks of stateful subtopologies. A task goes to a member that
has its state, while that member is below its even share. The rest go to the process with the fewest tasks per
member. No process gets a task twice. Apart from ties, the result is that of Apache Kafka's `sticky`.
"""

from __future__ import annotations

import heapq
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from itertools import count
from typing import NamedTuple

from barnabas.coordinator.streams.member import Task, Tasks


class TaskMemberSpec(NamedTuple):
    """What the assignor knows about a member: its process, its tasks, and the state that it reported."""

    process_id: str
    assigned: Tasks
    offsets: Mapping[Task, int]


@dataclass(slots=True, eq=False)
class _Process:
    members: list[_Member] = field(default_factory=list)
    tasks: set[Task] = field(default_factory=set)
    queue: list[tuple[int, int, _Member]] = field(default_factory=list)
    """Its members by load; empty when that has to be worked out again."""

    @property
    def load(self) -> float:
        return len(self.tasks) / len(self.members)


@dataclass(slots=True, eq=False)
class _Member:
    process: _Process
    active: list[Task] = field(default_factory=list)
    standby: list[Task] = field(default_factory=list)
    load: int = 0


class _Share:
    """The most tasks that a member should get. It shrinks once the uneven remainder is used up."""

    def __init__(self, tasks: int, members: int) -> None:
        self._tasks, self._members = tasks, members
        self.size = -(-tasks // members)

    def note(self, load: int) -> None:
        if load == self.size:
            self._tasks -= load
            self._members -= 1
            self.size = -(-self._tasks // self._members) if self._members else 0


def assign_sticky(
    members: Mapping[str, TaskMemberSpec],
    task_counts: Mapping[str, int],
    stateful: Collection[str],
    standby_replicas: int,
) -> dict[str, Tasks]:
    """Return the target tasks by member id. There must be a member.

    Args:
        task_counts: by subtopology id.
        stateful: the ids of the subtopologies that have changelogs.
        standby_replicas: per stateful task; fewer are assigned if there are too few processes.
    """
    tasks = [(name, number) for name, size in task_counts.items() for number in range(size)]
    replicated = [task for task in tasks if task[0] in stateful] if standby_replicas else []
    placement = _Placement(members, len(tasks), len(replicated) * standby_replicas)
    placement.place_active(tasks)
    placement.place_standby(replicated, standby_replicas)
    return {
        member_id: Tasks(frozenset(member.active), frozenset(member.standby))
        for member_id, member in placement.members.items()
    }


class _Placement:
    def __init__(self, specs: Mapping[str, TaskMemberSpec], active: int, standby: int) -> None:
        self.members: dict[str, _Member] = {}
        self._processes: dict[str, _Process] = {}
        self._active_share = _Share(active, len(specs))
        self._total_share = _Share(active + standby, len(specs))
        self._ticks = count()  # among equal loads, whoever has waited longest comes first
        self._ran: dict[Task, _Member] = {}
        copies: list[tuple[bool, int, Task, _Member]] = []
        for member_id, spec in sorted(specs.items()):
            process = self._processes.setdefault(spec.process_id, _Process())
            member = self.members[member_id] = _Member(process)
            process.members.append(member)
            self._ran |= dict.fromkeys(spec.assigned.active, member)
            standbys = spec.assigned.standby
            for task in standbys.union(spec.offsets):
                copies.append((task not in standbys, -spec.offsets.get(task, 0), task, member))
        self._copies: dict[Task, list[_Member]] = {}
        """Members with a task's state: running standbys first, then the most recent state."""
        for _, _, task, member in sorted(copies, key=lambda copy: copy[:2]):
            self._copies.setdefault(task, []).append(member)

    def place_active(self, tasks: list[Task]) -> None:
        share = self._active_share
        # By partition, so that a member that must give up tasks keeps some of each subtopology.
        left = sorted(tasks, key=_by_partition)
        left = [task for task in left if not self._keep(self._ran.get(task), task, share)]
        left = [task for task in left if not self._keep(self._best_copy(task), task, share)]
        self._spread(sorted(left), share)

    def place_standby(self, tasks: list[Task], replicas: int) -> None:
        share, left = self._total_share, []
        for task in sorted(tasks, key=_by_partition, reverse=True):
            needed = min(replicas, len(self._processes) - 1)
            while needed and (
                self._keep(self._ran.get(task), task, share) or self._keep(self._best_copy(task), task, share)
            ):
                needed -= 1
            left += [task] * needed
        self._spread(sorted(left, reverse=True), share)

    def _best_copy(self, task: Task) -> _Member | None:
        best = None
        for member in self._copies.get(task, ()):
            if task not in member.process.tasks and (
                best is None or (member.process.load < best.process.load and member.load < best.load)
            ):
                best = member
        return best

    def _keep(self, member: _Member | None, task: Task, share: _Share) -> bool:
        """Give a task to a member that has its state, if it has room; return whether it had."""
        if member is None or member.load >= share.size or task in member.process.tasks:
            return False
        self._give(member, task, share)
        member.process.queue.clear()
        return True

    def _spread(self, tasks: Iterable[Task], share: _Share) -> None:
        """Give each task to the least loaded member of the least loaded process that lacks it."""
        queue = sorted((process.load, next(self._ticks), process) for process in self._processes.values())
        for task in tasks:
            taken = [heapq.heappop(queue)[2]]
            while task in taken[-1].tasks:
                taken.append(heapq.heappop(queue)[2])
            process = taken[-1]
            if not process.queue:
                process.queue = sorted((one.load, next(self._ticks), one) for one in process.members)
            member = process.queue[0][2]
            self._give(member, task, share)
            heapq.heapreplace(process.queue, (member.load, next(self._ticks), member))
            for process in reversed(taken):
                heapq.heappush(queue, (process.load, next(self._ticks), process))

    def _give(self, member: _Member, task: Task, share: _Share) -> None:
        member.process.tasks.add(task)
        member.load += 1
        if share is self._active_share:
            member.active.append(task)
            share.note(member.load)
        else:
            member.standby.append(task)
        self._total_share.note(member.load)


def _by_partition(task: Task) -> tuple[int, str]:
    return task[1], task[0]
