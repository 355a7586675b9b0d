"""Makes Python on Linux look like macOS. `./dev test --portable` puts this folder on PYTHONPATH.

Every interpreter then imports it at startup, including brokers and their child processes.
"""

import _socket
import errno
import fcntl
import os
import select
import stat
import sys
import termios

LINUX_ONLY = {
    select: ("epoll", "EPOLL", "POLLRDHUP"),
    os: ("eventfd", "EFD_", "fdatasync", "pipe2", "memfd", "MFD_", "RWF_", "O_PATH", "O_TMPFILE", "splice"),
    fcntl: ("F_OFD_",),
    _socket: ("SOCK_NONBLOCK", "SOCK_CLOEXEC", "MSG_MORE", "TCP_CORK"),
}
SOCKET_PATH_BYTES_MAX = 103


def sendfile(out_fd, in_fd, offset, count, real=os.sendfile):
    if not stat.S_ISSOCK(os.fstat(out_fd).st_mode):
        raise OSError(errno.ENOTSOCK, os.strerror(errno.ENOTSOCK))
    return real(out_fd, in_fd, offset, count or os.fstat(in_fd).st_size)


def control(fd, command, argument=0, real=fcntl.fcntl, fsync=os.fsync):
    """A test that wraps `os.fsync` sees each sync once, as it would on macOS."""
    return fsync(fd) if command == fcntl.F_FULLFSYNC else real(fd, command, argument)


def kill_group(group, number, real=os.killpg):
    """Refuses if the group's leader has exited but was not yet reaped."""
    if os.waitid(os.P_PID, group, os.WEXITED | os.WNOHANG | os.WNOWAIT) is not None:
        raise PermissionError(errno.EPERM, os.strerror(errno.EPERM))
    real(group, number)


def forbid_system_proxies():
    """The lookup uses a system framework, which crashes in a forked process."""
    import urllib.request

    urllib.request.getproxies = os.abort


def imitate_sockets():
    import socket

    in_flight = {}
    send_fds, close, shutdown = socket.send_fds, socket.socket._real_close, socket.socket.shutdown

    def send_and_note(carrier, buffers, fds, *rest):
        in_flight.update(dict.fromkeys(fds, carrier))
        return send_fds(carrier, buffers, fds, *rest)

    def close_and_collect(self, *rest):
        """The kernel shuts down a passed socket that its sender closes before it is received."""
        carrier = in_flight.pop(self.fileno(), None)
        if carrier and carrier.fileno() >= 0 and any(fcntl.ioctl(carrier, termios.TIOCOUTQ, bytes(4))):
            shutdown(self, socket.SHUT_RDWR)
        close(self, *rest)

    def shut_down_if_connected(self, how):
        if (
            self.family == socket.AF_UNIX
            and (poll := select.poll()).register(self, 0) is None
            and poll.poll(0)
        ):
            raise OSError(errno.ENOTCONN, os.strerror(errno.ENOTCONN))
        shutdown(self, how)

    socket.send_fds = send_and_note
    socket.socket._real_close, socket.socket.shutdown = close_and_collect, shut_down_if_connected


def check_socket_path(event, arguments):
    if event in ("socket.bind", "socket.connect") and isinstance(path := arguments[1], str):
        assert len(path) <= SOCKET_PATH_BYTES_MAX, path
        assert not path.startswith("/proc/"), path


assert "socket" not in sys.modules, "too late to remove its constants"
for module, prefixes in LINUX_ONLY.items():
    for name in [name for name in dir(module) if name.startswith(prefixes)]:
        delattr(module, name)
        if name in getattr(module, "__all__", ()):
            module.__all__.remove(name)
darwin = os.uname_result(("Darwin", *os.uname()[1:]))
os.uname, os.sendfile, os.killpg = lambda: darwin, sendfile, kill_group
os.register_at_fork(after_in_child=forbid_system_proxies)
imitate_sockets()
fcntl.F_FULLFSYNC, fcntl.fcntl = 51, control
sys.addaudithook(check_socket_path)
