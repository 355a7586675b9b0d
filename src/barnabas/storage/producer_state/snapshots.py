"""Producer snapshot files: `<offset>.snapshot` (KIP-98).

The format is a version (i16), a CRC-32C of the rest, a count (i32), and 46 bytes per producer. A corrupt file
is rejected whole, and an older one is used.

A snapshot has only each producer's last batch, so `<offset>.batches` has its last five in the same encoding,
oldest first. Release 0.4.0 may have put a sixth entry before them, which spans many batches and is skipped.
Apache Kafka ignores that file.
"""

from collections.abc import Iterable, Iterator, Sequence
from struct import Struct
from typing import NamedTuple

from barnabas.base import broker_files
from barnabas.protocol.checksum import crc32c

VERSION = 1
SUFFIX = broker_files.PRODUCER_SNAPSHOT.suffix
BATCHES_SUFFIX = broker_files.PRODUCER_BATCHES.suffix
_HEADER = Struct(">hI")
_COUNT = Struct(">i")
_ENTRY = Struct(">qhiqiqiq")
_CRC_FROM = _HEADER.size
_OFFSET_DIGITS = 20
NO_OFFSET = -1


class SnapshotEntry(NamedTuple):
    """One producer in a snapshot.

    Attributes:
        last_sequence, last_offset, offset_delta: of its last batch; -1, -1, 0 if it has only a marker.
        timestamp: the max timestamp of that batch or marker.
        coordinator_epoch: of its last marker, or -1.
        txn_first_offset: the start of its open transaction, or -1.
    """

    producer_id: int
    producer_epoch: int
    last_sequence: int
    last_offset: int
    offset_delta: int
    timestamp: int
    coordinator_epoch: int
    txn_first_offset: int


class SnapshotError(ValueError):
    """The producer snapshot is corrupt."""


def offsets_in(names: Iterable[str]) -> list[int]:
    """Return the offsets of the snapshots in a directory listing."""
    stems = (name.removesuffix(SUFFIX) for name in names if name.endswith(SUFFIX))
    return [int(stem) for stem in stems if len(stem) == _OFFSET_DIGITS and stem.isascii() and stem.isdigit()]


def encode(entries: Iterable[SnapshotEntry]) -> bytes:
    return assemble([pack(entries)])


def pack(entries: Iterable[SnapshotEntry]) -> bytes:
    return b"".join([_ENTRY.pack(*entry) for entry in entries])


def assemble(packed: Sequence[bytes]) -> bytes:
    """Return a snapshot file's content for packed entries, which are given in parts."""
    checked = [_COUNT.pack(sum(map(len, packed)) // _ENTRY.size), *packed]
    crc = 0
    for part in checked:
        crc = crc32c(part, crc)
    return b"".join([_HEADER.pack(VERSION, crc), *checked])


def decode(content: bytes) -> list[SnapshotEntry]:
    return list(iterate(content))


def iterate(content: bytes) -> Iterator[SnapshotEntry]:
    """Verify a snapshot file's content now, and return a lazy iterator over its entries.

    Raises:
        SnapshotError: wrong version, checksum or length.
    """
    if len(content) < _CRC_FROM + _COUNT.size:
        raise SnapshotError(f"a producer snapshot of {len(content)} bytes is truncated")
    version, crc = _HEADER.unpack_from(content, 0)
    if version != VERSION:
        raise SnapshotError(f"producer snapshot version {version}, only {VERSION} is known")
    if crc32c(memoryview(content)[_CRC_FROM:], 0) != crc:
        raise SnapshotError("a producer snapshot's checksum is wrong")
    (count,) = _COUNT.unpack_from(content, _CRC_FROM)
    body = memoryview(content)[_CRC_FROM + _COUNT.size :]
    if count < 0 or len(body) != count * _ENTRY.size:
        raise SnapshotError(f"a producer snapshot of {count} entries has {len(body)} bytes of them")
    return map(SnapshotEntry._make, _ENTRY.iter_unpack(body))
