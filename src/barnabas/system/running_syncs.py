"""The syncs that this process's threads are in, so that the event loop can notice one that hangs."""

from typing import Final


class RunningSync:
    """A context manager around one sync of a file, a directory or a volume. Any thread may use it."""

    __slots__ = ("path",)

    def __init__(self, path: str) -> None:
        self.path = path

    def __enter__(self) -> None:
        _RUNNING.add(self)

    def __exit__(self, *_: object) -> None:
        _RUNNING.remove(self)


_RUNNING: Final[set[RunningSync]] = set()


def running_syncs() -> list[RunningSync]:
    return list(_RUNNING.copy())  # other threads change it
