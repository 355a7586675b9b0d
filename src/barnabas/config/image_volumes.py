"""Chooses the container image's log directory, and refuses one that would hide or lose data.

A compose file for another Kafka image mounts its data where that image looks for it. The one directory that
holds data is used, or else the volume that is meant for it. Where that is ambiguous, startup stops.
"""

import logging
import os
import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final

from barnabas.config.sources import ReadText, SettingsError, may_exist

_log = logging.getLogger(__name__)

ListDir = Callable[[str], list[str]]

_DATA_DIR_OF_MOUNT: Final = {
    "/var/lib/kafka/data": "/var/lib/kafka/data",
    "/var/lib/kafka": "/var/lib/kafka/data",
    "/bitnami/kafka/data": "/bitnami/kafka/data",
    "/bitnami/kafka": "/bitnami/kafka/data",
    "/bitnami": "/bitnami/kafka/data",
    "/tmp/kraft-combined-logs": "/tmp/kraft-combined-logs",
    "/tmp/kafka-logs": "/tmp/kafka-logs",
    "/kafka/data": "/kafka/data",
    "/kafka": "/kafka/data",
}
_LOG_DIR_NAME: Final = r"data|k(afka|raft)[\w-]*[_-](logs|data)[^/]*"
"""It includes wurstmeister's kafka-logs-HOST."""

_DATA_MOUNT: Final = rf"/bitnami|(/var/lib|/bitnami|/mnt)?/kafka|(/.*)?/({_LOG_DIR_NAME})"
"""Where compose files mount a volume for the broker's data."""

_IN_NEW_VOLUME: Final = r"\..*|lost\+found|data|kafka"
"""What a file system, version control or the image's own folders put into a volume."""


class Volumes:
    """The container's mounts.

    Args:
        own: the image's own log directory. A volume without a name is created for it.
    """

    def __init__(self, own: str, read_text: ReadText, list_dir: ListDir) -> None:
        self._own = own
        self._read_text = read_text
        self._list_dir = list_dir
        rows = [row for row in self._table("/proc/self/mounts") if len(row) > 1 and row[1] != "/"]
        self.mounts = sorted({row[1] for row in rows})
        self._writable = {row[1] for row in rows if "ro" not in "".join(row[3:4]).split(",")}
        self._in_memory = {row[1] for row in rows if row[2:3] == ["tmpfs"]}

    def _table(self, path: str) -> list[list[str]]:
        try:
            lines = self._read_text(path).splitlines()
        except OSError:
            return []
        return [[field.replace(r"\040", " ") for field in line.split(" ")] for line in lines]

    def default_log_dir(self) -> str:
        """Return the log directory of a broker that sets none. Raises SettingsError if that is ambiguous."""
        known = [mount for mount in _DATA_DIR_OF_MOUNT if mount in self.mounts]
        holding = [self._own] if self._holds_data(self._own) else []
        holding += [path for mount in known for path in self._data_in(mount)]
        if holding:
            return _only_one(holding)
        if writable := [mount for mount in known if mount in self._writable]:
            return _DATA_DIR_OF_MOUNT[writable[0]]
        others = [] if self._is_own_mounted_by_user() else self._data_volumes()
        if holding := [path for mount in others for path in self._data_in(mount)]:
            return _only_one(holding)
        if others:
            raise SettingsError(
                f"the data would be in {self._own}, and not in the volume of {others[0]}, so it may be lost "
                f"with the container. Set KAFKA_LOG_DIRS={others[0]}, or KAFKA_LOG_DIRS={self._own} if that "
                "volume is for something else"
            )
        return self._own

    def check_used(self, log_dirs: Sequence[str], metadata_dir: str | None, *, is_temporary: bool) -> None:
        """Raise SettingsError if a directory is on no volume while a data volume is unused."""
        paths = [os.path.realpath(path) for path in (*log_dirs, metadata_dir) if path]
        unused = [mount for mount in self.mounts if not any(_is_in(path, mount) for path in paths)]
        bare = [path for path in paths if not any(_is_in(path, mount) for mount in self.mounts)]
        if bare and not is_temporary and not self._holds_default_data(bare[0]):
            own = [self._own] if self._is_own_mounted_by_user() else []
            for mount in (mount for mount in (*own, *self._data_volumes()) if mount in unused):
                target = next(iter(self._data_in(mount)), _DATA_DIR_OF_MOUNT.get(mount, mount))
                move = "Move its data there, and set" if self._holds_data(bare[0]) else "Set"
                variable = "METADATA_LOG_DIR" if bare[0] not in paths[: len(log_dirs)] else "LOG_DIRS"
                raise SettingsError(
                    f"{bare[0]} is on no volume, so its data would be lost with the container, and the "
                    f"volume of {mount} is not used. {move} KAFKA_{variable}={target}, or mount a volume on "
                    f"{bare[0]}"
                )
        for mount in unused:
            if re.fullmatch(_DATA_MOUNT, mount):
                _log.warning(
                    "the volume of %s is not used for data, which is in %s; "
                    "to use it, move the data and set log.dirs",
                    mount,
                    log_dirs[0],
                )

    def _holds_default_data(self, path: str) -> bool:
        return path == self._own and self._holds_data(path)

    def _data_volumes(self) -> list[str]:
        """Return the volumes that are meant for a broker's data, and so have no other files."""
        return [
            mount
            for mount in sorted(self._writable - self._in_memory)
            if re.fullmatch(_DATA_MOUNT, mount)
            and (self._data_in(mount) or all(re.fullmatch(_IN_NEW_VOLUME, one) for one in self._list(mount)))
            and not os.path.isfile(mount)
        ]

    def _is_own_mounted_by_user(self) -> bool:
        """Container engines name the volume that they create for the image with 64 hexadecimal digits."""
        sources = [row[3] for row in self._table("/proc/self/mountinfo") if row[4:5] == [self._own]]
        return bool(sources) and not re.search("[0-9a-f]{64}", sources[-1])

    def _data_in(self, mount: str) -> list[str]:
        """Return the log directories with data in a volume."""
        if self._holds_data(mount):
            return [mount]
        below = [f"{mount}/{name}" for name in sorted(self._list(mount)) if re.fullmatch(_LOG_DIR_NAME, name)]
        paths = dict.fromkeys([_DATA_DIR_OF_MOUNT.get(mount, mount), *below])
        return [path for path in paths if self._holds_data(path)]

    def _holds_data(self, path: str) -> bool:
        return may_exist(f"{path}/meta.properties", self._read_text)

    def _list(self, path: str) -> list[str]:
        with suppress(OSError):
            return self._list_dir(path)
        return []


def _is_in(path: str, mount: str) -> bool:
    return f"{path}/".startswith(f"{mount}/")


def _only_one(holding: Sequence[str]) -> str:
    first = holding[0]
    for other in holding:
        with suppress(OSError):
            if os.path.samefile(first, other):  # one volume with two mount points
                continue
        if other != first:
            raise SettingsError(
                f"both {first} and {other} hold a broker's data; set KAFKA_LOG_DIRS to the one to use"
            )
    return first
