"""What the offset index and the time index share: sorted entries in memory, and their file (ADR 5).

Each field of the entries is one array, so a lookup is a single bisect. The file has the fields of an entry
side by side, big-endian.
"""

import sys
from abc import ABC, abstractmethod
from array import array
from bisect import bisect_left
from collections.abc import Sequence
from typing import ClassVar, Self

from barnabas.storage.indexes.index_file import read_entries, write_entries
from barnabas.system.disk import Disk

_WORD_BYTES = 4


class SparseIndex(ABC):
    """The base of the offset and time indexes: entries that ascend by offset, relative to `base_offset`."""

    __slots__ = ("_offsets", "_written", "base_offset")

    entry_bytes: ClassVar[int]

    def __init__(self, base_offset: int) -> None:
        self.base_offset = base_offset
        self._offsets = array("I")
        self._written = 0  # how many entries the file has; -1 if it must be rewritten

    @abstractmethod
    def _columns(self) -> Sequence[array[int]]:
        """Return the arrays in the order of an entry's fields."""

    @abstractmethod
    def _count_entries(self, nonzero_count: int, file_bytes: int, /) -> int:
        """Return how many loaded entries are not padding; only zeros follow the first `nonzero_count`."""

    @classmethod
    def load(cls, disk: Disk, path: str, base_offset: int) -> Self:
        """Read an index file, ignoring the zero padding that Kafka leaves after a crash.

        Raises:
            OSError: the file is missing or unreadable.
        """
        return cls.decode(bytes(read_entries(disk, path)), base_offset)

    @classmethod
    def decode(cls, content: bytes, base_offset: int) -> Self:
        """Return an index parsed from all or part of an index file."""
        entries = content[: len(content) - len(content) % cls.entry_bytes]
        index = cls(base_offset)
        words, field = array("I", entries), 0
        for column in index._columns():
            width = column.itemsize // _WORD_BYTES
            values = array("I", bytes(len(entries) // cls.entry_bytes * column.itemsize))
            for word in range(width):
                values[word::width] = words[field + word :: cls.entry_bytes // _WORD_BYTES]
            column.frombytes(values.tobytes())
            _swap_big_endian(column)
            field += width
        nonzero_count = -(-len(entries.rstrip(b"\0")) // cls.entry_bytes)
        index._keep(index._count_entries(nonzero_count, len(content)))
        if index.size == len(content):
            index._written = len(index)
        return index

    def write(self, disk: Disk, path: str) -> None:
        """Write the changed entries to the file, without padding or syncing."""
        first = max(self._written, 0)
        words, field = array("I", bytes((len(self) - first) * self.entry_bytes)), 0
        for column in self._columns():
            width = column.itemsize // _WORD_BYTES
            values = array("I", _swap_big_endian(column[first:]).tobytes())
            for word in range(width):
                words[field + word :: self.entry_bytes // _WORD_BYTES] = values[word::width]
            field += width
        write_entries(disk, path, words.tobytes(), self._written * self.entry_bytes)
        self._written = len(self)

    def __len__(self) -> int:
        return len(self._offsets)

    @property
    def size(self) -> int:
        return len(self._offsets) * self.entry_bytes

    @property
    def unwritten(self) -> bool:
        """Whether the file is out of date."""
        return self._written != len(self._offsets)

    def truncate_to(self, offset: int) -> None:
        """Remove the entries at or after `offset`."""
        count = bisect_left(self._offsets, max(offset - self.base_offset, 0))
        if count < len(self):
            self._keep(count)

    def mark_unwritten(self) -> None:
        """Make the next `write` replace the whole file."""
        self._written = -1

    def clear(self) -> None:
        self._keep(0)

    def _keep(self, count: int) -> None:
        for column in self._columns():
            del column[count:]
        self._written = -1


def _swap_big_endian(values: array[int]) -> array[int]:
    if sys.byteorder == "little":
        values.byteswap()
    return values
