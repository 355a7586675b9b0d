"""Finds transactions that partition logs contain but the coordinator lost in a power failure.

Without `flush.messages=1`, each log loses a different amount of unsynced data, so a partition may hold
records of a transaction that is missing from `__transaction_state`. That transaction would hang and block
read_committed consumers forever. Worse, the next transaction with the same producer id and epoch would commit
it too, or have its own records dropped as duplicates.

On a single node all partitions are local, so the coordinator checks them after an unclean shutdown. It aborts
transactions that no transactional id accounts for, and bumps ids past any lost epochs. Apache Kafka leaves
this to `kafka-transactions.sh --abort`.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import TYPE_CHECKING, NamedTuple

from barnabas.coordinator.transactions.changes import FIRST_WITH_EPOCH_BUMPS
from barnabas.coordinator.transactions.state import (
    PREPARED,
    PRODUCER_EPOCH_MAX,
    TopicPartition,
    TransactionMetadata,
    TransactionState,
)

if TYPE_CHECKING:
    from barnabas.replica.replica_manager import ReplicaManager


class ProducerInLog(NamedTuple):
    """A producer's epoch in one partition's log, and whether it has an open transaction there."""

    partition: TopicPartition
    producer_id: int
    producer_epoch: int
    is_open: bool


def producers_in_logs(
    replicas: ReplicaManager, producer_ids: Collection[int] | None
) -> Iterator[ProducerInLog]:
    """Yield each local partition's state of these producers; of all producers if None."""
    for name, partition in replicas.partitions.by_name.items():
        known = partition.log.producers.producers
        for producer_id in known if producer_ids is None else known.keys() & producer_ids:
            state = known[producer_id]
            yield ProducerInLog(name, producer_id, state.epoch, state.txn_first_offset is not None)


def accounts_for(metadata: TransactionMetadata, found: ProducerInLog) -> bool:
    """Whether `found`, an open transaction in a partition's log, is the one that `metadata` describes."""
    if found.partition not in metadata.partitions:
        return False
    epoch = metadata.producer_epoch
    if metadata.state in PREPARED:
        if metadata.client_version < FIRST_WITH_EPOCH_BUMPS:
            return epoch - 1 <= found.producer_epoch <= epoch  # fencing raises it
        # Ending it bumped the epoch, so records with the new epoch belong to the next transaction.
        return found.producer_epoch == epoch - 1 or found.producer_epoch == epoch == PRODUCER_EPOCH_MAX
    return metadata.state is TransactionState.ONGOING and found.producer_epoch == epoch
