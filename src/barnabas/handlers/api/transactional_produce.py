"""Checks a transactional produce with the transaction coordinator before the append (KIP-890).

Records that the coordinator does not know about would never be committed or aborted. So a transaction's first
batch in a partition waits until the coordinator has added the partition (Produce v12 and later) or verified
that the client did. Later batches find the transaction open in the partition and skip the check.

The transaction can end during that wait. A first batch therefore carries a verification guard, which its
transaction's marker invalidates, and transactions that were found open are checked again.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Final

from barnabas.base.errors import ApiError, DecodeError, ErrorCode
from barnabas.coordinator.transactions.state import ProducerIdAndEpoch, TopicPartition
from barnabas.handlers.request import RequestContext
from barnabas.protocol.record_batch import BatchHeader, parse_header
from barnabas.replica.produce import (
    INTERNAL_TOPICS,
    AppendPartition,
    AppendPartitionResult,
    VerifiedAppendPartition,
)
from barnabas.storage.producer_state.states import AppendOrigin, VerificationState, check_producer

if TYPE_CHECKING:
    from barnabas.replica.partition import Partition
    from barnabas.storage.batch_scan import BatchHead

_FIRST_WITH_TRANSACTION_ABORTABLE: Final = 11
_FIRST_WITH_IMPLICIT_ADD: Final = 12

_TRANSIENT_ERRORS: Final = frozenset(
    (
        ErrorCode.CONCURRENT_TRANSACTIONS,
        ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
        ErrorCode.COORDINATOR_NOT_AVAILABLE,
        ErrorCode.NOT_COORDINATOR,
    )
)
"""Transient coordinator errors. Old producers treat them as fatal, but retry NOT_ENOUGH_REPLICAS."""

Refused = Mapping[int, AppendPartitionResult]


def admit(
    context: RequestContext,
    transactional_id: str,
    partitions: list[AppendPartition],
    transactional: Sequence[int],
    append: Callable[[Refused], None],
) -> None:
    """Check batches with the transaction coordinator, then call `append` with index -> error result.

    Args:
        append: may run before this returns.
        partitions: of the whole request; those new to the transaction are replaced by copies with a
            verification guard.
        transactional: the indexes in `partitions` of the transactional batches.

    Raises:
        ApiError: INVALID_PRODUCER_ID_MAPPING if the batches come from several producers.
    """
    headers = {position: header for position in transactional if (header := _header(partitions[position]))}
    producers = {(header.producer_id, header.producer_epoch) for header in headers.values()}
    if len(producers) > 1:
        raise ApiError(
            ErrorCode.INVALID_PRODUCER_ID_MAPPING, "a request cannot hold transactions of several producers"
        )
    if not producers:
        append({})
        return
    admission = Admission(context, *producers.pop())
    for position, header in headers.items():
        admission.add((partitions[position].topic, partitions[position].partition), header.base_sequence)
    admission.verify(transactional_id, lambda: append(admission.apply(partitions, headers)))


def _header(partition: AppendPartition) -> BatchHeader | None:
    """Return a batch's header; None if it is malformed or has no producer id, which the append rejects."""
    assert partition.records is not None
    try:
        header = parse_header(partition.records)
    except DecodeError:
        return None
    return header if header.has_producer_id else None


class Admission:
    """Checks that the partitions of one Produce request belong to the producer's transaction.

    The fast path and the Python path both `add` the partitions and `verify` them. The results of `apply` and
    `allows` hold only until another request runs, so the append must follow at once.
    """

    __slots__ = ("_adds", "_context", "_guards", "_is_needed", "_producer", "_refused")

    def __init__(self, context: RequestContext, producer_id: int, producer_epoch: int) -> None:
        self._context = context
        self._producer = ProducerIdAndEpoch(producer_id=producer_id, producer_epoch=producer_epoch)
        self._adds = context.api_version >= _FIRST_WITH_IMPLICIT_ADD
        self._is_needed = self._adds or context.services.settings.transaction_partition_verification_enable
        self._guards: dict[TopicPartition, VerificationState] = {}
        self._refused: dict[TopicPartition, AppendPartitionResult] = {}

    def add(self, key: TopicPartition, base_sequence: int) -> None:
        """Queue a partition for the coordinator's check, unless the transaction is already open in it."""
        if not self._is_needed:
            return
        try:
            if self._adds and key[0] in INTERNAL_TOPICS:
                raise ApiError(ErrorCode.INVALID_TOPIC_EXCEPTION, f"{key[0]} is internal")
            partition = self._context.services.replicas.partitions.get(*key)
            if not partition.is_leader:
                raise ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        except ApiError as error:
            self._refused[key] = AppendPartitionResult(error.code, error_message=error.message)
            return
        if not self._is_open(partition):
            self._guards[key] = partition.log.producers.start_verification(
                self._producer.producer_id,
                base_sequence,
                self._producer.producer_epoch,
                starts_at_zero=self._adds,
            )

    def verify(self, transactional_id: str, done: Callable[[], None]) -> None:
        """Have the coordinator add or verify the queued partitions; call `done`, perhaps synchronously."""

        def verified(codes: Mapping[TopicPartition, ErrorCode]) -> None:
            for key in self._guards:
                if codes[key] is not ErrorCode.NONE:
                    self._refused[key] = _refusal(codes[key], self._context.api_version)
            done()

        if self._guards:
            transactions = self._context.services.transactions
            transactions.admit(
                transactional_id, self._producer, list(self._guards), verified, adds=self._adds
            )
        else:
            done()

    def apply(self, partitions: list[AppendPartition], transactional: Iterable[int]) -> Refused:
        """Return index in `partitions` -> error result, for batches that failed the transaction check.

        Newly verified entries of `partitions` are replaced by ones that carry their verification guard.
        """
        refused = {}
        for position in transactional:
            requested = partitions[position]
            key = requested.topic, requested.partition
            if (refusal := self._refusal_of(key)) is not None:
                refused[position] = refusal
            elif key in self._guards:
                verified = VerifiedAppendPartition(
                    requested.topic, requested.topic_id, requested.partition, requested.records
                )
                verified.validated, verified.verification = requested.validated, self._guards[key]
                partitions[position] = verified
        return refused

    def allows(self, partition: Partition, head: BatchHead) -> bool:
        """Return whether a batch passes the transaction, epoch and sequence checks and is no duplicate."""
        key = partition.topic, partition.partition
        if self._refusal_of(key) is not None:
            return False
        try:
            guard = self._guards.get(key)
            return check_producer(partition.log.producers, head, None, AppendOrigin.CLIENT, guard) is None
        except ApiError:
            return False

    def _is_open(self, partition: Partition) -> bool:
        producer = self._producer
        return partition.log.producers.has_open_transaction(producer.producer_id, producer.producer_epoch)

    def _refusal_of(self, key: TopicPartition) -> AppendPartitionResult | None:
        """Return a partition's error result, or None if the append may proceed.

        A partition that skipped verification must still have the transaction open. A partition that is no
        longer hosted is left for the append to reject.
        """
        if key in self._refused or key in self._guards or not self._is_needed:
            return self._refused.get(key)
        partition = self._context.services.replicas.partitions.by_name.get(key)
        if partition is None or self._is_open(partition):
            return None
        return _refusal(ErrorCode.INVALID_TXN_STATE, self._context.api_version)


def _refusal(code: ErrorCode, version: int) -> AppendPartitionResult:
    if code in _TRANSIENT_ERRORS:
        return AppendPartitionResult(
            ErrorCode.NOT_ENOUGH_REPLICAS,
            error_message=f"whether the partition is part of the transaction is not known yet: {code.name}",
        )
    if code is ErrorCode.PRODUCER_FENCED:
        return AppendPartitionResult(ErrorCode.INVALID_PRODUCER_EPOCH)
    if code is ErrorCode.TRANSACTION_ABORTABLE and version >= _FIRST_WITH_TRANSACTION_ABORTABLE:
        return AppendPartitionResult(code)
    if code in (ErrorCode.TRANSACTION_ABORTABLE, ErrorCode.INVALID_TXN_STATE):
        return AppendPartitionResult(
            ErrorCode.INVALID_TXN_STATE, error_message="the partition is not part of the transaction"
        )
    return AppendPartitionResult(code)
