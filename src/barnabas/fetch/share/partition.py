"""One group's view of one partition: loads its state, expires locks and stores transitions.

One write to the share coordinator is in flight at a time. Transitions made meanwhile share the next one.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from barnabas.base.clock import Clock
from barnabas.base.errors import ApiError, ErrorCode
from barnabas.config.share_group import ShareGroupConfig
from barnabas.fetch.share.in_flight import AVAILABLE, Acknowledgement, InFlight, Range
from barnabas.protocol import messages
from barnabas.protocol.api_keys import ApiKey
from barnabas.protocol.structures import Message
from barnabas.replica.offset_requests import ListOffsetsParams, ListOffsetsPartition, ListOffsetsResult
from barnabas.replica.partition import Partition
from barnabas.replica.replica_manager import ReplicaManager
from barnabas.timing.timer_wheel import Timer, TimerWheel

Done = Callable[[ApiError | None], None]
Send = Callable[[int, Message, Callable[[Any], None]], None]
"""Sends a request to a broker and passes on the response, or None."""

_RETRY_MS: Final = 1000
_CLIENT_ERRORS: Final = {
    ErrorCode.NOT_COORDINATOR: ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.COORDINATOR_NOT_AVAILABLE: ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS: ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode.FENCED_LEADER_EPOCH: ErrorCode.NOT_LEADER_OR_FOLLOWER,
    ErrorCode.FENCED_STATE_EPOCH: ErrorCode.NOT_LEADER_OR_FOLLOWER,
}
_OUTDATED: Final = (ErrorCode.FENCED_LEADER_EPOCH, ErrorCode.FENCED_STATE_EPOCH, ErrorCode.INVALID_REQUEST)


@dataclass(frozen=True, slots=True, kw_only=True)
class ShareContext:
    """The dependencies that all share partitions use.

    Attributes:
        persist: `Persister.call` of the share coordinator.
        records: how many records entered each state, and how many locks expired.
        write_dead_letters: `DeadLetterQueues.wake`.
    """

    replicas: ReplicaManager
    clock: Clock
    wheel: TimerWheel
    config_of: Callable[[str], ShareGroupConfig]
    persist: Callable[..., None]
    records: Counter[str] = field(default_factory=Counter)
    write_dead_letters: Callable[[SharePartition], None] = lambda _: None


class SharePartition:
    """One share group's state of one partition, valid for one leader epoch.

    It is also the purgatory key of the fetches that wait for it.

    Attributes:
        state: None until loaded.
        error: why it cannot be used any more; the next request makes a new one.
        queue_error: why the last write to the dead letter queue failed.
        reset_to_latest: the offset at which it began, if share.auto.offset.reset chose the end.
        when_drained: set once it delivers nothing more and only finishes its dead letters.
    """

    def __init__(self, context: ShareContext, group_id: str, partition: Partition) -> None:
        self.context = context
        self.group_id = group_id
        self.partition = partition
        self.key = partition.topic_id, partition.partition
        self.state: InFlight | None = None
        self.error = ErrorCode.NONE
        self._leader_epoch = partition.leader_epoch
        self._state_epoch = 0
        self._timer: Timer | None = None
        self._queued: list[tuple[list[Range], Done]] = []
        self.is_writing = False
        self.reset_to_latest: int | None = None
        self.queue_error: str | None = None
        self.when_drained: Callable[[], None] | None = None
        self._persist(ApiKey.READ_SHARE_GROUP_STATE, self._loaded)

    def check(self) -> ErrorCode:
        """Close this share partition if leadership has changed; return its error code, NONE if usable."""
        if not self.error and (error := self.partition.access_error(self._leader_epoch, True)):
            self.close(_CLIENT_ERRORS.get(error, error))
        return self.error

    def close(self, error: ErrorCode = ErrorCode.NOT_LEADER_OR_FOLLOWER) -> None:
        """Fail this share partition with `error`: stop expiring locks, and wake the fetches that wait."""
        self.error = error
        if self._timer is not None:
            self._timer.cancel()
        self.wake()
        self._write_dead_letters()

    def drain(self, done: Callable[[], None]) -> None:
        """Call `done` once no record waits for the dead letter queue, or this share partition has failed."""
        self.when_drained = done
        self._write_dead_letters()

    def _write_dead_letters(self) -> None:
        if not self.error and self.state is not None and self.state.dead_letters:
            self.context.write_dead_letters(self)
        elif self.when_drained is not None and (self.error or (self.state and not self.is_writing)):
            done, self.when_drained = self.when_drained, None
            done()

    def wake(self) -> None:
        self.context.replicas.fetch_purgatory.check_later(self)

    def _persist(self, api: ApiKey, done: Callable[[Any], None], **fields: Any) -> None:
        self.context.persist(api, (self.group_id, *self.key), done, leader_epoch=self._leader_epoch, **fields)

    # Loading

    def _loaded(self, stored: messages.ReadShareGroupStateResponsePartitionResult) -> None:
        self._state_epoch = stored.state_epoch
        if stored.error_code:
            self._fail_load(_client_error(stored).code)
        elif stored.start_offset >= 0:
            rows = [
                (b.first_offset, b.last_offset, b.delivery_state, b.delivery_count)
                for b in stored.state_batches
            ]
            limit = self.context.config_of(self.group_id).delivery_count_limit
            self._begin(InFlight(stored.start_offset, rows, limit))
        else:
            self._reset()

    def _reset(self) -> None:
        context, partition = self.context, self.partition
        config = context.config_of(self.group_id)

        def start_at(offset: int) -> None:
            # Stored first: looking it up again after a restart would skip what was produced in between.
            state = InFlight(offset)
            self._store(state, [], lambda error: self._fail_load(error.code) if error else self._begin(state))

        def found(results: list[ListOffsetsResult]) -> None:
            if results[0].offset < 0:
                self._fail_load(results[0].error_code or ErrorCode.OFFSET_NOT_AVAILABLE)
            else:
                start_at(results[0].offset)

        if config.auto_offset_reset == "earliest":
            self._begin(InFlight(partition.log.log_start_offset))
        elif config.auto_offset_reset == "latest":
            self.reset_to_latest = partition.high_watermark
            start_at(partition.high_watermark)
        else:
            since = config.reset_timestamp(context.clock.wall_ms())
            request = ListOffsetsPartition(
                topic=partition.topic, partition=partition.partition, timestamp=since
            )
            context.replicas.list_offsets(ListOffsetsParams(version=10), [request], found)

    def _begin(self, state: InFlight) -> None:
        self.state = state
        self.wake()
        self._write_dead_letters()

    def _fail_load(self, error: ErrorCode) -> None:
        # Clients retry this error, but treat a coordinator error on a partition as fatal.
        is_transient = error is ErrorCode.COORDINATOR_NOT_AVAILABLE
        self.close(ErrorCode.NOT_LEADER_OR_FOLLOWER if is_transient else error)

    # Transitions

    def acknowledge(self, member: str, acks: Sequence[Acknowledgement], done: Done) -> None:
        """Apply acknowledgements and call `done` when they are stored, or raise ApiError."""
        if self.state is None:
            raise ApiError(ErrorCode.INVALID_RECORD_STATE, "No records have been acquired.")
        config, now_ms = self.context.config_of(self.group_id), self.context.clock.monotonic_ms()
        ranges = self.state.acknowledge(member, acks, config, now_ms)
        self.expire_at(now_ms + config.record_lock_duration_ms)
        if ranges:
            self._store(self.state, ranges, done)
        else:
            done(None)

    def release(self, select: Callable[[Range], bool], done: Done) -> int:
        """Release the record locks that `select` picks, and return the number of records.

        `done` is called once this and all earlier changes are stored.
        """
        state = self.state
        ranges = [] if state is None or self.check() else list(filter(select, state.locked()))
        if state is not None and (ranges or self.is_writing):
            self._store(state, state.unlock(ranges, AVAILABLE, self.context.config_of(self.group_id)), done)
        else:
            done(None)
        return sum(one.last - one.first + 1 for one in ranges)

    def archive(self, offsets: Sequence[int]) -> None:
        """Archive records that no longer wait for the dead letter queue."""
        assert self.state is not None
        if not self.error:
            self._store(self.state, self.state.dequeue(offsets), lambda _: None)

    def expire_at(self, deadline_ms: int) -> None:
        """Schedule a check for expired record locks, no later than `deadline_ms`."""
        if self._timer is not None:
            if self._timer.deadline_ms <= deadline_ms:
                return
            self._timer.cancel()
        self._timer = self.context.wheel.add(deadline_ms, self._expire)

    def _expire(self) -> None:
        assert self.state is not None
        self._timer = None
        now_ms = self.context.clock.monotonic_ms()
        self.context.records["expired"] += self.release(lambda one: one.deadline_ms <= now_ms, lambda _: None)
        if not self.error and (locked := self.state.locked()):
            self.expire_at(min(one.deadline_ms for one in locked))

    def _store(self, state: InFlight, ranges: list[Range], done: Done) -> None:
        self._queued.append((ranges, done))
        if not self.is_writing:
            self._write(state)

    def _write(self, state: InFlight) -> None:
        waiting, self._queued = self._queued, []
        changed = [one for some, _ in waiting for one in some]
        ranges = [one for one in changed if one.is_pending]

        def written(result: messages.WriteShareGroupStateResponsePartitionResult) -> None:
            self.is_writing = False
            error = _client_error(result) if result.error_code else None
            if error is None:
                state.commit(ranges)
                for one in changed:
                    self.context.records[one.state.name] += one.last - one.first + 1
                window = self.context.config_of(self.group_id).partition_max_record_locks
                if state.fetch_offset(window) != self.partition.log.log_end_offset:
                    self.wake()
            elif result.error_code in _OUTDATED:
                self.close()
            elif ranges:
                retry_ms = self.context.clock.monotonic_ms() + _RETRY_MS
                state.roll_back(ranges, retry_ms)
                self.expire_at(retry_ms)
            if self._queued:
                self._write(state)
            for _, done in waiting:
                done(error)
            self._write_dead_letters()

        self.is_writing = True
        start_offset, complete_count = state.progress(self.partition.log.log_start_offset)
        self._persist(
            ApiKey.WRITE_SHARE_GROUP_STATE,
            written,
            state_epoch=self._state_epoch,
            start_offset=start_offset,
            delivery_complete_count=min(complete_count, 2**31 - 1),
            state_batches=[
                messages.WriteShareGroupStateRequestStateBatch(
                    first_offset=one.first,
                    last_offset=one.last,
                    delivery_state=one.state,
                    delivery_count=one.delivery_count,
                )
                for one in changed
            ],
        )


def _client_error(result: Any) -> ApiError:
    return ApiError(
        _CLIENT_ERRORS.get(result.error_code, ErrorCode.UNKNOWN_SERVER_ERROR), result.error_message
    )
