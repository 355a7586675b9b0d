"""Reads and encrypts the first parts of a large response on a sender thread, where sendfile cannot be used.

Reading and encrypting release the GIL. Parts are packed into one buffer, so that every TLS record is full.
This never waits. Like `BulkSend`, it leaves a slice that it cannot read at once to `OutputQueue`.

The thread owns the connection's TLS state meanwhile: a connection reads nothing while it has queued output,
and a close first waits in `cancel`.
"""

from collections.abc import Iterator, Sequence
from threading import Lock

from barnabas.net.contracts import Part, Transport
from barnabas.system.features import LINUX_LIBC
from barnabas.system.region import FileSlice


class CopiedSend:
    """A `ThreadedSend` of about `bytes_max` bytes of `parts`, from `offset` in the first.

    Args:
        piece_bytes: what it copies and encrypts at a time.
        yields: yield the CPU after each piece, trading throughput for the latency of small requests.
    """

    is_copied = True

    def __init__(
        self,
        transport: Transport,
        parts: Sequence[Part],
        offset: int,
        bytes_max: int,
        piece_bytes: int,
        *,
        yields: bool,
    ) -> None:
        self._transport = transport
        self._yields = yields
        self._parts = parts
        self._offset = offset
        self._bytes_max = bytes_max
        self._buffer = memoryview(bytearray(piece_bytes))
        self._lock = Lock()
        self.sent_bytes = 0
        self.is_blocked = False
        self.error: OSError | None = None

    def run(self) -> None:
        with self._lock:
            if not self._parts:
                return
            try:
                self._transport.cork(True)
                self._send()
                self._transport.cork(False)
            except OSError as error:
                self.error = error

    def cancel(self) -> None:
        """Wait for the piece that is being sent, and let no other follow."""
        self._bytes_max = 0
        with self._lock:
            self._parts, self.error = (), None  # its traceback refers to this object

    def _send(self) -> None:
        for piece in self._pieces():
            try:
                sent = self._transport.send(piece)
            except BlockingIOError:
                sent = 0
            self.sent_bytes += sent
            self.is_blocked = sent < len(piece)
            # The retry of a TLS write can also be longer than the piece.
            if sent != len(piece) or self.sent_bytes >= self._bytes_max:
                return
            if self._yields and LINUX_LIBC is not None:
                LINUX_LIBC.sched_yield()  # os.sched_yield can keep the GIL

    def _pieces(self) -> Iterator[memoryview]:
        buffer, filled, offset = self._buffer, 0, self._offset
        for part in self._parts:
            length = len(part)
            while offset < length and (
                count := self._copy(part, offset, buffer[filled : filled + length - offset])
            ):
                offset, filled = offset + count, filled + count
                if filled == len(buffer):
                    yield buffer
                    filled = 0
            if offset < length:
                break
            offset = 0
        if filled:
            yield buffer[:filled]

    def _copy(self, part: Part, offset: int, into: memoryview) -> int:
        """Return how many bytes could be copied without waiting or verifying."""
        if not isinstance(part, FileSlice):
            into[:] = memoryview(part)[offset : offset + len(into)]
            return len(into)
        if not part.leased.is_plain or part.guard is not None:
            return 0
        try:
            count = part.try_read_into(offset, into)
        except OSError:
            return 0
        return count or 0
