"""The pytest plugin, the commands and the examples, each run as users run them."""

import json
import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from barnabas.cli.root import root
from harness import toolchain
from harness.broker import BarnabasBroker
from harness.ports import claimable_ports
from harness.wire import Wire
from tests.support.user_commands import run, run_pytest

ROOT = Path(__file__).parents[2]
SEED = ROOT / "examples/seed.toml"
BARNABAS = [sys.executable, "-m", "barnabas"]


USER_TESTS = """
import sys, pytest

@pytest.fixture(scope="session")
def kafka_session_options():
    return {"topics": ["shared"]}

def test_unused():
    assert not [name for name in sys.modules if name.startswith(("barnabas.protocol", "barnabas.system"))]

@pytest.mark.barnabas(topics=["outer"], config={"num.partitions": 2})
class TestMarkers:
    @pytest.mark.barnabas(topics=["inner"], config={"auto.create.topics.enable": False})
    def test_fails(self, kafka_broker):
        kafka_broker.faults.delay("Fetch", 1)
        assert kafka_broker.records("inner")

    def test_cannot_apply(self, kafka_session_broker):
        pass

@pytest.mark.parametrize("count, end", enumerate(["pause", "kill", "stop"]))
def test_shared(kafka_session_broker, count, end):
    assert "Faults: none" in kafka_session_broker.report()
    assert len(kafka_session_broker.records("shared")) == count
    kafka_session_broker.produce("shared", "x")
    kafka_session_broker.faults.disk_full()
    getattr(kafka_session_broker, end)()
"""


@pytest.mark.extended
def test_the_pytest_plugins_fixtures_markers_and_failure_report_work_under_xdist(tmp_path):
    (tmp_path / "test_user.py").write_text(USER_TESTS)
    output = run_pytest(tmp_path, "--strict-markers", "-p", "xdist.plugin", "-n", "1").stdout
    for text in (
        "2 failed, 4 passed",
        "inner-1: start 0",
        "delay api=Fetch seconds=1: 0 hit(s)",
        "a marker cannot",
    ):
        assert text in output, output


OPTIONS_TESTS = """
import pytest
from barnabas.testing import KafkaBroker

@pytest.fixture(scope="session")
def kafka_session_options():
    return {"security": "SASL_PLAINTEXT"}

def test_other_session_options(kafka_session_broker):
    assert kafka_session_broker.confluent_config["security.protocol"] == "SASL_PLAINTEXT"

@pytest.mark.parametrize("kafka_broker", [{"topics": ["given"]}], indirect=True)
def test_parameter(kafka_broker):
    assert kafka_broker.records("given") == []

@pytest.mark.barnabas(strict=True)
def test_marker_without_a_fixture():
    pass

@pytest.mark.barnabas(topics=["dynamic"])
def test_fails_with_a_dynamic_fixture(request):
    assert request.getfixturevalue("kafka_broker").records("dynamic")

def test_fails_in_a_with_block():
    with KafkaBroker(topics=["block"]) as kafka:
        assert kafka.records("block")
"""


@pytest.mark.extended
def test_pytest_applies_or_refuses_each_option_and_reports_on_each_broker(tmp_path):
    (tmp_path / "test_a.py").write_text("def test_first(kafka_session_broker): pass")
    (tmp_path / "test_b.py").write_text(OPTIONS_TESTS)
    output = run_pytest(tmp_path).stdout
    for text in (
        "4 failed, 2 passed",
        "runs with other kafka_session_options",
        "the barnabas marker has no effect",
        "dynamic-0: start 0",
        "block-0: start 0",
    ):
        assert text in output, output


@pytest.mark.slow
def test_the_report_is_shown_when_pytest_timeout_ends_the_process(tmp_path):
    (tmp_path / "test_user.py").write_text(
        "def test_hangs(kafka_broker):\n"
        "    kafka_broker.create_topic('late')\n"
        "    kafka_broker.wait_for_records('late')"
    )
    output = run_pytest(tmp_path, "-p", "pytest_timeout", "--timeout=15", "--timeout-method=thread").stdout
    assert re.search(r"(?s)\+ Timeout \+.*late-0: start 0", output), output


RESET_TESTS = """
import pytest

@pytest.fixture(scope="session")
def kafka_session_options():
    return {"topics": {"a": {"records": ["seed"]}}, "reset_after_test": True}

@pytest.fixture
def application(kafka_session_broker):
    yield
    kafka_session_broker.produce("a", "written at shutdown")

@pytest.mark.parametrize("number", range(2))
def test_clean(kafka_session_broker, application, number):
    assert [one.value for one in kafka_session_broker.records("a")] == [b"seed"]
    kafka_session_broker.create_topic("b")
    kafka_session_broker.kill()
"""


@pytest.mark.extended
def test_the_session_scoped_broker_is_reset_after_each_test(tmp_path):
    (tmp_path / "test_user.py").write_text(RESET_TESTS)
    done = run_pytest(tmp_path)
    assert (done.returncode, "2 passed" in done.stdout) == (0, True), done.stdout


@pytest.mark.extended
@pytest.mark.timeout(400)
def test_the_python_tests_in_the_examples_folder_pass():
    done = run_pytest(ROOT, "-p", "pytest_timeout", "examples")
    assert done.returncode == 0, done.stdout


@pytest.mark.extended
def test_the_examples_of_the_manual_run(tmp_path):
    for page in (ROOT / "README.md", *ROOT.glob("docs/guides/testing*.md")):
        if page.stem in ("testing-exploration", "testing-databases"):
            continue  # they need a service, and run in tests/bugs
        if page.stem == "testing-faults":
            continue  # test_fault_recipes.py checks that its blocks are the tests of an example
        blocks = re.findall(r"```python\n(.*?)```", page.read_text(), re.DOTALL)
        (tmp_path / f"test_{page.stem.replace('-', '_')}.py").write_text("\n".join(blocks))
    done = run_pytest(tmp_path)
    assert (done.returncode, "5 passed" in done.stdout) == (0, True), done.stdout


@pytest.mark.extended
def test_the_documented_script_that_replaces_a_compose_file_serves_the_seeded_records(tmp_path):
    page = (ROOT / "docs/guides/testing-containers.md").read_text()
    seeds = (ROOT / "docs/reference/test-brokers.md").read_text()
    script = re.search(r"compose file\n.*?```sh\n(.*?)```", page, re.DOTALL)[1]
    (tmp_path / "seed.toml").write_text(re.search(r"```toml\n(.*?)```", seeds, re.DOTALL)[1])
    tests = "barnabas consume orders -b localhost:9092 --from-beginning --exit-at-end"
    ports = dict(zip(("9092", "29092"), map(str, claimable_ports(2)), strict=True))
    script = re.sub("2?9092", lambda port: ports[port[0]], script.replace("./integration-tests", tests))
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    done = run("sh", "-ec", script, cwd=tmp_path, PATH=path)
    for text in ('{"total": 12}', f"listening on 0.0.0.0:{ports['29092']}", "open to the network"):
        assert (done.returncode, text in done.stdout) == (0, True), done.stdout


@pytest.mark.interop
def test_the_kafkajs_example_passes_under_barnabas_run():
    modules = toolchain.installed_node(ROOT / "tests/interop/node", "kafkajs").parent / "node_modules"
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    command = ["run", "--topic", "orders:1", "--", "node", "orders.test.js"]
    done = run(*BARNABAS, *command, cwd=ROOT / "examples/kafkajs", NODE_PATH=str(modules), PATH=path)
    assert done.returncode == 0, done.stdout


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize(
    ("arguments", "code", "text"),
    [
        (["run", "--report", "--topic", "a:2", "sh", "-c", "exit 7"], 7, "a-1: start 0"),
        (["run", "--", "no-such-program"], 127, "cannot run"),
        (["run", "--topic", "a:0", "true"], 2, "NAME[:PARTITIONS]"),
        (["run", "--seed", "no-such.toml", "true"], 2, "cannot read no-such.toml"),
        (["serve", "--ephemeral", "--container-listener", "0.0.0.0:0"], 2, "as containers see it"),
        (["serve", "--ephemeral", "--listen", "0", "--topic", "a b"], 2, "'a b'"),
        (["serve", "--ephemeral", "--listen", "0", "--override", "process.roles=controller"], 2, "--testing"),
    ],
)
def test_run_and_serve_exit_with_the_expected_code_and_message(arguments, code, text):
    done = run(*BARNABAS, *arguments)
    assert (done.returncode, text in done.stdout) == (code, True), done.stdout


@pytest.mark.extended
def test_run_prints_the_log_of_a_broker_that_cannot_start_on_lines_of_its_own(tmp_path):
    (seed := tmp_path / "seed.toml").write_text('[users]\nann = "x"\n')
    done = run(*BARNABAS, "run", "--seed", str(seed), "--override", "super.users=User:ann", "true")
    reason, *log = done.stdout.splitlines()
    assert (done.returncode, reason.endswith("or remove super.users")) == (1, True), done.stdout
    assert any("WARNING" in line for line in log)


@pytest.mark.extended
def test_run_hides_an_inherited_barnabas_command_config_from_its_command(tmp_path, monkeypatch):
    (file := tmp_path / "client.properties").write_text("security.protocol=SSL")
    monkeypatch.setenv("BARNABAS_COMMAND_CONFIG", str(file))
    command = [*BARNABAS, "run", "--topic", "orders", *BARNABAS, "topics", "list"]
    assert b"orders" in subprocess.check_output(command)


@pytest.mark.extended
def test_run_exports_the_client_settings():
    (port,) = claimable_ports(1)
    options = [
        "--port",
        str(port),
        "--security",
        "sasl_ssl",
        "--sasl-mechanism",
        "SCRAM-SHA-512",
        "--console",
    ]
    script = 'env; "$@" wait --topic extra && "$@" consume prices --from-beginning --exit-at-end'
    command = ["run", *options, "--seed", SEED, "sh", "-c", script, "sh", *BARNABAS]
    done = run(*BARNABAS, *command, KAFKA_CREATE_TOPICS="extra:1:1")
    for text in (
        f"KAFKA_BOOTSTRAP_SERVERS=127.0.0.1:{port}\n",
        "KAFKA_SECURITY_PROTOCOL=SASL_SSL\n",
        "KAFKA_SASL_PASSWORD=test-secret\n",
        "KAFKA_SSL_CA_LOCATION=/",
        "BARNABAS_CONSOLE_URL=http://",
        "\n2.50\n",
    ):
        assert text in done.stdout


@pytest.mark.extended
def test_restarting_serve_with_the_same_seed_file_does_not_apply_it_again(tmp_path, monkeypatch):
    def barnabas(*arguments):
        return CliRunner().invoke(root, [*arguments, "-b", served.bootstrap])

    user = "[users.alice]\npassword = 'x'\nacls = [{group = 'g', operations = ['read', 'READ']}]\n"
    (seed := tmp_path / "seed.toml").write_text(SEED.read_text() + user)
    monkeypatch.setenv("KAFKA_CREATE_TOPICS", "extra:2:1")
    authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    served = BarnabasBroker(
        tmp_path, overrides={"authorizer.class.name": authorizer, "super.users": "User:ANONYMOUS"}
    )
    command = served.command
    served.command = lambda: [*command(), "--seed", str(seed)]
    for _ in range(2):
        with served:
            assert barnabas("wait", "--topic", "extra").exit_code == 0
            values = barnabas("consume", "orders", "--from-beginning", "--exit-at-end").stdout.splitlines()
            assert sorted(values) == ["first", '{"total": 12}']
            assert len(json.loads(barnabas("acls", "list", "-o", "json").stdout)) == 1
            assert "alice" in barnabas("users", "list").stdout
            for option, text in ((["--topic", "b"], "no topic 'b'"), (["--brokers", "2"], "1 of 2 brokers")):
                late = barnabas("wait", *option, "--timeout", "0.1")
                assert (late.exit_code, text in late.output or "respon" in late.output) == (1, True)
    assert "users cannot log in" in served.log_path.read_text()


@pytest.mark.extended
def test_a_seed_that_failed_on_an_invalid_record_is_applied_in_full_once_corrected(tmp_path):
    text = "[topics.t]\nconfig.cleanup.policy = 'compact'\nrecords = [{key = 'a', value = '1'}, %s]"
    (seed := tmp_path / "seed.toml").write_text(text % "'no key'")
    served = BarnabasBroker(tmp_path)
    command = served.command
    served.command = lambda: [*command(), "--seed", str(seed)]
    with pytest.raises(AssertionError, match="a record of topic 't' was refused"), served:
        pass
    seed.write_text(text % "{key = 'b', value = '2'}")
    with served:
        consume = ["consume", "t", "--from-beginning", "--exit-at-end", "-b", served.bootstrap]
        assert CliRunner().invoke(root, consume).stdout.splitlines() == ["1", "2"]


@pytest.mark.extended
def test_run_forwards_sigterm_to_its_command():
    with subprocess.Popen(
        [*BARNABAS, "run", "sh", "-c", "echo; exec sleep 100"], stdout=subprocess.PIPE
    ) as process:
        process.stdout.readline()
        process.terminate()
    assert process.returncode == 128 + signal.SIGTERM


@pytest.mark.extended
def test_the_faults_command_adds_lists_and_clears_rules_only_on_a_broker_started_with_testing(tmp_path):
    def faults(*arguments):
        return CliRunner().invoke(root, ["faults", *arguments, "-b", served.bootstrap]).output

    served = BarnabasBroker(tmp_path)
    command = [*served.command(), "--topic", "a:2"]
    served.command = lambda: command
    with served:
        assert "started with --testing" in faults("disk-full")
    command.append("--testing")
    with served, Wire(served.port) as wire:
        assert "unknown API 'Prod'" in faults("drop-request", "Prod")
        assert faults("disk-full", "--topic", "a") == "1\n"
        assert wire.produce_values("a", [b"x"], 1) == 56
        assert json.loads(faults("list", "-o", "json"))[0]["hits"] == 1
        assert "disk_full topic=a" in faults("list")
        assert faults("clear", "1") == faults("advance-clock", "1") == ""
        assert wire.produce_values("a", [b"x"], 1) == 0
