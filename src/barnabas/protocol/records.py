"""The records inside a batch v2: fully checked decoding, and encoding.

    length varint, attributes i8 (unused), timestamp delta varlong, offset delta varint,
    key (varint length, -1 null), value (the same), headers (varint count; key and value each with length)

Decoding inlines the one-byte varint, since nearly every varint of a record is one. Each length is compared
with what is left before it is used, so the work and the memory are proportional to the bytes given. Header
keys that are not UTF-8 survive a round trip as lone surrogates; replacing them, as Java does, would change
what a rewrite stores.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from barnabas.base.errors import DecodeError
from barnabas.protocol.varint import decode_varint, decode_varlong, encode_varint
from barnabas.system.disk import Buffer

RecordHeader = tuple[str, bytes | None]
"""A record header: key and value (KIP-82)."""

_SAMPLED_RECORDS = 100
RECORD_BYTES_MIN = 7
"""Length, attributes, two deltas, two null lengths and a header count, a byte each."""

_ONE_BYTE = tuple(bytes((number << 1,)) for number in range(64))
"""The varints of 0 to 63."""

_INT64_MIN = -(1 << 63)
_INT64_SPAN = 1 << 64


# Not frozen, not keyword-only: a frozen dataclass takes three times as long to make, and a batch holds
# thousands of them.
@dataclass(slots=True)
class Record:
    """One record, with its absolute offset and timestamp."""

    offset: int
    timestamp: int
    """Milliseconds since 1970; -1 is none. The append time in a LogAppendTime batch."""
    key: bytes | None
    value: bytes | None
    headers: Sequence[RecordHeader] = field(default=())


def wrap_int64(value: int) -> int:
    """Wrap `value` to a signed 64-bit integer, as Java's long arithmetic does."""
    return (value - _INT64_MIN) % _INT64_SPAN + _INT64_MIN


def first_key_and_value(section: Buffer) -> tuple[bytes | None, bytes | None]:
    """Return the first key and the first value in the uncompressed `section`, or raise DecodeError.

    It looks at the first _SAMPLED_RECORDS records, and returns None for a part that they all lack.
    """
    key, value, start = None, None, 0
    for _ in range(_SAMPLED_RECORDS):
        size, position = decode_varint(section, start, len(section))
        end = position + max(size, 0)
        (record,) = decode_records(
            bytes(section[start:end]), records_count=1, base_offset=0, base_timestamp=0
        )
        key, value, start = key or record.key, value or record.value, end
        if (key and value) or end >= len(section):
            break
    return key, value


def decode_records(  # noqa: PLR0912 - one-byte varints are inlined: a batch holds thousands of records
    section: Buffer,
    *,
    records_count: int,
    base_offset: int,
    base_timestamp: int,
    log_append_time_ms: int | None = None,
) -> list[Record]:
    """Decode the uncompressed `section`, which exactly `records_count` records must fill.

    `log_append_time_ms`, if given, replaces every record's timestamp.

    Raises:
        DecodeError: malformed, truncated, or bytes left over.
    """
    # Keys and values must be bytes, so slicing a memoryview would need a second copy of each.
    data = section if isinstance(section, bytes) else bytes(section)
    end = len(data)
    if records_count < 0 or records_count * RECORD_BYTES_MIN > end:
        raise DecodeError(f"{records_count} records cannot fit into {end} bytes")
    records: list[Record] = []
    position = 0
    try:
        for _ in range(records_count):
            byte = data[position]
            if byte < 0x80:
                size = (byte >> 1) ^ -(byte & 1)
                position += 1
            else:
                size, position = decode_varint(data, position, end)
            record_end = position + size
            if size < RECORD_BYTES_MIN - 1 or record_end > end:
                raise DecodeError(f"record of {size} bytes at byte {position}, {end - position} are left")
            position += 1  # attributes
            byte = data[position]
            if byte < 0x80:
                timestamp_delta = (byte >> 1) ^ -(byte & 1)
                position += 1
            else:
                timestamp_delta, position = decode_varlong(data, position, record_end)
            offset_delta, position = decode_varint(data, position, record_end)
            key, position = _decode_bytes(data, position, record_end)
            value, position = _decode_bytes(data, position, record_end)
            if position + 1 == record_end and data[position] == 0:
                headers: Sequence[RecordHeader] = ()
            else:
                headers, position = _decode_headers(data, position, record_end)
                if position != record_end:
                    raise DecodeError(f"record ends at byte {record_end} but was read to {position}")
            timestamp = base_timestamp + timestamp_delta if log_append_time_ms is None else log_append_time_ms
            if not _INT64_MIN <= timestamp < -_INT64_MIN:
                timestamp = wrap_int64(timestamp)
            records.append(Record(base_offset + offset_delta, timestamp, key, value, headers))
            position = record_end
    except IndexError:
        raise DecodeError(f"record is truncated at byte {end}") from None
    if position != end:
        raise DecodeError(f"{end - position} bytes are left after {records_count} records")
    return records


def iter_keys_and_values(
    section: Buffer, base_offset: int
) -> Iterator[tuple[int, bytes | None, bytes | None]]:
    """Yield each record's offset, key and value, or raise DecodeError. Headers are skipped unread."""
    data, end = bytes(section), 0
    while end < len(data):
        size, position = decode_varint(data, end, len(data))
        if size < RECORD_BYTES_MIN - 1 or (end := position + size) > len(data):
            raise DecodeError(f"record of {size} bytes at byte {position}")
        _, position = decode_varlong(data, position + 1, end)
        offset_delta, position = decode_varint(data, position, end)
        try:
            key, position = _decode_bytes(data, position, end)
            value, _ = _decode_bytes(data, position, end)
        except IndexError:
            raise DecodeError(f"record is truncated at byte {end}") from None
        yield base_offset + offset_delta, key, value


def _decode_bytes(data: bytes, position: int, end: int) -> tuple[bytes | None, int]:
    """Return length-prefixed bytes and the next position. Any negative length is null, as in Kafka."""
    byte = data[position]
    if byte < 0x80:
        position += 1
        size = (byte >> 1) ^ -(byte & 1)
    else:
        size, position = decode_varint(data, position, end)
    if size < 0:
        return None, position
    field_end = position + size
    if field_end > end:
        raise DecodeError(f"{size} bytes at byte {position}, {end - position} are left")
    return data[position:field_end], field_end


def _decode_headers(data: bytes, position: int, end: int) -> tuple[list[RecordHeader], int]:
    count, position = decode_varint(data, position, end)
    # A header takes at least two bytes, which bounds the count before anything is allocated.
    if count < 0 or count * 2 > end - position:
        raise DecodeError(f"{count} headers at byte {position}, {end - position} bytes are left")
    headers: list[RecordHeader] = []
    for _ in range(count):
        key, position = _decode_bytes(data, position, end)
        if key is None:
            raise DecodeError(f"header key before byte {position} is null")
        value, position = _decode_bytes(data, position, end)
        headers.append((key.decode("utf-8", "surrogateescape"), value))
    return headers, position


def encode_record(
    timestamp_delta: int,
    offset_delta: int,
    key: Buffer | None,
    value: Buffer | None,
    headers: Sequence[tuple[str, Buffer | None]] = (),
) -> bytes:
    """Encode one record, including its length prefix."""
    if value is not None and not headers:
        # The broker's own records take this fast path: one join, and a table lookup for most lengths.
        key_size, value_size = -1 if key is None else len(key), len(value)
        body = b"".join(
            (
                b"\x00",
                _ONE_BYTE[timestamp_delta] if 0 <= timestamp_delta < 64 else encode_varint(timestamp_delta),
                _ONE_BYTE[offset_delta] if 0 <= offset_delta < 64 else encode_varint(offset_delta),
                _ONE_BYTE[key_size] if 0 <= key_size < 64 else encode_varint(key_size),
                key or b"",
                _ONE_BYTE[value_size] if value_size < 64 else encode_varint(value_size),
                value,
                b"\x00",
            )
        )
        size = len(body)
        return (_ONE_BYTE[size] if size < 64 else encode_varint(size)) + body
    parts: list[Buffer] = [b"\x00", encode_varint(timestamp_delta), encode_varint(offset_delta)]
    _append_bytes(parts, key)
    _append_bytes(parts, value)
    parts.append(encode_varint(len(headers)))
    for header_key, header_value in headers:
        _append_bytes(parts, header_key.encode("utf-8", "surrogateescape"))
        _append_bytes(parts, header_value)
    body = b"".join(parts)
    return encode_varint(len(body)) + body


def _append_bytes(parts: list[Buffer], content: Buffer | None) -> None:
    if content is None:
        parts.append(b"\x01")
        return
    parts.append(encode_varint(len(content)))
    parts.append(content)
