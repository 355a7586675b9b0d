"""Takes one principal's keys from a keytab, as Java finds them.

MIT's library wants the exact name and, for a named service, the exact key version. Java ignores the letter
case, and falls back to another version. So the library gets a copy with only this principal's keys, under the
configured name, and may try any of them.
"""

import os
import struct
import threading
import zlib
from collections.abc import Iterator, Sequence
from typing import Final

from barnabas.system.memory_file import path_of, unnamed_file

_MAGIC: Final = b"\x05\x02"
_BYTES_MAX: Final = 16 * 1024 * 1024
_KEY_POSITION: Final = 8
"""In an entry's fields: after the name's type and the time of writing."""

Name = Sequence[bytes]
"""A principal's realm, and then its components."""


def _entries(content: bytes) -> Iterator[tuple[Name, bytes]]:
    """Yield each entry's principal and its other fields. Like MIT's library, stop at an incomplete entry."""
    if not content.startswith(_MAGIC):
        raise OSError("the file is not a keytab")
    position = len(_MAGIC)
    while size := int.from_bytes(content[position : position + 4], signed=True):
        entry = content[position + 4 : position + 4 + abs(size)]
        position += 4 + abs(size)
        if position > len(content):
            return
        if size < 0:  # a deleted entry
            continue
        name: list[bytes] = []
        at = 2
        while len(name) <= int.from_bytes(entry[:2]) and at < size:
            end = at + 2 + int.from_bytes(entry[at : at + 2])
            name.append(entry[at + 2 : end])
            at = end
        if at >= size:
            return
        yield name, entry[at:]


def keys_of(content: bytes, principal: Name) -> bytes:
    """Return a keytab with only the principal's keys, or raise OSError if there are none.

    A name in another letter case counts only if the exact one is absent, because it may be another principal.
    """
    entries = list(_entries(content))
    found = [fields for name, fields in entries if list(name) == list(principal)]
    if not found:
        lower = [part.lower() for part in principal]
        found = [fields for name, fields in entries if [part.lower() for part in name] == lower]
    if not found:
        shown = b"/".join(principal[1:]) + b"@" + principal[0]
        raise OSError(f"No key table entry found for {shown.decode(errors='replace')}")
    header = struct.pack(">H", len(principal) - 1)
    header += b"".join(struct.pack(">H", len(part)) + part for part in principal)
    return _MAGIC + b"".join(struct.pack(">i", len(header) + len(one)) + header + one for one in found)


def checksum_of(content: bytes) -> int:
    """Return 24 bits that identify a keytab's keys, even if a script rewrites them before each startup."""
    keys = sorted(fields[_KEY_POSITION:] for _, fields in _entries(content))
    return zlib.crc32(b"".join(keys)) & 0xFFFFFF


def _read(path: str) -> bytes:
    with open(path, "rb") as file:
        return file.read(_BYTES_MAX)


def first_name(path: str) -> Name:
    """Return the principal of a keytab's first entry, or raise OSError."""
    for name, _ in _entries(_read(path)):
        return name
    raise OSError("the keytab is empty")


class PrincipalKeys:
    """A copy of one principal's keys that follows the keytab. Thread-safe. Creating it raises OSError.

    Attributes:
        source: the keytab's path.
        name: the copy's name for MIT's library. It never changes.
    """

    def __init__(self, path: str, principal: Name) -> None:
        self.source, self._principal = path, principal
        self._lock = threading.Lock()
        self._keys = b""
        self._file = unnamed_file(_MAGIC)
        self.name = f"FILE:{path_of(self._file)}"
        self.refresh()

    def __del__(self) -> None:
        if hasattr(self, "_file"):
            self._file.close()

    def refresh(self) -> bytes:
        """Read the keytab again, and return the keys. Raises OSError if it no longer has any."""
        with self._lock:
            keys = keys_of(_read(self.source), self._principal)
            if keys != self._keys:
                with unnamed_file(keys) as copy:  # a login that is reading the old copy keeps it
                    os.dup2(copy.fileno(), self._file.fileno(), inheritable=False)
                self._keys = keys
            return keys
