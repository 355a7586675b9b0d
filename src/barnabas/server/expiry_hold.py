"""Begins and ends the hold on expiry as its file appears and goes, and logs what the end will delete."""

import logging
from collections.abc import Sequence
from contextlib import suppress

from barnabas.base.timeline import ExpiryHold, Timeline
from barnabas.storage.expiry_hold_file import HOLD_FILE, HOLD_MS, WHOLE_BROKER, read_holds, write_holds
from barnabas.storage.log_manager import LogManager
from barnabas.storage.optional_writes import warning_on_failure
from barnabas.system.disk import Disk

_log = logging.getLogger(__name__)


class ExpiryHoldWatch:
    """Keeps `Timeline.hold` current. Call `check` before anything can expire, and then periodically.

    Args:
        roots: the log directories, and the metadata directory.
    """

    def __init__(self, roots: Sequence[str], logs: LogManager, *, disk: Disk, clock: Timeline) -> None:
        self._roots = roots
        self._logs = logs
        self._disk = disk
        self._clock = clock
        self._began_ms: dict[str, dict[str, int]] = {}  # by the path of each file, and then by partition
        self._logged: str | None = None

    def check(self) -> None:
        offline = {directory.path for directory in self._logs.directories if not directory.online}
        for root in self._roots:
            if root not in offline:
                self._read(f"{root}/{HOLD_FILE}")
        for path, holds in list(self._began_ms.items()):
            left = {name: at_ms for name, at_ms in holds.items() if self._clock.expiry_ms() < at_ms + HOLD_MS}
            with warning_on_failure(f"update {path}"):  # the file still says whose day is over
                if not left:
                    del self._began_ms[path]
                    self._disk.unlink(path)
                elif left != holds:
                    self._began_ms[path] = left
                    write_holds(self._disk, path, left)
        if self._began_ms:
            self._continue_hold()
        elif self._clock.hold is not None:
            _log.info("the hold on expiry has ended")
            self._clock.hold = self._logged = None
            self._logs.retention.begin()

    def survey(self) -> None:
        """Find the topics that are at risk, without waiting for the periodic retention check."""
        if self._clock.hold is not None:
            self._logs.retention.begin()

    def _read(self, path: str) -> None:
        if not self._disk.exists(path):
            self._began_ms.pop(path, None)
            return
        known, now_ms = self._began_ms.get(path, {}), self._clock.wall_ms()
        stored: dict[str, int | None] = dict(known) or {WHOLE_BROKER: None}
        with suppress(OSError):  # a file that cannot be read or written still holds
            stored = read_holds(self._disk, path, now_ms)
        holds = {name: known.get(name, now_ms) if at_ms is None else at_ms for name, at_ms in stored.items()}
        if holds != stored:
            is_retry = holds == known
            with suppress(OSError) if is_retry else warning_on_failure(f"update {path}"):
                write_holds(self._disk, path, holds)
        self._began_ms[path] = holds

    def _still_applies(self, topic: str, partition: int, cause: str) -> bool:
        known = self._logs.registry.get(topic, partition)
        if known is None or self._clock.hold_on(topic, partition) is None:
            return False
        return known.config.compact or cause != "compaction"

    def _continue_hold(self) -> None:
        hold = self._clock.hold = self._clock.hold or ExpiryHold()
        holds = [one for of_file in self._began_ms.values() for one in of_file.items()]
        of_broker = [began_ms for name, began_ms in holds if name == WHOLE_BROKER]
        hold.until_ms = max(of_broker or [began_ms for _, began_ms in holds]) + HOLD_MS
        hold.files, covered = list(self._began_ms), hold.partitions
        hold.partitions = None if of_broker else {name for name, _ in holds}
        if self._logged is None or hold.partitions != covered:
            self.survey()
        hold.forget_unless(self._still_applies)
        text, level = str(hold), logging.WARNING if hold.has_topics_at_risk else logging.INFO
        if of_broker and any(directory.is_full for directory in self._logs.directories):
            text, level = f"no retention frees the full disk, because {text}", logging.WARNING
        if text != self._logged:
            self._logged = text
            _log.log(level, "%s", text)
