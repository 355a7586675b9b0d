"""Runs a group's assignor: inline, or on a worker thread for a large group.

The old target assignment stays in effect until the thread finishes, as it does within the assignment interval
(KIP-1263). The next heartbeat of any member uses the result if the assignor's input is unchanged.
That input must be immutable or a copy, because the group changes while the thread runs.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from barnabas.base.limits import INLINE_ASSIGNMENT_SIZE_MAX, PENDING_ASSIGNMENTS_SIZE_MAX
from barnabas.coordinator.assignors.assignments import MemberSpec, Partitions
from barnabas.coordinator.assignors.assignor import ASSIGNORS
from barnabas.coordinator.model.group import GroupContext
from barnabas.coordinator.runtime.outcome import Outcome
from barnabas.timing.steps import Steps, in_thread

_KEEP_MS: Final = 600_000
"""How long an unused result is kept."""

_KEEP_MS_MIN: Final = 15_000
"""How long it is kept when memory is needed: the default maximum heartbeat interval."""


@dataclass(slots=True)
class _Run:
    inputs: object
    size: int
    began_ms: int
    is_running: bool = True
    targets: Any = None


class Assigner:
    def __init__(self, context: GroupContext) -> None:
        self._context = context
        self._runs: dict[str, _Run] = context.assignor_runs

    def is_running(self, group_id: str) -> bool:
        return group_id in self._runs and self._runs[group_id].is_running

    def assign(
        self,
        group_id: str,
        name: str,
        members: Mapping[str, MemberSpec],
        is_homogeneous: bool,
        counts: Mapping[bytes, int],
        *,
        keep: bool = False,
    ) -> dict[str, Partitions] | None:
        """Run the named assignor; return member id -> target assignment, or None if not ready (see `run`)."""
        work = partial(ASSIGNORS[name], members, is_homogeneous, counts)
        size = sum(counts.values()) + sum(len(member.topic_ids) for member in members.values())
        return self.run(group_id, work, size, keep=keep)

    def run[Targets](
        self, group_id: str, work: partial[Targets], size: int, inputs: object = None, *, keep: bool = False
    ) -> Targets | None:
        """Return the target assignments that `work` computes, or None if they are not ready yet.

        `size` counts partitions and subscriptions. Small work runs inline. Large work runs on a worker
        thread, and a later call with the same `inputs`, by default its arguments, gets the result. With
        `keep`, the result stays until `drop_result`, so that a failed append does not repeat the work.
        """
        if size <= INLINE_ASSIGNMENT_SIZE_MAX:
            return work()
        inputs, runs = (work.func, inputs or work.args), self._runs

        def compute(run: _Run) -> Steps[None]:
            try:
                run.targets = yield from in_thread(work)
            finally:
                run.is_running = False

        def forget(_now_ms: int) -> Outcome[None]:
            self.drop_result(group_id)
            return Outcome()

        run = runs.pop(group_id, None)
        if run is None or run.inputs != inputs or run.targets is None:
            if not self._make_room(size):
                return None
            run = runs[group_id] = _Run(inputs, size, self._context.clock.monotonic_ms())
            self._context.timers.schedule(("consumer assignment", group_id), _KEEP_MS, forget)
            self._context.steps.run(compute(run))
            if not run.is_running:  # a runner without threads finishes synchronously
                del runs[group_id]
        if keep:
            runs[group_id] = run
        targets: Targets | None = run.targets
        return targets

    def drop_result(self, group_id: str) -> None:
        if not self.is_running(group_id):
            self._runs.pop(group_id, None)

    def _make_room(self, size: int) -> bool:
        """Drop old uncollected results to fit the size limit; return whether a run of `size` may start."""
        runs = self._runs
        excess = size + sum([run.size for run in runs.values()]) - PENDING_ASSIGNMENTS_SIZE_MAX
        now_ms = self._context.clock.monotonic_ms()
        for group_id, run in list(runs.items()):
            if excess > 0 and not run.is_running and now_ms - run.began_ms > _KEEP_MS_MIN:
                excess -= runs.pop(group_id).size
        return excess <= 0 or not runs
