"""Decompresses the large batches of Produce requests on worker threads, to use a second core.

A worker keeps only what validation needs of a batch, so decompressed records never queue up. The hand-over
adds latency, so it is used only while requests of other connections would otherwise wait.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Final

from barnabas.base import limits
from barnabas.protocol.compression import Codec, decode_quickly
from barnabas.protocol.record_walk import walk_records
from barnabas.replica.grants import Decline

if TYPE_CHECKING:
    from barnabas.base.clock import Clock
    from barnabas.handlers.request import RequestContext
    from barnabas.system.worker import RunBlocking

BUSY_US: Final = 2000
"""The broker counts as busy for this long after a large request, for those of other connections."""

PENDING_MAX: Final = 8
"""With this many requests at the workers, the event loop decompresses the next one itself."""

Summaries = dict[int, tuple[int, int, int, int, int]]
"""By the position of a batch's records in its frame: their decompressed size, then a `RecordsSummary`."""


class Decompression:
    """Decides which requests are decompressed on a worker thread, and does that."""

    __slots__ = ("_clock", "_last_connection", "_last_us", "_pending", "_run_blocking")

    def __init__(self, run_blocking: RunBlocking, clock: Clock) -> None:
        self._run_blocking = run_blocking
        self._clock = clock
        self._last_connection = ""
        self._last_us = -BUSY_US
        self._pending = 0

    def is_worthwhile(self, context: RequestContext) -> bool:
        """Note a large request, and return whether the broker is busy with those of other connections."""
        connection, now_us = context.connection.id, context.received_us
        is_busy = self._pending or (connection != self._last_connection and now_us - self._last_us < BUSY_US)
        self._last_connection, self._last_us = connection, now_us
        return bool(is_busy) and self._pending < PENDING_MAX

    def summarize(
        self,
        frame: memoryview,
        batches: Sequence[tuple[int, int, int, int]],
        then: Callable[[Summaries | Decline], None],
    ) -> None:
        """Summarize a `Postponed` request's batches on a worker thread, then call back on the event loop."""
        outcome: Summaries | Decline = Decline.SIZE

        def work() -> None:
            nonlocal outcome
            outcome = self._summaries(frame, batches)

        def done(_: OSError | None) -> None:
            self._pending -= 1
            then(outcome)

        self._pending += 1
        self._run_blocking(work, done)

    def _summaries(
        self, frame: memoryview, batches: Sequence[tuple[int, int, int, int]]
    ) -> Summaries | Decline:
        """Apply the event loop's own limits, so that no request keeps a worker for long."""
        found: Summaries = {}
        bytes_left, until_us = limits.FAST_PRODUCE_BYTES_MAX, self._clock.monotonic_us() + limits.STEP_US
        for start, end, codec, count in batches:
            if found and (bytes_left < 0 or self._clock.monotonic_us() > until_us):
                return Decline.SIZE
            try:
                section, is_portable = decode_quickly(Codec(codec), frame[start:end], count)
                if section is None or not is_portable:
                    return Decline.SIZE
                found[start] = (len(section), *walk_records(section, count))
            except Exception:  # the Python path meets the same error, and reports it
                return Decline.RECORDS
            bytes_left -= len(section)
        return found
