"""Requests that are retried until the coordinator is ready."""

from barnabas.protocol import messages as m
from harness.broker import BarnabasBroker
from harness.kafka import ApacheKafka
from harness.waiting import poll, wait_until
from harness.wire import Wire

DEADLINE_S = 60
RETRIABLE = (14, 15, 16, 51)
"""Coordinator loading, unavailable or moved, or a transaction still completing."""
Broker = BarnabasBroker | ApacheKafka


def ask(broker: Broker, version: int, request: m.Message) -> m.Message:
    """Send a request, retrying while its top-level error is retriable, and return the response."""
    with Wire(broker.port) as wire:
        return poll(
            lambda: wire.ask(request, version),
            lambda response: getattr(response, "error_code", 0) not in RETRIABLE,
            "a final response",
            DEADLINE_S,
        )


def find(broker: Broker, transactional_id: str) -> None:
    request = m.FindCoordinatorRequest(key_type=1, coordinator_keys=[transactional_id])
    wait_until(lambda: not ask(broker, 4, request).coordinators[0].error_code, "a coordinator", DEADLINE_S)
