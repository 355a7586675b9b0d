"""Progress on standard error: a live line at a terminal, and a final summary."""

import sys
import time
from collections.abc import Callable

from barnabas.base.quantities import counted, size_text

_INTERVAL_S = 0.2


class Progress:
    """Counts records and bytes, and prints progress lines that start with `verb`, such as "produced"."""

    def __init__(
        self, verb: str, *, quiet: bool = False, now_s: Callable[[], float] = time.monotonic
    ) -> None:
        self._verb = verb
        self._quiet = quiet
        self._now_s = now_s
        self._live = not quiet and sys.stderr.isatty()
        self._began = now_s()
        self._shown_at = self._began
        self._shown = False
        self.records = 0
        self.bytes = 0

    @property
    def seconds(self) -> float:
        return self._now_s() - self._began

    @property
    def records_read(self) -> int:
        return self.records

    def add(self, size_bytes: int) -> None:
        """Count one record, and redraw the terminal's progress line if due."""
        self.records += 1
        self.bytes += size_bytes
        if self._live:
            self._draw_if_due()

    def _draw_if_due(self) -> None:
        if self._now_s() - self._shown_at >= _INTERVAL_S:
            self._shown_at = self._now_s()
            self._shown = True
            draw(self.text())

    def text(self) -> str:
        """Return `verb N records, SIZE, in T s, RATE`."""
        seconds = self.seconds
        rate = f", {size_text(int(self.bytes / seconds))}/s" if seconds >= _INTERVAL_S else ""
        records = counted(self.records, "record")
        return f"{self._verb} {records}, {size_text(self.bytes)}, in {seconds:.2f} s{rate}"

    def clear(self) -> None:
        """Erase the progress line, so that other output begins at the start of a line."""
        if self._shown:
            self._shown = False
            draw("")

    def stop_drawing(self) -> None:
        """Erase the progress line for good, because another program may now write to the terminal."""
        self.clear()
        self._live = False

    def finish(self) -> None:
        self.clear()
        if not self._quiet:
            sys.stderr.write(self.text() + "\n")
            sys.stderr.flush()


class SearchProgress(Progress):
    """Counts the matches of a search as its `records`, and also all the records that it has read."""

    def __init__(self, *, quiet: bool = False, now_s: Callable[[], float] = time.monotonic) -> None:
        super().__init__("read", quiet=quiet, now_s=now_s)
        self.misses = 0

    @property
    def records_read(self) -> int:
        return self.records + self.misses

    def add_misses(self, count: int) -> None:
        self.misses += count
        if self._live:
            self._draw_if_due()

    def text(self) -> str:
        read = counted(self.records_read, "record")
        return f"read {read} and matched {self.records:,}, in {self.seconds:.2f} s"


def draw(text: str) -> None:
    """Replace the progress line, if standard error is a terminal."""
    if sys.stderr.isatty():
        sys.stderr.write(f"\r\x1b[K{text}")
        sys.stderr.flush()
