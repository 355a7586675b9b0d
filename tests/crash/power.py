"""An in-memory machine that loses power after a given number of disk operations."""

import random
from collections.abc import Callable

from barnabas.base.errors import ApiError
from barnabas.storage.loading.directory_loading import LogManagerError
from harness.sim.clock import ManualClock
from harness.sim.disk import MemoryDisk
from tests.support.storage_setup import FIRST_TIMESTAMP

NEVER = 10**9


class PowerLossError(OSError):
    """Raised by the disk when the machine loses power."""


class FailingMachine:
    """A clock and a disk; reads do not count as operations.

    Attributes:
        left: disk operations until the power fails.
    """

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.clock = ManualClock(FIRST_TIMESTAMP)
        self.disk = MemoryDisk(self.clock)
        self.disk.on_operation = self._count
        self.left = NEVER

    def _count(self, what: str, path: str) -> None:
        if what == "read":
            return
        self.left -= 1
        if self.left < 0:
            raise PowerLossError(5, f"power lost before {what}", path)

    def run_until_crash(self, life: Callable[[], None], operations_max: int) -> None:
        """Run `life` until it ends or the power fails, then crash the disk, which may drop unsynced data."""
        self.left = self.random.randrange(operations_max)
        try:
            life()
        except PowerLossError, ApiError, LogManagerError:
            if self.left >= 0:
                raise
        self.disk.crash(self.random, keep_all=self.random.randrange(4) == 0)
        self.left = NEVER
