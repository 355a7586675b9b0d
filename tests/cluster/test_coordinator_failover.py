"""Coordinators act only on committed records and survive the loss of their broker (R18-R20)."""

from functools import partial

import pytest

from barnabas.base.errors import ErrorCode as E
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey
from barnabas.replica.produce import OFFSETS_TOPIC, TRANSACTION_TOPIC
from harness.batches import build_batch
from harness.cluster import topic_request
from tests.cluster import requests
from tests.cluster.stage import Stage


@pytest.fixture
def stage():
    """Broker 1 leads the data, 2 coordinates groups and 3 transactions."""
    with Stage(offsets_commit_timeout_ms=5000, replica_lag_time_max_ms=30_000) as made:
        for name, replicas in ((OFFSETS_TOPIC, (2, 3, 1)), (TRANSACTION_TOPIC, (3, 2, 1))):
            made.ask(1, topic_request(name, [replicas], cleanup_policy="compact"))
        made.create()
        yield made


def begin(stage, timeout_ms=60_000):
    given = stage.ask(3, m.InitProducerIdRequest(transactional_id="t", transaction_timeout_ms=timeout_ms))
    producer = {"producer_id": given.producer_id, "producer_epoch": given.producer_epoch}
    batch = build_batch([b"a"], base_sequence=0, is_transactional=True, **producer)
    assert (
        stage.result(1, requests.produce(stage.topic_id, 0, batch, transactional_id="t")).error_code == E.NONE
    )
    return {"transactional_id": "t", **producer}


def test_a_former_coordinator_acknowledges_nothing_as_a_follower_kafka_20634(stage):
    stage.ask(2, requests.commit(stage.topic_id, "g", 10))
    with stage.isolated(2):
        write = stage.send(2, requests.commit(stage.topic_id, "g", 20))
        stage.wait_for_isr(1, 3)
        read = stage.send(2, requests.offsets_of("g"))
        stage.run_for(200)
        for _ in range(3):  # the new high watermark passes the lost record's offset
            assert stage.result(3, requests.commit(stage.topic_id, "other")).error_code == E.NONE
    stage.run_until(stage.is_in_sync)
    assert [requests.result(one).error_code for one in write + read] == [E.NOT_COORDINATOR] * 2
    assert stage.result(3, requests.offsets_of("g")).topics[0].partitions[0].committed_offset == 10


@pytest.mark.extended
def test_an_offset_commit_that_timed_out_is_not_readable_before_it_is_replicated(stage):
    with stage.holding(1, 2):
        assert (
            stage.result(2, requests.commit(stage.topic_id, "g", 20)).error_code
            == E.COORDINATOR_NOT_AVAILABLE
        )
        assert stage.result(2, requests.offsets_of("g")).error_code == E.COORDINATOR_NOT_AVAILABLE
    assert stage.result(2, requests.offsets_of("g")).topics[0].partitions[0].committed_offset == 20


@pytest.mark.extended
def test_a_join_gets_one_response_when_a_commit_times_out(stage):
    join = m.JoinGroupRequest(
        group_id="g", group_instance_id="one", session_timeout_ms=30_000, rebalance_timeout_ms=8000,
        protocol_type="p", protocols=[m.JoinGroupRequestJoinGroupRequestProtocol(name="x")],
    )  # fmt: skip
    assert stage.ask(2, join).error_code == E.NONE
    stage.run_for(200)  # otherwise the timeout can also roll back the group's creation
    with stage.holding(1, 2):
        stage.ask(2, requests.commit(stage.topic_id, "other"))
        join.group_instance_id = "two"
        assert stage.ask(2, join).error_code == E.COORDINATOR_NOT_AVAILABLE
        stage.run_for(10_000)  # the rebalance completes; the simulator rejects a second response


def test_no_marker_is_written_for_an_unreplicated_decision(stage):
    ids = begin(stage)
    with stage.holding(2, 3):
        assert stage.ask(3, m.EndTxnRequest(committed=True, **ids)).error_code == E.COORDINATOR_NOT_AVAILABLE
        stage.run_for(3000)
        assert stage.replica(1).log.log_end_offset == 1
    stage.run_until(lambda: stage.fetch(1, isolation_level=1).last_stable_offset == 2)


@pytest.mark.parametrize("commits", [True, False])
def test_a_new_coordinator_ends_a_transaction_without_a_client_request(stage, commits):
    ids = begin(stage, timeout_ms=3000)
    with stage.holding(3, 1, ApiKey.WRITE_TXN_MARKERS):
        if commits:
            assert stage.ask(3, m.EndTxnRequest(committed=True, **ids)).error_code == E.NONE
        stage.kill(3)
        stage.run_for(4000)
        found = stage.fetch(1, isolation_level=1)
    assert (found.last_stable_offset, len(found.aborted_transactions)) == (2, 0 if commits else 1)


def test_a_transactional_offset_commit_is_refused_if_the_abort_marker_overtakes_its_verification(stage):
    ids = begin(stage)
    with stage.holding(3, 2, ApiKey.ADD_PARTITIONS_TO_TXN):
        late = stage.send(2, requests.commit_in_transaction(stage.topic_id, "g", **ids))
        stage.run_for(80)
        assert stage.ask(3, m.EndTxnRequest(committed=False, **ids)).error_code == E.NONE
        stage.run_for(80)
    stage.run_until(lambda: late)
    assert requests.result(late[0]).error_code == E.COORDINATOR_NOT_AVAILABLE
    assert stage.partition(2, OFFSETS_TOPIC).log.first_unstable_offset is None


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("topic", ["data", OFFSETS_TOPIC])
def test_a_write_of_the_next_transaction_waits_for_the_previous_marker_and_then_succeeds(stage, topic):
    ids = begin(stage)
    leader = 2 if topic == OFFSETS_TOPIC else 1
    assert stage.result(2, requests.commit_in_transaction(stage.topic_id, "g", **ids)).error_code == E.NONE
    with stage.holding(3, leader, ApiKey.WRITE_TXN_MARKERS):
        ids["producer_epoch"] = stage.ask(3, m.EndTxnRequest(committed=True, **ids)).producer_epoch
        if topic == OFFSETS_TOPIC:
            request = requests.commit_in_transaction(stage.topic_id, "g", **ids)
        else:
            producer = {name: ids[name] for name in ("producer_id", "producer_epoch")}
            batch = build_batch([b"b"], base_sequence=0, is_transactional=True, **producer)
            request = requests.produce(stage.topic_id, 0, batch, transactional_id="t")
        early = stage.send(leader, request)
        stage.run_for(30)
        assert not early
    stage.run_until(lambda: early)
    assert requests.result(early[0]).error_code == E.NONE


def test_each_of_many_transactions_in_a_row_waits_for_the_previous_marker(stage):
    ids = begin(stage)
    for _ in range(10):
        with stage.holding(3, 1, ApiKey.WRITE_TXN_MARKERS):
            ids["producer_epoch"] = stage.ask(3, m.EndTxnRequest(committed=True, **ids)).producer_epoch
            producer = {name: ids[name] for name in ("producer_id", "producer_epoch")}
            batch = build_batch([b"b"], base_sequence=0, is_transactional=True, **producer)
            early = stage.send(1, requests.produce(stage.topic_id, 0, batch, transactional_id="t"))
            stage.run_for(30)
        stage.run_until(partial(bool, early))
        assert requests.result(early[0]).error_code == E.NONE
