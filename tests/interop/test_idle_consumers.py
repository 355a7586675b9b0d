"""An idle consumer fetches about once per fetch.max.wait: a waiting fetch is not completed early (F30).

The broker reports how many fetches it has completed. Other brokers have completed idle fetches immediately,
and so received thousands per second.
"""

import time

import pytest

from barnabas.net.local_client import ask, socket_path
from harness.broker import BarnabasBroker
from harness.wire import Wire
from tests.interop import parked

pytestmark = pytest.mark.interop

MAX_WAIT_MS = 500
OTHER_FETCHES = 12
"""Allowance for the second topic's record, the fetches before the client waits, and its close."""


def fetches_answered(broker: BarnabasBroker) -> int:
    figures = ask(socket_path(str(broker.data_dir)), "statistics", {"partitions": False})
    return sum(figures["waiting"]["fetches_by_reason"].values())


@pytest.mark.parametrize("client", parked.NAMES)
def test_f30_an_idle_consumer_fetches_once_per_max_wait(client: str, barnabas: BarnabasBroker) -> None:
    topics = [f"idle-{client}-1", f"idle-{client}-2"]
    with Wire(barnabas.port) as wire:
        for topic in topics:
            wire.make_topic(topic)
    before = fetches_answered(barnabas)
    started = time.monotonic()
    with parked.clients() as clients:
        clients[client](barnabas.bootstrap, topics, MAX_WAIT_MS)
    waits = (time.monotonic() - started) * 1000 / MAX_WAIT_MS
    assert 1 <= fetches_answered(barnabas) - before <= waits + OTHER_FETCHES
