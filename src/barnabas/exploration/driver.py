"""The steps of an exploration and of a replay, which all front ends share.

A front end has run the test once without a fault. It says how to run it again, and shows the result.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from operator import attrgetter

from barnabas.exploration.judging.roles import GivenRoles
from barnabas.exploration.judging.verdicts import Assessment
from barnabas.exploration.observing.history import History
from barnabas.exploration.options import Options
from barnabas.exploration.planning.fault import Fault
from barnabas.exploration.planning.plan import choose
from barnabas.exploration.reporting.findings import Outcome
from barnabas.exploration.reporting.summary import Summary
from barnabas.exploration.running.expectation import Expectation, repeated
from barnabas.exploration.running.search import IsCertain, assess_outcome, search
from barnabas.exploration.running.trial import Seen


@dataclass(frozen=True, slots=True, kw_only=True)
class PassedTest:
    """A test or command that has passed without a fault.

    Attributes:
        histories, seen: of that run.
        rerun: runs it again. It may end the run as a failure once its last argument returns True.
        show: prints a line while the runs are under way.
        is_one_test: no other test writes to its brokers.
    """

    histories: Sequence[History]
    seen: Seen
    rerun: Callable[[Expectation, Fault | None, IsCertain | None], Outcome]
    show: Callable[[str], None]
    is_one_test: bool = True


def _baselines(test: PassedTest) -> list[History]:
    return repeated(test.histories, partial(test.rerun, Expectation.of(test.histories), None, None))


def explore(
    test: PassedTest,
    options: Options,
    replay_command: Callable[[Fault], str],
    fault_name: Callable[[Fault], str] = attrgetter("option"),
) -> Summary:
    """Plan the faults of a test, and run it with each."""
    baselines = _baselines(test)
    rerun = partial(test.rerun, Expectation.of(baselines))
    plan = choose(test.seen, baselines, options.scope)
    findings = search(
        plan.faults,
        options.budget,
        run=lambda fault: rerun(fault, None),
        run_until=rerun,
        name=fault_name,
        replay=replay_command,
        show=test.show,
        accepted=options.accepted,
        baselines=baselines,
        scope=options.scope,
        is_one_test=test.is_one_test,
        jobs=options.jobs,
    )
    return Summary(findings, plan, test.seen, options.scope, *options.spelling)


def replay(test: PassedTest, fault: Fault, roles: GivenRoles) -> tuple[Outcome, Assessment]:
    """Run a test with one fault, and judge that run."""
    baselines = _baselines(test)
    test.show(f"now with {fault.option}")
    outcome = test.rerun(Expectation.of(baselines), fault, None)
    return outcome, assess_outcome(fault, outcome, baselines, roles)
