"""The lock that keeps a second broker, Barnabas or Apache Kafka, out of a directory.

A JVM takes a POSIX record lock, so ours must conflict with one. Only one kind of lock is ever taken: on NFS,
SMB and macOS, flock(2) and record locks interact, and a process that takes both can lock itself out.
"""

import errno
import logging
import os
import struct
import sys
import threading
from collections.abc import Callable
from contextlib import ExitStack

from barnabas.system import features

if sys.platform == "win32":
    from barnabas.system import windows
else:
    import fcntl

_log = logging.getLogger(__name__)

# A record lock belongs to the process and ends when any descriptor of the file is closed, so a second
# broker in this process must be turned away before it opens the file.
_held: set[tuple[int, int]] = set()
_held_lock = threading.Lock()


def lock_file(path: str, mode: int) -> tuple[int, ExitStack] | None:
    """Create and lock a file; return its descriptor and an ExitStack that unlocks it, or None if in use.

    Raises:
        OSError: the file cannot be opened, or no lock is available.
    """
    with _held_lock, ExitStack() as release:
        if os.path.exists(path) and _identity(path) in _held:
            return None
        fd = os.open(path, os.O_RDWR | os.O_CREAT | features.O_BINARY, mode)
        after_close = release.enter_context(ExitStack())
        release.callback(os.close, fd)
        identity = _identity(fd)
        acquired = _try_lock(fd)
        if acquired is None:
            import tempfile  # noqa: PLC0415 - slow to import

            local = f"{tempfile.gettempdir()}/barnabas-{identity[0]}-{identity[1]}.lock"
            local_fd = os.open(local, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, mode)
            release.callback(os.close, local_fd)
            acquired = _try_lock(local_fd)
            if acquired is None:
                raise OSError(errno.ENOLCK, "the file system does not support locks", path)
            _log.warning(
                "%s cannot be locked; %s keeps out only Barnabas on this machine, so start no other broker "
                "on that directory",
                path,
                local,
            )
        if not acquired:
            return None
        _held.add(identity)
        after_close.callback(_held.discard, identity)
        return fd, release.pop_all()


def _identity(file: str | int) -> tuple[int, int]:
    status = os.stat(file)
    return status.st_dev, status.st_ino


def _lock_description(fd: int, _flags: int) -> None:
    """Take an open file description lock, which survives if other code here opens and closes the file."""
    # Linux's `struct flock` starts with the lock type; zeros in the other fields mean the whole file.
    fcntl.fcntl(fd, features.F_OFD_SETLK, struct.pack("h62x", fcntl.F_WRLCK))


def _try_lock(fd: int) -> bool | None:
    """Return whether the first supported kind of lock was acquired; None if none is supported."""
    if sys.platform == "win32":
        return windows.lock(fd)
    kinds: list[Callable[[int, int], object]] = [_lock_description, fcntl.lockf, fcntl.flock]
    for lock in kinds if features.F_OFD_SETLK else kinds[1:]:
        try:
            lock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as error:
            if error.errno in (errno.EAGAIN, errno.EACCES):
                return False
            if error.errno != errno.ENOLCK and error.errno not in features.REFUSED:
                raise
        else:
            return True
    return None


def lock_shared(fd: int) -> None:
    """Wait for a shared lock among our own processes, which lasts until the descriptor is closed."""
    if sys.platform == "win32":
        windows.lock(fd, is_shared=True, waits=True)
    else:
        fcntl.flock(fd, fcntl.LOCK_SH)


def try_exclusive_lock(fd: int) -> bool:
    """Take the lock that excludes `lock_shared`; return False if somebody holds that."""
    if sys.platform == "win32":
        return windows.lock(fd)
    try:
        fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True
