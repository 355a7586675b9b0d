"""Completes or rolls back the deletions, segment swaps and restores that a crash interrupted."""

from collections.abc import Callable

from barnabas.storage.batch_scan import read_heads
from barnabas.storage.checkpoints.checkpoint_file import LEADER_EPOCH_FILE
from barnabas.storage.producer_state import snapshots
from barnabas.storage.segment import LOG_SUFFIX, SEGMENT_SUFFIXES
from barnabas.storage.segment_files import DELETED_SUFFIX
from barnabas.system.disk import TEMPORARY_SUFFIX, Disk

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


def finish_swaps(disk: Disk, path: str, names: list[str], discard: Callable[[str], None]) -> list[str]:
    """Remove incomplete and deleted files, complete pending swaps, and return the new directory listing.

    A compacted segment is written as `.cleaned`, renamed to `.swap` once synced, and gets its final name
    after the old segments are gone. So `.cleaned` files are incomplete, and so are `.swap` files at or above
    the first of them.

    Args:
        names: the current listing.
        discard: schedules the unlinking of a `.deleted` file.
    """
    if not any(name.endswith(LEFT_BY_SWAPS) for name in names):
        return names
    cleaned = [
        int(n[:OFFSET_DIGITS]) for n in names if n.endswith(CLEANED_SUFFIX) and is_offset(n[:OFFSET_DIGITS])
    ]
    first_cleaned = min(cleaned, default=None)
    swaps: list[str] = []
    for name in names:
        if name.endswith(DELETED_SUFFIX):
            discard(f"{path}/{name}")
        elif name.endswith(CLEANED_SUFFIX):
            disk.unlink(f"{path}/{name}")
        elif name.endswith(SWAP_SUFFIX):
            offset = name[:OFFSET_DIGITS]
            if not is_offset(offset) or (first_cleaned is not None and int(offset) >= first_cleaned):
                disk.unlink(f"{path}/{name}")
            else:
                swaps.append(name)
    for name in swaps:
        if name.endswith(LOG_SUFFIX + SWAP_SUFFIX):
            _drop_replaced(disk, path, name)
    for name in swaps:
        disk.rename(f"{path}/{name}", f"{path}/{name.removesuffix(SWAP_SUFFIX)}")
    if swaps:
        disk.sync_dir(path)
    return disk.list_dir(path)


def _drop_replaced(disk: Disk, path: str, swap_name: str) -> None:
    """Delete the old segments in the offset range of a complete `.swap` file."""
    base = int(swap_name[:OFFSET_DIGITS])
    file = disk.open_readonly(f"{path}/{swap_name}")
    try:
        end = base
        for head in read_heads(file, 0, file.size()):
            end = head.last_offset + 1
    finally:
        file.close()
    for name in disk.list_dir(path):
        stem, dot, suffix = name.partition(".")
        if dot + suffix in SEGMENT_SUFFIXES and is_offset(stem) and base <= int(stem) < max(end, base + 1):
            disk.unlink(f"{path}/{name}")
