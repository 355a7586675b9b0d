"""The growing copy of a log that is moving to another directory (KIP-113).

The files are copied byte for byte, oldest segment first, into `<topic>-<partition>.<32 hex>-future`. Each
step compares the copy with the current segments, to pick up appends, deletions and replacements. Finally the
same Log object switches to the copy. Its state stays valid, so parked fetches, sessions and coordinators are
unaffected.
"""

import errno

from barnabas.base.errors import ApiError
from barnabas.storage.checkpoints import checkpoint_file
from barnabas.storage.log import Log
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.log_moves.copy_step import CopyStep, SourceReadError
from barnabas.storage.log_notes import COPYING_FILE, DAMAGED_FILE, SUSPECT_FILE
from barnabas.storage.partition_metadata import FILE_NAME as PARTITION_METADATA_FILE
from barnabas.storage.partition_metadata import write_topic_id
from barnabas.storage.quarantine import SUFFIX as QUARANTINE_SUFFIX
from barnabas.storage.segment import LOG_SUFFIX, SEGMENT_SUFFIXES, LogSegment, file_stem
from barnabas.system.region import LeasedFile

STEP_BYTES = 1024 * 1024
"""The most bytes copied per step."""

REST_BYTES_MAX = 256 * 1024
"""The most bytes left to copy in the final switch, which blocks the event loop."""

UNSYNCED_BYTES_MAX = 1024 * 1024
UNSYNCED_FILES_MAX = 16
"""The most bytes and files left to sync in the final switch."""

SYNC_EVERY_BYTES = 64 * 1024 * 1024
"""Keeps a large copy from filling the page cache with dirty pages."""


class FutureLog:
    """Copies a log step by step to `path` in another log directory, while it is still appended to.

    Attributes:
        end_offset: the copy has every record below it.
    """

    __slots__ = (
        "_copied",
        "_cuts",
        "_limit_doublings",
        "_reached",
        "_repairs",
        "_snapshots",
        "_unsynced",
        "_unsynced_bytes",
        "_whole",
        "directory",
        "end_offset",
        "path",
        "source",
    )

    def __init__(self, source: Log, directory: LogDirectory, path: str) -> None:
        self.source = source
        self.directory = directory
        self.path = path
        self.end_offset = source.segments.first.base_offset
        self._copied: dict[LogSegment, int] = {}  # bytes copied per segment
        self._whole: set[LogSegment] = set()  # sealed and fully copied
        self._snapshots: set[int] = set()
        self._unsynced: dict[str, None] = {}
        self._unsynced_bytes = 0
        self._cuts, self._repairs = source.durability.cuts, source.repair_count
        self._limit_doublings = 0
        self._reached = self.end_offset  # `end_offset` after the running step

    def __repr__(self) -> str:
        return f"FutureLog({self.path}, {self.size} bytes)"

    @property
    def size(self) -> int:
        return sum(self._copied.values())

    def make(self) -> None:
        """Create the copy's directory, or empty an earlier one. Raises KAFKA_STORAGE_ERROR."""
        disk, source = self.directory.disk, self.source
        self.directory.check()
        try:
            disk.make_dir(self.path)
            self.clear()
            if source.topic_id is not None:
                write_topic_id(disk, self.path, source.topic_id)
            disk.sync_dir(self.directory.path)
        except OSError as error:
            raise self.directory.failed(error, f"creating {self.path}") from error

    def clear(self) -> None:
        """Unlink the copied files, because a partial one would be trusted after a clean shutdown.

        partition.metadata stays, because Kafka would not start without it. Raises OSError.
        """
        for name in self.directory.disk.list_dir(self.path):
            if name != PARTITION_METADATA_FILE:
                self.directory.disk.unlink(f"{self.path}/{name}")

    # Steps -------------------------------------------------------------------------------------

    def next_step(self, bytes_max: int = STEP_BYTES) -> CopyStep | None:
        """Return the next copy step; None once `finish` can copy the rest. Raises KAFKA_STORAGE_ERROR."""
        self.source.directory.check()
        self.directory.check()
        step = CopyStep(self.directory.disk)
        try:
            return step if self._fill(step, bytes_max) else None
        except OSError as error:
            step.release()
            raise self.source.directory.failed(error, f"moving {self.source.name}") from error

    def _fill(self, step: CopyStep, bytes_max: int) -> bool:
        """Add the next removals, copies or syncs to `step`. Return False if only the final switch is left."""
        self._remove_stale_copies(step)
        if self._copy_quarantine(step):
            return True
        if self._unsynced_bytes >= SYNC_EVERY_BYTES:
            self._sync(step)
        elif self._is_much_left() or not step.is_empty:
            self._add_copies(step, bytes_max)
        elif (
            self._unsynced_bytes > self._allowed(UNSYNCED_BYTES_MAX)
            or len(self._unsynced) > UNSYNCED_FILES_MAX
        ):
            # Raise the limits each time, so that a log with fast appends still completes its move.
            self._limit_doublings += 1
            self._sync(step)
        else:
            return False
        return True

    def step_is_done(self, step: CopyStep) -> None:
        """Record a finished copy step's progress. Raises KAFKA_STORAGE_ERROR if a source file was short."""
        step.release()
        self._check_complete(step)
        self.end_offset = self._reached

    def _check_complete(self, step: CopyStep) -> None:
        if step.missing is not None and self._cuts == self.source.durability.cuts:
            error = OSError(errno.EIO, "the file is shorter than what was written to it", step.missing)
            raise self.failed(SourceReadError(error)) from error

    def finish(self) -> None:
        """Copy the rest and sync the whole copy before returning. Raises KAFKA_STORAGE_ERROR."""
        source, step = self.source, CopyStep(self.directory.disk)
        try:
            self._remove_stale_copies(step)
            source.segments.active.write_indexes(even_if_empty=True)
            for segment in source.segments:
                if segment not in self._whole:
                    self._copy_range(step, segment, segment.size)
                    self._copy_indexes(step, segment)
        except OSError as error:
            step.release()
            raise source.directory.failed(error, f"moving {source.name}") from error
        self._copy_snapshots(step, source.producers.snapshot_offsets)
        epochs = checkpoint_file.content_of(f"{e} {s}" for e, s in source.leader_epochs.entries)
        step.write(f"{self.path}/{checkpoint_file.LEADER_EPOCH_FILE}", epochs)
        step.sync([f"{self.path}/{checkpoint_file.LEADER_EPOCH_FILE}"])
        self._sync(step)
        step.sync_dir(self.path)
        try:
            step.run()
        except OSError as error:
            raise self.failed(error) from error
        finally:
            step.release()
        self._check_complete(step)
        self.end_offset = source.log_end_offset

    def failed(self, error: OSError) -> ApiError:
        """Take the source or target directory offline, whichever failed; return the error to raise."""
        directory = self.source.directory if isinstance(error, SourceReadError) else self.directory
        return directory.failed(error, f"moving {self.source.name} to {self.directory.path}")

    # Building a step -----------------------------------------------------------------------------

    def _allowed(self, bytes_max: int) -> int:
        return bytes_max << min(self._limit_doublings, 8)

    def _remaining_bytes(self) -> int:
        copied = self._copied
        return sum(segment.size - copied.get(segment, 0) for segment in self.source.segments)

    def _is_much_left(self) -> bool:
        incomplete = len(self.source.segments) - len(self._whole)
        return self._remaining_bytes() > self._allowed(REST_BYTES_MAX) or incomplete > UNSYNCED_FILES_MAX // 4

    def _remove_stale_copies(self, step: CopyStep) -> None:
        """Remove the copies of deleted segments. After a truncation or repair, which are rare, remove all."""
        source = self.source
        if (source.durability.cuts, source.repair_count) != (self._cuts, self._repairs):
            self._cuts, self._repairs = source.durability.cuts, source.repair_count
            gone = list(self._copied)
        else:
            there = set(source.segments)
            gone = [segment for segment in self._copied if segment not in there]
        for segment in gone:
            step.remove(self._paths(segment))
            del self._copied[segment]
            self._whole.discard(segment)

    def _add_copies(self, step: CopyStep, bytes_max: int) -> None:
        for segment in self.source.segments:
            if segment in self._whole:
                continue
            has = self._copied.get(segment, 0)
            end = min(segment.size, has + bytes_max - step.copied_bytes)
            self._copy_range(step, segment, end)
            self._reached = segment.base_offset
            if end < segment.size:
                return
            if segment.sealed:
                self._copy_indexes(step, segment)
                self._copy_snapshots(step, {segment.base_offset} & self.source.producers.snapshot_offsets)
                self._whole.add(segment)
        self._reached = self.source.log_end_offset

    def _copy_range(self, step: CopyStep, segment: LogSegment, end: int) -> None:
        has = self._copied.get(segment, 0)
        target = file_stem(self.path, segment.base_offset) + LOG_SUFFIX
        if end > has:
            step.copy_range(segment.leased, has, end - has, target)
            self._unsynced[target] = None
            self._unsynced_bytes += end - has
        elif not end:
            step.write(target, b"")
            self._unsynced[target] = None
        self._copied[segment] = end

    def _copy_quarantine(self, step: CopyStep) -> bool:
        """Add the next quarantine file or marker that the copy lacks; return whether there was one."""
        disk = self.directory.disk
        for name in disk.list_dir(self.source.path):
            target = f"{self.path}/{name}"
            if name.endswith(
                (QUARANTINE_SUFFIX, SUSPECT_FILE, DAMAGED_FILE, COPYING_FILE)
            ) and not disk.exists(target):
                leased = LeasedFile(disk.open_readonly(f"{self.source.path}/{name}"))
                step.copy_range(leased, 0, leased.file.size(), target)
                leased.release()
                step.sync([target])
                return True
        return False

    def _copy_indexes(self, step: CopyStep, segment: LogSegment) -> None:
        sources = segment.index_paths()
        for source, target in zip(sources, self._paths(segment)[1:], strict=True):
            step.copy_file(source, target)
            self._unsynced[target] = None

    def _copy_snapshots(self, step: CopyStep, offsets: set[int]) -> None:
        producers = self.source.producers
        for offset in sorted(offsets - self._snapshots):
            for source in producers.paths(offset):
                target = f"{self.path}/{source.rpartition('/')[2]}"
                step.copy_file(source, target)
                self._unsynced[target] = None
            self._snapshots.add(offset)

    def _sync(self, step: CopyStep) -> None:
        step.sync(self._unsynced)
        self._unsynced.clear()
        self._unsynced_bytes = 0

    def _paths(self, segment: LogSegment) -> list[str]:
        stem = file_stem(self.path, segment.base_offset)
        return [stem + suffix for suffix in SEGMENT_SUFFIXES]
