"""Decides whether a batch with the sequences of a stored one has other records (P4). No I/O.

Only keys and values count, because a client may encode a retry again, with other compression, timestamps or
headers. Compaction keeps each surviving record's offset, so the records are paired by that.
"""

from collections.abc import Iterator

from barnabas.base.errors import DecodeError
from barnabas.protocol.record_batch import (
    HEADER_BYTES,
    BatchHeader,
    crc_matches,
    parse_header,
    records_section,
)
from barnabas.protocol.record_walk import parse_record
from barnabas.protocol.varint import decode_varint
from barnabas.system.disk import Buffer

_Content = tuple[bytes | None, bytes | None]


def has_other_records(sent: Buffer, stored: Buffer) -> bool:
    """Whether a validated batch provably differs from the one that was stored under its sequences.

    False if `stored` is corrupt or is not that batch. It may decompress both, so use a worker thread.
    """
    try:
        new, old = parse_header(sent), parse_header(stored)
        if _identity(new) != _identity(old) or not crc_matches(stored, 0, old):
            return False
        if new.codec is old.codec and bytes(sent[HEADER_BYTES:]) == bytes(stored[HEADER_BYTES:]):
            return False
        # Validation numbers the records by their order, whatever offset deltas they were sent with.
        sent_records = enumerate(content for _, content in _records(sent, new))
        for offset_delta, content in _records(stored, old):
            twin = next((found for index, found in sent_records if index == offset_delta), content)
            if twin != content:
                return True
    except DecodeError:
        return False
    return False


def _identity(header: BatchHeader) -> tuple[int, int, int, int]:
    return header.producer_id, header.producer_epoch, header.base_sequence, header.last_offset_delta


def _records(batch: Buffer, header: BatchHeader) -> Iterator[tuple[int, _Content]]:
    """Yield each record's offset delta, key and value. A list of them could take gigabytes."""
    section = records_section(batch, 0, header)
    position, end = 0, len(section)
    for _ in range(header.records_count):
        position, _, offset_delta, key_start, key_size, value_size = parse_record(section, position, end)
        _, value_start = decode_varint(section, key_start + max(key_size, 0), end)
        yield offset_delta, (_field(section, key_start, key_size), _field(section, value_start, value_size))


def _field(section: Buffer, start: int, size: int) -> bytes | None:
    return None if size < 0 else bytes(section[start : start + size])
