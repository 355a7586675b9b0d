"""Moving live logs between directories (KIP-113): copying, the final switch, and crashes at any point."""

import errno
import random
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from typing import Any

import pytest

from barnabas.base.broker_files import KINDS, Move
from barnabas.base.errors import ApiError
from barnabas.base.timeline import Timeline
from barnabas.storage.deletions import PendingDeletions
from barnabas.storage.indexes.index_file import read_entries
from barnabas.storage.loading import duplicate_partitions
from barnabas.storage.log import Log
from barnabas.storage.log_config import LogConfig
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.log_manager import LogManager
from barnabas.storage.log_moves.future_logs import FutureLogs
from barnabas.storage.partition_metadata import read_topic_id
from barnabas.storage.producer_state.states import AppendOrigin
from barnabas.storage.retention import Retention
from barnabas.storage.scrub import Scrub
from barnabas.storage.topic_partition import TopicPartition
from barnabas.system.disk import write_file_durably
from barnabas.system.worker import run_inline
from barnabas.timing.steps import StepRunner
from harness.sim.clock import ManualClock
from harness.sim.disk import MemoryDisk
from tests.support.case_insensitive_disk import CaseInsensitiveDisk
from tests.support.storage_setup import FIRST_TIMESTAMP, TOPIC_ID, batch, marker

SIZE = len(batch())
KEY = TopicPartition("t", 0)
EIO = OSError(5, "input/output error")


class CountingEntropy:
    def __init__(self) -> None:
        self.drawn = 0

    def random_bytes(self, length: int) -> bytes:
        self.drawn += 1
        return self.drawn.to_bytes(length, "big")

    def random_below(self, limit: int) -> int:
        return 0


class MoveHarness:
    """Logs in two directories, with worker threads and timers that the test runs.

    Attributes:
        assigned: the log's directory according to the metadata; it survives restarts.
    """

    def __init__(self, **config: Any) -> None:
        self.clock = ManualClock(FIRST_TIMESTAMP)
        self.disk = MemoryDisk(self.clock)
        self.entropy = CountingEntropy()
        self.config = LogConfig(**{"segment_bytes": 3 * SIZE, "retention_ms": -1, **config})
        self.assigned: dict[TopicPartition, str] = {}
        self.manager: LogManager
        self.start()

    def start(self) -> LogManager:
        self.due: deque[Callable[[], None]] = deque()
        self.failed: list[LogDirectory] = []
        self.manager = LogManager(
            disk=self.disk, clock=Timeline(self.clock), entropy=self.entropy, directories=["/a", "/b"],
            config_for=lambda _: self.config, on_directory_failure=self.failed.append,
        )  # fmt: skip
        self.manager.registry.make_future_logs = self._make
        twins = duplicate_partitions.find_twins(self.disk, ("/a", "/b"), self.assigned.get)
        duplicate_partitions.set_aside(self.disk, twins, self.entropy)
        self.manager.start()
        self.manager.registry.settle_future_logs(self.assigned.get)
        return self.manager

    def _make(self, deletions: PendingDeletions) -> FutureLogs:
        return FutureLogs(
            self.manager.registry, clock=self.clock, entropy=self.entropy, deletions=deletions,
            config_for=lambda _: self.config, run_blocking=self._run,
            call_later=lambda _, call: self.due.append(call), assign=self._assign, threads_max=1,
        )  # fmt: skip

    def _run(self, work: Callable[[], None], done: Callable[[OSError | None], None]) -> None:
        def run() -> None:
            error: OSError | None = None
            try:
                work()
            except OSError as met:
                error = met
            done(error)

        self.due.append(run)

    def _assign(self, log: Log, directory: LogDirectory) -> None:
        self.assigned[TopicPartition(log.topic, log.partition)] = directory.path

    def log(self, batches: int = 0, **options: Any) -> Log:
        log = self.manager.registry.get_or_create("t", 0, TOPIC_ID, self.config)
        self.append(log, batches, **options)
        return log

    def append(self, log: Log, batches: int, **options: Any) -> None:
        for _ in range(batches):
            log.append([batch(timestamp=self.clock.wall_ms(), **options)], leader_epoch=0)

    def move(self, log: Log, path: str = "/b") -> None:
        (target,) = (one for one in self.manager.directories if one.path == path)
        self.manager.registry.future_logs.move(log, target)

    def step(self) -> None:
        self.clock.advance_ms(1)
        self.due.popleft()()

    def run(self) -> None:
        for _ in range(1000):
            if not self.due:
                return
            self.step()
        pytest.fail("a move comes to no end")

    def partition_dirs(self) -> list[str]:
        """Return the paths of t-0's current and future directories."""
        return [
            f"{root}/{name}"
            for root in ("/a", "/b")
            for name in self.disk.list_dir(root)
            if name.startswith("t-0") and not name.endswith(("-delete", "-stray"))
        ]

    def refuse(self, *refused: tuple[str, str]) -> None:
        """Make operations fail, each given as its name (empty for any) and a path prefix."""

        def on_operation(what: str, path: str) -> None:
            for name, start in refused:
                if path.startswith(start) and what == (name or what):
                    raise OSError(*EIO.args, path)

        self.disk.on_operation = on_operation


def records(log: Log) -> bytes:
    content = bytearray()
    offset = log.log_start_offset
    while offset < log.log_end_offset:
        data = log.read(offset, log.log_end_offset_metadata, 1 << 20)
        assert data.records is not None
        read = data.records.read()
        data.records.release()
        content += read
        position = 0
        while position < len(read):
            last_delta = int.from_bytes(read[position + 23 : position + 27], "big")
            offset = int.from_bytes(read[position : position + 8], "big") + last_delta + 1
            position += 12 + int.from_bytes(read[position + 8 : position + 12], "big")
    return bytes(content)


def test_a_moved_log_keeps_its_records_epochs_and_producers() -> None:
    machine = MoveHarness()
    log = machine.log(4)
    log.append([batch(producer_id=7, producer_epoch=0, base_sequence=0)], leader_epoch=3)
    before = records(log)
    machine.move(log)
    machine.run()
    assert log.directory.path == "/b"
    assert machine.manager.registry.logs[KEY] is log
    assert machine.partition_dirs() == ["/b/t-0"]
    assert records(log) == before
    machine.append(log, 3)
    whole = records(log)
    assert whole.startswith(before)
    epochs, producers = list(log.leader_epochs.entries), dict(log.producers.producers)
    assert machine.manager.shutdown()
    again = machine.start().registry.logs[KEY]
    assert again.directory.path == "/b"
    assert records(again) == whole
    assert list(again.leader_epochs.entries) == epochs
    assert again.topic_id == TOPIC_ID
    assert set(again.producers.producers) == set(producers) == {7}


@pytest.mark.parametrize("seed", range(10))
def test_a_move_ends_with_the_logs_notes_as_they_are_at_the_switch(seed: int) -> None:
    choose, machine = random.Random(seed), MoveHarness()
    disk, log = machine.disk, machine.log(7)
    names = [kind.name for kind in KINDS if kind.move is Move.COPIED and kind.has_fixed_name]
    assert ".barnabas-missing-start" in names
    notes = dict.fromkeys([*names, f"{0:020d}.log.1.quarantine"], b"first")
    for name, content in notes.items():
        write_file_durably(disk, f"/a/t-0/{name}", content)
    machine.move(log)
    for _ in range(choose.randrange(40)):
        if log.directory.path == "/a" and choose.random() < 0.3:
            name = choose.choice(names)
            if name in notes and choose.random() < 0.5:
                disk.unlink(f"/a/t-0/{name}")
                del notes[name]
            else:
                notes[name] = choose.randbytes(choose.randrange(8))
                write_file_durably(disk, f"/a/t-0/{name}", notes[name])
        if machine.due:
            machine.step()
    machine.run()
    moved = [name for name in disk.list_dir("/b/t-0") if name in names or name.endswith(".quarantine")]
    assert {name: bytes(read_entries(disk, f"/b/t-0/{name}")) for name in moved} == notes


def test_the_copy_uses_kafkas_directory_names_and_has_identical_files() -> None:
    machine = MoveHarness()
    log = machine.log(8)
    machine.move(log)
    while machine.due and len(machine.manager.registry.future_logs.moves) and len(machine.due) < 2:
        (copy,) = [path for path in machine.partition_dirs() if path.startswith("/b")]
        name = copy.removeprefix("/b/t-0.")
        assert len(name) == 32 + len("-future")
        assert name.endswith("-future")
        machine.step()
    machine.run()
    gone = [name for name in machine.disk.list_dir("/a") if name.startswith("t-0.")]
    assert len(gone) == 1
    assert gone[0].endswith("-delete")
    for name in machine.disk.list_dir("/b/t-0"):
        if name.endswith((".log", ".index", ".timeindex", ".snapshot")):
            assert content(machine, f"/a/{gone[0]}/{name}") == content(machine, f"/b/t-0/{name}"), name
    machine.clock.advance_ms(60_000)
    machine.manager.handle_timer(machine.clock.monotonic_ms())
    assert not [name for name in machine.disk.list_dir("/a") if name.endswith("-delete")]


def content(machine: MoveHarness, path: str) -> bytes:
    file = machine.disk.open_readonly(path)
    return file.read_at(0, file.size())


@pytest.mark.quick(cases=6)
@pytest.mark.parametrize("seed", range(20))
def test_a_move_includes_appends_rolls_and_truncations_made_while_it_runs(seed: int) -> None:
    dice = random.Random(seed)
    machine = MoveHarness()
    log = machine.log(dice.randrange(1, 20))
    machine.move(log)
    for _ in range(500):
        if not machine.due:
            break
        match dice.randrange(6) if log.directory.path == "/a" else 5:
            case 0:
                machine.append(log, dice.randrange(1, 4))
            case 1:
                log.roll()
            case 2:
                log.delete_records(
                    dice.randrange(log.log_start_offset, log.log_end_offset + 1), log.log_end_offset
                )
            case 3:
                log.truncation.truncate_to(dice.randrange(log.log_start_offset, log.log_end_offset + 1))
            case 4:
                log.flush()
            case _:
                pass
        machine.step()
    machine.run()
    assert log.directory.path == "/b"
    start, end, before = log.log_start_offset, log.log_end_offset, records(log)
    machine.disk.crash(dice)  # everything was synced before the switch
    again = machine.start().registry.logs[KEY]
    assert (again.log_start_offset, again.log_end_offset) == (start, end)
    assert records(again) == before


def test_a_move_does_not_undo_a_repair_of_bytes_that_it_has_copied() -> None:
    machine = MoveHarness()
    log = machine.log(60)
    sound, file = records(log), machine.disk.open(log.segments.first.path(".log"))
    byte = file.read_at(65, 1)
    file.write_at(65, [bytes([byte[0] ^ 1])])
    machine.move(log)
    (future,) = machine.manager.registry.future_logs.futures_in(machine.manager.directories[1]).values()
    while not future.size:
        machine.step()
    assert log.directory.path == "/a"
    file.write_at(65, [byte])
    log.damage_record().repairs += 1
    machine.run()
    assert (log.directory.path, records(log)) == ("/b", sound)


class OvertakenWorker:
    """Runs its first job after the log has moved to /b, and reports the result after a move to `last`."""

    def __init__(self, machine: MoveHarness, log: Log, last: str) -> None:
        self.machine, self.log, self.moves = machine, log, ["/b", last]

    def __call__(self, work: Callable[[], None], done: Callable[[OSError | None], None]) -> None:
        results: list[OSError | None] = []
        self._move()
        run_inline(work, results.append)
        self._move()
        done(*results)

    def _move(self) -> None:
        if self.moves:
            self.machine.move(self.log, self.moves.pop(0))
            self.machine.run()


@pytest.mark.parametrize("last", ["/b", "/a"])
def test_retention_reads_again_if_the_log_moved_during_its_read(last: str) -> None:
    machine = MoveHarness(retention_ms=60_000)
    machine.log(6)
    machine.clock.advance_ms(100_000)
    machine.log(2)
    assert machine.manager.shutdown()
    logs = machine.start().registry.logs  # the ages of sealed segments are now unknown
    retention = Retention(
        disk=machine.disk, clock=Timeline(machine.clock), logs=logs,
        high_watermark=lambda _: logs[KEY].log_end_offset,
        run_blocking=OvertakenWorker(machine, logs[KEY], last),
    )  # fmt: skip
    retention.begin()
    StepRunner().run(retention.expire())
    assert (machine.failed, logs[KEY].corruption) == ([], None)
    assert (logs[KEY].directory.path, logs[KEY].log_start_offset) == (
        last,
        logs[KEY].segments.active.base_offset,
    )


@pytest.mark.parametrize("last", ["/b", "/a"])
def test_the_scrub_does_not_take_a_move_for_corruption(last: str) -> None:
    machine = MoveHarness()
    log = machine.log(4)
    scrub = Scrub(
        machine.disk, machine.manager.registry.logs, OvertakenWorker(machine, log, last), lambda _: 0
    )
    scrub.begin()
    scrub.step(1 << 30)
    assert (log.directory.path, machine.failed, log.corruption) == (last, [], None)


@pytest.mark.parametrize("last", ["/b", "/a"])
def test_a_move_during_the_sync_of_a_topic_id_fails_no_directory(last: str) -> None:
    machine = MoveHarness()
    log = machine.log()
    assert not log.topic_id_durable
    StepRunner(run_blocking=OvertakenWorker(machine, log, last)).run(log.store_topic_id(lambda: True))
    machine.append(log, 1)
    assert (log.directory.path, machine.failed) == (last, [])
    assert read_topic_id(machine.disk, log.path) == TOPIC_ID


def test_slices_in_flight_and_open_transactions_survive_a_move() -> None:
    machine = MoveHarness()
    log = machine.log(2)
    log.append(
        [batch(producer_id=9, producer_epoch=0, base_sequence=0, is_transactional=True)], leader_epoch=0
    )
    data = log.read(0, log.log_end_offset_metadata, 1 << 20)
    unstable = log.first_unstable_offset
    machine.move(log)
    machine.run()
    machine.clock.advance_ms(60_000)
    machine.manager.handle_timer(machine.clock.monotonic_ms())
    assert data.records is not None
    assert len(data.records.read()) == data.records.length
    assert log.first_unstable_offset == unstable
    log.append([marker(9, commit=False)], leader_epoch=0, origin=AppendOrigin.COORDINATOR)
    log.high_watermark_advanced(log.log_end_offset)
    assert log.first_unstable_offset is None
    aborted = log.read(0, log.log_end_offset_metadata, 1 << 20, include_aborted=True).aborted_transactions
    assert [entry.producer_id for entry in aborted or ()] == [9]


def test_moving_a_log_to_its_current_directory_cancels_the_move() -> None:
    machine = MoveHarness()
    log = machine.log(30)
    machine.move(log)
    machine.step()
    machine.move(log, "/a")
    assert not machine.manager.registry.moving
    machine.run()
    assert log.directory.path == "/a"
    assert machine.partition_dirs() == ["/a/t-0"]
    assert [directory.log_count for directory in machine.manager.directories] == [1, 0]
    machine.move(log)
    machine.run()
    assert log.directory.path == "/b"
    assert [directory.log_count for directory in machine.manager.directories] == [0, 1]


def test_deleting_a_log_during_a_move_deletes_its_future_copy() -> None:
    machine = MoveHarness()
    log = machine.log(30)
    machine.move(log)
    machine.step()
    machine.manager.registry.delete("t", 0)
    machine.run()
    assert machine.partition_dirs() == []
    assert not machine.manager.registry.moving


def test_f43_a_source_that_cannot_be_read_goes_offline_and_not_the_target() -> None:
    machine = MoveHarness()
    log = machine.log(30)
    machine.move(log)
    machine.refuse(("read", "/a"))
    machine.run()
    assert [directory.path for directory in machine.failed] == ["/a"]
    assert not machine.manager.registry.moving


def test_f43_an_unwritable_target_goes_offline_and_the_log_stays_usable() -> None:
    machine = MoveHarness()
    log = machine.log(30)
    machine.move(log)
    machine.refuse(("write", "/b"))
    machine.run()
    assert [directory.path for directory in machine.failed] == ["/b"]
    machine.append(log, 1)
    assert (log.directory.path, log.log_end_offset) == ("/a", 31)
    with pytest.raises(ApiError):
        machine.move(log)


def test_shutdown_empties_a_partial_copy_and_startup_resumes_the_move() -> None:
    machine, before = interrupted_move()
    (copy,) = [path for path in machine.partition_dirs() if path.startswith("/b")]
    assert machine.disk.list_dir(copy) == ["partition.metadata"]
    again = machine.start().registry.logs[KEY]
    assert again.directory.path == "/a"
    machine.run()
    assert again.directory.path == "/b"
    assert machine.partition_dirs() == ["/b/t-0"]
    assert records(again) == before


def interrupted_move() -> tuple[MoveHarness, list]:
    """Return a harness that was shut down during a move to /b, and the records of its log."""
    machine = MoveHarness()
    log = machine.log(30)
    machine.move(log)
    for _ in range(2):
        machine.step()
    before = records(log)
    assert machine.manager.shutdown()
    return machine, before


def test_an_incomplete_copy_does_not_replace_the_log_even_if_the_metadata_names_its_directory() -> None:
    machine, before = interrupted_move()
    machine.assigned[KEY] = "/b"
    again = machine.start().registry.logs[KEY]
    assert (again.directory.path, records(again)) == ("/a", before)


def test_startup_keeps_a_future_copy_while_its_source_directory_is_offline() -> None:
    machine, _ = interrupted_move()
    machine.assigned[KEY] = "/a"
    machine.refuse(("", "/a"))
    assert KEY not in machine.start().registry.logs
    assert [name for name in machine.disk.list_dir("/b") if name.endswith("-future")]


def operations_of_a_move() -> int:
    machine = MoveHarness()
    log = machine.log(20)
    log.delete_records(2, 20)
    count = 0

    def on_operation(what: str, path: str) -> None:
        nonlocal count
        count += 1

    machine.disk.on_operation = on_operation
    machine.move(log)
    machine.run()
    return count


class SimulatedCrash(BaseException):
    """Simulates a kill or a power loss at this point."""


@pytest.mark.extended
@pytest.mark.parametrize("keep_all", [True, False], ids=["killed", "power-lost"])
def test_a_crash_at_any_step_leaves_one_log_with_all_records(keep_all: bool, slow: bool) -> None:
    for stop_at in range(keep_all, operations_of_a_move() + 1, 1 if slow else 3):
        machine = MoveHarness()
        log = machine.log(20)
        log.delete_records(2, 20)
        log.flush()
        machine.manager.registry.checkpoints.rewrite_now({KEY: 20})
        before = records(log)
        left = stop_at

        def on_operation(what: str, path: str) -> None:
            nonlocal left
            if left == 0:
                raise SimulatedCrash
            left -= 1

        machine.disk.on_operation = on_operation
        try:
            machine.move(log)
            machine.run()
        except SimulatedCrash:
            pass
        machine.disk.on_operation = None
        machine.disk.crash(random.Random(stop_at), keep_all=keep_all)
        machine.start()
        assert list(machine.manager.registry.logs) == [KEY], stop_at
        again = machine.manager.registry.logs[KEY]
        assert (again.log_start_offset, again.log_end_offset) == (2, 20), stop_at
        assert records(again) == before, stop_at
        machine.run()
        machine.append(again, 1)
        assert len(machine.partition_dirs()) == 1, (stop_at, machine.partition_dirs())
        assert machine.partition_dirs() == [again.path]
        if machine.assigned:
            assert machine.assigned[KEY] == again.directory.path


@pytest.mark.extended
@pytest.mark.parametrize("number", [5, 28, 30], ids=["EIO", "ENOSPC", "EROFS"])
def test_f43_a_disk_that_fails_at_any_step_of_a_move_loses_nothing(number: int, slow: bool) -> None:
    for fail_at in range(number % 4, operations_of_a_move(), 1 if slow else 4):
        machine = MoveHarness()
        log = machine.log(20)
        log.delete_records(2, 20)
        log.flush()
        machine.manager.registry.checkpoints.rewrite_now({KEY: 20})
        before = records(log)
        left, broken = fail_at, None

        def on_operation(what: str, path: str) -> None:
            nonlocal left, broken
            if left == 0 and broken is None:
                broken = path[:2]
            if broken is not None and path.startswith(broken):
                raise OSError(number, "injected", path)
            left -= 1

        machine.disk.on_operation = on_operation
        with suppress(ApiError):
            machine.move(log)
        machine.run()
        offline = [directory.path for directory in machine.manager.directories if not directory.online]
        assert len(offline) <= 1, fail_at
        if offline and log.directory.path not in offline:
            machine.append(log, 1)  # the other directory still works
            log.truncation.truncate_to(20)
            assert records(log) == before
        machine.disk.on_operation = None
        machine.disk.crash(random.Random(fail_at))
        again = machine.start().registry.logs[KEY]
        assert (again.log_start_offset, again.log_end_offset) == (2, 20), fail_at
        assert records(again) == before, fail_at
        machine.run()
        assert len(machine.partition_dirs()) == 1, (fail_at, machine.partition_dirs())


def acknowledged_end(log: Log) -> int:
    return (log.durability.held or log.log_end_offset_metadata).message_offset


class BusyMove:
    """A move of a log that syncs every record, and gets more of them after each step."""

    def __init__(self) -> None:
        self.machine = MoveHarness(flush_messages=1)
        self.log = self.machine.log(4)
        self.log.delete_records(2, 4)
        self.machine.manager.registry.checkpoints.rewrite_now({KEY: 4})
        self.machine.assigned[KEY] = "/a"
        self.operations, self.acknowledged = 0, 4

    def run(self, crash_at: int = -1) -> None:
        def on_operation(_what: str, _path: str) -> None:
            if self.operations == crash_at:
                raise SimulatedCrash
            self.operations += 1

        machine = self.machine
        machine.disk.on_operation = on_operation
        with suppress(SimulatedCrash):
            machine.move(self.log)
            while machine.due:
                assert self.log.log_end_offset < 100, "the move comes to no end"
                machine.step()
                self.append()
        machine.disk.on_operation = None

    def append(self) -> None:
        for _ in range(2):
            self.acknowledged = acknowledged_end(self.log)
            self.machine.append(self.log, 1)
        self.acknowledged = acknowledged_end(self.log)


@pytest.mark.parametrize("keep_all", [True, False], ids=["killed", "power-lost"])
@pytest.mark.parametrize("is_clustered", [False, True], ids=["alone", "cluster"])
def test_a_crash_at_any_step_of_a_busy_move_loses_no_acknowledged_record(
    is_clustered: bool, keep_all: bool, slow: bool
) -> None:
    whole = BusyMove()
    whole.run()
    assert (whole.log.path, whole.acknowledged) == ("/b/t-0", whole.log.log_end_offset)
    written = records(whole.log)
    for crash_at in range(whole.operations, 0, -1 if slow else -7):
        for seed in range(8 if slow and not keep_all else 1):
            move = BusyMove()
            move.run(crash_at)
            machine = move.machine
            machine.disk.crash(random.Random(crash_at * 8 + seed), keep_all=keep_all)
            if is_clustered:  # the controller has not learned of the switch, so the disks decide
                machine.assigned[KEY] = "/a" if machine.disk.is_dir("/a/t-0") else "/b"
            again = machine.start().registry.logs[KEY]
            assert (again.log_start_offset, again.corruption) == (2, None), (crash_at, seed)
            assert again.log_end_offset >= move.acknowledged, (crash_at, seed)
            assert written.startswith(records(again)), (crash_at, seed)
            machine.run()
            assert machine.partition_dirs() == [again.path], (crash_at, seed)


def move_until_acknowledgements_wait(machine: MoveHarness) -> Log:
    log = machine.log(1)
    machine.move(log)
    while acknowledged_end(log) == log.log_end_offset < 100:
        machine.step()
        machine.append(log, 1)
    assert (log.path, log.durability.held is None) == ("/a/t-0", False)
    return log


def test_acknowledgements_wait_until_both_renames_are_synced() -> None:
    machine = MoveHarness(flush_messages=1)
    log = move_until_acknowledgements_wait(machine)
    before, synced_in_time = acknowledged_end(log), set[str]()
    while log.path == "/a/t-0":
        machine.step()

    def on_operation(what: str, path: str) -> None:
        if what == "sync_dir" and acknowledged_end(log) == before:
            synced_in_time.add(path)

    machine.disk.on_operation = on_operation
    machine.run()
    assert synced_in_time >= {"/a", "/b"}
    assert acknowledged_end(log) == log.log_end_offset


@pytest.mark.parametrize("cause", ["cancelled", "target fails", "truncated"])
def test_acknowledgements_resume_if_the_switch_does_not_take_place(cause: str) -> None:
    machine = MoveHarness(flush_messages=1)
    log = move_until_acknowledgements_wait(machine)
    if cause == "cancelled":
        machine.move(log, "/a")
    elif cause == "target fails":
        machine.refuse(("sync", "/b"))
    else:
        log.truncation.truncate_to(1)
        machine.append(log, 1)
    machine.step()
    assert (log.path, acknowledged_end(log)) == ("/a/t-0", log.log_end_offset)


def reach_sync_point(machine: MoveHarness, log: Log) -> None:
    """Start a move, and run it until the next step syncs the whole copy."""
    machine.move(log)
    while not machine.manager.registry.future_logs.moves[KEY].future.has_sync_point:
        machine.step()


def test_records_that_were_acknowledged_before_a_topic_began_to_sync_are_synced_before_the_switch() -> None:
    machine = MoveHarness()
    log = machine.log(1)
    reach_sync_point(machine, log)
    machine.append(log, 1)
    log.config = replace(log.config, flush_messages=1)
    log.flush()
    while log.path == "/a/t-0":
        machine.step()
    assert log.recovery_point == 2


def test_the_copy_keeps_no_producer_snapshot_of_truncated_records() -> None:
    machine = MoveHarness()
    log = machine.log(30)
    reach_sync_point(machine, log)
    name = log.producers.path(24).removeprefix(log.path)
    assert machine.disk.exists(machine.partition_dirs()[1] + name)
    log.truncation.truncate_to(2)
    machine.run()
    assert (log.path, machine.disk.exists(log.path + name)) == ("/b/t-0", False)


def test_a_sync_of_the_old_files_that_ends_after_the_switch_does_not_count_for_the_copy() -> None:
    machine = MoveHarness(segment_bytes=100 * SIZE)
    log = machine.log(1)
    reach_sync_point(machine, log)
    machine.append(log, 1)
    work = log.begin_flush()
    assert work is not None
    machine.step()
    log.finish_flush(work, work.try_run())
    assert (log.path, log.recovery_point) == ("/b/t-0", 1)


def test_a_step_that_fails_while_its_directory_stays_online_cancels_the_move() -> None:
    machine = MoveHarness()
    log = machine.log(30)
    before = records(log)
    machine.move(log)
    errors = [OSError(errno.ENOMEM, "out of memory")]

    def fail_once(what: str, path: str) -> None:
        if errors and what == "write" and path.endswith(".log"):
            raise errors.pop()

    machine.disk.on_operation = fail_once
    machine.run()
    assert (machine.failed, machine.partition_dirs(), records(log)) == ([], ["/a/t-0"], before)


def test_moves_run_one_at_a_time_and_new_logs_are_placed_counting_the_future_copies() -> None:
    machine = MoveHarness()
    logs = [machine.manager.registry.get_or_create("t", n, TOPIC_ID, machine.config) for n in range(4)]
    for log in logs:
        machine.append(log, 4)
    in_a = [log for log in logs if log.directory.path == "/a"]
    assert len(in_a) == 2
    for log in in_a:
        machine.move(log)
    assert len(machine.manager.registry.moving) == 2
    assert len(machine.due) == 1, "one thread, one move at a time"
    new = machine.manager.registry.get_or_create("new", 0, TOPIC_ID, machine.config)
    assert new.directory.path == "/a"
    machine.run()
    assert {log.directory.path for log in logs} == {"/b"}
    figures = machine.manager.statistics()
    assert (figures["moving"], figures["moved"], figures["moving_lag_max"]) == (0, 2, 0)


def test_a_new_log_is_created_in_its_preferred_directory() -> None:
    machine = MoveHarness()
    for number in range(3):
        machine.manager.registry.placement.prefer(TopicPartition("p", number), machine.manager.directories[1])
    made = [
        machine.manager.registry.get_or_create("p", number, TOPIC_ID, machine.config) for number in range(3)
    ]
    assert {log.directory.path for log in made} == {"/b"}
    assert machine.manager.registry.get_or_create("p", 3, TOPIC_ID, machine.config).directory.path == "/a"


@pytest.mark.parametrize("is_created_first", [True, False])
def test_a_log_does_not_move_into_the_directory_of_a_topic_that_differs_only_in_case(is_created_first):
    harness = MoveHarness()
    harness.disk = CaseInsensitiveDisk(harness.clock)
    manager = harness.start()
    manager.directories[0].ignores_case = False  # as if only /b were on such a volume
    log = harness.log(5)
    if not is_created_first:
        harness.move(log)
    manager.registry.placement.prefer(TopicPartition("T", 0), manager.directories[1])
    other = manager.registry.get_or_create("T", 0, bytes(range(16)), harness.config)
    harness.append(other, 2)
    if is_created_first:
        with pytest.raises(ApiError, match="t-0 would share a directory with T-0"):
            harness.move(log)
    harness.run()
    assert (log.path, log.log_end_offset, other.path, other.log_end_offset) == ("/a/t-0", 5, "/b/T-0", 2)
    assert (harness.failed, harness.partition_dirs()) == ([], ["/a/t-0"])
