"""The interfaces between `net` and its callers. They are protocols, so that test doubles need no socket."""

from collections.abc import Callable, Container, Sequence
from typing import TYPE_CHECKING, Protocol

from barnabas.system.region import FileSlice

if TYPE_CHECKING:
    from barnabas.net.client_information import ClientInformation
    from barnabas.net.connection import Connection
    from barnabas.net.connection_memory import ConnectionMemory
    from barnabas.net.frame_memory import FrameMemory
    from barnabas.net.listener_traffic import ListenerTraffic
    from barnabas.net.log_throttle import LogThrottle
    from barnabas.net.memory_limit import MemoryLimit
    from barnabas.net.pipeline import Pipeline
    from barnabas.net.transfer import SentRecords, Transfer
    from barnabas.protocol import messages
    from barnabas.system.cold_reads import ColdReads
    from barnabas.system.tcp_state import TcpState

Part = bytes | bytearray | memoryview | FileSlice


class SaslState(Protocol):
    """A connection's SASL authentication state; see `handlers/authentication.py:SaslSession`."""

    is_authenticated: bool
    is_permanent: bool
    is_redelivering: bool
    last_api_key: int

    @property
    def expects_empty_frame(self) -> bool: ...

    def admit(self, frame: memoryview) -> bool: ...

    def handshake(self, mechanism: str, version: int, reply: Callable[[messages.Message], None]) -> None: ...

    def authenticate(
        self, message: bytes, reply: Callable[[messages.SaslAuthenticateResponse], None]
    ) -> None: ...

    def end_if_deleted(self, users: Container[str]) -> bool: ...

    def remaining_ms(self) -> int: ...

    def close(self) -> None: ...


class ClientConnection(Protocol):
    """A connection as request handlers see it. The default methods are for one without a socket.

    Attributes:
        requests_in_flight: delivered and not yet completed; more than one only after `deliver_ahead`.
        outlives_peer: between `outlive_peer` and the completion of all requests in flight. Read-only.
        context: set by ApiVersions.
        version_requests: counted by ApiVersions.
        is_token_authenticated: the client logged in with a delegation token.
        sasl: None unless the listener requires a login.
        pipeline: orders the responses of waiting Produce requests; None without any.
        memory, traffic: None for a connection without a socket.
        has_peer_left: the peer closed or reset the connection, or TCP gave up on it.
        sent_records: its last response with records; see `note_records`.
        frame_bytes_max: the largest request that it accepts.
    """

    id: str
    principal: str = "User:ANONYMOUS"
    is_token_authenticated: bool = False
    requests_in_flight: int = 0
    version_requests: int = 0
    outlives_peer: bool = False
    context: ClientInformation | None = None
    sasl: SaslState | None = None
    pipeline: Pipeline | None = None
    has_peer_left: bool = False
    sent_records: SentRecords | None = None
    frame_bytes_max: int = 0

    def __hash__(self) -> int:
        return id(self)

    @property
    def listener_name(self) -> str: ...

    @property
    def peer_host(self) -> str: ...

    @property
    def is_open(self) -> bool:
        """Whether a response can still be sent."""

    @property
    def memory(self) -> ConnectionMemory | None:
        return None

    @property
    def traffic(self) -> ListenerTraffic | None:
        return None

    @property
    def peer_distinguished_name(self) -> str | None:
        """The subject of the client's TLS certificate, formatted as in Java; None without one."""
        return None

    def note_records(self, size_bytes: int, client_id: str) -> None:  # noqa: ARG002
        """Note that the next response has this many bytes of records, so that `transfer` can follow it."""
        return

    def transfer(self) -> Transfer | None:
        """Return the last response with records if it has not arrived, or had not at the close."""
        return None

    def tcp_state(self) -> TcpState | None:
        """Return what the kernel knows about the bytes sent, if it tells. That takes two system calls."""
        return None

    def respond(self, parts: Sequence[Part], when_sent: Callable[[], None] | None = None) -> None:
        """Complete the oldest request in flight with a response. The connection may close during the call.

        Args:
            parts: the response without its length, at most 2 GiB. Its slices are always released.
            when_sent: called once the socket has accepted all of it or is found closed, but not if the
                connection closes while the response is queued.

        Raises:
            RuntimeError: the connection is open and has no request in flight.
        """

    def complete_without_response(self) -> None:
        """Complete the oldest request in flight without sending anything (acks=0)."""

    def close(self, reason: str, /) -> None:
        """Close now and drop queued output. The first call invokes `connection_closed` before it returns."""

    def close_after_flush(self, reason: str) -> None:
        """Drop all requests, including those in flight, and close once the responses so far are sent."""
        self.close(reason)

    def request_failed(self, error: Exception) -> None:
        """Close because of an exception in a deferred request, as if `request_received` had raised it."""
        raise error

    def defer(self, callback: Callable[[], None]) -> bool:  # noqa: ARG002
        """Schedule `callback` after the batch of requests that the loop is delivering; return whether it did.

        Only from `request_received`. Equal callbacks run once. On False, serve the request now.
        """
        return False

    def flush(self) -> None:
        """Send buffered responses now, instead of at the end of the loop's batch of requests."""
        return

    def outlive_peer(self) -> None:
        """Keep the connection open if the peer half-closes, until the requests in flight are complete."""
        return

    def end_with_peer(self) -> None:
        """Undo `outlive_peer`, and close soon if the peer has already half-closed."""
        return

    def deliver_ahead(self) -> None:
        """Deliver the waiting request now, although an earlier one is still in flight.

        Only from `request_waiting`. The handler must respond in request order.
        """
        raise RuntimeError(f"{self.id}: no request is waiting")

    def show_waiting(self) -> None:
        """Call the handler's `request_waiting` again, if a request waits behind one in flight."""
        return

    def pause(self, frame: memoryview | None = None) -> None:  # noqa: ARG002
        """Neither read nor deliver requests until `resume`.

        Args:
            frame: the request just delivered, which is then delivered again.
        """
        raise RuntimeError(f"{self.id} cannot be paused")

    def resume(self) -> None:
        """End a pause, if there is one."""
        return


def has_socket(connection: ClientConnection) -> bool:
    """Only then does it need the members about its socket, which a test double may leave out."""
    return getattr(connection, "traffic", None) is not None


class ConnectionHandler(Protocol):
    """Serves the requests of a listener's connections, on the loop's thread.

    An exception from a callback closes that connection. A ProtocolError is logged as the peer's error, and
    any other as an internal error.
    """

    def connection_opened(self, connection: ClientConnection) -> None:
        """Called for each accepted connection; the handler may close it here."""

    def request_received(self, connection: ClientConnection, frame: memoryview) -> None:
        """Serve a request, now or later.

        Args:
            frame: the request without its length, in writable memory that is valid while it is referenced.
        """

    def request_waiting(self, connection: ClientConnection, frame: memoryview) -> None:
        """Called when a whole request has arrived while an earlier one is in flight (F33).

        Once per waiting request, and again after `show_waiting`. The handler may complete the request
        in flight or call `deliver_ahead`.
        """

    def connection_closed(self, connection: ClientConnection) -> None:
        """Called exactly once when an opened connection closes, so that its state can be dropped (F31)."""


class Timer(Protocol):
    def cancel(self) -> object:
        """Cancel the call; harmless after it has run."""


class Timers(Protocol):
    """The loop's timers, such as a `TimerWheel`."""

    def add(self, deadline_ms: int, callback: Callable[[], None]) -> Timer:
        """Call `callback` in the first `advance` at or after `deadline_ms`."""

    def next_deadline_ms(self) -> int | None:
        """Return when to advance next; None without timers."""

    def advance(self, now_ms: int, fires_max: int | None = None) -> int:
        """Fire at most `fires_max` due timers and return how many."""


class Task(Protocol):
    """Work on a request that continues after its connection has closed."""

    def abort(self) -> None:
        """Stop the work on the request and free its memory."""


class Transport(Protocol):
    """A plaintext or TLS socket.

    No call blocks: it raises BlockingIOError instead, or another OSError if the peer is gone. After a partial
    send, the next one must offer at least the bytes that were left, starting with them. TLS may then
    return the size of the earlier, longer send.
    """

    @property
    def zero_copy(self) -> bool:
        """Whether `send_file` works."""

    @property
    def has_unread(self) -> bool:
        """Whether received bytes are buffered where the poller does not see them."""

    @property
    def wants_room(self) -> bool:
        """Whether receiving can continue only once the socket is writable."""

    @property
    def peer_distinguished_name(self) -> str | None:
        """The subject of the peer's certificate (RFC 2253); None without one."""

    @property
    def retry_bytes(self) -> int:
        """The size of the copy that it keeps for an unfinished write."""

    def fileno(self) -> int:
        """Return the descriptor to poll."""

    def receive_into(self, buffer: bytearray | memoryview, /) -> int:
        """Read into `buffer` and return the byte count; 0 at the end of the stream."""

    def send(self, data: bytes | bytearray | memoryview, /) -> int:
        """Send, and return how many bytes the socket accepted."""

    def send_parts(self, parts: Sequence[bytes | bytearray | memoryview], more: bool) -> int:
        """Send several buffers; return the bytes accepted. With `more`, later bytes may share the packet."""

    def send_file(self, fd: int, position: int, length: int) -> int:
        """Send a file range from the page cache and return the bytes sent; 0 if the file ends before it."""

    def cork(self, on: bool) -> None:
        """Set or clear TCP_CORK, which holds back partial packets."""

    def may_have_closed(self) -> bool:
        """Return whether the peer has closed, or unread bytes could hide that it has."""

    def tcp_state(self) -> TcpState | None:
        """Return what the kernel knows about the bytes sent, if it tells."""

    def finish_sending(self) -> None:
        """Close the sending half. The only error is BlockingIOError: retry when the socket is writable."""

    def reset_on_close(self) -> None:
        """Make `close` reset the connection instead of ending its stream."""

    def close(self) -> None:
        """Close the descriptor; harmless when repeated."""


class ThreadedSend(Protocol):
    """One send of a connection's queued output on a sender thread: a `BulkSend` or a `CopiedSend`.

    The caller must keep the socket open and the slices leased until it has run or is cancelled.

    Attributes:
        is_copied: whether slices pass through memory instead of sendfile.
        is_blocked: it stopped because the socket was full.
        error: of the socket. It may have taken more than `sent_bytes`, so the response cannot continue.
    """

    is_copied: bool
    sent_bytes: int
    is_blocked: bool
    error: OSError | None

    def run(self) -> None:
        """Send without waiting, up to a limit or a slice that is not in the page cache."""

    def cancel(self) -> None:
        """Wait for a `run` in progress, and make a later one send nothing."""


class ConnectionLoop(Protocol):
    """The event loop, as a connection sees it.

    Attributes:
        small_answer_ms: when any connection last sent a small response.
        receive_buffer, staging: shared buffers for requests and for copied file slices.
        receive_view: the part of `receive_buffer` that an ordinary read fills.
        login_memory: a separate limit for connections that have not logged in, so they cannot evict others.
        cold_reads: reads slices into the page cache (F44); with None, the loop waits for the disk.
        received: requests of the current batch that are yet to be delivered.
        is_gathering: whether small responses wait for `send_gathered`.
        gathered: the connections that have such responses.
    """

    now_ms: int
    small_answer_ms: int
    receive_buffer: bytearray
    receive_view: memoryview
    staging: memoryview
    frame_memory: FrameMemory
    memory: MemoryLimit
    login_memory: MemoryLimit
    monotonic_ms: Callable[[], int]
    throttle: LogThrottle
    is_stopping: bool
    cold_reads: ColdReads | None
    received: list[tuple[Connection, memoryview]]
    is_gathering: bool
    gathered: list[Connection]

    def defer(self, callback: Callable[[], None]) -> bool:
        """See `ClientConnection.defer`."""

    def handle_received(self) -> None:
        """Deliver the received requests and send their responses."""

    def send_gathered(self) -> None:
        """Send the small responses that connections held back while a batch of requests was served."""

    def postpone(self, connection: Connection, frame: memoryview) -> bool:
        """Return False to serve a request now. If True, the loop calls the connection's `take_turn` later."""

    def watch(self, connection: Connection, interest: int) -> None:
        """Change the events for which a connection is polled."""

    def advance_soon(self, connection: Connection) -> None:
        """Call the connection's `advance` before the loop next waits."""

    def forget(self, connection: Connection) -> None:
        """Unregister a closed connection."""

    def slice_failed(self, failed: FileSlice, cause: OSError) -> None:
        """Report that a slice's file could not be read (F43)."""
