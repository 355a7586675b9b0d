"""Requests that arrive between a transaction's decision and its last marker, compared with Apache Kafka."""

import time
from itertools import product

import pytest

from barnabas.base.errors import ErrorCode as E
from barnabas.protocol import messages as m
from barnabas.replica.produce import TRANSACTION_TOPIC
from harness.batches import build_batch
from harness.cluster import BARNABAS, KAFKA, Cluster, eventually
from harness.wire import Wire, produce_request

pytestmark = [
    pytest.mark.timeout(300),
    pytest.mark.parametrize(
        "kind", [BARNABAS, pytest.param(KAFKA, marks=[pytest.mark.slow, pytest.mark.interop])]
    ),
]

RETRIABLE = (E.CONCURRENT_TRANSACTIONS, E.NOT_ENOUGH_REPLICAS, E.NOT_LEADER_OR_FOLLOWER)


def add(wire, verify_only=False, **ids):
    topics = [m.AddPartitionsToTxnRequestAddPartitionsToTxnTopic(name="t", partitions=[0])]
    one = m.AddPartitionsToTxnRequestAddPartitionsToTxnTransaction(
        topics=topics, verify_only=verify_only, **ids
    )
    (found,) = wire.ask(m.AddPartitionsToTxnRequest(transactions=[one]), 5).results_by_transaction
    return found.topic_results[0].results_by_partition[0].partition_error_code


def init(wire, **ids):
    return wire.ask(m.InitProducerIdRequest(transaction_timeout_ms=600_000, **ids), 5)


def first_batch(transactional_id, producer):
    request = produce_request("t", build_batch([b"a"], base_sequence=0, is_transactional=True, **producer))
    request.transactional_id = transactional_id
    return request


def write_abort_marker(wire, producer_id, epoch):
    topics = [m.WriteTxnMarkersRequestWritableTxnMarkerTopic(name="t", partition_indexes=[0])]
    marker = m.WriteTxnMarkersRequestWritableTxnMarker(
        producer_id=producer_id, producer_epoch=epoch, transaction_result=False, topics=topics
    )
    (result,) = wire.ask(m.WriteTxnMarkersRequest(markers=[marker]), 1).markers
    assert result.topics[0].partitions[0].error_code == E.NONE


@pytest.mark.extended
def test_transaction_requests_get_kafkas_error_codes_while_a_marker_is_pending(tmp_path, kind):
    with Cluster(tmp_path, [kind, BARNABAS]) as cluster, Wire(cluster.brokers[1].port, 60) as wire:
        cluster.create_topic(TRANSACTION_TOPIC, [[1]] * 3, cleanup_policy="compact")
        cluster.create_topic("t", [[2]])
        cluster.brokers[2].kill()
        given = eventually(
            lambda: not (one := init(wire, transactional_id="x")).error_code and one, "a producer id"
        )
        ids = {
            "transactional_id": "x",
            "producer_id": given.producer_id,
            "producer_epoch": given.producer_epoch,
        }
        assert add(wire, **ids) == E.NONE
        assert wire.ask(m.EndTxnRequest(committed=True, **ids), 5).error_code == E.NONE

        for other_id, step in product((0, 1), (0, 1, 2)):  # the current producer is one epoch on
            ids |= {
                "producer_id": given.producer_id + other_id,
                "producer_epoch": given.producer_epoch + step,
            }
            retry = E.CONCURRENT_TRANSACTIONS
            strict = E.INVALID_PRODUCER_ID_MAPPING if other_id else retry if step == 1 else E.PRODUCER_FENCED
            assert (init(wire, **ids).error_code, add(wire, **ids)) == (retry, retry)
            assert add(wire, verify_only=True, **ids) == strict
            for commit in (True, False):
                end = m.EndTxnRequest(committed=commit, **ids)
                assert [wire.ask(end, version).error_code for version in (4, 5)] == [strict, retry]


@pytest.mark.extended
def test_back_to_back_transactions_succeed_although_their_batches_overtake_markers(tmp_path, kind):
    with (
        Cluster(tmp_path, [kind, kind]) as cluster,
        Wire(cluster.brokers[1].port, 60) as coordinator,
        Wire(cluster.brokers[2].port, 60) as leader,
    ):
        cluster.create_topic(TRANSACTION_TOPIC, [[1]] * 3, cleanup_policy="compact")
        cluster.create_topic("t", [[2]])
        given = eventually(
            lambda: not (one := init(coordinator, transactional_id="x")).error_code and one, "a producer id"
        )
        for number in range(30):
            producer = {"producer_id": given.producer_id, "producer_epoch": given.producer_epoch}
            request = first_batch("x", producer)

            def final_result(request=request):
                result = leader.ask(request, 12).responses[0].partition_responses[0]
                return result.error_code not in RETRIABLE and result

            result = eventually(final_result, "a result that is not retriable")
            assert (result.error_code, result.base_offset) == (E.NONE, 2 * number)
            given = coordinator.ask(m.EndTxnRequest(transactional_id="x", committed=True, **producer), 5)
            assert given.error_code == E.NONE


@pytest.mark.extended
def test_only_its_own_marker_stops_a_batch_that_awaits_the_coordinator(tmp_path, kind):
    with (
        Cluster(tmp_path, [kind, kind], overrides={"broker.session.timeout.ms": "60000"}) as cluster,
        Wire(cluster.brokers[1].port, 60) as coordinator,
        Wire(cluster.brokers[2].port, 60) as leader,
        Wire(cluster.brokers[2].port, 60) as admin,
    ):
        cluster.create_topic(TRANSACTION_TOPIC, [[1]] * 3, cleanup_policy="compact")
        cluster.create_topic("t", [[2]])
        eventually(lambda: leader.fetch("t", 0).error_code == E.NONE, "the leader")

        def is_appended(name, version, epoch_bump):
            given = eventually(
                lambda: not (one := init(coordinator, transactional_id=name)).error_code and one, "an id"
            )
            producer = {"producer_id": given.producer_id, "producer_epoch": given.producer_epoch}
            assert add(coordinator, transactional_id=name, **producer) == E.NONE
            cluster.brokers[1].pause()
            leader.send(first_batch(name, producer), version)
            time.sleep(2)  # nothing shows that the leader has asked the coordinator
            write_abort_marker(admin, given.producer_id, given.producer_epoch + epoch_bump)
            cluster.brokers[1].resume()
            code = leader.receive().responses[0].partition_responses[0].error_code
            assert code in (E.NONE, E.INVALID_TXN_STATE, E.INVALID_PRODUCER_EPOCH)
            return code == E.NONE

        assert not is_appended("before KIP-890", 11, epoch_bump=0)
        assert not is_appended("its own marker", 12, epoch_bump=1)
        assert is_appended("the previous marker", 12, epoch_bump=0)
