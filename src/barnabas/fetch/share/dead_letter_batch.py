"""Builds the batch that reports archived records to a dead letter queue (KIP-1191).

It touches no broker state, so it can run on a worker thread.
"""

# Header names and messages are compared with Apache Kafka's in tests/server/test_dead_letters.py.

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from barnabas.base.errors import DecodeError
from barnabas.protocol.record_batch import HEADER_BYTES, crc_matches, iter_batches, parse_records
from barnabas.protocol.record_batch_builder import BatchBuilder
from barnabas.protocol.records import Record, encode_record

BATCH_BYTES: Final = 1024 * 1024
"""Limits a read of the source, and a batch of several records."""

_HEADERS: Final = ("topic", "partition", "offset", "group", "delivery.count", "message")
_REASONS: Final = ("Offset delivery count exceeded the threshold.", "Offset rejected by client.")


class Letter(NamedTuple):
    """One record to report."""

    offset: int
    delivery_count: int
    is_rejected: bool


def build_letters(
    origin: tuple[str, int, str], letters: Sequence[Letter], source: bytes, *, bytes_max: int, now_ms: int
) -> tuple[bytes, int]:
    """Return a batch for the first of `letters`, and how many it holds: at least one.

    A record that is missing, corrupt or too large is reported without its key and value.

    Args:
        origin: the topic, partition and group.
        letters: in ascending order.
        source: batches from the first letter's offset on, to copy from; empty to copy nothing.
        bytes_max: the queue's `max.message.bytes`.
    """
    topic, partition, group_id = origin
    builder = BatchBuilder()
    names = [f"__dlq.errors.{name}" for name in _HEADERS]
    for letter, record in _with_records(letters, source):
        fields = (
            topic,
            partition,
            letter.offset,
            group_id,
            letter.delivery_count,
            _REASONS[letter.is_rejected],
        )
        headers = [(name, str(field).encode()) for name, field in zip(names, fields, strict=True)]
        key, value = (record.key, record.value) if record else (None, None)
        if HEADER_BYTES + len(encode_record(0, 0, key, value, headers)) > bytes_max:
            key = value = None
        size = builder.size_bytes + len(encode_record(0, len(builder), key, value, headers))
        if len(builder) and size > min(bytes_max, BATCH_BYTES):
            break
        builder.append(timestamp=now_ms, key=key, value=value, headers=headers)
    return builder.build(), len(builder)


def _with_records(letters: Sequence[Letter], source: bytes) -> Iterator[tuple[Letter, Record | None]]:
    """Yield the letters that `source` reaches, each with its record; all of them if it is empty."""
    count = 0
    with suppress(DecodeError):
        for position, header in iter_batches(source, allow_partial_tail=True):
            records: dict[int, Record] = {}
            if letters[count].offset <= header.last_offset and not header.is_control:
                with suppress(DecodeError):
                    if crc_matches(source, position, header):
                        records = {one.offset: one for one in parse_records(source, position, header)}
            while letters[count].offset <= header.last_offset:
                yield letters[count], records.get(letters[count].offset)
                count += 1
                if count == len(letters):
                    return
    if not count:
        for letter in letters[:1] if source else letters:
            yield letter, None
