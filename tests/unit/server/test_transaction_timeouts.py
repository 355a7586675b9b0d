"""A transaction that has exceeded its timeout can commit until the next check, as on Apache Kafka."""

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.protocol import messages as m
from tests.power_loss.machine import simulated_parts
from tests.support.storage_setup import batch
from tests.unit.server.simulated_node import SimulatedNode

INTERVAL = "transaction.abort.timed.out.transaction.cleanup.interval.ms"
TIMEOUT_MS = 10_000


@pytest.mark.parametrize(
    ("settings", "late_ms", "error"),
    [
        ({}, 8_000, ErrorCode.NONE),
        ({}, 10_000, ErrorCode.INVALID_TXN_STATE),
        ({INTERVAL: "1"}, 100, ErrorCode.INVALID_TXN_STATE),
        ({INTERVAL: "60000"}, 40_000, ErrorCode.NONE),
    ],
)
def test_a_late_commit_succeeds_until_the_next_check(settings, late_ms, error):
    node = SimulatedNode({"transaction.state.log.num.partitions": "1"} | settings)
    with simulated_parts(node.machine):
        broker, clock = node.start(), node.machine.clock
        topic_id = node.create(broker, "t", 1)
        node.ask(broker, m.FindCoordinatorRequest(key_type=1, coordinator_keys=["id"]), 4)
        request = m.InitProducerIdRequest(transactional_id="id", transaction_timeout_ms=TIMEOUT_MS)
        given = node.ask(broker, request, 5)
        producer = {"producer_id": given.producer_id, "producer_epoch": given.producer_epoch}
        clock.advance_ms(-clock.wall_ms() % 60_000 + 1000)  # a second after a check
        records = batch(base_sequence=0, is_transactional=True, **producer)
        node.produce(broker, topic_id, 0, records, transactional_id="id")

        clock.advance_ms(TIMEOUT_MS + late_ms)
        broker.settle()
        commit = m.EndTxnRequest(transactional_id="id", committed=True, **producer)
        assert node.ask(broker, commit, 5).error_code == error
