"""The marker of an incomplete backup, and a data directory's note of its last good backup."""

from contextlib import closing
from typing import Final

from barnabas.storage.log_directory import LogDirectory
from barnabas.system.disk import Disk

INCOMPLETE: Final = "INCOMPLETE_BACKUP"
"""A directory, so that Apache Kafka refuses to start beside it too."""

LAST_BACKUP_FILE: Final = ".barnabas-last-backup"
"""Beside the metadata log: the moment that the last good backup shows, in decimal seconds since 1970."""


def incomplete_reason(disk: Disk, root: str) -> str | None:
    """Return why nothing may use a directory that a backup has not finished, or None."""
    if disk.exists(f"{root}/{INCOMPLETE}"):
        return f"{root} is a backup that did not finish, so it may lack records; use another one"
    return None


def last_backup_s(directory: LogDirectory) -> int:
    """Return the time in LAST_BACKUP_FILE; 0 if that is missing or unreadable."""
    try:
        with closing(directory.disk.open_readonly(f"{directory.path}/{LAST_BACKUP_FILE}")) as file:
            return max(0, int(file.read_at(0, 20)))
    except (OSError, ValueError):
        return 0
