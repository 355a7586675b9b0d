"""Appends an operation's records to the log, replays them and reports when they are committed.

An operation that arrives alone is appended and then replayed, so a failed append changes nothing. Operations
that arrive together are replayed one by one, and share a batch that is written after the last. If that write
fails, the shard is discarded and loaded from its log again (ADR 0010).
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from barnabas.base.clock import Clock
from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.limits import COORDINATOR_WRITE_BYTES_MAX
from barnabas.coordinator.runtime.append_errors import client_error
from barnabas.coordinator.runtime.config import RuntimeConfig
from barnabas.coordinator.runtime.hosted_shard import (
    AnyHosted,
    Committed,
    HostedShard,
    ShardState,
    SharedBatch,
)
from barnabas.coordinator.runtime.outcome import CoordinatorRecord, Outcome
from barnabas.coordinator.runtime.record_codec import RecordCodec
from barnabas.coordinator.runtime.shard import NO_PRODUCER_ID
from barnabas.protocol.control_records import ControlType, build_end_txn_batch
from barnabas.protocol.record_batch import HEADER_BYTES
from barnabas.protocol.record_batch_builder import build_batch
from barnabas.replica.produce import AppendOutcome, AppendPartitionResult, BuiltBatch
from barnabas.replica.replica_manager import ReplicaManager
from barnabas.storage.producer_state.states import EndTransactionMarker

_log = logging.getLogger(__name__)

_RECORD_OVERHEAD_BYTES = 32
"""Upper bound on a record's size beyond key and value: lengths, deltas and header count."""

_CLOSED = ShardState.CLOSED

Encoded = list[tuple[bytes, bytes | None]]
Replay = Callable[[int], ApiError | None]
"""Applies records to a shard, given the offset of the first; returns an error or None."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TransactionEnd:
    """The contents of a commit or abort marker. `coordinator_epoch` is the transaction coordinator's."""

    producer_id: int
    producer_epoch: int
    coordinator_epoch: int
    committed: bool

    def batch(self, timestamp_ms: int) -> BuiltBatch:
        records = build_end_txn_batch(
            control_type=ControlType.COMMIT if self.committed else ControlType.ABORT,
            coordinator_epoch=self.coordinator_epoch,
            producer_id=self.producer_id,
            producer_epoch=self.producer_epoch,
            timestamp=timestamp_ms,
        )
        return BuiltBatch(records, EndTransactionMarker(self.committed, self.coordinator_epoch))


class Appender:
    """Appends coordinator records to a shard's log and replays them into its state.

    Args:
        defer: arranges a call of `write_shared` if other requests have arrived too, and returns whether.
        discard: unloads a shard whose state is ahead of its log.
    """

    __slots__ = (
        "_clock", "_codec", "_config", "_decided", "_defer", "_discard", "_replicas", "_sharing", "appends",
        "failures", "records",
    )  # fmt: skip

    def __init__(
        self,
        *,
        config: RuntimeConfig,
        codec: RecordCodec,
        replicas: ReplicaManager,
        clock: Clock,
        defer: Callable[[], bool] = lambda: False,
        discard: Callable[[AnyHosted], None] = HostedShard.close,
    ) -> None:
        self._config = config
        self._codec = codec
        self._replicas = replicas
        self._clock = clock
        self._defer = defer
        self._discard = discard
        self._sharing: list[AnyHosted] = []
        self._decided: deque[tuple[AnyHosted, list[Committed], ApiError | None]] = deque()
        self.appends = 0
        self.records = 0
        self.failures = 0

    def append(self, hosted: AnyHosted, outcome: Outcome[Any], ended: Committed) -> None:
        """Append and replay an operation's records, then call `ended`: None once committed, or the error."""
        records, encode, encoded = outcome.records, self._codec.encode, []
        batch_bytes_max = hosted.partition.log.config.max_message_bytes
        size_bytes, bytes_max = 0, max(COORDINATOR_WRITE_BYTES_MAX, batch_bytes_max)
        try:
            for record in records:
                key, value = pair = encode(record)
                encoded.append(pair)
                size_bytes += len(key) + len(value or b"")
                if size_bytes > bytes_max and outcome.is_atomic:
                    break
        except ValueError:
            _log.exception("%s: cannot encode a record; please report this", hosted)
            ended(ApiError(ErrorCode.UNKNOWN_SERVER_ERROR))
            return
        refusal = None
        if size_bytes > bytes_max and outcome.is_atomic:
            code = client_error(ErrorCode.MESSAGE_TOO_LARGE)
            refusal = ApiError(code, "the records are too large for one batch")
        elif not outcome.is_required:
            refusal = hosted.size.refusal(records, encoded, outcome.producer is not None, size_bytes)
        if refusal:
            self.failures += 1
            ended(refusal)
            return
        replay = partial(self._replay, hosted, records, encoded, outcome)
        if not outcome.producer and self.share(hosted, encoded, size_bytes, replay, ended):
            return
        if outcome.is_atomic:
            runs = [range(len(encoded))]
        else:
            runs = _batch_ranges(encoded, batch_bytes_max)
            ended = _after_all(len(runs), ended)
        for run in runs:
            part = encoded[run.start : run.stop]
            replay = partial(self._replay, hosted, records[run.start : run.stop], part, outcome)
            self.append_alone(hosted, part, outcome.producer, replay, ended)

    def share(
        self, hosted: AnyHosted, encoded: Encoded, size_bytes: int, replay: Replay, ended: Committed
    ) -> bool:
        """Add records to the shard's shared batch and replay them, or return False. `ended` is called later.

        Args:
            size_bytes: of all keys and values.
        """
        size_bytes += _RECORD_OVERHEAD_BYTES * len(encoded)
        shared = hosted.shared or self._begin_sharing(hosted)
        if shared is None or size_bytes > shared.room_bytes:
            return False
        base_offset = hosted.partition.log.log_end_offset + len(shared.encoded)
        shared.encoded += encoded
        shared.room_bytes -= size_bytes
        self.records += len(encoded)
        _replay_and_wait(hosted, replay, base_offset, shared.follows, ended)
        return True

    def append_alone(
        self,
        hosted: AnyHosted,
        encoded: Encoded,
        producer: tuple[int, int] | None,
        replay: Replay,
        ended: Committed,
    ) -> None:
        """Append records as a batch of their own, and then replay them."""
        self._append(
            hosted, partial(self._write_records, hosted, encoded, producer), len(encoded), replay, ended
        )

    def append_marker(self, hosted: AnyHosted, marker: TransactionEnd, ended: Committed) -> None:
        """Append the marker that ends a producer's transaction on the partition, and replay it (KIP-98)."""

        def replay(_offset: int) -> None:
            hosted.size.end_transaction(marker.producer_id, committed=marker.committed)
            hosted.shard.replay_transaction_end(marker.producer_id, committed=marker.committed)

        self._append(
            hosted, partial(self._write, hosted, marker.batch(self._clock.wall_ms())), 0, replay, ended
        )

    def write_shared(self) -> None:
        """Write every shard's shared batch. No operation may be running."""
        while self._sharing:
            self._write_shared(self._sharing.pop())
            self._report()

    def when_committed(self, hosted: AnyHosted, ended: Committed) -> None:
        """Call `ended` when all appends so far, even timed-out ones (R18), are committed, or on failure."""
        partition = hosted.partition
        if hosted.uncommitted or partition.high_watermark >= partition.log.log_end_offset:
            hosted.when_committed(ended)
            return
        follows = [ended]
        waits, began_ms = hosted.timers.commit_waits, self._clock.monotonic_ms()
        waits.begin(began_ms)

        def decided(code: ErrorCode) -> None:
            waits.end(began_ms, self._clock.monotonic_ms())
            _commit(hosted, follows, ApiError(client_error(code)) if code else None)

        hosted.uncommitted.append(follows)
        self._replicas.when_committed(partition, self._config.commit_timeout_ms, decided)

    def _begin_sharing(self, hosted: AnyHosted) -> SharedBatch | None:
        """Open a shared batch, unless the operation is alone or its append might be refused."""
        partition = hosted.partition
        if not hosted.is_writable or partition.is_under_min_isr or partition.log.directory.is_full:
            return None
        if not self._defer():
            return None
        config = partition.log.config
        # Half, because compression can enlarge a batch.
        shared = hosted.shared = SharedBatch(
            min(config.max_message_bytes, config.segment_bytes) // 2 - HEADER_BYTES
        )
        hosted.uncommitted.append(shared.follows)
        self._sharing.append(hosted)
        return shared

    def _write_shared(self, hosted: AnyHosted) -> None:
        shared, hosted.shared = hosted.shared, None
        if shared is None:
            return
        if not shared.encoded:  # the first operation did not fit
            hosted.uncommitted.pop()
            return
        try:
            is_written = hosted.is_current(hosted.partition) and not self._write_records(
                hosted, shared.encoded, None
            )
        except Exception:  # the other shards' batches must still be written
            _log.exception("%s: internal error in an append; please report this", hosted)
            is_written = False
        if is_written:
            self._await_commit(hosted, shared.follows)
        else:
            self._discard(hosted)

    def _append(
        self,
        hosted: AnyHosted,
        write: Callable[[], ApiError | None],
        record_count: int,
        replay: Replay,
        ended: Committed,
    ) -> None:
        """Append a batch of its own, and replay it as soon as it is in the local log."""
        self._write_shared(hosted)
        base_offset = hosted.partition.log.log_end_offset
        error = ApiError(ErrorCode.NOT_COORDINATOR) if hosted.state is _CLOSED else write()
        if error is not None:
            self._report()
            ended(error)
            return
        follows: list[Committed] = []
        hosted.uncommitted.append(follows)
        self.records += record_count
        _replay_and_wait(hosted, replay, base_offset, follows, ended)
        self._await_commit(hosted, follows)
        self._report()

    def _write_records(
        self, hosted: AnyHosted, encoded: Encoded, producer: tuple[int, int] | None
    ) -> ApiError | None:
        codec = self._config.codec
        if (
            producer is None
            and not codec
            and self._replicas.appends.append_records(hosted.partition, encoded)
        ):
            hosted.is_writable = True
            self.appends += 1
            return None
        return self._write(hosted, BuiltBatch(build_batch(encoded, self._clock.wall_ms(), codec, producer)))

    def _write(self, hosted: AnyHosted, built: BuiltBatch) -> ApiError | None:
        result = self._replicas.appends.append_built(hosted.partition, built)
        hosted.is_writable = not result.error_code
        if result.error_code:
            self.failures += 1
            return ApiError(client_error(result.error_code), result.error_message)
        self.appends += 1
        return None

    def _await_commit(self, hosted: AnyHosted, follows: list[Committed]) -> None:
        """Wait for the last batch. An immediate result is left to `_report`: an operation may be running."""
        end_offset = hosted.partition.log.log_end_offset
        if self._replicas.appends.is_committed(hosted.partition, end_offset):
            self._decided.append((hosted, follows, None))
        else:
            self._wait(hosted, end_offset, follows)

    def _wait(self, hosted: AnyHosted, end_offset: int, follows: list[Committed]) -> None:
        result = AppendPartitionResult()
        is_immediate = True
        waits, began_ms = hosted.timers.commit_waits, self._clock.monotonic_ms()
        waits.begin(began_ms)

        def respond(_: AppendOutcome) -> None:
            waits.end(began_ms, self._clock.monotonic_ms())
            error = ApiError(client_error(result.error_code)) if result.error_code else None
            if is_immediate:
                self._decided.append((hosted, follows, error))
            else:
                _commit(hosted, follows, error)

        appended = ((result, hosted.partition, end_offset),)
        self._replicas.appends.respond_when_durable(
            -1, self._config.commit_timeout_ms, appended, [result], respond
        )
        is_immediate = False

    def _report(self) -> None:
        while self._decided:
            _commit(*self._decided.popleft())

    def _replay(
        self,
        hosted: AnyHosted,
        records: Sequence[CoordinatorRecord],
        encoded: Sequence[tuple[bytes, bytes | None]],
        outcome: Outcome[Any],
        base_offset: int,
    ) -> ApiError | None:
        producer_id = NO_PRODUCER_ID if outcome.producer is None else outcome.producer[0]
        hosted.size.add_all(records, encoded, producer_id)
        replay = hosted.shard.replay
        failed = None
        for offset, record in enumerate(records, base_offset):
            try:
                replay(record, offset, producer_id)
            except Exception:
                # The record is in the log. Skip it, as loading would after a restart.
                _log.exception(
                    "%s: the record at offset %d could not be replayed; please report this",
                    hosted,
                    offset,
                )
                failed = ApiError(ErrorCode.UNKNOWN_SERVER_ERROR)
        if outcome.replayed is not None:
            try:
                outcome.replayed()
            except Exception:
                _log.exception(
                    "%s: internal error in a callback after a replay; please report this",
                    hosted,
                )
                failed = ApiError(ErrorCode.UNKNOWN_SERVER_ERROR)
        return failed


def _replay_and_wait(
    hosted: AnyHosted, replay: Replay, base_offset: int, follows: list[Committed], ended: Committed
) -> None:
    """Replay records, and add `ended` to the callbacks of their batch. It also gets the replay's error."""
    place = len(follows)
    follows.append(ended)
    try:
        failed = replay(base_offset)
    except Exception:  # later requests wait for `follows`
        _log.exception(
            "%s: the batch at offset %d could not be replayed; please report this",
            hosted,
            base_offset,
        )
        failed = ApiError(ErrorCode.UNKNOWN_SERVER_ERROR)
    if failed:
        follows[place] = partial(_end_with, ended, failed)


def _end_with(ended: Committed, failed: ApiError, error: ApiError | None) -> None:
    ended(error or failed)


def _after_all(count: int, ended: Committed) -> Committed:
    """Return a callback for each of several batches. The last call passes on the first error."""
    errors: list[ApiError | None] = []

    def one_ended(error: ApiError | None) -> None:
        errors.append(error)
        if len(errors) == count:
            ended(next(filter(None, errors), None))

    return one_ended


def _commit(hosted: AnyHosted, appended: list[Committed], error: ApiError | None) -> None:
    """Remove a committed or failed append from the pending ones, and call its callbacks with `error`."""
    pending = hosted.uncommitted
    if hosted.state is _CLOSED:
        return  # they have failed already
    if pending[0] is appended:
        pending.popleft()
    else:
        hosted.uncommitted = deque(waiting for waiting in pending if waiting is not appended)
    hosted.call_back(appended, error)


def _batch_ranges(encoded: Sequence[tuple[bytes, bytes | None]], batch_bytes_max: int) -> list[range]:
    """Split records into index ranges that each fit a batch. An oversized record gets its own range."""
    runs: list[range] = []
    start = 0
    size = 0
    room = batch_bytes_max - HEADER_BYTES
    for index, (key, value) in enumerate(encoded):
        record_size = len(key) + len(value or b"") + _RECORD_OVERHEAD_BYTES
        if size + record_size > room and index > start:
            runs.append(range(start, index))
            start, size = index, 0
        size += record_size
    runs.append(range(start, len(encoded)))
    return runs
