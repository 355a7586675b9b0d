"""The test kit's own requests to its brokers. They use the internal listener, so no fault hits them."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from itertools import count as counter

from barnabas.base.errors import ErrorCode
from barnabas.client import admin
from barnabas.client.cluster import Cluster, Retry
from barnabas.client.errors import BrokerError, ClientError
from barnabas.client.producer import Producer
from barnabas.testing import arguments, inspection
from barnabas.testing.broker_spec import is_set
from barnabas.testing.name_patterns import matches
from barnabas.testing.node import Node
from barnabas.testing.node_settings import HOST
from barnabas.testing.processes import TIMEOUT_S, now_s, sleep, wait_while
from barnabas.testing.seed import Record, Topic


class _OutageError(RuntimeError):
    """No broker is running."""


class InternalClient:
    """Connects to the running brokers, and waits until each of them has seen a change.

    Args:
        config: the user's settings for all brokers.

    Attributes:
        nodes: empty before the brokers are started, and after they are closed.
    """

    def __init__(self, config: Mapping[str, object]) -> None:
        self.nodes: list[Node] = []
        self._config = config
        self._spread = counter()

    def started(self) -> list[Node]:
        if not self.nodes:
            raise RuntimeError("not started; use a `with` block or start()")
        return list(self.nodes)

    def running(self) -> list[Node]:
        running = [node for node in self.started() if node.is_running]
        if not running:
            raise _OutageError("no broker is running; call restart() or resume() first")
        return running

    def connect(
        self, node: Node | None = None, timeout_s: float = TIMEOUT_S, *, outlasts_outage: bool = True
    ) -> Cluster:
        def give_up_if_pointless(_: ClientError) -> None:
            if not (outlasts_outage and self.nodes):
                self.running()

        addresses = [(HOST, one._internal_port) for one in ([node] if node else self.running())]
        # Short requests, so that one sent to a paused broker is retried after the failover.
        client = Cluster(addresses, client_id="barnabas-testing", timeout_s=timeout_s / 3)
        client.retry = Retry(timeout_s, sleep=sleep, now_s=now_s, on_retry=give_up_if_pointless)
        return client

    def wait(
        self, obstacle: Callable[[Cluster], object], timeout: float, why_give_up: Callable[[], object]
    ) -> None:
        """Call `obstacle` repeatedly until it returns a false value, or raise TimeoutError.

        The wait continues while no broker is running, because another thread may be restarting one.

        Args:
            obstacle: returns a description of what is still missing.
            why_give_up: a true result ends the wait at once, and is the error's message.
        """

        def attempt() -> object:
            if reason := why_give_up():
                raise TimeoutError(reason)
            try:
                with self.connect(outlasts_outage=False) as client:
                    return obstacle(client)
            except _OutageError as error:
                return error
            except BrokerError as error:  # the leader does not know a new topic yet
                if error.code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                    raise
                return error

        try:
            wait_while(attempt, arguments.seconds("timeout", timeout))
        except TimeoutError:
            self.running()
            raise

    def wait_on_each(self, obstacle: Callable[[Cluster], object], timeout_s: float = TIMEOUT_S) -> None:
        for node in self.nodes:
            if node.is_running:
                with self.connect(node) as client:
                    wait_while(partial(obstacle, client), timeout_s)

    def create_topic(self, name: str, topic: Topic) -> None:
        with self.connect() as client:
            admin.create_topic(
                client,
                name,
                partitions=topic.partitions,
                replication_factor=topic.replication_factor,
                configs=topic.config,
            )
        self.wait_on_each(partial(inspection.missing_topic, name))

    def delete_topic(self, name: str) -> None:
        with self.connect() as client:
            deleted = client.topic(arguments.topic_name("name", name)).topic_id
            admin.delete_topic(client, name)
        self.wait_until_gone({deleted})

    def wait_until_gone(self, topic_ids: set[bytes]) -> None:
        self.wait_on_each(
            lambda each: [f"{one.name!r} remains" for one in each.topics() if one.topic_id in topic_ids]
        )

    def write(self, topic: str, records: list[Record]) -> None:
        state = self.running()[0]._admin_command("faults")
        now_ms = state["now_ms"]
        is_widened = any(
            rule["action"] == "add_partitions" and matches(rule["topic"], topic) for rule in state["rules"]
        )
        config = {**self._config, **self.running()[0]._changes}
        may_create = not is_set(config, "auto.create.topics.enable", "false")
        with self.connect() as client:
            known = client.topic(topic, create=may_create)
            self.wait_on_each(partial(inspection.missing_topic, topic))
            numbers = [
                next(self._spread) % len(known.partitions)
                if is_widened and one.key is None and one.partition is None
                else one.partition_in(topic, len(known.partitions))
                for one in records
            ]
            producer = Producer(client, known)
            for number, one in zip(numbers, records, strict=True):
                time_ms = now_ms if one.timestamp_ms is None else one.timestamp_ms
                producer.send(one.key, one.value, timestamp_ms=time_ms, headers=one.headers, partition=number)
            producer.flush()
