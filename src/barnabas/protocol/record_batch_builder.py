"""Builds record batches v2. Uncompressed ones are byte-identical to those of Java's client.

Compression happens once, in build(), since the codecs take whole buffers. The first record's timestamp is the
base of all deltas, as in Java.
"""

from collections.abc import Sequence
from struct import Struct

from barnabas.native import accelerated
from barnabas.protocol.checksum import crc32c
from barnabas.protocol.compression import Codec, compress
from barnabas.protocol.record_batch import (
    CONTROL_BIT,
    DELETE_HORIZON_BIT,
    HEADER_BYTES,
    LOG_OVERHEAD_BYTES,
    MAGIC,
    NO_PARTITION_LEADER_EPOCH,
    NO_PRODUCER_EPOCH,
    NO_PRODUCER_ID,
    NO_SEQUENCE,
    NO_TIMESTAMP,
    TIMESTAMP_TYPE_BIT,
    TRANSACTIONAL_BIT,
)
from barnabas.protocol.records import encode_record
from barnabas.system.disk import Buffer

_OFFSET_DELTA_MAX = 0x7FFFFFFF
_THROUGH_CRC = Struct(">qiibI")
_AFTER_CRC = Struct(">hiqqqhii")


def encode_records_in_python(pairs: Sequence[tuple[bytes, bytes | None]], /) -> list[bytes]:
    """Encode (key, value) pairs as records, with offset deltas from 0 and timestamp deltas of 0."""
    return [encode_record(0, delta, key, value) for delta, (key, value) in enumerate(pairs)]


_encode_records = accelerated("encode_records", encode_records_in_python)


def build_batch(
    pairs: Sequence[tuple[bytes, bytes | None]],
    timestamp: int,
    codec: Codec,
    producer: tuple[int, int] | None,
) -> bytes:
    """Return a batch of (key, value) pairs with one timestamp; much faster than BatchBuilder.

    Args:
        producer: the producer id and epoch of a transactional batch, whose base sequence is 0.
    """
    records, count = b"".join(_encode_records(pairs)), len(pairs)
    if codec:
        records = compress(codec, records, None)
    head: tuple[int, ...]
    if producer is None:
        head = (codec, count - 1, timestamp, timestamp, NO_PRODUCER_ID, NO_PRODUCER_EPOCH, NO_SEQUENCE, count)
    elif producer[0] == NO_PRODUCER_ID:
        raise ValueError("a transactional batch needs a producer id")
    else:
        head = (codec | TRANSACTIONAL_BIT, count - 1, timestamp, timestamp, *producer, 0, count)
    return _with_header(0, NO_PARTITION_LEADER_EPOCH, head, records)


def _with_header(base_offset: int, leader_epoch: int, head: tuple[int, ...], records: Buffer) -> bytes:
    """Return a whole batch; `head` has the header's fields from the attributes on."""
    after_crc = _AFTER_CRC.pack(*head)
    crc = crc32c(records, crc32c(after_crc, 0))
    length = HEADER_BYTES - LOG_OVERHEAD_BYTES + len(records)
    return _THROUGH_CRC.pack(base_offset, length, leader_epoch, MAGIC, crc) + after_crc + records


class BatchBuilder:
    """Builds one batch from appended records.

    Args:
        compression_level: see `compression.compress`.
        base_offset, partition_leader_epoch: a producer leaves the defaults.
        producer_id, producer_epoch, base_sequence: of an idempotent producer (KIP-98).
        is_control: markers of a transaction or of the quorum; see control_records.py.
        log_append_time_ms: makes a LogAppendTime batch of that time; None is CreateTime.
        delete_horizon_ms: when compaction may drop tombstones (KIP-534).
    """

    __slots__ = (
        "_base_timestamp",
        "_last_offset",
        "_level",
        "_max_timestamp",
        "_parts",
        "attributes",
        "base_offset",
        "base_sequence",
        "codec",
        "log_append_time_ms",
        "partition_leader_epoch",
        "producer_epoch",
        "producer_id",
        "records_bytes",
    )

    def __init__(
        self,
        *,
        codec: Codec = Codec.NONE,
        compression_level: int | None = None,
        base_offset: int = 0,
        partition_leader_epoch: int = NO_PARTITION_LEADER_EPOCH,
        producer_id: int = NO_PRODUCER_ID,
        producer_epoch: int = NO_PRODUCER_EPOCH,
        base_sequence: int = NO_SEQUENCE,
        is_transactional: bool = False,
        is_control: bool = False,
        log_append_time_ms: int | None = None,
        delete_horizon_ms: int | None = None,
    ) -> None:
        if is_transactional and producer_id == NO_PRODUCER_ID:
            raise ValueError("a transactional batch needs a producer id")
        self.codec = codec
        self._level = compression_level
        self.base_offset = base_offset
        self.partition_leader_epoch = partition_leader_epoch
        self.producer_id = producer_id
        self.producer_epoch = producer_epoch
        self.base_sequence = base_sequence
        self.log_append_time_ms = log_append_time_ms
        self.attributes = (
            codec
            | (TIMESTAMP_TYPE_BIT if log_append_time_ms is not None else 0)
            | (TRANSACTIONAL_BIT if is_transactional else 0)
            | (CONTROL_BIT if is_control else 0)
            | (DELETE_HORIZON_BIT if delete_horizon_ms is not None else 0)
        )
        self.records_bytes = 0
        """The uncompressed size of the records so far."""
        self._base_timestamp = delete_horizon_ms
        self._max_timestamp = NO_TIMESTAMP
        self._last_offset = base_offset - 1
        self._parts: list[bytes] = []

    def __len__(self) -> int:
        return len(self._parts)

    @property
    def size_bytes(self) -> int:
        """The current size of the batch before compression."""
        return HEADER_BYTES + self.records_bytes

    @property
    def next_offset(self) -> int:
        return self._last_offset + 1

    def append(
        self,
        *,
        timestamp: int,
        key: Buffer | None,
        value: Buffer | None,
        headers: Sequence[tuple[str, Buffer | None]] = (),
        offset: int | None = None,
    ) -> int:
        """Add a record and return its offset.

        Args:
            timestamp: milliseconds since 1970, or -1.
            offset: must exceed the previous record's; None takes the next offset.
        """
        offset = self._last_offset + 1 if offset is None else offset
        if not self._last_offset < offset <= self.base_offset + _OFFSET_DELTA_MAX:
            raise ValueError(
                f"offset {offset} cannot follow {self._last_offset} in a batch from {self.base_offset}"
            )
        if self._base_timestamp is None:
            self._base_timestamp = timestamp
        encoded = encode_record(
            timestamp - self._base_timestamp, offset - self.base_offset, key, value, headers
        )
        self._parts.append(encoded)
        self.records_bytes += len(encoded)
        self._last_offset = offset
        self._max_timestamp = max(self._max_timestamp, timestamp)
        return offset

    def build(self, *, last_offset: int | None = None) -> bytes:
        """Return the batch.

        Args:
            last_offset: the end of the batch's range when compaction removed its last records; such a
                batch may have no records at all.
        Raises:
            ValueError: no records and no last_offset.
        """
        last = self._last_offset if last_offset is None else last_offset
        if last < max(self._last_offset, self.base_offset):
            raise ValueError("a batch without records needs a last offset")
        records = b"".join(self._parts)
        if self.codec is not Codec.NONE and self._parts:
            records = compress(self.codec, records, self._level)
        head = (
            self.attributes,
            last - self.base_offset,
            NO_TIMESTAMP if self._base_timestamp is None else self._base_timestamp,
            self._max_timestamp if self.log_append_time_ms is None else self.log_append_time_ms,
            self.producer_id,
            self.producer_epoch,
            self.base_sequence,
            len(self._parts),
        )
        return _with_header(self.base_offset, self.partition_leader_epoch, head, records)
