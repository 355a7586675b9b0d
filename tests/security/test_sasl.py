"""Logins over real connections."""

import jwt
import pytest

from barnabas.base.errors import ErrorCode
from barnabas.client.cluster import Cluster
from barnabas.config.settings import load_settings
from barnabas.handlers.routes import ROUTES
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey
from barnabas.security.client_config import ClientSecurity
from barnabas.security.errors import AuthenticationError
from barnabas.security.sasl.client import Credentials
from barnabas.server.broker import Broker, StartError
from harness.batches import build_batch
from harness.kafka import ApacheKafka
from harness.ports import free_ports
from harness.security import (
    MODULES,
    PASSWORD,
    IdentityProvider,
    client_properties,
    jaas,
    log_in,
    sasl_listener,
    user_request,
)
from harness.waiting import wait_until
from harness.wire import Wire, decode_response, frame_of, produce_request
from tests.security.secured import Secured

ALL_TOPICS = m.MetadataRequest(topics=None)


def visible(wire):
    return [topic.name for topic in wire.ask(ALL_TOPICS, 12).topics]


def alice(broker, mechanism):
    return Credentials(mechanism, "alice", PASSWORD, token=lambda: broker.provider.token("alice"))


def bearer(token):
    return Credentials("OAUTHBEARER", token=lambda: token)


def is_served(wire):
    wire.send(ALL_TOPICS, 12)
    return wire.receive_or_none() is not None


@pytest.mark.parametrize("mechanism", MODULES)
def test_a_login_sets_the_principal_and_logs_no_secret(logins, mechanism, request_log):
    with Wire(logins.ports["SASL_SSL"], tls=logins.certificates.client_context()) as wire:
        assert visible(log_in(wire, alice(logins, mechanism))) == ["hers"]
    logins.admin.ask(user_request("carol", "SCRAM-SHA-256"), 0)
    wait_until(lambda: '"salt":"[hidden]","saltedPassword":"[hidden]"' in request_log.text, "the request log")
    text = request_log.text
    assert '"principal":"User:alice"' in text
    assert text.count('"authBytes"') == text.count('"authBytes":"[hidden]"') >= 2
    assert PASSWORD not in text


@pytest.mark.parametrize("mechanism", MODULES)
def test_a_login_with_sasl_handshake_v0_uses_raw_sasl_frames(logins, mechanism):
    wire, exchange = logins.connect(), alice(logins, mechanism).exchange()
    assert wire.ask(m.SaslHandshakeRequest(mechanism=mechanism), 0).error_code == 0
    received = [None]
    for step in iter(lambda: exchange.send(received[-1]), None):
        if not callable(step):
            wire.sock.sendall(len(step).to_bytes(4, "big") + step)
        received.append(step() if callable(step) else wire.receive_frame())
    assert visible(wire) == ["hers"]


@pytest.mark.parametrize("mechanism", list(MODULES)[:3])
def test_an_unknown_user_fails_like_a_wrong_password(logins, mechanism, request_log):
    failures = []
    for user in "alice", "nobody":
        wire = logins.connect()
        with pytest.raises(AuthenticationError, match="wrong user name or password"):
            log_in(wire, Credentials(mechanism, user, "mistyped"))
        failures.append(wire.received)
        assert wire.hung_up()
    assert failures[0] == failures[1]
    assert "mistyped" not in request_log.text


def test_a_request_pipelined_after_a_failed_login_is_not_served(logins):
    wire = logins.connect()
    wire.ask(m.SaslHandshakeRequest(mechanism="PLAIN"), 1)
    attempts = [m.SaslAuthenticateRequest(auth_bytes=f"\0alice\0{one}".encode()) for one in ("x", PASSWORD)]
    wire.sock.sendall(b"".join(frame_of(one, 1) for one in (*attempts, ALL_TOPICS)))
    assert decode_response(wire.receive_frame(), 36, 1).error_code == ErrorCode.SASL_AUTHENTICATION_FAILED
    assert wire.sock.recv(1) == b""


def test_kerberos_logins_and_token_logins_without_a_secret_key_fail_with_the_reason(logins):
    with pytest.raises(AuthenticationError, match="offers PLAIN, SCRAM-SHA-256"):
        logins.connect(Credentials("GSSAPI"))
    wire = logins.connect()
    wire.ask(m.SaslHandshakeRequest(mechanism="SCRAM-SHA-256"), 1)
    assert (
        "delegation.token.secret.key is not set"
        in wire.ask(m.SaslAuthenticateRequest(auth_bytes=b"n,,n=id,r=a,tokenauth=true"), 1).error_message
    )


def test_before_a_login_every_api_but_api_versions_and_sasl_handshake_closes_the_connection(logins):
    for key in ROUTES.keys() - {ApiKey.API_VERSIONS, ApiKey.SASL_HANDSHAKE}:
        with Wire(logins.port) as wire:
            assert wire.ask(m.ApiVersionsRequest(), 0).error_code == 0
            wire.send(ROUTES[key].request(), ROUTES[key].versions[-1])
            assert wire.receive_or_none() is None, key


def test_a_large_frame_closes_the_connection_before_a_login_and_is_served_after_one(logins):
    wire = logins.connect(timeout_s=20)
    wire.sock.sendall((600_000).to_bytes(4, "big"))
    assert wire.hung_up()
    assert logins.connect("alice").produce_values("hers", [bytes(600_000)]) == 0


def test_a_connection_that_does_not_log_in_is_closed_after_the_authentication_timeout(tmp_path):
    with Secured(tmp_path, {"sasl.authentication.timeout.ms": "50"}) as broker:
        assert broker.connect().hung_up()


def test_an_expired_session_can_only_be_renewed_by_the_same_user(tmp_path):
    with Secured(tmp_path, {"connections.max.reauth.ms": "200000"}) as broker:
        renewing, lapsing, switching = (broker.connect("alice") for _ in range(3))
        assert decode_response(renewing.received, 36, 1).session_lifetime_ms == 200_000
        broker.skip(200_000)
        assert is_served(log_in(renewing, "alice"))
        assert not is_served(lapsing)
        with pytest.raises(AuthenticationError, match="must use the same principal"):
            log_in(switching, "bob")


def test_an_expired_token_gets_no_request_served_even_within_the_allowed_clock_skew(tmp_path):
    provider = IdentityProvider(tmp_path)
    settings = sasl_listener("SASL_PLAINTEXT", provider=provider)
    with Secured(tmp_path, settings | {"sasl.oauthbearer.clock.skew.seconds": "3600"}) as broker:
        broker.connect(bearer(provider.token("alice")))  # waits for the keys
        now_ms, past = broker.clock.monotonic_ms(), broker.clock.wall_ms() // 1000 - 60
        broker.clock.monotonic_ms = lambda: now_ms
        is_admitted = is_served(broker.connect(bearer(provider.token("alice", iat=past, exp=past))))
        del broker.clock.monotonic_ms
        assert not is_admitted


def test_the_client_renews_its_session_with_requests_in_flight(tmp_path, monkeypatch):
    monkeypatch.setattr("barnabas.security.sasl.client._RENEWAL_SHARE", 0)
    security = ClientSecurity.from_lookup(client_properties("alice").get)
    with (
        Secured(tmp_path, {"connections.max.reauth.ms": "200000"}) as broker,
        Cluster([("127.0.0.1", broker.port)], security=security) as cluster,
    ):
        connection = cluster.connection(cluster.controller())
        broker.skip(200_000)
        for name in "xyz":
            connection.send(3, m.MetadataRequest(topics=[m.MetadataRequestMetadataRequestTopic(name=name)]))
        assert [connection.receive().topics[0].name for _ in range(3)] == list("xyz")


def test_the_sasl_session_lifetime_is_the_remaining_lifetime_of_the_oauth_token(logins):
    wire = logins.connect(alice(logins, "OAUTHBEARER"))
    assert 3_000_000 < decode_response(wire.received, 36, 1).session_lifetime_ms <= 3_600_000


@pytest.mark.parametrize(
    "change",
    [
        {"exp": 1},
        {"exp": None},
        {"exp": []},
        {"exp": 1e999},
        {"iat": None},
        {"nbf": 2**40},
        {"iss": "https://issuer"},
        {"iss": None},
        {"aud": "x"},
        {"aud": None},
        {"sub": None},
        {"sub": " "},
        {"sub": 5},
    ],
    ids=str,
)
def test_a_token_with_a_wrong_claim_is_rejected(logins, change):
    with pytest.raises(AuthenticationError, match="invalid_token"):
        logins.connect(bearer(logins.provider.token("alice", **change)))


def test_a_token_without_the_providers_signature_is_rejected(logins, tmp_path):
    foreign = IdentityProvider(tmp_path).token("alice")
    claims, headers = (
        jwt.decode(foreign, options={"verify_signature": False}),
        jwt.get_unverified_header(foreign),
    )
    others = [
        jwt.encode(claims, key, headers=headers | {"alg": name})
        for key, name in ((None, "none"), (jwt.PyJWK({"kty": "oct", "k": "k" * 44}), "HS256"))
    ]
    for token in foreign, *others, "a.b.c":
        with pytest.raises(AuthenticationError, match="invalid_token"):
            logins.connect(bearer(token))


def test_a_login_with_a_rotated_key_waits_for_the_jwks_download_while_other_logins_succeed(logins):
    provider, waiting = logins.provider, logins.connect()
    old = bearer(provider.token("alice"))
    logins.connect(old)
    provider.responsive.clear()
    provider.rotate()
    waiting.ask(m.SaslHandshakeRequest(mechanism="OAUTHBEARER"), 1)
    waiting.send(
        m.SaslAuthenticateRequest(auth_bytes=f"n,,\1auth=Bearer {provider.token('alice')}\1\1".encode()), 1
    )
    assert not waiting.is_readable(0.2)
    assert visible(logins.connect(old)) == ["hers"]
    provider.responsive.set()
    assert waiting.receive().auth_bytes == b""
    assert visible(waiting) == ["hers"]
    with pytest.raises(AuthenticationError):
        logins.connect(old)


def test_a_certificate_is_mapped_to_a_principal_or_rejected(logins):
    with Wire(logins.ports["SSL"], tls=logins.certificates.client_context(with_certificate=True)) as wire:
        assert visible(wire) == ["hers"]
    unmapped = logins.certificates.client_context()
    logins.certificates.server.configure_cert(unmapped)
    with Wire(logins.ports["SSL"], tls=unmapped) as wire:
        assert wire.hung_up()


def test_a_jaas_file_is_found_through_kafka_opts(tmp_path):
    path = tmp_path / "jaas.conf"
    path.write_text(
        f"// users\nKafkaServer {{\n{jaas('SCRAM-SHA-256')}\n{jaas('PLAIN', user_dan=PASSWORD)}\n}};"
    )
    key = "java.security.auth.login.config"
    found = load_settings(environ={"KAFKA_OPTS": f"-Xmx1g -D{key}={path} -Dx"}).text(key)
    with Secured(tmp_path, {key: found, "listener.name.sasl_plaintext.plain.sasl.jaas.config": ""}) as broker:
        assert is_served(broker.connect("dan"))


PLAIN, OAUTH = "sasl.enabled.mechanisms=PLAIN", "sasl.enabled.mechanisms=OAUTHBEARER"
KEYS = "sasl.oauthbearer.jwks.endpoint.url=file:/absent"


@pytest.mark.parametrize(
    ("lines", "message"),
    [
        ([], "Kerberos .* use one of SCRAM"),
        ([PLAIN], "PLAIN has no users"),
        ([PLAIN, f'sasl.jaas.config={MODULES["PLAIN"]} required user_a="{PASSWORD}"'], "expected ';'"),
        ([PLAIN, "sasl.jaas.config=x.LdapLoginModule required;"], "only Kafka's"),
        ([PLAIN, "java.security.auth.login.config=absent"], "cannot read absent"),
        (
            [PLAIN, "listener.name.sasl_plaintext.plain.sasl.server.callback.handler.class=x.Y"],
            "x.Y cannot be",
        ),
        ([OAUTH], "unsigned tokens are not accepted"),
        ([OAUTH, KEYS], "set sasl.oauthbearer.expected.audience"),
        ([OAUTH, KEYS, "sasl.oauthbearer.expected.audience=a"], "set sasl.oauthbearer.expected.issuer"),
        (
            [OAUTH, KEYS, "sasl.oauthbearer.expected.audience=a", "sasl.oauthbearer.expected.issuer=i"],
            "No such",
        ),
    ],
)
def test_settings_that_cannot_be_enforced_stop_the_startup(tmp_path, lines, message):
    settings = load_settings(
        overrides=[f"log.dirs={tmp_path}", "listeners=SASL_PLAINTEXT://127.0.0.1:0", *lines]
    )
    with pytest.raises(StartError, match=message) as raised:
        Broker(settings).start()
    assert PASSWORD not in str(raised.value)


@pytest.fixture(params=["barnabas", pytest.param("kafka", marks=[pytest.mark.slow, pytest.mark.java])])
def sasl_port(request, tmp_path):
    if request.param == "barnabas":
        yield request.getfixturevalue("logins").port
        return
    plain, controller, port = free_ports(3)
    protocols = "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT"
    clients = f"PLAINTEXT://127.0.0.1:{plain},SASL_PLAINTEXT://127.0.0.1:{port}"
    overrides = sasl_listener("SASL_PLAINTEXT") | {
        "listeners": f"{clients},CONTROLLER://127.0.0.1:{controller}",
        "advertised.listeners": clients,
        "listener.security.protocol.map": protocols,
    }
    kafka = ApacheKafka(tmp_path, overrides=overrides)
    kafka.port, kafka.controller_port = plain, controller
    with kafka:
        yield port


def test_after_a_handshake_any_request_but_sasl_authenticate_gets_illegal_sasl_state_and_a_close(sasl_port):
    topic = m.MetadataRequestMetadataRequestTopic(name="t")
    for request, version, result in [
        (m.ApiVersionsRequest(), 0, lambda response: response),
        (m.SaslHandshakeRequest(mechanism="PLAIN"), 1, lambda response: response),
        (m.MetadataRequest(topics=[topic]), 12, lambda response: response.topics[0]),
        (m.HeartbeatRequest(group_id="g"), 4, lambda response: response),
        (
            produce_request("t", build_batch([b"v"])),
            9,
            lambda response: response.responses[0].partition_responses[0],
        ),
    ]:
        with Wire(sasl_port) as wire:
            assert wire.ask(m.SaslHandshakeRequest(mechanism="PLAIN"), 1).error_code == 0
            assert result(wire.ask(request, version)).error_code == ErrorCode.ILLEGAL_SASL_STATE
            assert wire.hung_up()


def test_after_a_handshake_a_request_with_many_entries_only_closes_the_connection(logins):
    with Wire(logins.port) as wire:
        wire.ask(m.SaslHandshakeRequest(mechanism="PLAIN"), 1)
        wire.send(m.DescribeGroupsRequest(groups=["g"] * 2000), 5)
        assert wire.receive_or_none() is None
