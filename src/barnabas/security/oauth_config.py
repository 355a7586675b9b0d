"""OAUTHBEARER for outgoing connections, from the properties that Java or librdkafka clients use."""

import json
import time
from base64 import urlsafe_b64encode
from collections.abc import Mapping
from functools import partial
from typing import Final
from urllib.parse import quote_plus

from barnabas.base.text import NotTextError, decode_text
from barnabas.security import librdkafka_config
from barnabas.security.client_tls import Lookup, client_tls, provider_tls
from barnabas.security.documents import SCHEMES, read_document
from barnabas.security.errors import AuthenticationError, SecurityConfigError
from barnabas.security.sasl.client import Credentials
from barnabas.security.sasl.exchange import OAUTHBEARER
from barnabas.security.token_endpoint import TokenRequest, keeper_of

_OAUTH: Final = "sasl.oauthbearer."
_TOKEN_URL: Final = f"{_OAUTH}token.endpoint.url"
_SUPPORTED: Final = {
    f"{_OAUTH}grant.type": "client_credentials",
    f"{_OAUTH}metadata.authentication.type": "none",
}
"""librdkafka's ways to get a token, with the only value that works here."""


def oauth_credentials(get: Lookup, options: Mapping[str, str]) -> Credentials:
    """Return the login for the properties and a login module's options, or raise SecurityConfigError."""
    method = (get(f"{_OAUTH}method") or "default").lower()
    if method != "oidc" and librdkafka_config.flag(
        get, "enable.sasl.oauthbearer.unsecure.jwt", default=False
    ):
        return _unsigned_credentials(_pairs((get(f"{_OAUTH}config") or "").split()))
    for key, supported in _SUPPORTED.items():
        if (get(key) or supported).lower() != supported:
            raise SecurityConfigError(
                f"{key} must be {supported}; or write a token to a file, and give its URL in {_TOKEN_URL}"
            )
    url = get(_TOKEN_URL) or ""
    if not url.startswith(SCHEMES):
        raise SecurityConfigError(f"OAUTHBEARER needs {_TOKEN_URL}, an https: or file: URL")
    extensions = _pairs((get(f"{_OAUTH}extensions") or "").split(",")) | _extensions(options)
    request = _token_request(url, get, options)
    if request is None:
        return Credentials(OAUTHBEARER, token=partial(_read_token, url), extensions=extensions)
    authorities = {
        f"ssl.ca.{form}": text for form in ("location", "pem") if (text := get(f"https.ca.{form}"))
    }
    tls = client_tls(authorities.get) if authorities else provider_tls(url, options)
    settings = frozenset((key, text) for key, text in {**options, **authorities}.items() if "ssl." in key)
    keeper = keeper_of(request, tls, settings)
    return Credentials(
        OAUTHBEARER, token=keeper.token, on_rejection=keeper.note_rejection, extensions=extensions
    )


def _token_request(url: str, get: Lookup, options: Mapping[str, str]) -> TokenRequest | None:
    """Return the request for a token endpoint, or None for a file."""
    client = [
        get(f"{_OAUTH}client.credentials.client.{part}")
        or get(f"{_OAUTH}client.{part}")
        or options.get(f"client{part.title()}", "")
        for part in ("id", "secret")
    ]
    basic = ":".join(map(quote_plus, client) if get(f"{_OAUTH}header.urlencode") == "true" else client)
    scope = get(f"{_OAUTH}scope") or options.get("scope")
    if url.startswith("file:"):
        return None
    if not all(client):
        raise SecurityConfigError(
            f"OAUTHBEARER needs {_OAUTH}client.credentials.client.id and .client.secret"
        )
    return TokenRequest(setting=_TOKEN_URL, url=url, client=basic, scope=scope)


def _read_token(url: str) -> str:
    try:
        return decode_text(read_document(url)).strip()
    except OSError as error:
        raise AuthenticationError(f"cannot read {_TOKEN_URL}: {error}") from None
    except NotTextError as error:
        raise AuthenticationError(f"cannot read {url}: {error}") from None


def _pairs(entries: list[str]) -> dict[str, str]:
    return {name.strip(): text for name, _, text in (one.partition("=") for one in entries if one.strip())}


def _extensions(options: Mapping[str, str]) -> dict[str, str]:
    return {key.partition("_")[2]: text for key, text in options.items() if key.startswith("extension_")}


def _unsigned_credentials(options: Mapping[str, str]) -> Credentials:
    """Return a login with the unsigned tokens that librdkafka makes from `sasl.oauthbearer.config`."""
    lifetime_s = options.get("lifeSeconds", "3600")
    if not options.get("principal") or not (lifetime_s.isdecimal() and len(lifetime_s) <= 10):
        raise SecurityConfigError(f"{_OAUTH}config needs principal=NAME; its lifeSeconds must be a number")
    claims: dict[str, object] = {options.get("principalClaimName", "sub"): options["principal"]}
    if scope := options.get("scope"):
        claims[options.get("scopeClaimName", "scope")] = scope.split(",")

    def token() -> str:
        now_s = int(time.time())
        parts = {"alg": "none"}, claims | {"iat": now_s, "exp": now_s + int(lifetime_s)}
        return "".join(
            urlsafe_b64encode(json.dumps(one).encode()).decode().rstrip("=") + "." for one in parts
        )

    return Credentials(OAUTHBEARER, token=token, extensions=_extensions(options))
