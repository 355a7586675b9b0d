"""Tuning of the C allocator for a dedicated broker process, not one that embeds a broker."""

import sys

from barnabas.system.features import LINUX_LIBC

if sys.platform != "win32":
    import resource

_M_TRIM_THRESHOLD = -1
_M_MMAP_THRESHOLD = -3
_M_ARENA_MAX = -8
_REUSED_BYTES = 4 * 1024 * 1024


def reuse_large_buffers() -> None:
    """Have glibc keep a few freed megabytes instead of returning them to the kernel after each request.

    Decompressing a batch allocates its output and the codec's window. Faulting those pages in again costs as
    much as the decompression.
    """
    _tune(_M_MMAP_THRESHOLD, _REUSED_BYTES)
    _tune(_M_TRIM_THRESHOLD, 2 * _REUSED_BYTES)


def spare_limited_address_space() -> None:
    """Under `ulimit -v`, have all threads share one arena. Call it before any thread starts.

    glibc otherwise reserves 64 MiB for each thread, and that counts against the limit although it is unused.
    """
    if sys.platform != "win32" and resource.getrlimit(resource.RLIMIT_AS)[0] != resource.RLIM_INFINITY:
        _tune(_M_ARENA_MAX, 1)


def _tune(parameter: int, value: int) -> None:
    if (mallopt := getattr(LINUX_LIBC, "mallopt", None)) is not None:  # other allocators lack or ignore it
        mallopt(parameter, value)
