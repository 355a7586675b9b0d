"""Tracks transactions during one compaction pass, to decide which records and markers can be removed.

Aborted records are removed at once; the transaction indexes identify them in advance. Consumers need a marker
while any batch of its transaction remains. After that it stays until its delete horizon.
"""

from collections.abc import Iterable

from barnabas.protocol.control_records import ControlType
from barnabas.storage.indexes.transaction_index import AbortedTransaction


class CleanedTransactions:
    """Tracks open transactions while compaction reads a log, to find aborted batches and obsolete markers.

    Args:
        aborted: those with a record or marker in the range of the pass, in any order.
    """

    __slots__ = ("_ahead", "_committed", "_ongoing_aborted", "_seen")

    def __init__(self, aborted: Iterable[AbortedTransaction]) -> None:
        # By first offset, the next one last.
        self._ahead = sorted(aborted, key=lambda transaction: -transaction.first_offset)
        self._ongoing_aborted: dict[int, AbortedTransaction] = {}  # by producer id
        self._seen: set[int] = set()  # producers of those that had a batch
        self._committed: set[int] = set()  # producers that had a batch in a transaction that is not aborted

    def on_data_batch(self, last_offset: int, producer_id: int, *, is_transactional: bool) -> bool:
        """Process a data batch, and return whether its transaction was aborted."""
        if self._ahead:
            self._begin_up_to(last_offset)
        if not is_transactional:
            return False
        if producer_id in self._ongoing_aborted:
            self._seen.add(producer_id)
            return True
        self._committed.add(producer_id)
        return False

    def on_marker(
        self, last_offset: int, producer_id: int, control_type: ControlType | None
    ) -> tuple[bool, AbortedTransaction | None]:
        """End a producer's transaction at its control batch.

        Args:
            control_type: None for an emptied batch.

        Returns:
            Whether the marker may be removed, because no batch of its transaction was seen; and the aborted
            transaction to keep in the index, if any.
        """
        if self._ahead:
            self._begin_up_to(last_offset)
        if control_type is None:
            return True, None
        if control_type is ControlType.ABORT:
            transaction = self._ongoing_aborted.pop(producer_id, None)
            if transaction is None or producer_id not in self._seen:
                return True, None
            self._seen.discard(producer_id)
            return False, transaction
        if control_type is ControlType.COMMIT:
            was_seen = producer_id in self._committed
            self._committed.discard(producer_id)
            return not was_seen, None
        return False, None

    def _begin_up_to(self, offset: int) -> None:
        ahead = self._ahead
        while ahead and ahead[-1].first_offset <= offset:
            transaction = ahead.pop()
            self._ongoing_aborted.setdefault(transaction.producer_id, transaction)
