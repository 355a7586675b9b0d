"""The scrub: reads every log in the background, to find corruption before a consumer does.

Once a second, a worker thread passes the next batches through the verifier. What it had to read from the disk
is dropped from the page cache again. An index that contradicts its batches is rebuilt.
"""

import logging
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, suppress

from barnabas.base.errors import ApiError
from barnabas.storage.epoch_after import epoch_after
from barnabas.storage.indexes.aborts_check import AbortsCheck, SegmentAborts, stored_aborts
from barnabas.storage.indexes.index_check import IndexCheck
from barnabas.storage.indexes.transaction_index import AbortedTransaction
from barnabas.storage.loading.segment_check import SegmentScan, scan_request, scan_segment
from barnabas.storage.log import Log
from barnabas.storage.notes import segment_notes
from barnabas.storage.repair.epoch_before import epoch_before
from barnabas.storage.repair.survey import Survey
from barnabas.storage.segment import LOG_SUFFIX, LogSegment
from barnabas.storage.topic_partition import TopicPartition
from barnabas.storage.verifier import Verifier
from barnabas.system.disk import Disk, DiskFile, read_once
from barnabas.system.worker import RunBlocking

log = logging.getLogger(__name__)

_BATCH_COST_MIN = 2048
"""A small batch counts as this many bytes, because it holds the GIL as long as those take to read."""
_SEGMENT_COST = 64 * 1024


class _SegmentCheck:
    """Verifies one segment as it was at the start, in steps that any thread may run.

    Args:
        aborts: has seen the log's earlier segments; None leaves the transaction index unchecked.

    Attributes:
        findings: what is corrupt, by position; the caller takes them.
        rebuilt: new offset and time indexes, if one was wrong.
        aborted: once all is sound, its abort markers and what `stored_aborts` returns.
    """

    def __init__(self, disk: Disk, source: Log, segment: LogSegment, aborts: AbortsCheck | None) -> None:
        higher = source.segments.higher(segment.base_offset)
        self.log, self.segment, self.size, self.aborts = source, segment, segment.size, aborts
        self._cuts, self._moves = source.durability.cuts, source.moves
        self.limit = source.log_end_offset if higher is None else higher.base_offset
        self._request = scan_request(disk, segment, self.limit)
        self.is_sealed = segment.sealed
        self._file: DiskFile
        epochs_fit = source.damage is None or source.damage.epochs_fit
        verifier = Verifier(
            lambda *span: read_once(self._file, *span), self.size, next_offset=segment.base_offset,
            limit=self.limit, epochs=tuple(source.leader_epochs.entries) if epochs_fit else (),
        )  # fmt: skip
        self.survey = Survey(
            verifier,
            end_offset=self.limit,
            has_gaps=True,
            epoch_before=epoch_before(source, segment),
            epoch_after=epoch_after(source, segment),
        )
        self._batches = iter(self.survey)
        self._indexes: IndexCheck
        self._index_paths, self._is_sound = segment.index_paths(), True
        self._aborts_crc = segment.aborts_crc if segment.sealed else None
        self.is_over = False
        self.findings: dict[int, str] = {}
        self.rebuilt: SegmentScan | None = None
        self.aborted: tuple[SegmentAborts, list[AbortedTransaction], bool] | None = None

    @property
    def position(self) -> int:
        return self.survey.verifier.position

    @property
    def is_current(self) -> bool:
        """Whether the log still has the bytes that are being verified."""
        source, segment = self.log, self.segment
        is_there = source.segments.floor(segment.base_offset) is segment and source.directory.online
        return is_there and (self._cuts, self._moves) == (source.durability.cuts, source.moves)

    def run(self, budget: int) -> int:
        """Verify about `budget` bytes, and return what that cost."""
        cost, request, (offsets, times, aborts) = _SEGMENT_COST, self._request, self._index_paths
        try:
            if not self.position:
                self._indexes = IndexCheck(
                    request.disk, (offsets, times), request.base_offset, is_trimmed=False
                )
            with closing(request.disk.open_readonly(request.path)) as self._file:
                for position, header, batch in self._batches:
                    self._indexes.batch(position, header, batch)
                    if header.is_transactional and self.aborts is not None:
                        self.aborts.batch(header, batch)
                    if (cost := cost + max(len(batch), _BATCH_COST_MIN)) >= budget:
                        break
                else:
                    self.is_over = True
            while self.survey.damage:
                damage = self.survey.damage.pop(0)
                self._found(damage.position, f"{request.path}, {damage}")
            if self.is_over and self._is_sound and not self._indexes.finish(is_closed=self.is_sealed):
                self.rebuilt = scan_segment(request, lambda _: None)
            if self.is_over and self._is_sound and self.aborts is not None:
                self.aborted = (
                    self.aborts.end_segment(),
                    *stored_aborts(request.disk, aborts, self._aborts_crc),
                )
        except (ApiError, OSError) as error:
            self.is_over = True
            self._found(self.position, f"{request.path} cannot be read after byte {self.position}: {error}")
        return cost

    def _found(self, position: int, what: str) -> None:
        self.findings[position], self._is_sound = what, False
        if self.aborts is not None:
            self.aborts.is_whole = False


class Scrub:
    """Verifies all logs, one pass after another. Call `step` once a second.

    Args:
        random_below: draws the first log of a pass, so that frequent restarts do not neglect the last ones.

    Attributes:
        passes, checked_bytes: completed since startup.
    """

    def __init__(
        self,
        disk: Disk,
        logs: Mapping[TopicPartition, Log],
        run_blocking: RunBlocking,
        random_below: Callable[[int], int],
    ) -> None:
        self._disk = disk
        self._logs = logs
        self._run_blocking = run_blocking
        self._random_below = random_below
        self._checks: deque[_SegmentCheck] = deque()
        self._rest: Iterator[_SegmentCheck] | None = None  # of the running pass
        self._is_busy = False
        self._urgent: set[LogSegment | Log] = set()
        self.passes = self.checked_bytes = 0

    def begin(self) -> None:
        """Start a pass, unless one is running."""
        if self._rest is None:
            self._rest = self._all_segments()

    def check_soon(self, source: Log, offset: int, *, again: bool = False) -> None:
        """Verify the segment with this offset first; once in each pass, unless `again`."""
        segment = source.segments.floor(offset)
        is_waiting = any(
            one.segment is segment and not one.aborts and not one.position for one in self._checks
        )
        if segment is not None and not is_waiting and (again or segment not in self._urgent):
            self._urgent.add(segment)
            self._checks.appendleft(_SegmentCheck(self._disk, source, segment, None))

    def check_aborts_soon(self, source: Log) -> None:
        """Verify a whole log first, which rebuilds its transaction indexes; once in each pass."""
        if source not in self._urgent:
            self._urgent.add(source)
            self._checks.extendleft(reversed(list(self._segments_of(source))))

    def _all_segments(self) -> Iterator[_SegmentCheck]:
        self._urgent.clear()
        keys = deque(self._logs)
        keys.rotate(self._random_below(len(keys) + 1))
        for key in keys:
            if source := self._logs.get(key):
                yield from self._segments_of(source)

    def _segments_of(self, source: Log) -> Iterator[_SegmentCheck]:
        aborts, cuts = AbortsCheck(), source.durability.cuts
        for segment in list(source.segments):
            if segment.size:
                aborts.is_whole &= source.durability.cuts == cuts
                yield _SegmentCheck(self._disk, source, segment, aborts)

    def step(self, budget: int) -> None:
        """Verify about `budget` bytes on the worker thread, unless the last step is still running."""
        if self._is_busy:
            return
        while self._rest and len(self._checks) * _SEGMENT_COST < budget and (check := next(self._rest, None)):
            self._checks.append(check)
        checks = list(filter(self._is_wanted, self._checks))
        self._checks.clear()
        if not checks:
            if self._rest is not None and (check := next(self._rest, None)):
                self._checks.append(check)
            elif self._rest is not None:
                self._rest, self.passes = None, self.passes + 1
            return
        before = sum(check.position for check in checks)

        def work() -> None:
            left = budget
            for check in checks:
                if left > 0:
                    left -= check.run(left)

        def done(_: OSError | None) -> None:
            self._is_busy = False
            self.checked_bytes += sum(check.position for check in checks) - before
            for check in filter(self._is_wanted, checks):
                for position in list(check.findings):
                    at = check.segment.base_offset, position
                    check.log.report_damage(check.findings.pop(position), at=at)
                if check.is_over:
                    self._conclude(check)
                else:
                    self._checks.append(check)

        self._is_busy = True
        self._run_blocking(work, done)

    def _is_wanted(self, check: _SegmentCheck) -> bool:
        source = check.log
        is_open = self._logs.get(TopicPartition(source.topic, source.partition)) is source
        if not (is_wanted := is_open and check.is_current) and check.aborts is not None:
            check.aborts.is_whole = False
        return is_wanted

    def _conclude(self, check: _SegmentCheck) -> None:
        source, segment, scan = check.log, check.segment, check.rebuilt
        if not check.survey.epochs_fit:
            source.doubt_epochs()
        if source.cleaning:
            return
        try:
            if scan is not None and scan.damage is None and segment.size == check.size:
                _announce(source, segment, "an index")
                segment.adopt_indexes(
                    scan.offset_index, scan.time_index, scan.max_timestamp, scan.max_timestamp_offset
                )
                segment.sync_indexes()
                if segment.sealed:
                    segment.drop_indexes()
            if check.aborted and check.aborts and check.aborts.is_whole and segment.sealed == check.is_sealed:
                _correct_aborts(check, *check.aborted)
        except OSError as error:
            source.directory.failed(error, f"indexing {source.name}")


def _correct_aborts(
    check: _SegmentCheck, aborts: SegmentAborts, stored: list[AbortedTransaction], is_valid: bool
) -> None:
    source, segment = check.log, check.segment
    later: list[AbortedTransaction] = []
    if not segment.sealed:  # its file lags behind
        with suppress(ApiError):
            stored, is_valid = segment.transaction_index.entries, True
            if segment.size > check.size:
                later = [
                    entry for entry in stored if check.limit <= entry.last_offset < source.log_end_offset
                ]
    if (right := aborts.corrected(stored) + later) != stored or not is_valid:
        _announce(source, segment, "the transaction index")
        segment.adopt_aborts(right)
        segment.sync_indexes()
        source.directory.disk.sync_dir(source.path)
        if higher := source.segments.higher(segment.base_offset):
            segment_notes.add_segment(source.directory.disk, segment, higher.base_offset)


def _announce(source: Log, segment: LogSegment, what: str) -> None:
    log.warning(
        "%s of %s is corrupt, but the records are intact; rebuilding the index",
        what,
        segment.path(LOG_SUFFIX),
    )
    source.watch.notify()
    source.is_idle = False
