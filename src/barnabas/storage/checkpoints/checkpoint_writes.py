"""Writes offset checkpoints on a worker thread.

Each write costs two syncs, which can take seconds on a busy disk. Some cannot wait and run inline; notably, a
lowered recovery point must be durable before the truncation, and a new log must not inherit the offsets of a
deleted one of the same name. An older write on the worker thread cannot overwrite these
(`system/file_turns.py`).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import closing, suppress
from functools import partial

from barnabas.storage.checkpoints import checkpoint_file
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.notes import synced_note
from barnabas.storage.topic_partition import TopicPartition
from barnabas.system.disk import Disk, write_file_durably
from barnabas.system.file_turns import FileTurns
from barnabas.system.worker import RunBlocking, run_inline

WRITES_MAX = 2
"""One running write and one queued, which takes the newest content. A hung disk accumulates no more."""


class CheckpointWrites:
    """Writes offset checkpoint files, by default on a worker thread. `run_blocking` must keep the order.

    Attributes:
        failures: counts failed background writes, including those that leave the directory online.
    """

    __slots__ = ("_files", "_is_stopping", "_run_blocking", "failures")

    def __init__(self, run_blocking: RunBlocking) -> None:
        self._run_blocking = run_blocking
        self._files: dict[str, _File] = {}  # by path
        self._is_stopping = False
        self.failures = 0

    def stop(self) -> None:
        """Make later checkpoint writes synchronous, for shutdown, when no clients are being served."""
        self._is_stopping = True

    def write_later(
        self,
        directory: LogDirectory,
        name: str,
        offsets: Mapping[TopicPartition, int],
        then: Callable[[], None] | None = None,
    ) -> None:
        """Queue a write of `offsets`, which the caller must not modify. Failure takes the directory offline.

        Args:
            then: called once these or newer offsets are durable, or the directory is offline.
        """
        file = self._file(directory, name)
        number = file.turns.take_number()
        file.content = number, offsets
        if then is not None:
            file.waiting.append((number, then))
        if not self._is_stopping and len(file.writes) >= WRITES_MAX:
            return
        file.writes.add(number)
        written = 0

        def work() -> None:
            nonlocal written
            try:
                written = file.write(directory)
            finally:  # at once, so that `write_later` does not expect this write to take newer content
                file.writes.discard(number)

        def done(error: OSError | None) -> None:
            file.writes.discard(number)
            if error is not None and directory.online:
                self.failed(directory, name, error)
            file.notify_waiters(written if directory.online else None)

        run = run_inline if self._is_stopping else self._run_blocking
        run(work, done)

    def failed(self, directory: LogDirectory, name: str, error: OSError) -> None:
        self.failures += 1
        directory.failed(error, f"writing {name}")

    def write_now(self, directory: LogDirectory, name: str, offsets: Mapping[TopicPartition, int]) -> None:
        """Write `offsets` durably before returning. Raises OSError."""
        file = self._file(directory, name)
        file.content = file.turns.take_number(), offsets
        file.write(directory)

    def _file(self, directory: LogDirectory, name: str) -> _File:
        path = f"{directory.path}/{name}"
        file = self._files.get(path)
        if file is None:
            file = self._files[path] = _File(path)
        return file


class _File:
    """One checkpoint file: its newest content and its pending writes."""

    __slots__ = ("content", "path", "synced", "turns", "waiting", "writes")

    def __init__(self, path: str) -> None:
        self.path = path
        self.turns = FileTurns()
        self.content: tuple[int, Mapping[TopicPartition, int]] = (0, {})
        self.synced: bytes | None = None
        self.writes: set[int] = set()  # unfinished
        self.waiting: list[tuple[int, Callable[[], None]]] = []

    def write(self, directory: LogDirectory) -> int:
        number, offsets = self.content
        if self.path.endswith(checkpoint_file.LOG_START_OFFSET_FILE):
            self._sync_notes(directory, offsets)
        directory.require_in_place()
        content = checkpoint_file.content_of(checkpoint_file.offset_lines(offsets))
        self.turns.write(number, partial(self._replace, directory.disk, content))
        return number

    def _replace(self, disk: Disk, content: bytes) -> None:
        """Write the file durably, unless this run has done so with that content and it is still intact."""
        if content != self.synced or not _has_content(disk, self.path, content):
            self.synced = None
            write_file_durably(disk, self.path, content)
            self.synced = content

    def _sync_notes(self, directory: LogDirectory, starts: Mapping[TopicPartition, int]) -> None:
        """Sync the notes of changed log start offsets: startup refuses a checkpoint that is ahead of one."""
        stored: Mapping[TopicPartition, int] = {}
        with suppress(checkpoint_file.CheckpointError):
            stored = checkpoint_file.read_offsets(directory.disk, self.path)
        for key, start in starts.items():
            if stored.get(key) != start:
                synced_note.confirm_start(directory.disk, f"{directory.path}/{key}", start)

    def notify_waiters(self, written: int | None) -> None:
        """Run the callbacks that wait for sequence numbers up to `written`, or all if it is None."""
        ready = [then for number, then in self.waiting if written is None or number <= written]
        self.waiting = [entry for entry in self.waiting if written is not None and entry[0] > written]
        for then in ready:
            then()


def _has_content(disk: Disk, path: str, content: bytes) -> bool:
    with suppress(FileNotFoundError), closing(disk.open_readonly(path)) as file:
        return file.read_at(0, len(content) + 1) == content
    return False
