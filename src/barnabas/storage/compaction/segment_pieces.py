"""Reads a segment for compaction, one I/O buffer at a time.

Unlike in Kafka, a wrong checksum stops compaction. Rewriting the batch would give the corruption a valid
checksum.

A producer that waits for each record writes one batch for each, so the C extension takes runs of *plain*
batches in one call. Those have few records, and no compression, transaction or delete horizon. Python gives
the same result for them, and takes every batch that the extension leaves.
"""

from collections.abc import Callable, Iterator

from barnabas.protocol.record_batch import HEADER, LOG_OVERHEAD_BYTES, BatchHeader
from barnabas.storage.batch_reader import BatchReader, CorruptBatchError
from barnabas.storage.compaction.cleaned_segment import CleaningDamageError
from barnabas.system.disk import DiskFile


def read_pieces(
    file: DiskFile,
    size: int,
    offsets: range,
    buffer_bytes: int,
    count_bytes: Callable[[int], None],
) -> Iterator[bytes]:
    """Yield a segment's verified batches, one piece of whole batches per read.

    Args:
        size: the position where the batches end.
        offsets: the segment's offset range.
        buffer_bytes: the size of a read, unless a batch is larger.
        count_bytes: called with the bytes in each piece, for throttling.

    Raises:
        CleaningDamageError: a batch is corrupt or out of order.
        OSError: a read failed.
    """
    reader, position = BatchReader(file, size, buffer_bytes), 0
    while position < size:
        try:
            piece, next_offset = reader.verified_piece(position, offsets)
        except CorruptBatchError as error:
            raise CleaningDamageError(error.message) from None
        count_bytes(len(piece))
        yield piece
        position += len(piece)
        offsets = range(next_offset, offsets.stop)


def other_batches(
    piece: bytes, take_plain: Callable[[bytes, int], int]
) -> Iterator[tuple[bytes, BatchHeader]]:
    """Offer each position to `take_plain`, which returns where it stopped, and yield the batch there."""
    start = 0
    while (start := take_plain(piece, start)) < len(piece):
        header = tuple.__new__(BatchHeader, HEADER.unpack_from(piece, start))  # a third of the cost of _make
        end = start + header.batch_length + LOG_OVERHEAD_BYTES
        yield piece[start:end], header
        start = end
