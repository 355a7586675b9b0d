"""The diagnosis in the command, the failure report, timeouts and metrics, and what ACLs hide of it."""

import json
import os
import re
import time
from types import SimpleNamespace

import pytest
from click.exceptions import Exit
from click.testing import CliRunner
from confluent_kafka import Consumer, Producer, TopicPartition

from barnabas.cli.group_status import exit_by
from barnabas.cli.root import root
from barnabas.client.cluster import Cluster
from barnabas.client.groups import commit_offsets
from barnabas.net.local_client import socket_path
from barnabas.operations.diagnosis import watches as diagnoses
from barnabas.operations.diagnosis.findings import Cause, Diagnosis, Finding, Severity, Status
from barnabas.operations.diagnosis.statuses import GroupStatuses
from barnabas.operations.web.scrape import Scraper
from barnabas.protocol import messages as m
from barnabas.testing import KafkaBroker
from harness.console import Visitor
from harness.security import PASSWORD, add_acls, client_properties, write_properties
from harness.waiting import poll
from harness.wire import Wire
from tests.diagnosis.stage import causes, explain, run
from tests.security.secured import Secured

MANUAL = {"group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False}


@pytest.fixture
def broker():
    with KafkaBroker(topics="orders") as broker:
        broker.produce("orders", "first", "second\x1b[2J", "third")
        yield broker


def blocked(config, topics=("orders",)):
    consumer = Consumer(MANUAL | config)
    consumer.subscribe(list(topics))
    consumer.commit(consumer.poll(60), asynchronous=False)
    return consumer


def wait_for_finding(bootstrap, accept, *options, group="billing"):
    def findings():
        return list(filter(accept, explain(bootstrap, group, "--min-duration", "2", *options)["findings"]))

    return poll(findings, bool, "a finding", retry_on=AssertionError, pause_s=0.3)[0]


@pytest.mark.extended
def test_the_command_the_report_and_a_timeout_give_the_same_diagnosis(broker):
    with blocked(broker.confluent_config):
        assert "Found no problem" in run("explain", "group", "billing", "-b", broker.bootstrap_servers)
        with pytest.raises(TimeoutError) as timeout:
            broker.wait_until_consumed("billing", timeout=1)
        printed = run("explain", "group", "billing", "-b", broker.bootstrap_servers, "--min-duration", "0")
        for text in (printed, str(timeout.value), broker.report()):
            assert "billing has been stuck at orders-0 offset 1 for" in text
            assert "Member rdkafka is alive and was sent that record, but commits nothing." in text
            assert r"value 'second\x1b[2J'" in text
            assert "never commits" in text


@pytest.mark.parametrize(
    ("topic", "text"),
    [("orders", "began at the end of orders-0, at offset 3"), ("ordres", "Did you mean orders?")],
)
def test_the_report_explains_a_consumer_that_got_nothing_even_after_it_has_closed(broker, topic, text):
    with Consumer(
        broker.confluent_config | {"group.id": "billing", "auto.offset.reset": "latest"}
    ) as consumer:
        consumer.subscribe([topic])
        poll(lambda: (consumer.poll(0.2), broker.report())[1], lambda report: text in report, text)
    assert text in broker.report()


@pytest.mark.extended
def test_a_paused_consumer_is_not_credited_with_the_fetches_of_another_with_its_client_id(broker):
    with (
        blocked(broker.confluent_config) as paused,
        blocked(broker.confluent_config | {"group.id": "audit"}) as other,
    ):
        other.commit(offsets=[TopicPartition("orders", 0, 3)], asynchronous=False)
        paused.pause(paused.assignment())
        found = wait_for_finding(broker.bootstrap_servers, lambda finding: finding["also_fits"])
        assert {found["cause"], *found["also_fits"]} == {"stalled", "not_fetching"}
        assert not causes(explain(broker.bootstrap_servers, "audit", "--min-duration", "2"))


@pytest.mark.extended
@pytest.mark.parametrize(
    ("api", "error"), [("Fetch", "KAFKA_STORAGE_ERROR"), ("OffsetCommit", "GROUP_AUTHORIZATION_FAILED")]
)
def test_an_injected_error_is_reported_until_the_group_has_recovered(broker, api, error):
    def found():
        consumer.consume(10, 0.3)
        return explain(broker.bootstrap_servers, "billing", "--min-duration", "2")

    automatic = {"enable.auto.commit": True, "auto.commit.interval.ms": 200}
    with Consumer(broker.confluent_config | MANUAL | automatic) as consumer:
        with broker.faults.error(api, error, client_id="rdkafka"):
            consumer.subscribe(["orders"])
            result = poll(found, lambda result: causes(result) == {"refused"}, error, retry_on=AssertionError)
        assert f"{api} requests of client rdkafka for orders get {error}" in result["findings"][0]["summary"]
        poll(found, lambda result: not result["findings"], "recovery")


def test_deleted_records_are_still_reported_after_the_consumer_has_skipped_them(broker):
    blocked(broker.confluent_config).close()
    broker.produce("orders", "fourth")
    partition = m.DeleteRecordsRequestDeleteRecordsPartition(offset=3)
    with Wire(broker.brokers[0].port) as wire:
        wire.ask(
            m.DeleteRecordsRequest(
                topics=[m.DeleteRecordsRequestDeleteRecordsTopic(name="orders", partitions=[partition])]
            ),
            2,
        )
    with blocked(broker.confluent_config):
        assert broker.committed_offsets("billing") == {"orders": {0: 4}}
        assert (
            wait_for_finding(broker.bootstrap_servers, lambda finding: finding["cause"] == "expired")[
                "offset"
            ]
            == 1
        )


def test_a_misspelt_group_is_an_error_with_a_suggestion_however_often_it_is_asked_for(broker):
    blocked(broker.confluent_config).close()
    for _ in range(3):
        result = CliRunner().invoke(root, ["explain", "group", "biling", "-b", broker.bootstrap_servers])
        assert (result.exit_code, "Did you mean billing?" in result.stderr) == (1, True)


@pytest.mark.extended
def test_lag_as_time_counts_neither_markers_nor_aborted_records(broker):
    def lags_s():
        (described,) = json.loads(
            run("groups", "describe", "billing", "-b", broker.bootstrap_servers, "-o", "json")
        )
        series = [
            value for name, value in broker.metrics().items() if name.startswith("barnabas_group_lag_seconds")
        ]
        return [described["partitions"][0]["lag_ms"] / 1000, *series]

    hour_ago_ms = int(time.time() * 1000) - 3_600_000
    with blocked(broker.confluent_config) as consumer:
        consumer.commit(offsets=[TopicPartition("orders", 0, 3)], asynchronous=False)
    writer = Producer(broker.confluent_config | {"transactional.id": "writer"})
    writer.init_transactions()
    writer.begin_transaction()
    writer.produce("orders", "aborted", timestamp=hour_ago_ms)
    writer.flush()
    assert lags_s() == pytest.approx([3600, 3600], abs=120)
    writer.abort_transaction()
    poll(lags_s, lambda lags: lags == [0, 0], "no lag")
    assert not causes(explain(broker.bootstrap_servers, "billing", "--min-duration", "0"))
    broker.produce("orders", "waiting", timestamp_ms=hour_ago_ms - 3_600_000)
    assert lags_s() == pytest.approx([7200, 7200], abs=120)


def test_a_commit_of_no_offset_has_no_lag_as_time(broker):
    blocked(broker.confluent_config).close()
    assert any(name.startswith("barnabas_group_lag_seconds") for name in broker.metrics())
    partition = m.OffsetCommitRequestOffsetCommitRequestPartition(committed_offset=-1)
    topic = m.OffsetCommitRequestOffsetCommitRequestTopic(name="orders", partitions=[partition])
    with Wire(broker.brokers[0].port) as wire:
        wire.ask(m.OffsetCommitRequest(group_id="billing", topics=[topic]), 8)
    assert not any(name.startswith("barnabas_group_lag_seconds") for name in broker.metrics())


@pytest.mark.extended
def test_each_permission_reveals_only_its_own_part(tmp_path):
    with Secured(tmp_path) as secured:
        secured.admin.make_topic("payroll")
        secured.admin.produce_values("payroll", [b"salary"] * 3)
        add_acls(secured.admin, "bob allow read topic *", "bob allow read group *")
        address = f"127.0.0.1:{secured.port}"
        login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "bob"}
        login |= {"sasl.password": PASSWORD, "bootstrap.servers": address}
        as_alice = ["--command-config", write_properties(tmp_path / "alice", client_properties("alice"))]

        def shown(*acls):
            for acl in acls:
                add_acls(secured.admin, f"alice {acl}")
            options = ["-b", address, "--min-duration", "0", "-o", "json", *as_alice]
            text = CliRunner().invoke(root, ["explain", "group", "billing", *options]).output
            return {word for word in ("rdkafka", "payroll", "was sent", "salary") if word in text}

        with blocked(login, ["payroll"]):
            assert shown("allow describe cluster") == set()
            assert shown("allow describe group billing") == set()
            assert shown("allow describe topic payroll") == {"rdkafka", "payroll", "was sent"}
            assert shown("allow read topic payroll") == {"rdkafka", "payroll", "was sent", "salary"}
            add_acls(secured.admin, "bob deny read topic payroll", "bob deny all group closed")
            wait_for_finding(
                address, lambda finding: "TOPIC_AUTHORIZATION_FAILED" in finding["summary"], *as_alice
            )
            with Consumer(login | {"group.id": "closed"}) as outsider:
                outsider.subscribe(["payroll"])
                add_acls(secured.admin, "alice allow describe group closed")
                wait_for_finding(
                    address, lambda finding: "GROUP_AUTH" in finding["summary"], *as_alice, group="closed"
                )
            assert shown("deny describe cluster") == {"rdkafka", "payroll", "salary"}


def test_the_report_gives_a_healthy_member_its_groups_verdict(broker):
    with blocked(broker.confluent_config) as consumer:
        consumer.commit(consumer.consume(2, 60)[-1], asynchronous=False)
        assert "of orders-0: billing reads orders with 1 member, and has nothing left" in broker.report()


def test_the_overview_puts_stuck_groups_first_and_leaves_out_notes(monkeypatch):
    statuses = {f"a{number}": Status.HEALTHY for number in range(12)}
    statuses |= {f"b{number}": Status.BEHIND for number in range(12)} | {
        "y": Status.UNKNOWN,
        "z": Status.STUCK,
    }

    def diagnose(evidence):
        status = statuses[evidence.name]
        severity = Severity.PROBLEM if status in (Status.STUCK, Status.BEHIND) else Severity.NOTE
        findings = [Finding(cause=Cause.STALLED, summary="", next_step="", severity=severity)]
        return Diagnosis(
            group_id=evidence.name, findings=findings, unseen=[], status=status, has_waiting_records=True
        )

    collector = SimpleNamespace(
        sought_groups=list, collect=lambda name, _: SimpleNamespace(name=name, group=None, partitions={})
    )
    listed = [SimpleNamespace(group_id=name, state="Stable") for name in statuses]
    monkeypatch.setattr(diagnoses, "diagnose", diagnose)
    monkeypatch.setattr(diagnoses, "LiveSource", lambda _: None)
    monkeypatch.setattr(diagnoses, "Collector", lambda _: collector)
    monkeypatch.setattr(diagnoses, "_SURVEY_S", 60)
    monkeypatch.setattr(diagnoses.groups, "list_groups", lambda _: listed)
    survey = diagnoses.Diagnoses().survey("", None)
    assert [diagnosis.status for diagnosis in survey.stuck] == ["stuck"] + ["behind"] * 9
    assert (survey.more_stuck, survey.undecided, survey.unchecked) == (3, 1, 0)


def invoke(broker, *arguments):
    return CliRunner().invoke(root, [*arguments, "-b", broker.bootstrap_servers], catch_exceptions=False)


def set_delays(broker, text):
    return invoke(broker, "configs", "alter", "brokers", "--default", "--set", f"group.max.delay={text}")


@pytest.mark.extended
def test_the_commands_put_a_stuck_group_first_until_its_delay_is_raised(broker):
    for name, offset in {"done": 3, "nightly": 1}.items():
        with Consumer(broker.confluent_config | {"group.id": name}) as consumer:
            consumer.commit(offsets=[TopicPartition("orders", 0, offset)], asynchronous=False)
    commands = [("explain", "group"), ("groups", "list"), ("groups", "describe")]
    assert [invoke(broker, *one, "--check").exit_code for one in commands] == [4] * 3  # no consumer has run
    assert set_delays(broker, "other=never,night*=1s").exit_code == 0
    poll(lambda: invoke(broker, "explain", "group", "nightly", "--check").exit_code, (3).__eq__, "stuck")
    assert [invoke(broker, *one, "--check").exit_code for one in commands] == [3] * 3
    ranked = json.loads(invoke(broker, "explain", "group", "-o", "json").stdout)
    assert [(one["group"], one["status"]) for one in ranked] == [("nightly", "stuck"), ("done", "healthy")]
    for one in commands:
        result = invoke(broker, *one)
        assert (result.exit_code, "stuck" in result.stdout, "no_members" in result.stdout) == (0, True, True)
    assert invoke(broker, "explain", "group", "--max-delay", "1h", "--check").exit_code == 0
    assert "is not" in set_delays(broker, "nightly=soon").stderr
    assert set_delays(broker, "night*=26h").exit_code == 0
    assert [invoke(broker, *one, "--check").exit_code for one in commands] == [0] * 3


@pytest.mark.parametrize(
    ("statuses", "code"), [([Status.UNKNOWN], 4), ([None], 4), ([None, Status.BEHIND], 3)]
)
def test_check_does_not_pass_a_group_that_it_could_not_judge(statuses, code):
    with pytest.raises(Exit) as ended:
        exit_by([Status.HEALTHY, *statuses])
    assert ended.value.exit_code == code


@pytest.mark.extended
def test_the_console_counts_the_stuck_groups_of_the_metric_that_it_has_no_time_to_check(broker, monkeypatch):
    monkeypatch.setattr(diagnoses, "_SURVEY_S", 0)
    names, node = [f"g{number}" for number in range(14)], broker.brokers[0]
    assert set_delays(broker, "*=1s").exit_code == 0
    with Cluster([("127.0.0.1", node.port)]) as cluster:
        for name in names:
            commit_offsets(cluster, name, {("orders", 0): 1})
        poll(lambda: explain(broker.bootstrap_servers, "g13")["status"], "stuck".__eq__, "the last group")
        path = socket_path(str(node.data_dir))
        statuses = GroupStatuses(path)
        assert list(Scraper(path, os.getpid(), 60, statuses).collect())
        survey = diagnoses.Diagnoses(statuses).survey("", cluster)
    assert (len(survey.stuck) + survey.more_stuck, survey.unchecked) == (14, 0)


def test_a_record_with_an_old_timestamp_has_not_waited_since_then(broker):
    with blocked(broker.confluent_config) as consumer:
        consumer.commit(offsets=[TopicPartition("orders", 0, 3)], asynchronous=False)
        producer = Producer(broker.confluent_config)
        producer.produce("orders", "old", timestamp=int(time.time() - 86_400) * 1000)
        assert producer.flush(60) == 0
        assert set_delays(broker, "*=1h").exit_code == 0
        found = explain(broker.bootstrap_servers, "billing")
    assert (found["status"], found["lag_ms"] < 600_000) == ("healthy", True)


@pytest.mark.parametrize(
    ("line", "hint"),
    [
        ("topics --list", "topics list`"),
        ("topics --bootstrap-server b --list", "Name a command first: alter, create"),
        ("topics create --topic a", "topics create TOPIC`"),
        ("topics alter a --config retention.ms=1", "`barnabas configs alter topics TOPIC --set KEY=VALUE`"),
        ("groups describe --group g", "groups describe GROUP`"),
        ("consume --topic a", "consume TOPIC`"),
        ("consumer-groups --list", "`barnabas groups`"),
        ("kafka-console-producer.sh", "`barnabas produce`"),
        ("kafka-topics", "`barnabas topics`"),
        ("topcis", "`barnabas topics`"),
    ],
)
def test_an_option_of_kafkas_scripts_gets_a_hint(line, hint):
    result = CliRunner().invoke(root, line.split())
    assert (result.exit_code, hint in result.stderr) == (2, True), result.stderr


def test_a_missing_group_is_an_error_even_if_a_client_has_looked_for_it(broker):
    with Consumer(broker.confluent_config | {"group.id": "absent"}) as consumer:
        consumer.committed([TopicPartition("orders", 0)], 60)
    arguments = ["explain", "group", "absent", "-b", broker.bootstrap_servers, "--min-duration", "0"]
    with Wire(broker.brokers[0].port, 60) as wire:
        wire.ask(m.FindCoordinatorRequest(key="absent"), 1)
        result = CliRunner().invoke(root, arguments)
    assert result.exit_code == 1
    assert "has never joined" in result.output
    assert "advertised address" in result.output


def test_a_group_whose_offsets_may_be_hidden_is_not_called_healthy(broker, monkeypatch):
    with Consumer(broker.confluent_config | MANUAL) as consumer:
        consumer.commit(offsets=[TopicPartition("orders", 0, 3)], asynchronous=False)
    assert explain(broker.bootstrap_servers, "billing")["status"] == "healthy"
    monkeypatch.setattr("barnabas.client.visibility.Visibility.topics", lambda *_, **__: ["ACLs hide topics"])
    assert explain(broker.bootstrap_servers, "billing")["status"] == "unknown"


@pytest.mark.extended
def test_a_partition_without_a_commit_has_the_same_lag_everywhere_and_is_reset():
    def lags():
        (described,) = json.loads(invoke(kafka, "groups", "describe", "billing", "-o", "json").stdout)
        headline = invoke(kafka, "explain", "group", "billing", "--min-duration", "0").stdout.partition("\n")[
            0
        ]
        return [one["lag"] for one in described["partitions"]], int(re.search(r"lag of (\d+)", headline)[1])

    def on_pages(lag):
        pages = ("/groups", "/group?group=billing", "/topic?topic=orders")
        return all(re.search(rf'<td class="n[^>]*>{lag}</td>', visit(page)[1]) for page in pages)

    with KafkaBroker(topics={"orders": 2}, console=True) as kafka:
        visit = Visitor(kafka.console_url)
        kafka.produce("orders", "done", partition=0)
        with blocked(kafka.confluent_config):
            kafka.produce("orders", *["waiting"] * 77, partition=1)
            poll(lags, ([0, 77], 77).__eq__, "the lag", retry_on=TypeError)
            poll(lambda: on_pages(77), bool, "the console's lag")
            invoke(
                kafka, "topics", "purge", "orders", "-p", "1", "--before-offset", "10", "--confirm", "orders"
            )
            assert lags() == ([0, 67], 67)
            poll(lambda: on_pages(67), bool, "the console's lag after the purge")
        reset = "groups", "reset-offsets", "billing", "--all-topics", "--execute"
        assert invoke(kafka, *reset, "--shift-by", "-1").exit_code == 0
        assert invoke(kafka, *reset, "--to-offset", "20").exit_code == 0
        assert lags() == ([0, 57], 57)
        invoke(kafka, "topics", "purge", "orders", "-p", "1", "--before-offset", "30", "--confirm", "orders")
        assert lags() == ([0, 47], 47)
