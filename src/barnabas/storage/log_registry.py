"""The open logs of a broker: lookup, creation, deletion, checkpoints and moves between directories."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any

from barnabas.base.durations import DurationHistogram
from barnabas.base.entropy import Entropy
from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.timeline import Timeline
from barnabas.storage.checkpoints.log_checkpoints import LogCheckpoints
from barnabas.storage.checkpoints.stale_entries import StaleEntries
from barnabas.storage.deletions import PendingDeletions
from barnabas.storage.flush.group_commit import GroupCommit
from barnabas.storage.letter_case import require_free_name
from barnabas.storage.loading.directory_loading import LoadedDirectory
from barnabas.storage.loading.evidence import without_checkpoints
from barnabas.storage.loading.recovery import OpeningLog, open_log
from barnabas.storage.log import Log
from barnabas.storage.log_config import LogConfig
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.log_manager_config import LogManagerConfig
from barnabas.storage.log_moves.placement import LogPlacement
from barnabas.storage.partition_directory import FUTURE_SUFFIX, delete_name, stray_name
from barnabas.storage.producer_state.limit import ProducerLimit
from barnabas.storage.repair.damaged_logs import DamagedLogs
from barnabas.storage.segment_cache import SegmentCache
from barnabas.storage.topic_partition import TopicPartition
from barnabas.system.disk import Disk
from barnabas.system.worker import RunBlocking
from barnabas.timing.shared_work import SharedWork
from barnabas.timing.steps import Steps

if TYPE_CHECKING:  # imported when a log moves
    from barnabas.storage.log_moves.future_logs import FutureLogs

log = logging.getLogger(__name__)


class LogRegistry:
    """Looks up, creates, deletes and checkpoints a broker's logs. See LogManager for the arguments.

    Attributes:
        logs: the open logs; read-only for callers.
        damaged: those that are damaged, and the logs that could not be opened.
        run_number: see `Log.run_number`.
        high_watermarks: as checkpointed before this startup; an entry is removed with its log.
        config: replaced when the broker's configs change.
        group_commit: syncs logs that reach `flush.messages`; must be stopped at shutdown.
        checkpoints: the periodic checkpoint files; its `writes` must be stopped at shutdown.
        make_future_logs: set by the owner of the worker threads; called when the first log moves.
        made_future_logs: its result; None until then.
    """

    def __init__(
        self,
        *,
        disk: Disk,
        clock: Timeline,
        entropy: Entropy,
        directories: Sequence[LogDirectory],
        config: LogManagerConfig,
        run_blocking: RunBlocking,
        run_syncs: RunBlocking,
        run_housekeeping: RunBlocking,
        call_at_turn_end: Callable[[Callable[[], None]], None] | None,
    ) -> None:
        self._clock = clock
        self._entropy = entropy
        self.config = config
        self.directories = directories
        self.logs: dict[TopicPartition, Log] = {}
        self.damaged = DamagedLogs(self, disk, run_blocking)
        self.run_number: int | None = None
        self.high_watermarks: dict[tuple[str, int], int] = {}
        # Set by the replica layer. Nothing expires in a partition for which it returns None.
        self.retention_high_watermark: Callable[[TopicPartition], int | None] = lambda _: None
        self._producer_limit = ProducerLimit(
            config.producer_id_max_count,
            lambda: sum([len(one.producers.producers) for one in self.logs.values()]),
            clock,
        )
        self.placement = LogPlacement(directories)
        self.flush_times = DurationHistogram()
        self.group_commit = GroupCommit(
            self.logs, run_syncs, call_at_turn_end, self.flush_times, config.flush_threads_per_data_dir
        )
        self._topic_id_writes = {
            directory: SharedWork(partial(self.group_commit.run_job, directory)) for directory in directories
        }
        self.checkpoints = LogCheckpoints(directories, self.logs, run_blocking)
        self.make_future_logs: Callable[[PendingDeletions], FutureLogs] | None = None
        self.made_future_logs: FutureLogs | None = None
        self.cache = SegmentCache(config.sealed_index_bytes_max, config.sealed_files_max)
        self.deletions = PendingDeletions(disk, run_housekeeping)
        self.deletions.on_error = self._on_unlink_error
        self.stale = StaleEntries(self.checkpoints)
        for directory in directories:
            directory.on_missing_file = self.damaged.file_is_missing

    # Logs --------------------------------------------------------------------------------------

    def get(self, topic: str, partition: int) -> Log | None:
        """Return an open log, or None. Its directory may be offline."""
        return self.logs.get(TopicPartition(topic, partition))

    def get_or_create(
        self, topic: str, partition: int, topic_id: bytes | None, config: LogConfig, *, is_new: bool = True
    ) -> Log:
        """Return a log, or create it in its preferred directory or else the one with the fewest logs.

        Args:
            is_new: the partition was just created, so no offline directory can have its log.

        Raises:
            ApiError: INCONSISTENT_TOPIC_ID if the log belongs to another topic of that name,
                KAFKA_STORAGE_ERROR, which may be a NameTakenError.
        """
        key = TopicPartition(topic, partition)
        known = self.logs.get(key)
        if known is not None:
            if topic_id is not None and known.topic_id not in (None, topic_id):
                raise ApiError(ErrorCode.INCONSISTENT_TOPIC_ID, f"{key} on disk belongs to another topic id")
            known.directory.check()
            if topic_id is not None:
                known.assign_topic_id(topic_id)
            known.config = config
            return known
        if key in self.damaged.conditions:
            raise ApiError(ErrorCode.KAFKA_STORAGE_ERROR, self.damaged.conditions[key].reason)
        if not is_new and not all(directory.online for directory in self.directories):
            raise ApiError(ErrorCode.KAFKA_STORAGE_ERROR, f"{key} may be in a directory that is offline")
        for directory in self.directories:
            require_free_name(key, directory, self.logs)
        if not is_new and key in self.stale.listed:
            log.warning(
                "%s is in a checkpoint, but its directory is missing; creating it empty, so its "
                "records must come from another replica or a backup",
                key,
            )
        for directory in self.placement.candidates(key):
            path = f"{directory.path}/{key}"
            directory.require_room()  # the full ones come last
            try:
                self._forget_stale(key)
                directory.require_in_place()
                made = self.open_in(directory, key, path, config, topic_id=topic_id)
            except OSError as error:
                directory.failed(error, f"creating {key}")
            except ApiError:
                if directory.online or directory.disk.exists(path):
                    raise  # creating it elsewhere would leave two copies when the directory returns
            else:
                self.add(key, made)
                return made
        raise ApiError(ErrorCode.KAFKA_STORAGE_ERROR, f"no log directory is online to create {key} in")

    def open_in(
        self,
        directory: LogDirectory,
        key: TopicPartition,
        path: str,
        config: LogConfig,
        *,
        topic_id: bytes | None = None,
        log_start_offset: int = 0,
    ) -> Log:
        """Open or create a log, ignoring checkpoints; `add` registers it. Raises KAFKA_STORAGE_ERROR."""
        evidence = without_checkpoints(config, log_start_offset)
        opening = self.opening_of(directory, key, path, config, topic_id=topic_id, evidence=evidence)
        return open_log(opening).log

    def opening_of(
        self, directory: LogDirectory, key: TopicPartition, path: str, config: LogConfig, **known: Any
    ) -> OpeningLog:
        """Return an OpeningLog with these further arguments."""
        return OpeningLog(
            directory=directory, path=path, topic=key.topic, partition=key.partition,
            config=config, clock=self._clock, cache=self.cache, deletions=self.deletions,
            random_below=self._entropy.random_below,
            producer_expiration_ms=self.config.producer_id_expiration_ms, **known,
        )  # fmt: skip

    def add(self, key: TopicPartition, opened: Log) -> None:
        self.logs[key] = opened
        opened.flushes = self.group_commit
        opened.run_number = self.run_number
        self.damaged.watch(key, opened)
        opened.producers.admit = self._producer_limit.admit
        opened.directory.log_count += 1
        opened.durability.on_lowered = lambda: self.checkpoints.recovery_point_lowered(opened)

    def forget_deleted(self, names: Iterable[tuple[str, int]]) -> None:
        """Rewrite the checkpoints now, if they may list a deleted log that had one of these names.

        Raises:
            ApiError: KAFKA_STORAGE_ERROR.
        """
        try:
            for name in names:
                self._forget_stale(TopicPartition(*name))
        except OSError as error:
            raise ApiError(ErrorCode.KAFKA_STORAGE_ERROR, f"rewriting the checkpoints: {error}") from error

    def _forget_stale(self, key: TopicPartition) -> None:
        if key in self.stale:
            now = {one: at for one in self.logs if (at := self.retention_high_watermark(one)) is not None}
            self.stale.remove_now(key, self.high_watermarks | now)

    def delete(self, topic: str, partition: int) -> None:
        """Delete a log: rename its directory to `-delete` now, and unlink it after file.delete.delay.ms.

        Slices in flight stay valid. An unknown log is ignored.

        Raises:
            ApiError: KAFKA_STORAGE_ERROR.
        """
        key = TopicPartition(topic, partition)
        gone = self.logs.pop(key, None)
        if gone is None:
            return
        self._move_away(key, gone, delete_name(key, self._entropy.random_bytes(16).hex()))
        self.deletions.add(gone.path, self._clock.monotonic_ms() + gone.config.file_delete_delay_ms)

    def set_aside(self, topic: str, partition: int) -> None:
        """Rename an unknown log, or one of `misfits`, to `-stray`; its records are kept.

        Raises:
            ApiError: KAFKA_STORAGE_ERROR.
        """
        key = TopicPartition(topic, partition)
        gone = self.logs.pop(key, None)
        if gone is not None:
            log.warning("%s is unknown to the metadata; renaming it to -stray", key)
            self._move_away(key, gone, self._stray_name(key))
        for directory in self.directories:
            is_unopened_here = key in self.checkpoints.unopened_starts[directory.path]
            if is_unopened_here and key in self.damaged.misfits and directory.online:
                self._set_unopened_aside(key, directory)

    def _stray_name(self, key: TopicPartition) -> str:
        return stray_name(key, self._entropy.random_bytes(16).hex())

    def _set_unopened_aside(self, key: TopicPartition, directory: LogDirectory) -> None:
        log.warning("%s cannot be opened; renaming it to -stray", key)
        path = f"{directory.path}/{key}"
        try:
            with suppress(FileNotFoundError):  # its loss is what kept it from opening
                directory.disk.rename(path, f"{directory.path}/{self._stray_name(key)}")
            directory.disk.sync_dir(directory.path)  # before the checkpoints forget it
        except OSError as error:
            raise directory.failed(error, f"renaming {path}") from error
        self._forget_unopened(key, directory)

    def _forget_unopened(self, key: TopicPartition, directory: LogDirectory) -> None:
        del self.damaged.conditions[key], self.checkpoints.unopened_starts[directory.path][key]
        self.checkpoints.unopened_points[directory.path].pop(key, None)
        self.checkpoints.forget_cleaned(key, directory)
        self.stale.list_all([key])

    def _move_away(self, key: TopicPartition, gone: Log, name: str) -> None:
        if self.made_future_logs is not None:
            self.made_future_logs.forget(key)
        self.high_watermarks.pop(key, None)
        self.damaged.conditions.pop(key, None)
        gone.run_number = gone.on_damage = None  # a sync or a read may still finish
        self.checkpoints.forget_cleaned(key, gone.directory)
        self.stale.add(key)
        gone.directory.log_count -= 1
        gone.directory.check()
        gone.move_directory(f"{gone.directory.path}/{name}")
        gone.abandon()

    def lower_recovery_point(self, changed: Log, offset: int, then: Callable[[None], None]) -> None:
        self.checkpoints.lower_recovery_point(changed, offset, lambda: then(None))

    def sync_cut(self, changed: Log, then: Callable[[None], None]) -> None:
        """Sync a log's last truncation on a worker thread, then call back, even if the sync failed.

        Raises:
            ApiError: KAFKA_STORAGE_ERROR.
        """
        work = changed.begin_cut_sync()
        if work is None:
            then(None)
            return

        def done(error: OSError | None) -> None:
            with suppress(ApiError):
                changed.finish_flush(work, error)
            then(None)

        self.group_commit.run_job(changed.directory, changed, work.run, done)

    def store_topic_id(self, new: Log, then: Callable[[None], None]) -> None:
        """Make a log's partition.metadata durable on a sync thread, then call back, even after an error.

        Calls that arrive meanwhile share the write, and are called back in order.
        """
        key = TopicPartition(new.topic, new.partition)

        def steps() -> Steps[None]:
            with suppress(ApiError):
                yield from new.store_topic_id(lambda: self.logs.get(key) is new)

        self._topic_id_writes[new.directory].run(new, steps, then)

    @property
    def copying(self) -> set[TopicPartition]:
        """The logs of which an earlier release began a copy that has not caught up."""
        return {key for key, one in self.damaged.conditions.items() if one.is_copy}

    def logs_of(self, directory: LogDirectory) -> dict[TopicPartition, Log]:
        return self.checkpoints.logs_of(directory)

    def drop_logs_of(self, directory: LogDirectory) -> None:
        """Close and forget the logs of a directory that failed during startup."""
        for key, known in self.logs_of(directory).items():
            known.abandon()
            del self.logs[key]
            self.damaged.conditions.pop(key, None)
        directory.log_count = 0

    def _on_unlink_error(self, path: str, error: OSError) -> None:
        """Treat a failed unlink as a disk failure, as Kafka does."""
        for directory in self.directories:
            if path.startswith(f"{directory.path}/") and directory.online:
                directory.failed(error, f"deleting {path}")

    # Checkpoints -------------------------------------------------------------------------------

    def adopt_checkpoints(self, directory: LogDirectory, loaded: LoadedDirectory) -> None:
        """Remember a directory's checkpointed offsets and unopened logs. Call after its logs were added."""
        self.damaged.adopt_loaded(loaded)
        self.checkpoints.read_cleaner_offsets[directory.path] = loaded.cleaner_offsets
        self.checkpoints.unopened_starts[directory.path] = loaded.unopened_starts
        self.checkpoints.unopened_points[directory.path] = loaded.unopened_points
        self.checkpoints.unopened_marks |= loaded.unopened_marks
        self.high_watermarks.update(loaded.high_watermarks)
        self.stale.list_all(
            key for key in loaded.checkpointed if key not in self.logs and key not in self.damaged.conditions
        )

    def checkpoint_high_watermarks(self, high_watermarks: Mapping[tuple[str, int], int]) -> None:
        self.checkpoints.write_high_watermarks(high_watermarks)

    def when_log_starts_are_written(self, changed: Iterable[LogDirectory], then: Callable[[], None]) -> None:
        self.checkpoints.when_log_starts_are_written(changed, then)

    # Moves -------------------------------------------------------------------------------------

    @property
    def future_logs(self) -> FutureLogs:
        """Moves logs between directories (KIP-113). Imported and created on first use."""
        if self.made_future_logs is None:
            assert self.make_future_logs is not None, "these logs were made without moves"
            self.made_future_logs = self.make_future_logs(self.deletions)
        return self.made_future_logs

    @property
    def moving(self) -> Collection[TopicPartition]:
        return () if self.made_future_logs is None else self.made_future_logs.moves

    def settle_future_logs(self, assigned: Callable[[TopicPartition], str | None]) -> None:
        """Resume the moves that were unfinished at shutdown; see FutureLogs.settle."""
        if any(
            name.endswith(FUTURE_SUFFIX)
            for directory in self.directories
            if directory.online
            for name in directory.disk.list_dir(directory.path)
        ):
            self.future_logs.settle(assigned)
