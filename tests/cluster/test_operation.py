"""What an operator does with a running cluster, under either kind of controller."""

import json
import re
import socket
import subprocess
import sys
from contextlib import closing
from urllib.request import urlopen

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from barnabas.config.cluster import RACK_AWARE_SELECTOR
from barnabas.protocol import messages as m
from harness.batches import build_batch
from harness.cluster import BARNABAS, KAFKA, TIMEOUT_S, Cluster, eventually
from harness.confinement import Confinement
from harness.kafka_tools import shared_tools
from tests.cluster import requests

pytestmark = [pytest.mark.interop, pytest.mark.timeout(400)]


def barnabas(*arguments, prefix=()):
    command = [*prefix, sys.executable, "-m", "barnabas", *map(str, arguments)]
    return subprocess.run(command, capture_output=True, text=True, check=False)


@pytest.fixture(scope="module", params=[BARNABAS, KAFKA])
def cluster(request, tmp_path_factory):
    overrides = {
        "broker.session.timeout.ms": "60000",
        "replica.lag.time.max.ms": "60000",
        "replica.selector.class": RACK_AWARE_SELECTOR,
        "metadata.log.max.record.bytes.between.snapshots": "1000",
        "controller.quorum.fetch.snapshot.max.bytes": "500",
    }
    made = Cluster(tmp_path_factory.mktemp("cluster"), controllers=[request.param], overrides=overrides)
    for node in made.brokers.values():
        node.properties["broker.rack"] = f"rack-{node.node_id}"
    made.brokers[2].properties["metrics.listener"] = f"127.0.0.1:{made.reserve_port()}"
    with made:
        yield made


def write(cluster, topic_id, acks=-1, leader=1):
    request = requests.produce(topic_id, 0, build_batch([b"v"] * 5), acks=acks, timeout_ms=30_000)
    eventually(lambda: not requests.result(cluster.brokers[leader].ask(request)).error_code, "the leader")


def test_a_consumer_fetches_from_the_follower_in_its_rack_and_the_metrics_show_it(cluster):
    write(cluster, cluster.create_topic("near"))
    write(cluster, cluster.create_topic("followed", [(2, 1)]), leader=2)
    with closing(
        Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "g", "client.rack": "rack-2"})
    ) as consumer:
        consumer.assign([TopicPartition("near", 0, 0)])
        assert [one.value() for one in consumer.consume(5, TIMEOUT_S)] == [b"v"] * 5
    with urlopen(
        f"http://{cluster.brokers[2].properties['metrics.listener']}/metrics", timeout=TIMEOUT_S
    ) as page:
        text = page.read().decode()
    for name in ('bytesout_total{topic="near"}', "replicationbytesin_total"):
        assert re.search(f"^kafka_server_brokertopicmetrics_{re.escape(name)} [1-9]", text, re.MULTILINE)
    counts = dict(re.findall(r'totaltimems_count\{request="Fetch(\w*)"\} (\d+)', text))
    assert int(counts[""]) - int(counts["Follower"]) == int(counts["Consumer"]) > 0 < int(counts["Follower"])


def test_explain_and_describe_name_the_follower_that_lags(cluster):
    topic_id = cluster.create_topic("held", [(1, 3)])
    write(cluster, topic_id)
    describe = "cluster", "describe", "-b", cluster.brokers[1].bootstrap, "--topic", "held"
    (partition,) = json.loads(barnabas(*describe, "-o", "json").stdout)["partitions"]
    assert (partition["leader"], partition["isr"], partition["lag"]) == (1, [1, 3], {"3": 0})
    cluster.brokers[3].pause()
    try:
        write(cluster, topic_id, acks=1)
        said = barnabas("explain", "fetch", "held", 0, 5, "-b", cluster.brokers[1].bootstrap)
        described = barnabas(*describe, "--timeout", 3).stdout
    finally:
        cluster.brokers[3].resume()
    assert "held back by follower 3, which is at offset 5" in " ".join(said.stdout.split()), said
    assert re.search(r"rack-3 +unreachable.*1,3 +3:\?", described, re.DOTALL)


def test_explain_does_not_call_a_transaction_hanging_that_another_broker_coordinates(cluster):
    cluster.create_topic("open", [(1,), (2,), (3,)])
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": "healthy"})
    producer.init_transactions(TIMEOUT_S)
    producer.begin_transaction()
    for partition in range(3):
        producer.produce("open", b"v", partition=partition)
    assert producer.flush(TIMEOUT_S) == 0
    texts = []
    for partition, leader in enumerate(cluster.brokers.values()):
        fetch = "open", partition, 0, "--isolation", "read_committed", "-b", leader.bootstrap
        steps = json.loads(barnabas("explain", "fetch", *fetch, "-o", "json").stdout)["steps"]
        texts += [step["text"] for step in steps if step["step"] == "transaction"]
    producer.commit_transaction(TIMEOUT_S)
    assert sum("'healthy', Ongoing" in text for text in texts) == 1, texts
    assert sum("its coordinator may be another broker" in text for text in texts) == 2, texts


def test_a_first_produce_auto_creates_its_topic(cluster):
    producer, results = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True}), []
    producer.produce("automatic", b"v", on_delivery=lambda error, _: results.append(error))
    producer.flush(TIMEOUT_S)
    assert results == [None]


@pytest.mark.parametrize(
    ("kind", "name", "key", "value"),
    [
        (4, "2", "max.connections", "777"),
        (4, "", "message.max.bytes", "999999"),
        (8, "2", "barnabas", "INFO"),
    ],
)
def test_an_invalid_config_value_is_refused_and_a_valid_one_is_described(cluster, kind, name, key, value):
    node = cluster.brokers[2]
    assert requests.result(node.ask(requests.set_config(kind, name, key, "nonsense"))).error_code
    assert not requests.result(node.ask(requests.set_config(kind, name, key, value))).error_code
    resource = m.DescribeConfigsRequestDescribeConfigsResource(
        resource_type=kind, resource_name=name, configuration_keys=[key]
    )
    assert node.ask(m.DescribeConfigsRequest(resources=[resource])).results[0].configs[0].value == value


def test_kafkas_tools_reassign_a_partition_elect_its_leader_and_describe_the_quorum(cluster, tmp_path):
    def tool(name, *arguments):
        done = shared_tools().run(
            f"org.apache.kafka.tools.{name}", "--bootstrap-server", cluster.bootstrap, *arguments
        )
        assert done.status == 0, done
        return done.out

    write(cluster, cluster.create_topic("moved", [(1, 2)]))
    plan = tmp_path / "plan.json"
    plan.write_text(
        json.dumps({"version": 1, "partitions": [{"topic": "moved", "partition": 0, "replicas": [3, 1]}]})
    )
    reassign = "reassign.ReassignPartitionsCommand", "--reassignment-json-file", str(plan)
    tool(*reassign, "--execute")
    eventually(lambda: "is completed" in tool(*reassign, "--verify"), "the reassignment")
    tool("LeaderElectionCommand", "--election-type", "preferred", "--topic", "moved", "--partition", "0")
    eventually(lambda: cluster.leader("moved").node_id == 3, "the election")
    assert cluster.brokers[3].log_bytes("moved", 0) == cluster.brokers[1].log_bytes("moved", 0) != b""
    assert re.search(r"LeaderId:\s+101", tool("MetadataQuorumCommand", "describe", "--status"))


@pytest.mark.parametrize(
    "cause",
    [
        "wrong cluster id",
        "duplicate node id",
        "is a controller",
        "quorum is unreachable",
        "is a broker listener",
    ],
)
def test_a_refused_startup_names_its_cause_and_changes_nothing(cluster, tmp_path, cause):
    node_id = {"duplicate node id": 1, "is a controller": 101}.get(cause, 9)
    other = {
        "quorum is unreachable": f"127.0.0.1:{cluster.reserve_port()}",
        "is a broker listener": cluster.live[0].bootstrap,
    }
    if cause == "wrong cluster id":
        (tmp_path / ".lock").touch()
        (tmp_path / "meta.properties").write_text("version=1\ncluster.id=another\nnode.id=9\n")
    before = {path: path.read_bytes() for path in tmp_path.iterdir()}
    settings = {
        "process.roles": "broker",
        "node.id": node_id,
        "controller.quorum.bootstrap.servers": other.get(cause, cluster.controllers[0].bootstrap),
        "initial.broker.registration.timeout.ms": 1000 if "unreachable" in cause else 4000,
    }
    done = barnabas(
        "serve",
        "--listen",
        "127.0.0.1:0",
        "--data-dir",
        tmp_path,
        *(f"--override={k}={v}" for k, v in settings.items()),
        prefix=Confinement().prepare({"log.dirs": str(tmp_path)}),
    )
    assert done.returncode == 1
    assert re.fullmatch(f"barnabas: .*{cause}.*", done.stderr.splitlines()[-1]), done.stderr
    assert {path: path.read_bytes() for path in tmp_path.iterdir()} == before


def test_a_broker_refuses_connections_until_it_can_serve_them(tmp_path):
    """franz-go fails its buffered records if a new connection is closed before the first response."""
    with Cluster(tmp_path, [BARNABAS]) as cluster:
        (controller,), (broker,) = cluster.controllers, cluster.live
        broker.stop()
        controller.stop()
        logged = broker.log_path.stat().st_size
        broker.launch()
        eventually(lambda: b"Connection refused" in broker.log_path.read_bytes()[logged:], "a first attempt")
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((broker.host, broker.port))
        controller.start()
        broker.wait_ready()
        assert broker.ask(m.MetadataRequest(topics=[])).brokers
