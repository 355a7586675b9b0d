"""One fetch session: a client's partitions, and the offsets last sent for each (KIP-227).

Requests update the partition objects in place, and the replica layer reads those same objects. That is safe
while an older fetch of the session is parked, because each request advances the epoch and a response for an
older epoch is replaced by an error. `session_partitions.py` tracks which partitions need no read.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from typing import TYPE_CHECKING, Final

from barnabas.base.errors import ErrorCode
from barnabas.fetch.partitions import PartitionKey, change_partition, shrunk, sort_out
from barnabas.fetch.permissions import Permitted
from barnabas.fetch.session_partitions import SessionPartition, SessionPartitions
from barnabas.replica.fetch import (
    NO_PREFERRED_REPLICA,
    UNKNOWN_OFFSET,
    FetchParams,
    FetchPartition,
    FetchPartitionResult,
)

if TYPE_CHECKING:
    from barnabas.metadata.image import MetadataImage
    from barnabas.protocol import messages

INITIAL_EPOCH: Final = 0
"""A full fetch that opens a session."""

FINAL_EPOCH: Final = -1
"""A full fetch that opens no session. Both close the session that they name, if any."""

EPOCH_MAX: Final = 2**31 - 1


def next_session_epoch(epoch: int) -> int:
    """Return the next epoch. It wraps around to 1, because 0 means a full fetch."""
    return 1 if epoch == EPOCH_MAX else epoch + 1


class CachedPartition(SessionPartition):
    """A partition in a session.

    Attributes:
        topic: "" while the topic id is unknown; later requests resolve it again (F37).
        sent_high_watermark, sent_log_start_offset: as last sent; -1 forces them into the next response.
    """

    __slots__ = ("sent_high_watermark", "sent_log_start_offset")

    sent_high_watermark: int
    sent_log_start_offset: int

    def mark_sent(self, high_watermark: int, log_start_offset: int) -> None:
        self.sent_high_watermark = high_watermark
        self.sent_log_start_offset = log_start_offset


class FetchSession:
    """An incremental fetch session (KIP-227): one client's partitions and the offsets last sent for each.

    Args:
        partitions: in read order. The session takes over the dict.
        uses_topic_ids: whether requests give topics by id (version 13 and later).
        privileged: whether it belongs to a follower.

    Attributes:
        epoch: expected in the next request.
        counted_size, evictable_by_all: maintained by the session cache.
    """

    __slots__ = (
        "_failed",
        "_new",
        "_permitted",
        "_resolved",
        "client_host",
        "client_id",
        "counted_size",
        "created_ms",
        "epoch",
        "evictable_by_all",
        "id",
        "last_used_ms",
        "partitions",
        "privileged",
        "reading",
        "uses_topic_ids",
    )

    def __init__(
        self,
        session_id: int,
        partitions: dict[PartitionKey, CachedPartition],
        *,
        uses_topic_ids: bool,
        privileged: bool,
        now_ms: int,
        client_id: str,
        client_host: str,
    ) -> None:
        self.id = session_id
        self.partitions = partitions
        self.uses_topic_ids = uses_topic_ids
        self.privileged = privileged
        self.created_ms = self.last_used_ms = now_ms
        self.client_id = client_id
        self.client_host = client_host
        self.epoch = next_session_epoch(INITIAL_EPOCH)
        self.counted_size = 0
        self.evictable_by_all = False
        self.reading = SessionPartitions()
        self._new: list[CachedPartition] = []
        self._failed: list[tuple[CachedPartition, ErrorCode]] = []
        self._permitted: Permitted | None = None
        self._resolved: tuple[int, bool] | None = None

    # Requests

    def update(
        self,
        topics: Iterable[messages.FetchRequestFetchTopic],
        forgotten: Iterable[messages.FetchRequestForgottenTopic],
    ) -> None:
        """Add or update the partitions that a request lists, then drop those that it forgets (F35)."""
        partitions, with_ids = self.partitions, self.uses_topic_ids
        for topic in topics:
            name: str | bytes = topic.topic_id if with_ids else topic.topic
            for part in topic.partitions:
                key = (name, part.partition)
                cached = partitions.get(key)
                if cached is None:
                    cached = partitions[key] = CachedPartition(
                        topic.topic, topic.topic_id, part.partition, 0, 0
                    )
                    cached.mark_sent(UNKNOWN_OFFSET, UNKNOWN_OFFSET)
                    self._new.append(cached)
                else:
                    self.reading.mark(cached)
                change_partition(cached, part)
        for gone in forgotten:
            name = gone.topic_id if with_ids else gone.topic
            for index in gone.partitions:
                dropped = partitions.pop((name, index), None)
                if dropped is not None and not self.reading.discard(dropped):
                    self._resolved = None  # it had failed, or was not resolved yet
            self.partitions = partitions = shrunk(partitions)

    def move(self, named: Iterable[FetchPartition]) -> bool:
        """Copy these fetch offsets and limits into the session; stop and return False at a new partition."""
        for one in named:
            cached = self.partitions.get(self._key(one))
            if cached is None:
                return False
            self.reading.mark(cached)
            cached.fetch_offset = one.fetch_offset
            cached.max_bytes = one.max_bytes
            cached.current_leader_epoch = one.current_leader_epoch
            cached.last_fetched_epoch = one.last_fetched_epoch
            cached.log_start_offset = one.log_start_offset
        return True

    def resolve(
        self, image: MetadataImage, *, in_order: bool, permitted: Permitted | None = None
    ) -> Sequence[tuple[CachedPartition, ErrorCode]]:
        """Recheck the session's partitions against metadata and ACLs; return those with errors (F37).

        A topic id keeps the name that it first resolved to. If the topic is deleted and recreated, the read
        returns INCONSISTENT_TOPIC_ID, as in Apache Kafka.

        Args:
            in_order, permitted: see `sort_out`.
        """
        if permitted is not self._permitted:  # the ACLs have changed, or another principal continues
            self._permitted, self._resolved = permitted, None
        as_of = (image.topics_version, in_order)
        with_ids = self.uses_topic_ids
        if self._new and self._resolved == as_of:
            readable, failed = sort_out(
                self._new, image, with_ids=with_ids, in_order=in_order, permitted=permitted
            )
            if failed:
                self._resolved = None  # the order of failures depends on all partitions
            else:
                for partition in readable:
                    self.reading.add(partition)
        if self._resolved != as_of:
            readable, self._failed = sort_out(
                self.partitions.values(), image, with_ids=with_ids, in_order=in_order, permitted=permitted
            )
            self.reading.replace(readable)
            self._resolved = as_of
        if self._new:
            self._new = []
        return self._failed

    def read_by(self, params: FetchParams, *, all_of_them: bool) -> None:
        """Begin a fetch of this session, and decide whether it may skip unchanged partitions.

        Versions before 11 may only read from the leader, so they skip none.
        """
        may_skip = params.client_metadata is not None
        self.reading.read_as(params.isolation if may_skip and not all_of_them else None, params.replica_id)

    # Responses

    def select_changed(
        self,
        read: Sequence[CachedPartition],
        results: Sequence[FetchPartitionResult],
        failed: Sequence[tuple[CachedPartition, ErrorCode]],
    ) -> tuple[list[CachedPartition], list[FetchPartitionResult]]:
        """Return the partitions and results that belong in an incremental response (F37).

        Their offsets are recorded as sent. Partitions with records move to the end of the read order, so that
        the shared byte limit starves none. Those in `failed` are always sent.
        """
        changed: list[CachedPartition] = []
        changed_results: list[FetchPartitionResult] = []
        moved: dict[CachedPartition, None] = {}
        for partition, result in zip(read, results, strict=True):
            high_watermark = result.high_watermark
            if result.records is not None:
                moved[partition] = None
            elif (
                partition.sent_high_watermark == high_watermark
                and partition.sent_log_start_offset == result.log_start_offset
                and result.error_code is ErrorCode.NONE
                and result.preferred_read_replica == NO_PREFERRED_REPLICA
                and result.diverging_epoch is None
            ):
                continue
            # An error's high watermark is -1, so the next good result counts as a change.
            partition.sent_high_watermark = high_watermark
            partition.sent_log_start_offset = result.log_start_offset
            changed.append(partition)
            changed_results.append(result)
        for missing, _ in failed:
            missing.mark_sent(UNKNOWN_OFFSET, UNKNOWN_OFFSET)
        self.move_to_end(moved)
        return changed, changed_results

    def move_to_end(self, moved: Collection[CachedPartition]) -> None:
        partitions = self.partitions
        if len(moved) >= len(partitions):
            return
        for partition in moved:
            key = self._key(partition)
            partitions[key] = partitions.pop(key)
            self.reading.move_to_end(partition)

    def _key(self, partition: FetchPartition) -> PartitionKey:
        return (partition.topic_id if self.uses_topic_ids else partition.topic, partition.partition)
