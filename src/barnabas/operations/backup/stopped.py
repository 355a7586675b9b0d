"""Describes the directories of a stopped broker, which stay locked while they are copied."""

import os
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager

from barnabas.admin_socket.local_backup import CLUSTER_PROCEDURE
from barnabas.base.broker_files import Backup, Place, kind_of
from barnabas.base.uuids import uuid_text
from barnabas.controller.directory_changes import directory_of
from barnabas.metadata.metadata_log import DIRECTORY_NAME
from barnabas.operations.backup.source import BackupError, Directory, Files, FileStart, Source
from barnabas.operations.offline.doctor.backup_mark import compare_mark, listed_files
from barnabas.operations.offline.doctor.cluster import Cluster, read_cluster
from barnabas.operations.offline.doctor.directory import OFFSET_FILES
from barnabas.operations.offline.doctor.findings import Severity
from barnabas.storage.backup_marks import MARK_FILE
from barnabas.storage.checkpoints.directory_checkpoints import CLEAN_SHUTDOWN_FILE, read_if_there
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.log_manager import LOCK_FILE
from barnabas.storage.partition_directory import parse_future_name, parse_name
from barnabas.storage.segment import LOG_SUFFIX
from barnabas.system.disk import Disk, DiskFile
from barnabas.system.file_calls import create_for_directory_owner, literal


@contextmanager
def locked(disk: Disk, roots: Sequence[str]) -> Iterator[Source]:
    """Lock all of a standalone broker's directories, and describe them. Raises BackupError, OSError."""
    with ExitStack() as stack:
        locks = {}
        for root in roots:
            create_for_directory_owner(f"{root}/{LOCK_FILE}")  # Apache Kafka deletes it at shutdown
            lock = disk.lock(f"{root}/{LOCK_FILE}")
            if lock is None:
                raise BackupError(
                    f"{root} is in use, but no broker responds there. Name the first of log.dirs, and use "
                    f"--wait for a broker that is starting. If it is a controller, {CLUSTER_PROCEDURE}"
                )
            locks[root] = stack.enter_context(closing(lock))
        yield describe(disk, locks)


def describe(disk: Disk, locks: Mapping[str, DiskFile | None]) -> Source:
    """Describe directories, given each one's lock if that is held. Raises BackupError, OSError."""
    directories = {root: _describe(disk, root) for root in locks}
    for root, lock in locks.items():
        if lock is not None:  # opening the file again can release the lock
            directories[root].files[LOCK_FILE] = lock.read_at(0, lock.size())
    cluster = read_cluster(disk, list(locks))
    warnings = _require_marked_logs(disk, cluster, list(directories.values()))
    if cluster.metadata_root is None:
        raise BackupError(
            "there is no metadata log. Name all of log.dirs, and metadata.log.dir if it is set. "
            f"If you did, {CLUSTER_PROCEDURE}"
        )
    _require_whole(cluster)
    _forget_deleted(cluster, list(directories.values()))
    _settle_moves(list(directories.values()))
    return Source(
        directories=list(directories.values()),
        metadata=directories[cluster.metadata_root],
        time_s=int(time.time()),
        warnings=warnings,
        has_crashed=any(
            one.logs.keys() - {DIRECTORY_NAME} and CLEAN_SHUTDOWN_FILE not in one.files
            for one in directories.values()
        ),
    )


def _require_marked_logs(disk: Disk, cluster: Cluster, directories: Sequence[Directory]) -> list[str]:
    """Raise BackupError if a backup has lost records, which the copy's new mark would hide.

    Its segments are not read here: their checksums are compared while they are copied.

    Returns:
        A warning for each other file that differs from the backup's list, or for a list that is not used.
    """
    warnings = []
    for directory in directories:
        root = directory.path
        for name, listed in listed_files(disk, root, cluster.metadata_root or root).items():
            if name.endswith(LOG_SUFFIX):
                directory.checksums[f"{root}/{name}"] = listed.crc32c
        for finding in compare_mark(disk, root, cluster.image, cluster.metadata_root, reads_segments=False):
            has_moved = any(os.path.basename(finding.file) in other.logs for other in directories)
            if finding.severity is Severity.DAMAGE and not has_moved:
                raise BackupError(
                    f"{finding.file} {finding.cause}; use another copy, or see `barnabas doctor`"
                )
            if finding.severity is not Severity.DAMAGE:
                warnings.append(f"{finding.file} {finding.cause}")
    return warnings


def _require_whole(cluster: Cluster) -> None:
    """Raise BackupError unless these are all the directories of a standalone broker's last run."""
    for finding in cluster.findings:
        advice = f"If it is a controller, {CLUSTER_PROCEDURE}"
        if os.path.exists(f"{cluster.metadata_root}/{MARK_FILE}"):
            advice = "Use another backup, or see `barnabas doctor`"
        raise BackupError(f"{finding.file}: {finding.cause}. {advice}")
    assert cluster.image is not None
    node_id = next(iter(cluster.properties.values())).node_id
    partitions = (one for topic in cluster.image.topics.values() for one in topic.partitions.values())
    used = {directory_of(partition, node_id) for partition in partitions}
    if None in used and node_id in cluster.image.brokers:  # such a partition can be in any directory
        used.update(cluster.image.brokers[node_id].log_dirs)
    for directory_id in filter(None, used - {one.directory_id for one in cluster.properties.values()}):
        raise BackupError(
            f"the broker has another log directory, with directory.id {uuid_text(directory_id)}; "
            "name all of log.dirs before the destination"
        )


def _describe(disk: Disk, root: str) -> Directory:
    directory = Directory(path=root, files=_files_in(root, Place.ROOT))
    for name in OFFSET_FILES:
        if (offsets := read_if_there(LogDirectory(disk, root), name)) is not None:
            directory.checkpoints[name] = offsets
    for name in disk.list_dir(root):
        if (parse_name(name) or parse_future_name(name)) and disk.is_dir(f"{root}/{name}"):
            directory.logs[name] = _files_in(f"{root}/{name}", Place.ANY_LOG)
    return directory


def _files_in(path: str, place: Place) -> Files:
    """List the files to copy, also unknown ones. `.deleted` and `.swap` files are evidence of a crash."""
    files: Files = {}
    with os.scandir(literal(path)) as entries:
        for entry in entries:
            if not entry.is_file():
                continue
            kind = kind_of(entry.name, place)
            if kind is None or kind.backup not in (Backup.NEVER, Backup.REWRITTEN):
                files[entry.name] = FileStart(f"{path}/{entry.name}", entry.stat().st_size)
    return files


def _forget_deleted(cluster: Cluster, directories: Sequence[Directory]) -> None:
    """Remove the checkpoints' entries of deleted partitions, which remain after a crash."""
    assert cluster.image is not None
    for directory in directories:
        for offsets in directory.checkpoints.values():
            for key in [key for key in offsets if cluster.image.partition(*key) is None]:
                del offsets[key]


def _settle_moves(directories: Sequence[Directory]) -> None:
    """Leave out the copies of unfinished moves, unless one has just replaced its original."""
    for directory in directories:
        for name in list(directory.logs):
            key = parse_future_name(name)
            if key is not None and any(str(key) in other.logs for other in directories):
                del directory.logs[name]
