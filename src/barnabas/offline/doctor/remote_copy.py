"""Lets a repair take lost batches from the remote tier, and keeps it from dropping what that may have.

An empty batch in the place of uploaded records would hide them for good: the broker then finds that the
remote segments differ from its log, and stops serving them.
"""

import os
from collections.abc import Collection, Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import replace

from barnabas.base.uuids import uuid_text
from barnabas.metadata.takeover import tiered_topics
from barnabas.offline.doctor.examination import Examination, examine_locked
from barnabas.offline.doctor.findings import REMOTE_OBJECT, CannotRepairError, Loss, PartitionReport, Severity
from barnabas.offline.doctor.named_copy import offsets_options
from barnabas.offline.doctor.partition import PartitionToExamine
from barnabas.offline.doctor.remote import compare_start, history_of, objects_of
from barnabas.offline.doctor.sources import losses_of
from barnabas.storage.checkpoints.checkpoint_file import CheckpointError, read_lines
from barnabas.storage.deletions import remove_tree
from barnabas.storage.partition_directory import delete_name
from barnabas.storage.repair.survey import LOG_END
from barnabas.storage.topic_partition import TopicPartition
from barnabas.system.disk import Disk
from barnabas.tiered.layout import RemoteSegment
from barnabas.tiered.objects import PartitionObjects
from barnabas.tiered.store import CorruptObjectError
from barnabas.tiered.topics import FILE_NAME as TIERED_TOPICS_FILE

_OF_REMOTE_TIER = REMOTE_OBJECT, "remote-tier"


def examine_again(found: Examination, *, jobs: int) -> None:
    """Check the local files again, and keep the findings about remote objects. Raises OSError, StoreError."""
    before = {report.path: report for _, report in found.partitions}
    examine_locked(found, jobs=jobs)
    for target, report in found.partitions:
        if (earlier := before.get(report.path)) is None:
            continue
        report.add_all(one for one in earlier.findings if one.kind in _OF_REMOTE_TIER)
        if earlier.has_remote_tier and (objects := objects_of(found, target, report)):
            compare_start(history_of(objects, report), report, target.log_start_offset)


@contextmanager
def downloaded_losses(
    disk: Disk, found: Examination, target: PartitionToExamine, report: PartitionReport
) -> Iterator[str | None]:
    """Yield a directory with the remote chunks that overlap a log's losses; None if there can be none.

    Startup deletes the directory if the repair is killed.

    Raises:
        OSError, StoreError: the download failed.
    """
    objects = objects_of(found, target, report) if report.has_remote_tier else None
    if objects is None or not losses_of(report):
        yield None
        return
    segments = history_of(objects, report).segments
    if segments and not report.segments:
        _lose_only_from(report, segments[-1].base_offset)
    key = TopicPartition(target.topic, target.partition)
    folder = f"{os.path.dirname(target.path)}/{delete_name(key, os.urandom(16).hex())}"
    disk.make_dir(folder)
    try:
        losses = [one.loss for one in losses_of(report).values()]
        for segment in segments:
            with suppress(CorruptObjectError):  # the check has reported it
                _download(disk, objects, segment, losses, folder)
        yield folder
    finally:
        remove_tree(disk, folder)


def _lose_only_from(report: PartitionReport, offset: int) -> None:
    """A log without segments needs only the newest remote one. It can read the others where they are."""
    for number, one in enumerate(report.findings):
        if one.kind == LOG_END and one.loss.first_offset < offset <= one.loss.last_offset:
            loss = replace(one.loss, first_offset=offset, records=one.loss.last_offset + 1 - offset)
            report.findings[number] = replace(one, offset=offset, loss=loss)


def _download(
    disk: Disk, objects: PartitionObjects, segment: RemoteSegment, losses: Collection[Loss], folder: str
) -> None:
    def is_lost(start: int, end: int) -> bool:
        return any(one.first_offset < end and (start <= one.last_offset or one.records < 0) for one in losses)

    if not is_lost(segment.base_offset, segment.end_offset):
        return
    for chunk in objects.index(segment).chunks:
        if is_lost(chunk.base_offset, chunk.end_offset):
            content = objects.get(segment, chunk.name, chunk.crc32c)
            with closing(disk.open(f"{folder}/{chunk.name}", create=True)) as file:
                file.write_at(0, [content])


def require_remote_tier(
    disk: Disk,
    found: Examination,
    target: PartitionToExamine,
    report: PartitionReport,
    taken: Collection[int],
) -> None:
    """Refuse to drop offsets of a tiered log whose remote tier was not searched for them.

    Args:
        taken: the first offsets of the losses that a copy replaces.

    Raises:
        CannotRepairError: it says how to go on.
    """
    is_dropping = any(
        one.severity is Severity.DAMAGE and one.loss.first_offset not in taken for one in losses_of(report)
    )
    if not is_dropping or report.has_remote_tier or not _is_tiered(disk, found, target, report):
        return
    advice = "repeat this command with --remote-url, which takes them from there"
    if found.store is not None:
        advice = "this store has no manifest of it, so check the URL"
    raise CannotRepairError(
        f"the remote tier of {target.name} may have its lost records; {advice}. To give them up in any case, "
        f"use --partition {target.name} {offsets_options(report)}"
    )


def _is_tiered(disk: Disk, found: Examination, target: PartitionToExamine, report: PartitionReport) -> bool:
    """A broker of a cluster has no metadata on its disk, but lists the topics that it has tiered."""
    if found.cluster.image is not None:
        return target.topic in tiered_topics(found.cluster.image)
    listed: set[str] = set()
    for root in found.roots:
        with suppress(CheckpointError):
            listed.update(read_lines(disk, f"{root.path}/{TIERED_TOPICS_FILE}") or ())
    return report.topic_id is not None and uuid_text(report.topic_id) in listed
