"""Writes the repair of one corrupt range into a log's files. Nothing else of the log is touched.

A restored bit is written in place. Batches from a source are first collected in a synced file. They then
overwrite a range of the same size, or become new segments if the range is at the end of its segment. A crash
at any point leaves the range corrupt or repaired. Writes run on the event loop, directly after a check that
the log still has the range, and reads and syncs on a worker thread.
"""

import errno
import logging
import shlex
from collections.abc import Callable, Hashable, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, replace
from functools import partial

from barnabas.protocol.lost_offsets import empty_batch
from barnabas.protocol.record_batch import HEADER_BYTES
from barnabas.storage.batch_scan import RELATIVE_OFFSET_MAX
from barnabas.storage.leader_epochs import EpochEntry
from barnabas.storage.old_formats import OLD_FORMAT, OLD_FORMAT_REMEDY
from barnabas.storage.quarantine import quarantine, quarantined_bytes
from barnabas.storage.repair.proof import may_guess
from barnabas.storage.repair.replacement import (
    PIECE_BYTES,
    QUARANTINE,
    Batch,
    FileSource,
    Replacement,
    Source,
    base_offset_of,
    quarantined_segments,
)
from barnabas.storage.repair.survey import BASE_OFFSET, LEADER_EPOCH, NO_END, ORDER, Damage
from barnabas.storage.segment import LOG_SUFFIX, file_stem
from barnabas.storage.segment_files import DELETED_SUFFIX, sync_files
from barnabas.storage.topic_partition import TopicPartition
from barnabas.system.disk import Buffer, Disk
from barnabas.system.page_cache import PAGE_BYTES
from barnabas.system.reserve import full_below_bytes
from barnabas.timing.steps import Steps, in_thread

log = logging.getLogger(__name__)

STAGED_SUFFIX = ".repair" + DELETED_SUFFIX
NO_ROOM = "no room"
NO_COMMAND = 'another copy may have records that this one has lost; see "A damaged replica" in the manual'
IN_REMOTE_TIER = (
    'the remote tier may have them; see "A damaged replica" and "A tiered partition" in the manual'
)
_KEPT_BYTES_MAX = 64 * 1024 * 1024
"""Bad bytes that have a verified replacement are kept only while a partition's quarantine is smaller."""

_PADDED_BYTES_MAX = 16 * 1024 * 1024

_FREE_SHARE_TO_KEEP = 10
"""Replaced bytes are kept only if a tenth of the volume is free. A repair does not wait for that."""


class LogChangedError(Exception):
    """The log was truncated, compacted, moved or deleted during its repair."""


def read_file(disk: Disk, path: str, position: int, length: int) -> Buffer:
    """Read a range. A page that fails twice reads as zeros, so that it is replaced like other corruption."""
    with suppress(FileNotFoundError), closing(disk.open_readonly(path)) as file:
        with suppress(OSError):
            return file.read_at(position, length)
        content, end = bytearray(), min(position + length, file.size())
        while (at := position + len(content)) < end:
            size = min(end - at, PAGE_BYTES - at % PAGE_BYTES)
            try:
                content += file.read_at(at, size).ljust(size, b"\0")
            except OSError as error:
                if error.errno not in (errno.EIO, errno.EBADMSG):
                    raise
                content += bytes(size)
        return content
    return b""


def require_room(disk: Disk, path: str, size: int, free_share: int | None = None) -> None:
    """Raise ENOSPC if `size` more bytes would make the volume full, or leave less than 1/`free_share`."""
    total, free = disk.space(path)
    floor = total // free_share if free_share else full_below_bytes(total)
    if total and free - size < floor:
        raise OSError(errno.ENOSPC, f"{NO_ROOM} for {size} more bytes, with {floor} bytes left free")


class Stage:
    """Files that collect a replacement, each of which can become a segment. Startup deletes leftovers.

    Attributes:
        files: their paths, by base offset.
    """

    def __init__(self, disk: Disk, directory: str, segment_bytes: int, free_share: int | None = None) -> None:
        self.files: dict[int, str] = {}
        self.size = 0
        self._disk = disk
        self._directory = directory
        self._segment_bytes = segment_bytes
        self._free_share = free_share
        self._base_offset = self._file_bytes = 0

    def add(self, batches: Sequence[Batch]) -> Steps[None]:
        return in_thread(partial(self._write, batches))

    def _write(self, batches: Sequence[Batch]) -> None:
        content, (first, _), (last, _) = b"".join(batch for _, batch in batches), batches[0], batches[-1]
        require_room(self._disk, self._directory, len(content), self._free_share)
        is_full = self._file_bytes + len(content) > self._segment_bytes
        if not self.files or is_full or last.last_offset - self._base_offset > RELATIVE_OFFSET_MAX:
            self._base_offset, self._file_bytes = first.base_offset, 0
            self.files[first.base_offset] = file_stem(self._directory, first.base_offset) + STAGED_SUFFIX
        with closing(self._disk.open(self.files[self._base_offset], create=True)) as file:
            file.truncate(self._file_bytes)
            self._file_bytes += file.write_at(self._file_bytes, [content])
        self.size += len(content)

    def sync(self) -> None:
        sync_files(self._disk, self.files.values())

    def clear(self) -> None:
        for path in self.files.values():
            with suppress(OSError):
                self._disk.unlink(path)
        self.files, self.size = {}, 0


def stage_replacement(
    disk: Disk, path: str, replacement: Replacement, stage: Stage, may_resize: bool
) -> Steps[bool]:
    """Collect and sync a range's replacement by either proof; return whether there is one."""
    if not (yield from replacement.complete(stage.add, may_resize=may_resize)):
        yield from in_thread(stage.clear)
        if not (yield from replacement.identical(stage.add, partial(read_file, disk, path))):
            return False
    yield from in_thread(stage.sync)
    return True


@dataclass(frozen=True, slots=True, kw_only=True)
class RangeRepair:
    """Repairs the ranges of one log.

    Attributes:
        peers: the other replicas. The log's quarantine is tried after them.
        is_only_copy: the log has no other replicas.
        is_current: whether the log still has the bytes that were surveyed.
    """

    disk: Disk
    directory: str
    epochs: Sequence[EpochEntry]
    segment_bytes: int
    is_compacted: bool
    is_only_copy: bool
    log_start: int = 0
    peers: Mapping[Hashable, Source] | None = None
    is_current: Callable[[], bool] = lambda: True

    def repair(
        self,
        path: str,
        damage: Damage,
        install: Callable[[Stage], Steps[None]] | None = None,
        free_share: int | None = None,
    ) -> Steps[Damage | None]:
        """Repair a range of the segment at `path`, or return it with the reason. Raises LogChangedError.

        Args:
            install: puts new segments in the range's place. Without it, a replacement must have its size.
        """
        if damage.has_batches and damage.first_offset == damage.next_offset:
            return replace(damage, path=path, reason="it has intact batches; is a segment misnamed?")
        stage = Stage(self.disk, self.directory, self.segment_bytes, free_share)
        has_gaps = self.is_compacted or not self.is_only_copy  # a follower may have copied some
        try:
            kept = yield from in_thread(partial(quarantined_segments, self.disk, self.directory))
            sources: dict[Hashable, Source] = {**(self.peers or {}), QUARANTINE: FileSource(self.disk, kept)}
            found = Replacement(damage, sources, self.epochs, self.log_start)
            is_certain = bool(damage.patches) and damage.is_certain
            if not is_certain and (yield from self._replace(path, damage, found, stage, install)):
                used = (
                    " and ".join(sorted(map(_name, found.holders))) or "nothing, as its records are deleted"
                )
            elif is_certain or may_guess(damage, can_ask=found.can_ask, has_gaps=has_gaps):
                yield from self._keep(path, damage)
                for patch in damage.patches:
                    self._write(path, patch.position, patch.content)
                yield from in_thread(partial(sync_files, self.disk, [path]))
                used = "its own bytes"
            else:
                problems = (
                    f"{_name(one)}: {why}" for one, why in found.problems.items() if one != QUARANTINE
                )
                return replace(damage, path=path, reason="; ".join(problems) or "no copy has a replacement")
        except OSError as error:
            self.require_current()
            return replace(damage, path=path, reason=f"the repair failed: {error}")
        finally:
            stage.clear()
        log.warning("%s is repaired from %s: %s", path, used, damage)
        return None

    def require_current(self) -> None:
        if not self.is_current():
            raise LogChangedError

    def _replace(
        self,
        path: str,
        damage: Damage,
        found: Replacement,
        stage: Stage,
        install: Callable[[Stage], Steps[None]] | None,
    ) -> Steps[bool]:
        size = damage.end - damage.position
        may_pad = damage.first_offset < self.log_start and not self.is_compacted and size <= _PADDED_BYTES_MAX
        if damage.has_batches:
            install, may_pad = None, False
        is_found = yield from stage_replacement(self.disk, path, found, stage, bool(install or may_pad))
        deleted = range(damage.first_offset, min(stage.files, default=damage.next_offset or 0))
        is_padded = may_pad and bool(deleted) and size - stage.size >= HEADER_BYTES
        if not is_found or not (install or is_padded or size == stage.size):
            return False
        yield from self._keep(path, damage)
        if install and not 0 < size == stage.size:
            yield from install(stage)
            return True
        position = damage.end - stage.size
        if is_padded:  # an empty batch takes the place of the records that were deleted
            padding = position - damage.position - HEADER_BYTES
            self._write(path, damage.position, empty_batch(deleted[0], deleted[-1], damage.epoch, padding))
        for staged in stage.files.values():
            for at in range(0, self.disk.size(staged), PIECE_BYTES):
                piece = yield from in_thread(partial(_read_staged, self.disk, staged, at))
                self._write(path, position, piece)
                position += len(piece)
        yield from in_thread(partial(sync_files, self.disk, [path]))
        return True

    def _keep(self, path: str, damage: Damage) -> Steps[None]:
        """Quarantine the bad bytes, if that fills no disk. A misplaced batch would pass for a sound one."""

        def keep() -> None:
            size = damage.end - damage.position
            with suppress(OSError):
                require_room(self.disk, self.directory, size, _FREE_SHARE_TO_KEEP)
                if size + quarantined_bytes(self.disk, [self.directory]) <= _KEPT_BYTES_MAX:
                    quarantine(self.disk, path, damage.position, damage.end)

        if damage.kind not in (BASE_OFFSET, LEADER_EPOCH, ORDER):
            self.require_current()
            yield from in_thread(keep)

    def _write(self, path: str, position: int, content: bytes) -> None:
        self.require_current()
        mtime_ms = self.disk.mtime_ms(path)  # the age of records without timestamps
        with closing(self.disk.open(path)) as file:
            file.write_at(position, [content])
        with suppress(OSError):
            self.disk.set_mtime_ms(path, mtime_ms)

    def install_files(self, path: str, damage: Damage, stage: Stage, *, is_last: bool) -> Steps[None]:
        """Turn a replacement into the segments that follow `path`, and cut the range off that one.

        The order leaves any rest of the range where the next startup finds it: directly after `path`, or at
        the end of the log.
        """
        for base_offset in sorted(stage.files, reverse=not is_last):
            self.require_current()
            self.disk.rename(stage.files[base_offset], file_stem(self.directory, base_offset) + LOG_SUFFIX)
            yield from in_thread(partial(self.disk.sync_dir, self.directory))
        if damage.end > damage.position and base_offset_of(path) not in stage.files:
            yield from self.cut(path, damage.position)

    def cut(self, path: str, position: int) -> Steps[None]:
        self.require_current()
        with closing(self.disk.open(path)) as file:
            file.truncate(position)
        yield from in_thread(partial(sync_files, self.disk, [path]))


def _read_staged(disk: Disk, path: str, position: int) -> bytes:
    with closing(disk.open_readonly(path)) as file:
        return file.read_at(position, PIECE_BYTES)


def _name(source: Hashable) -> str:
    return f"broker {source}" if isinstance(source, int) else str(source)


def doctor_command(roots: Sequence[str], mode: str, key: TopicPartition) -> str:
    return f"stop the broker and run `barnabas doctor {shlex.join(roots)} --repair {mode} --partition {key}`"


def doctor_advice(
    roots: Sequence[str],
    left: Sequence[Damage],
    key: TopicPartition,
    *,
    has_copies: bool = False,
    may_be_remote: bool = False,
) -> str:
    """Return the command for ranges that no other replica has, given all log directories.

    Args:
        has_copies: other replicas or the remote tier may have what else the log has lost, unnoticed so far.
        may_be_remote: the remote tier has not shown that it lacks the ranges.
    """
    if any(damage.kind == OLD_FORMAT for damage in left):
        return OLD_FORMAT_REMEDY
    if all(damage.patches for damage in left):
        return doctor_command(roots, "lossless", key)
    if may_be_remote:
        return IN_REMOTE_TIER
    mode = "drop-batches"
    if has_copies:
        for offsets in (damage.offsets for damage in left):
            last = "" if offsets.stop == NO_END else max(offsets.start, offsets.stop - 1)
            mode += f" --offsets {offsets.start}-{last}"
    return (
        f"{doctor_command(roots, mode, key)}, which gives up the lost records, unless --copy-from names a "
        "backup or a -stray directory that has them; without --repair, it shows what consumers would lose"
    )
