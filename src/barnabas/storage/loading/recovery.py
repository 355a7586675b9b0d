"""Opens one log, and recovers it after a crash.

After a clean shutdown everything is trusted, and only the last segment's tail is read to find the log end.
Otherwise each segment from the recovery point on is scanned (`segment_check.py`): checksums and offset order
are verified, and indexes, leader epochs and producer state are rebuilt. The log is truncated at the first
corrupt batch, and later segments are deleted. If that batch was synced, no crash explains it, and opening
fails instead.

`prepare` lists the segments to scan and `finish` applies the results, so that startup can scan many logs in
parallel in between (`scans.py`).

A message of format 0 or 1 with a valid checksum is data, not corruption. It makes opening fail instead of
being truncated.
"""

import logging
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import NamedTuple

from barnabas.base.clock import Clock
from barnabas.base.errors import ApiError
from barnabas.protocol.record_batch import HEADER_BYTES
from barnabas.storage.batch_scan import parse_head, read_heads
from barnabas.storage.checkpoints.checkpoint_file import LEADER_EPOCH_FILE, CheckpointError
from barnabas.storage.deletions import PendingDeletions
from barnabas.storage.flush.durability import Durability
from barnabas.storage.leader_epochs import LeaderEpochs
from barnabas.storage.loading.segment_check import (
    ScanRequest,
    SegmentScan,
    UnsupportedLogError,
    apply_scan,
    scan_request,
    scan_segment,
)
from barnabas.storage.log import Log
from barnabas.storage.log_config import LogConfig
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.partition_metadata import FILE_NAME as PARTITION_METADATA_FILE
from barnabas.storage.partition_metadata import (
    PartitionMetadataError,
    TornPartitionMetadataError,
    read_topic_id,
)
from barnabas.storage.producer_state import snapshots
from barnabas.storage.producer_state.replay import rebuild_producers
from barnabas.storage.producer_state.states import ProducerStates
from barnabas.storage.segment import (
    INDEX_SUFFIX,
    LOG_SUFFIX,
    SEGMENT_SUFFIXES,
    TIME_INDEX_SUFFIX,
    LogSegment,
)
from barnabas.storage.segment_cache import SegmentCache
from barnabas.storage.segment_factory import SegmentFactory
from barnabas.storage.segments import Segments
from barnabas.storage.swap_files import (
    LEFT_BY_SWAPS,
    OFFSET_DIGITS,
    finish_swaps,
    is_left_by_restore,
    is_offset,
)

log = logging.getLogger(__name__)

PRODUCER_ID_EXPIRATION_MS = 86_400_000
"""The default of producer.id.expiration.ms."""

Scan = Callable[[ScanRequest], SegmentScan]
"""Scans a segment, or waits for the thread that does."""


class CorruptLogError(UnsupportedLogError):
    """Recovery found corruption in synced data, and left the segments as they are."""


class OpenResult(NamedTuple):
    """An opened log.

    Attributes:
        truncated_bytes: removed as corrupt, including later segments.
        checked_bytes: scanned and found valid.
    """

    log: Log
    truncated_bytes: int
    checked_bytes: int


class OpeningLog:
    """Opens or creates one log, and recovers it after a crash: call `prepare`, then `finish`.

    Args:
        path: the partition's directory.
        random_below: draws the segment jitter.
        clean: the last shutdown was clean, so nothing is scanned.
        recovery_point, log_start_offset: as checkpointed.
        synced_to: corruption before this offset is reported instead of truncated.
        topic_id: for a new log; an existing one has it in partition.metadata.
        names: the directory's listing, if already known.
        gapless_from: compaction never reached this offset, so a later gap is data loss. With None, a gap is
            data loss unless the topic is compacted.
        expected_topic_id: of the topic with this name. The checkpoints do not apply to another topic's log.

    Attributes:
        to_scan: the segments to scan, in order; set by `prepare`.
    """

    def __init__(
        self,
        *,
        directory: LogDirectory,
        path: str,
        topic: str,
        partition: int,
        config: LogConfig,
        clock: Clock,
        cache: SegmentCache,
        deletions: PendingDeletions,
        random_below: Callable[[int], int],
        clean: bool = False,
        recovery_point: int = 0,
        log_start_offset: int = 0,
        topic_id: bytes | None = None,
        names: list[str] | None = None,
        producer_expiration_ms: int = PRODUCER_ID_EXPIRATION_MS,
        gapless_from: int | None = None,
        expected_topic_id: bytes | None = None,
        synced_to: int = 0,
    ) -> None:
        self.name = f"{topic}-{partition}"
        self.to_scan: list[ScanRequest] = []
        self._directory = directory
        self._topic, self._partition = topic, partition
        self._path = path
        self._config = config
        self._factory = SegmentFactory(
            disk=directory.disk, path=path, clock=clock, cache=cache, deletions=deletions,
            random_below=random_below,
        )  # fmt: skip
        self._disk = directory.disk
        self._deletions = deletions
        self._clean = clean
        self._recovery_point = max(recovery_point, 0)
        self._synced_to = synced_to
        self._checkpointed_start = log_start_offset
        self._topic_id = topic_id
        self._expected_topic_id = expected_topic_id
        self._stored_topic_id: bytes | None = None
        self._names = names
        self._gapless_from = 0 if gapless_from is None and not config.compact else gapless_from
        self._fresh = False
        self._segments = Segments()
        self._unflushed: list[LogSegment] = []
        self._indexless: list[LogSegment] = []
        self._epochs = LeaderEpochs(f"{path}/{LEADER_EPOCH_FILE}")
        self._producers = ProducerStates(self._disk, path, producer_expiration_ms)
        self._scanned_end: int | None = None  # the log end offset, once the last segment is scanned
        self._truncated_bytes = 0
        self._checked_bytes = 0

    # The steps ---------------------------------------------------------------------------------

    def prepare(self) -> None:
        """List or create the partition's directory, finish interrupted swaps, and set `to_scan`.

        Raises:
            ApiError: KAFKA_STORAGE_ERROR; the directory is then offline.
            UnsupportedLogError: partition.metadata is invalid.
        """
        with self._translating_errors():
            names = self._names
            if names is None and self._disk.is_dir(self._path):
                names = self._disk.list_dir(self._path)
            self._fresh = names is None
            if names is None:
                self._disk.make_dir(self._path)
            left = [name for name in names or () if name.endswith(LEFT_BY_SWAPS)]
            names = finish_swaps(self._disk, self._path, names or [], self._discard)
            self._producers.found_snapshots(_snapshot_offsets(names))
            self._find_segments(names)
            if left:
                self._allow_swap_gaps(left)
            if PARTITION_METADATA_FILE in names:
                self._read_topic_id()
            if self._expected_topic_id and self._stored_topic_id not in (None, self._expected_topic_id):
                self._checkpointed_start, self._synced_to, self._gapless_from = 0, 0, None
            if not self._load_epochs(names):
                self._clean, self._recovery_point = False, 0
            if not self._clean and len(self._segments):
                self._unflushed = self._segments.from_floor(self._recovery_point)
                self.to_scan = [
                    scan_request(self._disk, segment, self._next_base(segment)) for segment in self._unflushed
                ]

    def finish(self, scan: Scan) -> OpenResult:
        """Rebuild the log's state from the scans, truncate it at any corruption, and return it.

        Args:
            scan: called for each of `to_scan` in order, until one finds corruption.

        Raises:
            ApiError: KAFKA_STORAGE_ERROR; the directory is then offline.
            UnsupportedLogError: an old message format or corrupt synced data; no record was removed.
        """
        with self._translating_errors():
            self._apply_scans(scan)
            start, end = self._resolve_offsets()
            self._producers.drop_stray_snapshots(self._segments.base_offsets)
            rebuild_producers(
                self._producers, self._segments, start, end, self._factory.clock.wall_ms(),
                clean=self._clean and not self._fresh,
            )  # fmt: skip
            return self._result(start, end)
        raise AssertionError("an error was reported")

    @contextmanager
    def _translating_errors(self) -> Iterator[None]:
        """Take the directory offline on an I/O error; raise UnsupportedLogError for corrupt synced data."""
        try:
            yield
        except OSError as error:
            raise self._directory.failed(error, f"opening {self._path}") from error
        except PartitionMetadataError as error:
            raise UnsupportedLogError(str(error)) from error
        except ApiError as error:
            raise UnsupportedLogError(
                f"{self._path} was shut down cleanly or synced, but is corrupt: {error}"
            ) from error

    def _discard(self, path: str) -> None:
        self._deletions.add(path, self._factory.clock.monotonic_ms())

    # Finding -----------------------------------------------------------------------------------

    def _allow_swap_gaps(self, names: Sequence[str]) -> None:
        """Keep recovery from taking gaps for data loss in segments that an interrupted compaction swapped."""
        if self._config.compact and self._gapless_from is not None:
            for name in names:
                stem = name[:OFFSET_DIGITS]
                # The last segment is never cleaned, so what has no successor was left by a truncation.
                if is_offset(stem) and (beyond := self._segments.higher(int(stem))) is not None:
                    self._gapless_from = max(self._gapless_from, beyond.base_offset)

    def _read_topic_id(self) -> None:
        """Read the topic id. A torn file is tolerated for an empty log, which writes it unsynced."""
        try:
            self._stored_topic_id = read_topic_id(self._disk, self._path)
        except TornPartitionMetadataError as error:
            if self._segments.size:
                raise
            log.warning("%s; the log is empty, so it is rewritten", error)

    def _load_epochs(self, names: Sequence[str]) -> bool:
        """Read the leader epochs. Return False if they are corrupt and must be rebuilt from the batches."""
        try:
            if LEADER_EPOCH_FILE in names:
                self._epochs.load(self._disk)
                if not self._epochs.entries and self._segments.size:
                    raise CheckpointError(f"{self._path}/{LEADER_EPOCH_FILE} has no epochs")
        except CheckpointError as error:
            log.warning("%s: %s; scanning all batches to rebuild it", self.name, error)
            self._epochs.clear()
            return False
        return True

    def _find_segments(self, names: Sequence[str]) -> None:
        """Register the segments; delete orphaned indexes and the leftovers of a tiered storage restore."""
        present = set(names)
        for name in names:
            stem, dot, suffix = name.partition(".")
            suffix = dot + suffix
            if (
                suffix == snapshots.BATCHES_SUFFIX
                and is_offset(stem)
                and stem + snapshots.SUFFIX not in present
            ):
                self._disk.unlink(f"{self._path}/{name}")  # Apache Kafka deletes only the snapshot
            elif is_left_by_restore(name):
                self._disk.unlink(f"{self._path}/{name}")
            if suffix not in SEGMENT_SUFFIXES or not is_offset(stem):
                continue
            if suffix != LOG_SUFFIX:
                if stem + LOG_SUFFIX not in present:
                    log.warning("%s: %s belongs to no segment and is deleted", self.name, name)
                    self._disk.unlink(f"{self._path}/{name}")
                continue
            segment = self._factory.existing(int(stem), self._config)
            self._segments.add(segment)
            if stem + INDEX_SUFFIX not in present or stem + TIME_INDEX_SUFFIX not in present:
                self._indexless.append(segment)
            if len(self._segments) > 1:
                # The listing is sorted, so the previous segment is not the last.
                self._segments.before_active.mark_sealed()

    def _next_base(self, segment: LogSegment) -> int | None:
        higher = self._segments.higher(segment.base_offset)
        return higher.base_offset if higher is not None else None

    # Checking ----------------------------------------------------------------------------------

    def _apply_scans(self, scan: Scan) -> None:
        """Recover the segments from the recovery point on, and rebuild missing indexes of earlier ones."""
        unflushed = self._unflushed
        if unflushed:
            # The file may list epochs whose batches were lost. The scan restores the others.
            self._epochs.truncate_from_end(unflushed[0].base_offset)
        for segment in self._indexless:
            if segment not in unflushed:
                self._rebuild_indexes(segment)
        for segment, request in zip(unflushed, self.to_scan, strict=True):
            base_offset = segment.base_offset
            if self._producers.map_end_offset != base_offset:
                rebuild_producers(
                    self._producers, self._segments_below(base_offset),
                    min(self._checkpointed_start, base_offset), base_offset,
                    self._factory.clock.wall_ms(), snapshot=False,
                )  # fmt: skip
                # The snapshot loaded may be older and get deleted, and another crash would start here again.
                self._producers.take_snapshot()
            checked = scan(request)
            if checked.damage is not None and _corrupt_from(segment, checked) < self._synced_to:
                raise CorruptLogError(
                    f"{request.path} has {checked.damage} at byte {checked.valid_bytes}, although the log "
                    f"was synced up to offset {self._synced_to}; "
                    f"with the broker stopped, run `barnabas doctor {self._directory.path}`"
                )
            apply_scan(segment, checked, self._epochs, self._producers)
            self._checked_bytes += checked.valid_bytes
            self._scanned_end = checked.next_offset
            self._producers.take_snapshot()
            if checked.damage is not None:
                self._truncate(segment, checked, checked.damage)
                return
            if self._has_gap_after(checked, request.before):
                self._truncate(
                    segment, checked, f"the segment ends before the next one's offset {request.before}"
                )
                return

    def _has_gap_after(self, checked: SegmentScan, next_base: int | None) -> bool:
        """Whether a power failure lost the end of a segment but kept the next one.

        Only compaction leaves gaps on purpose, and only in synced data. Kafka serves such a log with its gap.
        Here it is truncated at the gap, so that what remains is a prefix of what was written.
        """
        gapless_from = self._gapless_from
        return (
            next_base is not None
            and checked.next_offset < next_base
            and checked.contiguous
            and gapless_from is not None
            and next_base > gapless_from
        )

    def _rebuild_indexes(self, segment: LogSegment) -> None:
        if segment.size:  # Kafka creates a segment's index only with its first entry
            log.warning("%s: segment %d lacks an index; rebuilding it", self.name, segment.base_offset)
        try:
            segment.rebuild_indexes()
        except ApiError as error:
            # Synced data is never truncated. Reads work up to the corruption and fail after it.
            log.error("%s", error)
        segment.write_indexes(even_if_empty=True)

    def _segments_below(self, offset: int) -> Segments:
        below = Segments()
        for segment in self._segments:
            if segment.base_offset < offset:
                below.add(segment)
        return below

    def _truncate(self, segment: LogSegment, checked: SegmentScan, reason: str) -> None:
        """Truncate a corrupt segment after deleting later ones, newest first, so a crash leaves no gap."""
        later = [other for other in self._segments if other.base_offset > segment.base_offset]
        cut_bytes = segment.size - checked.valid_bytes
        self._truncated_bytes = cut_bytes + sum(other.size for other in later)
        log.warning(
            "%s: %s at byte %d of %s: the log ends at offset %d; %d bytes of that segment are truncated%s",
            self.name, reason, checked.valid_bytes, segment.path(LOG_SUFFIX), checked.next_offset, cut_bytes,
            _later_text(later),
        )  # fmt: skip
        for other in reversed(later):
            self._drop(other)
        if segment.sealed:
            segment.unseal()
        # As in LogTruncation: sync the deletions first, and the truncation before any append.
        self._disk.sync_dir(self._path)
        segment.leased.file.truncate(checked.valid_bytes)
        segment.leased.file.sync()
        segment.size = checked.valid_bytes

    def _drop(self, segment: LogSegment) -> None:
        self._segments.remove(segment.base_offset)
        segment.abandon()
        for suffix in SEGMENT_SUFFIXES:
            if self._disk.exists(segment.path(suffix)):
                self._disk.unlink(segment.path(suffix))

    # The log -----------------------------------------------------------------------------------

    def _resolve_offsets(self) -> tuple[int, int]:
        """Return the log start and end offsets, after fitting the segments and leader epochs to them."""
        if len(self._segments):
            end = self._scanned_end if self._scanned_end is not None else self._segments.active.next_offset()
            lacks_id = self._expected_topic_id and self._stored_topic_id is None and self._segments.size
            if lacks_id and end < self._checkpointed_start:
                self._checkpointed_start = 0  # the id is synced before any record, so this is another log
            self._drop_segments_below(self._checkpointed_start, end)
        if not len(self._segments):
            end = self._checkpointed_start
            self._segments.add(self._factory.new(end, self._config))
        self._segments.active.remember_from(end)
        start = self._checkpointed_start
        if not self._config.remote_storage_enable:
            start = max(start, self._segments.first.base_offset)
        self._epochs.truncate_from_end(end)
        if start:
            self._epochs.truncate_from_start(start)
        return start, end

    def _drop_segments_below(self, log_start_offset: int, end: int) -> None:
        """If the log ends before its checkpointed start offset, empty it.

        Kafka does the same: the checkpoint keeps deleted records deleted.
        """
        if end < log_start_offset:
            log.warning(
                "%s ends at %d, before the start %d of log-start-offset-checkpoint; it restarts there, "
                "and its %d bytes of records are dropped",
                self.name, end, log_start_offset, self._segments.size,
            )  # fmt: skip
            for segment in list(self._segments):
                self._drop(segment)

    def _result(self, start: int, end: int) -> OpenResult:
        clean, fresh, stored = self._clean, self._fresh, self._stored_topic_id
        # Shutdown syncs neither the names nor the topic id of an empty log, so its first append must.
        unsynced = fresh or not clean or not self._segments.size
        durability = Durability(
            factory=self._factory,
            segments=self._segments,
            root=self._directory.path,
            recovery_point=end if clean else min(self._recovery_point, end),
            end_offset=end,
            names_unsynced=unsynced,
            root_unsynced=unsynced,
        )
        opened = Log(
            directory=self._directory,
            topic=self._topic,
            partition=self._partition,
            config=self._config,
            factory=self._factory,
            segments=self._segments,
            durability=durability,
            leader_epochs=self._epochs,
            producers=self._producers,
            log_start_offset=start,
            log_end_offset=end,
            topic_id=stored or self._topic_id,
            topic_id_stored=stored is not None,
            topic_id_durable=stored is not None and bool(self._segments.size),
            as_closed=fresh or (clean and not self._indexless),
        )
        return OpenResult(opened, self._truncated_bytes, self._checked_bytes)


def open_log(opening: OpeningLog) -> OpenResult:
    """Open or create one log on this thread. Raises as `OpeningLog.finish`."""
    opening.prepare()
    return opening.finish(lambda request: scan_segment(request, _ignore_progress))


def _corrupt_from(segment: LogSegment, checked: SegmentScan) -> int:
    """Return the first offset that the corruption which ended a scan may affect.

    No CRC covers a base offset. One that is too high passes for a gap, and the next batch looks misordered.
    """
    if checked.contiguous or checked.valid_bytes + HEADER_BYTES > segment.size:
        return checked.next_offset
    file = segment.leased.file
    gap_start = end = segment.base_offset  # of a gap before the last valid batch; without one, its end
    for head in read_heads(file, 0, checked.valid_bytes):
        gap_start = end if head.base_offset > end else head.last_offset + 1
        end = head.last_offset + 1
    rejected = parse_head(file.read_at(checked.valid_bytes, HEADER_BYTES), 0, checked.valid_bytes)
    return gap_start if rejected is not None and gap_start < rejected.base_offset < end else end


def _ignore_progress(_: int) -> None:
    """Do nothing."""


def _later_text(later: Sequence[LogSegment]) -> str:
    if not later:
        return ""
    names = f"segment {later[0].base_offset}"
    if len(later) > 1:
        names = f"{len(later)} segments from {later[0].base_offset} to {later[-1].base_offset}"
    return f", and all of {names} ({sum(other.size for other in later)} bytes)"


def _snapshot_offsets(names: Sequence[str]) -> list[int]:
    suffix = snapshots.SUFFIX
    return [int(n[: -len(suffix)]) for n in names if n.endswith(suffix) and is_offset(n[: -len(suffix)])]
