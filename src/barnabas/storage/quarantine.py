"""Keeps the bytes that startup or a repair removes from a log, as `.quarantine` files in its directory.

Nothing deletes them but an operator, or the deletion of the partition. They are plain files because Apache
Kafka refuses to start beside an unknown directory, and would truncate the segments in a `-stray` one.
"""

import os
from collections.abc import Iterable
from contextlib import closing, suppress
from itertools import count

from barnabas.base.errors import ApiError
from barnabas.protocol.record_batch import HEADER_BYTES
from barnabas.storage.batch_scan import crc_matches_at, parse_head, read_heads
from barnabas.system.disk import Disk, DiskFile

SUFFIX = ".quarantine"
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


def find_batches(disk: Disk, directory: str, offset: int, *, may_skip: bool) -> bytes:
    """Return the intact batches from `offset` on that a partition's quarantine has, if any. Raises OSError.

    Args:
        may_skip: the log is compacted, so the batch may begin after `offset`. Only one is returned,
            because the leader may have removed later records.
    """
    for path in reversed(quarantined_in(disk, directory)):
        stem, _, rest = os.path.basename(path).partition(".")
        if rest.startswith("log.") and stem.isdigit() and int(stem) <= offset:
            with closing(disk.open_readonly(path)) as file:
                position = _position_of(file, offset, may_skip)
                limit = 1 if may_skip else _PIECE_BYTES
                if position is not None and (end := _end_of_run(file, position, limit)) > position:
                    return file.read_at(position, end - position)
    return b""


def _position_of(file: DiskFile, offset: int, may_skip: bool) -> int | None:
    """Walk the headers to an offset; from the first corrupt one on, search for it."""
    walked_to = 0
    with suppress(ApiError):
        for head in read_heads(file, 0, file.size()):
            if head.base_offset == offset or (may_skip and head.base_offset > offset and head.position):
                return head.position
            if head.last_offset >= offset or not crc_matches_at(file, head.position, head.size):
                break
            walked_to = head.position + head.size
    for start in range(walked_to, file.size(), _PIECE_BYTES):
        piece, at = file.read_at(start, _PIECE_BYTES + HEADER_BYTES), -1
        while 0 <= (at := piece.find(offset.to_bytes(8), at + 1)) <= len(piece) - HEADER_BYTES:
            found = parse_head(piece, at, start + at)
            if found is not None and crc_matches_at(file, found.position, found.size):
                return found.position
    return None


def _end_of_run(file: DiskFile, start: int, limit: int) -> int:
    """Return where the intact batches with consecutive offsets end, or the one that reaches `limit` bytes."""
    end, due = start, None
    with suppress(ApiError):
        for head in read_heads(file, start, file.size()):
            is_next = due in (None, head.base_offset) and end - start < limit
            if not is_next or not crc_matches_at(file, head.position, head.size):
                break
            end, due = end + head.size, head.last_offset + 1
    return end


def quarantined_bytes(disk: Disk, directories: Iterable[str]) -> int:
    """Return the size of the quarantine files that these partition directories still have."""
    total = 0
    for directory in directories:
        with suppress(OSError):  # the operator may be deleting them
            total += sum(map(disk.size, quarantined_in(disk, directory)))
    return total
