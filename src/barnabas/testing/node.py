"""One broker process of a test, across its restarts."""

from __future__ import annotations

import os
import threading
import time
import warnings
from collections import deque
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from barnabas.net.local_client import CommandError, NoBrokerError, ask, socket_path
from barnabas.system.sockets import is_free, reserve_loopback_port, reserve_port
from barnabas.testing.broker_spec import BrokerSpec
from barnabas.testing.faults import Faults
from barnabas.testing.node_settings import HOST, changed_settings, config_texts, of_service_listener
from barnabas.testing.processes import TIMEOUT_S, NodeProcess, StartupError, now_s, wait_while

if TYPE_CHECKING:
    from prometheus_client.samples import Sample

_ENDED_RULES_MAX: Final = 30


def _working_directory() -> str:
    try:
        return os.getcwd()
    except FileNotFoundError:  # an earlier test deleted it
        return "/"


def claim_port(cleanup: ExitStack, port: int = 0, host: str = HOST, *, has_ipv6: bool = False) -> int:
    try:
        return reserve_loopback_port(cleanup, port) if has_ipv6 else reserve_port(cleanup, host, port)
    except OSError as error:
        raise StartupError(f"cannot listen on port {port}: {error.strerror}") from None


def _wait_for_response(port: int) -> None:
    """Wait until the schema registry on `port` responds to an HTTP request.

    The registry's process starts after the broker. Some registry clients time out after only 5 seconds.
    Without this wait, their first request could fail while the registry is still starting.
    """
    from barnabas.security import http_client  # noqa: PLC0415 - slow to import

    url = f"http://{HOST}:{port}/no-such-route"  # so that the registry sends the broker no request
    try:
        http_client.send(url, timeout_s=2 * TIMEOUT_S, bytes_max=1 << 16)
    except OSError as error:
        raise StartupError(f"the schema registry does not respond: {error}") from None


def no_effect_warnings(ignored: Mapping[str, str], given: Collection[str]) -> list[str]:
    return [f"{key} has no effect: {why}" for key, why in ignored.items() if key in given]


def warn_of_ignored(ignored: Mapping[str, str], given: Collection[str]) -> list[str]:
    """Issue a warning for each of the user's settings that has no effect, and return the warnings."""
    texts = no_effect_warnings(ignored, given)
    for text in texts:
        warnings.warn(text, stacklevel=3)
    return texts


class Node:
    """One test broker, which keeps its port and data across restarts.

    Get one from `KafkaBroker.brokers` or `KafkaCluster.leader`.

    Attributes:
        port: the port to which clients connect.
        data_dir: the broker's first log directory, for `barnabas dump-log` and similar commands.
        log_dirs: all the broker's log directories.
        faults: injects faults into this broker only, and not into the rest of its cluster.
    """

    def __init__(
        self,
        node_id: int,
        root: Path,
        cleanup: ExitStack,
        on_change: Callable[[Node], None],
        port: int = 0,
        *,
        has_ipv6: bool = False,
    ) -> None:
        self.node_id, self._has_ipv6 = node_id, has_ipv6
        self.port, self._internal_port = claim_port(cleanup, port, has_ipv6=has_ipv6), claim_port(cleanup)
        self._service_port = claim_port(cleanup, has_ipv6=has_ipv6)
        self.data_dir = root / str(node_id)
        self.log_dirs = [self.data_dir]
        self.faults = Faults(lambda: [self])
        self._config: Mapping[str, object] = {}
        self._changes: Mapping[str, object] = {}
        self._test_defaults: Collection[str] = ()
        self._make_way: Callable[[Mapping[str, object]], dict[str, str]] = lambda _: {}
        self._warnings: list[str] = []
        self._log_path = root / f"{node_id}.log"
        self._on_change = on_change
        self._process: NodeProcess | None = None
        self._is_paused = False
        self._console_port = self._registry_port = 0
        self._container: tuple[str, int] | None = None
        self._clock_shift_ms = 0
        self._rules: dict[int, dict[str, Any]] = {}
        self._requests: dict[str, int] | None = None
        self._history: Mapping[str, object] | None = None
        self._lock = threading.RLock()  # a test may stage an outage from another thread
        self._ended_rules: deque[dict[str, Any]] = deque(maxlen=_ENDED_RULES_MAX)
        self._recent: dict[str, Any] | None = None
        self._reported_log_start = 0
        cleanup.callback(self._end)

    def __repr__(self) -> str:
        state = "running" if self.is_running else "paused" if self._is_paused else "stopped"
        release = {**self._config, **self._changes}.get("compatibility.kafka.version")
        limit = f", limited to Kafka {release}" if release else ""
        return f"<broker {self.node_id} at {HOST}:{self.port}, {state}{limit}>"

    @property
    def is_running(self) -> bool:
        """Whether the process exists and is not paused."""
        return (process := self._process) is not None and process.is_alive and not self._is_paused

    @property
    def log(self) -> str:
        """What the broker has logged, across restarts."""
        return self._log_path.read_text("utf-8", "replace")

    @property
    def console_url(self) -> str:
        """The URL of this broker's web console. It needs the option `console=True`."""
        if not self._console_port:
            raise RuntimeError("the console is off; pass console=True")
        return f"http://{HOST}:{self._console_port}/"

    @property
    def schema_registry_url(self) -> str:
        """The URL of this broker's schema registry. It needs the option `schema_registry=True`."""
        if not self._registry_port:
            raise RuntimeError("the schema registry is off; pass schema_registry=True")
        return f"http://{HOST}:{self._registry_port}"

    def kill(self) -> None:
        """Crash the broker with SIGKILL. In a cluster, wait until its partitions have failed over."""
        with self._lock:
            self._traffic()
            self._end()
            self._on_change(self)

    def stop(self) -> None:
        """Shut the broker down cleanly."""
        with self._lock:
            self.resume()
            self.faults.clear()
            self._traffic()
            self._end(cleanly=True)
            self._on_change(self)

    def restart(self, config: Mapping[str, object] | None = None) -> None:
        """Restart the broker, after a clean shutdown if still running.

        Args:
            config: broker settings to change, until `KafkaBroker.recover` or `KafkaBroker.reset` is called.
                They replace dynamic configs with the same keys. `min.insync.replicas` has one value in a
                cluster, so it changes on all brokers. If the new settings are invalid, the broker starts with
                its previous settings, and this method raises StartupError.
        """
        changes = changed_settings(config)
        ignored = self._restart({**self._changes, **changes})
        self._warnings = warn_of_ignored(ignored | self._make_way(changes), changes)

    def _restart(self, changes: Mapping[str, object]) -> dict[str, str]:
        """Restart the broker with its original settings, overridden by `changes`.

        Return the keys of the settings that have no effect, each with the reason.
        """
        with self._lock:
            if self._process is not None:
                self._shut_down()
            previous, self._changes = self._changes, changes
            try:
                self._launch()
                ignored = self._wait_until_started()
            except StartupError:
                if changes != previous:
                    self._end()
                    self._changes = previous
                    self._restart(previous)
                raise
            self._on_change(self)
            return ignored

    def _shut_down(self) -> None:
        self.stop()

    def metrics(self) -> dict[str, float]:
        """Return the broker's metrics by series, such as `name{topic="a"}`. Needs the `web` extra."""
        from barnabas.testing import metrics  # noqa: PLC0415 - needs an extra

        return metrics.by_series(self._samples())

    def metric(self, name: str, labels: Mapping[str, object] | None = None) -> float:
        """Return the sum of a metric's series that have these labels, or 0 if there are none."""
        from barnabas.testing import metrics  # noqa: PLC0415 - needs an extra

        return metrics.total(self._samples(), name, labels)

    def _samples(self) -> list[Sample]:
        from barnabas.testing import metrics  # noqa: PLC0415 - needs an extra

        if (process := self._process) is None or not self.is_running:
            raise RuntimeError(f"broker {self.node_id} is not running")
        return metrics.read(socket_path(str(self.data_dir)), process.pid)

    def pause(self) -> AbstractContextManager[object]:
        """Freeze the broker's process with SIGSTOP. Its connections stay open.

        It stays frozen until `resume` is called. If the result is used in a `with` statement, the broker
        resumes at the end of the block.
        """
        with self._lock:
            if self._process is None:
                raise RuntimeError(f"broker {self.node_id} is not running")
            self._sync_rules()
            self._traffic()
            self._process.set_paused(True)
            self._is_paused = True
        paused = ExitStack()
        paused.callback(self.resume)
        return paused

    def resume(self) -> None:
        """Unfreeze a broker that `pause` has frozen."""
        with self._lock:
            if self._process is not None and self._is_paused:
                self._process.set_paused(False)
                self._is_paused = False
                self._sync_rules()

    def _launch(self) -> None:
        ports = (self._console_port, self._registry_port)
        # The web process outlives a killed broker by a moment.
        wait_while(
            lambda: (
                not all(is_free(HOST, port) for port in ports if port)
                and "the previous web process is still running"
            )
        )
        self._log_path.touch()
        config = {**self._config, **self._changes, "node.id": self.node_id}
        config |= of_service_listener(config)
        if len(self.log_dirs) > 1:
            if "," in str(self.data_dir):
                raise StartupError(f"log_dirs needs a TMPDIR without a comma, unlike {self.data_dir}")
            config["log.dirs"] = self.log_dirs
        self._process = NodeProcess(
            {
                "config": config_texts(config),
                "test_defaults": [key for key in self._test_defaults if key not in self._changes],
                "data_dir": str(self.data_dir),
                "log": str(self._log_path),
                "web_ports": ports,
                "ipv6_ports": [self.port, self._service_port] if self._has_ipv6 else [],
                "container": self._container,
                "cwd": _working_directory(),
                "environ": dict(os.environ),
                "clock_shift_ms": self._clock_shift_ms,
                "recent": self._recent,
                "rules": list(self._rules.values()),
                "requests": self._requests,
                "history": self._history,
            }
        )

    def _wait_until_started(self) -> dict[str, str]:
        assert self._process is not None
        try:
            ignored = self._process.wait_until_started()
            if self._registry_port:
                _wait_for_response(self._registry_port)
            return ignored
        except (StartupError, OSError) as error:
            raise StartupError(f"{error}\n{self.log[-2000:]}".strip()) from None

    def _end(self, *, cleanly: bool = False) -> None:
        with self._lock:
            with suppress(NoBrokerError):
                self._sync_rules()
            if self._process is not None:
                self._process.end(cleanly=cleanly)
            # An exploration's rule and request counts continue in the next process.
            kept = {
                key: one for key, one in self._rules.items() if "is_kept" in one and "is_removed" not in one
            }
            self._ended_rules += [state for key, state in self._rules.items() if key not in kept]
            for fetch in self._recent["fetches"] if self._recent else ():
                fetch["is_open"] = False
            self._process, self._is_paused, self._rules = None, False, kept

    def _admin_command(self, command: str, **arguments: object) -> Any:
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
        """Start counting the broker's requests from zero, and return a dict of the counts by API name.

        Each later call of `_sync_rules` updates that dict in place.
        """
        self._admin_command("faults", reset_counts=True)
        self._requests = {}
        return self._requests

    def _record(self, history: Mapping[str, object] | None) -> None:
        """Make this broker record its clients' activity to a history file, also after restarts.

        Args:
            history: the keyword arguments for the broker's `Recorder`, which writes the file. None stops the
                recording.
        """
        with self._lock:
            self._history = history
            if self.is_running:
                self._admin_command("faults", history=history)

    def _add_rule(self, fields: Mapping[str, object]) -> dict[str, Any]:
        with self._lock:
            state = self._admin_command("faults", add=fields)["rules"][-1]
            return self._rules.setdefault(state["id"], state)

    def _sync_rules(self) -> None:
        """Tell the broker which fault rules were removed, and fetch its hit counts and request counts.

        The counts are stored in the test's process, so they stay available after the broker's process has
        ended.
        """
        with self._lock:
            if self._requests is not None and self.is_running:
                self._requests.update(self._admin_command("faults")["requests"])
            if self._process is None:
                self._rules = {key: state for key, state in self._rules.items() if "is_removed" not in state}
            if not self._rules or not self.is_running:
                return
            known = dict(self._rules)
            removed = [self._rules.pop(key) for key in known if "is_removed" in known[key]]
            self._ended_rules += removed
            for arguments in [{"remove": state["id"]} for state in removed] or [{}]:
                with suppress(ValueError):  # `barnabas faults clear` has removed it already
                    for state in self._admin_command("faults", **arguments)["rules"]:
                        known.get(state["id"], {}).update(state)

    def _traffic(self) -> dict[str, Any] | None:
        """Return the topics and groups that clients used, their errors and their recent fetches.

        If the broker is down, return the last result, or None.
        """
        with self._lock, suppress(NoBrokerError, RuntimeError):
            self._recent = self._admin_command("faults", traffic=True)
        return self._recent

    def _clear_report(self) -> None:
        with self._lock:
            self._recent, self._reported_log_start = None, self._log_path.stat().st_size
            self._ended_rules.clear()
            if self.is_running:
                self._admin_command("faults", clear_traffic=True)

    def _advance_clock(self, seconds: float) -> None:
        if self._process is not None:
            self._admin_command("faults", advance_clock=seconds)
        elif seconds < 0:
            raise ValueError("seconds must not be negative")
        self._clock_shift_ms += round(seconds * 1000)


class ControllerNode(Node):
    """The controller of a test cluster, which has no admin commands."""

    def _shut_down(self) -> None:
        self._end(cleanly=True)

    def start(self, spec: BrokerSpec) -> dict[str, str]:
        """Start the process. Return the keys of the settings that have no effect, each with the reason."""
        self._config = spec.controller_settings(self.port)
        self._launch()
        return self._wait_until_started()

    def fence(self, node_id: int) -> None:
        """Fence a stopped broker before its session expires."""
        assert self._process is not None
        self._process.send(node_id)


def start_brokers(
    spec: BrokerSpec,
    nodes: list[Node],
    root: Path,
    cleanup: ExitStack,
    *,
    role_settings: Mapping[str, object],
    on_change: Callable[[Node], None],
    make_way: Callable[[Sequence[Node], Mapping[str, object]], dict[str, str]],
) -> dict[str, str]:
    """Start the brokers side by side, and add them to `nodes`.

    Return the keys of the settings that have no effect, each with the reason.

    Args:
        on_change: called after a broker has been stopped, killed or restarted.
        make_way: see `StoredConfigs.make_way`.
    """
    shared = {**role_settings, **spec.security.prepare(root, spec.passwords, *(spec.container or ())[:1])}
    for number, node_id in enumerate(spec.node_ids):
        node = Node(
            node_id, root, cleanup, on_change, spec.port and spec.port + number, has_ipv6=spec.has_ipv6
        )
        nodes.append(node)
        node._make_way = partial(make_way, [node])
        node.log_dirs += [root / f"{node_id}-{more + 1}" for more in range(1, spec.log_dirs)]
        if spec.container:
            host, port = spec.container
            node._container = host, claim_port(cleanup, port and port + number, "0.0.0.0")
        node._config = spec.node_settings(
            node_id,
            shared,
            port=node.port,
            internal_port=node._internal_port,
            service_port=node._service_port,
        )
        node._test_defaults = spec.defaults.keys() - spec.config_of(node_id).keys()
        node._console_port = claim_port(cleanup) if spec.has_console else 0
        node._registry_port = claim_port(cleanup) if spec.has_registry else 0
        node._launch()
    return {key: why for node in nodes for key, why in node._wait_until_started().items()}
