"""With default settings, real clients and followers stay on the fast path. Run with -s for the shares."""

import subprocess
import threading
from contextlib import contextmanager

import pytest
from confluent_kafka import Consumer, Producer

from harness import toolchain
from harness.broker import BarnabasBroker
from harness.cluster import Cluster
from harness.jvm import java
from harness.kafka import free_ports
from harness.security import AUTHORIZER, PASSWORD, add_acls, client_properties, sasl_listener
from harness.waiting import wait_until
from harness.wire import Wire
from tests.fast_path.paths import counts_of_brokers, statistics

pytestmark = [pytest.mark.interop, pytest.mark.timeout(600)]

SECURED = AUTHORIZER | sasl_listener("USERS", "alice")
SECURED["listener.security.protocol.map"] = "PLAINTEXT:PLAINTEXT,USERS:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"
SECURED["inter.broker.listener.name"] = "PLAINTEXT"


@contextmanager
def process(command):
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL) as running:
        try:
            yield
        finally:
            running.kill()


def java_clients(bootstrap, topic, is_secured):
    classes = toolchain.compiled_java(toolchain.HARNESS / "java" / "checked")
    command = java("CheckedClients", bootstrap, topic, "3", "2000", topic, classes=classes)
    login = [f"-Dclient.{name}={value}" for name, value in client_properties("alice").items() if is_secured]
    return process([command[0], *login, *command[1:]])


def franz_go(bootstrap, topic, is_secured):
    program = toolchain.built_go(toolchain.TESTS / "interop" / "go")
    return process([program, "franz-go", "steady", bootstrap, topic, *["alice", PASSWORD] * is_secured])


@contextmanager
def librdkafka(bootstrap, topic, is_secured):
    settings, stop = {"bootstrap.servers": bootstrap}, threading.Event()
    if is_secured:
        settings |= {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN"}
        settings |= {"sasl.username": "alice", "sasl.password": PASSWORD}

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
    """Yield the ports for the administrator and for clients, the data directories and a maker of topics."""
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
            [broker.data_dir],
            lambda name: wire.make_topic(name, 3),
        )


@contextmanager
def three_brokers(directory, is_secured):
    cluster = Cluster(directory, overrides=SECURED if is_secured else {})
    for node in cluster.brokers.values():
        port = cluster.reserve_port() if is_secured else node.port
        node.properties["listeners"] += f",USERS://127.0.0.1:{port}" * is_secured
    with cluster, Wire(cluster.brokers[1].port) as wire:
        directories = [node.data_dir for node in cluster.brokers.values()]
        yield (
            wire,
            port,
            directories,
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
def test_steady_requests_take_the_fast_path(tmp_path, brokers, is_secured):
    with brokers(tmp_path, is_secured) as (wire, port, directories, make_topic):
        if is_secured:
            add_acls(
                wire, "alice allow read topic *", "alice allow write topic *", "alice allow read group *"
            )
        for client in (java_clients, librdkafka, franz_go):
            make_topic(client.__name__)
            with client(f"127.0.0.1:{port}", client.__name__, is_secured):
                counted = steady_requests(directories, client.__name__)
            print(client.__name__, dict(counted))
            for api in ("Produce", "Fetch"):
                assert counted[api, ""] >= 0.95 * of(api, counted), (client.__name__, counted)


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
