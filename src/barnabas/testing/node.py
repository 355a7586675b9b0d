"""One broker process of a test, across its restarts."""

from __future__ import annotations

import os
import signal
import socket
import time
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager, ExitStack, suppress
from pathlib import Path
from typing import Any

from barnabas.net.local_client import CommandError, NoBrokerError, ask, socket_path
from barnabas.system.features import IS_LINUX
from barnabas.testing.faults import Faults
from barnabas.testing.node_settings import HOST, config_texts
from barnabas.testing.processes import TIMEOUT_S, NodeProcess, StartupError, now_s, wait_while


def _reserve_port(cleanup: ExitStack, port: int = 0, host: str = HOST) -> int:
    """On Linux a bound socket that does not listen keeps the port ours while the broker is down."""
    holder = cleanup.enter_context(socket.socket())
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    try:
        holder.bind((host, port))
    except OSError as error:
        raise StartupError(f"cannot listen on port {port}: {error.strerror}") from None
    port = int(holder.getsockname()[1])
    if not IS_LINUX:
        holder.close()
    return port


def _is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((HOST, port)) == 0


class Node:
    """A broker that keeps its port and data across restarts. Get one from `brokers` or `leader`.

    Attributes:
        node_id: its broker id.
        port: of its client listener.
        data_dir: its log directory, for `barnabas dump-log` and similar commands.
        faults: rules for this broker alone.
    """

    def __init__(
        self, node_id: int, root: Path, cleanup: ExitStack, on_change: Callable[[Node], None], port: int = 0
    ) -> None:
        self.node_id = node_id
        self.port, self._internal_port = _reserve_port(cleanup, port), _reserve_port(cleanup)
        self.data_dir = root / str(node_id)
        self.faults = Faults(lambda: [self])
        self._config: Mapping[str, object] = {}
        self._log_path = root / f"{node_id}.log"
        self._on_change = on_change
        self._process: NodeProcess | None = None
        self._is_paused = False
        self._console_port = self._registry_port = 0
        self._container: tuple[str, int] | None = None
        self._clock_shift_ms = 0
        self._rules: dict[int, dict[str, Any]] = {}
        self._requests: dict[str, int] | None = None
        cleanup.callback(self._end)

    def __repr__(self) -> str:
        state = "running" if self.is_running else "paused" if self._is_paused else "stopped"
        return f"<broker {self.node_id} at {HOST}:{self.port}, {state}>"

    @property
    def is_running(self) -> bool:
        """Whether the process exists and is not paused."""
        return self._process is not None and self._process.is_alive and not self._is_paused

    @property
    def log(self) -> str:
        """What the broker has logged, across restarts."""
        return self._log_path.read_text(errors="replace")

    @property
    def console_url(self) -> str:
        """The address of its web console, which needs `console=True`."""
        if not self._console_port:
            raise RuntimeError("the console is off; pass console=True")
        return f"http://{HOST}:{self._console_port}/"

    @property
    def schema_registry_url(self) -> str:
        """The address of its schema registry, which needs `schema_registry=True`."""
        if not self._registry_port:
            raise RuntimeError("the schema registry is off; pass schema_registry=True")
        return f"http://{HOST}:{self._registry_port}"

    def kill(self) -> None:
        """Crash it with SIGKILL. In a cluster, its partitions have failed over when this returns."""
        self._end()
        self._on_change(self)

    def stop(self) -> None:
        """Shut it down cleanly."""
        self.resume()
        self.faults.clear()
        self._end(cleanly=True)
        self._on_change(self)

    def restart(self) -> None:
        """Start it again, after a clean shutdown if it is still running."""
        if self._process is not None:
            self.stop()
        self._launch()
        self._wait_until_started()
        self._on_change(self)

    def pause(self) -> AbstractContextManager[object]:
        """Freeze it with SIGSTOP, connections open, until `resume` or the end of a `with` block."""
        if self._process is None:
            raise RuntimeError(f"broker {self.node_id} is not running")
        self._sync_rules()
        self._process.send_signal(signal.SIGSTOP)
        self._is_paused = True
        paused = ExitStack()
        paused.callback(self.resume)
        return paused

    def resume(self) -> None:
        """Continue after `pause`."""
        if self._process is not None and self._is_paused:
            self._process.send_signal(signal.SIGCONT)
            self._is_paused = False
            self._sync_rules()

    def _launch(self) -> None:
        ports = (self._console_port, self._registry_port)
        # The web process outlives a killed broker by a moment.
        wait_while(
            lambda: (
                any(map(_is_listening, filter(None, ports))) and "the previous web process is still running"
            )
        )
        self._log_path.touch()
        self._process = NodeProcess(
            {
                "config": config_texts({**self._config, "node.id": self.node_id}),
                "data_dir": str(self.data_dir),
                "log": str(self._log_path),
                "web_ports": ports,
                "container": self._container,
                "cwd": os.getcwd(),
                "environ": dict(os.environ),
                "clock_shift_ms": self._clock_shift_ms,
            }
        )

    def _wait_until_started(self) -> dict[str, str]:
        assert self._process is not None
        try:
            return self._process.wait_until_started()
        except (StartupError, OSError) as error:
            raise StartupError(f"{error}\n{self.log[-2000:]}".strip()) from None

    def _end(self, *, cleanly: bool = False) -> None:
        with suppress(NoBrokerError):
            self._sync_rules()
        if self._process is not None:
            self._process.end(cleanly=cleanly)
        self._process, self._is_paused, self._rules, self._requests = None, False, {}, None

    def _ask(self, command: str, **arguments: object) -> Any:
        if not self.is_running:
            raise RuntimeError(f"broker {self.node_id} is not running")
        path, deadline_s = socket_path(str(self.data_dir)), now_s() + TIMEOUT_S
        while True:
            try:
                return ask(path, command, arguments, timeout_s=TIMEOUT_S)
            except CommandError as error:
                raise ValueError(str(error)) from None
            except NoBrokerError:  # a restart rule closes the admin socket for a moment
                if not self.is_running or now_s() >= deadline_s:
                    raise
                time.sleep(0.01)

    def _count_requests(self) -> dict[str, int]:
        """Return the requests by API from now until the process ends. `_sync_rules` updates the result."""
        self._ask("faults", reset_counts=True)
        self._requests = {}
        return self._requests

    def _add_rule(self, fields: Mapping[str, object]) -> dict[str, Any]:
        state = self._ask("faults", add=fields)["rules"][-1]
        return self._rules.setdefault(state["id"], state)

    def _sync_rules(self) -> None:
        """Carry out pending removals and copy the counts, which must outlive the process."""
        if self._requests is not None and self.is_running:
            self._requests.update(self._ask("faults")["requests"])
        if not self._rules or not self.is_running:
            return
        known = dict(self._rules)
        removals = [{"remove": self._rules.pop(key)["id"]} for key in known if "is_removed" in known[key]]
        for arguments in removals or [{}]:
            with suppress(ValueError):  # `barnabas faults clear` has removed it already
                for state in self._ask("faults", **arguments)["rules"]:
                    known.get(state["id"], {}).update(state)

    def _advance_clock(self, seconds: float) -> None:
        if self._process is not None:
            self._ask("faults", advance_clock=seconds)
        elif seconds < 0:
            raise ValueError("seconds must not be negative")
        self._clock_shift_ms += round(seconds * 1000)
