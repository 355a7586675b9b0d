"""Builds and recognizes the empty batch that a repair writes in place of lost records.

It has no producer and no timestamp. A batch that compaction has emptied keeps the largest timestamp of its
records. Compaction keeps these batches, because they are the only sign that records were lost.
"""

from barnabas.protocol.checksum import crc32c
from barnabas.protocol.record_batch import (
    ATTRIBUTES_POSITION,
    HEADER,
    HEADER_BYTES,
    LOG_OVERHEAD_BYTES,
    MAGIC,
    NO_PRODUCER_ID,
    NO_TIMESTAMP,
    BatchHeader,
)


def empty_batch(base_offset: int, last_offset: int, leader_epoch: int, padding: int = 0) -> bytes:
    """Return a batch without records that covers a range of offsets. It ends with `padding` zeros."""
    start = base_offset, HEADER_BYTES - LOG_OVERHEAD_BYTES + padding, leader_epoch, MAGIC
    rest = 0, last_offset - base_offset, NO_TIMESTAMP, NO_TIMESTAMP, NO_PRODUCER_ID, -1, -1, 0
    crc = crc32c(HEADER.pack(*start, 0, *rest)[ATTRIBUTES_POSITION:] + bytes(padding), 0)
    return HEADER.pack(*start, crc, *rest) + bytes(padding)


def replaces_lost_records(header: BatchHeader) -> bool:
    return (
        header.records_count == 0
        and header.max_timestamp == NO_TIMESTAMP
        and header.producer_id == NO_PRODUCER_ID
    )
