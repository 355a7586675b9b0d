"""Turns the survey of a segment (`storage/repair/survey.py`) into findings, and checks records too."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass, replace

from barnabas.operations.offline.doctor.findings import Finding, Fix, Loss, Severity
from barnabas.protocol.lost_offsets import replaces_lost_records
from barnabas.protocol.record_batch import BatchHeader
from barnabas.storage.batch_repair import Patch
from barnabas.storage.leader_epochs import EpochEntry
from barnabas.storage.loading.segment_check import is_flipped_at
from barnabas.storage.old_formats import OLD_FORMAT, OLD_FORMAT_REMEDY
from barnabas.storage.repair.replacement import base_offset_of
from barnabas.storage.repair.survey import NO_END, Damage, Survey, next_sound_batch
from barnabas.storage.segment import RELATIVE_OFFSET_MAX
from barnabas.storage.verifier import Verifier
from barnabas.system.disk import Disk, DiskFile


@dataclass(slots=True, kw_only=True)
class GoodBatch:
    """A batch with a valid checksum, possibly after repair.

    Attributes:
        header: the corrected header.
        content: the corrected bytes.
    """

    position: int
    header: BatchHeader
    content: bytes

    @property
    def end(self) -> int:
        return self.position + self.header.size_bytes


@dataclass(frozen=True, slots=True, kw_only=True)
class SegmentPlace:
    """What a scan must know about a segment's position in its log.

    Attributes:
        limit: the next segment's base offset; None for the last segment.
        gaps: whether offsets may be missing, as in a compacted topic.
        synced_to: data at or after this offset was never guaranteed to be on disk.
        recovery_point: as checkpointed. It can confirm the end of a last batch with a corrupt base offset.
        epochs: the leader epoch cache, as far as it is complete.
        live: a broker may be writing.
        high_watermark: as checkpointed. Consumers may have read the offsets below it.
        epoch_before, epoch_after: return the leader epochs of the batches next to the segment, if known.
    """

    path: str
    base_offset: int
    limit: int | None
    gaps: bool
    synced_to: int
    recovery_point: int | None = None
    epochs: Sequence[EpochEntry] = ()
    live: bool = False
    high_watermark: int = 0
    epoch_before: Callable[[], int | None] = lambda: None
    epoch_after: Callable[[], int | None] = lambda: None


class SegmentScan:
    """Iterates over a segment's valid batches in order, and collects findings.

    Attributes:
        findings: those about a batch are added before the batch is yielded.
        next_offset: the offset after the last valid batch.
    """

    def __init__(self, file: DiskFile, place: SegmentPlace, next_offset: int) -> None:
        """`next_offset` is expected first: the base offset or, if higher, the previous segment's end."""
        self.findings: list[Finding] = []
        self.next_offset = next_offset
        self._file = file
        self._place = place
        is_last = place.limit is None
        verifier = Verifier(
            file.read_at, file.size(), next_offset=next_offset, epochs=place.epochs,
            limit=place.base_offset + RELATIVE_OFFSET_MAX + 1 if place.limit is None else place.limit,
            ends_at=place.recovery_point if is_last else None, may_end_in_gap=place.gaps or not is_last,
        )  # fmt: skip
        self._survey = Survey(
            verifier, end_offset=place.limit, has_gaps=place.gaps, is_deep=True,
            epoch_before=place.epoch_before, epoch_after=place.epoch_after,
        )  # fmt: skip

    def __iter__(self) -> Iterator[GoodBatch]:
        for position, header, content in self._survey:
            due, self.next_offset = self.next_offset, header.next_offset
            if not self._add_findings() and header.base_offset > due and not self._place.gaps:
                cause = f"offsets {due} to {header.base_offset - 1} are missing; the topic is not compacted"
                self.findings.append(
                    Finding(
                        severity=Severity.DAMAGE, kind="offset-gap", file=self._place.path, position=position,
                        offset=due, cause=cause,
                    )
                )  # fmt: skip
            yield GoodBatch(position=position, header=header, content=bytes(content))
        self._add_findings()

    def _add_findings(self) -> bool:
        damage, self._survey.damage = self._survey.damage, []
        place = self._place
        for one in damage:
            found = finding_of(one, place.path, place.synced_to, live=place.live)
            if one.patches and self._is_torn(one):
                found = replace(
                    found, severity=Severity.NOTE, cause="an unfinished write left zeros in the batch"
                )
            if one.kind == OLD_FORMAT:
                self.next_offset = max(self.next_offset, one.offsets.stop)
            self.findings.append(found)
        return bool(damage)

    def _is_torn(self, damage: Damage) -> bool:
        """Whether a batch that could be restored ends a stopped log, and only lacks a few unsynced bytes."""
        file, place = self._file, self._place
        return (
            not place.live
            and place.limit is None
            and damage.first_offset >= max(place.synced_to, place.high_watermark)
            and next_sound_batch(file.read_at, damage.position, file.size()) == file.size()
            and not is_flipped_at(file, damage.position, damage.first_offset)
            and all(_only_fills_zeros(file, patch) for patch in damage.patches)
        )


def records_in(disk: Disk, segments: Sequence[str], offsets: range) -> Iterator[tuple[BatchHeader, bytes]]:
    """Yield the sound batches that overlap a range, except those that replace lost ones. Raises OSError."""
    bases = [base_offset_of(path) for path in segments]
    for path, base, limit in zip(segments, bases, [*bases[1:], NO_END], strict=False):
        if limit <= offsets.start or base >= offsets.stop:
            continue
        with closing(disk.open_readonly(path)) as file:
            verifier = Verifier(file.read_at, file.size(), next_offset=base, limit=limit)
            survey = Survey(verifier, end_offset=None, has_gaps=True)
            for position, header, content in survey:
                if header.base_offset >= offsets.stop:
                    break
                is_guessed = any(
                    one.position == position and not one.is_certain for one in survey.damage[-1:]
                )
                if (
                    header.next_offset > offsets.start
                    and not is_guessed
                    and not replaces_lost_records(header)
                ):
                    yield header, bytes(content)


def _only_fills_zeros(file: DiskFile, patch: Patch) -> bool:
    stored = file.read_at(patch.position, len(patch.content))
    return all(found in (0, right) for found, right in zip(stored, patch.content, strict=False))


def finding_of(damage: Damage, path: str, synced_to: int, *, live: bool = False) -> Finding:
    """Return the finding for a range of the segment at `path`. From `synced_to` on, it is only torn."""
    first, following = damage.first_offset, damage.next_offset
    found = Finding(
        severity=Severity.DAMAGE, kind=damage.kind, file=path, position=damage.position, end=damage.end,
        offset=first, cause=damage.cause, fix=Fix.RESTORE, patches=damage.patches,
    )  # fmt: skip
    if damage.patches:
        return found
    if damage.kind == OLD_FORMAT:
        cause = f"up to offset {damage.offsets.stop - 1}, {damage.cause}; {OLD_FORMAT_REMEDY}"
        return replace(found, severity=Severity.START, fix=Fix.NONE, cause=cause, gap=Loss.of(damage.offsets))
    is_torn, cause = first >= synced_to, damage.cause
    if is_torn and live:
        cause += "; they are past the last recorded sync, and may be an unfinished write"
    elif is_torn:
        cause += "; they were never synced, and startup quarantines the log from there"
    loss = Loss(
        first_offset=first,
        last_offset=-1 if following is None else following - 1,
        records=-1 if following is None else max(0, following - first),
        size_bytes=damage.end - damage.position,
    )
    return replace(
        found,
        severity=Severity.NOTE if is_torn else Severity.DAMAGE,
        cause=cause,
        fix=Fix.CUT if following is None else Fix.DROP,
        loss=loss,
    )
