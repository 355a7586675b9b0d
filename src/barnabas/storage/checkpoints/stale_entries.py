"""Keeps a new log from inheriting the checkpointed offsets of a deleted one of the same name.

The checkpoints are rewritten before such a log is created. With many logs that takes up to a second, so the
creator should ask `delays` first, which rewrites them in steps. Safety never depends on that.
"""

import logging
from collections.abc import Callable, Iterable, Mapping
from itertools import count

from barnabas.storage.checkpoints.log_checkpoints import LogCheckpoints, Logs
from barnabas.storage.topic_partition import TopicPartition
from barnabas.timing.steps import StepRunner, Steps

log = logging.getLogger("barnabas.storage.partition_logs")

STALE_NAMES_MAX = 1000
"""How many deleted partitions are remembered. Beyond it, the next new log rewrites the checkpoints."""

INLINE_LOGS_MAX = 5000
"""Up to this many logs, a rewrite is short enough for one step."""

Marks = Mapping[tuple[str, int], int]


class StaleEntries:
    """The partitions that may still be in a checkpoint, although their logs are gone."""

    def __init__(self, checkpoints: LogCheckpoints, logs: Logs) -> None:
        self._checkpoints = checkpoints
        self._logs = logs
        self._numbers = count(1)
        self.listed: dict[tuple[str, int], int] = {}  # the number of each one's removal
        self._unlisted = 0  # the last removal that did not fit, so that any name may be stale
        self._waiting: dict[Callable[[], None], None] | None = None  # for the rewrite that is under way
        self._has_failed = False  # the next rewrite then takes one step, and its caller gets any error

    def add(self, key: TopicPartition) -> None:
        if len(self.listed) < STALE_NAMES_MAX:
            self.list_all([key])
        else:
            self._unlisted = next(self._numbers)

    def list_all(self, keys: Iterable[TopicPartition]) -> None:
        self.listed.update(dict.fromkeys(keys, next(self._numbers)))

    def _has(self, key: tuple[str, int]) -> bool:
        return self._unlisted > 0 or key in self.listed

    def remove_now(self, key: TopicPartition, marks: Marks) -> None:
        """Rewrite the checkpoints before returning, if they may list `key`. Raises OSError."""
        if self._has(key):
            self._checkpoints.rewrite_now(marks)
            self._rewritten(next(self._numbers))
            self._has_failed = False

    def delays(self, key: tuple[str, int], steps: StepRunner, marks_of: Callable[[Logs], Marks]) -> bool:
        """Return whether creating this log should wait for a rewrite, which is then under way."""
        if not self._has(key) or len(self._logs) <= INLINE_LOGS_MAX or self._has_failed:
            return False
        if self._waiting is None:
            self._waiting = {}
            steps.run(self._rewrite(marks_of))
        return self._waiting is not None

    def when_rewritten(self, then: Callable[[], None]) -> None:
        """After `delays` has returned True, call back when it is time to ask again."""
        assert self._waiting is not None
        self._waiting[then] = None

    def _rewrite(self, marks_of: Callable[[Logs], Marks]) -> Steps[None]:
        began = next(self._numbers)
        is_written = False
        try:
            is_written = yield from self._checkpoints.rewrite_in_steps(marks_of)
        except Exception:
            log.exception("internal error while rewriting the checkpoints")
        if is_written:
            self._rewritten(began)
        self._has_failed = not is_written
        waiting, self._waiting = self._waiting, None
        for then in waiting or ():
            then()

    def _rewritten(self, began: int) -> None:
        self.listed = {key: number for key, number in self.listed.items() if number > began}
        if self._unlisted < began:
            self._unlisted = 0
