"""`pytest --kafka-explore`, run as users run it, and the restart fault that it needs."""

import re
import shutil
from pathlib import Path

import pytest
from confluent_kafka import Producer

from barnabas.testing import KafkaBroker, KafkaCluster
from barnabas.testing.fault_plan import plan
from barnabas.testing.processes import wait_while
from harness.wire import Wire
from tests.support.user_commands import run_pytest

EXAMPLE = Path(__file__).parents[2] / "examples/test_explore.py"

AWKWARD_TESTS = """
import signal, time, pytest
from barnabas.client.cluster import Cluster
from barnabas.client.producer import Producer

def send(kafka, **options):
    with Cluster([("127.0.0.1", kafka.brokers[0].port)]) as client:
        producer = Producer(client, client.topic("a", create=True), **options)
        producer.send(None, b"x", timestamp_ms=0)
        producer.flush()

@pytest.fixture(scope="module")
def once():
    yield
    open("teardowns", "a").write("x")

def test_hangs(kafka_broker):
    send(kafka_broker, acks=0)
    if "drop_request" in kafka_broker.report():
        assert 1000 < signal.setitimer(signal.ITIMER_REAL, 0.01)[0]  # instead of waiting for the limit
    while not kafka_broker.records("a"):
        time.sleep(0.02)

@pytest.mark.no_kafka_explore
def test_exempt(kafka_broker):
    send(kafka_broker, acks=0)

def test_already_fails(kafka_broker):
    send(kafka_broker)
    assert False

def test_not_repeatable(kafka_session_broker):
    send(kafka_session_broker)
    assert len(kafka_session_broker.records("a")) == 1

class TestCorrect:
    def test_correct(self, kafka_broker, once):
        assert not vars(self)
        self.used = True
        send(kafka_broker)
        kafka_broker.restart()
        assert len(kafka_broker.records("a")) == 1
"""


def explore(directory, *arguments):
    done = run_pytest(directory, "--kafka-explore", "--strict-markers", *arguments)
    summary = done.stdout.partition("= kafka-explore =")[2]
    broken = re.findall(r"^\S+::(\S+)\n((?:  kafka_.*\n)+)", summary, re.MULTILINE)
    return done, {name: re.findall(r"^  (.*?)  #", lines, re.MULTILINE) for name, lines in broken}


def test_the_plan_tries_first_requests_first():
    faults = list(
        map(str, plan({("k", 1): {"Fetch": 9, "Produce": 2, "LeaveGroup": 1}, ("k", 0): {"Fetch": 1}}))
    )
    assert (len(faults), faults[0], faults[4], faults[-2]) == (
        16,
        'k.brokers[1].faults.drop_request("Produce", times=1)',
        'k.brokers[0].faults.drop_request("Fetch", times=1)',
        'k.brokers[1].faults.error("Produce", "NOT_LEADER_OR_FOLLOWER", after=1, times=1)',
    )


def test_a_restart_rule_keeps_records_rules_and_clock():
    with KafkaBroker(topics="a") as kafka, Wire(kafka.brokers[0].port) as idle:
        kafka.faults.advance_clock(300)
        rules = [kafka.faults.restart("Produce", times=1), kafka.faults.drop_request("Produce", times=1)]
        producer = Producer(kafka.confluent_config | {"enable.idempotence": True})
        producer.produce("a", "x")
        producer.flush()
        kafka.produce("a", "y")
        assert idle.hung_up()
        first, second = kafka.records("a")
        assert ([rule.hits for rule in rules], second.timestamp_ms - first.timestamp_ms >= 300_000) == (
            [1, 1],
            True,
        )
        kafka.restart()


def test_a_restart_rule_moves_the_leader():
    with KafkaCluster(2, topics="a") as cluster:
        leader = cluster.leader("a")
        leader.faults.restart("Produce", times=1)
        producer = Producer(cluster.confluent_config | {"enable.idempotence": True})
        producer.produce("a", "x")
        producer.flush()
        wait_while(lambda: cluster.leader("a") is leader)
        cluster.wait_until_in_sync()
        assert len(cluster.records("a")) == 1


@pytest.mark.timeout(400)
def test_awkward_tests_under_xdist(tmp_path):
    (tmp_path / "test_user.py").write_text(AWKWARD_TESTS)
    options = ["--kafka-explore-budget=1", "--kafka-explore-timeout=2000", "-p", "xdist.plugin", "-n", "1"]
    done, broken = explore(tmp_path, *options)
    assert (done.returncode, broken) == (
        1,
        {"test_hangs": ['kafka_broker.faults.drop_request("Produce", times=1)']},
    ), done.stdout
    for text in (
        "it did not finish within",
        'test_correct [1/1] kafka_broker.faults.drop_request("Produce", times=1): survived',
        "test_correct\n  6 more fault(s) exceed",
        "test_not_repeatable\n  not explored further",
        "2 fault(s) injected into 3 test(s)",
        "2 failed, 3 passed",
    ):
        assert text in done.stdout, done.stdout
    assert (tmp_path / "teardowns").read_text() == "x"


@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("selection", "budget"),
    [("placed", 2), pytest.param("test", 50, marks=pytest.mark.slow)],
    ids=["one", "all"],
)
def test_it_finds_the_bugs_of_the_example(tmp_path, selection, budget):
    shutil.copy(EXAMPLE, tmp_path)
    done, broken = explore(tmp_path, "-k", selection, f"--kafka-explore-budget={budget}")
    expected = {
        "test_an_order_is_placed_once[bug]": 'kafka_broker.faults.drop_response("Produce", times=1)',
        "test_an_order_is_not_lost[bug]": 'kafka_broker.faults.drop_request("Produce", times=1)',
        "test_every_order_is_invoiced[bug]": 'kafka_broker.faults.drop_request("Produce", times=1)',
    }
    assert (done.returncode, {name: lines[0] for name, lines in broken.items()}) == (
        1,
        {name: line for name, line in expected.items() if selection in name},
    ), done.stdout


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("repetition", range(20))
def test_it_passes_the_corrected_applications(tmp_path, repetition):
    shutil.copy(EXAMPLE, tmp_path)
    done, _ = explore(tmp_path, "-k", "fix")
    assert (done.returncode, "not explored" in done.stdout) == (0, False), done.stdout
    assert int(re.search(r"(\d+) fault.s. injected into 3", done.stdout)[1]) >= 30
