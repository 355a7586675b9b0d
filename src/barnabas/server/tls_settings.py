"""Builds TLS listener configs from `ssl.*`, which `listener.name.<listener>.ssl.*` overrides."""

from __future__ import annotations

from barnabas.config.listeners import ListenerAddress
from barnabas.config.settings import Settings
from barnabas.config.value_types import ConfigValue
from barnabas.net.tls_config import ClientAuth, StoreConfig, TlsConfig, TlsConfigError
from barnabas.security.errors import SecurityConfigError
from barnabas.security.java_properties import check_certificates


def own_or_shared(settings: Settings, listener: str, name: str) -> ConfigValue:
    """Return a listener's override of a setting, else the broker-wide value."""
    own = settings.for_listener(listener, name)
    return settings.value(name) if own is None else own


def listener_tls(settings: Settings, address: ListenerAddress) -> TlsConfig | None:
    """Return a listener's TLS configuration, or None if it does not use TLS.

    Raises:
        TlsConfigError: the settings are invalid. The message names the listener.
    """
    if not address.security_protocol.has_tls:
        return None

    def text(name: str) -> str | None:
        value = own_or_shared(settings, address.name, name)
        return value if isinstance(value, str) and value else None

    def texts(name: str) -> tuple[str, ...]:
        value = own_or_shared(settings, address.name, name)
        return tuple(map(str, value)) if isinstance(value, tuple) else ()

    client_auth: ConfigValue = text("ssl.client.auth")
    if address.security_protocol.has_sasl:  # only the listener's own setting counts (KIP-684)
        client_auth = settings.for_listener(address.name, "ssl.client.auth")
    timeout_ms = own_or_shared(settings, address.name, "ssl.handshake.timeout.ms")
    assert isinstance(timeout_ms, int)
    try:
        if client_auth not in (None, "none"):
            has_truststore = bool(text("ssl.truststore.location") or text("ssl.truststore.certificates"))
            check_certificates(
                settings.system_properties, None if has_truststore else "ssl.truststore.location"
            )
        return TlsConfig(
            keystore=StoreConfig(
                prefix="ssl.keystore",
                type=text("ssl.keystore.type") or "JKS",
                location=text("ssl.keystore.location"),
                password=text("ssl.keystore.password"),
                key=text("ssl.keystore.key"),
                certificates=text("ssl.keystore.certificate.chain"),
            ),
            truststore=StoreConfig(
                prefix="ssl.truststore",
                type=text("ssl.truststore.type") or "JKS",
                location=text("ssl.truststore.location"),
                password=text("ssl.truststore.password"),
                certificates=text("ssl.truststore.certificates"),
            ),
            key_password=text("ssl.key.password"),
            client_auth=ClientAuth(client_auth or "none"),
            enabled_protocols=texts("ssl.enabled.protocols"),
            cipher_suites=texts("ssl.cipher.suites"),
            handshake_timeout_ms=timeout_ms,
        )
    except (TlsConfigError, SecurityConfigError) as error:
        raise TlsConfigError(f"listener {address.name}: {error}") from None


def require_truststore(settings: Settings, address: ListenerAddress, config: TlsConfig) -> None:
    """Raise TlsConfigError if a certificate from any public authority would gain a client something.

    An optional certificate gains nothing beside a SASL login, or where ACLs do not tell clients apart.

    Args:
        settings: with the dynamic configs, which may name the trust store.
    """
    if config.truststore.is_set or config.client_auth is ClientAuth.NONE:
        return
    names_user = bool(settings.text("authorizer.class.name")) and not address.security_protocol.has_sasl
    if config.client_auth is ClientAuth.REQUIRED or names_user:
        raise TlsConfigError(
            f"listener {address.name}: ssl.client.auth={config.client_auth.value} has no trust store, so a "
            "certificate from any public authority would be accepted; set ssl.truststore.location to your "
            "clients' authority, with ssl.truststore.type=PEM for a PEM file"
        )
