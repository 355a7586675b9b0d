"""The console is no way around authentication or ACLs."""

import re

import pytest

from barnabas.client.cluster import Cluster
from barnabas.client.groups import commit_offsets
from barnabas.operations.web.console.access import SESSION_S, Sessions
from barnabas.operations.web.console.app import PAGES
from barnabas.security.sasl.client import Credentials
from barnabas.testing import KafkaBroker
from harness import security
from harness.certificates import Certificates
from harness.console import Visitor, console_broker
from harness.waiting import wait_until
from harness.wire import Wire, fetch_request

SASL = {"listeners": "SASL_PLAINTEXT://127.0.0.1:0"} | security.sasl_listener("SASL_PLAINTEXT")


@pytest.fixture(scope="module")
def provider(tmp_path_factory):
    return security.IdentityProvider(tmp_path_factory.mktemp("provider"))


@pytest.fixture(scope="module")
def broker(tmp_path_factory, provider):
    """Its first listener is unrestricted, which the console must not use."""
    settings = security.AUTHORIZER | security.sasl_listener(
        "SASL_PLAINTEXT", "reader", "operator", provider=provider
    )
    settings |= {
        "listeners": "PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0",
        "console.allowed.hosts": "Console.test",
    }
    with (
        console_broker(tmp_path_factory.mktemp("secured"), settings) as running,
        Wire(running.port, 60) as wire,
    ):
        for name in ("open", "payroll"):
            wire.make_topic(name)
            assert wire.produce_values(name, [f"{name}-value".encode()]) == 0
        security.add_acls(wire, "reader allow read topic open", "operator allow describe cluster")
        parked = fetch_request("payroll", 1)
        parked.min_bytes, parked.max_wait_ms = 1, 600_000
        wire.send(parked, 12)
        yield running


def logged_in(address, user, password=security.PASSWORD, **form):
    visitor = Visitor(address)
    assert visitor("/login", {"user": user, "password": password, **form})[0] == 303
    return visitor


@pytest.mark.parametrize("path", sorted(PAGES.keys() - {"/login", "/logout"}))
def test_every_page_needs_a_login(broker, path):
    visitor = Visitor(broker.url)
    for form in (None, {}) if PAGES[path].submit else (None,):
        assert visitor(f"{path}?topic=open", form) == (303, "")
        assert visitor.headers["Location"].startswith("/login")


@pytest.mark.parametrize(
    ("user", "path", "form", "status"),
    [
        *(("reader", path, None, 200) for path in ("/", "/topics", "/groups", "/transactions")),
        *(("reader", f"/{page}?topic=open", None, 200) for page in ("topic", "records", "record")),
        *(("reader", f"/{page}?topic=open", None, 403) for page in ("configs", "fetches", "explain")),
        *(("reader", f"/{page}?group=g", None, 403) for page in ("group", "reset")),
        *(
            ("operator", f"/{page}?topic=payroll&download=value", None, 403)
            for page in ("topic", "records", "record", "explain", "fetches")
        ),
        ("reader", "/produce?topic=open", {"value": "x"}, 403),
        ("reader", "/new-topic", {"topic": "mine"}, 403),
        ("reader", "/reset?group=g", {"plan": "open:0:0"}, 403),
        ("admin", "/explain?topic=open", None, 200),
    ],
)
def test_pages_and_forms_enforce_the_users_acls_and_reveal_no_denied_topic(broker, user, path, form, status):
    visitor = logged_in(broker.url, user)
    found, text = visitor.submit(path, form) if form else visitor(path)
    assert found == status
    assert ("payroll-value" if "payroll" in path else "payroll") not in text
    assert (str(broker.data_dir) in text) == (user == "admin")


@pytest.mark.extended
@pytest.mark.parametrize(
    ("path", "form", "operation"),
    [
        ("/configs-change?name=retention.ms&", {"value": "987654321"}, "alter_configs"),
        ("/topic-add-partitions?", {"partitions": 2}, "alter"),
    ],
)
def test_altering_a_topic_needs_its_acl_and_the_consoles_origin(broker, path, form, operation):
    def is_altered():
        shown = admin(f"/configs?topic={operation}")[1] + admin(f"/topic?topic={operation}")[1]
        return "987654321" in shown or "partition=1" in shown

    admin, reader = (logged_in(broker.url, user) for user in ("admin", "reader"))
    path += f"topic={operation}"
    with Wire(broker.port, 60) as wire:
        wire.make_topic(operation)
        security.add_acls(
            wire, *(f"reader allow {one} topic {operation}" for one in ("read", "describe_configs"))
        )
        assert reader.submit(path, form)[0] == 403
        assert [admin.submit(path, form, Origin=origin)[0] for origin in ("", "http://other.test")] == [
            403,
            403,
        ]
        assert not is_altered()
        security.add_acls(wire, f"reader allow {operation} topic {operation}")
    assert reader.submit(path, form)[0] == 303
    assert is_altered()


@pytest.mark.extended
def test_the_topic_page_hides_groups_that_the_user_may_not_describe(broker):
    with Cluster([(broker.host, broker.port)]) as cluster:
        commit_offsets(cluster, "auditors", {("open", 0): 1})  # a lag would show on later overviews
    assert "auditors" in logged_in(broker.url, "admin")("/topic?topic=open")[1]
    text = logged_in(broker.url, "reader")("/topic?topic=open")[1]
    assert "auditors" not in text
    assert "ACLs may hide groups" in text


def test_parked_fetches_hide_topics_that_the_user_may_not_describe(broker):
    wait_until(lambda: "payroll-0 at 1" in logged_in(broker.url, "admin")("/fetches")[1], "the fetch", 60)
    text = logged_in(broker.url, "operator")("/fetches")[1]
    assert "1 waiting" in text
    assert "Lists leave out what your ACLs" in text
    assert "payroll" not in text


def test_a_token_logs_in_as_its_subject(broker, provider):
    visitor = logged_in(broker.url, "admin", provider.token("reader"), mechanism="OAUTHBEARER")
    assert [visitor(f"/records?topic={name}")[0] for name in ("open", "payroll")] == [200, 403]


@pytest.mark.parametrize("mechanism", [*security.MODULES, "GSSAPI"])
@pytest.mark.parametrize("password", ["", "é\0\x01,="])
def test_a_failed_login_gives_no_session(broker, mechanism, password):
    visitor = Visitor(broker.url)
    assert visitor("/login", {"user": "admin", "password": password, "mechanism": mechanism})[0] in (400, 403)
    assert not visitor.cookie


def test_a_changed_password_or_a_logout_ends_access(broker):
    with Wire(broker.port, 60) as wire:
        wire.ask(security.user_request("admin", "SCRAM-SHA-256"), 0)
        visitor = logged_in(broker.url, "admin", mechanism="SCRAM-SHA-256", next="//elsewhere.test/")
        assert visitor.headers["Location"] == "/"
        assert {"HttpOnly", "SameSite=strict"} <= set(visitor.headers["Set-Cookie"].split("; "))
        assert visitor("/fetches")[0] == 200
        wire.ask(security.user_request("admin", "SCRAM-SHA-256", "another"), 0)
    assert visitor("/fetches")[0] == 303
    assert visitor.headers["Location"] == "/login?next=%2Ffetches&ended=1"
    visitor = logged_in(broker.url, "admin")
    visitor("/logout", {})
    assert visitor("/fetches")[0] == 303


def test_sessions_expire():
    sessions = Sessions(iter([0, SESSION_S - 1, SESSION_S]).__next__)
    token = sessions.open(Credentials("PLAIN"))
    assert [sessions.find(token), sessions.find(token)] == [Credentials("PLAIN"), None]


@pytest.mark.parametrize(
    ("form", "headers", "status"),
    [
        *((None, {"Host": host}, 200) for host in ("localhost:1", "[::1]:1", "console.test")),
        *((None, {"Host": host}, 421) for host in ("other.test", "127.0.0.1.other.test", "[", ":1")),
        *(({"topic": "x"}, {"Origin": origin}, 403) for origin in ("", "null", "http://127.0.0.1:1")),
        (None, {"Origin": "http://other.test"}, 403),
    ],
)
def test_host_and_origin_are_checked(broker, form, headers, status):
    visitor = logged_in(broker.url, "admin")
    assert visitor("/new-topic", form, **headers)[0] == status
    assert visitor.headers["Content-Security-Policy"].startswith("default-src 'none'; script-src 'self';")


@pytest.mark.extended
@pytest.mark.parametrize(
    ("settings", "why"),
    [
        (security.AUTHORIZER, "needs a SASL listener"),
        ({"listeners": "SSL://127.0.0.1:0", "ssl.client.auth": "required"}, "needs a SASL listener"),
        (SASL | {"console.listener": "0.0.0.0:0"}, "must be a loopback address"),
    ],
)
def test_the_console_refuses_to_start_where_it_would_weaken_security(tmp_path, settings, why):
    settings = Certificates(tmp_path).broker_overrides() | settings
    with pytest.raises(AssertionError, match=why), console_broker(tmp_path, settings):
        pass


@pytest.mark.extended
def test_a_tls_test_brokers_console_still_works_after_a_kill_and_restart():
    with KafkaBroker(console=True, security="SASL_SSL", topics=["t"]) as kafka:
        kafka.kill()
        kafka.restart()
        visitor = logged_in(kafka.console_url, "test", "test-secret")
        assert visitor.submit("/produce?topic=t", {"value": "over TLS"})[0] == 303
        assert "over TLS" in visitor("/records?topic=t")[1]
        wait_until(lambda: re.search(r"TLS </td>\s*<td[^>]*>76 B", visitor("/fetches")[1]), "a sample")


@pytest.mark.parametrize("path", ["/", "/transactions"])
def test_a_page_gives_no_clean_verdict_on_what_the_user_cannot_see(broker, path):
    clean = "No problems found" if path == "/" else "No transaction is holding back"
    for user, gap in ("reader", "Describe on the cluster"), ("operator", "ACLs hide"), ("admin", ""):
        text = logged_in(broker.url, user)(path)[1]
        assert (clean in text, "may be incomplete" in text) == (not gap, bool(gap))
        assert gap in text
