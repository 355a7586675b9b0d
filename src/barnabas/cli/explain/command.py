"""`barnabas explain`: shows step by step how the broker would serve a request.

A running broker is queried through its admin socket, so the result reflects its in-memory sessions, recent
batches and watermarks. With --data-dir, the broker's startup code reads only the files and changes nothing.
"""

import os
from collections.abc import Callable
from typing import Any

import click

from barnabas.cli.command_config import command_config_option
from barnabas.cli.explain.group import explain_group
from barnabas.cli.explain.output import print_explanation
from barnabas.cli.explain.share import explain_share
from barnabas.cli.explain.source import explain_directory, explain_running, list_sessions
from barnabas.cli.options import (
    Bootstrap,
    BootstrapServers,
    Duration,
    ParamType,
    UncheckedTopicName,
    output_option,
)
from barnabas.cli.output import Column, print_json, print_table
from barnabas.cli.serve_options import ServeOptions

FETCH_VERSION_MAX = 18


class SessionName(ParamType):
    name = "ID:EPOCH"

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> tuple[int, int]:
        if isinstance(value, tuple):
            return value
        session_id, colon, epoch = str(value).partition(":")
        try:
            return int(session_id), int(epoch) if colon else int("")
        except ValueError:
            self.fail(f"{value!r} is not ID:EPOCH, two numbers", param, ctx)


@click.group()
def command() -> None:
    """Explain why a group is stuck, or how a fetch is handled."""


command.add_command(explain_group)
command.add_command(explain_share)


def _request_options(decorated: Callable[..., Any]) -> Callable[..., Any]:
    options = [
        click.option("--isolation", type=click.Choice(["read_uncommitted", "read_committed"]),
                     default="read_uncommitted", show_default=True, help="The isolation level."),
        click.option("--max-bytes", type=int, default=52_428_800, show_default=True,
                     help="Size limit of the response."),
        click.option("--partition-max-bytes", type=int, default=1_048_576, show_default=True,
                     help="Size limit for this partition."),
        click.option("--min-bytes", type=int, default=1, show_default=True,
                     help="Wait until this many bytes are available."),
        click.option("--max-wait-ms", type=Duration("ms", click.INT), metavar="MS", default=500,
                     show_default=True, help="The longest time to wait for --min-bytes."),
        click.option("--leader-epoch", type=int, default=-1, help="The client's current leader epoch."),
        click.option("--last-fetched-epoch", type=int, default=-1,
                     help="The leader epoch of the last fetched record, as followers send it."),
        click.option("--replica-id", type=int, default=-1, help="The follower's node id; -1: a consumer."),
        click.option("--session", type=SessionName(), default=(0, -1),
                     help="Fetch session to continue; 0:0 creates one, 0:-1 uses none (the default)."),
        click.option("--version", "api_version", type=click.IntRange(4, FETCH_VERSION_MAX),
                     default=FETCH_VERSION_MAX, show_default=True, help="Version of the Fetch API."),
        click.option("--user", metavar="NAME", help="Apply this user's ACLs and quotas."),
        click.option("--client-id", metavar="ID", help="Apply this client id's quotas and link limit."),
        click.option("--client-host", metavar="ADDRESS", help="For ACLs and the link.  [default: 127.0.0.1]"),
    ]  # fmt: skip
    for option in reversed(options):
        decorated = option(decorated)
    return decorated


@command.command("fetch")
@click.argument("topic", type=UncheckedTopicName())
@click.argument("partition", type=click.IntRange(min=0))
@click.argument("offset", type=int)
@_request_options
@click.option(
    "--bootstrap-server", "-b", type=BootstrapServers(), envvar="BARNABAS_BOOTSTRAP_SERVER",
    help="The address of a broker on this machine.",
)  # fmt: skip
@click.option("--data-dir", metavar="DIR[,DIR...]", help="Read these log directories instead of a broker.")
@click.option("--config", metavar="FILE", help="With --data-dir: the broker's server.properties.")
@command_config_option
@output_option
def explain_fetch(
    *,
    topic: str,
    partition: int,
    offset: int,
    bootstrap_server: Bootstrap | None,
    data_dir: str | None,
    config: str | None,
    output: str,
    isolation: str,
    api_version: int,
    **limits: Any,
) -> None:
    """Show how a Fetch request for TOPIC's PARTITION at OFFSET would be handled.

    Each line is one step of the read path: session, bounds, segment, index entry, batch headers, the slice of
    the file, and whether the response is sent now or delayed. Each step names its fetch rule.
    The command queries the broker that runs on the default data directory, or else the one at
    localhost:9092; with --data-dir, it reads the files and changes nothing, even if a broker is running.

    \b
    Examples:
      barnabas explain fetch orders 0 1234
      barnabas explain fetch orders 0 1234 --min-bytes 1048576 --max-wait-ms 3000
      barnabas explain fetch orders 0 1234 --isolation read_committed --output json
      barnabas explain fetch orders 0 1234 --data-dir /var/lib/barnabas
    """
    given_by = click.get_current_context().get_parameter_source("bootstrap_server")
    if data_dir is not None and given_by is click.core.ParameterSource.COMMANDLINE:
        raise click.UsageError(
            "--data-dir reads files, --bootstrap-server queries a broker: give one of them"
        )
    if config is not None and data_dir is None:
        raise click.UsageError("--config requires --data-dir")
    query = {
        "topic": topic,
        "partition": partition,
        "offset": offset,
        "version": api_version,
        "read_committed": isolation == "read_committed",
        **{name: value for name, value in limits.items() if value is not None},
    }
    if data_dir is not None:
        paths = ",".join(os.path.abspath(path) for path in data_dir.split(","))
        options = ServeOptions(config=config, overrides=(f"log.dirs={paths}",))
        if os.path.isdir(data_dir):  # one literal path, as for serve
            options = ServeOptions(config=config, data_dir=data_dir)
        explanation = explain_directory(options, query)
    else:
        explanation = explain_running(bootstrap_server, query)
    if output == "json":
        print_json(explanation)
    else:
        print_explanation(explanation)


@command.command("sessions")
@click.option(
    "--bootstrap-server", "-b", type=BootstrapServers(), envvar="BARNABAS_BOOTSTRAP_SERVER",
    help="The address of a broker on this machine.",
)  # fmt: skip
@command_config_option
@output_option
def explain_sessions(*, bootstrap_server: Bootstrap | None, output: str) -> None:
    """List the incremental fetch sessions of a running broker (KIP-227).

    NEXT EPOCH is what the session's next request must send; a follower's session cannot be evicted by
    a consumer's. `barnabas explain fetch --session ID:EPOCH` shows the response to a session's next fetch.

    \b
    Examples:
      barnabas explain sessions
      barnabas explain sessions -b localhost:9092 --output json
    """
    found = list_sessions(bootstrap_server)
    if output == "json":
        print_json(found)
        return
    numbers = ("id", "next epoch", "partitions", "age s", "idle s")
    columns = [Column(heading=heading, number=True) for heading in numbers]
    columns += [Column(heading=heading) for heading in ("type", "client id", "client host")]
    print_table(
        columns,
        [
            (
                session["id"],
                session["epoch"],
                session["size"],
                session["age_ms"] // 1000,
                session["idle_ms"] // 1000,
                "follower" if session["privileged"] else "consumer",
                session["client_id"],
                session["client_host"],
            )
            for session in found
        ],
    )
