"""File system calls that differ between platforms, each with its fallback."""

import errno
import logging
import os
import select
import stat
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache

from barnabas.system import features
from barnabas.system.descriptors import SHORTAGES

if sys.platform == "win32":
    from barnabas.system import windows
    from barnabas.system.windows_disk import extended_path

    _POSITION_LOCKS = tuple(threading.Lock() for _ in range(16))

    def pread(fd: int, length: int, position: int, /) -> bytes:
        with _POSITION_LOCKS[fd % len(_POSITION_LOCKS)]:
            os.lseek(fd, position, os.SEEK_SET)
            return os.read(fd, length)

    def pwrite(fd: int, data: memoryview, position: int, /) -> int:
        with _POSITION_LOCKS[fd % len(_POSITION_LOCKS)]:
            os.lseek(fd, position, os.SEEK_SET)
            return os.write(fd, data)
else:
    import fcntl

    def pread(fd: int, length: int, position: int, /) -> bytes:
        return os.pread(fd, length, position)

    def pwrite(fd: int, data: memoryview, position: int, /) -> int:
        return os.pwrite(fd, data, position)


SOCKET_PATH_BYTES_MAX = 107 if features.IS_LINUX else 103

_UNSUPPORTED = frozenset((errno.EINVAL, errno.ENOTSUP, errno.EOPNOTSUPP, errno.ENOSYS, errno.ENOTTY))

_log = logging.getLogger(__name__)


def sync(fd: int, *, data_only: bool = False) -> None:
    """Make a file durable, or raise OSError. Never repeat it: a failed sync drops the writes that it covered.

    Linux reports the failure once, and keeps the pages readable, so a second sync succeeds without them.
    """
    try:
        _sync_once(fd, data_only=data_only)
    except OSError as error:
        raise sync_failure(error) from error


def sync_failure(error: OSError) -> OSError:
    """Return the error for a failed sync: EIO in place of any that a caller would retry or ignore."""
    if error.errno in (errno.ENOENT, *SHORTAGES, *features.REFUSED):
        return OSError(errno.EIO, f"the sync failed: {error.strerror}", error.filename)
    return error


def _sync_once(fd: int, *, data_only: bool) -> None:
    (os.fdatasync if data_only and features.HAS_FDATASYNC else os.fsync)(fd)
    if features.F_FULLFSYNC:  # on macOS, only this flushes the drive's cache; network volumes refuse it
        try:
            fcntl.fcntl(fd, features.F_FULLFSYNC)
        except OSError as error:
            if error.errno not in _UNSUPPORTED:
                raise


def literal(path: str) -> str:
    """Return a path for a call that bypasses `Disk`. Windows would misread `con.x` or a long path."""
    if sys.platform == "win32":
        return extended_path(path)
    return path


def link(source: str, target: str) -> None:
    """Create a hard link."""
    os.link(literal(source), literal(target))


def open_readonly(path: str, flags: int) -> int:
    """Open a file for a tool, and leave a running broker free to rename and delete it."""
    if sys.platform == "win32":
        return windows.open_shared(path)
    return os.open(path, flags)


def sync_directory(path: str) -> None:
    """Make a directory's entries durable. Windows has no documented way to, so Apache Kafka skips it too."""
    if sys.platform == "win32":
        os.stat(literal(path))
        return
    fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        _sync_once(fd, data_only=False)
    except OSError as error:
        if not _cannot_sync_directories(fd, error):
            raise sync_failure(error) from error
    finally:
        os.close(fd)


def _cannot_sync_directories(fd: int, error: OSError) -> bool:
    """Whether a directory's volume lacks the call.

    Such a volume refuses it again, whereas a failed write is reported only once.
    """
    if error.errno not in _UNSUPPORTED:
        return False
    try:
        os.fsync(fd)
    except OSError as again:
        if again.errno == error.errno:
            _warn_of_directories(os.fstat(fd).st_dev, str(error.strerror))
            return True
    return False


@cache
def _warn_of_directories(_device: int, reason: str) -> None:
    _log.warning(
        "a volume in use cannot sync directories (%s), so its file system decides whether new files survive "
        "a power failure",
        reason,
    )


def sync_file(path: str) -> None:
    with open(path, "r+b" if features.IS_WINDOWS else "rb") as file:  # it syncs only what may be written
        sync(file.fileno())


def space(path: str) -> tuple[int, int]:
    """Return the total and usable bytes of a path's volume; zeros if its figures make no sense."""
    if hasattr(os, "statvfs"):
        volume = os.statvfs(path)
        if not 0 <= volume.f_bavail <= volume.f_blocks < 2**63:
            return 0, 0
        return volume.f_blocks * volume.f_frsize, volume.f_bavail * volume.f_frsize
    import shutil  # noqa: PLC0415 - slow to import

    usage = shutil.disk_usage(path)
    return usage.total, usage.free


def path_of_url(url: str) -> str:
    """Return the path in a `file:` URL, such as file:///data or file:///C:/data."""
    from urllib.parse import unquote, urlsplit  # noqa: PLC0415 - slow to import

    path = unquote(urlsplit(url).path)
    return path[1:] if features.IS_WINDOWS and path[2:3] == ":" else path


def remove_tree(path: str) -> None:
    """Remove a temporary directory as far as possible, on Windows also while a child process is exiting."""
    import shutil  # noqa: PLC0415 - slow to import

    path = literal(path)
    for _ in range(40 if features.IS_WINDOWS else 1):
        shutil.rmtree(path, ignore_errors=True)
        if not (features.IS_WINDOWS and os.path.exists(path)):
            return
        time.sleep(0.05)


def open_for_append(path: str) -> int:
    """Open or create a private file to which several processes append."""
    if sys.platform == "win32":
        return windows.open_for_append(path)
    return os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)


def has_input(fd: int, timeout_s: float) -> bool:
    """Wait until a file, pipe or terminal can be read; return False after `timeout_s`."""
    if sys.platform == "win32":  # `select` takes only sockets
        deadline_s = time.monotonic() + timeout_s
        while (is_empty := windows.pipe_is_empty(fd)) and time.monotonic() < deadline_s:
            time.sleep(0.001)
        return not is_empty and not os.isatty(fd)
    return bool(select.select([fd], [], [], timeout_s)[0])


def set_blocking(fd: int) -> None:
    """Make a standard stream blocking, as it always is on Windows. Raises OSError if it is closed."""
    os.fstat(fd)
    if sys.platform != "win32":
        os.set_blocking(fd, True)


def give_to_directory_owners(root: str, *, since_s: float) -> None:
    """If this is root, give what it has written since a time to the owner and group of its directory."""
    if sys.platform == "win32" or os.geteuid() != 0:
        return
    for _, folders, names, folder in os.fwalk(os.path.realpath(root)):
        owner = os.fstat(folder)
        for name in (*folders, *names) if owner.st_uid or owner.st_gid else ():
            file = os.lstat(name, dir_fd=folder)
            is_unshared = file.st_nlink == 1 or stat.S_ISDIR(file.st_mode)
            if file.st_uid == 0 and is_unshared and file.st_mtime >= since_s:
                os.chown(name, owner.st_uid, owner.st_gid, dir_fd=folder, follow_symlinks=False)


def create_for_directory_owner(path: str) -> None:
    """If this is root and the file is missing, create it empty and give it to its directory's owner."""
    if sys.platform == "win32" or os.geteuid() != 0 or os.path.lexists(path):
        return
    owner = os.stat(os.path.dirname(path))
    with open(path, "xb") as file:
        os.fchmod(file.fileno(), owner.st_mode & 0o666)  # the broker may write there through its group
        os.fchown(file.fileno(), owner.st_uid, owner.st_gid)


def read_into(fd: int, buffer: memoryview, position: int) -> int:
    """Read once at a position and return the number of bytes."""
    if features.HAS_VECTORED_IO:
        return os.preadv(fd, [buffer], position)
    data = pread(fd, len(buffer), position)
    buffer[: len(data)] = data
    return len(data)


@contextmanager
def private_file(content: bytes) -> Iterator[str]:
    """Yield the path of a temporary file with `content`, private to this user and in memory if possible."""
    if features.HAS_MEMFD:
        with open(os.memfd_create("barnabas"), "wb") as memory:
            memory.write(content)
            memory.flush()
            yield f"/proc/self/fd/{memory.fileno()}"
        return
    import tempfile  # noqa: PLC0415 - slow to import

    in_memory = features.IS_LINUX and os.access("/dev/shm", os.W_OK)
    # Windows would let nobody else open a NamedTemporaryFile.
    with tempfile.TemporaryDirectory(dir="/dev/shm" if in_memory else None) as private:
        with open(
            os.open(f"{private}/file", os.O_WRONLY | os.O_CREAT | features.O_BINARY, 0o600), "wb"
        ) as file:
            file.write(content)
        yield f"{private}/file"


@contextmanager
def reachable(path: str) -> Iterator[str]:
    """Yield a path to the same file that is short enough for a Unix socket address.

    Raises:
        OSError: the directory cannot be opened.
    """
    directory, name = os.path.split(path)
    if len(os.fsencode(path)) <= SOCKET_PATH_BYTES_MAX:
        yield path
    elif features.HAS_PROC_PATHS:
        fd = os.open(directory, os.O_PATH | os.O_DIRECTORY)
        try:
            yield f"/proc/self/fd/{fd}/{name}"
        finally:
            os.close(fd)
    else:
        import tempfile  # noqa: PLC0415 - slow to import

        with tempfile.TemporaryDirectory(dir="/tmp") as short:  # TMPDIR may itself be too long
            os.symlink(os.path.abspath(directory), f"{short}/d")
            yield f"{short}/d/{name}"
