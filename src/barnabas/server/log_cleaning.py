"""Creates the log cleaner on demand, and manages its processes, configs and shutdown.

The cleaner is not imported until a periodic check finds a compacted log with a sealed segment. Each
compaction runs in a child process (`storage/compaction/`), which a worker thread waits for.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from math import inf
from typing import TYPE_CHECKING, Final

from barnabas.base.entropy import Entropy
from barnabas.base.timeline import Timeline
from barnabas.config.settings import Settings
from barnabas.controller.source import MetadataSource
from barnabas.metadata.image import ConfigResourceType, MetadataDelta, MetadataImage
from barnabas.net.contracts import Timer
from barnabas.net.reactor import Reactor
from barnabas.storage.log_cleaner.coordinator_logs import is_slow_to_load
from barnabas.storage.log_manager import LogManager
from barnabas.system.disk import Disk, OsDisk
from barnabas.system.worker import RunBlocking, WorkerPool

if TYPE_CHECKING:
    from barnabas.storage.compaction.task import Cleaning, CleaningTask
    from barnabas.storage.log_cleaner.cleaner import LogCleaner
    from barnabas.storage.log_cleaner.config import CleanerConfig
    from barnabas.storage.log_cleaner.replica_hold import IsrSource
    from barnabas.system.child_process import ChildProcess

FIRST_CHECK_MS: Final = 1_000
"""The longest delay before the first check, so that a backlog does not wait for `log.cleaner.backoff.ms`."""

IDLE_PROCESS_MS: Final = 60_000
"""Idle child processes are stopped after this long, to free their memory."""

_LOAD_FACTOR_MIN: Final = 0.01


class LogCleaning:
    """Runs a broker's log cleaner. `run_blocking` runs directory syncs off the event loop."""

    def __init__(
        self,
        *,
        current_settings: Callable[[], Settings],
        logs: LogManager,
        controller: MetadataSource,
        reactor: Reactor,
        clock: Timeline,
        entropy: Entropy,
        disk: Disk,
        run_blocking: RunBlocking,
        isr_source: IsrSource | None,
    ) -> None:
        self._isr_source = isr_source
        self._current_settings = current_settings
        self._logs = logs
        self._controller = controller
        self._reactor = reactor
        self._clock = clock
        self._entropy = entropy
        self._disk = disk
        self._run_blocking = run_blocking
        self._cleaner: LogCleaner | None = None
        self._threads = WorkerPool(
            reactor.call_soon_threadsafe, name="barnabas-cleaner", may_run_inline=False
        )
        self._is_stopped = False
        self._check_count = 0
        self._idle: list[ChildProcess] = []
        self._idle_timer: Timer | None = None

    def start(self) -> None:
        """Load the cleaner checkpoints and schedule the first check. The logs must be open."""
        for directory in self._logs.directories:
            if directory.online:
                self._logs.registry.checkpoints.load_cleaner_offsets(directory)
        settings = self._current_settings()
        if settings.boolean("log.cleaner.enable"):
            self._reactor.add_stopping_hook(self.stop)
            self._controller.subscribe(self._metadata_changed)
            self._schedule_check(min(FIRST_CHECK_MS, settings.integer("log.cleaner.backoff.ms")))

    def check_now(self) -> None:
        """Look for logs to compact without waiting for `log.cleaner.backoff.ms`."""
        if self._cleaner is not None:
            self._cleaner.start()
        elif self._current_settings().boolean("log.cleaner.enable"):
            self._schedule_check(0)

    def stop(self) -> None:
        """Cancel all compactions. Called on the event loop when shutdown begins."""
        self._is_stopped = True
        if self._cleaner is not None:
            self._cleaner.stop()

    def close(self) -> None:
        """Wait for the cancelled compactions. Call it after the event loop and other threads have stopped."""
        self.stop()
        self._threads.close()
        self._close_idle()
        if self._cleaner is not None:
            self._cleaner.abandon()

    def _schedule_check(self, delay_ms: int) -> None:
        self._check_count += 1
        self._reactor.call_later(max(1, delay_ms), partial(self._check, self._check_count))

    def _check(self, number: int) -> None:
        """Start the cleaner if a log may need compaction, else check later. Superseded checks do nothing."""
        if self._is_stopped or number != self._check_count:
            return
        logs = self._logs.registry.logs.values()
        if any(log.config.compact and (len(log.segments) > 1 or is_slow_to_load(log)) for log in logs):
            self._cleaner = self._logs.cleaner = self._make()
            self._cleaner.start()
        else:
            self._schedule_check(self._current_settings().integer("log.cleaner.backoff.ms"))

    def _make(self) -> LogCleaner:
        from barnabas.storage.log_cleaner.cleaner import LogCleaner  # noqa: PLC0415

        return LogCleaner(
            self._logs.registry,
            config=_config(self._current_settings()),
            clock=self._clock,
            entropy=self._entropy,
            make_cleaning=self._make_cleaning,
            run_cleaning=self._threads.run,
            run_blocking=self._run_blocking,
            call_later=self._reactor.call_later,
            call_soon=self._reactor.call_soon,
            expire=self._logs.retention.check_soon,
            isr_source=self._isr_source,
        )

    def _make_cleaning(self, task: CleaningTask) -> Cleaning:
        if isinstance(self._disk, OsDisk):
            from barnabas.storage.compaction.cleaning_process import ProcessCleaning  # noqa: PLC0415

            if self._idle_timer is not None:
                self._idle_timer.cancel()
            self._idle_timer = self._reactor.call_later(IDLE_PROCESS_MS, self._on_idle_timer)
            return ProcessCleaning(task, self._disk, self._idle)
        # A child process cannot see a simulated disk, and sleeping does not advance a simulated clock.
        from barnabas.storage.compaction.cleaning import InProcessCleaning  # noqa: PLC0415

        return InProcessCleaning(task, self._disk, self._clock, lambda _: None)

    def _on_idle_timer(self) -> None:
        self._close_idle()
        if self._cleaner is not None and self._cleaner.running:
            self._idle_timer = self._reactor.call_later(IDLE_PROCESS_MS, self._on_idle_timer)

    def _close_idle(self) -> None:
        while self._idle:
            self._idle.pop().close()

    def _metadata_changed(self, delta: MetadataDelta, _: MetadataImage) -> None:
        if not delta.configs_changed:
            return
        concerns_broker = any(kind is ConfigResourceType.BROKER for kind, _ in delta.configs_changed)
        if self._cleaner is not None:
            # Deferred, because the logs have not received their new configs yet.
            self._reactor.call_soon(self._cleaner.policies_changed)
            if concerns_broker:
                self._cleaner.reconfigure(_config(self._current_settings()))
        elif concerns_broker:
            self._schedule_check(self._current_settings().integer("log.cleaner.backoff.ms"))


def _config(settings: Settings) -> CleanerConfig:
    from barnabas.storage.log_cleaner.config import CleanerConfig  # noqa: PLC0415

    load_factor = settings.number("log.cleaner.io.buffer.load.factor")
    if not _LOAD_FACTOR_MIN <= load_factor <= 1:  # Apache Kafka accepts any number
        load_factor = CleanerConfig().dedupe_load_factor
    rate = settings.number("log.cleaner.io.max.bytes.per.second")
    return CleanerConfig(
        threads=settings.integer("log.cleaner.threads"),
        backoff_ms=settings.integer("log.cleaner.backoff.ms"),
        dedupe_buffer_bytes=settings.integer("log.cleaner.dedupe.buffer.size"),
        dedupe_load_factor=load_factor,
        io_buffer_bytes=settings.integer("log.cleaner.io.buffer.size"),
        io_bytes_per_second_max=rate if rate > 0 else inf,
    )
