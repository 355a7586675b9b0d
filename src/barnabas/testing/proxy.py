"""A TCP proxy between a service and its database or another server, with faults that work for any protocol.

Faults apply to *calls*. A call is one request and its response. The proxy finds calls without knowing the
protocol: bytes from the client are the request, and the next bytes from the server are the response.

The proxy runs on threads of the test's process, so broker restarts do not affect it. It also passes the
forwarded bytes to `Proxy.requests`, which collects any HTTP requests among them.
"""

from __future__ import annotations

import re
import socket
import threading
from contextlib import suppress
from typing import Final

from barnabas.testing.calls import Call, Calls
from barnabas.testing.node_settings import HOST
from barnabas.testing.outcome.http import Exchanges, Requests

_ADDRESS: Final = re.compile(
    r"(?P<before>(?:(?P<scheme>[A-Za-z][\w+.:-]*)://(?:[^/?#;]*@)?)?)"
    r"(?P<host>\[[0-9A-Fa-f:.]+\]|[\w.-]+)(?::(?P<port>[0-9]{1,5}))?(?P<after>(?:[/?#;].*)?)"
)
_DEFAULT_PORTS: Final = {
    "http": 80, "https": 443, "postgres": 5432, "postgresql": 5432, "mysql": 3306, "mariadb": 3306,
    "postgis": 5432, "mysql2": 3306, "redis": 6379, "mongodb": 27017,
}  # fmt: skip
_CONNECTIONS_MAX: Final = 500
"""The most connections that a proxy serves, with two threads each. Further ones are closed at once."""

_CHUNK_BYTES: Final = 64 * 1024
_CONNECT_TIMEOUT_S: Final = 10
_LAST_RESPONSE_TIMEOUT_S: Final = 5


def split_address(address: str) -> tuple[str, str, int, str]:
    """Return the text before the host, the host, the port and the rest, or raise ValueError.

    The error does not repeat the address, which may have a password.
    """
    if not (found := _ADDRESS.fullmatch(address)):
        raise ValueError("the address must be HOST:PORT, or a URL with one host")
    if "@" in re.split("[?;]", found["after"])[0] and not (found["scheme"] or "").startswith("http"):
        raise ValueError("the address has an @ after its host; write a / or # in a password as %2F or %23")
    scheme, _, driver = (found["scheme"] or "").lower().rpartition(":")[2].partition("+")
    port = int(found["port"] or _DEFAULT_PORTS.get(scheme, 0))
    if not 0 < port < 2**16 or driver == "srv":
        raise ValueError("the address needs a port from 1 to 65535")
    return found["before"], found["host"].strip("[]"), port, found["after"]


def shut_down_socket(connection: socket.socket, how: int = socket.SHUT_RDWR) -> None:
    with suppress(OSError):
        connection.shutdown(how)


class _Relay:
    """Forwards one proxied connection, with a thread for each direction."""

    def __init__(
        self, client: socket.socket, server: socket.socket, target: str, calls: Calls, requests: Requests
    ) -> None:
        self._exchanges = Exchanges(requests)
        self._client, self._server, self._target, self._calls = client, server, target, calls
        self._lock = threading.Lock()
        self._call: Call | None = None
        for connection in (client, server):
            connection.settimeout(None)
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def run(self) -> None:
        responses = threading.Thread(target=self._forward_responses, name="barnabas-proxy", daemon=True)
        responses.start()
        self._forward_requests()
        responses.join()
        if self._call:
            self._calls.forget(self._call)

    def _cut(self) -> None:
        shut_down_socket(self._client)
        shut_down_socket(self._server)

    def _forward_requests(self) -> None:
        previous = None
        try:
            while data := self._client.recv(_CHUNK_BYTES):
                with self._lock:
                    if call := self._call:
                        call.add(data)
                if call is None:
                    call = self._calls.begin(self._target, data, previous=previous)
                    if call.outcome == "fail":
                        self._cut()
                        return
                    self._call = previous = call
                self._exchanges.from_client(data)
                self._server.sendall(data)
            shut_down_socket(self._server, socket.SHUT_WR)
        except OSError:  # the server's last response may still be on its way to the client
            shut_down_socket(self._server, socket.SHUT_WR)

    def _forward_responses(self) -> None:
        try:
            while data := self._server.recv(_CHUNK_BYTES):
                self._exchanges.from_server(data)
                with self._lock:
                    call, self._call = self._call, None
                if call:
                    self._calls.end(call.id, has_succeeded=True)
                    if call.number:
                        self._calls.observers.read_early()
                    if call.outcome == "drop_response":
                        self._drop_responses()
                        return
                self._client.sendall(data)
            shut_down_socket(self._client, socket.SHUT_WR)
        except OSError:
            self._drop_responses()

    def _drop_responses(self) -> None:
        """Disconnect the client, then read the server's outstanding HTTP responses without forwarding them.

        Their status codes show whether the requests succeeded, even though the client never learns it.
        """
        shut_down_socket(self._client)
        with suppress(OSError):
            self._server.settimeout(_LAST_RESPONSE_TIMEOUT_S)
            while self._exchanges.awaits_response and (data := self._server.recv(_CHUNK_BYTES)):
                self._exchanges.from_server(data)
        shut_down_socket(self._server)


class Proxy:
    """A TCP proxy that listens on a loopback port and forwards every connection to one server.

    Attributes:
        address: what clients connect to: the server's address or URL, with the proxy's host and port.
        requests: the HTTP requests that got a 2xx response. They are collected only during an exploration.
    """

    def __init__(self, address: str, name: str, calls: Calls) -> None:
        before, host, port, after = split_address(address)
        if not name:
            raise ValueError("name must not be empty")
        self._upstream, self._name, self._calls = (host, port), name, calls
        self.requests = Requests(lambda: calls.is_recording, is_http=before.lower().startswith("http://"))
        self._listener = socket.create_server((HOST, 0))
        self._listener.settimeout(0.5)  # only on Linux does a shutdown wake `accept`
        self._slots = threading.Semaphore(_CONNECTIONS_MAX)
        self._sockets: set[socket.socket] = set()
        self._closed = threading.Event()
        self.address = f"{before}{HOST}:{self._listener.getsockname()[1]}{after}"
        threading.Thread(target=self._accept, name="barnabas-proxy", daemon=True).start()

    def close(self) -> None:
        self._closed.set()
        for connection in [self._listener, *self._sockets]:
            shut_down_socket(connection)

    def _accept(self) -> None:
        with self._listener:
            while not self._closed.is_set():
                try:
                    client, _ = self._listener.accept()
                except TimeoutError:
                    continue
                except OSError:  # closed, or out of file descriptors for now
                    self._closed.wait(0.05)
                    continue
                if self._slots.acquire(blocking=False):
                    threading.Thread(
                        target=self._serve, args=[client], name="barnabas-proxy", daemon=True
                    ).start()
                else:
                    client.close()

    def _serve(self, client: socket.socket) -> None:
        try:
            with client, socket.create_connection(self._upstream, _CONNECT_TIMEOUT_S) as server:
                self._sockets.update((client, server))
                try:
                    if not self._closed.is_set():
                        _Relay(client, server, self._name, self._calls, self.requests).run()
                finally:
                    self._sockets.difference_update((client, server))
        except OSError, UnicodeError:  # the second is for a host name that is not valid
            self._calls.note_unreachable(self._name)
        finally:
            self._slots.release()
