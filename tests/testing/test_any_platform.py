"""What each platform does in its own way. It needs no conftest.py, so that it also runs under Wine."""

import os
import re
import socket
import struct
import subprocess
import sys
from pathlib import Path

import pytest
from confluent_kafka import Producer

from barnabas.net.local_client import socket_path
from barnabas.system.file_calls import literal
from barnabas.testing import KafkaBroker, KafkaCluster
from harness.waiting import poll

TIMEOUT_S = 120
PIPES = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}

OWNER = """
import sys
from barnabas.testing import KafkaCluster

with KafkaCluster(brokers=2) as cluster:
    cluster.brokers[0].pause()
    print(f"bootstrap.servers={cluster.bootstrap_servers}", flush=True)
    sys.stdin.read()
"""

USERS_TESTS = """
import pytest
from confluent_kafka import Producer

@pytest.mark.barnabas(topics=["t"])
def test_retry(kafka_broker):
    producer = Producer({"bootstrap.servers": kafka_broker.bootstrap_servers, "enable.idempotence": True})
    producer.produce("t", b"once")
    assert producer.flush(60) == 0
    assert [record.value for record in kafka_broker.records("t")] == [b"once"]

@pytest.mark.barnabas(topics=["t"])
def test_unsafe_retry(kafka_broker):
    producer = Producer({"bootstrap.servers": kafka_broker.bootstrap_servers})
    producer.produce("t", b"once")
    assert producer.flush(60) == 0
    assert [record.value for record in kafka_broker.records("t")] == [b"once"]
"""


def send(kafka, *values):
    producer, errors = (
        Producer({"bootstrap.servers": kafka.bootstrap_servers, "enable.idempotence": True}),
        [],
    )
    for value in values:
        producer.produce("t", value, on_delivery=lambda error, _: errors.append(error))
    producer.flush(TIMEOUT_S)
    assert errors == [None] * len(values)


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def kill_and_wait_for_its_brokers(owner):
    line = next(line for line in owner.stdout if "bootstrap.servers=" in line)
    ports = [int(port) for port in re.findall(r":(\d+)", line)]
    assert list(map(is_listening, ports)) == [True, True]
    owner.kill()
    poll(lambda: list(filter(is_listening, ports)), [].__eq__, "the brokers to exit", TIMEOUT_S)


def test_brokers_die_with_the_process_that_started_them_even_if_paused():
    with subprocess.Popen([sys.executable, "-c", OWNER], **PIPES) as owner:
        kill_and_wait_for_its_brokers(owner)


@pytest.mark.extended
def test_the_brokers_of_cluster_up_die_with_it(tmp_path):
    command = ["cluster", "up", "--controller=embedded", "--brokers=2", "--port=0", f"--data-dir={tmp_path}"]
    with subprocess.Popen([sys.executable, "-m", "barnabas", *command], **PIPES) as launcher:
        kill_and_wait_for_its_brokers(launcher)


@pytest.mark.extended
def test_the_pytest_fixture_injects_a_fault_and_reports_the_test_that_it_breaks(tmp_path):
    (tmp_path / "test_user.py").write_text(USERS_TESTS)
    command = [sys.executable, "-m", "pytest", "--kafka-fault=drop_response:Produce"]
    done = subprocess.run(command, cwd=tmp_path, **PIPES, timeout=TIMEOUT_S, check=False)
    assert "FAILED test_user.py::test_unsafe_retry" in done.stdout, done.stdout
    assert "1 failed, 1 passed" in done.stdout


@pytest.mark.extended
def test_a_cluster_keeps_its_records_through_a_pause_a_kill_and_a_restart():
    with KafkaCluster(brokers=3, topics=["t"]) as cluster:
        send(cluster, b"1")
        cluster.brokers[0].pause()
        cluster.brokers[0].pause()
        cluster.brokers[0].resume()
        cluster.brokers[1].kill()
        send(cluster, b"2")
        cluster.brokers[1].restart()
        cluster.brokers[2].restart()
        send(cluster, b"3")
        assert [record.value for record in cluster.records("t")] == [b"1", b"2", b"3"]


def test_no_other_socket_can_take_a_listening_port():
    with KafkaBroker() as kafka, socket.socket() as thief:
        thief.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        with pytest.raises(OSError):
            thief.bind(("127.0.0.1", kafka.brokers[0].port))


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("topic", ["con.x", "NUL", "x" * 249], ids=lambda name: name[:8])
def test_a_topic_of_any_name_is_stored_and_deleted(topic):
    with KafkaBroker(topics=[topic], config={"log.segment.delete.delay.ms": 0}) as kafka:
        kafka.produce(topic, b"kept")
        kafka.restart()
        assert [record.value for record in kafka.records(topic)] == [b"kept"]
        kafka.delete_topic(topic)
        folder = kafka.brokers[0].data_dir
        poll(
            lambda: [name for name in os.listdir(folder) if topic[:3] in name[:3]], [].__eq__, "deletion", 60
        )


@pytest.mark.extended
def test_doctor_repairs_a_topic_of_any_name_and_refuses_a_backup_that_a_broker_would_delete(tmp_path):
    def doctor(*arguments):
        command = [sys.executable, "-m", "barnabas", "doctor", str(node.data_dir), "--repair=truncate"]
        return subprocess.run([*command, *arguments], **PIPES, timeout=TIMEOUT_S, check=False)

    with KafkaBroker(topics=["con.x"]) as kafka:
        for value in (b"kept", b"corrupt"):
            kafka.produce("con.x", value)
        (node := kafka.brokers[0]).stop()
        segment = Path(literal(f"{node.data_dir}/con.x-0/{0:020}.log"))
        segment.write_bytes(segment.read_bytes().replace(b"corrupt", b"CORRUPT"))
        assert "the backup would be inside" in doctor(f"--backup-to={node.data_dir}").stdout
        done = doctor(f"--backup-to={tmp_path}")
        assert done.returncode == 0, done.stdout
        (backup,) = Path(literal(str(tmp_path))).rglob("*.log")
        assert b"CORRUPT" in backup.read_bytes()
        node.restart()
        assert [record.value for record in kafka.records("con.x")] == [b"kept"]


@pytest.mark.skipif(hasattr(socket, "AF_UNIX"), reason="the socket's mode protects it")
def test_the_admin_port_responds_only_to_a_request_with_the_secret():
    with KafkaBroker() as kafka:
        port, secret = Path(socket_path(kafka.brokers[0].data_dir)).read_bytes().split()
        responses = []
        for presented in (secret, b"", secret[:-1] + b"?"):
            request = presented + b'{"command": "health", "arguments": {}}'
            with socket.create_connection(("127.0.0.1", int(port)), TIMEOUT_S) as connection:
                connection.sendall(struct.pack(">i", len(request)) + request)
                responses.append(bool(connection.recv(1)))
        assert responses == [True, False, False]
