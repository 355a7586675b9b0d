"""`pytest --kafka-explore`: reruns each passing test once for each fault of its `fault_plan`.

All runs of a test happen within its one pytest item, and a fault that breaks it fails its report. So exit
codes, JUnit files and xdist need no special handling.
"""

from __future__ import annotations

import inspect
import math
import shlex
import sys
from collections.abc import Callable, Generator
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from typing import Any, Final

import pytest
from _pytest.runner import runtestprotocol

from barnabas.testing.fault_plan import Fault, plan
from barnabas.testing.fault_search import Findings, Outcome, Seen, Trial, excerpt, search
from barnabas.testing.processes import now_s
from barnabas.testing.time_limit import time_limit

_FIXTURES: Final = frozenset(("kafka_broker", "kafka_cluster", "kafka_session_broker"))
_NOT_REPEATABLE: Final = (
    "it also fails when run again without a fault (a session broker needs reset_after_test)"
)


def _outcome(reports: list[pytest.TestReport], *, is_hit: bool) -> Outcome:
    for report in reports:
        if report.failed:
            crash = getattr(report.longrepr, "reprcrash", None)
            headline = str(crash.message if crash else report.longrepr).strip().partition("\n")[0][:300]
            return Outcome(is_hit, headline, report.longreprtext)
    return Outcome(is_hit)


def _command(item: pytest.Item, fault: Fault) -> str:
    """Return the pytest command that replays a fault, relative to pytest's working directory."""
    test = item.config.cwd_relative_nodeid(item.nodeid)
    if getattr(item.config.option, "loadgroup", False) and item.get_closest_marker("xdist_group"):
        test = test.rpartition("@")[0]
    return shlex.join(["pytest", test, "--kafka-fault", fault.option])


def _notes(findings: Findings) -> list[str]:
    notes = [f"failed once by chance, with {fault}" for fault in findings.unconfirmed]
    if not findings.is_repeatable:
        notes.append(f"not explored further: {_NOT_REPEATABLE}")
    elif findings.left:
        notes.append(f"{findings.left} more fault(s) exceed --kafka-explore-budget")
    return notes


class Injector:
    """The pytest plugin of `--kafka-fault`: injects one fault into each test.

    Args:
        fixtures_of: returns the brokers and clusters that a running test uses, by fixture name.
    """

    def __init__(self, fixtures_of: Callable[[pytest.Item], dict[str, Any]], fault: Fault | None) -> None:
        self._fixtures_of, self.fault = fixtures_of, fault
        self.seen: Seen = {}
        self.is_hit = False
        self.arguments: set[str] = set()
        """The broker fixtures that were arguments of the last test."""

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_call(self, item: pytest.Item) -> Generator[None, Any, None]:
        """Count requests and inject the fault during the test body, but not in its fixtures."""
        fixtures, function = self._fixtures_of(item), getattr(item, "function", None)
        names = inspect.signature(function).parameters if function else ()
        given = getattr(item, "funcargs", {})
        self.arguments = {name for name in fixtures if name in names and given.get(name) is fixtures[name]}
        trials = [Trial(name, kafka, self.fault) for name, kafka in fixtures.items()]
        self.seen = {target: counts for trial in trials for target, counts in trial.seen.items()}
        yield
        self.is_hit = sum(trial.finish() for trial in trials) > 0


class Explorer(Injector):
    """The pytest plugin of `--kafka-explore`.

    Args:
        budget: the most faults to try on one test.
        timeout_s: a rerun may take this long plus twice the time of the first run.
    """

    def __init__(
        self, fixtures_of: Callable[[pytest.Item], dict[str, Any]], budget: int, timeout_s: float
    ) -> None:
        super().__init__(fixtures_of, None)
        self._budget, self._timeout_s = budget, timeout_s
        self._plugin_timeouts_s: dict[pytest.Item, float] = {}
        self._is_rerunning = False
        self._results: dict[str, dict[str, Any]] = {}

    @pytest.hookimpl(optionalhook=True, tryfirst=True)
    def pytest_timeout_set_timer(self, item: pytest.Item, settings: Any) -> bool | None:
        """Record pytest-timeout's limit, and suppress its timer in reruns, where `_limit` applies it."""
        self._plugin_timeouts_s = {item: settings.timeout}
        return self._is_rerunning or None

    @pytest.hookimpl(optionalhook=True, tryfirst=True)
    def pytest_timeout_cancel_timer(self) -> bool | None:
        return self._is_rerunning or None

    def _limit(self, item: pytest.Item, seconds: float, fault: Fault | None) -> AbstractContextManager[None]:
        seconds = min(seconds, self._plugin_timeouts_s.get(item) or math.inf)
        late = f"did not finish within {seconds:.0f} s"
        last_words = (
            f"kafka-explore: {item.nodeid} {late} and cannot be interrupted, so this process ends. "
            "To go on, mark it no_kafka_explore, or use xdist, which replaces the process."
        )
        last_words += f"\n  Replay: {_command(item, fault)}" if fault else ""
        return time_limit(seconds, partial(pytest.fail, f"it {late}"), last_words)

    def _run(self, item: pytest.Item, fault: Fault | None) -> list[pytest.TestReport]:
        self.fault, self.is_hit = fault, False
        try:
            # With its parent as the next item, only the test's own fixtures are torn down.
            return runtestprotocol(item, log=False, nextitem=item.parent)  # type: ignore[arg-type]
        finally:
            self.fault = None
            if getattr(item, "_instance", None) is not None:  # each run gets a new instance of its class
                delattr(item, "_instance")
                item._obj = None  # type: ignore[attr-defined]

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_protocol(self, item: pytest.Item, nextitem: pytest.Item | None) -> bool | None:
        if item.get_closest_marker("no_kafka_explore") or _FIXTURES.isdisjoint(
            getattr(item, "fixturenames", ())
        ):
            return None
        item.ihook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
        began_s = now_s()
        reports = self._run(item, None)
        teardown_limit: AbstractContextManager[None] = nullcontext()
        if len(reports) == 3 and all(one.passed and not hasattr(one, "wasxfail") for one in reports):
            timeout_s = self._timeout_s + 2 * (now_s() - began_s)
            self._explore(item, reports[1], timeout_s)
            if item in self._plugin_timeouts_s:
                teardown_limit = self._limit(item, math.inf, None)
        with teardown_limit:
            ending = pytest.CallInfo.from_call(
                lambda: item.session._setupstate.teardown_exact(nextitem), "teardown"
            )
        if ending.excinfo is not None:
            reports[-1] = pytest.TestReport.from_item_and_call(item, ending)
        for report in reports:
            item.ihook.pytest_runtest_logreport(report=report)
        item.ihook.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)
        return True

    def _explore(self, item: pytest.Item, report: pytest.TestReport, timeout_s: float) -> None:
        """Rerun a test with one fault at a time, within the budget.

        Mark `report` as failed if the test fails twice with a fault and then passes without it.
        """
        arguments, lead = self.arguments, ["\n"]

        def run(fault: Fault | None) -> Outcome:
            try:
                with self._limit(item, timeout_s, fault):
                    reports = self._run(item, fault)
            except pytest.fail.Exception as late:  # between the test's phases
                item.session._setupstate.teardown_exact(item.parent)  # type: ignore[arg-type]
                return Outcome(self.is_hit, str(late), str(late))
            return _outcome(reports, is_hit=self.is_hit)

        def name(fault: Fault) -> str:
            return str(fault) if fault.fixture in arguments else fault.option

        def show(text: str) -> None:
            # xdist workers share only standard error with the terminal.
            sys.stderr.write(f"{lead.pop() if lead else ''}{item.name} {text}\n")
            sys.stderr.flush()

        if hasattr(item.ihook, "pytest_timeout_cancel_timer"):
            item.ihook.pytest_timeout_cancel_timer(item=item)
        self._is_rerunning = True
        try:
            findings = search(
                plan(self.seen), self._budget, run=run, name=name, replay=partial(_command, item), show=show
            )
        finally:
            self._is_rerunning = False
        broken, text = [], ["These faults break the test:"]
        for fault, outcome in findings.broken.items():
            line = str(fault) if fault.fixture in arguments else _command(item, fault)
            broken.append(f"  {line}  # {outcome.failure}")
            text += ["", f"  {_command(item, fault)}"]
            text += [f"  or, as the test's first line: {fault}"] if fault.fixture in arguments else []
            text.append(excerpt(outcome.details))
        vars(report)["kafka_explore"] = {
            "tried": findings.tried,
            "broken": broken,
            "note": "\n  ".join(_notes(findings)) or None,
        }
        if broken:
            report.outcome, report.longrepr = "failed", "\n".join(text)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if result := getattr(report, "kafka_explore", None):
            self._results[report.nodeid] = result

    def pytest_terminal_summary(self, terminalreporter: Any) -> None:
        terminalreporter.section("kafka-explore")
        for name, result in sorted(self._results.items()):
            if lines := result["broken"] + ([f"  {result['note']}"] if result["note"] else []):
                terminalreporter.line("\n".join([name, *lines]))
        tried = sum(result["tried"] for result in self._results.values())
        broken = sum(len(result["broken"]) for result in self._results.values())
        terminalreporter.line(
            f"{tried} fault(s) injected into {len(self._results)} test(s); {broken} broke one"
        )
