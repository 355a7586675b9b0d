"""queued.max.request.bytes over real sockets."""

import random
from concurrent.futures import ThreadPoolExecutor

import pytest

from barnabas.net import frame_memory, request_budget
from barnabas.net.listener_config import ConnectionLimits
from harness.certificates import Certificates
from harness.waiting import wait_until
from tests.net.running import Handler, Running, client_of, echo


@pytest.mark.extended
@pytest.mark.parametrize("tls", [False, True])
@pytest.mark.parametrize("budget", [1, 3_000_000])
def test_concurrent_requests_exceed_the_memory_budget_by_at_most_one_request(
    tmp_path, monkeypatch, budget, tls
):
    monkeypatch.setattr(frame_memory, "POOL_BUFFERS_MAX", 0)  # the pool has a bound of its own
    running = Running(limits=ConnectionLimits(queued_max_request_bytes=budget))
    certificates = Certificates(tmp_path) if tls else None
    held = []

    def measure(connection, frame):
        held.append(sum(one._input.waiting_bytes for one in running.reactor.connections()))
        connection.respond([frame[-8:]])

    def send(seed):
        draw = random.Random(seed)
        bodies = [draw.randbytes(size) for size in [2_000_000, *draw.choices([10, 66_000, 300_000], k=8)]]
        with client_of(listener) as client:
            if tls:
                client.socket = certificates.client_context().wrap_socket(
                    client.socket, server_hostname="localhost"
                )
            client.send(*bodies)
            return [client.receive() for _ in bodies] == [body[-8:] for body in bodies]

    listener = running.listen(Handler(measure), tls=certificates.config() if tls else None)
    with running, ThreadPoolExecutor(12) as pool:
        assert all(pool.map(send, range(12)))
    assert max(held) <= budget + 2_000_000 + 12 * 128 * 1024


def test_a_stalled_sender_is_closed_only_when_another_request_waits_for_its_memory(monkeypatch):
    monkeypatch.setattr(request_budget, "CHECK_INTERVAL_MS", 200)
    running = Running(limits=ConnectionLimits(queued_max_request_bytes=1))
    handler = Handler(echo)
    listener = running.listen(handler)
    with running, client_of(listener) as stalled, client_of(listener) as other:
        stalled.socket.sendall((10_000_000).to_bytes(4) + bytes(200_000))
        wait_until(lambda: running.on_loop(listener.statistics).bytes_received > 200_000, "its reservation")
        assert other.ask(bytes(60_000)) == bytes(60_000)
        assert handler.closed == []
        assert other.ask(bytes(500_000)) == bytes(500_000)
        assert stalled.is_closed()
        assert running.on_loop(running.reactor.statistics).turns < 500, "waiting made the loop spin"
