"""Runs calls in parallel threads and returns their results in order, with bounded lookahead.

Log recovery uses it to check segments in parallel and apply the results as if sequentially. The threads exit
when the work is done.
"""

import threading
from collections.abc import Callable, Sequence
from typing import Generic, TypeVar

from barnabas.system.worker import start_thread

T = TypeVar("T")

_WAIT_S = 0.25
"""The interval between `while_waiting` callbacks."""


class OrderedWork(Generic[T]):
    """Runs calls in parallel worker threads; the caller takes the results in the order of the calls.

    Args:
        calls: must not share mutable state with each other or with the caller.
        ahead_max: the most results that may wait to be taken, or `threads` if that is more.
    """

    def __init__(self, calls: Sequence[Callable[[], T]], *, threads: int, ahead_max: int) -> None:
        self._calls = calls
        self._ahead_max = max(ahead_max, threads)
        self._changed = threading.Condition()
        self._begun = 0  # calls that have been started
        self._wanted = 0  # index of the first result that may still be taken
        self._outcomes: dict[int, tuple[T | None, BaseException | None]] = {}
        self._closed = False
        self._threads = [
            thread
            for number in range(min(threads, len(calls)))
            if (thread := start_thread(self._run, f"barnabas-recovery-{number}"))
        ]

    def take(self, number: int, while_waiting: Callable[[], None]) -> T:
        """Wait for call `number` and return its result or raise its error. Earlier results are discarded.

        Args:
            while_waiting: called a few times a second.
        """
        if not self._threads:
            return self._calls[number]()
        with self._changed:
            for passed in range(self._wanted, number):
                self._outcomes.pop(passed, None)
            self._wanted = max(self._wanted, number)
            self._changed.notify_all()
            while number not in self._outcomes:
                self._changed.wait(_WAIT_S)
                while_waiting()
            value, error = self._outcomes.pop(number)
            self._wanted = number + 1
            self._changed.notify_all()
        if error is not None:
            raise error
        return value  # type: ignore[return-value]

    def close(self) -> None:
        """Start no more calls, and wait for those in progress."""
        with self._changed:
            self._closed = True
            self._outcomes.clear()
            self._changed.notify_all()
        for thread in self._threads:
            thread.join()

    def _run(self) -> None:
        while (number := self._next()) is not None:
            value: T | None = None
            error: BaseException | None = None
            try:
                value = self._calls[number]()
            except Exception as raised:  # `take` raises it again
                error = raised
            with self._changed:
                if number >= self._wanted:
                    self._outcomes[number] = value, error
                self._changed.notify_all()

    def _next(self) -> int | None:
        with self._changed:
            while True:
                self._begun = max(self._begun, self._wanted)
                if self._closed or self._begun >= len(self._calls):
                    return None
                if self._begun < self._wanted + self._ahead_max:
                    self._begun += 1
                    return self._begun - 1
                self._changed.wait()
