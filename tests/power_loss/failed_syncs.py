"""The simulation with a disk that fails single syncs, as a thin volume does that is full for a moment.

After a failure the broker goes on until it stops by itself, and is then restarted without a reboot. So the
next run can read bytes that never reached the disk, and only a later power loss shows whether it relied on
them.
"""

import errno
import random

from barnabas.server.broker import StartError
from barnabas.storage.checkpoints.directory_checkpoints import CLEAN_SHUTDOWN_FILE
from barnabas.testing.traffic import errors_in
from tests.power_loss.history import expect
from tests.power_loss.machine import NEVER, ROOT, PowerLossError
from tests.power_loss.run import PowerLossRun

ERRORS = errno.EIO, errno.EIO, errno.ENOSPC, errno.ENOMEM, errno.EINVAL
DISPENSABLE = (".tmp", ".deleted", ".cleaned", "-delete", ".barnabas-synced", ".barnabas-segments", ".lock")
"""Leftovers, and notes without which the next startup only checks more."""


class FailedSyncRun(PowerLossRun):
    """A run in which most lives of the broker meet one failed sync.

    Attributes:
        failures: the paths of all failed syncs.
    """

    def __init__(self, seed, **options):
        super().__init__(seed, **options)
        self.failures, self._has_failed, self._syncs_left = [], False, NEVER
        self._faults = random.Random(f"failed syncs {seed}")
        self._count = self.machine.disk.on_operation
        self.machine.disk.on_operation = self._operation

    def _operation(self, what, path):
        self._count(what, path)
        self._syncs_left -= what.startswith("sync")
        if self._syncs_left < 0:
            self._syncs_left, self._has_failed = NEVER, True
            self.failures.append(path)
            self.trace(f"{what} {path} fails")
            raise OSError(self._faults.choice(ERRORS), "injected", path)

    def _crash_point(self, *, is_first):
        if self._faults.randrange(3):
            self._syncs_left = self._faults.randrange(self._faults.choice((30, 150))) + 20 * is_first
            return NEVER
        return super()._crash_point(is_first=is_first)

    def _end_life_if_failed(self):
        if self._has_failed:
            raise PowerLossError("the broker exits after a failed sync")

    def _start(self):
        try:
            super()._start()
        except StartError, AssertionError:
            self._end_life_if_failed()
            raise

    def _step(self):
        super()._step()
        if self.broker.loop.must_stop and not self._faults.randrange(4):
            self._stop()

    def _stop(self):
        self.machine.preempt = None
        must_stop, is_clean = self.broker.loop.must_stop, self.broker.stop_cleanly()
        expect(not (must_stop and is_clean), "a broker that stops for its disk has shut down cleanly")
        expect(is_clean or self._has_failed, "the shutdown was not clean")
        self._break_connections()
        if self.machine.disk.exists(f"{ROOT}/{CLEAN_SHUTDOWN_FILE}"):
            lost = [path for path in self._files(ROOT) if self.machine.disk.has_lost_pages(path)]
            expect(not lost, f"the shutdown is clean, but {lost} are not on the disk")
        self._end_life_if_failed()

    def _files(self, folder):
        disk = self.machine.disk
        for path in (f"{folder}/{name}" for name in disk.list_dir(folder)):
            if not path.endswith(DISPENSABLE):
                yield from self._files(path) if disk.is_dir(path) else [path]

    def _keeps_all(self, *, stopped):
        has_failed, self._has_failed, self._syncs_left = self._has_failed, False, NEVER
        return has_failed or super()._keeps_all(stopped=stopped)

    def _resume(self, client, action, answer):
        """A client that gets an error from a failing broker knows as little as one that gets no response."""
        if self._has_failed and answer is not None and any(errors_in(answer, self.broker.image)):
            answer = None
        super()._resume(client, action, answer)

    def is_expected(self, logged):
        return any(words in logged for words in ("injected", "shutting down", "free space to quarantine"))
