"""TLS and SASL settings for connections to other nodes, taken from the listener that they use."""

from barnabas.config.definitions import BROKER, ConfigError
from barnabas.config.listeners import protocol_map
from barnabas.config.settings import Settings
from barnabas.security.client_config import ClientSecurity
from barnabas.security.errors import SecurityConfigError
from barnabas.security.sasl.exchange import check_mechanism


def peer_security(settings: Settings, listener: str, mechanism_key: str) -> ClientSecurity:
    """Return the TLS and SASL settings for connecting to another node's listener, or raise ConfigError."""
    protocol = protocol_map(settings.static_values)[listener]
    if not (protocol.has_sasl or protocol.has_tls):
        return ClientSecurity()
    from barnabas.server.sasl_settings import MechanismSettings  # noqa: PLC0415 - loads OpenSSL

    own = MechanismSettings(settings, listener, settings.text(mechanism_key) or "")
    given = {"security.protocol": protocol.name, "sasl.mechanism": own.mechanism}

    def get(name: str) -> str | None:
        value = own[name] if name in BROKER else given.get(name)
        return ",".join(value) if isinstance(value, tuple) else value

    try:
        if not protocol.has_sasl:
            return ClientSecurity.from_lookup(get)
        check_mechanism(mechanism_key, own.mechanism)
        return ClientSecurity.from_lookup(get, own.login_options())
    except SecurityConfigError as error:
        raise ConfigError(f"connections to listener {listener}: {error}") from None
