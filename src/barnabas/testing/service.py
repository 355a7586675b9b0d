"""The service under test as a process, which an exploration can stop, kill and start again."""

from __future__ import annotations

import copy
import os
import re
import shlex
import subprocess
import threading
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import IO, TYPE_CHECKING, Final

from barnabas.client.errors import ClientError
from barnabas.net.local_client import NoBrokerError
from barnabas.system.processes import OWN_GROUP, killed_with_descendants, resolved, stop_group
from barnabas.testing import arguments, clearing
from barnabas.testing.events import Event
from barnabas.testing.node_settings import HOST
from barnabas.testing.processes import StartupError, now_s, sleep

if TYPE_CHECKING:
    from barnabas.testing.kafka import KafkaBase

_GRACE_S: Final = 10
"""The time between SIGTERM and SIGKILL, which is the same as Docker's."""

_RESTART_S_MIN: Final = 0.1
_RESTART_S_MAX: Final = 1.0
_POLL_S: Final = 0.02
_OUTPUT_BYTES_MAX: Final = 1024 * 1024
_REPORTED_LINES_MAX: Final = 40


def _text(name: str, value: object) -> str:
    return str(value) if isinstance(value, os.PathLike | int) else arguments.text(name, value)


class Service:
    """The service under test, running as a process. Get one from `service` of a broker or cluster.

    During an exploration, it is restarted whenever it exits by itself. Its group members are then evicted, so
    that nothing waits for their session timeout.
    """

    def __init__(
        self,
        kafka: KafkaBase,
        command: Sequence[str | os.PathLike[str]],
        env: Mapping[str, object] | None,
        cwd: str | os.PathLike[str] | None,
    ) -> None:
        ports = {str(node.port): node._service_port for node in kafka.brokers}
        address = re.compile(rf"({re.escape(HOST)}|localhost):({'|'.join(ports)})\b")

        def with_own_listener(text: str) -> str:
            return address.sub(lambda found: f"{found[1]}:{ports[found[2]]}", text)

        self._command = [
            with_own_listener(_text("each of command", word)) for word in arguments.items("command", command)
        ]
        if not self._command:
            raise ValueError("command must not be empty")
        given = {name: _text(f"env[{name!r}]", value) for name, value in arguments.pairs("env", env)}
        self._env = {
            name: with_own_listener(text) for name, text in (os.environ | kafka._variables() | given).items()
        }
        self._kafka, self._cwd = kafka, os.getcwd() if cwd is None else os.path.abspath(_text("cwd", cwd))
        self._begin(is_replica=False)

    def _begin(self, *, is_replica: bool) -> None:
        self._is_replica = is_replica
        self._output = bytearray()
        self._lock = threading.RLock()
        self._is_stopped = threading.Event()
        self._process: subprocess.Popen[bytes] | None = None
        self._kill_at_s: float | None = None
        self._start()

    def _replicate(self) -> Service:
        """Start a second instance of the service, and return it.

        Unlike the first, it is not restarted when it exits, and exploration records neither its start nor its
        exit.
        """
        replica = copy.copy(self)
        replica._begin(is_replica=True)
        self._kafka.hooks.services.append(replica)
        return replica

    def _note(self, event: Event) -> None:
        if not self._is_replica:
            self._kafka.hooks.note(event)

    @property
    def output(self) -> str:
        """The last MiB of the service's standard output and error, across restarts."""
        return bytes(self._output).decode(errors="replace")

    @property
    def is_running(self) -> bool:
        return self._process is not None

    def stop(self) -> None:
        """Send SIGTERM, and SIGKILL after 10 seconds. Return once it has exited."""
        self._end(is_kill=False)

    def kill(self) -> None:
        """Crash the service with SIGKILL, and remove the service's consumers from their groups."""
        self._end(is_kill=True)

    def restart(self) -> None:
        """Stop the service if it is running, and start it again."""
        self.stop()
        self._start()

    def _start(self) -> None:
        process = self._spawn()
        self._is_stopped.clear()
        self._supervisor = threading.Thread(
            target=self._supervise, args=[process], name="barnabas-service", daemon=True
        )
        self._supervisor.start()

    def _end(self, *, is_kill: bool) -> None:
        with self._lock:
            self._is_stopped.set()
            self._interrupt(is_kill=is_kill)
        self._supervisor.join()

    def _interrupt(self, *, is_kill: bool) -> None:
        with self._lock:
            if self._process:
                self._kill_at_s = self._kill_at_s or now_s() + _GRACE_S
                stop_group(self._process, is_kill=is_kill)

    def _spawn(self) -> subprocess.Popen[bytes]:
        try:
            self._process = subprocess.Popen(
                resolved(self._command),
                env=self._env,
                cwd=self._cwd,
                bufsize=0,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                **OWN_GROUP,
            )
        except OSError as error:
            raise StartupError(f"cannot run the service {self._command[0]}: {error}") from None
        self._kill_at_s = None
        self._note(Event(kind="started"))
        return self._process

    def _supervise(self, process: subprocess.Popen[bytes]) -> None:
        pause_s = _RESTART_S_MIN
        while True:
            self._wait_for_exit(process)
            ending = (
                f"code {process.returncode}" if process.returncode >= 0 else f"signal {-process.returncode}"
            )
            if not self._is_stopped.is_set():
                self._append(f"[the service exited with {ending}]\n".encode())
                self._note(Event(kind="exited", detail=ending))
            self._evict_members()
            if self._is_replica or not self._kafka.is_explored or self._is_stopped.wait(pause_s):
                return
            pause_s = min(2 * pause_s, _RESTART_S_MAX)
            with self._lock:
                if self._is_stopped.is_set():
                    return
                try:
                    process = self._spawn()
                except StartupError as error:
                    self._append(f"[{error}]\n".encode())
                    return

    def _wait_for_exit(self, process: subprocess.Popen[bytes]) -> None:
        """Wait until the service's output ends.

        That shows that all its processes have exited, even if a wrapper such as a shell exited first.
        """
        reader = threading.Thread(
            target=self._read, args=[process.stdout], name="barnabas-service", daemon=True
        )
        reader.start()
        with killed_with_descendants(process):
            while process.poll() is None or reader.is_alive():
                if process.returncode is not None and self._kill_at_s is None:
                    self._interrupt(is_kill=False)
                if self._kill_at_s and now_s() > self._kill_at_s:
                    break
                sleep(_POLL_S)
            with self._lock:
                stop_group(process, is_kill=True)
                self._process = None

    def _read(self, pipe: IO[bytes]) -> None:
        with pipe:
            while data := pipe.read(65_536):
                self._append(data)

    def _append(self, data: bytes) -> None:
        self._output += data
        del self._output[:-_OUTPUT_BYTES_MAX]

    def _evict_members(self) -> None:
        for node in list(self._kafka._internal.nodes):
            with suppress(RuntimeError, NoBrokerError):  # that broker is down
                for group, member_id in node._admin_command("faults", disconnected_members=True)["members"]:
                    with suppress(ClientError), self._kafka._internal.connect(timeout_s=6) as client:
                        clearing.evict(client, group, member_id)

    def _report(self) -> str:
        lines = self.output.splitlines()[-_REPORTED_LINES_MAX:] or ["none"]
        return "\n  ".join([f"Output of the service {shlex.join(self._command)[:200]}:", *lines])
