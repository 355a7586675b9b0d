"""A partition's log: a sequence of segments, appended to at the end and readable at any offset.

The log owns the offsets and the list of segments. Producer state, leader epochs, the recovery point,
truncation, closing, and the deletion and replacement of segments belong to collaborators. It does not know
the leader or the high watermark: callers pass the offset at which a read or deletion must stop.

An append is one positioned write of a new 16-byte prefix and the producer's bytes. The base offset and leader
epoch are outside the CRC, so the records are neither copied nor checked again (P3). With `flush.messages`,
reads and acknowledgements stop at `durability.held` until a worker thread has synced the log.

One event loop owns a log, so there are no locks. Worker threads use only its files. Unless noted, a public
method reports an OSError to the log directory and raises ApiError KAFKA_STORAGE_ERROR.
"""

import errno
import logging
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from itertools import pairwise
from typing import Protocol

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.protocol.record_batch import NO_TIMESTAMP, TIMESTAMP_TYPE_BIT, HeaderFields
from barnabas.storage import log_read
from barnabas.storage.append_info import AppendInfo, FetchDataInfo
from barnabas.storage.batch_scan import BatchHead
from barnabas.storage.change_watch import ChangeWatch
from barnabas.storage.checkpoints.checkpoint_file import LEADER_EPOCH_FILE
from barnabas.storage.flush.durability import Durability
from barnabas.storage.flush.small_files import replace_durably
from barnabas.storage.flush.work import FlushWork
from barnabas.storage.incoming_batches import (
    IncomingBatches,
    header_of,
    stamp_batch,
    stamp_batches,
    take_batches,
)
from barnabas.storage.indexes.transaction_index import CorruptTransactionIndexError
from barnabas.storage.leader_epochs import LeaderEpochs
from barnabas.storage.log_closing import begin_close
from barnabas.storage.log_config import LogConfig
from barnabas.storage.log_damage import FINDINGS_MAX, HOLE, WHOLE_LOG, LogDamage
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.notes import missing_start_note, segment_notes, synced_note
from barnabas.storage.offset_lookup import SearchProgress, TimestampOffset, find_offset_for_timestamp
from barnabas.storage.offset_metadata import LogOffsetMetadata
from barnabas.storage.optional_writes import warning_on_failure
from barnabas.storage.partition_metadata import FILE_NAME as PARTITION_METADATA_FILE
from barnabas.storage.partition_metadata import topic_id_content, write_topic_id
from barnabas.storage.producer_state.entry import BatchMetadata
from barnabas.storage.producer_state.replay import apply_head
from barnabas.storage.producer_state.states import (
    AppendOrigin,
    EndTransactionMarker,
    ProducerStates,
    VerificationState,
    check_producer,
)
from barnabas.storage.read_trace import LogTrace
from barnabas.storage.remote_tier import RemoteTier
from barnabas.storage.segment import LOG_SUFFIX, LogSegment
from barnabas.storage.segment_deletion import SegmentDeleter
from barnabas.storage.segment_factory import SegmentFactory, roll_is_due
from barnabas.storage.segment_replacement import SegmentReplacement, SegmentReplacer
from barnabas.storage.segments import Segments
from barnabas.storage.truncation import LogTruncation
from barnabas.storage.verified_reader import (
    CorruptRangeError,
    OwnChecks,
    VerifiedReader,
    check_ahead,
    check_slice,
)
from barnabas.system.disk import Buffer, DiskFile, FileReplacements
from barnabas.system.file_load import ColdReadError, FileLoad
from barnabas.system.region import FileSlice
from barnabas.system.verified_bytes import Span
from barnabas.timing.steps import Steps

log = logging.getLogger(__name__)


class FlushTaker(Protocol):
    """Syncs logs that reach `flush.messages`, so that an append does not wait for the disk."""

    def flush_soon(self, appended: Log) -> None:
        """Schedule a sync of the whole log. If it runs at once, this may raise KAFKA_STORAGE_ERROR."""

    def released(self, synced: Log) -> None:
        """Called when a sync lets more of the log be read and acknowledged."""


class CleaningClaim(Protocol):
    """A compaction run that reads a log's sealed segments in order to replace them."""

    def end(self) -> None:
        """Abort the run without replacing anything, because the segments are about to change."""


class Log:
    """The log of one partition, created by `recovery.OpeningLog`.

    Attributes:
        log_start_offset: the first readable offset in either tier.
        proven_start: a running broker has deleted the offsets below it on purpose. The remote tier goes by
            it, because `log_start_offset` may come from a repair.
        remote: serves the offsets below `local_log_start_offset`; None unless the log is tiered.
        log_end_offset_metadata: the log end offset and the end position of the active segment.
        first_unstable_offset: the start of the first transaction with no marker below the high watermark, or
            None (F5).
        places_from: compaction may have invalidated earlier positions in segments below this base offset.
            Look them up again with `offset_metadata`.
        watch: notified of every change that can affect a read, also by the replica layer.
        config: can be replaced at any time, and applies from the next append.
        is_idle: unchanged since a clean shutdown, or new and empty.
        cleaning: the running compaction. It defers the deletion of segments below the log start offset; any
            other removal of segments aborts it.
        before_deletion: set by a backup; called with the newest segment whose files are about to go.
        replacement: the compacted segments that are being swapped in.
        topic_id: 16 bytes, or None for a log without partition.metadata.
        flushes: if None, an append that reaches `flush.messages` syncs before it returns.
        run_number: if set, each sync and new start is recorded under it; see `synced_note.write_synced`.
        damage: None until the log has any; see `damage_record`.
        on_damage: called when a finding is added; see `report_damage`.
        moves: rises whenever its files get another path. Work that waited compares this and not the path,
            because a log can move away and back.
    """

    __slots__ = (
        "_release_pauses",
        "_synced_file",
        "before_deletion",
        "cleaning",
        "config",
        "damage",
        "directory",
        "durability",
        "first_unstable_offset",
        "flushes",
        "is_idle",
        "leader_epochs",
        "log_end_offset_metadata",
        "log_start_offset",
        "moves",
        "on_damage",
        "partition",
        "places_from",
        "producers",
        "proven_start",
        "remote",
        "replacement",
        "run_number",
        "segment_factory",
        "segments",
        "topic",
        "topic_id",
        "topic_id_durable",
        "topic_id_stored",
        "watch",
    )

    def __init__(
        self,
        *,
        directory: LogDirectory,
        topic: str,
        partition: int,
        config: LogConfig,
        factory: SegmentFactory,
        segments: Segments,
        durability: Durability,
        leader_epochs: LeaderEpochs,
        producers: ProducerStates,
        log_start_offset: int,
        log_end_offset: int,
        topic_id: bytes | None = None,
        topic_id_stored: bool = False,
        topic_id_durable: bool = False,
        as_closed: bool,
    ) -> None:
        self.directory = directory
        self.topic = topic
        self.partition = partition
        self.segments = segments
        self.leader_epochs = leader_epochs
        self.producers = producers
        self.log_start_offset = log_start_offset
        self.proven_start = 0
        self.remote: RemoteTier | None = None
        self.places_from = 0
        self.watch = ChangeWatch()
        self.segment_factory = factory
        active = segments.active
        self.log_end_offset_metadata = LogOffsetMetadata(log_end_offset, active.base_offset, active.size)
        self.config = config
        self.durability = durability
        self.is_idle = as_closed
        self.cleaning: CleaningClaim | None = None
        self.replacement: SegmentReplacement | None = None
        self.before_deletion: Callable[[LogSegment], None] | None = None
        self.topic_id = topic_id
        self.topic_id_stored = topic_id_stored
        self.topic_id_durable = topic_id_durable
        self.flushes: FlushTaker | None = None
        self.run_number: int | None = None
        self._synced_file: DiskFile | None = None
        self._release_pauses = 0
        self.moves = 0
        self.damage: LogDamage | None = None
        self.on_damage: Callable[[Log, bool], None] | None = None
        self.first_unstable_offset: LogOffsetMetadata | None = None
        self.update_first_unstable_offset()

    def __repr__(self) -> str:
        return f"Log({self.name}, {self.log_start_offset}..{self.log_end_offset})"

    @property
    def name(self) -> str:
        return f"{self.topic}-{self.partition}"

    @property
    def path(self) -> str:
        """The partition's directory."""
        return self.segment_factory.path

    @property
    def log_end_offset(self) -> int:
        return self.log_end_offset_metadata.message_offset

    @property
    def local_log_start_offset(self) -> int:
        """The first offset that may be read from local segments."""
        return max(self.log_start_offset, self.segments.first.base_offset)

    @property
    def size(self) -> int:
        return self.segments.size

    @property
    def recovery_point(self) -> int:
        """All offsets below this are synced."""
        return self.durability.recovery_point

    @property
    def flush_is_due(self) -> bool:
        """Whether at least `flush.messages` offsets may be unsynced."""
        return self.log_end_offset_metadata[0] - self.durability.recovery_point >= self.config.flush_messages

    @property
    def truncation(self) -> LogTruncation:
        return LogTruncation(self)

    @property
    def replacer(self) -> SegmentReplacer:
        return SegmentReplacer(self)

    @property
    def deleter(self) -> SegmentDeleter:
        return SegmentDeleter(self)

    def statistics(self) -> dict[str, int]:
        return {
            "log_start_offset": self.log_start_offset,
            "log_end_offset": self.log_end_offset,
            "size_bytes": self.size,
            "segments": len(self.segments),
            "producers": len(self.producers.producers),
        }

    # Damage ------------------------------------------------------------------------------------

    def damage_record(self) -> LogDamage:
        """Return `damage`, after creating it if the log had none."""
        if self.damage is None:
            self.damage = LogDamage()
        return self.damage

    @property
    def corruption(self) -> str | None:
        return None if self.damage is None else self.damage.corruption

    @property
    def repair_count(self) -> int:
        return 0 if self.damage is None else self.damage.repairs

    def report_damage(self, reason: str, *, rescan: bool = True, at: tuple[int, int] = WHOLE_LOG) -> bool:
        """Record a finding and return True, unless it is known. With `rescan`, it outlasts a restart."""
        findings = self.damage_record().findings
        if at in findings or len(findings) >= FINDINGS_MAX:
            return False
        for segment in self.segments if at == WHOLE_LOG else filter(None, [self.segments.floor(at[0])]):
            segment.verified.forget()
        self.set_findings({**findings, at: reason})
        if self.on_damage is not None:
            self.on_damage(self, rescan)
        return True

    def report_if_removed(self, segment: LogSegment) -> bool:
        """Return whether a segment's log file is gone. Report that, or the loss of the log directory."""
        if not segment.is_removed():
            return False
        if (absence := self.directory.absence()) is not None:
            self.directory.failed(absence, f"checking {self.directory.path}")
            return True
        self.watch.notify()  # even if that place has a finding already
        self.report_damage(f"{segment.path(LOG_SUFFIX)} is missing", at=(segment.base_offset, 0))
        return True

    def lacks_active_file(self) -> bool:
        """Whether appends are refused because the active segment is removed. Free for a sound log."""
        damage = self.damage
        return damage is not None and damage.corruption is not None and self.segments.active.is_removed()

    def _require_active_file(self) -> None:
        active = self.segments.active
        if self.report_if_removed(active):
            raise ApiError(ErrorCode.KAFKA_STORAGE_ERROR, f"{active.path(LOG_SUFFIX)} is missing")

    def set_findings(self, findings: Mapping[tuple[int, int], str]) -> None:
        damage = self.damage_record()
        damage.findings = findings
        damage.corruption = next((reason for at, reason in findings.items() if at[1] != HOLE), None)
        self.watch.notify()

    def doubt_epochs(self) -> None:
        damage = self.damage_record()
        if damage.epochs_fit:
            damage.epochs_fit = False
            log.warning(
                "%s: the leader epochs do not fit the batches; check it with barnabas doctor", self.name
            )

    # Reading -----------------------------------------------------------------------------------

    def read(
        self,
        start_offset: int,
        bound: LogOffsetMetadata,
        max_bytes: int,
        *,
        min_one_message: bool = False,
        include_aborted: bool = False,
        may_block: bool = True,
        own_checks: OwnChecks | None = None,
        trace: LogTrace | None = None,
    ) -> FetchDataInfo:
        """Read from `start_offset`: return a file slice within one segment, and its position (F14, F18-F23).

        Args:
            bound: exclusive: the log end, the high watermark, or the last stable offset (KIP-98). It needs a
                position from `offset_metadata`, or nothing is read (F20).
            max_bytes: may end the slice inside a batch.
            min_one_message: return the whole first batch even above max_bytes (KIP-74).
            include_aborted: also return the aborted transactions of the range (F17).
            may_block, own_checks, trace: see `VerifiedReader`. The slice has only verified batches (F48).

        Raises:
            ColdReadError: the read would wait for the disk and `may_block` is false (F44).
            ApiError: OFFSET_OUT_OF_RANGE outside [log start, log end], CORRUPT_MESSAGE.
        """
        self.directory.check()
        if not self.log_start_offset <= start_offset <= self.log_end_offset:
            raise self._out_of_range(start_offset)
        segment: LogSegment | None = None
        if start_offset >= bound.message_offset:
            start_metadata = (
                bound if start_offset == bound.message_offset else self.offset_metadata(start_offset)
            )
            data = FetchDataInfo(start_metadata)
        else:
            try:
                reader = VerifiedReader(self, may_block, own_checks, trace)
                found = reader.find(start_offset, max_bytes)
                if found is None:
                    if start_offset < self.segments.first.base_offset:
                        if trace:
                            trace.is_remote = True
                        return self._remote_tier().read(
                            start_offset,
                            bound.message_offset,
                            max_bytes,
                            min_one_message=min_one_message,
                            include_aborted=include_aborted,
                            may_block=may_block,
                        )
                    data = FetchDataInfo(self.log_end_offset_metadata)
                else:
                    segment, position, size = found
                    data = log_read.cut_slice(
                        reader,
                        segment,
                        LogOffsetMetadata(start_offset, segment.base_offset, position),
                        first_batch_size=size,
                        bound=bound,
                        max_bytes=max_bytes,
                        min_one_message=min_one_message,
                        trace=trace,
                    )
            except OSError as error:
                raise self.directory.failed(error, f"reading {self.name}") from error
        if include_aborted:
            self._add_aborted(data, segment, may_block)
        return data

    def _remote_tier(self) -> RemoteTier:
        if self.remote is None:
            raise ApiError(ErrorCode.KAFKA_STORAGE_ERROR, f"the remote tier of {self.name} is not connected")
        return self.remote

    def load_slice(self, records: FileSlice, offset: int, length: int) -> FileLoad:
        """See `BatchSource`."""
        return check_slice(self, records, offset, length)

    def load_ahead(self, records: FileSlice, span: Span, length: int) -> FileLoad | None:
        """See `BatchSource`."""
        return check_ahead(self, records, span, length)

    def _add_aborted(self, data: FetchDataInfo, segment: LogSegment | None, may_block: bool) -> None:
        data.aborted_transactions = []
        if data.records is not None:
            assert segment is not None
            try:
                data.aborted_transactions = log_read.aborted_transactions(
                    self.segments,
                    segment,
                    data,
                    self.log_end_offset,
                    may_block=may_block,
                )
            except (ColdReadError, ApiError) as error:
                data.records.release()
                if isinstance(error, CorruptTransactionIndexError):
                    self.damage_record().has_corrupt_aborts = True
                raise
            except OSError as error:
                data.records.release()
                raise self.directory.failed(error, f"reading {self.name}") from error

    def offset_metadata(self, offset: int) -> LogOffsetMetadata:
        """Return `offset` with the segment and file position of its batch, or of the next batch after a gap.

        Raises:
            ApiError: OFFSET_OUT_OF_RANGE outside [log start, log end].
        """
        if offset == self.log_end_offset:
            return self.log_end_offset_metadata
        if not self.log_start_offset <= offset < self.log_end_offset:
            raise self._out_of_range(offset)
        if offset < self.segments.first.base_offset:
            return LogOffsetMetadata(offset)
        try:
            found = VerifiedReader(self).find(offset)
        except CorruptRangeError as error:
            if error.corruption.wanted_base is None:
                raise
            # A bound may lie at a corrupt batch, and the batches before it are still served.
            return LogOffsetMetadata(offset, error.segment.base_offset, error.corruption.position)
        except OSError as error:
            raise self.directory.failed(error, f"reading {self.name}") from error
        return (
            self.log_end_offset_metadata
            if found is None
            else LogOffsetMetadata(offset, found[0].base_offset, found[1])
        )

    def _out_of_range(self, offset: int) -> ApiError:
        return ApiError(
            ErrorCode.OFFSET_OUT_OF_RANGE,
            f"offset {offset} of {self.name}, which holds {self.log_start_offset} to {self.log_end_offset}",
        )

    def offset_for_timestamp(
        self, timestamp: int, scan_bytes: int | None = None, progress: SearchProgress | None = None
    ) -> TimestampOffset | None:
        """Find the first record at or after `timestamp`, or None, for ListOffsets.

        Args:
            timestamp: milliseconds, or -1 latest, -2 earliest, -3 the largest timestamp (KIP-734), -4
                earliest local, -5 latest tiered, -6 earliest pending upload.
            scan_bytes: on a cache miss, raise ColdReadError for this many bytes; None waits for the disk
                (F44).
            progress: lets a long search raise SearchPausedError; pass it again to continue.

        Raises:
            ApiError: CORRUPT_MESSAGE; UNSUPPORTED_VERSION for other negative timestamps.
        """
        self.directory.check()
        try:
            if self.remote is None and self.log_start_offset == self.local_log_start_offset:
                return find_offset_for_timestamp(self, timestamp, scan_bytes, progress)
            return self._remote_tier().offset_for_timestamp(
                timestamp, lambda: find_offset_for_timestamp(self, timestamp, scan_bytes, progress)
            )
        except OSError as error:
            raise self.directory.failed(error, f"reading {self.name}") from error

    # Transactions ------------------------------------------------------------------------------

    def high_watermark_advanced(self, high_watermark: int) -> None:
        """Advance `first_unstable_offset` past transactions with markers below the new high watermark."""
        if self.first_unstable_offset is not None:
            self.producers.high_watermark_advanced(high_watermark)
            self.update_first_unstable_offset()

    def update_first_unstable_offset(self) -> None:
        first = self.producers.first_unstable()
        if first is not None and (first.message_offset_only or first.message_offset < self.log_start_offset):
            first = self.offset_metadata(max(first.message_offset, self.log_start_offset))
        self.first_unstable_offset = first

    # Appending ---------------------------------------------------------------------------------

    def append(
        self,
        parts: Sequence[Buffer],
        *,
        leader_epoch: int,
        origin: AppendOrigin = AppendOrigin.CLIENT,
        verification: VerificationState | None = None,
        header: HeaderFields | None = None,
    ) -> AppendInfo:
        """Append one validated batch as the leader, at the next offsets. A duplicate is not appended again.

        Args:
            parts: the batch's bytes, with the whole header in parts[0]. Neither modified nor retained.
            verification: see ProducerStates.check.

        Raises:
            ApiError: RECORD_LIST_TOO_LARGE or an error of P4. Nothing is appended then.
        """
        first_offset = self.log_end_offset
        head, written, marker = stamp_batch(header or header_of(parts), parts, first_offset, leader_epoch, 0)
        if head.producer_id >= 0:
            repeated = check_producer(self.producers, head, marker, origin, verification)
            if repeated is not None:
                return self._duplicate(repeated)
        if marker is not None and not marker.commit:
            self._load_transaction_index()
        self._index_batch(head, self._write(written, first_offset, head), marker)
        return self._advance_end(first_offset, head, head.size)

    def append_batches(
        self, batches: Sequence[Sequence[Buffer]], *, leader_epoch: int, origin: AppendOrigin
    ) -> AppendInfo:
        """Append several batches in one write, otherwise as `append`.

        A client may append only one (INVALID_RECORD).
        """
        if origin is AppendOrigin.CLIENT and len(batches) > 1:
            raise ApiError(ErrorCode.INVALID_RECORD, "a client appends one batch at a time")
        with_headers = [(header_of(parts), parts) for parts in batches]
        incoming = stamp_batches(with_headers, self.log_end_offset, leader_epoch)
        for number, head in enumerate(incoming.heads):
            if head.producer_id >= 0:
                repeated = check_producer(self.producers, head, incoming.markers.get(number), origin, None)
                if repeated is not None:
                    return self._duplicate(repeated)
        return self._append_all(incoming)

    def append_as_follower(self, records: Buffer) -> AppendInfo:
        """Append whole batches with the offsets and epochs that the leader gave them.

        A sync that is due completes first, because the follower's next fetch acknowledges the batches.

        Raises:
            ApiError: CORRUPT_MESSAGE for a wrong CRC or a partial batch, OFFSET_OUT_OF_RANGE unless the
                offsets ascend from the log end offset.
        """
        info = self._append_all(take_batches(records, self.log_end_offset))
        if self.durability.held is not None:
            self.flush()
        return info

    def append_fetched(self, records: Buffer, leader_epoch: int) -> int:
        """Append the usable batches of a Fetch response (see `take_batches`) and return their size.

        A sync that is due runs in the background, as for `append`. Raises as `append_as_follower`.
        """
        view, taken = memoryview(records), 0
        while taken < len(view):
            end = self.log_end_offset
            incoming = take_batches(view[taken:], end, leader_epoch, self.config.segment_bytes)
            if not incoming.size:
                break
            self._append_all(incoming, is_fetched=True)
            taken += incoming.size
        return taken

    def _append_all(self, incoming: IncomingBatches, is_fetched: bool = False) -> AppendInfo:
        heads = incoming.heads
        if not heads:
            self.directory.check()
            end = self.log_end_offset
            return AppendInfo(end, end - 1, NO_TIMESTAMP, self.log_start_offset, 0)
        if not all(marker.commit for marker in incoming.markers.values()):
            self._load_transaction_index()
        position = self._write(incoming.parts, heads[0].base_offset, incoming, is_fetched)
        for number, head in enumerate(heads):
            self._index_batch(head, position, incoming.markers.get(number))
        return self._advance_end(heads[0].base_offset, heads[-1], incoming.size)

    def _load_transaction_index(self) -> None:
        """Call before writing an abort marker: once it is in the file, indexing it must not fail."""
        try:
            _ = self.segments.active.transaction_index
        except OSError as error:
            raise self.directory.failed(error, f"appending to {self.name}") from error

    def _duplicate(self, repeated: BatchMetadata) -> AppendInfo:
        first, last = repeated.first_offset, repeated.last_offset
        if last >= self.durability.recovery_point and self.flush_is_due:
            # Appended before flush.messages was set, or by a process that was killed.
            self._withhold_from(LogOffsetMetadata(first))
        return AppendInfo(first, last, repeated.timestamp, self.log_start_offset, 0, duplicate=True)

    def _write(
        self,
        parts: Sequence[Buffer],
        first_offset: int,
        incoming: BatchHead | IncomingBatches,
        is_fetched: bool = False,
    ) -> int:
        """Roll if due, write the batches, and return their position in the active segment."""
        self.directory.check()
        if self.damage is not None and self.damage.corruption is not None:
            self._require_active_file()
        self.watch.notify()
        self.is_idle = False
        try:
            if not self.topic_id_durable:
                self._write_topic_id()
            if self.durability.is_cut_unsynced:
                self.sync_cut()
            segment = self.segments.active
            if roll_is_due(segment, self.config, self.segment_factory.clock, incoming):
                end = self.log_end_offset
                if is_fetched and incoming.last_offset - end < 2**31:
                    # Roll at the log end: a compacted leader sends gaps, and recovery treats a gap between
                    # segments as data loss. Skip the size check: the leader's segment.bytes may have been
                    # larger.
                    segment = self._roll(end)
                else:
                    segment = self._roll_for(first_offset, incoming.size)
            if self.segment_factory.clock.monotonic_ms() >= segment.verified.renew_ms:
                self.trust_appends()
            return segment.append(parts)
        except OSError as error:
            raise self.directory.failed(error, f"appending to {self.name}") from error

    def trust_appends(self) -> None:
        """Let the next appends be served without a check. Validation has verified their CRCs (F48)."""
        active = self.segments.active
        active.verified.begin_appends(active.size, self.log_end_offset)

    def _index_batch(self, head: BatchHead, position: int, marker: EndTransactionMarker | None) -> None:
        segment = self.segments.active
        if head.leader_epoch >= 0 and head.leader_epoch != self.leader_epochs.latest_epoch:
            self.leader_epochs.assign(head.leader_epoch, head.base_offset)
        segment.note_batch(position + head.position, head.size, head.last_offset, head.max_timestamp)
        if head.producer_id >= 0:
            apply_head(segment, self.producers, head, position, marker)
            if head.is_transactional or head.is_control:
                self.update_first_unstable_offset()

    def _advance_end(self, first_offset: int, last: BatchHead, size: int) -> AppendInfo:
        segment, end_before = self.segments.active, self.log_end_offset_metadata
        next_offset = last.last_offset + 1
        self.log_end_offset_metadata = LogOffsetMetadata(next_offset, segment.base_offset, segment.size)
        self.producers.map_end_offset = next_offset
        self.withhold_if_due(end_before)
        append_time_ms = last.max_timestamp if last.attributes & TIMESTAMP_TYPE_BIT else NO_TIMESTAMP
        return AppendInfo(first_offset, next_offset - 1, append_time_ms, self.log_start_offset, size)

    def withhold_if_due(self, end_before: LogOffsetMetadata) -> bool:
        """After an append, apply `flush.messages`; return whether it requires a sync."""
        if is_due := self.flush_is_due:
            self._withhold_from(end_before)
        return is_due

    def _withhold_from(self, end: LogOffsetMetadata) -> None:
        """Delay reads and acks of the records from `end` on until synced, as `flush.messages` requires.

        With a setting of N, at most N - 1 unsynced records are visible. Records appended during the sync are
        released with it if there are fewer than N.
        """
        if self.flushes is None:
            self.flush()
            return
        if self.durability.held is None:
            self.durability.held = end
        self.flushes.flush_soon(self)

    def prepare_append(self) -> None:
        """Write partition.metadata durably now, so that the first append need not."""
        if not self.topic_id_durable:
            self.directory.check()
            try:
                self._write_topic_id()
            except OSError as error:
                raise self.directory.failed(error, f"appending to {self.name}") from error

    def store_topic_id(self, is_wanted: Callable[[], bool]) -> Steps[None]:
        """Make partition.metadata durable before the first append, with the syncs on a worker thread.

        Args:
            is_wanted: checked after each wait. Calls must not overlap.
        """
        if self.topic_id_durable or self.topic_id is None:
            return
        directory, path, files = self.directory, self.path, FileReplacements(self.directory.disk)
        moves = self.moves
        directory.check()

        def is_needed() -> bool:
            return is_wanted() and self.moves == moves and not self.topic_id_durable

        try:
            files.add(f"{path}/{PARTITION_METADATA_FILE}", topic_id_content(self.topic_id))
            if (yield from replace_durably(directory.disk, path, files, is_needed)):
                self.topic_id_stored = self.topic_id_durable = True
        except OSError as error:
            raise directory.failed(error, f"appending to {self.name}") from error

    def _write_topic_id(self) -> None:
        if self.topic_id is not None:
            write_topic_id(self.directory.disk, self.path, self.topic_id)
        self.topic_id_stored = self.topic_id_durable = True

    def assign_topic_id(self, topic_id: bytes) -> None:
        """Set the topic id of a log without partition.metadata. It is written before the next append."""
        assert self.topic_id in (None, topic_id), f"{self.name} has another topic id"
        if self.topic_id is None:
            self.topic_id = topic_id
            self.topic_id_stored = self.topic_id_durable = False

    # Rolling -----------------------------------------------------------------------------------

    def _roll_for(self, first_offset: int, size: int) -> LogSegment:
        """Roll and return the new segment. Raise RECORD_LIST_TOO_LARGE if `size` exceeds segment.bytes."""
        segment_bytes = self.config.segment_bytes
        if size > segment_bytes:
            raise ApiError(
                ErrorCode.RECORD_LIST_TOO_LARGE,
                f"{size} bytes of batches do not fit into a segment of {segment_bytes} bytes",
            )
        return self._roll(first_offset)

    def roll(self) -> None:
        """Seal the active segment and start a new one, unless it is empty."""
        if self.segments.active.size:
            try:
                self._roll(self.log_end_offset)
            except OSError as error:
                raise self.directory.failed(error, f"rolling {self.name}") from error

    def _roll(self, first_offset: int) -> LogSegment:
        if self.log_start_offset < self.log_end_offset and self.segments.active.has_descriptor:
            self._require_active_file()  # a sealed segment would not be written back
        self.watch.notify()
        self.is_idle = False
        end = self.log_end_offset
        base_offset = max(first_offset, end)
        active = self.segments.active
        if active.base_offset == base_offset:
            # The active segment is empty. Recreate it with the current configs.
            assert active.size == 0, active
            active.abandon()
        else:
            self.segment_factory.trim(active)
            active.seal()
            segment_notes.add_segment(self.directory.disk, active, base_offset)
            self.durability.sealed(active, end)
        segment = self.segment_factory.new(base_offset, self.config)
        self.durability.names_unsynced = True
        self.segments.add(segment)
        self.log_end_offset_metadata = LogOffsetMetadata(end, base_offset, 0)
        self.producers.map_end_offset = base_offset
        self.producers.take_snapshot()
        return segment

    # Deleting ----------------------------------------------------------------------------------

    def delete_records(self, up_to_offset: int, high_watermark: int) -> int:
        """Advance the log start offset for DeleteRecords, and return it.

        Args:
            up_to_offset: exclusive; -1 for the high watermark.

        Raises:
            ApiError: OFFSET_OUT_OF_RANGE above the high watermark or below -1.
        """
        offset = high_watermark if up_to_offset == -1 else up_to_offset
        if offset < 0 or offset > high_watermark:
            raise ApiError(
                ErrorCode.OFFSET_OUT_OF_RANGE,
                f"records of {self.name} cannot be deleted up to {offset}: high watermark {high_watermark}",
            )
        self.advance_log_start(offset)
        return self.log_start_offset

    def advance_log_start(self, offset: int, *, is_proven: bool = True) -> None:
        """Raise the log start offset to `offset`, and delete the segments before it.

        Args:
            is_proven: see `proven_start`.
        """
        self.directory.check()
        if is_proven:
            self.proven_start = max(self.proven_start, offset)
        if self.damage is not None and (missing := self.damage.missing_start) and offset > missing.start:
            self.give_up_missing(offset)
        if offset > self.log_start_offset:
            assert offset <= self.log_end_offset, f"{self.name} ends before {offset}"
            self.watch.notify()
            self.log_start_offset = offset
            self.leader_epochs.truncate_from_start(offset)
            self.producers.log_start_advanced(offset)
            self.update_first_unstable_offset()
            self.note_offsets()
        self.deleter.delete_segments_before_start()

    def give_up_missing(self, offset: int) -> None:
        """Take the offsets below this one out of `damage.missing_start`. Raises KAFKA_STORAGE_ERROR."""
        damage = self.damage_record()
        rest = range(offset, damage.missing_start.stop) or range(0)
        try:
            # Retention must work on a full disk.
            with warning_on_failure(
                f"write {self.path}/{missing_start_note.MISSING_START_FILE}", only_if_full=True
            ):
                missing_start_note.write_missing_start(self.directory.disk, self.path, rest)
        except OSError as error:
            raise self.directory.failed(error, f"deleting records of {self.name}") from error
        damage.missing_start = rest

    def advance_log_start_after_sync(self, offset: int) -> None:
        """Raise the log start offset once a background flush has synced everything appended so far.

        This is for records that later ones supersede, so that a power failure cannot take both. A truncation
        or a restart cancels it.
        """
        if self.recovery_point >= self.log_end_offset or self.is_idle:
            self.advance_log_start(offset)
        else:
            self.durability.start_after_sync = offset

    def move_directory(self, path: str) -> None:
        """Rename the partition's directory. Open files and slices stay valid."""
        if self.before_deletion is not None:
            self.before_deletion(self.segments.active)
        self.end_cleaning()
        try:
            if not self.directory.disk.is_dir(self.path):  # somebody else has removed it
                self.directory.require_in_place()
                self.directory.disk.make_dir(self.path)
            self.directory.disk.rename(self.path, path)
        except OSError as error:
            raise self.directory.failed(error, f"renaming {self.path}") from error
        self.segment_factory.path = path
        for segment in self.segments:
            segment.directory = path
        self._update_paths(path)

    def continue_in(self, directory: LogDirectory, path: str, synced_end: LogOffsetMetadata) -> None:
        """Switch to `path`, an identical copy in another log directory (KIP-113).

        Args:
            synced_end: the log end offset when the copy was last synced. The next flush syncs the rest.
        """
        self.end_cleaning()
        self.is_idle = False
        self.directory = directory
        self.segment_factory.path = path
        for segment in self.segments:
            segment.continue_in(path)
        self._update_paths(path)
        durability = self.durability
        durability.lower(self.log_end_offset)  # so that a running sync of the old files counts for nothing
        durability.continue_in(synced_end.message_offset)
        durability.is_cut_unsynced = False
        for segment, following in pairwise(self.segments.from_floor(synced_end.segment_base_offset)):
            durability.sealed(segment, following.base_offset)
            durability.names_unsynced = True
        with suppress(OSError):  # its next use reports the error
            _ = self.segments.active.leased  # only an open file can be written back if it is removed

    def _update_paths(self, path: str) -> None:
        self.moves += 1
        self._close_synced_file()
        self.producers.move(path)
        self.leader_epochs.move(f"{path}/{LEADER_EPOCH_FILE}")

    def end_cleaning(self) -> None:
        """Abort compaction, and discard the compacted segments that are not yet swapped in."""
        claim, self.cleaning = self.cleaning, None
        if claim is not None:
            claim.end()
        replacement, self.replacement = self.replacement, None
        if replacement is not None and self.directory.online:
            try:
                replacement.undo()
            except OSError as error:
                raise self.directory.failed(error, f"undoing a cleaning of {self.name}") from error

    # Flushing and closing ------------------------------------------------------------------------

    def begin_flush(
        self,
        up_to_offset: int | None = None,
        replacements: FileReplacements | None = None,
        *,
        with_epochs: bool = True,
    ) -> FlushWork | None:
        """Collect the syncs that make the log durable below `up_to_offset`, by default its end.

        Args:
            replacements: collects the files to replace. The caller syncs them and everything else.
            with_epochs: write the leader epochs now. Otherwise they are written before the recovery point is
                checkpointed, and startup rebuilds any later ones.

        Returns:
            Work to run on any thread and pass to `finish_flush`, or None if nothing needs a sync.
        """
        self.directory.check()
        if self.is_idle:
            return None  # durable, or so new that it can be recreated from the metadata
        log_end = self.log_end_offset
        end = log_end if up_to_offset is None else min(up_to_offset, log_end)
        try:
            if not self.topic_id_durable:
                self._write_topic_id()
            if with_epochs:
                self.leader_epochs.persist(self.directory.disk, log_end, replacements)
            work = self.durability.begin(self.directory, end, self.producers)
        except OSError as error:
            raise self.directory.failed(error, f"flushing {self.name}") from error
        if work is None:
            if self.durability.held is not None and end == log_end:
                self._release(None)
            return None
        if end == log_end:
            work.log_end = self.log_end_offset_metadata
        return work

    def finish_flush(
        self, work: FlushWork, error: OSError | None = None, *, is_in_place: bool = False
    ) -> None:
        """Advance the recovery point after `work` ran; if it failed, take the directory offline and raise.

        Args:
            is_in_place: the caller has run `LogDirectory.require_in_place` after the syncs.
        """
        work.release()
        directory = work.directory
        if error is None and not is_in_place:
            # Syncing an open file succeeds even if its directory was removed or unmounted.
            error = directory.absence()
        if error is not None:
            raise directory.failed(error, f"flushing {self.name}") from error
        if work.missing_directory == self.path:  # deleting or moving a log changes its path
            self.report_if_removed(self.segments.active)
            raise ApiError(ErrorCode.KAFKA_STORAGE_ERROR, f"{self.path} is missing")
        point = self.recovery_point
        is_same_log = self.durability.finish(work)
        if self.recovery_point > point and self.run_number is not None:
            self.note_offsets()
        if self.durability.held is not None:
            self._release(work.log_end if is_same_log else None)

    def note_offsets(self) -> None:
        """Record the log start offset with a checksum, and with `run` the recovery point."""
        run, end = (
            (synced_note.NO_RUN, 0) if self.run_number is None else (self.run_number, self.recovery_point)
        )
        try:
            file = self._synced_file = self._synced_file or synced_note.open_synced(
                self.directory.disk, self.path
            )
            file.write_at(0, [synced_note.encode_synced(run, self.log_start_offset, end)])
        except OSError as error:
            if error.errno not in (errno.ENOSPC, errno.EDQUOT):  # retention must work on a full disk
                raise self.directory.failed(error, f"flushing {self.name}") from error
        finally:
            if self.durability.held is None:  # with flush.messages, the next sync is probably soon
                self._close_synced_file()

    def reopen_offsets_note(self) -> None:
        """Do `note_offsets` in a new file, because the open one may have been removed."""
        self._close_synced_file()
        self.note_offsets()

    def _close_synced_file(self) -> None:
        if (file := self._synced_file) is not None:
            self._synced_file = None
            file.close()

    def sync_cut(self) -> None:
        """Make the last truncation durable, if it is not yet. The recovery point stays. Raises as `flush`."""
        if work := self.begin_cut_sync():
            self.finish_flush(work, work.try_run())

    def begin_cut_sync(self) -> FlushWork | None:
        """Return the work that syncs the last truncation, for `finish_flush`; None if it is synced."""
        return self.begin_flush(0, with_epochs=False) if self.durability.is_cut_unsynced else None

    def pause_releases(self) -> None:
        """Keep withholding what `flush.messages` withholds, even once it is synced. Calls may nest."""
        self._release_pauses += 1

    def resume_releases(self) -> None:
        """End one `pause_releases`. The next sync releases the records that have waited."""
        self._release_pauses -= 1
        self.sync_withheld()

    def sync_withheld(self) -> None:
        """Queue a sync of the records that `flush.messages` withholds, if there are any."""
        if self.durability.held is not None and self.flushes is not None:
            with suppress(ApiError):  # the directory is offline, which fails the waiting requests
                self.flushes.flush_soon(self)

    def _release(self, synced_end: LogOffsetMetadata | None) -> None:
        """Let records that `flush.messages` withheld be read and acked, after a sync up to `synced_end`."""
        if self._release_pauses:
            return
        durability = self.durability
        if not self.flush_is_due:
            durability.held = None
        elif (
            synced_end is not None
            and durability.held is not None
            and synced_end.message_offset > durability.held.message_offset
        ):
            durability.held = synced_end
        if self.flushes is not None:
            self.flushes.released(self)

    def flush(self) -> None:
        """Make everything appended so far durable before returning."""
        work = self.begin_flush()
        if work is not None:
            self.finish_flush(work, work.try_run())

    def close(self) -> None:
        """Flush the log, indexes and a producer snapshot, then close it, so startup needs no recovery."""
        work = begin_close(self)
        if work is not None:
            self.finish_flush(work, work.try_run())
        self.abandon()

    def abandon(self) -> None:
        """Close all segment files without writing or syncing."""
        self._close_synced_file()
        for segment in self.segments:
            segment.abandon()
