"""A JSON-RPC 2.0 server with one message per line and one thread per request."""

from __future__ import annotations

import json
import math
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import IO, Any, Final, NoReturn

PARSE_ERROR: Final = -32700
INVALID_REQUEST: Final = -32600
METHOD_NOT_FOUND: Final = -32601
INVALID_PARAMS: Final = -32602
SERVER_ERROR: Final = -32000

LINE_BYTES_MAX: Final = 256 * 1024 * 1024
"""The longest accepted line, which is above the size of the largest Produce request in base64."""

CALLS_MAX: Final = 1000
"""The most calls in progress at once. Each takes a thread."""

Response = dict[str, Any]


class UnknownMethodError(LookupError):
    """No such JSON-RPC method."""


def _error(request_id: object, code: int, message: str, kind: str = "ValueError") -> Response:
    error = {"code": code, "message": message, "data": {"type": kind}}
    return {"jsonrpc": "2.0", "id": request_id, "error": error}


def _refuse_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not JSON")


class JsonRpcServer:
    """A JSON-RPC 2.0 server for one peer.

    Args:
        call: takes a method and its named parameters, and returns JSON values. TypeError and ValueError mean
            invalid parameters.
        error_type: returns the `data.type` of an exception.
    """

    def __init__(
        self,
        call: Callable[[str, dict[str, Any]], object],
        write: Callable[[bytes], None],
        error_type: Callable[[Exception], str],
    ) -> None:
        self._call, self._write, self._error_type = call, write, error_type
        self._write_lock = threading.Lock()
        self._slots = threading.Semaphore(CALLS_MAX)

    def serve(self, lines: IO[bytes]) -> None:
        """Read and handle one JSON-RPC message per line.

        Return as soon as the input ends, even if calls are still in progress.
        """
        while line := lines.readline(LINE_BYTES_MAX):
            if len(line) == LINE_BYTES_MAX and not line.endswith(b"\n"):
                while line and not line.endswith(b"\n"):
                    line = lines.readline(LINE_BYTES_MAX)
                self._send(_error(None, INVALID_REQUEST, f"a message must be under {LINE_BYTES_MAX} bytes"))
            elif line.strip():
                self._receive(line)

    def _receive(self, line: bytes) -> None:
        try:
            message = json.loads(line, parse_constant=_refuse_constant)
        except (ValueError, RecursionError) as error:
            self._send(_error(None, PARSE_ERROR, f"not valid JSON: {error}"))
            return
        if not (isinstance(message, list) and message):
            self._start(message, lambda response: self._send(response) if response else None)
            return
        responses: list[Response | None] = []
        lock = threading.Lock()

        def gather(response: Response | None) -> None:
            with lock:
                responses.append(response)
                if len(responses) == len(message) and any(responses):
                    self._send([one for one in responses if one])

        for request in message:
            self._start(request, gather)

    def _start(self, request: object, done: Callable[[Response | None], None]) -> None:
        """Run a request in a new thread, and call `done` once with its response.

        For a JSON-RPC notification, which has no response, `done` gets None.
        """
        request = request if isinstance(request, dict) else {}
        request_id = request.get("id")
        if type(request_id) not in (str, int, type(None)) and not _is_finite(request_id):
            done(_error(None, INVALID_REQUEST, "id must be a string or a number"))
            return
        if request.get("jsonrpc") != "2.0" or not isinstance(request.get("method"), str):
            done(_error(request_id, INVALID_REQUEST, 'a request needs "jsonrpc": "2.0" and a "method"'))
            return

        def finish(response: Response) -> None:
            done(response if "id" in request else None)

        def work() -> None:
            response = self._respond(request_id, request["method"], request.get("params", {}))
            self._slots.release()
            finish(response)

        if not self._slots.acquire(blocking=False):
            finish(_error(request_id, SERVER_ERROR, f"{CALLS_MAX} calls are in progress", "RuntimeError"))
            return
        try:
            threading.Thread(target=work, daemon=True).start()
        except RuntimeError as error:
            self._slots.release()
            finish(_error(request_id, SERVER_ERROR, str(error), "RuntimeError"))

    def _respond(self, request_id: object, method: str, params: object) -> Response:
        if not isinstance(params, dict) and params != []:
            return _error(request_id, INVALID_PARAMS, "params must be an object with named arguments")
        try:
            return {"jsonrpc": "2.0", "id": request_id, "result": self._call(method, dict(params))}
        except UnknownMethodError as error:
            return _error(request_id, METHOD_NOT_FOUND, str(error))
        except Exception as error:
            code = INVALID_PARAMS if isinstance(error, TypeError | ValueError) else SERVER_ERROR
            return _error(request_id, code, str(error), self._error_type(error))

    def _send(self, message: object) -> None:
        line = json.dumps(message).encode() + b"\n"
        with self._write_lock, suppress(OSError):  # the peer is gone, so the input ends too
            self._write(line)


def _is_finite(value: object) -> bool:
    return isinstance(value, float) and math.isfinite(value)
