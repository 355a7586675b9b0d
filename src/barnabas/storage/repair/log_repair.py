"""Repairs a running broker's damaged logs: open ones in place, and the others before it opens them again.

A finding only says where to look. The repair reads that part again, so a failed read or a wrong index leads
to nothing. What it cannot repair stays as it is, is reported once, and is tried again with a growing pause.
"""

import logging
from collections.abc import Callable, Hashable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial

from barnabas.base.clock import Clock
from barnabas.base.errors import ApiError
from barnabas.storage import log_notes
from barnabas.storage.leader_epochs import LeaderEpochs
from barnabas.storage.loading.recovery import repair_advice
from barnabas.storage.loading.segment_check import (
    ScanRequest,
    SegmentScan,
    UnsupportedLogError,
    apply_scan,
    scan_segment,
)
from barnabas.storage.log import HOLE, WHOLE_LOG, Log
from barnabas.storage.log_manager import LogManager
from barnabas.storage.producer_state.states import ProducerStates
from barnabas.storage.quarantine import quarantine
from barnabas.storage.repair.ranges import (
    LogChangedError,
    Obstacle,
    RangeRepair,
    Stage,
    read_file,
    require_room,
)
from barnabas.storage.repair.replacement import PIECE_BYTES, Source, lacks_range
from barnabas.storage.repair.survey import LOG_START, Damage, Survey, missing
from barnabas.storage.repair.unopened import LOG_END, UnopenedRepair
from barnabas.storage.segment import LOG_SUFFIX, LogSegment
from barnabas.storage.segment_files import sync_files
from barnabas.storage.topic_partition import TopicPartition
from barnabas.storage.verifier import Verifier
from barnabas.system.disk import forget_cached
from barnabas.timing.steps import StepRunner, Steps, in_thread

log = logging.getLogger(__name__)

_QUIET_BYTES = 16 * 1024 * 1024
"""How far a survey goes on after a finding or a range. The scrub checks the rest of the segment."""

_PAUSE_MS_RANGE = 200, 300_000
_AT_ONCE_MAX = 4
_SECOND_CHANCES = 3
"""How often those who failed on a log try again, although its repair found nothing."""

_FREE_SHARE_TO_REFILL = 4
"""Segments may have been deleted to make room, so they return only if a quarter of the disk stays free."""


class Replicas:
    """What a repair needs from the cluster. This class is that of a standalone broker."""

    def peers(self, key: TopicPartition) -> Mapping[Hashable, Source]:  # noqa: ARG002
        """Return the other replicas that can be asked for a range."""
        return {}

    def are_all_running(self, key: TopicPartition) -> bool:  # noqa: ARG002
        """Whether `peers` returns every other replica."""
        return True

    def leader_start(self, key: TopicPartition) -> Steps[int | None]:  # noqa: ARG002
        """Return the leader's log start offset, if another broker leads and this replica is not in sync."""
        yield None
        return None

    def advice(self, root: str, key: TopicPartition) -> str:  # noqa: ARG002
        return repair_advice(root)


@dataclass(slots=True)
class _Progress:
    due_ms: int = 0
    pause_ms: int = 0
    reported: set[str] = field(default_factory=set)


class LogRepair:
    """Takes each damaged log through attempts at its repair. Call `start` whenever there may be one.

    Attributes:
        obstacles: what the last attempt left of each log that is still damaged. The list is empty for a log
            that does not open although it has no corrupt range.
        listeners: called after each attempt.
    """

    def __init__(
        self, logs: LogManager, clock: Clock, call_later: Callable[[int, Callable[[], None]], object]
    ) -> None:
        self.replicas = Replicas()
        self.obstacles: dict[TopicPartition, list[Obstacle]] = {}
        self.listeners: list[Callable[[TopicPartition], None]] = []
        self._running: set[TopicPartition] = set()
        self.steps = StepRunner(clock.monotonic_us, self._call_soon, logs.run_housekeeping)
        self._manager = logs
        self._logs = logs.registry
        self._now_ms = clock.monotonic_ms
        self._call_later = call_later
        self._progress: dict[TopicPartition, _Progress] = {}

    def _call_soon(self, call: Callable[[], None]) -> None:
        self._call_later(0, call)

    def start(self, key: TopicPartition | None = None) -> None:
        """Try a log again now, or every damaged log."""
        for one in self._progress if key is None else self._progress.keys() & {key}:
            self._progress[one].due_ms = self._progress[one].pause_ms = 0
        self._call_soon(self._begin_due)

    def _begin_due(self) -> None:
        damaged = self._logs.repairable()
        if not self._logs.config.repairs:
            for known in filter(None, map(self._logs.logs.get, damaged)):
                known.hole_is_final = True
            damaged = []
        for key in self._progress.keys() - {*damaged, *self._running}:
            del self._progress[key]
            self.obstacles.pop(key, None)
        for key in damaged:
            progress = self._progress.setdefault(key, _Progress())
            if (
                progress.due_ms <= self._now_ms()
                and key not in self._running
                and len(self._running) < _AT_ONCE_MAX
            ):
                self._running.add(key)
                self.steps.run(self._attempt(key, progress))

    def _attempt(self, key: TopicPartition, progress: _Progress) -> Steps[None]:
        progress.pause_ms = min(max(2 * progress.pause_ms, _PAUSE_MS_RANGE[0]), _PAUSE_MS_RANGE[1])
        known, left = self._logs.logs.get(key), None
        root = (known.directory if known else self._logs.directory_of_unopened(key)).path
        try:
            left = yield from self._repair_open(key, known) if known else self._repair_unopened(key)
        except LogChangedError:
            progress.pause_ms = 0
        except (ApiError, OSError) as error:
            log.warning("the repair of %s failed, and is tried again: %s", key, error)
        except Exception:
            log.exception("internal error in the repair of %s", key)
        self._running.discard(key)
        self.obstacles.pop(key, None)
        if left is not None and key in self._logs.damaged():
            self.obstacles[key] = left
            for obstacle in (one for one in left if f"{one.path} {one.damage}" not in progress.reported):
                progress.reported.add(f"{obstacle.path} {obstacle.damage}")
                log.error("%s is not repaired: %s; %s", key, obstacle, self.replicas.advice(root, key))
        progress.due_ms = self._now_ms() + progress.pause_ms
        self._call_later(progress.pause_ms, self._begin_due)
        self._call_soon(self._begin_due)
        for listener in self.listeners:
            listener(key)

    # Open logs

    def _repair_open(self, key: TopicPartition, known: Log) -> Steps[list[Obstacle]]:
        findings, repairs, reached = sorted(known.findings), known.repairs, (-1, 0)
        places = [(one.base_offset, None) for one in known.segments] if WHOLE_LOG in findings else []
        obstacles: dict[tuple[int, int], Obstacle] = {}
        cuts = known.durability.cuts
        for base_offset, position in [*places, *findings]:
            segment = known.segments.floor(base_offset)
            if segment is None or segment.base_offset != base_offset:
                continue
            ranges, path = self._ranges(key, known, segment), segment.path(LOG_SUFFIX)
            if position == HOLE:
                if obstacle := (yield from self._fill(known, segment, ranges)):
                    obstacles[base_offset, HOLE] = obstacle
                    yield from self._settle_hole(key, known, obstacle)
            elif position is None or not (places or (base_offset == reached[0] and position < reached[1])):
                found, end = yield from self._survey(known, segment, position, ranges)
                reached = base_offset, end
                for damage in found:
                    if obstacle := (yield from ranges.repair(path, damage)):
                        obstacles[base_offset, damage.position] = obstacle
                    else:
                        self._repaired(known, segment)
        if self._logs.logs.get(key) is not known or known.durability.cuts != cuts:
            raise LogChangedError
        if not obstacles and known.repairs == repairs:
            log.warning("%s was read again, and nothing is corrupt", key)
            known.repairs += known.repairs < _SECOND_CHANCES
        left = {place: f"{one.path}, {one.damage}" for place, one in obstacles.items()}
        # A finding near a range stays, or each failing fetch would report it as a new one.
        damaged = {base_offset for base_offset, _ in obstacles}
        self._logs.replace_findings(known, [at for at in findings if at[0] not in damaged], left)
        return list(obstacles.values())

    def _ranges(self, key: TopicPartition, known: Log, segment: LogSegment) -> RangeRepair:
        cuts, path, logs = known.durability.cuts, known.path, self._logs

        def is_current() -> bool:
            is_there = logs.logs.get(key) is known and known.segments.floor(segment.base_offset) is segment
            return is_there and known.directory.online and (cuts, path) == (known.durability.cuts, known.path)

        return RangeRepair(
            disk=known.directory.disk, directory=path, epochs=tuple(known.leader_epochs.entries),
            segment_bytes=known.config.segment_bytes, is_only_copy=logs.run is not None,
            is_compacted=known.config.compact or logs.checkpoints.was_compacted(key),
            log_start=known.log_start_offset, peers=self.replicas.peers(key), is_current=is_current,
        )  # fmt: skip

    def _survey(
        self, known: Log, segment: LogSegment, position: int | None, ranges: RangeRepair
    ) -> Steps[tuple[list[Damage], int]]:
        """Read the part around a position again, or else all. Return its ranges, and where it ends."""
        start, path, higher = 0, segment.path(LOG_SUFFIX), known.segments.higher(segment.base_offset)
        with suppress(ApiError, OSError):
            for _ in range(2 * bool(position)):  # the batch before the finding may be the wrong one
                start = segment.index_at_position(start or position or 0).position_before(
                    start or position or 0
                )
                position = position if start else 0
        limit, size = known.log_end_offset if higher is None else higher.base_offset, segment.size
        until = size if position is None else max(position, start) + _QUIET_BYTES
        while True:
            verifier = Verifier(
                partial(read_file, ranges.disk, path), size, position=start, next_offset=segment.base_offset,
                limit=limit, epochs=ranges.epochs if known.epochs_fit else (),
            )  # fmt: skip
            survey = Survey(verifier, end_offset=limit, has_gaps=ranges.is_compacted)
            yield from in_thread(partial(forget_cached, ranges.disk, path, start, PIECE_BYTES))
            batches = iter(survey)
            while (yield from in_thread(partial(_advance, verifier, batches))):
                ranges.require_current()
                if verifier.position >= max([until, *(one.end + _QUIET_BYTES for one in survey.damage[-1:])]):
                    break
            ranges.require_current()
            if not (start and survey.damage and survey.damage[0].position == start):
                break
            start = 0  # nothing shows which offset is due there
        if not survey.epochs_fit:
            known.doubt_epochs()
        return survey.damage, verifier.position

    def _repaired(self, known: Log, segment: LogSegment) -> None:
        known.repairs += 1
        segment.indexes_rebuilt, segment.first_timestamp = False, None
        self._logs.note_repair(known)
        self._manager.scrub.check_soon(known, segment.base_offset, again=True)

    def _fill(self, known: Log, empty: LogSegment, ranges: RangeRepair) -> Steps[Obstacle | None]:
        """Take from other replicas the segments that are missing at the start of a log."""
        higher, path = known.segments.higher(empty.base_offset), empty.path(LOG_SUFFIX)
        if higher is None or (empty.size and not ranges.is_compacted):
            return None
        if known.hole_end() <= known.log_start_offset:
            return None
        hole = missing(0, known.log_start_offset, known.hole_end(), LOG_START)
        offsets = higher.base_offset - known.log_start_offset
        try:
            size = known.size * offsets // max(1, known.log_end_offset - higher.base_offset)
            require_room(ranges.disk, known.path, size, _FREE_SHARE_TO_REFILL)
        except OSError as error:
            return Obstacle(
                path=path, damage=hole, reason=error.strerror or "", holders=set(ranges.peers or ())
            )
        install = None if ranges.is_compacted else partial(self._adopt, known, empty, ranges)
        return (yield from ranges.repair(path, hole, install, _FREE_SHARE_TO_REFILL))

    def _settle_hole(self, key: TopicPartition, known: Log, hole: Obstacle) -> Steps[None]:
        """Let followers copy the gap once every other replica has said that it lacks those offsets too."""
        is_final, stop = self.replicas.are_all_running(key), hole.damage.next_offset or 0
        for name, source in self.replicas.peers(key).items():
            if (yield from lacks_range(source, hole.damage.first_offset, stop)):
                hole.holders.discard(name)
            else:
                is_final = False
        known.hole_is_final |= is_final
        if not known.hole_is_final:
            hole.reason += "; until all replicas are known to lack them, no follower can fetch across the gap"

    def _adopt(self, known: Log, empty: LogSegment, ranges: RangeRepair, stage: Stage) -> Steps[None]:
        """Put staged segments in the place of an empty one, with their indexes."""
        disk, path, scans = ranges.disk, known.path, {}
        for base_offset, staged in stage.files.items():
            request = ScanRequest(
                disk, staged, base_offset, disk.size(staged), empty.index_interval_bytes, None
            )
            scans[base_offset] = yield from in_thread(partial(_scan, request))
        yield from in_thread(partial(log_notes.mark, disk, path, log_notes.SUSPECT_FILE))
        ranges.require_current()
        known.end_cleaning()
        known.watch.notify()
        try:
            empty.abandon()
            for base_offset in reversed(scans):
                disk.rename(stage.files[base_offset], f"{path}/{base_offset:020d}{LOG_SUFFIX}")
            if empty.base_offset not in scans:
                known.delete_segment(empty, with_snapshot=False)
            producers, added = ProducerStates(disk, path, known.producers.expiration_ms), []
            for base_offset, scan in scans.items():
                added.append(segment := known.segment_factory.existing(base_offset, known.config))
                apply_scan(segment, scan, LeaderEpochs(""), producers)
                segment.mark_sealed()
                known.segments.add(segment)
                log_notes.add_segment(disk, segment, scan.next_offset)
        except OSError as error:
            raise known.directory.failed(error, f"repairing {known.name}") from error
        self._repaired(known, added[0])
        yield from in_thread(partial(sync_files, disk, [one for new in added for one in new.index_paths()]))
        yield from in_thread(partial(disk.sync_dir, path))
        disk.unlink(f"{path}/{log_notes.SUSPECT_FILE}")

    # Logs that startup could not open

    def _repair_unopened(self, key: TopicPartition) -> Steps[list[Obstacle]]:
        logs, directory = self._logs, self._logs.directory_of_unopened(key)
        disk, path, record = directory.disk, f"{directory.path}/{key}", logs.damaged_unopened[key]

        def is_current() -> bool:
            return logs.damaged_unopened.get(key) is record and directory.online

        leader_start = yield from self.replicas.leader_start(key)
        config, evidence = self._manager.config_for(key.topic), record.evidence
        if not is_current():
            raise LogChangedError
        expired_to = min(leader_start or 0, evidence.known_end or 0)
        evidence = record.evidence = replace(evidence, log_start=max(evidence.log_start, expired_to))
        attempt = UnopenedRepair(disk, path, evidence, record.scanned_from)
        attempt.delete_before(expired_to)
        yield from attempt.run(
            config.segment_bytes, is_only_copy=False, peers=self.replicas.peers(key), is_current=is_current
        )
        record.scanned_from = attempt.scanned_from
        left = attempt.obstacles
        if leader_start is not None and [one.damage.kind for one in left] == [LOG_END]:
            evidence = replace(evidence, known_end=left[0].damage.first_offset, high_watermark=0)
            yield from self._give_up_end(key, left.pop(), attempt.ranges)
        if left:
            return left
        attempt.ranges.require_current()
        record.evidence, opening = evidence, logs.opening_of(directory, key, path, config, evidence=evidence)
        opening.sound_below, opening.keeps_start = record.scanned_from, True
        try:
            opening.prepare()
            scans = {}
            for request in opening.to_scan:
                scans[request] = yield from in_thread(partial(_scan, request))
                attempt.ranges.require_current()
            logs.adopt_repaired(key, opening.finish(scans.__getitem__).log)
        except UnsupportedLogError as error:
            logs.unopened[key] = str(error)
        return []

    def _give_up_end(self, key: TopicPartition, end: Obstacle, ranges: RangeRepair) -> Steps[None]:
        """Let a replica continue before its corrupt or missing end, which it then fetches as usual."""
        disk, damage = ranges.disk, end.damage
        yield from in_thread(partial(log_notes.mark, disk, ranges.directory, log_notes.COPYING_FILE))
        ranges.require_current()
        self._logs.copying.add(key)
        if damage.end > damage.position:
            yield from in_thread(partial(quarantine, disk, end.path, damage.position))
            self._logs.quarantined.add(key)
            yield from ranges.cut(end.path, damage.position)
        log.warning("%s: %s; it fetches them from its leader, and cannot lead until then", end.path, damage)


def _advance(verifier: Verifier, batches: Iterator[object]) -> bool:
    """Survey about a piece; return whether any batches are left."""
    until = verifier.position + PIECE_BYTES
    return any(verifier.position >= until for _ in batches)


def _scan(request: ScanRequest) -> SegmentScan:
    return scan_segment(request, lambda _: None)
