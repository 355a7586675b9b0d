"""Replays a partition's producer state to check its producer snapshots.

It uses the storage layer's `ProducerStates`, so the rules for batches and markers exist only once.
"""

from collections.abc import Callable, Iterator
from contextlib import suppress

from barnabas.base.errors import ApiError
from barnabas.operations.offline.doctor.batches import GoodBatch
from barnabas.operations.offline.doctor.findings import Finding, derived
from barnabas.protocol.control_records import ControlType, build_end_txn_batch
from barnabas.storage.batch_scan import parse_head
from barnabas.storage.indexes.index_file import read_entries
from barnabas.storage.indexes.transaction_index import AbortedTransaction
from barnabas.storage.offset_metadata import LogOffsetMetadata
from barnabas.storage.producer_state import snapshots
from barnabas.storage.producer_state.snapshots import SnapshotEntry, SnapshotError
from barnabas.storage.producer_state.states import ProducerStates, parse_marker
from barnabas.system.disk import Disk

_KIND = "producer-snapshot"
_NEVER_MS = 2**62
_EVERYTHING = 2**62
SNAPSHOT_BYTES_MAX = 256 * 1024 * 1024


class ProducerTracker:
    """Replays a partition's batches into producer state.

    Attributes:
        is_certain: no batch since offset 0 is missing.
    """

    def __init__(self, disk: Disk, path: str, *, knows_all: bool, gaps: bool) -> None:
        """Start without any producer state.

        Args:
            knows_all: the log starts at offset 0, so every open transaction is known.
            gaps: compaction may have removed batches, so state that depends on all of them is uncertain.
        """
        self._states = ProducerStates(disk, path, _NEVER_MS)
        self.is_certain = knows_all and not gaps
        self._gaps = gaps

    @property
    def is_empty(self) -> bool:
        return not self._states.producers

    def batch(self, batch: GoodBatch, segment_base_offset: int) -> None:
        head = parse_head(batch.content, 0, 0)
        if head is None or head.producer_id < 0:
            return
        if not head.is_control:
            place = LogOffsetMetadata(head.base_offset, segment_base_offset, batch.position)
            self._states.apply_batch(head, place)
            return
        with suppress(ApiError):  # the records are valid, so this is another type of control record
            if (marker := parse_marker(batch.content)) and (ended := self._states.apply_marker(head, marker)):
                self._states.complete(ended)
                self._states.high_watermark_advanced(_EVERYTHING)

    def abort_marker(self, entry: AbortedTransaction, leader_epoch: int) -> bytes:
        """Return a new marker for an aborted transaction. Its epochs are 0 if no batch has shown them."""
        state = self._states.producers.get(entry.producer_id)
        return build_end_txn_batch(
            control_type=ControlType.ABORT, coordinator_epoch=max(state.coordinator_epoch, 0) if state else 0,
            producer_id=entry.producer_id, producer_epoch=state.epoch if state else 0,
            timestamp=state.last_timestamp if state else -1,
            base_offset=entry.last_offset, partition_leader_epoch=leader_epoch,
        )  # fmt: skip

    def open_since(self, producer_id: int) -> int:
        offset = self._states.producers[producer_id].txn_first_offset
        return _EVERYTHING if offset is None else offset

    def ender(self, producer_id: int, leader_epoch: int, *, commits: bool) -> Callable[[int], bytes]:
        """Return a function that builds a marker for the open transaction, given an offset."""
        state = self._states.producers[producer_id]
        epoch, coordinator_epoch, timestamp = state.epoch, state.coordinator_epoch, state.last_timestamp
        control_type = ControlType.COMMIT if commits else ControlType.ABORT
        return lambda offset: build_end_txn_batch(
            control_type=control_type, coordinator_epoch=max(coordinator_epoch, 0),
            producer_id=producer_id, producer_epoch=epoch, timestamp=timestamp, base_offset=offset,
            partition_leader_epoch=leader_epoch,
        )  # fmt: skip

    def mark_uncertain(self) -> None:
        """Note that batches are missing, which makes the state uncertain from here on."""
        self.is_certain = False

    def compare(self, disk: Disk, path: str) -> Iterator[Finding]:
        """Yield a finding if a producer snapshot is corrupt or contradicts the batches replayed so far."""
        try:
            entries = read_snapshot(disk, path)
        except SnapshotError as error:
            yield derived(_KIND, path, str(error))
            return
        for entry in entries:
            state = self._states.producers.get(entry.producer_id)
            if state is None:
                if self.is_certain:
                    yield derived(_KIND, path, f"producer {entry.producer_id} is not in the log")
                    return
                continue
            of_log = state.snapshot()
            if of_log.last_offset < 0 or self._gaps:
                continue
            stored = (entry.producer_epoch, entry.last_sequence, entry.last_offset)
            right = (of_log.producer_epoch, of_log.last_sequence, of_log.last_offset)
            if stored != right or (self.is_certain and entry.txn_first_offset != of_log.txn_first_offset):
                cause = (
                    f"producer {entry.producer_id}: (epoch, sequence, offset) {stored}, the log says {right}"
                )
                yield derived(_KIND, path, cause)
                return


def read_snapshot(disk: Disk, path: str) -> list[SnapshotEntry]:
    """Return a producer snapshot's entries, or raise SnapshotError."""
    size = disk.size(path)
    if size > SNAPSHOT_BYTES_MAX:
        raise SnapshotError(f"{size} bytes are too many for a producer snapshot")
    return snapshots.decode(bytes(read_entries(disk, path)))
