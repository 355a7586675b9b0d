"""Checks a transactional produce with the transaction coordinator before the append (KIP-890).

Records that the coordinator does not know about would never be committed or aborted. So a transaction's first
batch in a partition waits until the coordinator has added the partition (Produce v12 and later) or verified
that the client did. Later batches find the transaction open in the partition and skip the check.

The transaction can end during that wait. A first batch therefore carries a verification guard, which a marker
invalidates, and transactions that were found open are checked again.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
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

if TYPE_CHECKING:
    from barnabas.storage.producer_state.states import ProducerStates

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
    """Call `append` with the results of the rejected partitions, possibly before this returns.

    Args:
        partitions: of the whole request; those that begin a transaction are replaced by verified ones.
        transactional: the indexes in `partitions` of the transactional batches.

    Raises:
        ApiError: INVALID_PRODUCER_ID_MAPPING if the batches come from several producers.
    """
    headers = {position: header for position in transactional if (header := _header(partitions[position]))}
    producers = {(header.producer_id, header.producer_epoch) for header in headers.values()}
    if len(producers) > 1:
        raise ApiError(ErrorCode.INVALID_PRODUCER_ID_MAPPING, "records of transactions of several producers")
    adds = context.api_version >= _FIRST_WITH_IMPLICIT_ADD
    if not producers or not (adds or context.services.settings.transaction_partition_verification_enable):
        append({})
        return
    admission = _Admission(context, partitions, append, adds=adds)
    for position, header in headers.items():
        admission.check(position, header)
    admission.verify(transactional_id, *producers.pop())


def _header(partition: AppendPartition) -> BatchHeader | None:
    """Return the header of a batch with a producer id. The append rejects any other batch."""
    assert partition.records is not None
    try:
        header = parse_header(partition.records)
    except DecodeError:
        return None
    return header if header.has_producer_id else None


class _Admission:
    """The transaction check of one produce."""

    __slots__ = ("_adds", "_append", "_context", "_open", "_partitions", "_pending", "_refused")

    def __init__(
        self,
        context: RequestContext,
        partitions: list[AppendPartition],
        append: Callable[[Refused], None],
        *,
        adds: bool,
    ) -> None:
        self._context = context
        self._partitions = partitions
        self._append = append
        self._adds = adds
        self._refused: dict[int, AppendPartitionResult] = {}
        self._pending: list[tuple[TopicPartition, int]] = []
        self._open: list[tuple[int, ProducerStates, BatchHeader]] = []

    def check(self, position: int, header: BatchHeader) -> None:
        """Queue a partition for the coordinator, unless the transaction is already open in it."""
        asked = self._partitions[position]
        try:
            if self._adds and asked.topic in INTERNAL_TOPICS:
                raise ApiError(ErrorCode.INVALID_TOPIC_EXCEPTION, f"{asked.topic} is internal")
            partition = self._context.services.replicas.partitions.get(asked.topic, asked.partition)
            if not partition.is_leader:
                raise ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        except ApiError as error:
            self._refused[position] = AppendPartitionResult(error.code, error_message=error.message)
            return
        producers = partition.log.producers
        if producers.has_open_transaction(header.producer_id, header.producer_epoch):
            self._open.append((position, producers, header))
            return
        verified = VerifiedAppendPartition(asked.topic, asked.topic_id, asked.partition, asked.records)
        verified.validated = asked.validated
        verified.verification = producers.start_verification(
            header.producer_id, header.base_sequence, header.producer_epoch, starts_at_zero=self._adds
        )
        self._partitions[position] = verified
        self._pending.append(((asked.topic, asked.partition), position))

    def verify(self, transactional_id: str, producer_id: int, producer_epoch: int) -> None:
        """Have the coordinator add or verify the queued partitions."""
        if not self._pending:
            self._append(self._refused)
            return
        transactions = self._context.services.transactions
        producer = ProducerIdAndEpoch(producer_id=producer_id, producer_epoch=producer_epoch)
        asked = [partition for partition, _ in self._pending]
        transactions.admit(transactional_id, producer, asked, self._verified, adds=self._adds)

    def _verified(self, codes: Mapping[TopicPartition, ErrorCode]) -> None:
        for partition, position in self._pending:
            code = codes[partition]
            if code is not ErrorCode.NONE:
                self._refused[position] = _refusal(code, self._context.api_version)
        for position, producers, header in self._open:
            if not producers.has_open_transaction(header.producer_id, header.producer_epoch):
                self._refused[position] = _refusal(ErrorCode.INVALID_TXN_STATE, self._context.api_version)
        self._append(self._refused)


def _refusal(code: ErrorCode, version: int) -> AppendPartitionResult:
    """Translate a coordinator error into one that this Produce version handles correctly."""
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
