"""Splits local segments into chunks, and stores downloaded chunks as files. Runs on worker threads."""

import os
import tempfile
import time
from array import array
from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import partial
from typing import Final

from barnabas.base.errors import DecodeError
from barnabas.protocol.checksum import crc32c
from barnabas.protocol.record_batch import NO_TIMESTAMP, iter_batches
from barnabas.storage import batch_scan, cold_lookup
from barnabas.storage.batch_reader import BatchReader, CorruptBatchError
from barnabas.storage.slice_check import require_sound
from barnabas.system.descriptors import retrying
from barnabas.system.disk import Buffer, DiskFile, OsFile
from barnabas.system.page_cache import PageCache
from barnabas.system.region import LeasedFile
from barnabas.system.unchecked import UncheckedBytes
from barnabas.tiered.layout import Chunk

CHUNK_BYTES: Final = 4 * 1024 * 1024
"""Only a chunk of one batch is larger."""

_INDEX_INTERVAL_BYTES: Final = 4096
_BATCHES_PER_GIL_RELEASE: Final = 256


def _releasing_gil[T](batches: Iterable[T]) -> Iterator[T]:
    """Yield the batches, releasing the GIL regularly so that the event loop need not wait 5 ms for it."""
    for number, batch in enumerate(batches, 1):
        yield batch
        if not number % _BATCHES_PER_GIL_RELEASE:
            time.sleep(0)


def cut_chunk(file: DiskFile, position: int, file_size: int, offsets: range) -> Chunk:
    """Return the offsets, size and CRC of the next object to upload: whole batches up to CHUNK_BYTES.

    They start at `position`, and must be intact, in order and within `offsets`.

    Raises:
        ApiError: CORRUPT_MESSAGE.
    """
    batches = BatchReader(file, file_size, CHUNK_BYTES).verified_batches(position, offsets)
    base_offset = end_offset = size = crc = 0
    max_timestamp = NO_TIMESTAMP
    try:
        for batch, header in _releasing_gil(batches):
            if not size:
                base_offset = header.base_offset
            end_offset, max_timestamp = header.next_offset, max(max_timestamp, header.max_timestamp)
            size, crc = size + len(batch), crc32c(batch, crc)
    except CorruptBatchError as error:
        raise CorruptBatchError(file, error.position, "corrupt batch; run barnabas doctor") from error
    return Chunk(base_offset, end_offset, size, crc, max_timestamp)


class CachedChunk:
    """A downloaded part of a remote segment, kept in a temporary file with a sparse index in memory.

    The file is unlinked, so a crash cannot leave it behind. It is verified when it is sent after a load from
    the disk (F48). If that fails, `find` raises the error, so that the chunk is downloaded again.
    """

    def __init__(self, content: Buffer, directory: str, page_cache: PageCache) -> None:
        self.size = len(content)
        self.unchecked = UncheckedBytes()
        self._failure: OSError | None = None
        self._offsets, self._positions = array("q", [-1]), array("I", [0])
        self._end_offset = 0
        with suppress(DecodeError):  # `find` reports a malformed batch when a fetch reaches it
            for position, header in _releasing_gil(iter_batches(content)):
                self._end_offset = header.next_offset
                if position >= self._positions[-1] + _INDEX_INTERVAL_BYTES:
                    self._offsets.append(header.base_offset)
                    self._positions.append(position)
        with retrying(lambda: tempfile.TemporaryFile(dir=directory)) as file:
            file.write(content)
            file.flush()
            self.leased = LeasedFile(
                OsFile("tiered storage cache", retrying(os.dup, file.fileno()), page_cache), self
            )

    def find(self, offset: int, may_wait: bool) -> tuple[int, int]:
        """Return (position, size) of the first batch that ends at or after `offset`, or (chunk size, 0)."""
        if self._failure is not None:
            raise OSError(*self._failure.args)
        start = self._positions[bisect_right(self._offsets, offset) - 1]
        read_at = None if may_wait else partial(cold_lookup.try_read_at, self.leased, self.size)
        found = batch_scan.find_offset(self.leased.file, start, self.size, offset, read_at)
        return (self.size, 0) if found is None else (found.position, found.size)

    def recheck(self, file: DiskFile, position: int, length: int) -> Callable[[], None]:
        """See `BatchFile`."""
        first_offset = max(0, self._offsets[bisect_right(self._positions, position) - 1])

        def verify() -> None:
            try:
                require_sound(file, self.size, position, length, range(first_offset, self._end_offset))
            except OSError as error:
                self._failure = error
                raise

        return verify

    def close(self) -> None:
        """Free the file once the responses that use it are sent."""
        self.leased.release()
