"""Bounds the decompressed size of a stream from its framing, without decompressing it.

Snappy states its size, and gzip ends with it. lz4 and zstd frames are chains of blocks whose size is known or
bounded by the frame header, so walking the chain gives the total to within one block. The walk checks every
length, so it also detects a malformed chain. A frame's optional content size never raises the bound: Java and
librdkafka do not write it, and an attacker can forge it.

The walks accept what Apache Kafka's Java libraries accept, since its logs can hold any of that.
"""

import zlib
from struct import Struct
from typing import NamedTuple

from barnabas.base.errors import DecodeError
from barnabas.system.disk import Buffer

_U32 = Struct("<I")
_U32_BIG = Struct(">I")

GZIP_BYTES_MIN = 18
_GZIP_START = b"\x1f\x8b\x08"
_GZIP_HEADER_CRC_BIT = 0x02
_GZIP_EXTRA_BIT = 0x04
_GZIP_TEXT_BITS = (0x08, 0x10)  # file name, comment
_DEFLATE_RATIO_MAX = 1032
_LZ4_RATIO_MAX = 255

LZ4_MAGIC = 0x184D2204
_LZ4_BLOCK_BYTES_MAX = {4: 1 << 16, 5: 1 << 18, 6: 1 << 20, 7: 1 << 22}
_LZ4_INDEPENDENT_BIT = 0x20
_LZ4_BLOCK_CHECKSUM_BIT = 0x10
_LZ4_CONTENT_SIZE_BIT = 0x08
_LZ4_CONTENT_CHECKSUM_BIT = 0x04
_LZ4_RESERVED_BITS = 0x03  # one of them announces a dictionary
_LZ4_STORED_BIT = 0x80000000

ZSTD_MAGIC = 0xFD2FB528
_ZSTD_SKIPPABLE_MAGIC = 0x184D2A50
_ZSTD_BLOCK_BYTES_MAX = 1 << 17
_ZSTD_FIELD_BYTES = (0, 1, 2, 4)
_ZSTD_SIZE_BYTES = (0, 2, 4, 8)

XERIAL_HEADER = b"\x82SNAPPY\x00\x00\x00\x00\x01\x00\x00\x00\x01"
"""The header of a snappy-java stream: magic, version 1, oldest compatible version 1."""
_XERIAL_MAGIC = XERIAL_HEADER[:8]


def gzip_size(data: Buffer) -> tuple[int, int]:
    """Return (the size that the last member claims, the most that the data can decompress to)."""
    if len(data) < GZIP_BYTES_MIN:
        raise DecodeError(f"gzip stream of {len(data)} bytes")
    most = len(data) * _DEFLATE_RATIO_MAX
    claimed: int = _U32.unpack_from(data, len(data) - 4)[0]
    return min(claimed, most), most


def gzip_body(data: bytes, start: int) -> int | None:
    """Return where the deflate stream of the member at `start` begins; None without a valid header."""
    position = start + 10
    if not data.startswith(_GZIP_START, start) or position > len(data):
        return None
    flags = data[start + 3]  # Java ignores the reserved ones, which zlib refuses
    if flags & _GZIP_EXTRA_BIT:
        position += 2 + int.from_bytes(data[position : position + 2], "little")
    for bit in _GZIP_TEXT_BITS:
        if flags & bit and not (position := data.find(0, position) + 1):
            return None
    if flags & _GZIP_HEADER_CRC_BIT:
        if data[position : position + 2] != _U32.pack(zlib.crc32(data[start:position]))[:2]:
            return None
        position += 2
    return position if position <= len(data) else None


def snappy_block_size(data: Buffer) -> int:
    """Return the decompressed size that a raw snappy block declares."""
    size = 0
    for index in range(min(len(data), 5)):
        size |= (data[index] & 0x7F) << (7 * index)
        if data[index] < 0x80:
            if size >> 32:
                break
            return size
    raise DecodeError("snappy block without a size")


def xerial_chunks(data: Buffer) -> list[tuple[int, int, int]]:
    """Return (start, end, decompressed size) of each block of one or more snappy-java streams.

    Like snappy-java, it ignores the versions in the first header, and a truncated length at the end.
    """
    view = memoryview(data)
    chunks: list[tuple[int, int, int]] = []
    position = 0
    while len(data) - position >= 4:
        if view[position : position + 4] == _XERIAL_MAGIC[:4]:
            header = view[position : position + len(XERIAL_HEADER)]
            version = int.from_bytes(header[8:12], "big", signed=True)
            if len(header) < len(XERIAL_HEADER) or (position and is_xerial(header) and version < 1):
                raise DecodeError(f"snappy header at byte {position} is truncated or of an unknown version")
            position += len(header)
            continue
        size = _U32_BIG.unpack_from(data, position)[0]
        start = position + 4
        position = start + size
        if size == 0 or position > len(data):
            raise DecodeError(f"snappy block of {size} bytes at byte {start}, {len(data) - start} are left")
        chunks.append((start, position, snappy_block_size(view[start:position])))
    return chunks


def is_xerial(data: Buffer) -> bool:
    """Return whether a snappy payload has snappy-java's framing, rather than being one raw block."""
    return memoryview(data)[: len(_XERIAL_MAGIC)] == _XERIAL_MAGIC


def lz4_blocks(data: Buffer) -> tuple[int, int, int, bool]:
    """Return (size bound, start of the blocks, their end, is well-formed) of the first lz4 frame.

    A well-formed frame fills `data`, has the usual end mark, and has no empty block: Java takes one for the
    end, unless it is in the middle of a record. Linked blocks are refused, as Java's reader refuses them.
    """
    end = len(data)
    if end < 7 or _U32.unpack_from(data, 0)[0] != LZ4_MAGIC:
        raise DecodeError("no lz4 frame")
    flags, descriptor = data[4], data[5]
    block_bytes_max = _LZ4_BLOCK_BYTES_MAX.get(descriptor >> 4)
    if flags >> 6 != 1 or block_bytes_max is None or flags & _LZ4_RESERVED_BITS:
        raise DecodeError(f"lz4 frame with flags {flags:#04x} and block descriptor {descriptor:#04x}")
    if not flags & _LZ4_INDEPENDENT_BIT:
        raise DecodeError("lz4 frame with linked blocks")
    position = start = blocks_end = 15 if flags & _LZ4_CONTENT_SIZE_BIT else 7
    checksum_bytes = 4 if flags & _LZ4_BLOCK_CHECKSUM_BIT else 0
    total = 0
    before_empty = 0
    while end - position >= 4:
        word = _U32.unpack_from(data, position)[0]
        size = word & ~_LZ4_STORED_BIT
        if size == 0:
            left = end - position - (8 if flags & _LZ4_CONTENT_CHECKSUM_BIT else 4)
            if left < 0:
                break
            return total, start, blocks_end, not (left or word or before_empty)
        if size > end - position - 4 - checksum_bytes or size > block_bytes_max:
            break
        total += size if word & _LZ4_STORED_BIT else min(block_bytes_max, size * _LZ4_RATIO_MAX)
        position += 4 + size + checksum_bytes
        if word == 1:  # one compressed byte holds no literal
            before_empty = blocks_end
        else:
            blocks_end = position
    if not before_empty:
        raise DecodeError(f"lz4 frame is truncated or has too large a block at byte {position}")
    return total, start, before_empty, False


def lz4_unchecked_header(header: Buffer) -> bytes:
    """Return an lz4 frame header without its content size and content checksum flag, which Java ignores."""
    from xxhash import xxh32_intdigest  # noqa: PLC0415 - rarely needed

    if xxh32_intdigest(header[4:-1]) >> 8 & 0xFF != header[-1]:
        raise DecodeError("lz4 frame header with a wrong checksum")
    descriptor = bytes((header[4] & ~(_LZ4_CONTENT_SIZE_BIT | _LZ4_CONTENT_CHECKSUM_BIT), header[5]))
    return _U32.pack(LZ4_MAGIC) + descriptor + bytes((xxh32_intdigest(descriptor) >> 8 & 0xFF,))


class ZstdFrames(NamedTuple):
    size_max: int
    window_max: int
    is_single: bool
    """It is one frame, and not a skippable one."""
    is_truncated: bool
    """The last frame is truncated, which Java ignores after a complete frame."""


def zstd_frames(data: Buffer) -> ZstdFrames:
    """Return a zstd stream's size bound, largest window and framing, reading only its headers."""
    position = total = window_max = frames = magic = 0
    end = len(data)
    while position < end:
        magic = int.from_bytes(data[position : position + 4], "little")
        if end - position < 6:
            position = end + 1
        elif magic & 0xFFFFFFF0 == _ZSTD_SKIPPABLE_MAGIC:
            position += 8 + int.from_bytes(data[position + 4 : position + 8], "little")
        elif magic == ZSTD_MAGIC:
            size, window, position = _zstd_frame(data, position + 4, end)
            total += size
            window_max = max(window_max, window)
        else:
            raise DecodeError(f"no zstd frame at byte {position}")
        frames += 1
    if not end or (position > end and frames == 1):
        raise DecodeError("zstd frame is truncated")
    return ZstdFrames(total, window_max, frames == 1 and magic == ZSTD_MAGIC, position > end)


def _zstd_frame(data: Buffer, position: int, end: int) -> tuple[int, int, int]:
    """Return (size bound, window, end) of the frame whose descriptor is at `position`.

    For a truncated frame, the returned end is greater than `end`.
    """
    window, content_size, has_checksum, position = _zstd_frame_header(data, position)
    if position > end:
        return 0, 0, position
    block_bytes_max = min(window, _ZSTD_BLOCK_BYTES_MAX)
    total = 0
    last = 0
    while not last and end - position >= 3:
        block = data[position] | data[position + 1] << 8 | data[position + 2] << 16
        position += 3
        last, kind, size = block & 1, block >> 1 & 3, block >> 3
        if kind == 3 or size > _ZSTD_BLOCK_BYTES_MAX:
            raise DecodeError(f"zstd block of kind {kind} and {size} bytes at byte {position}")
        total += block_bytes_max if kind == 2 else size
        position += 1 if kind == 1 else size
    position = position + 4 * has_checksum if last else end + 1
    return total if content_size is None else min(total, content_size), window, position


def _zstd_frame_header(data: Buffer, position: int) -> tuple[int, int | None, bool, int]:
    """Return (window, content size, has checksum, end) of a header. Its first two bytes must exist."""
    descriptor = data[position]
    position += 1
    single_segment = bool(descriptor & 0x20)
    window = 0
    if not single_segment:
        exponent, mantissa = data[position] >> 3, data[position] & 7
        base = 1 << (10 + exponent)
        window = base + (base >> 3) * mantissa
        position += 1
    position += _ZSTD_FIELD_BYTES[descriptor & 3]  # the dictionary id
    size_bytes = _ZSTD_SIZE_BYTES[descriptor >> 6] or (1 if single_segment else 0)
    content_size = None
    if size_bytes:
        content_size = int.from_bytes(data[position : position + size_bytes], "little")
        content_size += 256 if size_bytes == 2 else 0
        position += size_bytes
    if single_segment:
        window = content_size or 0
    return window, content_size, bool(descriptor & 0x04), position
