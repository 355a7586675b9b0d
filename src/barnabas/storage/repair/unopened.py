"""Repairs the files of a log that startup has found damaged, before it is opened again."""

from collections.abc import Callable, Hashable, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import product

from barnabas.base.errors import ApiError
from barnabas.protocol.record_batch import DELETE_HORIZON_BIT, BatchHeader
from barnabas.storage.batch_repair import header_at
from barnabas.storage.batch_scan import RELATIVE_OFFSET_MAX
from barnabas.storage.checkpoints.checkpoint_file import LEADER_EPOCH_FILE, CheckpointError
from barnabas.storage.leader_epochs import EpochEntry, LeaderEpochs
from barnabas.storage.loading.evidence import lost_segments
from barnabas.storage.loading.segment_check import with_indexed_to
from barnabas.storage.loading.verdict import Evidence, LogFiles, SegmentEnd, has_gap, lost_start
from barnabas.storage.repair.proof import is_whole
from barnabas.storage.repair.ranges import RangeRepair, read_file
from barnabas.storage.repair.replacement import Source, base_offset_of, fetch_sound, segments_in
from barnabas.storage.repair.survey import LOG_END, LOG_START, Damage, Survey, missing
from barnabas.storage.segment import LOG_SUFFIX, file_stem
from barnabas.storage.verifier import Verifier
from barnabas.system.disk import Buffer, Disk
from barnabas.timing.steps import Steps, in_thread

_RANGES_MAX = 1000
"""Of one attempt. Bounds the memory used when a disk returns garbage."""


class UnopenedRepair:
    """One attempt to repair a log that is not open.

    Args:
        scanned_from: the segments before this offset are known to be sound.

    Attributes:
        repaired: how many ranges.
        progress: called with each position that is read.
        obstacles: the other ranges, in offset order. One at the end of the log has the kind LOG_END.
    """

    def __init__(self, disk: Disk, path: str, evidence: Evidence, scanned_from: int) -> None:
        self.repaired = 0
        self.obstacles: list[Damage] = []
        self._disk = disk
        self._path = path
        self._evidence = evidence
        self.scanned_from = scanned_from
        self.ranges: RangeRepair
        self.progress: Callable[[int], None] = lambda _: None
        self._seen = LeaderEpochs("")  # as the batches have them
        self._samples: list[BatchHeader] = []  # the first and the last sound batch

    def run(
        self,
        segment_bytes: int,
        *,
        is_only_copy: bool,
        peers: Mapping[Hashable, Source] | None,
        is_current: Callable[[], bool] = lambda: True,
    ) -> Steps[None]:
        """Find the ranges, and repair those that can be. Raises OSError and LogChangedError."""
        disk, evidence = self._disk, self._evidence
        found = yield from self._find()
        ranges = self.ranges = RangeRepair(
            disk=disk, directory=self._path, epochs=read_epochs(disk, self._path) or self._seen.entries,
            segment_bytes=segment_bytes, is_compacted=evidence.compacted, is_only_copy=is_only_copy,
            log_start=evidence.deleted_to, peers=peers, is_current=is_current,
        )  # fmt: skip
        if peers and found and found[-1][1].kind == LOG_END and (yield from self._is_foreign(peers)):
            reason = "other replicas have different batches; is it another partition's directory?"
            self.obstacles = [replace(found[-1][1], path=found[-1][0], reason=reason)]
            return
        for path, damage in found:
            is_last, is_junk = damage.kind == LOG_END, damage.first_offset == damage.next_offset
            is_at_end = damage.end == (disk.size(path) if disk.exists(path) else 0)
            # All that follows the end of a log comes from the source, so compaction cannot mix two states.
            may_resize = is_at_end and (is_last or is_junk or not evidence.compacted)
            install = partial(ranges.install_files, path, damage, is_last=is_last) if may_resize else None
            if obstacle := (yield from ranges.repair(path, damage, install)):
                self.obstacles.append(obstacle)
            else:
                self.repaired += 1
                self.scanned_from = min(self.scanned_from, base_offset_of(path))

    def _is_foreign(self, peers: Mapping[Hashable, Source]) -> Steps[bool]:
        """Whether a peer shows this to be another log, to which its batches would not belong."""
        for source, own in product(peers.values(), self._samples):
            with suppress(ApiError, OSError):
                for _, batch in (yield from fetch_sound(source, own.base_offset, 1))[:1]:
                    other = header_at(batch)
                    is_same_epoch = other.partition_leader_epoch == own.partition_leader_epoch
                    is_settled = is_same_epoch or own.base_offset < self._evidence.high_watermark
                    if (
                        other.base_offset <= own.base_offset
                        and is_settled
                        and _differ_as_produced(own, other)
                    ):
                        return True
        return False

    def _find(self) -> Steps[list[tuple[str, Damage]]]:
        """Return the ranges that make the log damaged, which a torn end does not."""
        disk, path, evidence = self._disk, self._path, self._evidence
        lost, segments = lost_segments(disk, path, disk.list_dir(path)), segments_in(disk, path)
        bases, found = list(map(base_offset_of, segments)), []
        end = bases[0] if bases else max(evidence.deleted_to, min(lost, default=0))
        if bases and lost and (start := lost_start(LogFiles(end, (), lost), evidence)) is not None:
            found.append((file_stem(path, start) + LOG_SUFFIX, missing(0, start, end, LOG_START)))
        for segment, next_base in zip(segments, [*bases[1:], None], strict=False):
            if next_base is None or next_base > self.scanned_from:
                ranges, end = yield from in_thread(partial(self._survey, segment, next_base, lost))
                for damage in ranges:
                    if len(found) >= _RANGES_MAX or not (
                        damage.patches or evidence.was_synced(damage.first_offset)
                    ):
                        return found
                    is_last = next_base is None and damage.next_offset is None
                    last = replace(damage, kind=LOG_END, next_offset=evidence.known_end)
                    found.append((segment, last if is_last else damage))
        is_short = max(end, evidence.log_start) < (evidence.known_end or 0)
        if is_short and not (found and found[-1][1].kind == LOG_END):
            segment = segments[-1] if segments else file_stem(path, end) + LOG_SUFFIX
            size = disk.size(segment) if segments else 0
            found.append((segment, missing(size, end, evidence.known_end, LOG_END)))
        return found

    def _survey(self, path: str, next_base: int | None, lost: list[int]) -> tuple[list[Damage], int]:
        """Return a segment's ranges, with any loss after it, and the offset at which it ends."""
        disk, evidence, base_offset = self._disk, self._evidence, base_offset_of(path)

        def read(position: int, length: int) -> Buffer:
            self.progress(position)
            return read_file(disk, path, position, length)

        verifier = Verifier(
            read, disk.size(path), next_offset=base_offset,
            limit=base_offset + RELATIVE_OFFSET_MAX + 1 if next_base is None else next_base,
            ends_at=evidence.known_end if next_base is None else None,
            may_end_in_gap=evidence.compacted or next_base is not None,
        )  # fmt: skip
        survey = Survey(verifier, end_offset=next_base, has_gaps=evidence.compacted)
        due, has_skipped = base_offset, False
        for _, header, _ in survey:
            is_after_damage = bool(survey.damage) and survey.damage[-1].next_offset == header.base_offset
            has_skipped |= header.base_offset != due and not is_after_damage
            due = header.next_offset
            self._samples[1:] = [header]
            if header.partition_leader_epoch > self._seen.latest_epoch:
                self._seen.assign(header.partition_leader_epoch, header.base_offset)
        ranges, size = survey.damage, verifier.size
        end = with_indexed_to(disk, SegmentEnd(path, size, due, next_base, not has_skipped), base_offset)
        ends_corrupt = bool(ranges) and ranges[-1].end == size and not ranges[-1].patches
        if not ends_corrupt and has_gap(end, lost, evidence):
            ranges.append(missing(size, due, next_base, "offset-gap"))
        return ranges, due


def _differ_as_produced(own: BatchHeader, other: BatchHeader) -> bool:
    """Whether batches have different CRCs, although compaction has rewritten neither."""
    is_original = all(is_whole(one) and not one.attributes & DELETE_HORIZON_BIT for one in (own, other))
    return is_original and own.crc != other.crc


def read_epochs(disk: Disk, path: str) -> list[EpochEntry]:
    """Return a partition's leader epoch cache; none if its file is missing or corrupt. Raises OSError."""
    epochs = LeaderEpochs(f"{path}/{LEADER_EPOCH_FILE}")
    with suppress(CheckpointError):
        epochs.load(disk)
        return epochs.entries
    return []
