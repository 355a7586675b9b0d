"""A log manager whose syncs a test runs by hand."""

from collections.abc import Callable
from typing import Any

from barnabas.base.timeline import Timeline
from barnabas.storage.loading.directory_loading import OnlyCopy
from barnabas.storage.log import Log
from barnabas.storage.log_config import LogConfig
from barnabas.storage.log_manager import LogManager
from barnabas.timing.steps import StepRunner
from harness.sim.clock import ManualClock
from harness.sim.disk import MemoryDisk
from tests.support.seeded_entropy import ZeroEntropy
from tests.support.storage_setup import FIRST_TIMESTAMP, TOPIC_ID, batch

SIZE = len(batch())
Given = list[tuple[Callable[[], None], Callable[[OSError | None], None]]]


class GroupCommitHarness:
    """A log manager whose worker threads the test runs.

    Attributes:
        others: background work that no append waits for.
        syncs: syncs that appends wait for.
        operations: disk operations since `watch`.
    """

    def __init__(self, run: int = 0, **config: Any) -> None:
        self.clock = ManualClock(FIRST_TIMESTAMP)
        self.disk = MemoryDisk(self.clock)
        self.config = LogConfig(**{"segment_bytes": 3 * SIZE, "flush_messages": 1, **config})
        self.others: Given = []
        self.syncs: Given = []
        self.operations: list[str] = []
        self.released: list[Log] = []
        self.start(run)

    def start(self, run: int = 0) -> None:
        """With a run, the broker is a standalone one."""
        self.manager = LogManager(
            disk=self.disk, clock=Timeline(self.clock), entropy=ZeroEntropy(), directories=["/a"],
            config_for=lambda _: self.config,
            run_blocking=lambda work, done: self.others.append((work, done)),
            run_syncs=lambda work, done: self.syncs.append((work, done)),
        )  # fmt: skip
        if run:
            self.manager.only_copy = OnlyCopy(
                last_run=run - 1, run=run, had_log=lambda _: False, deleted_topic_ids=()
            )
        self.manager.start()
        self.manager.registry.group_commit.on_released = self.released.append

    def log(self, batches: int = 0) -> Log:
        log = self.manager.registry.get_or_create("t", 0, TOPIC_ID, self.config)
        for _ in range(batches):
            log.append([batch()], leader_epoch=0)
        return log

    def checkpoint(self) -> None:
        StepRunner().run(self.manager.checkpoint_recovery_points())
        end_all(self.others)

    def watch(self) -> None:
        self.operations.clear()
        self.disk.on_operation = lambda what, _: self.operations.append(what)

    def run_periodic_tasks(self) -> None:
        self.clock.advance_ms(1000)
        self.manager.handle_timer(self.clock.monotonic_ms())


def end(given: Given, number: int = 0) -> None:
    work, done = given.pop(number)
    work()
    done(None)


def end_all(given: Given) -> None:
    while given:
        end(given)
