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
from barnabas.client.errors import BrokerError
from barnabas.client.partitioner import partition_of
from barnabas.client.producer import DEFAULT_BATCH_BYTES, Headers, Producer
from barnabas.client.selection import user_topic
from barnabas.protocol.compression import Codec
from barnabas.redrive.dead_letters import EDITED_HEADER, parse_letter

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

    def __init__(self, cluster: Cluster, topic: str, partitioner: str = "java") -> None:
        self._cluster, self._partitioner = cluster, partitioner
        self._topic = user_topic(cluster, topic)
        self._producers: dict[Codec, Producer] = {}
        self._base_offset = -1

    def partition_for(self, key: bytes | None, preferred: int | None, spread: int) -> int:
        """Return `preferred` if it exists, or else the key's partition, or else one chosen by `spread`."""
        count = len(self._topic.partitions)
        if preferred is not None and preferred < count:
            return preferred
        return spread % count if key is None else partition_of(key, count, self._partitioner)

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


def with_edits_named(record: ConsumedRecord, copy: Copy, topic: str) -> Copy:
    """If `copy` is a corrected dead letter, name its changes, so that no redrive undoes them."""
    old = parse_letter(record)
    new = parse_letter(record._replace(key=copy.key, value=copy.value, headers=tuple(copy.headers)))
    edited = {part for part in Copy._fields if getattr(old, part) != getattr(new, part)}
    if not edited or not new.topic or topic in (old.topic, new.topic):
        return copy
    kept = [header for header in copy.headers if header[0] != EDITED_HEADER]
    return copy._replace(headers=[*kept, (EDITED_HEADER, ",".join(sorted(edited | old.edited)).encode())])


def resend(
    cluster: Cluster,
    record: ConsumedRecord,
    copy: Copy,
    topic: str,
    partition: int | None = None,
    *,
    partitioner: str = "java",
) -> tuple[int, int]:
    """Write `copy` of `record` to `topic`; return its partition and offset.

    By default an unchanged key keeps its partition in the record's topic and in a dead letter's origin,
    because another partitioner may have chosen that.
    """
    sender = Sender(cluster, topic, partitioner)
    if partition is None:
        letter = parse_letter(record)
        known = {letter.topic: letter.partition, record.topic: record.partition}
        preferred = known.get(topic) if copy.key == record.key else None
        partition = sender.partition_for(copy.key, preferred, record.partition)
    cluster.leader_of(topic, partition)
    [result] = sender.send(partition, [with_edits_named(record, copy, topic)])
    if isinstance(result, BrokerError):
        raise result
    return partition, result
