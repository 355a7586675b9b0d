"""The file system interface, injected so that a simulated disk can lose, tear or reorder unsynced writes.

Every write is complete or raises OSError. A shortage of descriptors or kernel memory is not raised: the call
is retried (see `descriptors`). A sync is the exception, and is never retried (see `file_calls.sync`).
"""

import os
import stat
import sys
import threading
from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing, suppress
from typing import Protocol

from barnabas.base import broker_files
from barnabas.system import file_calls
from barnabas.system.descriptors import SHORTAGES, TABLE, Descriptor, FileEntry, retrying
from barnabas.system.features import HAS_VECTORED_IO, O_BINARY, O_NONBLOCK, REFUSED, RWF_NOWAIT, read_nowait
from barnabas.system.locks import lock_file
from barnabas.system.modes import FILE_MODE, FOLDER_MODE
from barnabas.system.page_cache import PAGE_BYTES, PageCache
from barnabas.system.running_syncs import RunningSync
from barnabas.system.volume import is_in_memory, sync_volume

Buffer = bytes | bytearray | memoryview

_IOV_MAX = 1024
_REWRITE_BYTES = 1 << 20
TEMPORARY_SUFFIX = broker_files.TEMPORARY.suffix


_lent = threading.local()
"""Keeps the descriptor open that `fileno` last returned on each thread."""


class DiskFile(Protocol):
    """An open file, without a current position. Positions and lengths are in bytes."""

    path: str

    def fileno(self) -> int:
        """Return the descriptor, valid only for immediate use. A simulated file raises OSError."""

    def size(self) -> int:
        """Return the current length."""

    def read_at(self, position: int, length: int) -> bytes:
        """Return up to `length` bytes; fewer only at the end of the file."""

    def read_into(self, position: int, buffer: memoryview) -> int:
        """Fill `buffer` and return the bytes read; fewer only at the end of the file."""

    def try_read_at(self, position: int, length: int) -> Buffer | None:
        """Like `read_at`, but return None instead of blocking on the disk. A miss may start loading."""

    def try_read_into(self, position: int, buffer: memoryview) -> int | None:
        """Like `read_into`, but return None instead of blocking on the disk. A miss may start loading."""

    def is_cached(self, position: int, length: int) -> bool:
        """Return whether a range can be read without blocking on the disk.

        True if that cannot be determined, False past the end of the file. Call it only on the event loop.
        """

    def bring_in(self, position: int, length: int) -> int:
        """Load a range into the page cache; return the bytes loaded, fewer at the end of the file.

        Any thread may call it, provided that the file stays open.
        """

    def write_at(self, position: int, parts: Sequence[Buffer]) -> int:
        """Write the parts consecutively and return their total length."""

    def truncate(self, size: int) -> None:
        """Truncate or zero-extend to `size`."""

    def sync(self) -> None:
        """Make the content and length durable (fdatasync).

        After a failure the unsynced bytes stay readable, but only `write_again` lets a later sync store them.
        """

    def write_again(self, start: int, end: int) -> None:
        """Make the next sync store a range, even if an earlier one has failed. The mtime stays."""

    def sync_volume(self) -> bool:
        """Make all writes to the file's volume durable, including directory entries (syncfs).

        Returns:
            False if the system has no syncfs that reports errors. Nothing is guaranteed then.

        Raises:
            OSError: any write to the volume since this file was opened, by any process, may be lost.
        """

    def close(self) -> None:
        """Close; closing twice is harmless."""


class Disk(Protocol):
    """A file system. What it creates is closed to other users (see `modes`)."""

    def open(self, path: str, *, create: bool = False, exclusive: bool = False) -> DiskFile:
        """Open for reading and writing.

        Args:
            create: make an empty file when there is none.
            exclusive: with create, FileExistsError when there is one.
        """

    def open_readonly(self, path: str) -> DiskFile:
        """Open for reading."""

    def exists(self, path: str) -> bool: ...

    def list_dir(self, path: str) -> list[str]:
        """Return the names in a directory, sorted."""

    def is_dir(self, path: str) -> bool: ...

    def make_dirs(self, path: str) -> None:
        """Create a directory and its parents, unless they exist. Only the last is closed to other users."""

    def make_dir(self, path: str) -> None:
        """Create a directory in an existing parent, unless it exists."""

    def rename(self, source: str, target: str) -> None:
        """Replace `target` atomically. Durable only after sync_dir."""

    def unlink(self, path: str) -> None: ...

    def remove_dir(self, path: str) -> None:
        """Remove an empty directory."""

    def sync_dir(self, path: str) -> None:
        """Make the directory's entries durable."""

    def mtime_ms(self, path: str) -> int: ...

    def set_mtime_ms(self, path: str, mtime_ms: int) -> None:
        """Set a file's modification time, so that a copy keeps the age of its original."""

    def size(self, path: str) -> int:
        """Return a file's length without opening it."""

    def identity(self, path: str) -> tuple[int, int]:
        """Return an id that distinguishes a file or directory from a later one with the same name."""

    def space(self, path: str) -> tuple[int, int]:
        """Return the total and usable bytes of the path's volume."""

    def is_in_memory(self, path: str) -> bool:
        """Whether a directory's volume is known to lose even synced files at a reboot, as tmpfs does."""

    def lock(self, path: str) -> DiskFile | None:
        """Create and lock a file exclusively; None when another process holds it. Closing releases it."""


class OsFile:
    """A real `DiskFile`. Its calls reopen a suspended descriptor and retry during a shortage."""

    __slots__ = ("_can_refuse", "_entry", "_page_cache", "path")

    def __init__(self, path: str, fd: int, page_cache: PageCache, reopen_flags: int | None = None) -> None:
        """Take ownership of `fd`. With `reopen_flags` it may be closed at the fd limit and reopened."""
        self.path = path
        held, entry = getattr(_lent, "last", (None, None))
        # A wrapper built on another file's `fileno()` shares its entry: a descriptor has one owner.
        self._entry: FileEntry = entry if entry and held and held.fd == fd else FileEntry(path, fd)
        self._page_cache = page_cache
        self._can_refuse = bool(RWF_NOWAIT)  # until the file system refuses the flag
        if reopen_flags is not None:
            TABLE.add(self._entry, reopen_flags)

    def _call[T](self, call: Callable[..., T], *arguments: object) -> T:
        held = self._entry.descriptor or retrying(TABLE.resume, self._entry)
        return retrying(call, held.fd, *arguments)

    def fileno(self) -> int:
        held = self._entry.descriptor or retrying(TABLE.resume, self._entry)
        _lent.last = held, self._entry
        return held.fd

    def size(self) -> int:
        return self._call(os.fstat).st_size

    def read_at(self, position: int, length: int) -> bytes:
        held = self._entry.descriptor or retrying(TABLE.resume, self._entry)
        try:
            data = file_calls.pread(held.fd, length, position)
            if len(data) == length or not data:
                return data
        except OSError as error:
            if error.errno not in SHORTAGES:
                raise
            data = b""
        # A short read before the end is legal (signals, 2 GiB limit), so continue until EOF.
        while len(data) < length and (
            more := self._call(file_calls.pread, length - len(data), position + len(data))
        ):
            data += more
        return data

    def read_into(self, position: int, buffer: memoryview) -> int:
        got = 0
        while got < len(buffer):
            count = self._call(file_calls.read_into, buffer[got:], position + got)
            if count == 0:
                break
            got += count
        return got

    def try_read_at(self, position: int, length: int) -> Buffer | None:
        data = bytearray(length)
        got = self.try_read_into(position, memoryview(data))
        if got is None or got == length:
            return None if got is None else data
        return data[:got]

    def try_read_into(self, position: int, buffer: memoryview) -> int | None:
        got, length = 0, len(buffer)
        held = self._entry.descriptor or retrying(TABLE.resume, self._entry)
        try:
            while self._can_refuse:  # one iteration, unless the range hits EOF or an uncached page
                count = read_nowait(held.fd, buffer[got:] if got else buffer, position + got)
                got += count
                if got == length or count == 0:
                    return got
        except BlockingIOError:
            return None
        except OSError as error:
            if error.errno in REFUSED:
                self._can_refuse = False
            elif error.errno not in SHORTAGES:
                raise
        return self.read_into(position, buffer)

    def is_cached(self, position: int, length: int) -> bool:
        held = self._entry.descriptor or retrying(TABLE.resume, self._entry)
        return self._page_cache.holds(held.fd, position, length)

    def bring_in(self, position: int, length: int) -> int:
        return self._call(self._page_cache.bring_in, position, length)

    def write_at(self, position: int, parts: Sequence[Buffer]) -> int:
        length = sum(map(len, parts))
        written = 0
        if HAS_VECTORED_IO and len(parts) <= _IOV_MAX:
            held = self._entry.descriptor or retrying(TABLE.resume, self._entry)
            try:
                written = os.pwritev(held.fd, parts, position)
            except OSError as error:
                if error.errno not in SHORTAGES:
                    raise
            if written == length:
                return length
        rest = memoryview(b"".join(parts))
        while written < length:
            written += self._call(file_calls.pwrite, rest[written:], position + written)
        return length

    def truncate(self, size: int) -> None:
        self._call(os.ftruncate, size)

    def sync(self) -> None:
        with RunningSync(self.path):
            self._call(lambda fd: None if self._entry.is_lost else file_calls.sync(fd, data_only=True))

    def write_again(self, start: int, end: int) -> None:
        before, buffer = self._call(os.fstat), memoryview(bytearray(min(end - start, _REWRITE_BYTES)))
        for position in range(start, end, _REWRITE_BYTES):
            piece = buffer[: end - position]
            self.write_at(position, [piece[: self.read_into(position, piece)]])
        with suppress(PermissionError):  # only its owner may
            retrying(os.utime, self.path, ns=(before.st_atime_ns, before.st_mtime_ns))

    def sync_volume(self) -> bool:
        with RunningSync(self.path):
            return self._call(sync_volume)

    def close(self) -> None:
        TABLE.close(self._entry)


def open_descriptor(file: DiskFile) -> Descriptor | None:
    """Return an OsFile's descriptor; None if it is suspended, or for any other kind of file."""
    return file._entry.descriptor if type(file) is OsFile else None


def is_replaced(file: DiskFile, path: str) -> bool:
    """Whether an open file's path now names another file. Raises OSError.

    Some volumes have unstable inode numbers, so the two must differ in something else too.
    """
    if (held := open_descriptor(file)) is None:
        return False
    ours, named = os.fstat(held.fd), os.stat(file_calls.literal(path))
    is_alike = ours.st_nlink and (ours.st_size, ours.st_mtime_ns) == (named.st_size, named.st_mtime_ns)
    return not (os.path.samestat(ours, named) or is_alike)


def read_once(file: DiskFile, position: int, length: int) -> Buffer:
    """Read a range without leaving it in the page cache, unless it was there or the system cannot drop it."""
    held = open_descriptor(file)
    if held is None or not hasattr(os, "posix_fadvise"):
        return file.read_at(position, length)
    os.posix_fadvise(held.fd, 0, 0, os.POSIX_FADV_RANDOM)  # readahead would pass for cached data
    if (cached := file.try_read_at(position, length)) is not None:
        return cached
    data = file.read_at(position, length)
    start = position - position % PAGE_BYTES
    os.posix_fadvise(held.fd, start, position + length + PAGE_BYTES - start, os.POSIX_FADV_DONTNEED)
    return data


def forget_cached(disk: Disk, path: str, position: int, length: int) -> None:
    """Ask that the next read of a range comes from the disk, because the cached copy may be corrupt."""
    with suppress(OSError), closing(disk.open_readonly(path)) as file:
        if (held := open_descriptor(file)) is not None and hasattr(os, "posix_fadvise"):
            os.posix_fadvise(held.fd, position - position % PAGE_BYTES, length, os.POSIX_FADV_DONTNEED)


class _LockedFile(OsFile):
    """A file that keeps its descriptor, and so its lock, until it is closed."""

    __slots__ = ("_release",)

    def __init__(self, path: str, fd: int, page_cache: PageCache, release: ExitStack) -> None:
        super().__init__(path, retrying(os.dup, fd), page_cache)
        self._release = release
        release.callback(super().close)

    def close(self) -> None:
        self._release.close()


class OsDisk:
    __slots__ = ("_page_cache",)

    def __init__(self) -> None:
        self._page_cache = PageCache()

    def open(self, path: str, *, create: bool = False, exclusive: bool = False) -> OsFile:
        flags = os.O_RDWR | O_BINARY
        if create:
            flags |= os.O_CREAT
            if exclusive:
                flags |= os.O_EXCL
        return OsFile(path, retrying(os.open, path, flags, FILE_MODE), self._page_cache, flags)

    def open_readonly(self, path: str) -> OsFile:
        # Nonblocking, because opening a pipe at this path would block until it has a writer.
        flags = os.O_RDONLY | O_BINARY | O_NONBLOCK
        return OsFile(path, retrying(file_calls.open_readonly, path, flags), self._page_cache, flags)

    def exists(self, path: str) -> bool:
        return _mode(path) != 0

    def list_dir(self, path: str) -> list[str]:
        return sorted(retrying(os.listdir, path))

    def is_dir(self, path: str) -> bool:
        return stat.S_ISDIR(_mode(path))

    def make_dirs(self, path: str) -> None:
        retrying(os.makedirs, path, FOLDER_MODE, exist_ok=True)

    def make_dir(self, path: str) -> None:
        with suppress(FileExistsError):
            retrying(os.mkdir, path, FOLDER_MODE)

    def rename(self, source: str, target: str) -> None:
        retrying(TABLE.rename, source, target)

    def unlink(self, path: str) -> None:
        retrying(TABLE.unlink, path)

    def remove_dir(self, path: str) -> None:
        retrying(os.rmdir, path)

    def sync_dir(self, path: str) -> None:
        with RunningSync(path):
            retrying(file_calls.sync_directory, path)

    def mtime_ms(self, path: str) -> int:
        return retrying(os.stat, path).st_mtime_ns // 1_000_000

    def set_mtime_ms(self, path: str, mtime_ms: int) -> None:
        retrying(os.utime, path, ns=(mtime_ms * 1_000_000, mtime_ms * 1_000_000))

    def size(self, path: str) -> int:
        return retrying(os.stat, path).st_size

    def identity(self, path: str) -> tuple[int, int]:
        found = retrying(os.stat, path)
        return found.st_dev, found.st_ino

    def space(self, path: str) -> tuple[int, int]:
        return retrying(file_calls.space, path)

    def is_in_memory(self, path: str) -> bool:
        return is_in_memory(path)

    def lock(self, path: str) -> OsFile | None:
        locked = retrying(lock_file, path, FILE_MODE)
        return None if locked is None else _LockedFile(path, locked[0], self._page_cache, locked[1])


if sys.platform == "win32":
    from barnabas.system.windows_disk import WindowsDisk

    _SystemCalls = OsDisk

    class OsDisk(WindowsDisk):
        def __init__(self) -> None:
            super().__init__(_SystemCalls())


def _mode(path: str) -> int:
    """Return a path's mode; 0 if stat fails. Unlike `os.path.exists`, it retries during a shortage."""
    try:
        return retrying(os.stat, path).st_mode
    except OSError, ValueError:
        return 0


def rewrite(file: DiskFile, content: bytes) -> None:
    """Overwrite an open file with this content. Does not sync.

    Equal content is written too, because after a failed sync it may be only in memory.

    It never truncates to zero first, because ext4 then flushes the new content immediately, and recovery
    after a crash does this for each of ten thousand logs.
    """
    size = file.size()
    if content:
        file.write_at(0, [content])
    if size > len(content):
        file.truncate(len(content))


class FileReplacements:
    """Replaces many small files atomically, with syncs shared among them.

    The caller syncs between `add` and `rename_all`, and again afterwards. After a crash, each file then has
    either its old or its new content. `write_file_durably` does the same for one file.
    """

    __slots__ = ("_disk", "_paths")

    def __init__(self, disk: Disk) -> None:
        self._disk = disk
        self._paths: list[str] = []

    def add(self, path: str, content: bytes) -> None:
        """Write `path`.tmp, not synced."""
        _write_whole(self._disk, path + TEMPORARY_SUFFIX, content, sync=False)
        self._paths.append(path)

    @property
    def temporary_paths(self) -> list[str]:
        """The files to sync before `rename_all`."""
        return [path + TEMPORARY_SUFFIX for path in self._paths]

    def rename_all(self) -> int:
        """Rename the temporary files into place and return their number."""
        for path in self._paths:
            self._disk.rename(path + TEMPORARY_SUFFIX, path)
        count = len(self._paths)
        self._paths.clear()
        return count


def write_file_durably(disk: Disk, path: str, content: bytes) -> None:
    """Replace a small file atomically and durably: a crash leaves either the old or the new content."""
    replace_file(disk, path, content)
    disk.sync_dir(os.path.dirname(path))


def replace_file(disk: Disk, path: str, content: bytes) -> None:
    """Write and sync `path`.tmp, then rename it over `path`. The caller syncs the directory."""
    temporary = path + TEMPORARY_SUFFIX
    _write_whole(disk, temporary, content, sync=True)
    disk.rename(temporary, path)


def _write_whole(disk: Disk, path: str, content: bytes, *, sync: bool) -> None:
    file = disk.open(path, create=True)
    try:
        file.truncate(0)
        file.write_at(0, [content])
        if sync:
            file.sync()
    finally:
        file.close()
