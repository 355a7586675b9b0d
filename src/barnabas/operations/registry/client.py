"""A schema registry REST client, for the command line and the test fixtures."""

import json
import re
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import lru_cache, partial
from typing import Any
from urllib.parse import SplitResult, quote

from barnabas.operations.registry import serde
from barnabas.operations.registry.errors import Code, RegistryError
from barnabas.operations.registry.formats import EXACT, Parsed, Parser, Style
from barnabas.operations.registry.limits import RESPONSE_BYTES_MAX
from barnabas.operations.registry.login import RegistryLogin, login_in, registry_urls
from barnabas.operations.registry.model import PROTOBUF, Bundle, Schema, member, resolve
from barnabas.security import http_client
from barnabas.security.errors import AuthenticationError

_BUNDLES_MAX = 128
_RETRIES = 4
_RETRY_AFTER_S = 5.0
"""After a lookup fails at every address, requests fail at once for this long, so consumers do not stall."""


class _Address:
    """One of a registry's URLs, with the login that is meant for it."""

    def __init__(self, url: SplitResult, login: RegistryLogin, timeout_s: float) -> None:
        self._name = url.netloc.rpartition("@")[2]
        self._url = f"{url.scheme}://{self._name}{url.path.rstrip('/')}"
        self._timeout_s = timeout_s
        headers = login_in(url)
        self._login = RegistryLogin(headers=headers, tls=login.tls) if headers else login

    def request(self, method: str, path: str, content: bytes | None) -> Any:
        response = self._send(method, path, content)
        if response.status == 401 and self._login.on_request is not None:
            self._login = RegistryLogin(headers=self._login.on_request, tls=self._login.tls)
            response = self._send(method, path, content)
        if response.status in (202, 204):
            return None
        try:
            document = json.loads(response.content)
        except ValueError, RecursionError:
            document = None
        if response.status != 200 or document is None:
            raise self._error(response.status, document)
        return document

    def _send(self, method: str, path: str, content: bytes | None) -> http_client.Response:
        try:
            return http_client.send(
                self._url + path,
                content,
                {"Content-Type": "application/vnd.schemaregistry.v1+json", **self._login.headers()},
                method=method,
                timeout_s=self._timeout_s,
                bytes_max=RESPONSE_BYTES_MAX,
                tls=self._login.tls,
                is_direct=True,
                retries=_RETRIES,
            )
        except (OSError, AuthenticationError) as error:
            reason = f"cannot reach the schema registry at {self._name}: {error}"
            raise _UnavailableError(Code.BUSY, reason) from None

    def _error(self, status: int, document: object) -> RegistryError:
        """Return the error of a response. Gateways, and Karapace for an unknown route, send only a status."""
        fields = document if isinstance(document, dict) else {}
        code, message = fields.get("error_code"), fields.get("message")
        if type(code) is not int:
            code = Code.INTERNAL if status < 400 else status
        if status in http_client.TRANSIENT_STATUSES:
            reason = f"the schema registry at {self._name} still responds with HTTP {status}"
            reason += f" after {_RETRIES} retries" + (f": {message}" if message else "")
            return _UnavailableError(code if status >= 500 else Code.BUSY, reason)
        reason = str(message or f"{self._name} responded with HTTP {status}, but not as a schema registry")
        return RegistryError(
            code, f"{reason}; set its login in --command-config" if status == 401 else reason
        )


class _UnavailableError(RegistryError):
    """An address cannot serve the request now. Its status is 500 or more."""


class RegistryClient:
    """A REST client. It follows no redirects, so credentials reach no other host.

    As Confluent's client does, it retries the statuses 408, 429 and 5xx, and then moves on to the next URL.

    Args:
        url: one or more with commas, each http or https. USER:PASSWORD@ in one replaces its login's headers.
        login_for: returns the login for one of the URLs.
    Raises:
        ValueError: a URL is invalid.
    """

    def __init__(
        self,
        url: str,
        timeout_s: float = 30.0,
        login_for: Callable[[SplitResult], RegistryLogin] = lambda _: RegistryLogin(),
    ) -> None:
        self._addresses = [_Address(one, login_for(one), timeout_s) for one in registry_urls(url)]
        self._parser = Parser()
        self._bundle = lru_cache(_BUNDLES_MAX)(self._fetch_bundle)
        self.fingerprint = lru_cache(_BUNDLES_MAX)(
            lambda number: self._parser.fingerprint(self._bundle(number))
        )
        self._outage_end_s, self._outage_reason = 0.0, ""

    def request(self, method: str, path: str, body: object = None) -> Any:
        """Send a request and return the parsed JSON response.

        Raises:
            RegistryError: with a status of 500 or more if the same request may succeed later.
        """
        if time.monotonic() < self._outage_end_s:
            raise RegistryError(Code.BUSY, self._outage_reason)
        content = None if body is None else json.dumps(body).encode()
        addresses, failures = self._addresses, []
        for index, address in enumerate(addresses):
            self._addresses = addresses[index:] + addresses[:index]  # the next request starts here too
            try:
                return address.request(method, path, content)
            except _UnavailableError as error:
                failures.append(error)
        reason = "; ".join(map(str, failures))
        if method == "GET":  # a registry that cannot store a change may still serve lookups
            self._outage_end_s, self._outage_reason = time.monotonic() + _RETRY_AFTER_S, reason
        raise RegistryError(failures[-1].code, reason)

    def _get(self, path: str) -> tuple[int, Schema]:
        document = self.request("GET", path)
        with parsing_response():
            return member(document, "id", int, 0), Schema.from_json(document)

    def _fetch_bundle(self, schema_id: int, context: str = "") -> Bundle:
        """Return a schema with its references. Each context of Confluent's registry has its own ids."""

        def referenced(subject: str, number: int) -> Schema:
            subject = subject if _context_of(subject) else context + subject
            return self._get(f"{_versions(subject)}/{number}?deleted=true")[1]

        query = f"?subject={quoted_subject(context)}" if context else ""
        return resolve(self._get(f"/schemas/ids/{schema_id}{query}")[1], referenced)

    def by_id(self, schema_id: int) -> Parsed:
        return self._parser.parse(self._bundle(schema_id))

    def encoder(
        self, subject: str, schema: Schema | None = None, message: str | None = None, style: Style = EXACT
    ) -> Callable[..., bytes]:
        """Register `schema`, or take the subject's latest; return a function that encodes JSON with it.

        Each call can override `message`, the Protobuf message name.
        """
        schema_id = (
            self._get(f"{_versions(subject)}/latest")[0] if schema is None else self.register(subject, schema)
        )
        bundle = self._bundle(schema_id, _context_of(subject))
        if message is not None and bundle.schema.type != PROTOBUF:
            raise RegistryError(
                Code.UNPROCESSABLE, f"only Protobuf has messages, and {subject} is not Protobuf"
            )
        return partial(serde.encode, schema_id, self._parser.parse(bundle), message=message, style=style)

    def id_encoder(self, schema_id: int, style: Style = EXACT) -> Callable[..., bytes]:
        """Return a function that encodes JSON with the schema of this id."""
        return partial(serde.encode, schema_id, self.by_id(schema_id), style=style)

    def register(self, subject: str, schema: Schema) -> int:
        document = self.request("POST", _versions(subject), schema.to_json())
        if not isinstance(document, dict) or not isinstance(document.get("id"), int):
            raise RegistryError(Code.INTERNAL, "the registry's response has no id")
        return int(document["id"])


@contextmanager
def parsing_response() -> Iterator[None]:
    """Turn a ValueError about a response's content into RegistryError."""
    try:
        yield
    except ValueError as error:
        raise RegistryError(Code.INTERNAL, f"the registry's response is malformed: {error}") from None


def quoted_subject(subject: str) -> str:
    """Return a subject as one segment of a path. Confluent's registry names the empty subject `:.:`."""
    if subject in (".", ".."):  # these would be steps of a relative path
        return subject.replace(".", "%2E")
    return quote(subject or ":.:", safe="", errors="replace")


def _context_of(subject: str) -> str:
    """Return the `:.NAME:` that a subject starts with, or nothing for the default context."""
    found = re.match(r":\.[^:]+:", subject)
    return found[0] if found else ""


def _versions(subject: str) -> str:
    return f"/subjects/{quoted_subject(subject)}/versions"
