"""Tracks a log's recovery point, and what the next flush must sync.

Crash recovery starts at the recovery point. Everything below it is synced, including the indexes of sealed
segments. A segment can be sealed after its last batch was synced, so the point must not pass its end until
its indexes are synced too.

A flush can begin while an earlier one of the log has not finished. A directory change therefore counts as
unsynced until a flush that began after it has succeeded.
"""

from collections.abc import Callable

from barnabas.storage.flush.work import FlushWork
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.offset_metadata import LogOffsetMetadata
from barnabas.storage.producer_state.states import ProducerStates
from barnabas.storage.segment import LogSegment
from barnabas.storage.segment_factory import SegmentFactory
from barnabas.storage.segments import Segments
from barnabas.system.sync_turn import SyncTurn


class Durability:
    """Tracks one log's recovery point, and which files and directories its next flush must sync.

    Args:
        names_unsynced: files were created or removed in the partition's directory.
        root_unsynced: the partition's directory itself is new.

    Attributes:
        recovery_point: all offsets below it are synced.
        last_flushed_ms: monotonic time of the last flush.
        checkpointed_point: the highest recovery point that the next startup might read from a checkpoint.
        held: records from here on are withheld until they are synced (flush.messages), or None.
        is_cut_unsynced: the log was truncated, and no later flush has finished.
        start_after_sync: the last offset that `Log.advance_log_start_after_sync` deferred, or 0.
    """

    __slots__ = (
        "_cuts",
        "_factory",
        "_indexes_unsynced",
        "_names_changed",
        "_names_synced",
        "_root_unsynced",
        "_segments",
        "_turn",
        "checkpointed_point",
        "held",
        "is_cut_unsynced",
        "last_flushed_ms",
        "on_lowered",
        "recovery_point",
        "start_after_sync",
    )

    def __init__(
        self,
        *,
        factory: SegmentFactory,
        segments: Segments,
        recovery_point: int,
        end_offset: int,
        names_unsynced: bool,
        root_unsynced: bool,
    ) -> None:
        self._factory = factory
        self._segments = segments
        self._turn = SyncTurn()
        self.recovery_point = recovery_point
        self.checkpointed_point = recovery_point
        self.last_flushed_ms = factory.clock.monotonic_ms()
        self.held: LogOffsetMetadata | None = None
        self.is_cut_unsynced = False
        self.start_after_sync = 0
        self._names_changed = int(names_unsynced)
        self._names_synced = 0
        self._root_unsynced = root_unsynced
        self.on_lowered: Callable[[], None] | None = None
        self._cuts = 0
        self._indexes_unsynced: set[int] = set()
        if recovery_point < end_offset:
            unflushed = segments.from_floor(recovery_point)
            self._indexes_unsynced = {segment.base_offset for segment in unflushed if segment.sealed}

    @property
    def names_unsynced(self) -> bool:
        """Whether the partition's directory has unsynced changes. Only `finish` clears it."""
        return self._names_changed > self._names_synced

    @names_unsynced.setter
    def names_unsynced(self, is_true: bool) -> None:
        assert is_true, "only a finished sync clears this"
        self._names_changed += 1

    @property
    def cuts(self) -> int:
        """How many times the log was truncated. If this changes, offsets may have been reused."""
        return self._cuts

    def continue_in(self, end_offset: int) -> None:
        """Record a move to a fully synced copy in another log directory, which ends at `end_offset`."""
        self._turn = SyncTurn()  # a sync of the old files may hang
        self.recovery_point = end_offset
        self._indexes_unsynced.clear()
        self._names_synced = self._names_changed
        self._root_unsynced = False

    def sealed(self, segment: LogSegment, end_offset: int) -> None:
        """Add a rolled segment to the next flush. No checkpoint lets recovery skip it: see `OpenPoint`."""
        self.recovery_point = min(self.recovery_point, end_offset - 1)
        self._indexes_unsynced.add(segment.base_offset)

    def forget(self, segment: LogSegment) -> None:
        """Drop the pending index sync of a segment that is deleted or active again."""
        self._indexes_unsynced.discard(segment.base_offset)

    def lower(self, offset: int) -> None:
        """Before truncating to `offset`, lower and checkpoint the recovery point. May raise ApiError."""
        self._cuts += 1
        self.start_after_sync = 0
        if self.held is not None and offset < self.held.message_offset:
            self.held = LogOffsetMetadata(offset)
        if offset < max(self.recovery_point, self.checkpointed_point):
            self.recovery_point = min(self.recovery_point, offset)
            if self.on_lowered is not None:
                self.on_lowered()
            self.checkpointed_point = min(self.checkpointed_point, self.recovery_point)

    def begin(self, directory: LogDirectory, end: int, producers: ProducerStates) -> FlushWork | None:
        """Return the syncs that make the log durable below `end`; None if none is needed. Raises OSError."""
        if end <= self.recovery_point and not self.names_unsynced:
            return None
        work = FlushWork(
            directory=directory,
            turn=self._turn,
            now_us=self._factory.clock.monotonic_us,
            up_to_offset=end,
            cuts_before=self._cuts,
            names_before=self._names_changed,
        )
        try:
            for segment in self._segments.from_floor(self.recovery_point):
                if segment.base_offset >= end and segment.size and not self.is_cut_unsynced:
                    break
                if segment.sealed and segment.is_removed():
                    work.sealed.append(segment.base_offset)  # or it would hold the recovery point forever
                    continue  # the later segments must still be synced
                work.add_file(segment.leased)
                if segment.sealed:
                    self._add_sealed(work, segment, producers)
        except OSError:
            work.release()
            raise
        if self.names_unsynced:
            first = self._segments.first.base_offset
            if first in producers.snapshot_offsets:
                # The only record of producers whose batches were deleted, possibly before they were synced.
                work.add_file_paths(producers.paths(first))
            work.add_directory(self._factory.path)
        if self._root_unsynced:
            work.add_directory(directory.path)
        return work

    def _add_sealed(self, work: FlushWork, segment: LogSegment, producers: ProducerStates) -> None:
        segment.write_indexes()
        work.add_file_paths(segment.index_paths())
        higher = self._segments.higher(segment.base_offset)
        if higher is not None and higher.base_offset in producers.snapshot_offsets:
            work.add_file_paths(producers.paths(higher.base_offset))
        work.sealed.append(segment.base_offset)

    def finish(self, work: FlushWork) -> bool:
        """Advance the recovery point after a flush, unless the log was truncated meanwhile: then False."""
        self.last_flushed_ms = self._factory.clock.monotonic_ms()
        self._names_synced = max(self._names_synced, work.names_before)
        self._root_unsynced = False
        if work.cuts_before != self._cuts:
            return False  # those offsets may have been rewritten after the sync
        self.is_cut_unsynced = False
        self._indexes_unsynced.difference_update(work.sealed)
        reached = work.up_to_offset
        for base_offset in self._indexes_unsynced:
            # Sealed during the flush. Stay inside the segment, so that recovery rebuilds its indexes.
            higher = self._segments.higher(base_offset)
            if higher is not None:
                reached = min(reached, higher.base_offset - 1)
        self.recovery_point = max(self.recovery_point, reached)
        return True
