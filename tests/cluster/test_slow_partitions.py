"""A follower that waits for the disk on behalf of some partitions goes on replicating the others (R9)."""

from contextlib import contextmanager
from functools import partial
from unittest import mock

import pytest

from barnabas.base.errors import ErrorCode as E
from barnabas.cluster.replica_fetcher import ReplicaFetcher
from barnabas.protocol import messages as m
from barnabas.system.worker import run_inline
from harness.batches import build_batch
from harness.cluster import topic_request
from tests.cluster import requests, simulator
from tests.cluster.simulator import LAG_MS
from tests.cluster.stage import Stage

FOLLOWER, THREADS = 2, 10


class SyncGate:
    """Stands in for a broker's pool of sync threads, and keeps its jobs while closed."""

    def __init__(self, run):
        self._run, self.jobs = run, None

    def __call__(self, work, done):
        if self.jobs is None:
            self._run(work, done)
        else:
            self.jobs.append((work, done))


@pytest.fixture
def stage():
    """Brokers 1 and 2 replicate the topic of `Stage`, which has had its first write."""
    gates = []

    class Threads(simulator.Threads):
        def __init__(self, deliver, **options):
            super().__init__(deliver, **options)
            if "flush_threads" in options:
                self.run_syncs = SyncGate(self.run)
                gates.append(self.run_syncs)

    settings = {"log_flush_interval_messages": 1, "log_flush_threads": THREADS}
    with mock.patch.object(simulator, "Threads", Threads), Stage(**settings) as stage:
        stage.gate = gates[FOLLOWER - 1]
        stage.create([(1, FOLLOWER)])
        assert stage.produce(b"first") == E.NONE
        yield stage


def create_slow_topic(stage, replicas):
    topic_id = stage.ask(1, topic_request("slow", replicas, min_insync_replicas="1")).topics[0].topic_id
    stage.run_for(200)
    return topic_id


def slow_request(stage, topic_id, partition=0, value=b"v", acks=-1):
    batch = build_batch([value], timestamp=stage.clock.wall_ms())
    return requests.produce(topic_id, partition, batch, acks=acks, timeout_ms=20_000)


@contextmanager
def hanging_syncs(stage, begin):
    """Keep the follower's syncs that `begin` causes from running until the end. Later syncs do run."""
    jobs = stage.gate.jobs = []
    begin()
    stage.run_for(100)
    stage.gate.jobs = None
    assert jobs
    yield jobs
    for job in jobs:
        stage.loops[FOLLOWER].call_soon(partial(run_inline, *job))


def assert_in_sync(stage, partitions=1):
    stage.run_for(200)
    stage.run_until(stage.is_in_sync)
    for number in range(partitions):
        assert stage.log_bytes(FOLLOWER, "slow", number) == stage.log_bytes(1, "slow", number) != b""


def test_r9_first_writes_overlap_within_the_number_of_threads_and_stop_no_other_partition(stage):
    count = 3 * THREADS
    topic_id = create_slow_topic(stage, [(1, FOLLOWER)] * count)

    def write_to_all():
        for number in range(count):
            stage.send(1, slow_request(stage, topic_id, number))

    with hanging_syncs(stage, write_to_all) as jobs:
        assert len(jobs) == THREADS - THREADS // 5, "all but the reserved threads"
        assert stage.produce(b"second") == E.NONE
    assert_in_sync(stage, count)


def test_r9_a_partition_whose_sync_hangs_acknowledges_nothing_and_leaves_the_isr_alone(stage):
    topic_id = create_slow_topic(stage, [(1, FOLLOWER)])
    stage.ask(1, slow_request(stage, topic_id))
    with hanging_syncs(stage, lambda: stage.send(1, slow_request(stage, topic_id))):
        assert stage.produce(b"second") == E.NONE
        assert stage.partition(FOLLOWER, "slow").log.log_end_offset == 2
        assert stage.partition(1, "slow").high_watermark == 1
        stage.run_for(3 * LAG_MS)
        assert (stage.image.partition("slow", 0).isr, stage.state.isr) == ((1,), (1, FOLLOWER))
    assert_in_sync(stage)


def test_r9_a_truncation_whose_sync_hangs_stops_no_other_partition(stage):
    topic_id = create_slow_topic(stage, [(FOLLOWER, 1)])
    stage.ask(FOLLOWER, slow_request(stage, topic_id))
    log = stage.partition(FOLLOWER, "slow").log
    with stage.holding(1, FOLLOWER, api_key=1):
        stage.run_for(400)  # the fetch that was parked has ended
        stage.ask(FOLLOWER, slow_request(stage, topic_id, value=b"diverged", acks=1))
        stage.ask(1, requests.reassign("slow", 0, [1, FOLLOWER]))
        stage.ask(1, m.ElectLeadersRequest(topic_partitions=None))
    with hanging_syncs(stage, lambda: stage.run_until(lambda: log.durability.is_cut_unsynced)):
        assert stage.produce(b"second") == E.NONE
        assert (log.log_end_offset, log.durability.is_cut_unsynced) == (1, True)
    assert stage.result(1, slow_request(stage, topic_id)).error_code == E.NONE
    assert_in_sync(stage)


def test_a_partition_rejoins_soon_although_the_leader_never_ends_a_parked_fetch_early(stage, monkeypatch):
    topic_id = create_slow_topic(stage, [(1, FOLLOWER)])
    monkeypatch.setattr(ReplicaFetcher, "_end_parked_fetch", lambda _: None)
    with hanging_syncs(stage, lambda: stage.send(1, slow_request(stage, topic_id))):
        pass
    stage.run_for(120)  # of simulated time, and less than is left of replica.fetch.wait.max.ms
    assert stage.partition(FOLLOWER, "slow").log.log_end_offset == 1
