"""Builds the batch that reports archived records to a dead letter queue (KIP-1191).

It touches no broker state, so it can run on a worker thread.
"""

# Header names and messages are compared with Apache Kafka's in tests/server/test_dead_letters.py.

from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from barnabas.base.errors import DecodeError
from barnabas.protocol.record_batch import (
    HEADER_BYTES,
    BatchHeader,
    crc_matches,
    iter_batches,
    records_section,
)
from barnabas.protocol.record_batch_builder import BatchBuilder
from barnabas.protocol.records import encode_record, iter_keys_and_values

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
    origin: tuple[str, int, str],
    letters: Sequence[Letter],
    source: bytes,
    *,
    bytes_max: int,
    now_ms: int,
    needs_keys: bool = False,
) -> tuple[bytes, int]:
    """Return a batch for the first of `letters`, and how many it holds: at least one.

    A record that is missing, corrupt or too large is reported without its key and value.

    Args:
        origin: the topic, partition and group.
        letters: in ascending order.
        source: batches from the first letter's offset on, to copy from; empty to copy nothing.
        bytes_max: the queue's `max.message.bytes`.
        needs_keys: the queue is compacted. A letter without a key then gets its origin as key, so that it
            replaces no other, and an empty value in place of null, which would be a tombstone.
    """
    topic, partition, group_id = origin
    builder = BatchBuilder()
    names = [f"__dlq.errors.{name}" for name in _HEADERS]
    for letter, key, value in _with_records(letters, source):
        fields = (
            topic,
            partition,
            letter.offset,
            group_id,
            letter.delivery_count,
            _REASONS[letter.is_rejected],
        )
        headers = [(name, str(field).encode()) for name, field in zip(names, fields, strict=True)]
        bare: tuple[bytes | None, bytes | None] = None, None
        if needs_keys:
            bare = f"{group_id}:{topic}:{partition}:{letter.offset}".encode(), b""
            if key is None:
                key, value = bare[0], value or b""
        if HEADER_BYTES + len(encode_record(0, 0, key, value, headers)) > bytes_max:
            key, value = bare
        size = builder.size_bytes + len(encode_record(0, len(builder), key, value, headers))
        if len(builder) and size > min(bytes_max, BATCH_BYTES):
            break
        builder.append(timestamp=now_ms, key=key, value=value, headers=headers)
    return builder.build(), len(builder)


def _with_records(
    letters: Sequence[Letter], source: bytes
) -> Iterator[tuple[Letter, bytes | None, bytes | None]]:
    """Yield the letters that `source` reaches, each with its key and value; all of them if it is empty."""
    left = deque(letters)
    with suppress(DecodeError):
        for position, header in iter_batches(source, allow_partial_tail=True):
            records = iter(()) if header.is_control else _records(source, position, header)
            record = None
            while left[0].offset <= header.last_offset:
                letter = left.popleft()
                if record is None or record[0] < letter.offset:
                    record = next((one for one in records if one[0] >= letter.offset), None)
                yield (letter, *record[1:]) if record and record[0] == letter.offset else (letter, None, None)
                if not left:
                    return
    if len(left) == len(letters):
        for letter in letters[:1] if source else letters:
            yield letter, None, None


def _records(
    source: bytes, position: int, header: BatchHeader
) -> Iterator[tuple[int, bytes | None, bytes | None]]:
    """Yield a batch's intact records one by one: as objects, those of a small batch can take gigabytes."""
    with suppress(DecodeError):
        if crc_matches(source, position, header):
            yield from iter_keys_and_values(records_section(source, position, header), header.base_offset)
