"""Keeps connections and files within the descriptor limit, and retries calls that hit a shortage.

The kernel hands out the lowest free number, so a ceiling on numbers bounds the count, including descriptors
that other code in the process holds. Connections stay below one ceiling and files below a higher one. The
numbers above remain for imports, directory listings, child processes and the admin socket.

Any number of files may be open: at the ceiling the oldest are suspended, which closes the descriptor, and
reopened on their next use. The limit is per process, so there is one table per process.
"""

import errno
import logging
import os
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from barnabas.base.retries import next_backoff

if sys.platform != "win32":
    import resource

_log = logging.getLogger(__name__)


SHORTAGES: Final = frozenset((errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.ENOBUFS))
"""Transient errors that do not indicate a disk failure."""

_HEADROOM: Final = 48
_FILE_SHARE_MAX: Final = 512
_WINDOWS_FILES_MAX: Final = 8192
"""Of its C library. Sockets do not count."""
_SPARES: Final = 4
_RETRY_DELAY_S_MAX: Final = 0.1
_WARNING_INTERVAL_S: Final = 10


def limit() -> int:
    """Return the current soft limit on descriptors."""
    if sys.platform == "win32":
        return _WINDOWS_FILES_MAX
    soft = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    return sys.maxsize if soft == resource.RLIM_INFINITY else soft


def raise_limit() -> None:
    """Raise the soft limit to the hard limit, as a JVM does."""
    if sys.platform == "win32":
        return
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    wanted = 1 << 20 if hard == resource.RLIM_INFINITY else hard
    while wanted > limit():
        with suppress(ValueError, OSError):  # macOS reports no hard limit, but refuses large values
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
        wanted //= 2


def _file_ceiling() -> int:
    total = limit()
    return total - min(_HEADROOM, total // 4)


def _file_share() -> int:
    """Return how many descriptors are reserved for files and denied to connections."""
    return min(_FILE_SHARE_MAX, limit() // 8)


def retrying[**P, T](call: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
    """Return `call(...)`, retrying forever if out of descriptors or kernel memory. It must be repeatable.

    A segment roll or a topic creation cannot be abandoned halfway, so to its caller a shortage looks like a
    slow disk. The first retry is immediate and normally succeeds.
    """
    delay_s = 0.0
    while True:
        try:
            return call(*args, **kwargs)
        except OSError as error:
            if error.errno not in SHORTAGES:
                raise
            TABLE.relieve(error)
        time.sleep(delay_s)
        delay_s = next_backoff(delay_s, 0.001, _RETRY_DELAY_S_MAX)


class Descriptor:
    """A descriptor that closes with its last reference, so that it stays open during any thread's call."""

    __slots__ = ("fd",)

    def __init__(self, fd: int) -> None:
        self.fd = fd

    def close(self, _close: Callable[[int], None] = os.close) -> None:  # bound early for interpreter exit
        fd, self.fd = self.fd, -1
        if fd >= 0:
            _close(fd)

    __del__ = close


class FileEntry:
    """An open file whose descriptor may be suspended: closed for now, and reopened on its next use.

    Attributes:
        descriptor: None while it is suspended. Keep a reference for as long as the number is in use.
        path: follows renames.
        is_lost: it was deleted or replaced beyond the limit in `_pin`, and now reads as empty.
    """

    __slots__ = ("descriptor", "flags", "is_lost", "path")

    def __init__(self, path: str, fd: int) -> None:
        self.descriptor: Descriptor | None = Descriptor(fd)
        self.path = path
        self.flags = os.O_RDWR
        self.is_lost = False


class DescriptorTable:
    """Keeps open files within the descriptor limit by closing and reopening them. Thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.RLock()
        self._by_path: dict[str, set[FileEntry]] = {}  # a file's entries, and those of a directory's files
        self._suspendable: dict[FileEntry, int] = {}  # descriptor numbers, oldest first
        self._pinned: set[FileEntry] = set()  # deleted or replaced, so they cannot be reopened
        self._spares: list[Descriptor] = []
        self._next_warning_s = 0.0

    def add(self, entry: FileEntry, flags: int) -> None:
        """Register a file just opened with `flags`, so that it can be closed and reopened as needed."""
        entry.flags = flags & ~(os.O_CREAT | os.O_EXCL)
        with self._lock:
            self._index(entry)
            self._opened(entry)

    def resume(self, entry: FileEntry) -> Descriptor:
        """Return a file's descriptor, reopening the file if it was closed to save descriptors."""
        with self._lock:
            if entry.descriptor is None:
                entry.descriptor = Descriptor(os.open(entry.path, entry.flags))
                self._opened(entry)
            return entry.descriptor

    def close(self, entry: FileEntry) -> None:
        with self._lock:
            self._unindex(entry)
            self._suspendable.pop(entry, None)
            self._pinned.discard(entry)
            descriptor, entry.descriptor = entry.descriptor, Descriptor(-1)
        if descriptor is not None:
            descriptor.close()

    def rename(self, source: str, target: str) -> None:
        """Rename a file or a directory of files, so that open ones can still be reopened."""
        with self._lock:
            self._pin(target)
            moved = list(self._by_path.get(source, ()))
            if moved:
                os.replace(source, target)
                for entry in moved:
                    self._unindex(entry)
                    entry.path = target + entry.path.removeprefix(source)
                    self._index(entry)
                return
        os.replace(source, target)

    def unlink(self, path: str) -> None:
        """Delete a file. Those who have it open can still read it, up to the limit in `_pin`."""
        with self._lock:
            self._pin(path)
        os.unlink(path)

    def make_room_for_connection(self, listener_fd: int) -> None:
        """Suspend files until a connection can be accepted without using the descriptors reserved for files.

        Raises:
            OSError: EMFILE, connections have used up their share; or another shortage.
        """
        if sys.platform == "win32":
            return
        ceiling = _file_ceiling() - _file_share()
        with self._lock:
            self.keep_spares()
            while True:
                lowest = os.dup(listener_fd)
                os.close(lowest)
                if lowest < ceiling:
                    return
                entry = next((entry for entry, fd in self._suspendable.items() if fd < ceiling), None)
                if entry is None:
                    raise OSError(errno.EMFILE, os.strerror(errno.EMFILE))
                self._suspend(entry)

    def keep_spares(self) -> None:
        """Open a few spare descriptors, which `relieve` closes when the process runs out."""
        with self._lock:
            while len(self._spares) < _SPARES:
                self._spares.append(Descriptor(os.open(os.devnull, os.O_RDONLY)))

    def relieve(self, error: OSError) -> None:
        """When out of descriptors: close the spares, suspend all files that allow it, and log a warning."""
        with self._lock:
            self._spares.clear()
            for entry in list(self._suspendable):
                self._suspend(entry)
        if time.monotonic() >= self._next_warning_s:
            self._next_warning_s = time.monotonic() + _WARNING_INTERVAL_S
            _log.warning("%s; closing idle files and retrying (ulimit -n is %d)", error, limit())

    def _opened(self, entry: FileEntry) -> None:
        assert entry.descriptor is not None
        ceiling = _file_ceiling()
        if entry.descriptor.fd >= ceiling:
            oldest = len(self._suspendable) // 8
            for age, (other, fd) in enumerate(list(self._suspendable.items())):
                if age <= oldest or fd >= ceiling:
                    self._suspend(other)
        self._suspendable[entry] = entry.descriptor.fd

    def _suspend(self, entry: FileEntry) -> None:
        fd = self._suspendable.pop(entry)
        try:
            can_reopen = os.path.samestat(os.fstat(fd), os.stat(entry.path))
        except OSError as error:
            can_reopen = error.errno in SHORTAGES
        if can_reopen:
            entry.descriptor = None
        else:
            self._pinned.add(entry)

    def _pin(self, path: str) -> None:
        """Keep the descriptors of a file about to be deleted or replaced, since it cannot be reopened.

        Once such files hold a sixteenth of the descriptor limit, the file is marked lost instead, so that a
        stalled consumer cannot hold all descriptors.
        """
        for entry in self._at(path):
            is_affordable = len(self._pinned) < limit() // 16
            if is_affordable:
                self.resume(entry)
                self._pinned.add(entry)
            self._suspendable.pop(entry, None)
            self._unindex(entry)
            if not is_affordable:
                entry.is_lost, entry.path, entry.descriptor = True, os.devnull, None

    def _at(self, path: str) -> list[FileEntry]:
        return [entry for entry in self._by_path.get(path, ()) if entry.path == path]

    def _index(self, entry: FileEntry) -> None:
        for path in (entry.path, entry.path.rpartition("/")[0]):
            self._by_path.setdefault(path, set()).add(entry)

    def _unindex(self, entry: FileEntry) -> None:
        for path in (entry.path, entry.path.rpartition("/")[0]):
            entries = self._by_path.get(path, set())
            entries.discard(entry)
            if not entries:
                self._by_path.pop(path, None)


TABLE: Final = DescriptorTable()
