"""One owner gets a broker's tickets: with an outdated key, a silent KDC, and the names of real networks."""

import errno
import json
import os
import re
import shutil
import socket
import socketserver
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest

from barnabas.base import broker_files
from barnabas.security.client_config import ClientSecurity
from barnabas.security.errors import AuthenticationError
from barnabas.testing.realm import Realm
from harness import kerberos, toolchain
from harness.broker import BarnabasBroker
from harness.cluster import BARNABAS, KAFKA, Cluster, eventually, topic_request
from harness.ports import reserved_port
from harness.security import write_properties
from harness.threaded_broker import ThreadedBroker
from harness.waiting import wait_until

pytestmark = [pytest.mark.interop, pytest.mark.timeout(900)]
KINDS = pytest.mark.parametrize("kind", [BARNABAS, KAFKA])


@pytest.fixture
def own_realm(prefix, tmp_path, monkeypatch):
    """A realm whose principals the test may change."""
    with kerberos.running_realm(tmp_path / "realm") as realm:
        monkeypatch.setenv("KRB5_CONFIG", str(realm.krb5_conf))
        monkeypatch.setenv("JAVA_TOOL_OPTIONS", f"-Djava.security.krb5.conf={realm.krb5_conf}")
        realm.login(kerberos.BROKER)
        yield realm


def token(credentials, host="localhost"):
    """Return the first message of a login, or None if there is no ticket."""
    with suppress(AuthenticationError):
        return next(credentials.exchange(host))()[1].token
    return None


def requests_of(realm, kind):
    return (realm.directory / "kdc.log").read_text().count(kind)


def outdate(realm, user, copy):
    """Give a user a new key, and three failed logins until it is locked. `copy` gets the old key."""
    keytab = realm.login(user).keytab
    shutil.copy(keytab, copy)
    realm.administer("addpol", "-maxfailure", "3", "-lockoutduration", "0", "strict")
    realm.administer("modprinc", "+requires_preauth", "-policy", "strict", user)
    realm.administer("ktadd", "-k", keytab, user)
    return keytab


def test_a_rejected_key_is_tried_once_until_the_keytab_has_other_keys(own_realm, tmp_path, caplog):
    old = tmp_path / "old.keytab"
    new = outdate(own_realm, "alice", old)
    properties = kerberos.client_properties(own_realm, "alice")
    properties["sasl.jaas.config"] = properties["sasl.jaas.config"].replace(new, str(old))
    clients = [ClientSecurity.from_lookup(properties.get).credentials for _ in range(2)]
    until_s = time.monotonic() + 3.5
    while time.monotonic() < until_s:
        old.touch()
        assert [token(one, host) for one in clients for host in ("localhost", "other")] == [None] * 4
        time.sleep(0.1)
    assert requests_of(own_realm, "PREAUTH_FAILED") == 1
    assert caplog.messages == [clients[0].problem()]
    assert f"the KDC rejects the key of alice@BARNABAS.TEST in {old}" in clients[1].problem()
    shutil.copy(new, old)
    wait_until(lambda: token(clients[0]), "a ticket")
    assert clients[0].problem() == ""


def test_a_rejected_key_is_tried_again_after_the_pause(own_realm, tmp_path, monkeypatch):
    from barnabas.security.sasl import tickets

    monkeypatch.setattr(tickets, "_WRONG_KEY_PAUSE_S", 1)
    keytab = outdate(own_realm, "alice", tmp_path / "old")
    shutil.copy(tmp_path / "old", keytab)
    alice = kerberos.credentials(own_realm, "alice")
    wait_until(lambda: token(alice) or requests_of(own_realm, "PREAUTH_FAILED") == 2, "a second attempt")


def test_the_pause_doubles_and_the_reason_stays_between_the_attempts(own_realm, tmp_path, monkeypatch):
    from barnabas.security.sasl import tickets

    monkeypatch.setattr(tickets, "_WRONG_KEY_PAUSE_S", 2)
    keytab = outdate(own_realm, "alice", tmp_path / "old")
    shutil.copy(tmp_path / "old", keytab)
    alice, began_s = kerberos.credentials(own_realm, "alice"), time.monotonic()
    assert token(alice) is None

    def is_tried_three_times():
        assert "the KDC rejects the key" in alice.problem()
        return requests_of(own_realm, "PREAUTH_FAILED") == 3

    wait_until(is_tried_three_times, "a third attempt")
    assert time.monotonic() - began_s >= 2 + 4


@pytest.mark.parametrize(
    ("fault", "repair", "reason"),
    [
        ("modprinc -allow_tix alice", "modprinc +allow_tix alice", "revoked"),
        ("modprinc -expire 2001-01-01 alice", "modprinc -expire never alice", "expired"),
        ("modprinc -pwexpire 2001-01-01 alice", "modprinc -pwexpire never alice", "expired"),
        ("renprinc -force alice bob", "renprinc -force bob alice", "not found"),
    ],
)
def test_a_refused_account_is_reported_until_it_is_repaired(own_realm, caplog, fault, repair, reason):
    alice = kerberos.credentials(own_realm, "alice")
    own_realm.administer(*fault.split())
    assert token(alice) is None
    assert reason in alice.problem()
    assert caplog.messages == [alice.problem()]
    own_realm.administer(*repair.split())
    wait_until(lambda: not alice.problem(), "the problem's end")
    assert token(alice)


@pytest.mark.parametrize("fault", ["the keytab is gone", "the key has expired", "the KDC lacks the new key"])
def test_a_ticket_granting_ticket_is_used_after_its_renewal_has_failed(own_realm, caplog, monkeypatch, fault):
    from barnabas.security.sasl import tickets

    monkeypatch.setattr(tickets, "_RENEWAL_SHARE", 0)  # after a second
    hosts = [f"host{number}" for number in range(8)]
    for host in hosts:
        own_realm.login(f"kafka/{host}")
    keytab, alice = Path(own_realm.login("alice").keytab), kerberos.credentials(own_realm, "alice")
    assert token(alice)
    if fault == "the keytab is gone":
        keytab.unlink()
    elif fault == "the key has expired":
        own_realm.administer("modprinc", "-pwexpire", "2001-01-01", "alice")
    else:
        keytab.write_bytes(Path(own_realm.login("carol").keytab).read_bytes().replace(b"carol", b"alice"))
    wait_until(lambda: caplog.messages, "a failed renewal")
    before = requests_of(own_realm, "AS_REQ")
    assert all(token(alice, host) for host in hosts)
    assert requests_of(own_realm, "AS_REQ") - before < len(hosts) / 2
    assert len(caplog.messages) == 1


def log_in(credentials, key, *, is_refused=False):
    """Return whether a service with `key` accepts a login."""
    from gssapi import raw

    exchange = credentials.exchange("localhost")
    first = exchange.send(next(exchange)())
    with suppress(raw.GSSError):
        if not is_refused:
            accepted = raw.accept_sec_context(first, key)
            exchange.send(accepted.token)
            return bool(exchange.send(raw.wrap(accepted.context, b"\1\1\0\0", confidential=False).message))
    with pytest.raises(AuthenticationError):
        exchange.throw(AuthenticationError("refused"))
    return False


@pytest.mark.parametrize("host", ["localhost.corp.test", "localhost"])
def test_an_unrelated_refusal_does_not_lose_the_name_that_works(own_realm, host):
    from barnabas.security.sasl.kerberos import service_key

    conf = own_realm.krb5_conf
    conf.write_text(conf.read_text().replace('shortname = ""', "shortname = corp.test"))
    own_realm.login("kafka/localhost.corp.test")
    service = own_realm.login(f"kafka/{host}")
    key, alice = service_key(service.principal, service.keytab), kerberos.credentials(own_realm, "alice")
    wait_until(lambda: log_in(alice, key), "the right name")
    before = requests_of(own_realm, "TGS_REQ")
    assert not log_in(alice, key, is_refused=True)
    wait_until(lambda: requests_of(own_realm, "TGS_REQ") >= before + 2, "new tickets")
    time.sleep(0.2)
    own_realm.kdc.set_paused(True)
    try:
        assert log_in(alice, key)
        for _ in range(2):  # now it tries the other name, and then comes back
            assert not log_in(alice, key, is_refused=True)
        assert [log_in(alice, key) for _ in range(3)] == [False, True, True]
    finally:
        own_realm.kdc.set_paused(False)


@contextmanager
def slowed(realm, delay_s):
    """Put a proxy before the KDC that delays each request."""

    class Delay(socketserver.StreamRequestHandler):
        def handle(self):
            size = self.rfile.read(4)
            request = size + self.rfile.read(int.from_bytes(size))
            time.sleep(delay_s)
            with socket.create_connection(("127.0.0.1", realm.port)) as kdc, kdc.makefile("rb") as replies:
                kdc.sendall(request)
                size = replies.read(4)
                self.wfile.write(size + replies.read(int.from_bytes(size)))

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Delay) as proxy:
        conf = realm.krb5_conf.read_text()
        realm.krb5_conf.write_text(conf.replace(f":{realm.port}", f":{proxy.server_address[1]}"))
        threading.Thread(target=proxy.serve_forever).start()
        try:
            yield
        finally:
            proxy.shutdown()


def test_first_logins_wait_for_each_other_while_a_slow_kdc_answers(own_realm):
    hosts = [f"host{number}" for number in range(6)]
    for host in hosts:
        own_realm.login(f"kafka/{host}")
    with slowed(own_realm, 0.3), ThreadPoolExecutor(len(hosts)) as threads:
        alice = kerberos.credentials(own_realm, "alice")
        assert all(threads.map(lambda host: token(alice, host), hosts))


@pytest.mark.parametrize("offset", ["+10m", "-10m"])
def test_a_kdc_with_another_time_gives_tickets(prefix, tmp_path, monkeypatch, offset):
    try:
        faketime = toolchain.conda_program("libfaketime", "faketime").parent.parent
    except toolchain.ToolchainMissingError as error:
        toolchain.unavailable(str(error))
    variables = {"LD_PRELOAD": str(next(faketime.glob("lib/**/libfaketime.so.1"))), "FAKETIME": offset}
    usual = Realm._environment.fget
    monkeypatch.setattr(Realm, "_environment", property(lambda realm: usual(realm) | variables))
    with kerberos.running_realm(tmp_path / "realm") as realm:
        monkeypatch.setenv("KRB5_CONFIG", str(realm.krb5_conf))
        realm.login(kerberos.BROKER)
        alice = kerberos.credentials(realm, "alice")
        realm.administer("modprinc", "+requires_preauth", "alice")
        assert token(alice)


def test_the_librarys_own_default_files_stay_in_its_list(prefix, monkeypatch):
    import gssapi

    from barnabas.security.krb5_conf import apply_java_view

    if not Path(gssapi.__file__).resolve().is_relative_to(prefix.resolve()):
        pytest.skip("it needs conda-forge's build, which has a second default file")
    monkeypatch.setenv("KRB5_CONFIG", "")  # so that it is restored
    monkeypatch.delenv("KRB5_CONFIG")
    apply_java_view({}, limits_requests=True)
    assert os.environ["KRB5_CONFIG"].split(":")[1] == f"{prefix}/etc/krb5.conf"


def test_logins_go_on_without_the_kdc_until_the_ticket_expires_and_resume_with_it(own_realm):
    lifetime_s = 12
    own_realm.login("alice")
    own_realm.administer("modprinc", "-maxlife", f"{lifetime_s}s", "alice")
    alice, began_s = kerberos.credentials(own_realm, "alice"), time.monotonic()
    assert token(alice)
    own_realm.kdc.set_paused(True)
    try:
        wait_until(lambda: token(alice) is None, "the ticket's end")
        assert time.monotonic() - began_s > lifetime_s - 2
    finally:
        own_realm.kdc.set_paused(False)
    wait_until(lambda: token(alice), "a new ticket")


def test_tickets_are_renewed_before_a_login_needs_them(own_realm):
    own_realm.login("alice")
    own_realm.administer("modprinc", "-maxlife", "4s", "alice")
    alice = kerberos.credentials(own_realm, "alice")
    assert token(alice)
    wait_until(lambda: requests_of(own_realm, "TGS_REQ") >= 3, "two renewals")
    assert token(alice)


def test_tickets_are_renewed_when_the_clock_jumps(own_realm, monkeypatch):
    alice, real = kerberos.credentials(own_realm, "alice"), time.time
    assert token(alice)
    monkeypatch.setattr(time, "time", lambda: real() + 100)
    wait_until(lambda: requests_of(own_realm, "TGS_REQ") == 2, "a renewal")


@pytest.mark.slow
def test_a_request_that_the_kdc_never_answers_is_given_up_and_tried_again(own_realm, tmp_path):
    from barnabas.security.krb5_conf import apply_java_view

    apply_java_view({}, limits_requests=True)
    own_realm.login("kafka/other")
    alice, conf = kerberos.credentials(own_realm, "alice"), own_realm.krb5_conf.read_text()
    assert token(alice)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        own_realm.krb5_conf.write_text(conf.replace(str(own_realm.port), str(silent.getsockname()[1])))
        os.utime(own_realm.krb5_conf, (1, 1))
        time.sleep(1.1)  # the library looks at its files once a second
        assert (token(alice, "other"), bool(token(alice))) == (None, True)
        own_realm.krb5_conf.write_text(conf)
        wait_until(lambda: token(alice, "other"), "a ticket for the other host", 120)


NETWORKS = {
    "reverse DNS gives a container's name": (
        "127.0.0.1 3f9a1c7e kafka1.corp.test",
        "kafka1.corp.test",
        "kafka1.corp.test",
    ),
    "a short name meets a search domain": ("127.0.0.1 kafka1", "kafka1", "kafka1"),
    "an address": ("127.0.0.1 kafka1.corp.test", "127.0.0.1", "kafka1.corp.test"),
    "DNS extends a short name": ("127.0.0.1 kafka1.corp.test kafka1", "kafka1", "kafka1.corp.test"),
}
"""Each has its line in /etc/hosts, the host that is dialled, and the host in the service's principal."""


def in_network(realm, folder, hosts, *, has_rdns=True):
    """Give krb5.conf its usual defaults, and return the prefix of a command that sees these names."""
    if os.geteuid() or subprocess.call(["unshare", "--mount", "true"]):
        pytest.skip("it needs a mount namespace")
    lines = realm.krb5_conf.read_text().splitlines(keepends=True)
    unusual = ("dns_canonicalize_hostname", "qualify_shortname", *["rdns"] * has_rdns)
    realm.krb5_conf.write_text("".join(line for line in lines if not line.strip().startswith(unusual)))
    (folder / "hosts").write_text(f"{hosts}\n127.0.0.1 localhost {socket.gethostname()}\n")
    (folder / "resolv.conf").write_text("search corp.test\n")
    (folder / "nsswitch.conf").write_text("passwd: files\nhosts: files\n")
    mounts = "".join(
        f"mount --bind {folder}/{name} /etc/{name} && " for name in ("hosts", "resolv.conf", "nsswitch.conf")
    )
    return ["unshare", "--mount", "sh", "-c", f'{mounts}exec "$@"', "sh"]


def with_service(settings, realm, host):
    old, new = (kerberos.login_module(realm, user) for user in (kerberos.BROKER, f"kafka/{host}"))
    return {key: text.replace(old, new) for key, text in settings.items()}


@pytest.mark.parametrize(
    "network",
    [
        *NETWORKS.values(),
        ("127.0.0.1 machine.corp.test alias.corp.test", "alias.corp.test", "machine.corp.test"),
    ],
    ids=[*NETWORKS, "an alias, as only MIT's library resolves it"],
)
def test_a_command_finds_the_services_name(own_realm, tmp_path, network):
    hosts, dialled, named = network
    prefix = in_network(own_realm, tmp_path, hosts, has_rdns=dialled != "127.0.0.1")
    settings = with_service(kerberos.listener_settings(own_realm, "SASL_PLAINTEXT"), own_realm, named)
    broker = BarnabasBroker(tmp_path / "broker", overrides=settings)
    broker._overrides["listeners"] = f"SASL_PLAINTEXT://{broker.bootstrap}"
    broker._overrides["advertised.listeners"] = f"SASL_PLAINTEXT://{dialled}:{broker.port}"
    config = write_properties(tmp_path / "client", kerberos.client_properties(own_realm, "alice"))
    line = [sys.executable, "-m", "barnabas", "topics", "list", "--command-config", config]
    with broker:
        done = subprocess.run(
            [*prefix, *line, "-b", f"{dialled}:{broker.port}"], capture_output=True, text=True, check=False
        )
    assert done.returncode == 0, done.stderr


def test_javas_properties_name_the_kdc_of_a_command(own_realm, tmp_path):
    broker = BarnabasBroker(
        tmp_path / "broker", overrides=kerberos.listener_settings(own_realm, "SASL_PLAINTEXT")
    )
    broker._overrides["listeners"] = f"SASL_PLAINTEXT://localhost:{broker.port}"
    config = write_properties(tmp_path / "client", kerberos.client_properties(own_realm, "alice"))
    (tmp_path / "conf").write_text(own_realm.krb5_conf.read_text().replace(f":{own_realm.port}", ":1"))
    options = f"conf={tmp_path}/conf", f"realm={own_realm.name}", f"kdc=127.0.0.1:{own_realm.port}"
    variables = os.environ | {"KAFKA_OPTS": " ".join(f"-Djava.security.krb5.{one}" for one in options)}
    line = [sys.executable, "-m", "barnabas", "topics", "list", "--command-config", config]
    with broker:
        subprocess.run([*line, "-b", f"localhost:{broker.port}"], env=variables, check=True)


def cluster_of(kind, realm, folder, dialled="localhost", named="localhost"):
    """One broker, which logs in to an Apache Kafka controller."""
    cluster = Cluster(folder, [kind], [KAFKA])
    (controller,), broker = cluster.controllers, cluster.brokers[1]
    shared = with_service(kerberos.listener_settings(realm, "CONTROLLER"), realm, named) | {
        "listener.security.protocol.map": "CONTROLLER:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT",
        "controller.quorum.voters": f"{controller.node_id}@{dialled}:{controller.port}",
    }
    controller.properties |= shared | {"advertised.listeners": f"CONTROLLER://{dialled}:{controller.port}"}
    broker.properties |= shared
    return cluster, controller, broker


@pytest.mark.slow
@pytest.mark.java
@KINDS
@pytest.mark.parametrize("network", NETWORKS.values(), ids=NETWORKS)
def test_a_broker_joins_under_the_name_that_java_forms(own_realm, tmp_path, kind, network):
    hosts, dialled, named = network
    cluster, controller, broker = cluster_of(kind, own_realm, tmp_path, dialled, named)
    own_realm.login(
        "kafka/3f9a1c7e"
    )  # the name that MIT's library forms exists too, but is not the service's
    controller.prefix = broker.prefix = in_network(
        own_realm, tmp_path, hosts, has_rdns=dialled != "127.0.0.1"
    )
    with cluster:
        cluster.create_topic("t", [(1,)])


def health(port):
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/health/ready", timeout=10) as response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        with error:
            return json.load(error)
    except OSError:
        return {"ready": False, "problems": []}


def gives_the_reason(port):
    return any("the KDC rejects the key" in text for text in health(port)["problems"])


@pytest.mark.slow
@pytest.mark.java
@KINDS
def test_a_broker_with_an_outdated_keytab_does_not_lock_the_account(own_realm, tmp_path, kind):
    old = tmp_path / "old.keytab"
    new = outdate(own_realm, kerberos.BROKER, old)
    cluster, controller, broker = cluster_of(kind, own_realm, tmp_path)
    broker.properties = {key: text.replace(new, str(old)) for key, text in broker.properties.items()}
    with ExitStack() as stack:
        port = stack.enter_context(reserved_port())
        broker.properties["metrics.listener"] = f"127.0.0.1:{port}"
        for node in (controller, broker):
            stack.callback(node.kill)
        stack.push(cluster)
        controller.start()
        broker.launch()
        if kind == KAFKA:
            assert not broker.wait_ready_or_exit()
        else:
            eventually(lambda: gives_the_reason(port), "the reason")
            time.sleep(10)
            assert not health(port)["ready"]
            assert broker.current_log().count(b"ERROR") == 1
        assert (requests_of(own_realm, "PREAUTH_FAILED"), requests_of(own_realm, "LOCKED_OUT")) == (1, 0)
        if kind == BARNABAS:
            shutil.copy(new, old)
            broker.wait_ready()
            eventually(lambda: health(port)["ready"], "readiness")
            assert health(port)["problems"] == []


@pytest.mark.slow
@pytest.mark.java
def test_a_starting_broker_waits_for_a_new_keytab_past_its_timeout_and_can_be_stopped(own_realm, tmp_path):
    old = tmp_path / "old.keytab"
    new = outdate(own_realm, kerberos.BROKER, old)
    cluster, controller, broker = cluster_of(BARNABAS, own_realm, tmp_path)
    broker.properties = {key: text.replace(new, str(old)) for key, text in broker.properties.items()}
    broker.properties["initial.broker.registration.timeout.ms"] = "5000"
    with ExitStack() as stack:
        port = stack.enter_context(reserved_port())
        broker.properties["metrics.listener"] = f"127.0.0.1:{port}"
        for node in (controller, broker):
            stack.callback(node.kill)
        stack.push(cluster)
        controller.start()
        for ends_with_signal in (True, False):
            broker.launch()
            eventually(lambda: b"still waiting to join" in broker.current_log(), "the timeout")
            time.sleep(2)
            assert gives_the_reason(port)
            if ends_with_signal:
                broker.stop()
        assert requests_of(own_realm, "PREAUTH_FAILED") == 1
        shutil.copy(new, old)
        broker.wait_ready()


def test_the_health_port_of_a_starting_broker_does_not_spin_without_descriptors(monkeypatch):
    from barnabas.operations.web.startup_health import serving_problems

    attempts = []

    def accept(_listener):
        attempts.append(time.monotonic())
        raise OSError(errno.EMFILE, "Too many open files")

    monkeypatch.setattr(socket.socket, "accept", accept)
    with serving_problems(("127.0.0.1", 0), lambda: ["a problem"]):
        wait_until(lambda: len(attempts) >= 3, "three attempts")
    assert attempts[2] - attempts[0] > 0.3


@pytest.mark.slow
@pytest.mark.java
def test_a_running_broker_whose_key_is_outdated_says_so_while_its_tickets_last(own_realm, tmp_path):
    own_realm.administer("modprinc", "-maxlife", "60s", kerberos.BROKER)
    cluster, _, broker = cluster_of(BARNABAS, own_realm, tmp_path)
    keytab, own = own_realm.login(kerberos.BROKER).keytab, tmp_path / "own.keytab"
    shutil.copy(keytab, own)
    broker.properties = {key: text.replace(keytab, str(own)) for key, text in broker.properties.items()}
    with reserved_port() as port:
        broker.properties["metrics.listener"] = f"127.0.0.1:{port}"
        with cluster:
            outdate(own_realm, kerberos.BROKER, tmp_path / "unused")
            eventually(lambda: gives_the_reason(port), "the reason")
            assert health(port)["ready"]
            own.write_bytes(Path(keytab).read_bytes())
            eventually(lambda: health(port)["problems"] == [], "the problem's end")


@pytest.mark.slow
@pytest.mark.java
@KINDS
def test_a_broker_logs_in_to_its_controller_past_half_a_tickets_life_while_the_kdc_hangs(
    own_realm, tmp_path, kind
):
    lifetime_s = 90
    own_realm.administer("modprinc", "-maxlife", f"{lifetime_s}s", kerberos.BROKER)
    cluster, controller, broker = cluster_of(kind, own_realm, tmp_path)
    controller.properties["connections.max.reauth.ms"] = "2000"
    with ExitStack() as stack:
        for node in (controller, broker):
            stack.callback(node.kill)
        stack.push(cluster)
        controller.start()
        began_s = time.monotonic()
        broker.start()
        own_realm.kdc.set_paused(True)
        stack.callback(own_realm.kdc.set_paused, False)
        time.sleep(max(0, began_s + 0.7 * lifetime_s - time.monotonic()))
        assert broker.ask(topic_request("t", [(1,)])).topics[0].error_code == 0


def test_a_ticket_from_kinit_that_expires_is_reported_at_once(own_realm, prefix, tmp_path, monkeypatch):
    monkeypatch.setenv("KRB5CCNAME", f"FILE:{tmp_path}/tickets")
    kinit = [prefix / "bin/kinit", "-k", "-t", own_realm.login("alice").keytab, "alice"]
    subprocess.run([*kinit, "-l", "3s"], check=True)
    properties = kerberos.client_properties(own_realm, "alice")
    properties["sasl.jaas.config"] = f"{kerberos.LOGIN_MODULE} required useTicketCache=true;"
    alice = ClientSecurity.from_lookup(properties.get).credentials
    assert token(alice)

    def failure():
        try:
            next(alice.exchange("localhost"))()
        except AuthenticationError as error:
            return str(error)

    assert "has expired; run kinit" in wait_until(failure, "the ticket's end")
    subprocess.run(kinit, check=True)
    wait_until(lambda: token(alice), "a new ticket")


def test_the_pause_after_a_rejected_key_survives_restarts_of_the_broker(own_realm, tmp_path):
    old = tmp_path / "old.keytab"
    new = outdate(own_realm, kerberos.BROKER, old)
    _, _, broker = cluster_of(BARNABAS, own_realm, tmp_path)
    broker.properties = {key: text.replace(new, str(old)) for key, text in broker.properties.items()}
    # Any listener with GSSAPI stands in for the controller, which would need Java.
    settings = kerberos.listener_settings(own_realm, "SASL_PLAINTEXT") | {
        "listeners": "SASL_PLAINTEXT://127.0.0.1:0"
    }
    with ThreadedBroker(tmp_path / "other", *map("=".join, settings.items())) as other:
        broker.properties["controller.quorum.voters"] = f"100@localhost:{other.port}"
        for _ in range(2):
            broker.launch()
            try:
                wait_until(lambda: b"the KDC rejects the key" in broker.current_log(), broker.log_tail)
            finally:
                broker.kill()
    assert requests_of(own_realm, "PREAUTH_FAILED") == 1


@pytest.mark.parametrize(
    "change", ["none", "rewritten", "new keys", "time has passed", "clock set back", "corrupt", "no folder"]
)
def test_a_stored_pause_holds_back_only_the_rejected_key_and_only_for_its_time(own_realm, tmp_path, change):
    from barnabas.security.sasl import gss, tickets

    old, path = tmp_path / "old.keytab", tmp_path / "data" / broker_files.KERBEROS_PAUSE.name
    new = outdate(own_realm, "alice", old)

    owners = []

    def has_ticket():
        owner = tickets.TicketOwner("alice", gss.principal_keys("alice", str(old)), None, str(path.parent))
        owners.append(owner)
        with suppress(AuthenticationError):
            return bool(owner.ticket("kafka", "localhost"))
        assert "the KDC rejects the key" in owner.problem
        return False

    assert not has_ticket()
    ((name, pause),) = json.loads(path.read_text()).items()
    if change == "new keys":
        shutil.copy(new, old)
    elif change == "corrupt":
        path.write_text(json.dumps({name: pause | {"rejections": "many"}}))
    elif change == "no folder":
        shutil.rmtree(path.parent)
        path.parent.touch()
    elif change == "rewritten":
        realm_and_name = b"BARNABAS.TEST\0\5alice\0\0\0\1"
        content, count = re.subn(b"(?s)(?<=%b)...." % realm_and_name, b"time", old.read_bytes())
        assert count
        old.write_bytes(content)
        owners[0]._check_problem()  # as its thread does every second
    elif change != "none":
        pause["rejected_s"] += -3601 if change == "time has passed" else 10**8
        path.write_text(json.dumps({name: pause}))
    assert has_ticket() == (change == "new keys")
    is_tried_again = change in ("time has passed", "no folder")
    assert requests_of(own_realm, "PREAUTH_FAILED") == 1 + is_tried_again
    assert path.exists() == (change not in ("new keys", "no folder"))
    if change == "time has passed":
        assert json.loads(path.read_text())[name]["rejections"] == 2
