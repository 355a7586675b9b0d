"""kafka-python's own consumer, producer and admin integration tests, run against Barnabas.

The tests come with the library's source distribution. Its harness accepts a running broker (KAFKA_URI), but
imports a module that the distribution lacks, so a stub is added.
"""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from harness import toolchain
from harness.broker import BarnabasBroker
from harness.ports import free_ports
from harness.security import AUTHORIZER

pytestmark = [pytest.mark.interop, pytest.mark.slow, pytest.mark.timeout(600)]

FILES = {"consumer": 11, "producer": 17, "admin": 19}
"""The minimum number of passing tests in each file."""

SERVICE = '''"""Stands in for a module that the source distribution leaves out."""


class ExternalService:
    def __init__(self, host, port):
        self.host, self.port = host, port


class SpawnedService:
    pass
'''


@pytest.fixture(scope="module")
def sources() -> Path:
    folder = toolchain.kafka_python_sources()
    (folder / "test" / "__init__.py").touch()
    (folder / "test" / "service.py").write_text(SERVICE)
    return folder


@pytest.mark.parametrize("part", FILES)
def test_kafka_pythons_own_tests_pass(part: str, sources: Path, tmp_path: Path) -> None:
    (port,) = free_ports(1)
    # Its tests expect broker 0, with an advertised address as in Kafka's own configuration files, and
    # sessions of 3 s.
    overrides = {
        "node.id": "0",
        "num.partitions": "4",
        "group.min.session.timeout.ms": "1000",
        "advertised.listeners": f"PLAINTEXT://127.0.0.1:{port}",
    }
    broker = BarnabasBroker(tmp_path, overrides=overrides | AUTHORIZER)
    broker.port = port
    with broker:
        environment = {
            **os.environ,
            "KAFKA_URI": f"kafka://{broker.bootstrap}",
            "KAFKA_VERSION": "4.3.0",
            "KAFKA_ROOT": str(tmp_path),
            "PYTHONPATH": str(sources),
        }
        command = [
            sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", "--tb=short", "--show-capture=no",
            "--timeout=90", "--timeout-method=signal", "-rA", _node(part),
        ]  # fmt: skip
        done = subprocess.run(
            command, cwd=sources, env=environment, capture_output=True, text=True, check=False, timeout=500
        )
    assert done.returncode == 0, done.stdout[-6000:]
    passed = len(re.findall(r"^PASSED ", done.stdout, re.MULTILINE))
    assert passed >= FILES[part], done.stdout[-3000:]


def _node(part: str) -> str:
    return f"test/integration/test_{part}_integration.py"
