"""Every loss of a log as a range of offsets, and the one decision to give such a range up.

A corrupt batch, a gap, a missing start, a missing directory and the end that an older copy lacks are all such
ranges. Each source is asked for them first (`sources.py`), and `give_up` decides on what is left.
"""

from collections.abc import Callable, Collection, Sequence
from dataclasses import replace

from barnabas.operations.offline.doctor.findings import (
    GONE_SEGMENT,
    MISSING_START,
    REMOTE_OBJECT,
    CannotRepairError,
    Finding,
    Fix,
    PartitionReport,
    Severity,
)
from barnabas.operations.offline.doctor.partition import METADATA_TOPIC, PartitionToExamine
from barnabas.operations.offline.doctor.scope import Scope
from barnabas.storage.repair.survey import NO_END

Partition = tuple[PartitionToExamine, PartitionReport]
Objection = Callable[[range], str | None]
"""Returns a source's refusal, if it has records of these offsets."""


def losses_of(report: PartitionReport) -> dict[Finding, Finding]:
    """Return the findings about lost offsets or bytes.

    Each maps to the finding that describes just those offsets, which differs for a torn end and for a gone
    segment.
    """
    losses = {}
    for one in report.findings:
        is_damage = one.severity is Severity.DAMAGE and one.kind != REMOTE_OBJECT
        is_range = one.loss.records or one.fix in (Fix.CUT, Fix.DROP)  # junk has bytes, but no offsets
        if one.gap is not None and one.gap.records:
            losses[one] = replace(one, severity=Severity.DAMAGE, loss=one.gap, gap=None)
        elif one.kind == GONE_SEGMENT:
            losses[one] = replace(one, severity=Severity.DAMAGE, fix=Fix.DROP)
        elif one.kind == MISSING_START or (is_damage and is_range):
            losses[one] = one
    return losses


def may_skip(partition: Partition, mode: str, scope: Scope, loss: Finding) -> bool:
    """Whether the operator lets a log go on without a range, and keep its later records."""
    target, report = partition
    deleted_to = report.evidence.deleted_to if report.evidence else 0
    if loss.severity is not Severity.DAMAGE:
        return False
    if loss.kind == MISSING_START and loss.loss.last_offset < deleted_to:
        return True  # no consumer can read these offsets now
    if loss.kind == MISSING_START and mode == "truncate":
        return not target.keeps_start  # a replica keeps asking the others for them
    return mode == "drop-batches" and target.topic != METADATA_TOPIC and scope.may_drop(loss, deleted_to)


def give_up(
    partition: Partition, mode: str, scope: Scope, taken: Collection[int], objections: Sequence[Objection]
) -> list[Finding]:
    """Return the losses that a repair gives up. No other code may decide that.

    Args:
        taken: the first offsets of the losses that a source replaces.

    Raises:
        CannotRepairError: a source has records that would be given up, or the remote tier was not asked.
    """
    report, given_up = partition[1], []
    for finding in losses_of(report):
        offsets, is_damage = finding.loss.offsets, finding.severity is Severity.DAMAGE
        is_torn = finding.gap is not None
        is_cut = is_torn or (is_damage and mode == "truncate" and finding.kind != MISSING_START)
        if offsets.start in taken or not (is_cut or may_skip(partition, mode, scope, finding)):
            continue
        if is_cut:
            offsets = range(offsets.start, max(offsets.stop, report.log_end_offset))
        for objection in objections if offsets else ():
            if refusal := objection(offsets):
                raise CannotRepairError(refusal)
        if offsets and is_damage and report.tier_doubt and not scope.offsets:
            raise CannotRepairError(
                f"the remote tier of {report.name} may have its lost records; {report.tier_doubt}. To give "
                f"them up in any case, use --repair drop-batches --partition {report.name} "
                + offsets_options(report)
            )
        given_up.append(finding)
    return given_up


def offsets_options(report: PartitionReport) -> str:
    """Return the options that let `drop-batches` give up all of a log's losses."""
    ranges = filter(None, (one.loss.offsets for one in losses_of(report) if one.severity is Severity.DAMAGE))
    return " ".join(f"--offsets {one.start}-{'' if one.stop == NO_END else one.stop - 1}" for one in ranges)
