"""Repairs a running broker's damaged logs: open ones in place, and closed ones before it opens them again.

A finding only says where to look. The repair reads that part again, so a failed read or a wrong index leads
to nothing. What it cannot repair stays as it is, is reported once, and is tried again with a growing pause.

Whole segments never join an open log. It is closed for them and then recovered as at startup, because the
transaction indexes and the producer state of all later segments depend on their batches.
"""

import errno
import logging
from collections.abc import Callable, Hashable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial

from barnabas.base.clock import Clock
from barnabas.base.errors import ApiError
from barnabas.base.retries import next_backoff
from barnabas.storage.epoch_after import epoch_after
from barnabas.storage.loading.evidence import with_own_evidence
from barnabas.storage.loading.segment_check import UnsupportedLogError, scan_segment
from barnabas.storage.log import Log
from barnabas.storage.log_damage import HOLE, WHOLE_LOG
from barnabas.storage.log_manager import LogManager
from barnabas.storage.notes import damage_marks
from barnabas.storage.old_formats import OLD_FORMAT
from barnabas.storage.repair import write_back
from barnabas.storage.repair.condition import Condition, State
from barnabas.storage.repair.epoch_before import epoch_before
from barnabas.storage.repair.ranges import (
    NO_ROOM,
    LogChangedError,
    RangeRepair,
    Stage,
    doctor_advice,
    read_file,
    require_room,
)
from barnabas.storage.repair.replacement import PIECE_BYTES, Source
from barnabas.storage.repair.survey import LOG_START, Damage, Survey, missing
from barnabas.storage.repair.unopened import UnopenedRepair
from barnabas.storage.segment import LOG_SUFFIX, LogSegment, file_stem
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


class Replicas:
    """What a repair needs from the cluster. This class is that of a standalone broker."""

    def peers(self, key: TopicPartition) -> Mapping[Hashable, Source]:  # noqa: ARG002
        """Return the other replicas that can be asked for a range."""
        return {}

    def can_spare(self, key: TopicPartition) -> bool:  # noqa: ARG002
        """Whether other replicas can serve the partition while this one is closed."""
        return True

    def stop_serving(self, key: TopicPartition, reason: str) -> None:
        """Take a replica offline, so that its log can be closed."""

    def examine(self, key: TopicPartition, condition: Condition) -> Steps[str | None]:  # noqa: ARG002
        """Find out which other replicas are intact. Return the advice; None if all lack the ranges."""
        yield None
        return None


class LogRepair:
    """Takes each damaged log through attempts at its repair. Call `start` whenever there may be one.

    Attributes:
        listeners: called after each attempt.
    """

    def __init__(
        self, logs: LogManager, clock: Clock, call_later: Callable[[int, Callable[[], None]], object]
    ) -> None:
        self.replicas = Replicas()
        self.listeners: list[Callable[[TopicPartition], None]] = []
        self.steps = StepRunner(clock.monotonic_us, self._call_soon, logs.run_housekeeping)
        self._manager = logs
        self._logs = logs.registry
        self._now_ms = clock.monotonic_ms
        self._call_later = call_later

    def _call_soon(self, call: Callable[[], None]) -> None:
        self._call_later(0, call)

    def start(self, key: TopicPartition | None = None) -> None:
        """Try a log again now, or every damaged log."""
        conditions = self._logs.damaged.conditions
        for one in conditions if key is None else conditions.keys() & {key}:
            conditions[one].due_ms = conditions[one].pause_ms = 0
        self._call_soon(self._begin_due)

    def _begin_due(self) -> None:
        logs = self._logs
        room = _AT_ONCE_MAX - sum(one.is_busy for one in logs.damaged.conditions.values())
        for key in logs.damaged.repairable():
            condition = logs.damaged.conditions[key]
            is_allowed = logs.config.repairs
            if not is_allowed and condition.is_open:
                logs.logs[key].damage_record().hole_is_final = True
                is_allowed = logs.logs[key].segments.active.needs_write_back()
            if is_allowed and room and not condition.is_busy and condition.due_ms <= self._now_ms():
                condition.is_busy, room = True, room - 1
                self.steps.run(self._attempt(key, condition))

    def _attempt(self, key: TopicPartition, condition: Condition) -> Steps[None]:
        condition.pause_ms = next_backoff(condition.pause_ms, *_PAUSE_MS_RANGE)
        try:
            if condition.is_open:
                condition.left = yield from self._repair_open(key, self._logs.logs[key])
            elif condition.state is State.CLOSED:
                condition.left = yield from self._repair_closed(key, condition)
            if condition.left or not condition.is_open:
                yield from self._report(key, condition)
        except LogChangedError:
            condition.pause_ms = 0
        except (ApiError, OSError) as error:
            log.warning("the repair of %s failed, and is tried again: %s", key, error)
        except Exception:
            log.exception("internal error in the repair of %s; please report this", key)
        condition.is_busy, condition.due_ms = False, self._now_ms() + condition.pause_ms
        self._call_later(condition.pause_ms, self._begin_due)
        self._call_soon(self._begin_due)
        for listener in self.listeners:
            listener(key)
        self._logs.damaged.forget_if_sound(key)

    def _report(self, key: TopicPartition, condition: Condition) -> Steps[None]:
        advice = yield from self.replicas.examine(key, condition)
        if any(one.kind == OLD_FORMAT for one in condition.left):
            advice = ""  # no copy of such records can be fetched
        advice = self._logs.damaged.advice_to_keep_running() or advice or self._doctor_advice(key, condition)
        places = {} if condition.left else {advice: condition.reason}
        for one in condition.left:
            responses = condition.responses.get(one, [])
            places[f"{one.path} {one.position} {responses} {advice}"] = "; ".join([str(one), *responses])
        if new := [what for place, what in places.items() if place not in condition.reported]:
            new[-1] += f"; {advice}"
        for what in new:
            log.error("%s is not repaired: %s", key, what)
        condition.reported = set(places)

    def _doctor_advice(self, key: TopicPartition, condition: Condition) -> str:
        is_tiered = may_be_remote = self._manager.config_for(key.topic).remote_storage_enable
        if (known := self._logs.logs.get(key)) is not None and known.remote is not None:
            may_be_remote = any(known.remote.may_have(one.offsets) for one in condition.left)
        return doctor_advice(
            [one.path for one in self._logs.directories], condition.left, key,
            has_copies=is_tiered or bool(condition.responses), may_be_remote=may_be_remote,
        )  # fmt: skip

    # Open logs

    def _repair_open(self, key: TopicPartition, known: Log) -> Steps[list[Damage]]:
        active = known.segments.active
        # Another finding may have begun this attempt, and only the report stops appends.
        if (active.has_descriptor or not active.size) and known.report_if_removed(active):
            return (yield from self._write_back(key, known))
        record = known.damage_record()
        if record.has_corrupt_aborts:
            record.has_corrupt_aborts = False
            self._manager.scrub.check_aborts_soon(known)
        findings, repairs, reached = sorted(record.findings), record.repairs, (-1, 0)
        places = [(one.base_offset, None) for one in known.segments] if WHOLE_LOG in findings else []
        left: dict[tuple[int, int], Damage] = {}
        cuts = known.durability.cuts
        for base_offset, position in [*places, *findings]:
            segment = known.segments.floor(base_offset)
            if segment is None or segment.base_offset != base_offset:
                continue
            ranges, path = self._ranges(key, known, segment), segment.path(LOG_SUFFIX)
            if position == HOLE or not ranges.disk.exists(path):
                is_hole = position == HOLE
                if rest := (yield from self._refill(key, known, segment, ranges, is_hole=is_hole)):
                    left[base_offset, HOLE * is_hole] = rest
            elif position is None or not (places or (base_offset == reached[0] and position < reached[1])):
                found, end = yield from self._survey(known, segment, position, ranges)
                reached = base_offset, end
                for damage in found:
                    if rest := (yield from ranges.repair(path, damage)):
                        left[base_offset, damage.position] = rest
                    else:
                        record.repairs += 1
                        segment.indexes_rebuilt, segment.first_timestamp = False, None
                        segment.verified.forget()
                        self._logs.damaged.note_repair(known)
                        self._manager.scrub.check_soon(known, base_offset, again=True)
        if self._logs.logs.get(key) is not known or known.durability.cuts != cuts:
            raise LogChangedError
        if not left and record.repairs == repairs:
            log.warning("%s was read again, and nothing is corrupt", key)
            record.repairs += record.repairs < _SECOND_CHANCES
        # A finding near a range stays, or each failing fetch would report it as a new one.
        damaged = {base_offset for base_offset, _ in left}
        examined = [at for at in findings if at[0] not in damaged]
        self._logs.damaged.replace_findings(known, examined, {at: str(one) for at, one in left.items()})
        record.lost_offsets = [one.offsets for one in left.values() if not (one.patches or one.has_batches)]
        return list(left.values())

    def _write_back(self, key: TopicPartition, known: Log) -> Steps[list[Damage]]:
        """Return the active segment's range if that fails. Any other finding waits for the next attempt."""
        active = known.segments.active
        ranges, staged = self._ranges(key, known, active), write_back.copy_path(active)
        try:
            yield from write_back.write_back(known, ranges.require_current)
        except (OSError, LogChangedError) as error:
            with suppress(OSError):
                yield from in_thread(partial(ranges.disk.unlink, staged))
            ranges.require_current()
            if not active.is_removed():
                raise
            lost = missing(
                0, max(active.base_offset, known.log_start_offset), known.log_end_offset, "offset-gap"
            )
            reason = f"writes are refused until it is written back, which failed: {error}"
            return [replace(lost, path=active.path(LOG_SUFFIX), reason=reason)]
        ranges.require_current()
        known.damage_record().repairs += 1
        self._logs.damaged.note_repair(known)
        self._manager.scrub.check_soon(known, active.base_offset, again=True)
        found, _ = yield from self._survey(known, active, 0, ranges)
        if not found:  # the removal shares its place with any corruption of the first batch
            self._logs.damaged.replace_findings(known, [(active.base_offset, 0)], {})
        return []

    def _ranges(self, key: TopicPartition, known: Log, segment: LogSegment) -> RangeRepair:
        cuts, moves, path, logs = known.durability.cuts, known.moves, known.path, self._logs

        def is_current() -> bool:
            is_there = logs.logs.get(key) is known and known.segments.floor(segment.base_offset) is segment
            is_unchanged = (cuts, moves) == (known.durability.cuts, known.moves)
            return is_there and is_unchanged and known.directory.online

        return RangeRepair(
            disk=known.directory.disk, directory=path, epochs=tuple(known.leader_epochs.entries),
            segment_bytes=known.config.segment_bytes, is_only_copy=logs.run_number is not None,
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
                limit=limit, epochs=ranges.epochs if known.damage_record().epochs_fit else (),
            )  # fmt: skip
            survey = Survey(
                verifier,
                end_offset=limit,
                has_gaps=ranges.is_compacted,
                epoch_before=epoch_before(known, segment),
                epoch_after=epoch_after(known, segment),
            )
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

    def _refill(
        self, key: TopicPartition, known: Log, segment: LogSegment, ranges: RangeRepair, *, is_hole: bool
    ) -> Steps[Damage | None]:
        """Take from other replicas a removed segment, or those for which an empty first one stands."""
        higher, path = known.segments.higher(segment.base_offset), segment.path(LOG_SUFFIX)
        first = max(segment.base_offset, known.log_start_offset)
        end = (
            known.damage_record().hole_end()
            if is_hole
            else higher.base_offset
            if higher
            else known.log_end_offset
        )
        if segment.needs_write_back():
            raise LogChangedError  # removed during this attempt
        if end <= first:
            if higher is None and segment.is_removed():
                known.roll()  # it has no record left to serve
            return None
        lost = missing(0, first, end, LOG_START if is_hole else "offset-gap")
        if higher is None and first == segment.base_offset and ranges.peers:
            return (yield from ranges.repair(path, lost, partial(_install_active, known, segment, ranges)))
        if ranges.is_compacted or higher is None:
            return replace(lost, path=path, reason="only closed segments of an uncompacted log are put back")
        size = segment.size or known.size * (end - first) // max(1, known.log_end_offset - end)
        if obstacle := self._obstacle_to_refill(key, known, ranges, size):
            return replace(lost, path=path, reason=obstacle)
        if (yield from self._has_later_damage(key, known, segment)):
            return replace(lost, path=path, reason="the log could not be opened again with its later damage")
        install = partial(self._close_with, key, known, segment, ranges)
        if rest := (yield from ranges.repair(path, lost, install)):
            return rest
        raise LogChangedError

    def _obstacle_to_refill(self, key: TopicPartition, known: Log, ranges: RangeRepair, size: int) -> str:
        if not ranges.peers or not self.replicas.can_spare(key):
            return "there is no other copy" if ranges.is_only_copy else "too few other replicas are in sync"
        if known.directory.is_full:  # what is free then belongs to its reserve
            return f"{NO_ROOM} while the log directory is full"
        try:
            require_room(ranges.disk, known.path, size)
        except OSError as error:
            return str(error.strerror)
        return ""

    def _has_later_damage(self, key: TopicPartition, known: Log, segment: LogSegment) -> Steps[bool]:
        for later in known.segments.at_or_above(segment.base_offset + 1):
            ranges = self._ranges(key, known, later)
            if not ranges.disk.exists(later.path(LOG_SUFFIX)):
                continue
            if any(base_offset == later.base_offset for base_offset, _ in known.damage_record().findings):
                return True
            for damage in (yield from self._survey(known, later, None, ranges))[0][:1]:
                known.report_damage(str(damage), at=(later.base_offset, damage.position))
                return True
        return False

    def _close_with(
        self, key: TopicPartition, known: Log, segment: LogSegment, ranges: RangeRepair, stage: Stage
    ) -> Steps[None]:
        """Put staged segments in the place of an empty or removed one, and close the log."""
        disk, reason = ranges.disk, "its missing segments are put back"
        yield from in_thread(partial(damage_marks.mark, disk, known.path, damage_marks.SUSPECT_FILE))
        ranges.require_current()
        if not self.replicas.can_spare(key) or known.segments.active.needs_write_back():
            raise LogChangedError
        known.end_cleaning()
        try:
            for base_offset, staged in reversed(stage.files.items()):
                disk.rename(staged, file_stem(known.path, base_offset) + LOG_SUFFIX)
            if segment.base_offset not in stage.files:
                for path in filter(disk.exists, [*segment.index_paths(), segment.path(LOG_SUFFIX)]):
                    disk.unlink(path)
            disk.sync_dir(known.path)
        except OSError as error:
            raise known.directory.failed(error, f"repairing {known.name}") from error
        self._logs.damaged.replace_findings(
            known, [at for at in known.damage_record().findings if at[0] == segment.base_offset], {}
        )
        self.replicas.stop_serving(key, reason)
        self._logs.damaged.close_as_damaged(key, reason).scanned_from = min(segment.base_offset, *stage.files)

    # Closed logs

    def _repair_closed(self, key: TopicPartition, condition: Condition) -> Steps[list[Damage]]:
        logs, directory = self._logs, self._logs.damaged.directory_of(key)
        disk, path, config = directory.disk, f"{directory.path}/{key}", self._manager.config_for(key.topic)

        def is_current() -> bool:
            return logs.damaged.conditions.get(key) is condition and directory.online

        evidence = with_own_evidence(condition.evidence, disk, path, disk.list_dir(path), None)
        attempt = UnopenedRepair(disk, path, evidence, condition.scanned_from)
        yield from attempt.run(
            config.segment_bytes, is_only_copy=False, peers=self.replicas.peers(key), is_current=is_current
        )
        attempt.ranges.require_current()
        condition.scanned_from = attempt.scanned_from
        if attempt.obstacles:
            return attempt.obstacles
        opening = logs.opening_of(directory, key, path, config, evidence=evidence, names=disk.list_dir(path))
        opening.sound_below, opening.keeps_start = condition.scanned_from, True
        try:
            opening.prepare()
            scans = {}
            for request in opening.to_scan:
                scans[request] = yield from in_thread(partial(scan_segment, request, lambda _: None))
                attempt.ranges.require_current()
            logs.damaged.adopt_repaired(key, opening.finish(scans.__getitem__).log)
        except UnsupportedLogError as error:
            condition.reason = getattr(error, "reason", str(error))
            if opening.to_scan and opening.to_scan[0].base_offset < condition.scanned_from:
                condition.scanned_from = opening.to_scan[0].base_offset
                raise LogChangedError from error
        return []


def _install_active(known: Log, segment: LogSegment, ranges: RangeRepair, stage: Stage) -> Steps[None]:
    """Write back an active segment that had no descriptor, from the batches of other replicas."""
    ranges.require_current()
    if list(stage.files) != [segment.base_offset] or stage.size != segment.size:
        raise OSError(errno.EINVAL, "the other replicas' batches do not match the segment")
    yield from write_back.install(known, segment, stage.files[segment.base_offset])
    known.damage_record().repairs += 1


def _advance(verifier: Verifier, batches: Iterator[object]) -> bool:
    """Survey about a piece; return whether any batches are left."""
    until = verifier.position + PIECE_BYTES
    return any(verifier.position >= until for _ in batches)
