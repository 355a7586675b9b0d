"""The share coordinator's state machine for one partition of `__share_group_state`.

A share partition is stored as a snapshot followed by updates. The topic is not compacted: its log start is
advanced to the oldest snapshot still needed, and old snapshots are rewritten periodically to allow that.
Both also happen once the log has outgrown the state, so that a load does not replay minutes of traffic.
While a snapshot would exceed the topic's `max.message.bytes`, only updates are written, split if necessary.

Each operation takes the partition entry of its request (keys 83-87) and returns that of its response.
"""

# Error messages worded as Apache Kafka's are compared with its recorded responses in tests/golden.

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import islice
from typing import Any, Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.runtime.outcome import CoordinatorRecord, Outcome, Timers
from barnabas.coordinator.share.state_batches import StateBatch, as_entries, merge
from barnabas.fetch.share.in_flight import ARCHIVING
from barnabas.metadata.image import MetadataImage
from barnabas.protocol import messages

ShareKey = tuple[str, bytes, int]
"""Group id, topic id, partition."""

UNKNOWN_PARTITION: Final = "This server does not host this topic-partition."
_RECORDS_PER_STEP: Final = 200
_STEP_MS: Final = 10
_REMIND_MS: Final = 3000
_HISTORY_RECORDS_MIN: Final = 2000
"""Replaying this many takes tens of milliseconds, which is not worth a sync."""
_HISTORY_RECORDS_PER_STATE: Final = 4
"""So early snapshots add at most a quarter to the records written."""
_SHORTEN_DELAY_MS: Final = 1000
_STATE_BATCH_BYTES: Final = 20
_OVERHEAD_BYTES: Final = 200
"""More than a batch with one record takes, besides the group id and the state batches."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StateConfig:
    """The `share.coordinator.*` settings of a shard."""

    updates_per_snapshot: int
    cold_snapshot_interval_ms: int
    prune_interval_ms: int


@dataclass(slots=True, kw_only=True)
class ShareState:
    """What is stored for one share partition.

    Attributes:
        fence_epoch: the highest leader epoch seen, which survives an offset reset.
        log_offset, written_ms: of the latest snapshot.
        updates: the number of update records since then.
    """

    start_offset: int = -1
    complete_count: int = -1
    batches: list[StateBatch] = field(default_factory=list)
    snapshot_epoch: int = -1
    state_epoch: int = 0
    leader_epoch: int = 0
    fence_epoch: int = 0
    created_ms: int = 0
    written_ms: int = 0
    log_offset: int = 0
    updates: int = 0


class StateShard:
    """The share partition states of one `__share_group_state` partition.

    Args:
        prune: trims the log's start, once the later records are synced.
        remind: asks a share partition's leader to write its dead letters. Without members, a new leader
            would not know of them.
        bytes_max: returns the topic's `max.message.bytes`.
    """

    def __init__(
        self,
        config: StateConfig,
        image: MetadataImage,
        timers: Timers,
        prune: Callable[[int], None],
        remind: Callable[[ShareKey], None] = lambda _: None,
        *,
        bytes_max: Callable[[], int] = lambda: 2**31,
    ) -> None:
        self._bytes_max = bytes_max
        self._remind = remind
        self._archiving: dict[ShareKey, None] = {}
        self._is_loaded = False
        self._config = config
        self._image = image
        self._timers = timers
        self._prune = prune
        self.states: dict[ShareKey, ShareState] = {}
        self._next_offset = 0
        self._history_records = 0  # replayed since the log was last shortened

    def initialize(self, key: ShareKey, request: Any, now_ms: int) -> Outcome[Any]:
        """Create or reset a share partition's state. Start offset -1 lets the partition leader choose."""
        _check_not_negative(partition_id=key[2], state_epoch=request.state_epoch)
        before = self.states.get(key) or ShareState()
        _check_state_epoch(before, request.state_epoch)
        self._check_exists(key)
        state = ShareState(
            start_offset=request.start_offset,
            complete_count=-1 if request.start_offset == -1 else 0,
            snapshot_epoch=before.snapshot_epoch,
            state_epoch=request.state_epoch,
            created_ms=now_ms,
        )
        response = messages.InitializeShareGroupStateResponsePartitionResult(partition=key[2])
        return Outcome(records=[_snapshot(key, state, now_ms)], response=response)

    def read(self, key: ShareKey, request: Any, now_ms: int) -> Outcome[Any]:
        """Return a share partition's stored state to its leader, and fence leaders with earlier epochs."""
        state = self._for_leader("Read", key, request.leader_epoch)
        response = messages.ReadShareGroupStateResponsePartitionResult(
            partition=key[2],
            state_epoch=state.state_epoch,
            start_offset=state.start_offset,
            state_batches=as_entries(state.batches, messages.ReadShareGroupStateResponseStateBatch),
        )
        if request.leader_epoch == state.leader_epoch:
            return Outcome(response=response)
        state = replace(state, leader_epoch=request.leader_epoch)
        fits = len(state.batches) <= self._batches_max(key)
        record = (
            _snapshot(key, state, now_ms)
            if fits
            else _update(key, state, state.start_offset, state.complete_count, [])
        )
        return Outcome(records=[record], response=response, is_required=True)

    def write(self, key: ShareKey, request: Any, now_ms: int) -> Outcome[Any]:
        """Store a share partition's delivery states. The start offset never decreases."""
        _check_not_negative(state_epoch=request.state_epoch)
        state = self._for_leader("Write", key, request.leader_epoch)
        _check_state_epoch(state, request.state_epoch)
        start, complete = max(
            (state.start_offset, state.complete_count),
            (request.start_offset, request.delivery_complete_count),
        )
        response = messages.WriteShareGroupStateResponsePartitionResult(partition=key[2])
        most, changes = self._batches_max(key), request.state_batches
        if state.updates >= self._config.updates_per_snapshot:
            batches = merge(list(state.batches), changes, start)
            if len(batches) <= most:
                state = replace(state, start_offset=start, complete_count=complete, batches=batches)
                return Outcome(records=[_snapshot(key, state, now_ms)], response=response, is_required=True)
        # Only the last record moves the start offset, so that a crash between two of them loses nothing.
        last = max(len(changes) - 1, 0) // most * most
        records = [
            _update(key, state, state.start_offset, state.complete_count, changes[first : first + most])
            for first in range(0, last, most)
        ]
        records.append(_update(key, state, start, complete, changes[last:]))
        return Outcome(records=records, response=response, is_atomic=not last, is_required=True)

    def _batches_max(self, key: ShareKey) -> int:
        """Return how many state batches fit in one record."""
        return max(1, (self._bytes_max() - _OVERHEAD_BYTES - len(key[0].encode())) // _STATE_BATCH_BYTES)

    def delete(self, key: ShareKey, _request: Any, _now_ms: int) -> Outcome[Any]:
        self._check_exists(key)
        response = messages.DeleteShareGroupStateResponsePartitionResult(partition=key[2])
        return Outcome(records=[_tombstone(key)] if key in self.states else [], response=response)

    def summary(self, key: ShareKey, _request: Any, _now_ms: int) -> Outcome[Any]:
        """Return a share partition's epochs, start offset and count of completed deliveries, for its lag."""
        self._check_exists(key)
        state = self.states.get(key) or ShareState()
        return Outcome(
            response=messages.ReadShareGroupStateSummaryResponsePartitionResult(
                partition=key[2],
                state_epoch=state.state_epoch,
                leader_epoch=state.leader_epoch,
                start_offset=state.start_offset,
                delivery_complete_count=state.complete_count,
            )
        )

    def _for_leader(self, operation: str, key: ShareKey, leader_epoch: int) -> ShareState:
        state = self.states.get(key)
        if state is not None and leader_epoch >= state.fence_epoch and key[1] in self._image.topics_by_id:
            return state
        _check_not_negative(partition_id=key[2], leader_epoch=leader_epoch)
        if state is None or key[1] not in self._image.topics_by_id:
            raise ApiError(
                ErrorCode.INVALID_REQUEST,
                f"{operation} operation on uninitialized share partition not allowed.",
            )
        raise ApiError(
            ErrorCode.FENCED_LEADER_EPOCH,
            "The leader epoch in the request is older than the epoch on the broker.",
        )

    def _check_exists(self, key: ShareKey) -> None:
        _check_not_negative(partition_id=key[2])
        topic = self._image.topics_by_id.get(key[1])
        if topic is None or key[2] not in topic.partitions:
            raise ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, UNKNOWN_PARTITION)

    # Called by the runtime

    def replay(self, record: CoordinatorRecord, offset: int, producer_id: int) -> None:  # noqa: ARG002
        """Apply a share partition's snapshot, update or tombstone record."""
        fields: Any = record.key
        value: Any = record.value
        key = fields.group_id, bytes(fields.topic_id), fields.partition
        self._next_offset = offset + 1
        self._history_records += 1
        if self._is_loaded and self._history_records % _HISTORY_RECORDS_MIN == 0:
            self._shorten_soon()
        if value is None:
            self.states.pop(key, None)
            return
        state = self.states.get(key) or self.states.setdefault(key, ShareState(log_offset=offset))
        if isinstance(value, messages.ShareSnapshotValue):
            state.start_offset, state.batches, state.updates, state.log_offset = -1, [], 0, offset
            state.snapshot_epoch, state.state_epoch = value.snapshot_epoch, value.state_epoch
            state.created_ms, state.written_ms = value.create_timestamp, value.write_timestamp
        else:
            state.updates += 1
        if value.start_offset != -1:
            state.start_offset = value.start_offset
        if value.leader_epoch != -1:
            state.leader_epoch = value.leader_epoch
        state.fence_epoch = max(state.fence_epoch, value.leader_epoch)
        state.complete_count = value.delivery_complete_count
        merge(state.batches, value.state_batches, state.start_offset)
        if ARCHIVING in [batch.delivery_state for batch in value.state_batches]:
            if self._is_loaded and not self._archiving:
                self._timers.schedule("remind", _REMIND_MS, self._remind_leaders)
            self._archiving[key] = None

    def replay_transaction_end(self, producer_id: int, *, committed: bool) -> None:
        """Do nothing: `__share_group_state` has no transactions."""

    def loaded(self, now_ms: int) -> None:  # noqa: ARG002
        """Drop the state of deleted topics, and schedule periodic snapshots and log pruning."""
        self.topics_deleted()
        self._is_loaded = True
        if self._history_records >= _HISTORY_RECORDS_MIN:
            self._shorten_soon()
        if self._archiving:
            self._timers.schedule("remind", _STEP_MS, self._remind_leaders)
        self._timers.schedule("snapshot", self._config.cold_snapshot_interval_ms, self._snapshot_cold)
        self._timers.schedule("prune", self._config.prune_interval_ms, self._prune_log)

    def unloaded(self) -> None:
        """Do nothing: there are no pending requests to fail."""

    # Periodic tasks

    def topics_deleted(self) -> None:
        """Schedule tombstones for the share state of topics that no longer exist."""

        def drop(_now_ms: int) -> Outcome[None]:
            gone = (key for key in self.states if key[1] not in self._image.topics_by_id)
            records = list(map(_tombstone, islice(gone, _RECORDS_PER_STEP)))
            if len(records) == _RECORDS_PER_STEP:
                self.topics_deleted()
            return Outcome(records=records, is_atomic=False)

        self._timers.schedule("drop", _STEP_MS, drop)

    def _remind_leaders(self, _now_ms: int) -> Outcome[None]:
        waiting = []
        for key in list(islice(self._archiving, _RECORDS_PER_STEP)):
            del self._archiving[key]
            if key in self.states and any(batch[2][1] == ARCHIVING for batch in self.states[key].batches):
                self._archiving[key] = None
                waiting.append(key)
        if self._archiving:
            self._timers.schedule("remind", _REMIND_MS if waiting else _STEP_MS, self._remind_leaders)
        for key in waiting:
            self._remind(key)
        return Outcome()

    def _oldest_needed(self) -> int:
        return min((state.log_offset for state in self.states.values()), default=self._next_offset)

    def _snapshot_cold(self, now_ms: int) -> Outcome[None]:
        interval_ms = self._config.cold_snapshot_interval_ms
        records = []
        if self._next_offset - self._oldest_needed() > len(self.states):
            cold = (
                (key, state)
                for key, state in self.states.items()
                if abs(now_ms - state.written_ms) >= interval_ms
                and len(state.batches) <= self._batches_max(key)
            )
            records = [_snapshot(key, state, now_ms) for key, state in islice(cold, _RECORDS_PER_STEP)]
        self._timers.schedule(
            "snapshot", _STEP_MS if len(records) == _RECORDS_PER_STEP else interval_ms, self._snapshot_cold
        )
        return Outcome(records=records, is_atomic=False, is_required=True)

    def _prune_log(self, _now_ms: int) -> Outcome[None]:
        self._timers.schedule("prune", self._config.prune_interval_ms, self._prune_log)
        return self._prune_when_committed()

    def _prune_when_committed(self) -> Outcome[None]:
        offset = self._oldest_needed()
        return Outcome(appended=lambda error: None if error else self._prune(offset))

    def _shorten_soon(self) -> None:
        if not self._timers.is_scheduled("measure"):
            self._timers.schedule("measure", _SHORTEN_DELAY_MS, self._shorten_if_outgrown)

    def _shorten_if_outgrown(self, _now_ms: int) -> Outcome[None]:
        allowed = sum([_HISTORY_RECORDS_PER_STATE + len(state.batches) for state in self.states.values()])
        if self._history_records >= max(allowed, _HISTORY_RECORDS_MIN):
            self._history_records = -len(self.states)  # the new snapshots are not history
            self._timers.schedule("shorten", _STEP_MS, partial(self._shorten, self._next_offset))
        return Outcome()

    def _shorten(self, start_offset: int, now_ms: int) -> Outcome[None]:
        """Rewrite some snapshots from before `start_offset`, or prune the log if none is left."""
        older = (
            (key, state)
            for key, state in self.states.items()
            if state.log_offset < start_offset and len(state.batches) <= self._batches_max(key)
        )
        records = [_snapshot(key, state, now_ms) for key, state in islice(older, _RECORDS_PER_STEP)]
        if not records:
            return self._prune_when_committed()

        def appended(error: ApiError | None) -> None:
            if error is None:  # otherwise the runtime retries this step
                self._timers.schedule("shorten", _STEP_MS, partial(self._shorten, start_offset))

        return Outcome(records=records, appended=appended, is_atomic=False, is_required=True)


def _check_not_negative(**values: int) -> None:
    for name, value in values.items():
        if value < 0:
            raise ApiError(
                ErrorCode.INVALID_REQUEST, f"The {name.replace('_', ' ')} cannot be a negative number."
            )


def _check_state_epoch(state: ShareState, epoch: int) -> None:
    if epoch < state.state_epoch:
        raise ApiError(
            ErrorCode.FENCED_STATE_EPOCH,
            "The coordinator rejected the request because the state epoch did not match.",
        )


def _tombstone(key: ShareKey) -> CoordinatorRecord:
    return CoordinatorRecord(
        messages.ShareSnapshotKey(group_id=key[0], topic_id=key[1], partition=key[2]), None
    )


def _update(key: ShareKey, state: ShareState, start: int, complete: int, changes: Any) -> CoordinatorRecord:
    value = messages.ShareUpdateValue(
        snapshot_epoch=state.snapshot_epoch,
        leader_epoch=state.leader_epoch,
        start_offset=start,
        delivery_complete_count=complete,
        state_batches=changes,  # the request declares the same fields
    )
    return CoordinatorRecord(
        messages.ShareUpdateKey(group_id=key[0], topic_id=key[1], partition=key[2]), value
    )


def _snapshot(key: ShareKey, state: ShareState, now_ms: int) -> CoordinatorRecord:
    value = messages.ShareSnapshotValue(
        snapshot_epoch=(state.snapshot_epoch + 1) % 2**31,
        state_epoch=state.state_epoch,
        leader_epoch=state.leader_epoch,
        start_offset=state.start_offset,
        delivery_complete_count=state.complete_count,
        create_timestamp=state.created_ms,
        write_timestamp=now_ms,
        state_batches=as_entries(state.batches, messages.ShareSnapshotValueStateBatch),
    )
    return CoordinatorRecord(_tombstone(key).key, value)
