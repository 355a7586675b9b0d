"""The hosted partitions, the requests that change them, and the purgatories that those changes wake.

Purgatories are checked at the end of an event loop iteration, so a produce to a hundred partitions, or a
hundred produces in one iteration, try each waiting fetch once.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Sequence
from functools import cached_property
from typing import TYPE_CHECKING, Final

from barnabas.base.clock import Clock
from barnabas.base.errors import ApiError, ErrorCode
from barnabas.metadata.image import (
    DIRECTORY_LOST,
    DIRECTORY_MIGRATING,
    DIRECTORY_UNASSIGNED,
    MetadataDelta,
    MetadataImage,
    PartitionImage,
)
from barnabas.replica.appends import Appends
from barnabas.replica.delayed_delete_records import DelayedDeleteRecords, DeleteRecordsReason
from barnabas.replica.delayed_produce import DelayedProduce, Undecided
from barnabas.replica.disk_waits import DiskWaits
from barnabas.replica.fetch import (
    FetchReason,
)
from barnabas.replica.grants import Grants
from barnabas.replica.hosted_partitions import HostedPartitions, LogStore
from barnabas.replica.partition import Partition
from barnabas.replica.produce import INTERNAL_TOPICS, AppendOutcome, AppendPartitionResult, AppendReason
from barnabas.replica.retry_check import RetryCheck
from barnabas.storage.log import Log
from barnabas.storage.log_config import LogConfig
from barnabas.storage.log_directory import LogDirectory
from barnabas.system.cold_reads import ColdReads
from barnabas.timing.purgatory import TRIES_MAX_PER_TURN, Purgatory
from barnabas.timing.steps import StepRunner
from barnabas.timing.timer_wheel import TimerWheel

if TYPE_CHECKING:  # imported with their first request
    from barnabas.replica.offset_requests import (
        DeleteRecordsPartition,
        DeleteRecordsResult,
        EpochEndOffset,
        LeaderEpochPartition,
    )
    from barnabas.replica.replica_statistics import ReplicaManagerStatistics, WaitingStatistics

APPEND_TRIES_MAX_PER_TURN: Final = 1024
"""Waiting appends that one event loop iteration tries, each much cheaper than a fetch.

It must exceed what one step of a large coordinator request appends. Otherwise a backlog grows for as long as
that request runs, and every producer's acknowledgement queues behind it.
"""


class ReplicaManager:
    """Hosts a broker's partitions and purgatories; serves appends, offset lookups and DeleteRecords.

    All calls come from the event loop.

    Args:
        wheel, call_soon: see `Purgatory`.
        tries_max_per_turn: its `tries_max` for fetches and DeleteRecords.
        image: the live metadata image, to which `apply_delta` subscribes.
        cold_reads: loads pages for lookups (F44); None makes lookups block on the disk.
        steps: spreads long work over loop iterations.
        defer: see `Reactor.defer`. Coordinators use it to share writes.
        call_promptly: see `Reactor.call_promptly`. It takes the place of `call_soon` for waiting appends.

    Attributes:
        fetch_purgatory: parked fetches, keyed by partition.
        grants: the fast path's cached permissions for each partition.
        record_purge: makes tiered storage remember a DeleteRecords of these partitions, and then calls back.
    """

    def __init__(
        self,
        *,
        local_id: int,
        clock: Clock,
        wheel: TimerWheel,
        call_soon: Callable[[Callable[[], None]], None],
        log_manager: LogStore,
        image: MetadataImage,
        log_config_for: Callable[[str], LogConfig],
        tries_max_per_turn: int = TRIES_MAX_PER_TURN,
        cold_reads: ColdReads | None = None,
        steps: StepRunner,
        defer: Callable[[Callable[[], None]], bool] = lambda _: False,
        call_promptly: Callable[[Callable[[], None]], None],
    ) -> None:
        self.defer = defer
        self.steps = steps
        self.local_id = local_id
        self.clock = clock
        self.logs = log_manager
        self._image = image
        self.disk_waits = DiskWaits(cold_reads)
        self.partitions = HostedPartitions(
            local_id=local_id,
            image=image,
            log_manager=log_manager,
            log_config_for=log_config_for,
            now_ms=clock.monotonic_ms,
            call_soon=call_soon,
        )
        self.fetch_purgatory = Purgatory("Fetch", wheel, call_soon, tries_max=tries_max_per_turn)
        self._produces = Purgatory("Produce", wheel, call_promptly, tries_max=APPEND_TRIES_MAX_PER_TURN)
        self._deletions = Purgatory("DeleteRecords", wheel, call_soon, tries_max=tries_max_per_turn)
        purgatories = (self.fetch_purgatory, self._produces, self._deletions)
        self.grants = Grants(
            image, self.partitions.by_name, tuple(one.watched for one in purgatories), cold_reads, clock
        )
        self.appends = Appends(
            self.partitions,
            self._produces,
            clock,
            self._wake,
            self.grants,
            retry_check=RetryCheck(steps, self.disk_waits),
        )
        self.append = self.appends.append
        self.fetch_reasons: Counter[FetchReason] = Counter()
        self.replication_bytes_out = 0
        self.record_purge: Callable[[list[Partition], Callable[[], None]], None] = lambda _, then: then()

    # Partition lifecycle

    def start(self) -> None:
        self.partitions.load()

    def apply_delta(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """Create, update and delete partitions after a metadata change, and wake their delayed operations.

        Raises:
            ApiError: a log could not be created, for a reason other than a disk failure.
        """
        assert image is self._image, "there is one image"
        self._wake_all(self.partitions.apply_delta(delta))

    def log_directory_failed(self, directory: LogDirectory) -> None:
        """Take a directory's partitions offline. Parked requests get KAFKA_STORAGE_ERROR (F43)."""
        self._wake_all(self.partitions.directory_failed(directory))

    def take_offline(self, partition: Partition, reason: str) -> None:
        """Stop serving one replica until the next startup."""
        self.partitions.take_offline(partition, reason)
        self._wake(partition, True)

    def bounds_moved(self, partition: Partition) -> None:
        """Recheck the partition's parked fetches, for example after a follower's log has changed (F29)."""
        self.fetch_purgatory.check_later(partition)

    def checkpoint_high_watermarks(self) -> None:
        self.logs.checkpoint_high_watermarks(self.partitions.high_watermarks())

    def shutdown(self) -> None:
        """Complete delayed operations and queued deletions, then checkpoint the high watermarks."""
        self.fetch_purgatory.shutdown(FetchReason.SHUTDOWN)
        self._produces.shutdown(AppendReason.SHUTDOWN)
        self._deletions.shutdown(DeleteRecordsReason.SHUTDOWN)
        self.partitions.delete_waiting()
        self.checkpoint_high_watermarks()

    def statistics(self) -> ReplicaManagerStatistics:
        """Count the hosted, led, offline and under-min-ISR partitions; visits each."""
        from barnabas.replica.replica_statistics import ReplicaManagerStatistics  # noqa: PLC0415

        leading = [partition for partition in self.partitions if partition.is_leader]
        return ReplicaManagerStatistics(
            partition_count=len(self.partitions),
            leader_count=len(leading),
            offline_partition_count=self.partitions.offline_count,
            under_min_isr_partition_count=sum(p.is_under_min_isr for p in leading),
        )

    def waiting_statistics(self) -> WaitingStatistics:
        """Return the purgatory metrics without walking the partitions."""
        from barnabas.replica.replica_statistics import WaitingStatistics  # noqa: PLC0415

        return WaitingStatistics(
            fetches_by_reason=dict(self.fetch_reasons),
            fetch_purgatory=self.fetch_purgatory.statistics(),
            produce_purgatory=self._produces.statistics(),
            delete_records_purgatory=self._deletions.statistics(),
        )

    # Replication

    def offline_replicas(self, partition: PartitionImage) -> list[int]:
        """Return the replicas whose broker is unknown or fenced, or whose log directory is lost."""
        return [
            replica
            for replica, directory in zip(partition.replicas, partition.directories, strict=True)
            if not self._is_replica_online(replica, directory)
        ]

    def _is_replica_online(self, replica: int, directory: bytes) -> bool:
        broker = self._image.brokers.get(replica)
        if broker is None or broker.fenced or directory == DIRECTORY_LOST:
            return False
        if directory in (DIRECTORY_UNASSIGNED, DIRECTORY_MIGRATING) or not broker.log_dirs:
            return True
        return directory in broker.log_dirs

    def when_committed(
        self, partition: Partition, timeout_ms: int, then: Callable[[ErrorCode], None]
    ) -> None:
        """Call `then` with NONE once the HW reaches the current log end, or with an error or timeout code."""
        result = AppendPartitionResult(ErrorCode.NONE)
        waiting = [(result, partition, partition.log.log_end_offset)]
        self.when_replicated(waiting, timeout_ms, lambda _: then(result.error_code))

    def when_replicated(
        self,
        waiting: list[Undecided],
        timeout_ms: int,
        respond: Callable[[AppendOutcome], None],
        owner: Hashable | None = None,
    ) -> bool:
        """Respond once each partition has replicated its offset, failed or timed out; True if immediately."""
        clock, results = self.clock, [result for result, _, _ in waiting]
        operation = DelayedProduce(
            clock.monotonic_ms() + timeout_ms, waiting, results, respond, now_us=clock.monotonic_us
        )
        return self._produces.try_complete_else_watch(operation, [entry[1] for entry in waiting], owner)

    # Connections

    def connection_gone(self, owner: Hashable) -> int:
        """Cancel a closed connection's delayed operations (F31), and return how many there were."""
        self.appends.refused_batches.connection_gone(owner)
        self.appends.unanswered.connection_gone(owner)
        return (
            self.fetch_purgatory.cancel_owner(owner)
            + self.disk_waits.cancel_owner(owner)
            + self._produces.cancel_owner(owner)
            + self._deletions.cancel_owner(owner)
        )

    # Offsets

    @cached_property
    def list_offsets(self) -> Callable[..., None]:
        """See `OffsetsByTime.list_offsets`."""
        from barnabas.replica.list_offsets import OffsetsByTime  # noqa: PLC0415

        return OffsetsByTime(self.partitions, self.disk_waits, self.steps).list_offsets

    def offset_for_leader_epoch(self, partitions: Sequence[LeaderEpochPartition]) -> list[EpochEndOffset]:
        from barnabas.replica.list_offsets import end_offset_for_leader_epoch  # noqa: PLC0415
        from barnabas.replica.offset_requests import EpochEndOffset  # noqa: PLC0415

        results = []
        for request in partitions:
            try:
                partition = self.partitions.get(request.topic, request.partition)
                results.append(end_offset_for_leader_epoch(partition, request))
            except ApiError as error:
                results.append(EpochEndOffset(error_code=error.code))
        return results

    def delete_records(
        self,
        timeout_ms: int,
        partitions: Sequence[DeleteRecordsPartition],
        respond: Callable[[list[DeleteRecordsResult]], None],
        owner: Hashable | None = None,
    ) -> None:
        """Advance log start offsets, and respond when all live replicas have done so or on timeout.

        The new offsets are checkpointed before the response, so a crash cannot bring the records back.
        """
        from barnabas.replica.offset_requests import DeleteRecordsResult  # noqa: PLC0415

        deadline_ms = self.clock.monotonic_ms() + timeout_ms
        results: list[DeleteRecordsResult] = []
        moved: list[tuple[DeleteRecordsResult, Partition, int]] = []
        for request in partitions:
            try:
                if request.topic in INTERNAL_TOPICS:
                    raise ApiError(ErrorCode.INVALID_TOPIC_EXCEPTION)
                partition = self.partitions.get(request.topic, request.partition)
                wanted = partition.delete_records(request.offset)
            except ApiError as error:
                results.append(DeleteRecordsResult(error.code))
                continue
            results.append(DeleteRecordsResult(ErrorCode.NONE, partition.low_watermark()))
            moved.append((results[-1], partition, wanted))

        def persisted() -> None:
            waiting = []
            for result, partition, wanted in moved:
                if not partition.log.directory.online:
                    result.error_code, result.low_watermark = ErrorCode.KAFKA_STORAGE_ERROR, -1
                elif result.low_watermark < wanted:
                    waiting.append((result, partition, wanted))
            if not waiting:
                respond(results)
                return
            operation = DelayedDeleteRecords(deadline_ms, waiting, results, respond)
            self._deletions.try_complete_else_watch(operation, [entry[1] for entry in waiting], owner)

        self.store_log_starts([partition for _, partition, _ in moved], persisted)

    def store_log_starts(self, partitions: list[Partition], then: Callable[[], None]) -> None:
        """Call back once a crash can no longer undo these purges, or their directory is offline."""
        directories = [partition.log.directory for partition in partitions]
        starts = [partition.log.log_start_offset for partition in partitions]

        def written() -> None:
            for partition, start in zip(partitions, starts, strict=True):
                partition.log_start_stored(start)
            then()

        self.record_purge(partitions, lambda: self.logs.when_log_starts_are_written(directories, written))

    # Wakeups

    def log_released(self, log: Log) -> None:
        """Advance the high watermark and wake requests after a sync that `flush.messages` required."""
        partition = self.partitions.by_name.get((log.topic, log.partition))
        if partition is not None and partition.log is log:
            if not partition.maybe_advance_high_watermark() and not partition.is_leader:
                log.watch.advanced()  # its fetcher waits for the sync
            # Even if it did not move, because acks=1 waits only for the sync.
            self._wake(partition, True)

    def appended(self, partition: Partition) -> None:
        """Wake the delayed operations of a partition that the fast path has appended to."""
        partition.log.watch.advanced()
        self._wake(partition, not partition.replica_set.followers and partition.log.durability.held is None)

    def _wake(self, partition: Partition, high_watermark_moved: bool) -> None:
        self.fetch_purgatory.check_later(partition)
        if high_watermark_moved:
            self._produces.check_later(partition)
            self._deletions.check_later(partition)

    def watermark_moved(self, partition: Partition) -> None:
        """Wake everything that waits on a partition after a follower's fetch moved a watermark."""
        self._wake(partition, True)

    def _wake_all(self, partitions: Iterable[Partition]) -> None:
        for partition in partitions:
            self._wake(partition, True)
