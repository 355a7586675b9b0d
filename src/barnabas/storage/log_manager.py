"""Starts and stops the directories of `log.dirs`, and runs their periodic tasks.

Startup locks each directory, removes its clean shutdown marker, reads its checkpoints and opens its logs. A
directory that fails goes offline and the others continue. Checkpoints, retention, deletions and flushes run
from `handle_timer`, so that tests can script the clock.
"""

import errno
import logging
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING

from barnabas.base import broker_files
from barnabas.base.entropy import Entropy
from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.timeline import Timeline
from barnabas.storage.checkpoints import directory_checkpoints
from barnabas.storage.flush import durable_logs
from barnabas.storage.flush.scheduler import FlushScheduler
from barnabas.storage.letter_case import TopicNameFor, ignores_case
from barnabas.storage.loading.directory_loading import (
    DirectoryLoading,
    LoadedDirectory,
    LogManagerError,
    LogOpening,
    OnlyCopy,
)
from barnabas.storage.loading.last_use import used_here_last
from barnabas.storage.loading.scans import RecoveryProgress
from barnabas.storage.log import Log
from barnabas.storage.log_config import LogConfig
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.log_manager_config import LogManagerConfig
from barnabas.storage.log_registry import LogRegistry
from barnabas.storage.retention import Retention
from barnabas.storage.topic_partition import TopicPartition
from barnabas.system.disk import Disk, DiskFile
from barnabas.system.worker import RunBlocking, run_inline
from barnabas.timing.steps import StepRunner, Steps

if TYPE_CHECKING:  # imported when compaction is first needed
    from barnabas.storage.log_cleaner.cleaner import LogCleaner
    from barnabas.storage.scrub import Scrub

log = logging.getLogger(__name__)

LOCK_FILE = broker_files.LOCK.name
_STARTUP_BYTES_RANGE = 2 * 1024 * 1024, 1024 * 1024 * 1024
"""A volume is full if less than 1% is free, within this range. Rebuilt indexes take less than that."""

_REMOVAL_CHECKS_PER_SECOND = 100
"""Each is a stat on the event loop, which an idle broker with many logs should not notice."""
_REMOVAL_FOUND_WITHIN_S = 5
"""A broker with more logs checks more each second, because it acknowledges writes to a removed file."""


class LogManager:
    """Locks and loads the log directories, runs their periodic tasks, and closes them at shutdown.

    Args:
        topic_id_for, topic_name_for: see LogOpening.
        on_directory_failure: called once for each directory that goes offline after startup.
        run_blocking: runs background syncs and writes, in order.
        run_syncs: runs the syncs that appends wait for, concurrently. Defaults to `run_blocking`.
        call_at_turn_end: see GroupCommit.
        run_housekeeping: runs unlinks and retention's reads, which must not delay a write. Defaults to
            `run_blocking`.

    Attributes:
        was_clean: every directory had a clean shutdown; valid after `start`.
        only_copy: a standalone broker sets it before `start`.
        steps: runs the periodic tasks; by default each to its end at once.
        cleaner: set by its creator once there is a log to compact.
    """

    def __init__(
        self,
        *,
        disk: Disk,
        clock: Timeline,
        entropy: Entropy,
        directories: Sequence[str],
        config_for: Callable[[str], LogConfig],
        config: LogManagerConfig | None = None,
        on_directory_failure: Callable[[LogDirectory], None] | None = None,
        run_blocking: RunBlocking = run_inline,
        run_syncs: RunBlocking | None = None,
        call_at_turn_end: Callable[[Callable[[], None]], None] | None = None,
        run_housekeeping: RunBlocking | None = None,
        topic_id_for: Callable[[str], bytes | None] = lambda _: None,
        topic_name_for: TopicNameFor = lambda _: None,
    ) -> None:
        self.directories = [LogDirectory(disk, path, self._directory_failed) for path in directories]
        self.registry = LogRegistry(
            disk=disk,
            clock=clock,
            entropy=entropy,
            directories=self.directories,
            config=config or LogManagerConfig(),
            run_blocking=run_blocking,
            run_syncs=run_syncs or run_blocking,
            run_housekeeping=run_housekeeping or run_blocking,
            call_at_turn_end=call_at_turn_end,
        )
        self._disk = disk
        self._clock = clock
        self._entropy = entropy
        self.config_for = config_for
        self._topic_id_for = topic_id_for
        self._topic_name_for = topic_name_for
        self._on_directory_failure = on_directory_failure
        self._flushes = FlushScheduler(
            run_blocking, self.registry.flush_times, self.registry.checkpoints.write_epochs_later
        )
        # By path. Open since startup, so that syncfs on one reports every write error.
        self._locks: dict[str, DiskFile] = {}
        self.cleaner: LogCleaner | None = None
        self.only_copy: OnlyCopy | None = None
        self.foreign_roots: list[str] = []
        self._started = False
        self.was_clean = True
        self.recovery = RecoveryProgress()
        now_ms = clock.monotonic_ms()
        self.steps = StepRunner()
        self._running: set[str] = set()  # tasks whose steps have not ended
        self._due_ms = {task: now_ms + interval_ms for task, interval_ms in self._task_intervals()}
        first_ms = now_ms + self.registry.config.initial_task_delay_ms
        self._due_ms["retention"] = min(self._due_ms["retention"], first_ms)
        self._due_ms["scrub"] = first_ms
        self._scrub: Scrub | None = None
        self._unchecked: list[TopicPartition] = []  # the rest of the search for removed active segments
        self.run_housekeeping = run_housekeeping or run_blocking
        self.retention = Retention(
            disk=disk,
            clock=clock,
            logs=self.registry.logs,
            high_watermark=lambda key: self.registry.retention_high_watermark(key),  # noqa: PLW0108 - set later
            run_blocking=run_housekeeping or run_blocking,
        )

    def _task_intervals(self) -> list[tuple[str, int]]:
        config = self.registry.config
        return [
            ("recovery_points", config.flush_offset_checkpoint_interval_ms),
            ("log_starts", config.flush_start_offset_checkpoint_interval_ms),
            ("retention", config.retention_check_interval_ms),
            ("producers", config.producer_id_expiration_check_interval_ms),
            ("scrub", config.scrub_interval_ms),
            ("scrub_step", 1000),
            ("removals", 1000),
            ("flush", min(config.flush_scheduler_interval_ms, 1000)),
        ]

    # Startup -------------------------------------------------------------------------------------

    def lock_directories(self) -> None:
        """Create and lock the directories, unless already done.

        Raises:
            LogManagerError: another process holds one, or none is usable.
        """
        if self._locks:
            return
        for directory in self.directories:
            try:
                directory_checkpoints.make_dirs_durably(self._disk, directory.path)
                lock = self._disk.lock(f"{directory.path}/{LOCK_FILE}")
                directory.remember_place()
                directory.ignores_case = ignores_case(self._disk, directory.path, LOCK_FILE)
            except OSError as error:
                directory.failed(error, f"locking {directory.path}")
                continue
            if lock is None:
                self._unlock()
                raise LogManagerError(
                    f"{directory.path} is in use by another process; stop it, or name another directory"
                )
            self._locks[directory.path] = lock
        self.require_online_directory()

    def require_online_directory(self) -> None:
        if not any(directory.online for directory in self.directories):
            failure = self.directories[0].failure
            raise LogManagerError(
                f"none of the log directories works: {_describe_failure(failure)}"
            ) from failure

    def free_full_directories(self) -> None:
        """Before startup, delete expired segments in each log directory whose disk is nearly full."""
        for directory in self.directories:
            self._load(directory, partial(self._free_if_full, directory))

    def _free_if_full(self, directory: LogDirectory) -> None:
        total_bytes, free_bytes = self._disk.space(directory.path)
        low, high = _STARTUP_BYTES_RANGE
        if total_bytes and free_bytes < min(max(total_bytes // 100, low), high):
            from barnabas.storage.loading.full_disk import free_space  # noqa: PLC0415 - rarely needed

            free_space(directory, self._opening(), self.registry.config.trusts_future_timestamps)

    def start(self, progress: Callable[[RecoveryProgress], None] | None = None) -> None:
        """Lock the directories and open their logs. Raises as `lock_directories`.

        Args:
            progress: called periodically during crash recovery.
        """
        self.lock_directories()
        self.recovery = RecoveryProgress(progress)
        self.registry.run_number = self.only_copy.run if self.only_copy else None
        opening = self._opening()
        loadings = {
            directory.path: DirectoryLoading(directory, LoadedDirectory(), opening, self.recovery)
            for directory in self.directories
        }
        seen: dict[TopicPartition, str] = {}
        try:
            for directory in self.directories:
                self._load(directory, partial(loadings[directory.path].prepare, seen))
            if all(directory.online for directory in self.directories):
                for loading in loadings.values():
                    loading.find_missing(seen, list(loadings.values()))
            for directory in self.directories:
                self._load(directory, partial(self._open_logs, directory, loadings[directory.path]))
        finally:
            for loading in loadings.values():
                loading.close()
        for directory in self.directories:
            self._load(directory, partial(self._sync_recovered, directory))
        for directory in self.directories:
            if directory.failure is not None:
                self.registry.drop_logs_of(directory)
        self.require_online_directory()
        self._started = True

    def _load(self, directory: LogDirectory, step: Callable[[], None]) -> None:
        try:
            if directory.online:
                step()
        except OSError as error:
            directory.failed(error, f"loading {directory.path}")
        except ApiError as error:
            if error.code is not ErrorCode.KAFKA_STORAGE_ERROR:
                raise

    def _open_logs(self, directory: LogDirectory, loading: DirectoryLoading) -> None:
        loaded = loading.loaded
        self.was_clean = self.was_clean and loading.was_clean
        try:
            loading.finish()
        finally:
            for key, opened in loaded.logs.items():
                self.registry.add(key, opened)
        self.registry.adopt_checkpoints(directory, loaded)
        if loaded.recovery_points_unknown:
            # Gaps were tolerated in this recovery, but the next would treat those after the recovery point as
            # loss.
            durable_logs.flush_logs(directory, loaded.logs.values(), self._locks.get(directory.path))
        if loaded.recovery_points_lowered or loaded.recovery_points_unknown:
            # The truncated offsets will be appended again, unsynced, and the next startup must check them.
            self.registry.checkpoints.write_recovery_points_now(directory)
        if loaded.log_starts_lowered:
            # Once a log is adopted, the old offset would apply to it.
            self.registry.checkpoints.write_log_starts_now(directory)

    def _sync_recovered(self, directory: LogDirectory) -> None:
        """Sync recovered logs with `flush.messages` or more unsynced records, before serving them."""
        due = [
            known
            for known in self.registry.logs_of(directory).values()
            if known.flush_is_due and not known.is_idle
        ]
        durable_logs.flush_logs(directory, due, self._locks.get(directory.path))

    def _opening(self) -> LogOpening:
        return LogOpening(
            config_for=self.config_for,
            clock=self._clock,
            cache=self.registry.cache,
            deletions=self.registry.deletions,
            random_below=self._entropy.random_below,
            producer_expiration_ms=self.registry.config.producer_id_expiration_ms,
            recovery_threads=self.registry.config.recovery_threads_per_data_dir,
            logs_move=len(self.directories) > 1,
            topic_id_for=self._topic_id_for,
            topic_name_for=self._topic_name_for,
            only_copy=self.only_copy,
            repairs=self.registry.config.repairs,
            roots=[directory.path for directory in self.directories],
            foreign_roots=self.foreign_roots,
        )

    def find_foreign_roots(self, last_broker_epoch: int) -> None:
        """Note for `start` the locked directories whose lock file is not from this node's last run."""
        self.foreign_roots = [
            root for root, lock in self._locks.items() if not used_here_last([lock], last_broker_epoch)
        ]

    @property
    def locks(self) -> Collection[DiskFile]:
        return self._locks.values()

    # Logs --------------------------------------------------------------------------------------

    def _logs_by_directory(self) -> list[tuple[LogDirectory, list[Log]]]:
        held: dict[str, list[Log]] = {directory.path: [] for directory in self.directories}
        for known in self.registry.logs.values():
            held[known.directory.path].append(known)
        return [(directory, held[directory.path]) for directory in self.directories]

    def _directory_failed(self, directory: LogDirectory, error: OSError) -> None:
        log.error(
            "%s goes offline: %s: %s; check that disk, and then restart the broker",
            directory.path,
            directory.failed_while,
            error,
        )
        if self.registry.made_future_logs is not None:
            self.registry.made_future_logs.directory_failed(directory)
        if self._started and self._on_directory_failure is not None:
            self._on_directory_failure(directory)

    # Periodic tasks ------------------------------------------------------------------------------

    def next_deadline_ms(self) -> int:
        """Return the monotonic time at which to call `handle_timer`."""
        if self.retention.has_step:
            return 0
        deletion_ms = self.registry.deletions.next_deadline_ms()
        deadline_ms = min(self._due_ms.values())
        return deadline_ms if deletion_ms is None else min(deadline_ms, deletion_ms)

    def handle_timer(self, now_ms: int) -> None:
        """Run the tasks due at monotonic `now_ms`. An I/O error takes its directory offline."""
        for directory in self.directories:
            absence = directory.absence() if directory.online else None
            if absence is not None:
                directory.failed(absence, f"checking {directory.path}")
        self.registry.deletions.run(now_ms)
        run: dict[str, Callable[[], Steps[None] | None]] = {
            "recovery_points": self.checkpoint_recovery_points,
            "log_starts": self.registry.checkpoints.write_log_starts,
            "retention": self.retention.begin,
            "producers": self._expire_producers,
            "scrub": lambda: self.scrub.begin() if self.registry.config.scrub_bytes_per_second else None,
            "scrub_step": self._continue_scrub,
            "removals": self._find_removed_segments,
            "flush": lambda: self._flushes.flush_due_in_steps(self.registry.logs, now_ms),
        }
        for task, interval_ms in self._task_intervals():
            if now_ms >= self._due_ms[task]:
                self._due_ms[task] = now_ms + interval_ms
                self.steps.run(self._run_task(task, run[task]))
        if self.retention.has_step:
            self.retention.trusts_future = self.registry.config.trusts_future_timestamps
            self.steps.run(self.retention.expire())

    def _run_task(self, task: str, start: Callable[[], Steps[None] | None]) -> Steps[None]:
        if task not in self._running:
            self._running.add(task)
            try:
                yield from start() or ()
            finally:
                self._running.remove(task)

    @property
    def scrub(self) -> Scrub:
        """Imported and created on first use, which is long after startup."""
        if self._scrub is None:
            from barnabas.storage.scrub import Scrub  # noqa: PLC0415

            logs = self.registry.logs
            self._scrub = Scrub(self._disk, logs, self.run_housekeeping, self._entropy.random_below)
        return self._scrub

    def _continue_scrub(self) -> None:
        if self._scrub is not None and (rate := self.registry.config.scrub_bytes_per_second):
            self._scrub.step(rate)

    def _find_removed_segments(self) -> Steps[None]:
        """Check the next logs' active segments, because writes and syncs of a removed file succeed."""
        self._unchecked = self._unchecked or list(self.registry.logs)
        count = max(_REMOVAL_CHECKS_PER_SECOND, -(-len(self.registry.logs) // _REMOVAL_FOUND_WITHIN_S))
        for _ in range(min(len(self._unchecked), count)):
            known = self.registry.logs.get(self._unchecked.pop())
            if known is not None and known.directory.online and known.segments.active.has_descriptor:
                if not known.report_if_removed(known.segments.active) and known.damage is not None:
                    known.sync_withheld()  # its directory may be back, after a sync has missed it
                yield None

    def checkpoint_recovery_points(self) -> Steps[None]:
        yield from self.registry.checkpoints.write_epochs()
        self.registry.checkpoints.write_recovery_points()

    def _expire_producers(self) -> Steps[None]:
        now_ms = self._clock.expiry_ms()
        for known in list(self.registry.logs.values()):
            yield None
            yield from known.producers.remove_expired_in_steps(now_ms)

    # Shutdown ------------------------------------------------------------------------------------

    def flush(self) -> None:
        """Sync every log. An I/O error takes its directory offline."""
        for directory, logs in self._logs_by_directory():
            if directory.online:
                durable_logs.flush_logs(directory, logs, self._locks.get(directory.path))

    def shutdown(
        self,
        high_watermarks: Mapping[tuple[str, int], int] | None = None,
        *,
        broker_epoch: int = -1,
        deadline_ms: int | None = None,
    ) -> bool:
        """Flush and close the logs, write the checkpoints, then each directory's clean shutdown marker.

        Return whether every directory got a marker.

        Args:
            high_watermarks: None leaves their checkpoint as it is.
            broker_epoch: stored in the marker (KIP-966).
            deadline_ms: monotonic time after which flushing stops, leaving no marker.
        """
        self.registry.group_commit.abandon()
        self._flushes.abandon()
        all_clean, incomplete = True, self._write_back_removed()
        if self.registry.made_future_logs is not None:
            self.registry.made_future_logs.stop()
        for directory, logs in self._logs_by_directory():
            volume = self._locks.get(directory.path)
            clean = durable_logs.close_logs(directory, logs, volume, lambda: self._out_of_time(deadline_ms))
            if directory.online:
                try:
                    self.registry.checkpoints.write_final(directory, high_watermarks)
                    # A marker would vouch for logs that were never opened.
                    clean = clean and not self.registry.checkpoints.unopened_starts[directory.path]
                    clean = clean and directory not in incomplete
                    if clean:
                        directory_checkpoints.write_clean_marker(directory, broker_epoch)
                except OSError as error:
                    directory.failed(error, "stopping")
                    clean = False
            all_clean = all_clean and clean and directory.online
        self.registry.logs.clear()
        self._unlock()
        self._started = False
        return all_clean

    def _write_back_removed(self) -> list[LogDirectory]:
        """Save removed active segments before their descriptors close; return the directories that failed."""
        failed = []
        for known in self.registry.logs.values():
            if known.directory.online and known.segments.active.needs_write_back():
                from barnabas.storage.repair import write_back  # noqa: PLC0415 - rarely needed

                if not write_back.write_back_before_closing(known):
                    failed.append(known.directory)
        return failed

    def _out_of_time(self, deadline_ms: int | None) -> bool:
        return deadline_ms is not None and self._clock.monotonic_ms() >= deadline_ms

    def _unlock(self) -> None:
        for lock in self._locks.values():
            lock.close()
        self._locks.clear()

    def release(self) -> None:
        """Close the logs and unlock the directories after a failure, without flushing them."""
        self._write_back_removed()
        for known in self.registry.logs.values():
            known.abandon()
        self.registry.logs.clear()
        self._unlock()

    def statistics(self) -> dict[str, int]:
        return {
            "logs": len(self.registry.logs),
            "offline_directories": sum(not directory.online for directory in self.directories),
            "damaged_logs": len(self.registry.damaged.reasons()),
            "repairs": self.registry.damaged.repairs,
            "quarantined_bytes": self.registry.damaged.quarantined_bytes(),
            "scrubbed_bytes": self._scrub.checked_bytes if self._scrub else 0,
            "scrub_passes": self._scrub.passes if self._scrub else 0,
            "pending_deletions": len(self.registry.deletions),
            "expired_segments": self.retention.dropped_segments,
            "bytes_checked_at_start": self.recovery.bytes_checked,
            **(
                self.registry.made_future_logs.statistics()
                if self.registry.made_future_logs is not None
                else {}
            ),
            **{f"sealed_{name}": value for name, value in self.registry.cache.statistics().items()},
        }


def _describe_failure(failure: OSError | None) -> str:
    if failure is None or failure.filename is None:
        return str(failure)
    text = f"{failure.filename}: {failure.strerror}"
    if failure.errno in (errno.EEXIST, errno.ENOTDIR):
        text += "; a log directory, like each of its parents, must be a directory"
    elif failure.errno in (errno.EACCES, errno.EPERM):
        text += "; the broker's user must be allowed to write there"
    return text
