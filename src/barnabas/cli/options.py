"""Options and argument types that several commands share."""

import math
from collections.abc import Callable, Sequence
from typing import IO, TYPE_CHECKING, Any

import click

from barnabas import __version__
from barnabas.base.config_values import config_text
from barnabas.base.time_text import UNIT_MS, doubt_about, parse_duration_ms
from barnabas.cli.command_config import client_options, command_config_option
from barnabas.cli.output import print_notice, print_warning, warn_once
from barnabas.client.address import parse_bootstrap
from barnabas.client.cluster import Cluster
from barnabas.client.errors import ClientError, ConnectionLostError
from barnabas.client.partitioner import PARTITIONERS
from barnabas.metadata.topic_names import topic_name_problem

# ParamType is generic only in newer releases of click, and only for type checkers.
if TYPE_CHECKING:
    ParamType = click.ParamType[Any]
else:
    ParamType = click.ParamType


Bootstrap = list[tuple[str, int]]


class BootstrapServers(ParamType):
    name = "HOST:PORT,..."

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> list[tuple[str, int]]:
        if isinstance(value, list):
            return value
        try:
            return parse_bootstrap(value)
        except ValueError as error:
            self.fail(str(error), param, ctx)


class KeyValue(ParamType):
    name = "KEY=VALUE"

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> tuple[str, str]:
        if isinstance(value, tuple):
            return value
        key, equals, text = value.partition("=")
        if not equals or not key.strip():
            self.fail(f"{value!r} is not KEY=VALUE", param, ctx)
        return key.strip(), text


class ConfigEntry(KeyValue):
    """An option type for KEY=VALUE, where a key that ends in `.ms` or `.bytes` also takes 7d or 1GiB."""

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> tuple[str, str]:
        key, text = super().convert(value, param, ctx)
        try:
            return key, config_text(key, text)
        except ValueError as error:
            self.fail(str(error), param, ctx)


class TopicName(ParamType):
    """An option type for a topic name, whose shell completion queries the broker."""

    name = "topic"

    def shell_complete(self, ctx: click.Context, param: click.Parameter, incomplete: str) -> list[Any]:
        from click.shell_completion import CompletionItem

        del param
        names = completing(ctx, lambda cluster: [topic.name for topic in cluster.topics()])
        return [CompletionItem(name) for name in names if name.startswith(incomplete)]


def warn_of_illegal_topic(name: str) -> None:
    if problem := topic_name_problem(name):
        print_warning(problem)


class UncheckedTopicName(TopicName):
    """A topic name that the command does not look up, so no error would explain an illegal one. It warns.

    Args:
        special: a text that is no topic name, but has a meaning for the option.
    """

    def __init__(self, special: str | None = None) -> None:
        self._special = special

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        del param
        is_completing = ctx is not None and ctx.resilient_parsing
        if value and value != self._special and not is_completing:
            warn_of_illegal_topic(value)
        return value


class GroupName(ParamType):
    """An option type for a group id, whose shell completion queries the broker."""

    name = "group"

    def shell_complete(self, ctx: click.Context, param: click.Parameter, incomplete: str) -> list[Any]:
        from click.shell_completion import CompletionItem

        from barnabas.client.groups import list_groups

        del param
        names = completing(ctx, lambda cluster: [group.group_id for group in list_groups(cluster)])
        return [CompletionItem(name) for name in names if name.startswith(incomplete)]


class Moment(ParamType):
    """An option type for a time, given as epoch milliseconds, in ISO 8601, or as a duration before now.

    Args:
        is_strict: refuse a number that was probably not meant as milliseconds, instead of warning of it.
    """

    name = "time"

    def __init__(self, *, is_strict: bool = False) -> None:
        self._is_strict = is_strict

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> int:
        if isinstance(value, int):
            return value
        from barnabas.cli.record_text import parse_time

        if self._is_strict and (doubt := doubt_about(value)):
            self.fail(doubt, param, ctx)
        try:
            return parse_time(value, (lambda _: None) if ctx and ctx.resilient_parsing else print_notice)
        except ValueError as error:
            self.fail(str(error), param, ctx)


class Duration(ParamType):
    """An option type for a duration such as 10m or PT10M, which it converts to a number of `unit`.

    Args:
        unit: a key of UNIT_MS.
        number: the type of a bare number, which counts `unit`; None refuses one. Its range limits every form.
    """

    name = "duration"

    def __init__(self, unit: str = "ms", number: ParamType | None = None) -> None:
        self._unit_ms = UNIT_MS[unit]
        self._number = number

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        if self._number is not None and _is_number(value):
            return self._number.convert(value, param, ctx)
        if isinstance(value, int):
            return value
        try:
            duration_ms = parse_duration_ms(value)
        except ValueError as error:
            self.fail(str(error), param, ctx)
        whole, rest_ms = divmod(duration_ms, self._unit_ms)
        count = duration_ms / self._unit_ms if rest_ms else whole
        if isinstance(limits := self._number, click.IntRange | click.FloatRange):
            click.FloatRange(limits.min, limits.max, min_open=limits.min_open).convert(count, param, ctx)
        return count


def _is_number(value: Any) -> bool:
    try:
        return not math.isnan(float(value))
    except ValueError:
        return False


def completing(ctx: click.Context, ask: Callable[[Cluster], list[str]]) -> list[str]:
    """Return the shell completions that `ask` gets from the cluster; [] on an error or after a second."""
    bootstrap = ctx.params.get("bootstrap_server") or "localhost:9092"
    try:
        addresses = parse_bootstrap(bootstrap) if isinstance(bootstrap, str) else bootstrap
        with Cluster(
            addresses, software_version=__version__, timeout_s=1.0, **client_options(ctx)
        ) as cluster:
            return ask(cluster)
    except ClientError, ValueError:
        return []


def bootstrap_option[Command: Callable[..., Any]](command: Command) -> Command:
    """Add --bootstrap-server, --command-config and --timeout."""
    command = command_config_option(command)
    command = click.option(
        "--bootstrap-server",
        "-b",
        type=BootstrapServers(),
        default="localhost:9092",
        show_default=True,
        envvar="BARNABAS_BOOTSTRAP_SERVER",
        help="Brokers for the initial connection.",
    )(command)
    return click.option(
        "--timeout",
        type=Duration("s", click.FloatRange(min=0.1)),
        default=30.0,
        show_default=True,
        metavar="SECONDS",
        help="How long to wait and retry when the cluster does not respond.",
    )(command)


partitions_option = click.option(
    "--partition",
    "-p",
    "partitions",
    type=click.IntRange(0),
    multiple=True,
    metavar="N",
    help="Default: all.",
)


partitioner_option = click.option(
    "--partitioner",
    type=click.Choice(PARTITIONERS),
    default="java",
    show_default=True,
    help="Choose a key's partition as these clients do: by murmur2, CRC-32 or FNV-1a.",
)


def letter_options[Command: Callable[..., Any]](command: Command) -> Command:
    """Add the options of the commands that send dead letters to their origins."""
    command = click.option(
        "--group",
        "-g",
        type=GroupName(),
        default="",
        help="The group that keeps which letters were sent.  [default: barnabas-redrive-TOPIC]",
    )(command)
    command = click.option(
        "--partitioner",
        type=click.Choice(("auto", *PARTITIONERS)),
        default="auto",
        show_default=True,
        help="Whose way to choose a key's partition. auto finds the one that fits the destination's keys.",
    )(command)
    command = click.option(
        "--partition-header",
        metavar="NAME",
        default="",
        help="The header of your own dead letters that has the partition to send them to.",
    )(command)
    command = click.option(
        "--topic-header",
        metavar="NAME",
        default="",
        help="The header of your own dead letters that has the origin's topic.",
    )(command)
    return click.option(
        "--superseded", is_flag=True, help="Send a letter even if a compacted topic has a newer value."
    )(command)


def selection_options[Command: Callable[..., Any]](command: Command) -> Command:
    """Add the options for the fields `partitions`, `before_offset` and `before_time_ms` of a `Selection`."""
    command = click.option(
        "--before-time",
        "before_time_ms",
        type=Moment(is_strict=True),
        metavar="TIME",
        help="Stop before the first record at or after TIME, by default in UTC.",
    )(command)
    command = click.option(
        "--before-offset", type=click.IntRange(0), metavar="N", help="Stop before this offset."
    )(command)
    return partitions_option(command)


def output_choice() -> click.Choice[str]:
    return click.Choice(["plain", "json"])


def output_option[Command: Callable[..., Any]](command: Command) -> Command:
    return _output_option(command, "A table, or one JSON document for programs.")


def lines_output_option[Command: Callable[..., Any]](command: Command) -> Command:
    """Add --output plain|json to a command that streams its results."""
    return _output_option(command, "Text for people, or one JSON object per line.")


def _output_option[Command: Callable[..., Any]](command: Command, help_text: str) -> Command:
    return click.option(
        "--output", "-o", type=output_choice(), default="plain", show_default=True, help=help_text
    )(command)


def filter_option[Command: Callable[..., Any]](
    name: str, parameter: str, values: Sequence[str], help_text: str
) -> Callable[[Command], Command]:
    """Return a repeatable option that takes one of `values`, ignoring case. Its help lists them."""
    return click.option(
        name,
        parameter,
        multiple=True,
        metavar=name.removeprefix("--").upper(),
        type=click.Choice(values, case_sensitive=False),
        help=f"{help_text}: {', '.join(values)}.",
    )


def connect(bootstrap_server: Bootstrap, timeout: float, *, hint: str = "; see --timeout") -> Cluster:
    """Return a client of the cluster; nothing is connected yet. `hint` ends the notice of a retry."""
    warn = warn_once()
    limit = "" if math.isinf(timeout) else f" for up to {timeout:g} s"

    def on_retry(error: ClientError) -> None:
        # Connection errors are retried because scripts run commands while their broker is starting.
        if isinstance(error, ConnectionLostError):
            warn(f"{error} (retrying{limit}{hint})")

    return Cluster(
        bootstrap_server,
        software_version=__version__,
        timeout_s=timeout,
        on_retry=on_retry,
        **client_options(),
    )


def file_name(file: IO[bytes] | None) -> str | None:
    """Return the path that a `click.File` parameter opened, or None for standard input or no file."""
    name = getattr(file, "name", None)
    return None if name == "<stdin>" else name
