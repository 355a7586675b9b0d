"""The policy for syncs, on a model of a disk whose syncs all take the same time."""

import heapq
import random
from itertools import count
from types import SimpleNamespace

import pytest

from barnabas.storage.flush.sync_queue import LOGS_PER_THREAD_MAX, ROUND_US, Job, SyncQueue


class FakeLog:
    def __init__(self, flush_messages=1):
        self.topic, self.config = "t", SimpleNamespace(flush_messages=flush_messages)


class Disk:
    """Runs the rounds of one queue in simulated time."""

    def __init__(self, sync_us, threads=10):
        self.sync_us, self.threads, self.now_us = sync_us, threads, 0
        self.due, self.synced_at, self.rounds, self.running, self.order = set(), {}, [], [], count()
        self.queue = SyncQueue(threads, self.due.__contains__)

    def write(self, writer, logs):
        self.due.update(logs)
        self._begin(self.queue.offer({log: [writer] for log in logs}))

    def prepare(self, number, topic="new"):
        jobs = [Job(object(), None) for _ in range(number)]
        for job in jobs:
            self.queue.add_job(topic, job)
        self._begin()
        return jobs

    def _begin(self, plan=None):
        while plan := plan or self.queue.next_round():
            assert self.due.issuperset(plan.logs)
            self.due.difference_update(plan.logs)
            parts = [plan._replace(logs=[job], threads=1) for job in plan.jobs]
            for part in parts + [plan] * bool(plan.logs):
                took_us = -(-len(part.logs) // part.threads) * self.sync_us
                heapq.heappush(self.running, (self.now_us + took_us, next(self.order), part))
            self.rounds.append(plan)
            assert sum(one.threads for *_, one in self.running) <= self.threads
            plan = None

    def run(self, until_us=float("inf")):
        while self.running and self.running[0][0] <= until_us:
            self.now_us, _, plan = heapq.heappop(self.running)
            self.synced_at |= dict.fromkeys(plan.logs, self.now_us)
            self.queue.free(plan, plan.threads)
            self.queue.note_sync_time(self.sync_us)
            self._begin()
        self.now_us = until_us if until_us < float("inf") else self.now_us

    def wait_us(self, writer, logs):
        began_us = self.now_us
        self.write(writer, logs)
        while not all(log in self.synced_at for log in logs):
            self.run(self.running[0][0])
        return self.now_us - began_us


def logs(number, flush_messages=1):
    return [FakeLog(flush_messages) for _ in range(number)]


@pytest.mark.parametrize("sync_us", [200, 2000, 10_000, 25_000])
@pytest.mark.parametrize("wide_writers", [1, 3, 50])
def test_a_writer_of_one_log_waits_only_for_its_own_sync(sync_us, wide_writers):
    disk = Disk(sync_us)
    for writer in range(wide_writers):
        disk.write(f"wide {writer}", logs(1000))
    for step in range(1, 6):
        disk.run(disk.now_us + step * sync_us // 3)
        assert disk.wait_us("quiet", logs(1)) == sync_us


@pytest.mark.parametrize(("threads", "width", "syncs"), [(10, 12, 4), (4, 1, 2), (1, 1, 3)])
def test_a_writer_that_gets_no_reserved_thread_takes_turns_with_a_wide_one(threads, width, syncs):
    disk = Disk(10_000, threads)
    disk.write("wide", logs(1000))
    disk.run(35_000)
    assert disk.wait_us("other", logs(width)) <= syncs * 10_000


@pytest.mark.parametrize(("threads", "width", "syncs"), [(10, 1, 1), (10, 12, 4), (1, 1, 3)])
def test_a_writer_does_not_wait_for_the_jobs_of_a_new_topic(threads, width, syncs):
    disk = Disk(10_000, threads)
    disk.prepare(1000)
    disk.run(35_000)
    assert disk.wait_us("other", logs(width)) <= syncs * 10_000


@pytest.mark.parametrize(("wide_writers", "syncs"), [(0, 10), (1, 21), (64, 21)])
def test_jobs_get_half_of_the_threads_beside_any_number_of_writers(wide_writers, syncs):
    disk = Disk(10_000)
    for writer in range(wide_writers):
        disk.write(f"wide {writer}", logs(1000))
    jobs = disk.prepare(80)
    disk.run(syncs * 10_000)
    assert all(job in disk.synced_at for job in jobs)


@pytest.mark.parametrize(("threads", "syncs"), [(10, 2), (1, 5)])
def test_a_small_new_topic_does_not_wait_for_the_jobs_of_a_large_one(threads, syncs):
    disk = Disk(10_000, threads)
    for writer in range(64):
        disk.write(f"busy {writer}", logs(100))
    disk.prepare(600, "large")
    disk.run(35_000)
    (job,) = disk.prepare(1, "small")
    disk.run(35_000 + syncs * 10_000)
    assert job in disk.synced_at


@pytest.mark.parametrize("jobs_before", [0, 1])
def test_a_job_takes_the_turn_of_a_log_that_is_no_longer_due(jobs_before):
    disk = Disk(10_000, threads=1)
    disk.prepare(jobs_before)
    disk.write("first", logs(1))
    disk.write("second", gone := logs(1))
    disk.due.difference_update(gone)
    jobs = disk.prepare(2)
    disk.run()
    assert all(job in disk.synced_at for job in jobs)


@pytest.mark.parametrize("seed", range(30))
def test_jobs_start_once_in_order_beside_logs(seed):
    rng = random.Random(seed)
    disk, jobs, written = Disk(rng.choice([100, 20_000]), rng.choice([1, 2, 5, 10, 64])), [], []
    for _ in range(60):
        jobs += disk.prepare(rng.choice([0, 1, 2, 40]))
        written += (new := logs(rng.choice([1, 12, 90])))
        disk.write(f"writer {rng.randrange(6)}", new)
        disk.run(disk.now_us + rng.randrange(3 * disk.sync_us))
    disk.run()
    assert [job for plan in disk.rounds for job in plan.jobs] == jobs
    assert set(disk.synced_at) == {*jobs, *written}


def test_narrow_writers_do_not_starve_a_wide_one():
    disk, wide = Disk(10_000), logs(40)
    disk.write("wide", wide)
    for step in range(40):
        for number in range(8):
            disk.write(f"narrow {step} {number}", logs(1))
        disk.run(disk.now_us + 10_000)
    assert all(log in disk.synced_at for log in wide)


@pytest.mark.parametrize(("sync_us", "largest"), [(10, 8 * LOGS_PER_THREAD_MAX), (2000, 32), (ROUND_US, 8)])
def test_a_round_is_as_large_as_the_disk_syncs_in_a_short_time(sync_us, largest):
    disk = Disk(sync_us)
    disk.wait_us("wide", logs(1000))
    assert max(len(plan.logs) for plan in disk.rounds) == largest


@pytest.mark.parametrize("seed", range(30))
def test_each_due_log_is_synced_once_and_not_with_a_log_of_another_setting(seed):
    rng = random.Random(seed)
    disk, written = Disk(rng.choice([100, 3000, 20_000]), rng.choice([1, 2, 5, 10, 64])), []
    for _ in range(60):
        new = [FakeLog(rng.choice([1, 1, 1, 100])) for _ in range(rng.choice([1, 1, 2, 12, 90]))]
        shared = [log for log in written[-100:] if log in disk.due and rng.random() < 0.3]
        written += new
        disk.write(f"writer {rng.randrange(6)}", new + shared)
        disk.run(disk.now_us + rng.randrange(3 * disk.sync_us))
    disk.run()
    assert sorted(id(log) for plan in disk.rounds for log in plan.logs) == sorted(map(id, written))
    assert all(len({log.config.flush_messages for log in plan.logs}) == 1 for plan in disk.rounds)
    assert not disk.queue
