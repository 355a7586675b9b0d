"""Triggers retention and reports pending log cleanup, for tests that advance the clock."""

from __future__ import annotations

from collections.abc import Iterator

from barnabas.handlers.services import BrokerServices
from barnabas.storage.log import Log
from barnabas.storage.log_cleaner.selection import measure
from barnabas.storage.retention import RetentionRules, expired_by_size, expired_by_time


def pending_cleanup(services: BrokerServices, *, compacts: bool = True) -> Iterator[str]:
    """Start any retention that is due, and roll the old active segments of compacted logs.

    Yield a message for each log that still has cleanup to do.
    """
    logs, now_ms = services.logs, services.timeline.expiry_ms()
    rules = RetentionRules.at_present(
        services.timeline, trusts_future=logs.registry.config.trusts_future_timestamps
    )
    for key, log in list(logs.registry.logs.items()):
        high_watermark = logs.registry.retention_high_watermark(key)
        if high_watermark is None:
            continue
        if log.cleaning is not None:
            yield f"{log.name} is being compacted"
        elif log.config.delete and any(
            find(log, high_watermark, rules) for find in (expired_by_time, expired_by_size)
        ):
            logs.retention.check_soon(key)
            logs.steps.run(logs.retention.expire())
            yield f"{log.name} has expired segments"
        elif log.config.compact and compacts:
            _roll_if_old(log, now_ms)
            found = measure(log, logs.registry.checkpoints.cleaner_offsets.get(key), high_watermark, now_ms)
            if found.is_due(log.config.min_cleanable_dirty_ratio):
                yield f"{log.name} is not compacted yet"


def _roll_if_old(log: Log, now_ms: int) -> None:
    """Roll an active segment that is due, so that it can be compacted without another append."""
    active = log.segments.active
    if active.size and now_ms - active.read_first_timestamp() > log.config.roll_ms:
        log.roll()
