"""A partition's list of the fetch sessions that skip it until it changes (`fetch/session_partitions.py`)."""

from __future__ import annotations

from typing import Any, Protocol


class ChangeListener(Protocol):
    """Makes the fetch sessions that skip a partition read it again once it changes."""

    def notify(self, readers: QuietReaders) -> None: ...


class QuietReaders:
    """The fetch sessions that skip a partition until it changes.

    Attributes:
        by_session: each session's entry for the partition.
        has_changed: whether the partition has changed, so that the remaining sessions have yet to be marked.
        before: the list from before the last change, while some of its sessions have yet to be marked.
    """

    __slots__ = ("_changes", "before", "by_session", "has_changed")

    def __init__(self, changes: ChangeListener, before: QuietReaders | None) -> None:
        self._changes = changes
        self.before = before
        self.by_session: dict[Any, Any] = {}
        self.has_changed = False

    def reads_spared(self) -> int:
        spared: int = sum([partition.reads_spared for partition in self.by_session.values()])
        return spared if self.before is None else spared + self.before.reads_spared()

    def changed(self) -> None:
        self.has_changed = True
        self._changes.notify(self)
