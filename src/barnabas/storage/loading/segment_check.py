"""Verifies a segment after a crash, and rebuilds the state derived from it.

`scan_segment` reads the file once and touches nothing else, so segments can be scanned on several threads.
`apply_scan` then applies the results to the log in offset order.

Of a producer's consecutive batches, the scan keeps the first, the last five and one stand-in for the rest.
Applying every small batch would cost more than verifying it.
"""

import zlib
from array import array
from collections import deque
from collections.abc import Callable
from contextlib import closing, suppress
from struct import Struct
from typing import NamedTuple

from barnabas.protocol.checksum import crc32c
from barnabas.protocol.record_batch import (
    ATTRIBUTES_POSITION,
    CONTROL_BIT,
    HEADER,
    HEADER_BYTES,
    LOG_OVERHEAD_BYTES,
    MAGIC,
    TRANSACTIONAL_BIT,
)
from barnabas.storage.batch_scan import BatchHead, crc_matches_at, parse_head, read_heads
from barnabas.storage.indexes.offset_index import OffsetIndex
from barnabas.storage.indexes.time_index import NO_TIMESTAMP, TimeIndex
from barnabas.storage.leader_epochs import LeaderEpochs
from barnabas.storage.loading.verdict import Flaw, SegmentEnd
from barnabas.storage.producer_state.entry import BATCHES_REMEMBERED
from barnabas.storage.producer_state.replay import apply_head
from barnabas.storage.producer_state.states import EndTransactionMarker, ProducerStates, parse_marker
from barnabas.storage.segment import LOG_SUFFIX, RELATIVE_OFFSET_MAX, TIME_INDEX_SUFFIX, LogSegment
from barnabas.system.disk import Buffer, Disk, DiskFile

_PIECE_BYTES = 1024 * 1024
"""Bytes per read. Smaller reads hand the GIL over more often: two threads take a third longer at 256 KiB."""

_AHEAD_BYTES = 8 * 1024 * 1024
"""Explicit readahead, larger than the kernel's."""

_CRC_FROM = ATTRIBUTES_POSITION
_OLD_HEAD = Struct(">8xiIb")  # length, CRC-32 and magic
_OLD_CRC_FROM = 16
_OLD_SIZE_MIN = 26

_FIELDS = Struct(">qiibIhi8xqqhi")
"""Base offset, length, leader epoch, magic, CRC, attributes, last offset delta, max timestamp, producer id,
producer epoch and base sequence."""

_KIND = TRANSACTIONAL_BIT | CONTROL_BIT
_KEPT_BATCH = Struct(f">q{HEADER_BYTES}sbi")
"""A producer's batch: position, header, marker type and coordinator epoch."""

_NO_MARKER = -1
_RUNS_MAX = 4096
"""The most producers whose last batches are buffered at once."""


class UnsupportedLogError(Exception):
    """The log has content that this broker cannot read and must not modify."""


class ScanRequest(NamedTuple):
    """A segment to scan.

    Attributes:
        before: the next segment's base offset, which bounds this one's offsets; None for the last.
    """

    disk: Disk
    path: str
    base_offset: int
    size: int
    index_interval_bytes: int
    before: int | None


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


def _scan(  # noqa: PLR0912, PLR0915 - one flat loop: a call per batch would double its cost
    request: ScanRequest, file: DiskFile | None, progress: Callable[[int], None]
) -> SegmentScan:
    size_max, base_offset, interval = request.size, request.base_offset, request.index_interval_bytes
    buffer = bytearray(min(_PIECE_BYTES, max(size_max, HEADER_BYTES)))
    view = memoryview(buffer)
    buffer_bytes = len(buffer)
    unpack_from = _FIELDS.unpack_from
    index_offsets, index_positions, time_index = array("I"), array("I"), TimeIndex(base_offset)
    time_index.clear()  # so that the file is rewritten
    epochs: list[tuple[int, int]] = []
    kept = _ProducerBatches()
    since_entry = piece_start = at = have = 0
    max_timestamp, max_timestamp_offset, indexed_timestamp = NO_TIMESTAMP, base_offset, NO_TIMESTAMP
    next_offset = base_offset
    last_max = base_offset + RELATIVE_OFFSET_MAX if request.before is None else request.before - 1
    epoch_known = -1
    contiguous = True
    corruption: str | None = None
    while True:
        if have - at < HEADER_BYTES:
            piece_start, at = piece_start + at, 0
            have = _refill(file, size_max, view, piece_start)
            progress(piece_start)
            if have < HEADER_BYTES:
                corruption = _describe_bad_header(file, size_max, piece_start)
                break
        (base, length, epoch, magic, crc, attributes, delta, max_time, producer_id, producer_epoch, sequence
         ) = unpack_from(buffer, at)  # fmt: skip
        size = length + LOG_OVERHEAD_BYTES
        end = at + size
        if end > have or magic != MAGIC or size < HEADER_BYTES:
            position = piece_start + at
            if magic != MAGIC or size < HEADER_BYTES or size > size_max - position:
                corruption = _describe_bad_header(file, size_max, position)
                break
            if size > buffer_bytes:
                view.release()
                buffer = bytearray(size)
                view = memoryview(buffer)
                buffer_bytes = size
            piece_start, at, end = position, 0, size
            have = _refill(file, size_max, view, position)
            if end > have:
                corruption = "the file ends within a batch"
                break
        last_offset = base + delta
        if base != next_offset:
            contiguous = False
        if (
            base < next_offset
            or delta < 0
            or last_offset > last_max
            or crc32c(view[at + _CRC_FROM : end], 0) != crc
        ):
            corruption = _describe_bad_batch(base, delta, next_offset, last_max)
            break
        if max_time > max_timestamp:
            max_timestamp, max_timestamp_offset = max_time, last_offset
        if since_entry > interval:
            index_offsets.append(last_offset - base_offset)
            index_positions.append(piece_start + at)
            if max_timestamp > indexed_timestamp:
                time_index.maybe_append(max_timestamp, max_timestamp_offset)
                indexed_timestamp = max_timestamp
            since_entry = 0
        since_entry += size
        if epoch > epoch_known:
            epochs.append((epoch, base))
            epoch_known = epoch
        if producer_id >= 0:
            if attributes & CONTROL_BIT:
                marker = parse_marker(view[at:end])
                kept.add_control(producer_id, piece_start + at, buffer[at : at + HEADER_BYTES], marker)
            else:
                key = producer_id, producer_epoch, attributes & _KIND
                kept.add(key, piece_start + at, buffer[at : at + HEADER_BYTES], sequence, delta, max_time)
        next_offset = last_offset + 1
        at = end
    if next_offset > base_offset:
        time_index.maybe_append(max_timestamp, max_timestamp_offset)
    kept.finish()
    return SegmentScan(
        piece_start + at, next_offset, contiguous, corruption,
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
        self.last: deque[tuple[int, bytearray]] = deque(maxlen=BATCHES_REMEMBERED)

    def middle(self) -> tuple[int, bytes] | None:
        """Return (position, header) of a synthetic batch spanning those between the first and last five."""
        if not self.last:
            return None
        position, header = self.last[0]
        *start, _, base_time, _, producer_id, epoch, sequence, _ = HEADER.unpack(header)
        if not (count := sequence - self.second_sequence):
            return None
        times = base_time, self.max_timestamp
        return position, HEADER.pack(
            *start, count - 1, *times, producer_id, epoch, self.second_sequence, count
        )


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
        header: bytearray,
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
        self, producer_id: int, position: int, header: bytearray, marker: EndTransactionMarker | None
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
        self, position: int, header: Buffer, marker: int = _NO_MARKER, coordinator_epoch: int = 0
    ) -> None:
        self.packed += _KEPT_BATCH.pack(position, bytes(header), marker, coordinator_epoch)


def segment_end(request: ScanRequest, scan: SegmentScan, *, compacted: bool) -> SegmentEnd:
    """Describe a scanned segment for `verdict.judge`, with a closer look at any flaw. Raises OSError."""
    end = SegmentEnd(request.path, scan.valid_bytes, scan.next_offset, request.before, scan.contiguous)
    end = with_indexed_to(request.disk, end, request.base_offset)
    if scan.damage is None and (scan.contiguous or compacted or request.before is not None):
        return end
    from barnabas.storage.batch_repair import has_flipped_bit, is_flip  # noqa: PLC0415 - rarely needed

    with closing(request.disk.open_readonly(request.path)) as file:
        # No CRC covers a base offset. One that is too high passes for a gap, and the next batch is rejected.
        jump, jumps, due = None, 0, request.base_offset
        for head in () if scan.contiguous else read_heads(file, 0, scan.valid_bytes):
            jump = (due, head.base_offset) if head.base_offset > due else None
            jumps += jump is not None
            due = head.last_offset + 1
        header = file.read_at(scan.valid_bytes, HEADER_BYTES)
        rejected = parse_head(header, 0, scan.valid_bytes) if len(header) == HEADER_BYTES else None
        if jump is not None and scan.damage is None and jumps == 1 and is_flip(jump[1], jump[0]):
            return end._replace(flaw=Flaw(f"a batch of offset {jump[1]} that ends", jump[0], True))
        if scan.damage is None:
            return end
        if jump is not None and rejected is not None and jump[0] < rejected.base_offset < scan.next_offset:
            return end._replace(flaw=Flaw(scan.damage, jump[0], is_flip(jump[1], jump[0])))
        is_flipped = has_flipped_bit(file, scan.valid_bytes) or (
            len(header) == HEADER_BYTES
            and is_flip(int.from_bytes(header[:8]), scan.next_offset)
            and crc_matches_at(file, scan.valid_bytes, int.from_bytes(header[8:12]) + LOG_OVERHEAD_BYTES)
        )
    return end._replace(flaw=Flaw(scan.damage, scan.next_offset, is_flipped))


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


def _refill(file: DiskFile | None, size: int, view: memoryview, position: int) -> int:
    wanted = min(len(view), size - position)
    if file is None or wanted <= 0:
        return 0
    piece = view[:wanted]
    got = file.try_read_into(position, piece)  # `is_cached` is not thread-safe
    if got is None:
        file.bring_in(position, min(_AHEAD_BYTES, size - position))
        got = file.read_into(position, piece)
    return got


def _describe_bad_batch(base: int, delta: int, next_offset: int, last_max: int) -> str:
    if base < next_offset:
        return f"a batch of offset {base} where at least {next_offset} was expected"
    if delta < 0:
        return f"a batch with a last offset delta of {delta}"
    if base + delta > last_max:
        return f"a batch up to offset {base + delta}, where at most {last_max} was expected"
    return "a batch with a wrong checksum"


def _describe_bad_header(file: DiskFile | None, size: int, position: int) -> str | None:
    """Describe the bytes that are not a valid header, or return None at the end of the file.

    Raises:
        UnsupportedLogError: they are a valid message of format 0 or 1.
    """
    left = size - position
    if file is None or left <= 0:
        return None
    head = file.read_at(position, min(left, HEADER_BYTES))
    if len(head) >= _OLD_HEAD.size:
        length, stored, magic = _OLD_HEAD.unpack_from(head)
        whole = length + LOG_OVERHEAD_BYTES
        if (
            magic in (0, 1)
            and _OLD_SIZE_MIN <= whole <= left
            and zlib.crc32(file.read_at(position + _OLD_CRC_FROM, whole - _OLD_CRC_FROM)) == stored
        ):
            raise UnsupportedLogError(
                f"{file.path} holds message format {magic} at byte {position}; "
                "only format 2 (Kafka 0.11 and later) is supported"
            )
        if magic == MAGIC and whole > left:
            return f"a batch that claims {whole} bytes where {left} are left"
    if not any(head):
        return "zeros"
    return "no batch header" if left >= HEADER_BYTES else "less than a batch header"
