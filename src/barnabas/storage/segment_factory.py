"""Creates and deletes a log's segments, and decides when to roll.

With `preallocate`, a new segment is a sparse file of full length, trimmed when it is sealed or closed, as in
Kafka. After a crash, recovery truncates the padding.
"""

from collections.abc import Callable

from barnabas.base.clock import Clock
from barnabas.base.timeline import Timeline
from barnabas.storage.batch_scan import BatchHead
from barnabas.storage.deletions import PendingDeletions
from barnabas.storage.incoming_batches import IncomingBatches
from barnabas.storage.indexes.offset_index import ENTRY_BYTES as OFFSET_ENTRY_BYTES
from barnabas.storage.indexes.time_index import ENTRY_BYTES as TIME_ENTRY_BYTES
from barnabas.storage.log_config import LogConfig
from barnabas.storage.segment import LOG_SUFFIX, RELATIVE_OFFSET_MAX, LogSegment
from barnabas.storage.segment_cache import SegmentCache
from barnabas.system.disk import Disk


class SegmentFactory:
    """Creates, trims and deletes the segments of one log.

    Args:
        path: the partition's directory.
        random_below: draws each segment's jitter.
    """

    __slots__ = ("_cache", "_deletions", "_preallocated", "_random_below", "clock", "disk", "path")

    def __init__(
        self,
        *,
        disk: Disk,
        path: str,
        clock: Timeline,
        cache: SegmentCache,
        deletions: PendingDeletions,
        random_below: Callable[[int], int],
    ) -> None:
        self.disk = disk
        self.path = path
        self.clock = clock
        self._cache = cache
        self._deletions = deletions
        self._random_below = random_below
        self._preallocated: LogSegment | None = None  # its file is longer than its batches

    def existing(self, base_offset: int, config: LogConfig) -> LogSegment:
        """Return the segment for an existing file, which is opened on first use."""
        segment = self._make(base_offset, config)
        segment.size = self.disk.size(segment.path(LOG_SUFFIX))
        return segment

    def new(self, base_offset: int, config: LogConfig) -> LogSegment:
        segment = self._make(base_offset, config)
        segment.create_files()
        self._preallocated = None
        if config.preallocate:
            segment.leased.file.truncate(config.segment_bytes)
            self._preallocated = segment
        return segment

    def trim(self, segment: LogSegment) -> bool:
        """Truncate unused preallocated space without syncing, and return whether the segment had any."""
        if segment is not self._preallocated:
            return False
        segment.leased.file.truncate(segment.size)
        self._preallocated = None
        return True

    def _make(self, base_offset: int, config: LogConfig) -> LogSegment:
        jitter_below = min(config.segment_jitter_ms, config.segment_ms)
        return LogSegment(
            disk=self.disk,
            cache=self._cache,
            clock=self.clock,
            directory=self.path,
            base_offset=base_offset,
            created_ms=self.clock.wall_ms(),
            index_interval_bytes=config.index_interval_bytes,
            jitter_ms=self._random_below(jitter_below) if jitter_below > 0 else 0,
        )

    def take_away(self, segment: LogSegment, config: LogConfig) -> None:
        """Rename a segment's files to `.deleted`, and unlink them after file.delete.delay.ms."""
        due_ms = self.clock.monotonic_ms() + config.file_delete_delay_ms
        for path in segment.mark_deleted():
            self._deletions.add(path, due_ms)


def roll_is_due(
    segment: LogSegment, config: LogConfig, clock: Clock, incoming: BatchHead | IncomingBatches
) -> bool:
    """Whether size, age, offset range or a full index requires a new segment for the incoming batches."""
    held = segment.size
    if (
        held > config.segment_bytes - incoming.size
        or incoming.last_offset - segment.base_offset > RELATIVE_OFFSET_MAX
    ):
        return True
    if held == 0:
        return False
    first_timestamp = segment.first_timestamp
    if first_timestamp is None:
        first_timestamp = segment.read_first_timestamp()
    if first_timestamp >= 0:
        waited_ms = incoming.max_timestamp - first_timestamp
    else:
        waited_ms = clock.wall_ms() - segment.created_ms
    if waited_ms > config.roll_ms - segment.jitter_ms:
        return True
    if segment.index_grew:
        segment.index_grew = index_entries_left(segment, config.segment_index_bytes) <= 0
    return segment.index_grew


def index_entries_left(segment: LogSegment, index_bytes: int) -> int:
    """Return how many more entries fit in the fuller of a segment's two indexes."""
    return min(
        index_bytes // OFFSET_ENTRY_BYTES - len(segment.offset_index),
        index_bytes // TIME_ENTRY_BYTES - 1 - len(segment.time_index),
    )
