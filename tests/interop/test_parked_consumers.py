"""A consumer with a parked fetch gets the next record at once and closes at once (F25, F33)."""

import pytest

from harness.broker import BarnabasBroker
from harness.wire import Wire
from tests.interop import parked

pytestmark = pytest.mark.interop

MAX_WAIT_MS = 20_000
AT_ONCE_MS = 5_000
"""Far below MAX_WAIT_MS, and far above what a busy machine needs."""


@pytest.mark.parametrize("client", parked.NAMES)
def test_f25_f33_a_parked_fetch_delays_neither_a_record_of_another_topic_nor_close(
    client: str, barnabas: BarnabasBroker
) -> None:
    topics = [f"parked-{client}-1", f"parked-{client}-2"]
    with Wire(barnabas.port) as wire:
        for topic in topics:
            wire.make_topic(topic)
    with parked.clients() as clients:
        arrived_ms, closed_ms = clients[client](barnabas.bootstrap, topics, MAX_WAIT_MS)
    assert arrived_ms < AT_ONCE_MS
    assert closed_ms < AT_ONCE_MS
