"""The responses of one connection that the socket has not accepted yet.

Small responses are joined in a buffer, which one system call sends. A large response, or what that call
leaves unsent, goes to an `OutputQueue`. An idle connection has neither.
"""

from collections.abc import Callable, Sequence
from enum import Enum, auto
from struct import Struct

from barnabas.net.contracts import ConnectionLoop, Part, Transport
from barnabas.net.listener_traffic import ListenerTraffic
from barnabas.net.output import (
    BULK_TURN_BYTES,
    COPY_ALL,
    JOIN_BYTES_MAX,
    SHARED_TURN_BYTES,
    THREAD_BYTES_MIN,
    OutputQueue,
    Progress,
)
from barnabas.net.slice_copy import copy_head
from barnabas.system.region import FileSlice

SMALL_RESPONSES_MS = 1000
"""For this long after any small response, large responses get a smaller share of each loop iteration."""

WARM_MS_MAX = 1000
"""After the peer has accepted nothing for this long, its response may have left the page cache."""

_pack_length = Struct(">i").pack


class OutputState(Enum):
    """What a connection's output waits for."""

    IDLE = auto()
    BUFFERED = auto()
    """The end of the current batch of requests, when buffered small responses are sent."""
    YIELDED = auto()
    """The next loop iteration."""
    BLOCKED = auto()
    """Room in the socket."""
    OFF_LOOP = auto()
    """A disk read or a sender thread."""
    CLOSED = auto()
    """Nothing: responses are discarded."""


class ConnectionOutput:
    """Frames responses and sends them in order.

    Args:
        resume: called when sending can continue after a disk read or a sender thread.

    Attributes:
        buffer: small responses with their lengths. Empty while there is a queue.
    """

    __slots__ = (
        "_loop", "_progress", "_resume", "_traffic", "_transport", "_when_sent", "buffer", "is_closed",
        "queue",
    )  # fmt: skip

    def __init__(
        self, transport: Transport, loop: ConnectionLoop, traffic: ListenerTraffic, resume: Callable[[], None]
    ) -> None:
        self._transport = transport
        self._loop = loop
        self._traffic = traffic
        self._resume: Callable[[], None] | None = resume
        self._progress = Progress.DONE
        self._when_sent: tuple[Callable[[], None], ...] = ()
        self.buffer = b""
        self.queue: OutputQueue | None = None
        self.is_closed = False

    @property
    def state(self) -> OutputState:
        if self.is_closed:
            return OutputState.CLOSED
        if self.queue is None:
            return OutputState.BUFFERED if self.buffer else OutputState.IDLE
        if self.queue.is_reading or self.queue.is_sending:
            return OutputState.OFF_LOOP
        return OutputState.BLOCKED if self._progress is Progress.BLOCKED else OutputState.YIELDED

    @property
    def waiting_bytes(self) -> int:
        return len(self.buffer) if self.queue is None else self.queue.waiting_bytes

    def add(self, parts: Sequence[Part]) -> None:
        """Append a response, adding its length prefix, and take ownership of its slices.

        Raises:
            SliceError, SliceCutError: a slice cannot be read. The slices still belong to the caller.
        """
        if self.is_closed:
            release_slices(parts)
            return
        if self.queue is None:
            if len(parts) != 1 or type(parts[0]) is not bytes:
                parts = self._join_head(parts)
            body: bytes = parts[0]  # type: ignore[assignment]
            if len(parts) == 1 and len(self.buffer) + len(body) <= JOIN_BYTES_MAX:
                self.buffer += _pack_length(len(body)) + body
                return
        self._enqueue([_pack_length(sum(map(len, parts))), *parts])

    def call_when_sent(self, callback: Callable[[], None]) -> None:
        """Call `callback` once all output is sent, now if there is none. `close` cancels the call."""
        if self.buffer or self.queue is not None:
            self._when_sent += (callback,)
        else:
            callback()

    def flush(self, active_ms: int) -> int:
        """Send as much as the socket and the per-iteration limit allow, and return the bytes sent.

        `active_ms` is when the connection last transferred bytes. Raises as `OutputQueue.send`.
        """
        try:
            if self.queue is not None:
                return self._flush_queue(self.queue, active_ms)
            data, self.buffer = self.buffer, b""
            if not data:
                return 0
            self._traffic.output.sends += 1
            try:
                sent = self._transport.send(data)
            except BlockingIOError:
                sent = 0
            self._loop.small_answer_ms = self._loop.now_ms
            if sent < len(data):
                self._traffic.output.partial_sends += 1
                self._enqueue([memoryview(data)[sent:]])
                self._progress = Progress.BLOCKED
            return sent
        finally:
            if self.queue is None:
                callbacks, self._when_sent = self._when_sent, ()
                for callback in callbacks:
                    callback()

    def close(self) -> int:
        """Discard all output, now and later. Return the bytes sent that no `flush` has reported yet."""
        queue, self.queue = self.queue, None
        self.is_closed, self.buffer, self._when_sent, self._resume = True, b"", (), None
        if queue is None:
            return 0
        queue.discard()
        return queue.unreported_bytes

    def _join_head(self, parts: Sequence[Part]) -> list[Part]:
        loop, traffic = self._loop, self._traffic
        pieces, slices, staged_bytes = copy_head(
            parts, loop.staging[:JOIN_BYTES_MAX], traffic.zero_copy_min_bytes, loop.cold_reads
        )
        traffic.output.staged_bytes += staged_bytes
        for part in slices:
            part.release()
        return [b"".join(pieces), *parts[len(pieces) :]]

    def _enqueue(self, parts: Sequence[Part]) -> None:
        if self.queue is None:
            traffic = self._traffic
            self.queue = OutputQueue(
                self._transport,
                staging=self._loop.staging[: traffic.staging_bytes],
                zero_copy_min_bytes=traffic.zero_copy_min_bytes if self._transport.zero_copy else COPY_ALL,
                counters=traffic.output,
                cold_reads=self._loop.cold_reads,
                resume=self._resume,
                run_sender=traffic.run_sender,
                has_small_buffer=0 < traffic.config.socket_send_buffer_bytes < THREAD_BYTES_MIN,
            )
            parts, self.buffer = [self.buffer, *parts], b""
        self.queue.extend(parts)

    def _flush_queue(self, queue: OutputQueue, active_ms: int) -> int:
        now_ms = self._loop.now_ms
        if now_ms - active_ms > WARM_MS_MAX:
            queue.forget_cached()
        is_shared = now_ms - self._loop.small_answer_ms <= SMALL_RESPONSES_MS
        self._progress = queue.send(SHARED_TURN_BYTES if is_shared else BULK_TURN_BYTES)
        sent, queue.unreported_bytes = queue.unreported_bytes, 0
        if self._progress is Progress.DONE:
            self.queue = None
        return sent


def release_slices(parts: Sequence[Part]) -> None:
    """Release the slices of a response that will not be sent."""
    for part in parts:
        if isinstance(part, FileSlice):
            part.release()
