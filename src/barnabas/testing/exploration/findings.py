"""The results of an exploration, grouped by cause and explained in the application's terms."""

from __future__ import annotations

import textwrap
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from barnabas.testing.events import Event
from barnabas.testing.exploration.comparison import Verdict
from barnabas.testing.exploration.fault import Fault
from barnabas.testing.exploration.history import History
from barnabas.testing.exploration.planning import Plan

_SHOWN_LINES_MAX: Final = 40
_LINE_CHARS_MAX: Final = 300
_NAMES_MAX: Final = 5
_EVENTS_MAX: Final = 8
_ENDING_LINES_MAX: Final = 3

ENDED_EARLY: Final = "it was ended, because its verdict was certain"

CAUSES: Final = {
    "early_commit": "Commit an offset only after the output of its records is acknowledged.",
    "commit_ahead": "With several workers, commit only up to the first record that is not done.",
    "lost": "Check the result of each send, also of a dead letter. If a record is not stored, do not commit.",
    "dropped_on_retry": "Note a record as done only after its work has succeeded.",
    "reordered": "Give the records of one key to one worker, and finish each before the next.",
    "skipped": "Set auto.offset.reset=earliest, or commit the starting position before reading.",
    "never_returns": "A rebalance or an error ends a session, not the service. Join again in a loop.",
    "uncommitted": "Commit the offset of each partition in a batch, not only that of its last record.",
    "split_key": "Send each record with its key, and choose the partition by a hash of the key.",
    "resent": "A timeout does not mean that a send failed. Wait for the client's result, and leave retries "
    "to an idempotent producer.",
    "bypassed_transaction": "Send the offsets to the transaction, and turn off the consumer's own commits.",
    "visible_twice": "When partitions are revoked or a transaction aborts, drop the batch and rewind.",
    "last_offset": "Commit the offset of the next record: the last one plus 1.",
    "duplicates": "Turn on enable.idempotence against retries. Against redelivery, make the effect "
    "idempotent or use transactions. If duplicates are allowed, let the test allow them.",
    "redelivery": "Make each effect idempotent, and commit no input whose result is only in memory.",
    "expired_producer": "Give records current timestamps. These are over a day old, so the broker forgets "
    "their producer at a restart (producer.id.expiration.ms), and cannot recognise its retry.",
    "missing": "Use acks=all, keep the client's retries, and check the result of each send.",
    "failure": "Retry the operation, or restart the client, when it reports a retriable error.",
    "gaps": "Do not expect offsets to start at 0 or to be consecutive.",
    "aborted": "Set isolation.level=read_committed, and do not expect consecutive offsets.",
    "read_uncommitted": "Set isolation.level=read_committed.",
    "tombstones": "Handle a null value before decoding it.",
    "poison": "Catch the decoding error, and skip the record or send it to a dead letter topic.",
    "partitions": "Identify a record by its partition and offset, and expect order only within a partition.",
}
"""Each cause with its usual fix."""

_EVENT_TEXTS: Final = {
    "fault": "the fault hit {detail} from {client!r}",
    "seeded": "the test wrote {count} record(s) to {place}",
    "inserted": "{detail} went into {place} at offset {offset}",
    "held": "{count} record(s) for {place} from {client!r} were held",
    "stored": "{client!r} stored {count} record(s) in {place}",
    "refused": "{count} record(s) for {place} from {client!r} were not stored: {detail}",
    "delivered": "{client!r} was sent {count} record(s) of {place} from offset {offset}",
    "sought": "{client!r} fetched {place} from offset {offset}",
    "committed": "group {group} committed {place} up to {offset}",
    "commit refused": "group {group} could not commit {place} up to {offset}: {detail}",
    "transaction": "transaction {transaction!r}: {detail}",
    "left": "a member left group {group}",
}


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of one run of a test or command.

    Attributes:
        is_hit: the fault hit a request.
        failure: one line, or None if the run passed.
        details: the traceback or output.
        report: of the brokers, if the user asked for it.
    """

    is_hit: bool
    failure: str | None = None
    details: str = ""
    histories: Sequence[History] = ()
    report: str = ""

    @property
    def ending(self) -> str:
        """The failure in brackets, with the last lines of its output if the failure is only an exit code."""
        if self.failure is None:
            return ""
        lines = [one for one in self.details.splitlines() if one.strip()]
        last = lines[-_ENDING_LINES_MAX - 1 : -1] if lines[-1:] == [f"({self.failure})"] else []
        return "\n".join([f" ({self.failure})", *(f"    {one[:_LINE_CHARS_MAX]}" for one in last)])


@dataclass(slots=True)
class Findings:
    """The result of a search for faults that break a test.

    Attributes:
        tried: how many faults hit a request.
        broken: the faults with a confirmed finding, each with its first run.
        unconfirmed: the faults that gave one only once, or that hit no request when the test failed.
        left: how many faults exceeded the budget.
        is_repeatable: False if the search stopped because the test failed without a fault.
        known: the faults with an accepted finding. They are not in `broken`.
        unreached: the faults that hit no request.
        verdicts: of each fault in `broken`.
        safe: the faults whose run is shown to be safe.
        used: the acceptances that covered a finding.
        runs: how often the test ran, with the runs that confirm a finding.
        unjudged: the faults with neither a finding nor a safe run, each with the reason.
        repeats: the faults that were left out, because the cause that they aim at was established.
        topics: those whose Produce requests a fault hit.
    """

    tried: int = 0
    broken: dict[Fault, Outcome] = field(default_factory=dict)
    unconfirmed: list[Fault] = field(default_factory=list)
    left: int = 0
    is_repeatable: bool = True
    known: list[Fault] = field(default_factory=list)
    unreached: list[Fault] = field(default_factory=list)
    verdicts: dict[Fault, Verdict] = field(default_factory=dict)
    safe: list[Fault] = field(default_factory=list)
    used: set[str] = field(default_factory=set)
    runs: int = 0
    unjudged: dict[Fault, str] = field(default_factory=dict)
    repeats: list[Fault] = field(default_factory=list)
    topics: set[str] = field(default_factory=set)

    def summary(self, plan: Plan, budget_option: str) -> list[str]:
        """Describe the roles of the topics, the runs that were not judged, and what got no fault."""
        reasons: dict[str, list[Fault]] = {}
        for fault, reason in self.unjudged.items():
            reasons.setdefault(reason, []).append(fault)
        lines = [*plan.roles, *(f"not judged: {options(each)}: {why}" for why, each in reasons.items())]
        lines += (
            [f"left out, because their cause is established: {options(self.repeats)}"] if self.repeats else []
        )
        gaps = [f"{self.left} more fault(s) exceed {budget_option}"] if self.left else []
        if spared := [name for topic, name in plan.written.items() if topic not in self.topics]:
            gaps.append(f"written topics that got no fault: {', '.join(spared)}")
        gaps = gaps if self.is_repeatable else ["the remaining faults"]
        return list(map(_printable, lines + [f"not explored: {one}" for one in (*gaps, *plan.notes)]))

    def unneeded(self, accepted: Sequence[str]) -> list[str]:
        """Return the acceptances that cover no finding."""
        return [
            text
            for text in accepted
            if text not in self.used
            and (text in CAUSES or not any(one.is_covered_by(text) for one in self.known))
        ]

    def by_cause(self) -> list[list[Fault]]:
        """Return the faults in `broken`, in one list for each cause and subject."""
        groups: dict[tuple[str, str], list[Fault]] = {}
        for fault, verdict in self.verdicts.items():
            groups.setdefault((verdict.cause, verdict.subject), []).append(fault)
        return list(groups.values())

    def headline(self, fault: Fault) -> str:
        return headline(self.verdicts[fault], self.broken[fault])


def check_acceptance(text: str) -> str:
    """Return the text of a known finding, CAUSE, FAULT or FAULT*, or raise ValueError."""
    if text not in CAUSES:
        fault = Fault.parse(text.removesuffix("*"), is_pattern=True)
        if text.endswith("*") and (fault.after or fault.broker is not None):
            raise ValueError(f"{text!r}: * stands for every after and broker, so give neither")
    return text


def covering(accepted: Sequence[str], fault: Fault, verdict: Verdict) -> set[str]:
    """Return the acceptances that cover a finding."""
    causes = (verdict.cause, *verdict.broader)
    return {text for text in accepted if (text in causes if text in CAUSES else fault.is_covered_by(text))}


def options(faults: Sequence[Fault]) -> str:
    return " ".join(fault.option for fault in faults[:_NAMES_MAX]) + (" ..." if faults[_NAMES_MAX:] else "")


def excerpt(text: str) -> str:
    """Return a failure's text, indented, and without its middle if it is long."""
    lines = [line[:_LINE_CHARS_MAX] for line in text.strip("\n").splitlines()]
    if (extra := len(lines) - _SHOWN_LINES_MAX) > 0:
        start = _SHOWN_LINES_MAX // 4
        lines[start : start + extra] = [f"... {extra} line(s) left out ..."]
    return textwrap.indent("\n".join(lines), "    ")


def headline(verdict: Verdict, outcome: Outcome) -> str:
    return _printable(f"{verdict.sentence} [{verdict.cause}]") if verdict.sentence else str(outcome.failure)


def _printable(line: str) -> str:
    return line if line.isprintable() else repr(line)


def _history_lines(events: Sequence[Event]) -> list[str]:
    """Describe events, with the seconds since the first."""
    told = [one for one in events if one.kind in _EVENT_TEXTS][:_EVENTS_MAX]
    lines = []
    for one in told:
        fields = {name: getattr(one, name) for name in Event.__slots__} | {
            "place": f"{one.topic}-{one.partition}"
        }
        text = _EVENT_TEXTS[one.kind].format_map(fields)
        text += " in a transaction" if one.transaction and one.kind in ("stored", "committed") else ""
        keys = list(dict.fromkeys(key for key, _ in one.records if key))
        text += f" (key {', '.join(keys[:_NAMES_MAX])}{', ...' * bool(keys[_NAMES_MAX:])})" if keys else ""
        lines.append(_printable(f"    {(one.time_ms - told[0].time_ms) / 1000:6.2f} s  {text}"))
    return lines


def explain(verdict: Verdict, outcome: Outcome) -> str:
    """Return a finding in full: one sentence, some history, the usual fix, and the test's own failure."""
    lines = []
    if verdict.sentence:
        lines += [f"  {headline(verdict, outcome)}", *_history_lines(verdict.events)]
        if verdict.link and verdict.cause in ("early_commit", "lost"):
            names = verdict.histories[0].names if verdict.histories else {}
            sources = " or ".join(names.get(one, one) for one in verdict.link[0].split("|"))
            lines.append(
                f"  This assumes that only {sources} can bring that output back. "
                f"If it is kept elsewhere, as in an outbox, accept {verdict.cause}."
            )
        lines.append(f"  Usual fix: {verdict.advice or CAUSES[verdict.cause]}")
        lines += ["  The test passed."] if outcome.failure is None else []
    if outcome.failure is not None and outcome.details:
        lines.append(excerpt(outcome.details))
    if outcome.report:
        lines.append(excerpt(outcome.report))
    return "\n".join(lines)
