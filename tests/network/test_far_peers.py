"""Followers, members and closing consumers behind a slow link."""

import socket
import time
from contextlib import ExitStack

import pytest

from barnabas.protocol import messages as m
from harness import toolchain
from harness.batches import current_batch
from harness.broker import BarnabasBroker
from harness.cluster import BARNABAS, KAFKA, Cluster, eventually
from harness.kafka_tools import shared_tools
from harness.waiting import poll
from harness.wire import Wire, fetch_request

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]


@pytest.fixture(scope="module")
def _kafka_jars():
    toolchain.kafka_classpath()
    shared_tools()


@pytest.mark.usefixtures("_kafka_jars")
def test_a_follower_catches_up_although_a_full_response_outlasts_its_timeout(network, tmp_path):
    partitions = range(12)
    with Cluster(tmp_path, [BARNABAS] * 2, [KAFKA], defaults={}, namespaces=network) as cluster:
        leader, follower = cluster.brokers.values()
        cluster.create_topic("t", [(1, 2)] * len(partitions))
        follower.stop()
        with Wire(leader.port, host=leader.host) as wire:
            for partition in [*partitions] * 10:
                assert not wire.produce("t", current_batch(10, 10_000), partition).error_code
        network.limit(follower.node_id, 2)
        follower.start()
        cluster.wait_in_sync("t")
        for partition in partitions:
            assert len(leader.log_bytes("t", partition)) > 1_000_000
            assert follower.log_bytes("t", partition) == leader.log_bytes("t", partition)
        assert "gave up on a fetch response" in leader.log_path.read_text()


@pytest.fixture
def broker(network, tmp_path):
    broker = BarnabasBroker(tmp_path)
    broker.host = network.address
    with broker, Wire(broker.port, host=broker.host) as wire:
        wire.make_topic("t")
        for _ in range(30):
            wire.append("t", current_batch(90, 10_000))
        network.add(1)
        yield broker


def test_a_consumer_that_stopped_reading_and_closes_gets_full_responses_again(broker):
    with Wire(broker.port, host=broker.host) as wire:
        wire.send(fetch_request("t", 0, max_bytes=20_000_000), 12)
        time.sleep(8)
    with Wire(broker.port, host=broker.host) as wire:
        wire.end_offset("t")
        assert len(wire.fetch("t", 0, max_bytes=20_000_000).records) == 20_000_000
    assert "gave up" not in broker.log_path.read_text()


@pytest.mark.parametrize("end", ["stops reading", "vanishes", "hangs up"])
def test_a_session_lasts_only_while_its_member_receives_a_response(network, broker, end):
    network.limit(1, 5)
    with network.inside(1):
        wire = Wire(broker.port, host=broker.host)
    with wire, ExitStack() as faults:
        wire.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 100_000)
        eventually(lambda: not wire.ask(m.FindCoordinatorRequest(key="g"), 3).error_code, "a coordinator")
        join = m.JoinGroupRequest(
            group_id="g",
            session_timeout_ms=6000,
            rebalance_timeout_ms=60_000,
            protocol_type="test",
            protocols=[m.JoinGroupRequestJoinGroupRequestProtocol(name="any")],
        )
        joined = poll(lambda: wire.ask(join, 3), lambda response: not response.error_code, "the join")
        for kind in m.SyncGroupRequest, m.HeartbeatRequest:
            assert not wire.ask(
                kind(group_id="g", generation_id=joined.generation_id, member_id=joined.member_id), 2
            ).error_code
        wire.send(fetch_request("t", 0, max_bytes=30_000_000), 12)
        with wire.sock.makefile("rb") as stream:
            stream.read(9_000_000)  # for over two session timeouts
        assert "session expired" not in broker.log_path.read_text()
        if end == "vanishes":
            faults.enter_context(network.unplugged(1))
        elif end == "hangs up":
            wire.close()
        eventually(lambda: "session expired" in broker.log_path.read_text(), "the removal", 20)
