"""Rewrites a segment: restores bytes, drops corrupt batches or truncates it.

An empty batch, like those that compaction leaves, replaces each removed offset range. Consumers skip it, and
a later check does not report the gap as a new loss.
"""

import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, field

from barnabas.base import broker_files
from barnabas.operations.offline.doctor.findings import Finding
from barnabas.protocol.lost_offsets import empty_batch
from barnabas.protocol.record_batch import parse_header
from barnabas.storage.batch_repair import Patch
from barnabas.storage.quarantine import quarantine
from barnabas.system.disk import Disk, DiskFile

TEMPORARY_SUFFIX = broker_files.REWRITTEN.suffix
REBUILD_MARKER = broker_files.REBUILD_MARKER.name
"""Marks an interrupted repair of release 0.4.0. Today's is `damage_marks.SUSPECT_FILE`."""
_PIECE_BYTES = 4 * 1024 * 1024
_DELTA_MAX = 2**31 - 1


@dataclass(frozen=True, slots=True, kw_only=True)
class SegmentRewrite:
    """The changes to a segment file: bytes to restore, corrupt ranges to drop, and where to truncate.

    Attributes:
        start, new_path: keep only the bytes from this position on, under another name.
        batches: by first offset, (file, start, end) of the batches of another copy that replace a range.
    """

    path: str
    patches: Sequence[Patch] = ()
    dropped: Sequence[Finding] = ()
    end: int | None = None
    start: int = 0
    new_path: str | None = None
    batches: Mapping[int, Sequence[tuple[str, int, int]]] = field(default_factory=dict)


def rewrite_segment(
    disk: Disk, rewrite: SegmentRewrite, before_replacing: Callable[[str], None] | None = None
) -> None:
    """Write the repaired segment and atomically replace the old file with it. Quarantine what it lacks.

    Args:
        before_replacing: called with the old file's path, once only the rename is left to do.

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
        position, written = rewrite.start, 0
        for gap in sorted(rewrite.dropped, key=lambda finding: finding.position or 0):
            start = gap.position or 0
            if start > end:
                break
            written += _copy(source, target, position, start, written, rewrite.patches)
            first, last = gap.loss.first_offset, gap.loss.last_offset
            for other_path, begin, stop in rewrite.batches.get(first, ()):
                with closing(disk.open_readonly(other_path)) as other:
                    written += _copy(other, target, begin, stop, written, ())
            if first not in rewrite.batches and 0 <= first <= last and last - first <= _DELTA_MAX:
                written += target.write_at(written, list(_filling(gap)))
            position = gap.end if gap.end is not None else end
            quarantine(disk, path, start, position)
        _copy(source, target, position, end, written, rewrite.patches)
        target.sync()
        quarantine(disk, path, end)
    finally:
        source.close()
        target.close()
    if before_replacing is not None:
        before_replacing(path)
    disk.rename(temporary, rewrite.new_path or path)
    disk.sync_dir(os.path.dirname(path))


def _filling(gap: Finding) -> Iterator[bytes]:
    """Yield the markers that a dropped range keeps, and empty batches for its other offsets."""
    due, end = gap.loss.first_offset, gap.loss.last_offset + 1
    for offset, marker in (*((parse_header(one).base_offset, one) for one in gap.markers), (end, b"")):
        if due < offset:
            yield empty_batch(due, offset - 1, max(gap.leader_epoch, 0))
        yield marker
        due = offset + 1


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
