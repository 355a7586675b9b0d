"""Grants: the permissions and limits that Python computes per partition for the fast path in C.

A grant is issued when the fast path first needs it. `ChangeWatch.notify` revokes it: any change of the
partition's state, leader, ISR or segments, and any append that Python makes. The extension itself checks that
the log's configuration is the same object and that its directory is online.

The extension reads the slots of these classes by name, and declines a whole request if any part of it needs a
decision that is not here.
"""

from __future__ import annotations

import errno
from contextlib import suppress
from enum import StrEnum
from typing import TYPE_CHECKING, Any, Final

from barnabas.base import limits
from barnabas.base.errors import DecodeError
from barnabas.base.uuids import NULL_UUID
from barnabas.native import extension
from barnabas.net.output import JOIN_BYTES_MAX
from barnabas.protocol.checksum import crc32c
from barnabas.protocol.compression import Codec, decode_quickly
from barnabas.protocol.record_batch import HEADER_BYTES, TimestampType
from barnabas.replica.fast_results import Appended, DecodedFetch, FirstBatches, Postponed, Read
from barnabas.replica.fast_settings import has_unknown_rule, sets_unknown_setting
from barnabas.replica.fetch import UNKNOWN_CLIENT, FetchIsolation, FetchParams, FetchPartition
from barnabas.replica.partition import Partition
from barnabas.replica.partition_state import PartitionState
from barnabas.replica.produce import INTERNAL_TOPICS, BuiltBatch
from barnabas.storage import log_read
from barnabas.storage.append_info import FetchDataInfo
from barnabas.storage.batch_scan import BatchHead
from barnabas.storage.batch_validation import ValidationRules
from barnabas.storage.indexes.transaction_index import AbortedTransaction
from barnabas.storage.log_config import INT64_MAX
from barnabas.storage.offset_metadata import LogOffsetMetadata
from barnabas.storage.producer_state.entry import BatchMetadata
from barnabas.storage.producer_state.replay import apply_head
from barnabas.storage.producer_state.states import AppendOrigin, EndTransactionMarker, check_producer
from barnabas.storage.segment import RECENT_BATCHES_MAX, RELATIVE_OFFSET_MAX, LogSegment
from barnabas.storage.segment_factory import index_entries_left
from barnabas.system.disk import Buffer
from barnabas.system.region import FileSlice

if TYPE_CHECKING:
    from collections.abc import Container

    from barnabas.base.clock import Clock
    from barnabas.metadata.image import MetadataImage
    from barnabas.system.cold_reads import ColdReads

_CODECS: Final = tuple(Codec)
_LOG_APPEND_TIME: Final = TimestampType.LOG_APPEND_TIME


class Decline(StrEnum):
    """Why the fast path left a request to Python."""

    ACL = "acl"
    CONFIG = "config"
    GROUP = "group"
    LOOKUP = "lookup"
    OFFSET = "offset"
    PARTITION = "partition"
    PRODUCER = "producer"
    QUOTA = "quota"
    RECORDS = "records"
    REQUEST = "request"
    SEGMENT = "segment"
    SESSION = "session"
    SIZE = "size"
    STORAGE = "storage"
    TRANSACTION = "transaction"
    UNCHECKED = "unchecked"


class Grant:
    """What the fast path in C may append to or read from one partition; cached until the partition changes.

    Attributes:
        followers: by node id.
        may_have_aborts: False if the active segment is known to hold no abort marker.
        produce_decline: why producers' batches are left to Python; None if they are not.
        may_replicate: whether this follower may append batches of its log's latest leader epoch.
        may_build: whether this leader may append the broker's own batches as they are.
        built_bytes_max: the largest batch that the extension may build; 0 if the topic would change it.
        size_max, offset_max, timestamp_max: the limits beyond which the segment must roll.
        codec: the one that batches must have; -1 for any.
        stamps_time: batches get LogAppendTime.
        is_only_replica: an append advances the high watermark.
        syncs: the topic has `flush.messages`, so `appended` decides about the high watermark.
        visit: identifies the last fetch that named the partition.
    """

    __slots__ = (
        "after_max_ms",
        "batch_bytes_max",
        "before_max_ms",
        "built_bytes_max",
        "codec",
        "config",
        "followers",
        "grants",
        "is_leader",
        "is_only_replica",
        "leader_epoch",
        "log",
        "may_build",
        "may_have_aborts",
        "may_replicate",
        "needs_keys",
        "offset_max",
        "partition",
        "produce_decline",
        "record_bytes_max",
        "segment",
        "size_max",
        "stamps_time",
        "syncs",
        "timestamp_max",
        "visit",
    )  # fmt: skip

    def __init__(self, grants: Grants, partition: Partition) -> None:
        self.grants = grants
        self.partition = partition
        self.log = log = partition.log
        self.config = log.config
        self.segment = log.segments.active
        self.visit = None
        self.is_leader = partition.is_leader
        self.leader_epoch = partition.leader_epoch
        self.followers = partition.replica_set.followers
        self.may_have_aborts = self.segment.may_have_aborts
        decline, rules = self._allow_appends(), partition.validation_rules()
        self.may_replicate = not decline and not self.is_leader
        if has_unknown_rule(rules):
            decline = Decline.CONFIG
        self.produce_decline = decline or self._allow_producers(rules)
        self.may_build = not decline and self.is_leader and not partition.is_under_min_isr
        self.built_bytes_max = 0
        if self.may_build and not rules.codec and rules.timestamp_type is not _LOG_APPEND_TIME:
            self.built_bytes_max = rules.max_message_bytes

    def _allow_appends(self) -> Decline | None:
        """Set the limits within which the fast path may append, or return why it may not.

        Within them, an append is one write and changes nothing else about the log.
        """
        log, config, segment = self.log, self.config, self.segment
        self.syncs = config.flush_messages != INT64_MAX
        first_timestamp, epoch = segment.first_timestamp, log.leader_epochs.latest_epoch
        if (
            log.is_idle
            or log.directory.is_full
            or log.lacks_active_file()
            or not log.topic_id_durable
            or log.durability.is_cut_unsynced
            or (log.durability.held is not None and not self.syncs)
            or not (epoch == self.leader_epoch if self.is_leader else 0 <= epoch <= self.leader_epoch)
            or not (segment.size and segment.is_loaded)
            or first_timestamp is None
            or first_timestamp < 0
        ):
            return Decline.SEGMENT
        # After the next entry, each one takes at least a batch and more than the index interval.
        entries = index_entries_left(segment, config.segment_index_bytes) - 1
        index_room = entries * max(segment.index_interval_bytes, HEADER_BYTES)
        self.size_max = min(config.segment_bytes, segment.size + index_room)
        self.offset_max = min(segment.base_offset + RELATIVE_OFFSET_MAX, INT64_MAX - 1)
        self.timestamp_max = min(first_timestamp + config.roll_ms - segment.jitter_ms, INT64_MAX)
        return None

    def _allow_producers(self, rules: ValidationRules) -> Decline | None:
        """Set the rules under which the fast path accepts produced batches, or return why it accepts none."""
        partition = self.partition
        replicas = partition.replica_set
        self.is_only_replica = not replicas.followers
        is_replicated = len(replicas.isr) > 1 or self.is_only_replica
        if not self.is_leader or partition.is_under_min_isr or not is_replicated:
            return Decline.PARTITION
        if partition.topic in INTERNAL_TOPICS:
            return Decline.PARTITION
        if self.is_only_replica and self.log.producers.awaits_high_watermark:
            return Decline.TRANSACTION  # advancing the high watermark would also end a transaction
        self.codec = -1 if rules.codec is None else int(rules.codec)
        self.stamps_time = rules.timestamp_type is _LOG_APPEND_TIME
        self.batch_bytes_max = rules.max_message_bytes
        self.record_bytes_max = rules.max_decompressed_message_bytes
        self.needs_keys = rules.is_compacted
        self.before_max_ms = rules.timestamp_before_max_ms
        self.after_max_ms = rules.timestamp_after_max_ms
        return None

    # Called by the extension

    def write(self, parts: list[bytes]) -> OSError | None:
        """Repeat an append that C wrote only partly, at the active segment's end. Return any OSError."""
        try:
            self.segment.leased.file.write_at(self.segment.size, parts)
        except OSError as error:
            return error
        return None

    def apply_batch(self, head: BatchHead, marker: EndTransactionMarker) -> None:
        """Update the producer state after C appended a marker or a batch that does not just continue."""
        apply_head(self.segment, self.log.producers, head, 0, marker)
        if head.is_transactional:
            self.log.update_first_unstable_offset()

    def appended(self, end_before: LogOffsetMetadata) -> None:
        """Withhold what C has appended if a sync is due; otherwise let it be read."""
        if not self.log.withhold_if_due(end_before) and not self.followers:
            self.partition.maybe_advance_high_watermark()

    def take_back(self) -> None:
        """Undo a failed append: truncate the file to the segment's size. If that fails, recovery does it."""
        with suppress(OSError):
            self.segment.leased.file.truncate(self.segment.size)

    def fail(self, error: OSError) -> None:
        """Take the log directory offline after a failed append."""
        self.log.directory.failed(error, f"appending to {self.log.name}")

    def slice(self, segment: LogSegment, position: int, length: int) -> FileSlice:
        return FileSlice(segment.leased, position, length, self.log)

    def aborted(self, segment: LogSegment, start: LogOffsetMetadata, length: int) -> list[AbortedTransaction]:
        """Return the aborted transactions that overlap a range of a segment (F17), or raise ColdReadError."""
        log, records = self.log, self.slice(segment, start.position_in_segment, length)
        try:
            data = FetchDataInfo(start, records)
            return log_read.aborted_transactions(
                log.segments, segment, data, log.log_end_offset, may_block=False
            )
        finally:
            records.release()


class Grants:
    """Creates each partition's Grant (cached fast path permissions), and holds what the C extension needs.

    Args:
        watchers: for each purgatory, the partitions that have delayed operations.

    Attributes:
        appends_max, reads_max: the most partitions in one Produce or Fetch request.
        produce_bytes_max: limits a Produce request plus its decompressed records.
        postponed_bytes_min: by codec, the smallest batch that is worth a worker thread.
        copy_bytes_max: limits the records copied into one Fetch response.
        interrupted: the error that fails a log directory if a written append cannot be applied in memory.
        visit: counts requests, to detect a repeated partition and to limit the time for decompression.
    """

    __slots__ = (
        "_clock", "_decompressing", "appended", "appends_max", "batch_head", "batch_metadata",
        "client_without_rack", "cold_reads", "copy_bytes_max", "crc32c", "decoded_fetch", "fetch_params",
        "fetch_partition", "first_batches", "image", "interrupted", "null_uuid", "online", "partitions",
        "postponed", "postponed_bytes_min", "produce_bytes_max", "read", "read_committed", "read_to_end",
        "read_uncommitted", "reads_max", "recent_batches_max", "visit", "watchers",
    )  # fmt: skip

    def __init__(
        self,
        image: MetadataImage,
        partitions: dict[tuple[str, int], Partition],
        watchers: tuple[Container[Any], ...],
        cold_reads: ColdReads | None,
        clock: Clock,
    ) -> None:
        self._clock = clock
        self._decompressing = -1, 0  # a request, and when its first batch was decompressed
        self.image = image
        self.partitions = partitions
        self.watchers = watchers
        self.cold_reads = cold_reads
        self.appends_max = limits.FAST_APPENDS_MAX
        self.reads_max = limits.INLINE_FETCH_PARTITIONS_MAX
        self.produce_bytes_max = limits.FAST_PRODUCE_BYTES_MAX
        self.postponed_bytes_min = limits.POSTPONED_BATCH_BYTES_MIN
        self.copy_bytes_max = JOIN_BYTES_MAX
        self.recent_batches_max = RECENT_BATCHES_MAX
        self.crc32c = crc32c
        self.null_uuid = NULL_UUID
        self.online = PartitionState.ONLINE
        self.read_committed = FetchIsolation.TXN_COMMITTED
        self.read_uncommitted = FetchIsolation.HIGH_WATERMARK
        self.read_to_end = FetchIsolation.LOG_END
        self.client_without_rack = UNKNOWN_CLIENT
        self.appended = Appended
        self.first_batches = FirstBatches
        self.postponed = Postponed
        self.decoded_fetch = DecodedFetch
        self.read = Read
        self.fetch_params = FetchParams
        self.fetch_partition = FetchPartition
        self.batch_head = BatchHead._make([0] * len(BatchHead._fields))
        self.batch_metadata = BatchMetadata(0, 0, 0, 0)
        self.interrupted = OSError(
            errno.ENOTRECOVERABLE, "an append was interrupted, probably by a lack of memory"
        )
        self.visit = 0

    def append_fetched(self, partition: Partition, records: Buffer) -> int:
        """Append fetched batches in the C extension and return their size; 0 if it declines.

        The effect is that of `Partition.append_as_follower`. A declined append changes nothing.
        """
        size_bytes = 0 if extension is None else extension.append_fetched(self, partition, records)
        if size_bytes:
            partition.log.watch.advanced()
        return size_bytes

    def append_built(self, partition: Partition, built: BuiltBatch) -> bool:
        """Append a coordinator's batch in the C extension, as `Log.append` would; False if it declines.

        The batch must need no change. An abort marker is declined, because it is also written to an index.

        Raises:
            ApiError: its producer or coordinator is fenced.
        """
        log, head, marker = partition.log, built.head, built.marker
        if extension is None or (marker is not None and not marker.commit):
            return False
        grant = self._grant_of(partition)
        if grant is None or not grant.may_build:
            return False
        if head is not None:
            check_producer(log.producers, head, marker, AppendOrigin.COORDINATOR, None)
        if not extension.append_built(grant, built.records, marker):
            return False
        if marker is not None and grant.syncs:
            log.watch.notify()  # see `awaits_high_watermark`
        log.watch.advanced()
        return True

    def append_records(self, partition: Partition, pairs: list[tuple[bytes, bytes | None]]) -> bool:
        """Build and append a plain batch of (key, value) pairs in the C extension; False if it declines."""
        if extension is None or (grant := self._grant_of(partition)) is None:
            return False
        if not extension.append_records(grant, pairs, self._clock.wall_ms()):
            return False
        partition.log.watch.advanced()
        return True

    def _grant_of(self, partition: Partition) -> Grant | None:
        log = partition.log
        if log.directory.failure is not None:
            return None
        grant: Grant | None = log.watch.grant  # type: ignore[assignment]
        if grant is None or grant.config is not log.config:
            grant = self.issue(partition)
        return grant

    # Called by the extension

    def issue(self, partition: Partition) -> Grant | None:
        """Compute, cache and return what the fast path may do with a partition; None if it may do nothing."""
        log = partition.log
        is_unsound = log.damage is not None and log.damage.may_refuse_reads
        if partition.state is not PartitionState.ONLINE or is_unsound or sets_unknown_setting(log.config):
            return None
        grant = log.watch.grant = Grant(self, partition)
        return grant

    def decompress(self, codec: int, stored: bytes, count: int) -> Buffer | None:
        """Return a batch's decompressed records; None if malformed, unusually framed or too slow."""
        # Size does not bound the time: a stream can consist of thousands of empty blocks.
        now_us = self._clock.monotonic_us()
        if self._decompressing[0] != self.visit:
            self._decompressing = self.visit, now_us
        elif now_us - self._decompressing[1] > limits.STEP_US:
            return None
        try:
            section, is_portable = decode_quickly(_CODECS[codec], stored, count)
        except DecodeError:
            return None
        return section if is_portable else None
