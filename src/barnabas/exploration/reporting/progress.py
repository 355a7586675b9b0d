"""Shows an exploration's progress as a single status line, instead of printing a line for each run."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from typing import Final, TextIO

from barnabas.testing.processes import now_s

_LOG_INTERVAL_S: Final = 30
"""How often progress is logged without a terminal. Some CI systems end a job that stays silent."""


class ProgressLine:
    """Shows an exploration's progress by overwriting one line of the terminal.

    Without a terminal, it prints a new line at most once per `_LOG_INTERVAL_S`.
    """

    def __init__(self, show: Callable[[str], None], terminal: TextIO | None) -> None:
        self._show, self._terminal = show, terminal
        self._shown_s, self._width = now_s(), 0

    def update(self, text: str) -> None:
        if self._terminal:
            self._rewrite(self._terminal, text[: shutil.get_terminal_size().columns - 1])
        elif now_s() > self._shown_s + _LOG_INTERVAL_S:
            self._shown_s = now_s()
            self._show(text)

    def close(self) -> None:
        if self._terminal and self._width:
            self._rewrite(self._terminal, "")

    def _rewrite(self, terminal: TextIO, text: str) -> None:
        start = "\r" if self._width else "\n"  # the test runner may have begun a line
        terminal.write(f"{start}{text.ljust(self._width)}\r")
        terminal.flush()
        self._width = len(text)
