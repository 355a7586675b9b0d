"""The transactional ids of one `__transaction_state` partition.

The rules are in `changes.py`. The markers are written once the prepare record is committed, and the
transaction is complete when every partition has one.

Loading resumes prepared transactions. A partition may then get a duplicate marker, which is harmless.

Each transaction has its own timer, which costs two timer wheel operations, instead of Apache Kafka's periodic
sweep over all ids. It fires when such a sweep would, so a commit that is slightly late usually succeeds.
"""

from __future__ import annotations

import logging
from dataclasses import replace
from typing import Any, Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.runtime.outcome import CoordinatorRecord, Outcome
from barnabas.coordinator.runtime.shard_timers import RETRY_DELAY_MS
from barnabas.coordinator.transactions import changes
from barnabas.coordinator.transactions.config import TransactionContext
from barnabas.coordinator.transactions.lost import accounts_for
from barnabas.coordinator.transactions.records import (
    metadata_of,
    record_of,
    tombstone_of,
    transactional_id_of,
)
from barnabas.coordinator.transactions.state import (
    NO_PRODUCER_EPOCH,
    PREPARED,
    PRODUCER_EPOCH_MAX,
    TRANSITIONS,
    ProducerIdAndEpoch,
    TopicPartition,
    TransactionMetadata,
    TransactionState,
)
from barnabas.protocol.messages import Message

_log = logging.getLogger(__name__)

_EXPIRY: Final = "expiry"
_TIMEOUT: Final = "timeout"
_MARKERS: Final = "markers"


class TransactionShard:
    """The transactional ids of one `__transaction_state` partition. Implements `shard.Shard`.

    `transactions` is read-only for callers.
    """

    __slots__ = ("_context", "_is_active", "_proposed", "partition", "transactions")

    def __init__(self, context: TransactionContext, partition: int) -> None:
        self._context = context
        self.partition = partition
        self.transactions: dict[str, TransactionMetadata] = {}
        self._is_active = False
        self._proposed: tuple[Message | None, TransactionMetadata] | None = None

    # Requests

    def init_producer_id(
        self, transactional_id: str, timeout_ms: int, expected: ProducerIdAndEpoch | None, now_ms: int
    ) -> Outcome[ProducerIdAndEpoch | ErrorCode]:
        """Assign a producer id and epoch, and fence older producers (KIP-98, KIP-360).

        An ongoing transaction is aborted first. The response is then CONCURRENT_TRANSACTIONS, and the client
        retries.

        Args:
            expected: the producer's current id and epoch; None for a new producer.

        Raises:
            ApiError: INVALID_REQUEST, INVALID_TRANSACTION_TIMEOUT, PRODUCER_FENCED, CONCURRENT_TRANSACTIONS.
        """
        _check_id(transactional_id)
        if not 0 < timeout_ms <= self._context.config.transaction_max_timeout_ms:
            raise ApiError(ErrorCode.INVALID_TRANSACTION_TIMEOUT)
        new_producer_id = self._context.new_producer_id
        metadata = self.transactions.get(transactional_id)
        if metadata is None:
            metadata = TransactionMetadata(
                transactional_id=transactional_id,
                producer_id=new_producer_id(),
                timeout_ms=timeout_ms,
                updated_ms=now_ms,
            )
        changes.check_not_ending(metadata)
        changes.check_expected_producer(metadata, expected)
        if metadata.state is TransactionState.ONGOING:
            return self._fence(metadata, now_ms, ErrorCode.CONCURRENT_TRANSACTIONS)
        changed = changes.next_producer(
            metadata, expected, timeout_ms=timeout_ms, now_ms=now_ms, new_producer_id=new_producer_id
        )
        return Outcome(records=[self._propose(changed)], response=changed.producer)

    def add_partitions(
        self,
        transactional_id: str,
        producer: ProducerIdAndEpoch,
        partitions: frozenset[TopicPartition],
        client_version: int,
        now_ms: int,
    ) -> Outcome[ErrorCode]:
        """Add partitions to the transaction, starting it if needed.

        Raises:
            ApiError: INVALID_REQUEST, INVALID_PRODUCER_ID_MAPPING, PRODUCER_FENCED, CONCURRENT_TRANSACTIONS.
        """
        metadata = self._existing(transactional_id)
        changes.check_not_ending(metadata)
        changes.check_producer(metadata, producer)
        if metadata.state is TransactionState.ONGOING and partitions <= metadata.partitions:
            return Outcome(response=ErrorCode.NONE)
        changed = changes.with_partitions(metadata, partitions, client_version=client_version, now_ms=now_ms)
        return Outcome(records=[self._propose(changed)], response=ErrorCode.NONE)

    def verify_partitions(
        self, transactional_id: str, producer: ProducerIdAndEpoch, partitions: frozenset[TopicPartition]
    ) -> dict[TopicPartition, ErrorCode]:
        """Return NONE for each partition in the transaction, and TRANSACTION_ABORTABLE for the others.

        Raises:
            ApiError: as `add_partitions`.
        """
        metadata = self._existing(transactional_id)
        changes.check_producer(metadata, producer)
        return {
            partition: ErrorCode.NONE if partition in metadata.partitions else ErrorCode.TRANSACTION_ABORTABLE
            for partition in partitions
        }

    def end(
        self,
        transactional_id: str,
        producer: ProducerIdAndEpoch,
        *,
        commit: bool,
        client_version: int,
        now_ms: int,
    ) -> Outcome[ProducerIdAndEpoch]:
        """Handle an EndTxn: store the decision, then write markers; respond with the next id and epoch.

        Raises:
            ApiError: INVALID_REQUEST, INVALID_PRODUCER_ID_MAPPING, PRODUCER_FENCED, CONCURRENT_TRANSACTIONS,
                INVALID_TXN_STATE.
        """
        metadata = self._existing(transactional_id)
        if not changes.should_end_transaction(
            metadata, producer, commit=commit, client_version=client_version
        ):
            return Outcome(response=metadata.producer)
        decided = changes.prepared(
            metadata,
            commit=commit,
            client_version=client_version,
            now_ms=now_ms,
            new_producer_id=self._context.new_producer_id,
        )
        return Outcome(
            records=[self._propose(decided)],
            response=changes.completed(decided, now_ms=now_ms).producer,
            is_required=True,
            appended=lambda error: self._decision_written(decided, error),
        )

    def expire(self, transactional_id: str, now_ms: int) -> Outcome[None]:
        """Remove an id at once. An open transaction is aborted instead; call again when it is complete."""
        metadata = self.transactions.get(transactional_id)
        if metadata is None or metadata.state in PREPARED:
            return Outcome()
        if metadata.state is TransactionState.ONGOING:
            return self._fence(metadata, now_ms, None)
        return Outcome(records=[tombstone_of(transactional_id)], is_required=True)

    def describe(self, transactional_id: str) -> TransactionMetadata:
        """Return the metadata of a transactional id.

        Raises:
            ApiError: INVALID_REQUEST, TRANSACTIONAL_ID_NOT_FOUND.
        """
        _check_id(transactional_id)
        metadata = self.transactions.get(transactional_id)
        if metadata is None:
            raise ApiError(ErrorCode.TRANSACTIONAL_ID_NOT_FOUND)
        return metadata

    # Called by the runtime

    def replay(self, record: CoordinatorRecord, offset: int, producer_id: int) -> None:  # noqa: ARG002
        """Apply a record: store a transactional id's metadata, or remove it for a tombstone."""
        proposed, self._proposed = self._proposed, None
        if record.value is None:
            self._remove(transactional_id_of(record.key))
        elif proposed is not None and proposed[0] is record.value:
            # Just appended: use the proposed metadata, which has fields that the record lacks.
            self._store(proposed[1])
        else:
            self._store(metadata_of(record.key, record.value))

    def replay_transaction_end(self, producer_id: int, *, committed: bool) -> None:
        """Do nothing: `__transaction_state` has no transactional writes."""

    def loaded(self, now_ms: int) -> None:
        """Resume prepared transactions, and start the timeout and expiration timers."""
        self._is_active = True
        self._reconcile_with_logs()
        for metadata in list(self.transactions.values()):
            if metadata.state in PREPARED:
                _log.info(
                    "transaction %r was being completed; rewriting its markers", metadata.transactional_id
                )
                self._write_markers(metadata)
            else:
                self._update_timeout(metadata, now_ms)
        self._arm_expiry()

    def unloaded(self) -> None:
        """Mark the shard inactive. There are no pending requests to fail."""
        self._is_active = False

    # Changes

    def _existing(self, transactional_id: str) -> TransactionMetadata:
        _check_id(transactional_id)
        metadata = self.transactions.get(transactional_id)
        if metadata is None:
            raise ApiError(ErrorCode.INVALID_PRODUCER_ID_MAPPING)
        return metadata

    def _propose(self, changed: TransactionMetadata) -> CoordinatorRecord:
        record = record_of(changed, server_version=self._context.server_version())
        self._proposed = (record.value, changed)
        return record

    def _store(self, metadata: TransactionMetadata) -> None:
        self.transactions[metadata.transactional_id] = metadata
        if self._is_active:
            self._update_timeout(metadata, metadata.updated_ms)

    def _remove(self, transactional_id: str) -> None:
        self.transactions.pop(transactional_id, None)
        self._context.timers.cancel((_TIMEOUT, transactional_id))

    # After a power failure

    def _reconcile_with_logs(self) -> None:
        """After a crash, abort open transactions that the coordinator lost, and fence their producers."""
        context = self._context
        if context.producers_in_logs is None or context.abort_lost is None:
            return
        by_producer = {metadata.producer_id: metadata for metadata in self.transactions.values()}
        newest = {producer_id: metadata.producer_epoch for producer_id, metadata in by_producer.items()}
        lost: set[int] = set()
        for found in list(context.producers_in_logs(by_producer.keys())):
            producer_id = found.producer_id
            metadata = by_producer[producer_id]
            if found.producer_epoch > newest[producer_id]:
                newest[producer_id] = found.producer_epoch
                lost.add(producer_id)
            if found.is_open and not accounts_for(metadata, found):
                lost.add(producer_id)
                context.abort_lost(found)
        for producer_id in lost:
            self._fence_lost(by_producer[producer_id], newest[producer_id])

    def _fence_lost(self, metadata: TransactionMetadata, newest_epoch: int) -> None:
        """Fence a producer whose coordinator records were lost: store an epoch above `newest_epoch`."""
        transactional_id = metadata.transactional_id
        _log.warning(
            "the outcome of transaction %r of producer %d is unknown; its latest epoch in the logs is %d, "
            "so the producer is fenced; check that transaction's records",
            transactional_id, metadata.producer_id, newest_epoch,
        )  # fmt: skip
        self.transactions[transactional_id] = replace(
            metadata,
            producer_epoch=min(newest_epoch + 1, PRODUCER_EPOCH_MAX),
            last_producer_epoch=NO_PRODUCER_EPOCH,
        )
        self._context.run(
            transactional_id,
            lambda now_ms: self._store_recovered_epoch(transactional_id, now_ms),
            lambda: None,
        )

    def _store_recovered_epoch(self, transactional_id: str, now_ms: int) -> Outcome[None]:
        """Return the outcome that stores an epoch bumped after a crash, and aborts any open transaction.

        A later clean restart would not recover that epoch from the logs.
        """
        metadata = self.transactions.get(transactional_id)
        if metadata is None:
            return Outcome()
        if metadata.state is TransactionState.ONGOING:
            return self._fence(metadata, now_ms, None)
        return Outcome(records=[self._propose(metadata)], is_required=True)

    # Timeouts and expiration

    def _update_timeout(self, metadata: TransactionMetadata, now_ms: int) -> None:
        """Start an ongoing transaction's timeout timer unless it is running; cancel it in any other state."""
        key = (_TIMEOUT, metadata.transactional_id)
        timers = self._context.timers
        if metadata.state is not TransactionState.ONGOING:
            timers.cancel(key)
        elif not timers.is_scheduled(key):
            # Never wait longer than the full timeout, even if the clock was set back.
            open_ms = self._expiry_ms(now_ms) - metadata.start_ms if metadata.start_ms < now_ms else 0
            left_ms = max(0, metadata.timeout_ms - max(0, open_ms))
            left_ms += -(now_ms + left_ms) % self._context.config.timeout_check_ms
            timers.schedule(key, left_ms, lambda now_ms: self._timed_out(metadata.transactional_id, now_ms))

    def _timed_out(self, transactional_id: str, now_ms: int) -> Outcome[None]:
        metadata = self.transactions.get(transactional_id)
        if metadata is None or metadata.state is not TransactionState.ONGOING:
            return Outcome()
        _log.info(
            "aborting transaction %r of producer %d: it exceeded its timeout of %d ms",
            transactional_id,
            metadata.producer_id,
            metadata.timeout_ms,
        )
        return self._fence(metadata, now_ms, None)

    def _expiry_ms(self, now_ms: int) -> int:
        timeline = self._context.timeline
        return timeline.expiry_ms() if timeline else now_ms

    def _arm_expiry(self) -> None:
        config = self._context.config
        self._context.timers.schedule(_EXPIRY, config.remove_expired_interval_ms, self._expire)

    def _expire(self, now_ms: int) -> Outcome[None]:
        self._arm_expiry()
        until_ms = self._expiry_ms(now_ms) - self._context.config.transactional_id_expiration_ms
        expired = [
            metadata
            for metadata in self.transactions.values()
            if TransactionState.DEAD in TRANSITIONS[metadata.state] and metadata.updated_ms <= until_ms
        ]
        return Outcome(
            records=[tombstone_of(metadata.transactional_id) for metadata in expired], is_atomic=False
        )

    # Prepared transactions

    def _fence(self, metadata: TransactionMetadata, now_ms: int, response: ErrorCode | None) -> Outcome[Any]:
        decided = changes.fenced(
            metadata,
            server_version=self._context.server_version(),
            now_ms=now_ms,
            new_producer_id=self._context.new_producer_id,
        )
        return Outcome(
            records=[self._propose(decided)],
            response=response,
            is_required=True,
            appended=lambda error: self._decision_written(decided, error),
        )

    def _decision_written(self, decided: TransactionMetadata, error: ApiError | None) -> None:
        if self.transactions.get(decided.transactional_id) is not decided:
            return  # it could not be appended
        if error is None:
            self._write_markers(decided)
        else:
            self._write_markers_later(decided.transactional_id)

    def _write_markers(self, decided: TransactionMetadata) -> None:
        transactional_id = decided.transactional_id

        def written(left: frozenset[TopicPartition]) -> None:
            current = self.transactions.get(transactional_id) if self._is_active else None
            if current is None or current.state is not decided.state or current.producer != decided.producer:
                return
            if left:
                self.transactions[transactional_id] = replace(current, partitions=left)
                self._write_markers_later(transactional_id)
                return
            self._context.run(
                transactional_id,
                lambda now_ms: self._complete(transactional_id, now_ms),
                lambda: self._write_markers_later(transactional_id),
            )

        self._context.write_markers(decided, written)

    def _write_markers_later(self, transactional_id: str) -> None:
        def write(error: ApiError | None) -> None:
            metadata = self.transactions.get(transactional_id)
            if error is None and metadata is not None and metadata.state in PREPARED:
                self._write_markers(metadata)

        # With no records, `appended` runs once the prepare record is committed, however long that takes.
        self._context.timers.schedule(
            (_MARKERS, transactional_id), RETRY_DELAY_MS, lambda _: Outcome(appended=write)
        )

    def _complete(self, transactional_id: str, now_ms: int) -> Outcome[None]:
        metadata = self.transactions.get(transactional_id)
        if metadata is None or metadata.state not in PREPARED:
            return Outcome()
        return Outcome(records=[self._propose(changes.completed(metadata, now_ms=now_ms))], is_required=True)


def _check_id(transactional_id: str) -> None:
    if not transactional_id:
        raise ApiError(ErrorCode.INVALID_REQUEST, "the transactional id is empty")
