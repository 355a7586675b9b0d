"""Prepares batches for an append: parses their headers and assembles the parts of one write."""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from struct import Struct

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.protocol.checksum import crc32c
from barnabas.protocol.record_batch import (
    ATTRIBUTES_POSITION,
    CONTROL_BIT,
    CRC_POSITION,
    HEADER,
    HEADER_BYTES,
    LOG_OVERHEAD_BYTES,
    MAGIC,
    NO_TIMESTAMP,
    PREFIX,
    HeaderFields,
)
from barnabas.storage.batch_scan import RELATIVE_OFFSET_MAX, BatchHead, parse_head
from barnabas.storage.old_formats import OLD_FORMAT_REMEDY, old_message_at
from barnabas.storage.producer_state.states import EndTransactionMarker, parse_marker
from barnabas.system.disk import Buffer

_unpack_crc = Struct(f">{CRC_POSITION}xI").unpack_from

_parse_own_marker = lru_cache(maxsize=1)(parse_marker)
"""A coordinator appends the same marker to one partition after another."""


@dataclass(slots=True, eq=False)
class IncomingBatches:
    """Batches that are ready to be written.

    Attributes:
        heads: the headers, with final offsets. Positions are relative to the first batch.
        last_offset, max_timestamp: the largest in any batch.
        markers: the transaction markers, by index in `heads`.
    """

    heads: list[BatchHead]
    parts: list[Buffer]
    size: int
    last_offset: int
    max_timestamp: int
    markers: dict[int, EndTransactionMarker]


def header_of(parts: Sequence[Buffer]) -> HeaderFields:
    """Parse the header of a batch, or raise ApiError CORRUPT_MESSAGE."""
    header: HeaderFields = HEADER.unpack_from(parts[0], 0)
    _, length, _, magic, _, _, last_delta, *_ = header
    if magic != MAGIC or last_delta < 0 or length + LOG_OVERHEAD_BYTES != sum(map(len, parts)):
        raise ApiError(ErrorCode.CORRUPT_MESSAGE, "no record batch")
    return header


def stamp_batches(
    batches: Sequence[tuple[HeaderFields, Sequence[Buffer]]], first_offset: int, leader_epoch: int
) -> IncomingBatches:
    """Assign the leader epoch and consecutive offsets from `first_offset` to batches, without copying."""
    incoming = IncomingBatches([], [], 0, first_offset - 1, NO_TIMESTAMP, {})
    for header, parts in batches:
        head, written, marker = stamp_batch(
            header, parts, incoming.last_offset + 1, leader_epoch, incoming.size
        )
        if marker is not None:
            incoming.markers[len(incoming.heads)] = marker
        incoming.heads.append(head)
        incoming.parts += written
        incoming.size += head.size
        incoming.last_offset = head.last_offset
        incoming.max_timestamp = max(incoming.max_timestamp, head.max_timestamp)
    return incoming


def stamp_batch(
    header: HeaderFields, parts: Sequence[Buffer], offset: int, leader_epoch: int, position: int
) -> tuple[BatchHead, tuple[Buffer, ...], EndTransactionMarker | None]:
    """Assign a batch its offset and leader epoch; return (header, bytes to write, end marker or None)."""
    (_, length, _, _, _, attributes, last_delta, base_timestamp, max_timestamp, producer_id,
     producer_epoch, base_sequence, count) = header  # fmt: skip
    head = BatchHead(
        position, length + LOG_OVERHEAD_BYTES, offset, offset + last_delta, leader_epoch, attributes,
        base_timestamp, max_timestamp, producer_id, producer_epoch, base_sequence, count,
    )  # fmt: skip
    written = (PREFIX.pack(offset, length, leader_epoch), memoryview(parts[0])[PREFIX.size :], *parts[1:])
    marker = _parse_own_marker(b"".join(parts)) if attributes & CONTROL_BIT and producer_id >= 0 else None
    return head, written, marker


def take_batches(
    records: Buffer, next_offset: int, leader_epoch: int | None = None, bytes_max: int = 0
) -> IncomingBatches:
    """Verify batches from the leader and return them ready to append, with offsets and epochs unchanged.

    Args:
        next_offset: the lowest offset allowed. Offsets must ascend.
        leader_epoch: of the fetch. If given, stop before a partial batch, a batch of a later epoch, or any
            batch but the first that exceeds `bytes_max` or a segment's offset range (R10).

    Raises:
        ApiError: CORRUPT_MESSAGE for a wrong CRC or a partial batch, OFFSET_OUT_OF_RANGE.
    """
    view = memoryview(records)
    heads: list[BatchHead] = []
    markers: dict[int, EndTransactionMarker] = {}
    position, total, newest = 0, len(view), NO_TIMESTAMP
    while position < total:
        head = parse_head(view, position, position) if total - position >= HEADER_BYTES else None
        if head is None and (old := old_message_at(lambda at, n: bytes(view[at : at + n]), position, total)):
            if heads and leader_epoch is not None:
                break
            why = f"offset {old.last_offset} has message format {old.magic}; {OLD_FORMAT_REMEDY}"
            raise ApiError(ErrorCode.CORRUPT_MESSAGE, why)
        end = position + (HEADER_BYTES if head is None else head.size)
        if leader_epoch is not None and (end > total or (heads and end > bytes_max)):
            break
        if head is None or end > total:
            raise ApiError(ErrorCode.CORRUPT_MESSAGE, f"no whole batch at byte {position}")
        if leader_epoch is not None and (
            head.leader_epoch > leader_epoch
            or (heads and head.last_offset - heads[0].base_offset > RELATIVE_OFFSET_MAX)
        ):
            break
        if crc32c(view[position + ATTRIBUTES_POSITION : end], 0) != _unpack_crc(view, position)[0]:
            raise ApiError(ErrorCode.CORRUPT_MESSAGE, f"the batch at offset {head.base_offset} is corrupt")
        if head.base_offset < next_offset:
            raise ApiError(
                ErrorCode.OFFSET_OUT_OF_RANGE, f"offset {head.base_offset} where {next_offset} is expected"
            )
        if (
            head.is_control
            and head.producer_id >= 0
            and (marker := parse_marker(view[position:end])) is not None
        ):
            markers[len(heads)] = marker
        heads.append(head)
        next_offset, position, newest = head.last_offset + 1, end, max(newest, head.max_timestamp)
    return IncomingBatches(heads, [view[:position]], position, next_offset - 1, newest, markers)
