"""Reads segment files without any of Barnabas's parsers, so that a bug in those cannot hide a loss.

It knows only uncompressed batches. A batch is intact if its checksum matches and its offsets are those that
were acknowledged, which the ledger checks.
"""

import hashlib
import struct
from typing import NamedTuple

_HEADER = struct.Struct(">qiibIhiqqqhii")
_LENGTH_END, _MAGIC_AT, _CHECKSUMMED_FROM = 12, 16, 21
_CONTROL = 0x20


class Record(NamedTuple):
    offset: int
    key: bytes | None
    value: bytes | None


class Batch(NamedTuple):
    offsets: range
    size: int
    producer_id: int
    is_marker: bool
    records: list[Record]


def _crc_of_byte(crc):
    for _ in range(8):
        crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc


_CRC_TABLE = tuple(map(_crc_of_byte, range(256)))


def _crc32c(content):
    crc = 0xFFFFFFFF
    for byte in content:
        crc = crc >> 8 ^ _CRC_TABLE[(crc ^ byte) & 0xFF]
    return crc ^ 0xFFFFFFFF


def _varint(content, at):
    number = shift = 0
    while True:
        number |= (content[at] & 0x7F) << shift
        at, shift = at + 1, shift + 7
        if content[at - 1] < 0x80:
            return number >> 1 ^ -(number & 1), at


def _field(content, at):
    length, at = _varint(content, at)
    return (None, at) if length < 0 else (content[at : at + length], at + length)


def _records(content, at, base_offset, count):
    for _ in range(count):
        length, start = _varint(content, at)
        _, at = _varint(content, start + 1)
        delta, at = _varint(content, at)
        key, at = _field(content, at)
        yield Record(base_offset + delta, key, _field(content, at)[0])
        at = start + length


def _batch_at(content, at):
    if at + _HEADER.size > len(content) or content[at + _MAGIC_AT] != 2:
        return None
    base, length, _, _, crc, flags, delta, _, _, producer_id, _, _, count = _HEADER.unpack_from(content, at)
    end = at + _LENGTH_END + length
    if not at + _HEADER.size <= end <= len(content) or _crc32c(content[at + _CHECKSUMMED_FROM : end]) != crc:
        return None
    is_marker = bool(flags & _CONTROL)
    records = [] if is_marker else list(_records(content, at + _HEADER.size, base, count))
    return Batch(range(base, base + delta + 1), end - at, producer_id, is_marker, records)


def batches_of(content):
    """Yield the intact batches, also those after corrupt bytes."""
    at = 0
    while at < len(content):
        if batch := _batch_at(content, at):
            yield batch
        at += batch.size if batch else 1


def batches_in(folder):
    """Return the intact batches of the segments in a directory and its subdirectories."""
    return [batch for path in sorted(folder.rglob("*.log")) for batch in batches_of(path.read_bytes())]


def records_in(folder):
    return {record for batch in batches_in(folder) for record in batch.records}


def corrupt_bytes(folder):
    """Return how many bytes of a directory's segments are in no intact batch."""
    size = sum(path.stat().st_size for path in folder.rglob("*.log"))
    return size - sum(batch.size for batch in batches_in(folder))


def digests(folder):
    """Return a digest of every file, by its relative path."""
    files = (path for path in sorted(folder.rglob("*")) if path.is_file())
    return {str(path.relative_to(folder)): hashlib.sha256(path.read_bytes()).hexdigest() for path in files}
