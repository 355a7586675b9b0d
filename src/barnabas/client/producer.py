"""A producer that batches records and pipelines its requests.

After a retriable failure it waits for all outstanding responses, then resends the failed batches in order.
This preserves the order within a partition and leaves no gap in the sequence numbers (KIP-98). A thread per
broker would not help a command that reads from one pipe.
"""

from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from barnabas.base.errors import ErrorCode
from barnabas.client.cluster import Cluster, TopicInfo
from barnabas.client.connection import Connection
from barnabas.client.errors import BrokerError, ClientError, ConnectionLostError, UnsupportedByBrokerError
from barnabas.client.partitioner import partition_of
from barnabas.protocol import messages
from barnabas.protocol.api_keys import ApiKey
from barnabas.protocol.compression import Codec
from barnabas.protocol.record_batch_builder import BatchBuilder

MAX_IN_FLIGHT = 5
"""In-flight requests per broker: as many as the batches it remembers per producer to detect duplicates."""

DEFAULT_BATCH_BYTES = 256 * 1024
_SEQUENCE_MASK = 0x7FFFFFFF
_NO_PRODUCER = (-1, -1)
_RECORD_OVERHEAD_BYTES = 32
_UTF8_BYTES_MAX = 4
_TRANSACTION_TIMEOUT_MS = 60_000

# With idempotence, an earlier batch's failure causes these errors, and resending that batch clears them.
_REQUEUED = frozenset({ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION})

Headers = Sequence[tuple[str, bytes | None]]


@dataclass(slots=True, kw_only=True)
class PendingBatch:
    """A sealed batch that is not acknowledged yet.

    Attributes:
        tags: the number that the caller gave each record.
        may_be_stored: an attempt to send it has had no response, or one that leaves its outcome open.
    """

    partition: int
    records: bytes
    count: int
    tags: list[int] = field(default_factory=list)
    tries: int = 0
    may_be_stored: bool = False


@dataclass(slots=True, kw_only=True)
class _Partition:
    builder: BatchBuilder | None = None
    tags: list[int] = field(default_factory=list)
    next_sequence: int = 0
    ready: deque[PendingBatch] = field(default_factory=deque)


def record_bytes_bound(key: bytes | None, value: bytes | None, headers: Headers) -> int:
    """Return an upper bound of a record's size in a batch."""
    size = _RECORD_OVERHEAD_BYTES + len(key or b"") + len(value or b"")
    for name, content in headers:
        size += _RECORD_OVERHEAD_BYTES + len(name) * _UTF8_BYTES_MAX + len(content or b"")
    return size


class Accumulator:
    """Collects records into batches, without I/O.

    Args:
        producer: (producer id, epoch), or (-1, -1) without idempotence.
        batch_bytes: a batch is sealed before its uncompressed records exceed this; a single larger
            record makes a batch of its own.
    """

    def __init__(
        self,
        partitions: int,
        *,
        codec: Codec = Codec.NONE,
        producer: tuple[int, int] = _NO_PRODUCER,
        batch_bytes: int = DEFAULT_BATCH_BYTES,
        partitioner: str = "java",
    ) -> None:
        self._codec, self._partitioner = codec, partitioner
        self._producer = producer
        self._batch_bytes = batch_bytes
        self._partitions = [_Partition() for _ in range(partitions)]
        self._sticky = 0
        self.ready_bytes = 0

    def choose_partition(self, key: bytes | None) -> int:
        """Return the key's partition or, without a key, the sticky partition (KIP-480)."""
        if key is None:
            return self._sticky
        return partition_of(key, len(self._partitions), self._partitioner)

    def add(
        self,
        partition: int,
        timestamp_ms: int,
        key: bytes | None,
        value: bytes | None,
        headers: Headers,
        *,
        tag: int = 0,
    ) -> None:
        state = self._partitions[partition]
        size = record_bytes_bound(key, value, headers)
        if state.builder is not None and state.builder.size_bytes + size > self._batch_bytes:
            self._seal(partition)
        if state.builder is None:
            state.builder = self._new_builder(state)
        state.builder.append(timestamp=timestamp_ms, key=key, value=value, headers=headers)
        state.tags.append(tag)

    def _new_builder(self, state: _Partition) -> BatchBuilder:
        producer_id, producer_epoch = self._producer
        return BatchBuilder(
            codec=self._codec,
            producer_id=producer_id,
            producer_epoch=producer_epoch,
            base_sequence=state.next_sequence if producer_id >= 0 else -1,
        )

    def _seal(self, partition: int) -> None:
        state = self._partitions[partition]
        builder = state.builder
        assert builder is not None
        state.builder = None
        records = builder.build()
        batch = PendingBatch(partition=partition, records=records, count=len(builder), tags=state.tags)
        state.tags = []
        state.next_sequence = (state.next_sequence + len(builder)) & _SEQUENCE_MASK
        state.ready.append(batch)
        self.ready_bytes += len(records)
        if partition == self._sticky:
            self._sticky = (self._sticky + 1) % len(self._partitions)

    def seal_all(self) -> None:
        for partition, state in enumerate(self._partitions):
            if state.builder is not None:
                self._seal(partition)

    def take(self, partition: int) -> PendingBatch | None:
        """Remove and return a partition's oldest sealed batch, if any."""
        ready = self._partitions[partition].ready
        if not ready:
            return None
        batch = ready.popleft()
        self.ready_bytes -= len(batch.records)
        return batch

    def put_back(self, batches: list[PendingBatch]) -> None:
        """Put failed batches, given in the order they were sent, back at the front of their queues."""
        for batch in reversed(batches):
            self._partitions[batch.partition].ready.appendleft(batch)
            self.ready_bytes += len(batch.records)

    def take_all(self) -> list[PendingBatch]:
        """Remove and return every record that it holds."""
        self.seal_all()
        return [batch for number in self.ready_partitions for batch in iter(partial(self.take, number), None)]

    @property
    def ready_partitions(self) -> list[int]:
        return [partition for partition, state in enumerate(self._partitions) if state.ready]


class Producer:
    """Sends records of one topic.

    Args:
        acks: 0, 1 or -1 (all).
        idempotent: None enables idempotence if acks is -1 and the broker supports InitProducerId.
        on_delivered: called with (partition, base offset or -1, count) for each acknowledged batch.
        identity: a producer id and epoch to use instead of requesting one.

    Attributes:
        refused_tags: once the broker has refused a batch for good, the tag of the record that it named, or
            else those of the whole batch. Nothing more is sent then.
    """

    def __init__(
        self,
        cluster: Cluster,
        topic: TopicInfo,
        *,
        acks: int = -1,
        codec: Codec = Codec.NONE,
        idempotent: bool | None = None,
        batch_bytes: int = DEFAULT_BATCH_BYTES,
        on_delivered: Callable[[int, int, int], None] | None = None,
        identity: tuple[int, int] | None = None,
        partitioner: str = "java",
    ) -> None:
        self._cluster = cluster
        self._topic = topic.name
        self.acks = acks
        self._on_delivered = on_delivered
        producer = identity or _NO_PRODUCER
        if identity is None and (idempotent or (idempotent is None and acks == -1)):
            producer = self._producer_id(required=bool(idempotent))
        self.partitions = len(topic.partitions)
        self.idempotent = producer != _NO_PRODUCER
        self.accumulator = Accumulator(
            self.partitions, codec=codec, producer=producer, batch_bytes=batch_bytes, partitioner=partitioner
        )
        self._in_flight: dict[int, deque[list[PendingBatch]]] = {}
        self._failed: list[PendingBatch] = []
        self._last_failure: ClientError | None = None
        self._refusal: BrokerError | None = None
        self.refused_tags: list[int] = []
        self.delivered = 0

    def _producer_id(self, *, required: bool) -> tuple[int, int]:
        request = messages.InitProducerIdRequest(
            transactional_id=None, transaction_timeout_ms=_TRANSACTION_TIMEOUT_MS
        )

        def attempt() -> tuple[int, int]:
            response = self._cluster.request_any(ApiKey.INIT_PRODUCER_ID, request)
            if response.error_code:
                raise BrokerError(response.error_code, "producer id")
            return response.producer_id, response.producer_epoch

        try:
            return self._cluster.retry.run(attempt, lambda: None)
        except UnsupportedByBrokerError:
            if required:
                raise
            return _NO_PRODUCER

    def send(
        self,
        key: bytes | None,
        value: bytes | None,
        *,
        timestamp_ms: int,
        headers: Headers = (),
        partition: int | None = None,
        tag: int = 0,
    ) -> None:
        """Add a record, and send any batches that are full. May raise the failure of an earlier record.

        Args:
            tag: identifies the record in `abandon` and `refused_tags`.
        """
        target = self.accumulator.choose_partition(key) if partition is None else partition
        self.accumulator.add(target, timestamp_ms, key, value, headers, tag=tag)
        if self.accumulator.ready_bytes:
            self._pump()

    def flush(self) -> None:
        """Send everything and return when all of it is acknowledged (or, with acks=0, written)."""
        self.accumulator.seal_all()
        self._pump()
        self._drain()

    def abandon(self) -> list[PendingBatch]:
        """After a failure, give up the batches that are not acknowledged, and return them."""
        for leader in self._in_flight:
            self._lose_in_flight(leader)
        failed, self._failed = self._failed, []
        return failed + self.accumulator.take_all()

    def _pump(self) -> None:
        """Send the sealed batches. Waits for responses only at MAX_IN_FLIGHT requests, or after a failure."""
        while (ready := self.accumulator.ready_partitions) and not self._failed:
            for leader, partitions in self._by_leader(ready).items():
                if len(self._in_flight.setdefault(leader, deque())) >= MAX_IN_FLIGHT:
                    self._await_one(leader)
                if not self._failed:
                    self._send_request(leader, partitions)
        if self._failed:
            self._drain()

    def _drain(self) -> None:
        """Wait for all responses and resend failed batches until every batch is delivered."""
        backoff = self._cluster.retry.backoff()
        delivered = self.delivered
        while True:
            self._await_all()
            if self._refusal is not None:
                raise self._refusal
            if not self._failed:
                if not self.accumulator.ready_partitions:
                    return
                self._send_ready()
                continue
            failed, self._failed = self._failed, []
            self.accumulator.put_back(failed)
            if self.delivered > delivered:
                delivered = self.delivered
                backoff.progress()
            backoff.failed(self._last_failure or ConnectionLostError("the cluster did not respond"))
            self._cluster.forget_topic(self._topic)

    def _send_ready(self) -> None:
        """Send one Produce request to each leader that has sealed batches. Call it with nothing in flight."""
        for leader, partitions in self._by_leader(self.accumulator.ready_partitions).items():
            self._in_flight.setdefault(leader, deque())
            self._send_request(leader, partitions)

    def _by_leader(self, partitions: list[int]) -> dict[int, list[int]]:
        found: dict[int, list[int]] = {}
        for partition in partitions:
            found.setdefault(self._cluster.leader_of(self._topic, partition).leader, []).append(partition)
        return found

    def _send_request(self, leader: int, partitions: list[int]) -> None:
        batches = [batch for partition in partitions if (batch := self.accumulator.take(partition))]
        try:
            connection = self._cluster.connection(leader)
            connection.send(ApiKey.PRODUCE, self._request(connection, batches))
        except ConnectionLostError as error:
            self._fail_in_flight(leader, error)
            self._failed += batches
            return
        except ClientError:
            self.accumulator.put_back(batches)
            raise
        if self.acks == 0:
            for batch in batches:
                self._delivered(batch, -1)
        else:
            self._in_flight[leader].append(batches)

    def _request(self, connection: Connection, batches: list[PendingBatch]) -> Any:
        by_id = connection.version_of(ApiKey.PRODUCE) >= 13
        data = messages.ProduceRequestTopicProduceData(
            partition_data=[
                messages.ProduceRequestPartitionProduceData(index=batch.partition, records=batch.records)
                for batch in batches
            ]
        )
        if by_id:
            data.topic_id = self._cluster.topic(self._topic).topic_id
        else:
            data.name = self._topic
        return messages.ProduceRequest(
            transactional_id=None,
            acks=self.acks,
            timeout_ms=int(self._cluster.timeout_s * 1000),
            topic_data=[data],
        )

    def _await_all(self) -> None:
        for leader in list(self._in_flight):
            while self._in_flight[leader]:
                self._await_one(leader)

    def _await_one(self, leader: int) -> None:
        flying = self._in_flight[leader]
        try:
            response = self._cluster.connection(leader).receive()
        except ConnectionLostError as error:
            self._fail_in_flight(leader, error)
            return
        sent = {batch.partition: batch for batch in flying.popleft()}
        for topic in response.responses:
            for result in topic.partition_responses:
                batch = sent.pop(result.index, None)
                if batch is not None:
                    self._handle_result(batch, result)
        if sent:
            flying.appendleft(list(sent.values()))
            self._lose_in_flight(leader)
            raise ClientError(f"the broker did not respond for partition {min(sent)} of {self._topic}")

    def _handle_result(self, batch: PendingBatch, result: Any) -> None:
        code = result.error_code
        if code in (ErrorCode.NONE, ErrorCode.DUPLICATE_SEQUENCE_NUMBER):
            self._delivered(batch, result.base_offset)
            return
        reasons = [result.error_message, *(one.batch_index_error_message for one in result.record_errors[:1])]
        error = BrokerError(code, f"{self._topic}-{batch.partition}", ": ".join(filter(None, reasons)))
        follows = code in _REQUEUED and (self._failed or batch.tries == 0)
        batch.tries += 1
        batch.may_be_stored |= error.retriable
        self._failed.append(batch)
        if not (error.retriable or follows) and self._refusal is None:
            # It is raised after the other responses, which say what is stored.
            named = [
                one.batch_index for one in result.record_errors[:1] if 0 <= one.batch_index < batch.count
            ]
            self._refusal, self.refused_tags = error, [batch.tags[index] for index in named] or batch.tags
        if self._last_failure is None or error.retriable:
            self._last_failure = BrokerError(
                code, f"{self._topic}-{batch.partition}", result.error_message, retriable=True
            )

    def _fail_in_flight(self, leader: int, error: ConnectionLostError) -> None:
        """Drop a lost connection, and mark its batches in flight for resending."""
        self._cluster.drop(leader)
        self._last_failure = error
        self._lose_in_flight(leader)

    def _lose_in_flight(self, leader: int) -> None:
        flying = self._in_flight[leader]
        while flying:
            for batch in flying.popleft():
                batch.may_be_stored = True
                self._failed.append(batch)

    def _delivered(self, batch: PendingBatch, base_offset: int) -> None:
        self.delivered += batch.count
        if self._on_delivered is not None:
            self._on_delivered(batch.partition, base_offset, batch.count)
