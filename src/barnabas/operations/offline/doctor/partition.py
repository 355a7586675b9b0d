"""Checks every file of a partition directory against its batches, the checkpoints and the metadata.

The files and the evidence are those of startup (`directory_survey.py`), so an interrupted compaction is read
as if it were finished.

The batches are read once. Indexes, producers and leader epochs are compared during that pass, so memory is
bounded by the index files of one segment and the producers of one partition.
"""

from collections.abc import Iterable, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, replace
from functools import partial

from barnabas.base import broker_files
from barnabas.base.broker_files import Place, kind_of
from barnabas.base.errors import ApiError, DecodeError
from barnabas.base.uuids import uuid_text
from barnabas.metadata.log_replay import known_end as metadata_known_end
from barnabas.operations.offline.doctor.batches import GoodBatch, SegmentPlace, SegmentScan, finding_of
from barnabas.operations.offline.doctor.epochs import check_epoch_file
from barnabas.operations.offline.doctor.findings import (
    GONE_SEGMENT,
    MISSING_START,
    Finding,
    Fix,
    Loss,
    PartitionReport,
    Severity,
    at_startup,
    damage,
    derived,
    lost,
    note,
)
from barnabas.operations.offline.doctor.indexes import abort_findings, index_findings
from barnabas.operations.offline.doctor.lost_markers import LostMarkers
from barnabas.operations.offline.doctor.metadata_files import check_metadata_files
from barnabas.operations.offline.doctor.overlaps import without_repair_if_overlapped
from barnabas.operations.offline.doctor.producers import ProducerTracker
from barnabas.operations.offline.dump.decoded_records import decoder_for
from barnabas.protocol.record_batch import parse_records
from barnabas.storage import quarantine
from barnabas.storage.checkpoints.checkpoint_file import LEADER_EPOCH_FILE
from barnabas.storage.indexes.aborts_check import AbortsCheck
from barnabas.storage.indexes.index_check import IndexCheck
from barnabas.storage.indexes.index_file import read_entries
from barnabas.storage.indexes.transaction_index import AbortedTransaction
from barnabas.storage.leader_epochs import UNDEFINED_EPOCH, EpochEntry
from barnabas.storage.loading.directory_survey import (
    DirectorySurvey,
    PartitionFiles,
    starts_with_gap,
    survey_directory,
)
from barnabas.storage.loading.evidence import unsynced_snapshots
from barnabas.storage.loading.gone_segments import gone_segments, gone_text
from barnabas.storage.loading.last_use import differs_in_one
from barnabas.storage.loading.missing_start import sort_early_segments, still_missing
from barnabas.storage.loading.segment_check import with_indexed_to
from barnabas.storage.loading.verdict import (
    Evidence,
    LogFiles,
    SegmentEnd,
    State,
    has_gap,
    judge,
    lost_start,
)
from barnabas.storage.notes import damage_marks, segment_notes
from barnabas.storage.old_formats import OLD_FORMAT, confirmed_start
from barnabas.storage.partition_metadata import FILE_NAME as PARTITION_METADATA_FILE
from barnabas.storage.partition_metadata import (
    TornPartitionMetadataError,
)
from barnabas.storage.producer_state import snapshots
from barnabas.storage.repair.quarantined import batches_only_in, old_log
from barnabas.storage.repair.replacement import base_offset_of, quarantined_segments, segments_in
from barnabas.storage.repair.survey import LOG_END, missing
from barnabas.storage.repair.unopened import read_epochs
from barnabas.storage.segment import (
    INDEX_SUFFIX,
    LOG_SUFFIX,
    RELATIVE_OFFSET_MAX,
    SEGMENT_SUFFIXES,
    TIME_INDEX_SUFFIX,
    TRANSACTION_INDEX_SUFFIX,
    file_stem,
)
from barnabas.storage.swap_files import LEFT_BY_SWAPS, SWAP_SUFFIX, is_left_by_restore
from barnabas.storage.topic_partition import TopicPartition
from barnabas.storage.verifier import Flaw, Verifier, epoch_at
from barnabas.system.disk import Disk

EVERYTHING = 2**63 - 1
METADATA_TOPIC = "__cluster_metadata"
QUARANTINE = "quarantine"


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
        evidence: from the log directory.
        last_run: see `synced_note.read_synced`.
        unsynced_from: without a clean shutdown, the offset from which startup rebuilds the derived files.
        keeps_start: it is a replica in a cluster; see `OpeningLog.keeps_start`.
        listed_segments: the base offsets of the segments with records that it had in a backup.
        uploads: where they end, and the aborted transactions that overlap the last of them.
    """

    path: str
    topic: str
    partition: int
    evidence: Evidence
    clean: bool = False
    live: bool = False
    compacted: bool = False
    recovery_point: int | None = None
    log_start_offset: int = 0
    topic_id: bytes | None = None
    last_run: int | None = None
    unsynced_from: int | None = None
    keeps_start: bool = False
    listed_segments: Sequence[int] = ()
    uploads: tuple[int, Sequence[AbortedTransaction]] = 0, ()

    @property
    def name(self) -> str:
        return f"{self.topic}-{self.partition}"

    @property
    def key(self) -> TopicPartition:
        return TopicPartition(self.topic, self.partition)


def examine_partition(disk: Disk, target: PartitionToExamine) -> PartitionReport:
    """Check all files of a partition. Raises OSError if one cannot be read."""
    survey = _survey(disk, target)
    report = PartitionReport(
        path=target.path, name=target.name, topic_id=survey.topic_id, is_other_topic=survey.is_other_topic,
        swaps=survey.swaps,
    )  # fmt: skip
    if survey.is_other_topic:
        target = replace(
            target, clean=False, compacted=True, recovery_point=None, log_start_offset=0, unsynced_from=0,
            listed_segments=(),
        )  # fmt: skip
    disk = survey.swaps.preview(disk)
    _report_files(target, report, survey)
    _report_swaps(target, report, survey)
    _Examination(disk, target, report, survey).run()
    _check_topic_id(disk, target, report, survey)
    _check_quarantine(disk, target, report, survey.files)
    if target.topic == METADATA_TOPIC:
        # The first flush of an epoch makes its quorum-state durable. A clean shutdown marker outlasts that.
        synced_to = metadata_known_end(disk, target.path)
        last_epoch = max((epoch for epoch, start in report.epochs if start < synced_to), default=-1)
        report.add_all(check_metadata_files(disk, target.path, last_epoch))
    return report


def _survey(disk: Disk, target: PartitionToExamine) -> DirectorySurvey:
    survey_for = partial(
        survey_directory, disk, target.path, disk.list_dir(target.path), target.evidence,
        last_run=target.last_run, is_live=target.live,
    )  # fmt: skip
    survey = survey_for(expected_topic_id=None if target.topic == METADATA_TOPIC else target.topic_id)
    if survey.is_other_topic and _is_corrupt_id(survey.topic_id, target.topic_id):
        return survey_for(expected_topic_id=survey.topic_id)  # a repair writes the right id
    return survey


def _is_corrupt_id(stored: bytes | None, expected: bytes | None) -> bool:
    return (
        stored is not None and expected is not None and differs_in_one(uuid_text(stored), uuid_text(expected))
    )


def _report_files(target: PartitionToExamine, report: PartitionReport, survey: DirectorySurvey) -> None:
    """Report the files that are no part of the log."""
    for name in survey.files.orphans:
        report.add(_leftover(target, name, "belongs to no segment"))
    for name in filter(is_left_by_restore, survey.files.leftovers):
        report.add(_leftover(target, name, "is left from an interrupted write; startup deletes it"))
    place = Place.METADATA_LOG if target.topic == METADATA_TOPIC else Place.PARTITION
    for name in survey.files.others:
        _, dot, ending = name.partition(".")
        kind = kind_of(name, place)
        if kind in (broker_files.REBUILD_MARKER, broker_files.SUSPECT):
            cause = "the broker found damage, or a repair was interrupted, so derived files may be wrong"
            report.add(derived("leftover", f"{target.path}/{name}", cause))
        elif dot + ending in SEGMENT_SUFFIXES:
            cause = "is named like a segment, but without 20 digits: Apache Kafka cannot load this log"
            report.add(at_startup("unknown-name", f"{target.path}/{name}", cause, Fix.SET_ASIDE))
        elif kind in (None, broker_files.TEMPORARY, broker_files.REWRITTEN):
            report.add(_leftover(target, name, "is not a partition file; brokers ignore it"))


def _report_swaps(target: PartitionToExamine, report: PartitionReport, survey: DirectorySurvey) -> None:
    """Report the interrupted deletions and compactions."""
    if survey.swaps.corrupt is not None:
        name, error = survey.swaps.corrupt
        cause = (
            f"startup cannot finish this compaction: {error}; move the file away if the segments that it "
            "replaces are still there, and take the suffix .deleted off those that have it; "
            f"otherwise rename it to {name.removesuffix(SWAP_SUFFIX)}"
        )
        report.add(damage("log", f"{target.path}/{name}", cause))
        return
    left = [name for name in survey.listed if name.endswith(LEFT_BY_SWAPS)]
    if count := sum(kind_of(name, Place.ANY_LOG) is not broker_files.DELETED_SNAPSHOT for name in left):
        cause = f"{count} files are left over from deletion or compaction; startup cleans them up"
        report.add(note("leftover", target.path, cause))
    for final, name in survey.swaps.renamed.items():
        if target.clean and final not in survey.listed:
            cause = "has a temporary name, although the broker shut down cleanly"
            report.add(derived("leftover", f"{target.path}/{name}", cause))


def _leftover(target: PartitionToExamine, name: str, cause: str) -> Finding:
    return note("leftover", f"{target.path}/{name}", cause)


def _check_quarantine(
    disk: Disk, target: PartitionToExamine, report: PartitionReport, files: PartitionFiles
) -> None:
    """Count the records that exist only in quarantine files, and see whether they continue the log."""
    names = [name for name in files.others if name.endswith(quarantine.SUFFIX)]
    segments, lacking = segments_in(disk, target.path), {}
    for path in quarantined_segments(disk, target.path) if names else ():
        lacking[path] = sum(one.records_count for one in batches_only_in(disk, path, segments))
    for name in names:
        count = lacking.get(f"{target.path}/{name}")
        cause = f"it has {count} records that the log lacks" if count else "you may delete it"
        report.add(_leftover(target, name, f"was removed from the log; dump-log reads it, and {cause}"))
    if any(lacking.values()) and (old := old_log(disk, target.path, is_compacted=target.compacted)):
        count, is_copy = (
            sum(lacking[path] for path, _ in old.values()),
            damage_marks.COPYING_FILE in files.names,
        )
        how = "--repair lossless" + f" --copy-from {target.path}" * (not is_copy)
        cause = f"{count} records up to offset {old[max(old)][1] - 1} exist only in its quarantine"
        found = note(QUARANTINE, target.path, f"{cause}; {how} puts them back")
        report.add(replace(found, severity=Severity.DAMAGE, fix=Fix.REBUILD) if is_copy else found)


def _check_topic_id(
    disk: Disk, target: PartitionToExamine, report: PartitionReport, survey: DirectorySurvey
) -> None:
    path = f"{target.path}/{PARTITION_METADATA_FILE}"
    wrong = None
    if (error := survey.topic_id_error) is not None:
        wrong = str(error)
        if isinstance(error, TornPartitionMetadataError) and not report.size_bytes + report.log_end_offset:
            cause = "names no topic id; the log is empty, so the broker rewrites it"
            report.add(_leftover(target, PARTITION_METADATA_FILE, cause))
            return
    if wrong is None and report.topic_id is not None and not _is_as_written(disk, path, report.topic_id):
        wrong = "has an invalid format: Apache Kafka would not load the log"
    if wrong is None and report.topic_id is None and target.topic != METADATA_TOPIC:
        wrong = "is empty" if PARTITION_METADATA_FILE in survey.listed else "is missing"
        if not report.batches:
            return  # it is written before the first record
    known = target.topic_id
    if known is not None and report.topic_id is not None and report.topic_id != known:
        wrong = "has a different topic id than the metadata"
        if not _is_corrupt_id(report.topic_id, known):
            stored = uuid_text(report.topic_id)
            wrong, known = f"has the id {stored} of another topic or cluster; move the directory away", None
    if wrong is not None:
        fix = Fix.REBUILD if known is not None else Fix.NONE
        report.add(at_startup("partition-metadata", path, wrong, fix))


def _is_as_written(disk: Disk, path: str, topic_id: bytes) -> bool:
    lines = bytes(read_entries(disk, path)).decode("utf-8", "replace").splitlines()
    return lines == ["version: 0", f"topic_id: {uuid_text(topic_id)}"]


class _Examination:
    """Checks a partition's segments, indexes, producer snapshots and leader epochs in one pass."""

    def __init__(
        self, disk: Disk, target: PartitionToExamine, report: PartitionReport, survey: DirectorySurvey
    ) -> None:
        self._disk = disk
        self._target = target
        self._report = report
        self._survey = survey
        files = self._files = survey.files
        self._next_offset = files.bases[0] if files.bases else 0
        self._producers = ProducerTracker(
            disk,
            target.path,
            knows_all=self._next_offset == 0 and bool(files.bases),
            gaps=target.compacted,
        )
        self._aborts = AbortsCheck()
        self._snapshots = sorted(files.snapshots)
        self._epochs = self._stored_epochs = read_epochs(disk, target.path)
        if (incomplete_from := self._epochs_incomplete_from()) is not None:
            self._epochs = [one for one in self._epochs if one.start_offset < incomplete_from]
            self._epochs.append(EpochEntry(UNDEFINED_EPOCH, incomplete_from))
        self._epoch = -1  # of the last valid batch
        self._epoch_ends: dict[int, int] = {}
        self._decode = decoder_for(target.topic)
        self._first_corruption: Finding | None = None
        self._evidence = survey.evidence
        is_recovered = not target.live and not self._evidence.clean
        self._rebuilt_from = target.unsynced_from if is_recovered else None
        self._unsynced_snapshots: set[int] = set()
        if self._rebuilt_from is not None:
            self._unsynced_snapshots = unsynced_snapshots(
                files.snapshots, set(files.bases), self._rebuilt_from
            )
        self._findings = damage_marks.read_findings(disk, target.path)
        self._lost_segments = [
            *survey.lost_segments,
            *sorted(set(target.listed_segments).difference(files.bases)),
        ]
        sizes = (
            {} if target.live else {n: disk.size(file_stem(target.path, n) + LOG_SUFFIX) for n in files.bases}
        )
        notes = [] if self._evidence.has_outdated_notes else segment_notes.read_segments(disk, target.path)
        self._gone = gone_segments(notes, sizes, set(survey.listed))
        self._markers = LostMarkers(
            disk, target.path, files.names, self._producers, is_clean=self._evidence.clean
        )
        self._markers.uploaded_end, self._markers.uploaded_aborts = target.uploads
        self._hidden_by_cut = self._hole_end = 0
        self._ends: list[SegmentEnd] = []
        self._has_old_format = False  # derived files cannot be compared with such records
        self._ends_corrupt = False  # the last segment read does, which a finding covers

    def run(self) -> None:
        report, bases = self._report, self._files.bases
        report.log_start_offset = report.log_end_offset = self._next_offset
        if bases:
            self._check_start()
        for number, base in enumerate(bases):
            limit = bases[number + 1] if number + 1 < len(bases) else None
            self._segment(base, limit)
        report.log_end_offset = self._next_offset
        self._compare_snapshots(None)
        entries = self._epoch_entries()
        self._check_snapshot_exists()
        if not self._target.live:
            self._judge(entries[0][1] if entries else None)
        report.findings = [self._with_whole_cost(finding) for finding in report.findings]
        if self._first_corruption is not None:
            report.cut_loss = replace(
                self._cut_loss(self._first_corruption), hidden_records=self._hidden_by_cut
            )

    def _with_whole_cost(self, finding: Finding) -> Finding:
        """Return a finding with what its repair takes from consumers besides the corrupt batches."""
        if finding.severity is Severity.NOTE and finding.fix is Fix.DROP:
            return replace(finding, gap=finding.loss, loss=self._cut_loss(finding))
        return (
            self._markers.resolve(finding) if finding.fix is Fix.DROP or finding.kind == LOG_END else finding
        )

    def _segment(self, base: int, limit: int | None) -> None:
        target, report = self._target, self._report
        stem = f"{target.path}/{base:020d}"
        path = stem + LOG_SUFFIX
        if base != self._next_offset and base >= self._hole_end:
            self._between_segments(path, base)
        known_findings, contiguous, due = len(report.findings), True, base
        is_finished = target.clean and not target.live
        index_paths = stem + INDEX_SUFFIX, stem + TIME_INDEX_SUFFIX
        indexes = IndexCheck(self._disk, index_paths, base, is_trimmed=is_finished)
        place = SegmentPlace(
            path=path, base_offset=base, limit=limit, gaps=target.compacted, synced_to=self._synced_to(),
            recovery_point=self._evidence.known_end, epochs=self._epochs, live=target.live,
            high_watermark=self._evidence.high_watermark,
            epoch_before=lambda: self._epoch if self._epoch >= 0 else None,
            epoch_after=lambda: None if limit is None else self._first_epoch(limit),
        )  # fmt: skip
        with closing(self._disk.open_readonly(path)) as file:
            scan, size = SegmentScan(file, place, max(base, self._next_offset)), file.size()
            for batch in scan:
                self._collect_findings(scan)
                self._batch(batch, base, path)
                contiguous, due = contiguous and batch.header.base_offset == due, batch.header.next_offset
                indexes.batch(batch.position, batch.header, batch.content)
        self._collect_findings(scan)
        self._next_offset = scan.next_offset
        report.segments += 1
        report.size_bytes += size
        end = SegmentEnd(path, size, scan.next_offset, limit, contiguous)
        self._add_end(with_indexed_to(self._disk, end, base), report.findings[known_findings:])
        if (limit is None and target.live) or self._has_old_format:
            return  # the active segment's indexes are written when it rolls
        indexes.finish(is_closed=(is_closed := is_finished or limit is not None))
        is_scanned = self._rebuilt_from is not None and (limit is None or limit > self._rebuilt_from)
        # Startup rebuilds the indexes that an interrupted swap has lost.
        is_swapping = not target.clean and f"{base:020d}{LOG_SUFFIX}" in self._survey.swaps.renamed
        for found in index_findings(self._disk, index_paths, indexes):
            # Not even a shutdown syncs the names of an empty log's files.
            is_new = not size and not base and not self._disk.exists(found.file)
            self._add_derived([found], is_unsynced=is_scanned or is_new or is_swapping)
        of_aborts = abort_findings(
            self._disk, stem + TRANSACTION_INDEX_SUFFIX, self._aborts.end_segment(),
            is_exact=self._producers.is_certain, may_lack=not is_closed, may_keep=target.compacted,
        )  # fmt: skip
        self._add_derived(of_aborts, is_unsynced=is_scanned)

    def _add_derived(self, findings: Iterable[Finding], *, is_unsynced: bool) -> None:
        """Add findings about derived files; as notes if a crash explains them and startup rebuilds them."""
        for found in findings:
            cause = f"{found.cause} (not synced before the broker stopped; no repair is needed)"
            self._report.add(replace(found, severity=Severity.NOTE, cause=cause) if is_unsynced else found)

    def _add_end(self, end: SegmentEnd, findings: Sequence[Finding]) -> None:
        flaws = [one for one in findings if one.fix in (Fix.CUT, Fix.DROP, Fix.RESTORE)]
        self._ends_corrupt = any(one.end == end.valid_bytes and one.fix is Fix.DROP for one in flaws)
        for first in flaws[:1]:
            is_flipped = first.fix is Fix.RESTORE and first.severity is Severity.DAMAGE
            flaw = Flaw(first.cause, first.offset or 0, is_flipped=is_flipped)
            end = end._replace(valid_bytes=first.position or 0, next_offset=flaw.offset, flaw=flaw)
        self._ends.append(end)

    def _between_segments(self, path: str, base: int) -> None:
        due, before = self._next_offset, self._ends[-1]
        size, cause = self._disk.size(before.path), f"offsets {due} to {base - 1} are missing after it"
        is_lost = has_gap(before._replace(next_offset=due), self._lost_segments, self._evidence)
        found = Finding(severity=Severity.NOTE, kind="offset-gap", file=before.path, offset=due, cause=cause)
        if base < due:
            cause = f"begins with offset {base}, the previous segment ends at {due - 1}"
            self._add_flaw(replace(found, severity=Severity.DAMAGE, file=path, cause=cause))
        elif self._ends_corrupt:
            return
        elif is_lost or (due, 0) in self._findings:  # as the running broker has found
            gap = replace(missing(size, due, base, "offset-gap"), cause=cause)
            self._add_flaw(finding_of(gap, before.path, self._synced_to()))
        elif (chain := self._gone.get(base_offset_of(before.path))) and base > self._evidence.deleted_to:
            gone = finding_of(missing(size, chain[0].next_base, base, GONE_SEGMENT), before.path, EVERYTHING)
            cause = f"{gone_text(chain)}; --copy-from puts them back"
            self._add_flaw(replace(gone, severity=Severity.NOTE, fix=Fix.NONE, cause=cause))
        elif not self._target.compacted:
            self._add_flaw(replace(found, cause=f"{cause}, as after compaction"))

    def _check_start(self) -> None:
        """Report the stored range of missing offsets, and the segments before the log start offset."""
        disk, path, bases, evidence = self._disk, self._target.path, self._files.bases, self._evidence
        stored = self._survey.missing_start
        start, unwanted = sort_early_segments(disk, path, bases, stored, evidence)
        for base in unwanted:
            cause = f"was put before the log start offset {start}, and startup quarantines it"
            self._report.add(_leftover(self._target, f"{base:020d}{LOG_SUFFIX}", cause))
        if start < evidence.deleted_to:
            cause = f"offsets {start} to {evidence.deleted_to - 1} are back, and startup serves them again"
            self._report.add(note("leftover", path, cause))
            return
        offsets = still_missing(disk, path, bases, stored, evidence.deleted_to)
        if offsets and offsets.stop <= evidence.deleted_to:
            cause = (
                "their segments were missing, so the log starts after them; put them back, or use --copy-from"
            )
            self._add_missing_start(offsets, cause, Severity.NOTE)
        elif offsets and bases[0] <= offsets.start:
            cause = f"offsets {offsets.start} to {offsets.stop - 1} are missing at its start"
            self._add_missing_start(
                offsets, cause, Severity.DAMAGE, file=file_stem(path, bases[0]) + LOG_SUFFIX
            )
            self._next_offset = self._hole_end = offsets.stop
            self._producers.mark_uncertain()

    def _add_missing_start(self, offsets: range, cause: str, severity: Severity, file: str = "") -> None:
        epoch = epoch_at(self._epochs, offsets.start)[0]
        found = lost(MISSING_START, file or self._target.path, cause, offsets, epoch)
        self._report.add(replace(found, severity=severity))

    def _synced_to(self) -> int:
        if self._target.live:
            return max(self._files.bases[-1], self._evidence.synced_to)
        return self._evidence.synced_to

    def _collect_findings(self, scan: SegmentScan) -> None:
        for scanned in scan.findings:
            if scanned.kind == OLD_FORMAT and scanned.gap is not None:
                self._has_old_format = True
                if scanned.gap.last_offset < confirmed_start(self._evidence.log_start, self._stored_epochs):
                    cause = "these records of an old message format are deleted, and startup quarantines them"
                    scanned = replace(scanned, severity=Severity.NOTE, cause=cause)
                self._add_flaw(replace(scanned, gap=None))
                continue
            found = without_repair_if_overlapped(self._disk, self._target.path, scanned)
            is_allowed = found.kind == "offset-gap" and self._evidence.may_have_gap(found.file)
            self._add_flaw(
                replace(found, severity=Severity.NOTE) if is_allowed else self._with_lost_end(found)
            )
        scan.findings.clear()

    def _add_flaw(self, found: Finding) -> None:
        is_first = self._first_corruption is None and found.fix in (Fix.CUT, Fix.DROP)
        if is_first:
            self._hidden_by_cut = self._markers.open_records()
        markers = self._markers.lost(found.loss, max(self._epoch, 0)) if found.fix is Fix.DROP else ()
        self._report.add(finding := replace(found, leader_epoch=self._epoch, markers=markers))
        if finding.fix is not Fix.RESTORE:
            self._producers.mark_uncertain()
        if is_first:
            self._first_corruption = finding

    def _with_lost_end(self, finding: Finding) -> Finding:
        """Return a corrupt tail's finding with DROP in place of CUT, so the repair keeps the log end offset.

        That needs a recovery point or a snapshot that shows where the log ended; otherwise it is unchanged.
        """
        if finding.fix is not Fix.CUT or finding.severity is not Severity.DAMAGE:
            return finding
        ends = [
            self._evidence.known_end or 0,
            self._evidence.high_watermark,
            *(self._files.snapshots if self._target.clean else ()),
        ]
        end = max((one for one in ends if one - self._files.bases[-1] <= RELATIVE_OFFSET_MAX), default=0)
        if not (offsets := range(finding.loss.first_offset, end)):
            return finding
        return replace(finding, fix=Fix.DROP, loss=finding.loss.over(offsets))

    def _batch(self, batch: GoodBatch, segment_base: int, path: str) -> None:
        header = batch.header
        self._compare_snapshots(header.base_offset)
        if header.partition_leader_epoch > self._epoch:
            self._report.epochs.append((header.partition_leader_epoch, header.base_offset))
            self._epoch = header.partition_leader_epoch
        self._epoch_ends[self._epoch] = header.next_offset
        self._report.batches += 1
        self._report.records += header.records_count
        self._producers.batch(batch, segment_base)
        if header.is_transactional:
            if header.producer_id >= 0:
                self._markers.batch(batch)
            with suppress(ApiError):  # another type of control record
                self._aborts.batch(header, batch.content)
        if self._decode is not None and not header.is_control:
            self._decode_records(batch, path)

    def _compare_snapshots(self, next_base: int | None) -> None:
        """Check the producer snapshots up to the offset `next_base`; None checks all that remain."""
        end = self._next_offset if next_base is None else next_base
        while self._snapshots and (self._snapshots[0] <= end or next_base is None):
            offset = self._snapshots.pop(0)
            path = f"{self._target.path}/{offset:020d}{snapshots.SUFFIX}"
            is_unsynced = offset in self._unsynced_snapshots
            if next_base is None and offset > self._report.log_end_offset:
                cause = f"is for offset {offset}, the log ends at {self._report.log_end_offset}"
                self._add_derived([derived("producer-snapshot", path, cause)], is_unsynced=is_unsynced)
                continue
            self._add_derived(self._producers.compare(self._disk, path), is_unsynced=is_unsynced)

    def _decode_records(self, batch: GoodBatch, path: str) -> None:
        assert self._decode is not None
        try:
            records = parse_records(batch.content, 0, batch.header)
        except DecodeError:
            return
        for record in records:
            problem = self._decode(record).get("undecodable")
            if problem is not None:
                finding = at_startup if self._target.topic == METADATA_TOPIC else note
                cause = f"the record of {self._target.topic} cannot be decoded: {problem}"
                found = finding("internal-record", path, cause)
                self._report.add(replace(found, position=batch.position, offset=record.offset))

    def _check_snapshot_exists(self) -> None:
        target, report = self._target, self._report
        if target.clean and not self._files.snapshots and not self._producers.is_empty:
            cause = "the log has producers and no snapshot: after a clean shutdown none would be known"
            report.add(derived("producer-snapshot", target.path, cause))

    def _judge(self, epochs_start: int | None) -> None:
        """Get startup's verdict, and add the losses at either end of the log, which no batch shows."""
        target, report, evidence = self._target, self._report, self._evidence
        first = self._files.bases[0] if self._files.bases else None
        is_gap = starts_with_gap(self._disk, target.path, self._files.bases, evidence, epochs_start)
        files = LogFiles(first, self._ends, self._lost_segments, epochs_start, is_gap)
        report.evidence, report.verdict = evidence, judge(files, evidence)
        if report.verdict.state is State.DAMAGED:  # the marker adds nothing to the damage itself
            report.findings = [
                one for one in report.findings if not one.file.endswith(damage_marks.SUSPECT_FILE)
            ]
        end, known_end = report.log_end_offset, evidence.known_end or 0
        if (start := report.verdict.lost_from) is not None:
            cause = f"the log should start there, but its first segment begins at {first}"
            severity = Severity.DAMAGE if report.verdict.problem else Severity.NOTE
            self._add_missing_start(range(start, report.log_start_offset), cause, severity)
        elif target.keeps_start and (start := lost_start(files, replace(evidence, tiered=False))) is not None:
            cause = f"its first segment begins at {first}, which is right only if the topic is tiered"
            self._add_missing_start(range(start, report.log_start_offset), cause, Severity.NOTE)
        # A corrupt end has its own finding.
        if report.written_end_offset <= end and max(end, evidence.log_start) < known_end:
            cause = f"the log ends there, but was synced up to {known_end}"
            offsets = range(end, max(known_end, evidence.high_watermark))
            found = lost(LOG_END, target.path, cause, offsets, self._epoch)
            report.add(replace(found, markers=self._markers.lost(found.loss, max(self._epoch, 0))))
        elif report.verdict.start < (evidence.refused_start or evidence.log_start) <= end:
            report.add(derived("checkpoint", target.path, report.verdict.warning))
        if report.verdict.state is State.DAMAGED and all(
            f.severity is Severity.NOTE for f in report.findings
        ):
            report.add(damage("log", target.path, report.verdict.reason))

    def _first_epoch(self, base: int) -> int | None:
        """Return the unverified leader epoch of a segment's first batch."""
        with closing(self._disk.open_readonly(file_stem(self._target.path, base) + LOG_SUFFIX)) as file:
            return Verifier(file.read_at, file.size()).epoch_from(0, lambda: None)

    def _epoch_entries(self) -> Sequence[tuple[int, int]] | None:
        """Check leader-epoch-checkpoint and return its entries; None if it is missing or corrupt."""
        target = self._target
        if LEADER_EPOCH_FILE not in self._files.names:
            return None
        entries, finding = check_epoch_file(
            self._disk,
            f"{target.path}/{LEADER_EPOCH_FILE}",
            self._report.epochs,
            report=self._report,
            log_start_offset=max(target.log_start_offset, self._report.log_start_offset),
            may_lack_from=self._epochs_incomplete_from(),
            compacted=target.compacted,
            ends=self._epoch_ends,
            unsynced_from=target.unsynced_from,
        )
        if finding is not None and not self._has_old_format:
            self._report.add(finding)
        return entries

    def _epochs_incomplete_from(self) -> int | None:
        """Return the offset from which leader-epoch-checkpoint may lack epochs; None if it is complete."""
        target = self._target
        return None if target.clean and not target.live else max(target.recovery_point or 0, 0)

    def _cut_loss(self, first: Finding) -> Loss:
        if first.offset is None:
            return Loss()
        size = 0
        for base in self._files.bases:
            path = f"{self._target.path}/{base:020d}{LOG_SUFFIX}"
            if path == first.file:
                size += self._disk.size(path) - (first.position or 0)
            elif path > first.file:
                size += self._disk.size(path)
        end = max(self._report.log_end_offset, first.loss.last_offset + 1)
        return replace(Loss.of(range(first.offset, end)), size_bytes=size)
