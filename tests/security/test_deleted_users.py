"""Deleting a user's last credential ends its connections and tokens. Other changes end nothing."""

from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from barnabas.base.errors import ErrorCode
from barnabas.cli.root import root
from barnabas.client.lockouts import lockouts_of
from barnabas.cluster import orphaned_tokens
from barnabas.metadata.security_records import SecurityRecords
from barnabas.protocol import messages as m
from barnabas.security.errors import AuthenticationError
from barnabas.security.sasl.client import Credentials
from barnabas.security.sasl.scram import SCRAM
from barnabas.timing.steps import StepRunner
from harness.cluster import BARNABAS, KAFKA, Cluster, eventually
from harness.security import (
    AUTHORIZER,
    PASSWORD,
    add_acls,
    client_properties,
    sasl_listener,
    user_request,
    write_properties,
)
from harness.waiting import retry, wait_until
from harness.wire import fetch_request
from tests.security.secured import Secured
from tests.security.tokens import (
    KEY,
    USERS,
    Broker,
    create,
    credentials,
    described,
)

SHA_256, SHA_512 = SCRAM


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with Secured(tmp_path_factory.mktemp("users"), KEY | USERS) as secured:
        yield secured


def deletion(user, mechanism):
    change = m.AlterUserScramCredentialsRequestScramCredentialDeletion(
        name=user, mechanism=SCRAM[mechanism].number
    )
    return m.AlterUserScramCredentialsRequest(deletions=[change])


def alter(wire, request):
    return wire.ask(request, 0).results[0].error_code


def new_user(broker, name):
    """Return a connection of a new SCRAM user."""
    assert alter(broker.admin, user_request(name, SHA_256)) == 0
    return retry(lambda: broker.connect(Credentials(SHA_256, name, PASSWORD)), AuthenticationError)


def is_served(wire):
    return bool(wire.ask(m.MetadataRequest(topics=[]), 12).brokers)


def test_a_deleted_users_connections_and_tokens_end_even_if_the_name_is_used_again(broker):
    broker.admin.make_topic("hers")
    add_acls(broker.admin, "eve allow read topic hers")
    idle = new_user(broker, "eve")
    token = create(idle)
    waiting, request = broker.connect(credentials(token)), fetch_request("hers", 0)
    request.min_bytes, request.max_wait_ms = 1, 600_000
    waiting.send(request, 12)
    wait_until(lambda: broker.in_flight() == 1, "the parked fetch")

    broker.cli("users delete eve")
    broker.admin.produce_values("hers", [b"later"])
    assert (idle.hung_up(), waiting.hung_up()) == (True, True)
    assert described(new_user(broker, "eve"), "eve") == {}
    with pytest.raises(AuthenticationError, match="unknown or expired token"):
        broker.connect(credentials(token))


def test_a_new_password_or_mechanism_ends_nothing(broker):
    wire = new_user(broker, "frank")
    token = create(wire)
    holder = broker.connect(credentials(token))
    assert alter(broker.admin, user_request("frank", SHA_256, "another")) == 0
    for mechanism in SCRAM:
        both = user_request("frank", mechanism)
        both.deletions = deletion("frank", SHA_256).deletions
        assert alter(broker.admin, both) == ErrorCode.DUPLICATE_RESOURCE  # as on Kafka
    broker.cli(f"users create frank --mechanism {SHA_512}", stdin="a third")
    assert all(map(is_served, (wire, holder, broker.connect(credentials(token)))))


def test_other_users_and_other_logins_of_the_same_name_go_on(broker):
    scram, plain, bob = new_user(broker, "alice"), broker.connect("alice"), broker.connect("bob")
    token = create(bob)
    others = plain, bob, broker.connect(credentials(token)), new_user(broker, "grace")
    assert alter(broker.admin, deletion("bob", SHA_256)) == ErrorCode.RESOURCE_NOT_FOUND
    assert alter(broker.admin, deletion("alice", SHA_256)) == 0
    assert scram.hung_up()
    assert all(map(is_served, (*others, broker.connect(credentials(token)))))


def delete_itself(broker, port, tmp_path):
    wire = new_user(broker, "admin")
    config = write_properties(tmp_path / "admin.properties", client_properties("admin", SHA_256))
    arguments = ["users", "delete", "admin", "-b", f"127.0.0.1:{port}", "--command-config", config]
    for confirmation, status in ([], 2), (["--confirm", "other"], 1):
        assert CliRunner().invoke(root, [*arguments, *confirmation]).exit_code == status
        assert is_served(wire)
    assert "this command logs in as this user" in CliRunner().invoke(root, arguments).output
    assert CliRunner().invoke(root, [*arguments, "--confirm", "admin"]).output == "Deleted user admin.\n"
    assert wire.hung_up()


def test_a_user_who_deletes_itself_gets_the_response(broker, tmp_path):
    delete_itself(broker, broker.port, tmp_path)


def test_a_broker_that_skips_to_a_snapshot_notices_the_deletion():
    def records(*users):
        made = SecurityRecords()
        for user in users:
            made.replay(m.UserScramCredentialRecord(name=user, mechanism=1), set())
        for user in "deleted", "kept", "of-kerberos":
            made.replay(m.DelegationTokenRecord(owner=f"User:{user}", token_id=user), set())
        return made

    live = records("deleted", "kept")
    assert (live.replace_with(records("kept")), live.orphaned_tokens) == ({"deleted"}, {"deleted"})
    assert (live.replace_with(records("kept")), live.orphaned_tokens) == (set(), {"deleted"})


@pytest.mark.extended
@pytest.mark.parametrize(
    "controller", [BARNABAS, pytest.param(KAFKA, marks=[pytest.mark.slow, pytest.mark.java])]
)
def test_a_deletion_takes_effect_on_every_broker_and_at_the_controller(tmp_path, controller):
    protocols = "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"
    settings = AUTHORIZER | KEY | USERS | {"listener.security.protocol.map": protocols}
    cluster, ports = Cluster(tmp_path, [BARNABAS, BARNABAS], [controller], overrides=settings), []
    for node in cluster.brokers.values():
        ports.append((node.port, cluster.reserve_port()))
        node.properties["listeners"] += f",SASL_PLAINTEXT://127.0.0.1:{ports[-1][1]}"
    with cluster, Broker(*ports[0]) as one, Broker(*ports[1]) as two:
        eve, admin = new_user(one, "eve"), two.connect("admin")
        hers, his = create(eve), create(one.connect("bob"))
        ending = eve, one.holder(hers), two.holder(hers), two.connect(Credentials(SHA_256, "eve", PASSWORD))
        staying = two.holder(his)
        assert alter(one.admin, deletion("eve", SHA_256)) == 0
        assert all(wire.hung_up() for wire in ending)
        for each in one, two:
            with pytest.raises(AuthenticationError):
                each.connect(credentials(hers))
        eventually(lambda: list(described(admin)) == [his.token_id], "the removal")
        assert is_served(staying)
        delete_itself(one, one.port, tmp_path)


@pytest.mark.slow
@pytest.mark.java
def test_tokens_from_just_before_a_deletion_stay_revoked_after_a_restart_under_kafkas_controller(tmp_path):
    protocols = "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"
    settings = KEY | USERS | {"listener.security.protocol.map": protocols}
    settings["metadata.log.max.record.bytes.between.snapshots"] = "100"
    cluster = Cluster(tmp_path, [BARNABAS], [KAFKA], overrides=settings)
    node, port = cluster.brokers[1], cluster.reserve_port()
    node.properties["listeners"] += f",SASL_PLAINTEXT://127.0.0.1:{port}"
    with cluster:
        with Broker(node.port, port) as broker:
            eve = new_user(broker, "eve")
            tokens = [eve.ask(m.CreateDelegationTokenRequest(max_lifetime_ms=-1), 3) for _ in range(10)]
            assert {token.error_code for token in tokens} == {0}
            assert alter(broker.admin, deletion("eve", SHA_256)) == 0
        node.kill()
        node.start()
        with Broker(node.port, port) as broker:
            for token in tokens:
                with pytest.raises(AuthenticationError):
                    broker.connect(credentials(token))


@pytest.mark.parametrize(("misses", "errors"), [(0, 0), (3, 0), (99, 1)])
def test_a_token_that_the_controller_does_not_find_is_expired_again_and_holds_back_no_other(
    monkeypatch, caplog, misses, errors
):
    records, due, sent = SecurityRecords(), [], []
    records.replay(m.UserScramCredentialRecord(name="eve", mechanism=1), set())
    for token_id in "new", "old":
        records.replay(m.DelegationTokenRecord(owner="User:eve", token_id=token_id), set())
    records.replay(m.RemoveUserScramCredentialRecord(name="eve", mechanism=1), set())

    def send(_kind, _envelope, received):
        sent.append(token_id := received.args[0])
        is_missed = token_id == "new" and sent.count("new") <= misses
        if not is_missed:
            records.replay(m.RemoveDelegationTokenRecord(token_id=token_id), set())
        due.append(lambda: received(ErrorCode.DELEGATION_TOKEN_NOT_FOUND if is_missed else ErrorCode.NONE))

    monkeypatch.setattr(orphaned_tokens, "_error_of", int)
    connector = SimpleNamespace(call_later=lambda _, call: due.append(call))
    tokens = orphaned_tokens.OrphanedTokens(SimpleNamespace(send=send, connector=connector), records, "key")
    while tokens.expire() or due:
        due.pop(0)()
    assert sent == ["new", "old", *["new"] * misses]
    assert (records.delegation_tokens, caplog.text.count("refuses to remove")) == ({}, errors)


@pytest.mark.parametrize(("removed_after", "left"), [(5, set()), (10**6, {"eve"})])
def test_a_deletion_waits_a_limited_time_for_the_removal_of_its_users_tokens(removed_after, left):
    records, due, results = SecurityRecords(), [], []
    for user in "eve", "other":
        records.replay(m.UserScramCredentialRecord(name=user, mechanism=1), set())
        records.replay(m.DelegationTokenRecord(owner=f"User:{user}", token_id=user), set())
        records.replay(m.RemoveUserScramCredentialRecord(name=user, mechanism=1), set())
    connector = SimpleNamespace(call_later=lambda _, call: due.append(call))
    tokens = orphaned_tokens.OrphanedTokens(SimpleNamespace(connector=connector), records, "key")

    def delete():
        results.append((yield from tokens.wait_for_removal(["eve", "without-tokens"])))

    StepRunner().run(delete())
    for polls, resume in enumerate(due):  # each poll appends the next
        assert not results
        if polls == removed_after:
            records.replay(m.RemoveDelegationTokenRecord(token_id="eve"), set())
        resume()
    assert results == [left]


def test_the_cure_for_a_leaked_password_of_the_only_super_user_ends_its_sessions_and_tokens(tmp_path):
    def run(user, password, line, stdin=None, status=0):
        config = write_properties(tmp_path / "client", client_properties(user, SHA_256, password))
        return secured.cli(f"{line} --command-config {config}", "SASL_PLAINTEXT", stdin, status)

    with Secured(tmp_path, KEY) as secured:
        stolen = new_user(secured, "admin")
        token = create(stolen)
        run("admin", PASSWORD, "users create admin", "second")
        run("admin", "second", "users create rescue", "spare")
        run("admin", "second", "acls add --user rescue --cluster --operation all")
        assert "no other super user" in run("rescue", "spare", "users delete admin", status=2)
        run("rescue", "spare", "users delete admin --confirm admin")
        run("rescue", "spare", "users create admin", "third")
        run("admin", "third", "acls remove --user rescue")
        run("admin", "third", "users delete rescue")
        assert stolen.hung_up()
        with pytest.raises(AuthenticationError):
            secured.connect(credentials(token))


def test_a_deletion_that_cannot_be_checked_needs_a_confirmation(tmp_path):
    config = write_properties(tmp_path / "client", client_properties("alice"))
    with Secured(tmp_path) as secured:
        new_user(secured, "eve")
        secured.cli("acls add --user alice --cluster --operation alter")
        line = f"users delete eve --command-config {config}"
        assert "cannot be checked" in secured.cli(line, "SASL_PLAINTEXT", status=2)
        secured.cli("acls add --user alice --cluster --operation describe-configs")
        secured.cli(line, "SASL_PLAINTEXT")


@pytest.mark.extended
def test_deleting_the_brokers_login_needs_a_confirmation_and_another_users_does_not(tmp_path):
    settings = sasl_listener("INTERNAL") | {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,INTERNAL:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "inter.broker.listener.name": "INTERNAL",
        "sasl.mechanism.inter.broker.protocol": SHA_512,
        "sasl.enabled.mechanisms": SHA_512,
    }
    cluster = Cluster(tmp_path, [BARNABAS], overrides=settings)
    node = cluster.brokers[1]
    node.properties["listeners"] += f",INTERNAL://127.0.0.1:{cluster.reserve_port()}"

    def run(*arguments):
        return CliRunner().invoke(root, ["users", *arguments, "-b", node.bootstrap], input="password")

    with cluster:
        assert run("create", "admin").exit_code == run("create", "eve").exit_code == 0
        eventually(lambda: "eve" in run("list").output, "the users")
        assert "the brokers log in to each other as this user" in run("delete", "admin").output
        assert run("delete", "eve").exit_code == 0
        assert "admin" in run("list").output


@pytest.mark.parametrize(
    ("own", "scram_users", "super_users", "count"),
    [
        (Credentials(SHA_256, "bob"), "ann bob", "ann bob", 0),
        (Credentials(SHA_256, "bob"), "ann bob", "", 0),
        (Credentials("PLAIN", "ann"), "ann", "ann", 0),
        (None, "ann", "ann ANONYMOUS", 0),
        (Credentials(SHA_256, "ann"), "ann bob", "ann bob", 1),
        (Credentials(SHA_256, "id", is_delegation_token=True), "ann", "", 1),
        (Credentials(SHA_256, "bob"), "ann bob", "ann never-created", 1),
        (Credentials(SHA_256, "bob"), "ann bob broker", "ann broker", 1),
        (Credentials(SHA_256, "bob"), "ann bob", "ann ANONYMOUS", 1),
        (Credentials(SHA_256, "ann"), "ann", "ann", 2),
    ],
)
def test_a_deletion_is_questioned_only_if_it_can_lock_someone_out(own, scram_users, super_users, count):
    principals = [f"User:{name}" for name in super_users.split()]
    assert len(list(lockouts_of("ann", own, scram_users.split(), principals, ["broker"]))) == count
