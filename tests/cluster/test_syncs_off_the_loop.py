"""A slow disk must delay only what waits for it, so no running broker syncs a partition on its event loop."""

import re
import traceback
from collections import Counter
from contextlib import contextmanager
from unittest import mock

import pytest

from barnabas.protocol import messages as m
from harness.batches import build_batch
from harness.cluster import topic_request
from harness.sim.disk import MemoryDisk
from tests.cluster import requests, simulator
from tests.cluster.history import PARTITIONS
from tests.cluster.simulated_run import Run
from tests.cluster.simulator import CONTROLLER, ClusterSimulator
from tests.cluster.stage import Stage
from tests.support.efforts import seeds

PARTITION = re.compile(r"/data/(?!__cluster_metadata)[^/]+-\d+(/|$)")
SYNCS = {"log_flush_interval_messages": 1}


class Syncs:
    """Records the syncs on worker threads, and each sync of a partition on a running broker's event loop."""

    def __init__(self):
        self.on_workers, self.on_loop, self.is_on_worker = [], Counter(), False

    def on_worker(self, work):
        self.is_on_worker = True
        try:
            work()
        finally:
            self.is_on_worker = False

    def record(self, what, path):
        if not what.startswith("sync"):
            return
        if self.is_on_worker:
            self.on_workers.append(path)
        elif PARTITION.match(path):
            callers = [frame.name for frame in traceback.extract_stack()]
            if not {"_load", "_shut_down"}.intersection(callers[callers_since_turn(callers) :]):
                self.on_loop[" < ".join(callers[:-14:-1])] += 1


def callers_since_turn(callers):
    """A broker that starts or stops also turns the other nodes' loops, whose syncs count."""
    return max((number for number, name in enumerate(callers) if name == "turn"), default=0)


@contextmanager
def recorded_syncs():
    syncs = Syncs()

    class Threads(simulator.Threads):
        def __init__(self, deliver, **options):
            def deliver_job(job):
                work, done = job.args
                deliver(lambda: job.func(lambda: syncs.on_worker(work), done))

            super().__init__(deliver_job, **options)

    def operation(_disk, what, path):
        syncs.record(what, path)

    with (
        mock.patch.object(simulator, "Threads", Threads),
        mock.patch.object(MemoryDisk, "operation", operation),
    ):
        yield syncs


def writer(run, topic, topic_id):
    """Writes keyed records so rarely that the topic rolls at checkpointed recovery points."""
    for number in run.rounds():
        batch = build_batch([b"v"], key=b"k%d" % (number % 2), timestamp=run.world.clock.wall_ms())
        yield from run.once((topic, 0), requests.produce(topic_id, 0, batch))
        yield run.random.randrange(1200)


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("seed", seeds(3, 20, 100))
def test_rolls_retention_compaction_and_failovers_sync_no_partition_on_the_event_loop(seed):
    intervals = (
        "log_flush_offset_checkpoint_interval_ms",
        "log_retention_check_interval_ms",
        "log_cleaner_backoff_ms",
    )
    settings = (
        SYNCS
        | dict.fromkeys(intervals, 300)
        | {"log_cleaner_enable": "true", "log_segment_delete_delay_ms": 100}
    )
    with recorded_syncs() as syncs, ClusterSimulator(seed, **settings) as world:
        run = Run(world)
        for topic, configs in (
            ("expiring", {"retention_ms": "1500"}),
            ("table", {"cleanup_policy": "compact"}),
        ):
            created = world.ask(1, topic_request(topic, [(1, 2, 3)], segment_ms="500", **configs))
            run.spawn(writer(run, topic, created.topics[0].topic_id))
        clients = run.transactional_producer(), run.committer(), run.consumer()
        for client in (*clients, *map(run.idempotent_producer, range(PARTITIONS))):
            run.spawn(client)
        world.run_for(3000)
        run.hold(2000, lambda *ends: 1 in ends[:2] and simulator.CLIENT not in ends[:2])  # its log diverges
        world.run_for(4000)
        run.restart(2, "power", 1500)
        world.run_until(world.is_in_sync, every_ms=100)
        run.restart(3, "stop", 200)
        world.send(1, m.ElectLeadersRequest(topic_partitions=None))
        world.run_for(3000)
        assert world.image.partition("expiring", 0).leader_epoch > 0
        assert world.partition(1, "expiring").log.log_start_offset > 0
        assert not syncs.on_loop
        synced = {path.rpartition(".")[2] for path in syncs.on_workers}
        assert synced >= {"log", "index", "timeindex", "snapshot", "cleaned", "tmp"}


def produce_to_all(stage, count):
    records = build_batch([b"v"], timestamp=stage.clock.wall_ms())
    request = requests.produce(stage.topic_id, 0, records)
    request.topic_data[0].partition_data = [
        m.ProduceRequestPartitionProduceData(index=number, records=records) for number in range(count)
    ]
    assert {one.error_code for one in stage.ask(1, request).responses[0].partition_responses} == {0}


def test_the_first_records_and_rolls_of_many_quiet_partitions_sync_nothing_on_the_event_loop():
    settings = SYNCS | {"log_flush_offset_checkpoint_interval_ms": 500}
    with recorded_syncs() as syncs, Stage(**settings) as stage:
        stage.create([(1,)] * 100, segment_ms="1000")
        for segments in (1, 2):
            produce_to_all(stage, 100)
            stage.run_for(1500)
            log = stage.replica(1).log
            assert (len(log.segments), log.durability.checkpointed_point) == (segments, segments)
        assert not syncs.on_loop
        assert sum(path.endswith("leader-epoch-checkpoint.tmp") for path in syncs.on_workers) == 100


def test_an_idle_cluster_syncs_at_most_five_times_a_minute_on_each_broker():
    with Stage(
        **SYNCS,
        replica_high_watermark_checkpoint_interval_ms=5000,
        broker_heartbeat_interval_ms=2000,
        broker_session_timeout_ms=9000,
    ) as stage:
        stage.create()
        assert stage.produce(b"a") == 0
        stage.run_for(61_000)
        operations = []
        stage.disks[1].on_operation = stage.disks[CONTROLLER].on_operation = lambda *one: operations.append(
            one
        )
        stage.run_for(60_000)
        assert len([one for one in operations if one[0].startswith("sync")]) <= 5, operations
