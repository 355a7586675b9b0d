"""The read-ahead is the check: a sequential reader finds its next batches verified (F44, F48)."""

import pytest

from barnabas.base.errors import ApiError
from barnabas.storage.log_config import LogConfig
from barnabas.system import cold_reads
from barnabas.system.cold_reads import ColdReads
from barnabas.system.file_load import ColdReadError
from barnabas.system.verified_bytes import VERIFIED_FOR_MS
from barnabas.system.worker import run_inline
from tests.support.storage_setup import LogHarness, batch

KIB = 1024
BATCH = batch(value_bytes=16 * KIB)
FETCH_BYTES = 128 * KIB


class Replay:
    """Logs whose appends are too old to be trusted, and worker threads that run when they are told to."""

    def __init__(self, batches: int = 512, *, logs: int = 1, ahead_bytes_max: int = 1024 * KIB) -> None:
        self.harnesses = [LogHarness(config=LogConfig()) for _ in range(logs)]
        self.logs = [harness.open() for harness in self.harnesses]
        for harness, log in zip(self.harnesses, self.logs, strict=True):
            for _ in range(batches):
                log.append([BATCH], leader_epoch=0)
            harness.clock.advance_ms(VERIFIED_FOR_MS)
        self.clock, self.log, self.jobs, self.waits = self.harnesses[0].clock, self.logs[0], [], 0
        self.reads = ColdReads(
            lambda *job: self.jobs.append(job), clock=self.clock, threads=4, ahead_bytes_max=ahead_bytes_max
        )

    def run_workers(self) -> None:
        while self.jobs:
            run_inline(*self.jobs.pop(0))

    def fetch(self, offset: int, log=None) -> int:
        """Read as a connection does, and return the next offset."""
        log = log or self.log
        while True:
            try:
                records = log.read(offset, log.log_end_offset_metadata, FETCH_BYTES, may_block=False).records
            except ColdReadError as cold:
                self.waits += 1
                self.reads.read_all(cold, lambda: None)
                self.run_workers()
            else:
                self.reads.read_ahead(records)
                records.release()
                return offset + records.length // len(BATCH)

    def read_on(self, offset: int, stop: int, pause_ms: int = 0) -> int:
        while offset < stop:
            offset = self.fetch(offset)
            self.run_workers()
            self.clock.advance_ms(pause_ms)
        return offset

    @property
    def checked_bytes(self) -> int:
        return self.harnesses[0].cache.check_counts.checked_bytes


def test_f44_a_sequential_reader_waits_twice_and_each_byte_is_checked_once() -> None:
    replay = Replay()
    replay.read_on(0, 512)
    assert (replay.waits, replay.checked_bytes) == (2, replay.log.size)
    replay.read_on(0, 512)
    assert (replay.waits, replay.checked_bytes, replay.log.segments.active.leased.holders) == (
        2,
        replay.log.size,
        1,
    )


def test_f44_read_ahead_grows_with_what_was_read_up_to_its_bound() -> None:
    replay, offset = Replay(), 0
    while offset < 400:
        offset = replay.read_on(offset, offset + 1)
        read_bytes = offset * len(BATCH)
        ahead_bytes = replay.checked_bytes - read_bytes
        assert ahead_bytes <= min(read_bytes, 1024 * KIB) + FETCH_BYTES + 3 * len(BATCH)
    assert ahead_bytes > 700 * KIB


def test_f44_a_random_reader_starts_no_read_ahead() -> None:
    replay = Replay()
    for offset in (300, 20, 150, 400):
        replay.fetch(offset)
    assert (replay.jobs, replay.waits) == ([], 4)
    assert replay.checked_bytes <= 4 * (FETCH_BYTES + len(BATCH))


def test_f44_nothing_is_read_ahead_when_that_is_switched_off() -> None:
    replay = Replay(100, ahead_bytes_max=0)
    replay.read_on(0, 70)
    assert (replay.waits, replay.reads.statistics().ahead_bytes) == (10, 0)


def test_f44_a_slow_reader_costs_at_most_twice_its_bytes() -> None:
    replay = Replay(ahead_bytes_max=16 * 1024 * KIB)
    replay.read_on(0, 512, pause_ms=10_000)
    assert replay.checked_bytes <= 2 * replay.log.size


def test_f44_read_ahead_leaves_workers_free_and_a_reader_that_catches_up_need_not_queue() -> None:
    replay = Replay(40, logs=5)
    offsets = [replay.fetch(0, log) for log in replay.logs]
    for log, offset in zip(replay.logs, offsets, strict=True):
        log.read(offset, log.log_end_offset_metadata, FETCH_BYTES).records.release()
    offsets = [replay.fetch(offset, log) for log, offset in zip(replay.logs, offsets, strict=True)]
    assert (len(replay.jobs), replay.reads.statistics().ahead_now) == (2, 2)
    for log, jobs in (replay.logs[0], 2), (replay.logs[4], 3):  # the first shares the running read-ahead
        with pytest.raises(ColdReadError) as cold:
            log.read(offsets[0], log.log_end_offset_metadata, FETCH_BYTES, may_block=False)
        replay.reads.read_all(cold.value, lambda: None)
        assert len(replay.jobs) == jobs
    replay.run_workers()
    assert replay.reads.statistics().ahead_now == 0
    assert [log.segments.active.leased.holders for log in replay.logs] == [1] * 5


def test_f44_all_readers_share_one_limit(monkeypatch) -> None:
    monkeypatch.setattr(cold_reads, "READ_AHEAD_TOTAL_BYTES_MAX", 256 * KIB)
    replay = Replay(40, logs=7)
    for log in replay.logs:
        replay.fetch(replay.fetch(0, log), log)
        replay.run_workers()
    ahead = [one.cache.check_counts.checked_bytes - 15 * len(BATCH) for one in replay.harnesses]
    assert ahead[:4] == sorted(ahead[:4], reverse=True)
    assert (ahead[4:], replay.reads.statistics().streams) == ([0, 0, 0], 4)


def test_f48_read_ahead_reports_a_corrupt_batch_before_its_reader_gets_there() -> None:
    replay = Replay()
    replay.log.segments.active.leased.file.write_at(200 * len(BATCH) + 500, [b"flip"])
    offset = replay.read_on(0, 180)
    assert f"wrong checksum at byte {200 * len(BATCH)}" in replay.log.corruption
    assert replay.read_on(offset, 200) == 200
    with pytest.raises(ApiError, match="wrong checksum"):
        replay.fetch(200)
    assert replay.read_on(201, 512) == 512


def test_f48_a_read_ahead_that_a_truncation_overtakes_proves_nothing() -> None:
    replay = Replay()
    offset = replay.fetch(replay.fetch(0))
    work, done = replay.jobs.pop()
    work()
    replay.log.truncation.truncate_to(offset + 2)
    done(None)
    assert replay.log.segments.first.verified.at_offset(offset + 3) is None
    assert replay.log.corruption is None
