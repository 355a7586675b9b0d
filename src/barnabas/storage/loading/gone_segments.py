"""Finds the segments that are gone with all their files, where the gap could also be from compaction.

The notes on closed segments show them: a segment is unchanged, and the one that followed it is not there.
That is no proof, because a power failure can take the newest note. So the log stays online, and its notes are
kept until a copy fills the gap or compaction rewrites the segment.

Apache Kafka compacts without writing notes, so after its run they prove nothing about an absent segment.
"""

from collections.abc import Collection, Iterable, Mapping
from itertools import pairwise

from barnabas.storage.notes import missing_start_note, segment_notes
from barnabas.storage.notes.segment_notes import SegmentNote, chain_of
from barnabas.storage.segment import LOG_SUFFIX
from barnabas.storage.segment_files import DELETED_SUFFIX, sync_files
from barnabas.storage.swap_files import SWAP_SUFFIX
from barnabas.system.disk import Disk

UNPROVABLE = -1
"""The size in a note on missing first segments that must not return, as their tombstones may be gone."""


def gone_segments(
    notes: Iterable[SegmentNote], sizes: Mapping[int, int], names: Collection[str]
) -> dict[int, list[SegmentNote]]:
    """Return, by the base offset of the segment before each gap, its note and those of the gone segments.

    Args:
        sizes: of the present segments, by base offset and in that order.
        names: the directory's listing, before an interrupted compaction was finished.
    """
    newest, found = {note.base_offset: note for note in notes}, {}
    for base, following in pairwise(sizes):
        if base not in newest or newest[base].size != sizes[base]:
            continue
        chain = chain_of(newest, base, following)
        is_gone = any(note.size for note in chain[1:]) and chain[-1].next_base == following
        if is_gone and not any(_was_being_replaced(note.base_offset, names) for note in chain):
            found[base] = chain
    return found


def disbelieve_notes(disk: Disk, path: str, sizes: Mapping[int, int]) -> None:
    """Durably note as empty the segments that are not there as noted, which then prove nothing.

    Args:
        sizes: of the present segments, by base offset.

    Raises:
        OSError: a note cannot be read or written.
    """
    notes = segment_notes.read_segments(disk, path)
    believed = [one if sizes.get(one.base_offset) == one.size else one._replace(size=0) for one in notes]
    if believed != notes:
        segment_notes.write_segments(disk, path, believed)
        sync_files(disk, [f"{path}/{segment_notes.SEGMENTS_FILE}"])
    if missing := missing_start_note.read_missing_start(disk, path):
        missing_start_note.write_missing_segments(
            disk, path, [SegmentNote(missing.start, UNPROVABLE, missing.stop, 0)]
        )


def accept_missing_segments(disk: Disk, path: str) -> None:
    """Let first segments come back after `disbelieve_notes`, as an operator has chosen. Raises OSError."""
    notes = missing_start_note.read_missing_segments(disk, path)
    if any(note.size == UNPROVABLE for note in notes):
        missing_start_note.write_missing_segments(
            disk, path, [note for note in notes if note.size != UNPROVABLE]
        )


def _was_being_replaced(base_offset: int, names: Collection[str]) -> bool:
    name = f"{base_offset:020d}{LOG_SUFFIX}"
    return name + DELETED_SUFFIX in names or name + SWAP_SUFFIX in names


def gone_text(chain: list[SegmentNote]) -> str:
    """Describe a value of `gone_segments`."""
    return (
        f"the segments with offsets {chain[0].next_base} to {chain[-1].next_base - 1} are gone, unless "
        "compaction removed them just before a power failure"
    )
