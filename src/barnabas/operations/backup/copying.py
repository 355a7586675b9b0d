"""Copies a source's directories with their marks, and verifies the copy as `doctor` would."""

import os
from collections.abc import Callable, Sequence
from contextlib import closing
from dataclasses import replace
from typing import Final, NamedTuple

from barnabas.base.broker_files import KINDS
from barnabas.base.errors import ApiError
from barnabas.metadata.metadata_log import TOPIC as METADATA_TOPIC
from barnabas.metadata.records import MetadataError
from barnabas.operations.backup.destination import Destination
from barnabas.operations.backup.source import BackupError, Directory, Files, Source
from barnabas.operations.offline.doctor.directory import RootReport
from barnabas.operations.offline.doctor.examination import Examination, examine_locked
from barnabas.operations.offline.doctor.findings import GONE_SEGMENT, Severity
from barnabas.storage.backup_marks import INCOMPLETE, MARK_FILES, BackupMark, is_listable, read_mark
from barnabas.storage.expiry_hold_file import HOLD_ALL, HOLD_FILE
from barnabas.storage.loading.segment_check import UnsupportedLogError
from barnabas.storage.partition_directory import parse_name
from barnabas.system.disk import Disk, rewrite

FAILURES: Final = (OSError, MetadataError, ApiError, UnsupportedLogError)
"""What reading and writing data directories can raise, besides BackupError."""

OnProgress = Callable[[str, int, int], None]
"""Receives the stage, and how much of how much is done: bytes when "copying", logs when "verifying"."""


class Copy(NamedTuple):
    """A directory, and the path at or directly below a created destination to which it is copied."""

    directory: Directory
    destination: Destination
    path: str


def write_copies(
    source: Source, copies: Sequence[Copy], on_progress: OnProgress, *, replaced_epoch: int | None = None
) -> int:
    """Give each directory its mark and copy it. Return the number of bytes.

    The first directory also gets the file that suspends expiry, so that works however the copy is put back.
    """
    copies[0].directory.files.pop(HOLD_FILE, None)
    copies[0].directory.files = {HOLD_FILE: HOLD_ALL} | copies[0].directory.files
    for directory, _, _ in copies:
        logs = tuple(sorted(filter(parse_name, directory.logs)))
        mark = BackupMark(time_s=source.time_s, logs=logs, replaced_epoch=replaced_epoch)
        marks: Files = dict.fromkeys(MARK_FILES, mark.encode())
        for name in marks:
            directory.files.pop(name, None)
        directory.files = marks | directory.files  # before meta.properties
    total_bytes, done_bytes = sum(one.directory.size_bytes for one in copies), 0

    def on_copied(size_bytes: int) -> None:
        nonlocal done_bytes
        done_bytes += size_bytes
        on_progress("copying", done_bytes, total_bytes)
        source.keep_alive()

    for directory, destination, path in copies:
        destination.write(directory, path, on_copied)
    return total_bytes


def list_files(disk: Disk, copy: Copy) -> None:
    """Add the files that were written to the marks of a verified copy."""
    mark, prefix = read_mark(disk, copy.path), f"{copy.path}/"
    assert mark is not None
    written = {path.removeprefix(prefix): one for path, one in copy.destination.written.items()}
    unlisted = {kind.name for kind in KINDS if not kind.is_listed}
    files = {name: one for name, one in written.items() if is_listable(name) and name not in unlisted}
    for name in MARK_FILES:
        with closing(disk.open(prefix + name)) as file:
            rewrite(file, replace(mark, files=files).encode())


def verify(copies: Sequence[Copy], on_progress: OnProgress, *, advice: str) -> tuple[Examination, list[str]]:
    """Examine the copies. Return the result, and a warning for each gap, and each file to rebuild.

    Raises:
        BackupError: a copy is damaged. The message ends with `advice`.
    """
    found = Examination(roots=[RootReport(path=one.path) for one in copies])
    examine_locked(found, jobs=1, on_progress=lambda _, done, count: on_progress("verifying", done, count))
    warnings = []
    for finding in found.all_findings():
        is_harmless = finding.severity is Severity.NOTE and finding.kind != GONE_SEGMENT
        if is_harmless or os.path.basename(finding.file) == INCOMPLETE:
            continue
        text = f"{finding.file}: {finding.cause}"
        for one in copies:
            text = text.replace(f"{one.destination.path}/", "")
        if finding.kind == GONE_SEGMENT:
            warnings.append(f"{text}, as an option of `barnabas doctor`")
        elif finding.severity is Severity.DERIVED:
            warnings.append(f"{text}; `barnabas doctor --repair lossless` rebuilds it")
        else:
            raise BackupError(f"the copy is damaged: {text}. {advice}")
    return found, warnings


def partition_count(found: Examination) -> int:
    return sum(target.topic != METADATA_TOPIC for target, _ in found.partitions)
