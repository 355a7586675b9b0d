"""`barnabas run`: runs a command against a temporary broker."""

import os
import signal
import subprocess
import warnings
from contextlib import closing, suppress
from typing import Any

import click

from barnabas.cli.options import KeyValue
from barnabas.cli.output import print_notice
from barnabas.cli.root import CommandFailed
from barnabas.cli.serve_options import parse_topics
from barnabas.testing.kafka import KafkaBroker, KafkaCluster
from barnabas.testing.node_settings import MECHANISMS, PROTOCOLS
from barnabas.testing.processes import StartupError
from barnabas.testing.seed import command_topics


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
@click.option("--console", is_flag=True, help="Serve the web console, and print its address.")
@click.option("--schema-registry", is_flag=True, help="Serve a schema registry at SCHEMA_REGISTRY_URL.")
@click.option("--report", is_flag=True, help="If the command fails, show topics, lag, errors and fetches.")
@click.argument("arguments", metavar="-- COMMAND [ARGS]...", nargs=-1, required=True, type=click.UNPROCESSED)
def command(
    *,
    topics: tuple[str, ...],
    overrides: tuple[tuple[str, str], ...],
    brokers: int,
    report: bool,
    arguments: tuple[str, ...],
    **given: Any,
) -> None:
    """Run a command against a temporary broker, and exit with the command's exit code.

    The command finds the broker in KAFKA_BOOTSTRAP_SERVERS and KAFKA_SECURITY_PROTOCOL. Where they apply, it
    also gets KAFKA_SASL_MECHANISM, KAFKA_SASL_USERNAME, KAFKA_SASL_PASSWORD, KAFKA_SSL_CA_LOCATION,
    KAFKA_CONTAINER_BOOTSTRAP_SERVERS and BARNABAS_CONSOLE_URL. Other barnabas commands that it runs,
    including `barnabas faults`, use that broker by default.

    \b
    Examples:
      barnabas run --topic orders:3 -- npm test
      barnabas run --brokers 3 -- go test ./...
      barnabas run --port 9092 --seed seed.toml -- mvn verify
    """
    try:
        declared = command_topics(parse_topics(topics), os.environ, brokers, _warn)
        options = {key: value for key, value in given.items() if value is not None}
        options |= {"topics": declared, "config": dict(overrides)}
        kafka = KafkaBroker(**options) if brokers == 1 else KafkaCluster(brokers, **options)
    except ValueError as error:
        raise click.UsageError(str(error)) from None
    with warnings.catch_warnings(record=True) as warned:
        try:
            kafka.start()
        except (StartupError, ImportError) as error:
            raise CommandFailed(str(error)) from None
    with closing(kafka):
        for warning in warned:
            _warn(str(warning.message))
        variables = _variables(kafka)
        if given["container_listener"]:
            variables["KAFKA_CONTAINER_BOOTSTRAP_SERVERS"] = kafka.container_bootstrap_servers
        if given["console"]:
            variables["BARNABAS_CONSOLE_URL"] = kafka.console_url
            print_notice(f"console on {kafka.console_url}")
        if given["schema_registry"]:
            variables["SCHEMA_REGISTRY_URL"] = kafka.schema_registry_url
        code = _run(arguments, variables)
        if code and report:
            click.echo(kafka.report(), err=True)
    click.get_current_context().exit(code)


def _warn(text: str) -> None:
    print_notice(f"warning: {text}")


def _variables(kafka: KafkaBroker | KafkaCluster) -> dict[str, str]:
    properties = kafka.brokers[0].data_dir.with_name("client.properties")
    properties.write_text(kafka.login().java_properties)
    return {
        f"KAFKA_{key.upper().replace('.', '_')}": text for key, text in kafka.confluent_config.items()
    } | {
        "BARNABAS_BOOTSTRAP_SERVER": kafka.bootstrap_servers,
        "BARNABAS_COMMAND_CONFIG": str(properties),
        "BARNABAS_TESTING_DIRS": os.pathsep.join(str(node.data_dir) for node in kafka.brokers),
    }


def _run(arguments: tuple[str, ...], variables: dict[str, str]) -> int:
    """Return the exit code as a shell would. The broker outlives the command, also after a signal."""
    child: subprocess.Popen[bytes] | None = None
    early: list[int] = []

    def forward(number: int, _frame: object) -> None:
        if child is None:
            early.append(number)
        elif number != signal.SIGINT or not _is_in_foreground():  # a terminal sends Ctrl-C to both
            child.send_signal(number)

    for stop in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(stop) != signal.SIG_IGN:
            signal.signal(stop, forward)
    try:
        child = subprocess.Popen(arguments, env=os.environ | variables, close_fds=False)
    except OSError as error:
        print_notice(f"cannot run {arguments[0]}: {error.strerror}")
        return 127 if isinstance(error, FileNotFoundError) else 126
    for number in early:
        child.send_signal(number)
    code = child.wait()
    return code if code >= 0 else 128 - code


def _is_in_foreground() -> bool:
    with suppress(OSError), open(os.ctermid(), "rb", buffering=0) as terminal:
        return os.tcgetpgrp(terminal.fileno()) == os.getpgrp()
    return False
