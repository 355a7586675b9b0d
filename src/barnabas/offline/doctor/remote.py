"""Checks that tiered storage holds, intact, what is no longer on the local disk. Writes nothing."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial

from barnabas.metadata.takeover import tiered_topics
from barnabas.offline.doctor.examination import Examination
from barnabas.offline.doctor.findings import (
    MISSING_START,
    REMOTE_OBJECT,
    Finding,
    Loss,
    PartitionReport,
    Severity,
)
from barnabas.offline.doctor.partition import PartitionToExamine
from barnabas.storage.checkpoints.checkpoint_file import LEADER_EPOCH_FILE, CheckpointError
from barnabas.storage.leader_epochs import EpochEntry, LeaderEpochs
from barnabas.system.disk import OsDisk
from barnabas.tiered.history import History
from barnabas.tiered.layout import SNAPSHOT_NAME, RemoteSegment, topic_prefix
from barnabas.tiered.objects import PartitionObjects
from barnabas.tiered.store import CorruptObjectError, ObjectStore


def examine_remote(found: Examination, store: ObjectStore | None, jobs: int) -> None:
    """Download and check the partitions' tiered data, adding findings; without a store, only add notes.

    Raises:
        StoreError: the store is unavailable.
    """
    image, found.store = found.cluster.image, store
    tiered = set(tiered_topics(image)) if image else set()
    for target, report in found.partitions:
        is_tiered = target.topic in tiered
        if store is None and is_tiered:
            report.add(_note(report, "has a remote tier, which is only checked with --remote-url"))
        # A broker of a cluster has no metadata on its disk, so there the store says which topics are tiered.
        elif (is_tiered or image is None) and (objects := objects_of(found, target, report)):
            try:
                if is_tiered or objects.latest().sequence:
                    report.add_all(_check_partition(objects, report, target.log_start_offset, jobs))
            except CorruptObjectError as error:
                report.add(
                    _corruption(objects.prefix, error, target.log_start_offset, report.log_start_offset)
                )


def objects_of(
    found: Examination, target: PartitionToExamine, report: PartitionReport
) -> PartitionObjects | None:
    """Return where the store has a partition's objects; None without a store, or if its ids are unknown."""
    properties = found.cluster.properties.get(target.path.rpartition("/")[0])
    if not (found.store and properties and report.topic_id and report.readable):
        return None
    prefix = f"{topic_prefix(properties.cluster_id, report.topic_id)}{target.partition}/"
    return PartitionObjects(found.store, prefix)


def history_of(objects: PartitionObjects, report: PartitionReport) -> History:
    """Return the remote segments that belong to a log, also to an end that it has lost. Raises StoreError."""
    epochs = LeaderEpochs(f"{report.path}/{LEADER_EPOCH_FILE}")
    with suppress(CheckpointError):  # reported with the local files
        epochs.load(OsDisk())
    entries = list(epochs.entries)
    if report.epochs and report.epochs[0][0] > epochs.latest_epoch:  # as startup does after a crash
        entries = []
    entries += [EpochEntry(*one) for one in report.epochs if one[0] > epochs.latest_epoch]
    lost = (one.loss for one in report.findings if one.severity is Severity.DAMAGE)
    end = max([report.log_end_offset, *(loss.last_offset + 1 for loss in lost)])
    return History(objects.latest(), entries, end)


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
        report.findings = [
            one for one in report.findings if one.kind != MISSING_START or one.severity is not Severity.NOTE
        ]
    if offsets := missing_between_tiers(history, report, start):
        report.add(
            Finding(
                severity=Severity.DAMAGE,
                kind=MISSING_START,
                file=report.path,
                offset=offsets.start,
                cause="these offsets are in neither tier",
                leader_epoch=history.epochs.epoch_for(offsets.start),
                loss=Loss(first_offset=offsets.start, last_offset=offsets.stop - 1, records=len(offsets)),
            )
        )


def _check_partition(
    objects: PartitionObjects, report: PartitionReport, start: int, jobs: int
) -> Iterator[Finding]:
    history, local_start = history_of(objects, report), report.log_start_offset
    compare_start(history, report, start)
    between = missing_between_tiers(history, report, start)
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
    yield _note(report, f"checked {len(segments)} remote segments, {sum(s.size for s in segments)} bytes")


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
    loss = Loss(first_offset=start, last_offset=end - 1, records=end - start) if end > start else Loss()
    return Finding(severity=Severity.DAMAGE, kind=REMOTE_OBJECT, file=prefix, cause=str(cause), loss=loss)


def _note(report: PartitionReport, cause: str) -> Finding:
    return Finding(severity=Severity.NOTE, kind="remote-tier", file=report.path, cause=cause)
