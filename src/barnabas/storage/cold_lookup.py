"""Lookups that raise ColdReadError instead of waiting for the disk (F44).

Finding an offset may read a sealed segment's index files and some batch headers. If these are not in the page
cache, a worker thread loads the ranges named in the error and the lookup starts over. That is cheap, and
keeps no partial state that a truncation or deletion could invalidate.

Opening a file can still wait for its directory entry and inode, because there is no non-blocking open.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

from barnabas.protocol.record_batch import HEADER_BYTES
from barnabas.system.cold_reads import ColdReadError
from barnabas.system.disk import Buffer, Disk
from barnabas.system.region import LeasedFile

if TYPE_CHECKING:
    from barnabas.storage.segment import LogSegment

SCAN_BYTES: Final = 64 * 1024
"""Readahead for a header scan: many times `index.interval.bytes`, so it covers the first records too."""

RANGES_MAX: Final = 64
"""The most files that one lookup holds open."""


def try_read_at(
    leased: LeasedFile, end: int, position: int, length: int, *, scan_bytes: int = SCAN_BYTES
) -> Buffer:
    """Read bytes of a file if they are in the page cache; otherwise raise ColdReadError.

    Args:
        end: readahead stops at this position.
        scan_bytes: how much to read ahead on a miss.
    """
    data = leased.file.try_read_at(position, length)
    if data is None:
        leased.note_load(position)
        raise ColdReadError(leased, position, max(length, min(scan_bytes, end - position)))
    return data


def read_at(leased: LeasedFile, position: int, length: int) -> Buffer:
    """Read bytes of a file for a lookup that may wait for the disk, and note if it has to (F48)."""
    data = leased.file.try_read_at(position, length)
    if data is None:
        leased.note_load(position)
        return leased.file.read_at(position, length)
    return data


def try_read_index(leased: LeasedFile, position: int, length: int) -> Buffer:
    """Read bytes of an index file if they are in the page cache; otherwise raise ColdReadError.

    The error requests the whole file, because a bisection would miss at every step.
    """
    data = leased.file.try_read_at(position, length)
    if data is None:
        raise ColdReadError(leased, 0, leased.file.size())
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
                found = ColdReadError(leased, 0, size)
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
                if len(cold.ranges) >= RANGES_MAX:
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
    if 0 < position <= size - HEADER_BYTES and not leased.file.is_cached(position, HEADER_BYTES):
        leased.note_load(position)
        raise ColdReadError(leased, position, HEADER_BYTES)
