"""Cold reads (F44): worker jobs, and the release of every file."""

from collections.abc import Callable
from functools import partial

import pytest

from barnabas.system.cold_reads import ColdReads
from barnabas.system.file_load import ColdReadError, FileLoad
from barnabas.system.region import LeasedFile
from barnabas.system.worker import WorkerPool
from harness.sim.clock import ManualClock
from harness.sim.disk import MemoryDisk, MemoryFile

KIB = 1024
RANGE_BYTES = 64 * KIB


class FakeWorkers:
    def __init__(self) -> None:
        self.given: list[tuple[Callable[[], None], Callable[[OSError | None], None]]] = []

    def run(self, work: Callable[[], None], done: Callable[[OSError | None], None]) -> None:
        self.given.append((work, done))

    def step(self, at: int = 0) -> None:
        work, done = self.given.pop(at)
        error: OSError | None = None
        try:
            work()
        except OSError as raised:
            error = raised
        done(error)

    def finish(self) -> None:
        while self.given:
            self.step()


class ColdFile:
    """A file of `size` bytes that is not in the page cache, and its ColdReads."""

    def __init__(self, size: int = 1024 * KIB) -> None:
        self.clock = ManualClock()
        self.disk = MemoryDisk()
        self.size = size
        self.operations: list[str] = []
        self.disk.on_operation = lambda what, _path: self.operations.append(what)
        self.leased = self.cold_file("/log")
        self.helpers = FakeWorkers()
        self.reads = ColdReads(self.helpers.run, clock=self.clock, threads=4, ahead_bytes_max=0)
        self.ready: list[OSError | None] = []

    def cold_file(self, path: str) -> LeasedFile:
        file: MemoryFile = self.disk.open(path, create=True)
        file.write_at(0, [bytes(self.size)])
        self.disk.evict(path)
        return LeasedFile(file)

    def read(self, position: int, length: int = RANGE_BYTES) -> None:
        self.reads.read(FileLoad(self.leased, position, length), self.ready.append)


def test_f44_a_cold_range_is_detected_without_blocking() -> None:
    setting = ColdFile()
    assert not setting.leased.is_cached(0, RANGE_BYTES)
    assert "read" not in setting.operations
    assert "stall" not in setting.operations
    setting.read(0)
    assert setting.ready == []
    assert not setting.leased.is_cached(0, RANGE_BYTES), "nothing moves before a helper does"
    setting.helpers.finish()
    assert setting.ready == [None]
    assert setting.leased.is_cached(0, RANGE_BYTES)
    found = setting.reads.statistics()
    assert (found.misses, found.waits, found.waiting) == (1, 1, 0)
    assert found.read_bytes == RANGE_BYTES


def test_f44_the_time_spent_waiting_for_a_cold_read_is_in_the_statistics() -> None:
    setting = ColdFile()
    setting.read(0)
    setting.clock.advance_ms(7)
    assert setting.reads.statistics().waiting == 1
    setting.helpers.finish()
    found = setting.reads.statistics()
    assert (found.wait_us, found.wait_us_max, found.waiting) == (7000, 7000, 0)


def test_f44_those_who_need_the_same_position_wait_for_one_load_even_if_one_of_them_fails() -> None:
    setting = ColdFile()

    def fail(_: OSError | None) -> None:
        raise RuntimeError("broken")

    for ready in (fail, setting.ready.append):
        setting.reads.read(FileLoad(setting.leased, 0, KIB, is_shared=True), ready)
    assert len(setting.helpers.given) == 1
    with pytest.raises(RuntimeError, match="broken"):
        setting.helpers.finish()
    assert (setting.ready, setting.leased.holders, setting.reads.statistics().waiting) == ([None], 1, 0)


def test_f44_a_worker_holds_the_file_open_until_it_finishes() -> None:
    setting = ColdFile()
    setting.read(0)
    setting.leased.release()  # the segment is deleted
    assert setting.leased.holders == 1
    setting.helpers.finish()
    assert setting.leased.holders == 0
    assert setting.ready == [None]


def test_f44_prefetching_a_range_that_was_truncated_away_is_not_an_error() -> None:
    setting = ColdFile()
    setting.read(512 * KIB)
    setting.leased.file.truncate(KIB)
    setting.helpers.finish()
    assert setting.ready == [None]
    assert setting.reads.statistics().read_bytes == 0


def test_f44_a_disk_error_is_passed_to_the_waiting_reader() -> None:
    setting = ColdFile()

    def fail(what: str, _path: str) -> None:
        if what == "bring_in":
            raise OSError(5, "the disk is dying")

    setting.disk.on_operation = fail
    setting.read(0)
    setting.read(RANGE_BYTES)
    setting.helpers.finish()
    assert [error is not None and error.errno for error in setting.ready] == [5, 5]
    found = setting.reads.statistics()
    assert (found.failures, found.waiting) == (2, 0)
    assert setting.leased.holders == 1


def test_f44_close_releases_pending_cold_reads() -> None:
    setting = ColdFile()
    setting.read(0)
    setting.read(RANGE_BYTES)
    late = [done for _, done in setting.helpers.given]
    setting.reads.close()
    assert setting.leased.holders == 1
    for done in late:
        done(None)
    assert setting.leased.holders == 1
    assert setting.ready == [], "nobody is there any more to go on"


def test_f44_all_ranges_of_a_lookup_are_loaded_before_it_is_retried() -> None:
    setting = ColdFile()
    cold = ColdReadError(FileLoad(setting.leased, 0, KIB))
    assert cold.joined(ColdReadError(FileLoad(setting.leased, 10 * RANGE_BYTES, KIB))) is cold
    assert setting.leased.holders == 3
    again: list[bool] = []
    setting.reads.read_all(cold, partial(again.append, True))
    assert setting.leased.holders == 3
    setting.helpers.step()
    assert again == []
    setting.helpers.finish()
    assert again == [True]
    assert setting.leased.holders == 1


def test_a_pool_starts_threads_up_to_its_limit_and_closes() -> None:
    delivered: list[Callable[[], None]] = []
    pool = WorkerPool(delivered.append, threads_max=3)
    outcomes: list[OSError | None] = []

    def fail() -> None:
        raise OSError(5, "no")

    assert pool.threads == 0
    pool.run(lambda: None, outcomes.append)
    assert pool.threads == 1
    pool.run(fail, outcomes.append)
    for _ in range(4):
        pool.run(lambda: None, outcomes.append)
    assert pool.threads == 3
    pool.close(drain=True)
    for call in delivered:
        call()
    assert (len(outcomes), outcomes.count(None)) == (6, 5)
    pool.close()


@pytest.mark.parametrize("free_first", [True, False])
def test_a_pool_starts_a_thread_only_when_none_is_free(free_first: bool) -> None:
    delivered: list[Callable[[], None]] = []
    pool = WorkerPool(delivered.append, threads_max=3)
    try:
        pool.run(lambda: None, lambda _: None)
        if free_first:
            pool._pending = 0  # as when the first outcome has been delivered
        pool.run(lambda: None, lambda _: None)
        assert pool.threads == (1 if free_first else 2)
    finally:
        pool.close()
