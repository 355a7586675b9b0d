"""Judges a log from its files and the evidence of what it held. No I/O.

Startup, `doctor` and the trial on a full disk all decide here. A flaw that a power failure explains is
*torn*: the log continues before it, and the rest is quarantined. Any other flaw is *damage*, and the log must
be left as it is.
"""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from enum import Enum
from typing import NamedTuple

from barnabas.storage.verifier import Flaw


@dataclass(frozen=True, slots=True, kw_only=True)
class Evidence:
    """What is known about a log apart from its segments.

    Attributes:
        clean: it was shut down cleanly, so all of it was synced.
        scan_from: the recovery point. After a crash, derived files are rebuilt from there.
        checkpointed: its recovery point in the directory's checkpoint.
        known_end: the offsets below it were synced; None if unknown.
        log_start: as checkpointed, unless that is `refused_start`.
        is_own_checkpoint: Barnabas wrote that checkpoint, so it had synced the log's note first.
        refused_start: a checkpointed log start offset that the other two copies show to be wrong.
        noted_start: the log start offset in the last run's own note, which is synced before its checkpoint.
        kept_start: the log start offset in any run's note. It has a checksum, but may be outdated.
        high_watermark: as checkpointed. Those offsets existed, but may not have been synced.
        compacted: it is or was compacted, so synced segments may have gaps between them.
        compacts: its `cleanup.policy` has compaction now.
        gapless_from: compaction never reached this offset; None if that is unknown.
        closed: the path, size and next base offset of segments, as they were closed or last found sound.
        first_closed: the lowest base offset in `closed`.
        gapless: the paths of the segments that `closed` describes, which are known to have had no gap after
            them. After any other there may be one. None if the log cannot have gaps unless `compacted`.
        restored: its segments came back from the quarantine, so all of it counts as synced.
        closed_at: after a clean shutdown, the offset of its last producer snapshot.
        tiered: the log may start before its first segment.
        was_tiered: its first segments may have been deleted before its log start offset moved.
        was_deleting: a crash has left signs that the broker deleted the segments before the first one.
        expires: retention applies to it, or may.
        acks_after_sync: a record is acknowledged only once it is synced.
        has_outdated_notes: another broker has run last, and may have compacted it without writing notes.
    """

    clean: bool = False
    scan_from: int = 0
    checkpointed: int = 0
    known_end: int | None = None
    log_start: int = 0
    noted_start: int | None = None
    high_watermark: int = 0
    compacted: bool = False
    gapless_from: int | None = None
    closed: Collection[tuple[str, int, int]] = ()
    tiered: bool = False
    was_tiered: bool = False
    kept_start: int | None = None
    gapless: Collection[str] | None = None
    restored: bool = False
    closed_at: int = 0
    was_deleting: bool = False
    expires: bool = True
    acks_after_sync: bool = False
    first_closed: int | None = None
    has_outdated_notes: bool = False
    compacts: bool = False
    is_own_checkpoint: bool = False
    refused_start: int | None = None

    @property
    def synced_to(self) -> int:
        """No power failure explains a flaw below this offset."""
        if self.restored or (self.clean and self.known_end is None):
            return 2**63 - 1
        return max(self.known_end or 0, self.closed_at)

    @property
    def deleted_to(self) -> int:
        """The records below this offset were deleted on purpose."""
        return max(self.log_start, self.kept_start or 0)

    def was_synced(self, offset: int) -> bool:
        return offset < self.synced_to

    def is_unacknowledged(self, offset: int) -> bool:
        """Whether a crash explains a flaw at this offset, and no client was promised what follows it."""
        return self.acks_after_sync and not self.clean and offset >= max(self.synced_to, self.high_watermark)

    def may_have_gap(self, path: str) -> bool:
        """Whether offsets may be missing in or after a segment without a loss. Where unknown, they may."""
        return self.compacted or (self.gapless is not None and path not in self.gapless)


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
        starts_with_gap: no batch with a leader epoch is known between the log start and `epochs_start`.
    """

    first_offset: int | None
    ends: Iterable[SegmentEnd]
    lost_segments: Sequence[int] = ()
    epochs_start: int | None = None
    starts_with_gap: bool = False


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
        case: the name of its row in CASES.
        lost_from: where the log should start, if its first segments are or may be missing.
        problem: says so if they are known to be missing.
    """

    state: State
    start: int
    end: int
    reason: str = ""
    last: SegmentEnd | None = None
    warning: str = ""
    case: str = ""
    lost_from: int | None = None
    problem: str = ""


class Facts(NamedTuple):
    """What decides a verdict. A row of a table leaves out the facts that do not matter to it.

    Attributes:
        lacks_first: a segment before the first one has left its indexes behind.
        has_flaw: a segment has a flaw, or lost offsets follow it. The next two are about the first of those.
        is_short: the log ends before the offset up to which it was synced.
        starts_late: its first segment begins after the offset at which it should start.
        is_start_known: no crash can have outdated that offset.
    """

    lacks_first: bool | None = None
    has_flaw: bool | None = None
    was_synced: bool | None = None
    is_flipped: bool | None = None
    is_short: bool | None = None
    starts_late: bool | None = None
    was_deleting: bool | None = None
    is_start_known: bool | None = None


class Case(NamedTuple):
    """A row of a table. In START_CASES, `state` is that of the start alone, and the log opens with any."""

    name: str
    facts: Facts
    state: State
    reason: str = ""

    def matches(self, facts: Facts) -> bool:
        return all(own in (None, found) for own, found in zip(self.facts, facts, strict=True))


_SHORT = "the log ends at offset {end}, although it was {synced}"
CASES = (
    Case("sound", Facts(lacks_first=False, has_flaw=False, is_short=False), State.SOUND),
    Case("torn end",
         Facts(lacks_first=False, has_flaw=True, was_synced=False, is_flipped=False, is_short=False),
         State.TORN, "{flaw} of {path}"),
    Case("flipped bit", Facts(lacks_first=False, has_flaw=True, was_synced=False, is_flipped=True),
         State.DAMAGED, "one bit has flipped: {flaw} of {path}"),
    Case("corrupt", Facts(lacks_first=False, has_flaw=True, was_synced=True),
         State.DAMAGED, "{path}: {flaw}, although the log was {synced}"),
    Case("short", Facts(lacks_first=False, has_flaw=False, is_short=True), State.DAMAGED, _SHORT),
    Case("short and torn",
         Facts(lacks_first=False, has_flaw=True, was_synced=False, is_flipped=False, is_short=True),
         State.DAMAGED, _SHORT),
    Case("first segment lost", Facts(lacks_first=True), State.DAMAGED, "{missing}"),
)  # fmt: skip
START_CASES = (
    Case("whole", Facts(starts_late=False), State.SOUND),
    Case("lost", Facts(starts_late=True, lacks_first=True), State.DAMAGED, "{missing}"),
    Case("expired", Facts(starts_late=True, lacks_first=False, was_deleting=True), State.SOUND),
    Case("deleted by hand",
         Facts(starts_late=True, lacks_first=False, was_deleting=False, is_start_known=True),
         State.DAMAGED, "{missing}"),
    Case("deleted or expired",
         Facts(starts_late=True, lacks_first=False, was_deleting=False, is_start_known=False),
         State.TORN, "{missing}, unless retention deleted them just before a crash"),
)  # fmt: skip
"""Every combination of facts matches exactly one row of each table."""


def judge(files: LogFiles, evidence: Evidence) -> Verdict:
    """Decide whether a log is sound, torn by a power failure, or damaged, and whether it lacks its start."""
    start, warning = _log_start(files, evidence)
    first, lost_from, known_end = files.first_offset, lost_start(files, evidence), evidence.known_end
    lacks_first = lost_from is not None and any(one < (first or 0) for one in files.lost_segments)
    end, last, flaw = start if first is None else first, None, None
    for last in () if lacks_first else files.ends:
        end, flaw = last.next_offset, last.flaw
        if flaw is None and has_gap(last, files.lost_segments, evidence):
            flaw = Flaw(f"the segment ends before the next one's offset {last.next_base}", end)
        if flaw is not None:
            break
    facts = Facts(
        lacks_first=lacks_first,
        has_flaw=flaw is not None,
        was_synced=flaw is not None and evidence.was_synced(flaw.offset),
        is_flipped=flaw is not None and flaw.is_flipped,
        is_short=max(start, end) < (evidence.known_end or 0),
        starts_late=lost_from is not None,
        was_deleting=evidence.was_deleting,
        is_start_known=evidence.clean or evidence.noted_start is not None,
    )
    case, start_case = (next(one for one in table if one.matches(facts)) for table in (CASES, START_CASES))
    words = {
        "flaw": flaw and last and f"{flaw.what} at byte {last.valid_bytes}",
        "path": last and last.path,
        "end": end,
        "synced": "shut down cleanly" if known_end is None else f"synced up to offset {known_end}",
        "missing": f"offsets {lost_from} to {(first or 0) - 1} are missing before the first segment",
    }
    warnings = [warning, at_start := start_case.reason.format_map(words)]
    if evidence.refused_start is not None:
        warnings.append(
            f"log-start-offset-checkpoint gives the log start offset {evidence.refused_start}, which no "
            f"other file confirms; it starts at {start}, so repeat any DeleteRecords"
        )
    if max(start, end) < evidence.high_watermark and not evidence.clean:
        warnings.append(f"offsets {end} to {evidence.high_watermark - 1} were not synced and are lost")
    return Verdict(
        case.state, start, end, case.reason.format_map(words), last if case.state is State.TORN else None,
        warning="" if case.state is State.DAMAGED else "; ".join(filter(None, warnings)), case=case.name,
        lost_from=lost_from if at_start else None,
        problem=at_start if start_case.state is State.DAMAGED else "",
    )  # fmt: skip


def has_gap(segment: SegmentEnd, lost_segments: Sequence[int], evidence: Evidence) -> bool:
    """Whether offsets are missing after a segment, and neither compaction nor retention removed them."""
    end, next_base = segment.next_offset, segment.next_base
    if (
        next_base is None
        or end >= next_base
        or next_base <= min(evidence.deleted_to, evidence.known_end or 0)
    ):
        return False
    if any(end <= offset < next_base for offset in (segment.indexed_to, *lost_segments)):
        return True
    if not segment.contiguous or (segment.path, segment.valid_bytes, next_base) in evidence.closed:
        return False  # it was compacted, or copied from a leader that was
    if evidence.gapless_from is not None and next_base > evidence.gapless_from:
        return True
    return not evidence.may_have_gap(segment.path) and evidence.was_synced(end)


def lost_start(files: LogFiles, evidence: Evidence) -> int | None:
    """Return the offset at which the log should start, if segments before its first one are missing.

    Retention would have moved the noted start and the first leader epoch, though a crash can outdate either.
    """
    first, start = files.first_offset, evidence.deleted_to
    if first is None or evidence.tiered or evidence.was_tiered or start >= first:
        return None
    signs = [*files.lost_segments, files.epochs_start, evidence.noted_start]
    if files.epochs_start is None and evidence.kept_start is None and not start:
        signs.append(evidence.first_closed)  # a log that was never flushed has no other copy of its start
    known = [one for one in signs if one is not None and one < first]
    return max(min(known), start) if known else None


def _log_start(files: LogFiles, evidence: Evidence) -> tuple[int, str]:
    """Return the log start offset and any warning. After a clean shutdown, two of its three copies decide.

    After a crash any of them may lag, with one exception: the note is synced before the checkpoint.
    """
    start, first, copy = evidence.log_start, files.first_offset, files.epochs_start
    if first is None or evidence.tiered:
        return start, ""
    start, noted = max(start, first), evidence.noted_start
    explained = first if evidence.was_deleting else 0  # the note may lag behind a deletion of segments
    if not evidence.clean and noted is not None and max(noted, explained) < start:
        return (
            start,
            f"the log start offset is {start}, but was last noted as {noted}; check what was deleted",
        )
    if not evidence.clean and noted is not None:
        return max(start, noted), ""
    kept = max(evidence.kept_start or 0, first)
    if copy is None:
        return max(start, kept), ""
    if files.starts_with_gap:  # a follower of a compacted log begins an epoch with its first batch
        copy = max(start, kept)
    if start == max(copy, first) or (start > copy and not evidence.clean):
        return start, ""
    used = sorted([start, max(copy, first), kept])[1]
    if not evidence.clean:
        return used, ""
    warning = (
        f"log-start-offset-checkpoint gives the log start offset {start} and leader-epoch-checkpoint {copy}; "
        f"it starts at {used}"
    )
    if used != evidence.kept_start:
        warning += ", so repeat any DeleteRecords"
    return used, warning
