"""Compares a backup's directory with the partitions and files that its mark lists."""

import os
from collections.abc import Callable, Iterator
from dataclasses import replace

from barnabas.metadata.image import MetadataImage
from barnabas.metadata.metadata_log import DIRECTORY_NAME
from barnabas.operations.offline.doctor.findings import Finding, damage, derived, note
from barnabas.storage.backup_marks import BackupMark, ListedFile, describe_file, mark_paths, read_mark
from barnabas.storage.partition_directory import parse_name
from barnabas.storage.repair.replacement import segments_in
from barnabas.storage.segment import LOG_SUFFIX
from barnabas.storage.swap_files import is_offset
from barnabas.system.disk import Disk, write_file_durably

BACKUP_FILE = "backup-file"


def compare_mark(
    disk: Disk,
    root: str,
    image: MetadataImage | None,
    metadata_root: str | None,
    *,
    reads_segments: bool = True,
) -> Iterator[Finding]:
    """Yield a finding for each listed directory that is missing, and for each file that differs.

    Raises:
        OSError: a file cannot be read.
    """
    mark = read_mark(disk, root)
    if mark is None:
        return
    if not mark.time_s:
        cause = "is corrupt, so the backup's time and its lists of partitions and files are unknown"
        yield note("backup-mark", mark_paths(disk, root)[0], cause)
    for name in mark.logs:
        key = parse_name(name)
        if key is None or disk.is_dir(f"{root}/{name}"):
            continue
        if name == DIRECTORY_NAME:
            kind = "missing-metadata"
        elif image is None or image.partition(*key) is not None:
            kind = "missing-log"
        else:
            continue  # a broker that does not know the mark has deleted it
        cause = "is missing, although the backup had it"
        yield damage(kind, f"{root}/{name}", cause)
    listed = listed_files(disk, root, metadata_root or root)
    if mark.files and not listed:
        cause = "is older than the end of the metadata log, so no file is compared with its list"
        yield note("backup-mark", mark_paths(disk, root)[0], cause)
    yield from compare_files(disk, root, listed, reads_segments=reads_segments)


def listed_files(disk: Disk, root: str, metadata_root: str) -> dict[str, ListedFile]:
    """Return the files that a directory must have, by their relative path. Raises OSError.

    There are none if it is no backup, if its release wrote no list, or if a broker has run on it since.
    """
    mark, of_metadata = read_mark(disk, root), read_mark(disk, metadata_root)
    if mark is None or (of_metadata is not None and _has_grown(disk, metadata_root, of_metadata)):
        return {}
    return mark.files


def listed_segments(listed: dict[str, ListedFile]) -> dict[str, list[int]]:
    """Return the base offsets of the listed segments that have records, by partition."""
    bases: dict[str, list[int]] = {}
    for name, file in listed.items():
        folder, _, stem = name.removesuffix(LOG_SUFFIX).partition("/")
        if file.size and is_offset(stem):
            bases.setdefault(folder, []).append(int(stem))
    return bases


def _has_grown(disk: Disk, root: str, mark: BackupMark) -> bool:
    """Whether the metadata log has grown. Every startup adds to it, and Apache Kafka's leaves the mark."""
    folder = f"{root}/{DIRECTORY_NAME}"
    listed = sorted(
        name for name in mark.files if name.startswith(DIRECTORY_NAME) and name.endswith(LOG_SUFFIX)
    )
    present = segments_in(disk, folder) if listed and disk.is_dir(folder) else []
    if not present:
        return False
    return (present[-1], disk.size(present[-1])) > (f"{root}/{listed[-1]}", mark.files[listed[-1]].size)


def compare_files(
    disk: Disk, root: str, listed: dict[str, ListedFile], *, reads_segments: bool = True
) -> Iterator[Finding]:
    """Read the listed files, and yield a finding for each that differs. Raises OSError."""
    for name, expected in listed.items():
        path = f"{root}/{name}"
        if not disk.is_dir(os.path.dirname(path)):
            continue  # the partition has a finding
        if not disk.exists(path):
            cause = "is missing, although the backup had it"
        elif (size := disk.size(path)) != expected.size:
            cause = f"has {size} bytes, but had {expected.size} in the backup"
        elif (reads_segments or not name.endswith(LOG_SUFFIX)) and describe_file(disk, path) != expected:
            cause = "does not have the checksum that it had in the backup"
        else:
            continue
        has_records = name.endswith(LOG_SUFFIX) and expected.size
        yield damage(BACKUP_FILE, path, cause) if has_records else derived(BACKUP_FILE, path, cause)


def unlist(disk: Disk, root: str, is_outdated: Callable[[str], bool]) -> None:
    """Take off a backup's list the files that a repair has changed, given their paths. Raises OSError."""
    mark = read_mark(disk, root)
    if mark is None:
        return
    files = {name: listed for name, listed in mark.files.items() if not is_outdated(f"{root}/{name}")}
    if files != mark.files:
        for path in mark_paths(disk, root):
            write_file_durably(disk, path, replace(mark, files=files).encode())
