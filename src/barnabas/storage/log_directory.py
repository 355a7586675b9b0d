"""One directory of `log.dirs`, and whether it is online.

Every OSError on a log's files goes through `failed`, which takes the directory offline until the broker
restarts, as in Kafka. Its partitions then return KAFKA_STORAGE_ERROR. A shortage of descriptors or memory is
not a disk failure and leaves the directory online. Nor is a segment that somebody has removed.
"""

import errno
from collections.abc import Callable

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.system.descriptors import SHORTAGES
from barnabas.system.disk import Disk
from barnabas.system.running_syncs import RunningSync

FailureListener = Callable[["LogDirectory", OSError], None]


class DiskFullError(ApiError):
    """A KAFKA_STORAGE_ERROR that lasts only until the operator makes room."""

    def __init__(self, path: str) -> None:
        super().__init__(ErrorCode.KAFKA_STORAGE_ERROR, f"the disk of {path} is full")


class LogDirectory:
    """A directory of `log.dirs`, and whether it is online.

    Args:
        on_failure: called once, when the directory goes offline.

    Attributes:
        failed_while: the operation that failed, such as "appending to t-0".
        sync_failure: the error of a failed sync. Its thread sets this at once, before the event loop learns
            of it, so that no other sync of the directory counts as a success meanwhile.
        identity: its device and inode at startup, once it is locked.
        cordoned: it gets no new logs (KIP-1066).
        ignores_case: its volume does not tell names apart by case; known once it is locked.
        log_count: its open logs, maintained by the registry.
        is_full: it stays online, but takes no records from producers and no new logs; see `DiskSpace`.
        is_exhausted: it is so full that it takes none from coordinators either.
        hung_sync: its oldest sync that hung at the last check, with its age in ms; see `hung_syncs.py`.
        on_missing_file: given its path, reports it as damage of one log and returns the error to raise.
            None makes it a failure of the directory.
    """

    __slots__ = (
        "_on_failure", "cordoned", "disk", "failed_while", "failure", "hung_sync", "identity",
        "ignores_case", "is_exhausted", "is_full", "log_count", "on_missing_file", "path", "sync_failure",
    )  # fmt: skip

    def __init__(self, disk: Disk, path: str, on_failure: FailureListener | None = None) -> None:
        self.disk = disk
        self.path = path
        self.failure: OSError | None = None
        self.sync_failure: OSError | None = None
        self.failed_while = ""
        self.cordoned = False
        self.ignores_case = False
        self.is_full = self.is_exhausted = False
        self.log_count = 0
        self.hung_sync: tuple[RunningSync, int] | None = None
        self.on_missing_file: Callable[[str], ApiError | None] = lambda _: None
        self._on_failure = on_failure
        self.identity: tuple[int, int] | None = None

    @property
    def online(self) -> bool:
        """False once an I/O error has taken the directory offline."""
        return self.failure is None

    def remember_place(self) -> None:
        """Record the directory's device and inode. Call once it is locked."""
        self.identity = self.disk.identity(self.path)

    def require_in_place(self) -> None:
        """Raise OSError unless the path still names the same directory as at startup. Thread-safe.

        After a removal or unmount, open files keep working and new ones land in the empty mount point.
        Neither would be found again.
        """
        if self.identity is not None and self.disk.identity(self.path) != self.identity:
            raise OSError(errno.ESTALE, "it is not the directory that was there at startup", self.path)

    def absence(self) -> OSError | None:
        """Return an OSError if the directory was removed, replaced or unmounted; otherwise None."""
        try:
            self.require_in_place()
        except OSError as error:
            return error
        return None

    def check(self) -> None:
        """Raise ApiError KAFKA_STORAGE_ERROR if the directory is offline."""
        if self.failure is not None:
            raise self._error(f"{self.path} is offline after {self.failure}")

    def require_room(self, *, is_internal: bool = False) -> None:
        """Raise DiskFullError if the directory is full, or for a coordinator's records, exhausted."""
        if self.is_exhausted if is_internal else self.is_full:
            raise DiskFullError(self.path)

    def failed(self, error: OSError, doing: str) -> ApiError:
        """Take the directory offline and return the error to raise. Only the first failure is reported.

        A shortage of descriptors or memory leaves the directory online, and so does a removed segment.
        """
        is_removed = error.errno == errno.ENOENT and error.filename and self.online and not self.absence()
        if is_removed and (finding := self.on_missing_file(str(error.filename))):
            return finding
        if self.failure is None and error.errno not in SHORTAGES:
            self.failure, self.failed_while = error, doing
            if self._on_failure is not None:
                self._on_failure(self, error)
        return self._error(f"{doing}: {error}")

    @staticmethod
    def _error(message: str) -> ApiError:
        return ApiError(ErrorCode.KAFKA_STORAGE_ERROR, message)
