"""The metadata observer with a quorum of several voters: uncommitted records and leader changes."""

from unittest import mock

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.cluster.metadata_observer import MetadataObserver
from barnabas.cluster.quorum import Quorum
from barnabas.config.settings import load_settings
from barnabas.metadata.batches import build_data_batches
from barnabas.metadata.records import VersionedRecord
from barnabas.protocol import messages as m
from barnabas.sim.clock import ManualClock


class Script:
    def __init__(self):
        connector = mock.Mock(call_later=lambda _, call: call())
        quorum = Quorum(connector, ManualClock(), [("a", 1), ("b", 1)], node_id=1, timeout_ms=1)
        quorum.channel = mock.Mock()
        self.send, self.failures = quorum.channel().send, []
        self.observer = MetadataObserver(
            quorum, load_settings(), publish=mock.Mock(), fail=self.failures.append
        )
        self.observer.start(None)
        self.respond(m.DescribeClusterResponse(cluster_id="c"))

    def respond(self, response):
        """Deliver a response; return the next request's host, leader epoch, offset and last fetched epoch."""
        self.send.call_args.args[2](response)
        address, request, *_ = self.send.call_args.args
        asked = request.topics[0].partitions[0]
        return address[0], asked.current_leader_epoch, asked.fetch_offset, asked.last_fetched_epoch

    def fetched(self, nodes=(), **fields):
        topic = m.FetchResponseFetchableTopicResponse(partitions=[m.FetchResponsePartitionData(**fields)])
        return self.respond(m.FetchResponse(responses=[topic], node_endpoints=list(nodes)))


@pytest.fixture
def script():
    return Script()


def topic(name, offset, epoch):
    record = VersionedRecord(m.TopicRecord(name=name, topic_id=name.encode().ljust(16)))
    return build_data_batches([record], base_offset=offset, epoch=epoch, timestamp=0)[0]


def test_only_committed_records_reach_the_image(script):
    records = topic("one", 0, 1) + topic("lost", 1, 2) + topic("partial", 2, 2)[:-3]
    assert script.fetched(records=records, high_watermark=1) == ("a", 0, 2, 2)
    diverging = m.FetchResponseEpochEndOffset(epoch=1, end_offset=1)
    assert script.fetched(diverging_epoch=diverging, high_watermark=2) == ("a", 0, 1, 1)
    script.fetched(records=topic("two", 1, 3), high_watermark=2)
    assert (list(script.observer.image.topics), script.failures) == (["one", "two"], [])
    script.fetched(diverging_epoch=diverging)
    assert script.failures == ["the controllers have lost committed metadata below offset 2"]


def test_the_observer_tries_the_next_controller_and_follows_its_leader_hint(script):
    assert script.respond(None) == ("b", 0, 0, 0)
    assert script.fetched(
        [m.FetchResponseNodeEndpoint(node_id=7, host="c", port=1)],
        error_code=ErrorCode.NOT_LEADER_OR_FOLLOWER,
        current_leader=m.FetchResponseLeaderIdAndEpoch(leader_id=7, leader_epoch=4),
    ) == ("c", 4, 0, 0)


def test_only_one_fetch_under_the_brokers_replica_id_is_in_flight(script):
    script.catch_up(voters(7))
    script.observer.when_current(mock.Mock())
    in_flight = [call.args[1] for call in script.send.call_args_list[-2:]]
    assert [request.replica_state.replica_id for request in in_flight] == [load_settings().node_id, -1]


@pytest.mark.parametrize(
    ("fields", "is_current"),
    [
        ({"high_watermark": 1}, True),
        ({"high_watermark": 2}, False),  # the script's timers expire at once
        ({"high_watermark": -1}, False),
        ({"high_watermark": 0, "error_code": ErrorCode.NOT_LEADER_OR_FOLLOWER}, False),
    ],
)
def test_the_image_is_current_only_at_the_active_controllers_high_watermark(script, fields, is_current):
    script.fetched(records=topic("one", 0, 1), high_watermark=1)
    results = []
    script.observer.catch_up(results.append)
    script.fetched(**fields)
    assert results == [is_current]
