"""No command takes what ACLs or an unavailable broker hide from it for healthy."""

import json
from types import SimpleNamespace
from unittest import mock

import pytest
from click.testing import CliRunner

from barnabas.cli import cluster, groups, log_dirs, transactions
from barnabas.cli.root import root
from barnabas.client.visibility import Visibility
from barnabas.protocol import messages as m
from harness.batches import build_batch
from harness.cluster import topic_request
from harness.security import add_acls, client_properties, write_properties
from harness.waiting import poll
from harness.wire import produce_request
from tests.cluster.simulator import SimulatedCluster
from tests.cluster.stage import Stage
from tests.security.secured import Secured

OPERATOR = [f"alice allow {operation} cluster" for operation in ("describe", "alter", "alter_configs")]


@pytest.fixture
def broker(tmp_path):
    with Secured(tmp_path, {"transaction.state.log.num.partitions": "1"}) as made:
        made.admin.make_topic("orders")
        poll(lambda: made.admin.ask(m.FindCoordinatorRequest(key="g"), 3).error_code, (0).__eq__, "offsets")
        config = write_properties(tmp_path / "alice", client_properties("alice"))
        options = ["-b", f"127.0.0.1:{made.port}", "--command-config", config]
        made.as_alice = lambda line: CliRunner().invoke(root, [*line.split(), *options])
        yield made


@pytest.mark.parametrize(
    ("line", "status"),
    [
        ("cluster recover --execute", 1),
        ("cluster recover", 1),
        ("cluster describe", 0),
        ("transactions find-hanging", 1),
    ],
)
def test_a_hidden_topic_is_named_and_no_clean_verdict_is_given(broker, line, status):
    add_acls(broker.admin, *OPERATOR, "alice allow read topic orders")
    result = broker.as_alice(line)
    assert result.exit_code == status
    assert "ACLs hide 1 topic from this user: __consumer_offsets" in result.stderr
    assert "in sync" not in result.stderr
    chosen = broker.as_alice(f"{line} --topic orders")
    assert (chosen.exit_code, "ACLs" in chosen.stderr) == (0, False)
    add_acls(broker.admin, "alice allow read topic *")
    complete = broker.as_alice(line)
    assert (complete.exit_code, "ACLs" in complete.stderr) == (0, False)
    add_acls(broker.admin, "alice deny all topic ord*")
    assert "from this user: orders" in broker.as_alice(line).stderr


@pytest.mark.parametrize("line", ["cluster describe", "groups list", "groups describe", "transactions list"])
def test_without_describe_on_the_cluster_a_listing_is_said_to_be_partial(broker, line):
    result = broker.as_alice(f"{line} -o json")
    assert result.exit_code == 0
    assert "needs Describe on the cluster" in result.stderr
    json.loads(result.stdout)


def test_a_groups_lag_in_a_hidden_topic_is_said_to_be_missing(broker):
    broker.cli("groups reset-offsets g --topic orders --to-earliest --execute")
    add_acls(broker.admin, *OPERATOR, "alice allow describe group g")
    result = broker.as_alice("groups describe g")
    assert "orders" not in result.stdout
    assert "offsets and lag may be missing: ACLs hide 2 topics" in result.stderr


def test_a_live_transaction_with_a_hidden_id_is_not_reported_as_hanging(broker):
    wire = broker.admin
    wire.ask(m.FindCoordinatorRequest(key="billing", key_type=1), 3)
    init = m.InitProducerIdRequest(transactional_id="billing", transaction_timeout_ms=600_000)
    producer = poll(lambda: wire.ask(init, 1), lambda one: not one.error_code, "a producer id")
    identity = {"producer_id": producer.producer_id, "producer_epoch": producer.producer_epoch}
    request = produce_request(
        "orders", build_batch([b"v"], base_sequence=0, is_transactional=True, **identity), 0
    )
    request.transactional_id = "billing"
    poll(lambda: wire.ask(request, 12).responses[0].partition_responses[0].error_code, (0).__eq__, "a record")

    add_acls(wire, *OPERATOR, "alice allow read topic *")
    line = "transactions find-hanging --longer-than 0 -o json"
    for rule, status in (
        (None, 1),
        ("allow describe transactional_id *", 0),
        ("deny all transactional_id bil*", 1),
    ):
        if rule:
            add_acls(wire, f"alice {rule}")
        result = broker.as_alice(line)
        assert (result.exit_code, result.stdout) == (status, "" if status else "[]\n")
        assert ("cannot tell whether 1 idle transaction will end" in result.stderr) == bool(status)
        assert ("ACLs may hide" in broker.as_alice("transactions list").stderr) == bool(status)


def test_wait_does_not_say_that_a_hidden_topic_is_missing(broker):
    result = broker.as_alice("wait --topic orders --timeout 0.1")
    assert (result.exit_code, "TOPIC_AUTHORIZATION_FAILED" in result.stderr) == (1, True)


def run(stage, module, command, *arguments):
    time = SimpleNamespace(sleep=lambda _: stage.run_for(100), monotonic=lambda: stage.now_ms / 1000)
    with (
        mock.patch.object(module, "connect", return_value=SimulatedCluster(stage)),
        mock.patch.object(cluster, "time", time),
    ):
        return CliRunner().invoke(command, arguments, catch_exceptions=False)


def test_a_dead_broker_that_is_still_in_the_isr_is_not_in_sync():
    with Stage(broker_session_timeout_ms=30_000, replica_lag_time_max_ms=30_000) as stage:
        stage.create()
        stage.kill(3)
        assert 3 in stage.state.isr
        assert "broker 3 does not respond" in run(stage, cluster, cluster.describe).stderr
        assert "broker 3 could not all be examined" in run(stage, cluster, cluster.recover).stderr
        result = run(stage, cluster, cluster.recover, "--execute", "--wait", "0")
        assert 3 in stage.state.isr
        assert (result.exit_code, "1 partition not in sync" in result.stderr) == (1, True)
        assert run(stage, cluster, cluster.recover, "--execute", "--without", "3").exit_code == 0


def test_a_fenced_broker_and_its_coordinators_are_said_to_be_missing():
    with Stage() as stage:
        for name in "__consumer_offsets", "__transaction_state":
            assert not stage.ask(1, topic_request(name, [[1], [3]])).topics[0].error_code
        stage.run_for(500)
        assert not Visibility(SimulatedCluster(stage)).groups()
        stage.kill(3)
        stage.run_until(lambda: stage.image.brokers[3].fenced)
        stage.run_for(500)
        assert "broker 3 is fenced" in run(stage, log_dirs, log_dirs.describe).stderr
        with mock.patch.object(groups.groups, "list_groups", return_value=[]):
            assert (
                "1 of the partitions of __consumer_offsets" in run(stage, groups, groups.list_groups).stderr
            )
        listed = run(stage, transactions, transactions.list_transactions)
        assert "1 of the partitions of __transaction_state" in listed.stderr
