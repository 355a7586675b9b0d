"""Reads the service's stored data through a callback in a test library of another language, such as Java.

The test server only responds to JSON-RPC requests, and cannot call the library. So the library uses long
polling. It calls `next`, which blocks until the data is needed. It then runs its callback, and calls `next`
again with the callback's result.
"""

from __future__ import annotations

import threading
from concurrent.futures import Future
from typing import Final

_READING_S_MAX: Final = 15
"""How long a thread waits for the result of the test library's callback.

It is longer than `observers.READ_TIMEOUT_S`, so that `READ_TIMEOUT_S` expires first. The error for a slow
callback then names that timeout.
"""


class RemoteObserver:
    """Reads the service's stored data through a callback in a test library of another language. Thread-safe.

    The library waits in a call of `next`. `read` makes that call return, and the library then runs its
    callback.
    """

    def __init__(self, name: str) -> None:
        self.name = name
        self._changed = threading.Condition()
        self._due: Future[object] | None = None
        self._in_progress: Future[object] | None = None
        self._is_closed = False

    def read(self) -> object:
        """Make the test library run its callback for reading the service's data, and return the result."""
        with self._changed:
            if self._is_closed:
                raise RuntimeError(f"the observer {self.name} is closed")
            reading = self._due = self._due or Future()
            self._changed.notify_all()
        return reading.result(_READING_S_MAX)

    def next(self, value: object = None, error: object = None) -> bool:
        """Take the result of the test library's callback, and block until the callback must run again.

        Return False once this observer is closed.
        """
        with self._changed:
            if reading := self._in_progress:
                self._in_progress = None
                if error is None:
                    reading.set_result(value)
                else:
                    reading.set_exception(RuntimeError(error))
            self._changed.wait_for(lambda: self._due or self._is_closed)
            self._in_progress, self._due = self._due, None
            return not self._is_closed

    def close(self) -> None:
        with self._changed:
            for reading in (self._due, self._in_progress):
                if reading:
                    reading.set_exception(RuntimeError(f"the observer {self.name} is closed"))
            self._due = self._in_progress = None
            self._is_closed = True
            self._changed.notify_all()
