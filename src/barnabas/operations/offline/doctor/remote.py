"""Checks that tiered storage holds, intact, what is no longer on the local disk. Writes nothing."""

from collections.abc import Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from functools import partial

from barnabas.operations.offline.doctor.examination import Examination, examine_locked, note_tiers
from barnabas.operations.offline.doctor.findings import (
    MISSING_START,
    REMOTE_OBJECT,
    Finding,
    Fix,
    Loss,
    PartitionReport,
    Severity,
    damage,
    lost,
    note,
)
from barnabas.operations.offline.doctor.losses import Partition, losses_of
from barnabas.operations.offline.doctor.partition import PartitionToExamine, examine_partition
from barnabas.storage.checkpoints.checkpoint_file import LEADER_EPOCH_FILE, CheckpointError
from barnabas.storage.leader_epochs import EpochEntry, LeaderEpochs
from barnabas.storage.loading.verdict import Evidence
from barnabas.storage.repair.survey import NO_END
from barnabas.system.disk import OsDisk
from barnabas.tiered.history import History
from barnabas.tiered.layout import SNAPSHOT_NAME, RemoteSegment, topic_prefix
from barnabas.tiered.objects import PartitionObjects
from barnabas.tiered.purges import CORRUPT_NAME, FILE_NAME, read_purges
from barnabas.tiered.store import CorruptObjectError, ObjectStore

_NOTE = "remote-tier"


def examine_remote(found: Examination, store: ObjectStore | None, jobs: int, *, not_purged: bool) -> None:
    """Download and check the partitions' tiered data, adding findings; without a store, only add notes.

    Args:
        not_purged: the operator says that no hidden record was purged, unless that purge is recorded.

    Raises:
        StoreError: the store is unavailable.
    """
    found.store = store
    if store:
        doubts = _add_purges(found)
        found.purge_doubts = [] if not_purged else doubts
    for target, report in found.partitions:
        if store is None and report.tier_doubt and found.cluster.image:
            report.add(note(_NOTE, report.path, "has a remote tier, which is only checked with --remote-url"))
        objects = objects_of(found, target, report)
        if (history := compare_tier(found, target, report)) and objects:
            report.add_all(_check_objects(objects, history, report, _served_from(target, report), jobs))


def _add_purges(found: Examination) -> list[str]:
    """Read the purges, which any one of the directories may have, and return why some may be missing."""
    disk, doubts = OsDisk(), []
    holders = [root.path for root in found.roots if disk.exists(f"{root.path}/{FILE_NAME}")]
    for root in holders:
        purges = read_purges(disk, root)
        found.purges |= purges or {}
        if purges is None:
            doubts.append(f"{root}/{FILE_NAME} is empty or corrupt")
        if disk.exists(f"{root}/{CORRUPT_NAME}"):
            doubts.append(f"{root}/{CORRUPT_NAME} shows that the record of purges was lost once")
    return doubts if holders else [f"{FILE_NAME} is missing"]


def examine_again(found: Examination, *, jobs: int, changed: Collection[str]) -> None:
    """Run `examine_locked` again, and keep the findings about remote objects. Raises OSError, StoreError."""
    before = {report.path: report for _, report in found.partitions}
    examine_locked(found, jobs=jobs, changed=changed)
    for target, report in found.partitions:
        if (earlier := before.get(report.path)) is not report:
            report.add_all(
                f for f in (earlier.findings if earlier else ()) if f.kind in (REMOTE_OBJECT, _NOTE)
            )
            compare_tier(found, target, report)


def examine_stand_in(found: Examination, target: PartitionToExamine, end: int) -> Partition:
    """Examine a directory that takes the place of a log which reached `end`. Raises as `examine_again`."""
    evidence = replace(target.evidence or Evidence(), known_end=end)
    target = replace(target, recovery_point=end, evidence=evidence)
    report = examine_partition(OsDisk(), target)
    note_tiers(found, [(target, report)])
    compare_tier(found, target, report)
    return target, report


def compare_tier(found: Examination, target: PartitionToExamine, report: PartitionReport) -> History | None:
    """Add what its manifest shows about a log's start and end, and return its history. Raises StoreError."""
    # A broker of a cluster has no metadata on its disk, so there the store says which topics are tiered.
    if found.store is None or not (report.tier_doubt or found.cluster.image is None):
        return None
    if report.tier_doubt:
        report.tier_doubt = "this store has no manifest of it, so check the URL, and its partition.metadata"
    if (objects := objects_of(found, target, report)) is None:
        return None
    start = _served_from(target, report)
    try:
        _apply_uploads(objects, target, report)
        history = history_of(objects, report)
    except CorruptObjectError as error:
        report.add(_corruption(objects.prefix, error, start, report.log_start_offset))
        return None
    if not (history.manifest.sequence or report.tier_doubt):
        return None
    purged_to = found.purges.get((report.topic_id or b"", target.partition), 0)
    hidden = history.hidden(max(history.manifest.log_start_offset, purged_to), start)
    if hidden and report.segments and not target.live:
        _report_hidden(found, report, hidden, start)
    compare_start(history, report, _served_from(target, report))
    return history


def _report_hidden(found: Examination, report: PartitionReport, hidden: range, start: int) -> None:
    """Report uploads below the log start offset. A repair serves them, unless they may have been purged."""
    cause = (
        f"offsets {hidden[0]} to {hidden[-1]} are in the remote tier, but below the log start offset {start}"
    )
    if found.purge_doubts:
        cause += (
            f"; no repair serves them, because they may have been purged: {' and '.join(found.purge_doubts)}"
            ". If they were, start the broker, repeat the purge and check again. If not, repair with "
            "--not-purged"
        )
        report.add(damage("hidden-records", report.path, cause))
        return
    report.hidden = hidden
    cause += ", and no purge is recorded; a repair serves them again, so repeat any purge first"
    report.add(damage("hidden-records", report.path, cause, Fix.REBUILD))


def _served_from(target: PartitionToExamine, report: PartitionReport) -> int:
    """Return the log start offset, as it will be after a repair."""
    if report.hidden:
        return report.hidden.start
    return report.evidence.deleted_to if report.evidence else target.log_start_offset


def _apply_uploads(objects: PartitionObjects, target: PartitionToExamine, report: PartitionReport) -> None:
    """Examine a log again if its uploads show how far it reached, or how its transactions ended."""
    history, losses = history_of(objects, report, NO_END), [one.loss for one in losses_of(report)]
    end, evidence = history.uploaded_end, report.evidence
    hides_records = any(one.hidden_records for one in losses)
    if evidence and not target.keeps_start and end > max(evidence.known_end or 0, report.log_end_offset):
        target = replace(target, evidence=replace(evidence, known_end=end))
    elif history.segments and hides_records and all(one.first_offset >= end for one in losses):
        target = replace(target, uploads=(end, objects.index(history.segments[-1]).aborted))
    else:
        return
    again = examine_partition(OsDisk(), target)
    report.findings, report.evidence, report.verdict = again.findings, again.evidence, again.verdict


def objects_of(
    found: Examination, target: PartitionToExamine, report: PartitionReport
) -> PartitionObjects | None:
    """Return where the store has a partition's objects; None without a store, or if its ids are unknown."""
    properties = found.cluster.properties.get(target.path.rpartition("/")[0])
    topic_id = report.topic_id or target.topic_id
    if not (found.store and properties and topic_id and report.readable):
        return None
    prefix = f"{topic_prefix(properties.cluster_id, topic_id)}{target.partition}/"
    return PartitionObjects(found.store, prefix)


def history_of(objects: PartitionObjects, report: PartitionReport, end: int = 0) -> History:
    """Return the remote segments that belong to a log, also to an end that it has lost. Raises StoreError."""
    epochs = LeaderEpochs(f"{report.path}/{LEADER_EPOCH_FILE}")
    with suppress(CheckpointError):  # reported with the local files
        epochs.load(OsDisk())
    entries = list(epochs.entries)
    if report.epochs and report.epochs[0][0] > epochs.latest_epoch:  # as startup does after a crash
        entries = []
    entries += [EpochEntry(*one) for one in report.epochs if one[0] > epochs.latest_epoch]
    ends = (one.loss.offsets.stop for one in report.findings if one.severity is Severity.DAMAGE)
    end, manifest = max(end, report.log_end_offset, *ends), objects.latest()
    if entries and end > report.log_end_offset:  # an older copy does not know the epochs of what it lacks
        later = [one for one in manifest.epochs if one.epoch > entries[-1].epoch]
        entries += [EpochEntry(one.epoch, max(one.start_offset, report.log_end_offset)) for one in later]
    return History(manifest, entries, end)


def missing_between_tiers(history: History, report: PartitionReport, start: int) -> range:
    """Return the offsets after the last remote segment and before the first local one."""
    if not history.manifest.sequence or not report.segments:  # without a manifest, the URL may be wrong
        return range(0)
    local_start = report.log_start_offset
    ends = (one.end_offset for one in history.segments if one.base_offset < local_start)
    return range(max(start, history.log_start(local_start), *ends), local_start)


def compare_start(history: History, report: PartitionReport, start: int) -> None:
    """Report the first local segments as lost if they were not uploaded, and otherwise as tiered."""
    report.has_remote_tier = bool(history.manifest.sequence)
    if report.has_remote_tier:
        report.tier_doubt = ""
        report.findings = [
            one for one in report.findings if one.kind != MISSING_START or one.severity is not Severity.NOTE
        ]
    if offsets := missing_between_tiers(history, report, start):
        epoch = history.epochs.epoch_for(offsets.start)
        report.add(lost(MISSING_START, report.path, "these offsets are in neither tier", offsets, epoch))


def _check_objects(
    objects: PartitionObjects, history: History, report: PartitionReport, start: int, jobs: int
) -> Iterator[Finding]:
    local_start, between = report.log_start_offset, missing_between_tiers(history, report, start)
    offset = start = max(start, history.log_start(local_start))
    segments = [segment for segment in history.segments if segment.end_offset > start]
    while (gap := history.copied_end(offset)) < local_start and gap not in between:
        offset = min([local_start, *(s.base_offset for s in segments if s.base_offset > gap)])
        yield _corruption(objects.prefix, "these offsets are in neither tier", gap, offset)
    with ThreadPoolExecutor(jobs) as pool:
        checked = list(pool.map(partial(_check_segment, objects), segments))
    still_listed = set(objects.latest().segments)  # a running broker may have expired some meanwhile
    for segment, findings in zip(segments, checked, strict=True):
        yield from findings if segment in still_listed else ()
    size = sum(segment.size for segment in segments)
    yield note(_NOTE, report.path, f"checked {len(segments)} remote segments, {size} bytes")


def _check_segment(objects: PartitionObjects, segment: RemoteSegment) -> list[Finding]:
    try:
        parts = [(c.name, c.crc32c, c.base_offset, c.end_offset) for c in objects.index(segment).chunks]
    except CorruptObjectError as error:
        return [_corruption(objects.prefix, error, segment.base_offset, segment.end_offset)]
    if segment.snapshot_crc32c >= 0:
        parts.append((SNAPSHOT_NAME, segment.snapshot_crc32c, 0, 0))
    findings = []
    for name, checksum, start, end in parts:
        try:
            objects.get(segment, name, checksum)
        except CorruptObjectError as error:
            findings.append(_corruption(objects.prefix, error, start, end))
    return findings


def _corruption(prefix: str, cause: object, start: int, end: int) -> Finding:
    loss = Loss.of(range(start, end)) if end > start else Loss()
    return replace(damage(REMOTE_OBJECT, prefix, str(cause)), loss=loss)
