"""Limits repeated log messages, so that hostile peers cannot fill the disk.

Messages are counted by format string, which bounds the memory. The first message of a later period reports
how many were suppressed.
"""

import logging
from collections.abc import Callable

LINES_PER_PERIOD_MAX = 20
PERIOD_MS = 60_000


class LogThrottle:
    """Limits each format string to LINES_PER_PERIOD_MAX log lines per PERIOD_MS."""

    __slots__ = ("_counts", "_now_ms", "_period_start_ms")

    def __init__(self, now_ms: Callable[[], int]) -> None:
        self._now_ms = now_ms
        self._period_start_ms = now_ms()
        self._counts: dict[str, int] = {}

    def warning(self, logger: logging.Logger, message: str, *args: object) -> None:
        if self._admit(logger, message):
            logger.warning(message, *args)

    def exception(self, logger: logging.Logger, message: str, *args: object) -> None:
        """Log at ERROR with the current traceback, within the limit."""
        if self._admit(logger, message):
            logger.exception(message, *args)

    def _admit(self, logger: logging.Logger, message: str) -> bool:
        now_ms = self._now_ms()
        if now_ms - self._period_start_ms >= PERIOD_MS:
            for cause, count in self._counts.items():
                if count > LINES_PER_PERIOD_MAX:
                    logger.warning("Suppressed %d messages like: %s", count - LINES_PER_PERIOD_MAX, cause)
            self._counts.clear()
            self._period_start_ms = now_ms
        count = self._counts[message] = self._counts.get(message, 0) + 1
        return count <= LINES_PER_PERIOD_MAX
