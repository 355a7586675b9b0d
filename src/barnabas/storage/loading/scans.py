"""Runs the segment scans of crash recovery in parallel, and tracks their progress.

Large segments are scanned ahead on `num.recovery.threads.per.data.dir` threads per directory. Small ones are
scanned inline, which costs less than handing them over. Results are consumed in log order, so they do not
depend on thread timing.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import TYPE_CHECKING

from barnabas.storage.loading.segment_check import ScanRequest, SegmentScan, scan_segment

if TYPE_CHECKING:
    from barnabas.system.ordered_work import OrderedWork

    _Work = OrderedWork[SegmentScan]

LARGE_BYTES = 1024 * 1024
"""Segments from this size on may be scanned on a worker thread."""

_AHEAD_PER_THREAD = 2
"""Finished scans per thread that may wait to be applied. Their indexes take up to 5 MiB each."""


class RecoveryProgress:
    """The progress of crash recovery over all directories.

    Attributes:
        logs_left, segments_left: by directory.
        bytes_to_check: in the directories listed so far.
        on_progress: the main thread calls it after each read, and periodically while waiting.
    """

    __slots__ = (
        "_bytes_taken",
        "_done",
        "_scanned",
        "bytes_to_check",
        "logs_left",
        "on_progress",
        "segments_left",
    )

    def __init__(self, on_progress: Callable[[RecoveryProgress], None] | None = None) -> None:
        self.logs_left: dict[str, int] = {}
        self.segments_left: dict[str, int] = {}
        self.bytes_to_check = 0
        self.on_progress = on_progress or _ignore_progress
        self._bytes_taken = 0
        self._scanned: dict[str, int] = {}  # bytes scanned of segments not yet applied, by path
        self._done: set[str] = set()  # a thread may still scan such a segment, if it follows a corrupt one

    @property
    def bytes_checked(self) -> int:
        scanned = self._scanned.copy()
        return self._bytes_taken + sum(count for path, count in scanned.items() if path not in self._done)

    def add_log(self, directory: str, requests: Sequence[ScanRequest]) -> None:
        if requests:
            self.logs_left[directory] = self.logs_left.get(directory, 0) + 1
            self.segments_left[directory] = self.segments_left.get(directory, 0) + len(requests)
            self.bytes_to_check += sum(request.size for request in requests)

    def scanned(self, path: str, count: int) -> None:
        """Record how many bytes of a segment are scanned. Thread-safe."""
        self._scanned[path] = count

    def log_done(self, directory: str, requests: Sequence[ScanRequest]) -> None:
        """Count a log's segments as done, once it was opened or failed to open."""
        if requests:
            self.logs_left[directory] -= 1
            self.segments_left[directory] -= len(requests)
            for request in requests:
                self._done.add(request.path)
                self._scanned.pop(request.path, None)
                self._bytes_taken += request.size


class ScanCancelledError(Exception):
    """Stops a recovery scan on a worker thread once its result is no longer needed."""


def _ignore_progress(_: RecoveryProgress) -> None:
    return


class LogScans:
    """Runs the crash recovery scans of one directory's segments, inline or on threads. Must be closed.

    Args:
        requests: in the order in which `scan` will be called. Those after a corrupt segment are skipped.
        threads: 1 scans inline.
    """

    __slots__ = ("_is_closed", "_numbers", "_progress", "_work")

    def __init__(self, requests: Iterable[ScanRequest], threads: int, progress: RecoveryProgress) -> None:
        self._progress = progress
        self._is_closed = False
        self._numbers: dict[str, int] = {}
        self._work: _Work | None = None
        large = [request for request in requests if request.size >= LARGE_BYTES]
        if threads > 1 and len(large) > 1:
            from barnabas.system.ordered_work import OrderedWork  # noqa: PLC0415 - only after a crash

            self._numbers = {request.path: number for number, request in enumerate(large)}
            self._work = OrderedWork(
                [
                    partial(scan_segment, request, partial(self._record_progress, request.path))
                    for request in large
                ],
                threads=threads,
                ahead_max=threads * _AHEAD_PER_THREAD,
            )

    def scan(self, request: ScanRequest) -> SegmentScan:
        progress = self._progress
        number = self._numbers.get(request.path)
        if number is not None and self._work is not None:
            return self._work.take(number, lambda: progress.on_progress(progress))

        def report_progress(count: int) -> None:
            progress.scanned(request.path, count)
            progress.on_progress(progress)

        return scan_segment(request, report_progress)

    def _record_progress(self, path: str, count: int) -> None:
        if self._is_closed:
            raise ScanCancelledError
        self._progress.scanned(path, count)

    def close(self) -> None:
        """Stop the threads, even in the middle of a segment."""
        self._is_closed = True
        if self._work is not None:
            self._work.close()
            self._work = None
