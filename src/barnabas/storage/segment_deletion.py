"""Deletes whole segments of a log: expired ones, those before its start, and those that the remote tier has.

A segment leaves the log at once. Its files are renamed and unlinked later, so slices in flight stay valid.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from barnabas.storage.segment import LogSegment

if TYPE_CHECKING:
    from barnabas.storage.log import Log


class SegmentDeleter:
    """Deletes segments of one log. Unless noted, a method raises KAFKA_STORAGE_ERROR if the disk fails."""

    __slots__ = ("_log",)

    def __init__(self, log: Log) -> None:
        self._log = log

    def delete_segments_before_start(self, checkpointed_start: int | None = None) -> int:
        """Delete the segments that lie wholly before the log start offset, and return how many.

        None is deleted during compaction. A tiered log's first segment does not imply its start offset, so it
        deletes only once that is checkpointed (`checkpointed_start`). After a crash the offsets would
        otherwise appear lost.
        """
        log = self._log
        if log.cleaning is not None:
            return 0
        gone, start = [], min(log.log_start_offset, checkpointed_start or log.log_start_offset)
        for segment in log.segments:
            higher = log.segments.higher(segment.base_offset)
            if higher is None or higher.base_offset > start:
                break
            gone.append(segment)
        if gone and log.remote is not None and checkpointed_start is None:
            log.remote.after_checkpoint(lambda: self.delete_segments_before_start(start))
            return 0
        try:
            for segment in gone:
                self.delete_segment(segment, with_snapshot=True)
        except OSError as error:
            raise log.directory.failed(error, f"deleting segments of {log.name}") from error
        return len(gone)

    def delete_oldest_segments(self, segments: Sequence[LogSegment]) -> None:
        """Delete these oldest segments and advance the log start offset. Roll first if the active is one."""
        log = self._log
        if not segments:
            return
        log.directory.check()
        if segments[-1] is log.segments.active:
            if log.segments.active.needs_write_back():  # expired records need no copy
                log.advance_log_start(log.log_end_offset)
            log.roll()
        higher = log.segments.higher(segments[-1].base_offset)
        if higher is not None:  # otherwise the active segment is empty and stays
            log.advance_log_start(higher.base_offset)

    def delete_copied_segment(self) -> None:
        """Delete the oldest local segment, which the remote tier has. The log start offset stays."""
        log = self._log
        assert log.segments.first.sealed, log.segments.first
        log.end_cleaning()
        try:
            self.delete_segment(log.segments.first, with_snapshot=True)
        except OSError as error:
            raise log.directory.failed(error, f"deleting segments of {log.name}") from error

    def delete_segment(self, segment: LogSegment, *, with_snapshot: bool) -> None:
        """Remove a segment and rename its files for later deletion. The caller handles OSError."""
        log = self._log
        if log.before_deletion is not None:
            log.before_deletion(segment)
        log.is_idle = False
        log.segments.remove(segment.base_offset)
        log.durability.forget(segment)
        log.segment_factory.take_away(segment, log.config)
        if with_snapshot and segment.base_offset in log.producers.snapshot_offsets:
            log.producers.drop_snapshot(segment.base_offset)
