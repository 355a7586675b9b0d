"""Requests to one node: connects on demand, negotiates versions, matches responses and enforces deadlines."""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable, Generator
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol

from barnabas import __version__
from barnabas.client.connection import Conversation
from barnabas.client.errors import ClientError
from barnabas.net.contracts import Timer
from barnabas.protocol.structures import Message
from barnabas.security.errors import AuthenticationError
from barnabas.system.worker import RunBlocking, run_inline

if TYPE_CHECKING:
    from barnabas.security.sasl.client import Login

Address = tuple[str, int]
CallLater = Callable[[int, Callable[[], None]], Timer]
OnResponse = Callable[[Any], None]
"""Receives the response, or None if the request failed and may or may not have been executed."""

Confirmation = Generator[Message, Any]
"""Yields requests and receives their responses. Raises ClientError if the node is not the expected one."""

_SetupStep = list[bytes] | Callable[[], object]
_Setup = Generator[_SetupStep, Any]


class Link(Protocol):
    """A connection that carries frames, such as `net.outbound.OutboundConnection`."""

    def send(self, frame: bytes) -> None: ...

    def since_progress_ms(self) -> float:
        """Return the time since a frame was last sent or received in part; infinite if none ever was."""

    def close(self) -> None: ...


@dataclass(frozen=True, slots=True, kw_only=True)
class Connector:
    """The settings and functions for connecting to other nodes on one listener.

    Attributes:
        dial: opens a connection, given (address, on_frame, on_lost).
        setup_timeout_ms: for connecting, TLS, ApiVersions, authentication and `confirm` together.
        authenticate: starts a SASL login. With `is_login_by_host`, it takes the other node's host.
        run_blocking: runs the login's key derivation or token request.
        waits_while_moving: a request's timeout counts from the last progress of a large frame, which a slow
            link may take much longer to carry.
        confirm: checks who answers on a new connection, after the login and before any request is sent.
    """

    listener: str
    dial: Callable[[Address, Callable[[memoryview], None], Callable[[str], None]], Link]
    call_later: CallLater
    setup_timeout_ms: int
    authenticate: Callable[..., Login] | None = None
    is_login_by_host: bool = False
    run_blocking: RunBlocking = run_inline
    waits_while_moving: bool = False
    confirm: Callable[[Address], Confirmation] | None = None


@dataclass(slots=True)
class _Request:
    message: Message
    on_response: OnResponse
    timer: Timer = field(init=False)


class Channel:
    """Pipelines requests over one connection. A failure fails all of them; the next request reconnects.

    Attributes:
        failure: why the last connection ended.
        offered_versions: the node's oldest and newest version by API key, as of the last handshake.
    """

    def __init__(self, connector: Connector, client_id: str) -> None:
        self.failure = ""
        self.offered_versions: dict[int, tuple[int, int]] = {}
        self._connector = connector
        self._client_id = client_id
        self._address: Address | None = None
        self._link: Link | None = None
        self._conversation: Conversation
        self._setup: tuple[_Setup, Timer] | None = None
        self._session: Timer | None = None
        self._is_expiring = False
        self._requests: deque[_Request] = deque()
        self._late_result: dict[Callable[[], object], object] = {}

    @property
    def in_flight(self) -> int:
        return len(self._requests)

    def since_progress_ms(self) -> float:
        """Return the time since part of a large request or response moved on the present connection."""
        if self._link is None or not self._connector.waits_while_moving:
            return math.inf
        return self._link.since_progress_ms()

    def send(self, address: Address, request: Message, on_response: OnResponse, timeout_ms: int) -> None:
        """Send in the newest version both sides support; call `on_response` later, with None on failure."""
        if address != self._address:
            self.reset("the node has a new address")
            self._address = address
        sent = _Request(request, on_response)
        sent.timer = self._connector.call_later(timeout_ms, partial(self._check_progress, sent, timeout_ms))
        self._requests.append(sent)
        if self._link is None:
            self._connect(address)
        elif self._is_expiring:
            self._renew()
        elif self._setup is None:
            try:
                self._link.send(b"".join(self._frame(request)))
            except ClientError as error:
                self.reset(str(error))

    def reset(self, why: str) -> None:
        """Drop the connection; the callbacks of the requests in flight soon get None."""
        self.failure = why
        for request in self._requests:
            self._connector.call_later(0, partial(request.on_response, None))
        self.close()

    def close(self) -> None:
        """Drop the connection and the requests in flight, without calling their callbacks."""
        while self._requests:
            self._requests.pop().timer.cancel()
        if self._setup is not None:
            self._setup[1].cancel()
        if self._link is not None:
            self._link.close()
        if self._session is not None:
            self._session.cancel()
        self._link = self._setup = self._session = None

    def _check_progress(self, request: _Request, timeout_ms: int) -> None:
        left_ms = timeout_ms - self.since_progress_ms()
        if left_ms > 0:
            check = partial(self._check_progress, request, timeout_ms)
            request.timer = self._connector.call_later(int(left_ms), check)
        else:
            self._timed_out(timeout_ms)

    def _timed_out(self, timeout_ms: int) -> None:
        self.reset(f"no response in time ({timeout_ms} ms)")

    def _frame(self, request: Message) -> list[bytes]:
        assert request.api_key is not None
        return self._conversation.request_frame(request.api_key, request)

    def _connect(self, address: Address) -> None:
        connector = self._connector
        self._is_expiring, self._session = False, None
        self._conversation = Conversation(self._client_id, __version__)
        timeout_ms = connector.setup_timeout_ms
        timer = connector.call_later(timeout_ms, partial(self._timed_out, timeout_ms))
        self._setup = self._negotiate(address), timer
        self._link = connector.dial(address, self._received, self.reset)
        self._continue_setup(None)

    def _negotiate(self, address: Address) -> _Setup:
        conversation = self._conversation
        older = conversation.handshake_received((yield conversation.handshake_frame()))
        while older is not None:
            older = conversation.handshake_received((yield conversation.handshake_frame(older)))
        self.offered_versions = conversation.offered_versions
        if self._connector.authenticate is not None:
            host = address[:1] if self._connector.is_login_by_host else ()
            session_ms = yield from self._exchange(self._connector.authenticate(*host))
            if session_ms is not None:
                self._session = self._connector.call_later(session_ms, self._expire)
        if self._connector.confirm is not None:
            yield from self._exchange(self._connector.confirm(address))

    def _exchange(self, steps: Login | Confirmation) -> Generator[_SetupStep, Any, Any]:
        """Encode the requests that `steps` yields, pass the responses back, and return its result."""
        response = None
        try:
            while True:
                step = steps.send(response)
                response = yield step if callable(step) else self._frame(step)
        except StopIteration as done:
            return done.value

    def _expire(self) -> None:
        self._is_expiring = True

    def _renew(self) -> None:
        """Replace a connection whose SASL session is about to expire, once its responses have arrived."""
        if self._requests and self._link and self._address and not self._conversation.in_flight:
            self._link.close()
            self._connect(self._address)

    def _run_blocking(self, call: Callable[[], object]) -> None:
        """Run a step of the login. A token that arrives too late for one connection serves the next."""
        if call in self._late_result:
            self._continue_setup(self._late_result.pop(call))
            return
        setup, results = self._setup, []

        def work() -> None:
            try:
                results.append(call())
            except AuthenticationError as error:
                raise OSError(str(error)) from None

        def done(error: OSError | None) -> None:
            if self._setup is not setup:
                if error is None:
                    self._late_result = {call: results[0]}
                    self._connector.call_later(self._connector.setup_timeout_ms, self._late_result.clear)
                return
            if error is None:
                self._continue_setup(results[0])
            else:
                self.reset(str(error))

        self._connector.run_blocking(work, done)

    def _continue_setup(self, response: Any) -> None:
        assert self._setup is not None
        assert self._link is not None
        try:
            parts = self._setup[0].send(response)
        except StopIteration:
            self._setup[1].cancel()
            self._setup = None
            parts = [part for request in self._requests for part in self._frame(request.message)]
        if callable(parts):
            self._run_blocking(parts)
        else:
            self._link.send(b"".join(parts))

    def _received(self, frame: memoryview) -> None:
        if not self._conversation.in_flight:
            self.reset("a response without a request")
            return
        try:
            response = self._conversation.response(frame)
            if self._setup is not None:
                self._continue_setup(response)
                return
        except (ClientError, AuthenticationError) as error:
            self.reset(str(error))
            return
        request = self._requests.popleft()
        request.timer.cancel()
        if self._is_expiring:
            self._renew()
        request.on_response(response)
