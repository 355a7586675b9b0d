"""Reads and writes index files. New entries are appended; a truncation rewrites the file."""

from barnabas.system.disk import Disk, rewrite


def read_entries(disk: Disk, path: str) -> bytes | memoryview:
    file = disk.open_readonly(path)
    try:
        return file.read_at(0, file.size())
    finally:
        file.close()


def write_entries(disk: Disk, path: str, entries: bytes, written_bytes: int) -> None:
    """Write `entries` at position `written_bytes`, or replace the content if that is negative. No sync."""
    file = disk.open(path, create=True)
    try:
        if written_bytes < 0:
            rewrite(file, entries)
        elif entries:
            file.write_at(written_bytes, [entries])
    finally:
        file.close()
