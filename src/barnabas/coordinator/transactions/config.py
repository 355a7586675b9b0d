"""Transaction settings and the dependencies of a transaction shard."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from barnabas.base.timeline import Timeline
    from barnabas.coordinator.runtime.outcome import Outcome, Timers
    from barnabas.coordinator.transactions.lost import ProducerInLog
    from barnabas.coordinator.transactions.state import TopicPartition, TransactionMetadata


@dataclass(frozen=True, slots=True, kw_only=True)
class TransactionConfig:
    """The broker's transaction settings.

    Attributes:
        remove_expired_interval_ms: `transaction.remove.expired.transaction.cleanup.interval.ms`, how often to
            scan for expired ids.
        marker_delay_ms: the delay between the prepare record and the markers.
        timeout_check_ms: deadlines of transactions are rounded up to a multiple of this.
    """

    transaction_max_timeout_ms: int = 900_000
    transactional_id_expiration_ms: int = 604_800_000
    remove_expired_interval_ms: int = 3_600_000
    add_retry_backoff_ms: int = 20
    add_retry_max_ms: int = 100
    marker_delay_ms: int = 0
    timeout_check_ms: int = 1


@dataclass(frozen=True, slots=True, kw_only=True)
class TransactionContext:
    """The dependencies of a transaction shard.

    Attributes:
        new_producer_id: returns an unused producer id; raises ApiError when there is none.
        server_version: returns the finalized transaction.version.
        write_markers: writes a prepared transaction's markers, then calls back, possibly synchronously, with
            the partitions that still need one.
        run: runs an operation on the shard of a transactional id; the second callable is called on failure.
        producers_in_logs: returns the producer state of the partition logs; None after a clean shutdown, when
            the logs agree with the coordinator (`transactions/lost.py`).
        abort_lost: aborts a partition's open transaction that no coordinator knows.
        timeline: decides what has expired; without it, the wall clock does.
    """

    config: TransactionConfig
    timers: Timers
    new_producer_id: Callable[[], int]
    server_version: Callable[[], int]
    write_markers: Callable[[TransactionMetadata, Callable[[frozenset[TopicPartition]], None]], None]
    run: Callable[[str, Callable[[int], Outcome[None]], Callable[[], None]], None]
    producers_in_logs: Callable[[Collection[int]], Iterable[ProducerInLog]] | None = None
    abort_lost: Callable[[ProducerInLog], None] | None = None
    timeline: Timeline | None = None
