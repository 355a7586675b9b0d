"""File system calls that differ between platforms, each with its fallback."""

import fcntl
import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager

from barnabas.system import features

SOCKET_PATH_BYTES_MAX = 107 if features.IS_LINUX else 103


def sync(fd: int, *, data_only: bool = False) -> None:
    """Make a file or directory durable. On macOS only F_FULLFSYNC also flushes the drive's cache."""
    try:
        if features.F_FULLFSYNC:
            fcntl.fcntl(fd, features.F_FULLFSYNC)
            return
        if data_only and features.HAS_FDATASYNC:
            os.fdatasync(fd)
            return
    except OSError as error:
        if error.errno not in features.REFUSED:
            raise
    os.fsync(fd)


def read_into(fd: int, buffer: memoryview, position: int) -> int:
    """Read once at a position and return the number of bytes."""
    if features.HAS_VECTORED_IO:
        return os.preadv(fd, [buffer], position)
    data = os.pread(fd, len(buffer), position)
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
    in_memory = features.IS_LINUX and os.access("/dev/shm", os.W_OK)
    with tempfile.NamedTemporaryFile(dir="/dev/shm" if in_memory else None) as file:
        file.write(content)
        file.flush()
        yield file.name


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
        with tempfile.TemporaryDirectory(dir="/tmp") as short:  # TMPDIR may itself be too long
            os.symlink(os.path.abspath(directory), f"{short}/d")
            yield f"{short}/d/{name}"
