"""Serves the health routes while a problem keeps a broker from joining its cluster.

The web process starts only after the broker has joined. Until then the port stays closed, unless there is a
problem that an operator must solve, so a check of the port alone does not pass early.
"""

import json
import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Final

from barnabas.system.worker import start_thread

_POLL_S: Final = 0.2
_PEER_TIMEOUT_S: Final = 1


def _respond(peer: socket.socket, problems: list[str]) -> None:
    body = json.dumps({"status": "not ready", "ready": False, "state": "starting", "problems": problems})
    with peer:
        peer.settimeout(_PEER_TIMEOUT_S)
        peer.recv(65_536)  # every route has the same response
        peer.sendall(
            f"HTTP/1.1 503 Service Unavailable\r\nContent-Type: application/json\r\n"
            f"Content-Length: {len(body)}\r\nConnection: close\r\n\r\n{body}".encode()
        )


@contextmanager
def serving_problems(address: tuple[str, int], problems: Callable[[], list[str]]) -> Iterator[None]:
    """During the block, respond at `address` with 503 and the problems, whenever there are any."""
    ended = threading.Event()
    host, port = address

    def serve() -> None:
        while not ended.wait(_POLL_S):
            if not problems():
                continue
            family = socket.AF_INET6 if ":" in host else socket.AF_INET
            with suppress(OSError), socket.create_server((host, port), family=family) as listener:
                listener.settimeout(_POLL_S)
                while not ended.is_set() and (found := problems()):
                    try:
                        peer = listener.accept()[0]
                    except TimeoutError:
                        continue
                    except OSError:  # without a free descriptor it fails at once, again and again
                        ended.wait(_POLL_S)
                        continue
                    with suppress(OSError):
                        _respond(peer, found)

    thread = start_thread(serve, "barnabas-startup-health")
    try:
        yield
    finally:
        ended.set()
        if thread is not None:
            thread.join()
