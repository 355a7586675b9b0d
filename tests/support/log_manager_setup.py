"""A log manager on an in-memory disk that outlives its restarts."""

from typing import Any

from barnabas.base.timeline import Timeline
from barnabas.storage.log import Log
from barnabas.storage.log_config import LogConfig
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.log_manager import LogManager
from harness.sim.clock import ManualClock
from harness.sim.disk import MemoryDisk
from tests.support.seeded_entropy import ZeroEntropy
from tests.support.storage_setup import FIRST_TIMESTAMP, TOPIC_ID, batch

SIZE = len(batch())


class LogManagerHarness:
    def __init__(self, *directories: str, **config: Any) -> None:
        self.clock = ManualClock(FIRST_TIMESTAMP)
        self.disk = MemoryDisk(self.clock)
        self.directories = directories or ("/a",)
        self.config = LogConfig(**{"segment_bytes": 3 * SIZE, "retention_ms": -1, **config})
        self.failed: list[LogDirectory] = []

    def new(self, **options: Any) -> LogManager:
        return LogManager(
            disk=self.disk, clock=Timeline(self.clock), entropy=ZeroEntropy(), directories=self.directories,
            config_for=lambda _: self.config, on_directory_failure=self.failed.append, **options,
        )  # fmt: skip

    def start(self, **options: Any) -> LogManager:
        manager = self.new(**options)
        manager.start()
        return manager

    def log(self, manager: LogManager, topic: str = "t", partition: int = 0, batches: int = 0) -> Log:
        log = manager.registry.get_or_create(topic, partition, TOPIC_ID, self.config)
        for _ in range(batches):
            log.append([batch(timestamp=self.clock.wall_ms())], leader_epoch=0)
        return log

    def text(self, path: str) -> str:
        file = self.disk.open_readonly(path)
        return file.read_at(0, file.size()).decode()

    def break_directory(self, path: str) -> None:
        def refuse(what: str, where: str) -> None:
            if where.startswith(path) and what != "read":
                raise OSError(5, "input/output error", where)

        self.disk.on_operation = refuse
