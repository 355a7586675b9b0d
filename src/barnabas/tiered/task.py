"""The periodic work on one tiered partition.

Every replica reads the newest manifest and applies local retention to the uploaded segments. The leader also
claims the partition for its epoch, expires remote segments and uploads closed ones. A round stops at the
first error; the next starts from what the store says, so a crash and a failed request are the same case. Only
a failed deletion does not stop it, because a store that refuses deletions may still accept uploads.

Objects are deleted once a manifest no longer lists them, and only `_expire` takes them off the list. It does
not go by the log start offset, which a repair or a restore may have written.
"""

import logging
from collections.abc import Callable, Iterable
from dataclasses import replace
from functools import partial

from barnabas.base.errors import ApiError
from barnabas.storage.batch_reader import CorruptBatchError
from barnabas.storage.retention import RetentionRules
from barnabas.tiered.context import Replica, TieredContext
from barnabas.tiered.history import History, is_expired, is_old, joined_epochs
from barnabas.tiered.layout import SNAPSHOT_NAME, Manifest, RemoteSegment
from barnabas.tiered.objects import PartitionObjects
from barnabas.tiered.store import CorruptObjectError, ObjectExistsError, StoreError
from barnabas.tiered.upload import batch_crc32c, upload
from barnabas.timing.steps import Steps, in_thread, wait_for

_log = logging.getLogger(__name__)


_INHERITED = -2


class _InterruptedError(Exception):
    """The partition's leader, config or log history changed, or it went offline, during a round."""


class PartitionTask:
    """One partition's periodic tiering: uploads segments, expires remote ones and deletes local copies.

    On demand, `restore` makes a follower skip the offsets that are in the remote tier.

    Args:
        is_online: whether the broker still hosts this replica.
        wake: wakes the partition's parked fetches.

    Attributes:
        history: None until the manifest has been read.
    """

    def __init__(
        self,
        context: TieredContext,
        replica: Replica,
        objects: PartitionObjects,
        *,
        is_online: Callable[[], bool],
        wake: Callable[[], None],
    ) -> None:
        self.context = context
        self.replica = replica
        self.log = replica.log
        self.objects = objects
        self.is_online = is_online
        self.wake = wake
        self.history: History | None = None
        self.error: Exception | None = None
        self._round: object = None
        self._expired: tuple[object, int] = None, 0
        self._must_claim = self._must_sweep = True
        self._sweep_error: StoreError | None = None
        self._is_restarting = False
        self._verified: RemoteSegment | None = None
        self._hidden = range(0)
        self._seen_start = 0

    @property
    def is_outdated(self) -> bool:
        """Whether leadership or the config has changed, or the log was truncated, since `run` last began."""
        return self._round != self._state()

    @property
    def has_new_purge(self) -> bool:
        """Whether this leader has deleted records that neither the manifest nor the last `run` has seen."""
        committed = self.history.manifest.log_start_offset if self.history else 0
        return self.replica.is_leader and self.log.proven_start > max(committed, self._seen_start)

    @property
    def copied_end(self) -> int:
        """The first local offset that is not in the remote tier."""
        start = self.log.local_log_start_offset
        return start if self.history is None else self.history.copied_end(start)

    def statistics(self) -> dict[str, object]:
        log, history = self.log, self.history
        backlog = log.segments.from_floor(self.copied_end)[:-1] if self._is_copying else []
        return {
            "topic": log.topic,
            "partition": log.partition,
            "is_leader": self.replica.is_leader,
            "local_start_offset": log.local_log_start_offset,
            "remote_bytes": history.size if history else 0,
            "remote_segments": len(history.segments) if history else 0,
            "lag_bytes": sum(segment.size for segment in backlog),
            "lag_segments": len(backlog),
            "error": None if self.error is None else str(self.error),
        }

    def expire_before(self, offset: int) -> None:
        """Have the next `run` raise the log start to `offset`, unless the partition changes first."""
        self._expired = self._state(), offset

    def _state(self) -> object:
        return self.replica.leader_epoch, self.replica.is_leader, self.log.durability.cuts, self.log.config

    def _check(self) -> None:
        if self.is_outdated or not self.is_online():
            raise _InterruptedError

    def _call[T](self, work: Callable[[], T]) -> Steps[T]:
        self._check()
        result = yield from in_thread(work)
        self._check()
        return result

    def run(self, *, may_write: bool) -> Steps[bool]:
        """Run one round: load the manifest, apply retention and, as the leader, upload at most one segment.

        Return whether to run again at once.
        """
        self._round, self._seen_start, again = self._state(), self.log.proven_start, False
        config = self.log.config
        # The config may have gone missing since the last round, and that alone must delete nothing.
        if self._is_restarting or not (config.remote_storage_enable or config.remote_log_delete_on_disable):
            return False
        try:
            history = yield from self._load()
            if self._spares_local_records(history):
                return False  # an upload would be below the manifest's log start offset
            if self.replica.is_leader and may_write:
                if history.manifest.leader_epoch > self.replica.leader_epoch:
                    yield from self._sweep(history)
                    raise StoreError(f"the leader of epoch {history.manifest.leader_epoch} has taken over")
                history = yield from self._expire(history)
                yield from self._delete_local(history)
                again = yield from self._copy(history)
            else:
                yield from self._delete_local(history)
                yield from self._sweep(history)
        except _InterruptedError:
            return True
        except Exception as error:
            if self.is_online():
                self._failed(error)
            return False
        if self._sweep_error is not None:
            self._failed(self._sweep_error)
            return again
        if self.error is not None:
            _log.info("%s: tiered storage has recovered", self.log.name)
        self.error = None
        return again

    def _failed(self, error: Exception) -> None:
        self.context.counters.task_errors += 1
        if type(error) is not type(self.error):
            level = logging.INFO if isinstance(error, ObjectExistsError) else logging.ERROR
            is_bug = not isinstance(error, StoreError | ApiError | OSError)
            _log.log(level, "%s: tiered storage will retry: %s", self.log.name, error, exc_info=is_bug)
        self.error = error
        self.wake()

    def _load(self) -> Steps[History]:
        log = self.log
        manifest = yield from self._call(
            partial(self.objects.latest, self.history.manifest if self.history else None)
        )
        if not manifest.sequence and log.log_start_offset < log.local_log_start_offset:
            raise self._not_found(log.log_start_offset, "has no manifest")
        history = yield from self._adopt(manifest)
        if (end := history.copied_end(log.log_start_offset)) < log.local_log_start_offset:
            raise self._not_found(end, "does not have them all")
        return history

    def _not_found(self, offset: int, why: str) -> CorruptObjectError:
        return CorruptObjectError(
            f"offsets {offset} to {self.log.local_log_start_offset - 1} are not local "
            f"and {self.objects.prefix} {why}; check remote.log.storage.url, "
            "and then the store with barnabas doctor --remote-url"
        )

    def _has_other_records(self, history: History) -> Steps[bool]:
        """Return whether the newest remote segment's last batch differs from the local one at that offset.

        A broker that was restored from a backup reuses leader epochs, so they no longer identify records.
        """
        last = history.segments[-1] if history.segments else None
        if last is None or last == self._verified or last.base_offset < self.log.local_log_start_offset:
            return False
        index = yield from self._call(partial(self.objects.index, last))
        if index.last_batch_crc32c not in (-1, batch_crc32c(self.log, last.end_offset - 1)):
            return last.base_offset >= self.log.local_log_start_offset  # retention may have run meanwhile
        self._verified = last
        return False

    def _adopt(self, manifest: Manifest) -> Steps[History]:
        log, epochs = self.log, self.log.leader_epochs
        history = yield from self._call(partial(History, manifest, list(epochs.entries), log.log_end_offset))
        if (yield from self._has_other_records(history)):
            start = log.local_log_start_offset
            _log.warning(
                "%s: the remote segments from offset %d on diverge from the local log; check whether this "
                "broker was restored from an older backup",
                log.name,
                start,
            )
            manifest = replace(
                manifest,
                segments=tuple(s if s.base_offset < start else s.disowned() for s in manifest.segments),
            )
            history = yield from self._call(
                partial(History, manifest, list(epochs.entries), log.log_end_offset)
            )
        start = history.log_start(log.local_log_start_offset)
        if self._spares_local_records(history):
            start = log.local_log_start_offset
        log.advance_log_start(min(start, self.replica.high_watermark))
        if epochs.epoch_for(log.log_start_offset) < 0 <= history.epochs.epoch_for(log.log_start_offset):
            # Recovery has rebuilt the epoch checkpoint from the local batches alone.
            newer = [entry for entry in epochs.entries if entry.epoch > history.epochs.latest_epoch]
            for entry in (*history.epochs.entries, *newer):
                epochs.assign(*entry)
            epochs.truncate_from_start(log.log_start_offset)
        self.history = history
        self.wake()
        return history

    def _spares_local_records(self, history: History) -> bool:
        """Whether a hold keeps restored segments whose offsets have expired in the remote tier."""
        log = self.log
        hold = self.context.clock.hold_on(log.topic, log.partition)
        if hold is None:
            return False
        is_behind = history.log_start(log.local_log_start_offset) > log.local_log_start_offset
        hold.note(log.topic, log.partition, "expired in the remote tier", is_at_risk=is_behind)
        return is_behind

    def _commit(self, history: History, start: int, segments: Iterable[RemoteSegment]) -> Steps[History]:
        epochs = joined_epochs(history.manifest, self.log.leader_epochs.entries, self.log.log_end_offset)
        epochs.truncate_from_start(min(start, self.log.log_start_offset))  # hidden segments need theirs
        manifest = Manifest(
            sequence=history.manifest.sequence + 1,
            leader_epoch=self.replica.leader_epoch,
            log_start_offset=start,
            epochs=tuple(epochs.entries),
            segments=(listed := tuple(segments)),
            topic=self.log.topic,
            uploaded_end_offset=0 if listed else history.uploaded_end,
        )
        yield from self._call(partial(self.objects.commit, manifest))
        self.log.advance_log_start(min(start, self.replica.high_watermark))
        return (yield from self._adopt(manifest))

    def _expire(self, history: History) -> Steps[History]:
        """Apply retention to the remote tier, and return the new history.

        A manifest is committed in the first round, after a failed upload, and when the leader epoch, the log
        start or the list of segments has changed.
        """
        log, config, manifest = self.log, self.log.config, history.manifest
        rules = RetentionRules.at_present(
            self.context.clock, trusts_future=self.context.trusts_future_timestamps
        )
        proven = min(max(manifest.log_start_offset, log.proven_start), log.log_start_offset)
        start = max(proven, history.log_start(log.local_log_start_offset))
        hold = self.context.clock.hold_on(log.topic, log.partition)
        if hold is not None:
            later = history.retained_from(start, self._uncopied_bytes(), config, rules.at(hold.until_ms))
            hold.note(log.topic, log.partition, "remote retention", is_at_risk=later > start)
        else:
            # The oldest records expire first, so the local ones must wait for any that are hidden.
            if self._expired[0] == self._round and not history.hidden(start, log.log_start_offset):
                start = max(start, self._expired[1])
            start = history.retained_from(start, self._uncopied_bytes(), config, rules)
        diverged = [
            s if s.leader_epoch < self.replica.leader_epoch else s.disowned()
            for s in history.diverged
            if hold is not None or not (config.delete and is_expired(s, config, rules))
        ]
        kept = [
            s for s in (*history.segments, *diverged) if s.end_offset > start and config.remote_storage_enable
        ]
        start = max(start, min([log.log_start_offset, *(s.base_offset for s in kept)]))  # deletes no object
        if config.remote_storage_enable:
            self._warn_of_hidden(history.hidden(start, log.log_start_offset))
        is_new_leader = manifest.leader_epoch != self.replica.leader_epoch
        if is_new_leader and diverged:
            _log.warning(
                "%s: %d remote segments from offset %d on are not in this leader's log and are not served",
                log.name, len(diverged), diverged[0].base_offset,
            )  # fmt: skip
        has_expired = start != manifest.log_start_offset or len(kept) < len(manifest.segments)
        if is_new_leader or has_expired or self._must_claim:
            self._must_sweep = True
            history = yield from self._commit(history, start, kept)
            self._must_claim = False
        yield from self._sweep(history)
        return history

    def _warn_of_hidden(self, offsets: range) -> None:
        if offsets and not self._hidden:
            _log.warning(
                "%s: offsets %d to %d are in the remote tier, but below the log start offset, and no purge "
                "of them is recorded; they stay there until retention or a purge passes them. If they were "
                "purged, as under another broker, repeat that purge. To serve them again, stop the broker "
                "and run `barnabas doctor` with --repair lossless and --remote-url",
                self.log.name, offsets[0], offsets[-1],
            )  # fmt: skip
        self._hidden = offsets

    def _uncopied_bytes(self) -> int:
        end = self.copied_end
        first, *later = self.log.segments.from_floor(end)
        copied = (first.find(end) or (first.size, 0))[0] if end > first.base_offset else 0
        return first.size - copied + sum(segment.size for segment in later)

    def _sweep(self, history: History) -> Steps[None]:
        if self._must_sweep:
            try:
                deleted = yield from self._call(partial(self.objects.sweep, history.manifest))
            except StoreError as error:
                self._check()
                self._sweep_error = error
                return
            self.context.counters.deleted_segments += deleted
            self._must_sweep, self._sweep_error = False, None

    def _copy(self, history: History) -> Steps[bool]:
        log, start = self.log, self.copied_end
        following = log.segments.higher(start)
        if following is None or not self._is_copying or log.cleaning is not None or not self._is_due(start):
            return False
        # After a power failure, offsets above the recovery point can be assigned again.
        if following.base_offset > min(
            self.replica.last_stable_offset_metadata().message_offset, log.recovery_point
        ):
            return False
        checkpoint = self.context.checkpoint_recovery_points
        if checkpoint and log.durability.checkpointed_point < following.base_offset:
            # Startup must notice a lost or older directory without the store, or it would hide the upload.
            # The upload does not wait for the write, because it may be what frees a full disk.
            yield from checkpoint()
            self._check()
            if start != self.copied_end:
                return True
        # If this fails, the next commit takes the sequence number, and the upload is deleted.
        self._must_claim = self._must_sweep = True
        offsets, manifest = range(start, following.base_offset), history.manifest
        try:
            segment = yield from upload(
                self.context,
                self.objects,
                log,
                offsets=offsets,
                sequence=manifest.sequence + 1,
                check=self._check,
                # Hidden segments can end earlier, and must reach this one if they are served again.
                listed_from=min(start, history.uploaded_end) if history.segments else None,
            )
        except CorruptBatchError as error:
            # The remote tier must have no gaps, so uploads wait for a repair or for another leader.
            self._check()
            log.report_damage(f"a segment cannot be uploaded: {error.message}")
            raise
        self._verified = segment
        yield from self._commit(history, manifest.log_start_offset, (*manifest.segments, segment))
        self._must_claim, self._must_sweep = False, self._sweep_error is not None
        self.context.counters.copied_segments += 1
        self.context.counters.copied_bytes += segment.size
        _log.debug("%s: copied offsets %d to %d to tiered storage", log.name, start, offsets[-1])
        return True

    @property
    def _is_copying(self) -> bool:
        config = self.log.config
        return config.remote_storage_enable and not config.remote_log_copy_disable and not config.compact

    def _local_retention(self) -> tuple[int, int]:
        config = self.log.config
        keep_ms = (
            config.retention_ms if config.local_retention_ms == _INHERITED else config.local_retention_ms
        )
        keep_bytes = (
            config.retention_bytes
            if config.local_retention_bytes == _INHERITED
            else config.local_retention_bytes
        )
        return keep_ms, keep_bytes

    def _is_due(self, offset: int) -> bool:
        """Whether the segment at an offset has waited out `remote.copy.lag.ms` or `.bytes` (KIP-1241)."""
        config, (keep_ms, keep_bytes) = self.log.config, self._local_retention()
        lag_ms = keep_ms if config.remote_copy_lag_ms < 0 else config.remote_copy_lag_ms
        lag_bytes = keep_bytes if config.remote_copy_lag_bytes < 0 else config.remote_copy_lag_bytes
        segment, *newer = self.log.segments.from_floor(offset)
        if lag_ms == 0 or 0 <= lag_bytes <= sum(one.size for one in newer):
            return True
        return lag_ms > 0 and not 0 <= self.context.clock.wall_ms() - segment.largest_timestamp < lag_ms

    def _delete_local(self, history: History) -> Steps[None]:
        """Delete the local segments that are uploaded and past `local.retention.*`.

        If only the active segment is left and it is past that retention, it is rolled.
        """
        log = self.log
        if not self._is_copying:
            return
        keep_ms, keep_bytes = self._local_retention()
        rules = RetentionRules.at_present(self.context.clock, trusts_future=False)
        # A new follower replicates from the last snapshot on, so those offsets have to be local.
        restorable = last.end_offset if (last := history.last_with_snapshot()) else 0
        yield from self.context.write_epochs_of(log)
        self._check()
        limit = min(self.copied_end, restorable, self.replica.high_watermark, log.recovery_point)
        while len(log.segments) > 1 and (end := log.segments.base_offsets[1]) <= limit:
            copy = history.segment_at(end - 1)
            if copy is None or not (
                0 <= keep_bytes <= log.size - log.segments.first.size or is_old(copy, keep_ms, rules)
            ):
                return
            if log.leader_epochs.is_outdated(end):  # recovery could no longer rebuild them
                return
            log.deleter.delete_copied_segment()
            yield None
            self._check()
        active = log.segments.active
        if len(log.segments) == 1 and active.size:
            age_ms = rules.age_ms(min(active.largest_timestamp, active.mtime_ms))
            if keep_bytes == 0 or 0 <= keep_ms < age_ms:
                log.roll()  # as in Kafka, so that an idle partition is copied to its end

    def restore(self, done: Callable[[bool], None]) -> Steps[None]:
        """Empty a follower's log and restart it after the last remote segment with a producer snapshot.

        Only producer state and leader epochs are downloaded. `done` gets whether it succeeded.
        """
        log, state, restored = self.log, self._state(), False

        def is_wanted() -> bool:
            return state == self._state() and self.is_online()

        try:
            manifest = yield from in_thread(self.objects.latest)
            history = yield from in_thread(partial(History, manifest, manifest.epochs, 2**63))
            last = history.last_with_snapshot()
            # Only the current leader's manifest says which segments are part of its log.
            if last is not None and manifest.leader_epoch == self.replica.leader_epoch:
                snapshot = yield from in_thread(
                    partial(self.objects.get, last, SNAPSHOT_NAME, last.snapshot_crc32c)
                )
                batches = yield from in_thread(partial(self.objects.recent_batches, last))
                end = last.end_offset
                if is_wanted() and end > log.log_end_offset:
                    yield from wait_for(partial(self.context.lower_recovery_point, log, log.log_start_offset))
                if is_wanted() and end > log.log_end_offset and not self._is_restarting:
                    self.replica.restart_step(log.log_start_offset)
                    state, self._is_restarting = self._state(), True
                    epochs = [e for e in manifest.epochs if e.start_offset < end]
                    try:
                        yield from log.truncation.continue_after_remote(
                            end, epochs, bytes(snapshot), batches, is_wanted
                        )
                    finally:
                        self._is_restarting = False
                    restored = log.segments.first.base_offset == end == log.log_end_offset
                if restored:
                    self.history = history
                    _log.info(
                        "%s: offsets below %d are in tiered storage; replicating from there", log.name, end
                    )
        except Exception as error:
            self._failed(error)
        done(restored)
