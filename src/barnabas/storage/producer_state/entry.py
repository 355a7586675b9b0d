"""The state of one producer in one log."""

from collections import deque
from collections.abc import Sequence
from typing import NamedTuple

from barnabas.storage.batch_scan import BatchHead
from barnabas.storage.producer_state import snapshots
from barnabas.storage.producer_state.snapshots import SnapshotEntry

BATCHES_REMEMBERED = 5
"""Duplicates are detected this far back. A producer has at most five requests in flight."""
NO_EPOCH = -1
NO_SEQUENCE = -1
SEQUENCE_MAX = 2**31 - 1


class BatchMetadata(NamedTuple):
    """One of a producer's last batches."""

    last_sequence: int
    last_offset: int
    offset_delta: int
    timestamp: int

    @property
    def first_offset(self) -> int:
        return self.last_offset - self.offset_delta

    @property
    def first_sequence(self) -> int:
        return (self.last_sequence - self.offset_delta) & SEQUENCE_MAX


class ProducerState:
    """One producer.

    Attributes:
        batches: its most recent batches, oldest first.
        txn_first_offset: the start of its open transaction, or None.
    """

    __slots__ = ("batches", "coordinator_epoch", "epoch", "last_timestamp", "producer_id", "txn_first_offset")

    def __init__(self, producer_id: int) -> None:
        self.producer_id = producer_id
        self.epoch = NO_EPOCH
        self.batches: deque[BatchMetadata] = deque(maxlen=BATCHES_REMEMBERED)
        self.coordinator_epoch = -1
        self.last_timestamp = -1
        self.txn_first_offset: int | None = None

    @property
    def last_sequence(self) -> int:
        return self.batches[-1].last_sequence if self.batches else NO_SEQUENCE

    @property
    def last_offset(self) -> int:
        return self.batches[-1].last_offset if self.batches else -1

    def raise_epoch(self, epoch: int) -> None:
        """Switch to `epoch`. A new epoch restarts the sequence numbers."""
        if epoch != self.epoch:
            self.batches.clear()
            self.epoch = epoch

    def find_duplicate(self, head: BatchHead) -> BatchMetadata | None:
        """Return the remembered batch that has this one's epoch and sequences, or None."""
        if head.producer_epoch == self.epoch:
            last_sequence = head.last_sequence
            for batch in self.batches:
                if batch.last_sequence == last_sequence and batch.first_sequence == head.base_sequence:
                    return batch
        return None

    def batch_entries(self) -> list[SnapshotEntry]:
        """Return the remembered batches, or none if `snapshot` has all that can be retried."""
        if len(self.batches) < 2 or self.last_sequence < 0:
            return []
        return [
            SnapshotEntry(self.producer_id, self.epoch, *batch, -1, snapshots.NO_OFFSET)
            for batch in self.batches
        ]

    def restore_batches(self, entries: Sequence[SnapshotEntry]) -> None:
        """Load `batch_entries`, unless they end elsewhere: Apache Kafka may have replaced the snapshot."""
        batches = [
            BatchMetadata(e.last_sequence, e.last_offset, e.offset_delta, e.timestamp) for e in entries
        ]
        if self.batches and (entries[-1].producer_epoch, batches[-1][:3]) == (
            self.epoch,
            self.batches[-1][:3],
        ):
            self.batches = deque(batches, maxlen=BATCHES_REMEMBERED)

    def snapshot(self) -> SnapshotEntry:
        last = self.batches[-1] if self.batches else None
        return SnapshotEntry(
            self.producer_id,
            self.epoch,
            last.last_sequence if last else NO_SEQUENCE,
            last.last_offset if last else -1,
            last.offset_delta if last else 0,
            self.last_timestamp,
            self.coordinator_epoch,
            snapshots.NO_OFFSET if self.txn_first_offset is None else self.txn_first_offset,
        )
