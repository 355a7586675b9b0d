"""`barnabas run --explore` and `--fault`. tests/clients explores programs in Java, Go and Node.js."""

import os
import re
import sys
from pathlib import Path

import pytest

from barnabas.testing.processes import wait_while
from tests.support.user_commands import run

PATH = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"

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


@pytest.mark.parametrize(
    "program",
    [USES_THE_VARIABLE, pytest.param(STARTS_ITS_OWN, marks=pytest.mark.slow)],
    ids=["variable", "test server"],
)
def test_an_exploration_failure_is_shown_with_a_command_that_replays_it(tmp_path, program):
    (tmp_path / "my app.py").write_text(program)
    options = "--topic orders:1 --override log.retention.ms=-1 --report"
    done = shell(tmp_path, f"barnabas run {options} --explore --explore-budget 2 python 'my app.py' bug")
    replay = f"barnabas run {options} --fault drop_response:Produce -- python 'my app.py' bug"
    for text in (
        "[1/2] drop_request:Produce: survived\nexplore: [2/2] drop_response:Produce: BROKE IT\n",
        "    first line\n",
        "    stored at offset 1\n",
        f"  Replay: {replay}\n",
        "2 fault(s) injected; 1 broke the command",
        "2 more fault(s) exceed",
    ):
        assert (done.returncode, text in done.stdout) == (1, True), done.stdout
    for line, code in ((replay, 1), (replay.replace("bug", "fixed"), 0)):
        replayed = shell(tmp_path, line)
        assert (replayed.returncode, "no request met" in replayed.stdout) == (code, False), replayed.stdout


@pytest.mark.parametrize(
    "rest",
    [
        "call('recover', broker=1); call('reset', broker=1); send(servers)",
        "import signal\ntry: send(servers)\nfinally: os.killpg(0, signal.SIGKILL)",
    ],
    ids=["an earlier test used the broker", "killed as by the time limit"],
)
def test_the_fault_option_applies_to_a_broker_that_the_command_starts_through_test_server(tmp_path, rest):
    (tmp_path / "app.py").write_text(f"import os; os.setsid(){SEND}{OWN_SERVER}{rest}")
    done = shell(tmp_path, "barnabas run --fault drop_response:Produce python app.py bug")
    assert (done.returncode != 0, "no request met" in done.stdout) == (True, False), done.stdout


def test_a_rerun_that_hangs_is_killed_with_its_children(tmp_path):
    (tmp_path / "app.py").write_text(USES_THE_VARIABLE)
    script = "if test -e ran; then sleep 1000 & echo $! >>pids; wait; fi; touch ran; python app.py bug"
    done = shell(tmp_path, f"barnabas run --explore --explore-timeout 0.1 sh -c '{script}'")
    assert (done.returncode, bool(re.search("without a fault too.*\n.*did not finish", done.stdout))) == (
        1,
        True,
    )
    wait_until_gone(tmp_path / "pids")


def test_a_rerun_ends_when_the_exploration_is_killed(tmp_path):
    (tmp_path / "app.py").write_text(USES_THE_VARIABLE)
    rerun = "sleep 100 & echo $! >pids; sleep 1; kill -9 $PPID; wait"
    script = f"if test -e ran; then {rerun}; fi; touch ran; python app.py bug"
    shell(tmp_path, f"barnabas run --explore sh -c '{script}'")
    wait_until_gone(tmp_path / "pids")


@pytest.mark.parametrize(
    ("arguments", "code", "text"),
    [
        ("--explore true", 1, "sent no request"),
        ("--explore sh -c 'exit 7'", 7, ""),
        ("--fault restart:Produce true", 0, "no request met the fault"),
        ("--fault restart:Prodce true", 2, "did you mean PRODUCE"),
        ("--explore-budget 1 true", 2, "need --explore"),
        ("--broker-override broker.rack=a true", 2, "ID:KEY=VALUE"),
        ("--broker-override 1:num.partitions=2 --topic a --report false", 1, "a-1: start 0"),
    ],
)
def test_the_explore_fault_and_override_options_exit_with_the_expected_code_and_message(
    tmp_path, arguments, code, text
):
    done = shell(tmp_path, f"barnabas run {arguments}")
    assert (done.returncode, text in done.stdout) == (code, True), done.stdout
