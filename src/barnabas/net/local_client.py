"""A blocking client of the admin socket, for tools and the metrics process.

A request is one JSON frame, {"command": name, "arguments": {...}}. The response is {"result": ...} or
{"error": text}.
"""

import json
import os
import socket
import struct
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from typing import Any

from barnabas.net.local_listener import SOCKET_FILE
from barnabas.system import local_socket

ANSWER_BYTES_MAX = 256 * 1024 * 1024
"""Far above any real response: 100,000 partitions take 10 MB."""

_LENGTH = struct.Struct(">i")


class NoBrokerError(Exception):
    """No broker responded."""


class CommandError(Exception):
    """The broker rejected the command or failed to run it."""


def socket_path(data_dir: str) -> str:
    """Return the admin socket's path in `data_dir`, the first of `log.dirs`."""
    return os.path.join(os.path.abspath(data_dir), SOCKET_FILE)


def ask(path: str, command: str, arguments: dict[str, Any] | None = None, *, timeout_s: float = 5.0) -> Any:
    """Send one command on a new connection and return its result.

    Args:
        timeout_s: applies to connecting and to each read.
    Raises:
        NoBrokerError: no broker is running there, it belongs to another user, or it timed out.
        CommandError: the command is unknown or failed.
    """
    with closing(LocalConnection(path, timeout_s)) as connection:
        return connection.ask(command, arguments)


class LocalConnection:
    """A connection for several commands. Its arguments and errors are those of `ask`."""

    def __init__(self, path: str, timeout_s: float) -> None:
        self._path, self._timeout_s = path, timeout_s
        with _translating_errors(path, timeout_s), ExitStack() as on_failure:
            self._socket = on_failure.enter_context(local_socket.create())
            self._secret = local_socket.connect(self._socket, path, timeout_s)
            on_failure.pop_all()

    def ask(self, command: str, arguments: dict[str, Any] | None = None) -> Any:
        request = self._secret + json.dumps({"command": command, "arguments": arguments or {}}).encode()
        with _translating_errors(self._path, self._timeout_s):
            self._socket.sendall(_LENGTH.pack(len(request)) + request)
            (length,) = _LENGTH.unpack(_receive(self._socket, _LENGTH.size))
            if not 0 <= length <= ANSWER_BYTES_MAX:
                raise NoBrokerError(f"{self._path}: a response of {length} bytes")
            response = json.loads(_receive(self._socket, length))
        if not isinstance(response, dict) or ("result" in response) is ("error" in response):
            raise NoBrokerError(f"{self._path}: the response is not from a broker")
        if "error" in response:
            raise CommandError(str(response["error"]))
        return response["result"]

    def close(self) -> None:
        self._socket.close()


@contextmanager
def _translating_errors(path: str, timeout_s: float) -> Iterator[None]:
    try:
        yield
    except TimeoutError:
        raise NoBrokerError(f"{path}: no response within {timeout_s:g} s") from None
    except FileNotFoundError, ConnectionRefusedError:
        raise NoBrokerError(f"{path}: no broker runs on this directory") from None
    except OSError as error:
        raise NoBrokerError(f"{path}: {error.strerror or error}") from error
    except ValueError as error:
        raise NoBrokerError(f"{path}: the response is not JSON: {error}") from error


def _receive(connection: socket.socket, count: int) -> bytearray:
    data = bytearray()
    while len(data) < count:
        piece = connection.recv(min(count - len(data), 1 << 20))
        if not piece:
            raise NoBrokerError("the broker closed the connection")
        data += piece
    return data
