"""The default partitioners of Java and librdkafka, so that a key maps to the same partition as there.

Java takes murmur2 of the key, made positive, and librdkafka takes CRC-32, each modulo the partition count.
"""

import zlib

PARTITIONERS = ("java", "librdkafka")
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


def partition_of(key: bytes, partitions: int, partitioner: str = "java") -> int:
    return (zlib.crc32(key) if partitioner == "librdkafka" else murmur2(key) & 0x7FFFFFFF) % partitions
