"""Appends each partition's batch to its log, and responds when `acks` is satisfied (P1).

A response first waits for a sync, if `flush.messages` requires one. That wait has no deadline, and applies
to every `acks`, because Apache Kafka syncs inside the append: a connection's next Fetch sees what it has sent
with acks=0. With acks=all it then waits up to `timeout_ms` for the ISR. The waits are separate so that a slow
disk does not use up the time meant for replication.
"""

import logging
from collections.abc import Callable, Hashable, Sequence
from functools import partial

from barnabas.base.clock import Clock
from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.limits import IDEMPOTENT_REQUESTS_MAX
from barnabas.base.timeline import utc_text
from barnabas.base.uuids import NULL_UUID
from barnabas.net.log_throttle import LogThrottle
from barnabas.protocol.record_batch import HEADER, TimestampType, parse_header
from barnabas.replica.delayed_produce import DelayedProduce, DelayedSync, Undecided
from barnabas.replica.grants import Grants
from barnabas.replica.hosted_partitions import HostedPartitions
from barnabas.replica.partition import LATEST_PRODUCE_VERSION, Partition
from barnabas.replica.produce import (
    ERRORS_WITHOUT_LOG_START,
    INTERNAL_TOPICS,
    AppendOutcome,
    AppendPartition,
    AppendPartitionResult,
    AppendReason,
    BuiltBatch,
)
from barnabas.replica.refused_batches import RefusedBatches
from barnabas.replica.retry_check import Repeated, RetryCheck
from barnabas.replica.unanswered import UnansweredAppends
from barnabas.storage.batch_validation import RecordsRejectedError
from barnabas.storage.log import Log
from barnabas.storage.producer_state.states import AppendOrigin
from barnabas.timing.purgatory import Purgatory

_log = logging.getLogger(__name__)

_NO_ERROR, _APPENDED, _LOG_APPEND_TIME = ErrorCode.NONE, AppendReason.APPENDED, TimestampType.LOG_APPEND_TIME


class Appends:
    """Appends batches to hosted partitions on behalf of producers and coordinators.

    Args:
        wake: called after each append with the partition and whether its high watermark moved.
        grants: lets the C extension append what coordinators have built.

    Attributes:
        may_be_fenced: whether other brokers may have become leaders and stored batches that are missing here.
        note_writer: see `GroupCommit.note_writer`.
        refused_batches: whoever refuses a client's batch without calling `append` notes it here.
        unanswered: the appends with acks=0 that wait for a sync.
    """

    __slots__ = (
        "_clock", "_grants", "_partitions", "_produces", "_retry_check", "_throttle", "_wake",
        "may_be_fenced", "note_writer", "refused_batches", "unanswered",
    )  # fmt: skip

    def __init__(
        self,
        partitions: HostedPartitions,
        produces: Purgatory,
        clock: Clock,
        wake: Callable[[Partition, bool], None],
        grants: Grants,
        *,
        retry_check: RetryCheck,
    ) -> None:
        self._retry_check = retry_check
        self._grants = grants
        self._partitions = partitions
        self._produces = produces
        self._clock = clock
        self._wake = wake
        self._throttle = LogThrottle(clock.monotonic_ms)
        self.refused_batches = RefusedBatches(partitions)
        self.unanswered = UnansweredAppends(self._await_sync)
        self.may_be_fenced: Callable[[], bool] = lambda: False
        self.note_writer: Callable[[list[Log], Hashable, bool], None] = lambda *_: None

    def append(
        self,
        *,
        acks: int,
        timeout_ms: int,
        partitions: Sequence[AppendPartition],
        respond: Callable[[AppendOutcome], None],
        owner: Hashable | None = None,
        origin: AppendOrigin = AppendOrigin.CLIENT,
        request_version: int = LATEST_PRODUCE_VERSION,
    ) -> None:
        """Append each partition's batch, then respond according to `acks` (P1).

        Args:
            acks: 0, 1 or -1. Any other value appends nothing and returns INVALID_REQUIRED_ACKS.
            respond: called exactly once, possibly before this returns, unless the owner disconnects first.
                It is called for acks=0 too, because an error then closes the connection.
            owner: the connection. Without one, an append with acks=0 responds before this returns.
            request_version: of Produce; versions before 7 may not use zstd.
        """
        if acks not in (-1, 0, 1):
            refused = [AppendPartitionResult(ErrorCode.INVALID_REQUIRED_ACKS) for _ in partitions]
            respond(AppendOutcome(refused, AppendReason.NOTHING_APPENDED))
            return
        results: list[AppendPartitionResult] = []
        appended: list[Undecided] = []
        repeated: list[Repeated] = []
        by_name = self._partitions.by_name
        now_ms = self._clock.wall_ms()
        is_closed = not getattr(owner, "is_open", True)  # faster than `is_gone`
        for request in partitions:
            refusal_key = None
            try:
                partition = by_name.get((request.topic, request.partition))
                if (
                    partition is None
                    or request.topic_id not in (partition.topic_id, NULL_UUID)
                    or (request.topic in INTERNAL_TOPICS and origin is AppendOrigin.CLIENT)
                ):
                    raise self._no_such_partition(request, partition)
                if (is_closed or owner in self.refused_batches.successors) and partition.is_leader:
                    refusal_key = self.refused_batches.check(owner, request)
                info, high_watermark_moved = partition.append_as_leader(
                    request.records,
                    acks=acks,
                    origin=origin,
                    request_version=request_version,
                    now_ms=now_ms,
                    verification=request.verification,
                    validated=request.validated,
                )
            except ApiError as error:
                self.refused_batches.note(owner, request, error.code)
                results.append(self._append_error(request, error))
                continue
            if refusal_key is not None:
                self.refused_batches.forget(refusal_key)
            partition.traffic.appended(info)
            self._wake(partition, high_watermark_moved)
            result = AppendPartitionResult(
                ErrorCode.NONE,
                info.first_offset,
                info.last_offset,
                info.log_append_time_ms,
                info.log_start_offset,
            )
            results.append(result)
            appended.append((result, partition, result.last_offset + 1))
            if info.duplicate and request.records is not None:
                repeated.append(Repeated(partition, request.records, result))
        if repeated:
            respond = partial(self._retry_check.check_and_respond, repeated, respond)
        if appended:
            self.respond_when_durable(acks, timeout_ms, appended, results, respond, owner)
        else:
            respond(AppendOutcome(results, AppendReason.NOTHING_APPENDED))

    def append_built(self, partition: Partition, built: BuiltBatch) -> AppendPartitionResult:
        """Append a coordinator's batch as with acks=all, without waiting. See `respond_when_durable`.

        `max.message.bytes` does not apply to a marker.
        """
        rules, batch, log = partition.validation_rules(), built.records, partition.log
        is_valid = not (built.is_compressed or rules.codec or rules.timestamp_type is _LOG_APPEND_TIME)
        if len(batch) > rules.max_message_bytes:
            is_valid = built.marker is not None
        try:
            if is_valid and self._grants.append_built(partition, built):
                partition.traffic.add_batch(built.count, len(batch))
                moved = len(partition.replica_set.isr) < 2 and partition.maybe_advance_high_watermark()
            else:
                info, moved = partition.append_as_leader(
                    batch,
                    acks=-1,
                    origin=AppendOrigin.COORDINATOR,
                    now_ms=self._clock.wall_ms(),
                    validated=(HEADER.unpack_from(batch), (memoryview(batch),)) if is_valid else None,
                )
                partition.traffic.appended(info)
        except ApiError as error:
            request = AppendPartition(partition.topic, NULL_UUID, partition.partition, batch)
            return self._append_error(request, error)
        self._wake(partition, moved)
        end_offset = log.log_end_offset
        return AppendPartitionResult(_NO_ERROR, end_offset - built.count, end_offset - 1)

    def append_records(self, partition: Partition, pairs: list[tuple[bytes, bytes | None]]) -> bool:
        """Append (key, value) pairs like an uncompressed `append_built`, unless the extension declines."""
        if not self._grants.append_records(partition, pairs):
            return False
        self._wake(partition, len(partition.replica_set.isr) < 2 and partition.maybe_advance_high_watermark())
        return True

    @staticmethod
    def is_committed(partition: Partition, required_offset: int) -> bool:
        """Whether `respond_when_durable` with acks=all would succeed at once, so that it can be skipped."""
        return (
            partition.log.durability.held is None and partition.has_replicated(required_offset) is _NO_ERROR
        )

    def respond_when_durable(  # noqa: PLR0917 - the arguments of `append`
        self,
        acks: int,
        timeout_ms: int,
        appended: Sequence[Undecided],
        results: list[AppendPartitionResult],
        respond: Callable[[AppendOutcome], None],
        owner: Hashable | None = None,
    ) -> None:
        """Respond once the batches are synced and replicated, as far as `flush.messages` and acks require.

        Only this and `is_committed` decide whether an append waits.
        """
        waiting, is_held = [], False
        for entry in appended if acks or owner is not None else ():
            result, partition, required_offset = entry
            held = partition.log.durability.held
            if held is not None and held.message_offset < required_offset:
                is_held = True
                waiting.append(entry)
            elif acks == -1:
                decided = partition.has_replicated(required_offset)
                if decided is None:
                    waiting.append(entry)
                else:
                    result.error_code = decided
        if is_held and not acks:
            self.unanswered.add(owner, waiting, partial(self._complete, waiting[0][0], results, respond))
        elif is_held:
            self.respond_when_synced(acks, timeout_ms, waiting, results, respond, owner)
        elif waiting:
            self._respond_when_replicated(timeout_ms, waiting, results, respond, owner)
        else:
            respond(AppendOutcome(results, _APPENDED))

    @staticmethod
    def _complete(
        result: AppendPartitionResult,
        results: list[AppendPartitionResult],
        respond: Callable[[AppendOutcome], None],
        code: ErrorCode,
    ) -> None:
        """Complete a request with acks=0. One of its results stands for all syncs that it has waited for."""
        result.error_code = code
        respond(AppendOutcome(results, AppendReason.SYNCED))

    def respond_when_synced(  # noqa: PLR0917 - the arguments of `append`
        self,
        acks: int,
        timeout_ms: int,
        waiting: list[Undecided],
        results: list[AppendPartitionResult],
        respond: Callable[[AppendOutcome], None],
        owner: Hashable | None,
    ) -> None:
        """Respond once the `waiting` partitions are synced and, with acks=all, replicated."""
        epochs = [entry[1].leader_epoch for entry in waiting] if acks == -1 else ()

        def synced(parked_us: int) -> None:
            unreplicated = []
            for entry, append_epoch in zip(waiting, epochs, strict=False):
                result, partition, required_offset = entry
                if result.error_code:
                    continue
                if not partition.has_led_since(append_epoch):
                    result.error_code = ErrorCode.NOT_LEADER_OR_FOLLOWER  # R6
                elif (decided := partition.has_replicated(required_offset)) is None:
                    unreplicated.append(entry)
                else:
                    result.error_code = decided
            if unreplicated:
                self._respond_when_replicated(timeout_ms, unreplicated, results, respond, owner, parked_us)
            else:
                respond(AppendOutcome(results, AppendReason.SYNCED, parked_us, self._clock.monotonic_us()))

        self._await_sync(waiting, synced, owner)

    def _await_sync(
        self, waiting: list[Undecided], synced: Callable[[int], None], owner: Hashable | None
    ) -> None:
        partitions, logs = [], []
        for _, partition, _ in waiting:
            partitions.append(partition)
            logs.append(partition.log)
        is_blocked = getattr(owner, "requests_in_flight", 0) == IDEMPOTENT_REQUESTS_MAX
        self.note_writer(logs, owner, is_blocked)
        self._produces.watch(DelayedSync(waiting, synced, self._clock), partitions, owner)

    def _respond_when_replicated(  # noqa: PLR0917 - the arguments of `append`
        self,
        timeout_ms: int,
        waiting: list[Undecided],
        results: list[AppendPartitionResult],
        respond: Callable[[AppendOutcome], None],
        owner: Hashable | None,
        parked_us: int = -1,
    ) -> None:
        clock = self._clock
        operation = DelayedProduce(
            clock.monotonic_ms() + timeout_ms,
            waiting,
            results,
            respond,
            now_us=clock.monotonic_us,
            parked_us=parked_us,
        )
        self._produces.try_complete_else_watch(operation, [entry[1] for entry in waiting], owner)

    def _no_such_partition(self, request: AppendPartition, partition: Partition | None) -> ApiError:
        if partition is None:
            if not request.topic and request.topic_id != NULL_UUID:
                return ApiError(ErrorCode.UNKNOWN_TOPIC_ID)
            return ApiError(self._partitions.missing_error(request.topic, request.partition))
        if request.topic_id not in (partition.topic_id, NULL_UUID):
            return ApiError(ErrorCode.UNKNOWN_TOPIC_ID)
        return ApiError(
            ErrorCode.INVALID_TOPIC_EXCEPTION, f"Clients cannot produce to the internal topic {request.topic}"
        )

    def _append_error(self, request: AppendPartition, error: ApiError) -> AppendPartitionResult:
        error.__traceback__ = None  # a cycle through `request.validated` would keep the frame in memory
        result = AppendPartitionResult(error.code, error_message=error.message)
        partition = self._partitions.by_name.get((request.topic, request.partition))
        if partition is not None and error.code not in ERRORS_WITHOUT_LOG_START:
            # From this, a producer with a rejected sequence can see whether retention removed its state.
            result.log_start_offset = partition.log.log_start_offset
            partition.traffic.failed_produces += 1
        if partition is not None:
            partition.traffic.produces += 1
        if (
            error.code is ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
            and partition is not None
            and partition.replica_set.followers
            and self.may_be_fenced()
        ):
            result.error_code = ErrorCode.NOT_LEADER_OR_FOLLOWER  # librdkafka would stop for good (R25)
        if error.code is ErrorCode.INVALID_TIMESTAMP and request.records is not None:
            self._throttle.warning(
                _log,
                "%s-%d refused a batch with INVALID_TIMESTAMP: the producer dated it %s, and the broker's "
                "clock shows %s. Check both clocks, and the topic's message.timestamp.* settings",
                request.topic,
                request.partition,
                utc_text(parse_header(request.records, 0).max_timestamp),
                utc_text(self._clock.wall_ms()),
            )
        if isinstance(error, RecordsRejectedError):
            result.record_errors = error.record_errors
        if error.code is ErrorCode.NOT_LEADER_OR_FOLLOWER:
            result.leader_id, result.leader_epoch = self._partitions.leader_of(
                request.topic, request.partition
            )
        return result
