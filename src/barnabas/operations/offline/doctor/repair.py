"""Applies repairs in a crash-safe order.

The backup is synced first, and the clean shutdown marker is removed. Each segment is then replaced with one
rename, and the storage layer's log recovery rebuilds the derived files. The checkpoints are written last.
A recovery point is lowered only for a truncation that the operator has asked for.

If the repair is interrupted, a marker in each affected log makes the next startup or repair scan all of it.

The result is what a new examination then finds. A second repair finds nothing to do.
"""

import os
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from functools import partial
from typing import Any

from barnabas.base.clock import SystemClock
from barnabas.base.entropy import SystemEntropy
from barnabas.base.errors import ApiError
from barnabas.base.timeline import Timeline
from barnabas.metadata.formatting import META_PROPERTIES, write_meta_properties
from barnabas.operations.offline.doctor.backup import LINKED_ENDINGS, Backup, free_name
from barnabas.operations.offline.doctor.backup_mark import BACKUP_FILE, unlist
from barnabas.operations.offline.doctor.batches import records_in
from barnabas.operations.offline.doctor.directory import OFFSET_FILES, RootReport, partitions_to_examine
from barnabas.operations.offline.doctor.examination import Examination, missing_logs
from barnabas.operations.offline.doctor.findings import (
    MISSING_START,
    CannotRepairError,
    Finding,
    Fix,
    PartitionReport,
    Severity,
)
from barnabas.operations.offline.doctor.losses import Partition, losses_of, may_skip
from barnabas.operations.offline.doctor.partition import (
    EVERYTHING,
    METADATA_TOPIC,
    QUARANTINE,
    PartitionToExamine,
)
from barnabas.operations.offline.doctor.planning import Batches, Plan, is_older_copy, plan_repair
from barnabas.operations.offline.doctor.remote import examine_again, examine_stand_in
from barnabas.operations.offline.doctor.rewriting import (
    REBUILD_MARKER,
    TEMPORARY_SUFFIX,
    SegmentRewrite,
    rewrite_segment,
)
from barnabas.operations.offline.doctor.scope import UNLIMITED, Scope
from barnabas.operations.offline.doctor.sources import Staged, ask_sources, remove_staged
from barnabas.storage.checkpoints import checkpoint_file
from barnabas.storage.checkpoints.checkpoint_file import LOG_START_OFFSET_FILE, RECOVERY_POINT_FILE
from barnabas.storage.checkpoints.directory_checkpoints import CLEAN_SHUTDOWN_FILE
from barnabas.storage.deletions import PendingDeletions
from barnabas.storage.expiry_hold_file import HOLD_FILE, WHOLE_BROKER, hold_notice, request_hold
from barnabas.storage.loading.evidence import mark_suspect
from barnabas.storage.loading.gone_segments import accept_missing_segments
from barnabas.storage.loading.recovery import OpeningLog, open_log
from barnabas.storage.loading.segment_check import UnsupportedLogError
from barnabas.storage.loading.verdict import Evidence, State
from barnabas.storage.log_config import LogConfig
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.notes import damage_marks, synced_note
from barnabas.storage.partition_directory import parse_name
from barnabas.storage.partition_metadata import write_topic_id
from barnabas.storage.quarantine import SUFFIX as QUARANTINE_SUFFIX
from barnabas.storage.quarantine import quarantine
from barnabas.storage.repair.quarantined import old_log, put_back
from barnabas.storage.repair.ranges import STAGED_SUFFIX
from barnabas.storage.segment import INDEX_SUFFIX, LOG_SUFFIX, SEGMENT_SUFFIXES
from barnabas.storage.segment_cache import SegmentCache
from barnabas.storage.topic_partition import TopicPartition
from barnabas.system.disk import Disk, OsDisk
from barnabas.system.file_calls import create_for_directory_owner, give_to_directory_owners, literal
from barnabas.tiered.store import StoreError

Partitions = Sequence[Partition]

_BYTES_MAX = 2**31 - 1
_PARTS_SHOWN_MAX = 10
_FILE_TIME_STEP_S = 2
"""The coarsest resolution of modification times."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Action:
    path: str
    what: str

    def to_json(self) -> dict[str, Any]:
        return {"file": self.path, "done": self.what}


@dataclass(slots=True, kw_only=True)
class Repaired:
    """The result of a repair.

    Attributes:
        left: the number of findings that remain, without notes. The records that an older copy lacks count.
        copies: the backup directories.
    """

    actions: list[Action] = field(default_factory=list)
    left: int = 0
    copies: list[str] = field(default_factory=list)

    def record(self, path: str, what: str) -> None:
        self.actions.append(Action(path=path, what=what))

    def hold_expiry(self, disk: Disk, root: str, name: str = WHOLE_BROKER) -> None:
        """Keep a partition that is about to get older records from expiring. Raises OSError."""
        path = f"{root}/{HOLD_FILE}"
        name = WHOLE_BROKER if name == f"{METADATA_TOPIC}-0" else name  # older configs apply to all
        if Action(path=path, what=hold_notice(path, name)) not in self.actions:
            create_for_directory_owner(f"{path}.tmp")  # the file can keep an old modification time
            self.record(request_hold(disk, root, name), hold_notice(path, name))


def repair(
    found: Examination,
    *,
    mode: str,
    backup_to: str | None,
    batches: Mapping[str, Batches] | None = None,
    restored: str | None = None,
    continued: Collection[str] = (),
    scope: Scope = UNLIMITED,
    copies: Mapping[str, str] | None = None,
    jobs: int = 1,
    trusts_copies: bool = False,
) -> Repaired:
    """Back up the affected files, then apply the repairs that `mode` allows.

    Args:
        found: an examination that still holds the directories' locks. It has the new state afterwards.
        mode: "lossless", "drop-batches" or "truncate".
        backup_to: the directory for backups; None puts each next to its data directory.
        batches: by partition directory, those of another copy that replace lost ones.
        restored: the directory of a partition that may drop batches whatever the mode.
        continued: directories whose log continues from its quarantine, although no copy was interrupted.
        copies: by partition directory, a copy of it that may have its lost batches.
        jobs: how many processes examine the result.
        trusts_copies: take their compacted batches without proof.

    Raises:
        CannotRepairError, OSError, StoreError: the repair failed. The error's notes list its changes so far.
    """
    run = _Repair(found, mode, backup_to, scope, jobs)
    try:
        run.repair_metadata()
        run.put_back(continued)
        older = {one.path for one, report in found.partitions if is_older_copy(run.disk, one, report)}
        older = older - {restored} if mode == "lossless" else set()
        names = [one.name for one, report in found.partitions if report.has_remote_tier and losses_of(report)]
        names = list(filter(scope.has, names + [os.path.basename(path) for path in missing_logs(found)]))
        if found.store and names and (mode == "drop-batches" or restored or older):
            # What is left to drop, and which transactions that cuts, shows only once the remote part is back.
            replace(run, mode="lossless", scope=Scope(partitions=names), is_first=True).repair_logs({})
        run.copies, run.trusts_copies, run.older, run.restored = copies or {}, trusts_copies, older, restored
        run.repair_logs(batches or {})
    except (CannotRepairError, OSError, StoreError) as error:
        for action in run.done.actions:
            error.add_note(f"{action.path}: {action.what}")
        for copy in run.done.copies:
            error.add_note(f"the original files are in {copy}; repair again before you start the broker")
        raise
    run.done.left += sum(finding.severity is not Severity.NOTE for finding in found.all_findings())
    return run.done


@contextmanager
def changing(root: str, backup_to: str | None, done: Repaired) -> Iterator[Backup]:
    """Yield the backup for changes to a log directory, and then give its new files to its owner."""
    started = datetime.now(UTC)
    name = f"{os.path.basename(root)}.doctor-{started:%Y%m%d-%H%M%S}"
    target = free_name(os.path.join(backup_to or os.path.dirname(root), name))
    if os.path.join(os.path.realpath(target), "").startswith(os.path.join(os.path.realpath(root), "")):
        raise CannotRepairError(
            f"the backup would be inside {root}, where a broker would load it; choose another --backup-to"
        )
    backup = Backup(root, target)
    try:
        yield backup
    finally:
        if backup.used:
            done.copies.append(target)
        try:
            give_to_directory_owners(root, since_s=started.timestamp() - _FILE_TIME_STEP_S)
        except OSError as error:
            done.record(root, f"new files belong to root ({error.strerror}); chown them")


def create_backup(backup: Backup) -> None:
    try:
        backup.create()
    except OSError as error:
        raise CannotRepairError(
            f"cannot create the backup {backup.target}: {error.strerror}; choose a place with --backup-to"
        ) from error


@dataclass(slots=True)
class _Repair:
    """The steps of a repair. Each ends by examining again the logs in `changed`."""

    found: Examination
    mode: str
    backup_to: str | None
    scope: Scope
    jobs: int
    copies: Mapping[str, str] = field(default_factory=dict)
    trusts_copies: bool = False
    older: Collection[str] = ()
    restored: str | None = None
    is_first: bool = False
    done: Repaired = field(default_factory=Repaired)
    disk: Disk = field(default_factory=OsDisk)
    changed: set[str] = field(default_factory=set)

    def _read_back(self) -> None:
        if self.changed:
            examine_again(self.found, jobs=self.jobs, changed=self.changed)
            self.changed.clear()

    def repair_metadata(self) -> None:
        """Repair what keeps the metadata from being read, on which other repairs depend."""
        disk, found, done = self.disk, self.found, self.done
        for path, properties in found.cluster.right_properties.items():
            with changing(path, self.backup_to, done) as backup:
                create_backup(backup)
                backup.keep(f"{path}/{META_PROPERTIES}")
                write_meta_properties(disk, path, properties)
                done.record(f"{path}/{META_PROPERTIES}", "written with the ids of the metadata")
            self.changed.add(path)
        for target, report in found.partitions if found.cluster.image is None else ():
            if target.topic != METADATA_TOPIC:
                continue
            if plan := plan_repair(report.swaps.preview(disk), target, report, self.mode, scope=self.scope):
                (root,) = (one for one in found.roots if one.path == os.path.dirname(target.path))
                with changing(root.path, self.backup_to, done) as backup:
                    _back_up(disk, root, [plan], (), backup)
                    _mark_rebuild(disk, plan.target, plan.report)
                    self._apply(root, plan, {}, backup)
        self._read_back()

    def put_back(self, continued: Collection[str]) -> None:
        """Put back the quarantined segments that reach further than their log."""
        disk, done = self.disk, self.done
        for target, report in self.found.partitions:
            fixes = {one.fix for one in report.findings if one.kind == QUARANTINE}
            if self.scope.has(target.name) and fixes and (Fix.REBUILD in fixes or target.path in continued):
                with changing(os.path.dirname(target.path), self.backup_to, done) as backup:
                    create_backup(backup)
                    _keep_files(disk, target.path, backup)
                    backup.sync()
                    done.hold_expiry(disk, os.path.dirname(target.path), target.name)
                    old = old_log(disk, target.path, is_compacted=target.compacted)
                    for path, _ in old.values():
                        if os.stat(literal(path)).st_nlink > 1:  # an earlier repair's backup has it too
                            rewrite_segment(disk, SegmentRewrite(path=path))
                    end = put_back(disk, target.path, old)
                    done.record(target.path, f"offsets {min(old)} to {end - 1} put back from the quarantine")
                self.changed.add(target.path)
        self._read_back()

    def repair_logs(self, batches: Mapping[str, Batches]) -> None:
        """Plan the repair of every log, so that a refusal changes nothing, and then apply the plans."""
        found, plans, staged = self.found, dict[str, Plan](), list[Staged]()
        missing = missing_logs(found, self.scope.has)
        try:
            self._create(missing)
            for target, report in (one for one in found.partitions if self.scope.has(one[0].name)):
                staged.append({first: list(at) for first, at in batches.get(target.path, {}).items()})
                if plan := self._plan((target, report), staged[-1], is_missing=target.path in missing):
                    plans[target.path] = plan
            unused = missing.keys() - plans.keys()
            found.partitions = [one for one in found.partitions if one[0].path not in unused]
            for root in found.roots:
                with changing(root.path, self.backup_to, self.done) as backup:
                    self._repair_root(root, plans, backup)
        finally:
            remove_staged(self.disk, staged)
            for path in missing:
                with suppress(OSError):  # it is not empty if the repair has made it a log
                    self.disk.remove_dir(path)
        self._read_back()

    def _create(self, missing: Mapping[str, int]) -> None:
        """Let an empty directory stand for each missing log, which has then lost its end."""
        for path in missing:
            self.disk.make_dir(path)
        for root in self.found.roots if missing else ():
            quiet = replace(root, findings=[])
            for target in partitions_to_examine(self.disk, quiet, self.found.cluster, live=False):
                if target.path not in missing:
                    continue
                root.offsets.setdefault(RECOVERY_POINT_FILE, {})[target.key] = missing[target.path]
                self.found.partitions.append(examine_stand_in(self.found, target, missing[target.path]))

    def _plan(self, partition: Partition, staged: Staged, *, is_missing: bool) -> Plan | None:
        (target, report), scope = partition, self.scope
        disk = report.swaps.preview(self.disk)
        mode = "drop-batches" if target.path == self.restored else self.mode
        copy, is_older = self.copies.get(target.path), target.path in self.older
        may_split = partial(may_skip, partition, "drop-batches" if is_older else mode, scope)
        asking = ask_sources(disk, self.found, partition, staged, may_split, copy, self.trusts_copies)
        with asking as sources:
            plan = plan_repair(
                disk, target, report, mode, recover=is_missing and mode != "lossless" and not scope.offsets,
                batches=staged, scope=scope, objections=[one.objection for one in sources], is_older=is_older,
            )  # fmt: skip
        for source in sources:
            self.changed.add(target.path)  # it has changed the findings
            for text in () if self.is_first else source.declined():  # the next pass may take them
                self.done.record(source.name, text)
        return plan

    def _repair_root(self, root: RootReport, needed: Mapping[str, Plan], backup: Backup) -> None:
        disk, scope, done = self.disk, self.scope, self.done
        mine = [pair for pair in self.found.partitions if os.path.dirname(pair[0].path) == root.path]
        of_root = [finding for finding in root.findings if finding.fix in (Fix.REBUILD, Fix.SET_ASIDE)]
        unlisted = {
            one.file
            for one in root.findings
            if one.kind == BACKUP_FILE and self.mode != "lossless" and not scope.offsets
            if scope.has(os.path.basename(os.path.dirname(one.file)))
        }
        if not (of_root or unlisted or any(target.path in needed for target, _ in mine)):
            return
        self.changed.add(root.path)
        plans: list[Plan] = []
        for target, report in mine:
            plan = needed.get(target.path)
            if plan is None and _needs_full_recovery(target, report):
                plan = plan_repair(
                    report.swaps.preview(disk), target, report, "lossless", recover=True, is_older=False
                )
            plans += filter(None, [plan])
        points = _recovery_points(root, mine)
        _back_up(disk, root, plans, of_root, backup)
        _drop_invalid_log_starts(disk, root, mine, done)
        planned = {plan.target.path for plan in plans if plan.rebuild}
        for target, report in mine:
            # The raised recovery points and the loss of the clean shutdown marker must hide nothing.
            # Where neither changes the verdict, a log that was not named stays online if it was.
            point = points.get(target.key)
            is_left_alone = (
                not scope.has(target.name) and point is not None and point == target.recovery_point
            )
            is_damaged = report.verdict is not None and report.verdict.state is State.DAMAGED
            if target.path in planned or (is_damaged and not is_left_alone):
                _mark_rebuild(disk, target, report)
        for plan in filter(_is_changed, plans):
            reset_cleaner(disk, root, plan.target)
        checkpoint_file.write_offsets(disk, f"{root.path}/{RECOVERY_POINT_FILE}", points)
        _remove_clean_marker(disk, root)
        for plan in plans:
            self._apply(root, plan, points, backup)
            done.left += plan.is_older_copy
        for finding in of_root:
            if finding.fix is Fix.SET_ASIDE and os.path.exists(literal(finding.file)):
                backup.move(finding.file)
                done.record(finding.file, f"moved to {backup.target}")
        _write_checkpoints(disk, self.found, root, done, points=points, reported={f.file for f in of_root})
        unlisted.update(one.file for one in of_root)
        unlist(disk, root.path, lambda path: path in unlisted or os.path.dirname(path) == root.path)

    def _apply(self, root: RootReport, plan: Plan, points: dict[TopicPartition, int], backup: Backup) -> None:
        disk, done, target, key = self.disk, self.done, plan.target, plan.target.key
        self.changed.add(target.path)
        if plan.puts_back:
            done.hold_expiry(disk, root.path, target.name)
        _change_files(disk, plan, backup, done)
        if plan.known_end is not None or (plan.report.hidden and plan.rebuild):
            with suppress(FileNotFoundError):  # it has the higher offsets
                disk.unlink(f"{target.path}/{synced_note.SYNCED_FILE}")
        if plan.known_end is not None:
            if key in points:
                points[key] = min(points[key], plan.known_end)
                checkpoint_file.write_offsets(disk, f"{root.path}/{RECOVERY_POINT_FILE}", points)
            done.record(target.path, f"ends at offset {plan.known_end}; later offsets will be used again")
        if plan.log_start is not None and target.topic != METADATA_TOPIC:
            set_offset(disk, root, LOG_START_OFFSET_FILE, target, plan.log_start)
            done.record(target.path, f"starts at offset {plan.log_start}")
        if plan.rebuild:
            end = _rebuild(disk, root, plan, points.get(key), done)
            plan.report.log_end_offset, plan.report.verdict = end, None  # for `_write_checkpoints`
            if key in points:
                points[key] = end
        unlist(disk, root.path, partial(_has_changed, disk, plan))


def _is_changed(plan: Plan) -> bool:
    verdict, evidence = plan.report.verdict, plan.report.evidence
    is_misfit = verdict is not None and evidence is not None and evidence.known_end != verdict.end
    return bool(plan.rewrites or plan.removed) or is_misfit


def _has_changed(disk: Disk, plan: Plan, path: str) -> bool:
    """Whether a plan has changed a file, or dealt with its loss."""
    if os.path.dirname(path) != plan.target.path:
        return False
    if os.path.basename(path) in plan.report.swaps.replaced:
        return True
    is_rewritten = path in plan.torn or any(path == rewrite.path for rewrite in plan.rewrites)
    return is_rewritten or not path.endswith(LOG_SUFFIX) or (plan.rebuild and not disk.exists(path))


def set_offset(disk: Disk, root: RootReport, name: str, target: PartitionToExamine, offset: int) -> None:
    offsets, key = root.offsets.get(name, {}), target.key
    if offsets.get(key) != offset:
        checkpoint_file.write_offsets(disk, f"{root.path}/{name}", offsets | {key: offset})
        root.offsets[name] = offsets | {key: offset}


def reset_cleaner(disk: Disk, root: RootReport, target: PartitionToExamine) -> None:
    """Have a log compacted again, or a deleted key could return. The entry stays, as evidence of its gaps."""
    name = checkpoint_file.CLEANER_OFFSET_FILE
    if target.key in root.offsets.get(name, {}):
        set_offset(disk, root, name, target, 0)


def _back_up(
    disk: Disk, root: RootReport, plans: Sequence[Plan], of_root: Sequence[Finding], backup: Backup
) -> None:
    create_backup(backup)
    for name in (*root.offsets, *(f.file.rpartition("/")[2] for f in of_root), CLEAN_SHUTDOWN_FILE):
        if os.path.isfile(f"{root.path}/{name}"):
            backup.keep(f"{root.path}/{name}")
    for plan in plans:
        _keep_files(disk, plan.target.path, backup)
        for path in plan.torn:
            backup.keep(path)
    backup.sync()


def _keep_files(disk: Disk, directory: str, backup: Backup) -> None:
    """Copy a partition's files, except its segments."""
    for name in disk.list_dir(directory):
        if not name.endswith((TEMPORARY_SUFFIX, QUARANTINE_SUFFIX, STAGED_SUFFIX, *LINKED_ENDINGS)):
            backup.keep(f"{directory}/{name}")


def _drop_invalid_log_starts(disk: Disk, root: RootReport, mine: Partitions, done: Repaired) -> None:
    """Remove checkpointed log start offsets past the log end, or recovery would quarantine the records."""
    starts = root.offsets.get(LOG_START_OFFSET_FILE, {})
    logs = _checkpointed_logs(root, mine)
    wrong = {key for key, report in logs.items() if key in starts and root.start_is_wrong(key, report)}
    if wrong:
        right = root.offsets[LOG_START_OFFSET_FILE] = {key: starts[key] for key in starts if key not in wrong}
        checkpoint_file.write_offsets(disk, path := f"{root.path}/{LOG_START_OFFSET_FILE}", right)
        done.record(path, "rewritten without log start offsets past the log end")


def _needs_full_recovery(target: PartitionToExamine, report: PartitionReport) -> bool:
    """Whether a crash left a log without a recovery point. The repair gives it one, so it must rebuild it."""
    has_no_point = target.recovery_point is None and target.topic != METADATA_TOPIC
    return has_no_point and not target.clean and report.batches > 0


def _mark_rebuild(disk: Disk, target: PartitionToExamine, report: PartitionReport) -> None:
    if report.evidence is not None:
        mark_suspect(disk, target.path, report.evidence)


def _recovery_points(root: RootReport, mine: Partitions) -> dict[TopicPartition, int]:
    """Return the recovery points, at the log end after a clean shutdown and for a log that has none.

    An unknown one must not become 0: startup truncates a log at a gap or corruption after its recovery point.

    Raises:
        CannotRepairError: a log has no recovery point, and its end is unknown.
    """
    points = dict(root.offsets.get(RECOVERY_POINT_FILE, {}))
    for key, report in _checkpointed_logs(root, mine).items():
        if not report.readable and key not in points:
            raise CannotRepairError(
                f"{report.path} has no recovery point and cannot be read; make it readable, "
                "or move it away and bring it back only after a clean shutdown"
            )
        if root.clean or key not in points:
            points[key] = max(points.get(key, 0), report.written_end_offset)
        for one in report.findings if report.has_remote_tier else ():
            # The remote tier may put back only a part of a lost end, and the rest must still show as lost.
            if one.severity is Severity.DAMAGE and one.loss.last_offset >= report.log_end_offset:
                points[key] = max(points[key], one.loss.last_offset + 1)
    return points


def _checkpointed_logs(root: RootReport, partitions: Partitions) -> dict[TopicPartition, PartitionReport]:
    return {
        target.key: report
        for target, report in partitions
        if target.path == f"{root.path}/{target.name}" and target.topic != METADATA_TOPIC
        if not report.is_other_topic
    }


def _remove_clean_marker(disk: Disk, root: RootReport) -> None:
    marker = f"{root.path}/{CLEAN_SHUTDOWN_FILE}"
    if disk.exists(marker):
        disk.unlink(marker)
        disk.sync_dir(root.path)
    root.clean = False


def _change_files(disk: Disk, plan: Plan, backup: Backup, done: Repaired) -> None:
    target = plan.target
    for name in disk.list_dir(target.path):
        if name.endswith(TEMPORARY_SUFFIX) and name != REBUILD_MARKER:
            disk.unlink(f"{target.path}/{name}")  # left by an interrupted repair
    _finish_swaps(disk, plan, backup, done)
    if plan.topic_id is not None:
        write_topic_id(disk, target.path, plan.topic_id)
        done.record(f"{target.path}/partition.metadata", "written with the topic id of the metadata")
    for path in plan.set_aside:
        backup.move(path)
        done.record(path, f"moved to {backup.target}")
    for rewrite in [one for one in plan.rewrites if one.new_path]:
        rewrite_segment(disk, rewrite)
        done.record(rewrite.new_path or "", "written with the records that follow the snapshot")
    for path in plan.removed:
        for suffix in SEGMENT_SUFFIXES[1:]:
            with suppress(FileNotFoundError):
                disk.unlink(path.removesuffix(LOG_SUFFIX) + suffix)
        backup.keep_leaving(path)
        done.record(path, f"removed, and kept in {quarantine(disk, path) or 'the backup'}")
    for rewrite in [one for one in reversed(plan.rewrites) if not one.new_path]:
        if not disk.exists(rewrite.path):  # a lost first segment, which a copy replaces
            disk.open(rewrite.path, create=True).close()
        rewrite_segment(disk, rewrite, backup.keep_leaving)
        index = rewrite.path.removesuffix(LOG_SUFFIX) + INDEX_SUFFIX
        if rewrite.dropped and disk.exists(index):
            # The batches have moved. Not earlier: Kafka truncates a corrupt segment that has no index.
            disk.unlink(index)
        done.record(rewrite.path, _rewrite_text(disk, rewrite))


def _finish_swaps(disk: Disk, plan: Plan, backup: Backup, done: Repaired) -> None:
    """Give the files the names under which they were examined, and which the plan uses."""
    path, swaps = plan.target.path, plan.report.swaps
    for name in swaps.replaced:
        if name.endswith(LOG_SUFFIX):
            backup.keep_leaving(f"{path}/{name}")
    swaps.finish(disk)
    if swaps.renamed:
        done.record(path, "an interrupted compaction finished")


def _evidence_after(plan: Plan, point: int | None, log_start: int) -> Evidence:
    """Return the evidence about a repaired log. Its synced gaps were judged already."""
    before = plan.report.evidence or Evidence()
    known_end = max(before.known_end or 0, point or 0) if plan.known_end is None else plan.known_end
    gapless_from = None if before.gapless_from is None else max(before.gapless_from, known_end)
    return replace(
        before,
        scan_from=0,
        known_end=known_end,
        log_start=log_start,
        gapless_from=gapless_from,
        noted_start=None,
        kept_start=None,
        closed_at=0,
        high_watermark=0,
    )


def _rewrite_text(disk: Disk, rewrite: SegmentRewrite) -> str:
    """Describe a rewritten segment. What it has of a copy is read back from it."""
    parts = []
    if rewrite.patches:
        parts.append(f"{len(rewrite.patches)} byte ranges restored")
    for loss in (finding.loss for finding in rewrite.dropped[: _PARTS_SHOWN_MAX + 1]):
        offsets = range(loss.first_offset, loss.last_offset + 1)
        batches = records_in(disk, [rewrite.path], offsets) if loss.first_offset in rewrite.batches else ()
        if headers := [header for header, _ in batches]:
            count = sum(header.records_count for header in headers if not header.is_control)
            taken = f"offsets {headers[0].base_offset} to {headers[-1].last_offset} taken from the copy"
            parts.append(f"{taken} (records: {count})")
        elif loss.records:
            hidden = f" (which may hide {loss.hidden_records} earlier records)" if loss.hidden_records else ""
            parts.append(f"offsets {loss.first_offset} to {loss.last_offset} dropped{hidden}")
        else:
            parts.append("junk dropped")
    if rewrite.end is not None:
        parts.append(f"truncated at byte {rewrite.end}")
    return ", ".join(parts[:_PARTS_SHOWN_MAX]) + ", and more" * (len(parts) > _PARTS_SHOWN_MAX)


def _rebuild(disk: Disk, root: RootReport, plan: Plan, point: int | None, done: Repaired) -> int:
    """Rebuild the derived files and quarantine a torn end by running log recovery; return the log end."""
    target = plan.target
    start = root.offsets.get(LOG_START_OFFSET_FILE, {}).get(target.key, 0)
    for name in disk.list_dir(target.path) if target.topic == METADATA_TOPIC else ():
        stem, dot, suffix = name.partition(".")
        if dot + suffix in SEGMENT_SUFFIXES and not disk.exists(f"{target.path}/{stem}{LOG_SUFFIX}"):
            disk.unlink(f"{target.path}/{name}")  # no checkpoint could say that their segment is given up
    evidence = _evidence_after(plan, point, start)
    if any(one.kind == MISSING_START for one in plan.taken):
        accept_missing_segments(disk, target.path)
        evidence = replace(evidence, has_outdated_notes=False)
    try:
        opening = OpeningLog(
            directory=LogDirectory(disk, root.path),
            path=target.path,
            topic=target.topic,
            partition=target.partition,
            config=LogConfig(segment_bytes=_BYTES_MAX, max_message_bytes=_BYTES_MAX),
            clock=Timeline(SystemClock()),
            cache=SegmentCache(),
            deletions=PendingDeletions(disk),
            random_below=SystemEntropy().random_below,
            evidence=evidence,
            producer_expiration_ms=EVERYTHING,  # the broker's setting is unknown, so it expires them
            names=[n for n in disk.list_dir(target.path) if not n.endswith(TEMPORARY_SUFFIX)],
        )
        opening.keeps_start = target.keeps_start
        if not target.clean:  # the repair may have raised the recovery point
            opening.unproven_from = (plan.report.evidence or Evidence()).known_end or 0
        log, truncated_bytes, _ = open_log(opening)
        log.close()
    except (ApiError, UnsupportedLogError) as error:
        raise CannotRepairError(f"{target.path}: {getattr(error, 'reason', error)}") from error
    for name in (REBUILD_MARKER, damage_marks.DAMAGED_FILE):
        with suppress(FileNotFoundError):
            disk.unlink(f"{target.path}/{name}")
    if opening.has_lowered_start:
        set_offset(disk, root, LOG_START_OFFSET_FILE, target, log.log_start_offset)
        done.record(target.path, f"starts at offset {log.log_start_offset}")
    if opening.has_unwanted_segments:
        done.record(target.path, f"segments before offset {log.log_start_offset} quarantined")
    if truncated_bytes:
        done.record(target.path, f"{truncated_bytes} bytes from offset {log.log_end_offset} on quarantined")
    done.record(target.path, "indexes, producer snapshots and leader epochs rebuilt")
    return log.log_end_offset


def _write_checkpoints(
    disk: Disk,
    found: Examination,
    root: RootReport,
    done: Repaired,
    *,
    points: dict[TopicPartition, int],
    reported: set[str],
) -> None:
    """Rewrite the checkpoints to fit the logs, but keep the entries that show a loss."""
    logs = _checkpointed_logs(root, found.partitions)
    lost = {parse_name(os.path.basename(one.file)) for one in root.findings if one.kind == "missing-log"}
    displaced = {  # by another topic's log
        target.key
        for target, report in found.partitions
        if report.is_other_topic and target.path == f"{root.path}/{target.name}"
    }
    for name in OFFSET_FILES:
        path = f"{root.path}/{name}"
        known = root.offsets.get(name)
        is_points = name == RECOVERY_POINT_FILE
        before = points if is_points else known or {}
        # Without the metadata, a log that is gone may be lost too.
        offsets = {
            key: offset
            for key, offset in before.items()
            if key in lost
            or key in displaced
            or key in logs
            or (is_points and found.cluster.image is None and offset > 0)
        }
        for key, log in logs.items():
            is_damaged = log.verdict is not None and log.verdict.state is State.DAMAGED
            if log.readable and not is_damaged and name not in (RECOVERY_POINT_FILE, LOG_START_OFFSET_FILE):
                if key in offsets:
                    offsets[key] = min(max(offsets[key], 0), log.log_end_offset)
                elif known is None and name == checkpoint_file.HIGH_WATERMARK_FILE:
                    offsets[key] = log.log_end_offset
        is_outdated = disk.exists(path) if known is None else offsets != known
        if is_outdated or is_points:
            checkpoint_file.write_offsets(disk, path, offsets)
            root.offsets[name] = offsets
            if is_outdated and path in reported:
                done.record(path, "rebuilt from the logs")
