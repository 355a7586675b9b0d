"""Per-partition counters, from which Kafka's BrokerTopicMetrics are summed.

The counters of removed partitions are kept as one sum, so that broker totals never decrease, while a deleted
topic's metrics disappear as in Kafka.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from barnabas.replica.fetch import FetchPartition, FetchPartitionResult
    from barnabas.replica.partition import Partition
    from barnabas.storage.append_info import AppendInfo


class PartitionTraffic:
    """A partition's produce and fetch counters since it was opened.

    Attributes:
        messages_in, bytes_in: appended by producers, not counting duplicates.
        bytes_out: records sent to consumers.
        fetches: reads; a parked fetch reads twice.
        produces: batches received.
        failed_produces: rejected batches, except those with an error in ERRORS_WITHOUT_LOG_START.
    """

    __slots__ = ("bytes_in", "bytes_out", "failed_produces", "fetches", "messages_in", "produces")

    def __init__(self) -> None:
        self.messages_in = 0
        self.bytes_in = 0
        self.bytes_out = 0
        self.fetches = 0
        self.produces = 0
        self.failed_produces = 0

    def add(self, other: PartitionTraffic) -> None:
        for name in self.__slots__:
            setattr(self, name, getattr(self, name) + getattr(other, name))

    def appended(self, info: AppendInfo) -> None:
        """Count a batch that was appended or recognized as a duplicate."""
        if info.duplicate:
            self.produces += 1
        else:
            self.add_batch(info.last_offset - info.first_offset + 1, info.bytes_appended)

    def add_batch(self, records: int, size_bytes: int) -> None:
        self.produces += 1
        self.messages_in += records
        self.bytes_in += size_bytes


def count_out(
    partitions: Mapping[tuple[str, int], Partition],
    requests: Sequence[FetchPartition],
    results: Sequence[FetchPartitionResult],
) -> None:
    """Add the records of a fetch response to `bytes_out` of the partitions that still exist."""
    for request, result in zip(requests, results, strict=True):
        if result.records is not None and (partition := partitions.get((request.topic, request.partition))):
            partition.traffic.bytes_out += result.records.length
