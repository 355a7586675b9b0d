"""Examines all of a broker's directories, with partitions spread over a process pool.

Threads would not help: checksums run in C, but iterating over batches does not.
"""

import errno
import os
import stat
from collections.abc import Callable, Collection, Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field, replace

from barnabas.base.uuids import uuid_text
from barnabas.metadata.takeover import tiered_topics
from barnabas.operations.offline.doctor.backup_mark import compare_mark
from barnabas.operations.offline.doctor.cluster import Cluster, read_cluster
from barnabas.operations.offline.doctor.directory import (
    RootReport,
    compare_checkpoints,
    compare_marker,
    examine_root,
    find_duplicate_partitions,
    partitions_to_examine,
)
from barnabas.operations.offline.doctor.findings import Finding, Fix, PartitionReport, Severity, damage
from barnabas.operations.offline.doctor.partition import METADATA_TOPIC, PartitionToExamine, examine_partition
from barnabas.storage.backup_marks import incomplete_reason
from barnabas.storage.checkpoints.checkpoint_file import LEADER_EPOCH_FILE, CheckpointError, read_lines
from barnabas.storage.loading.segment_check import UnsupportedLogError
from barnabas.storage.log_manager import LOCK_FILE
from barnabas.storage.partition_metadata import FILE_NAME as PARTITION_METADATA_FILE
from barnabas.storage.producer_state.snapshots import SUFFIX as SNAPSHOT_SUFFIX
from barnabas.storage.segment import SEGMENT_SUFFIXES
from barnabas.system.disk import Disk, DiskFile, OsDisk
from barnabas.system.file_calls import literal
from barnabas.tiered.store import ObjectStore
from barnabas.tiered.topics import FILE_NAME as TIERED_TOPICS_FILE

_SPECIAL = (stat.S_IFIFO, stat.S_IFCHR, stat.S_IFBLK)
_FILE_ENDINGS = (*SEGMENT_SUFFIXES, SNAPSHOT_SUFFIX, LEADER_EPOCH_FILE, PARTITION_METADATA_FILE)

OnProgress = Callable[[PartitionReport, int, int], None]
"""A progress callback: receives a partition's report, the number done and the total."""


class CannotExamineError(Exception):
    """A directory is missing, in use or unreadable."""


@dataclass(slots=True, kw_only=True)
class Examination:
    """The doctor's results for all of a broker's log directories.

    Attributes:
        store: the remote tier, if the operator has named it.
        purges: with a store, the offsets of `tiered/purges.py`.
        purge_doubts: with a store, the reasons why those offsets may lack purges.
    """

    roots: list[RootReport] = field(default_factory=list)
    cluster: Cluster = field(default_factory=Cluster)
    partitions: list[tuple[PartitionToExamine, PartitionReport]] = field(default_factory=list)
    findings: list[Finding] = field(default_factory=list)
    store: ObjectStore | None = None
    purges: dict[tuple[bytes, int], int] = field(default_factory=dict)
    purge_doubts: list[str] = field(default_factory=list)

    def all_findings(self) -> Iterator[Finding]:
        yield from self.findings
        yield from self.cluster.findings
        for root in self.roots:
            yield from root.findings
        for _, report in self.partitions:
            yield from report.findings

    @property
    def is_clean(self) -> bool:
        """Whether there are no findings other than notes."""
        return all(finding.severity is Severity.NOTE for finding in self.all_findings())

    def release(self) -> None:
        for root in self.roots:
            if root.lock is not None:
                root.lock.close()
                root.lock = None


def lock_roots(disk: Disk, roots: Sequence[str], *, live: bool, must_lock: bool) -> list[DiskFile | None]:
    """Lock the directories so that no broker starts on them during the examination.

    Args:
        live: continue without the lock if a broker holds it.
        must_lock: create the lock file if it is missing.
    Raises:
        CannotExamineError: a directory is locked or missing.
    """
    locks: list[DiskFile | None] = []
    for root in roots:
        if not disk.is_dir(root):
            raise CannotExamineError(f"{root} is not a directory")
        if reason := incomplete_reason(disk, root):
            raise CannotExamineError(reason)
        path = f"{root}/{LOCK_FILE}"
        lock = None
        if must_lock or disk.exists(path):
            try:
                lock = disk.lock(path)
            except OSError as error:
                if must_lock:
                    raise CannotExamineError(f"{path}: {error}") from error
            else:
                if lock is None and not live:
                    for held in locks:
                        if held is not None:
                            held.close()
                    raise CannotExamineError(
                        f"{root} is in use: a broker or a tool holds {path}. Stop it, or use "
                        "--live, which skips a running broker's unfinished writes"
                    )
        locks.append(lock)
    return locks


def examine(
    roots: Sequence[str], *, jobs: int, live: bool, must_lock: bool, on_progress: OnProgress
) -> Examination:
    """Lock log directories as `lock_roots` does, and check them in `jobs` processes. The caller unlocks.

    Raises:
        CannotExamineError: a directory is missing, in use or unreadable.
    """
    locks = lock_roots(OsDisk(), roots, live=live, must_lock=must_lock)
    found = Examination(
        roots=[RootReport(path=path, lock=lock) for path, lock in zip(roots, locks, strict=True)]
    )
    try:
        examine_locked(found, jobs=jobs, live=live, on_progress=on_progress)
    except (OSError, UnsupportedLogError) as error:
        found.release()
        raise CannotExamineError(str(error)) from error
    return found


def examine_locked(
    found: Examination,
    *,
    jobs: int,
    live: bool = False,
    on_progress: OnProgress = lambda *_: None,
    changed: Collection[str] | None = None,
) -> None:
    """Replace the results in `found` with those of a new check. Raises OSError, UnsupportedLogError.

    Args:
        changed: the directories to read again. Others are only read if their context has changed.
    """
    disk, roots = OsDisk(), [root.path for root in found.roots]
    known = {_context(t): one for t, one in found.partitions if changed is not None and t.path not in changed}
    for path in roots:
        _refuse_special_files(path)
    found.roots = [replace(examine_root(disk, root.path), lock=root.lock) for root in found.roots]
    found.cluster, found.partitions = read_cluster(disk, roots), []
    targets: list[PartitionToExamine] = []
    for root in found.roots:
        compare_marker(root, found.cluster, disk)
        targets += partitions_to_examine(disk, root, found.cluster, live=live)
    found.findings = list(find_duplicate_partitions([(q.key, q.path) for q in targets if not _is_future(q)]))
    _examine_all([one for one in targets if _context(one) not in known], found, jobs, on_progress)
    note_tiers(found, found.partitions)
    known |= {_context(target): report for target, report in found.partitions}
    found.partitions = [(target, known[_context(target)]) for target in targets]
    if found.cluster.image is not None and found.cluster.image.features:
        # The metadata replays without them.
        for findings in [root.findings for root in found.roots] + [r.findings for _, r in found.partitions]:
            findings[:] = [
                replace(f, fix=Fix.SET_ASIDE) if f.kind == "metadata-snapshot" else f for f in findings
            ]
    for root in found.roots:
        logs = {
            target.key: report
            for target, report in found.partitions
            if target.path.rpartition("/")[0] == root.path and not _is_future(target)
        }
        compare_checkpoints(root, logs, live=live, cluster=found.cluster)
        reported = {finding.file for finding in root.findings if finding.kind == "missing-log"}
        of_mark = compare_mark(disk, root.path, found.cluster.image, found.cluster.metadata_root)
        root.findings += [finding for finding in of_mark if finding.file not in reported]
        # A log that is in another directory has moved.
        elsewhere = {f"{root.path}/{target.name}" for target, _ in found.partitions}
        root.findings = [f for f in root.findings if f.kind != "missing-log" or f.file not in elsewhere]


def _context(one: PartitionToExamine) -> object:
    return one.path, one.topic_id, one.compacted, one.log_start_offset, one.recovery_point, one.last_run


def missing_logs(found: Examination, is_wanted: Callable[[str], bool] = bool) -> dict[str, int]:
    """Return the path of each missing log whose name is wanted, with its highest checkpointed offset."""
    findings = (one for root in found.roots for one in root.findings if one.kind == "missing-log")
    # After a move, the checkpoints of two directories can name a log.
    by_name = {os.path.basename(one.file): one for one in sorted(findings, key=lambda one: one.loss.records)}
    return dict(sorted((one.file, one.loss.records) for name, one in by_name.items() if is_wanted(name)))


def note_tiers(found: Examination, partitions: Sequence[tuple[PartitionToExamine, PartitionReport]]) -> None:
    """Set `tier_doubt`. A broker of a cluster has no metadata on its disk, but lists its tiered topics."""
    names, ids = set(tiered_topics(found.cluster.image) if found.cluster.image else ()), set[str]()
    for root in found.roots if found.cluster.image is None else ():
        with suppress(CheckpointError):
            ids.update(read_lines(OsDisk(), f"{root.path}/{TIERED_TOPICS_FILE}") or ())
    for target, report in partitions:
        may_be_listed = uuid_text(report.topic_id) in ids if report.topic_id else bool(ids)
        if target.topic in names or (may_be_listed and target.topic != METADATA_TOPIC):
            report.tier_doubt = "repeat this command with --remote-url, which takes them from there"


def _is_future(target: PartitionToExamine) -> bool:
    return not target.path.endswith(f"/{target.name}")


def _examine_all(
    targets: Sequence[PartitionToExamine], found: Examination, jobs: int, on_progress: OnProgress
) -> None:
    def done(target: PartitionToExamine, report: PartitionReport) -> None:
        found.partitions.append((target, report))
        on_progress(report, len(found.partitions), len(targets))

    pool = None
    if jobs > 1 and len(targets) > 1:
        with suppress(OSError, NotImplementedError):  # its semaphores need a writable /dev/shm
            pool = ProcessPoolExecutor(min(jobs, len(targets)))
    if pool is None:
        for target in targets:
            done(target, _examine_one(target))
        return
    with pool:
        for target, report in zip(targets, pool.map(_examine_one, targets), strict=True):
            done(target, report)


def _examine_one(target: PartitionToExamine) -> PartitionReport:
    """Examine one partition. An I/O error becomes a finding, so that the others are still examined."""
    try:
        _require_regular_files(target.path)
        return examine_partition(OsDisk(), target)
    except OSError as error:
        report = PartitionReport(path=target.path, name=target.name, readable=False)
        cause = f"cannot be read: {error.strerror or error}"
        report.add(damage("unreadable", str(error.filename or target.path), cause))
        return report


def _refuse_special_files(root: str) -> None:
    """Raise OSError for a pipe or device in the log directory, or a special file in its metadata log."""
    with os.scandir(literal(root)) as entries:
        for entry in entries:
            if stat.S_IFMT(os.lstat(entry.path).st_mode) in _SPECIAL:
                raise OSError(errno.EINVAL, "it is not a regular file", entry.path)
    metadata = f"{root}/{METADATA_TOPIC}-0"
    if os.path.isdir(metadata):
        _require_regular_files(metadata)


def _require_regular_files(folder: str) -> None:
    """Raise OSError for a pipe, device or dangling link, or a directory named like a partition's file.

    Opening a pipe blocks until there is a writer, and reading a device may never end.
    """
    with os.scandir(literal(folder)) as entries:
        for entry in entries:
            is_link_or_special = not entry.is_file() and not entry.is_dir()
            if is_link_or_special or (entry.is_dir() and entry.name.endswith(_FILE_ENDINGS)):
                raise OSError(errno.EINVAL, "it is not a regular file", entry.path)
