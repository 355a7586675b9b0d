"""Runs a test with one fault at a time, and confirms each finding before it reports it."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from barnabas.testing.exploration.fault import Fault
from barnabas.testing.exploration.findings import CAUSES, Findings, Outcome, excerpt, explain, headline
from barnabas.testing.exploration.history import History
from barnabas.testing.exploration.planning import Scope
from barnabas.testing.exploration.verdicts import Verdict, judge


class _NotRepeatableError(Exception):
    """The test fails without a fault. The argument is its output."""


def verdicts_of(fault: Fault, outcome: Outcome, baselines: Sequence[History]) -> list[Verdict]:
    return judge(fault, outcome.histories, baselines, has_failed=outcome.failure is not None)


def _count(histories: Sequence[History], topic: str) -> int:
    return sum(one.end.visible[topic] for one in histories)


@dataclass(slots=True, kw_only=True)
class _Search:
    run_test: Callable[[Fault | None], Outcome]
    replay: Callable[[Fault], str]
    accepted: Sequence[str]
    baselines: Sequence[History]
    scope: Scope
    is_one_test: bool
    findings: Findings
    links: dict[tuple[str, str], bool] = field(default_factory=dict)

    def run(self, fault: Fault | None) -> Outcome:
        self.findings.runs += 1
        return self.run_test(fault)

    def attempt(self, fault: Fault) -> str:
        """Try a fault, add it to the findings, and describe the result."""
        findings, first = self.findings, self.run(fault)
        verdicts = verdicts_of(fault, first, self.baselines)
        if self._hit_seeding(fault, first):
            return "hit the test's own seeding, which is spared"
        last, confirmed = self._confirm(fault, first, verdicts) if verdicts else (first, [])
        findings.tried += first.is_hit
        if not verdicts:
            if not first.is_hit:
                findings.unreached.append(fault)
                return "not reached"
            if first.failure is None:
                return "survived"
            findings.safe.append(fault)
            return f"safe: the test failed, but the history shows no loss ({first.failure})"
        if not confirmed:
            findings.unconfirmed.append(fault)
            return f"failed, but not repeatably because of the fault: {headline(verdicts[0], first)}"
        if not (caused := [one for one in confirmed if not one.link or self._is_caused(fault, *one.link)]):
            return "no finding: that topic is written without the input too"
        return self._report(fault, last, caused)

    def _hit_seeding(self, fault: Fault, outcome: Outcome) -> bool:
        """Requests do not arrive in the same order in every run, so a fault can hit what the plan spared."""
        hits = [hit for history in outcome.histories for hit in history.of("fault")]
        return (
            fault.kind == "requests"
            and bool(hits)
            and all(any(self.scope.spares(hit, base) for base in self.baselines) for hit in hits)
        )

    def _confirm(
        self, fault: Fault, first: Outcome, verdicts: list[Verdict]
    ) -> tuple[Outcome, list[Verdict]]:
        """Return the verdicts that a second run repeats, also when compared with a new run without faults."""
        last = self.run(fault) if first.is_hit else first
        causes = {one.is_from_test or one.cause for one in verdicts}
        again = verdicts_of(fault, last, self.baselines)
        if not (again := [one for one in again if (one.is_from_test or one.cause) in causes]):
            return last, []
        if (control := self.run(None)).failure is not None:
            raise _NotRepeatableError(control.details)
        causes = {one.is_from_test or one.cause for one in verdicts_of(fault, last, control.histories)}
        return last, [one for one in again if last.is_hit and (one.is_from_test or one.cause) in causes]

    def _is_caused(self, fault: Fault, source: str, output: str) -> bool:
        """Whether a topic gets fewer records if no consumer can read `source`. Another test may write it."""
        expected = _count(self.baselines, output)
        if self.is_one_test and expected == sum(one.end.received[source] for one in self.baselines):
            return True
        if (source, output) not in self.links:
            error = ("Fetch", "NOT_LEADER_OR_FOLLOWER")
            starved = self.run(Fault(fault.fixture, None, "error", error, 0, source, is_lasting=True))
            self.links[source, output] = _count(starved.histories, output) < expected
        return self.links[source, output]

    def _report(self, fault: Fault, outcome: Outcome, verdicts: list[Verdict]) -> str:
        findings, new = self.findings, []
        for verdict in verdicts:
            covering = {
                text
                for text in self.accepted
                if (text == verdict.cause if text in CAUSES else fault.is_covered_by(text))
            }
            findings.used |= covering
            new += [] if covering else [verdict]
        if not new:
            findings.known.append(fault)
            return f"broke it, which is accepted: {headline(verdicts[0], outcome)}"
        reported = {(one.cause, one.subject) for one in findings.verdicts.values()}
        unreported = [one for one in new if (one.cause, one.subject) not in reported]
        findings.broken[fault], findings.verdicts[fault] = outcome, (unreported or new)[0]
        if not unreported:
            return f"BROKE IT for the same cause: {findings.headline(fault)}"
        return f"BROKE IT\n{explain(unreported[0], outcome)}\n  Replay: {self.replay(fault)}"


def search(
    faults: Sequence[Fault],
    budget: int,
    *,
    run: Callable[[Fault | None], Outcome],
    name: Callable[[Fault], str],
    replay: Callable[[Fault], str],
    show: Callable[[str], None],
    accepted: Sequence[str] = (),
    baselines: Sequence[History] = (),
    scope: Scope | None = None,
    is_one_test: bool = False,
) -> Findings:
    """Run a test with each of the first `budget` faults, and return which of them break it.

    A fault breaks the test if it gives the same verdict twice, and the test then passes without it.

    Args:
        name, replay: return a fault's display name, and the command that replays it.
        show: prints each result.
        accepted: known findings, as `check_acceptance` returns them.
        baselines: the histories of the first run.
        is_one_test: no other test writes to the brokers.
    """
    chosen = faults[:budget]
    state = _Search(
        run_test=run,
        replay=replay,
        accepted=accepted,
        baselines=baselines,
        scope=scope or Scope(),
        is_one_test=is_one_test,
        findings=Findings(left=len(faults) - len(chosen)),
    )
    try:
        for number, fault in enumerate(chosen, 1):
            show(f"[{number}/{len(chosen)}] {name(fault)}: {state.attempt(fault)}")
    except _NotRepeatableError as error:
        show(f"fails without a fault too, so the exploration stops\n{excerpt(str(error))}")
        state.findings.is_repeatable = False
    return state.findings
