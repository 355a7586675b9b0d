"""Lets a broker start on a full disk, and stay up until the operator has made room.

Each directory keeps a reserve that is large enough to recover its logs. A startup that finds the volume full
deletes the reserve and marks the directory as full. It then serves reads and admin requests, but takes no
records and no new logs, which would use up that room at once. Deletions and retention run without their
usual delays. Once the volume has room for the reserve and a margin, the directory accepts writes again.

A test broker pays nothing for this: on a roomy volume the reserve is first made some seconds after startup,
and always on a worker thread.
"""

from __future__ import annotations

import errno
import logging
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from typing import Final

from barnabas.metadata.image import MetadataDelta
from barnabas.replica.hosted_partitions import HostedPartitions
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.log_manager import LOCK_FILE, LogManager
from barnabas.system import reserve
from barnabas.system.descriptors import SHORTAGES
from barnabas.system.disk import OsDisk
from barnabas.system.reserve import Room
from barnabas.system.worker import RunBlocking

_log = logging.getLogger("barnabas.storage.loading.full_disk")

_MIB: Final = 1 << 20
_PER_LOG: Final = Room(32 * 1024, 5)
"""A block and an inode for each small file that recovery, a roll and shutdown may write, with some spare."""

_LOG_BYTES_PER_INDEX_BYTE: Final = 200
"""Recovery writes the active segments' indexes: 20 bytes for each index.interval.bytes."""

_TIGHT: Final = Room(1024 * _MIB, 200_000)
"""With less free, a volume can fill up within seconds. Only then is an inode held for each file of a log."""

_SPARE_INODES: Final = 8
_SPARE_INODES_WHEN_TIGHT: Final = 64
_INODES_PER_STEP: Final = 2000
"""Shutdown waits for one step."""

_CHECK_MS: Final = 5000
_TIGHT_CHECK_MS: Final = 100
_LOGS_PER_MS: Final = 10
"""A check visits every log, so with many logs it runs less often."""

_RETENTION_MS: Final = 5000


class _Volume:
    """One directory's reserve, and the thresholds of its volume.

    Attributes:
        floor: with less free, the directory is full.
        margin: what must be free, besides the reserve, for it to be full no longer.
        was_full: at any time since startup.
    """

    __slots__ = (
        "directory",
        "floor",
        "free",
        "held",
        "is_resizing",
        "margin",
        "reserves",
        "total",
        "was_full",
    )

    def __init__(self, directory: LogDirectory) -> None:
        self.directory = directory
        self.held: Room | None = None
        self.is_resizing = self.was_full = False
        self.reserves = True
        self.total = self.free = self.floor = self.margin = Room()

    def look(self) -> bool:
        """Read the volume's room; return False if that fails, which the directory's own I/O reports."""
        try:
            self.total, self.free = reserve.volume_room(self.directory.path)
        except OSError:
            return False
        self.floor = Room(reserve.full_below_bytes(self.total.size_bytes), 16)
        share = min(self.total.size_bytes // 100, 256 * _MIB)
        self.margin = Room(max(self.floor.size_bytes * 3 // 2, share), 32)
        return self.directory.online

    def release(self, *, keeps_part: bool = False) -> None:
        """Free the reserve, or all but a part for the next startup. Another program may take what is free."""
        with suppress(OSError):
            kept = reserve.measure(self.directory.path).quarter() if keeps_part else Room()
            reserve.resize(self.directory.path, kept)
        reserve.mark_full(self.directory.path, is_full=self.was_full)
        self.held = None
        self.look()


class DiskSpace:
    """Keeps each directory's reserve, and decides which directories are full.

    Call `before_startup`, then `start`.

    Args:
        metadata_dir: gets a reserve of its own if it is not a log directory; empty in a cluster.
        reserved_bytes: log.dir.reserved.bytes.
    """

    def __init__(
        self,
        logs: LogManager,
        *,
        metadata_dir: str,
        reserved_bytes: int,
        run_blocking: RunBlocking,
        call_later: Callable[[int, Callable[[], None]], object],
    ) -> None:
        directories, disk = list(logs.directories), logs.directories[0].disk
        if metadata_dir and all(one.path != metadata_dir for one in directories):
            directories.append(LogDirectory(disk, metadata_dir))
        self._volumes: Sequence[_Volume] = list(map(_Volume, directories)) if isinstance(disk, OsDisk) else ()
        self._logs = logs
        self._reserved_bytes = reserved_bytes
        self._run_blocking = run_blocking
        self._call_later = call_later
        self._partitions: HostedPartitions
        self._until_retention_ms = 0

    def before_startup(self) -> None:
        """Delete the reserves that startup may need. Call it before anything is written."""
        needed = []
        for volume in self._volumes:  # all are looked at first, since they may share a disk
            if volume.look():
                is_marked = volume.directory.disk.exists(f"{volume.directory.path}/{reserve.FULL_MARKER}")
                volume.was_full = is_marked or not volume.free.covers(volume.floor)
                with suppress(OSError):
                    if volume.was_full or not volume.free.covers(reserve.measure(volume.directory.path)):
                        needed.append(volume)
        for volume in needed:
            # Until `start` knows what the missing logs need: creating them could use up the reserve.
            volume.directory.is_full = True
            disk, path = volume.directory.disk, f"{volume.directory.path}/{LOCK_FILE}"
            with suppress(OSError):
                if not disk.exists(path):
                    volume.release()
                elif lock := disk.lock(path):  # otherwise another broker runs there
                    with closing(lock):
                        volume.release()

    def start(self, partitions: HostedPartitions) -> None:
        """Decide which directories are still full, now that the logs are open, and begin periodic checks."""
        self._partitions = partitions
        for volume in self._volumes:
            if not (volume.look() and volume.directory.is_full):
                continue
            if not volume.was_full and volume.free.covers(volume.floor.plus(self._missing_logs())):
                self._accept_writes(volume.directory)
                continue
            volume.was_full = True
            # For the rest of this run. Otherwise producers would resume before all is freed.
            self._logs.registry.deletions.skip_delay(volume.directory.path)
            if volume.free.covers(self._needed(volume)):
                self._accept_writes(volume.directory)
            else:
                self._refuse_writes(volume)
        if self._volumes:
            self._call_later(0 if self._is_tight() else _CHECK_MS, self._check_all)

    def metadata_changed(self, delta: MetadataDelta) -> None:
        """Apply a changed retention at the next check, if a directory has been full."""
        if delta.configs_changed:
            self._until_retention_ms = 0

    def statistics(self) -> dict[str, dict[str, int]]:
        """Return each online directory's space at the last check, if its volume reports any."""
        return {
            volume.directory.path: {
                "free_bytes": volume.free.size_bytes,
                "total_bytes": volume.total.size_bytes,
                "full": int(volume.directory.is_full),
            }
            for volume in self._volumes
            if volume.directory.online and 0 < volume.total.size_bytes < reserve.UNLIMITED
        }

    def _is_tight(self) -> bool:
        online = (one for one in self._volumes if one.directory.online)
        return any(one.directory.is_full or not one.free.covers(_TIGHT) for one in online)

    def _check_all(self) -> None:
        for volume in self._volumes:
            if not volume.is_resizing and volume.look():
                self._check(volume)
        if any(one.directory.is_full for one in self._volumes):
            self._partitions.hand_over_full_leaders()
        wait_ms = _TIGHT_CHECK_MS if self._is_tight() else _CHECK_MS
        wait_ms = max(wait_ms, len(self._logs.registry.logs) // _LOGS_PER_MS)
        if self._until_retention_ms <= 0 and any(one.was_full for one in self._volumes):
            self._logs.retention.begin()
            is_full = any(one.directory.is_full for one in self._volumes)
            self._until_retention_ms = _RETENTION_MS if is_full else reserve.UNLIMITED
        self._until_retention_ms -= wait_ms
        self._call_later(wait_ms, self._check_all)

    def _check(self, volume: _Volume) -> None:
        directory = volume.directory
        if volume.was_full and not directory.is_full and not volume.free.covers(volume.floor):
            volume.release(keeps_part=True)
            self._refuse_writes(volume)
        if volume.held is None:
            try:
                volume.held = reserve.measure(directory.path)
            except OSError:
                return
        held, wanted = volume.held, self._wanted(volume)
        available = volume.free.plus(held)
        if directory.is_full and not available.covers(self._needed(volume)):
            directory.is_exhausted = not volume.free.covers(volume.floor.quarter())
            # Another program may take what is free, and the next startup needs room too.
            target = wanted.at_most(available.quarter()).at_least(held)
        else:
            if directory.is_full and held.covers(wanted):
                _log.warning("the disk of %s has room again, and takes records", directory.path)
                self._accept_writes(directory)
            target = wanted.at_most(available.plus(volume.floor, -1)).at_least(held)
            target = target.at_most(wanted.plus(wanted))
        if target != held and volume.reserves:
            self._resize(volume, Room(target.size_bytes, min(target.inodes, held.inodes + _INODES_PER_STEP)))

    def _wanted(self, volume: _Volume) -> Room:
        """Return the size of a directory's reserve: what a startup after a crash may write."""
        if not (self._reserved_bytes and volume.reserves):
            return Room()
        directory = volume.directory
        logs = [one for one in self._logs.registry.logs.values() if one.directory is directory]
        index_bytes = sum([one.segments.active.size for one in logs]) // _LOG_BYTES_PER_INDEX_BYTE
        base_bytes = min(self._reserved_bytes, volume.total.size_bytes // 16)
        step_bytes = max(base_bytes // 8, 4096)  # so that not every check resizes it
        wanted = Room(base_bytes + index_bytes // step_bytes * step_bytes, _SPARE_INODES_WHEN_TIGHT)
        wanted = wanted.plus(_PER_LOG, len(logs))
        if volume.free.inodes >= _TIGHT.inodes + wanted.inodes:
            wanted = Room(wanted.size_bytes, _SPARE_INODES)
        return wanted.at_most(volume.total.quarter())

    def _needed(self, volume: _Volume) -> Room:
        """Return the room that a full directory needs to accept writes, the logs yet to be made included."""
        return self._wanted(volume).plus(volume.margin).plus(self._missing_logs())

    def _missing_logs(self) -> Room:
        """Return the room for the logs that wait to be created, and for their share of the reserve."""
        return Room().plus(_PER_LOG, 2 * self._partitions.awaiting_space_count)

    def _resize(self, volume: _Volume, target: Room) -> None:
        directory = volume.directory

        def work() -> None:
            directory.require_in_place()
            reserve.resize(directory.path, target)

        def done(error: OSError | None) -> None:
            volume.is_resizing, volume.held = False, target if error is None else None
            if error is not None and error.errno not in (errno.ENOSPC, *SHORTAGES):
                volume.reserves = False
                _log.warning(
                    "%s cannot reserve space for a restart on a full disk: %s; watch its free space",
                    directory.path,
                    error,
                )

        volume.is_resizing = True
        self._run_blocking(work, done)

    def _refuse_writes(self, volume: _Volume) -> None:
        directory, needed = volume.directory, self._needed(volume)
        directory.is_exhausted = not volume.free.covers(volume.floor.quarter())
        self._set_full(directory, is_full=True)
        self._until_retention_ms = 0
        amounts = f"{needed.size_bytes:,} bytes are free (now {volume.free.size_bytes:,})"
        if volume.free.inodes < needed.inodes:
            amounts += f" and {needed.inodes:,} inodes (now {volume.free.inodes:,})"
        _log.error(
            "the disk of %s is full, so it takes no records until %s; "
            "delete a topic, lower a retention or free space on the volume", directory.path, amounts,
        )  # fmt: skip

    def _accept_writes(self, directory: LogDirectory) -> None:
        directory.is_exhausted = False
        self._set_full(directory, is_full=False)
        self._partitions.open_awaiting_space()
        self._partitions.hand_over_full_leaders()

    def _set_full(self, directory: LogDirectory, *, is_full: bool) -> None:
        directory.is_full = is_full
        reserve.mark_full(directory.path, is_full=is_full)
        for one in self._logs.registry.logs_of(directory).values():
            one.watch.notify()  # the fast path caches whether it may append
