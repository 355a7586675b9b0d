"""Explores a test that a library of another language reruns in its own process.

The library only runs the test and reports how it ended. `search` calls a function for each run, so it runs on
a thread, which waits there for the library's next call.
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

from barnabas.exploration.judging.roles import GivenRoles, parse_roles
from barnabas.exploration.observing.history import History
from barnabas.exploration.planning.fault import Fault
from barnabas.exploration.planning.plan import Scope, choose, parse_kinds
from barnabas.exploration.reporting import page
from barnabas.exploration.reporting.findings import (
    ENDED_EARLY,
    Outcome,
    check_acceptance,
    excerpt,
    explain,
)
from barnabas.exploration.reporting.summary import Summary, totals
from barnabas.exploration.running.expectation import Expectation, repeated
from barnabas.exploration.running.search import IsCertain, assess_outcome, search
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
    """The library has begun another exploration."""


@dataclass(slots=True)
class _Run:
    trial: SharedTrial
    limit_s: float
    is_over: Callable[[], bool] | None
    began_s: float = field(default_factory=now_s)
    brokers: list[KafkaBase] = field(default_factory=list)


@dataclass(slots=True, kw_only=True)
class _Test:
    """The exploration of one test. `explore` and `replay` return why it fails, or None.

    Attributes:
        steps: the responses for the library, or an error for it.
        endings: the library's failure and details of each run, or None to abandon the exploration.
        run: the one under way.
        seen, brokers: of the latest run.
        tried: how many faults hit a request.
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
    expectation: Expectation = field(default_factory=Expectation)

    def work(self, job: Callable[[], str | None]) -> None:
        try:
            failure = job()
            self.steps.put({"is_done": True, "lines": self.lines, "failure": failure, "tried": self.tried})
        except Exception as error:
            self.steps.put(error)

    def rerun(self, limit_s: float, fault: Fault | None, is_certain: IsCertain | None = None) -> Outcome:
        with tempfile.TemporaryDirectory(prefix="barnabas-history-", ignore_cleanup_errors=True) as directory:
            trial = SharedTrial.create(
                Path(directory), fault, wants_histories=True, expectation=self.expectation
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

    def baselines(self, first: Outcome, limit_s: float) -> list[History]:
        self.expectation = Expectation.of(first.histories)
        baselines = repeated(first.histories, partial(self.rerun, limit_s, None))
        self.expectation = Expectation.of(baselines)
        return baselines

    def replay_command(self, fault: Fault) -> str:
        return shlex.join([*self.command[:-1], self.command[-1] + fault.option])

    def replay(self, fault: Fault, roles: GivenRoles) -> str | None:
        """Run the test without a fault and with it. Neither has a time limit, for the sake of a debugger."""
        self.lines.append("first a run without the fault, to compare with")
        if (base := self.rerun(math.inf, None)).failure is not None:
            return f"{_NOT_REPEATABLE}\n{excerpt(base.details)}"
        baselines = self.baselines(base, math.inf)
        self.lines.append(f"now with {fault.option}")
        outcome = self.rerun(math.inf, fault if fault.is_injected else None)
        found = assess_outcome(fault, outcome, baselines, roles)
        if texts := [explain(verdict, outcome) for verdict in found.verdicts]:
            return "\n\n".join(texts)
        self.lines.append(result := f"no finding; the run is {found.clearance}")
        return None if outcome.failure is None else f"{result}\n{excerpt(outcome.details)}"

    def explore(
        self,
        scope: Scope,
        budget: int,
        timeout_s: float,
        accepted: Sequence[str],
        report: Callable[[page.Section], None] | None,
    ) -> str | None:
        def finish(
            notes: list[str], failure: str | None = None, found: Sequence[page.Finding] = ()
        ) -> str | None:
            self.lines += notes
            if report:
                report(page.Section(self.name, notes, found))
            return failure

        if (base := self.rerun(timeout_s, None)).failure is not None:
            return finish([f"not explored: {_NOT_REPEATABLE}"], f"{_NOT_REPEATABLE}\n{excerpt(base.details)}")
        if not self.brokers:
            return finish([f"not explored: its rerun started no broker. If it shares one, {_WAY_OUT}"])
        seen, rerun = self.seen, partial(self.rerun, timeout_s)
        baselines = self.baselines(base, timeout_s)
        plan = choose(seen, baselines, scope)
        findings = search(
            plan.faults,
            budget,
            run=rerun,
            run_until=rerun,
            name=lambda one: one.option,
            replay=self.replay_command,
            show=lambda text: self.lines.append(text),  # noqa: PLW0108 - each run replaces the list
            accepted=accepted,
            baselines=baselines,
            scope=scope,
            is_one_test=True,
        )
        self.tried = findings.tried
        summary = Summary(findings, plan, seen, scope, "-Dbarnabas.explore.{}", "-Dbarnabas.explore.roles=")
        notes = [totals(findings), *summary.notes(accepted), *summary.gaps()]
        text = summary.explanations(self.replay_command)
        if not findings.is_repeatable:
            text.append(_NOT_REPEATABLE)
        return finish(notes, "\n".join(text) or None, page.found(findings, self.replay_command))


def _texts(name: str, value: object) -> list[str]:
    return [arguments.text(f"each of {name}", one) for one in arguments.items(name, value)]


def _add_section(path: Path, sections: list[str], section: page.Section) -> None:
    sections.append(section.html())
    page.write(path, sections)


class Explorations:
    """The `explore.*` methods of a test server (docs/reference/test-server.md), for one test at a time."""

    def __init__(self) -> None:
        self._test: _Test | None = None
        self._pages: dict[str, tuple[Path, list[str]]] = {}
        self._lock = threading.Lock()

    def start(
        self,
        test: str,
        *,
        replay: Sequence[str] = ("",),
        kinds: str = "default",
        topics: Sequence[str] = (),
        clients: Sequence[str] = (),
        roles: Sequence[str] = (),
        accept: Sequence[str] = (),
        budget: int = 50,
        timeout: float = 60,
        first_run: float = 0,
        report: str | None = None,
        fault: str | None = None,
    ) -> dict[str, Any]:
        """Begin to explore a test that has passed, or to replay `fault`, and return the first step."""
        new = _Test(name=arguments.text("test", test), command=_texts("replay", replay) or [""])
        if not 0 < arguments.seconds("timeout", timeout) <= 86_400:
            raise ValueError("timeout must be positive and within a day")
        limit_s = timeout + 2 * max(0, arguments.seconds("first_run", first_run))
        scope = Scope(
            kinds=parse_kinds(arguments.text("kinds", kinds)),
            topics=_texts("topics", topics),
            clients=_texts("clients", clients),
            roles=parse_roles(_texts("roles", roles)),
        )
        accepted = [check_acceptance(one) for one in _texts("accept", accept)]
        write = None
        if report is not None and fault is None:
            if arguments.text("report", report) not in self._pages:
                self._pages[report] = page.prepare(report), []
            write = partial(_add_section, *self._pages[report])
        job = partial(new.explore, scope, arguments.integer("budget", budget, 1), limit_s, accepted, write)
        if fault is not None:
            job = partial(new.replay, Fault.parse(arguments.text("fault", fault)), scope.roles)
        with self._lock:
            self._abandon()
            self._test = new
            threading.Thread(target=new.work, args=[job], daemon=True).start()
            return self._step(new)

    def next(self, failure: str | None = None, details: str = "") -> dict[str, Any]:
        """Report how the run ended, and return the next step."""
        failure = None if failure is None else arguments.text("failure", failure)
        with self._lock:
            test, _ = self._current()
            test.endings.put((failure, arguments.text("details", details)))
            return self._step(test)

    def poll(self, may_end_early: bool = True) -> str | None:
        """Return why the library should interrupt the run and report it as failed, or None."""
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
        """Make a started broker part of the run that is under way."""
        if not (run := (test := self._test) and test.run):  # a thread that outlived its run
            yield
            return
        run.brokers.append(kafka)
        with run.trial.including(kafka):
            yield
