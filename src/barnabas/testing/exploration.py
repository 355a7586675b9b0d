"""`pytest --kafka-explore`: reruns each passing test once for each fault of its `fault_plan`.

All runs of a test happen within its one pytest item, and a fault that breaks it fails its report. So exit
codes, JUnit files and xdist need nothing of their own.
"""

from __future__ import annotations

import signal
import sys
import threading
from collections.abc import Callable, Generator, Iterator
from contextlib import contextmanager
from typing import Any, Final

import pytest
from _pytest.runner import runtestprotocol

from barnabas.testing.fault_plan import Fault, plan
from barnabas.testing.faults import Rule
from barnabas.testing.processes import now_s

_FIXTURES: Final = frozenset(("kafka_broker", "kafka_cluster", "kafka_session_broker"))
_NOT_REPEATABLE: Final = (
    "it also fails when run again without a fault (a session broker needs reset_after_test)"
)


@contextmanager
def _time_limit(seconds: float) -> Iterator[None]:
    """A fault can leave a test polling forever for a record that is lost."""

    def expire(*_: object) -> None:
        pytest.fail(f"it did not finish within {seconds:.0f} s", pytrace=False)

    if threading.current_thread() is not threading.main_thread():
        yield
        return
    previous = signal.signal(signal.SIGALRM, expire)
    signal.setitimer(signal.ITIMER_REAL, seconds, seconds)  # again, in case its cleanup hangs too
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, previous)


def _failure(reports: list[pytest.TestReport]) -> str | None:
    """Return the first line of the first error."""
    for report in reports:
        if report.failed:
            crash = getattr(report.longrepr, "reprcrash", None)
            return str(crash.message if crash else report.longrepr).strip().partition("\n")[0][:300]
    return None


class Explorer:
    """A pytest plugin.

    Args:
        fixtures_of: returns the brokers and clusters that a running test uses, by fixture name.
        budget: the most faults to try on one test.
        timeout_s: how much longer than twice its first run a rerun may take.
    """

    def __init__(
        self, fixtures_of: Callable[[pytest.Item], dict[str, Any]], budget: int, timeout_s: float
    ) -> None:
        self._fixtures_of, self._budget, self._timeout_s = fixtures_of, budget, timeout_s
        self._fault: Fault | None = None
        self._rule: Rule | None = None
        self._seen: dict[tuple[str, int | None], dict[str, int]] = {}
        self._results: dict[str, dict[str, Any]] = {}

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_call(self, item: pytest.Item) -> Generator[None, Any, None]:
        """Count and inject from the test's first line on, which is where the reported line belongs."""
        fixtures = self._fixtures_of(item)
        nodes = {
            (name, number if len(kafka._nodes) > 1 else None): node
            for name, kafka in fixtures.items()
            for number, node in enumerate(kafka._nodes)
            if node.is_running
        }
        self._seen = {target: node._count_requests() for target, node in nodes.items()}
        if self._fault is not None and self._fault.fixture in fixtures:
            self._rule = self._fault.install(fixtures[self._fault.fixture])
        yield
        for node in nodes.values():
            node._sync_rules()

    def _run(self, item: pytest.Item, fault: Fault | None) -> list[pytest.TestReport]:
        self._fault, self._rule = fault, None
        try:
            # With its parent as the next item, only the test's own fixtures are torn down.
            return runtestprotocol(item, log=False, nextitem=item.parent)  # type: ignore[arg-type]
        finally:
            self._fault = None
            if (
                getattr(item, "_instance", None) is not None
            ):  # the next run gets a new instance of the test class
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
        if len(reports) == 3 and all(one.passed and not hasattr(one, "wasxfail") for one in reports):
            if hasattr(item.ihook, "pytest_timeout_cancel_timer"):  # its limit is meant for one run
                item.ihook.pytest_timeout_cancel_timer(item=item)
            result = self._explore(item, plan(self._seen), self._timeout_s + 2 * (now_s() - began_s))
            vars(reports[1])["kafka_explore"] = result
            if result["broken"]:
                heading = "These faults break the test. To replay one, make it the test's first line:"
                reports[1].outcome, reports[1].longrepr = "failed", "\n".join([heading, *result["broken"]])
        ending = pytest.CallInfo.from_call(
            lambda: item.session._setupstate.teardown_exact(nextitem), "teardown"
        )
        if ending.excinfo is not None:
            reports[-1] = pytest.TestReport.from_item_and_call(item, ending)
        for report in reports:
            item.ihook.pytest_runtest_logreport(report=report)
        item.ihook.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)
        return True

    def _explore(self, item: pytest.Item, faults: list[Fault], timeout_s: float) -> dict[str, Any]:
        def failure_with(fault: Fault | None) -> str | None:
            with _time_limit(timeout_s):
                return _failure(self._run(item, fault))

        chosen = faults[: self._budget]
        result: dict[str, Any] = {"tried": 0, "broken": [], "note": None}
        if left := len(faults) - len(chosen):
            result["note"] = f"{left} more fault(s) exceed --kafka-explore-budget"
        for number, fault in enumerate(chosen, 1):
            failure = failure_with(fault)
            is_hit = self._rule is not None and self._rule.hits > 0
            if failure is not None and (not is_hit or failure_with(None) is not None):
                result["note"] = f"not explored further: {_NOT_REPEATABLE}"
                break
            result["tried"] += is_hit
            if failure is not None:
                result["broken"].append(f"  {fault}  # {failure}")
            outcome = "BROKE IT" if failure is not None else "survived" if is_hit else "not reached"
            # xdist workers share only standard error with the terminal.
            lead = "\n" if number == 1 else ""
            sys.stderr.write(f"{lead}{item.name} [{number}/{len(chosen)}] {fault}: {outcome}\n")
            sys.stderr.flush()
        return result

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
