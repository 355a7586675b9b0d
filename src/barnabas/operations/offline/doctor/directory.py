"""Checks one log directory: its entries, its clean shutdown marker and its offset checkpoints."""

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, field, replace

from barnabas.base.uuids import METADATA_TOPIC_ID
from barnabas.cluster.last_run import LastRun, read_last_run
from barnabas.metadata.formatting import BOOTSTRAP_CHECKPOINT
from barnabas.metadata.log_replay import known_end
from barnabas.metadata.metadata_log import DIRECTORY_NAME
from barnabas.metadata.snapshots import list_snapshots
from barnabas.operations.offline.doctor.backup_mark import listed_files, listed_segments
from barnabas.operations.offline.doctor.cluster import Cluster, cluster_in_lock_file
from barnabas.operations.offline.doctor.epochs import is_as_written
from barnabas.operations.offline.doctor.findings import (
    Finding,
    Fix,
    Loss,
    PartitionReport,
    Severity,
    at_startup,
    damage,
    derived,
    note,
)
from barnabas.operations.offline.doctor.metadata_files import check_snapshot
from barnabas.operations.offline.doctor.partition import METADATA_TOPIC, PartitionToExamine
from barnabas.storage.backup_marks import is_replaced_folder
from barnabas.storage.checkpoints import checkpoint_file
from barnabas.storage.checkpoints.checkpoint_file import CheckpointError
from barnabas.storage.checkpoints.directory_checkpoints import CLEAN_SHUTDOWN_FILE
from barnabas.storage.letter_case import as_in_metadata
from barnabas.storage.loading.evidence import DirectoryEvidence
from barnabas.storage.loading.last_use import is_own_run
from barnabas.storage.loading.verdict import Evidence
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.notes.damage_marks import UNTIERED, suspect_facts
from barnabas.storage.partition_directory import FSCK_DIRECTORY, VOLUME_DIRECTORIES, parse_name
from barnabas.storage.partition_metadata import (
    PartitionMetadataError,
    TornPartitionMetadataError,
    read_topic_id,
)
from barnabas.storage.repair.replacement import base_offset_of, segments_in
from barnabas.storage.topic_partition import TopicPartition
from barnabas.system.disk import Disk, DiskFile

OFFSET_FILES = (
    checkpoint_file.RECOVERY_POINT_FILE,
    checkpoint_file.LOG_START_OFFSET_FILE,
    checkpoint_file.HIGH_WATERMARK_FILE,
    checkpoint_file.CLEANER_OFFSET_FILE,
)
_SUFFIXED_DIRECTORY = re.compile(
    r"(?P<topic>.+)-(?P<partition>\d+)\.[0-9a-f]{32}-(?P<how>delete|future|stray)"
)
_SHORTENED_DIRECTORY = re.compile(r".+\.[0-9a-f]{32}-(delete|stray)")
_MARKER_BYTES_MAX = 4096


@dataclass(slots=True, kw_only=True)
class RootReport:
    """The state of a log directory, and the findings about it.

    Attributes:
        clean: whether it has a clean shutdown marker.
        broker_epoch: the epoch in that marker, if any.
        offsets: file name -> contents, for each checkpoint that is not corrupt.
        lock: held during the examination; None if it was not acquired.
    """

    path: str
    clean: bool = False
    broker_epoch: int | None = None
    offsets: dict[str, dict[TopicPartition, int]] = field(default_factory=dict)
    findings: list[Finding] = field(default_factory=list)
    lock: DiskFile | None = None

    def recovery_point(self, key: TopicPartition) -> int | None:
        return self.offsets.get(checkpoint_file.RECOVERY_POINT_FILE, {}).get(key)

    def evidence(self, disk: Disk, *, logs_move: bool) -> DirectoryEvidence:
        points = self.offsets.get(checkpoint_file.RECOVERY_POINT_FILE)
        if not disk.exists(f"{self.path}/{checkpoint_file.RECOVERY_POINT_FILE}"):
            points = None
        starts, marks, cleaned = (self.offsets.get(name, {}) for name in OFFSET_FILES[1:])
        return DirectoryEvidence(self.clean, points, starts, marks, cleaned, logs_move)

    def start_is_wrong(self, key: TopicPartition, log: PartitionReport) -> bool:
        """Return whether the checkpointed log start offset is beyond any offset that the log ever reached.

        Only a log that has not lost its end can show that, because the other checkpoints lag after a crash.
        """
        others = (checkpoint_file.RECOVERY_POINT_FILE, checkpoint_file.HIGH_WATERMARK_FILE)
        reached = max(self.offsets.get(name, {}).get(key, 0) for name in others)
        start = self.offsets.get(checkpoint_file.LOG_START_OFFSET_FILE, {}).get(key, 0)
        return log.segments > 0 and start > log.log_end_offset >= reached


def examine_root(disk: Disk, root: str) -> RootReport:
    """Read and check a log directory's clean shutdown marker, checkpoints and bootstrap snapshot."""
    report = RootReport(path=root)
    marker = f"{root}/{CLEAN_SHUTDOWN_FILE}"
    report.clean = disk.exists(marker)
    if report.clean:
        _check_marker(disk, marker, report)
    bootstrap = f"{root}/{BOOTSTRAP_CHECKPOINT}"
    if disk.exists(bootstrap):
        report.findings += check_snapshot(disk, bootstrap, is_newest=True)
    for name in OFFSET_FILES:
        path = f"{root}/{name}"
        try:
            offsets = checkpoint_file.read_offsets(disk, path)
            lines = checkpoint_file.offset_lines(offsets)
            if disk.exists(path) and disk.size(path) and not is_as_written(disk, path, lines):
                raise CheckpointError("it has an invalid format")
            report.offsets[name] = offsets
        except CheckpointError as error:
            cause = f"is corrupt and will be ignored: {error}"
            report.findings.append(derived("checkpoint", path, cause))
    return report


def _check_marker(disk: Disk, path: str, report: RootReport) -> None:
    with closing(disk.open_readonly(path)) as file:
        content = file.read_at(0, _MARKER_BYTES_MAX)
    try:
        fields = json.loads(content)
        is_right = (
            fields["version"] == 0 and isinstance(fields["brokerEpoch"], int) and fields["brokerEpoch"] >= -1
        )
        report.broker_epoch = fields["brokerEpoch"] if is_right else None
    except ValueError, KeyError, TypeError:
        is_right = False
    if not is_right and content:  # Kafka before 3.7 left it empty
        report.findings.append(
            derived("clean-marker", path, "is not a valid clean shutdown marker", Fix.SET_ASIDE)
        )


def partitions_to_examine(
    disk: Disk, report: RootReport, cluster: Cluster, *, live: bool
) -> Iterator[PartitionToExamine]:
    """Yield the partitions to examine, and record findings for the other subdirectories."""
    last_run = read_last_run(LogDirectory(disk, report.path)) if cluster.metadata_root is None else LastRun()
    epoch = cluster.last_run(report.path)
    noted = cluster_in_lock_file(disk, report.path, last_run.broker_epoch if epoch is None else epoch)
    brokers = cluster.image.brokers.values() if cluster.image else ()
    is_own = bool(noted) or any(is_own_run(one.incarnation_id) for one in brokers)
    of_root = report.evidence(disk, logs_move=len(cluster.properties) > 1)._replace(is_foreign=not is_own)
    is_untiered = is_own and not last_run.may_tier
    listed = listed_segments(listed_files(disk, report.path, cluster.metadata_root or report.path))
    for name in disk.list_dir(report.path):
        path = f"{report.path}/{name}"
        if not disk.is_dir(path) or (name == DIRECTORY_NAME and cluster.metadata_root is None):
            continue
        leaving = _SUFFIXED_DIRECTORY.fullmatch(name)
        key = parse_name(name)
        if leaving is not None or _SHORTENED_DIRECTORY.fullmatch(name):
            report.findings.append(_suffixed_finding(path, leaving["how"] if leaving else "delete"))
            if leaving is None or leaving["how"] != "future":
                continue
            key = TopicPartition(leaving["topic"], int(leaving["partition"]))
        if key is None:
            cause = "is not a partition directory and prevents Apache Kafka from starting"
            must_stay = name in VOLUME_DIRECTORIES and name != FSCK_DIRECTORY
            found = at_startup("unknown-name", path, cause, Fix.NONE if must_stay else Fix.SET_ASIDE)
            report.findings.append(
                replace(found, severity=Severity.NOTE) if name in VOLUME_DIRECTORIES else found
            )
            continue
        if cluster.image is not None and name == str(key):
            key = as_in_metadata(disk, report.path, key, cluster.image.topic_name)
            path = f"{report.path}/{key}"
        is_metadata = key.topic == METADATA_TOPIC
        cleaned = report.offsets.get(checkpoint_file.CLEANER_OFFSET_FILE, {})
        starts = report.offsets.get(checkpoint_file.LOG_START_OFFSET_FILE, {})
        _check_known(disk, report, cluster, key, path)
        config = cluster.log_config(
            key.topic, [*suspect_facts(disk, path), *([UNTIERED] if is_untiered else [])]
        )
        evidence = Evidence(compacted=True) if leaving else of_root.of(key, config)
        unsynced_from = None if report.clean else evidence.scan_from
        if is_metadata:
            evidence = Evidence(known_end=known_end(disk, path), gapless_from=0)
            unsynced_from = _metadata_unsynced_from(disk, report, cluster, path)
        yield PartitionToExamine(
            path=path,
            topic=key.topic,
            partition=key.partition,
            # The metadata log is synced on every append and has no checkpoint entry.
            clean=report.clean and not is_metadata and leaving is None,
            live=live,
            compacted=not is_metadata and (cluster.is_compacted(key.topic) or key in cleaned),
            recovery_point=None if is_metadata or leaving else report.recovery_point(key),
            log_start_offset=0 if is_metadata or leaving else starts.get(key, 0),
            topic_id=METADATA_TOPIC_ID if is_metadata else cluster.topic_id(key.topic),
            evidence=evidence,
            last_run=None if is_metadata or leaving else cluster.last_run(report.path),
            unsynced_from=unsynced_from,
            keeps_start=bool(last_run.incarnations),
            listed_segments=listed.get(name, ()),
        )


def _metadata_unsynced_from(disk: Disk, report: RootReport, cluster: Cluster, path: str) -> int | None:
    """Startup writes to the metadata log before it removes the clean shutdown marker."""
    if report.clean and report.broker_epoch in (None, -1, cluster.last_run(report.path)):
        return None
    return max((snapshot.end_offset for snapshot in list_snapshots(disk, path)), default=0)


def compare_marker(report: RootReport, cluster: Cluster, disk: Disk) -> None:
    """Record a finding if the clean shutdown marker is not from the last run that opened the logs."""
    marked, last_run = report.broker_epoch, cluster.last_run(report.path)
    if marked is None or last_run is None or marked in (-1, last_run):
        return
    if marked < last_run and cluster_in_lock_file(disk, report.path, marked) is not None:
        return  # a later startup registered, and was interrupted before it removed the marker
    path = f"{report.path}/{CLEAN_SHUTDOWN_FILE}"
    cause = f"has broker epoch {marked}, the metadata has {last_run}"
    report.findings.append(derived("clean-marker", path, cause, Fix.SET_ASIDE))


def _suffixed_finding(path: str, how: str) -> Finding:
    what = {
        "delete": "is being deleted; startup completes the deletion",
        "stray": "was marked as stray because it was not in the metadata; nothing reads it",
        "future": "is an unfinished move between log directories; the broker resumes it",
    }
    cause = what[how]
    if is_replaced_folder(path.rpartition("/")[2]):
        cause = "has the data that a restore replaced; delete it when you no longer need it"
    return note("leftover", path, cause)


def _check_known(disk: Disk, report: RootReport, cluster: Cluster, key: TopicPartition, path: str) -> None:
    image = cluster.image
    if image is None or key.topic == METADATA_TOPIC:
        return
    if image.partition(key.topic, key.partition) is None:
        is_deleted = _was_deleted(disk, cluster, path)
        if is_deleted or (not report.clean and _was_never_used(disk, path)):
            what = "belongs to a deleted topic" if is_deleted else "has no records and is not in the metadata"
            cause = f"{what}; Barnabas removes it at startup"
            report.findings.append(note("leftover", path, cause))
            return
        cause = "is not a partition in the metadata: startup marks it as stray"
        report.findings.append(at_startup("stray", path, cause))


def _was_deleted(disk: Disk, cluster: Cluster, path: str) -> bool:
    try:
        return read_topic_id(disk, path) in cluster.deleted_topic_ids
    except PartitionMetadataError, OSError:
        return False  # reported with the partition


def _was_never_used(disk: Disk, path: str) -> bool:
    """Whether a log has neither offsets nor a topic id, which is written before its first record."""
    try:
        if any(disk.size(one) or base_offset_of(one) for one in segments_in(disk, path)):
            return False
        return read_topic_id(disk, path) is None
    except (PartitionMetadataError, OSError) as error:
        return isinstance(error, TornPartitionMetadataError)


def compare_checkpoints(
    report: RootReport, logs: Mapping[TopicPartition, PartitionReport], *, live: bool, cluster: Cluster
) -> None:
    """Record a finding for each checkpoint entry that is inconsistent with its log."""
    for name, offsets in report.offsets.items():
        path = f"{report.path}/{name}"
        for key, offset in offsets.items():
            if key.topic == METADATA_TOPIC:
                continue
            log = logs.get(key)
            if log is None:
                _missing_log(report, path, key, offset, cluster)
            elif (
                log.readable
                and not log.is_other_topic
                and not live
                and (wrong := _mismatch(report, name, key, log))
            ):
                report.findings.append(derived("checkpoint", path, wrong))
    points = report.offsets.get(checkpoint_file.RECOVERY_POINT_FILE)
    if report.clean and not live and points is not None:
        path = f"{report.path}/{checkpoint_file.RECOVERY_POINT_FILE}"
        for key, log in logs.items():
            if key not in points and log.batches and not log.is_other_topic and key.topic != METADATA_TOPIC:
                report.findings.append(derived("checkpoint", path, f"has no entry for {key}"))


def _missing_log(report: RootReport, path: str, key: TopicPartition, offset: int, cluster: Cluster) -> None:
    known = cluster.image is not None and cluster.image.partition(*key) is not None
    name = path.rpartition("/")[2]
    if known and offset > 0:
        found = damage(
            "missing-log", f"{report.path}/{key}", f"is missing; {name} has offset {offset} for it"
        )
        report.findings.append(replace(found, loss=Loss.of(range(offset))))
    elif not known and cluster.image is not None:
        found = derived("checkpoint", path, f"names {key}, which is not in the metadata")
        # A deleted topic stays in a checkpoint until its next write, at the latest at shutdown.
        report.findings.append(found if report.clean else replace(found, severity=Severity.NOTE))


def _mismatch(root: RootReport, name: str, key: TopicPartition, log: PartitionReport) -> str | None:
    offset, end = root.offsets[name][key], log.log_end_offset
    if name == checkpoint_file.LOG_START_OFFSET_FILE:
        return f"{key} starts at {offset}, but ends at {end}" if root.start_is_wrong(key, log) else None
    if name == checkpoint_file.RECOVERY_POINT_FILE and offset > end:
        return None  # the log has a finding, and this is the evidence for it
    if not 0 <= offset <= end:
        return f"{key}: {offset}, the log ends at {end}"
    if name == checkpoint_file.RECOVERY_POINT_FILE and root.clean and offset != end:
        return f"{key}: {offset}, after a clean shutdown it must be the log end offset, {end}"
    return None


def find_duplicate_partitions(paths: Sequence[tuple[TopicPartition, str]]) -> Iterator[Finding]:
    """Yield a finding for each partition that exists in two log directories."""
    seen: dict[TopicPartition, str] = {}
    for key, path in paths:
        other = seen.setdefault(key, path)
        if other != path:
            cause = f"is also in {other}, which prevents startup; remove the copy with fewer records"
            yield at_startup("twin", path, cause)
