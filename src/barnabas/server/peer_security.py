"""TLS and SASL settings for connections to other nodes, taken from the listener that they use."""

from __future__ import annotations

import logging
import os
from typing import TYPE_CHECKING

from barnabas.base.clock import Clock
from barnabas.config.definitions import BROKER, ConfigError
from barnabas.config.listeners import protocol_map
from barnabas.config.settings import Settings
from barnabas.net.tls_config import TlsConfig
from barnabas.security.client_config import ClientSecurity
from barnabas.security.errors import SecurityConfigError
from barnabas.security.java_properties import check_certificates
from barnabas.security.sasl.exchange import GSSAPI, check_mechanism

if TYPE_CHECKING:
    from barnabas.net.tls_context import ListenerTls
    from barnabas.net.tls_stores import KeyPem
    from barnabas.security.client_tls import ChooseKey

_log = logging.getLogger(__name__)


class PeerSecurity:
    """The security of new connections to one listener of other nodes. Creating it raises ConfigError.

    Args:
        own_listener: this broker's TLS listener of that name. Connections present the key that it accepted.
            A broker has no controller listener, so there the same check of a new certificate is made here.
    """

    def __init__(
        self,
        settings: Settings,
        listener: str,
        mechanism_key: str,
        own_listener: ListenerTls | None,
        clock: Clock,
    ) -> None:
        self._listener = listener
        self._mechanism_key = mechanism_key
        self._own_listener = own_listener
        self._clock = clock
        self._key: KeyPem | None = None
        self.current = peer_security(settings, listener, mechanism_key, self._choose_key)

    def renew_tls(self, settings: Settings) -> None:
        """Reload the certificates, or log why they cannot be used."""
        if self.current.tls is None:
            return
        previous_key = self._key
        try:
            self.current = peer_security(settings, self._listener, self._mechanism_key, self._choose_key)
        except ConfigError as error:
            self._key = previous_key
            _log.error("%s; they keep their previous TLS configuration", error)

    def _choose_key(self, config: TlsConfig) -> KeyPem | None:
        from barnabas.net.tls_context import check_replacement  # noqa: PLC0415 - loads OpenSSL
        from barnabas.net.tls_stores import read_key  # noqa: PLC0415

        if self._own_listener is not None:
            return self._own_listener.key
        key = read_key(config.keystore, config.key_password) if config.keystore.is_set else None
        if key is not None and self._key is not None:
            check_replacement(config, key, self._key, self._clock.wall_ms())
        self._key = key
        return key


def peer_security(
    settings: Settings, listener: str, mechanism_key: str, choose_key: ChooseKey
) -> ClientSecurity:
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
        if protocol.has_tls:
            has_truststore = get("ssl.truststore.location") or get("ssl.truststore.certificates")
            check_certificates(
                settings.system_properties, None if has_truststore else "ssl.truststore.location"
            )
        if not protocol.has_sasl:
            return ClientSecurity.from_lookup(get, choose_key=choose_key)
        check_mechanism(mechanism_key, own.mechanism)
        options = own.kerberos_options(mechanism_key) if own.mechanism == GSSAPI else own.login_options()
        return ClientSecurity.from_lookup(get, options, choose_key, os.path.abspath(settings.log_dirs[0]))
    except SecurityConfigError as error:
        raise ConfigError(f"connections to listener {listener}: {error}") from None
