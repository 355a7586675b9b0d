"""Reads OAuth key sets and tokens from a URL. Calls block, so the broker makes them on a worker thread."""

import ssl
from collections.abc import Mapping
from typing import Final

from barnabas.security import http_client

SCHEMES: Final = ("https:", "http:", "file:")
_BYTES_MAX: Final = 1024 * 1024
_TIMEOUT_S: Final = 10


class StatusError(OSError):
    """The server responded with an HTTP error."""

    def __init__(self, response: http_client.Response) -> None:
        super().__init__(response.status_text)
        self.status = response.status


def read_document(
    url: str,
    body: bytes | None = None,
    headers: Mapping[str, str] | None = None,
    tls: ssl.SSLContext | None = None,
) -> bytes:
    """Return the content at a URL; with a body, the response to a POST.

    Args:
        tls: None trusts the system's authorities.
    Raises:
        OSError: it cannot be read. The text leaves out the URL, which may contain a password.
    """
    response = http_client.send(url, body, headers, timeout_s=_TIMEOUT_S, bytes_max=_BYTES_MAX, tls=tls)
    if response.status >= 300:
        raise StatusError(response)
    return response.content
