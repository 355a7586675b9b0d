"""Loads file ranges into the page cache in worker threads, so the loop does not block (F44, KAFKA-7504).

A caller checks `is_ready`, which never blocks, and passes a cold range to `read`. The worker gets only an
open file and a range. The file is leased until it finishes, so the connection may close in the meantime.

So that a sequential reader does not stall at every range, it is tracked as a stream and workers read ahead of
it, in steps that double up to `cold.read.ahead.bytes`. Read-ahead begins only with the second consecutive
range, so random reads cause no extra I/O. At most half of the workers read ahead; the rest are kept for
waiting requests.

Relying on the kernel's read-ahead was rejected: it runs in the thread that touches a marked page, which would
be the event loop.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from barnabas.base.clock import Clock
from barnabas.base.limits import COLD_STREAM_FILES_MAX
from barnabas.system.region import FileSlice, LeasedFile
from barnabas.system.worker import Done, Work

BACK_BYTES_MAX = 1024 * 1024
"""How far a range may overlap the previous one and still continue its stream.

A slice may end inside a batch, and the next one then starts with that batch.
"""

AHEAD_BYTES_MIN = 256 * 1024
"""A stream's first read-ahead step. A smaller one would be consumed before it was loaded."""

STREAMS_PER_FILE_MAX = 8

Ready = Callable[[OSError | None], None]


class ColdReadError(Exception):
    """Not a failure: the operation would block on the disk. Load `ranges`, then retry it.

    The code that catches it must call `release` once the ranges are loaded or no longer needed.

    Attributes:
        ranges: (file, position, length, work), with each file held open. If given, `work` runs in the worker
            thread instead of the plain load. It may read the file and store its result, but must touch
            nothing else.
    """

    def __init__(self, leased: LeasedFile, position: int, length: int, work: Work | None = None) -> None:
        super().__init__(f"{leased.file.path} at {position}: {length} bytes are not in memory")
        leased.acquire()
        self.ranges = [(leased, position, length, work)]

    def joined(self, other: ColdReadError) -> ColdReadError:
        """Move another error's ranges into this one, and return this one."""
        self.ranges += other.ranges
        other.ranges = []
        return self

    def release(self) -> None:
        """Release the file leases. Calling it twice is harmless."""
        ranges, self.ranges = self.ranges, []
        for leased, *_ in ranges:
            leased.release()


@dataclass(frozen=True, slots=True, kw_only=True)
class ColdReadStatistics:
    """Page cache hits, misses and read-ahead.

    Attributes:
        hits, misses: ranges that were, or were not, in memory when needed.
        waits: completed reads that a request waited for.
        waiting: such reads in progress. One request can wait for several.
        wait_us, wait_us_max: the total and the longest wait.
        failures: I/O errors.
        read_bytes, ahead_bytes: bytes loaded for waiting requests, and by read-ahead.
        ahead_now, ahead_max: read-aheads in progress, and their limit.
        streams: sequential readers being tracked.
    """

    hits: int
    misses: int
    waits: int
    waiting: int
    wait_us: int
    wait_us_max: int
    failures: int
    read_bytes: int
    ahead_bytes: int
    ahead_now: int
    ahead_max: int
    streams: int


class _Stream:
    """The read-ahead state of one sequential reader of a file."""

    __slots__ = ("ahead_end", "is_ahead", "read_end", "step")

    def __init__(self, read_end: int) -> None:
        self.read_end = read_end  # where the last range ended
        self.ahead_end = read_end  # end of the requested read-ahead
        self.step = 0
        self.is_ahead = False  # a read-ahead is in progress


class ColdReads:
    """Checks whether ranges are cached, loads them, and reads ahead. Use it only on the event loop.

    Args:
        run: runs work in a worker thread and delivers its result on the loop; `WorkerPool.run`.
        ahead_bytes_max: `cold.read.ahead.bytes`; 0 disables read-ahead.

    Attributes:
        hits, misses: see ColdReadStatistics. Callers also increment `misses` when a nonblocking read fails.
    """

    __slots__ = (
        "_ahead_bytes",
        "_ahead_bytes_max",
        "_ahead_max",
        "_ahead_now",
        "_clock",
        "_failures",
        "_held",
        "_is_closed",
        "_read_bytes",
        "_run",
        "_streams",
        "_wait_us",
        "_wait_us_max",
        "_waiting",
        "_waits",
        "hits",
        "misses",
    )

    def __init__(
        self, run: Callable[[Work, Done], None], *, clock: Clock, threads: int, ahead_bytes_max: int
    ) -> None:
        self._run = run
        self._clock = clock
        self._ahead_max = max(1, threads // 2)
        self._ahead_bytes_max = ahead_bytes_max
        self._streams: dict[LeasedFile, list[_Stream]] = {}  # least recently added first
        self._held: set[_PendingRead] = set()  # reads in progress, which hold leases
        self._is_closed = False
        self.hits = 0
        self.misses = 0
        self._waits = 0
        self._waiting = 0
        self._wait_us = 0
        self._wait_us_max = 0
        self._failures = 0
        self._read_bytes = 0
        self._ahead_bytes = 0
        self._ahead_now = 0

    def is_ready(self, leased: LeasedFile, position: int, length: int) -> bool:
        """Return whether a range can be sent without blocking on the disk. Also advances read-ahead.

        Raises:
            OSError: the file cannot be queried.
        """
        if not leased.file.is_cached(position, length):
            self.misses += 1
            return False
        self.was_ready(leased, position, length)
        return True

    def was_ready(self, leased: LeasedFile, position: int, length: int) -> None:
        """Record a page cache hit, and read further ahead if the range continues a sequential read."""
        self.hits += 1
        if leased in self._streams:
            stream = self._find_stream(leased, position, length)
            if stream is not None:
                self._read_ahead(leased, stream, position + length)

    def were_ready(self, slices: list[FileSlice]) -> None:
        """Record a page cache hit for each slice, and read further ahead for sequential readers."""
        if not self._streams:
            self.hits += len(slices)
            return
        for part in slices:
            self.was_ready(part.leased, part.position, part.length)

    def read(self, leased: LeasedFile, position: int, length: int, ready: Ready) -> None:
        """Load a range, then call `ready` on the event loop with None or the I/O error.

        Never calls `ready` before it returns. The file is held open meanwhile.
        """
        leased.note_load(position)
        self._wait_for(leased, position, length, ready)
        self._follow(leased, position, length)

    def check(self, leased: LeasedFile, position: int, length: int, work: Work, ready: Ready) -> None:
        """Like `read`, for `work` that verifies the range. That loads whatever part is not cached."""
        is_cold = _is_cold(leased, position, length)
        self._wait_for(leased, position, length, ready, work)
        if is_cold:
            self.misses += 1
            leased.note_load(position)
            self._follow(leased, position, length)

    def read_all(self, cold: ColdReadError, ready: Callable[[], None]) -> None:
        """Load a ColdReadError's ranges and release its leases; call `ready` when all have loaded or failed.

        Errors are not reported here: the caller's retry runs into them.
        """
        ranges = list(cold.ranges)
        left = len(ranges)

        def on_range_loaded(_: OSError | None) -> None:
            nonlocal left
            left -= 1
            if left == 0:
                ready()

        assert ranges, "nothing to wait for"
        for leased, position, length, work in ranges:
            if work is None:
                self._wait_for(leased, position, length, on_range_loaded)
            else:
                self.check(leased, position, length, work, on_range_loaded)
        cold.release()

    def close(self) -> None:
        """Release the leases of unfinished reads. Call it after the worker threads have stopped."""
        self._is_closed = True
        while self._held:
            self._held.pop().leased.release()
        self._streams.clear()

    def statistics(self) -> ColdReadStatistics:
        return ColdReadStatistics(
            hits=self.hits,
            misses=self.misses,
            waits=self._waits,
            waiting=self._waiting,
            wait_us=self._wait_us,
            wait_us_max=self._wait_us_max,
            failures=self._failures,
            read_bytes=self._read_bytes,
            ahead_bytes=self._ahead_bytes,
            ahead_now=self._ahead_now,
            ahead_max=self._ahead_max,
            streams=sum(map(len, self._streams.values())),
        )

    # Worker threads

    def _wait_for(
        self, leased: LeasedFile, position: int, length: int, ready: Ready, work: Work | None = None
    ) -> None:
        self._waiting += 1
        ticket = _PendingRead(leased, position, length, work)
        begun_us = self._clock.monotonic_us()
        self._start(ticket, partial(self._on_read_done, ticket, ready, begun_us))

    def _start(self, ticket: _PendingRead, done: Done) -> None:
        ticket.leased.acquire()
        self._held.add(ticket)
        self._run(ticket.bring_in, done)

    def _release_finished(self, ticket: _PendingRead, error: OSError | None) -> bool:
        """Release a finished read's lease; return False if `close` already has."""
        if ticket not in self._held:
            return False
        self._held.remove(ticket)
        ticket.leased.release()
        if error is not None:
            self._failures += 1
        return True

    def _on_read_done(self, ticket: _PendingRead, ready: Ready, begun_us: int, error: OSError | None) -> None:
        if not self._release_finished(ticket, error):
            return
        waited_us = self._clock.monotonic_us() - begun_us
        self._waiting -= 1
        self._waits += 1
        self._wait_us += waited_us
        self._wait_us_max = max(self._wait_us_max, waited_us)
        self._read_bytes += ticket.got
        ready(error)

    def _on_read_ahead_done(self, ticket: _PendingRead, stream: _Stream, error: OSError | None) -> None:
        self._ahead_now -= 1
        stream.is_ahead = False
        if not self._release_finished(ticket, error):
            return
        self._ahead_bytes += ticket.got
        if error is not None or ticket.got < ticket.length:
            # End of file or an I/O error, which the reader will find out for itself.
            self._forget_stream(ticket.leased, stream)

    # Streams

    def _follow(self, leased: LeasedFile, position: int, length: int) -> None:
        """Record a range that missed the cache, and read ahead if it continues a sequential read."""
        stream = self._find_stream(leased, position, length)
        if stream is None:
            self._add_stream(leased, position + length)
        else:
            self._read_ahead(leased, stream, position + length)

    def _read_ahead(self, leased: LeasedFile, stream: _Stream, read_end: int) -> None:
        """Record a sequential reader's position; read ahead again once half the last read-ahead is used."""
        stream.read_end = read_end
        stream.ahead_end = max(stream.ahead_end, read_end)
        if (
            stream.is_ahead
            or stream.ahead_end - read_end > stream.step // 2
            or self._ahead_now >= self._ahead_max
            or self._ahead_bytes_max == 0
            or self._is_closed
        ):
            return
        stream.step = min(max(2 * stream.step, AHEAD_BYTES_MIN), self._ahead_bytes_max)
        ticket = _PendingRead(leased, stream.ahead_end, stream.step)
        if leased.batches is not None and _is_cold(leased, ticket.position, ticket.length):
            leased.note_load(ticket.position)
        stream.ahead_end += stream.step
        stream.is_ahead = True
        self._ahead_now += 1
        self._start(ticket, partial(self._on_read_ahead_done, ticket, stream))

    def _find_stream(self, leased: LeasedFile, position: int, length: int) -> _Stream | None:
        for stream in self._streams.get(leased, ()):
            if stream.read_end - BACK_BYTES_MAX <= position <= stream.ahead_end and (
                position + length > stream.read_end
            ):
                return stream
        return None

    def _add_stream(self, leased: LeasedFile, read_end: int) -> None:
        streams = self._streams.pop(leased, [])
        self._streams[leased] = streams  # move the file to the end
        if len(streams) >= STREAMS_PER_FILE_MAX:
            del streams[0]
        streams.append(_Stream(read_end))
        while len(self._streams) > COLD_STREAM_FILES_MAX:
            del self._streams[next(iter(self._streams))]

    def _forget_stream(self, leased: LeasedFile, stream: _Stream) -> None:
        streams = self._streams.get(leased)
        if streams is not None and stream in streams:
            streams.remove(stream)
            if not streams:
                del self._streams[leased]


def _is_cold(leased: LeasedFile, position: int, length: int) -> bool:
    try:
        return not leased.file.is_cached(position, length)
    except OSError:  # the read reports it
        return True


class _PendingRead:
    __slots__ = ("_work", "got", "leased", "length", "position")

    def __init__(self, leased: LeasedFile, position: int, length: int, work: Work | None = None) -> None:
        self.leased = leased
        self.position = position
        self.length = length
        self.got = 0
        self._work = work

    def bring_in(self) -> None:
        if self._work is not None:
            self._work()
            self.got = self.length
        else:
            self.got = self.leased.file.bring_in(self.position, self.length)
