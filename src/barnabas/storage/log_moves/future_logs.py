"""Moves logs between log directories while they stay online (KIP-113, AlterReplicaLogDirs).

Worker threads fill each FutureLog in steps, a few moves at a time and within a quota. When little is left,
the log switches over:

1. A worker thread syncs the copy. From here on, records that need a sync are not acknowledged.
2. The metadata assigns the partition to the new directory (KIP-858).
3. In the same event loop iteration, the copy gets the partition's name, the log continues in it, and the old
   directory is renamed to `-delete`.
4. A worker thread syncs the latest appends and both log directories. Then acknowledgements resume, and the
   old files are deleted after the usual delay.

Until step 4 ends, both copies have every record that was acknowledged as synced, so a crash may leave either.
After a crash or shutdown before step 2, the next startup restarts the move. After step 2, it completes step 3
(`settle`). If only the copy's rename has survived, the metadata decides (`duplicate_partitions.find_twins`).
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

from barnabas.base.clock import Clock
from barnabas.base.entropy import Entropy
from barnabas.base.errors import ApiError, ErrorCode
from barnabas.storage.checkpoints import checkpoint_file, directory_checkpoints
from barnabas.storage.deletions import PendingDeletions
from barnabas.storage.letter_case import require_free_name
from barnabas.storage.log import Log
from barnabas.storage.log_config import LogConfig
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.log_moves.copy_step import CopyStep
from barnabas.storage.log_moves.future_log import STEP_BYTES, FutureLog
from barnabas.storage.partition_directory import delete_name, future_name, parse_future_name, stray_name
from barnabas.storage.topic_partition import TopicPartition
from barnabas.system.worker import RunBlocking
from barnabas.timing.steps import StepRunner, Steps, in_thread
from barnabas.timing.token_bucket import RECHECK_MS, Bucket

if TYPE_CHECKING:
    from barnabas.storage.log_registry import LogRegistry

_log = logging.getLogger(__name__)

Assign = Callable[[Log, LogDirectory], None]
"""Durably records a log's directory in the metadata. Raises ApiError."""

STEP_BYTES_MIN = 64 * 1024
"""A throttled step copies a quarter of a second's quota, but at least this much."""


class Move:
    """The move of one log to another log directory.

    Attributes:
        is_over: completed or cancelled. The result of a running step is discarded.
        checkpointed_start: the log start offset in the target directory's checkpoint.
    """

    __slots__ = ("checkpointed_start", "future", "is_over", "key")

    def __init__(self, key: TopicPartition, future: FutureLog) -> None:
        self.key = key
        self.future = future
        self.is_over = False
        self.checkpointed_start = 0


class FutureLogs:
    """Moves a broker's logs between log directories (KIP-113). Used only on the event loop.

    Attributes:
        threads_max: the most moves that copy at once; the others are queued.
        quota: limits their total rate.
        moves: in request order. Read-only.
        moved: the number completed.
        pause_cleaning: called with the partition before its log is copied.
        resume_cleaning: called with the partition and (origin, target), or None if it did not move.
    """

    def __init__(
        self,
        logs: LogRegistry,
        *,
        clock: Clock,
        entropy: Entropy,
        deletions: PendingDeletions,
        config_for: Callable[[str], LogConfig],
        run_blocking: RunBlocking,
        call_later: Callable[[int, Callable[[], None]], object],
        assign: Assign,
        threads_max: int,
    ) -> None:
        self._logs = logs
        self._clock = clock
        self._entropy = entropy
        self._deletions = deletions
        self._config_for = config_for
        self._run_blocking = run_blocking
        self._call_later = call_later
        self._assign = assign
        self.threads_max = threads_max
        self.quota = Bucket()
        self.moves: dict[TopicPartition, Move] = {}
        self.moved = 0
        self.pause_cleaning: Callable[[TopicPartition], None] = lambda _: None
        self.resume_cleaning: Callable[[TopicPartition, tuple[LogDirectory, LogDirectory] | None], None] = (
            lambda *_: None
        )
        self._waiting: deque[Move] = deque()
        self._running = 0

    # Requests ------------------------------------------------------------------------------------

    def move(self, log: Log, target: LogDirectory) -> None:
        """Start moving a log to `target`, replacing any other move. If it is there already, only cancel.

        Raises:
            ApiError: KAFKA_STORAGE_ERROR if any directory is offline, since it may have an earlier copy,
                or if the log would share its directory with another.
        """
        key = TopicPartition(log.topic, log.partition)
        running = self.moves.get(key)
        if running is not None and running.future.directory is not target:
            self._cancel(running, "another directory was requested")
            running = None
        if log.directory is target or running is not None:
            return
        for directory in self._logs.directories:
            directory.check()
        target.require_room()
        require_free_name(key, target, self._logs.logs)
        name = future_name(key, self._entropy.random_bytes(16).hex())
        self._begin(key, FutureLog(log, target, f"{target.path}/{name}"))

    def _begin(self, key: TopicPartition, future: FutureLog) -> None:
        # If the metadata named the target, a partial copy would become the log after a crash.
        self._assign(future.source, future.source.directory)
        self.pause_cleaning(key)
        future.make()
        _log.info("moving %s from %s to %s", key, future.source.directory.path, future.directory.path)
        move = self.moves[key] = Move(key, future)
        future.directory.log_count += 1
        self._logs.checkpoints.arriving[future.directory.path][key] = future.source
        self._waiting.append(move)
        self._start_waiting()

    def forget(self, key: TopicPartition) -> None:
        """Cancel the move of a log that is being deleted."""
        move = self.moves.get(key)
        if move is not None:
            self._cancel(move, "the log is deleted")

    def directory_failed(self, directory: LogDirectory) -> None:
        """Cancel the moves from or to an offline directory; delete the partial copies in online ones."""
        for move in list(self.moves.values()):
            if directory in (move.future.directory, move.future.source.directory):
                self._cancel(move, f"{directory.path} is offline")

    def stop(self) -> None:
        """At shutdown, stop all moves and delete the copied files, which a clean startup would trust."""
        for move in self.moves.values():
            move.is_over = True
            del self._logs.checkpoints.arriving[move.future.directory.path][move.key]
            try:
                if move.future.directory.online:
                    move.future.close()
            except OSError as error:
                move.future.directory.failed(error, f"clearing {move.future.path}")
        self.moves.clear()

    def futures_in(self, directory: LogDirectory) -> dict[TopicPartition, FutureLog]:
        return {key: move.future for key, move in self.moves.items() if move.future.directory is directory}

    def statistics(self) -> dict[str, int]:
        futures = [move.future for move in self.moves.values()]
        lags = [future.source.log_end_offset - future.end_offset for future in futures]
        return {"moving": len(futures), "moved": self.moved, "moving_lag_max": max(lags, default=0)}

    # Copying -------------------------------------------------------------------------------------

    def _start_waiting(self) -> None:
        while self._waiting and self._running < self.threads_max:
            move = self._waiting.popleft()
            if not move.is_over:
                self._running += 1
                self._call_later(0, lambda move=move: self._continue(move))  # type: ignore[misc]

    def _continue(self, move: Move) -> None:
        future = move.future
        delay_ms = min(self.quota.wait_ms(self._clock.monotonic_ms()), RECHECK_MS)
        if move.is_over:
            self._release_slot()
        elif delay_ms and not future.has_sync_point:  # producers must not wait for the quota
            self._call_later(delay_ms, lambda: self._continue(move))
        elif future.source.log_start_offset != move.checkpointed_start:
            move.checkpointed_start = future.source.log_start_offset
            self._logs.when_log_starts_are_written([future.directory], lambda: self._take_step(move))
        else:
            self._take_step(move)

    def _take_step(self, move: Move) -> None:
        if move.is_over:
            self._release_slot()
            return
        try:
            move.future.directory.require_room()
            step = move.future.next_step(int(min(STEP_BYTES, max(STEP_BYTES_MIN, self.quota.rate / 4))))
        except ApiError as error:
            self._cancel(move, str(error))
            step = None
        if self.moves.get(move.key) is not move:
            self._release_slot()  # just cancelled
        elif step is None:
            StepRunner(run_blocking=self._run_blocking).run(self._switch_over(move))
        else:
            self.quota.take(step.copied_bytes, self._clock.monotonic_ms())
            self._run_blocking(step.run, lambda error: self._on_step_done(move, step, error))

    def _on_step_done(self, move: Move, step: CopyStep, error: OSError | None) -> None:
        if move.is_over:
            step.release()
            self._remove_copy(move)  # the worker thread may have created files after the cancellation
        elif error is None:
            try:
                move.future.step_is_done(step)
            except ApiError as failure:
                self._cancel(move, str(failure))
        else:
            step.release()
            # The directory may stay online, as in a shortage of descriptors, but the copy has a gap.
            self._cancel(move, str(move.future.failed(error)))
        self._continue(move)

    def _release_slot(self) -> None:
        self._running -= 1
        self._start_waiting()

    def _cancel(self, move: Move, why: str) -> None:
        if move.is_over:
            return
        _log.warning("cancelled the move of %s to %s: %s", move.key, move.future.directory.path, why)
        self._end(move)
        self.resume_cleaning(move.key, None)
        self._remove_copy(move)

    def _end(self, move: Move) -> None:
        move.is_over = True
        move.future.directory.log_count -= 1
        del self.moves[move.key], self._logs.checkpoints.arriving[move.future.directory.path][move.key]
        move.future.drop_sync_point()

    def _remove_copy(self, move: Move) -> None:
        future = move.future
        directory, disk = future.directory, future.directory.disk
        if not directory.online or not disk.is_dir(future.path):
            return
        gone = f"{directory.path}/{delete_name(move.key, self._entropy.random_bytes(16).hex())}"
        try:
            disk.rename(future.path, gone)
        except OSError as error:
            directory.failed(error, f"removing {future.path}")
            return
        self._deletions.add(gone, self._clock.monotonic_ms())

    # Switching over ------------------------------------------------------------------------------

    def _switch_over(self, move: Move) -> Steps[None]:
        """Make the copy the partition's log, and then release the move's slot."""
        future = move.future
        log, origin, target = future.source, future.source.directory, future.directory
        old_path, new_path = log.path, f"{target.path}/{move.key}"
        try:
            require_free_name(move.key, target, self._logs.logs)
            synced_end = future.finish()
            self._assign(log, target)
            self._rename_copy(future, new_path)
        except ApiError as error:
            self._cancel(move, str(error))
            self._release_slot()
            return
        log.pause_releases()  # until the renames are durable
        log.continue_in(target, new_path, synced_end)
        origin.log_count -= 1
        target.log_count += 1
        self._end(move)
        self.moved += 1
        self.resume_cleaning(move.key, (origin, target))
        gone = f"{origin.path}/{delete_name(move.key, self._entropy.random_bytes(16).hex())}"
        try:
            origin.disk.rename(old_path, gone)
        except OSError as error:
            origin.failed(error, f"renaming {old_path}")
        yield from _sync_switch(log, origin)
        log.resume_releases()
        if target.online and origin.online:
            self._deletions.add(gone, self._clock.monotonic_ms() + log.config.file_delete_delay_ms)
        self._logs.checkpoints.write_recovery_points()
        self._logs.checkpoints.write_log_starts()
        _log.info("%s has moved from %s to %s", move.key, origin.path, target.path)
        self._release_slot()

    def _rename_copy(self, future: FutureLog, path: str) -> None:
        """Give the copy its partition's name, or else assign the log to its old directory again."""
        try:
            future.directory.disk.rename(future.path, path)
        except OSError as error:
            try:
                self._assign(future.source, future.source.directory)
            finally:
                failure = future.directory.failed(error, f"renaming {future.path}")
            raise failure from error

    # Startup -------------------------------------------------------------------------------------

    def settle(self, assigned: Callable[[TopicPartition], str | None]) -> None:
        """Complete or restart interrupted moves. Call once, after the logs are loaded.

        Args:
            assigned: returns the path of a partition's directory in the metadata; "" if it is none of these,
                and None if the partition is not on this broker.
        """
        for directory in self._logs.directories:
            if directory.online:
                try:
                    self._settle_in(directory, assigned)
                except OSError as error:
                    directory.failed(error, f"looking for moves in {directory.path}")
                except ApiError as error:
                    if error.code is not ErrorCode.KAFKA_STORAGE_ERROR:
                        raise
                    _log.error(
                        "%s: a move cannot continue: %s; check that log directory", directory.path, error
                    )

    def _settle_in(self, directory: LogDirectory, assigned: Callable[[TopicPartition], str | None]) -> None:
        for name in directory.disk.list_dir(directory.path):
            key = parse_future_name(name)
            if key is None:
                continue
            path = f"{directory.path}/{name}"
            log = self._logs.logs.get(key)
            where = assigned(key)
            if where is None:
                _log.warning("%s is unknown to the metadata, its copy %s is kept as stray", key, path)
                stray = stray_name(key, self._entropy.random_bytes(16).hex())
                _rename(directory, path, f"{directory.path}/{stray}")
            elif where == directory.path and (log is None or log.directory is not directory):
                self._complete_switch(key, directory, path, log)
            elif log is not None and log.directory is not directory and key not in self.moves:
                self._begin(key, FutureLog(log, directory, path))
            elif log is not None:
                _log.warning("deleting the obsolete future log %s", path)
                gone = f"{directory.path}/{delete_name(key, self._entropy.random_bytes(16).hex())}"
                _rename(directory, path, gone)
                self._deletions.add(gone, self._clock.monotonic_ms())
            else:
                _log.warning("keeping %s: its log is in a directory that is offline", path)

    def _complete_switch(
        self, key: TopicPartition, directory: LogDirectory, path: str, before: Log | None
    ) -> None:
        """At startup, make a future log the partition's log, unless it has fewer records than the old one.

        The metadata assigns the partition to this directory, so the copy has all acknowledged records.
        """
        starts = directory_checkpoints.read(directory, checkpoint_file.LOG_START_OFFSET_FILE)
        config = self._config_for(key.topic)
        copy = self._logs.open_in(directory, key, path, config, log_start_offset=starts.get(key, 0))
        if before is not None and copy.log_end_offset < before.log_end_offset:
            # A power failure during the switch took its last appends. Keep them, and override the assignment.
            _log.warning("%s has fewer records than %r, so the move starts again", path, before)
            copy.abandon()
            self._begin(key, FutureLog(before, directory, path))
            return
        _log.warning("completing the interrupted move of %s to %s", key, directory.path)
        self._logs.delete(*key)
        copy.move_directory(f"{directory.path}/{key}")
        self._logs.add(key, copy)
        self._logs.checkpoints.write_recovery_points()
        try:
            directory.disk.sync_dir(directory.path)
        except OSError as error:
            raise directory.failed(error, f"renaming {path}") from error


def _sync_switch(log: Log, origin: LogDirectory) -> Steps[None]:
    """Sync the rest of a log that has just moved, and both renames. A failure takes its directory offline."""
    target = log.directory
    with suppress(ApiError):
        if log.recovery_point < log.log_end_offset and (work := log.begin_flush(with_epochs=False)):
            log.finish_flush(work, (yield from in_thread(work.try_run)))
    for directory in (target, origin):
        try:
            yield from in_thread(partial(directory.disk.sync_dir, directory.path))
        except OSError as error:
            directory.failed(error, f"moving {log.name}")


def _rename(directory: LogDirectory, source: str, target: str) -> None:
    try:
        directory.disk.rename(source, target)
        directory.disk.sync_dir(directory.path)
    except OSError as error:
        raise directory.failed(error, f"renaming {source}") from error
