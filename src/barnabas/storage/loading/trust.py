"""Decides, with few reads, which segments startup may trust and from where it must scan.

A doubt here is never a verdict: it only causes a scan, which then rebuilds the derived files or finds the
damage. A closed segment that still matches its note (`notes/segment_notes.py`) is not read at all.
"""

import logging
from collections import deque
from collections.abc import Collection, Iterable, Sequence
from contextlib import closing
from itertools import pairwise
from struct import Struct

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.storage.batch_scan import BatchHead, read_heads
from barnabas.storage.leader_epochs import LeaderEpochs
from barnabas.storage.loading.gone_segments import gone_segments, gone_text
from barnabas.storage.loading.segment_check import with_indexed_to
from barnabas.storage.loading.verdict import Evidence, SegmentEnd, has_gap
from barnabas.storage.notes import segment_notes
from barnabas.storage.notes.segment_notes import SegmentNote
from barnabas.storage.segment import (
    INDEX_SUFFIX,
    LOG_SUFFIX,
    TIME_INDEX_SUFFIX,
    TRANSACTION_INDEX_SUFFIX,
    LogSegment,
)
from barnabas.system.disk import Disk, DiskFile

log = logging.getLogger(__name__)

_INDEX_ENTRY = Struct(">II")


class _DoubtError(Exception):
    """A segment's files do not fit each other."""


class Trust:
    """Checks the segments of one log that need no crash recovery.

    Args:
        names: the listing of its directory.

    Attributes:
        notes: of the trusted segments, as they are now.
        last: where the last trusted segment ends.
    """

    def __init__(self, disk: Disk, path: str, names: Collection[str], lost_segments: Sequence[int]) -> None:
        self._disk = disk
        self._path = path
        self._names = names
        self._lost_segments = lost_segments
        self._stored = segment_notes.read_segments(disk, path) if segment_notes.SEGMENTS_FILE in names else []
        self._gone: dict[int, list[SegmentNote]] = {}
        self.notes: list[SegmentNote] = []
        self.last: SegmentEnd | None = None

    def stored_in(self, offsets: range) -> list[SegmentNote]:
        """Return the newest note, from before this startup, of each segment that began in a range."""
        return list({one.base_offset: one for one in self._stored if one.base_offset in offsets}.values())

    def count(
        self, segments: Sequence[LogSegment], limit: int, epochs: LeaderEpochs, evidence: Evidence
    ) -> int:
        """Return how many of the first `limit` segments can be used without a scan. Raises OSError."""
        stored = {note[:2]: note for note in self._stored}
        for number, segment in enumerate(segments[:limit]):
            next_base = segments[number + 1].base_offset if number + 1 < len(segments) else None
            stem = f"{segment.base_offset:020d}"
            has_aborts = stem + TRANSACTION_INDEX_SUFFIX in self._names
            note = segment_notes.describe_segment(self._disk, segment, next_base or -1, has_aborts)
            before = stored.get(note[:2])
            try:
                has_indexes = stem + INDEX_SUFFIX in self._names and stem + TIME_INDEX_SUFFIX in self._names
                if segment.size and not has_indexes:  # Kafka creates an index only with its first use
                    raise _DoubtError("lacks an index")
                if before is not None and before.aborts_crc != note.aborts_crc:
                    raise _DoubtError("has a missing or changed transaction index")
                if before is None and has_aborts:
                    _ = segment.transaction_index
                    segment.drop_transaction_index()
                if has_aborts and next_base is None:
                    _ = segment.transaction_index  # stays loaded, to be written back if it is removed
                is_known = note == before and not self._lost_segments
                if not is_known or number + 1 == limit:
                    head = self._check_end(segment, next_base, evidence, is_known=is_known)
                    # The cache is empty once all records are deleted, although their batches remain.
                    is_live = head is not None and (epochs.entries or head.last_offset >= evidence.log_start)
                    if head is not None and is_live and not _has_epoch(epochs, head):
                        log.warning(
                            "%s: the leader epochs do not fit the batches; rebuilding them", self._path
                        )
                        self.notes.clear()
                        return 0
            except (_DoubtError, ApiError) as doubt:
                log.warning("%s: %s; scanning the log from there", segment.path(LOG_SUFFIX), doubt)
                return number
            if next_base is not None or note.aborts_crc:
                self.notes.append(note)
        return limit

    def _check_end(
        self, segment: LogSegment, next_base: int | None, evidence: Evidence, *, is_known: bool
    ) -> BatchHead | None:
        """Return a segment's last batch, if it ends where it should."""
        head = None
        if segment.size and next_base is not None:
            head = last_batch(self._disk, segment.path(""), segment.base_offset, segment.size)
        elif segment.size:  # its indexes are loaded now, so that no request waits for them
            head = _last_from(segment.leased.file, segment.offset_index.last_entry(), segment.size)
            if segment.max_timestamp < head.max_timestamp:
                raise _DoubtError("has an outdated time index")
        end = segment.base_offset if head is None else head.last_offset + 1
        self.last = SegmentEnd(segment.path(LOG_SUFFIX), segment.size, end, next_base)
        if next_base is None:
            if evidence.known_end not in (None, end):
                raise _DoubtError(f"ends at offset {end}, not at the checkpointed {evidence.known_end}")
        elif end > next_base or (
            not is_known
            and has_gap(
                with_indexed_to(self._disk, self.last, segment.base_offset), self._lost_segments, evidence
            )
        ):
            raise _DoubtError(f"ends at offset {end}, but the next segment begins at {next_base}")
        return head

    def warn_of_gone(self, segments: Iterable[LogSegment], listed: Collection[str], log_start: int) -> None:
        """Log the segments that only the notes still show, and have `save` keep those notes."""
        sizes = {segment.base_offset: segment.size for segment in segments}
        for base, chain in gone_segments(self._stored, sizes, listed).items():
            if chain[-1].next_base > log_start:
                self._gone[base] = chain
                log.warning(
                    "%s: %s; if they were deleted, use doctor's --copy-from, or copy the replica again",
                    self._path, gone_text(chain),
                )  # fmt: skip

    def save(self, scanned: Sequence[LogSegment]) -> None:
        """Update the notes, given the segments that were scanned and kept. Raises OSError."""
        for segment, following in pairwise(scanned):
            self.notes.append(segment_notes.describe_segment(self._disk, segment, following.base_offset))
        notes = []
        for note in self.notes:
            before, *gone = self._gone.get(note.base_offset, [note])
            notes += [note._replace(next_base=before.next_base), *gone]
        if notes != self._stored:
            segment_notes.write_segments(self._disk, self._path, notes)


def last_batch(disk: Disk, stem: str, base_offset: int, size: int) -> BatchHead:
    """Return the last batch of a closed segment that is not empty, found through its last index entry.

    Raises:
        ApiError: the index and the headers do not lead to the end of the file.
    """
    with closing(disk.open_readonly(stem + INDEX_SUFFIX)) as index:
        entries = index.size() // _INDEX_ENTRY.size
        entry = index.read_at((entries - 1) * _INDEX_ENTRY.size, _INDEX_ENTRY.size) if entries else None
    relative, position = _INDEX_ENTRY.unpack(entry) if entry else (0, 0)
    with closing(disk.open_readonly(stem + LOG_SUFFIX)) as file:
        return _last_from(file, (base_offset + relative, position), size)


def _last_from(file: DiskFile, entry: tuple[int, int], size: int) -> BatchHead:
    for head in deque(read_heads(file, entry[1], size), maxlen=1):
        if head.position + head.size == size and head.last_offset >= entry[0]:
            return head
    raise ApiError(ErrorCode.CORRUPT_MESSAGE, "it does not end where its index and its batches say")


def _has_epoch(epochs: LeaderEpochs, head: BatchHead) -> bool:
    if head.leader_epoch < 0:
        return True
    is_deleted = bool(epochs.entries) and head.last_offset < epochs.entries[0].start_offset
    return is_deleted or epochs.epoch_for(head.last_offset) == head.leader_epoch
