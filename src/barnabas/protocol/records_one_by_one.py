"""The slow, per-record steps of validation: checking sizes, finding invalid records and renumbering them.

Produce needs them only for an oversized or faulty batch. Compaction and offset lookups check sizes too.
"""

from collections.abc import Iterator

from barnabas.base.errors import DecodeError
from barnabas.protocol.varint import decode_varint, decode_varlong, encode_varint
from barnabas.system.disk import Buffer


class RecordTooLargeError(DecodeError):
    """A compressed record above max.decompressed.message.bytes."""


def check_record_sizes(section: Buffer, bytes_max: int, position: int = 0, end: int | None = None) -> None:
    """Raise RecordTooLargeError if a record, without its length field, exceeds `bytes_max`."""
    end = len(section) if end is None else end
    while end - position > bytes_max:
        size, position = decode_varint(section, position, end)
        if size > bytes_max:
            raise RecordTooLargeError(
                f"a record has {size} bytes, but max.decompressed.message.bytes is {bytes_max}"
            )
        position += max(size, 0)


def iter_record_facts(section: Buffer, records_count: int) -> Iterator[tuple[int, int, bool]]:
    """Yield (index, timestamp delta, has a key) of each record, so that invalid ones can be reported.

    The records must have passed `summarize_records`. It is lazy, so that millions of tiny records do not
    become millions of objects.
    """
    end = len(section)
    position = 0
    for index in range(records_count):
        size, start = decode_varint(section, position, end)
        position = start + size  # skips the headers, of which there can be millions
        delta, start = decode_varlong(section, start + 1, position)
        _, start = decode_varint(section, start, position)
        yield index, delta, decode_varint(section, start, position)[0] >= 0


def renumber_records(section: Buffer, records_count: int) -> bytes:
    """Return the records with offset deltas 0, 1, 2, ... They must have passed `summarize_records`."""
    view = memoryview(section)
    end = len(section)
    renumbered = bytearray()
    position = 0
    for index in range(records_count):
        size, start = decode_varint(section, position, end)
        record_end = start + size
        _, offset_start = decode_varlong(section, start + 1, record_end)
        _, key_start = decode_varint(section, offset_start, record_end)
        offset_delta = encode_varint(index)
        renumbered += encode_varint(size - (key_start - offset_start) + len(offset_delta))
        renumbered += view[start:offset_start]
        renumbered += offset_delta
        renumbered += view[key_start:record_end]
        position = record_end
    return bytes(renumbered)
