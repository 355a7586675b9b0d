"""A broker restarts on a full disk, stays up while producers retry, and serves again once there is room."""

import errno
import os
import shutil
import socket
import threading
import time
from contextlib import ExitStack, contextmanager, suppress
from itertools import count

import pytest
from click.testing import CliRunner
from confluent_kafka import Producer

from barnabas.base.errors import ErrorCode
from barnabas.cli.root import root
from barnabas.client import configs
from barnabas.client.cluster import Cluster as Client
from barnabas.metadata.image_types import ConfigResourceType
from barnabas.net.local_client import ask
from barnabas.protocol import messages as m
from barnabas.server import disk_space
from barnabas.server.broker import StartError
from barnabas.system import reserve
from barnabas.system.reserve import Room
from harness.batches import build_batch
from harness.cluster import BARNABAS, KAFKA, Cluster, start_together, topic_request
from harness.threaded_broker import ThreadedBroker
from harness.waiting import poll, wait_until
from harness.wire import ClosedError, Wire
from tests.support.mounts import small_ext4, small_file_system

pytestmark = pytest.mark.extended

FULL = ErrorCode.KAFKA_STORAGE_ERROR
SOON_S = 20
"""Well below file.delete.delay.ms and the first retention check."""


@pytest.fixture
def disk(tmp_path):
    with small_file_system(tmp_path, "size=16m,nr_inodes=600"):
        yield tmp_path


def batch(size=50_000, **producer):
    return build_batch([bytes(size)], key=os.urandom(8), timestamp=int(time.time() - 60) * 1000, **producer)


def wait_for_reserve(directory, logs=0):
    wanted = Room(500_000 + logs * 32_768, 8)
    poll(lambda: reserve.measure(str(directory)), lambda held: held.covers(wanted), "the reserve")


def fill(path, resource="bytes"):
    """Take what is left of a volume, as another program would."""
    path.mkdir(exist_ok=True)
    with pytest.raises(OSError, match=rf"Errno {errno.ENOSPC}"):  # noqa: PT012
        for _ in count():
            with (path / os.urandom(8).hex()).open("wb", buffering=0) as file:
                while resource == "bytes":
                    file.write(bytes(4096))


def produce_until_refused(port, topic, size=50_000):
    """Return how many batches were acknowledged."""
    acknowledged = 0
    with suppress(ClosedError, ConnectionError), Wire(port) as wire:
        while not wire.produce(topic, batch(size)).error_code:
            acknowledged += 1
    return acknowledged


@contextmanager
def producers_retrying(port, topic):
    """Send large batches to a port all the time, whether or not a broker listens."""
    done = threading.Event()

    def send():
        while not done.wait(0.01):
            with suppress(OSError):
                produce_until_refused(port, topic, 500_000)

    thread = threading.Thread(target=send)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


def alter(port, topic, **changes):
    alterations = [
        configs.Alteration(operation=configs.Operation.SET, name=name.replace("_", "."), value=value)
        for name, value in changes.items()
    ]
    with Client([("127.0.0.1", port)]) as client:
        configs.alter(client, configs.Resource(kind=ConfigResourceType.TOPIC, name=topic), alterations)


def wait_until_served(wire, topic, partition=0):
    poll(lambda: wire.produce(topic, batch(10), partition).error_code, lambda code: not code, topic, SOON_S)


def test_a_compacted_topic_fills_the_disk_twice_and_is_deleted(disk):
    with ThreadedBroker(disk / "data") as broker, Wire(broker.port) as wire:
        wire.make_topic("kept", retention_ms="-1")
        wire.produce_values("kept", [b"kept"])
        wire.make_topic("t", cleanup_policy="compact")
        wait_for_reserve(disk / "data")
        acknowledged = produce_until_refused(broker.port, "t")
        assert broker.wait() is False
    for _ in range(2):
        ThreadedBroker(disk / "data").stop()  # a restart without a remedy changes nothing
        with ThreadedBroker(disk / "data") as broker, Wire(broker.port) as wire:
            assert wire.produce("t", batch()).error_code == FULL
            assert wire.produce_values("kept", [b"refused"]) == FULL
            assert wire.end_offset("t") == acknowledged
            assert b"kept" in bytes(wire.fetch("kept", 0).records)
            (problem,) = ask(broker.broker.local_socket_path, "health")["problems"]
            assert "is full" in problem

            wire.delete_topic("t")
            wait_until_served(wire, "kept")
            assert shutil.disk_usage(disk).free > 12_000_000
            assert ask(broker.broker.local_socket_path, "health")["ready"]
            wire.make_topic("t", cleanup_policy="compact")
            acknowledged = produce_until_refused(broker.port, "t")
        fill(disk / "other")


@pytest.mark.parametrize("resource", ["bytes", "inodes"])
def test_a_disk_that_fills_again_keeps_a_reserve_while_another_program_takes_all_that_is_freed(
    disk, monkeypatch, resource
):
    resize, is_taken = reserve.resize, threading.Event()

    def resize_and_lose_the_room(directory, wanted):
        resize(directory, wanted)
        fill(disk / "other", resource)
        is_taken.set()

    with ThreadedBroker(disk / "data") as broker, Wire(broker.port) as wire:
        wire.make_topic("t", retention_ms="-1")
        wire.produce_values("t", [b"kept"])
    reserve.mark_full(str(disk / "data"), is_full=True)
    with monkeypatch.context() as patch, ThreadedBroker(disk / "data"):
        wait_until(lambda: reserve.measure(str(disk / "data")).inodes == 69, "the whole reserve")
        patch.setattr(reserve, "resize", resize_and_lose_the_room)
        fill(disk / "other", resource)
        assert is_taken.wait(SOON_S)
    fill(disk / "other", resource)
    with ThreadedBroker(disk / "data") as broker, Wire(broker.port) as wire:
        assert b"kept" in bytes(wire.fetch("t", 0).records)
        shutil.rmtree(disk / "other")
        wait_until_served(wire, "t")


def test_a_lower_retention_frees_a_disk_without_inodes(disk):
    with ThreadedBroker(disk / "data") as broker, Wire(broker.port) as wire:
        wire.make_topic("t", segment_ms="1", retention_ms="-1")
        wait_for_reserve(disk / "data")
        with suppress(ClosedError, ConnectionError):
            for stored in count():
                if wire.produce("t", build_batch([b"v"], timestamp=1000 + 10 * stored)).error_code:
                    break
        assert broker.wait() is False
    assert os.statvfs(disk).f_favail < 3
    with ThreadedBroker(disk / "data") as broker, Wire(broker.port) as wire:
        assert wire.produce_values("t", [b"v"]) == FULL
        assert wire.end_offset("t") == stored
        assert len(list(disk.glob("data/t-0/*.log"))) >= stored
        alter(broker.port, "t", retention_ms="1")
        wait_until_served(wire, "t")
        wait_until(lambda: os.statvfs(disk).f_favail > 400, "the inodes", SOON_S)
        assert wire.end_offset("t") == stored + 1


def test_partitions_that_do_not_fit_wait_for_room(disk):
    with ThreadedBroker(disk / "data") as broker, Wire(broker.port) as wire:
        wait_for_reserve(disk / "data")
        fill(disk / "other", "inodes")
        with suppress(ClosedError, ConnectionError, AssertionError):
            wire.make_topic("many", 25)
        assert broker.wait() is False
    with ThreadedBroker(disk / "data") as broker, Wire(broker.port) as wire:
        wire.make_topic("too-many", 1000)
        assert wire.produce("many", batch(10), 24).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
        shutil.rmtree(disk / "other")
        wire.delete_topic("too-many")
        wait_until_served(wire, "many", 24)
    assert broker.clean


def test_groups_commit_on_a_full_disk_until_it_is_exhausted(disk):
    def commit():
        one = m.OffsetCommitRequestOffsetCommitRequestPartition(committed_metadata="m" * 4000)
        topic = m.OffsetCommitRequestOffsetCommitRequestTopic(name="t", partitions=[one])
        request = m.OffsetCommitRequest(group_id="g", generation_id_or_member_epoch=-1, topics=[topic])
        return wire.ask(request, 8).topics[0].partitions[0].error_code

    with ThreadedBroker(disk / "data", "offsets.topic.num.partitions=1") as broker, Wire(broker.port) as wire:
        wire.make_topic("t")
        wire.ask(m.FindCoordinatorRequest(key="g"), 3)
        poll(commit, lambda code: not code, "a commit")
        wait_for_reserve(disk / "data")
    fill(disk / "other")
    with ThreadedBroker(disk / "data") as broker, Wire(broker.port) as wire:
        poll(commit, lambda code: not code, "a commit")
        wait_until(lambda: reserve.measure(str(disk / "data")).size_bytes, "a part of the reserve")
        (disk / "other" / "more").write_bytes(bytes(shutil.disk_usage(disk).free - 120_000))
        poll(commit, bool, "a refused commit", pause_s=0.05)
        shutil.rmtree(disk / "other")
        poll(commit, lambda code: not code, "a commit", SOON_S)
    assert broker.clean


def test_the_logs_that_a_reserve_is_for_are_counted(disk):
    with ThreadedBroker(disk) as broker, Wire(broker.port) as wire:
        wire.make_topic("t", 20)
        wait_for_reserve(disk, logs=20)


def test_a_second_broker_leaves_the_reserve_of_a_running_one(disk):
    with ThreadedBroker(disk / "data"):
        wait_for_reserve(disk / "data")
        fill(disk / "other")
        with pytest.raises(StartError, match="in use"):
            ThreadedBroker(disk / "data")
        assert reserve.measure(str(disk / "data")).size_bytes > 500_000
        shutil.rmtree(disk / "other")


def test_a_directory_with_only_a_reserve_is_empty_and_zero_removes_it(disk):
    reserve.resize(str(disk), Room(4096, 3))
    with ThreadedBroker(disk, "log.dir.reserved.bytes=0"):
        wait_until(lambda: not list(disk.glob(".barnabas-reserve*")), "no reserve")


@pytest.mark.parametrize("has_fallocate", [True, False])
def test_a_reserve_holds_real_blocks_and_only_its_own_files_are_deleted(disk, monkeypatch, has_fallocate):
    if not has_fallocate:
        monkeypatch.delattr(os, "posix_fallocate")
    others = {".barnabas-reserve.notes", ".barnabas-reserve-1", "17"}
    for name in others:
        (disk / name).touch()
    with (disk / reserve.FILE_NAME).open("wb") as sparse:
        sparse.truncate(3 << 20)
    assert reserve.measure(str(disk)) == Room()
    free = shutil.disk_usage(disk).free
    for room in Room(2 << 20, 5), Room(4 << 20, 7), Room(1 << 20, 2), Room():
        reserve.resize(str(disk), room)
        assert reserve.measure(str(disk)) == room
        assert free - shutil.disk_usage(disk).free == room.size_bytes
    assert {path.name for path in disk.iterdir()} == others


def test_a_partition_does_not_move_or_go_to_a_full_directory(tmp_path):
    full, roomy = tmp_path / "full", tmp_path / "roomy"
    full.mkdir()
    with small_file_system(full):
        with ThreadedBroker(f"{roomy},{full}/data"):
            wait_for_reserve(full / "data")
        fill(full / "other")
        with ThreadedBroker(f"{roomy},{full}/data") as broker, Wire(broker.port) as wire:
            wire.make_topic("t", 4)
            assert len(list(roomy.glob("t-*"))) == 4
            topic = m.AlterReplicaLogDirsRequestAlterReplicaLogDirTopic(name="t", partitions=[0])
            target = m.AlterReplicaLogDirsRequestAlterReplicaLogDir(path=f"{full}/data", topics=[topic])
            response = wire.ask(m.AlterReplicaLogDirsRequest(dirs=[target]), 2)
            assert response.results[0].partitions[0].error_code == FULL
            assert wire.produce_values("t", [b"v"]) == 0


def test_two_directories_with_reserves_start_again_and_doctor_finds_nothing(disk):
    for _ in range(2):
        with ThreadedBroker(f"{disk}/a,{disk}/b"):
            wait_for_reserve(disk / "a")
            wait_for_reserve(disk / "b")
    reserve.mark_full(str(disk / "b"), is_full=True)
    result = CliRunner().invoke(root, ["doctor", f"{disk}/a", f"{disk}/b"])
    assert result.exit_code == 0, result.output
    assert ".barnabas-" not in result.output


def test_a_short_run_on_a_roomy_volume_makes_no_reserve(disk, monkeypatch):
    monkeypatch.setattr(reserve, "volume_room", lambda _: (Room(1 << 40, 1 << 30),) * 2)
    monkeypatch.setattr(disk_space, "_CHECK_MS", 600_000)
    with ThreadedBroker(disk / "data") as broker:
        broker.create("t")
    assert reserve.measure(str(disk / "data")) == Room()


@pytest.mark.slow
def test_apache_kafka_starts_beside_a_reserve(tmp_path):
    with Cluster(tmp_path, [BARNABAS]) as cluster:
        node = cluster.brokers[1]
        cluster.create_topic("t", [[1]])
        with Wire(node.port) as wire:
            wait_until_served(wire, "t")
        wait_for_reserve(node.data_dir)
        node.stop()
        reserve.mark_full(str(node.data_dir), is_full=True)
        node.kind = KAFKA
        node.start()
        with Wire(node.port) as wire:
            wait_until_served(wire, "t")
            assert wire.end_offset("t") == 2


PARTITIONS = 200


@pytest.mark.slow
@pytest.mark.parametrize("is_clustered", [False, True], ids=["standalone", "cluster"])
@pytest.mark.parametrize(
    ("ending", "resource", "remedy", "file_system"),
    [
        ("stop", "bytes", "delete", "ext4"),
        ("kill", "bytes", "retention", "ext4"),
        ("kill", "inodes", "retention", "ext4"),
        ("itself", "bytes", "delete", "tmpfs"),
        ("itself", "bytes", "retention", "tmpfs"),
    ],
)
def test_a_broker_with_many_partitions_is_rescued_twice(
    tmp_path, is_clustered, ending, resource, remedy, file_system
):
    disk = tmp_path / "disk"
    disk.mkdir()
    data = disk / "data"
    with ExitStack() as stack:
        is_ext4 = file_system == "ext4"
        stack.enter_context(small_ext4(disk, 96, 6000) if is_ext4 else small_file_system(disk, "size=96m"))
        cluster = Cluster(tmp_path, [BARNABAS] * 2)
        node = cluster.brokers[1]
        node.properties["log.dirs"] = str(data)
        if is_clustered:
            stack.enter_context(cluster)
        else:
            node.properties = {"log.dirs": str(data), "listeners": f"PLAINTEXT://{node.bootstrap}"}
            node.properties["process.roles"] = "broker,controller"
            stack.push(cluster)
            node.start()
        node.properties["auto.create.topics.enable"] = "false"
        create(node, "kept", PARTITIONS)
        for attempt in range(2):
            topic = f"large-{attempt}"
            create(node, topic, 1, segment_bytes="1048576", retention_ms="-1", segment_ms="1")
            with Wire(node.port) as wire:
                for partition in range(PARTITIONS):
                    sequence = {"producer_id": 7 + attempt, "producer_epoch": 0, "base_sequence": 0}
                    records = batch(5000, **sequence)
                    wait_until(lambda: not wire.produce("kept", records, partition).error_code, "kept")  # noqa: B023
                wait_until_served(wire, topic)
                began_ms = time.time_ns() // 10**6 - 50_000
                for number in range(450):  # each in a segment of its own
                    wire.append(topic, build_batch([bytes(40_000)], timestamp=began_ms + 9 * number))
                ends = [wire.end_offset("kept", partition) for partition in range(PARTITIONS)]
            wait_for_reserve(data, PARTITIONS)
            if resource == "inodes":
                wait_until(lambda: reserve.measure(str(data)).inodes > 5 * PARTITIONS, "the inodes")
            if ending == "itself":
                produce_until_refused(node.port, topic, 500_000)
            node.stop() if ending == "stop" else node.kill()
            if ending != "itself":
                fill(disk / "other", resource)

            with producers_retrying(node.port, topic):
                node.start()
                with Wire(node.port) as wire:
                    poll(lambda: wire.produce("kept", batch(10)).error_code, FULL.__eq__, "full")
                    assert [wire.end_offset("kept", partition) for partition in range(PARTITIONS)] == ends
                    for _ in range(200):
                        assert wire.produce(topic, batch(500_000)).error_code == FULL
            with Wire(node.port) as wire:
                if remedy == "delete":
                    wire.delete_topic(topic)
                else:
                    alter(node.port, topic, retention_ms="1")
                wait_until_served(wire, "kept")
            wait_until(lambda: shutil.disk_usage(disk).free > 15_000_000, "the space", SOON_S)
            shutil.rmtree(disk / "other", ignore_errors=True)
        node.stop()


def create(node, name, partitions, **changes):
    assert node.ask(topic_request(name, [[1]] * partitions, **changes)).topics[0].error_code == 0


@pytest.mark.slow
def test_a_follower_on_a_full_disk_stays_up_and_catches_up_once_there_is_room(tmp_path):
    disk = tmp_path / "disk"
    disk.mkdir()
    cluster = Cluster(tmp_path, [BARNABAS] * 2)
    leader, follower = cluster.brokers.values()
    follower.data_dir = disk / "data"
    follower.properties["log.dirs"] = str(follower.data_dir)
    with small_file_system(disk, "size=32m"), cluster:
        cluster.create_topic("t", [[1, 2]], segment_bytes="1048576", retention_ms="-1")
        wait_for_reserve(disk / "data")
        with Wire(leader.port) as wire:
            for _ in range(100):
                wire.append("t", batch(500_000))
        assert "directories have failed" in follower.refusal()
        follower.start()
        wait_until(lambda: "cannot be replicated" in follower.log_tail(), "a refused fetch")
        assert follower.process.poll() is None
        assert cluster.partitions("t")[0].isr_nodes == [1]

        alter(leader.port, "t", retention_bytes="4000000")
        leader.properties["log.initial.task.delay.ms"] = "0"
        leader.stop()
        leader.start()
        cluster.wait_in_sync("t")
        assert follower.log_bytes("t", 0).endswith(leader.log_bytes("t", 0))


@pytest.mark.slow
@pytest.mark.parametrize("controller", [BARNABAS, KAFKA])
def test_a_leader_on_a_full_disk_hands_over_and_returns_once_there_is_room(tmp_path, controller):
    disk = tmp_path / "disk"
    disk.mkdir()
    cluster = Cluster(tmp_path, [BARNABAS] * 2, [controller])
    full, other = cluster.brokers.values()
    full.properties["log.dirs"] = str(disk / "data")
    with small_file_system(disk, "size=32m"), cluster:
        cluster.create_topic("t", [[1, 2]])
        wait_for_reserve(disk / "data")
        other.stop()
        full.stop()
        fill(disk / "other")
        full.start()
        with Wire(full.port) as wire:
            poll(lambda: wire.produce("t", batch(10)).error_code, FULL.__eq__, "the only leader")
        other.start()
        with Wire(other.port) as wire:
            wait_until_served(wire, "t")
        full.stop()
        full.start()
        shutil.rmtree(disk / "other")
        cluster.wait_in_sync("t")
        other.stop()
        with Wire(full.port) as wire:
            wait_until_served(wire, "t")
            assert wire.end_offset("t") == 2


@pytest.mark.slow
def test_a_lower_retention_rescues_a_cluster_whose_disks_are_all_full(tmp_path):
    cluster = Cluster(tmp_path, overrides={"min.insync.replicas": "2"})
    with ExitStack() as stack:
        for node in cluster.brokers.values():
            node.data_dir.mkdir()
            stack.enter_context(small_file_system(node.data_dir, "size=32m"))
        stack.enter_context(cluster)
        cluster.create_topic("t", segment_bytes="1048576", retention_ms="-1")
        for node in cluster.brokers.values():
            wait_for_reserve(node.data_dir)
        with Wire(cluster.leader("t").port) as wire:
            for _ in range(40):
                wire.append("t", batch(500_000))
        for node in cluster.brokers.values():
            checkpoint = node.data_dir / "replication-offset-checkpoint"
            wait_until(lambda: checkpoint.exists() and "t 0 40" in checkpoint.read_text(), "a checkpoint")  # noqa: B023
        for node in cluster.brokers.values():
            node.kill()
        for node in cluster.brokers.values():
            with suppress(OSError):
                (node.data_dir / "other").write_bytes(bytes(32 << 20))
        start_together(cluster.brokers.values())
        cluster.leader("t")
        alter(cluster.brokers[1].port, "t", retention_bytes="2000000")

        def produce():
            with Wire(cluster.leader("t").port) as wire:
                return wire.produce("t", batch(10))

        assert poll(produce, lambda one: not one.error_code, "a record").base_offset >= 40
        cluster.wait_in_sync("t")


@pytest.mark.slow
def test_an_idempotent_producer_loses_and_repeats_nothing_while_the_broker_is_rescued(tmp_path):
    with small_file_system(tmp_path, "size=32m"), socket.socket() as holder:
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{holder.getsockname()[1]}"
        settings, reports = (tmp_path / "data", f"listeners=PLAINTEXT://{address}"), []
        with ThreadedBroker(*settings) as broker, Wire(broker.port) as wire:
            wire.make_topic("t")
            wire.make_topic("large", cleanup_policy="compact")
            wait_for_reserve(tmp_path / "data")
            for _ in range(40):
                wire.append("large", batch(500_000))
            producer = Producer({"bootstrap.servers": address, "enable.idempotence": True, "log_level": 0})
            for _ in range(2000):
                producer.produce("t", bytes(10_000), on_delivery=lambda *report: reports.append(report))
            assert broker.wait() is False
        with ThreadedBroker(*settings) as broker, Wire(broker.port) as wire:
            assert producer.flush(3)
            wire.delete_topic("large")
            assert not producer.flush(60)
            assert [error for error, _ in reports] == [None] * 2000
            assert wire.end_offset("t") == 2000
