"""Builds the batches of the faults that split a batch or put unusual records into a topic."""

import secrets
from collections.abc import Sequence

from barnabas.protocol.control_records import ControlType, build_end_txn_batch
from barnabas.protocol.record_batch import BatchHeader, TimestampType
from barnabas.protocol.record_batch_builder import BatchBuilder
from barnabas.protocol.records import Record


def _filled(builder: BatchBuilder, records: Sequence[Record], *, keeps_offsets: bool = False) -> bytes:
    for one in records:
        offset = one.offset if keeps_offsets else None
        builder.append(
            timestamp=one.timestamp, key=one.key, value=one.value, headers=one.headers, offset=offset
        )
    return builder.build()


def part_of(header: BatchHeader, records: Sequence[Record], *, is_stored: bool = False) -> bytes:
    """Build a batch from some consecutive records of the batch that `header` belongs to.

    The records keep their producer id, epoch and sequence numbers. With `is_stored` they also keep their
    offsets, as a Fetch response needs.
    """
    skipped = records[0].offset - header.base_offset
    has_append_time = header.timestamp_type is TimestampType.LOG_APPEND_TIME
    builder = BatchBuilder(
        codec=header.codec,
        base_offset=records[0].offset if is_stored else 0,
        partition_leader_epoch=header.partition_leader_epoch,
        producer_id=header.producer_id,
        producer_epoch=header.producer_epoch,
        base_sequence=(header.base_sequence + skipped) % 2**31 if header.base_sequence >= 0 else -1,
        is_transactional=header.is_transactional,
        log_append_time_ms=header.max_timestamp if has_append_time else None,
    )
    return _filled(builder, records, keeps_offsets=is_stored)


def batch_of(record: Record) -> bytes:
    return _filled(BatchBuilder(), [record])


def transaction(records: Sequence[Record], ending: ControlType, now_ms: int) -> list[bytes]:
    """Build the batches of a complete transaction from a new producer id.

    They are a batch with `records`, if there are any, and the commit or abort marker that `ending` names.
    """
    producer_id = 2**62 + secrets.randbits(60)  # far above those that the controller hands out
    builder = BatchBuilder(producer_id=producer_id, producer_epoch=0, base_sequence=0, is_transactional=True)
    marker = build_end_txn_batch(
        control_type=ending, coordinator_epoch=0, producer_id=producer_id, producer_epoch=0, timestamp=now_ms
    )
    return [_filled(builder, records), marker] if records else [marker]
