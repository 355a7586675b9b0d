"""Reports replicas' log directories to the controller, and wires up moves between directories.

Most brokers never move a log, so that code is imported and its threads are created on first use.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING

from barnabas.base.clock import Clock
from barnabas.base.entropy import Entropy
from barnabas.base.errors import ApiError, ErrorCode
from barnabas.config.settings import Settings
from barnabas.controller.source import MetadataSource
from barnabas.metadata.image import DIRECTORY_LOST
from barnabas.net.reactor import Reactor
from barnabas.storage.deletions import PendingDeletions
from barnabas.storage.log import Log
from barnabas.storage.log_config import LogConfig
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.log_manager import LogManager
from barnabas.storage.partition_directory import parse_future_name
from barnabas.storage.topic_partition import TopicPartition
from barnabas.system.worker import WorkerPool

if TYPE_CHECKING:
    from barnabas.storage.log_moves.future_logs import FutureLogs

_log = logging.getLogger(__name__)

QUOTA = "replica.alter.log.dirs.io.max.bytes.per.second"
THREADS = "num.replica.alter.log.dirs.threads"


class LogMoves:
    """Sets up moves between log directories, and reports replicas' directories to the controller."""

    __slots__ = (
        "_clock",
        "_config_for",
        "_controller",
        "_current_settings",
        "_directory_ids",
        "_entropy",
        "_is_clustered",
        "_logs",
        "_node_id",
        "_pool",
        "_reactor",
    )

    def __init__(
        self,
        logs: LogManager,
        *,
        clock: Clock,
        entropy: Entropy,
        reactor: Reactor,
        controller: MetadataSource,
        node_id: int,
        directory_ids: Mapping[str, bytes],
        config_for: Callable[[str], LogConfig],
        current_settings: Callable[[], Settings],
        is_clustered: bool = False,
    ) -> None:
        self._is_clustered = is_clustered
        self._logs = logs
        self._clock = clock
        self._entropy = entropy
        self._reactor = reactor
        self._controller = controller
        self._node_id = node_id
        self._directory_ids = directory_ids
        self._config_for = config_for
        self._current_settings = current_settings
        self._pool: WorkerPool | None = None
        logs.registry.make_future_logs = self._make

    def _make(self, deletions: PendingDeletions) -> FutureLogs:
        from barnabas.storage.log_moves.future_logs import FutureLogs  # noqa: PLC0415

        settings = self._current_settings()
        # Kafka's default: as many as there are directories.
        threads = settings.optional_integer(THREADS) or len(self._logs.directories)
        self._pool = WorkerPool(
            self._reactor.call_soon_threadsafe, threads_max=max(1, threads), name="barnabas-mover"
        )
        made = FutureLogs(
            self._logs.registry,
            clock=self._clock,
            entropy=self._entropy,
            deletions=deletions,
            config_for=self._config_for,
            run_blocking=self._pool.run,
            call_later=self._reactor.call_later,
            assign=self._assign,
            threads_max=max(1, threads),
        )
        made.quota.set_rate(settings.optional_integer(QUOTA), self._clock.monotonic_ms())
        made.pause_cleaning = self._pause_cleaning
        made.resume_cleaning = self._resume_cleaning
        return made

    def _pause_cleaning(self, key: TopicPartition) -> None:
        if self._logs.cleaner is not None:
            self._logs.cleaner.abort(key)

    def _resume_cleaning(self, key: TopicPartition, way: tuple[LogDirectory, LogDirectory] | None) -> None:
        """Move the cleaner's checkpoint to the log's new directory. The cleaner skips moving logs itself."""
        if way is not None:
            self._logs.registry.checkpoints.cleaned_part_moved(key, *way)

    def settle(self) -> None:
        """Resolve the moves that were unfinished at shutdown. Call it after logs and metadata are loaded."""
        self._logs.registry.settle_future_logs(self._assigned)

    def report_all_directories(self) -> None:
        """Report every partition's directory, since a log may have been moved while the broker was down."""
        self.report_directories(
            (topic.topic_id, number)
            for topic in self._controller.image.topics.values()
            for number in topic.partitions
        )

    def report_directories(self, partitions: Iterable[tuple[bytes, int]]) -> None:
        """Report these partitions' log directories to the controller, if it needs them (KIP-858).

        Args:
            partitions: (topic id, partition); in a cluster, one without a log may be reported as lost.
        """
        if len(self._directory_ids) > 1 or self._is_clustered:  # a replaced disk has a new id
            which = list(partitions)
            # Deferred: other subscribers may not have seen this change yet, and a log may be about to move.
            self._reactor.call_soon(lambda: self._send_assignments(which))

    def _send_assignments(self, partitions: list[tuple[bytes, int]]) -> None:
        assignments = {}
        for topic_id, number in partitions:
            topic = self._controller.image.topics_by_id.get(topic_id)
            log = None if topic is None else self._logs.registry.get(topic.name, number)
            if log is not None:
                assignments[topic_id, number] = self._directory_ids[log.directory.path]
            elif topic is not None and self._is_clustered:
                assignments[topic_id, number] = DIRECTORY_LOST
        try:
            self._controller.assign_directories(assignments)
        except ApiError as error:
            _log.error(
                "cannot record log directory assignments: %s; "
                "check the metadata directory and the controller",
                error,
            )

    def settings_changed(self, settings: Settings) -> None:
        """Apply the throttle rate for moves."""
        if self._logs.registry.made_future_logs is not None:
            self._logs.registry.made_future_logs.quota.set_rate(
                settings.optional_integer(QUOTA), self._clock.monotonic_ms()
            )

    def close(self) -> None:
        """Wait for the copy steps in progress, and start no more."""
        if self._pool is not None:
            self._pool.close()

    def _assign(self, log: Log, directory: LogDirectory) -> None:
        topic = self._controller.image.topics.get(log.topic)
        if topic is None:
            raise ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"{log.name} was deleted")
        assignment = {(topic.topic_id, log.partition): self._directory_ids[directory.path]}
        self._controller.assign_directories(assignment)

    def _assigned(self, key: TopicPartition) -> str | None:
        partition = self._controller.image.partition(*key)
        if partition is None or self._node_id not in partition.replicas:
            return None
        if self._is_clustered:
            return self._current_directory(key)
        directory_id = partition.directories[partition.replicas.index(self._node_id)]
        return next((path for path, known in self._directory_ids.items() if known == directory_id), "")

    def _current_directory(self, key: TopicPartition) -> str:
        """Return the directory of a partition's log; else "" if one is offline; else its future replica's.

        The disks decide, because a remote controller learns of a move late.
        """
        log, directories = self._logs.registry.logs.get(key), self._logs.directories
        if log is not None:
            return log.directory.path
        if not all(directory.online for directory in directories):
            return ""
        return next(
            one.path for one in directories if key in map(parse_future_name, one.disk.list_dir(one.path))
        )
