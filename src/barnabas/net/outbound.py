"""A connection that this broker opens to another node: name lookup, TCP, TLS, then frames."""

from __future__ import annotations

import errno
import math
import socket
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from barnabas.net.address_cache import Candidate
from barnabas.net.contracts import Transport
from barnabas.net.frame_reader import FrameReader
from barnabas.net.transport import PlaintextTransport
from barnabas.system.poller import EPOLLIN, EPOLLOUT
from barnabas.system.sockets import CONNECTING, bounded_silence_ms, error_of, probe_when_idle

if TYPE_CHECKING:
    import ssl

    from barnabas.net.reactor import Reactor

_RESPONSE_BYTES_MAX: Final = 2**31 - 1

_LOOKUP_WAIT_MS: Final = 200
"""After this long without the result of its lookup, a connection uses the last known addresses."""

_SILENCE_CHECK_MS_MIN: Final = 500


class OutboundConnection:
    """A client connection that connects once. Its owner must enforce timeouts and reconnect.

    Args:
        on_frame: receives each response without its length.
        on_lost: receives the reason, at most once, never after `close` and never from inside `send`.
        receive_buffer_bytes: -1 leaves the socket buffer to the kernel.
        silence_ms: the connection is lost once the peer's host acknowledges nothing for this long.
    """

    def __init__(
        self,
        reactor: Reactor,
        address: tuple[str, int],
        on_frame: Callable[[memoryview], None],
        on_lost: Callable[[str], None],
        *,
        tls: ssl.SSLContext | None = None,
        receive_buffer_bytes: int = -1,
        silence_ms: int = 10_000,
    ) -> None:
        self._reactor = reactor
        self._address = address
        self._on_frame = on_frame
        self._on_lost = on_lost
        self._tls = tls
        self._receive_buffer_bytes = receive_buffer_bytes
        self._silence_ms = bounded_silence_ms(silence_ms)
        self._candidates: list[Candidate] = []
        self._chosen: Candidate | None = None
        self._has_response = False
        self._progress_ms = -math.inf
        self._socket: socket.socket | Transport | None = None
        self._transport: Transport | None = None  # once frames can be sent
        self._interest = 0
        self._unsent = bytearray()
        self._reader = FrameReader(_RESPONSE_BYTES_MAX, reactor.frame_memory)
        self._is_closed = False
        self._lookup_timer = reactor.call_later(_LOOKUP_WAIT_MS, self._use_known_addresses)
        self._silence_timer = reactor.call_later(self._silence_ms, self._check_silence)
        if not reactor.addresses.has_just_moved(address, reactor.now_ms):
            reactor.addresses.refresh(address, self._looked_up)

    def send(self, frame: bytes) -> None:
        """Send a request that already has its length prefix, now or once connected."""
        self._unsent += frame
        if self._transport is not None:
            try:
                self._flush(self._transport)
            except OSError:
                self._watch(EPOLLOUT, self._exchange)  # which hits the error again and reports it

    def since_progress_ms(self) -> float:
        """Return the time since a frame was last sent or received in part; infinite if none ever was."""
        return self._reactor.monotonic_ms() - self._progress_ms

    def close(self) -> None:
        """Drop the connection and whatever is unsent."""
        self._is_closed = True
        self._silence_timer.cancel()
        self._lookup_timer.cancel()
        self._reactor.addresses.stop_waiting(self._address, self._looked_up)
        self._reader.discard()
        self._close_socket()

    def _close_socket(self) -> None:
        if self._socket is not None:
            self._reactor.unwatch_socket(self._socket.fileno())
            self._socket.close()
            if self._chosen is not None and not self._has_response:
                self._reactor.addresses.demote(self._address, self._chosen)
        self._socket = self._transport = None

    def _fail(self, error: Exception | None) -> None:
        if not self._is_closed:
            self.close()
            self._on_lost(getattr(error, "strerror", None) or str(error))

    def _check_silence(self) -> None:
        """Fail if the peer's host does not acknowledge what was sent. Keepalives cover only an idle socket.

        TCP_USER_TIMEOUT would also close a live peer that leaves a large request unread, as a node does
        during a pause or while it serves the previous request.
        """
        state = self._transport.tcp_state() if self._transport else None
        left_ms = self._silence_ms - (state.acknowledged_ago_ms if state else 0)
        if state and left_ms <= 0 and state.timeouts and state.sent_ago_ms < state.acknowledged_ago_ms:
            self._fail(error_of(errno.ETIMEDOUT))
        else:
            wait_ms = max(left_ms, _SILENCE_CHECK_MS_MIN)
            self._silence_timer = self._reactor.call_later(wait_ms, self._check_silence)

    def _watch(self, interest: int, on_ready: Callable[[], None]) -> None:
        assert self._socket is not None
        self._interest = interest
        self._reactor.watch_socket(self._socket.fileno(), interest, on_ready)

    def _use_known_addresses(self) -> None:
        self._candidates = self._reactor.addresses.known(self._address)
        if self._candidates:
            self._connect(None)

    def _looked_up(self, error: OSError | None) -> None:
        self._lookup_timer.cancel()
        known = self._reactor.addresses.known(self._address)
        if self._chosen is None:
            self._candidates = known
            self._connect(error)
        elif self._chosen in known:
            self._candidates = [candidate for candidate in self._candidates if candidate in known]
        else:  # another node may have the old address by now
            self._reactor.addresses.note_move(self._address, self._reactor.now_ms)
            self._fail(error or OSError("the host name has a new address"))

    def _connect(self, error: OSError | None) -> None:
        """Try the host's next address. If none is left, fail with `error`, the previous step's failure."""
        while self._candidates and not self._is_closed:
            self._close_socket()
            self._chosen = self._candidates.pop(0)
            family, kind, protocol, _, address = self._chosen
            try:
                self._socket = opened = socket.socket(family, kind, protocol)
                opened.setblocking(False)
                opened.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                probe_when_idle(opened, self._silence_ms)
                if self._receive_buffer_bytes > 0:
                    opened.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, self._receive_buffer_bytes)
                code = opened.connect_ex(address)
                if code in CONNECTING:
                    self._watch(EPOLLOUT, self._connected)
                    return
                error = error_of(code)
            except OSError as refused:
                error = refused
        self._fail(error)

    def _connected(self) -> None:
        opened = self._socket
        assert isinstance(opened, socket.socket)
        if code := opened.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            self._connect(error_of(code))
        elif self._tls is None:
            self._transport = PlaintextTransport(opened)
            self._watch(EPOLLOUT, self._exchange)
        else:
            self._handshake(self._tls)

    def _handshake(self, tls: ssl.SSLContext) -> None:
        from barnabas.net.tls_transport import HandshakeProgress, TlsTransport  # noqa: PLC0415 - loads OpenSSL

        try:
            if isinstance(self._socket, socket.socket):
                self._reactor.unwatch_socket(self._socket.fileno())  # a failed wrap closes the descriptor
                self._socket = TlsTransport(self._socket, tls, server_hostname=self._address[0])
            assert isinstance(self._socket, TlsTransport)
            progress = self._socket.handshake()
        except (OSError, ValueError) as error:
            self._fail(OSError(f"TLS handshake failed: {error}"))
            return
        if progress is HandshakeProgress.DONE:
            self._transport = self._socket
            self._watch(EPOLLOUT, self._exchange)
        else:
            interest = EPOLLIN if progress is HandshakeProgress.READABLE else EPOLLOUT
            self._watch(interest, lambda: self._handshake(tls))

    def _exchange(self) -> None:
        transport = self._transport
        assert transport is not None
        unsent_bytes = len(self._unsent)
        try:
            frames = self._receive(transport)
            self._flush(transport)
        except OSError as error:
            self._fail(error)
            return
        if 0 < len(self._unsent) < unsent_bytes:
            self._progress_ms = self._reactor.now_ms
        for frame in frames:
            self._has_response = True
            if not self._is_closed:
                self._on_frame(frame)

    def _receive(self, transport: Transport) -> list[memoryview]:
        reader, shared = self._reader, self._reactor.receive_view
        direct = reader.direct_buffer()
        try:
            count = transport.receive_into(shared if direct is None else direct)
        except BlockingIOError:
            return []
        if not count:
            raise ConnectionError("the connection was closed by the peer")
        if direct is not None:
            direct.release()
            frame = reader.direct_filled(count)
            frames = [] if frame is None else [frame]
        else:
            frames = reader.feed(shared, 0, count)
        if reader.failure is not None:
            raise ConnectionError("the peer does not speak the Kafka protocol")
        if not frames:
            self._progress_ms = self._reactor.now_ms
        return frames

    def _flush(self, transport: Transport) -> None:
        try:
            sent = transport.send(self._unsent) if self._unsent else 0
        except BlockingIOError:
            sent = 0
        self._unsent = self._unsent[sent:]
        # A writable socket is also how bytes buffered inside OpenSSL get another iteration.
        needs_write = self._unsent or transport.wants_room or transport.has_unread
        interest = EPOLLIN | EPOLLOUT if needs_write else EPOLLIN
        if interest != self._interest:
            self._watch(interest, self._exchange)
