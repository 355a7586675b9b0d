"""Delegation tokens. With --slow, the tests that take `either` also run on Apache Kafka."""

import json
import re
import time
from base64 import b64encode
from contextlib import ExitStack

import pytest
from click.testing import CliRunner

from barnabas.base.errors import ErrorCode
from barnabas.cli.root import root
from barnabas.protocol import messages as m
from barnabas.security.errors import AuthenticationError
from harness.cluster import BARNABAS, KAFKA, Cluster, eventually
from harness.kafka_tools import dump_log, shared_tools
from harness.security import AUTHORIZER, PASSWORD, add_acls, jaas
from harness.waiting import poll, wait_until
from harness.wire import ClosedError, Wire
from tests.security.permission_matrix import secured_kafka
from tests.security.secured import Secured
from tests.security.tokens import KEY, USERS, Broker, create, credentials, described

HOUR_MS, DAY_MS = 3_600_000, 86_400_000
WITH_KAFKA = [pytest.mark.slow, pytest.mark.java]


@pytest.fixture(scope="module")
def ours(tmp_path_factory):
    with Secured(tmp_path_factory.mktemp("tokens"), KEY | USERS) as broker:
        yield broker


@pytest.fixture(scope="module", params=["barnabas", pytest.param("kafka", marks=WITH_KAFKA)])
def either(request, tmp_path_factory):
    with ExitStack() as stack:
        if request.param == "kafka":
            ports = stack.enter_context(
                secured_kafka(tmp_path_factory.mktemp("kafka"), AUTHORIZER | KEY | USERS)
            )
        else:
            broker = request.getfixturevalue("ours")
            ports = broker.running.port, broker.port
        yield stack.enter_context(Broker(*ports))


def renew(wire, token, period_ms=-1):
    return wire.ask(m.RenewDelegationTokenRequest(hmac=token.hmac, renew_period_ms=period_ms), 2)


def expire(wire, token, period_ms=-1):
    return wire.ask(m.ExpireDelegationTokenRequest(hmac=token.hmac, expiry_time_period_ms=period_ms), 2)


def errors(wire, token):
    listing = wire.ask(m.DescribeDelegationTokenRequest(owners=None), 3)
    return {one.error_code for one in (create(wire), renew(wire, token), expire(wire, token), listing)}


def in_ms(response):
    return pytest.approx(response.expiry_timestamp_ms - 1000 * time.time(), abs=60_000)


@pytest.mark.parametrize(("mechanism", "version"), [("SCRAM-SHA-256", 1), ("SCRAM-SHA-512", 3)])
def test_a_token_logs_in_as_its_owner_and_cannot_manage_tokens(either, mechanism, version):
    topic = f"hers{version}"
    either.admin.make_topic(topic)
    add_acls(either.admin, f"alice allow write topic {topic}")
    token = create(either.connect("alice"), version=version)
    assert (token.principal_type, token.principal_name, len(token.hmac)) == ("User", "alice", 64)
    assert token.expiry_timestamp_ms - token.issue_timestamp_ms == DAY_MS
    assert token.max_timestamp_ms - token.issue_timestamp_ms == 7 * DAY_MS
    holder = either.holder(token, mechanism)
    wait_until(lambda: holder.produce_values(topic, [b"v"]) == 0, "a write")
    other = either.holder(create(either.connect("bob")), mechanism)
    assert other.produce_values(topic, [b"v"]) == ErrorCode.TOPIC_AUTHORIZATION_FAILED
    for wire in holder, either.admin:
        assert errors(wire, token) == {ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED}
        assert (create(wire).expiry_timestamp_ms, renew(wire, token).expiry_timestamp_ms) == (-1, -1)
    for wrong in {"password": "wrong"}, {"is_delegation_token": False}:
        with pytest.raises(AuthenticationError):
            either.connect(credentials(token, mechanism, **wrong))


def test_only_the_owner_and_renewers_renew_or_expire_a_token_within_its_lifetime(either):
    alice, bob, carol = map(either.connect, ("alice", "bob", "carol"))
    assert create(alice, "Group:bob").error_code == ErrorCode.INVALID_PRINCIPAL_TYPE
    token = create(alice, "User:bob", lifetime_ms=2 * DAY_MS)

    def is_known_to_the_controller():
        # Kafka's controller looks tokens up in a cache that lags its log. A renewal that it accepts in that
        # time stores a removed token again, so ask as a user whose renewal is always refused.
        return renew(carol, token).error_code != ErrorCode.DELEGATION_TOKEN_NOT_FOUND

    wait_until(is_known_to_the_controller, "the new token")
    for change in renew, expire:
        refused = change(carol, token)
        assert (refused.error_code, refused.expiry_timestamp_ms) == (
            ErrorCode.DELEGATION_TOKEN_OWNER_MISMATCH,
            0,
        )
    assert in_ms(renew(bob, token, HOUR_MS)) == HOUR_MS
    assert in_ms(renew(alice, token, 2**62)) == DAY_MS
    assert expire(bob, token, 2**63 - 1).expiry_timestamp_ms == token.max_timestamp_ms
    assert in_ms(expire(bob, token)) == 0
    wait_until(lambda: not is_known_to_the_controller(), "the removal")
    assert renew(alice, token).error_code == ErrorCode.DELEGATION_TOKEN_NOT_FOUND
    wait_until(lambda: token.token_id not in described(alice), "the removal")
    with pytest.raises(AuthenticationError):
        either.connect(credentials(token))


def test_an_expired_token_is_listed_serves_no_request_and_can_only_be_removed(either):
    alice = either.connect("alice")
    token = create(alice, lifetime_ms=1)
    wait_until(lambda: renew(alice, token).error_code == ErrorCode.DELEGATION_TOKEN_EXPIRED, "the expiry")
    assert expire(alice, token, HOUR_MS).error_code == ErrorCode.DELEGATION_TOKEN_EXPIRED
    with pytest.raises((AuthenticationError, ClosedError, ConnectionError)):
        either.connect(credentials(token)).ask(m.MetadataRequest(), 12)
    assert expire(alice, token).error_code == 0


def test_acls_allow_creating_and_listing_the_tokens_of_others(either):
    alice, bob, carol, dave = map(either.connect, ("alice", "bob", "carol", "dave"))
    refused = create(bob, owner="User:erin")
    assert refused.error_code == ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED
    assert (refused.principal_name, refused.token_requester_principal_name) == ("erin", "bob")
    add_acls(either.admin, "bob allow create_tokens user User:erin")
    token = wait_until(
        lambda: (made := create(bob, "User:alice", owner="User:erin")).hmac and made, "the ACL"
    )
    for wire in alice, bob:
        assert described(wire)[token.token_id] == m.DescribeDelegationTokenResponseDescribedDelegationToken(
            principal_type="User",
            principal_name="erin",
            token_requester_principal_type="User",
            token_requester_principal_name="bob",
            issue_timestamp=token.issue_timestamp_ms,
            expiry_timestamp=token.expiry_timestamp_ms,
            max_timestamp=token.max_timestamp_ms,
            token_id=token.token_id,
            hmac=token.hmac,
            renewers=[
                m.DescribeDelegationTokenResponseDescribedDelegationTokenRenewer(
                    principal_type="User", principal_name="alice"
                )
            ],
        )
    assert renew(bob, token).error_code == ErrorCode.DELEGATION_TOKEN_OWNER_MISMATCH
    assert [token.token_id in described(bob, name) for name in ("erin", "bob", "alice", "dave")] == [
        1,
        1,
        1,
        0,
    ]
    for version in 1, 2:
        assert token.hmac in [
            one.hmac for one in bob.ask(m.DescribeDelegationTokenRequest(owners=None), version).tokens
        ]
    assert bob.ask(m.DescribeDelegationTokenRequest(owners=[]), 3).tokens == []
    assert described(carol) == described(dave) == {}
    add_acls(
        either.admin,
        f"carol allow describe delegation_token {token.token_id}",
        "dave allow describe_tokens user User:erin",
    )
    wait_until(lambda: described(carol).keys() == described(dave).keys() == {token.token_id}, "the ACLs")


def test_without_a_secret_key_tokens_are_disabled(logins):
    token = m.CreateDelegationTokenResponse(hmac=b"x")
    assert errors(logins.connect("alice"), token) == {ErrorCode.DELEGATION_TOKEN_AUTH_DISABLED}
    with Wire(logins.ports["SSL"], tls=logins.certificates.client_context(with_certificate=True)) as wire:
        assert errors(wire, token) == {ErrorCode.DELEGATION_TOKEN_AUTH_DISABLED}


@pytest.mark.parametrize("period_ms", [-1, 0])
def test_expiring_a_token_ends_its_connections_and_a_login_under_way(ours, period_ms):
    alice = ours.connect("alice")
    token = create(alice)
    holder, late, login = ours.connect(credentials(token)), ours.connect(), credentials(token).login()
    derive = login.send(late.ask(login.send(late.ask(next(login), 1)), 1))
    holder.ask(m.MetadataRequest(), 12)
    expiry_ms = expire(alice, token, period_ms).expiry_timestamp_ms
    wait_until(lambda: 1000 * time.time() > expiry_ms + 1, "the expiry")
    assert late.ask(login.send(derive()), 1).error_code == ErrorCode.SASL_AUTHENTICATION_FAILED
    with pytest.raises(ClosedError):
        holder.ask(m.MetadataRequest(), 12)


def test_a_token_whose_owner_is_not_a_user_admits_nobody(ours):
    token = create(ours.connect("admin"), owner="Group:admin")
    with pytest.raises(AuthenticationError, match="unknown or expired token"):
        ours.connect(credentials(token))


def test_tokens_are_limited_and_expired_ones_are_removed(tmp_path, monkeypatch):
    for name, value in ("TOKENS_MAX", 3), ("TOKENS_PER_OWNER_MAX", 2):
        monkeypatch.setattr(f"barnabas.handlers.api.api_38_create_delegation_token.{name}", value)
    # The skipped hour would otherwise close the idle connection that wakes the broker.
    with Secured(tmp_path, KEY | {"connections.max.idle.ms": str(DAY_MS)}) as broker:
        alice, bob, full = broker.connect("alice"), broker.connect("bob"), ErrorCode.POLICY_VIOLATION
        assert create(alice, "User:" + "x" * 4096).error_code == full
        assert create(alice, *["User:"] * 51).error_code == full
        first = create(alice)
        assert [create(wire).error_code for wire in (alice, alice, bob, bob)] == [0, full, 0, full]
        for removed in "for room", "periodically":
            expiry_ms = expire(alice, first, 0).expiry_timestamp_ms
            wait_until(lambda at=expiry_ms: 1000 * time.time() > at + 1, "the expiry")
            if removed == "for room":
                first = create(alice)
        assert broker.metrics()["barnabas_delegation_tokens",] == 3
        broker.skip(HOUR_MS)
        wait_until(lambda: broker.metrics()["barnabas_delegation_tokens",] == 2, "the removal")


def test_no_log_shows_a_secret_and_tokens_survive_a_restart_but_not_a_new_key(tmp_path, request_log):
    with Secured(tmp_path, KEY) as broker:
        alice = broker.connect("alice")
        token = create(alice)
        broker.connect(credentials(token))
        renew(alice, token)
        expire(alice, token, HOUR_MS)
    assert request_log.text.count('"hmac":"[hidden]"') >= 4
    dumped = CliRunner().invoke(
        root, ["dump-log", "--print-data", *map(str, tmp_path.glob("data/__cl*/*.log"))]
    )
    assert token.token_id in dumped.output
    assert dumped.output.count("type=DelegationTokenRecord") == 3
    stored = b"".join(path.read_bytes() for path in tmp_path.glob("data/__cl*/*"))
    for secret in b64encode(token.hmac).decode(), token.hmac.hex(), *KEY.values():
        assert secret[:12] not in request_log.text + dumped.output
    assert token.hmac not in stored
    with Secured(tmp_path, KEY) as broker:
        login = jaas(
            "SCRAM-SHA-256", username=token.token_id, password=credentials(token).password, tokenauth="true"
        )
        config = properties(tmp_path, "SCRAM-SHA-256", login)
        broker.cli("acls add --user alice --token-owner bob --delegation-token * --operation all")
        broker.cli("acls add --user alice --cluster --operation describe")
        listed = broker.cli(f"acls list --command-config {config}", "SASL_PLAINTEXT")
        assert re.search(r"user +User:bob", listed)
        assert re.search(r"delegation-token +\*", listed)
    with Secured(tmp_path, dict.fromkeys(KEY, "new")) as broker, pytest.raises(AuthenticationError):
        broker.connect(credentials(token))


def properties(directory, mechanism, login):
    path = directory / f"{mechanism}.properties"
    path.write_text(
        f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism={mechanism}\nsasl.jaas.config={login}\n"
    )
    return str(path)


@pytest.mark.slow
@pytest.mark.java
def test_kafkas_tool_manages_tokens_and_its_client_logs_in_with_one(either, tmp_path):
    def run(name, config, *arguments):
        server = f"127.0.0.1:{either.port}"
        done = shared_tools().run(name, "--bootstrap-server", server, "--command-config", config, *arguments)
        return done.out

    config = properties(tmp_path, "PLAIN", jaas("PLAIN", username="admin", password=PASSWORD))
    owner, own = (("--owner-principal", f"User:{name}") for name in ("frank", "admin"))
    created = run(".DelegationTokenCommand", config, "--create", "--max-life-time-period", "-1", *owner)
    token_id, mac = re.search(r"(\S{22}) +(\S{88}) +User:frank +User:admin", created).groups()
    wait_until(lambda: mac in run(".DelegationTokenCommand", config, "--describe", *owner), "the token")
    either.admin.make_topic("franks")
    add_acls(either.admin, "frank allow describe topic franks")
    login = jaas("SCRAM-SHA-512", username=token_id, password=mac, tokenauth="true")
    holder = properties(tmp_path, "SCRAM-SHA-512", login)
    poll(lambda: run(".TopicCommand", holder, "--list"), "franks\n".__eq__, "the topic")
    mac = re.search(
        r"\S{88}", run(".DelegationTokenCommand", config, "--create", "--max-life-time-period", "-1")
    )[0]
    wait_until(lambda: mac in run(".DelegationTokenCommand", config, "--describe", *own), "the token")
    for action, option in ("--renew", "--renew-time-period"), ("--expire", "--expiry-time-period"):
        assert "New expiry date" in run(
            ".DelegationTokenCommand", config, action, option, "-1", "--hmac", mac
        )


@pytest.mark.slow
@pytest.mark.java
def test_tokens_survive_snapshots_and_moving_the_directory_to_apache_kafka_and_back(tmp_path):
    settings = KEY | USERS | {"metadata.log.max.record.bytes.between.snapshots": "1"}
    with Secured(tmp_path, settings) as broker:
        alice = broker.connect("alice")
        kept, removed, gone = (create(alice, "User:bob") for _ in range(3))
        expire(alice, gone)
    snapshot = max(tmp_path.glob("data/__cluster_metadata-0/*.checkpoint"))
    dumped = dump_log(snapshot, extra=("--cluster-metadata-decoder",))
    assert [one.token_id in dumped for one in (kept, removed, gone)] == [True, True, False]
    log = min(tmp_path.glob("data/__cluster_metadata-0/*.log"))
    payloads = re.findall(
        r"payload: (.*DELEGATION_TOKEN.*)", dump_log(log, extra=("--cluster-metadata-decoder",))
    )
    rows = (
        CliRunner().invoke(root, ["dump-log", str(log), "--deep-iteration", "-o", "json"]).output.splitlines()
    )
    assert len(payloads) == 4
    assert [json.loads(one)["data"] for one in payloads] == [
        json.loads(one)["data"] for one in rows if "TokenRecord" in one
    ]
    kafka = secured_kafka(tmp_path / "kafka", AUTHORIZER | settings, data_dir=tmp_path / "data")
    with kafka as ports, Broker(*ports) as theirs:
        theirs.holder(kept)
        bob = theirs.connect("bob")
        assert described(bob).keys() == {kept.token_id, removed.token_id}
        expire(bob, removed)
        renewed, new = renew(bob, kept, HOUR_MS), create(bob)
    with Secured(tmp_path, settings) as broker:
        tokens = described(broker.connect("bob"))
        assert tokens.keys() == {kept.token_id, new.token_id}
        assert tokens[kept.token_id].expiry_timestamp == renewed.expiry_timestamp_ms
        broker.connect(credentials(new))


@pytest.mark.extended
@pytest.mark.parametrize("other", [BARNABAS, pytest.param(KAFKA, marks=WITH_KAFKA)])
def test_a_token_from_one_broker_works_on_another_until_it_is_expired(tmp_path, other):
    protocols = "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"
    settings = AUTHORIZER | KEY | USERS | {"listener.security.protocol.map": protocols}
    cluster, ports = Cluster(tmp_path, [BARNABAS, other], [other], overrides=settings), []
    for node in cluster.brokers.values():
        ports.append((node.port, cluster.reserve_port()))
        node.properties["listeners"] += f",SASL_PLAINTEXT://127.0.0.1:{ports[-1][1]}"
    requests = tmp_path / "requests.jsonl"
    cluster.brokers[1].properties["request.log.file"] = str(requests)
    with cluster, Broker(*ports[0]) as one, Broker(*ports[1]) as two:
        alice = one.connect("alice")
        token = create(alice)
        assert token.principal_name == "alice"
        assert create(alice, owner="User:bob").error_code == ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED
        for wire in one.admin, one.holder(token), two.holder(token):
            assert errors(wire, token) == {ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED}
        assert renew(one.connect("bob"), token).error_code == ErrorCode.DELEGATION_TOKEN_OWNER_MISMATCH
        assert in_ms(renew(alice, token, HOUR_MS)) == HOUR_MS
        elsewhere = two.connect("alice")
        assert expire(elsewhere, token).error_code == 0
        eventually(lambda: not described(alice), "the removal")
        with pytest.raises(AuthenticationError):
            one.connect(credentials(token))
        wait_until(lambda: "EXPIRE_DELEGATION_TOKEN" in requests.read_text(), "the request log")
    logged = "".join(path.read_text() for path in (requests, *tmp_path.glob("node-*/node.log")))
    assert [one for one in (b64encode(token.hmac).decode(), token.hmac.hex()) if one[:12] in logged] == []
