"""A command's client of a schema registry, with the login that --command-config has for its address."""

from collections.abc import Mapping, Sequence
from functools import partial
from urllib.parse import SplitResult

import click
from click.core import ParameterSource

from barnabas.cli.command_config import client_options, registry_properties
from barnabas.cli.output import print_warning
from barnabas.operations.registry.client import RegistryClient
from barnabas.operations.registry.login import named_urls, origin, registry_login, registry_urls


def connect_registry(url: str, timeout_s: float) -> RegistryClient:
    """Return a client for the value of --schema-registry. It sends nothing until its first request."""
    context, properties = click.get_current_context(), registry_properties()
    source = context.get_parameter_source("schema_registry")
    try:
        urls = registry_urls(url)
    except ValueError as error:
        if source is ParameterSource.DEFAULT_MAP:
            raise click.BadParameter(f"schema.registry.url: {error}", param_hint="--command-config") from None
        raise click.BadParameter(str(error), param_hint="--schema-registry") from None
    security = client_options().get("security")
    login_for = partial(
        registry_login,
        properties=properties,
        kafka=security and security.credentials,
        brokers=[host for host, _ in context.params.get("bootstrap_server") or ()],
    )
    try:
        _check_choice(urls, source, properties)
        return RegistryClient(url, min(timeout_s, 3600), login_for)
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint="--command-config") from None


def _check_choice(
    urls: Sequence[SplitResult], source: ParameterSource | None, properties: Mapping[str, str]
) -> None:
    """Refuse to guess whose login the file has, and warn if the variable hides the file's registry."""
    if source is ParameterSource.DEFAULT and any(properties.values()):
        raise ValueError(
            "the file has settings for a schema registry, but not its address; "
            "add schema.registry.url, or give --schema-registry"
        )
    named = set(map(origin, named_urls(properties)))
    if source is ParameterSource.ENVIRONMENT and named and named.isdisjoint(map(origin, urls)):
        print_warning("BARNABAS_SCHEMA_REGISTRY overrides schema.registry.url of --command-config")
