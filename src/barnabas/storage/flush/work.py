"""The part of a flush that can run on a worker thread.

`Log.begin_flush` writes pending index entries and collects the files, `run` syncs them without touching the
log, and `Log.finish_flush` advances the recovery point. So the recovery point never exceeds what was synced,
however appends and flushes interleave.

Linux reports a write error to only one of the syncs that cover it. So the flushes of a log take turns, and
once one has failed, so does every later flush in that log directory.
"""

import errno
from collections.abc import Callable, Iterable

from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.offset_metadata import LogOffsetMetadata
from barnabas.system.descriptors import SHORTAGES
from barnabas.system.region import LeasedFile
from barnabas.system.sync_turn import SyncTurn


class FlushWork:
    """The fsyncs of one flush, which any thread can run. The attributes describe the log when it began.

    Args:
        turn: held while it runs; the same for all flushes of a log.

    Attributes:
        directory: the log directory, which a failure takes offline.
        up_to_offset: everything below it is durable once `run` returns.
        log_end: the log end, if the flush covers the whole log.
        cuts_before: the number of truncations.
        names_before: the number of changes to the partition's directory.
        sealed: the base offsets of the sealed segments whose indexes are included.
        missing_directory: one that `run` did not find. Only the log knows whether the broker removed it.
    """

    __slots__ = (
        "_directories",
        "_files",
        "_now_us",
        "_paths",
        "_turn",
        "cuts_before",
        "directory",
        "log_end",
        "missing_directory",
        "names_before",
        "sealed",
        "took_us",
        "up_to_offset",
    )

    def __init__(
        self,
        *,
        directory: LogDirectory,
        turn: SyncTurn,
        now_us: Callable[[], int],
        up_to_offset: int,
        cuts_before: int,
        names_before: int,
    ) -> None:
        self._turn = turn
        self._now_us = now_us
        self._files: list[LeasedFile] = []
        self._paths: list[str] = []
        self._directories: list[str] = []
        self.directory = directory
        self.up_to_offset = up_to_offset
        self.log_end: LogOffsetMetadata | None = None
        self.cuts_before = cuts_before
        self.names_before = names_before
        self.sealed: list[int] = []
        self.took_us = 0
        self.missing_directory: str | None = None

    @property
    def sync_count(self) -> int:
        return len(self._files) + len(self._paths) + len(self._directories)

    def add_file(self, leased: LeasedFile) -> None:
        """Add an open file to sync, and keep it open: opening the next segment could close it."""
        leased.acquire()
        self._files.append(leased)

    def add_file_paths(self, paths: Iterable[str]) -> None:
        """Add files by path. Missing ones are skipped."""
        self._paths.extend(paths)

    def add_directory(self, path: str) -> None:
        """Add a directory, which is synced after the files."""
        self._directories.append(path)

    def run(self) -> None:
        """Run the fsyncs, on any thread. On OSError data may be lost: the caller must fail the directory."""
        directory = self.directory
        with self._turn:
            began_us = self._now_us()
            try:
                self._sync_all()
            except OSError as error:
                if error.errno not in (errno.ENOENT, *SHORTAGES):  # these come from opening a file
                    directory.sync_failure = error
                raise
        if directory.sync_failure is not None:
            raise directory.sync_failure
        self.took_us = self._now_us() - began_us

    def _sync_all(self) -> None:
        disk = self.directory.disk
        for leased in self._files:
            leased.file.sync()
        for path in self._paths:
            try:
                file = disk.open(path)
            except FileNotFoundError:
                continue  # deleted or truncated away meanwhile
            try:
                file.sync()
            finally:
                file.close()
        for directory in self._directories:
            try:
                disk.sync_dir(directory)
            except FileNotFoundError:
                self.missing_directory = directory

    def try_run(self) -> OSError | None:
        """Do the syncs on this thread, and return any OSError instead of raising it."""
        try:
            self.run()
        except OSError as error:
            return error
        return None

    def release(self) -> None:
        """Release the open files, on the event loop after `run`."""
        for leased in self._files:
            leased.release()
        self._files.clear()
