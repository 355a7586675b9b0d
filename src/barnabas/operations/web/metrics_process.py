"""Starts and supervises the child process that serves metrics, the console and the schema registry.

The broker owns the listening sockets, and the child inherits them. So a port in use fails startup with a
clear error, a scrape during a restart waits instead of being refused, and the port never changes.

The child exits when a pipe from the broker closes, however the broker ended. PR_SET_PDEATHSIG would follow
the spawning thread, not the process.
"""

import errno
import json
import logging
import os
import socket
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from importlib.util import find_spec
from typing import IO

from barnabas.system.child_process import Process, start_module
from barnabas.system.extras import install_hint
from barnabas.system.sockets import own_address

CHECK_INTERVAL_MS = 1_000
"""How often the broker checks that the child is running."""

RESTART_DELAYS_MS = (1_000, 2_000, 5_000, 15_000, 60_000)
"""Backoff before each restart. The last value repeats."""

STABLE_AFTER_MS = 60_000
"""A child that has run this long resets the backoff."""

STOP_WAIT_S = 0.3
"""How long a child may take to end before it is killed."""

LISTEN_FD = 3
"""The child's descriptor of the metrics socket."""

CONSOLE_FD, TARGET_FD = 4, 5
"""The child's descriptors of the console's socket and of its `Target` as JSON."""

REGISTRY_FD, REGISTRY_TARGET_FD = 6, 7
"""The child's descriptors of the registry's socket and of its settings as JSON."""

NEEDED_MODULES = ("prometheus_client", "starlette", "uvicorn")
_CONSOLE_MODULES = ("jinja2", "pygal", *NEEDED_MODULES)

_REGISTRY_MODULES = ("anyio", "avro", "grpc_tools", "jsonschema", "uvicorn")

_BACKLOG = 64

_log = logging.getLogger(__name__)

CallLater = Callable[[int, Callable[[], None]], object]


class MetricsError(Exception):
    """Metrics, the console or the registry cannot be served; the message is one line for the user."""


class MetricsProcess:
    """Runs and restarts the child process for metrics, console and registry. Use it on the event loop.

    Attributes:
        host, port: the bound metrics address.
        console, registry: their bound addresses, or None.
        pid: the child's, or 0.
    """

    def __init__(
        self,
        address: tuple[str, int] | None,
        broker_socket: str,
        call_later: CallLater,
        metrics_options: Mapping[str, object],
    ) -> None:
        """Bind the metrics port; `start` starts the child.

        Args:
            address: None serves no metrics.
            broker_socket: the admin socket's path.
            call_later: takes milliseconds.
            metrics_options: the keyword arguments of `app.make_app`.
        Raises:
            MetricsError: packages are missing, or the address cannot be bound.
        """
        self._broker_socket = broker_socket
        self._call_later = call_later
        self._metrics_options = json.dumps(metrics_options)
        self._inherited: dict[int, socket.socket | IO[bytes]] = {}
        self.host, self.port = "", 0
        if address is not None:
            self.host, self.port = self._listen("metrics.listener", address, LISTEN_FD, NEEDED_MODULES)
        self.console: tuple[str, int] | None = None
        self.registry: tuple[str, int] | None = None
        self.pid = 0
        self._process: Process | None = None
        self._alive_fd = -1
        self._exits = 0
        self._started_s = 0.0
        self._is_stopped = False

    def add_console(self, address: tuple[str, int], target: Mapping[str, object]) -> None:
        """Serve the console too. Call before `start`; raises MetricsError."""
        self.console = self._listen("console.listener", address, CONSOLE_FD, _CONSOLE_MODULES)
        self._pass_target(TARGET_FD, target)

    def add_registry(self, address: tuple[str, int], target: Mapping[str, object]) -> None:
        """Serve the schema registry too. Call before `start`; raises MetricsError."""
        self.registry = self._listen("schema.registry.listener", address, REGISTRY_FD, _REGISTRY_MODULES)
        self._pass_target(REGISTRY_TARGET_FD, target)

    def _pass_target(self, fd: int, target: Mapping[str, object]) -> None:
        """Pass settings to the child in a JSON file, since a trust store can be too large for an argument."""
        file = tempfile.TemporaryFile(buffering=0, dir=os.path.dirname(self._broker_socket))  # noqa: SIM115
        self._inherited[fd] = file
        file.write(json.dumps(target).encode())

    def _listen(self, key: str, address: tuple[str, int], fd: int, modules: Sequence[str]) -> tuple[str, int]:
        if not all(map(find_spec, modules)):
            raise MetricsError(f"{key} needs {install_hint('registry' if fd == REGISTRY_FD else 'web')}")
        listening = self._inherited[fd] = _bind(key, address)
        host, port = listening.getsockname()[:2]
        return host, port

    def start(self) -> None:
        self._spawn()
        self._call_later(CHECK_INTERVAL_MS, self._supervise)

    def stop(self) -> None:
        """Release the ports and end the child, killing it after STOP_WAIT_S. Idempotent."""
        if self._is_stopped:
            return
        self._is_stopped = True
        for inherited in self._inherited.values():
            inherited.close()
        self._close_pipe()
        if (process := self._process) is not None:
            deadline_s = time.monotonic() + STOP_WAIT_S
            while time.monotonic() < deadline_s:
                if self._has_exited():
                    return
                time.sleep(0.005)
            process.kill()
            process.wait()
            self._has_exited()

    def _supervise(self) -> None:
        if self._is_stopped:
            return
        if not self._has_exited():
            self._call_later(CHECK_INTERVAL_MS, self._supervise)
            return
        self._close_pipe()
        if (time.monotonic() - self._started_s) * 1000 >= STABLE_AFTER_MS:
            self._exits = 0
        delay_ms = RESTART_DELAYS_MS[min(self._exits, len(RESTART_DELAYS_MS) - 1)]
        if self._exits == 0:
            _log.warning("the process that serves metrics has ended; it is started again")
        self._exits += 1
        self._call_later(delay_ms, self._restart)

    def _restart(self) -> None:
        if not self._is_stopped:
            self.start()

    def _has_exited(self) -> bool:
        if self._process is not None and self._process.poll() is not None:
            self._process, self.pid = None, 0
        return self._process is None

    def _close_pipe(self) -> None:
        if self._alive_fd >= 0:
            os.close(self._alive_fd)
            self._alive_fd = -1

    def _spawn(self) -> None:
        """Start the child. A failure counts as an exit."""
        self._started_s = time.monotonic()
        try:
            reading, self._alive_fd = os.pipe()
            with open(reading, "rb"), open(os.devnull, "wb") as null:
                self._process = start_module(
                    [
                        "barnabas.operations.web",
                        self._broker_socket,
                        str(os.getpid()),
                        self._metrics_options,
                        *map(str, self._inherited),
                    ],
                    {0: reading, 1: null, **self._inherited},
                )
            self.pid = self._process.pid
        except OSError as error:
            _log.error(
                "the process that serves metrics cannot be started: %s; check the limits on processes and "
                "memory",
                error,
            )


def _bind(key: str, address: tuple[str, int]) -> socket.socket:
    host, port = address
    made: socket.socket | None = None
    try:
        family, kind, protocol, _, resolved = socket.getaddrinfo(
            host or None, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
        )[0]
        made = socket.socket(family, kind, protocol)
        own_address(made)
        made.bind(resolved)
        made.listen(_BACKLOG)
    except OSError as error:
        if made is not None:
            made.close()
        why = (
            "another process listens there: stop it, or choose another port"
            if error.errno == errno.EADDRINUSE
            else error.strerror or error
        )
        raise MetricsError(f"{key} cannot bind {host or '*'}:{port}: {why}") from error
    return made
