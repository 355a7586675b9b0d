"""Test brokers inside processes that patch, fork, cancel or have unusual descriptors."""

import asyncio
import os
import shutil
import signal
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from barnabas.testing import KafkaBroker, StartupError, shutdown
from barnabas.testing.processes import wait_while
from harness import toolchain

pytestmark = pytest.mark.extended

USES_A_BROKER = """
from barnabas.testing import KafkaBroker
with KafkaBroker(topics="a") as kafka:
    kafka.produce("a", "x")
    kafka.kill()
    kafka.restart()
    with kafka.pause():
        pass
    assert len(kafka.wait_for_records("a")) == 1
"""

LOGS_IN_WITH_LIBRDKAFKA = """
from confluent_kafka import Producer
with KafkaBroker(oauth=True, topics="a") as kafka:
    producer = Producer(kafka.confluent_config)
    assert list(producer.list_topics(timeout=20).topics) == ["a"]
    del producer
"""

UNUSUAL_STATE = """
import os, select, signal, socket, tempfile

def non_blocking_pair(pair=socket.socketpair):  # as under gevent, whatever timeout is set later
    class Stubborn(socket.socket):
        def settimeout(self, seconds):
            super().settimeout(seconds or 60)
    return [Stubborn(fileno=one.detach()) for one in pair()]

socket.socketpair = non_blocking_pair
socket.setdefaulttimeout(60)
signal.signal(signal.SIGCHLD, signal.SIG_IGN)
signal.signal(signal.SIGPIPE, signal.SIG_DFL)
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM, signal.SIGCHLD])
reader, writer = os.pipe()
os.set_inheritable(writer, True)
os.chdir(gone := tempfile.mkdtemp())
os.rmdir(gone)
os.close(0)
os.close(2)
import sys
sys.stderr = sys.stdout
%s
    os.close(writer)
    assert select.select([reader], [], [], 60)[0], "a broker has inherited the pipe"
    os.kill(kafka.brokers[0]._process.pid, signal.SIGKILL)  # a crash, after which its socket is broken
    while kafka.brokers[0].is_running:
        pass
"""


def run_python(code, **variables):
    command = [sys.executable, "-c", code]
    done = subprocess.run(command, env=os.environ | variables, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")


def test_brokers_work_in_a_host_process_with_unusual_descriptors_and_signal_handlers():
    run_python(UNUSUAL_STATE % USES_A_BROKER)


def test_a_fork_server_that_cannot_start_reports_why(monkeypatch):
    shutdown()
    monkeypatch.setattr(sys, "executable", shutil.which("false"))
    with pytest.raises(StartupError, match="`barnabas run true` shows why"):
        KafkaBroker().start()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("packages", "patch"),
    [
        (
            ["gevent", "greenlet", "zope.event", "zope.interface"],
            "from gevent import monkey; monkey.patch_all()",
        ),
        (["eventlet", "greenlet", "dnspython"], "import eventlet; eventlet.monkey_patch()"),
    ],
    ids=["gevent", "eventlet"],
)
def test_brokers_start_after_monkey_patching(packages, patch):
    path = str(toolchain.installed_python(*packages))
    run_python(patch + USES_A_BROKER + LOGS_IN_WITH_LIBRDKAFKA, PYTHONPATH=path, PYTHONWARNINGS="ignore")


FORKING = """
import os, sys, barnabas.testing as testing

def start_and_wait():
    kafka = testing.KafkaBroker().start()
    kafka.pause()
    return f"{os.getpid()} {kafka.brokers[0]._process.pid} {kafka.brokers[0].data_dir.parent}"

with testing.KafkaBroker() as kafka:
    if os.fork() == 0:
        sys.exit()  # leaves the block, which must not close the parent's broker
    os.wait()
    kafka.produce("a", "x")
own = start_and_wait()
for name in ("idle", "worker"):
    if os.fork() == 0:
        if name == "worker":
            print(own, start_and_wait(), sep="\\n", flush=True)
        break
sys.stdin.read()
"""


def test_a_broker_exits_with_the_process_that_started_it_even_if_forks_of_that_process_live():
    def remains():
        try:
            os.kill(int(broker), 0)
        except ProcessLookupError:
            return os.path.exists(directory)
        return True

    with subprocess.Popen(
        [sys.executable, "-c", FORKING], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as host:
        for owner, broker, directory in [host.stdout.readline().split() for _ in range(2)]:  # noqa: B007
            assert remains()
            os.kill(int(owner), signal.SIGKILL)
            wait_while(remains)


@pytest.mark.parametrize("is_frozen", [False, True], ids=["polling", "in a request"])
def test_cancelled_async_waits_end_their_threads_and_never_block_the_default_executor(broker, is_frozen):
    def waiting_threads():
        return [one for one in threading.enumerate() if one.name == "barnabas-wait"]

    async def cancel():
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
        waits = [
            asyncio.create_task(broker.wait_for_records_async("a", timeout=1000)),
            asyncio.create_task(broker.wait_until_consumed_async("g", timeout=1000)),
        ]
        await asyncio.sleep(0)
        assert await asyncio.to_thread(lambda: len(waiting_threads())) == 2
        for wait in waits:
            wait.cancel()

    process = broker.brokers[0]._process
    if is_frozen:
        os.kill(process.pid, signal.SIGSTOP)
    asyncio.run(cancel())
    assert waiting_threads() or not is_frozen
    os.kill(process.pid, signal.SIGCONT)
    wait_while(waiting_threads)
