"""A log's producer state: sequence numbers (KIP-98, P4), open transactions and snapshots.

The state is a function of the log: batches and markers are applied in order, both on append and on replay.
Checking a batch changes nothing, so a rejected or failed append leaves no trace. Only clients' sequence
numbers are checked. A producer expires `producer.id.expiration.ms` after its last batch, unless it has an
open transaction.
"""

import logging
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import closing, suppress
from enum import Enum
from itertools import chain, groupby
from operator import attrgetter
from typing import NamedTuple

from barnabas.base.errors import ApiError, DecodeError, ErrorCode
from barnabas.protocol.control_records import ControlType, parse_control_type, parse_end_txn_marker
from barnabas.protocol.record_batch import CONTROL_BIT, TRANSACTIONAL_BIT, parse_header, parse_records
from barnabas.storage.batch_scan import BatchHead
from barnabas.storage.indexes.index_file import read_entries
from barnabas.storage.offset_metadata import LogOffsetMetadata
from barnabas.storage.producer_state import snapshots
from barnabas.storage.producer_state.entry import (
    NO_EPOCH,
    SEQUENCE_MAX,
    BatchMetadata,
    ProducerState,
    pack_producers,
)
from barnabas.storage.producer_state.snapshots import SnapshotEntry
from barnabas.storage.segment import file_stem
from barnabas.system.disk import Buffer, Disk, rewrite
from barnabas.timing.steps import Steps

log = logging.getLogger(__name__)


class AppendOrigin(Enum):
    """The source of an append, which determines the checks."""

    CLIENT = "client"
    COORDINATOR = "coordinator"
    REPLICATION = "replication"


class EndTransactionMarker(NamedTuple):
    """The content of a control batch that ends a transaction."""

    commit: bool
    coordinator_epoch: int


class CompletedTransaction(NamedTuple):
    """A transaction whose marker was applied."""

    producer_id: int
    first_offset: int
    last_offset: int
    aborted: bool


class VerificationState:
    """A pending check with the coordinator that this partition is in a producer's transaction (KIP-890).

    Attributes:
        starts_at_zero: each of the producer's transactions has a new epoch. So an unknown producer must
            start at sequence 0, and a marker of this epoch ends the previous transaction.
        idle_since_ms: the time of the first expiry check after its last use.
    """

    __slots__ = ("epoch", "idle_since_ms", "lowest_sequence", "starts_at_zero")

    def __init__(self, epoch: int, lowest_sequence: int, *, starts_at_zero: bool = False) -> None:
        self.epoch = epoch
        self.lowest_sequence = lowest_sequence
        self.starts_at_zero = starts_at_zero
        self.idle_since_ms: int | None = None


class OpenTransaction:
    """A transaction from its first record until its marker is below the high watermark."""

    __slots__ = ("first_offset", "last_offset", "producer_id")

    def __init__(self, producer_id: int, first_offset: LogOffsetMetadata) -> None:
        self.producer_id = producer_id
        self.first_offset = first_offset
        self.last_offset: int | None = None


def parse_marker(batch: Buffer) -> EndTransactionMarker | None:
    """Return a control batch's marker, or None if it ends no transaction or compaction emptied it.

    Raises:
        ApiError: CORRUPT_MESSAGE.
    """
    try:
        records = parse_records(batch, 0, parse_header(batch, 0))
        if not records or parse_control_type(records[0].key) not in (ControlType.ABORT, ControlType.COMMIT):
            return None
        marker = parse_end_txn_marker(records[0])
    except DecodeError as error:
        raise ApiError(ErrorCode.CORRUPT_MESSAGE, f"a control record does not parse: {error}") from None
    return EndTransactionMarker(marker.control_type is ControlType.COMMIT, marker.coordinator_epoch)


class ProducerStates:
    """The idempotent producers and open transactions of one log, and their snapshots.

    Attributes:
        admit: called before a client's first batch in this log; raises ApiError to reject it.
        unsynced_snapshots: the offsets of those that a crash may have torn, which is no reason for a warning.
    """

    __slots__ = (
        "_completed", "_directory", "_disk", "_last_snapshot_offset", "_open", "_producers",
        "_snapshots", "_verifications", "admit", "expiration_ms", "map_end_offset", "unsynced_snapshots",
    )  # fmt: skip

    def __init__(self, disk: Disk, directory: str, expiration_ms: int) -> None:
        self._disk = disk
        self._directory = directory
        self.expiration_ms = expiration_ms
        self.admit: Callable[[], None] | None = None
        self._producers: dict[int, ProducerState] = {}
        self._open: dict[int, OpenTransaction] = {}  # by first offset, ascending
        self._completed: dict[int, OpenTransaction] = {}  # markers not yet below the high watermark
        self._verifications: dict[int, VerificationState] = {}
        self._snapshots: set[int] = set()
        self.unsynced_snapshots: Collection[int] = ()
        self._last_snapshot_offset = 0
        self.map_end_offset = 0
        """The offset up to which batches were applied."""

    # Queries -------------------------------------------------------------------------------------

    @property
    def producers(self) -> dict[int, ProducerState]:
        """By producer id. Read-only."""
        return self._producers

    @property
    def empty(self) -> bool:
        return not self._producers and not self._completed

    @property
    def awaits_high_watermark(self) -> bool:
        """Whether a completed transaction's marker is not yet below the high watermark."""
        return bool(self._completed)

    @property
    def snapshot_offsets(self) -> set[int]:
        """The offsets that have a snapshot. Read-only."""
        return self._snapshots

    def first_unstable(self) -> LogOffsetMetadata | None:
        """Return the start of the first transaction that has no marker below the high watermark (F5)."""
        first: LogOffsetMetadata | None = None
        for transactions in (self._open, self._completed):
            if transactions:
                earliest = transactions[min(transactions)].first_offset
                if first is None or earliest.message_offset < first.message_offset:
                    first = earliest
        return first

    def oldest_open_timestamp(self) -> int | None:
        """Return the last timestamp of the producer with the oldest open transaction, or None."""
        if not self._open:
            return None
        producer = self._producers.get(self._open[min(self._open)].producer_id)
        return None if producer is None else producer.last_timestamp

    def has_open_transaction(self, producer_id: int, epoch: int) -> bool:
        """Whether the producer, in that epoch, has a transaction with records here."""
        state = self._producers.get(producer_id)
        return state is not None and state.txn_first_offset is not None and state.epoch == epoch

    # Verifying transactions ----------------------------------------------------------------------

    def start_verification(
        self, producer_id: int, sequence: int, epoch: int, *, starts_at_zero: bool = False
    ) -> VerificationState:
        """Record that a transaction's first batch awaits verification. Pass the result to `check`."""
        state = self._verifications.get(producer_id)
        if state is None or epoch > state.epoch:
            # A later epoch is another transaction. Sharing its state would admit the older one.
            state = VerificationState(epoch, sequence, starts_at_zero=starts_at_zero)
            self._verifications[producer_id] = state
        elif epoch == state.epoch and sequence < state.lowest_sequence:
            state.lowest_sequence = sequence
        state.idle_since_ms = None
        return state

    def end_verification(self, producer_id: int, verification: VerificationState | None) -> bool:
        """Remove a transaction's verification; False if a marker or newer transaction invalidated it."""
        is_valid = self._verifications.get(producer_id) is verification
        if is_valid:
            self._verifications.pop(producer_id, None)
        return is_valid

    # Checking ----------------------------------------------------------------------------------

    def find_duplicate(self, head: BatchHead) -> BatchMetadata | None:
        """Return the batch this one repeats, or None (P4)."""
        state = self._producers.get(head.producer_id)
        return state.find_duplicate(head) if state is not None else None

    def check(self, head: BatchHead, origin: AppendOrigin, verification: VerificationState | None) -> None:
        """Raise unless a data batch has a valid producer epoch, sequence and transaction state (P4).

        Changes no producer state.

        Args:
            verification: from `start_verification`, for a transaction's first batch. It is invalid once the
                transaction has ended. Without one, the batch is rejected only while a verification is
                pending.

        Raises:
            ApiError: INVALID_PRODUCER_EPOCH, OUT_OF_ORDER_SEQUENCE_NUMBER, INVALID_TXN_STATE; see `admit`.
        """
        producer_id, epoch = head.producer_id, head.producer_epoch
        state = self._producers.get(producer_id)
        waiting = self._verifications.get(producer_id)
        if (
            waiting is not verification
            and head.is_transactional
            and not self.has_open_transaction(producer_id, epoch)
        ):
            raise ApiError(
                ErrorCode.INVALID_TXN_STATE,
                f"producer {producer_id}'s transaction was not verified for this batch",
            )
        if state is None:
            state = ProducerState(producer_id)
        if epoch < state.epoch:
            raise ApiError(
                ErrorCode.INVALID_PRODUCER_EPOCH,
                f"producer {producer_id} has epoch {epoch}, but the current epoch is {state.epoch}",
            )
        if state.txn_first_offset is not None and not head.is_transactional:
            raise ApiError(
                ErrorCode.INVALID_TXN_STATE,
                f"producer {producer_id} writes outside of its open transaction",
            )
        if origin is AppendOrigin.CLIENT:
            self._check_sequence(head, state, waiting)
            if state.epoch == NO_EPOCH and self.admit is not None:
                self.admit()

    @staticmethod
    def _check_sequence(head: BatchHead, state: ProducerState, waiting: VerificationState | None) -> None:
        sequence = head.base_sequence
        if waiting is not None and waiting.starts_at_zero and sequence != 0 and not state.recent:
            expected = 0
        elif waiting is not None and head.is_transactional and sequence > waiting.lowest_sequence:
            expected = waiting.lowest_sequence
        elif head.producer_epoch != state.epoch:
            if sequence == 0 or state.epoch == NO_EPOCH:
                return
            expected = 0
        else:
            last = state.last_sequence
            if sequence == last + 1 or (sequence == 0 and last == SEQUENCE_MAX):
                return
            expected = last + 1
        raise ApiError(
            ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER,
            f"producer {head.producer_id} epoch {head.producer_epoch}: "
            f"sequence {sequence} where {expected} is expected",
        )

    def check_marker(self, head: BatchHead, marker: EndTransactionMarker, origin: AppendOrigin) -> None:
        """Reject a marker from a fenced producer or coordinator. Followers accept every marker.

        Raises:
            ApiError: INVALID_PRODUCER_EPOCH, TRANSACTION_COORDINATOR_FENCED.
        """
        state = self._producers.get(head.producer_id)
        if state is None or origin is AppendOrigin.REPLICATION:
            return
        if head.producer_epoch < state.epoch:
            raise ApiError(
                ErrorCode.INVALID_PRODUCER_EPOCH,
                f"a marker of producer {head.producer_id} has epoch {head.producer_epoch}, "
                f"known is {state.epoch}",
            )
        if marker.coordinator_epoch < state.coordinator_epoch:
            raise ApiError(
                ErrorCode.TRANSACTION_COORDINATOR_FENCED,
                f"the marker has coordinator epoch {marker.coordinator_epoch}, "
                f"but the current epoch is {state.coordinator_epoch}",
            )

    # Applying ----------------------------------------------------------------------------------

    def apply_batch(self, head: BatchHead, place: LogOffsetMetadata) -> None:
        state = self._state_to_change(head.producer_id)
        state.raise_epoch(head.producer_epoch)
        offset_delta = head.last_offset - head.base_offset
        state.add_batch(BatchMetadata(head.last_sequence, head.last_offset, offset_delta, head.max_timestamp))
        state.last_timestamp = head.max_timestamp
        if head.attributes & TRANSACTIONAL_BIT:
            self._verifications.pop(head.producer_id, None)
            if state.txn_first_offset is None:
                state.txn_first_offset = head.base_offset
                self._open[head.base_offset] = OpenTransaction(head.producer_id, place)

    def apply_marker(self, head: BatchHead, marker: EndTransactionMarker) -> CompletedTransaction | None:
        """Apply a marker and return its transaction, or None if that has no records in this log.

        Call `complete` next, after adding any entry to the transaction index.
        """
        state = self._state_to_change(head.producer_id)
        waiting = self._verifications.get(head.producer_id)
        # EndTxn returns before the markers are written, so the next transaction's first batch may be waiting.
        if waiting is not None and not (waiting.starts_at_zero and waiting.epoch == head.producer_epoch):
            del self._verifications[head.producer_id]
        state.raise_epoch(head.producer_epoch)
        state.coordinator_epoch = marker.coordinator_epoch
        state.last_timestamp = head.max_timestamp
        first_offset, state.txn_first_offset = state.txn_first_offset, None
        if first_offset is None:
            return None
        return CompletedTransaction(head.producer_id, first_offset, head.last_offset, not marker.commit)

    def _state_to_change(self, producer_id: int) -> ProducerState:
        """Return a producer's state, creating it if needed."""
        state = self._producers.get(producer_id)
        if state is None:
            state = self._producers[producer_id] = ProducerState(producer_id)
        return state

    def last_stable_offset(self, completed: CompletedTransaction) -> int:
        """Return the start of the earliest other open transaction, or else the offset after this marker."""
        others = [offset for offset in self._open if offset != completed.first_offset]
        return min(others) if others else completed.last_offset + 1

    def complete(self, completed: CompletedTransaction) -> None:
        """Mark a transaction as ended; it holds back the LSO until its marker is below the high watermark."""
        transaction = self._open.pop(completed.first_offset, None)
        if transaction is not None:
            transaction.last_offset = completed.last_offset
            self._completed[completed.first_offset] = transaction

    def high_watermark_advanced(self, high_watermark: int) -> None:
        """Forget completed transactions whose marker is below the high watermark."""
        if self._completed:
            for first_offset, transaction in list(self._completed.items()):
                assert transaction.last_offset is not None
                if transaction.last_offset < high_watermark:
                    del self._completed[first_offset]

    def remove_expired_in_steps(self, now_ms: int) -> Steps[None]:
        """Remove the expired producers, one per step. Batches may be applied between the steps."""
        for producer_id in list(self._producers):
            yield None
            state = self._producers.get(producer_id)
            if state is not None and self._expired(state, now_ms):
                del self._producers[producer_id]
        # No batch or marker ends a verification that the coordinator refused.
        for producer_id in list(self._verifications):
            yield None
            if (waiting := self._verifications.get(producer_id)) is None:
                continue
            if waiting.idle_since_ms is None:
                waiting.idle_since_ms = now_ms
            elif now_ms - waiting.idle_since_ms >= self.expiration_ms:
                del self._verifications[producer_id]

    def _expired(self, state: ProducerState, now_ms: int) -> bool:
        return state.txn_first_offset is None and now_ms - state.last_timestamp >= self.expiration_ms

    def clear(self, end_offset: int) -> None:
        """Forget all producers and transactions, to replay from `end_offset`."""
        self._producers.clear()
        self._open.clear()
        self._completed.clear()
        self.map_end_offset = end_offset

    # Snapshots ---------------------------------------------------------------------------------

    def path(self, offset: int) -> str:
        return file_stem(self._directory, offset) + snapshots.SUFFIX

    def batches_path(self, offset: int) -> str:
        """Return the path of the recent batches that accompany a snapshot; it need not exist."""
        return file_stem(self._directory, offset) + snapshots.BATCHES_SUFFIX

    def paths(self, offset: int) -> list[str]:
        """Return the paths of the recent batches file and of the snapshot at an offset."""
        return [self.batches_path(offset), self.path(offset)]

    def move(self, directory: str) -> None:
        """Use a new path for the snapshots, after the partition directory was renamed."""
        self._directory = directory

    def found_snapshots(self, offsets: Iterable[int]) -> None:
        self._snapshots = set(offsets)

    def take_snapshot(self) -> None:
        """Write a producer snapshot at the current offset, unsynced, unless one exists at or past it."""
        if self.map_end_offset <= self._last_snapshot_offset:
            return
        # Sorted, so that equal states give equal files.
        entries, batches = pack_producers([self._producers[one] for one in sorted(self._producers)])
        if batches:
            self._write(self.batches_path(self.map_end_offset), batches)  # first, in case of a kill
        self._write(self.path(self.map_end_offset), entries)
        self._snapshots.add(self.map_end_offset)
        self._last_snapshot_offset = self.map_end_offset

    def _write(self, path: str, entries: bytes) -> None:
        with closing(self._disk.open(path, create=True)) as file:
            rewrite(file, snapshots.assemble([entries]))

    def earlier_in_steps(
        self, first_offset: int, offset: int, now_ms: int
    ) -> tuple[ProducerStates, Steps[None]]:
        """Return a new ProducerStates, and steps that load into it the newest snapshot in the offset range.

        This prepares a truncation. Both share one set of snapshots. The steps do no I/O.
        """
        other = ProducerStates(self._disk, self._directory, self.expiration_ms)
        other._snapshots = {one for one in self._snapshots if first_offset <= one <= offset}
        known = set(other._snapshots)
        other.map_end_offset = first_offset
        loading = other._load(*other._read_newest(), now_ms)
        self._snapshots -= known - other._snapshots  # those were corrupt
        other._snapshots = self._snapshots
        return other, loading

    def drop_snapshot(self, offset: int) -> None:
        """Delete one snapshot; a missing one is fine."""
        self._snapshots.discard(offset)
        for path in reversed(self.paths(offset)):
            with suppress(FileNotFoundError):
                self._disk.unlink(path)

    def drop_stray_snapshots(self, base_offsets: Iterable[int]) -> None:
        """Delete snapshots at no segment's base offset, except the newest if it is past the last one."""
        bases = set(base_offsets)
        strays = sorted(offset for offset in self._snapshots if offset not in bases)
        if strays and strays[-1] > max(bases, default=-1):
            strays.pop()
        for offset in strays:
            self.drop_snapshot(offset)

    def reload(
        self, first_offset: int, log_end_offset: int, now_ms: int, prepared: ProducerStates | None = None
    ) -> None:
        """Load the newest usable snapshot in [first_offset, log_end_offset], or start empty.

        Snapshots outside the range are deleted. Replay continues from `map_end_offset`.

        Args:
            prepared: from `earlier_in_steps`. Its state is taken over if it is at that snapshot's offset.
        """
        for offset in sorted(self._snapshots):
            if not first_offset <= offset <= log_end_offset:
                self.drop_snapshot(offset)
        self.clear(first_offset)
        if prepared is not None and prepared.map_end_offset == max(self._snapshots, default=-1):
            self._producers, self._open = prepared._producers, prepared._open
            self.map_end_offset = self._last_snapshot_offset = prepared.map_end_offset
            return
        for _ in self._load(*self._read_newest(), now_ms):
            pass

    def adopt_idle(self, offsets: Iterable[int], before_offset: int, now_ms: int) -> None:
        """Add the unknown producers that have no batch from `before_offset` on, from later snapshots.

        No replay could find them. The newest valid snapshot of `offsets` is used.
        """
        for offset in sorted(offsets, reverse=True):
            with suppress(snapshots.SnapshotError):
                entries = [
                    entry
                    for entry in self._read(self.path(offset))
                    if entry.last_offset < before_offset and entry.producer_id not in self._producers
                ]
                idle = {entry.producer_id for entry in entries}
                batches = (one for one in self._read_batches(offset) if one.producer_id in idle)
                for _ in self._load(entries, batches, now_ms):
                    pass
                return

    def _read_newest(self) -> tuple[Iterable[SnapshotEntry], Iterable[SnapshotEntry]]:
        """Return the newest valid snapshot's entries and recent batches, and set `map_end_offset` to it.

        Newer corrupt snapshots are deleted.
        """
        self._last_snapshot_offset = self.map_end_offset
        for offset in sorted(self._snapshots, reverse=True):
            try:
                entries = self._read(self.path(offset))
            except snapshots.SnapshotError as error:
                level = logging.INFO if offset in self.unsynced_snapshots else logging.WARNING
                log.log(level, "deleting the producer snapshot %s: %s", self.path(offset), error)
                self.drop_snapshot(offset)
                continue
            self.map_end_offset = self._last_snapshot_offset = offset
            first = next(entries, None)
            return ((), ()) if first is None else (chain([first], entries), self._read_batches(offset))
        return (), ()

    def _read(self, path: str) -> Iterator[SnapshotEntry]:
        return snapshots.iterate(bytes(read_entries(self._disk, path)))

    def _read_batches(self, offset: int) -> Iterable[SnapshotEntry]:
        try:
            return self._read(self.batches_path(offset))
        except FileNotFoundError:
            return ()
        except snapshots.SnapshotError as error:
            level = logging.INFO if offset in self.unsynced_snapshots else logging.WARNING
            log.log(level, "%s is ignored: %s", self.batches_path(offset), error)
            return ()

    def _load(
        self, entries: Iterable[SnapshotEntry], batches: Iterable[SnapshotEntry], now_ms: int
    ) -> Steps[None]:
        for entry in entries:
            self._load_entry(entry, now_ms)
            yield None
        for producer_id, own in groupby(batches, attrgetter("producer_id")):
            if producer_id in self._producers:
                self._producers[producer_id].restore_batches(list(own))
            yield None

    def _load_entry(self, entry: SnapshotEntry, now_ms: int) -> None:
        state = ProducerState(entry.producer_id)
        state.epoch = entry.producer_epoch
        if entry.last_offset >= 0:
            state.add_batch(
                BatchMetadata(entry.last_sequence, entry.last_offset, entry.offset_delta, entry.timestamp)
            )
        state.coordinator_epoch = entry.coordinator_epoch
        state.last_timestamp = entry.timestamp
        if entry.txn_first_offset != snapshots.NO_OFFSET:
            state.txn_first_offset = entry.txn_first_offset
        if self._expired(state, now_ms):
            return
        self._producers[entry.producer_id] = state
        if state.txn_first_offset is not None:
            offset_metadata = LogOffsetMetadata(state.txn_first_offset)
            self._open[state.txn_first_offset] = OpenTransaction(entry.producer_id, offset_metadata)

    def log_start_advanced(self, log_start_offset: int) -> None:
        """Forget the completed transactions below the new log start, and raise `map_end_offset` to it."""
        self.high_watermark_advanced(log_start_offset)
        self.map_end_offset = max(self.map_end_offset, log_start_offset)


def check_producer(
    producers: ProducerStates,
    head: BatchHead,
    marker: EndTransactionMarker | None,
    origin: AppendOrigin,
    verification: VerificationState | None,
) -> BatchMetadata | None:
    """Validate a batch or marker (P4), and return the earlier batch if this is a duplicate.

    Raises:
        ApiError: see ProducerStates.check and check_marker.
    """
    if head.attributes & CONTROL_BIT:
        if marker is not None:
            producers.check_marker(head, marker, origin)
        return None
    if origin is AppendOrigin.CLIENT:
        repeated = producers.find_duplicate(head)
        if repeated is not None:
            return repeated
    producers.check(head, origin, verification)
    return None
