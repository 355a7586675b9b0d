"""Serializes writes to one small file from two threads, so that older content never replaces newer.

The event loop numbers each version of the content. When the loop cannot wait for the worker, it writes the
file itself and waits at most for the write in progress. A plain queue was rejected: an urgent write would
wait behind the worker's other tasks.
"""

from __future__ import annotations

from collections.abc import Callable
from threading import Lock


class FileTurns:
    """Serializes the writes to one file, and skips a write whose content is older than the file's."""

    __slots__ = ("_lock", "_number", "_written")

    def __init__(self) -> None:
        self._lock = Lock()
        self._number = 0
        self._written = 0

    def take_number(self) -> int:
        """Return the version number for new content. Call it only on the event loop."""
        self._number += 1
        return self._number

    def write(self, number: int, write: Callable[[], None]) -> None:
        """Call `write` unless a newer version has been written. Safe from any thread.

        Raises:
            OSError: what `write` raises; the content counts as not written.
        """
        with self._lock:
            if number > self._written:
                write()
                self._written = number
