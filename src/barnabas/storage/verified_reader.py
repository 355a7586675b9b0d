"""The one way from a log to the bytes of its segments: it loads and verifies them first (F44, F48).

Lookups and slices use only bytes that the segment's `VerifiedBytes` trusts. For any others this reader makes
a `BatchCheck`. It raises that as a ColdReadError, for a worker thread, or runs it at once if the caller may
wait. The batches before a corrupt one are served, and a read that needs the corrupt one fails.

With `fetch.verify.crc`, and in a damaged log, a fetch trusts no earlier check. It makes its own, which also
gives the slice a guard: checksums that are compared while it is sent.
"""

from __future__ import annotations

import errno
from bisect import bisect_right
from contextlib import suppress
from operator import attrgetter
from typing import TYPE_CHECKING, Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.protocol.record_batch import HEADER_BYTES
from barnabas.storage.batch_check import CheckRequest, CheckResult, Corruption, Place, check_batches
from barnabas.storage.batch_scan import parse_head
from barnabas.storage.epoch_after import epoch_after
from barnabas.storage.indexes.offset_index import OffsetIndex
from barnabas.storage.read_trace import LogTrace
from barnabas.storage.segment import LOG_SUFFIX, LogSegment
from barnabas.storage.verifier import NO_LIMIT
from barnabas.system.disk import Buffer
from barnabas.system.file_load import ColdReadError, FileLoad
from barnabas.system.region import FileSlice, LeasedFile
from barnabas.system.verified_bytes import VERIFIED_FOR_MS, Span

if TYPE_CHECKING:
    from barnabas.storage.log import Log

CHECKED_BYTES_MIN: Final = 64 * 1024
"""Checking less would save almost nothing, and a reader of small slices would wait at every fetch."""

CHECKED_ON_LOOP_BYTES_MAX: Final = 128 * 1024
"""Checking this many cached bytes at a segment's end takes less time than a handoff to a worker thread."""

CHECKED_AT_ONCE_BYTES_MAX: Final = 4 * 1024 * 1024
"""Limits a check that cannot be deferred, because there are no worker threads or no tries left."""

_PROBED_BYTES: Final = 1024 * 1024

OwnChecks = dict[tuple[LogSegment, int, int], CheckResult]
"""The guarded checks of one fetch, by segment, offset, and how often the log had been truncated."""


class CorruptRangeError(ApiError):
    """CORRUPT_MESSAGE for bytes that failed their check. The log has the finding already."""

    def __init__(self, segment: LogSegment, corruption: Corruption) -> None:
        super().__init__(ErrorCode.CORRUPT_MESSAGE, f"{segment.path(LOG_SUFFIX)}: {corruption.what}")
        self.segment, self.corruption = segment, corruption


class _CacheMissError(Exception):
    """Trusted bytes have left the page cache."""


class VerifiedReader:
    """Reads one log for one request. Its methods raise OSError, ColdReadError and CORRUPT_MESSAGE.

    Args:
        may_block: whether it may block on the disk, instead of raising ColdReadError.
        own_checks: makes it trust only the checks in there, and keep its own there for the request's retry.
        trace: gets the steps, for `explain fetch`.
    """

    __slots__ = ("_guarded", "_log", "_may_block", "_own_checks", "_trace")

    def __init__(
        self,
        log: Log,
        may_block: bool = True,
        own_checks: OwnChecks | None = None,
        trace: LogTrace | None = None,
    ) -> None:
        self._log = log
        self._may_block = may_block
        self._own_checks = own_checks
        self._trace = trace
        self._guarded: CheckResult | None = None  # of the last lookup

    def find(self, offset: int, length: int = 0) -> tuple[LogSegment, int, int] | None:
        """Return (segment, position, size) of the first batch ending at or after `offset`, or None (F18).

        Args:
            length: the bytes from there on that the caller will want, so that one check covers them too.
        """
        segments = self._log.segments
        segment = segments.floor(offset)
        while segment is not None:
            if (found := self.find_in(segment, offset, length)) is not None:
                return segment, found[0], found[1]
            segment = segments.higher(segment.base_offset)
        return None

    def find_in(self, segment: LogSegment, offset: int, length: int = 0) -> tuple[int, int] | None:
        """Do `find` in one segment, and return (position, size). It skips no unverified batch."""
        lookup = self._trace.look_in(segment) if self._trace else None
        if not segment.size:
            return None
        if self._own_checks is None and segment.is_recent(offset):
            return segment.find(offset, lookup=lookup)
        offset = max(offset, segment.base_offset)
        if self._own_checks is None and (span := segment.verified.at_offset(offset)) is not None:
            if offset >= span.next_offset and span.end >= segment.size:
                return None
            if offset < span.next_offset:
                with suppress(_CacheMissError):
                    leased = segment.leased
                    within = span, lambda position, size: _read_cached(leased, position, size)
                    return segment.find(offset, self._may_block, lookup, within)
        result = self._check_offset(segment, offset, length)
        if result.hides_wanted:
            raise CorruptRangeError(segment, result.corruptions[-1])
        if lookup and result.found:
            segment.find(offset, True, lookup, (result.spans[-1], segment.leased.file.read_at))
        return result.found

    def slice(self, segment: LogSegment, position: int, length: int) -> FileSlice:
        """Return the verified beginning of a range that starts with the batch that `find` has returned.

        It is shorter than `length` before a corrupt batch, or if there is too much to check at once.
        """
        guarded = self._guarded
        if guarded is not None:
            end, result = guarded.spans[-1].end, guarded
        elif segment.verified.covers(position, length):
            return FileSlice(segment.leased, position, length, self._log)
        else:
            end, result = self._verify(segment, position, length)
        if self._trace and result and result.corruptions and result.corruptions[-1].position == end:
            self._trace.corruption = result.corruptions[-1]
        records = FileSlice(segment.leased, position, min(length, end - position), self._log)
        records.guard = None if guarded is None else guarded.guard
        return records

    def unverified_slice(self, segment: LogSegment, position: int, length: int) -> FileSlice:
        """Return a slice without checking it now. Like any slice, it gives out no bytes before that."""
        return FileSlice(segment.leased, position, length, self._log)

    def read_at(self, segment: LogSegment, position: int, length: int, check_bytes: int) -> Buffer:
        """Return the first `length` bytes of the batch at `position`. If need be, check `check_bytes`."""
        leased = segment.leased
        if segment.verified.covers(position, length):
            with suppress(_CacheMissError):
                return _read_cached(leased, position, length)
        self._verify(segment, position, max(length, check_bytes))
        return leased.file.read_at(position, length)

    def _verify(self, segment: LogSegment, position: int, length: int) -> tuple[int, CheckResult]:
        """Check what is not trusted of a range. Return where its sound batches end; there is at least one."""
        span = segment.verified.at_position(position)
        start = position if span is None else max(position, span.end)
        index = None if start > position else segment.index_at_position(position + 1, self._may_block)
        check = BatchCheck(self._log, segment, Place(NO_LIMIT, start), position + length - start, index)
        result = self._run(segment, check)
        end = result.spans[-1].end if result.found else start
        if end == position:
            lost = Corruption(segment.base_offset, position, f"no batch at byte {position}")
            raise CorruptRangeError(segment, result.corruptions[-1] if result.corruptions else lost)
        return end, result

    def _check_offset(self, segment: LogSegment, offset: int, length: int) -> CheckResult:
        own, key = self._own_checks, (segment, offset, self._log.durability.cuts)
        result = None if own is None else own.get(key)
        if result is None:
            index = segment.index_at_offset(offset, self._may_block)
            own_place = None if own is None else (own, key)
            check = BatchCheck(self._log, segment, Place(offset, NO_LIMIT), length, index, own_place)
            result = self._run(segment, check)
        if own is not None:
            self._guarded = result
        return result

    def _run(self, segment: LogSegment, check: BatchCheck) -> CheckResult:
        failed, key = segment.failed_check, (check.request.wanted, segment.verified.generation)
        if failed is not None and failed[:2] == key and self._own_checks is None:
            segment.failed_check = None
            return failed[2]
        if not (self._may_block or check.is_quick()):
            raise ColdReadError(check)
        check.request.length = min(check.request.length, CHECKED_AT_ONCE_BYTES_MAX)
        check.run_now()
        return check.result


def _read_cached(leased: LeasedFile, position: int, length: int) -> Buffer:
    content = leased.try_read_at(position, length)
    if content is None:
        raise _CacheMissError
    return content


def offset_beyond(segment: LogSegment, end: int, indexed_offset: int, indexed_position: int) -> int:
    """Return an offset above the batches that begin before position `end`, or NO_LIMIT.

    It is that of an index entry from `end` on, if a verified batch confirms the entry.
    """
    span = segment.verified.at_position(end - 1)
    if span is None or span.end < end:
        return NO_LIMIT
    file, last_header = segment.leased.file, min(span.end, segment.size) - HEADER_BYTES
    if end <= indexed_position <= last_header and file.is_cached(indexed_position, HEADER_BYTES):
        header = file.read_at(indexed_position, HEADER_BYTES)
        head = parse_head(header, 0, 0) if len(header) == HEADER_BYTES else None
        if head is not None and head.last_offset == indexed_offset:
            return indexed_offset
    return span.next_offset


class BatchCheck(FileLoad):
    """Loads and verifies a part of a segment, then records what may be trusted and reports corruption.

    Args:
        wanted, length: see `CheckRequest`.
        index: has the entries before the wanted batch, if the check needs them to find its start.
        own: where to keep the result of a guarded check.
        leased: the file, if it may no longer be the one that the segment has open.
    """

    __slots__ = ("_generation", "_log", "_own", "_segment", "_until_ms", "_verified", "request", "result")

    def __init__(  # noqa: PLR0917 - only this module creates it
        self,
        log: Log,
        segment: LogSegment,
        wanted: Place,
        length: int,
        index: OffsetIndex | None,
        own: tuple[OwnChecks, tuple[LogSegment, int, int]] | None = None,
        leased: LeasedFile | None = None,
    ) -> None:
        self._log, self._segment, self._own = log, segment, own
        self.result = CheckResult()
        leased = leased or segment.leased
        assert leased.verified is not None
        verified = self._verified = leased.verified
        known = segment.recent_place(wanted) or Place(segment.base_offset, 0)
        by_offset = wanted.offset != NO_LIMIT
        span = verified.at_offset(wanted.offset) if by_offset else verified.at_position(wanted.position)
        if own is None and span and span.next_offset <= wanted.offset and span.end <= wanted.position:
            known = max(known, Place(span.next_offset, span.end), key=attrgetter("position"))
        entries = map(Place._make, index.entries_before(*wanted) if index else ())
        self.request = CheckRequest(
            wanted=wanted,
            length=max(length, CHECKED_BYTES_MIN) if length and own is None else length,
            known=known,
            indexed=[entry for entry in entries if entry.position > known.position],
            size=segment.size,
            is_guarded=own is not None,
        )
        if self._is_in_log():
            self._add_neighbours()
        position = self.request.indexed[0].position if self.request.indexed else known.position
        super().__init__(leased, position, length, is_shared=own is None)
        # The kernel reads ahead of this check, and could bring back evicted pages that are still trusted.
        if (later := verified.after(position)) and later.start < segment.size:
            leased.is_cached(
                later.start, min(later.end, segment.size, later.start + _PROBED_BYTES) - later.start
            )
        self._generation = verified.generation, log.durability.cuts
        self._until_ms = verified.clock.monotonic_ms() + VERIFIED_FOR_MS

    def _is_in_log(self) -> bool:
        """Whether the log still has this segment, and in this file."""
        segment = self._segment
        return self._log.segments.floor(segment.base_offset) is segment and segment.verified is self._verified

    def _add_neighbours(self) -> None:
        log, base_offset = self._log, self._segment.base_offset
        higher, epochs = log.segments.higher(base_offset), log.leader_epochs.entries
        self.request.limit = log.log_end_offset if higher is None else higher.base_offset
        if log.damage is None or log.damage.epochs_fit:
            first = bisect_right(epochs, base_offset - 1, key=attrgetter("start_offset")) - 1
            self.request.epochs = epochs[max(first, 0) :]
            self.request.epoch_after = epoch_after(log, self._segment)

    def is_quick(self) -> bool:
        """Whether it is small and cached."""
        left = self.request.size - self.position
        return left <= 0 or (
            left <= CHECKED_ON_LOOP_BYTES_MAX and self.leased.file.is_cached(self.position, left)
        )

    def run(self) -> None:
        self.result = check_batches(self.leased.file, self.request)
        self.loaded_bytes = sum(span.end - span.start for span in self.result.spans)

    def finish(self, *, on_worker: bool) -> None:
        log, segment, result = self._log, self._segment, self.result
        verified, counts = self._verified, segment.check_counts
        counts.checked_bytes += self.loaded_bytes
        counts.on_helper_bytes += self.loaded_bytes if on_worker else 0
        if self._own is not None:
            self._own[0][self._own[1]] = result
        generation, cuts = self._generation
        is_current = generation == verified.generation
        if self._is_in_log() and cuts == log.durability.cuts and (is_current or self._own is not None):
            if not result.epochs_fit:
                log.doubt_epochs()
            for _, position, what, _ in result.corruptions:
                at = segment.base_offset, position
                counts.damaged += log.report_damage(f"{segment.path(LOG_SUFFIX)}: {what}", at=at)
        if is_current:
            for span in result.spans:  # a new finding has ended the trust in all earlier checks
                verified.add(span._replace(until_ms=self._until_ms), verified.generation)
            if result.corruptions:
                verified.flaw_at = result.corruptions[-1].position
                if on_worker and result.hides_wanted and self._is_in_log():
                    segment.failed_check = self.request.wanted, verified.generation, result
            elif any(span.start <= verified.flaw_at < span.end for span in result.spans):
                verified.flaw_at = -1


class _SliceCheck(BatchCheck):
    """Verifies a range of a slice again. Its response has begun, so corruption is an error of the load."""

    __slots__ = ()

    def run(self) -> None:
        super().run()
        result, start = self.result, self.request.wanted.position
        sound_to = result.spans[-1].end if result.found else start
        # After a truncation, the sender finds the end of the file (R13).
        if sound_to < min(start + self.length, self.leased.file.size()):
            what = result.corruptions[-1].what if result.corruptions else "the segment was truncated"
            raise OSError(errno.EBADMSG, what, self.leased.file.path)


def check_slice(log: Log, records: FileSlice, offset: int, length: int) -> FileLoad:
    """Return the load for a range of a slice whose check has expired, or whose pages were evicted."""
    segment, position = records.leased.batches, records.position + offset
    assert isinstance(segment, LogSegment)
    index = segment.loaded_index_at(position + 1)  # the segment may be deleted by now
    check = _SliceCheck(log, segment, Place(NO_LIMIT, position), length, index, leased=records.leased)
    check.is_shared = False
    return check


def check_ahead(log: Log, records: FileSlice, span: Span, length: int) -> FileLoad | None:
    """Return the load for the batches after the trusted span of a slice; None at the segment's end."""
    segment = records.leased.batches
    assert isinstance(segment, LogSegment)
    if span.end >= segment.size:
        return None
    return BatchCheck(log, segment, Place(NO_LIMIT, span.end), length, None, leased=records.leased)
