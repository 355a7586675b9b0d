"""Repairs a corrupt batch when its original bytes can be inferred.

The CRC does not cover a batch's base offset, length, leader epoch, magic or the CRC field itself. Each can be
inferred from its context, and the CRC then confirms the guess. In the covered bytes, a single flipped bit can
be located, because a CRC is linear and each position has its own syndrome. Other corruption in a 16 KiB batch
matches such a syndrome once in 30,000 cases, so the batch must have no blank sector, and its records must
parse.
"""

from dataclasses import dataclass
from struct import Struct

from barnabas.base.errors import DecodeError
from barnabas.protocol.checksum import crc32c
from barnabas.protocol.compression import DecompressedTooLargeError
from barnabas.protocol.record_batch import (
    ATTRIBUTES_POSITION,
    CRC_POSITION,
    HEADER,
    HEADER_BYTES,
    LOG_OVERHEAD_BYTES,
    MAGIC,
    BatchHeader,
    records_section,
)
from barnabas.protocol.record_walk import summarize_records
from barnabas.storage.verifier import is_flip, one_bit
from barnabas.system.disk import Buffer, DiskFile

ONE_BIT_BYTES_MAX = 1024 * 1024 + 4096
"""The largest batch searched for a flipped bit, which takes a second. Covers Kafka's default limit."""

MAGIC_POSITION = 16
LENGTH_POSITION = 8
_LENGTH = Struct(">i")
_CRC = Struct(">I")
_POLYNOMIAL = 0x82F63B78
_ZERO_SECTOR = bytes(512)
_BLANK_END_BYTES_MIN = 16
"""A sound batch often ends in a few zeros."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Patch:
    """The correct bytes for a file position."""

    position: int
    content: bytes


def header_at(data: Buffer) -> BatchHeader:
    """Return the first 61 bytes as a header, however corrupt they are."""
    return BatchHeader._make(HEADER.unpack_from(data))


def has_flipped_bit(file: DiskFile, position: int) -> bool:
    """Whether one flipped bit explains the corrupt batch at `position`, and a power failure does not."""
    data = file.read_at(position, ONE_BIT_BYTES_MAX)
    if len(data) < HEADER_BYTES:
        return False
    header = header_at(data)
    for length in (header.batch_length & 0xFFFFFFFF ^ 1 << bit for bit in range(32)):
        size = length + LOG_OVERHEAD_BYTES
        if HEADER_BYTES <= size <= len(data) and crc32c(data[ATTRIBUTES_POSITION:size], 0) == header.crc:
            return is_flip(header.batch_length & 0xFFFFFFFF, length)
    if _ZERO_SECTOR in data[: max(0, header.size_bytes)]:
        return False
    return any(
        is_flip(
            int.from_bytes(data[one.position - position :][: len(one.content)]), int.from_bytes(one.content)
        )
        for one in restore_batch(data, header.size_bytes, position)
    )


def restore_batch(data: bytes, size: int, position: int) -> tuple[Patch, ...]:
    """Return the patches that repair the batch; none if it is intact or cannot be repaired.

    Args:
        data: at least `size` bytes, starting with the batch.
        size: the batch's size, inferred from what follows it.
        position: of the batch in its file.
    """
    if not HEADER_BYTES <= size <= len(data):
        return ()
    patches: list[Patch] = []
    header = header_at(data)
    if header.size_bytes != size:
        patches.append(
            Patch(position=position + LENGTH_POSITION, content=_LENGTH.pack(size - LOG_OVERHEAD_BYTES))
        )
    if header.magic != MAGIC:
        patches.append(Patch(position=position + MAGIC_POSITION, content=bytes((MAGIC,))))
    computed = crc32c(memoryview(data)[ATTRIBUTES_POSITION:size], 0)
    if computed == header.crc:
        return tuple(patches)
    if patches:
        return ()  # with two faults, the CRC cannot confirm a guess
    if one_bit(computed ^ header.crc):
        # Corruption in the covered bytes would change about half of the CRC's bits.
        return (Patch(position=position + CRC_POSITION, content=_CRC.pack(computed)),)
    last_sector = bytes(max((position + size) % len(_ZERO_SECTOR), _BLANK_END_BYTES_MIN))
    if size > ONE_BIT_BYTES_MAX or _ZERO_SECTOR in data[:size] or data[:size].endswith(last_sector):
        return ()
    bit = _flipped_bit(computed ^ header.crc, size - ATTRIBUTES_POSITION)
    if bit is None:
        return ()
    at = ATTRIBUTES_POSITION + bit // 8
    repaired = bytearray(data[:size])
    repaired[at] ^= 1 << (bit % 8)
    if not records_are_whole(bytes(repaired)):
        return ()
    return (Patch(position=position + at, content=bytes((repaired[at],))),)


def records_are_whole(batch: bytes) -> bool:
    """Return whether a batch's records parse and match the count in its header.

    Records that decompress to more than our limit count as valid: Apache Kafka has no such limit.
    """
    try:
        header = header_at(batch)
        if header.records_count:
            summarize_records(records_section(batch, 0, header), header.records_count)
    except DecompressedTooLargeError:
        return True
    except DecodeError:
        return False
    return True


def _flipped_bit(syndrome: int, length: int) -> int | None:
    """Return the index (byte * 8 + bit, lowest first) of the flipped bit that explains a CRC error, if any.

    `syndrome` is the stored CRC xor the computed one, over `length` bytes.
    """
    # In the reflected form the last bit to enter the register is bit 7 of the last byte: its syndrome is the
    # polynomial itself. Each bit before it is one step of the register further.
    value = _POLYNOMIAL
    for distance in range(length * 8):
        if value == syndrome:
            from_end, bit = divmod(distance, 8)
            return (length - 1 - from_end) * 8 + (7 - bit)
        value = (value >> 1) ^ _POLYNOMIAL if value & 1 else value >> 1
    return None
