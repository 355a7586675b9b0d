"""A schema registry REST client, for the command line and the test fixtures."""

import json
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import lru_cache, partial
from typing import Any
from urllib.parse import quote

from barnabas.operations.registry import serde
from barnabas.operations.registry.errors import Code, RegistryError
from barnabas.operations.registry.formats import EXACT, Parsed, Parser, Style
from barnabas.operations.registry.limits import RESPONSE_BYTES_MAX
from barnabas.operations.registry.login import RegistryLogin, login_in, registry_url
from barnabas.operations.registry.model import PROTOBUF, Bundle, Schema, member, resolve
from barnabas.security import http_client
from barnabas.security.errors import AuthenticationError

_BUNDLES_MAX = 128
_RETRY_AFTER_S = 5.0
"""After a connection failure, requests fail immediately for this long, so that consumers do not stall."""


class RegistryClient:
    """A REST client. It follows no redirects, so credentials reach no other host.

    Args:
        url: http or https. USER:PASSWORD@ in it replaces the headers of `login`.
    Raises:
        ValueError: the URL is invalid.
    """

    def __init__(self, url: str, timeout_s: float = 30.0, login: RegistryLogin | None = None) -> None:
        parts = registry_url(url)
        self._address = parts.netloc.rpartition("@")[2]
        self._url = f"{parts.scheme}://{self._address}{parts.path.rstrip('/')}"
        self._timeout_s = timeout_s
        self._login = login or RegistryLogin()
        if headers := login_in(parts):
            self._login = RegistryLogin(headers=headers, tls=self._login.tls)
        self._parser = Parser()
        self._bundle = lru_cache(_BUNDLES_MAX)(self._fetch_bundle)
        self._outage = (0.0, "")

    def request(self, method: str, path: str, body: object = None) -> Any:
        """Send a request and return the parsed JSON response, or raise RegistryError."""
        if time.monotonic() < self._outage[0]:
            raise RegistryError(Code.BUSY, self._outage[1])
        content = None if body is None else json.dumps(body).encode()
        status, data = self._send(method, path, content)
        if status == 401 and self._login.on_request is not None:
            self._login = RegistryLogin(headers=self._login.on_request, tls=self._login.tls)
            status, data = self._send(method, path, content)
        hint = "; set its login in --command-config" if status == 401 else ""
        try:
            document = json.loads(data)
            if status == 200:
                return document
            raise RegistryError(member(document, "error_code", int), member(document, "message", str) + hint)
        except ValueError, RecursionError:
            reason = f"{self._address} responded with HTTP {status}, but not as a schema registry{hint}"
            raise RegistryError(Code.INTERNAL, reason) from None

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
            )
        except (OSError, AuthenticationError) as error:
            reason = f"cannot reach the schema registry at {self._address}: {error}"
            self._outage = (time.monotonic() + _RETRY_AFTER_S, reason)
            raise RegistryError(Code.BUSY, reason) from None

    def _get(self, path: str) -> tuple[int, Schema]:
        document = self.request("GET", path)
        with parsing_response():
            return member(document, "id", int, 0), Schema.from_json(document)

    def _resolve(self, schema: Schema) -> Bundle:
        return resolve(schema, lambda name, number: self._get(f"{_versions(name)}/{number}?deleted=true")[1])

    def _fetch_bundle(self, schema_id: int) -> Bundle:
        return self._resolve(self._get(f"/schemas/ids/{schema_id}")[1])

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
        if message is not None and self._bundle(schema_id).schema.type != PROTOBUF:
            raise RegistryError(
                Code.UNPROCESSABLE, f"only Protobuf has messages, and {subject} is not Protobuf"
            )
        return partial(self.id_encoder(schema_id, style), message=message)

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
    return quote(subject, safe="", errors="replace")


def _versions(subject: str) -> str:
    return f"/subjects/{quoted_subject(subject)}/versions"
