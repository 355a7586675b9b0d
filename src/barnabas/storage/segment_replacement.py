"""Swaps compacted segments into a log that stays in use.

Compaction leaves complete, synced `.cleaned` files. They replace the old segments one new segment at a time,
lowest offsets first, as in Kafka (ADR 14). `swap_files.py` recovers from a crash at any point:

1. `step` renames the new files to `.swap`. While any is still `.cleaned`, recovery discards them all.
2. `run` syncs the directory, on any thread. From here on, recovery can complete the swap.
3. The next `step` renames the old files to `.deleted`, then the new ones to their final names. The `.log`
   file goes first, because a `.log.swap` file makes recovery delete the old segments. File systems order the
   changes within a directory, so the final names never coexist with the old segments.

Between two segments, the log is as if compaction had ended there.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Protocol

from barnabas.storage.notes import segment_notes
from barnabas.storage.segment import LOG_SUFFIX, SEGMENT_SUFFIXES, file_stem
from barnabas.storage.swap_files import CLEANED_SUFFIX, SWAP_SUFFIX
from barnabas.system.disk import Disk

if TYPE_CHECKING:
    from barnabas.storage.log import Log


class NewSegment(Protocol):
    """A segment that compaction wrote to replace one or more old ones."""

    @property
    def base_offset(self) -> int:
        """The base offset of the first segment that it replaces."""

    @property
    def replaced(self) -> Sequence[int]:
        """The base offsets of the segments it replaces, ascending."""


class SegmentReplacer:
    """Swaps compacted segments into one log. `Log.replacement` holds the progress."""

    __slots__ = ("_log",)

    def __init__(self, log: Log) -> None:
        self._log = log

    def begin(self, segments: Sequence[NewSegment]) -> SegmentReplacement:
        """Start replacing sealed segments; `step` continues.

        Args:
            segments: in offset order, with synced `.cleaned` files.

        Raises:
            ValueError: the segments to replace are missing, active or not adjacent.
        """
        log = self._log
        assert log.replacement is None, f"{log.name} is being cleaned twice"
        bases = log.segments.base_offsets
        for new in segments:
            at = bisect_left(bases, new.base_offset)
            end = at + len(new.replaced)
            if not new.replaced or bases[at:end] != list(new.replaced) or end >= len(bases):
                raise ValueError(f"{log.name} has no sealed segments {new.replaced} in a row")
        log.replacement = SegmentReplacement(log.segment_factory.disk, log.path, segments, self._swap_in)
        return log.replacement

    def step(self) -> bool:
        """Swap in the pending `.swap` segment, then rename the next to `.swap`; return False when done.

        Raises:
            ApiError: KAFKA_STORAGE_ERROR.
        """
        log = self._log
        assert log.replacement is not None, f"{log.name} is not being cleaned"
        log.directory.check()
        try:
            has_more = log.replacement.step()
        except OSError as error:
            raise log.directory.failed(error, f"replacing segments of {log.name}") from error
        if not has_more:
            log.replacement = None
        return has_more

    def _swap_in(self, new: NewSegment) -> None:
        log = self._log
        log.watch.notify()
        for base_offset in new.replaced:
            old = log.segments.floor(base_offset)
            assert old is not None
            # Every segment has a producer snapshot at its base offset, so the new segment's stays.
            log.deleter.delete_segment(old, with_snapshot=base_offset != new.base_offset)
        rename_segment(log.segment_factory.disk, log.path, new.base_offset, SWAP_SUFFIX, "")
        segment = log.segment_factory.existing(new.base_offset, log.config)
        segment.mark_sealed()
        log.segments.add(segment)
        log.durability.names_unsynced = True
        higher = log.segments.higher(new.base_offset)
        assert higher is not None, "the active segment is never replaced"
        segment_notes.add_segment(log.segment_factory.disk, segment, higher.base_offset)
        log.places_from = max(log.places_from, higher.base_offset)


class SegmentReplacement:
    """The renames and syncs for the segments of one compaction run.

    Args:
        path: the partition's directory.
        segments: in offset order, without overlap.
        swap_in: replaces the old segments with a `.swap` segment, on disk and in memory.

    Attributes:
        is_over: every segment is swapped in, or the rest was undone.
    """

    __slots__ = ("_disk", "_is_synced", "_is_waiting", "_left", "_path", "_swap_in", "is_over")

    def __init__(
        self, disk: Disk, path: str, segments: Sequence[NewSegment], swap_in: Callable[[NewSegment], None]
    ) -> None:
        self._disk = disk
        self._path = path
        self._left = list(reversed(segments))  # not yet swapped in; the next is last
        self._swap_in = swap_in
        self._is_waiting = False  # the next segment's files are named `.swap`
        self._is_synced = False
        self.is_over = not segments

    def step(self) -> bool:
        """Swap in the pending `.swap` segment, then rename the next to `.swap`; return False when done.

        After True, call `run`, `synced` and this again.
        """
        if self._is_waiting:
            assert self._is_synced, "a crash now could leave neither the old nor the new segments"
            self._swap_in(self._left[-1])
            self._left.pop()
            self._is_waiting = self._is_synced = False
            self.is_over = not self._left
        if self.is_over:
            return False
        rename_segment(self._disk, self._path, self._left[-1].base_offset, CLEANED_SUFFIX, SWAP_SUFFIX)
        self._is_waiting = True
        return True

    def run(self) -> None:
        """Sync the partition's directory, so that the `.swap` names are durable. Runs on any thread."""
        try:
            self._disk.sync_dir(self._path)
        except FileNotFoundError:
            if not self.is_over:  # deleting or moving the log undoes the replacement first
                raise

    def synced(self) -> None:
        """Record that the directory sync in `run` has finished."""
        self._is_synced = True

    def undo(self) -> None:
        """Durably delete the compacted segments not yet swapped in, so recovery cannot swap them in."""
        if self.is_over:
            return
        self.is_over = True
        left, self._left = self._left, []
        log_path = file_stem(self._path, left[-1].base_offset) + LOG_SUFFIX
        if self._disk.exists(log_path + SWAP_SUFFIX):
            # This one rename invalidates all `.swap` files. A crash must not leave half of them valid.
            self._disk.rename(log_path + SWAP_SUFFIX, log_path + CLEANED_SUFFIX)
        for stage in (SWAP_SUFFIX, CLEANED_SUFFIX):
            for new in left:
                for suffix in SEGMENT_SUFFIXES:
                    path = file_stem(self._path, new.base_offset) + suffix + stage
                    if self._disk.exists(path):
                        self._disk.unlink(path)
        self._disk.sync_dir(self._path)


def rename_segment(disk: Disk, path: str, base_offset: int, before: str, after: str) -> None:
    """Change the suffix of a segment's files, the log file first. Indexes may be missing."""
    stem = file_stem(path, base_offset)
    for suffix in SEGMENT_SUFFIXES:
        name = stem + suffix
        if suffix == LOG_SUFFIX or disk.exists(name + before):
            disk.rename(name + before, name + after)
