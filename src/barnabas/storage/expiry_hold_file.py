"""The file that suspends expiry for a day, after records or configs were put back.

Each line is one hold, such as `partition orders-0 1700000000000`, with the time at which its day began. A
line that names no partition holds the whole broker, and so does an empty file. Commands and operators create
the file in any of a broker's directories, and the broker adds the times, so no day begins before the next
startup. Touching the file begins another day for all its holds.
"""

import re
from collections.abc import Mapping
from contextlib import closing, suppress
from typing import Final

from barnabas.base import broker_files
from barnabas.system.disk import Disk, write_file_durably

HOLD_FILE: Final = broker_files.EXPIRY_HOLD.name
HOLD_MS: Final = 86_400_000
WHOLE_BROKER: Final = ""
"""Stands in the place of a partition's name."""

HOLD_ALL: Final = b"all\n"
"""Unlike an empty file, it still holds the whole broker after someone has appended a partition."""

_LINE: Final = re.compile(r"(?:partition\s+(?P<name>\S+-[0-9]+)(?:\s+|$))?(?P<time>[0-9]{1,20})?")
_BYTES_MAX: Final = 16 * 1024 * 1024
_NEVER_MS: Final = 2**62


def request_hold(disk: Disk, root: str, name: str = WHOLE_BROKER) -> str:
    """Have the next broker suspend a partition's expiry, and return the file's path. Raises OSError."""
    path = f"{root}/{HOLD_FILE}"
    if name == WHOLE_BROKER:
        write_file_durably(disk, path, HOLD_ALL)
    else:
        write_holds(
            disk, path, (read_holds(disk, path, _NEVER_MS) if disk.exists(path) else {}) | {name: None}
        )
    return path


def write_holds(disk: Disk, path: str, holds: Mapping[str, int | None]) -> None:
    """Replace the file. Raises OSError."""
    lines = []
    for name, at_ms in holds.items():
        words = ["partition", name] if name else []
        if at_ms is not None:
            words.append(str(at_ms))
        lines.append(f"{' '.join(words) or 'all'}\n")
    write_file_durably(disk, path, "".join(lines).encode())
    if times_ms := [at_ms for at_ms in holds.values() if at_ms is not None]:
        with suppress(OSError):  # the write then counts as a touch
            disk.set_mtime_ms(path, min(times_ms))


def read_holds(disk: Disk, path: str, now_ms: int) -> dict[str, int | None]:
    """Return when each hold began, or None if no broker has seen it yet. Raises OSError.

    A time far in the future does not count, because a wrong clock must not suspend expiry for years.
    """
    with closing(disk.open_readonly(path)) as file:
        content = bytes(file.read_at(0, file.size())) if file.size() <= _BYTES_MAX else b""
    holds: dict[str, int | None] = {}
    touched_ms = disk.mtime_ms(path)
    for line in filter(None, map(str.strip, content.decode("ascii", "replace").splitlines())):
        name, time = found.groups() if (found := _LINE.fullmatch(line)) else (None, None)
        times_ms = (int(time), touched_ms) if time else ()
        holds[name or WHOLE_BROKER] = max((one for one in times_ms if one < now_ms + HOLD_MS), default=None)
    return holds or {WHOLE_BROKER: None}


def hold_notice(path: str, name: str = WHOLE_BROKER) -> str:
    """Return what a command tells the operator after `request_hold`."""
    where = f"in {name}, " if name else ""
    return (
        f"{where}nothing expires for a day after the next startup, so check retention.ms and watch the disk "
        f"space; to end that sooner, delete {path}"
    )
