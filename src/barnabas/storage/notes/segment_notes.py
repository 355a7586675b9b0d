"""The notes on what each segment looked like when it was closed, by which startup finds changed ones."""

from collections import Counter
from collections.abc import Iterable, Mapping
from contextlib import closing, suppress
from struct import Struct
from typing import NamedTuple

from barnabas.base import broker_files
from barnabas.protocol.checksum import crc32c
from barnabas.storage.notes.note_files import read_note
from barnabas.storage.segment import TRANSACTION_INDEX_SUFFIX, LogSegment
from barnabas.system.disk import Disk, rewrite

SEGMENTS_FILE = broker_files.SEGMENT_NOTES.name
_SEGMENT = Struct(">qqqI")
_PRUNE_FROM_NOTES = 64
_NOTES_PER_SEGMENT = 4
"""Compaction reuses a base offset. Recovery recognizes a predecessor's `.deleted` file by its noted size."""


class SegmentNote(NamedTuple):
    """What a segment looked like when it was closed. It applies while the segment has that size.

    Attributes:
        next_base: the next segment's base offset; -1 for the last segment.
        aborts_crc: of its transaction index, whose loss nothing else would show; 0 without one.
    """

    base_offset: int
    size: int
    next_base: int
    aborts_crc: int


def chain_of(notes: Mapping[int, SegmentNote], base_offset: int, end_offset: int) -> list[SegmentNote]:
    """Return the notes of consecutive segments from `base_offset` on, until one reaches `end_offset`.

    The list is empty if a note is missing.
    """
    chain = []
    while base_offset < end_offset:
        note = notes.get(base_offset)
        if note is None or note.next_base <= base_offset:
            return []
        chain.append(note)
        base_offset = note.next_base
    return chain


def describe_segment(disk: Disk, segment: LogSegment, next_base: int, has_aborts: bool = True) -> SegmentNote:
    """Return the note for a segment as its files are now, and have it expect that CRC. Raises OSError."""
    aborts = read_note(disk, segment.path(TRANSACTION_INDEX_SUFFIX)) if has_aborts else b""
    segment.aborts_crc = crc32c(aborts, 0)
    return SegmentNote(segment.base_offset, segment.size, next_base, segment.aborts_crc)


def add_segment(disk: Disk, segment: LogSegment, next_base: int) -> None:
    """Append a segment's note, without a sync: losing it only costs a check. Raises OSError."""
    note = describe_segment(disk, segment, next_base)
    with closing(disk.open(f"{segment.directory}/{SEGMENTS_FILE}", create=True)) as file:
        size = file.size()
        file.write_at(size - size % _SEGMENT.size, [_SEGMENT.pack(*note)])
    count = size // _SEGMENT.size + 1
    if count >= _PRUNE_FROM_NOTES and count.bit_count() == 1:  # at each doubling, for a constant mean cost
        with suppress(OSError):  # the next doubling tries again
            _prune_segments(disk, segment.directory)


def _prune_segments(disk: Disk, directory: str) -> None:
    """Drop the notes that recovery has no use for, if they are at least half of all. Raises OSError.

    It uses those of each segment that has any file left, even a `.deleted` one, and of the segment before it.
    """
    stems = {name.partition(".")[0] for name in disk.list_dir(directory)}
    notes = read_segments(disk, directory)
    later = Counter(note.base_offset for note in notes)
    kept = []
    for note in notes:
        later[note.base_offset] -= 1
        has_files = f"{note.base_offset:020d}" in stems or f"{note.next_base:020d}" in stems
        if has_files and later[note.base_offset] < _NOTES_PER_SEGMENT:
            kept.append(note)
    if 2 * len(kept) <= len(notes):
        write_segments(disk, directory, kept)


def forget_segments_before(disk: Disk, directory: str, base_offset: int) -> None:
    """Drop the notes of deleted segments, so that one which is found later is known to be put back."""
    with suppress(OSError):
        notes = read_segments(disk, directory)
        if any(note.base_offset < base_offset for note in notes):
            write_segments(disk, directory, [note for note in notes if note.base_offset >= base_offset])


def read_segments(disk: Disk, directory: str) -> list[SegmentNote]:
    return decode_segments(read_note(disk, f"{directory}/{SEGMENTS_FILE}"))


def encode_segments(notes: Iterable[SegmentNote]) -> bytes:
    return b"".join([_SEGMENT.pack(*note) for note in notes])


def decode_segments(content: bytes) -> list[SegmentNote]:
    whole = content[: len(content) - len(content) % _SEGMENT.size]
    return list(map(SegmentNote._make, _SEGMENT.iter_unpack(whole)))


def write_segments(disk: Disk, directory: str, notes: Iterable[SegmentNote]) -> None:
    """Replace the notes, unless that fails: startup must not need the space."""
    with suppress(OSError), closing(disk.open(f"{directory}/{SEGMENTS_FILE}", create=True)) as file:
        rewrite(file, encode_segments(notes))
