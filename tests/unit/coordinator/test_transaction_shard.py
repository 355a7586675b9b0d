"""The transaction coordinator over real logs: responses, records and markers."""

from dataclasses import replace
from typing import Any

import pytest

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.transactions.state import ISSUED_EPOCH_MAX, PRODUCER_EPOCH_MAX, TransactionState
from barnabas.protocol.record_batch import TIMESTAMP_TYPE_BIT, parse_header
from barnabas.replica import partition
from barnabas.replica.fetch import FetchIsolation, FetchPartition
from barnabas.storage.log_config import TimestampType
from barnabas.storage.producer_state import states
from tests.support.calls import calls_of
from tests.support.replica_setup import TOPIC, TOPIC_ID
from tests.support.transaction_setup import (
    FIRST_PRODUCER_ID,
    OFFSETS,
    P0,
    P1,
    PARTITIONS,
    TIMEOUT_MS,
    Transactions,
    producer,
)

S = TransactionState
DAY_MS = 24 * 60 * 60 * 1000


def exhaust(transactions: Transactions, who: Any, epoch: int) -> Any:
    """Set the producer epoch directly, instead of sending thirty thousand requests."""
    shard: Any = next(
        shard for shard in transactions.coordinator._runtime.active_shards() if "t" in shard.transactions
    )

    shard.transactions["t"] = replace(shard.transactions["t"], producer_epoch=epoch)
    return producer(who.producer_id, epoch)


# InitProducerId


def test_a_new_transactional_id_gets_a_producer_id_of_its_own() -> None:
    transactions = Transactions()
    assert transactions.init("a").reply == producer(FIRST_PRODUCER_ID, 0)
    assert transactions.init("b").reply == producer(FIRST_PRODUCER_ID + 1, 0)
    assert transactions.init("a").reply == producer(FIRST_PRODUCER_ID, 1)


def test_an_empty_transactional_id_is_refused() -> None:
    transactions = Transactions()
    assert transactions.init("").error == "INVALID_REQUEST"
    assert transactions.add(producer(1, 0), [P0], "").error == "INVALID_REQUEST"
    assert transactions.end(producer(1, 0), transactional_id="").error == "INVALID_REQUEST"


@pytest.mark.parametrize(
    ("timeout_ms", "error"), [(0, True), (-1, True), (1, False), (1000, False), (1001, True)]
)
def test_a_timeout_must_be_within_bounds(timeout_ms: int, *, error: bool) -> None:
    transactions = Transactions(transaction_max_timeout_ms=1000)
    found = transactions.init(timeout_ms=timeout_ms).error
    assert found == ("INVALID_TRANSACTION_TIMEOUT" if error else None)


def test_init_producer_id_aborts_an_ongoing_transaction_and_fences_its_producer() -> None:
    transactions = Transactions()
    old = transactions.begun(P0)
    transactions.produce(old)
    assert transactions.last_stable_offset() == 0
    assert transactions.init().error == "CONCURRENT_TRANSACTIONS"
    assert transactions.markers() == [(old.producer_id, old.producer_epoch + 1, "ABORT")]
    assert transactions.last_stable_offset() == 2
    assert transactions.init().reply == producer(old.producer_id, old.producer_epoch + 2)
    assert transactions.add(old).error == "PRODUCER_FENCED"
    assert transactions.end(old).error == "PRODUCER_FENCED"


def test_fencing_bumps_the_epoch_once_before_kip_890_too() -> None:
    transactions = Transactions(version=1)
    old = transactions.begun(P0, version=0)
    assert transactions.init().error == "CONCURRENT_TRANSACTIONS"
    assert transactions.markers() == [(old.producer_id, old.producer_epoch + 1, "ABORT")]
    assert transactions.init().reply == producer(old.producer_id, old.producer_epoch + 2)


def test_retrying_init_producer_id_does_not_bump_the_epoch_again() -> None:
    transactions = Transactions()
    who = transactions.init().reply
    first = transactions.init(expected=(who.producer_id, who.producer_epoch)).reply
    assert first == transactions.init(expected=(who.producer_id, who.producer_epoch)).reply
    assert first.producer_epoch == who.producer_epoch + 1


def test_an_epoch_bump_retried_after_a_restart_is_fenced_as_in_apache_kafka() -> None:
    transactions = Transactions()
    who = transactions.init().reply
    transactions.init(expected=(who.producer_id, who.producer_epoch))
    transactions.crash_and_restart()
    assert transactions.init(expected=(who.producer_id, who.producer_epoch)).error == "PRODUCER_FENCED"


# Partitions


def test_adding_the_first_partition_starts_the_transaction_and_sets_its_start_time() -> None:
    transactions = Transactions()
    who = transactions.init().reply
    assert transactions.add(who, [P0]).reply is ErrorCode.NONE
    begun_ms = transactions.broker.clock.wall_ms()
    transactions.broker.pass_ms(10)
    assert transactions.add(who, [P1]).reply is ErrorCode.NONE
    found = transactions.metadata()
    assert (found.state, found.partitions, found.start_ms) == (S.ONGOING, {P0, P1}, begun_ms)
    assert found.updated_ms == begun_ms + 10


def test_adding_a_partition_that_is_already_in_the_transaction_writes_no_record() -> None:
    transactions = Transactions()
    who = transactions.begun(P0, P1)
    before = len(transactions.history())
    assert transactions.add(who, [P1]).reply is ErrorCode.NONE
    assert len(transactions.history()) == before


def test_a_partition_that_is_added_again_beside_a_new_one_stays_in_the_transaction() -> None:
    transactions = Transactions()
    who = transactions.begun(P0)
    assert transactions.add(who, [P0, P1]).reply is ErrorCode.NONE
    assert transactions.metadata().partitions == {P0, P1}


def test_partitions_of_an_unknown_id_or_another_producer_are_refused() -> None:
    transactions = Transactions()
    assert transactions.add(producer(1, 0)).error == "INVALID_PRODUCER_ID_MAPPING"
    who = transactions.init().reply
    assert transactions.add(producer(who.producer_id + 1, 0)).error == "INVALID_PRODUCER_ID_MAPPING"
    assert transactions.add(producer(who.producer_id, 1)).error == "PRODUCER_FENCED"


def test_verification_returns_a_code_for_each_partition() -> None:
    transactions = Transactions()
    who = transactions.begun(P0)
    assert transactions.verify(who, P0, P1).reply == {
        P0: ErrorCode.NONE,
        P1: ErrorCode.TRANSACTION_ABORTABLE,
    }
    assert transactions.verify(producer(who.producer_id, 9), P0).error == "PRODUCER_FENCED"


def test_add_offsets_adds_the_groups_offsets_partition() -> None:
    transactions = Transactions()
    who = transactions.init().reply
    errors: list[ApiError] = []
    replies: list[ErrorCode] = []
    transactions.coordinator.add_offsets(
        "t", who, "group", client_version=0, reply=replies.append, failed=errors.append
    )
    assert (replies, errors) == ([ErrorCode.NONE], [])
    assert transactions.metadata().partitions == {OFFSETS}


# EndTxn


@pytest.mark.parametrize(("commit", "kind"), [(True, "COMMIT"), (False, "ABORT")])
@pytest.mark.parametrize("version", [0, 2])
def test_every_partition_gets_its_marker_and_the_transaction_is_complete(
    kind: str, version: int, *, commit: bool
) -> None:
    transactions = Transactions()
    who = transactions.begun(P0, P1, OFFSETS, version=version)
    transactions.produce(who, 0)
    transactions.produce(who, 1)
    told = transactions.end(who, commit=commit, version=version).reply
    epoch = who.producer_epoch + (1 if version == 2 else 0)
    assert told == producer(who.producer_id, epoch)
    for number in (0, 1):
        assert transactions.markers(number) == [(who.producer_id, epoch, kind)]
        assert transactions.last_stable_offset(number) == 2
    ((partition, end),) = transactions.groups.markers
    assert (partition, end.producer_id, end.producer_epoch, end.committed) == (
        0,
        who.producer_id,
        epoch,
        commit,
    )
    assert transactions.state() is (S.COMPLETE_COMMIT if commit else S.COMPLETE_ABORT)
    assert transactions.metadata().partitions == frozenset()


def test_a_marker_is_not_validated_and_is_parsed_at_most_once_for_all_partitions(monkeypatch) -> None:
    transactions = Transactions()
    who = transactions.begun(P0, P1)
    validated = calls_of(monkeypatch, partition, "validate_produced_records")
    parsed = calls_of(monkeypatch, states, "parse_records")
    transactions.end(who)
    assert transactions.markers(0) == transactions.markers(1) == [(who.producer_id, 1, "COMMIT")]
    assert not validated
    assert len(parsed) <= 1


def test_a_marker_gets_log_append_time_only_where_the_topic_uses_it() -> None:
    transactions = Transactions()
    logs = [transactions.broker.partition(number).log for number in (0, 1)]
    logs[1].config = replace(logs[1].config, message_timestamp_type=TimestampType.LOG_APPEND_TIME)
    transactions.end(transactions.begun(P0, P1))
    headers = [parse_header(log.segments.active.leased.file.read_at(0, log.size)) for log in logs]
    assert [bool(header.attributes & TIMESTAMP_TYPE_BIT) for header in headers] == [False, True]


def test_the_next_transaction_can_begin_right_after_end_txn() -> None:
    transactions = Transactions()
    who = transactions.begun(P0)
    for round_number in range(3):
        transactions.produce(who)
        who = transactions.end(who).reply
        assert transactions.add(who).error is None
        assert transactions.metadata().producer_epoch == round_number + 1


def test_a_retried_end_txn_gets_the_same_response_and_writes_nothing() -> None:
    transactions = Transactions()
    who = transactions.begun(P0)
    told = transactions.end(who).reply
    records = len(transactions.history())
    assert transactions.end(who).reply == told
    assert transactions.end(who, commit=False).error == "INVALID_TXN_STATE"
    assert len(transactions.history()) == records
    assert len(transactions.markers()) == 1


def test_end_txn_at_the_last_epoch_and_its_retry_get_a_new_producer_id() -> None:
    transactions = Transactions()
    who = exhaust(transactions, transactions.begun(P0), ISSUED_EPOCH_MAX)
    transactions.produce(who)
    told = transactions.end(who).reply
    assert told == producer(FIRST_PRODUCER_ID + 1, 0)
    assert transactions.markers() == [(who.producer_id, PRODUCER_EPOCH_MAX, "COMMIT")]
    assert transactions.end(who).reply == told
    assert transactions.add(told).error is None


def test_a_read_committed_fetch_wakes_only_when_the_transaction_ends() -> None:
    transactions = Transactions()
    who = transactions.begun(P0)
    committed = FetchIsolation.TXN_COMMITTED
    asked = FetchPartition(TOPIC, TOPIC_ID, 0, 0, 1 << 20)
    fetched = transactions.broker.fetch(asked, isolation=committed, max_wait_ms=60_000)
    transactions.produce(who)
    transactions.produce(who, sequence=1)
    assert fetched == []
    transactions.end(who)
    transactions.broker.settle()
    (outcome,) = fetched
    outcome.release()


# Marker failures


def test_a_failed_marker_is_retried_for_its_partition_only() -> None:
    transactions = Transactions()
    who = transactions.begun(P0, OFFSETS)
    transactions.groups.error = ApiError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)
    told = transactions.end(who).reply
    assert transactions.metadata().partitions == {OFFSETS}
    assert transactions.add(told).error == "CONCURRENT_TRANSACTIONS"
    assert transactions.verify(told, P0).error == "CONCURRENT_TRANSACTIONS"
    assert transactions.init().error == "CONCURRENT_TRANSACTIONS"
    assert transactions.end(who).error == "CONCURRENT_TRANSACTIONS"
    transactions.groups.error = None
    transactions.broker.pass_ms(600)
    assert len(transactions.groups.markers) == 1
    assert len(transactions.markers()) == 1, "who has a marker gets no other"
    assert transactions.state() is S.COMPLETE_COMMIT


def test_a_deleted_topic_does_not_block_completion() -> None:
    transactions = Transactions()
    who = transactions.begun(P0)
    transactions.remove_topic()
    assert transactions.end(who).error is None
    assert transactions.state() is S.COMPLETE_COMMIT


def test_a_partition_with_a_newer_producer_epoch_does_not_block_completion() -> None:
    transactions = Transactions()
    who = transactions.begun(P0)
    transactions.produce(producer(who.producer_id, who.producer_epoch + 5))
    assert transactions.end(who).error is None
    assert transactions.markers() == []
    assert transactions.state() is S.COMPLETE_COMMIT


# Timeouts and expiration


def test_a_transaction_is_aborted_when_its_time_is_up() -> None:
    transactions = Transactions()
    who = transactions.begun(P0)
    transactions.produce(who)
    transactions.broker.pass_ms(TIMEOUT_MS - 1)
    # Adding partitions does not extend the timeout.
    transactions.add(who, [P1])
    assert transactions.state() is S.ONGOING
    transactions.broker.pass_ms(1)
    assert transactions.state() is S.COMPLETE_ABORT
    assert transactions.markers() == [(who.producer_id, who.producer_epoch + 1, "ABORT")]
    assert transactions.last_stable_offset() == 2
    assert transactions.end(who).error == "INVALID_TXN_STATE", "its epoch is the one before: asked again"
    assert transactions.end(who, commit=False).error is None
    assert transactions.add(who).error == "PRODUCER_FENCED"


def test_the_timeout_restarts_with_each_transaction() -> None:
    transactions = Transactions()
    who = transactions.begun(P0)
    transactions.broker.pass_ms(TIMEOUT_MS // 2)
    who = transactions.end(who).reply
    transactions.add(who)
    transactions.broker.pass_ms(TIMEOUT_MS - 1)
    assert transactions.state() is S.ONGOING
    transactions.broker.pass_ms(1)
    assert transactions.state() is S.COMPLETE_ABORT


@pytest.mark.parametrize("hours", [-5, 5])
def test_wall_clock_changes_do_not_affect_the_transaction_timeout(hours: int) -> None:
    transactions = Transactions()
    who = transactions.begun(P0)
    clock = transactions.broker.clock
    clock.set_wall_ms(clock.wall_ms() + hours * 3_600_000)
    transactions.broker.pass_ms(TIMEOUT_MS - 1)
    transactions.add(who, [P1])
    assert transactions.state() is S.ONGOING
    transactions.broker.pass_ms(1)
    assert transactions.state() is S.COMPLETE_ABORT


def test_unused_transactional_ids_expire() -> None:
    transactions = Transactions(
        transactional_id_expiration_ms=DAY_MS, remove_expired_interval_ms=DAY_MS // 24
    )
    transactions.init("idle")
    who = transactions.begun(P0)
    transactions.broker.pass_ms(DAY_MS // 2)
    transactions.end(who, commit=False)  # "t" was used later than "idle"
    for _ in range(12):
        transactions.broker.pass_ms(DAY_MS // 24)
    assert transactions.ids_known() == {"t"}
    assert transactions.history("idle")[-1] == (None, None)
    for _ in range(13):
        transactions.broker.pass_ms(DAY_MS // 24)
    assert transactions.ids_known() == set()


def test_transactional_ids_of_every_state_partition_are_loaded_after_a_crash() -> None:
    transactions = Transactions()
    names = {f"id-{number}" for number in range(12)}
    for name in names:
        transactions.init(name)
    assert {transactions.coordinator.partition_of(name) for name in names} == set(range(PARTITIONS))
    transactions.crash_and_restart()
    assert transactions.ids_known() == names
