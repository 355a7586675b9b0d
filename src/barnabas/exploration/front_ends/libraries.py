"""Explores a test that is written in another language, such as Java.

That language's test library reruns the test in its own process. The library only runs the test and reports
how each run ended.

Exploration (`search`) expects a Python function that runs the test once. Here, that function asks the library
for a run, and blocks until the library reports the result. Because of that blocking, `search` runs on its own
thread.
"""

from __future__ import annotations

import math
import shlex
import tempfile
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from queue import SimpleQueue
from typing import TYPE_CHECKING, Any, Final

from barnabas.exploration import driver
from barnabas.exploration.judging.roles import GivenRoles
from barnabas.exploration.options import JUNIT, Options, options_of_command
from barnabas.exploration.planning.fault import Fault
from barnabas.exploration.reporting import page
from barnabas.exploration.reporting.findings import (
    ENDED_EARLY,
    Outcome,
    excerpt,
    explain,
)
from barnabas.exploration.running.expectation import Expectation
from barnabas.exploration.running.search import IsCertain
from barnabas.exploration.running.shared_trial import SharedTrial
from barnabas.exploration.running.trial import Seen
from barnabas.exploration.running.watching import watcher
from barnabas.testing import arguments
from barnabas.testing.processes import now_s

if TYPE_CHECKING:
    from barnabas.testing.kafka import KafkaBase

_WAY_OUT: Final = "`barnabas run --explore -- COMMAND` repeats the whole command for each run"
_NOT_REPEATABLE: Final = (
    "The test fails when it runs again, alone and without a fault, so it cannot be explored. The failure "
    "below may show why: it may need an earlier test, or its first run may have left something in a "
    f"database, a port or static state. {_WAY_OUT}."
)


class _AbandonedError(Exception):
    """The test library began another exploration, or cancelled this one, before it finished."""


@dataclass(slots=True)
class _Run:
    trial: SharedTrial
    limit_s: float
    is_over: Callable[[], bool] | None
    began_s: float = field(default_factory=now_s)
    brokers: list[KafkaBase] = field(default_factory=list)


@dataclass(slots=True, kw_only=True)
class _Test:
    """The exploration of one test that a library in another language runs, such as the one for JUnit.

    The methods `explore` and `replay` run on their own thread, and talk to the library through two queues.
    Each returns a failure message for the test, or None if the test passes.

    Attributes:
        steps: the queue to the library. An item is a request to run the test, the final result, or an error.
        endings: the queue from the library. After each run it gets a (failure message, details) pair, in
            which the message is None if the test passed. None in place of a pair abandons the exploration.
        run: the run in progress.
        seen: the request counts of the latest run.
        brokers: how many brokers or clusters the latest run started.
        tried: how many faults affected a request.
    """

    name: str
    command: Sequence[str]
    steps: SimpleQueue[dict[str, Any] | Exception] = field(default_factory=SimpleQueue)
    endings: SimpleQueue[tuple[str | None, str] | None] = field(default_factory=SimpleQueue)
    lines: list[str] = field(default_factory=list)
    run: _Run | None = None
    seen: Seen = field(default_factory=dict)
    brokers: int = 0
    tried: int = 0

    def work(self, job: Callable[[], str | None]) -> None:
        try:
            failure = job()
            self.steps.put({"is_done": True, "lines": self.lines, "failure": failure, "tried": self.tried})
        except Exception as error:
            self.steps.put(error)

    def rerun(
        self, limit_s: float, expectation: Expectation, fault: Fault | None, is_certain: IsCertain | None
    ) -> Outcome:
        with tempfile.TemporaryDirectory(prefix="barnabas-history-", ignore_cleanup_errors=True) as directory:
            injected = fault if fault and fault.is_injected else None
            trial = SharedTrial.create(
                Path(directory), injected, wants_histories=True, expectation=expectation
            )
            is_over = is_certain and watcher(lambda: [(one, "") for one in trial.history_files], is_certain)
            self.run = run = _Run(trial, limit_s, is_over)
            lines, self.lines = self.lines, []
            self.steps.put({"is_done": False, "lines": lines})
            ending = self.endings.get()
            self.run, self.brokers = None, len(run.brokers)
            for kafka in run.brokers:
                trial.finish(kafka)
            is_hit, self.seen = trial.collect()
            if ending is None:
                raise _AbandonedError("another exploration has begun")
            return Outcome(is_hit, *ending, trial.histories())

    def show(self, text: str) -> None:
        self.lines.append(text)

    def first_run(self, limit_s: float) -> driver.PassedTest | str:
        """Run the test without a fault. If it fails, return why."""
        first = self.rerun(limit_s, Expectation(), None, None)
        if first.failure is not None:
            return f"{_NOT_REPEATABLE}\n{excerpt(first.details)}"
        rerun = partial(self.rerun, limit_s)
        return driver.PassedTest(histories=first.histories, seen=self.seen, rerun=rerun, show=self.show)

    def replay_command(self, fault: Fault) -> str:
        return shlex.join([*self.command[:-1], self.command[-1] + fault.option])

    def replay(self, fault: Fault, roles: GivenRoles) -> str | None:
        """Run the test without a fault and then with it.

        Neither run has a time limit, so that a debugger can pause it.
        """
        self.show("first a run without the fault, to compare with")
        if isinstance(test := self.first_run(math.inf), str):
            return test
        outcome, found = driver.replay(test, fault, roles)
        if texts := [explain(verdict, outcome) for verdict in found.verdicts]:
            return "\n\n".join(texts)
        self.lines.append(result := f"no finding; the run is {found.clearance}")
        return None if outcome.failure is None else f"{result}\n{excerpt(outcome.details)}"

    def explore(
        self, options: Options, limit_s: float, report: Callable[[page.Section], None] | None
    ) -> str | None:
        test, failure = self.first_run(limit_s), None
        if isinstance(test, str) or not self.brokers:
            why = f"its rerun started no broker. If it shares one, {_WAY_OUT}"
            if isinstance(test, str):
                why, failure = _NOT_REPEATABLE, test
            section = page.Section(self.name, [f"not explored: {why}"])
            self.lines += section.summary
        else:
            summary = driver.explore(test, options, self.replay_command)
            self.tried, failure = summary.findings.tried, summary.failure(self.replay_command)
            if not summary.findings.is_repeatable:
                failure = f"{failure}\n{_WAY_OUT}."
            self.lines += summary.lines(self.replay_command)
            section = page.section_of(self.name, summary, self.replay_command)
        if report:
            report(section)
        return failure


def _add_section(path: Path, sections: list[str], section: page.Section) -> None:
    sections.append(section.html())
    page.write(path, sections)


class Explorations:
    """The `explore.*` methods of a test server (docs/reference/test-server.md), for one test at a time."""

    def __init__(self) -> None:
        self._test: _Test | None = None
        self._pages: dict[Path, list[str]] = {}
        self._lock = threading.Lock()

    def start(
        self,
        test: str,
        *,
        replay: Sequence[str] = ("",),
        kinds: str | None = None,
        topics: Sequence[str] = (),
        clients: Sequence[str] = (),
        roles: Sequence[str] = (),
        accept: Sequence[str] = (),
        budget: int | None = None,
        timeout: float | None = None,
        first_run: float = 0,
        report: str | None = None,
        fault: str | None = None,
        strict: bool | None = None,
        verbose: bool | None = None,
    ) -> dict[str, Any]:
        """Start exploring a test that has passed, or replaying `fault`.

        Return the first step for the test library: either to run the test, or the final result.
        """
        command = [arguments.text("each of replay", word) for word in arguments.items("replay", replay)]
        new = _Test(name=arguments.text("test", test), command=command or [""])
        options = options_of_command(
            JUNIT,
            (),
            kinds=kinds,
            topics=topics,
            clients=clients,
            roles=roles,
            accept=accept,
            budget=budget,
            timeout=timeout,
            report=report,
            strict=strict,
            verbose=verbose,
            jobs=1,
        )
        limit_s = options.timeout_s + 2 * max(0, arguments.seconds("first_run", first_run))
        if fault is None:
            job = partial(new.explore, options, limit_s, self._writer(options.report_path))
        else:
            job = partial(new.replay, Fault.parse(arguments.text("fault", fault)), options.scope.roles)
        with self._lock:
            self._abandon()
            self._test = new
            threading.Thread(target=new.work, args=[job], daemon=True).start()
            return self._step(new)

    def _writer(self, path: Path | None) -> Callable[[page.Section], None] | None:
        if path is None:
            return None
        if path not in self._pages:
            page.prepare(str(path))
        return partial(_add_section, path, self._pages.setdefault(path, []))

    def next(self, failure: str | None = None, details: str = "") -> dict[str, Any]:
        """Take the result of the test library's latest run, and return the next step.

        That step is either to run the test again, or the final result.
        """
        failure = None if failure is None else arguments.text("failure", failure)
        with self._lock:
            test, _ = self._current()
            test.endings.put((failure, arguments.text("details", details)))
            return self._step(test)

    def poll(self, may_end_early: bool = True) -> str | None:
        """Return a reason to interrupt the test's current run, or None if the run should go on.

        The reason is that the run has exceeded its time limit or, with `may_end_early`, that its result is
        already certain. The test library then reports the run as failed.
        """
        with self._lock:
            _, run = self._current()
            if now_s() - run.began_s > run.limit_s:
                return f"it did not finish within {run.limit_s:.0f} s"
            return ENDED_EARLY if may_end_early and run.is_over and run.is_over() else None

    def cancel(self) -> None:
        """End the exploration, if there is one, without a result."""
        with self._lock:
            self._abandon()

    def _abandon(self) -> None:
        if test := self._test:
            test.endings.put(None)
            with suppress(_AbandonedError):
                self._step(test)

    def _current(self) -> tuple[_Test, _Run]:
        if not (self._test and self._test.run):
            raise ValueError("no exploration is under way; call explore.start")
        return self._test, self._test.run

    def _step(self, test: _Test) -> dict[str, Any]:
        step = test.steps.get()
        if isinstance(step, Exception) or step["is_done"]:
            self._test = None
        if isinstance(step, Exception):
            raise step
        return step

    @property
    def is_running(self) -> bool:
        return self._test is not None

    @contextmanager
    def including(self, kafka: KafkaBase) -> Iterator[None]:
        """Apply the current run's fault to a broker that the test has started, and record its events.

        Both last until the `with` block ends. This does nothing if no run of the test is in progress.
        """
        if not (run := (test := self._test) and test.run):  # a thread that outlived its run
            yield
            return
        run.brokers.append(kafka)
        with run.trial.including(kafka):
            yield
