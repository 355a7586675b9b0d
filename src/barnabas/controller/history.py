"""The history number, from which a restored broker derives every number that it hands out.

Nobody knows how far the history that a restore discards had counted, but it counted more slowly than the
clock. A new history's number is therefore the time in seconds, and no leader epoch is below it. Its producer
ids begin at a multiple of it, so the next producer id stores the number: in snapshots, in later backups, and
while Apache Kafka uses the directory.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from barnabas.base.timeline import Timeline
from barnabas.metadata.image import BrokerRegistration, MetadataImage
from barnabas.metadata.records import VersionedRecord
from barnabas.metadata.snapshot_records import partition_record, partition_record_version
from barnabas.protocol import messages

ORIGIN_S: Final = 1_767_225_600
"""2026-01-01. Leader epochs have 31 bits, so seconds since 1970 would run out in 2038."""

PRODUCER_IDS_PER_SECOND: Final = 10_000_000
"""Keeps the ids below 2**53, which JavaScript needs, until 2054."""

_FIRST: Final = 1_000_000
"""No broker that was never restored gets this far with its producer ids."""

_LAST: Final = 2_000_000_000
"""Leaves room for leader epochs to rise."""

_SKEW_S: Final = 60
_UNSEEN_EPOCHS: Final = 1000
_HOUR_S: Final = 3600


def history_of(image: MetadataImage) -> int:
    """Return the history number of a broker that was restored; otherwise 0."""
    number = image.next_producer_id // PRODUCER_IDS_PER_SECOND
    return number if _FIRST <= number <= _LAST else 0


def restored_ms(image: MetadataImage, timeline: Timeline) -> int:
    """Return the wall time of the last restore, or 0 without one. It is no later than this run's startup."""
    history = history_of(image)
    return min((ORIGIN_S + history) * 1000, timeline.began_ms + timeline.stepped_ms()) if history else 0


def was_just_restored(image: MetadataImage, timeline: Timeline) -> bool:
    """Whether the broker was restored within the last hour, so that clients may still be reconnecting.

    What guards against their old positions then ends, because some clients commit made-up leader epochs.
    """
    history = history_of(image)
    if not history:
        return False
    return timeline.steady_ms() < min((ORIGIN_S + history) * 1000, timeline.began_ms) + _HOUR_S * 1000


def highest_epoch(image: MetadataImage) -> int:
    """Return the highest leader epoch that a partition has, or that a new one would get."""
    epochs = (one.leader_epoch for topic in image.topics.values() for one in topic.partitions.values())
    return max(history_of(image), max(epochs, default=0))


def next_history(*, now_s: int, backup_s: int, known_epoch: int) -> int:
    """Return the number of a new history.

    Args:
        now_s, backup_s: seconds since 1970, by clocks that may be wrong.
        known_epoch: the highest leader epoch that any earlier history is known to have used.
    """
    now, backup = (seconds - ORIGIN_S if seconds - ORIGIN_S <= _LAST else 0 for seconds in (now_s, backup_s))
    reached = max(known_epoch, backup, _FIRST)
    if now >= reached - _SKEW_S:
        return max(now, reached + 1)
    # The clock is behind, or an earlier one was ahead. It still runs, which tells two restores apart.
    elapsed = now - backup if 0 < backup <= now else now_s % _HOUR_S
    return max(reached + 1, min(reached + _UNSEEN_EPOCHS + elapsed, _LAST))


def history_records(
    image: MetadataImage, broker: BrokerRegistration, history: int
) -> Iterator[VersionedRecord]:
    """Yield the records that move the producer ids and every leader epoch to a new history."""
    yield VersionedRecord(
        messages.ProducerIdsRecord(
            broker_id=broker.broker_id,
            broker_epoch=broker.broker_epoch,
            next_producer_id=max(history * PRODUCER_IDS_PER_SECOND, image.next_producer_id + 1),
        )
    )
    version = partition_record_version(image.metadata_version)
    for topic in image.topics.values():
        for partition in topic.partitions.values():
            # A PartitionChangeRecord could raise the epoch only by one.
            raised = replace(partition, leader_epoch=history, partition_epoch=partition.partition_epoch + 1)
            yield partition_record(topic, raised, version)
