"""Checks without blocking whether a file range is in the page cache, and loads it.

The check combines two calls. cachestat(2) counts a whole range's pages in one system call without side
effects, but includes pages that are still being read. A read with RWF_NOWAIT excludes those, but covers one
page, and a miss starts loading that page, so repeating it proves nothing. A range therefore counts as cached
when cachestat counts all of it and its last byte, which the disk delivers last, can be read. Without
cachestat (before Linux 6.5, or in a sandbox), one byte in every STRETCH_BYTES is probed.

overlayfs supports neither call: it refuses the flag, and cachestat counts none of its pages.

Loading uses sendfile to /dev/null, which waits for the pages like a read but copies nothing, at a twentieth
of the CPU time. posix_fadvise(WILLNEED) was rejected: it does not wait, and it fills the cache with single
pages, which cost ten times more to fill and count than the large ones from the kernel's read-ahead.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import Any, Final

from barnabas.system import features, file_calls
from barnabas.system.descriptors import SHORTAGES

PAGE_BYTES: Final = 4096 if features.IS_WINDOWS else os.sysconf("SC_PAGE_SIZE")
_PAGE_MASK: Final = PAGE_BYTES - 1

_CACHESTAT_CALL: Final = 451
"""The system call number, which is the same on all Linux architectures that Python supports."""

STRETCH_BYTES: Final = 128 * 1024
"""The distance between probes without cachestat.

It is the kernel's default read-ahead size, so such a range is nearly always fully cached or not at all.
"""

_BRING_IN_BYTES: Final = 1024 * 1024


class PageCache:
    """Queries and fills the kernel's page cache. `holds` is for one thread, `bring_in` for any."""

    __slots__ = ("_call", "_range", "_range_address", "_result", "_result_address")

    def __init__(self) -> None:
        self._range: Any = None  # None until first used
        self._result: Any = None
        self._range_address = 0
        self._result_address = 0
        self._call: Callable[..., int] | None = None

    def holds(self, fd: int, position: int, length: int) -> bool:
        """Return whether a range can be read or sent without blocking on the disk.

        True if the file system does not support the check; False past the end of the file.

        Raises:
            OSError: the descriptor is invalid.
        """
        if self._range is None:
            self._load()
        call = self._call
        if call is None:
            return _holds_stretches(fd, position, length)
        start = position & ~_PAGE_MASK
        span = ((position + length + _PAGE_MASK) & ~_PAGE_MASK) - start
        byte_range = self._range
        byte_range[0] = start
        byte_range[1] = span
        if call(_CACHESTAT_CALL, fd, self._range_address, self._result_address, 0):
            self._call = None
            return _holds_stretches(fd, position, length)
        if not self._result[0]:
            return _refuses_probes(fd)
        return bool(self._result[0] * PAGE_BYTES >= span) and _can_read(fd, position + length - 1)

    def _load(self) -> None:
        if features.LINUX_LIBC is None:
            self._range = ()
            return
        import ctypes  # noqa: PLC0415 - optional, and already loaded

        self._range = (ctypes.c_uint64 * 2)()  # offset, length
        self._result = (
            ctypes.c_uint64 * 5
        )()  # pages cached, dirty, under writeback, evicted, recently evicted
        self._range_address = ctypes.addressof(self._range)
        self._result_address = ctypes.addressof(self._result)
        call = features.LINUX_LIBC.syscall
        call.restype = ctypes.c_long
        call.argtypes = (ctypes.c_long, ctypes.c_uint, ctypes.c_void_p, ctypes.c_void_p, ctypes.c_uint)
        self._call = call

    @staticmethod
    def bring_in(fd: int, position: int, length: int) -> int:
        """Load a range into the page cache; return the bytes loaded, fewer at the end of the file.

        Raises:
            OSError: an I/O error.
        """
        if not (features.IS_LINUX and features.HAS_SENDFILE):  # elsewhere sendfile needs a socket
            return _read_through(fd, position, length)
        null_fd = os.open(os.devnull, os.O_WRONLY | os.O_CLOEXEC)
        try:
            done = 0
            while done < length:
                sent = os.sendfile(null_fd, fd, position + done, min(length - done, _BRING_IN_BYTES))
                if sent == 0:
                    break
                done += sent
        except OSError as error:
            if error.errno not in features.REFUSED:
                raise
            return _read_through(fd, position, length)
        finally:
            os.close(null_fd)
        return done


def _read_through(fd: int, position: int, length: int) -> int:
    scratch = memoryview(bytearray(min(length, _BRING_IN_BYTES)))
    done = 0
    while done < length:
        got = file_calls.read_into(fd, scratch[: length - done], position + done)
        if got == 0:
            break
        done += got
    return done


def _holds_stretches(fd: int, position: int, length: int) -> bool:
    last = position + length - 1
    return all(_can_read(fd, at) for at in range(position, last, STRETCH_BYTES)) and _can_read(fd, last)


def _refuses_probes(fd: int) -> bool:
    """Whether the file system refuses RWF_NOWAIT. Any other reads nothing, so far past the file's end."""
    return bool(features.RWF_NOWAIT) and _can_read(fd, 2**62)


def _can_read(fd: int, position: int) -> bool:
    if not features.RWF_NOWAIT:
        return True
    try:
        return features.read_nowait(fd, bytearray(1), position) == 1
    except BlockingIOError:
        return False
    except OSError as error:
        if error.errno not in features.REFUSED and error.errno not in SHORTAGES:
            raise
        return True
