"""Verifies the batches that a reader needs from one segment (F48). Runs on any thread that holds a lease.

No CRC covers a base offset, so a check begins only where the offset is certain: after verified bytes, at the
segment's start, or at a batch that agrees with its index entry. A wrong index therefore only costs time.
"""

from array import array
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from barnabas.protocol.checksum import crc32c
from barnabas.protocol.record_batch import HEADER_BYTES, LOG_OVERHEAD_BYTES
from barnabas.storage.leader_epochs import EpochEntry
from barnabas.storage.verifier import NO_LIMIT, Fault, Verifier, epoch_at, is_cache_wrong, is_sound
from barnabas.system.disk import DiskFile
from barnabas.system.region import GUARD_PIECE_BYTES, SliceGuard
from barnabas.system.verified_bytes import Span

_READ_BYTES: Final = 32 * 1024
"""Each read releases the GIL, so tiny batches block the event loop for less than a millisecond."""


class Place(NamedTuple):
    """An offset and a file position."""

    offset: int
    position: int


@dataclass(slots=True, kw_only=True)
class CheckRequest:
    """What to verify: the batches up to the wanted one, and `length` bytes from it on, in whole batches.

    Attributes:
        wanted: the first batch that reaches its offset or its position. The other of the two is NO_LIMIT.
        known: the position of an earlier batch, and the offset that follows the batches before it.
        indexed: index entries after `known` and up to the wanted batch, the nearest first.
        size, limit, epochs: see `Verifier`.
        epoch_after: returns the leader epoch of the next segment's first batch, if that is known.
        is_guarded: whether the result needs a guard.
    """

    wanted: Place
    length: int
    known: Place
    indexed: Sequence[Place] = ()
    size: int
    limit: int = NO_LIMIT
    epochs: Sequence[EpochEntry] = ()
    epoch_after: Callable[[], int | None] = lambda: None
    is_guarded: bool = False


class Corruption(NamedTuple):
    """Bytes that are no sound batch. `offset` follows the batches before them.

    Attributes:
        wanted_base: the base offset of the wanted batch, if it is certain that these bytes are that batch.
    """

    offset: int
    position: int
    what: str
    wanted_base: int | None = None


@dataclass(slots=True)
class CheckResult:
    """What a check found.

    Attributes:
        spans: the sound batches that it read. With `found`, the last span holds that batch.
        found: the position and size of the wanted batch; None if it is corrupt or not in this segment.
        hides_wanted: the last of `corruptions` may hold the wanted batch.
        guard: the checksums from the wanted batch on, if they were asked for.
        epochs_fit: False if the batches agree with each other, but not with the leader epoch cache.
    """

    spans: list[Span] = field(default_factory=list)
    corruptions: list[Corruption] = field(default_factory=list)
    found: tuple[int, int] | None = None
    hides_wanted: bool = False
    guard: SliceGuard | None = None
    epochs_fit: bool = True


def check_batches(file: DiskFile, request: CheckRequest) -> CheckResult:
    """Verify the CRCs, offsets and leader epochs of the requested batches. Raises OSError."""
    return _Check(file, request).run()


class _Check:
    def __init__(self, file: DiskFile, request: CheckRequest) -> None:
        self._file, self._request, self._result = file, request, CheckResult()
        self._verifier = Verifier(
            file.read_at, request.size, limit=request.limit, epochs=request.epochs, piece_bytes=_READ_BYTES
        )
        self._checksums, self._guarded_bytes = array("I"), 0
        self._span_start = request.known
        if not any(map(self._begins_at, request.indexed)):
            self._begin_span(request.known.offset, request.known)

    def _begin_span(self, due: int, start: Place) -> None:
        """Go on at a batch. If it is above the offset that is due, the batch after it must vouch for it."""
        self._verifier.next_offset, self._verifier.position, self._span_start = due, start.position, start

    def _begins_at(self, entry: Place) -> bool:
        """Begin at an index entry and return True, unless the batches there do not confirm it."""
        verifier, wanted = self._verifier, self._request.wanted
        head = verifier.head_at(entry.position)
        if head is not None and head.last_offset == entry.offset:
            self._begin_span(head.base_offset, Place(head.base_offset, entry.position))
            return True
        # Before version 4, Apache Kafka gave several batches one entry. The next batch can confirm this one.
        following = head and verifier.head_at(head.position + head.size)
        if head is None or following is None or following.base_offset <= head.last_offset:
            return False
        is_before = following.base_offset <= wanted.offset and following.position <= wanted.position
        if is_before and is_sound(verifier.read, head.position, verifier.size):
            self._begin_span(head.last_offset + 1, Place(following.base_offset, following.position))
            return True
        return False

    def run(self) -> CheckResult:
        verifier, result = self._verifier, self._result
        while result.found is None and not result.hides_wanted and verifier.position < verifier.size:
            self._walk_to_wanted()
            if self._has_met_corruption():
                result.hides_wanted = not self._resume_after_corruption()
        if result.found is not None:
            wanted = self._request.wanted
            start = result.found[0] if wanted.position == NO_LIMIT else wanted.position
            end = min(start + self._request.length, verifier.size)
            while verifier.position < end and not self._has_met_corruption():
                self._walk_to(end)
            self._end_span()
            if self._request.is_guarded:
                result.guard = SliceGuard(crc32c, self._checksums, self._guarded_bytes)
        elif not result.hides_wanted:
            self._end_span()
        return result

    def _walk_to_wanted(self) -> None:
        verifier, wanted = self._verifier, self._request.wanted
        for position, _, batch in verifier.batches():
            if verifier.next_offset > wanted.offset or verifier.position > wanted.position:
                self._result.found = position, len(batch)
                if self._request.is_guarded:
                    self._guard(batch)
                return

    def _walk_to(self, end: int) -> None:
        verifier = self._verifier
        if not self._request.is_guarded:
            verifier.pass_over(self._file, end)
            return
        for _, _, batch in verifier.batches():
            self._guard(batch)
            if verifier.position >= end:
                return

    def _guard(self, batch: memoryview) -> None:
        """Extend the guard's checksums by the very bytes that were verified."""
        while batch:
            filled = self._guarded_bytes % GUARD_PIECE_BYTES
            part, batch = batch[: GUARD_PIECE_BYTES - filled], batch[GUARD_PIECE_BYTES - filled :]
            self._checksums.append(crc32c(part, self._checksums.pop() if filled else 0))
            self._guarded_bytes += len(part)

    def _has_met_corruption(self) -> bool:
        """Record the verifier's flaw. A wrong epoch cache is none, so that a sound log stays readable."""
        verifier, flaw = self._verifier, self._verifier.flaw
        if flaw is None:
            return False
        if flaw.fault is Fault.EPOCH and (head := verifier.head_at(verifier.position)):
            after = verifier.epoch_from(head.position + head.size, self._request.epoch_after)
            near = epoch_at(verifier.epochs, flaw.offset - 1)[0], after
            if is_cache_wrong(verifier.epochs, head.base_offset, head.leader_epoch, near):
                verifier.epochs, verifier.flaw, self._result.epochs_fit = (), None, False
                return False
        what = f"{flaw.what} at byte {verifier.position}"
        self._result.corruptions.append(Corruption(flaw.offset, verifier.position, what, self._wanted_base()))
        self._end_span()
        return True

    def _wanted_base(self) -> int | None:
        verifier, wanted = self._verifier, self._request.wanted.offset
        head = verifier.head_at(verifier.position)
        if verifier.next_offset == wanted:
            return wanted
        if head is None or head.base_offset < verifier.next_offset or head.last_offset < wanted:
            return None
        following = verifier.head_at(end := head.position + head.size)
        next_base = verifier.limit if end == verifier.size else following and following.base_offset
        return head.base_offset if next_base is not None and next_base > head.last_offset else None

    def _resume_after_corruption(self) -> bool:
        """Go on after a corrupt batch, if the next one shows that the corrupt one is not the wanted one."""
        verifier, wanted = self._verifier, self._request.wanted
        header = verifier.read(verifier.position, HEADER_BYTES)
        position = verifier.position + LOG_OVERHEAD_BYTES + int.from_bytes(header[8:12])
        is_order = verifier.flaw is not None and verifier.flaw.fault is Fault.ORDER
        if is_order and int.from_bytes(header[:8], signed=True) >= verifier.next_offset:
            # Of two batches that overlap, either may have the wrong offset.
            position += overlapped.size if (overlapped := verifier.head_at(position)) else 0
        following = verifier.head_at(position) if position <= wanted.position else None
        if following is None or not verifier.next_offset < following.base_offset <= wanted.offset:
            return False
        self._begin_span(verifier.next_offset, Place(following.base_offset, position))
        return is_sound(verifier.read, position, verifier.size)

    def _end_span(self) -> None:
        verifier, start = self._verifier, self._span_start
        if verifier.position > start.position:
            self._result.spans.append(
                Span(start.position, verifier.position, start.offset, verifier.next_offset)
            )
        self._span_start = Place(verifier.next_offset, verifier.position)
