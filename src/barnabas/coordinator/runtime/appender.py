"""Appends an operation's records to the log, replays them and reports when they are committed."""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from barnabas.base.clock import Clock
from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.limits import COORDINATOR_WRITE_BYTES_MAX
from barnabas.base.uuids import NULL_UUID
from barnabas.coordinator.runtime.append_errors import client_error
from barnabas.coordinator.runtime.config import RuntimeConfig
from barnabas.coordinator.runtime.hosted_shard import AnyHosted, Committed, ShardState
from barnabas.coordinator.runtime.outcome import CoordinatorRecord, Outcome
from barnabas.coordinator.runtime.record_codec import RecordCodec
from barnabas.coordinator.runtime.shard import NO_PRODUCER_ID
from barnabas.protocol.compression import Codec
from barnabas.protocol.control_records import ControlType, build_end_txn_batch
from barnabas.protocol.record_batch import HEADER, TimestampType
from barnabas.protocol.record_batch_builder import build_batch
from barnabas.replica.partition import Partition
from barnabas.replica.produce import AppendOutcome, AppendPartition
from barnabas.replica.replica_manager import ReplicaManager
from barnabas.storage.producer_state.states import AppendOrigin

_log = logging.getLogger(__name__)

_RECORD_OVERHEAD_BYTES = 32
"""Upper bound on a record's size beyond key and value: lengths, deltas and header count."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TransactionEnd:
    """The contents of a commit or abort marker. `coordinator_epoch` is the transaction coordinator's."""

    producer_id: int
    producer_epoch: int
    coordinator_epoch: int
    committed: bool


class Appender:
    """Appends coordinator records to a shard's log and replays them into its state."""

    __slots__ = ("_clock", "_codec", "_config", "_replicas", "appends", "failures", "records")

    def __init__(
        self, *, config: RuntimeConfig, codec: RecordCodec, replicas: ReplicaManager, clock: Clock
    ) -> None:
        self._config = config
        self._codec = codec
        self._replicas = replicas
        self._clock = clock
        self.appends = 0
        self.records = 0
        self.failures = 0

    def append(self, hosted: AnyHosted, outcome: Outcome[Any], ended: Committed) -> None:
        """Append and replay an operation's records, then call `ended`: None once committed, or the error."""
        encoded = []
        room = bytes_max = max(COORDINATOR_WRITE_BYTES_MAX, hosted.partition.log.config.max_message_bytes)
        try:
            for record in outcome.records:
                key, value = pair = self._codec.encode(record)
                encoded.append(pair)
                room -= len(key) + len(value or b"")
                if room < 0 and outcome.is_atomic:
                    break
        except ValueError:
            _log.exception("%s: cannot encode a record", hosted)
            ended(ApiError(ErrorCode.UNKNOWN_SERVER_ERROR))
            return
        if outcome.is_atomic and room < 0:
            self.failures += 1
            ended(
                ApiError(client_error(ErrorCode.MESSAGE_TOO_LARGE), "the records are too large for one batch")
            )
            return
        is_transactional = outcome.producer is not None
        if not outcome.is_required and (
            full := hosted.size.refusal(outcome.records, encoded, is_transactional, bytes_max - room)
        ):
            self.failures += 1
            ended(full)
            return
        if outcome.is_atomic:
            self._append_records(hosted, outcome.records, encoded, outcome, ended)
            return
        runs = _batch_ranges(encoded, hosted.partition.log.config.max_message_bytes)
        left = len(runs)
        first_error: ApiError | None = None

        def run_ended(error: ApiError | None) -> None:
            nonlocal left, first_error
            left -= 1
            first_error = first_error or error
            if left == 0:
                ended(first_error)

        for run in runs:
            records = outcome.records[run.start : run.stop]
            self._append_records(hosted, records, encoded[run.start : run.stop], outcome, run_ended)

    def append_marker(self, hosted: AnyHosted, marker: TransactionEnd, ended: Committed) -> None:
        """Append the marker that ends a producer's transaction on the partition, and replay it (KIP-98)."""
        batch = build_end_txn_batch(
            control_type=ControlType.COMMIT if marker.committed else ControlType.ABORT,
            coordinator_epoch=marker.coordinator_epoch,
            producer_id=marker.producer_id,
            producer_epoch=marker.producer_epoch,
            timestamp=self._clock.wall_ms(),
        )

        def replay(_offset: int) -> None:
            hosted.size.end_transaction(marker.producer_id, committed=marker.committed)
            hosted.shard.replay_transaction_end(marker.producer_id, committed=marker.committed)

        self._append(hosted, marker_request(hosted.partition, batch), replay, ended)

    def when_committed(self, hosted: AnyHosted, ended: Committed) -> None:
        """Call `ended` when all appends so far, even timed-out ones (R18), are committed, or on failure."""
        partition = hosted.partition
        if hosted.uncommitted or partition.high_watermark >= partition.log.log_end_offset:
            hosted.when_committed(ended)
            return
        follows = [ended]

        def decided(code: ErrorCode) -> None:
            if hosted.state is not ShardState.CLOSED:
                _commit(hosted, follows, ApiError(client_error(code)) if code else None)

        hosted.uncommitted.append(follows)
        self._replicas.when_committed(partition, self._config.commit_timeout_ms, decided)

    def _append_records(
        self,
        hosted: AnyHosted,
        records: Sequence[CoordinatorRecord],
        encoded: Sequence[tuple[bytes, bytes | None]],
        outcome: Outcome[Any],
        ended: Committed,
    ) -> None:
        batch = build_batch(encoded, self._clock.wall_ms(), self._config.codec, outcome.producer)
        request = append_request(hosted.partition, batch, self._config.codec)
        self._append(
            hosted, request, lambda base: self._replay(hosted, records, encoded, outcome, base), ended
        )

    def _append(
        self,
        hosted: AnyHosted,
        request: AppendPartition,
        replay: Callable[[int], ApiError | None],
        ended: Committed,
    ) -> None:
        """Append a batch and replay it as soon as it is in the local log.

        Args:
            replay: takes the batch's base offset; returns an error or None.
        """
        partition = hosted.partition
        follows: list[Committed] = [ended]
        errors: list[ApiError | None] = []

        def respond(outcome: AppendOutcome) -> None:
            result = outcome.results[0]
            error = None
            if result.error_code:
                error = ApiError(client_error(result.error_code), result.error_message)
            if hosted.uncommitted and any(waiting is follows for waiting in hosted.uncommitted):
                _commit(hosted, follows, error)
            else:
                errors.append(error)

        base_offset = partition.log.log_end_offset
        self._replicas.append(
            acks=-1,
            timeout_ms=self._config.commit_timeout_ms,
            partitions=[request],
            respond=respond,
            origin=AppendOrigin.COORDINATOR,
        )
        if partition.log.log_end_offset == base_offset:
            self.failures += 1
            assert errors
            ended(errors[0])
            return
        self.appends += 1
        replay_error = replay(base_offset)
        if errors:
            ended(errors[0] or replay_error)
        else:
            hosted.uncommitted.append(follows)

    def _replay(
        self,
        hosted: AnyHosted,
        records: Sequence[CoordinatorRecord],
        encoded: Sequence[tuple[bytes, bytes | None]],
        outcome: Outcome[Any],
        base_offset: int,
    ) -> ApiError | None:
        self.records += len(records)
        producer_id = NO_PRODUCER_ID if outcome.producer is None else outcome.producer[0]
        hosted.size.add_all(records, encoded, producer_id)
        shard = hosted.shard
        failed = None
        for offset, record in enumerate(records, base_offset):
            try:
                shard.replay(record, offset, producer_id)
            except Exception:
                # The record is in the log. Skip it, as loading would after a restart.
                _log.exception("%s: the record at offset %d could not be replayed", hosted, offset)
                failed = ApiError(ErrorCode.UNKNOWN_SERVER_ERROR)
        if outcome.replayed is not None:
            try:
                outcome.replayed()
            except Exception:
                _log.exception("%s: internal error in a callback after a replay", hosted)
                failed = ApiError(ErrorCode.UNKNOWN_SERVER_ERROR)
        return failed


def append_request(partition: Partition, batch: bytes, codec: Codec = Codec.NONE) -> AppendPartition:
    """Return the append request for a batch that a coordinator built.

    It is marked as validated unless it involves compression or LogAppendTime, or is too large.
    """
    request = AppendPartition(partition.topic, NULL_UUID, partition.partition, batch)
    rules = partition.validation_rules()
    if (
        len(batch) <= rules.max_message_bytes
        and rules.timestamp_type is TimestampType.CREATE_TIME
        and not (codec or rules.codec)
    ):
        request.validated = HEADER.unpack_from(batch), (memoryview(batch),)
    return request


def marker_request(partition: Partition, batch: bytes) -> AppendPartition:
    """Return the append request for a transaction marker, to which `max.message.bytes` does not apply."""
    rules = partition.validation_rules()
    if len(batch) <= rules.max_message_bytes:
        return append_request(partition, batch)
    request = AppendPartition(partition.topic, NULL_UUID, partition.partition, batch)
    request.validated = HEADER.unpack_from(batch), (memoryview(batch),)
    return request


def _commit(hosted: AnyHosted, appended: list[Committed], error: ApiError | None) -> None:
    """Remove a committed or failed append from the pending ones, and call its callbacks with `error`."""
    hosted.uncommitted = deque(waiting for waiting in hosted.uncommitted if waiting is not appended)
    for follows in appended:
        follows(error)


def _batch_ranges(encoded: Sequence[tuple[bytes, bytes | None]], batch_bytes_max: int) -> list[range]:
    """Split records into index ranges that each fit a batch. An oversized record gets its own range."""
    runs: list[range] = []
    start = 0
    size = 0
    room = batch_bytes_max - 61
    for index, (key, value) in enumerate(encoded):
        record_size = len(key) + len(value or b"") + _RECORD_OVERHEAD_BYTES
        if size + record_size > room and index > start:
            runs.append(range(start, index))
            start, size = index, 0
        size += record_size
    runs.append(range(start, len(encoded)))
    return runs
