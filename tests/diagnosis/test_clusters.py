"""`explain group` in a cluster, without admin sockets, and against Apache Kafka."""

import time

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from barnabas.operations.diagnosis.collect import Collector
from barnabas.operations.diagnosis.live import LiveSource
from barnabas.operations.diagnosis.verdict import diagnose
from barnabas.testing import KafkaCluster
from harness import kafka as apache_kafka
from harness.cluster import BARNABAS, KAFKA, Cluster
from harness.waiting import poll
from tests.diagnosis.stage import SETTINGS, SITUATIONS, STATUSES, Stage, check_all, explain, run

pytestmark = [pytest.mark.slow, pytest.mark.interop, pytest.mark.timeout(900)]


def check_by_protocol(stage):
    """Without admin sockets, the true cause is reported or named as possible, and the gap is named."""
    collector = Collector(LiveSource(stage.cluster, {}))
    watched = dict.fromkeys(name for name in SITUATIONS if name not in ("misspelt", "throttled"))
    while not all(seen and seen.now_ms - seen.watched_since_ms >= 10_000 for seen in watched.values()):
        watched = {name: collector.collect(name, earlier) for name, earlier in watched.items()}
        time.sleep(0.2)
    for name, evidence in watched.items():
        diagnosis, expected = diagnose(evidence), SITUATIONS[name][1]
        print(name, *diagnosis.lines(), sep="\n")
        possible = {cause for finding in diagnosis.findings for cause in (finding.cause, *finding.also_fits)}
        assert possible & expected if expected else not possible, name
        assert diagnosis.status != "healthy" or STATUSES.get(name) == "healthy", name
        assert "Could not see" in " ".join(diagnosis.unseen)


def test_each_cause_is_found_in_a_cluster_of_three(tmp_path):
    with KafkaCluster(config=SETTINGS) as cluster, Stage(cluster.bootstrap_servers, tmp_path) as stage:
        check_all(stage)
        check_by_protocol(stage)


def test_the_allowed_delay_is_set_under_kafkas_controller(tmp_path):
    with Cluster(tmp_path, [BARNABAS] * 3, [KAFKA]) as cluster:
        bootstrap = cluster.brokers[1].bootstrap
        config = {"bootstrap.servers": bootstrap}
        producer = Producer(config)
        for _ in range(5):
            producer.produce("orders", "x", partition=0)
        assert producer.flush(60) == 0
        with Consumer(config | {"group.id": "nightly"}) as consumer:
            consumer.commit(offsets=[TopicPartition("orders", 0, 1)], asynchronous=False)
        for delay, status in {"1s": "stuck", "never": "healthy"}.items():
            run(
                "configs",
                "alter",
                "brokers",
                "--default",
                "--set",
                f"group.max.delay=n*={delay}",
                "-b",
                bootstrap,
            )
            assert poll(lambda: explain(bootstrap, "nightly")["status"], status.__eq__, status, pause_s=1)


def test_against_apache_kafka(tmp_path):
    with (
        apache_kafka.running(tmp_path, overrides=SETTINGS) as kafka,
        Stage(kafka.bootstrap, tmp_path) as stage,
    ):
        stage.arrange(list(SITUATIONS))
        time.sleep(60)
        check_by_protocol(stage)
        text = run("explain", "group", "blocked", "-b", kafka.bootstrap)
    assert text.startswith("Status: unknown.")
    assert "blocked-0 offset 20 waits" in text
    assert "--watch" in text
    assert "Could not see" in text
