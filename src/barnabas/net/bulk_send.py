"""Sends the first parts of a large response in one C call, which a sender thread makes without the GIL.

The call stops when the socket is full, at a slice that is not in the page cache, and at any error.
`OutputQueue` then goes on part by part, so it alone schedules cold reads and attributes errors. That path is
also the reference, and the only one without the C extension or Linux.
"""

from collections.abc import Callable, Sequence
from threading import Lock

from barnabas.native import accelerated
from barnabas.net.contracts import Part
from barnabas.system import features
from barnabas.system.disk import Buffer, open_descriptor
from barnabas.system.region import FileSlice

Span = Buffer | tuple[int, int, int]
"""Bytes, or the descriptor, position and length of a file range."""

send_spans: Callable[[int, list[Span], bool, bool], tuple[int, bool]] | None = (
    accelerated("send_spans", None) if features.RWF_NOWAIT else None
)


class BulkSend:
    """A `ThreadedSend` with sendfile."""

    is_copied = False
    error: OSError | None = None

    __slots__ = (
        "_bytes_max",
        "_lock",
        "_offset",
        "_parts",
        "_refills",
        "_socket_fd",
        "_yields",
        "is_blocked",
        "sent_bytes",
    )

    def __init__(
        self,
        socket_fd: int,
        parts: Sequence[Part],
        offset: int,
        bytes_max: int,
        yields: bool = False,
        *,
        refills: bool = False,
    ) -> None:
        """Prepare to send about `bytes_max` bytes of `parts`, from `offset` in the first.

        Args:
            yields: yield the CPU after each slice, trading throughput for the latency of small requests.
            refills: wait a fraction of a millisecond for room in a full socket, and a few in all.
                A near peer empties a small buffer sooner than the loop could come back to it.
        """
        self._refills = refills
        self._yields = yields
        self._socket_fd = socket_fd
        self._parts = parts
        self._offset = offset
        self._bytes_max = bytes_max
        self._lock = Lock()
        self.sent_bytes = 0
        self.is_blocked = False

    def run(self) -> None:
        """Send until the socket is full, a slice is not cached or `bytes_max` is reached. Thread-safe.

        Sets `sent_bytes`, and `is_blocked` if the socket is full.
        """
        assert send_spans is not None
        with self._lock:
            spans: list[Span] = []
            held = []  # the descriptor budget may suspend these files during the call
            offset, room = self._offset, self._bytes_max
            for part in self._parts:
                if not isinstance(part, FileSlice):
                    spans.append(memoryview(part)[offset:] if offset else part)
                elif room > 0 and (descriptor := open_descriptor(part.leased.file)):
                    held.append(descriptor)
                    length = part.length - offset
                    spans.append((descriptor.fd, part.position + offset, min(length, room)))
                    room -= length
                    if room < 0:
                        break
                else:
                    break
                offset = 0
            self.sent_bytes, self.is_blocked = send_spans(self._socket_fd, spans, self._yields, self._refills)
            if not self.is_blocked and isinstance(stopped := self._stopped_in(spans), FileSlice):
                stopped.leased.missed()

    def _stopped_in(self, spans: list[Span]) -> Part | None:
        left = self.sent_bytes
        for part, span in zip(self._parts, spans, strict=False):
            length = span[2] if isinstance(span, tuple) else len(span)
            if left < length:
                return part
            left -= length
        return None

    def cancel(self) -> None:
        """Wait for a `run` in progress and make a later one send nothing, so descriptors may be closed."""
        with self._lock:
            self._parts = ()
