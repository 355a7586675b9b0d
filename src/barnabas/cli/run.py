"""`barnabas run`: runs a command against a temporary broker."""

import math
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import replace
from functools import partial
from typing import Any

import click

from barnabas.cli.escaping import visible
from barnabas.cli.exit_codes import EXIT_FAILURE
from barnabas.cli.options import Duration, KeyValue
from barnabas.cli.output import print_error, print_notice, print_warning, warn_once
from barnabas.cli.run_command import run_in_foreground
from barnabas.cli.serve_options import parse_topics
from barnabas.exploration import driver
from barnabas.exploration.front_ends.command import Reruns, Runs, explore_command
from barnabas.exploration.judging.roles import GivenRoles
from barnabas.exploration.options import COMMAND, Options, options_of_command
from barnabas.exploration.planning.fault import Fault
from barnabas.exploration.planning.plan import KINDS
from barnabas.exploration.reporting import page
from barnabas.exploration.reporting.findings import (
    Outcome,
    explain,
    uncompared,
)
from barnabas.exploration.running import shared_trial
from barnabas.exploration.running.expectation import Expectation
from barnabas.system.processes import split_command
from barnabas.testing.kafka import KafkaBroker, KafkaCluster
from barnabas.testing.node_settings import MECHANISMS, PROTOCOLS
from barnabas.testing.processes import StartupError, now_s
from barnabas.testing.proxy import split_address
from barnabas.testing.seed import command_topics

Kafka = KafkaBroker | KafkaCluster

_OPTION_NAMES = {
    "explore_accept": "accept",
    "explore_budget": "budget",
    "explore_timeout": "timeout",
    "explore_kinds": "kinds",
    "explore_topic": "topics",
    "explore_client": "clients",
    "explore_role": "roles",
    "explore_jobs": "jobs",
    "explore_report": "report",
    "explore_strict": "strict",
    "verbose": "verbose",
}
"""The parameters of an exploration, with their names in the configuration file."""

_OF_EXPLORATION = tuple(name for name in _OPTION_NAMES if name != "explore_role")
_NOT_REPLAYED = ("arguments", "explore", *_OF_EXPLORATION)
_OF_ANY_BROKER = (*_NOT_REPLAYED, "fault", "report", "explore_role")
# A command that needs one of these fails without it. Without any other option, it may pass and prove nothing.
_PROVISIONS = ("topics", "seed", "port", "container_listener", "console", "schema_registry")
_SPLIT_HINT = (
    "the command started a broker of its own, and also used the one in KAFKA_BOOTSTRAP_SERVERS, which Spring "
    "binds to kafka.bootstrap-servers. If it passes alone, unset that variable: "
    "barnabas run -- env -u KAFKA_BOOTSTRAP_SERVERS COMMAND"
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
    "--mutual-tls", is_flag=True, help="Use TLS and require a client certificate, which the command gets."
)
@click.option(
    "--kerberos",
    is_flag=True,
    help="Start a Kerberos realm. The command gets its default user in KRB5_CONFIG, KRB5_CLIENT_KTNAME, "
    "KRB5CCNAME, JAVA_TOOL_OPTIONS, KAFKA_SASL_KERBEROS_SERVICE_NAME, KAFKA_SASL_KERBEROS_PRINCIPAL, "
    "KAFKA_SASL_KERBEROS_KEYTAB and KAFKA_SASL_KERBEROS_MIN_TIME_BEFORE_RELOGIN.",
)
@click.option(
    "--oauth",
    is_flag=True,
    help="Start an OAuth token endpoint. The command gets it in KAFKA_SASL_OAUTHBEARER_TOKEN_ENDPOINT_URL, "
    "KAFKA_SASL_OAUTHBEARER_CLIENT_ID, KAFKA_SASL_OAUTHBEARER_CLIENT_SECRET, KAFKA_SASL_OAUTHBEARER_METHOD "
    "and JAVA_TOOL_OPTIONS.",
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
    "--explore-strict",
    is_flag=True,
    help="Explore, and also fail for each difference and each gap that is not accepted.",
)
@click.option("-v", "--verbose", is_flag=True, help="While exploring, show the result of each run.")
@click.option(
    "--explore-budget",
    type=click.IntRange(1),
    default=50,
    show_default=True,
    metavar="N",
    help="The most runs to plan. Faults that share a run count once.",
)
@click.option(
    "--explore-timeout",
    type=Duration("s", click.FloatRange(0, 86_400, min_open=True)),
    default=60,
    show_default=True,
    metavar="SECONDS",
    help="A rerun fails after this long plus twice the time of the first run.",
)
@click.option(
    "--explore-accept",
    multiple=True,
    metavar="FINDING",
    help="A cause, fault, difference or gap that does not fail the run. FAULT* covers every position. "
    "May be repeated.",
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
    help="Say which groups or client ids are the service or the test, which topics are input, output, "
    "internal or a table_topic, or which table is a test_table. May be repeated.",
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
    fault: str | None = None,
    arguments: tuple[str, ...],
    **given: Any,
) -> None:
    """Run a command against a temporary broker, and exit with the command's exit code.

    The command finds the broker in KAFKA_BOOTSTRAP_SERVERS and KAFKA_SECURITY_PROTOCOL. Where they apply, it
    also gets KAFKA_SASL_MECHANISM, KAFKA_SASL_USERNAME, KAFKA_SASL_PASSWORD, KAFKA_SSL_CA_LOCATION,
    KAFKA_SSL_CERTIFICATE_LOCATION, KAFKA_SSL_KEY_LOCATION, KAFKA_CONTAINER_BOOTSTRAP_SERVERS,
    BARNABAS_CONTROLLER_ADDRESS and BARNABAS_CONSOLE_URL. Other barnabas commands that it runs, including
    `barnabas faults`, use that broker by default.

    --report, --explore and --fault also cover the brokers that the command starts with a testing library.
    The other options do not.

    \b
    Examples:
      barnabas run --topic orders:3 -- npm test
      barnabas run --brokers 3 -- go test ./...
      barnabas run --port 9092 --seed seed.toml -- mvn verify
      barnabas run --explore-strict -- go test -count=1 ./...
    """
    explored = {option: given.pop(name, None) for name, option in _OPTION_NAMES.items()}
    explored = {option: explored[option] for name, option in _OPTION_NAMES.items() if _is_given(name)}
    explore |= "strict" in explored
    _check_combinations(click.get_current_context().params | {"explore": explore})
    try:
        declared = command_topics(parse_topics(topics), os.environ, brokers, _warn)
        options = {key: value for key, value in given.items() if value is not None}
        options |= {"topics": declared, "config": dict(overrides)}
        options["broker_config"] = _by_broker(broker_overrides)
        options["controller_config"] = dict(controller_overrides)
        make = partial(KafkaBroker, **options) if brokers == 1 else partial(KafkaCluster, brokers, **options)
        make()
        injected = None if fault is None else Fault.parse(fault)
        exploration = Options(spelling=COMMAND)
        if explore or fault:
            exploration = options_of_command(COMMAND, arguments, **explored)
        if explore and exploration.report_path:
            page.prepare(str(exploration.report_path))
        if (
            explore
            and exploration.jobs > 1
            and (given.get("port") or ":" in (given.get("container_listener") or ""))
        ):
            raise ValueError("--explore-jobs cannot be combined with a fixed port")
    except ValueError as error:
        raise click.UsageError(str(error)) from None
    is_judged = injected is not None and injected.needs_comparison
    runs = Runs(
        make=make,
        options=options,
        warn=warn_once(),
        wants_reports=report,
        wants_histories=explore or is_judged,
    )
    runs.services, runs.proxies = [_words("--service", text) for text in services], proxies
    runs.observers = [_words("--observe", text) for text in observers]
    try:
        if injected and is_judged:
            code = _replay(runs, arguments, injected, exploration.scope.roles)
        else:
            code = _run(runs, arguments, exploration if explore else None, injected)
    except StartupError as error:
        _print_startup_error(error)
        code = EXIT_FAILURE
    click.get_current_context().exit(code)


def _print_startup_error(error: StartupError) -> None:
    reason, *log_lines = str(error).split("\n")
    print_error(reason)
    for line in log_lines:
        click.echo(visible(line), err=True)


def _check_combinations(given: Mapping[str, Any]) -> None:
    explore, fault = given.get("explore"), given.get("fault")
    if explore and fault:
        raise click.UsageError("--fault cannot be combined with --explore")
    if not explore and (any(map(_is_given, _OF_EXPLORATION)) or (given.get("explore_role") and not fault)):
        raise click.UsageError("--verbose and the --explore-* options need --explore")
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
    print_warning(text)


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


def _in_foreground(
    runs: Runs, arguments: Sequence[str], expectation: Expectation, fault: Fault | None
) -> tuple[int, float]:
    """Run the command with the terminal; return its exit code and the seconds that it took."""
    with runs.one(expectation, fault) as (kafka, variables):
        if runs.options.get("console"):
            print_notice(f"console on {kafka.console_url}")
        began_s = now_s()
        code = run_in_foreground(arguments, variables)
        seconds = now_s() - began_s
        if fault or not code:
            kafka.settle()
        runs.collect(kafka)
        if code and (runs.wants_reports or runs.services):
            click.echo(runs.report(kafka), err=True)
    _check_options_applied(runs.trial, has_passed=not code)
    if code and not fault and runs.trial.guests and runs.trial.is_used:
        _warn(_SPLIT_HINT)
    if fault and fault.is_injected and not runs.is_hit and not runs.trial.lost:
        _warn(f"no request met the fault {fault.option}")
    return code, seconds


def _run(runs: Runs, arguments: Sequence[str], options: Options | None, fault: Fault | None) -> int:
    """Run the command, and explore it if there are options for that. Return the exit code."""
    code, seconds = _in_foreground(runs, arguments, Expectation(), fault)
    if fault and runs.is_hit:
        print_notice(uncompared(has_failed=bool(code)))
    if code or not options:
        return code
    start = ["barnabas", "run", *_given_options()]
    has_passed = explore_command(
        runs, arguments, options, start=start, first_run_s=seconds, echo=partial(click.echo, err=True)
    )
    return 0 if has_passed else EXIT_FAILURE


def _replay(runs: Runs, arguments: Sequence[str], fault: Fault, roles: GivenRoles) -> int:
    """Run the command without a fault and with it, and return an exit code, which is not 0 for a finding."""
    print_notice("first a run without the fault, to compare with")
    if first_code := _in_foreground(runs, arguments, Expectation(), None)[0]:
        return first_code
    code = 0
    reruns = Reruns(runs, arguments, math.inf)
    test = reruns.passed_test(print_notice)

    def rerun(expectation: Expectation, injected: Fault | None, _: object) -> Outcome:
        nonlocal code
        if not injected:
            return test.rerun(expectation, None, None)
        code, _ = _in_foreground(runs, arguments, expectation, injected)
        return Outcome(runs.is_hit, f"exit code {code}" if code else None, histories=runs.histories)

    with closing(reruns):
        outcome, found = driver.replay(replace(test, rerun=rerun), fault, roles)
    verdicts = [verdict for verdict in found.verdicts if verdict.sentence]
    for verdict in verdicts:
        click.echo(explain(verdict, outcome), err=True)
    if code and not found.verdicts:
        print_notice(f"exploration does not report this failure; it is {found.clearance}")
    elif not found.verdicts:
        print_notice(f"no finding; the run is {found.clearance}")
    return code or (EXIT_FAILURE if verdicts else 0)


def _given_options() -> Iterator[str]:
    context = click.get_current_context()
    for option in context.command.params:
        if (name := str(option.name)) in _NOT_REPLAYED or not _is_given(name):
            continue
        for value in context.params[name] if option.multiple else [context.params[name]]:
            yield option.opts[0]
            if value is not True:
                yield "=".join(value) if isinstance(value, tuple) else str(value)
