"""`barnabas faults`: fault injection for tests in any language."""

import os
from collections.abc import Callable
from typing import Any

import click

from barnabas.cli.options import Duration, UncheckedTopicName, bootstrap_option, connect, output_option
from barnabas.cli.output import Column, print_json, print_line, print_table
from barnabas.cli.root import CommandFailed
from barnabas.net.local_client import CommandError, NoBrokerError, ask, socket_path
from barnabas.protocol import messages
from barnabas.protocol.api_keys import ApiKey
from barnabas.testing.faults import Faults, widen_existing
from barnabas.testing.inspection import describe_rule
from barnabas.testing.kinds import ACTIONS, REQUIRED, AddPartitions, FaultKind

_DURATION = Duration("s", click.FLOAT)
_ARGUMENT_TYPES = {"seconds": _DURATION, "topic": UncheckedTopicName()}
_SECONDS = click.Argument(["seconds"], type=_DURATION)
_MATCH = (
    click.Option(["--topic"], type=UncheckedTopicName(), help="Only requests for this topic."),
    click.Option(["--client-id"], help="Only requests from this client."),
    click.Option(["--group"], help="Only requests for this group."),
    click.Option(["--after"], type=int, help="Let this many matching requests pass first."),
    click.Option(
        ["--from-record"], type=int, help="Begin at the request that stores or commits this record."
    ),
    click.Option(["--times"], type=int, help="Stop after this many hits on a broker."),
    click.Option(["--probability"], type=float, help="Hit this share of the requests, from 0 to 1."),
    click.Option(["--seed"], type=int, help="Seed for --probability.  [default: 0]"),
)


def _parameters(kind: type[FaultKind]) -> list[click.Parameter]:
    own: list[click.Parameter] = [
        click.Option([f"--{one.name}", one.field], default=one.default, show_default=True, help=one.option)
        if one.option
        else click.Argument(
            [one.field], type=_ARGUMENT_TYPES.get(one.name, one.type), required=one.default is REQUIRED
        )
        for one in kind.arguments
    ]
    return own + [one for one in _MATCH if one.name in set(kind.filters) - {each.name for each in own}]


@click.group("faults")
def command() -> None:
    """Inject faults into a local broker that was started with `serve --testing` or `barnabas run`.

    Adding a rule prints its id.

    \b
    Examples:
      barnabas faults drop-response Produce --times 1
      barnabas faults error OffsetCommit NOT_COORDINATOR --probability 0.2
      barnabas faults list
    """


def _target(function: Callable[..., None]) -> Callable[..., None]:
    return click.option(
        "--data-dir",
        "data_dirs",
        type=click.Path(),
        multiple=True,
        envvar="BARNABAS_TESTING_DIRS",
        help="The broker's first log directory; may be repeated. Default: found through --bootstrap-server.",
    )(bootstrap_option(function))


def _send(
    arguments: dict[str, Any], *, data_dirs: tuple[str, ...], **connection: Any
) -> list[dict[str, Any]]:
    """Send a `faults` command to each broker; return the fault rules, with their hits summed over brokers."""
    source = click.get_current_context().get_parameter_source
    if source("bootstrap_server") is click.core.ParameterSource.COMMANDLINE is not source("data_dirs"):
        data_dirs = ()
    rules: dict[tuple[int, str], dict[str, Any]] = {}
    try:
        for path in [socket_path(path) for path in data_dirs] or _discover(**connection):
            for rule in ask(path, "faults", arguments, timeout_s=min(connection["timeout"], 1e6))["rules"]:
                total = rules.setdefault((rule["id"], describe_rule(rule)), rule | {"hits": 0})
                total["hits"] += rule["hits"]
    except (NoBrokerError, CommandError) as error:
        raise CommandFailed(str(error)) from None
    return list(rules.values())


def _discover(**connection: Any) -> list[str]:
    with connect(**connection) as cluster:
        request = messages.DescribeLogDirsRequest(topics=[])
        responses = [
            cluster.request_broker(one, ApiKey.DESCRIBE_LOG_DIRS, request) for one in cluster.broker_ids()
        ]
    paths = [socket_path(result.log_dir) for response in responses for result in response.results]
    if found := [path for path in paths if os.path.exists(path)]:
        return found
    raise CommandFailed("the broker's admin socket was not found; it must run on this machine as your user")


def _add_rule_command(kind: type[FaultKind]) -> None:
    parameters = _parameters(kind)

    @command.command(kind.action.replace("_", "-"), params=list(parameters), help=kind.__doc__)
    @_target
    def add(**given: Any) -> None:
        fields = {one.name: value for one in parameters if (value := given.pop(str(one.name))) is not None}
        print_line(str(_send({"add": {"action": kind.action} | fields}, **given)[-1]["id"]))


for _kind in ACTIONS.values():
    if _kind is not AddPartitions:
        _add_rule_command(_kind)


@command.command("add-partitions", params=_parameters(AddPartitions), help=AddPartitions.__doc__)
@bootstrap_option
def add_partitions(topic: str, count: int | None, **connection: Any) -> None:
    # The rule comes first, and goes to the same address: a broker that is not for tests refuses it.
    fields = {"action": "add_partitions", "topic": topic, "count": count}
    rule = _send({"add": fields}, data_dirs=(), **connection)[-1]
    with connect(**connection) as cluster:
        widen_existing(cluster, topic, rule["count"])
    print_line(str(rule["id"]))


@command.command("advance-clock", params=[_SECONDS], help=Faults.advance_clock.__doc__)
@_target
def advance_clock(seconds: float, **target: Any) -> None:
    _send({"advance_clock": seconds}, **target)


@command.command("clear")
@click.argument("rule", type=int, required=False)
@_target
def clear(rule: int | None, **target: Any) -> None:
    """Remove the rule with this id, or all rules."""
    _send({"clear": True} if rule is None else {"remove": rule}, **target)


@command.command("list")
@output_option
@_target
def list_rules(output: str, **target: Any) -> None:
    """List the rules and their hits."""
    rules = _send({}, **target)
    if output == "json":
        print_json(rules)
    else:
        columns = [Column(heading=heading) for heading in ("Id", "Hits", "Rule")]
        print_table(columns, [(rule["id"], rule["hits"], describe_rule(rule)) for rule in rules])
