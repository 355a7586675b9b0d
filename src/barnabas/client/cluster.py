"""Cluster metadata, broker connections and retries.

Transient failures are retried until a deadline. The last error is then raised, instead of a bare timeout.
A client stays with the cluster that it reached first, even if another cluster takes over an address.
"""

import time
from collections.abc import Callable
from contextlib import ExitStack
from copy import copy
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from barnabas.base.errors import ErrorCode
from barnabas.base.retries import next_backoff
from barnabas.client.address import address_text
from barnabas.client.connection import Connection
from barnabas.client.errors import (
    BrokerError,
    ClientError,
    ConnectionLostError,
    UnsupportedByBrokerError,
    topic_error,
)
from barnabas.protocol import messages
from barnabas.protocol.api_keys import ApiKey
from barnabas.security.client_config import ClientSecurity

if TYPE_CHECKING:
    from barnabas.security.sasl.client import Credentials

_SHUTDOWN_TIMEOUT_S = 4.0
_IMPATIENT_TIMEOUT_S = 5.0
_FIRST_PAUSE_S = 0.05
_LONGEST_PAUSE_S = 1.0
_REQUEST_TIMEOUT_S_MAX = 1_000_000  # requests carry their timeout as 32-bit milliseconds


@dataclass(frozen=True, slots=True, kw_only=True)
class PartitionInfo:
    topic: str
    topic_id: bytes
    partition: int
    leader: int
    leader_epoch: int
    replicas: tuple[int, ...]
    isr: tuple[int, ...]
    offline: tuple[int, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class TopicInfo:
    """A topic in a Metadata response, with its partitions in order."""

    name: str
    topic_id: bytes
    internal: bool
    partitions: tuple[PartitionInfo, ...]


class Backoff:
    """Exponential backoff that gives up `timeout_s` after the first of consecutive failures."""

    def __init__(
        self,
        timeout_s: float,
        sleep: Callable[[float], None],
        now_s: Callable[[], float],
        on_retry: Callable[[ClientError], None] | None,
    ) -> None:
        self._timeout_s = timeout_s
        self._sleep = sleep
        self._now_s = now_s
        self._on_retry = on_retry
        self._began: float | None = None
        self._pause = _FIRST_PAUSE_S

    def progress(self) -> None:
        """Reset the deadline and the backoff after a success."""
        self._began = None
        self._pause = _FIRST_PAUSE_S

    def failed(self, error: ClientError) -> None:
        """Sleep before the next attempt, or raise the error if it is not retriable or time has run out."""
        now = self._now_s()
        if self._began is None:
            self._began = now
        if error.is_final or not is_retriable(error) or now + self._pause > self._began + self._timeout_s:
            error.is_final = True
            raise error
        if self._on_retry is not None:
            self._on_retry(error)
        self._sleep(self._pause)
        self._pause = next_backoff(self._pause, _FIRST_PAUSE_S, _LONGEST_PAUSE_S)


class Retry:
    """Retries transient failures with exponential backoff, until `timeout_s` after the first failure."""

    def __init__(
        self,
        timeout_s: float,
        *,
        sleep: Callable[[float], None] = time.sleep,
        now_s: Callable[[], float] = time.monotonic,
        on_retry: Callable[[ClientError], None] | None = None,
    ) -> None:
        self._timeout_s = timeout_s
        self._sleep = sleep
        self._now_s = now_s
        self._on_retry = on_retry

    def backoff(self) -> Backoff:
        """Return a new backoff, for loops that make progress between failures."""
        return Backoff(self._timeout_s, self._sleep, self._now_s, self._on_retry)

    def run[Result](self, attempt: Callable[[], Result], recover: Callable[[], None]) -> Result:
        """Call `attempt` until it succeeds; after each retriable failure, pause and call `recover`."""
        backoff = self.backoff()
        while True:
            try:
                return attempt()
            except ClientError as error:
                backoff.failed(error)
            recover()


def is_retriable(error: ClientError) -> bool:
    return isinstance(error, ConnectionLostError) or (isinstance(error, BrokerError) and error.retriable)


class Cluster:
    """The client's view of a cluster: cached metadata and one connection per broker.

    Args:
        bootstrap: tried in order.
        timeout_s: how long any one operation is retried.
        on_retry: called with each failure that is about to be retried.
        security: None for plaintext.
    """

    def __init__(
        self,
        bootstrap: list[tuple[str, int]],
        *,
        client_id: str = "barnabas-cli",
        software_version: str = "0",
        timeout_s: float = 30.0,
        on_retry: Callable[[ClientError], None] | None = None,
        security: ClientSecurity | None = None,
    ) -> None:
        self._security = security
        self._bootstrap = bootstrap
        self._client_id = client_id
        self._software_version = software_version
        self.timeout_s = min(timeout_s, _REQUEST_TIMEOUT_S_MAX)
        self.retry = Retry(timeout_s, on_retry=on_retry)
        self._addresses: dict[int, tuple[str, int]] = {}
        self._connections: dict[int, Connection] = {}
        self._any: Connection | None = None
        self._cluster_id: str | None = None
        self._controller = -1
        self._topics: dict[str, TopicInfo] = {}

    @property
    def credentials(self) -> Credentials | None:
        """What this client logs in with, if it does."""
        return self._security.credentials if self._security else None

    def __enter__(self) -> Cluster:
        return self

    def __exit__(self, *exc: object) -> None:
        self.close()

    def close(self) -> None:
        for connection in [*self._connections.values(), *([self._any] if self._any else [])]:
            connection.close()
        self._connections.clear()
        self._any = None

    def begin_shutdown(self) -> None:
        """Close all connections, and shorten the timeout of later requests to a few seconds."""
        self.close()
        self.timeout_s = min(self.timeout_s, _SHUTDOWN_TIMEOUT_S)
        self.retry = Retry(self.timeout_s)

    def impatient(self, *, retries: bool = False) -> Cluster:
        """Return a client with its own connections, which gives a broker only a few seconds to respond."""
        other = copy(self)
        other._connections, other._any, other._topics = {}, None, {}
        other.timeout_s = min(self.timeout_s, _IMPATIENT_TIMEOUT_S)
        other.retry = self.retry if retries else Retry(0)
        return other

    def switch_to(self, node_id: int) -> None:
        """Send the requests that any broker can serve to this one, until one of them fails."""
        connection = self.connection(node_id)
        del self._connections[node_id]
        self._forget_any()
        self._any = connection

    def drop(self, node_id: int) -> None:
        """Close the connection to a broker; the next use opens another."""
        connection = self._connections.pop(node_id, None)
        if connection is not None:
            connection.close()

    def request_broker(self, node_id: int, api_key: int, request: Any, extra_wait_s: float = 0.0) -> Any:
        """Send a request to one broker, without retries. A failed connection is dropped."""
        try:
            return self.connection(node_id).request(api_key, request, extra_wait_s)
        except ConnectionLostError:
            self.drop(node_id)
            raise

    def request_any(self, api_key: int, request: Any) -> Any:
        """Send a request to any reachable broker, retrying if the connection is lost."""

        def attempt() -> Any:
            return self._any_connection().request(api_key, request)

        return self.retry.run(attempt, self._forget_any)

    def request_controller(
        self, api_key: int, request: Any, check: Callable[[Any], None], extra_wait_s: float = 0.0
    ) -> Any:
        """Send a request to the controller, with retries, since older brokers do not forward requests.

        `check` raises BrokerError for an error in the response.
        """

        def attempt() -> Any:
            response = self.connection(self.controller()).request(api_key, request, extra_wait_s)
            check(response)
            return response

        return self.retry.run(attempt, self._forget_all)

    def controller(self) -> int:
        """Return the id of the broker that takes admin requests."""
        if self._controller < 0 or self._controller not in self._addresses:
            self.refresh([])
        if self._controller < 0:
            raise ConnectionLostError("the cluster has no controller now")
        return self._controller

    def broker_ids(self) -> list[int]:
        """Refresh the metadata and return the sorted broker ids."""
        self.retry.run(lambda: self.refresh([]), self._forget_any)
        return sorted(self._addresses)

    def connection(self, node_id: int) -> Connection:
        """Return a broker's connection, opening it if needed."""
        connection = self._connections.get(node_id)
        if connection is None:
            if not self._addresses:
                self.broker_ids()
            address = self._addresses.get(node_id)
            if address is None:
                raise ConnectionLostError(f"broker {node_id} is not known to the cluster")
            connection = self._connections[node_id] = self._connect_in_cluster(*address)
        return connection

    def topics(self, names: list[str] | None = None) -> list[TopicInfo]:
        """Return the named topics, or all, sorted by name.

        Raises:
            BrokerError: a topic is unknown, or access to it is not authorized.
        """
        self.retry.run(lambda: self.refresh(names), self._forget_any)
        wanted = self._topics if names is None else names
        return [self._topics[name] for name in sorted(wanted)]

    def topic(self, name: str, *, create: bool = False) -> TopicInfo:
        """Return one topic, cached if possible. With `create`, the broker may auto-create it."""
        if name not in self._topics:
            self.retry.run(lambda: self.refresh([name], create=create), self._forget_any)
        return self._topics[name]

    def leader_of(self, topic: str, partition: int) -> PartitionInfo:
        """Return a partition's metadata, retrying until it has a leader.

        Raises:
            ClientError: no such partition; or no leader within the time-out.
        """

        def attempt() -> PartitionInfo:
            if topic not in self._topics:
                self.refresh([topic])
            info = self._topics[topic]
            if not 0 <= partition < len(info.partitions):
                count = len(info.partitions)
                raise ClientError(f"topic {topic} has {count} partition(s), there is no {partition}")
            found = info.partitions[partition]
            if found.leader < 0:
                raise BrokerError(ErrorCode.LEADER_NOT_AVAILABLE, f"{topic}-{partition}")
            return found

        def recover() -> None:
            self.forget_topic(topic)
            self._forget_any()

        return self.retry.run(attempt, recover)

    def forget_topic(self, name: str) -> None:
        self._topics.pop(name, None)

    def refresh(self, names: list[str] | None, *, create: bool = False) -> None:
        """Update the cached brokers and the named topics (None for all), without retries."""
        response = self._any_connection().request(ApiKey.METADATA, metadata_request(names, create=create))
        self._addresses = {broker.node_id: (broker.host, broker.port) for broker in response.brokers}
        self._controller = response.controller_id
        if names is None:
            self._topics = {}  # some may have been deleted
        for entry in response.topics:
            if entry.error_code:
                soon = True if create and entry.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION else None
                raise topic_error(entry.error_code, entry.name, retriable=soon)
            self._topics[entry.name] = topic_info_of(entry)

    def _any_connection(self) -> Connection:
        if self._any is None:
            failures = []
            for host, port in dict.fromkeys([*self._bootstrap, *self._addresses.values()]):
                try:
                    self._any = self._connect_in_cluster(host, port)
                    break
                except ConnectionLostError as error:
                    failures.append(str(error))
            else:
                raise ConnectionLostError("; ".join(dict.fromkeys(failures)))
        return self._any

    def _connect_in_cluster(self, host: str, port: int) -> Connection:
        """Connect to a broker. Raise ConnectionLostError unless it is in the cluster of the first one."""
        with ExitStack() as on_failure:
            connection = self._connect(host, port)
            on_failure.callback(connection.close)
            found = _cluster_id_of(connection)
            if self._cluster_id not in (None, found):
                raise ConnectionLostError(
                    f"{address_text(host, port)} belongs to cluster {found}, "
                    f"but this client began with cluster {self._cluster_id}"
                )
            on_failure.pop_all()
        self._cluster_id = found
        return connection

    def _connect(self, host: str, port: int) -> Connection:
        return Connection(
            host,
            port,
            client_id=self._client_id,
            software_version=self._software_version,
            connect_timeout_s=min(10.0, self.timeout_s),
            request_timeout_s=self.timeout_s,
            security=self._security,
        )

    def _forget_any(self) -> None:
        if self._any is not None:
            self._any.close()
            self._any = None

    def _forget_all(self) -> None:
        self.close()
        self._controller = -1


def _cluster_id_of(connection: Connection) -> str | None:
    try:
        response = connection.request(ApiKey.METADATA, metadata_request([], create=False))
    except UnsupportedByBrokerError:  # a controller's listener
        return None
    cluster_id: str | None = response.cluster_id
    return cluster_id


def metadata_request(names: list[str] | None, *, create: bool) -> Any:
    topics = (
        None if names is None else [messages.MetadataRequestMetadataRequestTopic(name=name) for name in names]
    )
    return messages.MetadataRequest(topics=topics, allow_auto_topic_creation=create)


def topic_info_of(entry: Any) -> TopicInfo:
    topic_id = bytes(entry.topic_id)
    partitions = tuple(
        PartitionInfo(
            topic=entry.name,
            topic_id=topic_id,
            partition=partition.partition_index,
            leader=partition.leader_id,
            leader_epoch=partition.leader_epoch,
            replicas=tuple(partition.replica_nodes),
            isr=tuple(partition.isr_nodes),
            offline=tuple(partition.offline_replicas),
        )
        for partition in sorted(entry.partitions, key=lambda found: int(found.partition_index))
    )
    return TopicInfo(name=entry.name, topic_id=topic_id, internal=entry.is_internal, partitions=partitions)
