"""Healthy groups of real clients never get a problem, and a member that blocks gets one within a minute."""

import time

import pytest

from barnabas.client import admin
from harness import broker as barnabas_broker
from harness.waiting import poll
from tests.diagnosis.healthy import healthy_groups
from tests.diagnosis.stage import SETTINGS, Stage, causes, explain, run

pytestmark = [pytest.mark.slow, pytest.mark.interop, pytest.mark.timeout(1200)]


def test_no_healthy_group_ever_gets_a_problem_and_all_come_to_be_known_as_healthy(tmp_path):
    with (
        barnabas_broker.running(tmp_path, SETTINGS) as broker,
        healthy_groups(broker.bootstrap, tmp_path) as names,
    ):
        end_s = time.monotonic() + 360
        while time.monotonic() < end_s:
            time.sleep(5)
            results = [explain(broker.bootstrap, name) for name in names]
            assert not [result for result in results if result["status"] in ("stuck", "behind")]
        assert not [result for result in results if result["status"] != "healthy"]


def test_a_poison_record_a_hot_partition_and_a_short_commit_are_named(tmp_path):
    with barnabas_broker.running(tmp_path, SETTINGS) as broker, Stage(broker.bootstrap, tmp_path) as stage:
        for name, behaviour in {"six": "commit", "amid": "commit", "hot": "slow", "short": "short"}.items():
            admin.create_topic(stage.cluster, name, partitions=6)
            stage.send(f"start {name} {name} {name} {behaviour}")
            stage.wait_for(name, lambda group: group.state == "Stable")
        every_partition = [(topic, number) for topic in ("six", "amid") for number in range(6)]
        stage.fed = [("hot", 2), *every_partition]
        stage.produce("short", range(10))
        began_s = time.monotonic()
        assert explain(broker.bootstrap, "six", "--watch", "20")["status"] == "healthy"
        assert time.monotonic() - began_s >= 20
        stage.produce("short", range(10, 20))
        stage.poisoned.append(("six", 4))
        stage.producer.produce("amid", "poison", partition=4)  # perhaps in one request with other records

        def is_stuck(result):
            return result["status"] == "stuck"

        (finding,) = poll(lambda: explain(broker.bootstrap, "six"), is_stuck, "six", 60, pause_s=1)[
            "findings"
        ]
        assert (finding["partition"], finding["record"]["value"]) == (4, "poison")
        (finding,) = poll(lambda: explain(broker.bootstrap, "amid"), is_stuck, "amid", 60, pause_s=1)[
            "findings"
        ]
        shown = finding.get("next_records") or [finding["record"]]
        assert "poison" in [record["value"] for record in shown]
        hot, short = (explain(broker.bootstrap, name) for name in ("hot", "short"))
        assert (hot["status"], causes(hot)) == ("behind", {"falling_behind", "hot_partition"})
        assert (short["status"], causes(short)) == ("healthy", {"commit_one_short"})


def test_the_progress_of_a_redrive_is_known_under_any_name(tmp_path):
    with barnabas_broker.running(tmp_path) as broker, Stage(broker.bootstrap, tmp_path) as stage:
        stage.produce("orders", range(1))
        stage.producer.produce("letters", "failed", headers={"kafka_dlt-original-topic": "orders"})
        assert stage.producer.flush(60) == 0
        run("redrive", "letters", "--group", "mine", "--yes", "-b", broker.bootstrap)
        assert "a redrive has sent" in explain(broker.bootstrap, "mine")["summary"]
