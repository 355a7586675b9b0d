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
from barnabas.storage.segment import LOG_SUFFIX, file_stem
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


def sync_start(disk: Disk, directory: str) -> None:
    """Sync SYNCED_FILE and its name. Raises OSError, unless the disk is full: retention must work then."""
    path = f"{directory}/{SYNCED_FILE}"
    # Only opening a file raises FileNotFoundError: see `file_calls.sync_failure`.
    with warning_on_failure(f"sync {path}", only_if_full=True), suppress(FileNotFoundError):
        with closing(disk.open(path)) as note:
            note.sync()
        disk.sync_dir(directory)


def confirm_start(disk: Disk, directory: str, start: int) -> None:
    """Make sure that SYNCED_FILE cannot outvote a checkpoint with this log start offset. Raises OSError.

    The note is synced. If it has missed the offset, as on a full disk, it is emptied instead.
    """
    path = f"{directory}/{SYNCED_FILE}"
    with suppress(FileNotFoundError):
        try:
            kept = read_synced(disk, directory, NO_RUN)
            if kept is None or kept.start >= start:
                with closing(disk.open(path)) as note:
                    note.sync()
                return
        except OSError as error:
            if error.errno not in (errno.ENOSPC, errno.EDQUOT):
                raise
        segments = (f"{directory}/{name}" for name in disk.list_dir(directory) if name.endswith(LOG_SUFFIX))
        if any(one < file_stem(directory, start) + LOG_SUFFIX for one in segments):  # or they imply the start
            with closing(disk.open(path)) as note:
                note.truncate(0)
                note.sync()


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
