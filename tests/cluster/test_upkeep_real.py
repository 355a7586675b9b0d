"""The cluster commands on processes, Apache Kafka's too, and the same verdict on every surface."""

import json
import re
from contextlib import closing

import pytest
from click.testing import CliRunner
from confluent_kafka import Consumer, Producer, TopicPartition

from barnabas.cli.root import root
from harness.cluster import KAFKA, TIMEOUT_S, Cluster, eventually
from harness.console import Visitor
from harness.waiting import poll

pytestmark = [pytest.mark.slow, pytest.mark.interop, pytest.mark.timeout(900)]


def run(cluster, line):
    return CliRunner().invoke(
        root, [*line.split(), "-b", cluster.brokers[1].bootstrap], catch_exceptions=False
    )


def kinds(cluster):
    return {one["kind"] for one in json.loads(run(cluster, "cluster health -o json").stdout)["reasons"]}


def write(cluster, partitions):
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
    for number in range(100 * partitions):
        producer.produce("orders", bytes(1000), partition=number % partitions)
    assert producer.flush(TIMEOUT_S) == 0


@pytest.mark.java
def test_the_commands_work_on_an_apache_kafka_cluster(tmp_path):
    with Cluster(tmp_path, [KAFKA] * 4, [KAFKA]) as cluster:
        cluster.create_topic("orders", [(1,)] * 8)
        write(cluster, 8)
        assert kinds(cluster) == {"single_replica", "no_spare_controller"}
        done = run(cluster, "cluster balance --replicas 3 --throttle 1 --execute")
        assert done.exit_code == 0, done.output
        assert sorted(one.leader_id for one in cluster.partitions("orders")) == [1, 1, 2, 2, 3, 3, 4, 4]
        assert kinds(cluster) == {"no_spare_controller"}
        assert "throttled" not in run(cluster, "configs describe brokers --default").stdout
        assert run(cluster, "cluster health --without 4").exit_code == 0
        cluster.brokers[4].kill()
        assert run(cluster, "cluster health --without 3").exit_code == 4
        eventually(lambda: "Broker 4 is fenced" in run(cluster, "cluster health").stdout, "the fence")
        done = run(cluster, "cluster remove 4 --gone --execute")
        assert done.exit_code == 0, done.output
        assert kinds(cluster) == {"no_spare_controller"}
        cluster.controllers[0].kill()
        assert "no_quorum" in kinds(cluster)


def test_every_surface_gives_the_same_verdict(tmp_path):
    cluster = Cluster(tmp_path, overrides={"min.insync.replicas": "2", "offsets.topic.num.partitions": "1"})
    addresses = {name: f"127.0.0.1:{cluster.reserve_port()}" for name in ("console", "metrics")}
    cluster.brokers[1].properties |= {f"{name}.listener": address for name, address in addresses.items()}
    console, metrics = map(Visitor, addresses.values())

    def metric():
        return re.findall(r"(?m)^barnabas_cluster_health (\d)", metrics("/metrics")[1])

    def text(path):
        return " ".join(re.sub("<.*?>", " ", console(path)[1]).split())

    config = {"bootstrap.servers": cluster.bootstrap, "group.id": "billing", "log_level": 0}
    with cluster:
        cluster.create_topic("orders", [(1, 2), (3, 2)], min_insync_replicas="1")
        write(cluster, 2)
        with closing(Consumer(config)) as consumer:
            consumer.commit(offsets=[TopicPartition("orders", n, 40) for n in (0, 1)], asynchronous=False)
        assert (metric(), kinds(cluster)) == (["1"], {"no_spare_controller"})

        cluster.brokers[2].pause()
        page = text("/")
        assert re.search("Broker 2 is (unreachable|fenced)", page)
        assert not re.search("Broker [13] is", page)
        cluster.brokers[2].kill()
        eventually(lambda: all(2 not in one.isr_nodes for one in cluster.partitions()), "the fence")
        cluster.brokers[3].kill()
        eventually(lambda: all(3 not in one.isr_nodes for one in cluster.partitions()), "the fence")
        poll(metric, ["2"].__eq__, "the metric")
        for said in (
            text("/"),
            run(cluster, "cluster describe").stdout,
            run(cluster, "explain group billing").stdout,
        ):
            assert "min.insync.replicas=2" in said
            assert "Start brokers 2 and 3." in said
        assert "Status: stuck" in run(cluster, "explain group billing").stdout
        for path in ("/groups", "/group?group=billing", "/topic?topic=orders"):
            assert '<td class="n">unknown</td>' in console(path)[1]
            assert "lag of 60" not in text(path)
