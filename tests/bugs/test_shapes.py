"""Exploration of the ways in which tests are written: fixtures, clusters, other clients, shared brokers."""

import re
import shlex
import shutil
import sys

import pytest

from harness.bug_collection import FOLDER
from tests.bugs.programs import Exploration
from tests.support.user_commands import run, run_pytest

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

SERVICE = """
import json, os, threading, uuid, pytest
from contextlib import contextmanager
from types import SimpleNamespace
from confluent_kafka import Producer
from billing import DESIGNS

ORDERS = [json.dumps({"id": number, "amount": 1}) for number in (1, 2, 3, 4)]

@contextmanager
def running(config, bug):
    stopping = threading.Event()
    service = DESIGNS["plain"](config, bug, SimpleNamespace(charges={}), stopping)
    thread = threading.Thread(target=service.run)
    thread.start()
    try:
        yield
    finally:
        stopping.set()
        thread.join()
"""

IN_A_FIXTURE = """
@pytest.fixture
def service(%(fixture)s):
    with running(%(fixture)s.confluent_config | %(settings)r, %(bug)r):
        yield %(fixture)s

@pytest.fixture(scope="session")
def kafka_session_options():
    return {"topics": ["orders", "invoices"], "reset_after_test": True}

def test_seeded_later(service):
    service.produce("orders", *ORDERS)
    service.wait_for_records("invoices", 4, timeout=12)
"""

MARKED = "pytestmark = pytest.mark.barnabas(topics=%r)\n"


def explore(directory, text, *options):
    shutil.copy(FOLDER / "python/billing.py", directory)
    (directory / "test_it.py").write_text(SERVICE + text)
    done = run_pytest(directory, "--kafka-explore", "-v", *options)
    return Exploration(done.returncode, done.stdout)


@pytest.mark.parametrize("bug", ["correct", "ignores_delivery"])
@pytest.mark.parametrize(
    ("fixture", "settings"),
    [("kafka_broker", {"group.protocol": "consumer"}), ("kafka_cluster", {}), ("kafka_session_broker", {})],
    ids=["KIP-848", "cluster", "session"],
)
def test_a_service_in_a_fixture(tmp_path, fixture, settings, bug):
    marker = "" if "session" in fixture else MARKED % ["orders", "invoices"]
    text = marker + IN_A_FIXTURE % {"fixture": fixture, "settings": settings, "bug": bug}
    found = explore(tmp_path, text, "--kafka-explore-budget=4")
    assert (found.findings, found.faults) == ([("refuse_output", "lost")] * (bug != "correct"), 4), (
        found.output
    )


def test_the_records_of_a_seed_get_unusual_input(tmp_path):
    text = MARKED.replace("%r", "{'orders': {'records': ORDERS}, 'invoices': 1}") + IN_A_FIXTURE
    text = text.replace('service.produce("orders", *ORDERS)', "")
    text %= {"fixture": "kafka_broker", "settings": {}, "bug": "dies_on_null"}
    found = explore(tmp_path, text, "--kafka-explore-kinds=tombstones")
    assert found.findings == [("tombstones", "tombstones")], found.output


WITH_KAFKA_PYTHON = """
from kafka import KafkaConsumer, KafkaProducer

def test_random_names(kafka_broker):
    orders, invoices, group = (%r.format(name, uuid.uuid4()) for name in ("orders", "invoices", "billing"))
    config = kafka_broker.kafka_python_config
    producer = KafkaProducer(**config)
    for order in ORDERS:
        producer.send(orders, order.encode()).get()
    kafka_broker.create_topic(invoices)
    consumer = KafkaConsumer(orders, group_id=group, auto_offset_reset="earliest", enable_auto_commit=False,
                             consumer_timeout_ms=10_000, **config)
    try:
        for order in consumer:
            sent = producer.send(invoices, order.value)
            producer.flush()
            %s
            consumer.commit()
            if order.offset == 3:
                break
    finally:
        consumer.close()
        producer.close()
    verifier = KafkaConsumer(invoices, group_id=str(uuid.uuid4()), auto_offset_reset="earliest", **config)
    values = {next(verifier).value for _ in kafka_broker.records(invoices)}
    verifier.close()
    assert len(values) == 4
"""


@pytest.mark.parametrize(("check", "findings"), [("sent.get()", []), ("pass", [("refuse_output", "lost")])])
@pytest.mark.parametrize("name", ["{0}-{1}", "{1}"])
def test_kafka_python_with_random_names_and_one_producer_for_seeding_and_output(
    tmp_path, name, check, findings
):
    found = explore(tmp_path, WITH_KAFKA_PYTHON % (name, check), "--kafka-explore-budget=4")
    assert (found.findings, found.faults) == (findings, 4), found.output


TWO_TESTS = """
config = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}

@pytest.fixture(scope="module")
def service():
    with running(config, "correct"):
        yield

def send(topic, *values):
    producer = Producer(config)
    for value in values:
        producer.produce(topic, value)
    producer.flush()

def test_the_service(service):
    send("orders", *ORDERS)
    consume = "timeout 8 %s -m barnabas consume invoices --group verifier --from-beginning -n 4"
    assert os.system(consume) == 0

def test_something_else(service):
    send("audit", "unrelated")
"""


def test_the_output_of_another_test_on_the_same_broker_is_no_finding(tmp_path):
    shutil.copy(FOLDER / "python/billing.py", tmp_path)
    (tmp_path / "test_it.py").write_text(SERVICE + TWO_TESTS % sys.executable)
    options = "--topic orders --topic invoices --explore -v --explore-kinds hold_output --explore-topic audit"
    command = [sys.executable, "-m", "pytest", "-p", "no:cacheprovider", "test_it.py"]
    done = run(
        sys.executable,
        "-m",
        "barnabas",
        "run",
        *options.split(),
        "--explore-budget=1",
        *command,
        cwd=tmp_path,
    )
    assert "not judged: that topic is written without the input too" in done.stdout, done.stdout
    assert (done.returncode, "fails because it judged no run" in done.stdout) == (1, True), done.stdout


def test_barnabas_run_judges_and_replays_on_a_broker_that_the_command_starts(tmp_path):
    text = MARKED % ["orders", "invoices"] + IN_A_FIXTURE
    shutil.copy(FOLDER / "python/billing.py", tmp_path)
    (tmp_path / "test_it.py").write_text(
        SERVICE + text % {"fixture": "kafka_broker", "settings": {}, "bug": "commits_first"}
    )
    barnabas = [sys.executable, "-m", "barnabas", "run"]
    command = [
        "--explore",
        "-v",
        "--explore-budget=1",
        sys.executable,
        "-m",
        "pytest",
        "-p",
        "no:cacheprovider",
    ]
    done = run(*barnabas, *command, cwd=tmp_path)
    assert Exploration(done.returncode, done.stdout).findings == [("hold_output", "early_commit")], (
        done.stdout
    )
    assert "kinds left out (--explore-kinds): aborted, tombstones, poison, gaps, partitions" in done.stdout
    replay = shlex.split(re.search("Replay: barnabas run (.*)", done.stdout)[1])
    done = run(*barnabas, *replay, cwd=tmp_path)
    assert (done.returncode, "[early_commit]" in done.stdout, "A crash here loses" in done.stdout) == (
        1,
        True,
        True,
    )
    assert run(*barnabas, "--explore-accept=early_commit", *command, cwd=tmp_path).returncode == 0


WAITS_LONG = """
def test_waits_only_the_first_time(kafka_broker):
    with open("runs", "a") as runs:
        runs.write("x")
    kafka_broker.produce("orders", *ORDERS)
    with running(kafka_broker.confluent_config, "ignores_delivery"):
        kafka_broker.wait_for_records("invoices", 4, timeout=5 if os.path.getsize("runs") == 2 else 5000)
"""


@pytest.mark.parametrize("driver", ["pytest", "run"])
def test_a_rerun_ends_once_it_repeats_a_verdict(tmp_path, driver):
    text = MARKED % ["orders", "invoices"] + WAITS_LONG
    options = ["explore-kinds=refuse_output", "explore-timeout=5000"]
    if driver == "pytest":
        found = explore(tmp_path, text, *(f"--kafka-{one}" for one in options))
    else:  # the run that withholds the input has to wait too
        text = text.replace("== 2", "in (2, 5)")
        shutil.copy(FOLDER / "python/billing.py", tmp_path)
        (tmp_path / "test_it.py").write_text(SERVICE + text)
        command = ["--explore", "-v", *(f"--{one}" for one in options), sys.executable, "-m", "pytest"]
        done = run(sys.executable, "-m", "barnabas", "run", *command, cwd=tmp_path)
        found = Exploration(done.returncode, done.stdout)
    assert found.findings == [("refuse_output", "lost")], found.output
    assert found.output.count("left out: its cause is established") == 2, found.output


READS_WITH_THE_SERVICES_GROUP = """
from confluent_kafka import Consumer

def test_same_group(kafka_broker):
    config = kafka_broker.confluent_config
    kafka_broker.produce("orders", *ORDERS)
    with running(config, %r):
        kafka_broker.wait_until_consumed("billing", "orders", timeout=10)
    with Consumer(config | {"group.id": "billing", "auto.offset.reset": "earliest"}) as reader:
        reader.subscribe(["invoices"])
        assert len(reader.consume(4, 5)) == 4
"""


@pytest.mark.parametrize("bug", ["correct", "ignores_delivery"])
def test_output_that_the_test_reads_with_the_group_of_the_service_gets_faults(tmp_path, bug):
    text = MARKED % ["orders", "invoices"] + READS_WITH_THE_SERVICES_GROUP % bug
    found = explore(tmp_path, text, "--kafka-explore-budget=2")
    assert found.findings == [("refuse_output", "lost")] * (bug != "correct"), found.output
    assert "output: invoices, from group billing" in found.output
