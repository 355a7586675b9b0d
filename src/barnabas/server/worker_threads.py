"""The worker thread pools that every broker has. `system/worker.py:POOLS` says what each is for."""

from __future__ import annotations

from collections.abc import Callable

from barnabas.system.worker import WorkerPool


class WorkerThreads:
    """The worker thread pools of one broker. Each `run` attribute is the `RunBlocking` of one pool.

    Args:
        deliver: runs a call on the loop's thread, from any thread.
        read_threads: 0 runs reads on the general worker instead.
    """

    __slots__ = (
        "_pools",
        "run",
        "run_computation",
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
        self.run_syncs = self._pools["flusher"].run
        self.run_decompression = self._pools["decompressor"].run
        self.run_housekeeping = self._pools["housekeeper"].run
        self.run_computation = self._pools["request"].run

    def close(self) -> None:
        """Stop all threads. Only the general worker finishes its queue, and no more callbacks run."""
        for pool in self._pools.values():
            pool.close()
