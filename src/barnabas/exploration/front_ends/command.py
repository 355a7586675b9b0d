"""Runs the command of `barnabas run --explore`, with a fresh broker for each run.

Each run also gets its own processes of the service under test, and its own proxies.
"""

import os
import shlex
import sys
import tempfile
import threading
import warnings
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, closing, contextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any

from barnabas.exploration import driver
from barnabas.exploration.front_ends.unattended import exiting_at_stop_signals, run_unattended
from barnabas.exploration.observing.commands import read_command
from barnabas.exploration.observing.history import History
from barnabas.exploration.options import Options
from barnabas.exploration.planning.fault import Fault
from barnabas.exploration.planning.request_plan import by_api
from barnabas.exploration.reporting import page
from barnabas.exploration.reporting.findings import ENDED_EARLY, Outcome
from barnabas.exploration.running import shared_trial
from barnabas.exploration.running.expectation import Expectation
from barnabas.exploration.running.search import IsCertain
from barnabas.exploration.running.trial import Seen, Trial
from barnabas.exploration.running.watching import watcher
from barnabas.testing.hooks import add_rule
from barnabas.testing.kafka import KafkaBase, KafkaCluster
from barnabas.testing.kinds import DeliverOne
from barnabas.testing.processes import StartupError

_REPORTS_MAX = 5
_CACHE_HINT = (
    "it must use a Kafka client with KAFKA_BOOTSTRAP_SERVERS or a library's broker, "
    "and cache no test results (go test -count=1, gradle --rerun)"
)


@dataclass(slots=True, kw_only=True)
class Runs:
    """Starts a fresh broker or cluster each time that `barnabas run` executes the user's command.

    The command may ignore that broker, and start its own with a testing library.

    Attributes:
        trial: the directory that this process shares with the test brokers that the command starts itself.
            They read the latest run's fault from it, and write their results to it. Each parallel run has its
            own copy of `Runs`, and so its own `trial`.
        is_hit: the fault affected a request.
        seen: how many requests of each API each broker received.
        spare: the broker of `barnabas run`, if the command has ignored it. Later runs get this same broker,
            because starting a fresh one that nobody uses would waste time.
    """

    make: Callable[[], KafkaBase]
    options: Mapping[str, Any]
    wants_reports: bool
    wants_histories: bool
    services: Sequence[Sequence[str]] = ()
    proxies: Sequence[str] = ()
    observers: Sequence[Sequence[str]] = ()
    trial: shared_trial.SharedTrial = field(init=False)
    is_hit: bool = False
    seen: Seen = field(default_factory=dict)
    histories: list[History] = field(default_factory=list)
    warn: Callable[[str], None]
    starting: threading.Lock = field(default_factory=threading.Lock)
    spare: KafkaBase | None = None

    @property
    def is_broker_idle(self) -> bool:
        """Whether the command's latest run made no use of the broker that `barnabas run` started for it."""
        has_other_use = self.services or self.proxies or self.observers or self.options.get("schema_registry")
        return bool(self.trial.guests) and not (self.trial.is_used or has_other_use)

    def _create_trial(self, directory: Path, expectation: Expectation, fault: Fault | None) -> None:
        self.trial = shared_trial.SharedTrial.create(
            directory,
            fault,
            wants_reports=self.wants_reports,
            wants_histories=self.wants_histories,
            expectation=expectation,
        )

    @contextmanager
    def one(
        self, expectation: Expectation, fault: Fault | None
    ) -> Iterator[tuple[KafkaBase, dict[str, str]]]:
        """Start a broker for one run of the user's command, or reuse `spare`.

        Yield the broker, and the environment variables to run the command with.
        """
        if self.spare:
            root = self.spare.brokers[0].data_dir.parent
            with tempfile.TemporaryDirectory(dir=root, ignore_cleanup_errors=True) as folder:
                self._create_trial(Path(folder), expectation, fault)
                yield self.spare, self._variables(self.spare) | {shared_trial.VARIABLE: folder}
            return
        withholding = None

        def begin_trial(started: Any) -> AbstractContextManager[None]:
            nonlocal withholding
            # The command may empty its store first, and without a proxy no call shows when it has.
            if self.observers and self.wants_histories and not self.proxies:
                withholding = add_rule(started.faults, DeliverOne.action, count=0)
            self._create_trial(started.brokers[0].data_dir.parent, expectation, fault)
            return self.trial.including(started)

        with self.starting, warnings.catch_warnings(record=True) as warned:
            try:
                kafka = self.make()
                kafka.hooks.trials.append(begin_trial)
                kafka.start()
            except ImportError as error:
                raise StartupError(str(error)) from None
        with closing(kafka):
            for warning in warned:
                self.warn(str(warning.message))
            directory = kafka.brokers[0].data_dir.parent
            variables = self._variables(kafka)
            proxied = variables | {name: kafka.proxy(os.environ[name], name) for name in self.proxies}
            for number, words in enumerate(self.observers, 1):
                kafka.observe(f"observer-{number}", partial(read_command, words, os.environ | variables))
            if withholding and isinstance(trial := kafka.hooks.recording, Trial):
                trial.read_at_first_write(withholding)
            for service in self.services:
                kafka.service(service, proxied)
            yield kafka, (variables if self.services else proxied) | {shared_trial.VARIABLE: str(directory)}

    def collect(self, kafka: KafkaBase) -> None:
        """After the command has ended, stop the services and gather the results from all brokers.

        This sets `is_hit` (whether the fault affected a request), `seen` (the request counts) and `histories`
        (the recorded events). The command may have started test brokers itself. Their failure reports are
        then stored in `trial.reports`.
        """
        for service in kafka.hooks.services:
            service.stop()
        own = kafka.hooks.recording
        self.trial.finish(kafka)
        self.is_hit, self.seen = self.trial.collect()
        if self.is_broker_idle and isinstance(own, Trial):
            own.discard_history()
        self.histories = self.trial.histories()

    def report(self, kafka: KafkaBase) -> str:
        """Return the failure reports of the brokers that the command used.

        If the user did not ask for reports, return only the output of the services.
        """
        if not self.wants_reports:
            return "\n".join(kafka.hooks.service_reports())
        reports = [kafka.report()] if self.trial.is_used or not self.trial.guests else []
        reports += [
            f"Of a broker that the command started:\n{text}" for text in self.trial.reports[-_REPORTS_MAX:]
        ]
        if earlier := len(self.trial.reports[:-_REPORTS_MAX]):
            reports.append(f"{earlier} earlier report(s) are left out")
        if self.trial.lost:
            reports.append(f"{self.trial.lost} broker(s) that the command started ended without a report")
        return "\n\n".join(reports)

    def _variables(self, kafka: KafkaBase) -> dict[str, str]:
        properties = kafka.brokers[0].data_dir.with_name("client.properties")
        properties.write_text(kafka.login().java_properties, "utf-8")
        variables = kafka.hooks.variables() | {
            "BARNABAS_BOOTSTRAP_SERVER": kafka.bootstrap_servers,
            "BARNABAS_COMMAND_CONFIG": str(properties),
            "BARNABAS_TESTING_DIRS": os.pathsep.join(str(node.data_dir) for node in kafka.brokers),
        }
        if self.options.get("container_listener"):
            variables["KAFKA_CONTAINER_BOOTSTRAP_SERVERS"] = kafka.container_bootstrap_servers
        if isinstance(kafka, KafkaCluster):
            variables["BARNABAS_CONTROLLER_ADDRESS"] = kafka.controller_address
        if self.options.get("console"):
            variables["BARNABAS_CONSOLE_URL"] = kafka.console_url
        return variables


class Reruns:
    """Reruns the command of `barnabas run` without a terminal. Any thread may start a run.

    `close` ends the runs that are in progress.
    """

    def __init__(self, runs: Runs, arguments: Sequence[str], timeout_s: float) -> None:
        self._runs, self._arguments, self._timeout_s = runs, arguments, timeout_s
        self._is_closed = False

    def close(self) -> None:
        self._is_closed = True
        if self._runs.spare:
            self._runs.spare.close()

    def passed_test(self, show: Callable[[str], None]) -> driver.PassedTest:
        """Return the command as a `PassedTest`, which exploration can rerun with faults.

        Call this only after the command has run without a fault and has passed.
        """
        runs = self._runs
        if runs.is_broker_idle:
            with warnings.catch_warnings(action="ignore"):  # the first run has shown them
                runs.spare = runs.make().start()
        return driver.PassedTest(
            histories=runs.histories,
            seen=runs.seen,
            rerun=self._run,
            show=show,
            terminal=sys.stderr if sys.stderr.isatty() else None,
            is_one_test=False,
        )

    def _run(self, expectation: Expectation, fault: Fault | None, is_certain: IsCertain | None) -> Outcome:
        if self._is_closed:
            raise SystemExit(1)
        runs = replace(self._runs)
        with runs.one(expectation, fault) as (kafka, variables):
            is_over = is_certain and watcher(
                lambda: [(one, "") for one in runs.trial.history_files], is_certain
            )

            def why_end() -> str | None:
                return ENDED_EARLY if self._is_closed or (is_over and is_over()) else None

            failure, output = run_unattended(self._arguments, variables, self._timeout_s, why_end)
            if failure != ENDED_EARLY:
                kafka.settle()
            runs.collect(kafka)
            report = runs.report(kafka) if failure else ""
        # A Python test that the time limit kills cannot say that the fault hit.
        is_hit = runs.is_hit or bool(failure and runs.trial.lost)
        details = "\n".join(filter(None, [output.rstrip(), f"({failure})"]))
        return Outcome(is_hit, failure, details, runs.histories, report)


def explore_command(
    runs: Runs,
    arguments: Sequence[str],
    options: Options,
    *,
    start: Sequence[str],
    first_run_s: float,
    echo: Callable[[str], None],
) -> bool:
    """Rerun a command that has just passed with each planned fault, and print the results.

    Return whether the exploration passes.

    Args:
        start: the beginning of the command line that is printed for replaying a fault: `barnabas run` and its
            options.
    """

    def replay(fault: Fault) -> str:
        return shlex.join([*start, "--fault", fault.option, "--", *arguments])

    def show(text: str) -> None:
        echo(f"explore: {text}")

    lost = runs.trial.lost
    with (
        closing(Reruns(runs, arguments, options.timeout_s + 2 * first_run_s)) as reruns,
        exiting_at_stop_signals(),
    ):
        summary = driver.explore(reruns.passed_test(show), options, replay)
    findings = summary.findings
    for text in (*summary.explanations(replay), *filter(None, [findings.stop_reason])):
        echo(text)
    if lost:
        show(f"not explored: {lost} broker(s) that ended without giving their request counts")
    for text in summary.lines(replay):
        show(text)
    is_empty = findings.is_repeatable and not (findings.tried or findings.broken)
    if is_empty:
        hint = (
            "choose other kinds or filters" if by_api(runs.seen) and not summary.plan.faults else _CACHE_HINT
        )
        show(f"the command sent no request that a fault could hit; {hint}")
    if options.report_path:
        page.write(options.report_path, [page.section_of(shlex.join(arguments), summary, replay).html()])
    return not (is_empty or summary.why_it_fails)
