"""Worker threads for calls that would block the event loop, such as fdatasync of a large segment.

Workers touch no broker state: they run a job and return its outcome to the loop through `deliver`. A thread
is started only when a job arrives and no thread is free, since most brokers never need most of them.
"""

import errno
import queue
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial

Work = Callable[[], None]
Done = Callable[[OSError | None], None]
RunBlocking = Callable[[Work, Done], None]
"""`run_blocking(work, done)`: run `work` off the loop, then call `done` on it with the OSError, if any."""

CALCULATING = threading.Lock()
"""Held by `timing.steps.in_thread_alone`. Like the GIL, it is one for all brokers in a process."""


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
    """Runs blocking work on up to `threads_max` threads, starting jobs in submission order.

    Args:
        deliver: runs a call on the loop's thread, from any thread.
        may_run_inline: if no thread can start, run work on the caller's thread. If False, it gets ENOMEM.
    """

    def __init__(
        self,
        deliver: Callable[[Callable[[], None]], None],
        *,
        threads_max: int,
        name: str = "barnabas-reader",
        may_run_inline: bool = True,
    ) -> None:
        assert threads_max >= 1, "a pool without threads"
        self._deliver = deliver
        self._threads_max = threads_max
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
        if self._threads:
            self._queue.put((work, done))
        elif self._may_run_inline:
            self._execute(work, done)
        else:
            self._deliver(partial(self._finished, done, OSError(errno.ENOMEM, "cannot start a thread")))

    def close(self, *, wait: bool = True, drain: bool = False) -> None:
        """Stop the threads. Queued jobs are dropped unless `drain`; `wait` joins the threads."""
        threads, self._threads = self._threads, []
        if not threads:
            return
        with suppress(queue.Empty):
            while not drain:
                self._queue.get_nowait()
        for _ in threads:
            self._queue.put(None)
        for thread in threads if wait else ():
            thread.join()

    def _add_thread(self) -> None:
        if not self._threads:
            self._queue = queue.SimpleQueue()
        name = f"{self._name}-{len(self._threads)}"
        if thread := start_thread(partial(self._run, self._queue), name):
            self._threads.append(thread)

    def _run(self, jobs: "queue.SimpleQueue[tuple[Work, Done] | None]") -> None:
        while (item := jobs.get()) is not None:
            self._execute(*item)

    def _execute(self, work: Work, done: Done) -> None:
        run_inline(work, lambda error: self._deliver(partial(self._finished, done, error)))

    def _finished(self, done: Done, error: OSError | None) -> None:
        self._pending -= 1
        done(error)
