"""Collects a partition's lost batches from its quarantine and from a copy, as a running broker does."""

from collections.abc import Hashable
from dataclasses import replace

from barnabas.offline.doctor.examination import Examination
from barnabas.offline.doctor.findings import (
    GONE_SEGMENT,
    REMOTE_OBJECT,
    Finding,
    Fix,
    Loss,
    PartitionReport,
    Severity,
)
from barnabas.offline.doctor.partition import PartitionToExamine
from barnabas.protocol.record_batch import HEADER_BYTES
from barnabas.storage.batch_repair import header_at
from barnabas.storage.checkpoints.checkpoint_file import CLEANER_OFFSET_FILE
from barnabas.storage.repair.ranges import Stage, read_file, stage_replacement
from barnabas.storage.repair.replacement import (
    QUARANTINE,
    FileSource,
    Replacement,
    Source,
    quarantined_segments,
    segments_in,
)
from barnabas.storage.repair.survey import BIT, LOG_END, LOG_START, Damage
from barnabas.storage.repair.unopened import read_epochs
from barnabas.storage.segment import LOG_SUFFIX
from barnabas.system.disk import Disk
from barnabas.timing.steps import StepRunner, Steps

SEGMENT_BYTES_MAX = 2**31 - 1


def stage_lost(
    disk: Disk,
    found: Examination,
    target: PartitionToExamine,
    report: PartitionReport,
    copy: str | None,
    *,
    remote: str | None = None,
) -> dict[int, list[tuple[str, int, int]]]:
    """Write what can replace a log's losses to temporary files in its directory. Raises OSError.

    Args:
        remote: a directory with downloads from the remote tier.
    """
    # Only a named copy fills the gap of a torn end. The quarantine may have the records of a former history.
    losses = {
        loss: one
        for one, loss in losses_of(report).items()
        if loss.loss.records > 0 and (copy or not one.gap)
    }
    guesses = {_as_loss(disk, one): one for one in report.findings if one.kind == BIT}
    if not losses and not guesses:
        return {}
    files = {
        copy: segments_in(disk, copy) if copy else [],
        remote: segments_in(disk, remote) if remote else [],
        QUARANTINE: quarantined_segments(disk, target.path),
    }
    sources: dict[Hashable, Source] = {
        name: FileSource(disk, paths) for name, paths in files.items() if paths
    }
    epochs, batches = read_epochs(disk, target.path), {}
    has_gaps = is_compacted(found, target)

    def take(loss: Finding) -> Steps[None]:
        damage = Damage(
            position=loss.position or 0, end=loss.end or 0, first_offset=loss.loss.first_offset,
            next_offset=loss.loss.last_offset + 1, kind=loss.kind, cause=loss.cause,
        )  # fmt: skip
        may_resize = not has_gaps or loss.loss.last_offset >= report.log_end_offset
        may_resize &= loss not in guesses
        stage = Stage(disk, target.path, segment_bytes=2**62)
        try:
            replacement = Replacement(damage, sources, epochs)
            is_found = yield from stage_replacement(disk, loss.file, replacement, stage, may_resize)
            if is_found and stage.size <= room_for(disk, loss):
                batches[damage.first_offset] = [(path, 0, disk.size(path)) for path in stage.files.values()]
                stage.files = {}
        finally:
            stage.clear()

    for loss, finding in (losses | guesses).items() if sources else ():
        StepRunner().run(take(loss))
        if loss.offset in batches:
            report.findings[report.findings.index(finding)] = loss
    return batches


def losses_of(report: PartitionReport) -> dict[Finding, Finding]:
    """Return the findings whose offsets a copy could replace.

    Each maps to the finding that describes just those offsets, which differs for a torn end and for a gone
    segment.
    """
    losses = {}
    for one in report.findings:
        if one.kind == REMOTE_OBJECT:
            continue
        if one.gap is not None and one.gap.records:
            losses[one] = replace(one, severity=Severity.DAMAGE, loss=one.gap, gap=None)
        elif one.kind == GONE_SEGMENT:
            losses[one] = replace(one, severity=Severity.DAMAGE, fix=Fix.DROP)
        elif one.loss.records and (one.severity is Severity.DAMAGE or one.kind == LOG_START):
            losses[one] = one
    return losses


def is_compacted(found: Examination, target: PartitionToExamine) -> bool:
    """Without the metadata, only the cleaner's checkpoint shows compaction."""
    return (target.compacted and found.cluster.image is not None) or any(
        (target.topic, target.partition) in root.offsets.get(CLEANER_OFFSET_FILE, {}) for root in found.roots
    )


def room_for(disk: Disk, loss: Finding) -> int:
    """Return how many bytes can replace a loss, so that its segment stays readable."""
    if loss.kind == LOG_END:
        return SEGMENT_BYTES_MAX - sum(map(disk.size, segments_in(disk, loss.file)[-1:]))
    present = disk.size(loss.file) if loss.file.endswith(LOG_SUFFIX) else 0
    return SEGMENT_BYTES_MAX - present + (loss.end or 0) - (loss.position or 0)


def _as_loss(disk: Disk, guess: Finding) -> Finding:
    """Return the finding for a batch with a guessed bit, for the case that a source has that batch."""
    header = header_at(read_file(disk, guess.file, guess.position or 0, HEADER_BYTES))
    loss = Loss(first_offset=header.base_offset, last_offset=header.last_offset, records=header.records_count)
    return replace(guess, fix=Fix.DROP, patches=(), loss=loss)
