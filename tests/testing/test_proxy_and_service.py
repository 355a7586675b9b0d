"""The proxy and the declared service, outside an exploration."""

import json
import random
import socket
import socketserver
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from barnabas.client import groups
from barnabas.exploration.observing.history import History
from barnabas.exploration.running.trial import Trial
from barnabas.testing import KafkaBroker, StartupError
from barnabas.testing.events import Event
from barnabas.testing.processes import wait_while
from barnabas.testing.proxy import split_address
from tests.support.user_commands import run, run_pytest


@pytest.fixture
def echo():
    """A server that returns what it gets, and lists that in `received`."""

    class Echo(socketserver.BaseRequestHandler):
        def handle(self):
            while data := self.request.recv(65_536):
                server.received.append(data)
                self.request.sendall(data)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Echo) as server:
        server.daemon_threads, server.received = True, []
        server.address = f"127.0.0.1:{server.server_address[1]}"
        threading.Thread(target=server.serve_forever, args=[0.02]).start()
        yield server
        server.shutdown()


@pytest.fixture
def broker():
    with KafkaBroker(topics=["orders"]) as kafka:
        yield kafka


def connect(address):
    return socket.create_connection(split_address(address)[1:3], 30)


def call(address, request):
    with connect(address) as connection:
        try:
            connection.sendall(request)
            return connection.recv(100)
        except ConnectionError:
            return b""


@pytest.mark.parametrize(
    ("address", "parts"),
    [
        ("localhost:5432", ("", "localhost", 5432, "")),
        (
            "postgresql+psycopg://a:p@s@[::1]/db?x=y@z",
            ("postgresql+psycopg://a:p@s@", "::1", 5432, "/db?x=y@z"),
        ),
        ("jdbc:postgresql://localhost:1/db", ("jdbc:postgresql://", "localhost", 1, "/db")),
        ("jdbc:x://localhost:1;password=p@s", ("jdbc:x://", "localhost", 1, ";password=p@s")),
        ("http://localhost", ("http://", "localhost", 80, "")),
    ],
)
def test_only_the_host_and_port_of_an_address_change(address, parts):
    assert split_address(address) == parts


@pytest.mark.parametrize(
    "address",
    ["", "a", "a:0", "a:70000", "x://u:secret@a", "redis://a:1,b:2", "host=a port=1", "redis://u:1/secret@a"],
)
def test_an_address_without_one_host_and_port_is_refused_without_its_password(address):
    with pytest.raises(ValueError, match="the address") as raised:
        split_address(address)
    assert "secret" not in str(raised.value)


def test_any_text_is_refused_or_split_without_losing_a_part():
    chance, accepted = random.Random(1), 0
    for _ in range(20_000):
        text = "".join(chance.choices(["a", "http://", ":", "@", "/", "80", "[", "]", "\n", "٣"], k=4))
        try:
            before, host, port, after = split_address(text)
        except ValueError:
            continue
        accepted += 1
        assert (text.startswith(before), text.endswith(after), host in text, port > 0) == (True,) * 4
    assert accepted


@pytest.mark.extended
def test_a_proxy_forwards_every_byte_and_the_end_of_a_request(broker, echo):
    data = random.Random(1).randbytes(5_000_000)
    with connect(broker.proxy(echo.address)) as connection, ThreadPoolExecutor() as pool:
        response = pool.submit(connection.makefile("rb").read)
        connection.sendall(data)
        connection.shutdown(socket.SHUT_WR)
        assert response.result() == data


@pytest.mark.extended
def test_a_failed_call_never_arrives_and_one_without_a_response_does(broker, echo):
    address, other = broker.proxy(echo.address, "db"), broker.proxy(echo.address)
    failure = broker.faults.fail_call(target="db", after=1)
    assert [call(other, b"0"), *(call(address, one) for one in (b"1", b"2", b"3"))] == [b"0", b"1", b"", b"3"]
    broker.faults.drop_call_response()
    assert [call(address, b"4"), call(address, b"5")] == [b"", b"5"]
    assert (b"".join(echo.received), failure.hits) == (b"01345", 1)


@pytest.mark.extended
def test_an_outage_and_a_hold_last_until_their_time_or_their_rule_ends(broker, echo):
    address = broker.proxy(echo.address)
    with broker.faults.fail_calls(1000):
        assert [call(address, b"1"), call(address, b"2")] == [b"", b""]
    with ThreadPoolExecutor() as pool:
        hold = broker.faults.hold_calls(1000)
        held = pool.submit(call, address, b"3")
        wait_while(lambda: not hold.hits)
        assert echo.received == []
        broker.faults.clear()
        assert held.result() == b"3"
    broker.faults.fail_calls(0.1)
    assert call(address, b"4") == b""
    wait_while(lambda: call(address, b"5") != b"5")


@pytest.mark.extended
def test_a_proxy_outlasts_a_broker_crash_and_ends_with_the_broker(broker, echo):
    with connect(broker.proxy(echo.address)) as connection:
        broker.kill()
        connection.sendall(b"1")
        assert connection.recv(9) == b"1"
        broker.close()
        assert connection.recv(9) == b""


def test_a_history_has_no_payload(broker, echo, tmp_path):
    trial = Trial("", broker, None, tmp_path / "history")
    call(broker.proxy(echo.address, "db"), b"a secret")
    trial.finish()
    text = (tmp_path / "history").read_text()
    (event,) = (json.loads(line) for line in text.splitlines() if "target" in line)
    assert (event["kind"], event["target"], event["size_bytes"]) == ("called", "db", 8)
    assert "secret" not in text


def test_health_checks_and_logins_are_background_and_a_commit_after_a_write_is_not(broker, echo, tmp_path):
    def converse(*requests):
        with connect(address) as connection:
            for request in requests:
                connection.sendall(request)
                connection.recv(100)

    trial, address = Trial("", broker, None, tmp_path / "history"), broker.proxy(echo.address)
    converse(b"hello", b"nonce 1", b"SELECT 1", b"COMMIT")
    broker.hooks.note(Event(kind="delivered"))
    converse(b"hello", b"nonce 2", b"INSERT ann", b"COMMIT", b"SELECT 1", b"COMMIT")
    trial.finish()
    calls = History.parse((tmp_path / "history").read_text()).of("called")
    assert [call.sequence for call in calls[4:]] == [0, 0, 1, 2, 0, 0]


CONSUMER = """
import os
from confluent_kafka import Consumer
config = {key[6:].lower().replace("_", "."): text for key, text in os.environ.items() if key[:6] == "KAFKA_"}
consumer = Consumer(config | {"group.id": "g", "auto.offset.reset": "earliest", "group.protocol": %r})
consumer.subscribe(["orders"])
while True:
    print("got", consumer.poll().value(), os.environ["OWN"] == config["bootstrap.servers"], flush=True)
"""


@pytest.mark.extended
@pytest.mark.parametrize(("protocol", "security"), [("classic", "SASL_SSL"), ("consumer", "PLAINTEXT")])
def test_a_killed_service_is_evicted_at_once_and_can_be_restarted(protocol, security):
    with KafkaBroker(topics={"orders": {"records": ["a"]}}, security=security) as kafka:
        service = kafka.service([sys.executable, "-c", CONSUMER % protocol], {"OWN": kafka.bootstrap_servers})
        wait_while(lambda: "got b'a' True" not in service.output and f"it printed {service.output}")
        service.kill()
        with kafka._internal.connect() as client:
            assert (service.is_running, len(groups.describe_group(client, "g").members)) == (False, 0)
        service.restart()
        kafka.produce("orders", "b")
        wait_while(lambda: "got b'b'" not in service.output)
        assert "got b'b'" in kafka.report()
    assert not service.is_running


def test_a_service_behind_a_shell_gets_its_time_to_stop(broker, tmp_path):
    (tmp_path / "service.py").write_text(
        "import signal, sys, time\n"
        "signal.signal(signal.SIGTERM, lambda *_: (time.sleep(0.3), print('drained'), sys.exit()))\n"
        "print('ready', flush=True)\n"
        "time.sleep(100)"
    )
    service = broker.service(["sh", "-c", f"'{sys.executable}' service.py; true"], cwd=tmp_path)
    wait_while(lambda: "ready" not in service.output)
    service.stop()
    assert "drained" in service.output


def test_a_service_is_started_again_only_while_exploring(broker, tmp_path):
    service = broker.service(["sh", "-c", "echo up; exit 3"])
    service._supervisor.join()
    assert service.output == "up\n[the service exited with code 3]\n"
    trial = Trial("", broker, None, tmp_path / "history")
    service.restart()
    wait_while(lambda: service.output.count("up") < 4)
    trial.finish()


def test_mistakes_are_refused(broker):
    with pytest.raises(StartupError, match="cannot run the service"):
        broker.service(["no-such-program"])
    with pytest.raises(TypeError, match="command must be a list"):
        broker.service("python service.py")
    with pytest.raises(ValueError, match="takes no topic"):
        broker.faults.fail_call(topic="a")
    with pytest.raises(ValueError, match="not a fault of one broker"):
        broker.brokers[0].faults.fail_call()


@pytest.mark.extended
def test_run_gives_the_proxy_to_the_service_alone_and_shows_its_output_after_a_failure(echo, tmp_path):
    options = ["--proxy", "DB", "--service", "sh -c 'echo service $DB; touch up; sleep 100'"]
    test = ["sh", "-c", "until [ -e up ]; do sleep 0.1; done; echo test $DB; exit 3"]
    barnabas = [sys.executable, "-m", "barnabas", "run"]
    done = run(*barnabas, *options, *test, cwd=tmp_path, DB=echo.address)
    assert (done.returncode, done.stdout.count(echo.address)) == (3, 1), done.stdout
    assert (f"test {echo.address}" in done.stdout, "  service 127.0.0.1:" in done.stdout) == (True, True)
    assert "DB is not set" in run(*barnabas, *options, *test, cwd=tmp_path).stdout


SCOPES = """
import pytest

@pytest.fixture(scope="session")
def app(kafka_session_broker):
    return kafka_session_broker.service(["sleep", "100"])

@pytest.fixture
def other(kafka_session_broker):
    pass

def test_first(other, request, kafka_session_broker):
    request.getfixturevalue("app").own = kafka_session_broker.service(["sleep", "100"])

def test_second(app):
    assert (app.is_running, app.own.is_running) == (True, False)
"""


@pytest.mark.extended
def test_a_service_ends_with_the_test_or_fixture_that_started_it(tmp_path):
    (tmp_path / "test_it.py").write_text(SCOPES)
    done = run_pytest(tmp_path)
    assert "2 passed" in done.stdout, done.stdout


def test_the_listener_for_services_has_one_brokers_own_settings():
    jaas = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_a="b";'
    own = {"sasl.enabled.mechanisms": "PLAIN", "listener.name.sasl_plaintext.plain.sasl.jaas.config": jaas}
    with KafkaBroker(
        security="SASL_PLAINTEXT", sasl_mechanism="SCRAM-SHA-256", broker_config={1: own}
    ) as kafka:
        assert kafka.brokers[0].is_running
