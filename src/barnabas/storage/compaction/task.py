"""The input and result of a compaction run, as plain values that can cross a process boundary.

The event loop builds a task from a log's current state. The run reads sealed segments by name and writes only
`.cleaned` files, which the loop then swaps in. They share nothing else, so a run can be killed at any time.
"""

from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum
from typing import NamedTuple, Protocol

from barnabas.base.limits import RECORD_BYTES_MAX
from barnabas.storage.indexes.transaction_index import AbortedTransaction

NO_DATA_OFFSET = -1

SMALL_TASK_BYTES_MAX = 16 * 1024 * 1024
"""Up to this size, starting an interpreter would be a large part of a run."""


class SegmentToClean(NamedTuple):
    """A sealed segment, as input to compaction.

    Attributes:
        size_bytes: the position where its batches end.
        last_modified_ms: the file's mtime, which its replacement inherits.
    """

    base_offset: int
    size_bytes: int
    last_modified_ms: int


class ActiveProducer(NamedTuple):
    """An unexpired producer, whose last batch must be kept even without records.

    Attributes:
        last_data_offset: of its last record; NO_DATA_OFFSET if it has only a marker, of `producer_epoch`.
    """

    producer_id: int
    producer_epoch: int
    last_data_offset: int


@dataclass(frozen=True, slots=True, kw_only=True)
class CleaningTask:
    """The input of one compaction run.

    Attributes:
        path: the partition's directory.
        segments: all sealed segments below `first_uncleanable_offset`, in order; at least one.
        first_dirty_offset: earlier offsets were already compacted.
        first_uncleanable_offset: the base offset of the first segment to leave alone.
        now_ms: wall time, for delete horizons (KIP-534).
        max_message_bytes: the expected limit of a batch. Buffers grow for a larger one.
        dedupe_buffer_bytes: this run's share of `log.cleaner.dedupe.buffer.size`.
        dedupe_load_factor: `log.cleaner.io.buffer.load.factor`.
        io_buffer_bytes: this run's share of `log.cleaner.io.buffer.size`.
        io_bytes_per_second_max: this run's share of `log.cleaner.io.max.bytes.per.second`.
        active_producers: as of the task's creation or later.
        aborted_beyond: aborted transactions with records in `segments` and their marker after them.
        hash_seed: 64 random bits for the offset map.
        high_watermark: the batch before it is kept even without records. None means
            `first_uncleanable_offset`.
        is_on_all_replicas: every assigned replica has these offsets. Otherwise no tombstone or marker
            expires or gets a delete horizon (R28).
    """

    path: str
    segments: tuple[SegmentToClean, ...]
    first_dirty_offset: int
    first_uncleanable_offset: int
    now_ms: int
    delete_retention_ms: int
    segment_bytes: int
    segment_index_bytes: int
    index_interval_bytes: int
    max_message_bytes: int
    dedupe_buffer_bytes: int
    dedupe_load_factor: float = 0.9
    io_buffer_bytes: int = 512 * 1024
    io_bytes_per_second_max: float = float("inf")
    active_producers: tuple[ActiveProducer, ...] = ()
    aborted_beyond: tuple[AbortedTransaction, ...] = ()
    hash_seed: int = 0
    max_decompressed_message_bytes: int = RECORD_BYTES_MAX
    high_watermark: int | None = None
    is_on_all_replicas: bool = True

    @property
    def size_bytes(self) -> int:
        return sum(segment.size_bytes for segment in self.segments)

    @property
    def is_small(self) -> bool:
        """Whether the input is at most 16 MiB, so that it runs at normal priority in a reusable process."""
        return self.size_bytes <= SMALL_TASK_BYTES_MAX


class CleanedGroup(NamedTuple):
    """A compacted segment whose `.cleaned` files are complete.

    Attributes:
        base_offset: that of the first segment it replaces.
        size_bytes: of its `.log` file; may be 0.
        replaced: the base offsets of the old segments, ascending.
        max_timestamp: -1 if there is none.
        max_timestamp_offset: the last offset of the batch with that timestamp, or else the base offset.
        last_modified_ms: its mtime, copied from the last old segment.
    """

    base_offset: int
    size_bytes: int
    replaced: tuple[int, ...]
    max_timestamp: int
    max_timestamp_offset: int
    last_modified_ms: int


@dataclass(slots=True, kw_only=True)
class CleaningStatistics:
    """The counters of a compaction run.

    Attributes:
        map_bytes_read, map_records_read: while building the offset map.
        map_entries, map_entries_max: the map's final size and its capacity.
        bytes_read, records_read, bytes_written, records_written: while rewriting segments.
        invalid_records: records without a key, which are removed.
        batches_kept: copied unchanged.
        batches_rewritten: lost records or got a delete horizon.
        batches_emptied: kept without records.
        batches_held: have a tombstone or marker that waits for another replica.
        horizons_passed: batches whose tombstones or marker may have been removed.
        segments_unchanged: needed no replacement.
        map_elapsed_ms, elapsed_ms: for the map, and in total.
        throttled_ms: the part of `elapsed_ms` spent sleeping.
    """

    map_bytes_read: int = 0
    map_records_read: int = 0
    map_entries: int = 0
    map_entries_max: int = 0
    bytes_read: int = 0
    records_read: int = 0
    bytes_written: int = 0
    records_written: int = 0
    invalid_records: int = 0
    batches_kept: int = 0
    batches_rewritten: int = 0
    batches_emptied: int = 0
    batches_dropped: int = 0
    batches_held: int = 0
    horizons_passed: int = 0
    segments_unchanged: int = 0
    map_elapsed_ms: int = 0
    elapsed_ms: int = 0
    throttled_ms: int = 0

    @property
    def batches_changed(self) -> int:
        return self.batches_rewritten + self.batches_emptied + self.batches_dropped


class FailureKind(Enum):
    """Why a compaction run failed."""

    CORRUPT = "corrupt"
    """The log or an index is corrupt or unsupported. Retrying is useless."""
    TOO_LARGE = "too_large"
    """A compacted segment would exceed the largest size of a segment. The log itself is sound."""
    IO = "io"
    """An I/O error; see `errno`."""
    ABORTED = "aborted"
    """`abort` was called."""
    CRASHED = "crashed"
    """The process did not start, or exited without a result, for example when out of memory."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CleaningFailure:
    """A failed compaction run. Its files are removed if the disk allows.

    Attributes:
        errno: 0 unless the kind is IO.
    """

    kind: FailureKind
    message: str
    errno: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class CleaningResult:
    """The result of a compaction run.

    Attributes:
        cleaned_to_offset: the next first dirty offset, to checkpoint after the swap.
        groups: the new segments in order; other segments stay unchanged. Empty after a failure.
    """

    cleaned_to_offset: int
    groups: tuple[CleanedGroup, ...]
    statistics: CleaningStatistics
    failure: CleaningFailure | None = None


class CleaningProgress(NamedTuple):
    """The progress of a compaction run.

    Attributes:
        bytes_done: read so far, in both passes.
        bytes_expected: an upper bound, because a full map ends the first pass early.
    """

    bytes_done: int
    bytes_expected: int


class Cleaning(Protocol):
    """An abortable compaction of one log, in this process or in a child process."""

    @property
    def progress(self) -> CleaningProgress:
        """The bytes read so far and expected. Thread-safe."""

    def run(self) -> CleaningResult:
        """Compact the log; call once, on a worker thread. I/O errors and corruption yield a failure."""

    def abort(self) -> None:
        """Make `run` return ABORTED soon, unless it has finished. Thread-safe."""


CleaningFactory = Callable[[CleaningTask], Cleaning]
"""Creates a ProcessCleaning, or an InProcessCleaning for tests and simulated disks."""
