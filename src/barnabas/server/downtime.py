"""Holds back expiry for an hour after a long downtime, because the clock may be wrong instead.

A standalone broker has no other clock to compare with. So a file says what the clock showed when the broker
last ran. The file is not updated while a step is held back, so a restart does not make a wrong clock trusted.
"""

import errno
import logging
from contextlib import closing
from functools import partial
from typing import Final, NamedTuple

from barnabas.base import broker_files
from barnabas.base.timeline import HOLD_MS, LEAD_MS_MIN, Timeline
from barnabas.metadata.records import MetadataError
from barnabas.storage.expiry_hold_file import request_hold
from barnabas.storage.indexes.index_file import read_entries
from barnabas.system.disk import Disk, write_file_durably
from barnabas.system.worker import RunBlocking, run_inline

_log = logging.getLogger(__name__)

DOWNTIME_MS_MAX: Final = 86_400_000
"""A longer downtime is held back."""

_UPDATE_MS: Final = 3_600_000


class ClockReading(NamedTuple):
    """The content of the file: two wall times, which differ only during a hold.

    Attributes:
        trusted_ms: the last time that expiry went by.
        seen_ms: what the clock showed when the hold began.
    """

    trusted_ms: int
    seen_ms: int

    @property
    def lead_ms(self) -> int:
        return self.seen_ms - self.trusted_ms

    def is_held_at(self, at_ms: int) -> bool:
        return bool(self.lead_ms) and self.seen_ms <= at_ms < self.seen_ms + HOLD_MS

    def at_startup(self, now_ms: int) -> ClockReading:
        """Return the reading for a run that starts now.

        A hold ends an hour after it began, or frequent restarts could suspend retention for ever.
        """
        if self.is_held_at(now_ms):
            return self
        last_ms = self.seen_ms if self.seen_ms <= now_ms else self.trusted_ms
        if now_ms - last_ms > DOWNTIME_MS_MAX:
            return ClockReading(last_ms, now_ms)
        return ClockReading(now_ms, now_ms)


def read_clock(disk: Disk, root: str) -> ClockReading | None:
    """Return the file's content, or None without a file. Raises OSError or ValueError."""
    path = f"{root}/{broker_files.CLOCK.name}"
    if not disk.exists(path):
        return None
    times = bytes(read_entries(disk, path)).split()
    if len(times) != len(ClockReading._fields) or not all(map(bytes.isdigit, times)):
        raise ValueError("it does not have two times")
    reading = ClockReading(*map(int, times))
    if reading.lead_ms and reading.lead_ms <= DOWNTIME_MS_MAX:
        raise ValueError("its two times contradict each other")
    return reading


class DowntimeWatch:
    """Call `begin` before anything can expire, and then `check` periodically."""

    def __init__(self, root: str, *, disk: Disk, clock: Timeline, run_blocking: RunBlocking) -> None:
        self._path = f"{root}/{broker_files.CLOCK.name}"
        self._root = root
        self._disk = disk
        self._clock = clock
        self._run_blocking = run_blocking
        self._stored: ClockReading | None = None

    def begin(self, last_record_ms: int) -> None:
        """Tell the timeline of a long downtime.

        Args:
            last_record_ms: the time of the last metadata record, or -1. It stands in for a missing file.
        Raises:
            MetadataError: the file is corrupt, and the hold that makes up for it cannot be written.
        """
        now_ms = self._clock.wall_ms()
        last_ms = now_ms if last_record_ms < 0 else last_record_ms
        try:
            self._stored = read_clock(self._disk, self._root)
        except (OSError, ValueError) as error:
            # The last record may have the time of the same wrong clock, so it cannot stand in alone.
            _log.warning("cannot read %s, so a wrong clock could go unnoticed: %s", self._path, error)
            self._request_hold()
        reading = (self._stored or ClockReading(last_ms, last_ms)).at_startup(now_ms)
        if reading.lead_ms:
            self._clock.note_lead(reading.lead_ms, reading.seen_ms, is_downtime=True)
        self._store(reading, run_inline)

    def _request_hold(self) -> None:
        try:
            request_hold(self._disk, self._root)
        except OSError as error:
            raise MetadataError(
                f"cannot put expiry on hold in {self._root}: {error.strerror}, so a wrong clock could delete "
                f"records. Free some space or repair the disk. If the clock is right, delete {self._path} "
                "instead"
            ) from error

    def check(self) -> None:
        now_ms = self._clock.wall_ms()
        if now_ms - self._clock.expiry_ms() < LEAD_MS_MIN:
            self._store(ClockReading(now_ms, now_ms), self._run_blocking)

    def _store(self, reading: ClockReading, run: RunBlocking) -> None:
        stored = self._stored
        if (
            stored
            and reading.lead_ms == stored.lead_ms
            and abs(reading.seen_ms - stored.seen_ms) < _UPDATE_MS
        ):
            return
        self._stored = reading
        content = f"{reading.trusted_ms} {reading.seen_ms}\n".encode()
        run(partial(self._write, content), self._written)

    def _write(self, content: bytes) -> None:
        try:
            write_file_durably(self._disk, self._path, content)
        except OSError as error:
            if error.errno not in (errno.ENOSPC, errno.EDQUOT) or not self._disk.exists(self._path):
                raise
            # This needs no new block. Without it, each startup on a full disk would begin a new hold.
            with closing(self._disk.open(self._path)) as file:
                file.write_at(0, [content])
                file.truncate(len(content))
                file.sync()

    def _written(self, error: OSError | None) -> None:
        if error is not None:
            _log.warning("cannot write %s: %s; a restart may misjudge the downtime", self._path, error)
