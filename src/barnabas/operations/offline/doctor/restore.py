"""Uses a copy of a partition's directory: in place of the log, or for the batches that the log has lost.

A copy must have the partition's name and topic id. Another cluster's records would bring producer ids that
are assigned again here, and a new producer's records would then be discarded as duplicates.
"""

import errno
import os
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import chain

from barnabas.base.uuids import uuid_text
from barnabas.operations.offline.doctor.backup_mark import compare_files, listed_files
from barnabas.operations.offline.doctor.directory import RootReport, examine_root
from barnabas.operations.offline.doctor.examination import Examination, missing_logs
from barnabas.operations.offline.doctor.findings import (
    GONE_SEGMENT,
    MISSING_START,
    CannotRepairError,
    Severity,
)
from barnabas.operations.offline.doctor.losses import Partition, give_up, may_skip
from barnabas.operations.offline.doctor.partition import METADATA_TOPIC, PartitionToExamine, examine_partition
from barnabas.operations.offline.doctor.remote import examine_again, examine_stand_in, history_of, objects_of
from barnabas.operations.offline.doctor.repair import (
    Repaired,
    changing,
    create_backup,
    repair,
    reset_cleaner,
    set_offset,
)
from barnabas.operations.offline.doctor.scope import UNLIMITED, Scope
from barnabas.operations.offline.doctor.sources import Staged, ask_sources, remove_staged
from barnabas.storage.backup_marks import describe_file, incomplete_reason
from barnabas.storage.checkpoints import checkpoint_file
from barnabas.storage.deletions import remove_tree
from barnabas.storage.loading.verdict import Evidence
from barnabas.storage.notes import damage_marks, note_files, synced_note
from barnabas.storage.partition_directory import delete_name, parse_name, stray_name
from barnabas.storage.partition_metadata import PartitionMetadataError, read_topic_id
from barnabas.storage.producer_state import snapshots
from barnabas.storage.repair.replacement import base_offset_of, segments_in
from barnabas.storage.repair.survey import NO_END
from barnabas.storage.repair.unopened import read_epochs
from barnabas.storage.topic_partition import TopicPartition
from barnabas.system import file_calls
from barnabas.system.disk import Disk, OsDisk
from barnabas.system.modes import copy_closed
from barnabas.tiered.store import StoreError


def restore_partition(found: Examination, copy: str, backup_to: str | None) -> Repaired:
    """Put a copy in the place of a standalone broker's log. The offsets that it lacks are not used again.

    Raises:
        CannotRepairError, OSError: the copy is not that partition's, is damaged, or cannot be put there.
    """
    disk, done = OsDisk(), Repaired()
    if found.cluster.image is None:
        raise CannotRepairError(
            "--restore needs a standalone broker's metadata: name all its log directories, and repair them "
            "first. A broker in a cluster copies a damaged log from the leader; see also --copy-from"
        )
    if reason := incomplete_reason(disk, os.path.dirname(os.path.realpath(copy))):
        raise CannotRepairError(reason)
    key = identify(disk, found, copy)
    root = _root_of(disk, found, key)
    target, report = _examine_copy(disk, found, root, key, copy)
    path, unique = f"{root.path}/{key}", os.urandom(16).hex()
    ends = [report.written_end_offset, *(offsets.get(key, 0) for offsets in root.offsets.values())]
    for old in (old for one, old in found.partitions if one.path == path):
        ends += [old.written_end_offset, (old.evidence and old.evidence.known_end) or 0]
    incoming = replace(target, path=f"{root.path}/{delete_name(key, unique)}")  # startup would delete it
    with changing(root.path, backup_to, done) as backup:
        disk.make_dir(incoming.path)
        try:
            _copy_files(disk, copy, incoming.path)
            if is_tiered := found.cluster.log_config(key.topic, ()).remote_storage_enable:
                ends.append(_try_with_tier(disk, found, incoming, max(ends)))
            create_backup(backup)
        except CannotRepairError, OSError, StoreError:
            remove_tree(disk, incoming.path)
            raise
        for name in root.offsets:
            backup.keep(f"{root.path}/{name}")
        backup.sync()
        done.hold_expiry(disk, root.path, target.name)
        reset_cleaner(disk, root, target)
        if disk.is_dir(path):  # after an interruption from here on, restore again
            disk.rename(path, stray := f"{root.path}/{stray_name(key, unique)}")
            done.record(path, f"renamed to {stray}, which may have the only copy of newer records")
        start = max([report.log_start_offset, *(one.start_offset for one in read_epochs(disk, copy)[:1])])
        if is_tiered:
            start = root.offsets.get(checkpoint_file.LOG_START_OFFSET_FILE, {}).get(key, 0)
        set_offset(disk, root, checkpoint_file.LOG_START_OFFSET_FILE, target, start)
        set_offset(disk, root, checkpoint_file.RECOVERY_POINT_FILE, target, max(ends))
        disk.rename(incoming.path, path)
        disk.sync_dir(root.path)
        last = report.written_end_offset - 1
        kept = f"offsets {start} to" if start <= last else f"the log start offset {start} past its end at"
        done.record(path, f"restored from {copy}, with {kept} {last}")
        for gone in (one for one in report.findings if one.kind == GONE_SEGMENT):
            done.record(path, f"the copy has a gap: {gone.cause}")
    with suppress(OSError):  # `changing` has reported it
        file_calls.give_to_directory_owners(path, since_s=0)  # the copies keep their old times
    examine_again(found, jobs=1, changed=[path])
    repaired = repair(found, mode="lossless", backup_to=backup_to, restored=path)
    repaired.actions = list(dict.fromkeys(done.actions + repaired.actions))
    repaired.copies[:0] = done.copies
    return repaired


def _examine_copy(
    disk: Disk, found: Examination, root: RootReport, key: TopicPartition, copy: str
) -> Partition:
    """Check a copy against its own notes and its backup's list.

    Raises:
        CannotRepairError: it has lost records.
    """
    parent, name = os.path.split(os.path.realpath(copy))
    listed = {
        one: file for one, file in listed_files(disk, parent, parent).items() if one.startswith(f"{name}/")
    }
    noted = synced_note.read_synced(disk, copy, synced_note.NO_RUN)
    ends = [noted.end if noted else 0, *map(base_offset_of, segments_in(disk, copy))]
    ends += [examine_root(disk, parent).recovery_point(key) or 0] if parent != root.path else []
    ends += snapshots.offsets_in(disk.list_dir(copy))
    config = found.cluster.log_config(key.topic, ())
    compacted = config.compact or key in root.offsets.get(checkpoint_file.CLEANER_OFFSET_FILE, {})
    target = PartitionToExamine(
        path=copy, topic=key.topic, partition=key.partition, topic_id=found.cluster.topic_id(key.topic),
        compacted=compacted,
        evidence=Evidence(known_end=max(ends), compacted=compacted, tiered=config.remote_storage_enable),
    )  # fmt: skip
    report = examine_partition(disk, target)
    for one in chain(compare_files(disk, parent, listed), report.findings):
        is_start_lost = one.kind == MISSING_START and report.verdict and report.verdict.lost_from is not None
        if one.severity is Severity.DAMAGE or one.gap is not None or is_start_lost:
            raise CannotRepairError(f"the copy is damaged too, so use --copy-from: {one.file}: {one.cause}")
    return target, report


def identify(disk: Disk, found: Examination, copy: str) -> TopicPartition:
    """Return the partition that `copy` is a copy of."""
    name = os.path.basename(copy)
    key = parse_name(name) or parse_name(name.rpartition(".")[0])
    if key is None or key.topic == METADATA_TOPIC or not disk.is_dir(copy):
        raise CannotRepairError(f"{copy} is not a directory with the name of a partition, such as orders-0")
    if any(os.path.realpath(copy) == os.path.realpath(f"{root.path}/{key}") for root in found.roots):
        raise CannotRepairError(f"{copy} is the partition itself; keep the copy outside the log directory")
    image, own = found.cluster.image, (one.topic_id for t, one in found.partitions if t.name == str(key))
    if image is not None and image.partition(*key) is None:
        raise CannotRepairError(
            f"there is no partition {key}; to copy records into a new topic, use a client"
        )
    expected, stored = found.cluster.topic_id(key.topic) or next(own, None), None
    with suppress(PartitionMetadataError):
        stored = read_topic_id(disk, copy)
    if stored is None or stored != expected:
        has = "no topic id" if stored is None else f"the topic id {uuid_text(stored)}"
        raise CannotRepairError(
            f"{copy} has {has}, so it is not known to be this {key}; copy its records with a client"
        )
    return key


def _root_of(disk: Disk, found: Examination, key: TopicPartition) -> RootReport:
    holds = (root for root in found.roots if disk.is_dir(f"{root.path}/{key}"))
    names = (root for root in found.roots if root.recovery_point(key) is not None)
    return next(holds, None) or next(names, found.roots[0])


def _copy_files(disk: Disk, copy: str, incoming: str) -> None:
    for name in disk.list_dir(copy):
        if not name.startswith(note_files.PREFIX):
            copy_closed(file_calls.literal(f"{copy}/{name}"), file_calls.literal(f"{incoming}/{name}"))
            file_calls.sync_file(file_calls.literal(f"{incoming}/{name}"))
            if describe_file(disk, f"{incoming}/{name}") != describe_file(disk, f"{copy}/{name}"):
                raise OSError(errno.EIO, "it differs from its original", f"{incoming}/{name}")
    damage_marks.mark(disk, incoming, damage_marks.SUSPECT_FILE)


def _try_with_tier(disk: Disk, found: Examination, incoming: PartitionToExamine, end: int) -> int:
    """Refuse now what the repair of a copy would refuse later. Return how far the log was uploaded."""
    target, report = partition = examine_stand_in(found, incoming, NO_END if found.store is None else end)
    staged: Staged = {}
    may_split = partial(may_skip, partition, "drop-batches", UNLIMITED)
    with ask_sources(disk, found, partition, staged, may_split) as sources:
        give_up(partition, "drop-batches", UNLIMITED, staged, [source.objection for source in sources])
    remove_staged(disk, [staged])
    objects = objects_of(found, target, report)
    return history_of(objects, report, NO_END).uploaded_end if objects else 0


def repair_from(
    found: Examination,
    copy: str,
    mode: str,
    backup_to: str | None,
    scope: Scope = UNLIMITED,
    *,
    is_trusted: bool = False,
) -> Repaired:
    """Repair with a copy's batches. If that is the partition itself, continue its log from its quarantine."""
    own = [one.path for one, _ in found.partitions if os.path.realpath(one.path) == os.path.realpath(copy)]
    if own:
        return repair(found, mode=mode, backup_to=backup_to, continued=own, scope=scope)
    name = str(identify(OsDisk(), found, copy))
    if not scope.has(name):
        raise CannotRepairError(f"{copy} is a copy of {name}, which --partition does not name")
    paths = [target.path for target, _ in found.partitions] + list(missing_logs(found))
    copies = {path: copy for path in paths if os.path.basename(path) == name}
    if not copies:
        raise CannotRepairError(f"{name} has no directory to take batches into; use --restore")
    return repair(found, mode=mode, backup_to=backup_to, copies=copies, scope=scope, trusts_copies=is_trusted)
