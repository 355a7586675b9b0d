"""The one definition of a sound batch. Startup, the scrub, fetches, repair and the offline tools all use it.

A batch is sound if its header is valid, it ends within its segment, its CRC matches, its offsets lie between
those of its neighbours, and its leader epoch is that of the epoch cache, where one is given.

No CRC covers a base offset, and one that is too high looks like a gap. A gap alone is never a flaw, so the
verifier need not know whether a log is compacted: the batch after the gap is blamed if it overlaps the next
one. A base offset that moved within a real gap is undetectable.
"""

from collections import deque
from collections.abc import Callable, Iterator, Sequence
from enum import Enum
from typing import NamedTuple

from barnabas.native import extension
from barnabas.protocol.checksum import crc32c
from barnabas.protocol.record_batch import (
    ATTRIBUTES_POSITION,
    HEADER,
    HEADER_BYTES,
    LOG_OVERHEAD_BYTES,
    MAGIC,
    HeaderFields,
)
from barnabas.storage.batch_scan import BatchHead, parse_head
from barnabas.storage.leader_epochs import UNDEFINED_EPOCH, EpochEntry
from barnabas.system.disk import Buffer, DiskFile, open_descriptor

Read = Callable[[int, int], Buffer]
"""Returns the bytes at (position, length); fewer only at the end of the file. It may reuse its buffer."""

NO_LIMIT = 2**63 - 1
PIECE_BYTES = 256 * 1024
_WHOLE_BYTES_MAX = 4 * 1024 * 1024
"""A longer batch is read whole only once its CRC has confirmed its length."""


class Fault(Enum):
    HEADER = "header"
    CUT = "cut"
    CRC = "crc"
    ORDER = "order"
    EPOCH = "epoch"


class Flaw(NamedTuple):
    """The first bytes of a segment that are not a sound batch. With ORDER and EPOCH, its CRC matches.

    Attributes:
        offset: the first offset that they may affect.
        is_flipped: a single flipped bit explains them, and lost writes do not.
    """

    what: str
    offset: int
    is_flipped: bool = False
    fault: Fault | None = None


class Verifier:
    """Walks the batches of a segment up to the first flaw. Any thread may use one.

    Args:
        size: where the segment's batches end.
        limit: their offsets are below this.
        epochs: the leader epoch cache; empty if it is unknown.
        ends_at: for the last segment of a stopped log, the offset up to which it is known to be synced.
        may_end_in_gap: False blames that segment's last batch for a gap that one flipped bit explains.

    Attributes:
        position, next_offset: after the last sound batch. A caller may move both to continue elsewhere.
        flaw: what is wrong at `position`, once `batches` has stopped there.
    """

    __slots__ = (
        "_may_end_in_gap", "_piece_bytes", "ends_at", "epochs", "flaw", "limit", "next_offset", "position",
        "read", "size",
    )  # fmt: skip

    def __init__(
        self,
        read: Read,
        size: int,
        *,
        position: int = 0,
        next_offset: int = 0,
        limit: int = NO_LIMIT,
        epochs: Sequence[EpochEntry] = (),
        ends_at: int | None = None,
        may_end_in_gap: bool = True,
        piece_bytes: int = PIECE_BYTES,
    ) -> None:
        self.read = read
        self._piece_bytes = piece_bytes
        self.ends_at = ends_at
        self._may_end_in_gap = may_end_in_gap
        self.size = size
        self.limit = limit
        self.epochs = epochs
        self.position = position
        self.next_offset = next_offset
        self.flaw: Flaw | None = None

    def batches(self, end: int | None = None) -> Iterator[tuple[int, HeaderFields, memoryview]]:  # noqa: PLR0912
        """Yield (position, header, bytes) of each sound batch that ends by `end`. Raises OSError.

        The bytes are valid until the next one is requested.
        """
        # One flat loop, because a fetch of 1 MiB can have ten thousand batches.
        end, self.flaw = self.size if end is None else end, None
        position, due, limit, unpack_from = self.position, self.next_offset, self.limit, HEADER.unpack_from
        epoch, epoch_end = UNDEFINED_EPOCH, 0 if self.epochs else NO_LIMIT
        piece, at, have = memoryview(b""), 0, 0
        while position < end:
            if have - at < HEADER_BYTES:
                wanted = min(self._piece_bytes, max(end - position, HEADER_BYTES), self.size - position)
                piece, at = memoryview(self.read(position, wanted)), 0
                if len(piece) < HEADER_BYTES:
                    self._stop(*_header_flaw(piece, self.size - position))
                    return
                have = min(len(piece), end - position)  # a header read past `end` can be a whole batch
            header = unpack_from(piece, at)
            base, size, delta = header[0], header[1] + LOG_OVERHEAD_BYTES, header[6]
            if header[3] != MAGIC or size < HEADER_BYTES or at + size > have:
                if header[3] != MAGIC or not HEADER_BYTES <= size <= self.size - position:
                    self._stop(*_header_flaw(piece[at : at + HEADER_BYTES], self.size - position))
                    return
                if (
                    position + size > end
                    or (whole := self._read_batch(position, size, end, header[4])) is None
                ):
                    return
                piece, at, have = whole, 0, len(whole)
            batch = piece[at : at + size]
            if delta < 0:
                self._stop(Fault.HEADER, f"a batch with a last offset delta of {delta}")
                return
            if crc32c(batch[ATTRIBUTES_POSITION:], 0) != header[4]:
                self._stop(Fault.CRC, "a batch with a wrong checksum")
                return
            if base != due or base + delta >= limit:
                if base > due and have - at - size < HEADER_BYTES:  # the look ahead reuses the buffer
                    batch, have = memoryview(bytes(batch)), at + size
                if what := self._order_flaw(base, delta + 1, position + size, piece[at + size : have]):
                    self._stop(Fault.ORDER, what)
                    return
            if base >= epoch_end:
                epoch, epoch_end = epoch_at(self.epochs, base)
            if epoch != UNDEFINED_EPOCH and header[2] not in (epoch, UNDEFINED_EPOCH):
                what = f"a batch with leader epoch {header[2]}, not the {epoch} of its offset {base},"
                self._stop(Fault.EPOCH, what)
                return
            self.position, self.next_offset = position + size, (due := base + delta + 1)
            yield position, header, batch
            position += size
            at += size

    def pass_over(self, file: DiskFile, end: int) -> None:
        """Walk past the sound batches that begin before `end`, in the file that `read` reads. Raises OSError.

        The C extension takes the batches about which there is no doubt, at the speed of a copy.
        """
        while extension is not None and (held := open_descriptor(file)):
            epoch, epoch_end = epoch_at(self.epochs, self.next_offset)
            self.position, self.next_offset = extension.pass_sound_batches(
                held.fd,
                self.position,
                min(end, self.size),
                self.next_offset,
                min(self.limit, epoch_end),
                epoch,
            )
            if self.next_offset != epoch_end:
                break
        deque(self.batches(end), maxlen=0)
        if self.flaw is None and self.position < end:
            next(self.batches(), None)

    def _stop(self, fault: Fault, what: str) -> None:
        self.flaw = Flaw(what, self.next_offset, fault=fault)

    def head_at(self, position: int) -> BatchHead | None:
        """Return the header at a position without verifying its batch; None if there is none."""
        header = self.read(position, HEADER_BYTES) if position + HEADER_BYTES <= self.size else b""
        return parse_head(header, 0, position) if len(header) == HEADER_BYTES else None

    def epoch_from(self, position: int, epoch_after: Callable[[], int | None]) -> int | None:
        """Return the unverified leader epoch at a position, or `epoch_after()` at the end of the file."""
        if position == self.size:
            return epoch_after()
        head = self.head_at(position)
        return None if head is None else head.leader_epoch

    def _read_batch(self, position: int, size: int, end: int, stored_crc: int) -> memoryview | None:
        """Read a piece that begins with a whole batch, or else set `flaw`."""
        if size > _WHOLE_BYTES_MAX:
            crc = 0
            for at in range(position + ATTRIBUTES_POSITION, position + size, self._piece_bytes):
                crc = crc32c(self.read(at, min(self._piece_bytes, position + size - at)), crc)
            if crc != stored_crc:
                self._stop(Fault.CRC, "a batch with a wrong checksum")
                return None
        piece = memoryview(self.read(position, max(size, min(self._piece_bytes, end - position))))
        if len(piece) < size:
            self._stop(Fault.CUT, "the file ends within a batch")
            return None
        return piece

    def _order_flaw(self, base: int, count: int, end: int, rest: memoryview) -> str | None:
        """Judge a batch that does not simply follow its predecessor. `rest` is what was read after it."""
        due = self.next_offset
        if base < due:
            return f"a batch of offset {base} where at least {due} was expected"
        if base + count > self.limit:
            return f"a batch up to offset {base + count - 1}, where at most {self.limit - 1} was expected"
        if end < self.size:
            following = parse_head(rest, 0, end) if len(rest) >= HEADER_BYTES else self.head_at(end)
            if following is not None and due < following.base_offset < base + count:
                return f"a batch of offset {base} that overlaps the next one's {following.base_offset}"
        elif self.ends_at == due + count or (
            not self._may_end_in_gap and self.ends_at != base + count and is_flip(base, due)
        ):
            return f"a last batch of offset {base} where {due} was expected"
        return None


def is_sound(read: Read, position: int, size: int) -> bool:
    """Whether the batch at `position` of a file of `size` bytes is sound, apart from its offset and epoch."""
    verifier = Verifier(read, size, position=position, piece_bytes=HEADER_BYTES)
    return any(verifier.batches()) or (verifier.flaw is not None and verifier.flaw.fault is Fault.ORDER)


def reader_of(content: Buffer) -> Read:
    view = memoryview(content)
    return lambda position, length: view[position : position + length]


def epoch_at(epochs: Sequence[EpochEntry], offset: int) -> tuple[int, int]:
    """Return an offset's leader epoch, or -1 if the cache begins later, and the offset where that ends."""
    found = UNDEFINED_EPOCH
    for entry in epochs:
        if entry.start_offset > offset:
            return found, entry.start_offset
        found = entry.epoch
    return found, NO_LIMIT


def is_cache_wrong(
    epochs: Sequence[EpochEntry], offset: int, wrong: int, near: tuple[int | None, int | None]
) -> bool:
    """Whether the epoch cache may be what is wrong about the batch at `offset`, whose epoch is `wrong`.

    Args:
        near: the epochs of the batches before and after it, where they are known.
    """
    right = epoch_at(epochs, offset)[0]

    def is_in_order(epoch: int) -> bool:
        return (near[0] is None or near[0] <= epoch) and (near[1] is None or epoch <= near[1])

    is_possible = wrong in near or (is_in_order(wrong) and wrong in dict(epochs))
    return is_possible or (right not in near and is_in_order(wrong)) or not is_in_order(right)


def one_bit(value: int) -> bool:
    return value != 0 and value & (value - 1) == 0


def is_flip(wrong: int, right: int) -> bool:
    """Whether a field differs in one bit, and not because a lost write left that byte zero."""
    bit = (wrong ^ right) & (2**64 - 1)
    return one_bit(bit) and bool(wrong >> ((bit.bit_length() - 1) // 8 * 8) & 0xFF)


def _header_flaw(header: memoryview, left: int) -> tuple[Fault, str]:
    if not any(header):
        return Fault.HEADER, "zeros" if header else "the end of the file"
    if len(header) < HEADER_BYTES:
        return Fault.CUT, "less than a batch header"
    _, length, _, magic, *_ = HEADER.unpack_from(header)
    if magic == MAGIC and length + LOG_OVERHEAD_BYTES > left:
        return Fault.CUT, f"a batch that claims {length + LOG_OVERHEAD_BYTES} bytes where {left} are left"
    return Fault.HEADER, "no batch header"
