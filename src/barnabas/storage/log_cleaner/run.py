"""The event loop's state for one compaction run, from the flush to the swap."""

from __future__ import annotations

from typing import TYPE_CHECKING

from barnabas.storage.compaction.cleaned_segment import remove_cleaned_files
from barnabas.storage.compaction.task import Cleaning, CleaningResult
from barnabas.storage.log import Log
from barnabas.storage.log_cleaner.selection import LogToClean
from barnabas.storage.topic_partition import TopicPartition

if TYPE_CHECKING:
    from barnabas.storage.flush.work import FlushWork
    from barnabas.storage.segment_replacement import SegmentReplacement


class CleaningRun:
    """The state of one log's running compaction, from the initial flush to the swap of segments.

    Attributes:
        began_ms: monotonic time.
        flush: set while the log is being synced.
        cleaning: set once compaction starts.
        result: set once it has ended.
        replacement: set once the swap starts.
        is_ended: the run was aborted, and its result must be discarded.
        is_on_all_replicas: see CleaningTask.
    """

    __slots__ = (
        "began_ms", "cleaning", "flush", "found", "is_ended", "is_on_all_replicas", "key", "log",
        "replacement", "result",
    )  # fmt: skip

    def __init__(self, key: TopicPartition, log: Log, found: LogToClean, began_ms: int) -> None:
        self.key = key
        self.log = log
        self.found = found
        self.began_ms = began_ms
        self.flush: FlushWork | None = None
        self.cleaning: Cleaning | None = None
        self.result: CleaningResult | None = None
        self.replacement: SegmentReplacement | None = None
        self.is_ended = False
        self.is_on_all_replicas = False

    def work(self) -> None:
        """Run the compaction, on a worker thread."""
        assert self.cleaning is not None
        self.result = self.cleaning.run()

    def end(self) -> None:
        """Abort the compaction, from the event loop."""
        self.is_ended = True
        if self.cleaning is not None:
            self.cleaning.abort()

    def remove_files(self) -> None:
        """Unlink an aborted run's files, on a worker thread. Startup removes any that remain."""
        remove_cleaned_files(self.log.directory.disk, self.log.path)
