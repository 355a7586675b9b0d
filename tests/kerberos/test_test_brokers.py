"""`kerberos=True` gives a test a realm, and clients that can log in."""

import os
import re
import signal
import socket
import subprocess
import sys
from contextlib import ExitStack, closing
from pathlib import Path
from unittest import mock

import psutil
import pytest
from click.testing import CliRunner
from kafka import KafkaAdminClient, KafkaProducer

from barnabas.cli.root import root
from barnabas.net.listener import _has_ipv6
from barnabas.testing import KafkaBroker, KafkaCluster, StartupError
from barnabas.testing.realm import SHARED_REALM
from harness.waiting import wait_until


def topics(login):
    with closing(KafkaAdminClient(**login.kafka_python_config)) as admin:
        return sorted(admin.list_topics())


@pytest.mark.interop
def test_two_brokers_share_a_realm_that_ends_with_the_last_and_restores_the_environment(prefix):
    before = dict(os.environ)
    with KafkaBroker(kerberos=True, topics=["first"]) as first:
        with KafkaCluster(2, kerberos=True, mutual_tls=True, topics={"second": 2}) as second:
            kdc = SHARED_REALM._realm.kdc.pid
            assert (topics(first), topics(second)) == (["first"], ["second"])
            with closing(KafkaProducer(**second.kafka_python_config)) as producer:
                for partition in range(2):
                    producer.send("second", b"v", partition=partition).get(30)
        first.restart()
        assert topics(first) == ["first"]
        assert {one.laddr.ip for one in psutil.Process(kdc).net_connections()} == {"127.0.0.1"}
    assert (psutil.pid_exists(kdc), dict(os.environ)) == (False, before)
    with KafkaBroker(kerberos=True, topics=["third"]) as third:
        assert topics(third) == ["third"]


@pytest.mark.interop
def test_any_user_gets_a_keytab_and_no_client_silently_logs_in_as_another(prefix):
    users = {"alice": {"acls": [{"operations": ["describe"], "topic": "hers"}]}}
    with KafkaBroker(kerberos=True, users=users, topics=["hers", "other"]) as kafka:
        assert topics(kafka) == ["hers", "other"]
        for user, visible in (("alice", ["hers"]), ("stranger/host", [])):
            login = kafka.login(user)
            assert Path(login.kerberos.keytab).stat().st_size
            with pytest.raises(RuntimeError, match=f"would not log in as {user}"):
                topics(login)
            with mock.patch.dict(os.environ, login.kerberos.environment):
                assert topics(login) == visible
        kafka.reset()
        with pytest.raises(ValueError, match="cannot be a Kerberos user"):
            kafka.login("-x y")


def kcat(kafka, *more):
    settings = (f"-X{key}={value}" for key, value in kafka.confluent_config.items())
    return ["kcat", *settings, *more, "-L"]


@pytest.mark.interop
@pytest.mark.skipif(not _has_ipv6(), reason="this machine has no IPv6")
def test_localhost_is_served_on_both_of_its_addresses_and_counted_once(prefix):
    with KafkaCluster(2, kerberos=True, security="SASL_SSL", topics=["orders"]) as kafka:
        kafka.brokers[0].restart()
        for node in kafka.brokers:
            sockets = psutil.Process(node._process.pid).net_connections()
            assert {one.laddr.ip for one in sockets if one.status == "LISTEN"} == {"127.0.0.1", "::1"}
            for port in (node.port, node._service_port):
                socket.create_connection(("::1", port)).close()
        assert len({str(one) for one in kafka.brokers[0]._samples()}) == len(kafka.brokers[0].metrics())


@pytest.mark.interop
@pytest.mark.skipif(not _has_ipv6() or os.geteuid() != 0, reason="it needs IPv6 and a mount namespace")
def test_kcat_logs_in_each_time_if_localhost_has_an_ipv6_address(prefix, tmp_path):
    (tmp_path / "hosts").write_text("::1 localhost\n127.0.0.1 localhost\n")
    with KafkaBroker(kerberos=True, topics=["orders"]) as kafka:
        script = f'mount --bind {tmp_path}/hosts /etc/hosts && for n in $(seq 20); do "$@" || exit; done'
        line = ["unshare", "--mount", "sh", "-c", script, "sh", *kcat(kafka)]
        done = subprocess.run(line, text=True, capture_output=True, check=False)
        if done.stderr.startswith(("unshare:", "mount:")):
            pytest.skip(done.stderr)
        assert (done.stdout.count('topic "orders"'), done.stderr) == (20, "")


@pytest.mark.interop
@pytest.mark.parametrize("is_shared", [False, True])
def test_a_client_that_runs_kinit_for_another_user_does_not_change_the_next_tests_user(prefix, is_shared):
    with ExitStack() as first_test:
        kafka = first_test.enter_context(KafkaBroker(kerberos=True))
        alice = kafka.login("alice").kerberos
        as_alice = [f"-Xsasl.kerberos.keytab={alice.keytab}", f"-Xsasl.kerberos.principal={alice.principal}"]
        subprocess.run(
            kcat(kafka, *as_alice, "-Xsasl.kerberos.min.time.before.relogin=60000"),
            env=os.environ | {"PATH": f"{prefix / 'bin'}{os.pathsep}{os.environ['PATH']}"},
            capture_output=True,
            check=True,
        )
        assert "Logins:\n  'rdkafka' as User:alice\n" in kafka.report()
        KafkaBroker(kerberos=True).start().close()  # another broker's end changes nothing for this test
        topics(kafka)
        assert "User:test" not in kafka.report()
        if is_shared:
            kafka.clear_report()
        else:
            first_test.close()
            kafka = first_test.enter_context(KafkaBroker(kerberos=True))
        topics(kafka)
        assert re.findall("as (User:.*)", kafka.report()) == ["User:test"]


@pytest.mark.interop
def test_the_help_of_run_names_each_variable_that_a_login_adds(prefix):
    words = set(re.findall(r"\w+", CliRunner().invoke(root, ["run", "--help"]).output))
    for option in ("kerberos", "oauth"):
        with KafkaBroker(**{option: True}) as kafka:
            assert kafka.hooks.variables().keys() - words == set()


@pytest.mark.interop
def test_run_gives_its_command_a_login(prefix):
    kcat = "-b $KAFKA_BOOTSTRAP_SERVERS -X security.protocol=SASL_PLAINTEXT"
    kcat += " -X sasl.kerberos.min.time.before.relogin=0"
    script = f"echo tea | {sys.executable} -m barnabas produce t -q && kcat {kcat} -C -t t -e -q"
    line = [sys.executable, "-m", "barnabas", "run", "--kerberos", "--topic", "t", "--", "sh", "-c", script]
    assert subprocess.check_output(line, text=True) == "tea\n"


@pytest.mark.interop
def test_the_kdc_ends_with_a_killed_test(prefix):
    program = """if True:
        from barnabas.testing import KafkaBroker, realm
        KafkaBroker(kerberos=True).start()
        print(realm.SHARED_REALM._realm.kdc.pid, flush=True)
        input()"""
    with subprocess.Popen(
        [sys.executable, "-c", program], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as test:
        kdc = int(test.stdout.readline())
        test.send_signal(signal.SIGKILL)
    wait_until(lambda: not psutil.pid_exists(kdc), "the KDC's end")


def test_without_a_kdc_the_error_says_how_to_get_one(monkeypatch):
    monkeypatch.setattr("barnabas.testing.realm._PROGRAMS", ("no-such-kdc",))
    monkeypatch.setattr(SHARED_REALM, "_realm", None)
    with pytest.raises(StartupError, match="Install krb5 from conda-forge"):
        KafkaBroker(kerberos=True).start()


@pytest.mark.parametrize("more", [{"security": "SSL"}, {"sasl_mechanism": "PLAIN"}, {"console": True}])
def test_an_option_that_cannot_work_with_kerberos_is_refused(more):
    with pytest.raises(ValueError, match="kerberos"):
        KafkaBroker(kerberos=True, **more)
