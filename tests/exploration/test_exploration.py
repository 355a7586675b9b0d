"""`pytest --kafka-explore`, run as users run it, and the restart fault that it needs."""

import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from confluent_kafka import Producer

from barnabas.exploration.planning.fault import Fault
from barnabas.exploration.planning.plan import Scope, choose
from barnabas.exploration.reporting.findings import Outcome, excerpt
from barnabas.exploration.running.search import search
from barnabas.testing import KafkaBroker, KafkaCluster
from barnabas.testing.processes import wait_while
from harness import toolchain
from harness.wire import Wire
from tests.support.efforts import seeds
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
    kinds = "--kafka-explore-kinds=requests"
    done = run_pytest(directory, "--kafka-explore", "--strict-markers", "-v", kinds, *arguments)
    summary = done.stdout.partition("= kafka-explore =")[2]
    tests = re.findall(r"(?m)^\S+::(\S+)\n((?:  .*\n)+)", summary)
    broken = {
        name: re.findall(
            r"broke, by .*\n(?: +(?:Fault|Expected|Fix|Next): .*\n)+.*Replay.*\n.*first line: (.*)", lines
        )
        for name, lines in tests
    }
    return done, {name: faults for name, faults in broken.items() if faults}


def plan(seen):
    return choose(seen, [], Scope()).faults


def test_the_fault_plan_targets_the_first_request_of_each_api_before_later_ones():
    faults = list(
        map(str, plan({("k", 1): {"Fetch": 9, "Produce": 2, "LeaveGroup": 1}, ("k", 0): {"Fetch": 1}}))
    )
    assert (len(faults), faults[0], faults[4], faults[-2]) == (
        16,
        'k.brokers[1].faults.drop_request("Produce", times=1)',
        'k.brokers[0].faults.drop_request("Fetch", times=1)',
        'k.brokers[1].faults.error("Produce", "NOT_LEADER_OR_FOLLOWER", after=1, times=1)',
    )


def test_every_planned_fault_round_trips_through_its_option_text():
    apis = dict.fromkeys(("Produce", "Heartbeat", "InitProducerId"), 2)
    faults = plan({("", None): apis, ("", 1): apis, ("kafka_cluster", 0): apis})
    assert [Fault.parse(one.option) for one in faults] == faults
    assert Fault.parse("drop-response:Produce,after=1").option == "drop_response:Produce,after=1"


@pytest.mark.parametrize(
    "text",
    ["", "delay:Produce", "error:Produce", "restart:Prod", "restart:Fetch,after=-1", "rebalance,after=1"],
)
def test_a_malformed_fault_is_refused(text):
    with pytest.raises(ValueError, match=r"not a fault|unknown API|takes no after"):
        Fault.parse(text)


@pytest.mark.parametrize(
    ("runs", "verdict", "is_blamed"),
    [
        ("hit", "not judged: its history is incomplete", False),
        ("missed", "not exercised: the fault met no request", False),
        ("hit-fails hit-fails control", "BROKE IT\n    one\n    two\n  Replay: again", True),
        ("hit-fails hit", "not judged: a second run did not repeat", False),
        ("hit-fails missed-fails control", "not judged: a second run did not repeat", False),
        ("missed-fails control", "not judged: the fault met no request", False),
        ("hit-fails hit-fails control-fails", "fails without a fault too", False),
    ],
)
def test_a_fault_is_blamed_only_if_the_test_fails_twice_with_it_and_passes_without_it(
    runs, verdict, is_blamed
):
    def run(fault):
        word = script.pop(0)
        assert (fault is None) == word.startswith("control")
        return Outcome(word.startswith("hit"), "one" if word.endswith("fails") else None, "one\ntwo")

    script, shown = runs.split(), []
    faults = [Fault.parse("rebalance")]
    findings = search(faults, 1, run=run, name=str, replay=lambda _: "again", show=shown.append)
    assert (script, verdict in shown[0], bool(findings.broken)) == ([], True, is_blamed)


def test_the_excerpt_of_a_long_failure_message_keeps_its_first_and_last_lines():
    lines = excerpt("\n".join(map(str, range(100)))).split()
    assert (lines[0], lines[9:13], lines[-1]) == ("0", ["9", "...", "60", "line(s)"], "99")


@pytest.mark.extended
def test_a_restart_fault_keeps_the_records_the_other_fault_rules_and_the_advanced_clock():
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


@pytest.mark.extended
def test_a_restart_fault_on_the_leader_moves_leadership_and_stores_the_record_once():
    with KafkaCluster(2, topics="a") as cluster:
        leader = cluster.leader("a")
        leader.faults.restart("Produce", times=1)
        producer = Producer(cluster.confluent_config | {"enable.idempotence": True})
        producer.produce("a", "x")
        producer.flush()
        wait_while(lambda: cluster.leader("a") is leader)
        cluster.wait_until_in_sync()
        assert len(cluster.records("a")) == 1


@pytest.mark.extended
@pytest.mark.timeout(400)
def test_exploration_under_xdist_blames_a_hang_and_skips_exempt_failing_and_unrepeatable_tests(tmp_path):
    (tmp_path / "test_user.py").write_text(AWKWARD_TESTS)
    options = ["--kafka-explore-budget=1", "--kafka-explore-timeout=2000", "-p", "xdist.plugin", "-n", "1"]
    done, broken = explore(tmp_path, *options)
    assert (done.returncode, broken) == (
        1,
        {"test_hangs": ['kafka_broker.faults.drop_request("Produce", times=1)']},
    ), done.stdout
    for text in (
        "it did not finish within",
        'test_correct [1/2] kafka_broker.faults.drop_request("Produce", times=1): safe',
        "not explored: 5 more fault(s) exceed",
        "not explored further",
        "rerun(s) of 3 test(s)",
        "3 failed, 2 passed",
    ):
        assert text in done.stdout, done.stdout
    assert (tmp_path / "teardowns").read_text() == "x"


SENDING = AWKWARD_TESTS.partition("@pytest.fixture")[0]

INDIRECT_TEST = """
@pytest.fixture
def application(kafka_broker):
    return kafka_broker

def test_indirect(application):
    send(application, acks=0)
    while not application.records("a") and "1 hit" not in application.report():
        time.sleep(0.02)
    assert application.records("a"), "first line\\nsecond line"
"""


@pytest.mark.extended
def test_the_printed_replay_command_reproduces_a_failure_when_the_broker_fixture_is_indirect(tmp_path):
    (tmp_path / "test_user.py").write_text(SENDING + INDIRECT_TEST)
    done, _ = explore(tmp_path, "--kafka-explore-budget=1")
    finding = done.stdout.partition("= FAILURES =")[0]
    assert re.search(r"BROKE IT\n.*E +second line\n", finding, re.DOTALL), done.stdout
    assert "kafka_broker.faults" not in done.stdout
    replayed = run_pytest(tmp_path, *shlex.split(re.search(r"Replay: pytest (.*)", finding)[1]))
    assert (replayed.returncode, "second line" in replayed.stdout) == (1, True), replayed.stdout
    assert "no request met" not in replayed.stdout


GROUPED_TEST = """
class TestGrouped:
    @pytest.mark.xdist_group("g")
    @pytest.mark.parametrize("name", ["%s"])
    def test_lost(self, kafka_broker, name):
        send(kafka_broker, acks=0)
        while not kafka_broker.records("a") and "1 hit" not in kafka_broker.report():
            time.sleep(0.02)
        assert kafka_broker.records("a")
"""


@pytest.mark.extended
@pytest.mark.parametrize("name", ["plain", pytest.param("a@g", marks=pytest.mark.slow)])
def test_the_replay_command_names_the_test_under_dist_loadgroup(tmp_path, name):
    (tmp_path / "test_user.py").write_text(SENDING + GROUPED_TEST % name)
    done, _ = explore(tmp_path, "--kafka-explore-budget=1", "-p", "xdist.plugin", "-n1", "--dist=loadgroup")
    replay = shlex.split(re.search(r"Replay: (.*)", done.stdout)[1])
    assert replay[:3] == ["pytest", f"test_user.py::TestGrouped::test_lost[{name}]", "--kafka-fault"]


RESTARTING_TEST = """
%s
def test_restarts(kafka_broker):
    kafka_broker.restart()
    kafka_broker.faults.clear()
    send(kafka_broker, acks=0)
    while not kafka_broker.records("a") and "1 hit" not in kafka_broker.report():
        time.sleep(0.02)
    assert kafka_broker.records("a")
"""


@pytest.mark.repeats(cases=1)
@pytest.mark.extended
@pytest.mark.parametrize(
    ("marker", "option", "code", "text"),
    [
        ("", "restart:Produce*", 1, "--kafka-explore-accept restart:Produce* matched no finding"),
        ("", "drop_request:Produce*", 0, "accepted: drop_request:Produce,fixture=kafka_broker"),
        ("@pytest.mark.kafka_explore_accept('drop_request:Produce')", "rebalance", 0, "accepted: drop"),
        ("@pytest.mark.no_kafka_explore", "rebalance", 1, "not explored: 1 test(s)"),
    ],
    ids=["found", "option", "marker", "nothing explored"],
)
def test_a_finding_after_a_restart_fails_the_run_unless_it_is_accepted(tmp_path, marker, option, code, text):
    (tmp_path / "test_user.py").write_text(SENDING + RESTARTING_TEST % marker)
    done, _ = explore(tmp_path, "--kafka-explore-budget=1", f"--kafka-explore-accept={option}")
    assert (done.returncode, text in done.stdout) == (code, True), done.stdout


@pytest.mark.parametrize(
    ("accepted", "is_covered"),
    [
        ("restart:Produce,after=1,broker=2", True),
        ("restart:PRODUCE*", True),
        ("restart:Produce", False),
        ("restart:Produce,after=10,broker=2", False),
        ("restart:Produce,fixture=other*", False),
        ("restart:Fetch*", False),
    ],
)
def test_an_acceptance_covers_one_position_or_with_a_star_all(accepted, is_covered):
    assert Fault.parse("restart:Produce,after=1,broker=2,fixture=k").is_covered_by(accepted) == is_covered


@pytest.mark.extended
def test_a_fault_that_meets_no_request_is_a_warning(tmp_path):
    (tmp_path / "test_user.py").write_text("def test_idle(kafka_broker): pass")
    assert "no request met the fault rebalance" in run_pytest(tmp_path, "--kafka-fault=rebalance").stdout


BLOCKED_TEST = """
import ctypes, os

def block_in_c():
    # A second lock of a plain mutex never returns, and ignores signals.
    mutex, library = ctypes.create_string_buffer(128), ctypes.%s(None)
    library.pthread_mutex_lock(mutex)
    library.pthread_mutex_lock(mutex)

def test_blocks(kafka_broker):
    if os.path.exists("ran"):
        %s
    send(kafka_broker)
    open("ran", "w").close()
"""


@pytest.mark.extended
@pytest.mark.parametrize(
    ("library", "hang", "options", "text"),
    [
        ("CDLL", "block_in_c()", [], "Replay: pytest test_user.py::test_blocks --kafka-fault 'drop_request"),
        pytest.param("PyDLL", "block_in_c()", [], "in block_in_c", marks=pytest.mark.slow),
        pytest.param(
            "CDLL",
            "block_in_c()",
            ["-p", "xdist.plugin", "-n1"],
            "crashed while running",
            marks=pytest.mark.slow,
        ),
        *(
            pytest.param(
                "CDLL",
                "time.sleep(1000)",
                ["-p", "pytest_timeout", "--timeout=8", "--kafka-explore-timeout=2000", "-o", only],
                "it did not finish within 8 s",
                marks=pytest.mark.slow,
            )
            for only in ("timeout_func_only=true", "timeout_func_only=false")
        ),
    ],
    ids=["in C", "with the GIL", "xdist", "pytest-timeout on calls", "pytest-timeout"],
)
def test_a_time_limit_ends_a_rerun_that_blocks_in_c_or_sleeps(tmp_path, library, hang, options, text):
    (tmp_path / "test_user.py").write_text(SENDING + BLOCKED_TEST % (library, hang))
    done, _ = explore(tmp_path, "--kafka-explore-timeout=0.2", *options)
    assert text in done.stdout, done.stdout
    assert done.returncode == 1 or hang.startswith("time")


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_a_time_limit_ends_a_rerun_in_the_poll_of_an_older_confluent_kafka(tmp_path, monkeypatch):
    """Signals do not interrupt its poll before 2.13, and those versions have no wheels for Python 3.15."""
    subprocess.check_call([toolchain.oldest_python(), "-m", "venv", venv := tmp_path / ".venv"])
    packages = [toolchain.TESTS.parent, "pytest", "confluent-kafka==2.12.2"]
    subprocess.check_call([venv / "bin/pip", "install", "--quiet", *packages])
    monkeypatch.setattr(sys, "executable", str(venv / "bin/python"))
    hang = "import confluent_kafka as ck; ck.Consumer({'group.id': 'g'}).poll()"
    (tmp_path / "test_user.py").write_text(SENDING + BLOCKED_TEST % ("CDLL", hang))
    done, _ = explore(tmp_path, "--kafka-explore-timeout=1")
    assert "did not finish within" in done.stdout, done.stdout


@pytest.mark.extended
@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("selection", "budget"),
    [("placed", 2), pytest.param("test", 50, marks=pytest.mark.slow)],
    ids=["one", "all"],
)
def test_exploration_finds_the_bugs_of_the_example(tmp_path, selection, budget):
    shutil.copy(EXAMPLE, tmp_path)
    done, broken = explore(
        tmp_path, "-k", selection, f"--kafka-explore-budget={budget}", "--kafka-explore-kinds=requests"
    )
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
@pytest.mark.parametrize("repetition", seeds(0, 2, 20))
def test_exploration_passes_the_corrected_applications(tmp_path, repetition):
    shutil.copy(EXAMPLE, tmp_path)
    done, _ = explore(tmp_path, "-k", "fix", "--kafka-explore-kinds=default")
    left_out = [line for line in done.stdout.splitlines() if "not explored" in line and "budget" not in line]
    assert (done.returncode, len(left_out)) == (0, 1), done.stdout
    apis = set(left_out[0].removeprefix("not explored: requests that get no faults: ").split(", "))
    repeated = {f"{api} after the first" for api in ("Fetch", "FindCoordinator", "Heartbeat")}
    assert apis - repeated == {"LeaveGroup", "Metadata"}
    assert int(re.search(r"(\d+) fault.s. tried in \d+ rerun.s. of 3", done.stdout)[1]) >= 30
