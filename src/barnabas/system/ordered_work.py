"""Runs calls in parallel threads and returns their results in order, with bounded lookahead.

Log recovery uses it to check segments in parallel and apply the results as if sequentially. The threads exit
when the work is done.
"""

import queue
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial

from barnabas.system.worker import WorkerPool

_WAIT_S = 0.25
"""The interval between `while_waiting` callbacks."""


class OrderedWork[T]:
    """Runs calls in parallel worker threads; the caller takes the results in the order of the calls.

    Args:
        calls: must not share mutable state with each other or with the caller.
        ahead_max: the most results that may wait to be taken, or `threads` if that is more.
    """

    def __init__(self, calls: Sequence[Callable[[], T]], *, threads: int, ahead_max: int) -> None:
        self._calls = calls
        self._ahead_max = max(ahead_max, threads)
        self._delivered: queue.SimpleQueue[Callable[[], None]] = queue.SimpleQueue()
        self._pool = WorkerPool(self._delivered.put, threads_max=max(1, threads), name="barnabas-recovery")
        self._begun = 0  # calls that have been queued
        self._wanted = 0  # index of the first result that may still be taken
        self._outcomes: dict[int, T | Exception] = {}
        self._move_to(0)

    def take(self, number: int, while_waiting: Callable[[], None]) -> T:
        """Wait for call `number` and return its result or raise its error. Earlier results are discarded.

        Args:
            while_waiting: called a few times a second.
        """
        self._move_to(number)
        while number not in self._outcomes:
            with suppress(queue.Empty):
                self._delivered.get(timeout=_WAIT_S)()
            while_waiting()
        outcome = self._outcomes[number]
        self._move_to(number + 1)
        if isinstance(outcome, Exception):
            raise outcome
        return outcome

    def close(self) -> None:
        """Start no more calls, and wait for those in progress."""
        self._pool.close()
        self._outcomes.clear()

    def _move_to(self, wanted: int) -> None:
        for passed in range(self._wanted, wanted):
            self._outcomes.pop(passed, None)
        self._wanted = max(self._wanted, wanted)
        for number in range(max(self._begun, wanted), min(wanted + self._ahead_max, len(self._calls))):
            self._begun = number + 1
            self._pool.run(partial(self._run, number), lambda _: None)

    def _run(self, number: int) -> None:
        if number >= self._wanted:
            try:
                self._outcomes[number] = self._calls[number]()
            except Exception as error:  # `take` raises it again
                self._outcomes[number] = error
