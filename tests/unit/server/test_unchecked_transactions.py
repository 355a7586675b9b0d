"""If a shutdown interrupts the check for hanging transactions after a crash, the next startup repeats it."""

from __future__ import annotations

from typing import Any

import pytest

from barnabas.protocol import messages as m
from barnabas.server.unchecked_transactions import FILE_NAME
from harness.broker import NO_SYNC
from tests.power_loss.machine import ROOT, SimulatedBroker, simulated_parts
from tests.support.storage_setup import batch
from tests.unit.server.simulated_node import SimulatedNode

NOTE = f"{ROOT}/{FILE_NAME}"
STATE_LOG = f"{ROOT}/__transaction_state-0/00000000000000000000.log"


class TransactionNode(SimulatedNode):
    def __init__(self) -> None:
        # Only a broker that does not sync can lose the state of a transaction.
        super().__init__(NO_SYNC | {"transaction.state.log.num.partitions": "1"})

    def hang_a_transaction(self) -> None:
        """Kill the broker, leaving a transaction's records in a log and nothing in `__transaction_state`."""
        broker = self.start()
        topic_id = self.create(broker, "t", 1)
        self.ask(broker, m.FindCoordinatorRequest(key_type=1, coordinator_keys=["id"]), 4)
        request = m.InitProducerIdRequest(transactional_id="id", transaction_timeout_ms=60_000)
        who = self.ask(broker, request, 4)
        records = batch(
            producer_id=who.producer_id,
            producer_epoch=who.producer_epoch,
            base_sequence=0,
            is_transactional=True,
        )
        self.produce(broker, topic_id, 0, records, transactional_id="id")
        self.machine.kill()
        file = self.machine.disk.open(STATE_LOG)
        file.truncate(0)
        file.close()

    def is_hanging(self, broker: SimulatedBroker) -> bool:
        return bool(broker.replicas.partitions.get("t", 0).log.first_unstable_offset is not None)

    def has_note(self) -> bool:
        return self.machine.disk.exists(NOTE)


@pytest.fixture
def life() -> Any:
    life = TransactionNode()
    with simulated_parts(life.machine):
        life.hang_a_transaction()
        yield life


def test_a_hanging_transaction_is_aborted_at_the_startup_after_an_early_shutdown(
    life: TransactionNode,
) -> None:
    for _ in range(2):
        broker = life.start(until_settled=False)
        assert broker.stop_at_once()
        assert life.has_note()
    broker = life.start()
    assert not life.is_hanging(broker)
    assert broker.stop_cleanly()
    assert not life.has_note()


def test_shutdown_after_hanging_transactions_were_aborted_leaves_no_unchecked_transactions_file(
    life: TransactionNode,
) -> None:
    broker = life.start()
    assert not life.is_hanging(broker)
    assert broker.stop_cleanly()
    assert not life.has_note()


def test_shutdown_leaves_the_unchecked_transactions_file_if_transactional_ids_were_not_loaded(
    life: TransactionNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        "barnabas.coordinator.runtime.runtime.CoordinatorRuntime.has_all", property(lambda _: False)
    )
    broker = life.start()
    assert life.is_hanging(broker)
    assert broker.stop_cleanly()
    assert life.has_note()
