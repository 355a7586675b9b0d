"""Kerberos logins against a real KDC have the same outcome on Barnabas and on Apache Kafka."""

import asyncio
import json
import os
import random
import subprocess
import sys
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from types import SimpleNamespace

import pytest
from click.testing import CliRunner
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
)

from barnabas.base.errors import ErrorCode
from barnabas.cli.root import root
from barnabas.client.connection import Connection
from barnabas.protocol import messages as m
from barnabas.security.client_config import ClientSecurity
from harness import kerberos, toolchain
from harness.broker import BarnabasBroker
from harness.certificates import Certificates
from harness.kafka import ApacheKafka
from harness.kafka_tools import TOPICS, KafkaTools
from harness.ports import reserved_port
from harness.security import AUTHORIZER, add_acls, write_properties
from harness.waiting import wait_until
from harness.wire import Wire

pytestmark = [pytest.mark.interop, pytest.mark.timeout(900)]
GO = Path(__file__).parents[1] / "interop/go"
REFUSED = ErrorCode.SASL_AUTHENTICATION_FAILED
ALL_TOPICS = m.MetadataRequest(topics=None)
RULES = "RULE:[2:$1@$0](.*@OTHER.TEST)s/(.*)@.*/other-$1/L,DEFAULT"


@pytest.fixture(scope="module")
def other(realm, tmp_path_factory):
    """A second realm, which the first trusts."""
    with kerberos.trusted_realm(realm, tmp_path_factory.mktemp("other")) as running:
        yield running


@pytest.fixture(
    scope="module", params=["barnabas", pytest.param("kafka", marks=[pytest.mark.java, pytest.mark.slow])]
)
def broker(request, realm, other, tmp_path_factory):
    """Only alice may see the topic `hers`, and only bob `his`. The keytab also has the service `web`."""
    folder = tmp_path_factory.mktemp(request.param)
    realm.login("web/localhost")
    realm.administer("ktadd", "-k", realm.login(kerberos.BROKER).keytab, "-norandkey", "web/localhost")
    certificates = Certificates(folder)
    pem = Path(certificates.keystore).read_bytes()
    key = load_pem_private_key(pem, None).private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    Path(certificates.keystore).write_bytes(key + pem[pem.index(b"-----BEGIN CERT") :])  # as Java reads it
    with ExitStack() as stack:
        plain, sasl, tls = (stack.enter_context(reserved_port()) for _ in range(3))
        ports = {"PLAINTEXT": plain, "SASL_PLAINTEXT": sasl, "SASL_SSL": tls}
        settings = AUTHORIZER | kerberos.listener_settings(realm, "SASL_PLAINTEXT", "SASL_SSL")
        settings |= certificates.broker_overrides() | {
            "listeners": ",".join(f"{name}://127.0.0.1:{port}" for name, port in ports.items()),
            "advertised.listeners": ",".join(f"{name}://localhost:{port}" for name, port in ports.items()),
            "sasl.kerberos.principal.to.local.rules": RULES,
            "listener.name.sasl_ssl.gssapi.connections.max.reauth.ms": "1500",
            "connection.failed.authentication.delay.ms": "1",
        }
        if request.param == "kafka":
            running = ApacheKafka(folder, overrides=settings)
            running._overrides["listeners"] += f",CONTROLLER://127.0.0.1:{running.controller_port}"
            running._overrides["listener.security.protocol.map"] = ",".join(
                [*(f"{name}:{name}" for name in ports), "CONTROLLER:PLAINTEXT"]
            )
            running.port = plain
        else:
            running = BarnabasBroker(folder, overrides=settings)
        stack.enter_context(running)
        with Wire(plain) as admin:
            for topic in ("hers", "his"):
                admin.make_topic(topic)
            add_acls(admin, "bob allow describe topic his", "other-alice allow describe topic his")
            add_acls(admin, "alice allow describe topic hers")
        found = SimpleNamespace(
            kind=request.param, running=running, port=sasl, tls_port=tls, certificates=certificates
        )
        wait_until(lambda: topics_of(found, kerberos.credentials(realm, "alice")) == ["hers"], "the ACLs")
        yield found


def visible(wire):
    return [topic.name for topic in wire.ask(ALL_TOPICS, 12).topics]


def topics_of(broker, credentials):
    security = ClientSecurity(credentials=credentials)
    with closing(
        Connection("localhost", broker.port, client_id="t", software_version="1", security=security)
    ) as one:
        return [topic.name for topic in one.request(ALL_TOPICS.api_key, ALL_TOPICS).topics]


def context(realm, user="alice", service="kafka", is_mutual=True, **options):
    import gssapi

    store = {"client_keytab": realm.login(user).keytab, "ccache": f"MEMORY:{os.urandom(8).hex()}"}
    return gssapi.SecurityContext(
        name=gssapi.Name(f"{service}/localhost@BARNABAS.TEST", gssapi.NameType.kerberos_principal),
        creds=gssapi.Credentials(usage="initiate", store=store),
        flags=[
            gssapi.RequirementFlag.mutual_authentication if is_mutual else gssapi.RequirementFlag.integrity
        ],
        **options,
    )


def greeted(broker, version=1):
    wire = Wire(broker.port)
    assert wire.ask(m.SaslHandshakeRequest(mechanism="GSSAPI"), version).error_code == 0
    return wire


def send(wire, message):
    return wire.ask(m.SaslAuthenticateRequest(auth_bytes=message), 1)


def log_in(wire, own, choice=b"\1\0\0\0"):
    """Return the last response of a login, or None if the broker hung up."""
    response = send(wire, own.step())
    if not response.error_code and not own.complete:
        own.step(bytes(response.auth_bytes))
        response = send(wire, b"")
    if response.error_code:
        return response
    assert own.unwrap(bytes(response.auth_bytes)).message == b"\1\1\0\0"
    wire.send(m.SaslAuthenticateRequest(auth_bytes=own.wrap(choice, False).message), 1)
    return wire.receive_or_none()


def python_client(name, broker, realm):
    """Return alice's topics as a Python client sees them. It takes its user from its process."""
    program = [sys.executable, __file__, name, f"localhost:{broker.port}"]
    environment = os.environ | realm.login("alice").environment
    environment["PYTHONPATH"] += os.pathsep + str(Path(__file__).parents[2])
    return subprocess.check_output(program, env=environment, text=True).split()


def kcat(_name, broker, realm):
    settings = "security.protocol=SASL_PLAINTEXT", "sasl.kerberos.min.time.before.relogin=0"
    line = ["kcat", "-LJ", "-m60", "-b", f"localhost:{broker.port}", *(f"-X{one}" for one in settings)]
    listed = json.loads(subprocess.check_output(line, env=os.environ | realm.login("alice").environment))
    return [topic["topic"] for topic in listed["topics"]]


def go_client(name, broker, realm):
    login = realm.login("alice")
    line = [name, "kerberos", f"localhost:{broker.port}", login.krb5_conf, login.keytab, login.principal]
    return subprocess.check_output([toolchain.built_go(GO), *line], text=True).split()


CLIENTS = {
    "kafka-python": python_client,
    "aiokafka": python_client,
    "kcat": kcat,
    "franz-go": go_client,
    "sarama": go_client,
}


@pytest.mark.parametrize("name", CLIENTS)
def test_a_real_client_logs_in(broker, realm, name):
    assert CLIENTS[name](name, broker, realm) == ["hers"]


def command(broker, properties, tmp_path, port=None):
    config = write_properties(tmp_path / "client", properties)
    line = [
        "topics",
        "list",
        "--command-config",
        config,
        "-b",
        f"localhost:{port or broker.port}",
        "-o",
        "json",
    ]
    done = CliRunner().invoke(root, line, catch_exceptions=False)
    return [one["name"] for one in json.loads(done.stdout)] if done.exit_code == 0 else done.stderr


def over_tls(broker, realm):
    trust = {"ssl.truststore.type": "PEM", "ssl.truststore.location": broker.certificates.truststore}
    return kerberos.client_properties(realm, "alice") | trust | {"security.protocol": "SASL_SSL"}


@pytest.mark.java
def test_java_and_our_commands_log_in_over_tls_with_one_file(broker, realm, tmp_path):
    assert command(broker, over_tls(broker, realm), tmp_path, broker.tls_port) == ["hers"]
    with closing(KafkaTools()) as tools:
        line = (
            "--bootstrap-server",
            f"localhost:{broker.tls_port}",
            "--command-config",
            str(tmp_path / "client"),
        )
        assert tools.run(TOPICS, "--list", *line).out.split() == ["hers"]


def test_our_commands_use_a_ticket_cache_or_the_jaas_file_of_kafkas_tools(
    broker, realm, prefix, tmp_path, monkeypatch
):
    monkeypatch.setenv("KRB5CCNAME", f"FILE:{tmp_path}/tickets")
    properties = {"security.protocol": "SASL_PLAINTEXT", "sasl.kerberos.service.name": "kafka"}
    cached = properties | {"sasl.jaas.config": f"{kerberos.LOGIN_MODULE} required useTicketCache=true;"}
    assert "Kerberos has no ticket for kafka/localhost" in command(broker, cached, tmp_path)
    subprocess.run([prefix / "bin/kinit", "-k", "-t", realm.login("bob").keytab, "bob"], check=True)
    assert command(broker, cached, tmp_path) == ["his"]
    (tmp_path / "jaas").write_text(f"KafkaClient {{ {kerberos.login_module(realm, 'alice')} }};")
    monkeypatch.setenv("KRB5_CONFIG", os.devnull)
    monkeypatch.setenv("KAFKA_OPTS", f"-Djava.security.auth.login.config={tmp_path}/jaas")
    assert command(broker, properties, tmp_path) == ["hers"]


def test_a_connection_logs_in_again_before_its_session_ends(broker, realm):
    security = ClientSecurity.from_lookup(over_tls(broker, realm).get)
    with closing(
        Connection("localhost", broker.tls_port, client_id="t", software_version="1", security=security)
    ) as one:
        deadlines = set()

        def count_logins():
            assert [topic.name for topic in one.request(ALL_TOPICS.api_key, ALL_TOPICS).topics] == ["hers"]
            deadlines.add(one._login_due_s)
            return len(deadlines) == 3

        wait_until(count_logins, "two more logins")


@pytest.mark.parametrize("is_mutual", [True, False])
def test_the_authorization_id_makes_nobody_another_user(broker, realm, is_mutual):
    with greeted(broker) as wire:
        assert log_in(wire, context(realm, is_mutual=is_mutual), b"\1\0\0\0bob@BARNABAS.TEST").error_code == 0
        assert visible(wire) == ["hers"]


def test_the_same_name_in_another_realm_is_another_user(broker, other):
    with greeted(broker) as wire:
        assert log_in(wire, context(other, "alice/host")).error_code == 0
        assert visible(wire) == ["his"]
    with greeted(broker) as wire:  # no rule applies to this one
        response = log_in(wire, context(other, "alice"))
        if response.error_code != REFUSED:  # Apache Kafka hangs up at the first request
            wire.send(ALL_TOPICS, 12)
        assert wire.hung_up()


def test_after_handshake_v0_an_empty_frame_is_a_message_and_no_frame_ends_the_login(broker, realm):
    def exchange(message):
        wire.sock.sendall(len(message).to_bytes(4) + message)

    own = context(realm)
    with greeted(broker, version=0) as wire:
        exchange(own.step())
        own.step(bytes(wire.receive_frame()))
        exchange(b"")
        own.unwrap(bytes(wire.receive_frame()))
        exchange(own.wrap(b"\1\0\0\0", False).message)
        assert visible(wire) == ["hers"]
        exchange(b"")
        assert wire.hung_up()


def token_from_the_future(realm, minutes):
    """The library keeps its clock's offset from the KDC in a ticket cache's header."""
    import gssapi

    cache = realm.directory / f"ahead-{os.urandom(4).hex()}"
    store = {"client_keytab": realm.login("alice").keytab, "ccache": f"FILE:{cache}"}
    name = gssapi.Name("kafka/localhost@BARNABAS.TEST", gssapi.NameType.kerberos_principal)

    def token():
        return gssapi.SecurityContext(
            name=name, creds=gssapi.Credentials(usage="initiate", store=store)
        ).step()

    token()
    content = cache.read_bytes()
    assert content[:8] == b"\5\4\0\x0c\0\1\0\x08"
    cache.write_bytes(content[:8] + (minutes * 60).to_bytes(4) + content[12:])
    return token()


def bad_token(kind, broker, realm):
    import gssapi

    if kind == "replayed":
        token = context(realm).step()
        with greeted(broker) as wire:
            assert send(wire, token).error_code == 0
        return token
    if kind == "ahead":
        with greeted(broker) as wire:
            assert send(wire, token_from_the_future(realm, 4)).error_code == 0
        return token_from_the_future(realm, 6)
    if kind == "spnego":
        return context(realm, mech=gssapi.OID.from_int_seq("1.3.6.1.5.5.2")).step()
    return context(realm, service="web").step() if kind == "another service" else b"\xff\0any bytes"


@pytest.mark.parametrize(
    ("kind", "reason"),
    [
        ("replayed", "Request is a replay"),
        ("ahead", "Clock skew too great"),
        ("another service", "web/localhost"),
        ("spnego", "Kerberos refused the ticket"),
        ("bytes", "Kerberos refused the ticket"),
    ],
)
def test_a_bad_token_gets_error_58_and_the_log_has_the_reason(broker, realm, kind, reason):
    if broker.kind == "barnabas":  # which logs few lines of one kind in a minute
        broker.running.stop()
        broker.running.start()
    token = bad_token(kind, broker, realm)
    with greeted(broker) as wire:
        response = send(wire, token)
        assert (response.error_code, reason in response.error_message) == (REFUSED, False)
        assert wire.hung_up()
    assert (
        broker.kind == "kafka" or reason in broker.running.log_tail().rpartition("Failed authentication")[2]
    )


def test_a_security_layer_is_refused(broker, realm):
    with greeted(broker) as wire:
        assert log_in(wire, context(realm), b"\4\0\x10\0").error_code == REFUSED


def test_a_damaged_token_logs_nobody_else_in(broker, realm):
    if broker.kind == "kafka":
        return
    rng = random.Random(1)
    for _ in range(100):
        token = bytearray(context(realm).step())
        token[rng.randrange(len(token))] ^= 1 << rng.randrange(8)
        with greeted(broker) as wire:
            if not send(wire, bytes(token[: rng.choice((None, rng.randrange(len(token))))])).error_code:
                send(wire, b"")
                assert send(wire, rng.randbytes(32)).error_code == REFUSED
    assert "Traceback" not in broker.running.log_tail()


def test_a_replaced_keytab_applies_at_once_and_old_tickets_work_while_their_key_stays(broker, realm):
    keytab, before = Path(realm.login(kerberos.BROKER).keytab), kerberos.credentials(realm, "alice")
    assert topics_of(broker, before) == ["hers"]
    replacement = keytab.with_suffix(".new")
    replacement.write_bytes(keytab.read_bytes())
    realm.administer("ktadd", "-k", str(replacement), kerberos.BROKER)
    replacement.replace(keytab)
    assert [topics_of(broker, one) for one in (kerberos.credentials(realm, "alice"), before)] == [
        ["hers"]
    ] * 2
    with suppress(FileNotFoundError):
        os.unlink(realm.login("alice").environment["KRB5CCNAME"].removeprefix("FILE:"))


async def aiokafka_topics(settings):
    import aiokafka

    async with aiokafka.AIOKafkaProducer(**settings) as producer:
        return (await producer.client.fetch_all_metadata()).topics()


if __name__ == "__main__":
    import kafka

    given = {
        "bootstrap_servers": sys.argv[2],
        "security_protocol": "SASL_PLAINTEXT",
        "sasl_mechanism": "GSSAPI",
    }
    if sys.argv[1] == "aiokafka":
        print(*asyncio.run(aiokafka_topics(given)))
    else:
        print(*kafka.KafkaAdminClient(**given).list_topics())
