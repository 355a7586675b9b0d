"""A new broker does not join a cluster that would silently lower its `min.insync.replicas`."""

import re

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.server.broker import StartError
from harness.cluster import BARNABAS, KAFKA, Cluster
from harness.kafka_tools import run_tool
from tests.cluster import requests
from tests.cluster.simulator import ClusterSimulator

BROKER_RESOURCE, MIN_ISR = 4, "min.insync.replicas"


@pytest.fixture
def world():
    """Three brokers, whose controller has stored its own 1."""
    with ClusterSimulator(min_insync_replicas=1) as running:
        yield running


def test_a_new_broker_with_a_higher_minimum_is_refused_until_either_way_out_is_taken(world):
    for node_id in 4, 4, 5:  # a refusal leaves nothing that would let the next start pass
        with pytest.raises(StartError, match=r"replicas=2.*stored min\.insync\.replicas=1") as refused:
            world.start(node_id, min_insync_replicas=2)
        assert node_id not in world.image.brokers
    assert "--entity-default --add-config min.insync.replicas=2" in str(refused.value)
    assert "or set min.insync.replicas=1 on this broker" in str(refused.value)

    world.start(4, min_insync_replicas=1)
    raised = world.ask(1, requests.set_config(BROKER_RESOURCE, "", MIN_ISR, "2"))
    assert raised.responses[0].error_code == ErrorCode.NONE
    world.start(5, min_insync_replicas=2)
    world.start(6, min_insync_replicas=1)  # the cluster's value protects more than its own
    assert world.image.brokers.keys() >= {4, 5, 6}


@pytest.mark.parametrize("loses_disk", [False, True])
def test_a_member_of_the_cluster_always_comes_back(world, loses_disk):
    """An operator may have lowered the minimum during the very outage that this broker ends."""
    before = world.image.brokers[3].broker_epoch
    world.stop(3)
    if loses_disk:
        del world.disks[3]
    world.start(3, min_insync_replicas=2)
    assert world.image.brokers[3].broker_epoch > before


@pytest.mark.slow
@pytest.mark.java
@pytest.mark.timeout(300)
def test_the_command_in_the_refusal_works_on_an_apache_kafka_controller_without_brokers(tmp_path):
    with Cluster(tmp_path, [], [KAFKA]) as cluster:
        broker = cluster.add_broker(BARNABAS)
        broker.properties[MIN_ISR] = "2"
        broker.launch()
        assert not broker.wait_ready_or_exit()
        (arguments,) = re.findall(r"`kafka-configs\.sh (.+?)`", broker.current_log().decode())
        done = run_tool("org.apache.kafka.tools.ConfigCommand", *arguments.split())
        assert done.returncode == 0, done.stderr
        broker.kill()
        broker.start()
        assert b"has no effect" not in broker.current_log()
