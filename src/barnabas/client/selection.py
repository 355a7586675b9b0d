"""Selects a topic's records by their offsets or by their content, and reads the records at given offsets."""

import json
from bisect import bisect_left
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass

from barnabas.client import admin
from barnabas.client.cluster import Cluster, TopicInfo
from barnabas.client.consumer import ConsumedRecord, Consumer
from barnabas.client.errors import ClientError, ConnectionLostError
from barnabas.protocol.varint import encode_varint

_FETCH_BYTES = 256 << 10

Decode = Callable[[ConsumedRecord, str], bytes | None]
"""Returns a record's "key" or "value" as JSON text, or None if it has no schema or does not fit that."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Selection:
    """A part of a topic. The `from` bounds are inclusive, the `before` bounds exclusive; None is no bound."""

    partitions: Sequence[int] = ()
    from_offset: int | None = None
    before_offset: int | None = None
    from_time_ms: int | None = None
    before_time_ms: int | None = None

    def spans(self, cluster: Cluster, topic: str, *, read_committed: bool = False) -> dict[int, range]:
        """Return the selected offsets that each partition holds now.

        A time stands for the first record at or after it.

        Raises:
            ClientError: an unknown partition, or an offset that is ambiguous or after the end.
        """
        numbers = sorted(set(self.partitions)) or range(len(cluster.topic(topic).partitions))
        given = [one for one in (self.from_offset, self.before_offset) if one is not None]
        if given and len(numbers) > 1:
            raise ClientError(f"an offset belongs to one partition; choose a partition of {topic}")
        ends = admin.list_offsets(cluster, topic, numbers, admin.LATEST, read_committed=read_committed)
        starts = admin.list_offsets(cluster, topic, numbers, admin.EARLIEST)
        if given and max(given) > (end := ends[numbers[0]]):
            raise ClientError(f"{topic}-{numbers[0]} ends at offset {end}, before {max(given)}")

        def bound(offset: int | None, time_ms: int | None, default: dict[int, int]) -> dict[int, int]:
            if offset is not None and time_ms is not None:
                raise ClientError("each end of the range takes an offset or a time, not both")
            if time_ms is None:
                return default if offset is None else dict.fromkeys(numbers, offset)
            found = admin.list_offsets(cluster, topic, numbers, max(time_ms, 0))  # below 0 are special values
            return {number: ends[number] if at < 0 else at for number, at in found.items()}

        lows = bound(self.from_offset, self.from_time_ms, starts)
        highs = bound(self.before_offset, self.before_time_ms, ends)
        return {one: range(max(lows[one], starts[one]), min(highs[one], ends[one])) for one in numbers}


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordFilter:
    """What a record must have. All conditions must hold, and a null key or value meets none.

    Attributes:
        key: the whole key.
        headers: each a name, and the header's whole value, or None for any.
        decode: the conditions apply to a key or value as this decodes it.
        decoded_parts: those of "key" and "value" that `decode` may decode.
    """

    key: bytes | None = None
    key_contains: bytes | None = None
    value_contains: bytes | None = None
    headers: Sequence[tuple[str, bytes | None]] = ()
    decode: Decode = lambda _record, _part: None
    decoded_parts: Collection[str] = ()

    @property
    def has_conditions(self) -> bool:
        return bool(self.headers) or (self.key, self.key_contains, self.value_contains) != (None, None, None)

    def matches(self, record: ConsumedRecord) -> bool:
        for name, value in self.headers:
            if not any(name == has_name and value in (None, has) for has_name, has in record.headers):
                return False
        if self.key is not None or self.key_contains is not None:
            if record.key is None:
                return False
            decoded = self.decode(record, "key") if "key" in self.decoded_parts else None
            if self.key_contains is not None and self.key_contains not in (decoded or record.key):
                return False
            if self.key is not None and not _is_same_key(self.key, record.key, decoded):
                return False
        if self.value_contains is None:
            return True
        if record.value is None:
            return False
        decoded = self.decode(record, "value") if "value" in self.decoded_parts else None
        return self.value_contains in (decoded or record.value)

    def may_match_in(self, records: bytes | bytearray) -> bool:
        """Return False only if none of a batch's uncompressed records matches. It parses none of them."""
        if "key" not in self.decoded_parts:
            if self.key is not None and not _may_have_field(records, self.key):
                return False
            if self.key_contains is not None and self.key_contains not in records:
                return False
        is_value_raw = "value" not in self.decoded_parts
        if self.value_contains is not None and is_value_raw and self.value_contains not in records:
            return False
        for name, value in self.headers:
            if value is not None and not _may_have_field(records, value):
                return False
            if not _may_have_field(records, name.encode("utf-8", "surrogateescape")):
                return False
        return True


def _may_have_field(records: bytes | bytearray, field: bytes) -> bool:
    """Whether the bytes occur after their length, which rules out most places of a short key such as 7."""
    first = records.find(field)
    if first < 0:
        return False
    # A length with more bytes than it needs is legal, and ends in a zero.
    lengths = encode_varint(len(field))[-1:], b"\0"
    return any(records.find(length + field, max(first - 1, 0)) >= 0 for length in lengths)


def _is_same_key(wanted: bytes, stored: bytes, decoded: bytes | None) -> bool:
    """A decoded key is JSON, so its spacing does not count, and a string needs no quotes."""
    if wanted in (stored, decoded):
        return True
    if decoded is not None:
        with suppress(ValueError, RecursionError):
            value = json.loads(decoded)
            if value == wanted.decode():
                return True
            return json.dumps(value, sort_keys=True) == json.dumps(json.loads(wanted), sort_keys=True)
    return False


def is_internal(topic: TopicInfo) -> bool:
    """Whether a broker or a schema registry keeps its state in the topic. Metadata flags only some."""
    return topic.internal or topic.name.startswith("__") or topic.name == "_schemas"


def user_topic(cluster: Cluster, name: str) -> TopicInfo:
    """Return a topic's current metadata. Raises ClientError if it is unknown or internal."""
    cluster.forget_topic(name)
    if is_internal(topic := cluster.topic(name)):
        raise ClientError(f"{name} is an internal topic")
    return topic


def read_offsets(
    cluster: Cluster, topic: str, partition: int, offsets: Sequence[int], *, read_committed: bool
) -> Iterator[ConsumedRecord]:
    """Yield the records at ascending `offsets`, which must be below the partition's end.

    No fetch is in flight during a yield, so the caller may use the cluster.
    """
    consumer = Consumer(cluster, topic, {}, read_committed=read_committed, partition_bytes=_FETCH_BYTES)
    backoff, at = cluster.retry.backoff(), 0
    while at < len(offsets):
        consumer.positions[partition] = first = offsets[at]
        for record in consumer.poll():
            if (at := bisect_left(offsets, record.offset, at)) == len(offsets):
                return
            if offsets[at] == record.offset:
                yield record
        if consumer.positions[partition] > first:
            backoff.progress()
        else:  # a truncated log would otherwise be polled forever
            backoff.failed(ConnectionLostError(f"{topic}-{partition} returns nothing at offset {first}"))
        at = bisect_left(offsets, consumer.positions[partition], at)


def read_record(cluster: Cluster, topic: str, partition: int, offset: int) -> ConsumedRecord:
    """Return one record, even of an aborted transaction. Raises ClientError if there is none."""
    if offset in Selection(partitions=[partition]).spans(cluster, topic)[partition]:
        for record in read_offsets(cluster, topic, partition, [offset], read_committed=False):
            return record
    raise ClientError(
        f"{topic}-{partition} has no record at offset {offset}; it may have been deleted or compacted"
    )
