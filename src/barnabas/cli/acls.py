"""`barnabas acls`: access control lists."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from enum import IntEnum
from ipaddress import ip_network
from itertools import product
from typing import Any

import click

from barnabas.cli.options import (
    Bootstrap,
    UncheckedTopicName,
    bootstrap_option,
    connect,
    filter_option,
    output_option,
)
from barnabas.cli.output import Column, print_json, print_table, print_warning
from barnabas.cli.root import CommandFailed
from barnabas.client import security
from barnabas.security.acls import ANY, MATCH, WILDCARD, Acl, AclFilter, Pattern, Permission
from barnabas.security.resources import CLUSTER_NAME, Operation, Resource

_PRODUCER = {
    Resource.TOPIC: (Operation.WRITE, Operation.DESCRIBE, Operation.CREATE),
    Resource.TRANSACTIONAL_ID: (Operation.WRITE, Operation.DESCRIBE),
}
_CONSUMER = {Resource.TOPIC: (Operation.READ, Operation.DESCRIBE), Resource.GROUP: (Operation.READ,)}
_FIELDS = ("principal", "permission", "operation", "resource_type", "resource_name", "pattern_type", "host")


def _word(kind: type[IntEnum], number: int) -> str:
    return next((one.name.lower().replace("_", "-") for one in kind if one == number), str(number))


_OPERATIONS = {_word(Operation, one): one for one in Operation}


@dataclass(frozen=True, slots=True, kw_only=True)
class _Selection:
    user: tuple[str, ...]
    topic: tuple[str, ...]
    group: tuple[str, ...]
    transactional_id: tuple[str, ...]
    delegation_token: tuple[str, ...] = ()
    token_owner: tuple[str, ...] = ()
    cluster: bool
    prefixed: bool
    operation: tuple[str, ...]
    producer: bool
    consumer: bool
    host: tuple[str, ...]
    deny: bool

    def resources(self) -> list[tuple[Resource, str]]:
        names = {
            Resource.TOPIC: self.topic,
            Resource.GROUP: self.group,
            Resource.TRANSACTIONAL_ID: self.transactional_id,
            Resource.DELEGATION_TOKEN: self.delegation_token,
            Resource.USER: [
                name if name == WILDCARD else f"User:{name.removeprefix('User:')}"
                for name in self.token_owner
            ],
            Resource.CLUSTER: (CLUSTER_NAME,) * self.cluster,
        }
        return [(kind, name) for kind, own in names.items() for name in own]

    def filters(self, pattern: int = Pattern.LITERAL, permission: int = Permission.ALLOW) -> list[AclFilter]:
        """Return an ACL filter for each combination of resource, user, host and operation.

        --prefixed overrides `pattern`, and --deny overrides `permission`.
        """
        resources: list[tuple[Any, str | None]] = [*self.resources()] or [(ANY, None)]
        principals: list[str | None] = [f"User:{name.removeprefix('User:')}" for name in self.user]
        filters = []
        for (kind, name), principal, host in product(resources, principals or [None], self.host or [None]):
            operations: list[int] = [_OPERATIONS[word] for word in self.operation]
            operations += _PRODUCER.get(kind, ()) * self.producer + _CONSUMER.get(kind, ()) * self.consumer
            if not operations and (self.producer or self.consumer):
                raise click.UsageError(
                    "--producer goes with --topic and --transactional-id, --consumer with --topic and --group"
                )
            own = (
                Pattern.PREFIXED
                if self.prefixed and kind != Resource.CLUSTER
                else ANY
                if name is None
                else pattern
            )
            filters += [
                AclFilter(
                    kind, name, own, principal, host, operation, Permission.DENY if self.deny else permission
                )
                for operation in operations or [ANY]
            ]
        return filters


def _selection_options[Command: Callable[..., Any]](decorated: Command) -> Command:
    options = [
        click.option("--user", multiple=True, metavar="NAME", help="A user, or * for all."),
        click.option(
            "--topic",
            type=UncheckedTopicName("*"),
            multiple=True,
            metavar="NAME",
            help="A topic, or * for all.",
        ),
        click.option("--group", multiple=True, metavar="NAME", help="A group, or * for all."),
        click.option("--transactional-id", multiple=True, metavar="ID", help="An id, or * for all."),
        click.option("--delegation-token", multiple=True, metavar="ID", help="A token's id, or * for all."),
        click.option(
            "--token-owner",
            multiple=True,
            metavar="NAME",
            help="A user whose tokens are created or described, or * for all.",
        ),
        click.option("--cluster", is_flag=True, help="The cluster itself."),
        click.option("--prefixed", is_flag=True, help="The resource names are prefixes."),
        filter_option("--operation", "operation", list(_OPERATIONS), "One of"),
        click.option("--producer", is_flag=True, help="The operations that a producer needs."),
        click.option("--consumer", is_flag=True, help="The operations that a consumer needs."),
        click.option("--host", multiple=True, metavar="ADDRESS", help="A client IP address or CIDR range."),
        click.option("--deny", is_flag=True, help="ACLs that deny. A denial overrides every permission."),
    ]
    decorated = bootstrap_option(output_option(decorated))
    for option in reversed(options):
        decorated = option(decorated)
    return decorated


@click.group()
def command() -> None:
    """List, add and remove ACLs. Options with a value can be repeated."""


@command.command("list")
@_selection_options
def list_acls(*, bootstrap_server: Bootstrap, timeout: float, output: str, **options: Any) -> None:
    """List ACLs. For a resource, this includes the prefixes and wildcards that apply to it."""
    filters = _Selection(**options).filters(MATCH, ANY)
    with connect(bootstrap_server, timeout) as cluster:
        _print((acl for one in filters for acl in security.list_acls(cluster, one)), output)


@command.command()
@_selection_options
def add(*, bootstrap_server: Bootstrap, timeout: float, output: str, **options: Any) -> None:
    """Add an ACL for each combination of user, resource, operation and host.

    \b
    Examples:
      barnabas acls add --user alice --producer --topic orders
      barnabas acls add --user bob --consumer --topic shop. --group shop. --prefixed
      barnabas acls add --user '*' --deny --operation all --topic audit --host 10.0.0.7
    """
    options["host"] = options["host"] or (WILDCARD,)
    chosen = _Selection(**options)
    if not (chosen.user and chosen.resources() and (chosen.operation or chosen.producer or chosen.consumer)):
        raise click.UsageError("give --user, a resource, and --operation, --producer or --consumer")
    for host in set(chosen.host) - {WILDCARD}:
        try:
            ip_network(host, strict=False)
        except ValueError:
            raise click.BadParameter(f"{host} is not an IP address or range", param_hint="--host") from None
    for _, name in chosen.resources():
        if WILDCARD in name and (chosen.prefixed or name != WILDCARD):
            print_warning(f"the * in {name} is no wildcard; give a prefix without it and --prefixed")
    if chosen.consumer and not chosen.group:
        print_warning("a consumer in a group also needs --group")
    acls = [Acl._make(one) for one in chosen.filters()]
    with connect(bootstrap_server, timeout) as cluster:
        security.create_acls(cluster, acls)
    _print(acls, output)


@command.command()
@_selection_options
def remove(*, bootstrap_server: Bootstrap, timeout: float, output: str, **options: Any) -> None:
    """Remove and print the ACLs that match. Denials are removed only with --deny.

    \b
    Examples:
      barnabas acls remove --user alice --producer --topic orders
      barnabas acls remove --user bob
    """
    chosen = _Selection(**options)
    if not (chosen.user or chosen.resources()):
        raise click.UsageError("give --user or a resource")
    with connect(bootstrap_server, timeout) as cluster:
        removed = security.delete_acls(cluster, chosen.filters())
    if not removed:
        raise CommandFailed("no ACL matches; see `barnabas acls list`")
    _print(removed, output)


def _print(acls: Iterable[Acl], output: str) -> None:
    rows = [
        (
            acl.principal,
            _word(Permission, acl.permission_type),
            _word(Operation, acl.operation),
            _word(Resource, acl.resource_type),
            acl.resource_name,
            _word(Pattern, acl.pattern_type),
            acl.host,
        )
        for acl in sorted(set(acls))
    ]
    if output == "json":
        print_json([dict(zip(_FIELDS, row, strict=True)) for row in rows])
    else:
        print_table([Column(heading=field.replace("_", " ").capitalize()) for field in _FIELDS], rows)
