"""`explain group` with its default settings, after real clients have been in each situation for a minute."""

import time
from contextlib import ExitStack

import pytest

from barnabas.client import admin, groups
from barnabas.client.diagnosis.collect import Collector
from barnabas.client.diagnosis.verdict import diagnose
from barnabas.testing import KafkaCluster
from harness import broker as barnabas_broker
from harness import kafka as apache_kafka
from tests.stuck.stage import SETTINGS, SITUATIONS, Stage, causes, explain, run

pytestmark = [pytest.mark.slow, pytest.mark.interop, pytest.mark.timeout(900)]

CLIENTS = [
    ("librdkafka", "classic"), ("librdkafka", "consumer"), ("java", "classic"), ("java", "consumer"),
    ("kafkajs", "classic"),
]  # fmt: skip
ALSO_TRUE = {"overrunning": {"rereading"}, "awaited": {"stalled"}}
AT_OFFSET_20 = ("blocked", "seeking", "abandoned", "transaction", "paused", "purged")


def check(stage, names):
    stage.arrange(names)
    time.sleep(60)
    results = {name: explain(stage.bootstrap, name) for name in names}
    for name, result in results.items():
        for finding in result["findings"]:
            print(name, finding["cause"], finding["also_fits"], finding["summary"], *finding["evidence"])
    found = {name: causes(result) - ALSO_TRUE.get(name, set()) for name, result in results.items()}
    assert found == {name: SITUATIONS[name][1] for name in names}
    return {name: result["findings"][0] for name, result in results.items() if result["findings"]}


def check_all(stage):

    first = check(stage, list(SITUATIONS))
    for name in AT_OFFSET_20:
        assert (first[name]["topic"], first[name]["partition"], first[name]["offset"]) == (name, 0, 20)
    assert first["blocked"]["record"]["value"] == "order 20"
    assert first["blocked"]["member"] == groups.describe_group(stage.cluster, "blocked").members[0].member_id
    assert first["awaited"]["client_id"] == "awaited-1"
    assert "transaction-writer" in first["transaction"]["summary"]
    assert "Did you mean misspelt?" in first["misspelt"]["summary"]
    assert "OFFSET_METADATA_TOO_LARGE" in first["oversize"]["summary"]


@pytest.mark.parametrize(("client", "protocol"), CLIENTS)
def test_each_cause_is_found_and_healthy_groups_have_none(tmp_path, client, protocol):
    with (
        barnabas_broker.running(tmp_path, SETTINGS) as broker,
        Stage(broker.bootstrap, tmp_path, client, protocol) as stage,
    ):
        check_all(stage)
    assert "Traceback" not in broker.log_path.read_text()


@pytest.mark.parametrize(
    ("protocol", "names"),
    [
        ("streams", "blocked abandoned spare misspelt idle busy marker"),
        ("share", "blocked abandoned late misspelt idle busy marker"),
    ],
)
def test_streams_and_share_groups(tmp_path, protocol, names):
    with (
        barnabas_broker.running(tmp_path, SETTINGS) as broker,
        Stage(broker.bootstrap, tmp_path, "java", protocol) as stage,
    ):
        check(stage, names.split())


def check_by_protocol(stage):
    """Without admin sockets, the true cause is reported or named as possible, and the gap is named."""
    collector = Collector(stage.cluster, {})
    watched = dict.fromkeys(name for name in SITUATIONS if name not in ("misspelt", "throttled"))
    while not all(seen and seen.now_ms - seen.watched_since_ms >= 10_000 for seen in watched.values()):
        watched = {name: collector.collect(name, earlier) for name, earlier in watched.items()}
        time.sleep(0.2)
    for name, evidence in watched.items():
        diagnosis, expected = diagnose(evidence), SITUATIONS[name][1]
        print(name, *diagnosis.lines(), sep="\n")
        possible = {cause for finding in diagnosis.findings for cause in (finding.cause, *finding.also_fits)}
        assert possible & expected if expected else not possible, name
        assert "Could not see" in " ".join(diagnosis.unseen)


def test_each_cause_is_found_in_a_cluster_of_three(tmp_path):
    with KafkaCluster(config=SETTINGS) as cluster, Stage(cluster.bootstrap_servers, tmp_path) as stage:
        check_all(stage)
        check_by_protocol(stage)


def test_against_apache_kafka(tmp_path):
    with (
        apache_kafka.running(tmp_path, overrides=SETTINGS) as kafka,
        Stage(kafka.bootstrap, tmp_path) as stage,
    ):
        stage.arrange(list(SITUATIONS))
        time.sleep(60)
        check_by_protocol(stage)
        text = run("explain", "group", "blocked", "-b", kafka.bootstrap)
    assert "blocked is stuck at blocked-0 offset 20" in text
    assert "Could not see" in text


def test_ten_minutes_of_rolling_restarts_leave_no_lasting_finding(tmp_path):
    with barnabas_broker.running(tmp_path, SETTINGS) as broker, ExitStack() as stack:
        stages = {
            "-".join(kind): stack.enter_context(Stage(broker.bootstrap, tmp_path, *kind)) for kind in CLIENTS
        }
        for name, stage in stages.items():
            admin.create_topic(stage.cluster, name, partitions=3)
            stage.fed += [(name, number) for number in range(3)]
            for number in range(3):
                stage.send(f"start {name}-{number} {name} {name} auto")
        previous, passing = set(), []
        for turn in range(60):
            for name, stage in stages.items():
                member = f"{name}-{turn // 2 % 3}"
                if turn >= 2:
                    stage.send(f"start {member} {name} {name} auto" if turn % 2 else f"stop {member}")
            time.sleep(10)
            results = {name: explain(broker.bootstrap, name) for name in stages}
            found = {(name, cause) for name, result in results.items() for cause in causes(result)}
            assert not found & previous, results
            previous = found
            passing += found
        print(f"{len(passing)} findings in {60 * len(stages)} diagnoses: {passing}")
        for name, stage in stages.items():
            assert min(groups.committed_offsets(stage.cluster, name).values()) > 1000
