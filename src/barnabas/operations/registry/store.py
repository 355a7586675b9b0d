"""Keeps a `State` in step with the `_schemas` topic, and appends changes to it with compare-and-set.

Registries elect no leader. A writer reads the log to its end, decides, and sends one idempotent batch whose
producer id and epoch are derived from that end offset. Two writers that saw the same log therefore look like
one producer that retries, and the partition leader appends only the first batch. A writer that saw less has
an older epoch and is fenced. Each reads the log back to learn whether it won, and the loser decides again.
Transactions were rejected: they leave aborted records that other registries would read as valid.

The store has no credentials. Each call uses the connections of the user on whose behalf it runs.
"""

import logging
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Final

from barnabas.base.errors import ErrorCode
from barnabas.client import admin, configs
from barnabas.client.cluster import Cluster
from barnabas.client.consumer import ConsumedRecord, Consumer
from barnabas.client.errors import BrokerError, ClientError
from barnabas.client.producer import Producer
from barnabas.metadata.image_types import ConfigResourceType
from barnabas.operations.registry.errors import Code, RegistryError
from barnabas.operations.registry.limits import STATE_BYTES_MAX
from barnabas.operations.registry.records import TOPIC, Change, Record, SetConfig
from barnabas.operations.registry.state import State, size_bytes
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey
from barnabas.security.resources import Operation

TIMEOUT_S: Final = 15.0
_BATCH_BYTES_MAX: Final = 16 << 20
_FIRST_PRODUCER_ID: Final = 1 << 62
"""Far above the ids that a controller allocates."""

_EPOCHS: Final = 1 << 14
_LOST_RACE: Final = (ErrorCode.INVALID_PRODUCER_EPOCH, ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER)
_RELOAD_AFTER_S: Final = 3600.0
"""A reader that is further behind could miss tombstones, which compaction removes after a day."""

_WARNINGS_MAX: Final = 20

_log = logging.getLogger("barnabas.operations.web.metrics_process")  # the one logger of the web process


class Store:
    """Reads and writes the `_schemas` topic. Thread-safe.

    Args:
        replicas: the replication factor of the topic, which the first write creates.
        history: the broker's history number, if it was restored from a backup.
    """

    def __init__(self, replicas: int = 1, history: int = 0) -> None:
        self._history = history
        self.state = State(history)
        self._replicas = replicas
        self._reading = threading.Lock()
        self._writing = threading.Lock()
        self._source: tuple[bytes, int] | None = None
        self._read_s = 0.0
        self._checked_topic_id = b""
        self._warnings = 0

    def authorize(self, cluster: Cluster) -> bool:
        """Return whether the schemas topic exists. Raises RegistryError if the user may not read it."""
        request = m.MetadataRequest(
            topics=[m.MetadataRequestMetadataRequestTopic(name=TOPIC)],
            allow_auto_topic_creation=False,
            include_topic_authorized_operations=True,
        )
        (topic,) = cluster.request_any(ApiKey.METADATA, request).topics
        if topic.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            return False
        if topic.error_code not in (ErrorCode.NONE, ErrorCode.TOPIC_AUTHORIZATION_FAILED):
            raise BrokerError(topic.error_code, f"topic {TOPIC}")
        if topic.error_code or not topic.topic_authorized_operations & 1 << Operation.READ:
            raise RegistryError(Code.FORBIDDEN, f"This needs Read on the topic {TOPIC}")
        return True

    def read(self, cluster: Cluster, *, wait_s: float = TIMEOUT_S) -> State:
        """Return the state with every change that was acknowledged before the call.

        Args:
            wait_s: how long to wait for another thread's read.
        Raises:
            ClientError, RegistryError: the topic cannot be read.
        """
        with _holding(self._reading, wait_s):
            self._catch_up(cluster)
            return self.state

    def _catch_up(self, cluster: Cluster) -> None:
        cluster.forget_topic(TOPIC)
        try:
            partitions = cluster.topic(TOPIC).partitions
        except BrokerError as error:
            if error.code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                raise
            self.state, self._source = State(self._history), None
            return
        if len(partitions) != 1:
            raise RegistryError(Code.STORE, f"The topic {TOPIC} must have one partition")
        end = admin.list_offsets(cluster, TOPIC, [0], admin.LATEST)[0]
        leader = cluster.leader_of(TOPIC, 0)
        state, source, now_s = self.state, (leader.topic_id, leader.leader_epoch), time.time()
        is_stale = end > state.next_offset and now_s - self._read_s > _RELOAD_AFTER_S
        if source != self._source or end < state.next_offset or is_stale:  # a new leader may have truncated
            state = State(self._history)
            state.next_offset = admin.list_offsets(cluster, TOPIC, [0], admin.EARLIEST)[0]

        def on_lost(lost: range) -> None:
            if state.losses.add(lost):
                self._warn(
                    f"offsets {lost.start} to {lost[-1]} of {TOPIC} were lost, so schemas, deletions and "
                    "configs may be missing; skipping the ids and versions that they may have held"
                )

        if state is not self.state and state.next_offset:  # compaction never moves the log start offset
            on_lost(range(state.next_offset))
        for record in _records(cluster, state.next_offset, end, on_lost):
            offset = record.offset
            if state.size_bytes > 2 * STATE_BYTES_MAX:
                raise RegistryError(Code.STORE, f"The topic {TOPIC} holds more than the registry can load")
            try:
                change = state.read(record.key, record.value, record.timestamp_ms, offset)
                if isinstance(change, SetConfig) and change.ignored:
                    self._warn(f"ignoring {change.ignored} in the config at offset {offset} of {TOPIC}")
            except (ValueError, RecursionError) as error:
                self._warn(f"skipping the record at offset {offset} of {TOPIC}: {error}")
        state.next_offset = end  # not earlier: a writer must never see an offset inside a batch
        self.state, self._source, self._read_s = state, source, now_s

    def _warn(self, text: str) -> None:
        self._warnings += 1
        if self._warnings <= _WARNINGS_MAX:
            _log.warning("%s", text)

    def write[Result](
        self, cluster: Cluster, decide: Callable[[State], tuple[Result, Sequence[Change]]]
    ) -> Result:
        """Append the changes that `decide` returns, and return its result once they are acknowledged.

        `decide` runs again whenever the log has changed. Its first run, which parses and compares, holds
        no lock. Raises as `read` does.
        """
        deadline_s = time.monotonic() + TIMEOUT_S
        state = self.read(cluster)
        offset = state.next_offset
        result, changes = decide(state)
        if not changes and offset == state.next_offset:
            return result
        with _holding(self._writing, deadline_s - time.monotonic()):
            self._prepare_topic(cluster)
            while time.monotonic() < deadline_s:
                latest = self.read(cluster)
                if latest is not state or latest.next_offset != offset:
                    state, offset = latest, latest.next_offset
                    result, changes = decide(state)
                _check_room(state, changes)
                if not changes or _append(cluster, offset, state.batch(changes)):
                    with suppress(ClientError, RegistryError):  # the next request reads it otherwise
                        self.read(cluster)
                    return result
        raise RegistryError(Code.TIMEOUT, f"Other writers kept changing {TOPIC}; try again")

    def _prepare_topic(self, cluster: Cluster) -> None:
        """Create the topic if missing. Raise unless it is compact-only: retention would free schema ids."""
        if self._source is None:
            settings = {
                "cleanup.policy": "compact",
                "max.message.bytes": str(_BATCH_BYTES_MAX),
                "message.timestamp.type": "LogAppendTime",  # producer ids expire by these timestamps
                "unclean.leader.election.enable": "false",
            }
            if self._replicas > 2:  # otherwise it follows the cluster, which may grow
                settings["min.insync.replicas"] = "2"
            try:
                admin.create_topic(
                    cluster, TOPIC, partitions=1, replication_factor=self._replicas, configs=settings
                )
            except BrokerError as error:
                if error.code != ErrorCode.TOPIC_ALREADY_EXISTS:
                    raise
        backoff = cluster.retry.backoff()
        while True:
            try:
                return self._check_policy(cluster)
            except BrokerError as error:  # brokers learn of a new topic one by one
                error.retriable |= error.code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
                error.is_final = False
                backoff.failed(error)

    def _check_policy(self, cluster: Cluster) -> None:
        if (topic_id := cluster.topic(TOPIC).topic_id) != self._checked_topic_id:
            admin.list_offsets(cluster, TOPIC, [0], admin.LATEST)
            resource = configs.Resource(kind=ConfigResourceType.TOPIC, name=TOPIC)
            (policy,) = configs.describe(cluster, resource, keys=["cleanup.policy"])
            if policy.value != "compact":
                raise RegistryError(
                    Code.STORE, f"The topic {TOPIC} needs cleanup.policy=compact, not {policy.value}"
                )
            self._checked_topic_id = topic_id


@contextmanager
def _holding(lock: threading.Lock, wait_s: float) -> Iterator[None]:
    if not lock.acquire(timeout=max(wait_s, 0)):
        raise RegistryError(Code.TIMEOUT, f"Timed out waiting for the topic {TOPIC}")
    try:
        yield
    finally:
        lock.release()


def _check_room(state: State, changes: Sequence[Change]) -> None:
    """Raise RegistryError if changes exceed the memory limit, unless a deletion may need them."""
    if state.size_bytes + sum(map(size_bytes, changes)) > STATE_BYTES_MAX and any(
        state.counts_against_limit(one) for one in changes
    ):
        raise RegistryError(
            Code.NOT_PERMITTED,
            f"The registry is full ({STATE_BYTES_MAX >> 20} MiB); delete subjects permanently",
        )


def _records(
    cluster: Cluster, start: int, end: int, on_lost: Callable[[range], None] = lambda _: None
) -> Iterator[ConsumedRecord]:
    consumer = Consumer(cluster, TOPIC, {0: start}, max_wait_ms=100, on_lost=on_lost)
    progress_s = time.monotonic()
    while (position := consumer.positions[0]) < end:
        for one in consumer.poll():
            if one.offset >= end:
                return
            yield one
        if consumer.positions[0] > position:
            progress_s = time.monotonic()
        elif time.monotonic() - progress_s > TIMEOUT_S:
            raise RegistryError(Code.TIMEOUT, f"Timed out reading the topic {TOPIC}")


def _append(cluster: Cluster, offset: int, batch: list[Record]) -> bool:
    """Try to append a batch at `offset`; return False if another writer appended first."""
    producer = Producer(
        cluster,
        cluster.topic(TOPIC),
        batch_bytes=1 << 30,
        identity=(_FIRST_PRODUCER_ID + offset // _EPOCHS, offset % _EPOCHS),
    )
    for key, value in batch:
        producer.send(key, value, timestamp_ms=time.time_ns() // 1_000_000, partition=0)
    try:
        producer.flush()
    except BrokerError as error:
        if error.code not in _LOST_RACE:
            raise
    # The response to a duplicate is a success, so only the log tells whose batch was appended.
    end = min(offset + len(batch), admin.list_offsets(cluster, TOPIC, [0], admin.LATEST)[0])
    return [(one.key, one.value) for one in _records(cluster, offset, end)] == batch
