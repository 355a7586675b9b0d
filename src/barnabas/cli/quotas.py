"""`barnabas quotas`: client quotas."""

from collections.abc import Callable
from typing import Any

import click

from barnabas.base.errors import ApiError
from barnabas.cli.options import Bootstrap, KeyValue, bootstrap_option, connect, output_option
from barnabas.cli.output import Column, print_json, print_line, print_table
from barnabas.cli.root import CommandFailed
from barnabas.client import security
from barnabas.metadata.security_records import QuotaEntity
from barnabas.quotas.entities import ENTITY_TYPES, check_quota, entity_text


def _entity_options[Command: Callable[..., Any]](decorated: Command) -> Command:
    decorated = bootstrap_option(decorated)
    for kind in reversed(ENTITY_TYPES):
        decorated = click.option(
            f"--default-{kind}", is_flag=True, help=f"Each {kind} without a quota of its own."
        )(decorated)
        decorated = click.option(f"--{kind}", metavar=kind.upper(), help=f"This {kind}.")(decorated)
    return decorated


def _entity(options: dict[str, Any], *, required: bool = True) -> QuotaEntity:
    entity = []
    for kind in sorted(ENTITY_TYPES):
        name, is_default = (options[f"{prefix}{kind.replace('-', '_')}"] for prefix in ("", "default_"))
        if is_default and name is not None:
            raise click.UsageError(f"give only one of --{kind} and --default-{kind}")
        if is_default or name is not None:
            entity.append((kind, name.removeprefix("User:") if name and kind == "user" else name))
    if required and not entity:
        raise click.UsageError("give --user, --client-id, --ip or one of the --default options")
    return tuple(entity)


@click.group()
def command() -> None:
    """List, set and delete client quotas."""


@command.command("list")
@_entity_options
@output_option
def list_quotas(*, bootstrap_server: Bootstrap, timeout: float, output: str, **options: Any) -> None:
    """List all quotas, or those that are set for an entity."""
    wanted = set(_entity(options, required=False))
    with connect(bootstrap_server, timeout) as cluster:
        found = sorted(
            (one for one in security.list_quotas(cluster).items() if wanted <= set(one[0])), key=str
        )
    if output == "json":
        print_json([{"entity": dict(entity), "quotas": values} for entity, values in found])
    else:
        rows = [
            (entity_text(entity), key, f"{values[key]:.15g}")
            for entity, values in found
            for key in sorted(values)
        ]
        print_table(
            [Column(heading="Entity"), Column(heading="Quota"), Column(heading="Value", number=True)], rows
        )


@command.command("set")
@click.argument("quotas", nargs=-1, required=True, type=KeyValue(), metavar="KEY=VALUE...")
@_entity_options
def set_quotas(
    *, quotas: tuple[tuple[str, str], ...], bootstrap_server: Bootstrap, timeout: float, **options: Any
) -> None:
    """Set quotas, which apply on each broker separately.

    Users and client ids take producer_byte_rate, consumer_byte_rate, request_percentage and
    controller_mutation_rate. Addresses take connection_creation_rate.

    \b
    Examples:
      barnabas quotas set --user alice producer_byte_rate=1048576
      barnabas quotas set --default-user --client-id batch consumer_byte_rate=5e6
      barnabas quotas set --default-ip connection_creation_rate=20
    """
    entity, values = _entity(options), {}
    for key, text in quotas:
        try:
            values[key] = float(text)
            check_quota(entity, key, values[key])
        except ValueError:
            raise click.UsageError(f"{key}: {text!r} is not a number") from None
        except ApiError as error:
            raise click.UsageError(str(error.message)) from None
    with connect(bootstrap_server, timeout) as cluster:
        security.alter_quotas(cluster, entity, values)
    print_line(f"Set {', '.join(values)} for {entity_text(entity)}.")


@command.command()
@click.argument("keys", nargs=-1)
@_entity_options
def delete(*, keys: tuple[str, ...], bootstrap_server: Bootstrap, timeout: float, **options: Any) -> None:
    """Delete the named quotas of an entity, or all of them."""
    entity = _entity(options)
    with connect(bootstrap_server, timeout) as cluster:
        present = security.list_quotas(cluster).get(entity, {})
        if (missing := [key for key in keys if key not in present]) or not present:
            raise CommandFailed(f"{entity_text(entity)} has no {', '.join(missing) or 'quotas'}")
        security.alter_quotas(cluster, entity, dict.fromkeys(keys or present))
    print_line(f"Deleted {', '.join(keys or present)} for {entity_text(entity)}.")
