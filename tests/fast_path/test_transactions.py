"""Only a batch that continues an open transaction takes the fast path. Each test plays on both paths."""

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.protocol import messages as m
from barnabas.protocol.control_records import ControlType, build_end_txn_batch
from barnabas.storage.producer_state.states import AppendOrigin
from tests.fast_path.stage import running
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


def produce(steady, transactional_id="id", second=None, **changes):
    """Return the error codes of the two partitions."""
    options = PRODUCER | {"base_sequence": 1, "is_transactional": True} | changes
    request = steady.produce_request(**options)
    request.transactional_id = transactional_id
    request.topic_data[0].partition_data[1].records = steady.batch(**options | (second or {}))
    return [one.error_code for one in steady._ask(request, 13).responses[0].partition_responses]


def test_an_open_transaction_continues_and_stays_hidden(steady):
    assert produce(steady) == [0, 0]
    assert steady.produce() == [(0, 3)] * 2
    fetched = steady.fetch(isolation_level=1)
    assert (fetched.last_stable_offset, fetched.high_watermark) == (1, 4)
    if steady.broker.services.fast_path:
        assert steady.broker.paths("Produce")[""] == 2


def test_a_transactional_id_is_needed(steady):
    assert produce(steady, None) == [ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED] * 2


def test_the_transactional_id_must_be_allowed(steady):
    denial = m.CreateAclsRequestAclCreation(
        resource_type=5, resource_name="id", resource_pattern_type=3, principal="User:app", host="*",
        operation=4, permission_type=2,
    )  # fmt: skip
    steady.broker.admin.ask(m.CreateAclsRequest(creations=[denial]), 3)
    assert produce(steady) == [ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED] * 2


def test_a_non_transactional_batch_in_an_open_transaction_is_refused(steady):
    assert produce(steady, is_transactional=False) == [ErrorCode.INVALID_TXN_STATE] * 2


def test_a_request_with_two_transactional_producers_is_refused(steady):
    append(steady, 1, steady.batch(base_sequence=0, is_transactional=True, producer_id=6, producer_epoch=0))
    assert produce(steady, second={"producer_id": 6}) == [ErrorCode.INVALID_PRODUCER_ID_MAPPING] * 2


def test_a_late_batch_does_not_open_another_transaction(steady):
    marker = build_end_txn_batch(
        control_type=ControlType.ABORT,
        coordinator_epoch=0,
        timestamp=steady.broker.services.clock.wall_ms(),
        **PRODUCER,
    )
    append(steady, 0, marker)
    assert produce(steady)[0] != 0
    assert steady.partition.log.log_end_offset == 3


def test_a_batch_ends_a_pending_verification(steady):
    producers = steady.partition.log.producers
    pending = producers.start_verification(5, 1, 1)
    assert produce(steady) == [0, 0]
    assert not producers.end_verification(5, pending)
