"""The one HTTP client: for identity providers, schema registries and Maven repositories. Calls block.

urllib3 makes the connections and the retries. Redirects are followed here, because each address has its own
choice of proxy. urllib3's error texts quote URLs, so only their causes are reported.
"""

import ssl
from base64 import b64encode
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from http.client import HTTPException
from typing import Any, Final, NamedTuple, Self
from urllib.parse import unquote, urljoin, urlsplit

import urllib3
from urllib3 import exceptions

from barnabas import __version__
from barnabas.net.tls_context import trusting_context
from barnabas.security.proxies import proxy_for, proxy_note
from barnabas.system.file_calls import path_of_url

USER_AGENT: Final = f"barnabas/{__version__}"
TRANSIENT_STATUSES: Final = frozenset((408, 429, *range(500, 600)))
"""The same request may succeed later."""

_PIECE_BYTES: Final = 1 << 16
_REDIRECTS_MAX: Final = 10
_BACKOFF_FACTOR_S: Final = 0.25
"""Retries wait for 0, 0.5, 1, 2, ... seconds, unless the response has a Retry-After header."""
_RETRY_WAIT_S_MAX: Final = 20
_MALFORMED: Final = "the URL, a header or the HTTP response is malformed"


class Response(NamedTuple):
    """A response with all its content.

    Attributes:
        proxy_note: names the proxy that it came through, for an error message.
    """

    status: int
    content: bytes
    proxy_note: str = ""

    @property
    def status_text(self) -> str:
        return f"HTTP status {self.status}{self.proxy_note}"


class UntrustedServerError(OSError):
    """The server's certificate was not accepted."""


class _Retry(urllib3.Retry):
    """Retries transient statuses and broken connections, but not a server that is absent or silent."""

    def increment(self, *arguments: Any, **details: Any) -> Self:
        error = details.get("error")
        if error is not None and not isinstance(error, exceptions.ProtocolError):
            raise error
        return super().increment(*arguments, **details)

    def parse_retry_after(self, retry_after: str) -> float:
        try:
            return super().parse_retry_after(retry_after)
        except exceptions.InvalidHeader:  # such as a fraction of a second
            return 0


@dataclass(frozen=True, slots=True, kw_only=True)
class _Request:
    method: str
    url: str = field(repr=False)
    body: bytes | None = field(repr=False)
    headers: Mapping[str, str] = field(repr=False)

    def redirected(self, response: urllib3.BaseHTTPResponse) -> _Request | None:
        """Return the request that follows a redirect, if any. As in Java, no redirect can turn off TLS."""
        if not (location := response.get_redirect_location()):
            return None
        url = urljoin(self.url, location)
        repeats_body = self.body is not None and response.status in (307, 308)
        if repeats_body or urlsplit(url).scheme not in (urlsplit(self.url).scheme, "https"):
            return None
        return replace(self, method="GET", url=url, body=None, headers={})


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
    retries: int = 0,
    advance: Callable[[int], None] | None = None,
) -> Response:
    """Send a request and return the response, whatever its status. A `file:` URL is read, with status 200.

    Args:
        body: a form, unless `headers` has another Content-Type.
        headers: never sent after a redirect, so a login reaches no other host.
        timeout_s: for each step, not for the whole request.
        method: by default GET, or POST with a body.
        tls: None trusts the system's authorities.
        is_direct: ignore the proxies of the environment, and follow no redirect.
        retries: how often to repeat the request after one of TRANSIENT_STATUSES or a broken connection.
        advance: called with the size of each piece of the content.
    Raises:
        OSError: there is no complete response within `bytes_max`. The text has neither URL nor headers, and
            names the proxy if one was used.
    """
    form = {} if body is None else {"Content-Type": "application/x-www-form-urlencoded"}
    method = method or ("GET" if body is None else "POST")
    request, proxy = _Request(method=method, url=url, body=body, headers={**form, **(headers or {})}), None
    try:
        if urlsplit(url).scheme == "file":
            with open(path_of_url(url), "rb") as file:
                return Response(200, _read(file.read, bytes_max, advance))
        for _ in range(_REDIRECTS_MAX + 1):
            proxy = None if is_direct else proxy_for(request.url)
            with (
                _connections(request.url, proxy, tls) as connections,
                _open(connections, request, timeout_s, retries) as response,
            ):
                if is_direct or (redirected := request.redirected(response)) is None:
                    content = _read(response.read, bytes_max, advance)
                    return Response(response.status, content, proxy_note(proxy))
            request = redirected
        raise OSError(f"there are more than {_REDIRECTS_MAX} redirects")
    except (OSError, ValueError, HTTPException, exceptions.HTTPError) as error:
        cause = _cause(error)
        kind = UntrustedServerError if isinstance(cause, ssl.SSLCertVerificationError) else OSError
        raise kind(f"{cause}{proxy_note(proxy)}") from None


def _connections(url: str, proxy: str | None, tls: ssl.SSLContext | None) -> urllib3.PoolManager:
    options: dict[str, Any] = {}
    if urlsplit(url).scheme == "https":  # loading the system's authorities takes tens of milliseconds
        options["ssl_context"] = context = tls or trusting_context()
        if not context.check_hostname:
            options["assert_hostname"] = False  # or urllib3 would check the name itself
        if context.verify_mode == ssl.CERT_NONE:
            urllib3.disable_warnings(exceptions.InsecureRequestWarning)  # the user's settings ask for it
    if proxy is None:
        return urllib3.PoolManager(**options)
    scheme, _, address = proxy.partition("://")
    login, _, host = address.rpartition("@")
    if scheme.lower() == "https":
        options["proxy_ssl_context"] = trusting_context()
    headers = {"Proxy-Authorization": basic_login(unquote(login))["Authorization"]} if login else {}
    return urllib3.ProxyManager(f"{scheme}://{host}", proxy_headers=headers, **options)


def _open(
    connections: urllib3.PoolManager, request: _Request, timeout_s: float, retries: int
) -> urllib3.BaseHTTPResponse:
    wait_s_max = min(timeout_s, _RETRY_WAIT_S_MAX)
    retry = _Retry(
        total=retries,
        allowed_methods=None,
        status_forcelist=TRANSIENT_STATUSES,
        raise_on_status=False,
        backoff_factor=_BACKOFF_FACTOR_S,
        backoff_jitter=_BACKOFF_FACTOR_S,
        backoff_max=wait_s_max,
        retry_after_max=int(wait_s_max),
    )
    parts = urlsplit(request.url)
    return connections.urlopen(
        request.method,
        parts._replace(netloc=parts.netloc.rpartition("@")[2]).geturl(),  # a proxy is sent the whole URL
        body=request.body,
        headers={"User-Agent": USER_AGENT, **request.headers},
        timeout=timeout_s,
        retries=retry,
        redirect=False,
        preload_content=False,
        decode_content=False,
    )


def _read(read: Callable[[int], bytes], bytes_max: int, advance: Callable[[int], None] | None) -> bytes:
    content = bytearray()
    while piece := read(_PIECE_BYTES):
        content += piece
        if len(content) > bytes_max:
            raise OSError(f"the content is larger than {bytes_max} bytes")
        if advance is not None:
            advance(len(piece))
    return bytes(content)


def _cause(error: BaseException) -> OSError:
    """Return the error of the socket or of TLS that urllib3 has wrapped, or else one with a fixed text."""
    if isinstance(error, OSError):
        return error
    if isinstance(error, exceptions.ProxySchemeUnknown):
        return OSError("the URL of a proxy must start with http:// or https://")
    if isinstance(error, exceptions.IncompleteRead):
        return OSError("the connection was closed before the end of the response")
    for inner in (error.__cause__, *error.args):
        if isinstance(inner, BaseException):
            return _cause(inner)
    return OSError(_MALFORMED)
