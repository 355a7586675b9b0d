"""The result of a diagnosis, and its forms as text and JSON."""

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, fields, replace
from enum import StrEnum, auto
from typing import Any, Final

from barnabas.base.quantities import counted
from barnabas.client.consumer import ConsumedRecord
from barnabas.operations.diagnosis.waiting_records import KEPT_BYTES

_SHOWN_PER_CAUSE: Final = 3


class Cause(StrEnum):
    """In the order of a report: what can bring about another comes before it."""

    HUNG_SYNC = auto()
    UNKNOWN_TOPIC = auto()
    REFUSED = auto()
    NETWORK = auto()
    REBALANCING = auto()
    EXPIRED = auto()
    OPEN_TRANSACTION = auto()
    REREADING = auto()
    STALLED = auto()
    STARTED_AT_END = auto()
    NOT_FETCHING = auto()
    NO_MEMBERS = auto()
    UNASSIGNED = auto()
    FALLING_BEHIND = auto()
    CATCHING_UP = auto()
    COMMIT_BEYOND_END = auto()
    COMMIT_ONE_SHORT = auto()
    NO_COMMITS = auto()
    HOT_PARTITION = auto()


class Severity(StrEnum):
    """Only a problem makes a group stuck or behind."""

    PROBLEM = auto()
    NOTE = auto()


class Status(StrEnum):
    """The verdict on a group, the most urgent first."""

    STUCK = auto()
    BEHIND = auto()
    UNKNOWN = auto()
    HEALTHY = auto()


@dataclass(frozen=True, slots=True, kw_only=True)
class Finding:
    """One problem or note.

    Attributes:
        also_fits: other causes that the evidence does not rule out.
        member: a member id.
        record: the one at `offset`, with its key and value cut short.
        next_records: that of each partition, if the evidence singles out none. `record` is then only a hint.
    """

    cause: Cause
    summary: str
    evidence: Sequence[str] = ()
    next_step: str
    also_fits: Sequence[Cause] = ()
    topic: str | None = None
    partition: int | None = None
    offset: int | None = None
    member: str | None = None
    client_id: str | None = None
    record: ConsumedRecord | None = None
    next_records: Sequence[ConsumedRecord] = ()
    severity: Severity = Severity.PROBLEM

    @property
    def details(self) -> list[str]:
        record = None if self.record in self.next_records else self.record
        lines = [f"Record {record.offset}: {_content(record)}"] if record else []
        lines += [
            f"{one.topic}-{one.partition} offset {one.offset}: {_content(one)}" for one in self.next_records
        ]
        lines += self.evidence
        if self.also_fits:
            lines.append(f"The evidence also fits: {', '.join(self.also_fits)}.")
        return lines

    def as_json(self) -> dict[str, Any]:
        document = {field.name: getattr(self, field.name) for field in fields(self)}
        document["record"] = self.record and _record_json(self.record)
        document["next_records"] = [
            {"topic": one.topic, "partition": one.partition, "offset": one.offset} | _record_json(one)
            for one in self.next_records
        ]
        return document


@dataclass(frozen=True, slots=True, kw_only=True)
class Diagnosis:
    """A group's problems, and a sentence for everything that could not be seen or decided."""

    group_id: str
    findings: Sequence[Finding]
    unseen: Sequence[str]
    status: Status = Status.UNKNOWN
    summary: str = ""
    has_waiting_records: bool = False
    lag_ms: int = 0
    """How long the oldest waiting record has waited."""

    unread: tuple[tuple[str, int], ...] = ()
    """The partitions without a commit whose records wait for the group, and so count for its lag."""

    @property
    def problems(self) -> list[Finding]:
        return [finding for finding in self.findings if finding.severity is Severity.PROBLEM]

    def with_records(self, shown: Callable[[ConsumedRecord], ConsumedRecord]) -> Diagnosis:
        """Return the diagnosis with `shown` applied to each record of its findings."""
        findings = [
            replace(
                finding,
                record=finding.record and shown(finding.record),
                next_records=list(map(shown, finding.next_records)),
            )
            for finding in self.findings
        ]
        return replace(self, findings=findings)

    def abridged(self) -> tuple[list[Finding], list[str]]:
        """Return the first few findings of each cause, and sentences that count the others."""
        counts: Counter[Cause] = Counter()
        shown = []
        for finding in self.findings:
            counts[finding.cause] += 1
            if counts[finding.cause] <= _SHOWN_PER_CAUSE:
                shown.append(finding)
        return shown, [
            f"And {count - _SHOWN_PER_CAUSE:,} more with the cause {cause}."
            for cause, count in counts.items()
            if count > _SHOWN_PER_CAUSE
        ]

    def lines(self) -> Iterator[str]:
        """Yield the findings as text. Control characters in names are not escaped."""
        shown, others = self.abridged()
        for finding in shown:
            yield f"Note: {finding.summary}" if finding.severity is Severity.NOTE else finding.summary
            yield from (f"  {line}" for line in finding.details)
            yield f"  Next: {finding.next_step}"
        yield from others


def duration(ms: float) -> str:
    """Return a duration in words, rounded down."""
    for unit, unit_ms in (("day", 86_400_000), ("hour", 3_600_000), ("minute", 60_000)):
        if ms >= 2 * unit_ms:
            return counted(int(ms // unit_ms), unit)
    return counted(max(0, int(ms // 1000)), "second")


def some(names: Sequence[str]) -> str:
    return ", ".join(names[:5]) + (f" and {len(names) - 5:,} more" if len(names) > 5 else "")


def _content(record: ConsumedRecord) -> str:
    return f"key {_quoted(record.key)}, value {_quoted(record.value)}"


def _record_json(record: ConsumedRecord) -> dict[str, Any]:
    return {"timestamp_ms": record.timestamp_ms, "key": _text(record.key), "value": _text(record.value)}


def _text(data: bytes | None) -> str | None:
    if data is None:
        return None
    return data.decode(errors="backslashreplace") + ("..." if len(data) == KEPT_BYTES else "")


def _quoted(data: bytes | None) -> str:
    if data is None:
        return "null"
    try:
        text = repr(data.decode())
    except UnicodeDecodeError:
        text = repr(data)[1:]
    return text + ("..." if len(data) == KEPT_BYTES else "")
