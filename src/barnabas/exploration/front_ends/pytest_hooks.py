"""`pytest --kafka-explore`: reruns each passing test once for each fault that is planned for it.

All runs of a test happen within its one pytest item, which is reported as failed if a fault exposes a bug. So
exit codes, JUnit files and xdist need no special handling.
"""

from __future__ import annotations

import inspect
import math
import shlex
import sys
import tempfile
import textwrap
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from dataclasses import replace
from functools import cache, partial
from pathlib import Path
from typing import Any, Final

import pytest
from _pytest.runner import runtestprotocol

from barnabas.exploration import driver
from barnabas.exploration.judging.roles import GivenRoles
from barnabas.exploration.observing.history import History
from barnabas.exploration.options import PYTEST, Options, parse_options
from barnabas.exploration.planning.fault import Fault
from barnabas.exploration.planning.plan import Scope
from barnabas.exploration.reporting import page
from barnabas.exploration.reporting.findings import (
    ENDED_EARLY,
    Outcome,
    check_acceptance,
    explain,
    uncompared,
)
from barnabas.exploration.reporting.offers import block
from barnabas.exploration.reporting.summary import gaps
from barnabas.exploration.reporting.tally import table_lines
from barnabas.exploration.running.expectation import Expectation
from barnabas.exploration.running.search import IsCertain
from barnabas.exploration.running.time_limit import time_limit
from barnabas.exploration.running.trial import Seen, Trial
from barnabas.exploration.running.watching import watcher
from barnabas.system.interruption import interrupted_when
from barnabas.testing.processes import now_s

_FIXTURES: Final = frozenset(("kafka_broker", "kafka_cluster", "kafka_session_broker"))
_NOT_REPEATABLE: Final = "the test must pass each time that it runs (a session broker needs reset_after_test)"


def _outcome(reports: list[pytest.TestReport], histories: Sequence[History], *, is_hit: bool) -> Outcome:
    for report in reports:
        if report.failed:
            crash = getattr(report.longrepr, "reprcrash", None)
            headline = str(crash.message if crash else report.longrepr).strip().partition("\n")[0][:300]
            return Outcome(is_hit, headline, report.longreprtext, histories)
    return Outcome(is_hit, histories=histories)


def _command(item: pytest.Item, fault: Fault) -> str:
    """Return the pytest command that replays a fault, relative to pytest's working directory."""
    # Not `item.nodeid`: with --dist loadgroup, some versions of xdist append "@" and the group to it.
    classes = item.listchain()[-2].nodeid.split("::")[1:]
    here = item.config.invocation_params.dir
    file = item.path.relative_to(here, walk_up=True) if item.path.anchor == here.anchor else item.path
    test = "::".join([file.as_posix(), *classes, item.name])
    roles = [f"--kafka-explore-role={text}" for text in item.config.getoption("kafka_explore_role", ())]
    return shlex.join(["pytest", test, *roles, "--kafka-fault", fault.option])


def _accepted_by_markers(item: pytest.Item) -> list[str]:
    texts = [text for marker in item.iter_markers("kafka_explore_accept") for text in marker.args]
    try:
        return [check_acceptance(str(text)) for text in texts]
    except ValueError as error:
        raise pytest.UsageError(f"{item.nodeid}: kafka_explore_accept: {error}") from None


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
        """The broker fixtures that the most recent test took as arguments."""
        self.left_out: list[int] = []
        self._was_ever_hit = False
        self._verdicts: dict[str, str] = {}

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_call(self, item: pytest.Item) -> Generator[None, Any]:
        """Count requests and inject the fault during the test body, but not in its fixtures."""
        fixtures, function = self._fixtures_of(item), getattr(item, "function", None)
        names = inspect.signature(function).parameters if function else ()
        given = getattr(item, "funcargs", {})
        self.arguments = {name for name in fixtures if name in names and given.get(name) is fixtures[name]}
        fault = None if self._is_from_startup else self.fault
        trials = [Trial(name, kafka, fault) for name, kafka in fixtures.items()]
        self.seen = {target: counts for trial in trials for target, counts in trial.seen.items()}
        self.left_out = [node_id for trial in trials for node_id in trial.left_out]
        yield
        try:
            for kafka in fixtures.values():
                kafka.settle()
        finally:
            hits = sum(trial.finish() for trial in trials)
            self.is_hit = hits > 0 or (self._is_from_startup and self.is_hit)

    @property
    def _is_from_startup(self) -> bool:
        return False

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_makereport(self) -> Generator[None, Any]:
        vars((yield).get_result())["kafka_fault_hit"] = self.is_hit  # for the controller of xdist

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._was_ever_hit |= getattr(report, "kafka_fault_hit", False)
        if verdict := getattr(report, "kafka_fault_verdict", None):
            self._verdicts[report.nodeid] = verdict
        elif report.when == "call" and getattr(report, "kafka_fault_hit", False):
            self._verdicts[report.nodeid] = uncompared(has_failed=report.failed)

    def pytest_terminal_summary(self, terminalreporter: Any) -> None:
        for name, verdict in self._verdicts.items():
            terminalreporter.line(f"kafka-fault: {name}: {verdict}")
        if self.fault and not self._was_ever_hit:
            terminalreporter.line(f"warning: no request met the fault {self.fault.option}", yellow=True)


class Rerunner(Injector):
    """The base of the pytest plugins that rerun tests with faults.

    It runs each test once without a fault, and records that run's history. A subclass then reruns the tests
    that passed.

    Args:
        timeout_s: a rerun may take this long plus twice the time of the first run.
    """

    def __init__(self, fixtures_of: Callable[[pytest.Item], dict[str, Any]], timeout_s: float) -> None:
        super().__init__(fixtures_of, None)
        self._options = Options(spelling=PYTEST, timeout_s=timeout_s)
        self.options_in: Callable[[Path], Options] = lambda _: self._options
        """Returns the exploration options for the tests in a folder."""
        self._plugin_timeouts_s: dict[pytest.Item, float] = {}
        self._is_rerunning = False
        self._expectation = Expectation()
        self._directory: Path | None = None
        self._whole_trials: dict[str, Trial] = {}
        self._histories: list[History] = []
        self._is_certain: IsCertain | None = None

    def _options_of(self, item: pytest.Item) -> Options:
        try:
            return self.options_in(Path(getattr(item, "path", None) or item.fspath).parent)
        except ValueError as error:
            raise pytest.UsageError(str(error)) from None

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        """Raise a usage error before any test runs if a configuration file is invalid."""
        for item in session.items:
            self._options_of(item)

    @pytest.hookimpl(hookwrapper=True, trylast=True)
    def pytest_pyfunc_call(self, pyfuncitem: pytest.Item) -> Generator[None, Any]:
        """During a rerun, fail the test as soon as the recorded events make the run's result certain.

        This saves waiting for the test's own timeout. Helpers such as `wait_for_records` stop waiting, and
        the test function is interrupted. A test that uses the session broker is not interrupted, because that
        could leave its clients running against the broker that later tests share.
        """
        directory, fixtures = self._directory, self._fixtures_of(pyfuncitem)
        with ExitStack() as stack:
            if directory and self._is_certain:
                is_over = watcher(lambda: [(one, one.name) for one in directory.iterdir()], self._is_certain)
                for kafka in fixtures.values():
                    kafka.hooks.why_give_up = lambda: is_over() and ENDED_EARLY
                    stack.callback(setattr, kafka.hooks, "why_give_up", None)
                if "kafka_session_broker" not in fixtures:
                    stack.enter_context(interrupted_when(is_over, partial(pytest.fail, ENDED_EARLY, False)))
            yield

    @property
    def _is_from_startup(self) -> bool:
        """Whether to install the fault when the broker starts, and not just for the test function.

        Most faults must be active during setup, because fixtures may already run the service and write its
        input. The result is False for a fault that meets all of these conditions:

        - Clients retry after it, as they do after a dropped response.
        - It hits a single request.
        - It has no topic or group filter.
        """
        return self.fault is not None and not self.fault.counts_all_requests

    def _begin(self, name: str, kafka: Any) -> None:
        if self._directory:
            fault = self.fault if self._is_from_startup else None
            self._whole_trials[name] = Trial(
                name, kafka, fault, self._directory / name, expectation=self._expectation
            )

    def _end(self, *names: str) -> None:
        for name in names:
            if trial := self._whole_trials.pop(name, None):
                self.is_hit |= trial.finish()

    @contextmanager
    def including(self, name: str, kafka: Any) -> Iterator[None]:
        """Record the events of the broker fixture `name` during the `with` block, as part of the current run.

        Enter the block before the broker is seeded with its initial records, so that those are recorded too.
        """
        self._begin(name, kafka)
        try:
            yield
        finally:
            self._end(name)

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self, item: pytest.Item) -> None:
        for name, kafka in self._fixtures_of(item).items():  # the session broker, once it runs
            self._begin(name, kafka)

    @pytest.hookimpl(hookwrapper=True, trylast=True)
    def pytest_runtest_teardown(self) -> Generator[None, Any]:
        """Remove the fault from the session broker before that broker is reseeded for the next test."""
        yield
        self._end(*self._whole_trials)

    @pytest.hookimpl(optionalhook=True, tryfirst=True)
    def pytest_timeout_set_timer(self, item: pytest.Item, settings: Any) -> bool | None:
        """Remember the test's pytest-timeout limit, and stop that plugin from starting its timer in a rerun.

        The `_limit` method enforces the limit on each rerun instead.
        """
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
        with tempfile.TemporaryDirectory(prefix="barnabas-history-", ignore_cleanup_errors=True) as directory:
            self.fault, self.is_hit, self._directory = fault, False, Path(directory)
            try:
                # With its parent as the next item, only the test's own fixtures are torn down.
                return runtestprotocol(item, log=False, nextitem=item.parent)  # type: ignore[arg-type]
            finally:
                self._end(*self._whole_trials)
                self._histories = [
                    History.parse(one.read_text(), one.name) for one in Path(directory).iterdir()
                ]
                self.fault = self._directory = None
                if getattr(item, "_instance", None) is not None:  # each run gets a new instance of its class
                    delattr(item, "_instance")
                    item._obj = None  # type: ignore[attr-defined]

    def _rerun(
        self,
        item: pytest.Item,
        timeout_s: float,
        expectation: Expectation,
        fault: Fault | None,
        is_certain: IsCertain | None,
    ) -> Outcome:
        self._expectation, self._is_certain = expectation, is_certain
        try:
            with self._limit(item, timeout_s, fault):
                reports = self._run(item, fault)
        except pytest.fail.Exception as late:  # between the test's phases
            item.session._setupstate.teardown_exact(item.parent)  # type: ignore[arg-type]
            return Outcome(self.is_hit, str(late), str(late), self._histories)
        finally:
            self._is_certain = None
        return _outcome(reports, self._histories, is_hit=self.is_hit)

    def _passed(self, item: pytest.Item, timeout_s: float, show: Callable[[str], None]) -> driver.PassedTest:
        rerun = partial(self._rerun, item, timeout_s)
        has_terminal = sys.stderr.isatty() and not hasattr(item.config, "workerinput")
        terminal = sys.stderr if has_terminal else None
        return driver.PassedTest(
            histories=self._histories, seen=self.seen, rerun=rerun, show=show, terminal=terminal
        )

    def _is_exempt(self, item: pytest.Item) -> bool:
        return _FIXTURES.isdisjoint(getattr(item, "fixturenames", ()))

    def _after_pass(self, item: pytest.Item, reports: list[pytest.TestReport], timeout_s: float) -> None:
        """Rerun a test that has passed.

        `reports` are pytest's reports for the test's setup, call and teardown. Update them to show the result
        of the reruns.
        """
        raise NotImplementedError

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_protocol(self, item: pytest.Item, nextitem: pytest.Item | None) -> bool | None:
        if self._is_exempt(item):
            return None
        item.ihook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
        began_s, self._expectation = now_s(), Expectation()
        reports = self._run(item, None)
        teardown_limit: AbstractContextManager[None] = nullcontext()
        if len(reports) == 3 and all(one.passed and not hasattr(one, "wasxfail") for one in reports):
            timeout_s = self._options_of(item).timeout_s + 2 * (now_s() - began_s)
            if hasattr(item.ihook, "pytest_timeout_cancel_timer"):
                item.ihook.pytest_timeout_cancel_timer(item=item)
            self._is_rerunning = True
            try:
                self._after_pass(item, reports, timeout_s)
            finally:
                self._is_rerunning = False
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


class Replayer(Rerunner):
    """The pytest plugin of `--kafka-fault`, for a fault whose effect must be compared with a normal run.

    It runs each test without the fault, reruns it with the fault, and compares the two runs.
    """

    def __init__(
        self,
        fixtures_of: Callable[[pytest.Item], dict[str, Any]],
        fault: Fault,
        timeout_s: float,
        roles: GivenRoles = (),
    ) -> None:
        super().__init__(fixtures_of, timeout_s)
        self._replayed, self._options = fault, replace(self._options, scope=Scope(roles=roles))

    def _after_pass(self, item: pytest.Item, reports: list[pytest.TestReport], timeout_s: float) -> None:
        test = self._passed(item, timeout_s, lambda _: None)
        outcome, found = driver.replay(test, self._replayed, self._options_of(item).scope.roles)
        vars(reports[1])["kafka_fault_hit"] = outcome.is_hit or not self._replayed.is_injected
        causes = ", ".join(verdict.cause for verdict in found.verdicts)
        vars(reports[1])["kafka_fault_verdict"] = f"a finding: {causes}" if causes else str(found.clearance)
        if texts := [explain(verdict, outcome) for verdict in found.verdicts]:
            reports[1].outcome, reports[1].longrepr = "failed", "\n\n".join(texts)
        elif outcome.failure is not None:
            note = f"Exploration does not report this failure. It is {found.clearance}."
            reports[1].outcome, reports[1].longrepr = "failed", f"{outcome.details}\n\n{note}"

    def pytest_terminal_summary(self, terminalreporter: Any) -> None:
        self.fault = self._replayed
        super().pytest_terminal_summary(terminalreporter)


class Explorer(Rerunner):
    """The pytest plugin of `--kafka-explore`."""

    def __init__(self, fixtures_of: Callable[[pytest.Item], dict[str, Any]], options: Options) -> None:
        super().__init__(fixtures_of, options.timeout_s)
        self._options = options
        self._tests: set[str] = set()
        self._results: dict[str, dict[str, Any]] = {}

    def _is_exempt(self, item: pytest.Item) -> bool:
        return bool(item.get_closest_marker("no_kafka_explore")) or super()._is_exempt(item)

    def _after_pass(self, item: pytest.Item, reports: list[pytest.TestReport], timeout_s: float) -> None:
        """Rerun a passed test with each planned fault, up to the budget of runs.

        Mark the test as failed if the exploration fails, for example because a fault exposed a bug.
        """
        arguments, left_out, lead = self.arguments, self.left_out, ["\n"]
        marked, options = _accepted_by_markers(item), self._options_of(item)

        def is_first_line(fault: Fault) -> bool:
            """Whether a fault can also be reproduced by pasting one line of Python at the top of the test."""
            return fault.fixture in arguments and not (fault.needs_comparison or fault.only)

        def show(text: str) -> None:
            # xdist workers share only standard error with the terminal.
            sys.stderr.write(f"{lead.pop() if lead else ''}{item.name} {text}\n")
            sys.stderr.flush()

        summary = driver.explore(
            self._passed(item, timeout_s, show),
            replace(options, accepted=[*options.accepted, *marked]),
            partial(_command, item),
            lambda fault: str(fault) if is_first_line(fault) else fault.option,
        )
        findings = summary.findings

        def replay(fault: Fault) -> str:
            alternative = f"\n  or, as the test's first line: {fault}" if is_first_line(fault) else ""
            return _command(item, fault) + alternative

        notes = summary.notes(marked)
        if not findings.is_repeatable:
            notes.append(f"not explored further: {_NOT_REPEATABLE}")
        notes += (
            f"not explored: broker {one}, which was not running when the test began" for one in left_out
        )
        section = (
            page.section_of(item.nodeid, summary, partial(_command, item)) if options.report_path else None
        )
        vars(reports[1])["kafka_explore"] = {
            "html": section.html() if section else "",
            "tried": findings.tried,
            "runs": findings.runs,
            "tally": summary.tally,
            "lines": [*notes, *summary.results(replay)],
            "why_it_fails": summary.why_it_fails,
            "unplanned": summary.unplanned,
            "accepted": list(options.accepted),
            "unneeded": summary.unneeded(options.accepted),
            "offered": summary.offered,
            "mode": options.mode,
            "kinds": list(options.scope.kinds),
            "file": str(options.file or ""),
            "accepted_in_file": list(options.accepted_in_file),
            "report": str(options.report_path or ""),
        }
        if failure := summary.failure(replay):
            reports[1].outcome, reports[1].longrepr = "failed", failure

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._tests.add(report.nodeid)
        if result := getattr(report, "kafka_explore", None):
            self._results[report.nodeid] = result

    def _results_by(self, field: str) -> dict[str, list[dict[str, Any]]]:
        found: dict[str, list[dict[str, Any]]] = {}
        for _, result in sorted(self._results.items()):
            found.setdefault(result[field], []).append(result)
        return found

    def _unneeded(self) -> list[str]:
        given, needed = list(self._options.accepted if not self._results else ()), set[str]()
        for result in self._results.values():
            given += result["accepted"]
            needed |= set(result["accepted"]) - set(result["unneeded"])
        return [text for text in dict.fromkeys(given) if text not in needed]

    def _blocks(self) -> Iterator[str]:
        for file, results in self._results_by("file").items():
            if offered := [text for result in results for text in result["offered"]]:
                yield block(offered, Path(file) if file else None, results[0]["accepted_in_file"])

    def _is_empty(self) -> bool:
        return bool(self._tests) and not any(
            result["tried"] or result["why_it_fails"] for result in self._results.values()
        )

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        is_xdist_worker = hasattr(session.config, "workerinput")
        for path, results in self._results_by("report").items():
            if path and not is_xdist_worker:
                page.write(Path(path), [result["html"] for result in results])
        if not (session.exitstatus or is_xdist_worker) and self._is_empty():
            session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter: Any) -> None:
        terminalreporter.section("kafka-explore")
        terminalreporter.line("\n".join(self._results_by("mode")) or self._options.mode)
        results = self._results.values()
        for name, result in sorted(self._results.items()):
            if result["lines"]:
                terminalreporter.line("\n".join([name, textwrap.indent("\n".join(result["lines"]), "  ")]))
        for text in self._unneeded():
            terminalreporter.line(f"--kafka-explore-accept {text} matched no finding")
        if others := len(self._tests - self._results.keys()):
            terminalreporter.line(
                f"not explored: {others} test(s) that did not pass, are exempt, or name no broker fixture"
            )
        apis = sorted({api for result in self._results.values() for api in result["unplanned"]})
        kinds = [kind for result in results for kind in result["kinds"]] or self._options.scope.kinds
        for line in gaps(Scope(kinds=kinds), apis, PYTEST.option):
            terminalreporter.line(line)
        for line in table_lines(result["tally"] for result in results):
            terminalreporter.line(line)
        tried = sum(sum(counts[:-1]) for result in results for counts in result["tally"].values())
        runs = sum(result["runs"] for result in results)
        terminalreporter.line(f"{tried} fault(s) tried in {runs} rerun(s) of {len(results)} test(s)")
        for name, result in sorted(self._results.items()):
            if result["why_it_fails"]:
                terminalreporter.line(f"{name} fails because {result['why_it_fails']}", red=True)
        if self._is_empty():
            terminalreporter.line("the run fails because no fault hit a request", red=True)
        for text in self._blocks():
            terminalreporter.line(text)


def _given_options(given: Any, folder: Path | None) -> Options:
    options = parse_options(
        PYTEST,
        folder,
        kinds=given.kafka_explore_kinds,
        topics=given.kafka_explore_topic,
        clients=given.kafka_explore_client,
        roles=given.kafka_explore_role,
        accept=given.kafka_explore_accept,
        budget=given.kafka_explore_budget,
        timeout=given.kafka_explore_timeout,
        report=given.kafka_explore_report or None,
        strict=given.kafka_explore_strict or None,
        verbose=given.verbose > 0 or None,
    )
    if options.report_path and not given.kafka_fault:
        page.prepare(str(options.report_path))
    return options


def plugin_for(fixtures_of: Callable[[pytest.Item], dict[str, Any]], given: Any) -> Injector:
    """Return the plugin that pytest's parsed command line asks for, or raise ValueError."""
    options = _given_options(given, None)
    plugin: Rerunner
    if not given.kafka_fault:
        plugin = Explorer(fixtures_of, options)
    elif (fault := Fault.parse(given.kafka_fault)).needs_comparison:
        plugin = Replayer(fixtures_of, fault, options.timeout_s)
    else:
        return Injector(fixtures_of, fault)
    plugin.options_in = cache(partial(_given_options, given))
    return plugin
