"""Opens one log, and recovers it after a crash.

`directory_survey.py` sorts the files and gathers the evidence. `trust.py` picks the segments that need a
scan: those from the recovery point on after a crash, and those from the first doubt on. The scan
(`segment_check.py`) verifies checksums and offset order, and rebuilds indexes, leader epochs and producer
state. `verdict.py` then judges the log. A torn end is quarantined; a damaged log does not open, and none of
its records is touched.

`prepare` lists the segments to scan and `finish` applies the results, so that startup can scan many logs in
parallel in between (`scans.py`).

A message of format 0 or 1 with a valid checksum is data, not corruption. It makes opening fail too,
unless it is below the log start offset.
"""

import errno
import logging
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from itertools import takewhile
from typing import NamedTuple

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.timeline import Timeline
from barnabas.storage.batch_scan import BatchHead, read_heads
from barnabas.storage.checkpoints.checkpoint_file import LEADER_EPOCH_FILE, CheckpointError
from barnabas.storage.deletions import PendingDeletions
from barnabas.storage.flush.durability import Durability
from barnabas.storage.leader_epochs import LeaderEpochs
from barnabas.storage.loading.directory_survey import DirectorySurvey, starts_with_gap, survey_directory
from barnabas.storage.loading.evidence import (
    mark_suspect,
    unsynced_snapshots,
)
from barnabas.storage.loading.gone_segments import disbelieve_notes
from barnabas.storage.loading.missing_start import sort_early_segments, still_missing
from barnabas.storage.loading.segment_check import (
    ScanRequest,
    SegmentScan,
    UnsupportedLogError,
    apply_scan,
    scan_request,
    scan_segment,
    segment_end,
)
from barnabas.storage.loading.trust import Trust
from barnabas.storage.loading.verdict import Evidence, LogFiles, SegmentEnd, State, Verdict, judge
from barnabas.storage.log import Log
from barnabas.storage.log_config import LogConfig
from barnabas.storage.log_damage import HOLE, WHOLE_LOG
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.notes import damage_marks, missing_start_note, segment_notes, synced_note
from barnabas.storage.notes.segment_notes import SegmentNote
from barnabas.storage.old_formats import begins_with_old, confirmed_start, remove_deleted
from barnabas.storage.optional_writes import warning_on_failure
from barnabas.storage.partition_metadata import (
    PartitionMetadataError,
    TornPartitionMetadataError,
    read_topic_id,
)
from barnabas.storage.producer_state.replay import rebuild_producers
from barnabas.storage.producer_state.states import ProducerStates
from barnabas.storage.quarantine import quarantine
from barnabas.storage.segment import (
    INDEX_SUFFIX,
    LOG_SUFFIX,
    TIME_INDEX_SUFFIX,
    LogSegment,
)
from barnabas.storage.segment_cache import SegmentCache
from barnabas.storage.segment_factory import SegmentFactory
from barnabas.storage.segment_files import DELETED_SUFFIX, sync_files
from barnabas.storage.segments import Segments
from barnabas.storage.swap_files import (
    OFFSET_DIGITS,
    is_offset,
)

log = logging.getLogger(__name__)

PRODUCER_ID_EXPIRATION_MS = 86_400_000
"""The default of producer.id.expiration.ms."""

Scan = Callable[[ScanRequest], SegmentScan]
"""Scans a segment, or waits for the thread that does."""


class CorruptLogError(UnsupportedLogError):
    """The log is damaged. Its segments are left as they are. The message adds any `advice` to `reason`."""

    def __init__(self, reason: str, advice: str = "") -> None:
        super().__init__(f"{reason}; {advice}" if advice else reason)
        self.reason = reason


class OpenResult(NamedTuple):
    """An opened log.

    Attributes:
        truncated_bytes: removed from a torn log and quarantined, including later segments.
        checked_bytes: scanned and found valid.
    """

    log: Log
    truncated_bytes: int
    checked_bytes: int


class OpeningLog:
    """Opens or creates one log, and recovers it after a crash: call `prepare`, then `finish`.

    Args:
        path: the partition's directory.
        random_below: draws the segment jitter.
        evidence: what is known about the log.
        last_run, run: of a log that is never truncated; see `synced_note.write_synced`.
        topic_id: for a new log; an existing one has it in partition.metadata.
        names: the directory's listing, if already known.
        expected_topic_id: of the topic with this name. The checkpoints do not apply to another topic's log.

    Attributes:
        to_scan: the segments to scan, in order; set by `prepare`.
        evidence: completed by `prepare`.
        stored_topic_id: from partition.metadata; set by `prepare`.
        sound_below: an earlier attempt of this run trusted the segments before this offset.
        unproven_from: the known end is not proof of a sync from this offset on, or None.
        keeps_start: other replicas follow this log's start, so missing first segments must not move it.
        problem: see `Verdict`; set by `finish`.
        has_lowered_start: segments that were missing are back, and will be served; set by `prepare`.
        has_unwanted_segments: other segments before the log start were quarantined; set by `prepare`.
    """

    def __init__(
        self,
        *,
        directory: LogDirectory,
        path: str,
        topic: str,
        partition: int,
        config: LogConfig,
        clock: Timeline,
        cache: SegmentCache,
        deletions: PendingDeletions,
        random_below: Callable[[int], int],
        evidence: Evidence,
        topic_id: bytes | None = None,
        names: list[str] | None = None,
        producer_expiration_ms: int = PRODUCER_ID_EXPIRATION_MS,
        expected_topic_id: bytes | None = None,
        last_run: int | None = None,
        run: int | None = None,
    ) -> None:
        self.name = f"{topic}-{partition}"
        self.to_scan: list[ScanRequest] = []
        self._directory = directory
        self._topic, self._partition = topic, partition
        self.path = path
        self._config = config
        self._factory = SegmentFactory(
            disk=directory.disk, path=path, clock=clock, cache=cache, deletions=deletions,
            random_below=random_below,
        )  # fmt: skip
        self._disk = directory.disk
        self._deletions = deletions
        self.evidence = evidence
        self._last_run, self._run = last_run, run
        self._topic_id = topic_id
        self._expected_topic_id = expected_topic_id
        self.stored_topic_id: bytes | None = None
        self.sound_below, self.keeps_start, self.problem = 0, False, ""
        self.unproven_from: int | None = None
        self.has_lowered_start = self.has_unwanted_segments = False
        self._missing_start = range(0)
        self._names = names
        self._survey: DirectorySurvey
        self._fresh = False
        self._segments = Segments()
        self._unflushed: list[LogSegment] = []
        self._is_rebuilt = False  # synced segments are scanned too
        self._later_snapshots: set[int] = set()  # hidden from the scan, and kept if the log is damaged
        self._trust: Trust
        self._unapplied: tuple[LogSegment, SegmentScan] | None = None
        self._epochs = LeaderEpochs(f"{path}/{LEADER_EPOCH_FILE}")
        self._producers = ProducerStates(self._disk, path, producer_expiration_ms)
        self.has_met_old_format = False  # in an earlier attempt
        self._is_rewritten = False
        self._truncated_bytes = 0
        self._checked_bytes = 0

    # The steps ---------------------------------------------------------------------------------

    def prepare(self) -> None:
        """List or create the partition's directory, finish interrupted swaps, and set `to_scan`.

        Raises:
            ApiError: KAFKA_STORAGE_ERROR; the directory is then offline.
            UnsupportedLogError: partition.metadata is invalid.
        """
        with self._translating_errors():
            listed = self._names
            if listed is None and self._disk.is_dir(self.path):
                listed = self._disk.list_dir(self.path)
            self._fresh = listed is None
            if listed is None:
                self._disk.make_dir(self.path)
            survey = self._survey = survey_directory(
                self._disk, self.path, listed or [], self.evidence,
                expected_topic_id=self._expected_topic_id, last_run=self._last_run,
            )  # fmt: skip
            self._clean_up()
            names = survey.files.names
            if self.evidence.log_start:
                names = self._remove_deleted_old_messages(names)
            self._producers.found_snapshots(survey.files.snapshots)
            self._add_segments()
            self._accept_topic_id()
            self.evidence, self._missing_start = survey.evidence, survey.missing_start
            if self.evidence.has_outdated_notes:
                with suppress(OSError):  # startup must not need the space
                    disbelieve_notes(self._disk, self.path, {s.base_offset: s.size for s in self._segments})
            self._sort_early_segments()
            self._choose_scans(set(names))

    def finish(self, scan: Scan) -> OpenResult:
        """Judge the log, rebuild its state from the scans, quarantine a torn end, and return it.

        Args:
            scan: called for each of `to_scan` in order, until one finds corruption.

        Raises:
            ApiError: KAFKA_STORAGE_ERROR; the directory is then offline.
            UnsupportedLogError: an old message format or damage; no record was removed.
        """
        with self._translating_errors():
            evidence, entries = self.evidence, self._epochs.entries
            self._renew_note()
            if self._is_rebuilt:
                self._mark_suspect()
            first = self._segments.first.base_offset if len(self._segments) else None
            epochs_start = entries[0].start_offset if entries else None
            has_gap = starts_with_gap(
                self._disk, self.path, self._segments.base_offsets, evidence, epochs_start
            )
            files = LogFiles(first, self._ends(scan), self._survey.lost_segments, epochs_start, has_gap)
            verdict = judge(files, evidence)
            if verdict.state is State.DAMAGED:
                self._mark_suspect()
                for segment in self._segments:
                    segment.abandon()
                raise CorruptLogError(verdict.reason, repair_advice(self._directory.path))
            start, end = self._carry_out(verdict)
            self._write_unsynced_again(end)
            self._trust.warn_of_gone(self._segments, self._survey.listed, start)
            self._trust.save([segment for segment in self._unflushed if segment in self._segments])
            self.problem = verdict.problem
            self._store_missing_start(verdict)
            if verdict.lost_from is not None and end > start and self.keeps_start:
                start = self._keep_start(verdict.lost_from)
            for offset in self._later_snapshots - self._producers.snapshot_offsets:
                self._producers.drop_snapshot(offset)
            self._producers.drop_stray_snapshots(self._segments.base_offsets)
            rebuild_producers(
                self._producers, self._segments, start, end, self._factory.clock.expiry_ms(),
                clean=evidence.clean and not self._fresh and not self._segments.size,
            )  # fmt: skip
            self._producers.unsynced_snapshots = ()
            if self._segments.active.size:
                _ = self._segments.active.leased  # only an open file can be written back if it is removed
            result = self._result(start, end)
            if damage_marks.DAMAGED_FILE in (self._names or ()) or self._missing_start:
                self._recall_damage(result.log)
            # The `.deleted` files that explain a start are soon unlinked, after a sync of the note.
            is_explained = self.keeps_start or verdict.lost_from is not None or evidence.was_deleting
            has_risen = start > evidence.deleted_to and is_explained
            is_unnoted = start > (first or 0) and start != evidence.kept_start
            is_foreign = is_unnoted and evidence.kept_start is not None and not evidence.is_own_checkpoint
            if has_risen or self.has_lowered_start or is_foreign or (is_unnoted and evidence.clean):
                result.log.note_offsets()
            if is_foreign:  # the next startup takes the same checkpoint for Barnabas's own
                with warning_on_failure(f"sync {self.path}/{synced_note.SYNCED_FILE}", only_if_full=True):
                    synced_note.confirm_start(self._disk, self.path, start)
        if self._is_rebuilt:
            # The checkpoint must not fall back to where the scan began.
            result.log.flush()
            with self._translating_errors(), suppress(FileNotFoundError):
                self._disk.unlink(f"{self.path}/{damage_marks.SUSPECT_FILE}")
                self._disk.sync_dir(self.path)
        return result

    @contextmanager
    def _translating_errors(self) -> Iterator[None]:
        """Take the directory offline on an I/O error; raise UnsupportedLogError for corrupt synced data."""
        try:
            yield
        except OSError as error:
            raise self._directory.failed(error, f"opening {self.path}") from error
        except PartitionMetadataError as error:
            if isinstance(error, TornPartitionMetadataError):
                raise CorruptLogError(str(error), repair_advice(self._directory.path)) from error
            raise UnsupportedLogError(f"{error}; {repair_advice(self._directory.path)}") from error
        except ApiError as error:
            raise CorruptLogError(
                f"{self.path} was shut down cleanly or synced, but is corrupt: {error}",
                repair_advice(self._directory.path),
            ) from error

    def _clean_up(self) -> None:
        """Finish the interrupted deletions and swaps, and delete the leftovers."""
        swaps = self._survey.swaps
        if swaps.corrupt is not None:
            raise ApiError(ErrorCode.CORRUPT_MESSAGE, swaps.corrupt[1])
        for name in swaps.deleted:
            self._deletions.add(f"{self.path}/{name}", self._factory.clock.monotonic_ms())
        swaps.finish(self._disk)
        for name in self._survey.files.leftovers:
            self._disk.unlink(f"{self.path}/{name}")

    def _remove_deleted_old_messages(self, names: Sequence[str]) -> Sequence[str]:
        """Make the segments before the log start offset readable, and return the listing after that."""
        disk, has_reason = self._disk, self.has_met_old_format or damage_marks.SUSPECT_FILE in names
        stems = filter(is_offset, (name.removesuffix(LOG_SUFFIX) for name in names))
        for stem in [one for one in stems if int(one) < self.evidence.log_start]:
            if not (has_reason or begins_with_old(disk, f"{self.path}/{stem}{LOG_SUFFIX}")):
                continue
            start = self._confirmed_start()
            try:
                kept = remove_deleted(disk, f"{self.path}/{stem}", int(stem), start)
            except OSError as error:
                if error.errno not in (errno.ENOSPC, errno.EDQUOT):
                    raise
                raise UnsupportedLogError(
                    f"{self.path}/{stem}{LOG_SUFFIX} has deleted records of message format 0 or 1; free "
                    "space for a copy of that segment, and restart"
                ) from error
            if kept:
                log.info(
                    "%s: deleted records of message format 0 or 1, before offset %d, are moved to %s",
                    self.name, start, kept,
                )  # fmt: skip
                self._is_rewritten = True
                names = [one for one in names if one not in (stem + INDEX_SUFFIX, stem + TIME_INDEX_SUFFIX)]
        return names

    def _confirmed_start(self) -> int:
        """Return the log start offset as far as this directory's own files confirm it. Raises OSError."""
        epochs = LeaderEpochs(f"{self.path}/{LEADER_EPOCH_FILE}")
        try:
            if self._expected_topic_id not in (None, read_topic_id(self._disk, self.path)):
                return 0
            epochs.load(self._disk)
        except CheckpointError, PartitionMetadataError:
            return 0
        return confirmed_start(self.evidence.log_start, epochs.entries)

    def _renew_note(self) -> None:
        """Repeat what only the last run's note says, because the next startup will not believe that one."""
        evidence = self.evidence
        start, end = max(evidence.noted_start or 0, evidence.log_start), evidence.known_end or 0
        is_newer = start > evidence.log_start or end > evidence.scan_from
        if self._run is not None and evidence.noted_start is not None and is_newer:
            with suppress(OSError):
                synced_note.write_synced(self._disk, self.path, self._run, synced_note.Synced(start, end))

    def _mark_suspect(self) -> None:
        # On a full disk, the next startup finds the same files anyway.
        with warning_on_failure(f"write {self.path}/{damage_marks.SUSPECT_FILE}"):
            mark_suspect(self._disk, self.path, self.evidence)

    # Finding -----------------------------------------------------------------------------------

    @property
    def has_offsets(self) -> bool:
        """Whether the log has or had records. Valid after `prepare`."""
        return any(segment.size or segment.base_offset for segment in self._segments)

    def _accept_topic_id(self) -> None:
        """Set `stored_topic_id`. A torn file is tolerated for an empty log, which writes it unsynced."""
        self.stored_topic_id, error = self._survey.topic_id, self._survey.topic_id_error
        if error is None:
            return
        if self._segments.size or not isinstance(error, TornPartitionMetadataError):
            raise error
        level = logging.WARNING if self.has_offsets else logging.INFO
        log.log(level, "%s; the log is empty, so it is rewritten", error)

    def _load_epochs(self, names: set[str]) -> bool:
        """Read the leader epochs. Return False if they are corrupt and must be rebuilt from the batches."""
        try:
            if LEADER_EPOCH_FILE in names:
                self._epochs.load(self._disk)
        except CheckpointError as error:
            log.warning("%s: %s; scanning all batches to rebuild it", self.name, error)
            self._epochs.clear()
            return False
        return True

    def _add_segments(self) -> None:
        for base_offset in self._survey.files.bases:
            self._segments.add(self._factory.existing(base_offset, self._config))
            if len(self._segments) > 1:
                # The listing is sorted, so the previous segment is not the last.
                self._segments.before_active.mark_sealed()

    def _sort_early_segments(self) -> None:
        """Serve again, or else quarantine, the segments that someone has put before the log start offset."""
        evidence, bases = self.evidence, self._segments.base_offsets
        start, unwanted = sort_early_segments(self._disk, self.path, bases, self._missing_start, evidence)
        kept = [self._quarantine(one) for one in list(self._segments) if one.base_offset in unwanted]
        if kept:
            self.has_unwanted_segments = True
            self._disk.sync_dir(self.path)
            log.warning(
                "%s: %d segments were put before its log start offset %d, and are not served, because their "
                "records were deleted or they do not continue into the log; they are kept in %s",
                self.name, len(kept), start, ", ".join(filter(None, kept)),
            )  # fmt: skip
        if start < evidence.deleted_to:
            log.warning("%s: offsets %d to %d are back", self.name, start, evidence.deleted_to - 1)
            noted_start = None if evidence.noted_start is None else start
            self.evidence = replace(evidence, log_start=start, kept_start=start, noted_start=noted_start)
            self.has_lowered_start = True

    def _choose_scans(self, names: set[str]) -> None:
        evidence, segments = self.evidence, list(self._segments)
        self._trust = Trust(self._disk, self.path, names, self._survey.lost_segments)
        synced = len(segments)
        if segments and not evidence.clean:
            synced -= len(self._segments.from_floor(evidence.scan_from))
        has_epochs = not self.has_lowered_start and self._load_epochs(names)
        is_suspect = not has_epochs or self._is_rewritten or damage_marks.SUSPECT_FILE in names
        below = len(segments) - len(self._segments.from_floor(self.sound_below)) if has_epochs else 0
        trusted = self._trust.count(
            segments, min(synced, below) if is_suspect else synced, self._epochs, evidence
        )
        if trusted < synced and evidence.clean and evidence.known_end is not None:
            # The marker may be an old one, so scan as after a crash too.
            trusted = min(trusted, len(segments) - len(self._segments.from_floor(evidence.scan_from)))
            del self._trust.notes[trusted:]
        self._is_rebuilt = is_suspect or trusted < synced
        self._unflushed = segments[trusted:]
        self.to_scan = [scan_request(self._disk, one, self._next_base(one)) for one in self._unflushed]
        self.to_scan[-1:] = (
            last._replace(ends_at=evidence.known_end, may_end_in_gap=evidence.compacted)
            for last in self.to_scan[-1:]
        )
        for segment in segments[:trusted]:
            stem = f"{segment.base_offset:020d}"
            if not segment.size and not {stem + INDEX_SUFFIX, stem + TIME_INDEX_SUFFIX} <= names:
                segment.reset_indexes()
                segment.write_indexes(even_if_empty=True)

    def _next_base(self, segment: LogSegment) -> int | None:
        higher = self._segments.higher(segment.base_offset)
        return higher.base_offset if higher is not None else None

    # Scanning ----------------------------------------------------------------------------------

    def _ends(self, scan: Scan) -> Iterator[SegmentEnd]:
        """Yield the ends to judge. A scan is applied once the judge asks for the next, or has passed it."""
        if not self._unflushed:
            yield from filter(None, [self._trust.last])
        for segment, request in zip(self._unflushed, self.to_scan, strict=True):
            self._apply_scan()
            checked = scan(request)
            self._unapplied = segment, checked
            yield segment_end(request, checked)

    def _apply_scan(self) -> None:
        if self._unapplied is None:
            return
        (segment, checked), self._unapplied = self._unapplied, None
        stored_epoch = self._epochs.latest_epoch
        if segment is self._unflushed[0]:
            # The file may list epochs whose batches were lost. The scan restores the others.
            self._epochs.truncate_from_end(segment.base_offset)
            self._restore_producers(segment.base_offset)
        self._producers.map_end_offset = max(self._producers.map_end_offset, segment.base_offset)
        self._producers.take_snapshot()
        apply_scan(segment, checked, self._epochs, self._producers)
        self._checked_bytes += checked.valid_bytes
        is_first_local = self.evidence.tiered and segment is self._segments.first
        if is_first_local and self._epochs.epoch_for(segment.base_offset) > stored_epoch:
            # That epoch may have begun in segments that are gone. The remote tier's manifest knows where.
            self._epochs.truncate_from_start(segment.base_offset)

    def _restore_producers(self, offset: int) -> None:
        """Load the producer state as of the base offset at which the scan begins."""
        producers, now_ms = self._producers, self._factory.clock.expiry_ms()
        first = self._segments.first.base_offset
        self._later_snapshots = {one for one in producers.snapshot_offsets if one > offset}
        producers.found_snapshots(producers.snapshot_offsets - self._later_snapshots)
        if not self.evidence.clean:
            producers.unsynced_snapshots = unsynced_snapshots(
                producers.snapshot_offsets, set(self._segments.base_offsets), self.evidence.scan_from
            )
        below = Segments()
        for segment in self._segments:
            if segment.base_offset < offset:
                below.add(segment)
        rebuild_producers(
            producers, below, min(self.evidence.log_start, offset), offset, now_ms, snapshot=False
        )
        if first and not producers.snapshot_offsets:
            known_end = self.evidence.known_end or 0
            producers.adopt_idle((one for one in self._later_snapshots if one <= known_end), first, now_ms)

    # The log -----------------------------------------------------------------------------------

    def _carry_out(self, verdict: Verdict) -> tuple[int, int]:
        """Fit the segments and leader epochs to the verdict; return the log start and end offsets."""
        start, end = verdict.start, verdict.end
        self._apply_scan()
        if verdict.warning:
            log.warning("%s: %s", self.name, verdict.warning)
        for name in self._survey.files.orphans:
            level = logging.INFO if self._was_being_deleted(name[:OFFSET_DIGITS]) else logging.WARNING
            log.log(level, "%s: %s belongs to no segment and is deleted", self.name, name)
            self._disk.unlink(f"{self.path}/{name}")
        if verdict.last is not None:
            last = next(one for one in self._unflushed if one.path(LOG_SUFFIX) == verdict.last.path)
            reason, level = f"{verdict.reason}: the log ends at offset {end}", logging.WARNING
            if self._is_followed(last, verdict.last.valid_bytes):
                reason += ", although intact batches follow"
            elif (
                self.evidence.is_unacknowledged(end)
                and not self._is_rebuilt
                and not self._survey.lost_segments
            ):
                reason, level = f"an unfinished write left {reason}", logging.INFO
                reason += "; if the last run synced before it acknowledged, no acknowledged record is lost"
            self._cut(last, verdict.last.valid_bytes, reason, level)
        if end < start:
            # As in Kafka, the checkpoint keeps deleted records deleted.
            self._cut(None, 0, f"the log ends at {end} and restarts at its log start offset {start}")
            end = start
        elif self._unflushed:
            self._producers.take_snapshot()
        if not len(self._segments):
            self._segments.add(self._factory.new(end, self._config))
        self._segments.active.remember_from(end)
        self._epochs.truncate_from_end(end)
        if start and (verdict.lost_from is None or not self.keeps_start):
            self._epochs.truncate_from_start(start)
        if not self.evidence.clean and start >= self._segments.first.base_offset:
            self._restore_first_epochs(start)
        return start, end

    @property
    def _synced_to(self) -> int:
        known_end = self.evidence.known_end or 0
        return known_end if self.unproven_from is None else min(known_end, self.unproven_from)

    def _write_unsynced_again(self, end: int) -> None:
        """Let the next sync store the batches that are not known to be synced.

        If the last run's sync of them failed, they were read from the page cache, and no sync writes them.
        """
        if self.evidence.clean and not self.evidence.known_end:
            return
        synced_to = self._synced_to
        scanned = set(self._unflushed)
        for segment in self._segments.from_floor(synced_to) if synced_to < end else ():
            found = segment.find(synced_to) if segment.base_offset < synced_to else (0, 0)
            if found is not None and segment.size and segment in scanned:
                segment.leased.file.write_again(found[0], segment.size)

    def _is_followed(self, segment: LogSegment, position: int) -> bool:
        """Whether intact batches follow a flaw. Reordered writes leave that, and so does a failing disk."""
        from barnabas.storage.repair.survey import next_sound_batch  # noqa: PLC0415 - rarely needed

        for one in self._segments.from_floor(segment.base_offset):
            after = position if one is segment else -1
            if next_sound_batch(one.leased.file.read_at, after, one.size) < one.size:
                return True
        return False

    def _was_being_deleted(self, stem: str) -> bool:
        """Whether a crash interrupted the deletion of the segment whose indexes have this name."""
        is_renamed = stem + LOG_SUFFIX + DELETED_SUFFIX in self._survey.listed
        return is_renamed and not self.evidence.clean and int(stem) not in self._survey.lost_segments

    def _restore_first_epochs(self, start: int) -> None:
        """Put back the epochs from `start` on, if a DeleteRecords removed them and a crash undid it."""
        later = list(self._epochs.entries)
        if not later or later[0].start_offset <= start:
            return
        heads = (head for segment in self._segments.from_floor(start) for head in _heads_from(segment, start))
        earlier: dict[int, int] = {}
        with suppress(ApiError):  # the scrub or a read reports it
            for head in takewhile(lambda head: head.base_offset < later[0].start_offset, heads):
                if 0 <= head.leader_epoch <= later[0].epoch:
                    earlier.setdefault(head.leader_epoch, max(head.base_offset, start))
        if earlier:
            self._epochs.clear()
            for epoch, offset in (*earlier.items(), *later):
                self._epochs.assign(epoch, offset)

    def _store_missing_start(self, verdict: Verdict) -> None:
        """Bring the stored range up to date with the segments that the log has now."""
        stored, bases = self._missing_start, self._segments.base_offsets
        if verdict.lost_from is not None:
            is_adjacent = stored.start < verdict.lost_from <= stored.stop and not self.keeps_start
            missing = range(stored.start if is_adjacent else verdict.lost_from, bases[0])
        elif self.has_lowered_start:
            missing = stored  # until the checkpoint has the lower start, the next startup must decide alike
        else:
            missing = still_missing(self._disk, self.path, bases, stored, self.evidence.deleted_to)
        if not missing and missing_start_note.MISSING_START_FILE not in self._survey.listed:
            self._missing_start = range(0)
            return
        if not missing or missing != missing_start_note.read_missing_start(self._disk, self.path):
            # Startup must not need the space.
            with warning_on_failure(f"write {self.path}/{missing_start_note.MISSING_START_FILE}"):
                missing_start_note.write_missing_start(self._disk, self.path, missing)
                if not self.keeps_start and (gone := self._trust.stored_in(missing)):
                    earlier = missing_start_note.read_missing_segments(self._disk, self.path)
                    missing_start_note.write_missing_segments(self._disk, self.path, earlier + gone)
        self._missing_start = missing or range(0)

    def _keep_start(self, lost_from: int) -> int:
        """Let an empty segment stand for the missing first ones, and return the log start offset."""
        disk, path, following = self._disk, self.path, self._segments.first
        damage_marks.write_findings(disk, path, [*damage_marks.read_findings(disk, path), (lost_from, HOLE)])
        notes = [
            *segment_notes.read_segments(disk, path),
            SegmentNote(lost_from, 0, following.base_offset, 0),
        ]
        segment_notes.write_segments(disk, path, notes)  # or the gap would look like a torn end
        sync_files(disk, [f"{path}/{segment_notes.SEGMENTS_FILE}"])
        empty = self._factory.new(lost_from, self._config)
        self._factory.trim(empty)
        empty.seal()
        with suppress(OSError, ApiError):  # retention deletes it together with the next segment
            disk.set_mtime_ms(empty.path(LOG_SUFFIX), following.largest_timestamp)
        self._segments.add(empty)
        disk.sync_dir(path)
        return lost_from

    def _recall_damage(self, opened: Log) -> None:
        opened.damage_record().missing_start = self._missing_start
        places = damage_marks.read_findings(self._disk, self.path)
        if self.keeps_start and self._missing_start.stop > opened.log_start_offset:
            places.append((self._segments.first.base_offset, HOLE))
        opened.set_findings({place: _recalled_reason(*place) for place in places})

    def _cut(self, last: LogSegment | None, position: int, reason: str, level: int = logging.WARNING) -> None:
        """Quarantine all that follows `position` in `last`, newest first, so that a crash leaves no gap."""
        later = [one for one in self._segments if last is None or one.base_offset > last.base_offset]
        cut_bytes = last.size - position if last else 0
        try:
            kept = [quarantine(self._disk, last.path(LOG_SUFFIX), position)] if last else []
        except OSError as error:
            if error.errno not in (errno.ENOSPC, errno.EDQUOT):
                raise
            raise UnsupportedLogError(f"{reason}; free space to quarantine the rest, and restart") from error
        for segment in reversed(later):
            kept.insert(int(last is not None), self._quarantine(segment))
        self._truncated_bytes += cut_bytes + sum(one.size for one in later)
        where = ", ".join(filter(None, kept))
        log.log(
            level, "%s: %s; %d bytes of that segment are truncated%s; %s", self.name, reason, cut_bytes,
            _later_text(later), f"they are kept in {where}" if where else "they held no records",
        )  # fmt: skip
        # As in LogTruncation: sync the deletions first, and the truncation before any append.
        self._disk.sync_dir(self.path)
        if last is not None:
            if last.sealed:
                last.unseal()
            last.leased.file.truncate(position)
            last.leased.file.sync()
            last.verified.forget()
            last.size = position

    def _quarantine(self, segment: LogSegment) -> str | None:
        """Take a whole segment out of the log, and return where it is kept; None if it was empty."""
        self._segments.remove(segment.base_offset)
        segment.abandon()
        for path in filter(self._disk.exists, segment.index_paths()):
            self._disk.unlink(path)
        return quarantine(self._disk, segment.path(LOG_SUFFIX))

    def _result(self, start: int, end: int) -> OpenResult:
        fresh, stored = self._fresh, self.stored_topic_id
        clean = self.evidence.clean and not self._unflushed
        point = self.evidence.scan_from
        if self._is_rebuilt and self._unflushed:
            point = min(point, self._unflushed[0].base_offset)
        elif point >= self._segments.active.base_offset:  # no sealed segment's indexes were rebuilt
            point = max(point, self._synced_to)
        # Shutdown syncs neither the names nor the topic id of an empty log, so its first append must.
        unsynced = fresh or not clean or not self._segments.size
        durability = Durability(
            factory=self._factory,
            segments=self._segments,
            recovery_point=end if clean else min(point, end),
            end_offset=end,
            names_unsynced=unsynced,
            root_unsynced=unsynced,
        )
        if not clean:  # the log's own note can raise the recovery point past leader epochs that no file has
            checkpointed = max(self.evidence.scan_from, self.evidence.checkpointed)
            durability.checkpointed_point = min(checkpointed, end)
        opened = Log(
            directory=self._directory,
            topic=self._topic,
            partition=self._partition,
            config=self._config,
            factory=self._factory,
            segments=self._segments,
            durability=durability,
            leader_epochs=self._epochs,
            producers=self._producers,
            log_start_offset=start,
            log_end_offset=end,
            topic_id=stored or self._topic_id,
            topic_id_stored=stored is not None,
            topic_id_durable=stored is not None and bool(self._segments.size),
            as_closed=fresh or clean,
        )
        opened.run_number = self._run
        return OpenResult(opened, self._truncated_bytes, self._checked_bytes)


def open_log(opening: OpeningLog) -> OpenResult:
    """Open or create one log on this thread. Raises as `OpeningLog.finish`."""
    opening.prepare()
    return opening.finish(lambda request: scan_segment(request, _ignore_progress))


def repair_advice(root: str) -> str:
    return (
        f"stop the broker and run `barnabas doctor {root} --repair lossless`, naming any other log "
        "directory of the broker after that one; it lists what it cannot restore"
    )


def _heads_from(segment: LogSegment, offset: int) -> Iterator[BatchHead]:
    return (head for head in read_heads(segment.leased.file, 0, segment.size) if head.last_offset >= offset)


def _ignore_progress(_: int) -> None:
    """Do nothing."""


def _later_text(later: Sequence[LogSegment]) -> str:
    if not later:
        return ""
    names = f"segment {later[0].base_offset}"
    if len(later) > 1:
        names = f"{len(later)} segments from {later[0].base_offset} to {later[-1].base_offset}"
    return f", and all of {names} ({sum(other.size for other in later)} bytes)"


def _recalled_reason(base: int, position: int) -> str:
    if position == HOLE:
        return f"offsets from {base} on are missing before its first segment"
    if (base, position) == WHOLE_LOG:
        return "the last run found corruption at an unknown place"
    return f"the last run found corruption at byte {position} of segment {base}"
