"""Closes connections whose stalled responses keep the disk space of deleted segments in use.

Apache Kafka closes a segment when it unlinks it, which breaks every response that still needs it. Here a
response leases its files, so a slow reader finishes, and only one that takes nothing is disconnected.
"""

import logging
import os
from collections.abc import Iterable
from functools import cache
from typing import Final

from barnabas.net.connection import Connection
from barnabas.net.log_throttle import LogThrottle
from barnabas.system.region import LeasedFile

log = logging.getLogger(__name__)

CHECK_INTERVAL_MS: Final = 10_000
STALL_MS: Final = 50_000
"""With one interval, this is the default of file.delete.delay.ms."""


def close_stalled(blocked: Iterable[Connection], now_ms: int, throttle: LogThrottle) -> None:
    is_unlinked = cache(_is_unlinked)
    for connection in blocked:
        if not connection.is_idle_since(now_ms - STALL_MS):
            continue
        if any(map(is_unlinked, connection.leased_files())):
            reason = "its response has stalled, and keeps a deleted segment open"
            throttle.warning(log, "Closing connection %s: %s", connection.id, reason)
            connection.close(reason)


def _is_unlinked(leased: LeasedFile) -> bool:
    try:
        return os.fstat(leased.file.fileno()).st_nlink == 0
    except OSError:
        return False  # sending reports the error
