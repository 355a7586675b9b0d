"""The components of one node that handlers use. They are not globals, so nodes can share a process."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from barnabas.controller.controller import Controller
from barnabas.fetch.client_limits import note_close
from barnabas.fetch.history import FetchHistory
from barnabas.fetch.link_limits import LinkLimits
from barnabas.handlers.refusals import Refusals
from barnabas.handlers.request_log import RequestLog

if TYPE_CHECKING:
    from barnabas.base.clock import Clock
    from barnabas.base.timeline import Timeline
    from barnabas.cluster.peers import Peers
    from barnabas.cluster.replication import Replication
    from barnabas.controller.source import MetadataSource
    from barnabas.controller.topic_changes import TopicCreation
    from barnabas.coordinator.groups.coordinator import GroupCoordinator
    from barnabas.coordinator.share.coordinator import ShareGroups
    from barnabas.coordinator.transactions.coordinator import TransactionCoordinator
    from barnabas.coordinator.transactions.producer_ids import ProducerIds
    from barnabas.fetch.service import FetchService
    from barnabas.fetch.session_cache import FetchSessionCache
    from barnabas.metadata.image import Endpoint, MetadataImage
    from barnabas.native._speedups import Extension
    from barnabas.net.contracts import ClientConnection
    from barnabas.protocol.releases import KafkaRelease
    from barnabas.quotas.clients import ClientQuotas
    from barnabas.replica.replica_manager import ReplicaManager
    from barnabas.security.authorizer import Authorizer
    from barnabas.storage.log_manager import LogManager


@dataclass(frozen=True, slots=True, kw_only=True)
class HandlerSettings:
    """The broker settings that handlers read, named as in Kafka."""

    fetch_max_bytes: int = 57671680
    auto_create_topics_enable: bool = True
    delete_topic_enable: bool = True
    max_request_partition_size_limit: int = 2000
    consumer_groups_enable: bool = True
    """Whether group.coordinator.rebalance.protocols names the consumer protocol."""
    streams_groups_enable: bool = True
    transaction_partition_verification_enable: bool = True
    transaction_max_timeout_ms: int = 900_000
    compatibility_strict: bool = False
    delegation_token_secret_key: str = field(default="", repr=False)
    delegation_token_expiry_time_ms: int = 86_400_000
    delegation_token_max_lifetime_ms: int = 604_800_000


@dataclass(slots=True, kw_only=True)
class NodeServices:
    """What every node has, whether it is a broker or a dedicated controller.

    Attributes:
        controller: the node's own, or in a cluster the broker's link to the quorum.
        advertised: the address to report to clients, by listener name.
        advertised_apis: the versions that ApiVersions reports, by API key.
        release: the Kafka release that clients are limited to, if any.
        unlimited_listeners: those on which all API versions are served despite `release`.
        authorizer: None allows everything.
        quotas: None until a client quota is set.
        scram_logins: the SCRAM users as whom this node logs in to others.
    """

    cluster_id: str
    node_id: int
    clock: Clock
    image: MetadataImage
    controller: MetadataSource
    settings: HandlerSettings
    advertised: dict[str, Endpoint]
    advertised_apis: Mapping[int, range]
    release: KafkaRelease | None = None
    unlimited_listeners: frozenset[str] = frozenset()
    request_log: RequestLog = field(default_factory=RequestLog)
    refusals: Refusals = field(default_factory=Refusals)
    authorizer: Authorizer | None = None
    quotas: ClientQuotas | None = None
    scram_logins: frozenset[str] = frozenset()

    @property
    def own_controller(self) -> Controller:
        """The controller in this process. A broker in a cluster has none, and forwards what needs it."""
        assert isinstance(self.controller, Controller), "a broker in a cluster has no controller of its own"
        return self.controller

    def release_for(self, connection: ClientConnection) -> KafkaRelease | None:
        """Return the Kafka release whose API versions a connection is limited to, or None."""
        if self.release is None or connection.listener_name in self.unlimited_listeners:
            return None
        return self.release

    def feature_level(self, name: str) -> int:
        """Return a feature's finalized level, capped at the default level of `release`."""
        level = self.image.features.get(name, 0)
        return level if self.release is None else self.release.capped_level(name, level)

    def connection_gone(self, connection: ClientConnection) -> None:
        """Cancel a closed connection's waiting requests, and drop what is kept for it (F31)."""
        raise NotImplementedError


@dataclass(slots=True, kw_only=True)
class BrokerServices(NodeServices):
    """What only a broker has: logs, replicas and coordinators.

    Attributes:
        timeline: `clock`, with the steps of its wall time.
        peers, replication: None on a standalone broker.
        extension: the C extension; None if Python must serve every request.
        create_later: under compatibility.strict, creates topics after the response to Metadata.
        make_groups, make_transactions, make_shares: create `groups`, `transactions` and `shares` on first
            use.
        made_groups, made_transactions, made_shares: their results; None until then.
    """

    rack: str | None
    timeline: Timeline
    replicas: ReplicaManager
    fetches: FetchService
    logs: LogManager
    producer_ids: ProducerIds
    fetch_sessions: FetchSessionCache
    make_groups: Callable[[], GroupCoordinator]
    make_transactions: Callable[[], TransactionCoordinator]
    make_shares: Callable[[], ShareGroups]
    fetch_history: FetchHistory = field(default_factory=FetchHistory)
    link_limits: LinkLimits = field(default_factory=LinkLimits)
    extension: Extension | None = None
    tiered_statistics: Callable[[], Mapping[str, object]] | None = None
    create_later: Callable[[list[TopicCreation]], object] | None = None
    peers: Peers | None = None
    replication: Replication | None = None
    made_groups: GroupCoordinator | None = None
    made_transactions: TransactionCoordinator | None = None
    made_shares: ShareGroups | None = None

    def connection_gone(self, connection: ClientConnection) -> None:
        self.replicas.connection_gone(connection)
        self.fetch_history.connection_gone(connection.id)
        note_close(self.link_limits, connection, self.clock.monotonic_ms())
        self.link_limits.connection_gone(connection.id)
        if self.made_shares is not None:
            self.made_shares.service.connection_gone(connection)

    @property
    def groups(self) -> GroupCoordinator:
        """The group coordinator, which is imported on first use."""
        if self.made_groups is None:
            self.made_groups = self.make_groups()
        return self.made_groups

    @property
    def transactions(self) -> TransactionCoordinator:
        """The transaction coordinator, which is imported on first use."""
        if self.made_transactions is None:
            self.made_transactions = self.make_transactions()
        return self.made_transactions

    @property
    def shares(self) -> ShareGroups:
        """Share sessions and the share coordinator, which are imported on first use."""
        if self.made_shares is None:
            self.made_shares = self.make_shares()
        return self.made_shares
