"""Logs on an in-memory disk and their cleaner; the test drives the event loop and the worker threads."""

from collections.abc import Callable
from dataclasses import replace
from itertools import count
from typing import Any

from barnabas.base.timeline import Timeline
from barnabas.storage.compaction.cleaning import InProcessCleaning
from barnabas.storage.compaction.task import (
    Cleaning,
    CleaningFailure,
    CleaningProgress,
    CleaningResult,
    CleaningStatistics,
    CleaningTask,
    FailureKind,
)
from barnabas.storage.log import Log
from barnabas.storage.log_cleaner.cleaner import LogCleaner
from barnabas.storage.log_cleaner.config import CleanerConfig
from barnabas.storage.log_cleaner.task import active_producers, make_task
from barnabas.storage.log_config import LogConfig
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.log_manager import LogManager
from barnabas.storage.topic_partition import TopicPartition
from harness.batches import build_batch
from harness.sim.clock import ManualClock
from harness.sim.disk import MemoryDisk
from tests.support.seeded_entropy import ZeroEntropy
from tests.support.steps import result_of
from tests.support.storage_setup import FIRST_TIMESTAMP, TOPIC_ID

COMPACT = LogConfig(cleanup_policy=frozenset({"compact"}), segment_bytes=500)
BACKOFF_MS = 15_000


class FailingCleaning:
    progress = CleaningProgress(1, 4)

    def __init__(self, task: CleaningTask, failure: CleaningFailure) -> None:
        self._task = task
        self._failure = failure

    def run(self) -> CleaningResult:
        return CleaningResult(
            cleaned_to_offset=self._task.first_dirty_offset,
            groups=(),
            statistics=CleaningStatistics(),
            failure=self._failure,
        )

    def abort(self) -> None:
        """Do nothing: the result is already fixed."""


class CleanerHarness:
    """Logs and their cleaner, with a manually driven event loop and worker threads.

    Attributes:
        works: cleanings queued for a worker thread.
        syncs: blocking calls queued for another worker thread.
        tasks: the task of each cleaning.
        failures: topic -> the failure that its cleanings return.
    """

    def __init__(self, *, directories: tuple[str, ...] = ("/a",), threads: int = 1) -> None:
        self.clock = ManualClock(FIRST_TIMESTAMP)
        self.disk = MemoryDisk(self.clock)
        self.configs: dict[str, LogConfig] = {}
        self.offline: list[LogDirectory] = []
        self.works: list[tuple[Callable[[], None], Callable[[OSError | None], None]]] = []
        self.syncs: list[tuple[Callable[[], None], Callable[[OSError | None], None]]] = []
        self.tasks: list[CleaningTask] = []
        self.failures: dict[str, CleaningFailure] = {}
        self.expired: list[TopicPartition] = []
        self._timers: list[tuple[int, int, Callable[[], None]]] = []
        self._timer_numbers = count()
        self._soon: list[Callable[[], None]] = []
        self.config = CleanerConfig(threads=threads, backoff_ms=BACKOFF_MS)
        self.manager = self.make_manager(directories)
        self.cleaner = self._make_cleaner()

    def make_manager(self, directories: tuple[str, ...]) -> LogManager:
        manager = LogManager(
            disk=self.disk, clock=Timeline(self.clock), entropy=ZeroEntropy(), directories=directories,
            config_for=lambda topic: self.configs.get(topic, COMPACT),
            on_directory_failure=self.offline.append,
        )  # fmt: skip
        manager.start()
        for directory in manager.directories:
            manager.registry.checkpoints.load_cleaner_offsets(directory)
        manager.registry.retention_high_watermark = lambda key: manager.registry.logs[key].log_end_offset
        return manager

    def _make_cleaner(self) -> LogCleaner:
        return LogCleaner(
            self.manager.registry,
            config=self.config,
            clock=Timeline(self.clock),
            entropy=ZeroEntropy(),
            make_cleaning=self._make_cleaning,
            run_cleaning=lambda work, done: self.works.append((work, done)),
            run_blocking=lambda work, done: self.syncs.append((work, done)),
            call_later=lambda delay_ms, call: self._timers.append(
                (self.clock.monotonic_ms() + delay_ms, next(self._timer_numbers), call)
            ),
            call_soon=self._soon.append,
            expire=self.expired.append,
        )

    def _make_cleaning(self, task: CleaningTask) -> Cleaning:
        self.tasks.append(task)
        failure = self.failures.get(self.topic_of(task))
        if failure is not None:
            return FailingCleaning(task, failure)
        return InProcessCleaning(task, self.disk, self.clock, self.clock.advance_ms)

    @staticmethod
    def topic_of(task: CleaningTask) -> str:
        return task.path.rpartition("/")[2].rpartition("-")[0]

    def log(self, topic: str, records: int = 0, *, keys: int = 3, **config: Any) -> Log:
        self.configs[topic] = replace(COMPACT, **config)
        log = self.manager.registry.get_or_create(topic, 0, TOPIC_ID, self.configs[topic])
        self.append(log, records, keys)
        log.flush()
        return log

    def append(self, log: Log, records: int, keys: int = 3) -> None:
        for number in range(records):
            built = build_batch([b"v" * 40], key=b"%d" % (number % keys), timestamp=self.clock.wall_ms())
            log.append([built], leader_epoch=0)

    # The loop

    def turn(self) -> None:
        while self._soon:
            self._soon.pop(0)()

    def sleep(self, duration_ms: int) -> None:
        """Advance the clock, firing timers in order."""
        end_ms = self.clock.monotonic_ms() + duration_ms
        while due := sorted(timer for timer in self._timers if timer[0] <= end_ms):
            self._timers.remove(due[0])
            self.clock.advance_ms(max(0, due[0][0] - self.clock.monotonic_ms()))
            due[0][2]()
            self.turn()
        self.clock.advance_ms(end_ms - self.clock.monotonic_ms())

    def work(self) -> None:
        """Run the queued cleanings and syncs, and their completion callbacks."""
        while self.works or self.syncs:
            work, done = (self.works or self.syncs).pop(0)
            error: OSError | None = None
            try:
                work()
            except OSError as raised:
                error = raised
            done(error)
            self.turn()

    def start(self) -> None:
        self.cleaner.start()
        self.turn()

    @property
    def cleaned_topics(self) -> list[str]:
        return [self.topic_of(task) for task in self.tasks]

    def text(self, path: str) -> str:
        file = self.disk.open_readonly(path)
        return file.read_at(0, file.size()).decode()

    def names(self, log: Log) -> list[str]:
        return [name for name in self.disk.list_dir(log.path) if not name.endswith(".deleted")]


def failure(kind: FailureKind, error: int = 0) -> CleaningFailure:
    return CleaningFailure(kind=kind, message="as told", errno=error)


def task_for(log, found, now_ms):
    """Return the task that compacts a range of a log that has no high watermark."""
    producers = result_of(active_producers(log))
    return make_task(
        log, found, CleanerConfig(), now_ms=now_ms, hash_seed=1, high_watermark=None, producers=producers
    )
