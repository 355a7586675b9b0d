"""A cluster that begins on Apache Kafka 2.4 with ZooKeeper, and is upgraded as a real one would be.

Each upgrade restarts all brokers at once, which takes less time than a roll and leaves the same files.
"""

import functools
import subprocess
from collections.abc import Iterable
from contextlib import ExitStack
from pathlib import Path
from typing import Self

from barnabas.config.java_properties import parse_properties
from harness import toolchain
from harness.cluster import (
    FIRST_CONTROLLER_ID,
    KAFKA,
    QUICK,
    TIMEOUT_S,
    Cluster,
    Node,
    eventually,
    start_together,
)
from harness.jvm import SIMPLE_LOGGER
from harness.kafka_tools import STORAGE
from harness.ports import HOST
from harness.security import AUTHORIZER, MODULES

FIRST_RELEASE, BRIDGE_RELEASE = "2.4.1", "3.9.1"
MIGRATION_VERSION = "3.6"
"""The metadata.version after the migration: it has delegation tokens, but no log directories yet."""

PROTOCOL, MESSAGE_FORMAT = "inter.broker.protocol.version", "log.message.format.version"
_MIGRATES = "zookeeper.metadata.migration.enable"
_SHUTDOWN_BACKOFF = "controlled.shutdown.retry.backoff.ms"
_NOT_IN_KRAFT = PROTOCOL, MESSAGE_FORMAT, _SHUTDOWN_BACKOFF, "broker.id"
_ARTIFACTS = {FIRST_RELEASE: ("kafka_2.13",), BRIDGE_RELEASE: ("kafka_2.13", "kafka-tools")}
_JVM_FLAGS = "-Xmx256m", *toolchain.JVM_FLAGS
_PROGRESS_LOGGERS = "kafka.server.KafkaServer", "kafka.controller", "org.apache.kafka.metadata.migration"
_TOKEN_SECRET = "the-secret-of-all-tokens"

_SHARED = {
    **QUICK,
    "broker.session.timeout.ms": "6000",
    "offsets.topic.replication.factor": "2",
    "transaction.state.log.replication.factor": "2",
    "transaction.state.log.min.isr": "1",
    "transaction.max.timeout.ms": "3600000",
    "log.cleaner.backoff.ms": "500",
    "log.initial.task.delay.ms": "500",
    "log.flush.start.offset.checkpoint.interval.ms": "500",
    "auto.create.topics.enable": "false",
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,USERS:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
    **AUTHORIZER,
}


@functools.cache
def release_classpath(release: str) -> str:
    """Return a release's class path, without the second logging backend that 3.9 brings."""
    jars = sorted(toolchain.release_jars(release, *_ARTIFACTS[release]).glob("*.jar"))
    return ":".join(str(jar) for jar in jars if not jar.name.startswith("slf4j-reload4j"))


def run_release_tool(release: str, main_class: str, *arguments: str) -> None:
    """Run a tool of an earlier release, which must succeed."""
    command = [toolchain.old_java_command(), *_JVM_FLAGS, f"{SIMPLE_LOGGER}.defaultLogLevel=warn"]
    command += ["-cp", release_classpath(release), main_class, *arguments]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=TIMEOUT_S)
    assert done.returncode == 0, f"{main_class} {arguments}:\n{done.stdout}{done.stderr}"


class OldNode(Node):
    """A node whose Apache Kafka is of any release.

    Attributes:
        release: None for the release that all other tests use.
        login_port: a broker's listener for SCRAM and delegation tokens.
    """

    release: str | None = FIRST_RELEASE
    login_port = 0

    def _prepare_kafka(self, path: Path) -> list[str]:
        if self.release is None:
            return super()._prepare_kafka(path)
        if self.format_options and not self.data_dir.exists():
            options = "-t", self.cluster_id, "-c", str(path), *self.format_options
            run_release_tool(self.release, STORAGE, "format", *options)
        logging = [f"{SIMPLE_LOGGER}.log.{name}=info" for name in _PROGRESS_LOGGERS]
        java = self._java(toolchain.old_java_command(), release_classpath(self.release))
        return [*java, *logging, "kafka.Kafka", str(path)]

    def _ready_text(self) -> bytes:
        if self.kind == KAFKA and "process.roles" not in self.properties:
            return f"[KafkaServer id={self.node_id}] started".encode()
        return super()._ready_text()

    def meta_properties(self) -> dict[str, str]:
        return parse_properties((self.data_dir / "meta.properties").read_text())


class OldCluster(Cluster):
    """Three brokers of Apache Kafka 2.4 with the protocol of 1.1. Entering starts ZooKeeper, 1 and 2.

    Attributes:
        nodes: the brokers, by id.
        controller: first runs in `begin_migration`.
    """

    def __init__(self, directory: Path) -> None:
        super().__init__(directory, brokers=(), controllers=())
        self.zookeeper = f"{HOST}:{self.reserve_port()}"
        self._zookeeper_process = self._cleanup.enter_context(ExitStack())
        self.controller = self._old_node(FIRST_CONTROLLER_ID)
        self.controllers.append(self.controller)
        self.nodes = {node_id: self._old_broker(node_id) for node_id in (1, 2, 3)}
        self.brokers.update(self.nodes)
        self.quorum_settings = {
            "controller.quorum.voters": f"{FIRST_CONTROLLER_ID}@{self.controller.bootstrap}",
            "controller.listener.names": "CONTROLLER",
        }

    def _old_node(self, node_id: int) -> OldNode:
        node = OldNode(KAFKA, node_id, self.directory / f"node-{node_id}", HOST, self.reserve_port())
        node.jvm_flags = [*_JVM_FLAGS]
        node.properties |= _SHARED | {"zookeeper.connect": self.zookeeper}
        node.properties |= {"inter.broker.listener.name": "PLAINTEXT"}
        self._cleanup.callback(node.kill)
        return node

    def _old_broker(self, node_id: int) -> OldNode:
        node = self._old_node(node_id)
        node.login_port = self.reserve_port()
        node.properties |= {
            "broker.id": node.properties.pop("node.id"),
            "listeners": f"PLAINTEXT://{node.bootstrap},USERS://{HOST}:{node.login_port}",
            "sasl.enabled.mechanisms": "SCRAM-SHA-256,SCRAM-SHA-512",
            "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
            "delegation.token.master.key": _TOKEN_SECRET,
            "zookeeper.session.timeout.ms": "18000",
            "zookeeper.connection.timeout.ms": "60000",
            _SHUTDOWN_BACKOFF: "100",
            PROTOCOL: "1.1",
            MESSAGE_FORMAT: "1.1",
        }
        for mechanism in ("SCRAM-SHA-256", "SCRAM-SHA-512"):
            name = f"listener.name.users.{mechanism.lower()}.sasl.jaas.config"
            node.properties[name] = f"{MODULES[mechanism]} required;"
        return node

    def _start_zookeeper(self) -> None:
        path = self.directory / "zookeeper.properties"
        path.write_text(
            f"dataDir={self.directory / 'zookeeper'}\nclientPortAddress={HOST}\n"
            f"clientPort={self.zookeeper.rpartition(':')[2]}\nadmin.enableServer=false\nforceSync=no\n"
        )
        command = [toolchain.old_java_command(), *_JVM_FLAGS, f"{SIMPLE_LOGGER}.defaultLogLevel=warn"]
        command += ["-cp", release_classpath(BRIDGE_RELEASE)]
        command += ["org.apache.zookeeper.server.ZooKeeperServerMain", str(path)]
        with (self.directory / "zookeeper.log").open("wb") as log:
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self._zookeeper_process.enter_context(process)
        self._zookeeper_process.callback(process.kill)

    def __enter__(self) -> Self:
        try:
            self._start_zookeeper()
            start_together([self.nodes[1], self.nodes[2]])
        except BaseException as error:
            self.__exit__(None, error, None)
            raise
        return self

    def configure_in_zookeeper(self, *arguments: str) -> None:
        """Run `kafka-configs --alter` of 2.4, whose brokers have no API for users and quotas."""
        options = "--zookeeper", self.zookeeper, "--alter", *arguments
        run_release_tool(FIRST_RELEASE, "kafka.admin.ConfigCommand", *options)

    def stop_brokers(self) -> None:
        _stop_together(self.live)

    def start_brokers(self) -> None:
        start_together(self.nodes.values())
        self.wait_in_sync()

    def raise_protocol(self) -> None:
        """Restart with the protocol and message format of 2.4, and add broker 3."""
        self.stop_brokers()
        for node in self.nodes.values():
            node.properties |= {PROTOCOL: "2.4", MESSAGE_FORMAT: "2.4"}
        self.start_brokers()

    def begin_migration(self) -> None:
        """Restart on 3.9, and let a new controller copy ZooKeeper's metadata. The brokers still use both."""
        self.stop_brokers()
        self.cluster_id = self.controller.cluster_id = self.nodes[1].meta_properties()["cluster.id"]
        for node in (self.controller, *self.nodes.values()):
            node.release = BRIDGE_RELEASE
            node.properties.pop("delegation.token.master.key", None)
            node.properties |= {"delegation.token.secret.key": _TOKEN_SECRET, _MIGRATES: "true"}
            node.properties |= self.quorum_settings
        for node in self.nodes.values():
            node.properties[PROTOCOL] = MIGRATION_VERSION
            node.launch()
        # ZooKeeper's controller gives the topics their ids, without which the migration fails.
        eventually(
            lambda: any(b"Ready to serve as the new controller" in one.current_log() for one in self.live),
            "a controller among the brokers",
        )
        controller = self.controller
        controller.format_options = ["--release-version", MIGRATION_VERSION]
        controller.properties["process.roles"] = "controller"
        controller.properties["listeners"] = f"CONTROLLER://{controller.bootstrap}"
        controller.start()
        for node in self.nodes.values():
            node.wait_ready()
        eventually(lambda: b"to DUAL_WRITE" in controller.current_log(), "the migration of the metadata")
        self.wait_in_sync()

    def kraft_properties(self, node: OldNode) -> dict[str, str]:
        """Return a node's settings as Apache Kafka's documentation has them after the migration."""
        properties = {
            name: value
            for name, value in node.properties.items()
            if not name.startswith("zookeeper.") and name not in _NOT_IN_KRAFT
        }
        return {"process.roles": "broker", "node.id": str(node.node_id)} | properties | AUTHORIZER

    def finish_migration(self) -> None:
        """Restart the brokers in KRaft mode, then the controller without ZooKeeper, and stop ZooKeeper."""
        self.stop_brokers()
        for node in self.nodes.values():
            node.properties = self.kraft_properties(node)
        self.start_brokers()
        self.controller.stop()
        self.controller.properties = self.kraft_properties(self.controller)
        self.controller.start()
        self._zookeeper_process.close()
        self.wait_in_sync()

    def upgrade(self) -> None:
        """Restart the controller and the brokers on the newest release, with the features that they had."""
        self.stop_brokers()
        self.controller.stop()
        for node in (self.controller, *self.nodes.values()):
            node.release = None
        start_together([self.controller, *self.nodes.values()])
        self.wait_in_sync()


def _stop_together(nodes: Iterable[Node]) -> None:
    processes = {node: node.process for node in nodes if node.process is not None}
    for process in processes.values():
        process.terminate()
    for node, process in processes.items():
        process.wait(TIMEOUT_S)
        node.process = None
