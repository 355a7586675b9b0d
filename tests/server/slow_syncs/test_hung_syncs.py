"""A sync that hangs is named in the log, in the health check and by `explain`, until it ends."""

import json
import logging

import pytest
from click.testing import CliRunner

from barnabas.cli.root import root
from barnabas.net.local_client import ask
from harness.batches import build_batch
from harness.cluster import eventually
from harness.wire import produce_request
from tests.server.slow_syncs.stage import OFFSETS_LOG, TOPIC, TOPIC_LOG, commit_request

HANG_S = 35


def health(stage):
    return ask(stage.broker.local_socket_path, "health")


def warnings(caplog):
    return [record.getMessage() for record in caplog.records if record.levelno >= logging.WARNING]


def explain(stage, *arguments):
    result = CliRunner().invoke(
        root, ["explain", *arguments, "--bootstrap-server", f"127.0.0.1:{stage.port}"]
    )
    assert result.exit_code == 0, result.output
    return result.stdout


def group_findings(stage):
    return json.loads(explain(stage, "group", "billing", "--output", "json"))["findings"]


def hold_produce(stage):
    stage.disk.hold(TOPIC_LOG)
    client = stage.client()
    client.send(produce_request(TOPIC, build_batch([b"v"])), 9)
    stage.disk.wait_for_sync()
    return client


def hold_group_commit(stage):
    hold_produce(stage)
    return stage.directory_of(TOPIC_LOG)


def hold_background_flush(stage):
    stage.admin.make_topic("lazy", flush_messages="1000", flush_ms="1000")
    stage.admin.append("lazy", build_batch([b"v"]))
    stage.disk.hold("lazy-0/*.log")
    stage.admin.append("lazy", build_batch([b"v"]))
    return stage.directory_of("lazy-0")


def hold_checkpoint(stage):
    directory = stage.directory_of(TOPIC_LOG)
    stage.disk.hold(f"../{directory.rpartition('/')[2]}/replication-offset-checkpoint.tmp")
    stage.admin.append(TOPIC, build_batch([b"v"]))
    return directory


@pytest.mark.parametrize("hold", [hold_group_commit, hold_background_flush, hold_checkpoint])
def test_the_log_and_the_health_check_name_the_directory_until_the_sync_ends(stage, caplog, hold):
    caplog.set_level(logging.INFO, "barnabas")
    directory = hold(stage)
    eventually(lambda: stage.pass_s(1) or stage.disk.waiting, "the sync")
    stage.pass_s(HANG_S)
    clause = f"a sync in log directory {directory} has not returned"
    report = health(stage)
    assert [problem.startswith(clause) for problem in report["problems"]] == [True]
    assert report["ready"], "reads and the other directory are still served"
    assert [warning.startswith(clause) for warning in warnings(caplog)] == [True]
    stage.disk.release()
    eventually(lambda: not health(stage)["problems"], "the end of the problem")
    stage.pass_s(5)
    assert f"the sync that hung in log directory {directory} has ended" in caplog.messages


def test_a_slow_disk_that_is_always_busy_raises_no_alarm(stage, caplog):
    client = hold_produce(stage)
    for _ in range(4):
        client.send(produce_request(TOPIC, build_batch([b"v"])), 9)
        stage.pass_s(15)
        assert health(stage)["problems"] == []
        stage.disk.end_waiting()
        client.receive()
        stage.disk.wait_for_sync()
    assert warnings(caplog) == []


def test_explain_names_the_directory_of_the_records_for_which_a_consumer_waits(stage):
    stage.find_coordinator()
    stage.admin.ask(commit_request("billing"), 9)
    client, directory = hold_produce(stage), stage.directory_of(TOPIC_LOG)
    assert f"due or running in log directory {directory}" in explain(stage, "fetch", TOPIC, "0", "1")
    assert group_findings(stage) == []
    stage.pass_s(HANG_S)
    clause = f"a sync in log directory {directory} has not returned"
    assert clause in explain(stage, "fetch", TOPIC, "0", "1")
    (finding,) = group_findings(stage)
    assert (finding["cause"], finding["topic"], clause in finding["summary"]) == ("hung_sync", TOPIC, True)
    stage.disk.release()
    client.receive()
    assert "sync " not in explain(stage, "fetch", TOPIC, "0", "1").replace("in-sync ", "")
    assert "hung_sync" not in [finding["cause"] for finding in group_findings(stage)]


def test_explain_group_names_the_directory_for_which_the_coordinator_waits(stage):
    stage.find_coordinator()
    client = stage.client()
    client.ask(commit_request("billing", 0), 9)
    stage.disk.hold(OFFSETS_LOG)
    client.send(commit_request("billing"), 9)
    stage.disk.wait_for_sync()
    stage.pass_s(HANG_S)
    (finding,) = group_findings(stage)
    assert finding["cause"] == "hung_sync"
    assert f"log directory {stage.directory_of(OFFSETS_LOG)} has not returned" in finding["summary"]
    stage.disk.release()
    client.receive()
    assert group_findings(stage) == []
