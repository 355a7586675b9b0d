"""Stores how far each tiered log was deleted on purpose, until a manifest can be trusted to have it.

The log start offset cannot tell, because a repair or a restore may have written it. Only a running broker
writes this file, from `Log.proven_start`. It is written even without an entry, so a missing file proves
nothing. Without it, purged objects stay in the store until they expire, and no repair serves them unasked.
"""

import logging
import os
from collections.abc import Callable, Container, Iterable

from barnabas.base import broker_files
from barnabas.base.uuids import uuid_from_text, uuid_text
from barnabas.storage.checkpoints.checkpoint_file import CheckpointError, read_lines, write_lines
from barnabas.storage.log import Log
from barnabas.system.disk import Disk, write_file_durably
from barnabas.system.worker import RunBlocking

_log = logging.getLogger(__name__)

FILE_NAME = broker_files.TIERED_PURGES.name
CORRUPT_NAME = broker_files.CORRUPT_TIERED_PURGES.name
"""Stands for a corrupt or missing file that a broker has replaced. The new one may lack purges."""


def read_purges(disk: Disk, directory: str) -> dict[tuple[bytes, int], int] | None:
    """Return the offsets by topic id and partition; None for a corrupt or missing file. Raises OSError."""
    path = f"{directory}/{FILE_NAME}"
    try:
        lines = read_lines(disk, path)
        if lines is None or not disk.size(path):
            return None  # even a file without entries has a header
        rows = [line.split() for line in lines]
        return {(uuid_from_text(topic_id), int(number)): int(offset) for topic_id, number, offset in rows}
    except CheckpointError, ValueError:
        return None


class Purges:
    """Keeps `Log.proven_start` across restarts.

    Args:
        run_blocking: must run its work in order, on a thread that never waits for the store.
        may_have_purged: a tiered log starts above offset 0, or is not open.
    """

    def __init__(
        self, disk: Disk, directory: str, run_blocking: RunBlocking, *, may_have_purged: bool
    ) -> None:
        self._disk = disk
        self._path = f"{directory}/{FILE_NAME}"
        self._run_blocking = run_blocking
        stored = read_purges(disk, directory)
        is_missing = not disk.exists(self._path)
        is_lost = may_have_purged if is_missing else stored is None
        if is_lost:
            _log.warning(
                "%s is %s, so the objects of a recent purge may stay in the store",
                self._path, "missing" if is_missing else "corrupt",
            )  # fmt: skip
        self._corrupt_path = f"{directory}/{CORRUPT_NAME}" if is_lost else None
        self._offsets = stored or {}
        self._unapplied = self._offsets.copy()
        self._written = None if is_missing else self._offsets.copy()
        self._is_changed, self._is_failing = is_missing, False

    def exchange(self, topic_id: bytes, log: Log) -> None:
        """Give a log what an earlier run has stored, and note for `write` what it has deleted since."""
        key = topic_id, log.partition
        # Apache Kafka does not checkpoint a log start offset that its first segment implies. No local record
        # is deleted here, because a repair or a restore may have put it there.
        purged = min(self._unapplied.pop(key, 0), log.local_log_start_offset)
        if purged > log.log_start_offset and log.directory.online:
            log.advance_log_start(purged)
        stored = self._offsets.get(key, 0)
        log.proven_start = max(log.proven_start, min(stored, log.log_start_offset))
        if (proven := min(log.proven_start, log.log_start_offset)) != stored:
            self._offsets[key], self._is_changed = proven, True

    def write_changes(self) -> None:
        if self._is_changed:
            self.write((), lambda: None)

    def write(self, logs: Iterable[tuple[bytes, Log]], then: Callable[[], None]) -> None:
        """Store the offsets, with those of these logs. Call back after a failure too, which deletes less."""
        for topic_id, log in logs:
            self.exchange(topic_id, log)
        self._is_changed = False

        def written(error: OSError | None) -> None:
            if error is not None and not self._is_failing:
                _log.error(
                    "the objects of a purge may stay in the store after a restart: %s; check %s",
                    error,
                    self._path,
                )
            self._is_failing = error is not None
            self._is_changed |= self._is_failing
            then()

        self._run_blocking(self._write_newest, written)

    def _write_newest(self) -> None:
        """Runs on the worker thread. Calls that were queued during one write share the next."""
        offsets = self._offsets.copy()
        if offsets != self._written:
            if self._corrupt_path is not None:
                if self._disk.exists(self._path):
                    self._disk.rename(self._path, self._corrupt_path)
                    self._disk.sync_dir(os.path.dirname(self._path))
                else:
                    write_file_durably(self._disk, self._corrupt_path, b"")
                self._corrupt_path = None
            lines = (
                f"{uuid_text(topic_id)} {number} {offset}" for (topic_id, number), offset in offsets.items()
            )
            write_lines(self._disk, self._path, sorted(lines))
            self._written = offsets

    def keep_only(self, topic_ids: Container[bytes]) -> None:
        self._offsets = {key: offset for key, offset in self._offsets.items() if key[0] in topic_ids}
