"""Finds the records that only a partition's quarantine has, and puts a quarantined log back.

Releases 0.5.0 and 0.6.0 copied a damaged replica again as a whole, and kept its segments there meanwhile.
"""

import logging
from collections.abc import Iterator, Sequence
from contextlib import closing
from typing import NamedTuple

from barnabas.protocol.record_batch import BatchHeader
from barnabas.storage.deletions import remove_tree
from barnabas.storage.notes import damage_marks, note_files, segment_notes
from barnabas.storage.partition_metadata import FILE_NAME as PARTITION_METADATA_FILE
from barnabas.storage.quarantine import SUFFIX, quarantine
from barnabas.storage.repair.replacement import base_offset_of, quarantined_segments, segments_in
from barnabas.storage.repair.survey import Survey
from barnabas.storage.segment import LOG_SUFFIX, file_stem
from barnabas.storage.verifier import Verifier
from barnabas.system.disk import Disk

log = logging.getLogger(__name__)


def _batches(disk: Disk, paths: Sequence[str], *, is_restored: bool) -> Iterator[tuple[int, BatchHeader]]:
    """Yield the position and header of each sound batch, and with `is_restored` of each restored one."""
    for path in paths:
        with closing(disk.open_readonly(path)) as file:
            verifier = Verifier(file.read_at, file.size(), next_offset=base_offset_of(path))
            survey = Survey(verifier, end_offset=None, has_gaps=True)
            for position, header, _ in survey:
                if is_restored or not survey.damage or survey.damage[-1].position != position:
                    yield position, header


def batches_only_in(disk: Disk, path: str, segments: Sequence[str]) -> Iterator[BatchHeader]:
    """Yield the intact batches of a quarantine file that these segments lack. Raises OSError."""
    first = max(
        (n for n, one in enumerate(segments) if base_offset_of(one) <= base_offset_of(path)), default=0
    )
    own = (header for _, header in _batches(disk, segments[first:], is_restored=False))
    other = next(own, None)
    for _, header in _batches(disk, [path], is_restored=True):
        while other is not None and other.base_offset < header.base_offset:
            other = next(own, None)
        if other != header:
            yield header


class _Extent(NamedTuple):
    """The intact batches of a file. A later history sorts higher."""

    last_epoch: int
    end: int
    size: int
    start: int
    path: str


def _extent(disk: Disk, path: str) -> _Extent | None:
    start, last = None, None
    for position, last in _batches(disk, [path], is_restored=True):
        if start is None:
            start = base_offset_of(path) if position else last.base_offset
    if start is None or last is None:
        return None
    return _Extent(last.partition_leader_epoch, last.next_offset, disk.size(path), start, path)


def old_log(disk: Disk, directory: str, *, is_compacted: bool) -> dict[int, tuple[str, int]]:
    """Return the quarantined log, if it reaches further than the present one. Raises OSError.

    Returns:
        By base offset, the path and end offset of each segment.
    """
    segments = segments_in(disk, directory)
    start = base_offset_of(segments[0]) if segments else 0
    found = (_extent(disk, path) for path in quarantined_segments(disk, directory))
    extents = [one for one in found if one and one.end > start]
    present = next(filter(None, (_extent(disk, one) for one in reversed(segments))), None)
    chain = [max(extents)] if extents else []
    if not chain or (present and (chain[0].end <= present.end or chain[0].last_epoch < present.last_epoch)):
        return {}
    while earlier := [
        one for one in extents if one.end <= chain[0].start and one.last_epoch <= chain[0].last_epoch
    ]:
        chain.insert(0, max(earlier, key=lambda one: (one.end, one.last_epoch, one.size)))
    # A file that begins after the offset in its name is compacted, or else the end of a segment.
    old, due = {}, chain[0].start if present and chain[0].start >= present.end else 0
    for one in chain:
        is_whole = is_compacted and base_offset_of(one.path) >= due
        old[base_offset_of(one.path) if is_whole else one.start], due = (one.path, one.end), one.end
    return old


def put_back(disk: Disk, directory: str, old: dict[int, tuple[str, int]]) -> int:
    """Swap `old_log` with the same offsets of a stopped log; return its end offset. Raises OSError.

    Only names change, so it needs no room. After an interruption it is simply repeated.
    """
    start, notes = min(old), []
    damage_marks.mark(disk, directory, damage_marks.SUSPECT_FILE, [damage_marks.RESTORED])
    for path in reversed(segments_in(disk, directory)):
        if base_offset_of(path) >= start:
            quarantine(disk, path)
        else:
            _cut_at(disk, path, start)
            kept = _extent(disk, path)
            notes.append(
                segment_notes.SegmentNote(base_offset_of(path), disk.size(path), kept.end if kept else -1, 0)
            )
            break
    stems = tuple(path.rpartition("/")[2].removesuffix(LOG_SUFFIX) for path in segments_in(disk, directory))
    for name in disk.list_dir(directory):
        if not name.startswith((note_files.PREFIX, PARTITION_METADATA_FILE, *stems)) and not name.endswith(
            SUFFIX
        ):
            remove_tree(disk, f"{directory}/{name}")
    for base_offset, (path, end) in old.items():
        notes.append(
            segment_notes.SegmentNote(base_offset, disk.size(path), end, 0)
        )  # a gap after it is a loss
    segment_notes.write_segments(disk, directory, notes)
    disk.sync_dir(directory)
    for base_offset, (path, _) in sorted(old.items()):
        disk.rename(path, file_stem(directory, base_offset) + LOG_SUFFIX)
    disk.sync_dir(directory)
    end = old[max(old)][1]
    log.warning("%s: offsets %d to %d are put back from the quarantine", directory, start, end - 1)
    return end


def _cut_at(disk: Disk, path: str, offset: int) -> None:
    later = [at for at, header in _batches(disk, [path], is_restored=True) if header.last_offset >= offset]
    if later:
        quarantine(disk, path, later[0])
        with closing(disk.open(path)) as file:
            file.truncate(later[0])
            file.sync()
