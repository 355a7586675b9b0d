"""TLS handshakes in progress. A socket becomes a `Connection` only after its handshake.

A handshake advances when its socket is ready, and has a deadline. A step can take a millisecond of CPU time,
so the steps per event loop iteration are limited.
"""

import logging
import socket
import ssl
from collections.abc import Callable

from barnabas.base.limits import TLS_HANDSHAKES_MAX
from barnabas.net.contracts import Timer
from barnabas.net.listener import Listener
from barnabas.net.log_throttle import LogThrottle
from barnabas.net.tls_transport import HandshakeProgress, TlsTransport
from barnabas.system.poller import EPOLLIN, EPOLLOUT, Poller

log = logging.getLogger(__name__)

STEPS_PER_TURN_MAX = 16
"""About 10 ms with RSA keys. The next poll reports the remaining sockets again."""

Address = tuple[str, int]

_INTEREST = {HandshakeProgress.READABLE: EPOLLIN, HandshakeProgress.WRITABLE: EPOLLOUT}

_REASONS = {
    "HTTP_REQUEST": "the peer speaks HTTP",
    "HTTPS_PROXY_REQUEST": "the peer speaks HTTP",
    "WRONG_VERSION_NUMBER": "the peer does not speak TLS",
    "PEER_DID_NOT_RETURN_A_CERTIFICATE": "the client sent no certificate and ssl.client.auth is required",
    "TLSV1_ALERT_UNKNOWN_CA": "the client does not trust our certificate",
    "SSLV3_ALERT_CERTIFICATE_UNKNOWN": "the client does not accept our certificate",
    "UNSUPPORTED_PROTOCOL": "the client offers no version of TLS in ssl.enabled.protocols",
    "NO_SHARED_CIPHER": "the client offers no cipher suite that is enabled here",
}


class _Handshake:
    __slots__ = ("interest", "listener", "local", "peer", "timer", "transport")

    def __init__(
        self, transport: TlsTransport, listener: Listener, local: Address, peer: Address, timer: Timer
    ) -> None:
        self.transport = transport
        self.listener = listener
        self.local = local
        self.peer = peer
        self.timer = timer
        self.interest = EPOLLIN


class Handshakes:
    """One event loop's TLS handshakes.

    Args:
        opened: receives the transport after a successful handshake, unregistered from the poller.
        dropped: receives the peer's address after a failed one.
    """

    def __init__(
        self,
        *,
        polled: Poller,
        call_later: Callable[[int, Callable[[], None]], Timer],
        opened: Callable[[Listener, TlsTransport, Address, Address], None],
        dropped: Callable[[str], None],
        throttle: LogThrottle,
    ) -> None:
        self._poller = polled
        self._call_later = call_later
        self._opened = opened
        self._dropped = dropped
        self._throttle = throttle
        self._in_progress: dict[int, _Handshake] = {}
        self._iteration = 0
        self._steps = 0

    def __len__(self) -> int:
        return len(self._in_progress)

    def __contains__(self, fd: int) -> bool:
        return fd in self._in_progress

    def begin(self, listener: Listener, accepted: socket.socket, local: Address, peer: Address) -> None:
        """Start the handshake of an accepted socket. If it cannot be polled, close it and raise OSError."""
        tls = listener.traffic.tls
        assert tls is not None
        if len(self._in_progress) >= TLS_HANDSHAKES_MAX:
            self._fail(
                next(iter(self._in_progress)), f"evicted as the oldest of {TLS_HANDSHAKES_MAX} handshakes"
            )
        fd = accepted.fileno()
        try:
            transport = TlsTransport(accepted, tls.context)
            fd = transport.fileno()
            self._poller.register(fd, EPOLLIN)
        except OSError:
            accepted.close()
            raise
        timeout_ms = tls.config.handshake_timeout_ms
        timer = self._call_later(timeout_ms, lambda: self._expire(fd, timeout_ms))
        self._in_progress[fd] = _Handshake(transport, listener, local, peer, timer)
        listener.traffic.handshaking += 1

    def step(self, fd: int, turn: int) -> None:
        """Advance the handshake of a ready socket, unless this iteration has run STEPS_PER_TURN_MAX."""
        if turn != self._iteration:
            self._iteration, self._steps = turn, 0
        if self._steps >= STEPS_PER_TURN_MAX:
            return
        self._steps += 1
        handshake = self._in_progress[fd]
        try:
            progress = handshake.transport.handshake()
        except OSError as error:
            self._fail(fd, _explain(error))
            return
        if progress is HandshakeProgress.DONE:
            self._remove(fd)
            self._opened(handshake.listener, handshake.transport, handshake.local, handshake.peer)
        elif _INTEREST[progress] != handshake.interest:
            handshake.interest = _INTEREST[progress]
            self._poller.modify(fd, handshake.interest)

    def close_all(self) -> None:
        for fd in list(self._in_progress):
            handshake = self._remove(fd)
            handshake.transport.abandon()
            self._dropped(handshake.peer[0])

    def _expire(self, fd: int, timeout_ms: int) -> None:
        self._fail(fd, f"timed out after {timeout_ms} ms (ssl.handshake.timeout.ms)")

    def _fail(self, fd: int, why: str) -> None:
        handshake = self._remove(fd)
        handshake.listener.traffic.handshakes_failed += 1
        local, peer = handshake.local, handshake.peer
        self._throttle.warning(
            log,
            "Failed TLS handshake of %s:%d-%s:%d on %s: %s",
            *local,
            *peer,
            handshake.listener.config.name,
            why,
        )
        handshake.transport.abandon()
        self._dropped(peer[0])

    def _remove(self, fd: int) -> _Handshake:
        handshake = self._in_progress.pop(fd)
        handshake.timer.cancel()
        handshake.listener.traffic.handshaking -= 1
        self._poller.unregister(fd)
        return handshake


def _explain(error: OSError) -> str:
    """Return the cause of a failed handshake in terms that a user can act on."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"the client's certificate was rejected: {error.verify_message}"
    if isinstance(error, ssl.SSLEOFError | ConnectionError):
        return "the peer closed the connection"
    reason = getattr(error, "reason", None)
    return _REASONS.get(reason, reason) if isinstance(reason, str) else str(error)
