"""The steps to explore a test or replay one fault, shared by pytest, `barnabas run` and the test libraries.

A front end, such as pytest, has run the test once without a fault. It supplies a way to rerun the test, and
shows the result.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from functools import partial
from operator import attrgetter
from typing import TextIO

from barnabas.exploration.judging.roles import GivenRoles
from barnabas.exploration.judging.verdicts import Assessment
from barnabas.exploration.observing.history import History
from barnabas.exploration.options import Options
from barnabas.exploration.planning.fault import Fault
from barnabas.exploration.planning.plan import Plan, choose, gaps_of
from barnabas.exploration.reporting.findings import Findings, Outcome
from barnabas.exploration.reporting.progress import ProgressLine
from barnabas.exploration.reporting.summary import Summary
from barnabas.exploration.running.baselines import NoBaselineError, baselines_of
from barnabas.exploration.running.expectation import Expectation
from barnabas.exploration.running.search import IsCertain, assess_outcome, search
from barnabas.exploration.running.trial import Seen


@dataclass(frozen=True, slots=True, kw_only=True)
class PassedTest:
    """A test or command that has passed without a fault, and can now be rerun with faults.

    Attributes:
        histories: the events that each broker or cluster recorded in the passing run.
        seen: how many requests of each API each broker received in the passing run.
        rerun: runs the test again, with or without a fault. Its last argument is an optional function that
            says whether the events recorded so far already decide the result. If they do, `rerun` may stop
            the test early and report it as failed.
        show: prints a line while the runs are under way.
        terminal: the terminal for a progress line, if there is one.
        is_one_test: the brokers serve a single test. False for a command, which may run a whole test suite.
    """

    histories: Sequence[History]
    seen: Seen
    rerun: Callable[[Expectation, Fault | None, IsCertain | None], Outcome]
    show: Callable[[str], None]
    terminal: TextIO | None = None
    is_one_test: bool = True

    def without_fault(self, expectation: Expectation) -> Outcome:
        return self.rerun(expectation, None, None)


def explore(
    test: PassedTest,
    options: Options,
    replay_command: Callable[[Fault], str],
    fault_name: Callable[[Fault], str] = attrgetter("option"),
) -> Summary:
    """Plan the faults for a test, and rerun the test with each."""
    lines: list[str] = []

    def show(text: str) -> None:
        lines.append(text.partition("\n")[0])
        if options.is_verbose:
            test.show(text)
        else:
            progress.update(lines[-1])

    with closing(ProgressLine(test.show, test.terminal)) as progress:
        try:
            baselines, expectation = baselines_of(
                test.histories, test.without_fault, options.scope.roles, is_strict=options.is_strict
            )
        except NoBaselineError as error:
            plan, findings = Plan([], []), Findings(is_repeatable=False, stop_reason=str(error))
        else:
            plan = choose(test.seen, baselines, options.scope)
            findings = search(
                plan.faults,
                options.budget,
                run=lambda fault: test.rerun(expectation, fault, None),
                run_until=partial(test.rerun, expectation),
                name=fault_name,
                replay=replay_command,
                show=show,
                accepted=options.accepted,
                baselines=baselines,
                scope=options.scope,
                is_one_test=test.is_one_test,
                jobs=options.jobs,
                is_strict=options.is_strict,
            )
            plan = replace(plan, gaps=gaps_of(findings.baselines, options.scope))
    return Summary(
        findings,
        plan,
        test.seen,
        options.scope,
        *options.spelling,
        options.accepted,
        options.is_strict,
        lines,
        options.mode,
        options.file,
        options.accepted_in_file,
    )


def replay(test: PassedTest, fault: Fault, roles: GivenRoles) -> tuple[Outcome, Assessment]:
    """Run a test with one fault, and judge that run."""
    try:
        baselines, expectation = baselines_of(test.histories, test.without_fault, roles)
    except NoBaselineError as error:  # the run is then not judged, but a debugger can still follow it
        test.show(str(error))
        baselines, expectation = list(test.histories), Expectation.of(test.histories)
    test.show(f"now with {fault.option}")
    outcome = test.rerun(expectation, fault, None)
    return outcome, assess_outcome(fault, outcome, baselines, roles)
