"""The click command tree; each subcommand's module is imported when it is used.

An error that the user can fix is one line on standard error and an exit code. A traceback means a bug.
"""

import importlib
import io
import logging
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any, NoReturn, TextIO

import click

from barnabas import __version__, native
from barnabas.cli.escaping import visible
from barnabas.cli.exit_codes import EXIT_FAILURE, EXIT_INTERRUPTED
from barnabas.cli.output import print_warning
from barnabas.client.errors import ClientError
from barnabas.system.journal import is_journal, with_priority

_COMMANDS = {
    "cluster": (
        "barnabas.cli.cluster",
        "Run a local cluster, grow a broker into one, and check, balance or recover any.",
    ),
    "acls": ("barnabas.cli.acls", "List, add and remove ACLs."),
    "backup": ("barnabas.cli.backup", "Back up a standalone broker, running or stopped."),
    "configs": ("barnabas.cli.configs", "List, describe and alter configuration."),
    "consume": ("barnabas.cli.consume", "Read records from a topic."),
    "doctor": ("barnabas.cli.doctor_command", "Check and repair data directories."),
    "dump-log": ("barnabas.cli.dump_log", "Show and check the files of a log."),
    "explain": ("barnabas.cli.explain.command", "Explain why a group is stuck, or how a fetch is handled."),
    "faults": ("barnabas.cli.faults", "Inject faults into a test broker."),
    "groups": ("barnabas.cli.groups", "List, describe, reset and delete groups."),
    "log-dirs": ("barnabas.cli.log_dirs", "Show log directories and move partitions between them."),
    "transactions": (
        "barnabas.cli.transactions",
        "List and describe transactions, find hanging ones and abort them.",
    ),
    "produce": ("barnabas.cli.produce", "Write records to a topic."),
    "quotas": ("barnabas.cli.quotas", "List, set and delete client quotas."),
    "redrive": ("barnabas.cli.redrive", "Send dead letters back to where they came from."),
    "resend": ("barnabas.cli.resend", "Write a record again, unchanged or edited."),
    "restore": ("barnabas.cli.backup:restore_command", "Restore a standalone broker from a backup."),
    "run": ("barnabas.cli.run", "Run a command against a temporary broker."),
    "schemas": ("barnabas.cli.schemas", "List, show, compare, register, check and delete schemas."),
    "serve": ("barnabas.cli.serve_command", "Run a broker."),
    "test-server": (
        "barnabas.cli.control_server",
        "Serve test brokers to the Java, Go and Node.js libraries.",
    ),
    "topics": ("barnabas.cli.topics", "List, create, describe, alter, purge and delete topics."),
    "users": ("barnabas.cli.users", "List, create and delete SCRAM users."),
    "wait": ("barnabas.cli.wait", "Wait until a cluster serves clients."),
}

_KAFKA_SCRIPTS = {
    "broker-api-versions": "cluster describe",
    "console-consumer": "consume",
    "console-producer": "produce",
    "console-share-consumer": "consume",
    "consumer-groups": "groups",
    "delete-records": "topics purge",
    "get-offsets": "topics describe",
    "metadata-quorum": "cluster describe",
    "server-start": "serve",
    "share-groups": "groups",
    "streams-groups": "groups",
}
"""Apache Kafka's scripts, without `kafka-`, whose command has another name here."""


def is_command(name: str) -> bool:
    return name in _COMMANDS


def _meant_command(word: str) -> str | None:
    """Return the command for one of Apache Kafka's scripts, or for a misspelt name."""
    from difflib import get_close_matches

    name = word.removeprefix("kafka-").removesuffix(".sh")
    near = get_close_matches(name, [*_COMMANDS, *_KAFKA_SCRIPTS], n=1, cutoff=0.8)
    return _KAFKA_SCRIPTS.get(near[0], near[0]) if near else None


def _kafka_hint(error: click.NoSuchOption) -> str | None:
    """Say what stands here for an option of Apache Kafka's scripts."""
    if error.ctx is None:
        return None
    command, path, word = error.ctx.command, error.ctx.command_path, error.option_name.removeprefix("--")
    if isinstance(command, click.Group):
        if word in command.list_commands(error.ctx):
            return f"Use `{path} {word}`."
        if word in ("bootstrap-server", "topic", "group"):
            return f"Name a command first: {', '.join(command.list_commands(error.ctx))}."
    if path.endswith("topics alter") and word in ("config", "delete-config"):
        change = "--set KEY=VALUE" if word == "config" else "--delete KEY"
        return f"Use `barnabas configs alter topics TOPIC {change}`."
    arguments = [one.human_readable_name for one in command.params if isinstance(one, click.Argument)]
    if word in ("topic", "group") and any(word.upper() in name for name in arguments):
        return f"Give the name as an argument: `{path} {word.upper()}`."
    return None


def _warn_of_repeats(command: click.Command, args: list[str]) -> None:
    """Warn of each option that takes one value and has several, because click silently keeps the last."""
    context = click.Context(command, resilient_parsing=True)
    _, rest, given = command.make_parser(context).parse_args(list(args))
    for option in dict.fromkeys(given):
        takes_one = isinstance(option, click.Option) and not (
            option.multiple or option.is_flag or option.count
        )
        if takes_one and given.count(option) > 1:
            print_warning(f"{max(option.opts, key=len)} takes one value, so only the last one counts")
    if isinstance(command, click.Group) and rest and (chosen := command.get_command(context, rest[0])):
        _warn_of_repeats(chosen, rest[1:])


class CommandFailed(click.ClickException):
    """A failure that is printed as one line on standard error, with exit code 1."""

    exit_code = EXIT_FAILURE

    def show(self, file: Any = None) -> None:
        line = with_priority(f"barnabas: {visible(self.format_message())}", logging.ERROR)
        click.echo(line, file=file or sys.stderr, err=True)


class _UsageFailed(CommandFailed):
    exit_code = click.UsageError.exit_code


@contextmanager
def _usage_errors_with_priority() -> Iterator[None]:
    """In systemd's journal, report a usage error like other failures. click's own lines have no priority."""
    try:
        yield
    except click.UsageError as error:
        if is_journal():
            raise _UsageFailed(error.format_message()) from None
        raise


def _discard(stream: TextIO) -> None:
    """Redirect a stream to /dev/null, or Python would report its error again when it flushes at exit."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), stream.fileno())


def exit_for_full_disk(error: OSError) -> NoReturn:
    with suppress(OSError):  # standard error may be on the same disk
        file = f" {error.filename}" if error.filename else ""
        CommandFailed(f"cannot write{file}: {error.strerror}").show()
    for stream in filter(None, (sys.stdout, sys.stderr)):
        try:
            stream.flush()
        except OSError:
            _discard(stream)
    sys.exit(EXIT_FAILURE)


class LazyGroup(click.Group):
    """The root command: imports a subcommand only when it is used, and turns errors into exit codes."""

    def list_commands(self, ctx: click.Context) -> list[str]:  # noqa: ARG002
        return sorted(_COMMANDS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:  # noqa: ARG002
        found = _COMMANDS.get(cmd_name)
        if found is None:
            return None
        module, _, name = found[0].partition(":")
        command = getattr(importlib.import_module(module), name or "command")
        assert isinstance(command, click.Command)
        return command

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        if not is_command(args[0]) and not ctx.resilient_parsing and (meant := _meant_command(args[0])):
            ctx.fail(f"No such command {args[0]!r}. Did you mean `barnabas {meant}`?")
        name, command, rest = super().resolve_command(ctx, args)
        if command is not None and not ctx.resilient_parsing:
            _warn_of_repeats(command, rest)
        return name, command, rest

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        with formatter.section("Commands"):
            formatter.write_dl([(name, _COMMANDS[name][1]) for name in self.list_commands(ctx)])

    @_usage_errors_with_priority()
    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        return super().parse_args(ctx, args)

    @_usage_errors_with_priority()
    def invoke(self, ctx: click.Context) -> Any:
        if isinstance(sys.stdout, io.TextIOWrapper):
            sys.stdout.reconfigure(errors="backslashreplace")  # for names that the locale cannot show
        try:
            return super().invoke(ctx)
        except click.UsageError as error:
            if isinstance(error, click.NoSuchOption) and (hint := _kafka_hint(error)):
                raise click.UsageError(f"No such option {error.option_name}. {hint}", error.ctx) from None
            if type(error) in (click.UsageError, click.BadParameter, click.NoSuchOption):  # not a help page
                vars(error)["message"] = visible(error.message)
            raise
        except ClientError as error:
            raise CommandFailed(str(error)) from error
        except BrokenPipeError:  # the output pipe was closed (`| head`)
            _discard(sys.stdout)
            ctx.exit(EXIT_FAILURE)
        except KeyboardInterrupt:
            ctx.exit(EXIT_INTERRUPTED)


def _show_version(context: click.Context, _option: click.Parameter, is_given: bool) -> None:
    if is_given and not context.resilient_parsing:
        click.echo(f"barnabas, version {__version__}")
        if native.fallback_notice:
            click.echo(native.fallback_notice, err=True)
        context.exit()


@click.group(
    cls=LazyGroup,
    context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100},
    epilog="Exit codes: 0 success, 1 failure, 2 usage error, 3 and 4 see --check, 130 interrupted.",
)
@click.option(
    "--version",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=_show_version,
    help="Show the version and exit.",
)
def root() -> None:
    """A message broker that speaks Apache Kafka's wire protocol, and the tools to use it.

    \b
    Examples:
      barnabas serve --ephemeral
      barnabas topics create orders --partitions 3
      barnabas configs alter topics orders --set retention.ms=7d
      echo hello | barnabas produce orders
      barnabas consume orders --from-beginning --exit-at-end
      barnabas groups describe billing

    Every option for a duration takes forms such as 90s, 10m, 1h30m and PT10M. An option for a TIME takes
    them too, meaning that long ago, and also ISO 8601 or milliseconds since 1970.

    Completion: eval "$(_BARNABAS_COMPLETE=bash_source barnabas)" (or zsh_source, fish_source).
    """
