"""Runs a module of this package in a child process, exchanging lines with it.

This is for work that would hold the GIL for long. The child reads one message per line from standard input
and responds in lines on standard output; it shares the broker's standard error. The thread that reads the
lines owns the child, and any thread may kill it.

A child must not outlive the broker, or it would run alongside the next broker's. Only the broker holds the
other end of its standard input, so the kernel closes that pipe however the broker exits, and the child then
exits immediately. PR_SET_PDEATHSIG was rejected: it tracks the thread that created the child, not the
process.

The child has its own process group, so that Ctrl-C in a terminal reaches only the broker. Ignoring the signal
in the child was rejected: it may arrive while the interpreter is still starting.
"""

import errno
import os
import queue
import socket
import sys
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from typing import IO, Protocol

import barnabas
from barnabas.system import file_calls, processes
from barnabas.system.interpreter import python_command

if sys.platform == "win32":
    import msvcrt
    import subprocess

    from barnabas.system import windows
else:
    import fcntl

LINE_BYTES_MAX = 64 * 1024 * 1024
"""A longer line ends the child's output. A response only lists segments, so it is far shorter."""

_READ_BYTES = 64 * 1024
_HANDLE_VARIABLE = "BARNABAS_HANDLE_{}"
"""Windows cannot give a handle a chosen number in the child, so this variable has its value."""


class Process(Protocol):
    """The part of `subprocess.Popen` that `start_module` offers. Only one thread may use it at a time."""

    pid: int

    def poll(self) -> int | None: ...

    def wait(self) -> object: ...

    def kill(self) -> None: ...


class _Spawned:
    def __init__(self, pid: int) -> None:
        self.pid = pid
        self._status: int | None = None

    def poll(self) -> int | None:
        return self._reap(os.WNOHANG)

    def wait(self) -> int | None:
        return self._reap(0)

    def kill(self) -> None:
        if self._status is None:  # otherwise the pid may be another process's
            processes.kill(self.pid)

    def _reap(self, options: int) -> int | None:
        if self._status is None:
            try:
                ended, status = os.waitpid(self.pid, options)
            except ChildProcessError:  # other code in this process has reaped it
                ended, status = self.pid, 0
            self._status = status if ended else None
        return self._status


class ChildProcess:
    """A process that runs `python -m MODULE`. `pid` is 0 before it starts and after `close`."""

    def __init__(self, module: str) -> None:
        self._module = module
        self._lock = threading.Lock()  # orders kill and reap, so that a reused pid is never killed
        self._is_killed = False
        self._input = self._output = -1
        self._process: Process | None = None
        self.pid = 0

    def run(self, message: bytes) -> Iterator[bytes]:
        """Start the child, send it `message`, and yield its lines until it exits. Call it only once.

        `message` is one line, without the newline.

        Raises:
            OSError: the child cannot be started.
        """
        try:
            yield from self.ask(message)
        finally:
            self.close()

    def ask(self, message: bytes) -> Iterator[bytes]:
        """Send a message, starting the child if needed, and yield its output lines. It stays alive.

        The caller must stop iterating at the response's last line.
        """
        with self._lock:
            if self._is_killed:
                return
            if not self.pid:
                self._input, self._output = self._spawn()
        _write_all(self._input, message + b"\n")
        yield from _lines(self._output, LINE_BYTES_MAX)

    def close(self) -> None:
        """Kill the child and wait for it. No thread may be reading its lines."""
        self.kill()
        if self.pid:
            os.close(self._input)
            os.close(self._output)
            self._reap()

    def kill(self) -> None:
        """Kill the child, or prevent it from starting. Safe from any thread at any time."""
        with self._lock:
            self._is_killed = True
            if self._process is not None:
                self._process.kill()

    def _spawn(self) -> tuple[int, int]:
        """Start the child; return the descriptors for its standard input and output."""
        with ExitStack() as childs_ends, ExitStack() as our_ends:
            stdin, to_child = os.pipe()
            childs_ends.callback(os.close, stdin)
            our_ends.callback(os.close, to_child)
            from_child, stdout = os.pipe()
            childs_ends.callback(os.close, stdout)
            our_ends.callback(os.close, from_child)
            self._process = start_module([self._module], {0: stdin, 1: stdout})
            self.pid = self._process.pid
            our_ends.pop_all()
        return to_child, from_child

    def _reap(self) -> None:
        with self._lock:
            process, self._process, self.pid = self._process, None, 0
            if process is not None:
                process.wait()


def start_module(
    arguments: Sequence[str], inherited: Mapping[int, int | IO[bytes] | socket.socket]
) -> Process:
    """Start `python -m ARGUMENTS` in a process group of its own.

    Args:
        inherited: by number. Files at 0 and 1 are its standard streams. It gets the others with
            `inherited_socket` and `read_inherited`.
    Raises:
        OSError: it cannot be started.
    """
    fds = {number: one if isinstance(one, int) else one.fileno() for number, one in inherited.items()}
    if sys.platform == "win32":
        sockets = {number: one for number, one in inherited.items() if isinstance(one, socket.socket)}
        return _start_on_windows(arguments, fds, sockets)
    return _Spawned(spawn_module(arguments, fds))


def inherited_socket(number: int) -> socket.socket:
    """In the child: return a socket of `start_module`, in blocking mode."""
    if sys.platform == "win32":
        with open(_inherited_fd(number), "rb") as pipe:
            found = socket.fromshare(pipe.read())
    else:
        found = socket.socket(fileno=number)
    found.setblocking(True)
    return found


def read_inherited(number: int) -> bytes:
    """In the child: return the content of a file of `start_module`."""
    if sys.platform == "win32":
        number = _inherited_fd(number)
    return file_calls.pread(number, os.fstat(number).st_size, 0)


if sys.platform == "win32":

    def _start_on_windows(
        arguments: Sequence[str], fds: dict[int, int], sockets: Mapping[int, socket.socket]
    ) -> Process:
        """A socket can be shared only with a running process, so the child inherits a pipe in its place."""
        streams = {number: fds.pop(number) for number in (0, 1) if number in fds.keys() - sockets}
        with ExitStack() as cleanup:
            writers = {}
            for number in sockets:
                fds[number], writers[number] = os.pipe()
                cleanup.callback(os.close, fds[number])
                cleanup.callback(os.close, writers[number])
            handles = {number: msvcrt.get_osfhandle(fd) for number, fd in fds.items()}
            for handle in handles.values():
                os.set_handle_inheritable(handle, True)
                cleanup.callback(os.set_handle_inheritable, handle, False)
            variables = {_HANDLE_VARIABLE.format(number): str(handle) for number, handle in handles.items()}
            if sys.executable != sys._base_executable:  # that of a virtual environment would start another
                variables["__PYVENV_LAUNCHER__"] = sys.executable
            process = subprocess.Popen(
                [sys._base_executable, *python_command()[1:], "-P", "-m", *arguments],
                stdin=streams.get(0, subprocess.DEVNULL),
                stdout=streams.get(1, subprocess.DEVNULL),
                env=_environment() | variables,
                startupinfo=subprocess.STARTUPINFO(lpAttributeList={"handle_list": list(handles.values())}),
                **processes.OWN_GROUP,
            )
            for number, one in sockets.items():
                os.write(writers[number], one.share(process.pid))
        return process

    def _inherited_fd(number: int) -> int:
        return msvcrt.open_osfhandle(int(os.environ[_HANDLE_VARIABLE.format(number)]), os.O_RDONLY)


def _environment() -> dict[str, str]:
    root = os.path.dirname(os.path.dirname(os.path.abspath(barnabas.__file__)))
    paths = [root, *filter(None, [os.environ.get("PYTHONPATH")])]
    return {**os.environ, "PYTHONPATH": os.pathsep.join(paths)}


def spawn_module(arguments: Sequence[str], descriptors: Mapping[int, int]) -> int:
    """Start `python -m ARGUMENTS` in a process group of its own and return its pid. Not on Windows.

    Args:
        descriptors: maps each descriptor number in the child to ours.
    Raises:
        OSError: it cannot be started.
    """
    with ExitStack() as copies:
        actions = []
        for number, fd in descriptors.items():
            copy = fcntl.fcntl(fd, fcntl.F_DUPFD_CLOEXEC, max(descriptors) + 1)  # clear of every target
            copies.callback(os.close, copy)
            actions.append((os.POSIX_SPAWN_DUP2, copy, number))
        return os.posix_spawn(
            sys.executable,
            [*python_command(), "-P", "-m", *arguments],
            _environment(),
            file_actions=actions,
            setsigmask=[],
            setpgroup=0,
        )


def _lines(fd: int, line_bytes_max: int) -> Iterator[bytes]:
    pending = bytearray()
    while len(pending) <= line_bytes_max and (data := os.read(fd, _READ_BYTES)):
        pending += data
        if b"\n" in data:
            *whole, pending = pending.split(b"\n")
            yield from map(bytes, whole)


def _write_all(fd: int, message: bytes) -> None:
    """Write the message. If the child has already exited, the next read detects that."""
    rest = memoryview(message)
    try:
        while rest:
            rest = rest[os.write(fd, rest) :]
    except OSError as error:
        if error.errno not in (errno.EPIPE, errno.EINVAL):  # the second from Windows
            raise


def take_input() -> int:
    """In the child: move standard input to another descriptor, for a thread to wait on.

    On Windows, a pending read blocks every other call on that pipe, and loading a library makes one.
    """
    moved = os.dup(0)
    with open(os.devnull, "rb") as null:
        os.dup2(null.fileno(), 0)
    return moved


def read_messages() -> Iterator[bytes]:
    """In the child: yield the parent's messages. The process exits when standard input closes."""
    messages: queue.SimpleQueue[bytes] = queue.SimpleQueue()
    parent = take_input()

    def receive() -> None:
        for line in _lines(parent, sys.maxsize):
            messages.put(line)
        os._exit(1)

    threading.Thread(target=receive, daemon=True).start()
    while True:
        yield messages.get()


def write_line(line: bytes) -> None:
    """In the child: send the parent a line, adding the newline."""
    rest = memoryview(line + b"\n")
    while rest:
        rest = rest[os.write(1, rest) :]


def lower_priority(niceness: int) -> None:
    if sys.platform == "win32":
        windows.lower_priority()
        return
    with suppress(OSError):  # sandboxes refuse it
        os.nice(niceness)
