"""Transaction state transitions: InitProducerId, EndTxn and fencing."""

import re
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from barnabas.base.errors import ApiError
from barnabas.coordinator.transactions import changes
from barnabas.coordinator.transactions.state import (
    ISSUED_EPOCH_MAX,
    PRODUCER_EPOCH_MAX,
    TRANSITIONS,
    TransactionMetadata,
    TransactionState,
    state_name,
)
from tests.support.transaction_setup import P0, producer

S = TransactionState
NOW = 5_000
NEW_ID = 900


def metadata(state: S = S.EMPTY, **more: Any) -> TransactionMetadata:
    begun = {} if state is S.EMPTY else {"partitions": frozenset([P0]), "start_ms": 1_000}
    fields = {"producer_id": 7, "producer_epoch": 3, "timeout_ms": 60_000, "updated_ms": 2_000, **begun}
    return TransactionMetadata(transactional_id="t", state=state, **{**fields, **more})


def next_producer(found: TransactionMetadata, expected: Any = None) -> TransactionMetadata:
    believed = None if expected is None else producer(*expected)
    changes.check_expected_producer(found, believed)
    return changes.next_producer(
        found, believed, timeout_ms=60_000, now_ms=NOW, new_producer_id=count(NEW_ID).__next__
    )


def end(found: TransactionMetadata, who: tuple[int, int], *, commit: bool, version: int) -> str:
    """Return the result of an EndTxn: an error name, `prepare`, or `done before` for a retry."""
    try:
        due = changes.should_end_transaction(found, producer(*who), commit=commit, client_version=version)
    except ApiError as error:
        return error.code.name
    return "prepare" if due else "done before"


# InitProducerId


@pytest.mark.parametrize("state", [S.EMPTY, S.COMPLETE_COMMIT, S.COMPLETE_ABORT])
def test_initializing_an_existing_transactional_id_bumps_its_epoch_and_resets_it_to_empty(state: S) -> None:
    changed = next_producer(metadata(state))
    assert (changed.producer_id, changed.producer_epoch, changed.last_producer_epoch) == (7, 4, -1)
    assert changed.state is S.EMPTY
    assert (changed.partitions, changed.start_ms, changed.updated_ms) == (frozenset(), -1, NOW)


def test_a_retried_epoch_bump_returns_the_same_epoch() -> None:
    first = next_producer(metadata(), (7, 3))
    assert (first.producer_epoch, first.last_producer_epoch) == (4, 3)
    again = next_producer(first, (7, 3))
    assert (again.producer_epoch, again.last_producer_epoch) == (4, 3)


@pytest.mark.parametrize("expected", [(7, 2), (7, 4), (8, 3), (6, ISSUED_EPOCH_MAX)])
def test_init_producer_id_with_a_mismatched_producer_id_or_epoch_is_fenced(expected: tuple[int, int]) -> None:
    with pytest.raises(ApiError, match="PRODUCER_FENCED"):
        next_producer(metadata(last_producer_epoch=1), expected)


@pytest.mark.parametrize("epoch", [ISSUED_EPOCH_MAX, PRODUCER_EPOCH_MAX])
def test_when_epochs_are_used_up_there_is_a_new_producer_id(epoch: int) -> None:
    changed = next_producer(metadata(producer_epoch=epoch))
    assert changed.producer.producer_id == NEW_ID
    assert (changed.producer_epoch, changed.last_producer_epoch) == (0, -1)
    assert changed.previous_producer_id == 7


def test_a_retry_after_epoch_exhaustion_gets_the_same_new_producer_id() -> None:
    changed = next_producer(metadata(producer_epoch=ISSUED_EPOCH_MAX), (7, ISSUED_EPOCH_MAX))
    assert changed.last_producer_epoch == ISSUED_EPOCH_MAX
    again = next_producer(changed, (7, ISSUED_EPOCH_MAX))
    assert again.producer == producer(NEW_ID, 0)


def test_a_wrong_epoch_at_exhaustion_gets_no_new_producer_id() -> None:
    with pytest.raises(ApiError, match="UNKNOWN_SERVER_ERROR"):
        next_producer(metadata(producer_epoch=ISSUED_EPOCH_MAX), (7, 5))


# EndTxn up to version 4

OTHER = {True: False, False: True}


@pytest.mark.parametrize("commit", [True, False])
@pytest.mark.parametrize(
    ("state", "same", "other"),
    [
        (S.EMPTY, "INVALID_TXN_STATE", "INVALID_TXN_STATE"),
        (S.ONGOING, "prepare", "prepare"),
    ],
)
def test_before_kip_890_end_txn_is_invalid_when_empty_and_accepted_when_ongoing(
    state: S, same: str, other: str, *, commit: bool
) -> None:
    assert end(metadata(state), (7, 3), commit=commit, version=0) == same
    assert end(metadata(state), (7, 3), commit=OTHER[commit], version=0) == other


@pytest.mark.parametrize("commit", [True, False])
def test_before_kip_890_end_txn_gets_concurrent_if_prepared_and_must_repeat_the_result_if_complete(
    *, commit: bool
) -> None:
    prepare = S.PREPARE_COMMIT if commit else S.PREPARE_ABORT
    complete = S.COMPLETE_COMMIT if commit else S.COMPLETE_ABORT
    assert end(metadata(prepare), (7, 3), commit=commit, version=0) == "CONCURRENT_TRANSACTIONS"
    assert end(metadata(prepare), (7, 3), commit=OTHER[commit], version=0) == "CONCURRENT_TRANSACTIONS"
    assert end(metadata(complete), (7, 3), commit=commit, version=0) == "done before"
    assert end(metadata(complete), (7, 3), commit=OTHER[commit], version=0) == "INVALID_TXN_STATE"


@pytest.mark.parametrize("version", [0, 2])
@pytest.mark.parametrize("state", [S.EMPTY, S.ONGOING, S.COMPLETE_COMMIT])
def test_end_txn_with_another_producer_id_or_epoch_is_rejected(state: S, version: int) -> None:
    assert end(metadata(state), (8, 3), commit=True, version=version) == "INVALID_PRODUCER_ID_MAPPING"
    assert end(metadata(state), (7, 1), commit=True, version=version) == "PRODUCER_FENCED"
    assert end(metadata(state), (7, 4), commit=True, version=version) == "PRODUCER_FENCED"


def test_before_kip_890_a_commit_keeps_the_producer_epoch() -> None:
    decided = changes.prepared(
        metadata(S.ONGOING), commit=True, client_version=0, now_ms=NOW, new_producer_id=count().__next__
    )
    assert (decided.producer_epoch, decided.client_version, decided.start_ms) == (3, 0, 1_000)
    assert changes.completed(decided, now_ms=NOW).producer == producer(7, 3)


# EndTxn since version 5 (KIP-890)


@pytest.mark.parametrize(
    ("state", "epoch", "commit", "comes_to"),
    [
        (S.ONGOING, 3, True, "prepare"),
        (S.ONGOING, 3, False, "prepare"),
        (S.ONGOING, 2, True, "PRODUCER_FENCED"),
        (S.EMPTY, 3, False, "prepare"),
        (S.EMPTY, 3, True, "INVALID_TXN_STATE"),
        (S.EMPTY, 2, False, "PRODUCER_FENCED"),
        (S.PREPARE_COMMIT, 2, True, "CONCURRENT_TRANSACTIONS"),
        (S.PREPARE_COMMIT, 2, False, "CONCURRENT_TRANSACTIONS"),
        (S.PREPARE_COMMIT, 3, True, "CONCURRENT_TRANSACTIONS"),
        (S.PREPARE_ABORT, 2, False, "CONCURRENT_TRANSACTIONS"),
        (S.PREPARE_ABORT, 2, True, "CONCURRENT_TRANSACTIONS"),
        (S.COMPLETE_COMMIT, 2, True, "done before"),
        (S.COMPLETE_COMMIT, 2, False, "INVALID_TXN_STATE"),
        (S.COMPLETE_COMMIT, 3, True, "INVALID_TXN_STATE"),
        (S.COMPLETE_COMMIT, 3, False, "prepare"),
        (S.COMPLETE_ABORT, 2, False, "done before"),
        (S.COMPLETE_ABORT, 2, True, "INVALID_TXN_STATE"),
        (S.COMPLETE_ABORT, 3, False, "prepare"),
        (S.COMPLETE_ABORT, 3, True, "INVALID_TXN_STATE"),
    ],
)
def test_the_epoch_distinguishes_an_end_txn_retry_from_a_new_end_txn(
    state: S, epoch: int, comes_to: str, *, commit: bool
) -> None:
    assert end(metadata(state), (7, epoch), commit=commit, version=2) == comes_to


def test_a_kip_890_commit_bumps_the_producer_epoch() -> None:
    decided = changes.prepared(
        metadata(S.ONGOING), commit=True, client_version=2, now_ms=NOW, new_producer_id=count().__next__
    )
    assert (decided.producer_epoch, decided.last_producer_epoch) == (4, 3)
    assert decided.next_producer_id == -1
    done = changes.completed(decided, now_ms=NOW)
    assert done.producer == producer(7, 4)
    assert (done.state, done.partitions, done.start_ms) == (S.COMPLETE_COMMIT, frozenset(), 1_000)


def test_an_end_txn_that_exhausts_the_epoch_gives_a_new_producer_id() -> None:
    decided = changes.prepared(
        metadata(S.ONGOING, producer_epoch=ISSUED_EPOCH_MAX),
        commit=True,
        client_version=2,
        now_ms=NOW,
        new_producer_id=count(NEW_ID).__next__,
    )
    # The markers carry the old producer id with the epoch reserved for fencing.
    assert decided.producer == producer(7, PRODUCER_EPOCH_MAX)
    assert decided.next_producer_id == NEW_ID
    done = changes.completed(decided, now_ms=NOW)
    assert done.producer == producer(NEW_ID, 0)
    assert (done.previous_producer_id, done.last_producer_epoch, done.next_producer_id) == (
        7,
        ISSUED_EPOCH_MAX,
        -1,
    )
    assert end(done, (7, ISSUED_EPOCH_MAX), commit=True, version=2) == "done before"
    assert end(done, (7, ISSUED_EPOCH_MAX), commit=False, version=2) == "INVALID_TXN_STATE"


def test_an_abort_without_partitions_goes_straight_to_prepare_abort() -> None:
    decided = changes.prepared(
        metadata(), commit=False, client_version=2, now_ms=NOW, new_producer_id=count().__next__
    )
    assert (decided.state, decided.start_ms) == (S.PREPARE_ABORT, NOW)


# Fencing


@pytest.mark.parametrize(("version", "last"), [(2, 3), (1, -1), (0, -1)])
def test_fencing_prepares_an_abort_and_bumps_the_epoch_by_one(version: int, last: int) -> None:
    decided = changes.fenced(
        metadata(S.ONGOING), server_version=version, now_ms=NOW, new_producer_id=count().__next__
    )
    assert decided.state is S.PREPARE_ABORT
    assert (decided.producer_epoch, decided.last_producer_epoch) == (4, last)


@pytest.mark.parametrize("version", [0, 2])
def test_fencing_at_the_maximum_epoch_does_not_overflow_it(version: int) -> None:
    decided = changes.fenced(
        metadata(S.ONGOING, producer_epoch=PRODUCER_EPOCH_MAX),
        server_version=version,
        now_ms=NOW,
        new_producer_id=count(NEW_ID).__next__,
    )
    assert decided.producer_epoch == PRODUCER_EPOCH_MAX


# The transition table


def test_an_illegal_transaction_state_transition_is_rejected() -> None:
    with pytest.raises(AssertionError, match="PrepareCommit cannot become Ongoing"):
        changes.with_partitions(metadata(S.PREPARE_COMMIT), frozenset([P0]), client_version=2, now_ms=NOW)


def test_every_transaction_state_is_a_source_and_a_target_in_the_transition_table() -> None:
    assert set(TRANSITIONS) == set(S)
    reachable = {to for follows in TRANSITIONS.values() for to in follows}
    assert reachable == set(S)
    assert state_name(S.PREPARE_EPOCH_FENCE) == "PrepareEpochFence"


def test_the_documented_transaction_transitions_equal_the_transition_table() -> None:
    documentation = (Path(__file__).parents[3] / "docs/concepts/transactions.md").read_text()
    table = re.sub(r" \(.*?\)", "", documentation.partition("## States")[2].partition("## ")[0])
    told = {
        (before, after)
        for befores, afters in re.findall(r"^\| (.*) \| (.*) \|$", table, re.MULTILINE)[1:]
        for before in befores.split(", ")
        for after in afters.split(", ")
    }
    assert told == {
        (state_name(before), state_name(after))
        for before, follows in TRANSITIONS.items()
        for after in follows
    }
