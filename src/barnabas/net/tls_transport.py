"""The `Transport` contract over TLS on a non-blocking socket.

OpenSSL works directly on the socket. The differences from plaintext are:

- An unfinished write must be retried with the same bytes. The transport keeps them, and counts them as sent
  only then. By the contract, the next send starts with the same bytes.
- OpenSSL may buffer received bytes that the poller cannot see: `has_unread`.
- A read may need to write, for a TLS 1.3 key update: `wants_room`.
- `zero_copy` is False. With kernel TLS, a transport could set it after the handshake.
"""

import socket
import ssl
from collections.abc import Callable, Sequence
from contextlib import suppress
from enum import Enum, auto
from functools import cache
from typing import cast

from barnabas.net.distinguished_name import subject_of
from barnabas.net.tls_usage import may_authenticate
from barnabas.system.features import HAS_CORK
from barnabas.system.hidden_close import may_have_closed
from barnabas.system.sockets import reset_on_close
from barnabas.system.tcp_state import TcpState, read_tcp_state

Buffer = bytes | bytearray | memoryview

RECORD_BYTES_MAX = 16 * 1024
"""Plaintext of one TLS record."""

WRITE_BYTES_MAX = 128 * 1024
"""Of one write, whose records OpenSSL encrypts and sends without taking the GIL in between."""

_LINGER_READS_MAX = 16
_LINGER_READ_BYTES = 16 * 1024


class HandshakeProgress(Enum):
    """What a handshake waits for."""

    DONE = auto()
    READABLE = auto()
    WRITABLE = auto()


@cache
def _scratch_context() -> ssl.SSLContext:
    return ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)


def _clear_error_queue() -> None:
    """Call after a socket error, which CPython leaves in the thread's OpenSSL error queue (gh-148594).

    The next connection that has to wait would get that error instead. The ssl module has no call that clears
    the queue, but it does so when it refuses a cipher list.
    """
    with suppress(ssl.SSLError):
        _scratch_context().set_ciphers("none")


class TlsTransport:
    """A connected TLS socket; see `Transport`. The handshake sets `peer_distinguished_name`."""

    __slots__ = (
        "_fd",
        "_is_shut",
        "_read",
        "_retry",
        "_socket",
        "_write",
        "has_unread",
        "peer_distinguished_name",
        "wants_room",
        "zero_copy",
    )

    def __init__(
        self, connected: socket.socket, context: ssl.SSLContext, server_hostname: str | None = None
    ) -> None:
        """Wrap a connected, non-blocking socket: as a client if `server_hostname` is given."""
        self.zero_copy = False
        self.has_unread = False
        self.wants_room = False
        self.peer_distinguished_name: str | None = None
        self._retry: bytes | None = None
        self._is_shut = False
        self._socket = context.wrap_socket(
            connected,
            server_side=server_hostname is None,
            server_hostname=server_hostname,
            do_handshake_on_connect=False,
            suppress_ragged_eofs=False,
        )
        self._socket.setblocking(False)
        self._fd = self._socket.fileno()
        # Unlike recv and send, these never fall back to plaintext. With a buffer, read returns a count.
        self._read = cast("Callable[[int, memoryview], int]", self._socket.read)
        self._write = self._socket.write

    def handshake(self) -> HandshakeProgress:
        """Advance the handshake. Raises OSError if it fails or the client's certificate is unusable."""
        try:
            self._socket.do_handshake()
        except ssl.SSLWantReadError:
            return HandshakeProgress.READABLE
        except ssl.SSLWantWriteError:
            return HandshakeProgress.WRITABLE
        except OSError:
            _clear_error_queue()
            raise
        certificate = self._socket.getpeercert(True)
        if certificate is not None:
            try:
                self.peer_distinguished_name = subject_of(certificate)
                is_usable = not self._socket.server_side or may_authenticate(certificate)
            except ValueError as error:
                raise ssl.SSLError(f"the client's certificate cannot be read: {error}") from None
            if not is_usable:
                raise ssl.SSLError("the key usage of the client's certificate lacks digitalSignature")
        self.has_unread = self._socket.pending() > 0
        return HandshakeProgress.DONE

    @property
    def retry_bytes(self) -> int:
        return len(self._retry or b"")

    def fileno(self) -> int:
        return self._fd

    def receive_into(self, buffer: bytearray | memoryview, /) -> int:
        """Read TLS records until the buffer is full or a record is short; return the byte count."""
        if self._is_shut:
            return self._socket.recv_into(buffer)  # the caller discards it
        self.wants_room = self.has_unread = False
        view = memoryview(buffer)
        length = len(view)
        filled = 0
        try:
            while filled < length:
                count = self._read(length - filled, view[filled:])
                filled += count
                if count != RECORD_BYTES_MAX:
                    # Probably drained. The poller reports more data, but not an already read close_notify.
                    self.has_unread = count == 0 and filled > 0
                    break
        except ssl.SSLWantReadError:
            if not filled:
                raise BlockingIOError from None
        except ssl.SSLWantWriteError:
            self.wants_room = True
            if not filled:
                raise BlockingIOError from None
        except ssl.SSLEOFError:
            # EOF without close_notify is safe: length prefixes reveal any truncation.
            self.has_unread = filled > 0
            return filled
        except OSError:
            _clear_error_queue()
            raise
        if filled == length:
            self.has_unread = self._socket.pending() > 0
        return filled

    def send(self, data: Buffer, /) -> int:
        sent = 0
        view = memoryview(data)
        try:
            if self._retry is not None:
                sent = self._write(self._retry)
                self._retry = None
            while sent < len(view):
                sent += self._write(view[sent : sent + WRITE_BYTES_MAX])
        except ssl.SSLWantWriteError:
            self._retry = self._retry or bytes(view[sent : sent + WRITE_BYTES_MAX])
            if not sent:
                raise BlockingIOError from None
        except ssl.SSLWantReadError:
            raise ConnectionAbortedError("the peer attempted TLS renegotiation") from None
        except (ssl.SSLEOFError, ssl.SSLZeroReturnError) as error:
            raise BrokenPipeError(str(error)) from None
        except OSError:
            _clear_error_queue()
            raise
        return sent

    def send_parts(self, parts: Sequence[Buffer], more: bool) -> int:  # noqa: ARG002 - TLS has no MSG_MORE
        return self.send(parts[0] if len(parts) == 1 else b"".join(parts))

    def send_file(self, fd: int, position: int, length: int) -> int:  # noqa: ARG002
        raise AssertionError("sendfile needs kernel TLS")

    def cork(self, on: bool) -> None:
        if HAS_CORK:
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, on)

    def may_have_closed(self) -> bool:
        return may_have_closed(self._socket)

    def tcp_state(self) -> TcpState | None:
        return read_tcp_state(self._socket)

    def finish_sending(self) -> None:
        if not self._send_close_notify():
            raise BlockingIOError
        self._is_shut = True
        with suppress(OSError):
            self._socket.shutdown(socket.SHUT_WR)

    def reset_on_close(self) -> None:
        self._is_shut = True  # close_notify would end the stream
        reset_on_close(self._socket)

    def close(self) -> None:
        if self._socket.fileno() >= 0:
            self._send_close_notify()
            self._socket.close()

    def abandon(self) -> None:
        """Close after a failed handshake, without a TCP reset that would discard our alert."""
        with suppress(OSError):
            # Drain the raw socket: closing it with unread bytes sends a reset.
            self._socket.shutdown(socket.SHUT_WR)
            unread = bytearray(_LINGER_READ_BYTES)
            for _ in range(_LINGER_READS_MAX):
                if self._socket.recv_into(unread) == 0:
                    break
        self._is_shut = True
        self._socket.close()

    def _send_close_notify(self) -> bool:
        """Send close_notify without waiting for the peer's; return False if the socket has no room for it."""
        if not self._is_shut and self._retry is None:
            try:
                self._socket.unwrap()
            except (OSError, ValueError) as error:
                if isinstance(error, ssl.SSLWantWriteError):
                    return False
                if not isinstance(error, ssl.SSLError):
                    _clear_error_queue()
            self._is_shut = True
        return True
