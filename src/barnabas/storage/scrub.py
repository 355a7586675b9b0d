"""The scrub: reads every log in the background, to find corruption before a consumer does.

Once a second, a worker thread verifies the CRCs and the offset order of the next batches. What it had to read
from the disk is dropped from the page cache again. An index that contradicts its batches is rebuilt.
"""

import logging
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, suppress

from barnabas.protocol.checksum import crc32c
from barnabas.protocol.record_batch import ATTRIBUTES_POSITION, CRC_POSITION, HEADER_BYTES
from barnabas.storage.batch_scan import BatchHead, parse_head
from barnabas.storage.indexes.offset_index import OffsetIndex
from barnabas.storage.indexes.time_index import NO_TIMESTAMP, TimeIndex
from barnabas.storage.loading.segment_check import SegmentScan, scan_request, scan_segment
from barnabas.storage.log import Log
from barnabas.storage.segment import INDEX_SUFFIX, LOG_SUFFIX, TIME_INDEX_SUFFIX, LogSegment
from barnabas.storage.topic_partition import TopicPartition
from barnabas.system.disk import Buffer, Disk, DiskFile, read_once
from barnabas.system.worker import RunBlocking

log = logging.getLogger(__name__)

_PIECE_BYTES = 256 * 1024
_BATCH_COST_MIN = 2048
"""A small batch counts as this many bytes, because it holds the GIL as long as those take to read."""
_SEGMENT_COST = 64 * 1024


class _SegmentCheck:
    """Verifies one segment as it was at the start, in steps that any thread may run.

    Attributes:
        problem: what is corrupt, once that is found.
        rebuilt: new indexes, if one was wrong.
    """

    def __init__(self, disk: Disk, source: Log, segment: LogSegment) -> None:
        higher = source.segments.higher(segment.base_offset)
        self.log, self.segment, self.size = source, segment, segment.size
        self._cuts, self._directory = source.durability.cuts, segment.directory
        self._limit = source.log_end_offset if higher is None else higher.base_offset
        self._request = scan_request(disk, segment, self._limit)
        self._is_sealed = segment.sealed
        self._due, self._max_timestamp = segment.base_offset, NO_TIMESTAMP
        self._offsets, self._times = OffsetIndex(segment.base_offset), TimeIndex(segment.base_offset)
        self._offsets_seen = self._times_seen = 0
        self._has_wrong_entry = False
        self.position = 0
        self.problem: str | None = None
        self.is_readable = True
        self.rebuilt: SegmentScan | None = None

    @property
    def is_over(self) -> bool:
        return self.problem is not None or self.position >= self.size

    @property
    def is_current(self) -> bool:
        """Whether the log still has the bytes that are being verified."""
        source, segment = self.log, self.segment
        is_there = source.segments.floor(segment.base_offset) is segment and source.directory.online
        return is_there and (self._cuts, self._directory) == (source.durability.cuts, segment.directory)

    def run(self, budget: int) -> int:
        """Verify about `budget` bytes, and return what that cost."""
        cost, request = _SEGMENT_COST, self._request
        try:
            if not self.position:
                self._read_indexes()
            with closing(request.disk.open_readonly(request.path)) as file:
                while not self.is_over and (cost == _SEGMENT_COST or cost < budget):
                    cost += self._check_piece(file)
            if self.problem is None and self.is_over and self._is_index_wrong():
                self.rebuilt = scan_segment(request, lambda _: None)
        except OSError as error:
            self.problem = f"{request.path} cannot be read after byte {self.position}: {error.strerror}"
            self.is_readable = isinstance(error, FileNotFoundError)
        return cost

    def _read_indexes(self) -> None:
        disk, path, base_offset = self._request[:3]
        stem = path.removesuffix(LOG_SUFFIX)
        with suppress(FileNotFoundError):
            self._times = TimeIndex.load(disk, stem + TIME_INDEX_SUFFIX, base_offset)
            self._offsets = OffsetIndex.load(disk, stem + INDEX_SUFFIX, base_offset)

    def _is_index_wrong(self) -> bool:
        is_complete = (len(self._offsets), len(self._times)) == (self._offsets_seen, self._times_seen)
        has_last = self._times.last_entry()[0] == self._max_timestamp
        return self._has_wrong_entry or not is_complete or (self._is_sealed and not has_last)

    def _check_piece(self, file: DiskFile) -> int:
        start, cost = self.position, 1
        piece = memoryview(read_once(file, start, min(_PIECE_BYTES, self.size - start)))
        while not self.is_over and (
            self.position == start or self.position + HEADER_BYTES <= start + len(piece)
        ):
            rest = piece[self.position - start :]
            head = parse_head(rest, 0, self.position) if len(rest) >= HEADER_BYTES else None
            if head is None or head.size > self.size - self.position:
                what = "no complete batch"
            elif head.base_offset < self._due or head.last_offset >= self._limit:
                what = f"a batch of offset {head.base_offset}, which is out of order,"
            elif not _crc_matches(file, head, rest):
                what = f"a wrong checksum in the batch of offset {head.base_offset}"
            else:
                self._note(head)
                cost += max(head.size, _BATCH_COST_MIN)
                continue
            self.problem = f"{file.path} has {what} at byte {self.position}"
        return cost

    def _note(self, head: BatchHead) -> None:
        self._max_timestamp = max(self._max_timestamp, head.max_timestamp)
        if self._offsets_seen < len(self._offsets):
            offset, position = self._offsets.entry(self._offsets_seen)
            self._offsets_seen += position <= head.position
            self._has_wrong_entry |= position <= head.position and (offset, position) != (
                head.last_offset,
                head.position,
            )
        if self._times_seen < len(self._times):
            timestamp, offset = self._times.entry(self._times_seen)
            self._times_seen += offset <= head.last_offset
            self._has_wrong_entry |= offset <= head.last_offset and timestamp != self._max_timestamp
        self._due, self.position = head.last_offset + 1, self.position + head.size


def _crc_matches(file: DiskFile, head: BatchHead, start: memoryview) -> bool:
    """Verify a batch, given its first bytes."""
    crc, end = crc32c(start[ATTRIBUTES_POSITION : head.size], 0), head.position + head.size
    for position in range(head.position + len(start), end, _PIECE_BYTES):
        more: Buffer = read_once(file, position, min(_PIECE_BYTES, end - position))
        crc = crc32c(more, crc)
    return crc == int.from_bytes(start[CRC_POSITION:ATTRIBUTES_POSITION])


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
        self._urgent: set[LogSegment] = set()
        self.passes = self.checked_bytes = 0

    def begin(self) -> None:
        """Start a pass, unless one is running."""
        if self._rest is None:
            self._rest = self._all_segments()

    def check_soon(self, source: Log, offset: int) -> None:
        """Verify the segment with this offset first, once in each pass."""
        segment = source.segments.floor(offset)
        if segment is not None and segment not in self._urgent:
            self._urgent.add(segment)
            self._checks.appendleft(_SegmentCheck(self._disk, source, segment))

    def _all_segments(self) -> Iterator[_SegmentCheck]:
        self._urgent.clear()
        keys = deque(self._logs)
        keys.rotate(self._random_below(len(keys) + 1))
        for key in keys:
            source = self._logs.get(key)
            for segment in list(source.segments) if source else ():
                if source and segment.size and source.damage is None:
                    yield _SegmentCheck(self._disk, source, segment)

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
                if check.is_over:
                    self._conclude(check)
                else:
                    self._checks.append(check)

        self._is_busy = True
        self._run_blocking(work, done)

    def _is_wanted(self, check: _SegmentCheck) -> bool:
        source = check.log
        is_open = self._logs.get(TopicPartition(source.topic, source.partition)) is source
        return is_open and source.damage is None and check.is_current

    def _conclude(self, check: _SegmentCheck) -> None:
        segment, scan = check.segment, check.rebuilt
        if check.problem is not None:
            # A startup that read it would take the whole directory offline.
            check.log.report_damage(check.problem, rescan=check.is_readable)
        elif (
            scan is not None and scan.damage is None and segment.size == check.size and not check.log.cleaning
        ):
            log.warning("an index of %s does not fit its batches; rebuilding it", segment.path(LOG_SUFFIX))
            check.log.watch.notify()
            check.log.is_idle = False
            try:
                segment.adopt_indexes(
                    scan.offset_index, scan.time_index, scan.max_timestamp, scan.max_timestamp_offset
                )
                segment.sync_indexes()
                if segment.sealed:
                    segment.drop_indexes()
            except OSError as error:
                check.log.directory.failed(error, f"indexing {check.log.name}")
