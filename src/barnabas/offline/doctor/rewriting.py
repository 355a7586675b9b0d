"""Rewrites a segment: restores bytes, drops corrupt batches or truncates it.

An empty batch, like those that compaction leaves, replaces each removed offset range. Consumers skip it, and
a later check does not report the gap as a new loss.
"""

import os
from collections.abc import Sequence
from dataclasses import dataclass

from barnabas.offline.doctor.findings import Finding, Patch
from barnabas.protocol.checksum import crc32c
from barnabas.protocol.record_batch import (
    ATTRIBUTES_POSITION,
    HEADER,
    HEADER_BYTES,
    LOG_OVERHEAD_BYTES,
    MAGIC,
)
from barnabas.system.disk import Disk, DiskFile

TEMPORARY_SUFFIX = ".doctor"
REBUILD_MARKER = "rebuild" + TEMPORARY_SUFFIX
"""Exists in a partition from a repair's first change until its derived files are rebuilt."""
_PIECE_BYTES = 4 * 1024 * 1024
_DELTA_MAX = 2**31 - 1


@dataclass(frozen=True, slots=True, kw_only=True)
class SegmentRewrite:
    """The changes to a segment file: bytes to restore, corrupt ranges to drop, and where to truncate."""

    path: str
    patches: Sequence[Patch] = ()
    dropped: Sequence[Finding] = ()
    end: int | None = None


def empty_batch(base_offset: int, last_offset: int, leader_epoch: int) -> bytes:
    """Return a batch without records that covers a range of offsets."""
    fields = [
        base_offset,
        HEADER_BYTES - LOG_OVERHEAD_BYTES,
        leader_epoch,
        MAGIC,
        0,
        0,
        last_offset - base_offset,
        -1,
        -1,
        -1,
        -1,
        -1,
        0,
    ]
    fields[4] = crc32c(HEADER.pack(*fields)[ATTRIBUTES_POSITION:], 0)
    return HEADER.pack(*fields)


def rewrite_segment(disk: Disk, rewrite: SegmentRewrite) -> None:
    """Write the repaired segment and atomically replace the old file with it.

    Raises:
        OSError: an I/O error; the segment is never left half written.
    """
    path = rewrite.path
    temporary = path + TEMPORARY_SUFFIX
    source = disk.open_readonly(path)
    target = disk.open(temporary, create=True)
    try:
        target.truncate(0)
        end = source.size() if rewrite.end is None else rewrite.end
        position = written = 0
        for gap in sorted(rewrite.dropped, key=lambda finding: finding.position or 0):
            start = gap.position or 0
            if start > end:
                break
            written += _copy(source, target, position, start, written, rewrite.patches)
            first, last = gap.loss.first_offset, gap.loss.last_offset
            if 0 <= first <= last and last - first <= _DELTA_MAX:
                written += target.write_at(written, [empty_batch(first, last, max(gap.leader_epoch, 0))])
            position = gap.end if gap.end is not None else end
        _copy(source, target, position, end, written, rewrite.patches)
        target.sync()
    finally:
        source.close()
        target.close()
    disk.rename(temporary, path)
    disk.sync_dir(os.path.dirname(path))


def _copy(  # noqa: PLR0917 - two files and three positions
    source: DiskFile, target: DiskFile, start: int, end: int, at: int, patches: Sequence[Patch]
) -> int:
    """Copy bytes [start, end) to position `at` of the target, with their patches; return the length."""
    position = start
    while position < end:
        piece = bytearray(source.read_at(position, min(_PIECE_BYTES, end - position)))
        if not piece:
            break
        target.write_at(at + position - start, [piece])
        position += len(piece)
    for patch in patches:
        if start <= patch.position and patch.position + len(patch.content) <= end:
            target.write_at(at + patch.position - start, [patch.content])
    return position - start
