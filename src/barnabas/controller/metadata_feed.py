"""Serves the metadata log and its snapshots to brokers, which follow it as observers (KIP-595, KIP-630)."""

from __future__ import annotations

from collections.abc import Callable, Hashable
from typing import TYPE_CHECKING, Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.timeline import Timeline
from barnabas.metadata.batches import BATCH_BYTES_MAX
from barnabas.metadata.snapshots import SnapshotId
from barnabas.protocol import messages
from barnabas.timing.timer_wheel import Timer, TimerWheel

if TYPE_CHECKING:
    from barnabas.controller.controller import Controller

_OBSERVER_TIMEOUT_MS: Final = 300_000
_OBSERVERS_MAX = 1000


class MetadataFeed:
    """Serves observers' fetches, and parks those that are caught up."""

    def __init__(self, controller: Controller, clock: Timeline, wheel: TimerWheel) -> None:
        self._log = controller.log
        self._clock = clock
        self._wheel = wheel
        self._parked: dict[Hashable, tuple[Timer, Callable[[], None]]] = {}
        self._observers: dict[int, messages.DescribeQuorumResponseReplicaState] = {}
        controller.subscribe(lambda _delta, _image: self._committed())

    def _committed(self) -> None:
        if self._parked:  # woken by a timer, so that no response is sent from within a commit
            self.park(self, 0, self.wake_all)

    def park(self, owner: Hashable, wait_ms: int, wake: Callable[[], None]) -> None:
        """Call `wake` once, after the next commit or after `wait_ms`."""

        def expire() -> None:
            self.cancel(owner)
            wake()

        self.cancel(owner)
        timer = self._wheel.add(self._clock.monotonic_ms() + wait_ms, expire)
        self._parked[owner] = timer, wake

    def cancel(self, owner: Hashable) -> None:
        if owner in self._parked:
            self._parked.pop(owner)[0].cancel()

    def wake_all(self) -> None:
        parked, self._parked = self._parked, {}
        for timer, wake in parked.values():
            timer.cancel()
            wake()

    def _check_epoch(self, epoch: int) -> None:
        if epoch != self._log.epoch:
            is_old = epoch < self._log.epoch
            raise ApiError(ErrorCode.FENCED_LEADER_EPOCH if is_old else ErrorCode.UNKNOWN_LEADER_EPOCH)

    def read(
        self, replica_id: int, wanted: messages.FetchRequestFetchPartition
    ) -> messages.FetchResponsePartitionData:
        """Serve a metadata fetch: return records, a snapshot id to load first, a divergence or an error."""
        log, offset, epoch = self._log, wanted.fetch_offset, wanted.last_fetched_epoch
        result = messages.FetchResponsePartitionData(
            high_watermark=-1, log_start_offset=log.log_start_offset, records=b""
        )
        result.current_leader = messages.FetchResponseLeaderIdAndEpoch(
            leader_id=log.node_id, leader_epoch=log.epoch
        )
        try:
            if offset < 0 or not 0 <= epoch <= wanted.current_leader_epoch:
                raise ApiError(ErrorCode.INVALID_REQUEST)
            self._check_epoch(wanted.current_leader_epoch)
        except ApiError as error:
            result.error_code = error.code
            return result
        result.high_watermark = log.high_watermark
        snapshot = log.latest_snapshot
        known_epoch, end_offset = log.epoch_end(epoch)
        if snapshot is not None and offset < max(log.log_start_offset, 1):
            result.snapshot_id = messages.FetchResponseSnapshotId(
                end_offset=snapshot.end_offset, epoch=snapshot.epoch
            )
        elif offset and (known_epoch != epoch or end_offset < offset):
            result.diverging_epoch = messages.FetchResponseEpochEndOffset(
                epoch=known_epoch, end_offset=end_offset
            )
        else:
            result.records = log.read(offset, BATCH_BYTES_MAX)
            if replica_id >= 0:
                self._observe(replica_id, wanted)
        return result

    def read_snapshot(
        self, wanted: messages.FetchSnapshotRequestPartitionSnapshot, max_bytes: int
    ) -> tuple[int, bytes]:
        """Return a snapshot's total size and the requested byte range, or raise ApiError."""
        self._check_epoch(wanted.current_leader_epoch)
        snapshot_id = SnapshotId(wanted.snapshot_id.end_offset, wanted.snapshot_id.epoch)
        return self._log.read_snapshot(snapshot_id, wanted.position, min(max(max_bytes, 1), BATCH_BYTES_MAX))

    def _observe(self, replica_id: int, wanted: messages.FetchRequestFetchPartition) -> None:
        new = messages.DescribeQuorumResponseReplicaState(replica_id=replica_id)
        state = self._observers[replica_id] = self._observers.pop(replica_id, new)
        if len(self._observers) > _OBSERVERS_MAX:
            del self._observers[next(iter(self._observers))]  # the one whose last fetch is oldest
        state.replica_directory_id = bytes(wanted.replica_directory_id)
        state.log_end_offset = wanted.fetch_offset
        state.last_fetch_timestamp = self._clock.wall_ms()
        if wanted.fetch_offset == self._log.end_offset:
            state.last_caught_up_timestamp = state.last_fetch_timestamp

    def observers(self) -> list[messages.DescribeQuorumResponseReplicaState]:
        """Return the replica states of the brokers that have fetched in the last five minutes."""
        since_ms = self._clock.since_ms
        return [
            state
            for state in self._observers.values()
            if since_ms(state.last_fetch_timestamp) < _OBSERVER_TIMEOUT_MS
        ]
