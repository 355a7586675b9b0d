"""The files and folders by which a data directory shows its backups and restores."""

import json
from contextlib import closing
from dataclasses import asdict, dataclass
from datetime import UTC, datetime
from typing import Final

from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.partition_directory import STRAY_SUFFIX, parse_name
from barnabas.system.disk import Disk

INCOMPLETE: Final = "INCOMPLETE_BACKUP"
"""A directory, so that Apache Kafka refuses to start beside it too."""

RESTORING_FILE: Final = f"{INCOMPLETE}/RESTORE"
"""Exists while a restore replaces the directory's entries."""

REPLACED_TOPIC: Final = "__barnabas_replaced"
"""A restore keeps what it replaces in a `-stray` folder of this topic, which no broker serves or deletes."""

MARK_FILE: Final = ".barnabas-backup"
"""A `BackupMark` as JSON. It is a file, so Apache Kafka and earlier releases ignore it."""

MARK_FILES: Final = (MARK_FILE, "barnabas-backup.json")
"""The mark has two copies. `cp BACKUP/*` omits the hidden one, and 0.10.0 reads and updates no other."""

LAST_BACKUP_FILE: Final = ".barnabas-last-backup"
"""Beside the metadata log: the moment that the last good backup shows, in decimal seconds since 1970."""

_MARK_VERSION: Final = 1
_MARK_BYTES_MAX: Final = 256 * 1024 * 1024
"""Enough for a million partitions with the longest names."""

_TIME_S_MAX: Final = 2**35
_EPOCH_MAX: Final = 2_100_000_000


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupMark:
    """Says that a directory is a backup, or a copy of one, on which no new history has begun.

    Attributes:
        time_s: the moment that the backup shows, in seconds since 1970; 0 if the mark is corrupt.
        logs: the names of the directory's partitions, including that of the metadata log.
        replaced_epoch: the highest leader epoch of the data that a restore replaced; None in a backup.
    """

    time_s: int
    logs: tuple[str, ...] = ()
    replaced_epoch: int | None = None

    def encode(self) -> bytes:
        return json.dumps({"version": _MARK_VERSION} | asdict(self), indent=0).encode() + b"\n"


def mark_paths(disk: Disk, root: str) -> list[str]:
    """Return the copies of the mark that a directory has. The first one counts."""
    return [f"{root}/{name}" for name in MARK_FILES if disk.exists(f"{root}/{name}")]


def read_mark(disk: Disk, root: str) -> BackupMark | None:
    """Return a directory's mark, or None without one. A corrupt one still counts. Raises OSError."""
    paths = mark_paths(disk, root)
    if not paths:
        return None
    with closing(disk.open_readonly(paths[0])) as file:
        return decode_mark(file.read_at(0, min(file.size(), _MARK_BYTES_MAX)))


def decode_mark(content: bytes) -> BackupMark:
    try:
        fields = json.loads(content)
    except (ValueError, RecursionError):
        fields = None
    match fields:
        case {"time_s": int(time_s), "logs": list(logs), "replaced_epoch": int() | None as epoch} if (
            0 < time_s < _TIME_S_MAX
            and 0 <= (epoch or 0) < _EPOCH_MAX
            and all(isinstance(name, str) and "/" not in name and parse_name(name) for name in logs)
        ):
            return BackupMark(time_s=time_s, logs=tuple(logs), replaced_epoch=epoch)
    return BackupMark(time_s=0)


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
    except (OSError, ValueError):
        return 0
