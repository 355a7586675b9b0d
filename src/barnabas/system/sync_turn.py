"""Lets the syncs of one log's files take turns, because Linux reports a write error to only one of them."""

from threading import RLock


class SyncTurn:
    """A context manager that only one thread is in at a time. That thread may enter it again."""

    __slots__ = ("_lock",)

    def __init__(self) -> None:
        self._lock = RLock()

    def __enter__(self) -> None:
        self._lock.acquire()

    def __exit__(self, *_: object) -> None:
        self._lock.release()
