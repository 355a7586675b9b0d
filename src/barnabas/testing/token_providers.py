"""Token providers for kafka-python and aiokafka, which have no settings for a token endpoint.

They ask the endpoint and keep its token as the other clients do, so an outage affects all clients alike.
"""

from __future__ import annotations

import asyncio
import json
from contextlib import suppress
from http import HTTPStatus
from importlib import import_module
from typing import Final
from urllib.parse import urlencode

from barnabas.security import http_client
from barnabas.testing.processes import TIMEOUT_S, now_s

_REFRESH_FACTOR: Final = 0.8
"""The part of a token's lifetime after which it is replaced, as in Java's client and librdkafka."""


class _Tokens:
    def __init__(self, url: str, client_id: str, secret: str) -> None:
        self._url = url
        self._form = {"grant_type": "client_credentials", "client_id": client_id, "client_secret": secret}
        self._token, self._refresh_at_s, self._expires_at_s = "", 0.0, 0.0

    def extensions(self) -> dict[str, str]:
        return {}

    def _current(self) -> str:
        if now_s() >= self._refresh_at_s:
            try:
                self._refresh()
            except OSError as error:
                if now_s() >= self._expires_at_s:
                    raise ConnectionError(f"no token from {self._url}: {error}") from None
        return self._token

    def _refresh(self) -> None:
        asked_at_s = now_s()
        response = http_client.send(
            self._url, urlencode(self._form).encode(), timeout_s=TIMEOUT_S, bytes_max=1 << 20, is_direct=True
        )
        if response.status != HTTPStatus.OK:
            raise OSError(response.status_text)
        granted = json.loads(response.content)
        self._token = granted["access_token"]
        self._refresh_at_s = asked_at_s + _REFRESH_FACTOR * granted["expires_in"]
        self._expires_at_s = asked_at_s + granted["expires_in"]


class _KafkaPythonTokens(_Tokens):
    def token(self) -> str:
        return self._current()


class _AiokafkaTokens(_Tokens):
    async def token(self) -> str:
        return await asyncio.to_thread(self._current)


def _register(provider: type, *modules: str) -> None:
    """Make `provider` pass the client's check for its abstract class, which has moved between releases."""
    for module in modules:
        with suppress(ImportError):
            import_module(module).AbstractTokenProvider.register(provider)
            return


def for_kafka_python(url: str, client_id: str, secret: str) -> object:
    _register(_KafkaPythonTokens, "kafka.net.sasl.oauth", "kafka.sasl.oauth")
    return _KafkaPythonTokens(url, client_id, secret)


def for_aiokafka(url: str, client_id: str, secret: str) -> object:
    _register(_AiokafkaTokens, "aiokafka.abc")
    return _AiokafkaTokens(url, client_id, secret)
