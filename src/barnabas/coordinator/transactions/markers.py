"""Writes the commit or abort markers of a prepared transaction (KIP-98).

The replica manager appends markers to local data partitions. The group coordinator appends them to
`__consumer_offsets`, which commits or discards the transaction's offsets. Other leaders get a WriteTxnMarkers
request.

A deleted partition needs no marker, nor does one that has seen a newer producer epoch. No other marker may be
given up, because its partition's last stable offset would never move again: the caller gets the remaining
partitions and tries again. A permanent error is logged, and no topic config can cause one here.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from functools import partial
from typing import TYPE_CHECKING, Final

from barnabas.base.clock import Clock
from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.retries import is_passing
from barnabas.coordinator.runtime.appender import TransactionEnd
from barnabas.coordinator.transactions.changes import FIRST_WITH_EPOCH_BUMPS
from barnabas.coordinator.transactions.remote import Send, marker_codes, markers_request
from barnabas.coordinator.transactions.state import PRODUCER_EPOCH_MAX, TopicPartition
from barnabas.net.log_throttle import LogThrottle
from barnabas.replica.produce import OFFSETS_TOPIC, AppendOutcome, AppendPartitionResult
from barnabas.replica.replica_manager import ReplicaManager
from barnabas.timing.steps import Steps, gather

if TYPE_CHECKING:
    from barnabas.coordinator.groups.coordinator import GroupCoordinator
    from barnabas.replica.delayed_produce import Undecided

_log = logging.getLogger(__name__)


MARKER_TIMEOUT_MS: Final = 30_000
"""How long a marker waits for in-sync replicas before it must be retried."""

_MARKERS_PER_STEP: Final = 16

NEEDS_NO_MARKER: Final = (
    ErrorCode.NONE,
    ErrorCode.INVALID_PRODUCER_EPOCH,
    ErrorCode.TRANSACTION_COORDINATOR_FENCED,
)

MarkerResults = dict[TopicPartition, ErrorCode]


class MarkerWriter:
    """Writes commit and abort markers to a transaction's partitions, locally or through their leaders.

    Args:
        exists: whether a partition is known to the cluster.
        send: reaches other brokers; None on a standalone broker.
    """

    __slots__ = ("_clock", "_exists", "_groups", "_replicas", "_send", "_throttle")

    def __init__(
        self,
        *,
        replicas: ReplicaManager,
        groups: Callable[[], GroupCoordinator],
        exists: Callable[[TopicPartition], bool],
        clock: Clock,
        send: Send | None,
    ) -> None:
        self._send = send
        self._replicas = replicas
        self._groups = groups
        self._exists = exists
        self._clock = clock
        self._throttle = LogThrottle(clock.monotonic_ms)

    def write(
        self,
        end: TransactionEnd,
        partitions: Iterable[TopicPartition],
        done: Callable[[MarkerResults], None],
    ) -> None:
        """Append a marker to each of `partitions`, which this broker should lead.

        `done` gets the error codes when all have a result. It is called once, perhaps before this returns.
        """
        results: MarkerResults = {}
        offsets: list[TopicPartition] = []
        data: list[TopicPartition] = []
        for partition in partitions:
            (offsets if partition[0] == OFFSETS_TOPIC else data).append(partition)
        starts = range(0, len(data), _MARKERS_PER_STEP)
        waiting = len(offsets) + len(starts)
        if not waiting:
            done(results)
            return

        def on_results(found: MarkerResults) -> None:
            nonlocal waiting
            results.update(found)
            waiting -= 1
            if waiting == 0:
                done(results)

        def write_all() -> Steps[None]:
            # A marker can be a partition's first record, which would sync the topic id on the event loop.
            hosted = filter(None, map(self._replicas.partitions.by_name.get, data))
            if new_logs := [one.log for one in hosted if not one.log.topic_id_durable]:
                yield from gather(new_logs, self._replicas.logs.store_topic_id)
            for start in starts:
                if start:
                    yield None
                self._write_to_data(end, data[start : start + _MARKERS_PER_STEP], on_results)
            for partition in offsets:
                self._write_to_offsets(end, partition, on_results)

        self._replicas.steps.run(write_all())

    def write_checked(
        self,
        end: TransactionEnd,
        partitions: Iterable[TopicPartition],
        transaction_version: int,
        done: Callable[[MarkerResults], None],
    ) -> None:
        """Validate and append the markers of a WriteTxnMarkers request; see `write`.

        Under KIP-890 a marker has a higher epoch than its transaction's records. A marker with the open
        transaction's own epoch is a late one, and would wrongly end the producer's next transaction.
        """
        refused: MarkerResults = {}
        taken = []
        for partition in partitions:
            if not self._exists(partition):
                refused[partition] = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            elif transaction_version >= FIRST_WITH_EPOCH_BUMPS and self._is_late(end, partition):
                refused[partition] = ErrorCode.INVALID_PRODUCER_EPOCH
            else:
                taken.append(partition)
        self.write(end, taken, lambda results: done({**results, **refused}))

    def _is_late(self, end: TransactionEnd, partition: TopicPartition) -> bool:
        found = self._replicas.partitions.by_name.get(partition)
        return (
            found is not None
            and end.producer_epoch < PRODUCER_EPOCH_MAX
            and found.log.producers.has_open_transaction(end.producer_id, end.producer_epoch)
        )

    def write_to_leaders(
        self,
        end: TransactionEnd,
        partitions: Iterable[TopicPartition],
        done: Callable[[frozenset[TopicPartition]], None],
        transaction_version: int = 0,
    ) -> None:
        """Have each partition's leader append a marker. `done` gets the partitions to retry."""
        local_id = self._replicas.local_id
        by_leader: dict[int, list[TopicPartition]] = {local_id: []}
        for partition in sorted(partitions):  # a set's order differs between runs of one simulation
            leader = local_id if self._send is None else self._replicas.partitions.leader_of(*partition)[0]
            by_leader.setdefault(leader, []).append(partition)
        left, waiting = set(), len(by_leader)

        def on_results(results: MarkerResults) -> None:
            nonlocal waiting
            for partition, error_code in results.items():
                if error_code is ErrorCode.TRANSACTION_COORDINATOR_FENCED and self._send is not None:
                    left.add(partition)  # the successor completes the transaction, this coordinator must not
                elif error_code in NEEDS_NO_MARKER:
                    if error_code is not ErrorCode.NONE:
                        _log.warning(
                            "%s-%d rejected the marker of producer %d epoch %d: %s",
                            *partition, end.producer_id, end.producer_epoch, error_code.name,
                        )  # fmt: skip
                elif self._exists(partition):
                    left.add(partition)
                    if not is_passing(error_code):
                        self._throttle.warning(
                            _log,
                            "%s-%d refuses the marker of producer %d, whose transaction stays open: %s; "
                            "if this lasts, check that partition's leader and ISR",
                            *partition, end.producer_id, error_code.name,
                        )  # fmt: skip
            waiting -= 1
            if not waiting:
                done(frozenset(left))

        def received(led: list[TopicPartition], response: object) -> None:
            on_results(marker_codes(led, response))

        for leader, led in by_leader.items():
            if self._send is None or leader == local_id:
                self.write(end, led, on_results)
            else:
                self._send(leader, markers_request(end, led, transaction_version), partial(received, led))

    def _write_to_data(
        self,
        end: TransactionEnd,
        partitions: list[TopicPartition],
        on_results: Callable[[MarkerResults], None],
    ) -> None:
        built, appends, hosted = (
            end.batch(self._clock.wall_ms()),
            self._replicas.appends,
            self._replicas.partitions,
        )
        results: list[AppendPartitionResult] = []
        appended: list[Undecided] = []
        for name in partitions:
            if (partition := hosted.by_name.get(name)) is None:
                results.append(AppendPartitionResult(hosted.missing_error(*name)))
                continue
            results.append(result := appends.append_built(partition, built))
            if not result.error_code:
                appended.append((result, partition, result.last_offset + 1))

        def respond(_: AppendOutcome) -> None:
            on_results(dict(zip(partitions, [result.error_code for result in results], strict=True)))

        appends.respond_when_durable(-1, MARKER_TIMEOUT_MS, appended, results, respond)

    def _write_to_offsets(
        self, end: TransactionEnd, partition: TopicPartition, on_results: Callable[[MarkerResults], None]
    ) -> None:
        def ended(error: ApiError | None) -> None:
            on_results({partition: ErrorCode.NONE if error is None else error.code})

        self._groups().end_transaction(partition[1], end, ended)
