"""The log cleaner: selects logs to compact, starts the runs and swaps in their results.

It periodically scans the compacted logs, a few per event loop iteration, and compacts the dirtiest,
`log.cleaner.threads` at a time. A worker thread waits for each compaction process (`compaction/`). The event
loop then swaps the new segments in (`segment_replacement.py`) and checkpoints the first dirty offset.

Truncating, moving or deleting a log aborts its run through `CleaningClaim`. A corrupt log is skipped from
then on.

A log is flushed before it is compacted. Otherwise a crash could lose a record or marker after the records it
superseded were removed, and recovery could mistake compaction's gaps for data loss.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Final

from barnabas.base.entropy import Entropy
from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.timeline import Timeline
from barnabas.storage.compaction.task import ActiveProducer, CleaningFactory, CleaningResult, FailureKind
from barnabas.storage.log import Log
from barnabas.storage.log_cleaner import selection
from barnabas.storage.log_cleaner.config import CleanerConfig
from barnabas.storage.log_cleaner.coordinator_logs import CoordinatorLogs, is_coordinator_log
from barnabas.storage.log_cleaner.replica_hold import IsrSource, ReplicaHold
from barnabas.storage.log_cleaner.run import CleaningRun
from barnabas.storage.log_cleaner.selection import LogToClean
from barnabas.storage.log_cleaner.statistics import CleanerStatistics, RunningCleaning, describe
from barnabas.storage.log_cleaner.task import active_producers, make_task
from barnabas.storage.log_cleaner.trouble import CleanerTrouble
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.topic_partition import TopicPartition
from barnabas.system.worker import RunBlocking, Work
from barnabas.timing.steps import StepRunner, Steps, wait_for

if TYPE_CHECKING:
    from barnabas.storage.log_registry import LogRegistry

log = logging.getLogger(__name__)

_WAITING_TRIED_MAX: Final = 64
"""Candidates of the last scan that are tried for a free thread, before a new scan is started."""

REPORT_INTERVAL_MS: Final = 60_000
"""How often the progress of long runs is logged."""

CallLater = Callable[[int, Callable[[], None]], object]
CallSoon = Callable[[Callable[[], None]], object]


class LogCleaner:
    """Periodically compacts a broker's dirtiest logs and swaps in the new segments. Event loop only.

    Args:
        run_cleaning: executes runs, with one thread for each concurrent run.
        run_blocking: runs syncs.
        expire: schedules a retention check of a log. As in Kafka, the cleaner triggers it for compact,delete
            logs, because a run defers the deletion of segments.
        isr_source: None on a standalone broker.
    """

    def __init__(
        self,
        manager: LogRegistry,
        *,
        config: CleanerConfig,
        clock: Timeline,
        entropy: Entropy,
        make_cleaning: CleaningFactory,
        run_cleaning: RunBlocking,
        run_blocking: RunBlocking,
        call_later: CallLater,
        call_soon: CallSoon,
        expire: Callable[[TopicPartition], None],
        isr_source: IsrSource | None = None,
    ) -> None:
        self._isr_source = isr_source or IsrSource()
        self._hold = ReplicaHold(self._isr_source, clock.wall_ms, clock.expiry_ms)
        self._coordinator_logs = CoordinatorLogs(clock.monotonic_ms, self._isr_source)
        self._registry = manager
        self._expire = expire
        self._config = config
        self._clock = clock
        self._entropy = entropy
        self._make_cleaning = make_cleaning
        self._run_cleaning = run_cleaning
        self._run_blocking = run_blocking
        self._call_later = call_later
        self._call_soon = call_soon
        self._steps = StepRunner(clock.monotonic_us, call_soon)
        self.running: dict[TopicPartition, CleaningRun] = {}
        self.trouble = CleanerTrouble(clock.monotonic_ms)
        self._candidates: list[tuple[TopicPartition, Log, LogToClean]] = []
        self._waiting: deque[TopicPartition] = deque()  # candidates of the last scan that got no run
        self._is_scanning = False
        self._timer = 0  # only the latest timer counts
        self._is_reporting = False
        self._is_stopped = False
        self._last_runs: deque[CleaningResult] = deque(maxlen=max(1, config.threads))
        self._last_scan_ms = clock.monotonic_ms()
        self._max_dirty_ratio = 0.0
        self._max_delay_ms = 0
        self._cleaned = 0

    # Control -------------------------------------------------------------------------------------

    def start(self) -> None:
        self._call_soon(self._begin_scan)

    def stop(self) -> None:
        """Abort all running compactions and start no more."""
        self._is_stopped = True
        for run in list(self.running.values()):
            self._abort(run)

    def reconfigure(self, config: CleanerConfig) -> None:
        """Apply new configs. As in Kafka, running compactions restart."""
        if config == self._config:
            return
        self._config = config
        self._last_runs = deque(self._last_runs, maxlen=max(1, config.threads))
        for run in list(self.running.values()):
            self._abort(run)
        self._call_soon(self._begin_scan)

    def policies_changed(self) -> None:
        """Abort the compaction of logs whose cleanup.policy no longer has `compact`, as Kafka does."""
        for run in list(self.running.values()):
            if not run.log.config.compact:
                self._abort(run)

    def abort(self, key: TopicPartition) -> None:
        """Abort a log's compaction, if any. Raises KAFKA_STORAGE_ERROR if its files cannot be removed."""
        run = self.running.get(key)
        if run is not None and run.log.cleaning is run:
            run.log.end_cleaning()

    def abandon(self) -> None:
        """Release the files of unfinished syncs, after the worker thread has exited."""
        for run in self.running.values():
            if run.flush is not None:
                run.flush.release()
                run.flush = None

    def directory_failed(self, directory: LogDirectory) -> None:
        for run in list(self.running.values()):
            if run.log.directory is directory:
                self._abort(run)

    def statistics(self) -> CleanerStatistics:
        now_ms = self._clock.monotonic_ms()
        return CleanerStatistics(
            cleaned=self._cleaned,
            running=[
                RunningCleaning.of(run, now_ms) for run in self.running.values() if run.log.cleaning is run
            ],
            last=[result.statistics for result in self._last_runs],
            load_factor=self._config.dedupe_load_factor,
            max_dirty_ratio=self._max_dirty_ratio,
            max_compaction_delay_ms=self._max_delay_ms,
            time_since_last_run_ms=now_ms - self._last_scan_ms,
            waiting_after_crash=min(self.trouble.crashed, max(1, self._config.threads)),
            uncleanable=self._uncleanable_by_directory(),
            held=self._hold.partitions_by_replica(),
        )

    # Scanning ------------------------------------------------------------------------------------

    def _begin_scan(self) -> None:
        if self._is_stopped or self._is_scanning or len(self.running) >= self._config.threads:
            return
        self._timer += 1
        self._last_scan_ms = self._clock.monotonic_ms()
        self.trouble.forget_unless(self._registry.logs)
        self._hold.forget_unless(self._registry.logs)
        self._candidates = []
        self._waiting.clear()
        self._max_dirty_ratio, self._max_delay_ms = 0.0, 0
        self._is_scanning = True
        self._steps.run(self._scan_logs())

    def _clean_next(self) -> None:
        """Give free threads the candidates left from a recent scan; if a thread is still free, scan again."""
        is_recent = self._clock.monotonic_ms() - self._last_scan_ms < self._config.backoff_ms
        for _ in range(_WAITING_TRIED_MAX if is_recent and not self._is_stopped else 0):
            if not self._waiting or len(self.running) >= self._config.threads:
                break
            key = self._waiting.popleft()
            known = self._registry.logs.get(key)
            if known is not None and known.config.compact:
                self._examine(key, known)
                self._start_candidates()
        self._begin_scan()

    def _scan_logs(self) -> Steps[None]:
        for key, known in list(self._registry.logs.items()):
            if "compact" in known.config.cleanup_policy and self._registry.logs.get(key) is known:
                self._examine(key, known)
            yield None
            if self._is_stopped:
                return
        self._is_scanning = False
        self._choose()

    def _examine(self, key: TopicPartition, known: Log) -> None:
        if not known.directory.online or key in self.running or self.trouble.is_uncleanable(key, known):
            return
        if key in self._registry.moving:
            return  # its segments must not change while they are copied
        high_watermark = self._registry.retention_high_watermark(key)
        if high_watermark is None:
            return
        if known.config.delete:
            self._expire(key)
        if known.directory.is_full:
            return  # its copy would take the room that the metadata log needs
        checkpointed = self._registry.checkpoints.cleaner_offsets.get(key)
        try:
            self._coordinator_logs.roll_if_due(key, known, self._config.backoff_ms)
            if len(known.segments) == 1:
                return  # the active segment is never cleaned
            found = selection.measure(known, checkpointed, high_watermark, self._clock.expiry_ms())
        except OSError as error:
            known.directory.failed(error, f"measuring the dirty range of {known.name}")
            return
        except ApiError as error:
            if error.code is not ErrorCode.KAFKA_STORAGE_ERROR:
                self.trouble.mark_uncleanable(key, known, str(error))
            return
        if found.is_reset:
            self._registry.checkpoints.cleaned_to(key, known.directory, found.first_dirty_offset)
        if found.total_bytes == 0:
            return
        self._max_dirty_ratio = max(self._max_dirty_ratio, found.cleanable_ratio)
        self._max_delay_ms = max(self._max_delay_ms, found.compaction_delay_ms)
        has_segments = found.first_uncleanable_offset > known.segments.first.base_offset
        needs_extra_run = has_segments and (self._hold.is_due(key) or self._coordinator_logs.is_due(key))
        is_due = found.is_due(known.config.min_cleanable_dirty_ratio) or needs_extra_run
        if not self._is_on_hold(known, is_due=is_due) and is_due:
            self._candidates.append((key, known, found))

    def _is_on_hold(self, known: Log, *, is_due: bool) -> bool:
        """Whether a hold on expiry keeps a log from being compacted. If so, tell it whether a run is due."""
        hold = self._clock.hold_on(known.topic, known.partition)
        # A coordinator needs only the newest record of each key, and would load ever more slowly.
        if hold is None or is_coordinator_log(known):
            return False
        hold.note(known.topic, known.partition, "compaction", is_at_risk=is_due)
        return True

    def _choose(self) -> None:
        """Start compacting the dirtiest logs that the scan found, and schedule the next scan."""
        self._start_candidates()
        wait_ms = self._config.backoff_ms
        wait_ms = min(wait_ms, self.trouble.next_try_in_ms(wait_ms))
        self._timer += 1
        self._call_later(max(1, wait_ms), partial(self._on_timer, self._timer))

    def _start_candidates(self) -> None:
        candidates, self._candidates = self._candidates, []
        for key, known, found in sorted(candidates, key=_dirtiness, reverse=True):
            if len(self.running) >= self._config.threads:
                self._waiting.append(key)
                continue
            if self._registry.logs.get(key) is not known or not known.directory.online:
                continue
            if (
                key in self._registry.moving
                or known.segments.active.base_offset < found.first_uncleanable_offset
            ):
                continue  # it changed during the scan
            if self.trouble.may_try(key):
                self._clean(key, known, found)

    def _on_timer(self, timer: int) -> None:
        if timer == self._timer:
            self._begin_scan()

    # Cleaning ------------------------------------------------------------------------------------

    def _clean(self, key: TopicPartition, known: Log, found: LogToClean) -> None:
        """Reserve a log for compaction, and start the run."""
        assert known.cleaning is None, f"{known.name} is being cleaned"
        run = CleaningRun(key, known, found, self._clock.monotonic_ms())
        self.running[key] = known.cleaning = run

        def steps() -> Steps[None]:
            yield from self._run(run)
            if known.cleaning is run:
                known.cleaning = None
            del self.running[key]
            self._hold.run_ended(key)
            self._coordinator_logs.run_ended(key)
            self._call_soon(self._clean_next)

        self._steps.run(steps())

    def _run(self, run: CleaningRun) -> Steps[None]:
        """Flush, compact and swap. The run can be aborted (`is_ended`) at each yield."""
        known, began_ms = run.log, self._clock.expiry_ms()
        run.is_on_all_replicas = yield from self._isr_source.confirm_full_isr(run.key)
        is_dirty = run.found.is_due(known.config.min_cleanable_dirty_ratio)
        if run.is_ended or not (is_dirty or run.is_on_all_replicas or self._coordinator_logs.is_due(run.key)):
            return
        try:
            work = run.flush = known.begin_flush(with_epochs=False)
            if work is not None:
                error = yield from self._off_loop(work.run)
                if run.flush is not work:
                    return  # abandoned
                run.flush = None
                known.finish_flush(work, error)
                if known.recovery_point < run.found.first_uncleanable_offset:
                    return
            yield from self._registry.checkpoints.write_epochs_of(known)
            producers = yield from active_producers(known)
            if run.is_ended or not self._prepare(run, producers):
                return
            result = yield from self._compact(run)
            if result is None:
                return
            if run.is_on_all_replicas and self._isr_source.out_of_sync(run.key):
                # A replica that was added or emptied meanwhile may have copied a value without its tombstone.
                yield from self._off_loop(run.remove_files)
            elif (yield from self._swap(run, result)):
                self._complete(run, result, began_ms)
        except ApiError as failure:
            log.error("%s", failure)
            if known.corruption is not None and known.directory.online:  # such as a removed segment
                self.trouble.mark_uncleanable(run.key, known, str(failure))

    def _off_loop(self, work: Work) -> Steps[OSError | None]:
        return wait_for(partial(self._run_blocking, work))

    def _prepare(self, run: CleaningRun, producers: tuple[ActiveProducer, ...]) -> bool:
        known, found = run.log, run.found
        seed = int.from_bytes(self._entropy.random_bytes(8), "big")
        try:
            task = make_task(
                known, found, self._config, now_ms=self._clock.expiry_ms(), hash_seed=seed,
                high_watermark=self._registry.retention_high_watermark(run.key), producers=producers,
                is_on_all_replicas=run.is_on_all_replicas, wall_ms=self._clock.wall_ms(),
            )  # fmt: skip
        except OSError as error:
            raise known.directory.failed(error, f"reading the segments of {known.name}") from error
        except ValueError as error:
            self.trouble.mark_uncleanable(run.key, known, str(error))
            return False
        run.cleaning = self._make_cleaning(task)
        log.info(
            "cleaning %s: %d of %d bytes, from offset %d to %d, are dirty",
            known.name, found.cleanable_bytes, task.size_bytes, found.first_dirty_offset,
            found.first_uncleanable_offset,
        )  # fmt: skip
        if not self._is_reporting:
            self._is_reporting = True
            self._call_later(REPORT_INTERVAL_MS, self._report)
        return True

    def _compact(self, run: CleaningRun) -> Steps[CleaningResult | None]:
        """Write the compacted segments; return the result if they may be swapped in."""
        # The recovery point must be checkpointed before the swap. Otherwise recovery after a crash could
        # mistake the new segments' gaps for data loss.
        checkpoints = self._registry.checkpoints
        failures = checkpoints.writes.failures
        checkpoints.write_recovery_points()
        if run.log.durability.checkpointed_point < run.found.first_uncleanable_offset:
            return None  # its leader epochs changed while they were written
        error = yield from wait_for(partial(self._run_cleaning, run.work))
        if run.result is None:
            self._failed(run, FailureKind.CRASHED, str(error))
        elif (failure := run.result.failure) is not None:
            self._failed(run, failure.kind, failure.message, failure.errno)
        else:
            yield from self._off_loop(lambda: None)  # queues behind the checkpoint
            if not run.is_ended and checkpoints.writes.failures == failures:
                return run.result
            yield from self._off_loop(run.remove_files)
            self._failed(run, FailureKind.CRASHED, "a checkpoint could not be written")
        return None

    def _swap(self, run: CleaningRun, result: CleaningResult) -> Steps[bool]:
        """Swap the compacted segments into the log, one for each sync; return whether all are in."""
        missing = run.log.damage.missing_start if run.log.damage else range(0)
        if result.statistics.horizons_passed and missing and missing.stop <= run.log.log_start_offset:
            run.log.give_up_missing(missing.stop)
            log.warning(
                "%s: compaction removes tombstones or transaction markers, so the missing offsets %d to %d "
                "can no longer be served; segments that are put back go to the quarantine",
                run.log.name, missing.start, missing.stop - 1,
            )  # fmt: skip
        try:
            replacement = run.replacement = run.log.replacer.begin(result.groups)
        except ValueError as error:  # an internal error: removing segments always aborts the run
            log.error(
                "internal error: cannot swap in the compacted segments: %s: %s; please report this",
                run.log.name,
                error,
            )
            run.log.cleaning = None
            yield from self._off_loop(run.remove_files)
            return False
        while run.log.replacer.step():
            failure = yield from self._off_loop(replacement.run)
            if failure is not None and not run.is_ended:
                run.log.directory.failed(failure, f"replacing segments of {run.log.name}")
                run.is_ended = True
            replacement.synced()
            if run.is_ended:
                return False
        return True

    def _complete(self, run: CleaningRun, result: CleaningResult, began_wall_ms: int) -> None:
        if run.is_on_all_replicas:
            self._hold.note_released(run.key, began_wall_ms)
        elif result.statistics.batches_held:
            self._hold.note_kept(run.key, run.log)
        run.log.cleaning = None
        self._cleaned += 1
        self._last_runs.append(result)
        self.trouble.run_succeeded(run.key)
        self._registry.checkpoints.cleaned_to(run.key, run.log.directory, result.cleaned_to_offset)
        log.info("%s", describe(run, result, self._clock.monotonic_ms()))
        self._expire(run.key)  # retention was deferred during the run

    # Failures and completion ---------------------------------------------------------------------

    def _failed(self, run: CleaningRun, kind: FailureKind, message: str, errno: int = 0) -> None:
        if run.log.cleaning is run:
            run.log.cleaning = None
        if not run.is_ended and kind is not FailureKind.ABORTED:
            self.trouble.run_failed(run.key, run.log, kind, message, errno)

    def _abort(self, run: CleaningRun) -> None:
        """Abort a compaction at any stage. Startup removes any files that this cannot."""
        if run.log.cleaning is run:
            try:
                run.log.end_cleaning()
            except ApiError as error:
                log.error("%s; the next startup removes the files of the aborted compaction", error)

    def _uncleanable_by_directory(self) -> dict[str, tuple[int, int]]:
        counts = {directory.path: (0, 0) for directory in self._registry.directories}
        for key in self.trouble.uncleanable:
            known = self._registry.logs.get(key)
            if known is None or not self.trouble.is_uncleanable(key, known):
                continue
            start = self._registry.checkpoints.cleaner_offsets.get(key, 0)
            dirty = sum([segment.size for segment in known.segments.from_floor(start)[:-1]])
            count, size = counts[known.directory.path]
            counts[known.directory.path] = count + 1, size + dirty
        return counts

    def _report(self) -> None:
        self._is_reporting = False
        now_ms = self._clock.monotonic_ms()
        for run in self.running.values():
            progress = RunningCleaning.of(run, now_ms)
            if not run.is_ended and progress.elapsed_ms >= REPORT_INTERVAL_MS:
                log.info(
                    "cleaning %s: %.0f%% of %d bytes after %d s", run.log.name, 100 * progress.share,
                    progress.bytes_expected, progress.elapsed_ms // 1000,
                )  # fmt: skip
        if self.running and not self._is_stopped:
            self._is_reporting = True
            self._call_later(REPORT_INTERVAL_MS, self._report)


def _dirtiness(candidate: tuple[TopicPartition, Log, LogToClean]) -> float:
    return candidate[2].cleanable_ratio
