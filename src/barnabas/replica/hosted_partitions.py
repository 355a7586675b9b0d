"""The partitions that this broker hosts, kept in step with the metadata image.

A partition whose log cannot be opened is remembered as offline, so that clients get KAFKA_STORAGE_ERROR
instead of UNKNOWN_TOPIC_OR_PARTITION.

Creating the files of ten thousand partitions takes seconds, so a metadata change opens some at once and
queues the rest for later event loop iterations. A queued partition returns NOT_LEADER_OR_FOLLOWER, as a new
one briefly does in Apache Kafka, and clients retry. The coordinators, and Produce in a cluster, open it
ahead of the queue instead, because not all of their clients retry. Deletions are queued in the same way.
"""

import logging
from collections import OrderedDict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import Protocol

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.uuids import uuid_text
from barnabas.metadata.image import (
    DIRECTORY_LOST,
    DIRECTORY_MIGRATING,
    DIRECTORY_UNASSIGNED,
    ConfigResourceType,
    MetadataDelta,
    MetadataImage,
    PartitionImage,
    TopicImage,
)
from barnabas.replica.partition import Partition
from barnabas.replica.partition_state import PartitionState
from barnabas.replica.partition_traffic import PartitionTraffic
from barnabas.storage.letter_case import NameTakenError
from barnabas.storage.log import Log
from barnabas.storage.log_config import LogConfig
from barnabas.storage.log_directory import DiskFullError, LogDirectory
from barnabas.storage.topic_partition import TopicPartition
from barnabas.timing.steps import StepRunner, Steps, next_iteration

logger = logging.getLogger(__name__)

FIRST_TURN_MS = 60
"""The time limit in the iteration that creates partitions, so that a small topic is ready at once."""

_LARGE_CHANGE_PARTITIONS = 2048
"""A larger change opens no partition at once, because its commit has already taken about FIRST_TURN_MS."""


class LogStore(Protocol):
    """The `LogRegistry` methods that hosted partitions use."""

    @property
    def high_watermarks(self) -> Mapping[tuple[str, int], int]:
        """The high watermarks that were read from the checkpoints at startup."""

    @property
    def logs(self) -> Mapping[TopicPartition, Log]:
        """All open logs."""

    @property
    def copying(self) -> Collection[TopicPartition]:
        """The damaged logs that were emptied or have lost their end, and have not caught up."""

    def get_or_create(
        self, topic: str, partition: int, topic_id: bytes, config: LogConfig, *, is_new: bool
    ) -> Log:
        """Return a partition's log, creating it if necessary.

        Args:
            is_new: the partition was just created, so its log cannot be in an offline directory.

        Raises:
            ApiError: KAFKA_STORAGE_ERROR, or INCONSISTENT_TOPIC_ID if the log belongs to an older topic.
        """

    def set_aside(self, topic: str, partition: int) -> None:
        """Rename a log that the metadata does not know to `-stray`; its records are kept.

        Raises:
            ApiError: KAFKA_STORAGE_ERROR.
        """

    def delete(self, topic: str, partition: int) -> None:
        """Remove a log. Its files are deleted later, and slices in flight stay valid.

        Raises:
            ApiError: KAFKA_STORAGE_ERROR.
        """

    def forget_deleted(self, names: Iterable[tuple[str, int]]) -> None:
        """Rewrite the checkpoints now, if they may list a deleted log that had one of these names.

        Raises:
            ApiError: KAFKA_STORAGE_ERROR.
        """

    def lower_recovery_point(self, changed: Log, offset: int, then: Callable[[None], None]) -> None:
        """Lower and checkpoint a log's recovery point for a truncation to `offset`, then call back."""

    def sync_cut(self, changed: Log, then: Callable[[None], None]) -> None:
        """Sync a log's last truncation to disk on a worker thread, then call back."""

    def store_topic_id(self, new: Log, then: Callable[[None], None]) -> None:
        """Write partition.metadata durably on a worker thread, then call back."""

    def checkpoint_high_watermarks(self, high_watermarks: Mapping[tuple[str, int], int]) -> None:
        """Schedule a write of each online directory's replication-offset-checkpoint."""

    def when_log_starts_are_written(self, changed: Iterable[LogDirectory], then: Callable[[], None]) -> None:
        """Checkpoint the directories' log start offsets; call back once each is durable or offline."""


def _folded(name: tuple[str, int]) -> str:
    return str(TopicPartition(*name)).lower()


class HostedPartitions:
    """A broker's replicas; opens, updates and deletes them as the metadata changes.

    Args:
        now_ms: reads the monotonic clock.
        call_soon: runs a function at the end of this loop iteration or the next; None defers nothing.

    Attributes:
        directory_ids: those of `log.dirs`, if known. A partition assigned to another directory goes offline
            instead of being recreated empty.
        adopts_logs: whether to use a log that has offsets but no topic id. In a cluster it could contradict
            the other replicas.
        deleted_topic_ids: topics deleted according to the metadata log; `load` finishes their deletion.
        on_changed: called with each partition whose leader, replicas or state may have changed.
        on_opened: called with (topic id, number) of partitions opened or taken offline outside `apply_delta`.
        removals: how many partitions have left `by_name`.
        retired_traffic: the summed counters of removed partitions.
    """

    __slots__ = (
        "_awaiting_space",
        "_blocked",
        "_call_soon",
        "_handed_over",
        "_image",
        "_is_opening",
        "_local_id",
        "_log_manager",
        "_now_ms",
        "_now_us",
        "_steps",
        "_to_configure",
        "_to_delete",
        "_unopened",
        "_waiting",
        "adopts_logs",
        "by_name",
        "deleted_topic_ids",
        "directory_ids",
        "log_config_for",
        "on_changed",
        "on_opened",
        "removals",
        "retired_traffic",
    )

    def __init__(
        self,
        *,
        local_id: int,
        image: MetadataImage,
        log_manager: LogStore,
        log_config_for: Callable[[str], LogConfig],
        now_ms: Callable[[], int],
        call_soon: Callable[[Callable[[], None]], None] | None = None,
    ) -> None:
        self._call_soon = call_soon
        self._steps = StepRunner(lambda: now_ms() * 1000, call_soon) if call_soon else StepRunner()
        self._local_id = local_id
        self._image = image
        self._log_manager = log_manager
        self.log_config_for = log_config_for
        self._now_ms = now_ms
        self.by_name: dict[tuple[str, int], Partition] = {}
        self.removals = 0
        self._to_configure: set[str] = set()  # topics whose logs still have an old configuration
        self.retired_traffic = PartitionTraffic()
        # Assigned to this broker, but their log could not be opened.
        self._unopened: set[tuple[str, int]] = set()
        self._blocked: dict[str, set[tuple[str, int]]] = {}  # of those: by the lower-case name that is taken
        self._waiting: dict[bytes, dict[int, None]] = {}  # to be opened: numbers by topic id, in order
        self._awaiting_space: dict[bytes, dict[int, None]] = {}  # queued again once a disk has room
        self._handed_over: set[Partition] = set()  # former leaders on a full disk
        self._is_opening = False  # whether `_open_all` is running
        self._to_delete: OrderedDict[tuple[str, int], bool] = OrderedDict()  # False only renames to -stray
        self.directory_ids: Collection[bytes] | None = None
        self.adopts_logs = True
        self.deleted_topic_ids: Collection[bytes] = ()
        self.on_changed: Callable[[Partition], None] = lambda _: None
        self.on_opened: Callable[[list[tuple[bytes, int]]], None] | None = None

    def __len__(self) -> int:
        return len(self.by_name)

    def __iter__(self) -> Iterator[Partition]:
        return iter(self.by_name.values())

    @property
    def offline_count(self) -> int:
        """The number of partitions that are offline or whose log could not be opened."""
        offline = sum(partition.state is PartitionState.OFFLINE for partition in self.by_name.values())
        return offline + len(self._unopened)

    @property
    def unopened_count(self) -> int:
        """The number of partitions whose log could not be opened; they are not in `by_name`."""
        return len(self._unopened)

    @property
    def awaiting_space_count(self) -> int:
        """The number of partitions whose logs are not created yet because the disks are full."""
        return sum(map(len, self._awaiting_space.values()))

    def open_awaiting_space(self) -> None:
        """Queue those partitions to be opened."""
        while self._awaiting_space:
            topic_id, numbers = self._awaiting_space.popitem()
            if numbers:
                self._waiting.setdefault(topic_id, {}).update(numbers)
        self._continue_opening()

    def hand_over_full_leaders(self) -> None:
        """Report as offline the leaders on a full disk that another replica can replace, until it has room.

        They go on as followers, so that retention still applies to them.
        """
        before = self._handed_over
        self._handed_over = {
            one
            for one in self.by_name.values()
            if one.log.directory.is_full and (one in before or (one.is_leader and self._has_successor(one)))
        }
        self._report_opened([(one.topic_id, one.partition) for one in before ^ self._handed_over])

    def _has_successor(self, partition: Partition) -> bool:
        known = self._image.partition(partition.topic, partition.partition)
        return known is not None and any(
            replica != self._local_id and replica in known.isr and directory != DIRECTORY_LOST
            for replica, directory in zip(known.replicas, known.directories, strict=True)
        )

    def is_offline(self, name: tuple[str, int]) -> bool:
        """Return whether this broker should host a partition, but cannot."""
        partition = self.by_name.get(name)
        if partition in self._handed_over:
            return True
        return name in self._unopened or (partition is not None and partition.state is PartitionState.OFFLINE)

    def has_records_from(self, topic: str, partition: int, offset: int) -> bool:
        """Return whether a fetch from an offset finds records in this broker's replica, or that is not open.

        A fetch from below the log start offset finds none, because it is out of range.
        """
        hosted = self.by_name.get((topic, partition))
        if hosted is None:
            return self._is_assigned(TopicPartition(topic, partition))
        return hosted.log.log_start_offset <= offset < hosted.log.log_end_offset

    def may_be_within_log(self, topic: str, partition: int, offset: int) -> bool:
        """Return whether a fetch from an offset is in range. Only the leader can tell that it is not."""
        hosted = self.by_name.get((topic, partition))
        if hosted is None or not hosted.is_leader:
            return self._image.partition(topic, partition) is not None
        return hosted.log.log_start_offset <= offset <= hosted.log.log_end_offset

    def missing_error(self, topic: str, partition: int) -> ErrorCode:
        """Return the error for a partition that is not in `by_name` (F10)."""
        if (topic, partition) in self._unopened:
            return ErrorCode.KAFKA_STORAGE_ERROR
        if self._image.partition(topic, partition) is not None:
            return ErrorCode.NOT_LEADER_OR_FOLLOWER
        return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION

    def get(self, topic: str, partition: int) -> Partition:
        """Return a hosted partition.

        Raises:
            ApiError: as `missing_error`, or KAFKA_STORAGE_ERROR when it is offline.
        """
        found = self.by_name.get((topic, partition))
        if found is None:
            raise ApiError(self.missing_error(topic, partition))
        if found.state is PartitionState.OFFLINE:
            raise ApiError(ErrorCode.KAFKA_STORAGE_ERROR, f"{found} is offline")
        return found

    def leader_of(self, topic: str, partition: int) -> tuple[int, int]:
        """Return a partition's leader and leader epoch from the metadata, or (-1, -1) if unknown.

        This broker does not report itself as the leader of a partition that it has yet to open.
        """
        known = self._image.partition(topic, partition)
        if known is None or (
            known.leader == self._local_id and partition in self.waiting(self._image.topics[topic].topic_id)
        ):
            return -1, -1
        return known.leader, known.leader_epoch

    def waiting(self, topic_id: bytes) -> Collection[int]:
        """Return the partitions of a topic that are queued to be opened."""
        return self._waiting.get(topic_id, ())

    def open_waiting(self, topic_id: bytes, until_ms: int) -> Steps[None]:
        """Open a topic's queued partitions ahead of all others, until the monotonic time `until_ms`."""
        while topic_id in self._waiting and self._now_ms() < until_ms:
            self._report_opened(self._open_next(topic_id))
            yield None

    def is_pending_leader(self, topic: str, partition: int) -> bool:
        """Return whether the metadata names this broker the leader of a partition that has no log yet.

        Such a partition is queued, or waits for disk space.
        """
        if (topic, partition) in self.by_name or (topic, partition) in self._unopened:
            return False
        known = self._image.partition(topic, partition)
        return known is not None and known.leader == self._local_id

    def open_if_waiting(self, topic: str, partition: int) -> None:
        """Open one queued partition at once. That blocks on the disk, so the caller must limit its calls."""
        known = self._image.topics.get(topic)
        if known is not None and partition in self.waiting(known.topic_id):
            self._report_opened(self._open_queued(known.topic_id, partition))

    def load(self) -> None:
        """Open every partition assigned to this broker, at startup, once the logs are loaded.

        Any other log is renamed to `-stray`, as in Apache Kafka, but deleted if it has neither offsets nor a
        topic id, or the metadata log records the deletion of its topic, which a crash interrupted.
        """
        for topic in self._image.topics.values():
            config = self.log_config_for(topic.name)
            for number, partition in topic.partitions.items():
                self._apply_partition(topic, number, partition, config, is_new=False)
        deleted = 0
        for name in [name for name in self._log_manager.logs if name not in self.by_name]:
            try:
                deleted += self._remove_unknown(name)
            except ApiError as error:
                logger.warning(
                    "cannot remove %s-%d, which is not in the metadata: %s; the next startup tries again",
                    *name,
                    error,
                )

        if deleted:
            logger.info("deleted %d partitions of topics that were deleted before startup", deleted)

    def apply_delta(self, delta: MetadataDelta) -> list[Partition]:
        """Apply a metadata change, and return the partitions whose delayed operations must be checked."""
        touched: list[Partition] = []
        deleting = bool(self._to_delete)
        for topic in delta.topics_deleted.values():
            self._awaiting_space.pop(topic.topic_id, None)
            for number in topic.partitions:
                self._remove(topic.name, number, PartitionState.DELETED, touched, delta)
        config: tuple[str, LogConfig] | None = None  # of the last topic: partitions come topic by topic
        must_queue = self._is_opening or len(delta.partitions_changed) > _LARGE_CHANGE_PARTITIONS
        until_ms = self._now_ms() + FIRST_TURN_MS
        for (topic_id, number), before in delta.partitions_changed.items():
            topic_now = self._image.topics_by_id.get(topic_id)
            if topic_now is None:
                continue
            partition_now = topic_now.partitions.get(number)
            if partition_now is None or self._local_id not in partition_now.replicas:
                self._awaiting_space.get(topic_id, {}).pop(number, None)
                self._remove(topic_now.name, number, PartitionState.REMOVED, touched, delta)
                continue
            is_new = before is None or self._local_id not in before.replicas
            if is_new and self._call_soon is not None and (must_queue or self._now_ms() >= until_ms):
                self._waiting.setdefault(topic_id, {})[number] = None
                continue
            if number in self.waiting(topic_id) and self._now_ms() >= until_ms:
                continue  # one reassignment or fenced broker can change thousands of queued partitions
            self._stop_waiting(topic_id, number)
            if config is None or config[0] != topic_now.name:
                config = topic_now.name, self.log_config_for(topic_now.name)
            changed = self._apply_partition(topic_now, number, partition_now, config[1], is_new=is_new)
            if changed is not None:
                touched.append(changed)
        if self._to_delete and not deleting:
            self._steps.run(self._delete_all())
        self._apply_configs(delta)
        self._continue_opening()
        return touched

    def _continue_opening(self) -> None:
        if self._waiting and not self._is_opening:
            self._is_opening = True
            self._steps.run(self._open_all())

    def _open_all(self) -> Steps[None]:
        opened: list[tuple[bytes, int]] = []

        def report() -> None:
            self._report_opened(opened.copy())
            opened.clear()

        try:
            yield from next_iteration()
            while self._waiting:
                if not opened:  # one report for all that this iteration opens, as it can cost a commit
                    self._steps.call_soon(report)
                opened += self._open_next(next(iter(self._waiting)))
                yield None
        finally:
            self._is_opening = False

    def _open_next(self, topic_id: bytes) -> list[tuple[bytes, int]]:
        return self._open_queued(topic_id, next(iter(self._waiting[topic_id])))

    def _open_queued(self, topic_id: bytes, number: int) -> list[tuple[bytes, int]]:
        self._stop_waiting(topic_id, number)
        topic = self._image.topics_by_id.get(topic_id)
        if topic is None or number not in topic.partitions:
            return []
        config = self.log_config_for(topic.name)
        self._apply_partition(topic, number, topic.partitions[number], config, is_new=True)
        return [(topic_id, number)]

    def _stop_waiting(self, topic_id: bytes, number: int) -> None:
        if (numbers := self._waiting.get(topic_id)) is not None:
            numbers.pop(number, None)
            if not numbers:
                del self._waiting[topic_id]

    def _report_opened(self, opened: list[tuple[bytes, int]]) -> None:
        if opened and self.on_opened is not None:
            self.on_opened(opened)

    def directory_failed(self, directory: LogDirectory) -> list[Partition]:
        """Take the partitions of a failed log directory offline, and return them (F43)."""
        failed = [
            partition
            for partition in self.by_name.values()
            if partition.state is PartitionState.ONLINE and partition.log.directory is directory
        ]
        for partition in failed:
            partition.become(PartitionState.OFFLINE)
            self.on_changed(partition)
        return failed

    def take_offline(self, partition: Partition, reason: str) -> None:
        """Stop serving one replica. Its log stays as it is."""
        logger.error("%s is offline: %s", partition.log.name, reason)
        partition.become(PartitionState.OFFLINE)
        self.on_changed(partition)
        self._report_opened([(partition.topic_id, partition.partition)])

    def forget(self, name: tuple[str, int]) -> None:
        """Treat an offline partition as one whose log could not be opened, so that `reopen` can follow."""
        self.retired_traffic.add(self.by_name.pop(name).traffic)
        self.removals += 1
        self._unopened.add(name)

    def reopen(self, name: tuple[str, int]) -> None:
        """Open a partition whose log could not be opened before, and has been repaired or emptied."""
        topic = self._image.topics[name[0]]
        config = self.log_config_for(topic.name)
        self._apply_partition(topic, name[1], topic.partitions[name[1]], config, is_new=True)

    def high_watermark(self, name: tuple[str, int]) -> int | None:
        """Return a partition's high watermark, which bounds retention; None when it is not hosted."""
        partition = self.by_name.get(name)
        return None if partition is None else partition.high_watermark

    def high_watermarks(self, names: Iterable[tuple[str, int]] | None = None) -> dict[tuple[str, int], int]:
        """Return the high watermarks of the online partitions, or of those in `names`, for the checkpoint."""
        return {
            name: partition.high_watermark
            for name in (self.by_name if names is None else names)
            if (partition := self.by_name.get(name)) is not None and partition.state is PartitionState.ONLINE
        }

    def _apply_partition(
        self, topic: TopicImage, number: int, now: PartitionImage, config: LogConfig, *, is_new: bool
    ) -> Partition | None:
        if self._local_id not in now.replicas:
            return None
        name = (topic.name, number)
        partition = self.by_name.get(name)
        if partition is None:
            partition = self._open(topic, number, config, is_new=is_new)
            if partition is None:
                return None
        if partition.state is PartitionState.ONLINE:
            partition.apply_leadership(
                leader_id=now.leader,
                leader_epoch=now.leader_epoch,
                partition_epoch=now.partition_epoch,
                replicas=now.replicas,
                isr=now.isr,
                now_ms=self._now_ms(),
            )
            self.on_changed(partition)
        return partition

    def _open(self, topic: TopicImage, number: int, config: LogConfig, *, is_new: bool) -> Partition | None:
        name = (topic.name, number)
        if name in self._to_delete:
            self._delete_log(name)  # the new topic's log gets the old one's name
        try:
            if not is_new:
                self._check_directory(topic, number)
            log = self._open_log(topic, number, config, is_new=is_new)
        except DiskFullError:
            # Not offline: a cluster's controller would not elect it again by itself.
            self._awaiting_space.setdefault(topic.topic_id, {})[number] = None
            return None
        except ApiError as error:
            if error.code is not ErrorCode.KAFKA_STORAGE_ERROR:
                raise
            if name not in self._unopened:
                logger.error("%s-%d is offline: %s", *name, error)
            self._unopened.add(name)
            if isinstance(error, NameTakenError):
                self._blocked.setdefault(_folded(name), set()).add(name)
            return None
        self._unopened.discard(name)
        high_watermark = self._log_manager.high_watermarks.get(name, 0)
        made = Partition(
            topic.name,
            topic.topic_id,
            number,
            local_id=self._local_id,
            log=log,
            high_watermark=high_watermark,
        )
        self.by_name[name] = made
        return made

    def _check_directory(self, topic: TopicImage, number: int) -> None:
        """Raise KAFKA_STORAGE_ERROR if a partition has no log and is assigned to a directory not in use.

        The directory may have been left out of `log.dirs`, or not be mounted (KIP-858).
        """
        partition = topic.partitions[number]
        directory = partition.directories[partition.replicas.index(self._local_id)]
        if (
            self.directory_ids is None
            or directory in self.directory_ids
            or directory in (DIRECTORY_MIGRATING, DIRECTORY_UNASSIGNED)
            or TopicPartition(topic.name, number) in self._log_manager.logs
        ):
            return
        raise ApiError(
            ErrorCode.KAFKA_STORAGE_ERROR,
            f"it is assigned to the log directory with directory.id {uuid_text(directory)}, but no directory "
            "in log.dirs has that id",
        )

    def _open_log(self, topic: TopicImage, number: int, config: LogConfig, *, is_new: bool) -> Log:
        found = self._log_manager.logs.get(TopicPartition(topic.name, number))
        if found is not None and found.topic_id is None and found.log_end_offset:
            logger.warning(
                "%s has offsets but no topic id in partition.metadata; %s",
                found.name,
                "it gets the topic's id" if self.adopts_logs else "it is kept as a -stray directory",
            )
            if not self.adopts_logs:
                self._log_manager.set_aside(topic.name, number)
        try:
            return self._log_manager.get_or_create(topic.name, number, topic.topic_id, config, is_new=is_new)
        except NameTakenError as error:
            if error.other is None or error.other in self.by_name:
                raise
            if error.other in self._to_delete:
                self._delete_log(error.other)
            elif self._is_assigned(error.other):
                raise
            else:
                self._remove_unknown(error.other)
        except ApiError as error:
            if error.code is not ErrorCode.INCONSISTENT_TOPIC_ID:
                raise
            # The topic was deleted and recreated while this broker was down.
            self._remove_unknown(TopicPartition(topic.name, number))
        return self._log_manager.get_or_create(topic.name, number, topic.topic_id, config, is_new=True)

    def _is_assigned(self, name: TopicPartition) -> bool:
        known = self._image.partition(*name)
        return known is not None and self._local_id in known.replicas

    def _remove_unknown(self, name: TopicPartition) -> bool:
        """Delete a log and return True if its topic was deleted or it has no topic id and no offsets.

        Otherwise rename it to `-stray`.
        """
        log = self._log_manager.logs[name]
        # The topic id is written with the first record: without both there is nothing to keep.
        if log.topic_id in self.deleted_topic_ids or (log.topic_id is None and log.log_end_offset == 0):
            self._log_manager.delete(*name)
            return True
        self._log_manager.set_aside(*name)
        return False

    def _remove(
        self, topic: str, number: int, to: PartitionState, touched: list[Partition], delta: MetadataDelta
    ) -> None:
        name = (topic, number)
        if name in self._unopened:
            self._unopened.remove(name)
            self._blocked.get(_folded(name), set()).discard(name)
            self._to_delete[name] = False  # a corrupt log would keep a new topic of this name offline
        partition = self.by_name.pop(name, None)
        if partition is not None:
            self.removals += 1
            partition.become(to)
            self.on_changed(partition)
            partition.traffic.fetches = partition.fetches
            self.retired_traffic.add(partition.traffic)
            touched.append(partition)
            self._to_delete[name] = not delta.is_snapshot

    def release_names(self, names: Sequence[tuple[str, int]]) -> None:
        """Remove the logs and checkpoint entries of deleted partitions whose names are about to be reused.

        A standalone broker calls this before it commits new partitions. So a checkpoint entry of a partition
        in its metadata is that partition's own, and proves that a missing directory was lost.

        Raises:
            ApiError: KAFKA_STORAGE_ERROR.
        """
        for name in names:
            if name in self._to_delete:
                self._delete_log(name)
        self._log_manager.forget_deleted(names)

    def delete_waiting(self) -> None:
        """Delete all logs queued for removal now; those that a metadata snapshot removed become `-stray`."""
        StepRunner().run(self._delete_all())

    def _delete_all(self) -> Steps[None]:
        while self._to_delete:
            self._delete_log(next(iter(self._to_delete)))
            if self._to_delete:
                yield None

    def _delete_log(self, name: tuple[str, int]) -> None:
        remove = self._log_manager.delete if self._to_delete.pop(name) else self._log_manager.set_aside
        try:
            remove(*name)
        except ApiError as error:
            # Its directory has failed. The other partitions must still be deleted.
            logger.warning("the log of %s-%d was not deleted: %s; the next startup tries again", *name, error)
        for topic_name, number in self._blocked.pop(_folded(name), ()):
            topic = self._image.topics.get(topic_name)
            if topic is not None and number in topic.partitions and (topic_name, number) in self._unopened:
                config = self.log_config_for(topic_name)
                self._apply_partition(topic, number, topic.partitions[number], config, is_new=False)
                self._report_opened([(topic.topic_id, number)])

    def _apply_configs(self, delta: MetadataDelta) -> None:
        for kind, name in delta.configs_changed:
            if kind is ConfigResourceType.TOPIC:
                self._configure(name)
            elif kind is ConfigResourceType.BROKER:
                is_running = bool(self._to_configure)
                self._to_configure.update(self._image.topics)  # topics inherit what the broker sets
                if not is_running:
                    self._steps.run(self._configure_all())

    def _configure_all(self) -> Steps[None]:
        while self._to_configure:
            self._configure(self._to_configure.pop())
            if self._to_configure:
                yield None

    def _configure(self, name: str) -> None:
        topic = self._image.topics.get(name)
        if topic is None:
            return
        config = self.log_config_for(name)
        for number in topic.partitions:
            partition = self.by_name.get((name, number))
            if partition is not None:
                partition.log.config = config
