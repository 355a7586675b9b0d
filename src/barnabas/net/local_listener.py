"""The admin socket: a local socket through which local tools query a running broker.

It uses the Kafka protocol's length-prefixed framing, so `Connection` and its limits apply. It is in the first
log directory, where anyone who knows the data can find it, and only the broker's user may connect.
"""

import os
import socket
from contextlib import suppress
from typing import Any

from barnabas.base import broker_files
from barnabas.base.errors import ProtocolError
from barnabas.net.contracts import ConnectionHandler
from barnabas.net.listener import Listener, ListenError
from barnabas.net.listener_config import ListenerConfig
from barnabas.net.listener_traffic import ListenerTraffic
from barnabas.system import local_socket

SOCKET_FILE = broker_files.SOCKET.name
"""Name of the socket in the first directory of `log.dirs`."""

REQUEST_BYTES_MAX = 64 * 1024
CONNECTIONS_MAX = 16


class _BehindSecret:
    """A handler that gets only the requests that begin with a secret, and without it."""

    def __init__(self, handler: ConnectionHandler, secret: bytes) -> None:
        self._handler, self._secret = handler, secret

    def __getattr__(self, name: str) -> Any:
        return getattr(self._handler, name)

    def request_received(self, connection: Any, frame: memoryview) -> None:
        from hmac import compare_digest  # noqa: PLC0415 - loads OpenSSL

        if not compare_digest(frame[: len(self._secret)], self._secret):
            raise ProtocolError("a request on the admin socket lacks its secret")
        self._handler.request_received(connection, frame[len(self._secret) :])


class LocalListener(Listener):
    """The admin socket's listener, for `Reactor.add_listener`."""

    __slots__ = ("_path",)

    def __init__(self, path: str, handler: ConnectionHandler) -> None:
        """Bind and listen, or raise ListenError.

        The caller holds the directory's lock, so an existing socket is stale and is replaced.
        """
        self.config = ListenerConfig(
            name="LOCAL", port=0, socket_request_max_bytes=REQUEST_BYTES_MAX, max_connections=CONNECTIONS_MAX
        )
        self.traffic = ListenerTraffic(self.config)
        self.accepted = 0
        self.admits = self.original = None
        self.is_polled = False
        self.is_local = self.is_listening = True
        self.max_connections = CONNECTIONS_MAX
        self._path = path
        self._socket, secret = _bind(path)
        self.handler = _BehindSecret(handler, secret) if secret else handler
        self.fd = self._socket.fileno()
        self.host, self.port = path, 0

    def close(self) -> None:
        """Stop listening and unlink the socket. Idempotent."""
        if self.fd >= 0:
            with suppress(OSError):
                os.unlink(self._path)
        super().close()


def _bind(path: str) -> tuple[socket.socket, bytes]:
    sock = local_socket.create()
    try:
        sock.setblocking(False)
        secret = local_socket.bind(sock, path)
        sock.listen(CONNECTIONS_MAX)
    except OSError as error:
        sock.close()
        text = f"cannot create the socket {path}: {error.strerror}"
        raise ListenError(error.errno, text) from error
    return sock, secret
