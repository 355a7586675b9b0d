"""Setting up test brokers: ports, node ids, listeners, seeds and resets."""

import socket
import subprocess
import sys
from contextlib import closing
from datetime import timedelta

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from barnabas.client import configs, groups, security, transactions
from barnabas.client.share_consumer import Acknowledge, ShareConsumer
from barnabas.metadata.image import ConfigResourceType
from barnabas.protocol import messages as m
from barnabas.security.errors import AuthenticationError
from barnabas.security.sasl.client import Credentials
from barnabas.testing import ClientError, KafkaBroker, KafkaCluster, StartupError
from barnabas.testing.seed import command_topics, load_seed
from harness.namespaces import Namespaces
from harness.ports import claimable_ports
from harness.security import log_in
from harness.wire import Wire

pytestmark = pytest.mark.extended

AWKWARD = 'a"b\\c é;${x}'
USERS = {
    "alice": {"password": AWKWARD, "acls": [{"topic": "or", "prefixed": True, "operations": ["write"]}]},
    "bob.b-1": "secret",
}


def contents(kafka, topic):
    return [(one.partition, one.offset, one.key, one.value) for one in kafka.records(topic)]


def alter(client, kind, name, key, value):
    change = configs.Alteration(operation=configs.Operation.SET, name=key, value=value)
    configs.alter(client, configs.Resource(kind=kind, name=name), [change])


def test_the_given_port_and_node_ids_are_used_and_a_port_in_use_fails_startup():
    (port,) = claimable_ports(1)
    with KafkaBroker(port=port, config={"node.id": 0}) as kafka:
        kafka.restart()
        assert Producer(kafka.confluent_config).list_topics(timeout=60).brokers[0].port == port
        with pytest.raises(StartupError, match=f"cannot listen on port {port}"):
            KafkaBroker(port=port).start()
    with KafkaCluster(2, topics={"a": 2}, config={"broker.id": "999"}) as cluster:
        assert {cluster.leader("a", number).node_id for number in (0, 1)} == {999, 1000}


@pytest.mark.parametrize("mechanism", ["PLAIN", "SCRAM-SHA-256"])
def test_declared_users_log_in_and_their_acls_are_enforced_after_a_reset(mechanism):
    def error(*user):
        return Producer(kafka.login(*user).confluent_config).list_topics("orders", 60).topics["orders"].error

    with KafkaBroker(topics="orders", users=USERS, sasl_mechanism=mechanism) as kafka:
        kafka.reset()
        assert (error(), error("alice"), error("bob.b-1").name()) == (
            None,
            None,
            "TOPIC_AUTHORIZATION_FAILED",
        )


def test_the_container_listener_is_reachable_from_another_network_namespace_and_the_others_are_not():
    try:
        network = Namespaces()
    except OSError, subprocess.CalledProcessError:
        pytest.skip("needs root and iproute2")
    with network:
        host = network.add(1).rpartition(".")[0] + ".254"
        kafka = KafkaBroker(topics="a", security="SASL_SSL", container_listener=host)
        with pytest.warns(UserWarning, match="open to the network"):
            kafka.start()
        network.callback(kafka.close)
        config = kafka.confluent_config | {"bootstrap.servers": kafka.container_bootstrap_servers}
        script = f"import confluent_kafka as c; p = c.Producer({config}); p.produce('a', 'x'); p.flush(60)"
        subprocess.run([*network.prefix(1), sys.executable, "-c", script], check=True)
        assert contents(kafka, "a") == [(0, 0, None, b"x")]
        for port in (kafka.brokers[0].port, kafka.brokers[0]._internal_port):
            with pytest.raises(ConnectionRefusedError):
                socket.create_connection((host, port))


@pytest.mark.quick(cases=1)
@pytest.mark.filterwarnings("ignore:the container listener")
@pytest.mark.parametrize("mechanism", ["PLAIN", "SCRAM-SHA-256"])
def test_the_container_listener_refuses_the_manuals_password_but_takes_the_tests_own(mechanism):
    def log_in_as(user, password):
        with Wire(int(kafka.container_bootstrap_servers.rpartition(":")[2])) as wire:
            log_in(wire, Credentials(mechanism, user, password))

    options = {"users": {"shop": "chosen"}, "sasl_mechanism": mechanism, "container_listener": "127.0.0.1"}
    with KafkaBroker(**options) as kafka:
        log_in_as("shop", "chosen")
        log_in_as("test", kafka.confluent_config["sasl.password"])
        with pytest.raises(AuthenticationError):
            log_in_as("test", "test-secret")
    assert KafkaBroker(security="SASL_PLAINTEXT")._spec.passwords == {"test": "test-secret"}


@pytest.mark.parametrize("kind", [KafkaBroker, KafkaCluster])
def test_reset_restores_the_declared_topics_and_removes_groups_configs_quotas_users_and_faults(kind):
    declared = {
        "a": {"partitions": 2, "config": {"retention.ms": 10**9}, "records": [{"value": "s", "partition": 1}]}
    }
    with kind(topics=declared) as kafka, kafka._internal.connect() as client:
        shared = Producer(kafka.confluent_config | {"enable.idempotence": True})
        shared.produce("a", "old", partition=0)
        shared.flush()
        kafka.produce("extra", "x")
        with Consumer(kafka.confluent_config | {"group.id": "done"}) as consumer:
            consumer.commit(offsets=[TopicPartition("a", 0, 1)], asynchronous=False)
        abandoned = Producer(kafka.confluent_config | {"transactional.id": "open"})
        abandoned.init_transactions()
        abandoned.begin_transaction()
        abandoned.produce("a", "uncommitted", partition=1)
        abandoned.flush()
        protocol = m.JoinGroupRequestJoinGroupRequestProtocol(name="range", metadata=b"")
        member = {"member_id": "gone", "subscribed_topic_names": ["a"]}
        timeouts = {"rebalance_timeout_ms": 300_000}
        for request in (
            m.JoinGroupRequest(
                group_id="classic", group_instance_id="i", protocol_type="x", protocols=[protocol],
                session_timeout_ms=300_000, **timeouts,
            ),
            m.ConsumerGroupHeartbeatRequest(group_id="new", topic_partitions=[], **member, **timeouts),
            m.ShareGroupHeartbeatRequest(group_id="share", **member),
        ):  # fmt: skip
            coordinator = groups.ask_coordinator(client, request.group_id, lambda broker: broker)
            assert client.request_broker(coordinator, request.api_key, request).error_code == 0
        alter(client, ConfigResourceType.BROKER, "", "message.max.bytes", "1")
        alter(client, ConfigResourceType.GROUP, "share", "share.auto.offset.reset", "earliest")
        security.alter_quotas(client, (("client-id", "x"),), {"producer_byte_rate": 1})
        security.set_password(client, "eve", "SCRAM-SHA-256", "x")
        kafka.faults.drop_request("Produce")
        kafka.brokers[-1].kill()

        kafka.reset()

        shared.produce("a", "new", partition=0)
        assert shared.flush(60) == 0
        assert contents(kafka, "a") == [(0, 0, None, b"new"), (1, 0, None, b"s")]
        with kafka._internal.connect() as after:
            assert [one.name for one in after.topics() if not one.internal] == ["a"]
            assert not any(
                [groups.list_groups(after), security.list_quotas(after), security.list_users(after)]
            )
            assert not transactions.list_transactions(after, ["Ongoing"])
            assert not configs.list_resources(after, [ConfigResourceType.GROUP])
            topic = configs.describe(after, configs.Resource(kind=ConfigResourceType.TOPIC, name="a"))
            assert {one.name: one.value for one in topic}["retention.ms"] == str(10**9)


def test_produce_and_delete_topic_accept_the_fields_of_a_returned_record(broker):
    broker.produce("a", bytearray(b"v"), key="k", headers=[("h", "1"), ("h", None)], timestamp_ms=7)
    (one,) = broker.records("a")
    broker.produce(
        "b",
        one.value,
        key=one.key,
        headers=one.headers,
        partition=one.partition,
        timestamp_ms=one.timestamp_ms,
    )
    assert broker.records("b") == [one._replace(topic="b", headers=(("h", b"1"), ("h", None)))]
    broker.delete_topic(one.topic)
    assert broker.records("a", missing_ok=True) == []
    for call in (broker.records, broker.delete_topic):
        with pytest.raises(ClientError, match="UNKNOWN_TOPIC"):
            call("a")


def test_an_invalid_argument_is_named_in_the_error():
    with KafkaCluster(1, topics="a", config={"auto.create.topics.enable": False}) as k:
        for call, message in (
            (lambda: k.create_topic("t", "3"), "partitions must be an integer, not str '3'"),
            (lambda: k.create_topic("t", {"cleanup.policy": "compact"}), "partitions must"),
            (lambda: k.create_topic(["t"]), "name must be a string"),
            (lambda: k.create_topic("t", replication_factor=2**20), "replication_factor must be from"),
            (lambda: k.create_topic("t", config="a=b"), "config must be a dict"),
            (lambda: k.create_topic("t", config={"retention.ms": None}), r"config\['retention.ms'\]"),
            (lambda: k.delete_topic(None), "name must"),
            (lambda: k.produce(b"a", "x"), "topic must"),
            (lambda: k.produce("a", ["x", "y"]), "each of values must be bytes, str or None, not list"),
            (lambda: k.produce("a", "x", key=1), "key must"),
            (lambda: k.produce("a", "x", headers=["h"]), "headers must be a dict"),
            (lambda: k.produce("a", "x", headers={b"h": "v"}), "each key of headers"),
            (lambda: k.produce("a", "x", partition="0"), "partition must"),
            (lambda: k.produce("a", "x", partition=1), "there is no 1"),
            (lambda: k.produce("a", "x", timestamp_ms=1.5), "timestamp_ms must"),
            (lambda: k.produce("missing", "x"), "topic missing: UNKNOWN_TOPIC"),
            (lambda: k.records("a", read_committed="no"), "read_committed must"),
            (lambda: k.wait_for_records("a b"), "topic 'a b'"),
            (lambda: k.wait_for_records("a", "1"), "count must"),
            (lambda: k.wait_for_records("a", timeout=None), "timeout must"),
            (lambda: k.wait_until_consumed(None), "group must"),
            (lambda: k.wait_until_consumed("g", ["a"]), "each of topics"),
            (lambda: k.wait_until_in_sync(timeout=float("nan")), "timeout must"),
            (lambda: k.leader("a", "0"), "partition must"),
            (lambda: k.login("nobody"), "user must be one of test"),
            (lambda: k.faults.advance_clock(timedelta(days=1)), "seconds must"),
            (lambda: k.faults.delay("Produce", timedelta(days=1)), "seconds must"),
            (lambda: k.faults.disk_full(topic=b"a"), "topic must"),
            (lambda: KafkaCluster("3"), "brokers must"),
            (lambda: KafkaBroker(port="9092"), "port must"),
            (lambda: KafkaBroker(config={"node.id": "x"}), "node.id must"),
            (lambda: KafkaBroker(topics={"t": "3"}), "topics.t.partitions must"),
            (lambda: KafkaBroker(topics={"t": {"partition": 3}}), "topics.t has the unknown key 'partition'"),
            (lambda: KafkaBroker(container_listener=True), "container_listener"),
            (lambda: KafkaBroker(container_listener="29092"), "container_listener"),
            (lambda: KafkaBroker(users={"a": "b"}, security="SSL"), "users need security"),
            (lambda: KafkaBroker(users={"a@b": "c"}), "use a SCRAM"),
        ):
            with pytest.raises((ClientError, ValueError), match=message):
                call()
        assert k.records("a") == []


def test_wait_until_consumed_supports_share_groups(broker):
    broker.produce("a", "1", "2")
    with broker._internal.connect() as client:
        alter(client, ConfigResourceType.GROUP, "g", "share.auto.offset.reset", "earliest")
        consumer, received = ShareConsumer(client, "g", "a"), []
        while len(received) < 2:
            consumer.poll(lambda records: received.extend(records) or Acknowledge.ACCEPT)
    broker.wait_until_consumed("g")
    broker.produce("a", "3")
    with pytest.raises(TimeoutError, match="has not consumed offset"):
        broker.wait_until_consumed("g", "a", timeout=0)
    assert "'g': " in broker.report()


def test_wait_for_cleanup_returns_after_due_retention_and_compaction_have_run():
    records = [{"key": "k", "value": value} for value in "123"]
    day_ms = 86_400_000
    configs = {
        "expiring": {"retention.ms": day_ms},
        "compacted": {"cleanup.policy": "compact", "segment.ms": day_ms},
        "kept": {"retention.ms": 3 * day_ms},
    }
    never = {"log.retention.check.interval.ms": 9 * day_ms, "log.cleaner.backoff.ms": 9 * day_ms}
    topics = {name: {"config": config, "records": records} for name, config in configs.items()}
    with KafkaBroker(topics=topics, config=never) as kafka:
        for seconds, expected in ((3600, [b"123", b"123", b"123"]), (86_400, [b"", b"3", b"123"])):
            kafka.faults.advance_clock(seconds)
            kafka.wait_for_cleanup(timeout=100)
            assert [b"".join(one.value for one in kafka.records(name)) for name in configs] == expected


@pytest.mark.parametrize(("compacts", "kept"), [(True, 1), (False, 3)])
def test_wait_for_cleanup_compacts_internal_topics_unless_the_cleaner_is_off(compacts, kept):
    config = {"log.roll.hours": 1, "log.cleaner.backoff.ms": 10**9, "log.cleaner.enable": compacts}
    with KafkaBroker(topics="a", config=config) as kafka:
        with closing(Consumer(kafka.confluent_config | {"group.id": "g"})) as consumer:
            for offset in range(3):
                consumer.commit(offsets=[TopicPartition("a", 0, offset)], asynchronous=False)
        kafka.faults.advance_clock(7200)
        kafka.wait_for_cleanup(timeout=100)
        assert len(kafka.records("__consumer_offsets")) == kept
        kafka.restart()
        assert kafka.committed_offsets("g") == {"a": {0: 2}}


def test_changed_settings_add_up_and_last_until_recover():
    with KafkaBroker(topics={"a": {"records": ["x"]}}) as kafka:
        kafka.restart(config={"num.partitions": 3})
        with pytest.warns(UserWarning, match="num.io.threads has no effect"):
            kafka.restart(config={"auto.create.topics.enable": False, "num.io.threads": 1})
        kafka.kill()
        kafka.restart()
        kafka.create_topic("wide")
        with pytest.raises(ClientError):
            kafka.produce("missing", "x")
        kafka.recover()
        kafka.produce("narrow", "x")
        assert [partition_count(kafka, name) for name in ("wide", "narrow")] == [3, 1]
        assert contents(kafka, "a") == [(0, 0, None, b"x")]


def partition_count(kafka, topic):
    return kafka.metric("kafka_log_log_numlogsegments", {"topic": topic})


def test_a_restart_with_bad_settings_leaves_the_broker_running_with_its_previous_ones():
    with KafkaBroker() as kafka:
        kafka.restart(config={"num.partitions": 2})
        for key in ("listeners", "node.id", "super.users"):
            with pytest.raises(ValueError, match=f"{key} cannot be"):
                kafka.restart(config={key: "1"})
        with pytest.raises(StartupError, match=r"num\.partitions"):
            kafka.restart(config={"num.partitions": "many"})
        kafka.create_topic("a")
        assert partition_count(kafka, "a") == 2


@pytest.mark.slow
def test_a_cluster_restarts_its_brokers_and_its_controller_with_changed_settings():
    with KafkaCluster(2, topics={"a": {"records": ["x"]}}) as cluster:
        cluster.brokers[1].kill()
        cluster.restart(config={"num.partitions": 3})
        cluster.create_topic("wide", replication_factor=1)
        cluster.brokers[1].restart(config={"broker.rack": "east"})
        with Wire(cluster.brokers[1].port) as wire:
            brokers = wire.ask(m.MetadataRequest(topics=[]), 12).brokers
        assert {one.node_id: one.rack for one in brokers} == {1: None, 2: "east"}
        cluster.recover()
        cluster.create_topic("narrow", replication_factor=1)
        cluster.wait_until_in_sync()
        assert [partition_count(cluster, name) for name in ("wide", "narrow", "a")] == [3, 1, 2]
        assert [partition_count(node, "a") for node in cluster.brokers] == [1, 1]
        assert cluster.metrics()['kafka_log_log_logendoffset{partition="0",topic="a"}'] == 2


def test_a_metric_adds_up_the_series_with_the_given_labels():
    name = "kafka_server_brokertopicmetrics_messagesin_total"
    with KafkaBroker(
        topics={"a": {"records": ["1", "2"]}, "b": {"partitions": 2, "records": ["3"]}}
    ) as kafka:
        assert [kafka.metric(name, {"topic": topic}) for topic in "abc"] == [2, 1, 0]
        assert kafka.metric(name) == kafka.metrics()[name] == kafka.metric("kafka_log_log_logendoffset") == 3
        assert kafka.metric("kafka_log_log_logendoffset", {"topic": "b", "partition": 0}) == 1
        assert kafka.metric("kafka_network_requestmetrics_totaltimems_count", {"request": "Produce"}) == 2
        assert kafka.metric("kafka_consumergroup_lag", {"consumergroup": "none"}) == 0
        with pytest.raises(ValueError, match=f"did you mean {name}"):
            kafka.metric(name.removesuffix("_total"))
        with pytest.raises(ValueError, match="no label 'topics'; use topic"):
            kafka.metric(name, {"topics": "a"})
        kafka.stop()
        with pytest.raises(RuntimeError, match="running"):
            kafka.metrics()


def test_a_new_broker_sees_environment_variables_set_after_an_earlier_one_started(broker, monkeypatch):
    monkeypatch.setenv("PARTITIONS", "3")
    providers = {
        "config.providers": "env",
        "config.providers.env.class": "org.apache.kafka.common.config.provider.EnvVarConfigProvider",
    }
    with KafkaBroker(topics="a", config=providers | {"num.partitions": "${env:PARTITIONS}"}) as later:
        later.produce("a", "x", partition=2)
        assert contents(later, "a") == [(2, 0, None, b"x")]


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (b"topics:\n  - a", "not valid TOML"),
        (b"[topic.a]", "unknown key 'topic'"),
        (b"[topics.a.b]", "topics.a has the unknown key 'b'"),
        (b"[[topics]]\nname = 'a'", "each name in topics"),
        (b"topics.a.records = ['caf\xe9']", "line 1 is not UTF-8"),
        (b"topics.a.records = 'x'", "topics.a.records must be a list"),
        (b"topics.a.records = ['x', {value = 1}]", r"topics.a.records\[1\].value must"),
        (b"users.a.password = 1234", "users.a needs a name and a password"),
        (b"users.a = {password = 'x', acls = [{topic = 't'}]}", "needs operations"),
        (b"users.a = {password = 'x', acls = [{topic = 't', operations = ['red']}]}", "unknown 'red'"),
        (
            b"users.a = {password = 'x', acls = [{topic = 't', operations = ['all'], deny = 'no'}]}",
            "deny must",
        ),
    ],
)
def test_an_invalid_seed_file_raises_an_error_that_names_the_mistake(tmp_path, content, message):
    (path := tmp_path / "seed.toml").write_bytes(content)
    with pytest.raises(ValueError, match=message):
        load_seed(path)


def test_topic_options_override_kafka_create_topics_which_overrides_the_seed_file(tmp_path):
    (path := tmp_path / "seed.toml").write_text("[topics.a]\npartitions = 9\nconfig.segment.ms = 5", "utf-16")
    environ, warned = {"KAFKA_CREATE_TOPICS": "a:2:3, b:4:1:compact,delete,c,no good:1,"}, []
    topics = load_seed(path, command_topics({"a": -1, "b": 5}, environ, 1, warned.append)).topics
    assert {name: (one.partitions, one.replication_factor, one.config) for name, one in topics.items()} == {
        "a": (2, 1, {"segment.ms": "5"}),
        "b": (5, 1, {"cleanup.policy": "compact,delete"}),
        "c": (-1, -1, {}),
    }
    assert ["a gets 1 replica" in warned[0], "'no good:1' is ignored" in warned[1]] == [True, True]


def test_each_broker_spreads_its_partitions_over_its_log_directories():
    with KafkaCluster(2, log_dirs=3, topics={"a": 3}) as cluster:
        cluster.produce("a", "x", partition=2)
        cluster.brokers[0].kill()
        cluster.recover()
        for node in cluster.brokers:
            assert [len(list(path.glob("a-*"))) for path in node.log_dirs] == [1, 1, 1]
        assert contents(cluster, "a") == [(2, 0, None, b"x")]


def test_the_controller_has_its_own_address_and_settings():
    settings = {"num.partitions": 4, "num.io.threads": 1}
    with pytest.warns(UserWarning, match="num.io.threads has no effect"):
        cluster = KafkaCluster(1, controller_config=settings, topics=["a"]).start()
    with closing(cluster), Wire(int(cluster.controller_address.partition(":")[2])) as wire:
        (controller,) = wire.ask(m.DescribeClusterRequest(endpoint_type=2), 1).brokers
        assert (controller.broker_id, f"{controller.host}:{controller.port}") == (
            1000,
            cluster.controller_address,
        )
        assert "a-3: start 0" in cluster.report()
