"""The broker's threads beside its loop, each kind for calls that would block it in another way.

One worker for writes and syncs that nobody waits for: checkpoints, sealed segments. Readers for what is not
in memory (F44). Flushers for syncs that producers wait for (flush.messages), which must not queue behind a
gigabyte of a sealed segment or behind a consumer's read. A housekeeper that unlinks files, which takes as
long as they are large. All are made when work first comes: most starts need none.
"""

from __future__ import annotations

import sys
from collections.abc import Callable

from barnabas.system.worker import Done, Work, WorkerPool

_SWITCH_INTERVAL_S = 0.0001
"""While a thread computes, the loop waits this long for the GIL after each system call (by default 5 ms)."""


class HelperThreads:
    """Threads that a broker's parts give work to.

    Args:
        deliver: runs a call on the loop's thread, from any thread.
        read_threads: 0 for none; reads run where other work does then.
        flush_threads: syncs that run at once.
    """

    __slots__ = (
        "_computers",
        "_computing",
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
        # A request uses one at a time, which leaves one for everybody else.
        self._computers = WorkerPool(deliver, threads_max=2, name="barnabas-request")
        self._computing = 0
        self._switch_interval_s = sys.getswitchinterval()

    def run_computation(self, work: Work, done: Done) -> None:
        """Run the decoding, validation or encoding of a large request."""

        def finished(error: OSError | None) -> None:
            self._computing -= 1
            if not self._computing:
                sys.setswitchinterval(self._switch_interval_s)
            done(error)

        self._computing += 1
        sys.setswitchinterval(_SWITCH_INTERVAL_S)
        self._computers.run(work, finished)

    @property
    def run(self) -> Callable[[Work, Done], None]:
        """Runs work in the order given, then its `done` on the loop with the OSError, or None."""
        return self._worker.run

    @property
    def run_reads(self) -> Callable[[Work, Done], None]:
        """Runs reads."""
        return self._worker.run if self._readers is None else self._readers.run

    @property
    def run_syncs(self) -> Callable[[Work, Done], None]:
        """Runs syncs that somebody waits for."""
        return self._flushers.run

    @property
    def run_housekeeping(self) -> Callable[[Work, Done], None]:
        """Runs what takes long and may: unlinking segments, looking how old they are."""
        return self._housekeeper.run

    def close(self) -> None:
        """End all threads; reads and syncs that were not begun are dropped, nothing is delivered any more."""
        self._computers.close(wait=False)  # they touch no files
        if self._computing:
            sys.setswitchinterval(self._switch_interval_s)
        self._worker.close(drain=True)
        if self._readers is not None:
            self._readers.close()
        self._flushers.close()
        self._housekeeper.close()
