"""Stops a new producer's batch from overtaking one that was refused on the same connection (R29).

A producer without state in a partition may begin at any sequence, because its state may have expired. If its
second batch were stored after a passing error of the first, no retry of the first could ever succeed.

So the batch that directly follows a refused one is refused too. Its own retry follows no refused batch, and a
producer that has given up the earlier batch goes on with that retry. The error is NOT_ENOUGH_REPLICAS,
which all clients retry: OUT_OF_ORDER_SEQUENCE_NUMBER for its oldest batch can stop a producer for good.
"""

from collections import OrderedDict
from collections.abc import Hashable
from typing import Final, NamedTuple

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.limits import KEPT_NAME_CHARS_MAX
from barnabas.base.retries import is_passing
from barnabas.base.uuids import NULL_UUID
from barnabas.protocol.record_batch import HEADER_BYTES
from barnabas.replica.hosted_partitions import HostedPartitions
from barnabas.replica.produce import AppendPartition
from barnabas.storage.batch_scan import BatchHead, parse_head
from barnabas.storage.producer_state.entry import SEQUENCE_MAX

ENTRIES_MAX: Final = 50_000
"""Of all connections. An entry matters only while requests are in flight, so the oldest makes room."""


class _Successors(NamedTuple):
    """The sequences after the last refused batch and after the furthest, which differ during retries."""

    of_last: int
    of_furthest: int


class RefusedBatches:
    """The refused batches of producers that have no state in their partition.

    Attributes:
        successors: by connection, partition, producer id and epoch. Read-only.
    """

    __slots__ = ("_partitions", "successors")

    def __init__(self, partitions: HostedPartitions) -> None:
        self._partitions = partitions
        self.successors: OrderedDict[Hashable, _Successors] = OrderedDict()

    def note(self, connection: Hashable, batch: AppendPartition, code: ErrorCode) -> None:
        """Remember a batch that was not stored, if its producer may send those sequences again."""
        head = self._head_if_new(batch)
        if head is None or len(batch.topic) > KEPT_NAME_CHARS_MAX:
            return
        may_be_split = code is ErrorCode.MESSAGE_TOO_LARGE and head.record_count > 1  # by Java's producer
        if not (is_passing(code) or may_be_split):
            return
        key = _key(connection, batch, head)
        following = furthest = (head.last_sequence + 1) & SEQUENCE_MAX
        before = self.successors.pop(key, None)
        if before is not None and head.base_sequence != before.of_furthest:
            furthest = before.of_furthest
        self.successors[key] = _Successors(following, furthest)
        if len(self.successors) > ENTRIES_MAX:
            self.successors.popitem(last=False)

    def check(self, connection: Hashable, batch: AppendPartition) -> Hashable | None:
        """Raise ApiError if a batch follows a refused one. Return what to `forget` once it is stored."""
        head = self._head_if_new(batch)
        if head is None:
            return None
        key = _key(connection, batch, head)
        if head.base_sequence in self.successors.get(key, ()):
            raise ApiError(
                ErrorCode.NOT_ENOUGH_REPLICAS,
                f"producer {head.producer_id}: the batch before sequence {head.base_sequence} was refused, "
                "and its retry must be stored first",
            )
        return key

    def forget(self, key: Hashable) -> None:
        self.successors.pop(key, None)

    def _head_if_new(self, batch: AppendPartition) -> BatchHead | None:
        """Return a batch's header if it has a producer id that the partition does not know."""
        if batch.records is None or len(batch.records) < HEADER_BYTES:
            return None
        head = parse_head(batch.records, 0, 0)
        if head is None or head.producer_id < 0 or head.base_sequence < 0:
            return None
        hosted = self._partitions.by_name.get((batch.topic, batch.partition))
        if hosted is not None and head.producer_id in hosted.log.producers.producers:
            return None
        return head


def _key(connection: Hashable, batch: AppendPartition, head: BatchHead) -> Hashable:
    topic = batch.topic if batch.topic_id == NULL_UUID else batch.topic_id
    # Only the hash, so that a closed connection is freed.
    return hash(connection), topic, batch.partition, head.producer_id, head.producer_epoch
