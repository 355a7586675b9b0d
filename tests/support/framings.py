"""The ways in which a compressed records section can be framed: named ones, and seeded combinations."""

import random
import struct
import zlib
from collections.abc import Callable, Iterator
from enum import Enum, auto
from typing import NamedTuple

import cramjam
from xxhash import xxh32_intdigest

from barnabas.protocol.checksum import crc32c
from barnabas.protocol.compression import Codec
from barnabas.protocol.record_batch import HEADER
from barnabas.protocol.records import encode_record
from harness.batches import TIMESTAMP_MS

VALUES = [b"first " * 9, b"second " * 7, b"third"]
SECTION = b"".join(encode_record(i, i, b"key%d" % i, value) for i, value in enumerate(VALUES))
"""Records one millisecond apart."""


def batch_around(codec: Codec, stored: bytes, count: int = len(VALUES), base_offset: int = 0) -> bytes:
    """Return a batch with a valid checksum, whatever `stored` is."""
    last = len(VALUES) - 1
    fields = codec, last, TIMESTAMP_MS, TIMESTAMP_MS + last, -1, -1, -1, count
    covered = HEADER.pack(0, 0, 0, 0, 0, *fields)[21:] + stored
    return struct.pack(">qiibI", base_offset, 9 + len(covered), 0, 2, crc32c(covered, 0)) + covered


def gzip(data: bytes, flags: int = 0, level: int = 6) -> bytes:
    header = b"\x1f\x8b\x08" + bytes((flags,)) + bytes(6)
    for bit, field in (0x04, b"\x06\0AB\x02\0xy"), (0x08, b"name\0"), (0x10, b"comment\0"):
        header += field if flags & bit else b""
    if flags & 0x02:
        header += struct.pack("<I", zlib.crc32(header))[:2]
    return header + zlib.compress(data, level, -15) + struct.pack("<II", zlib.crc32(data), len(data))


def raw_snappy(data: bytes) -> bytes:
    return bytes(cramjam.snappy.compress_raw(data))


def xerial(*blocks: bytes, versions: tuple[int, int] = (1, 1)) -> bytes:
    chunks = (struct.pack(">i", len(packed)) + packed for packed in map(raw_snappy, blocks))
    return b"\x82SNAPPY\0" + struct.pack(">ii", *versions) + b"".join(chunks)


def lz4(
    *blocks: bytes,
    flags: int = 0x60,
    descriptor: int = 0x40,
    stored: bool = False,
    lie: int = 0,
    end: int = 0,
    prefix: bytes = b"",
) -> bytes:
    """Return an LZ4 frame. `lie` is added to its content size and content checksum, if it has them."""
    content = b"".join(blocks)
    header = bytes((flags, descriptor))
    header += struct.pack("<Q", len(content) + lie) if flags & 0x08 else b""
    frame = b"\x04\x22\x4d\x18" + header + bytes((xxh32_intdigest(header) >> 8 & 0xFF,))
    for block in blocks:
        packed = block if stored else prefix + bytes(cramjam.lz4.compress_block(block, store_size=False))
        frame += struct.pack("<I", len(packed) | stored << 31) + packed
        frame += struct.pack("<I", xxh32_intdigest(packed)) if flags & 0x10 else b""
    frame += struct.pack("<I", end)
    return frame + (struct.pack("<I", (xxh32_intdigest(content) + lie) % 2**32) if flags & 0x04 else b"")


def zstd(data: bytes) -> bytes:
    return bytes(cramjam.zstd.compress(data))


def raw_zstd(*blocks: bytes, window_log: int = 17) -> bytes:
    """Return a frame of stored blocks without a content size."""
    frame = b"\x28\xb5\x2f\xfd\0" + bytes((window_log - 10 << 3,))
    for number, block in enumerate(blocks, 1):
        frame += (len(block) << 3 | (number == len(blocks))).to_bytes(3, "little") + block
    return frame


SKIPPABLE = b"\x50\x2a\x4d\x18\x03\0\0\0abc"


class Read(Enum):
    """Which clients can decompress a framing."""

    BY_ALL = auto()
    BY_JAVA = auto()
    """Java reads it, and perhaps some other clients do."""
    BY_NOBODY = auto()
    """Java cannot read it, so neither can Apache Kafka."""


class Framing(NamedTuple):
    name: str
    codec: Codec
    read: Read
    stored: bytes

    def batch(self, base_offset: int = 0) -> bytes:
        return batch_around(self.codec, self.stored, base_offset=base_offset)


_A, _B = SECTION[:40], SECTION[40:]
_NAMED = {
    (Codec.GZIP, Read.BY_ALL): {
        "plain": gzip(SECTION),
        "stored": gzip(SECTION, level=0),
        "every header field": gzip(SECTION, 0x1F),
    },
    (Codec.GZIP, Read.BY_JAVA): {
        "two members": gzip(_A) + gzip(_B),
        "empty first member": gzip(b"") + gzip(SECTION),
        "empty last member": gzip(SECTION) + gzip(b""),
        "reserved flags": gzip(SECTION, 0xE2),
        "trailing zeros": gzip(SECTION) + bytes(4),
        "trailing bytes": gzip(SECTION) + b"these bytes are no gzip member",
        "trailing header": gzip(SECTION) + gzip(b"")[:12],
    },
    (Codec.GZIP, Read.BY_NOBODY): {
        "no trailer": gzip(SECTION)[:-8],
        "wrong checksum": gzip(SECTION)[:-8] + struct.pack("<II", 0, len(SECTION)),
        "truncated second member": gzip(SECTION) + gzip(SECTION)[:30],
        "zlib": zlib.compress(SECTION),
    },
    (Codec.SNAPPY, Read.BY_ALL): {
        "raw": raw_snappy(SECTION),
        "two blocks": xerial(_A, _B),
        "empty block": xerial(_A, b"", _B),
    },
    (Codec.SNAPPY, Read.BY_JAVA): {
        "little-endian versions": xerial(_A, _B, versions=(1 << 24, 1 << 24)),
        "later version": xerial(SECTION, versions=(2, 0)),
        "two streams": xerial(_A) + xerial(_B),
        "trailing bytes": xerial(SECTION) + b"abc",
        "version 0": xerial(SECTION, versions=(0, 1)),
    },
    (Codec.SNAPPY, Read.BY_NOBODY): {
        "truncated second header": xerial(SECTION) + xerial()[:9],
        "trailing length": xerial(SECTION) + bytes(4),
        "raw with trailing bytes": raw_snappy(SECTION) + b"a",
        "framing format": bytes(cramjam.snappy.compress(SECTION)),
    },
    (Codec.LZ4, Read.BY_ALL): {
        "one block": lz4(SECTION),
        "two blocks": lz4(_A, _B),
        "stored": lz4(_A, _B, stored=True),
        "every field": lz4(_A, _B, flags=0x7C, descriptor=0x70),
    },
    (Codec.LZ4, Read.BY_JAVA): {
        "wrong content size": lz4(SECTION, flags=0x68, lie=1),
        "wrong content checksum": lz4(SECTION, flags=0x74, lie=1),
        "empty block for an end mark": lz4(SECTION, b"")[:-4],
        "stored end mark": lz4(SECTION, end=1 << 31),
        "trailing bytes": lz4(SECTION) + b"abc",
        "trailing frame": lz4(SECTION) + lz4(SECTION),
    },
    (Codec.LZ4, Read.BY_NOBODY): {
        "linked blocks": lz4(SECTION, flags=0x40),
        "two frames": lz4(_A) + lz4(_B),
        "empty stored block": lz4(_A, b"", _B, stored=True),
        "no end mark": lz4(SECTION)[:-4],
        "wrong header checksum": lz4(SECTION).replace(b"\x60\x40\x82", b"\x60\x40\x1a") + b"a",
        "skippable frame": SKIPPABLE + lz4(SECTION),
        "block that starts with its size": lz4(SECTION, prefix=struct.pack("<I", len(SECTION))),
        "block that starts with a large size": lz4(SECTION, prefix=struct.pack("<I", 1 << 20)),
        "block that starts with a negative size": lz4(SECTION, prefix=struct.pack("<i", -1)),
    },
    (Codec.ZSTD, Read.BY_ALL): {
        "plain": zstd(SECTION),
        "empty blocks": raw_zstd(b"", _A, b"", _B, b""),
        "window of 128 MiB": raw_zstd(SECTION, window_log=27),
    },
    (Codec.ZSTD, Read.BY_JAVA): {
        "two frames": zstd(_A) + raw_zstd(_B),
        "skippable frames": SKIPPABLE + zstd(SECTION) + SKIPPABLE,
        "truncated empty frame": zstd(SECTION) + zstd(b"")[:-1],
        "unfinished second frame": zstd(_A) + raw_zstd(_B, b"")[:-3],
    },
    (Codec.ZSTD, Read.BY_NOBODY): {
        "trailing bytes": zstd(SECTION) + b"a",
        "unfinished frame": raw_zstd(SECTION, b"")[:-3],
        "format 0.7": b"\x27\xb5\x2f\xfd\0\x38\x40\0" + bytes((len(SECTION),)) + SECTION + b"\xc0\0\0",
        "window of 256 MiB": raw_zstd(SECTION, window_log=28),
    },
}
FRAMINGS = [
    Framing(f"{codec.name.lower()}, {name}", codec, read, stored)
    for (codec, read), named in _NAMED.items()
    for name, stored in named.items()
]
READABLE = [one for one in FRAMINGS if one.read is not Read.BY_NOBODY]


def _split(draw: random.Random, data: bytes) -> list[bytes]:
    cuts = sorted(
        draw.choice((0, len(data), draw.randint(0, len(data)))) for _ in range(draw.choice((0, 0, 1, 2)))
    )
    return [data[start:end] for start, end in zip([0, *cuts], [*cuts, len(data)], strict=True)]


def _gzip_stream(draw: random.Random, data: bytes) -> bytes:
    return gzip(data, draw.choice((0, draw.randrange(256))), draw.randrange(10))


def _snappy_stream(draw: random.Random, data: bytes) -> bytes:
    versions = draw.choice((1, 1, 1, 1 << 24, 2, 0, -1)), draw.choice((1, 1, 1 << 24, 0, -1))
    return xerial(*_split(draw, data), versions=versions) if draw.randrange(5) else raw_snappy(data)


def _lz4_stream(draw: random.Random, data: bytes) -> bytes:
    return lz4(
        *_split(draw, data),
        flags=0x60 | draw.randrange(8) << 2 if draw.randrange(10) else draw.randrange(256),
        descriptor=draw.randint(4, 7) << 4 if draw.randrange(10) else draw.randrange(256),
        stored=not draw.randrange(3),
        lie=draw.randrange(2),
        end=draw.choice((0, 0, 1 << 31)),
    )


def _zstd_stream(draw: random.Random, data: bytes) -> bytes:
    raw = raw_zstd(*_split(draw, data), window_log=draw.randint(10, 20))
    return draw.choice((b"", b"", SKIPPABLE)) + draw.choice((zstd(data), raw))


_STREAMS: dict[Codec, Callable[[random.Random, bytes], bytes]] = {
    Codec.GZIP: _gzip_stream,
    Codec.SNAPPY: _snappy_stream,
    Codec.LZ4: _lz4_stream,
    Codec.ZSTD: _zstd_stream,
}


def generated_batches(seed: int, count: int) -> Iterator[bytes]:
    """Yield batches of streams with random options, some extended, truncated or with a flipped bit."""
    draw = random.Random(seed)
    for _ in range(count):
        codec = draw.choice(list(_STREAMS))
        stream = _STREAMS[codec]
        stored = bytearray().join(stream(draw, part) for part in _split(draw, SECTION))
        match draw.randrange(10):
            case 0:
                stored += draw.choice((draw.randbytes, bytes))(draw.choice((1, 3, 4, 9, 30)))
            case 1:
                stored += stream(draw, draw.choice((b"", SECTION)))[: draw.randrange(40)]
            case 2:
                del stored[-draw.randint(1, 12) :]
            case 3 | 4:
                stored[draw.randrange(len(stored))] ^= 1 << draw.randrange(8)
        yield batch_around(codec, bytes(stored), len(VALUES) if draw.randrange(100) else 0)
