"""The growing copy of a log that is moving to another directory (KIP-113).

The files are copied byte for byte, oldest segment first, into `<topic>-<partition>.<32 hex>-future`. Each
step compares the copy with the current segments, to pick up appends, deletions and replacements. Finally the
same Log object switches to the copy. Its state stays valid, so parked fetches, sessions and coordinators are
unaffected.

The switch does not sync, so the copy must already be durable up to the last acknowledged record. One step
therefore syncs the whole copy, at its *sync point*, and from then on the log acknowledges nothing that needs
a sync. Appends continue, and are copied without a sync. Any other change of the log needs a new sync point.
"""

import errno
from collections.abc import Iterable
from contextlib import suppress
from typing import NamedTuple

from barnabas.base import broker_files
from barnabas.base.errors import ApiError
from barnabas.storage.checkpoints import checkpoint_file
from barnabas.storage.indexes.index_file import read_entries
from barnabas.storage.log import Log
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.log_moves.copy_step import CopyStep, SourceReadError
from barnabas.storage.offset_metadata import LogOffsetMetadata
from barnabas.storage.partition_metadata import FILE_NAME as PARTITION_METADATA_FILE
from barnabas.storage.partition_metadata import write_topic_id
from barnabas.storage.quarantine import SUFFIX as QUARANTINE_SUFFIX
from barnabas.storage.segment import LOG_SUFFIX, SEGMENT_SUFFIXES, LogSegment, file_stem
from barnabas.storage.segment_files import sync_files
from barnabas.system.region import LeasedFile

STEP_BYTES = 1024 * 1024
"""The most bytes copied per step."""

REST_BYTES_MAX = 256 * 1024
"""The most bytes left to copy in the final switch, which blocks the event loop."""

UNSYNCED_BYTES_MAX = 1024 * 1024
UNSYNCED_FILES_MAX = 16
"""The most bytes and files left to sync at the sync point, while producers wait."""

SYNC_EVERY_BYTES = 64 * 1024 * 1024
"""Keeps a large copy from filling the page cache with dirty pages."""

_COPIED_ENDINGS = tuple(
    kind.suffix
    for kind in broker_files.kinds_in(broker_files.Place.PARTITION)
    if kind.move is broker_files.Move.COPIED
)


class _SyncPoint(NamedTuple):
    """The log as it was when its whole copy was synced."""

    end: LogOffsetMetadata
    start_offset: int
    epochs: bytes


class FutureLog:
    """Copies a log step by step to `path` in another log directory, while it is still appended to.

    Attributes:
        end_offset: the copy has every record below it.
    """

    __slots__ = (
        "_copied",
        "_cuts",
        "_is_new",
        "_limit_doublings",
        "_notes",
        "_reached",
        "_repairs",
        "_snapshots",
        "_sync_point",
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
        self._notes: dict[str, bytes | None] = {}  # the content by name; None for a quarantine file
        self._unsynced: dict[str, None] = {}
        self._unsynced_bytes = 0
        self._cuts, self._repairs = source.durability.cuts, source.repair_count
        self._limit_doublings = 0
        self._is_new = True  # no step has synced the copy's directory yet
        self._sync_point: _SyncPoint | None = None
        self._reached = self.end_offset  # `end_offset` after the running step

    def __repr__(self) -> str:
        return f"FutureLog({self.path}, {self.size} bytes)"

    @property
    def size(self) -> int:
        return sum(self._copied.values())

    @property
    def has_sync_point(self) -> bool:
        """Whether the log's releases are paused, because the copy is about to replace it."""
        return self._sync_point is not None

    def drop_sync_point(self) -> None:
        if self._sync_point is not None:
            self._sync_point = None
            self.source.resume_releases()

    def make(self) -> None:
        """Create the copy's directory, or empty an earlier one, unsynced. Raises KAFKA_STORAGE_ERROR."""
        disk, source = self.directory.disk, self.source
        self.directory.check()
        try:
            disk.make_dir(self.path)
            self._clear()
            if source.topic_id is not None:
                write_topic_id(disk, self.path, source.topic_id, durable=False)
        except OSError as error:
            raise self.directory.failed(error, f"creating {self.path}") from error

    def close(self) -> None:
        """At shutdown, unlink the copied files, because the next startup would trust a partial one.

        partition.metadata stays, because Kafka would not start without it. Raises OSError.
        """
        self._clear()
        sync_files(self.directory.disk, [f"{self.path}/{PARTITION_METADATA_FILE}"])
        self.directory.disk.sync_dir(self.path)

    def _clear(self) -> None:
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
        if self._is_new:
            self._is_new = False
            step.sync([f"{self.path}/{PARTITION_METADATA_FILE}"])
            step.sync_dir(self.path)
            step.sync_dir(self.directory.path)
            return True
        self._remove_stale_copies(step)
        if self._copy_notes(step):
            self.drop_sync_point()
        elif not step.is_empty:
            self.drop_sync_point()
            self._add_copies(step, bytes_max)
        elif self._sync_point is not None:
            return self._catch_up(step, bytes_max, self._sync_point)
        elif self._unsynced_bytes >= SYNC_EVERY_BYTES:
            self._sync(step)
        elif self._is_much_left():
            self._add_copies(step, bytes_max)
        elif (
            self._unsynced_bytes > self._allowed(UNSYNCED_BYTES_MAX)
            or len(self._unsynced) > UNSYNCED_FILES_MAX
        ):
            # Raise the limits each time, so that a log with fast appends still completes its move.
            self._limit_doublings += 1
            self._sync(step)
        else:
            self._add_sync_point(step)
        return True

    def _catch_up(self, step: CopyStep, bytes_max: int, point: _SyncPoint) -> bool:
        """Add what has changed since the sync point to `step`. Return False if `finish` can do the rest."""
        source = self.source
        visible_end = source.durability.held or source.log_end_offset_metadata
        if self._is_much_left():
            self._limit_doublings += 1
            self._add_copies(step, bytes_max)
        elif (
            (point.start_offset, point.epochs) != (source.log_start_offset, source.leader_epochs.content())
            # A background flush or a changed config can expose more than the copy has synced.
            or visible_end.message_offset - point.end.message_offset >= source.config.flush_messages
        ):
            self._add_sync_point(step)
        else:
            return False
        return True

    def _add_sync_point(self, step: CopyStep) -> None:
        """Add all that recovery needs to find every record that the log has now."""
        source, epochs = self.source, self.source.leader_epochs.content()
        self._copy_rest(step)
        epochs_path = f"{self.path}/{checkpoint_file.LEADER_EPOCH_FILE}"
        step.write(epochs_path, epochs)
        step.sync([epochs_path])
        self._sync(step)
        step.sync_dir(self.path)
        if self._sync_point is None:
            source.pause_releases()
        self._sync_point = _SyncPoint(source.log_end_offset_metadata, source.log_start_offset, epochs)

    def step_is_done(self, step: CopyStep) -> None:
        """Record a finished copy step's progress. Raises KAFKA_STORAGE_ERROR if a source file was short."""
        step.release()
        self._check_complete(step)
        self.end_offset = self._reached

    def _check_complete(self, step: CopyStep) -> None:
        if step.missing is not None and self._cuts == self.source.durability.cuts:
            error = OSError(errno.EIO, "the file is shorter than what was written to it", step.missing)
            raise self.failed(SourceReadError(error)) from error

    def finish(self) -> LogOffsetMetadata:
        """Copy the rest without a sync, and return the offset up to which the copy is synced.

        Call it as soon as `next_step` has returned None. Raises KAFKA_STORAGE_ERROR.
        """
        assert self._sync_point is not None, self
        source, step = self.source, CopyStep(self.directory.disk)
        try:
            source.segments.active.write_indexes(even_if_empty=True)
            self._copy_rest(step)
            self._copy_indexes(step, source.segments.active)
        except OSError as error:
            step.release()
            raise source.directory.failed(error, f"moving {source.name}") from error
        try:
            step.run()
        except OSError as error:
            raise self.failed(error) from error
        finally:
            step.release()
        self._check_complete(step)
        return self._sync_point.end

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
            for offset in self._snapshots:
                step.remove(self._in_copy(source.producers.paths(offset)))
            self._snapshots.clear()
        else:
            there = set(source.segments)
            gone = [segment for segment in self._copied if segment not in there]
        for segment in gone:
            step.remove(self._paths(segment))
            del self._copied[segment]
            self._whole.discard(segment)

    def _copy_rest(self, step: CopyStep) -> None:
        """Add all that the copy lacks, except the active segment's indexes, which recovery rebuilds."""
        self._add_copies(step, self._remaining_bytes())
        self._copy_snapshots(step, self.source.producers.snapshot_offsets)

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

    def _copy_notes(self, step: CopyStep) -> bool:
        """Add the next note or quarantine file that is new, changed or gone; return whether there was one."""
        disk, notes = self.directory.disk, self._read_notes()
        for name in sorted(self._notes.keys() - notes.keys()):
            step.remove([f"{self.path}/{name}"])
            del self._notes[name]
            return True
        for name, content in notes.items():
            if name in self._notes and self._notes[name] == content:
                continue
            target = f"{self.path}/{name}"
            if content is None:
                leased = LeasedFile(disk.open_readonly(f"{self.source.path}/{name}"))
                step.copy_range(leased, 0, leased.file.size(), target)
                leased.release()
            else:
                step.write(target, content)
            step.sync([target])
            self._notes[name] = content
            return True
        return False

    def _read_notes(self) -> dict[str, bytes | None]:
        """Return the log's notes, which can change, and the names of its quarantine files, which cannot."""
        disk, path = self.directory.disk, self.source.path
        notes: dict[str, bytes | None] = {}
        for name in disk.list_dir(path):
            if name.endswith(QUARANTINE_SUFFIX):
                notes[name] = None
            elif name.endswith(_COPIED_ENDINGS):
                with suppress(FileNotFoundError):  # a worker thread has just deleted it
                    notes[name] = bytes(read_entries(disk, f"{path}/{name}"))
        return notes

    def _copy_indexes(self, step: CopyStep, segment: LogSegment) -> None:
        sources = segment.index_paths()
        for source, target in zip(sources, self._paths(segment)[1:], strict=True):
            step.copy_file(source, target)
            self._unsynced[target] = None

    def _copy_snapshots(self, step: CopyStep, offsets: set[int]) -> None:
        producers = self.source.producers
        for offset in sorted(offsets - self._snapshots):
            sources = producers.paths(offset)
            for source, target in zip(sources, self._in_copy(sources), strict=True):
                step.copy_file(source, target)
                self._unsynced[target] = None
            self._snapshots.add(offset)

    def _sync(self, step: CopyStep) -> None:
        step.sync(self._unsynced)
        self._unsynced.clear()
        self._unsynced_bytes = 0

    def _in_copy(self, source_paths: Iterable[str]) -> list[str]:
        return [f"{self.path}/{path.rpartition('/')[2]}" for path in source_paths]

    def _paths(self, segment: LogSegment) -> list[str]:
        stem = file_stem(self.path, segment.base_offset)
        return [stem + suffix for suffix in SEGMENT_SUFFIXES]
