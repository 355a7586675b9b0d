"""Finds the segments that are gone with all their files, where the gap could also be from compaction.

The notes on closed segments show them: a segment is unchanged, and the one that followed it is not there.
That is no proof. Apache Kafka compacts without writing notes, and a power failure can take the newest one.
So the log stays online, and its notes are kept until a copy fills the gap or compaction rewrites the segment.
"""

from collections.abc import Collection, Iterable, Mapping
from itertools import pairwise

from barnabas.storage.log_notes import SegmentNote
from barnabas.storage.segment import LOG_SUFFIX
from barnabas.storage.segment_files import DELETED_SUFFIX
from barnabas.storage.swap_files import SWAP_SUFFIX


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
        chain = [newest[base]]
        while chain[-1].base_offset < (due := chain[-1].next_base) < following and due in newest:
            chain.append(newest[due])
        is_gone = chain[-1].next_base == following and any(note.size for note in chain[1:])
        if is_gone and not any(_was_being_replaced(note.base_offset, names) for note in chain):
            found[base] = chain
    return found


def _was_being_replaced(base_offset: int, names: Collection[str]) -> bool:
    name = f"{base_offset:020d}{LOG_SUFFIX}"
    return name + DELETED_SUFFIX in names or name + SWAP_SUFFIX in names


def gone_text(chain: list[SegmentNote]) -> str:
    """Describe a value of `gone_segments`."""
    return (
        f"the segments with offsets {chain[0].next_base} to {chain[-1].next_base - 1} are gone, unless "
        "compaction removed them under Apache Kafka or just before a power failure"
    )
