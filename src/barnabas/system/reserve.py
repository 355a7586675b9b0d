"""Files that hold bytes and inodes of a volume, so that deleting them makes room on a full one.

`.barnabas-reserve` holds the bytes, and each empty `.barnabas-reserve.N` an inode. They are plain files,
because Apache Kafka refuses to start beside an unknown directory, and `-N` would make them look like
partitions. Nothing is synced: a reserve that a power failure shortens is measured and filled again.
"""

from __future__ import annotations

import os
from contextlib import suppress
from typing import BinaryIO, Final, NamedTuple

from barnabas.base import broker_files
from barnabas.system import file_calls
from barnabas.system.features import REFUSED
from barnabas.system.modes import closed_opener

FILE_NAME: Final = broker_files.RESERVE.name
FULL_MARKER: Final = broker_files.DISK_FULL.name
"""Exists while the reserve is given up. Without it, a restart would let producers take the freed room."""

UNLIMITED: Final = 2**62
_PIECE_BYTES: Final = 1 << 20


def full_below_bytes(total_bytes: int) -> int:
    """Return the free bytes below which a volume of this size is full."""
    return min(8 << 20, total_bytes // 32)


class Room(NamedTuple):
    """An amount of a volume's two resources."""

    size_bytes: int = 0
    inodes: int = 0

    def plus(self, other: Room, times: int = 1) -> Room:
        return Room(self.size_bytes + times * other.size_bytes, self.inodes + times * other.inodes)

    def quarter(self) -> Room:
        return Room(self.size_bytes // 4, self.inodes // 4)

    def at_most(self, other: Room) -> Room:
        return Room(*map(min, self, other, strict=True))

    def at_least(self, other: Room) -> Room:
        return Room(*map(max, self, other, strict=True))

    def covers(self, other: Room) -> bool:
        return self.at_least(other) == self


def volume_room(path: str) -> tuple[Room, Room]:
    """Return the total and the usable room of a path's volume; UNLIMITED for what it does not count."""
    total_bytes, free_bytes = file_calls.space(path)
    found = os.statvfs(path) if hasattr(os, "statvfs") else None
    sizes = (total_bytes, free_bytes) if total_bytes else (UNLIMITED, UNLIMITED)
    inodes = UNLIMITED, UNLIMITED
    if found and 0 <= found.f_favail <= found.f_files > 0:  # CephFS reports -1 free inodes
        inodes = found.f_files, found.f_favail
    return Room(sizes[0], inodes[0]), Room(sizes[1], inodes[1])


def is_reserve_file(name: str) -> bool:
    return name == FILE_NAME or (name.startswith(f"{FILE_NAME}.") and name[len(FILE_NAME) + 1 :].isdigit())


def _held_bytes(found: os.stat_result) -> int:
    """A sparse copy of the file, as from a backup, holds less than its length."""
    return min(found.st_size, getattr(found, "st_blocks", UNLIMITED) * 512)


def mark_full(directory: str, *, is_full: bool) -> None:
    """Create or delete a directory's FULL_MARKER, if that is possible."""
    with suppress(OSError):
        if is_full:
            open(f"{directory}/{FULL_MARKER}", "ab", opener=closed_opener).close()
        else:
            os.unlink(f"{directory}/{FULL_MARKER}")


def measure(directory: str) -> Room:
    """Return what a directory's reserve holds. Raises OSError."""
    names = set(filter(is_reserve_file, os.listdir(directory)))
    size_bytes = _held_bytes(os.stat(f"{directory}/{FILE_NAME}")) if FILE_NAME in names else 0
    return Room(size_bytes, len(names - {FILE_NAME}))


def resize(directory: str, wanted: Room) -> None:
    """Make a directory's reserve hold `wanted`; with nothing, delete its files. Raises OSError."""
    present = set(filter(is_reserve_file, os.listdir(directory)))
    spares = {f"{FILE_NAME}.{number}" for number in range(wanted.inodes)}
    for name in present - spares - ({FILE_NAME} if wanted.size_bytes else set()):
        with suppress(FileNotFoundError):
            os.unlink(f"{directory}/{name}")
    if wanted.size_bytes:
        path = f"{directory}/{FILE_NAME}"
        with open(path, "r+b" if FILE_NAME in present else "xb", buffering=0, opener=closed_opener) as file:
            _allocate(file, wanted.size_bytes)
    for name in spares - present:
        open(f"{directory}/{name}", "xb", opener=closed_opener).close()


def _allocate(file: BinaryIO, size_bytes: int) -> None:
    before = os.fstat(file.fileno())
    if before.st_size > size_bytes:
        file.truncate(size_bytes)
    if hasattr(os, "posix_fallocate"):
        try:
            os.posix_fallocate(file.fileno(), 0, size_bytes)
        except OSError as error:
            if error.errno not in REFUSED:
                raise
    if _held_bytes(os.fstat(file.fileno())) < size_bytes:
        # There is no such call, or it reserves nothing, as on ZFS. Zeros would be compressed away.
        position = file.seek(_held_bytes(before))
        while position < size_bytes:
            position += file.write(os.urandom(min(_PIECE_BYTES, size_bytes - position)))
