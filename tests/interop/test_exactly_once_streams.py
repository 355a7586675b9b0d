"""Kafka Streams with exactly_once_v2 counts each word once, although it and its broker are killed."""

import os
import shutil
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from types import SimpleNamespace

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from barnabas.protocol import messages
from harness.broker import BarnabasBroker
from harness.cluster import BARNABAS, KAFKA, Cluster, eventually
from harness.kafka import ApacheKafka
from harness.namespaces import Namespaces
from tests.cluster.faults import Faults
from tests.cluster.requests import reassign
from tests.interop.streams.word_count import (
    PARTITIONS,
    STREAMS_TIMEOUTS,
    Processor,
    lines_of,
    produce,
    word_count,
    words_in,
)
from tests.interop.transactions.topic import Topic
from tests.support.under_test import make_broker

pytestmark = [
    pytest.mark.interop,
    pytest.mark.java,
    pytest.mark.xdist_group("transactions"),
    pytest.mark.timeout(400),
]

Broker = BarnabasBroker | ApacheKafka

ONE_NODE = STREAMS_TIMEOUTS | {
    "offsets.topic.num.partitions": "3",
    "offsets.topic.replication.factor": "1",
    "transaction.state.log.num.partitions": "3",
    "transaction.state.log.replication.factor": "1",
    "transaction.state.log.min.isr": "1",
    "group.initial.rebalance.delay.ms": "0",
}


@pytest.fixture
def broker(tmp_path: Path) -> Iterator[Broker]:
    with make_broker(tmp_path / "broker", ONE_NODE) as started:
        yield started


def create_topics(broker: Broker) -> None:
    admin = AdminClient({"bootstrap.servers": broker.bootstrap})
    topics = [NewTopic(name, PARTITIONS, 1) for name in ("lines", "counts")]
    for made in admin.create_topics(topics).values():
        made.result(30)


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


@pytest.mark.parametrize("protocol", ["classic", pytest.param("streams", marks=pytest.mark.slow)])
def test_words_are_counted_exactly_once_despite_kills(broker: Broker, tmp_path: Path, protocol: str) -> None:
    create_topics(broker)
    state = tmp_path / "state"
    command = word_count(broker.bootstrap, state, f"-Dprotocol={protocol}")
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
@pytest.mark.parametrize("replaces", [False, True])
@pytest.mark.parametrize("product", [BarnabasBroker, ApacheKafka])
def test_a_commit_after_the_transaction_timeout_stops_streams_unless_it_replaces_the_thread(
    tmp_path: Path, product: type[Broker], replaces: bool
) -> None:
    """KAFKA-20785. Any fault that outlasts the timeout of 10 seconds can delay a commit like this."""
    with product(tmp_path / "broker", overrides=ONE_NODE) as broker, ExitStack() as cleanup:
        create_topics(broker)
        produce(broker.bootstrap, "lines", lines_of(1))
        flags = "-Dprotocol=streams", "-Dlate=true", f"-Dreplace={replaces}"
        processor = Processor(word_count(broker.bootstrap, tmp_path / "state", *flags), tmp_path / "log")
        cleanup.callback(processor.kill)
        processor.wait(lambda: ("replaced" if replaces else "failed") in processor.said, "the late commit")
        if replaces:
            counts = cleanup.enter_context(closing(Counts(broker.bootstrap, "counts")))
            processor.wait(lambda: counts.read() == words_in(lines_of(1)), "all counts")
        else:
            assert "InvalidTxnStateException" in (tmp_path / "log").read_text()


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


@pytest.mark.slow
@pytest.mark.timeout(1500)
@pytest.mark.parametrize(("third", "controller"), [(BARNABAS, BARNABAS), (BARNABAS, KAFKA), (KAFKA, KAFKA)])
def test_a_streams_group_counts_exactly_once_through_faults(
    tmp_path: Path, third: str, controller: str
) -> None:
    """Two instances with standby tasks. Most faults hit the coordinator."""
    overrides = STREAMS_TIMEOUTS | {"default.replication.factor": "3", "min.insync.replicas": "2"}
    overrides |= {"group.streams.num.standby.replicas": "1", "offsets.topic.num.partitions": "1"}
    kinds = BARNABAS, BARNABAS, third
    fault_kinds = ["kill", "pause", "wipe", "kill_controller", "frozen_leader", "kill_all", "old_backup"]
    with ExitStack() as cleanup:
        namespaces = None
        if controller == KAFKA and not os.geteuid() and shutil.which("ip"):  # ours listens only on loopback
            namespaces = cleanup.enter_context(Namespaces())
            fault_kinds += "cut_all", "cut_brokers", "cut_controllers"
        cluster = cleanup.enter_context(
            Cluster(tmp_path, kinds, [controller], overrides=overrides, namespaces=namespaces)
        )
        for name in ("lines", "counts"):
            cluster.create_topic(name, [[(n + i) % 3 + 1 for i in range(3)] for n in range(PARTITIONS)])
        counts, lines = Counts(cluster.bootstrap, "counts"), []
        cleanup.callback(counts.close)

        def start(name: str) -> Processor:
            command = word_count(cluster.bootstrap, tmp_path / name, "-Dprotocol=streams", "-Dreplace=true")
            processor = Processor(command, tmp_path / f"{name}.log")
            cleanup.callback(processor.kill)
            return processor

        def feed() -> None:
            lines.extend(more := lines_of(len(lines)))
            produce(cluster.bootstrap, "lines", more)

        def wait_for_counts(what: str) -> None:
            steady.wait(lambda: counts.read() == words_in(lines), f"the counts after {what}")

        steady, other = start("steady"), start("other")
        faults = Faults(cluster, SimpleNamespace(wait_for_progress=lambda: wait_for_counts("a backup")))
        feed()
        wait_for_counts("startup")
        for kind in fault_kinds:
            coordinator = cluster.leader("__consumer_offsets").node_id
            feed()
            faults.inject(kind, 1 if kind == "old_backup" else coordinator, 7)
            feed()
            if kind in ("pause", "kill_all"):
                other.kill()
                other = start("other")
            wait_for_counts(kind)
            cluster.wait_in_sync()
        # Make every broker the coordinator, whichever the elections have chosen.
        for first in cluster.brokers.values():
            replicas = sorted(cluster.brokers, key=lambda node_id: node_id != first.node_id)

            def is_elected() -> bool:
                first.ask(reassign("__consumer_offsets", 0, replicas))  # noqa: B023
                first.ask(messages.ElectLeadersRequest(topic_partitions=None))  # noqa: B023
                return cluster.leader("__consumer_offsets") is first  # noqa: B023

            eventually(is_elected, "another coordinator")
            feed()
            wait_for_counts(f"the move to broker {first.node_id}")
        listed = first.ask(messages.ListGroupsRequest()).groups
        assert ("counting", "streams") in [(one.group_id, one.group_type) for one in listed]
