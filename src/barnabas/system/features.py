"""Optional operating system features, each detected once by trying it.

A name in `os` proves little: the interpreter may have been built without it, or a sandbox may refuse the
call. Features that depend on the file system can still be refused per file, with an errno in `REFUSED`.
"""

import errno
import os
import select
import socket
import sys
from collections.abc import Callable
from typing import Any, Final

from barnabas.native import extension
from barnabas.system.descriptors import retrying

if sys.platform != "win32":
    import fcntl
    import resource

REFUSED: Final = frozenset(
    (errno.ENOSYS, errno.EPERM, errno.EOPNOTSUPP, errno.ENOTSUP, errno.EINVAL, errno.ENOTTY, errno.ENOTSOCK)
)
"""Errors that mean "not available here" and say nothing about the disk. That never holds for a sync."""

NO_DESCRIPTOR: Final = 2**31 - 1
"""A call that gets this and fails with EBADF exists, and no sandbox refuses it."""


def _works(probe: Callable[..., object], *arguments: object) -> bool:
    try:
        retrying(probe, *arguments)
    except AttributeError, NotImplementedError, OSError:
        return False
    return True


def _use_vectored_io() -> None:
    with open(os.devnull, "r+b", buffering=0) as null:
        os.preadv(null.fileno(), [bytearray(1)], 0)
        os.pwritev(null.fileno(), [b"\0"], 0)


def _use_fdatasync() -> None:
    """Try it on no file, because an error from a real sync cannot be told from a failure of the disk."""
    try:
        os.fdatasync(NO_DESCRIPTOR)
    except OSError as error:
        if error.errno != errno.EBADF:
            raise


def _use_cork() -> None:
    with socket.socket() as probe:
        probe.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)


def _use_proc(make: Callable[[], int]) -> None:
    fd = make()
    try:
        os.stat(f"/proc/self/fd/{fd}")
    finally:
        os.close(fd)


def _read_nowait(fd: int, buffer: bytearray | memoryview, position: int) -> int:
    """Read from the page cache alone, or raise BlockingIOError.

    RWF_NOWAIT is not enough: a miss starts the disk read, and the call succeeds if that ends before the
    kernel looks again. That is the usual case on a fast virtual disk. The thread's count of blocks shows it.
    """
    before = resource.getrusage(resource.RUSAGE_THREAD).ru_inblock
    count = os.preadv(fd, [buffer], position, RWF_NOWAIT)
    if count and resource.getrusage(resource.RUSAGE_THREAD).ru_inblock != before:
        raise BlockingIOError(errno.EAGAIN, os.strerror(errno.EAGAIN))
    return count


def _find_nowait() -> tuple[int, Callable[[int, bytearray | memoryview, int], int]]:
    """Return RWF_NOWAIT and a read with that flag. conda-forge's Python, which bundles use, lacks it."""
    if not (HAS_VECTORED_IO and IS_LINUX):
        return 0, _read_nowait
    return (getattr(os, "RWF_NOWAIT", 0), _read_nowait) if extension is None else (8, extension.read_nowait)


def _load_libc() -> Any:
    try:
        import ctypes  # noqa: PLC0415 - missing from interpreters built without libffi

        return ctypes.CDLL(None, use_errno=True)
    except ImportError, OSError:
        return None


IS_WINDOWS: Final = os.name == "nt"
IS_LINUX: Final = not IS_WINDOWS and os.uname().sysname == "Linux"
HAS_EPOLL: Final = _works(lambda: select.epoll().close())
HAS_EVENTFD: Final = _works(lambda: os.close(os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)))
HAS_MEMFD: Final = _works(_use_proc, lambda: os.memfd_create("probe"))
HAS_PROC_PATHS: Final = _works(_use_proc, lambda: os.open("/", os.O_PATH))
HAS_VECTORED_IO: Final = _works(_use_vectored_io)
HAS_CORK: Final = _works(_use_cork)
HAS_SENDFILE: Final = hasattr(os, "sendfile")
HAS_FDATASYNC: Final = _works(_use_fdatasync)

# Each is 0 where it does not exist.
MSG_MORE: Final = int(getattr(socket, "MSG_MORE", 0))
RWF_NOWAIT, read_nowait = _find_nowait()
O_BINARY: Final[int] = getattr(os, "O_BINARY", 0)
O_NONBLOCK: Final[int] = getattr(os, "O_NONBLOCK", 0)
F_FULLFSYNC: Final[int] = 0 if IS_WINDOWS else getattr(fcntl, "F_FULLFSYNC", 0)
F_OFD_SETLK: Final[int] = getattr(fcntl, "F_OFD_SETLK", 0) if IS_LINUX else 0

LINUX_LIBC: Final = _load_libc() if IS_LINUX else None
"""For Linux system calls that Python does not wrap. On another system their numbers mean other calls."""

PLATFORM_WARNING: Final = (
    "Windows support is experimental, for tests and development: do not keep data that matters here"
    if IS_WINDOWS
    else None
)
