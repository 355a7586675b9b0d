"""The one HTTP client: for identity providers, schema registries and Maven repositories. Calls block.

urllib's defaults do not fit. They refuse private authorities that Java accepts, firewalls refuse their user
agent, and their search for macOS's proxy settings crashes in a forked process.
"""

import ssl
from base64 import b64encode
from collections.abc import Callable, Mapping
from http.client import HTTPException, HTTPResponse, HTTPSConnection
from typing import Any, Final, NamedTuple
from urllib import request as urllib_request
from urllib.error import HTTPError, URLError

from barnabas import __version__
from barnabas.net.tls_context import trusting_context

USER_AGENT: Final = f"barnabas/{__version__}"
_PIECE_BYTES: Final = 1 << 16


class Response(NamedTuple):
    status: int
    content: bytes


class UntrustedServerError(OSError):
    """The server's certificate was not accepted."""


class _Https(urllib_request.AbstractHTTPHandler):
    """Loads the system's authorities only for a request that needs them, which takes tens of milliseconds."""

    https_request = urllib_request.AbstractHTTPHandler.do_request_

    def __init__(self, tls: ssl.SSLContext | None) -> None:
        super().__init__()
        self._tls = tls

    def https_open(self, request: urllib_request.Request) -> HTTPResponse:
        return self.do_open(HTTPSConnection, request, context=self._tls or trusting_context())


class _SameSchemeRedirects(urllib_request.HTTPRedirectHandler):
    """Follows HTTP redirects only to the same scheme or to HTTPS: as in Java, none can turn off TLS."""

    def redirect_request(
        self, req: urllib_request.Request, *args: Any, **kwargs: Any
    ) -> urllib_request.Request | None:
        redirected = super().redirect_request(req, *args, **kwargs)
        return redirected if redirected and redirected.type in (req.type, "https") else None


def _opener(tls: ssl.SSLContext | None, is_direct: bool) -> urllib_request.OpenerDirector:
    opener = urllib_request.OpenerDirector()
    opener.addheaders = [("User-Agent", USER_AGENT)]
    handlers = [
        urllib_request.HTTPHandler(),
        _Https(tls),
        urllib_request.FileHandler(),
        urllib_request.UnknownHandler(),
    ]
    if not is_direct:
        handlers += [
            urllib_request.ProxyHandler(urllib_request.getproxies_environment()),
            _SameSchemeRedirects(),
            urllib_request.HTTPErrorProcessor(),
            urllib_request.HTTPDefaultErrorHandler(),
        ]
    for handler in handlers:
        opener.add_handler(handler)
    return opener


def basic_login(user_and_password: str) -> dict[str, str]:
    """Return the header for USER:PASSWORD."""
    return {"Authorization": f"Basic {b64encode(user_and_password.encode()).decode()}"}


def send(
    url: str,
    body: bytes | None = None,
    headers: Mapping[str, str] | None = None,
    *,
    timeout_s: float,
    bytes_max: int,
    method: str | None = None,
    tls: ssl.SSLContext | None = None,
    is_direct: bool = False,
    advance: Callable[[int], None] | None = None,
) -> Response:
    """Send a request and return the response, whatever its status. A `file:` URL is read, with status 200.

    Args:
        headers: never sent after a redirect, so a login reaches no other host.
        timeout_s: for each step, not for the whole request.
        method: by default GET, or POST with a body.
        tls: None trusts the system's authorities.
        is_direct: ignore the proxies of the environment, and follow no redirect.
        advance: called with the size of each piece of the content.
    Raises:
        OSError: there is no complete response within `bytes_max`. The text has neither URL nor headers.
    """
    content = bytearray()
    try:
        request = urllib_request.Request(url, body, method=method)
        for name, value in (headers or {}).items():
            request.add_unredirected_header(name, value)
        with _opener(tls, is_direct).open(request, timeout=timeout_s) as response:
            while len(content) <= bytes_max and (piece := response.read(_PIECE_BYTES)):
                content += piece
                if advance is not None:
                    advance(len(piece))
    except HTTPError as error:
        error.close()
        return Response(error.code, b"")
    except URLError as error:
        is_untrusted = isinstance(error.reason, ssl.SSLCertVerificationError)
        raise (UntrustedServerError if is_untrusted else OSError)(str(error.reason)) from None
    except OSError as error:
        raise OSError(str(error)) from None
    except HTTPException, ValueError:
        raise OSError("the URL, a header or the HTTP response is malformed") from None
    if len(content) > bytes_max:
        raise OSError(f"the content is larger than {bytes_max} bytes")
    return Response(response.status or 200, bytes(content))
