"""Background flushes: after a roll, when flush.ms has elapsed, and before superseded records are deleted.

Syncs that appends wait for use other threads (`group_commit.py`), so that they do not queue behind a large
sealed segment of another log.
"""

import logging
from collections.abc import Callable, Mapping

from barnabas.base.durations import DurationHistogram
from barnabas.base.errors import ApiError
from barnabas.storage.flush.work import FlushWork
from barnabas.storage.log import Log
from barnabas.storage.topic_partition import TopicPartition
from barnabas.system.worker import RunBlocking
from barnabas.timing.steps import Steps

log = logging.getLogger(__name__)


class FlushScheduler:
    """Flushes logs on a worker thread after a roll or flush.ms, one flush at a time per log.

    Args:
        write_epochs: starts writing a log's leader epochs.
    """

    __slots__ = ("_flushing", "_run_blocking", "_times", "_write_epochs")

    def __init__(
        self, run_blocking: RunBlocking, times: DurationHistogram, write_epochs: Callable[[Log], None]
    ) -> None:
        self._write_epochs = write_epochs
        self._run_blocking = run_blocking
        self._times = times
        self._flushing: dict[TopicPartition, FlushWork] = {}

    def flush_due_in_steps(self, logs: Mapping[TopicPartition, Log], now_ms: int) -> Steps[None]:
        """Start flushes of logs whose flush.ms has elapsed, and of sealed segments, to shorten recovery."""
        for key, known in list(logs.items()):
            if known.is_idle:
                continue
            yield None
            if key in self._flushing or not known.directory.online:
                continue
            if logs.get(key) is not known:
                continue  # it was deleted meanwhile
            if known.leader_epochs.unwritten_from < known.segments.active.base_offset <= known.recovery_point:
                self._write_epochs(known)  # they help to notice a lost segment, and to prove a repair
            if known.durability.start_after_sync > known.log_start_offset:
                self._flush_and_advance_start(logs, key)
                continue
            if known.durability.held is not None:
                continue  # group commit is syncing it
            idle_ms = now_ms - known.durability.last_flushed_ms
            if known.recovery_point < known.log_end_offset and idle_ms >= known.config.flush_ms:
                self._flush(key, known, None)
            elif known.recovery_point < known.segments.active.base_offset:
                self._flush(key, known, known.segments.active.base_offset)

    def _flush_and_advance_start(self, logs: Mapping[TopicPartition, Log], key: TopicPartition) -> None:
        flushed = logs[key]
        start, cuts = flushed.durability.start_after_sync, flushed.durability.cuts

        def advance() -> None:
            if logs.get(key) is flushed and flushed.durability.cuts == cuts:
                flushed.advance_log_start(start)

        self._flush(key, flushed, None, advance)

    def _flush(
        self,
        key: TopicPartition,
        flushed: Log,
        up_to_offset: int | None,
        synced: Callable[[], None] = lambda: None,
    ) -> None:
        try:
            work = flushed.begin_flush(up_to_offset, with_epochs=False)
            if work is None:
                synced()
        except ApiError as error:
            log.debug("flushing %s: %s", key, error)
            return
        if work is not None:
            self._flushing[key] = work
            self._run_blocking(work.run, lambda error: self._flushed(key, flushed, work, error, synced))

    def _flushed(
        self,
        key: TopicPartition,
        flushed: Log,
        work: FlushWork,
        error: OSError | None,
        synced: Callable[[], None],
    ) -> None:
        if self._flushing.pop(key, None) is None:
            return  # already abandoned
        if error is None:
            self._times.add(work.took_us)
        try:
            flushed.finish_flush(work, error)
            synced()
        except ApiError as failure:
            log.debug("flushing %s: %s", key, failure)

    def abandon(self) -> None:
        """Release the files of unfinished syncs, after the worker thread has exited."""
        for work in self._flushing.values():
            work.release()
        self._flushing.clear()
