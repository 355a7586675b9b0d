"""The sticky task assignor: balances tasks over members, and moves as little state as it can.

Active tasks are placed first, then the standby tasks of stateful subtopologies. A task goes to a member that
has its state, while that member is below its even share. The rest go to the process with the fewest tasks per
member. No process gets a task twice. Apart from ties, the result is that of Apache Kafka's `sticky`.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from functools import partial
from heapq import heappop, heappush, heapreplace
from itertools import count
from operator import itemgetter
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
    load: float = 0
    """Tasks per member."""


@dataclass(slots=True, eq=False)
class _Member:
    spec: TaskMemberSpec
    process: _Process
    active: list[Task] = field(default_factory=list)
    standby: list[Task] = field(default_factory=list)
    load: int = 0


class _Share:
    """The most tasks that a member should get. It shrinks once the uneven remainder is used up."""

    def __init__(self, tasks: int, members: int) -> None:
        self._tasks, self._members = tasks, members
        self.size = -(-tasks // members)

    def fill(self) -> None:
        """Note that a member has reached `size`."""
        self._tasks -= self.size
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
    # By partition, so that a member that must give up tasks keeps some of each subtopology.
    tasks = [(name, number) for name, size in sorted(task_counts.items()) for number in range(size)]
    tasks.sort(key=itemgetter(1))
    replicated = [task for task in tasks if task[0] in stateful] if standby_replicas else []
    placement = _Placement(members, len(tasks), len(replicated) * standby_replicas)
    placement.place_active(tasks)
    placement.place_standby(replicated, standby_replicas)
    for member in placement.members.values():  # no reference cycles are left for the garbage collector
        member.process.members, member.process.queue = [], []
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
        self._copies: defaultdict[Task, list[_Member]] = defaultdict(list)
        """Members with a task's state: running standbys first, then the most recent state."""
        for member_id, spec in sorted(specs.items()):
            process = self._processes.get(spec.process_id) or _Process()
            self._processes[spec.process_id] = process
            member = self.members[member_id] = _Member(spec, process)
            process.members.append(member)
            self._ran.update(dict.fromkeys(spec.assigned.active, member))
            for task in spec.assigned.standby.union(spec.offsets):
                self._copies[task].append(member)
        for task in set().union(*(spec.offsets for spec in specs.values())):
            self._copies[task].sort(key=partial(_staleness, task))

    def place_active(self, tasks: list[Task]) -> None:
        share = self._active_share
        left = []
        for task in tasks:
            if (member := self._ran.get(task)) and member.load < share.size:
                self._give(member, task, share)
            else:
                left.append(task)
        tasks, left = left, []
        for task in tasks:
            if (member := _least_loaded(self._copies.get(task, ()), task)) and member.load < share.size:
                self._give(member, task, share)
            else:
                left.append(task)
        self._spread(_in_order(left), share)

    def place_standby(self, tasks: list[Task], replicas: int) -> None:
        share, left = self._total_share, []
        turns = range(min(replicas, len(self._processes) - 1))
        for task in reversed(tasks):
            for _ in turns:
                member = self._ran.get(task)
                if not member or member.load >= share.size or task in member.process.tasks:
                    member = _least_loaded(self._copies.get(task, ()), task)
                if member and member.load < share.size:
                    self._give(member, task, share)
                    member.process.queue.clear()
                else:
                    left.append(task)
        self._spread(reversed(_in_order(left)), share)

    def _spread(self, tasks: Iterable[Task], share: _Share) -> None:
        """Give each task to the least loaded member of the least loaded process that lacks it."""
        ticks, skipped = self._ticks, []
        queue = sorted((process.load, next(ticks), process) for process in self._processes.values())
        for task in tasks:
            while task in (process := queue[0][2]).tasks:
                skipped.append(heappop(queue)[2])
            if not process.queue:
                process.queue = sorted([(one.load, next(ticks), one) for one in process.members])
            member = process.queue[0][2]
            self._give(member, task, share)
            heapreplace(process.queue, (member.load, next(ticks), member))
            heapreplace(queue, (process.load, next(ticks), process))
            while skipped:
                process = skipped.pop()
                heappush(queue, (process.load, next(ticks), process))

    def _give(self, member: _Member, task: Task, share: _Share) -> None:
        process = member.process
        process.tasks.add(task)
        process.load = len(process.tasks) / len(process.members)
        load = member.load = member.load + 1
        if share is self._total_share:
            member.standby.append(task)
        else:
            member.active.append(task)
            if load == share.size:
                share.fill()
        if load == self._total_share.size:
            self._total_share.fill()


def _least_loaded(members: Iterable[_Member], task: Task) -> _Member | None:
    """Return the first member whose process lacks the task, or a later one that is less loaded throughout."""
    best = None
    for member in members:
        if (
            best is None or (member.load < best.load and member.process.load < best.process.load)
        ) and task not in member.process.tasks:
            best = member
    return best


def _staleness(task: Task, member: _Member) -> tuple[bool, int]:
    return task not in member.spec.assigned.standby, -member.spec.offsets.get(task, 0)


def _in_order(tasks: list[Task]) -> list[Task]:
    """Sort by subtopology, then partition. Two passes are much quicker than comparing tuples."""
    return sorted(sorted(tasks, key=itemgetter(1)), key=itemgetter(0))
