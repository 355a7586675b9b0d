"""Carries one request to a dispatcher without a socket: the content of an Envelope, or a simulated one."""

from collections.abc import Callable, Sequence
from typing import Any

from barnabas.handlers.dispatch import Dispatcher
from barnabas.net.contracts import ClientConnection, Part


class MemoryConnection(ClientConnection):
    """An in-memory connection that carries a single request.

    Args:
        on_response: receives the response frame without its length, or None if the connection is closed.
    """

    listener_name = "CONTROLLER"
    peer_host = "127.0.0.1"
    is_open = True

    def __init__(self, name: str, on_response: Callable[[bytes | None], None]) -> None:
        self.id = name
        self.requests_in_flight = 1
        self._on_response = on_response

    def deliver(self, dispatcher: Dispatcher[Any], frame: bytes) -> None:
        """Serve a request frame, given without its length; raises ProtocolError for a malformed one."""
        dispatcher.request_received(self, memoryview(bytearray(frame)))

    def respond(self, parts: Sequence[Part], when_sent: Callable[[], None] | None = None) -> None:
        self.requests_in_flight = 0
        self._on_response(b"".join(parts))  # type: ignore[arg-type]  # a controller sends no slices
        if when_sent is not None:
            when_sent()

    def complete_without_response(self) -> None:
        self.close("no response")

    def close(self, _reason: str) -> None:
        self.is_open, self.requests_in_flight = False, 0
        self._on_response(None)
