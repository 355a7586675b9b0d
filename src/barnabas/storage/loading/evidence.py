"""Collects the evidence for `verdict.judge`, from a log directory and from a partition's own files."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import replace
from typing import NamedTuple

from barnabas.base.errors import ApiError
from barnabas.storage import batch_scan
from barnabas.storage.checkpoints import checkpoint_file, directory_checkpoints
from barnabas.storage.leader_epochs import LeaderEpochs
from barnabas.storage.loading.verdict import Evidence
from barnabas.storage.log_config import LogConfig
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.notes import damage_marks, segment_notes, synced_note
from barnabas.storage.producer_state import snapshots
from barnabas.storage.segment import INDEX_SUFFIX, LOG_SUFFIX, TIME_INDEX_SUFFIX, file_stem
from barnabas.storage.segment_files import DELETED_SUFFIX
from barnabas.storage.swap_files import LEFT_BY_SWAPS, OFFSET_DIGITS, SWAP_SUFFIX, is_offset
from barnabas.storage.topic_partition import TopicPartition
from barnabas.system.disk import Disk

Offsets = Mapping[TopicPartition, int]


class DirectoryEvidence(NamedTuple):
    """A log directory's clean shutdown marker and checkpoints.

    Attributes:
        recovery_points: None if their checkpoint is missing or corrupt.
        logs_move: there are other directories, from which a log may just have moved.
        is_foreign: neither its lock file nor the last registration shows that Barnabas used it last.
    """

    clean: bool
    recovery_points: Offsets | None
    log_starts: Offsets
    high_watermarks: Offsets
    cleaner_offsets: Offsets
    logs_move: bool = False
    is_foreign: bool = False

    @classmethod
    def read(cls, directory: LogDirectory, *, logs_move: bool, is_foreign: bool = False) -> DirectoryEvidence:
        """Read the files. Raises OSError."""
        return cls(
            directory.disk.exists(f"{directory.path}/{directory_checkpoints.CLEAN_SHUTDOWN_FILE}"),
            directory_checkpoints.read_if_there(directory, checkpoint_file.RECOVERY_POINT_FILE),
            directory_checkpoints.read(directory, checkpoint_file.LOG_START_OFFSET_FILE),
            directory_checkpoints.read(directory, checkpoint_file.HIGH_WATERMARK_FILE),
            directory_checkpoints.read(directory, checkpoint_file.CLEANER_OFFSET_FILE),
            logs_move,
            is_foreign,
        )

    def of(self, key: TopicPartition, config: LogConfig) -> Evidence:
        """Return the evidence about one log.

        Compaction touches only offsets below a checkpointed recovery point, and its gaps outlast a change of
        `cleanup.policy`.
        """
        point = (self.recovery_points or {}).get(key)
        compacted = config.compact or key in self.cleaner_offsets
        is_unbounded = self.recovery_points is None or (self.logs_move and point is None and compacted)
        return Evidence(
            clean=self.clean,
            scan_from=checkpoint_file.recovery_start(point or 0),
            checkpointed=int(point or 0),
            known_end=None if point is None else int(point),
            log_start=self.log_starts.get(key, 0),
            high_watermark=self.high_watermarks.get(key, 0),
            compacted=compacted,
            compacts=config.compact,
            gapless_from=None if is_unbounded else max(point or 0, self.cleaner_offsets.get(key, 0)),
            gapless=(),
            expires=config.delete,
            acks_after_sync=config.flush_messages == 1,
            tiered=config.remote_storage_enable,
            was_tiered=config.remote_log_delete_on_disable,
            has_outdated_notes=self.is_foreign and compacted,
            is_own_checkpoint=not self.is_foreign,
        )


def without_checkpoints(config: LogConfig, log_start: int = 0) -> Evidence:
    """Return what is known about a log for which no checkpoint applies, such as a new one."""
    return Evidence(
        log_start=log_start, compacted=config.compact, tiered=config.remote_storage_enable,
        gapless_from=None if config.compact else 0,
    )  # fmt: skip


def with_own_evidence(
    evidence: Evidence, disk: Disk, path: str, names: Sequence[str], last_run: int | None
) -> Evidence:
    """Add to a log's evidence what the files in its directory show. Raises OSError."""
    facts = damage_marks.suspect_facts(disk, path) if damage_marks.SUSPECT_FILE in names else ()
    if damage_marks.CLEAN in facts:
        evidence = replace(evidence, clean=True)
    if damage_marks.RESTORED in facts:
        evidence = replace(evidence, restored=True, gapless_from=None)
    if evidence.clean and (closed_at := max(snapshots.offsets_in(names), default=None)) is not None:
        if evidence.known_end is None:
            evidence = replace(evidence, known_end=closed_at)
        elif closed_at > evidence.known_end:
            evidence = replace(evidence, closed_at=closed_at)
    if synced_note.SYNCED_FILE in names and (kept := synced_note.read_synced(disk, path, synced_note.NO_RUN)):
        evidence = replace(evidence, kept_start=kept.start)
        if last_run is not None and synced_note.read_synced(disk, path, last_run):
            known_end = max(kept.end, evidence.known_end or 0) or evidence.known_end
            evidence = replace(evidence, known_end=known_end, noted_start=kept.start)
        evidence = _without_risen_start(evidence, disk, path, names, kept.start)
    if not evidence.clean and _was_deleting(evidence, disk, path, names):
        evidence = replace(evidence, was_deleting=True)
    if segment_notes.SEGMENTS_FILE in names:
        notes = segment_notes.read_segments(disk, path)
        closed = {(file_stem(path, one.base_offset) + LOG_SUFFIX, one.size, one.next_base) for one in notes}
        gapless = None if evidence.gapless is None else {one[0] for one in closed if one[2] >= 0}
        first = min((one.base_offset for one in notes), default=None)
        if gapless is not None and evidence.tiered:
            # Segments before all noted ones were put back, and a gap after them would hide remote records.
            stems = [name.removesuffix(LOG_SUFFIX) for name in names if name.endswith(LOG_SUFFIX)]
            early = (stem for stem in filter(is_offset, stems) if first is None or int(stem) < first)
            gapless |= {f"{path}/{stem}{LOG_SUFFIX}" for stem in early}
        evidence = replace(evidence, closed=closed, gapless=gapless, first_closed=first)
    if evidence.compacted and evidence.gapless_from is not None:
        # An interrupted compaction may have left gaps up to the segment that follows its files.
        left = [name[:OFFSET_DIGITS] for name in names if name.endswith(LEFT_BY_SWAPS)]
        if swapped := max(filter(is_offset, left), default=None):
            stems = [name[:OFFSET_DIGITS] for name in names if name[OFFSET_DIGITS:] == LOG_SUFFIX]
            later = [int(stem) for stem in stems if stem > swapped and is_offset(stem) and stem not in left]
            evidence = replace(evidence, gapless_from=max([evidence.gapless_from, *later[:1]]))
    return evidence


def _without_risen_start(
    evidence: Evidence, disk: Disk, path: str, names: Sequence[str], noted: int
) -> Evidence:
    """Refuse a checkpointed log start offset that would delete records, if it is ahead of both other copies.

    No crash explains that, because the note is synced first. After a clean shutdown, `judge` decides.
    A tiered log keeps its remote records until a purge is proven, and only a repair lowers its start.
    """
    claimed = evidence.log_start
    if claimed <= noted or not evidence.is_own_checkpoint or evidence.clean or evidence.tiered:
        return evidence
    if claimed <= min(_bases(names, LOG_SUFFIX), default=claimed):
        return evidence
    epochs = LeaderEpochs(f"{path}/{checkpoint_file.LEADER_EPOCH_FILE}")
    with suppress(checkpoint_file.CheckpointError):
        epochs.load(disk)
    start = max([noted, *(one.start_offset for one in epochs.entries[:1])])
    return evidence if start >= claimed else replace(evidence, log_start=start, refused_start=claimed)


def _bases(names: Sequence[str], suffix: str) -> list[int]:
    stems = (name.removesuffix(suffix) for name in names if name.endswith(suffix))
    return [int(stem) for stem in stems if is_offset(stem)]


def _was_deleting(evidence: Evidence, disk: Disk, path: str, names: Sequence[str]) -> bool:
    """Whether a crash's leftovers show that the broker deleted the very segment before the first one.

    Compaction, truncation and earlier retention leave `.deleted` files too, which explain nothing.
    """
    if evidence.expires and evidence.kept_start is None and synced_note.SYNCED_FILE in names:
        return True  # the note of the new start is torn, or a full disk had no room for it
    first = min(_bases(names, LOG_SUFFIX), default=0)
    deleted = [one for one in _bases(names, LOG_SUFFIX + DELETED_SUFFIX) if one < first]
    if any(one in deleted and one <= evidence.deleted_to for one in _bases(names, LOG_SUFFIX + SWAP_SUFFIX)):
        return True  # compaction was replacing the first segment
    if not deleted or not evidence.expires:
        return False
    notes = segment_notes.read_segments(disk, path)
    before = next((one for one in reversed(notes) if one.next_base == first), None)
    if before is None:  # a power failure took its note, or Apache Kafka closed it
        return (
            not _is_noted(disk, path, max(deleted), notes)
            and not evidence.compacted
            and _reaches(disk, path, max(deleted), evidence.deleted_to)
        )
    if before.base_offset not in deleted:
        return False
    sizes = [one.size for one in notes if one.next_base > one.base_offset == before.base_offset]
    if evidence.noted_start is None and not evidence.compacted:
        sizes = list(dict.fromkeys(sizes))  # a power failure during a rewrite of the notes repeats some
    renamed = file_stem(path, before.base_offset) + LOG_SUFFIX + DELETED_SUFFIX
    return len(sizes) == 1 or (disk.exists(renamed) and disk.size(renamed) not in sizes[:-1])


def _is_noted(disk: Disk, path: str, base_offset: int, notes: Iterable[segment_notes.SegmentNote]) -> bool:
    """Whether a note names the successor of a deleted segment.

    A note with another size is from before a truncation. A power failure can keep it and take the newer one.
    """
    sizes = {one.size for one in notes if one.next_base > one.base_offset == base_offset}
    renamed = file_stem(path, base_offset) + LOG_SUFFIX + DELETED_SUFFIX
    return disk.size(renamed) in sizes if disk.exists(renamed) else bool(sizes)


def _reaches(disk: Disk, path: str, base_offset: int, start: int) -> bool:
    """Whether a deleted segment has offsets from `start` on. DeleteRecords can put that in its middle."""
    if base_offset >= start:
        return True
    renamed = file_stem(path, base_offset) + LOG_SUFFIX + DELETED_SUFFIX
    if not disk.exists(renamed):
        return False
    with closing(disk.open_readonly(renamed)) as file, suppress(ApiError):
        return any(head.last_offset >= start for head in batch_scan.read_heads(file, 0, file.size()))
    return False


def unsynced_snapshots(offsets: Iterable[int], base_offsets: Collection[int], scan_from: int) -> set[int]:
    """Return the producer snapshots that a crash may have torn.

    One at a segment's base offset is synced before the recovery point passes it. Recovery writes others.
    """
    return {offset for offset in offsets if offset >= scan_from or offset not in base_offsets}


def lost_segments(disk: Disk, path: str, names: Sequence[str]) -> list[int]:
    """Return the base offsets of closed segments whose log file is gone, and was not deleted by a broker."""
    present, lost = set(names), []
    for stem in (name.removesuffix(TIME_INDEX_SUFFIX) for name in names if name.endswith(TIME_INDEX_SUFFIX)):
        log_file, index = stem + LOG_SUFFIX, f"{path}/{stem}{TIME_INDEX_SUFFIX}"
        is_orphan = stem + INDEX_SUFFIX in present and present.isdisjoint([log_file, log_file + SWAP_SUFFIX])
        if not is_offset(stem) or not is_orphan or not disk.exists(index) or not disk.size(index):
            continue
        if disk.exists(deleted := f"{path}/{log_file}{DELETED_SUFFIX}"):
            # Its deletion was interrupted, unless that file is the segment's predecessor in a compaction.
            notes = segment_notes.read_segments(disk, path)
            sizes = [one.size for one in notes if one.size and one.next_base > one.base_offset == int(stem)]
            if disk.size(deleted) not in sizes[:-1] or disk.size(deleted) == sizes[-1]:
                continue
        elif log_file + DELETED_SUFFIX in present:
            continue
        lost.append(int(stem))
    return lost


def mark_suspect(disk: Disk, path: str, evidence: Evidence) -> None:
    """Make the next startup scan all of a log, with the evidence that it would lack. Raises OSError."""
    holds = {
        damage_marks.CLEAN: evidence.clean,
        damage_marks.RESTORED: evidence.restored,
        damage_marks.UNCOMPACTED: not evidence.compacted,
        damage_marks.UNTIERED: not evidence.tiered and not evidence.was_tiered,
    }
    damage_marks.mark(disk, path, damage_marks.SUSPECT_FILE, [fact for fact in holds if holds[fact]])
