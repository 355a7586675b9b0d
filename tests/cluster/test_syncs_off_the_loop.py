"""A slow disk must delay only what waits for it, so a running broker syncs on worker threads.

docs/internals/syncs.md lists every sync. ON_THE_LOOP has the exceptions that a sound broker meets.
"""

import sys
from collections import Counter
from contextlib import contextmanager
from functools import partial
from unittest import mock

import pytest

from barnabas.metadata.image import ConfigResourceType
from barnabas.protocol import messages as m
from harness.batches import build_batch
from harness.cluster import topic_request
from harness.sim.disk import MemoryDisk
from tests.cluster import requests, simulator
from tests.cluster.history import ASSIGNMENT, PARTITIONS, TOPIC
from tests.cluster.simulated_run import TRANSACTIONS, Run
from tests.cluster.simulator import CONTROLLER, ClusterSimulator, StandaloneSimulator
from tests.cluster.stage import Stage
from tests.support.efforts import seeds

SYNCS = {"log_flush_interval_messages": 1}
DIRECTORIES = "/data", "/second"

ON_THE_LOOP = {
    "Broker.start": "no client is served yet",
    "ControllerNode.start": "no broker is served yet",
    "Broker.run": "outside an event loop iteration, it is shutting down",
    "MetadataLog.append": "the controller validates, commits and applies a change in one call",
    "MetadataLog.write_large_snapshot": "once an hour, or after 20 MB of metadata",
    "StaleEntries.remove_now": "a reused topic name must leave the checkpoints in the call that creates it",
}
"""The functions that may sync on the event loop, and why."""


class Syncs:
    """Records the paths synced on worker threads, and the callers of other syncs that have no excuse."""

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
        elif ON_THE_LOOP.keys().isdisjoint(callers := list(callers_in_this_turn())):
            self.on_loop[" < ".join(callers[3:18])] += 1


def callers_in_this_turn():
    """A broker that starts or stops also turns the other nodes' loops, whose syncs count."""
    frame = sys._getframe(1)
    while frame is not None and frame.f_code.co_qualname != "Loop.turn":
        yield frame.f_code.co_qualname
        frame = frame.f_back


@contextmanager
def recorded_syncs(world, job_ms):
    """Start `world` with worker threads on which every job takes `job_ms`, and yield its Syncs."""
    syncs = Syncs()

    class Threads(simulator.Threads):
        def __init__(self, deliver, **options):
            def deliver_job(job):
                work, done = job.args
                recorded = partial(job.func, partial(syncs.on_worker, work), done)
                world.client.call_later(job_ms, partial(deliver, recorded))

            super().__init__(deliver_job, **options)

    def operation(_disk, what, path):
        syncs.record(what, path)

    with (
        mock.patch.object(simulator, "Threads", Threads),
        mock.patch.object(MemoryDisk, "operation", operation),
        world,
    ):
        yield syncs


def writer(run, topic, topic_id):
    """Writes keyed records so rarely that the topic rolls at checkpointed recovery points."""
    for number in run.rounds():
        batch = build_batch([b"v"], key=b"k%d" % (number % 2), timestamp=run.world.clock.wall_ms())
        yield from run.once((topic, 0), requests.produce(topic_id, 0, batch))
        yield run.random.randrange(1200)


def succeeds(world, request):
    result = requests.result(world.ask(1, request))
    assert not result.error_code, result


def create(world, topic, replicas, **configs):
    created = world.ask(1, topic_request(topic, [replicas], segment_ms="500", **configs)).topics[0]
    assert not created.error_code, created
    world.run_until(lambda: world.partition(1, topic))
    return created.topic_id


def reuse_a_name(world, replicas):
    """Fill a topic, delete some records and then the topic, and do the same again at once."""
    for _ in range(2):
        topic_id = create(world, "reused", replicas)
        batch = build_batch([b"a", b"b"], timestamp=world.clock.wall_ms())
        succeeds(world, requests.produce(topic_id, 0, batch, timeout_ms=5000))
        succeeds(world, requests.delete_records("reused", 1))
        world.run_for(1200)
        topics = [m.DeleteTopicsRequestDeleteTopicState(topic_id=topic_id, name=None)]
        succeeds(world, m.DeleteTopicsRequest(topics=topics, timeout_ms=5000))


def end_a_transaction_without_records(world, replicas):
    """Its marker is the first record of a partition."""
    create(world, "unwritten", replicas)
    coordinator = world.image.partition(*TRANSACTIONS).leader
    producer = world.ask(
        coordinator, m.InitProducerIdRequest(transactional_id="empty", transaction_timeout_ms=5000)
    )
    ids = {"producer_id": producer.producer_id, "producer_epoch": producer.producer_epoch}
    topic = m.AddPartitionsToTxnRequestAddPartitionsToTxnTopic(name="unwritten", partitions=[0])
    added = m.AddPartitionsToTxnRequestAddPartitionsToTxnTransaction(
        transactional_id="empty", topics=[topic], **ids
    )
    world.ask(coordinator, m.AddPartitionsToTxnRequest(transactions=[added]))
    world.ask(coordinator, m.EndTxnRequest(transactional_id="empty", committed=False, **ids))
    world.run_until(lambda: world.partition(1, "unwritten").log.log_end_offset)


def move_every_log(world, node_id):
    registry = world.services(node_id).logs.registry
    targets = {key: DIRECTORIES[log.directory.path == DIRECTORIES[0]] for key, log in registry.logs.items()}
    for key, path in targets.items():
        topic = m.AlterReplicaLogDirsRequestAlterReplicaLogDirTopic(
            name=key.topic, partitions=[key.partition]
        )
        directory = m.AlterReplicaLogDirsRequestAlterReplicaLogDir(path=path, topics=[topic])
        world.send(node_id, m.AlterReplicaLogDirsRequest(dirs=[directory]))
    world.run_until(lambda: all(registry.logs[key].directory.path == path for key, path in targets.items()))


def change_leaders_and_replicas(world, run):
    run.hold(2000, lambda *ends: 1 in ends[:2] and simulator.CLIENT not in ends[:2])  # its log diverges
    world.run_for(4000)
    assert any(log.durability.cuts for log in world.services(1).logs.registry.logs.values())
    run.restart(2, "power", 1500)
    world.run_until(world.is_in_sync, every_ms=100)
    run.restart(3, "stop", 200)
    world.send(1, m.ElectLeadersRequest(topic_partitions=None))
    for replicas in ([1, 2], [1, 2, 3]):  # the new replica starts after the leader's first offset
        succeeds(world, requests.reassign("expiring", 0, replicas))
        world.run_for(1500)
    assert world.image.partition("expiring", 0).leader_epoch > 0
    assert world.partition(3, "expiring").log.log_start_offset > 0


@pytest.mark.quick(matching="0-.*")
@pytest.mark.parametrize("is_clustered", [False, True], ids=["alone", "cluster"])
@pytest.mark.parametrize("seed", seeds(3, 20, 100))
def test_a_whole_life_on_a_slow_disk_syncs_only_what_is_listed_on_the_event_loop(seed, is_clustered):
    intervals = (
        "log_flush_offset_checkpoint_interval_ms",
        "log_flush_start_offset_checkpoint_interval_ms",
        "log_retention_check_interval_ms",
        "log_cleaner_backoff_ms",
    )
    settings = SYNCS | dict.fromkeys(intervals, 300)
    settings |= {"log_cleaner_enable": "true", "log_segment_delete_delay_ms": 100}
    settings |= {"log_dirs": ",".join(DIRECTORIES), "metadata_log_max_snapshot_interval_ms": 2000}
    world = (ClusterSimulator if is_clustered else StandaloneSimulator)(seed, **settings)
    replicas = (1, 2, 3) if is_clustered else (1,)
    with recorded_syncs(world, job_ms=10) as syncs:
        run = Run(world, ASSIGNMENT if is_clustered else [replicas] * PARTITIONS)
        run.spawn(writer(run, "expiring", create(world, "expiring", replicas, retention_ms="1500")))
        run.spawn(writer(run, "table", create(world, "table", replicas, cleanup_policy="compact")))
        clients = run.transactional_producer(), run.committer(), run.consumer()
        for client in (*clients, *map(run.idempotent_producer, range(PARTITIONS))):
            run.spawn(client)
        reuse_a_name(world, replicas)
        end_a_transaction_without_records(world, replicas)
        succeeds(world, requests.set_config(ConfigResourceType.TOPIC, TOPIC, "flush.ms", "100"))
        succeeds(world, requests.set_config(ConfigResourceType.BROKER, "", "log.retention.ms", "3600000"))
        more = m.CreatePartitionsRequestCreatePartitionsTopic(name="table", count=2, assignments=None)
        assert (
            not world.ask(1, m.CreatePartitionsRequest(topics=[more], timeout_ms=5000)).results[0].error_code
        )
        world.run_for(1000)
        if is_clustered:
            change_leaders_and_replicas(world, run)
        else:
            run.restart(1, "power" if run.history.syncs_appends else "kill", 200)
            world.run_for(2000)
            run.restart(1, "stop", 200)
        move_every_log(world, 1)
        world.run_for(2000)
        assert world.partition(1, "expiring").log.log_start_offset > 0
        assert run.history.groups
        assert any(one.committed for one in run.history.transactions)
        assert not syncs.on_loop, "\n".join(syncs.on_loop)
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
    stage = Stage(**settings)
    with recorded_syncs(stage, job_ms=0) as syncs:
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
