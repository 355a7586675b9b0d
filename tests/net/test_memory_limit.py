"""The total bounds on what connections hold, over real sockets."""

import time
from contextlib import ExitStack, suppress

import pytest

from barnabas.net import frame_memory, handshakes
from barnabas.net.listener_config import ConnectionLimits
from harness.certificates import Certificates
from harness.waiting import wait_until
from tests.net.running import Handler, Running, client_of, echo

LIMIT = 4_000_000


def serve(connection, frame):
    if frame == b"park":
        connection.memory.hold(900_000)
    elif frame != b"small":
        connection.respond([bytes(1_500_000) if frame == b"large" else frame[:8]])


def framed(body):
    return len(body).to_bytes(4) + body


@pytest.mark.parametrize(
    "sent",
    [framed(bytes(900_000))[:-1], framed(b"large"), framed(b"park"), framed(b"small") * 3000],
    ids=["partial request", "unread response", "parked request", "queued requests"],
)
def test_connections_that_hold_memory_are_closed_at_the_limit_while_other_clients_are_served(
    monkeypatch, sent
):
    monkeypatch.setattr(frame_memory, "POOL_BUFFERS_MAX", 0)
    running, handler = Running(limits=ConnectionLimits(memory_bytes_max=LIMIT)), Handler(serve)
    listener, memory = running.listen(handler), running.reactor.memory
    with running, client_of(listener) as idle, client_of(listener) as working:
        with ExitStack() as stack:
            for _ in range(20):
                with suppress(ConnectionError):
                    stack.enter_context(client_of(listener, receive_buffer_bytes=4096)).socket.sendall(sent)
            handler.wait(lambda seen: len(seen.closed) >= 15)
            time.sleep(0.2)  # makes the other connections older; it is not a wait for a condition
            assert working.ask(bytes(1_000_000)) == bytes(8)
            assert idle.ask(b"hello") == b"hello"
            assert running.on_loop(lambda: memory.held_bytes) <= LIMIT
        wait_until(lambda: memory.held_bytes == 0, "all memory to be given back")


def test_the_oldest_pending_tls_handshakes_are_closed_at_the_handshake_limit(tmp_path, monkeypatch):
    monkeypatch.setattr(handshakes, "TLS_HANDSHAKES_MAX", 3)
    running, certificates = Running(), Certificates(tmp_path)
    listener = running.listen(Handler(echo), tls=certificates.config(handshake_timeout_ms=600_000))
    with running, ExitStack() as stack:
        *silent, client = [stack.enter_context(client_of(listener)) for _ in range(5)]
        client.socket = certificates.client_context().wrap_socket(client.socket, server_hostname="localhost")
        assert client.ask(b"hello") == b"hello"
        assert [one.is_closed() for one in silent[:2]] == [True, True]
        assert listener.traffic.handshaking == 2


def test_slow_pipelined_requests_are_spread_over_event_loop_iterations():
    running, turns = Running(), []

    def slow(connection, frame):
        turns.append(running.reactor.statistics().turns)
        time.sleep(0.012)
        connection.respond([frame])

    listener = running.listen(Handler(slow))
    with running, client_of(listener) as client:
        client.send(*[b"x"] * 12)
        assert [client.receive() for _ in range(12)] == [b"x"] * 12
    assert max(map(turns.count, turns)) <= 2
