"""Keeps the bytes that startup or a repair removes from a log, as `.quarantine` files in its directory.

`repair/quarantined.py` finds those whose records the log holds again. They are plain files because Apache
Kafka refuses to start beside an unknown directory, and would truncate the segments in a `-stray` one.
"""

import os
from collections.abc import Iterable
from contextlib import closing, suppress
from itertools import count

from barnabas.base import broker_files
from barnabas.system.disk import Disk, DiskFile

SUFFIX = broker_files.QUARANTINED.suffix
_PIECE_BYTES = 1024 * 1024


def quarantine(disk: Disk, path: str, start: int | None = None, end: int | None = None) -> str | None:
    """Keep a file's bytes. Return their new path, or None if there was nothing but zeros to keep.

    Args:
        start, end: copy this range durably; the caller then removes it. Without `start`, the file is renamed.

    Raises:
        OSError: nothing was kept, so nothing may be removed.
    """
    target = next(name for n in count(1) if not disk.exists(name := f"{path}.{n}{SUFFIX}"))
    if start is None and not disk.size(path):
        disk.unlink(path)
        return None
    if start is None:
        disk.rename(path, target)
        return target
    try:
        with closing(disk.open_readonly(path)) as source:
            if not _copy(disk, source, range(start, source.size() if end is None else end), target):
                return None
    except OSError:
        with suppress(OSError):
            disk.unlink(target)
        raise
    disk.sync_dir(os.path.dirname(path))
    return target


def _copy(disk: Disk, source: DiskFile, positions: range, target: str) -> bool:
    """Copy a range to a new sparse file and sync it, unless it is all zeros, as preallocated space is."""
    copy = None
    try:
        for position in positions[::_PIECE_BYTES]:
            piece = source.read_at(position, min(_PIECE_BYTES, positions.stop - position))
            if piece != bytes(len(piece)):
                copy = copy or disk.open(target, create=True)
                copy.write_at(position - positions.start, [piece])
        if copy is not None:
            copy.truncate(len(positions))
            copy.sync()
    finally:
        if copy is not None:
            copy.close()
    return copy is not None


def quarantined_in(disk: Disk, directory: str) -> list[str]:
    """Return the paths of a partition directory's quarantine files. Raises OSError."""
    return [f"{directory}/{name}" for name in disk.list_dir(directory) if name.endswith(SUFFIX)]


def quarantined_bytes(disk: Disk, directories: Iterable[str]) -> int:
    """Return the size of the quarantine files that these partition directories still have."""
    total = 0
    for directory in directories:
        with suppress(OSError):  # the operator may be deleting them
            total += sum(map(disk.size, quarantined_in(disk, directory)))
    return total
