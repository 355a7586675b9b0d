"""Compares a partition's quarantine with its log: what the log holds again, and what only the quarantine has.

A replica that is copied again as a whole keeps its old segments there. They are put back if the copy cannot
finish, and deleted once it has replaced them.
"""

import logging
from collections.abc import Iterator, Sequence
from contextlib import closing
from functools import partial
from typing import NamedTuple

from barnabas.protocol.record_batch import HeaderFields
from barnabas.storage import log_notes
from barnabas.storage.deletions import remove_tree
from barnabas.storage.leader_epochs import EpochEntry
from barnabas.storage.log import Log
from barnabas.storage.partition_metadata import FILE_NAME as PARTITION_METADATA_FILE
from barnabas.storage.quarantine import SUFFIX, quarantine
from barnabas.storage.repair.replacement import base_offset_of, quarantined_segments, segments_in
from barnabas.storage.repair.survey import Survey
from barnabas.storage.segment import LOG_SUFFIX, file_stem
from barnabas.storage.verifier import Verifier, epoch_at
from barnabas.system.disk import Disk
from barnabas.timing.steps import Steps, in_thread

log = logging.getLogger(__name__)

_BAD_BYTES_KEPT_MAX = 16 * 1024 * 1024
"""A larger file without one intact batch is not worth its room."""


class Held(NamedTuple):
    """What a log holds, or has given up by itself.

    Attributes:
        expired_to: retention has deleted the records below this offset.
        compacted_to: below this offset, compaction has removed or rewritten those that `epochs` agree with.
    """

    segments: Sequence[str]
    expired_to: int = 0
    compacted_to: int = 0
    epochs: Sequence[EpochEntry] = ()


class Comparison(NamedTuple):
    """A quarantine file's intact batches, and the records of those that the log lacks."""

    batches: int
    lacking_records: int


def _batches(disk: Disk, paths: Sequence[str], *, is_restored: bool) -> Iterator[tuple[int, HeaderFields]]:
    """Yield the position and header of each sound batch, and with `is_restored` of each restored one."""
    for path in paths:
        with closing(disk.open_readonly(path)) as file:
            verifier = Verifier(file.read_at, file.size(), next_offset=base_offset_of(path))
            survey = Survey(verifier, end_offset=None, has_gaps=True)
            for position, header, _ in survey:
                if is_restored or not survey.damage or survey.damage[-1].position != position:
                    yield position, header


def compare(disk: Disk, path: str, held: Held) -> Comparison:
    """Compare a quarantine file with a log, batch by batch. Raises OSError."""
    first = max(
        (n for n, one in enumerate(held.segments) if base_offset_of(one) <= base_offset_of(path)), default=0
    )
    own = (header for _, header in _batches(disk, held.segments[first:], is_restored=False))
    batches = lacking = 0
    other: HeaderFields | None = (-1,)
    for _, header in _batches(disk, [path], is_restored=True):
        base_offset, epoch, last_offset = header[0], header[2], header[0] + header[6]
        while other is not None and other[0] < base_offset:
            other = next(own, None)
        is_compacted = last_offset < held.compacted_to and epoch_at(held.epochs, base_offset)[0] == epoch
        batches += 1
        if other != header and last_offset >= held.expired_to and not is_compacted:
            lacking += header[12]
    return Comparison(batches, lacking)


def delete_redundant(known: Log, *, expired_to: int, compacted_to: int) -> Steps[int]:
    """Delete an open log's quarantine files that add nothing to it; return the records that the others add.

    Raises:
        OSError: also if retention or compaction removes a segment meanwhile.
    """
    disk, directory, cuts, lacking = known.directory.disk, known.path, known.durability.cuts, 0
    for path in (yield from in_thread(partial(quarantined_segments, disk, directory))):
        segments = [one.path(LOG_SUFFIX) for one in known.segments]
        held = Held(segments, expired_to, compacted_to, tuple(known.leader_epochs.entries))
        found = yield from in_thread(partial(compare, disk, path, held))
        lacking += found.lacking_records
        if found.lacking_records or not (found.batches or disk.size(path) > _BAD_BYTES_KEPT_MAX):
            continue
        if (work := known.begin_flush()) is not None:
            known.finish_flush(work, (yield from in_thread(work.try_run)))
        if (known.path, known.durability.cuts) == (directory, cuts) and not known.findings:
            yield from in_thread(partial(disk.unlink, path))
            log.info("%s is deleted, because the log holds its records again", path)
    return lacking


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
            start = base_offset_of(path) if position else last[0]
    if start is None or last is None:
        return None
    return _Extent(last[2], last[0] + last[6] + 1, disk.size(path), start, path)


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
    log_notes.mark(disk, directory, log_notes.SUSPECT_FILE, [log_notes.RESTORED])
    for path in reversed(segments_in(disk, directory)):
        if base_offset_of(path) >= start:
            quarantine(disk, path)
        else:
            _cut_at(disk, path, start)
            kept = _extent(disk, path)
            notes.append(
                log_notes.SegmentNote(base_offset_of(path), disk.size(path), kept.end if kept else -1, 0)
            )
            break
    stems = tuple(path.rpartition("/")[2].removesuffix(LOG_SUFFIX) for path in segments_in(disk, directory))
    for name in disk.list_dir(directory):
        if not name.startswith((log_notes.PREFIX, PARTITION_METADATA_FILE, *stems)) and not name.endswith(
            SUFFIX
        ):
            remove_tree(disk, f"{directory}/{name}")
    for base_offset, (path, end) in old.items():
        notes.append(log_notes.SegmentNote(base_offset, disk.size(path), end, 0))  # a gap after it is a loss
    log_notes.write_segments(disk, directory, notes)
    disk.sync_dir(directory)
    for base_offset, (path, _) in sorted(old.items()):
        disk.rename(path, file_stem(directory, base_offset) + LOG_SUFFIX)
    disk.sync_dir(directory)
    end = old[max(old)][1]
    log.warning("%s: offsets %d to %d are put back from the quarantine", directory, start, end - 1)
    return end


def _cut_at(disk: Disk, path: str, offset: int) -> None:
    later = [at for at, header in _batches(disk, [path], is_restored=True) if header[0] + header[6] >= offset]
    if later:
        quarantine(disk, path, later[0])
        with closing(disk.open(path)) as file:
            file.truncate(later[0])
            file.sync()
