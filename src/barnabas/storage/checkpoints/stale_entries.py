"""Keeps a new log from inheriting the checkpointed offsets of a deleted one of the same name.

The checkpoints are rewritten before such a log is created, and on a standalone broker already before its
partition is in the metadata.
"""

from collections.abc import Iterable, Mapping

from barnabas.storage.checkpoints.log_checkpoints import LogCheckpoints
from barnabas.storage.topic_partition import TopicPartition

STALE_NAMES_MAX = 1000
"""How many deleted partitions are remembered. Beyond it, the next new log rewrites the checkpoints."""

Marks = Mapping[tuple[str, int], int]


class StaleEntries:
    """The partitions that may still be in a checkpoint, although their logs are gone."""

    def __init__(self, checkpoints: LogCheckpoints) -> None:
        self._checkpoints = checkpoints
        self.listed: set[TopicPartition] = set()
        self._has_unlisted = False  # too many deletions to list, so any name may be stale

    def add(self, key: TopicPartition) -> None:
        if len(self.listed) < STALE_NAMES_MAX:
            self.listed.add(key)
        else:
            self._has_unlisted = True

    def list_all(self, keys: Iterable[TopicPartition]) -> None:
        self.listed.update(keys)

    def __contains__(self, key: TopicPartition) -> bool:
        return self._has_unlisted or key in self.listed

    def remove_now(self, key: TopicPartition, marks: Marks) -> None:
        """Rewrite the checkpoints before returning, if they may list `key`. Raises OSError."""
        if key in self:
            self._checkpoints.rewrite_now(marks)
            self.listed.clear()
            self._has_unlisted = False
