"""Checkpoints the recovery points, log start offsets, high watermarks and cleaner offsets of all logs.

`directory_checkpoints.py` computes the contents and `checkpoint_writes.py` writes them. This module tracks
which logs are in each directory, including those that could not be opened.

A write collects all its offsets in one step, so that none is outdated when the write is queued.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial

from barnabas.storage.checkpoints import checkpoint_file, directory_checkpoints
from barnabas.storage.checkpoints.checkpoint_writes import CheckpointWrites
from barnabas.storage.log import Log
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.topic_partition import TopicPartition
from barnabas.system.worker import RunBlocking
from barnabas.timing.shared_work import SharedWork
from barnabas.timing.steps import StepRunner, Steps, gather, wait_for

Offsets = dict[TopicPartition, int]
Logs = Mapping[TopicPartition, Log]


class LogCheckpoints:
    """Writes each directory's checkpoints: recovery points, log starts, high watermarks, cleaner offsets.

    Attributes:
        writes: must be stopped at shutdown.
        unopened_starts: by directory, the checkpointed start offsets of logs that could not be opened. Every
            write repeats them.
        unopened_points: likewise their recovery points, without which the next startup would truncate them.
        unopened_marks: their high watermarks, of all directories.
        read_cleaner_offsets: by directory, the cleaner checkpoint as read at startup.
        cleaner_offsets: the first dirty offset of each compacted log.
        arriving: by directory, the logs that are moving there. It checkpoints their start offsets too.
    """

    def __init__(
        self,
        directories: Sequence[LogDirectory],
        logs: Mapping[TopicPartition, Log],
        run_blocking: RunBlocking,
    ) -> None:
        self._directories = directories
        self._logs = logs
        self.writes = CheckpointWrites(run_blocking)
        self._epoch_writes: SharedWork[Log] = SharedWork(lambda _, work, done: run_blocking(work, done))
        self._awaited_starts: dict[str, list[Callable[[None], None]]] = {}  # callbacks, by directory
        self.unopened_starts: dict[str, dict[TopicPartition, int | None]] = {
            directory.path: {} for directory in directories
        }
        self.unopened_points: dict[str, dict[TopicPartition, int]] = {
            directory.path: {} for directory in directories
        }
        self.unopened_marks: dict[TopicPartition, int] = {}
        self.read_cleaner_offsets: dict[str, Mapping[TopicPartition, int]] = {}
        self.cleaner_offsets: dict[TopicPartition, int] = {}
        self.arriving: dict[str, dict[TopicPartition, Log]] = {one.path: {} for one in directories}
        self._cleaned: set[str] = set()  # directories that have a cleaner checkpoint

    def load_cleaner_offsets(self, directory: LogDirectory) -> None:
        """Adopt a directory's cleaner offsets. Call once, after its logs are open.

        An offset beyond its log's end is dropped, or new records would count as clean.
        """
        offsets = self.read_cleaner_offsets.pop(directory.path, {})
        if offsets:
            self._cleaned.add(directory.path)
        unopened = self.unopened_starts[directory.path]
        for key, offset in offsets.items():
            known = self._logs.get(key)
            if key in unopened or (
                known is not None and known.directory is directory and offset <= known.log_end_offset
            ):
                self.cleaner_offsets[key] = offset
        if any(key not in self.cleaner_offsets for key in offsets):
            self._write_cleaner_offsets(directory)  # or a new log of that name would count as clean

    def was_compacted(self, key: TopicPartition) -> bool:
        return key in self.cleaner_offsets or any(key in read for read in self.read_cleaner_offsets.values())

    def cleaned_to(self, key: TopicPartition, directory: LogDirectory, offset: int) -> None:
        """Record that a log is compacted up to `offset`, and schedule a write of the cleaner checkpoint."""
        self.cleaner_offsets[key] = offset
        self._write_cleaner_offsets(directory)

    def forget_cleaned(self, key: TopicPartition, directory: LogDirectory) -> None:
        """Remove the first dirty offset of a log that left the directory, and schedule a write."""
        if self.cleaner_offsets.pop(key, None) is not None:
            self._write_cleaner_offsets(directory)

    def cleaned_part_moved(self, key: TopicPartition, origin: LogDirectory, target: LogDirectory) -> None:
        """Schedule a write of both directories' cleaner checkpoints after a compacted log has moved."""
        if key in self.cleaner_offsets:
            self._write_cleaner_offsets(target)
            self._write_cleaner_offsets(origin)

    def _write_cleaner_offsets(self, directory: LogDirectory) -> None:
        self._cleaned.add(directory.path)
        if directory.online:
            try:
                name = checkpoint_file.CLEANER_OFFSET_FILE
                self.writes.write_later(directory, name, self._cleaner_offsets(directory))
            except OSError as error:
                directory.failed(error, f"writing {checkpoint_file.CLEANER_OFFSET_FILE}")

    def _cleaner_offsets(self, directory: LogDirectory) -> dict[TopicPartition, int]:
        here = (*self.logs_of(directory), *self.unopened_starts[directory.path])
        return {key: self.cleaner_offsets[key] for key in here if key in self.cleaner_offsets}

    def write_epochs(self) -> Steps[None]:
        """Write the changed leader epochs of all logs, so that `write_recovery_points` can pass them."""
        for known in reversed(list(self._logs.values())):
            yield None
            yield from self.write_epochs_of(known)

    def write_epochs_of(self, known: Log) -> Steps[None]:
        """Wait for `write_epochs_later`. If the log changes meanwhile, its epochs may stay unwritten."""
        if known.leader_epochs.is_outdated(known.recovery_point):
            yield from wait_for(partial(self.write_epochs_later, known))

    def write_epochs_later(self, known: Log, then: Callable[[None], None] | None = None) -> None:
        """Write a log's leader epochs, with the syncs on a worker thread. A failure fails its directory."""
        key, epochs, moves = TopicPartition(known.topic, known.partition), known.leader_epochs, known.moves
        directory = known.directory

        def is_same_log() -> bool:
            is_open = self._logs.get(key) is known and directory.online
            return is_open and known.moves == moves and known.leader_epochs is epochs

        def steps() -> Steps[None]:
            try:
                if is_same_log():
                    yield from epochs.persist_in_steps(directory.disk, is_same_log)
            except OSError as error:
                directory.failed(error, f"writing the leader epochs of {known.name}")

        self._epoch_writes.run(known, steps, then)

    def write_recovery_points(self) -> None:
        """Schedule a write of all recovery points. Run `write_epochs` first, or some may not rise."""
        self._each_directory(self._recovery_points, checkpoint_file.RECOVERY_POINT_FILE)

    def write_log_starts(self) -> None:
        self._each_directory(self._log_starts, checkpoint_file.LOG_START_OFFSET_FILE)

    def when_log_starts_are_written(self, changed: Iterable[LogDirectory], then: Callable[[], None]) -> None:
        """Checkpoint the directories' log start offsets; call back once each is durable or offline.

        Calls that arrive during a write share the next one.
        """

        def steps() -> Steps[None]:
            yield from gather([one for one in changed if one.online], self._await_starts)
            then()

        StepRunner().run(steps())

    def _await_starts(self, directory: LogDirectory, done: Callable[[None], None]) -> None:
        waiting = self._awaited_starts.setdefault(directory.path, [])
        waiting.append(done)
        if len(waiting) == 1:
            self._write_awaited_starts(directory)

    def _write_awaited_starts(self, directory: LogDirectory) -> None:
        waiting = self._awaited_starts[directory.path]
        served = waiting.copy()

        def written() -> None:
            del waiting[: len(served)]
            if waiting:
                self._write_awaited_starts(directory)
            for done in served:
                done(None)

        name = checkpoint_file.LOG_START_OFFSET_FILE
        self.writes.write_later(directory, name, self._log_starts(directory), written)

    def write_high_watermarks(self, high_watermarks: Mapping[tuple[str, int], int]) -> None:
        """Schedule a write of the high watermarks. A failure takes its directory offline."""
        self._each_directory(partial(self._marks, high_watermarks), checkpoint_file.HIGH_WATERMARK_FILE)

    def _marks(self, known: Mapping[tuple[str, int], int], directory: LogDirectory) -> Offsets:
        unopened = self.unopened_starts[directory.path].keys() & self.unopened_marks.keys()
        marks = directory_checkpoints.high_watermarks(self.logs_of(directory), known)
        return marks | {key: self.unopened_marks[key] for key in sorted(unopened)}

    def rewrite_now(self, marks: Mapping[tuple[str, int], int]) -> None:
        """Write all checkpoints before returning. Raises OSError, after reporting it to its directory."""
        for directory in self._directories:
            if directory.online:
                try:
                    self.write_recovery_points_now(directory)
                    self._write_others_now(directory, marks)
                except OSError as error:
                    directory.failed(error, "rewriting the checkpoints")
                    raise

    def write_final(self, directory: LogDirectory, marks: Mapping[tuple[str, int], int] | None) -> None:
        """Write all checkpoints of a directory whose logs are closed, before returning. Raises OSError.

        Args:
            marks: the high watermarks; None leaves that file as it is.
        """
        points = directory_checkpoints.recovery_points(self.logs_of(directory))
        closed = self.unopened_points[directory.path] | {key: int(point) for key, point in points.items()}
        self.writes.write_now(directory, checkpoint_file.RECOVERY_POINT_FILE, closed)
        self._write_others_now(directory, marks)

    def _write_others_now(self, directory: LogDirectory, marks: Mapping[tuple[str, int], int] | None) -> None:
        self.write_log_starts_now(directory)
        if directory.path in self._cleaned:
            cleaned = self._cleaner_offsets(directory)
            self.writes.write_now(directory, checkpoint_file.CLEANER_OFFSET_FILE, cleaned)
        if marks is not None:
            self.writes.write_now(
                directory, checkpoint_file.HIGH_WATERMARK_FILE, self._marks(marks, directory)
            )

    def write_recovery_points_now(self, directory: LogDirectory) -> None:
        """Write the recovery points of a directory before returning. Raises OSError."""
        points = self._recovery_points(directory)
        self.writes.write_now(directory, checkpoint_file.RECOVERY_POINT_FILE, points)

    def write_log_starts_now(self, directory: LogDirectory) -> None:
        """Write the log start offsets of a directory before returning. Raises OSError."""
        self.writes.write_now(directory, checkpoint_file.LOG_START_OFFSET_FILE, self._log_starts(directory))

    def recovery_point_lowered(self, changed: Log) -> None:
        """Checkpoint a lowered recovery point now, before truncating. Raises KAFKA_STORAGE_ERROR."""
        directory = changed.directory
        self._lower_cleaner_offset(changed, changed.recovery_point)
        try:
            self.write_recovery_points_now(directory)
        except OSError as error:
            raise directory.failed(error, f"writing {checkpoint_file.RECOVERY_POINT_FILE}") from error

    def lower_recovery_point(self, log: Log, offset: int, then: Callable[[], None]) -> None:
        """Lower a log's recovery point below `offset`, checkpoint it in the background, then call back.

        A truncation to `offset` then has no checkpoint to write.

        Args:
            then: also called if the directory has gone offline.
        """
        durability = log.durability
        # Below the truncation offset, so that recovery also checks the segment that ends there.
        point = durability.recovery_point = min(durability.recovery_point, max(0, offset - 1))
        self._lower_cleaner_offset(log, offset)
        if durability.checkpointed_point <= point:
            then()
            return
        cuts = durability.cuts

        def written() -> None:
            if durability.cuts == cuts and durability.recovery_point <= point:
                durability.checkpointed_point = point
            then()

        points = self._recovery_points(log.directory)
        self.writes.write_later(log.directory, checkpoint_file.RECOVERY_POINT_FILE, points, written)

    def _lower_cleaner_offset(self, log: Log, offset: int) -> None:
        key = TopicPartition(log.topic, log.partition)
        if self.cleaner_offsets.get(key, 0) > offset:
            self.cleaned_to(key, log.directory, offset)

    def logs_of(self, directory: LogDirectory) -> dict[TopicPartition, Log]:
        if len(self._directories) == 1 and self._directories[0] is directory:
            return dict(self._logs)  # much faster, because a copy does not hash the keys again
        return {key: known for key, known in self._logs.items() if known.directory is directory}

    def _each_directory(self, of: Callable[[LogDirectory], dict[TopicPartition, int]], name: str) -> None:
        for directory in self._directories:
            if directory.online:
                try:
                    self.writes.write_later(directory, name, of(directory))
                except OSError as error:
                    self.writes.failed(directory, name, error)

    def _recovery_points(self, directory: LogDirectory) -> Offsets:
        points = directory_checkpoints.recovery_points(self.logs_of(directory))
        return self.unopened_points[directory.path] | points

    def _log_starts(self, directory: LogDirectory) -> Offsets:
        logs = self.logs_of(directory)
        logs |= self.arriving[directory.path]
        return directory_checkpoints.log_starts(logs, self.unopened_starts[directory.path])
