"""Replaces the contents of a data directory, so that a kill leaves the old ones, the new ones, or neither.

The directory may be a mount point, so everything happens inside it. The copy is written to a `-stray`
folder, which a broker that starts on the old contents ignores. Only while entries are renamed does the marker
of an incomplete backup keep every broker out. The old entries go to another such folder, and are never
deleted.
"""

import os
import shutil
import tempfile
from contextlib import ExitStack, closing, suppress
from typing import Final

from barnabas.base.broker_files import Place, kind_of
from barnabas.metadata.formatting import META_PROPERTIES, PLACEHOLDERS
from barnabas.metadata.metadata_log import DIRECTORY_NAME
from barnabas.operations.backup.source import BackupError
from barnabas.storage.backup_marks import (
    INCOMPLETE,
    REPLACED_TOPIC,
    RESTORING_FILE,
    is_replaced_folder,
)
from barnabas.storage.checkpoints.checkpoint_file import RECOVERY_POINT_FILE
from barnabas.storage.log_manager import LOCK_FILE
from barnabas.storage.partition_directory import stray_name
from barnabas.storage.topic_partition import TopicPartition
from barnabas.system import owners
from barnabas.system.disk import Disk, rewrite, write_file_durably
from barnabas.system.file_calls import create_for_directory_owner
from barnabas.system.reserve import is_reserve_file

_STAGING: Final = stray_name(TopicPartition("__barnabas_restore", 0), "0" * 32)
_MOVED: Final = "moved"
"""RESTORING_FILE has the name of the folder for the old entries, and this word once all are in it."""

_SIGNS_OF_DATA: Final = frozenset((META_PROPERTIES, DIRECTORY_NAME, RECOVERY_POINT_FILE))


class Target:
    """A data directory that is being restored. Its methods raise OSError.

    Call `open`, fill `staging`, then `block`, `move_aside`, `move_in` and `unblock`. Always call `close`.
    """

    def __init__(self, disk: Disk, path: str, unique: str) -> None:
        self._disk = disk
        self.path = path
        self.staging = f"{path}/{_STAGING}"
        self._replaced_name = stray_name(TopicPartition(REPLACED_TOPIC, 0), unique)
        self._opened = ExitStack()
        self._is_new = self._is_staging = self._has_moved_aside = False

    @property
    def replaced(self) -> str | None:
        """The folder with the old contents, if there were any."""
        folder = f"{self.path}/{self._replaced_name}"
        return folder if self._disk.exists(folder) else None

    def open(self) -> None:
        """Create the directory if needed, and lock it. Raises BackupError if it must not be replaced."""
        disk, path = self._disk, self.path
        if not os.path.lexists(path):
            if not disk.is_dir(os.path.dirname(path)):  # creating it could hide a disk that is not mounted
                raise BackupError(f"{os.path.dirname(path)} is not a directory; create or mount it")
            disk.make_dir(path)
            self._is_new = True
        self._require_data_directory()
        create_for_directory_owner(f"{path}/{LOCK_FILE}")
        lock = disk.lock(f"{path}/{LOCK_FILE}")
        if lock is None:
            raise BackupError(f"{path} is in use; stop the broker first")
        self._lock = self._opened.enter_context(closing(lock))
        self._resume_moving_aside()
        if disk.exists(self.staging):
            shutil.rmtree(self.staging)
        disk.make_dir(self.staging)
        self._is_staging = True

    def _require_data_directory(self) -> None:
        if not self._disk.is_dir(self.path):
            raise BackupError(f"{self.path} is not a directory")
        if self._disk.exists(f"{self.path}/{RESTORING_FILE}"):
            return
        entries = self._entries()
        if entries and _SIGNS_OF_DATA.isdisjoint(entries):
            raise BackupError(f"{self.path} is neither empty nor a data directory: it holds {entries[0]!r}")

    def _entries(self) -> list[str]:
        """Return the names that a restore replaces."""
        kinds = {name: kind_of(name, Place.ROOT) for name in self._disk.list_dir(self.path)}
        kept = PLACEHOLDERS | {name for name, kind in kinds.items() if kind and kind.survives_restore}
        return [name for name in kinds if name not in kept]

    def replaced_folders(self) -> list[str]:
        return [f"{self.path}/{name}" for name in self._disk.list_dir(self.path) if is_replaced_folder(name)]

    def _resume_moving_aside(self) -> None:
        """Continue with the folder of a killed restore, so that the old contents stay together."""
        if not self._disk.exists(f"{self.path}/{RESTORING_FILE}"):
            return
        with open(f"{self.path}/{RESTORING_FILE}", "rb") as file:
            name, _, stage = file.read(300).decode(errors="replace").partition(" ")
        if is_replaced_folder(name) and os.path.basename(name) == name:
            self._replaced_name, self._has_moved_aside = name, stage == _MOVED
            if not self._has_moved_aside:
                self.move_aside()

    def block(self) -> None:
        """Keep brokers from starting here."""
        self._disk.make_dirs(f"{self.path}/{INCOMPLETE}")
        self._note_stage()
        self._disk.sync_dir(self.path)

    def _note_stage(self) -> None:
        note = f"{self._replaced_name} {_MOVED if self._has_moved_aside else ''}"
        write_file_durably(self._disk, f"{self.path}/{RESTORING_FILE}", note.encode())

    def move_aside(self) -> None:
        disk, folder = self._disk, f"{self.path}/{self._replaced_name}"
        if self._has_moved_aside:  # so any entries are the copy that a killed restore was moving in
            folder = tempfile.mkdtemp(dir=f"{self.path}/{INCOMPLETE}")
        if entries := self._entries():
            disk.make_dirs(folder)
            write_file_durably(disk, f"{folder}/{LOCK_FILE}", self._lock.read_at(0, self._lock.size()))
            disk.sync_dir(self.path)
            for entry in entries:
                disk.rename(f"{self.path}/{entry}", f"{folder}/{entry}")
            disk.sync_dir(folder)
            disk.sync_dir(self.path)
        self._has_moved_aside = True
        self._note_stage()

    def move_in(self, owner: owners.Owner | None) -> None:
        """Move the entries of `staging` up, and give the directory to `owner`."""
        disk, note = self._disk, b""
        for name in disk.list_dir(self.staging):
            if name == LOCK_FILE:  # the file that is locked must stay
                with open(f"{self.staging}/{name}", "rb") as file:
                    note = file.read()
            elif not disk.exists(f"{self.path}/{name}"):  # else it is a placeholder, such as .gitkeep
                disk.rename(f"{self.staging}/{name}", f"{self.path}/{name}")
        shutil.rmtree(self.staging)
        self._is_new = self._is_staging = False
        rewrite(self._lock, note)
        self._lock.sync()
        if owner is not None:
            kept = [LOCK_FILE, *filter(is_reserve_file, disk.list_dir(self.path))]
            if self.replaced:
                kept += f"{self._replaced_name}/{LOCK_FILE}", self._replaced_name
            for name in kept:
                owners.give(f"{self.path}/{name}", owner)
            owners.give(self.path, owner)
        disk.sync_dir(self.path)
        disk.sync_dir(os.path.dirname(self.path))

    def unblock(self) -> None:
        shutil.rmtree(f"{self.path}/{INCOMPLETE}")
        self._disk.sync_dir(self.path)

    def close(self) -> None:
        """Unlock the directory. After a failure, delete the copy, and the directory if `open` made it."""
        if self._is_staging:
            shutil.rmtree(self.staging, ignore_errors=True)
        self._opened.close()
        with suppress(OSError):
            if self._is_new and self._disk.list_dir(self.path) == [LOCK_FILE]:
                os.unlink(f"{self.path}/{LOCK_FILE}")
                os.rmdir(self.path)
