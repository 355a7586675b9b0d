"""`--schema-registry`, `--proto` and the formats of numbers: the options that decode and encode records."""

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Literal

import click

from barnabas.cli.output import print_warning
from barnabas.cli.root import CommandFailed
from barnabas.client.key_formats import KEY_FORMATS
from barnabas.client.number_formats import NUMBER_FORMATS, NumberFormat

if TYPE_CHECKING:
    from barnabas.operations.registry.client import RegistryClient
    from barnabas.operations.registry.formats.protobuf_files import LocalMessage
    from barnabas.operations.registry.model import Schema

REGISTRY_VARIABLE = "BARNABAS_SCHEMA_REGISTRY"

MapEntries = Literal["counted", "skipped"] | None


registry_option = click.option(
    "--schema-registry",
    metavar="URL",
    envvar=REGISTRY_VARIABLE,
    callback=lambda _context, _parameter, url: url or None,
    help="Convert between JSON and Avro, Protobuf or JSON Schema records with this registry, or else with "
    f"{REGISTRY_VARIABLE}, or else with schema.registry.url of --command-config, which also has its login. "
    "Only this option makes `consume` decode into a pipe or a file.",
)


def is_registry_implied() -> bool:
    """Whether the registry comes from the environment or from --command-config.

    Such a registry gives way to options that exclude it.
    """
    source = click.get_current_context().get_parameter_source("schema_registry")
    return source in (click.core.ParameterSource.ENVIRONMENT, click.core.ParameterSource.DEFAULT_MAP)


_proto_option = click.option(
    "--proto",
    "protos",
    type=click.Path(exists=True, path_type=Path),
    multiple=True,
    help="Use Protobuf without a registry, by a .proto file, a folder of them or a descriptor set.",
)


def registry_options(command: Callable[..., None]) -> Callable[..., None]:
    map_entries_option = click.option(
        "--map-entries",
        type=click.Choice(["counted", "skipped"]),
        help="Whether Protobuf map fields count in the index of a nested message. Python and Go count them, "
        "JavaScript skips them, and Java does either.",
    )
    return registry_option(map_entries_option(command))


def proto_options(command: Callable[..., None]) -> Callable[..., None]:
    for part, default in (("value", "the only one"), ("key", "keys are not decoded")):
        command = click.option(
            f"--{part}-message",
            metavar="NAME",
            help=f"With --proto: the {part}'s message.  [default: {default}]",
        )(command)
    return _proto_option(command)


def format_options(command: Callable[..., None]) -> Callable[..., None]:
    command = click.option(
        "--value-format",
        type=click.Choice(["text", *NUMBER_FORMATS], case_sensitive=False),
        metavar="FORMAT",
        help=f"The values' type, as Java's serializers write it: {', '.join(NUMBER_FORMATS)}.  "
        "[default: text]",
    )(command)
    return click.option(
        "--key-format",
        type=click.Choice(list(KEY_FORMATS), case_sensitive=False),
        metavar="FORMAT",
        help="The keys' type, as for --value-format. For the windowed keys of Kafka Streams, time-window or "
        "session-window, or with an inner type such as time-window:long.  [default: text]",
    )(command)


def number_formats(key: str | None, value: str | None) -> dict[str, NumberFormat]:
    """Return the formats that `format_options` choose for "key" and "value"."""
    chosen = {"key": KEY_FORMATS[key or "text"].number, "value": NUMBER_FORMATS.get(value or "text")}
    return {part: number for part, number in chosen.items() if number is not None}


def local_messages(paths: Sequence[Path], key: str | None, value: str | None) -> dict[str, LocalMessage]:
    """Return the messages that `proto_options` choose for "key" and "value"."""
    if not paths:
        if key or value:
            raise click.UsageError(f"--{'key' if key else 'value'}-message needs --proto")
        return {}
    _require_packages("--proto")
    from barnabas.operations.registry.formats.protobuf_files import LocalMessages

    try:
        messages = LocalMessages(paths)
    except ValueError as error:
        raise CommandFailed(f"--proto: {error}") from None
    for problem in messages.problems:
        print_warning(f"--proto: a file is skipped: {problem}")
    found = {}
    for part, name in (("key", key), ("value", value)):
        try:
            if name or (part == "value" and not key):
                found[part] = messages.find(name or None)
        except ValueError as error:
            raise click.UsageError(f"--{part}-message: {error}") from None
    return found


def _require_packages(option: str) -> None:
    from barnabas.operations.registry.formats import missing_packages

    if missing := missing_packages():
        raise CommandFailed(f"{option} needs {missing}")


def registry_client(url: str, timeout_s: float) -> RegistryClient:
    """Return a client that can parse schemas, which needs the `registry` extra."""
    from barnabas.cli.registry_connection import connect_registry

    if is_registry_implied() and (problem := _implied_registry_problem()):
        raise CommandFailed(f"{problem}. To do without the registry, add --schema-registry ''")
    _require_packages("--schema-registry")
    return connect_registry(url, timeout_s)


def optional_registry(url: str | None) -> str | None:
    """Return `url`, or warn and return None if no option asks for that registry and it cannot be used."""
    if url is not None and is_registry_implied() and (problem := _implied_registry_problem()):
        print_warning(f"records are not decoded, because {problem}")
        return None
    return url


def _implied_registry_problem() -> str:
    from barnabas.operations.registry.formats import missing_packages

    missing = missing_packages()
    return missing and f"the schema registry of {REGISTRY_VARIABLE} or --command-config needs {missing}"


def decoding_options(command: Callable[..., None]) -> Callable[..., None]:
    return format_options(registry_options(proto_options(command)))


def encoding_options(command: Callable[..., None]) -> Callable[..., None]:
    for part, default in (("key", "keys are not encoded"), ("value", "TOPIC-value")):
        command = click.option(
            f"--{part}-message", metavar="NAME", help="The Protobuf message.  [default: a schema's first]"
        )(command)
        command = click.option(
            f"--{part}-schema",
            type=click.Path(exists=True, dir_okay=False, path_type=Path),
            help="Register this .avsc, .proto or .json file under the subject, and encode with it.",
        )(command)
        command = click.option(
            f"--{part}-subject",
            metavar="NAME",
            help=f"Encode {part}s with this subject's latest schema.  [default: {default}]",
        )(command)
    command = click.option(
        "--trust-schema-ids",
        is_flag=True,
        default=None,
        help="JSON lines with a schema id but no schema fingerprint come from this registry.",
    )(command)
    return format_options(registry_options(_proto_option(command)))


def read_schema_file(path: Path) -> Schema:
    from barnabas.operations.registry.schema_files import read_schema

    try:
        return read_schema(path)
    except (OSError, ValueError) as error:
        raise CommandFailed(f"cannot read {path}: {error}") from None
