"""Stops a new producer's batch from overtaking one that was refused on the same connection (R29).

A producer without state in a partition may begin at any sequence, because its state may have expired. If its
second batch were stored after a passing error of the first, no retry of the first could ever succeed.

So the batch that directly follows a refused one is refused too. Its own retry follows no refused batch, and a
producer that has given up the earlier batch goes on with that retry. The error is NOT_ENOUGH_REPLICAS,
which all clients retry: OUT_OF_ORDER_SEQUENCE_NUMBER for its oldest batch can stop a producer for good.

Nothing is held after a transaction's oversized batch. librdkafka aborts instead of splitting it, and bumps
its epoch only after Kafka's OUT_OF_ORDER_SEQUENCE_NUMBER for the next batch. Without that, its next
transaction would begin at a gap. As in Kafka, only the transaction's verification keeps the order (KIP-890).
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
from barnabas.timing.owners import is_gone

ENTRIES_MAX: Final = 50_000
"""Of all connections. An entry matters only while requests are in flight, so the oldest makes room."""


class _Successors(NamedTuple):
    """The sequences after the last refused batch and after the furthest, which differ during retries."""

    of_last: int
    of_furthest: int


class RefusedBatches:
    """For each open connection, the refused batches of producers that have no state in their partition.

    Attributes:
        successors: by connection, and then by partition, producer id and epoch. Both levels have the oldest
            refusal first, and no connection's table is empty. Read-only.
    """

    __slots__ = ("_count", "_partitions", "successors")

    def __init__(self, partitions: HostedPartitions) -> None:
        self._partitions = partitions
        self.successors: OrderedDict[Hashable, OrderedDict[Hashable, _Successors]] = OrderedDict()
        self._count = 0

    def note(self, connection: Hashable, batch: AppendPartition, code: ErrorCode) -> None:
        """Record that a batch was not stored. Its successor is held only if the producer may resend it."""
        head = self._head_if_new(batch)
        if head is None or len(batch.topic) > KEPT_NAME_CHARS_MAX or is_gone(connection):
            return
        key = _key(batch, head)
        following = furthest = (head.last_sequence + 1) & SEQUENCE_MAX
        before = self._remove(connection, key)
        if before is not None and head.base_sequence != before.of_furthest:
            furthest = before.of_furthest
        if _may_be_resent(head, code):
            self._add(connection, key, _Successors(following, furthest))
        elif furthest != following:
            self._add(connection, key, _Successors(furthest, furthest))

    def check(self, connection: Hashable, batch: AppendPartition) -> Hashable | None:
        """Raise ApiError if a batch follows a refused one. Return what to `forget` once it is stored.

        A request can outlast its connection, whose refusals are forgotten by then. So on a closed connection
        a producer may begin only at sequence 0. It gets no response either way, and retries.
        """
        head = self._head_if_new(batch)
        if head is None:
            return None
        key = _key(batch, head)
        table = self.successors.get(connection)
        follows_refused = table is not None and head.base_sequence in table.get(key, ())
        if follows_refused or (head.base_sequence > 0 and is_gone(connection)):
            raise ApiError(
                ErrorCode.NOT_ENOUGH_REPLICAS,
                f"producer {head.producer_id}: the batch before sequence {head.base_sequence} was refused, "
                "and its retry must be stored first",
            )
        return connection, key

    def forget(self, key: Hashable) -> None:
        """Drop the entry for which `check` returned `key`."""
        assert isinstance(key, tuple)
        self._remove(*key)

    def connection_gone(self, connection: Hashable) -> None:
        self._count -= len(self.successors.pop(connection, ()))

    def _add(self, connection: Hashable, key: Hashable, entry: _Successors) -> None:
        self.successors.setdefault(connection, OrderedDict())[key] = entry
        self.successors.move_to_end(connection)
        self._count += 1
        if self._count > ENTRIES_MAX:
            oldest, table = next(iter(self.successors.items()))
            self._remove(oldest, next(iter(table)))

    def _remove(self, connection: Hashable, key: Hashable) -> _Successors | None:
        table = self.successors.get(connection)
        if table is None or key not in table:
            return None
        if len(table) == 1:
            del self.successors[connection]
        self._count -= 1
        return table.pop(key)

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


def _may_be_resent(head: BatchHead, code: ErrorCode) -> bool:
    may_be_split = code is ErrorCode.MESSAGE_TOO_LARGE and head.record_count > 1  # by Java's producer
    return is_passing(code) or (may_be_split and not head.is_transactional)


def _key(batch: AppendPartition, head: BatchHead) -> Hashable:
    topic = batch.topic if batch.topic_id == NULL_UUID else batch.topic_id
    return topic, batch.partition, head.producer_id, head.producer_epoch
