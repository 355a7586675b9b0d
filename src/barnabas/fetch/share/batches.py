"""The batch boundaries in a file slice. Only headers are read, and only as far as a fetch acquires."""

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from typing import Final

from barnabas.storage.batch_scan import corrupt, read_heads
from barnabas.storage.indexes.transaction_index import AbortedTransaction
from barnabas.system.disk import Buffer
from barnabas.system.file_load import ColdReadError
from barnabas.system.region import FileSlice

_LOADED_BYTES: Final = 4 * 1024 * 1024


class Batches:
    """The offset ranges of a file slice's batches, read on demand. Raises ColdReadError unless `may_block`.

    Attributes:
        firsts, lasts: offsets of the batches scanned so far.
        aborted: (first, last) of those that hold records of an aborted transaction.
    """

    def __init__(self, records: FileSlice, aborted: Sequence[AbortedTransaction], *, may_block: bool) -> None:
        self._records = records
        self._may_block = may_block
        self._positions = [records.position]
        self._transactions: dict[int, list[AbortedTransaction]] = {}
        for transaction in aborted:
            self._transactions.setdefault(transaction.producer_id, []).append(transaction)
        self.firsts: list[int] = []
        self.lasts: list[int] = []
        self.aborted: list[tuple[int, int]] = []
        self._scan(0)

    def round_up(self, offset: int) -> int:
        """Return the last offset of the batch that holds `offset`, at most the slice's last.

        An offset in a gap between batches is returned unchanged.
        """
        if offset > self.lasts[-1]:
            self._scan(offset)
        index = bisect_left(self.lasts, offset)
        if index == len(self.lasts):
            return self.lasts[-1]
        return self.lasts[index] if self.firsts[index] <= offset else offset

    def trim(self, first: int, last: int) -> None:
        """Cut the slice down to the batches that hold the offsets `first` to `last`.

        A CRC-checked slice keeps its start.
        """
        records = self._records
        end = bisect_right(self.firsts, last)
        if records.guard is None:  # a guard's checksums count from the slice's position
            records.position = self._positions[min(bisect_left(self.lasts, first), end - 1)]
        records.length = self._positions[end] - records.position

    def _scan(self, offset: int) -> None:
        leased, end = self._records.leased, self._records.position + self._records.length
        previous = self.lasts[-1] if self.lasts else -1
        for head in read_heads(leased.file, self._positions[-1], end, self._read_at):
            first, last = head.base_offset, head.last_offset
            if first <= previous:
                raise corrupt(leased.file, head.position, "invalid batch header")
            if head.position + head.size > end:
                return
            self._positions.append(head.position + head.size)
            self.firsts.append(first)
            self.lasts.append(last)
            if head.is_transactional and not head.is_control and self._is_aborted(head.producer_id, first):
                self.aborted.append((first, last))
            if last >= offset:
                return
            previous = last

    def _read_at(self, position: int, length: int) -> Buffer:
        records = self._records
        offset = position - records.position
        content = (
            records.leased.try_read_at(position, length) if records.is_verified(offset, length) else None
        )
        if content is not None:
            return content
        load = records.load(offset, min(records.length - offset, _LOADED_BYTES))
        if not self._may_block:
            raise ColdReadError(load)
        load.run_now()
        return records.leased.file.read_at(position, length)

    def _is_aborted(self, producer_id: int, offset: int) -> bool:
        transactions = self._transactions.get(producer_id, ())
        index = bisect_left(transactions, offset, key=lambda one: one.last_offset)
        return index < len(transactions) and transactions[index].first_offset <= offset
