"""Collects a partition's lost batches from its quarantine and from a copy, as a running broker does."""

from collections.abc import Hashable
from dataclasses import replace

from barnabas.offline.doctor.examination import Examination
from barnabas.offline.doctor.findings import Finding, Fix, Loss, PartitionReport, Severity
from barnabas.offline.doctor.partition import PartitionToExamine
from barnabas.offline.doctor.planning import Batches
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
from barnabas.storage.repair.survey import BIT, Damage
from barnabas.storage.repair.unopened import read_epochs
from barnabas.system.disk import Disk
from barnabas.timing.steps import StepRunner, Steps


def stage_lost(
    disk: Disk, found: Examination, target: PartitionToExamine, report: PartitionReport, copy: str | None
) -> Batches:
    """Write what can replace a log's losses to temporary files in its directory. Raises OSError."""
    losses = [
        one
        for one in report.findings
        if one.loss.records > 0 and (one.severity is Severity.DAMAGE or one.kind == "log-start")
    ]
    guesses = {_as_loss(disk, one): one for one in report.findings if one.kind == BIT}
    if not losses and not guesses:
        return {}
    files = {
        copy: segments_in(disk, copy) if copy else [],
        QUARANTINE: quarantined_segments(disk, target.path),
    }
    sources: dict[Hashable, Source] = {
        name: FileSource(disk, paths) for name, paths in files.items() if paths
    }
    epochs, batches = read_epochs(disk, target.path), {}
    # Without the metadata, only the cleaner's checkpoint shows compaction.
    is_compacted = (target.compacted and found.cluster.image is not None) or any(
        (target.topic, target.partition) in root.offsets.get(CLEANER_OFFSET_FILE, {}) for root in found.roots
    )

    def take(loss: Finding) -> Steps[None]:
        damage = Damage(
            position=loss.position or 0, end=loss.end or 0, first_offset=loss.loss.first_offset,
            next_offset=loss.loss.last_offset + 1, kind=loss.kind, cause=loss.cause,
        )  # fmt: skip
        may_resize = not is_compacted or loss.loss.last_offset >= report.log_end_offset
        may_resize &= loss not in guesses
        stage = Stage(disk, target.path, segment_bytes=2**62)
        try:
            if (
                yield from stage_replacement(
                    disk, loss.file, Replacement(damage, sources, epochs), stage, may_resize
                )
            ):
                batches[damage.first_offset] = [(path, 0, disk.size(path)) for path in stage.files.values()]
                stage.files = {}
        finally:
            stage.clear()

    for loss in [*losses, *guesses] if sources else ():
        StepRunner().run(take(loss))
        if loss in guesses and loss.offset in batches:
            report.findings[report.findings.index(guesses[loss])] = loss
    return batches


def _as_loss(disk: Disk, guess: Finding) -> Finding:
    """Return the finding for a batch with a guessed bit, for the case that a source has that batch."""
    header = header_at(read_file(disk, guess.file, guess.position or 0, HEADER_BYTES))
    loss = Loss(first_offset=header.base_offset, last_offset=header.last_offset, records=header.records_count)
    return replace(guess, fix=Fix.DROP, patches=(), loss=loss)
