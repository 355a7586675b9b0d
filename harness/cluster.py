"""A cluster of processes: Barnabas brokers, Apache Kafka brokers or both, under either kind of controller."""

import os
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any, Self

from barnabas.client.connection import Connection
from barnabas.client.errors import ClientError
from barnabas.protocol import messages as m
from harness import toolchain
from harness.broker import LONG_RUNNING, RECORDS_STAY
from harness.confinement import Confinement
from harness.jvm import SIMPLE_LOGGER
from harness.kafka_tools import STORAGE, shared_tools
from harness.namespaces import Namespaces
from harness.ports import reserved_port
from harness.waiting import poll

BARNABAS, KAFKA = "barnabas", "kafka"
CLUSTER_ID = "harnesscluster0000000w"
FIRST_CONTROLLER_ID = 101
QUORUM_BOOTSTRAP = "controller.quorum.bootstrap.servers"
TIMEOUT_S = 180

QUICK = {
    "broker.session.timeout.ms": "4000",
    "broker.heartbeat.interval.ms": "300",
    "replica.lag.time.max.ms": "4000",
    "offsets.topic.num.partitions": "3",
    "transaction.state.log.num.partitions": "3",
    "share.coordinator.state.topic.num.partitions": "3",
    "group.initial.rebalance.delay.ms": "0",
    "log.cleaner.dedupe.buffer.size": "2097152",
    **RECORDS_STAY,
    **LONG_RUNNING,
}
"""Broker settings that detect failures in seconds and keep internal topics small."""

_READY = {BARNABAS: b"ready in ", KAFKA: b"Kafka Server started"}
_KAFKA_LOGGING = "defaultLogLevel=warn", "showDateTime=true", "log.kafka.server.KafkaRaftServer=info"


def eventually(find: Callable[[], Any], what: str, timeout_s: float = TIMEOUT_S) -> Any:
    """Poll until `find` returns a true value and return it. ClientError is retried."""
    return poll(find, bool, what, timeout_s, retry_on=ClientError, pause_s=0.05)


def topic_request(name: str, replicas: Sequence[Sequence[int]], **configs: str) -> m.CreateTopicsRequest:
    """Return a CreateTopics request with these replicas per partition. Write dots in `configs` as _."""
    topic = m.CreateTopicsRequestCreatableTopic(name=name, num_partitions=-1, replication_factor=-1)
    for number, ids in enumerate(replicas):
        assignment = m.CreateTopicsRequestCreatableReplicaAssignment(
            partition_index=number, broker_ids=[*ids]
        )
        topic.assignments.append(assignment)
    for key, value in configs.items():
        topic.configs.append(
            m.CreateTopicsRequestCreatableTopicConfig(name=key.replace("_", "."), value=value)
        )
    return m.CreateTopicsRequest(topics=[topic])


class Node:
    """A broker or a controller. `kind` and `properties` may be changed while it is stopped."""

    def __init__(self, kind: str, node_id: int, directory: Path, host: str, port: int) -> None:
        self.kind, self.node_id, self.directory, self.host, self.port = kind, node_id, directory, host, port
        self.bootstrap = f"{host}:{port}"
        self.data_dir = directory / "data"
        self.log_path = directory / "node.log"
        self.properties = {"node.id": str(node_id), "log.dirs": str(self.data_dir)}
        self.cluster_id = CLUSTER_ID
        self.format_options: list[str] = []  # for Apache Kafka's storage tool, if the directory is empty
        self.prefix: list[str] = []
        self.program = [sys.executable, "-m", "barnabas"]
        self.jvm_flags = ["-Xmx512m", *toolchain.JVM_FLAGS]
        self.process: subprocess.Popen[bytes] | None = None
        self.is_paused = False
        self.confinement = Confinement(self.log_path)
        self._log_start = 0
        directory.mkdir(parents=True, exist_ok=True)

    @property
    def pid(self) -> int:
        assert self.process is not None, "not running"
        return self.process.pid

    def launch(self) -> None:
        """Start the process without waiting for it."""
        assert self.process is None, "already running"
        path = self.directory / "server.properties"
        path.write_text("".join(f"{name}={value}\n" for name, value in self.properties.items()))
        is_controller = self.properties.get("process.roles") == "controller"
        if self.kind == BARNABAS:
            command = self.confinement.prepare(self.properties) + self.program
            command += ["serve", "--config", str(path), *["--testing"] * is_controller]
        else:
            command = self._prepare_kafka(path)
        with self.log_path.open("ab") as log:
            self._log_start = log.tell()
            environment = os.environ | ({"CLUSTER_ID": self.cluster_id} if is_controller else {})
            self.process = subprocess.Popen(
                self.prefix + command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environment
            )

    def _prepare_kafka(self, path: Path) -> list[str]:
        """Format an empty directory, and return the command that runs Apache Kafka with these settings."""
        if not (self.data_dir / "meta.properties").exists():
            options = "-t", self.cluster_id, "-c", str(path), *self.format_options
            done = shared_tools().run(STORAGE, "format", *options)
            assert done.status == 0, done.out + done.err
        return [*self._java(toolchain.java_command(), toolchain.kafka_classpath()), "kafka.Kafka", str(path)]

    def _java(self, program: str, classpath: str) -> list[str]:
        logging = [f"{SIMPLE_LOGGER}.{one}" for one in _KAFKA_LOGGING]
        return [program, *self.jvm_flags, *logging, "-cp", classpath]

    def _ready_text(self) -> bytes:
        return _READY[self.kind]

    def current_log(self) -> bytes:
        """Return what the node has logged since its last launch."""
        with self.log_path.open("rb") as log:
            log.seek(self._log_start)
            return log.read()

    def wait_ready_or_exit(self) -> bool:
        """Wait until the node is ready (a broker: unfenced) and return True, or False if it exits."""
        process = self.process
        assert process is not None, "not running"
        eventually(
            lambda: process.poll() is not None or self._ready_text() in self.current_log(),
            f"node {self.node_id} to start",
        )
        return process.poll() is None

    def wait_ready(self) -> None:
        assert self.wait_ready_or_exit(), f"node {self.node_id} exited:\n{self.log_tail()}"

    def refusal(self) -> str:
        """Wait until Barnabas exits by itself with status 1, and return the reason that it printed."""
        process = self.process
        assert process is not None, "not running"
        eventually(lambda: process.poll() is not None, f"node {self.node_id} to exit")
        self.process = None
        reasons = re.findall(
            r"(?:^barnabas|shutting down): (.+)",
            self.current_log().decode(errors="replace"),
            re.MULTILINE,
        )
        assert process.returncode == 1, f"exit status {process.returncode}:\n{self.log_tail()}"
        assert reasons, f"node {self.node_id} exited without a reason:\n{self.log_tail()}"
        return str(reasons[-1])

    def start(self) -> None:
        self.launch()
        self.wait_ready()

    def stop(self) -> None:
        assert self.process is not None, "not running"
        self.process.terminate()
        status, self.process = self.process.wait(TIMEOUT_S), None
        assert status == 0 or self.kind == KAFKA, f"exit status {status}:\n{self.log_tail()}"

    def kill(self) -> None:
        if self.process is not None:
            self.process.kill()
            self.process.wait()
        self.process, self.is_paused = None, False

    def pause(self) -> None:
        self.is_paused = True
        os.kill(self.pid, signal.SIGSTOP)

    def resume(self) -> None:
        self.is_paused = False
        os.kill(self.pid, signal.SIGCONT)

    def wipe(self) -> None:
        """Kill the node and delete its data."""
        self.kill()
        shutil.rmtree(self.data_dir)

    def connect(self) -> Connection:
        return Connection(self.host, self.port, client_id="harness", software_version="1")

    def ask(self, request: m.Message) -> Any:
        """Send one request in the newest version, on a new connection."""
        with closing(self.connect()) as connection:
            return connection.request(request.api_key, request, extra_wait_s=30)

    def log_tail(self) -> str:
        return self.log_path.read_text(errors="replace")[-3000:]

    def log_bytes(self, topic: str, partition: int) -> bytes:
        """Return a partition's segment files, concatenated."""
        return b"".join(
            path.read_bytes() for path in sorted(self.data_dir.glob(f"{topic}-{partition}/*.log"))
        )


def start_together(nodes: Collection[Node]) -> None:
    """Start nodes at the same time, since one may be waiting for another."""
    for node in nodes:
        node.launch()
    for node in nodes:
        node.wait_ready()


class Cluster:
    """Brokers 1, 2, ... and controllers 101, ...; a context manager. Change `properties` before entering.

    Args:
        brokers, controllers: BARNABAS or KAFKA for each node.
        namespaces: gives each node a network of its own.
        is_dynamic: the controllers, all KAFKA, form a dynamic quorum (KIP-853), and no node lists the voters.
    """

    def __init__(
        self,
        directory: Path,
        brokers: Sequence[str] = (BARNABAS,) * 3,
        controllers: Sequence[str] = (BARNABAS,),
        *,
        overrides: Mapping[str, str] | None = None,
        defaults: Mapping[str, str] = QUICK,
        namespaces: Namespaces | None = None,
        is_dynamic: bool = False,
        cluster_id: str = CLUSTER_ID,
    ) -> None:
        self.namespaces = namespaces
        self.cluster_id = cluster_id
        self.directory = directory
        self._cleanup = ExitStack()
        self._shared = {**defaults, "controller.listener.names": "CONTROLLER", **(overrides or {})}
        self.controllers = [self._node(kind, n) for n, kind in enumerate(controllers, FIRST_CONTROLLER_ID)]
        voters = [f"{node.node_id}@{node.bootstrap}" for node in self.controllers]
        if is_dynamic:
            self._shared[QUORUM_BOOTSTRAP] = self.quorum_bootstrap
            with_directories = ",".join(f"{voter}:initialdirectory{n:05}w" for n, voter in enumerate(voters))
            for node in self.controllers:
                node.format_options = ["--initial-controllers", with_directories]
        else:
            self._shared["controller.quorum.voters"] = ",".join(voters)
        for node in self.controllers:
            node.properties |= {"process.roles": "controller", "listeners": f"CONTROLLER://{node.bootstrap}"}
            node.properties |= self._shared
        self.brokers: dict[int, Node] = {}
        for kind in brokers:
            self.add_broker(kind)

    def reserve_port(self) -> int:
        """Reserve a loopback port for the life of the cluster, so that it survives a node's restart."""
        return self._cleanup.enter_context(reserved_port())

    def _node(self, kind: str, node_id: int) -> Node:
        directory = self.directory / f"node-{node_id}"
        if self.namespaces is None:
            node = Node(kind, node_id, directory, "127.0.0.1", self.reserve_port())
        else:
            node = Node(kind, node_id, directory, self.namespaces.add(node_id), 9092)
            node.prefix = self.namespaces.prefix(node_id)
        node.cluster_id = self.cluster_id
        self._cleanup.callback(node.kill)
        return node

    def add_broker(self, kind: str = BARNABAS) -> Node:
        """Add a broker without starting it."""
        node = self._node(kind, len(self.brokers) + 1)
        node.properties |= {
            "process.roles": "broker",
            "listeners": f"PLAINTEXT://{node.bootstrap}",
            **self._shared,
        }
        self.brokers[node.node_id] = node
        return node

    @property
    def bootstrap(self) -> str:
        return ",".join(node.bootstrap for node in self.brokers.values())

    @property
    def quorum_bootstrap(self) -> str:
        return ",".join(node.bootstrap for node in self.controllers)

    def move_controller(self, node: Node) -> None:
        """Give a stopped controller a new loopback port. The settings of other nodes keep the old one."""
        node.port = self.reserve_port()
        node.bootstrap = f"{node.host}:{node.port}"
        node.properties["listeners"] = f"CONTROLLER://{node.bootstrap}"

    @property
    def live(self) -> list[Node]:
        """The brokers that are neither stopped nor paused."""
        return [node for node in self.brokers.values() if node.process is not None and not node.is_paused]

    def create_topic(
        self, name: str, replicas: Sequence[Sequence[int]] = ((1, 2, 3),), **configs: str
    ) -> bytes:
        """Create a topic (see `topic_request`) and return its id."""
        made = self.live[0].ask(topic_request(name, replicas, **configs)).topics[0]
        assert made.error_code == 0, made
        eventually(lambda: all(self.partitions(name, node) for node in self.live), f"topic {name}")
        return bytes(made.topic_id)

    def partitions(self, topic: str | None = None, node: Node | None = None) -> list[Any]:
        """Return one broker's Metadata entries for the partitions of a topic, or of all topics."""
        wanted = None if topic is None else [m.MetadataRequestMetadataRequestTopic(name=topic)]
        found = (node or self.live[0]).ask(m.MetadataRequest(topics=wanted, allow_auto_topic_creation=False))
        return [p for one in found.topics for p in sorted(one.partitions, key=lambda p: p.partition_index)]

    def leader(self, topic: str, partition: int = 0) -> Node:
        """Wait until the live brokers agree on a live leader and return it."""

        def find() -> Node | None:
            named = {self.partitions(topic, node)[partition].leader_id for node in self.live}
            return next((node for node in self.live if named == {node.node_id}), None)

        return eventually(find, f"a leader of {topic}-{partition}")

    def wait_in_sync(self, topic: str | None = None) -> None:
        """Wait until each ISR is exactly the live replicas."""
        live = {node.node_id for node in self.live}
        eventually(
            lambda: all(
                set(one.isr_nodes) == live.intersection(one.replica_nodes)
                for node in self.live
                for one in self.partitions(topic, node)
            ),
            f"an ISR of {live}",
        )

    def __enter__(self) -> Self:
        try:
            start_together(self.controllers)
            start_together(self.brokers.values())
        except BaseException as error:
            self.__exit__(None, error, None)
            raise
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        self._cleanup.close()
        for node in (*self.controllers, *self.brokers.values()):
            if not node.log_path.exists():
                continue
            if error is not None:
                error.add_note(f"{node.log_path} ends:\n{node.log_tail()}")
            else:
                _, found, rest = node.log_path.read_text(errors="replace").partition("Traceback (most recent")
                assert not found, f"{node.log_path}: {found}{rest[:3000]}"
                node.confinement.check()
