"""A parked fetch, and the conditions for responding to a fetch (F15, F24-F27).

A parked fetch keeps its request and the position of each fetch offset, but no records. Offsets and positions
give the bytes available, so the check reads no records.
"""

from collections.abc import Callable, Hashable, Sequence
from enum import Enum
from typing import Final, Protocol

from barnabas.base.errors import ErrorCode
from barnabas.fetch.session_partitions import SessionPartitions
from barnabas.replica.fetch import NO_LEADER_EPOCH, FetchOutcome, FetchParams, FetchPartition, FetchReason
from barnabas.replica.partition import Partition
from barnabas.replica.partition_state import PartitionState
from barnabas.storage.offset_metadata import UNKNOWN_SEGMENT, LogOffsetMetadata
from barnabas.storage.remote_tier import REMOTE_SEGMENT
from barnabas.timing.purgatory import DelayedOperation, Purgatory

IsThrottled = Callable[[Partition, int], bool]
"""Whether replication of a partition to a follower is over its quota."""

_CASE_OF_STATE: Final = {
    PartitionState.OFFLINE: FetchReason.CASE_D_LOG_DIR_OFFLINE,
    PartitionState.REMOVED: FetchReason.CASE_B_REPLICA_GONE,
    PartitionState.DELETED: FetchReason.CASE_C_UNKNOWN_PARTITION,
}
_CASE_OF_ERROR: Final = {
    ErrorCode.NOT_LEADER_OR_FOLLOWER: FetchReason.CASE_A_NOT_LEADER,
    ErrorCode.FENCED_LEADER_EPOCH: FetchReason.CASE_E_EPOCH_FENCED,
    ErrorCode.UNKNOWN_LEADER_EPOCH: FetchReason.CASE_E_EPOCH_FENCED,
}


class FastFetch(Protocol):
    """The fast path's hooks for a fetch that it parked."""

    def available_bytes(
        self,
        params: FetchParams,
        requests: Sequence[FetchPartition],
        watched: tuple[Partition, ...],
        positions: tuple[LogOffsetMetadata, ...],
    ) -> int:
        """Return the bytes readable now (F26), or -1 if `reason_to_respond` must decide."""

    def complete(self, params: FetchParams, requests: Sequence[FetchPartition]) -> bool:
        """Read again and respond. Return False, with nothing changed, if the fast path declines."""


class DelayedFetch(DelayedOperation):
    """A fetch that waits in the purgatory for min_bytes, a partition change or its timeout.

    Args:
        watched: the partition of each entry of `requests`; also the purgatory keys.
        positions: the position of each fetch offset.
        serve: reads again and calls `respond`.
        is_throttled: None never throttles followers.
        fast: set if the fast path parked the fetch.
        owner: the connection.
    """

    __slots__ = (
        "_is_throttled",
        "_serve",
        "fast",
        "owner",
        "params",
        "parked_us",
        "positions",
        "requests",
        "respond",
        "watched",
    )

    def __init__(
        self,
        deadline_ms: int,
        *,
        params: FetchParams,
        requests: Sequence[FetchPartition],
        watched: tuple[Partition, ...],
        positions: tuple[LogOffsetMetadata, ...],
        respond: Callable[[FetchOutcome], None],
        parked_us: int,
        serve: Callable[[DelayedFetch, FetchReason], None],
        is_throttled: IsThrottled | None = None,
        fast: FastFetch | None = None,
        owner: Hashable | None = None,
    ) -> None:
        super().__init__(deadline_ms)
        self.fast = fast
        self.owner = owner
        self.params = params
        self.requests = requests
        self.watched = watched
        self.positions = positions
        self.respond = respond
        self.parked_us = parked_us
        self._serve = serve
        self._is_throttled = is_throttled

    def to_read(self) -> Sequence[FetchPartition]:
        return self.requests

    def try_complete(self) -> bool:
        if self.fast is not None:
            available = self.fast.available_bytes(self.params, self.requests, self.watched, self.positions)
            if available >= 0:
                return available >= self.params.min_bytes and self.complete(FetchReason.CASE_G_ENOUGH_BYTES)
        reason = reason_to_respond(
            self.params, self.requests, self.watched, self.positions, self._is_throttled
        )
        return reason is not None and self.complete(reason)

    def on_complete(self, reason: Enum | None) -> None:
        assert reason is None or isinstance(reason, FetchReason)
        self._serve(self, reason or FetchReason.TIMEOUT)
        self._release()

    def on_cancel(self) -> None:
        self._release()

    def _release(self) -> None:
        # The purgatory's queue may still hold this operation, which must not keep the connection (F31).
        del self.respond, self._serve
        self.fast = self.owner = None


class DelayedSessionFetch(DelayedFetch):
    """A parked fetch of a fetch session, which also wakes when a partition skipped as unchanged changes.

    That partition then joins the watched ones, at the position that the session remembers.
    """

    __slots__ = ("_fetch_purgatory", "_followed", "_marks_seen", "_session")

    def follow(self, session: SessionPartitions, purgatory: Purgatory) -> None:
        """Also watch the partitions that the session skips as unchanged.

        Call once, before parking with the session as a key.
        """
        self._session = session
        self._fetch_purgatory = purgatory
        self._marks_seen = session.marks
        self._followed = dict.fromkeys(self.requests)
        session.wake = purgatory.check_later

    def to_read(self) -> Sequence[FetchPartition]:
        return self._session.to_read()

    def try_complete(self) -> bool:
        if self._session.marks != self._marks_seen:
            self._watch_changed_partitions()
        return super().try_complete()

    def _watch_changed_partitions(self) -> None:
        self._marks_seen = self._session.marks
        changed = [
            (partition, partition.hosted)
            for partition in self._session
            if partition.hosted is not None and partition not in self._followed
        ]
        self._followed.update((partition, None) for partition, _ in changed)
        hosted = tuple([found for _, found in changed])
        self.requests = [*self.requests, *(partition for partition, _ in changed)]
        self.positions = (*self.positions, *(partition.position for partition, _ in changed))
        self.watched = (*self.watched, *hosted)
        self._fetch_purgatory.watch_also(self, hosted)


def reason_to_respond_now(
    params: FetchParams,
    asked: int,
    records_bytes: int,
    notable: FetchReason | None,
) -> FetchReason | None:
    """Return why to respond after the first read (F15), or None if the fetch must be parked.

    Args:
        asked: the number of partitions, including those that a session skips as unchanged.
        notable: an error, a diverging epoch or a preferred replica, from `FetchReader.read`.
    """
    if params.max_wait_ms <= 0:
        return FetchReason.NO_WAIT
    if not asked:
        return FetchReason.NOTHING_REQUESTED
    if records_bytes >= params.min_bytes:
        return FetchReason.ENOUGH_BYTES
    return notable


def reason_to_respond(
    params: FetchParams,
    requests: Sequence[FetchPartition],
    partitions: Sequence[Partition],
    positions: Sequence[LogOffsetMetadata],
    is_throttled: IsThrottled | None,
) -> FetchReason | None:
    """Return why a parked fetch should complete now (F27), or None while it must keep waiting."""
    available_bytes = 0
    isolation = params.isolation
    only_leader = params.fetch_only_leader
    for request, partition, position in zip(requests, partitions, positions, strict=True):
        if partition.state is not PartitionState.ONLINE:
            return _CASE_OF_STATE[partition.state]
        error = partition.access_error(request.current_leader_epoch, only_leader)
        if error is not ErrorCode.NONE:
            return _CASE_OF_ERROR[error]
        bound_offset, bound_segment, bound_position = partition.bound(isolation)
        offset, segment, start = position
        if offset > bound_offset:
            return FetchReason.CASE_F_OTHER_SEGMENT
        # After a roll, equal offsets can be in different segments; that is not case F. An unknown position
        # counts neither as an older segment nor as the same one.
        if (
            offset < bound_offset
            and segment != UNKNOWN_SEGMENT != bound_segment
            and not (
                is_throttled is not None
                and params.is_from_follower
                and is_throttled(partition, params.replica_id)
            )
        ):
            if segment < bound_segment:
                remote = partition.log.remote
                if segment == REMOTE_SEGMENT and remote is not None:
                    if remote.is_ready(offset):
                        return FetchReason.REMOTE_READ
                    continue
                return FetchReason.CASE_F_OTHER_SEGMENT
            if segment == bound_segment:
                available_bytes += min(bound_position - start, request.max_bytes)
        if request.last_fetched_epoch != NO_LEADER_EPOCH and (
            partition.diverging_epoch(request.last_fetched_epoch, request.fetch_offset) is not None
        ):
            return FetchReason.CASE_H_DIVERGING_EPOCH
    return FetchReason.CASE_G_ENOUGH_BYTES if available_bytes >= params.min_bytes else None
