"""The image's entrypoint, health check and scripts, installed in a folder and run without a container."""

import os
import signal
import subprocess
import sys

import pytest

from barnabas.cli.container import health
from barnabas.cli.container.links import install
from barnabas.cli.container.options import run_tool
from barnabas.testing import KafkaBroker, KafkaCluster
from harness.waiting import poll

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the image is Linux")

SERVER = "--bootstrap-server=127.0.0.1:0"


@pytest.fixture(scope="module")
def root(tmp_path_factory):
    folder = tmp_path_factory.mktemp("image")
    install(folder)
    return folder


@pytest.mark.parametrize(
    ("line", "culprit", "own_command"),
    [
        ("kafka-topics --list --zookeeper z", "--zookeeper", "topics"),
        (f"kafka-topics {SERVER} --delete", "needs --topic", "topics"),
        (f"kafka-topics {SERVER} --delete --topic a --topic b", "only once", "topics"),
        (f"kafka-topics {SERVER} --delete --topic (", "--topic", "topics"),
        (f"kafka-topics {SERVER} --alter --topic a --config a=b", "configs alter", "topics"),
        (
            f"kafka-console-producer {SERVER} --topic a --property ignore.error=true",
            "ignore.error",
            "produce",
        ),
        (f"kafka-console-consumer {SERVER} --topic a --property print.key=1", "true or false", "consume"),
        (f"kafka-topics {SERVER} --list --under-replicated-partitions", "does not go with", "topics"),
        (f"kafka-console-producer {SERVER} --topic a --producer-property acks=2", "acks", "produce"),
        (
            f"kafka-console-consumer {SERVER} --topic a --group a --consumer-property group.id=b",
            "differ",
            "consume",
        ),
        (
            f"kafka-console-consumer {SERVER} --topic a --consumer-property security.protocol=x",
            "security.protocol",
            "consume",
        ),
        ("kafka-cluster unregister", "unregister", "cluster describe"),
        ("cub kafka-ready -z z 1 1", "-z", "wait"),
    ],
)
def test_a_refusal_names_the_option_and_our_command(line, culprit, own_command, capsys):
    name, *arguments = line.split()
    assert run_tool(name, arguments) == 1
    error = capsys.readouterr().err
    assert culprit in error
    assert f"`barnabas {own_command} --help`" in error


def test_client_properties_are_applied_or_warned_about(capfd, monkeypatch, tmp_path):
    def run(line):
        name, *arguments = line.split()
        assert run_tool(name, ["--bootstrap-server", broker.bootstrap_servers, *arguments]) == 0
        return capfd.readouterr()

    (tmp_path / "input").write_text("first\n")
    with KafkaBroker(topics="a") as broker, (tmp_path / "input").open() as lines:
        monkeypatch.setattr("sys.stdin", lines)
        given = "--producer-property acks=-1 --producer-property compression.type=gzip"
        assert "not used: x" in run(f"kafka-console-producer --topic a {given} --producer-property x=1").err
        (segment,) = broker.brokers[0].data_dir.glob("a-0/*.log")
        assert segment.read_bytes()[22] & 7 == 1  # the codec
        given = "--consumer-property group.id=g --command-property auto.offset.reset=earliest"
        assert run(f"kafka-console-consumer --topic a --max-messages 1 {given}").out == "first\n"
        broker.wait_until_consumed("g")
        assert run("kafka-topics --describe --under-replicated-partitions").out == ""
        assert run("kafka-topics --version").out.startswith("4.4.0 (Barnabas ")


@pytest.mark.slow
def test_under_replicated_partitions_are_listed(capfd):
    with KafkaCluster(topics="a", config={"default.replication.factor": "3"}) as cluster:
        cluster.brokers[2].stop()
        arguments = ["--bootstrap-server", cluster.bootstrap_servers, "--describe", "--topic", "a"]

        def printed():
            assert run_tool("kafka-topics", [*arguments, "--under-replicated-partitions"]) == 0
            return capfd.readouterr().out

        assert poll(printed, bool, "a partition").startswith("\tTopic: a\tPartition: 0\tLeader: ")


@pytest.mark.slow
@pytest.mark.parametrize(("brokers", "status"), [("1", 0), ("2", 1)])
def test_cub_counts_the_brokers(barnabas, brokers, status):
    assert run_tool("cub", ["kafka-ready", "-b", barnabas.bootstrap, brokers, "1"]) == status


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "status", "text"),
    [
        (["--version"], 0, "barnabas, version"),
        (["groups", "--help"], 0, "Usage: barnabas groups"),
        (["topcis"], 2, "No such command"),
        (["bash", "-c", "yes | true; echo $PIPESTATUS; exit 7"], 7, "141"),
        (["/missing.sh"], 127, "cannot run /missing.sh"),
    ],
)
def test_the_entrypoint_runs_our_commands_and_other_programs(root, arguments, status, text):
    command = [root / "opt/barnabas/libexec/entrypoint", *arguments]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == status
    assert text in done.stdout + done.stderr


@pytest.mark.parametrize(
    ("command", "is_healthy"),
    [
        ("bash\0-c\0kafka-topics --list", True),
        ("python\0/opt/barnabas/bin/barnabas\0serve\0", False),
        ("python\0/opt/barnabas/bin/barnabas\0cluster\0up\0", False),
        ("sh\0-c\0sleep 9; /etc/confluent/docker/run", False),
    ],
)
def test_only_a_container_that_starts_a_broker_must_have_one(tmp_path, command, is_healthy):
    (tmp_path / "1/fd").mkdir(parents=True)
    (tmp_path / "1/cmdline").write_text(command)
    assert (health.health_problem(tmp_path) is None) == is_healthy


@pytest.mark.parametrize(
    ("command", "script", "is_healthy"),
    [
        ("sh\0./start.sh", "sleep 60\nexec barnabas \\\n  serve", False),
        ("sh\0-c\0sleep 60; {folder}/start.sh", "/etc/confluent/docker/run", False),
        ("sh\0./start.sh", 'sleep 60; exec "/opt/barnabas/bin/barnabas" serve', False),
        ("sh\0./start.sh", "sleep 60; \"${BROKER}\" 'serve'", False),
        ("sh\0-c\0sleep 60; '/opt/barnabas/bin/barnabas' serve", "", False),
        ("sh\0-c\0sleep 60; '{folder}/with space.sh'", "barnabas serve", False),
        ("sh\0outer.sh", "barnabas cluster up", False),
        ("sh\0./start.sh\0serve", 'sleep 60; exec barnabas "$@"', False),
        ("sh\0./start.sh", 'echo "wait; barnabas serve is late"; sleep 9  # for barnabas serve', True),
        ("sh\0./start.sh", "barnabas serve a.properties --print-config; sleep 60", True),
        ("sh\0./start.sh", "echo 'no # comment' && barnabas serve --print-config; barnabas serve", False),
        ("sh\0./start.sh\0wait", 'sleep 60; exec barnabas "$@"', True),
        (
            "sh\0./start.sh",
            "# after barnabas serve\nkafka-topics --list; ./outer.sh; tail -f /dev/null",
            True,
        ),
    ],
)
def test_a_container_is_not_healthy_before_its_script_starts_the_broker(
    tmp_path, command, script, is_healthy
):
    (tmp_path / "1/fd").mkdir(parents=True)
    (tmp_path / "1/cwd").symlink_to(tmp_path)
    (tmp_path / "1/cmdline").write_text(command.format(folder=tmp_path))
    (tmp_path / "start.sh").write_text(script)
    (tmp_path / "with space.sh").write_text(script)
    (tmp_path / "outer.sh").write_text("sleep 60 && ./start.sh")
    assert (health.health_problem(tmp_path) is None) == is_healthy


@pytest.mark.skipif(sys.platform != "linux", reason="the image is Linux, unlike --portable")
def test_a_container_that_sets_listeners_needs_a_broker_whatever_starts_it(tmp_path):
    (tmp_path / "1/fd").mkdir(parents=True)
    (tmp_path / "1/cmdline").write_text("supervisord")
    (tmp_path / "1/environ").write_text("KAFKA_BROKER_ID=ignored\0KAFKA_LISTENERS=ignored\0A=b://c\0")
    assert health.health_problem(tmp_path) is None
    (tmp_path / "1/environ").write_text("A=b\0KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://kafka:9092\0")
    assert "has not started the broker" in health.health_problem(tmp_path)
    program = "from barnabas.system.ready_marker import *; set_ready_marker(''); input('ready')"
    with subprocess.Popen(
        [sys.executable, "-c", program], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as broker:
        assert broker.stdout.read(5) == b"ready"
        (tmp_path / "2").symlink_to(f"/proc/{broker.pid}")
        assert health.health_problem(tmp_path) is None
        broker.communicate(b"\n")


def test_the_command_in_the_containerfile_installs_the_programs(tmp_path):
    subprocess.run([sys.executable, "-m", "barnabas.cli.container.links", tmp_path], check=True)
    assert "from barnabas.cli.container.main" in (tmp_path / "opt/barnabas/libexec/entrypoint").read_text()


@pytest.mark.parametrize("is_image", [True, False])
def test_the_error_for_a_mount_of_another_user_names_the_images_user(tmp_path, is_image):
    # File modes do not stop root, who may be running this test.
    program = (
        "from barnabas.system.disk import OsDisk\n"
        "def deny(_, path): raise PermissionError(13, 'Permission denied', path)\n"
        "OsDisk.lock = deny\n"
        "import runpy; runpy.run_module('barnabas', run_name='__main__')"
    )
    command = [sys.executable, "-c", program, "serve", f"--data-dir={tmp_path}", "--listen=127.0.0.1:0"]
    environ = os.environ | {"BARNABAS_IMAGE": str(int(is_image))}
    done = subprocess.run(command, env=environ, capture_output=True, text=True, check=False, timeout=60)
    assert (done.returncode, "Permission denied" in done.stderr) == (1, True), done.stderr
    assert [word in done.stderr for word in ("uid 10001", "`user:`", "chown")] == [is_image] * 3


@pytest.mark.slow
def test_a_start_script_applies_log_levels_and_a_frozen_broker_is_unhealthy(root, tmp_path, monkeypatch):
    variables = {
        "BARNABAS_IMAGE": "1",
        "KAFKA_LOG4J_ROOT_LOGLEVEL": "warn",
        "KAFKA_LOG4J_LOGGERS": "kafka.controller=INFO, kafka.request.logger=ERROR,barnabas=LOUD",
    }
    command = [root / "etc/confluent/docker/run", "--ephemeral", "--listen=127.0.0.1:0"]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen(command, env=os.environ | variables, text=True, **pipes) as broker:
        try:
            address = broker.stdout.readline().split()[-1]
            describe = ["configs", "describe", "broker-loggers", "1", "-b", address]
            levels = subprocess.check_output([sys.executable, "-m", "barnabas", *describe], text=True).split()
            assert levels[levels.index("root") + 1] == "WARN"
            assert levels[levels.index("kafka.request.logger") + 1] == "ERROR"
            (tmp_path / "1").symlink_to(f"/proc/{broker.pid}")
            assert health.health_problem(tmp_path) is None
            monkeypatch.setattr(health, "_TIMEOUT_S", 0.2)
            broker.send_signal(signal.SIGSTOP)
            assert "no response" in health.health_problem(tmp_path)
        finally:
            broker.send_signal(signal.SIGCONT)
            broker.terminate()
        ignored = [line.split()[2] for line in broker.stderr if "is ignored" in line]
    assert ignored == ["kafka.controller=INFO", "barnabas=LOUD"]


@pytest.mark.slow
def test_a_local_cluster_is_healthy_once_it_is_ready(root, tmp_path):
    command = [root / "opt/barnabas/libexec/entrypoint", "cluster", "up", "--controller=embedded", "--port=0"]
    environ = os.environ | {"BARNABAS_IMAGE": "1"}
    with subprocess.Popen(command, env=environ, stdout=subprocess.PIPE, text=True) as cluster:
        try:
            assert any(line.startswith("ready:") for line in cluster.stdout)
            (tmp_path / "1").symlink_to(f"/proc/{cluster.pid}")
            assert health.health_problem(tmp_path) is None
        finally:
            cluster.terminate()
