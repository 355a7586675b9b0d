"""Syncs a whole volume, and recognizes one that stores nothing.

syncfs(2) makes all writes to a volume durable in one call, including directory entries. For ten thousand
changed partitions it replaces about thirty thousand fsyncs, but it also waits for other processes' writes. It
is called through libc, because `os.sync` takes no volume and reports no errors.
"""

import errno
import os
from typing import Final

from barnabas.system import features
from barnabas.system.file_calls import sync_failure

_REPORTS_ERRORS_SINCE = (5, 8)
"""Before this Linux version, syncfs returned 0 even after a writeback error."""

_TMPFS, _RAMFS = 0x01021994, 0x858458F6

_RELIABLE: Final = {0xEF53: "ext4", 0x58465342: "xfs", 0x9123683E: "btrfs", _TMPFS: "tmpfs"}
"""The file systems on which syncfs is known to work, by their type in statfs(2).

On others it can succeed without effect. It does not reach a FUSE server, and overlayfs hides write errors.
"""


def sync_volume(fd: int) -> bool:
    """Sync the volume that contains an open file. Blocks, with the GIL released.

    Args:
        fd: writeback errors since it was opened are reported, so one opened at startup misses none.

    Returns:
        False if the system or the file system does not support it. Nothing is guaranteed then.

    Raises:
        OSError: writes to the volume may be lost.
    """
    libc = features.LINUX_LIBC
    if libc is None or kernel_version(os.uname().release) < _REPORTS_ERRORS_SINCE:
        return False
    import ctypes  # noqa: PLC0415 - optional, and already loaded

    syncfs = getattr(libc, "syncfs", None)
    if syncfs is None or (syncfs(features.NO_DESCRIPTOR) and ctypes.get_errno() != errno.EBADF):
        return False  # the C library lacks it, or a sandbox refuses it
    if _file_system_type(fd) not in _RELIABLE:
        return False
    if syncfs(fd):
        number = ctypes.get_errno()
        raise sync_failure(OSError(number, os.strerror(number)))
    return True


def is_in_memory(path: str) -> bool:
    """Whether a directory is on tmpfs or ramfs, where a sync stores nothing. False if that is unknown."""
    if not features.IS_LINUX:
        return False
    try:
        fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    except OSError:
        return False
    try:
        return _file_system_type(fd) in (_TMPFS, _RAMFS)
    finally:
        os.close(fd)


def _file_system_type(fd: int) -> int | None:
    """Return the type that statfs(2) reports for an open file, or None if that is unknown."""
    libc = features.LINUX_LIBC
    if libc is None:
        return None
    import ctypes  # noqa: PLC0415 - optional, and already loaded

    status = (ctypes.c_long * 32)()  # larger than any struct statfs, whose first field is the type
    return None if libc.fstatfs(fd, status) else status[0] & 0xFFFFFFFF


def kernel_version(release: str) -> tuple[int, int]:
    """Return the first two numbers of a kernel's release, (0, 0) when it has none."""
    numbers = release.split("-", 1)[0].split(".")
    try:
        return int(numbers[0]), int(numbers[1])
    except IndexError, ValueError:
        return 0, 0
