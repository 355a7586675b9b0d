"""`barnabas schemas`: subjects, their versions and their compatibility, in a schema registry."""

import functools
import sys
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import click

from barnabas.base.quantities import counted
from barnabas.cli.command_config import command_config_option
from barnabas.cli.escaping import visible
from barnabas.cli.exit_codes import EXIT_INCOMPATIBLE
from barnabas.cli.options import BootstrapServers, Duration, ParamType, output_option
from barnabas.cli.output import Column, print_json, print_line, print_notice, print_table, print_warning
from barnabas.cli.registry_connection import connect_registry
from barnabas.cli.root import CommandFailed
from barnabas.cli.schema_options import REGISTRY_VARIABLE, read_schema_file
from barnabas.operations.registry.difference import difference, extra_lines, shown_text
from barnabas.operations.registry.errors import RegistryError
from barnabas.operations.registry.model import LEVELS, Reference, Schema
from barnabas.operations.registry.subjects import Subjects, SubjectVersion

Command = Callable[..., None]

_VERSION = click.IntRange(1, 2**31 - 1)


class _ReferenceType(ParamType):
    """An option type for NAME=SUBJECT:VERSION."""

    name = "reference"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Reference:
        name, _, target = value.partition("=")
        subject, _, number = target.rpartition(":")
        if not (name and subject and number.isascii() and number.isdigit()):
            self.fail(f"{value!r} is not NAME=SUBJECT:VERSION", param, ctx)
        return Reference(name, subject, int(number))


def _with_registry(function: Command) -> Command:
    """Add the options that find the registry, and pass the function its `Subjects`."""

    @functools.wraps(function)
    def call(*, schema_registry: str, timeout: float, **arguments: Any) -> None:
        del arguments["bootstrap_server"]  # `connect_registry` reads it from the context
        try:
            function(Subjects(connect_registry(schema_registry, timeout)), **arguments)
        except RegistryError as error:
            raise CommandFailed(str(error)) from None

    timeout_option = click.option(
        "--timeout", type=Duration("s", click.FloatRange(min=0.1)), default=30.0, show_default=True,
        metavar="SECONDS", help="How long to wait for the registry.",
    )  # fmt: skip
    url_option = click.option(
        "--schema-registry", metavar="URL", default="http://localhost:8081", show_default=True,
        envvar=REGISTRY_VARIABLE,
        help=f"The registry, or else {REGISTRY_VARIABLE}, or else schema.registry.url of --command-config.",
    )  # fmt: skip
    broker_option = click.option(
        "--bootstrap-server", "-b", type=BootstrapServers(), default="localhost:9092", show_default=True,
        envvar="BARNABAS_BOOTSTRAP_SERVER", help="A registry on one of these hosts gets the Kafka login.",
    )  # fmt: skip
    return url_option(broker_option(command_config_option(timeout_option(output_option(call)))))


def _schema_file(function: Command) -> Command:
    """Add the argument FILE and the option --reference, and pass the function the `schema`."""

    @functools.wraps(function)
    def call(*, file: Path, references: tuple[Reference, ...], **arguments: Any) -> None:
        function(schema=replace(read_schema_file(file), references=references), **arguments)

    reference_option = click.option(
        "--reference", "references", type=_ReferenceType(), multiple=True, metavar="NAME=SUBJECT:VERSION",
        help="A registered schema that FILE uses, under the name of its type or import.",
    )  # fmt: skip
    return click.argument("file", type=click.Path(dir_okay=False, path_type=Path))(reference_option(call))


@click.group()
def command() -> None:
    """List, show, compare, register, check and delete the schemas in a registry."""


@command.command("list")
@click.argument("subject", required=False)
@_with_registry
def list_schemas(registry: Subjects, *, subject: str | None, output: str) -> None:
    """List the subjects, or the versions of SUBJECT.

    \b
    Examples:
      barnabas schemas list
      barnabas schemas list orders-value --output json
    """
    if subject is None:
        names = registry.names()
        if output == "json":
            print_json(names)
        elif names:
            click.echo("\n".join(map(visible, names)))
        return
    rows = [_summary(registry.version(subject, number)) for number in registry.numbers(subject)]
    if output == "json":
        print_json(rows)
        return
    columns = (
        Column(heading="Version", number=True),
        Column(heading="Id", number=True),
        Column(heading="Type"),
    )
    print_table(columns, [(row["version"], row["id"], row["type"]) for row in rows])


@command.command()
@click.argument("subject")
@click.argument("version", type=_VERSION, required=False)
@_with_registry
def show(registry: Subjects, *, subject: str, version: int | None, output: str) -> None:
    """Print a version of SUBJECT, by default the latest.

    \b
    Examples:
      barnabas schemas show orders-value
      barnabas schemas show orders-value 1 > order.avsc
    """
    found = registry.version(subject, version or "latest")
    if output == "json":
        print_json(_summary(found) | found.schema.to_json())
        return
    click.echo(shown_text(found.schema))
    for line in extra_lines(found.schema):
        print_notice(line)


@command.command()
@click.argument("subject")
@click.argument("old", type=_VERSION, required=False)
@click.argument("new", type=_VERSION, required=False)
@_with_registry
def diff(registry: Subjects, *, subject: str, old: int | None, new: int | None, output: str) -> None:
    """Show the difference between two versions of SUBJECT. NEW is the latest, and OLD the one before it.

    \b
    Examples:
      barnabas schemas diff orders-value
      barnabas schemas diff orders-value 1 3
    """
    after = registry.version(subject, new or "latest")
    if old is None:
        old = max((number for number in registry.numbers(subject) if number < after.version), default=None)
    if old is None:
        raise CommandFailed(f"{subject} has only version {after.version}")
    lines = difference(registry.version(subject, old).schema, after.schema)
    if output == "json":
        print_json({"subject": subject, "old": old, "new": after.version, "lines": lines})
        return
    print_line(f"--- {subject} version {old}")
    print_line(f"+++ {subject} version {after.version}")
    if lines:
        click.echo("\n".join(lines))


@command.command()
@click.argument("subject")
@_schema_file
@_with_registry
def register(registry: Subjects, *, subject: str, schema: Schema, output: str) -> None:
    """Register the schema in FILE under SUBJECT. Its name must end in .avsc, .proto or .json.

    A .json file is a JSON Schema, unless it has types that only Avro has.

    \b
    Examples:
      barnabas schemas register orders-value order.avsc
      barnabas schemas register orders-value order.proto --reference money.proto=money:1
    """
    found, is_new = registry.register(subject, schema)
    if output == "json":
        print_json(_summary(found) | {"is_new": is_new})
    else:
        verb = "registered" if is_new else "already registered as"
        print_line(f"{verb} version {found.version} of {subject}, with id {found.id}")


@command.command()
@click.argument("subject")
@_schema_file
@_with_registry
def check(registry: Subjects, *, subject: str, schema: Schema, output: str) -> None:
    """Check whether SUBJECT would accept the schema in FILE, without registering it.

    The exit code is 0 if it is compatible, 3 if it is not, and 1 if the check failed.

    \b
    Example:
      barnabas schemas check orders-value order.avsc
    """
    level, exists = registry.level(subject)[0], bool(registry.numbers_if_any(subject))
    # Registering a schema that the subject has changes nothing, whatever its later versions are.
    problems = [] if exists and registry.find(subject, schema) else registry.problems(subject, schema)
    if not exists:
        print_warning(f"there is no subject {subject}, so any valid schema is compatible")
    if output == "json":
        print_json(
            {"subject": subject, "compatibility": level, "is_compatible": not problems, "problems": problems}
        )
    else:
        print_line(f"{'not compatible' if problems else 'compatible'} with {subject} ({level})")
        for problem in problems:
            print_line(f"  {problem}")
    if problems:
        click.get_current_context().exit(EXIT_INCOMPATIBLE)


@command.command()
@click.argument("subject", required=False)
@click.option(
    "--set", "level", type=click.Choice(LEVELS, case_sensitive=False), metavar="LEVEL",
    help=f"Change it to one of {', '.join(LEVELS)}.",
)  # fmt: skip
@click.option("--unset", is_flag=True, help="Let SUBJECT follow the registry's level again.")
@_with_registry
def compatibility(
    registry: Subjects, *, subject: str | None, level: str | None, unset: bool, output: str
) -> None:
    """Show or set the compatibility level of SUBJECT, or of the whole registry.

    \b
    Examples:
      barnabas schemas compatibility
      barnabas schemas compatibility orders-value --set FULL_TRANSITIVE
    """
    if unset and (level or subject is None):
        raise click.UsageError("--unset needs SUBJECT, and excludes --set")
    if subject is not None and not registry.numbers_if_any(subject):
        print_warning(f"there is no subject {subject} yet")
    if level:
        registry.set_level(subject, level)
    elif unset and subject is not None:
        registry.unset_level(subject)
    found, is_inherited = registry.level(subject)
    if output == "json":
        print_json({"subject": subject, "compatibility": found, "is_inherited": is_inherited})
    else:
        print_line(f"{found} (the registry's level)" if is_inherited else found)


@command.command()
@click.argument("subject")
@click.argument("version", type=_VERSION, required=False)
@click.option(
    "--permanent", is_flag=True, help="Also remove the schemas, so their records cannot be decoded."
)
@click.option("--confirm", metavar="SUBJECT", help="Skip the prompt by giving the subject's name again.")
@_with_registry
def delete(
    registry: Subjects,
    *,
    subject: str,
    version: int | None,
    permanent: bool,
    confirm: str | None,
    output: str,
) -> None:
    """Delete a version of SUBJECT, or all its versions. It asks for the subject's name.

    Stored records can still be decoded, unless the deletion is permanent.

    \b
    Examples:
      barnabas schemas delete orders-value 3
      barnabas schemas delete orders-value --permanent --confirm orders-value
    """
    if confirm is None and (output == "json" or not sys.stdin.isatty()):
        raise click.UsageError("repeat the subject's name with --confirm")

    def chosen() -> list[int]:
        return [
            one for one in registry.numbers_if_any(subject, with_deleted=permanent) if version in (None, one)
        ]

    if not (numbers := chosen()):
        raise CommandFailed(
            f"there is no subject {subject}" if version is None else f"{subject} has no version {version}"
        )
    what = (
        f"{counted(len(numbers), 'version')} of {subject}"
        if version is None
        else f"version {version} of {subject}"
    )
    if confirm is None:
        loss = " Their records can then no longer be decoded." if permanent else ""
        confirm = click.prompt(f"This deletes {visible(what)}.{loss} Type the subject's name", err=True)
        if chosen() != numbers:
            raise CommandFailed(f"{subject} has changed since the question; nothing was deleted")
    if subject not in (confirm, confirm.strip()):
        raise CommandFailed(f"the confirmation is not the subject's name, {subject}; nothing was deleted")
    if set(numbers) & set(registry.numbers_if_any(subject)):
        registry.delete(subject, version, permanent=False)
    if permanent:
        registry.delete(subject, version, permanent=True)
    if left := set(numbers) & set(chosen()):
        raise CommandFailed(f"the registry accepted the deletion, but still lists version {min(left)}")
    if output == "json":
        print_json({"subject": subject, "versions": numbers, "permanent": permanent})
    else:
        print_line(f"deleted {what}{' permanently' if permanent else ''}")


def _summary(found: SubjectVersion) -> dict[str, Any]:
    return {"subject": found.subject, "version": found.version, "id": found.id, "type": found.schema.type}
