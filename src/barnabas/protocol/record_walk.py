"""Validates, summarizes and searches a batch's records without creating objects for them.

A leader looks at every record: the largest timestamp goes into the time index, a compacted topic needs keys,
and a malformed record would stop every consumer at its offset. This is the reference for `native/records.c`.
"""

from dataclasses import dataclass

from barnabas.base.errors import DecodeError
from barnabas.native import accelerated
from barnabas.protocol.records import wrap_int64
from barnabas.protocol.varint import decode_varint, decode_varlong
from barnabas.system.disk import Buffer

_INT64_MAX = (1 << 63) - 1


@dataclass(slots=True)
class RecordsSummary:
    """A batch's range of timestamp deltas, and the indexes of its first keyless and misnumbered records.

    A misnumbered record's offset delta is not its index. An index of -1 means that there is none.
    """

    timestamp_delta_max: int = ~_INT64_MAX
    timestamp_delta_min: int = _INT64_MAX
    keyless_index: int = -1
    misplaced_index: int = -1


def summarize_records(section: Buffer, records_count: int) -> RecordsSummary:
    """Check that `records_count` records, at least one, fill the uncompressed `section`; summarize them.

    Raises:
        DecodeError: malformed, truncated, or bytes left over.
    """
    return RecordsSummary(*walk_records(section, records_count))


def walk_records_in_python(section: Buffer, count: int, /) -> tuple[int, int, int, int]:
    """Check the records as `summarize_records` describes, and return the fields of RecordsSummary."""
    highest, lowest = ~_INT64_MAX, _INT64_MAX
    keyless = misplaced = -1
    position, end = 0, len(section)
    for index in range(count):
        try:
            position, timestamp_delta, offset_delta, _, key_size, _ = parse_record(section, position, end)
        except DecodeError as error:
            raise malformed_record(index, count) from error
        highest = timestamp_delta if timestamp_delta > highest else highest
        lowest = timestamp_delta if timestamp_delta < lowest else lowest
        if key_size < 0 and keyless < 0:
            keyless = index
        if offset_delta != index and misplaced < 0:
            misplaced = index
    if position != end or count < 1:
        raise DecodeError(f"{end - position} bytes are left after {count} records")
    return highest, lowest, keyless, misplaced


walk_records = accelerated("walk_records", walk_records_in_python)


def find_record_in_python(
    section: Buffer, count: int, base_timestamp: int, timestamp_min: int, delta_min: int, /
) -> tuple[int, int, int] | None:
    """Return the timestamp, offset delta and end of the first record that reaches both minimums, if any.

    Raises:
        DecodeError: that record or an earlier one is malformed.
    """
    position, end = 0, len(section)
    for index in range(count):
        try:
            position, timestamp_delta, offset_delta, _ = read_record(section, position, end)
        except DecodeError as error:
            raise malformed_record(index, count) from error
        timestamp = wrap_int64(base_timestamp + timestamp_delta)
        if timestamp >= timestamp_min and offset_delta >= delta_min:
            return timestamp, offset_delta, position
    return None


find_record = accelerated("find_record", find_record_in_python)


def may_have_key_in_python(section: Buffer, key: bytes, suffix_bytes: int, /) -> bool:
    """Return whether a record's key is `key`, alone or followed by exactly `suffix_bytes` more bytes.

    A malformed section also gives True, so that the caller decodes it and reports the error.
    """
    position, end = 0, len(section)
    while position < end:
        try:
            position, _, _, start, size, _ = parse_record(section, position, end)
        except DecodeError:
            return True
        if size in (len(key), len(key) + suffix_bytes) and section[start : start + len(key)] == key:
            return True
    return False


may_have_key = accelerated("may_have_key", may_have_key_in_python)


def may_start_with_zero_in_python(section: Buffer, in_values: bool, /) -> bool:
    """Return whether a record's key, or else value, starts with a zero byte, as one with a schema id does.

    A malformed section also gives True.
    """
    position, end = 0, len(section)
    while position < end:
        try:
            position, _, _, start, size, value_size = parse_record(section, position, end)
        except DecodeError:
            return True
        if in_values:
            size, start = value_size, decode_varint(section, start + max(size, 0), position)[1]
        if size > 0 and section[start] == 0:
            return True
    return False


may_start_with_zero = accelerated("may_start_with_zero", may_start_with_zero_in_python)


def malformed_record(index: int, count: int) -> DecodeError:
    return DecodeError(f"record {index} of {count} is truncated or malformed")


def read_record(data: Buffer, position: int, end: int) -> tuple[int, int, int, bool]:
    """Check one record; return its end, timestamp delta, offset delta, and whether it has a key."""
    end, timestamp_delta, offset_delta, _, key_size, _ = parse_record(data, position, end)
    return end, timestamp_delta, offset_delta, key_size >= 0


def parse_record(data: Buffer, position: int, end: int) -> tuple[int, int, int, int, int, int]:
    """Check one record; return (end, timestamp delta, offset delta, key position, key size, value size).

    A negative size is null. A field that overruns the record fails the next read or the last check.
    """
    size, position = decode_varint(data, position, end)
    if not 0 <= size <= end - position:
        raise DecodeError(f"record of {size} bytes at byte {position}, {end - position} are left")
    end = position + size
    timestamp_delta, position = decode_varlong(data, position + 1, end)  # after the unused attributes
    offset_delta, position = decode_varint(data, position, end)
    key_size, key_start = decode_varint(data, position, end)
    value_size, position = decode_varint(data, key_start + key_size if key_size > 0 else key_start, end)
    headers, position = decode_varint(data, position + value_size if value_size > 0 else position, end)
    for _ in range(headers):
        size, position = decode_varint(data, position, end)
        if size < 0:
            raise DecodeError(f"header key before byte {position} is null")
        size, position = decode_varint(data, position + size, end)
        if size > 0:
            position += size
    if headers < 0 or position != end:
        raise DecodeError(f"{headers} headers end at byte {position}, their record at {end}")
    return end, timestamp_delta, offset_delta, key_start, key_size, value_size
