"""Worker threads for calls that would block the event loop, such as fdatasync of a large segment.

A job gets immutable or copied input, touches no broker state, and returns one result to the loop through
`deliver`. Each kind of job has its own pool, so that it does not queue behind another kind. A thread is
started only when a job arrives and no thread is free, since most brokers never need most of them.
"""

import errno
import queue
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple

from barnabas.system.quick_switches import QUICK_SWITCHES

Work = Callable[[], None]
Done = Callable[[OSError | None], None]
RunBlocking = Callable[[Work, Done], None]
"""`run_blocking(work, done)`: run `work` off the loop, then call `done` on it with the OSError, if any."""


class Pool(NamedTuple):
    """A kind of worker threads.

    Attributes:
        threads_max: the default; settings replace it for some pools.
        waits: closing waits for the running jobs. False for jobs that can hang or take long.
        drains: closing also runs the queued jobs.
        switches_quickly: its jobs need `quick_switches.py`.
    """

    threads_max: int = 1
    waits: bool = True
    drains: bool = False
    switches_quickly: bool = False


POOLS: Final = {
    "barnabas-worker": Pool(drains=True),  # background writes and syncs, in order
    "barnabas-reader": Pool(),  # data that is not in the page cache
    "barnabas-flusher": Pool(switches_quickly=True),  # syncs that producers wait for
    "barnabas-housekeeper": Pool(),  # deletions and background reads
    # Computations, such as decoding a large request. One long request leaves a thread free.
    "barnabas-request": Pool(2, waits=False, switches_quickly=True),
    "barnabas-decompressor": Pool(2, waits=False),  # Produce requests
    "barnabas-sender": Pool(2),  # large responses; each moves several GB/s and hardly waits for a peer
    "barnabas-resolver": Pool(4, waits=False),  # host names
    "barnabas-login": Pool(2, waits=False),  # calls to an identity provider
    "barnabas-kerberos": Pool(waits=False),  # checks of tickets, which use files and no network
    "barnabas-cleaner": Pool(64),  # each waits for a compaction
    "barnabas-mover": Pool(),  # copies between log directories
    "barnabas-recovery": Pool(),  # segment checks at startup
    "barnabas-remote-task": Pool(waits=False),  # manifests and deletions in the object store
    "barnabas-remote-copier": Pool(waits=False),  # uploads
    "barnabas-remote-reader": Pool(waits=False),  # downloads
    "barnabas-remote-closer": Pool(waits=False),  # evictions from the download cache
}


def run_inline(work: Work, done: Done) -> None:
    """Run `work` on the calling thread, then call `done` with its OSError, or None."""
    try:
        work()
    except OSError as error:
        done(error)
    else:
        done(None)


def start_thread(target: Callable[[], None], name: str) -> threading.Thread | None:
    """Start a daemon thread; None if the system cannot start one."""
    thread = threading.Thread(target=target, name=name, daemon=True)
    try:
        thread.start()
    except RuntimeError:
        return None
    return thread


class WorkerPool:
    """Runs blocking work on the threads of the row `name` of POOLS, starting jobs in submission order.

    Args:
        deliver: runs a call on the loop's thread, from any thread.
        may_run_inline: if no thread can start, run work on the caller's thread. If False, it gets ENOMEM.
    """

    def __init__(
        self,
        deliver: Callable[[Callable[[], None]], None],
        *,
        threads_max: int | None = None,
        name: str = "barnabas-reader",
        may_run_inline: bool = True,
    ) -> None:
        self._row = POOLS.get(name, Pool())
        self._deliver = deliver
        self._threads_max = self._row.threads_max if threads_max is None else threads_max
        assert self._threads_max >= 1, "a pool without threads"
        self._name = name
        self._may_run_inline = may_run_inline
        self._queue: queue.SimpleQueue[tuple[Work, Done] | None]
        self._threads: list[threading.Thread] = []
        self._pending = 0  # jobs whose outcome has not been delivered yet

    @property
    def threads(self) -> int:
        return len(self._threads)

    def run(self, work: Work, done: Done) -> None:
        """Run `work` on a thread, then `done` on the loop with its OSError, or None."""
        if self._pending >= len(self._threads) < self._threads_max:
            self._add_thread()
        self._pending += 1
        if self._row.switches_quickly:
            QUICK_SWITCHES.begin(self)
        if self._threads:
            self._queue.put((work, done))
        elif self._may_run_inline:
            self._execute(work, done)
        else:
            self._deliver(partial(self._finished, done, OSError(errno.ENOMEM, "cannot start a thread")))

    def close(self, *, wait: bool | None = None, drain: bool = False) -> None:
        """Stop the threads as the pool's row says, unless the arguments override it."""
        QUICK_SWITCHES.end(self)
        threads, self._threads = self._threads, []
        if not threads:
            return
        with suppress(queue.Empty):
            while not (drain or self._row.drains):
                self._queue.get_nowait()
        for _ in threads:
            self._queue.put(None)
        for thread in threads if (self._row.waits if wait is None else wait) else ():
            thread.join()

    def _add_thread(self) -> None:
        if not self._threads:
            self._queue = queue.SimpleQueue()
        name = f"{self._name}-{len(self._threads)}"
        if thread := start_thread(partial(self._run, self._queue), name):
            self._threads.append(thread)

    def _run(self, jobs: queue.SimpleQueue[tuple[Work, Done] | None]) -> None:
        while (item := jobs.get()) is not None:
            self._execute(*item)

    def _execute(self, work: Work, done: Done) -> None:
        run_inline(work, lambda error: self._deliver(partial(self._finished, done, error)))

    def _finished(self, done: Done, error: OSError | None) -> None:
        self._pending -= 1
        if self._row.switches_quickly and not self._pending:
            QUICK_SWITCHES.end(self)
        done(error)
