"""The broker's worker thread pools, one for each kind of call that would block the event loop.

A general worker runs background writes and syncs, such as checkpoints and sealed segments. Readers load data
that is not in the page cache (F44). Flushers run the syncs that producers wait for (flush.messages), which
must not queue behind a large segment's sync or a consumer's read. A housekeeper deletes files, which is slow
for large ones. Two threads do CPU-heavy work, and two decompress Produce requests. All start on first use.
"""

from __future__ import annotations

import sys
from collections.abc import Callable

from barnabas.system.worker import Done, Work, WorkerPool

_SWITCH_INTERVAL_S = 0.0001
"""While a thread computes, the loop waits this long for the GIL after each system call (by default 5 ms)."""


class WorkerThreads:
    """The worker thread pools of one broker.

    Args:
        deliver: runs a call on the loop's thread, from any thread.
        read_threads: 0 runs reads on the general worker instead.
    """

    __slots__ = (
        "_computation_pool",
        "_computing",
        "_decompressors",
        "_flushers",
        "_housekeeper",
        "_readers",
        "_switch_interval_s",
        "_worker",
    )

    def __init__(
        self, deliver: Callable[[Callable[[], None]], None], *, read_threads: int, flush_threads: int
    ) -> None:
        self._worker = WorkerPool(deliver, threads_max=1, name="barnabas-worker")
        self._readers = WorkerPool(deliver, threads_max=read_threads) if read_threads else None
        self._flushers = WorkerPool(deliver, threads_max=flush_threads, name="barnabas-flusher")
        self._housekeeper = WorkerPool(deliver, threads_max=1, name="barnabas-housekeeper")
        # A request uses one thread at a time, so a single long one leaves the other free.
        self._computation_pool = WorkerPool(deliver, threads_max=2, name="barnabas-request")
        self._decompressors = WorkerPool(deliver, threads_max=2, name="barnabas-decompressor")
        self._computing = 0
        self._switch_interval_s = sys.getswitchinterval()

    def run_computation(self, work: Work, done: Done) -> None:
        """Run CPU-heavy work, such as decoding a large request, on a thread; then `done` on the loop."""

        def finished(error: OSError | None) -> None:
            self._computing -= 1
            if not self._computing:
                sys.setswitchinterval(self._switch_interval_s)
            done(error)

        self._computing += 1
        sys.setswitchinterval(_SWITCH_INTERVAL_S)
        self._computation_pool.run(work, finished)

    @property
    def run(self) -> Callable[[Work, Done], None]:
        """The function that queues work for the single general worker, then runs `done` on the loop."""
        return self._worker.run

    @property
    def run_reads(self) -> Callable[[Work, Done], None]:
        """The function that runs a disk read on a worker thread, then its callback on the loop."""
        return self._worker.run if self._readers is None else self._readers.run

    @property
    def run_syncs(self) -> Callable[[Work, Done], None]:
        """The function that runs, on a flusher thread, an fsync that requests wait for."""
        return self._flushers.run

    @property
    def run_decompression(self) -> Callable[[Work, Done], None]:
        """The function that runs short work which must not queue behind a long computation."""
        return self._decompressors.run

    @property
    def run_housekeeping(self) -> Callable[[Work, Done], None]:
        """The function that runs slow work on a worker thread: segment deletion and timestamp reads."""
        return self._housekeeper.run

    def close(self) -> None:
        """Stop all threads. Only the general worker finishes its queue, and no more callbacks run."""
        self._computation_pool.close(wait=False)  # they touch no files
        self._decompressors.close(wait=False)
        if self._computing:
            sys.setswitchinterval(self._switch_interval_s)
        self._worker.close(drain=True)
        if self._readers is not None:
            self._readers.close()
        self._flushers.close()
        self._housekeeper.close()
