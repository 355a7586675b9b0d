"""Producers with default settings get the same results from both brokers during routine operations."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import Producer

from harness.cluster import BARNABAS, KAFKA, Cluster, eventually
from tests.cluster import requests
from tests.cluster.stage import values_of

pytestmark = [pytest.mark.slow, pytest.mark.interop, pytest.mark.timeout(600)]

TOPIC = "orders"


def remove_and_add_a_follower(cluster, outcomes):
    def reassign(replicas):
        wanted = len(outcomes) + 500
        eventually(lambda: len(outcomes) >= wanted, "progress")
        cluster.brokers[1].ask(requests.reassign(TOPIC, 0, replicas))
        eventually(lambda: sorted(cluster.partitions(TOPIC)[0].isr_nodes) == replicas, "the reassignment")

    for _ in range(5):
        reassign([1, 2])
        reassign([1, 2, 3])


@pytest.mark.parametrize("kind", [pytest.param(KAFKA, marks=pytest.mark.java), BARNABAS])
def test_a_reassignment_that_keeps_the_leader_duplicates_no_record(tmp_path, kind):
    """librdkafka is not idempotent by default, so it duplicates a stored batch that gets an error."""
    with Cluster(tmp_path, [kind] * 3, [kind], defaults={}) as cluster, ThreadPoolExecutor() as pool:
        cluster.create_topic(TOPIC)
        producer, sent, errors = Producer({"bootstrap.servers": cluster.bootstrap}), [], []
        reassigning = pool.submit(remove_and_add_a_follower, cluster, errors)
        while not reassigning.done():
            sent.append(b"%d" % len(sent))
            producer.produce(TOPIC, sent[-1], on_delivery=lambda error, _: errors.append(error))
            producer.poll(0.001)
        reassigning.result()
        producer.flush(60)
        assert errors == [None] * len(sent)
        assert cluster.partitions(TOPIC)[0].leader_epoch >= 5
        assert sorted(values_of(cluster.brokers[1].log_bytes(TOPIC, 0))) == sorted(sent)
