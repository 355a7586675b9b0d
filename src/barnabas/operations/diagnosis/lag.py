"""The one definition of a consumer group's lag, for every command and page.

A lag counts the offsets that the log still has. Without a commit, only a diagnosis can tell whether a
partition's records wait for the group, or were skipped by `auto.offset.reset`.
"""

from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from barnabas.client.admin import EARLIEST, offsets_at
from barnabas.client.cluster import Cluster, PartitionInfo
from barnabas.client.groups import TopicPartition


class PartitionLag(NamedTuple):
    """`position` is the next offset to process. It and `lag` are None if that is not known."""

    end: int
    position: int | None
    lag: int | None


def position_of(committed: int | None, log_start: int) -> int:
    return max(log_start, committed or 0)


def lag_of(position: int, end: int, unfinished: int | None) -> int:
    """Return the offsets that are left. A share group reports them as `unfinished`, with the deleted ones."""
    held = max(0, end - position)
    return held if unfinished is None else min(held, unfinished)


def partition_lags(
    cluster: Cluster,
    partitions: Sequence[PartitionInfo],
    committed: Mapping[TopicPartition, int | None],
    unread: Collection[TopicPartition],
) -> dict[TopicPartition, PartitionLag]:
    """Return the lag of each partition whose leader responds.

    Args:
        unread: `Diagnosis.unread`.
    """
    starts, found = offsets_at(cluster, partitions, EARLIEST), {}
    for key, end in offsets_at(cluster, partitions).items():
        found[key] = PartitionLag(end, None, None)
        if key in starts and (committed.get(key) is not None or key in unread):
            position = position_of(committed.get(key), starts[key])
            found[key] = PartitionLag(end, position, lag_of(position, end, None))
    return found
