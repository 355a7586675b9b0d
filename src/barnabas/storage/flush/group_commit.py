"""Group commit for `flush.messages`: appends share syncs, which run on worker threads.

An append that reaches `flush.messages` is withheld (`Log._withhold_from`) and its log is queued here. At the
end of the event loop iteration, each directory's `SyncQueue` forms rounds of the queued logs. A round syncs
each of its logs once and ends for all together. Appends that arrive during a log's round share its next one,
so producers that write to the same partitions fall into step. Other logs do not wait for that round.

Producers that a round has acknowledged usually send again at once. If several share its logs, those logs wait
briefly until each of its connections has appended again: otherwise the producers would split into two groups
that take turns, and each would wait for the other's syncs. A lone producer is waited for only if it is at its
limit of requests in flight, because the acknowledgement then releases a request that it has held back.

A directory has its own share of the threads, so that a slow disk delays no other. A round begins only when
its threads are free, so the threads have no queue of their own.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable, Hashable, Iterable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Final

from barnabas.base.durations import DurationHistogram
from barnabas.base.errors import ApiError
from barnabas.storage.flush.sync_queue import Job, Plan, SyncQueue
from barnabas.storage.topic_partition import TopicPartition

if TYPE_CHECKING:
    from barnabas.base.clock import Clock
    from barnabas.storage.flush.work import FlushWork
    from barnabas.storage.log import Log
    from barnabas.storage.log_directory import LogDirectory
    from barnabas.system.worker import Done, RunBlocking, Work
    from barnabas.timing.timer_wheel import Timer, TimerWheel

_log = logging.getLogger(__name__)

GATHER_MS_MAX: Final = 5
"""After a round of a millisecond or more, its logs wait half as long for appends, but at most this long."""

Writers = dict[Hashable, bool]
"""The connections that wait for a sync, and whether each has as many requests in flight as it may."""


@dataclass(frozen=True, slots=True, kw_only=True)
class GroupCommitStatistics:
    """Group commit metrics.

    Attributes:
        appends: those that waited for a sync.
        rounds: how many times one or more syncs were started.
        syncs: log syncs, usually of one file each.
        files: files and directories synced.
        syncing: logs being synced now.
        due: logs waiting for their next sync to start.
    """

    appends: int
    rounds: int
    syncs: int
    files: int
    syncing: int
    due: int


class _Round:
    """The syncs of some logs of one directory. Each of its threads takes the next that nobody has begun.

    Attributes:
        left: the syncs that nobody has begun.
        writers: the connections that wait for it; once it has ended, those that its logs still wait for.
        threads: those that have not finished.
        error: the first of any thread, which counts for all the logs.
    """

    __slots__ = (
        "began_us",
        "directory",
        "error",
        "left",
        "plan",
        "threads",
        "timer",
        "works",
        "writers",
    )

    def __init__(
        self, directory: LogDirectory, plan: Plan, works: dict[Log, FlushWork], writers: Writers
    ) -> None:
        self.directory = directory
        self.plan = plan
        self.writers = writers
        self.began_us = 0
        self.timer: Timer
        self.works = works
        self.threads = plan.threads
        self.error: OSError | None = None
        self.left = deque(works.values())

    def run(self) -> None:
        """Do the work of one worker thread."""
        while True:
            try:
                work = self.left.popleft()
            except IndexError:
                break
            work.run()
        # Syncing an open file succeeds even if its directory was removed or unmounted.
        self.directory.require_in_place()


class GroupCommit:
    """Syncs the logs that reach `flush.messages`; many appends share one sync. Event loop only.

    Args:
        logs: the open logs; any other is not synced.
        run_blocking: runs syncs, concurrently if it can.
        call_at_turn_end: runs a call at the end of this loop iteration. If None, a sync starts with the
            append.
        threads: the most syncs that one directory runs at a time.

    Attributes:
        on_released: called when more of a log may be read and acknowledged.
        timing: the event loop's clock and timers. Without them, no log waits for appends.
    """

    __slots__ = (
        "_appends",
        "_call_at_turn_end",
        "_due",
        "_files",
        "_fresh",
        "_gathering",
        "_is_stopping",
        "_logs",
        "_queues",
        "_round_is_scheduled",
        "_rounds",
        "_run_blocking",
        "_syncing",
        "_syncs",
        "_threads",
        "_times",
        "on_released",
        "timing",
    )

    def __init__(
        self,
        logs: Mapping[TopicPartition, Log],
        run_blocking: RunBlocking,
        call_at_turn_end: Callable[[Callable[[], None]], None] | None,
        times: DurationHistogram,
        threads: int = 10,
    ) -> None:
        self._threads = threads
        self._queues: dict[LogDirectory, SyncQueue] = {}
        self._logs = logs
        self._run_blocking = run_blocking
        self._call_at_turn_end = call_at_turn_end
        self._times = times
        self._due: dict[Log, Writers] = {}
        self._fresh: dict[Log, None] = {}  # their queue does not know yet that they are due, or for whom
        self._gathering: dict[Log, _Round] = {}
        self.timing: tuple[Clock, TimerWheel] | None = None
        self._syncing: dict[Log, FlushWork] = {}
        self._round_is_scheduled = False
        self._is_stopping = False
        self._appends = 0
        self._rounds = 0
        self._syncs = 0
        self._files = 0
        self.on_released: Callable[[Log], None] | None = None

    # Called by logs

    def flush_soon(self, appended: Log) -> None:
        """Queue a sync of the log, shared with other appends. During shutdown it syncs at once."""
        self._appends += 1
        if self._is_stopping:
            appended.flush()
            return
        if appended not in self._due:
            self._due[appended] = {}
        if appended not in self._syncing and appended not in self._gathering:
            self._fresh[appended] = None
            self._schedule()

    def note_writer(self, logs: Iterable[Log], connection: Hashable, is_blocked: bool) -> None:
        """Note that a connection waits for the next sync of these logs.

        A coordinator passes None, and each of its batches counts as a writer.
        """
        for log in logs:
            if (writers := self._due.get(log)) is not None:
                writer = len(writers) if connection is None else connection
                writers[writer] = is_blocked
                if last := self._gathering.get(log):
                    last.writers.pop(writer, None)
                    if not last.writers:
                        self._end_gathering(last)
                elif log not in self._fresh and log not in self._syncing:  # it is queued for other writers
                    self._fresh[log] = None
                    self._schedule()

    def released(self, synced: Log) -> None:
        if self.on_released is not None:
            self.on_released(synced)

    # Jobs

    def run_job(self, directory: LogDirectory, log: Log, work: Work, done: Done) -> None:
        """Run a `Job` on one of a directory's threads, then `done` on the loop with its OSError, or None."""
        self._queue_of(directory).add_job(log.topic, Job(work, done))
        self._schedule()

    def _job_ended(self, queue: SyncQueue, plan: Plan, job: Job, error: OSError | None) -> None:
        queue.free(plan, 1)
        if queue:
            self._schedule()
        job.done(error)

    # Rounds

    def _queue_of(self, directory: LogDirectory) -> SyncQueue:
        if (queue := self._queues.get(directory)) is None:
            queue = self._queues[directory] = SyncQueue(self._threads, self._is_ready)
        return queue

    def _schedule(self) -> None:
        if self._call_at_turn_end is None:
            self._begin_rounds()
        elif not self._round_is_scheduled:
            self._round_is_scheduled = True
            self._call_at_turn_end(self._begin_rounds)

    def _is_ready(self, log: Log) -> bool:
        return log in self._due and log not in self._syncing and log not in self._gathering

    def _begin_rounds(self) -> None:
        self._round_is_scheduled = False
        fresh, self._fresh = self._fresh, {}
        ready: dict[LogDirectory, dict[Log, Writers]] = {}
        for due in filter(self._is_ready, fresh):
            ready.setdefault(due.directory, {})[due] = self._due[due]
        for directory, logs in ready.items():
            if plan := self._queue_of(directory).offer(logs):
                self._begin_round(directory, plan)
        for directory, queue in list(self._queues.items()):
            while queue and (plan := queue.next_round()):
                for job in plan.jobs:
                    self._run_blocking(job.work, partial(self._job_ended, queue, plan, job))
                if plan.logs:
                    self._begin_round(directory, plan)

    def _begin_round(self, directory: LogDirectory, plan: Plan) -> None:
        works = {}
        writers: Writers = {}
        for due in plan.logs:
            if due.directory is not directory:  # it has moved while it was queued
                self._fresh[due] = None
            elif (waiting := self._due.pop(due, None)) is not None and (work := self._begin(due)):
                works[due] = work
                writers |= waiting
                self._files += work.sync_count
        if works:
            self._start(_Round(directory, plan, works, writers))
        else:
            self._queues[directory].free(plan, plan.threads)
        if self._fresh:
            self._schedule()

    def _start(self, begun: _Round) -> None:
        self._rounds += 1
        self._syncs += len(begun.works)
        self._syncing |= begun.works
        if self.timing is not None:
            begun.began_us = self.timing[0].monotonic_us()
        for _ in range(begun.threads):
            self._run_blocking(begun.run, partial(self._thread_ended, begun))

    def _begin(self, due: Log) -> FlushWork | None:
        if not self._is_online(due):
            return None  # its waiting requests have already failed
        try:
            return due.begin_flush(with_epochs=False)
        except ApiError as error:
            _log.debug("syncing %s: %s", due.name, error)
            return None

    def _thread_ended(self, ended: _Round, error: OSError | None) -> None:
        queue = self._queues[ended.directory]
        queue.free(ended.plan, 1)
        ended.threads -= 1
        ended.error = ended.error or error
        if not ended.threads:
            queue.note_sync_time(sum([work.took_us for work in ended.works.values()]) // len(ended.works))
            for synced, work in ended.works.items():
                if self._syncing.pop(synced, None):  # unless abandoned
                    self._finish(synced, work, ended.error)
            self._gather(ended)
            self._offer_again(ended)
        elif error is not None:  # the other threads may hang
            ended.directory.failed(error, "flushing a log")
        if queue:
            self._schedule()

    def _offer_again(self, ended: _Round) -> None:
        self._fresh |= dict.fromkeys(filter(self._is_ready, ended.works))
        if self._fresh:
            self._schedule()

    def _gather(self, ended: _Round) -> None:
        if self.timing is None:
            return
        clock, wheel = self.timing
        took_us = clock.monotonic_us() - ended.began_us
        if took_us < 1000:
            return
        writers = dict(ended.writers)
        for log in ended.works:
            for writer, is_blocked in self._due.get(log, {}).items():
                writers[writer] = is_blocked
                if not is_blocked:
                    ended.writers.pop(writer, None)
        if ended.writers and (len(writers) > 1 or any(writers.values())):
            wait_ms = min(took_us // 2000 + 1, GATHER_MS_MAX)
            ended.timer = wheel.add(clock.monotonic_ms() + wait_ms, partial(self._end_gathering, ended))
            self._gathering |= dict.fromkeys(ended.works, ended)

    def _end_gathering(self, ended: _Round) -> None:
        ended.timer.cancel()
        del ended.timer
        for known in ended.works:
            del self._gathering[known]
        self._offer_again(ended)

    def _finish(self, synced: Log, work: FlushWork, error: OSError | None) -> None:
        if error is None:
            self._times.add(work.took_us)
        try:
            synced.finish_flush(work, error, is_in_place=True)
        except ApiError as failure:  # it may be online nevertheless, if it has moved to another directory
            _log.debug("syncing %s: %s", synced.name, failure)
        # A missing directory would fail each round at once. The log is queued again when it is back.
        if synced.durability.held is not None and not (work.missing_directory and synced.lacks_active_file()):
            self._due.setdefault(synced, {})  # more was appended, or a truncation or roll overtook it
        else:
            self._due.pop(synced, None)

    def _is_online(self, log: Log) -> bool:
        is_open = self._logs.get(TopicPartition(log.topic, log.partition)) is log
        return is_open and log.directory.online

    # Stopping

    def stop(self) -> None:
        """Sync all queued logs before returning. Later appends sync inline."""
        self._is_stopping = True
        for held in list({**self._due, **dict.fromkeys(self._syncing)}):
            if self._is_online(held) and held.durability.held is not None:
                try:
                    held.flush()
                except ApiError as error:
                    _log.debug("syncing %s: %s", held.name, error)
        self._due.clear()

    def abandon(self) -> None:
        """Release the files of unfinished syncs, after the worker threads have exited."""
        for work in self._syncing.values():
            work.release()
        self._syncing.clear()

    def statistics(self) -> GroupCommitStatistics:
        return GroupCommitStatistics(
            appends=self._appends,
            rounds=self._rounds,
            syncs=self._syncs,
            files=self._files,
            syncing=len(self._syncing),
            due=len(self._due),
        )
