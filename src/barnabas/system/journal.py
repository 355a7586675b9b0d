"""Priorities for systemd's journal, which reads `<N>` at the start of a line and otherwise assumes info."""

import logging
import os
import sys
import threading
from contextlib import suppress
from typing import Final

_STDERR: Final = 2
_PREFIXES: Final = {logging.WARNING: "<4>", logging.ERROR: "<3>", logging.CRITICAL: "<2>"}
_INFO_PREFIX: Final = "<6>"
_LINE_CHARS_MAX: Final = 8_000
"""These fit journald's default LineMax of 48 KiB, after which it begins a new line. An escaped surrogate
takes six bytes."""


def is_journal() -> bool:
    """Whether standard error is the journal. A process with redirected output inherits the variable too."""
    if named := os.environ.get("JOURNAL_STREAM"):
        with suppress(OSError):
            stream = os.fstat(_STDERR)
            return named == f"{stream.st_dev}:{stream.st_ino}"
    return False


def with_priority(text: str, level: int) -> str:
    """Return text for standard error. In the journal, each line gets the priority of a logging level.

    journald also ends a line at NUL and at a maximum length. The text after either must not choose its own
    priority, so NUL is escaped and long lines are split.
    """
    if not is_journal():
        return text
    lines = []
    for whole in text.replace("\0", "\\x00").split("\n"):
        for start in range(0, max(len(whole), 1), _LINE_CHARS_MAX):
            line = whole[start : start + _LINE_CHARS_MAX]
            if level in _PREFIXES:
                line = _PREFIXES[level] + line
            elif line.lstrip().startswith("<"):
                line = _INFO_PREFIX + line
            lines.append(line)
    return "\n".join(lines)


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
        sys.excepthook = lambda *error: logging.root.critical(
            "internal error; please report this", exc_info=error
        )
        threading.excepthook = _log_thread_crash


def _log_thread_crash(crash: threading.ExceptHookArgs) -> None:
    if crash.exc_type is not SystemExit:
        name = crash.thread.name if crash.thread else "unknown"
        logging.root.critical(
            "internal error in thread %s; please report this", name, exc_info=crash.exc_value
        )
