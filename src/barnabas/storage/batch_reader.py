"""Reads whole batches from a segment file, for compaction, uploads and the offline tools.

The memory needed is one buffer, or the largest batch. To walk headers alone, see `batch_scan.py`.
"""

from collections import deque
from collections.abc import Iterator

from barnabas.base.errors import ApiError, DecodeError, ErrorCode
from barnabas.native import extension
from barnabas.protocol.record_batch import HEADER_BYTES, BatchHeader, parse_header
from barnabas.storage.verifier import Verifier
from barnabas.system.disk import DiskFile


class CorruptBatchError(ApiError):
    """CORRUPT_MESSAGE: the file has no valid batch at `position`."""

    def __init__(self, file: DiskFile, position: int, reason: str) -> None:
        super().__init__(ErrorCode.CORRUPT_MESSAGE, f"{file.path} at byte {position}: {reason}")
        self.position = position
        self.reason = reason


class BatchReader:
    """Buffered access to the batches in the first `size` bytes of a file."""

    def __init__(self, file: DiskFile, size: int, buffer_bytes: int = 0) -> None:
        self._file = file
        self._size = size
        self._buffer_bytes = buffer_bytes
        self._buffer = b""
        self._buffer_position = 0

    def read(self, position: int, length: int) -> bytes:
        at = position - self._buffer_position
        if at < 0 or at + length > len(self._buffer):
            self._buffer = self._file.read_at(position, self._read_size(position, length))
            self._buffer_position, at = position, 0
        return self._buffer[at : at + length]

    def _read_size(self, position: int, length: int) -> int:
        return max(length, min(self._buffer_bytes, self._size - position))

    def header_at(self, position: int) -> BatchHeader:
        """Return the header of the batch at `position`.

        Raises:
            CorruptBatchError: there is no header, or the batch extends past the end.
        """
        left = self._size - position
        try:
            header = parse_header(self.read(position, HEADER_BYTES))
        except DecodeError as error:
            reason = f"{left} bytes from here to the end are not a batch: {error}"
            raise CorruptBatchError(self._file, position, reason) from None
        if header.size_bytes > left:
            reason = f"batch of {header.size_bytes} bytes is truncated, {left} are left"
            raise CorruptBatchError(self._file, position, reason)
        return header

    def verified_batches(self, position: int, offsets: range) -> Iterator[tuple[bytes, BatchHeader]]:
        """Read one buffer from `position`, at least one batch; verify each and yield (bytes, header).

        Raises:
            CorruptBatchError: a batch is malformed, fails its CRC, is out of order or is outside `offsets`.
        """
        verifier, end = self._verifier(position, offsets)
        for _, header, batch in verifier.batches(end):
            yield batch.tobytes(), tuple.__new__(BatchHeader, header)  # a third of the cost of _make
        self._require_no_flaw(verifier)

    def verified_piece(self, position: int, offsets: range) -> tuple[bytes, int]:
        """As `verified_batches`, but return the batches in one piece, with the offset that follows them."""
        verifier, end = self._verifier(position, offsets)
        piece = self.read(position, end - position)
        if extension is not None:
            passed, verifier.next_offset = extension.pass_sound_bytes(piece, offsets.start, offsets.stop)
            verifier.position += passed
        deque(verifier.batches(end), maxlen=0)
        self._require_no_flaw(verifier)
        return piece[: verifier.position - position], verifier.next_offset

    def _verifier(self, position: int, offsets: range) -> tuple[Verifier, int]:
        """Return a verifier for the buffer at `position`, and where that buffer ends."""
        size = self._read_size(position, self.header_at(position).size_bytes)
        verifier = Verifier(
            self.read, self._size, position=position, next_offset=offsets.start, limit=offsets.stop,
            piece_bytes=size,
        )  # fmt: skip
        return verifier, position + size

    def _require_no_flaw(self, verifier: Verifier) -> None:
        if verifier.flaw is not None:
            raise CorruptBatchError(self._file, verifier.position, verifier.flaw.what)
