"""TLS and SASL for outgoing connections, from the properties that Java or librdkafka clients use."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from barnabas.config.listeners import SecurityProtocol
from barnabas.security.errors import SecurityConfigError
from barnabas.security.jaas import parse_jaas, unused_options
from barnabas.security.sasl.exchange import GSSAPI, OAUTHBEARER, check_mechanism

if TYPE_CHECKING:
    import ssl

    from barnabas.security.client_tls import ChooseKey
    from barnabas.security.sasl.client import Credentials

Lookup = Callable[[str], str | None]
_OAUTH: Final = "sasl.oauthbearer."
_JAVA_PACKAGE: Final = "org.apache.kafka.common.security.oauthbearer"
JAVA_TOKEN_CLASSES: Final = {
    "sasl.login.callback.handler.class": f"{_JAVA_PACKAGE}.OAuthBearerLoginCallbackHandler",
    # Since Kafka 4.1, the default needs jose4j, on which kafka-clients does not depend.
    f"{_OAUTH}jwt.validator.class": f"{_JAVA_PACKAGE}.ClientJwtValidator",
}
"""The settings with which Java's client asks a token endpoint. Our client does the same without them."""


@dataclass(frozen=True, slots=True)
class ClientSecurity:
    """How a client secures its connections. The defaults are plaintext without a login.

    Attributes:
        unused_options: the options in `sasl.jaas.config` that have no effect.
    """

    tls: ssl.SSLContext | None = None
    credentials: Credentials | None = None
    unused_options: tuple[str, ...] = ()

    @classmethod
    def from_lookup(
        cls,
        get: Lookup,
        options: Mapping[str, str] | None = None,
        choose_key: ChooseKey | None = None,
        log_dir: str | None = None,
    ) -> ClientSecurity:
        """Read the client's security properties through `get`, or raise SecurityConfigError.

        Args:
            options: those of a login module, in place of `sasl.jaas.config`.
            choose_key: returns the key to present, in place of the key store's.
            log_dir: where a broker notes a rejected Kerberos key for its next startup.
        """
        protocol = SecurityProtocol.__members__.get((get("security.protocol") or "PLAINTEXT").upper())
        if protocol is None:
            raise SecurityConfigError(
                f"security.protocol must be one of {', '.join(SecurityProtocol.__members__)}"
            )
        tls = None
        if protocol.has_tls:
            from barnabas.security.client_tls import client_tls  # noqa: PLC0415 - ssl is slow to import

            tls = client_tls(get, choose_key)
        if not protocol.has_sasl:
            return cls(tls)
        named = get("sasl.mechanism") or get("sasl.mechanisms")
        mechanism = named or GSSAPI
        check_mechanism("sasl.mechanism", mechanism)
        unused = []
        if options is None:
            options = parse_jaas(jaas).options if (jaas := get("sasl.jaas.config")) else {}
            uses_https = mechanism == OAUTHBEARER and (get(f"{_OAUTH}token.endpoint.url") or "").startswith(
                "https:"
            )
            unused = unused_options(mechanism, options, uses_https=uses_https)
        has_kerberos = any(one in options for one in ("useKeyTab", "useTicketCache"))
        kerberos_keys = (f"sasl.kerberos.{name}" for name in ("service.name", "keytab", "principal"))
        if not (named or has_kerberos or any(map(get, kerberos_keys))):
            raise SecurityConfigError(
                "set sasl.mechanism, such as PLAIN or SCRAM-SHA-256; its default, GSSAPI, needs "
                "sasl.kerberos.service.name, or useKeyTab or useTicketCache in sasl.jaas.config"
            )
        return cls(tls, _credentials(mechanism, get, options, log_dir), tuple(unused))


def _credentials(mechanism: str, get: Lookup, options: Mapping[str, str], log_dir: str | None) -> Credentials:
    from barnabas.security.sasl.client import Credentials  # noqa: PLC0415 - hashlib loads OpenSSL

    is_token = options.get("tokenauth", "").lower() == "true"
    if is_token and not mechanism.startswith("SCRAM"):
        raise SecurityConfigError("tokenauth=true needs sasl.mechanism SCRAM-SHA-256 or SCRAM-SHA-512")
    if mechanism == GSSAPI:
        from barnabas.security.kerberos_config import kerberos_client  # noqa: PLC0415 - slow to import

        client = kerberos_client(get, options, log_dir)
        return Credentials(mechanism, kerberos=client.exchange, problem=client.problem)
    if mechanism == OAUTHBEARER:
        from barnabas.security.oauth_config import oauth_credentials  # noqa: PLC0415 - slow to import

        return oauth_credentials(get, options)
    user, password = (options.get(key) or get(f"sasl.{key}") for key in ("username", "password"))
    if not user or not password:
        raise SecurityConfigError(
            f"{mechanism} needs a username and a password in sasl.jaas.config, "
            "or sasl.username and sasl.password"
        )
    return Credentials(mechanism, user, password, is_delegation_token=is_token)
