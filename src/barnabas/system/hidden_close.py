"""Looks for a peer's close behind bytes that the broker has not read.

Only epoll reports such a close. Even epoll cannot if the socket's buffer is full, because the close then
waits on the peer's host.
"""

import select
import socket
import sys
from contextlib import suppress
from typing import Final

_PEEK_BYTES_MAX: Final = 1024 * 1024


def may_have_closed(connected: socket.socket) -> bool:
    """Return False only if the peer has not closed, and its close could arrive. It consumes no bytes."""
    try:
        unread = len(socket.socket.recv(connected, _PEEK_BYTES_MAX, socket.MSG_PEEK))  # also below TLS
    except BlockingIOError:
        return False
    except OSError:
        return True
    if sys.platform != "win32":  # Windows has no low-water mark
        # Below its low-water mark, a socket is readable only if it has ended or its buffer is full.
        with suppress(OSError):
            connected.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, unread + 1)
            try:
                poller = select.poll()
                poller.register(connected, select.POLLIN)
                return bool(poller.poll(0))
            finally:
                connected.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, 1)
    return True
