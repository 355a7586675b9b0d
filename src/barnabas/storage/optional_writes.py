"""Reports the failure of a write or sync on which no acknowledged record depends."""

import errno
import logging
from collections.abc import Iterator
from contextlib import contextmanager

_log = logging.getLogger(__name__)


@contextmanager
def warning_on_failure(action: str, *, only_if_full: bool = False) -> Iterator[None]:
    """Log an OSError instead of raising it. `action` completes "cannot ...". Any thread may use it.

    Args:
        only_if_full: raise any error but that of a full disk.
    """
    try:
        yield
    except OSError as error:
        if only_if_full and error.errno not in (errno.ENOSPC, errno.EDQUOT):
            raise
        _log.warning("cannot %s: %s; check that disk", action, error)
