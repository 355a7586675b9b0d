"""Finds and opens the logs of one directory at startup.

`recovery.py` opens each log. One that cannot be opened is left untouched, and the others continue. Deleted
directories are queued for removal. Stray, future and foreign ones are skipped, as is `__cluster_metadata-0`,
which belongs to the metadata layer.
"""

import logging
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial

from barnabas.base.timeline import Timeline
from barnabas.base.uuids import uuid_text
from barnabas.storage import quarantine
from barnabas.storage.checkpoints import directory_checkpoints
from barnabas.storage.checkpoints.checkpoint_file import recovery_start
from barnabas.storage.deletions import PendingDeletions
from barnabas.storage.letter_case import TopicNameFor, as_in_metadata
from barnabas.storage.loading.evidence import DirectoryEvidence
from barnabas.storage.loading.recovery import CorruptLogError, OpeningLog, OpenResult, Scan, repair_advice
from barnabas.storage.loading.scans import LogScans, RecoveryProgress
from barnabas.storage.loading.segment_check import (
    OldFormatError,
    ScanRequest,
    UnsupportedLogError,
    scan_segment,
)
from barnabas.storage.loading.verdict import Evidence
from barnabas.storage.log import Log
from barnabas.storage.log_config import LogConfig
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.notes import damage_marks
from barnabas.storage.optional_writes import warning_on_failure
from barnabas.storage.partition_directory import (
    DELETE_SUFFIX,
    FUTURE_SUFFIX,
    STRAY_SUFFIX,
    VOLUME_DIRECTORIES,
    parse_name,
)
from barnabas.storage.repair.condition import Condition, State
from barnabas.storage.segment_cache import SegmentCache
from barnabas.storage.topic_partition import TopicPartition
from barnabas.timing.steps import StepRunner

log = logging.getLogger(__name__)

METADATA_PARTITION = TopicPartition("__cluster_metadata", 0)


class LogManagerError(Exception):
    """The log directories cannot be used; for example, one is locked or all have failed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class OnlyCopy:
    """What a standalone broker knows about its logs, which no other replica can replace.

    Attributes:
        last_run, run: the broker epochs of the previous startup and of this one.
        had_log: whether a partition is in the metadata. Its checkpoint entries are then its own.
        deleted_topic_ids: the topics whose logs may be left from an interrupted deletion.
    """

    last_run: int | None
    run: int
    had_log: Callable[[TopicPartition], bool]
    deleted_topic_ids: Collection[bytes]


@dataclass(frozen=True, slots=True, kw_only=True)
class LogOpening:
    """The settings and services for opening logs.

    Attributes:
        random_below: draws the segment jitter.
        recovery_threads: per directory.
        logs_move: there are other directories, from which a log may just have moved.
        topic_id_for: returns a topic's id, NULL_UUID if the metadata lacks it, or None without metadata.
        only_copy: None in a cluster.
        repairs: restore what a standalone log's own files prove. In a cluster, the running broker repairs.
        roots: all log directories.
        foreign_roots: those that another broker may have used last.
    """

    config_for: Callable[[str], LogConfig]
    clock: Timeline
    cache: SegmentCache
    deletions: PendingDeletions
    random_below: Callable[[int], int]
    producer_expiration_ms: int
    recovery_threads: int = 1
    logs_move: bool = False
    topic_id_for: Callable[[str], bytes | None] = lambda _: None
    topic_name_for: TopicNameFor = lambda _: None
    only_copy: OnlyCopy | None = None
    repairs: bool = True
    roots: Sequence[str] = ()
    foreign_roots: Collection[str] = ()


@dataclass(slots=True)
class LoadedDirectory:
    """The result of loading a directory.

    Attributes:
        conditions: of the logs that are damaged, or could not be opened.
        unopened_starts: the checkpointed start offsets of the logs that could not be opened, or None.
        unopened_points, unopened_marks: their checkpointed recovery points and high watermarks.
        high_watermarks, cleaner_offsets: as checkpointed.
        recovery_points_lowered: a checkpointed recovery point is too high for its log.
        log_starts_lowered: a log starts before its checkpointed start offset.
        misfits: logs that are damaged, or end past their recovery point after a clean shutdown.
        quarantined: logs with quarantine files.
        recovery_points_unknown: their checkpoint is missing or corrupt.
        checkpointed: the partitions that any checkpoint names.
    """

    logs: dict[TopicPartition, Log] = field(default_factory=dict)
    conditions: dict[TopicPartition, Condition] = field(default_factory=dict)
    unopened_starts: dict[TopicPartition, int | None] = field(default_factory=dict)
    unopened_marks: dict[TopicPartition, int] = field(default_factory=dict)
    unopened_points: dict[TopicPartition, int] = field(default_factory=dict)
    high_watermarks: dict[tuple[str, int], int] = field(default_factory=dict)
    misfits: set[TopicPartition] = field(default_factory=set)
    quarantined: set[TopicPartition] = field(default_factory=set)
    recovery_points_lowered: bool = False
    log_starts_lowered: bool = False
    recovery_points_unknown: bool = False
    checkpointed: set[TopicPartition] = field(default_factory=set)
    cleaner_offsets: Mapping[TopicPartition, int] = field(default_factory=dict)


class DirectoryLoading:
    """Opens and recovers the logs of one log directory: call `prepare`, `finish`, and always `close`.

    The two steps let several directories recover in parallel.

    Args:
        loaded: receives the result. After an error it has the logs opened so far.

    Attributes:
        was_clean: the directory had a clean shutdown marker.
    """

    __slots__ = (
        "_directory", "_evidence", "_moving", "_opening", "_openings", "_progress", "_scans", "loaded",
        "was_clean",
    )  # fmt: skip

    def __init__(
        self,
        directory: LogDirectory,
        loaded: LoadedDirectory,
        opening: LogOpening,
        progress: RecoveryProgress,
    ) -> None:
        self.loaded = loaded
        self._directory = directory
        self._opening = opening
        self._progress = progress
        self._openings: list[tuple[TopicPartition, OpeningLog]] = []
        self._scans: LogScans | None = None
        self._evidence: DirectoryEvidence
        self._moving: set[TopicPartition | None] = set()  # have a -future directory
        self.was_clean = False

    def prepare(self, seen: dict[TopicPartition, str]) -> None:
        """Remove the clean shutdown marker, list every log, and start the recovery scans.

        Args:
            seen: the directory of each log prepared so far; updated.

        Raises:
            LogManagerError: a log is in two directories.
            OSError, ApiError: the directory failed.
        """
        directory, loaded, opening = self._directory, self.loaded, self._opening
        disk, root = directory.disk, directory.path
        evidence = self._evidence = DirectoryEvidence.read(
            directory, logs_move=opening.logs_move, is_foreign=root in opening.foreign_roots
        )
        self.was_clean = directory_checkpoints.take_clean_marker(directory)
        loaded.recovery_points_unknown = evidence.recovery_points is None
        loaded.cleaner_offsets = evidence.cleaner_offsets
        loaded.checkpointed = {
            *(evidence.recovery_points or ()),
            *evidence.log_starts,
            *evidence.high_watermarks,
        }
        topic, config = "", opening.config_for("")
        for name in disk.list_dir(root):
            key = parse_name(name)
            if key is None:
                _skip_entry(directory, name, opening)
                if name.endswith(FUTURE_SUFFIX):
                    self._moving.add(parse_name(name.rpartition(".")[0]))
            if key is None or key == METADATA_PARTITION:
                continue
            try:
                names = disk.list_dir(f"{root}/{name}")
            except NotADirectoryError:
                continue
            if directory.ignores_case:
                key = as_in_metadata(disk, root, key, opening.topic_name_for)
            if key.topic != topic:
                topic, config = key.topic, opening.config_for(key.topic)
            if key in seen:
                raise LogManagerError(f"{key} is in {root} and in {seen[key]}; move the outdated one away")
            seen[key] = root
            self._prepare_log(key, f"{root}/{name}", names, config)
        requests = [request for _, each in self._openings for request in each.to_scan]
        self._scans = LogScans(requests, opening.recovery_threads, self._progress)
        self._log_recovery_start(requests)

    def _prepare_log(self, key: TopicPartition, path: str, names: list[str], config: LogConfig) -> None:
        opening, only_copy = self._opening, self._opening.only_copy
        if damage_marks.COPYING_FILE in names:
            self.loaded.conditions[key] = Condition(state=State.COPYING, is_copy=True)
        if any(name.endswith(quarantine.SUFFIX) for name in names):
            self.loaded.quarantined.add(key)
        expected = opening.topic_id_for(key.topic)
        log_opening = self._opening_of(key, path, config, self._evidence.of(key, config), names)
        try:
            log_opening.prepare()
        except UnsupportedLogError as error:
            self._mark_unopened(key, error)
            return
        stored = log_opening.stored_topic_id
        if (
            only_copy is not None
            and stored is not None
            and stored != expected
            and stored not in only_copy.deleted_topic_ids
            and only_copy.had_log(key)
            and log_opening.has_offsets
        ):
            reason = (
                f"{path} has the topic id {uuid_text(stored)}, which is not that of {key.topic}; move it "
                f"away, and put the right directory there or else {repair_advice(self._directory.path)}"
            )
            self._mark_unopened(key, CorruptLogError(reason))
            return
        self._openings.append((key, log_opening))
        self._progress.add_log(self._directory.path, log_opening.to_scan)

    def _opening_of(
        self, key: TopicPartition, path: str, config: LogConfig, evidence: Evidence, names: list[str]
    ) -> OpeningLog:
        opening, only_copy = self._opening, self._opening.only_copy
        log_opening = OpeningLog(
            directory=self._directory, path=path, topic=key.topic, partition=key.partition, config=config,
            clock=opening.clock, cache=opening.cache, deletions=opening.deletions, names=names,
            random_below=opening.random_below, producer_expiration_ms=opening.producer_expiration_ms,
            evidence=evidence, expected_topic_id=opening.topic_id_for(key.topic),
            last_run=only_copy.last_run if only_copy else None, run=only_copy.run if only_copy else None,
        )  # fmt: skip
        log_opening.keeps_start = only_copy is None
        return log_opening

    def _open(self, key: TopicPartition, log_opening: OpeningLog, scan: Scan) -> OpenResult:
        """Finish opening a log. A damaged one opens again if its own files repair it, and no replica can."""
        opening = self._opening
        try:
            return log_opening.finish(scan)
        except OldFormatError:
            if log_opening.has_met_old_format or not log_opening.evidence.log_start:
                raise
            again = self._another_attempt(key, log_opening)
            again.has_met_old_format = True  # those messages may be deleted ones
            again.prepare()
            return self._open(key, again, partial(scan_segment, progress=self._keep_alive))
        except CorruptLogError as error:
            scanned_from = log_opening.to_scan[0].base_offset if log_opening.to_scan else 0
            if opening.only_copy is not None and opening.repairs:
                return self._repair(key, log_opening, scanned_from, error)
            stored = log_opening.stored_topic_id
            if opening.only_copy is None and stored and opening.topic_id_for(key.topic) in (None, stored):
                condition = self.loaded.conditions.setdefault(key, Condition())
                condition.state, condition.evidence = State.CLOSED, log_opening.evidence
                condition.scanned_from = scanned_from
            raise

    def _another_attempt(self, key: TopicPartition, failed: OpeningLog) -> OpeningLog:
        config, names = self._opening.config_for(key.topic), self._directory.disk.list_dir(failed.path)
        return self._opening_of(key, failed.path, config, failed.evidence, names)

    def _repair(
        self, key: TopicPartition, failed: OpeningLog, scanned_from: int, error: CorruptLogError
    ) -> OpenResult:
        from barnabas.storage.repair.ranges import doctor_advice  # noqa: PLC0415 - rarely needed
        from barnabas.storage.repair.unopened import UnopenedRepair  # noqa: PLC0415

        disk, config = self._directory.disk, self._opening.config_for(key.topic)
        attempt = UnopenedRepair(disk, failed.path, failed.evidence, scanned_from)
        attempt.progress = self._keep_alive
        with warning_on_failure(f"repair {failed.path}"):  # the log stays as damaged as it was
            StepRunner().run(attempt.run(config.segment_bytes, is_only_copy=True, peers=None))
        if attempt.repaired:
            self.loaded.quarantined.add(key)
        if left := attempt.obstacles:
            roots = self._opening.roots or [self._directory.path]
            advice = doctor_advice(roots, left, key, may_be_remote=config.remote_storage_enable)
            raise CorruptLogError(f"{error.reason}; not repaired: {left[0]}", advice) from error
        if not attempt.repaired:
            raise error
        again = self._another_attempt(key, failed)
        again.sound_below = attempt.scanned_from
        again.prepare()
        return again.finish(partial(scan_segment, progress=self._keep_alive))

    def _keep_alive(self, _position: int) -> None:
        self._progress.on_progress(self._progress)

    def find_missing(
        self, seen: Collection[TopicPartition], all_loadings: Sequence[DirectoryLoading]
    ) -> None:
        """Keep offline the only copies that had synced records and are in none of the directories."""
        only_copy, root = self._opening.only_copy, self._directory.path
        for key, point in (self._evidence.recovery_points or {}).items() if only_copy else ():
            is_moving = any(key in other._moving for other in all_loadings)
            if point > 0 and key not in seen and not is_moving and only_copy and only_copy.had_log(key):
                from barnabas.storage.repair.ranges import IN_REMOTE_TIER, doctor_command  # noqa: PLC0415

                reason = f"{root}/{key} is missing, although it was synced up to offset {point}; put it back"
                if self._opening.config_for(key.topic).remote_storage_enable:
                    reason += f", or repair its records: {IN_REMOTE_TIER}"
                else:
                    command = doctor_command(self._opening.roots or [root], "drop-batches", key)
                    reason += f", or {command} to do without it"
                self._mark_unopened(key, CorruptLogError(reason))

    def _log_recovery_start(self, requests: Sequence[ScanRequest]) -> None:
        to_check = sum(request.size for request in requests)
        if to_check:
            log.info(
                "%s %s: recovering %d of its %d logs from their recovery points, %d segments, %.0f MB",
                self._directory.path, "needs a check" if self.was_clean else "had an unclean shutdown",
                sum(bool(each.to_scan) for _, each in self._openings),
                len(self._openings), len(requests), to_check / 1e6,
            )  # fmt: skip

    def finish(self) -> None:
        """Apply the recovery scans and open the logs. Unreadable ones are in `loaded.conditions`.

        Raises:
            OSError, ApiError: the directory failed.
        """
        loaded, root = self.loaded, self._directory.path
        scans = self._scans
        assert scans is not None, "not prepared"
        cut_logs = cut_bytes = 0
        evidence = self._evidence
        for key, log_opening in self._openings:
            try:
                opened, truncated_bytes, _ = self._open(key, log_opening, scans.scan)
            except UnsupportedLogError as error:
                self._mark_unopened(key, error)
                continue
            finally:
                self._progress.log_done(root, log_opening.to_scan)
            loaded.logs[key] = opened
            if log_opening.problem and not log_opening.keeps_start:
                loaded.conditions[key] = Condition(reason=log_opening.problem)
            if key in evidence.high_watermarks:
                loaded.high_watermarks[key] = evidence.high_watermarks[key]
            recovery_point = (evidence.recovery_points or {}).get(key, 0)
            if recovery_point and self.was_clean and opened.log_end_offset != recovery_point:
                loaded.misfits.add(key)
            # The active segment's indexes are not synced, and after a roll, recovery would trust them.
            is_at_end = recovery_start(recovery_point) >= opened.log_end_offset
            if opened.recovery_point < recovery_point or (
                is_at_end and opened.segments.active.size and not opened.is_idle
            ):
                loaded.recovery_points_lowered = True
            if opened.log_start_offset < evidence.log_starts.get(key, 0):
                loaded.log_starts_lowered = True
            if log_opening.has_lowered_start and key in loaded.cleaner_offsets:
                loaded.cleaner_offsets = {**loaded.cleaner_offsets, key: opened.log_start_offset}
            if truncated_bytes or log_opening.has_unwanted_segments:
                loaded.quarantined.add(key)
            cut_logs += truncated_bytes > 0
            cut_bytes += truncated_bytes
        if cut_logs:
            log.info("%s: truncated %d bytes from %d logs", root, cut_bytes, cut_logs)

    def close(self) -> None:
        if self._scans is not None:
            self._scans.close()

    def _mark_unopened(self, key: TopicPartition, error: UnsupportedLogError) -> None:
        # The log is left untouched, and its partition returns KAFKA_STORAGE_ERROR.
        condition = self.loaded.conditions.setdefault(key, Condition())
        condition.state = State.CLOSED if condition.state is State.CLOSED else State.REFUSED
        condition.reason = str(error)
        if isinstance(error, CorruptLogError) and self._opening.only_copy is None and self._opening.repairs:
            condition.reason = error.reason  # the advice depends on the other replicas
        log.error("%s cannot be opened: %s", key, condition.reason)
        self.loaded.unopened_starts[key] = self._evidence.log_starts.get(key)
        if recovery_point := (self._evidence.recovery_points or {}).get(key):
            self.loaded.unopened_points[key] = recovery_point
        if key in self._evidence.high_watermarks:
            self.loaded.unopened_marks[key] = self._evidence.high_watermarks[key]
        if isinstance(error, CorruptLogError):
            self.loaded.misfits.add(key)


def _skip_entry(directory: LogDirectory, name: str, opening: LogOpening) -> None:
    path = f"{directory.path}/{name}"
    if not directory.disk.is_dir(path):
        return
    if name.endswith(DELETE_SUFFIX):
        opening.deletions.add(path, opening.clock.monotonic_ms())
    elif not name.endswith((STRAY_SUFFIX, FUTURE_SUFFIX)):
        level = logging.INFO if name in VOLUME_DIRECTORIES else logging.WARNING
        log.log(level, "%s is not a partition and is ignored; Apache Kafka would not start on it", path)
