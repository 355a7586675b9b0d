"""File slices: ranges of a log file that a response refers to, instead of holding their bytes.

This module is below both `net` and `storage`, so that neither imports the other. A slice leases its file.
Retention, truncation, deletion and close may release the owner's lease at any time, and the descriptor stays
open until the last response that needs it is sent or dropped (F22).
"""

import errno
from collections.abc import Callable, Sequence
from typing import Final, Protocol

from barnabas.system.disk import Buffer, DiskFile, OsFile
from barnabas.system.unchecked import UncheckedBytes

GUARD_PIECE_BYTES: Final = 64 * 1024
"""The bytes that each checksum of a `SliceGuard` covers."""


_NOTHING_UNCHECKED: Final = UncheckedBytes()


class BatchFile(Protocol):
    """The owner of a file of record batches, which are verified when they come from the disk (F48)."""

    size: int
    unchecked: UncheckedBytes

    def recheck(self, file: DiskFile, position: int, length: int) -> Callable[[], None]:
        """Return work for any thread that raises OSError unless the batches of a slice are sound."""


class LeasedFile:
    """A reference-counted open file, which closes when its owner and all slices have released it.

    Attributes:
        is_plain: it is an OsFile, so the C extension may use the file's descriptor instead of its methods.
        batches: None for a file without record batches, and once the file is closed.
        unchecked: what must be verified before it is sent.
    """

    __slots__ = ("_holders", "batches", "file", "is_plain", "unchecked")

    def __init__(self, file: DiskFile, batches: BatchFile | None = None) -> None:
        self.file = file
        self.batches = batches
        self.unchecked = _NOTHING_UNCHECKED if batches is None else batches.unchecked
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

    def note_load(self, position: int) -> None:
        """Call on the event loop when a read misses the page cache. Even a nonblocking one starts a load."""
        if self.batches is not None:
            self.unchecked.add_load(self.file, position, self.batches.size)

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
        guard: the checksums that reads must match; None if the slice was not verified.
        leased: the file, for callers that need a lease beyond the slice's lifetime.
    """

    __slots__ = ("_released", "guard", "leased", "length", "position")

    def __init__(self, leased: LeasedFile, position: int, length: int) -> None:
        leased.acquire()
        self.leased = leased
        self._released = False
        self.position = position
        self.length = length
        self.guard: SliceGuard | None = None

    def __len__(self) -> int:
        return self.length

    @property
    def path(self) -> str:
        """The file's path when it was opened; it may have been renamed or unlinked since."""
        return self.leased.file.path

    @property
    def is_unchecked(self) -> bool:
        """Whether it has bytes from the disk that are not verified, and no guard that would notice."""
        unchecked = self.leased.unchecked
        return unchecked.overlaps(self.position, self.length) and self.guard is None

    def fileno(self) -> int:
        return self.leased.file.fileno()

    def read(self) -> bytes:
        """Return the bytes; fewer than `length`, possibly none, if the file has been truncated."""
        if self.guard is not None:
            content = bytearray(self.length)
            return bytes(content[: self.read_into(0, memoryview(content))])
        return self.leased.file.read_at(self.position, self.length)

    def try_read_into(self, offset: int, buffer: memoryview) -> int | None:
        """Fill `buffer` from `offset` in the slice; return the bytes read, or None if not cached (F44)."""
        wanted = min(len(buffer), self.length - offset)
        file = self.leased.file
        if self.guard is not None:
            return self._read_guarded(self.guard, offset, buffer[:wanted], file.try_read_into)
        return file.try_read_into(self.position + offset, buffer[:wanted])

    def read_into(self, offset: int, buffer: memoryview) -> int:
        """Fill `buffer` from `offset` within the slice; return the bytes read, 0 past the file's end.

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
