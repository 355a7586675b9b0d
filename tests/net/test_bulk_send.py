"""Responses of many slices, from the loop and from sender threads."""

import errno
import os
import queue
import random
import socket
import threading
from contextlib import closing
from types import SimpleNamespace

import pytest

from barnabas.base.clock import SystemClock
from barnabas.net import bulk_send
from barnabas.system.cold_reads import ColdReads
from barnabas.system.descriptors import TABLE
from barnabas.system.disk import OsDisk, OsFile
from barnabas.system.page_cache import PageCache
from barnabas.system.region import FileSlice, LeasedFile
from harness.waiting import wait_until
from tests.net.running import TIMEOUT_S, Handler, Running, client_of

MIB = 1024 * 1024
CONTENT = random.Random(1).randbytes(5 * MIB)

threaded = pytest.mark.skipif(bulk_send.send_spans is None, reason="needs Linux and the C extension")


@pytest.fixture
def server(tmp_path):
    """Responds to a request with `layouts[request]`: bytes, and (file, position, length) for each slice."""
    (tmp_path / "log").write_bytes(CONTENT)
    log = LeasedFile(OsDisk().open(str(tmp_path / "log")))
    layouts = {b"large": [b"head", (log, 0, MIB)], b"small": [b"small"]}
    errors = []

    def respond(connection, request):
        connection.respond([FileSlice(*p) if isinstance(p, tuple) else p for p in layouts[request]])

    running = Running(on_slice_error=lambda failed, error: errors.append((failed.path, error.errno)))
    handler = Handler(respond)
    listener = running.listen(handler, socket_send_buffer_bytes=-1)
    with running:
        yield SimpleNamespace(
            running=running, handler=handler, listener=listener, log=log, layouts=layouts, errors=errors
        )
    assert log.holders == 1
    log.release()


@pytest.fixture
def gate(monkeypatch):
    """Holds a sender thread just before its system calls."""
    gate = SimpleNamespace(reached=threading.Event(), opened=threading.Event(), sent=[])
    send_spans = bulk_send.send_spans

    def held(*arguments):
        gate.reached.set()
        gate.opened.wait(TIMEOUT_S)
        result = send_spans(*arguments)
        gate.sent.append(result[0])
        return result

    monkeypatch.setattr(bulk_send, "send_spans", held)
    return gate


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("seed", range(6))
@pytest.mark.parametrize("has_threads", [False, pytest.param(True, marks=threaded)])
def test_pipelined_responses_arrive_in_order_and_are_counted(server, seed, has_threads):
    if not has_threads:
        server.listener.traffic.run_sender = None
    rng = random.Random(seed)
    expected, slice_bytes = {}, 0
    for request in b"a", b"b", b"c", b"d":
        layout = server.layouts[request] = []
        for length in rng.choices(
            [0, 1, 2000, 40_000, 170_000, 4 * MIB + 1], [9] * 5 + [1], k=rng.randrange(50)
        ):
            layout += rng.randbytes(rng.choice([0, 40, 70_000])), (server.log, rng.randrange(MIB), length)
            slice_bytes += length
        expected[request] = b"".join(CONTENT[p[1] : p[1] + p[2]] if type(p) is tuple else p for p in layout)
    with client_of(server.listener, receive_buffer_bytes=100_000 if seed % 2 else None) as client:
        client.send(*expected)
        assert all(client.receive() == response for response in expected.values())
    server.handler.wait(lambda seen: seen.closed)
    counted = server.running.on_loop(server.listener.statistics)
    assert counted.bytes_sent == sum(4 + len(response) for response in expected.values())
    assert counted.zero_copy_bytes + counted.staged_bytes == slice_bytes


@threaded
def test_a_sender_thread_refills_a_small_fixed_buffer_and_gives_up_on_a_stalled_peer(tmp_path):
    (tmp_path / "log").write_bytes(CONTENT)
    with (
        (tmp_path / "log").open("rb") as log,
        socket.create_server(("127.0.0.1", 0)) as listening,
        socket.create_connection(listening.getsockname()) as peer,
        listening.accept()[0] as own,
    ):
        own.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 102_400)
        own.setblocking(False)
        sent, is_blocked = bulk_send.send_spans(own.fileno(), [(log.fileno(), 0, 5 * MIB)], False, True)
        assert (0 < sent < MIB, is_blocked) == (True, True)
        received = []
        reader = threading.Thread(target=lambda: received.append(peer.makefile("rb").read(5 * MIB)))
        reader.start()
        while sent < 5 * MIB:
            sent += bulk_send.send_spans(own.fileno(), [(log.fileno(), sent, 5 * MIB - sent)], False, True)[0]
        reader.join()
    assert received == [CONTENT]


def test_many_small_file_slices_are_sent_in_few_system_calls(server):
    server.layouts[b"many"] = [b"head", (server.log, 0, 2000)] * 100
    with client_of(server.listener) as client:
        assert client.ask(b"many") == (b"head" + CONTENT[:2000]) * 100
    counted = server.running.on_loop(server.listener.statistics)
    assert counted.sends - counted.partial_sends <= 4


def test_stalled_readers_do_not_block_the_sender_threads_for_another_client(server):
    server.layouts[b"huge"] = [(server.log, 0, 5 * MIB)] * 8
    listener = server.listener
    with client_of(listener) as one, client_of(listener) as two, client_of(listener) as reading:
        for stalled in one, two:
            stalled.send(b"huge")
            stalled.receive_exactly(100)
        assert reading.ask(b"large") == b"head" + CONTENT[:MIB]


@threaded
def test_a_threaded_send_blocks_no_other_client_and_survives_the_closing_of_idle_descriptors(server, gate):
    with client_of(server.listener) as client, client_of(server.listener) as other:
        client.send(b"large")
        assert gate.reached.wait(TIMEOUT_S)
        client.send(b"small", b"large")
        assert other.ask(b"small") == b"small"
        TABLE.relieve(OSError(errno.EMFILE, "no descriptors"))
        gate.opened.set()
        large = b"head" + CONTENT[:MIB]
        assert [client.receive() for _ in range(3)] == [large, b"small", large]
    assert gate.sent[0] > 8


@threaded
@pytest.mark.parametrize("how", ["close", "stop"])
def test_a_close_or_shutdown_keeps_the_socket_and_file_lease_until_a_threaded_send_ends(server, gate, how):
    reactor = server.running.reactor
    with client_of(server.listener) as client:
        client.send(b"large")
        assert gate.reached.wait(TIMEOUT_S)
        (connection,) = server.handler.opened
        reactor.call_soon_threadsafe(lambda: connection.close("test") if how == "close" else reactor.stop(0))
        wait_until(lambda: not connection.is_open, "the close")
        assert server.log.holders == 2
        gate.opened.set()
        assert client.receive_exactly(1008)[8:] == CONTENT[:1000]
        server.handler.wait(lambda seen: seen.closed)
    assert [connection.bytes_sent] == gate.sent


@pytest.mark.parametrize("has_threads", [False, pytest.param(True, marks=threaded)])
def test_bytes_that_were_sent_right_before_a_failure_are_counted(server, has_threads):
    if not has_threads:
        server.listener.traffic.run_sender = None
    server.layouts[b"cut"] = [(server.log, 0, 100_000), (server.log, len(CONTENT), MIB)]
    with client_of(server.listener) as client, pytest.raises(EOFError, match=r"^100000 of"):
        client.ask(b"cut")
    server.handler.wait(lambda seen: seen.closed)
    assert server.handler.closed[0].bytes_sent == 4 + 100_000


@threaded
def test_a_cancelled_send_does_not_touch_the_socket():
    ours, theirs = socket.socketpair()
    with ours, theirs:
        bulk = bulk_send.BulkSend(ours.fileno(), [b"late"], 0, MIB)
        bulk.cancel()
        bulk.run()
        ours.send(b"next")
        assert theirs.recv(100) == b"next"


def test_an_unreadable_file_is_reported_as_a_slice_failure_and_a_reset_is_not(server):
    write_only = OsFile("unreadable", os.open(server.log.file.path, os.O_WRONLY), PageCache())
    server.layouts[b"broken"] = [(server.log, 0, MIB), (LeasedFile(write_only), 0, MIB)]
    server.layouts[b"huge"] = [(server.log, 0, 5 * MIB)] * 8
    with closing(write_only), client_of(server.listener) as client, client_of(server.listener) as leaving:
        leaving.send(b"huge")
        leaving.receive_exactly(MIB)
        leaving.reset()
        with pytest.raises(EOFError, match=f"^{MIB} of"):
            client.ask(b"broken")
        server.handler.wait(lambda seen: len(seen.closed) == 2)
    assert server.errors == [("unreadable", errno.EBADF)]


def test_an_uncached_slice_waits_for_a_reader_thread_while_cached_ones_are_sent(server, tmp_path):
    with closing(OsDisk().open(str(tmp_path / "cold"), create=True)) as cold:
        cold.truncate(MIB)  # a hole is not in the page cache until it is read
        (cache := PageCache()).holds(cold.fileno(), 0, MIB)
        if cache._call is None or cold.is_cached(0, MIB):
            pytest.skip("this system cannot tell what is in the page cache")
        reads = queue.SimpleQueue()
        server.running.reactor.cold_reads = ColdReads(
            lambda *read: reads.put(read), clock=SystemClock(), threads=1, ahead_bytes_max=0
        )
        server.layouts[b"cold"] = [(server.log, 0, MIB), (LeasedFile(cold), 0, MIB)]
        with client_of(server.listener) as client, client_of(server.listener) as other:
            client.send(b"cold")
            assert client.receive_exactly(4 + MIB)[4:] == CONTENT[:MIB]
            work, done = reads.get(timeout=TIMEOUT_S)
            assert other.ask(b"large") == b"head" + CONTENT[:MIB]
            work()
            server.running.on_loop(lambda: done(None))
            assert client.receive_exactly(MIB) == bytes(MIB)
