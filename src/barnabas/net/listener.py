"""A listening TCP socket and its statistics.

Socket options are set on the listening socket: accepted sockets inherit them, and buffer sizes must be set
before the TCP window is negotiated.
"""

import errno
import logging
import socket
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace

from barnabas.net.contracts import ConnectionHandler
from barnabas.net.listener_config import OS_DEFAULT_BUFFER, FetchMode, ListenerConfig
from barnabas.net.listener_traffic import ListenerTraffic
from barnabas.system.sockets import (
    fail_when_silent,
    limit_unsent_bytes,
    own_address,
    stop_pacing_over_loopback,
)

log = logging.getLogger(__name__)

_ANY_IPV4 = "0.0.0.0"

UNSENT_BYTES_MAX = 256 * 1024
"""Of a socket whose records are copied. Otherwise a client that is busy in its handler holds megabytes of
kernel memory. sendfile only refers to the page cache, and is slower with such a limit."""


class ListenError(OSError):
    """A listener could not be bound."""

    def __str__(self) -> str:
        return self.strerror or super().__str__()


@dataclass(frozen=True, slots=True, kw_only=True)
class ListenerStatistics:
    """Totals over a listener's connections since it was bound.

    Attributes:
        connections: those open now.
        reads: system calls that received bytes.
        bytes_received, bytes_sent: including length prefixes.
        sends, send_files: system calls that sent from memory, and sendfile calls.
        partial_sends: calls of either kind that sent only part of their data.
        zero_copy_bytes, staged_bytes: log bytes sent by sendfile, and by copying (F41).
        handshakes_failed: failed TLS handshakes and SASL logins.
    """

    name: str
    host: str
    port: int
    accepted: int
    connections: int
    requests_received: int
    reads: int
    bytes_received: int
    bytes_sent: int
    sends: int
    send_files: int
    partial_sends: int
    zero_copy_bytes: int
    staged_bytes: int
    handshakes_failed: int


class Listener:
    """A bound listener, created by `Reactor.listen`.

    Attributes:
        host, port: the bound address, with the actual port if 0 was configured.
        admits: decides whether an address may open another connection now.
        is_local: whether this is the admin socket, which is exempt from client limits.
        is_listening: False while it is only bound, so that the system refuses connections.
        original: for a socket from `at_host`, the listener that has its connections and statistics.
    """

    __slots__ = (
        "_socket",
        "accepted",
        "admits",
        "config",
        "fd",
        "handler",
        "host",
        "is_listening",
        "is_local",
        "is_polled",
        "max_connections",
        "original",
        "port",
        "traffic",
    )

    def __init__(self, config: ListenerConfig, handler: ConnectionHandler, *, listens: bool = True) -> None:
        """Bind and, unless `listens` is False, listen.

        Raises:
            ListenError: the name does not resolve, or the address cannot be bound.
            TlsConfigError: key, certificate or trusted certificates cannot be used.
        """
        self.config = config
        self.handler = handler
        self.traffic = ListenerTraffic(config)
        self.accepted = 0
        self.admits: Callable[[str], bool] | None = None
        self.is_polled = False
        self.is_local = False
        self.original: Listener | None = None
        self.max_connections = config.max_connections
        if config.tls is not None:
            from barnabas.net.tls_context import ListenerTls  # noqa: PLC0415 - ssl adds 5 ms to startup

            self.traffic.tls = ListenerTls(config.tls)
        self._socket = _bind(config)
        self.fd = self._socket.fileno()
        self.host, self.port = self._socket.getsockname()[:2]
        if config.host == _ANY_IPV4 and self.host != _ANY_IPV4:
            self.host = _ANY_IPV4
            message = "listener %s on 0.0.0.0:%d also accepts IPv6, unless socket.dual.stack.enable=false"
            log.info(message, config.name, self.port)
        self.is_listening = False
        if listens:
            self.listen()

    def at_host(self, host: str) -> Listener:
        """Return this listener bound to the same port of a second address. Raises ListenError."""
        config = replace(self.config, host=host, port=self.port, tls=None)
        second = Listener(config, self.handler, listens=self.is_listening)
        second.config, second.traffic, second.original = self.config, self.traffic, self
        return second

    def listen(self) -> None:
        """Let the system queue connections. Raises ListenError if another process has taken the port."""
        try:
            self._socket.listen(self.config.socket_listen_backlog_size)
        except OSError as error:
            self._socket.close()
            raise _listen_error(self.config, error) from error
        self.is_listening = True

    @property
    def is_full(self) -> bool:
        """Whether the listener's own max.connections is reached."""
        return len(self.traffic.connections) + self.traffic.handshaking >= self.max_connections

    @property
    def is_open(self) -> bool:
        return self.fd >= 0

    def accept(self) -> tuple[socket.socket, tuple[str, int]]:
        """Return the next non-blocking socket and its peer's address.

        Raises:
            BlockingIOError: no connection is pending.
            OSError: the connection was reset or rejected, or file descriptors ran out.
        """
        accepted, address = self._socket.accept()
        peer = plain_address(address or "")
        has_reset = not address and not self.is_local  # on BSD systems
        if has_reset or (self.admits is not None and not self.admits(peer[0])):
            accepted.close()
            raise ConnectionAbortedError
        accepted.setblocking(False)
        return accepted, peer

    def close(self) -> None:
        """Stop listening, but keep established connections. Idempotent."""
        self.fd = -1
        self._socket.close()

    def statistics(self) -> ListenerStatistics:
        """Return the totals. Takes time proportional to the open connections."""
        traffic = self.traffic
        output = traffic.output
        live = traffic.connections
        return ListenerStatistics(
            name=self.config.name,
            host=self.host,
            port=self.port,
            accepted=self.accepted,
            connections=len(live),
            requests_received=traffic.requests_received + sum(c.requests_received for c in live),
            reads=traffic.reads,
            bytes_received=traffic.bytes_received + sum(c.bytes_received for c in live),
            bytes_sent=traffic.bytes_sent + sum(c.bytes_sent for c in live),
            sends=output.sends,
            send_files=output.send_files,
            partial_sends=output.partial_sends,
            zero_copy_bytes=output.zero_copy_bytes,
            staged_bytes=output.staged_bytes,
            handshakes_failed=traffic.handshakes_failed,
        )


def plain_address(address: str | tuple[str, int] | tuple[str, int, int, int]) -> tuple[str, int]:
    """Return host and port, unmapping IPv4-mapped addresses. A Unix socket gives its path and port 0."""
    if isinstance(address, str):
        return address, 0
    host = address[0]
    if host.startswith("::ffff:") and "." in host:
        host = host[len("::ffff:") :]
    return host, address[1]


def _bind(config: ListenerConfig) -> socket.socket:
    if config.host == _ANY_IPV4 and config.is_dual_stack:
        with suppress(ListenError):  # the host has no IPv6, or another process has the port there
            return _bind_to(config, socket.AF_INET6, ("::", config.port))
    return _bind_to(config, *_resolve(config))


def _bind_to(config: ListenerConfig, family: int, address: tuple[str, int]) -> socket.socket:
    try:
        sock = socket.socket(family, socket.SOCK_STREAM)
    except OSError as error:
        raise _listen_error(config, error) from error
    try:
        own_address(sock)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        if config.silence_ms >= 0:
            fail_when_silent(sock, config.silence_ms)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if family == socket.AF_INET6:
            # As in Java, only the wildcard address is dual-stack.
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0 if address[0] == "::" else 1)
        if config.socket_receive_buffer_bytes != OS_DEFAULT_BUFFER:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, config.socket_receive_buffer_bytes)
        if config.socket_send_buffer_bytes != OS_DEFAULT_BUFFER:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, config.socket_send_buffer_bytes)
        elif config.tls is not None or config.fetch_mode is FetchMode.HEAP:
            limit_unsent_bytes(sock, UNSENT_BYTES_MAX)
        stop_pacing_over_loopback(sock, address[0])
        sock.setblocking(False)
        sock.bind(address)
    except OSError as error:
        sock.close()
        raise _listen_error(config, error) from error
    return sock


def _resolve(config: ListenerConfig) -> tuple[int, tuple[str, int]]:
    """Return the address family and address to bind. Like Java, prefer the host's first IPv4 address."""
    if not config.host:
        family = socket.AF_INET6 if config.is_dual_stack and _has_ipv6() else socket.AF_INET
        return family, ("::" if family == socket.AF_INET6 else _ANY_IPV4, config.port)
    # Passing bytes avoids importing the IDNA codec.
    host = config.host.encode("ascii") if config.host.isascii() else config.host
    try:
        found = socket.getaddrinfo(
            host, config.port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE | socket.AI_ADDRCONFIG
        )
    except OSError, UnicodeError:
        # AI_ADDRCONFIG rejects a family without a configured interface, such as ::1 in some containers.
        try:
            found = socket.getaddrinfo(host, config.port, type=socket.SOCK_STREAM)
        except (OSError, UnicodeError) as error:
            text = f"listener {config.name}: {config.host!r} does not resolve: {error}"
            raise ListenError(errno.EADDRNOTAVAIL, text) from error
    chosen = next((entry for entry in found if entry[0] == socket.AF_INET), found[0])
    return chosen[0], chosen[4]  # type: ignore[return-value]


def _has_ipv6() -> bool:
    if not socket.has_ipv6:
        return False
    try:
        probe = socket.socket(socket.AF_INET6, socket.SOCK_STREAM)
    except OSError:
        return False
    try:
        probe.bind(("::", 0))
    except OSError:
        return False
    finally:
        probe.close()
    return True


def _listen_error(config: ListenerConfig, error: OSError) -> ListenError:
    host = f"[{config.host}]" if ":" in config.host else config.host or "*"
    text = f"listener {config.name} cannot bind {host}:{config.port}: {error.strerror}"
    if error.errno == errno.EADDRINUSE:
        text += "; another process listens there: stop it, or choose another port"
    elif error.errno == errno.EADDRNOTAVAIL:
        text += "; no interface has this address"
    elif error.errno == errno.EACCES:
        text += "; ports below 1024 need root or CAP_NET_BIND_SERVICE"
    return ListenError(error.errno, text)
