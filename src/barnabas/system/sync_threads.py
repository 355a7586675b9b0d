"""Syncs files on threads of the C extension, which never take the GIL. Linux only.

A Python thread needs the GIL before and after each sync. That costs more than the sync of a fast disk, and a
busy event loop can keep it waiting for tens of milliseconds. These threads report through a descriptor that
the loop polls. They only run the rounds that `SyncQueue` has planned. `FlushWork.run` is the reference, and
does everything that they decline.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import TYPE_CHECKING

from barnabas.native import extension
from barnabas.system import features
from barnabas.system.descriptors import Descriptor, limit, retrying
from barnabas.system.file_calls import sync_failure
from barnabas.system.poller import EPOLLIN, Wakeup
from barnabas.system.running_syncs import OTHER_THREADS, NumberedSync

if TYPE_CHECKING:
    from barnabas.native._speedups import Extension

IS_AVAILABLE = extension is not None and features.IS_LINUX and features.HAS_EVENTFD and features.HAS_FDATASYNC

SYNC_ADDRESS = 0
"""The address of a C function that replaces fdatasync, so that a test can delay a sync or make it fail."""


class SyncJob:
    """The syncs of some files of one directory.

    Attributes:
        error: of the first sync that failed. Others may still be running.
        threads: those that have not finished with it, as of the last `poll`.
        is_watched: see `SyncThreads.watch_job`.
        times_us: how long each sync took; None until all have ended.
        is_in_place: after the syncs, the directory's path still had its identity.
    """

    __slots__ = (
        "_descriptors",
        "_handle",
        "_native",
        "_pool",
        "error",
        "is_in_place",
        "is_watched",
        "threads",
        "times_us",
    )

    def __init__(
        self, native: Extension, pool: object, handle: object, descriptors: list[Descriptor]
    ) -> None:
        self._native = native
        self._pool = pool
        self._handle = handle
        self._descriptors = descriptors  # the descriptor budget may suspend their files meanwhile
        self.error: OSError | None = None
        self.times_us: list[int] | None = None
        self.is_in_place = self.is_watched = False
        self.threads = 0

    def poll(self, *, waits: bool = False) -> None:
        """Update the attributes. With `waits`, wait until all syncs have ended. Any thread may call it."""
        number, self.threads, times_us, is_in_place = self._native.poll_syncs(
            self._pool, self._handle, waits, self.is_watched
        )
        if number and self.error is None:
            self.error = sync_failure(OSError(number, os.strerror(number)))
        if times_us is not None:
            self.is_in_place, self.times_us, self._descriptors = is_in_place, times_us, []


class SyncThreads:
    """Up to `threads_max` threads for each directory, started when they are needed. Event loop only.

    Args:
        watch: see `Reactor.watch_socket`.
    """

    __slots__ = ("_held", "_pools", "_running", "_threads_max", "_wakeup", "_watch")

    def __init__(self, watch: Callable[[int, int, Callable[[], None]], None], threads_max: int) -> None:
        self._watch = watch
        self._threads_max = threads_max
        self._held = 0  # descriptors of the jobs that have not been reported
        self._wakeup: Wakeup | None = None
        self._pools: dict[str, object] = {}
        self._running: dict[SyncJob, Callable[[SyncJob], None]] = {}

    def start(
        self,
        path: str,
        identity: tuple[int, int],
        descriptors: list[Descriptor],
        threads: int,
        report: Callable[[SyncJob], None],
    ) -> SyncJob | None:
        """Start the writes of all the files, and then sync them in parallel; None if no thread can do it.

        Args:
            identity: see `Disk.identity`.
            threads: how many may work on them.
            report: called on the event loop when all syncs have ended, and earlier too if one fails.
        """
        if extension is None or not IS_AVAILABLE:
            return None
        # A job's descriptors cannot be closed to make room for connections. A Python thread holds only one.
        held = self._held + len(descriptors)
        if held > self._threads_max and held > limit() // 16:
            return None
        if (pool := self._pools.get(path)) is None:
            if self._wakeup is None:
                wakeup = retrying(Wakeup)
                try:
                    self._watch(wakeup.fd, EPOLLIN, self._collect)
                except OSError:
                    wakeup.close()
                    return None
                self._wakeup = wakeup
                OTHER_THREADS.add(self._running_syncs)
            pool = extension.open_sync_pool(os.fsencode(path), identity, self._threads_max, self._wakeup.fd)
            self._pools[path] = pool
        handle = extension.start_syncs(pool, [one.fd for one in descriptors], threads, SYNC_ADDRESS)
        if handle is None:
            return None
        job = SyncJob(extension, pool, handle, descriptors)
        self._running[job], self._held = report, held
        return job

    def watch_job(self, job: SyncJob, threads: int) -> None:
        """Report a job also when some of its `threads` have finished with it, because others need them."""
        assert self._wakeup is not None
        job.is_watched = True
        job.poll()
        if job.threads < threads:
            self._wakeup.set()

    def _collect(self) -> None:
        assert self._wakeup is not None
        self._wakeup.clear()
        try:
            for job in list(self._running):
                job.poll()
                if job.times_us is not None:
                    self._held -= len(job.times_us)
                    self._running.pop(job)(job)
                elif job.error is not None or job.is_watched:
                    self._running[job](job)
        except Exception:
            self._wakeup.set()  # for the jobs that were not looked at
            raise

    def _running_syncs(self) -> list[NumberedSync]:
        assert extension is not None
        pools = list(self._pools.items())
        return [
            NumberedSync(path, number) for path, pool in pools for number in extension.running_syncs(pool)
        ]

    def close(self) -> None:
        """After the loop has ended, wait for all syncs and stop the threads. No job is reported any more."""
        if extension is None or self._wakeup is None:
            return
        for pool in self._pools.values():
            extension.close_sync_pool(pool)
        OTHER_THREADS.discard(self._running_syncs)
        for job in self._running:
            job.poll()
        self._running.clear()
        self._wakeup.close()
        self._wakeup = None
