"""A consumer of manually assigned partitions.

It has one thread: it sends a fetch to every leader and reads whichever response arrives first. It uses no
group and no fetch session, because its callers read few partitions and full fetches are simpler.

Only a read_committed fetch lists the aborted transactions. So a read_uncommitted consumer changes to such
fetches when it meets a transaction below the last stable offset, and can then mark the aborted records.
"""

import select
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from typing import Any, Literal, NamedTuple

from barnabas.base.errors import DecodeError, ErrorCode
from barnabas.client.cluster import Cluster
from barnabas.client.connection import Connection
from barnabas.client.errors import BrokerError, ClientError, ConnectionLostError
from barnabas.protocol import messages
from barnabas.protocol.api_keys import ApiKey
from barnabas.protocol.lost_offsets import replaces_lost_records
from barnabas.protocol.record_batch import (
    BatchHeader,
    TimestampType,
    crc_matches,
    iter_batches,
    parse_records,
    records_section,
)
from barnabas.protocol.records import Record

DEFAULT_MAX_WAIT_MS = 500
DEFAULT_FETCH_BYTES = 32 * 1024 * 1024
DEFAULT_PARTITION_BYTES = 4 * 1024 * 1024

# A fetch may fail briefly after a topic is created or a leader changes.
_STALE_METADATA = frozenset({ErrorCode.UNKNOWN_TOPIC_OR_PARTITION})


Uncommitted = Literal["", "aborted", "open"]


class ConsumedRecord(NamedTuple):
    """A fetched record. It is a tuple for speed, since one is created per record.

    Attributes:
        transaction: why a read_committed consumer does not get it, or "". "open" means that it is
            transactional and at or after the last stable offset, so its outcome cannot be read yet.
    """

    topic: str
    partition: int
    offset: int
    timestamp_ms: int
    log_append_time: bool
    key: bytes | None
    value: bytes | None
    headers: tuple[tuple[str, bytes | None], ...]
    transaction: Uncommitted = ""


class OffsetGoneError(ClientError):
    """The fetch offset is below the log start offset or above the log end offset."""

    def __init__(self, topic: str, partition: int, offset: int) -> None:
        self.topic = topic
        self.partition = partition
        self.offset = offset
        super().__init__(f"{topic}-{partition}: offset {offset} is out of range")


def fetched_batches(
    records: memoryview, partition: str, *, check_crc: bool
) -> Iterator[tuple[int, BatchHeader]]:
    """Yield the position and header of each complete batch; raise ClientError for a corrupt one."""
    try:
        for position, batch in iter_batches(records, allow_partial_tail=True):
            if check_crc and not crc_matches(records, position, batch):
                raise ClientError(f"{partition}: the batch at offset {batch.base_offset} fails its CRC")
            yield position, batch
    except DecodeError as error:
        raise ClientError(f"{partition}: cannot read the fetched records: {error}") from None


def fetched_records(records: memoryview, partition: str, position: int, batch: BatchHeader) -> list[Record]:
    """Decode the records of a fetched batch, or raise ClientError."""
    try:
        return parse_records(records, position, batch)
    except DecodeError as error:
        offsets = f"{batch.base_offset} to {batch.last_offset}"
        raise ClientError(f"{partition}: cannot read the batch at offsets {offsets}: {error}") from None


def part_of(batch: BatchHeader, offsets: range) -> BatchHeader | None:
    """Return a header for a batch's records in `offsets`; None if there are none or compaction left gaps."""
    first, last = max(batch.base_offset, offsets.start), min(batch.last_offset, offsets.stop - 1)
    if (first, last) == (batch.base_offset, batch.last_offset):
        return batch
    if first > last or batch.records_count != batch.last_offset_delta + 1:
        return None
    return batch._replace(base_offset=first, last_offset_delta=last - first, records_count=last - first + 1)


class AbortedTransactions:
    """Filters out the batches of aborted transactions (read_committed, KIP-98).

    Args:
        listed: (first offset, producer id) of the aborted transactions in a fetch response.
    """

    def __init__(self, listed: list[tuple[int, int]]) -> None:
        self._upcoming = deque(sorted(listed))
        self._aborted: set[int] = set()

    def hides(self, batch: BatchHeader) -> bool:
        """Return whether a data batch belongs to an aborted transaction. Call it for each batch in order."""
        self._advance(batch.last_offset)
        return batch.is_transactional and batch.producer_id in self._aborted

    def marker(self, batch: BatchHeader) -> None:
        """Note a commit or abort marker: `hides` stops hiding its producer's batches."""
        self._advance(batch.last_offset)
        self._aborted.discard(batch.producer_id)

    def _advance(self, offset: int) -> None:
        while self._upcoming and self._upcoming[0][0] <= offset:
            self._aborted.add(self._upcoming.popleft()[1])


class Consumer:
    """Reads partitions of one topic.

    Args:
        positions: partition -> next offset to read.
        on_lost: called, in order with the records, with offsets whose records a repair has given up.
        skips: given a partition, the header of a batch's unread part and its uncompressed records, returns
            whether to go past the batch without decoding them.

    Attributes:
        held_back: with `read_committed`, each partition's offsets from the last stable offset to the high
            watermark, if the last fetch got no further than that.
    """

    def __init__(
        self,
        cluster: Cluster,
        topic: str,
        positions: Mapping[int, int],
        *,
        read_committed: bool = False,
        check_crc: bool = True,
        max_wait_ms: int = DEFAULT_MAX_WAIT_MS,
        min_bytes: int = 1,
        fetch_bytes: int = DEFAULT_FETCH_BYTES,
        partition_bytes: int = DEFAULT_PARTITION_BYTES,
        on_lost: Callable[[range], None] = lambda _: None,
        skips: Callable[[int, BatchHeader, bytes | bytearray], bool] | None = None,
    ) -> None:
        self._skips = skips
        self._on_lost = on_lost
        self._cluster = cluster
        self._topic = topic
        self.positions = dict(positions)
        self._read_committed = read_committed
        self._check_crc = check_crc
        self._max_wait_ms = max_wait_ms
        self._min_bytes = min_bytes
        self._fetch_bytes = fetch_bytes
        self._partition_bytes = partition_bytes
        self._in_flight: dict[int, set[int]] = {}
        self._committed_fetches: set[int] = set()  # leaders
        self._in_transactions: set[int] = set()  # partitions whose next fetch must list the aborted ones
        self.held_back: dict[int, range] = {}
        self._failing: set[int] = set()
        self._backoff = cluster.retry.backoff()

    @property
    def is_failing(self) -> bool:
        """Whether an assigned partition got KAFKA_STORAGE_ERROR and has not been read successfully since."""
        return not self._failing.isdisjoint(self.positions)

    @property
    def repeats_fetch(self) -> bool:
        """Whether a fetch has stopped at a transaction, and the next one asks for its outcome."""
        return not self._in_transactions.isdisjoint(self.positions)

    def unassign(self, partition: int) -> None:
        """Stop reading a partition, and discard its records from any fetch in flight."""
        self.positions.pop(partition, None)

    def poll(self) -> Iterator[ConsumedRecord]:
        """Yield the records of the next fetch response, which may have none.

        A partition's position advances as its records are consumed, so a caller can stop part of the way
        through without skipping any.

        Raises:
            OffsetGoneError: the position is out of range; set another one and poll again.
            ClientError: a permanent failure, or one that lasts longer than the cluster's timeout.
        """
        idle = self._idle_by_leader()
        try:
            self._send_fetches(idle)
            leader = self._next_ready()
            response = self._cluster.connection(leader).receive(self._max_wait_ms / 1000)
        except ConnectionLostError as error:
            self._retry_later(error)
            return
        except BrokerError as error:
            self._retry_later(error)
            return
        requested, is_committed = self._in_flight.pop(leader), leader in self._committed_fetches
        if response.error_code:
            self._retry_later(BrokerError(response.error_code, f"fetch of {self._topic}"))
            return
        failure = None
        for topic in response.responses:
            for result in topic.partitions:
                if result.partition_index not in requested or result.partition_index not in self.positions:
                    continue
                if result.error_code:
                    failure = self._failure(result)
                    continue
                # A failing remote read returns empty responses between errors; they do not mean recovery.
                end = result.last_stable_offset if is_committed else result.high_watermark
                if result.records or self.positions[result.partition_index] >= end:
                    self._failing.discard(result.partition_index)
                yield from self._records(result, is_committed=is_committed)
                self._note_stable_end(result)
        if failure is not None:
            self._retry_later(failure)
        elif not self.is_failing:
            self._backoff.progress()

    def _note_stable_end(self, result: Any) -> None:
        partition, stable = result.partition_index, result.last_stable_offset
        self.held_back.pop(partition, None)
        if self.positions.get(partition, -1) >= stable >= 0:
            self._in_transactions.discard(partition)
            if self._read_committed and self.positions[partition] < result.high_watermark:
                self.held_back[partition] = range(stable, result.high_watermark)

    def _idle_by_leader(self) -> dict[int, list[int]]:
        busy = set().union(*self._in_flight.values()) if self._in_flight else set()
        by_leader: dict[int, list[int]] = {}
        for partition in self.positions:
            if partition not in busy:
                leader = self._cluster.leader_of(self._topic, partition).leader
                by_leader.setdefault(leader, []).append(partition)
        return by_leader

    def _send_fetches(self, by_leader: dict[int, list[int]]) -> None:
        for leader, partitions in by_leader.items():
            if leader in self._in_flight:
                continue
            connection = self._cluster.connection(leader)
            in_transactions = [one for one in partitions if one in self._in_transactions]
            is_committed = self._read_committed or bool(in_transactions)
            (self._committed_fetches.add if is_committed else self._committed_fetches.discard)(leader)
            wanted = in_transactions or partitions
            self._in_flight[leader] = set(wanted)
            connection.send(ApiKey.FETCH, self._request(connection, wanted, is_committed=is_committed))

    def _request(self, connection: Connection, partitions: list[int], *, is_committed: bool) -> Any:
        topic = messages.FetchRequestFetchTopic(
            partitions=[
                messages.FetchRequestFetchPartition(
                    partition=partition,
                    fetch_offset=self.positions[partition],
                    current_leader_epoch=self._cluster.leader_of(self._topic, partition).leader_epoch,
                    partition_max_bytes=self._partition_bytes,
                )
                for partition in partitions
            ]
        )
        if connection.version_of(ApiKey.FETCH) >= 13:
            topic.topic_id = self._cluster.topic(self._topic).topic_id
        else:
            topic.topic = self._topic
        return messages.FetchRequest(
            max_wait_ms=self._max_wait_ms,
            min_bytes=self._min_bytes,
            max_bytes=self._fetch_bytes,
            isolation_level=int(is_committed),
            topics=[topic],
        )

    def _next_ready(self) -> int:
        """Return the broker whose fetch response to read next; of several, the first to respond."""
        connections = {self._cluster.connection(leader): leader for leader in self._in_flight}
        if not connections:
            raise ConnectionLostError("no partition has a leader to read from")
        if len(connections) == 1:
            return next(iter(connections.values()))
        readable, _, _ = select.select(
            list(connections), [], [], self._max_wait_ms / 1000 + self._cluster.timeout_s
        )
        if not readable:
            raise ConnectionLostError("no broker responded in time")
        return connections[readable[0]]

    def _failure(self, result: Any) -> ClientError:
        partition = result.partition_index
        if result.error_code == ErrorCode.OFFSET_OUT_OF_RANGE:
            return OffsetGoneError(self._topic, partition, self.positions[partition])
        if result.error_code == ErrorCode.KAFKA_STORAGE_ERROR:
            self._failing.add(partition)
        soon = True if result.error_code in _STALE_METADATA else None
        return BrokerError(result.error_code, f"{self._topic}-{partition}", retriable=soon)

    def _retry_later(self, error: ClientError) -> None:
        for leader in list(self._in_flight):
            self._cluster.drop(leader)
        self._in_flight.clear()
        self._backoff.failed(error)
        self._cluster.forget_topic(self._topic)

    def _records(self, result: Any, *, is_committed: bool) -> Iterator[ConsumedRecord]:
        if result.records is None or not len(result.records):
            return
        partition = result.partition_index
        aborted = AbortedTransactions(
            [(entry.first_offset, entry.producer_id) for entry in result.aborted_transactions or ()]
        )
        records = result.records
        for position, batch in fetched_batches(
            records, f"{self._topic}-{partition}", check_crc=self._check_crc
        ):
            if batch.is_control:
                aborted.marker(batch)
            elif replaces_lost_records(batch):
                self._on_lost(range(batch.base_offset, batch.next_offset))
            elif not batch.is_transactional:
                yield from self._records_of(partition, records, position, batch, "")
            elif is_committed:
                if not aborted.hides(batch):
                    yield from self._records_of(partition, records, position, batch, "")
                elif not self._read_committed:
                    yield from self._records_of(partition, records, position, batch, "aborted")
            elif batch.base_offset >= result.last_stable_offset:
                yield from self._records_of(partition, records, position, batch, "open")
            else:
                self._in_transactions.add(partition)
                return
            if partition not in self.positions:
                return
            self.positions[partition] = max(self.positions[partition], batch.next_offset)

    def _records_of(
        self, partition: int, buffer: memoryview, position: int, batch: BatchHeader, transaction: Uncommitted
    ) -> Iterator[ConsumedRecord]:
        unread = range(self.positions[partition], batch.next_offset)
        if self._skips is not None and (rest := part_of(batch, unread)):
            with suppress(DecodeError):  # decoding the records reports it
                section = records_section(buffer, position, batch)
                # A memoryview cannot be searched, but decompressed records need no copy.
                if self._skips(
                    partition, rest, bytes(section) if isinstance(section, memoryview) else section
                ):
                    return
        log_append_time = batch.timestamp_type is TimestampType.LOG_APPEND_TIME
        for record in fetched_records(buffer, f"{self._topic}-{partition}", position, batch):
            offset = record.offset
            if offset < self.positions[partition]:
                continue
            yield ConsumedRecord(
                self._topic,
                partition,
                offset,
                record.timestamp,
                log_append_time,
                record.key,
                record.value,
                tuple(record.headers),
                transaction,
            )
            if partition not in self.positions:
                return
            self.positions[partition] = offset + 1
