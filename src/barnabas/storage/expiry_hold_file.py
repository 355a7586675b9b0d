"""The file that suspends expiry for a day, after records or configs were put back.

Commands and operators create it empty, in any of a broker's directories. The broker then writes into it when
the day began, so the day does not begin before the next startup. Touching the file begins another day.
Apache Kafka and earlier releases ignore it.
"""

from contextlib import closing
from typing import Final

from barnabas.system.disk import Disk, write_file_durably

HOLD_FILE: Final = "barnabas-expiry-hold"
HOLD_MS: Final = 86_400_000


def request_hold(disk: Disk, root: str) -> str:
    """Have the next broker on this directory suspend expiry, and return the file's path. Raises OSError."""
    path = f"{root}/{HOLD_FILE}"
    write_file_durably(disk, path, b"")
    return path


def note_beginning(disk: Disk, path: str, now_ms: int) -> None:
    write_file_durably(disk, path, b"%d\n" % now_ms)


def read_beginning_ms(disk: Disk, path: str, now_ms: int) -> int | None:
    """Return when the hold began, or None if no broker has seen the file yet. Raises OSError.

    A time far in the future does not count, because a wrong clock must not suspend expiry for years.
    """
    with closing(disk.open_readonly(path)) as file:
        content = bytes(file.read_at(0, 20)).strip()
    times_ms = (int(content), disk.mtime_ms(path)) if content.isdigit() else ()
    return max((one for one in times_ms if one < now_ms + HOLD_MS), default=None)


def hold_notice(path: str) -> str:
    """Return what a command tells the operator after `request_hold`."""
    return (
        "nothing expires for a day after the next startup, so check retention.ms and watch the disk space; "
        f"to end that sooner, delete {path}"
    )
