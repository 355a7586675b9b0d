"""Decides what compaction keeps of each batch, by the rules of Kafka's log cleaner.

Within the range of the offset map, a record is kept if it is the latest for its key and either has a value or
is a tombstone whose delete horizon has not passed. Records without a key and aborted records are removed. A
marker is removed once its transaction's batches are gone and its horizon has passed. The horizon is set when
compaction first sees a tombstone or such a marker, and replaces the base timestamp (KIP-534). Unlike in
Kafka, no horizon is set or passes while a replica may lack the batch (R28).

An emptied batch keeps its header if it is an active producer's last, from which a restart reads the sequence
number or epoch, or the last below the high watermark, so that the log does not appear to end earlier. Other
emptied batches leave a gap. A batch that loses no records is copied unchanged, as is one that replaces lost
records.
"""

from collections.abc import Iterable

from barnabas.base.limits import RECORD_BYTES_MAX
from barnabas.protocol.compression import Codec, decompress
from barnabas.protocol.control_records import ControlType, parse_control_type
from barnabas.protocol.lost_offsets import replaces_lost_records
from barnabas.protocol.record_batch import (
    CODEC_MASK,
    HEADER_BYTES,
    NO_PRODUCER_ID,
    BatchHeader,
)
from barnabas.protocol.record_places import RecordPlaces, iter_record_places
from barnabas.protocol.records_one_by_one import check_record_sizes
from barnabas.storage.compaction.batch_rewrite import Kept, emptied_batch, rewritten_batch
from barnabas.storage.compaction.cleaned_segment import WrittenBatch
from barnabas.storage.compaction.offset_map import OffsetMap
from barnabas.storage.compaction.task import NO_DATA_OFFSET, ActiveProducer, CleaningStatistics
from barnabas.storage.compaction.transactions import CleanedTransactions
from barnabas.storage.compaction.verdicts import Verdicts
from barnabas.storage.indexes.transaction_index import AbortedTransaction


class BatchFilter:
    """Decides which records of each batch survive compaction. Takes a log's batches in order.

    Attributes:
        aborted_kept: aborted transactions whose markers were kept. The caller moves them to the new segment's
            transaction index.
    """

    def __init__(
        self,
        *,
        offset_map: OffsetMap,
        verdicts: Verdicts,
        transactions: CleanedTransactions,
        active_producers: Iterable[ActiveProducer],
        high_watermark: int,
        now_ms: int,
        delete_retention_ms: int,
        statistics: CleaningStatistics,
        record_bytes_max: int = RECORD_BYTES_MAX,
        is_on_all_replicas: bool = True,
    ) -> None:
        self._is_on_all_replicas = is_on_all_replicas
        self._record_bytes_max = record_bytes_max
        self._map = offset_map
        self._verdicts = verdicts
        self._transactions = transactions
        self._producers = {producer.producer_id: producer for producer in active_producers}
        self._high_watermark = high_watermark
        self._now_ms = now_ms
        self._horizon_ms = now_ms + delete_retention_ms
        self._statistics = statistics
        self.aborted_kept: list[AbortedTransaction] = []

    def filter(self, batch: bytes, header: BatchHeader) -> WrittenBatch | None:
        """Return a batch without its obsolete records, or None to drop it. Raises DecodeError."""
        if header.is_control:
            return self._filter_control(batch, header)
        is_aborted = self._transactions.on_data_batch(
            header.last_offset, header.producer_id, is_transactional=header.is_transactional
        )
        if is_aborted:
            self._statistics.records_read += header.records_count if self._must_keep(header) else 0
            return self._without_records(batch, header)
        return self._filter_data(batch, header)

    # Delete horizons ---------------------------------------------------------------------------

    def _has_passed(self, horizon_ms: int | None) -> bool:
        return self._is_on_all_replicas and horizon_ms is not None and horizon_ms <= self._now_ms

    def _sets_horizon(self, horizon_ms: int | None) -> bool:
        """Whether a batch that keeps a tombstone or marker gets its horizon now. Counts the held ones."""
        if not self._is_on_all_replicas:
            self._statistics.batches_held += 1
            return False
        return horizon_ms is None

    # Control batches ---------------------------------------------------------------------------

    def _filter_control(self, batch: bytes, header: BatchHeader) -> WrittenBatch | None:
        control_type = control_type_of(batch, header)
        is_removable, aborted = self._transactions.on_marker(
            header.last_offset, header.producer_id, control_type
        )
        if aborted is not None:
            self.aborted_kept.append(aborted)
        horizon_ms = header.delete_horizon_ms
        if control_type is None or (is_removable and self._has_passed(horizon_ms)):
            self._statistics.records_read += header.records_count if self._must_keep(header) else 0
            return self._without_records(batch, header)
        self._statistics.records_read += header.records_count
        if is_removable and self._sets_horizon(horizon_ms):
            section = records_of(batch, header)
            kept = Kept()
            for places in iter_record_places(section, header.records_count, is_dense=False):
                kept.add_all(places)
            return self._rewritten(section, header, kept, self._horizon_ms)
        return self._unchanged(batch, header)

    # Records -----------------------------------------------------------------------------------

    def _filter_data(self, batch: bytes, header: BatchHeader) -> WrittenBatch | None:
        count = header.records_count
        self._statistics.records_read += count
        is_dense = count == header.last_offset_delta + 1
        horizon_ms = header.delete_horizon_ms
        if is_dense and horizon_ms is None and header.last_offset <= self._map.latest_offset:
            verdicts = self._verdicts.of_batch(header.base_offset, count)
            if verdicts is not None:
                return self._filter_by_verdicts(batch, header, verdicts)
        section = records_of(batch, header, self._record_bytes_max)
        tombstones_stay = not self._has_passed(horizon_ms)
        kept = Kept()
        for places in iter_record_places(
            section, count, is_dense=is_dense, offset_delta_max=header.last_offset_delta
        ):
            self._choose(places, header.base_offset, kept, tombstones_stay=tombstones_stay)
        if kept.count == 0:
            return self._without_records(batch, header)
        sets_horizon = kept.has_tombstone and self._sets_horizon(horizon_ms)
        if kept.count == count and not sets_horizon:
            return self._unchanged(batch, header)
        return self._rewritten(section, header, kept, self._horizon_ms if sets_horizon else horizon_ms)

    def _filter_by_verdicts(
        self, batch: bytes, header: BatchHeader, verdicts: bytearray
    ) -> WrittenBatch | None:
        """Filter a data batch by the keep-or-remove marks from the first pass, without key lookups."""
        count = header.records_count
        keyless = verdicts.count(Verdicts.KEYLESS)
        self._statistics.invalid_records += keyless
        removed = verdicts.count(Verdicts.GOES) + keyless
        has_tombstone = Verdicts.TOMBSTONE in verdicts
        sets_horizon = has_tombstone and self._sets_horizon(None)
        if removed == 0 and not sets_horizon:
            return self._unchanged(batch, header)
        if removed == count:
            return self._without_records(batch, header)
        section = records_of(batch, header)
        kept = Kept()
        kept.has_tombstone = has_tombstone
        for places in iter_record_places(section, count, is_dense=True, wants_keys=False):
            kept.add_by_verdicts(places, verdicts)
        return self._rewritten(section, header, kept, self._horizon_ms if sets_horizon else None)

    def _choose(self, places: RecordPlaces, base_offset: int, kept: Kept, *, tombstones_stay: bool) -> None:
        deltas, keys, valueless = places.offset_deltas, places.keys, places.valueless
        latest_delta = self._map.latest_offset - base_offset
        if deltas[0] > latest_delta:
            kept.add_all(places)
            return
        found = self._map.offsets_of(keys)
        stays = [delta + base_offset >= offset for delta, offset in zip(deltas, found, strict=True)]
        if None in keys:
            for number, key in enumerate(keys):
                if key is None:
                    stays[number] = False
                    self._statistics.invalid_records += deltas[number] <= latest_delta
        if valueless and not tombstones_stay:
            for number in valueless:
                stays[number] = False
        if deltas[-1] > latest_delta:  # records beyond the map are kept
            stays = [stay or delta > latest_delta for stay, delta in zip(stays, deltas, strict=True)]
        if False not in stays:
            kept.add_all(places)
        elif True in stays:
            kept.add_chosen(places, stays)

    # Outcomes ----------------------------------------------------------------------------------

    def _must_keep(self, header: BatchHeader) -> bool:
        """Whether a batch stays even if emptied: the last below the HW, or an active producer's last."""
        if header.next_offset == self._high_watermark or replaces_lost_records(header):
            return True
        if header.producer_id == NO_PRODUCER_ID:
            return False
        producer = self._producers.get(header.producer_id)
        if producer is None:
            return False
        if producer.last_data_offset != NO_DATA_OFFSET:
            return header.last_offset == producer.last_data_offset
        return header.is_control and header.producer_epoch == producer.producer_epoch

    def _without_records(self, batch: bytes, header: BatchHeader) -> WrittenBatch | None:
        if not self._must_keep(header):
            self._statistics.batches_dropped += 1
            return None
        if header.records_count == 0 and len(batch) == HEADER_BYTES:
            return self._unchanged(batch, header)
        self._statistics.batches_emptied += 1
        return WrittenBatch(emptied_batch(header), header.last_offset, header.max_timestamp)

    def _unchanged(self, batch: bytes, header: BatchHeader) -> WrittenBatch:
        self._statistics.batches_kept += 1
        self._statistics.records_written += header.records_count
        return WrittenBatch(batch, header.last_offset, header.max_timestamp)

    def _rewritten(
        self, section: bytes, header: BatchHeader, kept: Kept, horizon_ms: int | None
    ) -> WrittenBatch:
        self._statistics.batches_rewritten += 1
        self._statistics.records_written += kept.count
        content, max_timestamp = rewritten_batch(section, header, kept, horizon_ms)
        return WrittenBatch(content, header.last_offset, max_timestamp)


def records_of(batch: bytes, header: BatchHeader, record_bytes_max: int = RECORD_BYTES_MAX) -> bytes:
    """Return the records of a batch, uncompressed.

    Raises:
        DecodeError: the compressed stream is malformed or too large.
    """
    section = batch[HEADER_BYTES:]
    if header.attributes & CODEC_MASK == Codec.NONE or not header.records_count:
        return section
    section = bytes(decompress(header.codec, section))
    check_record_sizes(section, record_bytes_max)
    return section


def control_type_of(batch: bytes, header: BatchHeader) -> ControlType | None:
    """Return a control batch's type, or None if it was emptied. Raise DecodeError if it is malformed."""
    if not header.records_count:
        return None
    places = next(iter_record_places(records_of(batch, header), header.records_count, is_dense=False))
    return parse_control_type(places.keys[0])
