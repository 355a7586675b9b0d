"""Large TLS responses on sender threads, and what can happen in the middle of one."""

import errno
import os
import random
import shutil
import subprocess
import threading
from contextlib import ExitStack, contextmanager
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from barnabas.base.clock import SystemClock
from barnabas.net import bulk_send
from barnabas.system import features
from barnabas.system.cold_reads import ColdReads
from barnabas.system.disk import OsDisk, OsFile
from barnabas.system.region import FileSlice, LeasedFile
from barnabas.system.worker import run_inline
from harness.certificates import Certificates
from harness.waiting import wait_until
from tests.net.running import TIMEOUT_S, Handler, Running, client_of

MIB = 1024 * 1024
CONTENT = random.Random(1).randbytes(2 * MIB)

pytestmark = pytest.mark.skipif(bulk_send.send_spans is None, reason="needs Linux and the C extension")


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    return Certificates(tmp_path_factory.mktemp("certificates"))


@pytest.fixture
def server(tmp_path, certificates, request):
    """Responds to a request with `layouts[request]`: bytes, and (position, length) for each slice."""
    path = tmp_path / "log"
    path.write_bytes(CONTENT)
    log = LeasedFile(OsDisk().open(str(path)))
    layouts = {b"large": [(0, len(CONTENT))], b"small": [b"small"]}
    handler = Handler(
        lambda connection, asked: connection.respond(
            [FileSlice(log, *part) if isinstance(part, tuple) else part for part in layouts[asked]]
        )
    )
    running = Running()
    listener = running.listen(
        handler,
        tls=certificates.config(),
        socket_send_buffer_bytes=-1,
        tls_read_bytes=getattr(request, "param", 65536),
    )

    @contextmanager
    def connect(**options):
        with client_of(listener, **options) as client:
            client.socket = certificates.client_context().wrap_socket(
                client.socket, server_hostname="localhost"
            )
            yield client

    with running:
        yield SimpleNamespace(
            running=running,
            handler=handler,
            listener=listener,
            log=log,
            path=path,
            layouts=layouts,
            connect=connect,
        )
    assert log.holders == 1
    log.release()


@pytest.fixture
def gate(monkeypatch):
    """Holds a sender thread after its first piece."""
    gate = SimpleNamespace(reached=threading.Event(), opened=threading.Event())

    def held(fd, buffer, position):
        if position:
            gate.reached.set()
            gate.opened.wait(TIMEOUT_S)
        return os.preadv(fd, [buffer], position)

    monkeypatch.setattr("barnabas.system.disk.read_nowait", held)
    return gate


@pytest.mark.repeats(cases=1)
@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("seed", range(4))
@pytest.mark.parametrize("server", [5000, 131072], indirect=True)
def test_responses_arrive_whole_although_the_socket_fills_and_pages_are_missing(server, seed, monkeypatch):
    chance, read_nowait, expected = random.Random(seed), features.read_nowait, {}

    def sometimes_cold(fd, buffer, position):
        if position % 37 == 0:
            raise BlockingIOError
        return read_nowait(fd, buffer[:100] if position % 5 == 0 else buffer, position)

    monkeypatch.setattr("barnabas.system.disk.read_nowait", sometimes_cold)
    for request in b"a", b"b", b"c":
        layout = server.layouts[request] = []
        for length in chance.choices([0, 1, 2000, 170_000, MIB], k=chance.randrange(10, 50)):
            layout += chance.randbytes(chance.choice([0, 40, 70_000])), (chance.randrange(MIB), length)
        expected[request] = b"".join(
            CONTENT[part[0] : sum(part)] if type(part) is tuple else part for part in layout
        )
    with server.connect(receive_buffer_bytes=100_000 if seed % 2 else None) as client:
        client.send(*expected)
        assert all(client.receive() == response for response in expected.values())
    server.handler.wait(lambda seen: seen.closed)
    assert server.handler.closed[0].bytes_sent == sum(4 + len(response) for response in expected.values())


def test_readers_that_stall_hold_no_thread(server):
    server.layouts[b"huge"] = server.layouts[b"large"] * 20
    with ExitStack() as clients:
        for _ in range(3):
            stalled = clients.enter_context(server.connect())
            stalled.send(b"huge")
            stalled.receive_exactly(100)
        assert clients.enter_context(server.connect()).ask(b"large") == CONTENT


def test_the_loop_serves_others_and_leaves_the_connection_to_the_thread(server, gate):
    with server.connect() as client, server.connect() as other:
        client.send(b"large")
        assert gate.reached.wait(TIMEOUT_S)
        received = server.handler.opened[0].bytes_received
        client.send(b"small")
        server.path.unlink()
        assert other.ask(b"small") == other.ask(b"small") == b"small"
        assert server.handler.opened[0].bytes_received == received
        gate.opened.set()
        assert [client.receive(), client.receive()] == [CONTENT, b"small"]


@pytest.mark.parametrize("how", ["close", "shutdown deadline", "reset", "truncation"])
def test_a_connection_that_ends_keeps_its_socket_and_file_until_the_thread_is_done(server, gate, how):
    with server.connect() as client:
        client.send(b"large")
        assert gate.reached.wait(TIMEOUT_S)
        (connection,), reactor = server.handler.opened, server.running.reactor
        assert client.receive_exactly(1004)[4:] == CONTENT[:1000]
        {
            "close": lambda: reactor.call_soon_threadsafe(lambda: connection.close("test")),
            "shutdown deadline": lambda: reactor.stop(0),
            "reset": client.reset,
            "truncation": lambda: os.truncate(server.path, 100_000),
        }[how]()
        wait_until(lambda: how == "truncation" or not connection.is_open, "the close")
        assert (server.log.holders, server.handler.closed) == (2, [])
        gate.opened.set()
        server.handler.wait(lambda seen: seen.closed)
    assert connection.bytes_sent < len(CONTENT)


def test_a_failed_read_of_uncached_pages_closes_the_connection(server, monkeypatch):
    monkeypatch.setattr(OsFile, "try_read_into", lambda *_: None)
    monkeypatch.setattr(OsFile, "bring_in", Mock(side_effect=OSError(errno.EIO, "a bad sector")))
    reactor = server.running.reactor
    reactor.cold_reads = ColdReads(
        lambda *job: reactor.call_soon(lambda: run_inline(*job)),
        clock=SystemClock(),
        threads=1,
        ahead_bytes_max=0,
    )
    with server.connect() as client:
        client.send(b"large")
        server.handler.wait(lambda seen: seen.closed)
    assert OsFile.bring_in.call_count == 1


def test_a_shutdown_finishes_the_response(server, gate):
    with server.connect() as client:
        client.send(b"large")
        assert gate.reached.wait(TIMEOUT_S)
        server.running.reactor.stop(60_000)
        wait_until(lambda: server.running.reactor.is_stopping, "the shutdown")
        gate.opened.set()
        assert client.receive() == CONTENT
        assert client.is_closed()


@pytest.mark.extended
@pytest.mark.skipif(not shutil.which("openssl"), reason="Python cannot request a key update")
def test_a_key_update_in_the_middle_of_a_response(server, gate, tmp_path):
    address, trace, output = f"127.0.0.1:{server.listener.port}", tmp_path / "trace", tmp_path / "output"
    command = ["openssl", "s_client", "-connect", address, "-quiet", "-no_ign_eof", "-msg", "-msgfile", trace]
    expected = (len(CONTENT).to_bytes(4) + CONTENT) * 2
    with (
        output.open("wb") as file,
        subprocess.Popen(command, stdin=subprocess.PIPE, stdout=file, bufsize=0) as client,
    ):
        client.stdin.write(b"\0\0\0\5large")
        assert gate.reached.wait(TIMEOUT_S)
        client.stdin.write(b"K\n")
        wait_until(lambda: "KeyUpdate" in trace.read_text(), "the key update")
        client.stdin.write(b"\0\0\0\5large")
        gate.opened.set()
        wait_until(lambda: output.stat().st_size == len(expected), "both responses")
    assert output.read_bytes() == expected
    assert trace.read_text().count("KeyUpdate") == 2
