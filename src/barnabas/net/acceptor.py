"""Accepts connections within the connection limits and creation rates (KIP-612).

A listener at a limit is removed from the level-triggered poller, so new clients wait in the kernel's backlog,
as with Apache Kafka. Closing them instead would cause a reconnect storm.
"""

import logging
import os
from collections.abc import Callable
from typing import TYPE_CHECKING

from barnabas.base.clock import Clock
from barnabas.net.connection_counts import ConnectionCounts
from barnabas.net.contracts import Timer, Transport
from barnabas.net.listener import Listener, plain_address
from barnabas.net.listener_config import UNLIMITED, ConnectionLimits
from barnabas.net.log_throttle import LogThrottle
from barnabas.net.transport import PlaintextTransport
from barnabas.system import descriptors
from barnabas.system.poller import EPOLLIN, Poller
from barnabas.system.sockets import stop_pacing_over_loopback
from barnabas.timing.token_bucket import Bucket

if TYPE_CHECKING:
    from barnabas.net.handshakes import Handshakes

log = logging.getLogger(__name__)

ACCEPTS_PER_TURN_MAX = 64

ACCEPT_PAUSE_MS = 1000
"""When out of file descriptors, accepting pauses this long or until a connection closes."""

Address = tuple[str, int]
Opened = Callable[[Listener, Transport, Address, Address], None]


class Acceptor:
    """Accepts connections on one event loop's listeners, enforcing the connection limits and rates.

    Args:
        opened: creates a connection; closes the transport and raises OSError if it cannot be polled.

    Attributes:
        listeners: includes closed ones.
        failures: accepts that failed for lack of file descriptors or memory.
    """

    def __init__(
        self,
        *,
        polled: Poller,
        clock: Clock,
        call_later: Callable[[int, Callable[[], None]], Timer],
        throttle: LogThrottle,
        limits: ConnectionLimits,
        opened: Opened,
    ) -> None:
        self.counts = ConnectionCounts(limits)
        self.listeners: list[Listener] = []
        self.failures = 0
        self.admits = True
        self._is_holding = False
        self._poller = polled
        self._clock = clock
        self._call_later = call_later
        self._throttle = throttle
        self._opened = opened
        self._rate = Bucket()
        self._open_listeners: dict[int, Listener] = {}
        self._handshakes: Handshakes | None = None  # created for the first TLS listener
        self._paused: dict[Listener, Timer] = {}  # out of file descriptors
        self._rate_timers: dict[Listener, Timer] = {}  # over a creation rate
        self._set_rate(self._rate, limits.connection_creation_rate)

    def add(self, listener: Listener) -> None:
        if listener.traffic.tls is not None:
            self._tls_handshakes()
        self._open_listeners[listener.fd] = listener
        self.listeners.append(listener)
        self._poll_listeners()

    def admit(self, admits: bool) -> None:
        self.admits = admits
        for listener in self._open_listeners.values():
            if admits and not listener.is_listening:
                listener.listen()
        self._poll_listeners()

    def hold(self, is_holding: bool) -> None:
        self._is_holding = is_holding
        self._poll_listeners()

    def limit(self, limits: ConnectionLimits) -> None:
        self.counts.limits = limits
        self._set_rate(self._rate, limits.connection_creation_rate)

    def limit_listener(self, listener: Listener, max_connections: int, creation_rate: int) -> None:
        listener.max_connections = max_connections
        self._set_rate(listener.traffic.rate, creation_rate)

    def _set_rate(self, bucket: Bucket, per_s: int) -> None:
        bucket.set_rate(None if per_s == UNLIMITED else per_s, self._clock.monotonic_ms())
        bucket.window_s = self.counts.limits.creation_window_ms / 1000
        self._cancel_rate_timers()
        self._poll_listeners()

    def closed(self, address: str) -> None:
        """Stop counting a closed connection, and resume listeners paused by a count or descriptor limit."""
        self.counts.release(address)
        while self._paused:
            self._paused.popitem()[1].cancel()
        self._poll_listeners()

    def handle(self, fd: int, turn: int) -> bool:
        """Handle a poller event; return False if the descriptor is not a listener or a handshake."""
        listener = self._open_listeners.get(fd)
        if listener is not None:
            self._accept(listener)
        elif self._handshakes is not None and fd in self._handshakes:
            self._handshakes.step(fd, turn)
        else:
            return False
        return True

    def close(self) -> None:
        """Close the listeners and abort handshakes, but keep established connections. Idempotent."""
        for listener in self._open_listeners.values():
            if listener.is_polled:
                self._poller.unregister(listener.fd)
                listener.is_polled = False
            listener.close()
        self._open_listeners.clear()
        self._cancel_rate_timers()
        if self._handshakes is not None:
            self._handshakes.close_all()

    def _poll_listeners(self) -> None:
        """Poll only the listeners that may accept now."""
        for listener in self._open_listeners.values():
            wanted = (
                listener.is_listening
                and not self._is_holding
                and (not self.counts.is_full or listener.is_local)
                and listener not in self._paused
                and not listener.is_full
                and listener not in self._rate_timers
            )
            if wanted and not listener.is_polled:
                try:
                    self._poller.register(listener.fd, EPOLLIN)
                except OSError as error:
                    self._pause(listener, error)
                    return
            elif listener.is_polled and not wanted:
                self._poller.unregister(listener.fd)
            listener.is_polled = wanted

    def _accept(self, listener: Listener) -> None:
        now_ms = self._clock.monotonic_ms()
        for _ in range(ACCEPTS_PER_TURN_MAX):
            if (self.counts.is_full and not listener.is_local) or listener.is_full:
                self._poll_listeners()
                return
            if not listener.is_local and self._throttle_if_over_rate(listener, now_ms):
                return
            try:
                if not listener.is_local:
                    descriptors.TABLE.make_room_for_connection(listener.fd)
                accepted, peer = listener.accept()
            except BlockingIOError:
                return
            except OSError as error:
                if error.errno in descriptors.SHORTAGES:
                    self._pause(listener, error)
                    return
                continue  # the peer disconnected while in the backlog
            if not listener.is_local:
                self._rate.take(1, now_ms)
                listener.traffic.rate.take(1, now_ms)
            if not self.admits or not self._admit(peer[0]):
                accepted.close()
                continue
            try:
                local = plain_address(accepted.getsockname())
                stop_pacing_over_loopback(accepted, local[0], peer[0])
                if listener.traffic.tls is None:
                    self._open(listener, PlaintextTransport(accepted), local, peer)
                else:
                    self._tls_handshakes().begin(listener, accepted, local, peer)
            except OSError:  # the peer has already disconnected
                accepted.close()
                self._drop_peer(peer[0])

    def _admit(self, host: str) -> bool:
        if self.counts.admit(host):
            return True
        message = "Rejected connection from %s: the address has its maximum of %d connections"
        self._throttle.warning(log, message, host, self.counts.limits.per_ip(host))
        return False

    def _tls_handshakes(self) -> Handshakes:
        if self._handshakes is None:
            from barnabas.net.handshakes import Handshakes  # noqa: PLC0415 - only TLS needs it

            self._handshakes = Handshakes(
                polled=self._poller,
                call_later=self._call_later,
                opened=self._open,
                dropped=self._drop_peer,
                throttle=self._throttle,
            )
        return self._handshakes

    def _throttle_if_over_rate(self, listener: Listener, now_ms: int) -> bool:
        """Return whether a connection creation rate is exceeded; if so, pause the listener for a while."""
        wait_ms = max(self._rate.wait_ms(now_ms, 1), listener.traffic.rate.wait_ms(now_ms, 1))
        if wait_ms == 0:
            return False

        def resume() -> None:
            del self._rate_timers[listener]
            self._poll_listeners()

        log.debug("Throttling %s for %d ms (max.connection.creation.rate)", listener.config.name, wait_ms)
        self._rate_timers[listener] = self._call_later(wait_ms, resume)
        self._poll_listeners()
        return True

    def _cancel_rate_timers(self) -> None:
        for timer in self._rate_timers.values():
            timer.cancel()
        self._rate_timers.clear()

    def _open(self, listener: Listener, transport: Transport, local: Address, peer: Address) -> None:
        try:
            self._opened(listener, transport, local, peer)
        except OSError as error:  # out of epoll watches or memory
            self.counts.release(peer[0])
            self._pause(listener, error)

    def _drop_peer(self, address: str) -> None:
        """Free the connection limit slot of a peer that was accepted but failed to connect."""
        self.counts.release(address)
        self._poll_listeners()

    def _pause(self, listener: Listener, error: OSError) -> None:
        """Stop polling a listener that cannot accept: it stays readable, so the loop would spin."""
        self.failures += 1
        self._throttle.warning(
            log,
            "Cannot accept connections now: %s (ulimit -n is %d); raise the limit that the error names, or "
            "lower max.connections",
            os.strerror(error.errno or 0),
            descriptors.limit(),
        )
        if listener not in self._paused:
            self._paused[listener] = self._call_later(ACCEPT_PAUSE_MS, lambda: self._resume(listener))
        self._poll_listeners()

    def _resume(self, listener: Listener) -> None:
        self._paused.pop(listener, None)
        self._poll_listeners()
