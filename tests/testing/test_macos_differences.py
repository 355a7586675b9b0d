"""Test brokers in a Python that imitates macOS. `./dev test --portable` runs other tests that way too."""

import os
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from barnabas.system import features, sockets

pytestmark = pytest.mark.extended

PORTABLE = Path(__file__).parents[1] / "support" / "portable"


def as_on_macos(program):
    environment = os.environ | {"PYTHONPATH": str(PORTABLE)}
    done = subprocess.run(
        [sys.executable, "-c", program], env=environment, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


def test_brokers_start_although_a_socket_that_is_closed_in_flight_is_shut_down():
    program = """
import os, signal, threading
from barnabas.testing import KafkaBroker, processes
with KafkaBroker():
    os.kill(processes.FORK_SERVER.pid, signal.SIGSTOP)  # it is slow to receive
    threading.Timer(0.3, os.kill, (processes.FORK_SERVER.pid, signal.SIGCONT)).start()
    with KafkaBroker() as kafka:
        kafka.produce("t", "stored")
        kafka.restart()
        print(kafka.records("t")[0].value)
"""
    assert as_on_macos(program) == "b'stored'\n"


def test_a_forked_broker_reads_a_document_without_asking_the_system_for_proxies(tmp_path):
    (tmp_path / "keys").write_text("content")
    program = f"""
import os
from barnabas.security.documents import read_document
if not (pid := os.fork()):
    os._exit(read_document({(tmp_path / "keys").as_uri()!r}) != b"content")
print(os.waitpid(pid, 0)[1])
"""
    assert as_on_macos(program) == "0\n"


def test_a_fork_server_that_has_died_is_reaped():
    program = """
import os, signal
from barnabas.testing import KafkaBroker, processes, shutdown
KafkaBroker().start().close()
os.kill(pid := processes.FORK_SERVER.pid, signal.SIGKILL)
os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)
shutdown()
print(os.path.exists(f"/proc/{pid}"))
"""
    assert as_on_macos(program) == "False\n"


def test_a_reserved_port_stays_reserved_while_no_server_listens(monkeypatch):
    monkeypatch.setattr(features, "IS_LINUX", False)
    monkeypatch.setattr(os, "urandom", bytes)  # every search begins at the same port
    with ExitStack() as held:
        first, second = (sockets.reserve_port(held, "127.0.0.1", 0) for _ in range(2))
        assert first < second < 32_768
        assert sockets.is_free("127.0.0.1", first)
        with pytest.raises(OSError, match="in use"):
            sockets.reserve_port(held, "127.0.0.1", first)
    with ExitStack() as held:
        assert sockets.reserve_port(held, "127.0.0.1", first) == first
