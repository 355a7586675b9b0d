"""Starts, signals and waits for the processes of test brokers and controllers.

This module runs in the test's process. It asks the fork server (`fork_server`) to create those processes.
"""

from __future__ import annotations

import atexit
import json
import os
import shlex
import socket
import tempfile
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from contextvars import ContextVar, copy_context
from typing import Any, Final

from barnabas.system import processes
from barnabas.system.child_process import Process, start_module
from barnabas.system.interpreter import IS_BUNDLE, python_command
from barnabas.system.sockets import NO_SIGPIPE, channel_pair, is_connected, pass_socket

TIMEOUT_S: Final = 30.0

_CANCELLED: Final[ContextVar[threading.Event | None]] = ContextVar("cancelled", default=None)


class StartupError(RuntimeError):
    """A test broker could not start."""


def now_s() -> float:
    """Return monotonic seconds from a clock that freezegun leaves running."""
    return processes.elapsed_s()


def sleep(seconds: float) -> None:
    """Sleep like `time.sleep`, but allow cancellation.

    In a function that `in_thread` runs, raise InterruptedError as soon as the awaiting task is cancelled.
    """
    if (cancelled := _CANCELLED.get()) is None:
        time.sleep(seconds)
    elif cancelled.wait(seconds):
        raise InterruptedError("cancelled")


async def in_thread[Result](wait: Callable[[], Result]) -> Result:
    """Run a blocking function in a new thread and await its result.

    If the awaiting task is cancelled, the function's next call of this module's `sleep` raises.

    The event loop's default executor is not used, for two reasons. Long waits would occupy the threads that
    the application needs for DNS lookups. And `asyncio.run` joins those threads when it ends, so it would
    hang on a request to a frozen broker.
    """
    import asyncio  # noqa: PLC0415 - slow to import
    from concurrent.futures import Future  # noqa: PLC0415

    outcome: Future[Result] = Future()
    cancelled = threading.Event()

    def work() -> None:
        _CANCELLED.set(cancelled)
        try:
            outcome.set_result(wait())
        except BaseException as error:
            outcome.set_exception(error)

    outcome.set_running_or_notify_cancel()
    threading.Thread(target=copy_context().run, args=(work,), name="barnabas-wait", daemon=True).start()
    try:
        return await asyncio.wrap_future(outcome)
    finally:
        cancelled.set()


def wait_while(obstacle: Callable[[], object], timeout_s: float = TIMEOUT_S) -> None:
    """Poll until `obstacle` returns a false value, or raise TimeoutError with its last result."""
    deadline_s, pause_s = now_s() + timeout_s, 0.0005
    while found := obstacle():
        if now_s() >= deadline_s:
            raise TimeoutError(f"after {timeout_s:g} s: {found}")
        sleep(pause_s)
        pause_s = min(pause_s * 1.3, 0.05)


def _socket_pair() -> tuple[socket.socket, socket.socket]:
    ours, theirs = channel_pair()
    ours.settimeout(2 * TIMEOUT_S)
    theirs.settimeout(None)  # whatever socket.setdefaulttimeout says
    return ours, theirs


def _receive(channel: socket.socket) -> Any:
    """Read one JSON message from the fork server or a broker process. Raise StartupError if it is an error.

    This uses a temporary buffered reader, which would discard any bytes after the first message. That is safe
    because the peer sends at most one message per request.
    """
    line = b""
    with channel.makefile("rb") as reader, suppress(ConnectionError):
        line = reader.readline()
    message = json.loads(line or '{"error": "the process exited during startup"}')
    if "error" in message:
        raise StartupError(message["error"])
    return message


class _ForkServer:
    """The process that forks all test brokers of this process. It is started on first use."""

    def __init__(self) -> None:
        self._lock = threading.RLock()
        self._channel: socket.socket | None = None
        self._process: Process | None = None
        self.pid = 0
        self._root = ""
        processes.after_fork(self._disown)

    def _disown(self) -> None:
        """In a forked child, forget the parent's fork server, so that the child starts its own."""
        if self._channel is not None:
            self._channel.close()
        self._lock, self._channel, self._root = threading.RLock(), None, ""

    def _connect(self) -> socket.socket:
        if self._channel is None or not self._root or not is_connected(self._channel):
            self.close()
            channel, theirs = _socket_pair()
            with theirs, open(os.devnull, "r+b") as null:
                self._process = start_module(["barnabas.testing.fork_server"], {0: theirs, 1: null})
            self.pid = self._process.pid
            self._channel = channel
            atexit.register(self.close)
            try:
                self._root = _receive(channel)["root"]
            except StartupError as error:  # the client libraries hide its standard error
                # The user of a library's bundle has no barnabas on the PATH.
                program = [*python_command(), "-m", "barnabas"] if IS_BUNDLE else ["barnabas"]
                raise StartupError(f"{error}; `{shlex.join(program)} run true` shows why") from None
        return self._channel

    def make_directory(self) -> str:
        with self._lock:
            self._connect()
            return tempfile.mkdtemp(prefix="", dir=self._root)

    def fork(self, channel: socket.socket) -> None:
        with self._lock:
            server = self._connect()
            pass_socket(server, channel, self.pid)

    def close(self) -> None:
        with self._lock:
            channel, self._channel, self._root = self._channel, None, ""
            if channel is None or self._process is None:
                return
            atexit.unregister(self.close)
            with channel:
                with suppress(OSError):  # macOS refuses if the server has exited
                    channel.shutdown(socket.SHUT_WR)
                self._process.wait()


FORK_SERVER: Final = _ForkServer()


def shutdown() -> None:
    """End the fork server and all its brokers. Runs automatically at exit."""
    FORK_SERVER.close()


class NodeProcess:
    """A forked broker, controller, KDC or token endpoint."""

    def __init__(self, order: Mapping[str, object]) -> None:
        self._channel, theirs = _socket_pair()
        self._is_paused = False
        try:
            with theirs:
                FORK_SERVER.fork(theirs)
            self.pid: int = _receive(self._channel)["pid"]
            self.send(order)
        except BaseException:
            self._channel.close()
            raise

    @property
    def is_alive(self) -> bool:
        return is_connected(self._channel)

    def send(self, message: object) -> None:
        self._channel.sendall(json.dumps(message).encode() + b"\n", NO_SIGPIPE)

    def receive(self) -> Any:
        """Return the response to the last message, or raise StartupError."""
        return _receive(self._channel)

    def wait_until_started(self) -> dict[str, str]:
        """Wait for startup; return each ignored setting with the reason, or raise StartupError."""
        return dict(self.receive()["ignored"])

    def set_paused(self, is_paused: bool) -> None:
        if self.is_alive and is_paused != self._is_paused:  # or the pid may be another process's
            processes.set_paused(self.pid, is_paused)
        self._is_paused = is_paused

    def end(self, *, cleanly: bool) -> None:
        """Stop or kill the process, and wait until it has exited and released its locks and ports."""
        with self._channel, suppress(ConnectionError):
            if not self.is_alive:
                return
            if cleanly:
                self.send("stop")
            else:
                processes.kill(self.pid)
            wait_while(lambda: processes.exists(self.pid) and f"process {self.pid} has not exited")
