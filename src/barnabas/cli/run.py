"""`barnabas run`: runs a command against a temporary broker."""

import math
import os
import re
import shlex
import threading
import warnings
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, closing, contextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any

import click

from barnabas.cli.exit_codes import EXIT_FAILURE
from barnabas.cli.options import KeyValue
from barnabas.cli.output import print_notice, warn_once
from barnabas.cli.root import CommandFailed
from barnabas.cli.run_command import exiting_at_stop_signals, run_in_foreground, run_unattended
from barnabas.cli.serve_options import parse_topics
from barnabas.exploration.judging.roles import GivenRoles, parse_roles
from barnabas.exploration.observing.commands import read_command
from barnabas.exploration.observing.history import History
from barnabas.exploration.planning.fault import Fault
from barnabas.exploration.planning.plan import KINDS, Scope, choose, parse_kinds
from barnabas.exploration.planning.request_plan import by_api
from barnabas.exploration.reporting import page
from barnabas.exploration.reporting.findings import (
    ENDED_EARLY,
    Outcome,
    check_acceptance,
    explain,
    uncompared,
)
from barnabas.exploration.reporting.findings import options as fault_options
from barnabas.exploration.reporting.summary import Summary, totals
from barnabas.exploration.running import shared_trial
from barnabas.exploration.running.expectation import Expectation, repeated
from barnabas.exploration.running.search import IsCertain, assess_outcome, for_replay, search
from barnabas.exploration.running.trial import Seen
from barnabas.exploration.running.watching import watcher
from barnabas.system.processes import split_command
from barnabas.testing.kafka import KafkaBroker, KafkaCluster
from barnabas.testing.kinds import DeliverOne
from barnabas.testing.node_settings import MECHANISMS, PROTOCOLS
from barnabas.testing.processes import StartupError, now_s
from barnabas.testing.proxy import split_address
from barnabas.testing.seed import command_topics

Kafka = KafkaBroker | KafkaCluster

_OF_EXPLORATION = (
    "explore_accept",
    "explore_budget",
    "explore_timeout",
    "explore_kinds",
    "explore_topic",
    "explore_client",
    "explore_jobs",
    "explore_report",
)
_NOT_REPLAYED = ("arguments", "explore", *_OF_EXPLORATION)
_OF_ANY_BROKER = (*_NOT_REPLAYED, "fault", "report", "explore_role")
# A command that needs one of these fails without it. Without any other option, it may pass and prove nothing.
_PROVISIONS = ("topics", "seed", "port", "container_listener", "console", "schema_registry")
_REPORTS_MAX = 5
_SPLIT_HINT = (
    "the command started a broker of its own, and also used the one in KAFKA_BOOTSTRAP_SERVERS, which Spring "
    "binds to kafka.bootstrap-servers. If it passes alone, unset that variable: "
    "barnabas run -- env -u KAFKA_BOOTSTRAP_SERVERS COMMAND"
)
_CACHE_HINT = (
    "it must use a Kafka client with KAFKA_BOOTSTRAP_SERVERS or a library's broker, "
    "and cache no test results (go test -count=1, gradle --rerun)"
)


@click.command("run", context_settings={"allow_interspersed_args": False})
@click.option(
    "--topic",
    "topics",
    multiple=True,
    metavar="NAME[:PARTITIONS]",
    help="Create a topic first. May be repeated.",
)
@click.option(
    "--override", "overrides", multiple=True, type=KeyValue(), help="Set a broker config. May be repeated."
)
@click.option(
    "--broker-override",
    "broker_overrides",
    multiple=True,
    type=KeyValue(),
    metavar="ID:KEY=VALUE",
    help="Set a config of one broker, such as 2:broker.rack=east. May be repeated.",
)
@click.option(
    "--controller-override",
    "controller_overrides",
    multiple=True,
    type=KeyValue(),
    help="Set a config of a cluster's controller. May be repeated.",
)
@click.option("--log-dirs", type=int, metavar="N", help="Log directories for each broker.  [default: 1]")
@click.option("--brokers", type=int, default=1, show_default=True, help="More than one starts a cluster.")
@click.option(
    "--seed", metavar="FILE", help="A TOML file with topics, records, users and ACLs to create first."
)
@click.option("--port", type=int, help="The first broker's port; the others count up.  [default: free ports]")
@click.option(
    "--container-listener",
    metavar="HOST[:PORT]",
    help="Add a listener for containers, which reach this machine as HOST. It is open to the network.",
)
@click.option(
    "--security",
    type=click.Choice(PROTOCOLS, case_sensitive=False),
    metavar="PROTOCOL",
    help=f"Of the client listener: {', '.join(PROTOCOLS)}.",
)
@click.option(
    "--sasl-mechanism",
    type=click.Choice(MECHANISMS, case_sensitive=False),
    metavar="NAME",
    help=f"{', '.join(MECHANISMS)}.  [default: PLAIN]",
)
@click.option(
    "--strict", is_flag=True, help="Use Kafka's defaults, waits and errors where tests get lenient ones."
)
@click.option(
    "--kafka-version",
    metavar="RELEASE",
    help="Offer only the APIs, versions and features of a Kafka release, such as 3.6.",
)
@click.option("--console", is_flag=True, help="Serve the web console, and print its address.")
@click.option("--schema-registry", is_flag=True, help="Serve a schema registry at SCHEMA_REGISTRY_URL.")
@click.option(
    "--service",
    "services",
    multiple=True,
    metavar="COMMAND",
    help="Start the service under test first, and stop it at the end. May be repeated.",
)
@click.option(
    "--proxy",
    "proxies",
    multiple=True,
    metavar="VARIABLE",
    help="Put a proxy before the database or HTTP server in this environment variable. With --service, only "
    "the service gets the proxy. May be repeated.",
)
@click.option(
    "--observe",
    "observers",
    multiple=True,
    metavar="COMMAND",
    help="While exploring, run this command to read what the service left behind. It prints JSON, or one row "
    "on each line. May be repeated.",
)
@click.option("--report", is_flag=True, help="If the command fails, show topics, lag, errors and fetches.")
@click.option(
    "--explore",
    is_flag=True,
    help="If the command passes, rerun it once for each fault that it must survive.",
)
@click.option(
    "--explore-budget",
    type=click.IntRange(1),
    default=50,
    show_default=True,
    metavar="N",
    help="The most faults to try.",
)
@click.option(
    "--explore-timeout",
    type=click.FloatRange(0, 86_400, min_open=True),
    default=60,
    show_default=True,
    metavar="SECONDS",
    help="A rerun fails after this long plus twice the time of the first run.",
)
@click.option(
    "--explore-accept",
    multiple=True,
    metavar="FINDING",
    help="A cause or fault that does not fail the run. FAULT* covers every position. May be repeated.",
)
@click.option(
    "--explore-kinds",
    default="default",
    metavar="KINDS",
    help=f"Separated by commas: all, default, {', '.join(KINDS)}. A leading ! leaves one out.  "
    "[default: those up to requests]",
)
@click.option(
    "--explore-topic",
    multiple=True,
    metavar="PATTERN",
    help="Place faults only at this topic, or with a leading ! not there. May be repeated.",
)
@click.option(
    "--explore-client",
    multiple=True,
    metavar="PATTERN",
    help="Place faults only at this client id, or with a leading ! not there. May be repeated.",
)
@click.option(
    "--explore-role",
    multiple=True,
    metavar="ROLE=PATTERN",
    help="Say which groups or client ids are the service or the test, or which topics are input, output or "
    "internal. May be repeated.",
)
@click.option(
    "--explore-jobs",
    type=click.IntRange(1, 64),
    default=1,
    show_default=True,
    metavar="N",
    help="Reruns at a time, for a command that shares no file, port or database with itself.",
)
@click.option("--explore-report", metavar="FILE", help="Write an HTML page with a timeline of each finding.")
@click.option("--fault", metavar="FAULT", help="Inject one fault, as --explore prints it.")
@click.argument("arguments", metavar="-- COMMAND [ARGS]...", nargs=-1, required=True, type=click.UNPROCESSED)
def command(
    *,
    topics: tuple[str, ...],
    overrides: tuple[tuple[str, str], ...],
    brokers: int,
    report: bool,
    broker_overrides: tuple[tuple[str, str], ...] = (),
    controller_overrides: tuple[tuple[str, str], ...] = (),
    services: tuple[str, ...] = (),
    proxies: tuple[str, ...] = (),
    observers: tuple[str, ...] = (),
    explore: bool = False,
    explore_role: tuple[str, ...] = (),
    explore_budget: int = 50,
    explore_timeout: float = 60,
    explore_accept: tuple[str, ...] = (),
    explore_kinds: str = "default",
    explore_topic: tuple[str, ...] = (),
    explore_client: tuple[str, ...] = (),
    explore_jobs: int = 1,
    explore_report: str | None = None,
    fault: str | None = None,
    arguments: tuple[str, ...],
    **given: Any,
) -> None:
    """Run a command against a temporary broker, and exit with the command's exit code.

    The command finds the broker in KAFKA_BOOTSTRAP_SERVERS and KAFKA_SECURITY_PROTOCOL. Where they apply, it
    also gets KAFKA_SASL_MECHANISM, KAFKA_SASL_USERNAME, KAFKA_SASL_PASSWORD, KAFKA_SSL_CA_LOCATION,
    KAFKA_CONTAINER_BOOTSTRAP_SERVERS, BARNABAS_CONTROLLER_ADDRESS and BARNABAS_CONSOLE_URL. Other barnabas
    commands that it runs, including `barnabas faults`, use that broker by default.

    --report, --explore and --fault also cover the brokers that the command starts with a testing library.
    The other options do not.

    \b
    Examples:
      barnabas run --topic orders:3 -- npm test
      barnabas run --brokers 3 -- go test ./...
      barnabas run --port 9092 --seed seed.toml -- mvn verify
      barnabas run --explore -- go test -count=1 ./...
    """
    _check_combinations(click.get_current_context().params)
    try:
        declared = command_topics(parse_topics(topics), os.environ, brokers, _warn)
        options = {key: value for key, value in given.items() if value is not None}
        options |= {"topics": declared, "config": dict(overrides)}
        options["broker_config"] = _by_broker(broker_overrides)
        options["controller_config"] = dict(controller_overrides)
        make = partial(KafkaBroker, **options) if brokers == 1 else partial(KafkaCluster, brokers, **options)
        make()
        injected = None if fault is None else Fault.parse(fault)
        accepted = [check_acceptance(text) for text in explore_accept]
        kinds, roles = parse_kinds(explore_kinds), parse_roles(explore_role)
        scope = Scope(kinds=kinds, topics=explore_topic, clients=explore_client, roles=roles)
        if not explore_timeout > 0:
            raise ValueError("--explore-timeout must be a number")
        report_path = None if explore_report is None else page.prepare(explore_report)
    except ValueError as error:
        raise click.UsageError(str(error)) from None
    is_judged = injected is not None and injected.needs_comparison
    runs = _Runs(make=make, options=options, wants_reports=report, wants_histories=explore or is_judged)
    runs.services, runs.proxies = [_words("--service", text) for text in services], proxies
    runs.observers = [_words("--observe", text) for text in observers]
    if injected and is_judged:
        code = _replay(runs, arguments, injected, roles)
    else:
        code, seconds = runs.in_foreground(arguments, injected)
        if injected and runs.is_hit:
            print_notice(uncompared(has_failed=bool(code)))
        if explore and not code:
            limits = explore_budget, explore_timeout + 2 * seconds
            code = _explore(
                runs, arguments, *limits, accepted, scope=scope, jobs=explore_jobs, report_path=report_path
            )
    click.get_current_context().exit(code)


def _check_combinations(given: Mapping[str, Any]) -> None:
    explore, fault = given.get("explore"), given.get("fault")
    if explore and fault:
        raise click.UsageError("--fault cannot be combined with --explore")
    if not explore and (any(map(_is_given, _OF_EXPLORATION)) or (given.get("explore_role") and not fault)):
        raise click.UsageError("the --explore-* options need --explore")
    if given.get("explore_jobs", 1) > 1 and (
        given.get("port") or ":" in (given.get("container_listener") or "")
    ):
        raise click.UsageError("--explore-jobs cannot be combined with a fixed port")
    for name in given.get("proxies", ()):
        if name not in os.environ:
            raise click.UsageError(
                f"--proxy takes the name of an environment variable, and {name} is not set"
            )
        try:
            split_address(os.environ[name])
        except ValueError as error:
            raise click.UsageError(f"--proxy {name}: {error}") from None


def _words(option: str, text: str) -> list[str]:
    try:
        words = split_command(text)
    except ValueError as error:
        raise click.UsageError(f"{option}: {error}") from None
    if not words:
        raise click.UsageError(f"{option} needs a command")
    if re.match(r"\w+=", words[0]) and not os.path.exists(words[0]):
        raise click.UsageError(f"{option} runs no shell; put env before the variables")
    return words


def _warn(text: str) -> None:
    print_notice(f"warning: {text}")


def _is_given(name: str) -> bool:
    return click.get_current_context().get_parameter_source(name) is click.core.ParameterSource.COMMANDLINE


def _check_options_applied(trial: shared_trial.SharedTrial, *, has_passed: bool) -> None:
    """Warn of options that the command's own brokers lack, or refuse a pass that never met them."""
    params = click.get_current_context().command.params
    given = [one for one in params if one.name not in _OF_ANY_BROKER and _is_given(str(one.name))]
    if not (given and trial.guests):
        return
    names = ", ".join(one.opts[0] for one in given)
    text = f"the command started {trial.guests} broker(s) of its own, without {names}"
    if has_passed and not trial.is_used and any(one.name not in _PROVISIONS for one in given):
        raise click.UsageError(f"{text}, and used no other; give these options to its testing library")
    _warn(text)


def _by_broker(overrides: tuple[tuple[str, str], ...]) -> dict[str, dict[str, str]]:
    found: dict[str, dict[str, str]] = {}
    for name, value in overrides:
        node_id, _, key = name.partition(":")
        if not key:
            raise ValueError(f"--broker-override: {name}={value} is not ID:KEY=VALUE")
        found.setdefault(node_id, {})[key] = value
    return found


@dataclass(slots=True, kw_only=True)
class _Runs:
    """Starts a fresh broker or cluster each time that `barnabas run` executes the user's command.

    Attributes:
        trial: of the latest run. Runs on other threads use a copy of this object.
        is_hit: the fault affected a request.
        seen: the brokers' request counts by API.
    """

    make: Callable[[], Kafka]
    options: Mapping[str, Any]
    wants_reports: bool
    wants_histories: bool
    services: Sequence[Sequence[str]] = ()
    proxies: Sequence[str] = ()
    observers: Sequence[Sequence[str]] = ()
    expectation: Expectation = field(default_factory=Expectation)
    has_old_guest: bool = False
    trial: shared_trial.SharedTrial = field(init=False)
    is_hit: bool = False
    seen: Seen = field(default_factory=dict)
    histories: list[History] = field(default_factory=list)
    warn: Callable[[str], None] = field(default_factory=warn_once)
    starting: threading.Lock = field(default_factory=threading.Lock)

    @contextmanager
    def one(self, fault: Fault | None) -> Iterator[tuple[Kafka, dict[str, str]]]:
        """Start a broker for one run of the command; yield it and the command's environment variables."""
        withholding = None

        def begin_trial(started: Any) -> AbstractContextManager[None]:
            nonlocal withholding
            # The command may empty its store first, and without a proxy no call shows when it has.
            if self.observers and self.wants_histories and not self.proxies:
                withholding = started.faults._add(DeliverOne.action, count=0)
            self.trial = shared_trial.SharedTrial.create(
                started.brokers[0].data_dir.parent,
                fault,
                wants_reports=self.wants_reports,
                wants_histories=self.wants_histories,
                expectation=self.expectation,
                has_old_guest=self.has_old_guest,
            )
            return self.trial.including(started)

        with self.starting, warnings.catch_warnings(record=True) as warned:
            try:
                kafka = self.make()
                kafka._trials.append(begin_trial)
                kafka.start()
            except (StartupError, ImportError) as error:
                raise CommandFailed(str(error)) from None
        with closing(kafka):
            for warning in warned:
                self.warn(str(warning.message))
            directory = kafka.brokers[0].data_dir.parent
            variables = self._variables(kafka)
            proxied = variables | {name: kafka.proxy(os.environ[name], name) for name in self.proxies}
            for number, words in enumerate(self.observers, 1):
                kafka.observe(f"observer-{number}", partial(read_command, words, os.environ | variables))
            if withholding and kafka._recording and kafka._recording._settling:
                kafka._recording._settling.read_at_first_write(withholding)
            try:
                for service in self.services:
                    kafka.service(service, proxied)
            except StartupError as error:
                raise CommandFailed(str(error)) from None
            yield kafka, (variables if self.services else proxied) | {shared_trial.VARIABLE: str(directory)}

    def in_foreground(self, arguments: Sequence[str], fault: Fault | None) -> tuple[int, float]:
        """Run the command with the terminal; return its exit code and the seconds that it took."""
        with self.one(fault) as (kafka, variables):
            if self.options.get("console"):
                print_notice(f"console on {kafka.console_url}")
            began_s = now_s()
            code = run_in_foreground(arguments, variables)
            seconds = now_s() - began_s
            if fault or not code:
                kafka.settle()
            self.collect(kafka)
            if code and (self.wants_reports or self.services):
                click.echo(self.report(kafka), err=True)
        _check_options_applied(self.trial, has_passed=not code)
        if code and not fault and self.trial.guests and self.trial.is_used:
            _warn(_SPLIT_HINT)
        if fault and fault.is_injected and not self.is_hit and not self.trial.lost:
            _warn(f"no request met the fault {fault.option}")
        return code, seconds

    def baselines(self, run_again: Callable[[], Outcome]) -> list[History]:
        """After the first run, return the histories to compare with."""
        self.expectation, self.has_old_guest = Expectation.of(self.histories), self.trial.has_old_guest
        baselines = repeated(self.histories, run_again)
        self.expectation = Expectation.of(baselines)
        return baselines

    def collect(self, kafka: Kafka) -> None:
        """After the command has ended, set `is_hit`, `seen`, `histories` and the results in `trial`."""
        for service in kafka._services:
            service.stop()
        self.trial.finish(kafka)
        self.is_hit, self.seen = self.trial.collect()
        self.histories = self.trial.histories()

    def report(self, kafka: Kafka) -> str:
        """Return the reports of the brokers that the command used, or else only the services' output."""
        if not self.wants_reports:
            return "\n".join(service._report() for service in kafka._services)
        reports = [kafka.report()] if self.trial.is_used or not self.trial.guests else []
        reports += [
            f"Of a broker that the command started:\n{text}" for text in self.trial.reports[-_REPORTS_MAX:]
        ]
        if earlier := len(self.trial.reports[:-_REPORTS_MAX]):
            reports.append(f"{earlier} earlier report(s) are left out")
        if self.trial.lost:
            reports.append(f"{self.trial.lost} broker(s) that the command started ended without a report")
        return "\n\n".join(reports)

    def _variables(self, kafka: Kafka) -> dict[str, str]:
        properties = kafka.brokers[0].data_dir.with_name("client.properties")
        properties.write_text(kafka.login().java_properties, "utf-8")
        variables = kafka._variables() | {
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


def _replay(runs: _Runs, arguments: Sequence[str], fault: Fault, roles: GivenRoles) -> int:
    """Run the command without a fault and with it, and return an exit code, which is not 0 for a finding."""
    print_notice("first a run without the fault, to compare with")
    if code := runs.in_foreground(arguments, None)[0]:
        return code
    baselines = runs.baselines(partial(_Reruns(runs, arguments, math.inf).run, None))
    print_notice(f"now with {fault.option}")
    code = runs.in_foreground(arguments, fault)[0]
    outcome = Outcome(runs.is_hit, f"exit code {code}" if code else None, histories=runs.histories)
    found = assess_outcome(fault, outcome, baselines, roles)
    verdicts = [verdict for verdict in found.verdicts if verdict.sentence]
    for verdict in verdicts:
        click.echo(explain(verdict, outcome), err=True)
    if code and not found.verdicts:
        print_notice(f"exploration does not report this failure; it is {found.clearance}")
    elif not found.verdicts:
        print_notice(f"no finding; the run is {found.clearance}")
    return code or (EXIT_FAILURE if verdicts else 0)


class _Reruns:
    """Runs the command unattended, on any thread. Closing it ends the runs that are under way."""

    def __init__(self, runs: _Runs, arguments: Sequence[str], timeout_s: float) -> None:
        self._runs, self._arguments, self._timeout_s = runs, arguments, timeout_s
        self._is_closed = False

    def close(self) -> None:
        self._is_closed = True

    def run(self, fault: Fault | None, is_certain: IsCertain | None = None) -> Outcome:
        if self._is_closed:
            raise SystemExit(EXIT_FAILURE)
        runs = replace(self._runs)
        with runs.one(fault) as (kafka, variables):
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


def _explore(
    runs: _Runs,
    arguments: tuple[str, ...],
    budget: int,
    timeout_s: float,
    accepted: Sequence[str],
    *,
    scope: Scope,
    jobs: int,
    report_path: Path | None,
) -> int:
    """Rerun the command with up to `budget` faults, and return an exit code.

    It is 1 if no fault hit a request, a fault gave a finding that is not accepted, or the command failed
    without any.
    """

    def replay(fault: Fault) -> str:
        return shlex.join(["barnabas", "run", *_given_options(), "--fault", fault.option, "--", *arguments])

    def show(text: str) -> None:
        shown.append(text)
        click.echo(f"explore: {text}", err=True)

    seen, lost, shown = runs.seen, runs.trial.lost, list[str]()
    with closing(_Reruns(runs, arguments, timeout_s)) as reruns, exiting_at_stop_signals():
        baselines = runs.baselines(partial(reruns.run, None))
        plan = choose(seen, baselines, scope)
        findings = search(
            plan.faults,
            budget,
            run=reruns.run,
            run_until=reruns.run,
            name=lambda one: one.option,
            replay=replay,
            show=show,
            accepted=accepted,
            baselines=baselines,
            scope=scope,
            jobs=jobs,
        )
    del shown[: None if findings.is_repeatable else -1]  # the page has the summary, and why it had to stop
    show(totals(findings, "the command"))
    for fault, *others in findings.by_cause():
        click.echo(
            f"  {findings.headline(fault)}\n    {replay(for_replay(fault, findings.broken[fault]))}", err=True
        )
        if others:
            click.echo(f"    The same cause shows with: {fault_options(others)}", err=True)
    summary = Summary(findings, plan, seen, scope, "--explore-{}", "--explore-role ")
    for text in (*summary.notes(accepted), *summary.gaps()):
        show(text)
    if lost:
        show(f"not explored: {lost} broker(s) that ended without giving their request counts")
    if findings.is_repeatable and not (findings.tried or findings.broken):
        hint = "choose other kinds or filters" if by_api(seen) and not plan.faults else _CACHE_HINT
        show(f"the command sent no request that a fault could hit; {hint}")
    if report_path:
        section = page.Section(shlex.join(arguments), shown, page.found(findings, replay))
        page.write(report_path, [section.html()])
    return 0 if findings.is_repeatable and findings.tried and not findings.broken else EXIT_FAILURE


def _given_options() -> Iterator[str]:
    context = click.get_current_context()
    for option in context.command.params:
        if (name := str(option.name)) in _NOT_REPLAYED or not _is_given(name):
            continue
        for value in context.params[name] if option.multiple else [context.params[name]]:
            yield option.opts[0]
            if value is not True:
                yield "=".join(value) if isinstance(value, tuple) else str(value)
