"""Checks that tiered storage holds, intact, what is no longer on the local disk. Writes nothing."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial

from barnabas.metadata.takeover import tiered_topics
from barnabas.offline.doctor.examination import Examination
from barnabas.offline.doctor.findings import Finding, Loss, PartitionReport, Severity
from barnabas.storage.checkpoints.checkpoint_file import LEADER_EPOCH_FILE, CheckpointError
from barnabas.storage.leader_epochs import LeaderEpochs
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
    image = found.cluster.image
    tiered = set(tiered_topics(image)) if image else set()
    for target, report in found.partitions:
        properties = found.cluster.properties.get(target.path.rpartition("/")[0])
        is_tiered = target.topic in tiered
        if store is None and is_tiered:
            report.add(_note(report, "has a remote tier, which is only checked with --remote-url"))
        # A broker of a cluster has no metadata on its disk, so there the store says which topics are tiered.
        elif store and (is_tiered or image is None) and properties and report.topic_id and report.readable:
            prefix = f"{topic_prefix(properties.cluster_id, report.topic_id)}{target.partition}/"
            objects = PartitionObjects(store, prefix)
            try:
                if is_tiered or objects.latest().sequence:
                    report.add_all(_check_partition(objects, report, target.log_start_offset, jobs))
            except CorruptObjectError as error:
                report.add(_corruption(prefix, error, target.log_start_offset, report.log_start_offset))


def _check_partition(
    objects: PartitionObjects, report: PartitionReport, start: int, jobs: int
) -> Iterator[Finding]:
    epochs = LeaderEpochs(f"{report.path}/{LEADER_EPOCH_FILE}")
    with suppress(CheckpointError):  # reported with the local files
        epochs.load(OsDisk())
    history, local_start = (
        History(objects.latest(), epochs.entries, report.log_end_offset),
        report.log_start_offset,
    )
    offset = start = max(start, history.log_start(local_start))
    segments = [segment for segment in history.segments if segment.end_offset > start]
    while (gap := history.copied_end(offset)) < local_start:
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
    return Finding(severity=Severity.DAMAGE, kind="remote-object", file=prefix, cause=str(cause), loss=loss)


def _note(report: PartitionReport, cause: str) -> Finding:
    return Finding(severity=Severity.NOTE, kind="remote-tier", file=report.path, cause=cause)
