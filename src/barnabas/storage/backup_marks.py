"""The files and folders by which a data directory shows its backups and restores."""

import json
import re
from contextlib import closing
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Final, NamedTuple

from barnabas.base import broker_files
from barnabas.protocol.checksum import crc32c
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.partition_directory import STRAY_SUFFIX, parse_name
from barnabas.system.disk import Disk, read_once

INCOMPLETE: Final = broker_files.INCOMPLETE_BACKUP.name
"""A directory, so that Apache Kafka refuses to start beside it too."""

RESTORING_FILE: Final = f"{INCOMPLETE}/RESTORE"
"""Exists while a restore replaces the directory's entries."""

REPLACED_TOPIC: Final = "__barnabas_replaced"
"""A restore keeps what it replaces in a `-stray` folder of this topic, which no broker serves or deletes."""

MARK_FILE: Final = broker_files.BACKUP_MARK.name
"""A `BackupMark` as JSON. It is a file, so Apache Kafka and earlier releases ignore it."""

MARK_FILES: Final = (MARK_FILE, broker_files.VISIBLE_BACKUP_MARK.name)
"""The mark has two copies. `cp BACKUP/*` omits the hidden one, and 0.10.0 reads and updates no other."""

LAST_BACKUP_FILE: Final = broker_files.LAST_BACKUP.name
"""Beside the metadata log: the moment that the last good backup shows, in decimal seconds since 1970."""

_MARK_VERSION: Final = 1
_MARK_BYTES_MAX: Final = 256 * 1024 * 1024
"""Enough for a million partitions with the longest names."""

_TIME_S_MAX: Final = 2**35
_EPOCH_MAX: Final = 2_100_000_000
_PIECE_BYTES: Final = 4 * 1024 * 1024


class ListedFile(NamedTuple):
    size: int
    crc32c: int


def describe_file(disk: Disk, path: str) -> ListedFile:
    """Read a file, and return its entry for a backup's list. Raises OSError."""
    size = checksum = 0
    with closing(disk.open_readonly(path)) as file:
        while piece := read_once(file, size, _PIECE_BYTES):
            size, checksum = size + len(piece), crc32c(piece, checksum)
    return ListedFile(size, checksum)


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupMark:
    """Says that a directory is a backup, or a copy of one, on which no new history has begun.

    Attributes:
        time_s: the moment that the backup shows, in seconds since 1970; 0 if the mark is corrupt.
        logs: the names of the directory's partitions, including that of the metadata log.
        replaced_epoch: the highest leader epoch of the data that a restore replaced; None in a backup.
        files: what `barnabas backup` wrote, by relative path. Releases up to 0.12.0 list none.
    """

    time_s: int
    logs: tuple[str, ...] = ()
    replaced_epoch: int | None = None
    files: dict[str, ListedFile] = field(default_factory=dict, hash=False)

    def encode(self) -> bytes:
        fields = {
            "version": _MARK_VERSION,
            "time_s": self.time_s,
            "logs": self.logs,
            "replaced_epoch": self.replaced_epoch,
            "files": {name: f"{listed.size} {listed.crc32c:08x}" for name, listed in self.files.items()},
        }
        return json.dumps(fields, indent=0).encode() + b"\n"


def mark_paths(disk: Disk, root: str) -> list[str]:
    """Return the copies of the mark that a directory has. The first one counts, unless it is corrupt."""
    return [f"{root}/{name}" for name in MARK_FILES if disk.exists(f"{root}/{name}")]


def read_mark(disk: Disk, root: str) -> BackupMark | None:
    """Return a directory's mark, or None without one. A corrupt one still counts. Raises OSError."""
    mark = None
    for path in mark_paths(disk, root):
        with closing(disk.open_readonly(path)) as file:
            mark = decode_mark(file.read_at(0, min(file.size(), _MARK_BYTES_MAX)))
        if mark.time_s:
            break
    return mark


def decode_mark(content: bytes) -> BackupMark:
    try:
        fields = json.loads(content)
    except ValueError, RecursionError:
        fields = None
    match fields:
        case {"time_s": int(time_s), "logs": list(logs), "replaced_epoch": int() | None as epoch} if (
            0 < time_s < _TIME_S_MAX
            and 0 <= (epoch or 0) < _EPOCH_MAX
            and all(isinstance(name, str) and "/" not in name and parse_name(name) for name in logs)
        ):
            if (files := _decode_files(fields.get("files", {}))) is not None:
                return BackupMark(time_s=time_s, logs=tuple(logs), replaced_epoch=epoch, files=files)
    return BackupMark(time_s=0)


def _decode_files(listed: object) -> dict[str, ListedFile] | None:
    if not isinstance(listed, dict):
        return None
    files = {}
    for name, entry in listed.items():
        found = re.fullmatch(r"([0-9]{1,19}) ([0-9a-f]{8})", entry) if isinstance(entry, str) else None
        if found is None or not is_listable(name):
            return None
        files[name] = ListedFile(int(found[1]), int(found[2], 16))
    return files


def is_listable(name: str) -> bool:
    """Whether a relative path is of a kind that a backup lists. `cp BACKUP/*` omits its hidden files."""
    return re.fullmatch(r"(?:[\w.-]+-[0-9]+/\.?)?\w[\w.-]{0,200}", name, re.ASCII) is not None


def moment_text(time_s: int) -> str:
    if not time_s:
        return "an unknown time"
    return datetime.fromtimestamp(time_s, UTC).strftime("%Y-%m-%d %H:%M:%S UTC")


def is_replaced_folder(name: str) -> bool:
    return name.startswith(f"{REPLACED_TOPIC}-") and name.endswith(STRAY_SUFFIX)


def incomplete_reason(disk: Disk, root: str) -> str | None:
    """Return why nothing may use a directory that a backup or a restore has not finished, or None."""
    if disk.exists(f"{root}/{RESTORING_FILE}"):
        return f"the restore of {root} did not finish; run `barnabas restore` again"
    if disk.exists(f"{root}/{INCOMPLETE}"):
        return f"{root} is a backup that did not finish, so it may lack records; use another one"
    return None


def last_backup_s(directory: LogDirectory) -> int:
    """Return the time in LAST_BACKUP_FILE; 0 if that is missing or unreadable."""
    try:
        with closing(directory.disk.open_readonly(f"{directory.path}/{LAST_BACKUP_FILE}")) as file:
            return max(0, int(file.read_at(0, 20)))
    except OSError, ValueError:
        return 0
