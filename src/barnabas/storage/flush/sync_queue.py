"""The policy for the syncs that appends wait for: which of a directory's logs are next, on how many threads.

Writers take turns, one log at a time, so a writer of many partitions cannot make the others wait for all of
them. A fifth of the threads is reserved for narrow writers, who then need not wait for a thread either.

The logs of a round are acknowledged together, so a round has only as many as its threads sync in ROUND_US.
On a slow disk that is one for each thread. On a fast disk, larger rounds save wake-ups and journal commits.

Some appends first wait for another sync, a `Job`. A new topic or leader needs one for each of its partitions
at once, so all jobs together count as one wide writer. Each job has a thread of its own, and no round waits
for its end.
"""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Callable, Collection, Hashable, Mapping
from dataclasses import dataclass
from itertools import islice
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from barnabas.storage.log import Log
    from barnabas.system.worker import Done, Work

ROUND_US: Final = 10_000
LOGS_PER_THREAD_MAX: Final = 16
_THREADS_PER_RESERVED: Final = 5


@dataclass(frozen=True, slots=True, eq=False)
class Job:
    """A sync that prepares a log for appends, such as that of its topic id or of a truncation."""

    work: Work
    done: Done


class Plan(NamedTuple):
    """One round, and the jobs that start with it. The caller gives each thread back with `SyncQueue.free`.

    Attributes:
        threads: those of the logs. Each job has one more.
    """

    logs: list[Log]
    jobs: list[Job]
    threads: int
    is_reserved: bool


class SyncQueue:
    """The logs and jobs of one directory that wait for a thread.

    Args:
        is_ready: whether a log may begin a sync now. Any other is dropped, and must be offered again.
    """

    __slots__ = ("_free", "_is_ready", "_logs_per_thread", "_narrow_logs_max", "_turns")

    def __init__(self, threads: int, is_ready: Callable[[Log], bool]) -> None:
        reserved = self._narrow_logs_max = threads // _THREADS_PER_RESERVED
        self._free = [threads - reserved, reserved]  # by `Plan.is_reserved`
        self._is_ready = is_ready
        self._logs_per_thread = 1
        self._turns: OrderedDict[Hashable, OrderedDict[Log | Job, None]] = OrderedDict()

    def __bool__(self) -> bool:
        return bool(self._turns)

    def offer(self, logs: Mapping[Log, Collection[Hashable]]) -> Plan | None:
        """Return a round of these ready logs if nobody would have to wait. Otherwise queue them.

        Args:
            logs: each with its writers. Appends of a follower have none, and those of a coordinator have
                numbers. They take the turns of their topic.
        """
        fits = not self._turns and len(logs) <= self._free[False] * self._logs_per_thread
        if fits and len({log.config.flush_messages for log in logs}) == 1:
            return self._plan(list(logs), [], is_reserved=False)
        for log, writers in logs.items():
            for noted in writers or (0,):
                self._queue(log.topic if isinstance(noted, int) else noted, log)
        return None

    def add_job(self, job: Job) -> None:
        """Queue a job. Jobs start in the order of the calls."""
        self._queue(Job, job)

    def _queue(self, writer: Hashable, waiting: Log | Job) -> None:
        if (queued := self._turns.get(writer)) is None:
            queued = self._turns[writer] = OrderedDict()
        queued[waiting] = None

    def next_round(self) -> Plan | None:
        """Return the next round; None if nothing is queued, or no thread is free for it."""
        for is_reserved in (True, False):
            while count := self._free[is_reserved] * self._logs_per_thread:
                eligible = (
                    writer
                    for writer, logs in self._turns.items()
                    if not is_reserved or (writer is not Job and len(logs) <= self._narrow_logs_max)
                )
                if not (writers := deque(islice(eligible, count))):
                    break
                logs, jobs = self._take(writers, self._free[is_reserved])
                if logs or jobs:
                    return self._plan(logs, jobs, is_reserved=is_reserved)
        return None

    def _take(self, writers: deque[Hashable], threads: int) -> tuple[list[Log], list[Job]]:
        logs: dict[Log, None] = {}
        jobs: list[Job] = []
        flush_messages = 0
        room = threads * self._logs_per_thread  # in logs
        while writers and room:
            writer = writers.popleft()
            queued = self._turns[writer]
            first = next(iter(queued))
            if isinstance(first, Job):
                if room < self._logs_per_thread:
                    continue
                jobs.append(first)
                room -= self._logs_per_thread
                self._turns.move_to_end(writer)
            elif first not in logs and self._is_ready(first):
                if logs and first.config.flush_messages != flush_messages:
                    continue  # a higher setting means more to write, which others should not wait for
                logs[first], flush_messages = None, first.config.flush_messages
                room -= 1
                self._turns.move_to_end(writer)
            del queued[first]
            if queued:
                writers.append(writer)
            else:
                del self._turns[writer]
        return list(logs), jobs

    def _plan(self, logs: list[Log], jobs: list[Job], *, is_reserved: bool) -> Plan:
        self._free[is_reserved] -= len(jobs)
        threads = min(len(logs), self._free[is_reserved])
        self._free[is_reserved] -= threads
        return Plan(logs, jobs, threads, is_reserved)

    def free(self, plan: Plan, threads: int) -> None:
        self._free[plan.is_reserved] += threads

    def note_sync_time(self, mean_us: int) -> None:
        """Size the next rounds by how long one log of the last round took."""
        self._logs_per_thread = max(1, min(ROUND_US // (mean_us + 1), LOGS_PER_THREAD_MAX))
