"""The aborted transactions of a segment: `.txnindex` (KIP-98).

An abort marker adds an entry to its own segment. read_committed consumers use the entries to skip records
(F17). The file exists only once there is an entry, and is written when the segment rolls, flushes or closes.
"""

from bisect import bisect_left
from collections.abc import Sequence
from operator import attrgetter
from struct import Struct
from typing import NamedTuple

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.protocol.checksum import crc32c
from barnabas.storage.indexes.index_file import read_entries, write_entries
from barnabas.system.disk import Disk

ENTRY = Struct(">hqqqq")
_VERSION = 0


class CorruptTransactionIndexError(ApiError, ValueError):
    """Fails what needs the index, for its partition alone, until the scrub or `doctor` rebuilds it."""


class AbortedTransaction(NamedTuple):
    """A transaction that ended with an abort marker.

    Attributes:
        first_offset: of its first record in the partition.
        last_offset: of its marker.
        last_stable_offset: after the marker; lets a search stop early.
    """

    producer_id: int
    first_offset: int
    last_offset: int
    last_stable_offset: int


class TransactionIndex:
    """The aborted transactions of one segment, ascending by the offset of their markers."""

    __slots__ = ("_entries", "_written")

    def __init__(self) -> None:
        self._entries: list[AbortedTransaction] = []
        self._written = 0

    @classmethod
    def load(cls, disk: Disk, path: str, crc: int | None = None) -> TransactionIndex:
        """Read an index file, which may be missing. Raises CorruptTransactionIndexError.

        Args:
            crc: the one that the file had when it was last written or checked.
        """
        index = cls()
        content = read_entries(disk, path) if disk.exists(path) else b""
        if crc not in (None, crc32c(content, 0)):
            raise CorruptTransactionIndexError(ErrorCode.CORRUPT_MESSAGE, f"{path} has changed or is missing")
        if len(content) % ENTRY.size:
            raise CorruptTransactionIndexError(
                ErrorCode.CORRUPT_MESSAGE, f"{path} is {len(content)} bytes long, entries are {ENTRY.size}"
            )
        last = -1
        for version, producer_id, first_offset, last_offset, stable in ENTRY.iter_unpack(content):
            if version != _VERSION or last_offset < last or first_offset > last_offset:
                raise CorruptTransactionIndexError(
                    ErrorCode.CORRUPT_MESSAGE, f"{path} holds no aborted transaction at offset {last_offset}"
                )
            last = last_offset
            index._entries.append(AbortedTransaction(producer_id, first_offset, last_offset, stable))
        index._written = len(index._entries)
        return index

    def __len__(self) -> int:
        return len(self._entries)

    @property
    def entries(self) -> list[AbortedTransaction]:
        """All entries. Read-only."""
        return self._entries

    def append(self, entry: AbortedTransaction) -> None:
        assert not self._entries or entry.last_offset > self._entries[-1].last_offset, entry
        self._entries.append(entry)

    def collect(self, fetch_offset: int, upper_offset: int, found: list[AbortedTransaction]) -> bool:
        """Add aborted transactions overlapping the range to `found`; True if later segments have no more."""
        return collect_aborted(self._entries, fetch_offset, upper_offset, found)

    def truncate_to(self, offset: int) -> None:
        """Remove the transactions whose markers are at or after `offset`."""
        kept = [entry for entry in self._entries if entry.last_offset < offset]
        if len(kept) != len(self._entries):
            self._entries = kept
            self._written = -1

    def mark_unwritten(self) -> None:
        """Make the next `write` replace the whole file."""
        self._written = -1

    def clear(self) -> None:
        self._entries = []
        self._written = -1

    @property
    def unwritten(self) -> bool:
        """Whether the file is out of date."""
        return self._written != len(self._entries)

    def write(self, disk: Disk, path: str) -> None:
        """Write the unwritten entries, without syncing. An empty index creates no file."""
        first = max(self._written, 0)
        if self._entries or disk.exists(path):
            content = b"".join([ENTRY.pack(_VERSION, *entry) for entry in self._entries[first:]])
            write_entries(disk, path, content, self._written * ENTRY.size)
        self._written = len(self._entries)


def collect_aborted(
    entries: Sequence[AbortedTransaction],
    fetch_offset: int,
    upper_offset: int,
    found: list[AbortedTransaction],
) -> bool:
    """Add the transactions that overlap [fetch_offset, upper_offset) to `found`.

    `entries` are in marker order. Return True if no later segment can have any.
    """
    for number in range(bisect_left(entries, fetch_offset, key=attrgetter("last_offset")), len(entries)):
        entry = entries[number]
        if entry.first_offset < upper_offset:
            found.append(entry)
        if entry.last_stable_offset >= upper_offset:
            return True
    return False
