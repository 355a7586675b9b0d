"""Produce and TxnOffsetCommit within transactions, over real coordinators and logs in memory.

tests/golden/test_scenarios.py compares the responses with Apache Kafka's.
"""

import json
from dataclasses import replace
from typing import Any

import pytest

from barnabas.admin_socket.explain.query import FetchQuery
from barnabas.admin_socket.explain.request import ExplainedBroker, explain
from barnabas.admin_socket.explain.transactions import holder_among
from barnabas.admin_socket.transaction_statistics import transaction_statistics
from barnabas.base.errors import ErrorCode
from barnabas.handlers.services import BrokerServices
from barnabas.protocol import messages as m
from barnabas.replica.produce import OFFSETS_TOPIC
from tests.support.handler_setup import Peer
from tests.support.replica_setup import batch
from tests.support.transactional_producer import GROUP, ID, Producer, T, end_offset, stable_offset
from tests.unit.handlers.administered import administered

LATEST_PRODUCE = 12
OLD_PRODUCE = 9


@pytest.fixture
def services() -> BrokerServices:
    return administered()


@pytest.fixture
def peer(services: BrokerServices) -> Peer:
    made = Peer(services)
    topic = m.CreateTopicsRequestCreatableTopic(name=T, num_partitions=3, replication_factor=1)
    assert made.send(m.CreateTopicsRequest(topics=[topic]), 7).topics[0].error_code == 0
    for key_type, key in ((0, GROUP), (1, ID)):
        found = made.send(m.FindCoordinatorRequest(key_type=key_type, coordinator_keys=[key]), 4)
        assert found.coordinators[0].error_code == 0
    return made


@pytest.fixture
def producer(peer: Peer) -> Producer:
    made = Producer(peer)
    made.begin()
    return made


def fetched(peer: Peer, *, require_stable: bool) -> tuple[int, int]:
    """Return the group's committed offset and error code for partition 0."""
    topics = [m.OffsetFetchRequestOffsetFetchRequestTopics(name=T, partition_indexes=[0])]
    group = m.OffsetFetchRequestOffsetFetchRequestGroup(group_id=GROUP, topics=topics)
    answer = peer.send(m.OffsetFetchRequest(groups=[group], require_stable=require_stable), 9)
    one = answer.groups[0].topics[0].partitions[0]
    return one.committed_offset, one.error_code


# Produce


def test_kip_890_produce_adds_the_partition_to_the_transaction(producer, services):
    assert producer.produce(LATEST_PRODUCE, 0, 1) == [0, 0]
    assert stable_offset(services) == 0
    assert producer.end(commit=True) == 0
    assert stable_offset(services) == stable_offset(services, 1) == 2


def test_kip_890_the_next_transaction_has_the_next_epoch_and_starts_at_sequence_0(producer, services):
    producer.produce(LATEST_PRODUCE, 0)
    producer.end(commit=False)
    assert producer.epoch == 1
    assert producer.produce(LATEST_PRODUCE, 0, sequence=1) == [ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER]
    assert producer.produce(LATEST_PRODUCE, 0) == [0]


def test_before_kip_890_a_produce_needs_add_partitions_to_txn_first(producer, services):
    assert producer.add(0) == [0]
    assert producer.produce(OLD_PRODUCE, 0, 1) == [0, ErrorCode.INVALID_TXN_STATE]
    assert (end_offset(services), end_offset(services, 1)) == (1, 0)
    assert producer.end(commit=True, version=3) == 0
    assert stable_offset(services) == 2


def test_the_error_for_a_partition_that_was_not_added_depends_on_the_version(producer):
    assert producer.produce(11, 0) == [ErrorCode.TRANSACTION_ABORTABLE]
    assert producer.produce(10, 0) == [ErrorCode.INVALID_TXN_STATE]


def test_a_rejected_partition_does_not_affect_the_others(producer, services):
    producer.add(0)
    plain = batch(producer_id=-1)
    answer = producer.send(OLD_PRODUCE, [(1, producer.batch()), (2, plain), (0, producer.batch())])
    results = answer.responses[0].partition_responses
    assert [(one.index, one.error_code, one.base_offset) for one in results] == [
        (1, ErrorCode.INVALID_TXN_STATE, -1),
        (2, 0, 0),
        (0, 0, 0),
    ]


def test_without_verification_old_clients_can_produce_without_adding_partitions(producer, services):
    services.settings = replace(services.settings, transaction_partition_verification_enable=False)
    assert producer.produce(OLD_PRODUCE, 0) == [0]


def test_a_fenced_producer_writes_nothing(peer, producer, services):
    other = Producer(peer)
    other.begin()
    for version in (OLD_PRODUCE, LATEST_PRODUCE):
        assert producer.produce(version, 0) == [ErrorCode.INVALID_PRODUCER_EPOCH]
    assert end_offset(services) == 0


def test_a_fenced_producer_cannot_continue_its_open_transaction(peer, producer, services):
    producer.produce(LATEST_PRODUCE, 0)
    other = Producer(peer)
    answer = peer.send(m.InitProducerIdRequest(transactional_id=ID, transaction_timeout_ms=60_000), 5)
    assert answer.error_code == ErrorCode.CONCURRENT_TRANSACTIONS
    other.begin()
    assert producer.produce(LATEST_PRODUCE, 0, sequence=1) == [ErrorCode.INVALID_PRODUCER_EPOCH]
    assert stable_offset(services) == end_offset(services) == 2


def test_a_batch_that_arrives_after_end_txn_is_refused_and_opens_no_transaction(producer, services):
    producer.add(0)
    assert producer.produce(OLD_PRODUCE, 0) == [0]
    assert producer.end(commit=True, version=3) == 0
    assert producer.produce(OLD_PRODUCE, 0, sequence=1) == [ErrorCode.INVALID_TXN_STATE]
    assert stable_offset(services) == end_offset(services)


def test_a_produce_with_an_unknown_transactional_id_is_rejected(peer, producer, services):
    producer.transactional_id = "other"
    for version in (OLD_PRODUCE, LATEST_PRODUCE):
        assert producer.produce(version, 0) == [ErrorCode.INVALID_PRODUCER_ID_MAPPING]
    assert end_offset(services) == 0


def test_an_unavailable_coordinator_gives_retriable_not_enough_replicas(producer, services):
    services.transactions.stop()
    for version in (OLD_PRODUCE, LATEST_PRODUCE):
        assert producer.produce(version, 0) == [ErrorCode.NOT_ENOUGH_REPLICAS]
    assert end_offset(services) == 0


def test_two_producers_in_one_request_are_refused(producer, services):
    stranger = batch(producer_id=producer.id + 1, producer_epoch=0, base_sequence=0, is_transactional=True)
    answer = producer.send(LATEST_PRODUCE, [(0, producer.batch()), (1, stranger)])
    codes = [one.error_code for one in answer.responses[0].partition_responses]
    assert codes == [ErrorCode.INVALID_PRODUCER_ID_MAPPING] * 2
    assert end_offset(services) == 0


def test_a_transactional_produce_to_an_internal_topic_is_refused_and_opens_no_transaction(producer, services):
    answer = producer.send(LATEST_PRODUCE, [(0, producer.batch())], topic=OFFSETS_TOPIC)
    assert answer.responses[0].partition_responses[0].error_code == ErrorCode.INVALID_TOPIC_EXCEPTION
    assert producer.end(commit=True) == ErrorCode.INVALID_TXN_STATE


def test_p1_acks_0_closes_the_connection_when_transaction_verification_fails(peer, producer):
    data = [m.ProduceRequestPartitionProduceData(index=0, records=producer.batch())]
    asked = m.ProduceRequestTopicProduceData(name=T, partition_data=data)
    request = m.ProduceRequest(transactional_id=ID, acks=0, timeout_ms=1000, topic_data=[asked])
    assert peer.send(request, OLD_PRODUCE) is None
    assert "alpha-0 INVALID_TXN_STATE" in peer.connection.closed


# TxnOffsetCommit


def test_txn_offset_commit_takes_effect_when_the_transaction_commits(peer, producer):
    assert producer.commit_offset(5, 7).partitions[0].error_code == 0
    assert fetched(peer, require_stable=False) == (-1, 0)
    assert fetched(peer, require_stable=True) == (-1, ErrorCode.UNSTABLE_OFFSET_COMMIT)
    assert producer.end(commit=True) == 0
    assert fetched(peer, require_stable=True) == (7, 0)


@pytest.mark.parametrize("end_version", [4, 5])
def test_offsets_are_refused_if_their_transaction_ends_between_admission_and_write(
    peer, producer, services, monkeypatch, end_version
):
    admit, other = type(services.transactions).admit, Producer(Peer(services))
    other.id, other.epoch = producer.id, producer.epoch

    def admit_and_end(*arguments, **options):
        admit(*arguments, **options)
        assert other.end(commit=True, version=end_version) == 0

    monkeypatch.setattr(type(services.transactions), "admit", admit_and_end)
    assert producer.commit_offset(5, 7).partitions[0].error_code == ErrorCode.COORDINATOR_NOT_AVAILABLE
    assert fetched(peer, require_stable=True) == (-1, 0)


def test_offsets_of_an_aborted_transaction_are_dropped(peer, producer):
    producer.commit_offset(5, 7)
    assert producer.end(commit=False) == 0
    assert fetched(peer, require_stable=True) == (-1, 0)


@pytest.mark.parametrize("version", range(5))
def test_before_kip_890_txn_offset_commit_needs_add_offsets_to_txn_first(peer, producer, version):
    refused = ErrorCode.TRANSACTION_ABORTABLE if version == 4 else ErrorCode.INVALID_TXN_STATE
    assert producer.commit_offset(version, 7).partitions[0].error_code == refused
    added = peer.send(
        m.AddOffsetsToTxnRequest(
            transactional_id=ID, producer_id=producer.id, producer_epoch=producer.epoch, group_id=GROUP
        ),
        3,
    )
    assert added.error_code == 0
    assert producer.commit_offset(version, 7).partitions[0].error_code == 0
    assert producer.end(commit=True, version=3) == 0
    assert fetched(peer, require_stable=True) == (7, 0)


def test_txn_offset_commit_identifies_topics_by_id_from_version_6(peer, producer, services):
    known = producer.commit_offset(6, 7, topic_id=services.image.topics[T].topic_id, partitions=[0, 9])
    assert {one.partition_index: one.error_code for one in known.partitions} == {
        0: 0,
        9: ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    }
    unknown = producer.commit_offset(6, 7, topic_id=bytes(range(16)))
    assert unknown.partitions[0].error_code == ErrorCode.UNKNOWN_TOPIC_ID
    assert producer.end(commit=True) == 0
    assert fetched(peer, require_stable=True) == (7, 0)


def test_txn_offset_commit_for_an_unknown_topic_fails_and_starts_no_transaction(producer):
    answer = producer.commit_offset(5, 7, topic="nowhere")
    assert answer.partitions[0].error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert producer.end(commit=True) == ErrorCode.INVALID_TXN_STATE


def test_txn_offset_commit_from_a_member_of_a_missing_group_is_rejected(peer, producer):
    for version, code in ((5, ErrorCode.ILLEGAL_GENERATION), (6, ErrorCode.GROUP_ID_NOT_FOUND)):
        topic_id = peer.services.image.topics[T].topic_id
        options = {"generation_id_or_member_epoch": 3, "member_id": "m", "topic_id": topic_id}
        assert producer.commit_offset(version, 7, **options).partitions[0].error_code == code


def test_an_empty_group_id_is_refused(producer):
    answer = producer.commit_offset(5, 7, group_id="")
    assert answer.partitions[0].error_code == ErrorCode.INVALID_GROUP_ID


def test_a_fenced_producer_commits_no_offsets(peer, producer):
    Producer(peer).begin()
    for version in (3, 5):
        answer = producer.commit_offset(version, 7)
        assert answer.partitions[0].error_code == ErrorCode.INVALID_PRODUCER_EPOCH


def test_a_stopped_group_coordinator_gives_coordinator_not_available(peer, producer, services):
    services.groups.stop()
    assert producer.commit_offset(5, 7).partitions[0].error_code == ErrorCode.COORDINATOR_NOT_AVAILABLE


# DescribeTransactions, ListTransactions


def described(peer: Peer, *ids: str) -> list[Any]:
    return list(peer.send(m.DescribeTransactionsRequest(transactional_ids=list(ids)), 0).transaction_states)


def listed(peer: Peer, **filters: Any) -> list[tuple[str, str]]:
    answer = peer.send(m.ListTransactionsRequest(**filters), 2)
    assert answer.error_code == 0
    return [(one.transactional_id, one.transaction_state) for one in answer.transaction_states]


def test_kip_664_describe_transactions_returns_state_producer_and_partitions(peer, producer, services):
    producer.produce(LATEST_PRODUCE, 2, 0)
    found, missing, empty = described(peer, ID, "nobody", "")
    assert (found.error_code, found.transaction_state, found.producer_id) == (0, "Ongoing", producer.id)
    assert (found.producer_epoch, found.transaction_timeout_ms) == (producer.epoch, 60_000)
    assert found.transaction_start_time_ms == services.clock.wall_ms()
    assert [(one.topic, list(one.partitions)) for one in found.topics] == [(T, [0, 2])]
    assert missing.error_code == ErrorCode.TRANSACTIONAL_ID_NOT_FOUND
    assert empty.error_code == ErrorCode.INVALID_REQUEST
    producer.end(commit=True)
    (found,) = described(peer, ID)
    assert (found.transaction_state, list(found.topics)) == ("CompleteCommit", [])
    assert described(peer) == []


def test_kip_664_list_transactions_applies_its_filters(peer, producer, services):
    other = Producer(peer, "other")
    other.begin()
    other.produce(LATEST_PRODUCE, 0)
    services.clock.advance_ms(5_000)
    producer.produce(LATEST_PRODUCE, 1)
    both = [("other", "Ongoing"), (ID, "Ongoing")]
    assert sorted(listed(peer)) == both
    assert listed(peer, producer_id_filters=[other.id]) == [("other", "Ongoing")]
    assert listed(peer, duration_filter=4_000) == [("other", "Ongoing")]
    assert listed(peer, duration_filter=5_000) == []
    assert listed(peer, transactional_id_pattern="o.*") == [("other", "Ongoing")]
    assert listed(peer, transactional_id_pattern="o") == []
    assert sorted(listed(peer, state_filters=["Ongoing", "Empty"])) == both
    assert listed(peer, state_filters=["Empty"]) == []
    answer = peer.send(m.ListTransactionsRequest(state_filters=["Asleep"]), 0)
    assert (answer.unknown_state_filters, answer.transaction_states) == (["Asleep"], [])
    answer = peer.send(m.ListTransactionsRequest(transactional_id_pattern="("), 2)
    assert answer.error_code == ErrorCode.INVALID_REGULAR_EXPRESSION


# Open transactions in fetch explanations


def explained(services: BrokerServices, **holders: Any) -> Any:
    """Return the transaction step of an explained read_committed fetch, or None."""
    broker = ExplainedBroker(
        image=services.image,
        settings=services.settings,
        partitions=services.replicas.partitions,
        reader=services.fetches.reader,
        sessions=services.fetch_sessions,
        listeners=[],
        **holders,
    )
    question = FetchQuery(topic=T, partition=0, offset=0, read_committed=True)
    steps = explain(broker, question)["steps"]
    return next((step for step in steps if step["step"] == "transaction"), None)


def test_f5_explain_reports_the_open_transaction_that_blocks_readers_and_its_age(peer, producer, services):
    assert explained(services) is None
    producer.produce(LATEST_PRODUCE, 0)
    services.clock.advance_ms(2_500)

    def look() -> Any:
        known = tuple(services.transactions.transactions())
        return explained(services, holder_of=holder_among(known, services.clock.wall_ms()))

    told = look()
    assert told["text"] == (
        f"producer {producer.id} has an open transaction since offset 0: 't', Ongoing for 2500 ms; "
        "it is aborted after 60000 ms, or by `barnabas transactions abort --transactional-id t`"
    )
    assert told["facts"]["transactional_id"] == ID
    assert explained(services)["text"] == f"producer {producer.id} has an open transaction since offset 0"
    hanging = explained(services, holder_of=lambda _: None)["text"]
    assert hanging.endswith("which no coordinator knows: a hanging transaction")
    producer.end(commit=True)
    assert look() is None


# Statistics


def test_transactions_are_counted_by_state(peer, producer, services):
    producer.produce(LATEST_PRODUCE, 0)
    services.clock.advance_ms(1_500)
    Producer(peer, "idle").begin()
    figures = json.loads(b"".join(transaction_statistics(services)))
    assert (figures["by_state"]["Ongoing"], figures["by_state"]["Empty"]) == (1, 1)
    assert figures["oldest_open_ms"] == 1_500
    producer.end(commit=True)
    assert json.loads(b"".join(transaction_statistics(services)))["oldest_open_ms"] == 0
    services.made_transactions = None
    assert b"".join(transaction_statistics(services)) == b"null"
