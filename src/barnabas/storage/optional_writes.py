"""Reports the failure of a write or sync on which no acknowledged record depends."""

import logging
from collections.abc import Iterator
from contextlib import contextmanager

_log = logging.getLogger(__name__)


@contextmanager
def warning_on_failure(action: str) -> Iterator[None]:
    """Log an OSError instead of raising it. `action` completes "cannot ...". Any thread may use it."""
    try:
        yield
    except OSError as error:
        _log.warning("cannot %s: %s; check that disk", action, error)
