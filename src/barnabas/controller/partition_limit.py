"""Bounds the partitions of all topics together (partition.max.count).

Each partition takes memory, files and startup time, and the limit per request does not stop many requests.
Only requests are checked, so metadata that exceeds the limit still loads.
"""

from typing import Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.config.definitions import BrokerConfigs
from barnabas.metadata.image import MetadataImage

ALWAYS_CREATED: Final = frozenset(
    ("__consumer_offsets", "__transaction_state", "__share_group_state", "_schemas")
)
"""Created on first use, which may come after the limit is reached. Adding partitions to them is limited."""


class PartitionLimit:
    """Counts the partitions that one request adds to those in the image."""

    __slots__ = ("_count", "_count_max")

    def __init__(self, image: MetadataImage, brokers: BrokerConfigs) -> None:
        count_max = brokers.value("partition.max.count")[0]
        assert isinstance(count_max, int)
        self._count_max = count_max
        self._count = image.partition_count

    def add(self, count: int, *, is_exempt: bool = False) -> None:
        """Count new partitions, or raise POLICY_VIOLATION if they do not fit."""
        if self._count + count > self._count_max and not is_exempt:
            raise ApiError(
                ErrorCode.POLICY_VIOLATION,
                f"The cluster has {self._count} partition(s), and {count} more would exceed "
                f"partition.max.count ({self._count_max}); delete topics or raise it.",
            )
        self._count += count
