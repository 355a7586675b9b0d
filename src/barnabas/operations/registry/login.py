"""A command's login at a schema registry: from the properties of Confluent's clients, or its Kafka login."""

import re
import ssl
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from typing import Final
from urllib.parse import SplitResult, unquote, urlsplit

from barnabas.security.client_tls import client_tls, provider_tls
from barnabas.security.errors import SecurityConfigError
from barnabas.security.http_client import basic_login
from barnabas.security.proxies import is_this_machine
from barnabas.security.sasl.client import Credentials
from barnabas.security.sasl.exchange import OAUTHBEARER
from barnabas.security.token_endpoint import TokenRequest, keeper_of

Headers = Callable[[], Mapping[str, str]]
"""Returns the headers of a login. It may block, and raise AuthenticationError."""

_URL_ENTRY: Final = r"[\s,]*+((?:\w+://)?+(?:[^/]*@)?[^\s,]+)"
"""A comma before the @ belongs to the password."""

_BASIC_SOURCE: Final = "basic.auth.credentials.source"
_BEARER_SOURCE: Final = "bearer.auth.credentials.source"
_ISSUER_URL: Final = "bearer.auth.issuer.endpoint.url"
_BEARER_HEADERS: Final = {
    "bearer.auth.logical.cluster": "target-sr-cluster",
    "bearer.auth.identity.pool.id": "Confluent-Identity-Pool-Id",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class RegistryLogin:
    """What a client presents to one registry.

    Attributes:
        on_request: headers that are sent only once the registry has asked for a login.
    """

    headers: Headers = field(default=dict, repr=False)
    on_request: Headers | None = field(default=None, repr=False)
    tls: ssl.SSLContext | None = None


def registry_urls(text: str) -> list[SplitResult]:
    """Parse the URLs of one registry, separated by commas. Their scheme is http by default.

    Raises:
        ValueError: its text quotes nothing, since any part of a malformed URL can be a password.
    """
    problem = "expected http://HOST:PORT or https://HOST:PORT, or several with commas between them"
    if "@" in text:
        problem += "; write / ? # [ ] in a password as %2F %3F %23 %5B %5D"
    entries = re.findall(_URL_ENTRY, text)
    try:
        urls = [urlsplit(entry if "://" in entry else f"http://{entry}") for entry in entries]
        is_valid = all(map(_is_valid, urls))
    except ValueError:
        raise ValueError(problem) from None
    has_split_login = any("@" in entry and "://" not in entry for entry in entries[1:])
    if not urls or not is_valid or has_split_login:
        raise ValueError(problem)
    return urls


def _is_valid(url: SplitResult) -> bool:
    has_split_login = "@" in url.path + url.query + url.fragment
    return url.scheme in ("http", "https") and bool(url.hostname) and url.port != 0 and not has_split_login


def named_urls(properties: Mapping[str, str]) -> list[SplitResult]:
    """Return the URLs in the property `url`, or raise ValueError."""
    try:
        return registry_urls(properties["url"]) if properties.get("url") else []
    except ValueError:
        raise SecurityConfigError(
            "schema.registry.url must list http or https URLs, with any password percent-encoded"
        ) from None


def login_in(url: SplitResult) -> Headers | None:
    """Return the login of USER:PASSWORD@ in a URL."""
    if url.username is None:
        return None
    return basic_login(unquote(f"{url.username}:{url.password or ''}")).copy


def registry_login(
    url: SplitResult, properties: Mapping[str, str], kafka: Credentials | None, brokers: Collection[str]
) -> RegistryLogin:
    """Return the login for the registry at `url`, or raise ValueError.

    Args:
        properties: without the prefix `schema.registry.`. If they have a `url`, they apply only to it.
        kafka, brokers: the command's Kafka login, and the hosts that it is meant for.
    """
    named = named_urls(properties)
    listed = next((one for one in named if origin(one) == origin(url)), None)
    if named and listed is None:
        properties = {}
    has_tls = url.scheme == "https" and any(key.startswith("ssl.") for key in properties)
    tls = client_tls(properties.get) if has_tls else None
    if headers := login_in(url) or _configured(properties, kafka) or (listed and login_in(listed)):
        return RegistryLogin(headers=headers, tls=tls)
    host = _host(url.hostname or "")
    # Plain HTTP would expose a password that TLS or SCRAM protects on its way to the broker.
    is_private = url.scheme == "https" or host == "localhost"
    return RegistryLogin(
        on_request=_inherited(kafka) if is_private and host in map(_host, brokers) else None, tls=tls
    )


def _host(name: str) -> str:
    return "localhost" if is_this_machine(name) else name.lower()


def origin(url: SplitResult) -> tuple[str, str, int]:
    """Return the scheme, host and port, which are equal for all spellings of an address."""
    return url.scheme, _host(url.hostname or ""), url.port or (443 if url.scheme == "https" else 80)


def _configured(properties: Mapping[str, str], kafka: Credentials | None) -> Headers | None:
    def required(key: str) -> str:
        if not properties.get(key):
            raise SecurityConfigError(f"the registry's login needs {key}")
        return properties[key]

    default = "USER_INFO" if properties.get("basic.auth.user.info") else "URL"
    basic = properties.get(_BASIC_SOURCE) or default
    bearer = properties.get(_BEARER_SOURCE) or ("STATIC_TOKEN" if properties.get("bearer.auth.token") else "")
    if basic not in ("URL", "USER_INFO", "SASL_INHERIT"):
        raise SecurityConfigError(f"{_BASIC_SOURCE} must be URL, USER_INFO or SASL_INHERIT")
    if basic == "USER_INFO":
        return basic_login(required("basic.auth.user.info")).copy
    if basic == "SASL_INHERIT":
        if kafka is None or not kafka.password:
            raise SecurityConfigError(f"{_BASIC_SOURCE}=SASL_INHERIT needs a login with PLAIN or SCRAM")
        return basic_login(f"{kafka.user}:{kafka.password}").copy
    more = {name: properties[key] for key, name in _BEARER_HEADERS.items() if properties.get(key)}
    if bearer == "STATIC_TOKEN":
        return _bearer(required("bearer.auth.token").strip, more)
    if bearer == "OAUTHBEARER":
        client = f"{required('bearer.auth.client.id')}:{required('bearer.auth.client.secret')}"
        url, scope = required(_ISSUER_URL), properties.get("bearer.auth.scope")
        request = TokenRequest(setting=_ISSUER_URL, url=url, client=client, scope=scope)
        return _bearer(
            keeper_of(request, provider_tls(url, properties), frozenset(properties.items())).token, more
        )
    if bearer == "SASL_OAUTHBEARER_INHERIT":
        if kafka is None or kafka.mechanism != OAUTHBEARER:
            raise SecurityConfigError(f"{_BEARER_SOURCE}={bearer} needs a login with OAUTHBEARER")
        return _bearer(kafka.token, more)
    if bearer:
        raise SecurityConfigError(
            f"{_BEARER_SOURCE} must be STATIC_TOKEN, OAUTHBEARER or SASL_OAUTHBEARER_INHERIT"
        )
    return None


def _inherited(kafka: Credentials | None) -> Headers | None:
    if kafka is not None and kafka.mechanism == OAUTHBEARER:
        return _bearer(kafka.token, {})
    if kafka is not None and kafka.password and not kafka.is_delegation_token:
        return basic_login(f"{kafka.user}:{kafka.password}").copy
    return None


def _bearer(token: Callable[[], str], more: Mapping[str, str]) -> Headers:
    return lambda: {"Authorization": f"Bearer {token()}", **more}
