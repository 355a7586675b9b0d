"""What any installation must do, with confluent-kafka as the client. installation.py says which one runs."""

import json
import re
import time
from contextlib import ExitStack, closing
from urllib.parse import urljoin
from urllib.request import ProxyHandler, build_opener

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from harness.waiting import poll
from tests.smoke.installation import IS_WINDOWS, TIMEOUT_S, Broker, printed, run, started

pytestmark = [pytest.mark.slow, pytest.mark.timeout(5 * TIMEOUT_S)]

VALUES = [b"record %d " % number * 20 for number in range(500)]
HOUR_MS = 3_600_000


@pytest.fixture(scope="module")
def server():
    with started("test-server", stop=lambda process: process.stdin.close()) as process:
        yield process


@pytest.fixture
def start(server):
    with ExitStack() as brokers:
        yield lambda **arguments: brokers.enter_context(closing(Broker(server, **arguments)))


def produce(broker, values, settings=None, **fields):
    producer, errors = Producer(broker.config | {"enable.idempotence": True} | (settings or {})), []
    for value in values:
        producer.produce("t", value, on_delivery=lambda error, _: errors.append(error), **fields)
    producer.flush(TIMEOUT_S)
    assert errors == [None] * len(values)


def member(broker, settings=None):
    defaults = {"group.id": "g", "auto.offset.reset": "earliest", "enable.auto.commit": False}
    return closing(Consumer(broker.config | defaults | {"check.crcs": True} | (settings or {})))


def receive(consumer, count):
    values = []

    def more():
        for record in consumer.consume(count - len(values), 0.1):
            assert record.error() is None
            values.append(record.value())
        return len(values)

    poll(more, count.__eq__, f"{count} records", TIMEOUT_S)
    return values


def read(broker, count):
    with member(broker) as consumer:
        consumer.assign([TopicPartition("t", 0)])
        return receive(consumer, count)


def get(url):
    with build_opener(ProxyHandler({})).open(url, timeout=TIMEOUT_S) as response:
        return response.read().decode()


def test_the_c_extension_loads():
    done = run("--version")
    assert re.fullmatch(r"barnabas, version \d\S+\n", done.stdout)
    assert done.stderr == "" or "free-threaded Python cannot load the C extension" in done.stderr


@pytest.mark.parametrize("codec", ["none", "gzip", "snappy", "lz4", "zstd"])
def test_records_survive_each_codec(start, codec):
    broker = start(topics=["t"])
    produce(broker, VALUES, {"compression.type": codec})
    assert read(broker, len(VALUES)) == VALUES


def test_a_large_response_arrives_whole(start):
    broker = start(topics=["t"])
    values = [bytes([number]) * 500_000 for number in range(40)]
    produce(broker, values)
    assert read(broker, len(values)) == values


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_group_resumes_at_its_commit(start, protocol):
    broker = start(topics=["t"])
    produce(broker, VALUES)
    for expected in (VALUES[:200], VALUES[200:]):
        with member(broker, {"group.protocol": protocol}) as consumer:
            consumer.subscribe(["^t$"])
            assert receive(consumer, len(expected)) == expected
            consumer.commit(asynchronous=False)


def test_only_committed_transactions_are_read(start):
    broker = start(topics=["t"])
    producer = Producer(broker.config | {"transactional.id": "x"})
    producer.init_transactions(TIMEOUT_S)
    for value in (b"first", b"aborted", b"last"):
        producer.begin_transaction()
        producer.produce("t", value)
        assert producer.flush(TIMEOUT_S) == 0
        (producer.abort_transaction if value == b"aborted" else producer.commit_transaction)(TIMEOUT_S)
    assert read(broker, 2) == [b"first", b"last"]


def test_acknowledged_records_survive_a_kill(start):
    broker = start(topics=["t"])
    produce(broker, VALUES)
    broker.call("kill")
    assert not broker.call("is_running")
    broker.call("restart")
    assert read(broker, len(VALUES)) == VALUES


def test_a_paused_broker_responds_once_resumed(start):
    broker = start(topics=["t"])
    producer = Producer(broker.config)
    broker.call("pause")
    producer.produce("t", b"waited")
    assert producer.flush(0.5) == 1
    broker.call("resume")
    assert read(broker, 1) == [b"waited"]


def test_a_deleted_topic_is_created_again_empty(start):
    broker = start(topics=["t"])
    produce(broker, VALUES)
    admin = AdminClient(broker.config)
    admin.delete_topics(["t"])["t"].result(TIMEOUT_S)
    admin.create_topics([NewTopic("t", 1)])["t"].result(TIMEOUT_S)
    produce(broker, [b"new"])
    assert read(broker, 1) == [b"new"]


def test_retention_deletes_old_records(start):
    broker = start(topics={"t": {"config": {"retention.ms": HOUR_MS}}})
    produce(broker, VALUES, timestamp=int(time.time() * 1000) - 2 * HOUR_MS)
    broker.call("wait_for_cleanup", timeout=TIMEOUT_S)
    produce(broker, [b"recent"])
    assert read(broker, 1) == [b"recent"]


def test_compaction_keeps_the_last_value_of_a_key(start):
    broker = start(topics={"t": {"config": {"cleanup.policy": "compact", "segment.ms": HOUR_MS}}})
    produce(broker, VALUES, key=b"k", timestamp=int(time.time() * 1000) - 2 * HOUR_MS)
    produce(broker, [b"in the next segment"], key=b"other")
    broker.call("wait_for_cleanup", timeout=TIMEOUT_S)
    assert read(broker, 2) == [VALUES[-1], b"in the next segment"]


def test_a_cluster_fails_over(start):
    cluster = start(brokers=3, topics=["t"])
    produce(cluster, VALUES[:250])
    leader = cluster.call("leader", topic="t")["node_id"]
    cluster.call("kill", node_id=leader)
    produce(cluster, VALUES[250:])
    assert cluster.call("leader", topic="t")["node_id"] != leader
    assert read(cluster, len(VALUES)) == VALUES


def test_clients_log_in_over_tls(start):
    broker = start(topics=["t"], security="SASL_SSL", sasl_mechanism="SCRAM-SHA-512")
    assert broker.config["security.protocol"].upper() == "SASL_SSL"
    produce(broker, VALUES)
    assert read(broker, len(VALUES)) == VALUES


def test_the_registry_handles_every_format(start):
    broker = start(schema_registry=True)
    avro = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "int"}]}
    schemas = {
        "avro": json.dumps(avro),
        "large": json.dumps(avro | {"name": "Large", "doc": "parsed in a child process " * 1000}),
        "json": json.dumps({"type": "object", "properties": {"id": {"type": "integer"}}}),
        "protobuf": 'syntax = "proto3"; import "google/type/date.proto"; '
        "message Order { int32 id = 1; google.type.Date day = 2; }",
    }
    for subject, schema in schemas.items():
        broker.call("schemas.register", subject=subject, schema=schema)
        data = broker.call("schemas.encode", subject=subject, value={"id": 7})
        assert broker.call("schemas.decode", data=data)["id"] == 7
    assert json.loads(get(f"{broker.info['schema_registry_url']}/subjects")) == sorted(schemas)


def test_the_console_shows_a_topic(start):
    url = start(topics=["shown-topic"], console=True).info["console_url"]
    page = get(f"{url}topics")
    assert "shown-topic" in page
    assert "{" in get(urljoin(url, re.search(r'href="([^"]+\.css[^"]*)"', page)[1]))


def test_serve_has_metrics_and_works_with_the_command_line():
    with started("serve", "--ephemeral", "--listen=127.0.0.1:0", "--metrics=0", "--topic=t") as process:
        address, metrics = printed(process, r"listening on (\S+)"), printed(process, r"metrics on (\S+)")
        run("produce", "t", "-b", address, stdin="one\ntwo\n")
        assert run("consume", "t", "-b", address, "--from-beginning", "--exit-at-end").stdout == "one\ntwo\n"
        assert "barnabas_" in get(metrics)


def test_cluster_up_starts_its_brokers():
    with started("cluster", "up", "--controller=embedded", "--brokers=2", "--port=0") as process:
        admin = AdminClient({"bootstrap.servers": printed(process, r"bootstrap.servers=(\S+)")})
        poll(lambda: admin.list_topics(timeout=TIMEOUT_S).brokers, lambda found: len(found) == 2, "brokers")


def test_run_gives_its_command_a_broker():
    shell = ["/bin/sh", "-c", 'echo "$KAFKA_BOOTSTRAP_SERVERS"']
    done = run("run", "--", *(["cmd", "/c", "echo %KAFKA_BOOTSTRAP_SERVERS%"] if IS_WINDOWS else shell))
    assert re.fullmatch(r"127\.0\.0\.1:\d+\n", done.stdout)
