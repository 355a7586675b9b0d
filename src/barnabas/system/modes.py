"""The modes of files and folders that hold records or secrets: closed to other users, whatever the umask.

Each call that creates one passes the mode. Changing the umask instead would also affect the program that
embeds Barnabas, and the user's commands that it runs. A stricter umask still applies.
"""

import os
import stat
import sys
from typing import Final

FILE_MODE: Final = 0o640
FOLDER_MODE: Final = 0o770

_OTHERS_READ: Final = stat.S_IROTH | stat.S_IXOTH


def closed_opener(path: str, flags: int) -> int:
    """The `opener` for a call of `open` that may create its file."""
    return os.open(path, flags, FILE_MODE)


def copy_closed(source: str, target: str) -> None:
    """Copy a file with its times, but not its mode, which may be open. Raises OSError."""
    import shutil  # noqa: PLC0415 - slow to import

    status = os.stat(source)
    open(target, "wb", opener=closed_opener).close()
    shutil.copyfile(source, target)
    os.utime(target, ns=(status.st_atime_ns, status.st_mtime_ns))


def close_folder(path: str) -> bool:
    """Close a folder of this user that a usual umask left open to others; return whether that changed it.

    No usual umask lets others write, or only enter, so such a mode is the operator's choice and stays.

    Raises:
        OSError: the folder is missing, or its mode cannot be changed.
    """
    if sys.platform == "win32":
        return False
    status = os.stat(path)
    if status.st_uid != os.geteuid() or status.st_mode & stat.S_IRWXO != _OTHERS_READ:
        return False
    os.chmod(path, stat.S_IMODE(status.st_mode) & ~stat.S_IRWXO)
    return not os.stat(path).st_mode & stat.S_IRWXO  # a volume without modes may ignore the call
