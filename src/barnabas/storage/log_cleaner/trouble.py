"""Handles failed compaction runs.

As in Kafka, a corrupt log is reported once and skipped until a restart. A crashed process, or a shortage of
memory, descriptors or disk space, is retried with backoff. Any other I/O error takes the directory offline.
"""

import errno as errnos
import logging
from collections.abc import Callable, Mapping
from typing import Final

from barnabas.storage.compaction.task import FailureKind
from barnabas.storage.log import Log
from barnabas.storage.topic_partition import TopicPartition

log = logging.getLogger(__name__)

RETRY_DELAYS_MS: Final = (1_000, 5_000, 15_000, 60_000)
"""The backoff after consecutive failures. The last value repeats."""

DISK_FULL: Final = frozenset({errnos.ENOSPC, errnos.EDQUOT})
RESOURCE_SHORTAGES: Final = frozenset({errnos.EMFILE, errnos.ENFILE, errnos.ENOMEM, errnos.EAGAIN})


class CleanerTrouble:
    """The logs whose compaction failed: skipped until a repair or a restart, or waiting for a retry.

    Attributes:
        uncleanable: the skipped logs. A new log of the same name is not skipped.
    """

    __slots__ = ("_failures", "_now_ms", "_repairs", "_try_at_ms", "uncleanable")

    def __init__(self, now_ms: Callable[[], int]) -> None:
        self._now_ms = now_ms
        self.uncleanable: dict[TopicPartition, Log] = {}
        self._repairs: dict[TopicPartition, int] = {}  # `Log.repair_count` when it became uncleanable
        self._failures: dict[TopicPartition, int] = {}
        self._try_at_ms: dict[TopicPartition, int] = {}

    @property
    def crashed(self) -> int:
        """The number of logs waiting for a retry."""
        return len(self._failures)

    def is_uncleanable(self, key: TopicPartition, known: Log) -> bool:
        if self.uncleanable.get(key) is known and self._repairs[key] != known.repair_count:
            del self.uncleanable[key]
        return self.uncleanable.get(key) is known

    def may_try(self, key: TopicPartition) -> bool:
        """Whether a log's backoff after a failed compaction, if any, has passed."""
        return self._now_ms() >= self._try_at_ms.get(key, 0)

    def next_try_in_ms(self, otherwise_ms: int) -> int:
        """Return the time until the next retry, or `otherwise_ms` if none is pending."""
        now_ms = self._now_ms()
        waits = [at_ms - now_ms for at_ms in self._try_at_ms.values() if at_ms > now_ms]
        return min(waits, default=otherwise_ms)

    def mark_uncleanable(self, key: TopicPartition, known: Log, why: str) -> None:
        if not self.is_uncleanable(key, known):
            log.error("%s will not be cleaned until it is repaired or the broker restarts: %s", key, why)
            self.uncleanable[key], self._repairs[key] = known, known.repair_count

    def run_failed(
        self, key: TopicPartition, known: Log, kind: FailureKind, message: str, errno: int
    ) -> None:
        """Handle a failed compaction: skip a corrupt log, or retry later after a crash or a shortage.

        Any other I/O error takes the directory offline.
        """
        if kind is FailureKind.CORRUPT:
            self.mark_uncleanable(key, known, message)
            known.report_damage(f"compaction failed: {message}")
        elif kind is FailureKind.TOO_LARGE or (
            errno == errnos.ENOENT and any(map(known.report_if_removed, known.segments))
        ):
            self.mark_uncleanable(key, known, message)
        elif kind is FailureKind.CRASHED or errno in DISK_FULL or errno in RESOURCE_SHORTAGES:
            self._try_later(key, message)
        else:
            known.directory.failed(OSError(errno or errnos.EIO, message), f"cleaning {key}")

    def _try_later(self, key: TopicPartition, message: str) -> None:
        failures = self._failures.get(key, 0)
        if not failures:
            log.warning("%s could not be cleaned and will be retried: %s", key, message)
        self._failures[key] = failures + 1
        self._try_at_ms[key] = self._now_ms() + RETRY_DELAYS_MS[min(failures, len(RETRY_DELAYS_MS) - 1)]

    def run_succeeded(self, key: TopicPartition) -> None:
        self._failures.pop(key, None)
        self._try_at_ms.pop(key, None)

    def forget_unless(self, logs: Mapping[TopicPartition, Log]) -> None:
        """Drop the failure state of every log that is not in `logs`."""
        for key in [key for key, known in self.uncleanable.items() if logs.get(key) is not known]:
            del self.uncleanable[key]
        for remembered in (self._failures, self._try_at_ms, self._repairs):
            for key in [key for key in remembered if key not in logs]:
                del remembered[key]
