"""A client keeps its OAuth token through the provider's outages, and replaces it in time."""

import json
import threading
import time
from contextlib import ExitStack
from types import SimpleNamespace

import pytest

from barnabas.client.cluster import Cluster
from barnabas.client.errors import LoginError
from barnabas.security import token_endpoint
from barnabas.security.client_config import ClientSecurity
from barnabas.security.errors import AuthenticationError, RetriableLoginError
from barnabas.security.token_endpoint import TokenKeeper
from harness import cluster as nodes
from harness.security import MODULES, IdentityProvider, jaas, log_in, sasl_listener
from harness.waiting import wait_until
from harness.wire import Wire
from tests.security.http_server import serving
from tests.security.secured import Secured


def security_of(server):
    return ClientSecurity.from_lookup(
        {
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "OAUTHBEARER",
            "sasl.oauthbearer.token.endpoint.url": f"{server.url}/token",
            "sasl.oauthbearer.client.id": "alice",
            "sasl.oauthbearer.client.secret": "hush",
        }.get
    )


@pytest.fixture
def endpoint(logins):
    """A token endpoint for the broker `logins`. It first sends the responses in `failures`."""

    def respond(_):
        token = logins.provider.token("alice", jti=str(len(server.requests)))
        return server.failures.pop(0) if server.failures else (200, json.dumps({"access_token": token}))

    with serving(respond) as server:
        server.failures = []
        yield server


def test_one_token_serves_every_connection_of_a_process_during_an_outage(logins, endpoint):
    to_controllers, to_brokers = security_of(endpoint).credentials, security_of(endpoint).credentials
    for credentials in to_controllers, to_brokers, to_controllers:
        with Wire(logins.port) as wire:
            log_in(wire, credentials)
        endpoint.failures.append((503, ""))
    assert len(endpoint.requests) == 1


@pytest.mark.parametrize("failure", [(503, ""), (429, ""), (200, "<html>Back soon</html>")])
def test_a_command_waits_for_a_provider_that_is_down(logins, endpoint, failure):
    endpoint.failures.append(failure)
    with Cluster([("127.0.0.1", logins.port)], security=security_of(endpoint)) as cluster:
        assert [topic.name for topic in cluster.topics()] == ["hers"]


@pytest.mark.parametrize(
    ("response", "message"),
    [((401, ""), "HTTP status 401"), ((200, '{"access_token": "t"}'), "invalid_token")],
)
def test_a_wrong_secret_or_a_useless_token_fails_at_once(logins, endpoint, response, message):
    endpoint.failures.append(response)
    with (
        Cluster([("127.0.0.1", logins.port)], security=security_of(endpoint)) as cluster,
        pytest.raises(LoginError, match=message),
    ):
        cluster.topics()
    assert len(endpoint.requests) == 1


def test_a_command_replaces_a_kept_token_that_the_broker_no_longer_accepts(tmp_path, monkeypatch):
    monkeypatch.setattr(token_endpoint, "_FRESH_S", 0)
    monkeypatch.setattr(token_endpoint, "_CHECK_S", 0.01)
    provider = IdentityProvider(tmp_path)
    with ExitStack() as stack:
        server = stack.enter_context(
            serving(lambda _: (200, json.dumps({"access_token": provider.token("admin")})))
        )
        security = security_of(server)
        security.credentials.token()
        provider.rotate()
        broker = stack.enter_context(Secured(tmp_path, sasl_listener("SASL_PLAINTEXT", provider=provider)))
        assert stack.enter_context(Cluster([("127.0.0.1", broker.port)], security=security)).broker_ids()


def test_a_token_is_renewed_without_a_login_and_no_login_waits_for_that(monkeypatch):
    monkeypatch.setattr(token_endpoint, "_CHECK_S", 0.01)
    now_s, asked, may_respond = [0], threading.Event(), threading.Event()

    def request():
        if now_s[0]:
            asked.set()
            assert may_respond.wait(60)
        return f"of {now_s[0]}", 100

    keeper = TokenKeeper(request, lambda: now_s[0])
    assert keeper.token() == "of 0"
    now_s[0] = 50
    assert asked.wait(60)
    assert keeper.token() == "of 0"
    may_respond.set()
    wait_until(lambda: keeper.token() == "of 50", "the new token")


def test_a_token_outlasts_failed_renewals_and_rejections_but_not_its_expiry(monkeypatch, caplog):
    monkeypatch.setattr(token_endpoint, "start_thread", lambda *_: None)
    now_s, asked_s = 0, []

    def request():
        asked_s.append(now_s)
        if now_s:
            raise RetriableLoginError("down")
        return "kept", 100

    keeper = TokenKeeper(request, lambda: now_s)
    for now_s in range(100):
        assert keeper.token() == "kept"
        assert keeper.note_rejection("kept") == (now_s >= 5)
        keeper.renew_if_due()
    assert asked_s == [0, 5, 6, 8, 12, 20, 36, 66, 96]
    assert len(caplog.messages) == 1
    now_s = 100
    with pytest.raises(AuthenticationError, match="down"):
        keeper.token()


@pytest.mark.parametrize(
    ("expires_in", "is_kept"),
    [(3600, True), ("3600", True), (None, False), ("nan", False), (-1, False), ([], False)],
)
def test_an_opaque_token_is_kept_only_if_the_response_gives_its_lifetime(expires_in, is_kept):
    with serving(lambda _: (200, json.dumps({"access_token": "t", "expires_in": expires_in}))) as server:
        credentials = security_of(server).credentials
        assert [credentials.token(), credentials.token()] == ["t", "t"]
        assert len(server.requests) == (1 if is_kept else 2)


def test_a_token_expires_in_time_after_the_clock_is_set_back(monkeypatch):
    monkeypatch.setattr(token_endpoint, "start_thread", lambda *_: None)
    clock = SimpleNamespace(time=lambda: wall_s, monotonic=lambda: monotonic_s)
    monkeypatch.setattr(token_endpoint, "time", clock)
    wall_s, monotonic_s = time.time(), 0
    keeper = TokenKeeper(lambda: (f"of {monotonic_s}", 100))
    assert keeper.token() == "of 0"
    wall_s, monotonic_s = wall_s - 86400, 100
    assert keeper.token() == "of 100"
    wall_s, monotonic_s = wall_s + 100, 101  # a suspend
    assert keeper.token() == "of 101"


def test_a_token_is_kept_although_our_clock_is_ahead_of_its_expiry(logins):
    response = {"access_token": logins.provider.token("alice", exp=time.time() - 3600), "expires_in": 300}
    with serving(lambda _: (200, json.dumps(response))) as server:
        credentials = security_of(server).credentials
        assert credentials.token() == credentials.token()
        assert len(server.requests) == 1


@pytest.mark.slow
@pytest.mark.java
def test_a_broker_keeps_its_controller_while_the_provider_is_down(tmp_path, monkeypatch):
    provider, prefix = IdentityProvider(tmp_path), "listener.name.controller.oauthbearer.sasl"
    monkeypatch.setenv(
        "JAVA_TOOL_OPTIONS", f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={provider.url}"
    )
    cluster = nodes.Cluster(tmp_path, [nodes.BARNABAS], [nodes.KAFKA])
    (controller,), broker = cluster.controllers, cluster.brokers[1]
    shared = {
        "listener.security.protocol.map": "CONTROLLER:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT",
        "sasl.mechanism.controller.protocol": "OAUTHBEARER",
    }
    controller.properties |= (
        shared
        | provider.settings
        | {
            "sasl.enabled.mechanisms": "OAUTHBEARER",
            "connections.max.reauth.ms": "1000",
            f"{prefix}.jaas.config": jaas("OAUTHBEARER", unsecuredLoginStringClaim_sub="controller"),
            f"{prefix}.server.callback.handler.class": MODULES["OAUTHBEARER"].replace(
                "LoginModule", "ValidatorCallbackHandler"
            ),
        }
    )
    responses = [(200, json.dumps({"access_token": provider.token("broker")}))]
    with serving(lambda _: responses.pop() if responses else (503, "")) as server:
        broker.properties |= shared | {
            "sasl.oauthbearer.token.endpoint.url": server.url,
            f"{prefix}.jaas.config": jaas("OAUTHBEARER", clientId="broker", clientSecret="hush"),
        }
        with cluster:
            controller.kill()
            controller.start()
            nodes.eventually(
                lambda: broker.ask(nodes.topic_request("t", [(1,)])).topics[0].error_code == 0, "a topic"
            )
    assert len(server.requests) == 1
