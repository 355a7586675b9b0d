"""The package as users get it: installed outside the checkout, without extras or pinned versions.

BARNABAS_TEST_PYTHONS lists the interpreters to install on, separated as in PATH; the default is this one.
"""

import os
import subprocess
import sys
import sysconfig
import time
import tomllib
from pathlib import Path

import pytest

from harness.broker import BarnabasBroker
from tests.install import released_data, released_tiered_data

ROOT = Path(__file__).resolve().parents[2]
PYTHONS = os.environ.get("BARNABAS_TEST_PYTHONS", sys.executable).split(os.pathsep)
PARTITIONS = 1200
PIP = [sys.executable, "-m", "pip", "--quiet"]

pytestmark = pytest.mark.timeout(900)


def install(python, *packages):
    """Install into a new `venv` in the current folder. A pip of its own would take seconds more."""
    subprocess.check_call([python, "-m", "venv", "--without-pip", "venv"])
    subprocess.check_call([*PIP, "--python=venv/bin/python", "install", *packages])


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("state", released_data.STATES)
def test_data_of_the_first_release_opens_with_nothing_missing(state, tmp_path):
    released_data.check(tmp_path, state)


@pytest.mark.extended
@pytest.mark.parametrize("state", released_data.STATES)
def test_data_and_remote_tier_of_the_first_tiered_release_open_with_nothing_missing(state, tmp_path):
    released_tiered_data.check(tmp_path, state)


@pytest.mark.slow
@pytest.mark.parametrize("python", PYTHONS)
@pytest.mark.parametrize(
    "platform",
    ["musllinux_1_{}_x86_64", "musllinux_1_{}_aarch64", "macosx_1{}_0_arm64", "macosx_1{}_0_x86_64"],
)
def test_no_dependency_needs_a_compiler(platform, python, tmp_path):
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    needed = project["dependencies"] + project["optional-dependencies"]["web"]
    version = subprocess.check_output([python, "--version"], text=True).split()[1]
    # pip does not infer the older musllinux tag from the newer one.
    target = [
        f"--python-version={version}",
        *(f"--platform={platform.format(release)}" for release in (1, 2)),
    ]
    subprocess.check_call([*PIP, "download", "--only-binary=:all:", *target, *needed], cwd=tmp_path)


@pytest.mark.slow
@pytest.mark.parametrize("python", PYTHONS)
@pytest.mark.parametrize(("source", "native"), [("wheel", True), ("git", True), ("git", False)])
def test_an_installed_broker_with_1024_descriptors_keeps_1200_partitions_across_a_kill(
    source, native, python, wheel, tmp_path, monkeypatch
):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("PYTHONPATH", raising=False)
    monkeypatch.setenv("KAFKA_BROKERS", "localhost:9092")  # an application's own variable
    monkeypatch.delenv("BARNABAS_PURE", raising=False)
    if not native:
        monkeypatch.setenv("CC", "false")
    install(python, wheel if source == "wheel" else f"git+{ROOT.as_uri()}")
    program = ["sh", "-c", 'ulimit -n 1024 && exec venv/bin/barnabas "$@"', "sh"]  # soft and hard
    notice = subprocess.run([*program, "--version"], capture_output=True, text=True, check=True).stderr
    assert notice == "" if native else "the C extension is not built" in notice
    corpus = sorted(Path(sysconfig.get_path("stdlib")).glob("*.py"))
    lines = [line for path in corpus for line in path.read_bytes().splitlines()]
    assert len(lines) > 50_000

    with BarnabasBroker(tmp_path, program=program) as broker:
        topic = ["corpus", "-b", broker.bootstrap]
        subprocess.check_call([*program, "topics", "create", *topic, f"--partitions={PARTITIONS}"])
        numbered = b"".join(b"%d:%s\n" % pair for pair in enumerate(lines))
        subprocess.run([*program, "produce", *topic, "-k:", "--codec=zstd"], input=numbered, check=True)
        broker.kill()
        broker.start()
        for protocol in ("classic", "consumer"):
            partitions = read_as_group(broker, protocol, len(lines))
            assert all(records and records == sorted(records) for records in partitions)
            assert sorted(record for records in partitions for record in records) == list(enumerate(lines))
    assert "Traceback" not in broker.log_path.read_text()

    for state in released_data.STATES:
        released_data.check(tmp_path / state, state, program)


@pytest.mark.slow
@pytest.mark.parametrize("python", PYTHONS)
def test_installing_registers_the_pytest_plugin(python, wheel, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("PYTHONPATH", raising=False)
    install(python, wheel, "pytest")
    Path("test_user.py").write_text(
        "def test(kafka_broker, kafka_cluster):\n"
        "    for kafka in (kafka_broker, kafka_cluster):\n"
        "        kafka.produce('t', 'x')\n"
        "        assert len(kafka.records('t')) == 1\n"
    )
    subprocess.check_call(["venv/bin/pytest", "test_user.py"])


def read_as_group(broker, protocol, count):
    """Return each partition's numbered lines. With the `consumer` protocol the broker resolves the regex."""
    partitions = [[] for _ in range(PARTITIONS)]
    deadline = time.monotonic() + 90
    with released_data.consumer(broker, protocol, {"group.protocol": protocol}) as member:
        member.subscribe(["^corp.*"])
        while sum(map(len, partitions)) < count:
            assert time.monotonic() < deadline
            for message in member.consume(10_000, 0.2):
                assert message.error() is None
                partitions[message.partition()].append((int(message.key()), message.value()))
        member.commit(asynchronous=False)
        assert sum(partition.offset for partition in member.committed(member.assignment(), 30)) == count
    return partitions
