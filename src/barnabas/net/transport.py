"""The plaintext `contracts.Transport`. Its slots hold the socket's bound methods, to save a Python call."""

import os
import socket
from collections.abc import Sequence
from contextlib import suppress

from barnabas.system.features import HAS_CORK, HAS_SENDFILE, MSG_MORE, REFUSED
from barnabas.system.file_calls import pread
from barnabas.system.hidden_close import may_have_closed
from barnabas.system.sockets import HAS_SENDMSG, reset_on_close
from barnabas.system.tcp_state import TcpState, read_tcp_state

Buffer = bytes | bytearray | memoryview


class PlaintextTransport:
    __slots__ = ("_fd", "_socket", "has_unread", "receive_into", "send", "zero_copy")

    wants_room = False
    retry_bytes = 0
    peer_distinguished_name = None

    def __init__(self, connected: socket.socket) -> None:
        self._socket = connected
        self._fd = connected.fileno()
        self.receive_into = connected.recv_into
        self.send = connected.send
        self.has_unread = False
        self.zero_copy = HAS_SENDFILE

    def fileno(self) -> int:
        return self._fd

    def send_parts(self, parts: Sequence[Buffer], more: bool) -> int:
        flags = MSG_MORE if more else 0
        if len(parts) == 1:
            return self._socket.send(parts[0], flags)
        return self._socket.sendmsg(parts, (), flags) if HAS_SENDMSG else self._socket.send(b"".join(parts))

    def send_file(self, fd: int, position: int, length: int) -> int:
        # On macOS a length of 0 means the whole file. A partial send is EAGAIN there, which Python turns
        # into a count, as on Linux.
        if self.zero_copy and length:
            try:
                return os.sendfile(self._fd, fd, position, length)
            except OSError as error:
                if error.errno not in REFUSED:
                    raise
                self.zero_copy = False
        return self.send(pread(fd, length, position))

    def cork(self, on: bool) -> None:
        if HAS_CORK:
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, on)

    def may_have_closed(self) -> bool:
        return may_have_closed(self._socket)

    def tcp_state(self) -> TcpState | None:
        return read_tcp_state(self._socket)

    def finish_sending(self) -> None:
        with suppress(OSError):
            self._socket.shutdown(socket.SHUT_WR)

    def reset_on_close(self) -> None:
        reset_on_close(self._socket)

    def close(self) -> None:
        self._socket.close()
