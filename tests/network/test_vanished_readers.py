"""A reader that vanishes is disconnected, and one that is only slow or patient is not."""

import socket
from contextlib import suppress
from pathlib import Path

import pytest

from barnabas.protocol import messages as m
from harness.batches import current_batch
from harness.broker import BarnabasBroker
from harness.cluster import eventually
from harness.waiting import poll
from harness.wire import Wire, fetch_request

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]


def open_deleted_topics(broker):
    topics = set()
    for link in Path(f"/proc/{broker.pid}/fd").iterdir():
        with suppress(FileNotFoundError):
            if (path := link.readlink()).name.endswith(".log (deleted)"):
                topics.add(path.parent.name.partition("-")[0])
    return topics


def connect(network, broker):
    wire = network.enter_context(Wire(broker.port, host=broker.host))
    wire.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 100_000)
    return wire


def test_only_a_stalled_response_from_a_deleted_segment_is_dropped(network, tmp_path):
    broker = BarnabasBroker(tmp_path, overrides={"log.segment.delete.delay.ms": "0"})
    broker.host = network.address
    with broker:
        admin, streams, sizes = connect(network, broker), {}, {}
        for node_id, topic in enumerate(["slow", "paused", "vanished"], 1):
            admin.make_topic(topic)
            for _ in range(15):
                admin.append(topic, current_batch(90, 10_000))
            network.add(node_id)
            with network.inside(node_id):
                wire = connect(network, broker)
            wire.send(fetch_request(topic, 0, max_bytes=20_000_000), 12)
            streams[topic] = network.enter_context(wire.sock.makefile("rb"))
            sizes[topic] = int.from_bytes(streams[topic].read(4))

        def read_a_little():
            sizes["slow"] -= len(streams["slow"].read(1000))
            return open_deleted_topics(broker)

        with network.unplugged(3):
            admin.ask(m.DeleteTopicsRequest(topic_names=["slow", "vanished"], timeout_ms=10_000), 5)
            eventually(lambda: open_deleted_topics(broker) == {"slow", "vanished"}, "the deletion", 40)
            poll(read_a_little, lambda topics: "vanished" not in topics, "the release", 75, pause_s=0.1)
        for topic in "slow", "paused":
            assert len(streams[topic].read(sizes[topic])) == sizes[topic] > 10_000_000


def test_a_long_fetch_outlasts_the_idle_time_only_if_its_client_is_alive(network, tmp_path):
    broker = BarnabasBroker(tmp_path, overrides={"connections.max.idle.ms": "10000"})
    broker.host = network.address
    network.add(1)
    request = fetch_request("t", 0)
    request.max_wait_ms = 3_600_000
    with broker:
        alive = connect(network, broker)
        alive.make_topic("t")
        alive.send(request, 12)
        with network.inside(1):
            connect(network, broker).send(request, 12)
        eventually(lambda: broker.parked_fetches() == 2, "both fetches")
        with network.unplugged(1):
            eventually(lambda: broker.parked_fetches() == 1, "the close", 20)
        connect(network, broker).append("t", current_batch(1, 1000))
        assert int.from_bytes(alive.sock.recv(4)) > 1000
