"""Socket calls that differ between platforms."""

import errno
import json
import os
import select
import socket
import struct
import sys
from contextlib import ExitStack, suppress
from typing import Final

from barnabas.system import features

if sys.platform == "win32":
    from barnabas.system import windows

CONNECTING: Final = (0, errno.EWOULDBLOCK if sys.platform == "win32" else errno.EINPROGRESS)
"""What `connect_ex` returns for a non-blocking socket unless it has failed."""

HAS_SENDMSG: Final = hasattr(socket.socket, "sendmsg")

NO_SIGPIPE: Final[int] = getattr(socket, "MSG_NOSIGNAL", 0)
"""For a send in a process that may have restored the default action of SIGPIPE, which would kill it."""
_DARWIN_SO_NOSIGPIPE: Final = 0x1022
_LINUX_TCP_CONGESTION: Final = 13
_LINUX_TCP_NOTSENT_LOWAT: Final = 25
"""conda-forge's Python, which bundles use, lacks the name."""

_UNASSIGNED_PORTS: Final = range(20_000, 32_768)
"""Below those that macOS, Windows and Linux assign by themselves."""


def error_of(code: int) -> OSError:
    """Return the error for a code from `connect_ex` or SO_ERROR."""
    if sys.platform == "win32":
        return windows.error_of(code)
    return OSError(code, os.strerror(code))


def reset_on_close(connected: socket.socket) -> None:
    """Make `close` reset the connection instead of ending its stream. Unsent bytes are then dropped."""
    with suppress(OSError):
        linger = struct.pack("HH" if sys.platform == "win32" else "ii", 1, 0)
        connected.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, linger)


def bounded_silence_ms(silence_ms: int) -> int:
    """Return the time that the functions below apply: whole seconds, between 10 seconds and 12 hours."""
    return min(max(silence_ms // 1000, 10), 12 * 3600) * 1000


def fail_when_silent(tcp: socket.socket, silence_ms: int) -> None:
    """Like `probe_when_idle`. On Linux, also fail the connection if its bytes make no progress for this long.

    That includes a live peer that reads nothing, so that its window stays closed.
    """
    probe_when_idle(tcp, silence_ms)
    _set_if_supported(tcp, "TCP_USER_TIMEOUT", bounded_silence_ms(silence_ms))


def probe_when_idle(tcp: socket.socket, silence_ms: int) -> None:
    """Let the system probe an idle peer, and fail the connection once it acknowledges nothing for this long.

    Accepted sockets inherit this from their listener.
    """
    silence_s = bounded_silence_ms(silence_ms) // 1000
    interval_s, probes = silence_s // 10, 5
    idle_option = "TCP_KEEPALIVE" if sys.platform == "darwin" else "TCP_KEEPIDLE"
    tcp.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    _set_if_supported(tcp, idle_option, silence_s - probes * interval_s)
    _set_if_supported(tcp, "TCP_KEEPINTVL", interval_s)
    _set_if_supported(tcp, "TCP_KEEPCNT", probes)


def _set_if_supported(tcp: socket.socket, option: str, value: int) -> None:
    with suppress(AttributeError, OSError):  # the platform or a sandbox lacks the option
        tcp.setsockopt(socket.IPPROTO_TCP, getattr(socket, option), value)


def limit_unsent_bytes(tcp: socket.socket, size_bytes: int) -> None:
    """On Linux, accept no more bytes while this many are unsent. Accepted sockets inherit it.

    Unlike SO_SNDBUF, it does not limit the bytes in flight, which a far link needs.
    """
    if features.IS_LINUX:
        with suppress(OSError):  # a sandbox lacks the option
            tcp.setsockopt(socket.IPPROTO_TCP, _LINUX_TCP_NOTSENT_LOWAT, size_bytes)


def stop_pacing_over_loopback(tcp: socket.socket, own_host: str, peer_host: str | None = None) -> None:
    """On Linux, give a socket that sends only over loopback reno in place of BBR. Any user may choose reno.

    BBR paces its sends with kernel timers. Over loopback they avoid no queue, and halve the rate. Linux keeps
    those timers for a connection that began with BBR, at a higher rate, so a listener gains the most.

    Args:
        peer_host: None for a listener.
    """
    host = own_host if peer_host is None else peer_host
    if features.IS_LINUX and (host == "::1" or host.startswith("127.") or peer_host == own_host):
        with suppress(OSError):  # a sandbox or a Unix socket lacks the option
            if tcp.getsockopt(socket.IPPROTO_TCP, _LINUX_TCP_CONGESTION, 16).startswith(b"bbr"):
                tcp.setsockopt(socket.IPPROTO_TCP, _LINUX_TCP_CONGESTION, b"reno")


def host_name() -> str:
    return socket.gethostname()


def own_address(listener: socket.socket) -> None:
    """Before `bind`: set what a JVM sets, so that a server can restart, and nobody can take its port."""
    if sys.platform == "win32":  # SO_REUSEADDR would let any process take it
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_EXCLUSIVEADDRUSE, 1)
    else:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)


def _bind(holder: socket.socket, host: str, port: int) -> int:
    own_address(holder)
    holder.bind((host, port))
    return int(holder.getsockname()[1])


def is_free(host: str, port: int) -> bool:
    """Return whether a server could listen. Connecting to find out takes two seconds on Windows."""
    with socket.socket() as probe, suppress(OSError):
        return bool(_bind(probe, host, port))
    return False


def reserve_port(cleanup: ExitStack, host: str, port: int) -> int:
    """Keep a TCP port, any if 0, for a server of another process, also while that is down. Raises OSError.

    Only Linux lets a server bind a port that a bound socket holds. Elsewhere the port is one that the system
    never assigns, and a UDP socket with its number keeps out other callers of this function.
    """
    if features.IS_LINUX:
        return _bind(cleanup.enter_context(socket.socket()), host, port)
    first = int.from_bytes(os.urandom(2)) % len(_UNASSIGNED_PORTS)
    failure = OSError()
    for number in [port] if port else [*_UNASSIGNED_PORTS[first:], *_UNASSIGNED_PORTS[:first]]:
        with ExitStack() as attempt, socket.socket() as probe:
            try:
                attempt.enter_context(socket.socket(type=socket.SOCK_DGRAM)).bind(("127.0.0.1", number))
                if not port:  # binding one address can succeed beside a server that listens on all
                    with socket.socket() as wildcard:
                        _bind(wildcard, "", number)
                _bind(probe, host, number)
            except OSError as error:
                failure = error
            else:
                cleanup.push(attempt.pop_all())
                return number
    raise failure


def reserve_loopback_port(cleanup: ExitStack, port: int) -> int:
    """Like `reserve_port` on 127.0.0.1. The port is free on ::1 too, if this machine has that address."""
    attempts_left = 1 if port else 20
    while True:
        number = reserve_port(cleanup, "127.0.0.1", port)
        attempts_left -= 1
        try:
            holder = cleanup.enter_context(socket.socket(socket.AF_INET6))
            _bind(holder, "::1", number)
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                return number
            if not attempts_left:
                raise
        else:
            if not features.IS_LINUX:
                holder.close()
            return number


def channel_pair() -> tuple[socket.socket, socket.socket]:
    """Return connected sockets, of which the first raises no SIGPIPE when it sends with NO_SIGPIPE."""
    ours, theirs = socket.socketpair()
    if not NO_SIGPIPE and sys.platform == "darwin":
        ours.setsockopt(socket.SOL_SOCKET, _DARWIN_SO_NOSIGPIPE, 1)
    return ours, theirs


def is_connected(channel: socket.socket) -> bool:
    """Return whether the other socket of a `channel_pair` is open."""
    try:
        if sys.platform == "win32":  # the pair is TCP, whose sends do not show that
            return not select.select([channel], [], [], 0)[0] or bool(channel.recv(1, socket.MSG_PEEK))
        channel.send(b"", NO_SIGPIPE)
    except OSError, ValueError:  # the second if this one is closed
        return False
    return True


def pass_socket(channel: socket.socket, passed: socket.socket, pid: int) -> None:
    """Give a socket to the process at the other end, and wait until `receive_socket` has it. Raises OSError.

    macOS shuts a socket down whose sender closes it while it is in flight.
    """
    if sys.platform == "win32":
        channel.sendall(json.dumps(passed.share(pid).hex()).encode() + b"\n")
    else:
        socket.send_fds(channel, [b"f"], [passed.fileno()])
    if not channel.recv(1):
        raise ConnectionResetError(errno.ECONNRESET, f"process {pid} has exited")


def receive_socket(channel: socket.socket) -> socket.socket | None:
    """Return the next socket from `pass_socket`, in blocking mode; None when the channel has closed."""
    if sys.platform == "win32":
        with channel.makefile("rb") as reader:
            line = reader.readline()
        received = socket.fromshare(bytes.fromhex(json.loads(line))) if line else None
    else:
        fds = socket.recv_fds(channel, 1, 1)[1]
        received = socket.socket(fileno=fds[0]) if fds else None
    if received is not None:
        received.set_inheritable(False)
        received.setblocking(True)  # gevent and eventlet create non-blocking ones
        channel.sendall(b"k")
    return received


def granted_send_buffer_bytes(size: int) -> int:
    """Return how much of a requested SO_SNDBUF a socket gets. Linux limits it to net.core.wmem_max."""
    if sys.platform != "linux":
        return size
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, size)
        return min(size, probe.getsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF) // 2)  # it reports double
