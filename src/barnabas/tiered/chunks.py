"""Splits local segments into chunks, and stores downloaded chunks as files. Runs on worker threads."""

import errno
import os
import tempfile
import time
from array import array
from bisect import bisect_right
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Final

from barnabas.base.clock import Clock
from barnabas.base.errors import DecodeError
from barnabas.protocol.checksum import crc32c
from barnabas.protocol.record_batch import NO_TIMESTAMP, iter_batches
from barnabas.storage import batch_scan
from barnabas.storage.batch_reader import BatchReader, CorruptBatchError
from barnabas.storage.verifier import PIECE_BYTES
from barnabas.system.descriptors import retrying
from barnabas.system.disk import Buffer, DiskFile, OsFile
from barnabas.system.file_load import FileLoad
from barnabas.system.page_cache import PageCache
from barnabas.system.region import FileSlice, LeasedFile
from barnabas.system.verified_bytes import NO_END, VERIFIED_FOR_MS, Span, VerifiedBytes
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

    The file is unlinked, so a crash cannot leave it behind. Once the trust in its bytes has ended, all of it
    is compared with the CRC of the download (F48). If that fails, `find` raises the error, so that the chunk
    is downloaded again.
    """

    def __init__(self, content: Buffer, directory: str, page_cache: PageCache, clock: Clock) -> None:
        self.size = len(content)
        self.crc = crc32c(content, 0)
        self.verified = VerifiedBytes(clock)
        self.failure: OSError | None = None
        self._offsets, self._positions = array("q", [-1]), array("I", [0])
        with suppress(DecodeError):  # `find` reports a malformed batch when a fetch reaches it
            for position, header in _releasing_gil(iter_batches(content)):
                if position >= self._positions[-1] + _INDEX_INTERVAL_BYTES:
                    self._offsets.append(header.base_offset)
                    self._positions.append(position)
        with retrying(lambda: tempfile.TemporaryFile(dir=directory)) as file:
            file.write(content)
            file.flush()
            self.leased = LeasedFile(
                OsFile("tiered storage cache", retrying(os.dup, file.fileno()), page_cache), self
            )
        _ChunkCheck(self).finish(on_worker=True)

    def find(self, offset: int, may_block: bool) -> tuple[int, int]:
        """Return (position, size) of the first batch that ends at or after `offset`, or (chunk size, 0)."""
        if self.failure is not None:
            raise OSError(*self.failure.args)

        def read_at(position: int, length: int) -> Buffer:
            return whole.read(position, length, may_block=may_block)

        start = self._positions[bisect_right(self._offsets, offset) - 1]
        whole = FileSlice(self.leased, 0, self.size, self)
        try:
            found = batch_scan.find_offset(self.leased.file, start, self.size, offset, read_at)
        finally:
            whole.release()
        return (self.size, 0) if found is None else (found.position, found.size)

    def load_slice(self, records: FileSlice, offset: int, length: int) -> FileLoad:  # noqa: ARG002
        """See `BatchSource`."""
        return _ChunkCheck(self)

    def load_ahead(self, records: FileSlice, span: Span, length: int) -> None:
        """See `BatchSource`. A chunk is verified as a whole."""

    def close(self) -> None:
        """Free the file once the responses that use it are sent."""
        self.leased.release()


class _ChunkCheck(FileLoad):
    __slots__ = ("_chunk", "_generation", "_until_ms")

    def __init__(self, chunk: CachedChunk) -> None:
        super().__init__(chunk.leased, 0, chunk.size, is_shared=True)
        self._chunk, self._generation = chunk, chunk.verified.generation
        self._until_ms = chunk.verified.clock.monotonic_ms() + VERIFIED_FOR_MS

    def run(self) -> None:
        file, crc = self.leased.file, 0
        try:
            for position in range(0, self.length, PIECE_BYTES):
                crc = crc32c(file.read_at(position, PIECE_BYTES), crc)
            if crc != self._chunk.crc:
                raise OSError(errno.EBADMSG, "a downloaded chunk has a wrong checksum", file.path)
        except OSError as error:
            self._chunk.failure = OSError(*error.args)
            raise
        self.loaded_bytes = self.length

    def finish(self, *, on_worker: bool) -> None:  # noqa: ARG002
        self._chunk.verified.add(Span(0, self.length, 0, NO_END, self._until_ms), self._generation)
