"""Compresses record batches, and decompresses them within a size limit.

Kafka compresses a batch's records as one stream: gzip, snappy in snappy-java's framing, lz4 frames or zstd
frames. A batch does not state its decompressed size, so a megabyte may expand to gigabytes. Decompression
therefore first bounds the size from the framing (compression_sizes.py), refuses a stream above the limit, and
then decompresses into a buffer of that size, which cramjam never grows.

Everything that Kafka's Java libraries read is read here too. They are more lenient than other clients'
decoders, so `decode` also reports whether all common clients can read the framing. If not, the leader
recompresses the batch.

zlib compresses gzip (twice as fast at the default level) and reads unusual gzip streams; cramjam does the
rest. Its 4 MB of code are imported on first use, so a broker without compressed batches never loads them.
"""

import zlib
from contextlib import suppress
from enum import IntEnum
from functools import cache
from struct import Struct
from types import ModuleType
from typing import Any

from barnabas.base import limits
from barnabas.base.errors import DecodeError
from barnabas.protocol.compression_sizes import (
    GZIP_BYTES_MIN,
    XERIAL_HEADER,
    gzip_body,
    gzip_size,
    is_xerial,
    lz4_blocks,
    lz4_unchecked_header,
    snappy_block_size,
    xerial_chunks,
    zstd_frames,
)
from barnabas.system.disk import Buffer
from barnabas.system.interpreter import IS_FREE_THREADED

_GZIP_WINDOW_BITS = 31  # 15 bits of window, and 16: with gzip's header and trailer
_GZIP_PIECE_BYTES = 1024  # decompresses to about a megabyte at most
_GZIP_LIKELY_RATIO_MAX = 64
_GZIP_TRAILER = Struct("<II")
_SNAPPY_BLOCK_BYTES = 32 * 1024
_LZ4_BLOCK_BYTES = 64 * 1024
_LZ4_STORED_BIT = 0x80000000
# Version 1, independent blocks of 64 KiB, no checksums, and the header's own check byte: the frame that
# Java's client writes, and the only one that its oldest readers take.
_LZ4_FRAME_HEADER = b"\x04\x22\x4d\x18\x60\x40\x82"
_LZ4_END_MARK = bytes(4)
_LZ4_ONE_BLOCK = Struct("<7sII")  # the header, the block's size, and the block's first bytes
_LZ4_LIKELY_RATIO_MAX = 16
_U32 = Struct("<I")
_U32_BIG = Struct(">I")
# Every zstd decoder must support this window size, so it is allowed even under a smaller limit.
_ZSTD_WINDOW_BYTES_FREE = 8 * 1024 * 1024
# cramjam's messages for a full output buffer and for truncated input. It has no error type or code for them.
_BUFFER_FULL = "failed to write whole buffer"
_ZSTD_TRUNCATED = "incomplete frame"


class Codec(IntEnum):
    """A compression type; the value is its id in a batch's attributes."""

    NONE = 0
    GZIP = 1
    SNAPPY = 2
    LZ4 = 3
    ZSTD = 4


class DecompressedTooLargeError(DecodeError):
    """The decompressed size would exceed the limit."""


LEVEL_RANGES: dict[Codec, tuple[int, int, int]] = {
    Codec.GZIP: (1, 9, -1),
    Codec.LZ4: (1, 17, 9),
    Codec.ZSTD: (-131072, 22, 3),
}
"""(lowest, highest, default) of compression.gzip.level, compression.lz4.level, compression.zstd.level
(KIP-390); gzip's default -1 leaves the choice to zlib and is a valid value too."""


def compress(codec: Codec, data: Buffer, level: int | None = None) -> bytes:
    """Compress a batch's records section.

    Args:
        level: within LEVEL_RANGES; None is the codec's default. Snappy has none.

    Raises:
        ValueError: a level outside the range.
    """
    if level is not None and codec in LEVEL_RANGES:
        low, high, default = LEVEL_RANGES[codec]
        if not low <= level <= high and level != default:
            raise ValueError(f"{codec.name.lower()} level {level} is not between {low} and {high}")
    if codec is Codec.NONE:
        return bytes(data)
    if codec is Codec.GZIP:
        compressor = zlib.compressobj(-1 if level is None else level, zlib.DEFLATED, _GZIP_WINDOW_BITS)
        return compressor.compress(data) + compressor.flush()
    if codec is Codec.SNAPPY:
        return _compress_snappy(data)
    if codec is Codec.LZ4:
        return _compress_lz4(data, LEVEL_RANGES[Codec.LZ4][2] if level is None else level)
    return bytes(
        _cramjam().zstd.compress(data, level=LEVEL_RANGES[Codec.ZSTD][2] if level is None else level)
    )


def decode(codec: Codec, data: Buffer, bytes_max: int) -> tuple[Buffer, bool]:
    """Decompress records within a limit; also return whether all common clients can read the framing.

    The output never exceeds the limit. zstd also needs memory for its window, which has the same limit.

    Raises:
        DecompressedTooLargeError: more than `bytes_max`.
        DecodeError: so malformed that Apache Kafka cannot read it either.
    """
    return _DECODERS[codec](data, bytes_max)


def decode_quickly(codec: Codec, data: Buffer, records_count: int) -> tuple[Buffer | None, bool]:
    """Like `decode`, but return (None, False) for a batch too large to decompress on the event loop."""
    if records_count > limits.INLINE_BATCH_RECORDS_MAX or (
        codec and len(data) > limits.INLINE_COMPRESSED_BYTES_MAX
    ):
        return None, False
    try:
        return decode(codec, data, limits.INLINE_BATCH_BYTES_MAX)
    except DecompressedTooLargeError:
        return None, False


def decompress(
    codec: Codec, data: Buffer, *, decompressed_bytes_max: int = limits.DECOMPRESSED_BATCH_BYTES_MAX
) -> Buffer:
    """Return the decompressed records. Raises DecodeError if they are malformed or exceed the limit."""
    return decode(codec, data, decompressed_bytes_max)[0]


def decompress_quickly(codec: Codec, data: Buffer, records_count: int) -> Buffer | None:
    """Return the decompressed records, or None if too large for the event loop; b"" for a count of 0."""
    return decode_quickly(codec, data, records_count)[0] if records_count else b""


@cache
def _cramjam() -> Any:
    import cramjam  # noqa: PLC0415

    return cramjam


def _decompress_into(module: ModuleType, data: Buffer, size_max: int, bytes_max: int) -> bytearray:
    """Decompress into a buffer of the smaller of `size_max` (the framing's bound) and `bytes_max`."""
    output = bytearray(min(size_max, bytes_max))
    try:
        size: int = module.decompress_into(data, output)
    except _cramjam().DecompressionError as error:
        if str(error) == _BUFFER_FULL and size_max > bytes_max:
            raise DecompressedTooLargeError(f"the records unpack to more than {bytes_max} bytes") from None
        raise DecodeError(f"malformed compressed records: {error}") from None
    del output[size:]
    return output


def _decode_plain(data: Buffer, bytes_max: int) -> tuple[Buffer, bool]:
    if len(data) > bytes_max:
        raise DecompressedTooLargeError(f"the records have {len(data)} bytes; the limit is {bytes_max}")
    return data, True


def _decode_gzip(data: Buffer, bytes_max: int) -> tuple[bytearray, bool]:
    """Return the decompressed gzip data, and whether all clients can read it.

    They can read one member without reserved flags or trailing bytes. Trailing bytes are ignored here.
    """
    size, _ = gzip_size(data)
    # cramjam is faster. If the last member's size suffices and the first is not empty, there is only one.
    if size <= min(bytes_max, len(data) * _GZIP_LIKELY_RATIO_MAX):
        with suppress(DecodeError, zlib.error):
            if zlib.decompressobj(_GZIP_WINDOW_BITS).decompress(data[:_GZIP_PIECE_BYTES], 1):
                return _decompress_into(_cramjam().gzip, data, size, bytes_max), True
    data, output = bytes(data), bytearray()
    body = gzip_body(data, 0)
    if body is None:
        raise DecodeError("no gzip header")
    end = _inflate_member(data, body, output, bytes_max)
    is_portable = end == len(data) and data[3] < 0x20  # no reserved flag
    while len(data) - end > GZIP_BYTES_MIN and (body := gzip_body(data, end)):
        end = _inflate_member(data, body, output, bytes_max)
    return output, is_portable


def _inflate_member(data: bytes, position: int, output: bytearray, bytes_max: int) -> int:
    """Append the gzip member whose deflate stream is at `position` to `output`, and return its end."""
    inflater = zlib.decompressobj(-zlib.MAX_WBITS)
    start, crc = len(output), 0
    while not inflater.eof and (piece := data[position : position + _GZIP_PIECE_BYTES]):
        try:
            inflated = inflater.decompress(piece)
        except zlib.error as error:
            raise DecodeError(f"malformed compressed records: {error}") from None
        if len(output) + len(inflated) > bytes_max:
            raise DecompressedTooLargeError(f"the records unpack to more than {bytes_max} bytes")
        output += inflated
        crc = zlib.crc32(inflated, crc)
        position += len(piece) - len(inflater.unused_data)
    if not data.startswith(_GZIP_TRAILER.pack(crc, (len(output) - start) & 0xFFFFFFFF), position):
        raise DecodeError(f"gzip member is truncated or fails its checksum at byte {position}")
    return position + _GZIP_TRAILER.size


def _decode_lz4(data: Buffer, bytes_max: int) -> tuple[bytearray, bool]:
    """Return the first lz4 frame decompressed, and whether all clients can read it.

    They can if it is well-formed and liblz4 accepts it unchanged.
    """
    if output := _decode_single_lz4_block(data, bytes_max):
        return output, True
    size_max, start, blocks_end, is_well_formed = lz4_blocks(data)
    if is_well_formed:
        try:
            return _decompress_into(_cramjam().lz4, data, size_max, bytes_max), True
        except DecompressedTooLargeError:
            raise
        except DecodeError:
            pass
    frame = lz4_unchecked_header(data[:start]) + data[start:blocks_end] + _LZ4_END_MARK
    return _decompress_into(_cramjam().lz4, frame, size_max, bytes_max), False


def _decode_single_lz4_block(data: Buffer, bytes_max: int) -> bytearray | None:
    """Fast path for one lz4 block as Java and librdkafka frame it; None if the frame decoder is needed.

    Setting up the frame decoder takes five times as long as decompressing a few kilobytes.
    """
    start, end = len(_LZ4_FRAME_HEADER) + _U32.size, len(data) - len(_LZ4_END_MARK)
    if not _U32.size <= end - start <= _LZ4_BLOCK_BYTES or data[end:] != _LZ4_END_MARK:
        return None
    block = data[start:end]
    header, block_bytes, first_word = _LZ4_ONE_BLOCK.unpack_from(data)
    size_max = min(len(block) * _LZ4_LIKELY_RATIO_MAX, _LZ4_BLOCK_BYTES, bytes_max)
    # cramjam would accept a malformed block that starts with a size which fits the buffer. No consumer does.
    if header != _LZ4_FRAME_HEADER or block_bytes != len(block) or first_word <= size_max:
        return None
    cramjam, output = _cramjam(), bytearray(size_max)
    try:
        del output[cramjam.lz4.decompress_block_into(block, output, size_max) :]
    except cramjam.DecompressionError:
        return None
    return output


def _decode_zstd(data: Buffer, bytes_max: int) -> tuple[Buffer, bool]:
    """Return all zstd frames decompressed, and whether there is just one, which all clients can read."""
    size_max, window, is_single, is_truncated = zstd_frames(data)
    if window > max(bytes_max, _ZSTD_WINDOW_BYTES_FREE):
        raise DecompressedTooLargeError(f"zstd needs a window of {window} bytes; the limit is {bytes_max}")
    cramjam = _cramjam()
    if not is_truncated:
        return _decompress_into(cramjam.zstd, data, size_max, bytes_max), is_single
    if size_max > bytes_max:
        raise DecompressedTooLargeError(
            f"the records may unpack to {size_max} bytes; the limit is {bytes_max}"
        )
    output = cramjam.Buffer()  # unlike a bytearray, it records how much was written before an error
    try:
        cramjam.zstd.decompress_into(data, output)
    except cramjam.DecompressionError as error:
        if str(error) != _ZSTD_TRUNCATED:
            raise DecodeError(f"malformed compressed records: {error}") from None
    return bytes(output), False


def _decode_snappy(data: Buffer, bytes_max: int) -> tuple[bytearray, bool]:
    """Return a raw snappy block or snappy-java streams decompressed, and whether all clients can read it.

    They can read a stream only with the usual header and whole blocks.
    """
    view = memoryview(data)
    if is_xerial(data):
        chunks = xerial_chunks(data)
        framed_bytes = len(XERIAL_HEADER) + sum(_U32_BIG.size + end - start for start, end, _ in chunks)
        is_portable = framed_bytes == len(data) and view[: len(XERIAL_HEADER)] == XERIAL_HEADER
    else:
        chunks, is_portable = [(0, len(data), snappy_block_size(data))], True
    total = sum(size for _, _, size in chunks)
    if total > bytes_max:
        raise DecompressedTooLargeError(f"the records unpack to {total} bytes; the limit is {bytes_max}")
    output = bytearray(total)
    target = memoryview(output)
    written = 0
    unpack = _cramjam().snappy.decompress_raw_into
    try:
        for start, end, size in chunks:
            # On free-threaded Python, cramjam cannot write into a memoryview.
            block = bytearray(size) if IS_FREE_THREADED else target[written : written + size]
            if unpack(view[start:end], block) != size:
                raise DecodeError(f"snappy block at byte {start} is not the size it announces")
            if IS_FREE_THREADED:
                target[written : written + size] = block
            written += size
    except _cramjam().DecompressionError as error:
        raise DecodeError(f"malformed compressed records: {error}") from None
    return output, is_portable


_DECODERS = {
    Codec.NONE: _decode_plain,
    Codec.GZIP: _decode_gzip,
    Codec.SNAPPY: _decode_snappy,
    Codec.LZ4: _decode_lz4,
    Codec.ZSTD: _decode_zstd,
}


def _compress_snappy(data: Buffer) -> bytes:
    view = memoryview(data)
    parts: list[bytes] = [XERIAL_HEADER]
    pack = _cramjam().snappy.compress_raw
    for start in range(0, len(view), _SNAPPY_BLOCK_BYTES):
        block = bytes(pack(view[start : start + _SNAPPY_BLOCK_BYTES]))
        parts.append(_U32_BIG.pack(len(block)))
        parts.append(block)
    return b"".join(parts)


def _compress_lz4(data: Buffer, level: int) -> bytes:
    """Compress into an lz4 frame as Java does, where any level but the default uses high compression."""
    view = memoryview(data)
    pack = _cramjam().lz4.compress_block
    if level == LEVEL_RANGES[Codec.LZ4][2]:
        options: dict[str, Any] = {"mode": "default"}
    else:
        options = {"mode": "high_compression", "compression": level}
    parts: list[Buffer] = [_LZ4_FRAME_HEADER]
    for start in range(0, len(view), _LZ4_BLOCK_BYTES):
        block = view[start : start + _LZ4_BLOCK_BYTES]
        packed = bytes(pack(block, store_size=False, **options))
        if len(packed) < len(block):
            parts += (_U32.pack(len(packed)), packed)
        else:
            parts += (_U32.pack(len(block) | _LZ4_STORED_BIT), block)
    parts.append(_LZ4_END_MARK)
    return b"".join(parts)
