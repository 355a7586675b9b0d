"""Reads of index files that raise ColdReadError instead of waiting for the disk (F44).

If they are not in the page cache, a worker thread loads the ranges named in the error and the lookup starts
over. That is cheap, and keeps no partial state that a truncation or deletion could invalidate.

Opening a file can still wait for its directory entry and inode, because there is no non-blocking open.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

from barnabas.protocol.record_batch import HEADER_BYTES
from barnabas.system.disk import Buffer, Disk
from barnabas.system.file_load import ColdReadError, FileLoad
from barnabas.system.region import LeasedFile

if TYPE_CHECKING:
    from barnabas.storage.segment import LogSegment

RANGES_MAX: Final = 64
"""The most files that one lookup holds open."""


def try_read_header(leased: LeasedFile, position: int, length: int) -> Buffer:
    """Read the batch header that must agree with an index's last entry, or raise ColdReadError."""
    data = leased.try_read_at(position, length)
    if data is None:
        raise ColdReadError(FileLoad(leased, position, length))
    return data


def try_read_index(leased: LeasedFile, position: int, length: int) -> Buffer:
    """Read bytes of an index file if they are in the page cache; otherwise raise ColdReadError.

    The error requests the whole file, because a bisection would miss at every step.
    """
    data = leased.file.try_read_at(position, length)
    if data is None:
        raise ColdReadError(FileLoad(leased, 0, leased.file.size()))
    return data


def require_files(disk: Disk, paths: Iterable[str]) -> None:
    """Raise ColdReadError if any of these files exists and is not entirely in the page cache."""
    cold: ColdReadError | None = None
    for path in paths:
        try:
            leased = LeasedFile(disk.open_readonly(path))
        except FileNotFoundError:
            continue
        try:
            size = leased.file.size()
            if size and not leased.file.is_cached(0, size):
                found = ColdReadError(FileLoad(leased, 0, size))
                cold = found if cold is None else cold.joined(found)
        finally:
            leased.release()
    if cold is not None:
        raise cold


def require_max_timestamps(segments: Iterable[LogSegment]) -> None:
    """Raise ColdReadError if any segment's largest timestamp needs a disk read; one error lists them."""
    cold: ColdReadError | None = None
    for segment in segments:
        if not segment.knows_max_timestamp:
            try:
                segment.require_indexes()
            except ColdReadError as met:
                cold = met if cold is None else cold.joined(met)
                if len(cold.loads) >= RANGES_MAX:
                    break
    if cold is not None:
        raise cold


def require_indexes(disk: Disk, index_path: str, time_index_path: str, leased: LeasedFile, size: int) -> None:
    """Raise ColdReadError unless the index files and the last indexed batch header are cached.

    Args:
        leased, size: the log file, and the position where its batches end.
    """
    require_files(disk, (index_path, time_index_path))
    try:
        file = disk.open_readonly(index_path)
    except FileNotFoundError:
        return
    try:
        index_bytes = file.size()
        entry = file.read_at(index_bytes - 4, 4) if index_bytes >= 4 else b""
    finally:
        file.close()
    position = int.from_bytes(entry, "big")
    if 0 < position <= size - HEADER_BYTES and not leased.is_cached(position, HEADER_BYTES):
        raise ColdReadError(FileLoad(leased, position, HEADER_BYTES))
