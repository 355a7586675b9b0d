"""Scans a segment's batches in one pass, continuing after corruption.

Each batch's checksum, records and offsets are checked. After invalid bytes, the scan searches byte by byte
for the next batch with a valid checksum, because only a batch's length says where the next one starts.
`storage/batch_repair.py` tries to repair corrupt batches.

The checksum does not cover the base offset. A batch that does not follow its predecessor is therefore judged
by the next batch: if it would fit exactly between the two, its base offset is corrupt. Otherwise there is a
gap, which is legitimate only after compaction.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from struct import Struct

from barnabas.offline.doctor.findings import Finding, Fix, Loss, Patch, Severity
from barnabas.protocol.record_batch import (
    CRC_POSITION,
    HEADER,
    HEADER_BYTES,
    MAGIC,
    BatchHeader,
    crc_matches,
)
from barnabas.storage.batch_reader import BatchReader, CorruptBatchError
from barnabas.storage.batch_repair import (
    LENGTH_POSITION,
    MAGIC_POSITION,
    records_are_whole,
    restore_batch,
)
from barnabas.storage.segment import RELATIVE_OFFSET_MAX
from barnabas.system.disk import DiskFile

WINDOW_BYTES = 1024 * 1024
WHOLE_BATCH_BYTES_MAX = 128 * 1024 * 1024
"""A larger batch length is treated as corrupt. This is over 100 times Kafka's default limit."""
_CODEC_MAX = 4
_OFFSET = Struct(">q")
_KNOWN_ATTRIBUTES = 0x7F
_NO_PROBLEM = ("", "")
_RESTORED = {
    LENGTH_POSITION: ("batch-length", "length"),
    MAGIC_POSITION: ("batch-magic", "magic"),
    CRC_POSITION: ("batch-crc-field", "checksum, not what it covers,"),
}


@dataclass(slots=True, kw_only=True)
class GoodBatch:
    """A batch with a valid checksum, possibly after repair.

    Attributes:
        header: the corrected header.
        content: the corrected bytes, except that the base offset may still be wrong.
    """

    position: int
    header: BatchHeader
    content: bytes

    @property
    def end(self) -> int:
        return self.position + self.header.size_bytes


@dataclass(frozen=True, slots=True, kw_only=True)
class SegmentPlace:
    """What a scan must know about a segment's position in its log.

    Attributes:
        limit: the next segment's base offset; None for the last segment.
        gaps: whether offsets may be missing, as in a compacted topic.
        synced_to: data at or after this offset was never guaranteed to be on disk.
        recovery_point: as checkpointed. It can confirm the end of a last batch with a corrupt base offset.
    """

    path: str
    base_offset: int
    limit: int | None
    gaps: bool
    synced_to: int
    recovery_point: int | None = None


def _is_plausible(header: BatchHeader) -> bool:
    return HEADER_BYTES <= header.size_bytes <= WHOLE_BATCH_BYTES_MAX and header.last_offset_delta >= 0


class SegmentScan:
    """Iterates over a segment's valid batches in order, and collects findings.

    Attributes:
        findings: those about a batch are added before the batch is yielded.
        next_offset: the offset after the last valid batch.
    """

    def __init__(self, file: DiskFile, place: SegmentPlace, next_offset: int) -> None:
        """`next_offset` is expected first: the base offset or, if higher, the previous segment's end."""
        self.findings: list[Finding] = []
        self.next_offset = next_offset
        self._file = file
        self._size = file.size()
        self._place = place
        self._reader = BatchReader(file, self._size, WINDOW_BYTES)
        self._corrupt: tuple[int, int, str, str] | None = None  # corrupt range; the next batch gives its end
        self._suspect: GoodBatch | None = None  # out of order; judged by the next batch

    def __iter__(self) -> Iterator[GoodBatch]:
        position = 0
        while position < self._size:
            batch, end, corruption = self._batch_at(position)
            if batch is not None:
                yield from self._in_order(batch)
            else:
                yield from self._resolve_suspect(None)
                self._mark_corrupt(position, end, *corruption)
            position = end
        yield from self._resolve_suspect(None)
        self._report_corrupt(None)

    # Finding batches

    def _batch_at(self, position: int) -> tuple[GoodBatch | None, int, tuple[str, str]]:
        """Return (a valid or repaired batch or None, the next position, any corruption's kind and cause)."""
        header = self._header(position)
        if header is not None and (content := self._verified(position, header)):
            batch = GoodBatch(position=position, header=header, content=content)
            if records_are_whole(content):
                return batch, batch.end, _NO_PROBLEM
            what = f"the batch at offset {header.base_offset} has a valid checksum but corrupt records"
            return None, batch.end, ("batch-records", what)
        if header is not None:
            restored = self._restored(position, position + header.size_bytes)
            if restored is not None:
                return restored, restored.end, _NO_PROBLEM
        end = self.resync(position, header)
        restored = self._restored(position, end)
        if restored is not None:
            return restored, end, _NO_PROBLEM
        cut = end == self._size and self._place.limit is None
        why = "an invalid or truncated batch" if header is None else "a batch whose checksum is wrong"
        return None, end, ("batch-cut" if cut else "batch-crc", f"bytes {position} to {end - 1} hold {why}")

    def _header(self, position: int) -> BatchHeader | None:
        """Return the header at a position if it is plausible and its batch fits into the file."""
        try:
            header = self._reader.header_at(position)
        except CorruptBatchError:
            return None
        return header if _is_plausible(header) else None

    def _verified(self, position: int, header: BatchHeader) -> bytes | None:
        """Return the batch's bytes, or None if its checksum is wrong."""
        content = self._reader.read(position, header.size_bytes)
        return content if crc_matches(content, 0, header) else None

    def resync(self, position: int, header: BatchHeader | None) -> int:
        """Search past corruption; return the position of the next valid batch, or the file size."""
        if header is not None:
            end = position + header.size_bytes
            if end == self._size or self._is_good_at(end):
                return end
        at = position + 1
        while at + HEADER_BYTES <= self._size:
            piece = self._file.read_at(at, WINDOW_BYTES + HEADER_BYTES)
            found = self._search(piece, at)
            if found is not None:
                return found
            if len(piece) < WINDOW_BYTES + HEADER_BYTES:
                break
            at += WINDOW_BYTES
        return self._size

    def _search(self, piece: bytes, start: int) -> int | None:
        at = piece.find(MAGIC, MAGIC_POSITION) - MAGIC_POSITION
        while at >= 0 and at + HEADER_BYTES <= len(piece):
            header = BatchHeader._make(HEADER.unpack_from(piece, at))
            if (
                _is_plausible(header)
                and header.base_offset >= 0
                and not header.attributes & ~_KNOWN_ATTRIBUTES
                and header.attributes & 0x07 <= _CODEC_MAX
                and 0 <= header.records_count <= header.last_offset_delta + 1
                and self._is_good_at(start + at)
            ):
                return start + at
            at = piece.find(MAGIC, at + MAGIC_POSITION + 1) - MAGIC_POSITION
        return None

    def _is_good_at(self, position: int) -> bool:
        header = self._header(position)
        return header is not None and self._verified(position, header) is not None

    def _restored(self, position: int, end: int) -> GoodBatch | None:
        """Try to repair a byte range in memory as one batch; if that works, add a finding and return it."""
        size = end - position
        if size < HEADER_BYTES or size > WHOLE_BATCH_BYTES_MAX:
            return None
        data = self._reader.read(position, size)
        patches = restore_batch(data, size, position)
        if not patches:
            return None
        repaired = bytearray(data)
        for patch in patches:
            at = patch.position - position
            repaired[at : at + len(patch.content)] = patch.content
        content = bytes(repaired)
        header = BatchHeader._make(HEADER.unpack_from(content))
        if not _is_plausible(header) or not records_are_whole(content):
            return None
        kind, name = _RESTORED.get(patches[0].position - position, ("batch-bit", ""))
        cause = (
            f"the {name} of the batch is wrong; it can be derived from the adjacent batches"
            if name
            else f"one bit of byte {patches[0].position} has flipped; the checksum identifies it"
        )
        self.findings.append(
            Finding(
                severity=Severity.DAMAGE,
                kind=kind,
                file=self._place.path,
                position=position,
                offset=header.base_offset,
                cause=cause,
                fix=Fix.RESTORE,
                end=end,
                patches=patches,
            )
        )
        return GoodBatch(position=position, header=header, content=content)

    # Order

    def _in_order(self, batch: GoodBatch) -> Iterator[GoodBatch]:
        """Resolve any held-back batch; then yield this one, or hold it back if its offsets are unexpected."""
        yield from self._resolve_suspect(batch.header.base_offset)
        if batch.header.base_offset == self.next_offset and self._below_limit(batch.header.last_offset):
            yield self._accept(batch)
        else:
            self._suspect = batch

    def _below_limit(self, offset: int) -> bool:
        """Whether the segment can hold this offset, by the same rule as in log recovery."""
        place = self._place
        return (
            offset - place.base_offset <= RELATIVE_OFFSET_MAX if place.limit is None else offset < place.limit
        )

    def _resolve_suspect(self, following: int | None) -> Iterator[GoodBatch]:
        """Accept, renumber or reject the held-back batch, given the next batch's base offset, if any."""
        batch, self._suspect = self._suspect, None
        if batch is None:
            return
        header = batch.header
        due, count = self.next_offset, header.last_offset_delta + 1
        next_base_offset = following if following is not None else self._place.limit
        in_range = self._place.limit is not None or self._below_limit(header.last_offset)
        if self._corrupt is None and next_base_offset == due + count and header.base_offset != due:
            yield self._renumbered(batch, due)
        elif (
            in_range
            and header.base_offset >= due
            and (next_base_offset is None or header.next_offset <= next_base_offset)
        ):
            yield self._accept(batch)
        elif (
            self._corrupt is None
            and next_base_offset is None
            and (not self._place.gaps or self._place.recovery_point == due + count)
        ):
            yield self._renumbered(batch, due)
        else:
            why = (
                "the batch overlaps others" if in_range else "that is too far from the segment's base offset"
            )
            self._mark_corrupt(
                batch.position,
                batch.end,
                "batch-order",
                f"base offset {header.base_offset} where {due} was expected: {why}",
            )

    def _renumbered(self, batch: GoodBatch, due: int) -> GoodBatch:
        wrong = batch.header.base_offset
        self.findings.append(
            Finding(
                severity=Severity.DAMAGE,
                kind="batch-base-offset",
                file=self._place.path,
                position=batch.position,
                offset=due,
                fix=Fix.RESTORE,
                end=batch.end,
                cause=f"the batch has base offset {wrong}; the adjacent batches imply {due}",
                patches=(Patch(position=batch.position, content=_OFFSET.pack(due)),),
            )
        )
        batch.header = batch.header._replace(base_offset=due)
        return self._accept(batch)

    def _accept(self, batch: GoodBatch) -> GoodBatch:
        base = batch.header.base_offset
        follows_corruption = self._corrupt is not None
        self._report_corrupt(base)
        if base > self.next_offset and not follows_corruption and not self._place.gaps:
            self.findings.append(
                Finding(
                    severity=Severity.DAMAGE,
                    kind="offset-gap",
                    file=self._place.path,
                    position=batch.position,
                    offset=self.next_offset,
                    cause=f"offsets {self.next_offset} to {base - 1} are missing; the topic is not compacted",
                )
            )
        self.next_offset = batch.header.next_offset
        return batch

    # Corruption

    def _mark_corrupt(self, position: int, end: int, kind: str, cause: str) -> None:
        if self._corrupt is not None:
            start, _, first_kind, first_cause = self._corrupt
            if self._corrupt[1] == position:
                self._corrupt = (start, end, first_kind, first_cause)
                return
            self._report_corrupt(None)
        self._corrupt = (position, end, kind, cause)

    def _report_corrupt(self, following: int | None) -> None:
        """Record a finding for the pending corrupt range, given the base offset after it, if known."""
        if self._corrupt is None:
            return
        position, end, kind, cause = self._corrupt
        self._corrupt = None
        following = following if following is not None else self._place.limit
        last = following - 1 if following is not None else -1
        at_end = end == self._size and self._place.limit is None
        unpromised = self.next_offset >= self._place.synced_to
        if unpromised:
            cause += "; they were never synced, and startup quarantines the log from there"
        self.findings.append(
            Finding(
                severity=Severity.NOTE if unpromised else Severity.DAMAGE,
                kind=kind,
                file=self._place.path,
                position=position,
                offset=self.next_offset,
                cause=cause,
                fix=Fix.CUT if at_end else Fix.DROP,
                end=end,
                loss=Loss(
                    first_offset=self.next_offset,
                    last_offset=last,
                    records=max(0, last - self.next_offset + 1) if following is not None else -1,
                    size_bytes=end - position,
                ),
            )
        )
