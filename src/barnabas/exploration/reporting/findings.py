"""The results of an exploration, grouped by cause and explained in the application's terms."""

from __future__ import annotations

import textwrap
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from barnabas.exploration.judging.properties.result import Basis, Difference, Verdict
from barnabas.exploration.judging.verdicts import EARLY
from barnabas.exploration.observing.history import History
from barnabas.exploration.planning.fault import NO_FAULT, Fault
from barnabas.exploration.reporting.acceptances import Name, covers_finding, finding_name, parse_acceptance
from barnabas.exploration.reporting.advice import CAUSES, assumption, guidance
from barnabas.testing.events import Event

_SHOWN_LINES_MAX: Final = 40
_LINE_CHARS_MAX: Final = 300
_NAMES_MAX: Final = 5
_EVENTS_MAX: Final = 8
_ENDING_LINES_MAX: Final = 3

ENDED_EARLY: Final = "it was ended, because its verdict was certain"

_OF_A_FAILED_TEST: Final = ("missing", "failure", "redelivery")
_WIDER_CAUSES: Final = {
    "commit_ahead": ("early_commit",),
    "dropped_on_retry": ("lost", "redelivery"),
    "replayed": ("duplicates", "redelivery"),
    "multiplied": ("duplicates", "redelivery"),
    "resent": ("duplicates",),
    "reordered": ("failure",),
    "skipped": _OF_A_FAILED_TEST,
    "never_returns": _OF_A_FAILED_TEST,
    "stuck": ("never_returns", *_OF_A_FAILED_TEST),
}

_EVENT_TEXTS: Final = {
    "fault": "the fault hit {subject}",
    "seeded": "the test wrote {count} record(s) to {place}",
    "inserted": "{detail} went into {place} at offset {offset}",
    "held": "{count} record(s) for {place} from {client!r} were held",
    "stored": "{client!r} stored {count} record(s) in {place}",
    "refused": "{count} record(s) for {place} from {client!r} were not stored: {error}",
    "delivered": "{client!r} was sent {count} record(s) of {place} from offset {offset}",
    "sought": "{client!r} fetched {place} from offset {offset}",
    "committed": "group {group} committed {place} up to {offset}",
    "commit refused": "group {group} could not commit {place} up to {offset}: {error}",
    "transaction": "transaction {transaction!r}: {ending}",
    "left": "a member left group {group}",
    "call held": "a call to {target} was held",
    "called": "a call to {target} succeeded",
    "call failed": "a call to {target} failed",
    "call unanswered": "{target} handled a call, and its response was lost",
    "reading": "the outcome was read while no call got through",
    "observed": "the outcome had changed",
    "exited": "the service exited with {detail}",
    "stalled": "group {group} still had lag",
    "still working": "group {group} still had lag",
}


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of one run of a test or command.

    Attributes:
        is_hit: the fault hit a request.
        failure: one line, or None if the run passed.
        details: the traceback or output.
        report: the brokers' failure report, if the user asked for it.
    """

    is_hit: bool
    failure: str | None = None
    details: str = ""
    histories: Sequence[History] = ()
    report: str = ""

    @property
    def ending(self) -> str:
        """The suffix of a failed run's result line: the failure in parentheses, or "" if the run passed.

        If the failure is only an exit code, the last lines of output follow it.
        """
        if self.failure is None:
            return ""
        lines = [one for one in self.details.splitlines() if one.strip()]
        last = lines[-_ENDING_LINES_MAX - 1 : -1] if lines[-1:] == [f"({self.failure})"] else []
        return "\n".join([f" ({self.failure})", *(f"    {one[:_LINE_CHARS_MAX]}" for one in last)])


@dataclass(slots=True)
class Findings:
    """The result of a search for faults that break a test. A *finding* is a bug with evidence from a run.

    Each run with a fault is compared with a run without one. There are four possible results:

    - The run shows a finding.
    - The run is *safe*: the checked guarantees held.
    - The run's output *differs*, but that proves no bug.
    - The run cannot be judged.

    Attributes:
        tried: how many faults were triggered.
        broken: maps each fault with a confirmed finding to the outcome of its first run.
        unconfirmed: the faults whose finding did not recur in a second run. A fault is also listed if it was
            never triggered but the test failed.
        left: how many faults were not tried, because the budget of runs was too small.
        is_repeatable: False if the search stopped because the test failed without a fault.
        known: the faults whose findings the user's `accept` list allows. They are not in `broken`.
        unreached: the faults that hit no request.
        verdicts: the violation that each fault in `broken` exposed.
        safe: the faults whose run showed no finding and no difference, and could be judged.
        used: the user's `accept` entries that allowed a finding.
        runs: how often the test ran, including the runs that confirm a finding.
        unjudged: the faults whose run could not be judged, each with the reason.
        repeats: the faults that were skipped, because the bug that they are designed to expose was already
            found.
        held: for each checked guarantee, the number of safe runs in which it held.
        topics: the topics whose Produce requests a fault hit.
        differing: the faults that changed the service's output, but exposed no finding.
        differences: each change in the output, with the fault that caused it. A change is omitted if it is a
            consequence of a finding in the same run.
        partial: the faults in `differing` for which part of the run could not be judged, each with the
            reason.
        harmless: the faults in `unjudged` that missed the service, or are known to have done no harm.
        partly_safe: maps a fault in `safe` to the tables and topics that could not be compared in its run, if
            there are any.
        exits: for each fault after which the service exited by itself, a description of each exit.
        stop_reason: why the search stopped, if `is_repeatable` is False.
        baselines: the recorded events of the runs without a fault. The search may also have run the test
            without delivering any input to the service. The table snapshots of that run are then included.
        covered: (entry, name) pairs that say which `accept` entry allowed which finding.
        missed: the faults in `unjudged` that missed the moment that they aim at.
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
    held: Counter[str] = field(default_factory=Counter)
    differing: list[Fault] = field(default_factory=list)
    differences: list[tuple[Fault, Difference]] = field(default_factory=list)
    partial: dict[Fault, str] = field(default_factory=dict)
    exits: dict[Fault, list[str]] = field(default_factory=dict)
    stop_reason: str = ""
    harmless: list[Fault] = field(default_factory=list)
    partly_safe: dict[Fault, Sequence[str]] = field(default_factory=dict)
    baselines: Sequence[History] = field(default=(), kw_only=True)
    covered: list[tuple[str, Name]] = field(default_factory=list, kw_only=True)
    missed: list[Fault] = field(default_factory=list, kw_only=True)

    @property
    def judged(self) -> list[Fault]:
        differing = [fault for fault in self.differing if fault not in self.partial]
        return [*self.safe, *differing, *self.broken, *self.known, *self.repeats]

    def unneeded(self, accepted: Sequence[str]) -> list[str]:
        """Return the entries of the user's `accept` list that allowed none of the bugs that were found."""
        return [text for text in accepted if text not in self.used]

    def by_cause(self) -> list[list[Fault]]:
        """Group the faults that exposed a bug, with one list for each distinct bug."""
        groups: dict[tuple[str, str], list[Fault]] = {}
        for fault, verdict in self.verdicts.items():
            groups.setdefault((verdict.cause, verdict.subject), []).append(fault)
        return list(groups.values())

    def headline(self, fault: Fault) -> str:
        return headline(self.verdicts[fault], self.broken[fault])


def _is_fault(acceptance: str) -> bool:
    return acceptance not in CAUSES and not parse_acceptance(acceptance)


def check_acceptance(text: str) -> str:
    """Validate an entry of the user's `accept` list and return it, or raise ValueError.

    An entry names a kind of bug, a difference in output, something that could not be checked, or a fault. A
    fault may end in the wildcard `*`.
    """
    if _is_fault(text):
        fault = Fault.parse(text.removesuffix("*"), is_pattern=True)
        if text.endswith("*") and (fault.after or fault.from_record or fault.broker is not None):
            raise ValueError(f"{text!r}: * stands for every after and broker, so give neither")
    return text


def accepted_as(verdict: Verdict) -> list[str]:
    """Return the labels, such as `lost`, that allow a violation when they are in the user's `accept` list.

    A bug gets a more specific label when a run gives more evidence about it, and the general label still
    allows it. For example, both `resent` and `duplicates` allow a `resent` violation.
    """
    cause, kinds = verdict.cause, [event.kind for event in verdict.events]
    causes = [cause, *_WIDER_CAUSES.get(cause, ())]
    is_only_missing = verdict.basis is Basis.FAILED_TEST and not verdict.table
    if cause == "lost" and kinds and (is_only_missing or {"refused", "call failed"}.isdisjoint(kinds)):
        causes += ["missing", "redelivery"]
    attempts = [kind for kind in kinds if kind in ("call failed", "committed")]
    if cause == "lost" and attempts[-1:] == ["call failed"]:  # it was still trying after its last commit
        causes.append("early_commit")
    if (cause == "duplicates" and verdict.table) or (cause == "missing" and "delivered" in kinds):
        causes.append("redelivery")
    if cause == "read_uncommitted" and any(event.isolation == "read_committed" for event in verdict.events):
        causes.append("aborted")
    return list(
        dict.fromkeys([*causes, *(wider for other in verdict.merged for wider in accepted_as(other))])
    )


def parts_of(verdict: Verdict) -> list[Verdict]:
    """Return a violation followed by all the violations that were merged into it, at any depth.

    Violations of one run are merged when they are reported as a single bug.
    """
    return [verdict, *(part for other in verdict.merged for part in parts_of(other))]


def named_parts(fault: Fault, verdict: Verdict) -> dict[Name, Verdict]:
    """Split a bug into its separate violations, each keyed by the `accept` entry that would allow it.

    One reported bug can combine several violations, such as lost rows in two tables. Each table or topic gets
    its own entry. So a user who accepts the bug for one table does not accept it for the other.
    """
    # While all its output is refused, even an outbox has none.
    is_refused = fault.is_lasting and not any(run.of("lifted") for run in verdict.histories)
    parts: dict[Name, Verdict] = {}
    for part in parts_of(verdict):
        is_expected = is_refused and verdict.cause in EARLY and part.cause == "lost"
        # These two only say that the test failed as well.
        if part is verdict or not (is_expected or part.cause in ("failure", "redelivery")):
            parts.setdefault(finding_name(fault, part), part)
    return parts


def apply_acceptances(
    accepted: Sequence[str], fault: Fault, verdict: Verdict
) -> tuple[list[tuple[str, Name]], Verdict | None]:
    """Work out which parts of a bug the user's `accept` list allows.

    A bug can consist of several violations, such as one per table. Return two things. The first is a list of
    pairs: an `accept` entry, and the name of a violation that it allows. The second is the bug without those
    violations, or None if all are allowed.
    """
    whole, uses, rest = _covering_all(accepted, fault, verdict), list[tuple[str, Name]](), []
    for name, part in named_parts(fault, verdict).items():
        own = [
            text
            for text in accepted
            if (parsed := parse_acceptance(text)) and covers_finding(parsed, fault, name)
        ]
        uses += ((text, name) for text in (*sorted(whole), *own))
        if not (whole or own):
            rest.append(replace(part, merged=()))
    if not uses:
        return uses, verdict
    return uses, replace(rest[0], merged=tuple(rest[1:])) if rest else None


def covering(accepted: Sequence[str], fault: Fault, verdict: Verdict) -> set[str]:
    """Return the `accept` entries that allow a bug.

    A bug can consist of several violations, such as one per table. The set is empty unless all are allowed.
    """
    uses, rest = apply_acceptances(accepted, fault, verdict)
    return set() if rest else {text for text, _ in uses}


def _covering_all(accepted: Sequence[str], fault: Fault, verdict: Verdict) -> set[str]:
    """Return the `accept` entries that allow a bug regardless of which tables or topics it affects.

    There are two sorts. One is a bug label without qualifiers, such as `lost`. The other names the fault that
    exposed the bug, such as `drop_response:Produce`.
    """
    causes = accepted_as(verdict)
    faults = [fault]
    if "early_commit" in causes and fault.method not in NO_FAULT.spec.variant_of and not verdict.table:
        # Any fault can show the early commit for which a hold or a refusal at its topic was accepted.
        faults.append(replace(NO_FAULT, topic=verdict.subject))
    return {
        text
        for text in accepted
        if text in causes or (_is_fault(text) and any(shown.is_covered_by(text) for shown in faults))
    }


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
    return (
        printable(f"{verdict.harm or verdict.sentence} [{verdict.cause}]")
        if verdict.sentence
        else str(outcome.failure)
    )


def uncompared(*, has_failed: bool) -> str:
    """Return the message for a replayed fault whose run was not compared with a fault-free run.

    It says whether the test passed, and how to request the comparison.
    """
    result = "failed" if has_failed else "passed"
    return f"the test {result} with the fault; add ,compare=yes to judge its outcome"


def printable(line: str) -> str:
    return line if line.isprintable() else repr(line)


def _history_lines(events: Sequence[Event]) -> list[str]:
    """Return a report line for each event, with its time in seconds since the first event shown."""
    told = [one for one in events if one.kind in _EVENT_TEXTS][:_EVENTS_MAX]
    lines = []
    for one in told:
        text = one.told(_EVENT_TEXTS[one.kind])
        if one.kind == "fault" and one.client:
            text += f" from {one.client!r}"
        if one.transaction and one.kind in ("stored", "committed"):
            text += " in a transaction"
        if keys := one.keys_text(_NAMES_MAX):
            text += f" (key {keys})"
        lines.append(printable(f"    {(one.time_ms - told[0].time_ms) / 1000:6.2f} s  {text}"))
    return lines


def explain(verdict: Verdict, outcome: Outcome) -> str:
    """Return the full report of a bug: the harm, the evidence, what to do, and the test's own failure."""
    lines = []
    if verdict.sentence:
        lines += [f"  {headline(verdict, outcome)}", f"  {printable(verdict.sentence)}"]
        lines += _history_lines(verdict.events)
        if assumed := assumption(verdict):
            lines.append(f"  {assumed}")
        lines += (f"  {label}: {text}" for label, text in guidance(verdict))
    if outcome.failure is not None and outcome.details:
        lines.append(excerpt(outcome.details))
    if outcome.report:
        lines.append(excerpt(outcome.report))
    return "\n".join(lines)
