"""Every HTTPS request has our name and accepts the same authorities, on every Python."""

import hashlib
import socket
import ssl
from ipaddress import ip_address

import pytest
from cryptography import x509

from barnabas.operations.launcher.kafka_controller import Jar
from barnabas.operations.launcher.maven import Repository
from barnabas.operations.registry.client import RegistryClient
from barnabas.operations.registry.errors import RegistryError
from barnabas.operations.web.console.access import Target
from barnabas.security.client_config import ClientSecurity
from barnabas.security.documents import read_document
from tests.security.http_server import CONTENT, serving, token
from tests.security.login_cases import Identity


@pytest.fixture
def private(tmp_path, monkeypatch):
    """A server whose authority has no key usage, like one from `openssl req -x509`. It refuses urllib."""
    authority = Identity("CN=company")
    names = x509.SubjectAlternativeName([x509.IPAddress(ip_address("127.0.0.1"))])
    (tmp_path / "server.pem").write_text(Identity("CN=server", authority, extensions=[names]).store)
    (tmp_path / "ca.pem").write_text(authority.pem)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "server.pem")
    usual = ssl.create_default_context

    def as_in_python_3_13(*arguments, **options):
        made = usual(*arguments, **options)
        made.verify_flags |= ssl.VERIFY_X509_STRICT
        return made

    for name in "create_default_context", "_create_default_https_context":
        monkeypatch.setattr(ssl, name, as_in_python_3_13)
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.pem"))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    with serving(
        lambda one: (200 if "barnabas/" in one.headers["User-Agent"] else 403, CONTENT), context
    ) as server:
        server.authority = authority.pem
        yield server


def download(url, login=None):
    jar = Jar(hashlib.sha256(CONTENT.encode()).hexdigest(), len(CONTENT), "one.jar")
    jar.download(Repository(url, login), lambda _: None)
    return jar.is_cached()


@pytest.mark.parametrize(
    "call", [read_document, token, download, lambda url: RegistryClient(url).request("GET", "/")],
    ids=["key set", "token", "jar", "registry"],
)  # fmt: skip
def test_a_private_authority_is_accepted_and_requests_have_our_name(private, call):
    assert call(private.url)


def test_the_console_and_kafka_clients_accept_a_private_authority_but_no_other(private):
    def peer_tls(trusted):
        return Target(
            node_id=1, host="", port=0, has_tls=True, trusted=trusted, mechanisms=[], allowed_hosts=[]
        ).peer_tls

    def version(context, host="127.0.0.1"):
        with (
            socket.create_connection(private.server_address) as plain,
            context.wrap_socket(plain, server_hostname=host) as secured,
        ):
            return secured.version()

    of_kafka = ClientSecurity.from_lookup({"security.protocol": "SSL"}.get).tls
    assert all(map(version, [peer_tls(private.authority), peer_tls(None), of_kafka]))
    for context, host in (peer_tls(Identity("CN=other").pem), "127.0.0.1"), (peer_tls(None), "localhost"):
        with pytest.raises(ssl.SSLCertVerificationError):
            version(context, host)


def test_no_login_follows_a_redirect_and_the_registry_gets_no_proxy(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    with (
        serving(lambda _: (200, CONTENT)) as other,
        serving(lambda _: (302, "", ("Location", other.url))) as first,
    ):
        assert token(first.url)
        assert download(first.url, "me:hush")
        monkeypatch.setenv("http_proxy", other.url)
        for name in "no_proxy", "NO_PROXY":
            monkeypatch.delenv(name, raising=False)
        with pytest.raises(RegistryError, match="HTTP 302"):
            RegistryClient(first.url.replace("//", "//me:hush@")).request("GET", "/")
    assert ["Authorization" in one.headers for one in first.requests] == [True] * 3
    assert ["Authorization" in one.headers for one in other.requests] == [False] * 2
