"""What Metadata says about replicas that a client cannot reach. With --slow, Apache Kafka says the same."""

import pytest

from barnabas.base.errors import ErrorCode as E
from barnabas.protocol import messages as m
from harness.cluster import BARNABAS, KAFKA, Cluster, eventually
from harness.wire import Wire


@pytest.mark.extended
@pytest.mark.parametrize("kind", [BARNABAS, pytest.param(KAFKA, marks=[pytest.mark.slow, pytest.mark.java])])
def test_metadata_names_no_leader_without_the_listener_and_in_version_0_no_unreachable_replica(
    tmp_path, kind
):
    def described(port, version):
        with Wire(port) as wire:
            topic = m.MetadataRequestMetadataRequestTopic(name="t")
            found = wire.ask(m.MetadataRequest(topics=[topic]), version).topics[0].partitions
        found.sort(key=lambda one: one.partition_index)
        return [(one.error_code, one.leader_id, one.replica_nodes, one.isr_nodes) for one in found]

    cluster = Cluster(tmp_path, (kind, BARNABAS))
    one, two = cluster.brokers.values()
    outside = cluster.reserve_port()
    one.properties["listeners"] += f",OUTSIDE://127.0.0.1:{outside}"
    one.properties["listener.security.protocol.map"] = (
        "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,OUTSIDE:PLAINTEXT"
    )
    with cluster:
        cluster.create_topic("t", [(1, 2), (2, 1)])
        both = [(E.NONE, 1, [1, 2], [1, 2]), (E.NONE, 2, [2, 1], [2, 1])]
        eventually(lambda: described(one.port, 0) == both, "the leaders")
        assert described(outside, 0) == [
            (E.REPLICA_NOT_AVAILABLE, 1, [1], [1]),
            (E.LEADER_NOT_AVAILABLE, -1, [1], [1]),
        ]
        assert described(outside, 5) == [both[0], (E.LEADER_NOT_AVAILABLE, -1, [2, 1], [2, 1])]
        assert described(outside, 6) == [both[0], (E.LISTENER_NOT_FOUND, -1, [2, 1], [2, 1])]
        with Wire(outside) as wire:
            paged = wire.ask(m.DescribeTopicPartitionsRequest(), 0).topics[0].partitions
        assert [partition.leader_id for partition in paged] == [1, -1]
        two.stop()
        eventually(lambda: len(one.ask(m.MetadataRequest()).brokers) == 1, "the fencing")
        assert described(one.port, 0) == [(E.REPLICA_NOT_AVAILABLE, 1, [1], [1])] * 2
        assert described(one.port, 1) == [(E.NONE, 1, [1, 2], [1]), (E.NONE, 1, [2, 1], [1])]
