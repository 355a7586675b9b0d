"""Two bugs in an application's use of OAuth tokens. Each test fails with the bug and passes with the fix."""

import asyncio
import json
import math
import time
from urllib.parse import urlencode
from urllib.request import urlopen

import pytest
from aiokafka import AIOKafkaProducer
from aiokafka.abc import AbstractTokenProvider
from aiokafka.errors import KafkaError

BUG = pytest.param(False, marks=pytest.mark.xfail(strict=True, raises=(KafkaError, OSError)), id="bug")
pytestmark = [
    pytest.mark.parametrize("fixed", [BUG, pytest.param(True, id="fix")]),
    pytest.mark.barnabas(oauth=True, topics=["orders"]),
]


class Tokens(AbstractTokenProvider):
    """The application's token provider. It keeps a token for the share `keep` of the token's lifetime."""

    def __init__(self, url, keep):
        self.url, self.keep, self.refresh_at = url, keep, 0

    async def token(self):
        if time.monotonic() >= self.refresh_at:
            form = {"grant_type": "client_credentials", "client_id": "shop", "client_secret": "test-secret"}
            with await asyncio.to_thread(urlopen, self.url, urlencode(form).encode()) as response:
                self.granted = json.load(response)
            self.refresh_at = time.monotonic() + self.keep * self.granted["expires_in"]
        return self.granted["access_token"]


def place_order(kafka, tokens):
    async def send():
        config = kafka.aiokafka_config | {"sasl_oauth_token_provider": tokens, "request_timeout_ms": 5000}
        producer = AIOKafkaProducer(**config)
        try:
            await producer.start()
            await producer.send_and_wait("orders", b"tea")
        finally:
            await producer.stop()

    asyncio.run(send())


def test_a_short_lifetime_finds_a_token_that_is_never_refreshed(kafka_broker, fixed):
    tokens = Tokens(kafka_broker.oauth.token_url, keep=0.8 if fixed else math.inf)
    kafka_broker.oauth.set_token_lifetime(1)
    asyncio.run(tokens.token())  # the application starts
    kafka_broker.oauth.set_token_lifetime(3600)
    time.sleep(2)
    place_order(kafka_broker, tokens)
    assert len(kafka_broker.records("orders")) == 1


def test_an_outage_finds_a_token_request_for_every_connection(kafka_broker, fixed):
    tokens = Tokens(kafka_broker.oauth.token_url, keep=0.8 if fixed else 0)
    place_order(kafka_broker, tokens)
    with kafka_broker.oauth.stop():
        place_order(kafka_broker, tokens)
    assert len(kafka_broker.records("orders")) == 2
