"""Idempotent producers get no duplicates when real brokers crash, truncate or hand over to Apache Kafka."""

import time
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest
from confluent_kafka import KafkaException, Producer

from barnabas.protocol import messages as m
from barnabas.protocol.record_batch import iter_batches
from harness.batches import build_batch
from harness.broker import BarnabasBroker
from harness.cluster import BARNABAS, KAFKA, Cluster, eventually
from harness.wire import ClosedError, Wire, produce_request
from tests.cluster.client_processes import JavaClients
from tests.cluster.history import CHECKED, PARTITIONS, TOPIC, History
from tests.cluster.librdkafka_logs import RefusalLog
from tests.cluster.workload import IMPATIENT_PRODUCER

pytestmark = [pytest.mark.extended, pytest.mark.timeout(600)]

VERSION = 9
PRODUCER = {"producer_id": 7, "producer_epoch": 0, "timestamp": time.time_ns() // 1_000_000}  # or it expires
BATCHES = [build_batch([bytes(1000)], base_sequence=n, **PRODUCER) for n in range(5)]
SNAPSHOT_PER_BATCH = {"internal_segment_bytes": "1500"}
"""Each batch rolls the segment, so a restart or truncation starts from a producer snapshot."""


def stored(node):
    """The base sequence of each batch in a node's log; -1 for those of other producers."""
    return [header.base_sequence for _, header in iter_batches(node.log_bytes(TOPIC, 0))]


def send(wire, batches):
    for batch in batches:
        wire.send(produce_request(TOPIC, batch), VERSION)


def assert_retries_succeed(cluster, leader, first=0):
    """Send the batches from `first` on; assert that each gets its own offset and is stored once."""
    cluster.wait_in_sync()
    eventually(lambda: cluster.leader(TOPIC) is leader, "the leader")
    with Wire(leader.port) as wire:
        eventually(lambda: wire.fetch(TOPIC, 0).error_code == 0, "the leader to serve")
        send(wire, BATCHES[first:])
        results = [wire.receive().responses[0].partition_responses[0] for _ in BATCHES[first:]]
    assert [(one.error_code, one.base_offset) for one in results] == [(0, n) for n in range(first, 5)]
    assert [sequence for sequence in stored(leader) if sequence != -1] == [*range(5)]


def test_retries_of_five_unacknowledged_batches_are_deduplicated_after_a_kill(tmp_path):
    with Cluster(tmp_path, [BARNABAS] * 2) as cluster:
        leader, follower = cluster.brokers.values()
        cluster.create_topic(TOPIC, [(1, 2)], min_insync_replicas="2", **SNAPSHOT_PER_BATCH)
        follower.kill()
        with ExitStack() as wires:
            for count, batch in enumerate(BATCHES, 1):  # a connection has only one stored and unacknowledged
                send(wires.enter_context(Wire(leader.port)), [batch])
                eventually(lambda n=count: len(stored(leader)) == n, "the append")
            cluster.wait_in_sync()  # so that it is the last leader; below min ISR nothing is acknowledged
            leader.kill()
        leader.start()
        follower.start()
        assert_retries_succeed(cluster, leader)


def test_retries_of_five_batches_are_deduplicated_by_a_replica_that_has_truncated(tmp_path):
    with Cluster(tmp_path, [BARNABAS] * 2) as cluster:
        first, second = cluster.brokers.values()
        cluster.create_topic(TOPIC, [(1, 2)], **SNAPSHOT_PER_BATCH)
        assert_retries_succeed(cluster, first)
        second.pause()
        with Wire(first.port) as wire:
            for _ in range(3):  # the follower's waiting fetch may take the first
                wire.ask(produce_request(TOPIC, build_batch([bytes(1000)]), acks=1), VERSION)
        first.kill()
        second.resume()
        assert cluster.leader(TOPIC) is second
        first.start()
        cluster.wait_in_sync()
        assert len(stored(first)) < 8, "nothing was truncated"
        cluster.live[0].ask(m.ElectLeadersRequest(topic_partitions=None))
        assert_retries_succeed(cluster, first)


@pytest.mark.interop
@pytest.mark.slow
def test_retries_of_unacknowledged_batches_are_deduplicated_by_a_restarted_kafka_follower(tmp_path):
    with Cluster(tmp_path, [BARNABAS, KAFKA, BARNABAS], [KAFKA]) as cluster:
        leader, kafka, slow = cluster.brokers.values()
        cluster.create_topic(TOPIC, **SNAPSHOT_PER_BATCH)
        with Wire(leader.port) as wire:
            wire.append(TOPIC, BATCHES[0])  # so all followers are fetching
            slow.kill()
            send(wire, BATCHES[1:])
            eventually(lambda: len(stored(leader)) > 1 and stored(kafka) == stored(leader), "replication")
            leader.kill()
            answered = 1
            with suppress(ClosedError, ConnectionError):
                while answered < 5 and not wire.receive().responses[0].partition_responses[0].error_code:
                    answered += 1
        assert answered < 5, "nothing is left to retry"
        cluster.wait_in_sync()
        kafka.stop()
        kafka.start()
        assert_retries_succeed(cluster, kafka, answered)


@pytest.mark.interop
@pytest.mark.slow
@pytest.mark.parametrize(
    ("first", "others"),
    [(KAFKA, KAFKA), (BARNABAS, KAFKA), (BARNABAS, BARNABAS)],
    ids=["kafka", "mixed", "ours"],
)
def test_after_a_restart_only_kafka_refuses_the_retry_of_a_timed_out_batch(tmp_path, first, others):
    """After a timeout any leader appends the connection's next batch, so two are unacknowledged."""
    patient = {"broker.session.timeout.ms": "15000", "replica.lag.time.max.ms": "30000"}
    with (
        Cluster(tmp_path, [first, others, others], [KAFKA], overrides=patient) as cluster,
        (tmp_path / "librdkafka.log").open("w", buffering=1) as file,
    ):
        leader, follower, slow = cluster.brokers.values()
        cluster.create_topic(TOPIC)
        log, errors = RefusalLog(set(), cluster.brokers, file), []
        config = {"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True, "debug": "eos,msg"}
        config |= {"logger": log, "on_delivery": lambda error, _: errors.append(error and error.name())}
        producer = Producer(config | IMPATIENT_PRODUCER)

        def poll_until(is_done, what):
            def poll():
                with suppress(KafkaException):
                    producer.poll(0)
                return is_done()

            eventually(poll, what)

        producer.produce(TOPIC, b"acknowledged")
        poll_until(lambda: errors, "the first delivery")
        slow.pause()
        for count in (2, 3):
            producer.produce(TOPIC, b"unacknowledged")
            poll_until(lambda n=count: len(stored(follower)) == n, "replication")
        poll_until(lambda: "Request timed out" in Path(file.name).read_text(), "the timeout")
        leader.kill()
        slow.kill()
        cluster.wait_in_sync()  # so that the follower is the last leader
        follower.kill()
        follower.start()
        poll_until(lambda: len(errors) > 1, "the retry")
        assert stored(follower) == [0, 1, 2]
        if others == KAFKA:
            assert errors[1] == "OUT_OF_ORDER_SEQUENCE_NUMBER"
            poll_until(lambda: log.forgotten, "the fatal error")
            assert log.forgotten.base_sequence == 1
        else:
            assert (errors[1], log.forgotten) == (None, None)


@pytest.mark.interop
def test_a_default_java_producer_writes_no_duplicates_across_kills(tmp_path, slow):
    with ExitStack() as stack:
        broker = stack.enter_context(BarnabasBroker(tmp_path))
        with Wire(broker.port) as wire:
            wire.make_topic(TOPIC, PARTITIONS, flush_messages="1")
        java = stack.enter_context(JavaClients(broker.bootstrap, [TOPIC], tmp_path / "java.log", pause_us=0))
        for kills_left in reversed(range(5 if slow else 3)):
            wanted = len(java.acknowledged) + 10_000
            eventually(lambda n=wanted: java.assert_running() or len(java.acknowledged) > n, "progress")
            if kills_left:
                broker.kill()
                broker.start()
        java.stop_producing()
    logs = {
        name: [b"".join(map(Path.read_bytes, sorted(broker.data_dir.glob("{}-{}/*.log".format(*name)))))]
        for name in CHECKED[:PARTITIONS]
    }
    assert History(acknowledged=java.acknowledged).check(logs, None) == java.acknowledged
    assert java.errors == []
