"""The compaction process: `python -m barnabas.storage.compaction`, started by `cleaning_process`.

It reads tasks from standard input, and for each writes progress lines and then the result to standard output.
If the broker exits, so does this process, without deleting anything: another broker may own the directory by
then, and its startup removes incomplete files.
"""

import sys

from barnabas.base.clock import SystemClock, sleep_ms
from barnabas.storage.compaction.cleaning import InProcessCleaning
from barnabas.storage.compaction.task import CleaningProgress
from barnabas.storage.compaction.task_json import decode_task, encode_progress, encode_result
from barnabas.system.child_process import lower_priority, read_messages, write_line
from barnabas.system.disk import OsDisk

NICENESS = 10
"""On a shared CPU the broker gets nine tenths. Compaction must not starve, or the log would grow forever."""

PROGRESS_INTERVAL_MS = 250


def send(line: bytes) -> None:
    """Send a line to the broker, or exit if it is gone."""
    try:
        write_line(line)
    except BrokenPipeError:
        sys.exit(1)


def main() -> None:
    clock = SystemClock()
    reported_ms = clock.monotonic_ms()

    def on_progress(progress: CleaningProgress) -> None:
        nonlocal reported_ms
        now_ms = clock.monotonic_ms()
        if now_ms - reported_ms >= PROGRESS_INTERVAL_MS:
            reported_ms = now_ms
            send(encode_progress(progress))

    for task in map(decode_task, read_messages()):
        if not task.is_small:
            lower_priority(NICENESS)  # cannot be undone, so the broker ends the process afterwards
        send(encode_result(InProcessCleaning(task, OsDisk(), clock, sleep_ms, on_progress).run()))


if __name__ == "__main__":
    main()
