"""The steps in which a standalone broker and a member of a cluster differ.

`Broker` takes the same steps for both: see `standalone.py` and `cluster_member.py`. They are listed here in
the order of a broker's life.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from barnabas.cluster.isr_source import ClusterIsrSource
    from barnabas.cluster.peers import Peers
    from barnabas.cluster.replication import Replication
    from barnabas.config.settings import Settings
    from barnabas.controller.node_records import NodeIdentity
    from barnabas.controller.source import MetadataSource
    from barnabas.fetch.reader import SelectReplica
    from barnabas.handlers.routes import Route
    from barnabas.handlers.services import BrokerServices
    from barnabas.metadata.formatting import LogDirs, LogDirsPlan
    from barnabas.metadata.image import MetadataDelta
    from barnabas.replica.replica_manager import ReplicaManager
    from barnabas.server.log_moves import LogMoves
    from barnabas.server.start_directories import StartDirectories
    from barnabas.storage.log_manager import LogManager
    from barnabas.storage.repair.log_repair import LogRepair


class Role(Protocol):
    """Where a broker gets its metadata, and whether it has other brokers."""

    @property
    def metadata_dir(self) -> str:
        """The directory of the broker's own metadata log, or "" if it has none."""

    @property
    def controller(self) -> MetadataSource:
        """Available once `join` has begun."""

    @property
    def deleted_topic_ids(self) -> set[bytes]:
        """The topics that the metadata shows as deleted. Available after `join`."""

    @property
    def routes(self) -> Mapping[int, Route]:
        """The API routes that replace the usual ones."""

    @property
    def advertised_apis(self) -> Mapping[int, range]: ...

    @property
    def peers(self) -> Peers | None: ...

    @property
    def scram_logins(self) -> frozenset[str]:
        """The SCRAM users as whom the broker logs in to other nodes."""

    @property
    def replication(self) -> Replication | None:
        """Available after `host`."""

    @property
    def isr_source(self) -> ClusterIsrSource | None: ...

    @property
    def select_replica(self) -> SelectReplica | None: ...

    @property
    def failure(self) -> str | None:
        """Why the broker had to stop, or None."""

    def lock(self, logs: LogManager) -> None:
        """Lock the log directories, if that must happen before anything in them is read."""

    def check(
        self, plan: LogDirsPlan, node: NodeIdentity, directories: StartDirectories, logs: LogManager
    ) -> None:
        """Do only the part of `join` that writes nothing, and that the other nodes do not notice."""

    def join(
        self, plan: LogDirsPlan, node: NodeIdentity, directories: StartDirectories, logs: LogManager
    ) -> LogDirs:
        """Get the metadata, check the directories against it, format the new ones, and register."""

    def keep_alive(self) -> None:
        """Do what cannot wait for the recovery of the logs."""

    def host(self, replicas: ReplicaManager, logs: LogManager, formatted: LogDirs) -> None:
        """Prepare `replicas`, before they are started."""

    def watch_replicas(self, logs: LogManager, moves: LogMoves, repair: Callable[[], LogRepair]) -> None:
        """From now on, report where the replicas are, and repair damaged ones from other brokers."""

    def serve(self, services: BrokerServices) -> None:
        """Finish startup. It may run the event loop."""

    def metadata_changed(self, delta: MetadataDelta) -> Iterable[tuple[bytes, int]]:
        """Apply a change, and return the partitions whose directories must be reported again."""

    def renew_tls(self, settings: Settings) -> None:
        """Reload the certificates for new outbound connections. Call it after the listeners have done so."""

    def login_problems(self) -> list[str]:
        """Return why logins to other nodes will fail until an operator acts. Thread-safe."""

    def leave(self, stop: Callable[[], None]) -> None:
        """Hand over what others can take, and then call `stop`. Thread-safe."""

    def close(self) -> None:
        """Close the connections to other nodes, also after a failed startup."""
