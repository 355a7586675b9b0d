"""The owners of files. Windows has none in this sense, so there these functions change nothing."""

import os
import sys
from typing import NamedTuple

if sys.platform != "win32":
    import grp
    import pwd


class Owner(NamedTuple):
    uid: int
    gid: int


def owner_of(path: str) -> Owner:
    status = os.stat(path)
    return Owner(status.st_uid, status.st_gid)


def is_root() -> bool:
    return sys.platform != "win32" and os.geteuid() == 0


def parse_owner(text: str) -> Owner:
    """Parse USER or USER:GROUP, each a name or a number; by default the user's group. Raises ValueError."""
    if sys.platform == "win32":
        raise ValueError("files have no owner on Windows")
    user, _, group = text.partition(":")
    try:
        uid = int(user) if user.isdecimal() else pwd.getpwnam(user).pw_uid
        if group:
            gid = int(group) if group.isdecimal() else grp.getgrnam(group).gr_gid
        else:
            gid = next((entry.pw_gid for entry in pwd.getpwall() if entry.pw_uid == uid), uid)
    except KeyError as error:
        raise ValueError(f"there is no such user or group: {text}") from error
    if max(uid, gid) >= 2**32 - 1:
        raise ValueError(f"{text} is out of range")
    return Owner(uid, gid)


def user_name(uid: int) -> str:
    """Return a user's name, or the number if it has none."""
    if sys.platform == "win32":
        return str(uid)
    try:
        return pwd.getpwuid(uid).pw_name
    except KeyError:
        return str(uid)


def give(path: str, owner: Owner) -> None:
    """Change the owner of one file or directory, but not through a link. Raises OSError."""
    if sys.platform != "win32":
        os.chown(path, *owner, follow_symlinks=False)


def give_contents(root: str, owner: Owner) -> None:
    """Change the owner of all below a directory. Its contents come first, so the owner cannot swap them."""
    for folder, folders, files in os.walk(root, topdown=False):
        for name in (*files, *folders):
            give(f"{folder}/{name}", owner)
