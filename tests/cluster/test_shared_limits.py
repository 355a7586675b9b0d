"""What the checker excuses and the manual does not guarantee: each experiment runs on Apache Kafka too."""

import shutil
import socket
import socketserver
import subprocess
import sys
import threading
import time
from contextlib import ExitStack, closing, contextmanager, suppress

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from barnabas.base.errors import ErrorCode as E
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey
from harness.batches import build_batch
from harness.cluster import BARNABAS, KAFKA, Cluster, eventually, start_together
from harness.toolchain import TESTS
from harness.waiting import retry
from tests.cluster import requests, watched_consumer
from tests.cluster.client_processes import GoProducer
from tests.cluster.faults import TOPIC_RESOURCE, copy_running
from tests.cluster.history import (
    CHECKED,
    PARTITIONS,
    TOPIC,
    History,
    ViolationError,
    equally_compacted,
)
from tests.cluster.librdkafka_logs import RefusalLog
from tests.cluster.stage import values_of
from tests.support.globbing import files

pytestmark = [
    pytest.mark.slow,
    pytest.mark.interop,
    pytest.mark.timeout(900),
    pytest.mark.parametrize("kind", [KAFKA, BARNABAS]),
]

OFFSETS, TRANSACTIONS = "__consumer_offsets", "__transaction_state"


def result(node, request):
    return requests.result(node.ask(request))


def insist(node, request):
    return eventually(lambda: not (found := result(node, request)).error_code and found, str(request))


@contextmanager
def relay(node, delivers):
    """Put a proxy in front of a broker; it forwards one request at a time.

    Args:
        delivers: called with a request and the client's socket; returns whether the response arrives.
    """

    def read_frame(peer):
        size = peer.recv(4, socket.MSG_WAITALL)
        return size and size + peer.recv(int.from_bytes(size, "big"), socket.MSG_WAITALL)

    class Handler(socketserver.BaseRequestHandler):
        def handle(self):
            with suppress(ConnectionError), socket.create_connection((node.host, node.port)) as broker:
                while request := read_frame(self.request):
                    is_delivered = delivers(request, self.request)
                    broker.sendall(request)
                    if not ((response := read_frame(broker)) and is_delivered):
                        return
                    self.request.sendall(response)

    with socketserver.ThreadingTCPServer((node.host, 0), Handler) as server:
        server.daemon_threads = True
        node.properties["advertised.listeners"] = "PLAINTEXT://{}:{}".format(*server.server_address)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()


def test_librdkafka_stores_a_duplicate_when_a_gap_makes_it_bump_its_epoch(tmp_path, kind):
    """Record 1 is stored but its response lost. Its retry and record 2 are refused, so 3 leaves a gap."""
    cluster, history, seen = Cluster(tmp_path, [kind] * 2, [KAFKA]), History(), []
    leader, follower = cluster.brokers.values()

    def set_min_isr(count):
        insist(leader, requests.set_config(TOPIC_RESOURCE, TOPIC, "min.insync.replicas", str(count)))
        corrupt = requests.produce(topic_id, 0, build_batch([b"probe"])[:-1] + b"\1")
        expected = E.NOT_ENOUGH_REPLICAS if count == 2 else E.CORRUPT_MESSAGE
        eventually(lambda: result(leader, corrupt).error_code == expected, "the new setting")

    def delivers(request, client):
        if b"plain:" not in request:
            return True
        seen.append(request)
        if len(seen) == 3:
            set_min_isr(2)
            for value in (b"plain:2", b"plain:3"):
                produce(value)
                eventually(lambda v=value: v in client.recv(1 << 20, socket.MSG_PEEK), "the next request")
        elif len(seen) == 5:
            set_min_isr(1)
        return len(seen) != 2

    def delivered(error, message):
        history.acknowledged.add((0, message.offset(), error or message.value()))

    def produce(value):
        producer.produce(TOPIC, value, partition=0, on_delivery=delivered)

    with relay(leader, delivers), cluster:
        topic_id = cluster.create_topic(TOPIC, [(1, 2)])
        follower.stop()
        cluster.wait_in_sync()
        config = {"enable.idempotence": True, "debug": "eos", "logger": RefusalLog(history.refusals)}
        producer = Producer({"bootstrap.servers": leader.bootstrap} | config)
        for value in (b"plain:0", b"plain:1"):
            produce(value)
            assert producer.flush(180) == 0
        producer.poll(0)
        log = leader.log_bytes(TOPIC, 0)
    assert values_of(log) == [b"plain:%d" % number for number in (0, 1, 1, 2, 3)]
    logs = {name: [b""] for name in CHECKED[:PARTITIONS]} | {CHECKED[0]: [log]}
    history.check(logs, None)
    assert (len(history.acknowledged), history.excused) == (4, {(0, 2, b"plain:1")})
    history.refusals.clear()
    with pytest.raises(ViolationError, match="duplicated"):
        history.check(logs, None)


def test_a_librdkafka_consumer_deadlocks_in_repeated_outages_unless_rebootstrap_is_off(tmp_path, kind):
    """The leader cannot be reached, and the other broker comes and goes."""
    cluster = Cluster(tmp_path, [kind] * 2, [KAFKA])
    other, leader = cluster.brokers.values()
    beats = {tmp_path / f"beat-{n}": one for n, one in enumerate(["rebootstrap", "none"] * 3)}
    processes = []

    def strategies_of_the_silent():
        assert not any(process.poll() is not None for process in processes), "a consumer crashed"
        return {one for file, one in beats.items() if time.time() - file.stat().st_mtime > 20}

    with (
        relay(other, lambda *_: time.monotonic() % 3 > 1),
        relay(leader, lambda *_: False),
        cluster,
        ExitStack() as consumers,
    ):
        cluster.create_topic(TOPIC, [(2,)] * watched_consumer.PARTITIONS)
        bootstrap = other.properties["advertised.listeners"].removeprefix("PLAINTEXT://")
        for file, strategy in beats.items():
            command = [sys.executable, "-m", watched_consumer.__name__, bootstrap, strategy, file]
            processes.append(consumers.enter_context(subprocess.Popen(command, cwd=TESTS.parent)))
            consumers.callback(processes[-1].kill)
            eventually(file.exists, "a consumer's start")
        assert eventually(strategies_of_the_silent, "a deadlock", 600) == {"rebootstrap"}


def test_librdkafka_applies_an_unfinished_offset_reset_to_its_next_assignment(tmp_path, kind):
    """An exactly-once copier that was sent past the log's end then commits two copies of a record."""
    keys = "offsets.topic.replication.factor", "transaction.state.log.replication.factor"
    alone = dict.fromkeys((*keys, "transaction.state.log.min.isr"), "1")
    cluster = Cluster(tmp_path, [kind], [KAFKA], overrides=alone)
    is_asked, is_reassigned = threading.Event(), threading.Event()
    (broker,), offsets = cluster.brokers.values(), []

    def delivers(request, _):
        if int.from_bytes(request[4:6]) == ApiKey.LIST_OFFSETS:
            is_asked.set()
            is_reassigned.wait(60)
        return True

    def has_copied_the_start():
        if batch := consumer.consume(9, 1):
            producer.begin_transaction()
            for one in batch:
                producer.produce("copies", one.value(), partition=0)
            positions = consumer.position(consumer.assignment())
            producer.send_offsets_to_transaction(positions, consumer.consumer_group_metadata(), 60)
            producer.commit_transaction(60)
            offsets.extend(one.offset() for one in batch)
        return 0 in offsets

    with relay(broker, delivers), cluster:
        topic_id = cluster.create_topic(TOPIC, [(1,)])
        cluster.create_topic("copies", [(1,)])
        insist(broker, requests.produce(topic_id, 0, build_batch([b"0", b"1", b"2"])))
        producer = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": "copier"})
        producer.init_transactions(60)
        settings = {"bootstrap.servers": cluster.bootstrap, "group.id": "g", "auto.offset.reset": "earliest"}
        with closing(Consumer(settings | {"enable.auto.commit": False})) as consumer:
            consumer.assign([TopicPartition(TOPIC, 0, 1000)])
            assert is_asked.wait(60)
            consumer.unassign()
            consumer.assign([TopicPartition(TOPIC, 0, 2)])
            consumer.poll(1)  # the assignment takes effect on another thread
            is_reassigned.set()
            eventually(has_copied_the_start, "a copy of offset 0")
            consumer.assign([TopicPartition("copies", 0, 0)])
            copies = [one.value() for one in consumer.consume(4, 30)]
    assert offsets[-3:] == [0, 1, 2]
    assert copies == [b"2", b"0", b"1", b"2"]


def test_only_apache_kafka_loses_batches_of_sarama_with_the_sequences_of_its_last_five(tmp_path, kind):
    """After a failed send it resets its sequences, but queued records keep theirs under the new epoch."""
    with Cluster(tmp_path, [kind] * 3, [KAFKA]) as cluster:
        configs = {"min_insync_replicas": "2", "message_timestamp_type": "LogAppendTime"}
        cluster.create_topic(TOPIC, [(1, 2, 3)] * PARTITIONS, **configs)
        log_path = tmp_path / "sarama.log"
        with GoProducer("sarama", cluster.bootstrap, [TOPIC], log_path, pause_us=3000) as sarama:
            for _ in range(12):
                wanted = len(sarama.acknowledged) + 200
                eventually(
                    lambda n=wanted: sarama.assert_running() or len(sarama.acknowledged) > n, "progress"
                )
                (leader := cluster.leader(TOPIC)).kill()
                cluster.wait_in_sync()
                leader.start()
                cluster.wait_in_sync()
            sarama.stop_producing()
        history = History(acknowledged=sarama.acknowledged, sent=sarama.sent)
        history.check({name: [cluster.leader(*name).log_bytes(*name)] for name in CHECKED[:PARTITIONS]}, None)
    print(f"{kind}: {len(history.mistaken)} of {len(history.acknowledged)} acknowledged records are missing")
    assert sarama.errors, "no send failed"
    assert kind == KAFKA or not history.mistaken


def test_internal_topic_replicas_that_roll_at_different_offsets_differ_only_by_compaction(tmp_path, kind):
    """A replica that has copied a compacted log rolls its next segment at another offset than the leader."""
    overrides = {
        "offsets.topic.num.partitions": "1",
        "offsets.topic.replication.factor": "2",
        "log.cleaner.backoff.ms": "100",
    }

    def active_segments():
        return {max(one.name for one in files(node.data_dir, f"{OFFSETS}-0/*.log")) for node in cluster.live}

    def commit_until(is_done):
        while not is_done():
            consumer.commit(offsets=[TopicPartition(TOPIC, 0, 1, "x" * 4000)], asynchronous=False)

    def logs():
        with suppress(FileNotFoundError):  # the cleaner has replaced a segment
            return [node.log_bytes(OFFSETS, 0) for node in cluster.live]
        return []

    def compacted_count():
        return sum(0 < len(log) < 20_000 for log in logs())

    with (
        Cluster(tmp_path, [kind] * 2, [KAFKA], overrides=overrides) as cluster,
        closing(Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "group"})) as consumer,
    ):
        cluster.create_topic(TOPIC, [(1, 2)])
        if kind == KAFKA:  # on a busy machine, its new coordinator first responds with NOT_COORDINATOR
            retry(lambda: consumer.committed([TopicPartition(TOPIC, 0)], 180), KafkaException, 180)
        consumer.committed([TopicPartition(TOPIC, 0)], 180)
        cluster.wait_in_sync()
        # Below the size at which Barnabas rolls this topic early.
        resize = requests.set_config(TOPIC_RESOURCE, OFFSETS, "internal.segment.bytes", "210000")
        assert not requests.result(cluster.live[0].ask(resize)).error_code
        commit_until(lambda: f"{0:020}.log" not in active_segments())
        eventually(lambda: compacted_count() == 2, "compaction of both replicas")
        (follower,) = set(cluster.live) - {cluster.leader(OFFSETS)}
        follower.wipe()
        follower.start()
        cluster.wait_in_sync()
        commit_until(lambda: len(follower.log_bytes(OFFSETS, 0)) > 100_000)
        before = active_segments()
        commit_until(lambda: active_segments() != before)
        eventually(lambda: compacted_count() == 1, "compaction of one replica")
        found = eventually(logs, "the logs")
    assert max(map(len, found)) > 200_000
    assert len(set(equally_compacted(found))) == 1


@pytest.mark.parametrize("is_checkpointed", [False, True], ids=["after the checkpoint", "before it"])
def test_only_a_barnabas_follower_with_a_checkpoint_keeps_a_record_that_the_last_leader_lost(
    tmp_path, kind, is_checkpointed
):
    """Kafka's followers always discard the record. Ours keep it if their checkpoint shows it as committed."""
    interval_ms = "200" if is_checkpointed else "3600000"
    overrides = {"replica.high.watermark.checkpoint.interval.ms": interval_ms}

    def has_checkpoint(node):
        paths = files(node.data_dir, "replication-offset-checkpoint")
        return any(f"{TOPIC} 0 2" in path.read_text() for path in paths)

    with Cluster(tmp_path, [kind] * 2, [KAFKA], overrides=overrides) as cluster:
        leader, follower = cluster.brokers.values()
        topic_id = cluster.create_topic(TOPIC, [(1, 2)], min_insync_replicas="2")
        insist(leader, requests.produce(topic_id, 0, build_batch([b"a"]), timeout_ms=30_000))
        copy_running([leader], "copy")
        insist(leader, requests.produce(topic_id, 0, build_batch([b"b"]), timeout_ms=30_000))
        eventually(lambda: has_checkpoint(follower) == is_checkpointed, "the checkpoint")
        follower.kill()
        cluster.wait_in_sync()
        leader.wipe()
        shutil.move(leader.directory / "copy", leader.data_dir)
        assert values_of(follower.log_bytes(TOPIC, 0)) == [b"a", b"b"]
        start_together([follower, leader])
        assert cluster.leader(TOPIC) is leader
        keeps = kind == BARNABAS and is_checkpointed
        if keeps:
            eventually(lambda: "lacks the committed offsets 1 to 1" in follower.log_tail(), "the report")
        else:
            cluster.wait_in_sync()
        assert values_of(follower.log_bytes(TOPIC, 0)) == [b"a", b"b"][: 1 + keeps]


def test_an_isolated_deposed_coordinator_gives_a_new_producer_invalid_producer_id_mapping(tmp_path, kind):
    overrides = {"transaction.state.log.num.partitions": "1"}
    with Cluster(tmp_path, [kind] * 3, [KAFKA], overrides=overrides) as cluster:
        insist(cluster.live[0], requests.find_coordinator("txn", 1))
        cluster.wait_in_sync()
        old = cluster.leader(TRANSACTIONS)
        insist(old, m.InitProducerIdRequest(transactional_id="earlier", transaction_timeout_ms=60_000))
        old.pause()
        init = m.InitProducerIdRequest(transactional_id="txn", transaction_timeout_ms=60_000)
        producer = insist(cluster.leader(TRANSACTIONS), init)
        for node in (*cluster.live, *cluster.controllers):
            node.pause()
        old.resume()
        end = m.EndTxnRequest(
            transactional_id="txn", producer_id=producer.producer_id, producer_epoch=producer.producer_epoch
        )
        assert result(old, end).error_code == E.INVALID_PRODUCER_ID_MAPPING
