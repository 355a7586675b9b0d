"""Which segments expire, and that the retention check does not block the event loop."""

import random
from collections import deque
from itertools import pairwise
from typing import Any

import pytest

from barnabas.base.errors import ApiError
from barnabas.base.timeline import ExpiryHold, Timeline
from barnabas.storage import retention
from barnabas.storage.log import Log
from barnabas.storage.log_config import LogConfig
from barnabas.storage.log_manager import LogManager, LogManagerConfig
from barnabas.storage.segment_age import read_max_timestamp
from barnabas.system.worker import Done, Work, run_inline
from harness.sim.clock import ManualClock
from harness.sim.disk import MemoryDisk
from tests.support.seeded_entropy import ZeroEntropy
from tests.support.storage_setup import FIRST_TIMESTAMP, TOPIC_ID, batch

SIZE = len(batch())
DAY_MS = 86_400_000
WEEK_MS = 7 * DAY_MS


class RetentionHarness:
    def __init__(self, **config: Any) -> None:
        self.clock = ManualClock(FIRST_TIMESTAMP)
        self.disk = MemoryDisk(self.clock)
        self.config = LogConfig(**{"segment_bytes": 2 * SIZE, "retention_ms": WEEK_MS, **config})
        self.given: deque[tuple[Work, Done]] = deque()
        self.stalls: list[str] = []
        self.manager = self.start()

    def start(self, **config: Any) -> LogManager:
        manager = LogManager(
            disk=self.disk, clock=Timeline(self.clock), entropy=ZeroEntropy(), directories=("/a",),
            config_for=lambda _: self.config, config=LogManagerConfig(**config),
            run_housekeeping=lambda work, done: self.given.append((work, done)),
        )  # fmt: skip
        manager.start()
        manager.registry.retention_high_watermark = lambda key: manager.registry.logs[key].log_end_offset
        self.manager = manager
        return manager

    def restart(self, **config: Any) -> LogManager:
        self.manager.shutdown()
        self.given.clear()
        return self.start(**config)

    def log(self, partition: int = 0, batches: int = 0, step_ms: int = 0) -> Log:
        log = self.manager.registry.get_or_create("t", partition, TOPIC_ID, self.config)
        for _ in range(batches):
            log.append([batch(timestamp=self.clock.wall_ms())], leader_epoch=0)
            self.clock.advance_ms(step_ms)
        return log

    def run_worker(self) -> int:
        """Run one worker job; return how many were queued."""
        count = len(self.given)
        if self.given:
            run_inline(*self.given.popleft())
        return count

    def search(self) -> None:
        """Run a retention check of all logs."""
        self.manager.retention.begin()
        while self.manager.retention.has_step or self.given:
            self.manager.steps.run(self.manager.retention.expire())
            self.run_worker()


def test_a_segment_is_deleted_when_its_newest_record_is_older_than_retention_ms() -> None:
    machine = RetentionHarness(retention_ms=9 * DAY_MS, segment_ms=100 * DAY_MS)
    log = machine.log(batches=10, step_ms=DAY_MS)
    assert log.segments.base_offsets == [0, 2, 4, 6, 8]
    machine.search()
    assert log.log_start_offset == 0
    machine.clock.advance_ms(1)
    machine.search()
    assert (log.log_start_offset, log.segments.base_offsets) == (2, [2, 4, 6, 8])


def test_time_indexes_of_sealed_segments_are_read_off_the_event_loop() -> None:
    machine = RetentionHarness()
    machine.log(batches=9)
    manager = machine.restart()
    log = machine.log()
    machine.clock.advance_ms(WEEK_MS + 1)
    read: list[str] = []
    machine.disk.on_operation = lambda what, path: read.append(path) if what == "read" else None
    manager.retention.begin()
    manager.steps.run(manager.retention.expire())
    assert not [path for path in read if "timeindex" in path]
    assert log.log_start_offset == 0
    assert not manager.retention.has_step, "it goes on by itself"
    machine.search()
    assert (log.log_start_offset, log.size) == (9, 0)
    whole = [path for path in read if path.endswith(".timeindex")]
    assert len(whole) <= 5


def test_the_check_of_a_log_stops_at_its_first_unexpired_segment() -> None:
    machine = RetentionHarness()
    machine.log(batches=101)
    manager = machine.restart()
    read: set[str] = set()
    machine.disk.on_operation = lambda what, path: read.add(path[-30:]) if what == "read" else None
    machine.search()
    assert {path for path in read if path.endswith(".timeindex")} == {f"{0:020d}.timeindex"[-30:]}
    assert manager.registry.logs


def test_each_step_deletes_a_bounded_number_of_segments(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(retention, "SEGMENTS_PER_TURN", 4)
    machine = RetentionHarness()
    logs = [machine.log(partition, batches=21) for partition in range(4)]
    machine.clock.advance_ms(WEEK_MS + 1)
    manager = machine.manager
    manager.retention.begin()
    totals = [0, *(manager.retention.dropped_segments for _ in manager.retention.expire())]
    turns = [after - before for before, after in pairwise(totals)]
    assert max(turns) == 4
    assert sum(turns) == 4 * 11
    assert all(log.size == 0 for log in logs)


def test_the_timer_runs_retention_after_the_initial_delay() -> None:
    machine = RetentionHarness()
    log = machine.log(batches=9)
    manager = machine.restart(initial_task_delay_ms=30_000)
    log = machine.log()
    machine.clock.advance_ms(29_999)
    manager.handle_timer(machine.clock.monotonic_ms())
    assert not machine.given, "the first search comes after log.initial.task.delay.ms"
    log.config = LogConfig(segment_bytes=2 * SIZE, retention_ms=10)
    machine.clock.advance_ms(1)
    manager.handle_timer(machine.clock.monotonic_ms())
    while machine.run_worker():
        pass
    manager.handle_timer(machine.clock.monotonic_ms())
    assert log.size == 0


def test_nothing_at_or_beyond_the_high_watermark_is_deleted() -> None:
    machine = RetentionHarness()
    log = machine.log(batches=8)
    machine.manager.registry.retention_high_watermark = lambda _: 5
    machine.clock.advance_ms(2 * WEEK_MS)
    machine.search()
    assert log.log_start_offset == 4
    machine.manager.registry.retention_high_watermark = lambda _: None  # not hosted
    log.config = LogConfig(segment_bytes=2 * SIZE, retention_ms=0)
    machine.search()
    assert log.log_start_offset == 4


def test_retention_bytes_stops_at_the_high_watermark() -> None:
    machine = RetentionHarness(retention_ms=-1, retention_bytes=0)
    log = machine.log(batches=8)
    machine.manager.registry.retention_high_watermark = lambda _: 5
    machine.search()
    assert log.log_start_offset == 4


def test_a_padded_time_index_does_not_expire_live_records() -> None:
    machine = RetentionHarness()
    machine.log(batches=6)
    machine.manager.shutdown()
    path = f"/a/t-0/{0:020d}.timeindex"
    machine.disk.open(path).truncate(1200)  # zeros after the entries, as a killed Kafka leaves them
    machine.start()
    machine.search()
    assert machine.log().log_start_offset == 0


@pytest.mark.parametrize("damage", ["missing", "short", "old", "torn", "empty"])
def test_an_implausible_time_index_is_ignored(damage: str) -> None:
    machine = RetentionHarness()
    machine.log(batches=6)
    machine.manager.shutdown()
    path = f"/a/t-0/{0:020d}.timeindex"
    file = machine.disk.open(path)
    match damage:
        case "missing":
            machine.disk.unlink(path)
        case "short":
            file.truncate(7)
        case "old":
            file.write_at(0, [(1_000_000).to_bytes(8, "big") + bytes((0, 0, 0, 1))])
        case "torn":
            file.write_at(file.size(), [b"\x00\x00\x00"])
        case "empty":
            file.truncate(0)
    age = read_max_timestamp(machine.disk, "/a/t-0", 0, 2 * SIZE)
    assert age == (FIRST_TIMESTAMP, 0)
    machine.start()
    machine.search()
    assert machine.log().log_start_offset == 0


def test_a_corrupt_segment_without_a_time_index_has_no_max_timestamp() -> None:
    machine = RetentionHarness()
    machine.log(batches=6)
    machine.manager.shutdown()
    machine.disk.unlink(f"/a/t-0/{0:020d}.timeindex")
    machine.disk.open(f"/a/t-0/{0:020d}.log").write_at(SIZE, [bytes(20)])
    assert read_max_timestamp(machine.disk, "/a/t-0", 0, 2 * SIZE).max_timestamp == -1


def test_rebuilding_the_indexes_of_a_corrupt_segment_does_not_expire_its_newer_records() -> None:
    machine = RetentionHarness(segment_bytes=3 * SIZE, segment_ms=100 * DAY_MS)
    machine.log(batches=4, step_ms=3 * DAY_MS)  # the first segment has records of days 0, 3 and 6
    machine.restart()  # before the damage, which would keep the log offline
    for suffix in ("index", "timeindex"):
        machine.disk.unlink(f"/a/t-0/{0:020d}.{suffix}")
    machine.disk.open(f"/a/t-0/{0:020d}.log").write_at(SIZE, [bytes(20)])
    with pytest.raises(ApiError, match="CORRUPT_MESSAGE"):
        machine.log().segments.first.rebuild_indexes()
    machine.search()
    assert machine.log().log_start_offset == 0
    machine.clock.advance_ms(WEEK_MS + 1)
    machine.search()
    assert machine.log().log_start_offset >= 3


@pytest.mark.parametrize(("trusts", "start"), [(True, 0), (False, 5)])
def test_a_future_timestamp_retains_its_segment_only_if_such_timestamps_are_trusted(
    caplog: pytest.LogCaptureFixture, trusts: bool, start: int
) -> None:
    machine = RetentionHarness()
    log = machine.log()
    ahead_ms = machine.clock.wall_ms() + 100 * WEEK_MS
    log.append([batch(timestamp=ahead_ms)], leader_epoch=0)
    machine.log(batches=4)
    machine.clock.advance_ms(WEEK_MS + 1)
    machine.log(batches=1)
    manager = machine.restart(trusts_future_timestamps=trusts)
    machine.clock.advance_ms(300_000)
    manager.handle_timer(machine.clock.monotonic_ms())
    while machine.run_worker():
        manager.handle_timer(machine.clock.monotonic_ms())
    assert machine.log().log_start_offset == start
    assert ("in the future" in caplog.text) is trusts


def test_a_failed_read_takes_the_directory_offline() -> None:
    machine = RetentionHarness()
    machine.log(batches=6)
    manager = machine.restart()

    def refuse(what: str, path: str) -> None:
        if what == "read":
            raise OSError(5, "input/output error", path)

    machine.disk.on_operation = refuse
    manager.retention.begin()
    manager.steps.run(manager.retention.expire())
    machine.run_worker()
    assert not manager.directories[0].online
    assert not manager.retention.has_step


@pytest.mark.parametrize("meanwhile", ["dropped", "deleted"])
def test_deleting_a_segment_while_its_age_is_read_is_not_a_disk_failure(meanwhile: str) -> None:
    machine = RetentionHarness()
    machine.log(batches=6)
    manager = machine.restart()
    log = machine.log()
    manager.retention.begin()
    manager.steps.run(manager.retention.expire())
    if meanwhile == "dropped":
        log.delete_records(4, 6)
    else:
        manager.registry.delete("t", 0)
    machine.search()
    assert manager.directories[0].online


def test_retention_bytes_keeps_at_least_that_many_bytes() -> None:
    machine = RetentionHarness(retention_ms=-1)
    log = machine.log(batches=10)
    for retention_bytes, start in ((10 * SIZE, 0), (8 * SIZE + 1, 0), (8 * SIZE, 2), (3 * SIZE, 6), (0, 10)):
        log.config = LogConfig(segment_bytes=2 * SIZE, retention_ms=-1, retention_bytes=retention_bytes)
        machine.search()
        assert log.log_start_offset == start, retention_bytes


def test_compact_delete_expires_segments_and_an_empty_policy_keeps_all() -> None:
    machine = RetentionHarness()
    both, none = machine.log(0, batches=6), machine.log(1, batches=6)
    for log, policies in ((both, {"compact", "delete"}), (none, set[str]())):
        log.config = LogConfig(
            segment_bytes=2 * SIZE, retention_ms=WEEK_MS, cleanup_policy=frozenset(policies)
        )
    machine.clock.advance_ms(2 * WEEK_MS)
    machine.search()
    assert (both.log_start_offset, none.log_start_offset) == (6, 0)


def test_reads_continue_while_retention_deletes_earlier_and_leased_segments() -> None:
    machine = RetentionHarness(retention_ms=-1)
    log = machine.log(batches=120)
    dice = random.Random(3)
    held = log.read(0, log.log_end_offset_metadata, 2 * SIZE).records
    assert held is not None
    before = bytes(held.read())
    at = 10
    while at < 120:
        keep = max(120 - at + dice.randrange(4), 0)
        log.config = LogConfig(segment_bytes=2 * SIZE, retention_ms=-1, retention_bytes=(keep + 2) * SIZE)
        machine.search()
        assert log.log_start_offset <= at
        found = log.read(at, log.log_end_offset_metadata, SIZE)
        assert found.offset_metadata.message_offset == at
        assert found.records is not None
        found.records.release()
        at += 1
    machine.clock.advance_ms(60_000)
    machine.manager.handle_timer(machine.clock.monotonic_ms())
    while machine.run_worker():
        pass
    assert not [name for name in machine.disk.list_dir("/a/t-0") if name.endswith(".deleted")]
    assert bytes(held.read()) == before, "F22: a response in flight has its file"
    held.release()


def test_a_log_that_the_cleaner_has_queued_does_not_cancel_the_check_of_the_others():
    harness = RetentionHarness()
    harness.log(0, batches=1)
    other = harness.log(1, batches=5)
    harness.clock.advance_ms(2 * WEEK_MS)
    harness.manager.retention.check_soon(next(iter(harness.manager.registry.logs)))
    harness.search()
    assert other.log_start_offset == 5


def test_a_hold_that_outlasts_a_step_of_the_clock_takes_no_new_record_for_one_of_the_future(caplog):
    machine = RetentionHarness()
    machine.manager.retention._clock.hold = ExpiryHold(until_ms=machine.clock.wall_ms() - 2 * DAY_MS)
    machine.log(batches=1)
    machine.search()
    assert "in the future" not in caplog.text
