"""Syncs a list of files, or renames them to `.deleted`."""

from collections.abc import Iterable, Sequence

from barnabas.base import broker_files
from barnabas.system.disk import Disk

DELETED_SUFFIX = broker_files.DELETED.suffix


def sync_files(disk: Disk, paths: Iterable[str]) -> None:
    """Sync those of the files that exist."""
    for path in paths:
        if disk.exists(path):
            file = disk.open(path)
            try:
                file.sync()
            finally:
                file.close()


def rename_to_deleted(disk: Disk, paths: Sequence[str]) -> list[str]:
    """Rename files to `.deleted` and return the new paths. Only the first, the log file, must exist."""
    renamed = []
    for path in paths:
        try:
            disk.rename(path, path + DELETED_SUFFIX)
        except FileNotFoundError:
            if path == paths[0]:
                raise
            continue
        renamed.append(path + DELETED_SUFFIX)
    return renamed
