"""Verifies a segment after a crash, and rebuilds the state derived from it.

`scan_segment` passes the file through the verifier once and touches nothing else, so segments can be
scanned on several threads. `apply_scan` then applies the results to the log in offset order.

Of a producer's consecutive batches, the scan keeps the first, the last five and one stand-in for the rest.
Applying every small batch would cost more than verifying it.
"""

from array import array
from collections import deque
from collections.abc import Callable
from contextlib import closing, suppress
from struct import Struct
from typing import NamedTuple

from barnabas.protocol.record_batch import (
    CONTROL_BIT,
    HEADER,
    HEADER_BYTES,
    LOG_OVERHEAD_BYTES,
    TRANSACTIONAL_BIT,
    BatchHeader,
    HeaderFields,
)
from barnabas.storage.batch_scan import BatchHead
from barnabas.storage.indexes.offset_index import OffsetIndex
from barnabas.storage.indexes.time_index import NO_TIMESTAMP, TimeIndex
from barnabas.storage.leader_epochs import LeaderEpochs
from barnabas.storage.loading.verdict import SegmentEnd
from barnabas.storage.old_formats import OLD_FORMAT_REMEDY, old_message_at
from barnabas.storage.producer_state.entry import BATCHES_REMEMBERED
from barnabas.storage.producer_state.replay import apply_head
from barnabas.storage.producer_state.states import EndTransactionMarker, ProducerStates, parse_marker
from barnabas.storage.segment import LOG_SUFFIX, RELATIVE_OFFSET_MAX, TIME_INDEX_SUFFIX, LogSegment
from barnabas.storage.verifier import Flaw, Read, Verifier, is_flip, is_sound
from barnabas.system.disk import Buffer, Disk, DiskFile

_PIECE_BYTES = 1024 * 1024
"""Bytes per read. Smaller reads hand the GIL over more often: two threads take a third longer at 256 KiB."""

_AHEAD_BYTES = 8 * 1024 * 1024
"""Explicit readahead, larger than the kernel's."""

_KIND = TRANSACTIONAL_BIT | CONTROL_BIT
_KEPT_BATCH = Struct(f">q{HEADER_BYTES}sbi")
"""A producer's batch: position, header, marker type and coordinator epoch."""

_NO_MARKER = -1
_RUNS_MAX = 4096
"""The most producers whose last batches are buffered at once."""


class UnsupportedLogError(Exception):
    """The log has content that this broker cannot read and must not modify."""


class OldFormatError(UnsupportedLogError):
    """A segment has an intact message of format 0 or 1."""


class ScanRequest(NamedTuple):
    """A segment to scan.

    Attributes:
        before: the next segment's base offset, which bounds this one's offsets; None for the last.
        ends_at, may_end_in_gap: see `Verifier`.
    """

    disk: Disk
    path: str
    base_offset: int
    size: int
    index_interval_bytes: int
    before: int | None
    ends_at: int | None = None
    may_end_in_gap: bool = True


class SegmentScan(NamedTuple):
    """The result of verifying a segment after a crash: where its valid batches end, and their state.

    Attributes:
        valid_bytes: the position of the first corrupt batch, or the size.
        next_offset: the offset after the last valid batch.
        contiguous: the valid batches have no gaps.
        damage: describes the corruption at `valid_bytes`, or None.
        epochs: (leader epoch, offset) of each batch that raises the epoch.
        producer_batches: the batches that affect producer state, packed in the order to apply them.
    """

    valid_bytes: int
    next_offset: int
    contiguous: bool
    damage: str | None
    offset_index: OffsetIndex
    time_index: TimeIndex
    max_timestamp: int
    max_timestamp_offset: int
    epochs: list[tuple[int, int]]
    producer_batches: bytearray


def scan_request(disk: Disk, segment: LogSegment, before: int | None) -> ScanRequest:
    return ScanRequest(
        disk, segment.path(LOG_SUFFIX), segment.base_offset, segment.size,
        segment.index_interval_bytes, before,
    )  # fmt: skip


def scan_segment(request: ScanRequest, progress: Callable[[int], None]) -> SegmentScan:
    """Verify every batch of a segment; return where the valid ones end, and its indexes. Thread-safe.

    Args:
        progress: called with the number of bytes scanned so far.

    Raises:
        UnsupportedLogError: an old message format.
        ApiError: CORRUPT_MESSAGE for a malformed control batch with a valid checksum.
        OSError: a read failed.
    """
    if not request.size:
        return _scan(request, None, progress)
    file = request.disk.open_readonly(request.path)
    try:
        return _scan(request, file, progress)
    finally:
        file.close()


def _scan(request: ScanRequest, file: DiskFile | None, progress: Callable[[int], None]) -> SegmentScan:
    base_offset, interval = request.base_offset, request.index_interval_bytes
    verifier = Verifier(
        _reader(file, request.size, progress), request.size, next_offset=base_offset,
        limit=base_offset + RELATIVE_OFFSET_MAX + 1 if request.before is None else request.before,
        ends_at=request.ends_at, may_end_in_gap=request.may_end_in_gap, piece_bytes=_PIECE_BYTES,
    )  # fmt: skip
    index_offsets, index_positions, time_index = array("I"), array("I"), TimeIndex(base_offset)
    time_index.clear()  # so that the file is rewritten
    epochs: list[tuple[int, int]] = []
    kept = _ProducerBatches()
    max_timestamp, max_timestamp_offset, indexed_timestamp = NO_TIMESTAMP, base_offset, NO_TIMESTAMP
    next_offset, epoch_known, contiguous, entry_due = base_offset, -1, True, interval
    for position, header, batch in verifier.batches():
        base, _, epoch, _, _, attributes, delta, _, max_time, producer_id, epoch_of_id, sequence, _ = header
        if base != next_offset:
            contiguous = False
        next_offset = base + delta + 1
        if max_time > max_timestamp:
            max_timestamp, max_timestamp_offset = max_time, next_offset - 1
        if position > entry_due:
            index_offsets.append(next_offset - 1 - base_offset)
            index_positions.append(position)
            if max_timestamp > indexed_timestamp:
                time_index.maybe_append(max_timestamp, max_timestamp_offset)
                indexed_timestamp = max_timestamp
            entry_due = position + interval
        if epoch > epoch_known:
            epochs.append((epoch, base))
            epoch_known = epoch
        if producer_id >= 0:
            if attributes & CONTROL_BIT:
                kept.add_control(producer_id, position, header, parse_marker(batch))
            else:
                key = producer_id, epoch_of_id, attributes & _KIND
                kept.add(key, position, header, sequence, delta, max_time)
    if file is not None and verifier.flaw is not None:
        refuse_old_format(file, request.size, verifier.position)
    progress(verifier.position)
    if next_offset > base_offset:
        time_index.maybe_append(max_timestamp, max_timestamp_offset)
    kept.finish()
    return SegmentScan(
        verifier.position, next_offset, contiguous, verifier.flaw.what if verifier.flaw else None,
        OffsetIndex.made_of(base_offset, index_offsets, index_positions), time_index,
        max_timestamp, max_timestamp_offset, epochs, kept.packed,
    )  # fmt: skip


class _Run:
    """One producer's batches in one epoch, all transactional or none, with consecutive sequences.

    Attributes:
        second_sequence: where the batches after the first one start.
        last: the positions and headers of the last five of those.
    """

    __slots__ = ("key", "last", "max_timestamp", "next_sequence", "second_sequence")

    def __init__(self, key: tuple[int, int, int], next_sequence: int) -> None:
        self.key = key
        self.second_sequence = self.next_sequence = next_sequence
        self.max_timestamp = NO_TIMESTAMP
        self.last: deque[tuple[int, HeaderFields]] = deque(maxlen=BATCHES_REMEMBERED)

    def middle(self) -> tuple[int, HeaderFields] | None:
        """Return (position, header) of a synthetic batch spanning those between the first and last five."""
        if not self.last:
            return None
        position, header = self.last[0][0], BatchHeader._make(self.last[0][1])
        if not (count := header.base_sequence - self.second_sequence):
            return None
        return position, header._replace(
            last_offset_delta=count - 1, max_timestamp=self.max_timestamp, base_sequence=self.second_sequence,
            records_count=count,
        )  # fmt: skip


class _ProducerBatches:
    """Collects the batches that determine the producer state at the end of a segment.

    Of a producer's consecutive batches, the first may start a transaction and is always kept. The rest is
    needed to detect duplicates: the last five batches, and the sequences of those between.
    """

    __slots__ = ("_runs", "packed")

    def __init__(self) -> None:
        self.packed = bytearray()
        self._runs: dict[int, _Run] = {}

    def add(  # noqa: PLR0917 - fields that the scan has parsed already
        self,
        key: tuple[int, int, int],
        position: int,
        header: HeaderFields,
        sequence: int,
        delta: int,
        time: int,
    ) -> None:
        run = self._runs.get(key[0])
        next_sequence = sequence if sequence < 0 else sequence + delta + 1  # coordinators use no sequences
        if run is not None and run.key == key and run.next_sequence == sequence:
            run.last.append((position, header))
            run.next_sequence = next_sequence
            if time > run.max_timestamp:  # noqa: PLR1730 - faster than max()
                run.max_timestamp = time
            return
        if run is not None:
            self._flush(key[0])
        elif len(self._runs) >= _RUNS_MAX:
            self.finish()
        self._keep(position, header)
        self._runs[key[0]] = _Run(key, next_sequence)

    def add_control(
        self, producer_id: int, position: int, header: HeaderFields, marker: EndTransactionMarker | None
    ) -> None:
        self._flush(producer_id)
        if marker is not None:
            self._keep(position, header, int(marker.commit), marker.coordinator_epoch)

    def finish(self) -> None:
        for producer_id in list(self._runs):
            self._flush(producer_id)

    def _flush(self, producer_id: int) -> None:
        run = self._runs.pop(producer_id, None)
        if run is not None:
            for position, header in filter(None, (run.middle(), *run.last)):
                self._keep(position, header)

    def _keep(
        self, position: int, header: HeaderFields, marker: int = _NO_MARKER, coordinator_epoch: int = 0
    ) -> None:
        self.packed += _KEPT_BATCH.pack(position, HEADER.pack(*header), marker, coordinator_epoch)


def segment_end(request: ScanRequest, scan: SegmentScan) -> SegmentEnd:
    """Describe a scanned segment for `verdict.judge`, with a closer look at any flaw. Raises OSError."""
    end = SegmentEnd(request.path, scan.valid_bytes, scan.next_offset, request.before, scan.contiguous)
    end = with_indexed_to(request.disk, end, request.base_offset)
    if scan.damage is None:
        return end
    with closing(request.disk.open_readonly(request.path)) as file:
        is_flipped = is_flipped_at(file, scan.valid_bytes, scan.next_offset)
    return end._replace(flaw=Flaw(scan.damage, scan.next_offset, is_flipped))


def is_flipped_at(file: DiskFile, position: int, offset: int) -> bool:
    """Whether a flipped bit, and no lost write, explains a flaw in the batch that should have `offset`."""
    from barnabas.storage.batch_repair import has_flipped_bit  # noqa: PLC0415 - rarely needed

    return has_flipped_bit(file, position) or (
        is_sound(file.read_at, position, file.size())
        and is_flip(int.from_bytes(file.read_at(position, 8)), offset)
    )


def with_indexed_to(disk: Disk, end: SegmentEnd, base_offset: int) -> SegmentEnd:
    """If a gap follows a segment, add what its time index shows of the offsets that it held."""
    if end.next_base is None or end.next_offset >= end.next_base:
        return end
    with suppress(FileNotFoundError):
        path = end.path.removesuffix(LOG_SUFFIX) + TIME_INDEX_SUFFIX
        if entry := TimeIndex.load_last(disk, path, base_offset):
            return end._replace(indexed_to=entry[1])
    return end


def apply_scan(
    segment: LogSegment, scan: SegmentScan, epochs: LeaderEpochs, producers: ProducerStates
) -> None:
    """Apply a scan to the leader epochs and producer state, and write the segment's indexes."""
    segment.reset_indexes()
    for epoch, offset in scan.epochs:
        if epoch > epochs.latest_epoch:
            epochs.assign(epoch, offset)
    for position, header, marker_kind, coordinator_epoch in _KEPT_BATCH.iter_unpack(scan.producer_batches):
        (base, length, epoch, _, _, attributes, delta, base_time, max_time, producer_id, producer_epoch,
         sequence, count) = HEADER.unpack(header)  # fmt: skip
        head = BatchHead(
            position, length + LOG_OVERHEAD_BYTES, base, base + delta, epoch, attributes, base_time, max_time,
            producer_id, producer_epoch, sequence, count,
        )  # fmt: skip
        marker = (
            None if marker_kind == _NO_MARKER else EndTransactionMarker(marker_kind == 1, coordinator_epoch)
        )
        apply_head(segment, producers, head, marker=marker)
    producers.map_end_offset = max(producers.map_end_offset, scan.next_offset)
    segment.adopt_indexes(scan.offset_index, scan.time_index, scan.max_timestamp, scan.max_timestamp_offset)


def _reader(file: DiskFile | None, size: int, progress: Callable[[int], None]) -> Read:
    buffer = memoryview(bytearray(min(_PIECE_BYTES, size)))

    def read(position: int, length: int) -> Buffer:
        assert file is not None
        progress(position)
        piece = buffer[:length] if length <= len(buffer) else memoryview(bytearray(length))
        got = file.try_read_into(position, piece)  # `is_cached` is not thread-safe
        if got is None:
            file.bring_in(position, min(_AHEAD_BYTES, size - position))
            got = file.read_into(position, piece)
        return piece[:got]

    return read


def refuse_old_format(file: DiskFile, size: int, position: int) -> None:
    """Raise UnsupportedLogError if the bytes that are no valid batch are a valid message of format 0 or 1."""
    if old := old_message_at(file.read_at, position, size):
        raise OldFormatError(
            f"{file.path} holds message format {old.magic}; {OLD_FORMAT_REMEDY}. "
            "`barnabas doctor` lists all such partitions"
        )
