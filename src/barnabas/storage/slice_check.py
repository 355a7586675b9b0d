"""Verifies a slice before a fetch serves it.

The slice is read again when it is sent, because buffering it for slow consumers would take too much memory.
With `fetch.verify.crc` and in a damaged log, `SliceGuard` keeps a checksum per 64 KiB and compares it then.
Otherwise the page cache is trusted to keep what was verified (F48).
"""

import errno
from array import array
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from barnabas.base.errors import ApiError
from barnabas.protocol.checksum import crc32c
from barnabas.storage.batch_scan import BatchHead, read_heads
from barnabas.storage.leader_epochs import EpochEntry
from barnabas.storage.verifier import Verifier, is_sound
from barnabas.system.disk import DiskFile
from barnabas.system.region import GUARD_PIECE_BYTES, SliceGuard

_READ_BYTES: Final = 2 * GUARD_PIECE_BYTES
"""Each read releases the GIL, so tiny batches block the event loop for only about a millisecond."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SliceToCheck:
    """A byte range of a segment to verify before it is served, with what is known of its offsets.

    Attributes:
        position, length: the slice's byte range, which starts with a batch.
        walk_from: the position of an earlier batch, or `position` if there is none.
        offset_limit: the segment's exclusive end offset.
        epochs: the leader epochs from that of `fetch_offset` on; empty if unknown.
        is_guarded: whether the result needs a guard. If not, a cut last batch is verified too.
    """

    position: int
    length: int
    walk_from: int
    segment_size: int
    base_offset: int
    fetch_offset: int
    offset_limit: int
    epochs: Sequence[EpochEntry] = ()
    is_guarded: bool = True


@dataclass(frozen=True, slots=True, kw_only=True)
class CheckedSlice:
    """The result of verifying a slice.

    Attributes:
        good_end: the position after the last batch that may be served.
        damage: describes the corruption at `good_end`, or None.
        misled: the index was wrong, and a batch before the slice contains the fetch offset.
        guard: checksums of the slice's pieces, if they were asked for.
    """

    good_end: int
    damage: str | None
    misled: bool
    guard: SliceGuard | None


class _GuardedReads:
    """Reads for a verifier, and computes the guard's checksums from the very bytes that it has passed."""

    __slots__ = ("_file", "_guarded_to", "_piece", "_piece_start", "_start", "checksums", "verifier")

    def __init__(self, file: DiskFile, start: int) -> None:
        self._file = file
        self._start = self._guarded_to = self._piece_start = start
        self._piece = b""
        self.checksums = array("I")
        self.verifier: Verifier

    def read(self, position: int, length: int) -> bytes:
        content = self._file.read_at(position, length)
        if position == self.verifier.position:  # otherwise it only looks ahead
            self.guard_passed()
            self._piece, self._piece_start = content, position
        return content

    def guard_passed(self) -> None:
        passed = memoryview(self._piece)[: self.verifier.position - self._piece_start]
        while part := passed[self._guarded_to - self._piece_start :]:
            filled = (self._guarded_to - self._start) % GUARD_PIECE_BYTES
            part = part[: GUARD_PIECE_BYTES - filled]
            self.checksums.append(crc32c(part, self.checksums.pop() if filled else 0))
            self._guarded_to += len(part)


def check_slice(file: DiskFile, wanted: SliceToCheck) -> CheckedSlice:
    """Verify a slice's CRCs, offsets and epochs; return where the valid batches end. Raises OSError.

    Runs on any thread that holds a lease.
    """
    start, before = wanted.position, _last_head(file, wanted.walk_from, wanted.position)
    due = wanted.base_offset if before is None else before.last_offset + 1
    reads = _GuardedReads(file, start)
    verifier = reads.verifier = Verifier(
        reads.read if wanted.is_guarded else file.read_at, wanted.segment_size, position=start,
        next_offset=due, limit=wanted.offset_limit, epochs=wanted.epochs, piece_bytes=_READ_BYTES,
    )  # fmt: skip
    damage = None
    if before is not None and due <= wanted.fetch_offset:
        # That batch may contain the fetch offset, because its last offset delta may be the corrupt field.
        first = verifier.head_at(start)
        is_skipped = first is not None and first.base_offset > wanted.fetch_offset
        if is_skipped and not is_sound(file.read_at, before.position, start):
            damage = f"the CRC of the batch at byte {before.position}, before the slice, is wrong"
    if damage is None:
        if wanted.is_guarded:
            deque(verifier.batches(start + wanted.length), maxlen=0)
        else:
            verifier.pass_over(file, start + wanted.length)
        if verifier.flaw is not None:
            damage = f"{verifier.flaw.what} at byte {verifier.position}"
        elif verifier.position == start:
            damage = f"the batch at byte {start} reaches beyond the end of its slice"
    reads.guard_passed()
    return CheckedSlice(
        good_end=verifier.position,
        damage=damage,
        misled=before is not None and due > wanted.fetch_offset,
        guard=SliceGuard(crc32c, reads.checksums, verifier.position - start) if wanted.is_guarded else None,
    )


def require_sound(file: DiskFile, size: int, position: int, length: int, offsets: range) -> None:
    """Verify a slice that is being sent, whose batches have some of `offsets`. Runs on any thread.

    Raises:
        OSError: an I/O error, or EBADMSG for a corrupt batch.
    """
    verifier = Verifier(
        file.read_at, size, position=position, next_offset=offsets.start, limit=offsets.stop,
        piece_bytes=_READ_BYTES,
    )  # fmt: skip
    verifier.pass_over(file, position + length)
    if verifier.flaw is not None:
        raise OSError(errno.EBADMSG, f"{verifier.flaw.what} at byte {verifier.position}", file.path)


def _last_head(file: DiskFile, start: int, end: int) -> BatchHead | None:
    """Return the header of the batch that ends at `end`; None unless a chain of headers leads there."""
    try:
        last = deque(read_heads(file, start, end), maxlen=1)
    except ApiError:
        return None
    return last[0] if last and last[0].position + last[0].size == end else None


def ends_soundly(file: DiskFile, walk_from: int, end: int) -> bool:
    """Whether a segment's last batch is intact, so that an offset gap after it is not corruption.

    Args:
        walk_from: the position of a batch shortly before the last.
    """
    last = _last_head(file, walk_from, end)
    return walk_from == end if last is None else is_sound(file.read_at, last.position, end)
