"""One pass over the partitions of a fetch, under one shared byte limit (F6, F7, F10).

It serves the first read and the read after a wakeup. `service.py` decides whether to respond.
"""

from collections.abc import Callable, Sequence
from typing import Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.uuids import NULL_UUID
from barnabas.fetch.attempt import ReadAttempt
from barnabas.fetch.delayed_fetch import IsThrottled
from barnabas.replica.fetch import (
    ClientMetadata,
    FetchParams,
    FetchPartition,
    FetchPartitionResult,
    FetchReason,
    release_records,
)
from barnabas.replica.follower_state import FollowerState
from barnabas.replica.hosted_partitions import HostedPartitions
from barnabas.replica.partition import Partition
from barnabas.replica.partition_state import state_error
from barnabas.replica.read_trace import ReadTrace
from barnabas.storage.offset_metadata import UNKNOWN_OFFSET_METADATA
from barnabas.storage.remote_tier import REMOTE_SEGMENT
from barnabas.storage.verified_reader import BatchCheck, CorruptRangeError
from barnabas.system.file_load import ColdReadError

SelectReplica = Callable[[ClientMetadata, Partition, int], int | None]
"""Returns the preferred read replica for a consumer and its fetch offset (KIP-392)."""

_ERRORS_WITH_LEADER: Final = frozenset((ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.FENCED_LEADER_EPOCH))


class FetchReader:
    """Reads a fetch's partitions under one byte limit; the records are file slices.

    Args:
        watermark_moved: called when a follower's fetch has moved a partition's watermark.
        select_replica: None never redirects consumers.
        is_throttled: None never throttles followers.
        cold_tries_max: how often a read may be deferred for data that is not in memory (F44).
        verifies_all: `fetch.verify.crc`.

    Attributes:
        remote_wait_ms: `remote.fetch.max.wait.ms`; 0 without tiered storage.
    """

    __slots__ = (
        "_cold_tries_max",
        "_local_id",
        "_now_ms",
        "_partitions",
        "_select_replica",
        "_verifies_all",
        "_watermark_moved",
        "is_throttled",
        "remote_wait_ms",
    )

    def __init__(
        self,
        *,
        local_id: int,
        partitions: HostedPartitions,
        now_ms: Callable[[], int],
        watermark_moved: Callable[[Partition], None],
        select_replica: SelectReplica | None,
        is_throttled: IsThrottled | None,
        cold_tries_max: int = 0,
        verifies_all: bool = False,
    ) -> None:
        self._local_id = local_id
        self._partitions = partitions
        self._now_ms = now_ms
        self._watermark_moved = watermark_moved
        self._select_replica = select_replica
        self.is_throttled = is_throttled
        self._cold_tries_max = cold_tries_max
        self._verifies_all = verifies_all
        self.remote_wait_ms = 0

    @property
    def selects_replicas(self) -> bool:
        """Whether consumers may be redirected, so that a fetch needs its client metadata (KIP-392)."""
        return self._select_replica is not None

    def redirects(self, client: ClientMetadata, requests: Sequence[FetchPartition]) -> bool:
        """Return whether a read would now send a consumer to another replica of any of these partitions."""
        select, by_name = self._select_replica, self._partitions.by_name
        if select is None:
            return False
        for request in requests:
            partition = by_name.get((request.topic, request.partition))
            if partition is None or not partition.is_leader:
                continue
            if select(client, partition, request.fetch_offset) not in (None, self._local_id):
                return True
        return False

    def first_attempt(self) -> ReadAttempt:
        """Return the state of a read that raises ColdReadError instead of blocking, a few times."""
        return ReadAttempt(self._cold_tries_max)

    def read(
        self,
        params: FetchParams,
        requests: Sequence[FetchPartition],
        *,
        is_first: bool,
        attempt: ReadAttempt | None = None,
        counted: bool = True,
        records_bytes: int = 0,
        trace: ReadTrace | None = None,
    ) -> tuple[list[FetchPartitionResult], int, FetchReason | None]:
        """Read the partitions in order (F6, F7).

        Args:
            is_first: False after a wakeup. Only a first read records a follower's progress.
            attempt: whether it may wait for the disk. By default, a first read may not.
            counted: False keeps the read out of the metrics.
            records_bytes: the bytes already read for earlier partitions of this fetch.
            trace: gets the steps for one of the partitions, for `explain fetch`.

        Returns:
            The results, the total bytes of records, and any reason besides bytes to respond at once (F15).

        Raises:
            ColdReadError: bytes must be loaded or verified first, and the attempt may not wait.
        """
        results: list[FetchPartitionResult] = []
        urgent: FetchReason | None = None
        cold: ColdReadError | None = None
        attempt = attempt or (self.first_attempt() if is_first else ReadAttempt())
        by_name = self._partitions.by_name
        try:
            for request in requests:
                own_trace = trace if trace and trace.request is request else None
                partition = by_name.get((request.topic, request.partition))
                try:
                    if partition is None or request.topic_id not in (partition.topic_id, NULL_UUID):
                        result = FetchPartitionResult(self._lookup_error(request, partition))
                    else:
                        partition.traffic.fetches += counted
                        result = self._read_partition(
                            partition, request, params, records_bytes, is_first, attempt, own_trace
                        )
                except ApiError as error:
                    result = FetchPartitionResult(error.code)
                    if isinstance(error, CorruptRangeError):
                        error.segment.check_counts.refused += counted
                    if own_trace:
                        own_trace.failure = error
                except ColdReadError as error:
                    # Continue, so that the pages of all partitions are loaded in parallel.
                    records_bytes += _expected_bytes(error, request)  # or more is checked than is sent
                    cold = error if cold is None else cold.joined(error)
                    continue
                results.append(result)
                if result.records is not None:
                    records_bytes += result.records.length
                elif result.offset_metadata is UNKNOWN_OFFSET_METADATA:
                    urgent = self._urgent_reason(request, result, urgent)
        except BaseException:
            release_records(results)
            if cold is not None:
                cold.release()
            raise
        if cold is not None:
            release_records(results)
            raise cold
        return results, records_bytes, urgent

    def wait_for_downloads(self, params: FetchParams, results: Sequence[FetchPartitionResult]) -> None:
        """Make an empty fetch that needs remote data wait up to `remote.fetch.max.wait.ms`, as in Kafka."""
        for result in results:
            if result.offset_metadata.segment_base_offset == REMOTE_SEGMENT:
                params.max_wait_ms = self.remote_wait_ms
                params.min_bytes = max(params.min_bytes, 1)
                return

    def _urgent_reason(
        self, request: FetchPartition, result: FetchPartitionResult, so_far: FetchReason | None
    ) -> FetchReason | None:
        """Return why to respond at once: an error, else a diverging epoch or a preferred replica (F15).

        Also adds the current leader to errors that report it.
        """
        if result.error_code is not ErrorCode.NONE:
            if result.error_code in _ERRORS_WITH_LEADER:
                leader = self._partitions.leader_of(request.topic, request.partition)
                result.leader_id, result.leader_epoch = leader
            return FetchReason.ERROR
        if result.diverging_epoch is not None:
            return so_far or FetchReason.DIVERGING_EPOCH
        return so_far or FetchReason.PREFERRED_REPLICA

    def _read_partition(  # noqa: PLR0917 - keyword arguments are slower
        self,
        partition: Partition,
        request: FetchPartition,
        params: FetchParams,
        used_bytes: int,
        is_first: bool,
        attempt: ReadAttempt,
        trace: ReadTrace | None,
    ) -> FetchPartitionResult:
        left_bytes = max(0, params.max_bytes - used_bytes)
        max_bytes, min_one_message = min(request.max_bytes, left_bytes), used_bytes == 0
        if trace:
            trace.partition, trace.left_bytes = partition, left_bytes
        may_block = attempt.may_block
        own = attempt.own_checks if self._verifies_all or partition.log.corruption is not None else None
        if not params.is_from_follower:
            client = params.client_metadata
            if self._select_replica is not None and client is not None and partition.is_leader:
                preferred = self._select_replica(client, partition, request.fetch_offset)
                if preferred is not None and preferred != self._local_id:
                    return _redirect(partition, request, preferred, trace)
            return partition.read(
                request, params, max_bytes, min_one_message, may_block=may_block, own_checks=own, trace=trace
            )

        error = partition.access_error(request.current_leader_epoch, only_leader=True)
        if trace:
            trace.access_error = error
        if error:
            return FetchPartitionResult(error)
        try:
            follower = partition.follower_for(request, params.replica_id)
        except ApiError as unknown:
            if trace:
                trace.is_unknown_follower = True
            return FetchPartitionResult(unknown.code)
        is_local = request.fetch_offset >= partition.log.segments.first.base_offset
        is_throttled = self.is_throttled is not None and self.is_throttled(partition, params.replica_id)
        if trace:
            trace.is_throttled = is_throttled
        if is_throttled or not is_local:
            max_bytes, min_one_message = 0, False
        result = partition.read(
            request, params, max_bytes, min_one_message, may_block=may_block, own_checks=own, trace=trace
        )
        if result.offset_metadata.segment_base_offset == REMOTE_SEGMENT:
            moved_away = ErrorCode.OFFSET_MOVED_TO_TIERED_STORAGE
            return FetchPartitionResult(moved_away, log_start_offset=result.log_start_offset)
        if is_first and is_local and not result.error_code and result.diverging_epoch is None:
            self._note_progress(partition, follower, request, params, result)
        return result

    def _note_progress(
        self,
        partition: Partition,
        follower: FollowerState,
        request: FetchPartition,
        params: FetchParams,
        result: FetchPartitionResult,
    ) -> None:
        """Record how far a follower has got, which can advance the high watermark (F29)."""
        try:
            moved = partition.update_follower_fetch_state(
                follower,
                result.offset_metadata,
                log_start_offset=request.log_start_offset,
                now_ms=self._now_ms(),
                leader_log_end_offset=partition.log.log_end_offset,
                broker_epoch=params.replica_epoch,
            )
        except ApiError:
            release_records((result,))
            raise
        if moved:
            self._watermark_moved(partition)

    def _lookup_error(self, request: FetchPartition, found: Partition | None) -> ErrorCode:
        if found is not None:
            return state_error(found.state) or ErrorCode.INCONSISTENT_TOPIC_ID
        if not request.topic and request.topic_id != NULL_UUID:
            return ErrorCode.UNKNOWN_TOPIC_ID
        return self._partitions.missing_error(request.topic, request.partition)


def _expected_bytes(cold: ColdReadError, request: FetchPartition) -> int:
    """Return about how many bytes a partition will add to the response once its batches are verified."""
    checks = [load for load in cold.loads if isinstance(load, BatchCheck)]
    return min(
        request.max_bytes, sum(min(check.length, check.request.size - check.position) for check in checks)
    )


def _redirect(
    partition: Partition, request: FetchPartition, replica_id: int, trace: ReadTrace | None
) -> FetchPartitionResult:
    """Return the partition's offsets and the replica that the consumer should read from (KIP-392)."""
    error = partition.access_error(request.current_leader_epoch, only_leader=False)
    if trace:
        trace.access_error = error
    if error:
        return FetchPartitionResult(error)
    snapshot = partition.offset_snapshot()
    return FetchPartitionResult(
        ErrorCode.NONE,
        snapshot.high_watermark.message_offset,
        snapshot.last_stable_offset.message_offset,
        snapshot.log_start_offset,
        preferred_read_replica=replica_id,
    )
