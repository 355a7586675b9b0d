"""syncfs(2): makes all writes to a volume durable in one call, including directory entries.

For ten thousand changed partitions it replaces about thirty thousand fsyncs, but it also waits for other
processes' writes. It is called through libc, because `os.sync` takes no volume and reports no errors.
"""

import os

from barnabas.system import features

_REPORTS_ERRORS_SINCE = (5, 8)
"""Before this Linux version, syncfs returned 0 even after a writeback error."""


def sync_volume(fd: int) -> bool:
    """Sync the volume that contains an open file. Blocks, with the GIL released.

    Args:
        fd: writeback errors since it was opened are reported, so one opened at startup misses none.

    Returns:
        False if the system does not support it. Nothing is guaranteed then.

    Raises:
        OSError: writes to the volume may be lost.
    """
    syncfs = getattr(features.LINUX_LIBC, "syncfs", None)
    if syncfs is None or kernel_version(os.uname().release) < _REPORTS_ERRORS_SINCE:
        return False
    import ctypes  # noqa: PLC0415 - optional, and already loaded

    if syncfs(ctypes.c_int(fd)) == 0:
        return True
    number = ctypes.get_errno()
    if number in features.REFUSED:
        return False
    raise OSError(number, os.strerror(number))


def kernel_version(release: str) -> tuple[int, int]:
    """Return the first two numbers of a kernel's release, (0, 0) when it has none."""
    numbers = release.split("-", 1)[0].split(".")
    try:
        return int(numbers[0]), int(numbers[1])
    except (IndexError, ValueError):
        return 0, 0
