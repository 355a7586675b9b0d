"""One client connection: it delivers whole requests to a handler, and sends the responses in order.

The event loop calls `receive`, `deliver`, `flush`, `handle_events` and `advance`. The handler sees a
`ClientConnection`. It keeps its own data in `context`, `sasl` and `pipeline`, but every transition below is
in this file. All I/O goes through a `Transport`, so tests need no socket.

    OPEN -- close_after_flush, shutdown --> DRAINING
    OPEN, DRAINING -- close, peer gone, all output sent --> CLOSED

A request is in flight from `_start_request` until `respond`, `complete_without_response` or the close:

    waiting in `_input` -- _deliver_next --> in flight -- deliver --> with the handler
    received whole and alone --> in flight, staged in `loop.received` -- deliver --> with the handler
    with the handler -- pause --> waiting
    staged, but the loop is overloaded -- put_back --> waiting, until `take_turn`

`InputState` and `OutputState` together decide what the socket is polled for (`_interest_now`). Nothing is
read while a whole request waits or output is queued. EPOLLRDHUP then still reports a peer that has left, and
its requests are dropped at once (F31, F33), unless the handler has called `outlive_peer`. The connection then
counts as idle, so that a disk that hangs cannot collect the connections of clients that have given up.
"""

import logging
from collections.abc import Callable, Sequence
from contextlib import suppress
from enum import Enum, auto

from barnabas.base.errors import ProtocolError
from barnabas.base.limits import STEP_US
from barnabas.net.client_information import ClientInformation
from barnabas.net.connection_input import FRAME_OVERHEAD_BYTES, ConnectionInput, InputState
from barnabas.net.connection_memory import ConnectionMemory
from barnabas.net.connection_output import ConnectionOutput, OutputState, release_slices
from barnabas.net.contracts import ConnectionHandler, ConnectionLoop, Part, SaslState, Transport
from barnabas.net.frame_reader import FrameReader
from barnabas.net.listener_traffic import ListenerTraffic
from barnabas.net.pipeline import Pipeline
from barnabas.net.request_budget import RequestBudget
from barnabas.net.slice_copy import SliceCutError, SliceError
from barnabas.net.transfer import SentRecords, Transfer, transfer_of
from barnabas.system.poller import EPOLLERR, EPOLLHUP, EPOLLIN, EPOLLONESHOT, EPOLLOUT, EPOLLRDHUP
from barnabas.system.region import LeasedFile
from barnabas.system.tcp_state import TcpState

log = logging.getLogger(__name__)

REQUESTS_PER_TURN_MAX = 32
"""The most requests of one connection that a loop iteration serves; fewer once STEP_US has passed."""

GATHERED_RESPONSES_MAX = 16
"""Small responses are held back and sent together, for at most this many connections."""

LINGER_READS_MAX = 16
"""The most reads that discard unread input before a graceful close."""

READ_INTEREST = EPOLLIN | EPOLLRDHUP


class ConnectionState(Enum):
    OPEN = auto()
    DRAINING = auto()
    """Accepts no more requests, and closes when its responses are sent."""
    CLOSED = auto()


TRANSITIONS = {
    ConnectionState.OPEN: frozenset((ConnectionState.DRAINING, ConnectionState.CLOSED)),
    ConnectionState.DRAINING: frozenset((ConnectionState.CLOSED,)),
    ConnectionState.CLOSED: frozenset[ConnectionState](),
}


class Connection:
    """A client's socket. It implements `ClientConnection`, which documents the methods for handlers.

    Attributes:
        id: Kafka's local:port-remote:port-number.
        active_ms: when bytes were last transferred, on the loop's clock.
    """

    __slots__ = (
        "_budget",
        "_handler",
        "_input",
        "_interest",
        "_is_processing",
        "_is_scheduled",
        "_loop",
        "_lost",
        "_output",
        "_peer_events",
        "_state",
        "active_ms",
        "bytes_received",
        "bytes_sent",
        "context",
        "fd",
        "frame_bytes_max",
        "has_peer_left",
        "id",
        "idle_bucket",
        "is_token_authenticated",
        "local",
        "memory",
        "number",
        "outlives_peer",
        "peer",
        "pipeline",
        "principal",
        "requests_in_flight",
        "requests_received",
        "sasl",
        "sent_records",
        "traffic",
        "transport",
        "version_requests",
    )  # fmt: skip

    def __init__(
        self,
        *,
        transport: Transport,
        loop: ConnectionLoop,
        handler: ConnectionHandler,
        traffic: ListenerTraffic,
        local: tuple[str, int],
        peer: tuple[str, int],
        number: int,
        budget: RequestBudget | None = None,
    ) -> None:
        self.transport = transport
        self.traffic = traffic
        self.fd = transport.fileno()
        self.local = local
        self.peer = peer
        self.number = number
        self.id = f"{local[0]}:{local[1]}-{peer[0]}:{peer[1]}-{number}"
        self.principal = "User:ANONYMOUS"
        self.is_token_authenticated = False
        self.context: ClientInformation | None = None
        self.sasl: SaslState | None = None
        self.pipeline: Pipeline | None = None
        self.frame_bytes_max = traffic.config.socket_request_max_bytes
        self.requests_in_flight = self.version_requests = 0
        self.outlives_peer = self.has_peer_left = False
        self.sent_records: SentRecords | None = None
        self._lost: Transfer | None = None
        self.active_ms = loop.now_ms
        self.idle_bucket = self.requests_received = self.bytes_received = self.bytes_sent = 0
        self.memory = ConnectionMemory(self, loop)
        self._loop = loop
        self._budget = budget
        self._handler = handler
        self._state = ConnectionState.OPEN
        self._output = ConnectionOutput(transport, loop, traffic, self._wake)
        self._input = ConnectionInput(loop)
        self._interest = READ_INTEREST
        self._peer_events = EPOLLRDHUP  # 0 once the peer's FIN was seen, which epoll would report forever
        self._is_processing = False  # `_process` is on the stack
        self._is_scheduled = False  # the loop will call `advance`

    @property
    def listener_name(self) -> str:
        return self.traffic.config.name

    @property
    def peer_host(self) -> str:
        return self.peer[0]

    @property
    def peer_distinguished_name(self) -> str | None:
        return self.transport.peer_distinguished_name

    @property
    def is_open(self) -> bool:
        return self._state is not ConnectionState.CLOSED

    @property
    def is_busy(self) -> bool:
        """Whether a request is in flight or postponed, or reading is paused. None counts as idle time.

        A request in flight does not count once the peer has stopped sending. One that outlives its peer does
        not count either if unread requests could hide that.
        """
        is_awaited = self.requests_in_flight > 0 and self._peer_events != 0
        if is_awaited and self.outlives_peer and self.input_state is InputState.BLOCKED:
            return not self.transport.may_have_closed()
        return is_awaited or self._input.is_paused or self._input.is_postponed

    @property
    def state(self) -> ConnectionState:
        return self._state

    @property
    def input_state(self) -> InputState:
        return self._input.state(self.requests_in_flight)

    @property
    def has_queued_output(self) -> bool:
        return self._output.queue is not None

    def leased_files(self) -> list[LeasedFile]:
        """Return the files that its unsent responses keep open."""
        return [] if self._output.queue is None else self._output.queue.leased_files()

    def buffer_bytes(self) -> int:
        """Return the heap memory of the waiting input and output."""
        size_bytes = self._input.heap_bytes
        if (queue := self._output.queue) is not None:
            size_bytes += queue.heap_bytes + len(queue) * FRAME_OVERHEAD_BYTES
            size_bytes += self.transport.retry_bytes
        return size_bytes

    def transfer(self) -> Transfer | None:
        if self.sent_records is None or not self.is_open:
            return self._lost
        return self._read_transfer(self.sent_records)

    def _read_transfer(self, sent: SentRecords) -> Transfer | None:
        tcp, now_ms = self.tcp_state(), self._loop.monotonic_ms()
        return transfer_of(sent, tcp, bytes_sent=self.bytes_sent, sent_ms=self.active_ms, now_ms=now_ms)

    def tcp_state(self) -> TcpState | None:
        return self.transport.tcp_state()

    def is_idle_since(self, since_ms: int) -> bool:
        """Return whether no bytes have moved since then, and bring `active_ms` up to date if they have.

        A slow reader can drain the socket's buffer for minutes before the broker may write again.
        """
        if self.active_ms <= since_ms and (tcp := self.tcp_state()) is not None:
            self.active_ms = max(self.active_ms, self._loop.now_ms - tcp.received_ago_ms)
        return self.active_ms <= since_ms

    # Called by the handler

    def note_records(self, size_bytes: int, client_id: str) -> None:
        start = self.bytes_sent + len(self._output.buffer)
        self.sent_records = self._loop.now_ms, start, size_bytes, client_id

    def respond(self, parts: Sequence[Part], when_sent: Callable[[], None] | None = None) -> None:
        output, loop = self._output, self._loop
        is_gathered = output.buffer
        try:
            self.complete_without_response()
            output.add(parts)
        except RuntimeError:
            release_slices(parts)
            raise
        except (SliceError, SliceCutError) as error:
            self._output_failed(error)
            release_slices(parts)  # afterwards, because the file's owner may inspect it
        if output.queue is not None:
            loop.send_gathered()  # small responses do not wait for a large one
            self.flush()
        elif loop.is_gathering:
            if not is_gathered:
                loop.gathered.append(self)
                if len(loop.gathered) >= GATHERED_RESPONSES_MAX:
                    loop.send_gathered()
        elif not self._is_processing:
            self.flush()
        if when_sent is not None:
            output.call_when_sent(when_sent)

    def complete_without_response(self) -> None:
        if not self.requests_in_flight:
            if self.is_open:
                raise RuntimeError(f"{self.id}: no request is in flight")
            return
        self.requests_in_flight -= 1
        if not self.requests_in_flight:
            self.outlives_peer = False
        if self._input.frames is not None:
            self.show_waiting()
        if self._loop.is_stopping or not self._peer_events:
            self._schedule()  # to close
        if self.memory.counted_bytes:
            self.memory.request_done(self.requests_in_flight + 1)

    def defer(self, callback: Callable[[], None]) -> bool:
        # With a closed output, `deliver` must know at once whether the request outlives its peer.
        return not self._output.is_closed and self._loop.defer(callback)

    def outlive_peer(self) -> None:
        self.outlives_peer = self.requests_in_flight > 0

    def end_with_peer(self) -> None:
        if self.outlives_peer:
            self.outlives_peer = False
            self._schedule()

    def deliver_ahead(self) -> None:
        if self._input.frames is not None and not self._loop.is_stopping:
            self._deliver_next()

    def show_waiting(self) -> None:
        # Not delivered here: the caller may be completing the requests of many connections.
        self._input.is_announced = False
        if not self._is_processing and self.input_state is InputState.READY:
            self._schedule()

    def pause(self, frame: memoryview | None = None) -> None:
        if frame is not None:
            self._undeliver(frame)
        self._input.is_paused = True
        self._settle()

    def resume(self) -> None:
        if self._input.is_paused:
            self._input.is_paused = False
            self._wake()

    def request_failed(self, error: Exception) -> None:
        throttle = self._loop.throttle
        if isinstance(error, ProtocolError):
            throttle.warning(log, "Closing connection %s: %s", self.id, error)
        else:
            throttle.exception(
                log,
                "Closing connection %s: unexpected error in a request; please report this",
                self.id,
            )
        self.close(str(error))

    def close(self, reason: str) -> None:
        if self._output.buffer:
            self.flush()
        if self._state is ConnectionState.CLOSED:
            return
        self._stop_input(ConnectionState.CLOSED, reason)
        self.bytes_sent += self._output.close()
        if self.sent_records is not None:
            self._lost = self._read_transfer(self.sent_records)
        self.memory.connection_closed()
        self._loop.forget(self)
        self.transport.close()
        try:
            self._handler.connection_closed(self)
        except Exception:
            self._loop.throttle.exception(
                log, "Connection %s: connection_closed failed; please report this", self.id
            )

    def close_after_flush(self, reason: str) -> None:
        if self._output.buffer:
            self.flush()
        if self._state is ConnectionState.OPEN:
            self._stop_input(ConnectionState.DRAINING, reason)
            self._settle()

    # Called by the loop

    def begin(self) -> None:
        """After opening, schedule a read if TLS buffered request bytes during its handshake."""
        if self.transport.has_unread and self.is_open:
            self._schedule()

    def receive(self) -> None:
        """Read from the socket, unless paused or earlier requests or output still wait.

        If exactly one whole request arrives with none in flight, it is staged in `loop.received` for the loop
        to deliver. Other requests are processed now.
        """
        waiting = self._input
        if waiting.frames is not None or self._output.queue is not None or waiting.is_paused:
            self._settle()
            return
        if waiting.reader is not None:
            self._receive_rest(waiting.reader)
            return
        count = self._read(self._loop.receive_view)
        if not self.requests_in_flight:
            frame, count = waiting.lone_frame(
                count, self.frame_bytes_max, None if self._budget else self._read
            )
            if frame is not None:
                self._start_request()
                self._loop.received.append((self, frame))
                return
        if count and self.is_open:
            allows_empty = self.sasl is not None and self.sasl.expects_empty_frame
            self._input_grew(waiting.split(count, self.frame_bytes_max, allows_empty))

    def deliver(self, frame: memoryview) -> None:
        """Pass a request to the handler, unless the connection has closed since it was received."""
        if self.requests_in_flight:
            try:
                self._handler.request_received(self, frame)
            except Exception as error:
                self.request_failed(error)
            if self._output.is_closed:
                self._settle()

    def put_back(self, frame: memoryview) -> None:
        """Keep a staged request, which the loop has postponed, until `take_turn`."""
        self._undeliver(frame)
        self._input.is_postponed = True
        self._settle()

    def take_turn(self) -> None:
        """Deliver the request that was postponed."""
        self._input.is_postponed = False
        self._process(has_turn=True)

    def flush(self) -> None:
        output = self._output
        had_queue = output.queue is not None
        try:
            if sent := output.flush(self.active_ms):
                self.bytes_sent += sent
                self.active_ms = self._loop.now_ms
        except (OSError, SliceError, SliceCutError) as error:
            self._output_failed(error)
        if had_queue or output.queue is not None or output.is_closed:
            self._settle()

    def handle_events(self, mask: int) -> None:
        """Handle poll events other than a plain EPOLLIN."""
        is_abandoned = self._is_abandoned_without_peer()
        if mask & (EPOLLERR | EPOLLHUP):
            if is_abandoned or self._input.is_paused or self._output.queue is not None:
                self._peer_left("the peer disconnected")
            elif self.input_state in (InputState.BLOCKED, InputState.POSTPONED):
                self._peer_events = 0
                self._watch(EPOLLONESHOT)  # with any other interest, even none, epoll keeps reporting a reset
            else:
                self.receive()  # its last requests are still served
        elif mask & EPOLLOUT:
            self._process()
            self.active_ms = self._loop.now_ms  # the peer has read, even if a long TLS write is unfinished
        elif self.requests_in_flight and self.outlives_peer:
            self._defer_end_of_stream()
        elif mask & EPOLLIN:
            self.receive()
        elif is_abandoned:
            self._peer_left("the peer closed the connection with a request in flight")
        else:  # it may have closed only its sending half, and still read its responses
            self._peer_events = 0
            self._settle()

    def advance(self) -> None:
        """Read input that TLS has buffered, or else send queued output and deliver waiting requests."""
        self._is_scheduled = False
        if self._has_unread_input():
            self._watch(READ_INTEREST)  # a pause may have ended
            self.receive()
        else:
            self._process()

    def begin_stopping(self) -> None:
        """At shutdown, close once the output is sent. With requests in flight, their completion does that."""
        if self.requests_in_flight:
            return
        if self.requests_received <= self.version_requests:
            # franz-go takes the end of such a stream for missing credentials, and fails its buffered records.
            self.transport.reset_on_close()
            self.close("the broker is shutting down")
        else:
            self.close_after_flush("the broker is shutting down")

    # Input

    def _read(self, into: memoryview) -> int:
        """Receive into a buffer and return the count; 0 if nothing is ready or the connection has ended."""
        transport = self.transport
        try:
            count = transport.receive_into(into)
        except BlockingIOError:
            if transport.wants_room:
                self._watch(EPOLLOUT | EPOLLRDHUP)
            return 0
        except OSError as error:
            self._peer_left(f"receiving failed: {error}")
            return 0
        if count:
            self.active_ms = self._loop.now_ms
            self.bytes_received += count
            self.traffic.reads += 1
            if transport.has_unread:
                self._schedule()
        elif self.requests_in_flight and self.outlives_peer and self._interest & EPOLLIN:
            self._defer_end_of_stream()
        else:
            where = "" if self._input.reader is None else " in the middle of a request"
            self._peer_left(f"the peer closed the connection{where}")
        return count

    def _defer_end_of_stream(self) -> None:
        """Stop reading until the request in flight is complete: TLS cannot send after reading a FIN."""
        self._peer_events = 0
        self._watch(0 if self._output.queue is None else self._interest & EPOLLOUT)

    def _receive_rest(self, reader: FrameReader) -> None:
        """Read more of an incomplete request, or pause if it must wait for queued.max.request.bytes."""
        budget = self._budget
        if budget is not None and (length := reader.large_frame_bytes) and not budget.reserve(self, length):
            self.pause()
        elif (has_work := self._input.read_rest(reader, self._read)) is not None:
            self._input_grew(has_work)

    def _input_grew(self, has_work: bool) -> None:
        if has_work:
            self._loop.handle_received()  # requests of other connections that arrived earlier
            self._process()
        else:
            self.memory.count()

    def _has_unread_input(self) -> bool:
        """Return whether TLS has buffered input, unseen by the poller, that may be read now."""
        return (
            self.transport.has_unread
            and self.input_state is InputState.READING
            and self._output.queue is None
            and self._state is ConnectionState.OPEN
            and not self._loop.is_stopping
        )

    def _stop_input(self, state: ConnectionState, reason: str) -> None:
        assert state in TRANSITIONS[self._state], f"{self.id}: {self._state} -> {state}"
        self._state = state
        log.debug("%s connection %s: %s", "Draining" if self.is_open else "Closing", self.id, reason)
        self.requests_in_flight, self.pipeline = 0, None
        self._input.discard()
        if self._budget is not None:
            self._budget.release(self)

    # Scheduling

    def _process(self, *, has_turn: bool = False) -> None:
        """Send queued output, then deliver waiting requests up to this iteration's limit."""
        if self._is_processing:
            return
        self._is_processing = True
        output, loop = self._output, self._loop
        if output.queue is not None:
            self.flush()
        requests_left, until_ms = REQUESTS_PER_TURN_MAX, loop.monotonic_ms() + STEP_US // 1000
        while (
            (frames := self._input.frames) is not None and output.queue is None and not self._input.is_paused
        ):
            if self.requests_in_flight and not self._input.is_announced:
                self._announce(frames[0])
            elif self.requests_in_flight or not requests_left or loop.is_stopping or self._input.is_postponed:
                break
            elif not has_turn and loop.postpone(self, frames[0]):
                self._input.is_postponed = True
            else:
                has_turn = True
                self._deliver_next()
                requests_left = requests_left - 1 if loop.monotonic_ms() <= until_ms else 0
        if output.buffer:
            self.flush()
        self._is_processing = False
        self._settle()

    def _deliver_next(self) -> None:
        frame = self._input.take()
        self._start_request()
        if self._budget is not None:
            self._budget.release(self)
        self.deliver(frame)

    def _undeliver(self, frame: memoryview) -> None:
        self._input.put_back(frame)
        self.requests_received -= 1
        self.requests_in_flight -= 1

    def _start_request(self) -> None:
        self.requests_received += 1
        self.requests_in_flight += 1

    def _announce(self, frame: memoryview) -> None:
        self._input.is_announced = True
        try:
            self._handler.request_waiting(self, frame)
        except Exception as error:
            self.request_failed(error)

    def _settle(self) -> None:
        """Close a finished or failed connection; otherwise update polling and schedule pending work."""
        if self._is_processing or not self.is_open:
            return
        input_state, output_state = self.input_state, self._output.state
        if output_state is OutputState.CLOSED and self._is_abandoned_without_peer():
            self._peer_left("the peer disconnected")
        elif self._output.queue is not None:
            if output_state is OutputState.YIELDED:
                self._schedule()
            elif not self._is_scheduled:  # two system calls saved
                self._watch(self._interest_now(input_state, output_state))
        elif (failure := self._input.failure) is not None:
            self.request_failed(failure)
        elif not self.requests_in_flight and (
            self._state is ConnectionState.DRAINING or self._loop.is_stopping
        ):
            self._finish()
        else:
            if input_state is InputState.READY or self._has_unread_input():
                self._schedule()
            self._watch(self._interest_now(input_state, output_state))
        self.memory.count()

    def _interest_now(self, input_state: InputState, output_state: OutputState) -> int:
        if output_state in (OutputState.BLOCKED, OutputState.OFF_LOOP):
            peer_events = self._peer_events if self._state is ConnectionState.OPEN else 0
            return peer_events | (EPOLLOUT if output_state is OutputState.BLOCKED else 0)
        if input_state in (InputState.READING, InputState.READY):
            return READ_INTEREST
        if self._is_abandoned_without_peer():
            return EPOLLRDHUP
        return self._peer_events if input_state is InputState.BLOCKED else 0

    def _is_abandoned_without_peer(self) -> bool:
        """Return whether a request is in flight that a disconnect would cancel, with all later ones."""
        return self.requests_in_flight > 0 and not self.outlives_peer and not self._input.is_paused

    def _watch(self, interest: int) -> None:
        if interest != self._interest:
            self._interest = interest
            self._loop.watch(self, interest)

    def _schedule(self) -> None:
        if not self._is_scheduled:
            self._is_scheduled = True
            self._loop.advance_soon(self)

    def _wake(self) -> None:
        """Restart the idle timer and schedule processing, after a pause, a disk read or a threaded send."""
        self.active_ms = self._loop.now_ms
        self._schedule()

    # Closing

    def _peer_left(self, reason: str) -> None:
        self.has_peer_left = True
        self.close(reason)

    def _finish(self) -> None:
        """Close gracefully, so that the last response arrives."""
        if self._output.buffer:
            self._schedule()
            return
        if not self._output.is_closed:
            try:
                self.transport.finish_sending()
            except BlockingIOError:
                self._watch(EPOLLOUT)
                return
            # Closing with unread bytes makes the kernel send a reset, which may overtake the response.
            with suppress(OSError):
                for _ in range(LINGER_READS_MAX):
                    if self.transport.receive_into(self._loop.receive_view) == 0:
                        break
        self.close("all responses were sent")

    def _output_failed(self, error: OSError | SliceError | SliceCutError) -> None:
        if isinstance(error, BrokenPipeError | ConnectionResetError):
            # Keep reading: a producer with acks=0 may have sent its last requests and left.
            log.debug("Connection %s accepts no more responses: %s", self.id, error)
            self.bytes_sent += self._output.close()
        elif isinstance(error, OSError):
            self.close(f"sending failed: {error}")
        else:  # a response that has begun cannot report an error
            self._loop.throttle.warning(log, "Closing connection %s: %s", self.id, error)
            if isinstance(error, SliceError):
                self._loop.slice_failed(error.failed, error.cause)
            self.close(str(error))
