"""`barnabas test-server`, through its standard input and output."""

import base64
import inspect
import io
import json
import os
import queue
import random
import re
import socket
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from pathlib import Path

import pytest
from confluent_kafka import Producer

from barnabas.exploration.planning.fault import APPLICATION_KINDS, INPUT_KINDS
from barnabas.testing import Faults, KafkaBroker, KafkaCluster, Node, Rule, Service, json_rpc
from barnabas.testing.control import Control, error_type
from barnabas.testing.identity_provider import IdentityProvider
from barnabas.testing.outcome.remote_observer import RemoteObserver
from barnabas.testing.schemas import Schemas

COMMAND = [sys.executable, "-m", "barnabas", "test-server"]
REFERENCE = Path(__file__).parents[2] / "docs/reference/test-server.md"


class Server:
    def __init__(self, **options):
        self.process = subprocess.Popen(COMMAND, stdin=subprocess.PIPE, stdout=subprocess.PIPE, **options)
        self.ids, self.responses = count(1), {}

    def send(self, method, **params):
        request = {"jsonrpc": "2.0", "id": next(self.ids), "method": method, "params": params}
        self.process.stdin.write(json.dumps(request).encode() + b"\n")
        self.process.stdin.flush()
        return request["id"]

    def receive(self, request_id):
        while request_id not in self.responses:
            response = json.loads(self.process.stdout.readline())
            self.responses[response["id"]] = response
        return self.responses.pop(request_id)

    def call(self, method, **params):
        response = self.receive(self.send(method, **params))
        assert "error" not in response, (method, response)
        return response["result"]


@pytest.fixture(scope="module")
def server():
    started = Server()
    with started.process:
        yield started
    assert started.process.returncode == 0


@pytest.fixture(scope="module")
def pair(server):
    return server.call("start", brokers=2, topics=["a"])["broker"]


def data(value):
    return {"$base64": base64.b64encode(value).decode()}


@pytest.mark.extended
def test_every_public_member_of_the_python_api_works_and_is_documented(server):
    def call(method, **params):
        called.add(method)
        return server.call(method, broker=started["broker"], **params)

    called = {"start"}
    options = {"console": True, "schema_registry": True, "container_listener": "localhost"}
    started = server.call("start", brokers=1, users={"ann": "secret"}, **options)
    assert started["warnings"] == ["the container listener is open to the network"]
    for name in started.keys() - {"broker", "warnings"}:
        assert call(name) == started[name]
    assert {name: call(name) for name in ("node_id", "port", "data_dir", "log_dirs")} == started["brokers"][0]
    assert call("login", user="ann")["confluent_config"]["sasl.password"] == "secret"

    call("create_topic", name="a", partitions=2, config={"retention.ms": -1})
    call("produce", topic="a", values=["é", data(b"\xff"), None], headers={"h": "v"}, partition=1)
    records = call("wait_for_records", topic="a", count=3)
    assert [one["value"] for one in records] == [data("é".encode()), data(b"\xff"), None]
    assert (records[2]["offset"], records[2]["headers"]) == (2, [["h", data(b"v")]])
    assert call("records", topic="a") == records
    assert call("leader", topic="a", partition=1) == started["brokers"][0]
    call("wait_until_in_sync")
    call("wait_for_cleanup")
    call("create_topic", name="empty")
    producer = Producer(started["confluent_config"])
    late = server.receive(
        server.send("wait_until_consumed", broker=started["broker"], group="g", topics=["a"], timeout=0)
    )
    assert late["error"]["data"] == {"type": "TimeoutError"}
    late = server.receive(server.send("wait_until_reading", broker=started["broker"], group="g", timeout=0))
    assert late["error"]["data"] == {"type": "TimeoutError"}
    called.update(["wait_until_consumed", "wait_until_reading"])

    assert call("schemas.register", subject="s-value", schema={"type": "string"}) == 1
    call("schemas.produce", topic="s", values=["x"], key="k")
    assert call("schemas.values", topic="s") == ["x"]
    assert call("schemas.decode", data=call("schemas.encode", subject="s-value", value="y")) == "y"

    lost = call("faults.drop_response", api="Produce", times=1, node_id=1)
    producer.produce("empty", "x")
    assert (producer.flush(60), call("rule.hits", **lost)) == (0, 1)
    del producer
    call("rule.remove", **lost)
    for name, params in {"delay": {"seconds": 1}, "throttle": {"seconds": 1}, "error": {"error": 6}}.items():
        call(f"faults.{name}", api="Fetch", **params)
    for name, params in {"drop_request": {"api": "EndTxn"}, "restart": {"api": "EndTxn"}}.items():
        call(f"faults.{name}", **params)
    call("faults.disk_full", topic="a")
    call("faults.rebalance", group="g")
    for name in (*APPLICATION_KINDS, *(f"add_{kind}" for kind in INPUT_KINDS)):
        call(f"faults.{name}", topic="unused", **({"input": "unread"} if name == "refuse_alone" else {}))
    assert (call("report").count("hit(s)"), call("committed_offsets", group="none")) == (19, {})
    check_the_methods_for_services(call)
    call("faults.clear")
    call("faults.advance_clock", seconds=1)
    call("clear_report")
    assert "Faults: none" in call("report")

    for down, up in (("kill", "restart"), ("pause", "resume"), ("stop", "recover")):
        assert (call(down), call("is_running"), call(up), call("is_running")) == (None, False, None, True)
    assert call("restart", config={"num.partitions": 2}) == {"warnings": []}
    (warning,) = call("restart", config={"num.io.threads": 2}, node_id=1)["warnings"]
    assert warning.startswith("num.io.threads has no effect")
    end = "kafka_log_log_logendoffset"
    assert (
        call("metric", name=end, labels={"topic": "a"})
        == call("metrics")[f'{end}{{partition="1",topic="a"}}']
    )
    assert "INFO" in call("log")
    call("delete_topic", name="empty")
    call("reset")
    assert call("records", topic="a", missing_ok=True) == []
    call("close")
    assert not os.path.exists(started["brokers"][0]["data_dir"])

    started = server.call("start", oauth=True)
    check_the_methods_for_oauth(call)
    check_covers_the_api_and_is_documented(called)


def check_the_methods_for_oauth(call):
    call("oauth.set_token_lifetime", lifetime=60)
    assert call("oauth.token", user="ann").count(".") == 2
    assert all(call(f"oauth.{name}") for name in ("token_url", "jwks_url", "issuer", "audience"))
    assert (call("oauth.stop"), call("oauth.start"), call("close")) == (None, None, None)


def check_the_methods_for_services(call):
    call("faults.redeliver", topic="unused")
    for name in ("hold_calls", "fail_calls", "fail_call", "drop_call_response"):
        call(f"faults.{name}", target=name)
    begun = call("begin_call", target="drop_call_response", request="INSERT")
    call("end_call", call=begun["call"])
    call("declare_service", groups=["g"])
    assert (begun["action"], call("settle"), call("is_explored")) == ("drop_response", None, False)
    assert call("proxy", address=f"http://localhost:{call('port')}/a").startswith("http://127.0.0.1:")
    assert (call("observe", name="file", source="shop.db"), call("is_down", target="other")) == (None, False)
    service = call("service", command=["sleep", "100"])
    for name in ("kill", "restart", "stop"):
        call(f"service.{name}", **service)
        assert (call("service.is_running", **service), call("service.output", **service)) == (
            name == "restart",
            "",
        )


def check_covers_the_api_and_is_documented(called):
    owners = {
        KafkaBroker: "",
        KafkaCluster: "",
        Node: "",
        Faults: "faults.",
        Service: "service.",
        Rule: "rule.",
        Schemas: "schemas.",
        IdentityProvider: "oauth.",
    }
    public = {
        prefix + name
        for kind, prefix in owners.items()
        for name, _ in inspect.getmembers(kind)
        if not name.startswith("_") and not name.endswith("_async")
    }
    assert public - called == {"schemas", "oauth", "aiokafka_config"}  # objects that JSON cannot hold
    assert called - set(re.findall(r"`([\w.]+)`", REFERENCE.read_text())) == set()


@pytest.mark.parametrize(
    ("method", "params", "code", "text"),
    [
        ("kil", {}, -32601, "did you mean kill?"),
        ("_client", {}, -32601, "unknown method"),
        ("faults._add", {}, -32601, "unknown method"),
        ("start", {"topic": "a"}, -32602, "unknown argument 'topic'"),
        ("start", {"brokers": "3"}, -32602, "brokers must be an integer"),
        ("start", {"broker_config": {"2": {}}}, -32602, "broker_config has the unknown node id '2'"),
        ("start", {"config": {"num.partition": 1}}, -32000, "is it num.partitions"),
        ("report", {"broker": 999}, -32602, "broker 999 is unknown"),
        ("report", {"broker": [1]}, -32602, "broker must be an integer"),
        ("report", {"node_id": 1}, -32602, "report takes no node_id"),
        ("close", {"now": True}, -32602, "unknown key 'now'"),
        ("kill", {}, -32602, "'node_id' is missing"),
        ("pause", {}, -32602, "in a cluster, call pause on a node"),
        ("start", {"controller_config": {"num.partitions": 2}}, -32602, "controller_config needs a cluster"),
        ("start", {"config": {"log.dirs": "a,b"}}, -32602, "use the log_dirs argument"),
        ("start", {"config": {"listeners": "PLAINTEXT://:9092"}}, -32602, "port for a fixed port"),
        ("start", {"log_dirs": 0}, -32602, "log_dirs must be from 1"),
        ("kill", {"node_id": 3}, -32602, "node_id 3 is unknown"),
        ("records", {}, -32602, "needs the argument 'topic'"),
        ("records", {"topic": "a", "timeout": 1}, -32602, "unknown key 'timeout'"),
        ("records", {"topic": "typo"}, -32000, "UNKNOWN_TOPIC_OR_PARTITION"),
        ("wait_for_records", {"topic": "a", "timeout": "1"}, -32602, "timeout must be"),
        ("produce", {"topic": "a", "values": "x"}, -32602, "values must be a list"),
        ("produce", {"topic": "a", "values": [1]}, -32602, "each of values must be"),
        ("produce", {"topic": "a", "values": ["x"], "key": "\ud800"}, -32602, "key has a lone surrogate"),
        ("produce", {"topic": "a", "key": {"$base64": "?"}}, -32602, "key has a $base64"),
        ("faults.delay", {"api": "Fetch"}, -32602, "needs the argument 'seconds'"),
        ("faults.drop_request", {"api": "Fetch", "time": 1}, -32602, "'time'"),
        ("faults.drop_request", {"api": "Fetch", "times": 0}, -32602, "times must be"),
        ("rule.hits", {"rule": 999}, -32602, "rule 999 is unknown"),
        ("schemas.values", {"topic": "a"}, -32000, "pass schema_registry"),
    ],
)
def test_an_invalid_argument_is_named_in_the_error(server, pair, method, params, code, text):
    error = server.receive(server.send(method, **({} if method == "start" else {"broker": pair}) | params))
    assert (error["error"]["code"], text in error["error"]["message"]) == (code, True), error


def test_the_log_of_a_cluster_has_every_node(server, pair):
    headings = re.findall(r"^--- (.*) ---\n.*INFO", server.call("log", broker=pair), re.MULTILINE)
    assert headings == ["broker 1", "broker 2", "controller 1000"]
    assert "--- " not in server.call("log", broker=pair, node_id=2)


@pytest.mark.extended
def test_a_pending_wait_for_records_blocks_no_other_call_and_survives_a_broker_restart(server, pair):
    one = server.call("start", topics=["a"])["broker"]
    waits = [server.send("wait_for_records", broker=one, topic="a", count=n, timeout=1000) for n in (1, 2)]
    server.call("kill", broker=one)
    assert server.call("records", broker=pair, topic="a") == []
    for restart in [server.send("restart", broker=one) for _ in range(2)]:
        assert "result" in server.receive(restart)
    server.call("produce", broker=one, topic="a", values=["x"])
    assert len(server.receive(waits[0])["result"]) == 1
    server.call("close", broker=one)
    assert "not started" in server.receive(waits[1])["error"]["message"]


@pytest.mark.extended
@pytest.mark.parametrize("end", ["input closes", "server is killed"])
def test_brokers_and_their_files_are_gone_after_standard_input_closes_or_the_server_is_killed(tmp_path, end):
    server = Server(env=os.environ | {"TMPDIR": str(tmp_path)}, stderr=subprocess.PIPE)
    paused, waited_on = (server.call("start") for _ in range(2))
    server.call("pause", broker=paused["broker"])
    server.send("wait_for_records", broker=waited_on["broker"], topic="a", timeout=1000)
    server.send("start", brokers=2)
    server.process.stdout.close()  # as when the caller is killed
    if end == "server is killed":
        server.process.kill()
    with server.process:
        server.process.stdin.close()
        assert server.process.stderr.read() == b""  # the helper holds it until it exits
    assert os.listdir(tmp_path) == []
    for started in (paused, waited_on):
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(("127.0.0.1", started["brokers"][0]["port"]))


@pytest.mark.extended
def test_a_non_blocking_socket_serves_as_input_and_output():
    ours, theirs = socket.socketpair()
    theirs.setblocking(False)
    with ours, theirs, subprocess.Popen(COMMAND, stdin=theirs, stdout=theirs), ours.makefile("rb") as lines:
        for size in (1, 2_000_000):
            ours.sendall(json.dumps({"id": "x" * size}).encode() + b"\n")
            assert len(json.loads(lines.readline())["id"]) == size
        ours.shutdown(socket.SHUT_WR)


def exchange(text, call=lambda method, params: params):
    responses = queue.SimpleQueue()
    server = json_rpc.JsonRpcServer(call, lambda line: responses.put(json.loads(line)), error_type)
    server.serve(io.BytesIO(text))
    return responses


@pytest.mark.parametrize(
    ("line", "code"),
    [
        (b"{", -32700),
        (b"\xff", -32700),
        (b"[" * 100_000, -32700),
        (b'{"jsonrpc": "2.0", "id": NaN, "method": "m"}', -32700),
        (b'{"jsonrpc": "2.0", "id": 1e999, "method": "m"}', -32600),
        (b'{"jsonrpc": "2.0", "id": true, "method": "m"}', -32600),
        (b'{"id": 1, "method": "m"}', -32600),
        (b"[]", -32600),
        (b"7", -32600),
        (b" " * 500_000 + b"{}", -32600),
        (b'{"jsonrpc": "2.0", "id": 1, "method": "m", "params": [1]}', -32602),
    ],
)
def test_a_malformed_line_gets_one_error_and_the_next_is_served(monkeypatch, line, code):
    monkeypatch.setattr(json_rpc, "LINE_BYTES_MAX", 200_000)
    responses = exchange(line + b'\n\r\n{"jsonrpc": "2.0", "id": "next", "method": "m"}')
    found = [responses.get(timeout=60) for _ in range(2)]
    assert {one.get("error", {}).get("code"): one["id"] == "next" for one in found} == {
        code: False,
        None: True,
    }


def test_a_json_rpc_batch_gets_one_response_that_omits_its_notifications():
    request = {"jsonrpc": "2.0", "method": "m", "params": {"a": 1}}
    batch = exchange(json.dumps([request, request | {"id": 1}, 5]).encode()).get(timeout=60)
    assert {one["id"]: one.get("result") for one in batch} == {1: {"a": 1}, None: None}


def test_a_call_above_the_limit_of_concurrent_calls_gets_an_error(monkeypatch):
    monkeypatch.setattr(json_rpc, "CALLS_MAX", 2)
    release = threading.Event()
    responses = exchange(b'{"jsonrpc": "2.0", "id": 1, "method": "m"}\n' * 3, lambda *_: release.wait())
    assert responses.get(timeout=60)["error"]["message"] == "2 calls are in progress"
    release.set()
    assert [responses.get(timeout=60)["result"] for _ in range(2)] == [True, True]


def test_a_corrupt_request_never_gets_an_internal_error():
    chance = random.Random(1)
    valid = (
        b'{"jsonrpc": "2.0", "id": 1, "method": "kill", "params": {"broker": 1, "key": {"$base64": "eA=="}}}'
    )
    parts = [b"null", b"true", b"[]", b"[1]", b"{}", b"-1", b"1e400", b'"', b'"\\ud800"', b"\xff", b""]
    tokens = re.findall(rb'"[^"]*"|.', valid)
    for _ in range(500):
        changed = list(tokens)
        for _ in range(chance.randint(1, 2)):
            changed[chance.randrange(len(changed))] = chance.choice(parts + tokens)
        if b'"id"' in changed:  # a notification gets no response
            error = exchange(b"".join(changed), Control().call).get(timeout=60)["error"]
            assert error["code"] in (-32700, -32600, -32601, -32602), changed


def test_a_remote_observer_passes_on_values_and_errors_until_it_closes():
    observer = RemoteObserver("rows")
    with ThreadPoolExecutor(1) as library:
        polls = [library.submit(observer.next, **sent) for sent in ({}, {"value": [1]}, {"error": "down"})]
        assert observer.read() == [1]
        with pytest.raises(RuntimeError, match="down"):
            observer.read()
        observer.close()
    assert [poll.result() for poll in polls] == [True, True, False]
    with pytest.raises(RuntimeError, match="rows is closed"):
        observer.read()


@pytest.mark.extended
def test_an_observer_is_read_until_it_is_replaced_or_its_broker_has_closed():
    def count_readings(handles):
        readings = 0
        while control.call("observer.next", handles | {"value": []}):
            readings += 1
        return readings

    control, counts = Control(), []
    control.call("explore.start", {"test": "observes"})
    broker = {"broker": control.call("start", {})["broker"]}
    with ThreadPoolExecutor(2) as library:
        try:
            for _ in range(2):
                handles = broker | control.call("observer.open", broker | {"name": "rows"})
                counts.append(library.submit(count_readings, handles))
                control.call("observer.start", dict(handles))
            assert counts[0].result(60) == 1
        finally:
            control.call("close", broker)
            control.finish()
    assert counts[1].result() > 1
