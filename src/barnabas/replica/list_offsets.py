"""Serves ListOffsets and OffsetForLeaderEpoch for hosted partitions.

A timestamp search often reads old indexes and batches, so it must not block the event loop on the disk. It is
deferred while a worker thread loads the pages, and each retry reads further ahead. The other partitions of
the request keep the results that they already have.
"""

from __future__ import annotations

import logging
from collections import Counter, deque
from collections.abc import Callable, Hashable, Sequence
from dataclasses import dataclass

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.limits import TIME_SEARCH_TRIES_MAX
from barnabas.replica.disk_waits import DiskWaits
from barnabas.replica.fetch import CONSUMER_REPLICA_ID, DEBUGGING_REPLICA_ID
from barnabas.replica.hosted_partitions import HostedPartitions
from barnabas.replica.offset_requests import (
    EpochEndOffset,
    LeaderEpochPartition,
    ListOffsetsParams,
    ListOffsetsPartition,
    ListOffsetsResult,
)
from barnabas.replica.partition import Partition
from barnabas.storage.indexes.cold_indexes import RANGES_MAX
from barnabas.storage.offset_lookup import (
    EARLIEST_LOCAL_TIMESTAMP,
    EARLIEST_PENDING_UPLOAD_TIMESTAMP,
    EARLIEST_TIMESTAMP,
    LATEST_TIMESTAMP,
    SearchPausedError,
    SearchProgress,
)
from barnabas.storage.remote_tier import RemotePendingError, RemoteTier
from barnabas.storage.verified_reader import CHECKED_BYTES_MIN
from barnabas.system.file_load import ColdReadError
from barnabas.timing.owners import closing_on_error, is_gone
from barnabas.timing.steps import StepRunner, Steps, in_thread, wait_for

_log = logging.getLogger(__name__)

Respond = Callable[[list[ListOffsetsResult]], None]

SCAN_BYTES_MAX = 16 * 1024 * 1024
"""The most that one try of a timestamp search reads ahead: about 0.1 s on a hard disk."""

_EARLIEST = frozenset((EARLIEST_TIMESTAMP, EARLIEST_LOCAL_TIMESTAMP, EARLIEST_PENDING_UPLOAD_TIMESTAMP))
_NOT_AVAILABLE_SINCE_VERSION = 5
_NO_ERROR = ErrorCode.NONE
_NAMED_TWICE = ListOffsetsResult(error_code=ErrorCode.INVALID_REQUEST)


@dataclass(slots=True)
class _Search:
    """The lookup in one partition. `tries` is how often it has waited for the disk."""

    request: ListOffsetsPartition
    tries: int
    progress: SearchProgress
    result: ListOffsetsResult = _NAMED_TWICE


class OffsetsByTime:
    """Serves ListOffsets. A search that would block on the disk waits in `lookups` (F44)."""

    __slots__ = ("_lookups", "_partitions", "_steps")

    def __init__(self, partitions: HostedPartitions, lookups: DiskWaits, steps: StepRunner) -> None:
        self._steps = steps
        self._partitions = partitions
        self._lookups = lookups

    def list_offsets(
        self,
        params: ListOffsetsParams,
        requests: Sequence[ListOffsetsPartition],
        respond: Respond,
        owner: Hashable | None = None,
        tries: int = 0,
    ) -> None:
        """Look up each partition's offset; respond in request order. Repeated partitions get INVALID_REQUEST.

        Args:
            respond: called once, possibly before this returns, unless the owner disconnects first.
            owner: the connection.
            tries: how often the request has been deferred.
        """
        self._steps.run(self._respond(params, requests, respond, owner, tries))

    def _respond(
        self,
        params: ListOffsetsParams,
        requests: Sequence[ListOffsetsPartition],
        respond: Respond,
        owner: Hashable | None,
        tries: int,
    ) -> Steps[None]:
        try:
            results = yield from self._find(params, requests, owner, tries)
        except Exception:
            _log.exception("internal error while looking up offsets; please report this")
            results = [ListOffsetsResult(error_code=ErrorCode.UNKNOWN_SERVER_ERROR)] * len(requests)
        if not is_gone(owner):
            with closing_on_error(owner):
                respond(results)

    def _find(
        self,
        params: ListOffsetsParams,
        requests: Sequence[ListOffsetsPartition],
        owner: Hashable | None,
        tries: int,
    ) -> Steps[list[ListOffsetsResult]]:
        asked = Counter((request.topic, request.partition) for request in requests)
        searches = [_Search(request, tries, {}) for request in requests]
        distinct = [
            search for search in searches if asked[search.request.topic, search.request.partition] == 1
        ]
        downloading = yield from self._run(params, distinct, owner)
        # All downloads have started by now, so waiting for one at a time costs nothing.
        timed_out = None
        for search, remote in downloading:
            timed_out = timed_out or remote.lookup_deadline(params.timeout_ms)
            while (yield from self._run(params, [search], owner)) and not timed_out():
                yield from wait_for(remote.retry_later)
        return [search.result for search in searches]

    def _run(
        self, params: ListOffsetsParams, searches: list[_Search], owner: Hashable | None
    ) -> Steps[list[tuple[_Search, RemoteTier]]]:
        """Give each search its result, and return those that wait for a download from tiered storage.

        Searches that miss the page cache wait for the disk together, and only they are repeated.
        """
        waiting, deferred, downloading = deque(searches), list[_Search](), []
        cold: ColdReadError | None = None
        tries_max = self._lookups.tries_max
        try:
            while waiting:
                search = waiting.popleft()
                request, work = search.request, None
                try:
                    partition = self._partitions.get(request.topic, request.partition)
                    scan_bytes = _scan_bytes(search.tries, tries_max)
                    search.result = list_offset(partition, params, request, scan_bytes, search.progress)
                except SearchPausedError as paused:
                    work = paused.work
                    waiting.appendleft(search)
                except ApiError as error:
                    search.result = ListOffsetsResult(error_code=error.code)
                except RemotePendingError:
                    assert partition.log.remote is not None
                    search.result = ListOffsetsResult(error_code=ErrorCode.REQUEST_TIMED_OUT)
                    downloading.append((search, partition.log.remote))
                except ColdReadError as met:
                    cold = met if cold is None else cold.joined(met)
                    search.tries += 1
                    deferred.append(search)
                if work is not None:
                    try:
                        yield from in_thread(work)
                    except ApiError as error:
                        waiting.popleft().result = ListOffsetsResult(error_code=error.code)
                if cold is not None and (len(cold.loads) >= RANGES_MAX or not waiting):
                    yield from self._lookups.wait(cold, owner)
                    waiting.extendleft(reversed(deferred))
                    cold, deferred = None, []
                else:
                    yield None
        except Exception:
            if cold is not None:
                cold.release()
            raise
        return downloading


def _scan_bytes(tries: int, tries_max: int) -> int | None:
    """Return how many bytes a timestamp search reads ahead on a cache miss, or None if it may block."""
    if tries_max == 0 or tries >= TIME_SEARCH_TRIES_MAX:
        return None
    return min(CHECKED_BYTES_MIN << tries, SCAN_BYTES_MAX)


def list_offset(
    partition: Partition,
    params: ListOffsetsParams,
    request: ListOffsetsPartition,
    scan_bytes: int | None = None,
    progress: SearchProgress | None = None,
) -> ListOffsetsResult:
    """Find one partition's offset for a timestamp, or for a special value such as -2 (earliest).

    Consumers get no offset that they could not fetch. After an election, the latest offset is unavailable
    until the high watermark reaches the start of the new leader epoch (KIP-207).

    Args:
        scan_bytes, progress: see `Log.offset_for_timestamp`.

    Raises:
        ColdReadError: the search needs pages that are not in memory.
        ApiError: offline, fenced, not the leader, or OFFSET_NOT_AVAILABLE.
    """
    if request.timestamp == LATEST_TIMESTAMP:
        code, offset, epoch = latest_offset(partition, params, request.current_leader_epoch)
        return ListOffsetsResult(error_code=code, offset=offset, leader_epoch=epoch)
    fetchable = _last_fetchable_offset(partition, params, request.current_leader_epoch)
    found = partition.log.offset_for_timestamp(request.timestamp, scan_bytes, progress)
    if found is None:
        return ListOffsetsResult()
    if request.timestamp not in _EARLIEST and found.offset >= fetchable:
        _check_high_watermark_is_settled(partition, params)
        return ListOffsetsResult()
    return ListOffsetsResult(timestamp=found.timestamp, offset=found.offset, leader_epoch=found.leader_epoch)


def latest_offset(
    partition: Partition, params: ListOffsetsParams, current_leader_epoch: int
) -> tuple[ErrorCode, int, int]:
    """Return the error code, latest offset and leader epoch. Raises ApiError as `list_offset`."""
    offset = _last_fetchable_offset(partition, params, current_leader_epoch)
    if offset < partition.leader_epoch_start_offset:
        _check_high_watermark_is_settled(partition, params)
    # Only tools can ask a follower. `cluster describe` learns from the error that it is stuck.
    code = ErrorCode.REPLICA_NOT_AVAILABLE if partition.is_stuck and partition.is_stuck() else _NO_ERROR
    if partition.leader_id == partition.local_id:
        return code, offset, partition.leader_epoch
    return code, offset, partition.log.leader_epochs.latest_epoch


def end_offset_for_leader_epoch(
    partition: Partition, request: LeaderEpochPartition, *, only_leader: bool = True
) -> EpochEndOffset:
    """Return where a leader epoch ends in the log (KIP-101, KIP-279)."""
    error = partition.access_error(request.current_leader_epoch, only_leader)
    if error is not ErrorCode.NONE:
        return EpochEndOffset(error_code=error)
    log = partition.log
    epoch, end_offset = log.leader_epochs.end_offset_for(request.leader_epoch, log.log_end_offset)
    return EpochEndOffset(leader_epoch=epoch, end_offset=end_offset)


def _last_fetchable_offset(partition: Partition, params: ListOffsetsParams, current_leader_epoch: int) -> int:
    if error := partition.access_error(current_leader_epoch, params.replica_id != DEBUGGING_REPLICA_ID):
        raise ApiError(error)
    if params.replica_id != CONSUMER_REPLICA_ID:
        return partition.log.log_end_offset
    if params.read_committed:
        return partition.last_stable_offset_metadata().message_offset
    return partition.high_watermark


def _check_high_watermark_is_settled(partition: Partition, params: ListOffsetsParams) -> None:
    if (
        params.replica_id == CONSUMER_REPLICA_ID
        and partition.is_leader
        and partition.leader_epoch_start_offset > partition.high_watermark
    ):
        raise ApiError(
            ErrorCode.OFFSET_NOT_AVAILABLE
            if params.version >= _NOT_AVAILABLE_SINCE_VERSION
            else ErrorCode.LEADER_NOT_AVAILABLE,
            f"the high watermark {partition.high_watermark} of {partition} is before the start offset "
            f"{partition.leader_epoch_start_offset} of leader epoch {partition.leader_epoch}",
        )
