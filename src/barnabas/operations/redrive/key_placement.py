"""Finds the partitioner that a topic's producers use, so that a key is not split over two partitions."""

from collections.abc import Collection
from functools import cached_property
from typing import Final

from barnabas.base.errors import ErrorCode
from barnabas.client.cluster import Cluster, TopicInfo
from barnabas.client.errors import BrokerError
from barnabas.client.partitioner import PARTITIONERS, partition_of
from barnabas.client.selection import Selection, read_offsets
from barnabas.operations.redrive.choices import ChoiceNeededError

AUTO: Final = "auto"
_SAMPLED_OFFSETS: Final = 50
"""Of each partition. The newest are used, because adding partitions moves the keys."""

_SAMPLED_PARTITIONS: Final = 32


def fitting_partitioners(samples: Collection[tuple[bytes, int]], partitions: int) -> list[str]:
    """Return the partitioners that put each sampled key into the partition where it was found."""
    return [
        name
        for name in PARTITIONERS
        if all(partition_of(key, partitions, name) == found_in for key, found_in in samples)
    ]


class KeyPlacement:
    """Chooses the partitions of keys in one topic, by a named partitioner or with AUTO by its records."""

    def __init__(self, cluster: Cluster, topic: TopicInfo, partitioner: str) -> None:
        self._cluster, self._topic, self._partitioner = cluster, topic, partitioner

    def partition_of(self, key: bytes) -> int:
        """Raises ChoiceNeededError unless the partitioners that may be in use agree on this key."""
        count = len(self._topic.partitions)
        if count == 1:
            return 0
        candidates, doubt = self._candidates
        partitions = {partition_of(key, count, name) for name in candidates}
        if len(partitions) != 1:
            raise ChoiceNeededError(
                f"cannot tell which partitioner the producers of {self._topic.name} use, because {doubt}",
                "partitioner",
                f"name it with --partitioner {'|'.join(PARTITIONERS)}",
            )
        return partitions.pop()

    @cached_property
    def _candidates(self) -> tuple[Collection[str], str]:
        """The partitioners that may be in use, and why they are not exactly one."""
        if self._partitioner != AUTO:
            return [self._partitioner], ""
        cluster, name = self._cluster, self._topic.name
        samples: set[tuple[bytes, int]] = set()
        try:
            spans = Selection().spans(cluster, name)
            filled = [(partition, span) for partition, span in spans.items() if span]
            if not filled:
                return ["java"], ""
            for partition, span in filled[:_SAMPLED_PARTITIONS]:
                newest = read_offsets(
                    cluster, name, partition, span[-_SAMPLED_OFFSETS:], read_committed=False
                )
                samples.update((record.key, partition) for record in newest if record.key)
        except BrokerError as error:
            if error.code != ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                raise
            return PARTITIONERS, "reading that topic is not authorized"
        fitting = fitting_partitioners(samples, len(spans))
        return fitting, "its newest records have too few keys" if fitting else "none fits its newest keys"
