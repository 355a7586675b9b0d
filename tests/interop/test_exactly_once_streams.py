"""Kafka Streams with exactly_once_v2 counts each word once, although it and its broker are killed."""

import shutil
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from barnabas.protocol import messages
from harness.broker import BarnabasBroker
from harness.cluster import KAFKA, Cluster
from harness.kafka import ApacheKafka
from tests.interop.streams.word_count import PARTITIONS, Processor, lines_of, produce, word_count, words_in
from tests.interop.transactions.topic import Topic
from tests.support.under_test import make_broker

pytestmark = [
    pytest.mark.interop,
    pytest.mark.java,
    pytest.mark.xdist_group("transactions"),
    pytest.mark.timeout(400),
]

Broker = BarnabasBroker | ApacheKafka


@pytest.fixture
def broker(tmp_path: Path) -> Iterator[Broker]:
    overrides = {
        "offsets.topic.num.partitions": "3",
        "offsets.topic.replication.factor": "1",
        "transaction.state.log.num.partitions": "3",
        "transaction.state.log.replication.factor": "1",
        "transaction.state.log.min.isr": "1",
        "group.initial.rebalance.delay.ms": "0",
    }
    with make_broker(tmp_path / "broker", overrides) as started:
        yield started


class Counts:
    """All committed counts: each word's must rise by one from 1, whichever process is killed."""

    def __init__(self, bootstrap: str, topic: str) -> None:
        self._topic = Topic(bootstrap, topic, "read_committed")

    def read(self) -> Counter[str]:
        self._topic.read()
        last: Counter[str] = Counter()
        for values in self._topic.records.values():
            for key, value in values:
                word = key.decode()
                assert int(value) == last[word] + 1, f"{word} goes from {last[word]} to {int(value)}"
                last[word] += 1
        return last

    def close(self) -> None:
        self._topic.close()


def test_words_are_counted_exactly_once_despite_kills(broker: Broker, tmp_path: Path) -> None:
    admin = AdminClient({"bootstrap.servers": broker.bootstrap})
    topics = [NewTopic(name, PARTITIONS, 1) for name in ("lines", "counts")]
    for made in admin.create_topics(topics).values():
        made.result(30)
    state = tmp_path / "state"
    command = word_count(broker.bootstrap, state)
    parts = [lines_of(seed) for seed in (1, 2, 3)]
    counts = Counts(broker.bootstrap, "counts")
    produce(broker.bootstrap, "lines", parts[0])
    processor = Processor(command, tmp_path / "streams.log")
    try:
        processor.wait(lambda: counts.read().total() > 0, "the first counts")
        broker.kill()
        broker.start()
        processor.wait(lambda: counts.read() == words_in(parts[0]), "the counts of before the broker's end")

        produce(broker.bootstrap, "lines", parts[1])
        before = counts.read().total()
        processor.wait(lambda: counts.read().total() > before, "some more")
        processor.kill()
        # Without its directory it has to read its changelog, of which only what was committed counts.
        shutil.rmtree(state)
        produce(broker.bootstrap, "lines", parts[2])
        processor = Processor(command, tmp_path / "streams.log")
        wanted = words_in([line for part in parts for line in part])
        processor.wait(lambda: counts.read() == wanted, "all counts")
        processor.close()
    finally:
        processor.kill()
        counts.close()


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_words_are_counted_exactly_once_across_failovers(tmp_path: Path) -> None:
    overrides = {"default.replication.factor": "3", "min.insync.replicas": "2"}
    with Cluster(tmp_path, controllers=[KAFKA], overrides=overrides) as cluster, ExitStack() as cleanup:
        for name in ("lines", "counts"):
            cluster.create_topic(name, [[(n + i) % 3 + 1 for i in range(3)] for n in range(PARTITIONS)])
        counts, lines = Counts(cluster.bootstrap, "counts"), []
        processor = Processor(word_count(cluster.bootstrap, tmp_path / "state"), tmp_path / "streams.log")
        cleanup.callback(counts.close)
        cleanup.callback(processor.kill)
        for seed, node in enumerate([*cluster.brokers.values()] * 2):
            lines.extend(lines_of(2 * seed) + lines_of(2 * seed + 1))
            produce(cluster.bootstrap, "lines", lines_of(2 * seed))
            node.kill()
            produce(cluster.bootstrap, "lines", lines_of(2 * seed + 1))
            processor.wait(
                lambda: counts.read() == words_in(lines), f"the counts without broker {node.node_id}"
            )
            node.start()
            cluster.wait_in_sync()
            node.ask(messages.ElectLeadersRequest(topic_partitions=None))
