"""Completes or rolls back the deletions, segment swaps and restores that a crash interrupted.

A compacted segment is written as `.cleaned`, renamed to `.swap` once synced, and gets its final name after
the old segments are gone. So `.cleaned` files are incomplete, and so are `.swap` files at or above the first
of them.

A `.swap` file may be corrupt too, and its offsets say which segments to remove. So it is verified first, and
the compaction is rolled back if the old segments are all there and sound: that can destroy nothing.
`pending_swaps` only reads, so that `doctor` can examine a log as startup will find it.
"""

import errno
import os
from bisect import bisect_right
from collections.abc import Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field
from operator import attrgetter
from typing import Any, cast

from barnabas.base import broker_files
from barnabas.base.errors import DecodeError
from barnabas.protocol.record_batch import parse_header, parse_records
from barnabas.storage.checkpoints.checkpoint_file import LEADER_EPOCH_FILE
from barnabas.storage.producer_state import snapshots
from barnabas.storage.segment import LOG_SUFFIX, SEGMENT_SUFFIXES, file_stem
from barnabas.storage.segment_files import DELETED_SUFFIX
from barnabas.storage.verifier import NO_LIMIT, Verifier
from barnabas.system.disk import TEMPORARY_SUFFIX, Disk, DiskFile

CLEANED_SUFFIX = broker_files.CLEANED.suffix
SWAP_SUFFIX = broker_files.SWAP.suffix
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
        corrupt: a corrupt `.swap` segment that cannot be rolled back, and why. Nothing may be changed then.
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
        if self.renamed or any(name.endswith(SWAP_SUFFIX) for name in self.incomplete):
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
    bases = sorted(int(name[:OFFSET_DIGITS]) for name in names if _is_log(name))
    swaps = [_read_swap(disk, path, name, bases) for final, name in renamed.items() if _is_log(final)]
    corrupt = next((swap for swap in swaps if swap.flaw), None)
    has_old = bool(swaps) and min(swap.base_offset for swap in swaps) in bases
    if has_old and all(
        _holds_up_to(disk, path, *one, bases) for swap in swaps for one in swap.sources.items()
    ):
        return PendingSwaps(path=path, deleted=deleted, incomplete=[*_logs_last(renamed), *incomplete])
    if corrupt is not None:
        return PendingSwaps(path=path, corrupt=(corrupt.name, f"{path}/{corrupt.name} has {corrupt.flaw}"))
    old = [
        name
        for name in sorted(names)
        if name[OFFSET_DIGITS:] in SEGMENT_SUFFIXES
        and is_offset(name[:OFFSET_DIGITS])
        and any(swap.base_offset <= int(name[:OFFSET_DIGITS]) < swap.end_offset for swap in swaps)
    ]
    return PendingSwaps(path=path, deleted=deleted, incomplete=incomplete, replaced=old, renamed=renamed)


def _is_log(name: str) -> bool:
    return name.endswith(LOG_SUFFIX) and is_offset(name.removesuffix(LOG_SUFFIX))


def _logs_last(renamed: Mapping[str, str]) -> list[str]:
    """Order `.swap` files for their removal. Indexes without their log file would be taken for finished."""
    return [renamed[final] for final in sorted(renamed, key=_is_log)]


@dataclass(frozen=True, slots=True, kw_only=True)
class _Swap:
    """A verified `.swap` segment.

    Attributes:
        sources: for each old segment in its offset range, the offset after the last batch that came from it.
    """

    name: str
    base_offset: int
    end_offset: int
    sources: Mapping[int, int]
    flaw: str | None


def _read_swap(disk: Disk, path: str, name: str, bases: Sequence[int]) -> _Swap:
    base_offset, last, ends = int(name[:OFFSET_DIGITS]), b"", dict[int, int]()
    with closing(disk.open_readonly(f"{path}/{name}")) as file:
        verifier = Verifier(file.read_at, file.size(), next_offset=base_offset)
        for _, header, batch in verifier.batches():
            if at := bisect_right(bases, header[0]):
                ends[bases[at - 1]] = verifier.next_offset
            if verifier.position == verifier.size:
                last = bytes(batch)
    end = max(verifier.next_offset, base_offset + 1)
    replaced = sorted(base for base in bases if base_offset <= base < end)
    flaw = verifier.flaw and f"{verifier.flaw.what} at byte {verifier.position}"
    # No neighbour vouches for the offset of the last batch, and that decides which segments go.
    if last and replaced and replaced[-1] > base_offset and _is_foreign(disk, path, replaced[-1], last):
        flaw = f"a last batch that is not from the segment of its offset {parse_header(last).base_offset}"
        replaced.pop()
    sources = {base: ends.get(base, base) for base in replaced}
    return _Swap(name=name, base_offset=base_offset, end_offset=end, sources=sources, flaw=flaw)


def _is_foreign(disk: Disk, path: str, base_offset: int, compacted: bytes) -> bool:
    """Whether an old segment proves that compaction has not made this batch from one of its own."""
    new = parse_header(compacted)
    with closing(disk.open_readonly(file_stem(path, base_offset) + LOG_SUFFIX)) as file:
        verifier = Verifier(file.read_at, file.size(), next_offset=base_offset)
        source = next(
            (bytes(one) for *_, one in verifier.batches() if verifier.next_offset > new.base_offset), b""
        )
    if not source:
        return verifier.flaw is None
    old = parse_header(source)
    identity = attrgetter("base_offset", "last_offset_delta", "producer_id", "base_sequence")
    if identity(old) != identity(new):
        return True
    with suppress(DecodeError):
        content = attrgetter("offset", "timestamp", "key", "value")
        kept = set(map(content, parse_records(compacted, 0, new)))
        return not kept.issubset(map(content, parse_records(source, 0, old)))
    return False


def _holds_up_to(disk: Disk, path: str, base_offset: int, end_offset: int, bases: Sequence[int]) -> bool:
    """Whether an old segment is sound, and ends late enough to show that the next one is not missing."""
    limit = min((base for base in bases if base > base_offset), default=NO_LIMIT)
    with closing(disk.open_readonly(file_stem(path, base_offset) + LOG_SUFFIX)) as file:
        verifier = Verifier(file.read_at, file.size(), next_offset=base_offset, limit=limit)
        verifier.pass_over(file, verifier.size)
    return verifier.flaw is None and verifier.next_offset >= end_offset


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
