"""Finds the corrupt ranges of a segment, and restores in memory what its own bytes prove.

The verifier stops at a flaw. The survey then tries to restore that batch, or else searches byte by byte for
the next one with a valid checksum, because only a batch's length says where the next one starts.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from struct import Struct

from barnabas.protocol.record_batch import CRC_POSITION, HEADER_BYTES, LOG_OVERHEAD_BYTES, MAGIC, BatchHeader
from barnabas.storage.batch_repair import (
    LENGTH_POSITION,
    MAGIC_POSITION,
    Patch,
    header_at,
    records_are_whole,
    restore_batch,
)
from barnabas.storage.batch_scan import BatchHead, parse_head
from barnabas.storage.old_formats import OLD_FORMAT, OldMessage, old_message_at, old_run_at
from barnabas.storage.verifier import Fault, Read, Verifier, epoch_at, is_cache_wrong, is_sound, reader_of

WINDOW_BYTES = 1024 * 1024
WHOLE_BATCH_BYTES_MAX = 128 * 1024 * 1024
"""No larger range is tried as one batch. This is over 100 times Kafka's default limit."""

BASE_OFFSET, LEADER_EPOCH, ORDER = "batch-base-offset", "batch-leader-epoch", "batch-order"
BIT, LOG_START, LOG_END = "batch-bit", "log-start", "log-end"

NO_END = 2**63 - 1

Found = tuple[int, BatchHeader, memoryview]
"""A batch's position, header and bytes."""

_CODEC_MAX = 4
_KNOWN_ATTRIBUTES = 0x7F
_OFFSET, _EPOCH = Struct(">q"), Struct(">i")
_EPOCH_POSITION = 12
_RESTORED = {
    LENGTH_POSITION: ("batch-length", "length"),
    MAGIC_POSITION: ("batch-magic", "magic"),
    CRC_POSITION: ("batch-crc-field", "checksum, not what it covers,"),
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Damage:
    """A corrupt range of a segment's bytes, and the offsets between its sound neighbours.

    Attributes:
        next_offset: exclusive; None at the end of a stopped log.
        kind: a stable name, such as "batch-crc".
        patches: restore the range, if its own bytes show how.
        is_certain: no other fault explains the bytes as well as the one that the patches undo.
        epoch: the leader epoch of the batch before the range.
        has_batches: some of it is intact batches whose offsets do not fit. A segment's name may be wrong.
        path, reason: its segment and why it is not repaired, once a repair has worked on it.
    """

    position: int
    end: int
    first_offset: int
    next_offset: int | None
    kind: str
    cause: str
    patches: tuple[Patch, ...] = ()
    is_certain: bool = True
    epoch: int = 0
    has_batches: bool = False
    path: str = ""
    reason: str = ""

    @property
    def offsets(self) -> range:
        """The offsets that may be lost. At the end of a stopped log, they reach to NO_END."""
        if self.next_offset is None or self.kind == LOG_END:
            return range(self.first_offset, NO_END)
        return range(self.first_offset, self.next_offset)

    def __str__(self) -> str:
        last = "the end" if self.next_offset is None else self.next_offset - 1
        text = f"offsets {self.first_offset} to {last}: {self.cause}"
        return f"{self.path}, {text}; {self.reason}" if self.reason else text


def missing(position: int, first_offset: int, next_offset: int | None, kind: str) -> Damage:
    """Return the range of offsets that have left no bytes."""
    return Damage(
        position=position, end=position, first_offset=first_offset, next_offset=next_offset, kind=kind,
        cause="they are missing",
    )  # fmt: skip


def next_sound_batch(read: Read, position: int, size: int) -> int:
    """Search byte by byte for a batch with a valid checksum after `position`. Return its start, or `size`."""
    for start in range(position + 1, size - HEADER_BYTES + 1, WINDOW_BYTES):
        piece = bytes(read(start, min(WINDOW_BYTES + HEADER_BYTES, size - start)))
        at = piece.find(MAGIC, MAGIC_POSITION) - MAGIC_POSITION
        while 0 <= at <= len(piece) - HEADER_BYTES:
            if _is_plausible(parse_head(piece, at, 0)) and is_sound(read, start + at, size):
                return start + at
            at = piece.find(MAGIC, at + MAGIC_POSITION + 1) - MAGIC_POSITION
    return size


class Survey:
    """Yields (position, header, bytes) of a segment's sound and restored batches. Raises OSError.

    Args:
        verifier: at the first batch to look at. Its reads must not reuse a buffer.
        end_offset: the next segment's base offset, or the end of an open log; otherwise None.
        has_gaps: the log may have gaps, so a batch need not follow its predecessor.
        is_deep: the records of each batch must parse too, and its leader epoch must fit without a cache.
        epoch_before: returns the leader epoch of the previous segment's last batch, if that is known.
        epoch_after: the same for the next segment's first batch.

    Attributes:
        damage: a range is added before the batch that follows it, or that restores it, is yielded.
        epochs_fit: False if the batches agree with each other, but not with the verifier's epoch cache.
    """

    def __init__(
        self,
        verifier: Verifier,
        *,
        end_offset: int | None,
        has_gaps: bool,
        is_deep: bool = False,
        epoch_before: Callable[[], int | None] = lambda: None,
        epoch_after: Callable[[], int | None] = lambda: None,
    ) -> None:
        self.verifier = verifier
        self.damage: list[Damage] = []
        self.epochs_fit = True
        self._end_offset = end_offset
        self._has_gaps = has_gaps
        self._is_deep = is_deep
        self._epoch_before = epoch_before
        self._epoch_after = epoch_after
        self._corrupt: Damage | None = None  # the next sound batch gives its last offset
        self._epoch: int | None = None  # of the last sound batch

    def __iter__(self) -> Iterator[Found]:
        verifier = self.verifier
        while verifier.position < verifier.size:
            due = verifier.next_offset
            for position, fields, batch in verifier.batches():
                header = BatchHeader._make(fields)
                if self._is_deep and not records_are_whole(bytes(batch)):
                    verifier.position, verifier.next_offset = position, due
                    cause = f"the batch at offset {header.base_offset} has a valid CRC but corrupt records"
                    self._skip(position + len(batch), "batch-records", cause)
                    break
                if self._is_deep and self._is_lone_epoch(header, end := position + len(batch)):
                    verifier.position, verifier.next_offset = position, due
                    yield from filter(None, [self._restore_epoch(header, end, self._epoch or 0)])
                    break
                if self._corrupt is not None:
                    self._close(header.base_offset)
                self._epoch, due = header.partition_leader_epoch, verifier.next_offset
                yield position, header, batch
            if verifier.flaw is not None and (
                restored := self._pass(verifier.flaw.fault, verifier.flaw.what)
            ):
                yield restored
        self._close(self._end_offset)

    def resync(self, position: int) -> int:
        """Return the position of the next batch with a valid checksum after `position`, or the size."""
        read, size = self.verifier.read, self.verifier.size
        head = self.verifier.head_at(position)
        if head is not None and ((end := position + head.size) == size or is_sound(read, end, size)):
            return end
        stated = position + LOG_OVERHEAD_BYTES + int.from_bytes(read(position + LENGTH_POSITION, 4))
        if old_message_at(read, stated, size):
            return stated
        return next_sound_batch(read, position, size)

    def _pass(self, fault: Fault | None, what: str) -> Found | None:
        """Move the verifier past a flaw; return the batch there if it can be restored."""
        verifier = self.verifier
        position = verifier.position
        if old := old_run_at(verifier.read, position, verifier.size):
            self._pass_old(old)
            return None
        header = header_at(bytes(verifier.read(position, HEADER_BYTES)).ljust(HEADER_BYTES, b"\0"))
        end = position + header.size_bytes
        if fault is Fault.EPOCH:
            return self._right_epoch(header, end)
        if fault is Fault.ORDER:
            restored = self._right_offset(header, end) if self._corrupt is None else None
            if restored is None:
                self._skip(end, ORDER, f"bytes {position} to {end - 1} hold {what}")
            return restored
        if fault is Fault.CRC and (restored := self._right_bit(end)):
            return restored
        stated, end = end, self.resync(position)
        if (fault is not Fault.CRC or end != stated) and (restored := self._right_bit(end)):
            return restored
        is_cut = end == verifier.size and self._end_offset is None
        why = "a batch whose checksum is wrong" if fault is Fault.CRC else "an invalid or truncated batch"
        self._skip(end, "batch-cut" if is_cut else "batch-crc", f"bytes {position} to {end - 1} hold {why}")
        return None

    def _pass_old(self, old: OldMessage) -> None:
        """Move past intact messages of an old format. They are no corruption, but cannot be served."""
        verifier, first = self.verifier, self.verifier.next_offset
        if self._corrupt is not None and (one := old_message_at(verifier.read, old.position, old.end)):
            first = max(first, one.last_offset)  # a compressed set names only its last offset
        self._close(first)
        verifier.position, verifier.next_offset = old.end, max(first, old.last_offset + 1)
        self.damage.append(
            Damage(
                position=old.position, end=old.end, first_offset=first, next_offset=verifier.next_offset,
                kind=OLD_FORMAT, cause=f"the records have message format {old.magic}", epoch=self._epoch or 0,
            )
        )  # fmt: skip

    def _right_bit(self, end: int) -> Found | None:
        position = self.verifier.position
        if end - position > WHOLE_BATCH_BYTES_MAX:
            return None
        patches = restore_batch(bytes(self.verifier.read(position, end - position)), end - position, position)
        if not patches:
            return None
        kind, name = _RESTORED.get(patches[0].position - position, (BIT, ""))
        cause = (
            f"the {name} of the batch is wrong; it can be derived from the adjacent batches"
            if name
            else f"the checksum points to one flipped bit in byte {patches[0].position}; other corruption "
            f"does so once in {2**29 // (end - position):,} cases"
        )
        return self._restore(end, patches, kind, cause, bool(name))

    def _right_offset(self, header: BatchHeader, end: int) -> Found | None:
        """Restore a base offset if only one fits between the neighbours."""
        verifier, wrong, count = self.verifier, header.base_offset, header.last_offset_delta + 1
        due, upper, is_certain = verifier.next_offset, self._offset_at(end), True
        if upper is None and end == verifier.size:
            is_certain = verifier.ends_at == due + count
            fitting = [due] if is_certain or not self._has_gaps else []
        elif upper is None or upper == due + count or not self._has_gaps:
            fitting = [due] if upper == due + count else []
        else:
            fitting = _flips_within(wrong, due, upper - count)
        if len(fitting) != 1:
            return None
        if self._has_gaps and wrong > due and (following := verifier.head_at(end)):
            # The next batch may be the wrong one instead.
            beyond = self._offset_at(end + following.size) or verifier.limit
            highest = beyond - (following.last_offset - following.base_offset + 1)
            is_certain = not _flips_within(following.base_offset, wrong + count, highest)
        cause = f"the batch has base offset {wrong}; the adjacent batches imply {fitting[0]}"
        patch = Patch(position=verifier.position, content=_OFFSET.pack(fitting[0]))
        return self._restore(end, (patch,), BASE_OFFSET, cause, is_certain)

    def _offset_at(self, position: int) -> int | None:
        head = self.verifier.head_at(position)
        return head.base_offset if head else self._end_offset if position == self.verifier.size else None

    def _right_epoch(self, header: BatchHeader, end: int) -> Found | None:
        """Restore a leader epoch if the neighbours confirm the cache. Otherwise stop comparing with that."""
        verifier = self.verifier
        before = self._epoch if verifier.position else self._epoch_before()
        near = before, verifier.epoch_from(end, self._epoch_after)
        if is_cache_wrong(verifier.epochs, header.base_offset, header.partition_leader_epoch, near):
            verifier.epochs, self.epochs_fit = (), False
            return None
        return self._restore_epoch(header, end, epoch_at(verifier.epochs, header.base_offset)[0])

    def _is_lone_epoch(self, header: BatchHeader, end: int) -> bool:
        """Whether both neighbours have one other leader epoch, at an offset that the cache does not cover."""
        if (
            header.partition_leader_epoch == self._epoch
            or epoch_at(self.verifier.epochs, header.base_offset)[0] >= 0
        ):
            return False
        following = self.verifier.head_at(end)
        return following is not None and (following.leader_epoch, following.base_offset) == (
            self._epoch,
            header.next_offset,
        )

    def _restore_epoch(self, header: BatchHeader, end: int, right: int) -> Found | None:
        patch = Patch(position=self.verifier.position + _EPOCH_POSITION, content=_EPOCH.pack(right))
        cause = (
            f"the batch has leader epoch {header.partition_leader_epoch}, the adjacent batches have {right}"
        )
        return self._restore(end, (patch,), LEADER_EPOCH, cause, True)

    def _restore(
        self, end: int, patches: tuple[Patch, ...], kind: str, cause: str, is_certain: bool
    ) -> Found | None:
        """Accept the patched batch if the verifier does."""
        verifier = self.verifier
        position = verifier.position
        content = bytearray(verifier.read(position, end - position))
        for patch in patches:
            content[patch.position - position : patch.position - position + len(patch.content)] = (
                patch.content
            )
        limit = min(verifier.limit, self._offset_at(end) or verifier.limit)
        alone = Verifier(reader_of(content), len(content), next_offset=verifier.next_offset, limit=limit)
        for _, _, batch in alone.batches():
            if self._is_deep and not records_are_whole(bytes(content)):
                break
            header = header_at(batch)
            self._close(first := header.base_offset)
            self.damage.append(
                Damage(
                    position=position, end=end, first_offset=first, next_offset=alone.next_offset,
                    kind=kind, cause=cause, patches=patches, is_certain=is_certain,
                )
            )  # fmt: skip
            verifier.position, verifier.next_offset = end, header.next_offset
            self._epoch = header.partition_leader_epoch
            return position, header, batch
        if kind == LEADER_EPOCH:
            verifier.epochs = ()
        return None

    def _skip(self, end: int, kind: str, cause: str) -> None:
        verifier = self.verifier
        begun = self._corrupt or Damage(
            position=verifier.position, end=end, first_offset=verifier.next_offset, next_offset=None,
            kind=kind, cause=cause, epoch=self._epoch or 0,
        )  # fmt: skip
        self._corrupt = replace(begun, end=end, has_batches=begun.has_batches or kind == ORDER)
        verifier.position = end

    def _close(self, next_offset: int | None) -> None:
        if self._corrupt is not None:
            self.damage.append(replace(self._corrupt, next_offset=next_offset))
            self._corrupt = None


def _flips_within(value: int, lowest: int, highest: int) -> list[int]:
    return [one for bit in range(64) if lowest <= (one := value & 2**64 - 1 ^ 1 << bit) <= highest]


def _is_plausible(head: BatchHead | None) -> bool:
    return (
        head is not None
        and head.size <= WHOLE_BATCH_BYTES_MAX
        and not head.attributes & ~_KNOWN_ATTRIBUTES
        and head.attributes & 0x07 <= _CODEC_MAX
        and 0 <= head.record_count <= head.last_offset - head.base_offset + 1
    )
