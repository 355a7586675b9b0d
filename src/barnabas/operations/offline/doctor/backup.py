"""Backs up the files that a repair changes, next to the data directory so that no broker loads them.

A segment is hard-linked at the moment that it leaves the log, because nothing writes to it from then on.
A file that stays in the log and will change is copied. A segment that the repair leaves alone is not kept.
"""

import os
from collections.abc import Callable

from barnabas.system import file_calls
from barnabas.system.modes import FOLDER_MODE, copy_closed

LINKED_ENDINGS = (".log",)
"""The files that `Backup.keep_leaving` is for."""


class Backup:
    """Backs up files of the data directory `root` into `target`. `used` says whether that was created."""

    def __init__(self, root: str, target: str) -> None:
        self.root = root
        self.target = target
        self.used = False
        self._kept: set[str] = set()

    def create(self) -> None:
        """Create the backup directory. Raises OSError."""
        os.makedirs(self.target, FOLDER_MODE, exist_ok=True)
        self.used = True

    def keep(self, path: str) -> None:
        """Copy a file, unless it is already backed up or does not exist.

        Raises:
            OSError: the backup failed, so the caller must not change anything.
        """
        path = file_calls.literal(path)
        if path in self._kept or not os.path.exists(path):
            return
        self._copy(path, self._backup_path(path))
        self._kept.add(path)

    def keep_leaving(self, path: str) -> None:
        """Durably back up a file that the caller takes out of the log next. Raises as `keep`."""
        path = file_calls.literal(path)
        if path in self._kept or not os.path.getsize(path):
            return
        copy = self._backup_path(path)
        try:
            os.link(path, copy)
        except OSError:
            self._copy(path, copy)
        self._kept.add(path)
        file_calls.sync_directory(os.path.dirname(copy))

    def move(self, path: str) -> None:
        """Move a file or directory into the backup.

        Raises:
            OSError: it cannot be moved, for example across file systems.
        """
        path = file_calls.literal(path)
        if path in self._kept:
            os.unlink(path)
        else:
            os.rename(path, self._backup_path(path))
        file_calls.sync_directory(os.path.dirname(path))

    def sync(self) -> None:
        for folder, _, _ in os.walk(file_calls.literal(self.target)):
            file_calls.sync_directory(folder)

    def _backup_path(self, path: str) -> str:
        copy = os.path.join(
            file_calls.literal(self.target), os.path.relpath(path, file_calls.literal(self.root))
        )
        self.create()
        os.makedirs(os.path.dirname(copy), FOLDER_MODE, exist_ok=True)
        return copy

    @staticmethod
    def _copy(path: str, copy: str) -> None:
        copy_closed(path, copy)
        file_calls.sync_file(copy)


def free_name(wanted: str, is_taken: Callable[[str], bool] = os.path.exists) -> str:
    """Return `wanted`, with a numeric suffix if that name is taken."""
    number = 1
    name = wanted
    while is_taken(name):
        number += 1
        name = f"{wanted}-{number}"
    return name
