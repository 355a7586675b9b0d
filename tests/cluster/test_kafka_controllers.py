"""Brokers under Apache Kafka controllers that restart, move, or belong to another cluster."""

import time
from itertools import count, pairwise

import pytest

from barnabas.client.errors import ClientError
from barnabas.protocol import messages as m
from harness.batches import build_batch
from harness.cluster import BARNABAS, KAFKA, QUORUM_BOOTSTRAP, TIMEOUT_S, Cluster, eventually
from tests.cluster import requests
from tests.cluster.quorum_faults import QuorumFaults
from tests.cluster.workload import submit

pytestmark = [pytest.mark.slow, pytest.mark.java, pytest.mark.timeout(600)]

OTHER_CLUSTER_ID = "anothercluster0000000w"
ABSENCE_S = 14
"""Longer than the default broker.session.timeout.ms, which is 9 s."""
WRITE_GAP_S_MAX = 4
"""A handover takes milliseconds. Without one, writes fail until the broker's session has expired."""


def test_a_deletion_never_reaches_the_controller_of_another_cluster_in_the_bootstrap_list(tmp_path):
    ours = Cluster(tmp_path / "ours", [BARNABAS], [KAFKA], is_dynamic=True)
    theirs = Cluster(tmp_path / "theirs", [BARNABAS], [KAFKA], is_dynamic=True, cluster_id=OTHER_CLUSTER_ID)
    broker, (controller,) = ours.brokers[1], ours.controllers
    topics = [m.DeleteTopicsRequestDeleteTopicState(name="orders")]

    def has_exited_or_named_the_address():
        return broker.process.poll() is not None or theirs.quorum_bootstrap.encode() in broker.current_log()

    with theirs, ours:
        broker.stop()  # without a cluster id of its own, it would refuse to start with both addresses
        broker.properties[QUORUM_BOOTSTRAP] += f",{theirs.quorum_bootstrap}"
        broker.start()
        for cluster in (ours, theirs):
            cluster.create_topic("orders", [[1]])
        controller.kill()
        deletion = submit(broker.ask, m.DeleteTopicsRequest(topics=topics, timeout_ms=60_000))
        eventually(has_exited_or_named_the_address, "the broker to try the second address")
        controller.start()
        deletion.exception(TIMEOUT_S)

        theirs.create_topic("later", [[1]])  # their broker has now seen every earlier change
        assert theirs.partitions("orders"), "the other cluster's topic was deleted"
        assert broker.process.poll() is None, "the broker exited"
        assert requests.result(deletion.result()).error_code == 0
        eventually(lambda: not ours.partitions("orders"), "the deletion of our own topic")
        words = theirs.quorum_bootstrap, ours.cluster_id, theirs.cluster_id
        lines = broker.current_log().decode().splitlines()
        assert any(all(word in line for word in words) for line in lines)


def test_a_broker_follows_a_controller_that_returns_at_a_new_address_and_wins_the_election(tmp_path):
    with Cluster(tmp_path, [BARNABAS], [KAFKA] * 3, is_dynamic=True) as cluster:
        faults = QuorumFaults(cluster)
        faults.inject("move", "normal_operation", cluster.brokers[1])
    print(f"followed in {faults.follow_times_s[0]:.1f} s")


def test_a_broker_that_gets_sigterm_without_a_controller_serves_until_it_has_handed_over(tmp_path):
    with Cluster(tmp_path, [BARNABAS] * 3, [KAFKA], defaults={}, is_dynamic=True) as cluster:
        leaving, witness, (controller,) = cluster.brokers[1], cluster.brokers[2], cluster.controllers
        topic_id = cluster.create_topic("orders", [[1, 2, 3]], min_insync_replicas="2")
        assert cluster.leader("orders") is leaving
        acknowledged_s = []

        def write_until_the_leader_is_another():
            for number in count():
                leader = cluster.brokers.get(cluster.partitions("orders", witness)[0].leader_id, leaving)
                if is_acknowledged(leader, requests.produce(topic_id, 0, build_batch([b"%d" % number]))):
                    acknowledged_s.append(time.monotonic())
                    if leader is not leaving:
                        return
                time.sleep(0.05)

        writer = submit(write_until_the_leader_is_another)
        eventually(lambda: acknowledged_s, "the first write")
        controller.kill()
        leaving.process.terminate()
        time.sleep(ABSENCE_S)
        controller.start()
        writer.result(TIMEOUT_S)

        gap_s = max(later - earlier for earlier, later in pairwise(acknowledged_s))
        print(f"{len(acknowledged_s)} writes, at most {gap_s:.2f} s apart")
        assert gap_s < WRITE_GAP_S_MAX
        assert leaving.process.wait(TIMEOUT_S) == 0
        assert b"stopping anyway" not in leaving.current_log()


def is_acknowledged(node, request):
    try:
        return not requests.result(node.ask(request)).error_code
    except ClientError:
        return False
