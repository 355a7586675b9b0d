"""Exploration of real services that only produce, or that assign their partitions."""

import re

import pytest

from tests.bugs.programs import Exploration
from tests.support.user_commands import run_pytest

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

CLIENTS = """
import json, os, sqlite3, sys, time
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition

variant, broker = sys.argv[1], {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
"""


def explore(directory, service, test, variant, kinds, *accepted):
    (directory / "service.py").write_text(CLIENTS + service)
    (directory / "test_it.py").write_text(f"VARIANT = {variant!r}\n{test}")
    options = [f"--kafka-explore-kinds={kinds}", *(f"--kafka-explore-accept={one}" for one in accepted)]
    done = run_pytest(directory, "--kafka-explore-strict", "-v", *options)
    return Exploration(done.returncode, done.stdout)


BALANCES = """
import signal
stops = []
signal.signal(signal.SIGTERM, lambda *_: stops.append(1))
bank = sqlite3.connect(sys.argv[2])
group = {"group.id": "bank", "auto.offset.reset": "earliest", "enable.auto.commit": False}
consumer = Consumer(broker | group)
consumer.assign([TopicPartition("payments", 0)])
while not stops:
    if (payment := consumer.poll(0.1)) is not None and not payment.error():
        with bank:
            is_new = bank.execute("INSERT OR IGNORE INTO seen VALUES (?)", (payment.key().decode(),)).rowcount
            if is_new or variant == "bug":
                bank.execute("UPDATE balances SET amount = amount + ?", (int(payment.value()),))
        consumer.commit(payment, asynchronous=False)
"""
PAYS = """
import sqlite3, sys
from contextlib import closing

def test_it(kafka_broker, tmp_path):
    path = tmp_path / "bank.sqlite"
    with closing(sqlite3.connect(path)) as bank, bank:
        bank.execute("CREATE TABLE balances AS SELECT 'ann' AS name, 0 AS amount")
        bank.execute("CREATE TABLE seen (payment TEXT PRIMARY KEY)")
    kafka_broker.observe("bank", path)
    for key in ("first", "second", "third"):
        kafka_broker.produce("payments", "7", key=key)
    kafka_broker.service([sys.executable, "service.py", VARIANT, str(path)])
    kafka_broker.wait_until_consumed("bank", "payments", timeout=30)
    with closing(sqlite3.connect(path)) as bank:
        assert bank.execute("SELECT amount FROM balances").fetchall() == [(21,)]
"""


@pytest.mark.parametrize("variant", ["bug", "correct"])
def test_a_consumer_that_assigns_its_partitions_is_crashed_and_deployed(tmp_path, variant):
    found = explore(tmp_path, BALANCES, PAYS, variant, "crash,deploy")
    findings = [("crash", "duplicates")] * (variant == "bug")
    assert (found.findings, found.code) == (findings, len(findings)), found.output
    assert re.search(r"\] deploy:2,topic=payments,group=bank\S*: safe", found.output), found.output


SENDS = """
producer = Producer(broker | {"enable.idempotence": True})
stamp = {"timestamp": 1_530_000_000_000} if variant == "2018" else {}
for number in range(3):
    producer.produce("events", str(number), **stamp)
    if variant != "burst":
        producer.flush()
producer.flush()
time.sleep(600)
"""
HAS_EVENTS = """
import sys

def test_it(kafka_broker):
    kafka_broker.create_topic("events")
    kafka_broker.service([sys.executable, "service.py", VARIANT])
    assert {one.value for one in kafka_broker.wait_for_records("events", 3, timeout=20)} <= {b"0", b"1", b"2"}
"""


def test_a_producer_without_keys_passes_although_it_never_chooses_a_new_partition(tmp_path):
    service = SENDS.replace("str(number),", "str(number), partition=0,")
    found = explore(tmp_path, service, HAS_EVENTS, "burst", "partitions")
    assert (found.code, "not exercised" in found.output) == (0, True), found.output


def test_old_timestamps_that_the_broker_replaces_are_not_named(tmp_path):
    test = HAS_EVENTS.replace('("events")', '("events", config={"message.timestamp.type": "LogAppendTime"})')
    found = explore(tmp_path, SENDS, test, "2018", "late_response")
    assert (found.code, "over a day old" in found.output) == (0, False), found.output


@pytest.mark.parametrize("variant", ["2018", "now"])
def test_old_timestamps_are_named_with_the_repeat_that_they_cause(tmp_path, variant):
    found = explore(tmp_path, SENDS, HAS_EVENTS, variant, "requests")
    named = re.search(
        r"differs, by requests: events: .* repeated .* over a day old.* would delete", found.output
    )
    assert (bool(named), found.code) == (variant == "2018", int(variant == "2018")), found.output


GATEWAY = """
from http.server import BaseHTTPRequestHandler, HTTPServer
producer = Producer(broker | {"enable.idempotence": True})

class Gateway(BaseHTTPRequestHandler):
    def do_POST(self):
        errors = []
        producer.produce("events", self.path, on_delivery=lambda error, _: errors.append(error))
        producer.flush()
        status = 200
        if errors[0] and variant != "200":
            status = 400 if variant == "400" or errors[0].code() == KafkaError.INVALID_RECORD else 503
        self.send_response(status)
        self.end_headers()

server = HTTPServer(("127.0.0.1", 0), Gateway)
with open(sys.argv[2] + ".new", "w") as file:
    file.write(str(server.server_port))
os.rename(file.name, sys.argv[2])
server.serve_forever()
"""
POSTS = """
import sys, time
from http.client import HTTPConnection

def post(port, path):
    connection = HTTPConnection("127.0.0.1", int(port.read_text()))
    connection.request("POST", path)
    with connection.getresponse() as response:
        return post(port, path) if response.status == 503 else response.status

def test_it(kafka_broker, tmp_path):
    kafka_broker.create_topic("events")
    port = tmp_path / "port"
    kafka_broker.service([sys.executable, "service.py", VARIANT, str(port)])
    while not port.exists():
        time.sleep(0.05)
    for path in ("/a", "/b", "/c"):
        assert post(port, path) == 200
    assert len(kafka_broker.records("events")) == 3
"""
LINE = "missing,topic=events,fault=refuse_output"


@pytest.mark.parametrize("teardown_s", [0, 5])
def test_a_gateway_that_reports_a_bad_record_differs_and_gets_a_line_to_paste(tmp_path, teardown_s):
    test = POSTS.replace("== 200", f"== 200, time.sleep({teardown_s})")
    found = explore(tmp_path, GATEWAY, test, "correct", "refuse_output")
    assert (found.findings, found.acceptances) == ([], [LINE]), found.output


@pytest.mark.parametrize("accepted", [LINE, "refuse_output,topic=events"])
@pytest.mark.parametrize("variant", ["correct", "400"])
def test_a_gateway_that_blames_the_record_for_every_failure_stays_red(tmp_path, variant, accepted):
    found = explore(tmp_path, GATEWAY, POSTS, variant, "refuse_output", accepted)
    is_named = f"{LINE}:UNKNOWN_SERVER_ERROR" in found.acceptances
    assert (found.code, is_named) == (int(variant == "400"), variant == "400"), found.output


CHECKS = {
    "three posts": POSTS,
    "one post": POSTS.replace('"/a", "/b", "/c"', '"/a",').replace("== 3", "== 1"),
    "waits after each": POSTS.replace(
        "== 200\n",
        '== 200\n        kafka_broker.wait_for_records("events", " abc".index(path[1]), timeout=1)\n',
    ),
}


@pytest.mark.parametrize("test", CHECKS)
def test_a_gateway_that_answers_200_for_a_refused_record_stays_red(tmp_path, test):
    found = explore(tmp_path, GATEWAY, CHECKS[test], "200", "refuse_output", LINE)
    assert (found.findings, found.code) == ([("refuse_output", "lost")], 1), found.output
