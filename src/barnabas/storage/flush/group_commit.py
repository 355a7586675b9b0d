"""Group commit for `flush.messages`: appends share syncs, which run on worker threads.

An append that reaches `flush.messages` is withheld (`Log._withhold_from`) and its log is queued here. At the
end of the event loop iteration, each queued log starts one sync for all its appends. Appends that arrive
during a sync share the next, which starts when that one ends. Logs are synced independently, and concurrent
syncs share the file system's journal commits.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

from barnabas.base.durations import DurationHistogram
from barnabas.base.errors import ApiError
from barnabas.storage.topic_partition import TopicPartition

if TYPE_CHECKING:
    from barnabas.storage.flush.work import FlushWork
    from barnabas.storage.log import Log
    from barnabas.system.worker import RunBlocking

_log = logging.getLogger(__name__)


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


class GroupCommit:
    """Syncs the logs that reach `flush.messages`; many appends share one sync. Event loop only.

    Args:
        logs: the open logs; any other is not synced.
        run_blocking: runs syncs, concurrently if it can.
        call_at_turn_end: runs a call at the end of this loop iteration. If None, a sync starts with the
            append.

    Attributes:
        on_released: called when more of a log may be read and acknowledged.
    """

    __slots__ = (
        "_appends",
        "_call_at_turn_end",
        "_due",
        "_files",
        "_is_stopping",
        "_logs",
        "_round_is_scheduled",
        "_rounds",
        "_run_blocking",
        "_syncing",
        "_syncs",
        "_times",
        "on_released",
    )

    def __init__(
        self,
        logs: Mapping[TopicPartition, Log],
        run_blocking: RunBlocking,
        call_at_turn_end: Callable[[Callable[[], None]], None] | None,
        times: DurationHistogram,
    ) -> None:
        self._logs = logs
        self._run_blocking = run_blocking
        self._call_at_turn_end = call_at_turn_end
        self._times = times
        self._due: dict[Log, None] = {}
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
        self._due[appended] = None
        if self._round_is_scheduled or appended in self._syncing:
            return
        if self._call_at_turn_end is None:
            self._begin_round()
        else:
            self._round_is_scheduled = True
            self._call_at_turn_end(self._begin_round)

    def released(self, synced: Log) -> None:
        if self.on_released is not None:
            self.on_released(synced)

    # Rounds

    def _begin_round(self) -> None:
        self._round_is_scheduled = False
        ready = [due for due in self._due if due not in self._syncing]
        if ready:
            self._rounds += 1
        for due in ready:
            self._begin(due)

    def _begin(self, due: Log) -> None:
        del self._due[due]
        if not self._is_online(due):
            return  # its waiting requests have already failed
        try:
            work = due.begin_flush(with_epochs=False)
        except ApiError as error:
            _log.debug("syncing %s: %s", due.name, error)
            return
        if work is None:
            return
        self._syncs += 1
        self._files += work.sync_count
        self._syncing[due] = work
        self._run_blocking(work.run, lambda error: self._synced(due, work, error))

    def _synced(self, synced: Log, work: FlushWork, error: OSError | None) -> None:
        if self._syncing.pop(synced, None) is None:
            return  # already abandoned
        if error is None:
            self._times.add(work.took_us)
        try:
            synced.finish_flush(work, error)
        except ApiError as failure:
            _log.debug("syncing %s: %s", synced.name, failure)
            if not self._is_online(synced):
                self._due.pop(synced, None)
                return
            # The log has moved out of the directory that failed.
        if synced.durability.held is not None:
            # More was appended, or a truncation or roll overtook the sync.
            self._due[synced] = None
            self._rounds += 1
            self._begin(synced)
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
