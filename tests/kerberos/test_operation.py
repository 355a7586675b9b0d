"""Startup, a frozen KDC, and a cluster of Barnabas and Apache Kafka that replicates over Kerberos."""

import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import closing
from pathlib import Path

import pytest

from barnabas.client.connection import Connection
from barnabas.client.errors import LoginError
from barnabas.protocol import messages as m
from barnabas.security.client_config import ClientSecurity
from barnabas.security.kerberos_config import kerberos_client
from harness import kerberos
from harness.broker import BarnabasBroker
from harness.cluster import BARNABAS, KAFKA, Cluster, eventually
from harness.wire import Wire

pytestmark = [pytest.mark.interop, pytest.mark.timeout(900)]
MODULE_KEY = "listener.name.sasl_plaintext.gssapi.sasl.jaas.config"


@pytest.mark.parametrize(
    ("change", "variables", "reason"),
    [
        (("kafka/localhost@", "kafka/elsewhere@"), {}, "No key table entry found for kafka/elsewhere"),
        ((".keytab", ".absent"), {}, "cannot use the key of kafka/localhost"),
        (("useKeyTab=true", ""), {}, "needs useKeyTab=true"),
        (("", ""), {"KRB5RCACHEDIR": "/proc"}, "cannot write its replay cache in /proc"),
        (("", ""), {"KAFKA_OPTS": "-Djava.security.krb5.conf=/absent"}, "cannot read /absent"),
        (("", ""), {"PYTHONPATH": ""}, "needs the kerberos extra"),
    ],
)
def test_startup_stops_with_the_reason(realm, tmp_path, monkeypatch, change, variables, reason):
    settings = kerberos.listener_settings(realm, "SASL_PLAINTEXT") | {
        "listeners": "SASL_PLAINTEXT://127.0.0.1:0"
    }
    settings[MODULE_KEY] = settings[MODULE_KEY].replace(*change)
    for name, text in variables.items():
        monkeypatch.setenv(name, text)
    overrides = [f"--override={key}={text}" for key, text in settings.items()]
    line = [sys.executable, "-m", "barnabas", "serve", "--data-dir", tmp_path / "data", *overrides]
    done = subprocess.run(line, capture_output=True, text=True, timeout=60, check=False)
    assert (done.returncode, reason in done.stderr, "Traceback" in done.stderr) == (1, True, False), (
        done.stderr
    )


def log_in(port, credentials):
    security = ClientSecurity(credentials=credentials)
    with closing(
        Connection("localhost", port, client_id="t", software_version="1", security=security)
    ) as one:
        return one.request(3, m.MetadataRequest(topics=[])).cluster_id


def test_a_frozen_kdc_holds_one_thread_of_a_client_and_nothing_of_the_broker(realm, tmp_path):
    broker = BarnabasBroker(tmp_path, overrides=kerberos.listener_settings(realm, "SASL_PLAINTEXT"))
    broker._overrides["listeners"] = f"SASL_PLAINTEXT://{broker.bootstrap}"
    with_ticket, without = (kerberos.credentials(realm, user) for user in ("alice", "bob"))
    with ThreadPoolExecutor(3) as threads, broker:
        cluster_id = log_in(broker.port, with_ticket)
        realm.kdc.set_paused(True)
        try:
            broker.restart()
            attempts = as_completed([threads.submit(log_in, broker.port, without) for _ in range(3)])
            for _ in range(2):
                with pytest.raises(LoginError, match="the KDC has not answered in time"):
                    next(attempts).result()
            assert log_in(broker.port, with_ticket) == cluster_id
        finally:
            realm.kdc.set_paused(False)
        assert next(attempts).result() == cluster_id


@pytest.mark.parametrize(
    "options",
    [
        {"useKeyTab": "true", "keyTab": "FILE:{keytab}"},
        {"useKeyTab": "true", "useTicketCache": "true", "ticketCache": "{cache}"},
        {"useKeyTab": "true", "useTicketCache": "true", "ticketCache": "{cache}", "keyTab": "/absent"},
    ],
)
def test_a_login_module_that_java_accepts_gets_a_ticket(realm, tmp_path, options):
    login, cache = realm.login("alice"), f"FILE:{tmp_path}/cache"
    realm.login(kerberos.BROKER)
    from gssapi import Credentials

    Credentials(usage="initiate", store={"client_keytab": login.keytab, "ccache": cache})
    options = {name: text.format(keytab=login.keytab, cache=cache) for name, text in options.items()}
    client = kerberos_client(lambda _: None, options | {"principal": login.principal}, None)
    assert next(client.exchange("localhost"))()[1].token


def over_kerberos(cluster, realm):
    shared = kerberos.listener_settings(realm, "PEERS", "CONTROLLER") | {
        "listener.security.protocol.map": "PEERS:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT,"
        "PLAINTEXT:PLAINTEXT",
        "controller.quorum.voters": cluster._shared["controller.quorum.voters"].replace(
            "127.0.0.1", "localhost"
        ),
        "connections.max.reauth.ms": "3000",
        "sasl.kerberos.min.time.before.relogin": "1000",
    }
    for node in cluster.controllers:
        node.properties |= shared | {"advertised.listeners": f"CONTROLLER://localhost:{node.port}"}
    for node in cluster.brokers.values():
        listeners = f"PLAINTEXT://{node.bootstrap},PEERS://localhost:{cluster.reserve_port()}"
        node.properties |= shared | {"listeners": listeners, "inter.broker.listener.name": "PEERS"}


@pytest.mark.slow
@pytest.mark.java
def test_a_mixed_cluster_replicates_through_a_keytab_rotation_and_an_expired_ticket(realm, tmp_path):
    lifetime_s, keytab = 30, Path(realm.login(kerberos.BROKER).keytab)
    realm.administer("modprinc", "-maxlife", f"{lifetime_s}s", kerberos.BROKER)
    cluster = Cluster(tmp_path, [BARNABAS, KAFKA, BARNABAS], [KAFKA])
    over_kerberos(cluster, realm)

    def replicate_for(duration_s):
        until_s = time.monotonic() + duration_s
        while time.monotonic() < until_s:
            for partition in range(3):
                with Wire(cluster.leader("t", partition).port, 60) as wire:
                    eventually(lambda: wire.produce_values("t", [b"v"], partition) == 0, "acks=all")  # noqa: B023
            time.sleep(0.5)
        cluster.wait_in_sync("t")

    with cluster:
        cluster.create_topic("t", [(1, 2, 3), (2, 3, 1), (3, 1, 2)], min_insync_replicas="3")
        replicate_for(1)
        realm.administer("ktadd", "-k", str(keytab), kerberos.BROKER)
        replicate_for(lifetime_s + 5)
        realm.administer("ktremove", "-k", str(keytab), kerberos.BROKER, "old")
        replicate_for(8)
        for partition in range(3):
            eventually(
                lambda at=partition: len({node.log_bytes("t", at) for node in cluster.live}) == 1,
                "equal logs",
            )
        assert not any("Traceback" in node.log_tail() for node in cluster.live)
