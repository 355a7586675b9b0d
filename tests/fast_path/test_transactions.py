"""A transactional batch needs an open transaction or the coordinator's admission, on both paths."""

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.protocol import messages as m
from barnabas.storage.producer_state.states import AppendOrigin
from harness.wire import decode_response
from tests.fast_path.stage import Client, Coordinator, running
from tests.fast_path.steady import Steady
from tests.fast_path.traffic import AUTHORIZER

PRODUCER = {"producer_id": 5, "producer_epoch": 0}


@pytest.fixture(params=[True, False], ids=["fast", "python"])
def steady(request):
    """Producer 5 has an open transaction at offset 1 of two partitions."""
    with running(is_fast=request.param, settings=AUTHORIZER) as broker:
        steady = Steady(broker, 2)
        for number in steady.numbers:
            append(steady, number, steady.batch(base_sequence=0, is_transactional=True, **PRODUCER))
        yield steady


def append(steady, number, batch):
    now_ms = steady.broker.services.clock.wall_ms()
    partition = steady.broker.partition("t", number)
    partition.append_as_leader(batch, acks=1, now_ms=now_ms, origin=AppendOrigin.COORDINATOR)


def produce_request(steady, transactional_id="id", second=None, **changes):
    options = PRODUCER | {"base_sequence": 1, "is_transactional": True} | changes
    request = steady.produce_request(**options)
    request.transactional_id, request.topic_data[0].name = transactional_id, "t"
    request.topic_data[0].partition_data[1].records = steady.batch(**options | (second or {}))
    return request


def produce(steady, *arguments, **options):
    """Return the error codes of the two partitions."""
    response = steady._ask(produce_request(steady, *arguments, **options), 13)
    return [one.error_code for one in response.responses[0].partition_responses]


def deny_the_transactional_id(steady):
    denial = m.CreateAclsRequestAclCreation(
        resource_type=5, resource_name="id", resource_pattern_type=3, principal="User:app", host="*",
        operation=4, permission_type=2,
    )  # fmt: skip
    steady.broker.admin.ask(m.CreateAclsRequest(creations=[denial]), 3)


def test_appends_during_an_open_transaction_leave_the_last_stable_offset_unchanged(steady):
    assert produce(steady) == [0, 0]
    assert steady.produce() == [(0, 3)] * 2
    fetched = steady.fetch(isolation_level=1)
    assert (fetched.last_stable_offset, fetched.high_watermark) == (1, 4)
    if steady.broker._dispatcher.fast_path:
        assert steady.broker.paths("Produce")[""] == 2


def test_a_transactional_batch_without_a_transactional_id_is_refused(steady):
    assert produce(steady, None) == [ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED] * 2


def test_a_batch_is_refused_when_an_acl_denies_its_transactional_id(steady):
    deny_the_transactional_id(steady)
    assert produce(steady) == [ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED] * 2


def test_a_non_transactional_batch_in_an_open_transaction_is_refused(steady):
    assert produce(steady, is_transactional=False) == [ErrorCode.INVALID_TXN_STATE] * 2


def test_a_request_with_two_transactional_producers_is_refused(steady):
    append(steady, 1, steady.batch(base_sequence=0, is_transactional=True, producer_id=6, producer_epoch=0))
    assert produce(steady, second={"producer_id": 6}) == [ErrorCode.INVALID_PRODUCER_ID_MAPPING] * 2


def test_a_batch_that_arrives_after_the_abort_marker_is_refused(steady):
    steady.end_transaction(0, **PRODUCER)
    assert produce(steady)[0] != 0
    assert steady.partition.log.log_end_offset == 3


def test_an_append_invalidates_its_producers_pending_verification(steady):
    producers = steady.partition.log.producers
    pending = producers.start_verification(5, 1, 1)
    assert produce(steady) == [0, 0]
    assert not producers.end_verification(5, pending)


@pytest.fixture
def coordinator(steady):
    """The transaction has ended in partition 0, at offset 2."""
    steady.end_transaction(0, **PRODUCER)
    steady.broker.settle()
    with (coordinator := Coordinator()).installed():
        yield coordinator


def start(steady, version=13, **options):
    """Send a request that must wait. Return a function that gives the error codes and base offsets."""
    client = Client(steady.broker, "waiting")
    client.send(produce_request(steady, **options), version)
    steady.broker.settle()
    assert not client.responses

    def results():
        steady.broker.settle()
        (response,) = client.responses
        partitions = decode_response(response, 0, version).responses[0].partition_responses
        return [(one.error_code, one.base_offset) for one in partitions]

    return results


def end_offsets(steady):
    return [steady.broker.partition("t", number).log.log_end_offset for number in steady.numbers]


def test_a_first_batch_is_appended_once_the_coordinator_admits_it(steady, coordinator):
    results = start(steady)
    assert [(name, partitions) for (name, _, partitions, _), _ in coordinator.waiting] == [("id", [("t", 0)])]
    assert end_offsets(steady) == [3, 2]
    coordinator.respond()
    assert results() == [(0, 3), (0, 2)]
    fetched = steady.fetch(isolation_level=1)
    assert (fetched.last_stable_offset, fetched.high_watermark) == (3, 4)
    if steady.broker._dispatcher.fast_path:
        assert steady.broker.paths("Produce") == {"segment": 1, "": 1}


def test_a_batch_that_the_coordinator_refuses_fails_without_a_second_check(steady, coordinator):
    results = start(steady)
    coordinator.choose_code = lambda: ErrorCode.PRODUCER_FENCED
    coordinator.respond()
    assert results() == [(ErrorCode.INVALID_PRODUCER_EPOCH, -1), (0, 2)]
    assert not coordinator.waiting


@pytest.mark.parametrize("ended", [0, 1], ids=["first batch", "open transaction"])
@pytest.mark.parametrize(("version", "marker_epoch"), [(11, 0), (13, 1)], ids=["same epoch", "epoch bump"])
def test_a_batch_is_refused_if_its_marker_arrives_while_it_awaits_admission(
    steady, coordinator, ended, version, marker_epoch
):
    results = start(steady, version)
    steady.end_transaction(ended, **PRODUCER | {"producer_epoch": marker_epoch})
    coordinator.respond()
    assert [code for code, _ in results()] == [ErrorCode.INVALID_TXN_STATE * (n == ended) for n in (0, 1)]
    assert steady.broker.partition("t", ended).log.producers.producers[5].txn_first_offset is None
    assert not coordinator.waiting


def test_a_batch_is_appended_if_the_previous_marker_arrives_while_it_awaits_admission(steady, coordinator):
    results = start(steady, producer_epoch=1, base_sequence=0)
    for number in steady.numbers:
        steady.end_transaction(number, **PRODUCER | {"producer_epoch": 1})
    coordinator.respond()
    assert results() == [(0, 4), (0, 3)]


def test_a_batch_retried_while_it_awaits_admission_is_appended_once(steady, coordinator):
    first, retry = start(steady), start(steady)
    coordinator.respond()
    coordinator.respond()
    assert first() == retry() == [(0, 3), (0, 2)]
    assert end_offsets(steady) == [4, 3]


@pytest.mark.parametrize(
    ("changes", "code"),
    [
        ({"base_sequence": 2}, ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER),
        ({"producer_epoch": 1}, ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER),
        ({"producer_epoch": -1, "base_sequence": 0}, ErrorCode.INVALID_PRODUCER_EPOCH),
    ],
)
def test_an_admitted_batch_is_refused_for_a_wrong_epoch_or_sequence(steady, coordinator, changes, code):
    coordinator.is_prompt = lambda: True
    steady.end_transaction(1, **PRODUCER)
    assert produce(steady, **changes) == [code] * 2
    assert end_offsets(steady) == [3, 3]


def test_an_admitted_batch_is_refused_for_invalid_records(steady, coordinator):
    steady.broker.configure("t", "cleanup.policy", "compact")
    steady.end_transaction(1, **PRODUCER)
    results = start(steady)
    coordinator.respond()
    assert results() == [(ErrorCode.INVALID_RECORD, -1)] * 2


def test_a_batch_is_refused_if_the_leader_changes_while_it_awaits_admission(steady, coordinator):
    results = start(steady)
    steady.broker.assign(steady.partition, 2, (1, 2), (1, 2))
    coordinator.respond()
    assert results() == [(ErrorCode.NOT_LEADER_OR_FOLLOWER, -1), (0, 2)]


def test_a_batch_is_refused_if_its_topic_is_recreated_while_it_awaits_admission(steady, coordinator):
    results = start(steady)
    steady.broker.delete_topic("t")
    steady.broker.make_topic("t", 2)
    coordinator.respond()
    assert all(code for code, _ in results())
    assert end_offsets(steady) == [0, 0]


def test_a_deny_acl_added_while_a_batch_awaits_admission_does_not_refuse_it(steady, coordinator):
    results = start(steady)
    deny_the_transactional_id(steady)
    coordinator.respond()
    assert results() == [(0, 3), (0, 2)]
