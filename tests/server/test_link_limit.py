"""A client that keeps abandoning slow responses gets smaller ones, on both paths. The clock makes it slow."""

import socket
import time
from itertools import pairwise, product

import pytest

from barnabas.net.local_client import ask
from barnabas.protocol import messages as m
from barnabas.system.features import IS_LINUX
from harness.batches import current_batch
from harness.waiting import wait_until
from harness.wire import Wire
from tests.support.aging import AgingBroker
from tests.support.python_path import without_fast_path

PARTITIONS, SMALL, LARGE = 4, current_batch(1, 20_000), current_batch(1, 900_000)
EVERYTHING = 3 * 40 * len(SMALL) + len(LARGE)


@pytest.fixture(params=["extension", "python", "no TCP_INFO"])
def broker(request, tmp_path, monkeypatch):
    if request.param == "python":
        without_fast_path(monkeypatch)
    if request.param == "no TCP_INFO":
        monkeypatch.setattr("barnabas.net.transport.read_tcp_state", lambda _: None)
    with AgingBroker(tmp_path, "socket.send.buffer.bytes=65536") as broker, Wire(broker.port) as wire:
        wire.make_topic("t", PARTITIONS)
        for partition, batch in [(0, SMALL), (1, SMALL), (2, SMALL)] * 40 + [(3, LARGE)]:
            assert not wire.produce("t", batch, partition).error_code
        yield broker


def fetch(topic="t", **fields):
    partitions = [
        m.FetchRequestFetchPartition(partition=number, partition_max_bytes=1 << 20)
        for number in range(PARTITIONS)
    ]
    topics = [m.FetchRequestFetchTopic(topic=topic, partitions=partitions)]
    return m.FetchRequest(
        **{"max_wait_ms": 600_000, "min_bytes": 1, "max_bytes": 50 << 20, "topics": topics} | fields
    )


def sizes(response):
    assert not response.error_code
    return {one.partition_index: len(one.records) for one in response.responses[0].partitions if one.records}


def hang_up(broker, after_ms=8000, *, pause=lambda: None):
    """Read 600 kB of a response at a steady pace, and close."""
    with Wire(broker.port) as wire:
        wire.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
        wire.send(fetch(), 12)
        assert wire.is_readable(60)
        pause()
        read_slowly(broker, wire, 600_000, after_ms)
    fetchers = broker.broker.services.fetch_history.fetchers
    wait_until(lambda: not any(one.is_open for one in list(fetchers.values())), "the close")


def read_slowly(broker, wire, size_bytes, duration_ms):
    for _ in range(30):
        broker.advance(duration_ms // 30)
        left = size_bytes // 30
        while left:
            left -= len(wire.sock.recv(left))


def applied(broker):
    return ask(broker.broker.local_socket_path, "statistics", {"partitions": False})["fetch_link_limits"]


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("has_session", [False, True])
def test_f47_responses_fit_without_parking_or_starving(broker, has_session, caplog):
    hang_up(broker)
    hang_up(broker)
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
            broker.advance(sum(got.values()) // 50)  # at 50 kB/s, so that the limit does not rise
            if len(served) == PARTITIONS:
                break
        assert served == set(range(PARTITIONS))
        assert [sum(sizes(wire.ask(fetch(), 12)).values()) for _ in range(6)][-1] == EVERYTHING
    assert caplog.text.count("gave up on a fetch response") == 1
    assert applied(broker) == 1


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("has_session", [False, True])
@pytest.mark.parametrize("broker", ["extension", "python"], indirect=True)
def test_f47_a_live_topic_is_in_every_second_response_beside_a_backlog(broker, has_session):
    topics = [f"backlog-{number}" for number in range(12)]
    with Wire(broker.port) as wire:
        for topic in [*topics, "live"]:
            wire.make_topic(topic, PARTITIONS)
        for topic, partition in product(topics, range(PARTITIONS)):
            assert not wire.produce(topic, current_batch(10, 20_000), partition).error_code
        assert not wire.produce("live", current_batch(300, 10)).error_code
    everything = [fetch(topic).topics[0] for topic in [*topics, "live"]]
    hang_up(broker)
    hang_up(broker)
    served, session = [], {"session_epoch": 0} if has_session else {}
    with Wire(broker.port) as wire:
        for epoch in range(1, 41):
            response = wire.ask(fetch(**{"topics": everything} | session), 12)
            served.append({one.topic for one in response.responses if any(p.records for p in one.partitions)})
            if has_session:
                session = {"session_id": response.session_id, "session_epoch": epoch, "topics": []}
            broker.advance(10_000)
    assert all("live" in first | second for first, second in pairwise(served))
    assert max(map(len, served)) <= 2
    assert len(set().union(*served)) > 5


@pytest.mark.quick(cases=1)
def test_f47_one_hang_up_is_no_evidence(broker):
    hang_up(broker)
    assert sum(sizes(broker.ask(fetch(), 12)).values()) == EVERYTHING


@pytest.mark.quick(cases=1)
def test_f47_a_client_that_receives_whole_responses_between_hang_ups_is_not_limited(broker):
    for _ in range(3):
        hang_up(broker)
        assert sum(sizes(broker.ask(fetch(), 12)).values()) == EVERYTHING
    hang_up(broker)
    assert applied(broker) == 0


@pytest.mark.quick(matching="no TCP_INFO")
def test_f47_a_client_that_reads_only_between_its_handlers_is_not_limited(broker, request):
    def handler():
        if "no TCP_INFO" in request.node.name:
            broker.advance(500, times=12)
        else:
            time.sleep(6)  # the kernel has a clock of its own

    for _ in range(2):
        hang_up(broker, pause=handler)
    assert sum(sizes(broker.ask(fetch(), 12)).values()) == EVERYTHING


@pytest.mark.quick(cases=1)
def test_f47_a_limit_ends_although_each_fetch_comes_late(broker):
    hang_up(broker)
    hang_up(broker)
    with Wire(broker.port) as wire:
        received = []
        for _ in range(20):
            received.append(sum(sizes(wire.ask(fetch(), 12)).values()))
            broker.advance(32_000)
    assert max(received[:15]) < EVERYTHING == received[-1]


@pytest.mark.extended
@pytest.mark.skipif(not IS_LINUX, reason="needs TCP_INFO")
@pytest.mark.parametrize("broker", ["extension", "python"], indirect=True)
def test_f47_a_client_that_asks_again_without_hanging_up_is_limited(broker):
    with Wire(broker.port) as wire:
        wire.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
        wire.send(fetch(), 12)
        assert wire.is_readable(60)
        links = broker.broker.services.link_limits
        for has_evidence in lambda: links.clients, lambda: links.applied:
            wire.send(fetch(), 12)
            while not has_evidence():
                wire.sock.recv(20_000)
                broker.advance(150)
        (limit,) = broker.broker.services.link_limits.clients.values()
        assert EVERYTHING // 10 < limit.limit_bytes <= EVERYTHING // 8


@pytest.mark.quick(cases=1)
def test_f47_a_close_while_reading_ahead_is_no_evidence(broker):
    hang_up(broker, 0)
    hang_up(broker, 0)
    assert sum(sizes(broker.ask(fetch(), 12)).values()) == EVERYTHING
