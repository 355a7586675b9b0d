"""A broker's damaged logs: which they are, and how each leaves the open logs and returns for its repair.

A log reports a finding here, which logs and stores it and starts the repair (`log_repair.py`).
"""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Collection, Mapping
from functools import partial
from typing import TYPE_CHECKING

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.storage.loading.directory_loading import LoadedDirectory
from barnabas.storage.loading.recovery import repair_advice
from barnabas.storage.loading.verdict import Evidence
from barnabas.storage.log import Log
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.notes import damage_marks
from barnabas.storage.optional_writes import warning_on_failure
from barnabas.storage.partition_directory import parse_name
from barnabas.storage.quarantine import quarantined_bytes
from barnabas.storage.repair.condition import Condition, State
from barnabas.storage.segment import LOG_SUFFIX
from barnabas.storage.swap_files import is_offset
from barnabas.storage.topic_partition import TopicPartition
from barnabas.system.disk import TEMPORARY_SUFFIX, Disk
from barnabas.system.worker import RunBlocking

if TYPE_CHECKING:
    from barnabas.storage.log_registry import LogRegistry

log = logging.getLogger(__name__)


class DamagedLogs:
    """The logs of a registry that are damaged, or could not be opened.

    Attributes:
        conditions: the progress of each one's repair.
        misfits: logs that `LogRegistry.set_aside` may rename: damaged ones, and those that end past their
            checkpoint.
        quarantined: logs that may have quarantine files.
        repairs: how many were made in this run.
        on_damage: called when damage is found in an open log.
    """

    def __init__(self, registry: LogRegistry, disk: Disk, run_blocking: RunBlocking) -> None:
        self._registry = registry
        self._logs = registry.logs
        self._disk = disk
        self._run_blocking = run_blocking
        self.conditions: dict[TopicPartition, Condition] = {}
        self.misfits: set[TopicPartition] = set()
        self.quarantined: set[TopicPartition] = set()
        self.repairs = 0
        self.on_damage: Callable[[Log], None] = lambda _: None

    def watch(self, key: TopicPartition, opened: Log) -> None:
        """Receive the findings of a log that was just opened."""
        opened.on_damage = self._damage_found
        if opened.damage is not None and opened.damage.findings:
            self.conditions.setdefault(key, Condition())

    def adopt_loaded(self, loaded: LoadedDirectory) -> None:
        """Remember the damage that startup has found in a log directory."""
        self.conditions |= loaded.conditions
        self.misfits |= loaded.misfits
        self.quarantined |= loaded.quarantined

    def file_is_missing(self, path: str) -> ApiError | None:
        """Report the removal of an open log's segment or directory, and return the error for its user."""
        folder, name = os.path.split(path)
        key, stem = parse_name(os.path.basename(folder)), name.removesuffix(LOG_SUFFIX)
        if key is None or key not in self._logs:
            folder, key = path, parse_name(name)
        if key is None or (known := self._logs.get(key)) is None:
            return None
        segment = None
        if is_offset(stem):
            segment = known.segments.floor(int(stem))
        elif folder == known.path and not self._disk.is_dir(folder):
            segment = known.segments.active
        elif folder == known.path and (path == folder or name.endswith(TEMPORARY_SUFFIX)):
            return ApiError(ErrorCode.KAFKA_STORAGE_ERROR, f"{path} was missing")  # the directory is back
        if segment is None or not known.report_if_removed(segment):
            return None
        code = ErrorCode.CORRUPT_MESSAGE if segment.sealed else ErrorCode.KAFKA_STORAGE_ERROR
        return ApiError(code, f"{path} is missing")

    def _damage_found(self, damaged: Log, rescan: bool) -> None:
        self.conditions.setdefault(TopicPartition(damaged.topic, damaged.partition), Condition())
        advice = ""
        if not self._registry.config.repairs:
            advice = f"; {self.advice_to_keep_running() or repair_advice(damaged.directory.path)}"
        log.error(
            "%s is corrupt: %s%s", damaged.name, list(damaged.damage_record().findings.values())[-1], advice
        )
        if rescan:
            self._store_findings(damaged)
        self.on_damage(damaged)

    def advice_to_keep_running(self) -> str | None:
        """Return what replaces the advice about any log while a stop could destroy records, or None."""
        for key in self.conditions:
            if key in self._logs and (active := self._logs[key].segments.active).needs_write_back():
                return (
                    f"keep the broker running until it has written {active.path(LOG_SUFFIX)} back from its "
                    f"open file, which needs {active.size} bytes of disk space"
                )
        return None

    def _store_findings(self, damaged: Log) -> None:
        """If this fails, the scrub finds the damage again after a restart."""
        path, places = damaged.path, list(damaged.damage_record().findings)

        def write() -> None:
            with warning_on_failure(f"write {path}/{damage_marks.DAMAGED_FILE}"):
                damage_marks.write_findings(self._disk, path, places)

        self._run_blocking(write, lambda _: None)

    def replace_findings(
        self, known: Log, examined: Collection[tuple[int, int]], left: Mapping[tuple[int, int], str]
    ) -> None:
        """Record what a repair has left of the findings that it examined."""
        damage = known.damage_record()
        before = damage.findings
        known.set_findings({**left, **{at: why for at, why in before.items() if at not in examined}})
        if damage.findings.keys() != before.keys():
            self._store_findings(known)

    def forget_if_sound(self, key: TopicPartition) -> None:
        one = self.conditions.get(key)
        if (
            one
            and one.state is State.OPEN
            and not (one.is_busy or one.reason or self._logs[key].damage_record().findings)
        ):
            del self.conditions[key]

    def note_repair(self, repaired: Log) -> None:
        self.repairs += 1
        self.quarantined.add(TopicPartition(repaired.topic, repaired.partition))

    @property
    def unopened(self) -> dict[TopicPartition, str]:
        """Why each log is not open, although it is on disk."""
        return {key: one.reason for key, one in self.conditions.items() if not one.is_open}

    @property
    def problems(self) -> dict[TopicPartition, str]:
        """What is missing from logs that opened all the same."""
        return {key: one.reason for key, one in self.conditions.items() if one.is_open and one.reason}

    def reasons(self) -> dict[TopicPartition, str]:
        """Return what is wrong with each log that is damaged or could not be opened."""
        found = {
            key: self._logs[key].damage_record().findings
            for key, one in self.conditions.items()
            if one.is_open
        }
        return self.unopened | {key: next(iter(one.values())) for key, one in found.items() if one}

    def repairable(self) -> list[TopicPartition]:
        """Return the damaged logs that a repair can work on."""
        return [
            key
            for key in sorted(self.reasons())
            if (key in self._logs or (self._registry.run_number is None and key in self.misfits))
            and self.directory_of(key).online
        ]

    def directory_of(self, key: TopicPartition) -> LogDirectory:
        """Return the log directory of a log that is open or in `unopened`."""
        if key in self._logs:
            return self._logs[key].directory
        return next(
            one
            for one in self._registry.directories
            if key in self._registry.checkpoints.unopened_starts[one.path]
        )

    def adopt_repaired(self, key: TopicPartition, opened: Log) -> None:
        """Register a log that could not be opened before. Raises KAFKA_STORAGE_ERROR."""
        directory, checkpoints, condition = opened.directory, self._registry.checkpoints, self.conditions[key]
        condition.state, condition.reason = State.COPYING if condition.is_copy else State.RETURNING, ""
        del checkpoints.unopened_starts[directory.path][key]
        point = checkpoints.unopened_points[directory.path].pop(key, 0)
        self._registry.high_watermarks[key] = min(
            checkpoints.unopened_marks.pop(key, 0), opened.log_end_offset
        )
        self.misfits.discard(key)
        self._registry.add(key, opened)
        self.note_repair(opened)
        if opened.recovery_point < point:
            checkpoints.recovery_point_lowered(opened)

    def close_as_damaged(self, key: TopicPartition, reason: str) -> Condition:
        """Close a log that nobody uses, so that its files can change. A repair then opens it again.

        Raises:
            ApiError: KAFKA_STORAGE_ERROR.
        """
        known, checkpoints = self._logs[key], self._registry.checkpoints
        if self._registry.made_future_logs is not None:
            self._registry.made_future_logs.forget(key)
        known.end_cleaning()
        known.close()
        del self._logs[key]
        known.run_number = known.on_damage = None
        known.directory.log_count -= 1
        config, path, end = known.config, known.directory.path, known.log_end_offset
        checkpoints.unopened_starts[path][key] = known.log_start_offset
        checkpoints.unopened_points[path][key] = end
        self.misfits.add(key)
        condition = self.conditions.setdefault(key, Condition())
        condition.state, condition.reason, condition.scanned_from = State.CLOSED, reason, 0
        condition.evidence = Evidence(
            scan_from=end, known_end=end, log_start=known.log_start_offset, gapless=(),
            compacted=config.compact or checkpoints.was_compacted(key), tiered=config.remote_storage_enable,
            was_tiered=config.remote_log_delete_on_disable,
        )  # fmt: skip
        return condition

    def quarantined_bytes(self) -> int:
        paths = (
            f"{one.path}/{key}"
            for key in self.quarantined
            for one in self._registry.directories
            if one.online
        )
        return quarantined_bytes(self._disk, paths)

    def end_copy(self, copied: Log) -> None:
        """Remove the marker of a copy. One that stays only costs a wait after the next startup."""
        self.conditions[TopicPartition(copied.topic, copied.partition)].is_copy = False
        self._run_blocking(
            partial(self._disk.unlink, f"{copied.path}/{damage_marks.COPYING_FILE}"), lambda _: None
        )
