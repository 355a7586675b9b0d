"""Rewrites a batch with some or none of its records, as Kafka's cleaner does.

The offset range, producer, sequence number, leader epoch, codec and timestamp type are preserved, so
consumers and producer state are unaffected. The base timestamp becomes the delete horizon, or else the first
kept record's timestamp. Each record's timestamp delta is therefore rewritten, and the rest of it copied.
An emptied batch has neither a codec nor a base timestamp.
"""

from barnabas.protocol.checksum import crc32c
from barnabas.protocol.compression import Codec, compress
from barnabas.protocol.record_batch import (
    ATTRIBUTES_POSITION,
    CODEC_MASK,
    DELETE_HORIZON_BIT,
    HEADER,
    HEADER_BYTES,
    LOG_OVERHEAD_BYTES,
    NO_TIMESTAMP,
    TIMESTAMP_TYPE_BIT,
    BatchHeader,
)
from barnabas.storage.compaction.record_work import keep_records
from barnabas.storage.compaction.verdicts import Verdicts
from barnabas.system.disk import Buffer


def batch_by_verdicts(
    section: Buffer, header: BatchHeader, verdicts: bytearray, delete_horizon_ms: int | None
) -> tuple[bytes, int]:
    """Return a batch of the records that stay, and its max timestamp.

    Args:
        section: the uncompressed records of the old batch.
        verdicts: one for each of those. At least one record stays.

    Raises:
        DecodeError: a record is malformed.
    """
    append_time = header.max_timestamp if header.attributes & TIMESTAMP_TYPE_BIT else None
    records, base_timestamp, max_timestamp = keep_records(
        section, verdicts, header.base_timestamp, append_time, delete_horizon_ms
    )
    attributes = header.attributes & ~DELETE_HORIZON_BIT
    if delete_horizon_ms is not None:
        attributes |= DELETE_HORIZON_BIT
    codec = header.codec
    if codec is not Codec.NONE:
        records = compress(codec, records)
    changed = header._replace(
        batch_length=HEADER_BYTES - LOG_OVERHEAD_BYTES + len(records),
        attributes=attributes,
        base_timestamp=base_timestamp,
        max_timestamp=max_timestamp,
        records_count=verdicts.count(Verdicts.STAYS) + verdicts.count(Verdicts.TOMBSTONE),
    )
    return _with_checksum(changed, records), max_timestamp


def emptied_batch(header: BatchHeader) -> bytes:
    """Return this batch without its records; offsets and producer fields stay."""
    attributes = header.attributes & ~(CODEC_MASK | DELETE_HORIZON_BIT)
    changed = header._replace(
        batch_length=HEADER_BYTES - LOG_OVERHEAD_BYTES,
        attributes=attributes,
        base_timestamp=NO_TIMESTAMP,
        records_count=0,
    )
    return _with_checksum(changed, b"")


def _with_checksum(header: BatchHeader, records: bytes) -> bytes:
    head = HEADER.pack(*header)
    crc = crc32c(records, crc32c(head[ATTRIBUTES_POSITION:], 0))
    return HEADER.pack(*header._replace(crc=crc)) + records
