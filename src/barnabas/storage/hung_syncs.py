"""Notices a sync of a log directory that hangs, for the log, the health check and `explain`.

It only reports. A sync cannot be cancelled, and usually ends when its storage returns. Taking the directory
offline would need a restart, and failing readiness would also stop the reads that still work.

Each sync is timed alone, so a slow disk that keeps completing them raises no alarm. Its age is counted in
checks, so a pause of the whole process does not count.
"""

import logging
import os
from collections.abc import Sequence
from typing import Final

from barnabas.storage.log_directory import LogDirectory
from barnabas.system.running_syncs import RunningSync, running_syncs

_log = logging.getLogger(__name__)

SYNC_CHECK_MS: Final = 5_000
HUNG_MS_MIN: Final = 20_000
"""With the check's delay, the warning comes before a client's default request timeout of 30 seconds."""


class HungSyncs:
    """Maintains `LogDirectory.hung_sync`. Call `check` every SYNC_CHECK_MS, on the event loop."""

    __slots__ = ("_ages_ms", "_directories")

    def __init__(self, directories: Sequence[LogDirectory]) -> None:
        self._directories = directories
        self._ages_ms: dict[RunningSync, int] = {}

    def check(self) -> None:
        before = self._ages_ms
        self._ages_ms = {
            sync: before[sync] + SYNC_CHECK_MS if sync in before else 0 for sync in running_syncs()
        }
        for directory in self._directories:
            was_hung = directory.hung_sync is not None
            directory.hung_sync = self._oldest_hung(directory)
            if not was_hung and (notice := hang_notice(directory)):
                _log.warning("%s; writes to that directory wait for it, so check its disk", notice)
            elif was_hung and directory.hung_sync is None:
                _log.info("the sync that hung in log directory %s has ended", directory.path)

    def _oldest_hung(self, directory: LogDirectory) -> tuple[RunningSync, int] | None:
        hung = [
            (sync, age_ms)
            for sync, age_ms in self._ages_ms.items()
            if age_ms >= HUNG_MS_MIN and _is_within(sync.path, directory.path)
        ]
        return max(hung, key=lambda entry: entry[1], default=None)


def hang_notice(directory: LogDirectory) -> str | None:
    """Return a clause that names the directory if one of its syncs hangs now, and otherwise None."""
    if directory.hung_sync is None:
        return None
    sync, age_ms = directory.hung_sync
    if sync not in running_syncs():
        return None
    return f"a sync in log directory {directory.path} has not returned for at least {age_ms // 1000} seconds"


def _is_within(path: str, directory: str) -> bool:
    return os.path.join(os.path.normpath(path), "").startswith(os.path.join(os.path.normpath(directory), ""))
