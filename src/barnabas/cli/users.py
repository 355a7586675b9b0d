"""`barnabas users`: SCRAM credentials."""

import secrets
import sys
from typing import BinaryIO

import click

from barnabas.base.text import NotTextError, decode_text
from barnabas.cli.options import Bootstrap, bootstrap_option, connect, file_name, output_option
from barnabas.cli.output import Column, print_json, print_line, print_table, print_warning
from barnabas.cli.root import CommandFailed
from barnabas.client import security
from barnabas.client.lockouts import lockouts
from barnabas.security.sasl.scram import ITERATIONS_MAX, ITERATIONS_MIN, SALT_BYTES, SCRAM

_TEXT_BYTES_MAX = 4096


@click.group()
def command() -> None:
    """List, create and delete SCRAM users."""


@command.command("list")
@bootstrap_option
@output_option
def list_users(*, bootstrap_server: Bootstrap, timeout: float, output: str) -> None:
    """List users and their mechanisms."""
    with connect(bootstrap_server, timeout) as cluster:
        users = security.list_users(cluster)
    rows = [(user, *credential) for user, own in users.items() for credential in own.items()]
    if output == "json":
        print_json([dict(zip(("user", "mechanism", "iterations"), row, strict=True)) for row in rows])
    else:
        print_table(
            [Column(heading="User"), Column(heading="Mechanism"), Column(heading="Iterations", number=True)],
            rows,
        )


@command.command()
@click.argument("name")
@click.option(
    "--password-file", type=click.File("rb"), metavar="FILE", help="Read the password from this file."
)
@click.option("--mechanism", type=click.Choice(list(SCRAM)), help="Allow only this one.  [default: both]")
@click.option(
    "--iterations",
    type=click.IntRange(ITERATIONS_MIN, ITERATIONS_MAX),
    default=ITERATIONS_MIN,
    show_default=True,
    metavar="N",
    help="Rounds of key derivation.",
)
@click.option("--data-dir", metavar="DIR", help="Write to this directory, before the broker's first start.")
@click.option("--config", metavar="FILE", help="The same, for the broker with this server.properties.")
@bootstrap_option
def create(
    *,
    name: str,
    password_file: BinaryIO | None,
    mechanism: str | None,
    iterations: int,
    data_dir: str | None,
    config: str | None,
    bootstrap_server: Bootstrap,
    timeout: float,
) -> None:
    """Create a user, or replace a user's password.

    The password comes from a prompt, standard input or a file, never from the command line.

    \b
    Examples:
      barnabas users create admin --config server.properties
      barnabas users create alice --password-file alice.txt --command-config admin.properties
    """
    if not name or not name.isprintable() or len(name) > _TEXT_BYTES_MAX:
        raise click.BadParameter("a user name must be printable text", param_hint="NAME")
    is_offline = data_dir is not None or config is not None
    given_by = click.get_current_context().get_parameter_source("bootstrap_server")
    if is_offline and given_by is click.core.ParameterSource.COMMANDLINE:
        raise click.UsageError("--data-dir and --config write files, so they exclude --bootstrap-server")
    password, mechanisms = _password(password_file), [mechanism] if mechanism else list(SCRAM)
    now = f"The user now has {' and '.join(mechanisms)}"
    if is_offline:
        path = _create_offline(name, password, mechanisms, iterations, data_dir=data_dir, config=config)
        print_line(f"Set the password of {name} in {path}. {now}.")
        return
    with connect(bootstrap_server, timeout) as cluster:
        for one in mechanisms:
            security.set_password(cluster, name, one, password, iterations)
        for other in SCRAM.keys() - mechanisms:  # or the old password would still work
            if security.delete_credential(cluster, name, other):
                now += f", and no longer {other}. To allow both, leave out --mechanism"
    print_line(f"Set the password of {name}. {now}.")


@command.command()
@click.argument("name")
@click.option("--confirm", metavar="NAME", help="Skip the prompt by giving the user's name again.")
@bootstrap_option
def delete(*, name: str, confirm: str | None, bootstrap_server: Bootstrap, timeout: float) -> None:
    """Delete a user's credentials, delegation tokens and SCRAM connections. ACLs and quotas remain.

    It asks first if the user is this command's own login, the last super user or the brokers' login.
    """
    with connect(bootstrap_server, timeout) as cluster:
        if confirm is None and (reasons := lockouts(cluster, name)):
            confirm = _ask(name, reasons)
        if confirm is not None and confirm.strip() != name.strip():
            raise CommandFailed(f"the confirmation is not the user's name, {name}; nothing was deleted")
        # The mechanism of this login comes last, because a user who deletes itself can send nothing more.
        own = cluster.credentials and cluster.credentials.mechanism
        mechanisms = sorted(SCRAM, key=lambda one: one == own)
        deleted = [security.delete_credential(cluster, name, mechanism) for mechanism in mechanisms]
    if not any(deleted):
        raise CommandFailed(f"there is no user {name}; see `barnabas users list`")
    print_line(f"Deleted user {name}.")


def _ask(name: str, reasons: list[str]) -> str:
    risk = f"deleting {name} can lock out an operator or a broker: {'; '.join(reasons)}"
    advice = f"To replace only the password, use `barnabas users create {name}`"
    if not sys.stdin.isatty():
        raise click.UsageError(f"{risk}. {advice}. To delete the user, add --confirm {name}")
    print_warning(f"{risk}. {advice}")
    return str(click.prompt("To delete the user, type its name", err=True))


def _password(file: BinaryIO | None) -> str:
    if file is None and sys.stdin.isatty():
        return str(click.prompt("Password", hide_input=True, confirmation_prompt=True, err=True))
    content = (file or sys.stdin.buffer).read(_TEXT_BYTES_MAX + 1)
    try:
        password = decode_text(content).rstrip("\r\n") if len(content) <= _TEXT_BYTES_MAX else ""
    except NotTextError as error:
        raise click.UsageError(f"cannot read {file_name(file) or 'the password'}: {error}") from None
    if not password or set(password) & set("\r\n\ufffd"):
        raise click.UsageError(f"the password must be one line of UTF-8, 1 to {_TEXT_BYTES_MAX} bytes long")
    if password != password.strip():
        print_warning("the spaces around the password are part of it")
    return password


def _create_offline(
    name: str,
    password: str,
    mechanisms: list[str],
    iterations: int,
    *,
    data_dir: str | None,
    config: str | None,
) -> str:
    from barnabas.cli.serve import UsageError, settings_of
    from barnabas.cli.serve_options import ServeOptions
    from barnabas.metadata.records import MetadataError
    from barnabas.operations.offline.first_users import add_first_user

    salts = {SCRAM[one]: secrets.token_bytes(SALT_BYTES) for one in mechanisms}
    credentials = [
        scram.record(name, scram.salted(password, salt, iterations), salt, iterations)
        for scram, salt in salts.items()
    ]
    try:
        return add_first_user(settings_of(ServeOptions(config=config, data_dir=data_dir), None), credentials)
    except (UsageError, MetadataError, OSError) as error:
        raise CommandFailed(str(error)) from error
