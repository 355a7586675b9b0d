"""Finds the entries of a log directory that the table of the broker's files lacks."""

import re

from barnabas.base import broker_files
from barnabas.base.broker_files import Place, kind_of
from barnabas.system.disk import Disk

_LOG_DIRECTORIES = {
    broker_files.METADATA_LOG: Place.METADATA_LOG,
    broker_files.PARTITION_LOG: Place.PARTITION,
    broker_files.FUTURE_LOG: Place.PARTITION,
    broker_files.DELETED_LOG: Place.PARTITION,
    broker_files.STRAY_LOG: Place.PARTITION,
}


def is_declared(name: str, place: Place) -> bool:
    """Whether a name has a kind, and so has the name from which a suffix such as `.tmp` was made."""
    kind = kind_of(name, place)
    if kind is None or not kind.name.startswith("<name>.") or kind in _LOG_DIRECTORIES:
        return kind is not None
    original = re.sub(r"(\.[0-9]+)?" + re.escape(kind.suffix) + "$", "", name)
    return name.endswith(".repair.deleted") or is_declared(original, place)


def undeclared_files(disk: Disk, path: str, place: Place = Place.ROOT) -> list[str]:
    found = []
    for name in disk.list_dir(path):
        inner = _LOG_DIRECTORIES.get(kind_of(name, place))
        if not is_declared(name, place) or (inner and not disk.is_dir(f"{path}/{name}")):
            found.append(f"{path}/{name}")
        elif inner:
            found += undeclared_files(disk, f"{path}/{name}", inner)
    return found
