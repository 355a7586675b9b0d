"""Transactions that the coordinator lost in a power failure neither hang nor get committed."""

from __future__ import annotations

import pytest

from barnabas.coordinator.transactions.state import TransactionState
from barnabas.replica.partition_state import PartitionState
from tests.support.transaction_setup import FIRST_PRODUCER_ID, OFFSETS, P0, P1, Transactions, producer


def test_a_transaction_whose_coordinator_state_was_lost_in_a_power_failure_is_aborted() -> None:
    world = Transactions()
    world.produce(world.begun(P0))
    world.lose_power(keep=0)
    assert world.markers() == [(FIRST_PRODUCER_ID, 1, "ABORT")]
    assert world.last_stable_offset() == 2
    assert world.init().reply == producer(FIRST_PRODUCER_ID + 1, 0)


def test_records_of_a_transaction_that_is_lost_are_not_committed_with_the_next_one() -> None:
    world = Transactions()
    world.produce(world.begun(P0))
    world.lose_power(keep=1)  # only the InitProducerId record survives
    assert world.markers() == [(FIRST_PRODUCER_ID, 1, "ABORT")]
    assert world.add(producer(FIRST_PRODUCER_ID, 0)).error == "PRODUCER_FENCED"
    who = world.init().reply
    world.add(who, [P0])
    world.produce(who)
    world.end(who)
    assert [kind for _, _, kind in world.markers()] == ["ABORT", "COMMIT"]


def test_a_transaction_that_lost_one_of_its_partitions_is_aborted_as_a_whole() -> None:
    world = Transactions()
    who = world.begun(P0)
    world.produce(who)
    world.add(who, [P1])
    world.produce(who, 1, 0)
    world.lose_power(keep=2)  # P1 is unknown
    assert [kind for _, _, kind in world.markers(0) + world.markers(1)] == ["ABORT", "ABORT"]
    assert world.state() is TransactionState.COMPLETE_ABORT
    assert world.end(who).error == "PRODUCER_FENCED"


def test_a_producer_epoch_found_in_a_partition_log_is_not_reissued_after_power_loss() -> None:
    """Otherwise the new producer's records would be dropped as duplicates."""
    world = Transactions()
    who = world.begun(P0)
    for _ in range(3):
        world.add(who, [P0])
        world.produce(who)
        who = world.end(who).reply
    assert who.producer_epoch == 3
    world.lose_power(keep=1)
    again = world.init().reply
    assert again.producer_epoch > 3
    world.add(again, [P0])
    before = world.broker.partition(0).log.log_end_offset
    world.produce(again)
    assert world.broker.partition(0).log.log_end_offset == before + 1


def test_an_epoch_recovered_after_power_loss_survives_another_restart() -> None:
    world = Transactions()
    who = world.begun(P0)
    for _ in range(3):
        world.add(who, [P0])
        world.produce(who)
        who = world.end(who).reply
    world.lose_power(keep=1)
    world.crash_and_restart()  # a clean restart, which does not scan the logs
    assert world.init().reply.producer_epoch > 3


def test_unknown_transactions_are_not_aborted_while_a_transaction_state_partition_is_offline() -> None:
    world = Transactions()
    who = world.begun(P0)
    world.produce(who)
    world.coordinator.stop()
    number = world.coordinator.partition_of("t")
    world.broker.partition(number, "__transaction_state").become(PartitionState.OFFLINE)
    world.restart(was_clean=False)
    assert world.markers() == []
    assert not world.coordinator.has_aborted_lost


@pytest.mark.parametrize("was_clean", [True, False])
def test_a_known_transaction_survives_clean_and_unclean_restarts(was_clean: bool) -> None:
    world = Transactions()
    who = world.begun(P0, OFFSETS)
    world.produce(who)
    world.coordinator.stop()
    world.restart(was_clean=was_clean)
    assert world.markers() == []
    assert world.end(who).error is None
    assert world.markers() == [(FIRST_PRODUCER_ID, 1, "COMMIT")]
    assert not world.groups.error


def test_unknown_transactions_are_not_aborted_after_a_clean_shutdown() -> None:
    """As in Apache Kafka, such a transaction is left to the administrator."""
    world = Transactions()
    world.produce(world.begun(P0))
    world.coordinator.stop()
    number = world.coordinator.partition_of("t")
    world.broker.partition(number, "__transaction_state").truncate_to(0)
    world.restart()
    assert world.markers() == []


def test_a_commit_resumed_after_power_loss_does_not_commit_the_next_transactions_records() -> None:
    """The second transaction's data survives, but not its start record or the first one's completion."""
    world = Transactions()
    who = world.begun(P0)
    world.produce(who)
    who = world.end(who).reply
    world.add(who, [P0])
    world.produce(who)
    world.lose_power(keep=3)  # the Empty, Ongoing and PrepareCommit records
    kinds = [kind for _, _, kind in world.markers()]
    assert kinds[:2] == ["COMMIT", "ABORT"]
    assert world.last_stable_offset() == world.broker.partition(0).log.log_end_offset


def test_unknown_transactions_are_aborted_as_soon_as_all_shards_are_loaded() -> None:
    """The abort cannot wait, because a later clean restart would not check again."""
    world = Transactions()
    world.produce(world.begun(P0))
    partition_of = world.coordinator.partition_of
    other = next(name for name in "abcdef" if partition_of(name) != partition_of("t"))
    world.init(other)
    world.lose_power(keep=0)
    assert world.ids_known() == {other}
    assert world.markers() == [(FIRST_PRODUCER_ID, 1, "ABORT")]
