"""Keeps tombstones and transaction markers until every assigned replica has them (R28).

A replica that missed one would keep the deleted value, or take a later marker for the end of its transaction.

A run covers only offsets below the high watermark, and every ISR member has those. So a full ISR is proof,
if the metadata is newer than that high watermark. Without the proof, a run neither removes tombstones and
markers nor sets their delete horizons. A replica that returns therefore has all of `delete.retention.ms` to
sync and compact what it has fetched.
"""

import logging
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Final

from barnabas.storage.log import Log
from barnabas.storage.topic_partition import TopicPartition
from barnabas.timing.steps import Steps

log = logging.getLogger("barnabas.storage.log_cleaner.cleaner")

_RETRY_MS: Final = 1_000
"""The least pause between two extra runs, since the controller may be unable to confirm the ISR."""


class IsrSource:
    """What the cleaner needs from the cluster. This class is that of a standalone broker."""

    def out_of_sync(self, key: TopicPartition) -> list[int]:  # noqa: ARG002
        """Return the assigned replicas outside the ISR, by metadata that may be stale."""
        return []

    def confirm_full_isr(self, key: TopicPartition) -> Steps[bool]:  # noqa: ARG002
        """Return whether all assigned replicas were in the ISR at some time after the call."""
        yield from ()
        return True


@dataclass(slots=True)
class _HeldLog:
    """A log that needs two extra runs: one sets the delete horizons, and one follows when they have passed.

    Attributes:
        horizon_ms: when they pass; None until they are set.
        retry_ms: no extra run starts before this. Both are wall times.
        reported: the replicas of the last log message.
    """

    log: Log
    horizon_ms: int | None = None
    retry_ms: int = 0
    reported: list[int] | None = None


class ReplicaHold:
    """Remembers the logs whose tombstones or markers were kept, so that removal resumes without a write."""

    def __init__(self, source: IsrSource, wall_ms: Callable[[], int], expiry_ms: Callable[[], int]) -> None:
        self._source = source
        self._wall_ms = wall_ms
        self._expiry_ms = expiry_ms
        self._held: dict[TopicPartition, _HeldLog] = {}

    def is_due(self, key: TopicPartition) -> bool:
        """Whether a log needs a run although it may have no dirty records."""
        held = self._held.get(key)
        if held is None or self._expiry_ms() < max(held.retry_ms, held.horizon_ms or 0):
            return False
        return not self._source.out_of_sync(key)

    def run_ended(self, key: TopicPartition) -> None:
        if held := self._held.get(key):
            held.retry_ms = self._expiry_ms() + _RETRY_MS

    def note_kept(self, key: TopicPartition, cleaned: Log) -> None:
        """Record that a run kept tombstones or markers for lack of a full ISR."""
        held = self._held.setdefault(key, _HeldLog(cleaned))
        held.horizon_ms = None
        replicas = self._source.out_of_sync(key)
        if replicas == held.reported:
            return
        held.reported = replicas
        if replicas:
            names = " and ".join(f"broker {one}" for one in replicas)
            until = f"the ISR includes {names}; reassign the partition if a broker is gone for good"
        else:
            until = "the controller confirms that all replicas are in the ISR"
        log.warning("compaction of %s keeps tombstones and transaction markers until %s", key, until)

    def note_released(self, key: TopicPartition, began_ms: int) -> None:
        """Record a run that began at this wall time with a full ISR."""
        held = self._held.get(key)
        if held is None:
            return
        if held.horizon_ms is None:
            held.horizon_ms, held.reported = self._wall_ms() + held.log.config.delete_retention_ms, None
        elif began_ms >= held.horizon_ms:
            del self._held[key]

    def forget_unless(self, logs: Mapping[TopicPartition, Log]) -> None:
        """Forget the logs that are closed or no longer compacted."""
        self._held = {
            key: held
            for key, held in self._held.items()
            if logs.get(key) is held.log and held.log.config.compact
        }

    def partitions_by_replica(self) -> dict[int, int]:
        """Return how many logs wait for each replica."""
        return Counter(replica for key in self._held for replica in self._source.out_of_sync(key))
