"""Flushing many logs at once: the number of syncs, and that everything is still durable."""

import random
from collections import Counter

import pytest

from barnabas.storage.flush.durable_logs import TOGETHER_FROM
from barnabas.storage.log_manager import LogManager
from tests.support.log_manager_setup import SIZE, LogManagerHarness
from tests.support.storage_setup import TOPIC_ID, batch

MANY = TOGETHER_FROM + 8


class CountingHarness(LogManagerHarness):
    def __init__(self) -> None:
        super().__init__(segment_bytes=2 * SIZE)
        self.counts: Counter[str] = Counter()
        self.disk.on_operation = lambda what, _: self.counts.update([what])

    def fill(self, manager: LogManager, logs: int, batches: int = 3) -> None:
        for number in range(logs):
            log = manager.registry.get_or_create("t", number, TOPIC_ID, self.config)
            for _ in range(batches):
                log.append([batch(timestamp=self.clock.wall_ms())], leader_epoch=number)
        self.counts.clear()


@pytest.mark.parametrize("closing", [False, True])
def test_many_logs_are_flushed_by_syncing_their_file_system_instead_of_each_file(closing: bool) -> None:
    machine = CountingHarness()
    manager = machine.start()
    machine.fill(manager, MANY)
    if closing:
        assert manager.shutdown()
    else:
        manager.flush()
        assert all(log.recovery_point == 3 for log in manager.registry.logs.values())
    assert machine.counts["sync_volume"] <= 3
    assert machine.counts["sync"] + machine.counts["sync_dir"] <= 6, "the root's own files, and no log's"
    machine.disk.crash(random.Random(1))
    again = machine.start()
    assert {log.log_end_offset for log in again.registry.logs.values()} == {3}
    assert [again.registry.logs["t", number].leader_epochs.latest_epoch for number in range(MANY)] == list(
        range(MANY)
    )  # type: ignore[index]


def test_a_few_logs_are_synced_individually_instead_of_their_whole_file_system() -> None:
    machine = CountingHarness()
    manager = machine.start()
    machine.fill(manager, TOGETHER_FROM - 1)
    assert manager.shutdown()
    assert machine.counts["sync_volume"] == 0
    assert machine.counts["sync"] >= TOGETHER_FROM - 1


def test_without_syncfs_each_log_is_synced_individually() -> None:
    machine = CountingHarness()
    machine.disk.syncs_volumes = False
    manager = machine.start()
    machine.fill(manager, MANY)
    assert manager.shutdown()
    assert machine.counts["sync"] >= MANY
    machine.disk.crash(random.Random(1))
    assert {log.log_end_offset for log in machine.start().registry.logs.values()} == {3}


def test_flushing_unchanged_logs_needs_no_sync() -> None:
    machine = CountingHarness()
    manager = machine.start()
    machine.fill(manager, MANY, batches=0)
    manager.flush()
    assert not {what for what in machine.counts if what.startswith("sync")}


@pytest.mark.parametrize("failing", [1, 2, 3])
def test_a_volume_that_reports_lost_writes_takes_the_directory_offline(failing: int) -> None:
    machine = CountingHarness()
    manager = machine.start()
    machine.fill(manager, MANY)

    def lose(what: str, path: str) -> None:
        machine.counts.update([what])
        if what == "sync_volume" and machine.counts[what] == failing:
            raise OSError(5, "input/output error", path)

    machine.disk.on_operation = lose
    assert manager.shutdown() is False
    assert not manager.directories[0].online
    assert not machine.disk.exists("/a/.kafka_cleanshutdown")


def test_a_shutdown_that_misses_its_deadline_writes_no_clean_shutdown_marker() -> None:
    machine = CountingHarness()
    manager = machine.start()
    machine.fill(manager, MANY)
    assert manager.shutdown(deadline_ms=machine.clock.monotonic_ms()) is False
    assert not machine.disk.exists("/a/.kafka_cleanshutdown")
    assert {log.log_end_offset for log in machine.start().registry.logs.values()} == {3}


def test_writing_recovery_points_of_many_logs_syncs_only_the_checkpoint_file() -> None:
    machine = CountingHarness()
    manager = machine.start()
    machine.fill(manager, MANY, batches=1)
    manager.registry.checkpoints.write_recovery_points()
    assert machine.counts["sync"] == 1
