"""One-shot listeners, called when a log's offsets, bounds or leader change.

A fetch session listens on each partition, so that a fetch visits only those that changed (KIP-227). A
listener is removed when it is called, so many appends between two fetches cost one call.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Protocol


class Watcher(Protocol):
    """A listener that is called once, on the next change of a log."""

    def changed(self) -> None:
        """Called while the log is still being changed, so it must not read the log yet."""


class ChangeWatch:
    """One-shot listeners for the next change of a log or of its partition's state.

    Attributes:
        grant: the fast path's cached decisions, valid until the next change (`replica/grants.py`).
    """

    __slots__ = ("_watchers", "grant")

    def __init__(self) -> None:
        self.grant: object = None
        self._watchers: dict[Watcher, None] | None = None  # most logs are never watched

    def __iter__(self) -> Iterator[Watcher]:
        return iter(self._watchers or ())

    def add(self, watcher: Watcher) -> None:
        if self._watchers is None:
            self._watchers = {}
        self._watchers[watcher] = None

    def discard(self, watcher: Watcher) -> None:
        if self._watchers is not None:
            self._watchers.pop(watcher, None)

    def notify(self) -> None:
        """On a log change, drop the fast path's cache, then remove and call the fetch sessions' watchers."""
        self.grant = None
        self.advanced()

    def advanced(self) -> None:
        """Remove and call each watcher, but keep the fast path's cached decisions.

        Use only if nothing but the log end offset or the high watermark changed.
        """
        watchers = self._watchers
        if watchers:
            self._watchers = None
            for watcher in watchers:
                watcher.changed()
