"""`barnabas cluster up`, and how it downloads Apache Kafka's controller."""

import os
import re
import signal
import socket
import subprocess
import sys
import tempfile
from contextlib import contextmanager
from pathlib import Path

import pytest
from click.testing import CliRunner

from barnabas.cli.root import root
from barnabas.operations.launcher.errors import LaunchError
from barnabas.operations.launcher.kafka_controller import controller_command, pinned_jars
from barnabas.operations.launcher.local_cluster import EMBEDDED_CONTROLLER, HOST, LocalCluster
from barnabas.operations.launcher.maven import CENTRAL, Repository, central_repository
from barnabas.system import features
from barnabas.testing import KafkaCluster
from harness import toolchain
from harness.confinement import Confinement
from harness.kafka import alive


def mirror(of, url, name="m"):
    return f"<mirror><id>{name}</id><mirrorOf>{of}</mirrorOf><url>{url}</url></mirror>"


def make_home(path, mirrors, servers=""):
    """Return the environment of a user with these Maven settings and an empty cache."""
    (path / ".m2").mkdir()
    (path / ".m2/settings.xml").write_text(
        f'<settings xmlns="http://maven.apache.org/SETTINGS/1.2.0"><mirrors>{mirrors}</mirrors>{servers}</settings>'
    )
    return dict.fromkeys(("HOME", "XDG_CACHE_HOME", "MAVEN_HOME"), str(path))


@pytest.mark.parametrize(
    ("mirrors", "expected"),
    [
        ("", Repository(CENTRAL)),
        (
            mirror("*,!central", "https://a.test") + mirror("external:http:*", "https://b.test"),
            Repository(CENTRAL),
        ),
        (mirror("*", "https://a.test") + mirror("central", "https://b.test"), Repository("https://b.test")),
        (mirror("x, external:*", "https://me:p%40@a.test/m2"), Repository("https://a.test/m2", "me:p@")),
        (mirror("*", "https://a.test", "private"), Repository("https://a.test", "me:secret")),
    ],
)
def test_the_mirror_is_chosen_as_maven_does(tmp_path, monkeypatch, mirrors, expected):
    login = "<id>private</id><username>me</username><password>${env.WORD}</password>"
    for name, value in (
        make_home(tmp_path, mirrors, f"<servers><server>{login}</server></servers>") | {"WORD": "secret"}
    ).items():
        monkeypatch.setenv(name, value)
    assert central_repository() == expected


def test_a_missing_or_altered_jar_is_refused(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    jar, repository = pinned_jars()[0]._replace(name="one.jar"), Repository(tmp_path.as_uri())
    with pytest.raises(LaunchError, match="cannot download"):
        jar.download(repository, lambda _: None)
    (tmp_path / "one.jar").write_bytes(b"other bytes")
    with pytest.raises(LaunchError, match="checksum"):
        jar.download(repository, lambda _: None)
    assert not jar.path.exists()


@pytest.mark.extended
def test_a_missing_or_old_java_gets_an_error_that_says_so(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.delenv("JAVA_HOME", raising=False)
    with pytest.raises(LaunchError, match=r"needs Java 17 .* none was found.*--controller embedded"):
        controller_command()
    (tmp_path / "java").write_text("#!/bin/sh\necho 'openjdk version \"1.8.0_412\"' >&2\n")
    (tmp_path / "java").chmod(0o755)
    with pytest.raises(LaunchError, match="is Java 8"):
        controller_command()


@pytest.mark.skipif(not features.IS_LINUX, reason="elsewhere the system never assigns a reserved port")
def test_a_port_stays_reserved_while_its_node_is_not_listening(tmp_path):
    with LocalCluster() as cluster:
        with pytest.raises(LaunchError, match="controller did not start"):
            cluster.start(tmp_path, ["false"], 3, 0, {})
        assert len(set(cluster.addresses)) == 4
        for address in cluster.addresses:
            with socket.socket() as other, pytest.raises(OSError, match="in use"):
                other.bind((HOST, int(address.partition(":")[2])))


def test_a_port_that_is_in_use_is_named(tmp_path):
    with socket.create_server((HOST, 0)) as other, LocalCluster() as cluster:
        port = other.getsockname()[1]
        with pytest.raises(LaunchError, match=f"{port}: .* in use; choose other ports"):
            cluster.start(tmp_path, ["false"], 1, port + 1, {})


@pytest.fixture
def home():
    """A home outside pytest's private directory, where access(2) fails for an unprivileged user."""
    with tempfile.TemporaryDirectory() as parent:
        os.chmod(parent, 0o711)
        (path := Path(parent, "home")).mkdir()
        yield path


def home_with_mirror(home, controller):
    for jar in pinned_jars() if controller == "kafka" else ():
        served = home / "mirror" / jar.name
        served.parent.mkdir(parents=True)
        served.symlink_to(toolchain.kafka_jars() / served.name)
    return make_home(home, mirror("*", (home / "mirror").as_uri()))


def min_isr(servers, topic):
    described = CliRunner().invoke(root, ["configs", "describe", "topics", topic, "--all", "-b", servers])
    return int(re.search(r"min\.insync\.replicas +(\d+) ", described.stdout)[1])


@contextmanager
def cluster_up(environment, *arguments, brokers=3):
    """Run `cluster up`, confined to writing in the home directory, and yield its bootstrap servers."""
    confinement = Confinement()
    command = confinement.prepare({"log.dirs": environment["HOME"]})
    command += [sys.executable, "-m", "barnabas", "cluster", "up", "--port", "0", "--brokers", str(brokers)]
    command += map(str, arguments)
    with subprocess.Popen(
        command, env=os.environ | environment, stdout=subprocess.PIPE, text=True
    ) as process:
        try:
            *table, ready = (process.stdout.readline() for _ in range(brokers + 3))
            yield ready.strip().split("=")[1]
        finally:
            process.send_signal(signal.SIGTERM)
    assert process.returncode == 0
    assert not any(alive(int(row.split()[2])) for row in table[1:])
    confinement.check()


@pytest.mark.extended
@pytest.mark.timeout(400)
@pytest.mark.parametrize(
    "controller", ["embedded", pytest.param("kafka", marks=[pytest.mark.interop, pytest.mark.slow])]
)
def test_cluster_up_creates_three_replicas_and_keeps_records_across_a_restart(home, controller):
    environment = home_with_mirror(home, controller)
    arguments = "--controller", controller, "--data-dir", home / "my cluster"
    with cluster_up(environment, *arguments) as servers:
        for line in (["topics", "create", "t"], ["produce", "t"]):
            assert CliRunner().invoke(root, [*line, "-b", servers], input="kept\n").exit_code == 0
        assert re.search(
            r"\nt +0 +\d +\d,\d,\d ", CliRunner().invoke(root, ["cluster", "describe", "-b", servers]).stdout
        )
    with cluster_up(environment, *arguments) as servers:
        assert min_isr(servers, "t") == 2
        read = CliRunner().invoke(root, ["consume", "t", "--from-beginning", "--exit-at-end", "-b", servers])
        assert read.stdout == "kept\n"


@pytest.mark.extended
@pytest.mark.timeout(400)
@pytest.mark.parametrize(
    "controller", ["embedded", pytest.param("kafka", marks=[pytest.mark.interop, pytest.mark.slow])]
)
@pytest.mark.parametrize("brokers", [1, 2])
def test_cluster_up_grows_to_three_brokers_and_its_topics_stay_writable(home, controller, brokers):
    environment = home_with_mirror(home, controller)
    arguments = "--controller", controller, "--data-dir", home / "cluster"
    with cluster_up(environment, *arguments, brokers=brokers) as servers:
        for line in (["topics", "create", "t"], ["produce", "t"]):
            assert CliRunner().invoke(root, [*line, "-b", servers], input="before\n").exit_code == 0
    with cluster_up(environment, *arguments) as servers:
        assert min_isr(servers, "t") == 1
        assert CliRunner().invoke(root, ["produce", "t", "-b", servers], input="after\n").exit_code == 0
        read = CliRunner().invoke(root, ["consume", "t", "--from-beginning", "--exit-at-end", "-b", servers])
        assert read.stdout == "before\nafter\n"


@pytest.mark.extended
@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ("--data-dir {}/kept", 1),
        ("--data-dir {}/kept --no-sync", 2**63 - 1),
        ("", 2**63 - 1),
        ("--override log.flush.interval.messages=1", 1),
    ],
)
def test_cluster_up_syncs_if_its_data_is_kept(home, options, expected):
    environment = {"HOME": str(home), "TMPDIR": str(home)}
    with cluster_up(environment, "--controller", "embedded", *options.format(home).split()) as servers:
        described = CliRunner().invoke(root, ["configs", "describe", "brokers", "1", "--all", "-b", servers])
    assert re.search(rf"log\.flush\.interval\.messages +{expected} ", described.stdout), described.output


def test_cluster_up_refuses_no_sync_with_the_setting_that_it_stands_for():
    line = ["cluster", "up", "--no-sync", "--override", "log.flush.interval.messages=1"]
    refused = CliRunner().invoke(root, line)
    assert refused.exit_code == 2
    assert "exclude each other" in refused.output


@pytest.mark.extended
def test_brokers_whose_controller_has_died_stop_cleanly_after_one_session(tmp_path):
    with LocalCluster() as cluster:
        cluster.start(tmp_path, EMBEDDED_CONTROLLER, 1, 0, {"broker.session.timeout.ms": "3000"})
        controller, broker = cluster.nodes
        controller.process.kill()
    assert broker.process.returncode == 0, "it was killed while it waited for the controller"


@pytest.mark.extended
def test_a_test_clusters_broker_waits_one_session_for_a_dead_controller():
    with KafkaCluster(1, config={"broker.session.timeout.ms": 3000}) as cluster:
        cluster._controller._end()
        cluster.brokers[0]._end(cleanly=True)  # raises if the process is still there after 30 s
        assert "stopping anyway" in cluster.brokers[0].log
