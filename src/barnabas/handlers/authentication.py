"""Connection handlers that establish the principal before requests reach the dispatcher.

A PLAINTEXT listener uses none of them.
"""

import logging
from collections.abc import Callable, Container, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Final

from barnabas.base.clock import Clock
from barnabas.base.errors import ApiError, ErrorCode, ProtocolError
from barnabas.base.limits import LOGIN_REQUESTS_MAX
from barnabas.handlers.routes import ROUTES
from barnabas.net.contracts import ClientConnection, ConnectionHandler, Timer
from barnabas.net.log_throttle import LogThrottle
from barnabas.protocol import frames, messages
from barnabas.protocol.api_keys import ApiKey
from barnabas.security.errors import AuthenticationError
from barnabas.security.principal_rules import PrincipalRules
from barnabas.security.sasl.exchange import Cancel, ServerExchange

_log = logging.getLogger(__name__)

_LIFETIME_MS_MAX: Final = 2**40
"""Java clients convert the session lifetime to nanoseconds, which must not overflow."""

_UNEXPECTED: Final = "unexpected request before SASL authentication; check the client's security.protocol"
_REFUSED_ENTRIES_MAX: Final = 1000
"""An unexpected request with more entries gets no response: its sender has not logged in."""

Reply = Callable[[messages.SaslAuthenticateResponse], None]


@dataclass(slots=True, kw_only=True)
class CertificateGate:
    """A connection handler that sets a TLS client's principal from its certificate, or disconnects it."""

    inner: ConnectionHandler
    rules: PrincipalRules
    throttle: LogThrottle

    def connection_opened(self, connection: ClientConnection) -> None:
        self.inner.connection_opened(connection)
        name = connection.peer_distinguished_name
        if name is None:
            return
        user = self.rules.user(name)
        if user is None:
            self.throttle.warning(
                _log, "Closing connection %s: no ssl.principal.mapping.rules match %r", connection.id, name
            )
            connection.close("the certificate maps to no principal")
        else:
            connection.principal = f"User:{user}"

    def request_received(self, connection: ClientConnection, frame: memoryview) -> None:
        self.inner.request_received(connection, frame)

    def request_waiting(self, connection: ClientConnection, frame: memoryview) -> None:
        self.inner.request_waiting(connection, frame)

    def connection_closed(self, connection: ClientConnection) -> None:
        self.inner.connection_closed(connection)


@dataclass(frozen=True, slots=True)
class Mechanism:
    """A listener's SASL mechanism: its exchange factory and its `connections.max.reauth.ms`."""

    start: Callable[[], ServerExchange]
    session_ms_max: int = 0


@dataclass(slots=True, kw_only=True)
class SaslGate:
    """A connection handler that allows only ApiVersions and SASL requests until a client has logged in.

    Attributes:
        frame_bytes_max, timeout_ms: the largest request during a login, and the time allowed for it.
        failure_delay_ms: slows down password guessing.
    """

    inner: ConnectionHandler
    mechanisms: Mapping[str, Mechanism]
    clock: Clock
    call_later: Callable[[int, Callable[[], None]], Timer]
    throttle: LogThrottle
    frame_bytes_max: int
    timeout_ms: int
    failure_delay_ms: int

    def connection_opened(self, connection: ClientConnection) -> None:
        connection.sasl = SaslSession(self, connection)
        self.inner.connection_opened(connection)
        _set_logging_in(connection, True)

    def request_received(self, connection: ClientConnection, frame: memoryview) -> None:
        session = connection.sasl
        assert session is not None
        session.last_api_key = frame[1] if len(frame) > 1 else -1
        if session.is_permanent or session.admit(frame):
            self.inner.request_received(connection, frame)

    def request_waiting(self, connection: ClientConnection, frame: memoryview) -> None:
        assert connection.sasl is not None
        if connection.sasl.is_authenticated:
            self.inner.request_waiting(connection, frame)

    def connection_closed(self, connection: ClientConnection) -> None:
        assert connection.sasl is not None
        connection.sasl.close()
        connection.sasl = None
        self.inner.connection_closed(connection)


class SaslSession:
    """The SASL authentication and re-authentication of one connection (KIP-43, KIP-152, KIP-368).

    Attributes:
        is_permanent: whether it is authenticated and never expires.
        is_redelivering: the next frame was admitted once and then throttled, so it skips the expiration
            check.
        deadline: closes the connection if a login takes too long.
        last_api_key: the low byte of the newest request's API key, which is all that a key uses.
    """

    __slots__ = (
        "_cancel_wait",
        "_connection",
        "_exchange",
        "_expires_ms",
        "_gate",
        "_holds_token",
        "_is_raw",
        "_mechanism",
        "_requests_left",
        "_user",
        "deadline",
        "is_authenticated",
        "is_permanent",
        "is_redelivering",
        "last_api_key",
    )

    def __init__(self, gate: SaslGate, connection: ClientConnection) -> None:
        self._gate = gate
        self._connection = connection
        self._exchange: ServerExchange | None = None
        self._cancel_wait: Cancel | None = None
        self._holds_token: Callable[[], object] | None = None
        self._mechanism = ""
        self._user: str | None = None
        self._expires_ms = 0
        self.last_api_key = -1
        self._is_raw = self.is_permanent = self.is_redelivering = False
        connection.frame_bytes_max = min(connection.frame_bytes_max, gate.frame_bytes_max)
        self._await_login()

    def _await_login(self) -> None:
        self.is_authenticated = False
        self.deadline = self._gate.call_later(self._gate.timeout_ms, self._timed_out)
        self._requests_left = LOGIN_REQUESTS_MAX

    def close(self) -> None:
        """On disconnect, cancel the login timeout and pending login work, which would hold memory."""
        self.deadline.cancel()
        if self._cancel_wait is not None:
            self._cancel_wait()
        self._cancel_wait = self._exchange = None

    def _timed_out(self) -> None:
        self._log_failure("no login within sasl.authentication.timeout.ms")
        self._connection.close("authentication timed out")

    def end_if_deleted(self, users: Container[str]) -> bool:
        """End a session that one of `users` opened with SCRAM, whether with a password or a token.

        It admits no further request.

        Returns:
            Whether to close the connection too. A user who deletes itself still gets the response.
        """
        if self._user is None or self._user not in users or not self._mechanism.startswith("SCRAM"):
            return False
        self._expires_ms = 0
        self.is_permanent = self.is_redelivering = False
        _log.info("Ending the session of connection %s: user %r was deleted", self._connection.id, self._user)
        is_altering_users = self.last_api_key == ApiKey.ALTER_USER_SCRAM_CREDENTIALS
        return not (is_altering_users and self._connection.requests_in_flight)

    def remaining_ms(self) -> int:
        """Return the time until the SASL session expires. Only for sessions that do expire."""
        return max(0, self._expires_ms - self._gate.clock.monotonic_ms())

    @property
    def expects_empty_frame(self) -> bool:
        return self._is_raw and self._exchange is not None and self._exchange.expects_empty_message

    def admit(self, frame: memoryview) -> bool:
        """Return True to dispatch a frame; False if it was handled here, such as a raw SASL token.

        Raises:
            ProtocolError: the session has expired, or the frame is not allowed before login.
        """
        if self._holds_token is not None and not self._holds_token():  # it was expired ahead of time
            self._expires_ms = 0
        if self.is_authenticated and (
            self.is_redelivering or self._gate.clock.monotonic_ms() < self._expires_ms
        ):
            self.is_redelivering = False
            return True
        key = int.from_bytes(frame[:2], "big")
        if self.is_authenticated and key != ApiKey.SASL_HANDSHAKE:
            raise ProtocolError("the SASL session has expired")
        self._requests_left -= not self.is_authenticated
        if self._requests_left < 0:
            raise ProtocolError(f"no login within {LOGIN_REQUESTS_MAX} requests")
        if len(frame) > self._gate.frame_bytes_max:
            raise ProtocolError("a frame before authentication is larger than sasl.server.max.receive.size")
        if self._exchange is not None and self._is_raw:
            self.authenticate(bytes(frame), partial(self._reply_raw, self._exchange))
            return False
        if self._exchange is not None and key != ApiKey.SASL_AUTHENTICATE:
            self._refuse(frame)
            return False
        if self._exchange is None and key not in (ApiKey.API_VERSIONS, ApiKey.SASL_HANDSHAKE):
            raise ProtocolError(_UNEXPECTED)
        return True

    def _refuse(self, frame: memoryview) -> None:
        """Fail a request that came instead of SaslAuthenticate, and the login with it."""
        key, version, correlation_id, _, body_offset = frames.decode_request_header(frame)
        route = ROUTES.get(key)
        if route is None or version not in route.versions:
            raise ProtocolError(_UNEXPECTED)
        request, _ = route.request.decode_from(frame, version, body_offset, objects_max=_REFUSED_ENTRIES_MAX)
        response = route.error_response(request, ApiError(ErrorCode.ILLEGAL_SASL_STATE), version)
        if response is None:
            raise ProtocolError(_UNEXPECTED)
        parts = response.encode_parts(version, frames.response_header_packer(key, version)(correlation_id))
        self._log_failure(f"the client sent {route.spec.name} instead of SaslAuthenticate")
        self._close_after(lambda: self._connection.respond(parts))

    def _reply_raw(self, exchange: ServerExchange, response: messages.SaslAuthenticateResponse) -> None:
        if response.error_code:  # the only way to report a failure is to close the connection
            return
        if response.auth_bytes or exchange.has_last_frame:
            self._connection.respond([bytes(response.auth_bytes)])
        else:
            self._connection.complete_without_response()

    def handshake(self, mechanism: str, version: int, reply: Callable[[messages.Message], None]) -> None:
        """Respond to a SaslHandshake: start the mechanism's exchange, or reject it and close the connection.

        Raises ILLEGAL_SASL_STATE if the session is authenticated and never expires.
        """
        if self.is_permanent:
            raise ApiError(ErrorCode.ILLEGAL_SASL_STATE)
        if self.is_authenticated:
            self._await_login()
            _set_logging_in(self._connection, True)
        offered = [self._mechanism] if self._mechanism else list(self._gate.mechanisms)
        response = messages.SaslHandshakeResponse(mechanisms=offered)
        if mechanism not in offered:
            response.error_code = ErrorCode.UNSUPPORTED_SASL_MECHANISM
            self._log_failure(f"the client asked for {mechanism[:20]!r}; use {' or '.join(offered)}")
            self._close_after(lambda: reply(response))
            return
        self._mechanism, self._is_raw = mechanism, version == 0
        self._exchange = self._gate.mechanisms[mechanism].start()
        reply(response)

    def authenticate(self, message: bytes, reply: Reply) -> None:
        """Evaluate the client's next SASL message and reply, perhaps later. A failure disconnects it."""
        exchange = self._exchange
        assert exchange is not None
        try:
            text = message.decode(exchange.encoding)
        except UnicodeDecodeError:
            text = ""  # malformed in every mechanism
        if cancel := exchange.prepare(text, lambda: self._evaluate(exchange, text, reply)):
            self._cancel_wait = cancel

    def _evaluate(self, exchange: ServerExchange, message: str, reply: Reply) -> None:
        response, logged = messages.SaslAuthenticateResponse(), exchange.failure
        try:
            response.auth_bytes = exchange.evaluate(message).encode(exchange.encoding)
            if exchange.user is not None:
                response.session_lifetime_ms = self._succeed(exchange.user, exchange.expires_ms)
                self._holds_token = exchange.holds_token
                self._connection.is_token_authenticated = exchange.holds_token is not None
        except AuthenticationError as error:
            if logged is None:
                self._log_failure(exchange.failure or str(error))
            response = messages.SaslAuthenticateResponse(
                error_code=ErrorCode.SASL_AUTHENTICATION_FAILED, error_message=str(error)
            )
            self._close_after(lambda: reply(response))
            return
        if exchange.failure is not None:
            self._log_failure(exchange.failure)
        reply(response)

    def _succeed(self, user: str, credential_expires_ms: int | None) -> int:
        """Complete the login as `user` and return the session's lifetime in ms; 0 for unlimited."""
        if self._user not in (None, user):
            raise AuthenticationError("Re-authentication must use the same principal")
        gate, connection = self._gate, self._connection
        limits = [gate.mechanisms[self._mechanism].session_ms_max]
        if credential_expires_ms is not None:
            limits.append(max(1, credential_expires_ms - gate.clock.wall_ms()))
        lifetime_ms = min((min(limit, _LIFETIME_MS_MAX) for limit in limits if limit > 0), default=0)
        self.deadline.cancel()
        self._user, self._exchange = user, None
        # A lifetime of 0 means unlimited, so an expired token gets 1 ms, in which nothing may be served.
        self._expires_ms = gate.clock.monotonic_ms() + (lifetime_ms if lifetime_ms > 1 else 0)
        self.is_authenticated, self.is_permanent = True, not lifetime_ms
        connection.principal = f"User:{user}"
        if connection.traffic is not None:
            connection.frame_bytes_max = connection.traffic.config.socket_request_max_bytes
        _set_logging_in(connection, False)
        return lifetime_ms

    def _close_after(self, respond: Callable[[], None]) -> None:
        """After a failed login, wait the failure delay, then respond and close the connection.

        The request stays in flight meanwhile, so no other is read.
        """

        def finish() -> None:
            self._cancel_wait = None
            respond()
            self._connection.close_after_flush("authentication failed")

        self._cancel_wait = self._gate.call_later(self._gate.failure_delay_ms, finish).cancel

    def _log_failure(self, reason: str) -> None:
        if self._connection.traffic is not None:
            self._connection.traffic.handshakes_failed += 1
        self._gate.throttle.warning(
            _log, "Failed authentication on connection %s: %s", self._connection.id, reason
        )


def _set_logging_in(connection: ClientConnection, is_logging_in: bool) -> None:
    if connection.memory is not None:
        connection.memory.set_logging_in(is_logging_in)
