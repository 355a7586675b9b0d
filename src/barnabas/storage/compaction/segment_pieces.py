"""Reads a segment for compaction, one I/O buffer at a time.

Unlike in Kafka, a wrong checksum stops compaction. Rewriting the batch would give the corruption a valid
checksum.
"""

from collections.abc import Callable, Iterator

from barnabas.protocol.record_batch import (
    BatchHeader,
)
from barnabas.storage.batch_reader import BatchReader, CorruptBatchError
from barnabas.storage.compaction.cleaned_segment import CleaningDamageError
from barnabas.system.disk import DiskFile

Piece = list[tuple[bytes, BatchHeader]]
"""Consecutive whole batches."""


def read_pieces(
    file: DiskFile,
    size: int,
    offsets: range,
    buffer_bytes: int,
    count_bytes: Callable[[int], None],
) -> Iterator[Piece]:
    """Yield a segment's verified batches as lists of (bytes, header), one list per read.

    Args:
        size: the position where the batches end.
        offsets: the segment's offset range.
        buffer_bytes: the size of a read, unless a batch is larger.
        count_bytes: called with the bytes in each list, for throttling.

    Raises:
        CleaningDamageError: a batch is corrupt or out of order.
        OSError: a read failed.
    """
    reader, position = BatchReader(file, size, buffer_bytes), 0
    while position < size:
        try:
            piece = list(reader.verified_batches(position, offsets))
        except CorruptBatchError as error:
            raise CleaningDamageError(error.message) from None
        piece_bytes = sum(len(batch) for batch, _ in piece)
        count_bytes(piece_bytes)
        yield piece
        position += piece_bytes
        offsets = range(piece[-1][1].next_offset, offsets.stop)
