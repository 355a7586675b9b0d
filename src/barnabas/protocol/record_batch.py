"""Record batches v2: header parsing, checksums, iteration and in-place header updates.

A batch is a 61-byte header and a records section, the same on the wire and on disk. The log needs only the
header, which one precompiled Struct reads into a named tuple.

    base offset i64, batch length i32 (of what follows), partition leader epoch i32, magic i8, crc u32,
    attributes i16, last offset delta i32, base timestamp i64, max timestamp i64, producer id i64,
    producer epoch i16, base sequence i32, records count i32

The CRC covers attributes to the end, so a leader assigns base offset and epoch without touching it.
Batches of magic 0 and 1 are recognised and refused: Apache Kafka 4 neither accepts nor writes them.
An object per batch with lazy fields was rejected: one unpack of all fields costs less than one
attribute of such an object.
"""

from collections.abc import Iterator
from enum import IntEnum
from struct import Struct
from typing import NamedTuple

from barnabas.base import limits
from barnabas.base.errors import DecodeError
from barnabas.protocol.checksum import crc32c
from barnabas.protocol.compression import Codec, decompress
from barnabas.protocol.records import Record, decode_records
from barnabas.system.disk import Buffer

MAGIC = 2
HEADER_BYTES = 61
LOG_OVERHEAD_BYTES = 12
"""The size of the base offset and batch length fields, which the batch length does not count."""
CRC_POSITION = 17
ATTRIBUTES_POSITION = 21
"""Where the checksummed part begins."""

NO_TIMESTAMP = -1
NO_PRODUCER_ID = -1
NO_PRODUCER_EPOCH = -1
NO_SEQUENCE = -1
NO_PARTITION_LEADER_EPOCH = -1

CODEC_MASK = 0x07
TIMESTAMP_TYPE_BIT = 0x08
TRANSACTIONAL_BIT = 0x10
CONTROL_BIT = 0x20
DELETE_HORIZON_BIT = 0x40

HEADER = Struct(">qiibIhiqqqhii")
HeaderFields = tuple[int, ...]
"""The fields of BatchHeader as a plain tuple, for hot paths that cannot afford a named tuple."""
LENGTH = Struct(">qi")
PREFIX = Struct(">qii")
"""The fields before the magic, which a leader overwrites: base offset, batch length, leader epoch."""
_CRC = Struct(">I")

_MAGIC_POSITION = 16
# A batch of magic 0 or 1 is at least this long; it is only read as far as its magic byte.
_LENGTH_MIN_ANY_MAGIC = 14


class TimestampType(IntEnum):
    """Who set the timestamps of a batch's records (KIP-32)."""

    CREATE_TIME = 0
    LOG_APPEND_TIME = 1


class UnsupportedMagicError(DecodeError):
    """A batch whose magic is not 2: an old message set, or no batch at all."""

    def __init__(self, magic: int, position: int) -> None:
        super().__init__(f"batch at byte {position} has magic {magic}, only {MAGIC} is supported")
        self.magic = magic


class BatchHeader(NamedTuple):
    """The 61 bytes before the records, in wire order."""

    base_offset: int
    batch_length: int
    partition_leader_epoch: int
    magic: int
    crc: int
    attributes: int
    last_offset_delta: int
    base_timestamp: int
    max_timestamp: int
    producer_id: int
    producer_epoch: int
    base_sequence: int
    records_count: int

    @property
    def size_bytes(self) -> int:
        """The whole batch's size, including its header."""
        return self.batch_length + LOG_OVERHEAD_BYTES

    @property
    def last_offset(self) -> int:
        return self.base_offset + self.last_offset_delta

    @property
    def next_offset(self) -> int:
        return self.base_offset + self.last_offset_delta + 1

    @property
    def codec(self) -> Codec:
        """The records' codec.

        Raises:
            DecodeError: the compression type is unknown.
        """
        value = self.attributes & CODEC_MASK
        if value > Codec.ZSTD:
            raise DecodeError(f"unknown compression type id: {value}")
        return Codec(value)

    @property
    def timestamp_type(self) -> TimestampType:
        return (
            TimestampType.LOG_APPEND_TIME
            if self.attributes & TIMESTAMP_TYPE_BIT
            else TimestampType.CREATE_TIME
        )

    @property
    def is_transactional(self) -> bool:
        return bool(self.attributes & TRANSACTIONAL_BIT)

    @property
    def is_control(self) -> bool:
        return bool(self.attributes & CONTROL_BIT)

    @property
    def delete_horizon_ms(self) -> int | None:
        """When compaction may drop the batch's tombstones. It is stored in the base timestamp (KIP-534)."""
        return self.base_timestamp if self.attributes & DELETE_HORIZON_BIT else None

    @property
    def has_producer_id(self) -> bool:
        return self.producer_id > NO_PRODUCER_ID

    @property
    def last_sequence(self) -> int:
        """The last record's sequence, which wraps from 2**31-1 to 0; -1 without a producer."""
        if self.base_sequence == NO_SEQUENCE:
            return NO_SEQUENCE
        return (self.base_sequence + self.last_offset_delta) & 0x7FFFFFFF


def parse_header(buffer: Buffer, position: int = 0) -> BatchHeader:
    """Parse the batch header at `position`. The records need not be in the buffer.

    Raises:
        UnsupportedMagicError: the magic is not 2.
        DecodeError: the header is truncated, or the batch length is shorter than a header.
    """
    if len(buffer) - position < HEADER_BYTES:
        _raise_short(buffer, position)
    header = BatchHeader._make(HEADER.unpack_from(buffer, position))
    if header[3] != MAGIC or header[1] < HEADER_BYTES - LOG_OVERHEAD_BYTES:
        _raise_bad_header(header, position)
    return header


def _raise_short(buffer: Buffer, position: int) -> None:
    if len(buffer) - position > _MAGIC_POSITION:
        magic = buffer[position + _MAGIC_POSITION]
        if magic != MAGIC:
            raise UnsupportedMagicError(magic, position)
    raise DecodeError(
        f"batch header at byte {position} is truncated: {len(buffer) - position} of {HEADER_BYTES} bytes"
    )


def _raise_bad_header(header: BatchHeader, position: int) -> None:
    if header.batch_length < _LENGTH_MIN_ANY_MAGIC:
        raise DecodeError(f"batch at byte {position} has length {header.batch_length}")
    if header.magic != MAGIC:
        raise UnsupportedMagicError(header.magic, position)
    raise DecodeError(f"batch at byte {position} has length {header.batch_length}, shorter than its header")


def crc_matches(buffer: Buffer, position: int, header: BatchHeader) -> bool:
    """Return whether the batch at `position` is complete and has a valid checksum."""
    end = position + header.size_bytes
    covered = memoryview(buffer)[position + ATTRIBUTES_POSITION : end]
    if len(covered) != header.size_bytes - ATTRIBUTES_POSITION:
        return False
    return crc32c(covered, 0) == header.crc


def iter_batches(
    buffer: Buffer, position: int = 0, end: int | None = None, *, allow_partial_tail: bool = False
) -> Iterator[tuple[int, BatchHeader]]:
    """Yield (position, header) of each batch in buffer[position:end]. Checks lengths, but not CRCs.

    Args:
        allow_partial_tail: stop at a truncated last batch, as in a Fetch response, instead of raising.
    Raises:
        DecodeError, UnsupportedMagicError: as `parse_header`, or a batch that reaches beyond `end`.
    """
    end = len(buffer) if end is None else min(end, len(buffer))
    while position < end:
        left = end - position
        if left < LOG_OVERHEAD_BYTES or left < LENGTH.unpack_from(buffer, position)[1] + LOG_OVERHEAD_BYTES:
            if allow_partial_tail:
                return
            raise DecodeError(f"batch at byte {position} is truncated: {left} bytes are left")
        header = parse_header(buffer, position)
        yield position, header
        position += header.batch_length + LOG_OVERHEAD_BYTES


def records_section(
    buffer: Buffer,
    position: int,
    header: BatchHeader,
    *,
    decompressed_bytes_max: int = limits.DECOMPRESSED_BATCH_BYTES_MAX,
) -> Buffer:
    """Return a batch's decompressed records section; a view if it is not compressed.

    Raises:
        DecodeError: the batch is truncated, or its compressed stream is malformed or too large.
    """
    end = position + header.size_bytes
    if end > len(buffer):
        raise DecodeError(
            f"batch at byte {position} is truncated: {len(buffer) - position} of {header.size_bytes} bytes"
        )
    if not header.records_count:  # Kafka does not look at what follows the header of an emptied batch
        return b""
    section = memoryview(buffer)[position + HEADER_BYTES : end]
    codec = header.codec
    if codec is Codec.NONE:
        return section
    return decompress(codec, section, decompressed_bytes_max=decompressed_bytes_max)


def parse_records(
    buffer: Buffer,
    position: int,
    header: BatchHeader,
    *,
    decompressed_bytes_max: int = limits.DECOMPRESSED_BATCH_BYTES_MAX,
) -> list[Record]:
    """Read all records of the batch at `position`, with their offsets and timestamps resolved.

    Raises:
        DecodeError: malformed or truncated records, trailing bytes, or more than the size limit.
    """
    section = records_section(buffer, position, header, decompressed_bytes_max=decompressed_bytes_max)
    append_time = header.max_timestamp if header.attributes & TIMESTAMP_TYPE_BIT else None
    return decode_records(
        section,
        records_count=header.records_count,
        base_offset=header.base_offset,
        base_timestamp=header.base_timestamp,
        log_append_time_ms=append_time,
    )


def restamped_header(
    header: BatchHeader, records: Buffer, timestamp_type: TimestampType, max_timestamp: int
) -> BatchHeader:
    """Return the header with a new timestamp type, max timestamp and CRC, without modifying the batch.

    `records` is the stored bytes after the header.
    """
    changed = header._replace(
        attributes=_with_timestamp_type(header.attributes, timestamp_type), max_timestamp=max_timestamp
    )
    head = HEADER.pack(*changed)
    return changed._replace(crc=crc32c(records, crc32c(head[ATTRIBUTES_POSITION:], 0)))


def _with_timestamp_type(attributes: int, timestamp_type: TimestampType) -> int:
    if timestamp_type is TimestampType.LOG_APPEND_TIME:
        return attributes | TIMESTAMP_TYPE_BIT
    return attributes & ~TIMESTAMP_TYPE_BIT
