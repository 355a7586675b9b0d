"""Delays the syncs of a running broker, with load/slow_sync.c."""

import struct
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from benchmarks.compare.native import compiled

_DELAY_FILE = "sync-delay"


def command_prefix(directory: Path) -> list[str]:
    """Return the start of a command line for the broker in `directory`. Its syncs are not delayed yet."""
    (directory / _DELAY_FILE).write_bytes(bytes(4))
    return ["env", f"LD_PRELOAD={compiled('slow_sync')}", f"SYNC_DELAY_FILE={directory / _DELAY_FILE}"]


@contextmanager
def delayed_syncs(directory: Path, delay_ms: int) -> Iterator[None]:
    # Truncating the file would crash the broker, which has it mapped.
    with (directory / _DELAY_FILE).open("r+b", buffering=0) as file:
        file.write(struct.pack("I", delay_ms * 1000))
        try:
            yield
        finally:
            file.seek(0)
            file.write(bytes(4))
