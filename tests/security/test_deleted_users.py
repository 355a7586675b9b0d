"""Deleting a user's last credential ends its connections and tokens. Other changes end nothing."""

from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from barnabas.base.errors import ErrorCode
from barnabas.cli.root import root
from barnabas.cluster import orphaned_tokens
from barnabas.metadata.security_records import SecurityRecords
from barnabas.protocol import messages as m
from barnabas.security.errors import AuthenticationError
from barnabas.security.sasl.client import Credentials
from barnabas.security.sasl.scram import SCRAM
from harness.cluster import BARNABAS, KAFKA, Cluster, eventually
from harness.security import (
    AUTHORIZER,
    PASSWORD,
    add_acls,
    client_properties,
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
    assert CliRunner().invoke(root, arguments).output == "Deleted user admin.\n"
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


@pytest.mark.parametrize(("misses", "requests", "errors"), [(0, 1, 0), (3, 4, 0), (99, 20, 1)])
def test_a_token_that_the_controller_does_not_find_yet_is_expired_again(
    monkeypatch, caplog, misses, requests, errors
):
    records, due, sent = SecurityRecords(), [], []
    records.replay(m.UserScramCredentialRecord(name="eve", mechanism=1), set())
    records.replay(m.DelegationTokenRecord(owner="User:eve", token_id="new"), set())
    records.replay(m.RemoveUserScramCredentialRecord(name="eve", mechanism=1), set())

    def send(_kind, envelope, received):
        sent.append(envelope)
        code = ErrorCode.DELEGATION_TOKEN_NOT_FOUND if len(sent) <= misses else ErrorCode.NONE
        due.append(lambda: received(code))

    monkeypatch.setattr(orphaned_tokens, "_error_of", int)
    connector = SimpleNamespace(call_later=lambda _, call: due.append(call))
    tokens = orphaned_tokens.OrphanedTokens(SimpleNamespace(send=send, connector=connector), records, "key")
    while tokens.expire() or due:
        due.pop(0)()
    assert (len(sent), caplog.text.count("refuses to remove")) == (requests, errors)
