"""The worker thread pools that every broker has. `system/worker.py:POOLS` says what each is for."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from barnabas.system.quick_switches import QUICK_SWITCHES
from barnabas.system.worker import Done, Work, WorkerPool


class WorkerThreads:
    """The worker thread pools of one broker. Each `run` attribute is the `RunBlocking` of one pool.

    Args:
        deliver: runs a call on the loop's thread, from any thread.
        read_threads: 0 runs reads on the general worker instead.
    """

    __slots__ = (
        "_pools",
        "_quick_jobs",
        "run",
        "run_decompression",
        "run_housekeeping",
        "run_reads",
        "run_syncs",
    )

    def __init__(
        self, deliver: Callable[[Callable[[], None]], None], *, read_threads: int, flush_threads: int
    ) -> None:
        sizes = {"reader": read_threads or None, "flusher": flush_threads}
        self._pools = {  # in the order of closing
            kind: WorkerPool(deliver, threads_max=sizes.get(kind), name=f"barnabas-{kind}")
            for kind in ("request", "decompressor", "worker", "reader", "flusher", "housekeeper")
        }
        self.run = self._pools["worker"].run
        self.run_reads = self._pools["reader"].run if read_threads else self.run
        self.run_syncs = partial(self._run_with_quick_switches, self._pools["flusher"])
        self.run_decompression = self._pools["decompressor"].run
        self.run_housekeeping = self._pools["housekeeper"].run
        self._quick_jobs = 0

    def run_computation(self, work: Work, done: Done) -> None:
        """Run CPU-heavy work, such as decoding a large request, on a thread; then `done` on the loop."""
        self._run_with_quick_switches(self._pools["request"], work, done)

    def _run_with_quick_switches(self, pool: WorkerPool, work: Work, done: Done) -> None:
        def finished(error: OSError | None) -> None:
            self._quick_jobs -= 1
            if not self._quick_jobs:
                QUICK_SWITCHES.end(self)
            done(error)

        self._quick_jobs += 1
        QUICK_SWITCHES.begin(self)
        pool.run(work, finished)

    def close(self) -> None:
        """Stop all threads. Only the general worker finishes its queue, and no more callbacks run."""
        QUICK_SWITCHES.end(self)
        for pool in self._pools.values():
            pool.close()
