"""`.barnabas-synced`: a log's start offset and synced end, which are newer than its checkpoints.

The synced end counts only for the run that wrote it, and the log start is one of three copies.
"""

import errno
from contextlib import closing, suppress
from struct import Struct
from typing import NamedTuple

from barnabas.base import broker_files
from barnabas.protocol.checksum import crc32c
from barnabas.storage.notes.note_files import read_note
from barnabas.storage.optional_writes import warning_on_failure
from barnabas.system.disk import Disk, DiskFile

SYNCED_FILE = broker_files.SYNCED.name
NO_RUN = -1
"""The run of a note that vouches only for the log start offset."""

_SYNCED = Struct(">qqq")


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


def sync_start(disk: Disk, directory: str, *, with_name: bool = False) -> None:
    """Sync SYNCED_FILE if there is one. Raises OSError, unless the disk is full: retention must work then.

    Args:
        with_name: sync the directory too.
    """
    path = f"{directory}/{SYNCED_FILE}"
    # Only opening a file raises FileNotFoundError: see `file_calls.sync_failure`.
    with warning_on_failure(f"sync {path}", only_if_full=True), suppress(FileNotFoundError):
        with closing(disk.open(path)) as note:
            try:
                note.sync()
            except OSError as error:
                if not _empty_if_full(note, error):
                    raise
                note.sync()
        if with_name:
            disk.sync_dir(directory)


def overwrite(note: DiskFile, run: int, start: int, end: int, *, has_new_start: bool) -> None:
    """Do `write_synced` in an open note. Raises OSError."""
    try:
        note.write_at(0, [encode_synced(run, start, end)])
    except OSError as error:
        if has_new_start:
            _empty_if_full(note, error)
        raise


def _empty_if_full(note: DiskFile, error: OSError) -> bool:
    """Empty a note that a full disk keeps at an old log start offset, or startup would undo the deletion."""
    if is_full := error.errno in (errno.ENOSPC, errno.EDQUOT):
        note.truncate(0)
    return is_full


def open_synced(disk: Disk, directory: str) -> DiskFile:
    return disk.open(f"{directory}/{SYNCED_FILE}", create=True)


def encode_synced(run: int, start: int, end: int) -> bytes:
    content = _SYNCED.pack(run, start, end)
    return content + crc32c(content, 0).to_bytes(4)


def read_synced(disk: Disk, directory: str, last_run: int) -> Synced | None:
    """Return the offsets that the last run recorded, or None. Raises OSError."""
    content = read_note(disk, f"{directory}/{SYNCED_FILE}")
    if content[_SYNCED.size :] != crc32c(content[: _SYNCED.size], 0).to_bytes(4):
        return None
    run, *offsets = _SYNCED.unpack_from(content)
    return Synced(*offsets) if run >= last_run else None
