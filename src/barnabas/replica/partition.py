"""One hosted partition: its leader, how far it may be read, and the checks before reads and appends.

The log knows bytes and offsets; the partition adds leadership, the high watermark and the last stable offset.
These offsets carry their byte positions, so a read never searches for where to stop (F13, F20) and a parked
fetch counts bytes by subtraction (F26). Methods return what moved, and their callers wake the delayed
operations.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.replica.fetch import (
    DEBUGGING_REPLICA_ID,
    NO_LEADER_EPOCH,
    FetchIsolation,
    FetchParams,
    FetchPartition,
    FetchPartitionResult,
)
from barnabas.replica.follower_state import FollowerState
from barnabas.replica.offset_snapshot import OffsetSnapshot
from barnabas.replica.partition_state import TRANSITIONS, PartitionState, state_error
from barnabas.replica.partition_traffic import PartitionTraffic
from barnabas.replica.produce import INTERNAL_TOPICS, SHARE_STATE_TOPIC
from barnabas.replica.quiet_readers import QuietReaders
from barnabas.replica.read_trace import ReadTrace
from barnabas.replica.replica_set import ReplicaSet
from barnabas.replica.validation_rules import validation_rules
from barnabas.storage.append_info import AppendInfo
from barnabas.storage.batch_validation import (
    ValidationRules,
    ValidBatch,
    appended_at,
    validate_produced_records,
)
from barnabas.storage.log import Log
from barnabas.storage.log_config import LogConfig
from barnabas.storage.log_damage import LogDamage
from barnabas.storage.offset_metadata import LogOffsetMetadata
from barnabas.storage.producer_state.states import AppendOrigin, ProducerStates, VerificationState
from barnabas.storage.verified_reader import CorruptRangeError, OwnChecks
from barnabas.system.disk import Buffer

NO_LEADER: Final = -1
LATEST_PRODUCE_VERSION: Final = 13
_ONLINE, _NO_ERROR = PartitionState.ONLINE, ErrorCode.NONE  # an enum's attributes are slow to look up


class Partition:
    """A replica on this broker: its log, leadership, ISR and high watermark. Compared by identity.

    A recreated topic gets new objects, which do not equal the old.

    Args:
        log: an open log, which the log manager closes.
        high_watermark: from the checkpoint; clamped to the log's range.

    Attributes:
        is_stuck: whether this follower needs an operator to catch up; None unless it is following.
    """

    __slots__ = (
        "_first_led_epoch",
        "_high_watermark",
        "_rules",
        "_rules_config",
        "_stored_start",
        "is_stuck",
        "leader_epoch",
        "leader_epoch_start_offset",
        "leader_id",
        "local_id",
        "log",
        "partition",
        "partition_epoch",
        "quiet_readers",
        "replica_set",
        "state",
        "topic",
        "topic_id",
        "traffic",
    )

    def __init__(
        self,
        topic: str,
        topic_id: bytes,
        partition: int,
        *,
        local_id: int,
        log: Log,
        high_watermark: int = 0,
    ) -> None:
        self.topic = topic
        self.topic_id = topic_id
        self.partition = partition
        self.local_id = local_id
        self.log = log
        self.state = PartitionState.ONLINE
        self.leader_id = NO_LEADER
        self.leader_epoch = self._first_led_epoch = NO_LEADER_EPOCH
        self.leader_epoch_start_offset = 0
        self.partition_epoch = -1
        self.is_stuck: Callable[[], bool] | None = None
        self.replica_set = ReplicaSet()
        self._high_watermark = LogOffsetMetadata(
            min(max(high_watermark, log.local_log_start_offset), log.log_end_offset)
        )
        log.high_watermark_advanced(self._high_watermark.message_offset)
        self._stored_start = log.log_start_offset
        self.traffic = PartitionTraffic()
        self.quiet_readers: QuietReaders | None = None
        self._rules_config: LogConfig | None = None  # the rules are built on first use
        self._rules: ValidationRules

    @property
    def fetches(self) -> int:
        """The fetch count for metrics, including session fetches that skipped it as unchanged."""
        fetches = self.traffic.fetches
        return fetches if self.quiet_readers is None else fetches + self.quiet_readers.reads_spared()

    def __repr__(self) -> str:
        return f"Partition({self.topic}-{self.partition}, {self.state.name}, leader {self.leader_id})"

    @property
    def is_leader(self) -> bool:
        return self.leader_id == self.local_id

    # Leadership

    def become(self, to: PartitionState) -> None:
        assert to in TRANSITIONS[self.state], f"{self} cannot become {to.name}"
        self.log.watch.notify()
        self.state = to

    def apply_leadership(
        self,
        *,
        leader_id: int,
        leader_epoch: int,
        partition_epoch: int,
        replicas: Sequence[int],
        isr: Sequence[int],
        now_ms: int,
    ) -> bool:
        """Apply the leader, replicas and ISR from the metadata, unless the partition epoch is older.

        Return whether the high watermark moved, as it can when the ISR shrinks.
        """
        if partition_epoch < self.partition_epoch:
            return False
        self.log.watch.notify()
        if partition_epoch > self.partition_epoch:
            self.replica_set.proposed = ()  # the controller can no longer accept it
        is_new_epoch = leader_epoch > self.leader_epoch
        skips_no_epoch = leader_epoch in (self.leader_epoch, self.leader_epoch + 1)
        if not (self.is_leader and leader_id == self.local_id and skips_no_epoch):
            self._first_led_epoch = leader_epoch
        self.leader_id = leader_id
        self.leader_epoch = leader_epoch
        self.partition_epoch = partition_epoch
        self.replica_set.assign(replicas, isr)
        if not self.is_leader:
            self.replica_set.resign()
            self.log.leader_epochs.truncate_from_end(self.log.log_end_offset)  # epochs without records (R11)
            return False
        log_end_offset = self.log.log_end_offset
        if is_new_epoch:
            self.leader_epoch_start_offset = log_end_offset
            self.log.leader_epochs.assign(leader_epoch, log_end_offset)
            self.replica_set.purged_to = self.log.log_start_offset  # under earlier leaders
        self.replica_set.lead(self.local_id, log_end_offset, now_ms, is_new_epoch=is_new_epoch)
        return self.maybe_advance_high_watermark()

    def has_led_since(self, leader_epoch: int) -> bool:
        """Return whether this replica has led in that epoch and in every later one (R6).

        Only then are the records that it appended in that epoch certain to be at their offsets. Another
        broker may have led in an epoch that this one skipped, for example in a metadata snapshot.
        """
        return self.is_leader and self._first_led_epoch <= leader_epoch <= self.leader_epoch

    @property
    def min_insync_replicas(self) -> int:
        """`min.insync.replicas`, but never more than there are replicas."""
        return min(self.log.config.min_insync_replicas, max(1, len(self.replica_set.replicas)))

    @property
    def is_under_min_isr(self) -> bool:
        """Whether fewer replicas are in sync than acks=all requires."""
        return not self.replica_set.all_in_sync and len(self.replica_set.isr) < self.min_insync_replicas

    def give_way(self, reason: str) -> None:
        """Ask that another replica take over leadership, since this one fails. No-op on a follower."""
        if self.replica_set.policy is not None and self.is_leader:
            self.replica_set.policy.leader_failed(self, reason)

    def check_leader_epoch(self, current_leader_epoch: int) -> ErrorCode:
        """Return FENCED_LEADER_EPOCH for an older epoch, UNKNOWN_LEADER_EPOCH for a newer, else NONE.

        -1 skips the check (F11).
        """
        if current_leader_epoch in (NO_LEADER_EPOCH, self.leader_epoch):
            return ErrorCode.NONE
        if current_leader_epoch < self.leader_epoch:
            return ErrorCode.FENCED_LEADER_EPOCH
        return ErrorCode.UNKNOWN_LEADER_EPOCH

    def access_error(self, current_leader_epoch: int, only_leader: bool) -> ErrorCode:
        """Check the partition's state, the leader epoch, then leadership; return the error or NONE (F10)."""
        if self.state is not PartitionState.ONLINE:
            return state_error(self.state)
        if current_leader_epoch not in (NO_LEADER_EPOCH, self.leader_epoch):
            return self.check_leader_epoch(current_leader_epoch)
        if only_leader and self.leader_id != self.local_id:
            return ErrorCode.NOT_LEADER_OR_FOLLOWER
        return ErrorCode.NONE

    # Bounds

    @property
    def high_watermark(self) -> int:
        return self._high_watermark.message_offset

    def high_watermark_metadata(self) -> LogOffsetMetadata:
        """The high watermark with its position, which is looked up after a restart or a compaction (F20)."""
        if self._high_watermark.segment_base_offset < self.log.places_from:
            self._high_watermark = self.log.offset_metadata(self._high_watermark.message_offset)
        return self._high_watermark

    def last_stable_offset_metadata(self) -> LogOffsetMetadata:
        """The first undecided transaction's offset or the high watermark, whichever is lower (F5)."""
        high_watermark = self.high_watermark_metadata()
        unstable = self.log.first_unstable_offset
        if unstable is None or unstable.message_offset >= high_watermark.message_offset:
            return high_watermark
        if unstable.segment_base_offset < self.log.places_from:
            return self.log.offset_metadata(unstable.message_offset)
        return unstable

    def bound(self, isolation: FetchIsolation) -> LogOffsetMetadata:
        """Return the exclusive end of what a fetch of this isolation may read (F5)."""
        if isolation is FetchIsolation.HIGH_WATERMARK:
            return self.high_watermark_metadata()
        if isolation is FetchIsolation.TXN_COMMITTED:
            return self.last_stable_offset_metadata()
        return self.log.log_end_offset_metadata

    def offset_snapshot(self) -> OffsetSnapshot:
        """Return the log start offset, and the LEO, HW and LSO with their positions (F13)."""
        return OffsetSnapshot(
            self.log.log_start_offset,
            self.log.log_end_offset_metadata,
            self.high_watermark_metadata(),
            self.last_stable_offset_metadata(),
        )

    def maybe_advance_high_watermark(self) -> bool:
        """Raise the high watermark to the lowest log end offset in the ISR, and return whether it moved.

        It stops before records that `flush.messages` requires to be synced, never decreases here, and does
        not move while the ISR is below `min.insync.replicas` (KIP-966).
        """
        if self.leader_id != self.local_id or self.is_under_min_isr:
            return False
        log = self.log
        reached = log.durability.held or log.log_end_offset_metadata
        if self.replica_set.followers:
            reached = self.replica_set.least_in_sync(reached)
        current = self._high_watermark
        if reached.message_offset > current.message_offset:
            log.watch.advanced()
            self._high_watermark = reached
            if log.first_unstable_offset is not None:
                log.high_watermark_advanced(reached.message_offset)
            return True
        # After a roll, move the position to the new segment, or parked fetches would see case F.
        if (
            reached.message_offset == current.message_offset
            and reached != current
            and (current.message_offset_only or current.on_older_segment(reached))
        ):
            log.watch.advanced()
            self._high_watermark = reached
        return False

    def truncate_to(self, offset: int) -> None:
        """Truncate the log, and lower the high watermark if it is above the new end.

        Raises:
            ApiError: KAFKA_STORAGE_ERROR.
        """
        self.log.truncation.truncate_to(offset)
        self._set_high_watermark(min(self.high_watermark, self.log.log_end_offset))

    def truncate_step(self, offset: int, prepared: ProducerStates | None = None) -> bool:
        """Truncate one step towards `offset`, unsynced, and cap the HW; return False if already there."""
        has_cut = self.log.truncation.truncate_step(offset, prepared)
        self._set_high_watermark(min(self.high_watermark, self.log.log_end_offset))
        return has_cut

    def _set_high_watermark(self, offset: int) -> None:
        """Set the high watermark; its position is looked up on demand."""
        self.log.watch.advanced()
        self._high_watermark = LogOffsetMetadata(offset)
        self.log.high_watermark_advanced(offset)

    def low_watermark(self) -> int:
        """The lowest log start offset of the live replicas, which DeleteRecords waits for."""
        return self.replica_set.lowest_log_start(self.log.log_start_offset)

    # Reading

    def read(
        self,
        request: FetchPartition,
        params: FetchParams,
        max_bytes: int,
        min_one_message: bool,
        *,
        may_block: bool = True,
        own_checks: OwnChecks | None = None,
        trace: ReadTrace | None = None,
    ) -> FetchPartitionResult:
        """Return this partition's fetch result: records or an error (F10-F17). The caller releases the slice.

        Args:
            max_bytes: the lower of the partition's limit and what remains of the request's.
            min_one_message: return the first batch whole even above max_bytes (F7).
            may_block: whether it may block on the disk. If not, it raises ColdReadError (F44).
            own_checks: see `VerifiedReader`.
            trace: gets the steps of this read, for `explain fetch`.
        """
        error = self.access_error(request.current_leader_epoch, params.fetch_only_leader)
        if trace:
            trace.access_error = error
        if error:
            return FetchPartitionResult(error)

        log, fetch_offset = self.log, request.fetch_offset
        log_start_offset, bound = log.log_start_offset, self.bound(params.isolation)
        high_watermark = self._high_watermark
        stable = high_watermark if log.first_unstable_offset is None else self.last_stable_offset_metadata()
        if trace:
            trace.offsets, trace.bound = self.offset_snapshot(), bound
        result = FetchPartitionResult(
            ErrorCode.NONE, high_watermark.message_offset, stable.message_offset, log_start_offset
        )

        if request.last_fetched_epoch != NO_LEADER_EPOCH:
            result.diverging_epoch = self.diverging_epoch(request.last_fetched_epoch, fetch_offset)
            if trace:
                trace.diverging = result.diverging_epoch
            if result.diverging_epoch is not None:
                is_unknown = result.diverging_epoch[1] < 0 or fetch_offset < log_start_offset
                return FetchPartitionResult(ErrorCode.OFFSET_OUT_OF_RANGE) if is_unknown else result

        if log.damage and (refusal := self._refusal(log.damage, params, fetch_offset)) is not None:
            return refusal
        is_in_range = log_start_offset <= fetch_offset <= log.log_end_offset_metadata.message_offset
        if trace:
            trace.is_in_range = is_in_range
        if not is_in_range:
            return FetchPartitionResult(ErrorCode.OFFSET_OUT_OF_RANGE)

        is_read_committed = params.isolation is FetchIsolation.TXN_COMMITTED
        if fetch_offset >= bound.message_offset:
            is_at_bound = fetch_offset == bound.message_offset
            result.offset_metadata = bound if is_at_bound else log.offset_metadata(fetch_offset)
            result.aborted_transactions = () if is_read_committed else None
            return result
        try:
            data = log.read(
                fetch_offset,
                bound,
                max_bytes,
                min_one_message=min_one_message,
                include_aborted=is_read_committed,
                may_block=may_block,
                own_checks=own_checks,
                trace=trace.log if trace else None,
            )
        except ApiError as failure:
            self._read_failed(failure, fetch_offset)
            raise
        result.offset_metadata = data.offset_metadata
        if data.first_entry_incomplete and data.records is not None:
            # A partial first batch is useless, and some clients report it as an oversized record.
            data.records.release()
            return result
        result.records = data.records
        result.aborted_transactions = data.aborted_transactions
        return result

    def _refusal(self, damage: LogDamage, params: FetchParams, offset: int) -> FetchPartitionResult | None:
        """Return a damaged log's error for a fetch that it must not serve (R26).

        With the debugging id, the high watermark field has the end of a lost range that includes `offset`.
        """
        if not damage.findings:
            return None
        if self._declines(damage, params, offset):
            refusal = FetchPartitionResult(ErrorCode.CORRUPT_MESSAGE)
            if params.replica_id == DEBUGGING_REPLICA_ID:
                refusal.high_watermark = next((one.stop for one in damage.lost_offsets if offset in one), -1)
            return refusal
        if damage.hands_over and self.is_leader and not params.is_from_follower:
            return FetchPartitionResult(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        return None

    def _declines(self, damage: LogDamage, params: FetchParams, offset: int) -> bool:
        """Whether a follower would copy a hole, or another replica asks whether this one is intact (R26)."""
        if params.replica_id == DEBUGGING_REPLICA_ID:
            return damage.may_refuse_reads
        is_waiting = params.is_from_follower and not damage.hole_is_final
        return is_waiting and self.log.log_start_offset <= offset < damage.hole_end()

    def _read_failed(self, failure: ApiError, offset: int) -> None:
        segment = self.log.segments.floor(offset)  # all replicas share the remote tier
        is_reported = isinstance(failure, CorruptRangeError)
        if failure.code is ErrorCode.CORRUPT_MESSAGE and segment is not None and not is_reported:
            position = 0
            with suppress(ApiError, OSError):
                position = segment.index_at_offset(offset).lookup(offset)[1]
            self.log.report_damage(failure.message or str(failure), at=(segment.base_offset, position))

    def diverging_epoch(self, last_fetched_epoch: int, fetch_offset: int) -> tuple[int, int] | None:
        """Return the epoch and end offset at which a reader's log diverges, or None if it does not (F16).

        An end offset of -1 means that it is unknown, and the reader must reset its position.
        """
        epoch, end_offset = self.log.leader_epochs.end_offset_for(last_fetched_epoch, self.log.log_end_offset)
        if end_offset < 0 or epoch < last_fetched_epoch or end_offset < fetch_offset:
            return epoch, end_offset
        return None

    # Writing

    def validation_rules(self) -> ValidationRules:
        config = self.log.config
        if config is not self._rules_config:
            self._rules_config, self._rules = config, validation_rules(config)
        return self._rules

    def append_as_leader(
        self,
        records: Buffer | None,
        *,
        acks: int,
        now_ms: int,
        origin: AppendOrigin = AppendOrigin.CLIENT,
        request_version: int = LATEST_PRODUCE_VERSION,
        verification: VerificationState | None = None,
        validated: ValidBatch | ApiError | None = None,
    ) -> tuple[AppendInfo, bool]:
        """Validate and append one batch. Return the result, and whether the high watermark moved.

        Args:
            now_ms: wall time, for timestamps.
            verification: see `ProducerStates.check`.
        Raises:
            ApiError: not the leader, too few in-sync replicas for acks=all (P1), an invalid batch (P2) or an
                unexpected sequence number (P4).
        """
        if self.state is not PartitionState.ONLINE or self.leader_id != self.local_id:
            raise ApiError(self.access_error(NO_LEADER_EPOCH, only_leader=True))
        if acks == -1 and self.is_under_min_isr:
            raise ApiError(
                ErrorCode.NOT_ENOUGH_REPLICAS,
                f"The size of the current ISR {len(self.replica_set.isr)} of {self.topic}-{self.partition} "
                f"is below min.insync.replicas {self.min_insync_replicas}",
            )
        log = self.log
        if log.directory.is_full:
            log.directory.require_room(is_internal=origin is not AppendOrigin.CLIENT)
        if validated is None:
            header, parts = validate_produced_records(
                records, self.validation_rules(), api_version=request_version, now_ms=now_ms, origin=origin
            )
        else:
            header, parts = appended_at(validated, now_ms)
        info = log.append(
            parts, leader_epoch=self.leader_epoch, origin=origin, verification=verification, header=header
        )
        # With followers in the ISR, only their fetches move the high watermark.
        return info, len(self.replica_set.isr) < 2 and self.maybe_advance_high_watermark()

    def has_synced(self, required_offset: int) -> ErrorCode | None:
        """Return None while an append awaits its `flush.messages` sync; otherwise its error code or NONE."""
        if self.state is not _ONLINE or self.leader_id != self.local_id:
            return self.access_error(NO_LEADER_EPOCH, only_leader=True)
        held = self.log.durability.held
        return None if held is not None and held.message_offset < required_offset else _NO_ERROR

    def has_replicated(self, required_offset: int) -> ErrorCode | None:
        """Return the error code for an acks=all request, or None while it must keep waiting (P1)."""
        if self.state is not PartitionState.ONLINE or self.leader_id != self.local_id:
            return self.access_error(NO_LEADER_EPOCH, only_leader=True)
        if self._high_watermark.message_offset < required_offset:
            return None
        if self.is_under_min_isr:
            # The records are appended, but on fewer replicas than `min.insync.replicas`.
            return ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND
        return ErrorCode.NONE

    def delete_records(self, offset: int) -> int:
        """Advance the log start offset to `offset`, or to the high watermark for -1; return that offset.

        Raises:
            ApiError: not the leader, POLICY_VIOLATION without the delete policy, or OFFSET_OUT_OF_RANGE.
        """
        error = self.access_error(NO_LEADER_EPOCH, only_leader=True)
        if error is not ErrorCode.NONE:
            raise ApiError(error)
        if not self.log.config.delete:
            raise ApiError(
                ErrorCode.POLICY_VIOLATION,
                f"Records of {self.topic}-{self.partition} can not be deleted: cleanup.policy lacks delete",
            )
        wanted = self.high_watermark if offset == -1 else offset
        if wanted < 0:
            raise ApiError(
                ErrorCode.OFFSET_OUT_OF_RANGE,
                f"The offset {wanted} for {self.topic}-{self.partition} is not valid",
            )
        self.log.delete_records(wanted, self.high_watermark)
        return wanted

    # As a follower. Methods that change the log can raise ApiError with KAFKA_STORAGE_ERROR.

    def append_as_follower(self, records: Buffer) -> int:
        """Append fetched batches and return the bytes written; see `Log.append_fetched`."""
        self.log.directory.require_room(is_internal=self.topic in INTERNAL_TOPICS)
        return self.log.append_fetched(records, self.leader_epoch)

    def follow_watermarks(self, high_watermark: int, log_start_offset: int) -> bool:
        """Raise the HW and log start to the leader's, at most to the log end; True if the HW moved (R10)."""
        log = self.log
        reached = min(high_watermark, log.log_end_offset_metadata.message_offset)
        moved = reached > self._high_watermark.message_offset
        if moved:
            self._set_high_watermark(reached)
        if log_start_offset > log.log_start_offset:
            if self.topic == SHARE_STATE_TOPIC:
                log.advance_log_start_after_sync(min(log_start_offset, self.high_watermark))
            else:
                log.advance_log_start(min(log_start_offset, self.high_watermark), is_proven=False)
        return moved

    def stored_log_start(self) -> int:
        """Return the log start offset below which a crash cannot bring records back (R17)."""
        self._stored_start = min(self._stored_start, self.log.log_start_offset)  # a restart can lower it
        return self._stored_start

    def log_start_stored(self, offset: int) -> None:
        if self.log.directory.online:
            self._stored_start = offset

    def divergence(self, epoch: int, leader_end_offset: int) -> int:
        """Return the offset to truncate to: the lower of `epoch`'s local and leader's end offsets (R11)."""
        _, own_end_offset = self.log.leader_epochs.end_offset_for(epoch, self.log.log_end_offset)
        return leader_end_offset if own_end_offset < 0 else min(own_end_offset, leader_end_offset)

    def restart_step(self, offset: int) -> None:
        """Delete all records and restart the log at `offset` (R12). The caller syncs."""
        self.log.truncation.restart_step(offset)
        self._set_high_watermark(offset)

    # The leader's followers

    def follower_for(self, request: FetchPartition, replica_id: int) -> FollowerState:
        """Return the state of a fetching follower.

        Raises:
            ApiError: it is not a replica; UNKNOWN_LEADER_EPOCH if its metadata may be newer than ours.
        """
        follower = self.replica_set.followers.get(replica_id)
        if follower is not None:
            return follower
        if request.current_leader_epoch != NO_LEADER_EPOCH:
            raise ApiError(ErrorCode.UNKNOWN_LEADER_EPOCH, f"replica {replica_id} is not known to {self}")
        raise ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER, f"replica {replica_id} is not known to {self}")

    def update_follower_fetch_state(
        self,
        follower: FollowerState,
        offset_metadata: LogOffsetMetadata,
        *,
        log_start_offset: int,
        now_ms: int,
        leader_log_end_offset: int,
        broker_epoch: int,
    ) -> bool:
        """Record a follower's fetch, and return whether the high or low watermark moved.

        Raises:
            ApiError: NOT_LEADER_OR_FOLLOWER if the follower's broker epoch is stale (KIP-903).
        """
        low_watermark = self.low_watermark() if log_start_offset > follower.log_start_offset else None
        if not follower.fetched(
            offset_metadata,
            log_start_offset=log_start_offset,
            now_ms=now_ms,
            leader_log_end_offset=leader_log_end_offset,
            broker_epoch=broker_epoch,
        ):
            raise ApiError(
                ErrorCode.NOT_LEADER_OR_FOLLOWER,
                f"fetch of replica {follower.replica_id} has the stale broker epoch {broker_epoch}",
            )
        replica_set = self.replica_set
        if follower.replica_id not in replica_set.isr and replica_set.policy is not None:
            replica_set.policy.outsider_fetched(self, follower)
        moved = self.maybe_advance_high_watermark()
        return moved or (low_watermark is not None and self.low_watermark() > low_watermark)

    def is_idle_for(self, replica_id: int) -> bool:
        """Whether a follower is in the ISR and at the log end, so that its fetches change nothing."""
        follower = self.replica_set.followers.get(replica_id)
        return (
            follower is not None
            and follower.log_end_offset == self.log.log_end_offset
            and replica_id in self.replica_set.isr
        )

    def may_join_isr(self, follower: FollowerState) -> bool:
        """Whether a follower outside the ISR has reached the HW and the start of this leader epoch.

        It must also have stored the purges that it may have missed (R17).
        """
        has, purged_to = follower.log_end_offset, min(self.replica_set.purged_to, self.log.log_start_offset)
        return (
            follower.replica_id not in self.replica_set.isr
            and has >= self.high_watermark
            and has >= self.leader_epoch_start_offset
            and (max(follower.log_start_offset, 0) >= purged_to or self.topic in INTERNAL_TOPICS)
        )

    def out_of_sync_replicas(self, now_ms: int, lag_max_ms: int) -> tuple[int, ...]:
        """Return members of the ISR that fell behind for longer than `replica.lag.time.max.ms`."""
        return self.replica_set.lagging(self.log.log_end_offset, now_ms, lag_max_ms)
