"""The summary of one test's exploration, which pytest, `barnabas run`, JUnit and the HTML page share."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final

from barnabas.exploration.judging.outcome_entry import NO_OUTCOME
from barnabas.exploration.judging.properties.result import NO_EFFECT
from barnabas.exploration.planning import request_plan
from barnabas.exploration.planning.fault import Fault
from barnabas.exploration.planning.plan import Plan, Scope
from barnabas.exploration.reporting.findings import Findings, explain, options, printable
from barnabas.exploration.running.search import for_replay
from barnabas.testing.kinds import REQUESTS

_HOW_TO_OBSERVE: Final = "read what it stores with the broker's observe method or `barnabas run --observe`"


def totals(findings: Findings, subject: str = "it") -> str:
    return (
        f"{findings.tried} fault(s) injected; {len(findings.broken)} broke {subject}, "
        f"for {len(findings.by_cause())} cause(s); {len(findings.safe)} safe, "
        f"{len(findings.unjudged)} not judged, in {findings.runs} rerun(s)"
    )


def gaps(scope: Scope, unplanned: Sequence[str], option: str) -> list[str]:
    """Name the requests and the kinds that get no faults in any test."""
    lines = []
    if unplanned:
        lines.append(f"not explored: requests that get no faults: {', '.join(unplanned)}")
    if scope.left_out:
        lines.append(f"kinds left out ({option.format('kinds')}): {', '.join(scope.left_out)}")
    return lines


@dataclass(frozen=True, slots=True)
class Summary:
    """Describes the result of one test or command.

    Attributes:
        option: how the user writes an option, with `{}` for its name.
        role_option: what the user writes before a role.
    """

    findings: Findings
    plan: Plan
    seen: request_plan.Counts
    scope: Scope
    option: str
    role_option: str

    @property
    def unplanned(self) -> list[str]:
        return request_plan.unplanned(self.seen) if REQUESTS in self.scope.kinds else []

    def gaps(self) -> list[str]:
        return gaps(self.scope, self.unplanned, self.option)

    def explanations(self, replay: Callable[[Fault], str]) -> list[str]:
        """Return each cause in full."""
        lines = ["These faults break the test:"] if self.findings.broken else []
        for fault, *others in self.findings.by_cause():
            outcome = self.findings.broken[fault]
            lines += ["", explain(self.findings.verdicts[fault], outcome)]
            lines.append(f"  Replay: {replay(for_replay(fault, outcome))}")
            if others:
                lines.append(f"  The same cause shows with: {options(others)}")
        return lines

    def notes(self, accepted: Sequence[str]) -> list[str]:
        """Describe the roles, what held, the runs that were not judged, and what got no fault."""
        findings, lines = self.findings, list(self.plan.roles)
        if lines:
            source = f"come from {self.plan.source}" if self.plan.source else "are inferred"
            lines.append(
                f"these roles {source}; correct them with {self.role_option}service=GROUP, test=GROUP, "
                "input=TOPIC or output=TOPIC"
            )
        if findings.held:
            held = ", ".join(f"{name} ({count})" for name, count in findings.held.most_common())
            lines.append(f"held in the {len(findings.safe)} safe run(s): {held}")
        lines += self._unjudged()
        if findings.repeats:
            lines.append(f"left out, because their cause is established: {options(findings.repeats)}")
        lines += (f"accepted: {fault.option}" for fault in findings.known)
        lines += (f"accepting {text} matched no finding" for text in findings.unneeded(accepted))
        lines += (f"not explored: {text}" for text in self._unexplored())
        return [printable(line) for line in lines]

    def _unjudged(self) -> list[str]:
        reasons: dict[str, list[Fault]] = {}
        for fault, reason in self.findings.unjudged.items():
            reasons.setdefault(reason, []).append(fault)
        lines = []
        if unseen := reasons.pop(NO_EFFECT, None):
            lines.append(
                f"not judged: {len(unseen)} run(s), because {NO_EFFECT}. Give it its database or HTTP server "
                f"through the broker's proxy method or `barnabas run --proxy`, or {_HOW_TO_OBSERVE}"
            )
        if unread := reasons.pop(NO_OUTCOME, None):
            lines.append(
                f"not judged: {len(unread)} run(s), because {NO_OUTCOME}. Give the proxy a PostgreSQL, MySQL "
                f"or HTTP URL, or {_HOW_TO_OBSERVE}"
            )
        return lines + [f"not judged: {options(faults)}: {reason}" for reason, faults in reasons.items()]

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
