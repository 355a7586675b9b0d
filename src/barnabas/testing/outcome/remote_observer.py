"""An observer whose function is in a library of another language.

The test server sends no requests, so the library waits in `next` until a reading is due, and passes the
result to its following call of `next`.
"""

from __future__ import annotations

import threading
from concurrent.futures import Future
from typing import Final

_READING_S_MAX: Final = 15
"""How long a thread waits for the library's result.

It is above the limit of `observe`, which is the one that reports the timeout.
"""


class RemoteObserver:
    """Passes readings from a library's `next` to `read`. Any thread may use it."""

    def __init__(self, name: str) -> None:
        self.name = name
        self._changed = threading.Condition()
        self._due: Future[object] | None = None
        self._in_progress: Future[object] | None = None
        self._is_closed = False

    def read(self) -> object:
        """Return the result of a call of the library's function that begins after this call."""
        with self._changed:
            if self._is_closed:
                raise RuntimeError(f"the observer {self.name} is closed")
            reading = self._due = self._due or Future()
            self._changed.notify_all()
        return reading.result(_READING_S_MAX)

    def next(self, value: object = None, error: object = None) -> bool:
        """Complete the reading in progress, and wait until another is due. Return False once closed."""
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
