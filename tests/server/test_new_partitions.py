"""A partition that a standalone broker has created or reported with a leader is usable."""

import time
from contextlib import ExitStack

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.protocol import messages as m
from barnabas.system.disk import OsDisk
from harness.batches import build_batch
from harness.threaded_broker import ThreadedBroker
from harness.wire import Wire, produce_request

LARGE = 2000


class SlowDisk(OsDisk):
    """Opening all partitions of the large topic takes much longer than any test here."""

    __slots__ = ()

    def make_dir(self, path):
        time.sleep(0.02)
        super().make_dir(path)


@pytest.fixture(scope="module")
def wire(tmp_path_factory):
    with ExitStack() as stack:
        directory = tmp_path_factory.mktemp("data")
        broker = stack.enter_context(ThreadedBroker(directory, "num.partitions=5", disk=SlowDisk()))
        wire = stack.enter_context(Wire(broker.port))
        topic = m.CreateTopicsRequestCreatableTopic(name="large", num_partitions=LARGE, replication_factor=1)
        assert wire.ask(m.CreateTopicsRequest(topics=[topic], timeout_ms=0), 7).topics[0].error_code == 0
        yield wire
        assert wire.produce_values("large", [b"v"], LARGE - 1), "the tests waited for the large topic"


def metadata(wire, name):
    request = m.MetadataRequest(topics=[m.MetadataRequestMetadataRequestTopic(name=name)])
    return wire.ask(request, 12).topics[0].partitions


def description(wire, name):
    topics = [m.DescribeTopicPartitionsRequestTopicRequest(name=name)]
    return wire.ask(m.DescribeTopicPartitionsRequest(topics=topics), 0).topics[0].partitions


@pytest.mark.parametrize("describe", [metadata, description])
def test_while_a_large_topic_is_being_opened_only_its_open_partitions_show_a_leader(wire, describe):
    for _ in range(2):  # the second response must not come from a cache
        led = [one.partition_index for one in describe(wire, "large") if one.leader_id != -1]
        assert wire.produce_values("large", [b"v"], led[-1]) == 0
        while wire.produce_values("large", [b"v"], len(led)):
            pass
        assert describe(wire, "large")[len(led)].leader_id != -1


def test_a_produce_to_a_partition_that_is_not_open_yet_gets_not_leader_or_follower_and_no_leader(wire):
    response = wire.ask(produce_request("large", build_batch([b"v"]), LARGE - 1), 10)
    result = response.responses[0].partition_responses[0]
    assert (result.error_code, result.current_leader.leader_id) == (ErrorCode.NOT_LEADER_OR_FOLLOWER, -1)


def test_new_topics_and_partitions_are_usable_while_a_large_topic_is_still_being_opened(wire):
    wire.make_topic("small", 5)
    assert wire.produce_values("small", [b"v"], 4) == 0
    growth = m.CreatePartitionsRequestCreatePartitionsTopic(name="small", count=10, assignments=None)
    assert (
        wire.ask(m.CreatePartitionsRequest(topics=[growth], timeout_ms=30_000), 3).results[0].error_code == 0
    )
    assert wire.produce_values("small", [b"v"], 9) == 0


def test_an_automatically_created_topic_is_usable_at_once(wire):
    assert [one.error_code for one in metadata(wire, "automatic")] == [0] * 5
    assert wire.produce_values("automatic", [b"v"], 4) == 0
