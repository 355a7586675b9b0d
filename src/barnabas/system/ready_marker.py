"""Shows other processes of a container that a broker has finished its startup. Only for Linux.

The marker is an open file in memory, so it needs no writable folder and cannot outlive a killed broker.
"""

import os
import sys
from contextlib import suppress
from pathlib import Path
from typing import Final

from barnabas.system.memory_file import memory_descriptor

_NAME: Final = "barnabas-ready"


def set_ready_marker(socket_path: str) -> None:
    """Mark this process as ready until it ends. `socket_path` is its admin socket, or "" without one."""
    if sys.platform == "linux":
        os.write(memory_descriptor(_NAME), os.fsencode(socket_path))


def read_ready_marker(process: Path) -> str | None:
    """Return the socket path of the process with this /proc folder, or None if it is not ready."""
    for descriptor in (process / "fd").iterdir():
        with suppress(FileNotFoundError):  # closed meanwhile
            if os.readlink(descriptor).startswith(f"/memfd:{_NAME}"):
                return os.fsdecode(descriptor.read_bytes())
    return None
