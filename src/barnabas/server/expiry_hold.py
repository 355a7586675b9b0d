"""Begins and ends the hold on expiry as its file appears and goes, and logs what the end will delete."""

import logging
from collections.abc import Sequence
from contextlib import suppress

from barnabas.base.timeline import ExpiryHold, Timeline
from barnabas.storage.expiry_hold_file import HOLD_FILE, HOLD_MS, note_beginning, read_beginning_ms
from barnabas.storage.log_manager import LogManager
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
        self._began_ms: dict[str, int] = {}  # by the path of each file
        self._logged: str | None = None

    def check(self) -> None:
        offline = {directory.path for directory in self._logs.directories if not directory.online}
        for root in self._roots:
            if root not in offline:
                self._read(f"{root}/{HOLD_FILE}")
        for path, began_ms in list(self._began_ms.items()):
            if self._clock.expiry_ms() >= began_ms + HOLD_MS:
                del self._began_ms[path]
                with suppress(OSError):  # the file still says that its day is over
                    self._disk.unlink(path)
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
        began_ms = None
        with suppress(OSError):  # a file that cannot be read or written still holds
            began_ms = read_beginning_ms(self._disk, path, self._clock.wall_ms())
        if began_ms is None:
            began_ms = self._began_ms.get(path, self._clock.wall_ms())
            with suppress(OSError):
                note_beginning(self._disk, path, began_ms)
        self._began_ms[path] = began_ms

    def _still_applies(self, topic: str, partition: int, cause: str) -> bool:
        known = self._logs.registry.get(topic, partition)
        return known is not None and (known.config.compact or cause != "compaction")

    def _continue_hold(self) -> None:
        hold = self._clock.hold = self._clock.hold or ExpiryHold()
        hold.until_ms, hold.files = max(self._began_ms.values()) + HOLD_MS, list(self._began_ms)
        if self._logged is None:
            self.survey()
        hold.forget_unless(self._still_applies)
        text, level = str(hold), logging.WARNING if hold.has_topics_at_risk else logging.INFO
        if any(directory.is_full for directory in self._logs.directories):
            text, level = f"no retention frees the full disk, because {text}", logging.WARNING
        if text != self._logged:
            self._logged = text
            _log.log(level, "%s", text)
