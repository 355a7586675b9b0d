"""The key of a partition."""

from typing import NamedTuple


class TopicPartition(NamedTuple):
    """A partition of a topic; equal to the plain tuple."""

    topic: str
    partition: int

    def __str__(self) -> str:
        return f"{self.topic}-{self.partition}"
