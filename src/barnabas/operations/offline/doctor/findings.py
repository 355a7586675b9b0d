"""The doctor's findings, shared by the table output, the JSON output and the repair."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace
from enum import Enum
from typing import Any

from barnabas.storage.batch_repair import Patch
from barnabas.storage.loading.verdict import Evidence, Verdict
from barnabas.storage.repair.survey import LOG_START, NO_END
from barnabas.storage.swap_files import NO_SWAPS, PendingSwaps

FINDINGS_PER_PARTITION_MAX = 10_000
"""Bounds the memory used when a disk returns garbage."""

MISSING_START = LOG_START
"""The kind of finding for offsets that are missing at a log's start. No repair truncates there."""

GONE_SEGMENT = "gone-segment"
"""The kind of note for a gap that only the notes on closed segments tell from one of compaction."""

REMOTE_OBJECT = "remote-object"
"""The kind of finding for a loss within the remote tier, which no repair changes."""


class CannotRepairError(Exception):
    """The repair stopped. Another repair continues from any changes that it made."""


class Severity(Enum):
    DAMAGE = "damage"
    """Records are lost or would be served incorrectly."""
    DERIVED = "derived"
    """A derived file, such as an index, is wrong. Rebuilding it loses nothing."""
    START = "start"
    """Barnabas or Apache Kafka would fail to start, or would mark the partition as stray."""
    NOTE = "note"


class Fix(Enum):
    NONE = "none"
    """No repair: startup handles it, or an operator must decide."""
    RESTORE = "restore"
    """Restore the correct bytes. Loses nothing."""
    REBUILD = "rebuild"
    """Rebuild the file from the records. Loses nothing."""
    CUT = "cut"
    """Truncate the log there, losing everything after it."""
    DROP = "drop"
    """Remove the corrupt batches, leaving a gap in the offsets."""
    SET_ASIDE = "set-aside"
    """Move the file into the backup."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Loss:
    """The data that a repair loses.

    Attributes:
        first_offset, last_offset: inferred from the adjacent batches; -1 if unknown.
        records: the number of offsets in that range; -1 if unknown.
        hidden_records: intact records that `read_committed` consumers may lose too, because the marker that
            committed them may be in that range.
    """

    first_offset: int = -1
    last_offset: int = -1
    records: int = 0
    size_bytes: int = 0
    hidden_records: int = 0

    @classmethod
    def of(cls, offsets: range) -> Loss:
        return cls(first_offset=offsets.start, last_offset=offsets.stop - 1, records=len(offsets))

    def over(self, offsets: range) -> Loss:
        return replace(Loss.of(offsets), size_bytes=self.size_bytes, hidden_records=self.hidden_records)

    @property
    def offsets(self) -> range:
        return range(self.first_offset, NO_END if self.records < 0 else self.last_offset + 1)

    @property
    def is_nothing(self) -> bool:
        return not self.records and not self.size_bytes


NO_LOSS = Loss()


@dataclass(frozen=True, slots=True, kw_only=True)
class Finding:
    """One problem or note that the doctor reports.

    Attributes:
        kind: a stable machine-readable name, such as "batch-crc".
        position: the byte position; None if the finding is about the whole file.
        loss: what repairing only this finding loses. `PartitionReport.cut_loss` has what truncating the log
            would lose.
        end: the byte position after the corrupt range; only for batches.
        leader_epoch: the epoch in effect at the corrupt batches; -1 if unknown.
        patches: for RESTORE.
        markers: for DROP, the transaction markers that must stay, or the transactions' outcomes could change.
        gap: for a torn end that intact batches follow, its corrupt part. `loss` includes those batches.
    """

    severity: Severity
    kind: str
    file: str
    cause: str
    position: int | None = None
    offset: int | None = None
    fix: Fix = Fix.NONE
    loss: Loss = NO_LOSS
    end: int | None = None
    leader_epoch: int = -1
    patches: tuple[Patch, ...] = ()
    markers: tuple[bytes, ...] = ()
    gap: Loss | None = None

    @property
    def starts_repair(self) -> bool:
        """Whether `--repair` has work to do. It also rebuilds the files that startup would."""
        return self.severity is not Severity.NOTE or self.fix in (Fix.REBUILD, Fix.RESTORE)

    def to_json(self) -> dict[str, Any]:
        """Return the finding as a JSON-serializable dict, whose keys are stable across releases."""
        return {
            "kind": "finding",
            "severity": self.severity.value,
            "what": self.kind,
            "file": self.file,
            "position": self.position,
            "offset": self.offset,
            "cause": self.cause,
            "repair": self.fix.value,
            "loss": {
                "first_offset": self.loss.first_offset,
                "last_offset": self.loss.last_offset,
                "records": self.loss.records,
                "bytes": self.loss.size_bytes,
                "hidden_records": self.loss.hidden_records,
            },
        }


def note(kind: str, file: str, cause: str) -> Finding:
    return Finding(severity=Severity.NOTE, kind=kind, file=file, cause=cause)


def derived(kind: str, file: str, cause: str, fix: Fix = Fix.REBUILD) -> Finding:
    return Finding(severity=Severity.DERIVED, kind=kind, file=file, cause=cause, fix=fix)


def at_startup(kind: str, file: str, cause: str, fix: Fix = Fix.NONE) -> Finding:
    return Finding(severity=Severity.START, kind=kind, file=file, cause=cause, fix=fix)


def damage(kind: str, file: str, cause: str, fix: Fix = Fix.NONE) -> Finding:
    return Finding(severity=Severity.DAMAGE, kind=kind, file=file, cause=cause, fix=fix)


def lost(kind: str, file: str, cause: str, offsets: range, leader_epoch: int = -1) -> Finding:
    """Return the finding for offsets of which no byte is left."""
    found = damage(kind, file, cause)
    return replace(found, offset=offsets.start, loss=Loss.of(offsets), leader_epoch=leader_epoch)


@dataclass(slots=True, kw_only=True)
class PartitionReport:
    """A partition's totals and findings.

    Attributes:
        log_start_offset: the first segment's base offset.
        log_end_offset: the offset after the last valid batch.
        cut_loss: what truncating the log at its first corrupt batch would lose.
        more_findings: the number of findings dropped because of the limit.
        epochs: (leader epoch, first offset) as the batches have them.
        evidence, verdict: as startup would have them if it read everything; None for a running broker.
        swaps: the findings describe the files as they will be once these are finished.
        is_other_topic: it is not the log that the checkpoints describe.
        readable: False after an I/O error, in which case the offsets are unknown.
        has_remote_tier: the named store has its manifest. A higher log start would hide records there.
        tier_doubt: for a tiered log whose manifest was not found, what the operator should do.
        hidden: the offsets that the remote tier has below the log start offset, and that nobody has deleted.
    """

    path: str
    name: str
    log_start_offset: int = 0
    log_end_offset: int = 0
    segments: int = 0
    batches: int = 0
    records: int = 0
    size_bytes: int = 0
    findings: list[Finding] = field(default_factory=list)
    more_findings: int = 0
    cut_loss: Loss = NO_LOSS
    epochs: list[tuple[int, int]] = field(default_factory=list)
    topic_id: bytes | None = None
    is_other_topic: bool = False
    swaps: PendingSwaps = NO_SWAPS
    readable: bool = True
    evidence: Evidence | None = None
    verdict: Verdict | None = None
    has_remote_tier: bool = False
    tier_doubt: str = ""
    hidden: range = range(0)

    def add(self, finding: Finding) -> None:
        """Add a finding, or only count it if the limit is reached."""
        if len(self.findings) < FINDINGS_PER_PARTITION_MAX:
            self.findings.append(finding)
        else:
            self.more_findings += 1

    def add_all(self, findings: Iterable[Finding]) -> None:
        for finding in findings:
            self.add(finding)

    @property
    def damage(self) -> Iterator[Finding]:
        """The findings that only truncating the log or dropping batches can repair."""
        return (f for f in self.findings if f.fix in (Fix.CUT, Fix.DROP))

    @property
    def written_end_offset(self) -> int:
        """The log end offset, including synced batches at the end that are corrupt, but no torn part."""
        losses = (finding.loss for finding in self.damage if finding.severity is Severity.DAMAGE)
        end = max([self.log_end_offset, *(max(loss.first_offset, loss.last_offset) + 1 for loss in losses)])
        return min([end, *(one.offset or 0 for one in self.damage if one.severity is Severity.NOTE)])
