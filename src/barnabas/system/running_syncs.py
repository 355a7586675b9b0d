"""The syncs that this process's threads are in, so that the event loop can notice one that hangs."""

from typing import Final


class RunningSync:
    """A context manager around one sync of a file, a directory or a volume. Any thread may use it."""

    __slots__ = ("path",)

    def __init__(self, path: str) -> None:
        self.path = path

    def __enter__(self) -> None:
        RUNNING_SYNCS.add(self)

    def __exit__(self, *_: object) -> None:
        RUNNING_SYNCS.remove(self)


RUNNING_SYNCS: Final[set[RunningSync]] = set()
"""Other threads change it, so iterate over a copy."""
