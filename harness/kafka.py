"""Starts, stops and probes a real Apache Kafka broker.

It is one process in KRaft combined mode on free loopback ports, and can use a directory that Barnabas wrote.
A JVM takes seconds to start, so tests share the session fixture `kafka` unless they must restart the broker.
"""

import contextlib
import os
import signal
import socket
import struct
import subprocess
from collections.abc import Iterator, Mapping
from pathlib import Path
from types import TracebackType
from typing import IO

from harness import toolchain
from harness.jvm import SIMPLE_LOGGER, java
from harness.kafka_tools import STORAGE, shared_tools
from harness.ports import free_ports
from harness.waiting import wait_until

START_TIMEOUT_S = 90
STOP_TIMEOUT_S = 30
LOG_TAIL_CHARS = 6000


class ApacheKafka:
    """An Apache Kafka process.

    Args:
        directory: holds server.properties, broker.log and, by default, `data`; created if missing.
    """

    def __init__(
        self,
        directory: Path,
        *,
        data_dir: Path | None = None,
        node_id: int = 1,
        overrides: Mapping[str, str] | None = None,
    ) -> None:
        self.directory = directory
        self.data_dir = data_dir or directory / "data"
        self.properties_path = directory / "server.properties"
        self.log_path = directory / "broker.log"
        self.port, self.controller_port = free_ports(2)
        self.node_id = node_id
        self._overrides = dict(overrides or {})
        self._process: subprocess.Popen[bytes] | None = None
        self._log_file: IO[bytes] | None = None
        directory.mkdir(parents=True, exist_ok=True)

    @property
    def bootstrap(self) -> str:
        return f"127.0.0.1:{self.port}"

    @property
    def pid(self) -> int:
        assert self._process is not None, "not running"
        return self._process.pid

    @property
    def formatted(self) -> bool:
        return (self.data_dir / "meta.properties").exists()

    def write_properties(self) -> None:
        properties = {
            "process.roles": "broker,controller",
            "node.id": str(self.node_id),
            "controller.quorum.bootstrap.servers": f"127.0.0.1:{self.controller_port}",
            "listeners": f"PLAINTEXT://127.0.0.1:{self.port},CONTROLLER://127.0.0.1:{self.controller_port}",
            "advertised.listeners": f"PLAINTEXT://127.0.0.1:{self.port}",
            "controller.listener.names": "CONTROLLER",
            "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
            "log.dirs": str(self.data_dir),
            "offsets.topic.replication.factor": "1",
            "offsets.topic.num.partitions": "5",
            "transaction.state.log.replication.factor": "1",
            "transaction.state.log.min.isr": "1",
            "transaction.state.log.num.partitions": "5",
            "share.coordinator.state.topic.replication.factor": "1",
            "share.coordinator.state.topic.min.isr": "1",
            "group.initial.rebalance.delay.ms": "0",
            "log.initial.task.delay.ms": "500",
            "num.network.threads": "1",
            "num.io.threads": "2",
            "log.cleaner.dedupe.buffer.size": "2097152",
            "unstable.api.versions.enable": "false",
            **self._overrides,
        }
        text = "".join(f"{name}={value}\n" for name, value in properties.items())
        self.properties_path.write_text(text)

    def format(self, *arguments: str) -> None:
        """Run `kafka-storage format` with extra arguments, such as "--feature", "kraft.version=1"."""
        self.write_properties()
        done = shared_tools().run(
            STORAGE,
            "format",
            "--standalone",
            "-t",
            "oraclekafkaoracle0000w",
            "-c",
            str(self.properties_path),
            *arguments,
        )
        assert done.status == 0, f"kafka-storage format failed:\n{done.out}{done.err}"

    def command(self) -> list[str]:
        command = java("kafka.Kafka", str(self.properties_path), archive="broker")
        command.insert(1, f"{SIMPLE_LOGGER}.log.org.apache.kafka=info")
        command.insert(1, f"{SIMPLE_LOGGER}.log.kafka=info")
        command.insert(1, f"{SIMPLE_LOGGER}.showDateTime=true")
        return command

    def start(self, timeout_s: float = START_TIMEOUT_S) -> None:
        """Format if necessary, start the broker and wait until it responds, or raise AssertionError."""
        assert self._process is None, "already running"
        if not self.formatted:
            self.format()
        self.write_properties()
        self._log_file = self.log_path.open("ab")
        self._process = subprocess.Popen(
            self.command(), stdin=subprocess.DEVNULL, stdout=self._log_file, stderr=subprocess.STDOUT
        )
        process = self._process
        try:
            wait_until(
                lambda: is_serving(self.port) or process.poll() is not None, "Apache Kafka starts", timeout_s
            )
        except AssertionError as error:
            self.kill()
            raise AssertionError(f"{error}\n{self.log_tail()}") from None
        if process.returncode is not None:
            self._forget()
            raise AssertionError(f"Apache Kafka exited with {process.returncode}:\n{self.log_tail()}")

    def stop(self, timeout_s: float = STOP_TIMEOUT_S) -> None:
        """Shut down cleanly, or kill the broker after `timeout_s`."""
        if self._process is None:
            return
        self._process.send_signal(signal.SIGTERM)
        try:
            self._process.wait(timeout_s)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
            toolchain.publish_archives(whole=False)
        self._forget()
        toolchain.publish_archives()

    def kill(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._forget()

    def _forget(self) -> None:
        self._process = None
        if self._log_file is not None:
            self._log_file.close()
            self._log_file = None

    def log_tail(self) -> str:
        return self.log_path.read_text(errors="replace")[-LOG_TAIL_CHARS:]

    def __enter__(self) -> ApacheKafka:
        self.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if error is not None:
            error.add_note(f"Apache Kafka's log ({self.log_path}) ends:\n{self.log_tail()}")
        self.stop()


class EarlierKafka(ApacheKafka):
    """An Apache Kafka process of another release, such as "3.6.2", in KRaft mode."""

    def __init__(self, directory: Path, version: str) -> None:
        super().__init__(directory)
        jars = toolchain.release_jars(version, "kafka_2.13")
        self._java = [toolchain.old_java_command(), "-Xmx512m", *toolchain.JVM_FLAGS, "-cp", f"{jars}/*"]
        self._java.append(f"{SIMPLE_LOGGER}.defaultLogLevel=warn")
        self._overrides["controller.quorum.voters"] = f"{self.node_id}@127.0.0.1:{self.controller_port}"

    def format(self, *arguments: str) -> None:
        self.write_properties()
        options = ["-t", "oraclekafkaoracle0000w", "-c", str(self.properties_path), *arguments]
        subprocess.run([*self._java, STORAGE, "format", *options], check=True, timeout=START_TIMEOUT_S)

    def command(self) -> list[str]:
        return [*self._java, "kafka.Kafka", str(self.properties_path)]


def is_serving(port: int) -> bool:
    """Whether a broker on 127.0.0.1 returns a Metadata response that lists a broker."""
    # Metadata v1, no topics: api key 3, version 1, correlation id 7, no client id, empty array.
    request = struct.pack(">hhih i", 3, 1, 7, -1, 0)
    try:
        with socket.create_connection(("127.0.0.1", port), timeout=2) as sock:
            sock.sendall(struct.pack(">i", len(request)) + request)
            head = _receive(sock, 12)
    except OSError:
        return False
    if len(head) < 12:
        return False
    _, correlation_id, brokers = struct.unpack(">iii", head)
    return correlation_id == 7 and brokers > 0


def _receive(sock: socket.socket, length: int) -> bytes:
    data = b""
    while len(data) < length:
        more = sock.recv(length - len(data))
        if not more:
            break
        data += more
    return data


@contextlib.contextmanager
def running(directory: Path, **options: object) -> Iterator[ApacheKafka]:
    """Yield a running ApacheKafka; raises ToolchainMissingError without Java or the jars."""
    toolchain.kafka_classpath()
    with ApacheKafka(directory, **options) as broker:  # type: ignore[arg-type]
        yield broker


def alive(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    return True
