"""Writes copies of records, and reports exactly which of them a topic refuses.

One batch is in flight at a time. A broker takes or refuses a batch as a whole, so a refused batch can be
split and sent again without duplicates or reordering.
"""

import time
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from barnabas.base.errors import ErrorCode
from barnabas.client.cluster import Cluster
from barnabas.client.consumer import ConsumedRecord
from barnabas.client.errors import BrokerError, ClientError
from barnabas.client.producer import DEFAULT_BATCH_BYTES, Headers, Producer
from barnabas.client.selection import user_topic
from barnabas.operations.redrive.corrections import first_version
from barnabas.operations.redrive.dead_letters import (
    EDITED_HEADER,
    NO_OWN_HEADERS,
    REPLACES_HEADER,
    Letter,
    OwnHeaders,
    parse_letter,
)
from barnabas.operations.redrive.key_placement import AUTO, KeyPlacement
from barnabas.operations.redrive.own_letters import may_be_named_for_letters, named_topics
from barnabas.protocol.compression import Codec

_TOO_LARGE: Final = (ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.RECORD_LIST_TOO_LARGE)
_REFUSALS: Final = (*_TOO_LARGE, ErrorCode.INVALID_RECORD)
_NEVER_FULL_BYTES: Final = 1 << 40


class Copy(NamedTuple):
    """The content of a record to write. It gets the current time, or retention might delete it at once."""

    key: bytes | None
    value: bytes | None
    headers: Headers

    @property
    def size_bytes(self) -> int:
        headers = sum(len(name) + len(content or b"") for name, content in self.headers)
        return len(self.key or b"") + len(self.value or b"") + headers


class Sender:
    """Writes to one topic. Raises ClientError if that is unknown or internal."""

    def __init__(self, cluster: Cluster, topic: str, partitioner: str = AUTO) -> None:
        self._cluster = cluster
        self._topic = user_topic(cluster, topic)
        self._placement = KeyPlacement(cluster, self._topic, partitioner)
        self._producers: dict[Codec, Producer] = {}
        self._base_offset = -1

    def partition_for(self, key: bytes | None, preferred: int | None, spread: int) -> int:
        """Return `preferred` if it exists, or else the key's partition, or else one chosen by `spread`.

        Raises:
            ChoiceNeededError: the key's partition depends on a partitioner that is not known.
        """
        count = len(self._topic.partitions)
        if preferred is not None and preferred < count:
            return preferred
        return spread % count if key is None else self._placement.partition_of(key)

    def send(self, partition: int, copies: Sequence[Copy]) -> Iterator[int | BrokerError]:
        """Yield each copy's offset, or the reason why the topic refuses it. Other failures are raised."""
        if len(copies) == 1 or sum(one.size_bytes for one in copies) <= DEFAULT_BATCH_BYTES:
            result = self._send_batch(partition, copies, Codec.NONE)
            if len(copies) == 1 and isinstance(result, BrokerError) and result.code in _TOO_LARGE:
                result = self._send_batch(partition, copies, Codec.GZIP)  # it may have fitted compressed
            if isinstance(result, int):
                yield from range(result, result + len(copies))
                return
            if len(copies) == 1:
                yield result
                return
        yield from self.send(partition, copies[: len(copies) // 2])
        yield from self.send(partition, copies[len(copies) // 2 :])

    def _send_batch(self, partition: int, copies: Sequence[Copy], codec: Codec) -> int | BrokerError:
        # A failed producer is not put back, because its sequence numbers have a gap.
        producer = self._producers.pop(codec, None) or Producer(
            self._cluster, self._topic, codec=codec, batch_bytes=_NEVER_FULL_BYTES, on_delivered=self._note
        )
        now_ms = time.time_ns() // 1_000_000
        for key, value, headers in copies:
            producer.send(key, value, timestamp_ms=now_ms, headers=headers, partition=partition)
        try:
            producer.flush()
        except BrokerError as error:
            if error.code not in _REFUSALS:
                raise
            return error
        self._producers[codec] = producer
        return self._base_offset

    def _note(self, _partition: int, base_offset: int, _count: int) -> None:
        self._base_offset = base_offset


def with_edits_named(
    cluster: Cluster, record: ConsumedRecord, copy: Copy, topic: str, own: OwnHeaders = NO_OWN_HEADERS
) -> Copy:
    """If `copy` is a corrected dead letter, name its changes and its letter, for a later redrive."""
    old = parse_letter(record, own)
    new = parse_letter(record._replace(key=copy.key, value=copy.value, headers=tuple(copy.headers)), own)
    if old[:6] == new[:6] or topic in (old.topic, new.topic):
        return copy
    if not new.topic and not (topic == record.topic and _may_be_letter(cluster, record)):
        return copy
    marks = {REPLACES_HEADER: first_version(record)} if topic == record.topic else {}
    if edited := {part for part in Copy._fields if getattr(old, part) != getattr(new, part)}:
        marks[EDITED_HEADER] = ",".join(sorted(edited | old.edited)).encode()
    return copy._replace(headers=[*(one for one in copy.headers if one[0] not in marks), *marks.items()])


def _may_be_letter(cluster: Cluster, record: ConsumedRecord) -> bool:
    """Whether its topic is named like a dead letter topic, or a header's value is the name of a topic."""
    return may_be_named_for_letters(record.topic) or bool(named_topics(cluster, record))


def named_partition(letter: Letter, topic: str) -> int | None:
    """Return the partition of `topic` that a letter names. An own header names it in any topic."""
    is_named = topic == letter.topic or letter.partition_header
    return letter.partition if is_named and "key" not in letter.edited else None


def partition_obstacle(cluster: Cluster, letter: Letter, topic: str) -> str:
    """Return why a letter's own partition header cannot be followed in `topic`, or ""."""
    if not letter.partition_header or "key" in letter.edited:
        return ""
    if letter.partition is None:
        return f"its header {letter.partition_header} has no partition number"
    if letter.partition >= len(cluster.topic(topic).partitions):
        return f"its header {letter.partition_header} names a partition that {topic} does not have"
    return ""


def require_committed(record: ConsumedRecord) -> None:
    """Raise ClientError for a record of an aborted or open transaction."""
    if record.transaction:
        raise ClientError(
            f"{record.topic}-{record.partition} offset {record.offset} is from an {record.transaction} "
            "transaction, and a copy of it would be committed"
        )


def resend(
    cluster: Cluster,
    record: ConsumedRecord,
    copy: Copy,
    topic: str,
    partition: int | None = None,
    *,
    partitioner: str = AUTO,
    own: OwnHeaders = NO_OWN_HEADERS,
) -> tuple[int, int]:
    """Write `copy` of `record` to `topic`; return its partition and offset.

    By default an unchanged key keeps its partition in the record's topic and in a dead letter's origin,
    because another partitioner may have chosen that.
    """
    sender = Sender(cluster, topic, partitioner)
    copy = with_edits_named(cluster, record, copy, topic, own)
    if partition is None:
        letter = parse_letter(record, own)
        preferred = None
        if topic == record.topic:
            if copy.key == record.key or REPLACES_HEADER in dict(copy.headers):
                preferred = record.partition
        elif copy.key == record.key:
            if obstacle := partition_obstacle(cluster, letter, topic):
                raise ClientError(obstacle)
            preferred = named_partition(letter, topic)
        partition = sender.partition_for(copy.key, preferred, record.partition)
    cluster.leader_of(topic, partition)
    [result] = sender.send(partition, [copy])
    if isinstance(result, BrokerError):
        raise result
    return partition, result
