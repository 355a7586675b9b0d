"""A file that is made while it is sent, and whose making ends when the browser goes away."""

import logging
from collections.abc import AsyncIterator, Generator
from contextlib import closing
from contextvars import ContextVar

from anyio import CapacityLimiter, to_thread
from starlette.responses import StreamingResponse
from starlette.types import Receive, Scope, Send

from barnabas.client.errors import ClientError

DOWNLOADS_MAX = 8

_logger = logging.getLogger(__name__)
_has_logged_failure = ContextVar("has_logged_failure", default=False)
"""Set in the task of a request whose download has failed."""


def _is_news(record: logging.LogRecord) -> bool:
    """ASGI cannot abort a response, so uvicorn reports a failed download as a bug in the application."""
    return not (_has_logged_failure.get() and "without completing response" in str(record.msg))


logging.getLogger("uvicorn.error").addFilter(_is_news)


class Download(StreamingResponse):
    """A response of `pieces`. A ClientError leaves it incomplete, which a browser reports as a failure.

    Every download that ends early is logged.

    Attributes:
        threads: where the pieces are made.
    """

    def __init__(self, name: str, pieces: Generator[bytes]) -> None:
        headers = {"Content-Disposition": f'attachment; filename="{name}"'}
        super().__init__(self._made(), headers=headers, media_type="application/x-ndjson")
        self._name = name
        self._pieces = pieces
        self._sent_bytes = 0
        self._failure: str | None = "its connection was closed"
        self.threads: CapacityLimiter | None = None
        self.is_done = False

    async def _made(self) -> AsyncIterator[bytes]:
        while (piece := await to_thread.run_sync(self._next, limiter=self.threads)) is not None:
            yield piece
            self._sent_bytes += len(piece)

    def _next(self) -> bytes | None:
        return next(self._pieces, None)

    async def stream_response(self, send: Send) -> None:
        try:
            await super().stream_response(send)
        except ClientError as error:
            self._failure = str(error)
        except Exception:
            self._failure = "an internal error"
            raise
        else:
            self._failure = None

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        try:
            with closing(self._pieces):
                await super().__call__(scope, receive, send)
        finally:
            self.is_done = True
            if self._failure is not None:
                _has_logged_failure.set(True)
                _logger.warning(
                    "the download of %r failed after %d bytes: %s",
                    self._name,
                    self._sent_bytes,
                    self._failure,
                )
