"""With default settings, real clients and followers stay on the fast path. Run with -s for the counts."""

import shutil
import subprocess
import sys
import threading
import time
from collections import Counter
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from itertools import cycle, islice

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from harness import toolchain
from harness.batches import build_batch
from harness.broker import BarnabasBroker
from harness.cluster import Cluster, start_together
from harness.jvm import SIMPLE_LOGGER, java
from harness.ports import free_ports
from harness.security import AUTHORIZER, PASSWORD, add_acls, client_properties, sasl_listener
from harness.waiting import retry, wait_until
from harness.wire import Wire
from tests.fast_path.paths import counts_of_brokers, statistics
from tests.interop.streams.word_count import Processor, lines_of, word_count

pytestmark = [pytest.mark.interop, pytest.mark.timeout(600)]

PROGRAMS = toolchain.TESTS / "fast_path/programs"
SECURED = AUTHORIZER | sasl_listener("USERS", "alice")
SECURED["listener.security.protocol.map"] = "PLAINTEXT:PLAINTEXT,USERS:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"
SECURED["inter.broker.listener.name"] = "PLAINTEXT"
ALLOWED = "alice allow read topic *", "alice allow write topic *", "alice allow read group *"


@contextmanager
def process(command):
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL) as running:
        try:
            yield running
        finally:
            running.kill()


def client_processes(bootstrap, topic, is_secured, *options, pause_us=2000):
    classes = toolchain.compiled_java(toolchain.HARNESS / "java" / "checked")
    command = java("CheckedClients", bootstrap, topic, "3", str(pause_us), topic, classes=classes)
    login = [f"-Dclient.{name}={value}" for name, value in client_properties("alice").items() if is_secured]
    return process([command[0], *login, *options, *command[1:]])


def franz_go(bootstrap, topic, is_secured):
    program = toolchain.built_go(toolchain.TESTS / "interop" / "go")
    return process([program, "franz-go", "steady", bootstrap, topic, *["alice", PASSWORD] * is_secured])


def librdkafka_settings(bootstrap, is_secured):
    settings = {"bootstrap.servers": bootstrap}
    if is_secured:
        settings |= {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN"}
        settings |= {"sasl.username": "alice", "sasl.password": PASSWORD}
    return settings


@contextmanager
def librdkafka(bootstrap, topic, is_secured):
    settings, stop = librdkafka_settings(bootstrap, is_secured), threading.Event()

    def run():
        producer, consumer = Producer(settings), Consumer(settings | {"group.id": topic})
        consumer.subscribe([topic])
        number = 0
        while not stop.wait(0.002):
            producer.produce(topic, b"value", key=b"%d" % (number := number + 1))
            producer.poll(0)
            consumer.consume(100, 0)
        consumer.close()
        producer.flush()

    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


@contextmanager
def standalone(directory, is_secured):
    """Yield an admin connection, the clients' port, the brokers and a topic-creating function."""
    admin, users = free_ports(2)
    settings = {"group.initial.rebalance.delay.ms": "0"}
    if is_secured:
        settings |= SECURED | {"listeners": f"PLAINTEXT://127.0.0.1:{admin},USERS://127.0.0.1:{users}"}
    broker = BarnabasBroker(directory, overrides=settings)
    if is_secured:
        command = broker.command
        broker.command = lambda: [word for word in command() if word not in ("--listen", broker.bootstrap)]
    with broker, Wire(admin if is_secured else broker.port) as wire:
        yield (
            wire,
            users if is_secured else broker.port,
            [broker],
            lambda name: wire.make_topic(name, 3),
        )


@contextmanager
def three_brokers(directory, is_secured):
    cluster = Cluster(
        directory, overrides={"default.replication.factor": "3"} | (SECURED if is_secured else {})
    )
    for node in cluster.brokers.values():
        port = cluster.reserve_port() if is_secured else node.port
        node.properties["listeners"] += f",USERS://127.0.0.1:{port}" * is_secured
    with cluster, Wire(cluster.brokers[1].port) as wire:
        yield (
            wire,
            port,
            list(cluster.brokers.values()),
            lambda name: cluster.create_topic(name, [[1, 2, 3], [2, 3, 1], [3, 1, 2]]),
        )


def of(api, counted):
    return sum(count for (name, _), count in counted.items() if name == api)


@pytest.mark.parametrize(
    ("brokers", "is_secured"),
    [
        (three_brokers, True),
        *(
            pytest.param(*one, marks=pytest.mark.slow)
            for one in ((three_brokers, False), (standalone, True), (standalone, False))
        ),
    ],
)
def test_95_percent_of_real_clients_steady_requests_take_the_fast_path(tmp_path, brokers, is_secured):
    with brokers(tmp_path, is_secured) as (wire, port, nodes, make_topic):
        directories = [node.data_dir for node in nodes]
        if is_secured:
            add_acls(wire, *ALLOWED)
        for client in (client_processes, librdkafka, franz_go):
            make_topic(client.__name__)
            with client(f"127.0.0.1:{port}", client.__name__, is_secured):
                counted = steady_requests(directories, client.__name__)
            print(client.__name__, dict(counted))
            for api in ("Produce", "Fetch"):
                assert counted[api, ""] >= 0.95 * of(api, counted), (client.__name__, counted)


def old_java(bootstrap, topic):
    jars = toolchain.release_jars("2.8.2", "kafka-clients")
    classes = toolchain.compiled_java(toolchain.HARNESS / "java" / "checked")
    command = [toolchain.java_command(), *toolchain.JVM_FLAGS, f"{SIMPLE_LOGGER}.defaultLogLevel=warn"]
    return process(
        [*command, "-cp", f"{jars}/*:{classes}", "CheckedClients", bootstrap, topic, "3", "2000", topic]
    )


def python_client(name, bootstrap, topic):
    return process([sys.executable, str(PROGRAMS / "steady.py"), name, bootstrap, topic])


def sarama(module, bootstrap, topic):
    return process([toolchain.built_go(PROGRAMS / "sarama", module), bootstrap, topic])


def kafka_go(bootstrap, topic):
    return process(
        [toolchain.built_go(toolchain.TESTS / "interop/go"), "kafka-go", "steady", bootstrap, topic]
    )


def node_client(name, bootstrap, topic):
    folder = toolchain.installed_node(toolchain.TESTS / "interop/node", name).parent
    return process(["node", folder / "steady.js", name, bootstrap, topic])


@contextmanager
def kcat(bootstrap, topic):
    if shutil.which("kcat") is None:
        toolchain.unavailable("there is no kcat")
    lines = "while echo '" + "v" * 1100 + "'; do sleep 0.005; done"  # it reads its input by the kilobyte
    with (
        subprocess.Popen(["sh", "-c", lines], stdout=subprocess.PIPE) as source,
        process(["kcat", "-q", "-b", bootstrap, "-G", topic, topic]),
        subprocess.Popen(["kcat", "-P", "-b", bootstrap, "-t", topic], stdin=source.stdout) as producer,
    ):
        try:
            yield
        finally:
            producer.kill()
            source.kill()


OTHER_CLIENTS = {
    "java-2.8": old_java,
    "kafka-python": partial(python_client, "kafka-python"),
    "aiokafka": partial(python_client, "aiokafka"),
    "sarama": partial(sarama, "go"),
    "sarama-1.43": partial(sarama, "old"),
    "kafka-go": kafka_go,
    "kafkajs": partial(node_client, "kafkajs"),
    "confluent-js": partial(node_client, "confluent"),
    "kcat": kcat,
}


@pytest.mark.parametrize(
    "name",
    [
        name if name in ("kafka-python", "kafka-go") else pytest.param(name, marks=pytest.mark.slow)
        for name in OTHER_CLIENTS
    ],
)
@pytest.mark.timeout(1800)
def test_95_percent_of_every_other_tested_clients_steady_requests_take_the_fast_path(tmp_path, name):
    with standalone(tmp_path, False) as (_, port, (node,), make_topic):
        make_topic("t")
        with OTHER_CLIENTS[name](f"127.0.0.1:{port}", "t"):
            counted = steady_requests([node.data_dir], "t")
    print(name, dict(counted))
    for api in ("Produce", "Fetch"):
        assert counted[api, ""] >= 0.95 * of(api, counted), counted


@pytest.mark.slow
@pytest.mark.java
@pytest.mark.parametrize(("brokers", "is_secured"), [(standalone, False), (three_brokers, True)])
def test_automatic_commits_take_the_fast_path_and_survive_a_kill(tmp_path, brokers, is_secured):
    names = "classic", "consumer", "librdkafka"  # each is a group and its topic
    with brokers(tmp_path, is_secured) as (wire, port, nodes, make_topic):
        bootstrap, directories = f"127.0.0.1:{port}", [node.data_dir for node in nodes]
        if is_secured:
            add_acls(wire, *ALLOWED)
        for name in names:
            make_topic(name)

        def offsets():
            return [one for name in names for one in committed_and_end_offsets(bootstrap, name, is_secured)]

        def wait_for_commits_beyond(earlier):
            def moved():
                found = [committed for committed, _ in offsets()]
                return all(new > old for new, old in zip(found, earlier, strict=True)) and found

            return wait_until(moved, "a commit of every partition", 300)

        with ExitStack() as stack:
            programs = [
                stack.enter_context(
                    client_processes(
                        bootstrap, name, is_secured, f"-Dclient.group.protocol={name}", pause_us=20_000
                    )
                )
                for name in names[:2]
            ]
            with librdkafka(bootstrap, "librdkafka", is_secured):
                first = wait_for_commits_beyond([0] * 9)
                before = counts_of_brokers(directories)
                wait_for_commits_beyond(wait_for_commits_beyond(first))
                counted = counts_of_brokers(directories) - before
            for program in programs:  # this stops its producer
                program.stdin.write(b"\n")
                program.stdin.flush()
            wait_until(lambda: all(one == end for one, end in offsets()[:6]), "Java's last commits", 300)
        print(dict(counted))
        assert counted["OffsetCommit", ""] == of("OffsetCommit", counted) >= len(names), counted

        expected = [committed for committed, _ in offsets()]
        for node in nodes:
            node.kill()
        if len(nodes) == 1:
            nodes[0].start()
        else:
            start_together(nodes)
        assert [committed for committed, _ in offsets()] == expected


@pytest.mark.slow
@pytest.mark.java
@pytest.mark.parametrize("brokers", [standalone, three_brokers])
def test_kafka_streams_with_exactly_once_takes_the_fast_path(tmp_path, brokers):
    with brokers(tmp_path, False) as (_, port, nodes, make_topic):
        directories = [node.data_dir for node in nodes]
        for topic in ("lines", "counts"):
            make_topic(topic)
        bootstrap = f"127.0.0.1:{port}"
        producer, lines = Producer({"bootstrap.servers": bootstrap}), cycle(lines_of(1))
        streams = Processor(
            word_count(bootstrap, tmp_path / "state", "-Ddefaults=true"), tmp_path / "streams.log"
        )

        def requests_until(transactional_produces):
            """Feed the application until it has made that many produces; return the counts minus ours."""
            before, fed = counts_of_brokers(directories), 0
            while (
                of("Produce", counted := counts_of_brokers(directories) - before) - fed
                < transactional_produces
            ):
                assert streams.process.poll() is None
                for partition, line in islice(lines, 12):
                    producer.produce("lines", line, partition=partition)
                    assert producer.flush(60) == 0
                    fed += 1
                    time.sleep(0.01)
            return counted - Counter({("Produce", ""): fed})

        try:
            requests_until(100)
            counted = requests_until(500)
        finally:
            streams.kill()
    print(dict(counted))
    for api in ("Produce", "Fetch"):
        assert counted[api, ""] >= 0.9 * of(api, counted), counted


@pytest.mark.slow
def test_a_follower_that_is_catching_up_takes_the_fast_path(tmp_path):
    """It fetches one batch at a time, and is outside the ISR."""
    with Cluster(tmp_path, overrides={"replica.fetch.max.bytes": "10000"}) as cluster:
        cluster.create_topic("t", [[1, 2]])
        leader, follower = cluster.brokers[1], cluster.brokers[2]
        cluster.wait_in_sync()
        follower.stop()
        with Wire(leader.port) as wire:
            for _ in range(1000):
                wire.append("t", build_batch([bytes(9000)]))
        before = counts_of_brokers([leader.data_dir])
        follower.start()
        cluster.wait_in_sync()
        counted = counts_of_brokers([leader.data_dir]) - before
    print(dict(counted))
    assert counted["Fetch", ""] >= max(950, 0.95 * of("Fetch", counted)), counted


def committed_and_end_offsets(bootstrap, name, is_secured):
    """Return both for each partition of a topic, whose group has the same name."""
    consumer = Consumer(librdkafka_settings(bootstrap, is_secured) | {"group.id": name})

    def ask():
        found = consumer.committed([TopicPartition(name, number) for number in range(3)], timeout=10)
        return [(one.offset, consumer.get_watermark_offsets(one, timeout=10)[1]) for one in found]

    with closing(consumer):
        return retry(ask, KafkaException, 120)


def steady_requests(directories, topic):
    """Count requests from the moment that the consumer has read from every partition."""

    def partitions_read():
        found = [statistics(one) for one in directories]
        bytes_out = found[0]["partition_columns"].index("bytes_out")
        return sum(row[bytes_out] > 0 for one in found for row in one["partitions"] if row[0] == topic)

    wait_until(lambda: partitions_read() == 3, "the consumer", 300)
    before = counts_of_brokers(directories)

    def enough():
        counted = counts_of_brokers(directories) - before
        return min(of("Produce", counted), of("Fetch", counted)) >= 200 and counted

    return wait_until(enough, "steady traffic", 300)
