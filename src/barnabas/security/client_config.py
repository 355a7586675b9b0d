"""TLS and SASL for outgoing connections, from the properties that Java or librdkafka clients use."""

import json
from base64 import b64encode
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final
from urllib.parse import quote_plus, urlencode

from barnabas.base.text import NotTextError, decode_text
from barnabas.config.listeners import SecurityProtocol
from barnabas.net.tls_config import StoreConfig, TlsConfig, TlsConfigError
from barnabas.security.errors import AuthenticationError, SecurityConfigError
from barnabas.security.jaas import parse_jaas, unused_options
from barnabas.security.sasl.exchange import GSSAPI, OAUTHBEARER, check_mechanism

if TYPE_CHECKING:
    import ssl

    from barnabas.net.tls_stores import KeyPem
    from barnabas.security.sasl.client import Credentials

Lookup = Callable[[str], str | None]
ChooseKey = Callable[[TlsConfig], "KeyPem | None"]
_OAUTH: Final = "sasl.oauthbearer."
_TOKEN_URL: Final = f"{_OAUTH}token.endpoint.url"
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

    tls: "ssl.SSLContext | None" = None
    credentials: "Credentials | None" = None
    unused_options: tuple[str, ...] = ()

    @classmethod
    def from_lookup(
        cls, get: Lookup, options: Mapping[str, str] | None = None, choose_key: ChooseKey | None = None
    ) -> "ClientSecurity":
        """Read the client's security properties through `get`, or raise SecurityConfigError.

        Args:
            options: those of a login module, in place of `sasl.jaas.config`.
            choose_key: returns the key to present, in place of the key store's.
        """
        protocol = SecurityProtocol.__members__.get((get("security.protocol") or "PLAINTEXT").upper())
        if protocol is None:
            raise SecurityConfigError(
                f"security.protocol must be one of {', '.join(SecurityProtocol.__members__)}"
            )
        tls = _tls(get, choose_key) if protocol.has_tls else None
        if not protocol.has_sasl:
            return cls(tls)
        named = get("sasl.mechanism") or get("sasl.mechanisms")
        mechanism = named or GSSAPI
        check_mechanism("sasl.mechanism", mechanism)
        unused = []
        if options is None:
            options = parse_jaas(jaas).options if (jaas := get("sasl.jaas.config")) else {}
            uses_https = mechanism == OAUTHBEARER and (get(_TOKEN_URL) or "").startswith("https:")
            unused = unused_options(mechanism, options, uses_https=uses_https)
        has_kerberos = any(one in options for one in ("useKeyTab", "useTicketCache"))
        if not (named or has_kerberos or get("sasl.kerberos.service.name")):
            raise SecurityConfigError(
                "set sasl.mechanism, such as PLAIN or SCRAM-SHA-256; its default, GSSAPI, needs "
                "sasl.kerberos.service.name, or useKeyTab or useTicketCache in sasl.jaas.config"
            )
        return cls(tls, _credentials(mechanism, get, options), tuple(unused))


def provider_tls(url: str, options: Mapping[str, str]) -> "ssl.SSLContext | None":
    """Return a TLS context for an identity provider's URL, built from a login module's `ssl.*` options.

    None without HTTPS or such options. Raises SecurityConfigError.
    """
    if not url.startswith("https:") or not any(name.startswith("ssl.") for name in options):
        return None
    # Java's HTTPS client checks the host name whatever the options say.
    return _tls({**options, "ssl.endpoint.identification.algorithm": "https"}.get)


def _tls(get: Lookup, choose_key: ChooseKey | None = None) -> "ssl.SSLContext":
    try:
        return _client_context(get, choose_key)
    except TlsConfigError as error:
        raise SecurityConfigError(str(error)) from None


def _client_context(get: Lookup, choose_key: ChooseKey | None) -> "ssl.SSLContext":
    from barnabas.net.tls_context import make_client_context  # noqa: PLC0415 - ssl is slow to import

    def store(prefix: str, certificates: str) -> StoreConfig:
        return StoreConfig(
            prefix=prefix,
            type=get(f"{prefix}.type") or "JKS",
            location=get(f"{prefix}.location") or None,
            password=get(f"{prefix}.password") or None,
            key=get(f"{prefix}.key") or None,
            certificates=get(f"{prefix}.{certificates}") or None,
        )

    def names(key: str) -> tuple[str, ...]:
        return tuple((get(key) or "").replace(",", " ").split())

    authority = get("ssl.ca.location")
    config = TlsConfig(
        is_client=True,
        keystore=store("ssl.keystore", "certificate.chain"),
        truststore=StoreConfig(prefix="ssl.ca", type="PEM", location=authority)
        if authority
        else store("ssl.truststore", "certificates"),
        key_password=get("ssl.key.password") or None,
        enabled_protocols=names("ssl.enabled.protocols"),
        cipher_suites=names("ssl.cipher.suites"),
    )
    return make_client_context(
        config,
        check_hostname=get("ssl.endpoint.identification.algorithm") not in ("", "none"),
        key=choose_key(config) if choose_key else None,
    )


def _credentials(mechanism: str, get: Lookup, options: Mapping[str, str]) -> "Credentials":
    from barnabas.security.sasl.client import Credentials  # noqa: PLC0415 - hashlib loads OpenSSL

    is_token = options.get("tokenauth", "").lower() == "true"
    if is_token and not mechanism.startswith("SCRAM"):
        raise SecurityConfigError("tokenauth=true needs sasl.mechanism SCRAM-SHA-256 or SCRAM-SHA-512")
    if mechanism == GSSAPI:
        from barnabas.security.kerberos_config import kerberos_client  # noqa: PLC0415 - slow to import

        client = kerberos_client(get, options)
        return Credentials(mechanism, kerberos=client.exchange, problem=client.problem)
    if mechanism == OAUTHBEARER:
        extensions = {
            key.partition("_")[2]: text for key, text in options.items() if key.startswith("extension_")
        }
        return Credentials(mechanism, token=_token_source(get, options), extensions=extensions)
    user, password = (options.get(key) or get(f"sasl.{key}") for key in ("username", "password"))
    if not user or not password:
        raise SecurityConfigError(f"{mechanism} needs a username and a password in sasl.jaas.config")
    return Credentials(mechanism, user, password, is_delegation_token=is_token)


def _token_source(get: Lookup, options: Mapping[str, str]) -> Callable[[], str]:
    """Return a function that reads a token from a file or requests one with client credentials."""
    from barnabas.security.documents import SCHEMES, read_document  # noqa: PLC0415 - slow to import

    url = get(_TOKEN_URL) or ""
    if not url.startswith(SCHEMES):
        raise SecurityConfigError(f"OAUTHBEARER needs {_TOKEN_URL}, an https: or file: URL")
    client = [
        get(f"{_OAUTH}client.credentials.client.{part}")
        or get(f"{_OAUTH}client.{part}")
        or options.get(f"client{part.title()}", "")
        for part in ("id", "secret")
    ]
    if not all(client) and not url.startswith("file:"):
        raise SecurityConfigError(
            f"OAUTHBEARER needs {_OAUTH}client.credentials.client.id and .client.secret"
        )
    basic = ":".join(map(quote_plus, client) if get(f"{_OAUTH}header.urlencode") == "true" else client)
    headers = {"Authorization": f"Basic {b64encode(basic.encode()).decode()}", "Accept": "application/json"}
    scope = get(f"{_OAUTH}scope") or options.get("scope")
    form = urlencode({"grant_type": "client_credentials"} | ({"scope": scope} if scope else {})).encode()
    tls = provider_tls(url, options)

    def token() -> str:
        try:
            if url.startswith("file:"):
                return decode_text(read_document(url)).strip()
            return str(json.loads(read_document(url, form, headers, tls))["access_token"])
        except OSError as error:
            raise AuthenticationError(f"cannot read {_TOKEN_URL}: {error}") from None
        except NotTextError as error:
            raise AuthenticationError(f"cannot read {url}: {error}") from None
        except (ValueError, LookupError, TypeError):
            raise AuthenticationError(f"{_TOKEN_URL} returned no access token") from None

    return token
