"""--command-config: the properties file that Kafka's tools take."""

import os
import re
from collections.abc import Callable, Mapping
from typing import Any

import click

from barnabas.cli.output import print_warning
from barnabas.security.client_config import JAVA_TOKEN_CLASSES, ClientSecurity, Lookup
from barnabas.security.errors import SecurityConfigError

_REGISTRY_PREFIX = "schema.registry."
_REGISTRY_URL_KEY = "schema.registry.url"
_BROKER_KEYS = ("bootstrap.servers", "metadata.broker.list")
_KEY_PREFIXES = (
    "security.", "ssl.", "sasl.", "client.", "config.providers", "enable.ssl.", "enable.sasl.", "https.ca.",
    "basic.auth.", "bearer.auth.", _REGISTRY_PREFIX, *_BROKER_KEYS,
)  # fmt: skip
_REGISTRY_KEY = (
    r"schema\.registry\.(url|ssl\..+)|(schema\.registry\.)?(basic\.auth\.(credentials\.source|user\.info)"
    r"|bearer\.auth\.(credentials\.source|token|issuer\.endpoint\.url|client\.(id|secret)|scope"
    r"|logical\.cluster|identity\.pool\.id))"
)
_TEXTS = f"{__name__}.texts"
_OVERRIDES = f"{__name__}.overrides"


def command_config_option[Command: Callable[..., Any]](command: Command) -> Command:
    """Add the --command-config option; `client_options` returns what its file sets."""
    return click.option(
        "--command-config",
        metavar="FILE",
        envvar="BARNABAS_COMMAND_CONFIG",
        expose_value=False,
        is_eager=True,  # the file has the defaults of other options
        callback=read_command_config,
        help="Client properties: TLS, SASL, and the addresses of the brokers and the schema registry.",
    )(command)


def client_options(context: click.Context | None = None) -> dict[str, Any]:
    """Return the keyword arguments for `Cluster` that the --command-config file sets."""
    context = context or click.get_current_context(silent=True)
    return {} if context is None else dict(context.meta.get(__name__, {}))


def registry_properties() -> dict[str, str]:
    """Return the file's properties for a schema registry, without the prefix `schema.registry.`.

    Their references to config providers are resolved only now, so that other commands do not depend on them.
    """
    context = click.get_current_context(silent=True)
    texts: Mapping[str, str] = context.meta.get(_TEXTS, {}) if context else {}
    return {
        key.removeprefix(_REGISTRY_PREFIX): _resolved(texts, key)
        for key in sorted(texts)  # a key with the prefix comes later, and wins
        if re.fullmatch(_REGISTRY_KEY, key)
    }


def _resolved(texts: Mapping[str, str], key: str) -> str:
    from barnabas.config.providers import resolve
    from barnabas.config.sources import SettingsError, read_text_file

    try:
        return resolve(texts[key], texts, os.environ, read_text_file).strip()
    except SettingsError as error:
        raise click.BadParameter(str(error), param_hint="--command-config") from None


def _option_defaults(texts: Mapping[str, str]) -> dict[str, Callable[[], str]]:
    """Return the file's addresses as a `default_map`. As functions, they are not shown by --help."""
    defaults = {}
    if texts.get(_REGISTRY_URL_KEY, "").strip():
        defaults["schema_registry"] = lambda: _resolved(texts, _REGISTRY_URL_KEY)
    if broker_key := next((key for key in _BROKER_KEYS if texts.get(key, "").strip()), None):
        # As in Java's client, security.protocol decides, whatever NAME:// an address has.
        defaults["bootstrap_server"] = lambda: re.sub(r"\w+://", "", _resolved(texts, broker_key))
    return defaults


def override_properties(context: click.Context, properties: Mapping[str, str]) -> None:
    """Make properties win over those of the file. Call it before `read_command_config`."""
    context.meta[_OVERRIDES] = properties


def _kerberos_options(get: Lookup) -> Mapping[str, str] | None:
    """Apply the -D options for the realm and a JAAS file, as Kafka's tools do. Return that file's options."""
    mechanism = get("sasl.mechanism") or get("sasl.mechanisms") or "GSSAPI"
    if mechanism != "GSSAPI" or not (get("security.protocol") or "").upper().startswith("SASL"):
        return None
    from barnabas.config.java_options import system_properties
    from barnabas.security.jaas import JAAS_FILE, read_jaas_file
    from barnabas.security.kerberos_config import CONF_PROPERTY, use_krb5_conf
    from barnabas.security.krb5_conf import apply_java_view

    properties = {name: text for name, (text, _) in system_properties(os.environ).items()}
    use_krb5_conf(properties.get(CONF_PROPERTY))
    apply_java_view(properties)
    if get("sasl.jaas.config") or not (location := properties.get(JAAS_FILE)):
        return None
    modules = read_jaas_file(location.lstrip("="), properties).get("KafkaClient")
    if not modules:
        raise SecurityConfigError(f"{location} has no section KafkaClient; add it, or set sasl.jaas.config")
    return modules[0].options


def read_command_config(context: click.Context, _: click.Parameter, path: str | None) -> None:
    """The option's callback: read the file, and keep its settings for `client_options`."""
    overrides: Mapping[str, str] = context.meta.get(_OVERRIDES, {})
    if path is None and not overrides:
        return
    from barnabas.config.derived import resolve_values
    from barnabas.config.sources import SettingsError, Values, from_file, read_text_file, texts_of
    from barnabas.security.librdkafka_config import in_java_syntax

    used = set()
    values: Values = {}

    def get(key: str) -> str | None:
        used.add(key)
        if key in overrides:
            return overrides[key].strip()
        return values[key][0].strip() if key in values else None

    try:
        if path is not None:
            values = from_file(
                path,
                lambda file: in_java_syntax(read_text_file(file)),
                lambda key: key.startswith(_KEY_PREFIXES),
            )
            resolve_values(values, os.environ, read_text_file)
        security = ClientSecurity.from_lookup(get, _kerberos_options(get))
    except (SettingsError, SecurityConfigError) as error:
        raise click.BadParameter(str(error)) from None
    options: dict[str, Any] = {"security": security}
    if client_id := get("client.id"):
        options["client_id"] = client_id
    context.meta[__name__], context.meta[_TEXTS] = options, texts_of(values)
    context.default_map = _option_defaults(context.meta[_TEXTS])
    if any(option.name == "bootstrap_server" for option in context.command.params):
        used.update(_BROKER_KEYS)
    unused = {
        key.removesuffix(f" of {path}")
        for key in values.keys() - used
        if not key.startswith("config.providers") and not re.fullmatch(_REGISTRY_KEY, key)
    }
    unused -= {key for key, name in JAVA_TOKEN_CLASSES.items() if get(key) == name}
    unused |= {f"{name} in sasl.jaas.config" for name in security.unused_options}
    if unused and not context.resilient_parsing:
        print_warning(f"{path or 'properties'}: not used: {', '.join(sorted(unused))}")
    if ignored := overrides.keys() - used:
        print_warning(f"properties that are not used: {', '.join(sorted(ignored))}")
