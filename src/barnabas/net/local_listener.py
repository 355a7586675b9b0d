"""The admin socket: a Unix socket through which local tools query a running broker.

It uses the Kafka protocol's length-prefixed framing, so `Connection` and its limits apply. It is in the first
log directory, where anyone who knows the data can find it, and only the broker's user may connect.
"""

import os
import socket
import stat
from contextlib import suppress

from barnabas.net.contracts import ConnectionHandler
from barnabas.net.listener import Listener, ListenError
from barnabas.net.listener_config import ListenerConfig
from barnabas.net.listener_traffic import ListenerTraffic
from barnabas.system.descriptors import retrying
from barnabas.system.file_calls import reachable

SOCKET_FILE = ".barnabas.sock"
"""Name of the socket in the first directory of `log.dirs`."""

REQUEST_BYTES_MAX = 64 * 1024
CONNECTIONS_MAX = 16

_MODE = 0o600


class LocalListener(Listener):
    """A Unix socket listener, for `Reactor.add_listener`."""

    __slots__ = ("_path",)

    def __init__(self, path: str, handler: ConnectionHandler) -> None:
        """Bind and listen, or raise ListenError.

        The caller holds the directory's lock, so an existing socket is stale and is replaced.
        """
        self.config = ListenerConfig(
            name="LOCAL", port=0, socket_request_max_bytes=REQUEST_BYTES_MAX, max_connections=CONNECTIONS_MAX
        )
        self.handler = handler
        self.traffic = ListenerTraffic(self.config)
        self.accepted = 0
        self.admits = None
        self.is_polled = False
        self.is_local = True
        self.max_connections = CONNECTIONS_MAX
        self._path = path
        self._socket = _bind(path)
        self.fd = self._socket.fileno()
        self.host, self.port = path, 0

    def close(self) -> None:
        """Stop listening and unlink the socket. Idempotent."""
        if self.fd >= 0:
            with suppress(OSError):
                os.unlink(self._path)
        super().close()


def _bind_path(sock: socket.socket, path: str) -> None:
    with reachable(path) as short:
        sock.bind(short)


def _bind(path: str) -> socket.socket:
    sock = retrying(socket.socket, socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        sock.setblocking(False)
        with suppress(FileNotFoundError):
            if stat.S_ISSOCK(os.lstat(path).st_mode):
                retrying(os.unlink, path)
        retrying(_bind_path, sock, path)
        os.chmod(path, _MODE)  # nobody can connect before listen()
        sock.listen(CONNECTIONS_MAX)
    except OSError as error:
        sock.close()
        text = f"cannot create the socket {path}: {os.strerror(error.errno or 0)}"
        raise ListenError(error.errno, text) from error
    return sock
