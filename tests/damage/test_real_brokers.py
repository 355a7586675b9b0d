"""Repair and false alarms with real processes: beside Apache Kafka, with tiers, at size, across releases."""

import os
import re
import subprocess
import sys
import threading
from contextlib import closing
from random import Random

import pytest

from barnabas.cluster.range_inquiry import list_offset_request
from barnabas.protocol.record_batch import iter_batches
from harness.batches import build_batch
from harness.broker import BarnabasBroker
from harness.cluster import BARNABAS, KAFKA, Cluster, eventually
from harness.kafka import ApacheKafka
from harness.releases import PREVIOUS_RELEASE, release_program
from harness.waiting import wait_until
from harness.wire import Wire
from tests.cluster import requests
from tests.cluster.stage import values_of
from tests.damage.faults import SCRUB

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1500)]

MIB = 1 << 20


def produce(node, topic_id, batch):
    return requests.result(node.ask(requests.produce(topic_id, 0, batch, timeout_ms=30_000))).error_code


def overwrite_batch(segment, number, at=100, content=b"corrupt"):
    with segment.open("r+b") as file:
        position = 0
        for _ in range(number):
            file.seek(position + 8)
            position += 12 + int.from_bytes(file.read(4))
        file.seek(position + at)
        file.write(content)


def wait_for_repairs(node, count):
    eventually(lambda: node.log_path.read_text().count("is repaired from broker") >= count, "the repair")


@pytest.mark.interop
@pytest.mark.java
def test_r26_apache_kafka_supplies_ranges_as_leader_and_as_follower(tmp_path):
    with Cluster(tmp_path, [BARNABAS, KAFKA], [KAFKA], overrides=SCRUB) as cluster:
        ours, chance = cluster.brokers[1], Random(0)
        compact = {"cleanup_policy": "compact", "min_cleanable_dirty_ratio": "0"}
        topics = {"leads": ((1, 2), {}), "follows": ((2, 1), {}), "compacted": ((2, 1), compact)}
        for count, (name, (replicas, configs)) in enumerate(topics.items(), 1):
            topic_id = cluster.create_topic(name, [replicas], segment_bytes=str(MIB), **configs)
            for number in range(40):
                batch = build_batch([chance.randbytes(100_000)], key=b"hot" if number % 2 else b"%d" % number)
                eventually(lambda: not produce(cluster.leader(name), topic_id, batch), "a write")  # noqa: B023
            first = ours.data_dir / f"{name}-0/{0:020d}.log"
            for node in cluster.live if configs else ():
                eventually(lambda: node.log_bytes(name, 0).count(b"hot") < 7, "compaction")  # noqa: B023
            sound = first.read_bytes()[:300_000]
            overwrite_batch(first, 1)
            wait_for_repairs(ours, count)
            assert first.read_bytes()[:300_000] == sound

        ours.stop()
        sorted(ours.data_dir.glob("follows-0/*.log"))[1].unlink()
        ours.start()
        cluster.wait_in_sync("follows")
        assert ours.log_bytes("follows", 0) == cluster.brokers[2].log_bytes("follows", 0)


def test_r26_a_range_that_the_other_replica_has_only_in_tiered_storage_is_repaired(tmp_path):
    (tmp_path / "store").mkdir()
    tiers = {
        "remote.log.storage.system.enable": "true",
        "remote.log.storage.url": (tmp_path / "store").as_uri(),
        "remote.log.manager.task.interval.ms": "200",
    }
    cluster = Cluster(tmp_path, [BARNABAS] * 2, overrides=SCRUB | tiers)
    cluster.brokers[1].properties["log.local.retention.bytes"] = "1"
    with cluster:
        leader, follower = cluster.brokers.values()
        topic_id = cluster.create_topic("t", [(1, 2)], segment_bytes=str(MIB), remote_storage_enable="true")
        for _ in range(30):
            eventually(lambda: not produce(leader, topic_id, build_batch([os.urandom(100_000)])), "a write")
        first = f"t-0/{0:020d}.log"
        eventually(lambda: not (leader.data_dir / first).exists(), "the upload")
        sound = (follower.data_dir / first).read_bytes()
        overwrite_batch(follower.data_dir / first, 3)
        wait_for_repairs(follower, 1)
        assert (follower.data_dir / first).read_bytes() == sound


def loopback_bytes(node):
    """Return the bytes that a broker's open TCP connections have received, as the kernel counts them."""
    listing = subprocess.run(["ss", "-tinpH"], capture_output=True, text=True, check=True).stdout
    sockets = re.findall(r"(\S+)\s+\S+\s+users:\(\(\S+,pid=(\d+),.*\n.*?bytes_received:(\d+)", listing)
    return sum(int(count) for _, pid, count in sockets if int(pid) == node.pid)


@pytest.mark.parametrize("victim", [1, 2], ids=["leader", "follower"])
def test_r26_one_batch_of_a_gigabyte_costs_one_batch_and_no_write(tmp_path, victim, record_property):
    overrides = SCRUB | {"min.insync.replicas": "3", "replica.lag.time.max.ms": "30000"}
    with Cluster(tmp_path, overrides=overrides | {"broker.session.timeout.ms": "30000"}) as cluster:
        leader, node, topic_id = cluster.brokers[1], cluster.brokers[victim], cluster.create_topic("t")
        large, errors, is_over = build_batch([os.urandom(1_000_000)]), [], threading.Event()
        eventually(lambda: not produce(leader, topic_id, large), "the first write")
        assert not any(produce(leader, topic_id, large) for _ in range(1000))

        def write():
            with closing(leader.connect()) as connection:
                while not is_over.wait(0.05):
                    request = requests.produce(topic_id, 0, build_batch([b"x"]), timeout_ms=30_000)
                    errors.append(requests.result(connection.request(request.api_key, request)).error_code)

        writer = threading.Thread(target=write)
        before = loopback_bytes(node)
        writer.start()
        try:
            overwrite_batch(node.data_dir / f"t-0/{0:020d}.log", 500)
            wait_for_repairs(node, 1)
            moved = loopback_bytes(node) - before
        finally:
            is_over.set()
            writer.join()
        record_property("moved", moved)
        print(f"{moved} bytes received, {len(errors)} writes")
        assert (len(large) <= moved < 2_000_000, set(errors)) == (True, {0}), moved
        assert [path.stat().st_size for path in node.data_dir.glob("t-0/*.quarantine")] == [len(large)]


@pytest.mark.interop
@pytest.mark.java
@pytest.mark.parametrize("seed", [0, 1])
def test_runs_of_apache_kafka_and_of_earlier_releases_raise_no_alarm(tmp_path, seed):
    chance, data, written = Random(seed), tmp_path / "data", {"expiring": [], "table": []}
    others = [KAFKA, "feb5ee0e", KAFKA, "aee2a7b4"]
    chance.shuffle(others)
    others += ["b98008d3", "4ddc44d9", "13dea403", "36c4382e", "464e570d", "00d2e60e", "28bbe3d8", "3f1bd813"]
    others += ["ad984356", PREVIOUS_RELEASE]
    settings = SCRUB | {"log.segment.delete.delay.ms": "0"}
    for number, program in enumerate([None, *(one for other in others for one in (other, None))]):
        folder = tmp_path / str(number)
        if program == KAFKA:
            # Without a delay, it deletes segments that it is still sending.
            broker = ApacheKafka(
                folder, data_dir=data, overrides=SCRUB | {"log.segment.delete.delay.ms": "2000"}
            )
        else:
            command = program and release_program(program, tmp_path)
            own = {"fetch.verify.crc": "true"} | settings
            broker = BarnabasBroker(folder, data_dir=data, overrides=own, program=command)
        with broker, Wire(broker.port) as wire:
            if not number:
                wire.make_topic("expiring", **{"segment.bytes": str(MIB), "retention.bytes": str(2 * MIB)})
                wire.make_topic("table", **{"segment.bytes": str(MIB), "min.cleanable.dirty.ratio": "0"})
            policy = chance.choice(["compact", "delete"]) if number else "compact"
            wire.ask(requests.set_config(2, "table", "cleanup.policy", policy), 1)
            for topic, values in written.items():
                wait_until(lambda: not wire.fetch(topic, len(values)).error_code, "a leader")  # noqa: B023
                for _ in range(25):
                    values.append(chance.randbytes(100_000))
                    wire.append(topic, build_batch(values[-1:], key=b"%d" % chance.randrange(5)))
            wait_until(lambda: wire.fetch("expiring", len(written["expiring"]) - 35).error_code, "retention")
            if program in ("feb5ee0e", "aee2a7b4"):  # these serve a gap only while its topic is compacted
                wire.ask(requests.set_config(2, "table", "cleanup.policy", "compact"), 1)
            offset = 0
            while records := wire.fetch("table", offset).records:
                headers = [header for _, header in iter_batches(records, allow_partial_tail=True)]
                assert values_of(records) == [
                    written["table"][one.base_offset] for one in headers if one.records_count
                ]
                offset = headers[-1].next_offset
            assert offset == len(written["table"])
            wire.ask(requests.set_config(2, "table", "cleanup.policy", policy), 1)
            if chance.random() < 0.7:
                broker.kill()
        if program is None:
            assert not re.findall(
                r".*(?:corrupt|cannot be opened|is repaired|not fit).*", broker.log_path.read_text()
            )
    done = subprocess.run(
        [sys.executable, "-m", "barnabas", "doctor", data], capture_output=True, text=True, check=False
    )
    assert not re.search("^(damage|start) ", done.stdout, re.MULTILINE), done.stdout


def test_r26_no_command_gives_up_a_range_that_the_remote_tier_has(tmp_path):
    (tmp_path / "store").mkdir()
    tiers = {
        "remote.log.storage.system.enable": "true",
        "remote.log.storage.url": (tmp_path / "store").as_uri(),
        "remote.log.manager.task.interval.ms": "200",
    }
    data, values = tmp_path / "data", [os.urandom(100_000) for _ in range(15)]
    with (
        BarnabasBroker(tmp_path / "1", data_dir=data, overrides=SCRUB | tiers) as broker,
        Wire(broker.port) as wire,
    ):
        wire.make_topic("t", **{"segment.bytes": str(MIB), "remote.storage.enable": "true"})
        for value in values:
            wire.append("t", build_batch([value]))
        last_tiered = list_offset_request(("t", 0), -5, -1, -1)
        wait_until(lambda: requests.result(wire.ask(last_tiered, 9)).offset == 9, "the upload")
        overwrite_batch(first := data / f"t-0/{0:020d}.log", 3)
        wait_until(lambda: "is not repaired" in broker.log_path.read_text(), "the message")
        assert "drop-batches" not in broker.log_path.read_text()
        wire.ask(requests.set_config(2, "t", "local.retention.bytes", "1"), 1)
        wait_until(lambda: not first.exists(), "local retention")
        wait_until(lambda: values_of(wire.fetch("t", 3).records)[:1] == values[3:4], "the remote copy")
        overwrite_batch(data / f"t-0/{10:020d}.log", 1)
        wait_until(lambda: "--offsets 11-11 --partition t-0`" in broker.log_path.read_text(), "the command")
