"""Priorities for systemd's journal, which reads `<N>` at the start of a line and otherwise assumes info."""

import logging
import os
import sys
from contextlib import suppress
from typing import Final

_STDERR: Final = 2
_PREFIXES: Final = {logging.WARNING: "<4>", logging.ERROR: "<3>", logging.CRITICAL: "<2>"}


def is_journal() -> bool:
    """Whether standard error is the journal. A process with redirected output inherits the variable too."""
    if named := os.environ.get("JOURNAL_STREAM"):
        with suppress(OSError):
            stream = os.fstat(_STDERR)
            return named == f"{stream.st_dev}:{stream.st_ino}"
    return False


def with_priority(text: str, level: int) -> str:
    """Return text for standard error. In the journal, each line gets the priority of a logging level."""
    if level not in _PREFIXES or not is_journal():
        return text
    return "\n".join(_PREFIXES[level] + line for line in text.split("\n"))


class PriorityFormatter(logging.Formatter):
    """Gives a record's priority to its message and its traceback."""

    def format(self, record: logging.LogRecord) -> str:
        return with_priority(super().format(record), record.levelno)


def log_to_stderr(formatter: PriorityFormatter, level: int) -> None:
    """Set up the root logger. In the journal, an uncaught exception is logged too, so it has a priority."""
    handler = logging.StreamHandler(sys.stderr)
    handler.setFormatter(formatter)
    logging.basicConfig(level=level, handlers=[handler])
    if is_journal():
        sys.excepthook = lambda *error: logging.root.critical("internal error", exc_info=error)
