"""Selects a topic's records by their offsets or times, and reads the records at given offsets."""

from bisect import bisect_left
from collections import deque
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from barnabas.client import admin
from barnabas.client.cluster import Cluster, TopicInfo
from barnabas.client.consumer import ConsumedRecord, Consumer
from barnabas.client.errors import ClientError, ConnectionLostError

_FETCH_BYTES = 256 << 10


@dataclass(frozen=True, slots=True, kw_only=True)
class Selection:
    """A part of a topic. The `from` bounds are inclusive, the `before` bounds exclusive; None is no bound."""

    partitions: Sequence[int] = ()
    from_offset: int | None = None
    before_offset: int | None = None
    from_time_ms: int | None = None
    before_time_ms: int | None = None

    def spans(self, cluster: Cluster, topic: str, *, read_committed: bool = False) -> dict[int, range]:
        """Return the selected offsets that each partition holds now.

        A time stands for the first record at or after it.

        Raises:
            ClientError: an unknown partition, or an offset that is ambiguous or after the end.
        """
        numbers = sorted(set(self.partitions)) or range(len(cluster.topic(topic).partitions))
        given = [one for one in (self.from_offset, self.before_offset) if one is not None]
        if given and len(numbers) > 1:
            raise ClientError(f"an offset belongs to one partition; choose a partition of {topic}")
        ends = admin.list_offsets(cluster, topic, numbers, admin.LATEST, read_committed=read_committed)
        starts = admin.list_offsets(cluster, topic, numbers, admin.EARLIEST)
        if given and max(given) > (end := ends[numbers[0]]):
            raise ClientError(f"{topic}-{numbers[0]} ends at offset {end}, before {max(given)}")

        def bound(offset: int | None, time_ms: int | None, default: dict[int, int]) -> dict[int, int]:
            if offset is not None and time_ms is not None:
                raise ClientError("each end of the range takes an offset or a time, not both")
            if time_ms is None:
                return default if offset is None else dict.fromkeys(numbers, offset)
            found = admin.list_offsets(cluster, topic, numbers, max(time_ms, 0))  # below 0 are special values
            return {number: ends[number] if at < 0 else at for number, at in found.items()}

        lows = bound(self.from_offset, self.from_time_ms, starts)
        highs = bound(self.before_offset, self.before_time_ms, ends)
        return {one: range(max(lows[one], starts[one]), min(highs[one], ends[one])) for one in numbers}


def is_internal(topic: TopicInfo) -> bool:
    """Whether a broker or a schema registry keeps its state in the topic. Metadata flags only some."""
    return topic.internal or is_internal_name(topic.name)


def is_internal_name(name: str) -> bool:
    return name.startswith("__") or name == "_schemas"


def user_topic(cluster: Cluster, name: str) -> TopicInfo:
    """Return a topic's current metadata. Raises ClientError if it is unknown or internal."""
    cluster.forget_topic(name)
    if is_internal(topic := cluster.topic(name)):
        raise ClientError(f"{name} is an internal topic")
    return topic


def read_offsets(
    cluster: Cluster,
    topic: str,
    partition: int,
    offsets: Sequence[int],
    *,
    read_committed: bool,
    containing: bytes = b"",
) -> Iterator[ConsumedRecord]:
    """Yield the records at ascending `offsets`, which must be below the partition's end.

    No fetch is in flight during a yield, so the caller may use the cluster.

    Args:
        containing: batches that lack these bytes are skipped without being decoded.
    """
    consumer = Consumer(
        cluster,
        topic,
        {},
        read_committed=read_committed,
        partition_bytes=_FETCH_BYTES,
        skips=(lambda _partition, _batch, section: containing not in section) if containing else None,
    )
    backoff, at = cluster.retry.backoff(), 0
    while at < len(offsets):
        consumer.positions[partition] = first = offsets[at]
        was_repeating = consumer.repeats_fetch
        for record in consumer.poll():
            if (at := bisect_left(offsets, record.offset, at)) == len(offsets):
                return
            if offsets[at] == record.offset:
                yield record
        if consumer.positions[partition] > first:
            backoff.progress()
        elif was_repeating or not consumer.repeats_fetch:  # or a truncated log is polled forever
            backoff.failed(ConnectionLostError(f"{topic}-{partition} returns nothing at offset {first}"))
        at = bisect_left(offsets, consumer.positions[partition], at)


def start_of_last(
    cluster: Cluster, topic: str, partition: int, held: range, count: int, *, read_committed: bool
) -> int:
    """Return the offset from which `count` records are left in `held`, or its start if it has fewer.

    Transaction markers, aborted records and compaction leave fewer records than offsets, so it reads them.
    """
    window = count
    while len(held) > count:
        records = read_offsets(cluster, topic, partition, held[-window:], read_committed=read_committed)
        offsets = deque((record.offset for record in records), count)
        if len(offsets) == count:
            return offsets[0]
        held, count, window = held[:-window], count - len(offsets), window * 4
    return held.start


def held_back(cluster: Cluster, topic: str, partitions: Sequence[int]) -> dict[int, range]:
    """Return the offsets that open transactions keep from read_committed consumers."""
    # The ends first, so that records which arrive in between are not taken for a transaction.
    ends = admin.list_offsets(cluster, topic, partitions, admin.LATEST)
    stable = admin.list_offsets(cluster, topic, partitions, admin.LATEST, read_committed=True)
    return {one: range(stable[one], ends[one]) for one in partitions if stable[one] < ends[one]}


def held_back_text(topic: str, partition: int, offsets: range) -> str:
    span = f"offset {offsets[0]}" if len(offsets) == 1 else f"offsets {offsets[0]} to {offsets[-1]}"
    return f"an open transaction holds back {span} of {topic}-{partition}"


def read_record(cluster: Cluster, topic: str, partition: int, offset: int) -> ConsumedRecord:
    """Return one record, even of an aborted or open transaction. Raises ClientError if there is none."""
    if offset in Selection(partitions=[partition]).spans(cluster, topic)[partition]:
        for record in read_offsets(cluster, topic, partition, [offset], read_committed=False):
            return record
    raise ClientError(
        f"{topic}-{partition} has no record at offset {offset}; it may have been deleted or compacted"
    )
