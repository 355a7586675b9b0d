"""A client that hangs up in a slow response gets smaller ones, on both paths. The clock makes it slow."""

import socket

import pytest

from barnabas import native
from barnabas.net.local_client import ask
from barnabas.protocol import messages as m
from barnabas.system.features import IS_LINUX
from harness.batches import current_batch
from harness.waiting import wait_until
from harness.wire import Wire
from tests.support.aging import AgingBroker

PARTITIONS, SMALL, LARGE = 4, current_batch(1, 20_000), current_batch(1, 900_000)
EVERYTHING = 3 * 40 * len(SMALL) + len(LARGE)


@pytest.fixture(params=["extension", "python", "no TCP_INFO"])
def broker(request, tmp_path, monkeypatch):
    if request.param == "python":
        monkeypatch.setattr(native, "extension", None)
    if request.param == "no TCP_INFO":
        monkeypatch.setattr("barnabas.net.transport.read_tcp_state", lambda _: None)
    with AgingBroker(tmp_path, "socket.send.buffer.bytes=65536") as broker, Wire(broker.port) as wire:
        wire.make_topic("t", PARTITIONS)
        for partition, batch in [(0, SMALL), (1, SMALL), (2, SMALL)] * 40 + [(3, LARGE)]:
            assert not wire.produce("t", batch, partition).error_code
        yield broker


def fetch(**fields):
    partitions = [
        m.FetchRequestFetchPartition(partition=number, partition_max_bytes=1 << 20)
        for number in range(PARTITIONS)
    ]
    topics = [m.FetchRequestFetchTopic(topic="t", partitions=partitions)]
    return m.FetchRequest(
        **{"max_wait_ms": 600_000, "min_bytes": 1, "max_bytes": 50 << 20, "topics": topics} | fields
    )


def sizes(response):
    assert not response.error_code
    return {one.partition_index: len(one.records) for one in response.responses[0].partitions if one.records}


def hang_up(broker, after_ms):
    with Wire(broker.port) as wire:
        wire.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
        wire.send(fetch(), 12)
        assert wire.is_readable(60)
        broker.advance(after_ms)
        with wire.sock.makefile("rb") as stream:
            stream.read(600_000)
    fetchers = broker.broker.services.fetch_history.fetchers
    wait_until(lambda: not any(one.is_open for one in list(fetchers.values())), "the close")


@pytest.mark.parametrize("has_session", [False, True])
def test_f47_responses_fit_without_parking_or_starving(broker, has_session, caplog):
    hang_up(broker, 30_000)
    socket_path = broker.broker.local_socket_path
    query = {"topic": "t", "partition": 0, "offset": 0, "client_id": "wire"}
    steps = {step["step"]: step["facts"] for step in ask(socket_path, "explain", {"fetch": query})["steps"]}
    limit = steps["link"]["limit_bytes"]
    assert 70_000 < limit < 150_000
    served, session = set(), {"session_epoch": 0} if has_session else {}
    with Wire(broker.port) as wire:
        for epoch in range(1, 100):
            response = wire.ask(fetch(min_bytes=2_000_000, **session), 12)
            got = sizes(response)
            assert got == {3: len(LARGE)} or sum(got.values()) == limit
            served.update(got)
            if has_session:
                session = {"session_id": response.session_id, "session_epoch": epoch, "topics": []}
            broker.advance(90_000)
            if len(served) == PARTITIONS:
                break
        assert served == set(range(PARTITIONS))
        assert [sum(sizes(wire.ask(fetch(), 12)).values()) for _ in range(6)][-1] == EVERYTHING
    assert caplog.text.count("gave up on a fetch response") == 1
    assert ask(socket_path, "statistics", {"partitions": False})["fetch_link_limits"] == 1


@pytest.mark.skipif(not IS_LINUX, reason="needs TCP_INFO")
@pytest.mark.parametrize("broker", ["extension", "python"], indirect=True)
def test_f47_a_client_that_asks_again_without_hanging_up_is_limited(broker):
    with Wire(broker.port) as wire:
        wire.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
        wire.send(fetch(), 12)
        assert wire.is_readable(60)
        broker.advance(30_000)
        wire.send(fetch(), 12)
        while not broker.broker.services.link_limits.applied:
            wire.sock.recv(20_000)
            broker.advance(0)
        (limit,) = broker.broker.services.link_limits.clients.values()
        assert EVERYTHING // 10 < limit.limit_bytes <= EVERYTHING // 8


def test_f47_a_close_while_reading_ahead_is_no_evidence(broker):
    hang_up(broker, 0)
    assert sum(sizes(broker.ask(fetch(), 12)).values()) == EVERYTHING
