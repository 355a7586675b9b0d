"""The `.barnabas-*` files in a partition's directory: what its other files cannot show.

Apache Kafka and earlier releases ignore them and may change the log, so none is believed on its own. The
synced end counts only for the run that wrote it, and the log start is one of three copies.
"""

import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from contextlib import closing, suppress
from struct import Struct
from typing import NamedTuple

from barnabas.base import broker_files
from barnabas.protocol.checksum import crc32c
from barnabas.storage.indexes.index_file import read_entries
from barnabas.storage.log_damage import WHOLE_LOG
from barnabas.storage.optional_writes import warning_on_failure
from barnabas.storage.segment import TRANSACTION_INDEX_SUFFIX, LogSegment
from barnabas.system.disk import Disk, DiskFile, rewrite

PREFIX = ".barnabas-"
SYNCED_FILE = broker_files.SYNCED.name
SEGMENTS_FILE = broker_files.SEGMENT_NOTES.name
SUSPECT_FILE = broker_files.SUSPECT.name
"""The log is damaged, or its derived files are being rebuilt, so startup must scan all of it."""
DAMAGED_FILE = broker_files.DAMAGED.name
"""The places of the findings that are not repaired yet, so that the next run looks there again."""
MISSING_START_FILE = broker_files.MISSING_START.name
"""The offsets of first segments that were gone without a deletion; see `loading/missing_start.py`."""
COPYING_FILE = broker_files.COPYING.name
"""The replica was emptied or has lost its end, and must not be elected before it has caught up."""
CLEAN, UNCOMPACTED, UNTIERED = "clean", "uncompacted", "untiered"
RESTORED = "restored"
"""A fact of SUSPECT_FILE: the segments came back from the quarantine, so no flaw in them is a torn end."""
NO_RUN = -1
"""The run of a note that vouches only for the log start offset."""

_SYNCED = Struct(">qqq")
_SEGMENT = Struct(">qqqI")
_RANGE = Struct(">qq")
_PRUNE_FROM_NOTES = 64
_NOTES_PER_SEGMENT = 4
"""Compaction reuses a base offset. Recovery recognizes a predecessor's `.deleted` file by its noted size."""


class Synced(NamedTuple):
    """A log's start offset and recovery point, which are newer than its checkpoints."""

    start: int
    end: int


def write_synced(disk: Disk, directory: str, run: int, offsets: Synced) -> None:
    """Record, without a sync, the offsets of a log that is never truncated. Raises OSError.

    Args:
        run: a number that every startup raises, whichever broker makes it.
    """
    with closing(open_synced(disk, directory)) as file:
        file.write_at(0, [encode_synced(run, *offsets)])


def sync_start(disk: Disk, directory: str, *, only_with_run: bool = False, with_name: bool = False) -> None:
    """Sync SYNCED_FILE if there is one. Raises OSError, unless the disk is full: retention must work then.

    Args:
        with_name: sync the directory too.
    """
    path = f"{directory}/{SYNCED_FILE}"
    # Only opening a file raises FileNotFoundError: see `file_calls.sync_failure`.
    with warning_on_failure(f"sync {path}", only_if_full=True), suppress(FileNotFoundError):
        if only_with_run and read_synced(disk, directory, last_run=0) is None:
            return
        with closing(disk.open(path)) as note:
            note.sync()
        if with_name:
            disk.sync_dir(directory)


def open_synced(disk: Disk, directory: str) -> DiskFile:
    return disk.open(f"{directory}/{SYNCED_FILE}", create=True)


def encode_synced(run: int, start: int, end: int) -> bytes:
    content = _SYNCED.pack(run, start, end)
    return content + crc32c(content, 0).to_bytes(4)


def read_synced(disk: Disk, directory: str, last_run: int) -> Synced | None:
    """Return the offsets that the last run recorded, or None. Raises OSError."""
    content = _read(disk, f"{directory}/{SYNCED_FILE}")
    if content[_SYNCED.size :] != crc32c(content[: _SYNCED.size], 0).to_bytes(4):
        return None
    run, *offsets = _SYNCED.unpack_from(content)
    return Synced(*offsets) if run >= last_run else None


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
    aborts = _read(disk, segment.path(TRANSACTION_INDEX_SUFFIX)) if has_aborts else b""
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
    return decode_segments(_read(disk, f"{directory}/{SEGMENTS_FILE}"))


def encode_segments(notes: Iterable[SegmentNote]) -> bytes:
    return b"".join([_SEGMENT.pack(*note) for note in notes])


def decode_segments(content: bytes) -> list[SegmentNote]:
    whole = content[: len(content) - len(content) % _SEGMENT.size]
    return list(map(SegmentNote._make, _SEGMENT.iter_unpack(whole)))


def write_segments(disk: Disk, directory: str, notes: Iterable[SegmentNote]) -> None:
    """Replace the notes, unless that fails: startup must not need the space."""
    with suppress(OSError), closing(disk.open(f"{directory}/{SEGMENTS_FILE}", create=True)) as file:
        rewrite(file, encode_segments(notes))


def mark(disk: Disk, directory: str, name: str, facts: Sequence[str] = ()) -> None:
    """Durably create SUSPECT_FILE, DAMAGED_FILE or COPYING_FILE. Raises OSError.

    Args:
        facts: those of CLEAN, UNCOMPACTED and UNTIERED that hold. The next startup may not know the first,
            and `doctor` does not know the others for a broker in a cluster.
    """
    with closing(disk.open(f"{directory}/{name}", create=True)) as file:
        if facts:
            rewrite(file, " ".join(facts).encode())
            file.sync()
    disk.sync_dir(directory)


def suspect_facts(disk: Disk, directory: str) -> list[str]:
    """Return the facts in SUSPECT_FILE; none if it is missing. Raises OSError."""
    return _read(disk, f"{directory}/{SUSPECT_FILE}").decode("ascii", "replace").split()


def write_findings(disk: Disk, directory: str, places: Sequence[tuple[int, int]]) -> None:
    """Durably replace DAMAGED_FILE, or delete it. Raises OSError."""
    if places:
        mark(disk, directory, DAMAGED_FILE, [f"{base_offset}:{position}" for base_offset, position in places])
    else:
        with suppress(FileNotFoundError):
            disk.unlink(f"{directory}/{DAMAGED_FILE}")


def read_findings(disk: Disk, directory: str) -> list[tuple[int, int]]:
    """Return the places in DAMAGED_FILE, and WHOLE_LOG if any cannot be read. Raises OSError."""
    try:
        words = bytes(read_entries(disk, f"{directory}/{DAMAGED_FILE}")).split()
    except FileNotFoundError:
        return []
    found = [re.fullmatch(rb"(-?[0-9]{1,19}):(-1|[0-9]{1,10})", word) for word in words]
    places = [(int(one[1]), int(one[2])) for one in found if one]
    return places if found and all(found) else [*places, WHOLE_LOG]


def write_missing_start(disk: Disk, directory: str, offsets: range) -> None:
    """Durably replace MISSING_START_FILE, or delete it if the range is empty. Raises OSError."""
    path = f"{directory}/{MISSING_START_FILE}"
    if offsets:
        content = _RANGE.pack(offsets.start, offsets.stop)
        with closing(disk.open(path, create=True)) as file:  # in place, so that a full disk allows a change
            file.write_at(0, [content + crc32c(content, 0).to_bytes(4)])
            file.sync()
    else:
        with suppress(FileNotFoundError):
            disk.unlink(path)
    disk.sync_dir(directory)


def read_missing_start(disk: Disk, directory: str) -> range:
    """Return the range in MISSING_START_FILE; an empty one if that is missing or corrupt. Raises OSError."""
    content = _read(disk, f"{directory}/{MISSING_START_FILE}")
    offsets, checksum = content[: _RANGE.size], content[_RANGE.size : _RANGE.size + 4]
    return range(*_RANGE.unpack(offsets)) if checksum == crc32c(offsets, 0).to_bytes(4) else range(0)


def write_missing_segments(disk: Disk, directory: str, notes: Iterable[SegmentNote]) -> None:
    """Store, after the range in MISSING_START_FILE, the notes on its segments. Raises OSError."""
    with closing(disk.open(f"{directory}/{MISSING_START_FILE}")) as file:
        file.truncate(_RANGE.size + 4 + file.write_at(_RANGE.size + 4, [encode_segments(notes)]))
        file.sync()


def read_missing_segments(disk: Disk, directory: str) -> list[SegmentNote]:
    """Return the notes in MISSING_START_FILE. A corrupt one matches no segment. Raises OSError."""
    return decode_segments(_read(disk, f"{directory}/{MISSING_START_FILE}")[_RANGE.size + 4 :])


def _read(disk: Disk, path: str) -> bytes:
    try:
        return bytes(read_entries(disk, path))
    except FileNotFoundError:
        return b""
