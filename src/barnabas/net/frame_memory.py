"""A pool of buffers for large frames.

Page faults make fresh memory cost about four times as much as receiving into it. A handler may keep a frame
indefinitely and never returns it, so a buffer is reused once no view of it exists. A bytearray reveals that
by allowing a resize.
"""

POOLED_FRAME_BYTES_MAX = 1024 * 1024 + 64 * 1024
"""Frames up to this size can use pooled memory: a batch of the default max.message.bytes and its request."""

POOL_BUFFERS_MAX = 16
"""17 MiB in all, reached only if that many large requests are in flight at once."""


class FrameMemory:
    """One event loop's pool of receive buffers for large requests, allocated on demand and never freed."""

    __slots__ = ("_buffers", "_lent")

    def __init__(self) -> None:
        self._buffers: list[bytearray] = []
        self._lent: set[int] = set()  # indexes of buffers whose frame is still being received

    def take(self, length: int) -> int | None:
        """Reserve a buffer for `length` bytes and return its index; None if none is free or large enough."""
        if length > POOLED_FRAME_BYTES_MAX:
            return None
        for number, buffer in enumerate(self._buffers):
            if number not in self._lent and not _is_viewed(buffer):
                self._lent.add(number)
                return number
        if len(self._buffers) == POOL_BUFFERS_MAX:
            return None
        self._buffers.append(bytearray(POOLED_FRAME_BYTES_MAX))
        self._lent.add(len(self._buffers) - 1)
        return len(self._buffers) - 1

    def buffer(self, number: int) -> bytearray:
        return self._buffers[number]

    def give_back(self, number: int) -> None:
        """Return a buffer to the pool. It is not reused while views of it exist."""
        self._lent.discard(number)

    @property
    def held_bytes(self) -> int:
        return len(self._buffers) * POOLED_FRAME_BYTES_MAX


def _is_viewed(buffer: bytearray) -> bool:
    try:
        buffer.append(0)
    except BufferError:
        return True
    del buffer[-1]
    return False
