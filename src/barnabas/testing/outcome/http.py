"""Collects the HTTP requests that pass through a proxy and get a 2xx response.

The proxy's threads only split a copy of the traffic into messages. The bodies are decoded later, in
`Requests.read`. Each message gets its own h11 parser, because one parser for the whole connection would pause
at a pipelined request or a declined protocol upgrade.
"""

import gzip
import io
import re
import threading
import zlib
from collections import deque
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Final

import h11

from barnabas.testing.name_patterns import pattern_of
from barnabas.testing.outcome.bodies import elements
from barnabas.testing.outcome.tables import ROWS_MAX, Tables, UnreadableError

BYTES_MAX: Final = 8_000_000
_HEAD_BYTES_MAX: Final = 128 * 1024
_PIPELINED_MAX: Final = 1000
_READ_METHODS: Final = ("GET", "HEAD", "OPTIONS")
_TOO_MUCH: Final = f"its requests have more than {BYTES_MAX // 10**6} MB or {ROWS_MAX:,} rows"
_UNFRAMED: Final = "some of its traffic is not HTTP/1, such as HTTP/2 or a WebSocket"


@dataclass(slots=True, kw_only=True)
class _Request:
    method: str
    target: str
    is_form: bool
    idempotency_key: bytes
    body: bytearray = field(default_factory=bytearray)
    is_complete: bool = False
    status: int = 0

    @property
    def size_bytes(self) -> int:
        return len(self.method) + len(self.target) + len(self.idempotency_key) + len(self.body)

    @property
    def table(self) -> str:
        path = re.sub(r"^\w+://[^/?]*", "", self.target).partition("?")[0]
        return f"{self.method} /{pattern_of(path.lstrip('/').partition('/')[0])}"


class Requests:
    """The successful requests on all connections of one proxy. Any thread may use it."""

    def __init__(self, is_recording: Callable[[], bool], *, is_http: bool) -> None:
        self.is_http = is_http
        self._is_recording = is_recording
        self._lock = threading.Lock()
        self._kept: list[_Request] = []
        self._size_bytes = 0
        self._problem = ""

    def read(self) -> Tables | None:
        """Return the successful requests as rows, in tables named like "POST /orders".

        Return None if the server is not known to speak HTTP/1.

        Raises:
            UnreadableError: some traffic could not be framed, or there was too much.
        """
        with self._lock:
            kept, problem = list(self._kept), self._problem
        if not self.is_http:
            return None
        if problem:
            raise UnreadableError(problem)
        tables: Tables = {}
        rows = fields = 0
        bytes_left = BYTES_MAX
        for request in _without_retries(kept):
            body, table = _decompressed(bytes(request.body), bytes_left + 1), request.table
            bytes_left -= len(body)
            if bytes_left < 0:
                raise UnreadableError(_TOO_MUCH)
            for element in elements(body, is_form=request.is_form):
                rows += 1
                fields += len(element) if isinstance(element, dict) else 1  # each row repeats its envelope
                if rows > ROWS_MAX or fields > BYTES_MAX // 4:
                    raise UnreadableError(_TOO_MUCH)
                tables.setdefault(table, []).append({"path": request.target, "body": element})
        return tables

    def clear(self) -> None:
        with self._lock:
            self._kept, self._size_bytes, self._problem = [], 0, ""

    def keep_if_successful(self, request: _Request) -> None:
        is_effect = request.is_complete and request.status // 100 == 2 and request.method not in _READ_METHODS
        if not (is_effect and self._is_recording()):
            return
        with self._lock:
            self._size_bytes += request.size_bytes
            if self._size_bytes > BYTES_MAX or len(self._kept) >= ROWS_MAX:
                self._problem = _TOO_MUCH
            else:
                self._kept.append(request)

    def note_problem(self, problem: str) -> None:
        if self._is_recording():
            with self._lock:
                self._problem = problem


def _without_retries(requests: list[_Request]) -> Iterator[_Request]:
    """Leave out each request that repeats an earlier one with the same Idempotency-Key."""
    seen = set()
    for request in requests:
        identity = request.idempotency_key, request.method, request.target, bytes(request.body)
        if identity not in seen:
            yield request
        if request.idempotency_key:
            seen.add(identity)


def _decompressed(body: bytes, bytes_max: int) -> bytes:
    if not body.startswith(b"\x1f\x8b"):
        return body
    try:
        with gzip.GzipFile(fileobj=io.BytesIO(body)) as file:
            return file.read(bytes_max)
    except OSError, EOFError, zlib.error:
        return body


class Exchanges:
    """Pairs the HTTP requests on one proxied connection with their responses.

    Its methods never raise or block, even if the traffic is not valid HTTP.
    """

    def __init__(self, requests: Requests) -> None:
        self._requests = requests
        self._lock = threading.Lock()
        self._request_parser = h11.Connection(h11.SERVER, _HEAD_BYTES_MAX)
        self._response_parser: h11.Connection | None = None
        self._arriving: _Request | None = None
        self._unanswered: deque[_Request] = deque()
        self._problem = ""

    @property
    def awaits_response(self) -> bool:
        with self._lock:
            return bool(self._unanswered) and self._unanswered[0].is_complete

    def from_client(self, data: bytes) -> None:
        self._feed(self._frame_request, data)

    def from_server(self, data: bytes) -> None:
        self._feed(self._frame_response, data)

    def _feed(self, frame: Callable[[bytes], bytes], data: bytes) -> None:
        with self._lock:
            try:
                while data and not self._problem:
                    data = frame(data)
            except h11.ProtocolError, ValueError:
                self._problem = _UNFRAMED
            except UnreadableError as error:
                self._problem = str(error)
            if self._problem:  # reported at each use, since a connection can outlast `clear`
                self._unanswered.clear()
                self._arriving = None
                self._requests.note_problem(self._problem)

    def _frame_request(self, data: bytes) -> bytes:
        """Parse up to the end of one request, and return the bytes after it."""
        parser = self._request_parser
        parser.receive_data(data)
        while (event := parser.next_event()) is not h11.NEED_DATA:
            if isinstance(event, h11.Request):
                self._begin(event)
            request = self._arriving
            assert request
            if isinstance(event, h11.Data):
                request.body += event.data
            waiting_bytes = sum(waiting.size_bytes for waiting in self._unanswered)
            if max(waiting_bytes, request.size_bytes) > BYTES_MAX:
                raise UnreadableError(_TOO_MUCH)
            if isinstance(event, h11.EndOfMessage):
                request.is_complete = True
                self._requests.keep_if_successful(request)  # a server may respond before the body ends
                self._request_parser, self._arriving = h11.Connection(h11.SERVER, _HEAD_BYTES_MAX), None
                return parser.trailing_data[0]
        return b""

    def _begin(self, head: h11.Request) -> None:
        if not head.http_version.startswith(b"1.") or head.method == b"CONNECT":
            raise UnreadableError(_UNFRAMED)
        if len(self._unanswered) >= _PIPELINED_MAX:
            raise UnreadableError(f"more than {_PIPELINED_MAX:,} of its requests awaited a response")
        self._requests.is_http = True
        headers = dict(head.headers)
        self._arriving = _Request(
            method=head.method.decode(),
            target=head.target.decode(),
            is_form=b"x-www-form-urlencoded" in headers.get(b"content-type", b"").lower(),
            idempotency_key=headers.get(b"idempotency-key") or headers.get(b"x-idempotency-key", b""),
        )
        self._unanswered.append(self._arriving)

    def _frame_response(self, data: bytes) -> bytes:
        """Parse up to the end of one response, and return the bytes after it."""
        if self._response_parser is None:
            # A server may send 408 on an idle connection, without a request.
            method = self._unanswered[0].method if self._unanswered else "GET"
            self._response_parser = h11.Connection(h11.CLIENT, _HEAD_BYTES_MAX)
            self._response_parser.send(h11.Request(method=method, target="/", headers=[("Host", "any")]))
        parser = self._response_parser
        parser.receive_data(data)
        while (event := parser.next_event()) is not h11.NEED_DATA:
            if isinstance(event, h11.Response) and self._unanswered:
                request = self._unanswered.popleft()
                request.status = event.status_code
                self._requests.keep_if_successful(request)
            elif isinstance(event, h11.Response) and event.status_code < 300:
                raise UnreadableError(_UNFRAMED)
            elif isinstance(event, h11.EndOfMessage):
                self._response_parser = None
                return parser.trailing_data[0]
        return b""
