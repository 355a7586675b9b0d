"""Gives a Windows volume the behaviour that `Disk` promises, which is that of POSIX.

Windows refuses to rename or delete an open file, to replace one, and to rename a directory that holds one. So
each file is closed for such a change, and reopened on its next use. A deleted file that is still in use waits
under another name until it is closed. Sharing modes would not do: none permits the last two changes.

Every path gets the prefix that lifts the limit of 260 characters and allows names such as `con.x-0`.
"""

from __future__ import annotations

import errno
import ntpath
import os
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from barnabas.base import broker_files

if TYPE_CHECKING:
    from barnabas.system.disk import Disk, DiskFile

UNLINKED_PREFIX: Final = broker_files.UNLINKED.name.removesuffix("<id>")
"""Of a deleted file that was still open. It is in the log directory, where Apache Kafka ignores files."""

_SHARING_WAIT_S: Final = 5.0
"""How long another process, such as a virus scanner, may have a file open before a call on it fails."""
_RETRY_S: Final = 0.02
_COPY_BYTES: Final = 1024 * 1024


def extended_path(path: str, cwd: Callable[[], str] = os.getcwd) -> str:
    """Return a path in the form that Windows passes to the file system without interpreting it."""
    path = ntpath.normpath(ntpath.join(cwd(), path))  # abspath would turn `con.x` into a device
    if path.startswith(("\\\\?\\", "\\\\.\\")):
        return path
    return "\\\\?\\UNC" + path[1:] if path.startswith("\\\\") else "\\\\?\\" + path


class _File:
    """A `DiskFile` whose handle the disk may close between two calls.

    Attributes:
        at: its current extended path.
        in_use: held during a call, and while the disk changes `at`.
    """

    def __init__(
        self, disk: WindowsDisk, path: str, at: str, handle: DiskFile, reopen: Callable[[str], DiskFile]
    ) -> None:
        self.path, self.at = path, at
        self.in_use = threading.RLock()
        self.handle: DiskFile | None = handle
        self.reopen: Callable[[str], DiskFile] | None = reopen  # None once it is closed
        self.close = partial(disk.close_file, self)

    def __getattr__(self, method: str) -> Callable[..., Any]:
        def call(*arguments: Any) -> Any:
            with self.in_use:
                if self.handle is None:
                    if self.reopen is None:
                        raise OSError(errno.EBADF, "the file is closed", self.path)
                    self.handle = self.reopen(self.at)
                return getattr(self.handle, method)(*arguments)

        return call


def _with_extended_path(method: str) -> Callable[..., Any]:
    return lambda self, path, *arguments: getattr(self._below, method)(self._extended(path), *arguments)


class WindowsDisk:
    """A `Disk` on top of one that follows Windows' rules. Thread-safe."""

    def __init__(
        self, below: Disk, cwd: Callable[[], str] = os.getcwd, sleep: Callable[[float], None] = time.sleep
    ) -> None:
        self._extended = partial(extended_path, cwd=cwd)
        self._below, self._sleep = below, sleep
        self._lock = threading.RLock()
        self._by_directory: dict[str, set[_File]] = {}  # by lower-case extended path
        self._roots: set[str] = set()

    exists, is_dir, size, identity = map(_with_extended_path, ("exists", "is_dir", "size", "identity"))
    make_dir, make_dirs, sync_dir = map(_with_extended_path, ("make_dir", "make_dirs", "sync_dir"))
    mtime_ms, set_mtime_ms, space = map(_with_extended_path, ("mtime_ms", "set_mtime_ms", "space"))
    is_in_memory = _with_extended_path("is_in_memory")

    def open(self, path: str, *, create: bool = False, exclusive: bool = False) -> Any:
        return self._open(
            path, partial(self._below.open, create=create, exclusive=exclusive), self._below.open
        )

    def open_readonly(self, path: str) -> Any:
        return self._open(path, self._below.open_readonly, self._below.open_readonly)

    def _open(self, path: str, first: Callable[[str], DiskFile], again: Callable[[str], DiskFile]) -> _File:
        with self._lock:
            at = self._extended(path)
            file = _File(self, path, at, self._retrying(first, at), partial(self._retrying, again))
            self._index(file)
        return file

    def close_file(self, file: _File) -> None:
        with self._lock, file.in_use:
            if not self._unindex(file):
                return
            handle, file.handle, file.reopen = file.handle, None, None
            if handle is not None:
                handle.close()
            self._remove_unused(file.at)

    def _remove_unused(self, path: str) -> None:
        if ntpath.basename(path).startswith(UNLINKED_PREFIX) and not self._open_at(path):
            with suppress(OSError):  # the next `lock` removes it
                self._below.unlink(path)

    def list_dir(self, path: str) -> list[str]:
        return [
            name
            for name in self._below.list_dir(self._extended(path))
            if not name.startswith(UNLINKED_PREFIX)
        ]

    def lock(self, path: str) -> DiskFile | None:
        """Lock a directory, which then holds the deleted files that are in use. Remove those of a crash."""
        locked, root = self._below.lock(self._extended(path)), ntpath.dirname(self._extended(path))
        if locked is not None:
            with self._lock:
                self._roots.add(root.rstrip("\\"))
                for name in self._below.list_dir(root):
                    self._remove_unused(ntpath.join(root, name))
        return locked

    def rename(self, source: str, target: str) -> None:
        source, target = self._extended(source), self._extended(target)
        with self._lock, ExitStack() as moves:
            moved = [*self._open_at(source), *self._by_directory.get(source.lower(), ())]
            if replaced := [file for file in self._open_at(target) if file not in moved]:
                kept = self._unlinked_path(target)
                moves.callback(self._remove_unused, kept)
                moves.enter_context(self._moving(replaced, target, kept))
                self._copy(target, kept)  # not a rename, so that the target is never missing
            moves.enter_context(self._moving(moved, source, target))
            self._retrying(self._below.rename, source, target)

    def unlink(self, path: str) -> None:
        path = self._extended(path)
        with self._lock:
            if self._open_at(path):
                self.rename(path, self._unlinked_path(path))
                return
        self._retrying(self._below.unlink, path)

    def remove_dir(self, path: str) -> None:
        self._retrying(self._below.remove_dir, self._extended(path))

    @contextmanager
    def _moving(self, files: list[_File], source: str, target: str) -> Iterator[None]:
        """Close files, and if the block succeeds, have them reopen below `target`."""
        with ExitStack() as calls_wait:
            for file in files:
                calls_wait.enter_context(file.in_use)
                handle, file.handle = file.handle, None
                if handle is not None:
                    handle.close()
            yield
            for file in files:
                self._unindex(file)
                file.at = target + file.at[len(source) :]
                self._index(file)

    def _retrying[Result](self, change: Callable[..., Result], *paths: str) -> Result:
        for _ in range(int(_SHARING_WAIT_S / _RETRY_S)):
            try:
                return change(*paths)
            except OSError as error:
                # A file that was deleted while another process had it open stays listed until that closes it.
                if error.errno not in (errno.EACCES, errno.ENOTEMPTY):
                    raise
            self._sleep(_RETRY_S)
        return change(*paths)

    def _copy(self, source: str, target: str) -> None:
        with ExitStack() as files:
            files.callback((original := self._below.open_readonly(source)).close)
            files.callback((copy := self._below.open(target, create=True)).close)
            for position in range(0, original.size(), _COPY_BYTES):
                copy.write_at(position, [original.read_at(position, _COPY_BYTES)])

    def _unlinked_path(self, path: str) -> str:
        """Return a free path on the same volume, outside the partition's directory, which may go next."""
        above = ntpath.dirname(ntpath.dirname(path))
        folder = max((root for root in self._roots if path.startswith(f"{root}\\")), key=len, default=above)
        return folder.rstrip("\\") + f"\\{UNLINKED_PREFIX}{os.urandom(8).hex()}"

    def _open_at(self, path: str) -> list[_File]:
        path = path.lower()
        return [file for file in self._by_directory.get(ntpath.dirname(path), ()) if file.at.lower() == path]

    def _index(self, file: _File) -> None:
        self._by_directory.setdefault(ntpath.dirname(file.at).lower(), set()).add(file)

    def _unindex(self, file: _File) -> bool:
        """Return False if the file was closed before."""
        directory = ntpath.dirname(file.at).lower()
        files = self._by_directory.get(directory, set())
        was_open = file in files
        files.discard(file)
        if not files:
            self._by_directory.pop(directory, None)
        return was_open
