"""Works out what lost offsets mean for the transactions that were open before them.

If a transaction's marker is lost, the producer's next marker decides about its records. So a repair writes
the marker again where other files prove it, and otherwise reports the records that consumers may lose. A
transaction that has ended with an unknown outcome is aborted, if the next one would commit its records.
"""

from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cached_property

from barnabas.base.errors import ApiError
from barnabas.operations.offline.doctor.batches import GoodBatch
from barnabas.operations.offline.doctor.findings import Finding, Loss
from barnabas.operations.offline.doctor.producers import ProducerTracker, read_snapshot
from barnabas.protocol.checksum import crc32c
from barnabas.protocol.record_batch import parse_header
from barnabas.storage.indexes.aborts_check import stored_aborts
from barnabas.storage.indexes.index_file import read_entries
from barnabas.storage.indexes.transaction_index import AbortedTransaction
from barnabas.storage.notes import segment_notes
from barnabas.storage.producer_state import snapshots
from barnabas.storage.producer_state.states import parse_marker
from barnabas.storage.segment import LOG_SUFFIX, TRANSACTION_INDEX_SUFFIX, file_stem
from barnabas.storage.swap_files import is_offset
from barnabas.system.disk import Disk


@dataclass(slots=True, kw_only=True)
class _Doubt:
    """A transaction that was open when offsets were lost, and that no index shows as aborted among them.

    Attributes:
        is_proved: no lost abort marker can cover its records.
        marker_at: builds its marker for an offset: a commit if `is_proved`, and otherwise an abort.
        until: the offset of its producer's next marker, or of the next loss; None if neither follows.
        is_committed_later: that marker commits, so the records are visible unless an earlier one aborts.
        epoch: the producer epoch of its first batch.
        has_successor: a batch up to `until` has an epoch that only a later transaction can have.
    """

    producer_id: int
    records: int
    is_proved: bool
    marker_at: Callable[[int], bytes]
    until: int | None = None
    is_committed_later: bool = False
    epoch: int
    has_successor: bool = False


class LostMarkers:
    """Give it a partition's batches and losses in order, and then `resolve` each loss.

    Args:
        names: the listing of the partition's directory.
        is_clean: it was shut down cleanly, so its last transaction index is complete.
    """

    def __init__(
        self, disk: Disk, path: str, names: Collection[str], producers: ProducerTracker, *, is_clean: bool
    ) -> None:
        self._disk = disk
        self._path = path
        self._names = sorted(names)
        self._producers = producers
        self._is_clean = is_clean
        self.uploaded_end = 0  # each transaction that began before it has ended
        self.uploaded_aborts: Collection[AbortedTransaction] = ()
        self._open_records: dict[int, int] = {}  # by producer id
        self._open_epochs: dict[int, int] = {}
        self._unproved: set[int] = set()  # producers whose open records span a loss with unknown aborts
        self._pending: dict[int, _Doubt] = {}
        self._doubts: dict[int, list[_Doubt]] = {}  # by the first lost offset

    @cached_property
    def _aborts(self) -> dict[int, AbortedTransaction]:
        """The entries of all transaction indexes, by the offset of their marker."""
        paths = (f"{self._path}/{name}" for name in self._names if name.endswith(TRANSACTION_INDEX_SUFFIX))
        stored = [one for path in paths for one in stored_aborts(self._disk, path)[0]]
        return {one.last_offset: one for one in (*self.uploaded_aborts, *stored)}

    def batch(self, batch: GoodBatch) -> None:
        """Note a transactional batch."""
        header, producer_id = batch.header, batch.header.producer_id
        if doubt := self._pending.get(producer_id):  # a marker may raise its own transaction's epoch by one
            doubt.has_successor |= header.producer_epoch > doubt.epoch + header.is_control
        if not header.is_control:
            self._open_epochs.setdefault(producer_id, header.producer_epoch)
            self._open_records[producer_id] = self._open_records.get(producer_id, 0) + header.records_count
            return
        with suppress(ApiError):  # another type of control record
            if marker := parse_marker(batch.content):
                self._ended(producer_id, header.base_offset, is_commit=marker.commit)

    def _ended(self, producer_id: int, offset: int, *, is_commit: bool) -> None:
        self._open_records.pop(producer_id, None)
        self._open_epochs.pop(producer_id, None)
        self._unproved.discard(producer_id)
        if doubt := self._pending.pop(producer_id, None):
            doubt.until, doubt.is_committed_later = offset, is_commit

    def open_records(self) -> int:
        """Return the number of records whose transaction has not ended so far."""
        return sum(self._open_records.values())

    def lost(self, loss: Loss, leader_epoch: int) -> tuple[bytes, ...]:
        """Note lost offsets, and return the abort markers among them that a transaction index still shows."""
        if loss.records <= 0:
            return ()
        markers = []
        for offset in sorted(at for at in self._aborts if loss.first_offset <= at <= loss.last_offset):
            # An earlier transaction has records before the loss, or in a range that a copy may fill.
            if (entry := self._aborts[offset]).first_offset < loss.first_offset:
                markers.append(self._producers.abort_marker(entry, leader_epoch))
                self._ended(entry.producer_id, offset, is_commit=False)
        for doubt in self._pending.values():
            doubt.until = loss.first_offset
        if self._open_records and not self._knows_all_aborts(loss):
            self._unproved.update(self._open_records)
        self._pending = {}
        for producer_id, records in self._open_records.items():
            is_proved = producer_id not in self._unproved or self._is_committed_upload(producer_id)
            marker_at = self._producers.ender(producer_id, leader_epoch, commits=is_proved)
            self._pending[producer_id] = _Doubt(
                producer_id=producer_id,
                records=records,
                is_proved=is_proved,
                marker_at=marker_at,
                epoch=self._open_epochs[producer_id],
            )
        self._doubts[loss.first_offset] = list(self._pending.values())
        return tuple(markers)

    def _is_committed_upload(self, producer_id: int) -> bool:
        aborts = (one.last_offset for one in self.uploaded_aborts if one.producer_id == producer_id)
        return max([self._producers.open_since(producer_id), *aborts]) < self.uploaded_end

    def resolve(self, finding: Finding) -> Finding:
        """Return a finding with the markers that end its transactions, and the records that it may hide."""
        loss = finding.loss
        if loss.records <= 0 or not self._doubts.get(loss.first_offset):
            return finding
        markers = {parse_header(one).base_offset: one for one in finding.markers}
        free = (at for at in range(loss.first_offset, loss.last_offset + 1) if at not in markers)
        hidden = 0
        for doubt in self._doubts[loss.first_offset]:
            has_ended = self._has_ended_in(loss, doubt)
            needs_marker = has_ended and (doubt.is_proved or doubt.is_committed_later)
            if needs_marker and (offset := next(free, None)) is not None:
                markers[offset] = doubt.marker_at(offset)
                hidden += 0 if doubt.is_proved else doubt.records
            elif has_ended is not False and not doubt.is_committed_later:
                hidden += doubt.records
        ordered = tuple(markers[offset] for offset in sorted(markers))
        return replace(finding, markers=ordered, loss=replace(loss, hidden_records=hidden))

    def _has_ended_in(self, loss: Loss, doubt: _Doubt) -> bool | None:
        """Whether a transaction's marker is among the lost offsets; None if no file shows that."""
        later = self._aborts.get(-1 if doubt.until is None else doubt.until)
        if later is not None and later.producer_id == doubt.producer_id:
            return later.first_offset >= loss.first_offset
        for offset in sorted(snapshots.offsets_in(self._names)):
            if offset > loss.last_offset and (doubt.until is None or offset <= doubt.until):
                with suppress(snapshots.SnapshotError):
                    for entry in read_snapshot(self._disk, file_stem(self._path, offset) + snapshots.SUFFIX):
                        if entry.producer_id == doubt.producer_id:
                            return not 0 <= entry.txn_first_offset < loss.first_offset
        if doubt.has_successor and doubt.is_committed_later:
            return True
        return True if doubt.until is None and self._is_committed_upload(doubt.producer_id) else None

    def _knows_all_aborts(self, loss: Loss) -> bool:
        """Whether the transaction indexes of the lost offsets are provably complete."""
        notes = {one.base_offset: one for one in segment_notes.read_segments(self._disk, self._path)}
        due = loss.first_offset
        for note in sorted(notes.values()):
            if note.base_offset <= due < note.next_base and due <= loss.last_offset:
                if self._aborts_crc(note.base_offset) != note.aborts_crc:
                    return False
                due = note.next_base
        if due > loss.last_offset:
            return True
        stems = (name.removesuffix(LOG_SUFFIX) for name in self._names)
        active = max(map(int, filter(is_offset, stems)), default=0)
        entries, is_valid = stored_aborts(
            self._disk, file_stem(self._path, active) + TRANSACTION_INDEX_SUFFIX
        )
        if due < active or not is_valid:
            return False
        if entries and entries[-1].last_offset > loss.last_offset:
            return True  # entries are only appended
        # A shutdown notes the last segment, so a later note shows a lost one.
        is_last = active == max(notes, default=None) and notes[active].next_base < 0
        return self._is_clean and is_last and self._aborts_crc(active) == notes[active].aborts_crc

    def _aborts_crc(self, base_offset: int) -> int:
        path = file_stem(self._path, base_offset) + TRANSACTION_INDEX_SUFFIX
        return crc32c(bytes(read_entries(self._disk, path)), 0) if self._disk.exists(path) else 0
