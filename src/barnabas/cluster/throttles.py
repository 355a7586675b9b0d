"""Replication throttles (KIP-73).

All traffic of the listed replicas counts against the rate, but no replica is held back for which the high
watermark waits. So a throttle neither shrinks an ISR nor stalls producers. As in Kafka, the rate counts from
the first byte after an idle window.
While traffic flows, up to one sample is saved, because a fetch that is held back waits longer than it must.
"""

from collections.abc import Callable
from functools import lru_cache, wraps

from barnabas.base.clock import Clock
from barnabas.config.settings import Settings
from barnabas.controller.source import MetadataSource
from barnabas.metadata.image import ConfigResourceType, MetadataDelta
from barnabas.quotas.clients import Window
from barnabas.replica.fetch import FetchOutcome
from barnabas.replica.partition import Partition
from barnabas.timing.token_bucket import RECHECK_MS, Bucket


class ReplicationThrottle:
    """This broker's replication rate limit as a leader or as a follower, according to `side`."""

    def __init__(self, side: str, source: MetadataSource, settings: Settings, clock: Clock) -> None:
        self._prefix = f"{side}.replication.throttled"
        self._source = source
        self._node_id = settings.node_id
        self._now_ms = clock.monotonic_ms
        self._window = Window.of(settings, "replication.quota.window")
        self._bucket: Bucket | None = None
        self._idle_from_ms = self._now_ms()
        self._read_rate()
        source.subscribe(self._metadata_changed)

    def _metadata_changed(self, delta: MetadataDelta, _: object) -> None:
        if delta.configs_changed:
            self._read_rate()

    def _read_rate(self) -> None:
        rate = self._source.broker_configs().value(f"{self._prefix}.rate")[0]
        if not isinstance(rate, int):
            self._bucket = None
        elif self._bucket is None or self._bucket.rate != rate:
            self._bucket = Bucket(rate, window_s=self._window.sample_s, now_ms=self._now_ms())

    @property
    def is_set(self) -> bool:
        """Whether a rate is configured."""
        return self._bucket is not None

    def _is_listed(self, topic: str, partition: int) -> bool:
        configs = self._source.image.config(ConfigResourceType.TOPIC, topic)
        listed = _replicas(configs.get(f"{self._prefix}.replicas", ""))
        return "*" in listed or f"{partition}:{self._node_id}" in listed

    def wait_ms(self, partition: Partition, follower_id: int) -> int:
        """Return how long a follower must wait to replicate a partition: from 0 up to RECHECK_MS."""
        replicas = partition.replica_set
        if self._bucket is None or follower_id in replicas.isr or follower_id in replicas.proposed:
            return 0
        if not self._is_listed(partition.topic, partition.partition):
            return 0
        follower = replicas.followers.get(follower_id)
        if follower is not None and replicas.awaits(follower, partition.log.log_end_offset):
            return 0
        return min(self._bucket.wait_ms(self._now_ms()), RECHECK_MS)

    def holds_back(self, partition: Partition, follower_id: int) -> bool:
        """Return whether the throttle delays this follower now."""
        return self.wait_ms(partition, follower_id) > 0

    def count(self, topic: str, partition: int, size_bytes: int) -> None:
        """Charge replicated bytes to the throttle, if the partition is among the throttled replicas.

        In-sync traffic cannot be slowed, so the debt is limited to one quota window.
        """
        bucket, window_ms = self._bucket, 1000 * self._window.samples * self._window.sample_s
        if bucket is None or not self._is_listed(topic, partition):
            return
        now_ms = self._now_ms()
        if now_ms >= self._idle_from_ms:
            bucket.take(max(bucket.credit(now_ms), 0), now_ms)
        self._idle_from_ms = now_ms + window_ms
        if bucket.wait_ms(now_ms) <= window_ms:
            bucket.take(size_bytes, now_ms)

    def counting(self, respond: Callable[[FetchOutcome], None]) -> Callable[[FetchOutcome], None]:
        """Wrap `respond` so that it first charges the records of a follower's fetch to the throttle."""
        if self._bucket is None:
            return respond

        @wraps(respond)  # the list of parked fetches finds the request through it
        def counted(outcome: FetchOutcome) -> None:
            for partition, result in zip(outcome.partitions, outcome.results, strict=True):
                if result.records is not None:
                    self.count(partition.topic, partition.partition, result.records.length)
            respond(outcome)

        return counted


@lru_cache(maxsize=1024)
def _replicas(text: str) -> frozenset[str]:
    return frozenset(text.replace(",", " ").split())
