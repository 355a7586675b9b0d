"""The syncs that this process's threads are in, so that the event loop can notice one that hangs."""

from collections.abc import Callable
from typing import Final, NamedTuple


class RunningSync:
    """A context manager around one sync of a file, a directory or a volume. Any thread may use it."""

    __slots__ = ("path",)

    def __init__(self, path: str) -> None:
        self.path = path

    def __enter__(self) -> None:
        _ON_PYTHON_THREADS.add(self)

    def __exit__(self, *_: object) -> None:
        _ON_PYTHON_THREADS.remove(self)


class NumberedSync(NamedTuple):
    """One sync on a thread of the C extension, of a file in the directory `path`."""

    path: str
    number: int


Sync = RunningSync | NumberedSync

_ON_PYTHON_THREADS: Final[set[RunningSync]] = set()
OTHER_THREADS: Final[set[Callable[[], list[NumberedSync]]]] = set()
"""For each `SyncThreads` with threads, a function that lists its syncs."""


def running_syncs() -> list[Sync]:
    # Other threads change both sets.
    return [*_ON_PYTHON_THREADS.copy(), *(sync for syncs_of in OTHER_THREADS.copy() for sync in syncs_of())]
