"""Unlinks renamed files and directories after `file.delete.delay.ms`.

As in Kafka, the delay lets readers that open a file by name finish. Unlinking a large file blocks while its
blocks are freed, so it runs on a worker thread, and not on one whose syncs producers wait for.
"""

import errno
import heapq
import logging
from collections.abc import Callable

from barnabas.storage.notes.synced_note import SYNCED_FILE, sync_start
from barnabas.system.disk import Disk
from barnabas.system.worker import RunBlocking, run_inline

log = logging.getLogger(__name__)

_SEGMENT = ".log.deleted"
PATHS_AT_ONCE = 32
"""Paths per worker task. Shutdown waits for at most one task."""


class PendingDeletions:
    """Unlinks files and directories on a worker thread once their delay has passed.

    Attributes:
        on_error: called with a path that could not be unlinked, and the error.
    """

    __slots__ = (
        "_busy", "_disk", "_due", "_in_run", "_now_ms", "_run_blocking", "_sequence", "_urgent",
        "on_error",
    )  # fmt: skip

    def __init__(self, disk: Disk, run_blocking: RunBlocking = run_inline) -> None:
        self._disk = disk
        self._run_blocking = run_blocking
        self._due: list[tuple[int, int, str]] = []
        self._sequence = 0
        self._now_ms = 0
        self._busy = False
        self._in_run = False
        self.on_error: Callable[[str, OSError], None] = lambda *_: None
        self._urgent: tuple[str, ...] = ()

    def __len__(self) -> int:
        return len(self._due)

    def add(self, path: str, due_ms: int) -> None:
        """Schedule a file or a directory tree to be unlinked at monotonic time `due_ms`."""
        self._sequence += 1
        heapq.heappush(self._due, (0 if path.startswith(self._urgent) else due_ms, self._sequence, path))

    def skip_delay(self, directory: str) -> None:
        """Make every path in a log directory due at once, from now on."""
        self._urgent += (f"{directory}/",)
        queued, self._due = sorted(self._due), []
        for due_ms, _, path in queued:
            self.add(path, due_ms)

    def next_deadline_ms(self) -> int | None:
        """When to call `run`; None if nothing is queued, or a running deletion will pick up what is due."""
        if not self._due or (self._busy and self._due[0][0] <= self._now_ms):
            return None
        return self._due[0][0]

    def run(self, now_ms: int) -> None:
        """Start unlinking the paths that are due. A failure is logged, and the next startup tries again.

        A missing path is ignored: its directory was renamed, and is queued under the new name.
        """
        self._now_ms = now_ms
        self._in_run = True
        while not self._busy and self._due and self._due[0][0] <= now_ms:
            self._submit()
        self._in_run = False

    def _submit(self) -> None:
        paths: list[str] = []
        while len(paths) < PATHS_AT_ONCE and self._due and self._due[0][0] <= self._now_ms:
            paths.append(heapq.heappop(self._due)[2])
        disk = self._disk
        errors: list[tuple[str, OSError]] = []

        def work() -> None:
            for directory in dict.fromkeys(one.rpartition("/")[0] for one in paths if one.endswith(_SEGMENT)):
                try:
                    # Otherwise a power failure would make the deleted segments look lost.
                    sync_start(disk, directory)
                except OSError as error:
                    errors.append((f"{directory}/{SYNCED_FILE}", error))
            for path in paths:
                try:
                    remove_tree(disk, path)
                except FileNotFoundError:
                    continue
                except OSError as error:
                    errors.append((path, error))

        self._busy = True
        self._run_blocking(work, lambda _: self._on_unlinked(errors))

    def _on_unlinked(self, errors: list[tuple[str, OSError]]) -> None:
        self._busy = False
        for path, error in errors:
            log.warning(
                "%s was not deleted: %s; check its permissions, its disk, and what else writes there",
                path,
                error,
            )
            if error.errno != errno.ENOTEMPTY:  # a file was created there meanwhile
                self.on_error(path, error)
        if not self._in_run:  # otherwise the loop in `run` continues
            self.run(self._now_ms)


def remove_tree(disk: Disk, path: str) -> None:
    if not disk.is_dir(path):
        disk.unlink(path)
        return
    for name in disk.list_dir(path):
        remove_tree(disk, f"{path}/{name}")
    disk.remove_dir(path)
