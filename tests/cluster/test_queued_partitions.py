"""Requests that meet a partition whose leader has yet to open its log. None gets a wrong result."""

import pytest

from barnabas.base.errors import ErrorCode as E
from barnabas.client.connection import Conversation
from barnabas.operations.registry.records import TOPIC as SCHEMAS_TOPIC
from barnabas.operations.registry.store import Store
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey
from barnabas.replica.hosted_partitions import HostedPartitions
from barnabas.replica.produce import OFFSETS_TOPIC, TRANSACTION_TOPIC
from harness.batches import build_batch
from harness.cluster import topic_request
from tests.cluster import requests
from tests.cluster.simulator import SimulatedCluster
from tests.cluster.stage import TOPIC, Stage
from tests.support.stalled_queue import StalledQueues


@pytest.fixture
def stage(monkeypatch):
    """Broker 1 leads the data and 2 coordinates groups, both queued. 3 coordinates transactions."""
    with Stage(offsets_commit_timeout_ms=5000, replica_lag_time_max_ms=30_000) as made:
        made.ask(1, topic_request(TRANSACTION_TOPIC, [(3, 2, 1)], cleanup_policy="compact"))
        made.run_for(200)
        made.queues = StalledQueues(monkeypatch)
        made.queues.resume(made, 3)
        made.ask(1, topic_request(OFFSETS_TOPIC, [(2, 3)], cleanup_policy="compact"))
        made.create([(1, 3)])
        assert (made.replica(1), made.partition(2, OFFSETS_TOPIC)) == (None, None)
        yield made


def begin(stage):
    given = stage.ask(3, m.InitProducerIdRequest(transactional_id="t", transaction_timeout_ms=60_000))
    assert given.error_code == E.NONE
    return {"producer_id": given.producer_id, "producer_epoch": given.producer_epoch}


def transaction_state(stage):
    described = stage.ask(3, m.DescribeTransactionsRequest(transactional_ids=["t"]))
    return described.transaction_states[0].transaction_state


@pytest.mark.parametrize("acks", [0, 1, -1])
def test_a_produce_opens_the_partition_and_is_stored(stage, acks):
    stage.send(1, stage.request(b"a", acks=acks, timeout_ms=5000))
    stage.run_until(lambda: stage.replica(3).high_watermark == 1)
    assert stage.values(1) == stage.values(3) == [b"a"]


def test_a_produce_gets_kafkas_error_in_strict_mode(monkeypatch):
    with Stage(compatibility_strict="true") as stage:
        StalledQueues(monkeypatch)
        stage.create()
        assert stage.produce(b"a", acks=1) == E.NOT_LEADER_OR_FOLLOWER


def test_a_transactional_produce_opens_it_too(stage):
    batch = build_batch([b"a"], base_sequence=0, is_transactional=True, **begin(stage))
    request = requests.produce(stage.topic_id, 0, batch, transactional_id="t", timeout_ms=5000)
    assert stage.result(1, request).error_code == E.NONE
    assert transaction_state(stage) == "Ongoing"


def test_other_requests_are_served_while_one_produce_opens_many_partitions(stage, monkeypatch):
    count = 200
    topic_id = stage.ask(1, topic_request("wide", [(1,)] * count)).topics[0].topic_id
    stage.run_for(100)
    loop, open_log, opened_by_iteration = stage.loops[1], HostedPartitions._open, []

    def open_slowly(*arguments, **options):
        stage.clock.advance_ms(10)
        opened_by_iteration[-1] += 1
        return open_log(*arguments, **options)

    request = requests.produce(topic_id, 0, b"", acks=1)
    request.topic_data[0].partition_data = [
        m.ProduceRequestPartitionProduceData(index=number, records=build_batch([b"a"]))
        for number in range(count)
    ]

    def turn():
        """Run only the calls that are due, as the real event loop does before it polls the sockets."""
        opened_by_iteration.append(0)
        loop.timers.advance(stage.now_ms)
        for _ in range(len(loop.calls)):
            loop.calls.popleft()()

    monkeypatch.setattr(HostedPartitions, "_open", open_slowly)
    monkeypatch.setattr(loop, "turn", turn)
    (topic,) = stage.ask(1, request).responses
    assert [one.error_code for one in topic.partition_responses] == [E.NONE] * count
    assert max(opened_by_iteration) == 1


def reads(topic_id):
    latest = m.ListOffsetsRequestListOffsetsPartition(timestamp=-1)
    earliest = m.ListOffsetsRequestListOffsetsPartition(timestamp=-2)
    epoch = m.OffsetForLeaderEpochRequestOffsetForLeaderPartition(leader_epoch=0)
    return [
        requests.fetch(topic_id, 0, 0),
        *(
            m.ListOffsetsRequest(
                replica_id=-1, topics=[m.ListOffsetsRequestListOffsetsTopic(name=TOPIC, partitions=[one])]
            )
            for one in (latest, earliest)
        ),
        requests.delete_records(TOPIC, 0),
        m.DescribeProducersRequest(
            topics=[m.DescribeProducersRequestTopicRequest(name=TOPIC, partition_indexes=[0])]
        ),
        m.OffsetForLeaderEpochRequest(
            topics=[m.OffsetForLeaderEpochRequestOffsetForLeaderTopic(topic=TOPIC, partitions=[epoch])]
        ),
    ]


def test_requests_for_records_or_offsets_get_kafkas_retriable_error_until_it_is_open(stage):
    def errors():
        return {stage.result(1, request).error_code for request in reads(stage.topic_id)}

    assert errors() == {E.NOT_LEADER_OR_FOLLOWER}
    stage.queues.resume(stage, 1)
    stage.run_until(lambda: errors() == {E.NONE})


def test_describe_log_dirs_lists_it_once_it_has_a_log(stage):
    def listed():
        (directory,) = stage.ask(1, m.DescribeLogDirsRequest(topics=None)).results
        return {topic.name for topic in directory.topics}

    assert listed() == {TRANSACTION_TOPIC}
    stage.queues.resume(stage, 1)
    stage.run_until(lambda: listed() == {TRANSACTION_TOPIC, TOPIC})


def test_a_group_is_listed_as_soon_as_it_exists(stage):
    assert stage.ask(2, m.ListGroupsRequest()).groups == []
    assert stage.result(2, requests.commit(stage.topic_id, "g")).error_code == E.NONE
    assert [group.group_id for group in stage.ask(2, m.ListGroupsRequest()).groups] == ["g"]


def test_a_transaction_is_not_complete_until_its_queued_partition_has_the_marker(stage):
    ids = {"transactional_id": "t", **begin(stage)}
    topics = [m.AddPartitionsToTxnRequestAddPartitionsToTxnTopic(name=TOPIC, partitions=[0])]
    added = [m.AddPartitionsToTxnRequestAddPartitionsToTxnTransaction(topics=topics, **ids)]
    stage.ask(3, m.AddPartitionsToTxnRequest(transactions=added))
    assert stage.ask(3, m.EndTxnRequest(committed=True, **ids)).error_code == E.NONE
    stage.run_for(2000)
    assert transaction_state(stage) == "PrepareCommit"
    stage.queues.resume(stage, 1)
    stage.run_until(lambda: transaction_state(stage) == "CompleteCommit")
    assert stage.replica(1).high_watermark == 1


def test_a_transactional_offset_commit_opens_its_partition(stage):
    request = requests.commit_in_transaction(stage.topic_id, "g", transactional_id="t", **begin(stage))
    assert stage.result(2, request).error_code == E.NONE


def test_a_transactional_offset_commit_that_the_abort_marker_overtakes_leaves_no_open_transaction(
    stage, monkeypatch
):
    # Before KIP-890, as in librdkafka, a marker does not bump the epoch. Only the verification protects.
    versions = {ApiKey.END_TXN: 3, ApiKey.TXN_OFFSET_COMMIT: 3, ApiKey.ADD_OFFSETS_TO_TXN: 3}
    newest = Conversation.version_of
    monkeypatch.setattr(Conversation, "version_of", lambda it, key: versions.get(key) or newest(it, key))
    ids = {"transactional_id": "t", **begin(stage)}
    assert stage.ask(3, m.AddOffsetsToTxnRequest(group_id="g", **ids)).error_code == E.NONE
    commit = requests.commit_in_transaction(stage.topic_id, "g", **ids)
    commit.topics[0].name = TOPIC
    with stage.holding(3, 2, ApiKey.ADD_PARTITIONS_TO_TXN):
        late = stage.send(2, commit)
        stage.run_for(80)
        stage.queues.resume(stage, 2)
        assert stage.ask(3, m.EndTxnRequest(committed=False, **ids)).error_code == E.NONE
        stage.run_for(80)
    stage.run_until(lambda: late)
    assert stage.partition(2, OFFSETS_TOPIC).log.first_unstable_offset is None
    assert requests.result(late[0]).error_code == E.COORDINATOR_NOT_AVAILABLE


def test_the_schema_registry_waits_for_its_queued_partition(stage):
    stage.ask(1, topic_request(SCHEMAS_TOPIC, [(1, 3)], cleanup_policy="compact"))
    stage.run_for(100)
    stage.client.call_later(2000, lambda: stage.queues.resume(stage, 1))
    assert Store().read(SimulatedCluster(stage)).next_offset == 0
    assert stage.partition(1, SCHEMAS_TOPIC) is not None


def test_a_broker_that_restarts_with_queued_partitions_creates_them(stage):
    stage.kill(1)
    stage.start(1)
    stage.run_until(lambda: stage.produce(b"a", to=stage.state.leader) == E.NONE)
    stage.wait_for_isr(1, 3)
    assert stage.values(1) == stage.values(3) != []
