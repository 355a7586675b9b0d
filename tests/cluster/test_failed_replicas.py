"""A failed replica is reported and gives up its leadership (R23). Followers sync off the event loop."""

import sys
from contextlib import contextmanager
from unittest import mock
from urllib.request import urlopen

import pytest
from click.testing import CliRunner

from barnabas.base.errors import ErrorCode as E
from barnabas.cli.root import root
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey
from barnabas.storage.deletions import remove_tree
from barnabas.storage.partition_metadata import read_topic_id
from barnabas.system.disk import write_file_durably
from barnabas.system.worker import run_inline
from barnabas.timing.shared_work import SharedWork
from harness.batches import build_batch
from harness.cluster import BARNABAS, KAFKA, Cluster, eventually
from harness.sim.disk import MemoryDisk
from tests.cluster import requests
from tests.cluster.simulator import LAG_MS
from tests.cluster.stage import TOPIC, Stage


@pytest.fixture
def stage():
    with Stage() as made:
        made.create(internal_segment_bytes="200")
        assert made.produce(b"a") == E.NONE
        yield made


def state_for_tools(stage, node_id):
    """Return the error code from which `cluster describe` learns the replica's state."""
    partition = m.ListOffsetsRequestListOffsetsPartition(timestamp=-1)
    topic = m.ListOffsetsRequestListOffsetsTopic(name=TOPIC, partitions=[partition])
    return stage.result(node_id, m.ListOffsetsRequest(replica_id=-2, topics=[topic])).error_code


def corrupt(stage, node_id, topic=TOPIC):
    stage.partition(node_id, topic).log.segments.first.leased.file.write_at(8, [bytes(9)])


def test_r23_a_log_that_cannot_be_opened_leaves_the_isr_until_it_is_repaired(stage, caplog):
    stage.stop(1)
    write_file_durably(stage.disks[1], f"/data/{TOPIC}-0/partition.metadata", b"version: 1")
    stage.start(1)
    stage.ask(2, m.DeleteTopicsRequest(topics=[m.DeleteTopicsRequestDeleteTopicState(name=TOPIC)]))
    stage.create()
    assert (stage.state.leader, stage.state.isr) == (2, (2, 3))
    assert stage.produce(b"b", to=2) == E.NONE
    assert stage.services(2).replicas.offline_replicas(stage.state) == [1]
    assert stage.services(1).replicas.partitions.unopened_count == 1
    assert state_for_tools(stage, 1) == E.KAFKA_STORAGE_ERROR
    assert "orders-0 is offline" in caplog.text
    stage.stop(1)
    remove_tree(stage.disks[1], f"/data/{TOPIC}-0")
    stage.start(1)
    stage.wait_for_isr(1, 2, 3)
    assert (stage.values(1), stage.services(2).replicas.offline_replicas(stage.state)) == ([b"b"], [])


def test_a_replica_that_is_corrupt_before_its_recovery_point_is_repaired_from_its_leader(stage):
    assert stage.produce(b"b") == E.NONE
    stage.stop(1)
    disk, path = stage.disks[1], f"/data/{TOPIC}-0"
    disk.unlink("/data/.kafka_cleanshutdown")
    disk.open(f"{path}/{0:020d}.log").write_at(30, [b"corrupt"])
    size = disk.size(f"{path}/{0:020d}.log") // 2
    stage.start(1)
    stage.wait_for_isr(1, 2, 3)
    assert stage.values(1) == [b"a", b"b"]
    assert disk.size(f"{path}/{0:020d}.log.1.quarantine") == size
    stage.stop(1)
    assert disk.exists("/data/.kafka_cleanshutdown")


def test_an_only_replica_that_is_corrupt_before_its_recovery_point_stays_in_place_and_offline():
    with Stage() as stage:
        stage.create([(1,)])
        stage.produce(b"a")
        stage.stop(1)
        disk, segment = stage.disks[1], f"/data/{TOPIC}-0/{0:020d}.log"
        disk.unlink("/data/.kafka_cleanshutdown")
        disk.open(segment).write_at(30, [b"corrupt"])
        size = disk.size(segment)
        stage.start(1)
        assert (stage.state.leader, disk.size(segment)) == (-1, size)


def test_r23_an_only_replica_leads_again_after_its_repair():
    with Stage() as stage:
        stage.create([(1,)])
        stage.produce(b"a")
        stage.stop(1)
        path = f"/data/{TOPIC}-0/partition.metadata"
        stage.disks[1].rename(path, "/right")
        write_file_durably(stage.disks[1], path, b"corrupt")
        stage.start(1)
        assert stage.state.leader == -1
        stage.stop(1)
        stage.disks[1].rename("/right", path)
        stage.start(1)
        assert (stage.state.leader, stage.values(1)) == (1, [b"a"])


@pytest.mark.parametrize("stopped", [(), (2, 3)])
def test_r23_a_leader_with_a_corrupt_segment_keeps_leading_and_is_repaired_if_it_can_be(stage, stopped):
    stage.run_for(500)
    for node_id in stopped:
        stage.stop(node_id)
    corrupt(stage, 1)
    stage.replica(1).log.segments.first.remember_from(1)
    assert stage.fetch(1).error_code == E.CORRUPT_MESSAGE
    stage.run_for(1000)
    assert stage.state.leader == 1
    assert state_for_tools(stage, 1) == E.NONE
    assert stopped or stage.values(1) == [b"a"]


def test_r23_a_coordinator_that_cannot_load_is_repaired_and_loads_again(stage):
    stage.ask(1, requests.find_coordinator("g"))
    stage.run_for(300)
    first, second, _ = stage.image.partition("__consumer_offsets", 0).replicas
    assert stage.result(first, requests.commit(stage.topic_id, "g", 5)).error_code == E.NONE
    stage.partition(second, "__consumer_offsets").log.segments.first.remember_from(1)
    corrupt(stage, second, "__consumer_offsets")
    stage.stop(first)
    stage.start(first)
    stage.run_for(1000)
    assert stage.image.partition("__consumer_offsets", 0).leader == second
    assert stage.result(second, requests.offsets_of("g")).topics[0].partitions[0].committed_offset == 5


def test_r23_a_follower_that_cannot_reach_its_leader_reports_it(stage, caplog):
    with stage.holding(3, 1, ApiKey.FETCH):
        stage.run_for(4 * LAG_MS)
        assert stage.services(3).replication.statistics()["failed_partitions"] == 1
        assert state_for_tools(stage, 3) == E.REPLICA_NOT_AVAILABLE
        assert caplog.text.count("1 partitions cannot be replicated from broker 1") == 1
    stage.wait_for_isr(1, 2, 3)
    stage.run_for(LAG_MS)
    assert state_for_tools(stage, 3) == E.NONE


def test_r23_a_normally_transient_error_is_reported_when_it_persists(stage, caplog):
    stage.replica(1).leader_epoch += 1
    stage.replica(1).log.watch.notify()
    stage.run_for(LAG_MS * 6 // 10)
    assert state_for_tools(stage, 3) == E.NONE
    stage.run_for(2 * LAG_MS)
    assert state_for_tools(stage, 3) == E.REPLICA_NOT_AVAILABLE
    assert "orders-0 cannot be replicated from broker 1: FENCED_LEADER_EPOCH" in caplog.text


@contextmanager
def syncs_on_worker_threads(stage):
    """Yield the paths that broker 1 syncs, and fail if it syncs one on the event loop."""
    on_loop, synced, operation = [], [], MemoryDisk.operation

    def record(disk, what, path):
        callers, frame = set(), sys._getframe()
        while frame := frame.f_back:
            callers.add(frame.f_code.co_name)
        if "sync" in what and disk is stage.disks[1] and "last-run" not in path:
            (synced if "run_inline" in callers else on_loop).append(path)
        operation(disk, what, path)

    with mock.patch.object(MemoryDisk, "operation", record):
        yield synced
    assert on_loop == []


def test_the_periodic_log_tasks_go_on_after_an_error(stage):
    logs = stage.services(1).logs
    with mock.patch.object(logs, "handle_timer", side_effect=MemoryError), pytest.raises(MemoryError):
        stage.run_until(lambda: False)
    with mock.patch.object(logs, "handle_timer", wraps=logs.handle_timer) as handle_timer:
        stage.run_until(lambda: handle_timer.called)


@pytest.mark.parametrize("diverged", [1, 7], ids=["one segment", "several"])
def test_truncation_syncs_only_on_worker_threads(stage, diverged):
    with stage.isolated(1):
        for _ in range(diverged):
            stage.produce(b"diverged", acks=1)
        stage.replica(1).log.flush()
        stage.services(1).logs.registry.checkpoints.write_recovery_points()
        stage.run_until(lambda: stage.state.leader == 2)
    with syncs_on_worker_threads(stage) as synced:
        stage.wait_for_isr(1, 2, 3)
    assert stage.values(1) == [b"a"]
    assert set(synced) >= {f"/data/{TOPIC}-0/{0:020d}.log", "/data/recovery-point-offset-checkpoint.tmp"}


@pytest.mark.parametrize("start", [2, 3], ids=["between batches", "inside one"])
def test_restarting_a_log_at_the_leaders_log_start_syncs_only_on_worker_threads(stage, start):
    with stage.isolated(1):
        stage.replica(1).log.flush()
        stage.services(1).logs.registry.checkpoints.write_recovery_points()
        stage.run_until(lambda: stage.state.leader == 2)
        stage.run_for(100)
        assert stage.produce(b"b", to=2) == stage.produce(b"c", b"d", to=2) == E.NONE
        stage.ask(2, requests.delete_records(TOPIC, start))
    with syncs_on_worker_threads(stage) as synced:
        stage.wait_for_isr(1, 2, 3)
    assert stage.values(1) == [b"c", b"d"]
    assert f"/data/{TOPIC}-0" in synced


@pytest.mark.parametrize("start", [0, 1], ids=["first append", "restart at an offset"])
def test_a_new_follower_syncs_its_topic_id_on_worker_threads(start):
    with Stage() as stage:
        stage.create([(2, 3)])
        assert stage.produce(b"a", to=2) == stage.produce(b"b", to=2) == E.NONE
        stage.ask(2, requests.delete_records(TOPIC, start))
        with syncs_on_worker_threads(stage) as synced:
            stage.ask(2, requests.reassign(TOPIC, 0, [2, 3, 1]))
            stage.wait_for_isr(1, 2, 3)
        assert stage.values(1) == [b"a", b"b"][start:]
        assert {f"/data/{TOPIC}-0/partition.metadata.tmp", f"/data/{TOPIC}-0"} <= set(synced)
        stage.kill(1, power=True)
        assert read_topic_id(stage.disks[1], f"/data/{TOPIC}-0") == stage.topic_id


@pytest.mark.parametrize("syncs_before", [0, 1])
def test_a_late_sync_does_not_write_the_old_topic_id_into_a_recreated_topics_log(syncs_before):
    with Stage() as stage:
        stage.create([(2, 1, 3)])
        registry, waiting = stage.services(1).logs.registry, []
        held_writes = {registry.directories[0]: SharedWork(lambda _, *call: waiting.append(call))}
        with mock.patch.object(registry, "_topic_id_writes", held_writes):
            stage.produce(b"old", to=2, acks=1)
            stage.run_until(lambda: waiting)
            for _ in range(syncs_before):
                run_inline(*waiting.pop())
            assert stage.replica(1).log.log_end_offset == 0
            topics = [m.DeleteTopicsRequestDeleteTopicState(name=TOPIC)]
            stage.ask(2, m.DeleteTopicsRequest(topics=topics, timeout_ms=1000))
            stage.create([(3, 1, 2)])
        assert stage.produce(b"new", to=3) == E.NONE
        run_inline(*waiting.pop())
        stage.run_for(100)
        assert stage.values(1) == [b"new"]
        assert registry.directories[0].online
        assert read_topic_id(stage.disks[1], f"/data/{TOPIC}-0") == stage.topic_id


@pytest.mark.extended
@pytest.mark.timeout(400)
@pytest.mark.parametrize(
    "controller", [BARNABAS, pytest.param(KAFKA, marks=[pytest.mark.slow, pytest.mark.java])]
)
def test_r23_describe_and_the_metrics_show_an_offline_replica(tmp_path, controller):
    with Cluster(tmp_path, [BARNABAS] * 2, [controller]) as cluster:
        victim, other = cluster.brokers.values()
        request = requests.produce(
            cluster.create_topic("t", [(1, 2)]), 0, build_batch([b"v"]), timeout_ms=30_000
        )
        eventually(lambda: not requests.result(victim.ask(request)).error_code, "an append")
        victim.stop()
        (victim.data_dir / "t-0/partition.metadata").write_text("version: 1")
        victim.properties["metrics.listener"] = f"127.0.0.1:{cluster.reserve_port()}"
        victim.start()
        eventually(lambda: cluster.partitions("t", other)[0].offline_replicas == [1], "an offline replica")
        described = CliRunner().invoke(root, ["cluster", "describe", "-b", other.bootstrap]).output
        assert "t-0 is offline on broker 1" in described
        assert "t-0 ends on broker 2 at offset 1" in described
        with urlopen(f"http://{victim.properties['metrics.listener']}/metrics", timeout=60) as page:
            assert b"\nkafka_server_replicamanager_offlinereplicacount 1" in page.read()


def test_a_coordinator_below_min_isr_gives_an_unknown_producer_a_retriable_error(stage):
    stage.ask(1, requests.find_coordinator("txn", 1))
    stage.run_for(300)
    leader, *others = stage.image.partition("__transaction_state", 0).replicas
    request = m.EndTxnRequest(transactional_id="txn", producer_id=1, committed=True)
    assert stage.result(leader, request).error_code == E.INVALID_PRODUCER_ID_MAPPING
    for node_id in others:
        stage.stop(node_id)
    stage.run_for(300)
    assert stage.result(leader, request).error_code == E.COORDINATOR_NOT_AVAILABLE


@pytest.mark.parametrize("followers", [0, 1, 2])
def test_r23_a_failing_leader_gives_way_if_another_replica_is_in_sync(stage, followers):
    for node_id in (2, 3)[followers:]:
        stage.stop(node_id)
    stage.run_for(100)
    stage.replica(1).give_way("a test")
    stage.run_for(1000)
    assert stage.state.leader == (2 if followers else 1)
