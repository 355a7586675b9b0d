"""What all `.barnabas-*` files of a partition have in common."""

from barnabas.storage.indexes.index_file import read_entries
from barnabas.system.disk import Disk

PREFIX = ".barnabas-"


def read_note(disk: Disk, path: str) -> bytes:
    try:
        return bytes(read_entries(disk, path))
    except FileNotFoundError:
        return b""
