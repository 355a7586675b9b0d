"""Transactions across crashes and failed appends: a prepared commit or abort still completes."""

from dataclasses import replace
from typing import Any
from unittest import mock

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.coordinator.transactions.markers import MarkerWriter
from barnabas.coordinator.transactions.state import TransactionState
from barnabas.replica.produce import AppendPartitionResult
from tests.support.transaction_setup import OFFSETS, P0, P1, TIMEOUT_MS, Transactions, producer

S = TransactionState


class FailingAppends:
    """Simulates a crash: lets `appends` appends succeed and fails all later ones."""

    def __init__(self, transactions: Transactions, appends: int) -> None:
        self.left = appends
        self.manager: Any = transactions.broker.manager
        self.appends = self.manager.appends
        self.respond_when_durable = self.appends.respond_when_durable
        self.is_committed = self.appends.is_committed
        self.append_records = lambda *_: False  # so that every append reaches append_built
        self.manager.appends = self

    def append_built(self, partition: Any, built: Any) -> AppendPartitionResult:
        self.left -= 1
        if self.left >= 0:
            return self.appends.append_built(partition, built)
        return AppendPartitionResult(ErrorCode.KAFKA_STORAGE_ERROR)

    def end(self) -> None:
        self.manager.appends = self.appends


@pytest.mark.parametrize("commit", [True, False])
@pytest.mark.parametrize("version", [0, 2])
@pytest.mark.parametrize("appends", [0, 1, 2, 3, 4])
def test_end_txn_is_atomic_across_a_crash_at_any_append(appends: int, version: int, *, commit: bool) -> None:
    transactions = Transactions()
    who = transactions.begun(P0, P1, version=version)
    transactions.produce(who, 0)
    transactions.produce(who, 1)
    dying = FailingAppends(transactions, appends)
    answer = transactions.end(who, commit=commit, version=version)
    dying.end()
    transactions.crash_and_restart()
    transactions.broker.pass_ms(1_000)
    if appends == 0:
        assert answer.error is not None
        assert transactions.state() is S.ONGOING
        assert transactions.last_stable_offset() == 0
        assert transactions.end(who, commit=commit, version=version).error is None
    else:
        assert answer.error is None, "what was answered is kept"
    kind = "COMMIT" if commit else "ABORT"
    epoch = who.producer_epoch + (1 if version == 2 else 0)
    for number in (0, 1):
        assert set(transactions.markers(number)) == {(who.producer_id, epoch, kind)}
        assert transactions.last_stable_offset(number) >= 2
    assert transactions.state() is (S.COMPLETE_COMMIT if commit else S.COMPLETE_ABORT)
    # A client that got no response retries.
    assert transactions.end(who, commit=commit, version=version).reply == producer(who.producer_id, epoch)


def test_a_shard_that_is_loaded_again_in_its_epoch_does_not_overtake_its_own_markers() -> None:
    """No coordinator epoch fences the earlier markers, so they would end the producer's next transaction."""
    transactions = Transactions()
    who = transactions.begun(P0, version=0)
    transactions.produce(who)
    with mock.patch.object(MarkerWriter, "write_to_leaders", autospec=True) as slow:
        transactions.end(who, version=0)
    runtime = transactions.coordinator._runtime
    runtime._discard(runtime._hosted[runtime.partition_of("t")])
    transactions.broker.pass_ms(2_000)
    assert transactions.add(who, version=0).error == "CONCURRENT_TRANSACTIONS"
    MarkerWriter.write_to_leaders(*slow.call_args.args)
    transactions.broker.pass_ms(2_000)
    assert transactions.state() is S.COMPLETE_COMMIT
    assert transactions.add(who, version=0).error is None


def test_a_duplicate_marker_after_a_restart_is_harmless() -> None:
    transactions = Transactions()
    who = transactions.begun(P0, OFFSETS)
    transactions.produce(who)
    dying = FailingAppends(transactions, 2)  # PrepareCommit and the data marker, but not CompleteCommit
    transactions.end(who)
    dying.end()
    transactions.crash_and_restart()
    assert transactions.markers() == [(who.producer_id, 1, "COMMIT")] * 2
    assert transactions.last_stable_offset() == 3
    assert transactions.state() is S.COMPLETE_COMMIT


def test_an_open_transaction_keeps_its_producer_and_timeout_across_a_restart() -> None:
    transactions = Transactions()
    who = transactions.begun(P0)
    transactions.produce(who)
    transactions.broker.pass_ms(TIMEOUT_MS - 1_000)
    transactions.crash_and_restart()
    assert transactions.add(who, [P1]).error is None
    transactions.broker.pass_ms(999)
    assert transactions.state() is S.ONGOING
    transactions.broker.pass_ms(1)
    assert transactions.state() is S.COMPLETE_ABORT
    assert transactions.last_stable_offset() == 2


def test_setting_the_clock_back_does_not_extend_the_timeout_after_a_restart() -> None:
    transactions = Transactions()
    transactions.begun(P0)
    clock = transactions.broker.clock
    clock.set_wall_ms(clock.wall_ms() - 5 * 3_600_000)
    transactions.crash_and_restart()
    transactions.broker.pass_ms(TIMEOUT_MS)
    assert transactions.state() is S.COMPLETE_ABORT


@pytest.mark.parametrize("state", ["begun", "ended", "idle"])
def test_transaction_metadata_survives_a_restart(state: str) -> None:
    transactions = Transactions()
    who = transactions.begun(P0, P1)
    if state != "begun":
        who = transactions.end(who).reply
    if state == "idle":
        transactions.init()

    before = replace(transactions.metadata(), last_producer_epoch=-1)
    transactions.crash_and_restart()
    assert transactions.metadata() == before


def test_a_timeout_abort_is_retried_after_a_failed_append() -> None:
    transactions = Transactions()
    transactions.begun(P0)
    dying = FailingAppends(transactions, 0)
    transactions.broker.pass_ms(TIMEOUT_MS)
    assert transactions.state() is S.ONGOING
    dying.end()
    transactions.broker.pass_ms(500)
    assert transactions.state() is S.COMPLETE_ABORT


def test_markers_that_fail_are_tried_until_they_are_written() -> None:
    transactions = Transactions()
    who = transactions.begun(P0)
    dying = FailingAppends(transactions, 1)
    transactions.end(who)
    for _ in range(3):
        transactions.broker.pass_ms(500)
        assert transactions.state() is S.PREPARE_COMMIT
    dying.left = 1
    transactions.broker.pass_ms(500)
    assert len(transactions.markers()) == 1
    assert transactions.state() is S.PREPARE_COMMIT, "that all is complete could not be written"
    dying.end()
    transactions.broker.pass_ms(500)
    assert transactions.state() is S.COMPLETE_COMMIT


def test_a_stopped_coordinator_returns_coordinator_not_available() -> None:
    transactions = Transactions()
    who = transactions.begun(P0)
    transactions.coordinator.stop()
    assert transactions.end(who).error == "COORDINATOR_NOT_AVAILABLE"
    assert transactions.verify(who, P0).error == "COORDINATOR_NOT_AVAILABLE"
