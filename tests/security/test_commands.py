"""`users`, `acls`, `quotas`, `consume --group` and --command-config."""

import json
import subprocess
import sys

import pytest
from click.testing import CliRunner
from confluent_kafka import Consumer

from barnabas.cli.root import root
from barnabas.security.errors import AuthenticationError
from barnabas.security.sasl.client import Credentials
from harness.security import PASSWORD, client_properties, write_properties
from harness.waiting import wait_until
from tests.security.secured import Secured


def test_scram_users_are_created_offline_before_the_first_startup_and_changed_online_after_it(tmp_path):
    def offline(name, password):
        return CliRunner().invoke(
            root, ["users", "create", name, "--data-dir", str(tmp_path / "data")], input=password
        )

    for name, password in ("a=b,é", "typo"), ("admin", "x"), ("a=b,é", "\ufeff pässword \r\n"):
        assert offline(name, password).exit_code == 0
    with Secured(tmp_path) as broker:
        old = Credentials("SCRAM-SHA-256", "a=b,é", " pässword ")
        broker.connect(old)
        assert "has already run" in offline("late", "x").stderr
        broker.cli("users create a=b,é --mechanism SCRAM-SHA-512 --iterations 5000", stdin="new")
        broker.connect(Credentials("SCRAM-SHA-512", "a=b,é", "new"))
        with pytest.raises(AuthenticationError):
            broker.connect(old)
        broker.cli("users delete admin")
        assert json.loads(broker.cli("users list -o json")) == [
            {"user": "a=b,é", "mechanism": "SCRAM-SHA-512", "iterations": 5000}
        ]


def test_explain_share_logs_in_with_the_command_config(secured, tmp_path):
    config = write_properties(tmp_path / "alice", client_properties("alice"))
    secured.cli("acls add --user alice --operation describe --cluster")
    output = secured.cli(f"explain share workers a 0 --command-config {config}", "SASL_PLAINTEXT")
    assert "No member of workers is fetching a-0" in output


def test_the_producer_and_consumer_options_of_acls_add_grant_what_produce_and_consume_need(secured, tmp_path):
    config = write_properties(tmp_path / "alice", client_properties("alice"))

    def as_alice(line, **options):
        return secured.cli(f"{line} --command-config {config}", "SASL_PLAINTEXT", **options)

    assert "TOPIC_AUTHORIZATION_FAILED" in as_alice("produce a", stdin="x", status=1)
    for _ in range(2):
        secured.cli("acls add --user alice --producer --topic a")
    secured.cli("acls add --user User:alice --consumer --topic a --group g --prefixed")
    as_alice("produce a", stdin="second\nthird\n")
    consume = "consume a --from-beginning --exit-at-end --group"
    assert [as_alice(f"{consume} g1 {more}") for more in ("-n 2", "", "")] == [
        "first\nsecond\n",
        "third\n",
        "",
    ]
    assert "GROUP_AUTHORIZATION_FAILED" in as_alice(f"{consume} other", status=1)
    assert [acl["operation"] for acl in json.loads(secured.cli("acls list --topic abc -o json"))] == [
        "read",
        "describe",
    ]
    secured.cli("acls add --user alice --deny --operation all --cluster --host 10.0.0.0/8")
    assert len(json.loads(secured.cli("acls remove --user alice -o json"))) == 6
    assert (
        " ".join(secured.cli("acls list").splitlines()[1].split())
        == "User:alice deny all cluster kafka-cluster literal 10.0.0.0/8"
    )


@pytest.mark.extended
def test_consume_shares_a_group_with_librdkafka(secured):
    secured.admin.make_topic("t", 2)
    bootstrap = f"127.0.0.1:{secured.running.port}"
    for partition in 0, 1:
        secured.admin.produce_values("t", [b"old"], partition)
    line = [sys.executable, "-m", "barnabas", "consume", "t", "-g", "g", "--from-beginning", "-b", bootstrap]
    ours = secured.enter_context(subprocess.Popen(line, stdout=subprocess.PIPE))
    secured.callback(ours.kill)
    assert [ours.stdout.readline() for _ in range(2)] == [b"old\n"] * 2
    theirs = Consumer({"bootstrap.servers": bootstrap, "group.id": "g", "auto.offset.reset": "earliest"})
    secured.callback(theirs.close)
    theirs.subscribe(["t"])
    wait_until(lambda: theirs.poll(0.05) or theirs.assignment(), "a rebalance")
    for partition in 0, 1:
        secured.admin.produce_values("t", [b"%d" % partition], partition)
    assert (ours.stdout.readline(), theirs.poll(60).value()) == (b"0\n", b"1")


@pytest.mark.extended
@pytest.mark.parametrize("option", ["--group", "--share-group"])
@pytest.mark.parametrize("is_reachable", [True, False])
def test_on_sigterm_consume_exits_and_leaves_its_group_if_the_broker_is_up(secured, option, is_reachable):
    secured.admin.make_topic("t")
    secured.admin.produce_values("t", [b"a"])
    share = "--share" if option == "--share-group" else ""
    secured.cli(f"groups reset-offsets g {share} --topic t --to-earliest --execute")
    line = ["consume", "t", option, "g", "--timeout=600", "-b", f"127.0.0.1:{secured.running.port}"]
    member = secured.enter_context(
        subprocess.Popen([sys.executable, "-m", "barnabas", *line], stdout=subprocess.PIPE)
    )
    secured.callback(member.kill)
    assert member.stdout.readline() == b"a\n"
    if not is_reachable:
        secured.running.stop()
    member.terminate()
    assert member.wait(60) in ([130] if is_reachable else [130, 1])  # 1: the offset was not committed yet
    if is_reachable:
        assert json.loads(secured.cli("groups describe g -o json"))[0]["members"] == []


def test_quotas_are_set_listed_and_deleted(secured):
    secured.cli("quotas set --user User:a --default-client-id producer_byte_rate=1e6 request_percentage=2.5")
    secured.cli("quotas set --ip ::1 connection_creation_rate=5")
    secured.cli("quotas delete --user a --default-client-id producer_byte_rate")
    assert json.loads(secured.cli("quotas list --user a -o json")) == [
        {"entity": {"user": "a", "client-id": None}, "quotas": {"request_percentage": 2.5}}
    ]
    secured.cli("quotas delete --user a --default-client-id")
    assert secured.cli("quotas list").split()[3:] == ["ip", "::1", "connection_creation_rate", "5"]


@pytest.mark.parametrize(
    ("line", "status", "message"),
    [
        ("users create a", 2, "one line of UTF-8"),
        ("users create a --data-dir d", 2, "exclude --bootstrap-server"),
        ("users delete nobody", 1, "there is no user"),
        ("acls add --user a --topic t", 2, "--operation"),
        ("acls add --user a --group g --producer", 2, "--producer goes with"),
        ("acls add --user a --topic t --producer --host name", 2, "not an IP address"),
        ("acls remove", 2, "give --user or a resource"),
        ("acls remove --user nobody", 1, "no ACL matches"),
        ("quotas set producer_byte_rate=1", 2, "give --user"),
        ("quotas set --user a producer_byte_rate=1MB", 2, "not a number"),
        ("quotas set --user a rate=1", 2, "takes producer_byte_rate"),
        ("quotas delete --user a", 1, "has no quotas"),
        ("consume t --group g -p 0", 2, "excludes --partition"),
        ("topics list --command-config absent", 2, "cannot read absent"),
    ],
)
def test_invalid_commands_fail_with_an_explanation(logins, line, status, message):
    assert message in logins.cli(line, status=status)


def test_consumer_acls_without_a_group_get_a_warning(logins):
    for group, is_warned in ("", True), ("--group g", False):
        line = f"acls add --user a --topic t --consumer {group} -b 127.0.0.1:{logins.ports['PLAINTEXT']}"
        assert ("also needs --group" in CliRunner().invoke(root, line).stderr) == is_warned


def test_command_config_logs_in_on_tls_and_sasl_listeners_or_reports_why_it_failed(logins, tmp_path):
    certificates = logins.certificates
    trust = {"ssl.truststore.type": "PEM", "ssl.truststore.location": certificates.truststore}
    (tmp_path / "token").write_text(logins.provider.token("alice") + "\n")
    url, secret = "sasl.oauthbearer.token.endpoint.url", "sasl.oauthbearer.client.credentials.client.secret"
    oauth = {"sasl.mechanism": "OAUTHBEARER", url: logins.provider.url, "sasl.oauthbearer.client.id": "alice"}
    librdkafka = {
        "sasl.mechanisms": "PLAIN",
        "sasl.username": "alice",
        "sasl.password": PASSWORD,
        "ssl.ca.location": certificates.truststore,
    }
    for listener, properties, error in [
        (
            "SSL",
            trust | {"ssl.keystore.type": "PEM", "ssl.keystore.location": certificates.client_store},
            None,
        ),
        ("SASL_SSL", trust | client_properties("alice", "SCRAM-SHA-512"), None),
        ("SASL_SSL", librdkafka, None),
        ("SASL_PLAINTEXT", oauth | {secret: PASSWORD}, None),
        ("SASL_PLAINTEXT", oauth | {url: (tmp_path / "token").as_uri()}, None),
        ("SASL_PLAINTEXT", oauth | {secret: "x"}, "HTTP status 401"),
        ("SASL_PLAINTEXT", client_properties("alice", password="x"), "wrong user name or password"),
        ("SASL_SSL", client_properties("alice"), "certificate not accepted"),
    ]:
        config = write_properties(tmp_path / "client", properties | {"security.protocol": listener})
        output = logins.cli(f"topics list --command-config {config}", listener, status=int(bool(error)))
        assert (error or "hers") in output
        assert "hidden" not in output
