"""Turns a partition's findings, and what `losses.give_up` decides about them, into changes to its files.

Only `truncate` lets an offset be used again.
"""

from collections.abc import Collection, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, field, replace

from barnabas.metadata.snapshots import list_snapshots
from barnabas.operations.offline.doctor.batches import SegmentPlace, SegmentScan
from barnabas.operations.offline.doctor.findings import MISSING_START, Finding, Fix, PartitionReport, Severity
from barnabas.operations.offline.doctor.losses import Objection, give_up, losses_of
from barnabas.operations.offline.doctor.overlaps import is_overlap
from barnabas.operations.offline.doctor.partition import EVERYTHING, METADATA_TOPIC, PartitionToExamine
from barnabas.operations.offline.doctor.rewriting import SegmentRewrite
from barnabas.operations.offline.doctor.scope import UNLIMITED, Scope
from barnabas.storage.batch_repair import Patch
from barnabas.storage.loading.verdict import State
from barnabas.storage.notes import synced_note
from barnabas.storage.old_formats import OLD_FORMAT
from barnabas.storage.producer_state import snapshots
from barnabas.storage.repair.replacement import base_offset_of, segments_in
from barnabas.storage.repair.survey import LOG_END
from barnabas.storage.segment import LOG_SUFFIX, RELATIVE_OFFSET_MAX, SEGMENT_SUFFIXES, file_stem
from barnabas.storage.swap_files import OFFSET_DIGITS, is_offset
from barnabas.system.disk import Disk

_SCHEMAS_TOPIC = "_schemas"

Batches = Mapping[int, Sequence[tuple[str, int, int]]]
"""See `SegmentRewrite.batches`."""


@dataclass(slots=True, kw_only=True)
class Plan:
    """The repair of one partition.

    Attributes:
        removed: the segments to quarantine, in this order.
        torn: the segment that log recovery will truncate in place, if any.
        known_end: the offset that the log is then known to reach, if the operator has agreed to lower it.
        log_start: the log start offset to checkpoint, if it changes.
        rebuild: no damage remains, so log recovery can rebuild the derived files.
        is_older_copy: a complete older copy took the log's place. Its missing offsets are skipped.
    """

    target: PartitionToExamine
    report: PartitionReport
    rewrites: list[SegmentRewrite] = field(default_factory=list)
    removed: list[str] = field(default_factory=list)
    known_end: int | None = None
    log_start: int | None = None
    set_aside: list[str] = field(default_factory=list)
    rebuild: bool = True
    topic_id: bytes | None = None
    is_older_copy: bool = False
    torn: list[str] = field(default_factory=list)

    @property
    def puts_back(self) -> bool:
        """Whether the log gets older records, or the metadata older configs."""
        if self.target.topic == METADATA_TOPIC:
            return self.known_end is not None
        return self.is_older_copy or bool(self.taken)

    @property
    def taken(self) -> list[Finding]:
        """The losses that a source replaces."""
        return [f for one in self.rewrites for f in one.dropped if f.loss.first_offset in one.batches]


def plan_repair(
    disk: Disk,
    target: PartitionToExamine,
    report: PartitionReport,
    mode: str,
    *,
    recover: bool = False,
    batches: Batches | None = None,
    scope: Scope = UNLIMITED,
    objections: Sequence[Objection] = (),
    is_older: bool | None = None,
) -> Plan | None:
    """Return the repairs for a partition, or None if it needs none. Raises OSError, CannotRepairError.

    Args:
        recover: also rebuild an intact log.
        batches: from another copy, for ranges that this one has lost.
        is_older: the result of `is_older_copy`, if it is known.
    """
    if not scope.has(target.name):
        if not recover:
            return None
        mode, is_older = "lossless", False
    verdict, findings, batches = report.verdict, report.findings, batches or {}
    has_wrong_id = any(f.kind == "partition-metadata" and f.fix is Fix.NONE for f in findings)
    needs_operator = (
        (has_wrong_id and report.topic_id) or report.swaps.corrupt or any(map(is_overlap, findings))
    )
    has_old_records = any(f.kind == OLD_FORMAT and f.severity is Severity.START for f in findings)
    if verdict is None or needs_operator or has_old_records or not target.path.endswith(f"/{target.name}"):
        return None  # an unfinished move between directories starts over
    fixable = [finding for finding in findings if finding.fix is not Fix.NONE]
    if mode == "lossless" and (is_older_copy(disk, target, report) if is_older is None else is_older):
        mode, is_older = "drop-batches", True
    given_up = set(give_up((target, report), mode, scope, batches, objections))
    losses = []
    for loss in sorted(losses_of(report), key=lambda one: one.offset or 0):
        may_stay = loss.kind == MISSING_START and target.keeps_start and loss not in given_up  # it opens
        if loss.loss.first_offset in batches or (loss.severity is Severity.DAMAGE and not may_stay):
            losses.append(loss)
    if not (recover or losses or any(f.starts_repair for f in fixable) or verdict.state is State.DAMAGED):
        return None
    plan = Plan(target=target, report=report, set_aside=[f.file for f in fixable if f.fix is Fix.SET_ASIDE])
    plan.is_older_copy = bool(is_older and given_up)
    is_noted = report.evidence is not None and (report.evidence.noted_start or 0) > target.log_start_offset
    if is_noted or verdict.start < target.log_start_offset <= report.log_end_offset:
        plan.log_start = verdict.start
    changes = _Changes(disk, plan, batches)
    changes.replace_all(losses, given_up, truncates=mode == "truncate")
    changes.finish(fixable)
    has_work = plan.rebuild or plan.rewrites or plan.set_aside
    has_lost_id = report.topic_id is None and target.topic != METADATA_TOPIC  # together with its segments
    if (has_work and has_lost_id) or any(finding.kind == "partition-metadata" for finding in fixable):
        plan.topic_id = target.topic_id
    return plan if has_work or plan.topic_id is not None else None


def is_older_copy(disk: Disk, target: PartitionToExamine, report: PartitionReport) -> bool:
    """Whether a standalone log is as a shutdown or a backup left it, but shorter than its checkpoint."""
    kinds = {f.kind for f in report.findings if f.severity in (Severity.DAMAGE, Severity.START)}
    is_clean = report.evidence is not None and report.evidence.clean and target.topic_id is not None
    has_orphans = any(f.cause == "belongs to no segment" for f in report.findings)
    if kinds != {LOG_END} or not is_clean or not report.segments or has_orphans:
        return False
    # A shutdown leaves a producer snapshot at the log's end, and a running broker's backup notes that end.
    newest = max(snapshots.offsets_in(disk.list_dir(target.path)), default=0)
    noted = synced_note.read_synced(disk, target.path, synced_note.NO_RUN)
    end = report.log_end_offset  # `cp copy/*` leaves the note of the log that it replaces
    return newest == end or (newest < end and noted is not None and noted.end == end)


class _Changes:
    """Collects a plan's changes to segments."""

    def __init__(self, disk: Disk, plan: Plan, batches: Batches) -> None:
        self._disk = disk
        self._plan = plan
        self._segments = segments_in(disk, plan.target.path)
        self.batches = batches
        self._first_path: str | None = None  # the segment that gets the offsets before the first batch
        self._ends: dict[str, int] = {}
        self._dropped: dict[str, list[Finding]] = {}

    def replace_all(self, losses: list[Finding], given_up: Collection[Finding], *, truncates: bool) -> None:
        """Put other batches, or empty ones, in the place of the losses that are taken or given up."""
        plan = self._plan
        if plan.target.topic == METADATA_TOPIC:
            losses = self.restart_at_snapshot(losses)
        for loss in losses:
            if truncates and loss in given_up and loss.kind != MISSING_START:
                self.truncate(loss, max(one.loss.last_offset for one in losses))
                break
            if not ((loss.loss.first_offset in self.batches or loss in given_up) and self.drop(loss)):
                plan.rebuild = False
        if plan.report.hidden and plan.rebuild:
            plan.log_start = plan.report.hidden.start

    def drop(self, loss: Finding) -> bool:
        """Replace lost offsets without using them again; return whether that is possible."""
        plan, last_offset = self._plan, loss.loss.last_offset
        keeps_start = plan.target.keeps_start or plan.report.has_remote_tier
        if loss.kind == MISSING_START or not self._segments:
            if loss.file in self._segments:
                self._first_path = loss.file
            elif self._first_path and loss.loss.first_offset == plan.target.log_start_offset:
                # The log start offset falls only if a segment begins there.
                self._first_path = file_stem(plan.target.path, loss.loss.first_offset) + LOG_SUFFIX
            elif loss.loss.first_offset in self.batches or (keeps_start and self._segments):
                self._first_path = (
                    self._first_path or file_stem(plan.target.path, loss.loss.first_offset) + LOG_SUFFIX
                )
            if self._first_path is None:
                plan.log_start = last_offset + 1
            elif last_offset - base_offset_of(self._first_path) >= RELATIVE_OFFSET_MAX:
                return False
            else:
                at_start = replace(loss, file=self._first_path, position=0, end=0)
                self._dropped.setdefault(self._first_path, []).append(at_start)
        elif loss.fix is Fix.CUT:
            self._ends[loss.file] = loss.position or 0
        else:
            if loss.kind == "log-end":
                size = self._disk.size(self._segments[-1])
                loss = replace(loss, file=self._segments[-1], position=size, end=size)
            if last_offset - base_offset_of(loss.file) >= RELATIVE_OFFSET_MAX:
                return False
            self._dropped.setdefault(loss.file, []).append(loss)
        return True

    def truncate(self, loss: Finding, last_lost: int) -> None:
        """End the log at a loss."""
        plan = self._plan
        if loss.kind != LOG_END:
            self._ends[loss.file] = loss.position or 0
            plan.removed += [path for path in reversed(self._segments) if path > loss.file]
        # The schema registry must see how many records are lost, or it issues their ids again.
        whole = replace(loss.loss, last_offset=max(plan.report.written_end_offset - 1, last_lost))
        rest = replace(loss, fix=Fix.DROP, end=loss.position, loss=whole)
        if plan.target.topic != _SCHEMAS_TOPIC or not self.drop(rest):
            plan.known_end = loss.offset

    def restart_at_snapshot(self, losses: list[Finding]) -> list[Finding]:
        """Let the metadata log begin at its newest snapshot if that covers any loss; return the others."""
        path = self._plan.target.path
        corrupt = {
            finding.file for finding in self._plan.report.findings if finding.kind.startswith("metadata-")
        }
        valid = (one for one in list_snapshots(self._disk, path) if f"{path}/{one.file_name}" not in corrupt)
        covered = max((one.end_offset for one in valid), default=0)
        others = [loss for loss in losses if not 0 <= loss.loss.last_offset < covered]
        if others or not losses:
            return others  # a second repair takes care of the rest
        self._plan.removed = [one for one in self._segments if base_offset_of(one) < covered]
        new_path = file_stem(path, covered) + LOG_SUFFIX
        for segment in self._plan.removed[-1:] if new_path not in self._segments else ():
            place = SegmentPlace(path=segment, base_offset=0, limit=None, gaps=True, synced_to=EVERYTHING)
            with closing(self._disk.open_readonly(segment)) as file:
                later = (
                    one.position for one in SegmentScan(file, place, 0) if one.header.base_offset >= covered
                )
                start = next(later, file.size())
            self._plan.rewrites.append(SegmentRewrite(path=segment, start=start, new_path=new_path))
        return []

    def finish(self, fixable: Sequence[Finding]) -> None:
        plan = self._plan
        if plan.target.keeps_start and self._segments:  # the indexes of lost first segments keep it offline
            for name in self._disk.list_dir(plan.target.path):
                is_index = is_offset(name[:OFFSET_DIGITS]) and name[OFFSET_DIGITS:] in SEGMENT_SUFFIXES
                if is_index and base_offset_of(name) < base_offset_of(self._segments[0]):
                    plan.set_aside.append(f"{plan.target.path}/{name}")
        patches: dict[str, list[Patch]] = {}
        for finding in fixable:
            if finding.fix is Fix.RESTORE:
                patches.setdefault(finding.file, []).extend(finding.patches)
        plan.rewrites = [replace(one, patches=patches.get(one.path, ())) for one in plan.rewrites]
        plan.torn = [f.file for f in plan.report.damage if f.severity is Severity.NOTE and plan.rebuild][:1]
        plan.rewrites += [
            SegmentRewrite(
                path=path, patches=patches.get(path, ()), dropped=self._dropped.get(path, ()),
                end=self._ends.get(path), batches=self.batches,
            )
            for path in sorted({*patches, *self._ends, *self._dropped} - set(plan.removed))
        ]  # fmt: skip
