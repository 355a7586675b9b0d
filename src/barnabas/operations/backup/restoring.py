"""The steps of a restore: copy the backup into the data directory, verify the copy, and only then swap.

The copy is always marked, so its first startup begins a new history. The mark also has the highest leader
epoch of what was replaced, which holds however wrong the clock is.
"""

import os
import secrets
import time
from collections.abc import Sequence
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass, field, replace
from itertools import count, takewhile
from pathlib import Path

from barnabas.controller.history import highest_epoch
from barnabas.metadata.formatting import META_PROPERTIES
from barnabas.operations.backup import stopped
from barnabas.operations.backup.comparing import compare
from barnabas.operations.backup.copying import (
    FAILURES,
    Copy,
    OnProgress,
    partition_count,
    verify,
    write_copies,
)
from barnabas.operations.backup.destination import Destination
from barnabas.operations.backup.source import BackupError, FileStart, Source
from barnabas.operations.backup.target import Target
from barnabas.operations.offline.doctor.cluster import read_cluster
from barnabas.storage.backup_marks import incomplete_reason, is_replaced_folder, read_mark
from barnabas.storage.expiry_hold_file import HOLD_FILE
from barnabas.storage.log_manager import LOCK_FILE
from barnabas.storage.segment import LOG_SUFFIX
from barnabas.system import owners
from barnabas.system.disk import Disk, DiskFile, OsDisk


@dataclass(frozen=True, slots=True, kw_only=True)
class Restored:
    """A finished restore.

    Attributes:
        time_s: the moment that the backup shows, in seconds since 1970.
        owner: the user who owns the files.
        replaced: the folders with what the data directories held before.
        removed_topics, removed_groups: those in `replaced` that the backup lacks, as far as it is readable.
        expiry_hold: the file that suspends expiry for a day.
    """

    time_s: int
    partitions: int
    size_bytes: int
    owner: str
    replaced: list[str]
    warnings: list[str]
    removed_topics: list[str] = field(default_factory=list)
    removed_groups: list[str] = field(default_factory=list)
    expiry_hold: str = ""


def restore(
    backup: str, paths: Sequence[str], *, owner: owners.Owner | None, on_progress: OnProgress
) -> Restored:
    """Restore a backup, or a copy of a stopped broker's directory, to the data directories `paths`.

    Args:
        backup, paths: without symbolic links. Directories beyond those that the backup has are emptied.
        owner: by default that of the first directory, or of the backup if root owns that directory.
    Raises:
        BackupError: nothing was changed, unless the directories now refuse to start.
    """
    disk = OsDisk()
    unique = time.strftime("%Y%m%d%H%M%S", time.gmtime()) + secrets.token_hex(9)
    targets = [Target(disk, path, unique) for path in paths]
    try:
        with ExitStack() as stack:
            roots = _directories_of(disk, backup, paths)
            _check_paths(disk, backup, paths)
            source = _read(disk, list(roots.values()), stack)
            for target in targets:
                stack.callback(target.close)
                target.open()
            if owner is None and owners.is_root():
                present = owners.owner_of(paths[0])
                owner = present if present.uid else owners.owner_of(source.metadata.path)
            copies, filled = [], [target for target in targets if target.path in roots]
            for directory, target in zip(source.directories, filled, strict=True):
                destination = Destination(disk, target.staging)
                stack.callback(destination.discard)
                destination.create(directory.size_bytes)
                copies.append(Copy(directory, destination, target.staging))
            size_bytes = write_copies(source, copies, on_progress, replaced_epoch=_used_epoch(disk, targets))
            found, warnings = verify(copies, on_progress, advice="Check the backup with `barnabas doctor`")
            on_progress("syncing", 0, 0)
            for copy in copies:
                if owner is not None:
                    owners.give_contents(copy.path, owner)
                copy.destination.publish()
            _swap(targets, owner)
            replaced = [target.replaced for target in targets if target.replaced]
            removed = compare(disk, replaced=replaced, backup=list(roots.values()))
            return Restored(
                time_s=source.time_s,
                partitions=partition_count(found),
                size_bytes=size_bytes,
                owner=owners.user_name(owners.owner_of(f"{filled[0].path}/{META_PROPERTIES}").uid),
                replaced=replaced,
                warnings=[*source.warnings, *warnings, *removed.warnings],
                expiry_hold=f"{filled[0].path}/{HOLD_FILE}",
                removed_topics=removed.topics,
                removed_groups=removed.groups,
            )
    except FAILURES as error:
        raise BackupError(str(error)) from error


def _directories_of(disk: Disk, backup: str, paths: Sequence[str]) -> dict[str, str]:
    """Return the source of each data directory that gets one.

    That is the backup itself, the numbered directories that `backup --separate` wrote in it, or the folders
    in which one restore kept what it replaced.
    """
    if not disk.is_dir(backup):
        raise BackupError(f"{backup} is not a directory")
    parent, name = os.path.split(backup)
    if parent in paths and is_replaced_folder(name):
        return {path: f"{path}/{name}" for path in paths if disk.is_dir(f"{path}/{name}")}
    is_single = META_PROPERTIES in disk.list_dir(backup)
    roots = [backup] if is_single else list(takewhile(disk.is_dir, (f"{backup}/{n}" for n in count(1))))
    for root in (backup, *roots):
        if reason := incomplete_reason(disk, root):
            raise BackupError(reason)
    if not roots:
        raise BackupError(f"{backup} is not a backup: it has no {META_PROPERTIES}")
    if len(paths) < len(roots):
        raise BackupError(f"{backup} has {len(roots)} directories; name a data directory for each, in order")
    return dict(zip(paths, roots, strict=False))


def _check_paths(disk: Disk, backup: str, paths: Sequence[str]) -> None:
    for path in paths:
        for other in (backup, *(one for one in paths if one != path)):
            if Path(path).is_relative_to(other):
                raise BackupError(f"{path} is {other} or inside it; name another data directory")
        if Path(backup).is_relative_to(path) and not is_replaced_folder(
            Path(backup).relative_to(path).parts[0]
        ):
            raise BackupError(f"{backup} is inside the data directory {path}; move it elsewhere")
        if _is_backup(disk, path) and not _is_backup(disk, backup):
            raise BackupError(
                f"{path} is itself a backup. Name the backup first and the data directory last, "
                "or move this one away"
            )


def _is_backup(disk: Disk, path: str) -> bool:
    marks = (read_mark(disk, root) for root in (path, f"{path}/1"))
    return any(mark is not None and mark.replaced_epoch is None for mark in marks)


def _read(disk: Disk, roots: Sequence[str], stack: ExitStack) -> Source:
    """Describe the backup, and keep brokers from starting on it."""
    locks: dict[str, DiskFile | None] = dict.fromkeys(roots)
    for root in roots:
        if disk.exists(f"{root}/{LOCK_FILE}"):
            with suppress(OSError):  # it may be on a read-only volume
                if (lock := disk.lock(f"{root}/{LOCK_FILE}")) is None:
                    raise BackupError(f"{root} is in use; copy a running broker with `barnabas backup`")
                locks[root] = stack.enter_context(closing(lock))
    source = stopped.describe(disk, locks)
    mark = read_mark(disk, source.metadata.path)
    return replace(source, time_s=(mark and mark.time_s) or _last_write_s(source))


def _last_write_s(source: Source) -> int:
    """Return when a segment was last written, which is all that a copy without a mark says of its time."""
    return max(
        (
            int(os.path.getmtime(content.path))
            for directory in source.directories
            for files in directory.logs.values()
            for name, content in files.items()
            if name.endswith(LOG_SUFFIX) and isinstance(content, FileStart)
        ),
        default=source.time_s,
    )


def _used_epoch(disk: Disk, targets: Sequence[Target]) -> int:
    """Return the highest leader epoch in the data directories, and in what earlier restores replaced."""
    epochs = [0]
    for target in targets:
        for root in (target.path, *target.replaced_folders()):
            with suppress(*FAILURES):  # damage may be the reason for the restore
                if mark := read_mark(disk, root):
                    epochs.append(mark.replaced_epoch or 0)
                if image := read_cluster(disk, [root]).image:
                    epochs.append(highest_epoch(image))
    return max(epochs)


def _swap(targets: Sequence[Target], owner: owners.Owner | None) -> None:
    """Take each step in all directories before the next, so that no broker starts on a mixture."""
    for target in targets:
        target.block()
    for target in targets:
        target.move_aside()
    for target in targets:
        target.move_in(owner)
    for target in targets:
        target.unblock()
