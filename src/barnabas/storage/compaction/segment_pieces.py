"""Reading a segment's batches in pieces of the size of an I/O buffer, each batch with its checksum checked.

Apache Kafka's cleaner does not check checksums. Here a damaged batch ends the cleaning: rewritten, its damage
would get a good checksum and nobody could find it any more.
"""

from collections.abc import Callable, Iterator

from barnabas.protocol.record_batch import (
    BatchHeader,
)
from barnabas.storage.batch_reader import BatchReader, CorruptBatchError
from barnabas.storage.compaction.cleaned_segment import CleaningDamageError
from barnabas.system.disk import DiskFile

Piece = list[tuple[bytes, BatchHeader]]
"""Whole batches, one behind the other."""


def read_pieces(
    file: DiskFile,
    size: int,
    offsets: range,
    buffer_bytes: int,
    count_bytes: Callable[[int], None],
) -> Iterator[Piece]:
    """Yield all batches of a segment.

    Args:
        size: bytes of the file that hold batches.
        offsets: that the segment may hold.
        buffer_bytes: read at once; more for a batch that is larger.
        count_bytes: told how much was read, for throttling.
    Raises:
        CleaningDamageError: there is something else than whole, good batches in ascending order of offsets.
        OSError: the disk refuses.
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
