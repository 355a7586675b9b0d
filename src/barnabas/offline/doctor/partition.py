"""Checks every file of a partition directory against its batches, the checkpoints and the metadata.

The batches are read once. Indexes, producers and leader epochs are compared during that pass, so memory is
bounded by the index files of one segment and the producers of one partition.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from barnabas.base.errors import DecodeError
from barnabas.base.uuids import uuid_text
from barnabas.offline.doctor.batches import GoodBatch, SegmentPlace, SegmentScan
from barnabas.offline.doctor.epochs import EpochRuns, check_epoch_file
from barnabas.offline.doctor.findings import Finding, Fix, Loss, PartitionReport, Severity
from barnabas.offline.doctor.indexes import OffsetIndexCheck, TimeIndexCheck, TransactionIndexCheck
from barnabas.offline.doctor.metadata_files import check_metadata_files
from barnabas.offline.doctor.producers import ProducerTracker
from barnabas.offline.doctor.rewriting import REBUILD_MARKER
from barnabas.offline.dump.decoded_records import decoder_for
from barnabas.protocol.record_batch import parse_records
from barnabas.storage.checkpoints.checkpoint_file import LEADER_EPOCH_FILE
from barnabas.storage.partition_metadata import FILE_NAME as PARTITION_METADATA_FILE
from barnabas.storage.partition_metadata import PartitionMetadataError, read_topic_id
from barnabas.storage.producer_state import snapshots
from barnabas.storage.segment import (
    INDEX_SUFFIX,
    LOG_SUFFIX,
    RELATIVE_OFFSET_MAX,
    SEGMENT_SUFFIXES,
    TIME_INDEX_SUFFIX,
    TRANSACTION_INDEX_SUFFIX,
)
from barnabas.storage.segment_files import DELETED_SUFFIX
from barnabas.storage.swap_files import CLEANED_SUFFIX, SWAP_SUFFIX, is_left_by_restore, is_offset
from barnabas.system.disk import Disk

EVERYTHING = 2**63 - 1
METADATA_TOPIC = "__cluster_metadata"
_METADATA_FILES = re.compile(
    r"\d{20}-\d{10}\.checkpoint(\.part|\.deleted)?|bootstrap\.checkpoint|quorum-state"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class PartitionToExamine:
    """A partition directory to examine, with its context from the checkpoints and the metadata.

    Attributes:
        clean: the broker shut down cleanly, so all files must be complete.
        live: a broker may be writing, so incomplete data is not an error.
        compacted: offsets may be missing.
        recovery_point: the offset up to which the log was synced; None if it is not checkpointed.
        log_start_offset: from the checkpoint; 0 if it has no entry.
        topic_id: from the metadata; None if unknown.
    """

    path: str
    topic: str
    partition: int
    clean: bool = False
    live: bool = False
    compacted: bool = False
    recovery_point: int | None = None
    log_start_offset: int = 0
    topic_id: bytes | None = None

    @property
    def name(self) -> str:
        return f"{self.topic}-{self.partition}"


@dataclass(slots=True, kw_only=True)
class _Files:
    bases: list[int] = field(default_factory=list)
    snapshots: list[int] = field(default_factory=list)
    names: set[str] = field(default_factory=set)


def examine_partition(disk: Disk, question: PartitionToExamine) -> PartitionReport:
    """Check all files of a partition. Raises OSError if one cannot be read."""
    report = PartitionReport(path=question.path, name=question.name)
    files = _classify_files(disk, question, report)
    _Examination(disk, question, report, files).run()
    _check_topic_id(disk, question, report, files)
    if question.topic == METADATA_TOPIC:
        last_epoch = report.epochs[-1][0] if report.epochs else -1
        report.add_all(check_metadata_files(disk, question.path, last_epoch))
    return report


def _classify_files(disk: Disk, target: PartitionToExamine, report: PartitionReport) -> _Files:
    files = _Files()
    names = disk.list_dir(target.path)
    files.names = set(names)
    left = 0
    for name in names:
        stem, dot, ending = name.partition(".")
        suffix = dot + ending
        if suffix == LOG_SUFFIX and is_offset(stem):
            files.bases.append(int(stem))
        elif suffix == snapshots.SUFFIX and is_offset(stem):
            files.snapshots.append(int(stem))
        elif suffix in SEGMENT_SUFFIXES and is_offset(stem):
            if stem + LOG_SUFFIX not in files.names:
                report.add(_leftover(target, name, "belongs to no segment; startup deletes it"))
        elif name in (LEADER_EPOCH_FILE, PARTITION_METADATA_FILE, stem + snapshots.BATCHES_SUFFIX) or (
            target.topic == METADATA_TOPIC and _METADATA_FILES.fullmatch(name)
        ):
            continue
        elif name.endswith((DELETED_SUFFIX, CLEANED_SUFFIX, SWAP_SUFFIX)):
            left += 1
        elif name == REBUILD_MARKER:
            path, cause = f"{target.path}/{name}", "a repair was interrupted, so derived files may be wrong"
            report.add(
                Finding(severity=Severity.DERIVED, kind="leftover", file=path, cause=cause, fix=Fix.REBUILD)
            )
        elif is_left_by_restore(name):
            report.add(_leftover(target, name, "is left from an interrupted write; startup deletes it"))
        elif suffix in SEGMENT_SUFFIXES:
            report.add(
                Finding(
                    severity=Severity.START,
                    kind="unknown-name",
                    file=f"{target.path}/{name}",
                    cause="is named like a segment, but without 20 digits: Apache Kafka cannot load this log",
                    fix=Fix.SET_ASIDE,
                )
            )
        else:
            report.add(_leftover(target, name, "is not a partition file; brokers ignore it"))
    if left:
        cause = f"{left} files are left over from deletion or compaction; startup cleans them up"
        report.add(Finding(severity=Severity.NOTE, kind="leftover", file=target.path, cause=cause))
    files.bases.sort()
    return files


def _leftover(target: PartitionToExamine, name: str, cause: str) -> Finding:
    return Finding(severity=Severity.NOTE, kind="leftover", file=f"{target.path}/{name}", cause=cause)


def _check_topic_id(disk: Disk, target: PartitionToExamine, report: PartitionReport, files: _Files) -> None:
    path = f"{target.path}/{PARTITION_METADATA_FILE}"
    wrong = None
    try:
        report.topic_id = read_topic_id(disk, target.path)
    except PartitionMetadataError as error:
        wrong = str(error)
    if wrong is None and report.topic_id is not None and not _is_as_written(disk, path, report.topic_id):
        wrong = "has an invalid format: Apache Kafka would not load the log"
    if wrong is None and report.topic_id is None and target.topic != METADATA_TOPIC:
        wrong = "is empty" if PARTITION_METADATA_FILE in files.names else "is missing"
        if not report.batches:
            return  # it is written before the first record
    known = target.topic_id
    if wrong is None and None not in (known, report.topic_id) and known != report.topic_id:
        wrong = "has a different topic id than the metadata: a broker marks the partition as stray"
    if wrong is not None:
        fix = Fix.REBUILD if known is not None else Fix.NONE
        report.add(
            Finding(severity=Severity.START, kind="partition-metadata", file=path, cause=wrong, fix=fix)
        )


def _is_as_written(disk: Disk, path: str, topic_id: bytes) -> bool:
    file = disk.open_readonly(path)
    try:
        lines = file.read_at(0, 1024).decode("utf-8", "replace").splitlines()
    finally:
        file.close()
    return lines == ["version: 0", f"topic_id: {uuid_text(topic_id)}"]


class _Examination:
    """Checks a partition's segments, indexes, producer snapshots and leader epochs in one pass."""

    def __init__(
        self, disk: Disk, target: PartitionToExamine, report: PartitionReport, files: _Files
    ) -> None:
        self._disk = disk
        self._target = target
        self._report = report
        self._files = files
        self._next_offset = files.bases[0] if files.bases else 0
        self._producers = ProducerTracker(
            disk,
            target.path,
            knows_all=self._next_offset == 0 and bool(files.bases),
            gaps=target.compacted,
        )
        self._snapshots = sorted(files.snapshots)
        self._epochs = EpochRuns()
        self._epoch = -1  # of the last valid batch
        self._decode = decoder_for(target.topic)
        self._first_corruption: Finding | None = None

    def run(self) -> None:
        report, bases = self._report, self._files.bases
        report.log_start_offset = report.log_end_offset = self._next_offset
        for number, base in enumerate(bases):
            limit = bases[number + 1] if number + 1 < len(bases) else None
            self._segment(base, limit)
        report.log_end_offset = self._next_offset
        self._compare_snapshots(None)
        self._check_end()
        report.add_all(self._epochs.findings(self._epoch_entries(), self._epochs_incomplete_from()))
        report.epochs = self._epochs.first_offsets()
        report.cut_loss = self._cut_loss()

    def _segment(self, base: int, limit: int | None) -> None:
        target, report = self._target, self._report
        stem = f"{target.path}/{base:020d}"
        path = stem + LOG_SUFFIX
        if base != self._next_offset:
            self._between_segments(path, base)
        file = self._disk.open_readonly(path)
        try:
            place = SegmentPlace(
                path=path,
                base_offset=base,
                limit=limit,
                gaps=target.compacted,
                synced_to=self._synced_to(),
                recovery_point=target.recovery_point,
            )
            scan = SegmentScan(file, place, max(base, self._next_offset))
            finished = target.clean and not target.live
            offsets = OffsetIndexCheck(self._disk, stem + INDEX_SUFFIX, base, clean=finished)
            times = TimeIndexCheck(
                self._disk, stem + TIME_INDEX_SUFFIX, base, clean=finished, sealed=limit is not None
            )
            transactions = TransactionIndexCheck(self._disk, stem + TRANSACTION_INDEX_SUFFIX, base)
            for batch in scan:
                self._collect_findings(scan)
                self._batch(batch, base, path)
                offsets.batch(batch)
                times.batch(batch)
            self._collect_findings(scan)
            self._next_offset = scan.next_offset
            report.segments += 1
            report.size_bytes += file.size()
        finally:
            file.close()
        offsets.finish()
        times.finish()
        unfinished = limit is None and not finished
        transactions.finish(self._producers.aborted, may_lack=unfinished, may_keep=target.compacted)
        self._producers.aborted.clear()
        if limit is None and target.live:
            return  # the active segment's indexes are written when it rolls
        for index in (offsets, times):
            if not index.exists:
                report.add(index.finding("is missing; startup rebuilds it"))
        for findings in (offsets.findings(), times.findings(), transactions.findings()):
            report.add_all(findings)

    def _between_segments(self, path: str, base: int) -> None:
        due = self._next_offset
        if base < due:
            cause = f"begins with offset {base}, the previous segment ends at {due - 1}"
        elif self._target.compacted:
            return
        else:
            cause = f"offsets {due} to {base - 1} are missing before it, and the topic is not compacted"
        self._producers.mark_uncertain()
        self._report.add(
            Finding(severity=Severity.DAMAGE, kind="offset-gap", file=path, offset=due, cause=cause)
        )

    def _synced_to(self) -> int:
        target = self._target
        if target.live:
            return 0
        return EVERYTHING if target.clean else max(target.recovery_point or 0, 0)

    def _collect_findings(self, scan: SegmentScan) -> None:
        for found in scan.findings:
            finding = self._with_lost_end(replace(found, leader_epoch=self._epoch))
            self._report.add(finding)
            if finding.fix in (Fix.CUT, Fix.DROP) or finding.kind == "offset-gap":
                self._producers.mark_uncertain()
                self._first_corruption = self._first_corruption or finding
        scan.findings.clear()

    def _with_lost_end(self, finding: Finding) -> Finding:
        """Return a corrupt tail's finding with DROP in place of CUT, so the repair keeps the log end offset.

        That needs a recovery point or a snapshot that shows where the log ended; otherwise it is unchanged.
        """
        if finding.fix is not Fix.CUT or finding.severity is not Severity.DAMAGE:
            return finding
        ends = [self._target.recovery_point or 0, *(self._files.snapshots if self._target.clean else ())]
        end = max((one for one in ends if one - self._files.bases[-1] <= RELATIVE_OFFSET_MAX), default=0)
        if (records := end - finding.loss.first_offset) <= 0:
            return finding
        return replace(
            finding, fix=Fix.DROP, loss=replace(finding.loss, last_offset=end - 1, records=records)
        )

    def _batch(self, batch: GoodBatch, segment_base: int, path: str) -> None:
        header = batch.header
        self._compare_snapshots(header.base_offset)
        self._epoch = header.partition_leader_epoch
        self._report.batches += 1
        self._report.records += header.records_count
        self._epochs.batch(header.partition_leader_epoch, header.base_offset, path, batch.position)
        self._producers.batch(batch, segment_base)
        if self._decode is not None and not header.is_control:
            self._decode_records(batch, path)

    def _compare_snapshots(self, next_base: int | None) -> None:
        """Check the producer snapshots up to the offset `next_base`; None checks all that remain."""
        end = self._next_offset if next_base is None else next_base
        while self._snapshots and (self._snapshots[0] <= end or next_base is None):
            offset = self._snapshots.pop(0)
            path = f"{self._target.path}/{offset:020d}{snapshots.SUFFIX}"
            if next_base is None and offset > self._report.log_end_offset:
                self._report.add(
                    Finding(
                        severity=Severity.DERIVED,
                        kind="producer-snapshot",
                        file=path,
                        fix=Fix.REBUILD,
                        cause=f"is for offset {offset}, the log ends at {self._report.log_end_offset}",
                    )
                )
                continue
            self._report.add_all(self._producers.compare(self._disk, path))

    def _decode_records(self, batch: GoodBatch, path: str) -> None:
        assert self._decode is not None
        try:
            records = parse_records(batch.content, 0, batch.header)
        except DecodeError:
            return
        for record in records:
            problem = self._decode(record).get("undecodable")
            if problem is not None:
                is_metadata = self._target.topic == METADATA_TOPIC
                self._report.add(
                    Finding(
                        severity=Severity.START if is_metadata else Severity.NOTE,
                        kind="internal-record",
                        file=path,
                        position=batch.position,
                        offset=record.offset,
                        cause=f"the record of {self._target.topic} cannot be decoded: {problem}",
                    )
                )

    def _check_end(self) -> None:
        target, report = self._target, self._report
        if target.clean and not self._files.snapshots and not self._producers.is_empty:
            report.add(
                Finding(
                    severity=Severity.DERIVED,
                    kind="producer-snapshot",
                    file=target.path,
                    fix=Fix.REBUILD,
                    cause="the log has producers and no snapshot: after a clean shutdown none would be known",
                )
            )
        if target.live or target.recovery_point is None:
            return
        # A corrupt end has its own finding.
        if report.written_end_offset == report.log_end_offset < target.recovery_point:
            missing = target.recovery_point - report.log_end_offset
            report.add(
                Finding(
                    severity=Severity.DAMAGE,
                    kind="log-end",
                    file=target.path,
                    offset=report.log_end_offset,
                    cause=f"the log ends there, but was synced up to {target.recovery_point}",
                    leader_epoch=self._epoch,
                    loss=Loss(
                        first_offset=report.log_end_offset,
                        last_offset=target.recovery_point - 1,
                        records=missing,
                    ),
                )
            )

    def _epoch_entries(self) -> Sequence[tuple[int, int]] | None:
        """Check leader-epoch-checkpoint and return its entries; None if it is missing or corrupt."""
        target = self._target
        if LEADER_EPOCH_FILE not in self._files.names:
            return None
        entries, finding = check_epoch_file(
            self._disk,
            f"{target.path}/{LEADER_EPOCH_FILE}",
            self._epochs.first_offsets(),
            report=self._report,
            log_start_offset=max(target.log_start_offset, self._report.log_start_offset),
            may_lack_from=self._epochs_incomplete_from(),
            compacted=target.compacted,
        )
        if finding is not None:
            self._report.add(finding)
        return entries

    def _epochs_incomplete_from(self) -> int | None:
        """Return the offset from which leader-epoch-checkpoint may lack epochs; None if it is complete."""
        target = self._target
        return None if target.clean and not target.live else max(target.recovery_point or 0, 0)

    def _cut_loss(self) -> Loss:
        first = self._first_corruption
        if first is None or first.offset is None:
            return Loss()
        size = 0
        for base in self._files.bases:
            path = f"{self._target.path}/{base:020d}{LOG_SUFFIX}"
            if path == first.file:
                size += self._disk.size(path) - (first.position or 0)
            elif path > first.file:
                size += self._disk.size(path)
        last = self._report.log_end_offset - 1
        return Loss(
            first_offset=first.offset,
            last_offset=max(last, first.loss.last_offset),
            size_bytes=size,
            records=max(last, first.loss.last_offset) - first.offset + 1,
        )
