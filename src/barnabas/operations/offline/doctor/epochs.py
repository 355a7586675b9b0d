"""Checks leader-epoch-checkpoint against the epochs of the batches, after the survey has restored those."""

from collections.abc import Mapping, Sequence
from itertools import pairwise

from barnabas.operations.offline.doctor.findings import Finding, PartitionReport, derived
from barnabas.storage.checkpoints.checkpoint_file import CheckpointError, content_of, read_lines
from barnabas.storage.indexes.index_file import read_entries
from barnabas.system.disk import Disk

_KIND = "leader-epochs"


def check_epoch_file(
    disk: Disk,
    path: str,
    seen: Sequence[tuple[int, int]],
    *,
    report: PartitionReport,
    log_start_offset: int,
    may_lack_from: int | None,
    compacted: bool,
    ends: Mapping[int, int],
    unsynced_from: int | None = None,
) -> tuple[list[tuple[int, int]] | None, Finding | None]:
    """Check leader-epoch-checkpoint; return its entries (None if it is corrupt) and any finding.

    Args:
        seen: (epoch, first offset) of the batches.
        log_start_offset: records below it are deleted, though their segment may still exist.
        may_lack_from: epochs that start at or after this offset may be missing; None if none may.
        ends: by epoch, the offset after its last batch.
        unsynced_from: a crash may have taken the batches of epochs that start at or after this offset.
    """
    try:
        lines = read_lines(disk, path) or []
        entries = [_entry(line) for line in lines]
        written = [f"{epoch} {start}" for epoch, start in entries]
        if disk.size(path) and not is_as_written(disk, path, written):
            raise CheckpointError("it has an invalid format")
    except (CheckpointError, ValueError) as error:
        return None, derived(_KIND, path, f"is corrupt: {error}")
    for before, after in pairwise(entries):
        if after[0] <= before[0] or after[1] < before[1]:
            cause = f"epoch {after[0]} at {after[1]} follows epoch {before[0]} at {before[1]}"
            return None, derived(_KIND, path, cause)
    if may_lack_from is not None and entries:
        # The broker may have been killed after deleting records but before checkpointing the new start.
        log_start_offset = max(log_start_offset, entries[0][1])
    with_batches = dict(seen)
    difference = _difference(
        [one for one in entries if unsynced_from is None or one[1] < unsynced_from or one[0] in with_batches],
        seen,
        log_start_offset=log_start_offset,
        log_end_offset=report.log_end_offset,
        may_lack_from=may_lack_from,
        compacted=compacted,
        ends=ends,
    )
    return entries, None if difference is None else derived(_KIND, path, difference)


def _difference(
    entries: Sequence[tuple[int, int]],
    seen: Sequence[tuple[int, int]],
    *,
    log_start_offset: int,
    log_end_offset: int,
    may_lack_from: int | None,
    compacted: bool,
    ends: Mapping[int, int],
) -> str | None:
    """Describe the first mismatch between leader-epoch-checkpoint and the batches, or return None."""
    starts = dict(entries)
    for number, (epoch, first) in enumerate(seen):
        start = starts.pop(epoch, None)
        if start is None:
            end = seen[number + 1][1] if number + 1 < len(seen) else log_end_offset
            # The checkpoint omits epochs that end at or before the log start offset.
            if ends.get(epoch, end) > log_start_offset and (may_lack_from is None or first < may_lack_from):
                return f"leader epoch {epoch} of offset {first} is missing"
        elif start == first or (first <= log_start_offset and start <= max(first, log_start_offset)):
            continue
        elif not (compacted and start < first):
            return f"leader epoch {epoch} begins at {start}, its batches at {first}"
    if not compacted:
        first_seen = seen[0][1] if seen else log_end_offset
        for epoch, start in starts.items():
            if first_seen <= start != log_end_offset:
                return f"leader epoch {epoch} at offset {start} has no batches"
    return None


def is_as_written(disk: Disk, path: str, lines: Sequence[str]) -> bool:
    """Whether the checkpoint file is byte for byte what a broker writes for these lines."""
    return bytes(read_entries(disk, path)) == content_of(lines)


def _entry(line: str) -> tuple[int, int]:
    epoch, start = line.split()
    if int(epoch) < 0 or int(start) < 0:
        raise ValueError(f"{line!r} is not an epoch and an offset")
    return int(epoch), int(start)
