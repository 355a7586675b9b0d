"""The offsets that a log lacks at its start although nobody deleted them, and the segments that come back.

The startup that finds the first segments missing stores their offsets in `.barnabas-missing-start`. A
standalone log then begins after them. A replica keeps its log start offset, because the other replicas follow
that, and an empty segment stands in for them. Startup and `doctor` both read the range here.
"""

from collections.abc import Mapping, Sequence
from contextlib import closing
from itertools import pairwise
from typing import NamedTuple

from barnabas.storage.loading.gone_segments import UNPROVABLE
from barnabas.storage.loading.verdict import Evidence
from barnabas.storage.log_damage import HOLE
from barnabas.storage.notes import damage_marks, missing_start_note, segment_notes
from barnabas.storage.notes.segment_notes import SegmentNote
from barnabas.storage.segment import LOG_SUFFIX, file_stem
from barnabas.storage.verifier import Verifier
from barnabas.system.disk import Disk


class EarlySegments(NamedTuple):
    """What becomes of the segments before the log start offset. The broker was deleting any others.

    Attributes:
        start: the new log start offset. It is lower if segments are back that had only been missing.
        unwanted: the base offsets of segments that someone has put there, and that cannot be served.
    """

    start: int
    unwanted: Sequence[int] = ()


def stored_range(disk: Disk, path: str, names: Sequence[str], bases: Sequence[int]) -> range:
    """Return the range as it was stored; it is empty if there is none. Raises OSError."""
    if missing_start_note.MISSING_START_FILE in names and (
        stored := missing_start_note.read_missing_start(disk, path)
    ):
        return stored
    findings = damage_marks.read_findings(disk, path) if damage_marks.DAMAGED_FILE in names else ()
    for base, position in findings:  # releases up to 0.12.0 stored only where the range begins
        if position == HOLE and base in bases:
            if not disk.size(segment := _segment(path, base)):
                return range(base, min((one for one in bases if one > base), default=base))
            with closing(disk.open_readonly(segment)) as file:
                return range(base, int.from_bytes(file.read_at(0, 8)))
    return range(0)


def still_missing(disk: Disk, path: str, bases: Sequence[int], stored: range, deleted_to: int) -> range:
    """Return the part of the stored range that is neither back nor deleted since. Raises OSError."""
    if not stored or not bases or deleted_to > stored.stop:
        return range(0)
    if bases[0] > stored.start:
        return range(stored.start, min(stored.stop, bases[0]))
    start = max(stored.start, deleted_to)
    for base in (one for one in bases if one < stored.stop):
        with closing(disk.open_readonly(_segment(path, base))) as file:
            first = next(Verifier(file.read_at, file.size(), next_offset=base).batches(), None)
        # Compaction can merge the empty segment with those after the range.
        if first is not None and first[1][0] < stored.stop:
            return range(start, base)
    return range(start, stored.stop)


def sort_early_segments(
    disk: Disk, path: str, bases: Sequence[int], stored: range, evidence: Evidence
) -> EarlySegments:
    """Decide about the segments that end at or before the log start offset. Raises OSError."""
    start = evidence.deleted_to
    early = [(base, end) for base, end in pairwise(bases) if end <= start]
    if not early:
        return EarlySegments(start)
    if stored.start < start <= stored.stop and start in bases and not evidence.has_outdated_notes:
        noted = {note.base_offset: note for note in missing_start_note.read_missing_segments(disk, path)}
        while early and start > stored.start and _is_whole(disk, path, *early[-1], noted):
            start = early.pop()[0]
        return EarlySegments(max(start, stored.start), [base for base, _ in early])
    # Each startup notes the segments that it finds.
    found = [one.base_offset for one in segment_notes.read_segments(disk, path)]
    was_absent_to = min(found, default=0)
    # A shutdown finishes all deletions, but up to release 0.12.0 not those that waited for a compaction.
    # So a log that is being compacted drops the notes of its deleted segments at shutdown instead.
    if evidence.clean and not evidence.tiered and not (evidence.compacts and found):
        was_absent_to = max(was_absent_to, evidence.kept_start or 0)
    return EarlySegments(start, [base for base, end in early if end <= was_absent_to])


def _is_whole(disk: Disk, path: str, base: int, end: int, noted: Mapping[int, SegmentNote]) -> bool:
    """Whether a segment is sound, and reaches the next one. A copy may have stopped half way.

    A compacted segment can end early. It must then have the size of the noted segments up to the next one.
    """
    with closing(disk.open_readonly(_segment(path, base))) as file:
        verifier = Verifier(file.read_at, file.size(), next_offset=base, limit=end)
        for _ in verifier.batches():
            pass
        size = file.size()
    if verifier.flaw is not None:
        return False
    if any(one.base_offset <= base < one.next_base and one.size == UNPROVABLE for one in noted.values()):
        return False
    chain = segment_notes.chain_of(noted, base, end)
    is_as_noted = bool(chain) and chain[-1].next_base == end and size == sum(note.size for note in chain)
    return verifier.next_offset == end or is_as_noted


def _segment(path: str, base: int) -> str:
    return file_stem(path, base) + LOG_SUFFIX
