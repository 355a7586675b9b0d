"""Defers requests that need bytes which are not verified or not in the page cache (F44, F48).

A worker thread loads the bytes, and the read then starts over, because partitions may have been deleted,
truncated or moved meanwhile. ListOffsets repeats only the searches that waited. After COLD_READ_TRIES_MAX
tries, or TIME_SEARCH_TRIES_MAX for a search by time in one partition, a lookup may block on the disk, so that
a request completes even if pages are evicted as fast as they are loaded.
"""

from collections.abc import Callable, Hashable
from dataclasses import dataclass
from functools import partial

from barnabas.base.limits import COLD_READ_TRIES_MAX
from barnabas.system.cold_reads import ColdReads
from barnabas.system.file_load import ColdReadError
from barnabas.system.region import FileSlice
from barnabas.timing.owners import closing_on_error
from barnabas.timing.steps import Steps, wait_for


@dataclass(slots=True)
class _Deferred:
    again: Callable[[], None] | None  # None once cancelled


class DiskWaits:
    """The requests that wait while a worker thread loads a part of a file for them.

    Args:
        cold_reads: None makes lookups block on the disk.
    """

    __slots__ = ("_cold_reads", "_waiting")

    def __init__(self, cold_reads: ColdReads | None) -> None:
        self._cold_reads = cold_reads
        self._waiting: dict[Hashable, _Deferred] = {}  # by connection

    @property
    def tries_max(self) -> int:
        """The most times that a request may wait for a disk read; 0 without worker threads."""
        return 0 if self._cold_reads is None else COLD_READ_TRIES_MAX

    def __len__(self) -> int:
        return len(self._waiting)

    def try_later(self, cold: ColdReadError, again: Callable[[], None], owner: Hashable | None) -> None:
        """Call `again` once the pages are in memory, unless the owner has disconnected by then."""
        assert self._cold_reads is not None, "lookups cannot be deferred without worker threads"
        deferred = _Deferred(again)
        if owner is not None:
            assert owner not in self._waiting, "a connection has one request in flight"
            self._waiting[owner] = deferred
        self._cold_reads.read_all(cold, partial(self._resume, deferred, owner))

    def wait(self, cold: ColdReadError, owner: Hashable | None) -> Steps[None]:
        """Suspend the calling generator until the pages are in memory; see `try_later`."""
        return wait_for(lambda resume: self.try_later(cold, lambda: resume(None), owner))

    def read(self, records: FileSlice) -> Steps[bytes]:
        """Return the bytes of a slice, which the caller releases. Raises OSError."""
        for _ in range(self.tries_max):
            try:
                return records.read(may_block=False)
            except ColdReadError as cold:
                yield from self.wait(cold, None)
        return records.read()

    def cancel_owner(self, owner: Hashable) -> int:
        """Drop a closed connection's deferred request (F31), and return how many there were."""
        deferred = self._waiting.pop(owner, None)
        if deferred is None:
            return 0
        deferred.again = None
        return 1

    def _resume(self, deferred: _Deferred, owner: Hashable | None) -> None:
        again = deferred.again
        if again is None:
            return
        if owner is not None:
            del self._waiting[owner]
        with closing_on_error(owner):
            again()
