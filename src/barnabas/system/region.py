"""File slices: ranges of a log file that a response refers to, instead of holding their bytes.

This module is below both `net` and `storage`, so that neither imports the other. A slice leases its file.
Retention, truncation, deletion and close may release the owner's lease at any time, and the descriptor stays
open until the last response that needs it is sent or dropped (F22).

A slice of batches gives out only bytes that are verified, and a read that misses the page cache ends the
trust in all of that file's bytes (F48).
"""

import errno
from collections.abc import Callable, Sequence
from typing import Final, Protocol

from barnabas.system.disk import Buffer, DiskFile, OsFile
from barnabas.system.file_load import ColdReadError, FileLoad
from barnabas.system.verified_bytes import Span, VerifiedBytes

GUARD_PIECE_BYTES: Final = 64 * 1024
"""The bytes that each checksum of a `SliceGuard` covers."""


class BatchFile(Protocol):
    """The owner of a file of record batches."""

    verified: VerifiedBytes


class BatchSource(Protocol):
    """Creates the loads that verify the batches of its slices (F48)."""

    def load_slice(self, records: FileSlice, offset: int, length: int) -> FileLoad:
        """Return the load for `length` bytes from `offset` in a slice. It fails unless they are sound."""

    def load_ahead(self, records: FileSlice, span: Span, length: int) -> FileLoad | None:
        """Return the load for about `length` bytes after the trusted span of a slice, if there are any."""


class LeasedFile:
    """A reference-counted open file, which closes when its owner and all slices have released it.

    Attributes:
        is_plain: it is an OsFile, so the C extension may use the file's descriptor instead of its methods.
        batches: None for a file without record batches, and once the file is closed.
        verified: the bytes that may be served; None for a file without record batches.
    """

    __slots__ = ("_holders", "batches", "file", "is_plain", "verified")

    def __init__(self, file: DiskFile, batches: BatchFile | None = None) -> None:
        self.file = file
        self.batches = batches
        self.verified = None if batches is None else batches.verified
        self.is_plain = type(file) is OsFile
        self._holders = 1  # the owner

    def acquire(self) -> None:
        """Hold the file open; each call needs one release."""
        assert self._holders > 0, f"lease on a closed file: {self.file.path}"
        self._holders += 1

    def release(self) -> None:
        assert self._holders > 0, f"released too often: {self.file.path}"
        self._holders -= 1
        if self._holders == 0:
            self.batches = None  # it may refer to this object
            self.file.close()

    def is_cached(self, position: int, length: int) -> bool:
        """Do `DiskFile.is_cached`. A miss ends the trust in the file's bytes, as for the next two methods."""
        return self.file.is_cached(position, length) or self.missed()

    def try_read_at(self, position: int, length: int) -> Buffer | None:
        content = self.file.try_read_at(position, length)
        if content is None:
            self.missed()
        return content

    def try_read_into(self, position: int, buffer: memoryview) -> int | None:
        count = self.file.try_read_into(position, buffer)
        if count is None:
            self.missed()
        return count

    def missed(self) -> bool:
        """Note a miss of the page cache, and return False. Any thread may call it."""
        if self.verified is not None:
            self.verified.forget()
        return False

    @property
    def holders(self) -> int:
        """The number of leases, including the owner's; 0 once the file is closed."""
        return self._holders


class SliceGuard:
    """The checksums of a verified slice, used to detect changes before it is sent.

    Args:
        checksum: a running checksum, called as checksum(data, initial value).
        values: one checksum per GUARD_PIECE_BYTES of the slice. The last chunk may be shorter.
        checked_bytes: the total length covered. The slice may be shorter, but never longer.
    """

    __slots__ = ("_checksum", "_values", "checked_bytes")

    def __init__(
        self, checksum: Callable[[Buffer, int], int], values: Sequence[int], checked_bytes: int
    ) -> None:
        self._checksum = checksum
        self._values = values
        self.checked_bytes = checked_bytes

    def holds(self, offset: int, piece: Buffer) -> bool:
        """Return whether the whole chunk at `offset` in the slice still matches its checksum."""
        return self._checksum(piece, 0) == self._values[offset // GUARD_PIECE_BYTES]


class FileSlice:
    """`length` bytes of a file from `position`, held open until released.

    Its last holder releases it: the transport once it is sent or the connection closes, or the code that
    decides not to send it.

    Attributes:
        guard: the checksums that reads must match, if the slice has a check of its own.
        source: verifies its batches; None for a file without any.
        leased: the file, for callers that need a lease beyond the slice's lifetime.
    """

    __slots__ = ("_released", "guard", "leased", "length", "position", "source")

    def __init__(
        self, leased: LeasedFile, position: int, length: int, source: BatchSource | None = None
    ) -> None:
        leased.acquire()
        self.leased = leased
        self._released = False
        self.position = position
        self.length = length
        self.source = source
        self.guard: SliceGuard | None = None

    def __len__(self) -> int:
        return self.length

    @property
    def path(self) -> str:
        """The file's path when it was opened; it may have been renamed or unlinked since."""
        return self.leased.file.path

    def is_verified(self, offset: int, length: int) -> bool:
        """Whether a range of the slice may be served, as long as it is in the page cache."""
        verified = self.leased.verified
        return verified is None or self.guard is not None or verified.covers(self.position + offset, length)

    def is_ready(self, offset: int, length: int) -> bool:
        """Whether a range of the slice is verified and in the page cache. Raises OSError."""
        return self.is_verified(offset, length) and self.leased.is_cached(self.position + offset, length)

    def load(self, offset: int, length: int) -> FileLoad:
        """Return the work that makes a range of the slice ready. Call it on the event loop."""
        if self.leased.verified is None or self.guard is not None:
            return FileLoad(self.leased, self.position + offset, length)
        assert self.source is not None, f"nobody verifies {self.path}"
        return self.source.load_slice(self, offset, length)

    def fileno(self) -> int:
        return self.leased.file.fileno()

    def read(self, offset: int = 0, length: int | None = None, *, may_block: bool = True) -> bytes:
        """Return the bytes, or a range of them; fewer if the file has been truncated. For the event loop.

        Raises:
            ColdReadError: they are not ready, and `may_block` is false.
            OSError: an I/O error, or EBADMSG if they are corrupt.
        """
        buffer = memoryview(bytearray(self.length - offset if length is None else length))
        count = self.try_read_into(offset, buffer)
        if count is None:
            load = self.load(offset, min(len(buffer), self.length - offset))
            if not may_block:
                raise ColdReadError(load)
            load.run_now()
            count = self.read_loaded_into(offset, buffer)
        return bytes(buffer[:count])

    def try_read_into(self, offset: int, buffer: memoryview) -> int | None:
        """Fill `buffer` from `offset` in the slice; return the bytes read, or None if they are not ready."""
        wanted, leased = min(len(buffer), self.length - offset), self.leased
        if self.guard is not None:
            return self._read_guarded(self.guard, offset, buffer[:wanted], leased.try_read_into)
        if not self.is_verified(offset, wanted):
            return None
        return leased.try_read_into(self.position + offset, buffer[:wanted])

    def read_loaded_into(self, offset: int, buffer: memoryview) -> int:
        """Fill `buffer` from a range that `load` has just made ready; return the bytes read.

        Raises:
            OSError: an I/O error, or EBADMSG if the bytes have changed since they were verified.
        """
        wanted = min(len(buffer), self.length - offset)
        file = self.leased.file
        if self.guard is not None:
            return self._read_guarded(self.guard, offset, buffer[:wanted], file.read_into) or 0
        return file.read_into(self.position + offset, buffer[:wanted])

    def _read_guarded(
        self,
        guard: SliceGuard,
        offset: int,
        buffer: memoryview,
        read_into: Callable[[int, memoryview], int | None],
    ) -> int | None:
        """Read the chunks that enclose a range, verify their checksums, and copy the range into `buffer`.

        Return its length, 0 if the file was truncated, or None if `read_into` returns None.
        """
        first = offset - offset % GUARD_PIECE_BYTES
        end = offset + len(buffer)
        last = min(-(-end // GUARD_PIECE_BYTES) * GUARD_PIECE_BYTES, guard.checked_bytes)
        exact = first == offset and last == end
        pieces = buffer if exact else memoryview(bytearray(last - first))
        got = read_into(self.position + first, pieces)
        if got is None:
            return None
        if got < len(pieces):
            return 0  # the file was truncated
        for at in range(0, got, GUARD_PIECE_BYTES):
            if not guard.holds(first + at, pieces[at : at + GUARD_PIECE_BYTES]):
                raise OSError(errno.EBADMSG, "the bytes have changed since they were checked", self.path)
        if not exact:
            buffer[:] = pieces[offset - first : end - first]
        return len(buffer)

    def release(self) -> None:
        """Release the lease. Later calls do nothing."""
        if not self._released:
            self._released = True
            self.leased.release()
