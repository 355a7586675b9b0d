"""Decides whether an exploration passes, given what the user has accepted."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from barnabas.exploration.planning.fault import Fault
from barnabas.exploration.planning.moments import BY_CHANCE
from barnabas.exploration.planning.placement import PLACEMENTS
from barnabas.exploration.planning.plan import Plan
from barnabas.exploration.reporting.acceptances import (
    UNJUDGED,
    Name,
    covers_difference,
    covers_gap,
    difference_name,
    gap_name,
    may_be_a_limit,
    run_name,
)
from barnabas.exploration.reporting.findings import Findings

OVER_BUDGET: Final = "its faults exceed the budget"


@dataclass(slots=True)
class Item:
    """One entry of the summary: a difference in output, or a *gap* (something that could not be checked).

    Attributes:
        faults: for a difference, the faults that caused it. For a gap, the faults whose runs could not be
            judged.
        roles: values to suggest for the role option, such as `test=GROUP` or `output=TOPIC`. They are set if
            the result depends on Barnabas's guess of whether a client is the test's or the service's.
        may_be_a_limit: True if the difference may be correct behaviour under the extra input that the fault
            added. For example, extra orders can sell out a shop's stock, so that later orders are declined.
        is_acceptable: False if no `accept` entry can allow this item. That is so for a gap if the exploration
            could not judge a single run.
    """

    name: Name
    text: str
    is_accepted: bool
    faults: list[Fault] = field(default_factory=list)
    roles: Sequence[str] = ()
    may_be_a_limit: bool = False
    is_acceptable: bool = True

    @property
    def is_offered(self) -> bool:
        """Whether the summary suggests an `accept` entry with which the user can allow this result.

        It suggests none for a kind of fault that never ran because the limit on the number of runs was
        reached. The remedy for that is a higher limit.
        """
        return self.is_acceptable and not self.is_accepted and self.text != OVER_BUDGET


class Gate:
    """Decides whether an exploration passes, by matching its results against the user's `accept` list.

    There are three kinds of result: bugs, differences in output, and *gaps*. A gap is something that
    exploration could not check. A run is inconclusive if it can neither show a bug nor rule one out. Gaps
    arise in three ways:

    - A kind of fault has no conclusive run for one of its targets, which is a topic, group or server. For
      example, every run that crashed the service of the group `billing` was inconclusive.
    - One fault's run was inconclusive, although other faults of the same kind and target had conclusive runs.
      This is not a gap if the fault did no harm and those other runs checked the same guarantees.
    - Something cannot be checked by any run. An example is a table whose rows differ in every run.

    Attributes:
        gaps: the things that could not be checked.
        used: the `accept` entries that allow a difference or a gap.
        covered: (entry, name) pairs that say which `accept` entry allows which difference or gap.
    """

    def __init__(self, findings: Findings, plan: Plan, accepted: Sequence[str]) -> None:
        self._findings, self._accepted = findings, accepted
        self.covered: list[tuple[str, Name]] = []
        self.differences = self._differences()
        self.gaps = self._gaps(plan) if findings.is_repeatable else []
        self.used = {text for text, _ in self.covered}

    @property
    def _has_judged_run(self) -> bool:
        """Whether at least one run with an injected fault was conclusive.

        A run is conclusive if it showed a bug, was safe, or was fully compared and had different output. A
        bug that was found without injecting a fault does not count. Nor does a fault that was skipped because
        its bug was already known.
        """
        findings = self._findings
        return any(fault.is_injected and fault not in findings.repeats for fault in findings.judged)

    def _differences(self) -> list[Item]:
        items: dict[tuple[Name, bool], Item] = {}
        for fault, difference in self._findings.differences:
            covering = [text for text in self._accepted if covers_difference(text, fault, difference)]
            name = difference_name(fault, difference)
            self.covered += ((text, name) for text in covering)
            note = ". The test may have stopped at an error" if difference.may_be_reported else ""
            new = Item(name, difference.text + note, bool(covering), roles=difference.roles)
            new.may_be_a_limit = fault in self._findings.differing and may_be_a_limit(fault, difference)
            items.setdefault((name, new.is_accepted), new).faults.append(fault)
        return list(items.values())

    def _gaps(self, plan: Plan) -> list[Item]:
        findings = self._findings
        judged: dict[tuple[str, Name], set[str]] = {}
        for fault in findings.judged:
            if fault.is_injected:
                judged.setdefault((fault.fixture, gap_name(fault)), set()).update(
                    PLACEMENTS[fault.method].tests
                )
        unjudged = findings.unjudged | findings.partial
        why = {gap_name(fault): text for fault, text in reversed(unjudged.items())}
        reasons = {
            name: why.get(name, OVER_BUDGET)
            for fault in plan.faults
            if fault.is_injected and (fault.fixture, name := gap_name(fault)) not in judged
        }
        for fault, reason in unjudged.items():
            tested = judged.get((fault.fixture, gap_name(fault)))
            is_made_up_for = fault in findings.harmless and set(PLACEMENTS[fault.method].tests) <= (
                tested or set()
            )
            if fault.is_injected and tested and not is_made_up_for:
                reasons.setdefault(run_name(fault), reason)
        reasons = {name: reason for name, reason in reasons.items() if not reason.endswith(BY_CHANCE)}
        reasons |= {Name(UNJUDGED, place): reason for place, reason in plan.gaps.items()}
        gaps = []
        for name, reason in reasons.items():
            covering = [text for text in self._accepted if covers_gap(text, name)]
            self.covered += ((text, name) for text in covering)
            faults = [fault for fault in unjudged if name in (gap_name(fault), run_name(fault))]
            is_acceptable = self._has_judged_run
            is_accepted = is_acceptable and bool(covering)
            gaps.append(Item(name, reason, is_accepted, faults, is_acceptable=is_acceptable))
        return gaps

    def why_it_fails(self, *, is_strict: bool) -> str:
        """Return why the exploration fails, or "" if it passes."""
        findings = self._findings
        differences, gaps = (
            sum(not item.is_accepted for item in items) for items in (self.differences, self.gaps)
        )
        if not findings.is_repeatable:
            return "it had to stop"
        if findings.broken:
            return f"it has {len(findings.by_cause())} finding(s)"
        if gaps and not self._has_judged_run:
            return "it judged no run"
        if is_strict and (differences or gaps):
            return f"{differences} difference(s) and {gaps} gap(s) are not accepted"
        return ""
