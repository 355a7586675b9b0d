"""Assigns each followed partition to a fetcher of its leader."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from zlib import crc32

from barnabas.cluster.peers import Peers
from barnabas.cluster.replica_fetcher import Following, ReplicaFetcher
from barnabas.cluster.throttles import ReplicationThrottle
from barnabas.config.settings import Settings
from barnabas.metadata.recovery_configs import AcceptedLoss
from barnabas.replica.partition import NO_LEADER, Partition
from barnabas.replica.partition_state import PartitionState
from barnabas.replica.replica_manager import ReplicaManager


class ReplicaFetchers:
    """Runs up to `num.replica.fetchers` fetchers per leader. `bytes_in` is the total bytes they appended."""

    def __init__(
        self,
        peers: Peers,
        replicas: ReplicaManager,
        settings: Settings,
        broker_epoch: int,
        throttle: ReplicationThrottle,
        *,
        accepts_loss: Callable[[Partition], bool] = lambda _: False,
        accepted_loss: Callable[[Partition], AcceptedLoss | None] = lambda _: None,
    ) -> None:
        self.bytes_in = 0
        self._peers = peers
        self._throttle = throttle
        self._accepts_loss = accepts_loss
        self._accepted_loss = accepted_loss
        self._replicas = replicas
        self._settings = settings
        self._broker_epoch = broker_epoch
        self._per_leader = max(1, settings.integer("num.replica.fetchers"))
        self._fetchers: dict[tuple[int, int], ReplicaFetcher] = {}
        self._slots: dict[Partition, tuple[int, int]] = {}
        self._is_closed = False

    def __iter__(self) -> Iterator[Following]:
        for fetcher in self._fetchers.values():
            yield from fetcher.following.values()

    def failures(self) -> dict[int, str]:
        """Return why fetches fail, by leader."""
        return {slot[0]: one.failure for slot, one in sorted(self._fetchers.items()) if one.failure}

    def partition_changed(self, partition: Partition) -> None:
        """Start, move or stop the fetching of a partition according to its leader and state."""
        if self._is_closed:
            return
        slot = None
        is_ready = partition.state is PartitionState.ONLINE
        if is_ready and partition.leader_id not in (NO_LEADER, partition.local_id):
            slot = partition.leader_id, (crc32(partition.topic_id) + partition.partition) % self._per_leader
        before = self._slots.pop(partition, None)
        if before is not None and before != slot:
            self._fetchers[before].remove(partition)
            if not self._fetchers[before].following:
                self._fetchers.pop(before).close()
        if slot is not None:
            if slot not in self._fetchers:
                self._fetchers[slot] = ReplicaFetcher(
                    slot[0], self._peers, self._replicas, self._settings,
                    broker_epoch=self._broker_epoch, count_bytes=self._count_bytes, throttle=self._throttle,
                    accepts_loss=self._accepts_loss, accepted_loss=self._accepted_loss,
                )  # fmt: skip
            self._slots[partition] = slot
            self._fetchers[slot].add(partition)

    def following(self, partition: Partition) -> Following | None:
        """Return a partition's fetch state in its current leader epoch; None unless it is being fetched."""
        fetcher = self._fetchers.get(self._slots.get(partition, (NO_LEADER, 0)))
        return fetcher.following.get((partition.topic_id, partition.partition)) if fetcher else None

    def _count_bytes(self, partition: Partition, size_bytes: int) -> None:
        self.bytes_in += size_bytes
        self._throttle.count(partition.topic, partition.partition, size_bytes)

    def close(self) -> None:
        self._is_closed = True
        for fetcher in self._fetchers.values():
            fetcher.close()
