"""Round trips of every codec, unusual framings, and decompression bombs."""

import contextlib
import random
import struct
import subprocess
import sys
from pathlib import Path

import cramjam
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from barnabas.base.errors import DecodeError
from barnabas.protocol.compression import (
    LEVEL_RANGES,
    Codec,
    DecompressedTooLargeError,
    compress,
    decode,
    decompress,
)
from barnabas.protocol.compression_sizes import lz4_blocks, zstd_frames
from tests.support.compression_bombs import BOMBS, MIB
from tests.support.framings import FRAMINGS, READABLE, SECTION, Read

COMPRESSED = [Codec.GZIP, Codec.SNAPPY, Codec.LZ4, Codec.ZSTD]
ROOT = Path(__file__).parents[3]


def zstd_stream(data: bytes, level: int = 3) -> bytes:
    """A frame without its content size, as Java's and librdkafka's streams write it."""
    compressor = cramjam.zstd.Compressor(level=level)
    compressor.compress(data)
    return bytes(compressor.finish())


def lz4_frame(data: bytes, **options: bool) -> bytes:
    compressor = cramjam.lz4.Compressor(
        level=1, **{"content_checksum": False, "block_linked": False, **options}
    )
    compressor.compress(data)
    return bytes(compressor.finish())


@given(data=st.binary(max_size=2000), repeat=st.integers(1, 200))
@settings(max_examples=60, deadline=None)
@pytest.mark.parametrize("codec", list(Codec))
def test_every_codec_round_trips(codec: Codec, data: bytes, repeat: int) -> None:
    data *= repeat
    packed = compress(codec, memoryview(data))
    assert bytes(decompress(codec, memoryview(packed), decompressed_bytes_max=len(data))) == data


@pytest.mark.parametrize("codec", COMPRESSED)
def test_the_decompressed_size_limit_is_exact_to_the_byte(codec: Codec) -> None:
    data = b"0123456789abcdef" * 20000
    packed = compress(codec, data)
    assert decompress(codec, packed, decompressed_bytes_max=len(data)) == data
    with pytest.raises(DecompressedTooLargeError):
        decompress(codec, packed, decompressed_bytes_max=len(data) - 1)


@pytest.mark.parametrize("codec", list(LEVEL_RANGES))
def test_levels_in_range_round_trip_and_others_are_refused(codec: Codec) -> None:
    data = bytes(range(256)) * 400
    low, high, default = LEVEL_RANGES[codec]
    for level in {max(low, -7), low, default, high}:
        assert decompress(codec, compress(codec, data, level)) == data
    assert compress(codec, data) == compress(codec, data, default)
    for level in (low - 3, high + 1):
        with pytest.raises(ValueError, match="level"):
            compress(codec, data, level)


def test_snappy_raw_block_and_xerial_stream_are_both_read() -> None:
    data = b"snappy" * 20000
    assert decompress(Codec.SNAPPY, bytes(cramjam.snappy.compress_raw(data))) == data
    framed = compress(Codec.SNAPPY, data)
    assert framed.startswith(b"\x82SNAPPY\0\0\0\0\1\0\0\0\1")
    assert decompress(Codec.SNAPPY, framed) == data


def test_an_lz4_content_checksum_is_optional_and_a_wrong_one_still_decodes() -> None:
    data = b"lz4 " * 50000
    assert decompress(Codec.LZ4, lz4_frame(data)) == data
    assert decompress(Codec.LZ4, lz4_frame(data, content_checksum=True)) == data
    broken = bytearray(lz4_frame(data, content_checksum=True))
    broken[-1] ^= 1
    assert decode(Codec.LZ4, broken, MIB) == (data, False)  # Java ignores it


def test_lz4_linked_blocks_are_refused_as_java_refuses_them() -> None:
    with pytest.raises(DecodeError, match="linked"):
        decompress(Codec.LZ4, lz4_frame(b"lz4 " * 50000, block_linked=True))


def test_lz4_round_trips_incompressible_data_with_at_most_15_bytes_of_overhead() -> None:
    data = random.Random(1).randbytes(1000)
    packed = compress(Codec.LZ4, data)
    assert len(packed) <= len(data) + 15
    assert decompress(Codec.LZ4, packed) == data


def test_mutated_lz4_blocks_decode_only_as_the_frame_decoder_reads_them() -> None:
    draw, decoded = random.Random(4), 0
    for _ in range(3000):
        packed = bytearray(compress(Codec.LZ4, SECTION))
        packed[draw.randrange(11, len(packed) - 4)] = draw.randrange(256)
        with contextlib.suppress(DecodeError):
            section = decompress(Codec.LZ4, packed)
            assert section == bytes(cramjam.lz4.decompress(packed))
            decoded += 1
    assert 0 < decoded < 3000


def test_a_zstd_frame_without_a_content_size_is_decompressed() -> None:
    data = b"zstd stream " * 60000
    packed = zstd_stream(data)
    size_max = zstd_frames(packed).size_max
    assert len(data) <= size_max <= len(data) + 128 * 1024
    assert decompress(Codec.ZSTD, packed, decompressed_bytes_max=len(data)) == data


def test_zstd_and_gzip_streams_of_several_frames_are_decompressed_whole() -> None:
    first, second = b"first " * 5000, b"second " * 9000
    for packed in (
        compress(Codec.ZSTD, first) + b"\x50\x2a\x4d\x18\x03\0\0\0abc" + zstd_stream(second),
        zstd_stream(first) + compress(Codec.ZSTD, second),
    ):
        assert decompress(Codec.ZSTD, packed) == first + second
    assert (
        decompress(Codec.GZIP, compress(Codec.GZIP, first) + compress(Codec.GZIP, second)) == first + second
    )
    assert decompress(Codec.GZIP, compress(Codec.GZIP, first) + compress(Codec.GZIP, b"")) == first


@pytest.mark.parametrize("codec", COMPRESSED)
def test_truncated_streams_are_refused(codec: Codec) -> None:
    packed = compress(codec, b"some records, some records, some records" * 30)
    for cut in range(len(packed)):
        if codec is Codec.SNAPPY and 16 <= cut < 20:
            continue  # a snappy-java header alone is an empty stream
        with pytest.raises(DecodeError):
            decompress(codec, packed[:cut])


@pytest.mark.parametrize("framing", FRAMINGS, ids=lambda one: one.name)
def test_unusual_framings_decode_only_if_a_kafka_client_can_read_them(framing) -> None:
    """The interop suite checks this table against Apache Kafka's classes and real clients."""
    if framing.read is Read.BY_NOBODY:
        with contextlib.suppress(DecodeError):
            assert decompress(framing.codec, framing.stored) != SECTION
    else:
        assert decode(framing.codec, memoryview(framing.stored), 128 * MIB) == (
            SECTION,
            framing.read is Read.BY_ALL,
        )


def test_the_decompressed_size_limit_holds_for_every_readable_framing() -> None:
    for framing in READABLE:
        with pytest.raises(DecompressedTooLargeError):
            decompress(framing.codec, framing.stored, decompressed_bytes_max=len(SECTION) - 1)


@pytest.mark.quick(cases=1)
@given(data=st.data())
@settings(max_examples=150, deadline=None)
@pytest.mark.parametrize("codec", COMPRESSED)
def test_mutated_streams_decode_or_raise_decode_error(codec: Codec, data: st.DataObject) -> None:
    packed = bytearray(compress(codec, b"some records, some records, some records" * 30))
    for _ in range(data.draw(st.integers(1, 4))):
        packed[data.draw(st.integers(0, len(packed) - 1))] = data.draw(st.integers(0, 255))
    with contextlib.suppress(DecodeError):
        assert len(decompress(codec, packed, decompressed_bytes_max=MIB)) <= MIB


@pytest.mark.quick(cases=1)
@given(st.binary(max_size=200))
@pytest.mark.parametrize("codec", COMPRESSED)
def test_random_bytes_decode_or_raise_decode_error(codec: Codec, data: bytes) -> None:
    for packed in (data, b"\x04\x22\x4d\x18\x60\x40\x82" + data, b"\x28\xb5\x2f\xfd" + data):
        with contextlib.suppress(DecodeError):
            assert len(decompress(codec, packed, decompressed_bytes_max=MIB)) <= MIB


def peak_memory_growth_mib(prepare: str, work: str) -> int:
    """Run both pieces of code in a subprocess, and return how much `work` raises its peak memory.

    The work runs in a fork, which resets the peak. A new program inherits the peak of pytest's process.
    """
    code = (
        "import os, resource, sys, pytest\n"
        "from barnabas.protocol.compression import DecodeError, DecompressedTooLargeError, decompress\n"
        f"{prepare}\n"
        "if os.fork(): sys.exit(os.waitstatus_to_exitcode(os.wait()[1]))\n"
        "def peak(): return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss\n"
        "before = peak()\n"
        f"{work}\n"
        "print((peak() - before) >> (20 if sys.platform == 'darwin' else 10))\n"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False, cwd=ROOT)
    assert done.returncode == 0, done.stderr
    return int(done.stdout)


@pytest.mark.extended
def test_an_allocation_is_measured_after_a_higher_peak() -> None:
    assert peak_memory_growth_mib("b'x' * (100 << 20)", "b'x' * (50 << 20)") >= 48


@pytest.mark.extended
@pytest.mark.parametrize("name", BOMBS)
def test_decompression_bombs_are_refused_with_peak_memory_near_the_size_limit(name: str) -> None:
    """A megabyte that decompresses to 240 MiB or more."""
    growth = peak_memory_growth_mib(
        f"from tests.support.compression_bombs import BOMBS\ncodec, make = BOMBS[{name!r}]\nbomb = make()",
        "for bound in (1000, 32 << 20):\n"
        "    with pytest.raises(DecompressedTooLargeError):\n"
        "        decompress(codec, bomb, decompressed_bytes_max=bound)",
    )
    # The size limit, zstd's window of 8 MiB, and the allocator's rounding.
    assert growth <= 32 + 8 + 4


def test_a_huge_zstd_window_is_refused() -> None:
    frame = b"\x28\xb5\x2f\xfd\x00\xff" + (5 << 3 | 1).to_bytes(3, "little") + b"hello"
    with pytest.raises(DecompressedTooLargeError, match="window"):
        decompress(Codec.ZSTD, frame)


@pytest.mark.extended
def test_tiny_frames_that_claim_huge_sizes_are_refused_without_a_large_allocation() -> None:
    content_size = b"\x28\xb5\x2f\xfd\xe0" + struct.pack("<Q", 1 << 60)
    frames = {
        "ZSTD": content_size + b"\x01\x00\x00",
        "SNAPPY": b"\xff\xff\xff\xff\x0f",
        "LZ4": b"\x04\x22\x4d\x18\x60\x70\x73" + struct.pack("<I", 0x7FFFFFFF),
        "GZIP": b"\x1f\x8b\x08\0\0\0\0\0\0\0" + b"\xff" * 12,
    }
    growth = peak_memory_growth_mib(
        "from barnabas.protocol.compression import Codec",
        f"for name, data in {frames!r}.items():\n"
        "    with pytest.raises(DecodeError):\n"
        "        decompress(Codec[name], data)",
    )
    assert growth < 16


def test_lz4_and_zstd_size_estimates_are_at_least_the_decompressed_size() -> None:
    for data in (b"", b"x", b"abc" * 100000, bytes(cramjam.zstd.compress(bytes(range(256)) * 99))):
        assert lz4_blocks(compress(Codec.LZ4, data))[0] >= len(data)
        assert zstd_frames(compress(Codec.ZSTD, data)).size_max >= len(data)
