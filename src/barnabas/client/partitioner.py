"""The default partitioners of Java, librdkafka and sarama, so that a key maps to the same partition as there.

Java takes murmur2 of the key, made positive, librdkafka takes CRC-32, and sarama takes the absolute value of
FNV-1a as a signed number, each modulo the partition count.
"""

import zlib

PARTITIONERS = ("java", "librdkafka", "sarama")
_MASK = 0xFFFFFFFF
_SEED = 0x9747B28C
_MULTIPLIER = 0x5BD1E995


def murmur2(data: bytes) -> int:
    """Return Kafka's murmur2 hash as an unsigned 32-bit number."""
    length = len(data)
    value = (_SEED ^ length) & _MASK
    whole = length & ~3
    for position in range(0, whole, 4):
        word = int.from_bytes(data[position : position + 4], "little") * _MULTIPLIER & _MASK
        word = (word ^ (word >> 24)) * _MULTIPLIER & _MASK
        value = (value * _MULTIPLIER & _MASK) ^ word
    if length & 3:
        value ^= int.from_bytes(data[whole:], "little")
        value = value * _MULTIPLIER & _MASK
    value ^= value >> 13
    value = value * _MULTIPLIER & _MASK
    return value ^ (value >> 15)


def _fnv1a(data: bytes) -> int:
    value = 0x811C9DC5
    for byte in data:
        value = (value ^ byte) * 0x01000193 & _MASK
    return value - (value >> 31 << 32)


def partition_of(key: bytes, partitions: int, partitioner: str = "java") -> int:
    if partitioner == "sarama":
        return abs(_fnv1a(key)) % partitions
    return (zlib.crc32(key) if partitioner == "librdkafka" else murmur2(key) & 0x7FFFFFFF) % partitions
