"""`.barnabas-missing-start`: the offsets and segments that are gone from the start of a log."""

from collections.abc import Iterable
from contextlib import closing, suppress
from struct import Struct

from barnabas.base import broker_files
from barnabas.protocol.checksum import crc32c
from barnabas.storage.notes.note_files import read_note
from barnabas.storage.notes.segment_notes import SegmentNote, decode_segments, encode_segments
from barnabas.system.disk import Disk

MISSING_START_FILE = broker_files.MISSING_START.name
"""The offsets of first segments that were gone without a deletion; see `loading/missing_start.py`."""
_RANGE = Struct(">qq")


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
    content = read_note(disk, f"{directory}/{MISSING_START_FILE}")
    offsets, checksum = content[: _RANGE.size], content[_RANGE.size : _RANGE.size + 4]
    return range(*_RANGE.unpack(offsets)) if checksum == crc32c(offsets, 0).to_bytes(4) else range(0)


def write_missing_segments(disk: Disk, directory: str, notes: Iterable[SegmentNote]) -> None:
    """Store, after the range in MISSING_START_FILE, the notes on its segments. Raises OSError."""
    with closing(disk.open(f"{directory}/{MISSING_START_FILE}")) as file:
        file.truncate(_RANGE.size + 4 + file.write_at(_RANGE.size + 4, [encode_segments(notes)]))
        file.sync()


def read_missing_segments(disk: Disk, directory: str) -> list[SegmentNote]:
    """Return the notes in MISSING_START_FILE. A corrupt one matches no segment. Raises OSError."""
    return decode_segments(read_note(disk, f"{directory}/{MISSING_START_FILE}")[_RANGE.size + 4 :])
