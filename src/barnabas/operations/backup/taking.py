"""The steps of a backup: hold the source, copy it, verify the copy as `doctor` would, and publish it."""

import os
import tempfile
import time
from collections.abc import Sequence
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from barnabas.metadata.formatting import META_PROPERTIES
from barnabas.metadata.image import ConfigResourceType
from barnabas.metadata.metadata_log import DIRECTORY_NAME
from barnabas.net.local_client import LocalConnection, NoBrokerError, socket_path
from barnabas.operations.backup import merging, running, stopped
from barnabas.operations.backup.copying import (
    FAILURES,
    Copy,
    OnProgress,
    list_files,
    partition_count,
    verify,
    write_copies,
)
from barnabas.operations.backup.destination import Destination, require_unused
from barnabas.operations.backup.source import BackupError, Source
from barnabas.operations.offline.doctor.examination import Examination
from barnabas.storage.backup_marks import LAST_BACKUP_FILE, incomplete_reason
from barnabas.storage.segment import LOG_SUFFIX
from barnabas.storage.swap_files import is_offset
from barnabas.system.disk import Disk, OsDisk

_RESPONSE_TIMEOUT_S: Final = 600


@dataclass(frozen=True, slots=True, kw_only=True)
class Backup:
    """A finished backup.

    Attributes:
        time_s: the moment that it shows, in seconds since 1970.
        directories: by the broker's directory, where its copy is.
        remote_offsets: by tiered partition, the offsets that only the remote tier has.
    """

    time_s: int
    directories: dict[str, str]
    partitions: int
    size_bytes: int
    remote_offsets: dict[str, range]
    warnings: list[str]


def back_up(
    roots: Sequence[str], path: str, *, separate: bool, wait_s: float | None, on_progress: OnProgress
) -> Backup:
    """Back up a standalone broker to `path`, or raise BackupError and leave nothing there.

    Args:
        roots, path: absolute.
        separate: write each directory to a numbered one below `path`, instead of merging them.
        wait_s: wait this long for a running broker, and never lock a stopped one.
    """
    disk = OsDisk()
    destination = Destination(disk, path)
    try:
        require_unused(disk, path)
        with ExitStack() as hold:
            source = _hold(disk, roots, wait_s, hold)
            _check_paths(source, roots, path)
            is_merged = len(source.directories) > 1 and not separate
            directories = [merging.merged(source)] if is_merged else source.directories
            places = [f"/{number + 1}" if separate else "" for number in range(len(source.directories))]
            destination.create(sum(directory.size_bytes for directory in directories))
            copies = [
                Copy(directory, destination, destination.path + place)
                for directory, place in zip(directories, places, strict=False)
            ]
            size_bytes = write_copies(source, copies, on_progress)
        if is_merged:
            merging.assign_all_partitions(disk, destination.path)
            destination.read_again(f"{destination.path}/{DIRECTORY_NAME}")
        found, warnings = verify(
            copies, on_progress, advice="Check the original with `barnabas doctor --live`"
        )
        remote_offsets = _remote_offsets(disk, found)
        for copy in copies:
            list_files(disk, copy)
        on_progress("syncing", 0, 0)
        destination.publish()
    except FAILURES as error:
        raise BackupError(str(error)) from error
    finally:
        destination.discard()
    try:
        _note_backup(source)
    except OSError as error:
        warnings.append(f"the broker's metric will not show this backup: {error}")
    return Backup(
        time_s=source.time_s,
        directories={one.path: path + place for one, place in zip(source.directories, places, strict=True)},
        partitions=partition_count(found),
        size_bytes=size_bytes,
        remote_offsets=remote_offsets,
        warnings=warnings,
    )


def _hold(disk: Disk, roots: Sequence[str], wait_s: float | None, hold: ExitStack) -> Source:
    deadline_s = time.monotonic() + (wait_s or 0)
    while (broker := _connect(roots)) is None and wait_s is not None:
        if time.monotonic() >= deadline_s:
            raise BackupError(f"no broker of this user ran on {roots[0]} within {wait_s:g} s")
        time.sleep(0.2)
    if broker is not None:
        return hold.enter_context(running.held_by(hold.enter_context(closing(broker))))
    for root in roots:
        if reason := incomplete_reason(disk, root):
            raise BackupError(reason)
        if META_PROPERTIES not in disk.list_dir(root):
            raise BackupError(f"{root} is not a data directory: it has no {META_PROPERTIES}")
    return hold.enter_context(stopped.locked(disk, roots))


def _connect(roots: Sequence[str]) -> LocalConnection | None:
    for root in roots:
        with suppress(NoBrokerError):
            return LocalConnection(socket_path(root), _RESPONSE_TIMEOUT_S)
    return None


def _check_paths(source: Source, roots: Sequence[str], path: str) -> None:
    own = [directory.path for directory in source.directories]
    for root in roots:
        if not any(os.path.samefile(root, one) for one in own):
            raise BackupError(f"{root} is not one of this broker's directories: {', '.join(own)}")
    for root in own:
        if Path(path).resolve().is_relative_to(Path(root).resolve()):
            raise BackupError(f"{path} is inside the data directory {root}; name one outside")


def _remote_offsets(disk: Disk, found: Examination) -> dict[str, range]:
    assert found.cluster.image is not None
    offsets = {}
    for target, _ in found.partitions:
        configs = found.cluster.image.config(ConfigResourceType.TOPIC, target.topic)
        if configs.get("remote.storage.enable", "").strip().lower() == "true":
            stems = (name.removesuffix(LOG_SUFFIX) for name in disk.list_dir(target.path))
            if remote := range(target.log_start_offset, int(min(filter(is_offset, stems), default=0))):
                offsets[target.name] = remote
    return offsets


def _note_backup(source: Source) -> None:
    fd, temporary = tempfile.mkstemp(".tmp", LAST_BACKUP_FILE, source.metadata.path)
    try:
        with open(fd, "w", encoding="ascii") as file:
            if hasattr(os, "fchmod"):
                os.fchmod(fd, 0o644)  # root may be making the backup
            file.write(f"{source.time_s}\n")
        os.replace(temporary, f"{source.metadata.path}/{LAST_BACKUP_FILE}")
    finally:
        Path(temporary).unlink(missing_ok=True)
