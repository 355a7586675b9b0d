"""Tuning of the C allocator for a dedicated broker process, not one that embeds a broker."""

from barnabas.system.features import LINUX_LIBC

_M_TRIM_THRESHOLD = -1
_M_MMAP_THRESHOLD = -3
_REUSED_BYTES = 4 * 1024 * 1024


def reuse_large_buffers() -> None:
    """Have glibc keep a few freed megabytes instead of returning them to the kernel after each request.

    Decompressing a batch allocates its output and the codec's window. Faulting those pages in again costs as
    much as the decompression. Other allocators have no `mallopt`, or ignore it.
    """
    mallopt = getattr(LINUX_LIBC, "mallopt", None)
    if mallopt is not None:
        mallopt(_M_MMAP_THRESHOLD, _REUSED_BYTES)
        mallopt(_M_TRIM_THRESHOLD, 2 * _REUSED_BYTES)
