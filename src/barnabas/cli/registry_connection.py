"""A command's client of a schema registry, with the login that --command-config has for its address."""

import click

from barnabas.cli.command_config import client_options, login_hosts, registry_properties
from barnabas.operations.registry.client import RegistryClient
from barnabas.operations.registry.login import registry_login, registry_url


def connect_registry(url: str, timeout_s: float) -> RegistryClient:
    """Return a client for the value of --schema-registry. It sends nothing until its first request."""
    try:
        parts = registry_url(url)
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint="--schema-registry") from None
    security, brokers = client_options().get("security"), login_hosts()
    try:
        login = registry_login(parts, registry_properties(), security and security.credentials, brokers)
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint="--command-config") from None
    return RegistryClient(url, min(timeout_s, 3600), login)
