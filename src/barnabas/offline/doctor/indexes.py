"""Compares a segment's indexes with its batches in one pass, without keeping the batches in memory.

Each index yields at most one finding, with its first wrong entry and the count, because a repair rebuilds the
whole file anyway.
"""

from array import array
from collections.abc import Iterator
from struct import Struct

from barnabas.base.errors import DecodeError
from barnabas.offline.doctor.batches import GoodBatch
from barnabas.offline.doctor.findings import Finding, Fix, Severity
from barnabas.offline.doctor.producers import Known
from barnabas.protocol.record_batch import parse_records
from barnabas.storage.indexes.transaction_index import AbortedTransaction
from barnabas.system.disk import Disk

INDEX_BYTES_MAX = 256 * 1024 * 1024
"""An index is read whole. Kafka limits it to segment.index.bytes, 10 MiB by default."""

_OFFSET_ENTRY = Struct(">II")
_TIME_ENTRY = Struct(">qI")
_TRANSACTION_ENTRY = Struct(">hqqqq")


class _IndexCheck:
    """The base of the three index checks: reads the file and remembers its first error."""

    kind = ""
    entry_bytes = 0

    def __init__(self, disk: Disk, path: str) -> None:
        self.path = path
        self.content = b""
        self.exists = disk.exists(path)
        self._faults = 0
        self._first: tuple[int, str] = (0, "")
        if not self.exists:
            return
        if disk.size(path) > INDEX_BYTES_MAX:
            self.fault(0, f"{disk.size(path)} bytes are too many for an index")
            return
        file = disk.open_readonly(path)
        try:
            self.content = file.read_at(0, file.size())
        finally:
            file.close()

    def fault(self, position: int, cause: str) -> None:
        """Count a wrong entry, and keep the position and cause of the first."""
        if not self._faults:
            self._first = position, cause
        self._faults += 1

    def findings(self) -> Iterator[Finding]:
        """Yield one finding for all wrong entries, if there are any. Call it after `finish`."""
        if self._faults:
            position, cause = self._first
            more = f", and {self._faults - 1} more" if self._faults > 1 else ""
            yield self.finding(cause + more, position)

    def finding(self, cause: str, position: int | None = None) -> Finding:
        return Finding(
            severity=Severity.DERIVED,
            kind=self.kind,
            file=self.path,
            position=position,
            cause=cause,
            fix=Fix.REBUILD,
        )

    def _unpadded(self, *, clean: bool) -> bytes:
        """Return the entries without their zero padding. Record a partial entry or bad padding as an error.

        A running Kafka broker preallocates 10 MiB of zeros, so padding is an error only after a clean
        shutdown.
        """
        size, entry = len(self.content), self.entry_bytes
        if size % entry:
            self.fault(size - size % entry, f"{size} bytes are not a multiple of the entry size, {entry}")
        whole = size // entry
        used_bytes = len(self.content[: whole * entry].rstrip(b"\0"))
        count = -(-used_bytes // entry)
        if count < whole and clean:
            self.fault(count * entry, "empty entries at the end, which a clean shutdown trims")
        return self.content[: count * entry]


class OffsetIndexCheck(_IndexCheck):
    """Checks an `.index` file, which maps a batch's last offset to its file position."""

    kind = "offset-index"
    entry_bytes = _OFFSET_ENTRY.size

    def __init__(self, disk: Disk, path: str, base_offset: int, *, clean: bool) -> None:
        super().__init__(disk, path)
        used = self._unpadded(clean=clean)
        words = array("I", (w for entry in _OFFSET_ENTRY.iter_unpack(used) for w in entry))
        self._offsets, self._positions = words[0::2], words[1::2]
        self._base = base_offset
        self._at = 0
        for number in range(len(self._offsets)):
            after = number == 0 or (
                self._offsets[number] > self._offsets[number - 1]
                and self._positions[number] > self._positions[number - 1]
            )
            if not after or self._positions[number] == 0:
                self.fault(number * self.entry_bytes, f"entry {self._entry(number)} is out of order")

    def _entry(self, number: int) -> str:
        return f"{self._base + self._offsets[number]} -> byte {self._positions[number]}"

    def batch(self, batch: GoodBatch) -> None:
        """Check the index entries up to this batch's position, and note the wrong ones."""
        positions = self._positions
        while self._at < len(positions) and positions[self._at] <= batch.position:
            number = self._at
            self._at += 1
            if positions[number] < batch.position:
                self.fault(number * self.entry_bytes, f"entry {self._entry(number)}: no batch begins there")
            elif self._base + self._offsets[number] != batch.header.last_offset:
                self.fault(
                    number * self.entry_bytes,
                    f"entry {self._entry(number)}: that batch ends with offset {batch.header.last_offset}",
                )

    def finish(self) -> None:
        """Report entries that point past the last batch."""
        for number in range(self._at, len(self._positions)):
            self.fault(number * self.entry_bytes, f"entry {self._entry(number)}: no batch begins there")


class TimeIndexCheck(_IndexCheck):
    """Checks a `.timeindex` file, which maps the largest timestamp so far to its batch's last offset."""

    kind = "time-index"
    entry_bytes = _TIME_ENTRY.size

    def __init__(self, disk: Disk, path: str, base_offset: int, *, clean: bool, sealed: bool) -> None:
        super().__init__(disk, path)
        # A single all-zero entry is valid: it indexes records with timestamp 0.
        is_one = len(self.content) == self.entry_bytes
        used = self.content if is_one else self._unpadded(clean=clean)
        self._entries = list(_TIME_ENTRY.iter_unpack(used))
        self._base = base_offset
        self._must_end = sealed or clean
        self._at = 0
        self._largest = (-1, base_offset)
        for number in range(1, len(self._entries)):
            before, this = self._entries[number - 1], self._entries[number]
            if this[0] <= before[0] or this[1] < before[1]:
                self.fault(number * self.entry_bytes, f"entry {self._entry(number)} is out of order")

    def _entry(self, number: int) -> str:
        timestamp, relative = self._entries[number]
        return f"{timestamp} -> offset {self._base + relative}"

    def batch(self, batch: GoodBatch) -> None:
        """Check the index entries up to this batch, and note the wrong ones."""
        header = batch.header
        if header.max_timestamp > self._largest[0]:
            self._largest = header.max_timestamp, header.last_offset
        while self._at < len(self._entries) and self._base + self._entries[self._at][1] <= header.last_offset:
            number = self._at
            self._at += 1
            timestamp, relative = self._entries[number]
            offset = self._base + relative
            if (timestamp, offset) != self._largest and not _is_record(batch, offset, timestamp):
                self.fault(
                    number * self.entry_bytes,
                    f"entry {self._entry(number)}: the max timestamp so far is {self._largest[0]}",
                )

    def finish(self) -> None:
        """Report entries past the last batch, and a missing entry for the largest timestamp."""
        for number in range(self._at, len(self._entries)):
            self.fault(number * self.entry_bytes, f"entry {self._entry(number)}: past the end of the segment")
        last = self._entries[-1][0] if self._entries else -1
        if self._must_end and last < self._largest[0] and self.exists:
            self.fault(
                len(self.content),
                f"the largest timestamp, {self._largest[0]}, is missing: retention would use {last}",
            )


def _is_record(batch: GoodBatch, offset: int, timestamp: int) -> bool:
    """Return whether the batch has a record with this offset and timestamp; Kafka before 3 indexed those."""
    if not batch.header.base_offset <= offset <= batch.header.last_offset:
        return False
    try:
        records = parse_records(batch.content, 0, batch.header)
    except DecodeError:
        return False
    return any(record.offset == offset and record.timestamp == timestamp for record in records)


class TransactionIndexCheck(_IndexCheck):
    """Checks a `.txnindex` file, which lists the transactions that were aborted in its segment."""

    kind = "transaction-index"
    entry_bytes = _TRANSACTION_ENTRY.size

    def __init__(self, disk: Disk, path: str, base_offset: int) -> None:
        super().__init__(disk, path)
        size = len(self.content) - len(self.content) % self.entry_bytes
        if len(self.content) != size:
            self.fault(
                size, f"{len(self.content)} bytes are not a multiple of the entry size, {self.entry_bytes}"
            )
        self._found: list[AbortedTransaction] = []
        last = base_offset - 1
        for number, fields in enumerate(_TRANSACTION_ENTRY.iter_unpack(self.content[:size])):
            version, entry = fields[0], AbortedTransaction(*fields[1:])
            if version != 0 or entry.first_offset > entry.last_offset or entry.last_offset <= last:
                self.fault(
                    number * self.entry_bytes, f"entry {number} is invalid: version {version}, {entry}"
                )
            last = entry.last_offset
            self._found.append(entry)

    def finish(
        self, expected: list[tuple[AbortedTransaction, Known]], *, may_lack: bool, may_keep: bool
    ) -> None:
        """Compare the index with the aborted transactions found in the batches.

        Args:
            may_lack: entries may be missing, as in the active segment without a clean shutdown.
            may_keep: entries may outlive their markers, as in a compacted topic.
        """
        by_offset = {entry.last_offset: (entry, known) for entry, known in expected}
        for number, found in enumerate(self._found):
            position = number * self.entry_bytes
            entry, known = by_offset.pop(found.last_offset, (None, Known.MAYBE))
            if entry is None:
                if not may_keep:
                    self.fault(position, f"{found}: nothing was aborted at that offset")
            elif found.producer_id != entry.producer_id or (known is Known.ALL and found != entry):
                self.fault(position, f"{found} where {entry} was aborted")
        if not may_lack:
            for entry, known in by_offset.values():
                if known is not Known.MAYBE:
                    self.fault(len(self.content), f"the aborted transaction {entry} is missing")
