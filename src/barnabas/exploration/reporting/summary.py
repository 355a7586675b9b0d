"""The summary of one test's exploration, which pytest, `barnabas run`, JUnit and the HTML page share."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from barnabas.exploration.judging.outcome_entry import NO_OUTCOME
from barnabas.exploration.judging.properties.result import NO_EFFECT, Basis
from barnabas.exploration.planning import request_plan
from barnabas.exploration.planning.fault import Fault
from barnabas.exploration.planning.plan import Plan, Scope
from barnabas.exploration.reporting.acceptances import Name, is_wider
from barnabas.exploration.reporting.advice import guidance
from barnabas.exploration.reporting.fault_texts import action_of
from barnabas.exploration.reporting.findings import (
    Findings,
    explain,
    headline,
    named_parts,
    options,
    printable,
)
from barnabas.exploration.reporting.gate import Gate, Item
from barnabas.exploration.reporting.offers import BY_DESIGN, block, gap_subject, meaning, with_remedy
from barnabas.exploration.reporting.tally import Tally, table_lines, tally_of
from barnabas.exploration.running.search import for_replay
from barnabas.testing.kinds import REQUESTS, Backlog


def totals(findings: Findings, subject: str = "it") -> str:
    broke = len(findings.broken) + len(findings.known)
    tried = len(findings.safe) + len(findings.differing) + broke + len(findings.unjudged)
    partly = len(findings.partly_safe)
    safe = f"{len(findings.safe) - partly} safe" + (f", {partly} partly safe" if partly else "")
    return (
        f"{tried} fault(s) tried in {findings.runs} rerun(s): {safe}, "
        f"{len(findings.differing)} differ, {broke} broke {subject}, {len(findings.unjudged)} not judged"
    )


def _some(faults: Sequence[Fault]) -> str:
    return faults[0].option + (f" and {len(faults) - 1} more" if faults[1:] else "")


def _replay_lines(faults: Sequence[Fault], replay: Callable[[Fault], str]) -> list[str]:
    return [f"  Replay: {replay(replace(fault, is_compared=fault.spec.is_retried))}" for fault in faults[:1]]


def gaps(scope: Scope, unplanned: Sequence[str], option: str) -> list[str]:
    """Return the summary lines that say what exploration left out.

    One line lists `unplanned`, the Kafka APIs that clients used but that get no faults. Another lists the
    kinds of fault that `scope` excludes, and that were therefore tried in no test.
    """
    lines = []
    if unplanned:
        lines.append(f"not explored: requests that get no faults: {', '.join(unplanned)}")
    if scope.left_out:
        lines.append(f"kinds left out ({option.format('kinds')}): {', '.join(scope.left_out)}")
    return lines


@dataclass(frozen=True, slots=True)
class Summary:
    """Builds the text that reports the exploration of one test or command.

    Attributes:
        option: a template for the name of a command-line option, such as `--explore-{}`.
        role_option: the option that assigns a role to a topic or group, such as `--explore-role `.
        accept_option: the option that adds an `accept` entry, such as `--explore-accept `.
        run_lines: the text that was printed for each fault as its result came in.
        mode: a line that says whether the exploration is strict, and which file its options came from.
    """

    findings: Findings
    plan: Plan
    seen: request_plan.Counts
    scope: Scope
    option: str
    role_option: str
    accept_option: str = ""
    accepted: Sequence[str] = ()
    is_strict: bool = False
    run_lines: Sequence[str] = ()
    mode: str = ""
    file: Path | None = None
    accepted_in_file: Sequence[str] = ()

    @property
    def gate(self) -> Gate:
        return Gate(self.findings, self.plan, self.accepted)

    @property
    def why_it_fails(self) -> str:
        return self.gate.why_it_fails(is_strict=self.is_strict)

    @property
    def tally(self) -> Tally:
        return tally_of(self.findings, self.plan)

    def unneeded(self, accepted: Sequence[str]) -> list[str]:
        return [text for text in self.findings.unneeded(accepted) if text not in self.gate.used]

    @property
    def unplanned(self) -> list[str]:
        return request_plan.unplanned(self.seen) if REQUESTS in self.scope.kinds else []

    def gaps(self) -> list[str]:
        return gaps(self.scope, self.unplanned, self.option)

    def explanations(self, replay: Callable[[Fault], str]) -> list[str]:
        """Return the full report of each distinct bug, with the command that reproduces it."""
        lines = ["These faults break the test:"] if self.findings.broken else []
        for fault, *others in self.findings.by_cause():
            outcome = self.findings.broken[fault]
            lines += ["", explain(self.findings.verdicts[fault], outcome)]
            lines += [f"  Fault: {action_of(fault)}", f"  Replay: {replay(for_replay(fault, outcome))}"]
            if others:
                lines.append(f"  The same cause shows with: {options(others)}")
        return lines

    def failure(self, replay: Callable[[Fault], str]) -> str | None:
        """Return the text with which the test fails, or None if it passes."""
        if not self.why_it_fails:
            return None
        lines = [f"The exploration fails because {self.why_it_fails}.", *self.explanations(replay)]
        if self.findings.stop_reason:
            lines.append(self.findings.stop_reason)
        elif not self.findings.broken:
            lines += self._open_items(replay)
        return "\n".join(lines)

    def results(self, replay: Callable[[Fault], str]) -> list[str]:
        """Return summary lines for the bugs, the differences in output, and what could not be checked."""
        items = (*self.gate.differences, *self.gate.gaps)
        lines = [f"accepted: {fault.option}" for fault in self.findings.known]
        lines += (printable(f"accepted: {item.name}") for item in items if item.is_accepted)
        return [*lines, *self._finding_lines(replay), *self._open_items(replay)]

    def lines(self, replay: Callable[[Fault], str]) -> list[str]:
        """Return the complete summary: notes, results, totals and a suggested `accept` list."""
        lines = [*filter(None, [self.mode]), *self.notes(self.accepted), *self.gaps(), *self.results(replay)]
        lines += [*table_lines([self.tally]), totals(self.findings)]
        if self.why_it_fails:
            lines.append(f"the exploration fails because {self.why_it_fails}")
        return [*lines, *filter(None, [self.block])]

    @property
    def offered(self) -> list[str]:
        """The `accept` entries to suggest for results that the user has not yet accepted.

        A bug gets a suggestion only if a correct design can also show it. Duplicates can be intended, for
        example, but a lost record cannot.
        """
        names = [name for fault in self.findings.broken for name in self._offered_for(fault)]
        names += (item.name for item in (*self.gate.differences, *self.gate.gaps) if item.is_offered)
        return list(dict.fromkeys(map(str, names)))

    @property
    def block(self) -> str:
        return block(self.offered, self.file, self.accepted_in_file)

    def _offered_for(self, fault: Fault) -> list[Name]:
        """Return the `accept` entries to suggest for the bug that a fault exposed.

        An entry is suggested only for behaviour that may be intended, such as duplicates. None is suggested
        for behaviour that counts as a bug only because the test failed. The failure shows that it is not
        intended.
        """
        parts = named_parts(fault, self.findings.verdicts[fault])
        return [
            name
            for name, part in parts.items()
            if name.label in BY_DESIGN and part.basis is not Basis.FAILED_TEST
        ]

    def _finding_lines(self, replay: Callable[[Fault], str]) -> list[str]:
        """Return the summary lines for the bugs that were found.

        One symptom, such as duplicates in a database, can have several causes. So a symptom is listed once
        for each kind of fault that exposed it, and once for each table that it affects.
        """
        lines, shown, offered = [], set[tuple[str, ...]](), set[Name]()
        for fault in (fault for faults in self.findings.by_cause() for fault in faults):
            first, outcome = self.findings.verdicts[fault], self.findings.broken[fault]
            for verdict in (first, *first.merged):
                key = first.cause, first.subject, verdict.table, fault.kind
                if key not in shown and (verdict is first or verdict.table):
                    shown.add(key)
                    lines.append(f"broke, by {fault.kind}: {headline(verdict, outcome)}")
                    lines.append(f"  Fault: {action_of(fault)}")
                    if verdict.sentence:
                        lines += (f"  {label}: {text}" for label, text in guidance(verdict))
                    lines.append(f"  Replay: {replay(for_replay(fault, outcome))}")
            for name in self._offered_for(fault):
                if name not in offered:
                    offered.add(name)
                    lines += self._acceptance(name)
        return lines

    def _acceptance(self, name: Name) -> list[str]:
        return [f"  If accepted: {meaning(name)}", f"  Accept: {self.accept_option}{shlex.quote(str(name))}"]

    def _wide_acceptances(self) -> Iterator[str]:
        covered: dict[str, list[Name]] = {}
        for text, name in dict.fromkeys([*self.findings.covered, *self.gate.covered]):
            covered.setdefault(text, []).append(name)
        for text, names in covered.items():
            if any(is_wider(text, name) for name in names):
                narrow = ", ".join(f'"{name}"' for name in names)
                yield f"accepting {text} can hide other bugs; this test needs only {narrow}"

    def _open_items(self, replay: Callable[[Fault], str]) -> list[str]:
        gate, lines = self.gate, []
        for item in gate.differences:
            if not item.is_accepted:
                lines += self._difference_lines(item)
                lines += self._acceptance(item.name) if item.is_offered else []
                lines += _replay_lines(item.faults, replay)
        by_cause: dict[tuple[str, str], list[Item]] = {}
        for item in gate.gaps:
            if not item.is_accepted:
                by_cause.setdefault(with_remedy(item.text, item.name), []).append(item)
        for (reason, remedy), items in by_cause.items():
            lines += self._gap_lines(items, reason, remedy)
            lines += _replay_lines([fault for item in items for fault in item.faults], replay)
        return lines

    def _difference_lines(self, item: Item) -> list[str]:
        fault, kinds = item.faults[0], ", ".join(dict.fromkeys(fault.kind for fault in item.faults))
        lines = [printable(f"differs, by {kinds}: {item.text}"), f"  Fault: {action_of(fault)}"]
        if issubclass(fault.spec, Backlog):
            lines.append("  Expected: Each added record takes effect once.")
        else:
            lines.append("  Expected: The same records, rows and requests as without a fault.")
        if item.roles:
            choices = " or ".join(self.role_option + shlex.quote(role) for role in item.roles)
            return [*lines, "  Next: Tell Barnabas whose client that is.", f"  Settle it: {choices}"]
        lines.append(
            "  Next: If your design allows this, accept it. Otherwise replay the run to find the bug."
        )
        if item.may_be_a_limit:
            lines.append(
                "  If the added records only used up a stock or a quota, raise that limit in the test."
            )
        return lines

    def _gap_lines(self, items: Sequence[Item], reason: str, remedy: str) -> list[str]:
        """Describe the gaps that have one cause. Only the suggested `accept` list names each of them."""
        first, others = items[0], f", and {len(items) - 1} more thing(s)" if items[1:] else ""
        lines = [
            printable(f"gap: Barnabas could not check {gap_subject(first.name)}{others}, because {reason}.")
        ]
        lines += (f"  Fault: {action_of(fault)}" for fault in first.faults[:1])
        lines.append(printable(f"  To close it: {remedy}."))
        return [*lines, *self._acceptance(first.name)] if first.is_offered and not others else lines

    def notes(self, accepted: Sequence[str]) -> list[str]:
        """Return the summary's notes: which topics and groups were taken to be the service's, which
        guarantees held, which runs could not be judged, and what got no fault.
        """
        findings, lines = self.findings, list(self.plan.roles)
        if lines:
            source = f"come from {self.plan.source}" if self.plan.source else "are inferred"
            lines.append(
                f"these roles {source}; correct them with {self.role_option}service=GROUP, test=GROUP, "
                "input=TOPIC or output=TOPIC"
            )
        if findings.held:
            held = ", ".join(f"{name} ({count})" for name, count in findings.held.most_common())
            lines.append(f"held in the {len(findings.safe) - len(findings.partly_safe)} safe run(s): {held}")
        if findings.partly_safe:
            names = ", ".join(dict.fromkeys(name for each in findings.partly_safe.values() for name in each))
            lines.append(f"partly safe: {len(findings.partly_safe)} run(s), which could not compare {names}")
        lines += self._unjudged()
        if findings.exits:
            endings = " or ".join(sorted({ending for exits in findings.exits.values() for ending in exits}))
            lines.append(f"the service exited by itself, with {endings}, at: {options(list(findings.exits))}")
        if findings.repeats:
            lines.append(f"not run, because what they look for was already found: {_some(findings.repeats)}")
        lines += (f"accepting {text} matched no finding" for text in self.unneeded(accepted))
        lines += self._wide_acceptances()
        lines += (f"not explored: {text}" for text in self._unexplored())
        return [printable(line) for line in lines]

    def _unjudged(self) -> list[str]:
        reasons: dict[tuple[str, str], list[Fault]] = {}
        for fault, reason in self.findings.unjudged.items():
            result = "not exercised" if fault in self.findings.missed else "not judged"
            text = ". ".join(with_remedy(reason)) if reason in (NO_EFFECT, NO_OUTCOME) else reason
            reasons.setdefault((result, text), []).append(fault)
        return [
            f"{result}: {len(faults)} run(s), because {reason} ({_some(faults)})"
            for (result, reason), faults in reasons.items()
        ]

    def _unexplored(self) -> list[str]:
        findings, texts = self.findings, []
        if not findings.is_repeatable:
            return ["the remaining faults", *self.plan.notes]
        if findings.left:
            texts.append(f"{findings.left} more fault(s) exceed {self.option.format('budget')}")
        if spared := [name for topic, name in self.plan.written.items() if topic not in findings.topics]:
            texts.append(f"written topics that got no fault: {', '.join(spared)}")
        if not self.plan.faults:
            texts.append("it sent no request that a fault of these kinds could hit")
        return texts + self.plan.notes
