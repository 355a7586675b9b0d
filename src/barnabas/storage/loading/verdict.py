"""Judges a log from its files and the evidence of what it held. No I/O.

Startup, `doctor` and the trial on a full disk all decide here. A flaw that a power failure explains is
*torn*: the log continues before it, and the rest is quarantined. Any other flaw is *damage*, and the log must
be left as it is.
"""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from enum import Enum
from typing import NamedTuple


@dataclass(frozen=True, slots=True, kw_only=True)
class Evidence:
    """What is known about a log apart from its segments.

    Attributes:
        clean: it was shut down cleanly, so all of it was synced.
        scan_from: the recovery point. After a crash, derived files are rebuilt from there.
        known_end: the offsets below it were synced; None if unknown.
        log_start: as checkpointed.
        noted_start: the log start offset in the last run's own note, which a power failure can outdate.
        high_watermark: as checkpointed. Those offsets existed, but may not have been synced.
        compacted: it is or was compacted, so synced segments may have gaps between them.
        gapless_from: compaction never reached this offset; None if that is unknown.
        closed: the path, size and next base offset of segments, as they were closed or last found sound.
        tiered: the log may start before its first segment.
        was_tiered: its first segments may have been deleted before its log start offset moved.
    """

    clean: bool = False
    scan_from: int = 0
    known_end: int | None = None
    log_start: int = 0
    noted_start: int | None = None
    high_watermark: int = 0
    compacted: bool = False
    gapless_from: int | None = None
    closed: Collection[tuple[str, int, int]] = ()
    tiered: bool = False
    was_tiered: bool = False

    def was_synced(self, offset: int) -> bool:
        return self.clean if self.known_end is None else offset < self.known_end


class Flaw(NamedTuple):
    """The first bytes of a segment that are not a valid batch.

    Attributes:
        offset: the first offset that they may affect.
        is_flipped: a single flipped bit explains them, and lost writes do not.
    """

    what: str
    offset: int
    is_flipped: bool = False


class SegmentEnd(NamedTuple):
    """Where a segment's valid batches end.

    Attributes:
        next_base: the next segment's base offset; None for the last.
        contiguous: the valid batches have no gaps.
        indexed_to: the offset of its last time index entry, where a gap follows it; otherwise -1.
    """

    path: str
    valid_bytes: int
    next_offset: int
    next_base: int | None
    contiguous: bool = True
    flaw: Flaw | None = None
    indexed_to: int = -1


class LogFiles(NamedTuple):
    """What a partition's directory holds.

    Attributes:
        first_offset: the first segment's base offset; None without segments.
        ends: of the last segments, in order. It is consumed only up to the first flaw or missing offset.
        lost_segments: the base offsets of closed segments whose indexes are there without the log file.
        epochs_start: where the first leader epoch starts, which is a second copy of the log start offset.
    """

    first_offset: int | None
    ends: Iterable[SegmentEnd]
    lost_segments: Sequence[int] = ()
    epochs_start: int | None = None


class State(Enum):
    SOUND = "sound"
    TORN = "torn"
    DAMAGED = "damaged"


class Verdict(NamedTuple):
    """The judgement of a log.

    Attributes:
        start, end: its offsets. If `end` is below `start`, all its records were deleted.
        reason: what is torn or damaged.
        last: the segment in which a torn log ends.
        warning: what the operator should know about a log that is not damaged.
    """

    state: State
    start: int
    end: int
    reason: str = ""
    last: SegmentEnd | None = None
    warning: str = ""


def judge(files: LogFiles, evidence: Evidence) -> Verdict:
    """Decide whether a log is sound, torn by a power failure, or damaged."""
    start, warning = _log_start(files, evidence)
    end, last, reason = start if files.first_offset is None else files.first_offset, None, ""

    def damaged(what: str) -> Verdict:
        return Verdict(State.DAMAGED, start, end, what)

    if (lost_from := lost_start(files, evidence)) is not None:
        return damaged(f"offsets {lost_from} to {end - 1} are missing before the first segment")
    synced = (
        "shut down cleanly" if evidence.known_end is None else f"synced up to offset {evidence.known_end}"
    )
    for last in files.ends:
        end, flaw = last.next_offset, last.flaw
        if flaw is None and not has_gap(last, files.lost_segments, evidence):
            continue
        flaw = flaw or Flaw(f"the segment ends before the next one's offset {last.next_base}", end)
        reason = f"{flaw.what} at byte {last.valid_bytes} of {last.path}"
        if evidence.was_synced(flaw.offset):
            return damaged(
                f"{last.path}: {flaw.what} at byte {last.valid_bytes}, although the log was {synced}"
            )
        if flaw.is_flipped:
            return damaged(f"one bit has flipped: {reason}")
        break
    if max(start, end) < (evidence.known_end or 0):
        return damaged(f"the log ends at offset {end}, although it was {synced}")
    if max(start, end) < evidence.high_watermark and not evidence.clean:
        lost = f"offsets {end} to {evidence.high_watermark - 1} were not synced and are lost"
        warning = f"{warning}; {lost}" if warning else lost
    return Verdict(
        State.TORN if reason else State.SOUND, start, end, reason, last if reason else None, warning
    )


def has_gap(segment: SegmentEnd, lost_segments: Sequence[int], evidence: Evidence) -> bool:
    """Whether offsets are missing after a segment, and compaction did not remove them."""
    end, next_base = segment.next_offset, segment.next_base
    if next_base is None or end >= next_base:
        return False
    if any(end <= offset < next_base for offset in (segment.indexed_to, *lost_segments)):
        return True
    if not segment.contiguous or (segment.path, segment.valid_bytes, next_base) in evidence.closed:
        return False  # it was compacted, or copied from a leader that was
    if evidence.gapless_from is not None and next_base > evidence.gapless_from:
        return True
    return not evidence.compacted and evidence.was_synced(end)


def lost_start(files: LogFiles, evidence: Evidence) -> int | None:
    """Return the offset at which the log should start, if segments before its first one are lost."""
    first = files.first_offset
    if first is None or evidence.tiered or evidence.was_tiered or evidence.log_start >= first:
        return None
    # Retention moves the first leader epoch too, and a clean shutdown writes it.
    starts = [*files.lost_segments, *[files.epochs_start] * evidence.clean]
    known = [offset for offset in starts if offset is not None and offset < first]
    return max(min(known), evidence.log_start) if known else None


def _log_start(files: LogFiles, evidence: Evidence) -> tuple[int, str]:
    """Return the log start offset and any warning. After a clean shutdown, the lower of two copies wins."""
    start, first, copy = evidence.log_start, files.first_offset, files.epochs_start
    if first is None or evidence.tiered:
        return start, ""
    start, noted = max(start, first), evidence.noted_start
    if not evidence.clean and noted is not None and noted < start:
        return (
            start,
            f"the log start offset is {start}, but was last noted as {noted}; check what was deleted",
        )
    if not evidence.clean and noted is not None:
        return noted, ""
    if copy is None or start == max(copy, first) or (start > copy and not evidence.clean):
        return start, ""
    used = min(start, max(copy, first))
    return used, (
        f"log-start-offset-checkpoint gives the log start offset {start} and leader-epoch-checkpoint {copy}; "
        f"it starts at {used}, so repeat any DeleteRecords"
    )
