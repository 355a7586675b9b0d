"""Truncates a log: drops its newest records, or all of them.

Truncation proceeds in steps, and the log is consistent after each. A step must be synced before the next step
or append, because old batches that reappeared after new ones would pass every recovery check. The caller may
sync on a worker thread; if it has not, the next step or append syncs inline.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import chain
from typing import TYPE_CHECKING

from barnabas.storage.checkpoints.checkpoint_file import LEADER_EPOCH_FILE
from barnabas.storage.flush.small_files import replace_durably
from barnabas.storage.leader_epochs import LeaderEpochs
from barnabas.storage.offset_metadata import LogOffsetMetadata
from barnabas.storage.producer_state.replay import rebuild_producers, replay_in_steps
from barnabas.storage.segment import LogSegment
from barnabas.storage.verified_reader import CorruptRangeError, VerifiedReader
from barnabas.system.disk import TEMPORARY_SUFFIX, FileReplacements
from barnabas.timing.steps import Steps, in_thread

if TYPE_CHECKING:
    from barnabas.storage.log import Log
    from barnabas.storage.producer_state.states import ProducerStates


class LogTruncation:
    """Truncates or empties one log. Each method raises ApiError KAFKA_STORAGE_ERROR if the disk fails."""

    __slots__ = ("_log",)

    def __init__(self, log: Log) -> None:
        self._log = log

    def prepare(
        self, offset: int, is_wanted: Callable[[], bool] = lambda: True
    ) -> Steps[ProducerStates | None]:
        """Rebuild the producer state for the next `truncate_step` in steps; None if unneeded or interrupted.

        Args:
            is_wanted: checked after each step. It must be false once the log is appended to or truncated.
        """
        log = self._log
        first_offset, moves = log.segments.first.base_offset, log.moves
        if not first_offset <= offset < log.log_end_offset:
            return None
        end = offset if (later := log.segments.higher(offset)) is None else later.base_offset
        try:
            now_ms = log.segment_factory.clock.expiry_ms()
            producers, loading = log.producers.earlier_in_steps(first_offset, end, now_ms)
            for _ in chain(loading, replay_in_steps(producers, log.segments, end)):
                yield None
                if not is_wanted() or (first_offset, moves) != (log.segments.first.base_offset, log.moves):
                    return None  # retention or a move may have intervened
            producers.take_snapshot()
        except OSError as error:
            raise log.directory.failed(error, f"truncating {log.name}") from error
        return producers

    def truncate_to(self, offset: int) -> None:
        """Make the log end at `offset`, or at the start of the batch that contains it."""
        while self.truncate_step(offset):
            self._log.sync_cut()

    def truncate_step(self, offset: int, prepared: ProducerStates | None = None) -> bool:
        """Delete the segments after `offset` or, if none, truncate the last; unsynced. False if already done.

        Args:
            prepared: from `prepare`, with no append or truncation since.
        """
        log = self._log
        if offset < 0:
            raise ValueError(f"no log ends at offset {offset}")
        log.directory.check()
        if offset >= log.log_end_offset:
            log.watch.grant = None  # the latest epoch may be removed, which affects no read
            log.leader_epochs.truncate_from_end(log.log_end_offset)
            return False
        log.end_cleaning()
        log.is_idle = False
        log.sync_cut()
        last = log.segments.floor(offset)
        if last is None:
            # The log start must not rise: as a leader, this replica would delete the remote data below it.
            self.restart_step(min(offset, log.log_start_offset))
            return True
        try:
            self._truncate(last, offset, prepared)
        except OSError as error:
            raise log.directory.failed(error, f"truncating {log.name}") from error
        return True

    def _truncate(self, last: LogSegment, offset: int, prepared: ProducerStates | None) -> None:
        log = self._log
        log.watch.notify()
        try:
            found = VerifiedReader(log).find_in(last, offset)
            end = offset if found is None else min(offset, last.base_offset_at(found[0]))
        except CorruptRangeError as error:
            if (base_offset := error.corruption.wanted_base) is None:
                raise
            found, end = (error.corruption.position, 0), min(offset, base_offset)  # it is the first to go
        log.durability.lower(end)
        log.durability.names_unsynced = log.durability.is_cut_unsynced = True
        if later := log.segments.at_or_above(last.base_offset + 1):
            # A separate step: if these reappeared after `last` was truncated, the log would have a gap.
            found, end = None, later[0].base_offset
            for segment in reversed(later):
                log.deleter.delete_segment(segment, with_snapshot=False)
        may_be_leased = found is not None and last.may_be_leased
        last.unseal()
        log.durability.forget(last)
        if found is None:
            last.remember_from(end)
        else:
            last.truncate_to(found[0], end)
        log.log_end_offset_metadata = LogOffsetMetadata(end, last.base_offset, last.size)
        log.leader_epochs.truncate_from_end(end)
        self._set_start(min(log.log_start_offset, end))
        self._rebuild_producers(prepared)
        if log.report_if_removed(last):
            return  # the next append goes to a new file, once the segment is written back
        # A slice in flight that extends past the new end must find end of file, never new records (R13).
        if may_be_leased and last.size:
            log.roll()
        elif may_be_leased:
            log.deleter.delete_segment(last, with_snapshot=False)
            self._start_segment(last.base_offset)

    def restart_step(self, new_start_offset: int) -> None:
        """Delete all segments and restart the log at `new_start_offset`. The caller syncs."""
        log = self._log
        log.directory.check()
        log.prepare_append()  # offsets without a topic id could be adopted by a later topic of this name
        log.end_cleaning()
        log.watch.notify()
        log.is_idle = False
        log.durability.lower(0)  # or a power failure meanwhile would look like a loss of synced records
        log.durability.names_unsynced = log.durability.is_cut_unsynced = True
        try:
            for segment in reversed(list(log.segments)):
                log.deleter.delete_segment(segment, with_snapshot=True)
            log.leader_epochs.delete(log.directory.disk)
            self._start_segment(new_start_offset)
            log.log_end_offset_metadata = LogOffsetMetadata(new_start_offset, new_start_offset, 0)
            self._set_start(new_start_offset)
            self._rebuild_producers()
        except OSError as error:
            raise log.directory.failed(error, f"truncating {log.name}") from error

    def continue_after_remote(
        self,
        offset: int,
        epochs: Sequence[tuple[int, int]],
        snapshot: bytes,
        batches: bytes,
        is_wanted: Callable[[], bool],
    ) -> Steps[None]:
        """Restart an emptied log at `offset`, and write its leader epochs and producer state durably.

        Call `restart_step` first, with the log start offset: the remote tier has the records in between.
        The caller syncs the new segment's name, as after `truncate_step`. Does nothing if the log changes
        meanwhile or `is_wanted` becomes false. Calls must not overlap.

        Args:
            epochs, snapshot, batches: the leader epochs and the two producer state files as of `offset`.
        """
        log = self._log
        directory, path, moves, end = log.directory, log.path, log.moves, log.log_end_offset_metadata
        # The log keeps an empty instance meanwhile, so that no checkpoint writes the file.
        log.leader_epochs, restored = (LeaderEpochs(f"{path}/{LEADER_EPOCH_FILE}") for _ in range(2))

        def is_unchanged() -> bool:
            is_empty = log.log_end_offset_metadata is end and not log.leader_epochs.dirty
            return is_wanted() and is_empty and log.moves == moves and directory.online

        if work := log.begin_cut_sync():
            log.finish_flush(work, (yield from in_thread(work.try_run)))
        if not is_unchanged():
            return
        for epoch, start_offset in epochs:
            restored.assign(epoch, start_offset)
        restored.truncate_from_start(log.log_start_offset)
        files = FileReplacements(directory.disk)
        try:
            restored.persist(directory.disk, offset, files)
            if batches:
                files.add(log.producers.batches_path(offset), batches)
            files.add(log.producers.path(offset), snapshot)
            if not (yield from replace_durably(directory.disk, path, files, is_unchanged)):
                if log.moves == moves:
                    self._abandon_restore(offset)
                return
            # The segment comes last. After a crash without it, or with the old one too, the log is empty.
            log.watch.notify()
            log.durability.lower(0)
            log.durability.names_unsynced = log.durability.is_cut_unsynced = True
            log.deleter.delete_segment(log.segments.active, with_snapshot=True)
            self._start_segment(offset)
            log.log_end_offset_metadata = LogOffsetMetadata(offset, offset, 0)
            log.leader_epochs = restored
            log.producers.found_snapshots([offset])
            self._rebuild_producers()
        except OSError as error:
            raise directory.failed(error, f"restarting {log.name}") from error

    def _abandon_restore(self, offset: int) -> None:
        """Delete the producer state files of an abandoned restore from the remote tier.

        The temporary epoch file stays, because it may have another writer now.
        """
        log = self._log
        if offset not in log.producers.snapshot_offsets:
            log.producers.drop_snapshot(offset)
        for path in log.producers.paths(offset):
            with suppress(FileNotFoundError):
                log.directory.disk.unlink(path + TEMPORARY_SUFFIX)

    def _set_start(self, offset: int) -> None:
        missing = self._log.damage.missing_start if self._log.damage else range(0)
        if missing and not offset < missing.stop < self._log.log_end_offset:
            self._log.give_up_missing(missing.stop)  # the log has no batch after that range any more
        if offset != self._log.log_start_offset:
            self._log.log_start_offset = offset
            self._log.note_offsets()

    def _start_segment(self, base_offset: int) -> None:
        log = self._log
        log.segments.add(log.segment_factory.new(base_offset, log.config))

    def _rebuild_producers(self, prepared: ProducerStates | None = None) -> None:
        log = self._log
        now_ms = log.segment_factory.clock.expiry_ms()
        rebuild_producers(
            log.producers, log.segments, log.log_start_offset, log.log_end_offset, now_ms, prepared=prepared
        )
        log.update_first_unstable_offset()
