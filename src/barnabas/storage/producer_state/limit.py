"""Bounds the producer ids that all logs remember together (producer.id.max.count).

A new id is refused; a known one is never dropped early, because its retries would become duplicates.
"""

import logging
from collections.abc import Callable
from typing import Final

from barnabas.base.clock import Clock
from barnabas.base.errors import ApiError, ErrorCode

_log = logging.getLogger(__name__)

_COUNT_INTERVAL_MS: Final = 5000


class ProducerLimit:
    """Enforces producer.id.max.count over all logs, with an estimate that is recounted periodically.

    Args:
        count: returns the true number; it visits every log.
    """

    def __init__(self, count_max: int, count: Callable[[], int], clock: Clock) -> None:
        self._count_max = count_max
        self._count = count
        self._clock = clock
        self._estimate = 0
        self._count_from_ms = 0

    def admit(self) -> None:
        """Count a producer id that is new to a partition, or raise POLICY_VIOLATION at the limit."""
        now_ms = self._clock.monotonic_ms()
        if now_ms >= self._count_from_ms:
            self._estimate, self._count_from_ms = self._count(), now_ms + _COUNT_INTERVAL_MS
            if self._estimate >= self._count_max:
                _log.warning(
                    "Refusing new producer ids: producer.id.max.count is reached; raise it, or lower "
                    "producer.id.expiration.ms, or reuse producers"
                )
        if self._estimate >= self._count_max:
            raise ApiError(
                ErrorCode.POLICY_VIOLATION,
                "The broker remembers too many producer ids; raise producer.id.max.count, or lower "
                "producer.id.expiration.ms.",
            )
        self._estimate += 1
