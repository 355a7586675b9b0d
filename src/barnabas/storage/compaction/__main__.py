"""The compaction process: `python -m barnabas.storage.compaction`, started by `cleaning_process`.

It reads a task from standard input, and writes progress lines and then the result to standard output. If the
broker exits, so does this process, without deleting anything: another broker may own the directory by then,
and its startup removes incomplete files.
"""

import sys

from barnabas.base.clock import SystemClock, sleep_ms
from barnabas.storage.compaction.cleaning import InProcessCleaning
from barnabas.storage.compaction.task import CleaningProgress
from barnabas.storage.compaction.task_json import decode_task, encode_progress, encode_result
from barnabas.system.child_process import be_humble, read_message, write_line
from barnabas.system.disk import OsDisk

NICENESS = 10
"""On a shared CPU the broker gets nine tenths. Compaction must not starve, or the log would grow forever."""

PROGRESS_INTERVAL_MS = 250


def tell(line: bytes) -> None:
    """Send a line to the broker, or exit if it is gone."""
    try:
        write_line(line)
    except BrokenPipeError:
        sys.exit(1)


def main() -> None:
    """Compact one log."""
    be_humble(NICENESS)
    clock = SystemClock()
    reported_ms = clock.monotonic_ms()

    def on_progress(progress: CleaningProgress) -> None:
        nonlocal reported_ms
        now_ms = clock.monotonic_ms()
        if now_ms - reported_ms >= PROGRESS_INTERVAL_MS:
            reported_ms = now_ms
            tell(encode_progress(progress))

    task = decode_task(read_message())
    result = InProcessCleaning(task, OsDisk(), clock, sleep_ms, on_progress).run()
    tell(encode_result(result))


if __name__ == "__main__":
    main()
