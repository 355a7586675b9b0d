"""The states and metadata of a transactional id (KIP-98, KIP-890).

EMPTY -- partitions are added --> ONGOING -- EndTxn --> PREPARE_COMMIT or PREPARE_ABORT -- all markers are
written --> COMPLETE_COMMIT or COMPLETE_ABORT -- partitions are added --> ONGOING again.

The prepare record alone decides the outcome. After it, markers are retried until every partition has one.

Metadata is immutable and replaced on each change, so a failed append needs no rollback.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import IntEnum
from typing import Final

from barnabas.coordinator.runtime.shard import NO_PRODUCER_ID

NO_PRODUCER_EPOCH: Final = -1
NO_TIMESTAMP: Final = -1

PRODUCER_EPOCH_MAX: Final = 0x7FFF
ISSUED_EPOCH_MAX: Final = PRODUCER_EPOCH_MAX - 1
"""The highest epoch issued to a producer; the next one is reserved for fencing it."""

TopicPartition = tuple[str, int]


class TransactionState(IntEnum):
    """Transaction states, numbered as in the records."""

    EMPTY = 0
    ONGOING = 1
    PREPARE_COMMIT = 2
    PREPARE_ABORT = 3
    COMPLETE_COMMIT = 4
    COMPLETE_ABORT = 5
    DEAD = 6
    """The id is expiring; never stored."""
    PREPARE_EPOCH_FENCE = 7
    """About to be aborted for a newer producer, or for having timed out; never in a record."""


TRANSITIONS: Final[Mapping[TransactionState, tuple[TransactionState, ...]]] = {
    TransactionState.EMPTY: (
        TransactionState.EMPTY,
        TransactionState.ONGOING,
        TransactionState.PREPARE_ABORT,
        TransactionState.DEAD,
    ),
    TransactionState.ONGOING: (
        TransactionState.ONGOING,
        TransactionState.PREPARE_COMMIT,
        TransactionState.PREPARE_ABORT,
        TransactionState.PREPARE_EPOCH_FENCE,
    ),
    TransactionState.PREPARE_COMMIT: (TransactionState.COMPLETE_COMMIT,),
    TransactionState.PREPARE_ABORT: (TransactionState.COMPLETE_ABORT,),
    TransactionState.COMPLETE_COMMIT: (
        TransactionState.EMPTY,
        TransactionState.ONGOING,
        TransactionState.PREPARE_ABORT,
        TransactionState.DEAD,
    ),
    TransactionState.COMPLETE_ABORT: (
        TransactionState.EMPTY,
        TransactionState.ONGOING,
        TransactionState.PREPARE_ABORT,
        TransactionState.DEAD,
    ),
    TransactionState.DEAD: (),
    TransactionState.PREPARE_EPOCH_FENCE: (TransactionState.PREPARE_ABORT,),
}

PREPARED: Final = (TransactionState.PREPARE_COMMIT, TransactionState.PREPARE_ABORT)
COMPLETED: Final = (TransactionState.COMPLETE_COMMIT, TransactionState.COMPLETE_ABORT)


def state_name(state: TransactionState) -> str:
    """Return the name that tools show, such as `PrepareCommit`."""
    return "".join(word.capitalize() for word in state.name.split("_"))


@dataclass(frozen=True, slots=True, kw_only=True)
class ProducerIdAndEpoch:
    producer_id: int
    producer_epoch: int


@dataclass(frozen=True, slots=True, kw_only=True)
class TransactionMetadata:
    """The state of a transactional id.

    Attributes:
        previous_producer_id: the producer id before the last change; usually equal to `producer_id`.
        next_producer_id: replaces `producer_id` on completion if its epoch is exhausted; else -1.
        last_producer_epoch: the previous epoch, accepted in retries; -1 if there is none. As in Apache Kafka,
            it is not persisted.
        partitions: the transaction's partitions, including those of `__consumer_offsets`.
        start_ms: when the first of them was added, in wall time; -1 in state Empty.
        updated_ms: wall time of the last change.
        client_version: the transaction.version that the producer follows; 0 before KIP-890.
    """

    transactional_id: str
    producer_id: int
    previous_producer_id: int = NO_PRODUCER_ID
    next_producer_id: int = NO_PRODUCER_ID
    producer_epoch: int = NO_PRODUCER_EPOCH
    last_producer_epoch: int = NO_PRODUCER_EPOCH
    timeout_ms: int
    state: TransactionState = TransactionState.EMPTY
    partitions: frozenset[TopicPartition] = frozenset()
    start_ms: int = NO_TIMESTAMP
    updated_ms: int
    client_version: int = 0

    @property
    def is_epoch_exhausted(self) -> bool:
        """Whether the epoch cannot be bumped again for this producer id."""
        return self.producer_epoch >= ISSUED_EPOCH_MAX

    @property
    def producer(self) -> ProducerIdAndEpoch:
        return ProducerIdAndEpoch(producer_id=self.producer_id, producer_epoch=self.producer_epoch)
