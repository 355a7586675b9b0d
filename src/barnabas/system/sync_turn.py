"""Lets the syncs of one log's files take turns, because Linux reports a write error to only one of them."""

from __future__ import annotations

from threading import RLock
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from barnabas.system.sync_threads import SyncJob


class SyncTurn:
    """A context manager that only one thread is in at a time. That thread may enter it again.

    Attributes:
        job: the latest syncs on the extension's threads. Whoever starts them holds `lock` until it is set.
    """

    __slots__ = ("job", "lock")

    def __init__(self) -> None:
        self.lock = RLock()
        self.job: SyncJob | None = None

    def __enter__(self) -> OSError | None:
        """Wait for the turn. Return the error of `job`, which the event loop may not have seen yet."""
        self.lock.acquire()
        if (job := self.job) is None:
            return None
        try:
            job.poll(waits=True)
        except BaseException:
            self.lock.release()
            raise
        return job.error

    def __exit__(self, *_: object) -> None:
        self.lock.release()
