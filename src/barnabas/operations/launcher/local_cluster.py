"""Runs a controller and brokers as child processes on loopback."""

import os
import re
import subprocess
import time
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final

from barnabas.base.entropy import SystemEntropy
from barnabas.config.java_properties import format_properties
from barnabas.metadata.formatting import open_log_dirs
from barnabas.metadata.image import Endpoint
from barnabas.operations.launcher.errors import LaunchError
from barnabas.system.disk import OsDisk
from barnabas.system.interpreter import python_command
from barnabas.system.modes import FOLDER_MODE, close_folder, closed_opener
from barnabas.system.processes import OWN_GROUP, ask_to_stop, killed_with_descendants
from barnabas.system.sockets import reserve_port

HOST: Final = "127.0.0.1"
CONTROLLER_ID: Final = 101
SERVE: Final = (*python_command(), "-m", "barnabas", "serve")
EMBEDDED_CONTROLLER: Final = (*SERVE, "--testing", "--config")

_STOP_TIMEOUT_S: Final = 30
_MIN_ISR: Final = "min.insync.replicas"


class Node:
    """A broker or controller process, started on construction."""

    def __init__(self, directory: Path, program: Sequence[str], properties: Mapping[str, object]) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        close_folder(str(directory))  # Apache Kafka's controller creates open files
        config = directory / "server.properties"
        config.touch(0o600)  # overrides may hold passwords
        every = {"log.dirs": directory / "data", **properties}
        config.write_text(format_properties(every))
        self.name = directory.name
        self.log_path = directory / "node.log"
        self.command = [*program, str(config)]
        environment = {
            k: v for k, v in os.environ.items() if not k.startswith("KAFKA_") and k != "CLUSTER_ID"
        }
        with open(self.log_path, "wb", opener=closed_opener) as log:
            # In a session of its own, so that Ctrl-C does not stop the controller before the brokers.
            self.process = subprocess.Popen(
                self.command,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env=environment,
                **OWN_GROUP,
            )

    def wait_ready(self) -> None:
        """Wait until the node is ready. Raise LaunchError if it exits."""
        while True:
            has_exited = self.process.poll() is not None
            log = self.log_path.read_text("utf-8", "replace")
            if has_exited:
                causes = re.findall(
                    r"^(?:barnabas: |Caused by: |[\w.]+(?:Exception|Error): )(.*)", log, re.MULTILINE
                )
                raise LaunchError(
                    f"{self.name} did not start: {causes[-1] if causes else log.strip()[-300:]}"
                )
            if "\nready in " in log or "Kafka Server started" in log:
                return
            time.sleep(0.02)

    def stop(self) -> None:
        """Shut the node down. Kill it if that times out or is interrupted."""
        ask_to_stop(self.process)
        with suppress(subprocess.TimeoutExpired, KeyboardInterrupt):
            self.process.wait(_STOP_TIMEOUT_S)
        self.process.kill()
        self.process.wait()


class LocalCluster(ExitStack):
    """A controller and brokers on this machine. Leaving its `with` block stops the brokers first.

    Attributes:
        nodes, addresses: the controller first, then the brokers.
    """

    def __init__(self) -> None:
        super().__init__()
        self.nodes: list[Node] = []
        self.addresses: list[str] = []

    def start(
        self,
        directory: Path,
        controller: Sequence[str],
        brokers: int,
        port: int,
        overrides: Mapping[str, str],
        *,
        console: str | None = None,
    ) -> None:
        """Start the controller and the brokers, and wait until all are ready.

        Args:
            controller: the controller's command, without the properties file.
            port: the first broker's; the controller gets `port - 1`. 0 picks free ports.
            console: the address on which the first broker serves the web console.
        Raises:
            LaunchError, MetadataError, OSError.
        """
        self._claim(directory, brokers)
        ports = [self._reserve(port and port + number) for number in range(-1, brokers)]
        self.addresses = [f"{HOST}:{one}" for one in ports]
        data = str(directory / "controller" / "data")
        open_log_dirs(
            disk=OsDisk(),
            log_dirs=[data],
            metadata_dir=data,
            node_id=CONTROLLER_ID,
            controller_endpoint=Endpoint(name="CONTROLLER", host=HOST, port=ports[0]),
            entropy=SystemEntropy(),
            now_ms=int(time.time() * 1000),
        )
        shared = {
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.bootstrap.servers": self.addresses[0],
            **_replication(brokers),
            "controlled.shutdown.timeout.ms": overrides.get("broker.session.timeout.ms", 9000),
            **overrides,
        }

        def launch(name: str, program: Sequence[str], node_id: int, role: str, listener: str) -> None:
            own = {
                "process.roles": role,
                "node.id": node_id,
                "listeners": f"{listener}://{self.addresses[len(self.nodes)]}",
            }
            if role == "controller" and _MIN_ISR not in overrides:
                # Its first startup stores the value. A new broker with a higher one would be refused.
                own[_MIN_ISR] = _min_isr(brokers)
            if console and node_id == 1:
                own["console.listener"] = console
            self.nodes.append(Node(directory / name, program, shared | own))
            self.enter_context(killed_with_descendants(self.nodes[-1].process))
            self.callback(self.nodes[-1].stop)

        launch("controller", controller, CONTROLLER_ID, "controller", "CONTROLLER")
        self.nodes[0].wait_ready()
        for node_id in range(1, brokers + 1):
            launch(f"broker-{node_id}", [*SERVE, "--config"], node_id, "broker", "PLAINTEXT")
        for node in self.nodes:
            node.wait_ready()

    def _reserve(self, port: int) -> int:
        try:
            return reserve_port(self, HOST, port)
        except OSError as error:
            raise LaunchError(f"{HOST}:{port}: {error.strerror}; choose other ports with --port") from None

    def _claim(self, directory: Path, brokers: int) -> None:
        if "," in str(directory):
            raise LaunchError(f"{directory} contains a comma, which log.dirs cannot express")
        if (directory / "meta.properties").exists():
            raise LaunchError(f"{directory} is one broker's directory; see `barnabas cluster convert`")
        if (directory / f"broker-{brokers + 1}").exists():
            raise LaunchError(f"{directory} holds more than {brokers} brokers; raise --brokers")
        directory.mkdir(FOLDER_MODE, parents=True, exist_ok=True)
        lock = OsDisk().lock(str(directory / ".lock"))
        if lock is None:
            raise LaunchError(f"{directory} is in use by another cluster")
        self.callback(lock.close)


def _replication(brokers: int) -> dict[str, object]:
    internal = "transaction.state.log", "share.coordinator.state.topic"
    factors = (f"{name}.replication.factor" for name in ("default", "offsets.topic", *internal))
    minimums = (f"{name}.min.isr" for name in internal)
    return {**dict.fromkeys(factors, min(brokers, 3)), **dict.fromkeys(minimums, _min_isr(brokers))}


def _min_isr(brokers: int) -> int:
    return 2 if brokers > 2 else 1
