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
from barnabas.protocol.compression import decompress
from barnabas.protocol.control_records import ControlType, parse_control_type
from barnabas.protocol.lost_offsets import replaces_lost_records
from barnabas.protocol.record_batch import (
    CODEC_MASK,
    CONTROL_BIT,
    HEADER_BYTES,
    NO_PRODUCER_ID,
    TRANSACTIONAL_BIT,
    BatchHeader,
)
from barnabas.protocol.record_walk import parse_record
from barnabas.protocol.records_one_by_one import check_record_sizes
from barnabas.storage.compaction.batch_rewrite import batch_by_verdicts, emptied_batch
from barnabas.storage.compaction.cleaned_segment import WrittenBatch
from barnabas.storage.compaction.offset_map import OffsetMap
from barnabas.storage.compaction.record_work import check_count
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
        last_offsets = (producer.last_data_offset for producer in self._producers.values())
        self._needed_offsets = frozenset((high_watermark - 1, *last_offsets))  # see `_must_keep`
        self._now_ms = now_ms
        self._horizon_ms = now_ms + delete_retention_ms
        self._statistics = statistics
        self.aborted_kept: list[AbortedTransaction] = []

    def filter(self, batch: bytes, header: BatchHeader) -> WrittenBatch | None:
        """Return a batch without its obsolete records, or None to drop it. Raises DecodeError."""
        if header.attributes & CONTROL_BIT:
            return self._filter_control(batch, header)
        if header.attributes & TRANSACTIONAL_BIT and self._transactions.on_data_batch(
            header.last_offset, header.producer_id, is_transactional=True
        ):
            self._statistics.records_read += header.records_count if self._must_keep(header) else 0
            return self._without_records(batch, header)
        return self._filter_data(batch, header)

    def filter_plain(self, kept: list[WrittenBatch], piece: bytes, position: int) -> int:
        """As `filter`, for a run of plain batches. Add those that stay to `kept`, and return its end."""
        statistics, count_before = self._statistics, len(kept)
        position, records_read, records_kept, batches_dropped = self._map.filter_plain_batches(
            piece, position, self._needed_offsets, kept
        )
        if records_read:
            statistics.records_read += records_read
            statistics.records_written += records_kept
            statistics.batches_kept += len(kept) - count_before
            statistics.batches_dropped += batches_dropped
        return position

    # Delete horizons ---------------------------------------------------------------------------

    def _has_passed(self, horizon_ms: int | None) -> bool:
        has_passed = self._is_on_all_replicas and horizon_ms is not None and horizon_ms <= self._now_ms
        self._statistics.horizons_passed += has_passed
        return has_passed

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
            all_stay = bytearray([Verdicts.STAYS]) * header.records_count
            return self._rewritten(records_of(batch, header), header, all_stay, self._horizon_ms)
        return self._unchanged(batch, header)

    # Records -----------------------------------------------------------------------------------

    def _filter_data(self, batch: bytes, header: BatchHeader) -> WrittenBatch | None:
        count, horizon_ms = header.records_count, header.delete_horizon_ms
        self._statistics.records_read += count
        section = verdicts = None
        is_mapped = header.base_offset + header.last_offset_delta <= self._map.latest_offset
        if is_mapped and horizon_ms is None and count == header.last_offset_delta + 1:
            verdicts = self._verdicts.of_batch(header.base_offset, count)
        if verdicts is None:
            section = records_of(batch, header, self._record_bytes_max)
            verdicts = self._map.judge_batch(
                section, header, tombstones_stay=not self._has_passed(horizon_ms)
            )
        with_value = verdicts.count(Verdicts.STAYS)
        if with_value == count and count:
            return self._unchanged(batch, header)
        self._statistics.invalid_records += verdicts.count(Verdicts.KEYLESS)
        tombstones = verdicts.count(Verdicts.TOMBSTONE)
        if with_value + tombstones == 0:
            return self._without_records(batch, header)
        if tombstones and self._sets_horizon(horizon_ms):
            horizon_ms = self._horizon_ms
        elif with_value + tombstones == count:
            return self._unchanged(batch, header)
        return self._rewritten(section or records_of(batch, header), header, verdicts, horizon_ms)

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
        return emptied_batch(header), header.last_offset, header.max_timestamp

    def _unchanged(self, batch: bytes, header: BatchHeader) -> WrittenBatch:
        self._statistics.batches_kept += 1
        self._statistics.records_written += header.records_count
        return batch, header.last_offset, header.max_timestamp

    def _rewritten(
        self, section: bytes, header: BatchHeader, verdicts: bytearray, horizon_ms: int | None
    ) -> WrittenBatch:
        self._statistics.batches_rewritten += 1
        self._statistics.records_written += verdicts.count(Verdicts.STAYS) + verdicts.count(
            Verdicts.TOMBSTONE
        )
        content, max_timestamp = batch_by_verdicts(section, header, verdicts, horizon_ms)
        return content, header.last_offset, max_timestamp


def records_of(batch: bytes, header: BatchHeader, record_bytes_max: int = RECORD_BYTES_MAX) -> bytes:
    """Return the records of a batch, uncompressed.

    Raises:
        DecodeError: the compressed stream is malformed or too large.
    """
    section = batch[HEADER_BYTES:]
    if not header.attributes & CODEC_MASK or not header.records_count:
        return section
    section = bytes(decompress(header.codec, section))
    check_record_sizes(section, record_bytes_max)
    return section


def control_type_of(batch: bytes, header: BatchHeader) -> ControlType | None:
    """Return a control batch's type, or None if it was emptied. Raise DecodeError if it is malformed."""
    if not header.records_count:
        return None
    section = records_of(batch, header)
    check_count(section, header.records_count)
    _, _, _, key_start, key_size, _ = parse_record(section, 0, len(section))
    return parse_control_type(section[key_start : key_start + key_size] if key_size >= 0 else None)
