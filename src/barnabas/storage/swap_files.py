"""Completes or rolls back the deletions, segment swaps and restores that a crash interrupted.

A compacted segment is written as `.cleaned`, renamed to `.swap` once synced, and gets its final name after
the old segments are gone. So `.cleaned` files are incomplete, and so are `.swap` files at or above the first
of them. `pending_swaps` only reads, so that `doctor` can examine a log as startup will find it.
"""

import errno
import os
from collections.abc import Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, field
from typing import Any, cast

from barnabas.base.errors import ApiError
from barnabas.storage.batch_scan import read_heads
from barnabas.storage.checkpoints.checkpoint_file import LEADER_EPOCH_FILE
from barnabas.storage.producer_state import snapshots
from barnabas.storage.segment import LOG_SUFFIX, SEGMENT_SUFFIXES
from barnabas.storage.segment_files import DELETED_SUFFIX
from barnabas.system.disk import TEMPORARY_SUFFIX, Disk, DiskFile

CLEANED_SUFFIX = ".cleaned"
SWAP_SUFFIX = ".swap"
LEFT_BY_SWAPS = (DELETED_SUFFIX, CLEANED_SUFFIX, SWAP_SUFFIX)
"""The temporary suffixes of deletion and compaction."""

OFFSET_DIGITS = 20


def is_offset(stem: str) -> bool:
    """Whether a file name stem is a 20-digit offset, as segments and snapshots have."""
    return len(stem) == OFFSET_DIGITS and stem.isascii() and stem.isdigit()


def is_left_by_restore(name: str) -> bool:
    """Whether this is the temporary name of a file that a restore from tiered storage writes."""
    if not name.endswith(TEMPORARY_SUFFIX):
        return False
    final = name.removesuffix(TEMPORARY_SUFFIX)
    return final == LEADER_EPOCH_FILE or (
        is_offset(final[:OFFSET_DIGITS])
        and final[OFFSET_DIGITS:] in (snapshots.SUFFIX, snapshots.BATCHES_SUFFIX)
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class PendingSwaps:
    """What is left to do about the interrupted deletions and compactions of a partition's directory.

    Attributes:
        deleted: the names of the `.deleted` files.
        incomplete: those of a compaction that is rolled back.
        replaced: those of the old segments in the offset range of a complete `.swap` file.
        renamed: the names of the complete `.swap` files, by their final name.
        corrupt: a `.swap` segment whose range cannot be read, and the error. Nothing may be changed then.
    """

    path: str = ""
    deleted: Sequence[str] = ()
    incomplete: Sequence[str] = ()
    replaced: Sequence[str] = ()
    renamed: Mapping[str, str] = field(default_factory=dict)
    corrupt: tuple[str, str] | None = None

    def names_after(self, names: Sequence[str]) -> list[str]:
        """Return a listing as it will be after `finish`. The `.deleted` files are unlinked later."""
        if not self.incomplete and not self.renamed:
            return list(names)
        kept = set(names).difference(self.incomplete, self.replaced, self.renamed.values())
        return sorted(kept.union(self.renamed))

    def preview(self, disk: Disk) -> Disk:
        """Return a disk on which the directory reads as it will after `finish`."""
        return cast("Disk", _Preview(disk, self)) if self.incomplete or self.renamed else disk

    def finish(self, disk: Disk) -> None:
        """Remove the incomplete and replaced files, and give the new ones their names. Raises OSError."""
        for name in (*self.incomplete, *self.replaced):
            disk.unlink(f"{self.path}/{name}")
        for final, name in self.renamed.items():
            disk.rename(f"{self.path}/{name}", f"{self.path}/{final}")
        if self.renamed:
            disk.sync_dir(self.path)


NO_SWAPS = PendingSwaps()


def pending_swaps(disk: Disk, path: str, names: Sequence[str]) -> PendingSwaps:
    """Sort the temporary files in the listing of a partition's directory. Raises OSError."""
    if not any(name.endswith(LEFT_BY_SWAPS) for name in names):
        return NO_SWAPS
    cleaned = [
        int(n[:OFFSET_DIGITS]) for n in names if n.endswith(CLEANED_SUFFIX) and is_offset(n[:OFFSET_DIGITS])
    ]
    first_cleaned = min(cleaned, default=None)
    deleted, incomplete, renamed = [], [], {}
    for name in names:
        if name.endswith(DELETED_SUFFIX):
            deleted.append(name)
        elif name.endswith(CLEANED_SUFFIX):
            incomplete.append(name)
        elif name.endswith(SWAP_SUFFIX):
            offset = name[:OFFSET_DIGITS]
            if not is_offset(offset) or (first_cleaned is not None and int(offset) >= first_cleaned):
                incomplete.append(name)
            else:
                renamed[name.removesuffix(SWAP_SUFFIX)] = name
    replaced: set[str] = set()
    for name in renamed.values():
        if name.endswith(LOG_SUFFIX + SWAP_SUFFIX):
            try:
                replaced.update(_replaced_by(disk, path, name, names))
            except ApiError as error:
                return PendingSwaps(path=path, corrupt=(name, error.message or ""))
    return PendingSwaps(
        path=path, deleted=deleted, incomplete=incomplete, replaced=sorted(replaced), renamed=renamed
    )


def _replaced_by(disk: Disk, path: str, swap_name: str, names: Sequence[str]) -> list[str]:
    """Return the files of the old segments in the offset range of a complete `.swap` file."""
    base = end = int(swap_name[:OFFSET_DIGITS])
    with closing(disk.open_readonly(f"{path}/{swap_name}")) as file:
        for head in read_heads(file, 0, file.size()):
            end = head.last_offset + 1
    return [
        name
        for name in names
        if name[OFFSET_DIGITS:] in SEGMENT_SUFFIXES
        and is_offset(name[:OFFSET_DIGITS])
        and base <= int(name[:OFFSET_DIGITS]) < max(end, base + 1)
    ]


class _Preview:
    """Reads `.swap` files under their final names, and hides what they replace. Other calls pass through."""

    def __init__(self, disk: Disk, swaps: PendingSwaps) -> None:
        self._disk = disk
        self._swaps = swaps
        self._sources = {
            f"{swaps.path}/{final}": f"{swaps.path}/{name}" for final, name in swaps.renamed.items()
        }
        gone = (*swaps.incomplete, *swaps.replaced, *swaps.renamed.values())
        self._gone = {f"{swaps.path}/{name}" for name in gone}.difference(self._sources)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._disk, name)

    def _source(self, path: str) -> str:
        if path in self._gone:
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)
        return self._sources.get(path, path)

    def list_dir(self, path: str) -> list[str]:
        names = self._disk.list_dir(path)
        return self._swaps.names_after(names) if path == self._swaps.path else names

    def exists(self, path: str) -> bool:
        return path not in self._gone and self._disk.exists(self._source(path))

    def open_readonly(self, path: str) -> DiskFile:
        return self._disk.open_readonly(self._source(path))

    def size(self, path: str) -> int:
        return self._disk.size(self._source(path))

    def mtime_ms(self, path: str) -> int:
        return self._disk.mtime_ms(self._source(path))
