"""Chooses the directory of a new log: the requested one (KIP-113), or the one with the fewest logs.

As in Kafka, logs are counted rather than bytes, since a new log's eventual size is unknown. Future logs count
for their target directory.
"""

from collections.abc import Sequence

from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.topic_partition import TopicPartition

PREFERRED_MAX = 100_000
"""The most directory requests remembered for partitions that do not exist yet. Further ones are ignored."""


class LogPlacement:
    """Chooses the log directory for a new log. Some of `directories` may be offline."""

    __slots__ = ("_directories", "_preferred")

    def __init__(self, directories: Sequence[LogDirectory]) -> None:
        self._directories = directories
        self._preferred: dict[TopicPartition, LogDirectory] = {}

    def prefer(self, key: TopicPartition, directory: LogDirectory) -> None:
        """Request a directory for a log that does not exist yet."""
        if len(self._preferred) < PREFERRED_MAX or key in self._preferred:
            self._preferred[key] = directory

    def candidates(self, key: TopicPartition) -> list[LogDirectory]:
        """Return the online directories to try for a new log: only the requested one, else fewest logs first.

        Cordoned directories come after the others, and full ones last.
        """
        preferred = self._preferred.pop(key, None)
        if preferred is not None:
            return [preferred] if preferred.online else []
        online = [directory for directory in self._directories if directory.online]
        # A cordoned directory is the last resort (KIP-1066), because the partition is already in the
        # metadata.
        return sorted(online, key=lambda one: (one.is_full, one.cordoned, one.log_count))
