"""With real processes: the broker puts back only what it can prove, and otherwise at most hands over."""

import re
import subprocess
import sys
import time
from random import Random

import pytest

from barnabas.protocol import messages as m
from barnabas.protocol.checksum import crc32c
from barnabas.protocol.record_batch import iter_batches
from harness.batches import build_batch
from harness.broker import BarnabasBroker
from harness.cluster import KAFKA, Cluster, eventually
from harness.waiting import wait_until
from harness.wire import Wire
from tests.cluster import requests
from tests.damage.faults import SCRUB
from tests.damage.operator import advice
from tests.damage.world import consumed

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

SMALL = {"internal_segment_bytes": "2000"}
COMPACTED = SMALL | {
    "cleanup_policy": "compact",
    "min_cleanable_dirty_ratio": "0",
    "index_interval_bytes": "0",
}
OFFSETS = "__consumer_offsets"


def doctor(data, mode):
    command = [sys.executable, "-m", "barnabas", "doctor", data, "--repair", mode]
    return subprocess.run(command, capture_output=True, check=False).returncode


def segments(node, topic="t"):
    return sorted(node.data_dir.glob(f"{topic}-0/*.log"))


def blank(segment, number, size=512):
    """Zero a sector that begins with a batch."""
    position, _ = list(iter_batches(segment.read_bytes()))[number]
    with segment.open("r+b") as file:
        file.seek(position)
        file.write(bytes(min(size, segment.stat().st_size - position)))


def succeeds(cluster, topic, request):
    """Send a request to a topic's leader until it succeeds."""

    def attempt():
        result = requests.result(cluster.leader(topic).ask(request))
        return not result.error_code and result

    return eventually(attempt, "a response without an error", 60)


def write(cluster, topic_id, value, transactional_id=None, **fields):
    batch = build_batch([value], **fields)
    succeeds(
        cluster,
        "t",
        requests.produce(topic_id, 0, batch, timeout_ms=30_000, transactional_id=transactional_id),
    )


def served(node, topic_id, end, **fields):
    """Return the values that a consumer gets from one replica, if it seeks past each error."""
    found = {}
    for start in range(end):
        records, _ = consumed(requests.result(node.ask(requests.fetch(topic_id, 0, start, **fields))))
        found |= {offset: value for offset, _, value in records}
    return found


def logged(node, words):
    eventually(lambda: re.search(words, node.log_path.read_text()), f"`{words}` in the log", 60)


def fill_compacted(cluster):
    """Write 120 records, of which compaction keeps every other one. Return the topic id."""
    topic_id = cluster.create_topic("t", **COMPACTED)
    for number in range(120):
        write(cluster, topic_id, b"%03d" % number, key=b"hot" if number % 2 else b"%d" % number)
    write(cluster, topic_id, bytes(1900), key=b"hot")
    write(cluster, topic_id, bytes(1900), key=b"hot")
    for node in cluster.live:
        eventually(lambda: node.log_bytes("t", 0).count(b"hot") <= 2, "compaction")  # noqa: B023
    return topic_id


def without_cleaner(cluster):
    """Restart each broker, so that its files stay as they are."""
    for node in cluster.live:
        node.stop()
        node.properties["log.cleaner.enable"] = "false"
        node.start()
        cluster.wait_in_sync("t")


def test_records_that_doctor_has_discarded_replace_no_later_ones(tmp_path):
    data, segment = tmp_path / "data", tmp_path / f"data/t-0/{0:020d}.log"
    with BarnabasBroker(tmp_path / "1", data_dir=data) as broker, Wire(broker.port) as wire:
        wire.make_topic("t")
        for number in range(40):
            wire.append("t", build_batch([b"old %02d" % number]))
    blank(segment, 10, 30)
    assert doctor(data, "truncate") == 0
    with BarnabasBroker(tmp_path / "2", data_dir=data, overrides=SCRUB) as broker, Wire(broker.port) as wire:
        for number in range(10, 40):
            wire.append("t", build_batch([b"new %02d" % number]))
        epochs = [header.partition_leader_epoch for _, header in iter_batches(segment.read_bytes())]
        blank(segment, 20)
        wait_until(lambda: re.search("is (not )?repaired", broker.log_path.read_text()), "the repair")
        assert b"old 20" not in bytes(wire.fetch("t", 20).records or b"")
    assert (doctor(data, "lossless"), b"old 20" in segment.read_bytes()) == (1, False)
    assert epochs[10] > epochs[9]


def test_a_blank_page_that_passes_for_a_flipped_bit_is_taken_from_a_replica(tmp_path):
    chance, before = Random(0), b"\1" + bytes(1000)
    page = chance.randbytes(4092)
    # Blanking this page changes the CRC exactly as a flip of the bit 1,001 bytes before it would.
    page += (crc32c(before + page, 0) ^ crc32c(bytes(len(before + page)), 0)).to_bytes(4, "little")
    with Cluster(tmp_path) as cluster:
        node, topic_id = cluster.brokers[1], cluster.create_topic("t")
        write(cluster, topic_id, chance.randbytes(500_000) + page + chance.randbytes(495_000))
        node.stop()
        sound = (segment := segments(node)[0]).read_bytes()
        segment.write_bytes(sound.replace(page, bytes(4096)))
        segment.with_suffix(".index").unlink()
        node.start()
        cluster.wait_in_sync("t")
        assert segment.read_bytes() == sound


def test_segments_that_are_fetched_again_keep_their_aborted_records_hidden(tmp_path):
    with Cluster(tmp_path) as cluster:
        node, topic_id = cluster.brokers[2], cluster.create_topic("t", **SMALL)
        eventually(lambda: not requests.result(node.ask(requests.find_coordinator("x", 1))).error_code, "it")
        coordinator = cluster.brokers[requests.result(node.ask(requests.find_coordinator("x", 1))).node_id]
        init = m.InitProducerIdRequest(transactional_id="x", transaction_timeout_ms=600_000)
        found = eventually(lambda: not (one := coordinator.ask(init)).error_code and one, "a producer id")
        producer = {"producer_id": found.producer_id, "producer_epoch": found.producer_epoch}
        write(cluster, topic_id, b"plain")
        for sequence in range(40):
            write(
                cluster, topic_id, b"aborted", "x", base_sequence=sequence, is_transactional=True, **producer
            )
        assert not coordinator.ask(
            m.EndTxnRequest(transactional_id="x", committed=False, **producer)
        ).error_code
        write(cluster, topic_id, b"plain")
        eventually(lambda: len(served(node, topic_id, 43, isolation_level=1)) == 2, "the marker")
        node.kill()
        *closed, _ = segments(node)
        for path in node.data_dir.glob("t-0/0*"):
            if path.suffix in (".snapshot", ".batches") or path.with_suffix(".log") in closed:
                path.unlink()
        node.start()
        eventually(lambda: len(served(node, topic_id, 43)) == 42, "the segments")
        assert set(served(node, topic_id, 43, isolation_level=1).values()) == {b"plain"}


def test_the_only_replica_with_the_first_segments_keeps_them_and_its_leadership(tmp_path):
    with Cluster(tmp_path, overrides=SCRUB) as cluster:
        topic_id = fill_compacted(cluster)
        without_cleaner(cluster)
        complete = cluster.brokers[1]
        for node in (cluster.brokers[2], cluster.brokers[3]):
            node.stop()
            for path in node.data_dir.glob(f"t-0/{0:020d}.*"):
                path.unlink()
            node.start()
            cluster.wait_in_sync("t")
        before = served(complete, topic_id, 122)
        blank(segments(complete)[1], 1, 100)
        logged(complete, "is not repaired")
        time.sleep(10)  # for a handover or a copy that must not come
        assert cluster.leader("t") is complete
        assert len(before.keys() - served(complete, topic_id, 122).keys()) == 2


def test_a_damaged_follower_of_a_damaged_leader_keeps_its_log_and_stays_in_sync(tmp_path):
    with Cluster(tmp_path, overrides=SCRUB) as cluster:
        topic_id = fill_compacted(cluster)
        without_cleaner(cluster)
        leader = cluster.leader("t")
        follower, intact = (node for node in cluster.live if node is not leader)
        blank(segments(follower)[0], 5, 100), blank(segments(leader)[0], 2, 100)
        before = follower.log_bytes("t", 0)
        logged(follower, "is not repaired")
        eventually(lambda: cluster.leader("t") is intact, "the intact replica to lead", 60)
        cluster.wait_in_sync("t")
        time.sleep(10)  # for a copy or another election that must not come
        assert cluster.leader("t") is intact
        assert (follower.log_bytes("t", 0), len(cluster.partitions("t")[0].isr_nodes)) == (before, 3)
        write(cluster, topic_id, b"later", key=b"later")


def test_a_coordinator_hands_over_although_a_broker_is_down(tmp_path):
    overrides = {
        "offsets.topic.num.partitions": "1",
        "min.insync.replicas": "2",
        "log.cleaner.backoff.ms": "300",
    }
    with Cluster(tmp_path, overrides=overrides | {"log.initial.task.delay.ms": "0"}) as cluster:
        topic_id = cluster.create_topic("t")
        eventually(
            lambda: not requests.result(cluster.live[0].ask(requests.find_coordinator("g"))).error_code, "it"
        )
        for name, value in (("internal.segment.bytes", "2000"), ("min.cleanable.dirty.ratio", "0")):
            succeeds(cluster, "t", requests.set_config(2, OFFSETS, name, value))
        for number in range(100):
            succeeds(
                cluster, OFFSETS, requests.commit(topic_id, "hot" if number % 2 else f"g{number}", number)
            )
        first, second, _ = map(cluster.brokers.get, cluster.partitions(OFFSETS)[0].replica_nodes)
        for node in cluster.live:
            eventually(lambda: b"hot" not in segments(node, OFFSETS)[0].read_bytes(), "compaction")  # noqa: B023
        blank(segments(second, OFFSETS)[0], 2)
        first.stop()
        assert (
            succeeds(cluster, OFFSETS, requests.offsets_of("g4")).topics[0].partitions[0].committed_offset
            == 4
        )
        succeeds(cluster, OFFSETS, requests.commit(topic_id, "g4", 5))


def test_a_closed_segment_that_is_removed_under_a_running_replica_is_restored(tmp_path):
    with Cluster(tmp_path, overrides=SCRUB) as cluster:
        node, topic_id = cluster.brokers[2], cluster.create_topic("t", **SMALL)
        for number in range(100):
            write(cluster, topic_id, b"%03d" % number)
        segments(node)[1].unlink()
        eventually(lambda: node.log_bytes("t", 0) == cluster.brokers[1].log_bytes("t", 0), "the repair", 60)
        eventually(lambda: len(served(node, topic_id, 100)) == 100, "the replica to serve it")
        cluster.wait_in_sync("t")
        assert node.log_path.read_text().count("is repaired from") == 1


def test_a_standalone_broker_loses_nothing_to_a_job_that_removes_its_log_files(tmp_path):
    data = tmp_path / "data"
    with BarnabasBroker(tmp_path / "1", data_dir=data) as broker, Wire(broker.port) as wire:
        wire.make_topic("t")
        for _ in range(20):
            wire.append("t", build_batch([bytes(500_000)]))
        for path in data.glob("t-0/0*"):
            path.unlink()
        wait_until(lambda: "is written back" in broker.log_path.read_text(), "the copy")
        wire.append("t", build_batch([b"afterwards"]))
        for path in data.glob("*/*.log"):
            path.unlink()
    subprocess.run([sys.executable, "-m", "barnabas", "doctor", data], check=True)
    with BarnabasBroker(tmp_path / "2", data_dir=data) as broker, Wire(broker.port) as wire:
        assert b"afterwards" in bytes(wire.fetch("t", 20).records)


def follow(node, exit_status):
    """Run the command of a broker's last message about t-0, as it stands."""
    command = eventually(lambda: advice(node.log_path.read_text(), "t-0"), "a command", 60)
    node.process.terminate()
    assert node.process.wait(60) == exit_status
    node.kill()
    subprocess.run([sys.executable, "-m", *command], capture_output=True, check=True)
    node.start()


@pytest.mark.interop
@pytest.mark.java
def test_the_only_eligible_replica_gives_up_its_last_sector_and_no_more(tmp_path):
    with Cluster(tmp_path, controllers=[KAFKA], overrides={"min.insync.replicas": "1"}) as cluster:
        (node, behind, _), topic_id = cluster.live, cluster.create_topic("t", [(1, 2)])
        for number in range(100):
            if number == 10:
                behind.stop()
            write(cluster, topic_id, b"%03d" % number)
        node.stop()
        blank(segments(node)[0], 95)
        node.start(), behind.start()
        logged(node, "broker 2 has none of them; stop")
        command = [sys.executable, "-m", "barnabas", "cluster", "recover", "-b", cluster.bootstrap]
        listing = subprocess.run([*command, "--without", "1"], capture_output=True, text=True, check=True)
        assert re.search("10 +unknown +unknown +kept", listing.stdout), listing.stdout
        follow(node, exit_status=1)  # with an offline log, the shutdown is unclean
        eventually(lambda: len(served(behind, topic_id, 1)) == 95, "the intact records", 60)
        cluster.wait_in_sync("t")


@pytest.mark.interop
@pytest.mark.java
def test_an_unclean_election_prefers_a_replica_that_has_handed_over_to_one_out_of_sync(tmp_path):
    overrides = SCRUB | {"min.insync.replicas": "1", "unclean.leader.election.enable": "true"}
    with Cluster(tmp_path, controllers=[KAFKA], overrides=overrides) as cluster:
        topic_id, (damaged, heir, behind) = fill_compacted(cluster), cluster.live
        without_cleaner(cluster)
        blank(segments(damaged)[0], 2, 100)
        eventually(lambda: cluster.leader("t") is heir, "the handover", 60)
        cluster.wait_in_sync("t")
        behind.stop()
        for number in range(40):
            write(cluster, topic_id, b"later" + bytes(200), key=b"new %d" % number)
        succeeds(cluster, "t", requests.set_config(2, "t", "leader.replication.throttled.replicas", "*"))
        succeeds(cluster, "t", requests.set_config(4, "2", "leader.replication.throttled.rate", "0"))
        behind.start()
        heir.kill()
        eventually(lambda: behind.log_bytes("t", 0).count(b"later") == 40, "the records", 60)


@pytest.mark.interop
@pytest.mark.java
def test_a_segment_that_is_removed_on_every_machine_stops_no_broker(tmp_path):
    with Cluster(tmp_path, controllers=[KAFKA]) as cluster:
        topic_id, nodes = cluster.create_topic("t", retention_ms="-1", **SMALL), cluster.live
        for number in range(100):
            write(cluster, topic_id, b"%03d" % number)
        without_cleaner(cluster)
        first, end = (int(one.stem) for one in segments(nodes[0])[1:3])
        for node in nodes:
            segments(node)[1].unlink()
        served(nodes[0], topic_id, first + 1)
        for node in nodes:
            logged(node, "drop-batches")
        write(cluster, topic_id, b"later")
        for node in nodes:
            follow(node, exit_status=0)
            cluster.wait_in_sync("t")
        rest = {*range(first), *range(end, 101)}
        eventually(lambda: all(set(served(one, topic_id, 101)) == rest for one in nodes), "the rest", 60)
