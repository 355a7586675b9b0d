"""R28 with processes: three Barnabas brokers, an Apache Kafka controller and confluent-kafka."""

import re
import time
from contextlib import closing, suppress

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition

from barnabas.protocol import messages as m
from harness.cluster import KAFKA, Cluster, eventually
from tests.cluster.compacted_table import batches_of

pytestmark = [pytest.mark.slow, pytest.mark.interop, pytest.mark.java]

TOPICS = "deleted", "aborted", "frozen"
RETENTION_S = 1
TIMEOUT_S = 60
SETTINGS = {
    "log.cleaner.backoff.ms": "200",
    # A producer's last batch keeps its marker until the producer expires.
    "producer.id.expiration.ms": "1000",
    "producer.id.expiration.check.interval.ms": "200",
}
COMPACTED = {
    "cleanup_policy": "compact",
    "delete_retention_ms": str(1000 * RETENTION_S),
    "min_cleanable_dirty_ratio": "0.001",
    "segment_ms": "200",
}


def put(producer, topic, key, value):
    errors = []
    producer.produce(topic, value, key, on_delivery=lambda error, _: errors.append(error))
    producer.flush(TIMEOUT_S)
    assert errors == [None]


def begin(cluster, topic):
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": topic})
    producer.init_transactions(TIMEOUT_S)
    producer.begin_transaction()
    put(producer, topic, b"key", b"obsolete")
    return producer


def log_bytes(node, topic):
    while True:
        with suppress(FileNotFoundError):  # compaction has replaced a segment
            return node.log_bytes(topic, 0)


def removable(node, topic):
    """Return the offsets of a replica's tombstones and markers."""
    return {
        header.base_offset
        for header, records in batches_of(log_bytes(node, topic))
        if any(header.is_control or one.value is None for one in records)
    }


def read_committed(cluster, topic):
    config = {"group.id": "reader", "isolation.level": "read_committed", "enable.partition.eof": True}
    config |= {"bootstrap.servers": cluster.bootstrap, "enable.auto.commit": False}
    values = {}
    with closing(Consumer(config)) as consumer:
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        while (record := consumer.poll(TIMEOUT_S)).error() is None:
            values[record.key()] = record.value()
        assert record.error().code() == KafkaError._PARTITION_EOF
    return {key: value for key, value in values.items() if value is not None}


def test_r28_a_returned_leader_has_the_right_values_and_removal_resumes_under_kafkas_controller(tmp_path):
    def churn():
        """Roll every log, and return whether the running brokers have removed the obsolete values."""
        time.sleep(0.25)
        for topic in TOPICS:
            put(plain, topic, b"busy", b"yes")
        return not any(b"obsolete" in log_bytes(*replica) for replica in stayed)

    def elect_returned():
        away.ask(m.ElectLeadersRequest(topic_partitions=None))
        return all(cluster.leader(topic) is away for topic in TOPICS)

    with Cluster(tmp_path, controllers=[KAFKA], overrides=SETTINGS) as cluster:
        away = cluster.brokers[3]
        stayed = [(cluster.brokers[node_id], topic) for node_id in (1, 2) for topic in TOPICS]
        for topic in TOPICS:
            cluster.create_topic(topic, [(3, 1, 2)], **COMPACTED)
        plain = Producer({"bootstrap.servers": cluster.bootstrap})
        put(plain, "deleted", b"key", b"obsolete")
        aborted, frozen = begin(cluster, "aborted"), begin(cluster, "frozen")

        away.stop()
        put(plain, "deleted", b"key", None)
        aborted.abort_transaction(TIMEOUT_S)
        frozen.abort_transaction(TIMEOUT_S)
        # A replica without the abort marker would take this commit for the end of the first transaction.
        aborted.begin_transaction()
        put(aborted, "aborted", b"other", b"committed")
        aborted.commit_transaction(TIMEOUT_S)
        eventually(churn, "the compaction of older values", TIMEOUT_S)
        for _ in range(20 * RETENTION_S):
            churn()
        held = {replica: removable(*replica) for replica in stayed}

        away.start()
        cluster.wait_in_sync()
        eventually(elect_returned, "broker 3 to lead", TIMEOUT_S)
        assert {topic: read_committed(cluster, topic) for topic in TOPICS} == {
            "deleted": {b"busy": b"yes"},
            "aborted": {b"busy": b"yes", b"other": b"committed"},
            "frozen": {b"busy": b"yes"},
        }
        assert all(held.values())
        assert "until the ISR includes broker 3" in cluster.brokers[1].log_path.read_text()
        eventually(
            lambda: not any(min(offsets) in removable(*replica) for replica, offsets in held.items()),
            "the removal of the tombstone and the abort markers, without a write",
            TIMEOUT_S,
        )
        # A broker stores no metadata, so its restart alone takes its fetch offset back, to 0.
        warnings = re.findall(r"non-monotonic.*", cluster.controllers[0].log_path.read_text())
        assert len(warnings) <= 1, warnings
        assert all(re.search(r"\bid=3\b.* -> 0$", one) for one in warnings), warnings
