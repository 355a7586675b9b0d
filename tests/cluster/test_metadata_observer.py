"""The metadata observer with a quorum of several voters: uncommitted records and leader changes."""

from unittest import mock

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.cluster.metadata_observer import MetadataObserver
from barnabas.cluster.quorum import Quorum
from barnabas.config.settings import load_settings
from barnabas.metadata.batches import build_control_batch, build_data_batches
from barnabas.metadata.records import VersionedRecord
from barnabas.protocol import messages as m
from barnabas.protocol.control_records import ControlType
from harness.sim.clock import ManualClock

OWN_ID = load_settings().node_id


class Script:
    def __init__(self, *registered):
        connector = mock.Mock(call_later=lambda _, call: call())
        quorum = Quorum(connector, ManualClock(), [("a", 1), ("b", 1)], node_id=1, timeout_ms=1)
        quorum.channel = mock.Mock()
        self.send, self.failures = quorum.channel().send, []
        self.observer = MetadataObserver(
            quorum, load_settings(), publish=mock.Mock(), fail=self.failures.append
        )
        self.observer.start("c")
        self.respond(m.DescribeClusterResponse(cluster_id="c", brokers=list(registered)))

    def respond(self, response):
        """Deliver a response; return the next request's host, leader epoch, offset and last fetched epoch."""
        self.send.call_args.args[2](response)
        address, request, *_ = self.send.call_args.args
        asked = request.topics[0].partitions[0]
        return address[0], asked.current_leader_epoch, asked.fetch_offset, asked.last_fetched_epoch

    def fetched(self, nodes=(), **fields):
        topic = m.FetchResponseFetchableTopicResponse(partitions=[m.FetchResponsePartitionData(**fields)])
        return self.respond(m.FetchResponse(responses=[topic], node_endpoints=list(nodes)))

    def catch_up(self, *batches, uncommitted=0):
        """Deliver a log with a feature level at offset 0, and then these batches of one record each."""
        level = VersionedRecord(m.FeatureLevelRecord(name="metadata.version", feature_level=20))
        first = build_data_batches([level], base_offset=0, epoch=0, timestamp=0)
        self.fetched(records=b"".join([*first, *batches]), high_watermark=1 + len(batches) - uncommitted)

    def replica_ids(self):
        """Return the replica id of each Fetch so far."""
        sent = (call.args[1] for call in self.send.call_args_list)
        return [one.replica_state.replica_id for one in sent if isinstance(one, m.FetchRequest)]

    def respond_about_voters(self, response):
        (call,) = (
            one for one in self.send.call_args_list if isinstance(one.args[1], m.DescribeQuorumRequest)
        )
        call.args[2](response)


@pytest.fixture
def script():
    return Script()


def topic(name, offset, epoch):
    record = VersionedRecord(m.TopicRecord(name=name, topic_id=name.encode().ljust(16)))
    return build_data_batches([record], base_offset=offset, epoch=epoch, timestamp=0)[0]


def voters(offset, *node_ids):
    record = m.VotersRecord(voters=[m.VotersRecordVoter(voter_id=one) for one in node_ids])
    return build_control_batch([(ControlType.KRAFT_VOTERS, record)], base_offset=offset, epoch=0, timestamp=0)


def redirect(script, host, epoch):
    return script.fetched(
        [m.FetchResponseNodeEndpoint(node_id=7, host=host, port=1)],
        error_code=ErrorCode.NOT_LEADER_OR_FOLLOWER,
        current_leader=m.FetchResponseLeaderIdAndEpoch(leader_id=7, leader_epoch=epoch),
    )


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
    assert redirect(script, "c", 4) == ("c", 4, 0, 0)


def test_the_observer_follows_a_controller_that_leads_at_a_new_address(script):
    redirect(script, "c", 4)
    script.respond(None)
    assert redirect(script, "moved", 5) == ("moved", 5, 0, 0)


def test_a_brokers_listener_that_returns_no_partition_is_skipped(script):
    assert (script.respond(m.FetchResponse()), script.failures) == (("b", 0, 0, 0), [])


def test_a_former_voter_uses_its_id_once_it_has_seen_its_removal():
    script = Script(m.DescribeClusterResponseDescribeClusterBroker(broker_id=OWN_ID, host="a", port=1))
    script.catch_up(voters(1, OWN_ID, 7), voters(2, 7))
    assert (script.replica_ids(), script.failures) == ([-1, OWN_ID], [])


@pytest.mark.parametrize(
    ("batches", "uncommitted"),
    [
        ([voters(1, 7), voters(2, 7, OWN_ID)], 0),
        ([voters(1, 7), voters(2, 7, OWN_ID)], 1),
        ([voters(1, 7, OWN_ID), voters(2, 7)], 1),
    ],
    ids=["committed", "being added", "being removed"],
)
def test_a_current_voters_id_is_refused_and_never_sent(script, batches, uncommitted):
    script.catch_up(*batches, uncommitted=uncommitted)
    assert script.failures == [f"duplicate node id: {OWN_ID} is a controller; set another node.id"]
    assert script.replica_ids() == [-1]


@pytest.mark.parametrize(("voter_id", "replica_ids"), [(7, [-1, -1, OWN_ID]), (OWN_ID, [-1, -1])])
def test_a_static_quorum_is_asked_for_its_voters(script, voter_id, replica_ids):
    script.catch_up()
    state = m.DescribeQuorumResponsePartitionData(
        current_voters=[m.DescribeQuorumResponseReplicaState(replica_id=voter_id)]
    )
    script.respond_about_voters(
        m.DescribeQuorumResponse(topics=[m.DescribeQuorumResponseTopicData(partitions=[state])])
    )
    script.fetched(high_watermark=1)
    assert (script.replica_ids(), bool(script.failures)) == (replica_ids, voter_id == OWN_ID)


def test_a_broker_that_may_not_list_the_voters_joins_without_sending_its_id(script):
    script.catch_up()
    script.respond_about_voters(m.DescribeQuorumResponse(error_code=ErrorCode.CLUSTER_AUTHORIZATION_FAILED))
    script.fetched(high_watermark=1)
    assert (script.replica_ids(), script.observer.voters.is_checked) == ([-1, -1, -1], True)


def test_only_one_fetch_under_the_brokers_replica_id_is_in_flight(script):
    script.catch_up(voters(1, 7))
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


class NatScript(Script):
    """Three static voters at a, b and c, which advertise addresses that this broker cannot reach."""

    def __init__(self, *, configured):
        connector = mock.Mock(call_later=lambda _, call: call())
        self.clock, addresses = ManualClock(), {7: ("a", 1), 8: ("b", 1), 9: ("c", 1)}
        quorum = Quorum(connector, self.clock, list(addresses.values()), node_id=1, timeout_ms=1)
        if configured:
            quorum.voters, quorum.configured = dict(addresses), dict(addresses)
        quorum.channel = mock.Mock()
        self.send, self.failures = quorum.channel().send, []
        self.observer = MetadataObserver(
            quorum, load_settings(), publish=mock.Mock(), fail=self.failures.append
        )
        self.observer.start("c")
        inside = [
            m.DescribeClusterResponseDescribeClusterBroker(broker_id=one, host=f"inside-{one}", port=1)
            for one in addresses
        ]
        self.respond(m.DescribeClusterResponse(cluster_id="c", brokers=inside))

    def find(self, leader_id, epoch, reachable):
        """Respond as the controllers would until the leader is asked. Return the hosts that were tried."""
        tried = [self.send.call_args.args[0][0]]
        while (node_id := reachable.get(tried[-1])) != leader_id:
            assert len(tried) < 100, tried
            self.clock.advance_ms(2500 if node_id is None else 100)
            hint = {
                "nodes": [m.FetchResponseNodeEndpoint(node_id=leader_id, host=f"inside-{leader_id}", port=1)],
                "error_code": ErrorCode.NOT_LEADER_OR_FOLLOWER,
                "current_leader": m.FetchResponseLeaderIdAndEpoch(leader_id=leader_id, leader_epoch=epoch),
            }
            tried.append((self.respond(None) if node_id is None else self.fetched(**hint))[0])
        self.fetched()
        return tried


@pytest.mark.parametrize("configured", [True, False], ids=["static voters", "bootstrap servers"])
def test_an_election_is_followed_without_trying_addresses_behind_nat(configured):
    script, outside = NatScript(configured=configured), {"a": 7, "b": 8, "c": 9}
    for epoch, leader_id in enumerate([9, 8, 7, 9, 7, 8, 9], 1):
        dead = script.send.call_args.args[0][0] if epoch > 1 else None
        tried = script.find(leader_id, epoch, {host: one for host, one in outside.items() if host != dead})
        assert set(tried) <= set(outside), tried
        assert tried.count(dead) <= 1, tried


def test_a_static_voter_that_has_moved_is_found_at_its_advertised_address():
    script = NatScript(configured=True)
    assert script.find(9, 1, {"a": 7, "b": 8, "inside-9": 9})[-1] == "inside-9"


@pytest.mark.parametrize("configured", [True, False], ids=["static voters", "bootstrap servers"])
def test_a_leader_whose_connection_broke_is_tried_again_at_once(configured):
    script, outside = NatScript(configured=configured), {"a": 7, "b": 8, "c": 9}
    script.find(8, 1, outside)
    script.respond(None)
    tried = script.find(8, 1, outside)
    assert set(tried) <= set(outside)
    assert len(tried) <= 4, tried


def test_a_named_leader_comes_before_stale_bootstrap_addresses_if_advertised_ones_work(script):
    script.fetched(
        [m.FetchResponseNodeEndpoint(node_id=7, host="a", port=1)],
        current_leader=m.FetchResponseLeaderIdAndEpoch(leader_id=7, leader_epoch=0),
    )
    node = m.FetchResponseNodeEndpoint(node_id=8, host="new", port=1)
    leader = m.FetchResponseLeaderIdAndEpoch(leader_id=8, leader_epoch=4)
    assert (
        script.fetched([node], error_code=ErrorCode.NOT_LEADER_OR_FOLLOWER, current_leader=leader)[0] == "new"
    )


def test_a_wait_for_the_current_image_ends_with_the_last_committed_record(script):
    results, fetched = [], script.send.call_args.args[2]
    script.observer._quorum.connector.call_later = mock.Mock()  # so that no timeout ends the wait
    script.observer.catch_up(results.append)
    script.fetched(high_watermark=1)
    assert results == []
    data = m.FetchResponsePartitionData(records=topic("one", 0, 1), high_watermark=1)
    fetched(m.FetchResponse(responses=[m.FetchResponseFetchableTopicResponse(partitions=[data])]))
    assert results == [True]
