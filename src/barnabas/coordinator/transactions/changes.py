"""Validates transaction requests and computes the next TransactionMetadata.

There are two protocols, distinguished by request version. Before KIP-890, a producer keeps its epoch across
transactions and adds its partitions explicitly. With transaction.version 2, every commit or abort bumps the
epoch, so that a late write cannot join the next transaction.

The order of the checks and their error codes are Apache Kafka's. Kafka also returns CONCURRENT_TRANSACTIONS
while any change is being appended. Here appends are immediate, so only a prepared transaction causes it.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.runtime.copies import replace
from barnabas.coordinator.runtime.shard import NO_PRODUCER_ID
from barnabas.coordinator.transactions.state import (
    COMPLETED,
    ISSUED_EPOCH_MAX,
    NO_PRODUCER_EPOCH,
    NO_TIMESTAMP,
    PREPARED,
    PRODUCER_EPOCH_MAX,
    TRANSITIONS,
    ProducerIdAndEpoch,
    TopicPartition,
    TransactionMetadata,
    TransactionState,
    state_name,
)

FIRST_WITH_EPOCH_BUMPS: Final = 2
"""The first transaction.version in which every commit or abort bumps the producer epoch."""

_COMPLETE_AFTER: Final = {
    TransactionState.PREPARE_COMMIT: TransactionState.COMPLETE_COMMIT,
    TransactionState.PREPARE_ABORT: TransactionState.COMPLETE_ABORT,
}


def next_producer(
    metadata: TransactionMetadata,
    expected: ProducerIdAndEpoch | None,
    *,
    timeout_ms: int,
    now_ms: int,
    new_producer_id: Callable[[], int],
) -> TransactionMetadata:
    """Return the metadata after InitProducerId: the next epoch, or a new producer id if epochs ran out.

    A retry keeps the epoch. Requires that no transaction is open.

    Args:
        expected: the producer's current id and epoch, when it recovers from an error (KIP-360).

    Raises:
        ApiError: PRODUCER_FENCED; UNKNOWN_SERVER_ERROR for an epoch that cannot have been issued.
    """
    epoch = metadata.producer_epoch
    if metadata.is_epoch_exhausted and (expected is None or expected.producer_epoch == epoch):
        return _to_empty(
            metadata,
            producer_id=new_producer_id(),
            producer_epoch=0,
            last_producer_epoch=NO_PRODUCER_EPOCH if expected is None else epoch,
            timeout_ms=timeout_ms,
            updated_ms=now_ms,
        )
    if metadata.is_epoch_exhausted:
        raise ApiError(ErrorCode.UNKNOWN_SERVER_ERROR, "the producer epoch is exhausted")
    if expected is None:
        new_epoch, last_epoch = epoch + 1, NO_PRODUCER_EPOCH
    elif epoch in (expected.producer_epoch, NO_PRODUCER_EPOCH):
        new_epoch, last_epoch = epoch + 1, epoch
    elif expected.producer_epoch == metadata.last_producer_epoch:
        # A retry: the epoch was already bumped, but the response was lost.
        new_epoch, last_epoch = epoch, metadata.last_producer_epoch
    else:
        raise ApiError(ErrorCode.PRODUCER_FENCED)
    return _to_empty(
        metadata,
        producer_epoch=new_epoch,
        last_producer_epoch=last_epoch,
        timeout_ms=timeout_ms,
        updated_ms=now_ms,
    )


def check_expected_producer(metadata: TransactionMetadata, expected: ProducerIdAndEpoch | None) -> None:
    """Reject an InitProducerId with a stale producer id (KIP-360).

    The previous id is accepted if its epoch is exhausted, since the producer may have missed the id change.

    Raises:
        ApiError: PRODUCER_FENCED.
    """
    if expected is None or metadata.producer_epoch == NO_PRODUCER_EPOCH:
        return
    if expected.producer_id == metadata.producer_id or (
        expected.producer_id == metadata.previous_producer_id and expected.producer_epoch >= ISSUED_EPOCH_MAX
    ):
        return
    raise ApiError(ErrorCode.PRODUCER_FENCED)


def check_producer(metadata: TransactionMetadata, producer: ProducerIdAndEpoch) -> None:
    """Require the current producer id and epoch, and a transaction that is not being completed.

    Raises:
        ApiError: INVALID_PRODUCER_ID_MAPPING, PRODUCER_FENCED, CONCURRENT_TRANSACTIONS.
    """
    if metadata.producer_id != producer.producer_id:
        raise ApiError(ErrorCode.INVALID_PRODUCER_ID_MAPPING)
    if metadata.producer_epoch != producer.producer_epoch:
        raise ApiError(ErrorCode.PRODUCER_FENCED)
    check_not_ending(metadata)


def check_not_ending(metadata: TransactionMetadata) -> None:
    """Raise CONCURRENT_TRANSACTIONS while markers are being written.

    Under KIP-890 this check comes first: the client already has its next epoch, or even its next producer id.
    """
    if metadata.state in PREPARED:
        raise ApiError(ErrorCode.CONCURRENT_TRANSACTIONS)


def with_partitions(
    metadata: TransactionMetadata,
    added: frozenset[TopicPartition],
    *,
    client_version: int,
    now_ms: int,
) -> TransactionMetadata:
    """Return the metadata with partitions added; the first ones begin a transaction."""
    is_ongoing = metadata.state is TransactionState.ONGOING
    return _transition(
        metadata,
        TransactionState.ONGOING,
        partitions=metadata.partitions | added,
        start_ms=metadata.start_ms if is_ongoing else now_ms,
        updated_ms=now_ms,
        client_version=client_version,
    )


def should_end_transaction(
    metadata: TransactionMetadata, producer: ProducerIdAndEpoch, *, commit: bool, client_version: int
) -> bool:
    """Validate an EndTxn; return True to end the transaction, False for a retry of a completed one.

    Raises:
        ApiError: INVALID_PRODUCER_ID_MAPPING, PRODUCER_FENCED, CONCURRENT_TRANSACTIONS, INVALID_TXN_STATE.
    """
    if client_version >= FIRST_WITH_EPOCH_BUMPS:
        return _needs_end_with_bump(metadata, producer, commit=commit)
    check_producer(metadata, producer)
    if metadata.state is TransactionState.ONGOING:
        return True
    _check_same_decision(metadata, commit=commit)
    return False


def _needs_end_with_bump(
    metadata: TransactionMetadata, producer: ProducerIdAndEpoch, *, commit: bool
) -> bool:
    """Validate a KIP-890 EndTxn; return True to end the transaction, False for a retry of a completed one."""
    check_not_ending(metadata)
    state = metadata.state
    is_same_epoch = producer.producer_epoch == metadata.producer_epoch
    is_retry_after_new_id = (
        metadata.previous_producer_id == producer.producer_id
        and producer.producer_epoch == ISSUED_EPOCH_MAX
        and metadata.producer_epoch == 0
    )
    is_retry = producer.producer_epoch + 1 == metadata.producer_epoch
    if metadata.producer_id != producer.producer_id and not is_retry_after_new_id:
        raise ApiError(ErrorCode.INVALID_PRODUCER_ID_MAPPING)
    if not (is_same_epoch or (state in COMPLETED and (is_retry or is_retry_after_new_id))):
        raise ApiError(ErrorCode.PRODUCER_FENCED)
    if state is TransactionState.ONGOING:
        return True
    if is_retry or is_retry_after_new_id:
        _check_same_decision(metadata, commit=commit)
        return False
    if commit:
        raise _invalid_state(metadata, commit=commit)
    # No partitions were added, but the producer may have tried to write: the abort only bumps the epoch.
    return True


def _check_same_decision(metadata: TransactionMetadata, *, commit: bool) -> None:
    completed = TransactionState.COMPLETE_COMMIT if commit else TransactionState.COMPLETE_ABORT
    if metadata.state is not completed:
        raise _invalid_state(metadata, commit=commit)


def _invalid_state(metadata: TransactionMetadata, *, commit: bool) -> ApiError:
    wanted = "commit" if commit else "abort"
    return ApiError(ErrorCode.INVALID_TXN_STATE, f"cannot {wanted} in state {state_name(metadata.state)}")


def prepared(
    metadata: TransactionMetadata,
    *,
    commit: bool,
    client_version: int,
    now_ms: int,
    new_producer_id: Callable[[], int],
) -> TransactionMetadata:
    """Return the metadata in state PrepareCommit or PrepareAbort, with a bumped epoch under KIP-890.

    Raises:
        ApiError: the epoch is exhausted and no new producer id can be allocated.
    """
    changes: dict[str, Any] = {}
    if client_version >= FIRST_WITH_EPOCH_BUMPS:
        changes = {
            "producer_epoch": min(metadata.producer_epoch + 1, PRODUCER_EPOCH_MAX),
            "last_producer_epoch": metadata.producer_epoch,
            "next_producer_id": new_producer_id() if metadata.is_epoch_exhausted else NO_PRODUCER_ID,
        }
    is_ongoing = metadata.state is TransactionState.ONGOING
    return _transition(
        metadata,
        TransactionState.PREPARE_COMMIT if commit else TransactionState.PREPARE_ABORT,
        start_ms=metadata.start_ms if is_ongoing else now_ms,
        updated_ms=now_ms,
        client_version=client_version,
        **changes,
    )


def fenced(
    metadata: TransactionMetadata,
    *,
    server_version: int,
    now_ms: int,
    new_producer_id: Callable[[], int],
) -> TransactionMetadata:
    """Return an ongoing transaction's metadata in PrepareAbort, with the epoch bumped to fence its producer.

    `server_version` is the finalized transaction.version.
    """
    assert metadata.state is TransactionState.ONGOING
    if server_version >= FIRST_WITH_EPOCH_BUMPS:
        return prepared(
            metadata,
            commit=False,
            client_version=server_version,
            now_ms=now_ms,
            new_producer_id=new_producer_id,
        )
    raised = replace(
        metadata,
        producer_epoch=min(metadata.producer_epoch + 1, PRODUCER_EPOCH_MAX),
        last_producer_epoch=NO_PRODUCER_EPOCH,
    )
    return prepared(raised, commit=False, client_version=0, now_ms=now_ms, new_producer_id=new_producer_id)


def completed(metadata: TransactionMetadata, *, now_ms: int) -> TransactionMetadata:
    """Return a prepared transaction's metadata moved to CompleteCommit or CompleteAbort."""
    changes: dict[str, Any] = {}
    if metadata.client_version >= FIRST_WITH_EPOCH_BUMPS and metadata.next_producer_id != NO_PRODUCER_ID:
        changes = {"producer_id": metadata.next_producer_id, "producer_epoch": 0}
    return _transition(
        metadata,
        _COMPLETE_AFTER[metadata.state],
        next_producer_id=NO_PRODUCER_ID,
        partitions=frozenset(),
        updated_ms=now_ms,
        **changes,
    )


def _to_empty(metadata: TransactionMetadata, **changes: Any) -> TransactionMetadata:
    return _transition(
        metadata, TransactionState.EMPTY, partitions=frozenset(), start_ms=NO_TIMESTAMP, **changes
    )


def _transition(metadata: TransactionMetadata, to: TransactionState, **changes: Any) -> TransactionMetadata:
    assert to in TRANSITIONS[metadata.state], f"{state_name(metadata.state)} cannot become {state_name(to)}"
    return replace(metadata, state=to, previous_producer_id=metadata.producer_id, **changes)
