"""`barnabas run --explore` and `--fault`. tests/clients explores programs in Java, Go and Node.js."""

import os
import re
import sys
from pathlib import Path

import pytest

from barnabas import __version__
from barnabas.exploration.planning.fault import Fault
from barnabas.exploration.running.expectation import Expectation
from barnabas.exploration.running.shared_trial import VARIABLE, SharedTrial
from barnabas.exploration.running.trial import Trial
from barnabas.testing import KafkaBroker, StartupError
from barnabas.testing.processes import wait_while
from harness.releases import PREVIOUS_RELEASE, release_program
from harness.wire import Wire
from tests.support.user_commands import run

PATH = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
BARNABAS = (sys.executable, "-m", "barnabas")

REQUESTS = "--explore -v --explore-kinds requests"

SEND = """
import os, sys, confluent_kafka as ck

def send(servers):
    offsets = []
    producer = ck.Producer({"bootstrap.servers": servers, "enable.idempotence": sys.argv[1] == "fixed"})
    producer.produce("orders", "x", on_delivery=lambda error, record: offsets.append(record.offset()))
    producer.flush()
    print("first line")
    sys.exit(f"stored at offset {offsets[0]}" if offsets[0] > 0 else 0)
"""

USES_THE_VARIABLE = SEND + "send(os.environ['KAFKA_BOOTSTRAP_SERVERS'])"

OWN_SERVER = """
import json, subprocess
server = subprocess.Popen(["barnabas", "test-server"], stdin=-1, stdout=-1, text=True)

def call(method, **params):
    print(json.dumps(dict(jsonrpc="2.0", id=1, method=method, params=params)), file=server.stdin, flush=True)
    return json.loads(server.stdout.readline())["result"]

servers = call("start")["bootstrap_servers"]
"""

STARTS_ITS_OWN = SEND + OWN_SERVER + "send(servers)"


def shell(directory, command):
    return run("sh", "-c", command, cwd=directory, PATH=PATH)


def wait_until_gone(pids):
    for pid in pids.read_text().split():
        wait_while(lambda pid=pid: run("ps", "-o", "stat=", "-p", pid).stdout.strip("ZNs \n"))


@pytest.mark.extended
@pytest.mark.parametrize(
    ("program", "override"),
    [
        (USES_THE_VARIABLE, "--override log.retention.ms=-1 "),
        pytest.param(STARTS_ITS_OWN, "", marks=pytest.mark.slow),
    ],
    ids=["variable", "test server"],
)
def test_an_exploration_failure_is_shown_with_a_command_that_replays_it(tmp_path, program, override):
    (tmp_path / "my app.py").write_text(program)
    options = f"--topic orders:1 {override}--report"
    done = shell(tmp_path, f"barnabas run {options} {REQUESTS} --explore-budget 2 python 'my app.py' bug")
    replay = f"barnabas run {options} --fault drop_response:Produce -- python 'my app.py' bug"
    for text in (
        "[1/2] drop_request:Produce: safe: nothing is lost, each effect happens once\n"
        "explore: [2/2] drop_response:Produce: BROKE IT\n",
        "    first line\n",
        "    stored at offset 1\n",
        f"  Replay: {replay}\n",
        "1 safe, 0 differ, 1 broke it, 0 not judged",
        "2 more fault(s) exceed",
    ):
        assert (done.returncode, text in done.stdout) == (1, True), done.stdout
    for line, code in ((replay, 1), (replay.replace("bug", "fixed"), 0)):
        replayed = shell(tmp_path, line)
        assert (replayed.returncode, "no request met" in replayed.stdout) == (code, False), replayed.stdout


@pytest.mark.extended
@pytest.mark.parametrize(
    "rest",
    [
        "call('recover', broker=1); call('reset', broker=1); send(servers)",
        "call('kill', broker=1); call('recover', broker=1); call('restart', broker=1); send(servers)",
        "import signal\ntry: send(servers)\nfinally: os.killpg(0, signal.SIGKILL)",
    ],
    ids=["an earlier test used the broker", "an earlier test restarted it", "killed as by the time limit"],
)
def test_the_fault_option_applies_to_a_broker_that_the_command_starts_through_test_server(tmp_path, rest):
    (tmp_path / "app.py").write_text(f"import os; os.setsid(){SEND}{OWN_SERVER}{rest}")
    done = shell(tmp_path, "barnabas run --fault drop_response:Produce python app.py bug")
    assert (done.returncode != 0, "no request met" in done.stdout) == (True, False), done.stdout


# Two tests share a broker. The first is correct and restarts it; the second can store a record twice.
ACROSS_A_RESTART = """
import confluent_kafka as ck
from barnabas.testing import KafkaBroker

def send(topic, is_idempotent):
    producer = ck.Producer(kafka.confluent_config | {"enable.idempotence": is_idempotent})
    producer.produce(topic, "x")
    producer.flush()
    assert len(kafka.records(topic)) == 1

with KafkaBroker(topics=["first", "second"]) as kafka:
    send("first", True)
    kafka.restart()
    send("second", False)
"""


@pytest.mark.extended
def test_requests_are_counted_and_the_fault_stays_across_restarts():
    def send():
        with Wire(kafka.brokers[0].port) as wire:
            return wire.produce_values("a", [b"x"])

    with KafkaBroker(topics=["a"]) as kafka:
        trial = Trial("", kafka, Fault.parse("error:Produce:NOT_LEADER_OR_FOLLOWER,after=2"))
        codes = []
        for end in (kafka.kill, kafka.stop, kafka.kill, kafka.stop):
            kafka.faults.delay("Fetch", 1)
            codes.append(send())
            end()
            kafka.recover()
        assert (codes, trial.finish(), trial.seen) == ([0, 0, 6, 0], True, {("", None): {"Produce": 4}})


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_exploration_finds_a_bug_after_a_restart_and_accepts_it_once_known(tmp_path):
    (tmp_path / "app.py").write_text(ACROSS_A_RESTART)
    done = shell(tmp_path, "barnabas run --explore -v python app.py")
    found = re.findall(r"(\S+): BROKE IT", done.stdout)
    assert (done.returncode, found) == (1, ["drop_response:Produce,after=1", "restart:Produce,after=1"])
    accept = f"--explore-accept {found[0]} --explore-accept 'restart:Produce*' --explore-accept rebalance"
    done = shell(tmp_path, f"barnabas run --explore {accept} python app.py")
    for text in (
        "accepted: drop_response:Produce,after=1\nexplore: accepted: restart:Produce,after=1",
        "accepting rebalance matched no finding",
        "not explored: requests that get no faults: Metadata",
    ):
        assert (done.returncode, text in done.stdout) == (0, True), done.stdout


@pytest.mark.slow
def test_a_fault_is_blamed_for_a_hang_in_a_python_test_with_a_broker_of_its_own(tmp_path):
    hangs = ACROSS_A_RESTART.replace(
        "assert len(kafka.records(topic)) == 1", "kafka.wait_for_records(topic, timeout=999)"
    )
    (tmp_path / "app.py").write_text(hangs.replace('"enable.idempotence": is_idempotent', '"acks": 0'))
    done = shell(tmp_path, f"barnabas run {REQUESTS} --explore-budget 1 --explore-timeout 3 python app.py")
    assert (done.returncode, "drop_request:Produce: BROKE IT" in done.stdout) == (1, True), done.stdout


IN_PYTHON = "from barnabas.testing import KafkaBroker\n"


@pytest.mark.repeats(cases=1)
@pytest.mark.extended
@pytest.mark.parametrize(
    ("program", "shown"),
    [
        (OWN_SERVER + "call('create_topic', broker=1, name='open')", ["open"]),
        (IN_PYTHON + "KafkaBroker(topics=['open']).start()", ["open"]),
        (IN_PYTHON + "KafkaBroker(topics=['closed']).start().close()", ["closed"]),
        (
            IN_PYTHON + "with KafkaBroker(topics=['failed']) as kafka: kafka.report()\n"
            "KafkaBroker(topics=['passed']).start().close()",
            ["failed"],
        ),
    ],
    ids=["test server", "left open", "closed", "one of two failed"],
)
def test_the_report_describes_the_brokers_that_the_command_used(tmp_path, program, shown):
    (tmp_path / "app.py").write_text(f"{program}\nraise SystemExit(3)")
    done = shell(tmp_path, "barnabas run --topic unused --report python app.py")
    assert (done.returncode, re.findall(r"(\w+)-0: start", done.stdout)) == (3, shown), done.stdout
    assert "warning: the command started" in done.stdout


@pytest.mark.extended
@pytest.mark.parametrize(("rest", "code"), [("", 2), ("&& barnabas topics list", 0)])
def test_a_pass_that_met_none_of_the_brokers_settings_is_refused(tmp_path, rest, code):
    (tmp_path / "app.py").write_text(OWN_SERVER)
    done = shell(tmp_path, f"barnabas run --security SASL_PLAINTEXT sh -c 'python app.py {rest}'")
    assert (done.returncode, "of its own, without --security" in done.stdout) == (code, True), done.stdout


@pytest.mark.extended
def test_a_rerun_that_hangs_is_killed_with_its_children(tmp_path):
    (tmp_path / "app.py").write_text(USES_THE_VARIABLE)
    script = "if test -e ran; then sleep 1000 & echo $! >>pids; wait; fi; touch ran; python app.py bug"
    done = shell(tmp_path, f"barnabas run {REQUESTS} --explore-timeout 0.1 sh -c '{script}'")
    assert (done.returncode, bool(re.search("without a fault too.*\n.*did not finish", done.stdout))) == (
        1,
        True,
    )
    wait_until_gone(tmp_path / "pids")


# Each of the first two reruns waits for the other.
MEETING = """
import glob, os, time
open(f"run-{os.getpid()}", "w").close()
while len(glob.glob("run-*")) == 2:
    time.sleep(0.05)
"""


@pytest.mark.extended
def test_reruns_overlap_with_several_jobs_and_are_reported_in_order(tmp_path):
    (tmp_path / "app.py").write_text(MEETING + USES_THE_VARIABLE)
    done = shell(tmp_path, f"barnabas run {REQUESTS} --explore-jobs 2 --explore-budget 2 python app.py bug")
    results = re.findall(r"\] (\S+): (safe|BROKE)", done.stdout)
    assert results == [("drop_request:Produce", "safe"), ("drop_response:Produce", "BROKE")], done.stdout


@pytest.mark.slow
def test_a_stop_signal_ends_the_reruns_of_all_jobs(tmp_path):
    (tmp_path / "app.py").write_text(USES_THE_VARIABLE)
    rerun = "sleep 1000 & echo $! >>pids; test $(wc -l <pids) = 2 && kill $PPID; wait"
    script = f"if test -e ran; then {rerun}; fi; touch ran; python app.py bug"
    done = shell(tmp_path, f"barnabas run --explore --explore-timeout 999 --explore-jobs 2 sh -c '{script}'")
    assert done.returncode == 143, done.stdout
    wait_until_gone(tmp_path / "pids")


@pytest.mark.extended
def test_a_rerun_ends_when_the_exploration_is_killed(tmp_path):
    (tmp_path / "app.py").write_text(USES_THE_VARIABLE)
    rerun = "sleep 100 & echo $! >pids; sleep 1; kill -9 $PPID; wait"
    script = f"if test -e ran; then {rerun}; fi; touch ran; python app.py bug"
    shell(tmp_path, f"barnabas run --explore sh -c '{script}'")
    wait_until_gone(tmp_path / "pids")


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize(
    ("arguments", "code", "text"),
    [
        ("--explore true", 1, "sent no request"),
        ("--explore-strict sh -c 'exit 7'", 7, ""),
        ("--fault restart:Produce true", 0, "no request met the fault"),
        ("--fault restart:Prodce true", 2, "did you mean PRODUCE"),
        ("--explore-budget 1 true", 2, "need --explore"),
        ("--explore --explore-jobs 2 --port 1 true", 2, "fixed port"),
        ("--explore --explore-accept restart:Prodce true", 2, "did you mean PRODUCE"),
        ("--brokers 2 --controller-override num.partitions=2 --topic a --report false", 1, "a-1: start 0"),
        ("--log-dirs 2 sh -c 'ls $BARNABAS_TESTING_DIRS-2'", 0, "meta.properties"),
        ("--broker-override broker.rack=a true", 2, "ID:KEY=VALUE"),
        ("--broker-override 1:num.partitions=2 --topic a --report false", 1, "a-1: start 0"),
    ],
)
def test_the_explore_fault_and_override_options_exit_with_the_expected_code_and_message(
    tmp_path, arguments, code, text
):
    done = shell(tmp_path, f"barnabas run {arguments}")
    assert (done.returncode, text in done.stdout) == (code, True), done.stdout


@pytest.mark.slow
def test_the_html_report_has_the_summary_the_replay_and_a_timeline(tmp_path):
    (tmp_path / "app.py").write_text(USES_THE_VARIABLE)
    options = "--explore --explore-kinds requests --explore-budget 2 --explore-report r.html"
    assert shell(tmp_path, f"barnabas run --topic orders {options} python app.py bug").returncode == 1
    text = (tmp_path / "r.html").read_text()
    for part in "2 fault(s) tried", "barnabas run --topic orders --fault drop_resp", "<mark>repeated":
        assert part in text


@pytest.mark.slow
def test_a_command_that_is_split_over_two_brokers_is_shown_the_variable_and_a_way_out(tmp_path):
    (tmp_path / "app.py").write_text(f"""{SEND}{OWN_SERVER}
producer = ck.Producer({{"bootstrap.servers": os.environ.get("KAFKA_BOOTSTRAP_SERVERS", servers)}})
producer.produce("orders", "x")
producer.flush()
call("wait_for_records", broker=1, topic="orders", timeout=1)
""")
    done = shell(tmp_path, "barnabas run python app.py")
    assert done.returncode == 1
    way_out = re.search("unset that variable: (.*KAFKA_BOOTSTRAP_SERVERS) COMMAND", done.stdout)[1]
    assert shell(tmp_path, f"{way_out} python app.py").returncode == 0


RELAY = """
import os, threading, urllib.request, http.server, confluent_kafka as ck

def test_relay(kafka_broker):
    print(os.environ.get("BARNABAS_TESTING_DIRS"), file=open("brokers", "a"))
    server = http.server.HTTPServer(("127.0.0.1", 0), http.server.SimpleHTTPRequestHandler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    urllib.request.urlopen(kafka_broker.proxy(f"http://127.0.0.1:{server.server_port}")).read()
    producer = ck.Producer(kafka_broker.confluent_config)
    for key in "ab":
        producer.produce("events", key, key)
        producer.flush()
    assert len(kafka_broker.records("events")) == 2
"""


@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    "command", ["pytest --kafka-explore tests", "barnabas run --explore -- pytest tests"]
)
def test_a_relay_and_the_file_beside_its_test_get_one_verdict_from_each_front_end(tmp_path, command):
    (tmp_path / "tests").mkdir()
    (tmp_path / "tests/test_relay.py").write_text(RELAY)
    (tmp_path / "tests/barnabas.toml").write_text(
        '[explore]\nstrict = true\nkinds = "refuse_output"\nbudget = 1'
    )
    done = shell(tmp_path, command)
    for text in ("A record of events with key a is lost. [lost]", "strict mode; options from"):
        assert (done.returncode, text in done.stdout) == (1, True), done.stdout
    assert len(set((tmp_path / "brokers").read_text().splitlines()[1:])) == 1


APPENDS = """
import os, confluent_kafka as ck
group = {"group.id": "shop", "auto.offset.reset": "earliest", "enable.auto.commit": False}
consumer = ck.Consumer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]} | group)
consumer.subscribe(["orders"])
while order := consumer.poll():
    with open("rows", "ab") as rows:
        rows.write(order.value() + b"\\n")
    consumer.commit(order, asynchronous=False)
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "code", "text"),
    [
        ("crash:1,topic=orders,group=shop", 1, "the row with value 1 is there once too often. [duplicates]"),
        (
            "restart_waiting,topic=orders",
            0,
            "no finding; the run is safe: nothing is lost, each effect happens once, the service goes on",
        ),
        ("drop_request:Fetch,compare=yes", 0, "the run is safe: nothing is lost, each effect happens once"),
        ("drop_request:Fetch", 0, "the test passed with the fault"),
    ],
)
def test_a_replay_observes_with_a_command_and_prints_its_verdict(tmp_path, fault, code, text):
    (tmp_path / "shop.py").write_text(APPENDS)
    (tmp_path / "rows").touch()
    options = f"--topic orders --service 'python shop.py' --observe 'cat rows' --fault {fault}"
    test = ": > rows; seq 2 | barnabas produce orders; until grep -qx 2 rows; do sleep 0.1; done"
    done = shell(tmp_path, f"barnabas run {options} -- sh -c '{test}'")
    assert (done.returncode, text in done.stdout) == (code, True), done.stdout


def run_with_guest(directory, options, *, host=BARNABAS, guest=BARNABAS):
    """Run a command that starts its own broker with `guest`, under the `barnabas run` of `host`."""
    program = STARTS_ITS_OWN.replace('["barnabas", "test-server"]', repr([*guest, "test-server"]))
    return run(*host, "run", *options.split(), "--", sys.executable, "-c", program, "fixed", cwd=directory)


@pytest.mark.extended
@pytest.mark.parametrize("options", ["--explore", "--fault drop_response:Produce"])
def test_exploration_refuses_a_test_broker_of_the_previous_release(tmp_path, options):
    done = run_with_guest(tmp_path, options, guest=release_program(PREVIOUS_RELEASE, tmp_path))
    message = f"is version {__version__}, but its command started a test broker of version 0.15.0"
    assert (done.returncode, message in done.stdout) == (1, True), done.stdout


@pytest.mark.extended
@pytest.mark.parametrize("options", ["--explore", "--fault drop_response:Produce"])
def test_exploration_refuses_a_test_broker_that_states_no_version(tmp_path, options):
    done = run_with_guest(tmp_path, options, guest=release_program("ad984356", tmp_path))
    message = f"is version {__version__}, but its command started a test broker of version 0.14.0 or earlier"
    assert (done.returncode, message in done.stdout) == (1, True), done.stdout
    assert "Traceback" not in done.stdout


@pytest.mark.extended
def test_a_test_broker_of_this_version_gets_the_fault(tmp_path):
    done = run_with_guest(tmp_path, "--fault drop_response:Produce")
    assert (done.returncode, "no request met the fault" in done.stdout) == (0, False), done.stdout


@pytest.mark.extended
@pytest.mark.parametrize("older", ["host", "guest"])
def test_a_run_without_faults_accepts_a_test_broker_of_another_version(tmp_path, older):
    done = run_with_guest(tmp_path, "--report", **{older: release_program(PREVIOUS_RELEASE, tmp_path)})
    assert (done.returncode, "first line" in done.stdout) == (0, True), done.stdout


@pytest.mark.parametrize(("stated", "shown"), [("9.0.0", "9.0.0"), (None, "0.14.0 or earlier")])
def test_a_test_broker_refuses_to_be_explored_by_another_version(tmp_path, monkeypatch, stated, shown):
    trial = SharedTrial.create(tmp_path, None, wants_histories=True, expectation=Expectation())
    if stated:
        (tmp_path / "version").write_text(stated)
    else:
        (tmp_path / "version").unlink()
    monkeypatch.setenv(VARIABLE, str(tmp_path))
    broker = KafkaBroker()
    with pytest.raises(StartupError, match=f"`barnabas run` is version {shown}, but .* {__version__}"):
        broker.start()
    assert not any(node.is_running for node in broker.hooks.nodes)
    assert trial.collect() == (False, {})
