"""The choice of a proxy, redirects, retries and error texts of the HTTP client."""

import os
import socket
import ssl
import time
from base64 import b64encode

import pytest
import trustme

from barnabas.operations.launcher.errors import LaunchError
from barnabas.operations.launcher.maven import Repository
from barnabas.security import http_client
from barnabas.security.client_tls import client_tls
from barnabas.security.errors import AuthenticationError
from barnabas.security.proxies import proxy_for
from barnabas.tiered.store import StoreError, open_store
from tests.security.http_server import CONTENT, serving, token


def send(url, **options):
    return http_client.send(url, **{"timeout_s": 10, "bytes_max": 1000} | options)


@pytest.fixture
def proxy(monkeypatch):
    """A proxy with a login, named by the environment. It forwards nothing."""
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    with serving(lambda _: (403, "")) as server:
        for name in "http_proxy", "https_proxy":
            monkeypatch.setenv(name, server.url.replace("//", "//me:hus%68@"))
        server.note = f"(through the proxy 127.0.0.1:{server.server_port})"
        yield server


@pytest.mark.parametrize(
    "host",
    ["localhost", "LOCALHOST.", "id.localhost", "127.8.0.1", "127.1", "0.0.0.0", "[::1]", "[::ffff:7f00:1]"],
)
def test_loopback_has_no_proxy(proxy, host):
    assert [proxy_for(f"{scheme}://{host}:1/") for scheme in ("http", "https")] == [None, None]


def test_other_hosts_have_a_proxy_unless_no_proxy_names_them(proxy, monkeypatch):
    monkeypatch.setenv("no_proxy", "inner.invalid")
    hosts = ["127.0.0.1.invalid", "localhost.invalid", "a.inner.invalid:1"]
    assert [proxy_for(f"http://{host}/") is not None for host in hosts] == [True, True, False]


def test_the_secret_for_a_provider_on_loopback_does_not_go_to_the_proxy(proxy):
    with serving(lambda _: (200, CONTENT)) as provider:
        assert token(provider.url) == "t"
    assert provider.requests[0].headers["Content-Type"] == "application/x-www-form-urlencoded"
    assert not proxy.requests


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_an_error_names_the_proxy_without_its_password(proxy, scheme):
    with pytest.raises(AuthenticationError) as of_token:
        token(f"{scheme}://provider.invalid/token")
    with pytest.raises(LaunchError) as of_jar:
        Repository(f"{scheme}://maven.invalid").download("one.jar", 10, lambda _: None)
    for text in str(of_token.value), str(of_jar.value):
        assert text.endswith(proxy.note)
        assert "hus" not in text
    logins = [one.headers["Proxy-Authorization"] for one in proxy.requests]
    assert logins == [f"Basic {b64encode(b'me:hush').decode()}"] * 2


def test_each_address_of_a_redirect_has_its_own_choice_of_proxy(proxy):
    with serving(lambda _: (302, "", ("Location", "http://far.invalid/x"))) as first:
        response = send(first.url, headers=http_client.basic_login("ann:hush"))
    assert response.status_text == f"HTTP status 403 {proxy.note}"
    assert [(one.path, one.headers["Authorization"]) for one in proxy.requests] == [
        ("http://far.invalid/x", None)
    ]
    assert "Proxy-Authorization" not in first.requests[0].headers


def test_an_object_store_on_loopback_is_reached_directly(proxy, monkeypatch):
    for name in "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY":
        monkeypatch.setenv(name, "a")
    with serving(lambda _: (403, "")) as server:
        monkeypatch.setenv("AWS_ENDPOINT_URL", server.url.replace("http:", "https:"))
        with pytest.raises(StoreError):  # the server has no TLS
            open_store("s3://bucket").get("key")
        with pytest.raises(StoreError, match=r"\(access denied\)$"):
            open_store("s3://bucket", server.url).get("key")
    assert ([one.path for one in server.requests], proxy.requests) == (["/bucket/key"], [])
    with pytest.raises(StoreError) as caught:
        open_store("s3://bucket", "http://store.invalid").get("key")
    assert (str(caught.value).endswith(proxy.note), len(proxy.requests)) == (True, 1)


def test_redirects_end_and_never_lead_to_a_file(tmp_path):
    with serving(lambda _: (302, "", ("Location", "/"))) as server, pytest.raises(OSError, match="redirects"):
        send(server.url)
    with serving(lambda _: (302, "", ("Location", tmp_path.as_uri()))) as server:
        assert send(server.url).status == 302


@pytest.mark.parametrize(("header", "waits_s"), [("3", [3, 3]), ("9999", [10, 10]), ("soon", [])])
def test_a_retry_waits_as_asked_up_to_the_timeout(monkeypatch, header, waits_s):
    slept_s = []
    monkeypatch.setattr(time, "sleep", slept_s.append)
    with serving(lambda _: (429, "", ("Retry-After", header))) as server:
        assert send(server.url, retries=2).status == 429
    assert ([wait_s for wait_s in slept_s if wait_s >= 1], len(server.requests)) == (waits_s, 3)


def test_a_broken_connection_is_retried_and_a_silent_server_is_not():
    def respond(request):
        if len(server.requests) == 1:
            request.connection.shutdown(socket.SHUT_RDWR)
        return 200, "ok"

    with serving(respond) as server:
        assert send(server.url, retries=1).content == b"ok"
    with socket.create_server(("127.0.0.1", 0)) as silent:
        with pytest.raises(OSError, match=r"^timed out$"):
            send(f"http://127.0.0.1:{silent.getsockname()[1]}", timeout_s=0.2, retries=3)
        silent.setblocking(False)
        silent.accept()[0].close()
        with pytest.raises(BlockingIOError):
            silent.accept()


def test_a_short_or_long_response_is_an_error():
    with serving(lambda _: (200, "abc", ("Content-Length", "9"))) as server:
        with pytest.raises(OSError, match="closed before the end"):
            send(server.url)
        with pytest.raises(OSError, match="larger than 2 bytes"):
            send(server.url, bytes_max=2)


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize(
    "setting", ["ssl.endpoint.identification.algorithm=none", "enable.ssl.certificate.verification=false"]
)
def test_the_settings_alone_decide_what_is_verified(setting):
    authority, context = trustme.CA(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.issue_cert("other.invalid").configure_cert(context)
    trust = {"ssl.ca.pem": authority.cert_pem.bytes().decode()}
    with serving(lambda _: (200, "ok"), context) as server:
        with pytest.raises(http_client.UntrustedServerError, match="mismatch"):
            send(server.url, tls=client_tls(trust.get))
        assert send(server.url, tls=client_tls((trust | dict([setting.split("=")])).get)).content == b"ok"
