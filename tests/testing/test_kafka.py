"""KafkaBroker and KafkaCluster with real clients."""

import asyncio
import os
import signal
import subprocess
import sys

import pytest
from aiokafka import AIOKafkaProducer
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AclBinding, AdminClient, NewPartitions, NewTopic, ResourceType
from kafka import KafkaProducer

from barnabas.protocol import messages as m
from barnabas.testing import ClientError, KafkaBroker, KafkaCluster, StartupError
from harness.wire import Wire, fetch_request


def values(kafka, topic="a", **options):
    return [record.value for record in kafka.records(topic, **options)]


@pytest.mark.extended
def test_records_survive_kill_and_restart(broker):
    broker.produce("new", "é", None, key="k", headers={"h": "v"}, timestamp_ms=5)
    for end in (broker.kill, broker.stop, broker.pause):
        end()
        with pytest.raises(RuntimeError, match="no broker is running"):
            broker.records("new")
        assert "unavailable" in broker.report()
        broker.restart()
        assert [(one.value, one.key, one.headers, one.timestamp_ms) for one in broker.records("new")] == [
            (value, b"k", (("h", b"v"),), 5) for value in ("é".encode(), None)
        ]


def test_a_paused_broker_keeps_its_connections_and_responds_after_it_resumes(broker):
    with Wire(broker.brokers[0].port) as wire:
        with broker.pause():
            wire.send(m.ApiVersionsRequest(), 0)
            assert not wire.is_readable(0.1)
        assert wire.receive().error_code == 0


@pytest.mark.filterwarnings("error::UserWarning")
@pytest.mark.parametrize(
    ("options", "error", "message"),
    [
        ({"topic": "a"}, TypeError, "unknown argument 'topic'"),
        ({"topics": {"a b": 1}}, ClientError, "INVALID_TOPIC"),
        ({"security": "tls"}, ValueError, "SASL_SSL"),
        ({"sasl_mechanism": "PLAIN"}, ValueError, "needs security"),
        ({"config": {"listeners": "x"}}, ValueError, "cannot be set"),
        ({"config": {" log.dirs": "/dev/null/x"}}, ValueError, "log.dirs cannot be set"),
        ({"config": {"log.dirs=/dev/null/x": ""}}, ValueError, "log.dirs cannot be set"),
        ({"broker_config": {2: {}}}, ValueError, "unknown node id 2; use 1"),
        ({"broker_config": {1: {"node.id": 2}}}, ValueError, r"broker_config\[1\]: node.id cannot be set"),
        ({"broker_config": {1: {"num.io.threads": 1}}}, UserWarning, "no effect"),
        ({"config": {"num.partition": 1}}, StartupError, "is it num.partitions"),
        ({"config": {"num.io.threads": 1}}, UserWarning, "no effect"),
    ],
)
def test_invalid_broker_options_raise_or_warn_with_an_explanation(options, error, message):
    with pytest.raises(error, match=message):
        KafkaBroker(**options).start()


@pytest.mark.extended
@pytest.mark.parametrize(
    ("kind", "options"),
    [
        (KafkaBroker, {"security": "SSL"}),
        (KafkaBroker, {"security": "SASL_PLAINTEXT"}),
        (KafkaBroker, {"security": "SASL_SSL", "sasl_mechanism": "SCRAM-SHA-256"}),
        (KafkaCluster, {"security": "SASL_SSL", "sasl_mechanism": "SCRAM-SHA-512"}),
    ],
)
def test_the_generated_tls_and_sasl_settings_work_with_three_python_clients(kind, options):
    async def with_aiokafka():
        async with AIOKafkaProducer(**kafka.aiokafka_config, acks="all") as producer:
            await producer.send_and_wait("a", b"1")

    with kind(topics="a", **options) as kafka:
        asyncio.run(with_aiokafka())
        confluent, python = Producer(kafka.confluent_config), KafkaProducer(**kafka.kafka_python_config)
        confluent.produce("a", b"2")
        confluent.flush(60)
        python.send("a", b"3").get(60)
        python.close()
        assert [one.value for one in kafka.wait_for_records("a", 3)] == [b"1", b"2", b"3"]
        with Wire(kafka.brokers[0].port) as anonymous:
            anonymous.send(m.MetadataRequest(), 1)
            assert anonymous.hung_up()


@pytest.mark.extended
def test_acls_apply_to_clients_but_not_to_the_fixtures_own_produce_and_records():
    config = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
    with KafkaCluster(2, config=config, security="SASL_PLAINTEXT") as kafka:
        kafka.produce("a", "seeded")
        topic = Producer(kafka.confluent_config).list_topics("a", 60).topics["a"]
        assert (topic.error.name(), values(kafka)) == ("TOPIC_AUTHORIZATION_FAILED", [b"seeded"])


@pytest.mark.parametrize("size", [1, pytest.param(2, marks=pytest.mark.extended)])
def test_an_authorizer_on_plaintext_applies_acls_to_anonymous_clients(size):
    config = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
    config |= {"allow.everyone.if.no.acl.found": True, "super.users": ["User:a", "User:b"]}
    with KafkaBroker(config=config) if size == 1 else KafkaCluster(size, config=config) as kafka:
        admin = AdminClient(kafka.confluent_config)
        denial = AclBinding(ResourceType.TOPIC, "a", "LITERAL", "User:ANONYMOUS", "*", "ALL", "DENY")
        admin.create_acls([denial])[denial].result()
        kafka.produce("a", "seeded")
        with pytest.raises(KafkaException, match="TOPIC_AUTHORIZATION_FAILED"):
            admin.create_partitions([NewPartitions("a", 2)])["a"].result()
        admin.create_topics([NewTopic("b")])["b"].result()
        topic = admin.list_topics("a", 60).topics["a"]
        assert (topic.error.name(), values(kafka)) == ("TOPIC_AUTHORIZATION_FAILED", [b"seeded"])


@pytest.mark.extended
def test_the_wait_methods_and_the_report_account_for_open_and_aborted_transactions(broker):
    broker.produce("a", "1", "2")
    broker.produce("c", "1")
    producer = Producer(broker.confluent_config | {"transactional.id": "open"})
    producer.init_transactions()
    producer.begin_transaction()
    producer.produce("a", "3")
    producer.flush()
    assert (len(values(broker)), len(values(broker, read_committed=False))) == (2, 3)
    for client, topic, offset in [("w", "a", 2), ("x", "a", 9), ("y", "b", 0), ("z", "c", 1)]:
        with Wire(broker.brokers[0].port, client_id=client) as wire:
            request = fetch_request(topic, offset)
            request.isolation_level, request.max_wait_ms = 1, 1
            wire.ask(request, 12)
    with Consumer(broker.confluent_config | {"group.id": "g"}) as consumer:
        consumer.commit(offsets=[TopicPartition("a", 0, 1)], asynchronous=False)
        report = broker.report()
        for group, message in (("g", "not consumed offset 1 of a-0"), ("typo", "no such group|not found")):
            with pytest.raises(TimeoutError, match=message):
                broker.wait_until_consumed(group, timeout=0)
        producer.abort_transaction()
        consumer.commit(offsets=[TopicPartition("a", 0, 2)], asynchronous=False)
    broker.wait_until_consumed("g")
    with pytest.raises(TimeoutError, match="has 2 of 3 records"):
        broker.wait_for_records("a", 3, timeout=0)
    for line in (
        "a-0: start 0, end 3",
        "a-0: committed 1, lag 2",
        "Fetch a from 'x': OFFSET_OUT_OF_RANGE (1x)",
        "'w' at offset 2 of a-0: an open transaction",
        "'x' at offset 9 of a-0: OFFSET_OUT_OF_RANGE",
        "'y' at offset 0 of b-0: the partition is empty",
        "'z' at offset 1 of c-0: it started after the last record",
    ):
        assert line in report


@pytest.mark.extended
def test_a_cluster_keeps_records_through_failovers():
    with KafkaCluster(topics="a", config={"min.insync.replicas": 2}) as cluster:
        for end in ("kill", "stop"):
            cluster.produce("a", end)
            leader = cluster.leader("a")
            getattr(leader, end)()
            assert cluster.leader("a") is not leader
            leader.restart()
            cluster.wait_until_in_sync()
        for action in ("kill", "restart"):
            for node in cluster.brokers:
                getattr(node, action)()
        cluster.wait_until_in_sync()
        assert values(cluster) == [b"kill", b"stop"]


@pytest.mark.extended
def test_a_consumer_reads_from_the_follower_in_its_rack():
    selector = {"replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector"}
    racks = {number: {"broker.rack": f"rack-{number}"} for number in (1, 2)}
    with KafkaCluster(2, topics="a", config=selector, broker_config=racks) as cluster:
        cluster.produce("a", "x")
        (follower,) = set(cluster.brokers) - {cluster.leader("a")}
        follower.restart()
        cluster.wait_until_in_sync()
        config = {"group.id": "g", "client.rack": f"rack-{follower.node_id}"}
        with Consumer(cluster.confluent_config | config) as consumer:
            consumer.assign([TopicPartition("a", 0, 0)])
            assert consumer.poll(60).value() == b"x"
        fetches = cluster.report().partition(f"Last fetches on broker {follower.node_id}:\n")[2]
        assert "(received offset(s) 0" in fetches.splitlines()[0]


def test_a_cancelled_startup_is_cleaned_up():
    async def cancel():
        entering = asyncio.create_task(kafka.__aenter__())
        await asyncio.sleep(0)
        entering.cancel()
        await asyncio.wait([entering])

    kafka = KafkaBroker()
    asyncio.run(cancel())
    with pytest.raises(RuntimeError, match="not started"):
        kafka.kill()


UNTOUCHED = """
import gc, logging, os, resource, signal, sys, threading, freezegun, barnabas.testing as testing

def state():
    return repr((
        [signal.getsignal(number) for number in signal.valid_signals()], logging.root.handlers,
        logging.root.level, gc.isenabled(), gc.get_threshold(), gc.get_freeze_count(), gc.callbacks,
        resource.getrlimit(resource.RLIMIT_NOFILE), sys.meta_path, threading.enumerate(), os.environ,
        os.listdir("/dev/fd"), os.listdir(os.environ["TMPDIR"]),
    ))

before = state()
with freezegun.freeze_time("2012-01-14"), testing.KafkaBroker(topics="a") as kafka:
    kafka.produce("a", "x")
    kafka.restart()
    try:
        kafka.wait_for_records("a", 2, timeout=0.1)
    except TimeoutError:
        print(len(kafka.records("a")))
testing.shutdown()
assert state() == before
"""


@pytest.mark.extended
def test_a_test_broker_leaves_the_hosts_signals_logging_threads_and_descriptors_unchanged(tmp_path):
    env = os.environ | {"TMPDIR": str(tmp_path), "KAFKA_NUM_PARTITIONS": "invalid"}
    done = subprocess.run(
        [sys.executable, "-X", "dev", "-c", UNTOUCHED], env=env, capture_output=True, text=True, check=False
    )
    assert (done.stderr, done.stdout) == ("", "1\n")


ABANDONED = """
import signal, time, barnabas.testing
signal.signal(signal.SIGINT, signal.default_int_handler)
kafka = barnabas.testing.KafkaBroker().start()
kafka.pause()
print(kafka.brokers[0]._process.pid, flush=True)
while True:
    time.sleep(0.05)
"""


@pytest.mark.extended
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL])
def test_the_broker_and_its_files_are_removed_when_the_host_process_is_killed(tmp_path, number):
    env = os.environ | {"TMPDIR": str(tmp_path)}
    with subprocess.Popen(
        [sys.executable, "-c", ABANDONED], env=env, stdout=subprocess.PIPE, stderr=subprocess.PIPE
    ) as host:
        pid, files = int(host.stdout.readline()), os.listdir(tmp_path)
        host.send_signal(number)
        host.communicate(timeout=60)  # the helper holds standard error until it exits
    assert (len(files), os.listdir(tmp_path)) == (1, [])
    with pytest.raises(ProcessLookupError):
        os.kill(pid, 0)
