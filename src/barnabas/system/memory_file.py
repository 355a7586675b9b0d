"""Files without a name, for libraries that take only a path. On Linux they need no disk and no folder."""

import os
import tempfile
from typing import IO

from barnabas.system import features


def unnamed_file(content: bytes, folder: str | None = None) -> IO[bytes]:
    """Return a file with `content`, in memory unless a `folder` is given. Raises OSError."""
    descriptor = memory_descriptor("barnabas") if folder is None and features.IS_LINUX else -1
    if descriptor >= 0:
        file: IO[bytes] = open(descriptor, "r+b")  # noqa: SIM115 - the caller closes it
    else:
        file = tempfile.TemporaryFile(dir=folder)  # noqa: SIM115
    try:
        file.write(content)
        file.seek(0)  # this also flushes
        open(path_of(file), "r+b").close()
    except OSError:
        file.close()
        raise
    return file


def path_of(file: IO[bytes]) -> str:
    """Return a path that opens the file. On Linux it is also right in a child process."""
    if features.IS_LINUX:
        return f"/proc/{os.readlink('/proc/self')}/fd/{file.fileno()}"
    return f"/dev/fd/{file.fileno()}"


def memory_descriptor(name: str) -> int:
    """Return the descriptor of a new file in memory, or -1. Only for Linux."""
    import ctypes  # noqa: PLC0415 - conda-forge's Python, which bundles use, lacks os.memfd_create

    create = getattr(ctypes.CDLL(None), "memfd_create", None)
    close_on_exec = 1
    return int(create(name.encode(), close_on_exec)) if create else -1
