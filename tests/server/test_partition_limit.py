"""partition.max.count bounds the partitions of all topics together."""

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.config.policy import BrokerPolicy
from barnabas.config.status import APPLIED, ON_CONTROLLER
from barnabas.controller.partition_limit import ALWAYS_CREATED
from barnabas.operations.registry.records import TOPIC as SCHEMAS_TOPIC
from barnabas.protocol import messages as m
from barnabas.replica.produce import INTERNAL_TOPICS
from harness.cluster import topic_request
from harness.threaded_broker import ThreadedBroker
from harness.waiting import wait_until
from harness.wire import Wire
from tests.cluster.stage import Stage

REFUSED = ErrorCode.POLICY_VIOLATION


def creation(validate_only=False, **counts):
    topics = [
        m.CreateTopicsRequestCreatableTopic(name=name, num_partitions=count, replication_factor=1)
        for name, count in counts.items()
    ]
    return m.CreateTopicsRequest(topics=topics, validate_only=validate_only, timeout_ms=10_000)


def growth(validate_only=False, **counts):
    topics = [
        m.CreatePartitionsRequestCreatePartitionsTopic(name=name, count=count, assignments=None)
        for name, count in counts.items()
    ]
    return m.CreatePartitionsRequest(topics=topics, validate_only=validate_only, timeout_ms=10_000)


def codes(results):
    return {one.name: one.error_code for one in results}


def counts_of(wire):
    return {one.name: len(one.partitions) for one in wire.ask(m.MetadataRequest(topics=None), 9).topics}


def test_every_way_to_add_partitions_stops_at_the_limit_until_a_topic_is_deleted(tmp_path):
    with ThreadedBroker(tmp_path, "partition.max.count=10") as broker, Wire(broker.port) as wire:
        for validate_only in True, False:
            results = wire.ask(creation(validate_only, a=4, b=7, c=3), 7).topics
            assert codes(results) == {"a": 0, "b": REFUSED, "c": 0}
        assert any("partition.max.count (10)" in (one.error_message or "") for one in results)
        for validate_only in True, False:
            assert codes(wire.ask(growth(validate_only, a=7, c=4), 3).results) == {"a": 0, "c": REFUSED}
        assert codes(wire.ask(topic_request("assigned", [[1]]), 7).topics) == {"assigned": REFUSED}
        assert codes(wire.ask(creation(a=1), 7).topics) == {"a": ErrorCode.TOPIC_ALREADY_EXISTS}
        automatic = m.MetadataRequest(
            topics=[m.MetadataRequestMetadataRequestTopic(name="auto")], allow_auto_topic_creation=True
        )
        assert codes(wire.ask(automatic, 9).topics) == {"auto": REFUSED}
        assert counts_of(wire) == {"a": 7, "c": 3}
        wire.delete_topic("c")
        wire.ask(automatic, 9)
        assert counts_of(wire) == {"a": 7, "auto": 1}


def test_a_directory_above_the_limit_is_served_and_gets_its_internal_topics(tmp_path):
    assert {*INTERNAL_TOPICS, SCHEMAS_TOPIC} == ALWAYS_CREATED
    with ThreadedBroker(tmp_path) as broker, Wire(broker.port) as wire:
        wire.make_topic("t", 5)
    settings = "partition.max.count=2", "offsets.topic.num.partitions=3"
    with ThreadedBroker(tmp_path, *settings) as broker, Wire(broker.port) as wire:
        assert wire.produce_values("t", [b"v"], 4) == 0
        wait_until(lambda: not wire.ask(m.FindCoordinatorRequest(key="g"), 3).error_code, "a coordinator")
        assert codes(wire.ask(creation(_schemas=1, new=1), 7).topics) == {"_schemas": 0, "new": REFUSED}
        assert codes(wire.ask(growth(_schemas=2), 3).results) == {"_schemas": REFUSED}
        assert counts_of(wire) == {"t": 5, "__consumer_offsets": 3, "_schemas": 1}


def test_the_embedded_controller_counts_partitions_and_not_replicas():
    with Stage(partition_max_count=3) as stage:
        assert codes(stage.ask(1, topic_request("a", [[1, 2, 3]] * 3)).topics) == {"a": 0}
        assert codes(stage.ask(1, creation(b=1)).topics) == {"b": REFUSED}
        assert codes(stage.ask(1, growth(a=4)).results) == {"a": REFUSED}


@pytest.mark.parametrize(
    ("roles", "status"), [("broker", ON_CONTROLLER), ("controller", APPLIED), ("", APPLIED)]
)
def test_a_broker_of_a_cluster_reports_that_the_setting_belongs_on_the_controller(roles, status):
    assert BrokerPolicy({"process.roles": roles}).status("partition.max.count", "5") == status
