"""uvicorn's HTTP/1.1 protocol with a timeout for stalled connections.

uvicorn waits forever for the rest of a request, or for a peer to read its response. Connections are limited,
so a few dozen stalled ones would lock out Prometheus and health probes. A loopback listener should not need a
proxy for this.
"""

import asyncio

from uvicorn.protocols.http.h11_impl import H11Protocol

REQUEST_TIMEOUT_S = 30.0
"""From the first byte of a request to the end of its response. The wait for that byte has the same limit."""


class BoundedProtocol(H11Protocol):
    _due: asyncio.TimerHandle
    _is_idle = True

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        self._due = self.loop.call_later(REQUEST_TIMEOUT_S, transport.abort)

    def data_received(self, data: bytes) -> None:
        if self._is_idle:
            self._is_idle = False
            self._restart_timeout()
        super().data_received(data)

    def on_response_complete(self) -> None:
        self._is_idle = True
        self._restart_timeout()
        super().on_response_complete()

    def _restart_timeout(self) -> None:
        self._due.cancel()
        self._due = self.loop.call_later(REQUEST_TIMEOUT_S, self.transport.abort)

    def connection_lost(self, exc: Exception | None) -> None:
        self._due.cancel()
        super().connection_lost(exc)
