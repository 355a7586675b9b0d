"""uvicorn's HTTP/1.1 protocol with a timeout for stalled connections.

uvicorn waits forever for the rest of a request, or for a peer to read its response. Connections are limited,
so a few dozen stalled ones would lock out Prometheus and health probes. A loopback listener should not need a
proxy for this.

A response that has begun may take any time, as a download does. It is aborted only if sending stalls.
"""

import asyncio
import logging
from contextlib import suppress
from functools import partial
from typing import Any

from uvicorn.protocols.http.h11_impl import H11Protocol

from barnabas.system import sockets

REQUEST_TIMEOUT_S = 30.0
"""From the first byte of a request to the start of its response.

The wait for that byte has the same limit, and so has each wait for the socket to accept more of the response.
"""

_PROGRESS_CHECK_S = 1.0
_KERNEL_UNSENT_BYTES = 64 << 10
"""Without this limit the kernel takes megabytes, and hides a slow peer's progress until a third is read."""

_logger = logging.getLogger(__name__)


async def _reading_the_whole_request(app: Any, scope: Any, receive: Any, send: Any) -> None:
    """Run an ASGI application. After a response that came before the request's end, discard the rest.

    uvicorn would close the connection if the client asked for that. Closing with unread data resets it, so a
    client that sends its whole body before it reads would never see the refusal.
    """
    has_more = any(name in (b"content-length", b"transfer-encoding") for name, _ in scope["headers"])

    async def tracked_receive() -> Any:
        nonlocal has_more
        message = await receive()
        has_more = message.get("more_body", False)
        return message

    async def lingering_send(message: Any) -> None:
        if has_more and message["type"] == "http.response.body" and not message.get("more_body"):
            await send(message | {"more_body": True})
            with suppress(TimeoutError):
                async with asyncio.timeout(REQUEST_TIMEOUT_S):
                    while has_more:
                        await tracked_receive()
            message = {"type": "http.response.body"}
        await send(message)

    await app(scope, tracked_receive, lingering_send)


class BoundedProtocol(H11Protocol):
    app: Any
    _due: asyncio.TimerHandle
    _is_idle = True
    _progress_check: asyncio.TimerHandle | None = None
    """Set while the transport holds bytes that the socket has not accepted."""

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        self.app = partial(_reading_the_whole_request, self.app)
        transport.set_write_buffer_limits(0)  # so that any unsent byte pauses writing
        if (own := transport.get_extra_info("socket")) is not None:
            sockets.limit_unsent_bytes(own, _KERNEL_UNSENT_BYTES)
        self._due = self.loop.call_later(REQUEST_TIMEOUT_S, self._time_out)

    def data_received(self, data: bytes) -> None:
        if self._is_idle:
            self._is_idle = False
            self._restart_timeout()
        super().data_received(data)

    def on_response_complete(self) -> None:
        self._is_idle = True
        self._restart_timeout()
        super().on_response_complete()

    def pause_writing(self) -> None:
        super().pause_writing()
        self._restart_timeout()
        self._check_progress(0)

    def resume_writing(self) -> None:
        self._stop_progress_check()
        self._restart_timeout()
        super().resume_writing()

    def connection_lost(self, exc: Exception | None) -> None:
        self._due.cancel()
        self._stop_progress_check()
        own = self.transport.get_extra_info("socket")
        if own is not None and self._is_responding and self.cycle.scope["http_version"] == "1.0":
            # HTTP/1.0, which nginx uses by default, has no last chunk. Only a reset marks a body as cut off.
            sockets.reset_on_close(own)
        super().connection_lost(exc)

    @property
    def _is_responding(self) -> bool:
        return self.cycle is not None and self.cycle.response_started and not self.cycle.response_complete

    def _check_progress(self, unsent_before: int) -> None:
        """asyncio reports no progress within one large write, so this polls for it."""
        unsent = self.transport.get_write_buffer_size()
        if unsent < unsent_before:
            self._restart_timeout()
        self._progress_check = self.loop.call_later(_PROGRESS_CHECK_S, lambda: self._check_progress(unsent))

    def _stop_progress_check(self) -> None:
        if self._progress_check is not None:
            self._progress_check.cancel()
            self._progress_check = None

    def _restart_timeout(self) -> None:
        self._due.cancel()
        self._due = self.loop.call_later(REQUEST_TIMEOUT_S, self._time_out)

    def _time_out(self) -> None:
        if self._progress_check is not None:
            # TCP reopens its window in large steps, so the peer may still be reading, but very slowly.
            _logger.warning(
                "aborting a response, because its connection accepted no more data for %g s",
                REQUEST_TIMEOUT_S,
            )
            self.transport.abort()
        elif self._is_responding:  # the peer is waiting for us, as in a long search without a match
            self._restart_timeout()
        else:
            self.transport.abort()
