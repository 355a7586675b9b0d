"""The transaction coordinator's interface to the rest of the broker.

A request runs as one operation on its transactional id's shard. `reply` is called once, when the result is
committed, or `failed` is called instead. Either may happen before the method returns. Any operation can also
fail with NOT_COORDINATOR, COORDINATOR_LOAD_IN_PROGRESS or COORDINATOR_NOT_AVAILABLE.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.timeline import Timeline
from barnabas.controller.source import MetadataSource
from barnabas.controller.topic_changes import TopicCreation
from barnabas.coordinator.runtime.appender import TransactionEnd
from barnabas.coordinator.runtime.config import RuntimeConfig
from barnabas.coordinator.runtime.internal_topic import InternalTopic
from barnabas.coordinator.runtime.outcome import Outcome, Reply, Timers
from barnabas.coordinator.runtime.record_codec import RecordCodec
from barnabas.coordinator.runtime.runtime import CoordinatorRuntime, RuntimeStatistics
from barnabas.coordinator.runtime.shard_timers import RETRY_DELAY_MS
from barnabas.coordinator.transactions.changes import FIRST_WITH_EPOCH_BUMPS
from barnabas.coordinator.transactions.config import TransactionConfig, TransactionContext
from barnabas.coordinator.transactions.lost import ProducerInLog, producers_in_logs
from barnabas.coordinator.transactions.markers import MarkerResults, MarkerWriter
from barnabas.coordinator.transactions.records import RECORD_FILE
from barnabas.coordinator.transactions.remote import Codes, Send, admission_codes, admission_request
from barnabas.coordinator.transactions.shard import TransactionShard
from barnabas.coordinator.transactions.state import (
    PRODUCER_EPOCH_MAX,
    ProducerIdAndEpoch,
    TopicPartition,
    TransactionMetadata,
    TransactionState,
)
from barnabas.replica.produce import OFFSETS_TOPIC, TRANSACTION_TOPIC
from barnabas.replica.replica_manager import ReplicaManager
from barnabas.system.cold_reads import ColdReads
from barnabas.timing.timer_wheel import TimerWheel

if TYPE_CHECKING:
    from barnabas.coordinator.groups.coordinator import GroupCoordinator

TRANSACTION_VERSION: Final = "transaction.version"
"""The feature that tells clients which protocol to follow (KIP-890)."""

MARKER_WAIT_MS_MAX: Final = 10_000
"""How long an EndTxn response waits for markers: a third of a client's default request timeout."""

_log = logging.getLogger(__name__)


Failed = Callable[[ApiError], None]


class TransactionCoordinator:
    """Serves the transactional ids that this broker coordinates.

    Args:
        runtime_config: `partition_count` applies only until the topic exists.
        topic: how to create `__transaction_state` on first use.
        groups: returns the group coordinator, which appends markers for offsets.
        was_clean: the last shutdown was clean, so the partition logs agree with the coordinator.
        send: reaches other brokers; None on a standalone broker.
    """

    def __init__(
        self,
        *,
        config: TransactionConfig,
        runtime_config: RuntimeConfig,
        topic: TopicCreation,
        new_producer_id: Callable[[], int],
        groups: Callable[[], GroupCoordinator],
        controller: MetadataSource,
        replicas: ReplicaManager,
        clock: Timeline,
        wheel: TimerWheel,
        call_soon: Callable[[Callable[[], None]], None],
        cold_reads: ColdReads | None = None,
        was_clean: bool = True,
        send: Send | None = None,
    ) -> None:
        self._send = send
        self._config = config
        self._was_clean = was_clean
        self._pending_aborts = 0  # lost transactions whose marker could not be written yet
        self._ending: dict[tuple[int, int], list[Callable[[], None]]] = {}
        """By producer id and coordinator epoch of the markers in flight: the responses that wait for them."""
        self._has_scanned_for_lost = was_clean
        self._clock = clock
        self._wheel = wheel
        self._topic = InternalTopic(topic, controller)
        self._new_producer_id = new_producer_id
        self._groups = groups
        self._controller = controller
        self._replicas = replicas
        self._markers = MarkerWriter(
            replicas=replicas, groups=groups, exists=self._exists, clock=clock, send=send
        )
        self._runtime = CoordinatorRuntime(
            config=runtime_config,
            codec=RecordCodec(RECORD_FILE),
            replicas=replicas,
            clock=clock,
            wheel=wheel,
            call_soon=call_soon,
            make_shard=self._make_shard,
            cold_reads=cold_reads,
        )
        self._follow_topic()

    def _make_shard(self, partition: int, timers: Timers) -> TransactionShard:
        context = TransactionContext(
            config=self._config,
            timers=timers,
            new_producer_id=self._new_producer_id,
            server_version=lambda: self.server_version,
            write_markers=lambda decided, done: self._write_markers(partition, decided, done),
            run=self._run,
            producers_in_logs=None if self._was_clean else partial(producers_in_logs, self._replicas),
            abort_lost=lambda found: self._abort_lost(partition, found),
            timeline=self._clock,
        )
        return TransactionShard(context, partition)

    @property
    def server_version(self) -> int:
        return self._controller.image.features.get(TRANSACTION_VERSION, 0)

    @property
    def _has_late_markers(self) -> bool:
        """Whether EndTxn responds before its markers are written: in a cluster, and in strict mode."""
        return self._send is not None or self._config.marker_delay_ms > 0

    def _coordinator_epoch(self, partition: int) -> int:
        leader = self._replicas.partitions.by_name.get((TRANSACTION_TOPIC, partition))
        return 0 if leader is None else leader.leader_epoch

    # Coordinator lookup

    def ensure_topic(self) -> None:
        self._topic.ensure()

    def partition_of(self, transactional_id: str) -> int:
        return self._runtime.partition_of(transactional_id)

    def leader_of(self, transactional_id: str) -> int:
        """Return the id of a transactional id's coordinator, or raise COORDINATOR_NOT_AVAILABLE."""
        return self._topic.leader_of(self.partition_of(transactional_id))

    # Requests

    def init_producer_id(
        self,
        transactional_id: str,
        timeout_ms: int,
        expected: ProducerIdAndEpoch | None,
        reply: Reply[ProducerIdAndEpoch],
        failed: Failed,
    ) -> None:
        """Assign a producer id and epoch, and fence older producers (KIP-98, KIP-360).

        `expected` is the producer's current id and epoch; None for a new producer.

        Fails with INVALID_REQUEST, INVALID_TRANSACTION_TIMEOUT, PRODUCER_FENCED, CONCURRENT_TRANSACTIONS.
        """

        def send_response(response: ProducerIdAndEpoch | ErrorCode) -> None:
            if isinstance(response, ProducerIdAndEpoch):
                reply(response)
            else:
                failed(ApiError(response))

        self._runtime.write(
            transactional_id,
            lambda shard, now_ms: shard.init_producer_id(transactional_id, timeout_ms, expected, now_ms),
            send_response,
            failed,
        )

    def add_partitions(
        self,
        transactional_id: str,
        producer: ProducerIdAndEpoch,
        partitions: Iterable[TopicPartition],
        *,
        client_version: int,
        reply: Reply[ErrorCode],
        failed: Failed,
    ) -> None:
        """Add partitions to the transaction, starting it if needed. Responds with NONE.

        Args:
            client_version: the transaction.version that the client follows: 2 for request versions that only
                KIP-890 clients send, else 0.

        Fails with INVALID_REQUEST, INVALID_PRODUCER_ID_MAPPING, PRODUCER_FENCED, CONCURRENT_TRANSACTIONS.
        """
        added = frozenset(partitions)
        self._runtime.write(
            transactional_id,
            lambda shard, now_ms: shard.add_partitions(
                transactional_id, producer, added, client_version, now_ms
            ),
            reply,
            failed,
        )

    def verify_partitions(
        self,
        transactional_id: str,
        producer: ProducerIdAndEpoch,
        partitions: Iterable[TopicPartition],
        reply: Reply[dict[TopicPartition, ErrorCode]],
        failed: Failed,
    ) -> None:
        """Check whether each partition is in the transaction (KIP-890).

        Responds with NONE or TRANSACTION_ABORTABLE for each. Fails as `add_partitions` does.
        """
        requested = frozenset(partitions)
        self._read(
            transactional_id,
            lambda shard: shard.verify_partitions(transactional_id, producer, requested),
            reply,
            failed,
        )

    def admit(
        self,
        transactional_id: str,
        producer: ProducerIdAndEpoch,
        partitions: Sequence[TopicPartition],
        done: Callable[[Codes], None],
        *,
        adds: bool,
    ) -> None:
        """Have the local or remote coordinator add partitions to a transaction, or verify they are in it.

        This precedes their first append. `done` gets each partition's error code.
        """
        retry_until_ms = self._clock.monotonic_ms() + self._config.add_retry_max_ms

        def on_codes(codes: Codes) -> None:
            # EndTxn returns before its markers are replicated, so the next transaction often comes early.
            now_ms = self._clock.monotonic_ms()
            may_retry = self._has_late_markers and now_ms < retry_until_ms
            if may_retry and ErrorCode.CONCURRENT_TRANSACTIONS in codes.values():
                self._wheel.add(now_ms + self._config.add_retry_backoff_ms, send_request)
            else:
                done(codes)

        def respond_for_all(code: ErrorCode) -> None:
            on_codes(dict.fromkeys(partitions, code))

        def failed(error: ApiError) -> None:
            respond_for_all(error.code)

        def send_request() -> None:
            leader, _ = self._replicas.partitions.leader_of(
                TRANSACTION_TOPIC, self.partition_of(transactional_id)
            )
            if self._send is not None and leader != self._replicas.local_id:
                request = admission_request(transactional_id, producer, partitions, adds=adds)
                self._send(leader, request, lambda response: on_codes(admission_codes(partitions, response)))
            elif adds:
                self.add_partitions(
                    transactional_id, producer, partitions,
                    client_version=FIRST_WITH_EPOCH_BUMPS, reply=respond_for_all, failed=failed,
                )  # fmt: skip
            else:
                self.verify_partitions(transactional_id, producer, partitions, on_codes, failed)

        send_request()

    def add_offsets(
        self,
        transactional_id: str,
        producer: ProducerIdAndEpoch,
        group_id: str,
        *,
        client_version: int,
        reply: Reply[ErrorCode],
        failed: Failed,
    ) -> None:
        """Add a group's `__consumer_offsets` partition to the transaction; see `add_partitions`."""
        offsets = (OFFSETS_TOPIC, self._groups().partition_of(group_id))
        self.add_partitions(
            transactional_id, producer, [offsets], client_version=client_version, reply=reply, failed=failed
        )

    def end(
        self,
        transactional_id: str,
        producer: ProducerIdAndEpoch,
        *,
        commit: bool,
        client_version: int,
        reply: Reply[ProducerIdAndEpoch],
        failed: Failed,
    ) -> None:
        """Commit or abort the transaction. Responds with the producer id and epoch to use next.

        A standalone broker responds after its first attempt to write the markers, so that the client then
        reads the outcome. The decision is final before that, so a marker that fails or hangs is no error.

        Fails with INVALID_REQUEST, INVALID_PRODUCER_ID_MAPPING, PRODUCER_FENCED, CONCURRENT_TRANSACTIONS,
        INVALID_TXN_STATE.
        """

        def decided(next_producer: ProducerIdAndEpoch) -> None:
            epoch = self._coordinator_epoch(self.partition_of(transactional_id))
            waiting = self._ending.get((producer.producer_id, epoch))
            if waiting is None or self._has_late_markers:
                reply(next_producer)
                return

            def respond() -> None:
                timer.cancel()
                waiting.remove(respond)
                reply(next_producer)

            timer = self._wheel.add(self._clock.monotonic_ms() + MARKER_WAIT_MS_MAX, respond)
            waiting.append(respond)

        self._runtime.write(
            transactional_id,
            lambda shard, now_ms: shard.end(
                transactional_id, producer, commit=commit, client_version=client_version, now_ms=now_ms
            ),
            decided,
            failed,
        )

    def write_markers(
        self,
        end: TransactionEnd,
        partitions: Iterable[TopicPartition],
        transaction_version: int,
        done: Callable[[MarkerResults], None],
    ) -> None:
        """Append markers for another coordinator or an admin tool. `done` gets each partition's code."""
        self._markers.write_checked(end, partitions, transaction_version, done)

    def expire(self, transactional_id: str) -> None:
        """See `TransactionShard.expire`. `transactions` shows whether it succeeded."""
        self._runtime.write(
            transactional_id, lambda shard, now_ms: shard.expire(transactional_id, now_ms), _ignore, _ignore
        )

    # Queries

    def describe(self, transactional_id: str, reply: Reply[TransactionMetadata], failed: Failed) -> None:
        """Respond with an id's metadata, or fail with INVALID_REQUEST or TRANSACTIONAL_ID_NOT_FOUND."""
        self._read(transactional_id, lambda shard: shard.describe(transactional_id), reply, failed)

    def transactions(self) -> Iterator[TransactionMetadata]:
        """Yield the metadata of every transactional id in the loaded shards."""
        for shard in self._runtime.active_shards():
            yield from shard.transactions.values()

    @property
    def is_loading(self) -> bool:
        """Whether a shard is still loading, in which case a list of transactions is incomplete."""
        return self._runtime.is_loading

    @property
    def has_all(self) -> bool:
        """Whether `transactions` yields every transactional id of the cluster."""
        return self._runtime.has_all

    def statistics(self) -> RuntimeStatistics:
        return self._runtime.statistics()

    @property
    def has_aborted_lost(self) -> bool:
        """Whether all hanging transactions left by an unclean shutdown have been aborted."""
        return self._has_scanned_for_lost and not self._pending_aborts

    # Broker lifecycle

    def load_all(self) -> None:
        """Start loading all ids. Prepared transactions are then completed and timed-out ones aborted."""
        self._runtime.load_all()
        if not self._was_clean:
            self._runtime.on_loaded = self._abort_unknown
            if not self._runtime.is_loading:
                self._abort_unknown()

    def metadata_changed(self) -> None:
        """Pick up the id and partition count of `__transaction_state`; unload shards no longer led here.

        The image and the local partitions already reflect the change.
        """
        self._follow_topic()
        self._runtime.partitions_changed()

    def partitions_changed(self) -> None:
        """Unload shards whose partition went offline or changed its leader or leader epoch."""
        self._runtime.partitions_changed()

    def stop(self) -> None:
        """Fail pending and new requests. The next coordinator to load completes prepared transactions."""
        self._runtime.stop()

    # Shard access

    def _read[Response](
        self,
        transactional_id: str,
        operation: Callable[[TransactionShard], Response],
        reply: Reply[Response],
        failed: Failed,
    ) -> None:
        self._runtime.read(transactional_id, lambda shard, _: operation(shard), reply, failed)

    def _run(
        self,
        transactional_id: str,
        operation: Callable[[int], Outcome[None]],
        failed: Callable[[], None],
    ) -> None:
        self._runtime.write(
            transactional_id, lambda _, now_ms: operation(now_ms), _ignore, lambda _: failed()
        )

    def _write_markers(
        self,
        partition: int,
        decided: TransactionMetadata,
        done: Callable[[frozenset[TopicPartition]], None],
    ) -> None:
        end = TransactionEnd(
            producer_id=decided.producer_id,
            producer_epoch=decided.producer_epoch,
            coordinator_epoch=self._coordinator_epoch(partition),
            committed=decided.state is TransactionState.PREPARE_COMMIT,
        )
        key = end.producer_id, end.coordinator_epoch
        if key in self._ending:
            # The shard was loaded again in the same epoch, which does not fence its earlier markers. If these
            # were overtaken, they could end the producer's next transaction.
            done(decided.partitions)
            return
        self._ending[key] = []

        def written(left: frozenset[TopicPartition]) -> None:
            waiting = self._ending.pop(key)
            done(left)  # first, so that the producer's next request finds the transaction complete
            while waiting:
                waiting[0]()

        def write() -> None:
            self._markers.write_to_leaders(end, decided.partitions, written, decided.client_version)

        if delay_ms := self._config.marker_delay_ms:
            self._wheel.add(self._clock.monotonic_ms() + delay_ms, write)
        else:
            write()

    # After a power failure

    def _abort_unknown(self) -> None:
        """If all shards are loaded, abort open transactions of producer ids that none of them knows."""
        self._runtime.on_loaded = None
        if self._runtime.is_stopped or not self._runtime.has_all:
            return  # they may belong to a shard that is not loaded; the next startup checks again
        known: set[int] = set()
        for metadata in self.transactions():
            known.update((metadata.producer_id, metadata.previous_producer_id, metadata.next_producer_id))
        for found in list(producers_in_logs(self._replicas, None)):
            if found.is_open and found.producer_id not in known:
                self._abort_lost(0, found)
        self._has_scanned_for_lost = True

    def _abort_lost(self, partition: int, found: ProducerInLog) -> None:
        """Append an abort marker for an open transaction that the coordinator has no record of.

        Args:
            partition: the `__transaction_state` partition whose leader epoch is the coordinator epoch.
        """
        bumps = self.server_version >= FIRST_WITH_EPOCH_BUMPS
        end = TransactionEnd(
            producer_id=found.producer_id,
            producer_epoch=min(found.producer_epoch + bumps, PRODUCER_EPOCH_MAX),
            coordinator_epoch=self._coordinator_epoch(partition),
            committed=False,
        )
        _log.warning(
            "%s-%d has an open transaction of producer %d that the coordinator does not know; aborting it",
            *found.partition, found.producer_id,
        )  # fmt: skip

        def written(left: frozenset[TopicPartition]) -> None:
            if not left:
                self._pending_aborts -= 1
            elif not self._runtime.is_stopped:
                self._retry(lambda: self._markers.write_to_leaders(end, left, written))

        self._pending_aborts += 1
        self._markers.write_to_leaders(end, [found.partition], written)

    def _retry(self, call: Callable[[], None]) -> None:
        self._wheel.add(self._clock.monotonic_ms() + RETRY_DELAY_MS, call)

    def _exists(self, partition: TopicPartition) -> bool:
        return self._controller.image.partition(*partition) is not None

    def _follow_topic(self) -> None:
        topic = self._topic.image
        if topic is not None:
            self._runtime.set_topic(topic.topic_id, len(topic.partitions))


def _ignore(_response: object) -> None:
    """Discard a response."""
