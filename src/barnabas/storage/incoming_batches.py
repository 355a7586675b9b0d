"""From bytes that shall be appended to headers and the parts of one write."""

from collections.abc import Sequence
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
from barnabas.storage.producer_state.states import EndTransactionMarker, parse_marker
from barnabas.system.disk import Buffer

_unpack_crc = Struct(f">{CRC_POSITION}xI").unpack_from
_NO_HEAD = BatchHead(0, HEADER_BYTES, *[-1] * 10)
_PREFIX_BYTES = PREFIX.size
_new_tuple = tuple.__new__  # BatchHead(...) would be one more Python call for every append


class IncomingBatches:
    """Batches that are ready to be written.

    Attributes:
        heads: their headers, with final offsets; positions count from the first batch.
        parts: their bytes.
        size: of all of them.
        last_offset, max_timestamp: the largest of all of them; -1 when there are none.
        markers: by number of the batch, for those that end a transaction.
    """

    __slots__ = ("heads", "last_offset", "markers", "max_timestamp", "parts", "size")

    def __init__(  # noqa: PLR0917 - the hot path gives them by place, which costs less than by name
        self,
        heads: list[BatchHead],
        parts: list[Buffer],
        size: int,
        last_offset: int,
        max_timestamp: int,
        markers: dict[int, EndTransactionMarker],
    ) -> None:
        self.heads = heads
        self.parts = parts
        self.size = size
        self.last_offset = last_offset
        self.max_timestamp = max_timestamp
        self.markers = markers


def header_of(parts: Sequence[Buffer]) -> HeaderFields:
    """Return the header of a batch that nobody has looked at.

    Raises:
        ApiError: CORRUPT_MESSAGE for what is no batch.
    """
    header: HeaderFields = HEADER.unpack_from(parts[0], 0)
    _, length, _, magic, _, _, last_delta, *_ = header
    if magic != MAGIC or last_delta < 0 or length + LOG_OVERHEAD_BYTES != sum(map(len, parts)):
        raise ApiError(ErrorCode.CORRUPT_MESSAGE, "no record batch")
    return header


def stamp_batches(
    batches: Sequence[tuple[HeaderFields, Sequence[Buffer]]], first_offset: int, leader_epoch: int
) -> IncomingBatches:
    """Give batches the offsets from `first_offset` on and the leader's epoch, without copying their records.

    Args:
        batches: the header of each, and its bytes, the header in the first part.
    """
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
    """Return one batch's final header, the bytes to write, and its marker if it ends a transaction."""
    (_, length, _, _, _, attributes, last_delta, base_timestamp, max_timestamp, producer_id,
     producer_epoch, base_sequence, count) = header  # fmt: skip
    head = _new_tuple(BatchHead, (
        position, length + LOG_OVERHEAD_BYTES, offset, offset + last_delta, leader_epoch, attributes,
        base_timestamp, max_timestamp, producer_id, producer_epoch, base_sequence, count,
    ))  # fmt: skip
    first = parts[0]
    if not isinstance(first, memoryview):
        first = memoryview(first)
    written: tuple[Buffer, ...] = (PREFIX.pack(offset, length, leader_epoch), first[_PREFIX_BYTES:])
    if len(parts) > 1:
        written += tuple(parts[1:])
    marker = parse_marker(b"".join(parts)) if attributes & CONTROL_BIT and producer_id >= 0 else None
    return head, written, marker


def take_batches(
    records: Buffer, next_offset: int, leader_epoch: int | None = None, bytes_max: int = 0
) -> IncomingBatches:
    """Take whole batches as they are, with their offsets and epochs, after checking them.

    Args:
        next_offset: they must lie at or behind it, in order.
        leader_epoch: of the fetch that brought them. Taking then stops before a partial batch, one of a later
            epoch, and one after the first that exceeds `bytes_max` or a segment's range of offsets (R10).

    Raises:
        ApiError: CORRUPT_MESSAGE for a wrong CRC or a cut batch, OFFSET_OUT_OF_RANGE.
    """
    view = memoryview(records)
    heads: list[BatchHead] = []
    markers: dict[int, EndTransactionMarker] = {}
    position, total, newest = 0, len(view), NO_TIMESTAMP
    while position < total:
        head = parse_head(view, position, position) if total - position >= HEADER_BYTES else None
        _, size, base_offset, last_offset, epoch, attributes, _, timestamp, _, _, _, _ = head or _NO_HEAD
        end = position + size
        if leader_epoch is not None and (
            end > total
            or epoch > leader_epoch
            or (heads and (end > bytes_max or last_offset - heads[0].base_offset > RELATIVE_OFFSET_MAX))
        ):
            break
        if head is None or end > total:
            raise ApiError(ErrorCode.CORRUPT_MESSAGE, f"no whole batch at byte {position}")
        if crc32c(view[position + ATTRIBUTES_POSITION : end], 0) != _unpack_crc(view, position)[0]:
            raise ApiError(ErrorCode.CORRUPT_MESSAGE, f"the batch at offset {base_offset} is corrupt")
        if base_offset < next_offset:
            raise ApiError(
                ErrorCode.OFFSET_OUT_OF_RANGE, f"offset {base_offset} where {next_offset} is expected"
            )
        if attributes & CONTROL_BIT and head.producer_id >= 0:
            _note_marker(markers, len(heads), view[position:end])
        heads.append(head)
        newest = timestamp if timestamp > newest else newest
        next_offset, position = last_offset + 1, end
    return IncomingBatches(heads, [view[:position]], position, next_offset - 1, newest, markers)


def _note_marker(markers: dict[int, EndTransactionMarker], number: int, batch: Buffer) -> None:
    """Note the marker of a control batch, if it is one that ends a transaction."""
    marker = parse_marker(batch)
    if marker is not None:
        markers[number] = marker
