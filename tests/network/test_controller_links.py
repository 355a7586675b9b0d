"""Brokers whose way to the controller has a dead name server, a silent address or a silent cut."""

import json
import socket
import subprocess
import sys
import time
from contextlib import closing
from http.client import HTTPConnection

import pytest

from barnabas.base.clock import SystemClock
from barnabas.net.outbound import OutboundConnection
from barnabas.net.reactor import Reactor
from barnabas.protocol import messages as m
from barnabas.system.poller import EPOLLIN
from barnabas.timing.timer_wheel import TimerWheel
from harness import toolchain
from harness.batches import current_batch
from harness.cluster import BARNABAS, KAFKA, Cluster, eventually
from harness.name_server import name_server, resolving_with
from harness.wire import Wire, produce_request

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]


@pytest.fixture(scope="module", autouse=True)
def kafka_controller():
    """Install it while there is a route out. The embedded controller serves only loopback."""
    toolchain.java_command()
    toolchain.kafka_classpath()


def cluster_by_name(network, directory, servers):
    cluster = Cluster(directory, [BARNABAS], [KAFKA], defaults={}, namespaces=network)
    cluster.brokers[1].properties["controller.quorum.voters"] = "101@controller.test:9092"
    cluster.brokers[1].prefix += resolving_with(servers, directory)
    return cluster


def test_a_broker_joins_and_reconnects_while_the_first_name_server_is_down(network, tmp_path):
    dead = network.add(53)
    with network.inside(53):
        network.enter_context(name_server(dead, None))
    cluster = cluster_by_name(network, tmp_path, [dead, network.address])
    (controller,) = cluster.controllers
    with name_server(network.address, {"controller.test": [controller.host]}), cluster:
        cluster.create_topic("before", [(1,)])
        controller.kill()
        controller.start()
        cluster.create_topic("after", [(1,)])
        assert cluster.partitions("before")[0].leader_epoch == 0


def test_a_broker_joins_although_the_controllers_first_address_is_silent(network, tmp_path):
    cluster = cluster_by_name(network, tmp_path, [network.address])
    names = {"controller.test": [network.add(2), cluster.controllers[0].host]}
    with name_server(network.address, names), network.cut(1, [2]), cluster:
        cluster.create_topic("t", [(1,)])
        assert cluster.partitions("t")[0].leader_id == 1


def test_a_topic_is_created_after_the_idle_connection_to_the_controller_died_silently(network, tmp_path):
    with Cluster(tmp_path, [BARNABAS], [KAFKA], defaults={}, namespaces=network) as cluster:
        cluster.create_topic("before", [(1,)])
        network.forget_connections(101, 9092)
        cluster.create_topic("after", [(1,)])
        assert cluster.partitions("after")[0].leader_id == 1


def test_a_broker_says_that_it_is_cut_off_until_it_is_back(network, tmp_path):
    cluster = Cluster(tmp_path, [BARNABAS] * 2, [KAFKA], namespaces=network)
    broker = cluster.brokers[1]
    broker.properties["console.listener"] = "127.0.0.1:8080"
    notice = "1 has been cut off from the controller"

    def run(line):
        command = [sys.executable, "-m", "barnabas", *line.split(), "-b", broker.bootstrap]
        ran = subprocess.run(command, capture_output=True, text=True, check=False)
        assert ran.returncode == 0, ran.stdout + ran.stderr
        return ran

    def states():
        return [row["state"] for row in json.loads(run("cluster describe --output json").stdout)["brokers"]]

    with cluster:
        cluster.create_topic("t", [(1, 2)])
        assert states() == ["active", "active"]
        with network.cut(1, [101]):
            eventually(lambda: cluster.partitions("t", cluster.brokers[2])[0].leader_id == 2, "the failover")
            eventually(lambda: states() == ["cut off", "active"], "the state", 20)
            with Wire(broker.port, host=broker.host) as wire:
                request = produce_request("t", current_batch(1, 10), acks=1)
                assert not wire.ask(request, 9).responses[0].partition_responses[0].error_code
            explained = run("explain fetch t 0 0 --output json").stdout
            assert notice in explained
            assert "another broker may lead" in explained
            assert "held_back_by" not in explained
            for line in "cluster describe", "explain group", "explain share g t 0":
                assert notice in run(line).stderr
            assert "out of sync" in run("cluster describe").stdout, "only broker 2 knows the smaller ISR"
            with network.inside(1), closing(HTTPConnection("127.0.0.1", 8080, timeout=60)) as console:
                console.request("GET", "/")
                assert notice in console.getresponse().read().decode()
        eventually(lambda: states() == ["active", "active"], "the return")


def add_metadata(broker, megabytes):
    """Each request stores a megabyte, in the names of users with a quota."""
    rate = m.AlterClientQuotasRequestOpData(key="producer_byte_rate", value=1000.0)
    for megabyte in range(megabytes):
        users = [
            m.AlterClientQuotasRequestEntityData(
                entity_type="user", entity_name=f"{megabyte}-{n}".ljust(5000, "x")
            )
            for n in range(200)
        ]
        entries = [m.AlterClientQuotasRequestEntryData(entity=[user], ops=[rate]) for user in users]
        assert not any(
            one.error_code for one in broker.ask(m.AlterClientQuotasRequest(entries=entries)).entries
        )


@pytest.mark.parametrize("source", ["log", "snapshot"])
def test_a_broker_starts_although_its_metadata_takes_longer_than_each_timeout(network, tmp_path, source):
    cluster = Cluster(tmp_path, [BARNABAS], [KAFKA], defaults={}, namespaces=network)
    (controller,), broker = cluster.controllers, cluster.brokers[1]
    if source == "snapshot":
        controller.properties |= {
            "metadata.log.max.record.bytes.between.snapshots": "100000",
            "metadata.log.segment.ms": "1000",
            "metadata.max.retention.bytes": "1",
        }
    with cluster:
        add_metadata(broker, 3)
        broker.stop()
        if source == "snapshot":
            first_segment = controller.data_dir / "__cluster_metadata-0" / f"{0:020}.log"
            eventually(lambda: not first_segment.exists(), "the deletion of the log's start")
        network.limit(broker.node_id, 2)
        broker.properties["initial.broker.registration.timeout.ms"] = "8000"
        broker.start()
        assert "no response in time" not in broker.log_path.read_text()

        controller.pause()
        eventually(lambda: "no response in time" in broker.log_path.read_text(), "the timeout")
        assert "no response in time (2500 ms)" in broker.log_path.read_text(), "a fetch has 2.5 s"


def test_a_request_to_a_host_that_has_vanished_fails_long_before_its_timeout(network):
    host = network.add(2)
    with network.inside(2):
        server = socket.create_server((host, 9092))
    lost = []
    with server, closing(Reactor(timers=TimerWheel(SystemClock().monotonic_ms()))) as reactor:
        link = OutboundConnection(reactor, (host, 9092), lambda _: None, lost.append)
        reactor.watch_socket(server.fileno(), EPOLLIN, lambda: lost.append("connected"))
        while not lost:
            reactor.run_turn()
        reactor.unwatch_socket(server.fileno())
        lost.clear()
        with network.unplugged(2):
            began_s = time.monotonic()
            link.send(bytes(100))
            # Timers of one reactor fire in order, however late a busy machine runs them.
            reactor.call_later(12_000, lambda: lost.append("still open"))
            while not lost:
                reactor.run_turn()
        link.close()
    assert lost[0] == "Connection timed out"
    assert time.monotonic() - began_s > 9
