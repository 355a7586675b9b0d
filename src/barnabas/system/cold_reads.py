"""Runs the loads of file ranges on worker threads, so the event loop does not block (F44, KAFKA-7504).

A worker gets a `FileLoad`. Its file is leased until it finishes, so the connection may close in the meantime.

Reading ahead is verifying ahead (F48). A reader counts as sequential by the verified bytes before its slice,
and gets as many after it, up to `cold.read.ahead.bytes`. So a random read causes no extra I/O, and a slow
reader gets only what it will consume before the check expires. At most half of the workers read ahead; the
rest are kept for waiting requests.

Relying on the kernel's read-ahead was rejected: it verifies nothing, and it runs in the thread that touches a
marked page, which would be the event loop.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Hashable
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final

from barnabas.base.clock import Clock
from barnabas.base.limits import READ_AHEAD_TOTAL_BYTES_MAX
from barnabas.system.file_load import ColdReadError, FileLoad
from barnabas.system.region import FileSlice
from barnabas.system.verified_bytes import VERIFIED_FOR_MS
from barnabas.system.worker import RunBlocking

SEQUENTIAL_BYTES_MIN: Final = 64 * 1024
"""A reader with fewer verified bytes before its slice has only just arrived there."""

_STEPS_PER_WINDOW: Final = 4

Ready = Callable[[OSError | None], None]


@dataclass(slots=True, kw_only=True)
class ColdReadStatistics:
    """Page cache hits, misses and read-ahead.

    Attributes:
        hits, misses: ranges that were, or were not, verified and in memory when needed.
        waits: completed loads that a request waited for.
        waiting: such waits in progress. One request can wait for several loads.
        wait_us, wait_us_max: the total and the longest wait.
        failures: loads that ended with an error.
        read_bytes, ahead_bytes: bytes loaded for waiting requests, and by read-ahead.
        ahead_now, ahead_max: read-aheads in progress, and their limit.
        streams: the sequential readers that share the limit on all read-ahead.
    """

    hits: int = 0
    misses: int = 0
    waits: int = 0
    waiting: int = 0
    wait_us: int = 0
    wait_us_max: int = 0
    failures: int = 0
    read_bytes: int = 0
    ahead_bytes: int = 0
    ahead_now: int = 0
    ahead_max: int = 0
    streams: int = 0


@dataclass(slots=True, eq=False)
class _Pending:
    """A load that is queued or running, and who has waited for it since when."""

    load: FileLoad
    waiters: list[tuple[Ready, int]] = field(default_factory=list)
    is_ahead: bool = False


class ColdReads:
    """Loads ranges for those who wait, and ahead of sequential readers. Use it only on the event loop.

    Args:
        run: runs work in a worker thread and delivers its result on the loop; `WorkerPool.run`.
        ahead_bytes_max: `cold.read.ahead.bytes`; 0 disables read-ahead.

    Attributes:
        hits: see ColdReadStatistics. Whoever sends a range counts it.
    """

    __slots__ = ("_ahead_bytes_max", "_clock", "_counts", "_pending", "_queued", "_run", "_streams", "hits")

    def __init__(self, run: RunBlocking, *, clock: Clock, threads: int, ahead_bytes_max: int) -> None:
        self._run = run
        self._clock = clock
        self._ahead_bytes_max = ahead_bytes_max
        self._counts = ColdReadStatistics(ahead_max=max(1, threads // 2))
        self._pending: dict[Hashable, _Pending] = {}  # each holds a lease
        self._queued: dict[Hashable, None] = {}  # read-aheads that wait for a thread, oldest first
        self._streams: OrderedDict[Hashable, int] = OrderedDict()  # when each last needed read-ahead
        self.hits = 0

    def read(self, load: FileLoad, ready: Ready) -> None:
        """Run a load, then call `ready` on the event loop with None or its error. Never before it returns."""
        key = _key_of(load)
        must_start = key not in self._pending or key in self._queued
        if key in self._queued:  # its reader has caught up, and may need more than the step
            del self._queued[key]
            self._pending[key] = _Pending(load)
        elif must_start:
            load.leased.acquire()
            self._pending[key] = _Pending(load)
        self._pending[key].waiters.append((ready, self._clock.monotonic_us()))
        self._counts.misses += 1
        self._counts.waiting += 1
        if must_start:
            self._run(load.run, partial(self._on_done, key))

    def read_all(self, cold: ColdReadError, ready: Callable[[], None]) -> None:
        """Run a ColdReadError's loads and release its leases; call `ready` when all have finished or failed.

        Errors are not reported here: the caller's retry runs into them.
        """
        left = len(cold.loads)
        assert left, "nothing to wait for"

        def on_loaded(_: OSError | None) -> None:
            nonlocal left
            left -= 1
            if left == 0:
                ready()

        for load in cold.loads:
            self.read(load, on_loaded)
        cold.release()

    def read_ahead(self, part: FileSlice) -> None:
        """Verify the next step after a slice that is about to be read, if its reader is sequential."""
        verified, source = part.leased.verified, part.source
        if verified is None or source is None or part.guard is not None:
            return
        span = verified.at_position(part.position)
        if span is None or part.position - span.start < SEQUENTIAL_BYTES_MIN:
            return
        end = part.position + part.length
        window = min(self._ahead_bytes_max, end - span.start)
        if not 0 <= span.end - end < window or span.end == verified.flaw_at:
            return
        window = min(window, self._share_of((id(verified), span.start)))
        step = min(window, max(window // _STEPS_PER_WINDOW, 2 * part.length))
        if not step or span.end + step > end + window + part.length:
            return
        if (part.leased, span.end) in self._pending or (load := source.load_ahead(part, span, step)) is None:
            return
        load.leased.acquire()
        self._pending[_key_of(load)], self._queued[_key_of(load)] = _Pending(load, is_ahead=True), None
        self._start_queued()

    def _share_of(self, stream: Hashable) -> int:
        """Return a reader's share of the limit on all read-ahead; 0 if there are too many readers."""
        streams, now_ms = self._streams, self._clock.monotonic_ms()
        streams.pop(stream, None)
        while streams and next(iter(streams.values())) <= now_ms - VERIFIED_FOR_MS:
            streams.popitem(last=False)
        share = READ_AHEAD_TOTAL_BYTES_MAX // (len(streams) + 1)
        if share < SEQUENTIAL_BYTES_MIN:
            return 0
        streams[stream] = now_ms
        return share

    def _start_queued(self) -> None:
        counts = self._counts
        while self._queued and counts.ahead_now < counts.ahead_max:
            key = next(iter(self._queued))
            del self._queued[key]
            counts.ahead_now += 1
            self._run(self._pending[key].load.run, partial(self._on_done, key))

    def _on_done(self, key: Hashable, error: OSError | None) -> None:
        pending = self._pending.pop(key, None)
        if pending is None:  # `close` has released it
            return
        load, counts = pending.load, self._counts
        try:
            if error is None:
                load.finish(on_worker=True)
        finally:
            load.leased.release()
            counts.failures += error is not None
            if pending.is_ahead:
                counts.ahead_now -= 1
                counts.ahead_bytes += load.loaded_bytes
                self._start_queued()
            else:
                counts.read_bytes += load.loaded_bytes
            self._wake(pending.waiters, error)

    def _wake(self, waiters: list[tuple[Ready, int]], error: OSError | None) -> None:
        """Resume each waiter, even if an earlier one raises."""
        counts, now_us, failure = self._counts, self._clock.monotonic_us(), None
        for ready, since_us in waiters:
            counts.waiting -= 1
            counts.waits += 1
            counts.wait_us += now_us - since_us
            counts.wait_us_max = max(counts.wait_us_max, now_us - since_us)
            try:
                ready(error)
            except Exception as raised:
                failure = failure or raised
        if failure is not None:
            raise failure

    def close(self) -> None:
        """Release the leases of unfinished loads. Call it after the worker threads have stopped."""
        self._ahead_bytes_max = 0
        self._queued.clear()
        while self._pending:
            self._pending.popitem()[1].load.leased.release()

    def statistics(self) -> ColdReadStatistics:
        return replace(self._counts, hits=self.hits, streams=len(self._streams))


def _key_of(load: FileLoad) -> Hashable:
    return (load.leased, load.position) if load.is_shared else load
