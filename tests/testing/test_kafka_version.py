"""`kafka_version` and `--kafka-version`. tests/interop/test_release_oracle.py compares them with Kafka."""

import os
import sys
from pathlib import Path
from urllib.request import urlopen

import pytest
from confluent_kafka import Consumer, Producer

from barnabas.client import configs
from barnabas.client.cluster import Cluster
from barnabas.client.replication import describe_cluster
from barnabas.client.share_consumer import Acknowledge, ShareConsumer
from barnabas.config.settings import load_settings
from barnabas.config.sources import SettingsError
from barnabas.handlers.api.api_18_api_versions import SUPPORTED_FEATURES
from barnabas.handlers.routes import ROUTES
from barnabas.metadata.image import ConfigResourceType
from barnabas.protocol import frames
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey
from barnabas.protocol.releases import RELEASES, find_release
from barnabas.testing import KafkaBroker, KafkaCluster
from harness.broker import BarnabasBroker
from harness.wire import Wire, fetch_request
from tests.support.offered_apis import answer_to, offered, refusal
from tests.support.user_commands import run


@pytest.fixture(scope="module")
def old():
    with KafkaBroker(kafka_version="3.6.1", topics={"a": {"records": ["x"]}}) as kafka:
        yield kafka


def test_the_newest_release_limits_nothing():
    newest = find_release(RELEASES[-1])
    advertised = {key: route.advertised for key, route in ROUTES.items()}
    assert newest.limit_apis(advertised) == advertised
    assert newest.supported_features == SUPPORTED_FEATURES


@pytest.mark.extended
def test_api_versions_has_only_the_apis_and_features_of_the_release(old):
    versions, supported, finalized = offered(old.brokers[0].port)
    assert (versions[ApiKey.PRODUCE], versions[ApiKey.FETCH]) == (range(10), range(4, 16))
    assert ApiKey.CONSUMER_GROUP_HEARTBEAT not in versions
    assert (supported, finalized) == ({"metadata.version": (1, 14)}, {"metadata.version": 14})


@pytest.mark.extended
def test_a_newer_request_closes_the_connection_even_after_the_helpers_sent_it(old):
    port = old.brokers[0].port
    assert len(old.records("a")) == 1
    with old.faults.error("Fetch", "NOT_LEADER_OR_FOLLOWER") as rule:
        assert (answer_to(port, m.FetchRequest(), 18), rule.hits) == ("closed", 0)
    assert answer_to(port, m.FetchRequest(), 16) == "closed"
    assert answer_to(port, m.FetchRequest(), 15) == 0
    assert answer_to(port, m.ConsumerGroupHeartbeatRequest(), 0) == "closed"
    assert answer_to(port, m.ApiVersionsRequest(), 4) == 35
    assert "Kafka 3.6 does not offer Fetch v18" in old.report()
    assert old.metric("kafka_network_requestmetrics_requests_total", {"request": "Fetch", "version": 18}) > 0


@pytest.mark.extended
def test_a_consumer_with_the_new_protocol_gets_nothing_and_a_classic_one_works(old):
    settings = old.confluent_config | {"group.id": "g", "auto.offset.reset": "earliest"}
    new = Consumer(settings | {"group.protocol": "consumer"})
    new.subscribe(["a"])
    assert new.poll(1) is None  # librdkafka reports no error on Apache Kafka 3.6 either
    assert "running, limited to Kafka 3.6" in old.report()
    new.close()
    classic = Consumer(settings)
    classic.subscribe(["a"])
    assert classic.poll(60).value() == b"x"
    classic.close()
    old.wait_until_consumed("g")
    old.reset()
    assert old.committed_offsets("g") == {}


@pytest.mark.extended
def test_a_feature_that_is_off_by_default_fails_its_requests_until_an_upgrade():
    heartbeats = ((m.ConsumerGroupHeartbeatRequest(), 0), (m.ShareGroupHeartbeatRequest(), 1))
    with KafkaBroker(kafka_version="3.9", topics={"a": {"records": ["x"]}}) as kafka:
        port = kafka.brokers[0].port
        for release, expected in (("3.9", [35, "closed"]), ("4.1", ["on", 35]), ("4.2", ["on", "on"])):
            kafka.restart(config={"compatibility.kafka.version": release})
            assert [refusal(port, *one) for one in heartbeats] == expected
            assert "a-0: start 0, end 1" in kafka.report()
            kafka.reset()


@pytest.mark.extended
@pytest.mark.parametrize(("release", "letters"), [("4.3", 0), ("4.4", 1)])
def test_rejected_records_reach_a_dead_letter_queue_only_from_4_4_on(release, letters):
    queue = {"config": {"errors.deadletterqueue.group.enable": True}}
    topics = {"a": {"records": ["x"]}, "dlq.a": queue}
    with KafkaBroker(kafka_version=release, topics=topics) as kafka, kafka._internal.connect() as client:
        settings = {"share.auto.offset.reset": "earliest", "errors.deadletterqueue.topic.name": "dlq.a"}
        changes = [
            configs.Alteration(operation=configs.Operation.SET, name=key, value=value)
            for key, value in settings.items()
        ]
        configs.alter(client, configs.Resource(kind=ConfigResourceType.GROUP, name="g"), changes)
        consumer, received = ShareConsumer(client, "g", "a"), []
        while not received:
            consumer.poll(lambda records: received.extend(records) or Acknowledge.REJECT)
        kafka.wait_until_consumed("g")
        assert len(kafka.records("dlq.a")) == letters


@pytest.mark.extended
def test_a_cluster_of_the_oldest_release_replicates_transactions_through_a_failover():
    with KafkaCluster(kafka_version="3.0", topics={"a": 3}) as cluster:
        producer = Producer(cluster.confluent_config | {"transactional.id": "t"})
        producer.init_transactions(60)
        for value in "12":
            producer.begin_transaction()
            for partition in range(3):
                producer.produce("a", value, partition=partition)
            producer.commit_transaction(60)
            if value == "1":
                cluster.leader("a").kill()
        assert [one.value for one in cluster.wait_for_records("a", 6)] == [b"1", b"2"] * 3
        cluster.recover()
        cluster.wait_until_in_sync()
        for node in cluster.brokers:
            assert answer_to(node.port, m.FetchRequest(), 13) == "closed"
            assert answer_to(node.port, m.DescribeQuorumRequest(), 1) == "closed"  # a forwarded API


@pytest.mark.extended
def test_serve_limits_its_listener_and_the_fast_path(tmp_path):
    broker = BarnabasBroker(tmp_path)
    plain = broker.command()
    broker.command = lambda: [*plain, "--kafka-version", "3.0"]
    with broker:
        with Wire(broker.port) as wire:
            wire.make_topic("a")
            assert wire.produce_values("a", [b"x"]) == 0
            assert wire.fetch("a", 0).high_watermark == 1
        assert answer_to(broker.port, fetch_request("a", 0), 13) == "closed"
        assert offered(broker.port)[1:] == ({}, {})


@pytest.mark.slow
def test_run_limits_its_broker_and_the_commands_work_with_it():
    script = """
        barnabas topics create a && echo x | barnabas produce a &&
        barnabas consume a --group g --from-beginning --exit-at-end && barnabas groups describe g && exit 7
    """
    command = [sys.executable, "-m", "barnabas", "run", "--kafka-version", "3.0", "--report"]
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    done = run(*command, "--", "sh", "-c", script, PATH=path)
    assert (done.returncode, "limited to Kafka 3.0" in done.stdout) == (7, True), done.stdout


@pytest.mark.extended
def test_the_cluster_and_its_config_resources_can_be_described_with_older_versions():
    kinds = (ConfigResourceType.TOPIC, ConfigResourceType.CLIENT_METRICS)
    with KafkaBroker(kafka_version="3.9", topics="a") as kafka:
        with Cluster([("127.0.0.1", kafka.brokers[0].port)]) as client:
            change = configs.Alteration(operation=configs.Operation.SET, name="interval.ms", value="1000")
            configs.alter(client, configs.Resource(kind=kinds[1], name="m"), [change])
            assert [(one.kind, one.name) for one in configs.list_resources(client, kinds)] == [
                (kinds[0], "a"),
                (kinds[1], "m"),
            ]
            assert len(describe_cluster(client).brokers) == 1
        assert "ApiVersions" not in kafka.report()  # negotiating a lower version is no error


@pytest.mark.slow
@pytest.mark.parametrize("release", ["3.0", "3.9"])
def test_the_console_and_the_schema_registry_work(release):
    with KafkaBroker(kafka_version=release, console=True, schema_registry=True) as kafka:
        kafka.schemas.register("a-value", {"type": "string"})
        kafka.produce("a", "x")
        pages = "topics groups transactions schemas topic?topic=a configs?topic=a records?topic=a"
        for page in ("", *pages.split()):
            with urlopen(kafka.console_url + page) as response:
                assert response.status == 200


@pytest.mark.parametrize("given", ["2.8", "4.5", "3", "3.6.x", "", "latest", 3.6])
def test_an_unknown_release_is_refused(given):
    with pytest.raises(ValueError, match=r"kafka_version.*(use 3\.0, 3\.1|must be a string)"):
        KafkaBroker(kafka_version=given)


def test_a_setting_that_cannot_apply_is_refused():
    for text in ("2.8", ""):
        with pytest.raises(SettingsError, match=f"{text!r} is not a known Kafka release"):
            load_settings(overrides=[f"compatibility.kafka.version={text}"])
    member = ["process.roles=broker", "controller.quorum.bootstrap.servers=127.0.0.1:1"]
    member += ["controller.listener.names=CONTROLLER", "listeners=PLAINTEXT://127.0.0.1:0"]
    with pytest.raises(SettingsError, match="besides the inter-broker listener"):
        load_settings(overrides=[*member, "compatibility.kafka.version=3.6"])


def min_isr_of(kafka):
    with Cluster([("127.0.0.1", kafka.brokers[0].port)]) as client:
        topic = configs.Resource(kind=ConfigResourceType.TOPIC, name="a")
        (found,) = configs.describe(client, topic, keys=["min.insync.replicas"])
    return found.value, found.source


@pytest.mark.extended
@pytest.mark.parametrize(
    ("kind", "release"), [(KafkaBroker, "3.6"), (KafkaCluster, "3.6"), (KafkaBroker, "4.0")]
)
def test_a_release_without_elr_stores_no_min_insync_replicas(kind, release):
    with kind(kafka_version=release, topics="a") as kafka:
        assert min_isr_of(kafka) == ("1", "default")
        with kafka._internal.connect() as client:
            change = configs.Alteration(
                operation=configs.Operation.SET, name="min.insync.replicas", value="3"
            )
            configs.alter(client, configs.Resource(kind=ConfigResourceType.BROKER, name="1"), [change])
        kafka.reset()
        assert min_isr_of(kafka) == ("1", "default")
        kafka.restart(config={"min.insync.replicas": 2})
        assert min_isr_of(kafka) == ("2", "static")
    with KafkaBroker(kafka_version="4.1", topics="a") as kafka:
        assert min_isr_of(kafka) == ("1", "all brokers")


def send_header(port, key, version, client_id):
    with Wire(port) as wire:
        wire.ask(m.ApiVersionsRequest(client_software_name="relic", client_software_version="0.9"), 3)
        header = bytes(frames.encode_request_header(key, version, 7, client_id))
        wire.sock.sendall(len(header).to_bytes(4, "big") + header)
        assert wire.hung_up()


@pytest.mark.extended
@pytest.mark.parametrize("options", [{"kafka_version": "3.6"}, {}])
def test_the_log_and_the_report_name_a_client_that_sends_a_removed_version(options):
    why = "CreateTopics v0 is not served: Kafka 4.0 removed this version"
    with KafkaBroker(**options) as kafka:
        port = kafka.brokers[0].port
        for key, version in (ApiKey.CREATE_TOPICS, 99), (ApiKey.CREATE_TOPICS, -1), (ApiKey.SHARE_FETCH, 0):
            send_header(port, key, version, "other")
        assert "Kafka 4.0 removed" not in kafka.log
        for _ in range(25):  # more than the log takes in a minute
            send_header(port, ApiKey.CREATE_TOPICS, 0, "earlier")
        assert f"client 'earlier' (relic 0.9): {why}" in kafka.log
        kafka.clear_report()
        kafka.faults.add_partitions("a")  # this rule decodes CreateTopics early
        send_header(port, ApiKey.CREATE_TOPICS, 0, "app")
        assert f"CreateTopics from 'app': connection closed: {why}" in kafka.report()
