"""Verifies a slice before a fetch serves it (`fetch.verify.crc`).

The slice is streamed once. Each batch's CRC is checked, and so are the fields outside it: length and magic
must be valid, base offsets must ascend from the batch before the slice to the one after it, and the leader
epoch must match the epoch cache.

If two batches overlap, the corrupt one is the one that does not directly follow its predecessor. If that is
unknown, the earlier one is withheld. A base offset that moved within a gap of a compacted log is
undetectable.

The slice is read again when it is sent, because buffering it for slow consumers would take too much memory.
`SliceGuard` keeps a checksum per 64 KiB and compares it then.
"""

from array import array
from collections.abc import Sequence
from dataclasses import dataclass
from struct import Struct
from typing import Final

from barnabas.base.errors import ApiError
from barnabas.protocol.checksum import crc32c
from barnabas.protocol.record_batch import (
    ATTRIBUTES_POSITION,
    HEADER_BYTES,
    LOG_OVERHEAD_BYTES,
    MAGIC,
)
from barnabas.storage.batch_scan import crc_matches_at, read_heads
from barnabas.storage.leader_epochs import EpochEntry
from barnabas.system.disk import DiskFile
from barnabas.system.region import GUARD_PIECE_BYTES, SliceGuard

_READ_BYTES: Final = 2 * GUARD_PIECE_BYTES
"""Each read releases the GIL, so tiny batches block the event loop for only about a millisecond."""
_NO_POSITION: Final = -1
_OFFSET_END: Final = 2**63 - 1
_OFFSET_BYTES: Final = 8

_unpack_head = Struct(">qiibIhi").unpack_from


@dataclass(frozen=True, slots=True, kw_only=True)
class SliceToCheck:
    """A byte range of a segment to verify before it is served, with what is known of its offsets.

    Attributes:
        position, length: the slice's byte range, which starts with a batch.
        walk_from: the position of an earlier batch, or `position` if there is none.
        offset_limit: the segment's exclusive end offset.
        may_skip: offsets may have gaps, because the topic is compacted.
        epochs: the leader epochs from that of `fetch_offset` on; empty if unknown.
    """

    position: int
    length: int
    walk_from: int
    segment_size: int
    base_offset: int
    fetch_offset: int
    offset_limit: int
    may_skip: bool = True
    epochs: Sequence[EpochEntry] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class CheckedSlice:
    """The result of verifying a slice.

    Attributes:
        good_end: the position after the last batch that may be served.
        damage: describes the corruption at `good_end`, or None.
        misled: the index was wrong, and a batch before the slice contains the fetch offset.
        guard: checksums of the slice's pieces.
    """

    good_end: int
    damage: str | None
    misled: bool
    guard: SliceGuard


class _OffsetOrderCheck:
    """Where the next batch's offsets must start, given the batches verified so far."""

    __slots__ = ("anchored", "contiguous", "corruption", "limit", "next_offset", "start")

    def __init__(self, next_offset: int, contiguous: bool, limit: int) -> None:
        self.next_offset = next_offset  # the lowest valid base offset
        self.contiguous = contiguous  # the last batch follows its predecessor without a gap
        self.limit = limit
        self.anchored = True  # the batch before the slice is known
        self.start = _NO_POSITION  # of the slice's latest batch; after corruption, the end of the valid ones
        self.corruption: str | None = None

    def overlapped(self, position: int) -> int:
        """Return the position of the batch to blame when the one at `position` overlaps its predecessor."""
        return position if self.contiguous or self.start == _NO_POSITION else self.start


def check_slice(file: DiskFile, question: SliceToCheck) -> CheckedSlice:
    """Verify a slice's CRCs, offsets and epochs; return where the valid batches end. Raises OSError.

    Runs on any thread that holds a lease.
    """
    order, misled = _batches_before(file, question)
    walk = _Walk(question, order)
    checksums = array("I")
    if order.corruption is not None:
        guard = SliceGuard(crc32c, checksums, 0)
        return CheckedSlice(good_end=question.position, damage=order.corruption, misled=misled, guard=guard)
    end = question.position + question.length
    buffer = memoryview(bytearray(max(1, min(_READ_BYTES, question.length))))
    at_file = question.position
    while at_file < end and order.corruption is None:
        got = file.read_into(at_file, buffer[: end - at_file])
        if got == 0:
            break
        for at in range(0, got, GUARD_PIECE_BYTES):
            checksums.append(crc32c(buffer[at : min(got, at + GUARD_PIECE_BYTES)], 0))
        at_file += got
        walk.feed(buffer[:got])
    good_end = walk.position if order.corruption is None else min(walk.position, order.start)
    if order.corruption is None:
        good_end = _check_successor(file, question, order, good_end)
        if good_end == question.position and order.corruption is None:
            order.corruption = f"the batch at byte {question.position} reaches beyond the end of its segment"
    guard = SliceGuard(crc32c, checksums, at_file - question.position)
    return CheckedSlice(good_end=good_end, damage=order.corruption, misled=misled, guard=guard)


def _batches_before(file: DiskFile, to_check: SliceToCheck) -> tuple[_OffsetOrderCheck, bool]:
    """Read the headers before the slice; return the expected offsets, and whether it starts too late."""
    order = _OffsetOrderCheck(to_check.base_offset, to_check.position == 0, to_check.offset_limit)
    walked_to = to_check.walk_from
    head = None
    try:
        for head in read_heads(file, to_check.walk_from, to_check.position):
            order.contiguous = head.base_offset == order.next_offset
            order.next_offset = head.last_offset + 1
            walked_to = head.position + head.size
    except ApiError:
        walked_to = _NO_POSITION
    if walked_to != to_check.position or (head is None and to_check.position != 0):
        # No valid chain of headers leads to the slice, so verify it alone.
        order = _OffsetOrderCheck(to_check.base_offset, False, to_check.offset_limit)
        order.anchored = False
        return order, False
    if head is None:
        return order, False
    if order.next_offset <= to_check.fetch_offset and not crc_matches_at(file, head.position, head.size):
        # The batch may contain the fetch offset, because its last offset delta may be the corrupt field.
        first = file.read_at(to_check.position, _OFFSET_BYTES)
        if int.from_bytes(first, "big") > to_check.fetch_offset:
            order.corruption = f"the CRC of the batch at byte {head.position}, before the slice, is wrong"
            order.start = to_check.position
    return order, order.next_offset > to_check.fetch_offset


def ends_soundly(file: DiskFile, walk_from: int, end: int) -> bool:
    """Whether a segment's last batch is intact, so that an offset gap after it is not corruption.

    Args:
        walk_from: the position of a batch shortly before the last.
    """
    last = None
    try:
        for head in read_heads(file, walk_from, end):
            last = head
    except ApiError:
        return False
    if last is None:
        return walk_from == end
    return last.position + last.size == end and crc_matches_at(file, last.position, last.size)


class _Walk:
    """Verifies batches as their bytes arrive.

    Attributes:
        position: of the current batch in the file.
    """

    __slots__ = ("_carried", "_crc", "_left", "_order", "_request", "_size", "_stored", "position")

    def __init__(self, to_check: SliceToCheck, order: _OffsetOrderCheck) -> None:
        self._request = to_check
        self._order = order
        self.position = to_check.position
        self._carried = b""  # the start of a header that spans two pieces
        self._left = self._size = self._crc = self._stored = 0  # of a batch that spans two pieces

    def feed(self, data: memoryview) -> None:
        """Verify the next bytes of the slice. They may begin or end inside a batch."""
        at = 0
        got = len(data)
        order = self._order
        while at < got and order.corruption is None:
            if not self._left:
                if not self._carried:
                    at = self._whole_batches(data, at)
                need = HEADER_BYTES - len(self._carried)
                header = self._carried + bytes(data[at : at + need])
                at += need
                if len(header) < HEADER_BYTES:
                    self._carried = header
                    return
                self._carried = b""
                self._begin(header)
                if self._left == 0:
                    continue
            take = min(self._left, got - at)
            self._crc = crc32c(data[at : at + take], self._crc)
            at += take
            self._left -= take
            if not self._left:
                self._end_batch()

    def _whole_batches(self, data: memoryview, at: int) -> int:
        """Verify the batches that are complete in `data`; return the index after the last valid one.

        This loop is inlined because a 1 MiB fetch can have ten thousand batches.
        """
        order = self._order
        got = len(data)
        start, next_offset, contiguous, limit = order.start, order.next_offset, order.contiguous, order.limit
        epochs = self._request.epochs
        known, until = _epoch_at(epochs, next_offset)
        position = self.position
        while got - at >= HEADER_BYTES:
            base, length, epoch, magic, stored, _, delta = _unpack_head(data, at)
            end = at + length + LOG_OVERHEAD_BYTES
            if (
                magic != MAGIC
                or length < HEADER_BYTES - LOG_OVERHEAD_BYTES
                or end > got
                or delta < 0
                or base < next_offset
                or base + delta >= limit
                or (epochs and (epoch != known or base >= until))
                or crc32c(data[at + ATTRIBUTES_POSITION : end], 0) != stored
            ):
                break
            contiguous = base == next_offset
            next_offset = base + delta + 1
            start = position
            position += end - at
            at = end
        order.start, order.next_offset, order.contiguous = start, next_offset, contiguous
        self.position = position
        return at

    def _begin(self, header: bytes) -> None:
        order, to_check, position = self._order, self._request, self.position
        base, length, epoch, magic, stored, _, delta = _unpack_head(header, 0)
        size = length + LOG_OVERHEAD_BYTES
        what = None
        start = position
        if magic != MAGIC or size < HEADER_BYTES or delta < 0:
            what = f"there is no batch header at byte {position}"
        elif size > to_check.segment_size - position:
            what = f"the batch at byte {position} reaches beyond the end of its segment"
        elif base < order.next_offset:
            start = order.overlapped(position)
            what = (
                f"the batches around byte {position} overlap: {base} where {order.next_offset} was expected"
            )
        elif base + delta >= order.limit:
            what = f"the batch at byte {position} reaches offset {base + delta}, beyond {order.limit - 1}"
        elif to_check.epochs and epoch != _epoch_at(to_check.epochs, base)[0]:
            what = f"the batch at byte {position} has leader epoch {epoch}, not that of its offset {base}"
        if what is not None:
            order.corruption, order.start = what, start
            self._left = 0
            return
        order.contiguous = base == order.next_offset
        order.next_offset = base + delta + 1
        order.start = position
        self._size, self._left, self._stored = size, size - HEADER_BYTES, stored
        self._crc = crc32c(header[ATTRIBUTES_POSITION:], 0)
        if not self._left:
            self._end_batch()

    def _end_batch(self) -> None:
        if self._crc != self._stored:
            self._order.corruption = f"the CRC of the batch at byte {self.position} is wrong"
            return
        self.position += self._size


def _check_successor(file: DiskFile, to_check: SliceToCheck, order: _OffsetOrderCheck, good_end: int) -> int:
    """Check the slice's last whole batch against the next one; return where the valid batches end."""
    if order.start == _NO_POSITION or order.contiguous:
        return good_end
    if order.start >= good_end:
        return good_end  # the successor is the slice's partial last batch, which was already compared
    if good_end == to_check.segment_size and order.anchored and not to_check.may_skip:
        order.corruption = (
            f"the batch at byte {order.start} does not follow the one before, and none follows it"
        )
        return order.start
    if good_end + HEADER_BYTES > to_check.segment_size:
        return good_end
    header = file.read_at(good_end, HEADER_BYTES)
    if len(header) < HEADER_BYTES:
        return good_end
    base, length, _, magic, *_ = _unpack_head(header, 0)
    is_batch = magic == MAGIC and length + LOG_OVERHEAD_BYTES >= HEADER_BYTES
    if is_batch and base < order.next_offset:
        order.corruption = (
            f"the batch at byte {order.start} reaches offset {order.next_offset - 1}, "
            f"the next one begins with {base}"
        )
        return order.start
    return good_end


def _epoch_at(epochs: Sequence[EpochEntry], offset: int) -> tuple[int, int]:
    found = epochs[0].epoch if epochs else _NO_POSITION
    for entry in epochs:
        if entry.start_offset > offset:
            return found, entry.start_offset
        found = entry.epoch
    return found, _OFFSET_END
