"""Command lines as Kafka's scripts take them, and their exit codes: 1 for every error."""

import importlib
from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Any, Final

import click

from barnabas import __version__
from barnabas.cli import options
from barnabas.cli.command_config import override_properties, read_command_config
from barnabas.cli.container.links import TOOLS
from barnabas.cli.exit_codes import EXIT_FAILURE, EXIT_INTERRUPTED, EXIT_OK
from barnabas.cli.options import Bootstrap, BootstrapServers, KeyValue
from barnabas.cli.output import print_error, print_notice, print_warning
from barnabas.client.cluster import Cluster
from barnabas.client.errors import ClientError

TIMEOUT_S: Final = 60.0
"""The Java client's default.api.timeout.ms. Init steps rely on it while their broker starts."""

_KAFKA_VERSION: Final = "4.4.0"


def connect(servers: Bootstrap, timeout_s: float = TIMEOUT_S) -> Cluster:
    return options.connect(servers, timeout_s, hint="")


def run_tool(name: str, arguments: Sequence[str]) -> int:
    """Run one of TOOLS and return its exit code."""
    module, attribute, own_command = TOOLS[name]
    command = getattr(importlib.import_module(f"barnabas.cli.container.{module}"), attribute)
    try:
        return int(command.main(arguments, prog_name=name, standalone_mode=False) or EXIT_OK)
    except click.UsageError as error:
        print_error(f"{name}: {error.format_message()}")
        print_notice(
            f"this image supports what `{name} --help` lists; see also `barnabas {own_command} --help`"
        )
    except (click.ClickException, ClientError) as error:
        print_error(f"{name}: {error}")
    except click.Abort:
        return EXIT_INTERRUPTED
    return EXIT_FAILURE


class Script(click.Command):
    """A command that skips words that belong to no option, as Kafka's do, but with a warning.

    Compose files rely on that: a health check may pass `|| exit 1` without a shell.
    """

    allow_extra_args = True

    def __init__(self, *arguments: Any, **attributes: Any) -> None:
        super().__init__(*arguments, **attributes)
        click.version_option(__version__, message=f"{_KAFKA_VERSION} (Barnabas %(version)s)")(self)

    def invoke(self, ctx: click.Context) -> Any:
        if ctx.args:
            print_warning(f"ignoring the arguments {ctx.args}")
        return super().invoke(ctx)


def single_option[Command: Callable[..., Any]](
    *names: str, **attributes: Any
) -> Callable[[Command], Command]:
    """Add an option that is refused if it is repeated, where click would use only its last value."""
    return click.option(*names, multiple=True, callback=_only_value, **attributes)


def _only_value(_context: click.Context, _option: click.Parameter, values: tuple[Any, ...]) -> Any:
    if len(values) > 1:
        raise click.BadParameter("give it only once")
    return values[0] if values else None


def servers_option[Command: Callable[..., Any]](*names: str) -> Callable[[Command], Command]:
    return single_option(*names, "servers", type=BootstrapServers(), required=True)


def config_option[Command: Callable[..., Any]](*names: str) -> Callable[[Command], Command]:
    """Add our --command-config under these names."""

    def read(context: click.Context, option: click.Parameter, paths: tuple[str, ...]) -> None:
        read_command_config(context, option, _only_value(context, option, paths))

    return click.option(
        *names, "config_file", metavar="FILE", multiple=True, expose_value=False, callback=read
    )


def property_option[Command: Callable[..., Any]](
    name: str, applied: Collection[str]
) -> Callable[[Command], Command]:
    """Add an option for client properties. The command gets those that are `applied`, as `settings`."""

    def read(context: click.Context, _: click.Parameter, pairs: Iterable[tuple[str, str]]) -> dict[str, str]:
        override_properties(context, {key: value for key, value in pairs if key not in applied})
        return {key: value.strip() for key, value in pairs if key in applied}

    return click.option(
        name, "--command-property", "settings", type=KeyValue(), multiple=True, is_eager=True, callback=read
    )


def known_properties(pairs: Iterable[tuple[str, str]], known: Collection[str]) -> dict[str, str]:
    """Return the properties as a dict; raise UsageError for one that is not `known`."""
    properties = dict(pairs)
    if unknown := sorted(properties.keys() - set(known)):
        raise click.UsageError(f"the property {unknown[0]} is not supported, only {', '.join(known)}")
    return properties
