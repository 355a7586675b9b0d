"""`oauth=True` gives a test an identity provider, and clients that can log in."""

import asyncio
import ctypes
import json
import multiprocessing
import os
import random
import shlex
import socket
import subprocess
import sys
import time
import warnings
from base64 import b64encode
from contextlib import closing, suppress
from http.client import HTTPConnection
from urllib.parse import urlsplit

import aiokafka
import confluent_kafka
import freezegun
import jwt
import psutil
import pytest
from kafka import KafkaAdminClient, KafkaProducer

from barnabas.client.connection import Connection
from barnabas.net.listener import _has_ipv6
from barnabas.protocol import messages as m
from barnabas.security.client_config import ClientSecurity
from barnabas.security.errors import AuthenticationError
from barnabas.security.sasl.client import Credentials
from barnabas.testing import KafkaBroker, KafkaCluster
from barnabas.testing.control import Control
from harness.security import log_in
from harness.waiting import wait_until
from harness.wire import Wire

USERS = {"alice": {"password": "a+b %20:é", "acls": [{"operations": ["describe"], "topic": "hers"}]}}
GRANT = "grant_type=client_credentials"


@pytest.fixture(scope="module")
def shared():
    with KafkaBroker(oauth=True, users=USERS, topics=["hers", "other"]) as started:
        yield started


@pytest.fixture
def kafka(shared):
    shared.clear_report()
    yield shared
    shared.recover()


def confluent(login):
    return confluent_kafka.Producer(login.confluent_config).list_topics(timeout=60).topics


def kafka_python(login):
    with closing(KafkaAdminClient(**login.kafka_python_config)) as admin:
        return admin.list_topics()


def aio_kafka(login):
    async def topics():
        async with aiokafka.AIOKafkaProducer(**login.aiokafka_config) as producer:
            return (await producer.client.fetch_all_metadata()).topics()

    return asyncio.run(topics())


def visible_with(kafka, token):
    with Wire(kafka.brokers[0].port) as wire:
        log_in(wire, Credentials("OAUTHBEARER", token=lambda: token))
        return sorted(topic.name for topic in wire.ask(m.MetadataRequest(topics=None), 12).topics)


def ask(url, body=None, **headers):
    parts = urlsplit(url)
    with closing(HTTPConnection(parts.netloc, timeout=60)) as connection:
        connection.request("GET" if body is None else "POST", parts.path, body, headers)
        response = connection.getresponse()
        return response.status, json.loads(response.read())


@pytest.mark.parametrize("client", [confluent, kafka_python, aio_kafka])
def test_the_client_settings_log_in_as_any_user(kafka, client):
    seen = {user: sorted(client(kafka.login(user))) for user in ("test", "alice", "a.stranger@example.org")}
    assert list(seen.values()) == [["hers", "other"], ["hers"], []]
    assert all(f"' as User:{user}\n" in kafka.report() for user in seen)


@pytest.mark.extended
def test_the_client_settings_work_in_a_cluster_with_tls():
    with KafkaCluster(2, oauth=True, mutual_tls=True, topics={"orders": 2}) as cluster:
        assert [list(client(cluster)) for client in (confluent, kafka_python, aio_kafka)] == [["orders"]] * 3


def test_a_token_is_valid_for_its_lifetime_whatever_clock_the_test_changes():
    with KafkaBroker(oauth=True, topics=["orders"]) as kafka:
        with freezegun.freeze_time("2001-01-01"):
            token = kafka.oauth.token("bob", 600)
        assert 590 < jwt.decode(token, options={"verify_signature": False})["exp"] - time.time() <= 601
        kafka.faults.advance_clock(86_400)
        assert visible_with(kafka, token) == ["orders"]
        with pytest.raises(AuthenticationError):
            visible_with(kafka, kafka.oauth.token("bob", 0))
        assert "ExpiredSignatureError" in kafka.report()


def test_another_brokers_token_is_refused(kafka):
    with KafkaBroker(oauth=True) as other, pytest.raises(AuthenticationError):
        visible_with(kafka, other.oauth.token())


def test_a_stopped_endpoint_refuses_connections_while_its_tokens_stay_valid_through_a_restart(kafka):
    token = kafka.oauth.token("alice")
    with kafka.oauth.stop():
        with pytest.raises(ConnectionRefusedError):
            ask(kafka.oauth.token_url, GRANT)
        kafka.restart()
        assert visible_with(kafka, token) == ["hers"]
    assert ask(kafka.oauth.token_url, GRANT)[0] == 401
    kafka.oauth.stop()
    kafka.oauth.set_token_lifetime(5)
    kafka.recover()
    granted = ask(kafka.oauth.token_url, f"{GRANT}&client_id=test&client_secret=test-secret")[1]
    assert granted["expires_in"] == 3600


@pytest.mark.extended
def test_producers_outlive_their_tokens(kafka):
    kafka.oauth.set_token_lifetime(2)
    before, sent, end_s = len(kafka.records("other")), 0, time.monotonic() + 6
    librdkafka = confluent_kafka.Producer(kafka.confluent_config | {"enable.idempotence": True})
    with closing(KafkaProducer(**kafka.kafka_python_config)) as python:
        while time.monotonic() < end_s:
            librdkafka.produce("other", b"v")
            python.send("other", b"v").get(60)
            assert librdkafka.flush(60) == 0
            sent += 2
    assert len(kafka.records("other")) == before + sent


def test_a_python_client_keeps_its_token_through_an_outage_until_it_expires(kafka):
    lasting, brief = (kafka.kafka_python_config["sasl_oauth_token_provider"] for _ in range(2))
    token = lasting.token()
    kafka.oauth.set_token_lifetime(1)
    brief.token()
    kafka.oauth.stop()

    def has_failed():
        with suppress(ConnectionError):
            return not brief.token()
        return True

    wait_until(has_failed, "the token's end")
    assert lasting.token() == token


def test_an_application_can_check_a_token_with_the_key_set(kafka):
    form = f"{GRANT}&client_id=shop&client_secret=test-secret&scope=read+write"
    token = ask(kafka.oauth.token_url, form)[1]["access_token"]
    (key,) = jwt.PyJWKSet.from_dict(ask(kafka.oauth.jwks_url)[1]).keys
    claims = jwt.decode(token, key, ["ES256"], audience=kafka.oauth.audience, issuer=kafka.oauth.issuer)
    assert (claims["sub"], claims["scope"]) == ("shop", "read write")
    assert not hasattr(key.key, "sign")


@pytest.mark.parametrize(
    ("body", "basic", "status", "error"),
    [
        (GRANT, "alice:a%2Bb+%2520%3A%C3%A9", 200, None),
        (GRANT, "alice:test-secret", 401, "invalid_client"),
        (GRANT, ":test-secret", 401, "invalid_client"),
        (GRANT, "a\nb:test-secret", 400, "invalid_request"),
        ("grant_type=password", "test:test-secret", 400, "unsupported_grant_type"),
    ],
)
def test_the_endpoint_grants_only_client_credentials(kafka, body, basic, status, error):
    found = ask(kafka.oauth.token_url, body, Authorization=f"Basic {b64encode(basic.encode()).decode()}")
    assert (found[0], found[1].get("error")) == (status, error)


def test_a_token_request_may_be_chunked_or_wait_for_the_go_ahead(kafka):
    pieces = [GRANT.encode(), b"&client_id=shop", b"&client_secret=test-secret"]
    assert ask(kafka.oauth.token_url, iter(pieces))[0] == 200
    assert ask(kafka.oauth.token_url, iter([*pieces, b"&scope=" + b"x" * 70_000]))[0] == 400
    body = b"".join(pieces)
    with socket.create_connection(("127.0.0.1", urlsplit(kafka.oauth.token_url).port), 60) as peer:
        head = (
            f"POST /token HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: {len(body)}\r\n\r\n"
        )
        peer.sendall(head.encode())
        assert peer.recv(1000).startswith(b"HTTP/1.1 100 ")
        peer.sendall(body)
        assert peer.recv(1000).startswith(b"HTTP/1.1 200 ")


@pytest.mark.parametrize("name", ["openid-configuration", "oauth-authorization-server"])
def test_a_client_finds_the_endpoint_and_the_keys_by_the_issuers_url(kafka, name):
    status, found = ask(f"{kafka.oauth.issuer}/.well-known/{name}")
    assert (status, found.get("issuer")) == (200, kafka.oauth.issuer)
    assert (found["token_endpoint"], found["jwks_uri"]) == (kafka.oauth.token_url, kafka.oauth.jwks_url)


def test_the_report_names_a_client_with_a_wrong_secret_but_not_the_secret(kafka):
    for _ in range(2):
        assert ask(kafka.oauth.token_url, f"{GRANT}&client_id=shop&client_secret=guess")[0] == 401
    with kafka.oauth.stop():
        report = kafka.report()
    assert "Recent errors:\n  the token endpoint refused a request: wrong secret for 'shop' (2x)\n" in report
    assert "guess" not in report
    kafka.clear_report()
    assert "Recent errors: none" in kafka.report()


def test_the_endpoint_responds_while_no_thread_of_the_test_can_run(kafka):
    """As under gevent, where a call into librdkafka blocks them all."""
    script = (
        "import sys; from urllib.request import *; build_opener(ProxyHandler({})).open(sys.argv[1], None, 5)"
    )
    holding_the_gil = ctypes.PyDLL(None).system
    assert holding_the_gil(shlex.join([sys.executable, "-c", script, kafka.oauth.jwks_url]).encode()) == 0


def test_tokens_are_signed_without_a_warning(kafka):
    with warnings.catch_warnings(action="error"):
        assert visible_with(kafka, kafka.oauth.token("alice")) == ["hers"]


def test_recover_replaces_an_endpoint_whose_process_has_died(kafka):
    endpoint = psutil.Process(kafka.oauth._process.pid)
    endpoint.kill()
    endpoint.wait(60)
    kafka.recover()
    assert ask(kafka.oauth.jwks_url)[0] == 200


def test_damaged_requests_and_a_silent_peer_harm_nobody(kafka, capfd):
    address = "127.0.0.1", urlsplit(kafka.oauth.token_url).port
    request = (
        f"POST /token HTTP/1.1\r\nHost: a\r\nAuthorization: Basic dGVzdDp0ZXN0LXNlY3JldA==\r\n"
        f"Content-Length: {len(GRANT)}\r\n\r\n{GRANT}"
    ).encode()
    chance = random.Random(1)
    with socket.create_connection(address):
        for _ in range(200):
            damaged = bytearray(request)
            damaged[chance.randrange(len(damaged))] = chance.randrange(256)
            with socket.create_connection(address, 60) as peer, suppress(ConnectionError):
                peer.sendall(damaged)
                peer.shutdown(socket.SHUT_WR)
                peer.makefile("rb").read()
        assert ask(kafka.oauth.token_url, "", **{"Content-Length": str(2**40)})[0] == 400
        assert sorted(kafka_python(kafka)) == ["hers", "other"]
    assert "Traceback" not in capfd.readouterr().err + kafka.oauth._log_path.read_text()


def test_the_endpoint_is_on_loopback_and_ends_with_its_broker():
    def listening(process):
        return {one.laddr for one in process.net_connections() if one.status == "LISTEN"}

    before = listening(psutil.Process())
    with KafkaBroker(oauth=True) as kafka:
        provider = kafka.oauth
        endpoint = psutil.Process(provider._process.pid)
        assert listening(endpoint) == {("127.0.0.1", urlsplit(provider.token_url).port)}
    provider.start()
    assert (endpoint.is_running(), provider._process, listening(psutil.Process())) == (False, None, before)


@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
def test_neither_a_forked_child_nor_an_inner_block_keeps_the_endpoint_from_stopping(kafka):
    context = multiprocessing.get_context("fork")
    has_started, may_end = context.Event(), context.Event()
    child = context.Process(target=lambda: (kafka.oauth.stop(), has_started.set(), may_end.wait(60)))
    child.start()
    try:
        assert has_started.wait(60)
        with kafka.oauth.stop():
            with kafka.oauth.stop():
                pass
            with pytest.raises(ConnectionRefusedError):
                ask(kafka.oauth.token_url, GRANT)
        assert ask(kafka.oauth.token_url, GRANT)[0] == 401
    finally:
        may_end.set()
        child.join()


def test_tokens_have_the_claims_that_the_config_expects():
    names = {"expected.issuer": "https://mine", "expected.audience": "a,b", "sub.claim.name": "email"}
    config = {f"sasl.oauthbearer.{key}": text for key, text in names.items()}
    with KafkaBroker(oauth=True, config=config, topics=["orders"]) as kafka:
        assert kafka_python(kafka) == ["orders"]
        provider = kafka.oauth
    with pytest.raises(RuntimeError, match="closed"):
        provider.token()


def test_a_declared_user_can_use_each_enabled_mechanism_on_both_loopback_addresses():
    config = {"sasl.enabled.mechanisms": ["SCRAM-SHA-512", "PLAIN"]}
    with KafkaBroker(users={"bob": "pw"}, config=config, ipv6=True) as kafka:
        for mechanism in config["sasl.enabled.mechanisms"]:
            security = ClientSecurity(credentials=Credentials(mechanism, "bob", "pw"))
            for host in ["127.0.0.1", "::1"][: 1 + _has_ipv6()]:
                with closing(
                    Connection(
                        host, kafka.brokers[0].port, client_id="t", software_version="1", security=security
                    )
                ) as one:
                    assert one.request(3, m.MetadataRequest(topics=[])).cluster_id


def test_the_test_server_offers_it_as_json():
    control = Control()
    started = control.call("start", {"oauth": True})
    handle = {"broker": started["broker"]}
    try:
        results = [started, control.call("kafka_python_config", dict(handle))]
        assert "OAUTHBEARER" in json.dumps(results)
        token = control.call("oauth.token", handle | {"user": "bob", "lifetime": 5})
        assert jwt.decode(token, options={"verify_signature": False})["sub"] == "bob"
        assert control.call("oauth.stop", dict(handle)) is None
    finally:
        control.call("close", handle)


@pytest.mark.extended
def test_run_gives_its_command_a_login_without_warnings():
    barnabas = f"{sys.executable} -m barnabas"
    script = f'{barnabas} topics list && echo "$JAVA_TOOL_OPTIONS"'
    line = [*barnabas.split(), "run", "--oauth", "--topic", "tea", "--", "sh", "-c", script]
    mine = "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=file:/mine"
    variables = os.environ | {"JAVA_TOOL_OPTIONS": mine}
    done = subprocess.run(line, text=True, capture_output=True, check=True, env=variables)
    assert done.stdout.startswith(f'tea\n{mine} "{mine},http://127.0.0.1:')
    assert done.stderr == ""


@pytest.mark.extended
def test_the_schema_registry_takes_a_token():
    with KafkaBroker(oauth=True, schema_registry=True) as kafka:
        url = f"{kafka.schema_registry_url}/subjects"
        assert ask(url)[0] == 401
        assert ask(url, Authorization=f"Bearer {kafka.oauth.token()}") == (200, [])


@pytest.mark.parametrize("more", [{"security": "SSL"}, {"sasl_mechanism": "PLAIN"}, {"kerberos": True}])
def test_an_option_that_cannot_work_with_oauth_is_refused(more):
    with pytest.raises(ValueError, match="oauth"):
        KafkaBroker(oauth=True, **more)


@pytest.mark.parametrize("arguments", [("",), (" bob",), ("bob", -1), ("bob", float("inf")), ("bob", "1")])
def test_a_token_with_a_wrong_argument_is_refused(kafka, arguments):
    with pytest.raises(ValueError, match=r"user|lifetime"):
        kafka.oauth.token(*arguments)
