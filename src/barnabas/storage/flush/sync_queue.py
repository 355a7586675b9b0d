"""The policy for the syncs that appends wait for: which of a directory's logs are next, on how many threads.

Writers take turns, one log at a time, so a writer of many partitions cannot make the others wait for all of
them. A fifth of the threads is reserved for narrow writers, who then need not wait for a thread either.

The logs of a round are acknowledged together, so a round has only as many as its threads sync in ROUND_US.
On a slow disk that is one for each thread. On a fast disk, larger rounds save wake-ups and journal commits.

Some appends first wait for another sync, a `Job`. A new topic or leader needs one for each of its partitions
at once. While logs wait too, jobs get every other unreserved thread that becomes free, so that neither many
jobs nor many writers can hold up the other kind. Among the jobs, topics take turns.
"""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Callable, Collection, Hashable, Mapping, Sequence
from itertools import islice
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from barnabas.storage.log import Log
    from barnabas.system.worker import Done, Work

ROUND_US: Final = 10_000
LOGS_PER_THREAD_MAX: Final = 16
_THREADS_PER_RESERVED: Final = 5


class Job(NamedTuple):
    """A sync that prepares a log for appends, such as that of its topic id or of a truncation."""

    work: Work
    done: Done


class Plan(NamedTuple):
    """One round, and the jobs that start with it. The caller gives each thread back with `SyncQueue.free`.

    Attributes:
        threads: those of the logs. Each job has one more.
    """

    logs: list[Log]
    threads: int
    is_reserved: bool
    jobs: Sequence[Job] = ()


class SyncQueue:
    """The logs and jobs of one directory that wait for a thread.

    Args:
        is_ready: whether a log may begin a sync now. Any other is dropped, and must be offered again.
    """

    __slots__ = (
        "_free",
        "_is_job_next",
        "_is_ready",
        "_jobs",
        "_logs_per_thread",
        "_narrow_logs_max",
        "_turns",
    )

    def __init__(self, threads: int, is_ready: Callable[[Log], bool]) -> None:
        reserved = self._narrow_logs_max = threads // _THREADS_PER_RESERVED
        self._free = [threads - reserved, reserved]  # by `Plan.is_reserved`
        self._is_ready = is_ready
        self._logs_per_thread = 1
        self._turns: OrderedDict[Hashable, OrderedDict[Log, None]] = OrderedDict()
        self._jobs: OrderedDict[str, deque[Job]] = OrderedDict()  # by topic
        self._is_job_next = False

    def __bool__(self) -> bool:
        return bool(self._turns or self._jobs)

    def offer(self, logs: Mapping[Log, Collection[Hashable]]) -> Plan | None:
        """Return a round of these ready logs if nobody would have to wait. Otherwise queue them.

        Args:
            logs: each with its writers. Appends of a follower have none, and those of a coordinator have
                numbers. They take the turns of their topic.
        """
        fits = not self and len(logs) <= self._free[False] * self._logs_per_thread
        if fits and len({log.config.flush_messages for log in logs}) == 1:
            return self._plan(list(logs), self._free[False], is_reserved=False)
        for log, writers in logs.items():
            for noted in writers or (0,):
                writer = log.topic if isinstance(noted, int) else noted
                if (queued := self._turns.get(writer)) is None:
                    queued = self._turns[writer] = OrderedDict()
                queued[log] = None
        return None

    def add_job(self, topic: str, job: Job) -> None:
        """Queue a job. Those of a topic start in the order of the calls."""
        self._jobs.setdefault(topic, deque()).append(job)

    def next_round(self) -> Plan | None:
        """Return what starts next; None if nothing is queued, or no thread is free for it."""
        if plan := self._round_on(self._free[True], is_reserved=True):
            return plan
        if not (self._jobs and self._free[False]):
            return self._round_on(self._free[False], is_reserved=False)
        self._is_job_next = not self._is_job_next
        plan = self._round_on((self._free[False] + (not self._is_job_next)) // 2, is_reserved=False)
        return (plan or Plan([], 0, is_reserved=False))._replace(jobs=self._take_jobs())

    def _take_jobs(self) -> list[Job]:
        taken = []
        while self._jobs and self._free[False]:
            topic, queued = self._jobs.popitem(last=False)
            taken.append(queued.popleft())
            self._free[False] -= 1
            if queued:
                self._jobs[topic] = queued
        return taken

    def _round_on(self, threads: int, *, is_reserved: bool) -> Plan | None:
        count = threads * self._logs_per_thread
        while True:
            eligible = (
                writer
                for writer, logs in self._turns.items()
                if not is_reserved or len(logs) <= self._narrow_logs_max
            )
            if not (writers := deque(islice(eligible, count))):
                return None
            if logs := self._take(writers, count):
                return self._plan(logs, threads, is_reserved=is_reserved)

    def _take(self, writers: deque[Hashable], count: int) -> list[Log]:
        taken: dict[Log, None] = {}
        flush_messages = 0
        while writers and len(taken) < count:
            writer = writers.popleft()
            queued = self._turns[writer]
            log = next(iter(queued))
            if log not in taken and self._is_ready(log):
                if taken and log.config.flush_messages != flush_messages:
                    continue  # a higher setting means more to write, which others should not wait for
                taken[log], flush_messages = None, log.config.flush_messages
                self._turns.move_to_end(writer)
            del queued[log]
            if queued:
                writers.append(writer)
            else:
                del self._turns[writer]
        return list(taken)

    def _plan(self, logs: list[Log], threads_max: int, *, is_reserved: bool) -> Plan:
        threads = min(len(logs), threads_max)
        self._free[is_reserved] -= threads
        return Plan(logs, threads, is_reserved)

    def free(self, plan: Plan, threads: int) -> None:
        self._free[plan.is_reserved] += threads

    def note_sync_time(self, mean_us: int) -> None:
        """Size the next rounds by how long one log of the last round took."""
        self._logs_per_thread = max(1, min(ROUND_US // (mean_us + 1), LOGS_PER_THREAD_MAX))
